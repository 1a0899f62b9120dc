//! Rolling restart, as an operator does it: each node in turn is shut down cleanly and started again, and the next one
//! stops only when it is back in the ISR of its partitions.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};
use protocol::ids::{BrokerId, TopicPartition};
use runtime::simulation::now_ns;

/// The `rolling-restart` fault. Its parameter is each node's downtime.
pub const KIND: FaultKind =
    FaultKind { name: "rolling-restart", begin, strength: Some((100, 3_000)), max_duration_ms: 1_000 };

/// How long the operator waits for a node that has started to rejoin its ISRs, in nanoseconds.
pub const REJOIN_TIMEOUT_NS: u64 = 60_000_000_000;

/// The state of the node whose turn it is.
#[derive(Clone, Copy)]
enum Stage {
    /// The node has not been stopped yet, because another fault may keep it down.
    Waiting,
    Stopping,
    Down {
        until: u64,
    },
    Rejoining {
        deadline: u64,
    },
}

struct RollingRestart {
    nodes: Vec<i32>,
    /// The number of nodes that have been restarted.
    done: usize,
    downtime_ns: u64,
    stage: Stage,
}

/// Returns whether a node serves again: it has the metadata, and is in the ISR of each partition that has a leader.
fn has_rejoined(cluster: &SimCluster, id: i32) -> bool {
    let (ledger, broker) = (cluster.ledger(), BrokerId(id));
    let lags = |(tp, state): (TopicPartition, &metadata::image::PartitionImage)| {
        let is_served = state.leader.is_some() && !ledger.has_permanent_loss(tp);
        is_served && state.replicas.contains(&broker) && !state.isr.contains(&broker)
    };
    let is_serving =
        || ledger.is_current(broker) && ledger.image.is_active(broker) && !ledger.image.partitions().any(lags);
    !cluster.has_role(id) || (ledger.has_all_metadata(broker) && (cluster.log_directories(id) == 0 || is_serving()))
}

fn begin(cluster: &mut SimCluster, mut target: FaultTarget<'_>) -> BeginResult {
    let mut nodes = target.take_nodes();
    nodes.retain(|id| !cluster.is_lost(*id) && cluster.has_role(*id));
    if nodes.is_empty() {
        return Err("its nodes are lost");
    }
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let fault = Fault::new(Impairment::Nodes(nodes.clone()), format!("restart {} in turn", names.join(", ")));
    let downtime_ns = target.magnitude() * 1_000_000;
    let mut restart = RollingRestart { nodes, done: 0, downtime_ns, stage: Stage::Waiting };
    Ok(fault.ended_by(move |cluster| restart.advance(cluster)))
}

impl RollingRestart {
    fn advance(&mut self, cluster: &mut SimCluster) -> EndResult {
        let Some(id) = self.nodes.get(self.done).copied() else { return EndResult::Done };
        match self.stage {
            _ if cluster.is_lost(id) || !cluster.has_role(id) => {
                (self.done, self.stage) = (self.done + 1, Stage::Waiting)
            }
            Stage::Waiting if cluster.stop(id) => self.stage = Stage::Stopping,
            Stage::Stopping if !cluster.is_stopping(id) => {
                if !cluster.is_up(id) {
                    // The process has exited, so this call only reports the stop.
                    cluster.crash(id, false);
                }
                self.stage = Stage::Down { until: now_ns() + self.downtime_ns };
            }
            Stage::Down { until } if now_ns() >= until => {
                cluster.start(id);
                self.stage = Stage::Rejoining { deadline: now_ns() + REJOIN_TIMEOUT_NS };
            }
            Stage::Rejoining { .. } if has_rejoined(cluster, id) => {
                (self.done, self.stage) = (self.done + 1, Stage::Waiting)
            }
            Stage::Rejoining { deadline } if now_ns() >= deadline => {
                return EndResult::Incomplete("a node did not rejoin its ISRs within 60 s, so the operator gave up");
            }
            Stage::Waiting | Stage::Stopping | Stage::Down { .. } | Stage::Rejoining { .. } => {}
        }
        EndResult::Pending
    }
}
