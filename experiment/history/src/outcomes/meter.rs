//! Pure. Measures the outcomes of a run from its client history. All times are in nanoseconds.

use super::{
    AbandonedTopic, CompletedRebalance, DelaySeries, Fate, Fates, FinalLog, JoiningMember, Outage, OutcomeName,
    Outcomes, RebalanceSpan, Repetition, Scope, Tally, WaitingClient, delays, key_order,
    log::FinalPartition,
    offsets::LikelyOffsets,
    outages::WriteWaits,
    ownership::{self, OwnerPeriods, ProducedPartitions},
    reads::{AwaitedRecord, PartitionProgress, Readers},
    rebalance_times,
    tombstones::KeyHistories,
    topics::{self, Logs, TopicChanges},
    transactions::MeasuredTransaction,
};
use crate::event::{
    Application, ClientEvent, CommitValue, MemberAction, MemberEvent, NamedPartition, PartitionName, ReaderAction,
    ReaderEvent, RecordKey, RecordTag, ShareAction, ShareClientEvent, TopicAction, TopicEvent, TransactionAction,
    TransactionEvent, TransactionName,
};
use collections::{SortedMap, SortedSet};
use protocol::ids::Offset;
use std::{any::Any, sync::Arc};

/// One record and the result of its send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeasuredRecord {
    /// The producer and its operation number.
    pub tag: RecordTag,
    /// The destination partition.
    pub partition: NamedPartition,
    /// The offset in the acknowledgement. `acks=0` has none.
    pub offset: Option<Offset>,
    /// When the application sent the record.
    pub sent_at: u64,
    /// When the send succeeded.
    pub acknowledged_at: Option<u64>,
    /// Whether it was acknowledged with `acks=all`.
    pub is_acks_all: bool,
    /// For the output of a pipeline: the offset and the tag of its input.
    pub input: Option<(Offset, RecordTag)>,
    /// The transaction in which it was sent.
    pub transaction: Option<TransactionName>,
    /// In [`Measurements::affected`]: the application that did not get the record.
    pub reader: Option<Application>,
    /// When the application could rely on the record: at the acknowledgement, or at the commit of its transaction.
    pub(super) promised_at: Option<u64>,
    pub(super) key: Option<RecordKey>,
    /// The offset at which a consumer last received it.
    pub(super) polled_offset: Option<Offset>,
    /// If a `read_committed` consumer has received it: whether that was before its producer called commit.
    pub(super) was_read_early: Option<bool>,
    pub(super) is_in_committed_read: bool,
}

impl MeasuredRecord {
    /// Returns the offset from the acknowledgement, or else from a consumer.
    pub fn known_offset(&self) -> Option<Offset> {
        self.offset.or(self.polled_offset)
    }

    /// Returns whether it is promised, or else not known to be hidden from `read_committed` consumers.
    fn is_visible(&self) -> bool {
        self.promised_at.is_some() || self.transaction.is_none() || self.was_read_early.is_some()
    }
}

pub(super) type Records = SortedMap<RecordTag, MeasuredRecord>;

/// The outcomes of a run, and the records and times behind them.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// The outcomes, except `offline` and `leader_changes`, which the history does not show.
    pub outcomes: Outcomes,
    /// The outcomes of the topics and groups that have expectations of their own. The caller adds them.
    pub scoped: Vec<(Scope, Outcomes)>,
    /// The accounting, if the run has completed its final read.
    pub fates: Option<Fates>,
    /// The record behind each count of an outcome. The offsets of a transaction have none.
    pub affected: SortedMap<OutcomeName, Vec<MeasuredRecord>>,
    /// The records that consumer groups have processed again.
    pub repetitions: Vec<Repetition>,
    /// The longest write outage.
    pub write_outage: Option<Outage>,
    /// The longest read outage.
    pub read_outage: Option<Outage>,
    /// The time of each acknowledgement, in ascending order.
    pub acknowledged_at: Vec<u64>,
    /// The time at which any application first received each record, in ascending order.
    pub consumed_at: Vec<u64>,
    /// The latencies and the lag over time.
    pub delays: DelaySeries,
    /// Who owned which partition when, for each group whose members have reported assignments.
    pub owners: SortedMap<String, OwnerPeriods>,
    /// The rebalances that each of those groups has completed.
    pub rebalances: SortedMap<String, Vec<CompletedRebalance>>,
    /// The topics that a group has stopped reading. No outcome of its readers has the records after that.
    pub abandoned: SortedSet<AbandonedTopic>,
    /// The members that still waited for their partitions when the run ended.
    pub joining: Vec<JoiningMember>,
    /// The longest rebalance, or one that began in the timeline and had not ended when the members stopped.
    pub longest_rebalance: Option<RebalanceSpan>,
    /// For each record of `reordered_by_key`: a later one with its key that was processed first.
    pub overtaken_by: SortedMap<RecordTag, MeasuredRecord>,
    /// A topic whose growth moved no key during the timeline, so that the run does not show what that does.
    pub unnoticed_growth: Option<String>,
}

