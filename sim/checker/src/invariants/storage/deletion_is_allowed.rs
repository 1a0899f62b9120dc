//! Pure. Retention and DeleteRecords remove only what they may (KAFKA-5634, KIP-107):
//!
//! - A record that is deleted from the start of a log is committed, and is either past retention or covered by a
//!   request. A mirror's lead-in is a request to delete it and all before it, and `mirrors_match_source` judges that
//!   request. No other gap marker is one: see the mutant `mirror-starts-after-any-marker`.
//! - The log start offset never decreases while the broker runs, unless the log is truncated or reset.
//! - No replica that was running and in the ISR when DeleteRecords was acknowledged later leads with the deleted records,
//!   unless it has crashed, or its disk or its log was replaced.
//!
//! In a tiered topic the first rule is about the start of both tiers. `offloaded_records_are_stored` says how far a
//! local log may go beyond it. Disabling tiered storage is a request to delete the records that are only in the store.
//!
//! DeleteRecords has no topic id, so a late request or a retry deletes from a topic that has since got the same name. That
//! topic's deletion must be the work of the request's handler, which only the self-test sees.
//! An acknowledgement says nothing about a topic if an earlier one
//! of its name has been deleted from as far. `deletions_match_request` still judges that response on the broker.
//!
//! One deletion can have both limits as its cause. A record need not be old if `retention.bytes` remain without it.
//!
//! The first broker to delete a record must go by its own `cleanup.policy` and retention limits. The others may follow it
//! much later, so for them the smallest limits count that the topic has had on any broker. Only records that were
//! acknowledged with `acks=all` have a known age, and a wrong clock can excuse an early deletion. A request to delete all
//! records covers any deletion in the next 40 seconds. `share_state_matches_log` checks what may be deleted from
//! `__share_group_state`. A record that any replica has compacted away does not count toward the age of its segment.

use crate::{
    event::{ClientEvent, ClusterEvent, RecordTag},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Exemption,
    time::{SimTime, whole_millis},
};
use broker_events::{ReplicaEvent, TierEvent};
use client::PartitionName;
use collections::{SortedMap, SortedSet};
use metadata::config::{ConfigValue, TopicKey, topic_keys};
use protocol::ids::{BrokerId, Offset, TopicId, TopicPartition};
use protocol::messages::DeleteRecordsRequest;
use protocol::topic_name::SHARE_STATE_TOPIC;
use std::{ops::Range, time::Duration};
use storage::event::{AppendOrigin, LogEvent};

/// How long after it was sent a DeleteRecords request may take effect. The client retries for 10
/// seconds, and the network and paused brokers add delay.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(40);

/// The offset that stands for the high watermark in a DeleteRecords request.
const HIGH_WATERMARK: i64 = -1;

/// Checks every change of a log start offset against retention and DeleteRecords requests.
pub const INVARIANT: Invariant = Invariant {
    name: "deletion_is_allowed",
    description: "only committed records are deleted, by retention or on request",
    tier: Tier::Guarantee,
    exceptions: &[Exemption::ClockError],
    ..Invariant::stateful::<DeletionIsAllowed>(&[
        EventKind::Log,
        EventKind::Replica,
        EventKind::Client,
        EventKind::Simulator,
        EventKind::Tier,
    ])
};

#[derive(Default)]
struct DeletionIsAllowed {
    /// The highest offset that DeleteRecords has requested for each partition.
    requested: SortedMap<TopicPartition, Offset>,
    /// The partitions that such requests have named, whether or not they existed at the time.
    requested_names: SortedSet<PartitionName>,
    /// The time until which a request to delete all committed records may still take effect.
    delete_all_until: SortedMap<TopicPartition, SimTime>,
    /// The send time of each unacknowledged record.
    sent_at: SortedMap<RecordTag, SimTime>,
    /// The send time of each record that was acknowledged with acks=all and has not been deleted.
    kept: SortedMap<TopicPartition, SortedMap<Offset, SimTime>>,
    /// The offset up to which a broker with an unreliable clock has deleted. Acknowledgements for lower offsets may
    /// still arrive.
    deleted_by_wrong_clock: SortedMap<TopicPartition, Offset>,
    /// The log start offset of each replica, in the current incarnation of its broker.
    starts: SortedMap<(BrokerId, TopicPartition), Offset>,
    /// The minimum log start offset with which a replica may become leader, given the deletions acknowledged while it
    /// was live.
    min_start: SortedMap<(BrokerId, TopicPartition), Offset>,
    /// The highest offset up to which any replica has deleted.
    max_deleted: SortedMap<TopicPartition, Offset>,
    /// The start time of each broker that started while its clock was ahead, and therefore cannot detect that.
    started_with_wrong_clock: SortedMap<i32, SimTime>,
}

