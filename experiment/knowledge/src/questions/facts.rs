//! Pure. What a run has reached, as far as an open question depends on it.

use client::producer::{Acks, ProducerOptions};
use collections::{SortedMap, SortedSet};
use history::outcomes::{OutcomeName, Outcomes, Scope};
use metadata::config::broker_keys;
use scenario::{
    Scenario, Workload,
    fault::{ClockEffect, DiskEffect, FaultKind, ProcessEffect, TargetKind},
    open_question::{OpenQuestion, Situation},
};

/// What has been seen of a run.
#[derive(Clone, Debug, Default)]
pub struct RunFacts {
    /// What the clients experienced.
    pub outcomes: Outcomes,
    /// The same for each topic and group with expectations of its own.
    pub scoped: Vec<(Scope, Outcomes)>,
    /// The kinds of the faults that began.
    pub faults: SortedSet<FaultKind>,
    /// The situations that only the events of the run show. The others follow from the scenario and the faults.
    pub observed: SortedSet<Situation>,
    /// The topics in which no partition with followers has had its leader crash, as far as the run shows that.
    pub topics_without_leader_crash: SortedSet<String>,
    /// The longest time in all for which one partition had the situation [`Situation::WeakAcksBelowMinIsr`], in ms.
    pub below_min_isr_ms: u64,
    /// The index of each step whose fault has touched nothing, with the words after "because".
    pub idle_steps: SortedMap<usize, &'static str>,
    /// The open questions about what was still growing when the run ended.
    pub trends: Vec<OpenQuestion>,
    /// Whether the nodes were Apache Kafka, so that gregor's differences do not concern the run.
    pub is_on_kafka: bool,
    /// Whether the clients were a program with the real library, and not gregor's with its profile.
    pub has_real_clients: bool,
}

impl RunFacts {
    /// Returns whether this run of a scenario has reached a situation.
    pub fn has_reached(&self, situation: Situation, scenario: &Scenario) -> bool {
        let cluster = &scenario.cluster;
        let mut workloads = scenario.workloads.iter();
        let mut node_faults = self.faults.iter().copied().filter(|kind| kind.target() != TargetKind::Client);
        match situation {
            Situation::Always => true,
            Situation::NodeFailure => node_faults.any(is_node_failure),
            Situation::CleanShutdown => node_faults.any(|kind| kind.effects().process == ProcessEffect::Restarted),
            Situation::DiskFailure => node_faults.any(|kind| kind.effects().disk.fails_operations()),
            Situation::ReplicaLosesRecords => node_faults
                .any(|kind| matches!(kind.effects().disk, DiskEffect::UnflushedLost | DiskEffect::LogsReplaced)),
            Situation::ShiftedTimestamps => {
                node_faults.any(|kind| kind.effects().clock != ClockEffect::None)
                    || scenario.produce_workloads().any(|producer| !producer.timestamp_spread.0.is_zero())
            }
            Situation::WeakAcks => producers(scenario).any(|producer| producer.acks != Acks::All),
            Situation::JavaProducer => {
                workloads.any(|workload| workload.kind().produces() && workload.library().is_java())
            }
            Situation::Transactions => scenario.has_transactions(),
            Situation::OldTransactions => {
                scenario.has_transactions() && cluster.longest(broker_keys::GREGOR_TRANSACTION_VERSION_INITIAL) < 2
            }
            Situation::ShareGroup => scenario.has_share_groups(),
            Situation::Compaction => scenario.topics.iter().any(|topic| scenario.is_compacted(topic)),
            Situation::KeysAreRead => scenario.keyed_topics_in_order().next().is_some(),
            Situation::MissingTopic => scenario.may_auto_create_topic(),
            Situation::ZooKeeper => cluster.has_zookeeper(),
            Situation::UncleanElections => scenario.permits_unclean_election(),
            Situation::LeaderCrashWithWeakAcks
            | Situation::ReplicaOutOfSync
            | Situation::IsrLost
            | Situation::NoEligibleReplica
            | Situation::EligibleReplicaElected
            | Situation::SequenceGap
            | Situation::Leaderless
            | Situation::CoordinatorFailure
            | Situation::StalledRebalance
            | Situation::BusyMemberCrash
            | Situation::AtLeastOnceMemberCrash
            | Situation::RetryWithoutIdempotence
            | Situation::OversizedSend
            | Situation::TooFewReplicas
            | Situation::TransactionTimedOut
            | Situation::ClassicStaticMemberReturns
            | Situation::ConsumerStaticMemberReturns
            | Situation::StaticMemberResubscribes
            | Situation::StaticMemberSwapsAssignors
            | Situation::RemoteAssignorChanges
            | Situation::SilentBootstrapAddress
            | Situation::WeakAcksBelowMinIsr
            | Situation::ClientStartsDuringFault => self.observed.contains(&situation),
        }
    }
}

/// Returns the value that a passing run has under each upper limit on an outcome that covers the records of a topic,
/// for their producer or else for `group`. It is 0 where the run does not show it.
pub(crate) fn limited_values(
    scenario: &Scenario,
    name: OutcomeName,
    topic: &str,
    group: Option<&str>,
    run: &RunFacts,
) -> Vec<u64> {
    let mut values = Vec::new();
    for (scope, table) in scenario.expect.scoped().filter(|(scope, _)| scope.covers(topic, group)) {
        if table.get(name).is_some_and(|bounds| bounds.max.is_some()) {
            values.push(scope.value_in(&run.scoped, name).unwrap_or(0));
        }
    }

    let replacing = scenario.scopes_replacing_default(name);
    if scenario.expectation(name).max.is_some() && !replacing.iter().any(|scope| scope.covers(topic, group)) {
        values.push(if replacing.is_empty() { run.outcomes.get(name).unwrap_or(0) } else { 0 });
    }
    values
}

/// Returns whether an outcome is 0 in the whole run, or under a limit that covers a workload. What has happened to
/// another topic or group answers no question about that limit.
pub(crate) fn was_spared(scenario: &Scenario, name: OutcomeName, workload: &Workload, run: &RunFacts) -> bool {
    let Some(of_run) = run.outcomes.get(name) else { return false };
    let group = workload.kind().joins_group().then(|| workload.group());
    let has_pattern = matches!(workload, Workload::Group(members) if members.pattern.is_some());
    let matched = scenario.topics.iter().filter(|_| has_pattern).map(|topic| topic.name.as_str());

    let mut topics = workload.topics().chain(matched);
    of_run == 0 || topics.any(|topic| limited_values(scenario, name, topic, group.as_deref(), run).contains(&0))
}

fn is_node_failure(kind: FaultKind) -> bool {
    let effects = kind.effects();
    let is_cut_off = effects.network.blocks_links() && kind != FaultKind::ClientCut;
    effects.process.is_crash()
        || effects.process == ProcessEffect::Paused
        || is_cut_off
        || effects.disk.fails_operations()
}

pub(super) fn producers(scenario: &Scenario) -> impl Iterator<Item = ProducerOptions> {
    let producing = scenario.workloads.iter().filter(|workload| workload.kind().produces());
    producing.map(|workload| workload.options(scenario.cluster.defaults).producer())
}
