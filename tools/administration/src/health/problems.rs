//! Derives the problems of a cluster from a survey: the worst first, and a cause before its effects.

use super::{
    AddressOrigin, ClusterHealth, LocalNodes, Probe, QuorumState, SurveyScope, is_under_replicated, leaderless,
    loopback_port, probe::ProbeFailure,
};
use client::{BrokerId, ClientError, admin::PartitionDescription};
use collections::{SortedMap, SortedSet};
use protocol::internal::ConditionSeverity;
use protocol::wording::{comma_list, counted};

/// The maximum number of topics that get their own line for one kind of problem.
const TOPICS_MAX: usize = 20;
/// The maximum number of partitions that one line names.
const EXAMPLES_MAX: usize = 3;

/// How bad a problem is. The worse one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Some requests cannot succeed.
    Unavailable,
    /// Every request can succeed, but the cluster has lost redundancy, or would lose it by a restart.
    Degraded,
}

impl Severity {
    /// Returns the word that starts the problem's line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unavailable => "unavailable",
            Self::Degraded => "degraded",
        }
    }
}

/// One thing that is wrong with a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// How bad it is.
    pub severity: Severity,
    /// One line with what is wrong and, if that is known, what to do.
    pub message: String,
    /// Whether it is known to last until the user acts, so that waiting cannot help.
    pub is_permanent: bool,
}

impl Problem {
    fn unavailable(message: String, is_permanent: bool) -> Self {
        Self { severity: Severity::Unavailable, message, is_permanent }
    }

    fn degraded(message: String) -> Self {
        Self { severity: Severity::Degraded, message, is_permanent: false }
    }
}

/// Describes why none of the bootstrap addresses leads to a broker.
pub fn connection_problem(probes: &[Probe], origin: AddressOrigin, local: Option<&LocalNodes>) -> Problem {
    let mut failures: SortedMap<&ProbeFailure, Vec<&str>> = SortedMap::new();
    for probe in probes {
        if let Err(failure) = &probe.result {
            failures.entry(failure).or_default().push(&probe.address);
        }
    }
    let is_permanent = probes.iter().all(Probe::is_hopeless);
    if let Some((ProbeFailure::Authentication(cause), addresses)) = failures.first_key_value() {
        return Problem::unavailable(format!("cannot authenticate to {}: {cause}", addresses[0]), is_permanent);
    }
    let reasons = failures.iter().map(|(failure, addresses)| format!("{}: {failure}", comma_list(addresses)));
    let symptom = format!("cannot connect to {}", reasons.collect::<Vec<_>>().join(", nor to "));
    let message = match (local.and_then(|local| local_advice(probes, local)), origin) {
        (Some(advice), _) if probes.is_empty() => advice,
        (Some(advice), _) => format!("{symptom}; {advice}"),
        (None, AddressOrigin::Default) if local.is_none() => {
            let advice =
                "start a cluster with `gregor cluster start`, or name one with --bootstrap or GREGOR_CLUSTER_DIR";
            format!("{symptom}; {advice}")
        }
        (None, _) => symptom + &origin.remark(),
    };
    Problem::unavailable(message, is_permanent)
}

fn local_advice(probes: &[Probe], local: &LocalNodes) -> Option<String> {
    if !local.is_running() {
        return Some(format!("the local cluster is stopped: {}", local.advise("start")));
    }
    if local.lacks_proxy {
        return Some(format!("the proxy of the local cluster is not running: {}", local.advise("start")));
    }
    let asked = probes.iter().filter_map(|probe| local.broker_at(&probe.address));
    let faulty: Vec<i32> = asked.filter(|id| local.has_fault(*id)).collect();
    let others = local.ports.iter().filter(|(_, id)| !local.has_fault(**id));
    let others: Vec<String> = others.map(|(port, _)| format!("localhost:{port}")).collect();
    let alternative =
        if others.is_empty() { String::new() } else { format!(", or use --bootstrap {}", comma_list(&others)) };
    (!faulty.is_empty()).then(|| local.explain(&faulty) + &alternative)
}

