//! Pure. Which errors may a replica return, although its log has the answer?
//!
//! `errors_are_justified` sees only well-behaved clients, and those ask few of the possible questions. If the models
//! left all errors to it, a broker could refuse every lookup of the largest timestamp. So a model accepts an error that
//! it has not predicted only if it is a denial, or one of [`UNAVAILABLE`] from a replica that is not [steady](is_steady).

use crate::{
    ledger::{Ledger, ServedLog},
    time::{SECOND, SimTime},
};
use protocol::error_code::ErrorCode;

/// The errors with which a replica says that it cannot serve a request now.
pub(super) const UNAVAILABLE: [ErrorCode; 4] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::KafkaStorageError,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
];

/// Returns whether a replica has no reason for one of [`UNAVAILABLE`], if its role lets it serve the request.
pub(super) fn must_be_available(ledger: &Ledger, log: ServedLog<'_>, received_at: SimTime, code: ErrorCode) -> bool {
    // `errors_are_justified` judges the errors of the object store.
    let may_lack_storage = ledger.is_tiered(log.tp) || ledger.setup.has_limited_disks;
    is_steady(ledger, log, received_at) && !(code == ErrorCode::KafkaStorageError && may_lack_storage)
}

/// Returns whether a replica has kept its role and its log, undisturbed, since a request arrived.
fn is_steady(ledger: &Ledger, log: ServedLog<'_>, received_at: SimTime) -> bool {
    let health = &ledger.health;
    let role_changed_at = health.role_changed_at(log.broker, log.tp);

    // A log that a fault has taken offline stays so after the fault, and reports no further role.
    let may_have_failed = health.running_since(log.broker) > role_changed_at
        || ledger.availability().may_have_been_damaged(log.broker, log.tp);
    // A read fails if its log is moved or truncated meanwhile, or if a follower takes its leader's producer state.
    let may_be_rewritten =
        health.log_rewritten_at(log.broker, log.tp) >= received_at || !log.is_leader() && ledger.now > received_at;
    let may_be_stalled = ledger.setup.has_heavy_load;

    has_kept_role(ledger, log, received_at) && !(may_have_failed || may_be_rewritten || may_be_stalled)
}

/// Returns whether the handlers have found a replica in its present role since a request arrived.
pub(super) fn has_kept_role(ledger: &Ledger, log: ServedLog<'_>, received_at: SimTime) -> bool {
    // A replica reports its role before the handlers can find it.
    let has_new_role = received_at < ledger.health.role_changed_at(log.broker, log.tp) + SECOND;
    has_published_role(ledger, log) && !has_new_role
}

/// Returns whether the broker's metadata has the replica in service, and in the role that it has last reported.
fn has_published_role(ledger: &Ledger, log: ServedLog<'_>) -> bool {
    let image = ledger.metadata.published_by(log.broker);
    let Some(state) = image.partition(log.tp) else { return false };
    state.replicas.contains(&log.broker)
        && state.leader_epoch == log.leader_epoch
        && (state.leader == Some(log.broker)) == log.is_leader()
        && image.is_active(log.broker)
        && image.is_online(state, log.broker)
}