impl Measurements {
    /// Returns how many of the records that an outcome counts are in at least one of these scopes.
    pub fn count_in(&self, name: OutcomeName, scopes: &[Scope]) -> u64 {
        let records = self.affected.get(&name).into_iter().flatten();
        records.filter(|record| scopes.iter().any(|scope| scope.has_record(record))).count() as u64
    }

    /// Takes the records of [`Self::count_in`] out of the outcome.
    pub fn leave_out(&mut self, name: OutcomeName, scopes: &[Scope]) {
        let count = self.count_in(name, scopes);
        self.outcomes.set(name, self.outcomes.get(name).map(|all| all - count));
        if let Some(records) = self.affected.get_mut(&name) {
            records.retain(|record| !scopes.iter().any(|scope| scope.has_record(record)));
        }
    }

    fn count(&mut self, name: OutcomeName, record: Option<&MeasuredRecord>, reader: Option<&Application>) {
        self.outcomes.set(name, Some(self.outcomes.get(name).unwrap_or(0) + 1));
        let record = record.map(|record| MeasuredRecord { reader: reader.cloned(), ..record.clone() });
        self.affected.entry(name).or_default().extend(record);
    }
}

/// Collects the client history of a run.
#[derive(Clone, Debug, Default)]
pub struct OutcomeMeter {
    records: Records,
    sends: Tally,
    sends_by_topic: SortedMap<Arc<str>, Tally>,
    /// The records that consumers have received: all, and those of the final drain.
    polled: u64,
    drained: u64,
    transactions: SortedMap<TransactionName, MeasuredTransaction>,
    /// The transaction that each producer began last.
    current: SortedMap<u32, TransactionName>,
    /// The group whose offsets each client is fetching.
    fetching: SortedMap<u32, Arc<str>>,
    /// The process of each `read_committed` consumer. Only the consumer of a pipeline has another id.
    committed_readers: SortedMap<u32, u32>,
    /// The input for which each pipeline member sends its next record.
    inputs: SortedMap<u32, (Offset, RecordTag)>,
    waits: WriteWaits,
    /// When the timeline began, or the first record was sent if that is earlier. Until then the groups are forming.
    began_at: Option<u64>,
    ended_at: Option<u64>,
    last_send_at: u64,
    last_event_at: u64,
    readers: Readers,
    /// The share group and the record of each redelivery.
    redeliveries: Vec<(Application, RecordTag)>,
    log: SortedMap<PartitionName, FinalPartition>,
    topics: TopicChanges,
    /// The topics to which a step adds partitions, each with the earliest time of that step.
    growths: Vec<(String, u64)>,
    rebalances: Option<Vec<RebalanceSpan>>,
}

impl OutcomeMeter {
    /// Records when the timeline begins. Its producers may start later.
    pub fn begin_timeline(&mut self, at: u64) {
        self.began_at = Some(self.began_at.map_or(at, |known| known.min(at)));
    }

    /// Records that the timeline has ended. The members that its faults have stopped now start again.
    pub fn end_timeline(&mut self, at: u64) {
        self.ended_at = Some(at);
        for reads in self.readers.applications.values_mut() {
            reads.ownership.end_timeline();
        }
    }

    /// Records that a step is to add partitions to a topic, not before this time.
    pub fn expect_growth(&mut self, topic: &str, at: u64) {
        self.growths.push((topic.to_owned(), at));
    }

    /// Records all rebalances of the `group` workloads, in order of time, once their members have stopped.
    pub fn set_rebalances(&mut self, spans: Vec<RebalanceSpan>) {
        self.rebalances = Some(spans);
    }

    /// Records an event, if it belongs to the client history.
    pub fn observe(&mut self, at: u64, event: &dyn Any) {
        if let Some(event) = event.downcast_ref() {
            self.observe_client(at, event);
        } else if let Some(event) = event.downcast_ref() {
            self.observe_member(at, event);
        } else if let Some(event) = event.downcast_ref() {
            self.observe_transaction(at, event);
        } else if let Some(event) = event.downcast_ref() {
            self.observe_reader(at, event);
        } else if let Some(event) = event.downcast_ref() {
            self.observe_share(at, event);
        } else if let Some(event) = event.downcast_ref() {
            self.observe_topic(at, event);
        }
    }

    fn observe_topic(&mut self, at: u64, TopicEvent { topic, action }: &TopicEvent) {
        match action {
            TopicAction::CreateInvoked => self.topics.create(at, topic),
            TopicAction::Deleted(topic_id) => self.topics.delete(at, (topic, *topic_id), &mut self.log),
        }
        for reads in self.readers.applications.values_mut() {
            reads.ownership.set_exists(topic, *action == TopicAction::CreateInvoked);
        }
    }

