//! Pure. A node denies a request only if the client lacks the permission. Clients treat a denial as fatal, so a node
//! must not deny because it has restarted, lags behind as a standby controller, or misreads an ACL.
//!
//! Source: `StandardAuthorizerData`; KIP-801 (a broker serves clients only once it has loaded the ACLs).

use crate::{
    event::{
        TenantEvent, TenantReply,
        observed::{AnyEvent, EventKinds, ObservedEvent},
    },
    invariants::Invariant,
    ledger::Ledger,
};

/// Compares each denial that a tenant gets with the reference model.
pub struct DenialsAreJustified;

impl Invariant for DenialsAreJustified {
    fn name(&self) -> &'static str {
        "denials_are_justified"
    }

    fn description(&self) -> &'static str {
        "94: a client that has the permission is not denied"
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::TENANT
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let AnyEvent::Tenant(TenantEvent { request, reply: Some(TenantReply::Denied) }) = observed.event else {
            return Ok(());
        };
        match ledger.access.request(request.id).is_some_and(|sent| ledger.access.may_deny(sent)) {
            true => Ok(()),
            false => Err(format!("{request} was denied, but the user had the permission throughout the request")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::TenantApi,
        invariants::fixture::{Fixture, read_acl},
    };
    use metadata::record::Record;

    #[test]
    fn check_fails_when_broker_denies_request_after_it_applied_permission() {
        let grant = || Record::AccessControlEntry { acl: read_acl() };
        let denied =
            |fixture: Fixture<_>, api| fixture.tenant(api, None).tenant(api, Some(TenantReply::Denied)).verdict;
        let new = || Fixture::new(DenialsAreJustified);
        assert!(denied(new().record(grant()), TenantApi::Fetch).is_ok(), "only the controller has applied it");
        assert!(denied(new().broker_applies(grant()), TenantApi::Produce).is_ok());
        assert!(denied(new().broker_applies(grant()), TenantApi::Fetch).is_err());
        assert!(denied(new().broker_applies(grant()), TenantApi::Metadata).is_err());
    }
}
