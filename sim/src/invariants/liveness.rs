//! Pure. Invariants of progress: the cluster serves clients during tolerable faults, and recovers after all others.

use super::Invariant;

mod progress_under_minority_fault;
mod settles;

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![Box::new(settles::Settles), Box::new(progress_under_minority_fault::ProgressUnderMinorityFault::default())]
}
