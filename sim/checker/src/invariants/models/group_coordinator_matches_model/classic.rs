//! Pure. A classic group, as its coordinator must have it in memory (`ClassicGroup`).
//!
//! The log has only the end of each rebalance, so the model follows each request and timer. It reads a record only when
//! a coordinator loads the group. Any other record must be what [`ClassicGroup::stored`] returns.

mod join;
mod rebalance;
mod requests;

pub(super) use join::JoinFields;
pub(super) use requests::names_protocol;

use super::{
    answers::Generation,
    group::{Identity, member_name},
};
use crate::event::RequestId;
use bytes::Bytes;
use client::consumer::consumer_protocol::decode_subscription;
use collections::{SortedMap, SortedSet};
use groups::{
    classic::CONSUMER,
    ids::{InstanceId, MemberId},
    record::{ClassicGroupValue, ClassicMemberValue},
};
use protocol::error_code::ErrorCode;
use std::{fmt, sync::Arc};

/// The names of the protocols that a member supports, in the order of its preference, each with its metadata.
pub(super) type Protocols = Vec<(String, Bytes)>;

/// The state of a classic group, by Kafka's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

#[derive(Clone, Default)]
pub(super) struct ClassicMember {
    pub instance: Option<InstanceId>,
    pub session_timeout_ms: u64,
    pub rebalance_timeout_ms: u64,
    pub protocols: Protocols,
    pub assignment: Bytes,
    /// The result of [`name_bytes`].
    pub name_bytes: usize,
    /// Whether its first JoinGroup still waits.
    pub is_new: bool,
    /// Its JoinGroup that waits for the other members.
    pub join: Option<RequestId>,
    /// Its SyncGroup that waits for the leader.
    pub sync: Option<RequestId>,
}

/// The delay in which a group that was empty waits for further members (KIP-134).
#[derive(Clone, Copy)]
struct InitialDelay {
    /// The length of the current period.
    period_ms: u64,
    /// The time for further periods.
    remaining_ms: u64,
    has_new_member: bool,
}

#[derive(Clone, Default)]
pub(super) struct ClassicGroup {
    pub phase: Phase,
    pub generation: i32,
    /// That of the members, or of the last ones. It is empty if the group has had none.
    pub protocol_type: String,
    /// The protocol of this generation.
    pub protocol: Option<String>,
    pub leader: Option<MemberId>,
    pub members: SortedMap<MemberId, ClassicMember>,
    /// The requests that have got `MEMBER_ID_REQUIRED`, each with the id once its response has shown it.
    pub pending: SortedMap<RequestId, Option<MemberId>>,
    /// The members whose SyncGroup of this generation is missing.
    unsynced: SortedSet<MemberId>,
    initial_delay: Option<InitialDelay>,
    /// The topics of this generation's members, if they are known.
    subscribed: Option<SortedSet<Arc<str>>>,
}

/// The fields of a classic group's record that decide what the next coordinator does.
#[derive(Debug, PartialEq)]
pub(super) struct StoredGroup {
    generation: i32,
    protocol_type: String,
    protocol: Option<String>,
    pub leader: Option<MemberId>,
    members: SortedMap<MemberId, StoredMember>,
}

#[derive(Debug, PartialEq)]
struct StoredMember {
    instance: Option<InstanceId>,
    session_timeout_ms: u64,
    rebalance_timeout_ms: u64,
    subscription: Bytes,
    assignment: Bytes,
}

/// Converts a timeout of a request or a record.
pub(super) fn millis(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}

/// Returns the room that a member needs in its group's record, apart from its protocols and its assignment.
pub(super) fn name_bytes(client_id: &str, host: &str, instance: Option<&str>) -> usize {
    100 + 2 * (client_id.len() + instance.map_or(0, str::len)) + host.len()
}

