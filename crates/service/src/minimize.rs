//! `gregor sim shrink` with a service. Its runs differ, so a candidate must fail twice, and the result has a rate.

use super::{ServiceRunner, expect_outputs_of, failure_name, is_unusable, without_faults};
use crate::{
    commands::sim::subcommands::{EXIT_NOT_REPRODUCED, folder, results},
    output::{CliError, Progress},
};
use runtime::time;
use service::shrink;
use sim::{
    external::ServiceProfile,
    run::{FailureKind, RunOutcome},
    scenario::Scenario,
};
use std::path::Path;

/// How often a candidate must fail to be accepted, or pass to be rejected.
const VOTES: usize = 2;
/// How many runs measure the rate of the result.
const RATE_RUNS: usize = 5;

struct Minimization {
    runner: ServiceRunner,
    /// The name of the failure to keep.
    failure: String,
    deadline: time::Instant,
    progress: Progress,
}

async fn run(runner: &ServiceRunner, scenario: &Scenario) -> Result<RunOutcome, CliError> {
    let outcome = runner.run(scenario, None, false).await?.outcome;
    match is_unusable(&outcome) {
        true => Err(CliError::usage(
            outcome.verdict() + "\n" + results::service_explanation(outcome.service.as_ref(), "").trim_end(),
        )),
        false => Ok(outcome),
    }
}

impl Minimization {
    async fn fails_once(&self, scenario: &Scenario) -> Result<bool, CliError> {
        Ok(failure_name(&run(&self.runner, scenario).await?) == Some(&self.failure))
    }

    async fn fails(&self, scenario: &Scenario) -> Result<bool, CliError> {
        let mut votes = [0, 0];
        while !votes.contains(&VOTES) && time::now() < self.deadline {
            votes[usize::from(self.fails_once(scenario).await?)] += 1;
        }
        Ok(votes[1] == VOTES)
    }

    async fn reduce(&self, mut best: Scenario) -> Result<Scenario, CliError> {
        let mut rejected = Vec::new();
        while let Some(candidate) = shrink::smaller(&best).into_iter().find(|candidate| !rejected.contains(candidate)) {
            let steps = results::counted(best.timeline.len(), "step");
            self.progress.set(format!("{} runs; the best scenario has {steps}", self.runner.started.get()));
            if self.fails(&candidate).await? { best = candidate } else { rejected.push(candidate) }
        }
        Ok(best)
    }

    /// Returns how many runs of a scenario fail, and how many there were: [`RATE_RUNS`], unless the time is up.
    async fn rate(&self, scenario: &Scenario) -> Result<(usize, usize), CliError> {
        let (mut failed, mut runs) = (0, 0);
        while runs == 0 || (runs < RATE_RUNS && time::now() < self.deadline) {
            runs += 1;
            self.progress.set(format!("measuring how often it fails: run {runs} of {RATE_RUNS}"));
            failed += usize::from(self.fails_once(scenario).await?);
        }
        Ok((failed, runs))
    }

    /// Returns the scenario that fails most often among this one and those that leave less to chance, with its rate.
    async fn steady(
        &self,
        scenario: Scenario,
        profile: &ServiceProfile,
    ) -> Result<(Scenario, (usize, usize)), CliError> {
        let mut best = (scenario.clone(), self.rate(&scenario).await?);
        for candidate in shrink::steadier(&scenario, profile) {
            if best.1.0 < RATE_RUNS && self.fails(&candidate).await? {
                let rate = self.rate(&candidate).await?;
                best = if rate.0 > best.1.0 { (candidate, rate) } else { best };
            }
        }
        Ok(best)
    }
}

/// Minimizes a scenario with a service and writes the result to `out`. `known` is the name of its failure, if a run
/// directory has recorded it. Returns the exit code.
pub async fn minimize(
    (mut scenario, title): (Scenario, String),
    known: Option<String>,
    out: &Path,
    deadline: time::Instant,
) -> Result<u8, CliError> {
    let (runner, progress) = (ServiceRunner::new("candidate")?, Progress::start("shrink"));
    progress.set("running the service without faults");
    let measured = run(&runner, &without_faults(&scenario)).await?;
    if measured.failure.is_some() {
        return Err(CliError::usage(format!(
            "not minimized: even without faults, {}",
            results::verdict(&measured).replacen("The", "the", 1)
        )));
    }
    expect_outputs_of(&mut scenario, &measured);
    let mut failure = known;
    for attempt in 0..RATE_RUNS {
        if failure.is_none() && (attempt == 0 || time::now() < deadline) {
            progress.set("repeating the run");
            failure =
                run(&runner, &scenario).await?.failure.filter(|it| it.kind == FailureKind::Service).map(|it| it.name);
        }
    }
    let Some(failure) = failure else {
        progress.suspend(|| println!("Not minimized: the service does not fail."));
        return Ok(EXIT_NOT_REPRODUCED);
    };
    progress.suspend(|| println!("Searching for a smaller scenario in which the service also fails with '{failure}'."));
    let search = Minimization { runner, failure, deadline, progress };
    let reduced = shrink::scripted(&search.reduce(scenario.clone()).await?);
    let (best, (rate, runs)) = search.steady(reduced, &measured.service.unwrap_or_default().profile).await?;
    drop(search.progress);
    if rate == 0 {
        println!("Not minimized: the failure did not repeat in {runs} runs. `gregor sim replay` still shows it.");
        return Ok(EXIT_NOT_REPRODUCED);
    }
    let best = Scenario { title: format!("{title} ({})", search.failure), ..best };
    folder::write(out, best.to_toml().as_bytes()).await?;
    let (before, after) =
        (results::counted(scenario.timeline.len(), "step"), results::counted(best.timeline.len(), "step"));
    let reason = if time::now() < deadline { "" } else { " The time limit expired." };
    println!("From {before} to {after} in {}.{reason}", results::counted(search.runner.started.get(), "run"));
    for step in &best.timeline {
        let trigger = step
            .when
            .as_ref()
            .map_or_else(|| format!("at {}", step.at.unwrap_or_default()), |when| format!("when {when}"));
        println!("  {trigger}: {step}{}", step.api.as_ref().map_or(String::new(), |api| format!(" ({api})")));
    }
    println!("The result failed {rate} of {runs} runs.");
    let path = folder::quoted(&out.to_string_lossy());
    println!("wrote: {}\nrun:   gregor sim run {path} --repeat 10", out.display());
    Ok(0)
}
