//! Pure. Describes each event in a sentence whose implied subject is the node, for readers who do not know the code.

use super::names::HostNames;
use crate::event::{
    ClientEvent, CommitValue, MemberAction, MemberEvent, MirrorClaim, PartitionName, observed::AnyEvent,
};
use broker::event::{OffsetsAction, ReplicaEvent};
use collections::{SortedMap, SortedSet};
use groups::decision::GroupMember;
use protocol::{
    ids::{BrokerId, LeaderEpoch, Offset, TopicPartition},
    wording::offset_range,
};
use runtime::observe::Event;
use storage::event::LogEvent;

mod coordinators;
mod share_clients;
mod share_partitions;
mod transactional_clients;

/// The human-readable description of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventText {
    /// The name of the event type.
    pub event: &'static str,
    /// The partition that the event concerns, by topic id.
    pub partition: Option<TopicPartition>,
    /// The description.
    pub what: String,
}

/// Returns the description of an event.
pub fn describe(event: AnyEvent<'_>, names: &HostNames) -> EventText {
    match event {
        AnyEvent::Log(event) => log(event),
        AnyEvent::Replica(event) => replica(event, names),
        AnyEvent::Coordinator(event) => coordinators::describe(event),
        AnyEvent::Share(event) => share_partitions::describe(event),
        AnyEvent::Controller(event) => {
            EventText { event: event.kind(), partition: event.partition(), what: event.to_string() }
        }
        AnyEvent::ClientDecision(decision) => {
            EventText { event: decision.kind(), partition: None, what: decision.to_string() }
        }
        AnyEvent::Client(event) => client(event),
        AnyEvent::Member(event) => member(event),
        AnyEvent::ShareClient(event) => share_clients::describe(event),
        AnyEvent::Transaction(event) => transactional_clients::describe(event),
        AnyEvent::Tenant(event) => EventText { event: event.kind(), partition: None, what: event.to_string() },
        AnyEvent::Mirror(event) => {
            let what = format!("ends the mirror {}: {}", event.topic, mirror_claim(&event.claim));
            EventText { event: event.kind(), partition: None, what }
        }
        AnyEvent::Exchange(exchange) => {
            EventText { event: exchange.api.name, partition: None, what: exchange.to_string() }
        }
        AnyEvent::Handler(event) => EventText { event: event.kind(), partition: None, what: event.kind().into() },
        AnyEvent::Tier(event) => {
            let what = match &event.tier {
                Some(tier) => {
                    format!(
                        "starts at offset {}; its manifest in the object store has the offsets from {} and below {}",
                        tier.log_start_offset(),
                        tier.manifest().log_start_offset,
                        tier.manifest().end_offset()
                    )
                }
                None => "has no manifest".to_owned(),
            };
            EventText { event: event.kind(), partition: Some(event.partition), what }
        }
        AnyEvent::Object(event) => EventText { event: event.kind(), partition: None, what: event.key.clone() },
        AnyEvent::GroupOperation(event) => {
            EventText { event: event.kind(), partition: None, what: "runs an operation on its groups".into() }
        }
        AnyEvent::Inspection(_) => EventText { event: "inspected", partition: None, what: "is inspected".into() },
        AnyEvent::Simulator(event) => {
            EventText { event: event.kind(), partition: None, what: event.kind().replace('-', " ") }
        }
    }
}

