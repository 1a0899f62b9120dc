//! Pure. A member of a consumer group by KIP-848 (`group.protocol=consumer`): in heartbeats it says what it wants and what it
//! owns, and is told what to read. What it is not to read any more it gives up, says so, and is then told more.
//!
//! The rules are those of `AbstractMembershipManager`, `ConsumerMembershipManager` and `ConsumerHeartbeatRequestManager`. It
//! never calls its user and moves no position: the poller does when it has a [`Duty`]. Heartbeats go on meanwhile. Driven by
//! `group`.
//!
//! ```text
//!             poll            answer          told to read something else
//!   Unjoined ------> Joining -------> Joined ----------------------------> the poller adopts it
//!       ^                             |    ^                                       |
//!       +-- fenced, or not polled ----+    +------ the next heartbeat says so -----+
//! ```

mod responses;

use super::options::ConsumerProtocol;
use super::session::MemberSession;
use super::{
    ConsumerGroupMetadata, Generation, GroupError, Incarnation, LeaveRequest, MemberEpoch, MemberId, Membership,
    MembershipAction, MembershipResponse, RebalanceCallback, SubscriptionMetadata, TopicSubscription, millis_on_wire,
    text,
};
use crate::PartitionName;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, PartitionIndex, TopicId};
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, StrBytes, topic_name};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How often a heartbeat is due before the coordinator has said how often: Kafka's default
/// (`group.consumer.heartbeat.interval.ms`).
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// After so many heartbeats' time without an answer, the coordinator may be gone. By default it waits for nine itself before it
/// gives a member up.
const HEARTBEAT_TIMEOUT_INTERVALS: u32 = 3;

/// Partitions by the identity of their topic, as the coordinator names them. No set is empty.
type Assignment = BTreeMap<TopicId, BTreeSet<PartitionIndex>>;

/// Where a member is on its way (`MemberState`).
#[derive(Clone, Debug, PartialEq, Eq)]
enum MemberState {
    /// It has no subscription.
    Unsubscribed,
    /// It waits for the poller, which may hold partitions that are lost.
    Unjoined,
    /// It is to send its first heartbeat, or has.
    Joining,
    /// It is a member.
    Joined,
    /// It cannot be a member. Until it is polled, or for good.
    Failed(GroupError),
}

/// What the coordinator knows of what may change (`ConsumerHeartbeatRequestManager.SentFields`).
#[derive(Clone, Debug, PartialEq, Eq)]
struct SentFields {
    subscription: TopicSubscription,
    current: Assignment,
}

/// The machine.
#[derive(Debug)]
pub struct ConsumerProtocolMembership {
    session: MemberSession,
    protocol: ConsumerProtocol,
    subscription: TopicSubscription,
    /// Its own for as long as the consumer lives (KIP-1082).
    member_id: MemberId,
    member_epoch: MemberEpoch,
    state: MemberState,
    /// What it reads, by name.
    owned: BTreeSet<PartitionName>,
    /// The same as the coordinator named it. Nothing before the poller has adopted anything in this life.
    current: Option<Assignment>,
    /// What it is to read. Nothing before it has been told in this life.
    target: Option<Assignment>,
    /// What the poller is about to adopt, or has.
    applying: Assignment,
    /// What the topics that it is to read are called.
    names: BTreeMap<TopicId, Arc<str>>,
    /// The metadata was looked into since it was last told what to read.
    metadata_checked: bool,
    /// Nothing when the coordinator is to be told everything: at the beginning, and after an error.
    sent: Option<SentFields>,
    /// A pattern has been sent, so that one has to be taken back.
    has_sent_pattern: bool,
    heartbeat_interval: Duration,
    /// When the last heartbeat was made.
    sent_at: MonotonicMillis,
}

impl ConsumerProtocolMembership {
    /// No member of any group yet.
    ///
    /// # Panics
    /// When there is no member id.
    pub fn new(session: MemberSession, protocol: ConsumerProtocol, member_id: MemberId) -> Self {
        assert!(member_id.is_known(), "a member by KIP-848 brings its own id");
        Self {
            session,
            protocol,
            subscription: TopicSubscription::Topics(BTreeSet::new()),
            member_id,
            member_epoch: MemberEpoch::JOIN,
            state: MemberState::Unsubscribed,
            owned: BTreeSet::new(),
            current: None,
            target: None,
            applying: Assignment::new(),
            names: BTreeMap::new(),
            metadata_checked: false,
            sent: None,
            has_sent_pattern: false,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            sent_at: MonotonicMillis(0),
        }
    }