impl ClusterHealth {
    /// Returns what is wrong, the worst first.
    pub fn problems(&self) -> Vec<Problem> {
        if self.bootstrap.iter().all(|probe| probe.result.is_err()) {
            return vec![connection_problem(&self.bootstrap, self.origin, self.local.as_ref())];
        }
        let mut problems = Vec::from_iter(self.quorum_problem());
        let stopping_requests = self.conditions(ConditionSeverity::Unavailable);
        problems.extend(stopping_requests.map(|message| Problem::unavailable(message, false)));
        problems.extend(self.leaderless_partitions());
        problems.extend(self.partitions_below_min_isr());
        problems.extend(self.brokers.iter().filter_map(|(id, probe)| self.broker_problem(*id, probe)));
        if self.brokers.is_empty() {
            problems.push(Problem::unavailable("every broker is fenced, or is still starting".to_owned(), false));
        }
        problems.extend(self.stranded_partitions());
        let unknown = self.topics_error.as_ref().map(|error| format!("cannot describe the topics: {error}"));
        problems.extend(unknown.map(|message| Problem::unavailable(message, false)));
        let of_groups = self.uncreatable_topics.get(&protocol::topic_name::OFFSETS_TOPIC);
        problems.extend(of_groups.map(|message| Problem::unavailable(message.clone(), false)));
        problems.extend(self.damaged_partitions());
        problems.extend(super::tiering::problems(&self.damage.tiers));
        problems.extend(self.conditions(ConditionSeverity::Degraded).map(Problem::degraded));
        problems.extend(self.lowered_min_isr.iter().cloned().map(Problem::degraded));
        problems.extend(self.unchecked_brokers());
        problems.extend(self.missing_nodes().into_iter().map(Problem::degraded));
        problems.extend(self.under_replicated_partitions());
        problems.sort_by_key(|problem| problem.severity);
        problems
    }

    /// Returns the messages of the brokers' conditions of this severity.
    pub(super) fn conditions(&self, severity: ConditionSeverity) -> impl Iterator<Item = String> {
        let matching = self.damage.conditions.iter().filter(move |condition| condition.severity == severity);
        matching.map(|condition| condition.message.clone())
    }

    /// Returns those of the [`Self::problems`] that only name partitions.
    pub fn partition_problems(&self) -> Vec<Problem> {
        let summaries = self.stranded_partitions().into_iter().chain(self.under_replicated_partitions());
        self.leaderless_partitions().into_iter().chain(self.partitions_below_min_isr()).chain(summaries).collect()
    }

    /// Describes the damaged partitions, starting with those in which requests fail.
    fn damaged_partitions(&self) -> Vec<Problem> {
        let problems = self.damage_by_partition().filter_map(|damage| {
            let message = damage.summary()?;
            Some(if damage.affects_clients() {
                Problem::unavailable(message, false)
            } else {
                Problem::degraded(message)
            })
        });
        let mut problems: Vec<Problem> = problems.collect();
        problems.sort_by_key(|problem| problem.severity);
        let others = counted(problems.len().saturating_sub(TOPICS_MAX), "more partition");
        problems.truncate(TOPICS_MAX + 1);
        if let Some(last) = problems.get_mut(TOPICS_MAX) {
            last.message = format!("{others} with damage: see `gregor topic repair TOPIC`");
        }
        problems
    }

    /// Describes the brokers that did not respond when asked for their logs. Most users lack the permission to ask.
    fn unchecked_brokers(&self) -> impl Iterator<Item = Problem> {
        let silent =
            self.damage.failures.iter().filter(|(_, error)| {
                !matches!(error, ClientError::Broker { .. } | ClientError::UnsupportedVersion { .. })
            });
        silent.map(|(id, error)| Problem::degraded(format!("cannot check the logs of broker {id}: {error}")))
    }

    fn stranded_partitions(&self) -> Option<Problem> {
        let is_stranded = |partition: &PartitionDescription| partition.leader.is_some_and(|id| !self.is_usable(id));
        self.partitions_where(is_stranded).map(|found| Problem::unavailable(format!("failed leader in {found}"), false))
    }

    fn under_replicated_partitions(&self) -> Option<Problem> {
        let short = self.partitions_where(is_under_replicated);
        short.map(|found| Problem::degraded(format!("replicas out of sync in {found}")))
    }

    /// Returns the problems that can hold up a command that needs the scope of this survey.
    pub fn obstacles(&self, scope: &SurveyScope) -> Vec<Problem> {
        let harmless = self.quorum_problem().filter(|_| self.works_without_controller(scope));
        let mut problems = self.problems();
        problems.retain(|problem| problem.severity == Severity::Unavailable && harmless.as_ref() != Some(problem));
        problems
    }

    /// Returns whether the scope is a topic that exists, and that needs neither an election nor another ISR.
    fn works_without_controller(&self, scope: &SurveyScope) -> bool {
        let SurveyScope::Topic { name, needs_min_isr, .. } = scope else { return false };
        let min_isr = self.min_isr.get(name).copied().unwrap_or(1);
        let works = |partition: &PartitionDescription| {
            let can_commit = partition.isr.len() >= min_isr.min(partition.replicas.len())
                && partition.isr.iter().all(|id| self.is_usable(*id));
            partition.leader.is_some_and(|id| self.is_usable(id)) && (can_commit || !*needs_min_isr)
        };
        self.topics.get(name).is_some_and(|topic| topic.partitions.iter().all(works))
    }

