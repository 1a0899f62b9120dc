//! Fault injection. Each [`FaultKind`] has an [`Injector`] in a file of its own or of its family, and one line in
//! `injectors!` below. `experiment/scenario/src/fault/table.rs` says how to add a fault.
//!
//! A fault begins, lasts for a while, and ends; both transitions act only on the [`SimCluster`]. The cluster handles
//! overlapping faults: it reference-counts blocked links and tracks which nodes are down.

use crate::{
    event::Impairment,
    world::{SimCluster, SkipReason},
};
use protocol::api::ApiKey;
use scenario::{ClientSplit, DiskDelays, PropertyMap, fault::FaultKind, rolling_restart::RollingRestart};

mod bridge;
mod client_cut;
mod client_kill;
mod client_loss;
mod client_pause;
mod client_rate;
mod clock_jump;
mod clock_skew;
mod clog;
mod control_delay;
mod corruption;
mod crash_loop;
mod data_cut;
mod directory_away;
mod directory_offline;
mod disk_error;
pub mod disk_full;
mod disk_hang;
mod disk_offline;
mod disk_replaced;
mod disk_slow;
mod disk_stall;
mod disk_throttled;
mod disks_swapped;
pub(super) mod dns;
mod flapping_link;
mod handover;
mod heartbeat_cut;
mod hold;
mod isolate;
mod kill;
mod listener_change;
mod loss;
mod lost_files;
mod maintenance;
mod narrow_link;
mod node_loss;
mod object_store;
mod one_way_cut;
mod partition;
mod pause;
mod power_loss;
mod quorum;
mod replica_stall;
mod reset;
mod restart;
pub mod rolling_restart;
pub mod service;
mod slow_cpu;
mod slow_link;
mod sync_fails;

/// The target and the parameters of a fault.
#[derive(Debug)]
pub struct FaultTarget<'a> {
    /// The id of the target node.
    pub node: i32,
    /// The step's other nodes. Each one that the fault does not take gets its own fault.
    pub remaining_nodes: &'a mut Vec<i32>,
    /// The peer, for a fault between two nodes. If such a fault has none, it uses the next node.
    pub other: Option<i32>,
    /// The value of the fault's parameter, in the unit that [`scenario::fault::Parameter`] states.
    pub amount: i64,
    /// For a slow disk: how much longer its operations take, unless that is random.
    pub disk_delays: Option<DiskDelays>,
    /// The clients that reach an isolated node.
    pub clients: ClientSplit,
    /// The API, for faults that affect individual requests or responses.
    pub api: Option<ApiKey>,
    /// For a deployment: whether the client `other` starts before `node` stops.
    pub overlaps: bool,
    /// For a restart: the server properties with which the nodes start again.
    pub properties: &'a PropertyMap,
}

impl FaultTarget<'_> {
    /// Takes all nodes of the step, for a fault that affects them together.
    fn take_nodes(&mut self) -> Vec<i32> {
        [self.node].into_iter().chain(self.remaining_nodes.drain(..)).collect()
    }

    /// Returns the second node of a fault between two nodes: `other`, or else the node with the next id.
    fn peer(&self, cluster: &SimCluster) -> i32 {
        self.peer_among(&cluster.nodes())
    }

    /// Like [`Self::peer`], but takes the next id from `nodes`, which are in ascending order.
    fn peer_among(&self, nodes: &[i32]) -> i32 {
        let next = || *nodes.iter().find(|id| **id > self.node).or(nodes.first()).unwrap_or(&self.node);
        self.other.filter(|peer| *peer != self.node).unwrap_or_else(next)
    }

    /// Returns the value of a parameter that cannot be negative.
    fn magnitude(&self) -> u64 {
        self.amount.unsigned_abs()
    }

    /// Returns the target's node id if the target is a client.
    fn client(&self, cluster: &SimCluster) -> Option<i32> {
        Some(self.node).filter(|id| cluster.is_client(*id))
    }
}

/// The fault that has begun, or the reason that it was skipped (for example, the node was already down).
pub type BeginResult = Result<Fault, SkipReason>;

/// The result of [`Fault::end`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndResult {
    /// The fault has ended.
    Done,
    /// The fault cannot end yet. The caller retries shortly.
    Pending,
    /// The fault has ended without doing all of its work, for this reason.
    Incomplete(SkipReason),
}

/// What happens when a fault begins and when it ends, each as a sentence in the present tense without a full stop.
#[derive(Clone, Debug, Default)]
pub struct FaultText {
    subject: String,
    /// For example, `broker 2 is paused`.
    pub begin: String,
    /// For example, `broker 2 resumes`. A fault has none if it does not last, or if it ends with the start of a node,
    /// which is an event of its own.
    pub end: Option<String>,
}

