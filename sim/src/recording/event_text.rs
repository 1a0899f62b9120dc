//! Pure. Describes each event in a sentence whose implied subject is the node, for readers who do not know the code.

use crate::event::{ClientEvent, MemberAction, MemberEvent, PartitionName, observed::AnyEvent};
use broker::event::{OffsetsAction, ReplicaEvent};
use collections::SortedSet;
use controller::event::{ControllerEvent, QuorumMembers};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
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
    /// Whether the event is important enough for the event log.
    pub notable: bool,
}

/// Returns the description of an event.
pub fn describe(event: AnyEvent<'_>) -> EventText {
    match event {
        AnyEvent::Log(event) => log(event),
        AnyEvent::Replica(event) => replica(event),
        AnyEvent::Coordinator(event) => coordinators::describe(event),
        AnyEvent::Share(event) => share_partitions::describe(event),
        AnyEvent::Controller(event) => controller(event),
        AnyEvent::Client(event) => client(event),
        AnyEvent::Member(event) => member(event),
        AnyEvent::ShareClient(event) => share_clients::describe(event),
        AnyEvent::Transaction(event) => transactional_clients::describe(event),
        AnyEvent::Tenant(event) => {
            EventText { event: event.kind(), partition: None, what: event.to_string(), notable: false }
        }
        AnyEvent::Mirror(event) => {
            let what = format!("ends the mirror {}: {:?}", event.topic, event.claim);
            EventText { event: event.kind(), partition: None, what, notable: true }
        }
        AnyEvent::Exchange(exchange) => {
            EventText { event: exchange.api.name, partition: None, what: exchange.to_string(), notable: false }
        }
        AnyEvent::Handler(event) => {
            EventText { event: event.kind(), partition: None, what: event.kind().into(), notable: false }
        }
        AnyEvent::Tier(event) => {
            let what = match &event.tier {
                Some(tier) => {
                    format!("has offsets {} to {} in the object store", tier.log_start_offset(), tier.end_offset())
                }
                None => "has no manifest".to_owned(),
            };
            EventText { event: event.kind(), partition: Some(event.partition), what, notable: false }
        }
        AnyEvent::Object(event) => {
            EventText { event: event.kind(), partition: None, what: event.key.clone(), notable: false }
        }
        AnyEvent::Inspection(_) => {
            EventText { event: "inspected", partition: None, what: "is inspected".into(), notable: false }
        }
        AnyEvent::Simulator(event) => {
            EventText { event: event.kind(), partition: None, what: format!("{event:?}"), notable: true }
        }
    }
}

