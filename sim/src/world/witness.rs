//! The evidence that a fault has touched something.
//!
//! A cluster that tolerates a fault has the same outcomes as one that the fault has missed, so the outcomes cannot show
//! the difference. A witness is what the fault acts on directly, such as a packet on the link that it cuts. It follows from
//! the fault's effects, and only reads counters, so it does not change the run.

use super::SimCluster;
use crate::event::Impairment;
use collections::SortedSet;
use metadata::config::tiering::TopicFolder;
use protocol::api::ApiKey;
use runtime::simulation::{self, dns, net, objects};
use scenario::fault::{DiskEffect, FaultKind, NetworkEffect, TargetKind};

/// What a fault must meet while it lasts.
enum Evidence {
    /// One of these nodes has a replica or a vote.
    Duties(Vec<i32>),
    /// A packet is sent on one of these links.
    Packets(Vec<(i32, i32)>),
    /// One of these hosts looks up a name.
    Lookups(Vec<i32>),
    HeldMessages(ApiKey),
    /// An operation fails on a disk of one of these nodes.
    DiskErrors(Vec<i32>),
    SlowDiskOperations,
    /// A broker reads or changes an object of a partition.
    StoreRequests,
}

impl Evidence {
    /// Returns all that a fault needs. One on a client or on the whole cluster needs nothing: it cannot miss.
    fn required_for(kind: FaultKind, impairs: &Impairment) -> Vec<Self> {
        let effects = kind.effects();
        let hosts = impairs.hosts();
        let is_on_link =
            !matches!(effects.network, NetworkEffect::None | NetworkEffect::Isolated | NetworkEffect::Reset);
        match impairs {
            _ if effects.network == NetworkEffect::StoreFaulty => vec![Self::StoreRequests],
            _ if hosts.is_empty() || matches!(kind.target(), TargetKind::Client | TargetKind::Cluster) => Vec::new(),
            Impairment::Messages(_, api) => vec![Self::HeldMessages(*api)],
            Impairment::Connecting(_, others) if kind == FaultKind::DnsStale => vec![Self::Lookups(others.clone())],
            Impairment::Connecting(..) => vec![Self::Lookups(hosts)],
            Impairment::Delay(from, to, _) => vec![Self::Packets(vec![(*from, *to)])],
            Impairment::Link(one, other) if is_on_link => vec![Self::Packets(vec![(*one, *other), (*other, *one)])],
            Impairment::Cut(_, links) if is_on_link => vec![Self::Packets(links.clone())],
            Impairment::Nodes(_) | Impairment::Link(..) | Impairment::Cut(..) => match effects.disk {
                DiskEffect::Slow => vec![Self::Duties(hosts), Self::SlowDiskOperations],
                DiskEffect::Errors | DiskEffect::Offline => vec![Self::Duties(hosts.clone()), Self::DiskErrors(hosts)],
                _ => vec![Self::Duties(hosts)],
            },
        }
    }

    /// Counts the nodes that have duties now, or the events since the start of the run.
    fn count(&self, cluster: &SimCluster) -> u64 {
        match self {
            Self::Duties(nodes) => nodes.iter().filter(|id| has_duties(cluster, **id)).count() as u64,
            Self::Packets(links) => {
                links.iter().map(|(from, to)| net::packet_count(cluster.node(*from), cluster.node(*to))).sum()
            }
            Self::Lookups(hosts) => hosts.iter().map(|id| dns::queries(cluster.node(*id))).sum(),
            Self::HeldMessages(api) => simulation::message_counts().get(&api.0).map_or(0, |counts| counts.held),
            Self::DiskErrors(nodes) => nodes.iter().map(|id| cluster.io_errors(*id)).sum(),
            Self::StoreRequests => objects::affected_requests(is_in_partition_folder),
            Self::SlowDiskOperations => {
                simulation::fault_count("disk slow append") + simulation::fault_count("disk slow sync")
            }
        }
    }

    fn describe_absence(&self) -> &'static str {
        match self {
            Self::Duties(_) => "its node has no replica and is no controller",
            Self::Packets(_) => "no packet took that path while it lasted",
            Self::Lookups(_) => "no name was looked up while it lasted",
            Self::HeldMessages(_) => "its target had no such message while it lasted",
            Self::DiskErrors(_) => "no disk operation failed while it lasted",
            Self::StoreRequests => "no partition needed the object store while it lasted",
            Self::SlowDiskOperations => "no write or flush was slow while it lasted",
        }
    }
}

/// Returns the ids of the brokers to which a partition of any topic is assigned now.
pub fn brokers_with_replicas(cluster: &SimCluster) -> SortedSet<i32> {
    let ledger = cluster.ledger();
    let mut brokers = SortedSet::new();
    for (_, state) in ledger.metadata.image.partitions() {
        brokers.extend(state.replicas.iter().map(|id| id.0));
    }
    brokers
}

fn is_in_partition_folder(key: &str) -> bool {
    let topic_folder = key.rsplitn(3, '/').nth(2);
    topic_folder.and_then(TopicFolder::parse).is_some()
}

fn has_duties(cluster: &SimCluster, id: i32) -> bool {
    brokers_with_replicas(cluster).contains(&id) || cluster.cluster.initial_voters().contains(&id)
}

/// The evidence that one fault needs, each with its count when the fault began.
pub struct Witness(Vec<(Evidence, u64)>);

impl Witness {
    /// Starts to watch a fault that has just begun. The `relevant` brokers matter even without a replica, because clients
    /// bootstrap from them, or because the timeline has drained them.
    pub fn begin(cluster: &SimCluster, kind: FaultKind, impairs: &Impairment, relevant: &[i32]) -> Self {
        let mut counts = Vec::new();
        for evidence in Evidence::required_for(kind, impairs) {
            let count = evidence.count(cluster);
            let is_met = match &evidence {
                Evidence::Duties(nodes) => count > 0 || nodes.iter().any(|id| relevant.contains(id)),
                _ => false,
            };
            if !is_met {
                counts.push((evidence, count));
            }
        }
        Self(counts)
    }

    /// Returns why the fault has touched nothing so far, or `None` if it has touched something.
    pub fn idle_reason(&self, cluster: &SimCluster) -> Option<&'static str> {
        let (missing, _) = self.0.iter().find(|(evidence, at_start)| evidence.count(cluster) == *at_start)?;
        Some(missing.describe_absence())
    }
}
