//! Pure. A scenario for a few partitions of a deployment, with the nodes that they need.
//!
//! It has all controllers, so the quorum fails as the real one does. A scenario numbers its nodes in its own way, and
//! has either combined or dedicated controllers. If a cluster has both kinds, a combined node becomes two that fail
//! together.

use super::{CheckPlan, PlacedPartition, Subject};
use crate::real_names::RealNames;
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use protocol::{topic_name::OFFSETS_TOPIC, transaction::TRANSACTION_STATE_TOPIC};
use scenario::{FIRST_CONTROLLER, Scenario};

/// The fewest brokers of a run, if the cluster has them. Advice and incidents need room for three replicas.
const BROKERS_MIN: usize = 3;

/// A part of a deployment as a scenario.
#[derive(Clone, Debug)]
pub(crate) struct Reduction {
    /// The scenario, without faults. Its only topic has the chosen partitions, in their order, with all replicas in sync.
    pub scenario: Scenario,
    /// What its nodes and partitions stand for. The brokers have the lowest ids.
    pub names: RealNames,
}

impl Reduction {
    /// Returns the id in the scenario of a real broker.
    ///
    /// # Panics
    /// The scenario does not have it.
    pub fn broker(&self, real: i32) -> i32 {
        self.nodes(&[real].into())[0]
    }

    /// Returns the ids in the scenario of those real nodes that it has.
    pub fn nodes(&self, real: &SortedSet<i32>) -> Vec<i32> {
        self.names.nodes.iter().filter(|(_, id)| real.contains(*id)).map(|(simulated, _)| *simulated).collect()
    }

    /// Returns the ids in the scenario of the replicas of a partition, the leader first.
    pub fn assignment(&self, partition: &PlacedPartition) -> Vec<i32> {
        partition.replicas_from_leader().into_iter().map(|id| self.broker(id)).collect()
    }
}

/// Counts the replicas of a partition that are not on these brokers.
pub(super) fn further_brokers(partition: &PlacedPartition, brokers: &SortedSet<i32>) -> usize {
    partition.state.replicas.iter().filter(|id| !brokers.contains(*id)).count()
}

impl CheckPlan {
    /// Returns a scenario for some partitions of a subject, of which there must be at least one. It has their brokers,
    /// and `also` these. The group's coordinator is the leader of the first partition, if that broker is one.
    pub fn reduce(&self, subject: &Subject, partitions: &[&PlacedPartition], also: &SortedSet<i32>) -> Reduction {
        let mut brokers = self.combined_nodes();
        brokers.extend(also.iter().copied());
        brokers.extend(partitions.iter().flat_map(|partition| partition.state.replicas.iter().copied()));
        let offsets = self
            .layout
            .partitions_of(OFFSETS_TOPIC)
            .min_by_key(|offsets| (offsets.leader() != partitions[0].leader(), further_brokers(offsets, &brokers)));
        brokers.extend(offsets.iter().flat_map(|offsets| offsets.state.replicas.iter().copied()));

        let transaction_state = self.layout.partitions_of(TRANSACTION_STATE_TOPIC).next();
        let needed = transaction_state.map_or(0, |partition| partition.state.replicas.len()).max(BROKERS_MIN);
        for node in self.layout.deployment.brokers() {
            if brokers.len() < needed {
                brokers.insert(node.id);
            }
        }

        let mut reduction = self.with_nodes(&subject.template, &brokers);
        let assignment = partitions.iter().map(|partition| reduction.assignment(partition)).collect();
        reduction.scenario.topics[0].assignment = assignment;
        reduction.scenario.topics[0].partitions = partitions.len() as i32;
        let coordinators = offsets.map(|partition| reduction.assignment(partition));
        if let (Some(topic), Some(replicas)) = (&mut reduction.scenario.offsets_topic, coordinators) {
            topic.replicas = Some(replicas.len() as i16);
            topic.assignment = vec![replicas];
        }
        reduction.scenario.remove_ignored_properties();
        reduction.names.partitions = self.real_partitions(&reduction.scenario.topics[0].name, partitions);
        reduction
    }

    /// Returns the brokers that every run has, because they are controllers too.
    pub(super) fn combined_nodes(&self) -> SortedSet<i32> {
        self.layout.deployment.controllers().filter(|node| node.is_broker).map(|node| node.id).collect()
    }

    fn with_nodes(&self, template: &Scenario, brokers: &SortedSet<i32>) -> Reduction {
        let controllers: Vec<i32> = self.layout.deployment.controllers().map(|node| node.id).collect();
        let mut scenario = template.clone();
        let cluster = &mut scenario.cluster;
        cluster.brokers = brokers.len() as i32;
        cluster.controllers = controllers.len() as i32;
        cluster.combined = controllers.iter().all(|id| brokers.contains(id));

        let mut ordered: Vec<i32> = brokers.iter().copied().collect();
        ordered.sort_by_key(|id| !controllers.contains(id));
        let mut ids: Vec<(i32, i32)> = (1..).zip(ordered).collect();
        if !cluster.combined {
            ids.extend((FIRST_CONTROLLER..).zip(controllers));
        }

        for (simulated, real) in &ids {
            let mut properties = self.node_properties[real].clone();
            if let Some(rack) = self.layout.node(*real).rack.as_ref().filter(|rack| !rack.is_empty()) {
                properties.set(broker_keys::BROKER_RACK.name(), rack.replace(char::is_whitespace, "-"));
            }
            if !properties.is_empty() {
                cluster.node_properties.insert(simulated.to_string(), properties);
            }
        }
        Reduction { scenario, names: RealNames { nodes: ids.into_iter().collect(), partitions: SortedMap::new() } }
    }

    /// Returns the real name of each partition of the scenario's `topic`, where it differs and its placement is known.
    fn real_partitions(&self, topic: &str, partitions: &[&PlacedPartition]) -> SortedMap<String, String> {
        let mut names = SortedMap::new();
        for (index, partition) in partitions.iter().enumerate() {
            let simulated = format!("{topic}-{index}");
            let real = format!("{}-{}", partition.topic, partition.index);
            if simulated != real && !self.layout.topic_of(partition).placement.is_empty() {
                names.insert(simulated, real);
            }
        }
        names
    }
}
