//! Scalability: the controllers' traffic and the failover time of a simulated cluster, by its number of brokers.
//!
//! One run has an idle period and then one failure after another, with the defaults of `gregor server` and all
//! invariants. Computation takes no virtual time, so the figures show messages, round trips, syncs and timeouts, and not
//! the CPU time of a node.

use crate::{
    recording::traffic::PeriodTraffic,
    run::{self, RunOptions},
};
use scenario::{Scenario, ScenarioError, fault::FaultKind};
use serde::Serialize;
use std::{ops::Range, time::Duration};

/// The partitions that the producer writes to. It reaches each of them soon, however large the cluster is.
const WRITTEN_PARTITIONS: u32 = 3;

/// The periods, in seconds of the timeline. The time between two of them lets the cluster recover.
const IDLE: Range<u64> = 2..8;
const BROKER_CRASH: Range<u64> = 8..10;
const BROKER_RETURN: Range<u64> = 10..14;
const BROKER_ISOLATION: Range<u64> = 14..19;
const CONTROLLER_CRASH: Range<u64> = 27..30;
const DOUBLE_CRASH: Range<u64> = 33..37;

/// The size of a cluster with three dedicated controllers and a replication factor of 3.
#[derive(Clone, Copy, Debug)]
pub struct ClusterSize {
    /// The number of brokers.
    pub brokers: u32,
    /// The number of partitions that each broker leads. It has three times as many replicas.
    pub partitions_per_broker: u32,
}

/// Why a cluster could not be measured.
#[derive(Debug, thiserror::Error)]
pub enum ScaleError {
    /// The simulator does not support the size.
    #[error(transparent)]
    Size(#[from] ScenarioError),
    /// The run failed, with this verdict.
    #[error("{0}")]
    Failed(String),
}

/// The measurements of one cluster.
#[derive(Clone, Debug, Serialize)]
pub struct ScaleRun {
    /// The number of brokers.
    pub brokers: u32,
    /// No fault is in progress.
    pub idle: PeriodTraffic,
    /// A broker's process is killed, so its connections close.
    pub broker_crash: PeriodTraffic,
    /// That broker starts again.
    pub broker_return: PeriodTraffic,
    /// A broker is cut off from all other nodes, and its connections stay open.
    pub broker_isolation: PeriodTraffic,
    /// The active controller's process is killed.
    pub controller_crash: PeriodTraffic,
    /// The processes of the active controller and of a broker are killed at once.
    pub double_crash: PeriodTraffic,
}

/// One number that describes a period.
#[derive(Clone, Copy, Debug)]
pub struct ScaleFigure {
    /// The name of the period.
    pub period: &'static str,
    /// What is measured, with its unit.
    pub name: &'static str,
    /// The value, or `None` for a recovery that outlasted its period.
    pub value: Option<f64>,
}

impl ClusterSize {
    /// Returns the scenario that [`ClusterSize::measure`] runs.
    ///
    /// # Errors
    /// If a scenario cannot have so many or so few brokers or partitions.
    pub fn scenario(self) -> Result<Scenario, ScenarioError> {
        let Self { brokers, partitions_per_broker } = self;
        let unwritten = brokers.saturating_mul(partitions_per_broker).saturating_sub(WRITTEN_PARTITIONS);
        let broker = "leader of orders-0";
        let controller = "active controller";
        let steps = [
            (BROKER_CRASH, FaultKind::Kill, broker),
            (BROKER_ISOLATION, FaultKind::Isolate, broker),
            (CONTROLLER_CRASH, FaultKind::Kill, controller),
            (DOUBLE_CRASH, FaultKind::Kill, controller),
            (DOUBLE_CRASH, FaultKind::Kill, broker),
        ];
        let steps = steps.map(|(Range { start, end }, fault, node)| {
            format!(r#"{{ at = "{start}s", fault = "{fault}", node = "{node}", duration = "{}s" }}"#, end - start)
        });
        let steps = steps.join(", ");
        let duration = DOUBLE_CRASH.end + 1;
        Scenario::parse(&format!(
            r#"
title = "A broker and the active controller fail in a cluster of {brokers} brokers"
duration = "{duration}s"
timeline = [{steps}]
cluster = {{ brokers = {brokers}, controllers = 3, combined = false, defaults = "gregor" }}
workload = [{{ kind = "produce", topic = "orders", rate_per_s = 5 }}]
topic = [
  {{ name = "orders", partitions = {WRITTEN_PARTITIONS}, replicas = 3 }},
  {{ name = "idle", partitions = {unwritten}, replicas = 3 }},
]
"#
        ))
    }

    /// Runs a cluster of this size, in this process.
    ///
    /// # Errors
    /// If the size is invalid, or the run violates an invariant or loses a record.
    pub fn measure(self, seed: u64) -> Result<ScaleRun, ScaleError> {
        let periods = [IDLE, BROKER_CRASH, BROKER_RETURN, BROKER_ISOLATION, CONTROLLER_CRASH, DOUBLE_CRASH];
        let measured_periods = periods.map(|it| Duration::from_secs(it.start)..Duration::from_secs(it.end)).into();
        let outcome = run::run(&self.scenario()?, seed, RunOptions { measured_periods, ..RunOptions::default() });
        if outcome.failure.is_some() {
            return Err(ScaleError::Failed(outcome.verdict()));
        }
        let [idle, broker_crash, broker_return, broker_isolation, controller_crash, double_crash] =
            <[PeriodTraffic; 6]>::try_from(outcome.periods).expect("a run that passed has measured every period");
        let brokers = self.brokers;
        Ok(ScaleRun { brokers, idle, broker_crash, broker_return, broker_isolation, controller_crash, double_crash })
    }
}

impl ScaleRun {
    /// Returns the figures of all periods. Every run has the same ones, in the same order.
    pub fn figures(&self) -> Vec<ScaleFigure> {
        let idle = &self.idle;
        let per_second = |count: u64| count as f64 / idle.seconds;
        let rates = [
            ("Active controller, requests/s", per_second(idle.active_controller.requests)),
            ("Active controller, KB/s", per_second(idle.active_controller.bytes) / 1e3),
            ("Metadata records/s", per_second(idle.metadata_records)),
            ("Between brokers, requests/s", per_second(idle.between_brokers.requests)),
            ("Between brokers, KB/s", per_second(idle.between_brokers.bytes) / 1e3),
            ("Between brokers, connections", idle.broker_connections as f64),
        ];
        let mut figures = rates.map(|(name, value)| ScaleFigure { period: "Idle", name, value: Some(value) }).to_vec();
        let changes = [
            ("Broker crash", &self.broker_crash, self.broker_crash.recovered_after),
            ("Broker return", &self.broker_return, self.broker_return.recovered_after),
            ("Broker isolation", &self.broker_isolation, self.broker_isolation.recovered_after),
            ("Controller crash", &self.controller_crash, self.controller_crash.heartbeats_after),
            ("Controller and broker crash", &self.double_crash, self.double_crash.recovered_after),
        ];
        for (period, measured, seconds) in changes {
            let costs = [
                ("Time to recover, ms", seconds.map(|seconds| seconds * 1e3)),
                ("Controllers, requests", Some(measured.controllers_until_settled.requests as f64)),
                ("Controllers, KB", Some(measured.controllers_until_settled.bytes as f64 / 1e3)),
                ("Metadata records", Some(measured.metadata_records as f64)),
                ("Metadata updates on brokers", Some(measured.metadata_updates as f64)),
            ];
            figures.extend(costs.map(|(name, value)| ScaleFigure { period, name, value }));
        }
        figures
    }
}
