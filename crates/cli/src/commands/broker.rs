//! `gregor broker`: drains, rebalances and unregisters brokers. It sends only ordinary admin requests, so it works on
//! Apache Kafka too.

mod report;

use super::BootstrapArgs;
use crate::{
    logging::announce,
    output::{self, CliError, OutputFormat, counted},
    session::{Dependency, Session},
};
use administration::{
    placement::{
        self, PlacementGoal, PlacementSession, PlacementSurvey, PlanScope, ReplicaMover, ReplicationThrottle,
        ThrottleRate,
    },
    text::format_bytes,
};
use clap::Subcommand;
use client::{BrokerId, ErrorCode};
use collections::SortedSet;
use report::PlacementReport;
use runtime::task::{self, block_on_real};
use serde_json::json;
use std::{num::NonZeroUsize, process::ExitCode};

/// The exit code after a signal: 128 plus the number of `SIGINT`.
const INTERRUPTED: u8 = 130;

/// Move replicas off brokers or spread them evenly, and unregister brokers
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor broker rebalance\n  gregor broker rebalance --throttle 50MB --execute\n  gregor broker drain 4 5 --execute\n  gregor broker unregister 4 5"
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
    /// Cancel all reassignments in progress, and remove the throttle of an interrupted drain or rebalance
    Cancel,
    /// Remove brokers that are drained and stopped from the cluster
    Unregister {
        /// Ids of the brokers
        #[arg(required = true, value_name = "ID", value_delimiter = ',')]
        brokers: Vec<i32>,
    },
}

// Not a doc comment, which clap would show as the description of each command that has these options.
#[derive(clap::Args)]
struct MoveArgs {
    /// Print each move, and change nothing (the default)
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Move the replicas, and wait until that is done; after an interruption, run the command again
    #[arg(long)]
    execute: bool,
    /// Bytes per second that each broker may send and receive for the moves, such as 50MB, or none (default: the rate
    /// of an interrupted run, or none)
    #[arg(long, value_name = "RATE", value_parser = placement::parse_rate)]
    throttle: Option<ThrottleRate>,
    /// Number of replicas that each broker copies at a time
    #[arg(long, value_name = "COUNT", default_value = "10")]
    concurrency: NonZeroUsize,
}

