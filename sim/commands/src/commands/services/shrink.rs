//! `gregor sim shrink` with a service.

use crate::{
    commands::{EXIT_NOT_REPRODUCED, cli_error, replay::LocatedRun, results, shrink},
    progress::Progress,
};
use batch::saving;
use cli::output::CliError;
use runtime::time;
use service_testing::minimize::{Minimization, MinimizationError, MinimizedService};
use sim::scenario::Scenario;
use std::path::Path;

/// Minimizes a scenario with a service and writes the result to `out`. `known` is the name of its failure, if a run
/// directory has recorded it. Returns the exit code.
pub async fn minimize(
    run: &LocatedRun,
    (scenario, title): (Scenario, String),
    known: Option<String>,
    out: &Path,
    deadline: time::Instant,
) -> Result<u8, CliError> {
    let before = results::counted(scenario.timeline.len(), "step");
    let progress = Progress::start("shrink");
    let show = |message: String| progress.set(message);
    let Some(search) = Minimization::start(scenario, known, deadline, &show).await.map_err(explain)? else {
        progress.suspend(|| println!("Not minimized: the service does not fail."));
        return Ok(EXIT_NOT_REPRODUCED);
    };
    let failure = search.failure.clone();
    progress.suspend(|| println!("Searching for a smaller scenario in which the service also fails with '{failure}'."));
    let minimized = shrink::unless_interrupted(search.run().await).map_err(explain)?;
    let title = format!("{title} ({failure})");
    let best_so_far = search.into_best();
    drop(progress);
    let Some(MinimizedService { scenario: best, is_minimal, failed, runs, total_runs }) = minimized else {
        let best = Scenario { title, ..best_so_far };
        run.save(&best, out, "").await?;
        return Ok(shrink::report_interruption(&best, out));
    };
    if failed == 0 {
        println!("Not minimized: the failure did not repeat in {runs} runs. `gregor sim replay` still shows it.");
        return Ok(EXIT_NOT_REPRODUCED);
    }
    let best = Scenario { title, ..best };
    let best = if is_minimal { saving::allowing_a_fix(best) } else { best };
    run.save(&best, out, "").await?;
    let after = results::counted(best.timeline.len(), "step");
    let reason = if time::now() < deadline { "" } else { " The time limit expired." };
    println!("From {before} to {after} in {}.{reason}", results::counted(total_runs, "run"));
    for step in &best.timeline {
        let trigger = step
            .when
            .as_ref()
            .map_or_else(|| format!("at {}", step.at.unwrap_or_default()), |when| format!("when {when}"));
        let round = step.round.map_or(String::new(), |round| format!("in round {round}, "));
        println!("  {round}{trigger}: {step}{}", step.api.as_ref().map_or(String::new(), |api| format!(" ({api})")));
    }
    println!("The result failed {failed} of {runs} runs.");
    let path = results::quoted(&out.to_string_lossy());
    println!("wrote: {}\nrun:   gregor sim run {path} --repeat 10", out.display());
    Ok(0)
}

fn explain(error: MinimizationError) -> CliError {
    match error {
        MinimizationError::Unusable(outcome) => CliError::usage(
            outcome.verdict() + "\n" + results::service_explanation(outcome.service.as_ref(), "").trim_end(),
        ),
        MinimizationError::FailsWithoutFaults(outcome) => CliError::usage(format!(
            "not minimized: even without faults, {}",
            protocol::wording::uncapitalized(&results::verdict(&outcome))
        )),
        MinimizationError::Batch(error) => cli_error(error),
    }
}
