//! Creates the repartition and changelog topics of a streams group, in the name of the member whose heartbeat finds
//! them missing (`DefaultAutoTopicCreationManager.createStreamsInternalTopics`).
//!
//! A topic that the controller rejects is not requested again for two heartbeat intervals, and meanwhile all members
//! get the reason in their status. Kafka creates the topics in the background. Here the heartbeat waits for a moment,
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

/// How long a heartbeat waits for the controller. The topics may still be created afterwards.
const CREATION_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of failures that the broker remembers, as in Kafka.
const FAILURES_MAX: usize = 1_000;
/// The number of failures that a status names, and the characters that it quotes of each.
const NAMED_FAILURES_MAX: usize = 3;
const REASON_CHARS_MAX: usize = 500;

/// The topics that the controller has rejected, each with the end of its backoff and the reason.
#[derive(Default)]
pub(super) struct RecentFailures(SortedMap<String, (Instant, String)>);

impl RecentFailures {
    /// Returns the names of the topics that may be requested now.
    fn due(&mut self, topics: &[InternalTopic], now: Instant) -> Vec<String> {
        self.0.retain(|_, (until, _)| now < *until);
        topics.iter().map(|topic| topic.name.to_string()).filter(|name| !self.0.contains_key(name)).collect()
    }

    fn note(&mut self, rejected: &[CreatableTopicResult], until: Instant) {
        for topic in rejected.iter().take(FAILURES_MAX - self.0.len()) {
            let reason = topic.error_message.as_deref().unwrap_or(ErrorCode::from_wire(topic.error_code).message());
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
            let deadline = time::now() + CREATION_TIMEOUT;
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
