//! Pure. Explains the records that a producer has written twice or out of order, and those that a group has processed
//! twice.

use super::{
    Affected, Explainer, Finding, NOTABLE_OUTAGE, REACTION_TIME,
    chain::{Chain, SAME_TIME, Wait, longest},
    faults::{ends_process, stops_process},
};
use client::{
    ClientError, PartitionName,
    decision::{ClientDecision, ResetReason},
};
use collections::SortedMap;
use history::outcomes::{Measurements, OutcomeName, Repetition};
use metadata::config::broker_keys;
use protocol::wording::{counted, counted_as, offset_range};
use sim::{recording::causes::decisions::OwnerSpan, time::SimTime};
use std::ops::Range;

impl Explainer<'_> {
    /// Explains duplicated or reordered records with the retry of the first one.
    pub(super) fn retried(&self, affected: &Affected<'_>, finding: Finding) -> Finding {
        let record = affected.records[0];
        if record.input.is_some() {
            let cause = match self.ledger.client_transactions.stats().forgiven {
                0 => {
                    "The committed offsets of the pipeline's group were lost or had expired, so it processed the same \
                      input again."
                        .to_owned()
                }
                _ => self.why_broken(),
            };
            return Finding { cause, ..finding };
        }

        let is_duplicate = finding.outcome == OutcomeName::Duplicated;
        let sent_at = SimTime::from_nanos(record.sent_at);
        let done_at = record.acknowledged_at.map_or(SimTime::NEVER, SimTime::from_nanos);
        let Some(host) = self.causes.decisions.hosts.get(&record.tag.writer).copied() else { return finding };
        let retry = self.decisions_of(host, sent_at..done_at).find_map(|decision| match &decision.what {
            ClientDecision::BatchRetried { partition, cause, may_be_appended, is_idempotent, .. }
                if *partition == affected.name && (*may_be_appended || !is_duplicate) =>
            {
                Some((decision, cause, *is_idempotent))
            }
            _ => None,
        });
        let Some((retry, error, is_idempotent)) = retry else { return finding };

        let mut chain = self.obstacle(host, affected.tp, sent_at..retry.at);
        chain.event(retry.at, self.client_clause(retry));

        if !is_duplicate {
            chain.remark(retry.at, "a later batch is written before it");
        }
        if !is_idempotent {
            chain.setting("enable.idempotence");
            if is_duplicate {
                chain.remark(retry.at, "the log has the first attempt, and the leader cannot recognize the second");
            } else {
                chain.setting("max.in.flight.requests.per.connection");
            }
        } else if self.ledger.setup.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS)
            && !self.ledger.committed.repeated_batches(affected.tp).is_empty()
        {
            chain.setting("producer.id.expiration.ms");
            chain.remark(retry.at, "the leader has forgotten the producer after producer.id.expiration.ms");
        } else if !self.ledger.guarantees.is_durable(affected.tp) {
            chain.remark(retry.at, "the leader has lost the producer's state together with its records");
        }
        if matches!(error, ClientError::Timeout { .. }) {
            chain.setting("request.timeout.ms");
        }
        Finding { at_seconds: self.seconds(retry.at), ..self.caused_by(finding, &chain) }
    }

    /// Explains the largest run of records that one member has processed after another, or again itself.
    pub(super) fn reprocessed(&self, measured: &Measurements) -> Option<Finding> {
        let count = measured.outcomes.reprocessed.filter(|count| *count > 0)?;
        let mut runs = SortedMap::<_, Vec<&Repetition>>::new();
        for repetition in &measured.repetitions {
            let Some((earlier, again)) = self.owners_of(repetition) else { continue };
            runs.entry((&repetition.partition, earlier.from, again.from)).or_default().push(repetition);
        }
        let run = runs.into_values().rev().max_by_key(Vec::len)?;
        let first = run[0];
        let last = run[run.len() - 1];
        let (earlier, again) = self.owners_of(first)?;
        let partition = &first.partition;
        let processed_at = SimTime::from_nanos(first.earlier.at);
        let repeated_at = SimTime::from_nanos(first.again.at);
        let offsets = format!("{} of {partition}", offset_range(first.offset, last.offset));

        let mut chain = Chain::default();
        let period = self.period(processed_at, SimTime::from_nanos(last.earlier.at));
        chain.remark(processed_at, format!("{period}, {} processes {offsets}", self.names.name(earlier.host)));
        let name = self.names.name(again.host);
        if again.from < earlier.from {
            self.add_expulsion(&mut chain, again, again.from..earlier.from);
            if let Some(pause) = self.fault_of(again.host, stops_process, earlier.from..earlier.from) {
                self.add_recovery(&mut chain, pause);
            }
            chain.event(
                repeated_at,
                format!("{name} processes them too, before it notices that it has lost the partition"),
            );
        } else {
            self.add_lost_progress(&mut chain, partition, (earlier, again), processed_at..repeated_at);
            chain.event(repeated_at, format!("{name} starts again at offset {}", first.offset));
        }

        let summary = format!("{} processed again.", counted_as(count, "record was", "records were"));
        let finding =
            self.caused_by(self.finding(OutcomeName::Reprocessed, processed_at, summary, String::new()), &chain);
        Some(Finding { partition: partition.to_string(), at_seconds: self.seconds(repeated_at), ..finding })
    }

    /// Returns the time in a period in which a group processed records of a partition again, instead of new ones.
    pub(super) fn repetition_wait(
        &self,
        group: &str,
        partition: &PartitionName,
        period: &Range<SimTime>,
        measured: &Measurements,
    ) -> Option<Wait> {
        let mut repeated = Vec::new();
        for repetition in measured.repetitions.iter().filter(|repetition| repetition.partition == *partition) {
            let at = SimTime::from_nanos(repetition.again.at);
            if period.contains(&at) && self.owners_of(repetition).is_some_and(|(_, again)| again.group == group) {
                repeated.push((at, repetition));
            }
        }
        let (from, first) = *repeated.iter().min_by_key(|(at, _)| *at)?;
        let to = repeated.iter().map(|(at, _)| *at).max().filter(|to| *to >= from + NOTABLE_OUTAGE)?;

        let mut chain = Chain::default();
        let (earlier, again) = self.owners_of(first)?;
        if earlier.from <= again.from {
            self.add_lost_progress(
                &mut chain,
                partition,
                (earlier, again),
                SimTime::from_nanos(first.earlier.at)..from,
            );
        }
        let records = counted(repeated.len(), "record");
        chain.remark(from, format!("{}, the group processes {records} again", self.period(from, to)));
        Some(Wait::new(from, to, chain))
    }

    /// Returns the ownerships in which a record was polled the time before, and this time.
    fn owners_of(&self, repetition: &Repetition) -> Option<(&OwnerSpan, &OwnerSpan)> {
        let spans = self.causes.decisions.owners.get(&repetition.partition)?;
        let [earlier, again] = [repetition.earlier, repetition.again].map(|processing| {
            spans.iter().rfind(|span| span.reader == processing.reader && span.from.as_nanos() <= processing.at)
        });
        earlier.zip(again)
    }

    /// Explains the last removal of an owner from its group in a period, if there was one.
    fn add_expulsion(&self, chain: &mut Chain, owner: &OwnerSpan, period: Range<SimTime>) {
        let removals = self.removals_from(&owner.group).filter(|removal| period.contains(&removal.at));
        if let Some(removal) = removals.filter(|removal| self.host_of(removal.member) == Some(owner.host)).last() {
            self.add_removal(chain, &removal);
        }
    }

    /// Explains why the second owner has not started behind what the first had processed.
    fn add_lost_progress(
        &self,
        chain: &mut Chain,
        partition: &PartitionName,
        (earlier, again): (&OwnerSpan, &OwnerSpan),
        period: Range<SimTime>,
    ) {
        let is_reset = |decision: &ClientDecision| matches!(decision, ClientDecision::PositionReset { partition: own, .. } if own == partition);
        if let Some(reset) = self.decisions_of(again.host, period.clone()).rfind(|decision| is_reset(&decision.what)) {
            if matches!(reset.what, ClientDecision::PositionReset { reason: ResetReason::NoCommittedOffset, .. }) {
                // The same records are there again, so their topic is the same.
                self.add_missing_offset(chain, (&earlier.group, partition), reset.at, false);
            }
            chain.setting("auto.offset.reset");
            chain.event(reset.at, self.client_clause(reset));
            return;
        }
        let offsets = self.ledger.metadata.offsets_partition(&earlier.group);
        if offsets.is_some_and(|tp| self.ledger.losses.has_loss(tp)) {
            chain.remark(period.start, "in this run, __consumer_offsets also loses committed offsets of the group");
        }

        let name = self.names.name(earlier.host);
        let is_failed_commit = |decision: &ClientDecision| matches!(decision, ClientDecision::CommitFailed { .. });
        let owned = period.start..period.end.min(earlier.to + REACTION_TIME);
        let failed = self.decisions_of(earlier.host, owned).find(|decision| is_failed_commit(&decision.what));
        let crash = self.fault_of(earlier.host, ends_process, earlier.to..earlier.to).filter(|_| !earlier.is_revoked);
        if let Some(failed) = failed {
            chain.event(failed.at, self.client_clause(failed));
        }
        let Some(crash) = crash.filter(|crash| crash.from <= period.end) else {
            self.add_expulsion(chain, earlier, earlier.from..period.end);
            let may_repeat = self.options_of(earlier.host).is_some_and(|options| options.repeats_after_rebalance());
            if may_repeat && earlier.is_revoked && failed.is_none() {
                chain.event(earlier.to, format!("{name} gives up {partition} after a cooperative rebalance"));
                chain.remark(earlier.to, "Java's consumer commits before such a rebalance, but not after it");
            }
            return;
        };

        let uncommitted = period.start..crash.from;
        let waits = self.group_coordinator_waits(&earlier.group, &[earlier.host]);
        let blocked = waits.iter().filter(|wait| wait.to >= crash.from && wait.from <= period.start + SAME_TIME);
        if let Some(wait) = longest(blocked, &uncommitted) {
            let mut outage = wait.chain.clone();
            outage.end_at(crash.from);
            chain.include(&outage);
            self.add_fault(chain, crash);
            chain.remark(crash.from, "it has not been able to commit that progress");
            return;
        }

        self.add_fault(chain, crash);
        let Some(options) = self.options_of(earlier.host) else { return };
        if options.group(&earlier.group, "").auto_commit_interval.is_some() {
            chain.setting("auto.commit.interval.ms");
            let interval = options.describe("auto.commit.interval.ms");
            chain.remark(crash.from, format!("it has not committed that progress yet ({interval})"));
        } else {
            chain.setting("max.poll.records");
            chain.remark(crash.from, "it has not committed that progress yet");
        }
    }
}
