//! Pure. When an empty log is a *placeholder*: one that unclean recovery must not take for the replica's real log.
//!
//! A broker that cannot find a log of a partition without a leader may create an empty one, so that an operator's election
//! has a candidate. The marker lasts until the partition has had a leader. A broker that was down meanwhile learns that
//! from the leader epoch of the last unclean election. A clean election can follow only a removed log, whose placeholder
//! holds up no recovery while another replica is in the LastKnownELR
//! (`controller/src/control/partitions/recovery/candidates.rs`).

use metadata::image::{Image, PartitionImage};
use protocol::ids::{BrokerId, DirectoryId, LeaderEpoch};
use runtime::mutant;
use storage::placeholder::{LogAbsence, Placeholder};

/// Returns the marker for a new log of the `local` broker, or `None` if the log replaces none that may have records.
/// `had_log` says that a checkpoint of the broker has the log.
#[mutant("only-replica-restarts-empty", state.leader.is_some() => state.leader.is_some() || state.replicas.len() == 1)]
pub fn for_new_log(image: &Image, state: &PartitionImage, local: BrokerId, had_log: bool) -> Option<Placeholder> {
    if state.leader.is_some() {
        return None;
    }
    let absence = if image.is_online(state, local) {
        let is_in_doubt = !had_log && state.last_known_elr.contains(&local);
        let absence = if is_in_doubt { LogAbsence::UnknownLog } else { LogAbsence::RemovedLog };
        may_have_had_log(image, state, local).then_some(absence)?
    } else {
        (state.directory_of(local) != DirectoryId::LOST).then_some(LogAbsence::MissingDirectory)?
    };
    runtime::mark!(state.replicas.len() == 1, "the only replica of a partition waits for its missing log");
    Some(Placeholder { leader_epoch: Some(state.leader_epoch), absence })
}

/// Returns whether a replica's log has probably vanished from its log directory, and recovery needs to know that.
fn may_have_had_log(image: &Image, state: &PartitionImage, local: BrokerId) -> bool {
    if state.last_known_elr.contains(&local) {
        // An only replica whose log has vanished leaves the LastKnownELR when it registers. This one never had a log.
        return state.replicas.iter().any(|replica| *replica != local && image.broker(*replica).is_some());
    }
    !state.replicas.iter().any(|replica| state.had_all_committed(*replica))
}

/// Returns the marker after an update of the metadata in which the partition has no leader. A marker without a leader
/// epoch gets the current one.
pub fn while_leaderless(
    placeholder: Placeholder,
    leader_epoch: LeaderEpoch,
    unclean_epoch: Option<LeaderEpoch>,
) -> Option<Placeholder> {
    let created_in = placeholder.leader_epoch.unwrap_or(leader_epoch);
    let is_given_up = unclean_epoch > Some(created_in);
    (!is_given_up).then_some(Placeholder { leader_epoch: Some(created_in), ..placeholder })
}
