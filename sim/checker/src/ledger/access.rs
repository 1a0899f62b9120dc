//! Pure. Every version of the ACLs and users, and the versions with which each request of a tenant may be authorized.
//!
//! The oldest such version is the one that the authorizing node had applied when the tenant sent the request. A revoked
//! permission therefore holds from the next request to that node. The newest is the latest committed one.
//!
//! A reference model sees a request where the broker receives it, so it knows the one version that applies.

use super::{MetadataHistory, Nodes, ServedRequest};
use crate::{
    access::{AccessRules, client_address, requests::AclNeed},
    event::{
        ClusterEvent, FIRST_CLIENT, TenantEvent, TenantReply, TenantRequest,
        observed::{AnyEvent, ObservedEvent},
    },
};
use collections::{SortedMap, SortedSet};
use metadata::event::ControllerEvent;
use metadata::record::Record;
use protocol::{
    acl::{AclOperation, ResourceType},
    ids::{BrokerId, MetadataOffset, Offset, TopicPartition},
};
use std::net::IpAddr;
use storage::event::LogEvent;

/// The history of permissions in a secured run.
#[derive(Default)]
pub struct AccessHistory {
    /// Whether the nodes have an authorizer.
    pub is_enforced: bool,
    /// `allow.everyone.if.no.acl.found`
    pub allows_unprotected: bool,
    /// The rules, by the first image offset at which they apply.
    versions: SortedMap<MetadataOffset, AccessRules>,
    /// The offset of the latest creation of each topic, by name.
    topics: SortedMap<String, MetadataOffset>,
    /// Every request so far, by id.
    requests: SortedMap<u64, SentRequest>,
    /// The requests that have no reply yet.
    pending: SortedSet<u64>,
    /// The controllers that consider themselves active. A deposed one may not have noticed yet.
    active: SortedSet<BrokerId>,
}

/// A tenant's request, with what is known about when it was authorized.
pub struct SentRequest {
    /// The request itself.
    pub request: TenantRequest,
    /// The reply, once there is one.
    pub reply: Option<TenantReply>,
    host: IpAddr,
    /// The oldest image with which the request may have been authorized.
    since: MetadataOffset,
    /// The same for the broker. It differs for a forwarded request.
    broker_since: MetadataOffset,
    /// While the request is pending: the log end offsets of its broker at the start, and each later append with the
    /// broker's image at that time.
    log_ends: SortedMap<TopicPartition, Offset>,
    appends: Vec<(TopicPartition, Offset, MetadataOffset)>,
}

impl AccessHistory {
    /// Returns the request with this id.
    pub fn request(&self, id: u64) -> Option<&SentRequest> {
        self.requests.get(&id)
    }

    /// Returns whether the sender of a request to a broker may describe a resource. A response that lists resources
    /// omits exactly those that it may not.
    pub fn may_describe(&self, served: &ServedRequest, kind: ResourceType, name: &str) -> bool {
        if !self.is_enforced {
            return true;
        }
        let without_acls = AccessRules { allows_unprotected: self.allows_unprotected, ..AccessRules::default() };
        let rules = self.since(served.image_on_arrival).next().unwrap_or(&without_acls);
        rules.allows(served.principal.name(), served.peer.ip(), (AclOperation::Describe, kind, Some(name)))
    }

    /// Returns whether the request's user existed, and had each permission that the reply implies, at some time during
    /// the request.
    pub fn may_allow(&self, sent: &SentRequest) -> bool {
        let request = &sent.request;
        let checked = if sent.reply == Some(TenantReply::Admitted) { 1 } else { usize::MAX };
        let had = |need: &AclNeed| self.states(sent, *need, request.name_of(need.1)).any(|is_allowed| is_allowed);
        // The broker ends a deleted user's session, also if the controller authorizes the request.
        self.since(sent.broker_since).any(|rules| rules.has_user(request.user))
            && request.api.needs.iter().take(checked).all(had)
    }

    /// Returns whether the request's user lacked one of its permissions at some time during the request.
    pub fn may_deny(&self, sent: &SentRequest) -> bool {
        let lacked =
            |need: &AclNeed| !self.states(sent, *need, sent.request.name_of(need.1)).all(|is_allowed| is_allowed);
        sent.request.api.needs.iter().any(lacked)
    }

    /// Returns whether the request's user could describe the listed resource `name` at some time during the request.
    pub fn may_list(&self, sent: &SentRequest, name: &str) -> bool {
        let may_describe = |of| self.states(sent, (AclOperation::Describe, of), name).any(|is_allowed| is_allowed);
        sent.request.api.list.is_some_and(|list| may_describe(list.of))
    }

    /// Returns whether the response must list the topic `name`, which exists now: the broker knew it, and the user
    /// could describe it throughout the request.
    pub fn must_list(&self, sent: &SentRequest, name: &str) -> bool {
        let may_describe = |of| self.states(sent, (AclOperation::Describe, of), name).all(|is_allowed| is_allowed);
        self.topics.get(name).is_some_and(|created| *created < sent.broker_since)
            && sent.request.api.list.is_some_and(|list| list.has_all_topics && may_describe(list.of))
    }