fn list(brokers: &SortedSet<BrokerId>) -> String {
    brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn log(event: &LogEvent) -> EventText {
    let text = |partition: &TopicPartition, notable, what| EventText {
        event: event.kind(),
        partition: Some(*partition),
        what,
        notable,
    };
    match event {
        LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes } => {
            let torn =
                if *truncated_bytes > 0 { format!(", {truncated_bytes} torn bytes truncated") } else { String::new() };
            text(partition, true, format!("opens its log: offsets {log_start_offset} to {log_end_offset}{torn}"))
        }
        LogEvent::Damaged { partition, from, to } => {
            text(partition, true, format!("cannot read the damaged offsets {from} to {to}"))
        }
        LogEvent::Recovered { partition, base_offset, last_offset, leader_epoch, .. } => {
            text(partition, false, format!("recovers {base_offset} to {last_offset} of epoch {leader_epoch}"))
        }
        LogEvent::Appended { partition, base_offset, last_offset, leader_epoch, origin, .. } => {
            let role = if *origin == storage::event::AppendOrigin::Leader { "leader" } else { "follower" };
            let what = format!("appends {base_offset} to {last_offset} in epoch {leader_epoch} as {role}");
            text(partition, false, what)
        }
        LogEvent::Truncated { partition, to, from, .. } => {
            text(partition, true, format!("truncates its log from {from} to {to}"))
        }
        LogEvent::TruncationSynced { partition } => text(partition, false, "has synced its truncation".into()),
        LogEvent::TailVerified { partition, from } => {
            text(partition, false, format!("has verified its log from {from}"))
        }
        LogEvent::Emptying { partition, at } => text(partition, true, format!("starts to reset its log to {at}")),
        LogEvent::Restarted { partition, at } => text(partition, true, format!("resets its log to {at}")),
        LogEvent::Synced { partition, up_to } => text(partition, false, format!("has synced up to {up_to}")),
        LogEvent::Failed { partition, .. } => text(partition, true, "fails to write its log".into()),
        LogEvent::StartAdvanced { partition, to, .. } => text(partition, false, format!("advances log start to {to}")),
        LogEvent::Cleaned { partition, from, to, batches } => {
            let removed: usize = batches.iter().map(|batch| batch.removed.len()).sum();
            text(partition, true, format!("compacts its log from {from} to {to}, removing {removed} records"))
        }
        LogEvent::Deleted { partition } => text(partition, true, "deletes its log".into()),
        LogEvent::Epochs { partition, entries } => {
            let epochs: Vec<String> =
                entries.iter().map(|entry| format!("{} from {}", entry.leader_epoch, entry.start_offset)).collect();
            text(partition, false, format!("has leader epochs {}", epochs.join(", ")))
        }
    }
}

fn replica(event: &ReplicaEvent) -> EventText {
    let text = |partition, notable, what| EventText { event: event.kind(), partition, what, notable };
    let notable = |tp: &TopicPartition, what| text(Some(*tp), true, what);
    let detail = |tp: &TopicPartition, what| text(Some(*tp), false, what);
    match event {
        ReplicaEvent::Registered { broker_epoch } => {
            text(None, true, format!("registers with broker epoch {broker_epoch}"))
        }
        ReplicaEvent::MetadataApplied { offset, record } => text(None, false, metadata_applied(*offset, record)),
        ReplicaEvent::MetadataSnapshot { next, .. } | ReplicaEvent::MetadataImage { next, .. } => {
            text(None, false, format!("has all metadata below offset {next}"))
        }
        ReplicaEvent::BecameLeader { partition, leader_epoch, isr, high_watermark, .. } => {
            let isr = list(isr);
            let what = format!("becomes leader in epoch {leader_epoch}: ISR {isr}, high watermark {high_watermark}");
            notable(partition, what)
        }
        ReplicaEvent::BecameFollower { partition, leader_epoch, leader, log_end_offset, .. } => {
            let leader = leader.map_or("no leader".to_owned(), |leader| leader.to_string());
            notable(partition, format!("follows {leader} in epoch {leader_epoch}: log end offset {log_end_offset}"))
        }
        ReplicaEvent::HighWatermark { partition, high_watermark, .. } => {
            detail(partition, format!("has high watermark {high_watermark}"))
        }
        ReplicaEvent::FollowerFetched { partition, follower, fetch_offset, .. } => {
            detail(partition, format!("receives a fetch from {follower} at offset {fetch_offset}"))
        }
        ReplicaEvent::IsrProposed { partition, isr, proposed, .. } => {
            notable(partition, format!("proposes ISR {} instead of {}", list(proposed), list(isr)))
        }
        ReplicaEvent::IsrCommitted { partition, isr, .. } => {
            notable(partition, format!("applies committed ISR {}", list(isr)))
        }
        ReplicaEvent::ProduceDelayed { partition, required, .. } => {
            detail(partition, format!("delays a produce until the high watermark is {required}"))
        }
        ReplicaEvent::ProduceDelayEnded { partition, required } => {
            detail(partition, format!("completes the delayed produce for offset {required}"))
        }
        ReplicaEvent::Acknowledged { partition, base_offset, last_offset, acks, high_watermark, .. } => {
            detail(partition, acknowledged(*base_offset, *last_offset, *acks, *high_watermark))
        }
        ReplicaEvent::Compacted { partition, end, .. } => detail(partition, format!("is clean below offset {end}")),
        ReplicaEvent::ErrorInjected => text(None, false, "injects an error".into()),
        ReplicaEvent::FollowerServed { partition, from, to, .. } => {
            detail(partition, format!("serves offsets {from}..{to} as a follower"))
        }
        ReplicaEvent::ReadCommitted { partition, offsets, last_stable_offset, .. } => {
            detail(partition, format!("serves offset {} below last stable offset {last_stable_offset}", offsets.start))
        }
        ReplicaEvent::Diverged { partition, truncated_to, .. } => {
            notable(partition, format!("detects log divergence and truncates to {truncated_to}"))
        }
        ReplicaEvent::Quarantined { partition, from } => notable(partition, quarantined(*from)),
        ReplicaEvent::Directory { partition, action } => notable(partition, action.kind().replace('-', " ")),
        ReplicaEvent::CorruptionFound { partition } => notable(partition, "detects log corruption".into()),
        ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, end, .. } => {
            notable(partition, format!("loads groups up to offset {end} in epoch {leader_epoch}"))
        }
        ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, records, .. } => {
            detail(partition, groups_written(records, *base_offset, *leader_epoch))
        }
        ReplicaEvent::GroupOffsets { partition, action, .. } => detail(partition, group_offsets(action)),
        ReplicaEvent::CorruptBatch { partition } => notable(partition, "fetches a corrupt batch".into()),
        ReplicaEvent::Stopped { partition } => notable(partition, "stops".into()),
    }
}

