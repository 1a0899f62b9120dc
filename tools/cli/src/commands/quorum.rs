//! `gregor quorum`: shows the controller quorum and changes its voters (KIP-853), like `kafka-metadata-quorum`.

use super::{ADMIN_TIMEOUT, BootstrapArgs, Intent, bootstrap};
use crate::{
    help::CONNECTION_OPTIONS,
    output::{self, CliError, OutputFormat, comma_list},
    session::{Dependency, WaitNotice},
};
use clap::Subcommand;
use client::{
    Admin, BrokerId, Cluster, ClusterOptions,
    admin::{QuorumDescription, QuorumReplica},
};
use metadata::image::KRAFT_VERSION;
use runtime::{task::block_on_real, time};
use serde_json::Value;
use std::{process::ExitCode, time::Duration};

/// The interval at which a command checks whether the quorum is in the state that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long `add` waits for a controller that has just started to show up as an observer.
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(10);

/// Show the controller quorum, and add and remove voters while the cluster serves
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor quorum describe\n  gregor quorum add 4\n  gregor quorum remove 1 --bootstrap-controller controller-2:9093"
)]
pub struct QuorumArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Controllers to connect to, instead of brokers
    #[arg(long, value_name = "HOST:PORT,..", global = true, help_heading = CONNECTION_OPTIONS)]
    #[arg(conflicts_with = "profile")]
    bootstrap_controller: Option<String>,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table", global = true)]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Clone, Copy)]
enum Command {
    /// List the voters and the observers, and how far each is behind the leader
    #[command(after_help = "Examples:\n  gregor quorum describe -o json")]
    Describe,
    /// Make a running controller a voter, once it has caught up
    ///
    /// Format the controller with --no-initial-controllers and start it first. It then observes the quorum.
    #[command(after_help = "Examples:\n  gregor quorum add 4")]
    Add {
        /// The controller's node.id
        id: u32,
    },
    /// Make a voter an observer, which can then be stopped
    #[command(after_help = "Examples:\n  gregor quorum remove 1")]
    Remove {
        /// The controller's node.id
        id: u32,
    },
    /// Make a static quorum dynamic (kraft.version 1), so that its voters can change
    ///
    /// Every controller must be running. Older builds cannot join the cluster afterwards.
    #[command(after_help = "Examples:\n  gregor quorum upgrade --execute")]
    Upgrade {
        /// Make the change, which cannot be undone; without this, the command only prints the quorum
        #[arg(long)]
        execute: bool,
    },
}

impl QuorumArgs {
    /// Runs the selected subcommand, and prints the quorum as it is afterwards.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let quorum = block_on_real(async {
            let Some(controllers) = &self.bootstrap_controller else {
                let session = self.bootstrap.connect(self.command.intent()).await?;
                return session.watch(Dependency::Controller, self.command.run(&session.admin)).await;
            };
            let controllers = bootstrap::parse_addresses(controllers).map_err(CliError::usage)?;
            let options = bootstrap::client_options(controllers, self.bootstrap.command_config.as_deref())?;
            let cluster = Cluster::new(ClusterOptions { are_controllers: true, ..options });
            // A mistake in the addresses or the credentials shows here, without the retries of a request.
            cluster.refresh().await?;
            self.command.run(&Admin::new(cluster, ADMIN_TIMEOUT)).await
        })?;
        print(&quorum, self.output)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Command {
    fn intent(&self) -> Intent {
        match self {
            Self::Describe => Intent::Read,
            Self::Upgrade { execute } => Intent::change_if(*execute),
            Self::Add { .. } | Self::Remove { .. } => Intent::Change,
        }
    }

    async fn run(self, admin: &Admin) -> Result<QuorumDescription, CliError> {
        let node_id = |id: u32| BrokerId(i32::try_from(id).unwrap_or(i32::MAX));
        match self {
            Self::Describe => Ok(admin.describe_quorum().await?),
            Self::Add { id } => add(admin, node_id(id)).await,
            Self::Remove { id } => remove(admin, node_id(id)).await,
            Self::Upgrade { execute: false } => {
                let quorum = admin.describe_quorum().await?;
                if !is_dynamic(&quorum) {
                    output::advise_execute();
                }
                Ok(quorum)
            }
            Self::Upgrade { execute: true } => {
                admin.upgrade_features(&[(KRAFT_VERSION, 1)], false).await?;
                let obstacle = "a controller has not caught up: the quorum becomes dynamic when all have";
                wait_for(admin, ADMIN_TIMEOUT, obstacle, is_dynamic).await
            }
        }
    }
}

fn is_dynamic(quorum: &QuorumDescription) -> bool {
    quorum.voters.iter().all(|voter| voter.directory_id.is_some())
}

fn find(replicas: &[QuorumReplica], id: BrokerId) -> Option<&QuorumReplica> {
    replicas.iter().find(|replica| replica.id == id)
}

