//! The health of a cluster as a client sees it: which addresses respond, whether there is an active controller, and
//! which partitions have no leader, too few replicas or a damaged log.
//!
//! `gregor doctor` and `gregor cluster status` print a survey. Every other command takes one when it is slow, to say
//! what it waits for, and the console takes one after another. Of a local cluster more is known: which nodes are
//! down, that they stay down, and the command that brings them back.

pub mod damage;
mod internal_topics;
pub mod leaderless;
mod local;
mod lowered_min_isr;
mod machines;
mod probe;
mod problems;
pub mod tiering;

pub use internal_topics::UncreatableTopics;
pub use local::{LocalNodes, NodeState};
pub use machines::MachineSurvey;
pub use probe::{Probe, ProbeFailure, ProbePlan, ProbeReply, QuorumState};
pub use problems::{Problem, Severity, connection_problem};

use crate::text::endpoint;
use client::{
    BrokerId, ClientError, ErrorCode, PartitionIndex,
    admin::{Admin, AdminResults, ConfigResource, PartitionDescription, TopicDescription},
};
use collections::{SortedMap, SortedSet};
use damage::DamageSurvey;
use metadata::config::topic_keys;
use std::net::IpAddr;

/// Where the bootstrap addresses come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressOrigin {
    /// An option of the command.
    CommandLine,
    /// A variable, a file or a profile with this description, which the user may have forgotten.
    Setting(&'static str),
    /// The directory of a local cluster. While that is stopped, a server at its addresses is another cluster's.
    Directory,
    /// Nothing names a cluster.
    Default,
}

impl AddressOrigin {
    /// Returns what to append to a message about an address.
    pub fn remark(self) -> String {
        match self {
            Self::Setting(name) => format!(" (the address is from {name})"),
            Self::CommandLine | Self::Directory | Self::Default => String::new(),
        }
    }
}

/// Returns the partition of a group or a transactional id in an internal topic with this many partitions.
pub type CoordinatorPlacement = fn(&str, usize) -> PartitionIndex;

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
    fn covers(&self, index: PartitionIndex, count: usize, partition_for: CoordinatorPlacement) -> bool {
        let Self::Topic { partition, keys, .. } = self else { return true };
        partition.is_none_or(|only| only == index)
            && (keys.is_empty() || keys.iter().any(|key| partition_for(key, count) == index))
    }
}

/// The result of a survey.
pub struct ClusterHealth {
    /// The result of connecting to each bootstrap address.
    pub bootstrap: Vec<Probe>,
    /// The result of connecting to the advertised address of each unfenced broker.
    pub brokers: SortedMap<BrokerId, Probe>,
    /// The same for the fenced brokers, if the scope is everything and the cluster is not a local one.
    fenced: SortedMap<BrokerId, Probe>,
    /// Whether there is an active controller.
    pub quorum: QuorumState,
    /// The topics in the scope.
    pub topics: SortedMap<String, TopicDescription>,
    /// Whether a topic of the scope is known not to exist.
    pub is_topic_missing: bool,
    /// The result of [`Self::find_uncreatable_topics`], if the scope is everything.
    pub uncreatable_topics: UncreatableTopics,
    /// The nodes, if the cluster is a local one.
    pub local: Option<LocalNodes>,
    origin: AddressOrigin,
    /// The `min.insync.replicas` of at least the topics that are under-replicated.
    pub min_isr: SortedMap<String, usize>,
    /// What is wrong with each topic that has kept the temporary `min.insync.replicas` of a move.
    lowered_min_isr: Vec<String>,
    /// The damage in the logs of the topics.
    pub damage: DamageSurvey,
    /// The brokers' machines and the partitions that sync, if the scope is everything.
    pub machines: MachineSurvey,
    /// Why the topics could not be described.
    pub topics_error: Option<ClientError>,
}

impl ClusterHealth {
    /// Returns the health of a cluster in which no server has been asked.
    pub fn without_replies(local: Option<LocalNodes>) -> Self {
        Self {
            bootstrap: Vec::new(),
            brokers: SortedMap::new(),
            fenced: SortedMap::new(),
            quorum: QuorumState::Unknown,
            topics: SortedMap::new(),
            is_topic_missing: false,
            uncreatable_topics: SortedMap::new(),
            local,
            origin: AddressOrigin::CommandLine,
            min_isr: SortedMap::new(),
            lowered_min_isr: Vec::new(),
            damage: DamageSurvey::default(),
            machines: MachineSurvey::default(),
            topics_error: None,
        }
    }

    /// Surveys the nodes, all at once. A `local` cluster that is stopped is forgotten if another one responds at its
    /// addresses. Of a running one, the caller knows the quorum better, and sets it.
    pub async fn of_nodes(
        plan: &ProbePlan,
        addresses: &[String],
        origin: AddressOrigin,
        local: Option<LocalNodes>,
    ) -> Self {
        let asks_quorum = !local.as_ref().is_some_and(LocalNodes::is_running);
        let bootstrap = ProbePlan { asks_quorum, ..plan.clone() }.run(addresses, local.as_ref(), |_| false).await;
        let mut health = Self { bootstrap, origin, ..Self::without_replies(local) };
        let Some(Probe { result: Ok(reply), .. }) = health.source().cloned() else { return health };
        health.local.take_if(|local| !local.is_running());
        health.quorum = reply.quorum;
        health.brokers = health.probe_brokers(&reply.brokers, plan).await;
        health
    }