    /// As much of what it is to read as it knows by name, if that is not what it reads. The rest waits for metadata
    /// (`findResolvableAssignmentAndTriggerMetadataUpdate`).
    fn to_reconcile(&self) -> Option<Assignment> {
        let target = self.target.as_ref().filter(|_| self.state == MemberState::Joined)?;
        if !self.metadata_checked && !self.unresolved_topics().is_empty() {
            // What is known anyway is not waited for in vain.
            return None;
        }
        let resolved = target.iter().filter(|(topic_id, _)| self.names.contains_key(topic_id));
        let resolved: Assignment = resolved.map(|(topic_id, partitions)| (*topic_id, partitions.clone())).collect();
        (self.current.as_ref() != Some(&resolved)).then_some(resolved)
    }

    fn by_name(&self, assignment: &Assignment) -> BTreeSet<PartitionName> {
        let mut resolved = BTreeSet::new();
        for (topic_id, partitions) in assignment {
            let topic = &self.names[topic_id];
            resolved.extend(partitions.iter().map(|index| PartitionName { topic: topic.clone(), partition: *index }));
        }
        resolved
    }

    /// Forgets what the topics are called that it neither reads nor is to read.
    fn prune_names(&mut self) {
        let Self { names, current, target, .. } = self;
        let is_used = |topic_id: &TopicId| current.iter().chain(target.iter()).any(|used| used.contains_key(topic_id));
        names.retain(|topic_id, _| is_used(topic_id));
    }

    /// Whether the coordinator is to hear something before the next heartbeat is due: something that it asked for, or that
    /// its user wants, or everything after an error.
    fn has_changes(&self) -> bool {
        self.sent.as_ref() != Some(&self.fields())
    }

    fn fields(&self) -> SentFields {
        SentFields { subscription: self.subscription.clone(), current: self.current.clone().unwrap_or_default() }
    }

    /// The next heartbeat: with what has changed since the last one, and with everything when it is the first one or the one
    /// before failed. Making it counts as saying it (`HeartbeatState.buildRequestData`).
    fn heartbeat(&mut self) -> ConsumerGroupHeartbeatRequest {
        let fields = self.fields();
        let before = self.sent.replace(fields.clone());
        let mut request = self.base_request(self.member_epoch);
        if before.is_none() {
            let options = self.session.options();
            request.rebalance_timeout_ms = millis_on_wire(options.max_poll_interval);
            request.rack_id = options.rack.as_deref().map(text);
            request.server_assignor = self.protocol.remote_assignor.as_deref().map(text);
        }
        if before.as_ref().is_none_or(|before| before.subscription != fields.subscription) {
            match &fields.subscription {
                TopicSubscription::Topics(topics) => {
                    request.subscribed_topic_names = Some(topics.iter().map(|topic| topic_name(topic)).collect());
                    request.subscribed_topic_regex = self.has_sent_pattern.then(StrBytes::default);
                }
                TopicSubscription::Pattern(pattern) => {
                    request.subscribed_topic_names = Some(Vec::new());
                    request.subscribed_topic_regex = Some(text(pattern));
                    self.has_sent_pattern = true;
                }
            }
        }
        if before.as_ref().is_none_or(|before| before.current != fields.current) {
            let topic = |(topic_id, partitions): (TopicId, BTreeSet<PartitionIndex>)| {
                let partitions = partitions.into_iter().map(|partition| partition.0).collect();
                TopicPartitions::default().with_topic_id(topic_id.0).with_partitions(partitions)
            };
            request.topic_partitions = Some(self.reported().into_iter().map(topic).collect());
        }
        request
    }

    /// What it reads, and what the poller is about to read: the coordinator gives to others at once what a member does not name.
    /// Kafka's client names only what it reads, so that for a moment two may read the same.
    fn reported(&self) -> Assignment {
        let mut reported = self.current.clone().unwrap_or_default();
        for (topic_id, partitions) in &self.applying {
            reported.entry(*topic_id).or_default().extend(partitions);
        }
        reported
    }

    /// What every heartbeat says.
    fn base_request(&self, member_epoch: MemberEpoch) -> ConsumerGroupHeartbeatRequest {
        let options = self.session.options();
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&options.group_id)))
            .with_member_id(text(&self.member_id.0))
            .with_member_epoch(member_epoch.0)
            .with_instance_id(options.instance_id.as_deref().map(text))
            .with_rebalance_timeout_ms(-1)
    }

    /// What a member says when it goes; nothing when it is none. A static one will be back (`leaveGroupEpoch`).
    fn leave_request(&self) -> Option<LeaveRequest> {
        let is_static = self.session.options().instance_id.is_some();
        let member_epoch = if is_static { MemberEpoch::LEAVE_STATIC } else { MemberEpoch::LEAVE };
        matches!(self.state, MemberState::Joining | MemberState::Joined)
            .then(|| LeaveRequest::Consumer(Box::new(self.base_request(member_epoch))))
    }

    /// Begins another life: it joins anew. What it owns is lost; the poller will be told (`transitionToFenced`).
    fn reset(&mut self) {
        self.session.next_incarnation();
        self.member_epoch = MemberEpoch::JOIN;
        self.current = None;
        self.target = None;
        self.applying.clear();
        self.names.clear();
        self.sent = None;
        self.state = if self.owned.is_empty() { MemberState::Joining } else { MemberState::Unjoined };
    }
}

