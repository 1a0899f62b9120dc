//! Pure. A controller leads exactly while a majority follows it (KIP-595):
//!
//! - A term has one leader.
//! - A leader whose successor is active resigns within `controller.quorum.fetch.timeout.ms`, even if it is cut off.
//! - No voter gives up on a leader unless one of the two, or their link, is disturbed.
//! - No leader resigns unless it shuts down, or some voter is disturbed.
//!
//! A needless election heals the cluster within a second, so no check of the clients' progress notices one.
//!
//! A *voter* is a controller that votes in Raft, and it is *disturbed* during a fault and for a while afterwards. The
//! deadline is at least twice `controller.quorum.election.timeout.ms`, and has some slack. Elections need no cause
//! while a controller is catching up. A leader that has lost its majority need not resign until it has a successor.

use super::Schedule;
use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    time::SimTime,
};
use collections::SortedMap;
use metadata::config::broker_keys;
use metadata::event::{ControllerEvent, ResignationReason};
use protocol::ids::BrokerId;
use std::time::Duration;

/// Detects leaders without followers, and elections without a cause.
pub const INVARIANT: Invariant = Invariant {
    name: "leadership_follows_majority",
    description: "a term has one leader, which keeps its undisturbed voters and resigns once it is replaced",
    tier: Tier::Promptness,
    ..Invariant::stateful::<LeadershipFollowsMajority>(&[
        EventKind::Controller,
        EventKind::Simulator,
        EventKind::Exchange,
    ])
};

#[derive(Default)]
struct LeadershipFollowsMajority {
    schedule: Schedule,
    /// The longest that a controller waits for another one.
    timeout: Option<Duration>,
    /// The leader of each term, and when it first became active.
    leaders: SortedMap<u64, (BrokerId, SimTime)>,
    /// The term of each controller that has not resigned.
    active: SortedMap<BrokerId, u64>,
    /// When the voters last changed or caught up, or a leader got its majority back.
    changed_at: SimTime,
}

impl LeadershipFollowsMajority {
    fn controller_event(
        &mut self,
        ledger: &Ledger,
        node: BrokerId,
        event: &ControllerEvent,
        timeout: Duration,
    ) -> Option<String> {
        let calm = ledger.undisturbed(self.changed_at);
        match event {
            ControllerEvent::Activated { term, .. } => {
                self.active.insert(node, *term);
                let (first, since) = *self.leaders.entry(*term).or_insert((node, ledger.now));
                if since < ledger.now {
                    self.changed_at = ledger.now;
                }
                (first != node).then(|| format!("controllers {first} and {node} both lead term {term}"))
            }
            ControllerEvent::Resigned { term, reason } => {
                let is_stopping = *reason == ResignationReason::Stopping;
                self.active.remove(&node);
                let calm = calm.on_voters().exceeds(timeout).filter(|_| !is_stopping)?;
                Some(format!("controller {node} resigns in term {term}, although the voters have run {calm}"))
            }
            ControllerEvent::LeaderTimedOut { term } => {
                let (leader, _) = self.active.iter().find(|(_, active)| *active == term)?;
                let calm = calm.on(&[*leader, node]).exceeds(timeout)?;
                Some(format!(
                    "voter {node} does not hear from leader {leader} of term {term}, although both have run {calm}"
                ))
            }
            _ => None,
        }
    }

    fn deposed_leader(&self, ledger: &Ledger, timeout: Duration) -> Option<String> {
        self.active.iter().find_map(|(node, term)| {
            let (later, (successor, since)) = self.leaders.range(term + 1..).next()?;
            let late = ledger.undisturbed(*since).on_node(*node).exceeds(timeout)?;
            Some(format!("controller {node} has led term {term} beside {successor} of term {later} {late}"))
        })
    }
}

impl Check for LeadershipFollowsMajority {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let timeout = *self.timeout.get_or_insert_with(|| {
            let election = ledger.longest_timeout(broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS);
            ledger.longest_timeout(broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS).max(2 * election)
        });
        if !ledger.quorum.catching_up.is_empty() {
            self.changed_at = ledger.now;
        }
        let mut violation = None;
        match observed.event {
            AnyEvent::Controller(event) => violation = self.controller_event(ledger, observed.broker, event, timeout),
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) => {
                self.active.remove(&BrokerId(*broker));
            }
            AnyEvent::Simulator(ClusterEvent::QuorumRestored { .. }) => self.leaders.clear(),
            _ if self.schedule.is_due(ledger) => violation = self.deposed_leader(ledger, timeout),
            _ => {}
        }
        violation.map_or(Ok(()), |what| fail!(Quorum, "{what}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::Impairment,
        invariants::fixture::{Fixture, activated, assert_violation},
    };
    use ControllerEvent::{LeaderTimedOut, Resigned, Voting};
    use scenario::fault::FaultKind;

    /// Controller 1 leads term 1 of three voters. Each event follows a minute after the one before.
    fn verdict(impairs: Impairment, events: &[(i32, ControllerEvent)]) -> Result<(), String> {
        let fault = ClusterEvent::FaultBegan { id: 1, kind: FaultKind::Partition, what: String::new(), impairs };
        let mut fixture = Fixture::new(INVARIANT).cluster().inject(fault);
        for (node, event) in [(1, Voting), (2, Voting), (3, Voting), (1, activated(1))].iter().chain(events) {
            fixture = fixture.observe(*node, AnyEvent::Controller(event)).wait(60);
        }
        fixture.inject(ClusterEvent::Healed).verdict
    }

    #[test]
    fn check_fails_when_leader_loses_voter_or_resigns_without_cause() {
        let timed_out = [(2, LeaderTimedOut { term: 1 })];
        let resigned = [(1, Resigned { term: 1, reason: ResignationReason::NotLeader })];
        assert_eq!(verdict(Impairment::Link(1, 2), &timed_out), Ok(()));
        assert_violation(verdict(Impairment::Nodes(vec![3]), &timed_out), "voter 2 does not hear from leader 1");
        assert_eq!(verdict(Impairment::Link(1, 2), &resigned), Ok(()));
        assert_violation(verdict(Impairment::Nodes(vec![4]), &resigned), "controller 1 resigns in term 1");
    }

    #[test]
    fn check_fails_when_two_controllers_lead() {
        let cut = || Impairment::Cut(vec![1], vec![(1, 2), (1, 3)]);
        let paused = || Impairment::Nodes(vec![1]);
        assert_eq!(
            verdict(cut(), &[(1, Resigned { term: 1, reason: ResignationReason::NotLeader }), (2, activated(2))]),
            Ok(())
        );
        assert_eq!(verdict(paused(), &[(2, activated(2))]), Ok(()));
        assert_violation(verdict(cut(), &[(2, activated(2))]), "has led term 1 beside 2");
        assert_violation(verdict(paused(), &[(2, activated(1))]), "both lead term 1");
    }
}
