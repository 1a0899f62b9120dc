//! Pure. If a log directory hangs, the controller learns that it has failed, or fences its broker.
//! `leader_has_directory` then requires other leaders.
//!
//! The deadline is `gregor.log.dir.io.timeout.ms` plus `broker.session.timeout.ms` and some slack. It runs while the
//! hang is the only fault on that broker and the controllers can commit. It starts again whenever any fault begins or
//! ends. The check counts the broker's remaining directories, and does not ask which one has failed.

use super::{Schedule, overdue};
use crate::event::ClusterEvent;
use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use crate::time::SimTime;
use collections::SortedMap;
use metadata::config::broker_keys;
use protocol::ids::BrokerId;
use scenario::fault::DiskEffect;

/// Detects brokers that stay in service with a hung log directory.
pub const INVARIANT: Invariant = Invariant {
    name: "hung_directories_fail",
    description: "a log directory that hangs fails within its timeout and a session timeout",
    ..Invariant::stateful::<HungDirectoriesFail>(&[EventKind::Simulator, EventKind::Fetch, EventKind::Exchange])
};

#[derive(Default)]
struct HungDirectoriesFail {
    schedule: Schedule,
    /// The active faults, by id.
    faults: SortedMap<u32, ActiveFault>,
    /// The time of the latest change to these.
    changed_at: SimTime,
}

struct ActiveFault {
    nodes: Vec<i32>,
    /// For a hang, the number of log directories that the broker may keep.
    directories_max: Option<usize>,
}

impl HungDirectoriesFail {
    fn check_hang(&self, ledger: &Ledger, node: i32, directories_max: usize) -> Verdict {
        let id = BrokerId(node);
        let has_other_fault = self.faults.values().filter(|fault| fault.nodes.contains(&node)).count() > 1;
        let is_in_service =
            ledger.metadata.image.broker(id).is_some_and(|it| !it.fenced && it.directories.len() > directories_max);
        if has_other_fault || !is_in_service {
            return Ok(());
        }
        let timeout = [broker_keys::GREGOR_LOG_DIR_IO_TIMEOUT_MS, broker_keys::BROKER_SESSION_TIMEOUT_MS]
            .map(|key| ledger.health.timeout(key));
        match overdue(ledger, self.changed_at.max(ledger.availability().deciding_since(&[], id)), timeout.iter().sum())
        {
            Some(late) => fail!(Node(id), "broker {id} still has a log directory that has hung {late}"),
            None => Ok(()),
        }
    }
}

impl Check for HungDirectoriesFail {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::FaultBegan { id, kind, impairs, .. }) => {
                let nodes = impairs.hosts();
                let directories_max = match kind.effects().disk {
                    DiskEffect::Hung => Some(0),
                    DiskEffect::DirectoryHung => Some(ledger.setup.log_directories.saturating_sub(1)),
                    _ => None,
                };
                self.faults.insert(*id, ActiveFault { nodes, directories_max });
                self.changed_at = observed.at;
            }
            AnyEvent::Simulator(ClusterEvent::FaultEnded { id, .. }) if self.faults.remove(id).is_some() => {
                self.changed_at = observed.at;
            }
            AnyEvent::Simulator(ClusterEvent::DisksResumed { broker }) => {
                for fault in self.faults.values_mut().filter(|fault| fault.nodes.contains(broker)) {
                    fault.directories_max = None;
                }
            }
            _ => {}
        }
        if !self.schedule.is_due(ledger) {
            return Ok(());
        }
        let mut hangs = self.faults.values().filter_map(|fault| Some((*fault.nodes.first()?, fault.directories_max?)));
        hangs.try_for_each(|(node, directories_max)| self.check_hang(ledger, node, directories_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, activated, assert_violation, fetch, orders, register};
    use metadata::event::ControllerEvent;
    use metadata::record::Record;
    use protocol::ids::DirectoryId;
    use scenario::fault::FaultKind;

    #[test]
    fn check_fails_when_hung_directory_stays_registered() {
        let verdict = |configured, registered: u128, seconds| {
            let mut registration = register(3);
            if let Record::RegisterBroker { directories, .. } = &mut registration {
                directories.extend((1..=registered).map(|id| DirectoryId(uuid::Uuid::from_u128(id << 64))));
            }
            let kind = FaultKind::DirectoryHang;
            let impairs = crate::event::Impairment::Nodes(vec![3]);
            let mut fixture = Fixture::new(INVARIANT).cluster().record(registration);
            fixture.ledger.setup.log_directories = configured;
            let fixture = fixture.observe(2, AnyEvent::Controller(&ControllerEvent::Voting));
            let fixture = fixture.observe(1, AnyEvent::Controller(&activated(1)));
            let fixture = fixture.inject(ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs });
            fixture.wait(seconds).exchange(1, fetch(orders().topic_id)).verdict
        };
        assert_violation(verdict(2, 2, 300), "still has a log directory that has hung");
        assert_eq!(verdict(2, 2, 1), Ok(()));
        assert_eq!(verdict(2, 1, 300), Ok(()));

        // Only one directory hangs, however many there are.
        assert_violation(verdict(3, 3, 300), "still has a log directory that has hung");
        assert_eq!(verdict(3, 2, 300), Ok(()));
    }
}
