//! Pure. A partition keeps acknowledging records while it has a *healthy core*: a majority of the controllers and
//! `min.insync.replicas` replicas that have no fault and can reach each other. `ledger/questions/healthy_core.rs` has
//! the exact conditions.
//!
//! Each idempotent producer that waits for such a partition must get an acknowledgement from it within ten seconds plus
//! the scenario's own timeouts, or [`CATCH_UP`] later if the core has to catch up. With Kafka's default timeouts, that
//! adds up to minutes.
//!
//! Sends in transactions or without idempotence are not checked. No producer is checked while any client has a produce
//! quota, or for [`CATCH_UP`] afterwards: removing a quota does not end a throttle time. The check stops when all
//! faults are healed at the end of the run.
//!
//! With `lasting_faults`, the simulator also watches its other clients, and this invariant reports their stalls.

use super::CHECK_INTERVAL;
use crate::{
    event::{ClientEvent, ClusterEvent, RecordTag},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{BACKOFF, CoreStatus},
    time::{SimTime, in_seconds},
};
use collections::SortedMap;
use protocol::{
    ids::{BrokerId, TopicPartition},
    quota::QuotaKind,
};
use std::time::Duration;

/// The longest allowed time without an acknowledgement. It is extended by the amount by which
/// `replica.lag.time.max.ms` exceeds [`BASE_LAG`].
const STALL_MAX: Duration = Duration::from_secs(10);
const BASE_LAG: Duration = Duration::from_secs(5);
/// How much longer a core may take if it is [`CoreStatus::CatchingUp`].
const CATCH_UP: Duration = Duration::from_secs(15);

/// A partition and the id of a producer that writes to it.
type Flow = (TopicPartition, u32);

/// Detects produce stalls that the active faults do not explain.
pub const INVARIANT: Invariant = Invariant {
    name: "progress_under_minority_fault",
    description: "a partition keeps serving its clients while it has a healthy core",
    tier: Tier::Promptness,
    precheck_kinds: &[EventKind::Replica, EventKind::Client, EventKind::Simulator],
    ..Invariant::stateful::<ProgressUnderMinorityFault>(&[EventKind::Client, EventKind::Simulator])
};

#[derive(Default)]
struct ProgressUnderMinorityFault {
    /// The records that have no result yet, with their send times.
    waiting: SortedMap<Flow, SortedMap<RecordTag, SimTime>>,
    /// The host of each producer.
    hosts: SortedMap<u32, BrokerId>,
    /// The last time at which each flow made progress or had no core.
    progress_at: SortedMap<Flow, SimTime>,
    /// The last time at which the core of each flow was catching up.
    catching_up_at: SortedMap<Flow, SimTime>,
    /// For each flow's current run of failed sends: when the first was sent, and when the last one failed. A failure is
    /// not progress.
    failing: SortedMap<Flow, (SimTime, SimTime)>,
    /// The last time at which the producers had a quota.
    quota_at: Option<SimTime>,
    next_check: SimTime,
    healed: bool,
    /// The amount by which `replica.lag.time.max.ms` exceeds [`BASE_LAG`].
    extra_lag: Duration,
}

impl ProgressUnderMinorityFault {
    /// Checks that no producer has waited for a healthy core longer than the limit.
    fn check_progress(&mut self, ledger: &Ledger, now: SimTime) -> Verdict {
        self.next_check = now + CHECK_INTERVAL;
        if ledger.metadata.image.security.quotas().any(|(_, quotas)| quotas.contains_key(&QuotaKind::ProducerByteRate))
        {
            self.quota_at = Some(now);
        }
        let has_quota = self.quota_at.is_some_and(|at| now <= at + CATCH_UP);
        for (flow @ (tp, writer), records) in &self.waiting {
            let Some((tag, invoked)) = records.first_key_value() else { continue };
            let invoked = self.failing.get(flow).map_or(*invoked, |(first, _)| (*first).min(*invoked));
            if now < invoked + CHECK_INTERVAL {
                continue;
            }
            match if has_quota {
                CoreStatus::Missing
            } else {
                ledger.availability().core_status(*tp, self.hosts[writer], now)
            } {
                CoreStatus::Missing => {
                    self.progress_at.insert(*flow, now);
                }
                CoreStatus::CatchingUp => {
                    self.catching_up_at.insert(*flow, now);
                }
                CoreStatus::Ready => {}
            }
            let since = self.progress_at.get(flow).copied().unwrap_or(SimTime::START).max(invoked);
            let ready_at =
                self.catching_up_at.get(flow).copied().unwrap_or(SimTime::START).clamp(since, since + CATCH_UP);
            if now > ready_at + STALL_MAX + self.extra_lag + ledger.setup.failover_allowance {
                let seconds = in_seconds(now - since);
                return fail!(
                    Partition(*tp),
                    "{tp} has sent a producer no acknowledgement for {seconds:.1} s, and {tag} is pending"
                );
            }
        }
        Ok(())
    }

