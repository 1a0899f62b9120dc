//! `gregor` without a command: a single-node development server on localhost that formats its own storage and needs no
//! configuration.

use crate::{
    node::{Node, NodeSignals, random_cluster_id},
    output::CliError,
};
use metadata::config::{Properties, PropertyOrigin};
use runtime::{disk::Disk, task::block_on_real};
use std::{path::Path, process::ExitCode};
use storage::directory::MetaProperties;

const DATA_DIR: &str = "gregor-data/dev";

/// Runs the server until Ctrl-C.
pub fn run() -> Result<ExitCode, CliError> {
    let started_at = runtime::time::now();
    for variable in super::server::unused_variables() {
        tracing::warn!(variable = variable.as_str(), "environment variable has no effect");
    }
    let mut properties = Properties::new();
    set_defaults(&mut properties, 9092, 9093, DATA_DIR)?;
    let node = Node::new(properties)?;
    block_on_real(async {
        let existing = MetaProperties::read(&Disk::real(Path::new(DATA_DIR))?)?;
        let cluster_id = existing.map_or_else(random_cluster_id, |meta| meta.cluster_id);
        node.format(&cluster_id, true).await?;
        println!("gregor {}   DEVELOPMENT MODE: single node, localhost only", env!("CARGO_PKG_VERSION"));
        println!("  kafka  localhost:9092      http  http://localhost:9644");
        println!("  data   ./{DATA_DIR}   stop  Ctrl-C");
        node.serve(NodeSignals::install()?, |_| println!("ready in {} ms", started_at.elapsed().as_millis())).await
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Sets the development mode configuration: one combined broker and controller that listens on localhost only.
///
/// # Errors
/// Fails if `data` is not a valid value for `log.dirs`.
pub fn set_defaults(properties: &mut Properties, port: u16, controller_port: u16, data: &str) -> Result<(), CliError> {
    for (key, value) in [
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("listeners", &format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}")),
        ("advertised.listeners", &format!("PLAINTEXT://localhost:{port}")),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", &format!("1@127.0.0.1:{controller_port}")),
        ("log.dirs", data),
        ("auto.create.topics.enable", "true"),
        ("offsets.topic.num.partitions", "3"),
        ("offsets.topic.replication.factor", "1"),
        ("transaction.state.log.num.partitions", "3"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ] {
        properties.set(key, value, PropertyOrigin::DevelopmentMode)?;
    }
    Ok(())
}
