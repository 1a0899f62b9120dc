//! Pure. What the loss of each node and of each zone would do to every partition, in its current state.

use super::{Layout, PlacedPartition};
use collections::{SortedMap, SortedSet};
use scenario::impact::{PartitionEffect, SurvivingReplicas};
use serde::Serialize;
use std::fmt;

/// Something that fails as a whole. It displays as `node 3` or `zone a`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FailureDomain {
    /// A broker or a controller, by its real id.
    Node(i32),
    /// All nodes of a zone.
    Zone(String),
}

impl fmt::Display for FailureDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(f, "node {id}"),
            Self::Zone(name) => write!(f, "zone {name}"),
        }
    }
}

/// The consequences of losing one node or zone, besides the nodes that are down already.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct DomainFailure {
    /// What fails.
    pub domain: FailureDomain,
    /// The controllers that still run.
    pub controllers_left: usize,
    /// Whether those are no majority.
    pub loses_quorum: bool,
    /// For each topic that is affected, how many of its partitions have each effect.
    pub topics: SortedMap<String, SortedMap<PartitionEffect, usize>>,
}

impl DomainFailure {
    fn of(layout: &Layout, domain: FailureDomain, mut failing: SortedSet<i32>) -> Self {
        failing.extend(layout.deployment.nodes.iter().filter(|node| node.is_down).map(|node| node.id));
        let controllers_left = layout.deployment.controllers().filter(|node| !failing.contains(&node.id)).count();
        let loses_quorum = layout.loses_quorum(&failing);

        let mut topics: SortedMap<String, SortedMap<PartitionEffect, usize>> = SortedMap::new();
        for partition in &layout.partitions {
            if let Some(effect) = effect_now(partition, &failing, loses_quorum) {
                *topics.entry(partition.topic.clone()).or_default().entry(effect).or_default() += 1;
            }
        }
        Self { domain, controllers_left, loses_quorum, topics }
    }

    /// Counts the partitions that have this effect.
    pub fn count(&self, effect: PartitionEffect) -> usize {
        self.topics.values().filter_map(|effects| effects.get(&effect)).sum()
    }

    /// Returns the topics of which some partition takes no writes.
    pub fn stopped_topics(&self) -> SortedSet<String> {
        let stopped = self.topics.iter().filter(|(_, effects)| effects.keys().any(|effect| effect.stops_writes()));
        stopped.map(|(name, _)| name.clone()).collect()
    }
}

/// Returns what the failure of these nodes does to a partition, unless it has no in-sync replica there.
pub(super) fn effect_now(
    partition: &PlacedPartition,
    failing: &SortedSet<i32>,
    loses_quorum: bool,
) -> Option<PartitionEffect> {
    let state = &partition.state;
    let Some(leader) = state.leader else { return Some(PartitionEffect::Offline) };
    let left = |ids: &[i32]| ids.iter().filter(|id| !failing.contains(*id)).count();
    let surviving = SurvivingReplicas {
        in_sync: left(&state.isr),
        eligible: left(&state.eligible),
        has_leader: !failing.contains(&leader),
    };
    (surviving.in_sync < state.isr.len()).then(|| surviving.effect(partition.min_isr, loses_quorum))
}

/// The static results of a check.
#[derive(Clone, Debug)]
pub(crate) struct Survey {
    /// The failure of each node, and then of each zone.
    pub failures: Vec<DomainFailure>,
}

impl Survey {
    pub(super) fn of(layout: &Layout) -> Self {
        let mut failures = Vec::new();
        for node in &layout.deployment.nodes {
            failures.push(DomainFailure::of(layout, FailureDomain::Node(node.id), [node.id].into()));
        }
        for (zone, nodes) in layout.zones() {
            failures.push(DomainFailure::of(layout, FailureDomain::Zone(zone.into()), nodes));
        }
        Self { failures }
    }
}