async fn describe_dynamic(admin: &Admin) -> Result<QuorumDescription, CliError> {
    let quorum = Some(admin.describe_quorum().await?).filter(is_dynamic);
    quorum.ok_or_else(|| CliError::new("the quorum is static: run `gregor quorum upgrade` first"))
}

/// Returns the quorum once it meets the condition. The `obstacle` is the notice meanwhile, and the error at the timeout.
async fn wait_for(
    admin: &Admin,
    timeout: Duration,
    obstacle: &str,
    condition: impl Fn(&QuorumDescription) -> bool,
) -> Result<QuorumDescription, CliError> {
    let started_at = time::now();
    let mut notice = WaitNotice::default();
    loop {
        let quorum = admin.describe_quorum().await?;
        if condition(&quorum) {
            return Ok(quorum);
        }
        if started_at.elapsed() >= timeout {
            return Err(CliError::new(obstacle));
        }
        if started_at.elapsed() >= Duration::from_secs(2) {
            notice.show(obstacle.to_owned());
        }
        time::sleep(POLL_INTERVAL).await;
    }
}

async fn add(admin: &Admin, id: BrokerId) -> Result<QuorumDescription, CliError> {
    if find(&describe_dynamic(admin).await?.voters, id).is_some() {
        return Err(CliError::new(format!(
            "controller {id} is already a voter: if it has a new disk, run `gregor quorum remove {id}` first"
        )));
    }
    let obstacle = format!(
        "controller {id} does not observe the quorum: format it with --no-initial-controllers and start it, or see the reason in its log"
    );
    // An observer that has stopped stays in the list for minutes, for example the one whose disk was replaced.
    let is_running = |quorum: &QuorumDescription| {
        let last_fetch = |replica: Option<&QuorumReplica>| replica?.last_fetch.map(|time| time.0);
        let times = last_fetch(find(&quorum.voters, quorum.leader)).zip(last_fetch(find(&quorum.observers, id)));
        times.is_some_and(|(now, last)| now - last < 1_000)
    };
    wait_for(admin, OBSERVER_TIMEOUT, &obstacle, is_running).await?;

    // A broker observes too, and that of a combined node may do so before its controller.
    let obstacle = format!(
        "the cluster does not know a controller listener of node {id}: if it is a controller, run `kafka-metadata-quorum add-controller` there"
    );
    let has_endpoint =
        |quorum: &QuorumDescription| find(&quorum.observers, id).is_some_and(|node| !node.endpoints.is_empty());
    let quorum = wait_for(admin, OBSERVER_TIMEOUT, &obstacle, has_endpoint).await?;
    let observer = find(&quorum.observers, id).expect("the controller observes");
    admin
        .add_voter(id, observer.directory_id.unwrap_or_default(), &observer.endpoints)
        .await
        .map_err(|error| CliError::of_change(format!("controller {id}"), error))?;
    Ok(admin.describe_quorum().await?)
}

async fn remove(admin: &Admin, id: BrokerId) -> Result<QuorumDescription, CliError> {
    let quorum = describe_dynamic(admin).await?;
    let Some(voter) = find(&quorum.voters, id) else {
        let voters = comma_list(&quorum.voters.iter().map(|voter| voter.id).collect::<Vec<_>>());
        return Err(CliError::new(format!("controller {id} is not a voter: the voters are {voters}")));
    };
    admin
        .remove_voter(id, voter.directory_id.unwrap_or_default())
        .await
        .map_err(|error| CliError::of_change(format!("controller {id}"), error))?;
    let obstacle = format!("controller {id} is removed, but has not handed over its leadership yet");
    wait_for(admin, ADMIN_TIMEOUT, &obstacle, |quorum| quorum.leader != id).await
}

fn print(quorum: &QuorumDescription, format: OutputFormat) -> Result<(), CliError> {
    let leader = find(&quorum.voters, quorum.leader);
    let (end, now) = leader.map_or((0, None), |leader| (leader.log_end_offset, leader.last_fetch));
    let row = |replica: &QuorumReplica, role: &str| {
        let address = replica.endpoints.first().map(ToString::to_string);
        vec![
            Value::from(replica.id.0),
            if replica.id == quorum.leader { "leader" } else { role }.into(),
            address.into(),
            replica.directory_id.map(|id| id.to_string()).into(),
            (end - replica.log_end_offset).into(),
            now.zip(replica.last_fetch).map(|(now, last)| (now.0 - last.0).max(0)).into(),
        ]
    };
    let voters = quorum.voters.iter().map(|voter| row(voter, "follower"));
    let rows: Vec<_> = voters.chain(quorum.observers.iter().map(|observer| row(observer, "observer"))).collect();
    output::print_rows(format, &["NODE", "ROLE", "ADDRESS", "DIRECTORY ID", "LAG", "SILENT MS"], &rows)
}
