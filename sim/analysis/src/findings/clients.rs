//! Pure. Explains what the clients themselves cause: exceeded quotas, slow processing and open transactions.

use super::{
    Affected, Explainer, Finding, NOTABLE_OUTAGE,
    chain::{Chain, Wait, longest},
    faults::stops_process,
};
use client::IsolationLevel;
use history::outcomes::{Measurements, OutcomeName};
use protocol::{
    api::{self, ApiKey},
    ids::TopicPartition,
    transaction::TransactionResult,
    wording::{counted, seconds},
};
use scenario::{TimeSpan, Workload, WorkloadKind};
use sim::{recording::causes::TransactionSpan, time::SimTime};
use std::ops::Range;
use transactions::decision::{AbortReason, TransactionAction};

impl Explainer<'_> {
    /// Explains the delays of the clients that exceed their `quotas`: producers for the write latency, and else consumers.
    pub(super) fn throttled(&self, outcome: OutcomeName) -> Option<Finding> {
        if !self.scenario.workloads.iter().any(|workload| workload.settings().quotas.are_set()) {
            return None;
        }
        let (key, role) = match outcome {
            OutcomeName::WriteLatency => (api::PRODUCE, "producer"),
            _ => (api::FETCH, "consumer"),
        };
        let throttles = self.causes.throttles.get(&key)?;
        let (first, _) = *throttles.first()?;
        let (last, _) = *throttles.last()?;
        let longest = throttles.iter().map(|(_, time)| *time).max()?;

        let times = counted(throttles.len(), "time");
        let summary = format!("The brokers throttled {role}s {times}, {}.", self.period(first, last));
        let cause = format!("They exceeded their {role}_byte_rate, and had to pause for up to {}.", TimeSpan(longest));
        Some(self.finding(outcome, first, summary, cause))
    }

    /// Returns whether this is a consumer group whose members crash at a poison record.
    pub(super) fn crashes_on_poison(&self, group: &str) -> bool {
        let mut members = self.scenario.group_workloads();
        members.any(|load| load.group() == group && load.poison.crashes_members())
    }

    /// Explains skipped records that the group's client library has counted as consumed.
    pub(super) fn skipped_by_library(&self, skipped: &Affected<'_>) -> Option<String> {
        let group = skipped.group?;
        let offset = skipped.records[0].known_offset()?;
        // After a loss, the library may have passed another record at the same offset.
        if !self.ledger.reads.was_passed(group, skipped.tp, offset) || self.ledger.losses.is_lost(skipped.tp, offset) {
            return None;
        }

        let load = self.scenario.workloads.iter().find(|load| load.kind().joins_group() && load.group() == group)?;
        let options = load.options(self.scenario.cluster.defaults);
        let library = load.library().title();
        let rejected = load.poison().filter(|poison| poison.handling == scenario::PoisonHandling::Reject);
        if rejected.is_some_and(|poison| poison.records.contains(&skipped.records[0].tag.operation)) {
            return Some("With on_poison=reject, the handler skips a record that it cannot process.".into());
        }
        Some(match options.record_handling().attempts_max {
            Some(attempts) => format!("{library} skips a record after its handler has failed {attempts} times."),
            None => format!(
                "With {}, {library} commits a record that it has delivered. The member stopped before it had \
                 processed the record.",
                options.describe("commit.on.delivery")
            ),
        })
    }

    /// Explains the rebalances of a group whose members lost their partitions, and can overrun the poll interval. With
    /// `only`, it must be that group.
    pub(super) fn slow_polls(&self, only: Option<&str>) -> Option<Finding> {
        self.scenario.group_workloads().find_map(|load| {
            let group = load.group();
            let options = load.options(self.scenario.cluster.defaults);
            let is_single = options.record_handling().delivers_single_records;
            let records = if is_single { 1 } else { options.consumer().max_poll_records };
            let allowed = options.group(&group, "").max_poll_interval;
            let limit = options.poll_limit_key()?;
            let longest = Some(load.processing_time.0 * records as u32).filter(|longest| *longest >= allowed)?;
            let losses = self.causes.lost_assignments.get(&group).filter(|_| only.is_none_or(|only| only == group))?;
            if !self.has_overrun(&group) {
                return None;
            }
            let first = *losses.first()?;
            let last = *losses.last()?;
            let times = counted(losses.len(), "time");
            let period = self.period(first, last);
            let summary = format!("Members of group {group} lost their partitions {times}, {period}.");
            let work = if is_single {
                "A record takes".to_owned()
            } else {
                format!("A poll returns up to {}, which can take", counted(records, "record"))
            };
            let cause = format!(
                "{work} {}, but {limit} allows {}. A member that takes longer leaves the group, and cannot commit \
                 what it has processed.",
                TimeSpan(longest),
                TimeSpan(allowed)
            );
            let settings = vec!["max.poll.records".to_owned(), "max.poll.interval.ms".to_owned()];
            Some(Finding { settings, ..self.finding(OutcomeName::Rebalances, first, summary, cause) })
        })
    }

    /// Returns whether a group has removed a member that was too slow, although no fault had hit it.
    fn has_overrun(&self, group: &str) -> bool {
        self.removals_from(group).any(|removal| {
            let mut chain = Chain::default();
            let since = self.add_removal(&mut chain, &removal);
            let Some(host) = self.host_of(removal.member) else { return false };
            since < removal.at && self.fault_of(host, stops_process, since..removal.at).is_none()
        })
    }

    /// Returns the pauses that quotas have imposed on the senders of an API in a period, as one wait.
    pub(super) fn throttle_wait(&self, key: ApiKey, period: &Range<SimTime>) -> Option<Wait> {
        let throttles = self.causes.throttles.get(&key)?.iter();
        let met = Vec::from_iter(throttles.filter(|(at, pause)| *at <= period.end && *at + *pause > period.start));
        let (from, _) = **met.first()?;
        let to = met.iter().map(|(at, pause)| *at + *pause).max()?;
        let pause = met.iter().map(|(_, pause)| *pause).max()?;

        let role = if key == api::PRODUCE { "producer" } else { "consumer" };
        let mut chain = Chain::default();
        chain.event(
            from,
            format!("a broker throttles a {role} for up to {}: it exceeds its {role}_byte_rate", seconds(pause)),
        );
        Some(Wait::new(from, to.min(period.end), chain))
    }

    /// Returns the time at the end of a period in which a consumer processed other records, after all its other `waits`.
    pub(super) fn busy_wait(
        &self,
        host: i32,
        waits: &[Wait],
        period: &Range<SimTime>,
        measured: &Measurements,
    ) -> Option<Wait> {
        let members = self.workload_of(host)?;
        let ends = waits.iter().map(|wait| wait.to).filter(|to| *to + NOTABLE_OUTAGE <= period.end);
        let from = ends.fold(period.start, SimTime::max);
        let processed = measured.delays.reads.iter().map(|(sent_at, delay)| SimTime::from_nanos(sent_at + delay));
        let count = processed.filter(|at| (from..=period.end).contains(at)).count();
        let busy = members.processing_time().0 * count as u32;
        if busy <= period.end.saturating_since(from) / 2 {
            return None;
        }

        let mut chain = Chain::default();
        chain.setting("max.poll.records");
        let reader = match members.kind().joins_group() {
            true => format!("group {}", members.group()),
            false => self.names.name(host),
        };
        let clause = format!(
            "from {}, {reader} is busy: a record takes {}, and a member finishes what it has fetched from one partition \
             before it turns to the next",
            self.time(from),
            members.processing_time()
        );
        chain.remark(from, clause);
        Some(Wait::new(from, period.end, chain))
    }

    /// Returns the times in which an open transaction held back the `read_committed` consumers among `hosts`.
    pub(super) fn transaction_waits(&self, tp: TopicPartition, hosts: &[i32]) -> Vec<Wait> {
        let reads_committed = |load: &Workload| {
            let level = load.options(self.scenario.cluster.defaults).consumer().isolation_level;
            load.kind() == WorkloadKind::Pipeline || level == IsolationLevel::ReadCommitted
        };
        if !hosts.iter().filter_map(|host| self.workload_of(*host)).any(reads_committed) {
            return Vec::new();
        }
        let spans = self.causes.partitions.get(&tp).into_iter().flat_map(|partition| &partition.transactions);
        let long = spans.filter(|span| span.end.is_none_or(|(at, _)| at >= span.from + NOTABLE_OUTAGE));
        long.map(|span| self.transaction_wait(tp, span)).collect()
    }

    fn transaction_wait(&self, tp: TopicPartition, span: &TransactionSpan) -> Wait {
        let to = span.end.map_or(SimTime::NEVER, |(at, _)| at);
        let open = span.from..to;
        let host = self.causes.decisions.producers.get(&span.producer).copied();
        let mut chain = Chain::default();
        let producer = host.map_or_else(|| "a producer".to_owned(), |host| self.names.name(host));
        chain.event(span.from, format!("{producer} opens a transaction in the partition"));
        chain.remark(span.from, "a read_committed consumer gets no record behind an open transaction");

        let mut decisions = self.causes.decisions.transactions.iter();
        let abort = decisions.rfind(|it| it.what.producer.id == span.producer && (span.from..=to).contains(&it.at));
        let ending = match (span.end, abort.map(|decision| decision.what.action)) {
            (Some(_), Some(TransactionAction::Abort(reason))) => {
                if matches!(reason, AbortReason::TimedOut { .. }) {
                    chain.setting("transaction.timeout.ms");
                }
                format!("the coordinator aborts the transaction: {reason}")
            }
            (Some((_, TransactionResult::Commit)), _) => "the transaction commits".to_owned(),
            (Some((_, TransactionResult::Abort)), _) => "the transaction is aborted".to_owned(),
            (None, _) => String::new(),
        };

        // What has held up the producer has kept its transaction open.
        let waits = self.writer_waits(host.as_slice(), tp, &open);
        if let Some(wait) = longest(&waits, &open).filter(|wait| wait.overlap(&open) >= NOTABLE_OUTAGE) {
            chain.include(&wait.chain);
            chain.end_at(to);
        }
        if span.end.is_some() {
            chain.event(to, ending);
        } else {
            chain.remark(to, "the transaction never ends");
        }
        Wait { is_certain: span.end.is_none(), ..Wait::new(span.from, to, chain) }
    }
}
