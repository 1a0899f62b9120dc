//! Creates and deletes a topic during a run.
//!
//! The accounting of records must know whether a topic is gone. So, unlike other operations, these go on until the
//! cluster has decided.

use super::{RETRY_BACKOFF, first_error};
use client::admin::{Admin, NewTopic};
use history::event::{TopicAction, TopicEvent};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex, TopicId},
};
use runtime::{observe, time};
use scenario::TopicSpec;
use std::time::Duration;

/// How long an operation waits for the previous one on its topic, which a fault may delay.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long it then waits for the decision of the cluster.
const DECISION_TIMEOUT: Duration = Duration::from_secs(300);
/// The longest time that an operation takes.
pub(crate) const TIME_MAX: Duration = TURN_TIMEOUT.saturating_add(DECISION_TIMEOUT);

/// Returns the id of a topic, `Some(None)` if a broker says that it does not exist, and `None` without a response.
async fn look_up(admin: &Admin, name: &str) -> Option<Option<TopicId>> {
    let topics = admin.list_topics().await.ok()?;
    Some(topics.iter().find(|topic| topic.name == name).map(|topic| topic.topic_id))
}

/// Returns whether a broker says that a topic does not exist.
pub(crate) async fn is_missing(admin: &Admin, name: &str) -> bool {
    look_up(admin, name).await == Some(None)
}

/// Repeats an attempt until it has a result, or else fails with `why_not`.
async fn repeat<T, F>(limit: Duration, why_not: &str, attempt: impl Fn() -> F) -> Result<T, String>
where
    F: Future<Output = Option<T>>,
{
    let deadline = time::now() + limit;
    while let Ok(result) = time::timeout_at(deadline, attempt()).await {
        match result {
            Some(result) => return Ok(result),
            None if time::now() + RETRY_BACKOFF >= deadline => break,
            None => time::sleep(RETRY_BACKOFF).await,
        }
    }
    Err(why_not.to_owned())
}

pub(super) async fn create(admin: &Admin, topic: &TopicSpec) -> Result<(), String> {
    let is_free = || async { is_missing(admin, &topic.name).await.then_some(()) };
    repeat(TURN_TIMEOUT, "the topic still exists, or no broker responds", is_free).await?;
    observe::emit(|| TopicEvent { topic: topic.name.as_str().into(), action: TopicAction::CreateInvoked });
    let created = time::timeout(DECISION_TIMEOUT, create_once_up(admin, topic)).await;
    created.map_err(|_| "the cluster had no controller, or too few brokers for the replicas".to_owned())?
}

pub(super) async fn delete(admin: &Admin, name: &str) -> Result<(), String> {
    let find = || async { look_up(admin, name).await.flatten() };
    let topic_id = repeat(TURN_TIMEOUT, "the topic does not exist, or no broker responds", find).await?;
    let attempt = || async {
        // An earlier attempt may have deleted it, and the next step may already have created another.
        if look_up(admin, name).await?.is_some_and(|found| found != topic_id) {
            return Some(Ok(()));
        }
        let Err(error) = first_error(admin.delete_topics(&[name.to_owned()]).await) else { return Some(Ok(())) };
        match error.code()? {
            ErrorCode::UnknownTopicOrPartition => Some(Ok(())),
            ErrorCode::RequestTimedOut | ErrorCode::NotController => None,
            _ => Some(Err(error.to_string())),
        }
    };
    repeat(DECISION_TIMEOUT, "it got no response", attempt).await??;
    observe::emit(|| TopicEvent { topic: name.into(), action: TopicAction::Deleted(topic_id) });
    Ok(())
}

/// Creates a topic whose `replicas` is set, retrying until the cluster is up.
pub(crate) async fn create_once_up(admin: &Admin, topic: &TopicSpec) -> Result<(), String> {
    let replicas = topic.replicas.expect("the replication factor was resolved");
    let mut wanted = NewTopic { configs: topic.configs(), ..NewTopic::new(&topic.name, topic.partitions, replicas) };
    for (index, brokers) in (0..).zip(&topic.assignment) {
        wanted.assignments.insert(PartitionIndex(index), brokers.iter().copied().map(BrokerId).collect());
    }
    if !wanted.assignments.is_empty() {
        wanted.partitions = None;
        wanted.replication_factor = None;
    }

    loop {
        let mut outcomes = admin.create_topics(std::slice::from_ref(&wanted), false).await.unwrap_or_default();
        match outcomes.pop_first().map(|(_, outcome)| outcome.map_err(|error| (error.code(), error))) {
            // An earlier attempt may have created the topic although its response was lost.
            Some(Ok(_) | Err((Some(ErrorCode::TopicAlreadyExists), _))) => return Ok(()),
            Some(Err((Some(ErrorCode::InvalidConfig | ErrorCode::InvalidTopicException), error))) => {
                return Err(format!("the cluster rejects the topic {}: {error}", topic.name));
            }
            _ => time::sleep(Duration::from_millis(200)).await,
        }
    }
}
