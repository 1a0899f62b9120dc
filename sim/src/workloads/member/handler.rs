//! Passes the records of a poll to the application's handler, as the member's client library does.
//!
//! The handler works in *steps*: one record, or one of each partition if they have handlers of their own. Between two
//! steps, the library may commit, or notice a rebalance or a shutdown. What is left at the end of a poll is the caller's
//! to commit.

use super::{ClientSpec, CommitMode, MemberProcess};
use crate::{
    event::{MemberAction, NamedPartition},
    world::TerminationSignal,
};
use client::ConsumerRecord;
use collections::SortedMap;
use history::clients::{emit_polled, source_of, tag_of};
use protocol::ids::Offset;
use runtime::time;
use scenario::{CommitUnit, PoisonHandling, PoisonRecords, RecordHandling};

type Step<'a> = Vec<&'a ConsumerRecord>;

pub(super) struct Handler {
    handling: RecordHandling,
    termination: TerminationSignal,
    poison: PoisonRecords,
    /// Whether a poison record has ended the process, which then neither commits nor leaves its group.
    pub(super) has_crashed: bool,
    failures: SortedMap<(NamedPartition, Offset), u32>,
}

impl Handler {
    pub(super) fn new(spec: &ClientSpec, poison: PoisonRecords) -> Self {
        Self {
            handling: spec.options.record_handling(),
            termination: spec.signals.termination.clone(),
            poison,
            has_crashed: false,
            failures: SortedMap::new(),
        }
    }

    fn steps<'a>(&self, records: &'a [ConsumerRecord]) -> Vec<Step<'a>> {
        if !self.handling.is_concurrent {
            return records.iter().map(|record| vec![record]).collect();
        }

        let mut steps: Vec<Step<'a>> = Vec::new();
        for of_partition in records.chunk_by(is_same_partition) {
            steps.resize(steps.len().max(of_partition.len()), Vec::new());
            for (step, record) in steps.iter_mut().zip(of_partition) {
                step.push(record);
            }
        }
        steps
    }
}

impl MemberProcess {
    /// Processes the records of one poll. If it stops early, it moves the consumer back to those that are left.
    pub(super) async fn handle(&mut self, records: &[ConsumerRecord]) {
        let steps = self.handler.steps(records);
        let done = self.run_steps(&steps).await;
        for left in steps[done..].iter().flatten().rev() {
            self.consumer.seek(&left.offset_to_commit().0, left.offset);
        }
    }

    /// Returns the number of steps that it has completed.
    async fn run_steps(&mut self, steps: &[Step<'_>]) -> usize {
        let handling = self.handler.handling;
        let mut done = 0;
        let mut done_at = time::now();
        for unit in commit_units(steps, handling.commit_unit) {
            if handling.commits_on_delivery {
                for record in unit.iter().flatten() {
                    self.emit_passed(record);
                }
                if !self.release(unit).await {
                    return done;
                }
            }

            for step in unit {
                if !self.processor.work_on_record(&mut done_at).await || !self.finish(step) {
                    return done;
                }
                done += 1;
                if handling.delivers_single_records
                    && (self.handler.termination.is_received() || !self.consumer.keep_alive())
                {
                    return done;
                }
            }

            if !handling.commits_on_delivery && done < steps.len() && !self.release(unit).await {
                return done;
            }
        }
        done
    }

    /// Records the results of a step. Returns `false` if the handler has failed, and gets the record again.
    fn finish(&mut self, step: &[&ConsumerRecord]) -> bool {
        for record in step {
            let is_poison = tag_of(record).is_some_and(|tag| self.handler.poison.records.contains(&tag.operation));
            if !is_poison {
                emit_polled(record, self.events.member.reader);
                continue;
            }

            let attempts_max = match self.handler.poison.handling {
                PoisonHandling::Release => self.handler.handling.attempts_max.expect("the workload was validated"),
                PoisonHandling::Reject => 1,
                PoisonHandling::Crash => {
                    self.handler.has_crashed = true;
                    return false;
                }
            };
            let failures = self.handler.failures.entry((source_of(record), record.offset)).or_default();
            *failures += 1;
            if *failures < attempts_max {
                return false;
            }
            self.emit_passed(record);
        }
        true
    }

    /// Commits the records of these steps, or leaves them to auto-commit. Returns `false` if the commit fails.
    async fn release(&self, steps: &[Step<'_>]) -> bool {
        let mut offsets = SortedMap::new();
        for record in steps.iter().flatten() {
            self.consumer.store_offset(record);
            let (partition, offset) = record.offset_to_commit();
            offsets.insert(partition, offset);
        }
        self.commits == CommitMode::Auto || self.commit_offsets(offsets, CommitMode::Sync).await
    }

    fn emit_passed(&self, record: &ConsumerRecord) {
        self.events.emit(|| MemberAction::Passed { from: source_of(record), offset: record.offset });
    }
}

/// Groups the steps whose records are committed together.
fn commit_units<'a, 'r>(steps: &'a [Step<'r>], unit: CommitUnit) -> Vec<&'a [Step<'r>]> {
    let units = steps.chunk_by(|one, next| match unit {
        CommitUnit::Poll => true,
        CommitUnit::Partition => is_same_partition(one[0], next[0]),
        CommitUnit::Record => false,
    });
    units.collect()
}

fn is_same_partition(one: &ConsumerRecord, other: &ConsumerRecord) -> bool {
    one.topic == other.topic && one.partition == other.partition
}
