//! `gregor reassignment`: lists, throttles and cancels the partition reassignments in progress, whichever tool has
//! started them.

use super::{
    BootstrapArgs, Intent,
    moves::{self, TemporaryMinIsr, placement_session},
};
use crate::{
    output::{self, CliError, OutputFormat, counted},
    session::{Dependency, Session},
};
use administration::{
    consumer_groups::TopicScope,
    placement::{self, MinIsr, PlacementSurvey, RATE_KEYS, ReplicationThrottle, ThrottleRate},
    text::format_bytes,
};
use clap::Subcommand;
use client::{BrokerId, ErrorCode, PartitionName};
use collections::{SortedMap, SortedSet};
use runtime::task::block_on_real;
use serde_json::json;
use std::process::ExitCode;

/// List, throttle and cancel the partition reassignments in progress
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor topic reassign orders --partition 0 --to 3,1 --execute\n  gregor reassignment list\n  gregor reassignment throttle 50MB\n  gregor reassignment cancel orders:0"
)]
pub struct ReassignmentArgs {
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
    /// List the reassignments, with the bytes that they have yet to copy
    List,
    /// Change the rate of the reassignments
    Throttle {
        /// Bytes per second that each broker may send and receive for them, such as 50MB, or none
        #[arg(value_parser = placement::parse_rate)]
        rate: ThrottleRate,
    },
    /// Cancel reassignments, which deletes their new replicas, and remove their throttle
    Cancel {
        /// Topics, each optionally with a list of partitions (default: all reassignments)
        #[arg(value_name = "TOPIC[:PARTITION,..]", value_parser = TopicScope::parse)]
        topics: Vec<TopicScope>,
        /// Cancel although fewer than min.insync.replicas of the original replicas have the latest records
        #[arg(long)]
        force: bool,
    },
}

