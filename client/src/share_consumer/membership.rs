//! Pure. Membership of a share group: when to send which ShareGroupHeartbeat.
//!
//! An assignment applies at once, because members share partitions and revoke nothing. A member keeps it while the
//! coordinator is unreachable. Source: `ShareHeartbeatRequestManager` and `ShareMembershipManager`.

use super::{ShareConsumerError, ShareConsumerOptions, messages::topic_partition};
use crate::wire::{millis, text};
use crate::{Backoff, ClientError};
use collections::SortedSet;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, TopicPartition};
use protocol::messages::{GroupId, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, topic_name};
use std::{mem, sync::Arc};

const JOINING_EPOCH: i32 = 0;
const LEAVING_EPOCH: i32 = -1;

#[derive(Debug)]
pub(super) struct ShareMembership {
    /// The fields that every heartbeat has.
    identity: ShareGroupHeartbeatRequest,
    max_poll_interval_ms: u64,
    backoff: Backoff,
    topics: SortedSet<Arc<str>>,
    /// Whether the next heartbeat has the subscription, which also makes the coordinator repeat the assignment.
    sends_topics: bool,
    /// Whether a request got no response. Such a heartbeat may arrive at any time, and restore an old subscription or
    /// take the response with a new assignment, so all later ones have the subscription.
    has_unanswered: bool,
    /// The member epoch, or `None` while the coordinator cannot know the member.
    member_epoch: Option<i32>,
    assignment: SortedSet<TopicPartition>,
    /// When the member leaves unless it polls again.
    poll_deadline: MonotonicMillis,
    heartbeat_at: MonotonicMillis,
    failures: u32,
    /// The error for the next poll.
    error: Option<ClientError>,
}

impl ShareMembership {
    pub fn new(options: &ShareConsumerOptions, member_id: &str, rack: Option<&str>) -> Self {
        Self {
            identity: ShareGroupHeartbeatRequest::default()
                .with_group_id(GroupId(text(&options.group_id)))
                .with_member_id(text(member_id))
                .with_rack_id(rack.map(text)),
            max_poll_interval_ms: millis(options.max_poll_interval),
            backoff: options.consumer.retry_backoff,
            topics: SortedSet::new(),
            sends_topics: true,
            has_unanswered: false,
            member_epoch: None,
            assignment: SortedSet::new(),
            poll_deadline: MonotonicMillis(0),
            heartbeat_at: MonotonicMillis(0),
            failures: 0,
            error: None,
        }
    }

    pub fn subscribe(&mut self, topics: SortedSet<Arc<str>>) {
        self.topics = topics;
        self.sends_topics = true;
        self.heartbeat_at = MonotonicMillis(0);
    }

    pub fn assignment(&self) -> &SortedSet<TopicPartition> {
        &self.assignment
    }

    fn has_joined(&self) -> bool {
        self.member_epoch > Some(JOINING_EPOCH)
    }

    pub fn has_left(&self) -> bool {
        self.member_epoch.is_none()
    }

    /// Records the end of the current poll.
    pub fn set_polled_until(&mut self, end: MonotonicMillis) {
        self.poll_deadline = end.plus(self.max_poll_interval_ms);
    }

    /// Fails without a subscription, and once for each refusal of the coordinator.
    pub fn check(&mut self) -> Result<(), ShareConsumerError> {
        if self.topics.is_empty() {
            return Err(ShareConsumerError::NotSubscribed);
        }
        self.error.take().map_or(Ok(()), |error| Err(ShareConsumerError::Group(error)))
    }

    fn should_be_member(&self, now: MonotonicMillis) -> bool {
        !self.topics.is_empty() && now < self.poll_deadline
    }

    /// Returns when the next heartbeat is due, if any is.
    pub fn due_at(&self, now: MonotonicMillis) -> Option<MonotonicMillis> {
        match self.should_be_member(now) {
            true => Some(self.heartbeat_at.min(self.poll_deadline)),
            false if self.failures > 0 => self.member_epoch.map(|_| self.heartbeat_at),
            false => self.member_epoch.map(|_| now),
        }
    }

    /// Returns the heartbeat to send now.
    pub fn heartbeat(&mut self, now: MonotonicMillis) -> ShareGroupHeartbeatRequest {
        if !self.should_be_member(now) {
            self.restart(Some(LEAVING_EPOCH));
            return self.identity.clone().with_member_epoch(LEAVING_EPOCH);
        }
        let member_epoch = self.member_epoch.unwrap_or(JOINING_EPOCH).max(JOINING_EPOCH);
        self.member_epoch = Some(member_epoch);
        let is_full = mem::take(&mut self.sends_topics) || self.has_unanswered;
        let topics = is_full.then(|| self.topics.iter().map(|it| topic_name(it)).collect());
        self.identity.clone().with_member_epoch(member_epoch).with_subscribed_topic_names(topics)
    }

