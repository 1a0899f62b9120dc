//! Controller quorum maintenance: an operator removes a voter while the cluster runs, or stops all controllers and
//! restarts them with a different voter set or from a backup.

use super::{BeginResult, EndResult, Fault, FaultKind};
use crate::{
    event::Impairment,
    world::{QuorumBackup, SimCluster},
};

/// Changes `controller.quorum.voters` on all nodes.
pub const VOTERS_CHANGED: FaultKind = FaultKind {
    name: "voters-changed",
    create: |target| Box::new(VotersChanged { node: target.node, ticks_left: SHUTDOWN_TICKS }),
    strength: None,
    max_duration_ms: 4_000,
};

/// Removes a voter from a dynamic quorum, and adds it back at the end.
pub const REMOVE_VOTER: FaultKind = FaultKind {
    name: "remove-voter",
    create: |target| Box::new(RemoveVoter(target.node)),
    strength: None,
    max_duration_ms: 8_000,
};

/// Restores all controllers from a backup, which loses the metadata that was committed while the fault lasted.
pub const RESTORE: FaultKind = FaultKind {
    name: "restore-quorum",
    create: |_| Box::new(Restore { backup: None, ticks_left: SHUTDOWN_TICKS }),
    strength: None,
    max_duration_ms: 12_000,
};

/// How long to wait for a clean shutdown before killing the nodes (if the fault budget allows), in ticks of 50 ms.
const SHUTDOWN_TICKS: u32 = 200;

/// Stops the nodes and returns whether all of them are down. A node that another fault restarts in the meantime is
/// stopped again.
fn bring_down(cluster: &mut SimCluster, nodes: &[i32], ticks_left: &mut u32) -> bool {
    let signalled = nodes.iter().filter(|id| cluster.stop(**id)).count();
    let stopping: Vec<i32> = nodes.iter().copied().filter(|id| cluster.is_stopping(*id)).collect();
    *ticks_left = ticks_left.saturating_sub(1);
    // Kill one node at a time, because each kill consumes fault budget.
    if let Some(id) =
        stopping.iter().find(|id| *ticks_left == 0 && signalled == 0 && cluster.may_interrupt_shutdown(**id))
    {
        cluster.crash(*id, false);
    }
    if stopping.is_empty() {
        for id in nodes {
            cluster.crash(*id, false);
        }
    }
    stopping.is_empty()
}

struct VotersChanged {
    node: i32,
    ticks_left: u32,
}

impl Fault for VotersChanged {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        if !cluster.may_change_voter(self.node) {
            return Err(
                "the quorum is dynamic, the node is not a controller or is the only one, or a voter is catching up",
            );
        }
        for id in cluster.nodes() {
            cluster.stop(id);
        }
        Ok(format!("stop all, to change whether {} votes", self.node))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        let nodes = cluster.nodes();
        if !bring_down(cluster, &nodes, &mut self.ticks_left) {
            return EndResult::Pending;
        }
        let may_change = cluster.may_change_voter(self.node);
        if may_change {
            cluster.change_voter(self.node);
        }
        nodes.into_iter().for_each(|id| cluster.start(id));
        if may_change { EndResult::Done } else { EndResult::Incomplete("a voter is catching up") }
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(cluster.nodes())
    }
}

struct RemoveVoter(i32);

impl Fault for RemoveVoter {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        cluster.remove_voter(self.0)?;
        Ok(format!("remove voter {}", self.0))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.want_vote(self.0, true);
        EndResult::Done
    }

    fn impairs(&self, _: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.0])
    }
}

struct Restore {
    backup: Option<QuorumBackup>,
    ticks_left: u32,
}

impl Fault for Restore {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        self.backup = Some(cluster.back_up_quorum());
        Ok("back up all controllers, to restore them later".into())
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        let voters = cluster.voters();
        if !bring_down(cluster, &voters, &mut self.ticks_left) {
            return EndResult::Pending;
        }
        cluster.restore_quorum(self.backup.take().expect("a fault ends once, after it has begun"));
        voters.into_iter().for_each(|id| cluster.start(id));
        EndResult::Done
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(cluster.voters())
    }
}