impl FaultText {
    fn about(subject: String, predicate: &str) -> Self {
        Self { begin: format!("{subject} {predicate}"), end: None, subject }
    }

    /// Describes what happens to a node or a client.
    fn of(cluster: &SimCluster, host: i32, predicate: &str) -> Self {
        Self::about(cluster.names.name(host), predicate)
    }

    /// Describes what happens to both directions of a link.
    fn of_link(cluster: &SimCluster, node: i32, peer: i32, predicate: &str) -> Self {
        Self::about(format!("the link between {}", cluster.names.list(&[node, peer])), predicate)
    }

    /// Describes what happens to one direction of a link.
    fn of_direction(cluster: &SimCluster, from: i32, to: i32, predicate: &str) -> Self {
        Self::about(format!("the link from {} to {}", cluster.names.name(from), cluster.names.name(to)), predicate)
    }

    /// Adds what happens to the same subject at the end.
    fn until(self, predicate: &str) -> Self {
        Self { end: Some(format!("{} {predicate}", self.subject)), ..self }
    }
}

/// A fault that has begun.
pub struct Fault {
    /// The fault and its target, for people.
    pub text: FaultText,
    /// The nodes or the link that liveness checks take as unavailable while the fault lasts.
    pub impairs: Impairment,
    end: Box<dyn FnMut(&mut SimCluster) -> EndResult>,
    /// The state of a rolling restart, which does its work in [`Self::end`].
    pub(crate) roll: Option<RollingRestart>,
    /// Edits the configuration of a node that the rolling restart is about to stop.
    reconfigure: fn(&mut SimCluster, i32),
    /// The server properties with which the rolling restart starts each node.
    properties: PropertyMap,
}

impl Fault {
    /// Creates a fault that leaves nothing to heal.
    fn new(impairs: Impairment, text: FaultText) -> Self {
        let end = Box::new(|_: &mut SimCluster| EndResult::Done);
        Self { text, impairs, end, roll: None, reconfigure: |_, _| (), properties: PropertyMap::new() }
    }

    fn on_node(node: i32, text: FaultText) -> Self {
        Self::new(Impairment::Nodes(vec![node]), text)
    }

    fn on_link(node: i32, peer: i32, text: FaultText) -> Self {
        Self::new(Impairment::Link(node, peer), text)
    }

    /// Makes the fault end in steps: `step` is called on each tick until it no longer returns [`EndResult::Pending`].
    fn ended_by(self, step: impl FnMut(&mut SimCluster) -> EndResult + 'static) -> Self {
        Self { end: Box::new(step), ..self }
    }

    /// Makes the fault end at once, with a call of `heal`.
    fn healed_by(self, heal: impl Fn(&mut SimCluster) + 'static) -> Self {
        self.ended_by(move |cluster| {
            heal(cluster);
            EndResult::Done
        })
    }

    /// Blocks links, each from its first host to its second, until the fault ends.
    fn blocking(mut self, cluster: &mut SimCluster, links: Vec<(i32, i32)>) -> Self {
        if let Impairment::Nodes(nodes) = self.impairs {
            self.impairs = Impairment::Cut(nodes, links.clone());
        }
        for (from, to) in &links {
            cluster.block(*from, *to);
        }
        self.healed_by(move |cluster| {
            for (from, to) in &links {
                cluster.unblock(*from, *to);
            }
        })
    }

    /// Heals the fault, or takes the next step towards healing it.
    pub fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        match &mut self.roll {
            Some(roll) => rolling_restart::advance(roll, cluster, self.reconfigure, &self.properties),
            None => (self.end)(cluster),
        }
    }
}

/// How the simulator begins a kind of fault, and the limits of that fault in generated scenarios.
pub struct Injector {
    /// Injects the fault.
    pub begin: fn(&mut SimCluster, FaultTarget<'_>) -> BeginResult,
    /// The least and the greatest magnitude of the parameter that the swarm draws, if the fault has one.
    pub strength: Option<(u64, u64)>,
    /// The maximum duration that the swarm draws, in milliseconds.
    pub max_duration_ms: u64,
}

/// Makes a list and a `match` from the same lines, so that the compiler proves the list complete.
macro_rules! injectors {
    ($($kind:ident => $injector:path,)*) => {
        /// The faults of the random search. Their order decides which of them a seed draws.
        pub const INJECTABLE: &[FaultKind] = &[$(FaultKind::$kind),*];

        /// Returns how the simulator injects a fault, or `None` for one that only a [`service`] can get.
        pub fn injector(kind: FaultKind) -> Option<&'static Injector> {
            match kind {
                $(FaultKind::$kind => Some(&$injector),)*
                // The random search has members with `churn`, which close and return on their own, and it adds
                // deployments together with their clients.
                FaultKind::ClientRestart => Some(&handover::RESTART),
                FaultKind::ClientStart => Some(&handover::START),
                FaultKind::ClientStop => Some(&handover::STOP),
                FaultKind::Deploy => Some(&handover::DEPLOY),
                // It draws the rate of a producer for the whole run.
                FaultKind::ClientRate => Some(&client_rate::INJECTOR),
                // It draws these only for a tiered topic.
                FaultKind::StoreOutage => Some(&object_store::OUTAGE),
                FaultKind::StoreFull => Some(&object_store::FULL),
                FaultKind::StoreFlaky => Some(&object_store::FLAKY),
                FaultKind::LoseResponse | FaultKind::RejectRequest | FaultKind::AbortedInput => None,
            }
        }
    };
}