/// A topic's retention limits.
#[derive(Clone, Copy, Default)]
struct Retention {
    /// `retention.ms`, if set.
    ms: Option<u64>,
    /// `retention.bytes`, if set.
    bytes: Option<u64>,
}

/// Returns the values of a topic key on which one broker may act now, or with `None` all that any broker has had.
fn config_values<T: ConfigValue>(
    ledger: &Ledger,
    topic_id: TopicId,
    broker: Option<BrokerId>,
    key: TopicKey<T>,
) -> Vec<T> {
    match broker {
        Some(broker) => ledger.configs().recent_topic_values(broker, topic_id, key),
        None => ledger.configs().all_topic_values(topic_id, key),
    }
}

/// Returns whether a record can seem as old as `age_ms`. No run lasts for the week that is the default retention, so that
/// takes a wrong clock, or a service with timestamps of its own.
fn is_possible_age(ledger: &Ledger, age_ms: u64) -> bool {
    let errors_ms = ledger.setup.node_properties.keys().map(|node| ledger.clocks.age_error_ms(*node, ledger.now));
    let oldest_ms = whole_millis(ledger.now.since_start()) + errors_ms.max().unwrap_or(0);
    let is_short = age_ms < topic_keys::RETENTION_MS.default_value().unsigned_abs();
    is_short || age_ms <= oldest_ms || ledger.setup.has_service()
}

impl Retention {
    /// Returns the smallest limits among the [`config_values`].
    fn smallest(ledger: &Ledger, topic_id: TopicId, broker: Option<BrokerId>) -> Self {
        let policies = config_values(ledger, topic_id, broker, topic_keys::CLEANUP_POLICY);
        if !policies.iter().flatten().any(|policy| policy == "delete") {
            return Self::default();
        }

        let [ms, bytes] = [topic_keys::RETENTION_MS, topic_keys::RETENTION_BYTES].map(|key| {
            let limits = config_values(ledger, topic_id, broker, key);
            limits.into_iter().filter_map(|limit| u64::try_from(limit).ok()).min()
        });
        Self { ms: ms.filter(|ms| is_possible_age(ledger, *ms)), bytes }
    }

    /// Returns the offset below which `retention.bytes` alone lets a replica delete, if it has `kept_bytes` from `to` on.
    fn end_of_excess(
        self,
        ledger: &Ledger,
        broker: BrokerId,
        tp: TopicPartition,
        (to, kept_bytes): (Offset, u64),
    ) -> Offset {
        let Some((limit, replica)) = self.bytes.zip(ledger.nodes.replica(broker, tp)) else { return Offset::ZERO };
        let mut bytes = kept_bytes;
        for batch in replica.log.between(Offset::ZERO, to).iter().rev() {
            bytes += ledger.written.get(tp, batch).map_or(0, |written| written.header.size() as u64);
            if bytes >= limit {
                return batch.base_offset;
            }
        }
        Offset::ZERO
    }

    /// Returns why retention does not permit a deletion that leaves `kept_bytes` and whose newest record is
    /// `youngest_ms` old, or `None` if it does.
    fn forbids(self, kept_bytes: Option<u64>, youngest_ms: Option<u64>) -> Option<String> {
        let is_old = self.ms.is_some_and(|ms| youngest_ms.is_none_or(|age_ms| age_ms >= ms));
        let is_too_much = self.bytes.is_some_and(|bytes| kept_bytes.is_none_or(|kept_bytes| kept_bytes >= bytes));
        if is_old || is_too_much {
            return None;
        }
        let by_age = self
            .ms
            .zip(youngest_ms)
            .map(|(ms, age_ms)| format!("but a deleted record is {age_ms} ms old and retention.ms is {ms}"));
        let by_size = self
            .bytes
            .zip(kept_bytes)
            .map(|(bytes, kept_bytes)| format!("but only {kept_bytes} bytes remain and retention.bytes is {bytes}"));
        let reasons: Vec<String> = by_age.into_iter().chain(by_size).collect();
        Some(if reasons.is_empty() {
            "but no client requested it and the topic has unlimited retention".into()
        } else {
            reasons.join(", ")
        })
    }
}