    /// Returns how many records all consumers have received.
    pub fn records_polled(&self) -> u64 {
        self.polled
    }

    /// Returns whether any producer has sent its record with this number to a topic.
    pub fn has_sent(&self, topic: &str, number: u64) -> bool {
        self.records.values().any(|record| record.tag.operation == number && *record.partition.topic == *topic)
    }

    /// Returns the counts of the sends and the polls in one line.
    pub fn summary(&self) -> String {
        let [acknowledged, rejected, unknown] =
            [Fate::Acknowledged, Fate::Failed, Fate::WithoutResult].map(|fate| self.sends.count(fate));
        let sent = self.sends.total;
        let polled = self.polled - self.drained;
        let drained = self.drained;
        format!(
            "sent {sent}  acknowledged {acknowledged}  rejected {rejected}  unknown {unknown}  polled {polled}  \
             drained {drained}"
        )
    }

    fn observe_client(&mut self, at: u64, event: &ClientEvent) {
        self.last_event_at = at;
        match event {
            ClientEvent::SendInvoked { to, tag, keyed, .. } if tag.writer < RecordTag::DRAIN_WRITER => {
                self.sent(at, to, *tag, *keyed);
            }
            ClientEvent::SendAcknowledged { to, tag, offset, safe } => {
                let Some(record) = self.records.get_mut(tag) else { return };
                record.partition = to.clone();
                record.offset = *offset;
                record.acknowledged_at = Some(at);
                record.is_acks_all = *safe;
                if record.transaction.is_none() {
                    record.promised_at = Some(at);
                }
                self.completed(at, *tag, Fate::Acknowledged);
            }
            ClientEvent::SendRejected { tag, .. } => self.completed(at, *tag, Fate::Failed),
            ClientEvent::SendUnknown { tag, .. } => self.completed(at, *tag, Fate::WithoutResult),
            ClientEvent::Polled { from, offset, tag, reader } => self.polled(at, *reader, (from, *offset), *tag),
            ClientEvent::PolledForeign { from, offset, reader: ClientEvent::DRAIN } => {
                self.log.entry(from.name()).or_default().polled(from, *offset, None);
            }
            _ => {}
        }
    }

    fn sent(&mut self, at: u64, to: &NamedPartition, tag: RecordTag, key: Option<RecordKey>) {
        if let Some(transaction) = self.current_mut(tag.writer) {
            transaction.records.push(tag);
        }
        let record = MeasuredRecord {
            tag,
            partition: to.clone(),
            offset: None,
            sent_at: at,
            acknowledged_at: None,
            is_acks_all: false,
            input: self.inputs.remove(&tag.writer),
            transaction: self.current.get(&tag.writer).copied(),
            reader: None,
            promised_at: None,
            key,
            polled_offset: None,
            was_read_early: None,
            is_in_committed_read: false,
        };
        self.records.insert(tag, record);
        self.sends.add(None);
        self.sends_by_topic.entry(to.topic.clone()).or_default().add(None);
        self.begin_timeline(at);
        self.last_send_at = at;
        self.waits.sent(at, tag.writer, to.name());
    }

    fn completed(&mut self, at: u64, tag: RecordTag, fate: Fate) {
        let Some(record) = self.records.get(&tag) else { return };
        self.sends.add_fate(fate);
        self.sends_by_topic.entry(record.partition.topic.clone()).or_default().add_fate(fate);
        self.waits.completed(at, tag.writer, &record.partition.name(), fate == Fate::Acknowledged);
        // A send that fails after the call to abort may only have been cancelled.
        let is_open = record.transaction.is_some_and(|name| self.transactions[&name].result.is_none());
        if is_open && fate != Fate::Acknowledged {
            self.transaction_failed(at, tag.writer);
        }
    }

    /// Leaves out the members of a pipeline, which may have no input to try again. Their stall is a read outage.
    fn transaction_failed(&mut self, at: u64, client: u32) {
        if !self.readers.ids.contains_key(&client) {
            self.waits.transaction_failed(at, client);
        }
    }

