//! Pure. Finds the situations of a run on which its open questions depend, in the events that explain its outcomes.

use crate::{
    event::{FIRST_CLIENT, Impairment},
    ledger::Ledger,
    recording::causes::{Causes, FaultSpan, Leadership, PartitionCauses},
    time::{SimTime, whole_millis},
};
use client::Acks;
use collections::SortedSet;
use knowledge::advice::LeaderCrash;
use metadata::config::topic_keys;
use scenario::{
    Scenario, Workload,
    fault::{DiskEffect, FaultKind, NetworkEffect, ProcessEffect, TargetKind},
    open_question::Situation,
};

/// Returns the value of [`knowledge::questions::RunFacts::observed`].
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
    }
    if !crashes_with_weak_acks(scenario, causes, ledger).is_empty() {
        situations.insert(Situation::LeaderCrashWithWeakAcks);
    }
    if below_min_isr_ms(scenario, causes, ledger) > 0 {
        situations.insert(Situation::WeakAcksBelowMinIsr);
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
    situations.extend(&causes.static_members.situations);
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
    if causes.faults.values().any(|fault| faults_at_client_start(fault, causes).next().is_some()) {
        situations.insert(Situation::ClientStartsDuringFault);
    }
    if causes.faults.values().any(|fault| restarts_client_with_silent_address(fault, scenario, causes)) {
        situations.insert(Situation::SilentBootstrapAddress);
    }
    situations
}

/// Returns the value of [`knowledge::questions::RunFacts::below_min_isr_ms`].
pub(super) fn below_min_isr_ms(scenario: &Scenario, causes: &Causes, ledger: &Ledger) -> u64 {
    let mut longest = std::time::Duration::ZERO;
    for (tp, partition) in &causes.partitions {
        if !ledger.metadata.image.topic(tp.topic_id).is_some_and(|topic| has_weak_acks(scenario, &topic.name)) {
            continue;
        }
        let ends = partition.leaderships.iter().skip(1).map(|next| next.at).chain([ledger.now]);
        let spans = partition.leaderships.iter().zip(ends);
        let below = spans.filter(|(state, _)| state.leader.is_some() && state.isr.len() < state.min_isr);
        longest = longest.max(below.map(|(state, end)| end - state.at).sum());
    }
    longest.as_millis() as u64
}

/// Returns the value of [`knowledge::questions::RunFacts::topics_without_leader_crash`].
pub(super) fn topics_without_leader_crash(causes: &Causes, ledger: &Ledger) -> SortedSet<String> {
    let image = &ledger.metadata.image;
    let mut topics: SortedSet<String> = image.topics().map(|topic| topic.name.to_string()).collect();
    for (tp, partition) in &causes.partitions {
        let has_followers = image.partition(*tp).is_some_and(|state| state.replicas.len() > 1);
        let has_crash = causes.faults.values().any(|fault| crashes_leader(fault, &partition.leaderships));
        if let Some(topic) = image.topic(tp.topic_id).filter(|_| has_followers && has_crash) {
            topics.remove(&*topic.name);
        }
    }
    topics
}

/// Returns each crash of the leader of a partition that has followers and a producer without `acks=all`.
fn crashes_with_weak_acks<'a>(
    scenario: &Scenario,
    causes: &'a Causes,
    ledger: &Ledger,
) -> Vec<(&'a FaultSpan, &'a PartitionCauses)> {
    let image = &ledger.metadata.image;
    let mut crashes = Vec::new();
    for (tp, partition) in &causes.partitions {
        let has_followers = image.partition(*tp).is_some_and(|state| state.replicas.len() > 1);
        if has_followers && image.topic(tp.topic_id).is_some_and(|topic| has_weak_acks(scenario, &topic.name)) {
            let faults = causes.faults.values().filter(|fault| crashes_leader(fault, &partition.leaderships));
            crashes.extend(faults.map(|fault| (fault, partition)));
        }
    }
    crashes
}