    /// Describes why the cluster cannot change its metadata, if that is so.
    pub fn quorum_problem(&self) -> Option<Problem> {
        let message = match self.local.as_ref().map(LocalNodes::lost_quorum) {
            Some(Some(message)) => return Some(Problem::unavailable(message, true)),
            Some(None) => "there is no active controller: the controllers are electing one",
            None => "no active controller responds: a majority of the controllers must be running and connected",
        };
        (self.quorum == QuorumState::NoLeader).then(|| Problem::unavailable(message.to_owned(), false))
    }

    /// Returns whether clients can reach the broker, and it can replicate.
    fn is_usable(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|probe| probe.result.is_ok())
            && !self.local.as_ref().is_some_and(|local| local.has_fault(id.0))
    }

    /// Describes an unfenced broker that is not usable.
    fn broker_problem(&self, id: BrokerId, probe: &Probe) -> Option<Problem> {
        let message = match (&self.local, &probe.result) {
            (Some(local), _) if local.lost_quorum().is_some() && local.voters.contains(&id.0) => return None,
            (Some(local), _) if local.is_lost(id.0) => {
                format!("{}, and the controller has not fenced it yet", local.describe(&[id.0]))
            }
            (Some(local), _) if local.has_fault(id.0) => local.explain(&[id.0]),
            (_, Ok(_)) => return None,
            (None, Err(failure)) if self.quorum != QuorumState::NoLeader => {
                let message = self.advertised_address_advice(id, &probe.address, failure);
                return Some(Problem::unavailable(message, self.brokers.values().all(Probe::is_hopeless)));
            }
            (_, Err(failure)) => format!("cannot connect to broker {id} at {}: {failure}", probe.address),
        };
        Some(Problem::unavailable(message, false))
    }

    /// Returns the likely cause and fix for a broker that the controller can reach, but this client cannot.
    fn advertised_address_advice(&self, id: BrokerId, address: &str, failure: &ProbeFailure) -> String {
        if let ProbeFailure::Authentication(cause) = failure {
            return format!("cannot authenticate to broker {id} at {address}: {cause}");
        }
        if self.bootstrap.iter().any(|probe| probe.address == address) {
            return format!("cannot connect to broker {id} at {address}: {failure}");
        }
        let reached = self.bootstrap.iter().find(|probe| probe.result.is_ok()).map(|probe| probe.address.as_str());
        let remote = reached.filter(|reached| loopback_port(reached).is_none() && loopback_port(address).is_some());
        match remote.and_then(|reached| reached.rsplit_once(':')) {
            Some((host, _)) => format!(
                "broker {id} advertises {address}, which is reachable only from its own host: set \
                 advertised.listeners to PLAINTEXT://{host}:PORT on that broker"
            ),
            None => format!(
                "broker {id} advertises {address}, which is unreachable from here ({failure}): unless the broker has \
                 just failed, set advertised.listeners to an address that clients can reach"
            ),
        }
    }

    fn leaderless_partitions(&self) -> Vec<Problem> {
        self.per_topic("without a leader", |topic, partition| {
            let advice = leaderless::advise(topic, partition)?;
            let eligible = partition.eligible_leader_replicas.as_ref().filter(|eligible| !eligible.is_empty());
            let awaited: Vec<i32> = eligible.unwrap_or(&partition.replicas).iter().map(|id| id.0).collect();
            Some(match self.local.as_ref().filter(|local| awaited.iter().all(|id| local.is_lost(*id))) {
                Some(local) => {
                    let index = partition.partition;
                    let cause = local.explain(&awaited);
                    Problem::unavailable(format!("{topic}-{index} has no leader, because {cause}"), true)
                }
                None => Problem::unavailable(advice, false),
            })
        })
    }

    fn partitions_below_min_isr(&self) -> Vec<Problem> {
        self.per_topic("below min.insync.replicas", |topic, partition| {
            let needed = partition.replicas.len().min(*self.min_isr.get(topic)?);
            let in_sync = partition.isr.len();
            if partition.leader.is_none() || in_sync >= needed {
                return None;
            }
            let message = format!(
                "{topic}-{} accepts no writes with acks=all: it has {in_sync} of the {needed} in-sync replicas that \
                 min.insync.replicas requires",
                partition.partition
            );
            let Some(local) = &self.local else { return Some(Problem::unavailable(message, false)) };
            let lost: Vec<i32> = partition.replicas.iter().map(|id| id.0).filter(|id| local.is_lost(*id)).collect();
            Some(match partition.replicas.len() - lost.len() < needed {
                true => Problem::unavailable(format!("{message}, because {}", local.explain(&lost)), true),
                false => Problem::unavailable(message, false),
            })
        })
    }

    /// Returns the problem of one partition for each topic, with the number of its other partitions that are `state`.
    fn per_topic(&self, state: &str, find: impl Fn(&str, &PartitionDescription) -> Option<Problem>) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (name, topic) in &self.topics {
            let found: Vec<Problem> = topic.partitions.iter().filter_map(|partition| find(name, partition)).collect();
            let others = found.len().saturating_sub(1);
            let Some(mut problem) = found.into_iter().min_by_key(|problem| !problem.is_permanent) else { continue };
            if others > 0 {
                problem.message += &format!(" ({} of this topic {state})", counted(others, "more partition"));
            }
            problems.push((topic.is_internal, problem));
        }
        problems.sort_by_key(|(is_internal, _)| *is_internal);
        let others = problems.len().saturating_sub(TOPICS_MAX);
        let rest = format!("{} with partitions {state}: see `gregor topic describe`", counted(others, "more topic"));
        let shown = problems.into_iter().take(TOPICS_MAX).map(|(_, problem)| problem);
        shown.chain((others > 0).then(|| Problem::unavailable(rest, false))).collect()
    }

    /// Counts the partitions that match and names the first ones, unless there are none.
    fn partitions_where(&self, matches: impl Fn(&PartitionDescription) -> bool) -> Option<String> {
        let mut found = Vec::new();
        for (name, topic) in &self.topics {
            let partitions = topic.partitions.iter().filter(|partition| matches(partition));
            found.extend(partitions.map(|partition| (topic.is_internal, name, partition.partition)));
        }
        found.sort();
        let names = found.iter().take(EXAMPLES_MAX).map(|(_, topic, index)| format!("{topic}-{index}"));
        let names: Vec<String> = names.chain((found.len() > EXAMPLES_MAX).then(|| "...".to_owned())).collect();
        (!found.is_empty()).then(|| format!("{}: {}", counted(found.len(), "partition"), names.join(", ")))
    }

    /// Says why a broker is fenced, as far as a connection to it shows.
    fn describe_fenced(&self, id: BrokerId) -> String {
        let Some(Probe { address, result }) = self.fenced.get(&id) else {
            let state = if self.local.is_some() { "running, but fenced" } else { "down or fenced" };
            return format!("broker {id} is {state}");
        };
        match result {
            Ok(_) => format!(
                "broker {id} runs, but is fenced: it is cut off from the active controller, or is starting or stopping"
            ),
            Err(ProbeFailure::Definite(cause)) => {
                format!("broker {id} is down ({address}: {cause}): unless it was killed, the end of its log says why")
            }
            Err(ProbeFailure::Indefinite(cause) | ProbeFailure::Authentication(cause)) => format!(
                "broker {id} is fenced ({address}: {cause}): its process is paused or starting, or its host or network is \
                 down"
            ),
        }
    }

    /// Describes the nodes and addresses without which the cluster still works.
    fn missing_nodes(&self) -> Vec<String> {
        let mut messages = Vec::new();
        let local = self.local.as_ref();
        let has_fault = |id: i32| local.is_some_and(|local| local.has_fault(id));
        if let Some(local) = local {
            let is_reported = |id: &i32| match local.is_lost(*id) {
                true => local.lost_quorum().is_some() && local.voters.contains(id),
                false => self.brokers.contains_key(&BrokerId(*id)),
            };
            let faulty: Vec<i32> =
                local.states.keys().copied().filter(|id| has_fault(*id) && !is_reported(id)).collect();
            if !faulty.is_empty() {
                messages.push(local.explain(&faulty));
            }
        }
        let replicas = self.topics.values().flat_map(|topic| &topic.partitions).flat_map(|one| &one.replicas);
        let expected = replicas.map(|id| id.0).chain(local.into_iter().flat_map(|local| local.ports.values().copied()));
        let fenced: SortedSet<i32> =
            expected.filter(|id| !self.brokers.contains_key(&BrokerId(*id)) && !has_fault(*id)).collect();
        messages.extend(fenced.iter().map(|id| self.describe_fenced(BrokerId(*id))));
        if let QuorumState::Active { silent, .. } = &self.quorum {
            messages.extend(silent.iter().map(|id| format!("controller {id} does not follow the active controller")));
        }
        for Probe { address, result } in &self.bootstrap {
            let is_reported =
                self.brokers.values().chain(self.fenced.values()).any(|broker| broker.address == *address)
                    || local.is_some_and(|local| local.broker_at(address).is_some());
            let failure = result.as_ref().err().filter(|_| !is_reported);
            messages.extend(failure.map(|failure| format!("cannot connect to bootstrap server {address}: {failure}")));
        }
        messages
    }
}

#[cfg(test)]
mod tests;
