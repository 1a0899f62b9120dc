//! Admin operations on a running cluster, in scenario syntax: `elect orders-0`, `elect orders-0 uncleanly`, `reassign
//! orders-0 to 1,2,4`, `cancel orders-0`, `grow orders to 5`, `throttle orders to 2000`, `unthrottle orders`, `set
//! orders min.insync.replicas=2`, `delete orders-0 to 40`, `delete orders-0`, `unregister 3`, `finalize 31`,
//! `finalize transaction.version=2`.
//!
//! Each operation is one call of gregor's admin client. This module does not check the result; the invariants check its
//! effects.

use crate::event::ClientEvent;
use client::{
    PartitionName,
    admin::{Admin, AlterConfigOp, AlterConfigOps, ConfigResource, ElectionType},
    cluster::Cluster,
};
use metadata::image::METADATA_VERSION;
use protocol::ids::{BrokerId, Offset, PartitionIndex};
use runtime::observe;
use std::{collections::BTreeMap, fmt, time::Duration};

/// How long an operation waits for its response.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);

/// An admin request that a scenario or a workload sends to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminOperation {
    /// Elects the preferred leader of a partition.
    Elect(PartitionName),
    /// Elects any replica of a leaderless partition, even if it is missing committed records.
    ElectUncleanly(PartitionName),
    /// Reassigns a partition to these brokers.
    Reassign(PartitionName, Vec<BrokerId>),
    /// Cancels the reassignment of a partition.
    Cancel(PartitionName),
    /// Increases a topic's partition count to this total.
    Grow(String, i32),
    /// Sets a topic's replication throttle in bytes per second, or removes it.
    Throttle(String, Option<u64>),
    /// Sets topic configs.
    Set(String, Vec<(String, String)>),
    /// Deletes a partition's records below this offset, or all committed records.
    Delete(PartitionName, Option<Offset>),
    /// Unregisters a broker, unless it is running.
    Unregister(BrokerId),
    /// Finalizes this level of a feature, if all nodes support it. The default feature is `metadata.version`.
    Finalize(String, i16),
}

impl AdminOperation {
    /// Parses an operation in scenario syntax.
    ///
    /// # Errors
    /// Returns a message that lists the valid forms.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "'{text}' is not an operation: write it as 'elect orders-0', 'elect orders-0 uncleanly', 'reassign orders-0 to 1,2,4', 'cancel orders-0', \
                 'grow orders to 5', 'throttle orders to 2000', 'unthrottle orders', \
                 'set orders min.insync.replicas=2', 'delete orders-0 to 40', 'delete orders-0', 'unregister 3', \
                 'finalize 31' or 'finalize transaction.version=2'"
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
            ["finalize", level] => {
                let (feature, level) = level.split_once('=').unwrap_or((METADATA_VERSION, level));
                level.parse().ok().map(|level| Self::Finalize(feature.into(), level))
            }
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

    /// Executes the operation once and returns whether the cluster reported success. Timeouts and rejections are
    /// expected under faults.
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
            Self::Finalize(feature, level) => admin.upgrade_features(&[(feature, *level)], false).await.is_ok(),
            Self::Unregister(broker_id) => admin.unregister_broker(*broker_id).await.is_ok(),
        }
    }
}

async fn alter(admin: &Admin, changes: impl IntoIterator<Item = (ConfigResource, AlterConfigOps)>) -> bool {
    let altered = admin.incremental_alter_configs(&changes.into_iter().collect(), false).await;
    altered.is_ok_and(|outcomes| outcomes.values().all(Result::is_ok))
}

/// Sets or removes the throttled replicas and the leader and follower rates (KIP-73).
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
            Self::Finalize(feature, level) if feature == METADATA_VERSION => write!(f, "finalize {level}"),
            Self::Finalize(feature, level) => write!(f, "finalize {feature}={level}"),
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
            "finalize 31",
            "finalize transaction.version=2",
        ] {
            assert_eq!(AdminOperation::parse(words).expect("the operation parses").to_string(), words);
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
