//! Pure. A produce request that waits for the ISR stops waiting by its timeout, whatever the followers do
//! (`DelayedProduce`). The check allows about 5 % more for a slow clock, and 210 ms for a slow CPU.
//!
//! A broker is exempt in two cases: its process exited, which ends the request; or its process is paused, and then it
//! must respond as soon as it resumes. No other fault exempts it, because a timeout needs neither a disk nor another
//! node.
//!
//! The leader must also acknowledge a waiting batch in the step in which its high watermark passes that batch. The same
//! holds for the waits of coordinators.

use crate::{
    event::{ClusterEvent, Impairment},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Slack,
    time::SimTime,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use std::time::Duration;

/// The slowest simulated clock loses one second for this many seconds that it counts.
const SLOWEST_CLOCK: u32 = 19;

/// A delayed produce: its deadline, broker, partition, required offset, and a serial number that makes it unique.
type Wait = (SimTime, BrokerId, TopicPartition, Offset, u64);

/// Tracks delayed produce requests and checks their deadlines.
pub const INVARIANT: Invariant = Invariant {
    name: "delayed_produces_complete",
    description: "a produce request that waits for the ISR gets a response when its batch is committed, or by its \
                  timeout",
    tier: Tier::Promptness,
    precheck_kinds: &EventKind::CHANGES,
    ..Invariant::stateful::<DelayedProducesComplete>(&[EventKind::Replica, EventKind::Simulator])
};

#[derive(Default)]
struct DelayedProducesComplete {
    waiting: SortedSet<Wait>,
    serial: u64,
    /// The required offsets of the waits that began before their commit, and have no acknowledgement yet.
    unacknowledged: SortedSet<(BrokerId, TopicPartition, Offset)>,
    /// The paused nodes, by fault id.
    paused: SortedMap<u32, Vec<i32>>,
}

impl DelayedProducesComplete {
    fn is_paused(&self, broker: BrokerId) -> bool {
        self.paused.values().any(|nodes| nodes.contains(&broker.0))
    }

    fn forget(&mut self, node: i32) {
        self.waiting.retain(|(_, broker, ..)| broker.0 != node);
    }

    fn follow_acknowledgements(&mut self, ledger: &Ledger, broker: BrokerId, event: &ReplicaEvent) {
        match event {
            ReplicaEvent::ProduceDelayed { partition, required, .. }
                if ledger.nodes.replica(broker, *partition).is_some_and(|it| it.high_watermark < *required) =>
            {
                self.unacknowledged.insert((broker, *partition, *required));
            }
            ReplicaEvent::ProduceDelayEnded { partition, required } => {
                self.unacknowledged.remove(&(broker, *partition, *required));
            }
            ReplicaEvent::Acknowledged { partition, last_offset, .. } => {
                self.unacknowledged.remove(&(broker, *partition, last_offset.plus(1)));
            }
            // The earlier waits have failed if the replica has stepped down meanwhile.
            ReplicaEvent::BecameLeader { partition, .. } => {
                self.unacknowledged.retain(|(leader, tp, _)| (*leader, *tp) != (broker, *partition));
            }
            _ => {}
        }
    }

    /// Checks that the leader's last advance of the high watermark has left no committed batch waiting.
    fn check_acknowledged(&self, ledger: &Ledger, broker: BrokerId, tp: TopicPartition) -> Verdict {
        let Some(replica) = ledger.nodes.replica(broker, tp).filter(|it| it.leading.is_some()) else { return Ok(()) };
        let committed = (broker, tp, Offset::UNKNOWN)..(broker, tp, replica.high_watermark.plus(1));
        match self.unacknowledged.range(committed).next() {
            Some((_, _, required)) => fail!(
                Replica(broker, tp),
                "{tp}: leader {broker} has the high watermark {}, but has not acknowledged the committed batch whose \
                 last offset is {}",
                replica.high_watermark,
                required.plus(-1)
            ),
            None => Ok(()),
        }
    }

    /// Handles the end of a pause: deadlines that passed during the pause move to now, plus the slack of a timer.
    fn resume(&mut self, ledger: &Ledger, fault: u32) {
        let Some(nodes) = self.paused.remove(&fault) else { return };
        let due = |(due, broker, partition, required, number): &Wait| {
            let earliest =
                if nodes.contains(&broker.0) { ledger.now + ledger.slack(Slack::Timer) } else { SimTime::START };
            ((*due).max(earliest), *broker, *partition, *required, *number)
        };
        self.waiting = self.waiting.iter().map(due).collect();
    }
}

impl Check for DelayedProducesComplete {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let AnyEvent::Replica(
            ReplicaEvent::HighWatermark { partition, leading: true, .. }
            | ReplicaEvent::ProduceDelayEnded { partition, .. },
        ) = observed.event
        {
            self.check_acknowledged(ledger, observed.broker, *partition)?;
        }

        let mut overdue = self.waiting.iter().take_while(|(due, ..)| observed.at > *due);
        match overdue.find(|(_, broker, ..)| !self.is_paused(*broker)) {
            Some((_, broker, partition, required, _)) => fail!(
                Replica(*broker, *partition),
                "{partition}: a produce request on broker {broker} still waits for offset {required} after its \
                 timeout"
            ),
            _ => Ok(()),
        }
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        if let AnyEvent::Replica(event) = observed.event {
            self.follow_acknowledgements(ledger, broker, event);
        }
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::ProduceDelayed { partition, required, within_ms }) => {
                self.serial += 1;
                let due = observed.at
                    + Duration::from_millis(*within_ms) * (SLOWEST_CLOCK + 1) / SLOWEST_CLOCK
                    + ledger.slack(Slack::Timer);
                self.waiting.insert((due, broker, *partition, *required, self.serial));
            }
            AnyEvent::Replica(ReplicaEvent::ProduceDelayEnded { partition, required }) => {
                let same = |wait: &&Wait| (wait.1, wait.2, wait.3) == (broker, *partition, *required);
                if let Some(wait) = self.waiting.iter().find(same).copied() {
                    self.waiting.remove(&wait);
                }
            }
            AnyEvent::Simulator(ClusterEvent::FaultBegan { id, kind, impairs: Impairment::Nodes(nodes), .. })
                if kind.pauses_node() =>
            {
                self.paused.insert(*id, nodes.clone());
            }
            AnyEvent::Simulator(ClusterEvent::FaultEnded { id, .. }) => self.resume(ledger, *id),
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) => {
                self.forget(*broker)
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use protocol::ids::LeaderEpoch;
    use scenario::fault::FaultKind;

    #[test]
    fn check_fails_when_committed_batch_goes_on_waiting() {
        let after_commit = |high_watermark| {
            let waits = ReplicaEvent::ProduceDelayed { partition: orders(), required: Offset(4), within_ms: 3_000 };
            let fixture = Fixture::new(INVARIANT).timed_log(&[0; 4], 2).replica(1, waits);
            fixture.high_watermark(1, 0, high_watermark, &[1, 2, 3], &[1, 2, 3])
        };
        let waited = || ReplicaEvent::ProduceDelayEnded { partition: orders(), required: Offset(4) };
        let acknowledged = ReplicaEvent::Acknowledged {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            base_offset: Offset(3),
            last_offset: Offset(3),
            acks: -1,
            high_watermark: Offset(4),
            duplicate: false,
        };
        assert_eq!(after_commit(3).replica(1, waited()).verdict, Ok(()));
        assert_eq!(after_commit(4).replica(1, acknowledged).replica(1, waited()).verdict, Ok(()));
        assert_violation(after_commit(4).replica(1, waited()).verdict, "has not acknowledged the committed batch");
    }

    #[test]
    fn check_fails_when_delayed_produce_outlives_its_timeout() {
        let waits = || ReplicaEvent::ProduceDelayed { partition: orders(), required: Offset(4), within_ms: 3_000 };
        let waited = || ReplicaEvent::ProduceDelayEnded { partition: orders(), required: Offset(4) };
        let fixture = || Fixture::new(INVARIANT).replica(1, waits());
        assert_eq!(fixture().wait(3).replica(1, waited()).wait(9).inject(ClusterEvent::Healed).verdict, Ok(()));
        assert_violation(fixture().wait(9).replica(1, waited()).verdict, "still waits for offset 4");
        assert_eq!(
            fixture().inject(ClusterEvent::Crashed { broker: 1, power: false }).wait(9).replica(2, waited()).verdict,
            Ok(())
        );
    }
    #[test]
    fn deadline_is_extended_only_while_broker_is_paused() {
        let began =
            |kind| ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairment::Nodes(vec![1]) };
        let with_fault = |kind, seconds| {
            let waits = ReplicaEvent::ProduceDelayed { partition: orders(), required: Offset(4), within_ms: 3_000 };
            let fixture = Fixture::new(INVARIANT).replica(1, waits).inject(began(kind)).wait(9);
            let fixture = fixture.inject(ClusterEvent::FaultEnded { id: 1, kind, what: None }).wait(seconds);
            fixture.replica(1, ReplicaEvent::ProduceDelayEnded { partition: orders(), required: Offset(4) }).verdict
        };
        assert_eq!(with_fault(FaultKind::Pause, 0), Ok(()));
        assert_violation(with_fault(FaultKind::Pause, 1), "still waits for offset 4");
        assert_violation(with_fault(FaultKind::DiskSlow, 0), "still waits for offset 4");
    }
}