fn quarantined(from: Offset) -> String {
    format!("quarantines its records from offset {from}")
}

fn metadata_applied(offset: protocol::ids::MetadataOffset, record: &metadata::record::Record) -> String {
    let record = format!("{record:?}");
    let name = record.split([' ', '{', '(']).next().unwrap_or_default();
    format!("applies metadata record {offset}: {name}")
}

fn acknowledged(base_offset: Offset, last_offset: Offset, acks: i16, high_watermark: Offset) -> String {
    let acks = if acks < 0 { "all".to_owned() } else { acks.to_string() };
    let offsets = match base_offset == last_offset {
        true => format!("offset {base_offset}"),
        false => format!("offsets {base_offset} to {last_offset}"),
    };
    format!("acknowledges {offsets} (acks={acks}, high watermark {high_watermark})")
}

fn voters(members: &QuorumMembers) -> String {
    let ids: Vec<String> = members.voters.keys().map(ToString::to_string).collect();
    ids.join(",")
}

fn controller(event: &ControllerEvent) -> EventText {
    let text = |notable, what| EventText { event: event.kind(), partition: None, what, notable };
    match event {
        ControllerEvent::Founded => text(false, "founds the quorum".into()),
        ControllerEvent::LeaderTimedOut { term } => text(false, format!("no longer hears the leader of term {term}")),
        ControllerEvent::Voting => text(false, "votes in the quorum".into()),
        ControllerEvent::JoinRequested { .. } => text(false, "asks to become a voter".into()),
        ControllerEvent::MembersAppended { members, .. } => {
            text(false, format!("appends the voters {}", voters(members)))
        }
        ControllerEvent::LogSynced { last } => text(false, format!("syncs the Raft log up to entry {}", last.index)),
        ControllerEvent::EntryApplied { members: Some(members), .. } => {
            text(false, format!("commits the voters {}", voters(members)))
        }
        ControllerEvent::EntryApplied { entry, .. } => text(false, format!("commits Raft entry {}", entry.index)),
        ControllerEvent::Activated { term } => text(true, format!("becomes the active controller in term {term}")),
        ControllerEvent::Resigned { term, .. } => text(true, format!("resigns as active controller of term {term}")),
        ControllerEvent::Applied { offset, .. } => text(false, format!("commits metadata record {offset}")),
        ControllerEvent::SnapshotInstalled { next, .. } => {
            text(true, format!("installs a metadata snapshot up to offset {next}"))
        }
        ControllerEvent::BrokerDead { broker_id, refused } => {
            let why = if *refused { "connection refused" } else { "session expired" };
            text(true, format!("presumes broker {broker_id} dead: {why}"))
        }
    }
}

