//! Pure. No. 62: what is deleted from the beginning of a log is committed, and its topic does not retain it, or somebody asked
//! for its deletion; a log's beginning never goes back while its broker runs; once a deletion is acknowledged, every replica
//! that was in sync all the while has carried it out, and none that lived through it leads with the records that were deleted
//! (KAFKA-5634, KIP-107).

use super::Invariant;
use crate::{
    event::{ClientEvent, Tag, WorldEvent},
    ledger::Ledger,
    observed::{Fact, Kinds, Observed},
};
use broker::event::ReplicaEvent;
use metadata::record::{ConfigResource, Record};
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use storage::event::LogEvent;

/// A request to delete records may be carried out for so long after it was sent, in nanoseconds: the client repeats it for 10
/// seconds, networks and paused brokers delay it.
const ARRIVES_WITHIN: u64 = 40_000_000_000;

/// See the module.
#[derive(Default)]
pub struct DeletionIsAllowed {
    /// How far deletion was ever asked for.
    asked: BTreeMap<TopicPartition, Offset>,
    /// An operator asked to delete all committed records: until when that may be carried out.
    all_until: BTreeMap<TopicPartition, u64>,
    /// Topics that ever had a retention, with the shortest: brokers learn late that it changed.
    retention: BTreeMap<TopicId, Retention>,
    /// Who must carry out the deletion that was asked for last before it is acknowledged.
    pending: BTreeMap<TopicPartition, Option<Awaited>>,
    /// When each record was sent of which no acknowledgement is known, in nanoseconds.
    sent_at: BTreeMap<Tag, u64>,
    /// When each record was sent that was acknowledged with acks=all and not deleted since.
    kept: BTreeMap<TopicPartition, BTreeMap<Offset, u64>>,
    /// Up to where a broker with an unknown clock has deleted. An acknowledgement from below may still arrive.
    deleted_by_unknown_clock: BTreeMap<TopicPartition, Offset>,
    /// Where each log begins, in this life of its broker.
    starts: BTreeMap<(BrokerId, TopicPartition), Offset>,
    /// Where each replica that lived through acknowledged deletions must begin if it leads.
    owed: BTreeMap<(BrokerId, TopicPartition), Offset>,
    /// Up to where any replica has deleted by now.
    first: BTreeMap<TopicPartition, Offset>,
    /// The faults that set clocks to another time and are not over.
    clocks_set: BTreeSet<u32>,
    /// The brokers that started while a clock was wrong: nothing tells them which.
    misled: BTreeSet<i32>,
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
struct Awaited {
    /// The epoch of the leader that was asked.
    leader_epoch: LeaderEpoch,
    /// The replicas that have been in sync since, with the epochs of their brokers.
    in_sync: BTreeMap<BrokerId, BrokerEpoch>,
}

impl DeletionIsAllowed {
    fn advanced(
        &mut self,
        ledger: &Ledger,
        broker: BrokerId,
        of: TopicPartition,
        (to, kept_bytes): (Offset, u64),
    ) -> Result<(), String> {
        let committed = ledger.committed.get(&of).map_or(Offset::ZERO, |committed| committed.true_high_watermark);
        if to > committed {
            return Err(format!(
                "{of}: broker {broker} deletes up to {to}, and offsets from {committed} on are not committed"
            ));
        }
        let before = self.starts.insert((broker, of), to);
        if before.is_some_and(|before| before > to) {
            return Err(format!("{of}: the log start of broker {broker} went back from {before:?} to {to}"));
        }
        if self.all_until.get(&of).is_some_and(|until| ledger.now <= *until) {
            self.ask(of, to);
        }
        let asked = self.asked.get(&of).is_some_and(|asked| *asked >= to);
        // Topics without a retention of their own have that of their brokers.
        let brokers_forget = ledger
            .server_properties
            .iter()
            .any(|name| name.starts_with("log.retention.") && name != "log.retention.check.interval.ms");
        // A follower deletes what its leader has deleted, and may keep less: its segments begin elsewhere.
        let is_first = self.first.get(&of).is_none_or(|first| *first < to);
        if is_first {
            self.first.insert(of, to);
        }
        let youngest_ms = self.youngest_deleted(ledger, broker, of, to);
        if asked || brokers_forget || ledger.image.topic(of.topic_id).is_none() {
            return Ok(());
        }
        let retention = self.retention.get(&of.topic_id).copied().unwrap_or_default();
        match retention.forbids(is_first.then_some(kept_bytes), youngest_ms) {
            Some(why) => Err(format!("{of}: broker {broker} deletes up to {to}, {why}")),
            None => Ok(()),
        }
    }

