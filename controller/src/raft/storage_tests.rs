//! Runs openraft's test suites on the log store and the state machine, on simulated disks. No case is left out.
//!
//! The storage suite reaches them through [`Adapter`], for two reasons:
//!
//! - It makes node ids from a `u64`, which a `BrokerId` cannot hold. So it runs with [`SuiteTypes`].
//! - Many cases start a log above index 0, or skip entries when they apply it. openraft itself does neither, and our
//!   store and state machine assert that. The adapter supplies the omitted entries as blank ones.

use super::{
    identity::IdentityFile,
    log_store::{LogOwner, LogStore},
    state_machine::{MetadataSnapshotBuilder, StateMachine},
    types::{
        ApplyResult, EncodedBytes, LogEntry, LogId, MetadataBatch, RaftNode, RaftTypes, Snapshot, SnapshotMeta, Vote,
        log_id,
    },
};
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};
use metadata::{image::METADATA_VERSION_RANGE, record::Record};
use openraft::{
    EntryPayload, OptionalSend, StorageError,
    alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf},
    storage::{
        EntryResponder, IOFlushed, LogState, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine,
    },
    testing::log::{ApplicationStoreBuilder, ApplicationSuite, StoreBuilder, Suite},
    type_config::TypeConfigExt,
};
use protocol::ids::{BrokerId, DirectoryId, MetadataOffset, TopicId};
use runtime::{
    disk::Disk,
    simulation::{self, SimOptions, disk::SimDisk},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fmt::Debug,
    io,
    ops::{Range, RangeBounds},
    sync::Arc,
};
use uuid::Uuid;

const DIRECTORY: &str = "__cluster_metadata-0";
/// Small enough that the longer cases roll and delete segments.
const SEGMENT_BYTES: u64 = 200;

openraft::declare_raft_types!(
    /// `RaftTypes` with a node id that holds any `u64`, and that postcard encodes as it does a `BrokerId`.
    SuiteTypes:
        D = MetadataBatch,
        R = ApplyResult,
        NodeId = i128,
        Node = RaftNode,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, i128>,
        AsyncRuntime = runtime::raft::RaftRuntime,
);

/// Converts a value of [`SuiteTypes`] to the same value of [`RaftTypes`], or back.
fn convert<Source: Serialize, Target: DeserializeOwned>(value: &Source) -> Target {
    let bytes = postcard::to_vec(value).unwrap();
    postcard::from_bytes(&bytes).unwrap()
}

fn blank_entries(term: u64, indexes: Range<u64>) -> Vec<LogEntry> {
    indexes.map(|index| LogEntry { log_id: log_id(term, index), payload: EntryPayload::Blank }).collect()
}

/// Returns an empty log and its state machine, on a disk of their own.
async fn open() -> (LogStore, StateMachine) {
    let disk = Disk::simulated(SimDisk::new(1));
    let owner = LogOwner { cluster_id: "c".into(), node_id: BrokerId(0) };
    let log = LogStore::open(&disk, DIRECTORY, &owner, SEGMENT_BYTES).await.unwrap();
    let identity = Arc::new(IdentityFile::open(&disk, DirectoryId::default()).unwrap());
    let machine = StateMachine::open(&disk, DIRECTORY, identity, 0, METADATA_VERSION_RANGE).unwrap();
    (log, machine)
}

/// Implements a trait of openraft for [`SuiteTypes`], by calling the implementation for [`RaftTypes`].
struct Adapter<T>(T);

