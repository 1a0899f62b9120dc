//! Pure. Invariants of tiered storage. The reference models check that reads of the remote tier equal those of an untiered
//! log, and `deletion_is_allowed` checks its log start offset.

use super::Invariant;

mod manifests_are_fenced;
mod objects_match_log;
mod offloaded_records_are_stored;
mod restarted_leaders_read_store;
mod tiers_meet_retention;

pub(super) const ALL: &[Invariant] = &[
    manifests_are_fenced::INVARIANT,
    offloaded_records_are_stored::INVARIANT,
    objects_match_log::INVARIANT,
    restarted_leaders_read_store::INVARIANT,
    tiers_meet_retention::INVARIANT,
];
