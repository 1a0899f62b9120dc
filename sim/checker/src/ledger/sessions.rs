//! Pure. What the requests of well-behaved clients say about them: how many of each API they have sent, and when each
//! group member last spoke. It also notes when a full group has removed a member, which may never get that response.

use super::{Health, RunSetup};
use crate::{
    event::{Entry, Exchange},
    time::SimTime,
};
use broker_events::GroupOperationEvent;
use client::connection::RequestStage;
use collections::SortedMap;
use groups::decision::{Decision, RemovalReason};
use metadata::config::{broker_keys, group_keys};
use metadata::image::Image;
use metadata::record::{ConfigResource, Record};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{BrokerId, TopicPartition},
};
use std::time::Duration;

/// The APIs that name a member of a group, and may extend its session.
const MEMBER_APIS: [ApiKey; 7] = [
    api::JOIN_GROUP,
    api::SYNC_GROUP,
    api::HEARTBEAT,
    api::LEAVE_GROUP,
    api::CONSUMER_GROUP_HEARTBEAT,
    api::OFFSET_COMMIT,
    api::TXN_OFFSET_COMMIT,
];

/// The number of requests or responses of one API, and the client of the latest.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessageCount {
    /// The number of messages.
    pub count: u64,
    /// The host of the latest.
    pub client: Option<BrokerId>,
}

/// A group member, as its own requests show it.
#[derive(Clone, Debug, Default)]
pub struct MemberSession {
    /// The host of its client.
    pub client: Option<BrokerId>,
    /// When a request or a response first named it.
    pub appeared_at: SimTime,
    /// When it last sent a request, or got the response to a JoinGroup or SyncGroup.
    pub spoke_at: SimTime,
    /// Whether its last JoinGroup or SyncGroup has no response yet. Its session does not expire meanwhile.
    pub is_waiting: bool,
    /// When it sent the last heartbeat that got no error.
    pub confirmed_at: Option<SimTime>,
    /// The broker that answered it. A deposed coordinator renews no session at its successor.
    pub confirmed_by: Option<protocol::ids::BrokerId>,
    /// Whether it has asked to leave.
    pub has_left: bool,
    /// When a coordinator last removed it because it rejoined a full group (KIP-389).
    pub displaced_at: Option<SimTime>,
    /// Whether it has a `group.instance.id`.
    pub is_static: bool,
    /// The number of heartbeats with member epoch 0 that have got no response.
    pub unanswered_joins: u32,
    /// When the last such heartbeat was answered, and the member epoch in the response, unless it had an error.
    pub joined: Option<(SimTime, i32)>,
    /// When it last finished joining with member epoch 0, or [`SimTime::NEVER`] while it has not.
    pub joining_until: SimTime,
    /// Whether a JoinGroup of it has been answered.
    pub is_classic: bool,
    /// When it sent the first JoinGroup that no successful SyncGroup has followed.
    pub unsynced_since: Option<SimTime>,
    /// Whether a SyncGroup has ever succeeded. Until then, a classic member may be only in its coordinator's memory.
    pub has_synced: bool,
    /// Whether it has ever given up on a heartbeat, which the coordinator may handle at any later time.
    pub has_abandoned_heartbeat: bool,
    /// Whether it has ever given up on a JoinGroup. If that arrives late, the coordinator waits in vain for a SyncGroup.
    pub has_abandoned_join: bool,
    has_pending_heartbeat: bool,
    /// Each new generation or member epoch that it has received since it last joined with member epoch 0.
    epochs: Vec<ReceivedEpoch>,
}

/// A generation or a member epoch in a response.
#[derive(Clone, Copy, Debug)]
struct ReceivedEpoch {
    /// The number, or `i32::MAX` if the response confirms that the member has left.
    epoch: i32,
    received_at: SimTime,
}

/// The members of a group, and their timeouts.
#[derive(Clone, Debug, Default)]
pub struct GroupSessions {
    /// Every member that the group has had, by member id.
    pub members: SortedMap<String, MemberSession>,
    /// When a member last asked to join or to leave.
    pub changed_at: SimTime,
    /// When a member last got the response to a JoinGroup or SyncGroup.
    pub rebalanced_at: SimTime,
    /// The shortest session or rebalance timeout of any member.
    pub timeout_min: Option<Duration>,
    /// The longest session timeout of any member.
    pub session_timeout: Duration,
    /// The longest rebalance timeout of any member.
    pub rebalance_timeout: Duration,
}