impl DeletionIsAllowed {
    fn check_start_advanced(
        &mut self,
        ledger: &Ledger,
        broker: BrokerId,
        tp: TopicPartition,
        (to, kept_bytes): (Offset, u64),
    ) -> Verdict {
        let committed = ledger.committed.get(tp).map_or(Offset::ZERO, |committed| committed.highest_high_watermark);
        if to > committed {
            return fail!(
                Replica(broker, tp),
                "{tp}: broker {broker} deletes up to {to}, but offsets from {committed} on are not committed"
            );
        }
        let before = self.starts.insert((broker, tp), to);
        if before.is_some_and(|before| before > to) {
            return fail!(
                Replica(broker, tp),
                "{tp}: log start offset of broker {broker} decreased from {before:?} to {to}"
            );
        }
        if ledger.is_offloading(broker, tp, to) {
            return Ok(());
        }
        self.check_cause(ledger, broker, tp, (to, kept_bytes))
    }

    /// Checks the log start offset of a tiered replica.
    fn check_remote_start(&mut self, ledger: &Ledger, broker: BrokerId, tp: TopicPartition, to: Offset) -> Verdict {
        let discarded_below = ledger.objects.discarded_below(tp).min(ledger.committed.deleted_below(tp));
        let is_new = to > self.max_deleted.get(&tp).copied().unwrap_or_default().max(discarded_below);
        let Some(replica) = ledger.nodes.replica(broker, tp).filter(|_| is_new) else {
            return Ok(());
        };

        let local_from = to.max(replica.log_start_offset);
        let remote = ledger.batches_from(tp, replica, to).between(to, local_from);
        let kept = remote.iter().chain(replica.log.between(local_from, replica.log_end_offset));
        let kept_bytes: usize =
            kept.filter_map(|batch| ledger.written.get(tp, batch)).map(|written| written.header.size()).sum();
        self.check_cause(ledger, broker, tp, (to, kept_bytes as u64))
    }

    /// Checks that a request or retention explains a deletion.
    fn check_cause(
        &mut self,
        ledger: &Ledger,
        broker: BrokerId,
        tp: TopicPartition,
        (to, kept_bytes): (Offset, u64),
    ) -> Verdict {
        if self.delete_all_until.get(&tp).is_some_and(|until| ledger.now <= *until) {
            self.note_request(tp, to);
        }
        if !self.is_requested(tp, to) && self.is_handling_request(ledger, tp, to) {
            runtime::mark!("DeleteRecords deletes from a topic that is newer than the operator's call");
            self.note_request(tp, to);
        }
        let requested = self.is_requested(tp, to);
        // A follower deletes up to its leader's log start offset, and may keep fewer bytes because its segment
        // boundaries differ.
        let is_first = self.max_deleted.get(&tp).is_none_or(|max_deleted| *max_deleted < to);
        if is_first {
            self.max_deleted.insert(tp, to);
        }
        let retention = Retention::smallest(ledger, tp.topic_id, is_first.then_some(broker));
        let from = retention.end_of_excess(ledger, broker, tp, (to, kept_bytes));
        let youngest = self.youngest_deleted(ledger, broker, tp, from..to);
        // The share coordinator requests the deletions of its own topic.
        if requested || ledger.metadata.image.topic(tp.topic_id).is_none_or(|topic| &*topic.name == SHARE_STATE_TOPIC) {
            return Ok(());
        }
        let forbids = |age_ms| retention.forbids(is_first.then_some(kept_bytes), age_ms);
        let is_clock_error = || forbids(youngest.map(|(age_ms, error_ms)| age_ms + error_ms)).is_none();
        match forbids(youngest.map(|(age_ms, _)| age_ms)) {
            Some(_) if is_clock_error() && INVARIANT.grants(ledger, Exemption::ClockError) => Ok(()),
            Some(reason) => fail!(Replica(broker, tp), "{tp}: broker {broker} deletes up to {to}, {reason}"),
            None => Ok(()),
        }
    }

    fn is_requested(&self, tp: TopicPartition, to: Offset) -> bool {
        self.requested.get(&tp).is_some_and(|requested| *requested >= to)
    }

    /// Returns whether the running handler serves an operator's request that covers a deletion by the name of its topic.
    fn is_handling_request(&self, ledger: &Ledger, tp: TopicPartition, to: Offset) -> bool {
        let is_own_name = |name: &str| ledger.metadata.topic_ids(name).contains(&tp.topic_id);
        if !self.requested_names.iter().any(|name| name.partition == tp.partition && is_own_name(&name.topic)) {
            return false;
        }
        if ledger.setup.hides_requests {
            return true;
        }

        let Some(running) = ledger.requests.running() else { return false };
        let Some(request) = running.request::<DeleteRecordsRequest>() else { return false };
        let topics = request.topics.iter().filter(|topic| is_own_name(&topic.name));
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        partitions.any(|asked| {
            asked.partition_index == tp.partition.0 && (asked.offset == HIGH_WATERMARK || asked.offset >= to.0)
        })
    }