    fn client_event(&mut self, ledger: &Ledger, event: &ClientEvent, at: u64) -> Result<(), String> {
        match event {
            ClientEvent::DeletionInvoked { of, before } => {
                let Some(of) = ledger.named(of) else { return Ok(()) };
                match before {
                    Some(before) => self.ask(of, *before),
                    None => drop(self.all_until.insert(of, at + ARRIVES_WITHIN)),
                }
                self.pending.insert(of, awaited(ledger, of));
            }
            ClientEvent::DeletionAcknowledged { of, low_watermark } => {
                let Some(of) = ledger.named(of) else { return Ok(()) };
                self.owe(ledger, of, *low_watermark);
                return self.acknowledged(ledger, of, *low_watermark);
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
    fn youngest_deleted(&mut self, ledger: &Ledger, broker: BrokerId, of: TopicPartition, to: Offset) -> Option<u64> {
        let kept = self.kept.entry(of).or_default();
        let rest = kept.split_off(&to);
        let deleted = std::mem::replace(kept, rest);
        let were_set = ledger.faults.contains_key("clock-jump");
        let is_unknown = ledger.faults.contains_key("clock-skew")
            || self.misled.contains(&broker.0)
            || (were_set && is_stamped_by_leaders(ledger, of));
        let excused = self.deleted_by_unknown_clock.entry(of).or_default();
        if is_unknown {
            *excused = to.max(*excused);
        }
        let sent_at = deleted.range(*excused..).map(|(_, sent_at)| *sent_at).max()?;
        Some(ledger.now.saturating_sub(sent_at) / 1_000_000)
    }

    /// Records before an offset may be deleted from now on.
    fn ask(&mut self, of: TopicPartition, before: Offset) {
        let asked = self.asked.entry(of).or_default();
        *asked = (*asked).max(before);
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
    fn in_sync_changed(&mut self, ledger: &Ledger) {
        let Some((_, Record::PartitionChange { topic_id, partition, isr: Some(isr), .. }, _)) = &ledger.new_record
        else {
            return;
        };
        let of = TopicPartition { topic_id: *topic_id, partition: *partition };
        for awaited in self.pending.get_mut(&of).into_iter().flatten() {
            awaited.in_sync.retain(|replica, _| isr.contains(replica));
        }
    }

    /// Whoever was in sync all the while has deleted what the leader says that it has.
    fn acknowledged(&mut self, ledger: &Ledger, of: TopicPartition, low_watermark: Offset) -> Result<(), String> {
        let Some(awaited) = self.pending.get_mut(&of).and_then(Option::take) else { return Ok(()) };
        if ledger.image.partition(of).is_none_or(|state| state.leader_epoch != awaited.leader_epoch) {
            return Ok(());
        }
        let lives =
            |replica: &BrokerId, epoch| ledger.nodes.get(replica).is_some_and(|of| of.broker_epoch == Some(epoch));
        for (replica, _) in awaited.in_sync.into_iter().filter(|(replica, epoch)| lives(replica, *epoch)) {
            let start = ledger.replica(replica, of).map_or(Offset::ZERO, |replica| replica.log_start_offset);
            if start < low_watermark {
                return Err(format!(
                    "{of}: a deletion up to {low_watermark} was acknowledged, and the log of broker {replica}, which was in \
                     sync all the while, begins at {start}"
                ));
            }
        }
        Ok(())
    }

    fn owe(&mut self, ledger: &Ledger, of: TopicPartition, low_watermark: Offset) {
        let Some(state) = ledger.image.partition(of) else { return };
        let begins_at = |leader| ledger.replica(leader, of).map(|replica| replica.log_start_offset);
        let is_carried_out = ledger.deleted.get(&of).is_some_and(|deleted| *deleted >= low_watermark);
        if is_carried_out && state.leader.and_then(begins_at).is_some_and(|start| start < low_watermark) {
            // A leader that does not know of its successor carried it out, for itself alone.
            return;
        }
        for replica in state.replicas.iter().filter(|replica| ledger.is_current(**replica)) {
            // Only who is live for the controllers is waited for.
            if ledger.image.is_active(*replica) && state.isr.contains(replica) {
                let owed = self.owed.entry((*replica, of)).or_default();
                *owed = (*owed).max(low_watermark);
            }
        }
    }
}

/// Whether the records of a topic have the time of whoever appended them.
fn is_stamped_by_leaders(ledger: &Ledger, of: TopicPartition) -> bool {
    let topic = ledger.image.topic(of.topic_id).map(|topic| ConfigResource::Topic(topic.name.to_string()));
    let own = topic.and_then(|topic| ledger.image.configs.get(&topic, "message.timestamp.type"));
    own == Some("LogAppendTime") || ledger.server_properties.contains("log.message.timestamp.type")
}

/// Who must carry out a deletion that is being asked for. Not known while a broker lags behind: it may be the one that is asked, and
/// count on others than those who are in sync.
fn awaited(ledger: &Ledger, of: TopicPartition) -> Option<Awaited> {
    let state = ledger.image.partition(of)?;
    let knows_all = state.replicas.iter().all(|replica| ledger.has_all_metadata(*replica));
    let epoch = |replica: &BrokerId| Some((*replica, ledger.nodes.get(replica)?.broker_epoch?));
    let in_sync = state.isr.iter().filter(|replica| ledger.is_current(**replica)).filter_map(epoch).collect();
    knows_all.then_some(Awaited { leader_epoch: state.leader_epoch, in_sync })
}

impl Invariant for DeletionIsAllowed {
    fn name(&self) -> &'static str {
        "deletion_is_allowed"
    }

    fn claim(&self) -> &'static str {
        "62: what is deleted is committed and not retained, and stays deleted"
    }

    fn judges(&self) -> Kinds {
        Kinds::LOG | Kinds::REPLICA | Kinds::CONTROLLER | Kinds::CLIENT | Kinds::WORLD
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        let broker = observed.broker;
        self.config_changed(ledger);
        self.in_sync_changed(ledger);
        match observed.fact {
            Fact::Client(event) => self.client_event(ledger, event, observed.at),
            Fact::World(WorldEvent::Started { broker }) => {
                self.starts.retain(|(of, _), _| of.0 != *broker);
                match self.clocks_set.is_empty() {
                    true => drop(self.misled.remove(broker)),
                    false => drop(self.misled.insert(*broker)),
                }
                Ok(())
            }
            Fact::World(WorldEvent::FaultBegan { id, kind: "clock-jump", .. }) => {
                self.clocks_set.insert(*id);
                Ok(())
            }
            Fact::World(WorldEvent::FaultEnded { id, .. }) => {
                self.clocks_set.remove(id);
                Ok(())
            }
            // A clean stop writes down where the logs begin.
            Fact::World(
                WorldEvent::Crashed { broker, .. }
                | WorldEvent::DiskReplaced { broker }
                | WorldEvent::DiskChanged { broker, .. },
            ) => {
                self.starts.retain(|(of, _), _| of.0 != *broker);
                self.owed.retain(|(of, _), _| of.0 != *broker);
                Ok(())
            }
            // The log of a follower may end before it began: it follows a leader that lacks what was deleted.
            Fact::Log(LogEvent::Truncated { partition, to, .. }) => {
                self.starts.remove(&(broker, *partition));
                if let Some(owed) = self.owed.get_mut(&(broker, *partition)) {
                    *owed = (*owed).min(*to);
                }
                Ok(())
            }
            Fact::Log(LogEvent::StartAdvanced { partition, to, kept_bytes }) => {
                self.advanced(ledger, broker, *partition, (*to, *kept_bytes))
            }
            Fact::Log(LogEvent::Restarted { partition, at })
                if *at > ledger.deleted.get(partition).copied().unwrap_or(Offset::ZERO) =>
            {
                Err(format!("{partition}: broker {broker} begins its log at {at}, and no replica deleted up to there"))
            }
            Fact::Log(LogEvent::Restarted { partition, .. } | LogEvent::Deleted { partition }) => {
                self.starts.remove(&(broker, *partition));
                self.owed.remove(&(broker, *partition));
                Ok(())
            }
            Fact::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch_start_offset, .. }) => {
                // After an unclean election, new records take the offsets of deleted ones.
                if let Some(excused) = self.deleted_by_unknown_clock.get_mut(partition) {
                    *excused = (*excused).min(*leader_epoch_start_offset);
                }
                let start = ledger.replica(broker, *partition).map_or(Offset::ZERO, |replica| replica.log_start_offset);
                match self.owed.get(&(broker, *partition)) {
                    Some(owed) if start < *owed => Err(format!(
                        "{partition}: records before {owed} were deleted on every live replica, and broker {broker} leads \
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
        super::stories::{Story, elected, in_sync, named, orders},
        *,
    };
    use crate::event::Impairs;
    use storage::event::Origin;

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
    fn three_records() -> Story<DeletionIsAllowed> {
        let fixture = Story::new(DeletionIsAllowed::default()).cluster();
        let fixture = (0..3).fold(fixture, |fixture, offset| fixture.append(1, offset, 0, 9, Origin::Leader));
        fixture.high_watermark(1, 0, 2, &[1, 2], &[1, 2])
    }

    fn asked(before: Option<i64>) -> Story<DeletionIsAllowed> {
        three_records().client(ClientEvent::DeletionInvoked { of: named(), before: before.map(Offset) })
    }

    #[test]
    fn a_deletion_that_nobody_asked_for_is_found() {
        assert!(asked(Some(2)).log(1, to(2)).verdict.is_ok());
        assert!(asked(Some(1)).log(1, to(2)).verdict.is_err());
        assert!(three_records().log(1, to(1)).verdict.is_err());
        assert!(three_records().record(retention("retention.ms", "100")).log(1, to(1)).verdict.is_ok());
    }

    #[test]
    fn deletion_that_leaves_less_than_retention_bytes_is_found() {
        let deletes =
            |kept_bytes| three_records().record(retention("retention.bytes", "1000")).log(1, leaves(1, kept_bytes));
        assert!(deletes(1000).verdict.is_ok());
        assert!(deletes(999).verdict.is_err());
        // The segments of a follower begin elsewhere.
        assert!(deletes(1000).log(2, leaves(1, 0)).verdict.is_ok());
        assert!(deletes(1000).log(2, leaves(2, 0)).verdict.is_err());
    }

    /// Everyone knows who is in sync when a deletion is asked for, which broker 1 carries out.
    fn awaited() -> Story<DeletionIsAllowed> {
        let fixture = three_records();
        let next = fixture.ledger.image.offset();
        let knows = |fixture: Story<_>, id| fixture.replica(id, ReplicaEvent::MetadataSnapshot { next, digest: 0 });
        let fixture = (1..=3).fold(fixture, knows);
        fixture.client(ClientEvent::DeletionInvoked { of: named(), before: Some(Offset(2)) }).log(1, to(2))
    }

    #[test]
    fn deletion_that_is_acknowledged_before_an_in_sync_replica_has_deleted_is_found() {
        let acknowledge = |fixture: Story<_>| {
            fixture.client(ClientEvent::DeletionAcknowledged { of: named(), low_watermark: Offset(2) }).verdict
        };
        assert!(acknowledge(awaited().log(2, to(2)).log(3, to(2))).is_ok());
        assert!(acknowledge(awaited().log(2, to(2))).is_err());
        let refused = ClientEvent::DeletionInvoked { of: named(), before: Some(Offset(9)) };
        let asks_again = ClientEvent::DeletionInvoked { of: named(), before: Some(Offset(2)) };
        let again = awaited().log(2, to(2)).record(in_sync(&[1, 2])).record(in_sync(&[1, 2, 3]));
        let next = again.ledger.image.offset();
        let knows = |fixture: Story<_>, id| fixture.replica(id, ReplicaEvent::MetadataSnapshot { next, digest: 0 });
        let again = (1..=3).fold(again, knows).client(refused).client(asks_again);
        assert!(acknowledge(again).is_err());
        // One that was out of sync in between begins where it began when it comes back.
        assert!(acknowledge(awaited().log(2, to(2)).record(in_sync(&[1, 2])).record(in_sync(&[1, 2, 3]))).is_ok());
        assert!(acknowledge(awaited().log(2, to(2)).world(WorldEvent::Crashed { broker: 3, power: false })).is_ok());
    }

    #[test]
    fn replica_that_was_stopped_cleanly_leads_with_nothing_that_was_deleted() {
        let begins_at = |offset| {
            let acknowledged = ClientEvent::DeletionAcknowledged { of: named(), low_watermark: Offset(2) };
            let deleted = asked(Some(2)).log(1, to(2)).log(2, to(2)).client(acknowledged);
            let restarted = deleted.world(WorldEvent::Stopped { broker: 2 }).world(WorldEvent::Started { broker: 2 });
            let (log_start_offset, log_end_offset) = (Offset(offset), Offset(3));
            let opened = LogEvent::Opened { partition: orders(), log_start_offset, log_end_offset, cut_bytes: 0 };
            restarted.log(2, opened).lead(2, 1, 3).verdict
        };
        assert!(begins_at(2).is_ok());
        assert!(begins_at(0).is_err());
    }

    #[test]
    fn deletion_of_newer_records_long_after_all_were_deleted_is_found() {
        let deletes = |broker, offset| asked(None).log(1, to(1)).wait(60).log(broker, to(offset)).verdict;
        assert!(deletes(2, 1).is_ok());
        assert!(deletes(1, 2).is_err());
    }

    #[test]
    fn deletion_of_records_younger_than_the_retention_is_found() {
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
    fn topic_has_the_retention_of_its_brokers() {
        let deletes = |property: &str| {
            let mut fixture = three_records();
            fixture.ledger.server_properties.insert(property.into());
            fixture.log(1, to(1)).verdict
        };
        assert!(deletes("log.retention.ms").is_ok());
        assert!(deletes("log.retention.check.interval.ms").is_err());
    }

    #[test]
    fn a_deletion_of_what_is_not_committed_is_found() {
        assert!(asked(None).log(1, to(2)).verdict.is_ok());
        assert!(asked(None).log(1, to(3)).verdict.is_err());
    }

    #[test]
    fn replica_that_begins_after_records_that_were_not_deleted_is_found() {
        let begins = |fixture: Story<_>| fixture.log(2, LogEvent::Restarted { partition: orders(), at: Offset(2) });
        assert!(begins(asked(Some(2)).log(1, to(2))).verdict.is_ok());
        assert!(begins(asked(Some(2)).log(1, to(1))).verdict.is_err());
    }

    #[test]
    fn a_log_start_that_goes_back_is_found() {
        assert!(asked(None).log(1, to(2)).log(1, to(1)).verdict.is_err());
    }

    #[test]
    fn a_leader_that_still_has_what_was_deleted_is_found() {
        let acknowledged = ClientEvent::DeletionAcknowledged { of: named(), low_watermark: Offset(2) };
        let fixture = asked(Some(2)).log(1, to(2)).client(acknowledged);
        assert!(fixture.lead(2, 1, 3).verdict.is_err());
        let acknowledged = ClientEvent::DeletionAcknowledged { of: named(), low_watermark: Offset(2) };
        assert!(asked(Some(2)).log(1, to(2)).log(2, to(2)).client(acknowledged).lead(2, 1, 3).verdict.is_ok());
        let acknowledged = ClientEvent::DeletionAcknowledged { of: named(), low_watermark: Offset(2) };
        let by_a_former_leader = asked(Some(2)).record(elected(2, None)).log(1, to(2)).client(acknowledged);
        assert!(by_a_former_leader.lead(2, 1, 3).verdict.is_ok());
        let acknowledged = ClientEvent::DeletionAcknowledged { of: named(), low_watermark: Offset(2) };
        let by_no_broker = asked(Some(2)).record(elected(2, None)).client(acknowledged);
        assert!(by_no_broker.lead(2, 1, 3).verdict.is_err());
    }

    #[test]
    fn deletion_of_young_records_for_a_clock_that_was_set_ahead_is_found() {
        let deletes = |restarts: bool| {
            let kind = "clock-jump";
            let jump = WorldEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairs::Nodes(vec![]) };
            let fixture =
                three_records().record(retention("retention.ms", "5000")).invoked(1).acknowledged(1, 0).world(jump);
            let fixture = if restarts { fixture.world(WorldEvent::Started { broker: 1 }) } else { fixture };
            fixture.wait(1).log(1, to(1)).verdict
        };
        assert!(deletes(false).is_err());
        assert!(deletes(true).is_ok(), "it cannot know that its clock is wrong");
    }

    #[test]
    fn follower_may_delete_a_young_record_when_a_leader_with_a_wrong_clock_did_before_the_acknowledgement() {
        let follower_deletes = |up_to, new_leader_end| {
            let kind = "clock-jump";
            let jump = WorldEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairs::Nodes(vec![]) };
            let fixture = three_records().record(retention("retention.ms", "5000")).invoked(1).invoked(2).world(jump);
            let fixture = fixture.world(WorldEvent::Started { broker: 1 }).log(1, to(1)).lead(3, 1, new_leader_end);
            fixture.acknowledged(1, 0).acknowledged(2, 1).log(2, to(up_to)).verdict
        };
        assert!(follower_deletes(1, 2).is_ok());
        assert!(follower_deletes(2, 2).is_err());
        assert!(follower_deletes(1, 0).is_err(), "after an unclean election, offset 0 holds another record");
    }
}