/// The state that the requests of clients imply.
#[derive(Clone, Debug, Default)]
pub struct ClientSessions {
    /// The requests that clients have sent, by API.
    pub requests: SortedMap<ApiKey, MessageCount>,
    /// The responses that clients have received, by API.
    pub responses: SortedMap<ApiKey, MessageCount>,
    /// The groups that have had a member, by group id.
    pub groups: SortedMap<String, GroupSessions>,
}

impl ClientSessions {
    /// Returns whether a response had outdated the generation or member epoch of a request before it was sent.
    pub fn is_outdated(&self, exchange: &Exchange) -> bool {
        let Some(sent) = exchange.generation().filter(|sent| *sent > 0) else { return false };
        let Some((group, id)) = exchange.subject().group.zip(exchange.member()) else { return false };
        let Some(member) = self.member(group, id) else { return false };
        member.epochs.iter().any(|known| known.received_at <= exchange.sent_at && known.epoch > sent)
    }

    /// Returns a member, if it has sent a request.
    pub fn member(&self, group: &str, member: &str) -> Option<&MemberSession> {
        self.groups.get(group)?.members.get(member)
    }

    /// Follows a metadata record, which may set the session timeout of a group.
    pub(super) fn apply(&mut self, record: &Record) {
        if let Record::Config { resource: ConfigResource::Group(group), name, value } = record
            && name == group_keys::CONSUMER_SESSION_TIMEOUT_MS.name()
        {
            let group = self.groups.entry(group.clone()).or_default();
            if let Some(timeout_ms) = value.as_deref().and_then(|value| value.parse().ok()) {
                group.add_session_timeout(Duration::from_millis(timeout_ms));
            }
        }
    }

    /// Follows the removals from full groups, which `group_coordinator_matches_model` judges.
    pub(super) fn group_operation(&mut self, event: &GroupOperationEvent, now: SimTime) {
        let GroupOperationEvent::Ended { decisions, .. } = event else { return };
        for decision in decisions {
            if let Decision::MemberRemoved { member, reason: RemovalReason::GroupFull { .. } } = &decision.what
                && let Some(group) = self.groups.get_mut(&*decision.group)
                && let Some(session) = group.members.get_mut(&*member.id)
            {
                session.displaced_at = Some(now);
            }
        }
    }

    pub(super) fn observe(
        &mut self,
        client: BrokerId,
        exchange: &Exchange,
        setup: &RunSetup,
        health: &Health,
        now: SimTime,
    ) {
        let counts = match exchange.stage() {
            RequestStage::Sent => &mut self.requests,
            RequestStage::Answered(_) => &mut self.responses,
            RequestStage::TimedOut => return,
        };
        let messages = counts.entry(exchange.api.key).or_default();
        *messages = MessageCount { count: messages.count + 1, client: Some(client) };
        if !exchange.is(&MEMBER_APIS) {
            return;
        }
        let assigned = exchange.response().and_then(|response| response.find_text(&["member_id"]));
        let member = exchange.member().or(assigned);
        if member.is_none() && !exchange.is(&[api::JOIN_GROUP, api::LEAVE_GROUP]) {
            return;
        }
        let session_timeouts = (exchange.generation() == Some(0))
            .then(|| setup.property_range(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS));
        let group = self.groups.entry(exchange.request().text("group_id").to_owned()).or_default();
        let epoch = exchange.generation().filter(|_| exchange.is(&[api::CONSUMER_GROUP_HEARTBEAT]));
        if exchange.is(&[api::JOIN_GROUP]) {
            let timeout_ms = exchange.request().number("session_timeout_ms").unsigned_abs();
            group.on_join(Duration::from_millis(timeout_ms), exchange);
        } else if epoch == Some(0) {
            group.on_join(health.timeout(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS), exchange);
            // The brokers may have different values.
            session_timeouts.into_iter().for_each(|(shortest, _)| group.add_session_timeout(shortest));
        }
        if exchange.is(&[api::JOIN_GROUP, api::LEAVE_GROUP]) || epoch.is_some_and(|epoch| epoch <= 0) {
            group.changed_at = now;
        }
        if exchange.is(&[api::JOIN_GROUP, api::SYNC_GROUP]) && exchange.response().is_some() {
            group.rebalanced_at = now;
        }
        if let Some(member) = member {
            let new = || MemberSession { appeared_at: now, ..MemberSession::default() };
            let session = group.members.entry(member.to_owned()).or_insert_with(new);
            session.client = Some(client);
            session.observe(exchange, now);
            session.track_epoch(exchange, now);
        }
    }
}

