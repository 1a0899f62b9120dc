//! Pure. Invariants of progress: the cluster serves clients during tolerable faults, and recovers after all others.

use super::Invariant;
use crate::{ledger::Ledger, time::SimTime};
use std::time::Duration;

mod failures_are_detected;
mod groups_meet_deadlines;
mod hung_directories_fail;
mod leadership_follows_majority;
mod progress_under_minority_fault;
mod resumed_disks_return;
pub(super) mod settles;
mod slow_disks_stay_in_service;
mod transactions_meet_deadlines;

/// The interval at which deadlines are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(super) const ALL: &[Invariant] = &[
    settles::INVARIANT,
    progress_under_minority_fault::INVARIANT,
    failures_are_detected::INVARIANT,
    transactions_meet_deadlines::INVARIANT,
    groups_meet_deadlines::INVARIANT,
    hung_directories_fail::INVARIANT,
    resumed_disks_return::INVARIANT,
    slow_disks_stay_in_service::INVARIANT,
    leadership_follows_majority::INVARIANT,
];

/// Spaces the checks of an invariant's deadlines.
#[derive(Default)]
struct Schedule {
    next_at: SimTime,
}

impl Schedule {
    fn is_due(&mut self, ledger: &Ledger) -> bool {
        let is_due = ledger.now >= self.next_at;
        if is_due {
            self.next_at = ledger.now + CHECK_INTERVAL;
        }
        is_due
    }
}
