//! Pure. Finds the situations of a run on which its open questions depend, in the events that explain its outcomes.

use crate::{
    event::FIRST_CLIENT,
    ledger::Ledger,
    recording::causes::{Causes, FaultSpan, Leadership},
    time::SimTime,
};
use client::Acks;
use collections::SortedSet;
use metadata::config::topic_keys;
use scenario::{
    Scenario, Workload,
    fault::{FaultKind, NetworkEffect, ProcessEffect, TargetKind},
    open_question::Situation,
};

/// Returns the value of [`scenario::open_question::RunFacts::observed`].
pub(super) fn observed(scenario: &Scenario, causes: &Causes, ledger: &Ledger) -> SortedSet<Situation> {
    let image = &ledger.metadata.image;
    let mut situations = SortedSet::new();
    for (tp, partition) in &causes.partitions {
        let may_duplicate = image.topic(tp.topic_id).is_some_and(|topic| has_unsafe_retries(scenario, &topic.name));
        if may_duplicate && are_writes_interrupted(&partition.leaderships, causes) {
            situations.insert(Situation::RetryWithoutIdempotence);
        }

        // With one replica, no version of Kafka has a choice of leader.
        if image.partition(*tp).is_none_or(|state| state.replicas.len() == 1) {
            continue;
        }
        situations.extend(of_partition(&partition.leaderships));

        let has_lost_leader = causes.faults.values().any(|fault| crashes_leader(fault, &partition.leaderships));
        if has_lost_leader && image.topic(tp.topic_id).is_some_and(|topic| has_weak_acks(scenario, &topic.name)) {
            situations.insert(Situation::LeaderCrashWithWeakAcks);
        }
    }
    if causes.has_sequence_gap {
        situations.insert(Situation::SequenceGap);
    }
    if causes.partitions.values().flat_map(|partition| &partition.leaderships).any(|state| state.leader.is_none()) {
        situations.insert(Situation::Leaderless);
    }
    let mut groups = scenario.workloads.iter().filter(|workload| workload.kind().joins_consumer_group());
    if groups.any(|workload| has_coordinator_failed(&workload.group(), causes, ledger)) {
        situations.insert(Situation::CoordinatorFailure);
    }
    if !causes.stalled_rebalances.is_empty() {
        situations.insert(Situation::StalledRebalance);
    }
    if causes.faults.values().any(|fault| kills_client(fault, scenario, Workload::is_slow)) {
        situations.insert(Situation::BusyMemberCrash);
    }
    if causes.faults.values().any(|fault| kills_client(fault, scenario, Workload::repeats_after_crash)) {
        situations.insert(Situation::AtLeastOnceMemberCrash);
    }
    if !causes.too_large.is_empty() {
        situations.insert(Situation::OversizedSend);
    }
    if has_too_few_replicas(scenario, ledger) {
        situations.insert(Situation::TooFewReplicas);
    }
    if has_transaction_timed_out(scenario, causes, ledger.now) {
        situations.insert(Situation::TransactionTimedOut);
    }
    if causes.faults.values().any(|fault| restarts_client_during_fault(fault, causes)) {
        situations.insert(Situation::ClientStartsDuringFault);
    }
    situations
}

fn of_partition(leaderships: &[Leadership]) -> Vec<Situation> {
    let mut situations = Vec::new();
    let mut last_leader = None;
    for (before, after) in leaderships.iter().zip(leaderships.iter().skip(1)) {
        last_leader = before.leader.or(last_leader);
        if after.in_sync < before.in_sync {
            situations.push(Situation::ReplicaOutOfSync);
        }
        if after.leader.is_none() || after.is_from_elr || after.is_unclean {
            situations.push(Situation::IsrLost);
        }
        if after.leader.is_none() && after.eligible == 0 {
            situations.push(Situation::NoEligibleReplica);
        }
        if after.is_from_elr && after.leader != last_leader {
            situations.push(Situation::EligibleReplicaElected);
        }
    }
    situations
}

fn crashes_leader(fault: &FaultSpan, leaderships: &[Leadership]) -> bool {
    fault.kind.effects().process.is_crash() && strikes_leader(fault, leaderships)
}

