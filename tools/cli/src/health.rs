//! Takes a survey of a command's cluster, and prints its verdict.

use crate::{
    output::{self, CliError},
    session::ClusterTarget,
};
use administration::health::{ClusterHealth, LocalNodes, ProbePlan, Problem, Severity, SurveyScope};
use broker::group_coordinator::partition_for;
use serde_json::{Value, json};
use std::{process::ExitCode, time::Duration};
use supervisor::LocalCluster;

/// The time that each server gets to respond to `gregor doctor` and `gregor cluster status`.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// The exit code of a cluster that serves every request, but has lost redundancy.
const EXIT_DEGRADED: u8 = 3;

/// Takes a survey. Each step waits for at most `timeout`, and asks all servers at once.
pub async fn survey(target: &ClusterTarget, scope: &SurveyScope, timeout: Duration) -> ClusterHealth {
    let local = target.local_nodes().await;
    let plan = ProbePlan::new(&target.options, timeout);
    let addresses = target.addresses(local.as_ref());
    let mut health = Box::pin(ClusterHealth::of_nodes(&plan, addresses, target.origin, local)).await;
    if let (Some(cluster), Some(nodes)) = (&target.local, &health.local) {
        health.quorum = nodes.quorum(cluster.active_controller()).await;
    }
    // Kafka places groups and transactional ids with the same function.
    health.survey_topics(&plan, scope, partition_for).await;
    health
}

/// Looks up the current states of a local cluster's nodes.
pub async fn observe(cluster: &LocalCluster) -> LocalNodes {
    LocalNodes {
        states: cluster.states().await,
        ports: cluster.brokers().map(|node| (node.kafka_port, node.id)).collect(),
        voters: cluster.controllers().map(|node| node.id).collect(),
        dir_option: cluster.dir_option(),
        lacks_proxy: cluster.has_proxy() && cluster.control_address().is_none(),
    }
}

/// Returns 0 for a healthy cluster, 1 if some requests cannot succeed, and 3 if it has only lost redundancy.
pub fn exit_code(health: &ClusterHealth) -> ExitCode {
    ExitCode::from(match health.problems().first().map(|problem| problem.severity) {
        None => 0,
        Some(Severity::Unavailable) => 1,
        Some(Severity::Degraded) => EXIT_DEGRADED,
    })
}

/// Prints one line for each problem, the worst first, or else one line that says that the cluster is healthy.
pub fn print_verdict(health: &ClusterHealth) {
    let problems = health.problems();
    for Problem { severity, message, .. } in &problems {
        println!("{}: {}", severity.name(), crate::advice::with_connection(message.to_string()));
    }
    if problems.is_empty() {
        let partitions: usize = health.topics.values().map(|topic| topic.partitions.len()).sum();
        let mut facts = vec![output::counted(health.brokers.len(), "broker")];
        facts.extend(health.active_controller().map(|id| format!("active controller {id}")));
        if partitions > 0 {
            facts.push(format!("{} in sync", output::counted(partitions, "partition")));
        }
        println!("healthy: {}", facts.join(", "));
    }
}

/// Prints the verdict as a JSON object, together with the fields of the object `details`.
///
/// # Errors
/// The object cannot be serialized.
pub fn print_json(health: &ClusterHealth, mut details: Value) -> Result<(), CliError> {
    let problems = health.problems();
    let describe = |problem: &Problem| json!({ "severity": problem.severity.name(), "message": problem.message });
    details["health"] = problems.first().map_or("healthy", |problem| problem.severity.name()).into();
    details["problems"] = problems.iter().map(describe).collect();
    details["active_controller"] = health.active_controller().into();
    output::print_json(&details)
}