    /// Returns whether an acknowledgement may be about an earlier topic that had the same name as that of `current`.
    fn may_concern_predecessor(
        &self,
        ledger: &Ledger,
        name: &PartitionName,
        current: TopicPartition,
        low_watermark: Offset,
    ) -> bool {
        let topic_ids = ledger.metadata.topic_ids(&name.topic);
        topic_ids.iter().filter(|topic_id| **topic_id != current.topic_id).any(|&topic_id| {
            let predecessor = TopicPartition { topic_id, partition: current.partition };
            self.max_deleted.get(&predecessor).is_some_and(|deleted| *deleted >= low_watermark)
        })
    }

    fn client_event(&mut self, ledger: &Ledger, event: &ClientEvent, at: SimTime) {
        match event {
            ClientEvent::DeletionInvoked { tp, before } => {
                self.requested_names.insert(tp.clone());
                let Some(tp) = ledger.metadata.resolve_name(tp) else { return };
                match before {
                    Some(before) => self.note_request(tp, *before),
                    None => {
                        self.delete_all_until.insert(tp, at + IN_FLIGHT_MAX);
                    }
                }
            }
            ClientEvent::DeletionAcknowledged { tp: name, low_watermark } => {
                let Some(tp) = ledger.metadata.resolve_name(name) else { return };
                if !self.may_concern_predecessor(ledger, name, tp, *low_watermark) {
                    self.raise_min_start(ledger, tp, *low_watermark);
                }
            }
            ClientEvent::SendInvoked { tag, .. } => {
                self.sent_at.insert(*tag, at);
            }
            ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), safe: true } => {
                if let Some(sent_at) = self.sent_at.remove(tag) {
                    self.kept.entry(to.by_id()).or_default().insert(*offset, sent_at);
                }
            }
            _ => {}
        }
    }

    /// Returns the age of the newest record that the first deletion up to `to` removes, and by how much the broker may
    /// overestimate it, in milliseconds. A broker whose clock jumps while it runs must detect the jump, so only drift, a
    /// start during a jump, and timestamps from a broker's clock count.
    fn youngest_deleted(
        &mut self,
        ledger: &Ledger,
        broker: BrokerId,
        tp: TopicPartition,
        Range { start: from, end: to }: Range<Offset>,
    ) -> Option<(u64, u64)> {
        let kept = self.kept.entry(tp).or_default();
        // A replica that has not yet learnt of an unclean election has other, older records at the same offsets.
        let is_diverged = |offset: &Offset| {
            let own = ledger.nodes.replica(broker, tp).and_then(|replica| replica.log.at(*offset));
            let committed = ledger.committed.get(tp).and_then(|committed| committed.log.at(*offset));
            own.zip(committed).is_some_and(|(own, committed)| own.leader_epoch < committed.leader_epoch)
        };
        let diverged_from = kept.range(..to).map(|(offset, _)| *offset).find(is_diverged);
        runtime::mark!(diverged_from.is_some(), "a diverged replica deletes offsets that newer records have reused");
        let to = diverged_from.unwrap_or(to);
        let rest = kept.split_off(&to);
        let mut deleted = std::mem::replace(kept, rest);
        // The age of a segment is that of the records which compaction has left in it.
        if let Some(history) = ledger.compaction.history(tp) {
            deleted.retain(|offset, _| !history.is_record_removed(*offset));
        }
        let exempt = self.deleted_by_wrong_clock.get(&tp).copied().unwrap_or_default();
        let sent_at = deleted.range(exempt.max(from)..).map(|(_, sent_at)| *sent_at).max();
        let own_ms = match self.started_with_wrong_clock.get(&broker.0) {
            Some(started_at) => ledger.clocks.error(broker, *started_at, ledger.now).ahead_ms,
            None => ledger.clocks.error(broker, SimTime::START, ledger.now).drift_ms,
        };
        let of_timestamps = uses_log_append_time(ledger, tp)
            .then(|| ledger.clocks.timestamp_error_ms(sent_at.unwrap_or(SimTime::START), ledger.now));
        let error_ms = own_ms + of_timestamps.unwrap_or(0);
        if error_ms > 0 {
            self.deleted_by_wrong_clock.insert(tp, to.max(exempt));
        }
        Some((whole_millis(ledger.now.saturating_since(sent_at?)), error_ms))
    }

    /// Notes that a client requested the deletion of all records below an offset.
    fn note_request(&mut self, tp: TopicPartition, before: Offset) {
        let requested = self.requested.entry(tp).or_default();
        *requested = (*requested).max(before);
    }

    /// Records which replicas must have applied a DeleteRecords request that was acknowledged with `low_watermark`.
    fn raise_min_start(&mut self, ledger: &Ledger, tp: TopicPartition, low_watermark: Offset) {
        let Some(state) = ledger.metadata.image.partition(tp) else { return };
        let is_applied = ledger.committed.deleted.get(&tp).is_some_and(|deleted| *deleted >= low_watermark);
        if is_applied
            && let Some(leader) = state.leader
            && let Some(replica) = ledger.nodes.replica(leader, tp)
            && replica.log_start_offset < low_watermark
        {
            // A stale leader applied the deletion to its own log only.
            return;
        }

        for &broker in state.replicas.iter() {
            // The leader waits only for replicas that the controller considers live.
            let is_live = ledger.replication().is_current(broker) && ledger.metadata.image.is_active(broker);
            if is_live && state.isr.contains(&broker) {
                let min_start = self.min_start.entry((broker, tp)).or_default();
                *min_start = (*min_start).max(low_watermark);
            }
        }
    }
}

