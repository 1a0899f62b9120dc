//! Creates the repartition and changelog topics of a streams group, in the name of the member whose heartbeat finds
//! them missing (`DefaultAutoTopicCreationManager.createStreamsInternalTopics`).
//!
//! A topic that the controller rejects is not requested again for two heartbeat intervals, and meanwhile all members
//! get the reason in their status. Kafka creates the topics in the background. Here the heartbeat waits for them,
//! so its own response has the reason, and the work stays within its connection's limits.

use super::{AutoTopicCreation, config, send};
use collections::{SortedMap, SortedSet};
use groups::record::InternalTopic;
use protocol::{
    error_code::ErrorCode,
    messages::{create_topics_request::CreatableTopic, create_topics_response::CreatableTopicResult, topic_name},
};
use runtime::time::{self, Instant};
use socket_server::context::RequestContext;
use std::time::Duration;

/// A heartbeat waits for the controller for one heartbeat interval, and at least this long. The topics may still be
/// created afterwards.
const CREATION_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// The controller rejects a request for more partitions (`ReplicationControlManager.MAX_PARTITIONS_PER_BATCH`).
const PARTITIONS_PER_REQUEST: i64 = 10_000;
/// The number of failures that the broker remembers, as in Kafka.
const FAILURES_MAX: usize = 1_000;
/// The number of failures that a status names, and the characters that it quotes of each.
const NAMED_FAILURES_MAX: usize = 3;
const REASON_CHARS_MAX: usize = 500;

/// The topics that the controller has rejected, each with the end of its backoff and the reason.
#[derive(Default)]
pub(super) struct RecentFailures(SortedMap<String, (Instant, String)>);

impl RecentFailures {
    /// Returns the names of the topics that may be requested now, as far as they fit into one request.
    fn due(&mut self, topics: &[InternalTopic], now: Instant) -> Vec<String> {
        self.0.retain(|_, (until, _)| now < *until);

        let mut names = Vec::new();
        let mut partitions = 0;
        for topic in topics.iter().filter(|topic| !self.0.contains_key(&*topic.name)) {
            partitions += i64::from(topic.partitions);
            if partitions > PARTITIONS_PER_REQUEST && !names.is_empty() {
                break;
            }
            names.push(topic.name.to_string());
        }
        names
    }

    fn note(&mut self, rejected: &[CreatableTopicResult], until: Instant) {
        // The new failures displace others, so that one group cannot keep the rest from learning their reasons.
        let noted = &rejected[..rejected.len().min(FAILURES_MAX)];
        while self.0.len() + noted.len() > FAILURES_MAX {
            self.0.pop_first();
        }

        for topic in noted {
            let message = topic.error_message.as_deref().filter(|message| !message.is_empty());
            let reason = message.unwrap_or(ErrorCode::from_wire(topic.error_code).message());
            self.0.insert(topic.name.as_str().to_owned(), (until, reason.chars().take(REASON_CHARS_MAX).collect()));
        }
    }

    /// Fails with the reasons for those of `topics` that are backing off.
    fn check(&self, topics: &[InternalTopic]) -> Result<(), String> {
        let mut failed = topics.iter().filter_map(|topic| self.0.get_key_value(&*topic.name));
        let first = failed.by_ref().take(NAMED_FAILURES_MAX);
        let named: Vec<String> = first.map(|(name, (_, reason))| format!("{name} ({reason})")).collect();
        match failed.count() {
            _ if named.is_empty() => Ok(()),
            0 => Err(format!("Creation failed: {}.", named.join(", "))),
            others => Err(format!("Creation failed: {} and {others} more.", named.join(", "))),
        }
    }
}

impl AutoTopicCreation {
    /// Requests the internal topics that are neither in flight nor backing off.
    ///
    /// # Errors
    /// A sentence for the member's status, if it may not create all of them or the controller has rejected some.
    pub(crate) async fn create_for_streams(
        &self,
        context: &RequestContext,
        topics: &[InternalTopic],
        heartbeat_interval: Duration,
    ) -> Result<(), String> {
        authorize(context, topics)?;

        let due = self.streams_failures.lock().due(topics, time::now());
        let guard = self.reserve(&due);
        if !guard.names.is_empty() {
            let deadline = time::now() + heartbeat_interval.max(CREATION_TIMEOUT_MIN);
            let sent = send(self, Some(context), definitions(topics, &guard.names), deadline).await;
            let rejected = sent.map_err(|error| format!("Creation failed: {}", error.message()))?;
            self.streams_failures.lock().note(&rejected, time::now() + 2 * heartbeat_interval);
        }
        self.streams_failures.lock().check(topics)
    }
}

fn authorize(context: &RequestContext, topics: &[InternalTopic]) -> Result<(), String> {
    let names = topics.iter().map(|topic| &*topic.name);
    let denied: Vec<&str> = names.filter(|name| context.authorize_creation(name).is_err()).collect();
    if denied.is_empty() { Ok(()) } else { Err(format!("Unauthorized to CREATE on topics {}.", denied.join(", "))) }
}

/// Returns the definitions of those `topics` that are `reserved` (`InternalTopicManager.toCreatableTopic`).
fn definitions(topics: &[InternalTopic], reserved: &[String]) -> Vec<CreatableTopic> {
    let reserved: SortedSet<String> = reserved.iter().cloned().collect();
    let defined = topics.iter().filter(|topic| reserved.contains(&*topic.name)).map(|topic| {
        CreatableTopic::default()
            .with_name(topic_name(&topic.name))
            .with_num_partitions(topic.partitions)
            .with_replication_factor(if topic.replication_factor == 0 { -1 } else { topic.replication_factor })
            .with_configs(topic.configs.iter().map(|(name, value)| config(name, value.clone())).collect())
    });
    defined.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, partitions: i32) -> InternalTopic {
        InternalTopic { name: name.into(), partitions, ..InternalTopic::default() }
    }

    fn rejection(name: &str) -> CreatableTopicResult {
        CreatableTopicResult::default().with_name(topic_name(name))
    }

    #[test]
    fn request_has_only_topics_that_fit_and_are_not_backing_off() {
        let topics = [topic("a", 10_001), topic("b", 6_000), topic("c", 4_000), topic("d", 1)];
        let mut failures = RecentFailures::default();
        failures.note(&[rejection("a")], Instant::from_nanos(2));
        assert_eq!(failures.due(&topics, Instant::from_nanos(1)), ["b", "c"]);
        assert_eq!(failures.due(&topics, Instant::from_nanos(2)), ["a"]);
    }

    #[test]
    fn failure_without_message_has_that_of_its_code() {
        let code = ErrorCode::ClusterAuthorizationFailed;
        let mut failures = RecentFailures::default();
        failures.note(&[rejection("a").with_error_code(code.code())], Instant::from_nanos(1));
        assert!(failures.check(&[topic("a", 1)]).unwrap_err().contains(code.message()));
    }

    #[test]
    fn failure_is_reported_when_another_group_has_filled_table() {
        let others: Vec<_> = (0..=FAILURES_MAX).map(|number| rejection(&format!("other-{number}"))).collect();
        let mut failures = RecentFailures::default();
        failures.note(&others, Instant::from_nanos(1));
        failures.note(&[rejection("a")], Instant::from_nanos(1));
        assert_eq!(failures.0.len(), FAILURES_MAX);
        assert!(failures.check(&[topic("a", 1)]).unwrap_err().starts_with("Creation failed: a ("));
    }
}