    /// Applies a response without an error.
    pub fn on_response(&mut self, response: &ShareGroupHeartbeatResponse, now: MonotonicMillis) {
        self.failures = 0;
        if self.member_epoch == Some(LEAVING_EPOCH) {
            self.heartbeat_at = now;
            return self.restart(None);
        }
        self.member_epoch = Some(response.member_epoch);
        if let Some(assignment) = &response.assignment {
            self.assignment.clear();
            for topic in &assignment.topic_partitions {
                self.assignment.extend(topic.partitions.iter().map(|index| topic_partition(topic.topic_id, *index)));
            }
        }
        let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1);
        self.heartbeat_at = if self.sends_topics { now } else { now.plus(interval_ms) };
    }

    /// Applies the failure of a heartbeat, or of the search for the coordinator. `random` is for the backoff.
    pub fn on_error(&mut self, error: ClientError, now: MonotonicMillis, random: u64) {
        self.failures = self.failures.saturating_add(1);
        self.heartbeat_at = now.plus(millis(self.backoff.after(self.failures, random)));
        self.sends_topics = true;
        self.has_unanswered |= error.code().is_none();
        match error.code() {
            _ if error.is_retriable() => {}
            _ if !self.should_be_member(now) || self.member_epoch == Some(LEAVING_EPOCH) => self.restart(None),
            Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => self.restart(Some(JOINING_EPOCH)),
            // The group was deleted after the member's session expired. For a join, the code means another group type.
            Some(ErrorCode::GroupIdNotFound) if self.has_joined() => self.restart(None),
            _ => self.error = Some(error),
        }
    }

    fn restart(&mut self, member_epoch: Option<i32>) {
        self.member_epoch = member_epoch;
        self.assignment.clear();
        self.sends_topics = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: MonotonicMillis = MonotonicMillis(10);

    fn joined() -> ShareMembership {
        let mut member = ShareMembership::new(&ShareConsumerOptions::new("g"), "m", None);
        member.subscribe(SortedSet::from(["t".into()]));
        assert_eq!(member.due_at(NOW), None);
        member.set_polled_until(NOW);
        assert_eq!(next(&mut member, NOW), (0, true));
        member.on_response(&ShareGroupHeartbeatResponse::default().with_member_epoch(3), NOW);
        member
    }

    /// Returns the member epoch of the next heartbeat, and whether it has the subscription.
    fn next(member: &mut ShareMembership, now: MonotonicMillis) -> (i32, bool) {
        let request = member.heartbeat(now);
        (request.member_epoch, request.subscribed_topic_names.is_some())
    }

    #[test]
    fn member_repeats_subscription_after_error_and_rejoins_when_removed() {
        for (code, member_epoch, is_reported) in [
            (ErrorCode::NotCoordinator, 3, false),
            (ErrorCode::FencedMemberEpoch, 0, false),
            (ErrorCode::UnknownMemberId, 0, false),
            (ErrorCode::GroupIdNotFound, 0, false),
            (ErrorCode::GroupAuthorizationFailed, 3, true),
        ] {
            let mut member = joined();
            assert_eq!(next(&mut member, NOW), (3, false));
            member.on_error(ClientError::Broker { code, message: None }, NOW, 0);
            assert_eq!(member.check().is_err(), is_reported, "{code}");
            assert_eq!(next(&mut member, NOW), (member_epoch, true), "{code}");
        }
    }

    #[test]
    fn member_keeps_repeating_subscription_after_request_without_response() {
        let mut member = joined();
        member.on_error(ClientError::NoBroker { last: "timed out".to_owned() }, NOW, 0);
        for _ in 0..3 {
            assert_eq!(next(&mut member, NOW), (3, true));
            member.on_response(&ShareGroupHeartbeatResponse::default().with_member_epoch(3), NOW);
            assert!(member.due_at(NOW) > Some(NOW));
        }
    }

    #[test]
    fn member_leaves_until_next_poll_after_max_poll_interval() {
        let mut member = joined();
        let late = NOW.plus(300_000);
        assert_eq!(next(&mut member, late), (-1, false));
        member.on_response(&ShareGroupHeartbeatResponse::default(), late);
        assert_eq!((member.has_left(), member.due_at(late)), (true, None));
        member.set_polled_until(late);
        assert_eq!(member.due_at(late), Some(late));
        assert_eq!(next(&mut member, late), (0, true));
    }
}
