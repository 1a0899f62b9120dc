//! The health of a cluster as a client sees it: which addresses respond, whether there is an active controller, and
//! which partitions have no leader or too few replicas.
//!
//! `gregor doctor` and `gregor cluster status` print a survey. Every other command takes one when it is slow, to say
//! what it waits for. The requests work against Apache Kafka too. Of a local cluster more is known: which nodes are
//! down, that they stay down, and the command that brings them back.

pub mod leaderless;
mod local;
mod probe;
mod problems;

pub use local::LocalNodes;
pub use probe::{Probe, ProbePlan, QuorumState};
pub use problems::{Problem, Severity, connection_problem};

use crate::{
    output::{self, CliError},
    session::{AddressOrigin, ClusterTarget},
};
use broker::group_coordinator::partition_for;
use client::{
    BrokerId, ClientError, ErrorCode, PartitionIndex,
    admin::{Admin, AdminResults, ConfigResource, PartitionDescription, TopicDescription},
    cluster::{Cluster, ClusterOptions},
};
use serde_json::{Value, json};
use std::{collections::BTreeMap, net::IpAddr, process::ExitCode, time::Duration};
use supervisor::NodeState;

/// The time that each server gets to respond to `gregor doctor` and `gregor cluster status`.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// The exit code of a cluster that serves every request, but has lost redundancy.
const EXIT_DEGRADED: u8 = 3;

/// The partitions that a survey covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SurveyScope {
    /// Only the brokers and the controller quorum.
    Nodes,
    /// One topic.
    Topic {
        /// The topic's name.
        name: String,
        /// The only partition that matters, if there is one.
        partition: Option<PartitionIndex>,
        /// If there are any, only the partitions that coordinate these groups or transactional ids matter.
        keys: Vec<String>,
        /// Whether the followers and `min.insync.replicas` matter.
        needs_min_isr: bool,
    },
    /// All topics.
    Everything,
}

impl SurveyScope {
    /// Returns whether the scope covers this partition of a topic with `count` partitions.
    fn covers(&self, index: PartitionIndex, count: usize) -> bool {
        let Self::Topic { partition, keys, .. } = self else { return true };
        // Kafka places groups and transactional ids with the same function.
        partition.is_none_or(|only| only == index)
            && (keys.is_empty() || keys.iter().any(|key| partition_for(key, count) == index))
    }
}

/// The result of a survey.
pub struct ClusterHealth {
    /// The result of connecting to each bootstrap address.
    pub bootstrap: Vec<Probe>,
    /// The result of connecting to the advertised address of each unfenced broker.
    pub brokers: BTreeMap<BrokerId, Probe>,
    /// Whether there is an active controller.
    pub quorum: QuorumState,
    /// The topics in the scope.
    pub topics: BTreeMap<String, TopicDescription>,
    /// The nodes, if the cluster is a local one.
    pub local: Option<LocalNodes>,
    origin: AddressOrigin,
    /// The `min.insync.replicas` of the topics that are under-replicated.
    min_isr: BTreeMap<String, usize>,
    /// Why the topics could not be described.
    topics_error: Option<ClientError>,
}

impl ClusterHealth {
    /// Returns the health of a cluster in which no server has been asked.
    pub fn without_replies(local: Option<LocalNodes>) -> Self {
        Self {
            bootstrap: Vec::new(),
            brokers: BTreeMap::new(),
            quorum: QuorumState::Unknown,
            topics: BTreeMap::new(),
            local,
            origin: AddressOrigin::CommandLine,
            min_isr: BTreeMap::new(),
            topics_error: None,
        }
    }

    /// Takes a survey. Each step waits for at most `timeout`, and asks all servers at once.
    pub async fn survey(target: &ClusterTarget, scope: &SurveyScope, timeout: Duration) -> Self {
        let mut local = target.local_nodes().await;
        let asks_quorum = !local.as_ref().is_some_and(LocalNodes::is_running);
        let plan = ProbePlan { asks_quorum, ..ProbePlan::new(&target.options, timeout) };
        let bootstrap = plan.run(target.addresses(local.as_ref()), local.as_ref(), |_| false).await;
        // A broker that is cut off from the controller has stale metadata.
        let is_stale = |probe: &&Probe| {
            probe.quorum() == QuorumState::NoLeader
                || local.as_ref().and_then(|local| local.state_at(&probe.address)) == Some(NodeState::Isolated)
        };
        let source = bootstrap.iter().filter(|probe| probe.result.is_ok()).min_by_key(is_stale).cloned();
        local.take_if(|local| source.is_some() && !local.is_running());
        let quorum = match (&target.local, &local) {
            (Some(cluster), Some(nodes)) => nodes
                .active_controller(cluster)
                .await
                .map_or(QuorumState::NoLeader, |id| QuorumState::Active { id, silent: Vec::new() }),
            _ => source.as_ref().map_or(QuorumState::Unknown, Probe::quorum),
        };
        let mut health = Self { bootstrap, quorum, origin: target.origin, ..Self::without_replies(local) };
        let Some(Probe { address, result: Ok(reply) }) = source else { return health };
        health.probe_brokers(&reply.brokers, &ProbePlan::new(&target.options, timeout)).await;
        if health.brokers.values().any(|probe| probe.result.is_ok()) {
            let cluster = Cluster::new(ClusterOptions { bootstrap: vec![address], ..target.options.clone() });
            let described = Box::pin(health.describe(&Admin::new(cluster, timeout), scope)).await;
            health.topics_error = health.topics_error.take().or(described.err());
        }
        health
    }