/// Returns whether the topic's records may have LogAppendTime timestamps.
fn uses_log_append_time(ledger: &Ledger, tp: TopicPartition) -> bool {
    let types = ledger.configs().all_topic_values(tp.topic_id, topic_keys::MESSAGE_TIMESTAMP_TYPE);
    types.iter().any(|name| name == "LogAppendTime")
}

impl Check for DeletionIsAllowed {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Client(event) => {
                self.client_event(ledger, event, observed.at);
                Ok(())
            }
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.starts.retain(|(id, _), _| id.0 != *broker);
                let error = ledger.clocks.error(BrokerId(*broker), observed.at, ledger.now);
                match error.ahead_ms > error.drift_ms {
                    true => {
                        self.started_with_wrong_clock.insert(*broker, observed.at);
                    }
                    false => {
                        self.started_with_wrong_clock.remove(broker);
                    }
                }
                Ok(())
            }
            // Only a clean shutdown is sure to checkpoint the log start offsets.
            AnyEvent::Simulator(
                ClusterEvent::Crashed { broker, .. }
                | ClusterEvent::DiskReplaced { broker }
                | ClusterEvent::DiskChanged { broker, .. },
            ) => {
                self.starts.retain(|(id, _), _| id.0 != *broker);
                self.min_start.retain(|(id, _), _| id.0 != *broker);
                Ok(())
            }
            // A follower may truncate below its log start offset if its leader never had the deleted records.
            AnyEvent::Log(LogEvent::Truncated { partition, to, .. }) => {
                self.starts.remove(&(broker, *partition));
                if let Some(min_start) = self.min_start.get_mut(&(broker, *partition)) {
                    *min_start = (*min_start).min(*to);
                }
                Ok(())
            }
            AnyEvent::Log(LogEvent::Appended { partition, origin: AppendOrigin::Leader, .. })
                if ledger.mirrors.get(partition.topic_id).is_some() =>
            {
                let appended = ledger.nodes.replica(broker, *partition).and_then(|replica| replica.log.all().last());
                if let Some(lead_in) = appended.filter(|batch| batch.is_lead_in()) {
                    self.note_request(*partition, lead_in.end());
                }
                Ok(())
            }
            AnyEvent::Log(LogEvent::StartAdvanced { partition, to, kept_bytes }) => {
                self.check_start_advanced(ledger, broker, *partition, (*to, *kept_bytes))
            }
            AnyEvent::Tier(TierEvent { partition, log_start_offset: Some(start), .. }) => {
                self.check_remote_start(ledger, broker, *partition, *start)
            }
            AnyEvent::Log(LogEvent::Restarted { partition, at })
                if *at > ledger.committed.deleted_below(*partition) =>
            {
                fail!(
                    Replica(broker, *partition),
                    "{partition}: broker {broker} resets its log to {at}, but no replica deleted that far"
                )
            }
            AnyEvent::Log(LogEvent::Restarted { partition, .. } | LogEvent::Deleted { partition }) => {
                self.starts.remove(&(broker, *partition));
                self.min_start.remove(&(broker, *partition));
                Ok(())
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch_start_offset, .. }) => {
                // After an unclean election, new records reuse the offsets of deleted ones.
                if let Some(exempt) = self.deleted_by_wrong_clock.get_mut(partition) {
                    *exempt = (*exempt).min(*leader_epoch_start_offset);
                }
                let start =
                    ledger.nodes.replica(broker, *partition).map_or(Offset::ZERO, |replica| replica.log_start_offset);
                match self.min_start.get(&(broker, *partition)) {
                    Some(min_start) if start < *min_start => fail!(
                        Replica(broker, *partition),
                        "{partition}: all live replicas deleted the records below {min_start}, but broker \
                         {broker} became leader with log start offset {start}"
                    ),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{
        Fixture, assert_violation, elected, messages, orders, orders_name, partition_of, set, timed_batch,
    };
    use metadata::record::ConfigResource;
    use metadata::record::Record;
    use protocol::{
        api::Plane,
        ids::{LeaderEpoch, PartitionEpoch},
        messages::{
            delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
            topic_name,
        },
    };

    fn to(offset: i64) -> LogEvent {
        leaves(offset, 0)
    }

    /// Advances the log start offset and leaves `kept_bytes` in the log.
    fn leaves(offset: i64, kept_bytes: u64) -> LogEvent {
        LogEvent::StartAdvanced { partition: orders(), to: Offset(offset), kept_bytes }
    }

    fn retention(name: &str, value: &str) -> Record {
        let resource = ConfigResource::Topic("orders".into());
        Record::Config { resource, name: name.into(), value: Some(value.into()) }
    }

    /// Three records, of which two are committed.
    fn three_records() -> Fixture {
        three_records_after(Fixture::new(INVARIANT))
    }

    fn three_records_after(fixture: Fixture) -> Fixture {
        let mut fixture = fixture.cluster();
        // No service takes part, whose records could be older than the default retention.
        fixture.ledger.setup.untagged_topics = Some(Default::default());
        let fixture = (0..3).fold(fixture, |fixture, offset| fixture.append(1, offset, 0, 9, AppendOrigin::Leader));
        fixture.high_watermark(1, 0, 2, &[1, 2], &[1, 2])
    }

    fn requested(before: Option<i64>) -> Fixture {
        three_records().client(ClientEvent::DeletionInvoked { tp: orders_name(), before: before.map(Offset) })
    }

    #[test]
    fn check_fails_when_deletion_has_no_request_or_retention() {
        assert_eq!(requested(Some(2)).log(1, to(2)).verdict, Ok(()));
        assert_violation(requested(Some(1)).log(1, to(2)).verdict, "no client requested it");
        assert_violation(three_records().log(1, to(1)).verdict, "no client requested it");
        assert_eq!(three_records().record(retention("retention.ms", "100")).log(1, to(1)).verdict, Ok(()));
    }

    #[test]
    fn request_covers_newer_topic_only_with_what_its_handler_deletes() {
        let invoked = || {
            let invocation = ClientEvent::DeletionInvoked { tp: orders_name(), before: None };
            three_records_after(Fixture::new(INVARIANT).client(invocation))
        };
        let handling = |fixture: Fixture, offset: i64| {
            let asked = DeleteRecordsPartition::default().with_offset(offset);
            let asked = DeleteRecordsTopic::default().with_name(topic_name("orders")).with_partitions(vec![asked]);
            let request = DeleteRecordsRequest::default().with_topics(vec![asked]);
            fixture.receive(1, 0, Plane::Client, &messages(2, &request, None))
        };
        assert_eq!(handling(invoked(), HIGH_WATERMARK).log(1, to(2)).verdict, Ok(()));
        // A follower repeats the deletion.
        assert_eq!(handling(invoked(), 2).log(1, to(2)).suspend(1).log(2, to(2)).verdict, Ok(()));

        assert_violation(handling(invoked(), 1).log(1, to(2)).verdict, "no client requested it");
        assert_violation(invoked().log(1, to(2)).verdict, "no client requested it");
        // The sender is not the operator.
        assert_violation(handling(three_records(), 2).log(1, to(2)).verdict, "no client requested it");
    }

    #[test]
    fn acknowledgement_binds_new_topic_unless_its_predecessor_has_deleted_as_far() {
        let verdict = |deleted| {
            let topic_id = TopicId(uuid::Uuid::from_u128(8));
            let successor = TopicPartition { topic_id, ..orders() };
            let became_leader = ReplicaEvent::BecameLeader {
                partition: successor,
                leader_epoch: LeaderEpoch(1),
                partition_epoch: PartitionEpoch(1),
                isr: set(&[1, 2, 3]),
                leader_epoch_start_offset: Offset(0),
                producers: Vec::new(),
                high_watermark: Offset(0),
            };
            requested(Some(2))
                .log(1, to(deleted))
                .record(Record::RemoveTopic { topic_id: orders().topic_id })
                .record(Record::Topic { name: "orders".into(), topic_id })
                .record(partition_of(successor, &[1, 2, 3]))
                .client(ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) })
                .replica(2, became_leader)
                .verdict
        };
        assert_eq!(verdict(2), Ok(()));
        assert_violation(verdict(1), "became leader with log start offset 0");
    }

    #[test]
    fn check_fails_when_deletion_leaves_less_than_retention_bytes() {
        let deletes =
            |kept_bytes| three_records().record(retention("retention.bytes", "1000")).log(1, leaves(1, kept_bytes));
        assert_eq!(deletes(1000).verdict, Ok(()));
        assert_violation(deletes(999).verdict, "only 999 bytes remain");
        // A follower has different segment boundaries.
        assert_eq!(deletes(1000).log(2, leaves(1, 0)).verdict, Ok(()));
        assert_violation(deletes(1000).log(2, leaves(2, 0)).verdict, "only 0 bytes remain");
    }

    #[test]
    fn young_record_may_go_with_old_ones_only_if_it_exceeds_retention_bytes() {
        let deletes = |limit: usize| {
            let fixture = Fixture::new(INVARIANT).timed_log(&[0, 0, 0], 3).invoked(1).wait(6).invoked(2);
            let delayed = fixture.acknowledged(2, 0).acknowledged(1, 1);
            let limited = delayed.record(retention("retention.bytes", &limit.to_string()));
            limited.record(retention("retention.ms", "5000")).log(1, leaves(2, 0)).verdict
        };
        let batch_bytes = timed_batch(0, 0).len();
        assert_eq!(deletes(batch_bytes), Ok(()));
        assert_violation(deletes(batch_bytes + 1), "old and retention.ms is 5000");
    }

    #[test]
    fn check_fails_when_leader_has_deleted_records_after_clean_restart() {
        let begins_at = |offset| {
            let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
            let deleted = requested(Some(2)).log(1, to(2)).log(2, to(2)).client(acknowledged);
            let restarted =
                deleted.inject(ClusterEvent::Stopped { broker: 2 }).inject(ClusterEvent::Started { broker: 2 });
            let log_start_offset = Offset(offset);
            let log_end_offset = Offset(3);
            let opened = LogEvent::Opened { partition: orders(), log_start_offset, log_end_offset, truncated_bytes: 0 };
            restarted.log(2, opened).lead(2, 1, 3).verdict
        };
        assert_eq!(begins_at(2), Ok(()));
        assert_violation(begins_at(0), "became leader with log start offset 0");
    }

    #[test]
    fn delete_records_does_not_justify_deleting_later_records() {
        let deletes = |broker, offset| requested(None).log(1, to(1)).wait(60).log(broker, to(offset)).verdict;
        assert_eq!(deletes(2, 1), Ok(()));
        assert_violation(deletes(1, 2), "no client requested it");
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
        assert_eq!(deletes(6), Ok(()));
        assert_violation(deletes(4), "old and retention.ms is 5000");
    }

    #[test]
    fn check_allows_deletion_under_broker_default_retention() {
        let deletes = |broker: Option<i32>, ms| {
            let fixture = three_records().invoked(1).acknowledged(1, 0).wait(1);
            let resource = ConfigResource::Broker(broker.map(BrokerId));
            fixture.configure(resource, "log.retention.ms", Some(ms)).log(1, to(1)).verdict
        };
        assert_eq!(deletes(None, "500"), Ok(()));
        assert_eq!(deletes(Some(1), "500"), Ok(()));
        assert_violation(deletes(None, "5000"), "old and retention.ms is 5000");
        assert_violation(deletes(Some(2), "500"), "no client requested it");
    }

    #[test]
    fn check_fails_when_broker_goes_on_with_deleted_retention_config() {
        let deletes_after = |seconds| {
            let mut fixture = three_records().invoked(1).acknowledged(1, 0).wait(10);
            for value in [Some("500"), None] {
                fixture = fixture.configure(ConfigResource::Broker(None), "log.retention.ms", value);
            }
            let image = &fixture.ledger.metadata.image;
            let published = ReplicaEvent::MetadataImage { next: image.offset(), digest: image.digest() };
            fixture.replica(1, published).wait(seconds).log(1, to(1)).verdict
        };
        assert_eq!(deletes_after(1), Ok(()));
        assert_violation(deletes_after(3), "no client requested it");
    }

    #[test]
    fn check_fails_when_default_retention_deletes_from_compacted_topic() {
        let fixture = three_records()
            .configure(ConfigResource::Topic("orders".into()), "cleanup.policy", Some("compact"))
            .configure(ConfigResource::Broker(None), "log.retention.ms", Some("500"));
        let image = &fixture.ledger.metadata.image;
        let published = ReplicaEvent::MetadataImage { next: image.offset(), digest: image.digest() };
        assert_violation(fixture.replica(1, published).wait(3).log(1, to(1)).verdict, "no client requested it");
    }

    #[test]
    fn check_fails_when_uncommitted_records_are_deleted() {
        assert_eq!(requested(None).log(1, to(2)).verdict, Ok(()));
        assert_violation(requested(None).log(1, to(3)).verdict, "offsets from 2 on are not committed");
    }

    #[test]
    fn check_fails_when_log_is_reset_past_undeleted_records() {
        let begins = |fixture: Fixture| fixture.log(2, LogEvent::Restarted { partition: orders(), at: Offset(2) });
        assert_eq!(begins(requested(Some(2)).log(1, to(2))).verdict, Ok(()));
        assert_violation(begins(requested(Some(2)).log(1, to(1))).verdict, "no replica deleted that far");
    }

    #[test]
    fn check_fails_when_log_start_offset_decreases() {
        assert_violation(requested(None).log(1, to(2)).log(1, to(1)).verdict, "log start offset of broker 1 decreased");
    }

    #[test]
    fn check_fails_when_new_leader_still_has_deleted_records() {
        let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
        let fixture = requested(Some(2)).log(1, to(2)).client(acknowledged);
        assert_violation(fixture.lead(2, 1, 3).verdict, "became leader with log start offset 0");
        let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
        assert_eq!(requested(Some(2)).log(1, to(2)).log(2, to(2)).client(acknowledged).lead(2, 1, 3).verdict, Ok(()));
        let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
        let by_a_former_leader = requested(Some(2)).record(elected(2, None)).log(1, to(2)).client(acknowledged);
        assert_eq!(by_a_former_leader.lead(2, 1, 3).verdict, Ok(()));
        let acknowledged = ClientEvent::DeletionAcknowledged { tp: orders_name(), low_watermark: Offset(2) };
        let by_no_broker = requested(Some(2)).record(elected(2, None)).client(acknowledged);
        assert_violation(by_no_broker.lead(2, 1, 3).verdict, "became leader with log start offset 0");
    }

    #[test]
    fn check_fails_when_running_broker_deletes_young_records_after_clock_jump() {
        let deletes = |restarts: bool, broker, offset_ms| {
            let jump = ClusterEvent::ClockSet { broker, offset_ms, rate_ppm: 0 };
            let fixture =
                three_records().record(retention("retention.ms", "5000")).invoked(1).acknowledged(1, 0).inject(jump);
            let fixture = if restarts { fixture.inject(ClusterEvent::Started { broker: 1 }) } else { fixture };
            fixture.wait(1).log(1, to(1)).verdict
        };
        assert_violation(deletes(false, 1, 10_000), "old and retention.ms is 5000");
        assert_eq!(deletes(true, 1, 10_000), Ok(()), "the broker cannot detect that its clock is wrong");
        // The jump is too small.
        assert_violation(deletes(true, 1, 1_000), "old and retention.ms is 5000");
        // Another broker's clock has jumped.
        assert_violation(deletes(true, 2, 10_000), "old and retention.ms is 5000");
    }

    #[test]
    fn check_allows_follower_to_repeat_deletion_by_leader_with_wrong_clock() {
        let follower_deletes = |up_to, new_leader_end| {
            let jump = ClusterEvent::ClockSet { broker: 1, offset_ms: 10_000, rate_ppm: 0 };
            let fixture = three_records().record(retention("retention.ms", "5000")).invoked(1).invoked(2).inject(jump);
            let fixture = fixture.inject(ClusterEvent::Started { broker: 1 }).log(1, to(1)).lead(3, 1, new_leader_end);
            fixture.acknowledged(1, 0).acknowledged(2, 1).log(2, to(up_to)).verdict
        };
        assert_eq!(follower_deletes(1, 2), Ok(()));
        assert_violation(follower_deletes(2, 2), "old and retention.ms is 5000");
        // After an unclean election, offset 0 holds another record.
        assert_violation(follower_deletes(1, 0), "old and retention.ms is 5000");
    }

    #[test]
    fn check_applies_retention_until_broker_learns_of_tiered_storage() {
        let publish = |fixture: Fixture| {
            let image = &fixture.ledger.metadata.image;
            let published = ReplicaEvent::MetadataImage { next: image.offset(), digest: image.digest() };
            fixture.replica(1, published)
        };
        let unaware = || publish(three_records()).record(retention("remote.storage.enable", "true"));
        assert_violation(unaware().log(1, to(1)).verdict, "no client requested it");
        assert_eq!(publish(unaware()).log(1, to(1)).verdict, Ok(()));
    }
}