    fn polled(&mut self, at: u64, reader: u32, (from, offset): (&NamedPartition, Offset), tag: RecordTag) {
        self.polled += 1;
        self.drained += u64::from(reader == ClientEvent::DRAIN);
        let process = self.committed_readers.get(&reader).copied();
        if let Some(record) = self.records.get_mut(&tag) {
            record.polled_offset = Some(offset);
            if reader < ClientEvent::COMMITTED_DRAIN {
                let deleted = self.topics.polls_of(from);
                deleted
                    .unwrap_or_else(|| &mut self.log.entry(from.name()).or_default().earlier_polls)
                    .insert(offset, tag);
            }
            record.is_in_committed_read |= reader == ClientEvent::COMMITTED_DRAIN;
            if let Some(name) = process.and(record.transaction) {
                record.was_read_early.get_or_insert(self.transactions[&name].result.is_none());
            }
        }
        match process.filter(|process| *process != reader) {
            _ if reader == ClientEvent::DRAIN => {
                self.log.entry(from.name()).or_default().polled(from, offset, Some(tag))
            }
            // A pipeline has processed a record once the output for it is visible.
            Some(pipeline) => drop(self.inputs.insert(pipeline, (offset, tag))),
            None => self.readers.process(at, reader, (&from.name(), offset), tag),
        }
    }

    fn observe_reader(&mut self, at: u64, ReaderEvent { application, action }: &ReaderEvent) {
        // If all partitions are offline, no final read shows how long the readers have waited.
        self.last_event_at = at;
        match action {
            ReaderAction::Reached(ends) if *application == Application::Standalone(ClientEvent::COMMITTED_DRAIN) => {
                for (partition, end) in ends {
                    self.log.entry(partition.clone()).or_default().committed_end = Some(*end);
                }
                return;
            }
            ReaderAction::Started { process, .. } => drop(self.readers.ids.insert(*process, application.clone())),
            _ => {}
        }
        self.readers.applications.entry(application.clone()).or_default().observe(at, action);
    }

    fn observe_member(&mut self, at: u64, MemberEvent { member, action }: &MemberEvent) {
        self.readers.ids.entry(member.reader).or_insert_with(|| Application::Group(member.group.clone()));
        let Some(reads) = self.readers.of(member.reader) else { return };
        reads.rebalances.observe(at, action, self.began_at.is_some_and(|began_at| began_at <= at));
        reads.ownership.observe(at, member, action);
        match action {
            MemberAction::Assigned { partitions, .. } => {
                reads.topics.extend(partitions.iter().map(|partition| partition.topic.to_string()));
            }
            MemberAction::CommitInvoked { offsets, .. } => {
                for (partition, (offset, _)) in offsets.iter() {
                    reads.of(partition).reached(at, *offset);
                }
            }
            _ => {}
        }
    }

    fn observe_share(&mut self, at: u64, ShareClientEvent { group, action, .. }: &ShareClientEvent) {
        let application = Application::Group(group.to_string());
        let Some((reads, tp)) = self.readers.applications.get_mut(&application).zip(action.partition()) else { return };
        let reads = reads.of(&tp);
        match (action, action.delivery().and_then(|delivery| self.records.get_mut(&delivery.tag?))) {
            (ShareAction::Delivered(delivery), Some(record)) => {
                self.polled += 1;
                record.polled_offset = Some(delivery.offset);
                self.log.entry(tp).or_default().earlier_polls.insert(delivery.offset, record.tag);
                if let Some(name) = record.transaction.filter(|_| delivery.is_read_committed) {
                    record.was_read_early.get_or_insert(self.transactions[&name].result.is_none());
                }
                if !reads.share.delivered.insert((record.tag, delivery.offset)) || delivery.delivery_count > 1 {
                    self.redeliveries.push((application, record.tag));
                }
            }
            (ShareAction::Processed(delivery), Some(record)) => {
                self.readers.reprocessed += u64::from(reads.process_in_any_order(at, delivery.offset, record.tag));
            }
            (ShareAction::Failed(_), Some(record)) => reads.fail(at, record.tag),
            (ShareAction::DeadLetterRead(_, offset, tag), _) => _ = reads.share.dead_letters.insert((*offset, *tag)),
            _ => {}
        }
    }

    fn current_mut(&mut self, client: u32) -> Option<&mut MeasuredTransaction> {
        self.transactions.get_mut(self.current.get(&client)?)
    }

