//! Pure. Aims each standard failure at a subject, and chooses the partitions that stand for the others.

use super::{CheckPlan, PlacedPartition, Subject, reduction::further_brokers, subjects::Replication};
use crate::standard::{Failure, FailureScope, FaultLengths, StandardFailure, Victims};
use collections::{SortedMap, SortedSet};
use protocol::wording::counted;
use scenario::impact::PartitionEffect;
use std::cmp::Reverse;

/// Where a failure strikes.
struct Target<'a> {
    /// The real ids of the nodes that fail.
    nodes: SortedSet<i32>,
    /// The subject of the run's title.
    description: String,
    /// The partition that the timeline refers to, whose leader also coordinates the group.
    first: &'a PlacedPartition,
}

/// How a failure hits a partition. Three replicas can be hit in six ways.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Hit {
    replicas: usize,
    includes_leader: bool,
}

impl Hit {
    fn of(partition: &PlacedPartition, failing: &SortedSet<i32>) -> Self {
        Self {
            replicas: partition.state.replicas.iter().filter(|id| failing.contains(*id)).count(),
            includes_leader: failing.contains(&partition.leader()),
        }
    }
}

/// What decides the cost of one failure. Subjects that agree on it share a run.
#[derive(PartialEq)]
struct RunKey<'a> {
    clients: &'a SortedSet<String>,
    leader_properties: &'a SortedMap<String, String>,
    worst_effect: Option<PartitionEffect>,
    /// It matters only if the whole ISR fails: until then, an in-sync replica has every record and leads.
    replication: Option<&'a Replication>,
}

impl CheckPlan {
    /// Returns the standard failures. Each partition and application is in the scope of one run of each. The faults
    /// last `at_least` so long, and longer if the timeouts require it.
    pub fn failures(&self, at_least: FaultLengths) -> Vec<StandardFailure> {
        let lengths = self.fault_lengths().longest(at_least);
        Failure::ALL.into_iter().flat_map(|failure| self.runs_of(failure, lengths)).collect()
    }

    fn runs_of(&self, failure: Failure, lengths: FaultLengths) -> Vec<StandardFailure> {
        let mut runs: Vec<(Option<RunKey<'_>>, StandardFailure)> = Vec::new();
        for subject in &self.subjects {
            let target = self.aim(failure, subject);
            let key = target.as_ref().map(|target| self.run_key(failure, subject, target));
            if let Some((_, shared)) = runs.iter_mut().find(|(other, _)| self.reduces && *other == key) {
                share(shared, subject);
                continue;
            }
            let run = match target {
                Some(target) => self.run(failure, subject, &target, lengths),
                None => StandardFailure {
                    name: failure.name(),
                    scenario: Err("fewer than two zones".into()),
                    incident: None,
                    promise: failure.promise(),
                    scope: subject.scope.clone(),
                },
            };
            runs.push((key, run));
        }
        runs.into_iter().map(|(_, run)| run).collect()
    }

    fn run_key<'a>(&self, failure: Failure, subject: &'a Subject, target: &Target<'_>) -> RunKey<'a> {
        let worst_effect = self.worst_effect(subject, &target.nodes);
        let lags = matches!(failure, Failure::LagThenCrash | Failure::LagThenLostDisk);
        let loses_isr = lags || worst_effect == Some(PartitionEffect::Offline);
        RunKey {
            clients: &subject.scope.clients,
            leader_properties: &subject.key.leader_properties,
            worst_effect,
            replication: loses_isr.then_some(&subject.key.replication),
        }
    }

    fn worst_effect(&self, subject: &Subject, failing: &SortedSet<i32>) -> Option<PartitionEffect> {
        let loses_quorum = self.layout.loses_quorum(failing);
        subject.partitions.iter().filter_map(|partition| partition.effect_when_in_sync(failing, loses_quorum)).min()
    }

    /// Orders sets of nodes by what their failure does to a subject, the worst first.
    fn rank(&self, subject: &Subject, failing: &SortedSet<i32>) -> impl Ord + use<> {
        let effect = self.worst_effect(subject, failing);
        let controllers = self.layout.deployment.controllers().filter(|node| failing.contains(&node.id)).count();
        (effect.is_none(), effect, Reverse(controllers), Reverse(failing.len()))
    }

    /// Returns where a failure hurts a subject most, or `None` for the outage of a zone if there are no zones.
    fn aim<'a>(&self, failure: Failure, subject: &'a Subject) -> Option<Target<'a>> {
        let deployment = &self.layout.deployment;
        let controllers: Vec<i32> = deployment.controllers().map(|node| node.id).collect();
        let (mut nodes, description): (SortedSet<i32>, String) = match failure {
            Failure::ZoneOutage => {
                let (zone, nodes) =
                    self.layout.zones().into_iter().min_by_key(|(_, nodes)| self.rank(subject, nodes))?;
                let brokers = counted(deployment.brokers().filter(|node| nodes.contains(&node.id)).count(), "broker");
                let voters = counted(controllers.iter().filter(|id| nodes.contains(*id)).count(), "controller");
                (nodes, format!("Zone {zone}, with {brokers} and {voters},"))
            }
            Failure::QuorumLoss => {
                let majority = controllers[..=controllers.len() / 2].iter().copied().collect();
                (majority, "A majority of the controllers".into())
            }
            Failure::Blackout => (deployment.nodes.iter().map(|node| node.id).collect(), "The whole cluster".into()),
            _ => {
                let leaders: SortedSet<i32> = subject.partitions.iter().map(PlacedPartition::leader).collect();
                let alone = leaders.into_iter().map(|id| SortedSet::from([id]));
                (alone.min_by_key(|nodes| self.rank(subject, nodes))?, "A leader".into())
            }
        };

