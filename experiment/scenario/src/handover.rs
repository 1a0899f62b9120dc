//! Pure. One client's graceful stop, its start, or both in either order, as an orchestrator does them. This is what
//! `client-start`, `client-stop`, `client-restart` and each turn of a `deploy` consist of. Times are nanoseconds.
//!
//! The first action happens when the fault begins, and the others when it ends.

use crate::fault::FaultKind;
use std::collections::VecDeque;

/// The default of Kubernetes' `terminationGracePeriodSeconds`.
const GRACE_PERIOD_NS: u64 = 30_000_000_000;

/// What the player must do to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandoverAction {
    /// Start a process.
    Start(i32),
    /// Send SIGTERM to its process.
    Terminate(i32),
    /// Kill its process, which has used up the grace period.
    Kill(i32),
    /// Note that it has exited for good.
    Retire(i32),
    /// Nothing yet.
    Wait,
    /// Nothing more.
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    Act(HandoverAction),
    AwaitExit(i32),
}

/// A handover in progress. The player may identify clients by any numbers.
#[derive(Clone, Debug)]
pub struct Handover {
    old: Option<i32>,
    tasks: VecDeque<Task>,
    /// When the old process is to be killed.
    deadline: u64,
}

impl Handover {
    /// Plans a fault of `client`. In a `deploy`, `other` takes its place, and starts first if the step `overlaps`.
    ///
    /// # Panics
    /// Unless the fault [hands over](FaultKind::hands_over).
    pub fn new(kind: FaultKind, client: i32, other: Option<i32>, overlaps: bool) -> Self {
        assert!(kind.hands_over(), "{kind} neither starts a client nor stops one gracefully");
        let old = kind.terminates_client().then_some(client);
        let new = (kind != FaultKind::ClientStop).then_some(other.unwrap_or(client));

        let mut tasks = VecDeque::new();
        if let Some(old) = old {
            tasks.extend([Task::Act(HandoverAction::Terminate(old)), Task::AwaitExit(old)]);
            if new != Some(old) {
                tasks.push_back(Task::Act(HandoverAction::Retire(old)));
            }
        }
        match new {
            Some(new) if overlaps && old != Some(new) => tasks.push_front(Task::Act(HandoverAction::Start(new))),
            Some(new) => tasks.push_back(Task::Act(HandoverAction::Start(new))),
            None => {}
        }
        Self { old, tasks, deadline: u64::MAX }
    }

    /// Returns the client that stops, if one does.
    pub fn old(&self) -> Option<i32> {
        self.old
    }

    /// Returns the first action, which is a start or a SIGTERM.
    pub fn begin(&mut self, now: u64) -> HandoverAction {
        self.advance(now, true)
    }

    /// Returns the next action. Call it again until it is `Wait` or `Done`. `is_old_running` says whether the process
    /// that has received SIGTERM is still there.
    pub fn advance(&mut self, now: u64, is_old_running: bool) -> HandoverAction {
        match self.tasks.pop_front() {
            None => HandoverAction::Done,
            Some(Task::Act(action)) => {
                if let HandoverAction::Terminate(_) = action {
                    self.deadline = now + GRACE_PERIOD_NS;
                }
                action
            }
            Some(Task::AwaitExit(_)) if !is_old_running => self.advance(now, false),
            Some(task @ Task::AwaitExit(old)) => {
                self.tasks.push_front(task);
                if now < self.deadline {
                    return HandoverAction::Wait;
                }
                // A kill that has no effect yet is repeated, but only once time has passed.
                self.deadline = now + 1;
                HandoverAction::Kill(old)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{HandoverAction::*, *};
    use FaultKind::{ClientRestart, ClientStart, ClientStop, Deploy};

    #[test]
    fn handover_orders_its_actions_by_kind_and_overlap() {
        for (kind, other, overlaps, expected) in [
            (ClientStart, None, false, &[Start(1)][..]),
            (ClientStop, None, false, &[Terminate(1), Retire(1)]),
            (ClientRestart, None, false, &[Terminate(1), Start(1)]),
            (Deploy, None, false, &[Terminate(1), Start(1)]),
            (Deploy, Some(2), false, &[Terminate(1), Retire(1), Start(2)]),
            (Deploy, Some(2), true, &[Start(2), Terminate(1), Retire(1)]),
        ] {
            let mut handover = Handover::new(kind, 1, other, overlaps);
            let mut actions = vec![handover.begin(0)];
            actions.extend(std::iter::repeat_with(|| handover.advance(1, false)).take_while(|action| *action != Done));
            assert_eq!(actions, expected, "{kind}");
        }
    }

    #[test]
    fn successor_waits_for_exit_and_grace_period_counts_from_sigterm() {
        let mut handover = Handover::new(Deploy, 1, Some(2), false);
        assert_eq!(handover.begin(5), Terminate(1));
        let due = 5 + GRACE_PERIOD_NS;
        let actions = [due - 1, due, due, due + 1].map(|now| handover.advance(now, true));
        assert_eq!(actions, [Wait, Kill(1), Wait, Kill(1)]);
        assert_eq!([(); 3].map(|()| handover.advance(due + 1, false)), [Retire(1), Start(2), Done]);
    }
}
