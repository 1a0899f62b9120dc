//! The options that name a change to judge: a baseline to compare with, or an operation to rehearse.

use administration::placement::{self, ReplicaAssignment, ThrottleRate};
use cli::output::CliError;
use deployment_check::{BaselineSource, GroupRollout, PlannedOperation};
use sim::scenario::TimeSpan;
use std::path::{Path, PathBuf};

/// The longest `--downtime`, in seconds. Each costs time to simulate.
const DOWNTIME_MAX: u64 = 600;

// Not a doc comment, which clap would show as the description of the command.
#[derive(clap::Args)]
#[command(next_help_heading = "Comparing with a baseline")]
pub struct BaselineArgs {
    /// Fail only if something is worse than with this file or directory in place of the INPUTs, --config and -b
    /// (repeatable); a Terraform plan can be its own baseline
    #[arg(long, value_name = "OLD", group = "change")]
    baseline: Vec<String>,
    /// Fail only if something is worse than with the same files in this Git branch or commit
    #[arg(long, value_name = "REF", group = "change", conflicts_with = "bootstrap")]
    baseline_ref: Option<String>,
}

impl BaselineArgs {
    /// Returns the baseline that the options ask for, if any.
    pub fn source(&self) -> Option<BaselineSource> {
        match &self.baseline_ref {
            Some(name) => Some(BaselineSource::Revision(name.clone())),
            None if self.baseline.is_empty() => None,
            None => Some(BaselineSource::Paths(self.baseline.clone())),
        }
    }
}

// Not a doc comment, which clap would show as the description of the command.
#[derive(clap::Args)]
#[command(next_help_heading = "Rehearsals")]
pub struct RehearsalArgs {
    /// Rehearse moving all replicas off these brokers, and check the cluster without them
    #[arg(long, value_name = "ID,..", value_delimiter = ',', groups = ["change", "moves"])]
    drain: Vec<i32>,
    /// Rehearse the moves in this JSON file of kafka-reassign-partitions, and check the cluster after them
    #[arg(long, value_name = "FILE", groups = ["change", "moves"])]
    reassignment: Option<PathBuf>,
    /// Bytes per second that each broker may copy, such as 50MB, for the time that the moves take
    #[arg(long, value_name = "RATE", value_parser = placement::parse_rate, requires = "moves")]
    throttle: Option<ThrottleRate>,
    /// Rehearse a rolling restart of the members of this consumer group
    #[arg(long, value_name = "GROUP", group = "change")]
    deploy: Option<String>,
    /// Number of instances of the application, each a member of that group
    #[arg(long, value_name = "COUNT", default_value_t = 3, requires = "deploy")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=20))]
    instances: u16,
    /// Time from the shutdown of a member until its next process starts
    #[arg(long, value_name = "DURATION", default_value = "10s", requires = "deploy", value_parser = parse_downtime)]
    downtime: TimeSpan,
}

fn parse_downtime(text: &str) -> Result<TimeSpan, String> {
    let time = TimeSpan::parse(text)?;
    if !(1..=DOWNTIME_MAX).contains(&time.0.as_secs()) {
        return Err(format!("write a time from 1s to {DOWNTIME_MAX}s"));
    }
    Ok(time)
}

impl RehearsalArgs {
    /// Returns the operation that the options ask for, if any.
    pub fn operation(&self) -> Result<Option<PlannedOperation>, CliError> {
        let Self { throttle, instances, downtime, .. } = *self;
        if let Some(group) = &self.deploy {
            let rollout = GroupRollout { group: group.clone(), members: instances, downtime };
            return Ok(Some(PlannedOperation::Rollout(rollout)));
        }
        Ok(match &self.reassignment {
            Some(path) => Some(PlannedOperation::Reassignment { targets: read_reassignment(path)?, throttle }),
            None if self.drain.is_empty() => None,
            None => Some(PlannedOperation::Drain { brokers: self.drain.clone(), throttle }),
        })
    }
}

fn read_reassignment(path: &Path) -> Result<ReplicaAssignment, CliError> {
    let text = runtime::text::read_data(path).map_err(CliError::usage)?;
    cli::parse_reassignment(&text).map_err(|error| CliError::usage(format!("{}: {error}", path.display())))
}
