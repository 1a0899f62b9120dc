//! Pure. Secures a generated scenario: all clients log in, tenants send requests while their ACLs change, and quotas
//! throttle the other clients.
//!
//! Every draw uses separate keys, so other seeds are unaffected.

use super::KeyedRng;
use scenario::{OPEN_PROPERTY, Scenario, TopicSpec, Workload, WorkloadKind};

/// The percentage of generated scenarios that are secured.
const SECURED_PERCENT: u64 = 25;
/// The topic that tenants use.
const SHARED: &str = "shared";
/// The records per second that the application writes to it. It is low, so that the fetches of tenants wait.
const SHARED_RATE: u32 = 3;

/// Secures some scenarios.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    if !scenario.can_keep_acls() || !draws.chance("secured", 0, SECURED_PERCENT) {
        return;
    }
    scenario.cluster.secured = true;
    if draws.chance("secured-open", 0, 30) {
        scenario.cluster.properties.insert(OPEN_PROPERTY.into(), "true".into());
    }
    if draws.chance("secured-reauthenticates", 0, 30) {
        let lifetime_ms = draws.log_between("secured-session", 0, 5_000, 30_000);
        scenario.cluster.properties.insert("connections.max.reauth.ms".into(), lifetime_ms.to_string());
    }
    let shared =
        TopicSpec { name: SHARED.into(), partitions: 1, properties: Default::default(), ..scenario.topics[0].clone() };
    scenario.topics.push(shared);
    let template = Workload { topic: SHARED.into(), keys: None, ..scenario.workloads[0].clone() };
    let workload = |kind, clients, rate_per_s| Workload { kind, clients, rate_per_s, ..template.clone() };
    scenario.workloads.push(workload(WorkloadKind::Produce, 1, SHARED_RATE));
    let writes = |load: &&Workload| matches!(load.kind, WorkloadKind::Produce | WorkloadKind::Transact);
    let written: u32 = scenario.workloads.iter().filter(writes).map(|load| load.clients as u32 * load.rate_per_s).sum();
    let has_pipeline = scenario.workloads.iter().any(|load| load.kind == WorkloadKind::Pipeline);
    // Runs with few records last for minutes, so the tenants slow down with them.
    let tenant_rate = template.rate_per_s.clamp(1, 20);
    scenario.workloads.push(workload(WorkloadKind::Tenant, draws.between("tenants", 0, 2, 3) as i32, tenant_rate));
    scenario.workloads.push(workload(WorkloadKind::Acls, 1, 1));
    if draws.chance("quotas", 0, 40) {
        scenario.workloads.push(workload(WorkloadKind::Quotas, 1, if has_pipeline { 2 * written } else { written }));
    }
}
