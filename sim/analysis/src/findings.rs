//! Pure. Explains the outcomes of a run in sentences: what happened to which records, and why. It gives no advice,
//! which only another run can confirm (`sim/batch/src/advice.rs`).
//!
//! Outages, duplicates and reprocessed records are explained by a chain of the decisions that the run has recorded
//! (`sim/analysis/src/findings/chain.rs`). Where those do not lead to the harm, a finding has the facts and no cause.

mod chain;
mod clients;
mod delays;
mod faults;
mod groups;
mod keys;
mod missed;
mod outages;
mod partitions;
mod repeats;
mod sends;
mod shares;
mod throughput;
mod topics;

use OutcomeName::{
    AbortedReads, DeadLettered, Duplicated, Expired, GivenUp, Lost, Redelivered, Reordered, Skipped, Torn, Unread,
};
use chain::Chain;
use client::PartitionName;
use collections::SortedMap;
use history::{
    event::Application,
    outcomes::{MeasuredRecord, Measurements, OutcomeName},
};
use partitions::state_at;
use protocol::{
    ids::{Offset, TopicPartition},
    wording::{capitalized, plural},
};
use scenario::{AdminOperation, Scenario, fault::FaultKind};
use sim::{
    ledger::Ledger,
    recording::{
        causes::{Acknowledgement, Causes, FaultSpan, Leadership, PartitionCauses, Removal, RemovalCause},
        names::HostNames,
    },
    run::{Finding, MissedScope, OfflinePartition, RunCauses},
    time::{SimTime, in_seconds},
};
use std::{cmp::Reverse, time::Duration};

/// Shorter outages need no explanation.
const NOTABLE_OUTAGE: Duration = Duration::from_secs(1);
/// An outage that ends this soon after an event was ended by it.
const REACTION_TIME: Duration = Duration::from_millis(2_500);

/// Returns the findings of a run. Each missed outcome is explained with the records of its first missed expectation.
pub(crate) fn of_run(scenario: &Scenario, run: &RunCauses) -> Vec<Finding> {
    let RunCauses { ledger, causes, began_at, .. } = run;
    let explain = |scenario: &Scenario, measured, offline| {
        Explainer { scenario, ledger, causes, names: HostNames::of(scenario), began_at: *began_at }
            .findings(measured, offline)
    };
    let mut findings = explain(scenario, &run.measured, &run.offline[..]);
    for MissedScope { name, scope, measured } in &run.missed_scopes {
        let scoped = scope.as_ref().map(|scope| scenario.with_expectations_of(scope));
        let of_scope = explain(scoped.as_ref().unwrap_or(scenario), measured, &[]);
        findings.retain(|finding| finding.outcome != *name);
        findings.extend(of_scope.into_iter().filter(|finding| finding.outcome == *name));
    }
    findings
}

/// What a run's findings are made from.
struct Explainer<'a> {
    pub scenario: &'a Scenario,
    pub ledger: &'a Ledger,
    pub causes: &'a Causes,
    pub names: HostNames,
    /// The start of the timeline.
    pub began_at: SimTime,
}

/// The records of an outcome in the partition that has most of them.
struct Affected<'a> {
    name: PartitionName,
    tp: TopicPartition,
    /// The records, in the order in which they were sent.
    records: Vec<&'a MeasuredRecord>,
    /// The number of records in all partitions.
    count: usize,
    /// All partitions, as `orders-0` or `orders-0 and 2 more partitions`.
    place: String,
    /// The group that missed the first record, unless a consumer without a group did.
    group: Option<&'a str>,
    /// That application, as the subject of a sentence.
    reader: String,
}

/// Completes "while it ...", for a fault that lets a leader go on acknowledging.
fn condition_under(fault: &FaultSpan) -> Option<&'static str> {
    match fault.kind {
        FaultKind::Isolate => Some("was isolated from the other nodes but not from its clients"),
        FaultKind::DataCut
        | FaultKind::Partition
        | FaultKind::OneWayCut
        | FaultKind::Bridge
        | FaultKind::FlappingLink => Some("could not reach other nodes"),
        FaultKind::HeartbeatCut => Some("could not reach the controllers"),
        FaultKind::Clog | FaultKind::SlowLink | FaultKind::NarrowLink | FaultKind::Loss => Some("had a slow link"),
        _ => None,
    }
}

