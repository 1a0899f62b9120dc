//! One simulated run with a service: live, or again from its recording.

use crate::{
    Harness, Host,
    explanation::output_paragraph,
    gateway::{EventSource, Pacer, Recording},
    host::CUT,
    jobs::{blame_dropped_inputs, is_unusable},
    obstacle,
};
use analysis::references::without_secrets;
use batch::{BatchError, folder};
use runtime::{sync::mpsc, task, time};
use scenario::{Defaults, Scenario};
use sim::{
    external::{Diagnosis, Paragraph, ParagraphKind, UNUSABLE},
    run::{RunOptions, RunOutcome},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The properties with which a real service waits seconds, not a minute, for a rebalance, a failover or a lock.
const SHORT_WAITS: [(&str, &str); 21] = [
    ("gregor.config.limits", "relaxed"),
    ("broker.heartbeat.interval.ms", "400"),
    ("broker.session.timeout.ms", "2000"),
    ("replica.lag.time.max.ms", "2000"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.heartbeat.interval.ms", "500"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.record.lock.duration.ms", "4000"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.streams.heartbeat.interval.ms", "500"),
    ("group.streams.min.heartbeat.interval.ms", "500"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("share.coordinator.state.topic.num.partitions", "3"),
    // As in production, so that acks=all means two copies.
    ("min.insync.replicas", "2"),
    // Also for the topics that the service creates, or it would stall with a single broker.
    ("default.replication.factor", "3"),
];

/// Returns the scenario as it runs. Unless it chooses other `defaults`, the server properties that it does not set have
/// values with which a run takes seconds.
pub fn with_short_waits(scenario: &Scenario) -> Scenario {
    let cluster = &scenario.cluster;
    let mut scenario = scenario.clone();
    let names = cluster.property_names();
    // A heartbeat interval must suit its session timeout, so a scenario that sets one gets neither.
    let sets = |prefix| names.iter().any(|name| name.starts_with(prefix) && name.ends_with(".ms"));
    let applies = |name: &str| match name {
        _ if cluster.defaults != Defaults::Gregor || names.contains(name) => false,
        "min.insync.replicas" | "default.replication.factor" => cluster.brokers >= 3,
        _ => ["broker.", "group.consumer.", "group.share.", "group.streams."]
            .into_iter()
            .all(|prefix| !name.starts_with(prefix) || !sets(prefix)),
    };
    for (name, value) in SHORT_WAITS.into_iter().filter(|(name, _)| applies(name)) {
        scenario.cluster.properties.set(name, value);
    }
    scenario
}

/// The files that show a run while it is under way.
#[derive(Clone, Copy, Debug, Default)]
pub struct LiveFiles<'a> {
    /// Has the last lines that the service has printed, and all of them once the run has ended.
    pub output: Option<&'a Path>,
    /// Has how far the run has got.
    pub status: Option<&'a Path>,
}

/// Runs a scenario's service against the simulated cluster, in real time. No process is left when it returns.
///
/// # Errors
/// The host has no free port, or its temporary directory cannot be written.
pub async fn run_live(scenario: &Scenario, seed: u64, files: LiveFiles<'_>) -> io::Result<(RunOutcome, Recording)> {
    let (mut host, link) = Host::open(scenario).await?;
    if let Some(path) = files.output {
        host.mirror_output(path.to_owned());
    }
    let (pacer, source) = Pacer::start(link.events)?;
    let start_date_ms = time::wall_now();
    let ports = link.ports.clone();
    let scenario = with_short_waits(&without_secrets(scenario));
    let harness = Harness::simulated(&scenario, (link.ports, link.commands), source);
    if let Some(path) = files.status {
        harness.report_status_to(host.mirror_status(path.to_owned()));
    }
    let options =
        RunOptions { external: Some(Arc::new(harness)), start_date_ms: Some(start_date_ms), ..RunOptions::default() };
    let judge = move || {
        let mut outcome = analysis::run(&scenario, seed, options);
        blame_dropped_inputs(&scenario, &mut outcome);
        outcome
    };
    let ran = task::blocking(judge).await;
    let output = host.close().await;
    if let Some(path) = files.output {
        // The verdict does not depend on the file.
        folder::write(path, &whole_output(&output)).await.ok();
    }
    let mut outcome = ran?;
    let (events, lag) = pacer.stop().await;
    attach_output(&mut outcome, &output);
    outcome.service.get_or_insert_default().lag_seconds = lag.as_secs_f64();
    Ok((outcome, Recording { start_date_ms, ports, events, output }))
}

/// Repeats a run without its service, at full speed. The same build gives the same trace hash and the same verdict.
pub fn replay(scenario: &Scenario, seed: u64, recording: Recording, options: RunOptions) -> RunOutcome {
    let Recording { start_date_ms, ports, events, output } = recording;
    let scenario = with_short_waits(scenario);
    let harness = Harness::simulated(&scenario, (ports, mpsc::unbounded_channel().0), EventSource::Recorded(events));
    let options = RunOptions { external: Some(Arc::new(harness)), start_date_ms: Some(start_date_ms), ..options };
    let mut outcome = analysis::run(&scenario, seed, options);
    attach_output(&mut outcome, &output);
    outcome
}

/// Adds an excerpt of what each instance has printed to the explanation of a run that has not passed.
pub fn attach_output(outcome: &mut RunOutcome, output: &[String]) {
    let has_passed = outcome.has_passed();
    let summary = outcome.service.get_or_insert_default();
    if summary.diagnosis == Diagnosis::Unknown
        && let Some(failure) = outcome.failure.as_mut().filter(|failure| failure.name == UNUSABLE)
    {
        failure.what.extend(obstacle::advice_from_output(output));
    }
    for (instance, text) in (1..).zip(output).filter(|_| !has_passed) {
        let heading = if output.len() == 1 { "Service output".into() } else { format!("Output of service {instance}") };
        summary.explanation.extend(output_paragraph(heading, text));
    }
}

/// Returns what all instances have printed, as one text.
fn whole_output(output: &[String]) -> String {
    let titled = |(instance, text)| format!("--- service {instance} ---\n{text}\n");
    if output.len() == 1 { output.concat() } else { (1..).zip(output).map(titled).collect() }
}

/// Writes all that a service has printed to a file, if it cannot be tested or fails without faults, and names the file
/// in the explanation. The file is beside the run directory `folder`, or else in the temporary directory.
pub async fn keep_output(scenario: &Scenario, outcome: &mut RunOutcome, output: &[String], folder: Option<&Path>) {
    let is_wanted = is_unusable(outcome) || (outcome.failure.is_some() && scenario.timeline.is_empty());
    if outcome.failure.is_none() && scenario.timeline.is_empty() {
        outcome.service.get_or_insert_default().output = output.to_vec();
    }
    if !is_wanted || output.iter().all(|text| text.trim().is_empty()) {
        return;
    }
    let text = whole_output(output);
    let write = async || -> Result<PathBuf, BatchError> {
        let temporary = tempfile::Builder::new().prefix("gregor-service-").suffix(".log").disable_cleanup(true).clone();
        let path = match folder {
            Some(folder) => format!("{}.log", folder.display()).into(),
            None => temporary.tempfile()?.path().to_owned(),
        };
        folder::write(&path, &text).await.map(|()| path)
    };
    let cut = if output.iter().any(|text| text.starts_with(CUT)) { " (too long: its beginning is cut)" } else { "" };
    let line = write().await.map_or_else(|error| error.to_string(), |path| format!("{}{cut}", path.display()));
    let paragraph =
        Paragraph { kind: ParagraphKind::Output, heading: "Whole output".into(), lines: vec![line], is_verbatim: true };
    outcome.service.get_or_insert_default().explanation.push(paragraph);
}
