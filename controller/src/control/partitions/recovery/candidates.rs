//! Pure. Which replicas unclean recovery waits for, and which of their logs it elects.
//!
//! The **members** of a partition are its ISR, its ELR and its LastKnownELR (KIP-966). Each member once had all
//! committed records, and the high watermark has not advanced without it since. A crash can cut off the end of its log,
//! but cannot bring back records that it has truncated, because truncations are synced. So the log of a member either
//! has all committed records or is a prefix of them, and the longest one has every committed record that any member has.
//!
//! Any other replica may have diverged, and even a later leader epoch does not make it complete (Raft, figure 8). Its
//! log is elected only if it continues that of the longest member, so it is safe to go on without it.
//!
//! An unclean election replaces committed records. So once a member has records from after it, what another replica has
//! committed before it counts for nothing.
//!
//! Without any of these, as after a metadata restore, the log with the latest leader epoch is the best guess.

use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::internal::LogExtent;
use runtime::mutant;

/// What the controller knows about the log of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogCondition {
    /// The running incarnation of the broker has not reported it.
    Unreported,
    /// It has lost nothing but unsynced records.
    Intact,
    /// It has lost synced records.
    Damaged,
    /// It is not in its log directory, which is online, and the broker has created a placeholder.
    Removed,
    /// It is in a missing log directory or cannot be opened, and may return with all its records.
    Missing,
    /// Its broker is unregistered, or has given it up in favour of a complete replica.
    GivenUp,
}

/// One replica of a partition without a leader.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Candidate<'a> {
    pub broker_id: BrokerId,
    /// Whether it is in the ELR or the LastKnownELR.
    pub is_member: bool,
    /// Whether the partition has had an unclean election, and the log [ends before it](ends_before).
    pub predates_unclean_election: bool,
    /// Whether its broker is active and its log directory is online.
    pub is_electable: bool,
    pub condition: LogCondition,
    /// The log with which it would lead. For a missing log, that can be an empty placeholder.
    pub log: Option<&'a LogExtent>,
}

/// Returns whether a log has no record of `unclean_epoch` or later. An emptied log may not say; the doubt is resolved in
/// favour of the members.
pub(super) fn ends_before(log: &LogExtent, unclean_epoch: LeaderEpoch, is_member: bool) -> bool {
    match log.last_epoch {
        Some(last_epoch) => last_epoch < unclean_epoch,
        None if is_member => log.end == Offset::ZERO,
        None => log.epochs.last().is_none_or(|(epoch, _)| *epoch < unclean_epoch),
    }
}

/// Returns the leader under the `Balanced` strategy, or `None` while it must wait. `has_waited` says that the replicas
/// that are no members have had their time to report.
#[mutant("recovery-waits-for-every-replica", do_members_suffice(&candidates) => false)]
pub(super) fn choose_balanced(candidates: &[Candidate<'_>], has_waited: bool) -> Option<BrokerId> {
    let is_awaited = |it: &Candidate<'_>| matches!(it.condition, LogCondition::Unreported | LogCondition::Missing);
    let mut candidates = candidates.to_vec();
    if do_members_suffice(&candidates) && has_waited {
        candidates.retain(|it| it.is_member || it.is_electable);
    } else if candidates.iter().any(is_awaited) || may_removed_log_be_best(&candidates) {
        return None;
    }
    // The best log is worth waiting for, if its broker has registered but is not yet active.
    let best = most_complete(&candidates)?;
    // Without a member, the records may be on a broker that the restored metadata does not name, or in a directory that an
    // operator has moved.
    let is_empty_stand_in = best.condition == LogCondition::Removed && !candidates.iter().any(|it| it.is_member);
    (best.is_electable && !is_empty_stand_in).then_some(best.broker_id)
}

/// Returns whether a member's log was removed, and no other member has all committed records. An operator may have moved it.
fn may_removed_log_be_best(candidates: &[Candidate<'_>]) -> bool {
    let has_member = |condition| candidates.iter().any(|it| it.is_member && it.condition == condition);
    has_member(LogCondition::Removed) && !has_member(LogCondition::Intact)
}

/// Returns whether all members have reported, and have all their synced records. Otherwise the best copy may be on any
/// replica, and an empty disk could win against it.
pub(super) fn do_members_suffice(candidates: &[Candidate<'_>]) -> bool {
    let mut members = candidates.iter().filter(|it| it.is_member).peekable();
    // A member leaves the LastKnownELR when it creates a placeholder.
    let has_placeholder = candidates.iter().any(|it| it.condition == LogCondition::Missing && it.log.is_some());
    members.peek().is_some() && members.all(|it| it.condition == LogCondition::Intact) && !has_placeholder
}

/// Returns the candidates without those whose records an unclean election has replaced.
fn of_current_history<'a>(candidates: &[Candidate<'a>]) -> Vec<Candidate<'a>> {
    // Damage can empty a log too, and then its end offset proves nothing.
    let has_records = |member: &&Candidate<'_>| {
        member.log.is_some_and(|log| log.last_epoch.is_some() || member.condition == LogCondition::Intact)
    };
    let members = candidates.iter().filter(|candidate| candidate.is_member);
    let has_later_records = members.filter(has_records).any(|member| !member.predates_unclean_election);

    let mut current = candidates.to_vec();
    if has_later_records {
        current.retain(|candidate| candidate.is_member || !candidate.predates_unclean_election);
    }
    current
}

/// Returns the candidate with the most committed records, or `None` if none has a log. Among equal logs, it prefers an
/// intact one, then one that can lead now, then a member, and then the first in the assignment.
#[mutant("latest-epoch-is-elected", prefixes.max_by_key(|log| (log.end, log.last_epoch)) => None)]
#[mutant(
    "replaced-disk-is-trusted",
    order.is_gt() => best_log.end != Offset::ZERO && (log.end == Offset::ZERO || order.is_gt())
)]
#[mutant(
    "last-leader-leads",
    best.map(|(candidate, _)| candidate)
        => candidates.iter().copied().rfind(|it| it.is_member && it.is_electable).or(best.map(|(it, _)| it))
)]
pub(super) fn most_complete<'a>(candidates: &[Candidate<'a>]) -> Option<Candidate<'a>> {
    let candidates = &of_current_history(candidates);
    let prefixes = candidates.iter().filter(|candidate| candidate.is_member).filter_map(|candidate| candidate.log);
    let longest = prefixes.max_by_key(|log| (log.end, log.last_epoch));
    let preference = |it: &Candidate<'_>| (it.condition == LogCondition::Intact, it.is_electable, it.is_member);

    let mut best: Option<(Candidate<'a>, &LogExtent)> = None;
    for candidate in candidates {
        let Some(log) = candidate.log else { continue };
        if longest.is_some_and(|longest| log != longest && !log.continues(longest)) {
            runtime::mark!(
                longest.is_some_and(|longest| log.end < longest.end && log.last_epoch > longest.last_epoch),
                "unclean recovery passes over a shorter log with a later leader epoch"
            );
            continue;
        }
        let is_better = best.is_none_or(|(best, best_log)| {
            let order = log.compare(best_log).then(preference(candidate).cmp(&preference(&best)));
            order.is_gt()
        });
        if is_better {
            best = Some((*candidate, log));
        }
    }
    best.map(|(candidate, _)| candidate)
}
