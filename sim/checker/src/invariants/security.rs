//! Pure. Invariants of request validation and authorization.

use super::Invariant;

mod access_needs_permission;
mod bad_requests_are_rejected;
mod denials_are_justified;

pub(super) const ALL: &[Invariant] =
    &[bad_requests_are_rejected::INVARIANT, access_needs_permission::INVARIANT, denials_are_justified::INVARIANT];