impl RaftLogReader<SuiteTypes> for Adapter<LogStore> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<SuiteTypes>>> {
        let entries = self.0.try_get_log_entries(range).await?;
        Ok(convert(&entries))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<EntryOf<SuiteTypes>>> {
        let entries = self.0.limited_get_log_entries(start, end).await?;
        Ok(convert(&entries))
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<SuiteTypes>>> {
        let vote = self.0.read_vote().await?;
        Ok(convert(&vote))
    }
}

impl RaftLogStorage<SuiteTypes> for Adapter<LogStore> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<SuiteTypes>> {
        let state = self.0.get_log_state().await?;
        Ok(LogState {
            last_purged_log_id: convert(&state.last_purged_log_id),
            last_log_id: convert(&state.last_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        Self(self.0.get_log_reader().await)
    }

    async fn save_vote(&mut self, vote: &VoteOf<SuiteTypes>) -> io::Result<()> {
        let vote: Vote = convert(vote);
        self.0.save_vote(&vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<SuiteTypes>>) -> io::Result<()> {
        let committed: Option<LogId> = convert(&committed);
        self.0.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<SuiteTypes>>> {
        let committed = self.0.read_committed().await?;
        Ok(convert(&committed))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<SuiteTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<SuiteTypes>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let given: Vec<EntryOf<SuiteTypes>> = entries.into_iter().collect();
        let mut entries: Vec<LogEntry> = convert(&given);
        if self.0.progress().last.is_none() {
            let mut from_start = blank_entries(0, 0..entries[0].log_id.index);
            from_start.append(&mut entries);
            entries = from_start;
        }

        let (sender, receiver) = RaftTypes::oneshot();
        self.0.append(entries, IOFlushed::<RaftTypes>::signal(sender)).await?;
        let flushed = receiver.await.map_err(io::Error::other)?;
        callback.io_completed(flushed);
        Ok(())
    }

    async fn truncate_after(&mut self, after: Option<LogIdOf<SuiteTypes>>) -> io::Result<()> {
        let after: Option<LogId> = convert(&after);
        self.0.truncate_after(after).await
    }

    async fn purge(&mut self, up_to: LogIdOf<SuiteTypes>) -> io::Result<()> {
        let up_to: LogId = convert(&up_to);
        self.0.purge(up_to).await
    }
}

impl RaftStateMachine<SuiteTypes> for Adapter<StateMachine> {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Adapter<MetadataSnapshotBuilder>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<SuiteTypes>>, StoredMembershipOf<SuiteTypes>)> {
        let state = self.0.applied_state().await?;
        Ok(convert(&state))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<SuiteTypes>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            assert!(responder.is_none(), "the storage suite waits for no response");
            let entry: LogEntry = convert(&entry);
            let next = self.0.last_applied().map_or(0, |last| last.index + 1);

            let mut contiguous = blank_entries(entry.log_id.committed_leader_id().term, next..entry.log_id.index);
            contiguous.push(entry);
            let items: Vec<io::Result<EntryResponder<RaftTypes>>> =
                contiguous.into_iter().map(|entry| Ok((entry, None))).collect();
            self.0.apply(stream::iter(items)).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Adapter<MetadataSnapshotBuilder> {
        Adapter(self.0.get_snapshot_builder().await)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<SuiteTypes>, snapshot: Bytes) -> io::Result<()> {
        let meta: SnapshotMeta = convert(meta);
        self.0.install_snapshot(&meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<SuiteTypes, Bytes>>> {
        let snapshot = self.0.get_current_snapshot().await?;
        Ok(snapshot.map(convert_snapshot))
    }
}

impl RaftSnapshotBuilder<SuiteTypes> for Adapter<MetadataSnapshotBuilder> {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<SuiteTypes, Bytes>> {
        let snapshot = self.0.build_snapshot().await?;
        Ok(convert_snapshot(snapshot))
    }
}

fn convert_snapshot(snapshot: Snapshot) -> SnapshotOf<SuiteTypes, Bytes> {
    let meta: SnapshotMetaOf<SuiteTypes> = convert(&snapshot.meta);
    openraft::storage::Snapshot { meta, snapshot: snapshot.snapshot }
}

struct AdaptedStores;

impl StoreBuilder<SuiteTypes, Adapter<LogStore>, Adapter<StateMachine>> for AdaptedStores {
    async fn build(&self) -> Result<((), Adapter<LogStore>, Adapter<StateMachine>), StorageError<SuiteTypes>> {
        let (log, machine) = open().await;
        Ok(((), Adapter(log), Adapter(machine)))
    }
}

#[test]
fn log_store_and_state_machine_pass_storage_suite_of_openraft() {
    type StorageSuite = Suite<SuiteTypes, Adapter<LogStore>, Adapter<StateMachine>, AdaptedStores, ()>;
    let outcome = simulation::run(1, SimOptions::default(), || async {
        Box::pin(StorageSuite::test_all(AdaptedStores)).await.unwrap();
    });
    if let Err(failure) = outcome.result {
        panic!("{failure}");
    }
}

fn topic_record(number: u128) -> Bytes {
    Record::Topic { name: format!("topic-{number}"), topic_id: TopicId(Uuid::from_u128(number)) }.encode()
}

/// Batches whose results depend on the batches before them.
struct DependentBatches;

impl StoreBuilder<RaftTypes, LogStore, StateMachine> for DependentBatches {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<RaftTypes>> {
        let (log, machine) = open().await;
        Ok(((), log, machine))
    }
}

impl ApplicationStoreBuilder<RaftTypes, LogStore, StateMachine> for DependentBatches {
    /// The applied records.
    type State = Vec<Bytes>;

    fn entries(&self) -> Vec<LogEntry> {
        let batch = |term: u64, first: i64, topics: &[u128]| {
            let records = topics.iter().map(|number| EncodedBytes(topic_record(*number))).collect();
            EntryPayload::Normal(MetadataBatch { term, first: MetadataOffset(first), records })
        };
        vec![
            LogEntry { log_id: log_id(1, 0), payload: EntryPayload::Blank },
            LogEntry { log_id: log_id(1, 1), payload: batch(1, 0, &[1, 2]) },
            // The batch before it has taken its offset.
            LogEntry { log_id: log_id(1, 2), payload: batch(1, 0, &[3]) },
            LogEntry { log_id: log_id(2, 3), payload: EntryPayload::Blank },
            // It was generated in an earlier term.
            LogEntry { log_id: log_id(2, 4), payload: batch(1, 2, &[4]) },
            LogEntry { log_id: log_id(2, 5), payload: batch(2, 2, &[5]) },
        ]
    }

    fn expected_responses(&self) -> Vec<ApplyResult> {
        let applied = |offset| ApplyResult::Applied(MetadataOffset(offset));
        vec![applied(0), applied(0), ApplyResult::Stale, applied(2), ApplyResult::Stale, applied(2)]
    }

    fn expected_state(&self) -> Vec<Bytes> {
        vec![topic_record(1), topic_record(2), topic_record(5)]
    }

    async fn read_state(&self, machine: &mut StateMachine) -> io::Result<Vec<Bytes>> {
        Ok(machine.applied().read(MetadataOffset(0), usize::MAX).records)
    }
}

#[test]
fn state_machine_gives_same_results_however_entries_are_grouped() {
    type GroupingSuite = ApplicationSuite<RaftTypes, LogStore, StateMachine, DependentBatches>;
    let outcome = simulation::run(1, SimOptions::default(), || async {
        Box::pin(GroupingSuite::test_all(&DependentBatches)).await.unwrap();
    });
    if let Err(failure) = outcome.result {
        panic!("{failure}");
    }
}
