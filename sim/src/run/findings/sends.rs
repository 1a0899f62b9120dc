//! Pure. Explains the sends that have failed.

use super::{Explainer, Finding};
use crate::{event::RejectionCause, recording::causes::FailedSend, time::SimTime};
use client::producer::UnreachableLeader;
use history::outcomes::{Measurements, OutcomeName};
use protocol::wording::{counted, counted_as};
use scenario::{ClientOptions, Workload, fault::FaultKind};
use std::time::Duration;

/// The sends of a process that is killed end within this time of the kill.
const KILL_TIME: Duration = Duration::from_millis(1);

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
        let waits_for_leader = options.producer().rules.unreachable == UnreachableLeader::Wait;
        if waits_for_leader && !self.is_above_limit(OutcomeName::Failed, measured) {
            return None;
        }

        let first = failures.first()?;
        let period = self.period(first.at, failures.last()?.at);
        let summary = format!("{} to {topic} failed {period}.", counted(failures.len(), "send"));
        Some(self.finding(OutcomeName::Failed, first.at, summary, self.why_failed(first, writer, &options)))
    }

    fn why_failed(&self, send: &FailedSend, writer: &Workload, options: &ClientOptions) -> String {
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
        if producer.rules.unreachable != UnreachableLeader::Wait {
            sentences.push(format!(
                "{} gives up after {}, and each attempt to reach a failed leader counts.",
                writer.library().title(),
                options.describe("retries")
            ));
        }
        if producer.rules.leader_lookup_timeout.is_some() {
            sentences.push("It also gives up if the partition has no leader.".into());
        }
        sentences.join(" ")
    }

    fn is_client_killed(&self, at: SimTime) -> bool {
        let mut kills = self.causes.faults.values().filter(|fault| fault.kind == FaultKind::ClientKill);
        kills.any(|fault| fault.from.abs_diff(at) <= KILL_TIME)
    }
}
