//! Runs with a user's service. Each has its own process and takes real time, and only its recording repeats it exactly.

use crate::{LiveFiles, Recording, harness::RunStatus, oracle};
use analysis::references::without_secrets;
use batch::{
    BatchError,
    driver::{self, JobResult, ProcessOptions},
    folder,
};
use collections::SortedSet;
use protocol::wording::counted;
use runtime::{disk::Disk, task::block_on_real, time};
use scenario::{Scenario, TimeSpan, Variant};
use sim::{
    external::{FaultStatus, ServiceSummary, ServiceWarning, UNUSABLE, WarningKind},
    run::{FailureKind, RunFailure, RunOptions, RunOutcome},
    search::token::SimJob,
};
use std::{cell::Cell, path::Path, pin::pin, time::Duration};
use tempfile::TempDir;

/// Why a round says nothing about its fault.
pub(crate) const NEVER_FIRED: &str = "the fault never fired";
/// The name of the file, beside its scenario, in which a run keeps its status.
const STATUS: &str = "status.json";
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

/// Returns whether a scenario has a service and faults, but does not say which outputs to expect.
pub fn needs_baseline(scenario: &Scenario) -> bool {
    !scenario.timeline.is_empty() && scenario.service().is_some_and(|service| service.expected.is_none())
}

/// Returns the scenario of the run that measures what a service does without faults.
pub fn without_faults(scenario: &Scenario) -> Scenario {
    let mut scenario = Scenario { timeline: Vec::new(), marks: Vec::new(), ..scenario.clone() };
    if let Some(service) = scenario.service_mut() {
        // Stated outputs already say which inputs have none.
        service.filters |= service.expected.take().is_some();
        service.rounds = None;
    }
    scenario.expect.remove_minimums();
    scenario
}

/// Makes a scenario expect the outputs of a run without faults, and wait for them as long as they may take. If it states
/// its own outputs and that run has others, the run fails.
pub fn expect_outputs_of(scenario: &mut Scenario, measured: &mut RunOutcome) {
    let Some(summary) = measured.service.as_ref().filter(|_| measured.failure.is_none()) else { return };
    let window = TimeSpan::millis(1_000 * summary.wait_seconds.ceil() as u64);
    if window.0 > scenario.expect.settles_within.map_or(oracle::SETTLES_WITHIN, |stated| stated.0) {
        scenario.expect.settles_within = Some(window);
    }
    let outputs = oracle::expected_outputs(scenario, &summary.counts);
    let stated = scenario.service_mut();
    let stated = stated.expect("the scenario has a service").expected.get_or_insert(outputs).clone();
    if let Some((topic, id, expected, actual)) = oracle::first_difference(scenario, &stated, &summary.counts) {
        let outputs = counted(actual, "output");
        let place = crate::place(&topic);
        let what =
            format!("without any fault, {id} has {outputs} in {place}, and 'expected' says {expected}: correct one");
        measured.failure = Some(unusable(what));
    }
}

/// Returns whether an input has several outputs in a run without faults, so that [`distinguish_outputs`] needs a second.
pub fn needs_second_baseline(measured: &RunOutcome) -> bool {
    measured.service.as_ref().is_some_and(|summary| !summary.contents.is_empty())
}

/// Makes a scenario expect the outputs of one input to differ as they do in each of two or more runs without faults.
pub fn distinguish_outputs(scenario: &mut Scenario, runs: &[&ServiceSummary]) {
    let [first, others @ ..] = runs else { return };
    for (name, outputs) in &first.contents {
        let others: Option<Vec<_>> = others.iter().map(|other| other.contents.get(name)).collect();
        if let Some(distinct) = others.and_then(|others| oracle::contents::learn(scenario, outputs, &others)) {
            scenario.service_mut().expect("the scenario has a service").distinct.insert(name.clone(), distinct);
        }
    }
}

pub(crate) fn unusable(what: String) -> RunFailure {
    RunFailure { kind: FailureKind::Scenario, name: UNUSABLE.into(), what, ..RunFailure::default() }
}