    fn observe_transaction(&mut self, at: u64, TransactionEvent { client, action }: &TransactionEvent) {
        use TransactionAction::*;
        let client = *client;
        let has_records = self.current_mut(client).is_some_and(|own| !own.records.is_empty());
        match action {
            InitInvoked { .. } | OffsetsSent { .. } | CommitInvoked | AbortInvoked => {
                self.waits.coordinator_called(at, client)
            }
            CommitRejected { .. } | Failed { .. } => self.transaction_failed(at, client),
            Committed if has_records => self.waits.coordinator_wait_ended(at, client),
            Initialized { .. } | Committed | Aborted => self.waits.coordinator_responded(at, client),
            Ended => self.waits.coordinator_wait_ended(at, client),
            _ => {}
        }
        match (action, self.current.get(&client).and_then(|name| self.transactions.get_mut(name))) {
            (InitInvoked { .. }, _) => self.waits.replaced(client),
            (Began { number, .. }, _) => {
                let name = TransactionName { client, number: *number };
                self.transactions.insert(name, MeasuredTransaction::default());
                self.current.insert(client, name);
            }
            (OffsetsSent { group, offsets }, Some(own)) => own.offsets = Some((group.clone(), offsets.clone())),
            (CommitInvoked, Some(own)) => own.result = Some(Fate::WithoutResult),
            (CommitRejected { .. } | AbortInvoked, Some(own)) => own.result = Some(Fate::Aborted),
            (Committed, Some(own)) => {
                own.result = Some(Fate::Committed);
                for tag in &own.records {
                    self.records.entry(*tag).and_modify(|record| record.promised_at = Some(at));
                }
            }
            (ReadsCommitted { reader, .. }, _) => drop(self.committed_readers.insert(*reader, client)),
            (OffsetFetchInvoked { group }, _) => drop(self.fetching.insert(client, group.clone())),
            (OffsetsFetched { offsets }, _) => self.offsets_fetched(at, client, offsets),
            _ => {}
        }
    }

    fn offsets_fetched(&mut self, at: u64, client: u32, fetched: &SortedMap<PartitionName, Option<CommitValue>>) {
        let group = self.fetching.remove(&client);
        if let Some(own) = self.current_mut(client).filter(|own| own.result == Some(Fate::Committed))
            && let Some((_, sent)) = own.offsets.take_if(|(to, _)| Some(&*to) == group.as_ref())
        {
            let is_older = |value: &Option<CommitValue>, sent| value.as_ref().is_none_or(|(offset, _)| *offset < sent);
            own.are_offsets_missing =
                sent.iter().any(|(partition, sent)| fetched.get(partition).is_some_and(|value| is_older(value, *sent)));
        }
        for (partition, (offset, metadata)) in fetched.iter().filter_map(|(tp, value)| Some((tp, value.as_ref()?))) {
            if let Some(reads) = self.readers.of(client) {
                reads.of(partition).reached(at, *offset);
            }
            if let Some(sender) = TransactionName::parse(metadata).and_then(|name| self.transactions.get_mut(&name)) {
                sender.are_offsets_visible = true;
                sender.were_offsets_read_early |= sender.result.is_none();
            }
        }
    }

    /// Returns the outcomes. Without `final_log`, the run ended before its final read, and the outcomes that depend on
    /// the logs are `None`.
    pub fn finish(&self, final_log: Option<&FinalLog<'_>>) -> Measurements {
        self.measure(self.with_pipelines(), self.waits.longest(None, self.last_event_at), final_log)
    }

    /// Like [`Self::finish`], for one topic or one group. The outcomes that the scope lacks are `None`.
    pub fn finish_in(&self, scope: &Scope, final_log: Option<&FinalLog<'_>>) -> Measurements {
        let mut readers = self.with_pipelines();
        readers.retain(scope);
        let topic = matches!(scope, Scope::Topic(_)).then_some(scope.name());
        let has_topic = |name: &str| match topic {
            Some(topic) => name == topic,
            None => readers.applications.values().any(|reads| reads.topics.contains(name)),
        };

        let mut part = self.clone();
        part.records.retain(|_, record| has_topic(&record.partition.topic));
        part.log.retain(|tp, _| has_topic(&tp.topic));
        part.redeliveries
            .retain(|(group, tag)| readers.applications.contains_key(group) && part.records.contains_key(tag));
        part.sends = topic.and_then(|topic| part.sends_by_topic.remove(topic)).unwrap_or_default();
        part.transactions.clear();

        let write_outage = topic.and_then(|topic| self.waits.longest(Some(topic), self.last_event_at));
        let mut measured = part.measure(readers, write_outage, final_log);
        for name in OutcomeName::ALL.into_iter().filter(|name| !scope.has(*name)) {
            measured.outcomes.set(name, None);
            measured.affected.remove(&name);
        }
        measured
    }