/// Returns the first crash that gives a run [`Situation::LeaderCrashWithWeakAcks`], with all leaders that it has struck.
pub(super) fn leader_crash(
    scenario: &Scenario,
    causes: &Causes,
    ledger: &Ledger,
    began_at: SimTime,
) -> Option<LeaderCrash> {
    let crashes = crashes_with_weak_acks(scenario, causes, ledger);
    let first = crashes.iter().map(|(fault, _)| *fault).min_by_key(|fault| fault.from)?;

    let mut leaders = SortedSet::new();
    let mut acknowledged_at = Vec::new();
    for (_, partition) in crashes.iter().filter(|(fault, _)| fault.from == first.from) {
        leaders.extend(leader_at(first.from, &partition.leaderships));
        let times = partition.acknowledgements.iter().map(|acknowledgement| acknowledgement.at);
        acknowledged_at.extend(times.filter(|at| *at <= first.from).rev().nth(1));
    }
    Some(LeaderCrash {
        fault: first.kind,
        at_ms: whole_millis(first.from.saturating_since(began_at)),
        leaders: leaders.into_iter().collect(),
        last_but_one_batch_ms: acknowledged_at.into_iter().max().map(|at| whole_millis(first.from - at)),
    })
}

fn leader_at(at: SimTime, leaderships: &[Leadership]) -> Option<i32> {
    Some(leaderships.iter().rfind(|state| state.at <= at)?.leader?.0)
}

fn of_partition(leaderships: &[Leadership]) -> Vec<Situation> {
    let mut situations = Vec::new();
    let mut last_leader = None;
    for (before, after) in leaderships.iter().zip(leaderships.iter().skip(1)) {
        last_leader = before.leader.or(last_leader);
        if after.isr.len() < before.isr.len() {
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
    leader_at(fault.from, leaderships).is_some_and(|leader| fault.nodes.contains(&leader))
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

/// Returns the faults of nodes that are active when another fault lets a client start again.
fn faults_at_client_start<'a>(restart: &'a FaultSpan, causes: &'a Causes) -> impl Iterator<Item = &'a FaultSpan> {
    let starts_client = restart.kind == FaultKind::ClientKill || restart.kind.hands_over();
    let of_nodes =
        causes.faults.values().filter(move |fault| starts_client && fault.kind.target() != TargetKind::Client);
    of_nodes.filter(|fault| fault.kind == FaultKind::NodeLoss || (fault.from..fault.to).contains(&restart.to))
}

fn restarts_client_with_silent_address(restart: &FaultSpan, scenario: &Scenario, causes: &Causes) -> bool {
    let mut clients = scenario.clients().zip(FIRST_CLIENT + 1..).filter(|(_, host)| restart.nodes.contains(host));
    clients.any(|(workload, host)| {
        let listed = &workload.settings().bootstrap;
        let is_address =
            |node: &i32| if listed.is_empty() { *node <= scenario.cluster.brokers } else { listed.contains(node) };
        let has_silent_address = |fault: &FaultSpan| silent_nodes(fault, host).iter().any(is_address);
        workload.library().is_java() && faults_at_client_start(restart, causes).any(has_silent_address)
    })
}

/// Returns the nodes that neither serve nor refuse a connection of a client. The host of a killed process refuses it.
fn silent_nodes(fault: &FaultSpan, client: i32) -> Vec<i32> {
    let effects = fault.kind.effects();
    let has_no_power = effects.process.is_crash() && effects.disk != DiskEffect::None;
    match &fault.impairs {
        Impairment::Cut(_, links) => {
            let other_end = |&(one, other): &(i32, i32)| [one, other].contains(&client).then_some(one.min(other));
            links.iter().filter_map(other_end).collect()
        }
        _ if has_no_power || matches!(effects.process, ProcessEffect::Paused | ProcessEffect::Lost) => {
            fault.nodes.clone()
        }
        _ if fault.kind == FaultKind::ClientCut => fault.nodes.clone(),
        _ => Vec::new(),
    }
}
