//! Pure. The transactional ids that each broker coordinates, and what it writes for them without a request.
//!
//! A timer never fires early by the coordinator's own clock. It may be late, because it needs a running process and a
//! partition that accepts appends. So a late timer counts only if the coordinator has been undisturbed, and it is
//! noticed at the next record of its id. `transactions_meet_deadlines` notices if that record never comes.

use super::rules;
use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Guarantee},
    time::SimTime,
};
use TransactionState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
use broker_events::{ReplicaEvent, TransactionEvent};
use collections::SortedMap;
use metadata::config::{BrokerKey, broker_keys};
use protocol::{
    coordinator::partition_for,
    ids::{BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition, WallMillis},
    transaction::TRANSACTION_STATE_TOPIC,
};
use std::{sync::Arc, time::Duration};
use transactions::{
    metadata::{TransactionMetadata, TransactionState},
    record::{TransactionRecord, TransactionalId},
    shard::StoredTransactions,
};

/// How long a timer that is due may wait for its task to run.
const TIMER_DELAY_MS_MAX: i64 = 250;
/// How long after a disturbance a timer may still be backing off.
const TIMER_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The end of a batch in one replica of `__transaction_state`.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct LogPosition {
    pub node: BrokerId,
    pub tp: TopicPartition,
    pub end: Offset,
}

/// One partition on one coordinator, since that has loaded it.
pub(super) struct Shard {
    pub leader_epoch: LeaderEpoch,
    loaded_end: Offset,
    /// The states of each id, from the loaded one to the latest.
    versions: SortedMap<TransactionalId, Vec<Version>>,
}

struct Version {
    metadata: Option<Arc<TransactionMetadata>>,
    /// The end of the batch that has this state, or of the log from which it was loaded.
    end: Offset,
    /// When the transaction times out or the idle id expires, by the coordinator's monotonic clock.
    due_ms: Option<i64>,
}

impl Shard {
    /// The time before a failover counts, unless the stored timestamp lies in this coordinator's future.
    fn load(ledger: &Ledger, position: LogPosition, leader_epoch: LeaderEpoch, stored: &StoredTransactions) -> Self {
        let LogPosition { node, end, .. } = position;
        let mut versions = SortedMap::new();
        for (id, metadata) in stored {
            let since = metadata.start.filter(|_| metadata.state == Ongoing).unwrap_or(metadata.last_update);
            let elapsed_ms = (wall_clock(ledger, node).0 - since.0).max(0);
            let due_ms = due_ms(ledger, node, metadata, elapsed_ms);
            versions.insert(id.clone(), vec![Version { metadata: Some(metadata.clone()), end, due_ms }]);
        }
        Self { leader_epoch, loaded_end: end, versions }
    }

    fn latest(&self, id: &str) -> Option<&Version> {
        self.versions.get(id)?.last()
    }

    pub fn ids(&self) -> impl Iterator<Item = &TransactionalId> {
        self.versions.keys()
    }

    /// Returns the states below a high watermark. As in Kafka, what was loaded counts as committed.
    pub fn committed(&self, high_watermark: Offset) -> StoredTransactions {
        let end = high_watermark.max(self.loaded_end);
        let mut committed = StoredTransactions::new();
        for (id, versions) in &self.versions {
            if let Some(Version { metadata: Some(metadata), .. }) = versions.iter().rfind(|version| version.end <= end)
            {
                committed.insert(id.clone(), metadata.clone());
            }
        }
        committed
    }
}

#[derive(Default)]
pub(super) struct Shards {
    loaded: SortedMap<(BrokerId, TopicPartition), Shard>,
    /// The highest high watermark that each replica has had as a leader. A response may leave after it has stepped down.
    high_watermarks: SortedMap<(BrokerId, TopicPartition), Offset>,
    /// The partition that received the first record of each id.
    homes: SortedMap<(TopicId, TransactionalId), TopicPartition>,
}