    /// Returns, for each version of the rules during a request, whether it satisfies a need for the resource `name`.
    fn states(&self, sent: &SentRequest, need: AclNeed, name: &str) -> impl Iterator<Item = bool> {
        let user = sent.request.user;
        let permissions = sent.request.satisfying(need, name);
        self.since(sent.since).map(move |rules| permissions.iter().any(|one| rules.allows(user, sent.host, *one)))
    }

    fn since(&self, oldest: MetadataOffset) -> impl Iterator<Item = &AccessRules> {
        let first = self.versions.range(..=oldest).next_back().map_or(oldest, |(offset, _)| *offset);
        self.versions.range(first..).map(|(_, rules)| rules)
    }

    pub(super) fn apply(&mut self, offset: MetadataOffset, record: &Record) {
        let allows_unprotected = self.allows_unprotected;
        if self.versions.is_empty() {
            self.versions.insert(MetadataOffset(0), AccessRules { allows_unprotected, ..AccessRules::default() });
        }
        let latest = || self.versions.values().next_back().cloned().unwrap_or_default();
        let mut rules;
        match record {
            Record::AccessControlEntry { acl } => {
                rules = latest();
                rules.acls.insert(acl.clone());
            }
            Record::RemoveAccessControlEntry { acl } => {
                rules = latest();
                rules.acls.remove(acl);
            }
            Record::UserScramCredential { user, credential, .. } => {
                rules = latest();
                rules.scram_users.remove(user);
                rules.scram_users.extend(credential.as_ref().map(|_| user.clone()));
            }
            Record::Topic { name, .. } => {
                self.topics.insert(name.clone(), offset);
                return;
            }
            _ => return,
        }
        self.versions.insert(offset.next(), rules);
    }

    fn each_pending(&mut self, mut update: impl FnMut(&mut SentRequest)) {
        for id in &self.pending {
            update(self.requests.get_mut(id).expect("a pending request has been sent"));
        }
    }

    pub(super) fn observe(&mut self, observed: &ObservedEvent<'_>, metadata: &MetadataHistory, nodes: &Nodes) {
        let node = observed.broker;
        match observed.event {
            AnyEvent::Tenant(TenantEvent { request, reply: None }) => self.tenant_sent(node, request, metadata, nodes),
            AnyEvent::Tenant(TenantEvent { request, reply: Some(reply) }) => {
                self.pending.remove(&request.id);
                self.requests.get_mut(&request.id).into_iter().for_each(|sent| sent.complete(reply));
            }
            AnyEvent::Log(LogEvent::Appended { partition, last_offset, .. }) if !self.pending.is_empty() => {
                let append = (*partition, *last_offset, metadata.applied_by(node, false));
                self.each_pending(|sent| sent.appends.extend((sent.request.broker == node).then_some(append)));
            }
            AnyEvent::Controller(ControllerEvent::Activated { .. }) => {
                let applied = metadata.applied_by(node, true);
                self.active.insert(node);
                self.each_pending(|sent| {
                    sent.since = if sent.request.api.is_forwarded() { sent.since.min(applied) } else { sent.since };
                });
            }
            AnyEvent::Controller(ControllerEvent::Resigned { .. }) => drop(self.active.remove(&node)),
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) => {
                self.active.remove(&BrokerId(*broker));
            }
            _ => {}
        }
    }

    fn tenant_sent(&mut self, client: BrokerId, request: &TenantRequest, metadata: &MetadataHistory, nodes: &Nodes) {
        let broker_since = metadata.applied_by(request.broker, false);
        let since = match request.api.is_forwarded() {
            true => self.active.iter().map(|id| metadata.applied_by(*id, true)).fold(metadata.image.offset(), Ord::min),
            false => broker_since,
        };
        let replicas = nodes.get(request.broker).into_iter().flat_map(|node| &node.replicas);
        let sent = SentRequest {
            request: request.clone(),
            reply: None,
            host: client_address(client.0 - FIRST_CLIENT),
            since,
            broker_since,
            log_ends: replicas.map(|(tp, replica)| (*tp, replica.log_end_offset)).collect(),
            appends: Vec::new(),
        };
        self.pending.insert(request.id);
        self.requests.insert(request.id, sent);
    }
}

impl SentRequest {
    fn complete(&mut self, reply: &TenantReply) {
        let log_ends = std::mem::take(&mut self.log_ends);
        let appends = std::mem::take(&mut self.appends);
        self.reply = Some(reply.clone());
        // A fetch that waited must still have had its permission when the broker appended the record.
        if let TenantReply::Records(tp, last) = *reply
            && log_ends.get(&tp).is_some_and(|end| last >= *end)
            && let Some((_, _, applied)) = appends.iter().find(|(to, end, _)| *to == tp && *end >= last)
        {
            self.since = self.since.max(*applied);
            self.broker_since = self.since;
        }
    }
}
