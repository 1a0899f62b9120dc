//! The `quotas` of a scenario's workloads. They are set before the clients start. Like a fault, they end with the
//! timeline, because a client that is over its quota would never catch up.

use super::{ADMIN_TIMEOUT, ClientHosts, login};
use crate::{access::ADMIN, world::WorkloadClient};
use client::{admin::Admin, cluster::Cluster};
use protocol::quota::CLIENT_ID;
use runtime::{sync::Shutdown, time};
use scenario::{ClientQuotas, Scenario};
use std::time::Duration;

const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// Returns the client id of the workload with this index, if it has quotas.
pub(super) fn client_id(index: usize) -> String {
    format!("workload-{}", index + 1)
}

/// Returns the indexes of the workloads that have quotas.
fn limited_workloads(scenario: &Scenario) -> Vec<usize> {
    (0..scenario.workloads.len()).filter(|index| scenario.workloads[*index].settings().quotas.are_set()).collect()
}

/// Sets the quotas of all workloads.
pub(super) async fn set(admin: &Admin, scenario: &Scenario) {
    for index in limited_workloads(scenario) {
        alter(admin, index, scenario.workloads[index].settings().quotas).await;
    }
}

/// Starts an admin client that removes the quotas once the faults have ended, if there are any.
pub(super) fn remove_after_timeline(hosts: &mut impl ClientHosts, scenario: &Scenario, healed: Shutdown) {
    let limited = limited_workloads(scenario);
    if limited.is_empty() {
        return;
    }
    let options = login::options(hosts.bootstrap(), scenario.cluster.secured.then_some(ADMIN));
    hosts.run(WorkloadClient::unkillable(move || {
        let options = options.clone();
        let limited = limited.clone();
        let healed = healed.clone();
        Box::pin(async move {
            healed.requested().await;
            let admin = Admin::new(Cluster::new(options), ADMIN_TIMEOUT);
            for index in limited {
                alter(&admin, index, ClientQuotas::default()).await;
            }
        })
    }));
}

async fn alter(admin: &Admin, index: usize, quotas: ClientQuotas) {
    let id = client_id(index);
    while admin.alter_client_quotas(&[(CLIENT_ID, Some(id.as_str()))], &quotas.changes()).await.is_err() {
        time::sleep(RETRY_BACKOFF).await;
    }
}
