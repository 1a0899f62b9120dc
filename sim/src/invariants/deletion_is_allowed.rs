//! Pure. No. 62: what is deleted from the beginning of a log is committed, and its topic does not retain it, or somebody asked
//! for its deletion; a log's beginning never goes back while its broker runs; once a deletion is acknowledged, every replica
//! that was in sync all the while has carried it out, and none that lived through it leads with the records that were deleted
//! (KAFKA-5634, KIP-107).

use super::Invariant;
use crate::{
    event::{ClientEvent, ClusterEvent, RecordTag},
    ledger::Ledger,
    observed::{AnyEvent, EventKinds, ObservedEvent},
};
use broker::event::ReplicaEvent;
use metadata::record::{ConfigResource, Record};
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use storage::event::LogEvent;

/// A request to delete records may be carried out for so long after it was sent, in nanoseconds: the client repeats it for 10
/// seconds, networks and paused brokers delay it.
const IN_FLIGHT_MAX: u64 = 40_000_000_000;

/// See the module.
#[derive(Default)]
pub struct DeletionIsAllowed {
    /// How far deletion was ever asked for.
    requested: BTreeMap<TopicPartition, Offset>,
    /// An operator asked to delete all committed records: until when that may be carried out.
    delete_all_until: BTreeMap<TopicPartition, u64>,
    /// Topics that ever had a retention, with the shortest: brokers learn late that it changed.
    retention: BTreeMap<TopicId, Retention>,
    /// Who must carry out the deletion that was asked for last before it is acknowledged.
    pending: BTreeMap<TopicPartition, Option<PendingDeletion>>,
    /// When each record was sent of which no acknowledgement is known, in nanoseconds.
    sent_at: BTreeMap<RecordTag, u64>,
    /// When each record was sent that was acknowledged with acks=all and not deleted since.
    kept: BTreeMap<TopicPartition, BTreeMap<Offset, u64>>,
    /// Up to where a broker with an unknown clock has deleted. An acknowledgement from below may still arrive.
    deleted_by_unknown_clock: BTreeMap<TopicPartition, Offset>,
    /// Where each log begins, in this life of its broker.
    starts: BTreeMap<(BrokerId, TopicPartition), Offset>,
    /// Where each replica that lived through acknowledged deletions must begin if it leads.
    min_start: BTreeMap<(BrokerId, TopicPartition), Offset>,
    /// Up to where any replica has deleted by now.
    max_deleted: BTreeMap<TopicPartition, Offset>,
    /// The faults that set clocks to another time and are not over.
    clock_jumps: BTreeSet<u32>,
    /// The brokers that started while a clock was wrong: nothing tells them which.
    wrong_clock: BTreeSet<i32>,
}

/// What a topic keeps at least.
#[derive(Clone, Copy, Default)]
struct Retention {
    /// `retention.ms`, if it has one.
    ms: Option<u64>,
    /// `retention.bytes`, if it has one.
    bytes: Option<u64>,
}

impl Retention {
    /// Why a deletion that leaves so many bytes, and takes nothing younger than this, is not its doing.
    fn forbids(self, kept_bytes: Option<u64>, youngest_ms: Option<u64>) -> Option<String> {
        let is_old = self.ms.is_some_and(|ms| youngest_ms.is_none_or(|age_ms| age_ms >= ms));
        let is_too_much = self.bytes.is_some_and(|bytes| kept_bytes.is_none_or(|kept_bytes| kept_bytes >= bytes));
        if is_old || is_too_much {
            return None;
        }
        let by_age = self
            .ms
            .zip(youngest_ms)
            .map(|(ms, age_ms)| format!("and a record there is {age_ms} ms old, with a retention of {ms} ms"));
        let by_size = self
            .bytes
            .zip(kept_bytes)
            .map(|(bytes, kept_bytes)| format!("and keeps {kept_bytes} bytes, with a retention of {bytes} bytes"));
        let reasons: Vec<String> = by_age.into_iter().chain(by_size).collect();
        Some(if reasons.is_empty() {
            "which nobody asked for, and the topic retains everything".into()
        } else {
            reasons.join(", ")
        })
    }
}

/// A deletion that was asked for when every replica's broker knew all metadata.
struct PendingDeletion {
    /// The epoch of the leader that was asked.
    leader_epoch: LeaderEpoch,
    /// The replicas that have been in sync since, with the epochs of their brokers.
    in_sync: BTreeMap<BrokerId, BrokerEpoch>,
}