/// Returns the topics in a consumer's metadata, unless that is malformed.
pub(super) fn topics_in(metadata: &Bytes) -> Option<SortedSet<Arc<str>>> {
    Some(decode_subscription(metadata).ok()?.topics)
}

impl ClassicMember {
    fn loaded(value: &ClassicMemberValue, protocol: &str) -> Self {
        Self {
            instance: value.instance.clone(),
            session_timeout_ms: millis(value.session_timeout_ms),
            rebalance_timeout_ms: millis(value.rebalance_timeout_ms),
            protocols: vec![(protocol.to_owned(), value.subscription.clone())],
            assignment: value.assignment.clone(),
            name_bytes: name_bytes(&value.client_id, &value.client_host, value.instance.as_deref()),
            ..Self::default()
        }
    }

    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| metadata)
    }

    /// Returns the room that the member needs in its group's record, apart from its assignment.
    pub fn record_bytes(&self) -> usize {
        let protocols = self.protocols.iter().map(|(name, metadata)| name.len() + metadata.len());
        self.name_bytes + protocols.sum::<usize>()
    }

    fn is_waiting(&self) -> bool {
        self.join.is_some() || self.sync.is_some()
    }
}

/// Creation.
impl ClassicGroup {
    /// Returns the group that a record describes (`GroupMetadataManager.replay`).
    pub fn loaded(record: &ClassicGroupValue) -> Self {
        let protocol = record.protocol.as_deref().unwrap_or_default();
        let members = record.members.iter().map(|value| (value.member.clone(), ClassicMember::loaded(value, protocol)));
        let mut group = Self::stable(record.generation.0, &record.protocol_type, members.collect());
        if record.leader.as_ref().is_some_and(|leader| group.members.contains_key(leader)) {
            group.leader.clone_from(&record.leader);
        }
        group
    }

    /// Returns a group that does not rebalance, and is led by its first member.
    pub fn stable(generation: i32, protocol_type: &str, members: SortedMap<MemberId, ClassicMember>) -> Self {
        let mut group = Self {
            phase: if members.is_empty() { Phase::Empty } else { Phase::Stable },
            generation,
            protocol_type: protocol_type.to_owned(),
            leader: members.keys().next().cloned(),
            members,
            ..Self::default()
        };
        group.adopt_protocol();
        group
    }

    fn adopt_protocol(&mut self) {
        self.protocol = self.select_protocol().map(str::to_owned);
        self.subscribed = self.subscribed_topics();
    }

    fn subscribed_topics(&self) -> Option<SortedSet<Arc<str>>> {
        if self.protocol_type != CONSUMER {
            return None;
        }
        let mut topics = SortedSet::new();
        for member in self.members.values() {
            topics.extend(topics_in(&self.metadata_of(member))?);
        }
        Some(topics)
    }
}

/// Questions.
impl ClassicGroup {
    /// Returns whether the group exists even without a record.
    pub fn is_in_use(&self) -> bool {
        self.phase != Phase::Empty || !self.pending.is_empty()
    }

    /// Returns whether the group is as if it did not exist.
    pub fn is_blank(&self) -> bool {
        !self.is_in_use() && self.generation == 0 && self.protocol_type.is_empty()
    }

    /// Returns whether a member of this generation may read a topic (`ClassicGroup.isSubscribedToTopic`).
    pub fn is_subscribed(&self, topic: &str) -> bool {
        self.subscribed.as_ref().map_or(self.protocol_type == CONSUMER, |topics| topics.contains(topic))
    }

    pub fn instance_owner(&self, instance: Option<&str>) -> Option<&MemberId> {
        let instance = instance?;
        let (owner, _) = self.members.iter().find(|(_, member)| member.instance.as_deref() == Some(instance))?;
        Some(owner)
    }

    /// Checks the sender's ids (`ClassicGroup.validateMember`).
    pub fn validate(&self, sender: Identity<'_>) -> ErrorCode {
        match self.members.get(sender.member) {
            Some(member) if member.instance.as_deref() == sender.instance => ErrorCode::None,
            member => sender.validate(member.is_some(), self.instance_owner(sender.instance).map(|owner| &**owner)),
        }
    }

