//! Pure. The group configuration of a consumer. It is fixed when the consumer is created.

use crate::consumer::assignors::Assignor;
use protocol::topic_name::{self, TopicNameError};
use std::{ops::Deref, sync::Arc, time::Duration};

/// The group configuration of a consumer. The defaults match the Java client's.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// The name of the group (`group.id`).
    pub group_id: Arc<str>,
    /// The group protocol and its configuration (`group.protocol`).
    pub protocol: GroupProtocol,
    /// Makes the consumer a static member, which keeps its partitions across a restart (`group.instance.id`, KIP-345).
    pub instance_id: Option<InstanceId>,
    /// The maximum time between polls before the member leaves the group (`max.poll.interval.ms`).
    pub max_poll_interval: Duration,
    /// How long a rebalance waits for this member, if that is not `max_poll_interval`.
    pub rebalance_timeout: Option<Duration>,
    /// The rack that the member reports to its group, if it is not [`crate::ClusterOptions::rack`].
    pub rack: Option<Arc<str>>,
    /// The auto-commit interval (`auto.commit.interval.ms`). `None` disables auto-commit (`enable.auto.commit=false`).
    pub auto_commit_interval: Option<Duration>,
    /// Whether auto-commit also runs between polls, as in librdkafka. Of the latest poll, it commits only the records
    /// that were passed to [`crate::Consumer::store_offset`].
    pub commits_in_background: bool,
    /// Whether pattern subscriptions exclude internal topics (`exclude.internal.topics`).
    pub exclude_internal_topics: bool,
}

/// The id of a static member (`group.instance.id`). It must be a valid topic name, as in the Java consumer
/// (`JoinGroupRequest.validateGroupInstanceId`). Brokers accept any string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceId(Arc<str>);

/// The error for an invalid `group.instance.id`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid group.instance.id '{name}': {cause}")]
pub struct InstanceIdError {
    /// The rejected id.
    pub name: String,
    /// The naming rule that it violates.
    pub cause: TopicNameError,
}

impl TryFrom<&str> for InstanceId {
    type Error = InstanceIdError;

    fn try_from(name: &str) -> Result<Self, InstanceIdError> {
        topic_name::validate(name).map_err(|cause| InstanceIdError { name: name.to_owned(), cause })?;
        Ok(Self(name.into()))
    }
}

impl Deref for InstanceId {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// The group protocol, which determines where the assignment is computed.
#[derive(Clone, Debug)]
pub enum GroupProtocol {
    /// The group leader computes the assignment (`group.protocol=classic`).
    Classic(ClassicProtocol),
    /// The coordinator computes the assignment (`group.protocol=consumer`, KIP-848).
    Consumer(ConsumerProtocol),
}

/// The configuration of the classic protocol. The defaults match the Java client's.
#[derive(Clone, Debug)]
pub struct ClassicProtocol {
    /// The time without a heartbeat after which the coordinator removes the member (`session.timeout.ms`).
    pub session_timeout: Duration,
    /// The time between heartbeats (`heartbeat.interval.ms`).
    pub heartbeat_interval: Duration,
    /// The supported assignors, in order of preference (`partition.assignment.strategy`).
    pub assignors: Vec<Assignor>,
    /// Whether auto-commit skips the partitions that a cooperative rebalance takes away, as Java's consumer does
    /// (`ConsumerCoordinator.onJoinComplete`). Their next owner then repeats what was processed during the rebalance.
    pub revokes_without_commit: bool,
    /// Whether a heartbeat that times out also fails a commit that waits for the same coordinator, as in Java's consumer
    /// (`AbstractCoordinator.markCoordinatorUnknown`). Otherwise the commit waits for the request timeout. It closes their
    /// connection, so a transactional producer or an admin client of the same [`crate::Cluster`] retries its requests too.
    pub disconnects_from_coordinator: bool,
}

/// The configuration of the consumer protocol (KIP-848). The coordinator sets the heartbeat interval and the session
/// timeout.
#[derive(Clone, Debug, Default)]
pub struct ConsumerProtocol {
    /// The server-side assignor (`group.remote.assignor`). `None` lets the coordinator choose.
    pub remote_assignor: Option<Arc<str>>,
}

impl GroupOptions {
    /// Returns the default configuration for this group.
    pub fn new(group_id: &str) -> Self {
        Self {
            group_id: Arc::from(group_id),
            protocol: GroupProtocol::Classic(ClassicProtocol::default()),
            instance_id: None,
            max_poll_interval: Duration::from_secs(300),
            rebalance_timeout: None,
            rack: None,
            auto_commit_interval: Some(Duration::from_secs(5)),
            commits_in_background: false,
            exclude_internal_topics: true,
        }
    }

    pub(crate) fn effective_rebalance_timeout(&self) -> Duration {
        self.rebalance_timeout.unwrap_or(self.max_poll_interval)
    }
}

impl Default for ClassicProtocol {
    fn default() -> Self {
        Self {
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            revokes_without_commit: false,
            disconnects_from_coordinator: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_id_follows_topic_name_rules() {
        let longest = "i".repeat(249);
        for name in ["reader-1", "a.b_C", &longest] {
            assert_eq!(InstanceId::try_from(name).as_deref(), Ok(name));
        }
        for name in ["", ".", "..", "a b", "a/b", "r\u{e9}ader", &format!("{longest}i")] {
            let error = InstanceId::try_from(name).expect_err(name);
            assert!(error.to_string().starts_with(&format!("invalid group.instance.id '{name}': ")), "{error}");
        }
    }
}