    fn measure(
        &self,
        readers: Readers,
        write_outage: Option<Outage>,
        final_log: Option<&FinalLog<'_>>,
    ) -> Measurements {
        let mut acknowledged_at: Vec<u64> = self.records.values().filter_map(|record| record.acknowledged_at).collect();
        acknowledged_at.sort_unstable();
        let latency =
            |record: &MeasuredRecord| Some((record.sent_at, record.promised_at?.saturating_sub(record.sent_at)));
        let mut delays =
            DelaySeries { writes: self.records.values().filter_map(latency).collect(), ..Default::default() };
        delays.writes.sort_unstable();
        let outcomes = Outcomes {
            write_latency_ms: delays::p99_ms(&delays.writes),
            rebalances: Some(readers.applications.values().map(|reads| reads.rebalances.completed.len() as u64).sum()),
            acknowledged: Some(self.sends.count(Fate::Acknowledged)),
            failed: Some(self.sends.count(Fate::Failed) + self.sends.count(Fate::WithoutResult)),
            write_outage_ms: Some(Outage::millis(write_outage.as_ref())),
            redelivered: Some(0),
            reprocessed: Some(readers.reprocessed),
            ..Outcomes::default()
        };
        let consumed_at = readers.consumed_at();
        let mut all =
            Measurements { outcomes, write_outage, acknowledged_at, consumed_at, delays, ..Measurements::default() };
        all.repetitions = readers.repetitions();
        for (group, tag) in &self.redeliveries {
            all.count(OutcomeName::Redelivered, self.records.get(tag), Some(group));
        }
        self.follow_owners(&readers, final_log.is_some(), &mut all);
        let Some(final_log) = final_log else { return all };
        let counted = OutcomeName::ALL.into_iter().filter(|name| name.is_harm() && *name != OutcomeName::Offline);
        for name in counted {
            all.outcomes.set(name, Some(0));
        }
        let partitions = self.topics.logs(&self.records, &self.log);
        let mut in_log = SortedMap::new();
        for ((name, deleted_at), records) in &partitions {
            match deleted_at {
                Some(_) => topics::judge_deleted(records, &mut in_log),
                None => self.log.get(name).unwrap_or(&FinalPartition::default()).judge(records, final_log, &mut in_log),
            }
        }
        self.time_rebalances(&readers, &mut all);
        self.count_key_order(&readers, &mut all);
        let reads = self.count_reads(&readers, &partitions, (&in_log, final_log), &mut all);
        let records = self.count_records(&in_log, &mut all);
        let transactions = self.count_transactions(&in_log, &mut all);
        self.count_copies(final_log, &mut all);
        all.outcomes.read_outage_ms = Some(Outage::millis(all.read_outage.as_ref()));
        all.delays.reads.sort_unstable();
        all.outcomes.end_to_end_latency_ms = delays::p99_ms(&all.delays.reads);
        all.outcomes.lag = Some(delays::largest(&all.delays.lag));
        all.fates = Some(Fates { sends: self.sends.clone(), records, reads, transactions });
        all
    }

    /// Adds the owners of each group's partitions, and their outcomes if the run `is_complete`.
    fn follow_owners(&self, readers: &Readers, is_complete: bool, all: &mut Measurements) {
        let mut first_sends = SortedMap::<PartitionName, u64>::new();
        for record in self.records.values().filter(|record| record.acknowledged_at.is_some()) {
            let first = first_sends.entry(record.partition.name()).or_insert(record.sent_at);
            *first = record.sent_at.min(*first);
        }
        let began_at = self.began_at.unwrap_or(self.last_event_at);
        let produced = ProducedPartitions { began_at, first_sends };

        let mut groups = Vec::new();
        for (application, reads) in &readers.applications {
            let Application::Group(group) = application else { continue };
            let mut periods = reads.ownership.periods(&produced, self.last_event_at);
            self.topics.remove_absences(&mut periods, &self.records);
            if !periods.is_empty() {
                groups.push((&reads.ownership, group));
                all.owners.insert(group.clone(), periods);
                all.rebalances.insert(group.clone(), reads.rebalances.completed.clone());
                all.joining.extend(reads.ownership.joining(group, began_at));
            }
        }
        if is_complete {
            let groups = Vec::from_iter(groups.into_iter().map(|(ownership, group)| (ownership, &all.owners[group])));
            ownership::measure(&groups, began_at, &mut all.outcomes);
        }
    }

    fn time_rebalances(&self, readers: &Readers, all: &mut Measurements) {
        let Some(known) = &self.rebalances else { return };
        let mut spans = Vec::new();
        for (application, reads) in &readers.applications {
            let Application::Group(group) = application else { continue };
            let stopped_at = reads.stopped_at.unwrap_or(u64::MAX);
            spans.extend(rebalance_times::of_group(known, group, self.began_at.unwrap_or(0), stopped_at));
        }
        // A member that returns only because its fault ends with the timeline is no part of the scenario.
        spans.retain(|span| span.to.is_some() || self.ended_at.is_none_or(|ended_at| span.from < ended_at));
        let length = |span: &RebalanceSpan| span.to.map(|to| to - span.from);
        all.longest_rebalance = spans.into_iter().max_by_key(|span| length(span).unwrap_or(u64::MAX));
        all.outcomes.rebalance_time_ms =
            all.longest_rebalance.as_ref().map_or(Some(0), length).map(|it| it / 1_000_000);
    }

