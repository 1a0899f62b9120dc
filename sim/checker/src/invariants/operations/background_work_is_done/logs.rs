//! Pure. The work that is due on one log. Appends show no segments, so retention uses a bound: a segment spans at most
//! `segment.bytes` and `segment.ms`. Compaction uses the sizes that an inspection has found.

use super::{DueWork, config_span, reconnection_time};
use crate::{
    event::{ClusterEvent, Inspection},
    invariants::{AnyEvent, Ledger, ObservedEvent},
    ledger::{Entity, Guarantee, Replica},
    time::{SECOND, SimTime},
};
use broker_events::{DirectoryAction, ReplicaEvent};
use collections::{SortedMap, SortedSet};
use metadata::{
    config::{TopicConfig, broker_keys, topic_keys},
    record::{ConfigResource, Record},
};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use std::time::Duration;
use storage::event::LogEvent;

/// The size of a batch's header, in bytes.
const BATCH_BYTES_MIN: u64 = 61;
/// The interval at which a broker looks for logs to flush and for a retention check that is due.
const TICK: Duration = Duration::from_secs(1);

/// The logs to which the running brokers have appended since they started.
#[derive(Default)]
pub(super) struct OpenLogs {
    logs: SortedMap<(BrokerId, TopicPartition), OpenLog>,
    /// The logs that are moving to another log directory, which pauses their compaction.
    moving: SortedSet<(BrokerId, TopicPartition)>,
    /// How far the timestamps of each partition have been in the future. Its records age so much later.
    timestamp_leads: SortedMap<TopicPartition, Duration>,
    /// The highest end of any compaction of each log. After a restart or a truncation, more of it may be dirty.
    first_dirty: SortedMap<(BrokerId, TopicPartition), Offset>,
    /// The logs that cannot roll, because they have not synced what replaces a truncated end, each with that end.
    truncated_from: SortedMap<(BrokerId, TopicPartition), Offset>,
    /// Where each log ended when it could roll again. Only an append after that rolls its segment.
    may_roll_from: SortedMap<(BrokerId, TopicPartition), Offset>,
}

#[derive(Default)]
struct OpenLog {
    /// The topic's config on this broker, once it was resolved.
    config: Option<TopicConfig>,
    /// When the broker last changed a config or the log's directory.
    changed_at: SimTime,
    /// The offset from which the log's segments have been written with this config, in this directory.
    known_from: Offset,
    /// The base offset and the bytes of each segment at the last inspection, if the topic is compacted.
    segment_sizes: Vec<(Offset, usize)>,
}

