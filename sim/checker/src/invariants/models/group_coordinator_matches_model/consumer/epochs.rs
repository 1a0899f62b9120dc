//! Pure. When a request must start a rebalance of a consumer group, and when it must compute the target assignment.
//!
//! Suppose that `orders` gets a fourth partition. The next heartbeat of any member must raise the group epoch by one, with
//! the reason `topics-changed`. The heartbeat after it must leave the epoch alone.

use super::{
    super::{operation::GroupOperation, require_equal},
    ConsumerGroup,
};
use collections::{SortedMap, SortedSet};
use groups::{
    ids::{MemberId, TopicName},
    record::Record,
};
use metadata::image::Image;
use protocol::ids::TopicId;
use regex::Regex;

/// The epoch of a new group until there is something to assign (`ModernGroup`).
const INITIAL_GROUP_EPOCH: i32 = 1;
/// How long after it has matched a group's expressions a coordinator ignores new topics
/// (`REGEX_BATCH_REFRESH_MIN_INTERVAL_MS`).
const REGEX_PAUSE_MS: u64 = 10_000;

/// The id and the number of partitions of each subscribed topic that exists.
type SubscribedTopics = SortedSet<(TopicId, usize)>;

/// What the model knows about topics, for all coordinators.
#[derive(Default)]
pub(in super::super) struct KnownTopics {
    /// The topics that a group had when a coordinator first wrote each metadata hash. So the model needs no hash function.
    by_hash: SortedMap<i64, SubscribedTopics>,
    /// Each subscribed expression, unless its syntax is not that of the crate `regex`.
    regexes: SortedMap<String, Option<Regex>>,
}

impl KnownTopics {
    /// Notes the topics of a group whose epoch a coordinator with this metadata has just raised.
    pub fn note(&mut self, group: &ConsumerGroup, image: &Image) {
        self.by_hash.entry(group.metadata_hash).or_insert_with(|| group.subscribed_topics(image));
    }

    fn matching<'a>(&mut self, expression: &str, image: &'a Image) -> Option<SortedSet<&'a str>> {
        let compile = || Regex::new(&format!("^(?:{expression})$")).ok();
        let regex = self.regexes.entry(expression.to_owned()).or_insert_with(compile).as_ref()?;
        Some(image.topics().map(|topic| &*topic.name).filter(|name| regex.is_match(name)).collect())
    }
}

impl ConsumerGroup {
    pub(super) fn subscribed_topics(&self, image: &Image) -> SubscribedTopics {
        let names: SortedSet<&TopicName> = self.subscribed_names().collect();
        let topics = names.into_iter().filter_map(|name| image.topic_by_name(name));
        topics.map(|topic| (topic.id, topic.partition_count())).collect()
    }

    /// Returns the assignor that most members ask for, or else the broker's first (`computePreferredServerAssignor`).
    pub(super) fn preferred_assignor<'a>(&self, assignors: &'a [String]) -> Option<&'a String> {
        let votes =
            |name: &&String| self.members.values().filter(|member| member.assignor.as_ref() == Some(*name)).count();
        assignors.iter().rev().max_by_key(votes)
    }

    /// Returns a member's topics and its expression. One that is not in the group has neither.
    pub(super) fn subscription(&self, member: &str) -> (SortedSet<&str>, Option<&str>) {
        let Some(value) = self.members.get(member) else { return Default::default() };
        (value.topics.iter().map(|name| &**name).collect(), value.regex.as_deref())
    }

    fn has_other_matches_than(&self, before: &Self) -> bool {
        self.regexes.iter().any(|(regex, resolved)| match before.regexes.get(regex) {
            Some(earlier) => earlier.topics != resolved.topics,
            None => !resolved.topics.is_empty(),
        })
    }
}

