//! What the commands that move replicas share: they print a plan, check it, and wait until it is carried out.

mod min_isr;
mod report;

pub use min_isr::TemporaryMinIsr;

use crate::{
    logging::announce,
    output::{self, CliError, INTERRUPTED, OutputFormat},
    session::{Dependency, Session},
};
use administration::{
    placement::{
        self, PlacementGoal, PlacementSession, PlacementSurvey, ReplicaMover, ReplicationThrottle, ThrottleRate,
    },
    text::format_bytes,
};
use report::PlacementReport;
use runtime::task;
use std::num::NonZeroUsize;

/// An unthrottled copy of this size takes one fetch, so it interrupts writes no longer than a leader election does.
const BRIEF_COPY_BYTES: u64 = 1 << 20;

// Not a doc comment, which clap would show as the description of each command that has these options.
#[derive(clap::Args)]
pub struct MoveArgs {
    /// Move the replicas, and wait until that is done; after an interruption, run the command again
    #[arg(long)]
    pub(super) execute: bool,
    /// Bytes per second that each broker may send and receive for the moves, such as 50MB, or none (default: the rate
    /// of an interrupted run, or none)
    #[arg(long, value_name = "RATE", value_parser = placement::parse_rate)]
    throttle: Option<ThrottleRate>,
    /// Number of replicas that each broker copies at a time
    #[arg(long, value_name = "COUNT", default_value = "10")]
    concurrency: NonZeroUsize,
    /// Let writes with acks=all fail while a partition with fewer replicas than min.insync.replicas is copied
    #[arg(long)]
    interrupt_writes: bool,
}

/// Returns the session's clients in the form that moves replicas.
pub fn placement_session(session: &Session) -> PlacementSession {
    PlacementSession { cluster: session.cluster.clone(), admin: session.admin.clone(), announce }
}

/// Surveys the replicas, and says what that waits for.
pub async fn survey(session: &Session) -> Result<PlacementSurvey, CliError> {
    let placement = placement_session(session);
    let take = async || PlacementSurvey::take(&placement).await;
    let survey = async { Ok(placement.retry(session.timeout, take).await?) };
    Box::pin(session.watch(Dependency::Brokers, survey)).await
}

impl MoveArgs {
    /// Prints the plan for a goal and, with `--execute`, carries it out.
    pub async fn pursue(&self, goal: &PlacementGoal, session: &Session, format: OutputFormat) -> Result<(), CliError> {
        let is_dry_run = !self.execute;
        let survey = &survey(session).await?;
        goal.drained().into_iter().try_for_each(|id| survey.require_broker(id))?;
        let moves = survey.plan(goal)?;
        let bytes: u64 = moves.iter().map(|change| survey.bytes_to_copy(change)).sum();
        let is_brief = bytes <= BRIEF_COPY_BYTES && self.throttle.is_none() && survey.running.is_empty();
        let admin = &session.admin;
        let may_interrupt = self.interrupt_writes || is_brief;
        let mut temporary = Box::pin(min_isr::check(admin, survey, goal, &moves, may_interrupt, is_dry_run)).await?;
        if let PlacementGoal::Factor(topic, factor) = goal {
            Box::pin(min_isr::warn_if_lowered(admin, topic, *factor)).await?;
        }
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
                output::advise_execute();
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
        let work = Box::pin(async {
            temporary.set(admin).await?;
            mover.run(survey, moves).await
        });
        let outcome = until_signal(work).await;
        let delete = async || temporary.delete(admin).await;
        let deleted = until_signal(Box::pin(placement.retry(session.timeout, delete))).await;
        temporary.warn();
        let last = match outcome {
            Ok(last) => last,
            Err(error) => return Err(Box::pin(abandon(&mut mover, error)).await),
        };
        deleted?;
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
    let message = format!("{error}; {left}: run the command again to finish, or `gregor reassignment cancel`");
    CliError { message, ..error }
}