/// How the reason begins if a service breaks its promise without faults: by a loss, or in another way.
const LOSES_WITHOUT_FAULT: &str = "it loses records without any fault";
const FAILS_WITHOUT_FAULT: &str = "it fails without any fault";

/// Returns a clause about the service, if [`blame_baseline`] has found that it breaks its promise without faults.
pub fn describe_baseline_failure(outcome: &RunOutcome) -> Option<String> {
    let what = &outcome.failure.as_ref()?.what;
    let is_blamed = what.starts_with(LOSES_WITHOUT_FAULT) || what.starts_with(FAILS_WITHOUT_FAULT);
    is_blamed.then(|| what.replacen("it", "the service", 1))
}

/// Turns the failure of a run without faults into the reason why the service cannot be tested.
pub fn blame_baseline(outcome: &mut RunOutcome) {
    if let Some(failure) = outcome.failure.as_mut().filter(|failure| failure.kind == FailureKind::Service) {
        let is_loss = failure.name == oracle::Breach::Lost.name();
        let reason = if is_loss { LOSES_WITHOUT_FAULT } else { FAILS_WITHOUT_FAULT };
        let what = format!("{reason}: {}", failure.what);
        *failure = RunFailure { kind: FailureKind::Scenario, name: UNUSABLE.into(), what, ..failure.clone() };
    }
}

/// Returns how many inputs have no output anywhere in a run that has passed. That is 0 if outputs have no ids.
pub fn filtered_inputs(scenario: &Scenario, summary: &ServiceSummary) -> usize {
    let with_output: SortedSet<&String> = summary.counts.values().flat_map(|counts| counts.keys()).collect();
    if with_output.is_empty() || with_output.iter().any(|id| crate::is_made_up(id)) {
        return 0;
    }
    scenario.input_count().saturating_sub(with_output.len())
}

/// Like [`filtered_inputs`], but if outputs lack ids, it counts how many fewer they are than the records of the input topics.
fn inputs_without_output(scenario: &Scenario, summary: &ServiceSummary) -> usize {
    let outputs = || summary.counts.values().flatten();
    if scenario.produce_workloads().next().is_none() || !outputs().any(|(id, _)| crate::is_made_up(id)) {
        return filtered_inputs(scenario, summary);
    }
    scenario.input_count().saturating_sub(outputs().map(|(_, count)| *count as usize).sum())
}

/// Fails a run without faults in which inputs have no output, unless the user has said that the service filters. Every
/// other run is compared with such a run, and so would never miss those inputs.
pub fn blame_dropped_inputs(scenario: &Scenario, outcome: &mut RunOutcome) {
    let Some(service) = scenario.service().filter(|_| scenario.timeline.is_empty() && outcome.has_passed()) else {
        return;
    };
    // A service may refuse a submission, and the oracle reports those that it has acknowledged.
    if service.filters || service.expected.is_some() || service.takes_submissions() {
        return;
    }
    let dropped = outcome.service.as_ref().map_or(0, |summary| inputs_without_output(scenario, summary));
    if dropped > 0 {
        outcome.failure = Some(unusable(format!(
            "{LOSES_WITHOUT_FAULT}: there is no output for {dropped} of {}. If it drops them on purpose, write \
             --filters, or filters = true in a scenario",
            counted(scenario.input_count(), "input")
        )));
    }
}

fn describe_filtering(scenario: &Scenario, summary: &ServiceSummary) -> Option<ServiceWarning> {
    let filtered = filtered_inputs(scenario, summary);
    let text = format!("even without faults, {filtered} of the inputs have no output, and count as filtered");
    (filtered > 0).then_some(ServiceWarning { kind: WarningKind::Filtered, text })
}

/// Returns whether a run has shown that its service does not start, or does not work without faults.
pub fn is_unusable(outcome: &RunOutcome) -> bool {
    outcome.failure.as_ref().is_some_and(|failure| failure.name == UNUSABLE)
}

