//! Pure. If a log directory hangs, the controller learns that it has failed, or fences its broker.
//! `leader_has_directory` then requires other leaders.
//!
//! The deadline is `gregor.log.dir.io.timeout.ms` plus `broker.session.timeout.ms` and some slack. It runs while the
//! hang is the only fault on that broker and the controllers can commit. It starts again whenever any fault begins or
//! ends. The check counts the broker's remaining directories, and does not ask which one has failed.

use super::Schedule;
use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    time::SimTime,
};
use collections::SortedMap;
use metadata::config::broker_keys;
use protocol::ids::BrokerId;
use scenario::fault::DiskEffect;

/// Detects brokers that stay in service with a hung log directory.
pub const INVARIANT: Invariant = Invariant {
    name: "hung_directories_fail",
    description: "a log directory that hangs fails within its timeout and a session timeout",
    tier: Tier::Promptness,
    ..Invariant::stateful::<HungDirectoriesFail>(&[EventKind::Simulator, EventKind::Fetch, EventKind::Exchange])
};

#[derive(Default)]
struct HungDirectoriesFail {
    schedule: Schedule,
    /// The broker of each hang by the id of its fault, and the number of log directories that it may keep.
    hangs: SortedMap<u32, (BrokerId, usize)>,
}

fn check_hang(ledger: &Ledger, id: BrokerId, directories_max: usize) -> Verdict {
    if !ledger.metadata.image.broker(id).is_some_and(|it| !it.fenced && it.directories.len() > directories_max) {
        return Ok(());
    }

    let timeout = ledger.longest_timeout(broker_keys::GREGOR_LOG_DIR_IO_TIMEOUT_MS)
        + ledger.longest_timeout(broker_keys::BROKER_SESSION_TIMEOUT_MS);
    match ledger.undisturbed(SimTime::START).with_one_fault_on(id).with_quorum(&[], id).exceeds(timeout) {
        Some(late) => fail!(Node(id), "broker {id} still has a log directory that has hung {late}"),
        None => Ok(()),
    }
}

impl Check for HungDirectoriesFail {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::FaultBegan { id, kind, impairs, .. }) => {
                let directories_max = match kind.effects().disk {
                    DiskEffect::Hung => Some(0),
                    DiskEffect::DirectoryHung => Some(ledger.setup.log_directories.saturating_sub(1)),
                    _ => None,
                };
                if let Some((node, directories_max)) = impairs.hosts().first().zip(directories_max) {
                    self.hangs.insert(*id, (BrokerId(*node), directories_max));
                }
            }
            AnyEvent::Simulator(ClusterEvent::FaultEnded { id, .. }) => _ = self.hangs.remove(id),
            AnyEvent::Simulator(ClusterEvent::DisksResumed { broker }) => {
                self.hangs.retain(|_, (id, _)| id.0 != *broker)
            }
            _ => {}
        }
        if !self.schedule.is_due(ledger) {
            return Ok(());
        }
        self.hangs.values().try_for_each(|(id, directories_max)| check_hang(ledger, *id, *directories_max))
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