    fn client_event(&mut self, ledger: &Ledger, host: BrokerId, event: &ClientEvent, at: SimTime) {
        match event {
            // A transactional send also depends on its coordinator, and fails when its producer is fenced.
            ClientEvent::SendInvoked { tag, .. } if ledger.client_transactions.transaction_of(*tag).is_some() => {}
            ClientEvent::SendInvoked { to, tag, safe: true, .. } => {
                self.hosts.insert(tag.writer, host);
                let flow = (ledger.metadata.resolve_topic_id(to).by_id(), tag.writer);
                // An idle period ends a run of failed sends.
                let is_idle = self.waiting.get(&flow).is_none_or(|records| records.is_empty());
                if is_idle && self.failing.get(&flow).is_some_and(|(_, last)| at > *last + BACKOFF) {
                    self.failing.remove(&flow);
                }
                self.waiting.entry(flow).or_default().insert(*tag, at);
            }
            ClientEvent::SendAcknowledged { tag, .. }
            | ClientEvent::SendRejected { tag, .. }
            | ClientEvent::SendUnknown { tag, .. } => {
                // The topic may have been recreated since the record was sent.
                let flows = self.waiting.iter_mut().filter(|((_, writer), _)| *writer == tag.writer);
                for (flow, records) in flows {
                    let Some(invoked) = records.remove(tag) else { continue };
                    // `errors_are_justified` checks that such a record exceeds a limit.
                    if matches!(event, ClientEvent::SendAcknowledged { .. }) || event.is_too_large() {
                        self.progress_at.insert(*flow, at);
                        self.failing.remove(flow);
                    } else {
                        self.failing.entry(*flow).or_insert((invoked, at)).1 = at;
                    }
                }
            }
            _ => {}
        }
    }
}