/// Formats the ids of brokers: `1,2,3`.
pub(super) fn list(brokers: &SortedSet<BrokerId>) -> String {
    brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn log(event: &LogEvent) -> EventText {
    let text = |partition: &TopicPartition, what| EventText { event: event.kind(), partition: Some(*partition), what };
    match event {
        LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes } => {
            let torn =
                if *truncated_bytes > 0 { format!(", {truncated_bytes} torn bytes truncated") } else { String::new() };
            text(
                partition,
                format!("opens its log: start offset {log_start_offset}, end offset {log_end_offset}{torn}"),
            )
        }
        LogEvent::Damaged { partition, from, to } => {
            text(partition, format!("cannot read the damaged {}", offset_range(*from, to.plus(-1))))
        }
        LogEvent::Recovered { partition, base_offset, last_offset, leader_epoch, .. } => {
            text(partition, format!("recovers {} of epoch {leader_epoch}", offset_range(*base_offset, *last_offset)))
        }
        LogEvent::Appended { partition, base_offset, last_offset, leader_epoch, origin, .. } => {
            let role = if *origin == storage::event::AppendOrigin::Leader { "leader" } else { "follower" };
            let what =
                format!("appends {} in epoch {leader_epoch} as {role}", offset_range(*base_offset, *last_offset));
            text(partition, what)
        }
        LogEvent::Truncated { partition, to, from, .. } => {
            text(partition, format!("truncates its log from {from} to {to}"))
        }
        LogEvent::TruncationSynced { partition } => text(partition, "has synced its truncation".into()),
        LogEvent::TailVerified { partition, from } => text(partition, format!("has verified its log from {from}")),
        LogEvent::Emptying { partition, at } => text(partition, format!("starts to reset its log to {at}")),
        LogEvent::Restarted { partition, at } => text(partition, format!("resets its log to {at}")),
        LogEvent::Synced { partition, up_to } => text(partition, format!("has synced up to {up_to}")),
        LogEvent::Journaled { partition, up_to } => text(partition, format!("has synced up to {up_to} in its journal")),
        LogEvent::Failed { partition, .. } => text(partition, "fails to write its log".into()),
        LogEvent::StartAdvanced { partition, to, .. } => text(partition, format!("advances log start to {to}")),
        LogEvent::Cleaned { partition, from, to, batches } => {
            let removed: usize = batches.iter().map(|batch| batch.removed.len()).sum();
            text(partition, format!("compacts its log from {from} to {to}, removing {removed} records"))
        }
        LogEvent::Deleted { partition } => text(partition, "deletes its log".into()),
        LogEvent::Epochs { partition, entries } => {
            let epochs: Vec<String> =
                entries.iter().map(|entry| format!("{} from {}", entry.leader_epoch, entry.start_offset)).collect();
            text(partition, format!("has leader epochs {}", epochs.join(", ")))
        }
    }
}

fn replica(event: &ReplicaEvent, names: &HostNames) -> EventText {
    let text = |partition, what| EventText { event: event.kind(), partition, what };
    let on = |tp: &TopicPartition, what| text(Some(*tp), what);
    match event {
        ReplicaEvent::Registered { broker_epoch } => text(None, format!("registers with broker epoch {broker_epoch}")),
        ReplicaEvent::RegistrationRejected(rejection) => text(None, rejection.to_string()),
        ReplicaEvent::MetadataApplied { offset, .. } => text(None, format!("applies metadata record {offset}")),
        ReplicaEvent::MetadataSnapshot { next, .. } | ReplicaEvent::MetadataImage { next, .. } => {
            text(None, format!("has all metadata below offset {next}"))
        }
        ReplicaEvent::BecameLeader { partition, leader_epoch, isr, high_watermark, .. } => {
            let isr = list(isr);
            let what = format!("becomes leader in epoch {leader_epoch}: ISR {isr}, high watermark {high_watermark}");
            on(partition, what)
        }
        ReplicaEvent::BecameFollower { partition, leader_epoch, leader, log_end_offset, .. } => {
            let leader = leader.map_or("no leader".to_owned(), |leader| format!("broker {leader}"));
            on(partition, format!("follows {leader} in leader epoch {leader_epoch}: log end offset {log_end_offset}"))
        }
        ReplicaEvent::HighWatermark { partition, high_watermark, log_end_offset, .. } => {
            on(partition, format!("has high watermark {high_watermark}, log end offset {log_end_offset}"))
        }
        ReplicaEvent::FollowerFetched { partition, follower, fetch_offset, .. } => {
            on(partition, format!("receives a fetch from broker {follower} at offset {fetch_offset}"))
        }
        ReplicaEvent::IsrProposed { partition, proposed, reason, .. } => on(partition, reason.text(proposed)),
        ReplicaEvent::IsrProposalFailed { partition, proposed, failure, .. } => on(partition, failure.text(proposed)),
        ReplicaEvent::OutOfService { partition, reason, .. } => on(partition, reason.to_string()),
        // The text names the group. The partition that stores it would only distract.
        ReplicaEvent::GroupDecided { decision, .. } => text(None, decision.text(&|member| member_name(member, names))),
        ReplicaEvent::IsrCommitted { partition, isr, .. } => {
            on(partition, format!("applies committed ISR {}", list(isr)))
        }
        ReplicaEvent::ProduceDelayed { partition, required, .. } => {
            on(partition, format!("delays a produce until the high watermark is {required}"))
        }
        ReplicaEvent::ProduceDelayEnded { partition, required } => {
            on(partition, format!("no longer delays the produce that waited for high watermark {required}"))
        }
        ReplicaEvent::Acknowledged { partition, base_offset, last_offset, acks, high_watermark, .. } => {
            on(partition, acknowledged(*base_offset, *last_offset, *acks, *high_watermark))
        }
        ReplicaEvent::Compacted { partition, end, .. } => on(partition, format!("is clean below offset {end}")),
        ReplicaEvent::ErrorInjected => {
            text(None, "fails a write of a coordinator or a transaction: the simulator injects that error".into())
        }
        ReplicaEvent::FollowerServed { partition, from, to, .. } => {
            let served = if from == to { "no records".to_owned() } else { offset_range(*from, to.plus(-1)) };
            on(partition, format!("serves {served} as a follower"))
        }
        ReplicaEvent::ReadCommitted { partition, offsets, last_stable_offset, .. } => {
            on(partition, format!("serves offset {} below last stable offset {last_stable_offset}", offsets.start))
        }
        ReplicaEvent::Diverged { partition, truncated_to, cause, .. } => on(partition, cause.text(*truncated_to)),
        ReplicaEvent::Quarantined { partition, from } => on(partition, quarantined(*from)),
        ReplicaEvent::Directory { partition, action } => on(partition, action.kind().replace('-', " ")),
        ReplicaEvent::CorruptionFound { partition } => on(partition, "detects log corruption".into()),
        ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, end, recorded } => {
            let groups = recorded.summary();
            on(
                partition,
                format!("becomes coordinator in epoch {leader_epoch}, and loads up to offset {end}: {groups}"),
            )
        }
        ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, records, .. } => {
            on(partition, groups_written(records, *base_offset, *leader_epoch))
        }
        ReplicaEvent::GroupOffsets { partition, action, .. } => on(partition, group_offsets(action)),
        ReplicaEvent::CorruptBatch { partition } => on(partition, "fetches a corrupt batch".into()),
        ReplicaEvent::Stopped { partition } => on(partition, "stops its replica".into()),
    }
}

