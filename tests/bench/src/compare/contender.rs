//! The cluster of one target, and the cases that it runs. A case that fails is dropped, and the others go on.

use super::{
    cases::{Case, Load},
    measurement::{Measurement, Trial},
};
use crate::{
    cluster::Cluster,
    target::{Program, SetupArgs, Target},
    waiting::{self, progress},
};
use anyhow::{Error, Result};
use serde::Serialize;

const SETTINGS: [&str; 6] = [
    // Deleted topics must leave the disk before the next measurement. Kafka would keep them for a minute.
    "log.segment.delete.delay.ms=250",
    "log.initial.task.delay.ms=0",
    // Kafka visits each partition in each replica fetch, so 50 idle ones would slow the cases without groups down.
    "offsets.topic.num.partitions=3",
    "share.coordinator.state.topic.num.partitions=4",
    "share.coordinator.state.topic.min.isr=1",
    "group.initial.rebalance.delay.ms=0",
];

/// What has gone wrong in a comparison, with a line for each failure.
#[derive(Default, Serialize)]
pub struct Failures(pub Vec<String>);

impl Failures {
    /// Prints and keeps an error. Fails if the program has been interrupted, which is then the cause of the error.
    pub fn record(&mut self, what: &str, error: &Error) -> Result<()> {
        waiting::check_interrupted()?;
        let line = format!("{what} failed: {error:#}");
        progress(&line);
        self.0.push(line);
        Ok(())
    }
}

/// A target in a comparison.
pub struct Contender<'a> {
    setup: &'a SetupArgs,
    pub cluster: Cluster,
    /// The cases that the target can run, and that have not failed.
    pub cases: Vec<&'static Case>,
}

fn start_cluster(setup: &SetupArgs, target: &Target, nodes: usize, purpose: &str, cases: &[&Case]) -> Result<Cluster> {
    let settings = format!(
        "{}\noffsets.topic.replication.factor={nodes}\nshare.coordinator.state.topic.replication.factor={nodes}",
        SETTINGS.join("\n")
    );
    let has_tls = cases.iter().any(|case| case.load == Load::Production);
    Cluster::start_with(setup, target, nodes, purpose, &settings, has_tls)
}

impl<'a> Contender<'a> {
    /// Starts a cluster for the cases.
    pub fn start(setup: &'a SetupArgs, target: &Target, nodes: usize, cases: Vec<&'static Case>) -> Result<Self> {
        let cluster = start_cluster(setup, target, nodes, &format!("compare-{nodes}"), &cases)?;
        Ok(Self { setup, cluster, cases })
    }

    /// Runs a case, if it is one of this target's. Returns nothing if it fails, and an error only after an interrupt.
    pub fn run(
        &mut self,
        case: &Case,
        scale: f64,
        is_counted: bool,
        failures: &mut Failures,
    ) -> Result<Option<Measurement>> {
        if !self.cases.contains(&case) {
            return Ok(None);
        }
        let trial = Trial { cluster: &self.cluster, scale, is_counted };
        let error = match trial.run(case) {
            Ok(measurement) => return Ok(Some(measurement)),
            Err(error) => error,
        };

        let target = self.cluster.target.clone();
        failures.record(&format!("`{}` on {}", case.name, target.name), &error)?;
        self.cases.retain(|other| *other != case);
        // The failure may have broken the cluster. Kafka keeps it all the same, because a new one would be cold.
        if target.program != Program::Kafka {
            let purpose = format!("compare-after-{}", case.name);
            match start_cluster(self.setup, &target, case.nodes, &purpose, &self.cases) {
                Ok(cluster) => self.cluster = cluster,
                Err(error) => failures.record(&format!("Replacing the cluster of {}", target.name), &error)?,
            }
        }
        Ok(None)
    }
}
