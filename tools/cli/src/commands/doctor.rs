//! `gregor doctor`: checks any cluster from the client's host. Connects to every advertised address, and reports a
//! missing controller and the partitions that lack a leader or replicas, or are damaged.

use super::{BootstrapArgs, Intent};
use crate::{
    health::{self, REPORT_TIMEOUT},
    output::{self, CliError, OutputFormat},
    session::{ClusterTarget, WaitNotice},
};
use administration::health::{ClusterHealth, MachineSurvey, Probe, SurveyScope};
use client::BrokerId;
use runtime::{task::block_on_real, time};
use serde_json::{Value, json};
use std::{process::ExitCode, time::Duration};

/// The pause between two surveys.
const SURVEY_PAUSE: Duration = Duration::from_millis(250);
/// The time in which the controllers notice that a node has failed.
const FAILURE_DETECTION: Duration = Duration::from_secs(3);
const HEADINGS: [&str; 4] = ["ADDRESS", "BROKER", "RESULT", "MACHINE"];

/// Check the advertised addresses, the controller quorum and the partitions, and print the worst problem first
///
/// Exits with 0 if the cluster is healthy, with 1 if some requests cannot succeed, and with 3 if it has only lost
/// redundancy, or would by a restart. Warnings do not change that. With --wait, it first waits for the cluster to become healthy.
/// It also shows each broker's machine, and how many partitions sync each write because their ISR is on one machine.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor doctor\n  gregor doctor --bootstrap broker-1.example:9092 -o json\n  gregor \
         doctor --wait 60s"
)]
pub struct DoctorArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl DoctorArgs {
    /// Runs the checks, and exits with [`health::exit_code`].
    pub fn run(self) -> Result<ExitCode, CliError> {
        let health = block_on_real(survey(&self.bootstrap.target(Intent::Read)?));
        let others = health.bootstrap.iter().filter(|it| health.brokers.values().all(|one| one.address != it.address));
        let brokers = health.brokers.iter().map(|(id, probe)| row(probe, Some(*id), &health.machines));
        let rows: Vec<_> = others.map(|probe| row(probe, None, &health.machines)).chain(brokers).collect();
        let warnings = health.warnings();
        match self.output {
            OutputFormat::Json => {
                let addresses = output::json_rows(&HEADINGS, &rows);
                let syncing = Vec::from_iter(health.machines.syncing().iter().map(ToString::to_string));
                let details = json!({ "addresses": addresses, "warnings": warnings, "syncing_partitions": syncing });
                health::print_json(&health, details)?;
            }
            OutputFormat::Table => {
                health::print_verdict(&health);
                for warning in warnings {
                    println!("warning: {}", crate::advice::with_connection(warning.to_string()));
                }
                // Otherwise the verdict has named every address.
                if !health.brokers.is_empty() {
                    println!();
                    output::print_rows(self.output, &HEADINGS, &rows)?;
                }
                print_syncs(&health.machines);
            }
        }
        Ok(health::exit_code(&health))
    }
}

/// Takes a survey, and with `--wait` repeats it until the cluster is healthy. An advertised address is blamed only if
/// the controllers still count on its broker after they have had time to notice a failure.
async fn survey(target: &ClusterTarget) -> ClusterHealth {
    let started_at = time::now();
    let mut notice = WaitNotice::default();
    loop {
        let health = Box::pin(health::survey(target, &SurveyScope::Everything, REPORT_TIMEOUT)).await;
        match health.problems().into_iter().next() {
            Some(worst) if target.wait.is_some_and(|wait| started_at.elapsed() < wait) => notice.show(worst.message),
            Some(_) if health.may_have_undetected_failure() && started_at.elapsed() < FAILURE_DETECTION => {}
            Some(_) | None => return health,
        }
        time::sleep(SURVEY_PAUSE).await;
    }
}

fn print_syncs(survey: &MachineSurvey) {
    if !survey.syncs.is_empty() && !survey.machines.is_empty() {
        let syncing = survey.syncing().len();
        let all = output::counted(survey.syncs.len(), "partition");
        println!("\nsyncing each write, with all in-sync replicas on one machine: {syncing} of {all}");
    }
}

fn row(probe: &Probe, broker: Option<BrokerId>, survey: &MachineSurvey) -> Vec<Value> {
    let machine = broker.and_then(|id| survey.machines.get(&id).cloned());
    let result = probe.result.as_ref().map_or_else(ToString::to_string, |_| "ok".to_owned());
    vec![probe.address.as_str().into(), broker.map(|id| id.0).into(), result.into(), machine.into()]
}