pub(super) fn member_name(member: &GroupMember, names: &HostNames) -> String {
    names.member_at(&member.host).map_or_else(|| member.to_string(), str::to_owned)
}

fn quarantined(from: Offset) -> String {
    format!("quarantines its records from offset {from}")
}

fn mirror_claim(claim: &MirrorClaim) -> String {
    match claim {
        MirrorClaim::Complete => "it has all records of its source".to_owned(),
        MirrorClaim::SourceDeleted => "its source is deleted".to_owned(),
        MirrorClaim::Diverged(partition) => format!("partition {partition} differs from its source"),
        MirrorClaim::Overtaken(partition) => format!("the source has deleted records that partition {partition} lacks"),
        MirrorClaim::MissedTombstones(partition) => format!("partition {partition} may have missed tombstones"),
        MirrorClaim::Failed(error) => error.clone(),
    }
}

fn acknowledged(base_offset: Offset, last_offset: Offset, acks: i16, high_watermark: Offset) -> String {
    let acks = if acks < 0 { "all".to_owned() } else { acks.to_string() };
    let offsets = offset_range(base_offset, last_offset);
    format!("acknowledges {offsets} (acks={acks}, high watermark {high_watermark})")
}

fn client(event: &ClientEvent) -> EventText {
    let text = |what| EventText { event: event.kind(), partition: None, what };
    match event {
        ClientEvent::SendInvoked { tag, .. } => text(format!("sends record {tag}")),
        ClientEvent::SendAcknowledged { tag, offset: Some(offset), .. } => {
            text(format!("gets an acknowledgement for record {tag} at offset {offset}"))
        }
        ClientEvent::SendAcknowledged { tag, offset: None, .. } => text(format!("completes record {tag}")),
        ClientEvent::SendRejected { tag, error, .. } => text(format!("has record {tag} rejected: {error}")),
        ClientEvent::SendUnknown { tag, .. } => text(format!("gets no definite result for record {tag}")),
        ClientEvent::DeletionInvoked { before, .. } => {
            let what =
                before.map_or("all committed records".to_owned(), |before| format!("the records below {before}"));
            text(format!("deletes {what}"))
        }
        ClientEvent::DeletionAcknowledged { low_watermark, .. } => {
            text(format!("completes DeleteRecords with low watermark {low_watermark}"))
        }
        ClientEvent::Polled { offset, tag, .. } => text(format!("reads record {tag} at {offset}")),
        ClientEvent::PolledForeign { offset, .. } => text(format!("reads an untagged record at {offset}")),
        ClientEvent::PolledCorrupt { offset, .. } => text(format!("receives a corrupt batch at offset {offset}")),
        ClientEvent::RawSent { request, .. } => text(format!("sends {request}")),
        ClientEvent::RawReplied { request, reply, .. } => text(format!("gets a response to {request}: {reply}")),
    }
}

