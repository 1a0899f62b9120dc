//! `gregor broker`: lists, drains, rebalances and unregisters brokers. It sends only ordinary admin requests, so it
//! works on Apache Kafka too.

use super::{
    BootstrapArgs, Intent,
    moves::{self, MoveArgs},
    topic,
};
use crate::{
    output::{self, CliError, OutputFormat, counted},
    session::{Dependency, Session},
};
use administration::placement::{PlacementGoal, PlacementSurvey, PlanScope};
use clap::Subcommand;
use client::{Admin, BrokerId, ErrorCode, admin::BrokerDescription};
use collections::SortedSet;
use futures_util::future::join_all;
use runtime::task::block_on_real;
use serde_json::json;
use std::{process::ExitCode, time::Duration};

/// The time that a broker has to report the sizes of its logs for the list.
const SIZES_TIMEOUT: Duration = Duration::from_secs(5);

/// List brokers, move replicas off them or spread replicas evenly, and unregister brokers
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor broker list\n  gregor broker rebalance\n  gregor broker rebalance --throttle 50MB --execute\n  gregor broker drain 4 5 --execute\n  gregor broker unregister 4 5"
)]
pub struct BrokerArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table", global = true)]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List the brokers with their address, rack, state, load and free disk space
    List,
    /// Move all replicas off brokers, running or not; prints the plan, and applies it only with --execute
    Drain {
        /// Ids of the brokers
        #[arg(required = true, value_name = "ID", value_delimiter = ',')]
        brokers: Vec<i32>,
        /// Also move replicas between the remaining brokers, to even them out
        #[arg(long)]
        rebalance: bool,
        #[command(flatten)]
        options: MoveArgs,
    },
    /// Spread replicas and leaders evenly over brokers and racks; prints the plan, and applies it only with --execute
    Rebalance(MoveArgs),
    /// Remove brokers that are drained and stopped from the cluster
    Unregister {
        /// Ids of the brokers
        #[arg(required = true, value_name = "ID", value_delimiter = ',')]
        brokers: Vec<i32>,
    },
}

impl BrokerArgs {
    /// Runs the selected `gregor broker` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        block_on_real(async move {
            let session = self.bootstrap.connect(self.command.intent()).await?;
            Box::pin(self.command.run(&session, self.output)).await
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Command {
    fn intent(&self) -> Intent {
        match self {
            Self::List => Intent::Read,
            Self::Drain { options, .. } | Self::Rebalance(options) => Intent::change_if(options.execute),
            Self::Unregister { .. } => Intent::Change,
        }
    }

    async fn run(self, session: &Session, format: OutputFormat) -> Result<(), CliError> {
        let (drained, scope, options) = match self {
            Self::List => return session.watch(Dependency::Brokers, list(session, format)).await,
            Self::Drain { brokers, rebalance: true, options } => (brokers, PlanScope::All, options),
            Self::Drain { brokers, rebalance: false, options } => (brokers, PlanScope::Drained, options),
            Self::Rebalance(options) => (Vec::new(), PlanScope::All, options),
            Self::Unregister { brokers } => {
                let survey = moves::survey(session).await?;
                let brokers = brokers.into_iter().map(BrokerId).collect();
                return session.watch(Dependency::Controller, unregister(session, &survey, brokers, format)).await;
            }
        };
        let goal = PlacementGoal::Spread { drained: drained.into_iter().map(BrokerId).collect(), scope };
        options.pursue(&goal, session, format).await
    }
}

/// Prints the brokers. It needs no controller, and outlasts a broker that has failed but is not fenced yet.
async fn list(session: &Session, format: OutputFormat) -> Result<(), CliError> {
    let brokers = session.admin.list_brokers().await?;
    let topics = topic::describe_all(&session.admin).await?;
    let partitions = || topics.values().flat_map(|topic| &topic.partitions);
    let admin = Admin::new(session.cluster.clone(), SIZES_TIMEOUT);
    let row = async |broker: &BrokerDescription| {
        let id = broker.broker_id;
        let described = if broker.is_fenced { None } else { Some(admin.describe_log_dirs(id).await) };
        let state = match &described {
            None => "down",
            Some(Err(error)) if error.code() != Some(ErrorCode::ClusterAuthorizationFailed) => "unreachable",
            Some(_) => "up",
        };
        let directories = described.and_then(Result::ok);
        let bytes = directories.as_ref().map(|all| all.iter().map(|directory| directory.replica_bytes).sum::<u64>());
        // The fullest directory fails first, and several may share a file system.
        let free = directories.iter().flatten().filter_map(|directory| directory.free_bytes).min();
        vec![
            json!(id.0),
            json!(administration::text::endpoint(broker)),
            json!(broker.rack),
            json!(state),
            json!(partitions().filter(|partition| partition.replicas.contains(&id)).count()),
            json!(partitions().filter(|partition| partition.leader == Some(id)).count()),
            output::bytes(format, bytes),
            output::bytes(format, free),
        ]
    };
    let rows = join_all(brokers.iter().map(|broker| Box::pin(row(broker)))).await;
    output::print_rows(format, &["BROKER", "ADDRESS", "RACK", "STATE", "REPLICAS", "LEADERS", "BYTES", "FREE"], &rows)
}

/// Unregisters the brokers, unless one of them runs or has replicas. The controller decides whether they exist, because
/// Kafka before 4.0 does not list a broker that is stopped.
async fn unregister(
    session: &Session,
    survey: &PlacementSurvey,
    brokers: SortedSet<BrokerId>,
    format: OutputFormat,
) -> Result<(), CliError> {
    for id in brokers.iter().copied() {
        let replicas = survey.replicas_on(id);
        if replicas > 0 {
            let replicas = counted(replicas, "replica");
            return Err(CliError::new(format!("broker {id} has {replicas}: run `gregor broker drain {id}` first")));
        }
        if survey.is_live(id) {
            return Err(CliError::new(format!("broker {id} is running: stop it first")));
        }
        survey.check_nothing_hidden(id)?;
    }
    let mut outcomes = Vec::new();
    for id in brokers {
        outcomes.push(match session.admin.unregister_broker(id).await {
            Ok(()) => Ok((format!("unregistered broker {id}"), json!({ "broker": id.0 }))),
            Err(error) if error.code() == Some(ErrorCode::BrokerIdNotRegistered) => {
                Err(survey.no_such_broker(id).into())
            }
            Err(error) => Err(CliError::of_change(format!("broker {id}"), error)),
        });
    }
    output::print_changes(format, outcomes)
}
