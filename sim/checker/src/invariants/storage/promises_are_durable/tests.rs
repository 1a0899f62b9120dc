use super::INVARIANT;
use crate::event::{DirectoryImage, DurableRaftState, FileImage, Inspection, LogAction, Promise, RaftAction};
use crate::invariants::fixture::files::{changed, directory, padded, synced, unsynced};
use crate::invariants::fixture::{Fixture, assert_violation, orders, timed_batch};
use metadata::event::{RaftEntryId, RaftPromise, RaftVote, StoredRaftLog};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};
use storage::{Checkpoint, LeaderEpochs, checkpoint, event::LogEvent};

fn verdict(promise: Promise) -> Result<(), String> {
    Fixture::new(INVARIANT).inspect(1, &Inspection::Promise(promise)).verdict
}

fn on_log(action: LogAction, log: DirectoryImage) -> Result<(), String> {
    verdict(Promise::Log { action, in_use: None, log })
}

/// Returns a segment with a batch at each of two offsets, of which the first `synced_count` are synced.
fn segment(base: i64, synced_count: usize) -> FileImage {
    let batches = [timed_batch(base, 0), timed_batch(base + 1, 0)];
    let stable_length = batches[..synced_count].concat().len();
    FileImage { stable_length, ..synced(&format!("{base}.log"), batches.concat()) }
}

fn checkpoint_file(name: &str, offset: i64) -> FileImage {
    let mut checkpoint = Checkpoint::default();
    checkpoint.set("orders", PartitionIndex(0), Offset(offset));
    synced(name, checkpoint.encode())
}

fn entry(term: u64, index: u64) -> Option<RaftEntryId> {
    Some(RaftEntryId { term, index })
}

fn vote(term: u64, candidate: i32) -> RaftVote {
    RaftVote { term, candidate: BrokerId(candidate) }
}

/// A controller that follows controller 2 in term 3, and has the entries 5 to 9 after its snapshot.
fn follower() -> DurableRaftState {
    let log = StoredRaftLog { vote: Some(vote(3, 2)), last: entry(3, 9), purged: entry(1, 4) };
    DurableRaftState { log, snapshot: entry(1, 4) }
}

#[test]
fn controller_sends_only_votes_and_entries_that_it_has_synced() {
    let sends = |vote, entry| verdict(Promise::Raft(RaftAction::Sends(RaftPromise { vote, entry }), follower()));
    assert_eq!(sends(vote(3, 2), entry(3, 9)), Ok(()));
    assert_eq!(sends(vote(2, 1), entry(2, 12)), Ok(()));
    assert_violation(sends(vote(4, 2), None), "vote for 2 in term 4, but its durable vote is for 2 in term 3");
    assert_violation(sends(vote(3, 1), None), "vote for 1 in term 3");
    assert_violation(sends(vote(3, 2), entry(3, 10)), "acknowledges entry 10 of term 3");

    let reported = RaftAction::ReportsSynced(RaftEntryId { term: 3, index: 10 });
    assert_violation(verdict(Promise::Raft(reported, follower())), "durable Raft log ends with entry 9");
}

#[test]
fn controller_deletes_only_what_its_durable_snapshot_covers() {
    let deletes = |last, durable| verdict(Promise::Raft(RaftAction::DeletesSegment(last), durable));
    assert_eq!(deletes(entry(1, 4), follower()), Ok(()));
    assert_violation(deletes(entry(1, 5), follower()), "durably purged it only up to entry 4");
    let without_snapshot = DurableRaftState { snapshot: None, ..follower() };
    assert_violation(deletes(entry(1, 4), without_snapshot), "its durable snapshot ends with no entry");
}

#[test]
fn controller_applies_entries_only_with_durable_identity() {
    let identity = [synced("quorum-identity", "id")];
    assert_eq!(verdict(Promise::AppliesEntry(directory(&identity))), Ok(()));
    assert_violation(verdict(Promise::AppliesEntry(changed(&[], &identity))), "entry of quorum-identity");
}

#[test]
fn file_is_synced_before_its_rename_unless_it_is_hint() {
    let renames = |file, name: &str| verdict(Promise::RenamesFile(file, name.to_owned()));
    assert_eq!(renames(synced("0.log.cleaned", "x"), "0.log.swap"), Ok(()));
    assert_eq!(renames(unsynced("a.tmp", "x"), checkpoint::HIGH_WATERMARK), Ok(()));
    assert_violation(renames(unsynced("0.log.cleaned", "x"), "0.log.swap"), "its contents are not synced");
}

