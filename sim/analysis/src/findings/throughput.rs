//! Pure. Explains why clients wrote or read less than the scenario expects.

use super::{Explainer, Finding, NOTABLE_OUTAGE, chain::Chain};
use client::PartitionName;
use history::outcomes::{Measurements, OutcomeName};
use protocol::{api, ids::PartitionIndex, wording::counted};
use scenario::fault::FaultKind;
use sim::{run::trends::Trends, time::SimTime};
use std::ops::Range;

impl Explainer<'_> {
    fn trends<'a>(&'a self, measured: &'a Measurements) -> Trends<'a> {
        Trends { scenario: self.scenario, causes: self.causes, measured, began_at: self.began_at }
    }

    /// Ends a chain with a remark if a reader cannot keep up.
    pub(super) fn add_growing_lag(&self, chain: &mut Chain, measured: &Measurements) {
        if let Some(reason) = self.trends(measured).why_lag_grows() {
            chain.remark(SimTime::NEVER, format!("the backlog grows because {reason}"));
        }
    }

    /// Adds the changes of the producers' rates that were in effect in a period, and what the readers can process.
    pub(super) fn add_rate_changes(&self, chain: &mut Chain, period: Range<SimTime>) {
        let mut changes = self.faults_in(period.clone()).filter(|fault| fault.kind == FaultKind::ClientRate).peekable();
        if changes.peek().is_none() {
            return;
        }
        for change in changes {
            self.add_fault(chain, change);
            if change.to <= period.end {
                self.add_recovery(chain, change);
            }
        }
        for reader in self.scenario.workloads.iter().filter(|workload| workload.is_slow()) {
            let topics = Vec::from_iter(reader.inputs()).join(" and ");
            let capacity = 1.0 / reader.processing_time().0.as_secs_f64();
            let clause = format!("a consumer of {topics} processes at most {capacity:.1} records a second");
            chain.remark(period.end, format!("{clause}, at {} each", reader.processing_time()));
        }
    }

    /// Explains a wait in a healthy cluster with the full batches that a leader has acknowledged in it, if those are
    /// far more than the producers can have in flight.
    pub(super) fn queue_of_batches(&self, wait: Range<SimTime>) -> Option<Chain> {
        const IN_FLIGHT: &str = "max.in.flight.requests.per.connection";

        let has_fault = self.faults_in(wait.clone()).any(|fault| fault.kind != FaultKind::ClientRate);
        let is_disturbed = has_fault || self.causes.throttles.contains_key(&api::PRODUCE);
        if is_disturbed || wait.end < wait.start + NOTABLE_OUTAGE {
            return None;
        }
        // With several workloads, it is unknown whose record has waited.
        let mut loads = self.scenario.workloads.iter().filter(|load| load.kind().produces());
        let load = loads.next().filter(|_| loads.next().is_none())?;
        let options = load.options(self.scenario.cluster.defaults);
        let producer = options.producer();

        let mut batches = Vec::new();
        for index in 0..self.scenario.topic(load.topic())?.partitions {
            let tp = self.ledger.metadata.resolve_name(&PartitionName::new(load.topic(), PartitionIndex(index)))?;
            let all = self.causes.partitions.get(&tp)?.acknowledgements.iter();
            let own = Vec::from_iter(all.filter(|batch| wait.contains(&batch.at)));
            if own.len() > batches.len() {
                batches = own;
            }
        }
        let ahead = batches.len() / load.clients().max(1) as usize;
        let records = batches.iter().map(|batch| batch.records()).min()?;
        let is_full = (records + 1) * load.record_bytes()? as usize > producer.batch_bytes;
        if !is_full || ahead <= 2 * producer.in_flight_max {
            return None;
        }

        let mut chain = Chain::default();
        chain.setting("batch.size");
        let clause = format!(
            "it queues behind about {ahead} batches, which are full with {} each ({})",
            counted(records, "record"),
            options.describe("batch.size")
        );
        chain.remark(wait.start, clause);
        let clause = format!(
            "a request has one batch for a partition, and a connection has at most {} in flight ({IN_FLIGHT})",
            counted(producer.in_flight_max, "request")
        );
        chain.remark(wait.start, options.in_own_keys(&clause));
        Some(chain)
    }

    /// Explains a lag above its limit.
    pub(super) fn lag(&self, measured: &Measurements) -> Option<Finding> {
        if !self.is_above_limit(OutcomeName::Lag, measured) {
            return None;
        }
        let series = &measured.delays.lag;
        let (peak_ns, peak) = *series.iter().max_by_key(|(_, lag)| *lag)?;
        let caught_up = series.iter().rfind(|(at, lag)| *at < peak_ns && *lag == 0);
        let from = caught_up.map_or(self.began_at, |(at, _)| SimTime::from_nanos(*at));
        let to = SimTime::from_nanos(peak_ns);

        let mut chain = self.main_wait(true, from.min(to)..to, measured);
        self.add_rate_changes(&mut chain, from.min(to)..to);
        self.add_growing_lag(&mut chain, measured);
        let summary = format!("A reader fell behind by {} {}.", counted(peak, "record"), self.period(from, to));
        let finding = self.caused_by(self.finding(OutcomeName::Lag, to, summary, String::new()), &chain);
        Some(Finding { from_seconds: self.seconds(from.min(to)), ..finding })
    }

    /// Explains why fewer records were acknowledged than the scenario states.
    pub(super) fn few_acknowledged(&self, measured: &Measurements) -> Option<Finding> {
        let expected = self.scenario.expect.get(OutcomeName::Acknowledged)?.min?;
        let acknowledged = measured.outcomes.acknowledged.filter(|count| *count < expected)?;
        let failed = measured.outcomes.failed?;

        let mut sentences = Vec::new();
        for load in self.scenario.produce_workloads() {
            if let Some(latency_ms) = measured.outcomes.write_latency_ms.filter(|_| load.waits) {
                let latency = OutcomeName::WriteLatency.format(latency_ms);
                let linger = load.options(self.scenario.cluster.defaults).describe("linger.ms");
                sentences.push(format!(
                    "A producer waits for each result before it sends again, which takes up to {latency} with {linger}."
                ));
            } else {
                sentences.push(format!(
                    "A producer sends at most {} each second.",
                    counted(load.traffic.rate_per_s, "record")
                ));
            }
        }
        sentences.dedup();
        let is_producer = |host: &i32| self.workload_of(*host).is_some_and(|load| load.kind().produces());
        let mut steps = Chain::default();
        for fault in self.causes.faults.values() {
            if fault.kind == FaultKind::ClientRate || (fault.kind.hands_over() && fault.nodes.iter().any(is_producer)) {
                self.add_fault(&mut steps, fault);
            }
        }
        sentences.extend(steps.has_events().then(|| self.sentences(&steps)));

        let summary =
            format!("The producers sent {}, of which {failed} failed.", counted(acknowledged + failed, "record"));
        Some(self.finding(OutcomeName::Acknowledged, self.began_at, summary, sentences.join(" ")))
    }
}