injectors! {
    Kill => kill::INJECTOR,
    PowerLoss => power_loss::INJECTOR,
    Pause => pause::INJECTOR,
    Restart => restart::INJECTOR,
    Partition => partition::INJECTOR,
    OneWayCut => one_way_cut::INJECTOR,
    Isolate => isolate::INJECTOR,
    ClientCut => client_cut::INJECTOR,
    SlowLink => slow_link::INJECTOR,
    Loss => loss::INJECTOR,
    Clog => clog::INJECTOR,
    HeartbeatCut => heartbeat_cut::INJECTOR,
    DataCut => data_cut::INJECTOR,
    ControlDelay => control_delay::INJECTOR,
    CrashLoop => crash_loop::INJECTOR,
    DiskSlow => disk_slow::INJECTOR,
    DiskStall => disk_stall::INJECTOR,
    ClockSkew => clock_skew::INJECTOR,
    HoldRequests => hold::REQUESTS,
    HoldAnswers => hold::RESPONSES,
    LateRequests => hold::LATE,
    SyncFails => sync_fails::INJECTOR,
    DiskFull => disk_full::INJECTOR,
    DiskError => disk_error::INJECTOR,
    BitFlip => corruption::BIT_FLIP,
    HeaderFlip => corruption::HEADER_FLIP,
    MisdirectedWrite => corruption::MISDIRECTED_WRITE,
    LostFiles => lost_files::INJECTOR,
    DiskReplaced => disk_replaced::INJECTOR,
    DiskOffline => disk_offline::INJECTOR,
    ClockJump => clock_jump::INJECTOR,
    SlowCpu => slow_cpu::INJECTOR,
    Reset => reset::INJECTOR,
    Bridge => bridge::INJECTOR,
    FlappingLink => flapping_link::INJECTOR,
    NarrowLink => narrow_link::INJECTOR,
    DnsSlow => dns::SLOW,
    DnsFailure => dns::FAILURE,
    DnsStale => dns::STALE,
    ClientPause => client_pause::INJECTOR,
    ClientKill => client_kill::INJECTOR,
    ClientLoss => client_loss::LOSS,
    ClientExit => client_loss::EXIT,
    DirectoryOffline => directory_offline::INJECTOR,
    DisksSwapped => disks_swapped::INJECTOR,
    StopAndReplaceDisk => maintenance::REPLACE_DISK,
    StopAndRemoveDirectory => maintenance::REMOVE_DIRECTORY,
    RestoreDisk => maintenance::RESTORE_DISK,
    ReplaceMetadataDisk => maintenance::REPLACE_METADATA_DISK,
    RestoreMetadataDisk => maintenance::RESTORE_METADATA_DISK,
    Upgrade => maintenance::UPGRADE,
    LoseMetadataLog => maintenance::LOSE_METADATA_LOG,
    FormatStandalone => quorum::FORMAT_STANDALONE,
    MetadataLogsAway => quorum::LOGS_AWAY,
    RestoreQuorum => quorum::RESTORE,
    RollingRestart => rolling_restart::INJECTOR,
    ListenerChange => listener_change::INJECTOR,
    NodeLoss => node_loss::INJECTOR,
    CorruptFiles => maintenance::CORRUPT_FILES,
    DirectoryUnreadable => directory_away::UNREADABLE,
    DirectoryLeftOut => directory_away::LEFT_OUT,
    DirectoryHang => disk_hang::DIRECTORY,
    DiskHang => disk_hang::DISKS,
    DiskThrottled => disk_throttled::INJECTOR,
    RemoveVoter => quorum::REMOVE_VOTER,
    ReplicaStall => replica_stall::INJECTOR,
}

/// Returns the [`Injector::strength`] of a fault, if it has one.
pub fn strength(kind: FaultKind) -> Option<(u64, u64)> {
    injector(kind)?.strength
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn injectors_agree_with_the_table_of_faults() {
        for kind in FaultKind::ALL {
            assert_eq!(injector(kind).is_none(), kind.spec().needs_service(), "{kind}");
            assert_eq!(strength(kind).is_some(), kind.spec().parameter.is_some(), "{kind}");
        }
    }
}