#[test]
fn recovery_point_covers_only_synced_batches_and_indexes() {
    let flushes = |point, log| on_log(LogAction::Flushes(Offset(point)), log);
    let files = [segment(0, 2), segment(2, 1)];
    assert_eq!(flushes(3, directory(&files)), Ok(()));
    assert_violation(flushes(4, directory(&files)), "the batch at offset 3 is not synced");
    assert_violation(flushes(3, changed(&files[..1], &files)), "the directory entry of 00000000000000000002.log");

    for name in ["0.txnindex", "2.snapshot"] {
        let log = directory(&[segment(0, 2), segment(2, 2), unsynced(name, "x")]);
        assert_eq!(flushes(2, log.clone()), Ok(()));
        assert_violation(flushes(3, log), &format!("the contents of {} are not synced", padded(name)));
    }
}

#[test]
fn leader_epochs_are_durable_below_recovery_point_and_in_compacted_range() {
    let mut epochs = LeaderEpochs::default();
    epochs.assign(LeaderEpoch(0), Offset(0));
    let log = directory(&[segment(0, 2), synced("leader-epoch-checkpoint", epochs.encode())]);
    epochs.assign(LeaderEpoch(1), Offset(1));

    for action in [LogAction::Flushes, LogAction::SwapsCleanedSegment] {
        let up_to = |offset| {
            let cached = LogEvent::Epochs { partition: orders(), entries: epochs.entries().to_vec() };
            let promise = Promise::Log { action: action(Offset(offset)), in_use: Some(orders()), log: log.clone() };
            Fixture::new(INVARIANT).cluster().log(1, cached).inspect(1, &Inspection::Promise(promise)).verdict
        };
        assert_eq!(up_to(1), Ok(()));
        assert_violation(up_to(2), "lacks leader epoch 1 at offset 1");
    }
}

#[test]
fn checkpointed_recovery_point_is_synced_or_overruled() {
    let checkpoints = |files: &[FileImage]| {
        let checkpoint = checkpoint_file("new.tmp", 2);
        verdict(Promise::CheckpointsRecoveryPoints { checkpoint, unsynced: vec![directory(files)] })
    };
    assert_eq!(checkpoints(&[segment(0, 1), synced("1.truncated", "")]), Ok(()));
    assert_violation(checkpoints(&[segment(0, 1)]), "checkpoints recovery point 2 of orders-0");
}

#[test]
fn clean_shutdown_copy_and_quarantine_need_all_files() {
    let log = || directory(&[segment(0, 2), unsynced("0.timeindex", "x")]);
    let lack = "the contents of 00000000000000000000.timeindex are not synced";
    assert_violation(verdict(Promise::ShutsDownCleanly(vec![log()])), lack);
    assert_violation(on_log(LogAction::PromotesCopy, log()), lack);
    assert_violation(on_log(LogAction::Quarantines, log()), lack);

    let marked = directory(&[segment(0, 0), synced("unrecovered", "")]);
    assert_eq!(verdict(Promise::ShutsDownCleanly(vec![marked])), Ok(()));
}

#[test]
fn clean_shutdown_needs_no_file_of_log_whose_creation_has_not_ended() {
    let shuts_down = |files: &[FileImage], at_last_sync: &[FileImage]| {
        let log = DirectoryImage { files_at_last_sync: Some(at_last_sync.to_vec()), ..directory(files) };
        verdict(Promise::ShutsDownCleanly(vec![log]))
    };
    let empty = synced("0.log", "");
    let topic_id = synced("partition.metadata", "id");
    assert_eq!(shuts_down(std::slice::from_ref(&empty), &[]), Ok(()));

    let lack = "the directory entry of 00000000000000000000.log is not synced";
    assert_violation(shuts_down(&[segment(0, 2)], &[]), lack);
    assert_violation(shuts_down(&[empty, topic_id.clone()], &[topic_id]), lack);
}

