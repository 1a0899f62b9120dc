//! Keeps the broker's addresses of a dynamic quorum's voters up to date (KIP-853).
//!
//! The broker also stores them in its log directories, so that it finds the quorum after a restart even if every
//! bootstrap server has been replaced. The file is only a hint: each controller checks the cluster id.

use crate::{
    config::BrokerConfig,
    controller_addresses::{self, ControllerAddresses, Voters},
    controller_link::ControllerLink,
    metadata_cache::MetadataCache,
    replica_manager::ReplicaManager,
};
use runtime::{sync::Shutdown, time};
use std::{sync::Arc, time::Duration};

/// The file in each log directory.
const FILE: &str = "controller-addresses";
/// The interval at which a broker asks the active controller for the voters.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the addresses in the configuration and in the log directories, for the quorum that those belong to.
pub fn load(config: &BrokerConfig, partitions: &ReplicaManager) -> ControllerAddresses {
    let stored = partitions.read_hints(FILE).flat_map(|text| controller_addresses::parse(&text)).collect();
    let quorum_id = partitions.read_metadata_checkpoint().and_then(|checkpoint| checkpoint.quorum_id);
    ControllerAddresses::new(&config.cluster_id, &config.controllers, &config.bootstrap_servers, stored)
        .of_quorum(quorum_id)
}

/// Follows the voters, from the time that the quorum is dynamic until shutdown.
pub async fn run(
    link: Arc<ControllerLink>,
    metadata: MetadataCache,
    partitions: Arc<ReplicaManager>,
    shutdown: Shutdown,
) {
    let addresses = link.addresses();
    runtime::select! {
        () = shutdown.requested() => return,
        () = metadata.wait_for(|image| image.features.has_dynamic_quorum()) => addresses.start_learning(),
    }
    let mut stored = Voters::new();
    loop {
        runtime::select! {
            () = shutdown.requested() => return,
            () = link.refresh_voters(time::now() + REFRESH_INTERVAL) => {}
        }
        if stored != addresses.known() {
            stored = addresses.known();
            partitions.write_hints(FILE, &controller_addresses::encode(&stored)).await;
        }
        let _ = time::timeout(REFRESH_INTERVAL, shutdown.requested()).await;
    }
}