    /// Connects to the advertised addresses, except those that are also bootstrap addresses.
    async fn probe_brokers(&mut self, advertised: &BTreeMap<BrokerId, String>, plan: &ProbePlan) {
        let is_new = |address: &&String| self.bootstrap.iter().all(|probe| probe.address != **address);
        let addresses: Vec<String> = advertised.values().filter(is_new).cloned().collect();
        let probes = plan.run(&addresses, self.local.as_ref(), |_| false).await;
        for (id, address) in advertised {
            let probe = self.bootstrap.iter().chain(&probes).find(|probe| probe.address == *address);
            self.brokers.extend(probe.map(|probe| (*id, probe.clone())));
        }
    }

    async fn describe(&mut self, admin: &Admin, scope: &SurveyScope) -> Result<(), ClientError> {
        let (names, needs_min_isr) = match scope {
            SurveyScope::Nodes => return Ok(()),
            SurveyScope::Topic { name, needs_min_isr, .. } => (vec![name.clone()], *needs_min_isr),
            SurveyScope::Everything => (admin.list_topics().await?.into_iter().map(|topic| topic.name).collect(), true),
        };
        self.add_topics(admin.describe_topics(&names).await?, scope);
        let short = self.topics.iter().filter(|(_, topic)| topic.partitions.iter().any(is_under_replicated));
        let short: Vec<ConfigResource> = short.map(|(name, _)| ConfigResource::Topic(name.clone())).collect();
        if needs_min_isr && !short.is_empty() {
            for described in admin.describe_configs(&short).await? {
                // The user may lack the permission to read the configuration.
                let (ConfigResource::Topic(name), Ok(entries)) = (described.resource, described.entries) else {
                    continue;
                };
                let value = entries.get("min.insync.replicas").and_then(|entry| entry.value.as_ref()?.parse().ok());
                self.min_isr.extend(value.map(|value: usize| (name, value)));
            }
        }
        Ok(())
    }

    fn add_topics(&mut self, described: AdminResults<TopicDescription>, scope: &SurveyScope) {
        // A topic may have been deleted since it was listed, and most users may not describe the internal ones.
        let invisible = [ErrorCode::UnknownTopicOrPartition, ErrorCode::TopicAuthorizationFailed];
        for (name, topic) in described {
            match topic {
                Ok(mut topic) => {
                    let count = topic.partitions.len();
                    topic.partitions.retain(|partition| scope.covers(partition.partition, count));
                    self.topics.insert(name, topic);
                }
                Err(error) if error.code().is_some_and(|code| invisible.contains(&code)) => {}
                Err(error) => self.topics_error = Some(error),
            }
        }
    }

    /// Returns the id of the active controller, if a majority of the voters follows it.
    pub fn active_controller(&self) -> Option<i32> {
        match self.quorum {
            QuorumState::Active { id, .. } => Some(id),
            QuorumState::NoLeader | QuorumState::Unknown => None,
        }
    }

    /// Returns whether some brokers are unreachable, and the active controller may not know yet that they have failed.
    pub fn may_have_undetected_failure(&self) -> bool {
        let reachable = self.brokers.values().filter(|probe| probe.result.is_ok()).count();
        self.local.is_none() && self.active_controller().is_some() && (1..self.brokers.len()).contains(&reachable)
    }

    /// Returns 0 for a healthy cluster, 1 if some requests cannot succeed, and 3 if it has only lost redundancy.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self.problems().first().map(|problem| problem.severity) {
            None => 0,
            Some(Severity::Unavailable) => 1,
            Some(Severity::Degraded) => EXIT_DEGRADED,
        })
    }

    /// Prints one line for each problem, the worst first, or else one line that says that the cluster is healthy.
    pub fn print_verdict(&self) {
        let problems = self.problems();
        for Problem { severity, message, .. } in &problems {
            println!("{}: {message}", severity.name());
        }
        if problems.is_empty() {
            let partitions = self.topics.values().map(|topic| topic.partitions.len()).sum();
            let mut facts = vec![output::count(self.brokers.len(), "broker")];
            facts.extend(self.active_controller().map(|id| format!("active controller {id}")));
            facts.extend((partitions > 0).then(|| format!("{} in sync", output::count(partitions, "partition"))));
            println!("healthy: {}", facts.join(", "));
        }
    }

    /// Prints the verdict as a JSON object, together with the fields of the object `details`.
    ///
    /// # Errors
    /// The object cannot be serialized.
    pub fn print_json(&self, mut details: Value) -> Result<(), CliError> {
        let problems = self.problems();
        let describe = |problem: &Problem| json!({ "severity": problem.severity.name(), "message": problem.message });
        details["health"] = problems.first().map_or("healthy", |problem| problem.severity.name()).into();
        details["problems"] = problems.iter().map(describe).collect();
        details["active_controller"] = self.active_controller().into();
        output::print_json(&details)
    }
}

/// Returns whether the partition has a leader, and a replica that is not in sync.
pub fn is_under_replicated(partition: &PartitionDescription) -> bool {
    partition.leader.is_some() && partition.isr.len() < partition.replicas.len()
}

/// Returns whether two addresses of the form `host:port` are the same. All loopback hosts count as one.
pub fn is_same_address(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || loopback_port(one).is_some_and(|port| loopback_port(other) == Some(port))
}

/// Returns the port of an address of the form `host:port`, if the host is a loopback address.
pub fn loopback_port(address: &str) -> Option<u16> {
    let (host, port) = address.rsplit_once(':')?;
    let is_loopback = host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    port.parse().ok().filter(|_| is_loopback || host == "localhost")
}
