//! Pure. The faults of real processes: which rows of `table.rs` need no simulator, and what each does there.
//!
//! This is their only list. `gregor cluster`, `gregor verify`, the control API, the console and the player of timelines
//! all read it, so a fault has the name of scenarios everywhere.
//!
//! # Adding a fault
//!
//! Add a row to [`NodeFault::ALL`], or an arm to [`ProcessFault::of`] if only a timeline is to have it. If it needs a
//! new [`NodeAction`] or new [`AffectedLinks`], the compiler shows where to carry that out. After a new row, tests of
//! the `supervisor` crate name the OpenAPI file, the test libraries and the pages that lack it.

use super::FaultKind;
use crate::error::unknown;

/// A fault that a user can inject into a running cluster at any time, with no more than a selector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeFault {
    /// Its row in the table of all faults, which has its name.
    pub kind: FaultKind,
    /// What it does.
    pub action: NodeAction,
    /// The same in a sentence without a full stop, for `--help` and the console.
    pub summary: &'static str,
    /// The words that complete "node 1 was".
    pub participle: &'static str,
}

impl NodeFault {
    /// All of them, in the order in which lists show them.
    pub const ALL: [Self; 6] = [
        Self {
            kind: FaultKind::Kill,
            action: NodeAction::Kill,
            summary: "Kill a node with SIGKILL; it stays down until `restart` or `heal`",
            participle: "killed",
        },
        Self {
            kind: FaultKind::Pause,
            action: NodeAction::Pause,
            summary: "Freeze a node with SIGSTOP, as in a long garbage collection, until `heal`",
            participle: "paused",
        },
        Self {
            kind: FaultKind::Restart,
            action: NodeAction::Restart,
            summary: "Shut a node down cleanly if it is running, and start it",
            participle: "restarted",
        },
        Self {
            kind: FaultKind::RollingRestart,
            action: NodeAction::RollingRestart,
            summary: "Restart nodes (default: all) one at a time, each once all replicas are in sync",
            participle: "restarted",
        },
        Self {
            kind: FaultKind::Isolate,
            action: NodeAction::Network(AffectedLinks::UnselectedNodes),
            summary: "Cut a node off from the other nodes but not from clients, until `heal`",
            participle: "isolated",
        },
        Self {
            kind: FaultKind::ClientCut,
            action: NodeAction::Network(AffectedLinks::Clients),
            summary: "Cut a node off from clients but not from the other nodes, until `heal`",
            participle: "cut off from clients",
        },
    ];

    /// Looks up a fault by its name.
    ///
    /// # Errors
    /// Returns a message with the nearest valid name, or else with all of them.
    pub fn parse(name: &str) -> Result<Self, String> {
        if let Some(fault) = Self::ALL.into_iter().find(|fault| fault.name() == name) {
            return Ok(fault);
        }
        let names = Self::ALL.map(Self::name);
        match FaultKind::from_name(name) {
            Some(_) => Err(format!("only a scenario can inject '{name}': write one of {}", names.join(", "))),
            None => Err(unknown("fault", name, names)),
        }
    }

    /// Returns its name, which is the value of `fault` in a scenario file.
    pub fn name(self) -> &'static str {
        self.kind.name()
    }

    /// Returns whether the cluster's connections must pass through the proxy.
    pub fn needs_proxy(self) -> bool {
        matches!(self.action, NodeAction::Network(_))
    }

    /// Returns whether the rest of the cluster can notice the fault, and so move leaders.
    pub fn moves_leaders(self) -> bool {
        self.action != NodeAction::Network(AffectedLinks::Clients)
    }
}

/// What a fault of a timeline does to real processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessFault {
    /// It strikes brokers or controllers.
    Nodes {
        /// What it does to them.
        action: NodeAction,
        /// How many more times a kill or a fault of the network strikes briefly at its end.
        repeats: u32,
    },
    /// It strikes a client.
    Client(ClientFault),
}

