//! `gregor cluster status`: what is wrong with a local cluster, followed by its nodes and its partitions.

use crate::{
    commands::partition_table::{self, InternalTopics},
    health::{self, REPORT_TIMEOUT},
    output::{self, CliError, OutputFormat},
    session::ClusterTarget,
};
use administration::health::{ClusterHealth, LocalNodes, SurveyScope};
use serde_json::{Value, json};
use std::process::ExitCode;
use supervisor::{LocalCluster, LocalNode};

/// The heading of each column of the node table, and its key in [`node_objects`].
const NODE_COLUMNS: [(&str, &str); 8] = [
    ("NODE", "id"),
    ("ROLE", "roles"),
    ("RACK", "rack"),
    ("KAFKA", "address"),
    ("CONTROLLER", "controller_address"),
    ("HTTP", "http_address"),
    ("PID", "pid"),
    ("STATE", "state"),
];

/// Prints the status. The exit code is 0 if the cluster is healthy, 1 if some requests cannot succeed, and 3 if it has
/// only lost redundancy.
///
/// # Errors
/// The cluster's credentials cannot be read.
pub async fn run(cluster: &LocalCluster, format: OutputFormat) -> Result<ExitCode, CliError> {
    let target = ClusterTarget::local(cluster)?;
    let nodes = health::observe(cluster).await;
    let health = match nodes.is_running() {
        true => Box::pin(health::survey(&target, &SurveyScope::Everything, REPORT_TIMEOUT)).await,
        // Another cluster may listen on its ports.
        false => ClusterHealth::without_replies(Some(nodes.clone())),
    };
    let nodes = health.local.as_ref().unwrap_or(&nodes);
    let shown = health.topics.iter().filter(|(name, _)| !partition_table::is_internal(name));
    let partitions = partition_table::rows(shown, format);
    let internal = InternalTopics::of(&health.topics);
    let slow_links = cluster.slow_links().await;
    match format {
        OutputFormat::Json => health::print_json(
            &health,
            json!({
                "nodes": node_objects(cluster, nodes),
                "partitions": output::json_rows(&partition_table::HEADINGS, &partitions),
                "internal_topics": internal,
                "slow_links": slow_links,
            }),
        )?,
        OutputFormat::Table => {
            health::print_verdict(&health);
            for link in &slow_links {
                println!("{link} until `gregor cluster heal`");
            }
            println!();
            print_node_table(cluster, nodes, health.active_controller())?;
            if !partitions.is_empty() {
                println!();
                output::print_rows(format, &partition_table::HEADINGS, &partitions)?;
            }
            internal.print();
        }
    }
    Ok(health::exit_code(&health))
}

/// Prints the table of the nodes.
///
/// # Errors
/// The nodes cannot be serialized.
pub async fn print_nodes(cluster: &LocalCluster, format: OutputFormat) -> Result<(), CliError> {
    let nodes = health::observe(cluster).await;
    match format {
        OutputFormat::Json => output::print_json(&node_objects(cluster, &nodes)),
        OutputFormat::Table => {
            print_node_table(cluster, &nodes, nodes.quorum(cluster.active_controller()).await.leader())
        }
    }
}

/// Returns an object for each node. The keys that the control API also has are the same there.
fn node_objects(cluster: &LocalCluster, nodes: &LocalNodes) -> Vec<Value> {
    let address = |port: u16| (port != 0).then(|| format!("localhost:{port}"));
    let object = |node: &LocalNode| {
        json!({
            "id": node.id,
            "roles": node.roles.name(),
            "rack": node.rack,
            "address": address(node.kafka_port),
            "controller_address": address(node.controller_port),
            "http_address": address(node.http_port),
            "pid": cluster.pid(node.id).map(|pid| pid.as_raw_nonzero().get()),
            "state": nodes.states.get(&node.id).map(|state| state.name()),
        })
    };
    cluster.nodes.iter().map(object).collect()
}

/// An asterisk after the role marks the active controller.
fn print_node_table(cluster: &LocalCluster, nodes: &LocalNodes, active: Option<i32>) -> Result<(), CliError> {
    let has_racks = cluster.nodes.iter().any(|node| node.rack.is_some());
    let columns = NODE_COLUMNS.into_iter().filter(|(_, key)| has_racks || *key != "rack");
    let (headings, keys): (Vec<&str>, Vec<&str>) = columns.unzip();
    let row = |(node, mut object): (&LocalNode, Value)| {
        if active == Some(node.id) {
            object["roles"] = format!("{}*", node.roles.name()).into();
        }
        keys.iter().map(|key| object[*key].take()).collect()
    };
    let rows: Vec<Vec<Value>> = cluster.nodes.iter().zip(node_objects(cluster, nodes)).map(row).collect();
    output::print_rows(OutputFormat::Table, &headings, &rows)
}