    fn count_key_order(&self, readers: &Readers, all: &mut Measurements) {
        // A transactional client chooses partitions regardless of its keys, and so does a producer after the timeline.
        let is_placed_by_key = |record: &&MeasuredRecord| {
            record.key.is_some() && record.transaction.is_none() && self.ended_at.is_none_or(|at| record.sent_at < at)
        };
        let mut read_topics = SortedSet::new();
        for (application, reads) in &readers.applications {
            let processed = reads.order.iter().filter_map(|tag| self.records.get(tag));
            let processed = Vec::from_iter(processed.filter(is_placed_by_key));
            read_topics.extend(processed.iter().map(|record| &*record.partition.topic));
            for (record, later) in key_order::overtaken(&processed) {
                all.count(OutcomeName::ReorderedByKey, Some(record), Some(application));
                all.overtaken_by.entry(record.tag).or_insert_with(|| later.clone());
            }
        }

        let is_unnoticed = |(topic, at): &&(String, u64)| {
            let sent = self.records.values().filter(|record| *record.partition.topic == **topic);
            read_topics.contains(topic.as_str())
                && key_order::is_growth_unnoticed(&Vec::from_iter(sent.filter(is_placed_by_key)), *at)
        };
        all.unnoticed_growth = self.growths.iter().find(is_unnoticed).map(|(topic, _)| topic.clone());
        if !read_topics.is_empty() && all.unnoticed_growth.is_none() {
            all.outcomes.reordered_by_key.get_or_insert(0);
        }
    }

    /// Returns the reads, including the input of each visible output of a pipeline.
    fn with_pipelines(&self) -> Readers {
        let mut readers = self.readers.clone();
        let mut outputs: Vec<&MeasuredRecord> = self.records.values().filter(|record| record.is_visible()).collect();
        outputs.sort_by_key(|output| output.promised_at.unwrap_or(output.sent_at));
        for (output, (offset, tag)) in outputs.into_iter().filter_map(|output| Some((output, output.input?))) {
            let Some(input) = self.records.get(&tag) else { continue };
            let at = output.promised_at.unwrap_or(output.sent_at);
            readers.process(at, output.tag.writer, (&input.partition.name(), offset), tag);
        }
        readers
    }

    /// Counts the fates of the promised records in the log. It must follow [`Self::count_reads`].
    fn count_records(&self, in_log: &SortedMap<RecordTag, Fate>, all: &mut Measurements) -> Tally {
        let mut tally = Tally::default();
        let unread = all.affected.get(&OutcomeName::Unread).into_iter().flatten();
        let unread: SortedSet<RecordTag> = unread.map(|record| record.tag).collect();
        for record in self.records.values().filter(|record| record.promised_at.is_some()) {
            let fate = in_log.get(&record.tag).copied();
            tally.add(fate);
            match fate {
                Some(Fate::Lost) => all.count(OutcomeName::Lost, Some(record), None),
                // The harm is the same whether or not the scenario has a consumer that waits for the record.
                Some(Fate::Blocked) if !unread.contains(&record.tag) => {
                    all.count(OutcomeName::Unread, Some(record), None)
                }
                _ => {}
            }
        }
        tally
    }

