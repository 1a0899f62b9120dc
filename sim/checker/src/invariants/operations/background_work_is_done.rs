//! Pure. Work that no client waits for is done in time: flushes, retention, segment rolls, compaction, replication,
//! the removal of replicas, preferred leader elections, the expiry of offsets, groups and transactional ids, and the
//! pruning of share state.
//!
//! Once a second, the check lists the work that the ledger shows to be due, each with a position that its progress
//! changes. Work is late if it stays on the list for longer than its configs allow while its parties are undisturbed.
//!
//! The check notices that a segment has not rolled only if retention or compaction waits for that.
//! `unused_files_are_removed` requires the files of a deleted segment to go.
//!
//! Some work is not checked:
//!
//! - flushes, retention, compaction and expiry, after a fault of any clock;
//! - retention, compaction and expiry, if a user's service takes part in the run;
//! - compaction of a log that was ever corrupt, and compaction, pruning and expiry in a partition that has lost records;
//! - replication under a heavy load, from or to a corrupt replica or a broker with damaged files, or while more replicas
//!   have failed than the partition can spare;
//! - a follower's return to the ISR while replication is throttled.

mod coordinators;
mod logs;

use super::config_span;
use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Guarantee, Replica},
    time::{SECOND, SimTime},
};
use collections::SortedMap;
use metadata::config::broker_keys;
use metadata::image::PartitionImage;
use protocol::ids::{BrokerId, TopicPartition};
use std::time::Duration;

/// Detects periodic jobs and timers that skip their work.
pub const INVARIANT: Invariant = Invariant {
    name: "background_work_is_done",
    description: "background work that is due is done while its parties are undisturbed",
    tier: Tier::Promptness,
    ..Invariant::stateful::<BackgroundWorkIsDone>(&[
        EventKind::Log,
        EventKind::Replica,
        EventKind::Simulator,
        EventKind::Exchange,
        EventKind::Share,
        EventKind::Handler,
        EventKind::Inspection,
    ])
};

/// A replica, what it has to do, and the offset, epoch or timestamp that changes when it does.
type Work = ((BrokerId, TopicPartition), &'static str, i64);

/// The work that is due, each with the time since which it has been possible and the time that it may take.
type DueWork = Vec<(Work, SimTime, Duration)>;

#[derive(Default)]
struct BackgroundWorkIsDone {
    next_at: SimTime,
    logs: logs::OpenLogs,
    coordinators: coordinators::CoordinatorLogs,
    /// When each piece of work was first on the list.
    listed_at: SortedMap<Work, SimTime>,
}

impl Check for BackgroundWorkIsDone {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.logs.observe(ledger, observed);
        self.coordinators.observe(ledger, observed);
        if ledger.now < self.next_at {
            return Ok(());
        }
        self.next_at = ledger.now + SECOND;
        let mut due = DueWork::new();
        self.logs.list(ledger, &mut due);
        for (tp, state) in ledger.metadata.image.partitions() {
            list_elections(ledger, tp, state, &mut due);
            list_replication(ledger, tp, state, &mut due);
        }
        self.coordinators.list(ledger, &mut due);
        let before = std::mem::take(&mut self.listed_at);
        for (work @ ((broker, tp), what, _), since, timeout) in due {
            let listed_at = before.get(&work).copied().unwrap_or(ledger.now);
            self.listed_at.insert(work, listed_at);
            if let Some(late) = ledger.undisturbed(since).after(listed_at).exceeds(timeout) {
                return fail!(Replica(broker, tp), "{tp}: broker {broker} has not {what} {late}");
            }
        }
        Ok(())
    }
}

fn list_elections(ledger: &Ledger, tp: TopicPartition, state: &PartitionImage, due: &mut DueWork) {
    let preferred = state.replicas[0];
    let epoch = i64::from(state.partition_epoch.0);
    let balances =
        || ledger.setup.node_properties.values().all(|it| it.value(broker_keys::AUTO_LEADER_REBALANCE_ENABLE));
    if state.leader != Some(preferred) && state.isr.contains(&preferred) && balances() {
        let (_, seconds) = ledger.setup.property_range(broker_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS);
        let work = ((preferred, tp), "been elected as the preferred leader", epoch);
        let since = ledger.availability().deciding_since(&[], BrokerId(-1));
        due.push((work, since, config_span(seconds.saturating_mul(1_000))));
    }
}