fn strikes_leader(fault: &FaultSpan, leaderships: &[Leadership]) -> bool {
    let leader = leaderships.iter().rfind(|state| state.at <= fault.from).and_then(|state| state.leader);
    leader.is_some_and(|leader| fault.nodes.contains(&leader.0))
}

/// Returns whether a write to a partition could have been stored without a successful response.
fn are_writes_interrupted(leaderships: &[Leadership], causes: &Causes) -> bool {
    let has_lost_leader =
        leaderships.windows(2).any(|pair| pair[0].leader.is_some() && pair[0].leader != pair[1].leader);
    let closes_connections = |fault: &FaultSpan| {
        let effects = fault.kind.effects();
        effects.process.is_crash()
            || effects.process == ProcessEffect::Restarted
            || matches!(effects.network, NetworkEffect::Reset)
    };
    has_lost_leader
        || causes.faults.values().any(|fault| closes_connections(fault) && strikes_leader(fault, leaderships))
}

fn has_unsafe_retries(scenario: &Scenario, topic: &str) -> bool {
    let mut of_topic = scenario.workloads.iter().filter(|workload| workload.topic() == topic);
    of_topic.any(|workload| workload.retries_without_idempotence(scenario.cluster.defaults))
}

fn kills_client(fault: &FaultSpan, scenario: &Scenario, is_match: fn(&Workload) -> bool) -> bool {
    let mut clients = scenario.clients().zip(FIRST_CLIENT + 1..);
    fault.kind == FaultKind::ClientKill
        && clients.any(|(workload, host)| is_match(workload) && fault.nodes.contains(&host))
}

fn has_weak_acks(scenario: &Scenario, topic: &str) -> bool {
    let mut producers =
        scenario.workloads.iter().filter(|workload| workload.kind().produces() && *workload.topic() == *topic);
    producers.any(|workload| workload.options(scenario.cluster.defaults).producer().acks != Acks::All)
}

fn has_coordinator_failed(group: &str, causes: &Causes, ledger: &Ledger) -> bool {
    let partition = ledger.metadata.offsets_partition(group).and_then(|tp| causes.partitions.get(&tp));
    let Some(partition) = partition else { return false };
    let Some(first) = partition.leaderships.first().and_then(|state| state.leader) else { return false };

    let has_moved = partition.leaderships.iter().any(|state| state.leader != Some(first));
    let mut of_nodes = causes.faults.values().filter(|fault| fault.kind.target() != TargetKind::Client);
    has_moved || of_nodes.any(|fault| fault.nodes.contains(&first.0))
}

fn has_too_few_replicas(scenario: &Scenario, ledger: &Ledger) -> bool {
    for workload in scenario.workloads.iter().filter(|workload| workload.kind().produces()) {
        let Some(topic) = ledger.metadata.image.topic_by_name(workload.topic()) else { continue };
        let Some(replicas) = topic.partitions().map(|(_, state)| state.replicas.len()).min() else { continue };
        let minimums = ledger.configs().all_topic_values(topic.id, topic_keys::MIN_INSYNC_REPLICAS);

        let waits_for_all = workload.options(scenario.cluster.defaults).producer().acks == Acks::All;
        if waits_for_all && minimums.into_iter().any(|minimum| minimum > replicas) {
            return true;
        }
    }
    false
}

fn has_transaction_timed_out(scenario: &Scenario, causes: &Causes, now: SimTime) -> bool {
    let transactional = scenario.workloads.iter().filter(|workload| workload.is_transactional());
    let timeouts =
        transactional.map(|workload| workload.options(scenario.cluster.defaults).producer().transaction_timeout);
    let Some(timeout) = timeouts.min() else { return false };

    // The coordinator starts its timer before the first record is appended.
    let least = timeout * 9 / 10;
    let mut spans = causes.partitions.values().flat_map(|partition| &partition.transactions);
    spans.any(|span| span.end.map_or(now, |(at, _)| at).saturating_since(span.from) >= least)
}

fn restarts_client_during_fault(restart: &FaultSpan, causes: &Causes) -> bool {
    let mut of_nodes = causes.faults.values().filter(|fault| fault.kind.target() != TargetKind::Client);
    matches!(restart.kind, FaultKind::ClientKill | FaultKind::ClientRestart)
        && of_nodes.any(|fault| fault.kind == FaultKind::NodeLoss || (fault.from..fault.to).contains(&restart.to))
}