impl Explainer<'_> {
    /// Returns a finding for each outcome that needs an explanation, the most serious first.
    pub fn findings(&self, measured: &Measurements, offline: &[OfflinePartition]) -> Vec<Finding> {
        let of_records = |name| self.of_records(name, measured);
        let all = [
            of_records(Lost),
            self.offline(offline),
            of_records(Torn),
            of_records(AbortedReads),
            of_records(Expired),
            of_records(Skipped),
            of_records(GivenUp),
            of_records(DeadLettered),
            of_records(Unread),
            of_records(Duplicated),
            of_records(Reordered),
            of_records(OutcomeName::ReorderedByKey).filter(|it| self.is_above_limit(it.outcome, measured)),
            of_records(Redelivered),
            self.reprocessed(measured),
            self.too_large(measured.outcomes.acknowledged.unwrap_or(0)),
            self.failed_sends(measured),
            self.slow_polls(None).filter(|_| measured.outcomes.unread == Some(0)).or_else(|| self.rebalances(measured)),
            self.throttled(OutcomeName::WriteLatency),
            self.throttled(OutcomeName::Lag).or_else(|| self.lag(measured)),
            self.few_acknowledged(measured),
            measured.write_outage.as_ref().and_then(|outage| self.outage(OutcomeName::WriteOutage, outage, measured)),
            measured.read_outage.as_ref().and_then(|outage| self.outage(OutcomeName::ReadOutage, outage, measured)),
            self.rebalance_time(measured),
            self.unowned(measured),
            self.latency(OutcomeName::WriteLatency, measured),
            self.latency(OutcomeName::EndToEndLatency, measured),
        ];
        all.into_iter().flatten().filter(|finding| measured.outcomes.get(finding.outcome).is_some()).collect()
    }

    fn is_above_limit(&self, outcome: OutcomeName, measured: &Measurements) -> bool {
        self.scenario.expectation(outcome).max.is_some_and(|max| measured.outcomes.get(outcome) > Some(max))
    }

    /// Returns a finding about one moment, without a partition or a node.
    fn finding(&self, outcome: OutcomeName, at: SimTime, summary: String, cause: String) -> Finding {
        let at_seconds = self.seconds(at);
        Finding {
            outcome,
            summary,
            cause,
            settings: Vec::new(),
            partition: String::new(),
            node: None,
            from_seconds: at_seconds,
            at_seconds,
        }
    }

    /// Converts a virtual time to seconds since the start of the timeline.
    pub fn seconds(&self, at: SimTime) -> f64 {
        in_seconds(at.saturating_since(self.began_at))
    }

    fn time(&self, at: SimTime) -> String {
        format!("{:.1} s", self.seconds(at))
    }

    fn period(&self, from: SimTime, to: SimTime) -> String {
        match (self.time(from), self.time(to)) {
            (from, to) if from == to => format!("at {from}"),
            (from, to) => format!("between {from} and {to}"),
        }
    }

    /// Returns the words for the end of a period, which may never have come.
    fn until(&self, end: SimTime) -> String {
        if end >= SimTime::NEVER { "from then on".to_owned() } else { format!("until {}", self.time(end)) }
    }

    fn affected<'a>(&self, records: &'a [MeasuredRecord]) -> Option<Affected<'a>> {
        let mut partitions: SortedMap<PartitionName, Vec<&MeasuredRecord>> = SortedMap::new();
        for record in records {
            partitions.entry(record.partition.name()).or_default().push(record);
        }
        let others = partitions.len().checked_sub(1)?;
        let (name, mut most) = partitions.into_iter().min_by_key(|(_, records)| Reverse(records.len()))?;
        most.sort_by_key(|record| record.sent_at);
        let place = match others {
            0 => name.to_string(),
            _ => format!("{name} and {others} more {}", plural(others, "partition", "partitions")),
        };
        let tp = self.ledger.metadata.resolve_topic_id(&most[0].partition).by_id();
        let (group, reader) = match &most[0].reader {
            Some(Application::Group(group)) => (Some(group.as_str()), format!("Group {group}")),
            Some(Application::Standalone(number)) => (None, capitalized(&self.scenario.client_name(*number as i32))),
            None => (None, "A consumer".into()),
        };
        Some(Affected { name, tp, records: most, count: records.len(), place, group, reader })
    }

    /// Explains an outcome that counts records or transactions, unless it is 0.
    fn of_records(&self, outcome: OutcomeName, measured: &Measurements) -> Option<Finding> {
        let count = measured.outcomes.get(outcome).filter(|count| *count > 0)? as usize;
        let word = |one, many| plural(count, one, many);
        let records = word("record", "records");
        let (noun, predicate) = match outcome {
            Lost => (word("acknowledged record", "acknowledged records"), word("was lost", "were lost")),
            Torn => (word("transaction", "transactions"), word("is only partly visible", "are only partly visible")),
            AbortedReads => (records, "reached a read_committed consumer without a commit"),
            Expired => (records, word("was deleted before it was read", "were deleted before they were read")),
            Skipped => (records, word("was passed but never processed", "were passed but never processed")),
            Unread => (records, word("was never read", "were never read")),
            GivenUp => (records, word("was given up and never processed", "were given up and never processed")),
            DeadLettered => (records, "went to the dead-letter topic"),
            Redelivered => (word("delivery of a record", "deliveries of records"), "repeated an earlier one"),
            Duplicated => {
                (word("extra copy of a record", "extra copies of records"), word("is in the log", "are in the log"))
            }
            OutcomeName::ReorderedByKey => (
                records,
                word("was processed after a later one with its key", "were processed after later ones with their keys"),
            ),
            _ => (records, word("is behind a later one", "are behind later ones")),
        };
        let summary = |place: &str| format!("{count} {noun}{place} {predicate}.");
        let finding = self.finding(outcome, self.began_at, summary(""), self.why_broken());
        // Only the offsets of a transaction have no record.
        let Some(affected) = self.affected(measured.affected.get(&outcome)?) else { return Some(finding) };
        let first = affected.records[0];
        let finding = Finding {
            summary: summary(&format!(" of {}", affected.place)),
            partition: affected.name.to_string(),
            from_seconds: self.seconds(SimTime::from_nanos(first.sent_at)),
            at_seconds: self.seconds(SimTime::from_nanos(first.acknowledged_at.unwrap_or(first.sent_at))),
            ..finding
        };
        if let Some(finding) = self.of_share_group(&affected, &measured.affected[&outcome], &finding) {
            return Some(finding);
        }
        let is_aborted = || {
            first.transaction.is_some()
                && !self.ledger.losses.has_loss(affected.tp)
                && measured.outcomes.offline == Some(0)
        };
        Some(match outcome {
            Lost if !is_aborted() => self.loss(&affected, finding),
            Expired => self.expiry(&affected, finding, measured),
            Skipped => self.skipped(&affected, finding, measured),
            Unread => Finding { cause: self.why_unread(&affected, measured), ..finding },
            OutcomeName::ReorderedByKey => self.overtaken(&affected, finding, measured),
            Duplicated | Reordered => self.retried(&affected, finding),
            _ => finding,
        })
    }

    /// Explains why transactions did not end as their producers had decided.
    fn why_broken(&self) -> String {
        let cause = if self.ledger.client_transactions.stats().forgiven > 0 {
            "A request that had timed out arrived late, and acted on its producer's next transaction (KAFKA-17754). \
             Before transaction version 2 (KIP-890), a broker cannot tell the two apart."
        } else if !self.ledger.exemption_rules().guarantees_transactions() {
            "The faults destroyed a record or a marker of a transaction, or its state in __transaction_state."
        } else if !self.ledger.guarantees.is_all_durable() {
            "The faults destroyed every copy of a record or an offset of a transaction."
        } else {
            ""
        };
        cause.to_owned()
    }

    fn why_unread(&self, unread: &Affected<'_>, measured: &Measurements) -> String {
        let reader = &unread.reader;
        let record = unread.records[0];
        let is_before = |first: Offset| record.known_offset().is_none_or(|offset| first <= offset);
        if self
            .ledger
            .contents()
            .open_transactions()
            .any(|(tp, open)| tp == unread.tp && is_before(open.first_offset()))
        {
            format!("A transaction that never ends holds back every read_committed consumer. {}", self.why_broken())
        } else if measured.outcomes.offline != Some(0) {
            format!("{reader} cannot continue while its partition or its coordinator is offline.")
        } else if unread.group.is_some_and(|group| self.ledger.exemption_rules().may_lack_position(group, unread.tp)) {
            format!("{reader} had no valid position. With auto.offset.reset=none, it then waits for an operator.")
        } else if unread.group.is_some_and(|group| self.crashes_on_poison(group)) {
            "A member crashes at a poison record. The next one starts from the committed offset, and gets it again."
                .into()
        } else if let Some(Finding { summary, cause, .. }) = unread.group.and_then(|it| self.slow_polls(Some(it))) {
            format!("{summary} {cause}")
        } else {
            format!("{reader} had not caught up long after the producers had stopped.")
        }
    }

    fn loss(&self, lost: &Affected<'_>, finding: Finding) -> Finding {
        let nothing = PartitionCauses::default();
        let partition = self.causes.partitions.get(&lost.tp).unwrap_or(&nothing);
        // Several leaders may have lost records, and each several times. The largest loss is explained.
        let mut losses = SortedMap::<_, Vec<(&MeasuredRecord, &Acknowledgement)>>::new();
        for record in &lost.records {
            let Some(response) = partition.acknowledgement_of(record) else { continue };
            let removal = record.offset.and_then(|offset| partition.removal_after(response, offset));
            losses.entry((response.broker, removal.map(|removal| removal.at))).or_default().push((record, response));
        }
        let Some(((broker, _), acknowledged)) = losses.into_iter().max_by_key(|(_, all)| all.len()) else {
            let first_sent_at = SimTime::from_nanos(lost.records[0].sent_at);
            let last_sent_at = SimTime::from_nanos(lost.records[lost.records.len() - 1].sent_at);
            let period = self.period(first_sent_at, last_sent_at);
            // Without offsets, only the number of lost records is known, but not which were removed on purpose.
            let is_ambiguous = self.ledger.committed.expired_below(lost.tp) > Offset::ZERO
                || self
                    .ledger
                    .compaction
                    .is_any_removed(&self.ledger.metadata.resolve_topic_id(&lost.records[0].partition));
            let sent = first_sent_at..last_sent_at;
            let mut chain = Chain::default();
            if let Some(host) = self.causes.decisions.hosts.get(&lost.records[0].tag.writer).filter(|_| !is_ambiguous) {
                chain.include_steps(&Chain::of_most(&self.writer_waits(&[*host], lost.tp, &sent), &sent));
            }
            let period = if is_ambiguous { "at some time".to_owned() } else { period };
            chain.remark(SimTime::START, format!("they were sent {period} with acks=0, which no broker confirms"));
            return self.caused_by(finding, &chain);
        };
        let (_, first) = acknowledged[0];
        let (record, last) = acknowledged[acknowledged.len() - 1];
        let (_, middle) = acknowledged[acknowledged.len() / 2];
        let removal = record.offset.and_then(|offset| partition.removal_after(last, offset));
        let election = partition.leaderships.iter().find(|change| change.is_unclean && change.at >= first.at);
        // An election after the broker has truncated the records cannot have made it do so.
        let truncated_at = removal.filter(|it| matches!(it.cause, RemovalCause::Truncation(_))).map(|it| it.at);
        let is_later = election.zip(truncated_at).is_some_and(|(election, at)| election.at > at);
        let election = election.filter(|_| !is_later);
        let which = match acknowledged.len() {
            count if count == lost.count => plural(count, "it", "them").to_owned(),
            count if lost.records.len() == lost.count => format!("{count} of them"),
            count => format!("{count} of them, in {},", lost.name),
        };
        let mut cause = format!("Broker {broker} acknowledged {which} {}", self.period(first.at, last.at));
        cause.extend(self.condition_of(lost.tp, middle).map(|condition| format!(", while it {condition}")));
        // A truncation that an election causes is told after that election.
        let follows_election =
            |removal: &&Removal| election.is_some() && matches!(removal.cause, RemovalCause::Truncation(_));
        let own = removal.filter(|removal| !follows_election(removal));
        cause.extend(own.map(|removal| format!(", and {}", self.describe_removal(removal))));
        cause.push('.');
        if let Some(Leadership { at, leader: Some(leader), .. }) = election {
            let was_in_sync = state_at(&partition.leaderships, last.at).is_some_and(|state| state.isr.contains(leader));
            let of_successor = record.offset.and_then(|offset| partition.removal_on(*leader, last.at, offset));
            if !was_in_sync {
                cause += &format!(" Broker {leader} was not in the ISR.");
            } else if let Some(removal) = of_successor.filter(|removal| *leader != broker && removal.at <= *at) {
                cause += &format!(" Broker {leader} {}.", self.describe_removal(removal));
            }
            let at = self.time(*at);
            cause += &match self.ledger.replication().enables_unclean_election(lost.tp) || self.has_manual_election() {
                true => format!(" At {at} an unclean election made broker {leader} the leader, without them."),
                false => {
                    format!(" At {at} no replica was known to be complete, and broker {leader} took over without them.")
                }
            };
        }
        let later = removal.filter(follows_election);
        cause.extend(later.map(|removal| format!(" Broker {broker} {}.", self.describe_removal(removal))));
        let isr = state_at(&partition.leaderships, last.at).map_or(&[][..], |state| &state.isr);
        let mut moves = partition.throttled_moves.iter();
        if let Some(behind) = moves.rfind(|it| it.at <= last.at && !isr.contains(&it.replica) && last.in_sync == 1) {
            cause += &format!(
                " Broker {} was not in sync. A reassignment had added it at {}, under a throttle ({}).",
                behind.replica,
                self.time(behind.at),
                behind.setting
            );
        }
        if self.replicas(lost.tp) == 1 {
            cause.push_str(" There is no other replica.");
        }
        cause.extend(
            (!record.is_acks_all
                && self.replicas(lost.tp) > 1
                && (is_later || self.ledger.guarantees.is_durable(lost.tp)))
            .then_some(" The producer did not wait for the followers."),
        );
        let decisive = match (election, removal) {
            (Some(election), Some(Removal { cause: RemovalCause::Truncation(_), .. }) | None) => {
                Some((election.at, election.leader))
            }
            (_, removal) => removal.map(|removal| (removal.at, Some(removal.broker))),
        };
        let (at, node) = decisive.unwrap_or((last.at, Some(broker)));
        let from_seconds = self.seconds(first.at);
        let at_seconds = self.seconds(at);
        Finding { cause, node: node.map(|id| id.0), from_seconds, at_seconds, ..finding }
    }

    fn has_manual_election(&self) -> bool {
        self.scenario.operations().any(|operation| matches!(operation, AdminOperation::ElectUncleanly(_)))
    }

    fn replicas(&self, tp: TopicPartition) -> usize {
        self.ledger.metadata.image.partition(tp).map_or(0, |state| state.replicas.len())
    }

    /// Completes "while it ...", if the leader was in a special state when it responded.
    fn condition_of(&self, tp: TopicPartition, response: &Acknowledgement) -> Option<&'static str> {
        let is_active = |fault: &&FaultSpan| {
            (fault.from..fault.to).contains(&response.at) && fault.nodes.contains(&response.broker.0)
        };
        let is_alone = response.in_sync == 1 && self.replicas(tp) > 1;
        let under_fault = self.causes.faults.values().filter(is_active).find_map(condition_under);
        is_alone.then_some("was the only in-sync replica").or(under_fault)
    }

    fn describe_removal(&self, removal: &Removal) -> String {
        let at = self.time(removal.at);
        match removal.cause {
            RemovalCause::Truncation(Some(leader)) if leader != removal.broker => {
                format!("truncated them at {at} to follow broker {leader}")
            }
            RemovalCause::Truncation(_) => format!("truncated them at {at}"),
            RemovalCause::PowerLoss => format!("lost power at {at} before it had flushed them"),
            RemovalCause::DiskLoss => format!("lost its disk at {at}"),
            RemovalCause::NodeLoss => format!("was lost for good at {at}"),
            RemovalCause::Corruption => format!("had them corrupted on its disk at {at}"),
        }
    }

    fn offline(&self, offline: &[OfflinePartition]) -> Option<Finding> {
        let first = offline.iter().min_by_key(|partition| self.scenario.topic(&partition.name.topic).is_none())?;
        let summary = match offline.len() - 1 {
            0 => format!("{} stays offline.", first.name),
            more => format!("{} and {more} more {} stay offline.", first.name, plural(more, "partition", "partitions")),
        };
        let changes = self.causes.partitions.get(&first.tp).map(|partition| &partition.leaderships);
        let since = changes.and_then(|changes| changes.last()).map_or(self.began_at, |change| change.at);
        let finding = self.finding(OutcomeName::Offline, since, summary, first.reason.clone());
        Some(Finding { partition: first.name.to_string(), ..finding })
    }
}
