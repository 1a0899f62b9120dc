//! What an operator does to a cluster that runs, in a scenario's words: `elect orders-0`, `elect orders-0 uncleanly`, `reassign orders-0 to 1,2,4`,
//! `cancel orders-0`, `grow orders to 5`, `throttle orders to 2000`, `unthrottle orders`,
//! `set orders min.insync.replicas=2`, `delete orders-0 to 40`, `delete orders-0`, `unregister 3`, `finalize 28`.
//!
//! An operation is one call of gregor's own admin client. Whether the cluster did it is not judged here: the invariants see
//! what came of it.

use crate::event::ClientEvent;
use client::{
    PartitionName,
    admin::{Admin, AlterConfigOp, AlterConfigOps, ConfigResource, ElectionType},
    cluster::Cluster,
};
use protocol::ids::{BrokerId, Offset, PartitionIndex};
use runtime::observe;
use std::{collections::BTreeMap, fmt, time::Duration};

/// How long an operator waits for an answer.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminOperation {
    /// The preferred leader of a partition is to lead it.
    Elect(PartitionName),
    /// Any replica of a partition that nobody leads is to lead it, whatever it lacks.
    ElectUncleanly(PartitionName),
    /// A partition moves to these brokers.
    Reassign(PartitionName, Vec<BrokerId>),
    /// The move of a partition is taken back.
    Cancel(PartitionName),
    /// A topic gets more partitions: so many in all.
    Grow(String, i32),
    /// Replication of a topic is limited to so many bytes a second, or no longer.
    Throttle(String, Option<u64>),
    /// A topic's settings change.
    Set(String, Vec<(String, String)>),
    /// The records of a partition before this offset, or all that are committed, are deleted.
    Delete(PartitionName, Option<Offset>),
    /// The registration of a broker is removed, unless it runs.
    Unregister(BrokerId),
    /// This level of `metadata.version` is finalized, if all nodes support it.
    Finalize(i16),
}

impl AdminOperation {
    /// Reads a scenario's words.
    ///
    /// # Errors
    /// Says what an operation looks like.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "'{text}' is not an operation: write it as 'elect orders-0', 'elect orders-0 uncleanly', 'reassign orders-0 to 1,2,4', 'cancel orders-0', \
                 'grow orders to 5', 'throttle orders to 2000', 'unthrottle orders', \
                 'set orders min.insync.replicas=2', 'delete orders-0 to 40', 'delete orders-0', 'unregister 3' or 'finalize 28'"
            )
        };
        let words: Vec<&str> = text.split_whitespace().collect();
        let partition = |tp: &str| {
            let (topic, index) = tp.rsplit_once('-')?;
            Some(PartitionName::new(topic, PartitionIndex(index.parse().ok()?)))
        };
        let parsed = match &*words {
            ["elect", tp] => partition(tp).map(Self::Elect),
            ["elect", tp, "uncleanly"] => partition(tp).map(Self::ElectUncleanly),
            ["unregister", id] => id.parse().ok().map(|id| Self::Unregister(BrokerId(id))),
            ["finalize", level] => level.parse().ok().map(Self::Finalize),
            ["cancel", tp] => partition(tp).map(Self::Cancel),
            ["grow", topic, "to", count] => count.parse().ok().map(|count| Self::Grow((*topic).into(), count)),
            ["throttle", topic, "to", rate] => {
                rate.parse().ok().map(|rate| Self::Throttle((*topic).into(), Some(rate)))
            }
            ["unthrottle", topic] => Some(Self::Throttle((*topic).into(), None)),
            ["delete", tp] => partition(tp).map(|name| Self::Delete(name, None)),
            ["delete", tp, "to", offset] => {
                partition(tp).zip(offset.parse().ok()).map(|(name, offset)| Self::Delete(name, Some(Offset(offset))))
            }
            ["reassign", tp, "to", brokers] => {
                let brokers: Option<Vec<BrokerId>> =
                    brokers.split(',').map(|id| id.parse().ok().map(BrokerId)).collect();
                partition(tp).zip(brokers).map(|(name, brokers)| Self::Reassign(name, brokers))
            }
            ["set", topic, configs @ ..] if !configs.is_empty() => {
                let pair = |config: &&str| config.split_once('=').map(|(key, value)| (key.into(), value.into()));
                configs.iter().map(pair).collect::<Option<_>>().map(|pairs| Self::Set((*topic).into(), pairs))
            }
            _ => None,
        };
        parsed.ok_or_else(invalid)
    }

    /// Does it, once, and tells whether the cluster says that it did. That nobody answers, or that the cluster refuses, is
    /// what may happen.
    pub async fn execute(&self, cluster: &Cluster) -> bool {
        let admin = &Admin::new(cluster.clone(), ADMIN_TIMEOUT);
        match self {
            Self::Elect(name) => admin.elect_leaders(ElectionType::Preferred, std::slice::from_ref(name)).await.is_ok(),
            Self::ElectUncleanly(name) => {
                admin.elect_leaders(ElectionType::Unclean, std::slice::from_ref(name)).await.is_ok()
            }
            Self::Reassign(name, brokers) => {
                let target = BTreeMap::from([(name.clone(), Some(brokers.clone()))]);
                admin.alter_partition_reassignments(&target).await.is_ok()
            }
            Self::Cancel(name) => {
                admin.alter_partition_reassignments(&BTreeMap::from([(name.clone(), None)])).await.is_ok()
            }
            Self::Grow(topic, count) => {
                admin.create_partitions(&BTreeMap::from([(topic.clone(), *count)]), false).await.is_ok()
            }
            Self::Set(topic, configs) => {
                let configs = configs.iter().map(|(key, value)| (key.clone(), AlterConfigOp::Set(value.clone())));
                alter(admin, [(ConfigResource::Topic(topic.clone()), configs.collect())]).await
            }
            Self::Throttle(topic, bytes_per_s) => throttle(admin, topic, *bytes_per_s).await,
            Self::Delete(name, before) => delete(admin, name, *before).await,
            Self::Finalize(level) => {
                admin.upgrade_feature(metadata::image::METADATA_VERSION, *level, false).await.is_ok()
            }
            Self::Unregister(broker_id) => admin.unregister_broker(*broker_id).await.is_ok(),
        }
    }
}

