//! Finds, creates and checks the topic `_schemas`.

use crate::{
    TOPIC,
    error::{ApiError, Code},
};
use client::{
    Admin, ClientError, Cluster, ClusterOptions, ErrorCode, NewTopic, TopicId,
    admin::{AdminResults, ConfigResource},
};
use std::{fmt::Display, time::Duration};

/// The timeout of one call of the client, after which the registry starts again with fresh metadata.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const REPLICAS_MAX: usize = 3;
const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("unclean.leader.election.enable", "false"),
    // Barriers pile up in the active segment, which is never compacted.
    ("segment.bytes", "2097152"),
    // A record after a reader's barrier must not replace one that the reader has yet to reach.
    ("min.compaction.lag.ms", "60000"),
];

/// Why an attempt has failed.
pub(super) enum Failure {
    /// Another attempt would not help.
    Final(ApiError),
    /// The next attempt reads the topic from its start.
    Reading(String),
    /// The next attempt acquires the transactional id again.
    Writing(String),
}

impl Failure {
    pub(super) fn reading(reason: impl Display) -> Self {
        Self::Reading(reason.to_string())
    }

    /// Makes the failure final if its cause is one that only an operator can remove.
    pub(super) fn caused_by(self, code: Option<ErrorCode>) -> Self {
        let is_lasting = matches!(
            code,
            Some(
                ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::TransactionalIdAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::MessageTooLarge
                    | ErrorCode::PolicyViolation
            )
        );
        match self {
            Self::Reading(reason) | Self::Writing(reason) if is_lasting => unusable(reason),
            other => other,
        }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Self::Final(error)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Authentication { .. } => unusable(error),
            _ => Self::reading(&error).caused_by(error.code()),
        }
    }
}

fn unusable(reason: impl Display) -> Failure {
    Failure::Final(Code::Store.with(format!("The registry cannot use the topic {TOPIC}: {reason}")))
}

pub(super) fn admin(client: &ClusterOptions) -> Admin {
    Admin::new(Cluster::new(client.clone()), STEP_TIMEOUT)
}

fn of_topic<T>(mut results: AdminResults<T>) -> Result<T, ClientError> {
    results.remove(TOPIC).unwrap_or_else(|| Err(ClientError::UnknownTopic { topic: TOPIC.to_owned() }))
}

/// A broker's metadata may lag, so only the controller can say that the topic does not exist.
pub(super) async fn exists(admin: &Admin) -> Result<bool, Failure> {
    if of_topic(admin.describe_topics(&[TOPIC.to_owned()]).await?).is_ok() {
        return Ok(true);
    }
    try_create(admin, true).await.map(|is_new| !is_new)
}

pub(super) async fn create(admin: &Admin) -> Result<(), Failure> {
    try_create(admin, false).await.map(drop)
}

/// Returns whether the topic is new. Brokers that are down count, or it would keep too few replicas for ever.
async fn try_create(admin: &Admin, validate_only: bool) -> Result<bool, Failure> {
    let replicas = admin.list_brokers().await?.len().clamp(1, REPLICAS_MAX) as i16;
    let topic =
        NewTopic::new(TOPIC, 1, replicas).with_config("min.insync.replicas", &(replicas - 1).max(1).to_string());
    let topic = CONFIGS.iter().fold(topic, |topic, (key, value)| topic.with_config(key, value));
    match of_topic(admin.create_topics(&[topic], validate_only).await?) {
        Ok(_) => Ok(true),
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns the id of the topic, unless it would lose or reorder records. Source: Confluent's `KafkaStore`.
pub(super) async fn check(admin: &Admin) -> Result<TopicId, Failure> {
    let topic = of_topic(admin.describe_topics(&[TOPIC.to_owned()]).await?)?;
    if topic.partitions.len() != 1 {
        return Err(unusable("it must have one partition. If it has no schemas, delete it"));
    }
    for described in admin.describe_configs(&[ConfigResource::Topic(TOPIC.to_owned())]).await? {
        let entries = described.entries?;
        let value = |key: &str| entries.get(key).and_then(|entry| entry.value.as_deref());
        if value("unclean.leader.election.enable") == Some("true") {
            return Err(unusable("an election could lose schemas. Set its unclean.leader.election.enable to false"));
        }
        if value("cleanup.policy") != Some("compact") {
            return Err(unusable("retention would delete its schemas. Set its cleanup.policy to compact"));
        }
    }
    Ok(topic.topic_id)
}
