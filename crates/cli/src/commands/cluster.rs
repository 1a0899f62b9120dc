//! `gregor cluster`: manages a local cluster of real processes and sockets, for experiments and failure testing.

#[cfg(feature = "simulation")]
mod proxy;
#[cfg(feature = "simulation")]
mod run;
mod upgrade;

use super::{admin_client, topic::describe_partitions};
use crate::{
    local_cluster::{ClusterSize, LocalCluster, LocalNode},
    local_security::SecurityFlags,
    output::{self, CliError, OutputFormat},
};
use clap::Subcommand;
use client::admin::{Admin, PartitionDescription};
use runtime::task::block_on_real;
use std::{path::PathBuf, process::ExitCode, time::Duration};

const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(30);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Start, inspect, kill and stop the nodes of a local cluster
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor cluster start -n 3\n  gregor cluster start -n 3 --controllers 3\n  gregor cluster \
         start --tls --sasl scram\n  gregor cluster kill 1\n  gregor cluster status --watch\n  gregor cluster \
         restart --rolling"
)]
pub struct ClusterArgs {
    /// Data directory of the local cluster (default: gregor-data/cluster)
    #[arg(long, global = true)]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start the nodes, creating the cluster first if it does not exist
    Start {
        /// Number of nodes
        #[arg(short, long, default_value_t = 3, value_parser = clap::value_parser!(i32).range(1..=9))]
        nodes: i32,
        /// Number of dedicated controllers (1, 3 or 5); without it, every node is both a broker and a controller
        #[arg(long, value_name = "COUNT", value_parser = quorum)]
        controllers: Option<i32>,
        /// Client port of the first node; each further node adds 1000
        #[arg(long, default_value_t = 9092)]
        base_port: u16,
        #[command(flatten)]
        security: SecurityFlags,
        /// Stay in the foreground, and stop the nodes on Ctrl-C
        #[arg(long)]
        foreground: bool,
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
    },
    /// Show the status of the nodes and partitions
    Status {
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
        /// Print the status repeatedly at this interval, until interrupted
        #[arg(short, long, value_parser = metadata::config::duration::parse, value_name = "TIME", num_args = 0..=1, default_missing_value = "1s")]
        watch: Option<Duration>,
    },
    /// Kill a node's process with SIGKILL
    Kill {
        /// Node ID
        node: i32,
    },
    /// Restart a node, or start it if it is down
    Restart {
        /// Node ID
        #[arg(required_unless_present = "rolling")]
        node: Option<i32>,
        /// Restart all nodes one at a time, waiting after each until all replicas are in sync
        #[arg(long, conflicts_with = "node")]
        rolling: bool,
    },
    /// Run a scenario on real processes of gregor or Apache Kafka, and measure its outcomes
    #[cfg(feature = "simulation")]
    Run(run::ClusterRunArgs),
    /// Run a scenario on real processes of gregor or Apache Kafka, and measure its outcomes
    #[cfg(not(feature = "simulation"))]
    Run(crate::simulator::DelegatedArgs),
    /// Finalize a higher metadata.version on any cluster, once all of its nodes run the new build
    Upgrade(upgrade::UpgradeArgs),
    /// Shut down all nodes, or one node, gracefully
    Stop {
        /// Node ID (default: all nodes)
        node: Option<i32>,
    },
}

