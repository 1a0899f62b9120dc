//! Pure. Why a copy or a promotion cannot go on.

use client::{ClientError, ErrorCode, PartitionName};
use protocol::{ids::Offset, record_batch::BatchError};
use std::fmt;

const START_AGAIN: &str = "delete the mirror to copy it again, or promote it with --accept-data-loss";

/// One of the two clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterRole {
    /// The cluster that is read.
    Source,
    /// The cluster that has the mirrors.
    Target,
}

impl ClusterRole {
    pub(crate) fn failed(self, action: &str, error: ClientError) -> MirrorError {
        MirrorError::Request { action: action.to_owned(), cluster: self, error: Box::new(error) }
    }

    /// Like [`Self::failed`], for a request that concerns only the source's topic of this name, or its mirror.
    pub(crate) fn failed_for(self, topic: &str, action: &str, error: ClientError) -> MirrorError {
        let failure = self.failed(action, error.clone());
        if failure.is_retriable() {
            return failure;
        }
        MirrorError::TopicRefused {
            topic: topic.to_owned(),
            action: action.to_owned(),
            cluster: self,
            error: Box::new(error),
        }
    }
}

impl fmt::Display for ClusterRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Source => "the source",
            Self::Target => "the target",
        })
    }
}

/// Why the copy of a partition needs an operator. The mirror keeps what it has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    /// The source has no topic of that name.
    #[error("the source's topic was deleted: delete the mirror, or promote it with --accept-data-loss")]
    Deleted,
    /// The source's topic has another id than the one that was copied.
    #[error("the source's topic was deleted and created again: {}", START_AGAIN)]
    Recreated,
    /// The source has lost committed records, as in an unclean election.
    #[error("the source has lost records that the mirror has: {}", START_AGAIN)]
    Diverged,
    /// The source's log starts after this offset, at which the mirror ends, and the mirror has a longer retention.
    #[error(
        "the source has deleted offset {0} before it was copied, and the mirror has a longer retention: give \
         --accept-missed-records to delete its records and go on, or promote it with --accept-data-loss to keep them"
    )]
    Overtaken(Offset),
    /// The source's log starts after this offset, and the mirror's `cleanup.policy` does not let its start follow.
    #[error(
        "the source has deleted offset {0} before it was copied, and the mirror is only compacted: {advice}",
        advice = START_AGAIN
    )]
    OvertakenWithoutDeletion(Offset),
    /// Compaction has removed records that were not copied, and one may have been an expired tombstone.
    #[error(
        "the copy has lagged for longer than delete.retention.ms, and may keep keys that the source has deleted: delete \
         the mirror to copy it again, or give --accept-missed-tombstones"
    )]
    MissedTombstones,
    /// The mirror's last batch, which starts at this offset, stands for nothing in the source.
    #[error("offset {0} of the mirror does not come from the source: {advice}", advice = START_AGAIN)]
    ForeignBatch(Offset),
    /// The source has a corrupt batch, or one in a format from before Kafka 0.11.
    #[error(
        "the source has a batch that cannot be copied ({0}): delete the mirror, and start after it with --from-time"
    )]
    Unreadable(BatchError),
    /// A cluster has returned an error that a retry does not end.
    #[error("{0} refuses: {why}", why = explain(*.0, .1))]
    Refused(ClusterRole, Box<ClientError>),
}