impl OpenLogs {
    pub(super) fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) {
        let broker = observed.broker;
        let reset = |log: &mut OpenLog, tp| {
            let known_from = ledger.nodes.replica(broker, tp).map_or(Offset::ZERO, |replica| replica.log_end_offset);
            *log = OpenLog { changed_at: ledger.now, known_from, ..OpenLog::default() };
        };
        match observed.event {
            AnyEvent::Log(LogEvent::Appended { partition, base_offset, .. }) => {
                if let Some(lead) = timestamp_lead(ledger, broker, *partition) {
                    let longest = self.timestamp_leads.entry(*partition).or_default();
                    *longest = lead.max(*longest);
                }
                self.logs
                    .entry((broker, *partition))
                    .or_insert_with(|| OpenLog { known_from: *base_offset, ..OpenLog::default() });
            }
            AnyEvent::Replica(ReplicaEvent::Compacted { partition, end }) => {
                let first_dirty = self.first_dirty.entry((broker, *partition)).or_default();
                *first_dirty = (*end).max(*first_dirty);
                // The sizes are out of date, and the work is off the list until the next inspection.
                if let Some(log) = self.logs.get_mut(&(broker, *partition)) {
                    log.segment_sizes.clear();
                }
            }
            AnyEvent::Inspection(Inspection::Disks(directories)) => {
                for directory in directories {
                    if let Some(log) = directory.used_by.and_then(|tp| self.logs.get_mut(&(broker, tp))) {
                        log.segment_sizes.clone_from(&directory.segment_sizes);
                    }
                }
            }
            AnyEvent::Log(LogEvent::Truncated { partition, from, .. }) => {
                self.logs.remove(&(broker, *partition));
                self.truncated_from.insert((broker, *partition), *from);
            }
            AnyEvent::Log(LogEvent::Synced { partition, up_to }) => {
                let log = (broker, *partition);
                if let Some(&from) = self.truncated_from.get(&log)
                    && let Some(replica) = ledger.nodes.replica(broker, *partition)
                    && *up_to >= from.min(replica.log_end_offset)
                {
                    self.may_roll_from.insert(log, replica.log_end_offset);
                    if *up_to >= from {
                        self.truncated_from.remove(&log);
                    }
                }
            }
            AnyEvent::Log(LogEvent::Deleted { partition } | LogEvent::Failed { partition, .. })
            | AnyEvent::Replica(ReplicaEvent::Stopped { partition }) => {
                self.logs.remove(&(broker, *partition));
            }
            AnyEvent::Replica(ReplicaEvent::Directory { partition, action }) => {
                match action {
                    DirectoryAction::MoveStarted => {
                        self.moving.insert((broker, *partition));
                    }
                    DirectoryAction::Moved | DirectoryAction::MoveCancelled => {
                        self.moving.remove(&(broker, *partition));
                    }
                    _ => {}
                }
                if let Some(log) = self.logs.get_mut(&(broker, *partition)) {
                    reset(log, *partition);
                }
            }
            AnyEvent::Replica(event) if may_configure(event) => {
                for ((_, tp), log) in self.logs.iter_mut().filter(|((id, _), _)| *id == broker) {
                    reset(log, *tp);
                }
            }
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) => {
                self.logs.retain(|(id, _), _| id.0 != *broker);
            }
            _ => {}
        }
    }

    pub(super) fn list(&mut self, ledger: &Ledger, due: &mut DueWork) {
        for (&(broker, tp), log) in &mut self.logs {
            let Some((replica, properties)) =
                ledger.nodes.replica(broker, tp).zip(ledger.setup.node_properties.get(&broker))
            else {
                continue;
            };
            let since = ledger.undisturbed(log.changed_at).on(&[broker]).since;
            let mut add = |what, position: Offset, from: SimTime, timeout| {
                due.push((((broker, tp), what, position.0), since.max(from), timeout));
            };
            let is_assigned = ledger.metadata.image.partition(tp).is_some_and(|state| state.replicas.contains(&broker));
            let Some(topic) = ledger.metadata.image.topic(tp.topic_id).filter(|_| is_assigned) else {
                let since = ledger.undisturbed(since).with_quorum(&[broker], BrokerId::NONE).with_same_metadata().since;
                add("removed its unassigned replica", Offset::ZERO, since, SECOND + reconnection_time(ledger));
                continue;
            };
            let is_informed =
                log.config.is_some() || ledger.metadata.image_of(broker).offset() == ledger.metadata.image.offset();
            if !is_informed
                || ledger.has_lost(&Entity::Cluster, Guarantee::TrueClocks)
                || replica.log_start_offset >= replica.log_end_offset
            {
                continue;
            }
            let config = log
                .config
                .take()
                .unwrap_or_else(|| TopicConfig::resolve(&ledger.metadata.image, properties, &topic.name));
            let lead = self.timestamp_leads.get(&tp).copied().unwrap_or_default();
            if replica.synced < replica.log_end_offset {
                let own_config = ConfigResource::Broker(Some(broker));
                runtime::mark!(
                    ledger.metadata.image.configs.get(&own_config, "log.flush.interval.ms").is_some(),
                    "the deadline of a flush follows a broker's own dynamic config"
                );
                add("flushed its log", replica.synced, SimTime::START, config_span(config.flush_ms) + TICK);
                let interval_ms = properties.value(broker_keys::GREGOR_LOG_BACKGROUND_FLUSH_INTERVAL_MS.in_millis());
                if interval_ms > 0 {
                    let two_rounds = config_span(interval_ms.saturating_mul(2));
                    add("flushed its log in the background", replica.synced, SimTime::START, two_rounds + TICK);
                }
            }
            // `tiers_meet_retention` has the deadlines of a tiered topic.
            if config.cleanup_policy.delete && config.tiering.is_none() && !ledger.setup.has_service() {
                let interval =
                    config_span(properties.value(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS.in_millis())) + TICK;
                let start = replica.log_start_offset;
                let age = config_span(config.retention_ms.unwrap_or(u64::MAX)) + lead + interval;
                if replica.high_watermark == replica.log_end_offset {
                    add("emptied its idle log by retention.ms", replica.log_end_offset, SimTime::START, age);
                }
                // The cleaner merges newer records into the first segment, which then does not age.
                if ledger.availability().leading_since(broker, tp) < ledger.now
                    && age < ledger.now.since_start()
                    && !ledger.setup.has_heavy_load
                    && !config.cleanup_policy.compact
                {
                    add(
                        "rolled and deleted a segment",
                        start,
                        ledger.availability().committing_since(tp),
                        age + config_span(config.segment_ms) + lead,
                    );
                }
                let size_max = config.retention_bytes.filter(|_| !config.cleanup_policy.compact);
                if size_max.is_some_and(|size_max| has_segment_beyond(ledger, tp, replica, size_max)) {
                    add("applied retention.bytes", start, SimTime::START, interval);
                }
            }
            if let Some(base) = log.oversized_segment(replica, &config)
                && self.may_roll_from.get(&(broker, tp)) != Some(&replica.log_end_offset)
            {
                add("rolled a segment by segment.bytes", base, SimTime::START, Duration::ZERO);
            }
            let first_dirty = self.first_dirty.get(&(broker, tp)).copied().unwrap_or_default();
            if let Some(ratio) = log.dirty_ratio(ledger, tp, replica, first_dirty)
                && config.cleanup_policy.compact
                && properties.value(broker_keys::LOG_CLEANER_ENABLE)
                && !self.moving.contains(&(broker, tp))
                && !ledger.corruption.was_corrupt(broker, tp)
            {
                let backoffs = ledger.configs().all_broker_values(broker_keys::LOG_CLEANER_BACKOFF_MS.in_millis());
                let backoff = config_span(backoffs.into_iter().max().unwrap_or(0));
                let (what, lag_ms) = if ratio > config.min_cleanable_dirty_ratio {
                    ("compacted its dirty log", config.min_compaction_lag_ms)
                } else {
                    ("compacted its log by max.compaction.lag.ms", config.max_compaction_lag_ms)
                };
                let timeout = config_span(lag_ms) + lead + 2 * backoff;
                // Retention may delete each dirty segment before it is as old as the lag.
                let oldest_dirty = if lag_ms > 0 { first_dirty.max(replica.log_start_offset) } else { first_dirty };
                runtime::mark!(oldest_dirty > first_dirty, "retention deletes dirty records that wait for their lag");
                add(what, oldest_dirty, SimTime::START, timeout);
            }
            log.config = Some(config);
        }
    }
}

