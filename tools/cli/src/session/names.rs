//! Checks the topics, partitions and brokers that a command names, and points out a mistyped one. The client would
//! wait for them to appear.

use super::Session;
use crate::output::{CliError, comma_list};
use client::{BrokerId, ClientError, ErrorCode, PartitionIndex, admin::ConfigResource};
use metadata::config::broker_keys;
use protocol::wording::nearest;
use std::time::Duration;

/// How long a name may be unknown, because a broker may not have the metadata of a topic that was just created.
const PROPAGATION: Duration = Duration::from_millis(700);

/// Returns `: did you mean NAME?` if one of the `known` names is close to `name`, and otherwise an empty string.
pub fn did_you_mean(name: &str, known: impl IntoIterator<Item = String>) -> String {
    nearest(name, known).map(|one| format!(": did you mean {one}?")).unwrap_or_default()
}

impl Session {
    /// Checks that a topic exists, and has the partition if one is given. Other errors of the topic are left to the
    /// command's own request, which may need other permissions.
    ///
    /// # Errors
    /// The topic or the partition is still missing after `--wait`, or no broker responds.
    pub async fn require_topic(&self, name: &str, partition: Option<PartitionIndex>) -> Result<(), CliError> {
        let find_obstacle = async || {
            Ok(match self.admin.describe_topics(&[name.to_owned()]).await?.remove(name) {
                Some(Err(error)) if is_unknown_topic(&error) => Some(self.topic_error(name, &error).await.message),
                Some(Ok(topic)) => {
                    let count = topic.partitions.len();
                    let missing = partition.filter(|index| !usize::try_from(index.0).is_ok_and(|index| index < count));
                    let last = count.saturating_sub(1);
                    missing.map(|index| format!("topic {name} has no partition {index}: its last partition is {last}"))
                }
                Some(Err(_)) | None => None,
            })
        };
        self.retry(PROPAGATION, find_obstacle).await
    }

    /// Returns whether the topic is missing, and the brokers may create it for a producer.
    ///
    /// # Errors
    /// No broker responds.
    pub async fn would_create_topic(&self, name: &str) -> Result<bool, CliError> {
        let described = self.admin.describe_topics(&[name.to_owned()]).await?.remove(name);
        if !matches!(described, Some(Err(error)) if is_unknown_topic(&error)) {
            return Ok(false);
        }
        // This broker is known to respond.
        let address = self.cluster.any_connection(self.timeout).await?.address().to_owned();
        let broker = self.cluster.view().brokers().iter().find(|(_, it)| it.endpoint() == address).map(|(id, _)| *id);
        let configs = self.admin.describe_configs(&[ConfigResource::Broker(broker)]).await?.pop();
        // The user may lack the permission to read the configuration.
        let entry =
            configs.and_then(|configs| configs.entries.ok()?.remove(broker_keys::AUTO_CREATE_TOPICS_ENABLE.name()));
        Ok(!entry.and_then(|entry| entry.value).is_some_and(|value| value.eq_ignore_ascii_case("false")))
    }

    /// Checks that a broker is registered and not fenced.
    ///
    /// # Errors
    /// The broker is still missing after `--wait`, or no broker responds.
    pub async fn require_broker(&self, id: BrokerId) -> Result<(), CliError> {
        let find_obstacle = async || {
            let brokers = self.admin.describe_cluster().await?.brokers;
            let ids: Vec<BrokerId> = brokers.iter().map(|broker| broker.broker_id).collect();
            let message = format!("broker {id} is down or does not exist: the live brokers are {}", comma_list(&ids));
            Ok((!ids.contains(&id)).then_some(message))
        };
        self.retry(PROPAGATION, find_obstacle).await
    }

    /// Converts the error of a change to one topic into a one-line message.
    pub async fn topic_error(&self, name: &str, error: &ClientError) -> CliError {
        match is_unknown_topic(error) && !matches!(error, ClientError::RefusedRetry { .. }) {
            true => CliError::new(format!("topic {name} does not exist{}", self.suggest_topic(name).await)),
            false => CliError::of_change(format!("topic {name}"), error.clone()),
        }
    }

    /// Returns `did_you_mean` for the name of a topic.
    pub async fn suggest_topic(&self, name: &str) -> String {
        let topics = self.admin.list_topics().await.unwrap_or_default().into_iter().map(|topic| topic.name);
        did_you_mean(name, topics.filter(|topic| topic != name))
    }
}

fn is_unknown_topic(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::UnknownTopicOrPartition)
}
