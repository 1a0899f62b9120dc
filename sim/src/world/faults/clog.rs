//! Clogged link: all traffic from one node to another is buffered, and then delivered in one burst.

use super::{BeginResult, Fault, FaultTarget, Injector};
use crate::world::SimCluster;

/// The `clog` fault, which affects one direction of a link.
pub const INJECTOR: Injector = Injector { begin, strength: None, max_duration_ms: 5_000 };

fn begin(cluster: &mut SimCluster, target: FaultTarget<'_>) -> BeginResult {
    let node = target.node;
    let peer = target.peer(cluster);
    cluster.clog(node, peer);
    let fault = Fault::on_link(node, peer, format!("clog {node} to {peer}"));
    Ok(fault.healed_by(move |cluster| cluster.unclog(node, peer)))
}
