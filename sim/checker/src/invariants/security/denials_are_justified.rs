//! Pure. A node denies a request only if the client lacks the permission. Clients treat a denial as fatal, so a node
//! must not deny because it has restarted, lags behind as a standby controller, or misreads an ACL. To omit a topic
//! from the list of all topics is also a denial.
//!
//! Source: `StandardAuthorizerData`; KIP-801 (a broker serves clients only once it has loaded the ACLs).
//!
//! Only the requests of the `tenant` workload are checked. A request may be denied if its user lacked the permission at
//! any moment while it was under way.

use crate::{
    event::{TenantEvent, TenantReply},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};

/// Compares each denial that a tenant gets with the reference model.
pub const INVARIANT: Invariant = Invariant {
    name: "denials_are_justified",
    description: "a client that has the permission is not denied",
    ..Invariant::stateless(&[EventKind::Tenant], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Tenant(TenantEvent { request, reply }) = observed.event else { return Ok(()) };
    let Some(sent) = ledger.access.request(request.id) else { return Ok(()) };
    let denial = match reply {
        Some(TenantReply::Denied) if !ledger.access.may_deny(sent) => "was denied".to_owned(),
        Some(TenantReply::Listed(names)) => {
            let mut omitted =
                ledger.metadata.image.topics().filter(|topic| names.iter().all(|name| **name != *topic.name));
            let Some(topic) = omitted.find(|topic| ledger.access.must_list(sent, &topic.name)) else {
                return Ok(());
            };
            format!("omitted '{}'", topic.name)
        }
        _ => return Ok(()),
    };
    fail!(Cluster, "{request} {denial}, but the user had the permission throughout the request")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, read_acl};
    use metadata::record::Record;

    #[test]
    fn check_fails_when_broker_denies_request_after_it_applied_permission() {
        let grant = || Record::AccessControlEntry { acl: read_acl() };
        let denied = |fixture: Fixture, api| fixture.tenant(api, None).tenant(api, Some(TenantReply::Denied)).verdict;
        let new = || Fixture::new(INVARIANT);
        assert_eq!(denied(new().record(grant()), "Fetch"), Ok(()), "only the controller has applied it");
        assert_eq!(denied(new().broker_applies(grant()), "Produce"), Ok(()));
        assert_violation(denied(new().broker_applies(grant()), "Fetch"), "was denied");
        assert_violation(denied(new().broker_applies(grant()), "Metadata"), "was denied");
    }

    #[test]
    fn check_fails_when_list_omits_topic_that_user_may_describe() {
        let verdict = |names| {
            let topic = Record::Topic { name: "orders".into(), topic_id: orders().topic_id };
            let created = Fixture::new(INVARIANT).broker_applies(topic);
            let granted = created.broker_applies(Record::AccessControlEntry { acl: read_acl() });
            let sent = granted.tenant("Metadata of all topics", None);
            sent.tenant("Metadata of all topics", Some(TenantReply::Listed(names))).verdict
        };
        assert_eq!(verdict(vec!["orders".into()]), Ok(()));
        assert_violation(verdict(Vec::new()), "omitted 'orders'");
    }
}
