//! Pure. Invariants of request validation and authorization.

use super::Invariant;

mod access_needs_permission;
mod bad_requests_are_rejected;
mod denials_are_justified;

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(bad_requests_are_rejected::BadRequestsAreRejected),
        Box::new(access_needs_permission::AccessNeedsPermission::default()),
        Box::new(denials_are_justified::DenialsAreJustified),
    ]
}
