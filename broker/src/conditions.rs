//! The one list of a node's [conditions](NodeCondition), which `gregor doctor`, the console and the metrics read.
//!
//! What is wrong with one partition, such as damage or a failing object store, is in that partition's entry of
//! DescribeLogDirs instead: the cure depends on the other replicas.

use crate::partition::Partition;
use crate::replica_manager::{DirectoryDescription, ReplicaManager};
use crate::replication::catch_up::{CatchUp, CatchUpState};
use crate::share_coordinator::dead_letters::DeadLetterWriter;
use collections::SortedMap;
use futures_util::future::join_all;
use metadata::config::{Properties, broker_keys, topic_keys};
use protocol::internal::{ConditionSeverity, DirectoryState, NodeCondition};
use protocol::wording::counted;
use socket_server::conditions::{self, ControllerConditions};
use socket_server::node_security::NodeSecurity;
use std::sync::Arc;

/// The parts of a node that can have conditions.
pub struct ConditionSources<'a> {
    pub properties: &'a Properties,
    pub partitions: &'a ReplicaManager,
    pub catch_up: &'a CatchUp,
    pub dead_letters: &'a DeadLetterWriter,
    pub security: &'a NodeSecurity,
    pub controller: Option<&'a ControllerConditions>,
}

impl ConditionSources<'_> {
    /// Returns the conditions, the worst first. Visits every replica, and waits for the disks for at most two seconds.
    pub async fn list(&self) -> Vec<NodeCondition> {
        let node = format!("broker {}", self.partitions.context().local);
        let mut directories = join_all(self.partitions.describe_directories().into_iter().map(directory_state)).await;
        let mut found = conditions::of_security(self.security, &node);
        if let Some(controller) = self.controller {
            found.extend(conditions::of_security(&controller.security, &node));
            if directories.iter().all(|directory| directory.path != controller.disk.root()) {
                directories.push(controller.directory().await);
            }
        }

        found.extend(directories.iter().flat_map(|directory| directory.conditions(&node)));
        found.extend(self.of_replicas(&node));
        found.extend(self.of_missing_logs(&node));
        found.extend(self.of_dead_letters(&node));
        found.extend(self.of_settings(&node));
        // A listener and the logins to it refuse the same stores.
        found.sort();
        found.dedup();
        found
    }

    fn of_replicas(&self, node: &str) -> Vec<NodeCondition> {
        let replicas = self.partitions.all();
        let mut found = Vec::new();

        let has_late_transaction = |partition: &Arc<Partition>| {
            partition.lock_unless_stalled().is_ok_and(|replica| replica.has_late_transaction())
        };
        if let Some(names) = names_where(&replicas, has_late_transaction) {
            let message = format!(
                "a transaction that is open for longer than transaction.max.timeout.ms blocks read_committed consumers \
                 of {names} on {node}: run `gregor transaction find-hanging`"
            );
            found.push(NodeCondition::new(ConditionSeverity::Unavailable, "late_transaction", message));
        }

        // A replica outside the ISR is a problem of its partition, which every tool sees in the metadata.
        if let CatchUpState::Behind(behind) = self.catch_up.state(self.partitions)
            && let Some(names) = names_where(&replicas, |partition| behind.contains(&partition.id()))
        {
            let message = format!(
                "{node} is in the ISR of {names}, but has yet to reach the end of the leader's log: records of acks=1 \
                 are lost if the leader stops now"
            );
            found.push(NodeCondition::new(ConditionSeverity::Degraded, "catching_up", message));
        }

        let cleaner = self.partitions.cleaner();
        if let Some(names) = names_where(&replicas, |partition| cleaner.is_uncleanable(partition)) {
            let message = format!(
                "{node} has stopped compacting {names} after an error, so the disk fills up: its log has the cause, and \
                 a restart tries again"
            );
            found.push(NodeCondition::new(ConditionSeverity::Warning, "log_uncleanable", message));
        }

        // Where the topic itself disables copies, its local retention is the total one.
        let image = self.partitions.context().image.get();
        let waits_for_copy = |partition: &Arc<Partition>| {
            image.configs.of_topic(partition.topic(), topic_keys::REMOTE_LOG_COPY_DISABLE) != Some(true)
                && partition.lock_unless_stalled().is_ok_and(|replica| {
                    let log = replica.log();
                    log.config().tiering.is_some_and(|tiering| !tiering.copies) && log.segment_count() > 1
                })
        };
        if let Some(names) = names_where(&replicas, waits_for_copy) {
            let message = format!(
                "{node} keeps the closed segments of {names} beyond their local retention, so the disk fills up: remove \
                 gregor.remote.log.copy.disable"
            );
            found.push(NodeCondition::new(ConditionSeverity::Warning, "remote_copy_paused", message));
        }
        found
    }

    /// The metadata shows such a partition with a leader.
    fn of_missing_logs(&self, node: &str) -> Option<NodeCondition> {
        let context = self.partitions.context();
        let image = context.image.get();
        let mut led = self.partitions.without_log().into_iter().filter_map(|tp| {
            image.partition(tp).filter(|state| state.leader == Some(context.local))?;
            Some(format!("{}-{}", image.topic(tp.topic_id)?.name, tp.partition))
        });
        let names = with_others(led.next()?, led.count());
        let message = format!("{node} leads {names}, but cannot open or create the log: its own log has the cause");
        Some(NodeCondition::new(ConditionSeverity::Unavailable, "leader_without_log", message))
    }

    /// Returns a condition for each group whose dead letters wait, with the reason of its first partition.
    fn of_dead_letters(&self, node: &str) -> Vec<NodeCondition> {
        let image = self.partitions.context().image.get();
        let mut by_group: SortedMap<String, (String, String, usize)> = SortedMap::new();
        for (key, reason) in self.dead_letters.waiting() {
            let Some(topic) = image.topic(key.tp.topic_id) else { continue };
            let name = format!("{}-{}", topic.name, key.tp.partition);
            let (.., count) = by_group.entry(key.group_id).or_insert((name, reason, 0));
            *count += 1;
        }

        let condition = |(group, (first, reason, count)): (String, (String, String, usize))| {
            let names = with_others(first, count - 1);
            let message = format!(
                "the dead letters of share group {group} for {names} wait on {node}, and hold up its deliveries: {reason}"
            );
            NodeCondition::new(ConditionSeverity::Unavailable, "dead_letters_waiting", message)
        };
        by_group.into_iter().map(condition).collect()
    }

    fn of_settings(&self, node: &str) -> Vec<NodeCondition> {
        let mut found = Vec::new();
        if !self.properties.value(broker_keys::LOG_CLEANER_ENABLE) {
            let message = format!("{node} has log.cleaner.enable=false, so __consumer_offsets grows without a limit");
            found.push(NodeCondition::new(ConditionSeverity::Warning, "log_cleaner_disabled", message));
        }

        let producers = &self.partitions.context().producers;
        if producers.rejected() > 0 && producers.count() >= producers.max() {
            let message = format!(
                "{node} rejects new producers, because it has reached gregor.producer.ids.max={}: raise that, or find \
                 the client that keeps creating producers",
                producers.max()
            );
            found.push(NodeCondition::new(ConditionSeverity::Warning, "producer_ids_exhausted", message));
        }
        found
    }
}

async fn directory_state(directory: DirectoryDescription) -> DirectoryState {
    let space = if directory.failed { None } else { conditions::disk_space(&directory.disk).await };
    DirectoryState {
        path: directory.disk.root(),
        is_offline: directory.failed,
        fault: directory.fault,
        has_strays: directory.strays > 0,
        is_cordoned: directory.cordoned,
        space: space.map(|space| (space.usable_bytes, space.total_bytes)),
    }
}

/// Names the first replica that matches, and counts the others.
fn names_where(replicas: &[Arc<Partition>], matches: impl Fn(&Arc<Partition>) -> bool) -> Option<String> {
    let mut matching = replicas.iter().filter(|partition| matches(partition));
    let first = matching.next()?;
    Some(with_others(format!("{}-{}", first.topic(), first.id().partition), matching.count()))
}

fn with_others(name: String, others: usize) -> String {
    if others == 0 { name } else { format!("{name} and {}", counted(others, "more partition")) }
}
