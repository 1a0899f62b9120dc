//! The output directory of a run: its summary, its timeline, its event log as text and as an HTML report, and its
//! scenario.

use crate::output::{CliError, table};
use runtime::{disk::Disk, task::block_on_real};
use sim::{
    recording::RecordingEntry,
    report::{
        self,
        event_log::{EventLogFilter, format_event_log},
        summary::RunSummary,
    },
    run::RunOutcome,
    scenario::Scenario,
    search::{driver, token::SimJob},
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

const RUN: &str = "run.json";
const TIMELINE: &str = "timeline.jsonl";
const EVENT_LOG: &str = "events.txt";
const REPORT: &str = "report.html";
const SCENARIO: &str = "scenario.toml";

/// Returns the directory name for a run, made from its source, seed and mutant.
pub fn name(job: &SimJob) -> String {
    let source = job.source.trim_end_matches(".toml");
    let source = if job.source.ends_with(".toml") { source.rsplit('/').next().unwrap_or(source) } else { source };
    let mutant = job.mutant.as_ref().map_or(String::new(), |mutant| format!("-{mutant}"));
    format!("{}-{:x}{mutant}", source.replace('/', "-"), job.seed)
}

/// Writes a file atomically.
pub async fn write(path: &Path, bytes: &[u8]) -> Result<(), CliError> {
    let path = std::path::absolute(path)?;
    let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(CliError::usage(format!("{} is not a file path", path.display())));
    };
    Disk::real(folder)?.write_atomically(&name.to_string_lossy(), bytes).await?;
    Ok(())
}

/// Removes the file at `path`.
pub fn remove(path: &str) -> Result<(), CliError> {
    let path = Path::new(path);
    let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
    Ok(Disk::real(folder)?.remove_file(&name.to_string_lossy())?)
}

/// Writes the output directory of a recorded run.
pub fn record(folder: &Path, job: &SimJob, outcome: &RunOutcome) -> Result<(), CliError> {
    let scenario = driver::scenario(job).map_err(CliError::usage)?;
    let summary = RunSummary::of(job, &scenario.title, outcome);
    let entries = &outcome.recorded;
    let mut timeline = Vec::new();
    for entry in entries {
        serde_json::to_writer(&mut timeline, entry)?;
        timeline.push(b'\n');
    }
    let pins = job.mutant.iter().cloned().collect();
    let pinned = Scenario { seeds: vec![job.seed], pins, ..scenario };
    let files = [
        (RUN, serde_json::to_vec_pretty(&summary)?),
        (TIMELINE, timeline),
        (EVENT_LOG, format_event_log(entries, &EventLogFilter::default()).into_bytes()),
        (REPORT, report::html(&summary, entries).into_bytes()),
        (SCENARIO, pinned.to_toml().into_bytes()),
    ];
    block_on_real(async {
        for (name, bytes) in files {
            write(&folder.join(name), &bytes).await?;
        }
        Ok(())
    })
}

/// The arguments of `gregor sim show`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim show gregor-runs/swarm-5bd1e9\n  gregor sim show gregor-runs/swarm-5bd1e9 --node 2 --partition orders-0"
)]
pub struct ShowArgs {
    /// Output directory of a run
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Show only the events of this node
    #[arg(long)]
    node: Option<i32>,
    /// Show only the events of this partition, such as orders-0
    #[arg(long)]
    partition: Option<String>,
}

impl ShowArgs {
    /// Prints the event log and the summary of a recorded run.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let path = |name| self.folder.join(name);
        if !path(RUN).is_file() {
            let folder = self.folder.display();
            return Err(CliError::usage(format!("{folder} is not the output directory of a run: it has no {RUN}")));
        }
        let disk = Disk::real(&self.folder)?;
        let summary: RunSummary = serde_json::from_slice(&disk.read(RUN)?)?;
        let timeline = disk.read(TIMELINE)?;
        let lines = timeline.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let entries: Vec<RecordingEntry> = lines.map(serde_json::from_slice).collect::<Result<_, _>>()?;
        print!(
            "{}",
            format_event_log(&entries, &EventLogFilter { node: self.node, partition: self.partition.clone() })
        );
        let rows = [
            ("run", summary.token.clone()),
            ("violation", summary.invariant.unwrap_or_else(|| "none".into())),
            ("records", summary.history),
            ("report", path(REPORT).display().to_string()),
        ];
        let rows: Vec<Vec<String>> = rows.into_iter().map(|(label, value)| vec![label.into(), value]).collect();
        print!("\n{}", table(&["FIELD", "VALUE"], &rows));
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_directory_name_contains_source_seed_and_mutant() {
        let job = |source: &str, mutant: Option<&str>| SimJob {
            source: source.into(),
            seed: 0x5b,
            mutant: mutant.map(str::to_owned),
        };
        assert_eq!(name(&job("swarm", None)), "swarm-5b");
        assert_eq!(
            name(&job("isr/leader-power-loss", Some("isr-join-below-epoch-start"))),
            "isr-leader-power-loss-5b-isr-join-below-epoch-start"
        );
        assert_eq!(name(&job("/tmp/some/my.toml", None)), "my-5b");
    }
}
