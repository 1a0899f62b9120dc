//! Pure. Explains the sends that have failed.

use super::{
    Explainer, Finding,
    chain::{Chain, SAME_TIME, longest},
};
use client::{
    decision::{BatchFailure, ClientDecision},
    producer::UnreachableLeader,
};
use history::outcomes::{Measurements, OutcomeName};
use protocol::{
    ids::TopicPartition,
    wording::{counted, counted_as},
};
use scenario::{ClientOptions, fault::FaultKind};
use sim::{event::RejectionCause, recording::causes::FailedSend, time::SimTime};
use std::{ops::Range, time::Duration};

/// A send ends within this time of the decision to give it up, or of the kill of its process.
const REPORT_TIME: Duration = Duration::from_millis(1);

impl Explainer<'_> {
    /// Explains the sends that failed for their size, or with them why too few records were `acknowledged`.
    pub(super) fn too_large(&self, acknowledged: u64) -> Option<Finding> {
        let all = &self.causes.too_large;
        let ((first, partition, error), (last, ..)) = all.first().zip(all.last())?;
        let records = counted_as(all.len(), "record was", "records were");
        let summary = format!("{records} rejected as too large, {}.", self.period(*first, *last));
        let mut cause = format!("The first, for {partition}, was {}.", error.message.trim_end_matches('.'));
        match self.own_size_limit(error.cause) {
            Some(limit) => cause += &format!(" The producer itself refused it, because of {limit}."),
            None => cause += " The leader refused it.",
        }

        let is_enough = self.scenario.expectation(OutcomeName::Acknowledged).min.is_none_or(|min| acknowledged >= min);
        let outcome = if is_enough { OutcomeName::Failed } else { OutcomeName::Acknowledged };
        let finding = self.finding(outcome, *first, summary, cause);
        Some(Finding { partition: partition.clone(), ..finding })
    }

    /// Returns the producer's setting that a record has exceeded, as `KEY=VALUE`.
    fn own_size_limit(&self, cause: RejectionCause) -> Option<String> {
        for workload in self.scenario.workloads.iter().filter(|workload| workload.kind().produces()) {
            let options = workload.options(self.scenario.cluster.defaults);
            let producer = options.producer();
            for (setting, limit) in
                [("max.request.size", producer.request_bytes), ("buffer.memory", producer.buffer_bytes)]
            {
                if cause == RejectionCause::OverProducerLimit(limit) {
                    return Some(options.describe(setting));
                }
            }
        }
        None
    }

    /// Explains the other failed sends, of the topic that has most of them.
    pub(super) fn failed_sends(&self, measured: &Measurements) -> Option<Finding> {
        let (topic, failures) = self.causes.failed_sends.iter().max_by_key(|(_, failures)| failures.len())?;
        let mut writers = self.scenario.workloads.iter().filter(|workload| workload.kind().produces());
        let writer = writers.find(|workload| workload.topics().any(|written| written == topic.as_str()))?;
        let options = writer.options(self.scenario.cluster.defaults);
        let first = failures.first()?;
        let period = self.period(first.at, failures.last()?.at);
        let summary = format!("{} to {topic} failed {period}.", counted(failures.len(), "send"));
        let finding = self.finding(OutcomeName::Failed, first.at, summary, String::new());

        let rules = options.producer().rules;
        let waits_for_leader = rules.unreachable == UnreachableLeader::Wait;
        let mut chain = match self.abandoned_batch(topic, first.at) {
            Some(chain) => chain,
            None if waits_for_leader && !self.is_above_limit(OutcomeName::Failed, measured) => return None,
            None => return Some(Finding { cause: self.why_failed(first, &options), ..finding }),
        };
        if !waits_for_leader {
            let library = writer.library().title();
            let retries = options.describe("retries");
            let clause = format!("with {library}, each attempt to reach a failed leader counts towards {retries}");
            chain.remark(SimTime::NEVER, clause);
        }
        if rules.leader_lookup_timeout.is_some() {
            chain.remark(SimTime::NEVER, "it also gives up if the partition has no leader");
        }
        Some(self.caused_by(finding, &chain))
    }

    /// Returns why a producer has given up a batch for a topic at a time, if one has.
    fn abandoned_batch(&self, topic: &str, at: SimTime) -> Option<Chain> {
        let mut decisions = self.causes.decisions.clients.iter().filter(|one| one.at.abs_diff(at) <= REPORT_TIME);
        let (decision, partition, reason) = decisions.find_map(|decision| match &decision.what {
            ClientDecision::BatchFailed { partition, reason, .. } if *partition.topic == *topic => {
                Some((decision, partition, reason))
            }
            _ => None,
        })?;
        let tp = self.partition_at(partition, decision.at)?;
        let obstacle = |waited| self.obstacle(decision.host, tp, decision.at.saturating_sub(waited)..decision.at);

        let mut chain = match reason {
            BatchFailure::DeliveryTimeout(timeout) => obstacle(*timeout),
            BatchFailure::RetriesExhausted { .. } => obstacle(SAME_TIME),
            // No wait makes an error fatal.
            BatchFailure::Fatal(_) => Chain::default(),
        };
        chain.event(decision.at, self.client_clause(decision));
        if let Some(key) = decision.what.setting() {
            chain.setting(key);
        }
        Some(chain)
    }

    /// Returns the steps that were keeping a producer from writing to a partition when its `attempt` failed.
    pub(super) fn obstacle(&self, host: i32, tp: TopicPartition, attempt: Range<SimTime>) -> Chain {
        let failed_at = attempt.end;
        let attempt = attempt.start..failed_at + SAME_TIME;
        let mut waits = self.writer_waits(&[host], tp, &attempt);
        waits.retain(|wait| wait.from <= failed_at && wait.to + SAME_TIME >= failed_at && wait.chain.has_events());

        let mut chain = Chain::default();
        // A second fault can end the attempt that the first one has held up.
        let newest = waits.iter().find(|wait| wait.from + SAME_TIME >= failed_at);
        for wait in longest(&waits, &attempt).into_iter().chain(newest) {
            chain.include_steps(&wait.chain);
        }
        chain.end_at(failed_at);
        chain
    }

    fn why_failed(&self, send: &FailedSend, options: &ClientOptions) -> String {
        let producer = options.producer();
        let mut sentences = Vec::new();
        match &send.error {
            None if self.is_client_killed(send.at) => {
                return "The producer's process was killed while they waited in its buffer, or for a response.".into();
            }
            Some(error) if error.cause == RejectionCause::BufferFull => {
                let mut limits = options.describe("buffer.memory");
                if producer.buffer_records_max.is_some() {
                    limits = format!("{} and {limits}", options.describe("buffer.records"));
                }
                return format!("The producer's buffer was full. It is limited by {limits}.");
            }
            Some(error) => sentences.push(format!("The first was {}.", error.message.trim_end_matches('.'))),
            None => sentences.push("The producer gave up the first without knowing whether it was written.".into()),
        }

        if let Some((at, code)) = send.last_produce_error
            && send.error.as_ref().is_none_or(|error| error.cause != RejectionCause::Code(code))
        {
            sentences.push(format!("The last error from a broker was {}, at {}.", code.name(), self.time(at)));
        }
        sentences.join(" ")
    }

    fn is_client_killed(&self, at: SimTime) -> bool {
        let mut kills = self.causes.faults.values().filter(|fault| fault.kind == FaultKind::ClientKill);
        kills.any(|fault| fault.from.abs_diff(at) <= REPORT_TIME)
    }
}
