//! At the edge of the fault budget: machines that never come back.

use super::World;
use crate::event::WorldEvent;
use protocol::ids::BrokerId;
use runtime::{observe, simulation};

impl World {
    /// Takes machines away for good, until the others could do without no more of them. With whom it begins depends on the
    /// seed.
    pub fn take_away(&mut self) {
        let nodes = self.nodes();
        let first = simulation::draw("taken-away", 0, 0) as usize % nodes.len();
        for id in nodes[first..].iter().chain(&nodes[..first]).copied() {
            if self.can_do_without(id) {
                self.crash(id, true);
                self.gone.insert(BrokerId(id));
                observe::emit(|| WorldEvent::TakenAway { broker: id });
            }
        }
    }

    /// Whether a machine will never come back.
    pub fn is_gone(&self, id: i32) -> bool {
        self.gone.contains(&BrokerId(id))
    }

    /// A node that runs and may die now: the others go on without it. One on whose disk something has rotted stays, for the final
    /// reading to find that.
    pub fn spare(&self) -> Option<i32> {
        let nodes = self.nodes();
        let first = simulation::draw("spare", 0, 0) as usize % nodes.len();
        let mut all = nodes[first..].iter().chain(&nodes[..first]).copied();
        let ledger = &self.shared.borrow().judge.ledger;
        all.find(|id| {
            self.is_up(*id)
                && self.leaves_a_quorum(*id)
                && self.may_crash(*id, false)
                && !ledger.has_rot(BrokerId(*id))
                && ledger.goes_on_without(BrokerId(*id))
        })
    }

    fn can_do_without(&self, id: i32) -> bool {
        // Whoever is no broker has no partitions, and was never asked to keep one.
        let ledger = &self.shared.borrow().judge.ledger;
        self.leaves_a_quorum(id) && ledger.can_do_without(BrokerId(id), &self.gone, &self.disks.at_risk())
    }

    /// Whether a majority of the controllers is there without this machine.
    fn leaves_a_quorum(&self, id: i32) -> bool {
        let controllers = self.voters();
        let left = controllers.iter().filter(|other| **other != id && !self.is_gone(**other)).count();
        left > controllers.len() / 2 && self.voter_catching_up().is_none()
    }
}
