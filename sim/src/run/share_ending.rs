//! The liveness of share groups: after the faults they get new records, and in the end their lag is zero.
//!
//! A slow group passes if it is still working through its backlog. A delivery that repeats an earlier delivery count is
//! not such progress. A group is excused if a partition that it needs is offline or has lost committed records, if a
//! transaction may hang, or if the configs leave its dead letters waiting. The outcome `unread` then shows what it has missed.

use super::{Runner, ending::PROGRESS_TIMEOUT};
use crate::{clock, time::in_seconds};
use metadata::config::{group_keys, share::check_dead_letter_topic};
use protocol::{
    ids::TopicPartition,
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
};
use scenario::ShareWorkload;
use std::time::Duration;

/// How long a group with lag may go without progress, in addition to its timeouts: half of its time to catch up.
const IDLE_MAX: Duration = Duration::from_secs(20);

impl Runner {
    /// Counts only later deliveries as progress.
    pub(super) fn begin_share_progress_check(&self) {
        let shared = self.cluster.shared();
        let traces = &mut shared.borrow_mut().causes.share_groups;
        for load in self.scenario.share_workloads() {
            traces.entry(load.group().into()).or_default().begin_progress_check(clock::now());
        }
    }

    /// Describes a share group that has received no new record from a partition of a topic that `is_written`, unless it
    /// is still working off that partition's backlog after half of [`PROGRESS_TIMEOUT`]. One that is slow or keeps
    /// crashing may spend all the time on one poll, and is left to [`Self::unfinished_share_group`].
    pub(super) fn stalled_share_group(&self, is_written: &dyn Fn(&str) -> bool) -> Option<String> {
        let shared = self.cluster.shared();
        let shared = shared.borrow();
        let is_quick = |load: &ShareWorkload| {
            self.scenario
                .share_workloads()
                .all(|it| it.group() != load.group() || !it.is_slow() && !it.poison.crashes_members())
        };
        let checked = self.scenario.share_workloads().filter(|load| is_written(&load.topic) && is_quick(load));
        checked.filter(|load| self.must_serve(load)).find_map(|load| {
            let group = load.group();
            let trace = shared.causes.share_groups.get(group.as_str());
            let tp = self.partitions(&load.topic).into_iter().find(|tp| {
                !shared.liveness.has_processed(&group, *tp)
                    && trace.is_none_or(|trace| trace.worked_for(*tp) < PROGRESS_TIMEOUT / 2)
            })?;
            Some(format!("share group {group} has received no new record from {}-{}", load.topic, tp.partition))
        })
    }

    /// Describes a share group whose members have stopped with lag, although they were not working it off.
    pub(super) fn unfinished_share_group(&self) -> Option<String> {
        let shared = self.cluster.shared();
        let shared = shared.borrow();
        let slowest = self.scenario.share_workloads().map(|load| load.processing_time.0).max()?;
        self.scenario.share_workloads().find_map(|load| {
            let group = load.group();
            let topic = &load.topic;
            let (lag, idle) = *shared.causes.share_groups.get(group.as_str())?.endings.get(topic)?;
            let is_stuck = lag != Some(0) && idle > IDLE_MAX + self.allowance() / 2 + slowest;
            runtime::mark!(
                is_stuck && self.cluster.ledger().metadata.is_share_state_rolled_back(),
                "a share group is stuck after a restore has removed its state"
            );
            if !self.must_serve(load) {
                return None;
            }

            let lag = lag.map_or("an unknown lag".into(), |lag| format!("lag {lag}"));
            let idle_s = in_seconds(idle);
            is_stuck.then(|| format!("share group {group} has {lag} in {topic}, after {idle_s:.0} s without progress"))
        })
    }

    /// Returns whether the cluster has all that a share group needs. As in Kafka, it may wait for an operator if one of
    /// its partitions is offline, if its state is lost or is ahead of the log, or behind a transaction that hangs.
    fn must_serve(&self, load: &ShareWorkload) -> bool {
        let ledger = self.cluster.ledger();
        let group = load.group();
        let stores = [load.topic.as_str(), OFFSETS_TOPIC, SHARE_STATE_TOPIC];
        let dead_letters = self.scenario.group_config_values(&group, scenario::DEAD_LETTER_TOPIC);
        let is_needed = |topic: &str| stores.contains(&topic) || dead_letters.iter().any(|it| it == topic);
        let may_hang = self.scenario.has_transactions()
            && !self.expects_transactions_to_end()
            && !self.scenario.group_config_values(&group, group_keys::SHARE_ISOLATION_LEVEL.name()).is_empty();
        let is_refused = |topic: &String| {
            let mut nodes = ledger.setup.node_properties.values();
            !topic.is_empty() && nodes.any(|node| check_dead_letter_topic(&ledger.metadata.image, node, topic).is_err())
        };
        !may_hang
            && !dead_letters.iter().any(is_refused)
            && !ledger.metadata.is_share_state_rolled_back()
            && !self.offline_partitions().iter().any(|offline| is_needed(&offline.name.topic))
            && !stores.iter().flat_map(|topic| self.partitions(topic)).any(|tp| ledger.losses.has_loss(tp))
    }

    fn partitions(&self, topic: &str) -> Vec<TopicPartition> {
        let ledger = self.cluster.ledger();
        ledger
            .metadata
            .image
            .topic_by_name(topic)
            .into_iter()
            .flat_map(super::ending::partitions_of)
            .map(|(tp, ..)| tp)
            .collect()
    }
}
