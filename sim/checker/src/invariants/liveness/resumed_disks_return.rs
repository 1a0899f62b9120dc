//! Pure. A broker that has given up on a log directory begins its shutdown when the disks answer again, so that its
//! supervisor can start it with that directory. `settles` requires that the shutdown ends, and
//! `node_runs_until_stopped` that it does not begin while a disk hangs.
//!
//! The broker may first watch its disks, and then wait one `gregor.log.dir.io.timeout.ms` for each broker. The deadline
//! adds `broker.session.timeout.ms` and some slack, in which the controller learns of the shutdown. It runs while the
//! broker has no other fault and the controllers can commit. It starts again whenever any fault begins or ends.

use super::Schedule;
use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    time::SimTime,
};
use collections::SortedMap;
use metadata::config::broker_keys;
use protocol::ids::BrokerId;
use std::time::Duration;

/// Detects brokers that leave a log directory offline although it answers again.
pub const INVARIANT: Invariant = Invariant {
    name: "resumed_disks_return",
    description: "a broker restarts by itself when a log directory that has timed out answers again",
    tier: Tier::Promptness,
    ..Invariant::stateful::<ResumedDisksReturn>(&[EventKind::Simulator, EventKind::Fetch, EventKind::Exchange])
};

/// For how long a broker may watch its disks: five probes, a second apart.
const WATCH_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
struct ResumedDisksReturn {
    schedule: Schedule,
    /// The brokers that must restart, each with the time since which its disks answer.
    resumed: SortedMap<i32, SimTime>,
}

impl ResumedDisksReturn {
    fn observe(&mut self, event: &ClusterEvent, at: SimTime) {
        match event {
            ClusterEvent::FaultBegan { kind, impairs, .. } if kind.effects().disk.fails_operations() => {
                self.resumed.retain(|broker, _| !impairs.hosts().contains(broker));
            }
            ClusterEvent::DisksResumed { broker } => {
                self.resumed.insert(*broker, at);
            }
            ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker } => {
                self.resumed.remove(broker);
            }
            _ => {}
        }
    }

    fn check_broker(ledger: &Ledger, node: i32, resumed_at: SimTime) -> Verdict {
        let id = BrokerId(node);
        let image = &ledger.metadata.image;
        let is_in_service = image.broker(id).is_some_and(|broker| !broker.fenced && !broker.controlled_shutdown);
        if !is_in_service {
            return Ok(());
        }

        let turns = ledger.longest_timeout(broker_keys::GREGOR_LOG_DIR_IO_TIMEOUT_MS) * image.brokers().count() as u32;
        let timeout = WATCH_TIME + turns + ledger.longest_timeout(broker_keys::BROKER_SESSION_TIMEOUT_MS);
        // The hang itself lasts until the restart.
        match ledger.undisturbed(resumed_at).with_one_fault_on(id).with_quorum(&[], id).exceeds(timeout) {
            Some(late) => fail!(Node(id), "broker {id} does not restart, although its disks have answered {late}"),
            None => Ok(()),
        }
    }
}

impl Check for ResumedDisksReturn {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let AnyEvent::Simulator(event) = observed.event {
            self.observe(event, observed.at);
        }
        if self.schedule.is_due(ledger) {
            for (node, resumed_at) in self.resumed.iter() {
                Self::check_broker(ledger, *node, *resumed_at)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Impairment;
    use crate::invariants::fixture::{Fixture, activated, assert_violation, fetch, orders, register};
    use metadata::event::ControllerEvent;
    use scenario::fault::FaultKind;

    fn hang(id: u32) -> ClusterEvent {
        let kind = FaultKind::DirectoryHang;
        ClusterEvent::FaultBegan { id, kind, what: String::new(), impairs: Impairment::Nodes(vec![3]) }
    }

    fn resumed() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster().record(register(3));
        let fixture = fixture.observe(2, AnyEvent::Controller(&ControllerEvent::Voting));
        let fixture = fixture.observe(1, AnyEvent::Controller(&activated(1)));
        fixture.inject(hang(1)).inject(ClusterEvent::DisksResumed { broker: 3 })
    }

    #[test]
    fn check_fails_when_broker_stays_although_its_disks_answer() {
        let soon = resumed().wait(5).exchange(1, fetch(orders().topic_id));
        assert_eq!(soon.verdict, Ok(()));
        let late = resumed().wait(300).exchange(1, fetch(orders().topic_id));
        assert_violation(late.verdict, "does not restart, although its disks have answered");
    }

    #[test]
    fn check_passes_when_broker_has_exited_or_its_disk_hangs_again() {
        let exited = resumed().inject(ClusterEvent::Crashed { broker: 3, power: false });
        let first_hang_ended = ClusterEvent::FaultEnded { id: 1, kind: FaultKind::DirectoryHang, what: None };
        let hangs_again = resumed().inject(hang(2)).inject(first_hang_ended);
        for fixture in [exited, hangs_again] {
            assert_eq!(fixture.wait(300).exchange(1, fetch(orders().topic_id)).verdict, Ok(()));
        }
    }
}