impl DeletionIsAllowed {
    fn check_start_advanced(
        &mut self,
        ledger: &Ledger,
        broker: BrokerId,
        tp: TopicPartition,
        (to, kept_bytes): (Offset, u64),
    ) -> Result<(), String> {
        let committed = ledger.committed.get(&tp).map_or(Offset::ZERO, |committed| committed.true_high_watermark);
        if to > committed {
            return Err(format!(
                "{tp}: broker {broker} deletes up to {to}, and offsets from {committed} on are not committed"
            ));
        }
        let before = self.starts.insert((broker, tp), to);
        if before.is_some_and(|before| before > to) {
            return Err(format!("{tp}: the log start of broker {broker} went back from {before:?} to {to}"));
        }
        if self.delete_all_until.get(&tp).is_some_and(|until| ledger.now <= *until) {
            self.note_request(tp, to);
        }
        let requested = self.requested.get(&tp).is_some_and(|requested| *requested >= to);
        // Topics without a retention of their own have that of their brokers.
        let has_broker_retention = ledger
            .server_properties
            .iter()
            .any(|name| name.starts_with("log.retention.") && name != "log.retention.check.interval.ms");
        // A follower deletes what its leader has deleted, and may keep less: its segments begin elsewhere.
        let is_first = self.max_deleted.get(&tp).is_none_or(|max_deleted| *max_deleted < to);
        if is_first {
            self.max_deleted.insert(tp, to);
        }
        let youngest_ms = self.youngest_deleted(ledger, broker, tp, to);
        if requested || has_broker_retention || ledger.image.topic(tp.topic_id).is_none() {
            return Ok(());
        }
        let retention = self.retention.get(&tp.topic_id).copied().unwrap_or_default();
        match retention.forbids(is_first.then_some(kept_bytes), youngest_ms) {
            Some(reason) => Err(format!("{tp}: broker {broker} deletes up to {to}, {reason}")),
            None => Ok(()),
        }
    }