fn groups_written(records: &[groups::record::Record], at: Offset, leader_epoch: LeaderEpoch) -> String {
    let groups: SortedSet<&str> = records.iter().map(|record| &**record.group()).collect();
    let groups = groups.into_iter().collect::<Vec<_>>().join(", ");
    format!("writes records of {groups} at offset {at} in epoch {leader_epoch}")
}

fn group_offsets(action: &OffsetsAction) -> String {
    match action {
        OffsetsAction::Written { base_offset, producer, .. } => {
            format!("writes pending offsets of {producer} at offset {base_offset}")
        }
        OffsetsAction::TransactionEnded { offset, producer, result } => {
            format!("applies {result} of {producer} at offset {offset}")
        }
    }
}

/// Formats the names of partitions: `orders-0, orders-2`.
pub(super) fn partition_list<'a>(partitions: impl IntoIterator<Item = &'a PartitionName>) -> String {
    let names = Vec::from_iter(partitions.into_iter().map(ToString::to_string));
    if names.is_empty() { "no partition".to_owned() } else { names.join(", ") }
}

/// Describes the assignment of a member that `owned` some partitions before it.
pub(super) fn assignment(gained: &[PartitionName], owned: &SortedSet<PartitionName>) -> String {
    match (gained.is_empty(), owned.is_empty()) {
        (_, true) => format!("gains {}", partition_list(gained)),
        (true, false) => format!("keeps {}", partition_list(owned)),
        (false, false) => format!("gains {}, and keeps {}", partition_list(gained), partition_list(owned)),
    }
}

fn member(event: &MemberEvent) -> EventText {
    let names = partition_list(event.action.partitions());
    let what = match &event.action {
        MemberAction::Passed { from, offset } => format!("counts offset {offset} of {from} as consumed"),
        MemberAction::CommitsFirst => "commits offsets before processing".to_owned(),
        MemberAction::Assigned { .. } => format!("gains {names}"),
        MemberAction::Revoked { lost: false, .. } => format!("gives up {names}"),
        MemberAction::Revoked { lost: true, .. } => format!("loses {names}"),
        MemberAction::CommitInvoked { attempt, offsets, .. } => {
            format!("commits {} (attempt {attempt})", offset_list(offsets))
        }
        MemberAction::CommitAcknowledged { attempt, .. } => format!("gets an acknowledgement for commit {attempt}"),
        MemberAction::FetchInvoked { .. } => format!("fetches the committed offsets of {names}"),
        MemberAction::FetchCompleted { offsets, .. } => format!("gets its committed offsets: {}", offset_list(offsets)),
        MemberAction::Rejected { error } => format!("is rejected by group {}: {error}", event.member.group),
        MemberAction::Static { instance } => format!("has the group.instance.id {instance}"),
        MemberAction::Paused => "reads nothing while it is paused".to_owned(),
        MemberAction::Resumed => "goes on as a member".to_owned(),
        MemberAction::StoppedPolling => "stops polling".to_owned(),
        MemberAction::Ended => format!("ends as a member of group {}", event.member.group),
    };
    EventText { event: event.kind(), partition: None, what }
}

fn offset_list(offsets: &SortedMap<PartitionName, CommitValue>) -> String {
    let each = Vec::from_iter(offsets.iter().map(|(tp, (offset, _))| format!("{tp} at {offset}")));
    if each.is_empty() { "none".to_owned() } else { each.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignment_says_what_a_member_gains_and_keeps() {
        let tp = |index: i32| PartitionName::new("orders", index.into());
        let owned = SortedSet::from_iter([tp(2)]);
        assert_eq!(assignment(&[], &owned), "keeps orders-2");
        assert_eq!(assignment(&[tp(0)], &owned), "gains orders-0, and keeps orders-2");
        assert_eq!(assignment(&[], &SortedSet::new()), "gains no partition");
    }
}