/// Runs a service in this process, after a run without faults if its scenario needs one. A run that does not pass, or
/// any if it `records`, is then replayed, and written to `folder`.
pub fn run_here(
    job: &SimJob,
    mut variant: Variant,
    folder: Option<&Path>,
    records: bool,
    files: LiveFiles<'_>,
) -> Result<RunOutcome, BatchError> {
    let scenario = &mut variant.scenario;
    let mut warnings = Vec::new();
    let live = |scenario: &Scenario| {
        let (mut outcome, recording) = block_on_real(crate::run_live(scenario, job.seed, files))?;
        block_on_real(crate::keep_output(scenario, &mut outcome, &recording.output, folder));
        Ok::<_, BatchError>((outcome, recording))
    };
    if needs_baseline(scenario) {
        let (mut measured, _) = live(&without_faults(scenario))?;
        if measured.failure.is_some() {
            blame_baseline(&mut measured);
            return Ok(measured);
        }
        expect_outputs_of(scenario, &mut measured);
        if needs_second_baseline(&measured) {
            let (mut second, _) = live(&without_faults(scenario))?;
            if second.failure.is_some() {
                blame_baseline(&mut second);
                return Ok(second);
            }
            distinguish_outputs(scenario, &Vec::from_iter(measured.service.iter().chain(&second.service)));
        }
        warnings.extend(measured.service.and_then(|summary| describe_filtering(scenario, &summary)));
    }
    let (mut outcome, recording) = live(scenario)?;
    let has_passed = outcome.has_passed();
    let summary = outcome.service.get_or_insert_default();
    if has_passed && summary.fault_status != FaultStatus::Fired {
        summary.inconclusive.get_or_insert_with(|| NEVER_FIRED.into());
    }
    summary.warnings.append(&mut warnings);
    if is_unusable(&outcome) || !(records || (!outcome.has_passed() && folder.is_some())) {
        return Ok(outcome);
    }
    *scenario = without_secrets(scenario);
    let options =
        folder.map_or_else(RunOptions::default, |_| driver::recording_options(analysis::failure::focus(&outcome)));
    let replayed = crate::replay(scenario, job.seed, recording.clone(), options);
    outcome.recorded = replayed.recorded;
    outcome.traffic = replayed.traffic;
    let write = |path| {
        write_recording(path, &recording)?;
        folder::record(path, (job, &variant), &outcome).map(|()| path.to_owned())
    };
    let written = folder.map(write).transpose();
    let summary = outcome.service.get_or_insert_default();
    summary.replay_hash = Some(replayed.hash);
    match written {
        Ok(folder) => summary.folder = folder,
        // The result matters more than its directory.
        Err(error) => {
            summary.warnings.push(ServiceWarning { kind: WarningKind::NoRunDirectory, text: error.to_string() })
        }
    }
    Ok(outcome)
}

/// Adds a recording, and what each instance has printed, to a run directory.
pub fn write_recording(path: &Path, recording: &Recording) -> Result<(), BatchError> {
    block_on_real(async {
        for (instance, output) in (1..).zip(&recording.output) {
            folder::write(&path.join(format!("{}{instance}.log", folder::SERVICE_LOG)), output).await?;
        }
        folder::write_exactly(&path.join(folder::RECORDING), &recording.to_bytes()).await
    })
}

/// Reads the recording of the run that `run` names.
pub fn read_recording(run: &str) -> Result<Recording, BatchError> {
    if !folder::is_run(Path::new(run)) {
        let message = format!("only a run directory has the recording of a service: write `gregor sim run {run}`");
        return Err(BatchError::Usage(message));
    }
    folder::without_link(&Path::new(run).join(folder::RECORDING)).map_err(BatchError::Usage)?;
    let bytes = Disk::real_unchecked(Path::new(run)).read(folder::RECORDING).ok();
    let missing =
        || BatchError::Usage(format!("{run}/{} is missing, damaged or from another version", folder::RECORDING));
    bytes.and_then(|bytes| Recording::from_bytes(&bytes)).ok_or_else(missing)
}