fn list_replication(ledger: &Ledger, tp: TopicPartition, state: &PartitionImage, due: &mut DueWork) {
    let Some((leader, log)) = state.leader.and_then(|id| Some((id, ledger.nodes.replica(id, tp)?))) else { return };
    let must_sync = ledger.machines().must_sync(&state.isr);
    for &id in &state.replicas {
        let durable_to = ledger.nodes.replica(id, tp).map(Replica::durable_to).unwrap_or_default();
        let offsets =
            ledger.nodes.replica(id, tp).map(|it| (it.log_start_offset, it.high_watermark, it.log_end_offset));
        let (start, high_watermark, end) = offsets.unwrap_or_default();
        // A log that restarts at an offset has its high watermark there, without an event.
        runtime::mark!(
            high_watermark < start && start == log.high_watermark && state.isr.contains(&id),
            "a restarted log has its leader's high watermark without an event"
        );
        let high_watermark = high_watermark.max(start);
        let (what, position) = match state.isr.contains(&id) {
            false if ledger.metadata.is_throttled() || !ledger.metadata.image.is_online(state, id) => continue,
            false => ("caught up and joined the ISR", end),
            true if must_sync && durable_to < end => ("synced its log, whose ISR lies on one machine,", durable_to),
            true if start < log.log_start_offset => ("adopted its leader's log start offset", start),
            true if high_watermark < log.high_watermark => ("adopted its leader's high watermark", high_watermark),
            true if end < log.log_end_offset => ("fetched its leader's records", end),
            true => continue,
        };
        if ledger.setup.has_heavy_load
            || [leader, id].iter().any(|broker| ledger.health.has_corrupt_files(*broker))
            || ledger.has_lost(&Entity::Partition(tp), Guarantee::Tolerance)
            || !ledger.metadata.image.is_active(id)
        {
            continue;
        }
        let intact = ledger.undisturbed(ledger.availability().intact_since(id, tp));
        let since = intact.with_leader(leader, tp).with_quorum(&[leader, id], BrokerId::NONE).since;
        due.push((((id, tp), what, position.0), since, SECOND + reconnection_time(ledger)));
    }
}

/// Returns how long a broker may wait on a connection that an earlier fault has left half open.
fn reconnection_time(ledger: &Ledger) -> Duration {
    let has_had_fault = ledger.undisturbed(SimTime::START).everywhere().since > SimTime::START;
    if has_had_fault { ledger.setup.property_range(broker_keys::REPLICA_SOCKET_TIMEOUT_MS).1 } else { Duration::ZERO }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{ClusterEvent, InspectedDirectory, Inspection},
        invariants::fixture::{Fixture, assert_violation, orders},
    };
    use metadata::config::Properties;
    use protocol::ids::Offset;
    use storage::event::{AppendOrigin, LogEvent};

    /// Broker 1 has committed two batches of a compacted topic, and keeps these segments for ten minutes.
    fn keep_segments(segment_sizes: Vec<(Offset, usize)>) -> Result<(), String> {
        keep_segments_after(Fixture::new(INVARIANT).cluster(), segment_sizes)
    }

    fn keep_segments_after(mut fixture: Fixture, segment_sizes: Vec<(Offset, usize)>) -> Result<(), String> {
        let properties = Properties::new().with("log.cleanup.policy", "compact").unwrap();
        fixture.ledger.setup.node_properties.insert(BrokerId(1), properties);
        fixture.ledger.setup.untagged_topics = Some(Default::default());
        fixture =
            fixture.lead(1, 0, 0).append(1, 0, 0, 0, AppendOrigin::Leader).append(1, 1, 0, 1, AppendOrigin::Leader);
        fixture = fixture
            .high_watermark(1, 0, 2, &[1], &[1])
            .log(1, LogEvent::Synced { partition: orders(), up_to: Offset(2) });

        let log = InspectedDirectory { used_by: Some(orders()), segment_sizes, ..Default::default() };
        let inspection = Inspection::Disks(vec![log]);
        fixture.wait(1).inspect(1, &inspection).wait(600).inspect(1, &inspection).verdict
    }

    #[test]
    fn check_fails_when_compacted_log_stays_dirty_or_does_not_roll() {
        assert_eq!(keep_segments(vec![(Offset(0), 200)]), Ok(()));
        assert_violation(keep_segments(vec![(Offset(0), 100), (Offset(1), 100)]), "has not compacted its dirty log");
        assert_violation(keep_segments(vec![(Offset(0), 2 << 30)]), "has not rolled a segment by segment.bytes");
    }

    #[test]
    fn truncated_log_need_not_roll_without_an_append_after_its_sync() {
        let truncation = LogEvent::Truncated { partition: orders(), to: Offset(0), from: Offset(1) };
        let truncated = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader).log(1, truncation);
        assert_eq!(keep_segments_after(truncated, vec![(Offset(0), 2 << 30)]), Ok(()));
    }

    #[test]
    fn check_fails_when_running_broker_does_not_flush_within_flush_ms() {
        let after = |fixture: Fixture, seconds| fixture.wait(seconds).inject(ClusterEvent::Settled);
        let written = || {
            let mut fixture = Fixture::new(INVARIANT).cluster();
            let properties = Properties::new().with("log.flush.interval.ms", "5000").unwrap();
            fixture.ledger.setup.node_properties.insert(BrokerId(1), properties);
            after(fixture.append(1, 0, 0, 0, AppendOrigin::Leader), 1)
        };
        assert_eq!(after(written(), 5).verdict, Ok(()));
        assert_violation(after(written(), 20).verdict, "has not flushed its log for 20.0 s");
        assert_eq!(
            after(written().log(1, LogEvent::Synced { partition: orders(), up_to: Offset(1) }), 20).verdict,
            Ok(())
        );
        assert_eq!(after(written().inject(ClusterEvent::Crashed { broker: 1, power: false }), 20).verdict, Ok(()));
    }
}