impl Membership for ConsumerProtocolMembership {
    fn session(&self) -> &MemberSession {
        &self.session
    }

    fn session_mut(&mut self) -> &mut MemberSession {
        &mut self.session
    }

    fn owned(&self) -> &BTreeSet<PartitionName> {
        &self.owned
    }

    /// A member's epoch stands where a classic member has its generation, as in `ConsumerGroupMetadata`.
    fn metadata(&self) -> ConsumerGroupMetadata {
        let options = self.session.options();
        let generation = if self.is_stable() { Generation(self.member_epoch.0) } else { Generation::NONE };
        ConsumerGroupMetadata {
            group_id: options.group_id.clone(),
            generation,
            member_id: self.member_id.clone(),
            instance_id: options.instance_id.as_deref().map(Arc::from),
        }
    }

    /// A coordinator tells no more to a member that it has thrown out, or that is behind (`OffsetFetchRequestState`).
    fn offset_fetch_identity(&self) -> Option<(MemberId, MemberEpoch)> {
        self.is_stable().then(|| (self.member_id.clone(), self.member_epoch))
    }

    fn is_subscribed(&self) -> bool {
        self.state != MemberState::Unsubscribed
    }

    /// It may commit in the middle of a reconciliation too.
    fn is_stable(&self) -> bool {
        self.state == MemberState::Joined
    }

    /// Never: whoever joins has lost what it had.
    fn is_joining(&self) -> bool {
        false
    }

    fn heartbeat_timeout(&self) -> Duration {
        self.heartbeat_interval * HEARTBEAT_TIMEOUT_INTERVALS
    }

    fn subscribe(&mut self, subscription: TopicSubscription, now: MonotonicMillis) {
        if matches!(self.state, MemberState::Unsubscribed | MemberState::Failed(_)) {
            self.reset();
            self.state = MemberState::Unjoined;
            self.session.on_poll_end(now);
        }
        self.subscription = subscription;
    }

    /// Nothing comes of it: when partitions are shared anew is the coordinator's to say (`AsyncKafkaConsumer.enforceRebalance`).
    fn request_rejoin(&mut self, reason: &'static str) {
        let _ = reason;
    }

    fn on_metadata_update(&mut self, metadata: &SubscriptionMetadata) {
        if let TopicSubscription::Topics(topics) = &mut self.subscription
            && self.state != MemberState::Unsubscribed
        {
            topics.clone_from(&metadata.topics);
        }
        self.metadata_checked = true;
        let unresolved = self.unresolved_topics();
        let resolved = metadata.names.iter().filter(|(topic_id, _)| unresolved.contains(topic_id));
        self.names.extend(resolved.map(|(topic_id, name)| (*topic_id, name.clone())));
    }

    fn watched_topics(&self) -> BTreeSet<Arc<str>> {
        match &self.subscription {
            TopicSubscription::Topics(topics) => topics.clone(),
            TopicSubscription::Pattern(_) => BTreeSet::new(),
        }
    }

    fn unresolved_topics(&self) -> BTreeSet<TopicId> {
        let target = self.target.iter().flat_map(BTreeMap::keys);
        target.filter(|topic_id| !self.names.contains_key(topic_id)).copied().collect()
    }

    fn poll_error(&mut self) -> Option<GroupError> {
        let MemberState::Failed(error) = &self.state else { return None };
        let error = error.clone();
        if !matches!(error, GroupError::Fenced { .. }) {
            self.state = MemberState::Unjoined;
        }
        Some(error)
    }

    fn has_callback(&self) -> bool {
        match &self.state {
            MemberState::Unjoined => true,
            MemberState::Failed(_) => !self.owned.is_empty(),
            MemberState::Joined => self.to_reconcile().is_some(),
            MemberState::Unsubscribed | MemberState::Joining => false,
        }
    }