/// Runs a job with a service in a child process. Dropping the future ends the run and all its processes.
async fn run_in_child(job: SimJob, options: ProcessOptions<'_>) -> Result<JobResult, BatchError> {
    // The child reports a scenario that cannot be read.
    let service_rounds = driver::variant(&job).map_or(1, |variant| variant.scenario.rounds());
    let outcome = driver::rerun(&job, ProcessOptions { service_rounds, ..options }).await?;
    let replay_hash = outcome.service.as_ref().and_then(|summary| summary.replay_hash.clone());
    Ok(JobResult { job, other_hash: replay_hash.filter(|hash| *hash != outcome.hash), outcome })
}

/// Runs one job at a time, because a service may have a fixed port or a database. The first run of each job that
/// fails gets a directory in `out`. An earlier one is kept, because nothing may repeat its recording.
pub async fn run_in_turn(
    jobs: Vec<SimJob>,
    out: &Path,
    twice: bool,
    on_result: &mut dyn FnMut(&JobResult),
) -> Result<Vec<JobResult>, BatchError> {
    let mut all: Vec<JobResult> = Vec::new();
    for job in jobs {
        let earlier = || all.iter().filter(|done| done.job.source == job.source);
        if earlier().any(|done| is_unusable(&done.outcome)) {
            continue;
        }
        let has_folder = earlier().any(|done| done.job == job && (done.has_failed() || !done.outcome.has_passed()));
        let path = (!has_folder).then(|| folder::free_path(out, &job, |_| false));
        let options = ProcessOptions { folder: path.as_deref(), records: twice, ..ProcessOptions::default() };
        let done = run_in_child(job, options).await?;
        on_result(&done);
        all.push(done);
    }
    Ok(all)
}

/// Runs scenarios with a service that exist only in memory.
pub(crate) struct ServiceRunner {
    /// The stem of their files.
    pub name: String,
    scratch: TempDir,
    /// The number of runs so far.
    pub started: Cell<usize>,
}

impl ServiceRunner {
    pub fn new(name: &str) -> Result<Self, BatchError> {
        // The scenarios in it have the service's passwords.
        let scratch = supervisor::private_temporary_directory("gregor-scenarios-", &std::env::temp_dir())?;
        Ok(Self { name: name.to_owned(), scratch, started: Cell::new(0) })
    }

    /// Runs a scenario, and keeps nothing but its result.
    pub async fn run(&self, scenario: &Scenario) -> Result<JobResult, BatchError> {
        self.follow(scenario, ProcessOptions::default(), |_| {}).await
    }

    /// Runs a scenario, and meanwhile passes its status to `on_status` from time to time.
    pub async fn follow(
        &self,
        scenario: &Scenario,
        options: ProcessOptions<'_>,
        mut on_status: impl FnMut(RunStatus),
    ) -> Result<JobResult, BatchError> {
        let number = self.started.replace(self.started.get() + 1);
        let directory = self.scratch.path().join(number.to_string());
        let path = directory.join(format!("{}.toml", self.name));
        folder::write_exactly(&path, scenario.to_toml().as_bytes()).await?;

        let job = SimJob::new(path.to_string_lossy().into_owned(), scenario.seeds_or_default()[0]);
        let status_file = directory.join(STATUS);
        let mut running = pin!(run_in_child(job, ProcessOptions { status_file: Some(&status_file), ..options }));
        loop {
            if let Ok(done) = time::timeout(STATUS_INTERVAL, running.as_mut()).await {
                return done;
            }
            let bytes = Disk::real_unchecked(&directory).read(STATUS).unwrap_or_default();
            // The child may be writing it.
            if let Ok(status) = serde_json::from_slice(&bytes) {
                on_status(status);
            }
        }
    }
}

/// Returns the name of a run's failure.
pub(crate) fn failure_name(outcome: &RunOutcome) -> Option<&str> {
    outcome.failure.as_ref().map(|failure| failure.name.as_str())
}