impl Shards {
    /// Follows everything but the records.
    pub fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let node = observed.broker;
        match observed.event {
            AnyEvent::Coordinator(TransactionEvent::Loaded { partition: tp, leader_epoch, end, stored }) => {
                if let Some(replica) = ledger.nodes.replica(node, *tp)
                    && replica.leading == Some(*leader_epoch)
                    && *end < replica.log_end_offset
                {
                    return fail!(
                        Replica(node, *tp),
                        "node {node} loads {tp} up to {end}, but it ends at {}",
                        replica.log_end_offset
                    );
                }
                let position = LogPosition { node, tp: *tp, end: *end };
                self.loaded.insert((node, *tp), Shard::load(ledger, position, *leader_epoch, stored));
            }
            AnyEvent::Replica(
                ReplicaEvent::HighWatermark { partition, high_watermark, leading: true, .. }
                | ReplicaEvent::BecameLeader { partition, high_watermark, .. },
            ) => {
                let highest = self.high_watermarks.entry((node, *partition)).or_default();
                *highest = (*highest).max(*high_watermark);
            }
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.loaded.retain(|(node, _), _| node.0 != *broker);
                self.high_watermarks.retain(|(node, _), _| node.0 != *broker);
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns a shard if the broker has loaded it in the leader epoch that its own metadata has.
    pub fn serving(&self, ledger: &Ledger, node: BrokerId, tp: TopicPartition) -> Option<&Shard> {
        let state = ledger.metadata.published_by(node).partition(tp)?;
        self.loaded
            .get(&(node, tp))
            .filter(|shard| state.leader == Some(node) && state.leader_epoch == shard.leader_epoch)
    }

    /// Returns the latest state of an id and the position of its record, if the broker serves that id.
    pub fn lookup(
        &self,
        ledger: &Ledger,
        node: BrokerId,
        id: &str,
    ) -> Option<(Option<&TransactionMetadata>, LogPosition)> {
        let image = ledger.metadata.published_by(node);
        let topic = image.topic_by_name(TRANSACTION_STATE_TOPIC).filter(|topic| topic.partition_count() > 0)?;
        let tp = TopicPartition { topic_id: topic.id, partition: partition_for(id, topic.partition_count()) };

        let shard = self.serving(ledger, node, tp)?;
        let latest = shard.latest(id);
        let end = latest.map_or(shard.loaded_end, |latest| latest.end);
        Some((latest.and_then(|latest| latest.metadata.as_deref()), LogPosition { node, tp, end }))
    }

    pub fn is_committed(&self, LogPosition { node, tp, end }: LogPosition) -> bool {
        self.high_watermarks.get(&(node, tp)).is_some_and(|high_watermark| end <= *high_watermark)
    }

    /// Checks a record that no request has caused. `no_hanging_transactions` checks that the markers come first.
    pub fn check_unrequested(
        &self,
        ledger: &Ledger,
        position: LogPosition,
        record: &TransactionRecord,
    ) -> Result<(), String> {
        let LogPosition { node, tp, .. } = position;
        let shard = &self.loaded[&(node, tp)];
        let Some(Version { metadata: Some(stored), end, due_ms }) = shard.latest(&record.id) else {
            return Err("only a request can create a transactional id".to_owned());
        };
        let early_ms = due_ms.map_or(0, |due_ms| due_ms - ledger.monotonic_ms(node));
        if early_ms > 0 {
            return Err(format!("there is no request, and its timer has {early_ms} ms left"));
        }

        let now = wall_clock(ledger, node);
        let expected = match stored.state {
            Empty | CompleteCommit | CompleteAbort => None,
            Ongoing => Some(rules::abort(stored, Some(stored.producer), now)),
            // Another replica may have the record that completes it, until this leader epoch has replaced that record.
            PrepareCommit | PrepareAbort if *end == shard.loaded_end => Some(TransactionMetadata::clone(stored)),
            PrepareCommit | PrepareAbort if !self.is_committed(LogPosition { end: *end, ..position }) => {
                return Err("the decision is not committed".to_owned());
            }
            PrepareCommit | PrepareAbort => Some(rules::complete(stored, now)),
        };
        if record.metadata.as_deref() == expected.as_ref() {
            return Ok(());
        }
        Err(format!("without a request it can only become {}", describe(expected.as_ref())))
    }

    /// Applies a record whose contents are right.
    ///
    /// # Errors
    /// If the id has moved to another partition, or if its timer should have fired before.
    pub fn apply(&mut self, ledger: &Ledger, position: LogPosition, record: &TransactionRecord) -> Verdict {
        let LogPosition { node, tp, end } = position;
        let TransactionRecord { id, metadata } = record.clone();
        let home = *self.homes.entry((tp.topic_id, id.clone())).or_insert(tp);
        if home != tp {
            return fail!(transaction(&id), "{id} was stored in {home}, but has a record in {tp}");
        }

        let shard = self.loaded.get_mut(&(node, tp)).expect("the broker serves the id");
        let mut next_due_ms = metadata.as_ref().and_then(|metadata| due_ms(ledger, node, metadata, 0));
        if let Some(Version { metadata: Some(before), due_ms: Some(due_ms), .. }) = shard.latest(&id) {
            let late_ms = ledger.monotonic_ms(node) - due_ms;
            if late_ms > TIMER_DELAY_MS_MAX && can_run_timers(ledger, node, tp, shard.leader_epoch) {
                return fail!(
                    transaction(&id),
                    "node {node} has left {id} {} for {late_ms} ms after its timer was due",
                    before.state
                );
            }
            // The timeout counts from the start of the transaction.
            if before.state == Ongoing && metadata.as_ref().is_some_and(|after| after.state == Ongoing) {
                next_due_ms = Some(*due_ms);
            }
        }
        shard.versions.entry(id).or_default().push(Version { metadata, end, due_ms: next_due_ms });
        Ok(())
    }
}

/// Returns when a state ends that has lasted for `elapsed_ms`. A decided transaction waits for its markers instead.
fn due_ms(ledger: &Ledger, node: BrokerId, metadata: &TransactionMetadata, elapsed_ms: i64) -> Option<i64> {
    let period_ms = match metadata.state {
        Ongoing => metadata.timeout_ms.into(),
        Empty | CompleteCommit | CompleteAbort => setting_ms(ledger, node, broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS),
        PrepareCommit | PrepareAbort => return None,
    };
    Some(ledger.monotonic_ms(node) + (period_ms - elapsed_ms).max(0))
}

/// A broker distrusts a clock that has jumped, so its timers may be late for long after that fault.
fn can_run_timers(ledger: &Ledger, node: BrokerId, tp: TopicPartition, leader_epoch: LeaderEpoch) -> bool {
    let state = ledger.metadata.image.partition(tp);
    let is_current = state.is_some_and(|state| state.leader == Some(node) && state.leader_epoch == leader_epoch);
    let undisturbed_since = ledger.undisturbed(SimTime::START).with_commits(tp).without_injected_errors().since;
    let has_true_clock = !ledger.has_lost(&Entity::Node(node), Guarantee::TrueClocks);
    is_current && has_true_clock && undisturbed_since + TIMER_BACKOFF_MAX < ledger.now
}

pub(super) fn wall_clock(ledger: &Ledger, node: BrokerId) -> WallMillis {
    WallMillis(ledger.wall_ms(node))
}

pub(super) fn setting_ms(ledger: &Ledger, node: BrokerId, key: BrokerKey<Duration>) -> i64 {
    let properties = ledger.setup.node_properties.get(&node);
    properties.map_or_else(|| key.default_value(), |properties| properties.value(key)).as_millis() as i64
}

/// Describes every field of a state for a violation message.
pub(super) fn describe(metadata: Option<&TransactionMetadata>) -> String {
    let Some(metadata) = metadata else { return "absent".to_owned() };
    let TransactionMetadata { state, producer, timeout_ms, version, .. } = metadata;

    let mut fields = vec![producer.to_string()];
    fields.push(metadata.last_producer.map_or("no last producer".to_owned(), |last| format!("last {last}")));
    if let Some(id) = metadata.next_producer_id {
        fields.push(format!("next producer id {id}"));
    }
    for (topic, index) in rules::partitions_of(metadata) {
        fields.push(format!("{topic}-{index}"));
    }
    if let Some(start) = metadata.start {
        fields.push(format!("started at {}", start.0));
    }
    format!(
        "{state} ({}, updated at {}, timeout {timeout_ms} ms, {version:?})",
        fields.join(", "),
        metadata.last_update.0
    )
}
