//! `gregor` without a command: a single-node development server on localhost that formats its own storage and needs no
//! configuration.

use crate::{
    node_process::{self, NodeSignals},
    output::CliError,
};
use metadata::config::{Properties, PropertyOrigin};
use node::random_cluster_id;
use runtime::{disk::Disk, task::block_on_real};
use std::{path::Path, process::ExitCode};
use storage::directory::MetaProperties;
use supervisor::{DATA_DIRECTORY, DEVELOPMENT_PORTS, LocalSecurity, SecurityFlags};

/// Runs the server until Ctrl-C. Each combination of flags has its own data, because a cluster gets its first SCRAM
/// users only when it is formatted.
pub fn run(flags: SecurityFlags) -> Result<ExitCode, CliError> {
    let started_at = runtime::time::now();
    for variable in super::server::unused_variables() {
        tracing::warn!(variable = variable.as_str(), "environment variable has no effect");
    }
    supervisor::check_development_ports()?;
    let mut properties = Properties::new();
    supervisor::hide_from_git(Path::new(DATA_DIRECTORY))?;
    let folder = format!("{DATA_DIRECTORY}/dev{}", flags.suffix());
    supervisor::create_private_directory(Path::new(&folder))?;
    let data = if flags.is_enabled() { format!("{folder}/data") } else { folder.clone() };
    let security = LocalSecurity::new(flags, &std::path::absolute(&folder)?);
    security.prepare("localhost:9092")?;
    set_defaults(&mut properties, DEVELOPMENT_PORTS, &data, &security)?;
    // It cannot be inside the log directory.
    for (key, value) in supervisor::create_object_store(&std::path::absolute(format!("{folder}-objects"))?)? {
        properties.set(&key, &value, PropertyOrigin::DevelopmentMode)?;
    }
    let node = node_process::configure(&properties)?;
    block_on_real(async {
        let existing = MetaProperties::read(&Disk::real(Path::new(&data))?)?;
        let cluster_id = existing.map_or_else(random_cluster_id, |meta| meta.cluster_id);
        let options = node::FormatOptions { users: security.scram_users()?, ..node::FormatOptions::unless_formatted() };
        node.format(&cluster_id, &options).await?;
        println!("gregor {}   DEVELOPMENT MODE: single node, localhost only", env!("CARGO_PKG_VERSION"));
        println!("  kafka    localhost:9092      http  http://localhost:9644");
        let (_trigger, stop) = runtime::sync::shutdown();
        let registry = super::schema_registry::serve_development(
            "localhost:9092",
            security.client_file().as_deref(),
            stop.clone(),
        )
        .await?;
        let console =
            super::console::serve_development("localhost:9092", security.client_file(), &registry, stop).await?;
        println_credential!("  console  {console}");
        println_credential!("  schemas  {}={registry}", registry::URL_VARIABLE);
        println!("  data     ./{folder}   stop  Ctrl-C");
        print!("{}", security.instructions());
        node_process::serve(&node, NodeSignals::install()?, async { Ok(()) }, |_| {
            println!("ready in {} ms", started_at.elapsed().as_millis())
        })
        .await
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Sets the development mode configuration: one combined broker and controller that listens on localhost only.
///
/// # Errors
/// Fails if `data` is not a valid value for `log.dirs`.
fn set_defaults(
    properties: &mut Properties,
    [port, controller_port]: [u16; 2],
    data: &str,
    security: &LocalSecurity,
) -> Result<(), CliError> {
    let protocol = security.flags.protocol().name();
    for (key, value) in [
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("listeners", &format!("{protocol}://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}")),
        ("advertised.listeners", &format!("{protocol}://localhost:{port}")),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", &format!("1@127.0.0.1:{controller_port}")),
        ("log.dirs", data),
        ("auto.create.topics.enable", "true"),
        ("offsets.topic.num.partitions", "3"),
        ("offsets.topic.replication.factor", "1"),
        ("transaction.state.log.num.partitions", "3"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("share.coordinator.state.topic.num.partitions", "3"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.share.min.record.lock.duration.ms", "1000"),
    ] {
        properties.set(key, value, PropertyOrigin::DevelopmentMode)?;
    }
    if security.flags.is_enabled() {
        let to_controller = security.flags.of_controllers().protocol().name();
        let map = format!("{protocol}:{protocol},CONTROLLER:{to_controller}");
        properties.set("listener.security.protocol.map", &map, PropertyOrigin::DevelopmentMode)?;
        properties.set("inter.broker.listener.name", protocol, PropertyOrigin::DevelopmentMode)?;
    }
    for (key, value) in security.node_properties() {
        properties.set(&key, &value, PropertyOrigin::DevelopmentMode)?;
    }
    Ok(())
}