impl Check for ProgressUnderMinorityFault {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        // The next controller starts every session anew (`ClusterControlManager.activate`), and so the failover too.
        if let AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) =
            observed.event
        {
            for (flow, records) in &self.waiting {
                if ledger.availability().waits_for_session_expiry(flow.0, BrokerId(*broker), observed.at) {
                    let first_failed = self.failing.get(flow).map(|(first, _)| first);
                    runtime::mark!(
                        records.values().chain(first_failed).any(|sent_at| observed.at > *sent_at + STALL_MAX),
                        "the loss of another controller prolongs a long wait for a failover"
                    );
                    self.progress_at.insert(*flow, observed.at);
                }
            }
        }
        let changes = matches!(
            observed.event,
            AnyEvent::Simulator(
                ClusterEvent::FaultBegan { .. } | ClusterEvent::FaultEnded { .. } | ClusterEvent::Healed
            )
        );
        if self.healed || (observed.at < self.next_check && !changes) {
            return Ok(());
        }
        self.check_progress(ledger, observed.at)
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let at = observed.at;
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Stalled { what }) => return fail!(Cluster, "{what}"),
            AnyEvent::Simulator(ClusterEvent::Healed) => self.healed = true,
            AnyEvent::Simulator(ClusterEvent::Built { replica_lag_ms, .. }) => {
                self.extra_lag = Duration::from_millis(*replica_lag_ms).saturating_sub(BASE_LAG);
            }
            AnyEvent::Client(event) => self.client_event(ledger, observed.broker, event, at),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{Budget, Impairment, NamedPartition},
        invariants::fixture::{Fixture, assert_violation, in_sync, named_partition, orders, tag},
    };
    use protocol::ids::{Offset, TopicId};
    use scenario::fault::FaultKind;

    /// One producer has sent a record to a partition with three replicas and `min.insync.replicas=2`.
    fn fixture() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        fixture.high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]).invoked(1)
    }

    fn fault(id: u32, impairs: Impairment) -> ClusterEvent {
        ClusterEvent::FaultBegan { id, kind: FaultKind::Kill, what: String::new(), impairs }
    }

    fn nodes(ids: &[i32]) -> Impairment {
        Impairment::Nodes(ids.to_vec())
    }

    #[test]
    fn check_fails_when_produce_stalls_with_one_broker_down() {
        assert_eq!(fixture().inject(fault(1, nodes(&[1]))).wait(9).acknowledged(1, 0).verdict, Ok(()));
        assert_violation(
            fixture().inject(fault(1, nodes(&[1]))).wait(11).acknowledged(1, 0).verdict,
            "no acknowledgement for 11.0 s",
        );
    }

    #[test]
    fn check_allows_longer_stall_with_larger_replica_lag_time() {
        let lags = |replica_lag_ms| {
            let built = ClusterEvent::Built { controllers: 3, budget: Budget::Within, replica_lag_ms };
            fixture().inject(built).inject(fault(1, nodes(&[1]))).wait(14).acknowledged(1, 0).verdict
        };
        assert_eq!(lags(10_000), Ok(()));
        assert_violation(lags(8_000), "no acknowledgement for 14.0 s");
        assert_violation(lags(2_000), "no acknowledgement for 14.0 s");
    }

    #[test]
    fn check_allows_stall_with_two_brokers_down() {
        assert_eq!(fixture().inject(fault(1, nodes(&[1, 2]))).wait(11).acknowledged(1, 0).verdict, Ok(()));
        // Neither node is a replica or a controller.
        assert_violation(
            fixture().inject(fault(1, nodes(&[4, 5]))).wait(11).acknowledged(1, 0).verdict,
            "no acknowledgement for 11.0 s",
        );
    }

    /// Sends further records, each acknowledged after a few seconds, while the first record is pending.
    fn meanwhile(to: TopicPartition, writer: u32) -> Result<(), String> {
        let to = crate::event::NamedPartition { topic_id: to.topic_id, partition: to.partition, ..named_partition() };
        let sends = |fixture: Fixture, operation| {
            let tag = RecordTag { writer, operation };
            let fixture =
                fixture.client(ClientEvent::SendInvoked { to: to.clone(), tag, safe: true, keyed: None }).wait(4);
            let offset = Some(Offset(operation as i64));
            fixture.client(ClientEvent::SendAcknowledged { to: to.clone(), tag, offset, safe: true })
        };
        (10..13).fold(fixture(), sends).verdict
    }

    #[test]
    fn check_ignores_acks_for_other_partitions_and_producers() {
        let other = TopicPartition { partition: protocol::ids::PartitionIndex(1), ..orders() };
        // Another partition.
        assert_violation(meanwhile(other, tag(0).writer), "no acknowledgement for 12.0 s");
        // Another producer.
        assert_violation(meanwhile(orders(), 9), "no acknowledgement for 12.0 s");
        assert_eq!(meanwhile(orders(), tag(0).writer), Ok(()));
    }

    #[test]
    fn check_gives_out_of_sync_replica_limited_time_to_catch_up() {
        let stalled = || fixture().record(in_sync(&[1, 2])).inject(fault(1, nodes(&[2])));
        assert_eq!(stalled().wait(24).acknowledged(1, 0).verdict, Ok(()));
        assert_violation(stalled().wait(26).acknowledged(1, 0).verdict, "no acknowledgement for 26.0 s");
    }

    #[test]
    fn check_fails_when_client_stalls_under_lasting_faults() {
        assert_violation(fixture().inject(ClusterEvent::Stalled { what: "consumer 2".into() }).verdict, "consumer 2");
    }

    /// Sends `count` records in a row, each of which fails after one second.
    fn failed_sends(count: u64, pause: u64) -> Result<(), String> {
        let fails = |fixture: Fixture, operation| {
            let unknown = ClientEvent::SendUnknown { to: named_partition(), tag: tag(operation) };
            fixture.invoked(operation).wait(1).client(unknown).wait(pause)
        };
        let fixture = Fixture::new(INVARIANT).cluster();
        let fixture = fixture.high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]).inject(fault(1, nodes(&[2])));
        (0..count).fold(fixture, fails).verdict
    }

    #[test]
    fn check_does_not_count_failed_sends_as_progress() {
        assert_eq!(failed_sends(9, 0), Ok(()));
        assert_violation(failed_sends(13, 0), "no acknowledgement for 10.0 s");
        assert_eq!(failed_sends(13, 3), Ok(()), "the producer is idle for longer than the retry backoff");
    }

    #[test]
    fn check_requires_progress_when_producer_has_no_topic_id_yet() {
        let to = NamedPartition { topic_id: TopicId::ZERO, ..named_partition() };
        let invoked = ClientEvent::SendInvoked { to, tag: tag(1), safe: true, keyed: None };
        let fixture = Fixture::new(INVARIANT).cluster();
        let fixture = fixture.high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]).client(invoked);
        assert_violation(
            fixture.inject(fault(1, nodes(&[2]))).wait(11).acknowledged(1, 0).verdict,
            "no acknowledgement for 11.0 s",
        );
    }
}
