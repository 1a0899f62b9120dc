//! The faults of nodes that the control API injects. They last until the cluster is healed.

use super::Supervisor;
use crate::{
    SupervisorError,
    proxy::{LinkFault, links},
};
use scenario::fault::real::{AffectedLinks, NodeAction, NodeFault};
use std::time::Duration;

const DELAY_MS_MAX: u64 = 3_600_000;

impl Supervisor {
    /// Injects a fault, which lasts until [`Self::heal`]. A restart is over when this returns.
    ///
    /// # Errors
    /// The fault would have no effect, needs a proxy, or does not complete in time.
    pub async fn inject(&self, fault: NodeFault, ids: &[i32]) -> Result<(), SupervisorError> {
        let cluster = self.cluster();
        match fault.action {
            NodeAction::Kill => {
                self.require_processes(ids)?;
                cluster.kill_all(ids).await.map(drop)
            }
            NodeAction::Pause => {
                self.require_processes(ids)?;
                cluster.pause_all(ids).await.map(drop)
            }
            NodeAction::Restart => self.restart(ids).await,
            NodeAction::RollingRestart => self.restart_in_turn(ids).await,
            NodeAction::Network(affected) => self.block(affected, ids),
        }
    }

    /// Delays the traffic from each of `ids` to each of `others`, or as in a scenario to the node with the next id. It
    /// lasts until [`Self::heal`], and replaces an earlier delay.
    ///
    /// # Errors
    /// The delay is out of range, there is no link between the nodes, or there is no proxy.
    pub fn slow_down(&self, ids: &[i32], others: &[i32], delay_ms: u64) -> Result<(), SupervisorError> {
        if !(1..=DELAY_MS_MAX).contains(&delay_ms) {
            return Err(SupervisorError::invalid("delay_ms", "write a delay from 1 ms to 1 hour"));
        }
        let shape = self.cluster().shape();
        let peers = if others.is_empty() { vec![None] } else { others.iter().copied().map(Some).collect() };
        let mut slowed = Vec::new();
        for id in ids {
            slowed.extend(peers.iter().flat_map(|peer| links(&shape, AffectedLinks::ToPeer, (*id, ids), *peer)));
        }
        if slowed.is_empty() {
            return Err(SupervisorError::conflict("a link is between two nodes: select another one for its other end"));
        }
        self.proxy()?.network.set_delay(&slowed, Duration::from_millis(delay_ms));
        Ok(())
    }

    fn require_processes(&self, ids: &[i32]) -> Result<(), SupervisorError> {
        let cluster = self.cluster();
        match ids.iter().find(|id| cluster.pid(**id).is_none()) {
            Some(id) => Err(SupervisorError::conflict(format!("node {id} is down"))),
            None => Ok(()),
        }
    }

    async fn restart(&self, ids: &[i32]) -> Result<(), SupervisorError> {
        let cluster = self.cluster();
        cluster.stop_all(ids).await?;
        self.start_nodes(ids).await?;
        cluster.wait_for_restarted(ids, &self.states()).await.map(drop)
    }

    async fn restart_in_turn(&self, ids: &[i32]) -> Result<(), SupervisorError> {
        let order = self.cluster().rolling_order(ids, &self.states())?;
        self.wait_until_in_sync().await?;
        for id in order {
            self.restart(&[id]).await?;
            self.wait_until_in_sync().await?;
        }
        Ok(())
    }

    fn block(&self, affected: AffectedLinks, ids: &[i32]) -> Result<(), SupervisorError> {
        let shape = self.cluster().shape();
        let blocked: Vec<_> = ids.iter().flat_map(|id| links(&shape, affected, (*id, ids), None)).collect();
        if blocked.is_empty() {
            return Err(SupervisorError::conflict("no other node would be on the other side: select fewer nodes"));
        }
        self.proxy()?.network.add(&blocked, LinkFault::Block);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a file of the repository.
    fn read(path: &str) -> String {
        std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    }

    #[test]
    fn openapi_document_has_exactly_the_node_faults() {
        let listed = format!("enum: [{}]", NodeFault::ALL.map(NodeFault::name).join(", "));
        assert!(read("tools/supervisor/openapi.yaml").contains(&listed), "openapi.yaml lacks `{listed}`");
    }

    #[test]
    fn each_test_library_has_exactly_the_node_faults() {
        for (path, call) in [
            ("testkit/go/nodes.go", "nodeFault(\""),
            ("testkit/java/src/main/java/gregor/junit/Gregor.java", "nodeFault(\""),
            ("testkit/node/index.js", "nodeFault('"),
            ("testkit/python/src/gregor_testkit/_cluster.py", "node_fault(\""),
            ("testkit/rust/src/lib.rs", "node_fault(\""),
        ] {
            let source = read(path);
            let offered: Vec<&str> =
                source.split(call).skip(1).filter_map(|rest| rest.split(['"', '\'']).next()).collect();
            assert_eq!(offered, NodeFault::ALL.map(NodeFault::name), "{path}");
        }
    }

    #[test]
    fn guide_has_a_row_for_each_node_fault() {
        let path = "docs/testing-services.md";
        let page = read(path);
        for name in NodeFault::ALL.map(NodeFault::name) {
            assert!(page.contains(&format!("\n| `{name}")), "{path} has no row for {name}");
        }
    }
}
