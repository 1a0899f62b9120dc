//! `gregor cluster`: manages a local cluster of real processes and sockets, for experiments and failure testing.

mod faults;
mod logs;
mod nodes;
mod slow_link;
pub(super) mod start;
mod status;
mod take_store;
mod upgrade;

use crate::{
    Program,
    output::{CliError, OutputFormat},
    simulator::DelegatedArgs,
};
use clap::Subcommand;
use nodes::SelectorArgs;
use runtime::task::block_on_real;
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};
use supervisor::{ClusterDirectory, DEFAULT_BASE_PORT, DirectoryOrigin, LocalCluster, PortHolder, detached};

/// Start, inspect, break and stop the nodes of a local cluster
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor cluster start -n 3 --faults\n  gregor cluster status --watch\n  gregor cluster kill \
         leader of orders-0\n  gregor cluster isolate active controller\n  gregor cluster heal\n  gregor cluster \
         rolling-restart"
)]
pub struct ClusterArgs {
    /// Data directory of the local cluster (default: GREGOR_CLUSTER_DIR, which all commands read, or
    /// gregor-data/cluster here or above)
    #[arg(long, global = true)]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start the nodes, creating the cluster first if it does not exist
    Start(start::StartArgs),
    /// Show the status of the nodes and partitions
    Status {
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
        /// Print the status repeatedly at this interval, until interrupted
        #[arg(short, long, value_parser = metadata::config::duration::parse, value_name = "DURATION", num_args = 0..=1, default_missing_value = "1s")]
        watch: Option<Duration>,
    },
    /// Print the logs of the nodes, merged by time
    Logs(logs::LogsArgs),
    #[command(flatten)]
    Fault(faults::FaultCommand),
    SlowLink(slow_link::SlowLinkArgs),
    /// End every fault, start the nodes that are down, and wait until all replicas are in sync
    Heal,
    /// Add a broker
    Add {
        /// Rack of the broker (default: the one with the fewest brokers)
        #[arg(long)]
        rack: Option<String>,
    },
    /// Run a scenario on real processes of gregor or Apache Kafka, and measure its outcomes
    Run(DelegatedArgs),
    /// Finalize a higher metadata.version on any cluster, once all of its nodes run the new build
    Upgrade(upgrade::UpgradeArgs),
    /// Let any cluster write to the object store that its brokers have, after a restore or the loss of a bucket
    TakeStore(take_store::TakeStoreArgs),
    /// Shut down nodes (default: all) gracefully
    Stop(SelectorArgs),
    /// Kill all nodes, and delete the cluster with all its data
    Purge,
    /// Run the proxy, the control API, the console and the schema registry
    #[command(hide = true)]
    Supervise,
    /// Clean up after a temporary cluster when standard input ends
    #[command(hide = true)]
    Watchdog,
}

impl ClusterArgs {
    /// Runs the selected `gregor cluster` subcommand.
    pub fn run(self, program: &Program) -> Result<ExitCode, CliError> {
        let find = || ClusterDirectory::find(self.dir.as_deref());
        let existing = || find()?.existing();
        let open = || LocalCluster::open(&existing()?);
        block_on_real(async {
            match self.command {
                Command::Run(run) => {
                    return Ok(program
                        .require_simulator()?
                        .cluster_run(run.0)
                        .await
                        .unwrap_or_else(CliError::report_lines));
                }
                Command::Start(start) => start.run(&find()?).await?,
                Command::Status { output, watch: None } => return status::run(&open()?, output).await,
                Command::Status { output, watch: Some(interval) } => {
                    watch_status(&existing()?, output, interval).await?
                }
                Command::Logs(logs) => logs.run(&open()?).await?,
                Command::Fault(fault) => fault.run(&open()?).await?,
                Command::SlowLink(slow) => slow.run(&open()?).await?,
                Command::Heal => nodes::heal(&open()?).await?,
                Command::Add { rack } => {
                    nodes::add(&nodes::open_locked(&existing()?).await?.0, rack.as_deref()).await?
                }
                Command::Upgrade(upgrade) => upgrade.run(self.dir.as_deref()).await?,
                Command::TakeStore(take_store) => take_store.run(self.dir.as_deref()).await?,
                Command::Stop(selector) => stop(&find()?, &selector).await?,
                Command::Purge => nodes::purge(&nodes::open_locked(&existing()?).await?.0).await?,
                Command::Supervise => supervise(&existing()?).await?,
                Command::Watchdog => supervisor::watchdog::run_watchdog(find()?.path).await?,
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

/// Stops nodes, and helps a user who has meant another cluster.
async fn stop(directory: &ClusterDirectory, selector: &SelectorArgs) -> Result<(), CliError> {
    let (cluster, _lock) = nodes::open_locked(&directory.existing()?).await?;
    if matches!(directory.origin, DirectoryOrigin::Above | DirectoryOrigin::Variable) {
        eprintln!("note: using the cluster in {}", cluster.folder().display());
    }

    let was_running = cluster.is_running();
    nodes::stop(&cluster, selector).await?;

    if !was_running {
        let ports = [cluster.node(1)?.kafka_port, DEFAULT_BASE_PORT];
        if let Some(other) = ports.into_iter().find_map(|port| Some(PortHolder::find(port)?.describe(port))) {
            eprintln!("note: {other}");
        }
    }
    Ok(())
}

/// The cluster does not depend on its console.
async fn supervise(dir: &Path) -> Result<(), CliError> {
    let (_trigger, stop) = runtime::sync::shutdown();
    let console = super::console::serve_local(dir, stop).await;
    let console = console.inspect_err(|error| tracing::error!(%error, "console failed to start")).ok();
    Ok(detached::run(dir, console).await?)
}

/// Opens the cluster each time, because it may get another broker.
async fn watch_status(dir: &Path, format: OutputFormat, interval: Duration) -> Result<(), CliError> {
    loop {
        // The watch goes on whether the cluster is healthy or not.
        let _ = status::run(&LocalCluster::open(dir)?, format).await?;
        runtime::time::sleep(interval).await;
        println!();
    }
}