impl ReassignmentArgs {
    /// Runs the selected `gregor reassignment` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        block_on_real(async move {
            let session = self.bootstrap.connect(self.command.intent()).await?;
            let survey = moves::survey(&session).await?;
            let work = async {
                match self.command {
                    Command::List => list(&survey, self.output),
                    Command::Throttle { rate } => throttle(&session, &survey, rate, self.output).await,
                    Command::Cancel { topics, force } => cancel(&session, &survey, &topics, force, self.output).await,
                }
            };
            session.watch(Dependency::Controller, Box::pin(work)).await
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Command {
    fn intent(&self) -> Intent {
        match self {
            Self::List => Intent::Read,
            Self::Throttle { .. } | Self::Cancel { .. } => Intent::Change,
        }
    }
}

fn list(survey: &PlacementSurvey, format: OutputFormat) -> Result<(), CliError> {
    let mut rows = Vec::new();
    for (tp, reassignment) in &survey.running {
        let now = survey.partitions.get(tp).map(|(_, now)| now).filter(|now| now.leader.is_some());
        let awaited = reassignment.target.iter().filter(|id| now.is_none_or(|now| !now.isr.contains(id)));
        rows.push(vec![
            json!(&*tp.topic),
            json!(tp.partition.0),
            json!(reassignment.sources),
            json!(reassignment.target),
            json!(Vec::from_iter(awaited)),
            output::bytes(format, now.map(|_| survey.bytes_left(tp, reassignment))),
        ]);
    }
    output::print_rows(format, &["TOPIC", "PARTITION", "FROM", "TO", "WAITING-FOR", "BYTES-LEFT"], &rows)
}

async fn throttle(
    session: &Session,
    survey: &PlacementSurvey,
    rate: ThrottleRate,
    format: OutputFormat,
) -> Result<(), CliError> {
    if survey.running.is_empty() && rate.0.is_some() {
        return Err(CliError::new("no reassignment is in progress: give --throttle to the command that starts one"));
    }
    let placement = placement_session(session);
    let mut throttle = ReplicationThrottle::find(&placement, survey, Some(rate)).await?;
    if let Some(id) = throttle.with_own_rate.first() {
        return Err(CliError::new(format!(
            "broker {id} has a rate from another tool: change it with that tool, or first run `gregor config delete \
             {} --broker {id}`",
            RATE_KEYS.join(" ")
        )));
    }
    for id in survey.brokers.keys().copied().filter(|id| survey.is_live(*id)) {
        throttle.limit(&placement, id).await?;
    }
    let running = throttle.release(&placement).await?;
    match (format, rate.0.map(format_bytes)) {
        (OutputFormat::Json, _) => output::print_json(&json!({ "reassignments": running, "rate": rate.0 }))?,
        (OutputFormat::Table, None) => println!("removed the throttle"),
        (OutputFormat::Table, Some(rate)) => {
            println!("throttled {} to {rate}/s on each broker", counted(running, "reassignment"));
            println!("unless a command waits for the end, run `gregor reassignment throttle none` afterwards");
        }
    }
    Ok(())
}

/// Cancels the reassignments of these topics, or else all. The throttle stays on one that cannot be cancelled.
async fn cancel(
    session: &Session,
    survey: &PlacementSurvey,
    topics: &[TopicScope],
    force: bool,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut cancelled = Vec::new();
    let mut failures = Vec::new();
    let mut selected = Vec::from_iter(survey.running.keys().filter(|_| topics.is_empty()).cloned());
    for scope in topics {
        let partitions = scope.select(survey.running.keys());
        let idle = partitions.iter().find(|tp| !survey.running.contains_key(*tp)).map(ToString::to_string);
        if let Some(name) = idle.or_else(|| partitions.is_empty().then(|| scope.topic.clone())) {
            return Err(CliError::new(format!("{name} is not being reassigned: see `gregor reassignment list`")));
        }
        selected.extend(partitions);
    }
    if !force {
        Box::pin(check_copies(session, survey, &selected)).await?;
    }

    let targets: SortedMap<_, _> = selected.into_iter().map(|tp| (tp, None)).collect();
    let outcomes = session.admin.alter_partition_reassignments(&targets).await;
    for (tp, outcome) in outcomes.map_err(|error| CliError::of_change("the reassignments", error))? {
        match outcome {
            Ok(()) => cancelled.push(tp),
            Err(error) if error.code() == Some(ErrorCode::NoReassignmentInProgress) => {}
            Err(error) => failures.push(CliError::of_change(format!("partition {tp}"), error)),
        }
    }
    let placement = placement_session(session);
    let mut throttle = ReplicationThrottle::find(&placement, survey, None).await?;
    throttle.release(&placement).await?;
    // Without an argument, this includes the topics whose copy has ended after their command was interrupted.
    let covered = survey.partitions.keys().filter(|tp| topics.is_empty() || targets.contains_key(*tp));
    let names = SortedSet::from_iter(covered.map(|tp| tp.topic.to_string()));
    let mut temporary = Box::pin(TemporaryMinIsr::find(&session.admin, names)).await?;
    Box::pin(temporary.delete(&session.admin)).await?;

    match format {
        OutputFormat::Table => println!("cancelled {}", counted(cancelled.len(), "reassignment")),
        OutputFormat::Json => output::print_json(&json!({ "cancelled": cancelled }))?,
    }
    output::report_failures(failures)
}

/// Fails if a cancellation would delete copies on which the acknowledgement of records has relied.
async fn check_copies(session: &Session, survey: &PlacementSurvey, selected: &[PartitionName]) -> Result<(), CliError> {
    let topics = SortedSet::from_iter(selected.iter().map(|tp| tp.topic.to_string()));
    let settings = MinIsr::describe(&session.admin, topics).await?;
    for tp in selected {
        let Some((_, partition)) = survey.partitions.get(tp) else { continue };
        let sources = &survey.running[tp].sources;
        let setting = settings.get(&*tp.topic).and_then(|setting| *setting.as_ref().ok()?);
        // A minimum that cannot be read may be as high as the number of replicas.
        let min_isr = setting.map_or(sources.len(), MinIsr::current);
        if let Some(left) = too_few_copies(&partition.isr, sources, min_isr) {
            return Err(CliError::new(format!(
                "a cancellation would leave the latest records of {tp} on {}, which is less than {}={min_isr}: let the \
                 original replicas catch up, or add --force",
                counted(left, "replica"),
                MinIsr::KEY
            )));
        }
    }
    Ok(())
}

/// Returns the number of in-sync replicas after a cancellation, if the cancellation reduces it to less than the minimum.
fn too_few_copies(isr: &[BrokerId], sources: &[BrokerId], min_isr: usize) -> Option<usize> {
    let left = isr.iter().filter(|id| sources.contains(id)).count();
    (left < isr.len() && left < min_isr.min(sources.len())).then_some(left)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancellation_is_refused_only_if_it_deletes_a_copy_that_the_minimum_needs() {
        let left = |isr: &[i32], sources: &[i32], min_isr| {
            let brokers = |ids: &[i32]| Vec::from_iter(ids.iter().copied().map(BrokerId));
            too_few_copies(&brokers(isr), &brokers(sources), min_isr)
        };
        assert_eq!(left(&[1, 4], &[1, 2, 3], 2), Some(1));
        assert_eq!(left(&[1, 4], &[1, 2, 3], 1), None);
        assert_eq!(left(&[1, 2, 4], &[1, 2, 3], 2), None);
        assert_eq!(left(&[1], &[1, 2, 3], 2), None);
        assert_eq!(left(&[1, 4], &[1], 2), None);
    }
}