async fn alter(admin: &Admin, changes: impl IntoIterator<Item = (ConfigResource, AlterConfigOps)>) -> bool {
    let altered = admin.incremental_alter_configs(&changes.into_iter().collect(), false).await;
    altered.is_ok_and(|outcomes| outcomes.values().all(Result::is_ok))
}

/// Which replicas are limited, and how much they may send and fetch (KIP-73).
async fn throttle(admin: &Admin, topic: &str, bytes_per_s: Option<u64>) -> bool {
    let change = |value: Option<String>| value.map_or(AlterConfigOp::Delete, AlterConfigOp::Set);
    let both = |suffix: &str, value: Option<String>| -> AlterConfigOps {
        ["leader", "follower"]
            .map(|role| (format!("{role}.replication.throttled.{suffix}"), change(value.clone())))
            .into()
    };
    let topic_configs =
        (ConfigResource::Topic(topic.to_owned()), both("replicas", bytes_per_s.map(|_| "*".to_owned())));
    let broker_configs = (ConfigResource::Broker(None), both("rate", bytes_per_s.map(|rate| rate.to_string())));
    alter(admin, [topic_configs, broker_configs]).await
}

async fn delete(admin: &Admin, name: &PartitionName, before: Option<Offset>) -> bool {
    observe::emit(|| ClientEvent::DeletionInvoked { tp: name.clone(), before });
    let offsets = BTreeMap::from([(name.clone(), before)]);
    let deleted = admin.delete_records(&offsets).await.unwrap_or_default();
    let Some(Ok(low_watermark)) = deleted.get(name) else { return false };
    observe::emit(|| ClientEvent::DeletionAcknowledged { tp: name.clone(), low_watermark: *low_watermark });
    true
}

impl fmt::Display for AdminOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Elect(name) => write!(f, "elect {name}"),
            Self::ElectUncleanly(name) => write!(f, "elect {name} uncleanly"),
            Self::Cancel(name) => write!(f, "cancel {name}"),
            Self::Grow(topic, count) => write!(f, "grow {topic} to {count}"),
            Self::Throttle(topic, Some(rate)) => write!(f, "throttle {topic} to {rate}"),
            Self::Throttle(topic, None) => write!(f, "unthrottle {topic}"),
            Self::Reassign(name, brokers) => {
                let brokers: Vec<String> = brokers.iter().map(ToString::to_string).collect();
                write!(f, "reassign {name} to {}", brokers.join(","))
            }
            Self::Set(topic, configs) => {
                write!(f, "set {topic}")?;
                configs.iter().try_for_each(|(key, value)| write!(f, " {key}={value}"))
            }
            Self::Finalize(level) => write!(f, "finalize {level}"),
            Self::Unregister(broker_id) => write!(f, "unregister {broker_id}"),
            Self::Delete(name, None) => write!(f, "delete {name}"),
            Self::Delete(name, Some(before)) => write!(f, "delete {name} to {before}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_round_trips_valid_operations_and_rejects_invalid_ones() {
        for words in [
            "elect my-topic-3",
            "elect orders-0 uncleanly",
            "reassign orders-0 to 1,2,4",
            "cancel orders-0",
            "grow orders to 5",
            "throttle orders to 2000",
            "unthrottle orders",
            "set orders min.insync.replicas=2 retention.ms=100",
            "delete orders-0 to 40",
            "delete orders-0",
            "unregister 3",
            "finalize 28",
        ] {
            assert_eq!(AdminOperation::parse(words).expect("an operation").to_string(), words);
        }
        for invalid in [
            "",
            "elect",
            "elect orders",
            "reassign orders-0 to",
            "reassign orders-0 to a,b",
            "set orders",
            "set orders a",
            "grow orders to many",
        ] {
            assert!(AdminOperation::parse(invalid).is_err(), "{invalid}");
        }
    }
}
