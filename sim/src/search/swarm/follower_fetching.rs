//! Pure. Lets the consumers of some seeds fetch from followers (KIP-392): the brokers get racks and a replica selector.
//!
//! Clients are assigned to the racks round robin, so each consumer is in the rack of some followers.

use super::KeyedRng;
use scenario::Scenario;

/// The percentage of seeds with follower fetching.
const PERCENT: u64 = 25;

/// Adds racks and the rack-aware replica selector, if the seed draws them.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    let cluster = &mut scenario.cluster;
    if cluster.brokers < 2 || !draws.chance("follower-fetching", 0, PERCENT) {
        return;
    }
    let racks = draws.between("follower-fetching-racks", 0, 2, cluster.brokers as u64);
    cluster.racks = (1..=racks).map(|number| format!("rack-{number}")).collect();
    cluster.properties.set("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
}
