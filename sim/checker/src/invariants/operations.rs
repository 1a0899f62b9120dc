//! Pure. Invariants of cause and effect: what is requested or due happens, and nothing else does.

use super::Invariant;
use crate::ledger::NEVER;
use metadata::image::PartitionImage;
use protocol::ids::BrokerId;

mod background_work_is_done;
mod changes_have_causes;
mod operations_take_effect;

pub(super) const ALL: &[Invariant] =
    &[operations_take_effect::INVARIANT, background_work_is_done::INVARIANT, changes_have_causes::INVARIANT];

/// Converts a config in milliseconds, whose highest values mean never, to nanoseconds.
fn nanos(ms: u64) -> u64 {
    ms.saturating_mul(1_000_000).min(NEVER / 4)
}

/// Returns the replicas that a partition has once its reassignment is complete.
fn target_replicas(state: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    state.replicas.iter().copied().filter(|id| !state.removing_replicas.contains(id))
}