    fn next_callback(&mut self) -> Option<RebalanceCallback> {
        match &self.state {
            MemberState::Unjoined => Some(RebalanceCallback::Revoke { partitions: self.owned.clone(), is_lost: true }),
            MemberState::Failed(_) if !self.owned.is_empty() => {
                Some(RebalanceCallback::Revoke { partitions: self.owned.clone(), is_lost: true })
            }
            MemberState::Joined => {
                self.applying = self.to_reconcile()?;
                let assigned = self.by_name(&self.applying);
                let added = assigned.difference(&self.owned).cloned().collect();
                let revoked = self.owned.difference(&assigned).cloned().collect();
                Some(RebalanceCallback::Assign { incarnation: self.session.incarnation(), assigned, added, revoked })
            }
            MemberState::Unsubscribed | MemberState::Joining | MemberState::Failed(_) => None,
        }
    }

    fn on_revoked(&mut self, partitions: &BTreeSet<PartitionName>) {
        self.owned.retain(|partition| !partitions.contains(partition));
        if self.state == MemberState::Unjoined && self.owned.is_empty() {
            self.state = MemberState::Joining;
        }
    }

    /// The coordinator hears of it at once (`ACKNOWLEDGING`). It may have told something else meanwhile, which is the next
    /// duty.
    fn on_assigned(&mut self, incarnation: Incarnation, assigned: &BTreeSet<PartitionName>) {
        match self.state {
            MemberState::Joined if self.session.incarnation() == incarnation => {
                self.owned = assigned.clone();
                self.current = Some(std::mem::take(&mut self.applying));
                self.prune_names();
            }
            MemberState::Unsubscribed => {}
            MemberState::Failed(_) => self.owned = assigned.clone(),
            // The coordinator has thrown the member out while the poller was at it: what was adopted is lost already, even
            // if it has been given the same again (`rejoinedWhileReconciliationInProgress`).
            MemberState::Unjoined | MemberState::Joining | MemberState::Joined => {
                self.owned = assigned.clone();
                self.reset();
            }
        }
    }

    /// The protocol has no place for the reason.
    fn leave(&mut self, reason: &'static str) -> Option<LeaveRequest> {
        let _ = reason;
        let request = self.leave_request();
        self.reset();
        self.owned.clear();
        self.state = MemberState::Unsubscribed;
        request
    }

    fn next_action(&mut self, now: MonotonicMillis) -> MembershipAction {
        if !matches!(self.state, MemberState::Joining | MemberState::Joined) {
            return MembershipAction::Wait(None);
        }
        if self.session.is_poll_expired(now) {
            let request = self.leave_request();
            self.reset();
            // Unlike one that was thrown out, it joins no sooner than it is polled (`STALE`).
            self.state = MemberState::Unjoined;
            return MembershipAction::Leave(request);
        }
        if now < self.session.retry_at() {
            return self.session.wait_until(self.session.retry_at());
        }
        let incarnation = self.session.incarnation();
        if self.session.coordinator().is_none() {
            return MembershipAction::FindCoordinator(incarnation);
        }
        let due_at = self.sent_at.plus(super::millis(self.heartbeat_interval));
        if now < due_at && !self.has_changes() {
            return self.session.wait_until(due_at);
        }
        self.sent_at = now;
        MembershipAction::ConsumerGroupHeartbeat(incarnation, Box::new(self.heartbeat()))
    }

    /// Whether the coordinator has heard what was said is not known: it is said again.
    fn on_request_failed(&mut self, incarnation: Incarnation, now: MonotonicMillis, random: u64) {
        if self.session.incarnation() == incarnation {
            self.rediscover_coordinator(now, random);
        }
    }

    fn on_fatal_error(&mut self, incarnation: Incarnation, code: ErrorCode, message: Option<String>) {
        if self.session.incarnation() == incarnation {
            self.fail(code, message);
        }
    }

    fn on_response(
        &mut self,
        incarnation: Incarnation,
        result: MembershipResponse<'_>,
        now: MonotonicMillis,
        random: u64,
    ) {
        if self.session.incarnation() != incarnation {
            return;
        }
        match result {
            MembershipResponse::ConsumerGroupHeartbeat(response) => self.on_heartbeat_response(response, now, random),
            // A member by KIP-848 does not ask for these.
            MembershipResponse::JoinGroup(_)
            | MembershipResponse::PartitionCounts(_)
            | MembershipResponse::SyncGroup(_)
            | MembershipResponse::Heartbeat(_) => {}
        }
    }

    /// Nothing follows: the next heartbeat tells the member whether it is one, and in which epoch.
    fn on_commit_error(&mut self, sent_as: &ConsumerGroupMetadata, code: ErrorCode, now: MonotonicMillis, random: u64) {
        let _ = (sent_as, code, now, random);
    }
}

#[cfg(test)]
mod tests;