impl ClusterArgs {
    /// Runs the selected `gregor cluster` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let dir = self.dir.clone().unwrap_or_else(|| PathBuf::from("gregor-data/cluster"));
        block_on_real(async move {
            match self.command {
                #[cfg(feature = "simulation")]
                Command::Run(run) => return run.run().await,
                #[cfg(not(feature = "simulation"))]
                Command::Run(_) => return Err(crate::simulator::exec()),
                Command::Start { nodes, controllers, base_port, security, foreground, output } => {
                    let size = ClusterSize { brokers: nodes, controllers };
                    let cluster = LocalCluster::open_or_create(&dir, size, base_port, security).await?;
                    start(&cluster, output).await?;
                    if foreground {
                        eprintln!("press Ctrl-C to stop the nodes");
                        runtime::task::termination_requested().await?;
                        stop(&cluster, None).await?;
                    } else if output == OutputFormat::Table {
                        println!("next: gregor topic create orders -p 3 -r {}", nodes.min(3));
                    }
                }
                Command::Status { output, watch } => {
                    let cluster = LocalCluster::open(&dir)?;
                    status(&cluster, output).await?;
                    while let Some(interval) = watch {
                        runtime::time::sleep(interval).await;
                        println!();
                        status(&cluster, output).await?;
                    }
                }
                Command::Kill { node } => {
                    let cluster = LocalCluster::open(&dir)?;
                    let node = cluster.node(node)?.id;
                    println!("node {node} {}", if cluster.kill(node) { "was killed" } else { "was not running" });
                }
                Command::Restart { node, .. } => {
                    let cluster = LocalCluster::open(&dir)?;
                    match node {
                        Some(node) => restart(&cluster, cluster.node(node)?.id).await?,
                        None => rolling_restart(&cluster).await?,
                    }
                }
                Command::Upgrade(upgrade) => upgrade.run(self.dir.as_deref()).await?,
                Command::Stop { node } => stop(&LocalCluster::open(&dir)?, node).await?,
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

/// Parses the number of controllers. An even number tolerates no more failures than the odd number below it.
fn quorum(text: &str) -> Result<i32, String> {
    text.parse()
        .ok()
        .filter(|count| [1, 3, 5].contains(count))
        .ok_or_else(|| "the number of controllers must be 1, 3 or 5".to_owned())
}

async fn start(cluster: &LocalCluster, format: OutputFormat) -> Result<(), CliError> {
    start_quietly(cluster).await?;
    let rows = node_rows(cluster, cluster.active_controller().await);
    output::print_rows(format, &NODE_HEADINGS, &rows)?;
    if format == OutputFormat::Table {
        print!("{}", cluster.security().instructions());
    }
    Ok(())
}

/// Starts all nodes without printing them, and waits until they are ready and every broker has discovered the others.
async fn start_quietly(cluster: &LocalCluster) -> Result<(), CliError> {
    for node in &cluster.nodes {
        cluster.start(node.id).await?;
    }
    for node in &cluster.nodes {
        cluster
            .wait_ready(node.id)
            .await
            .map_err(|failure| CliError::new(format!("{failure}\n{}", cluster.log_tail(node.id).trim_end())))?;
    }
    wait_for_discovery(cluster).await
}

/// Waits until every broker's metadata lists all brokers, so that a topic with a replica on each can be created right
/// away.
async fn wait_for_discovery(cluster: &LocalCluster) -> Result<(), CliError> {
    let deadline = runtime::time::now() + DISCOVERY_TIMEOUT;
    for node in cluster.brokers() {
        let admin = admin_client(cluster.security().client_options(vec![format!("localhost:{}", node.kafka_port)])?);
        loop {
            let described = admin.describe_cluster().await?;
            if described.cluster_id != cluster.cluster_id {
                let port = node.kafka_port;
                return Err(CliError::new(format!(
                    "port {port} is in use by another cluster: choose a different --base-port and --dir"
                )));
            }
            if described.brokers.len() >= cluster.brokers().count() {
                break;
            }
            if runtime::time::now() > deadline {
                return Err(CliError::new(format!(
                    "timed out waiting for node {} to discover the other brokers",
                    node.id
                )));
            }
            runtime::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

async fn restart(cluster: &LocalCluster, node: i32) -> Result<(), CliError> {
    cluster.stop(node).await?;
    cluster.start(node).await?;
    cluster.wait_ready(node).await?;
    println!("node {node} is running");
    Ok(())
}

/// Rolling restart, dedicated controllers first. After each node it waits for an active controller and a full ISR on
/// every partition, so that no partition loses more than one replica at a time.
async fn rolling_restart(cluster: &LocalCluster) -> Result<(), CliError> {
    let admin = admin_client(cluster.client_options()?);
    let dedicated = cluster.controllers().filter(|node| !node.is_broker());
    let (nodes, started_at) = (dedicated.chain(cluster.brokers()).collect::<Vec<_>>(), runtime::time::now());
    for (index, node) in nodes.iter().enumerate() {
        restart(cluster, node.id).await?;
        let deadline = runtime::time::now() + RECOVERY_TIMEOUT;
        wait_for_leader(cluster, deadline).await?;
        while let Some(partition) = find_unhealthy_partition(&admin).await? {
            if runtime::time::now() > deadline {
                let message = format!(
                    "after the restart of node {}, {partition} is still offline or under-replicated: see \
                     `gregor cluster status`",
                    node.id
                );
                return Err(CliError::new(message));
            }
            runtime::time::sleep(Duration::from_millis(50)).await;
        }
        let seconds = started_at.elapsed().as_secs_f64();
        eprintln!("t+{seconds:.1}s  {} of {} nodes restarted, all replicas in sync", index + 1, nodes.len());
    }
    Ok(())
}

/// Waits until a controller reports that it is the active one.
async fn wait_for_leader(cluster: &LocalCluster, deadline: runtime::time::Instant) -> Result<(), CliError> {
    while cluster.active_controller().await.is_none() {
        if runtime::time::now() > deadline {
            return Err(CliError::new("the controller quorum has no leader: see `gregor cluster status`"));
        }
        runtime::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Returns the name of an offline or under-replicated partition, if there is one.
async fn find_unhealthy_partition(admin: &Admin) -> Result<Option<String>, CliError> {
    let topics: Vec<String> = admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
    for (name, described) in admin.describe_topics(&topics).await? {
        // The topic may have been deleted since it was listed.
        let Ok(topic) = described else { continue };
        let is_unhealthy = |partition: &&PartitionDescription| {
            partition.leader.is_none() || partition.isr.len() < partition.replicas.len()
        };
        if let Some(partition) = topic.partitions.iter().find(is_unhealthy) {
            return Ok(Some(format!("{name}-{}", partition.partition)));
        }
    }
    Ok(None)
}

async fn stop(cluster: &LocalCluster, only: Option<i32>) -> Result<(), CliError> {
    let nodes: Vec<i32> = match only {
        Some(id) => vec![cluster.node(id)?.id],
        None => cluster.nodes.iter().map(|node| node.id).collect(),
    };
    // Dedicated controllers stop last, because the brokers need them for controlled shutdown.
    let (brokers, controllers): (Vec<i32>, Vec<i32>) =
        nodes.into_iter().partition(|id| cluster.node(*id).is_ok_and(LocalNode::is_broker));
    stop_concurrently(cluster, brokers).await?;
    stop_concurrently(cluster, controllers).await
}

/// Stops the nodes concurrently. In a sequential shutdown, the last node would have no broker to move its leaderships
/// to.
async fn stop_concurrently(cluster: &LocalCluster, nodes: Vec<i32>) -> Result<(), CliError> {
    let stops: Vec<_> = nodes
        .into_iter()
        .map(|id| {
            let cluster = cluster.clone();
            runtime::task::spawn("node-stop", async move { (id, cluster.stop(id).await) })
        })
        .collect();
    for stopping in stops {
        let (id, stopped) = stopping.await?;
        println!("node {id} {}", if stopped? { "stopped" } else { "was not running" });
    }
    Ok(())
}

/// The columns of the node table. An asterisk after the role marks the active controller.
const NODE_HEADINGS: [&str; 7] = ["NODE", "ROLE", "KAFKA", "CONTROLLER", "HTTP", "PID", "STATE"];

fn node_rows(cluster: &LocalCluster, active: Option<i32>) -> Vec<Vec<String>> {
    let address = |port: u16| if port == 0 { "-".to_owned() } else { format!("localhost:{port}") };
    let row = |node: &LocalNode| {
        let pid = cluster.pid(node.id).map(|pid| pid.as_raw_nonzero().to_string());
        vec![
            node.id.to_string(),
            format!("{}{}", node.roles.name(), if active == Some(node.id) { "*" } else { "" }),
            address(node.kafka_port),
            address(node.controller_port),
            address(node.http_port),
            pid.clone().unwrap_or_else(|| "-".into()),
            if pid.is_some() { "running".into() } else { "down".into() },
        ]
    };
    cluster.nodes.iter().map(row).collect()
}

async fn status(cluster: &LocalCluster, format: OutputFormat) -> Result<(), CliError> {
    output::print_rows(format, &NODE_HEADINGS, &node_rows(cluster, cluster.active_controller().await))?;
    let running: Vec<String> = cluster
        .brokers()
        .filter(|node| cluster.pid(node.id).is_some())
        .map(|node| format!("localhost:{}", node.kafka_port))
        .collect();
    if format == OutputFormat::Table && !running.is_empty() {
        let admin = admin_client(cluster.security().client_options(running)?);
        println!();
        describe_partitions(&admin, &[], format).await?;
    }
    Ok(())
}