fn client(event: &ClientEvent) -> EventText {
    let text = |notable, what| EventText { event: event.kind(), partition: None, what, notable };
    match event {
        ClientEvent::SendInvoked { tag, .. } => text(false, format!("sends record {tag}")),
        ClientEvent::SendAcknowledged { tag, offset: Some(offset), .. } => {
            text(false, format!("gets an acknowledgement for record {tag} at offset {offset}"))
        }
        ClientEvent::SendAcknowledged { tag, offset: None, .. } => text(false, format!("completes record {tag}")),
        ClientEvent::SendRejected { tag, error, .. } => text(false, format!("has record {tag} rejected: {error}")),
        ClientEvent::SendUnknown { tag, .. } => text(false, format!("gets no definite result for record {tag}")),
        ClientEvent::DeletionInvoked { before, .. } => {
            let what =
                before.map_or("all committed records".to_owned(), |before| format!("the records below {before}"));
            text(true, format!("deletes {what}"))
        }
        ClientEvent::DeletionAcknowledged { low_watermark, .. } => {
            text(true, format!("completes DeleteRecords with low watermark {low_watermark}"))
        }
        ClientEvent::Polled { offset, tag, .. } => text(false, format!("reads record {tag} at {offset}")),
        ClientEvent::PolledForeign { offset, .. } => text(false, format!("reads an untagged record at {offset}")),
        ClientEvent::PolledCorrupt { offset, .. } => text(true, format!("receives a corrupt batch at {offset}")),
        ClientEvent::RawSent { request, .. } => text(true, format!("sends {request}")),
        ClientEvent::RawReplied { request, reply, .. } => text(true, format!("gets a response to {request}: {reply}")),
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

fn member(event: &MemberEvent) -> EventText {
    let who = &event.member;
    let list = |partitions: Vec<&PartitionName>| match partitions.as_slice() {
        [] => "nothing".to_owned(),
        some => some.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
    };
    let names = list(event.action.partitions());
    let (notable, what) = match &event.action {
        MemberAction::Passed { from, offset } => {
            (false, format!("as {who} counts offset {offset} of {from} as consumed"))
        }
        MemberAction::CommitsFirst => (true, format!("as {who} commits offsets before processing")),
        MemberAction::Assigned { generation, .. } => {
            (true, format!("as {who} is assigned {names} in generation {generation}"))
        }
        MemberAction::Revoked { lost: false, .. } => (true, format!("as {who} revokes {names}")),
        MemberAction::Revoked { lost: true, .. } => (true, format!("as {who} loses {names}")),
        MemberAction::CommitInvoked { attempt, .. } => (false, format!("as {who} commits {names} ({attempt})")),
        MemberAction::CommitAcknowledged { attempt, .. } => {
            (false, format!("as {who} gets an acknowledgement for commit {attempt}"))
        }
        MemberAction::FetchInvoked { .. } => (false, format!("as {who} fetches committed offsets of {names}")),
        MemberAction::FetchCompleted { offsets, .. } => {
            let at = offsets.iter().map(|(names, (offset, _))| format!("{names} at {offset}")).collect::<Vec<_>>();
            (false, format!("as {who} gets committed offsets: {}", at.join(", ")))
        }
        MemberAction::Rejected { error } => (true, format!("as {who} is rejected: {error}")),
        MemberAction::StoppedPolling => (true, format!("as {who} stops polling")),
        MemberAction::Ended => (true, format!("as {who} exits")),
    };
    EventText { event: event.kind(), partition: None, what, notable }
}