    fn client_event(&mut self, ledger: &Ledger, event: &ClientEvent, at: u64) -> Result<(), String> {
        match event {
            ClientEvent::DeletionInvoked { tp, before } => {
                let Some(tp) = ledger.resolve_name(tp) else { return Ok(()) };
                match before {
                    Some(before) => self.note_request(tp, *before),
                    None => drop(self.delete_all_until.insert(tp, at + IN_FLIGHT_MAX)),
                }
                self.pending.insert(tp, awaited(ledger, tp));
            }
            ClientEvent::DeletionAcknowledged { tp, low_watermark } => {
                let Some(tp) = ledger.resolve_name(tp) else { return Ok(()) };
                self.raise_min_start(ledger, tp, *low_watermark);
                return self.acknowledged(ledger, tp, *low_watermark);
            }
            ClientEvent::SendInvoked { tag, .. } => drop(self.sent_at.insert(*tag, at)),
            ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), safe: true } => {
                if let Some(sent_at) = self.sent_at.remove(tag) {
                    self.kept.entry(to.by_id()).or_default().insert(*offset, sent_at);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The age in milliseconds of the youngest record that the first deletion up to an offset takes. Unknown where clocks have run at
    /// different rates, where the clock of a broker stamped the records that may have been wrong, and for who started with a wrong
    /// one. Whoever's clock is set to another time while it runs has to notice.
    fn youngest_deleted(&mut self, ledger: &Ledger, broker: BrokerId, tp: TopicPartition, to: Offset) -> Option<u64> {
        let kept = self.kept.entry(tp).or_default();
        let rest = kept.split_off(&to);
        let deleted = std::mem::replace(kept, rest);
        let has_jumped = ledger.faults.contains_key("clock-jump");
        let is_unknown = ledger.faults.contains_key("clock-skew")
            || self.wrong_clock.contains(&broker.0)
            || (has_jumped && uses_log_append_time(ledger, tp));
        let exempt = self.deleted_by_unknown_clock.entry(tp).or_default();
        if is_unknown {
            *exempt = to.max(*exempt);
        }
        let sent_at = deleted.range(*exempt..).map(|(_, sent_at)| *sent_at).max()?;
        Some(ledger.now.saturating_sub(sent_at) / 1_000_000)
    }

    /// Records before an offset may be deleted from now on.
    fn note_request(&mut self, tp: TopicPartition, before: Offset) {
        let requested = self.requested.entry(tp).or_default();
        *requested = (*requested).max(before);
    }

    /// Notes a topic that lets go of records by itself.
    fn config_changed(&mut self, ledger: &Ledger) {
        if let Some((_, Record::Config { resource: ConfigResource::Topic(topic), name, value: Some(value) }, _)) =
            &ledger.new_record
            && name.starts_with("retention.")
            && value != "-1"
            && let Some(topic) = ledger.image.topic_by_name(topic)
        {
            let Retention { ms, bytes } = self.retention.entry(topic.id).or_default();
            let shortest = if name == "retention.ms" { ms } else { bytes };
            let value = value.parse().unwrap_or(0);
            *shortest = Some(shortest.map_or(value, |shortest| shortest.min(value)));
        }
    }

    /// Who has left the in-sync replicas may come back before it has deleted anything.
    fn isr_changed(&mut self, ledger: &Ledger) {
        let Some((_, Record::PartitionChange { topic_id, partition, isr: Some(isr), .. }, _)) = &ledger.new_record
        else {
            return;
        };
        let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
        for awaited in self.pending.get_mut(&tp).into_iter().flatten() {
            awaited.in_sync.retain(|replica, _| isr.contains(replica));
        }
    }

    /// Whoever was in sync all the while has deleted what the leader says that it has.
    fn acknowledged(&mut self, ledger: &Ledger, tp: TopicPartition, low_watermark: Offset) -> Result<(), String> {
        let Some(awaited) = self.pending.get_mut(&tp).and_then(Option::take) else { return Ok(()) };
        if ledger.image.partition(tp).is_none_or(|state| state.leader_epoch != awaited.leader_epoch) {
            return Ok(());
        }
        let is_live =
            |replica: &BrokerId, epoch| ledger.nodes.get(replica).is_some_and(|node| node.broker_epoch == Some(epoch));
        for (replica, _) in awaited.in_sync.into_iter().filter(|(replica, epoch)| is_live(replica, *epoch)) {
            let start = ledger.replica(replica, tp).map_or(Offset::ZERO, |replica| replica.log_start_offset);
            if start < low_watermark {
                return Err(format!(
                    "{tp}: a deletion up to {low_watermark} was acknowledged, and the log of broker {replica}, which was in \
                     sync all the while, begins at {start}"
                ));
            }
        }
        Ok(())
    }

    fn raise_min_start(&mut self, ledger: &Ledger, tp: TopicPartition, low_watermark: Offset) {
        let Some(state) = ledger.image.partition(tp) else { return };
        let start_of = |leader| ledger.replica(leader, tp).map(|replica| replica.log_start_offset);
        let is_applied = ledger.deleted.get(&tp).is_some_and(|deleted| *deleted >= low_watermark);
        if is_applied && state.leader.and_then(start_of).is_some_and(|start| start < low_watermark) {
            // A leader that does not know of its successor carried it out, for itself alone.
            return;
        }
        for replica in state.replicas.iter().filter(|replica| ledger.is_current(**replica)) {
            // Only who is live for the controllers is waited for.
            if ledger.image.is_active(*replica) && state.isr.contains(replica) {
                let min_start = self.min_start.entry((*replica, tp)).or_default();
                *min_start = (*min_start).max(low_watermark);
            }
        }
    }
}

/// Whether the records of a topic have the time of whoever appended them.
fn uses_log_append_time(ledger: &Ledger, tp: TopicPartition) -> bool {
    let topic = ledger.image.topic(tp.topic_id).map(|topic| ConfigResource::Topic(topic.name.to_string()));
    let own = topic.and_then(|topic| ledger.image.configs.get(&topic, "message.timestamp.type"));
    own == Some("LogAppendTime") || ledger.server_properties.contains("log.message.timestamp.type")
}

/// Who must carry out a deletion that is being asked for. Not known while a broker lags behind: it may be the one that is asked, and
/// count on others than those who are in sync.
fn awaited(ledger: &Ledger, tp: TopicPartition) -> Option<PendingDeletion> {
    let state = ledger.image.partition(tp)?;
    let is_up_to_date = state.replicas.iter().all(|replica| ledger.has_all_metadata(*replica));
    let epoch = |replica: &BrokerId| Some((*replica, ledger.nodes.get(replica)?.broker_epoch?));
    let in_sync = state.isr.iter().filter(|replica| ledger.is_current(**replica)).filter_map(epoch).collect();
    is_up_to_date.then_some(PendingDeletion { leader_epoch: state.leader_epoch, in_sync })
}

impl Invariant for DeletionIsAllowed {
    fn name(&self) -> &'static str {
        "deletion_is_allowed"
    }

    fn description(&self) -> &'static str {
        "62: what is deleted is committed and not retained, and stays deleted"
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::LOG | EventKinds::REPLICA | EventKinds::CONTROLLER | EventKinds::CLIENT | EventKinds::SIMULATOR
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let broker = observed.broker;
        self.config_changed(ledger);
        self.isr_changed(ledger);
        match observed.event {
            AnyEvent::Client(event) => self.client_event(ledger, event, observed.at),
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.starts.retain(|(id, _), _| id.0 != *broker);
                match self.clock_jumps.is_empty() {
                    true => drop(self.wrong_clock.remove(broker)),
                    false => drop(self.wrong_clock.insert(*broker)),
                }
                Ok(())
            }
            AnyEvent::Simulator(ClusterEvent::FaultBegan { id, kind: "clock-jump", .. }) => {
                self.clock_jumps.insert(*id);
                Ok(())
            }
            AnyEvent::Simulator(ClusterEvent::FaultEnded { id, .. }) => {
                self.clock_jumps.remove(id);
                Ok(())
            }
            // A clean stop writes down where the logs begin.
            AnyEvent::Simulator(
                ClusterEvent::Crashed { broker, .. }
                | ClusterEvent::DiskReplaced { broker }
                | ClusterEvent::DiskChanged { broker, .. },
            ) => {
                self.starts.retain(|(id, _), _| id.0 != *broker);
                self.min_start.retain(|(id, _), _| id.0 != *broker);
                Ok(())
            }
            // The log of a follower may end before it began: it follows a leader that lacks what was deleted.
            AnyEvent::Log(LogEvent::Truncated { partition, to, .. }) => {
                self.starts.remove(&(broker, *partition));
                if let Some(min_start) = self.min_start.get_mut(&(broker, *partition)) {
                    *min_start = (*min_start).min(*to);
                }
                Ok(())
            }
            AnyEvent::Log(LogEvent::StartAdvanced { partition, to, kept_bytes }) => {
                self.check_start_advanced(ledger, broker, *partition, (*to, *kept_bytes))
            }
            AnyEvent::Log(LogEvent::Restarted { partition, at })
                if *at > ledger.deleted.get(partition).copied().unwrap_or(Offset::ZERO) =>
            {
                Err(format!("{partition}: broker {broker} begins its log at {at}, and no replica deleted up to there"))
            }
            AnyEvent::Log(LogEvent::Restarted { partition, .. } | LogEvent::Deleted { partition }) => {
                self.starts.remove(&(broker, *partition));
                self.min_start.remove(&(broker, *partition));
                Ok(())
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch_start_offset, .. }) => {
                // After an unclean election, new records take the offsets of deleted ones.
                if let Some(exempt) = self.deleted_by_unknown_clock.get_mut(partition) {
                    *exempt = (*exempt).min(*leader_epoch_start_offset);
                }
                let start = ledger.replica(broker, *partition).map_or(Offset::ZERO, |replica| replica.log_start_offset);
                match self.min_start.get(&(broker, *partition)) {
                    Some(min_start) if start < *min_start => Err(format!(
                        "{partition}: records before {min_start} were deleted on every live replica, and broker {broker} leads \
                         with those from {start} on"
                    )),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::fixture::{Fixture, elected, in_sync, orders, orders_name},
        *,
    };
    use crate::event::Impairment;
    use storage::event::AppendOrigin;

    fn to(offset: i64) -> LogEvent {
        leaves(offset, 0)
    }

    /// So many bytes are left.
    fn leaves(offset: i64, kept_bytes: u64) -> LogEvent {
        LogEvent::StartAdvanced { partition: orders(), to: Offset(offset), kept_bytes }
    }

    fn retention(name: &str, value: &str) -> Record {
        let resource = ConfigResource::Topic("orders".into());
        Record::Config { resource, name: name.into(), value: Some(value.into()) }
    }

    /// Three records, of which two are committed.
    fn three_records() -> Fixture<DeletionIsAllowed> {
        let fixture = Fixture::new(DeletionIsAllowed::default()).cluster();
        let fixture = (0..3).fold(fixture, |fixture, offset| fixture.append(1, offset, 0, 9, AppendOrigin::Leader));
        fixture.high_watermark(1, 0, 2, &[1, 2], &[1, 2])
    }

    fn requested(before: Option<i64>) -> Fixture<DeletionIsAllowed> {
        three_records().client(ClientEvent::DeletionInvoked { tp: orders_name(), before: before.map(Offset) })
    }

    #[test]
    fn check_fails_when_deletion_has_no_request_or_retention() {
        assert!(requested(Some(2)).log(1, to(2)).verdict.is_ok());
        assert!(requested(Some(1)).log(1, to(2)).verdict.is_err());
        assert!(three_records().log(1, to(1)).verdict.is_err());
        assert!(three_records().record(retention("retention.ms", "100")).log(1, to(1)).verdict.is_ok());
    }

    #[test]
    fn check_fails_when_deletion_leaves_less_than_retention_bytes() {
        let deletes =
            |kept_bytes| three_records().record(retention("retention.bytes", "1000")).log(1, leaves(1, kept_bytes));
        assert!(deletes(1000).verdict.is_ok());
        assert!(deletes(999).verdict.is_err());
        // The segments of a follower begin elsewhere.
        assert!(deletes(1000).log(2, leaves(1, 0)).verdict.is_ok());
        assert!(deletes(1000).log(2, leaves(2, 0)).verdict.is_err());
    }

    /// Everyone knows who is in sync when a deletion is asked for, which broker 1 carries out.
    fn awaited() -> Fixture<DeletionIsAllowed> {
        let fixture = three_records();
        let next = fixture.ledger.image.offset();
        let catch_up =
            |fixture: Fixture<_>, id| fixture.replica(id, ReplicaEvent::MetadataSnapshot { next, digest: 0 });
        let fixture = (1..=3).fold(fixture, catch_up);
        fixture.client(ClientEvent::DeletionInvoked { tp: orders_name(), before: Some(Offset(2)) }).log(1, to(2))
    }

    #[test]
    fn check_fails_when_deletion_is_acknowledged_before_isr_member_applies_it() {
        let acknowledge = |fixture: Fixture<_>| {
            fixture.client(ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) }).verdict
        };
        assert!(acknowledge(awaited().log(2, to(2)).log(3, to(2))).is_ok());
        assert!(acknowledge(awaited().log(2, to(2))).is_err());
        let out_of_range = ClientEvent::DeletionInvoked { tp: orders_name(), before: Some(Offset(9)) };
        let retry = ClientEvent::DeletionInvoked { tp: orders_name(), before: Some(Offset(2)) };
        let again = awaited().log(2, to(2)).record(in_sync(&[1, 2])).record(in_sync(&[1, 2, 3]));
        let next = again.ledger.image.offset();
        let catch_up =
            |fixture: Fixture<_>, id| fixture.replica(id, ReplicaEvent::MetadataSnapshot { next, digest: 0 });
        let again = (1..=3).fold(again, catch_up).client(out_of_range).client(retry);
        assert!(acknowledge(again).is_err());
        // One that was out of sync in between begins where it began when it comes back.
        assert!(acknowledge(awaited().log(2, to(2)).record(in_sync(&[1, 2])).record(in_sync(&[1, 2, 3]))).is_ok());
        assert!(acknowledge(awaited().log(2, to(2)).inject(ClusterEvent::Crashed { broker: 3, power: false })).is_ok());
    }

    #[test]
    fn check_fails_when_leader_has_deleted_records_after_clean_restart() {
        let begins_at = |offset| {
            let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
            let deleted = requested(Some(2)).log(1, to(2)).log(2, to(2)).client(acknowledged);
            let restarted =
                deleted.inject(ClusterEvent::Stopped { broker: 2 }).inject(ClusterEvent::Started { broker: 2 });
            let (log_start_offset, log_end_offset) = (Offset(offset), Offset(3));
            let opened = LogEvent::Opened { partition: orders(), log_start_offset, log_end_offset, truncated_bytes: 0 };
            restarted.log(2, opened).lead(2, 1, 3).verdict
        };
        assert!(begins_at(2).is_ok());
        assert!(begins_at(0).is_err());
    }

    #[test]
    fn check_fails_when_newer_records_are_deleted_long_after_delete_all() {
        let deletes = |broker, offset| requested(None).log(1, to(1)).wait(60).log(broker, to(offset)).verdict;
        assert!(deletes(2, 1).is_ok());
        assert!(deletes(1, 2).is_err());
    }

    #[test]
    fn check_fails_when_deleted_records_are_younger_than_retention_ms() {
        let deletes = |after_s| {
            three_records()
                .record(retention("retention.ms", "5000"))
                .invoked(1)
                .acknowledged(1, 0)
                .wait(after_s)
                .log(1, to(1))
                .verdict
        };
        assert!(deletes(6).is_ok());
        assert!(deletes(4).is_err());
    }

    #[test]
    fn check_allows_deletion_under_broker_default_retention() {
        let deletes = |property: &str| {
            let mut fixture = three_records();
            fixture.ledger.server_properties.insert(property.into());
            fixture.log(1, to(1)).verdict
        };
        assert!(deletes("log.retention.ms").is_ok());
        assert!(deletes("log.retention.check.interval.ms").is_err());
    }

    #[test]
    fn check_fails_when_uncommitted_records_are_deleted() {
        assert!(requested(None).log(1, to(2)).verdict.is_ok());
        assert!(requested(None).log(1, to(3)).verdict.is_err());
    }

    #[test]
    fn check_fails_when_log_is_reset_past_undeleted_records() {
        let begins = |fixture: Fixture<_>| fixture.log(2, LogEvent::Restarted { partition: orders(), at: Offset(2) });
        assert!(begins(requested(Some(2)).log(1, to(2))).verdict.is_ok());
        assert!(begins(requested(Some(2)).log(1, to(1))).verdict.is_err());
    }

    #[test]
    fn check_fails_when_log_start_offset_decreases() {
        assert!(requested(None).log(1, to(2)).log(1, to(1)).verdict.is_err());
    }

    #[test]
    fn check_fails_when_new_leader_still_has_deleted_records() {
        let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
        let fixture = requested(Some(2)).log(1, to(2)).client(acknowledged);
        assert!(fixture.lead(2, 1, 3).verdict.is_err());
        let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
        assert!(requested(Some(2)).log(1, to(2)).log(2, to(2)).client(acknowledged).lead(2, 1, 3).verdict.is_ok());
        let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
        let by_a_former_leader = requested(Some(2)).record(elected(2, None)).log(1, to(2)).client(acknowledged);
        assert!(by_a_former_leader.lead(2, 1, 3).verdict.is_ok());
        let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
        let by_no_broker = requested(Some(2)).record(elected(2, None)).client(acknowledged);
        assert!(by_no_broker.lead(2, 1, 3).verdict.is_err());
    }

    #[test]
    fn check_fails_when_running_broker_deletes_young_records_after_clock_jump() {
        let deletes = |restarts: bool| {
            let kind = "clock-jump";
            let jump =
                ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairment::Nodes(vec![]) };
            let fixture =
                three_records().record(retention("retention.ms", "5000")).invoked(1).acknowledged(1, 0).inject(jump);
            let fixture = if restarts { fixture.inject(ClusterEvent::Started { broker: 1 }) } else { fixture };
            fixture.wait(1).log(1, to(1)).verdict
        };
        assert!(deletes(false).is_err());
        assert!(deletes(true).is_ok(), "it cannot know that its clock is wrong");
    }

    #[test]
    fn check_allows_follower_to_repeat_deletion_by_leader_with_wrong_clock() {
        let follower_deletes = |up_to, new_leader_end| {
            let kind = "clock-jump";
            let jump =
                ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairment::Nodes(vec![]) };
            let fixture = three_records().record(retention("retention.ms", "5000")).invoked(1).invoked(2).inject(jump);
            let fixture = fixture.inject(ClusterEvent::Started { broker: 1 }).log(1, to(1)).lead(3, 1, new_leader_end);
            fixture.acknowledged(1, 0).acknowledged(2, 1).log(2, to(up_to)).verdict
        };
        assert!(follower_deletes(1, 2).is_ok());
        assert!(follower_deletes(2, 2).is_err());
        assert!(follower_deletes(1, 0).is_err(), "after an unclean election, offset 0 holds another record");
    }
}