impl ProcessFault {
    /// Returns `None` for a fault that needs the simulator.
    pub fn of(kind: FaultKind) -> Option<Self> {
        let once = |action| Self::Nodes { action, repeats: 0 };
        let network = |links| once(NodeAction::Network(links));
        if let Some(fault) = NodeFault::ALL.into_iter().find(|fault| fault.kind == kind) {
            return Some(once(fault.action));
        }
        Some(match kind {
            // A real process cannot lose the writes that it has not synced.
            FaultKind::PowerLoss => once(NodeAction::Kill),
            FaultKind::CrashLoop => Self::Nodes { action: NodeAction::Kill, repeats: 3 },
            FaultKind::Partition => network(AffectedLinks::Peer),
            FaultKind::FlappingLink => Self::Nodes { action: NodeAction::Network(AffectedLinks::Peer), repeats: 7 },
            FaultKind::OneWayCut | FaultKind::Clog | FaultKind::SlowLink => network(AffectedLinks::ToPeer),
            FaultKind::HeartbeatCut => network(AffectedLinks::ToControllers),
            FaultKind::ControlDelay => network(AffectedLinks::Controllers),
            FaultKind::DataCut => network(AffectedLinks::Brokers),
            FaultKind::Bridge => network(AffectedLinks::BetweenOthers),
            FaultKind::ClientKill => Self::Client(ClientFault::Kill),
            FaultKind::ClientPause => Self::Client(ClientFault::Pause),
            FaultKind::ClientRestart | FaultKind::Deploy => Self::Client(ClientFault::Restart),
            FaultKind::ClientStart | FaultKind::ClientStop => Self::Client(ClientFault::ChangeOfMembers),
            FaultKind::ClientRate => Self::Client(ClientFault::ChangeOfRate),
            _ => return None,
        })
    }
}

/// What a fault does to the process of a node, or to its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeAction {
    /// SIGKILL, and a start at the end.
    Kill,
    /// SIGSTOP, and SIGCONT at the end.
    Pause,
    /// SIGTERM, and a start.
    Restart,
    /// A restart of one node at a time.
    RollingRestart,
    /// The proxy holds the bytes on these links, or delays them if the fault has a `delay`.
    Network(AffectedLinks),
}

/// The links of a node that a fault of the network affects. Both directions, unless the name starts with `To`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AffectedLinks {
    /// Those with the nodes that the fault's selector does not match.
    UnselectedNodes,
    /// Those with the clients.
    Clients,
    /// Those with the step's `other` node, which by default has the next id.
    Peer,
    /// The one to that node.
    ToPeer,
    /// Those with the dedicated controllers.
    Controllers,
    /// Those to the dedicated controllers.
    ToControllers,
    /// Those with the other brokers.
    Brokers,
    /// None of its own, but those between two halves of the other nodes.
    BetweenOthers,
}

/// What a fault does to the process of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientFault {
    /// SIGKILL, and a new process at the end.
    Kill,
    /// SIGSTOP, and SIGCONT at the end.
    Pause,
    /// SIGTERM, and the start of a new process or of a successor.
    Restart,
    /// The first start of a member, or a SIGTERM for good.
    ChangeOfMembers,
    /// A producer sends at another rate, until the end.
    ChangeOfRate,
}

impl ClientFault {
    /// Returns whether the client must be a process of its own. A task can only start, and stop gracefully.
    pub fn needs_process(self) -> bool {
        matches!(self, Self::Kill | Self::Pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{NetworkEffect, ProcessEffect, TargetKind};

    #[test]
    fn real_fault_has_the_effect_that_the_table_of_all_faults_states() {
        for kind in FaultKind::ALL {
            let Some(fault) = ProcessFault::of(kind) else { continue };
            let effects = kind.effects();
            assert_eq!(kind.target() == TargetKind::Client, matches!(fault, ProcessFault::Client(_)), "{kind}");
            let process = match fault {
                ProcessFault::Client(ClientFault::Kill) => ProcessEffect::Killed,
                ProcessFault::Client(ClientFault::Pause) => ProcessEffect::Paused,
                ProcessFault::Client(ClientFault::Restart | ClientFault::ChangeOfMembers) => {
                    assert!(kind.hands_over(), "{kind}");
                    continue;
                }
                ProcessFault::Client(ClientFault::ChangeOfRate) => continue,
                ProcessFault::Nodes { action, .. } => match action {
                    NodeAction::Kill => ProcessEffect::Killed,
                    NodeAction::Pause => ProcessEffect::Paused,
                    NodeAction::Restart | NodeAction::RollingRestart => ProcessEffect::Restarted,
                    NodeAction::Network(_) => ProcessEffect::None,
                },
            };
            assert_eq!(effects.process, process, "{kind}");
            assert_eq!(effects.network != NetworkEffect::None, process == ProcessEffect::None, "{kind}");
        }
    }

    #[test]
    fn node_fault_is_found_by_name_and_error_says_what_to_write() {
        for fault in NodeFault::ALL {
            assert_eq!(NodeFault::parse(fault.name()), Ok(fault));
        }
        assert_eq!(NodeFault::parse("isolated").unwrap_err(), "unknown fault 'isolated': did you mean 'isolate'?");
        let error = NodeFault::parse("disk-full").unwrap_err();
        assert!(error.starts_with("only a scenario can inject 'disk-full': write one of kill, "), "{error}");
    }
}