#[test]
fn first_append_needs_durable_identity_and_no_stale_proof() {
    let topic_id = synced("partition.metadata", "id");
    let log = directory(&[segment(0, 0), topic_id.clone()]);
    let meta = synced("meta.properties", "id");
    let appends =
        |log: &DirectoryImage, root| on_log(LogAction::FirstAppends { base_offset: Offset(1), root }, log.clone());
    let root = || directory(std::slice::from_ref(&meta));
    assert_eq!(appends(&log, root()), Ok(()));

    let unnamed = DirectoryImage { is_path_durable: false, ..log.clone() };
    assert_violation(appends(&unnamed, root()), "the name of that directory is not synced");
    assert_violation(on_log(LogAction::Opens, unnamed), "the name of that directory is not synced");
    assert_violation(appends(&directory(&[segment(0, 0)]), root()), "entry of partition.metadata");
    assert_violation(appends(&log, directory(&[])), "entry of meta.properties");
    let was_clean = changed(&[meta.clone(), synced(".kafka_cleanshutdown", "{}")], &root().files);
    assert_violation(appends(&log, was_clean), "the removal of .kafka_cleanshutdown is not synced");

    let ahead = directory(&[meta.clone(), checkpoint_file(checkpoint::RECOVERY_POINT, 2)]);
    assert_violation(appends(&log, ahead.clone()), "the checkpointed recovery point is 2");
    assert_eq!(appends(&directory(&[segment(0, 0), topic_id, synced("1.truncated", "")]), ahead), Ok(()));
}

#[test]
fn clean_shutdown_file_forbids_first_append_unless_log_is_future() {
    let appends_to = |path: &str| {
        let files = [segment(0, 0), synced("partition.metadata", "id")];
        let log = DirectoryImage { path: path.to_owned(), ..directory(&files) };
        let root = directory(&[synced("meta.properties", "id"), synced(".kafka_cleanshutdown", "{}")]);
        on_log(LogAction::FirstAppends { base_offset: Offset(0), root }, log)
    };
    assert_eq!(appends_to("orders-0.00000000000000000000000000000abc-future"), Ok(()));
    assert_violation(appends_to("orders-0"), "the removal of .kafka_cleanshutdown is not synced");
    assert_violation(appends_to("orders-future-0"), "the removal of .kafka_cleanshutdown is not synced");
}

#[test]
fn truncation_ends_only_when_nothing_can_come_back() {
    let ends = |log| on_log(LogAction::EndsTruncation, log);
    let kept = [segment(0, 2)];
    assert_eq!(ends(directory(&kept)), Ok(()));
    let cut = FileImage { has_unsynced_truncation: true, ..segment(0, 2) };
    assert_violation(ends(directory(&[cut])), "the truncation of 00000000000000000000.log is not synced");
    let had_snapshot = changed(&[segment(0, 2), synced("4.snapshot", "x")], &kept);
    assert_violation(ends(had_snapshot), "the removal of 00000000000000000004.snapshot is not synced");
    assert_violation(ends(changed(&kept, &[synced("9.log", "")])), "entry of 00000000000000000009.log");
}

#[test]
fn deletion_needs_durable_log_start_and_producer_snapshot() {
    let root = |start| directory(&[checkpoint_file(checkpoint::LOG_START, start)]);
    let deletes = |base, start, other: FileImage| {
        let log = directory(&[segment(0, 2), segment(2, 2), segment(4, 0), other]);
        on_log(LogAction::DeletesSegment { base_offset: Offset(base), root: root(start) }, log)
    };
    let snapshot = || synced("2.snapshot", "x");
    assert_eq!(deletes(0, 2, snapshot()), Ok(()));
    assert_eq!(deletes(4, 0, snapshot()), Ok(()));
    assert_eq!(deletes(2, 0, synced("2.log.swap", "")), Ok(()));
    assert_violation(deletes(0, 1, snapshot()), "its durable log start offset is 1");
    assert_violation(deletes(0, 2, unsynced("2.snapshot", "x")), "no producer snapshot from offset 2 on is synced");
    assert_violation(deletes(2, 4, snapshot()), "neither the first nor the last");

    let confirms = |start| on_log(LogAction::DeletesRecords { before: Offset(2), root: root(start) }, directory(&[]));
    assert_eq!(confirms(2), Ok(()));
    assert_violation(confirms(1), "confirms the deletion below offset 2");
}

#[test]
fn compaction_ends_only_when_its_swaps_are_synced() {
    let cleaned = [segment(0, 2)];
    let ends = |log| on_log(LogAction::EndsCompaction(Offset(2)), log);
    assert_eq!(ends(changed(&cleaned, &cleaned)), Ok(()));
    assert_violation(ends(changed(&[segment(0, 2)], &cleaned)), "the swap of 00000000000000000000.log is not synced");
}