    /// Checks the sender's ids, and then its generation.
    pub fn identify(&self, sender: Identity<'_>) -> ErrorCode {
        match self.validate(sender) {
            ErrorCode::None if sender.epoch != self.generation => ErrorCode::IllegalGeneration,
            result => result,
        }
    }

    /// Returns a member's metadata for the protocol of this generation.
    pub fn metadata_of(&self, member: &ClassicMember) -> Bytes {
        self.protocol.as_deref().and_then(|protocol| member.metadata(protocol)).cloned().unwrap_or_default()
    }

    pub fn all_support(&self, protocol: &str, except: Option<&MemberId>) -> bool {
        self.members.iter().all(|(id, member)| Some(id) == except || member.metadata(protocol).is_some())
    }

    /// Returns the protocol that most members prefer among those that all support (`ClassicGroup.selectProtocol`).
    fn select_protocol(&self) -> Option<&str> {
        let names = self.members.values().next()?.protocols.iter().map(|(name, _)| name.as_str());
        let candidates = names.filter(|name| self.all_support(name, None));
        let mut votes: SortedMap<&str, usize> = candidates.map(|name| (name, 0)).collect();
        for member in self.members.values() {
            let (choice, _) = member.protocols.iter().find(|(name, _)| votes.contains_key(name.as_str()))?;
            *votes.entry(choice).or_default() += 1;
        }

        // Of equal maxima, this returns the last.
        let (winner, _) = votes.into_iter().rev().max_by_key(|(_, count)| *count)?;
        Some(winner)
    }

    fn joining(&self) -> usize {
        self.members.values().filter(|member| member.join.is_some()).count()
    }

    fn has_all_joined(&self) -> bool {
        self.pending.is_empty() && self.members.values().all(|member| member.join.is_some())
    }

    fn rebalance_timeout_ms(&self) -> u64 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0)
    }

    fn is_leader(&self, member: &MemberId) -> bool {
        self.leader.as_ref() == Some(member)
    }

    fn pending_request(&self, member: &str) -> Option<RequestId> {
        self.pending.iter().find(|(_, id)| id.as_deref() == Some(member)).map(|(request, _)| *request)
    }

    /// Returns this generation as a member sees it. Only the leader gets the list of members.
    pub fn generation_for(&self, id: &MemberId) -> Generation {
        let mut members = Vec::new();
        if self.is_leader(id) {
            for (id, member) in &self.members {
                members.push((id.clone(), member.instance.clone(), self.metadata_of(member)));
            }
        }
        Generation {
            number: self.generation,
            member: id.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            members,
            skips_assignment: false,
        }
    }

    pub fn stored(&self) -> StoredGroup {
        let stored = |member: &ClassicMember| StoredMember {
            instance: member.instance.clone(),
            session_timeout_ms: member.session_timeout_ms,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            subscription: self.metadata_of(member),
            assignment: member.assignment.clone(),
        };
        StoredGroup {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: self.members.iter().map(|(id, member)| (id.clone(), stored(member))).collect(),
        }
    }
}

impl StoredGroup {
    pub fn of(record: &ClassicGroupValue) -> Self {
        Self {
            protocol: record.protocol.clone(),
            leader: record.leader.clone(),
            ..ClassicGroup::loaded(record).stored()
        }
    }
}

impl fmt::Display for ClassicGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a classic group in generation {} ({:?})", self.generation, self.phase)?;
        for (id, member) in &self.members {
            let state = if member.join.is_some() { ", which has joined" } else { "" };
            write!(f, ", with {}{state}", member_name(id, member.instance.as_deref()))?;
        }
        if !self.pending.is_empty() {
            write!(f, ", and with {} pending members", self.pending.len())?;
        }
        Ok(())
    }
}