impl GroupOperation<'_> {
    /// Returns whether the subscribed topics differ from those of the group epoch. The answer is unknown only if the model
    /// has not seen that epoch's record written.
    pub(super) fn have_topics_changed(&self, group: &ConsumerGroup) -> Option<bool> {
        Some(*self.known_topics.by_hash.get(&group.metadata_hash)? != group.subscribed_topics(self.image))
    }

    /// Checks the group epoch after an accepted request of `member`, which was `former` in the group `before`
    /// (`GroupMetadataManager.consumerGroupHeartbeat`, `hasMemberSubscriptionChanged`).
    pub(super) fn check_group_epoch(
        &mut self,
        before: &ConsumerGroup,
        former: &MemberId,
        member: &MemberId,
        is_upgrade: bool,
    ) -> Result<(), String> {
        let after = &self.after.consumer;
        let reasons = self.rebalance_reasons(before, former, member, is_upgrade);
        self.live.topics_compared_at = Some(self.image.offset());

        let epoch = before.epoch.unwrap_or(INITIAL_GROUP_EPOCH) + i32::from(!reasons.is_empty());
        if before.epoch.is_none() {
            self.expect_rebalance(epoch, &["member-joined"]);
        } else if !reasons.is_empty() {
            self.expect_rebalance(epoch, &reasons);
        }
        if after.epoch != Some(epoch) {
            let cause = reasons.first().map_or(String::new(), |reason| format!(" ({reason})"));
            return Err(format!("left the group in epoch {} instead of {epoch}{cause}", after.group_epoch()));
        }

        let target_epoch = if self.may_assign(before) { epoch } else { before.target_epoch };
        require_equal("left the target assignment in epoch", after.target_epoch, target_epoch)?;
        if target_epoch != before.target_epoch {
            require_equal("stored the time of the assignment", after.assigned_at, self.clock.wall.0)?;
        }
        Ok(())
    }

    fn rebalance_reasons(
        &self,
        before: &ConsumerGroup,
        former: &MemberId,
        member: &MemberId,
        is_upgrade: bool,
    ) -> Vec<&'static str> {
        let after = &self.after.consumer;
        let has_new_inputs = self
            .written
            .iter()
            .any(|record| matches!(record, Record::Member { .. } | Record::RegularExpression { .. }));
        if !has_new_inputs && self.live.topics_compared_at == Some(self.image.offset()) {
            return Vec::new();
        }

        let mut reasons = Vec::new();
        let is_new_member = !before.members.contains_key(former);
        let is_resubscribed = before.subscription(former) != after.subscription(member);
        if is_new_member && (is_resubscribed || is_upgrade) {
            reasons.push("member-joined");
        } else if is_resubscribed {
            reasons.push("subscription-changed");
        }
        if after.has_other_matches_than(before) {
            reasons.push("regex-matches-changed");
        }
        if before.preferred_assignor(&self.settings.assignors) != after.preferred_assignor(&self.settings.assignors) {
            reasons.push("assignor-changed");
        }
        if is_upgrade {
            reasons.push("migrated");
        } else if before.epoch.is_some() && self.have_topics_changed(before).unwrap_or(after.epoch != before.epoch) {
            reasons.push("topics-changed");
        }
        reasons
    }

    /// Returns whether the assignment interval lets the assignor run (KIP-1263).
    pub(super) fn may_assign(&self, group: &ConsumerGroup) -> bool {
        let interval_ms = self.settings.assignment_interval.of(self.image, self.group_id);
        let elapsed_ms = u64::try_from(self.clock.wall.0 - group.assigned_at);
        group.assigned_at == 0 || elapsed_ms.ok().is_none_or(|elapsed_ms| elapsed_ms >= interval_ms)
    }

    /// Checks the topics of each subscribed expression after a heartbeat (`maybeUpdateRegularExpressions`). With ACLs they
    /// depend on who has sent the heartbeat that has matched them, and the model does not judge them.
    pub(super) fn check_regexes(&mut self, member: &MemberId) -> Result<(), String> {
        let after = &self.after.consumer;
        if let (_, Some(regex)) = after.subscription(member)
            && !after.regexes.contains_key(regex)
        {
            return Err(format!("did not match the expression {regex}"));
        }
        if self.ledger.access.is_enforced {
            return Ok(());
        }

        let oldest = after.regexes.values().map(|resolved| resolved.resolved_at.0).min();
        let is_pause_over = oldest.is_some_and(|oldest| self.clock.wall.0.abs_diff(oldest) > REGEX_PAUSE_MS);
        for (regex, resolved) in &after.regexes {
            let Some(matching) = self.known_topics.matching(regex, self.image) else { continue };
            let stored: SortedSet<&str> = resolved.topics.iter().map(|name| &**name).collect();
            if resolved.version == self.image.offset().0 {
                require_equal(&format!("matched {regex} with the topics"), stored, matching)?;
            } else if let Some(topic) = matching.difference(&stored).next().filter(|_| is_pause_over) {
                return Err(format!("did not match the expression {regex} with the new topic {topic}"));
            }
        }
        Ok(())
    }
}
