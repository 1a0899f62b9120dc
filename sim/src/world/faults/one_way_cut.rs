//! Asymmetric network partition: traffic from one node to another is dropped, and the opposite direction works.

use super::{BeginResult, Fault, FaultTarget, Injector};
use crate::world::SimCluster;

/// The `one-way-cut` fault, which blocks traffic from the target to its peer.
pub const INJECTOR: Injector = Injector { begin, strength: None, max_duration_ms: 25_000 };

fn begin(cluster: &mut SimCluster, target: FaultTarget<'_>) -> BeginResult {
    let node = target.node;
    let peer = target.peer(cluster);
    Ok(Fault::on_link(node, peer, format!("cut {node} to {peer}, one way")).blocking(cluster, vec![(node, peer)]))
}