    /// Counts the fates of the records for each application, and measures how long they waited for it.
    fn count_reads(
        &self,
        readers: &Readers,
        partitions: &Logs<'_>,
        (in_log, final_log): (&SortedMap<RecordTag, Fate>, &FinalLog<'_>),
        all: &mut Measurements,
    ) -> Tally {
        let mut tally = Tally::default();
        let nothing = PartitionProgress::default();
        for (application, reader) in &readers.applications {
            let client = WaitingClient::Reader(application.clone());
            let mut waits = Vec::new();
            let own_logs = partitions.iter().filter(|((name, _), _)| reader.topics.contains(&*name.topic));
            for ((name, deleted_at), records) in own_logs {
                let reads = reader.partitions.get(name).unwrap_or(&nothing);
                let created_at = self.topics.created_at(&name.topic, *deleted_at);
                let has_waited = created_at.is_some_and(|at| reader.was_subscribed(&name.topic, at));
                let joined_at = reader.joined_at(&name.topic).filter(|_| !has_waited);
                let start = reader.subscribed_at(&name.topic);
                let gone_at = deleted_at.unwrap_or(u64::MAX);
                let log_end = self.log.get(name).filter(|_| deleted_at.is_none()).and_then(|log| log.end);
                let offsets = LikelyOffsets::of_removed(records, in_log, log_end);
                let keys = KeyHistories::of(records, (&offsets, in_log), &reads.processed);
                let mut awaited = Vec::new();
                let mut end = self.last_send_at;
                for record in records {
                    let in_log = in_log[&record.tag];
                    let is_passed = in_log == Fate::Present && reads.passed_at(record).is_some();
                    if record.promised_at.is_none() && !is_passed {
                        continue;
                    }
                    let offset = offsets.get(record);
                    let removed_at =
                        offset.and_then(|it| (final_log.deleted_at)(&record.partition, it)).or(*deleted_at);
                    let fate = match gone_at < start {
                        true => Some(Fate::BeforeStart),
                        false => reader.fate((reads, joined_at), (record, in_log, removed_at), &keys),
                    };
                    tally.add(fate);
                    match fate {
                        Some(Fate::Skipped) => all.count(OutcomeName::Skipped, Some(record), Some(application)),
                        Some(Fate::Expired) => all.count(OutcomeName::Expired, Some(record), Some(application)),
                        Some(Fate::GivenUp) => all.count(OutcomeName::GivenUp, Some(record), Some(application)),
                        Some(Fate::DeadLettered) => {
                            all.count(OutcomeName::DeadLettered, Some(record), Some(application))
                        }
                        Some(Fate::ReaderGone) => all.abandoned.extend(readers.abandoned(application, &name.topic)),
                        Some(Fate::Unread) => {
                            // The reader still waits for the record after the producers have stopped.
                            end = self.last_event_at;
                            all.count(OutcomeName::Unread, Some(record), Some(application));
                        }
                        _ => {}
                    }
                    let is_processed = reads.processed.contains_key(&record.tag);
                    // Compaction does not undo the wait for a backlog.
                    let superseded_from = record.promised_at.filter(|_| fate == Some(Fate::Superseded));
                    let superseded_until = superseded_from.and_then(|at| reads.superseded_until(offset, at.max(start)));
                    let waited_until = match (fate, superseded_until) {
                        _ if is_processed => reads.processed[&record.tag],
                        (Some(Fate::Skipped | Fate::Expired | Fate::Unread), _) => {
                            reads.missed_at(offset).unwrap_or(self.last_event_at).min(gone_at)
                        }
                        (_, Some(at)) => at.min(gone_at),
                        _ => {
                            if reads.share.failed.contains(&record.tag) {
                                awaited.push(AwaitedRecord { record, offset, until: None });
                            }
                            continue;
                        }
                    };
                    let expired_at = removed_at.filter(|_| fate == Some(Fate::Expired) && in_log == Fate::Deleted);
                    awaited.push(AwaitedRecord { record, offset, until: expired_at.or(superseded_until) });
                    // A late reader lags only from its start, and not behind a history that has expired or is obsolete.
                    let is_history = expired_at.or(superseded_from).is_some_and(|at| at < start);
                    waits.extend(record.promised_at.filter(|_| !is_history).map(|at| (at.max(start), waited_until)));
                    if is_processed || fate == Some(Fate::Unread) {
                        all.delays.reads.push((record.sent_at, waited_until.saturating_sub(record.sent_at)));
                    }
                }
                reads.time_waits(&client, name, &awaited, (start, end, gone_at), &mut all.read_outage);
            }
            all.delays.add_reader(&waits);
        }
        tally
    }

    /// Counts the fates of the transactions, and the aborted reads.
    fn count_transactions(&self, in_log: &SortedMap<RecordTag, Fate>, all: &mut Measurements) -> Tally {
        let mut tally = Tally::default();
        for transaction in self.transactions.values() {
            let (fate, example) = transaction.fate(&self.records, in_log);
            tally.add(Some(fate));
            if fate == Fate::Torn {
                all.count(OutcomeName::Torn, example, None);
            }
            for record in transaction.records.iter().map(|tag| &self.records[tag]) {
                if record.was_read_early.is_some_and(|is_early| transaction.is_aborted_read(is_early)) {
                    all.count(OutcomeName::AbortedReads, Some(record), None);
                }
            }
            if transaction.are_offsets_visible && transaction.is_aborted_read(transaction.were_offsets_read_early) {
                all.count(OutcomeName::AbortedReads, None, None);
            }
        }
        tally
    }

    /// Counts the duplicated and the reordered records.
    fn count_copies(&self, final_log: &FinalLog<'_>, all: &mut Measurements) {
        let mut seen = SortedSet::new();
        let existing = self.log.values().map(|partition| partition.copies(&self.records, final_log));
        for copies in self.topics.copies(&self.records).chain(existing) {
            let mut latest: SortedMap<u32, u64> = SortedMap::new();
            for record in copies {
                let latest = latest.entry(record.tag.writer).or_default();
                if !seen.insert(record.tag) {
                    all.count(OutcomeName::Duplicated, Some(record), None);
                } else if record.tag.operation < *latest {
                    all.count(OutcomeName::Reordered, Some(record), None);
                }
                *latest = record.tag.operation.max(*latest);
            }
        }
        let mut processed = SortedSet::new();
        for output in self.records.values().filter(|record| record.is_visible()) {
            if output.input.is_some_and(|input| !processed.insert((self.readers.ids.get(&output.tag.writer), input))) {
                all.count(OutcomeName::Duplicated, Some(output), None);
            }
        }
    }
}