    /// Returns the bootstrap server whose metadata counts. A broker that is cut off from the controller has stale
    /// metadata.
    pub fn source(&self) -> Option<&Probe> {
        let is_stale = |probe: &&Probe| {
            probe.quorum() == QuorumState::NoLeader
                || self.local.as_ref().and_then(|local| local.state_at(&probe.address)) == Some(NodeState::Isolated)
        };
        self.bootstrap.iter().filter(|probe| probe.result.is_ok()).min_by_key(is_stale)
    }

    /// Adds the topics of `scope` to a survey of the nodes. Each step waits for at most the timeout of the plan.
    pub async fn survey_topics(&mut self, plan: &ProbePlan, scope: &SurveyScope, placement: CoordinatorPlacement) {
        let Some(source) = self.source().filter(|_| self.brokers.values().any(|probe| probe.result.is_ok())) else {
            return;
        };
        let admin = plan.admin(&source.address);
        let described = Box::pin(self.describe(&admin, scope, placement)).await;
        self.topics_error = self.topics_error.take().or(described.err());
        if *scope == SurveyScope::Everything && self.topics_error.is_none() {
            let found = Box::pin(self.find_uncreatable_topics(plan)).await;
            match found {
                Ok(messages) => self.uncreatable_topics = messages,
                Err(error) => self.topics_error = Some(error),
            }
            self.lowered_min_isr = Box::pin(self.find_lowered_min_isr(&admin)).await;
        }
        if *scope == SurveyScope::Everything && self.local.is_none() {
            Box::pin(self.probe_fenced_brokers(&admin, plan)).await;
        }
        Box::pin(self.survey_damage(plan, scope)).await;
    }

    /// Connects to the fenced brokers that have replicas. How that fails shows why they are fenced.
    async fn probe_fenced_brokers(&mut self, admin: &Admin, plan: &ProbePlan) {
        let partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        let replicas = partitions.flat_map(|partition| partition.replicas.iter().copied());
        let missing: SortedSet<BrokerId> = replicas.filter(|id| !self.brokers.contains_key(id)).collect();
        if missing.is_empty() {
            return;
        }
        // Without their addresses, the brokers are reported without a cause.
        let registered = admin.list_brokers().await.unwrap_or_default();
        let fenced = registered.iter().filter(|broker| broker.is_fenced && missing.contains(&broker.broker_id));
        let advertised: SortedMap<BrokerId, String> =
            fenced.map(|broker| (broker.broker_id, endpoint(broker))).collect();
        self.fenced = self.probe_brokers(&advertised, plan).await;
    }

    /// Connects to the advertised addresses, except those that are also bootstrap addresses.
    async fn probe_brokers(
        &self,
        advertised: &SortedMap<BrokerId, String>,
        plan: &ProbePlan,
    ) -> SortedMap<BrokerId, Probe> {
        let is_new = |address: &&String| self.bootstrap.iter().all(|probe| probe.address != **address);
        let addresses: Vec<String> = advertised.values().filter(is_new).cloned().collect();
        let probes = plan.run(&addresses, self.local.as_ref(), |_| false).await;
        let mut results = SortedMap::new();
        for (id, address) in advertised {
            let probe = self.bootstrap.iter().chain(&probes).find(|probe| probe.address == *address);
            results.extend(probe.map(|probe| (*id, probe.clone())));
        }
        results
    }

    async fn describe(
        &mut self,
        admin: &Admin,
        scope: &SurveyScope,
        placement: CoordinatorPlacement,
    ) -> Result<(), ClientError> {
        let (names, needs_min_isr) = match scope {
            SurveyScope::Nodes => return Ok(()),
            SurveyScope::Topic { name, needs_min_isr, .. } => (vec![name.clone()], *needs_min_isr),
            SurveyScope::Everything => (admin.list_topics().await?.into_iter().map(|topic| topic.name).collect(), true),
        };
        self.add_topics(admin.describe_topics(&names).await?, scope, placement);
        let short = self.topics.iter().filter(|(_, topic)| topic.partitions.iter().any(is_under_replicated));
        let short: Vec<ConfigResource> = short.map(|(name, _)| ConfigResource::Topic(name.clone())).collect();
        if needs_min_isr && !short.is_empty() {
            for described in admin.describe_configs(&short).await? {
                // The user may lack the permission to read the configuration.
                let (ConfigResource::Topic(name), Ok(entries)) = (described.resource, described.entries) else {
                    continue;
                };
                let value = entries
                    .get(topic_keys::MIN_INSYNC_REPLICAS.name())
                    .and_then(|entry| entry.value.as_ref()?.parse().ok());
                self.min_isr.extend(value.map(|value: usize| (name, value)));
            }
        }
        Ok(())
    }

    fn add_topics(
        &mut self,
        described: AdminResults<TopicDescription>,
        scope: &SurveyScope,
        placement: CoordinatorPlacement,
    ) {
        for (name, topic) in described {
            match topic {
                Ok(mut topic) => {
                    let count = topic.partitions.len();
                    topic.partitions.retain(|partition| scope.covers(partition.partition, count, placement));
                    self.topics.insert(name, topic);
                }
                // A topic may have been deleted since it was listed, and most users may not describe the internal ones.
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => self.is_topic_missing = true,
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {}
                Err(error) => self.topics_error = Some(error),
            }
        }
    }

    /// Returns the id of the active controller, if a majority of the voters follows it.
    pub fn active_controller(&self) -> Option<i32> {
        self.quorum.leader()
    }

    /// Returns whether some brokers are unreachable, and the active controller may not know yet that they have failed.
    pub fn may_have_undetected_failure(&self) -> bool {
        let reachable = self.brokers.values().filter(|probe| probe.result.is_ok()).count();
        self.local.is_none() && self.active_controller().is_some() && (1..self.brokers.len()).contains(&reachable)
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
