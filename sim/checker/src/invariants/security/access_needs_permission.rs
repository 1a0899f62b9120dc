//! Pure. A client without a permission receives no record, learns nothing and changes nothing. A permission that is
//! revoked, or a user that is deleted, counts from the next request to each broker that has applied the change. A fetch
//! that is already waiting gets no record that is appended afterwards. A list has only the resources that the client
//! may describe.
//!
//! A denied Produce must not be written either, which `rejected_records_are_never_read` checks.
//!
//! Source: `StandardAuthorizerData`, `KafkaApis`, `ControllerApis`; KIP-11, KIP-590, KIP-801.
//!
//! Only the requests of the `tenant` workload are checked. A request may succeed if its user had the permission at any
//! moment while it was under way.

use crate::{
    event::{TenantEvent, TenantReply},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};
use broker_events::ReplicaEvent;
use collections::SortedSet;
use groups::record::Record as GroupRecord;
use metadata::record::Record;

/// Compares each response that a tenant gets, and each change that it causes, with the reference model.
pub const INVARIANT: Invariant = Invariant {
    name: "access_needs_permission",
    description: "a client without a permission receives no record and changes nothing",
    ..Invariant::stateful::<AccessNeedsPermission>(&[EventKind::Tenant, EventKind::Controller, EventKind::Replica])
};

#[derive(Default)]
struct AccessNeedsPermission {
    /// The requests that have changed the metadata or committed an offset.
    performed: SortedSet<u64>,
}

/// Returns the number in the place of a record where a tenant puts the id of its request.
fn request_id(record: &Record) -> Option<u64> {
    match record {
        Record::AccessControlEntry { acl } => acl.resource_name.parse().ok(),
        Record::ClientQuota { entity, .. } => entity.user.as_ref()?.as_ref()?.parse().ok(),
        Record::Config { value, .. } => value.as_ref()?.parse().ok(),
        Record::UserScramCredential { user, .. } => user.parse().ok(),
        _ => None,
    }
}

/// Returns the first offset that an event commits. A tenant commits the id of its request.
fn committed_offset(event: AnyEvent<'_>) -> Option<u64> {
    let AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) = event else { return None };
    records.iter().find_map(|record| match record {
        GroupRecord::Offset { value: Some(value), .. } => value.offset.0.try_into().ok(),
        _ => None,
    })
}

impl Check for AccessNeedsPermission {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let changed = ledger.metadata.new_record.as_ref().and_then(|(_, record, _)| request_id(record));
        let changed = changed.or_else(|| committed_offset(observed.event));
        let id = match observed.event {
            AnyEvent::Tenant(TenantEvent { request, reply: Some(_) }) => Some(request.id),
            _ => changed,
        };
        let Some(sent) = id.and_then(|id| ledger.access.request(id)) else { return Ok(()) };
        self.performed.extend(changed);
        let request = &sent.request;
        if let Some(TenantReply::Listed(names)) = &sent.reply
            && let Some(name) = names.iter().find(|name| !ledger.access.may_list(sent, name))
        {
            return fail!(Cluster, "{request} listed '{name}', which the user could not describe during the request");
        }
        let effect = match (&sent.reply, self.performed.contains(&request.id)) {
            (Some(TenantReply::Denied), true) => return fail!(Cluster, "{request} was denied, but made its change"),
            (_, true) => "made its change",
            (Some(TenantReply::Records(..)), false) => "returned records",
            (Some(TenantReply::Allowed | TenantReply::Admitted | TenantReply::Listed(_)), false) => "was allowed",
            (Some(TenantReply::Denied | TenantReply::Unknown) | None, false) => return Ok(()),
        };
        match ledger.access.may_allow(sent) {
            true => Ok(()),
            false => {
                fail!(Cluster, "{request} {effect}, but the user had no permission at any time during the request")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        access::allow,
        invariants::fixture::{Fixture, assert_violation, orders, read_acl},
    };
    use protocol::{
        acl::{AclOperation, ResourceType},
        ids::Offset,
    };
    use storage::event::AppendOrigin;

    fn granted() -> Fixture {
        let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 0, AppendOrigin::Leader);
        fixture.broker_applies(Record::AccessControlEntry { acl: read_acl() })
    }

    fn revocation() -> Record {
        Record::RemoveAccessControlEntry { acl: read_acl() }
    }

    #[test]
    fn check_fails_when_request_is_allowed_after_its_broker_applied_revocation() {
        let fetch = |fixture: Fixture| fixture.tenant("Fetch", None).tenant("Fetch", Some(TenantReply::Allowed));
        assert_eq!(fetch(granted()).verdict, Ok(()));
        assert_eq!(fetch(granted().record(revocation())).verdict, Ok(()), "only the controller has applied it");
        assert_violation(
            fetch(granted().broker_applies(revocation())).verdict,
            "was allowed, but the user had no permission",
        );
    }

    #[test]
    fn check_fails_when_waiting_fetch_returns_record_appended_after_revocation() {
        let verdict = |last| {
            let waiting = granted().tenant("Fetch", None).broker_applies(revocation());
            let reply = TenantReply::Records(orders(), Offset(last));
            waiting.append(1, 1, 0, 0, AppendOrigin::Leader).tenant("Fetch", Some(reply)).verdict
        };
        assert_eq!(verdict(0), Ok(()));
        assert_violation(verdict(1), "returned records, but the user had no permission");
    }

    #[test]
    fn check_fails_when_response_lists_topic_that_user_may_not_describe() {
        let verdict = |name: &str| {
            let reply = TenantReply::Listed(vec![name.into()]);
            granted().tenant("Metadata of all topics", None).tenant("Metadata of all topics", Some(reply)).verdict
        };
        assert_eq!(verdict("orders"), Ok(()));
        assert_violation(verdict("payments"), "listed 'payments'");
    }

    #[test]
    fn check_fails_when_request_is_allowed_without_its_second_permission() {
        let verdict = |reply| {
            let acl = allow("alice", AclOperation::Read, ResourceType::Group, "readers");
            let fixture = Fixture::new(INVARIANT);
            let sent = fixture.broker_applies(Record::AccessControlEntry { acl }).tenant("OffsetCommit", None);
            sent.tenant("OffsetCommit", Some(reply)).verdict
        };
        assert_eq!(verdict(TenantReply::Admitted), Ok(()));
        assert_violation(verdict(TenantReply::Allowed), "was allowed, but the user had no permission");
    }

    #[test]
    fn check_fails_when_unauthorized_or_denied_request_changes_metadata() {
        let create = |acl| Record::AccessControlEntry { acl };
        let change = || create(allow("none", AclOperation::Read, ResourceType::Group, "1"));
        assert_violation(
            granted().tenant("CreateAcls", None).record(change()).verdict,
            "made its change, but the user had no permission",
        );

        let alter = allow("alice", AclOperation::Alter, ResourceType::Cluster, "kafka-cluster");
        let performed = granted().record(create(alter)).tenant("CreateAcls", None).record(change());
        assert_eq!(performed.verdict, Ok(()));
        assert_violation(
            performed.tenant("CreateAcls", Some(TenantReply::Denied)).verdict,
            "was denied, but made its change",
        );
    }
}