/// Why a step of a [`Mirror`](crate::Mirror) has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    /// A request has failed.
    #[error("cannot {action} in {cluster}: {}", explain(*.cluster, .error))]
    Request {
        /// What the request was for.
        action: String,
        /// Where it was sent.
        cluster: ClusterRole,
        /// Its result.
        error: Box<ClientError>,
    },
    /// A request for one topic has failed with an error that a retry does not end.
    #[error(
        "cannot {action} in {cluster} ({}): correct that, or name {topic} in --exclude",
        explain(*.cluster, .error)
    )]
    TopicRefused {
        /// The topic's name in the source.
        topic: String,
        /// What the request was for.
        action: String,
        /// Where it was sent.
        cluster: ClusterRole,
        /// Its result.
        error: Box<ClientError>,
    },
    /// The source cannot fetch by topic id (KIP-516).
    #[error("the source has no topic ids in its fetches: upgrade it to Kafka 3.1, or use MirrorMaker 2")]
    OldSource,
    /// This pattern selects nothing.
    #[error(
        "no topic matches '{0}': write a regular expression for the whole name, or allow the copier to describe it"
    )]
    NoTopic(String),
    /// This pattern selects no group. After a promotion, it would be too late to correct it.
    #[error("no group of the source matches '{0}': correct --groups, or allow the copier to describe the group")]
    NoGroup(String),
    /// The target's topic of this name is not the copier's to fill.
    #[error("the target already has a topic {0}: delete it, name it in --exclude, or give --prefix")]
    NameTaken(String),
    /// This topic of the source would be missing after a promotion.
    #[error("the topic {0} has no mirror: copy it with `gregor mirror run`, or name it in --exclude")]
    NoMirror(String),
    /// The copy of this partition has stopped.
    #[error("{0} has stopped: {1}")]
    Stopped(PartitionName, StopReason),
    /// The copy of this partition has waited for too long, for this reason.
    #[error("{0} makes no progress, because {1}: run the command again to go on")]
    Stalled(PartitionName, String),
    /// This partition of the source has records that a commit could still make visible.
    #[error("{0} has an open transaction in the source: stop its producer, and wait until the transaction has ended")]
    OpenTransaction(PartitionName),
    /// This partition of the source has grown during a promotion.
    #[error("{0} is still being written in the source: stop its producers")]
    StillWritten(PartitionName),
    /// The operator has not confirmed that the producers are stopped.
    #[error(
        "an idle producer's next record would stay in the source, and Kafka does not show such producers: make sure that \
         all are stopped, and give --producers-stopped"
    )]
    MayBeIdle,
    /// The retention of this mirror deletes records that the source retains, from this offset on.
    #[error(
        "the mirror of {0} has a shorter retention than its source, and would delete the records from offset {1} at \
         once: raise its retention, or give --accept-later-start"
    )]
    ShorterRetention(PartitionName, Offset),
    /// The source retains this partition from the first offset on, and its mirror starts at the second.
    #[error(
        "{0} has records from offset {1} in the source, but its mirror starts at {2}: delete the mirror to copy it \
         again, or give --accept-later-start"
    )]
    LaterStart(PartitionName, Offset, Offset),
    /// This group of the source may still commit offsets.
    #[error("the group {0} still has members in the source: stop them, or leave it out of --groups")]
    ActiveGroup(String),
    /// This group of the source has read further in the target, as the text says, and is not known to have moved.
    #[error(
        "the group {0} is ahead in the target, {1}: if its consumers have moved, name it in --moved; otherwise it would \
         skip records, so delete it in the target, and its offsets are copied again"
    )]
    GroupAhead(String, String),
    /// This share group of the source reads a mirrored topic, and would start at its end in the target.
    #[error(
        "the share group {0} is not copied, and would skip the records that it has not finished: set its offsets in the \
         target and name it in --moved, or leave it out of --groups"
    )]
    ShareGroup(String),
    /// This mirror would get fewer replicas than its source needs to acknowledge a record, which is the number.
    #[error(
        "the mirror of {0} would have fewer replicas than the source's min.insync.replicas={1}: add brokers to the \
         target, or choose the number with --replicas"
    )]
    TooFewBrokers(String, i16),
    /// This mirror inherits a lower `min.insync.replicas` than that of its source, which is the number.
    #[error(
        "the mirror {0} has a lower min.insync.replicas than its source: run `gregor config set min.insync.replicas={1} \
         --topic {0}` on the target, or set the value that you want in that way"
    )]
    LowerMinIsr(String, i16),
    /// By this config, this mirror compacts records that its source keeps.
    #[error(
        "the {1} of the mirror {0} lets it compact records that its source keeps: delete the mirror to copy it again, or \
         promote it with --accept-later-start"
    )]
    CompactsMore(String, &'static str),
    /// All checks have passed, and the promotion itself has failed. After any other error, nothing is promoted.
    #[error("{0}; some mirrors may be promoted already")]
    PartlyPromoted(Box<MirrorError>),
}

impl MirrorError {
    /// Returns whether the step may succeed without an operator.
    pub fn is_retriable(&self) -> bool {
        let Self::Request { error, .. } = self else { return false };
        // Another copier has been faster, or a response was lost. The next look at the target shows the result.
        let is_done = matches!(error.code(), Some(ErrorCode::TopicAlreadyExists | ErrorCode::InvalidPartitions));
        is_done || is_temporary(error)
    }

    /// Returns the source's topic that a cluster keeps from being copied, if the others can be.
    pub(crate) fn blocked_topic(&self) -> Option<String> {
        match self {
            Self::TopicRefused { topic, .. } => Some(topic.clone()),
            Self::Stopped(name, _) => Some(name.topic.to_string()),
            _ => None,
        }
    }
}

/// Describes an error. A cluster does not say which permission is missing, so this names all that the resource needs.
fn explain(cluster: ClusterRole, error: &ClientError) -> String {
    let Some(code) = error.code() else { return error.to_string() };
    let permissions = match (cluster, code) {
        (ClusterRole::Source, ErrorCode::TopicAuthorizationFailed) => "Read and DescribeConfigs on the topic",
        (ClusterRole::Source, ErrorCode::GroupAuthorizationFailed) => "Describe on the group",
        (ClusterRole::Source, ErrorCode::ClusterAuthorizationFailed) => "Describe on the cluster",
        (ClusterRole::Target, ErrorCode::TopicAuthorizationFailed) => {
            "Create, Read, Write, Alter, Delete and AlterConfigs on the topic"
        }
        (ClusterRole::Target, ErrorCode::GroupAuthorizationFailed) => "Read on the group",
        (ClusterRole::Target, ErrorCode::ClusterAuthorizationFailed) => "Alter on the cluster",
        _ => return error.to_string(),
    };
    format!("{code}: the copier needs {permissions}")
}

/// A broker without a controller returns `BROKER_NOT_AVAILABLE`, which Kafka does not list as retriable.
pub(crate) fn is_temporary(error: &ClientError) -> bool {
    error.is_retriable() || error.code() == Some(ErrorCode::BrokerNotAvailable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_names_permissions_only_if_one_is_missing() {
        let refusal = |code| {
            StopReason::Refused(ClusterRole::Source, Box::new(ClientError::Broker { code, message: None })).to_string()
        };
        assert_eq!(
            refusal(ErrorCode::TopicAuthorizationFailed),
            "the source refuses: TOPIC_AUTHORIZATION_FAILED: the copier needs Read and DescribeConfigs on the topic"
        );
        assert!(!refusal(ErrorCode::InvalidRequest).contains("the copier needs"));
    }
}