        let combined = self.combined_nodes();
        let first = subject.partitions.iter().min_by_key(|partition| {
            let hit = Hit::of(partition, &nodes);
            (Reverse(hit.includes_leader), Reverse(hit.replicas), further_brokers(partition, &combined))
        })?;
        if failure == Failure::CrashDuringRestart {
            nodes.extend(first.replicas_from_leader().into_iter().take(2));
        }
        Some(Target { nodes, description, first })
    }

    /// Returns one partition for each way in which the failure hits them, on as few brokers as it finds. If all of them
    /// lose their leader, it adds one that is spared, which shares the buffers and connections of the clients.
    fn sample<'a>(&self, subject: &'a Subject, target: &Target<'a>) -> Vec<&'a PlacedPartition> {
        if !self.reduces {
            let mut all: Vec<&PlacedPartition> = subject.partitions.iter().collect();
            all.sort_by_key(|partition| *partition != target.first);
            return all;
        }

        let mut by_hit: SortedMap<Hit, Vec<&PlacedPartition>> = SortedMap::new();
        for partition in &subject.partitions {
            by_hit.entry(Hit::of(partition, &target.nodes)).or_default().push(partition);
        }
        by_hit.remove(&Hit::of(target.first, &target.nodes));

        let mut sample = vec![target.first];
        let mut brokers = self.combined_nodes();
        brokers.extend(target.first.state.replicas.iter().copied());
        for (hit, alike) in by_hit.into_iter().rev() {
            let Some(chosen) = alike.into_iter().min_by_key(|one| further_brokers(one, &brokers)) else { continue };
            let has_live_leader = sample.iter().any(|one| !target.nodes.contains(&one.leader()));
            if hit.replicas == 0 && has_live_leader {
                continue;
            }
            brokers.extend(chosen.state.replicas.iter().copied());
            sample.push(chosen);
        }
        sample
    }

    fn run(&self, failure: Failure, subject: &Subject, target: &Target<'_>, lengths: FaultLengths) -> StandardFailure {
        let partitions = self.sample(subject, target);
        // The clients need a broker that survives, if the cluster has one.
        let replicas = partitions.iter().flat_map(|partition| partition.state.replicas.iter().copied());
        let mut brokers = replicas.chain(self.layout.deployment.brokers().map(|node| node.id));
        let mut also: SortedSet<i32> = brokers.find(|id| !target.nodes.contains(id)).into_iter().collect();
        // And the failure needs a node to strike, even if it spares the subject.
        if Hit::of(target.first, &target.nodes).replicas == 0 {
            also.extend(target.nodes.iter().copied().find(|id| self.layout.node(*id).is_broker));
        }

        let mut reduction = self.reduce(subject, &partitions, &also);
        let promise = failure.promise();
        reduction.scenario.expect = promise.expectations(&reduction.scenario, self.outage_max);
        let victims = Victims { nodes: reduction.nodes(&target.nodes), description: target.description.clone() };
        let scenario = if failure == Failure::RollingRestart && self.layout.is_ephemeral(target.first) {
            Err("ephemeral storage, where each restart is a lost-disk".into())
        } else {
            failure.scenario(&reduction.scenario, &victims, lengths)
        };
        StandardFailure {
            name: failure.name(),
            scenario,
            incident: None,
            promise,
            scope: FailureScope { names: reduction.names, ..subject.scope.clone() },
        }
    }
}

/// Makes a run answer for another subject too, and so carry its open questions.
fn share(run: &mut StandardFailure, subject: &Subject) {
    run.scope.include(&subject.scope);
    let Ok(scenario) = &mut run.scenario else { return };
    for question in &subject.base.open_questions {
        if !scenario.open_questions.contains(question) {
            scenario.open_questions.push(question.clone());
        }
    }
}