impl GroupSessions {
    pub(super) fn add_session_timeout(&mut self, timeout: Duration) {
        self.session_timeout = self.session_timeout.max(timeout);
        self.timeout_min = Some(self.timeout_min.unwrap_or(Duration::MAX).min(timeout));
    }

    fn on_join(&mut self, session_timeout: Duration, exchange: &Exchange) {
        let rebalance_timeout = Duration::from_millis(exchange.request().number("rebalance_timeout_ms").unsigned_abs());
        self.add_session_timeout(session_timeout);
        self.rebalance_timeout = self.rebalance_timeout.max(rebalance_timeout);
        self.timeout_min = self.timeout_min.min(Some(rebalance_timeout));
    }
}

impl MemberSession {
    /// Returns whether it has completed the rebalance of this generation, and has neither joined nor left since.
    pub fn is_settled_in(&self, generation: i32) -> bool {
        let is_changing = self.is_waiting || self.unsynced_since.is_some() || self.has_abandoned_join || self.has_left;
        !is_changing && self.epochs.last().is_some_and(|last| last.epoch == generation)
    }

    fn track_epoch(&mut self, exchange: &Exchange, now: SimTime) {
        if exchange.generation() == Some(0) {
            self.epochs.clear();
        }
        let epoch = match exchange.response().map(|response| response.find_number(&["generation_id", "member_epoch"])) {
            Some(Some(epoch @ 1..)) => epoch as i32,
            Some(Some(_)) if exchange.generation().is_some_and(|sent| sent < 0) => i32::MAX,
            Some(None) if exchange.is(&[api::LEAVE_GROUP]) => i32::MAX,
            _ => return,
        };
        let is_new = self.epochs.last().is_none_or(|last| last.epoch != epoch);
        if is_new && exchange.errors().is_empty() {
            self.epochs.push(ReceivedEpoch { epoch, received_at: now });
        }
    }

    fn observe(&mut self, exchange: &Exchange, now: SimTime) {
        let is_heartbeat = exchange.is(&[api::HEARTBEAT, api::CONSUMER_GROUP_HEARTBEAT]);
        let is_delayed = exchange.is(&[api::JOIN_GROUP, api::SYNC_GROUP]);
        let epoch = exchange.generation().filter(|_| exchange.is(&[api::CONSUMER_GROUP_HEARTBEAT]));
        self.is_static |= exchange.request().find_text(&["group_instance_id", "instance_id"]).is_some();
        if exchange.response().is_some() && epoch == Some(0) {
            (self.unanswered_joins, self.joined) = (self.unanswered_joins.saturating_sub(1), None);
        }
        if is_heartbeat {
            let is_sent = exchange.response().is_none();
            self.has_abandoned_heartbeat |= std::mem::replace(&mut self.has_pending_heartbeat, is_sent) && is_sent;
        }
        if exchange.is(&[api::JOIN_GROUP]) && exchange.response().is_some() {
            self.is_classic = true;
            self.unsynced_since.get_or_insert(exchange.sent_at);
        } else if is_delayed && exchange.response().is_some_and(|response| response.number("error_code") == 0) {
            (self.unsynced_since, self.has_synced) = (None, true);
        }
        match exchange.response() {
            None => {
                self.spoke_at = now;
                self.has_abandoned_join |= self.is_waiting && exchange.is(&[api::JOIN_GROUP]);
                self.is_waiting |= is_delayed;
                self.has_left |= exchange.is(&[api::LEAVE_GROUP]) || epoch.is_some_and(|epoch| epoch < 0);
                if epoch == Some(0) {
                    (self.unanswered_joins, self.joining_until) = (self.unanswered_joins + 1, SimTime::NEVER);
                }
            }
            Some(_) if is_delayed => (self.spoke_at, self.is_waiting) = (now, false),
            Some(response) if is_heartbeat && response.number("error_code") == i64::from(ErrorCode::None.code()) => {
                (self.confirmed_at, self.confirmed_by) = (Some(exchange.sent_at), Some(exchange.broker));
                if epoch == Some(0) {
                    self.joined = Some((now, response.number("member_epoch") as i32));
                    self.joining_until = now;
                }
            }
            Some(_) => {}
        }
    }
}

impl Entry<'_> {
    /// Returns the partition that this entry refers to, if it exists in `image`.
    pub fn partition_in(&self, image: &Image) -> Option<TopicPartition> {
        let topic_id = self.topic_id.or_else(|| Some(image.topic_by_name(self.topic?)?.id))?;
        Some(TopicPartition { topic_id, partition: self.partition? }).filter(|tp| image.partition(*tp).is_some())
    }
}