impl BrokerArgs {
    /// Runs the selected `gregor broker` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        block_on_real(async move {
            let session = self.bootstrap.connect().await?;
            let placement = placement_session(&session);
            let take = async || PlacementSurvey::take(&placement).await;
            let survey = async { Ok(placement.retry(session.timeout, take).await?) };
            let survey = session.watch(Dependency::Brokers, survey).await?;
            Box::pin(self.command.run(&session, &survey, self.output)).await
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

fn placement_session(session: &Session) -> PlacementSession {
    PlacementSession { cluster: session.cluster.clone(), admin: session.admin.clone(), announce }
}

impl Command {
    async fn run(self, session: &Session, survey: &PlacementSurvey, format: OutputFormat) -> Result<(), CliError> {
        let known = |ids: Vec<i32>| -> Result<SortedSet<BrokerId>, CliError> {
            ids.into_iter().map(BrokerId).map(|id| Ok(survey.require_broker(id).map(|()| id)?)).collect()
        };
        let (goal, options) = match self {
            Self::Drain { brokers, rebalance, options } => {
                let scope = if rebalance { PlanScope::All } else { PlanScope::Drained };
                (PlacementGoal { drained: known(brokers)?, scope }, options)
            }
            Self::Rebalance(options) => (PlacementGoal { drained: SortedSet::new(), scope: PlanScope::All }, options),
            Self::Cancel => return session.watch(Dependency::Controller, cancel(session, survey, format)).await,
            Self::Unregister { brokers } => {
                let brokers = brokers.into_iter().map(BrokerId).collect();
                return session.watch(Dependency::Controller, unregister(session, survey, brokers, format)).await;
            }
        };
        options.pursue(&goal, session, survey, format).await
    }
}

impl MoveArgs {
    /// Prints the plan for a goal and, unless this is a dry run, carries it out.
    async fn pursue(
        &self,
        goal: &PlacementGoal,
        session: &Session,
        survey: &PlacementSurvey,
        format: OutputFormat,
    ) -> Result<(), CliError> {
        let (moves, is_dry_run) = (survey.plan(goal)?, self.dry_run || !self.execute);
        let mut after = survey.assignment.clone();
        after.extend(moves.iter().map(|change| (change.tp.clone(), change.to.clone())));
        let preview = PlacementReport { survey, moves: &moves, after: &after };
        match format {
            OutputFormat::Table => preview.print_tables(is_dry_run)?,
            OutputFormat::Json if is_dry_run => preview.print_json(true)?,
            OutputFormat::Json => {}
        }
        preview.warn();
        if is_dry_run {
            if !moves.is_empty() {
                announce(tracing::Level::INFO, "nothing was changed: add --execute to apply the plan");
            }
            return Ok(());
        }
        let placement = placement_session(session);
        let find = async || ReplicationThrottle::find(&placement, survey, self.throttle).await;
        let throttle = placement.retry(session.timeout, find).await?;
        if let Some(rate) = throttle.rate.filter(|_| self.throttle.is_none()).map(format_bytes) {
            let message = format!("keeping the throttle of an interrupted run, {rate}/s: --throttle replaces it");
            announce(tracing::Level::INFO, &message);
        }
        let mut mover = ReplicaMover::new(&placement, goal, self.concurrency.get(), throttle);
        let last = match until_signal(Box::pin(mover.run(survey, moves))).await {
            Ok(last) => last,
            Err(error) => return Err(Box::pin(abandon(&mut mover, error)).await),
        };
        if format == OutputFormat::Json {
            return PlacementReport { survey, moves: &mover.started, after: &last.assignment }.print_json(false);
        }
        report::print_conclusion(&last, goal);
        Ok(())
    }
}

/// Runs `work`, or fails at SIGINT or SIGTERM.
async fn until_signal<T, E: Into<CliError>>(work: impl Future<Output = Result<T, E>>) -> Result<T, CliError> {
    runtime::select! {
        signal = task::termination_requested() => {
            signal?;
            Err(CliError { message: "interrupted".into(), code: INTERRUPTED })
        }
        result = work => result.map_err(Into::into),
    }
}

/// Cleans up after a run that ended early, and adds to its error what is left in the cluster.
async fn abandon(mover: &mut ReplicaMover<'_>, error: CliError) -> CliError {
    let left = match until_signal(mover.abandon()).await {
        Ok(None) => return error,
        Ok(Some(left)) => left,
        Err(cause) => format!("reassignments and their throttle may remain ({cause})"),
    };
    let message = format!("{error}; {left}: run the command again to finish, or `gregor broker cancel`");
    CliError { message, ..error }
}

/// Cancels the reassignments. The throttle stays on one that cannot be cancelled.
async fn cancel(session: &Session, survey: &PlacementSurvey, format: OutputFormat) -> Result<(), CliError> {
    let (mut cancelled, mut failures) = (Vec::new(), Vec::new());
    let targets = survey.running.keys().map(|tp| (tp.clone(), None)).collect();
    for (tp, outcome) in session.admin.alter_partition_reassignments(&targets).await? {
        match outcome {
            Ok(()) => cancelled.push(tp),
            Err(error) if error.code() == Some(ErrorCode::NoReassignmentInProgress) => {}
            Err(error) => failures.push(CliError::new(format!("partition {tp}: {error}"))),
        }
    }
    let placement = placement_session(session);
    let mut throttle = ReplicationThrottle::find(&placement, survey, None).await?;
    throttle.release(&placement).await?;
    match format {
        OutputFormat::Table => println!("cancelled {}", counted(cancelled.len(), "reassignment")),
        OutputFormat::Json => output::print_json(&json!({ "cancelled": cancelled }))?,
    }
    output::report_failures(failures)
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
            Err(error) => Err(CliError::new(format!("broker {id}: {error}"))),
        });
    }
    output::print_changes(format, outcomes)
}