impl OpenLog {
    /// Returns the base offset of the active segment if that has outgrown `segment.bytes`, and so escapes the cleaner.
    fn oversized_segment(&self, replica: &Replica, config: &TopicConfig) -> Option<Offset> {
        let &(base, bytes) = self.segment_sizes.last()?;
        // A follower takes a single batch of any size.
        let batch_count = replica.log.between(base, replica.log_end_offset).len();
        (base >= self.known_from && batch_count > 1 && bytes as u64 > config.segment_bytes).then_some(base)
    }

    /// Returns the share of the closed and stable segments that is dirty, if there is any (`LogToClean`).
    fn dirty_ratio(&self, ledger: &Ledger, tp: TopicPartition, replica: &Replica, first_dirty: Offset) -> Option<f64> {
        if self.segment_sizes.is_empty()
            || ledger.setup.has_service()
            || ledger.has_lost(&Entity::Partition(tp), Guarantee::WholePartition)
        {
            return None;
        }
        let stable = ledger.committed.get(tp)?.transactions.last_stable_offset(replica.high_watermark);
        let first_dirty = first_dirty.max(replica.log_start_offset);

        let mut clean_bytes = 0;
        let mut dirty_bytes = 0;
        for (&(base, bytes), &(end, _)) in self.segment_sizes.iter().zip(&self.segment_sizes[1..]) {
            if base < first_dirty {
                clean_bytes += bytes;
            } else if end <= stable {
                dirty_bytes += bytes;
            }
        }
        (dirty_bytes > 0).then(|| dirty_bytes as f64 / (clean_bytes + dirty_bytes) as f64)
    }
}

/// Returns how far the timestamp of a replica's last batch is in the future, unless it is in the past.
fn timestamp_lead(ledger: &Ledger, broker: BrokerId, tp: TopicPartition) -> Option<Duration> {
    let batch = ledger.nodes.replica(broker, tp)?.log.all().last()?;
    let timestamp_ms = ledger.written.get(tp, batch)?.header.max_timestamp.0;
    let now_ms = ledger.wall_ms(broker);
    u64::try_from(timestamp_ms.saturating_sub(now_ms)).ok().map(config_span)
}

fn may_configure(event: &ReplicaEvent) -> bool {
    match event {
        ReplicaEvent::MetadataApplied { record, .. } => matches!(**record, Record::Config { .. }),
        event => matches!(event, ReplicaEvent::MetadataSnapshot { .. }),
    }
}

/// Returns whether a replica's committed batches would have more than `size_max` bytes even without their first segment.
fn has_segment_beyond(ledger: &Ledger, tp: TopicPartition, replica: &Replica, size_max: u64) -> bool {
    let is_compacted = ledger.compaction.history(tp).is_some_and(|history| history.has_removals());
    let segment_limits = ledger.configs().all_topic_values(tp.topic_id, topic_keys::SEGMENT_BYTES);
    let mut segment_bytes_max = segment_limits.into_iter().max().unwrap_or(u64::MAX);

    let mut bytes = 0;
    for batch in replica.log.between(replica.log_start_offset, replica.high_watermark) {
        let written_bytes =
            ledger.written.get(tp, batch).map_or(BATCH_BYTES_MIN, |written| written.header.size() as u64);
        // A follower takes a single batch of any size.
        segment_bytes_max = segment_bytes_max.max(written_bytes);
        if !ledger.compaction.is_compacted_away(tp, batch) {
            bytes += if is_compacted { BATCH_BYTES_MIN } else { written_bytes };
        }
    }
    bytes > size_max.saturating_add(segment_bytes_max)
}
