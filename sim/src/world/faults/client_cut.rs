//! Network partition between all clients and one node. Traffic between nodes is unaffected.

use super::{BeginResult, Fault, FaultTarget, Injector};
use crate::world::SimCluster;

/// The `client-cut` fault, which blocks both directions.
pub const INJECTOR: Injector = Injector { begin, strength: None, max_duration_ms: 10_000 };

fn begin(cluster: &mut SimCluster, FaultTarget { node, .. }: FaultTarget<'_>) -> BeginResult {
    let cuts = cluster.clients().flat_map(|client| [(client, node), (node, client)]).collect();
    Ok(Fault::on_node(node, format!("cut {node} from all clients")).blocking(cluster, cuts))
}
