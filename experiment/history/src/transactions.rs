//! Pure. Checks transactions from the client history alone, so it applies to any Kafka cluster. The simulator's
//! invariants and `gregor verify --transactions` both use it.
//!
//! Offsets order the records and one clock orders the events, so nothing is searched: each event costs a few map
//! lookups. Memory grows with the number of transactions; a record is forgotten once it has been read or aborted.
//!
//! A transaction is *visible* once its commit has succeeded, or a consumer has read one of its records or offsets. A
//! commit without a result may or may not become visible. Kafka does not isolate the writes of concurrent transactions
//! from each other, so write cycles (G0) are allowed.
//!
//! Before transaction version 2, a producer keeps its epoch between transactions. A delayed EndTxn can then end the
//! producer's next transaction, and a delayed write can join it (KAFKA-17754). `exemptions.rs` excuses exactly this.

mod anomaly;
mod cycles;
mod exemptions;
mod groups;
mod producers;
mod reads;
pub mod script;

pub use anomaly::{Anomaly, AnomalyKind};

use crate::event::{
    ClientEvent, NamedPartition, PartitionName, ProcessNames, RecordTag, TransactionAction, TransactionEvent,
    TransactionName,
};
use collections::{SortedMap, SortedSet};
use exemptions::LateRequests;
use protocol::{
    ids::{Offset, ProducerId},
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
use serde::Serialize;
use std::{fmt, ops::Range, sync::Arc};

/// Returns whether retention, compaction or a deletion may have removed the record at an offset, or with `None`, any
/// record of the partition.
pub type IsRemoved<'a> = &'a dyn Fn(&NamedPartition, Option<Offset>) -> bool;

/// The position of an event in the history, counted from one.
type Ordinal = u64;

/// What a producer knows about the outcome of its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The producer has neither committed nor aborted. This is final if the producer crashed.
    Open,
    /// The commit has no result yet. This is final if the producer crashed or failed.
    Unknown,
    Committed,
    /// The producer aborted, or its commit was rejected.
    Aborted,
}

struct Transaction {
    producer: ProducerIdAndEpoch,
    version: TransactionVersion,
    outcome: Outcome,
    began_at: Ordinal,
    commit_invoked_at: Ordinal,
    is_visible: bool,
    /// Whether it has no record and no offset. A producer commits such a transaction without a request.
    is_empty: bool,
    /// The destination and acknowledged offset of each record that no consumer has read, by operation number.
    unread: SortedMap<u64, (NamedPartition, Option<Offset>)>,
    /// The number of records that a consumer has read, and the number that the final read has returned.
    seen: usize,
    in_final_read: usize,
    /// The group and the offsets that were sent, until the transaction is visible or aborted.
    offsets: Option<(Arc<str>, SortedMap<PartitionName, Offset>)>,
    /// The client whose producer took over the transactional id before the commit was invoked.
    fenced_by: Option<u32>,
    /// The transactions whose records the client read during this one.
    read_from: Vec<TransactionName>,
    /// The records that a pipeline transformed in this transaction, as runs of consecutive offsets.
    input: Vec<(NamedPartition, Range<Offset>)>,
    late: LateRequests,
}

/// The counts of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TransactionStats {
    /// The transactions that were begun.
    pub transactions: u64,
    /// The transactions whose commit succeeded.
    pub committed: u64,
    /// The transactions that their producer aborted, or could not commit.
    pub aborted: u64,
    /// The records that were sent in transactions.
    pub sent: u64,
    /// The distinct records that `read_committed` consumers received.
    pub read: u64,
    /// The input records of visible pipeline transactions.
    pub processed: u64,
    /// The transactions with an anomaly that KAFKA-17754 explains.
    pub forgiven: u64,
    /// The runs of input that a pipeline processed again after its group's offset had expired.
    #[serde(skip)]
    pub reprocessed: u64,
}

impl TransactionStats {
    /// Returns the number of transactions that are still open, or whose producer crashed or failed.
    pub fn unknown(&self) -> u64 {
        self.transactions - self.committed - self.aborted
    }
}

impl fmt::Display for TransactionStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { transactions, committed, aborted, forgiven, .. } = self;
        let unknown = self.unknown();
        write!(
            f,
            "transactions {transactions}  committed {committed}  aborted {aborted}  unknown {unknown}  \
             forgiven {forgiven}"
        )
    }
}

/// The transactions of all clients, and the anomalies among them.
#[derive(Default)]
pub struct TransactionHistory {
    /// Whether the coordinator may expire a transactional id while its producer is running.
    pub ids_expire: bool,
    /// The names by which the anomalies call the clients.
    pub names: ProcessNames,
    now: Ordinal,
    transactions: SortedMap<TransactionName, Transaction>,
    /// The transaction that each record belongs to, keyed by the first record of the transaction.
    first_records: SortedMap<RecordTag, TransactionName>,
    /// The topics to which transactions have sent records.
    topics: SortedSet<Arc<str>>,
    /// The transaction of each client that has begun and not ended.
    current: SortedMap<u32, TransactionName>,
    producers: producers::Producers,
    reads: reads::Reads,
    groups: groups::Groups,
    exemptions: exemptions::Exemptions,
    has_final_read: bool,
    is_finished: bool,
    stats: TransactionStats,
    anomalies: Vec<Anomaly>,
    reported: SortedSet<(AnomalyKind, TransactionName)>,
}

impl TransactionHistory {
    /// Returns whether no client has used transactions or `read_committed`.
    pub fn is_empty(&self) -> bool {
        self.now == 0
    }

    /// Returns the counts so far.
    pub fn stats(&self) -> TransactionStats {
        self.stats
    }

    /// Returns the anomalies in the order of their discovery, at most one of each kind for a transaction.
    pub fn anomalies(&self) -> &[Anomaly] {
        &self.anomalies
    }

    /// Returns the transaction in which a record was sent, or `None` for a record of another kind of producer.
    pub fn transaction_of(&self, tag: RecordTag) -> Option<TransactionName> {
        let (_, name) = self.first_records.range(..=tag).next_back()?;
        (name.client == tag.writer).then_some(*name)
    }

    /// Returns whether any transaction has sent a record to this topic.
    pub fn writes(&self, topic: &str) -> bool {
        self.topics.contains(topic)
    }

    /// Checks an operation of a transactional client.
    pub fn observe(&mut self, TransactionEvent { client, action }: &TransactionEvent) {
        let client = *client;
        self.now += 1;
        match action {
            TransactionAction::InitInvoked { transactional_id } => self.init_invoked(client, transactional_id),
            TransactionAction::Initialized { producer, unanswered } => self.initialized(client, *producer, *unanswered),
            TransactionAction::Began { number, producer, version, unanswered } => {
                let name = TransactionName { client, number: *number };
                let late = self.late_requests(name, (*producer, *version), *unanswered);
                self.producer_began(name, (*producer, *version), *unanswered);
                self.begin(name, (*producer, *version), late);
            }
            TransactionAction::OffsetsSent { group, offsets } => {
                if let Some(transaction) = self.current_mut(client) {
                    transaction.is_empty = false;
                    transaction.offsets = Some((group.clone(), offsets.clone()));
                }
            }
            TransactionAction::OffsetsOverwritten { group, offsets } => self.overwritten(client, group, offsets),
            TransactionAction::CommitInvoked => {
                let now = self.now;
                let fenced_by = self.fenced_by(client);
                if let Some(transaction) = self.current_mut(client) {
                    transaction.outcome = Outcome::Unknown;
                    transaction.commit_invoked_at = now;
                    transaction.fenced_by = fenced_by;
                }
            }
            TransactionAction::Committed => self.committed(client),
            TransactionAction::CommitRejected { .. } | TransactionAction::AbortInvoked => self.aborted(client),
            TransactionAction::Aborted => drop(self.current.remove(&client)),
            TransactionAction::Failed { error, unanswered } => {
                self.failed(client, error, *unanswered);
                self.current.remove(&client);
            }
            TransactionAction::ReadsCommitted { reader, group } => self.add_reader(client, *reader, group.clone()),
            TransactionAction::OffsetFetchInvoked { group } => self.offset_fetch_invoked(client, group),
            TransactionAction::OffsetsFetched { offsets } => self.offsets_fetched(client, offsets),
            TransactionAction::InputEnded { group, ends } => self.input_ended(group, ends),
            TransactionAction::FinalReadCompleted => self.has_final_read = true,
            TransactionAction::Ended => {}
        }
    }

    /// Checks a send or a poll. Only those of transactional producers and `read_committed` consumers count.
    pub fn observe_record(&mut self, event: &ClientEvent, is_removed: IsRemoved<'_>) {
        match event {
            ClientEvent::SendInvoked { to, tag, .. } => {
                let Some(name) = self.current.get(&tag.writer).copied() else { return };
                if self.transaction_of(*tag) != Some(name) {
                    self.first_records.insert(*tag, name);
                }
                self.topics.insert(to.topic.clone());
                self.stats.sent += 1;
                let transaction = self.transaction_mut(name);
                transaction.is_empty = false;
                transaction.unread.insert(tag.operation, (to.clone(), None));
            }
            ClientEvent::SendAcknowledged { to, tag, offset, .. } => {
                let Some(name) = self.transaction_of(*tag) else { return };
                if let Some(record) = self.transaction_mut(name).unread.get_mut(&tag.operation) {
                    *record = (to.clone(), *offset);
                }
            }
            ClientEvent::Polled { from, offset, tag, reader } => {
                self.polled(*reader, (from, *offset), Some(*tag), is_removed);
            }
            ClientEvent::PolledForeign { from, offset, reader } => {
                self.polled(*reader, (from, *offset), None, is_removed);
            }
            _ => {}
        }
    }

    /// Runs the checks that need the whole history. Records count as missing only after a final read. Later calls do
    /// nothing.
    pub fn finish(&mut self, is_removed: IsRemoved<'_>) {
        if std::mem::replace(&mut self.is_finished, true) {
            return;
        }
        self.check_cycles();
        if self.has_final_read {
            self.check_unread(is_removed);
        }
        self.check_pipelines(is_removed);
    }

    fn transaction_mut(&mut self, name: TransactionName) -> &mut Transaction {
        self.transactions.get_mut(&name).expect("the transaction has begun")
    }

    fn current_mut(&mut self, client: u32) -> Option<&mut Transaction> {
        self.transactions.get_mut(self.current.get(&client)?)
    }

    fn begin(
        &mut self,
        name: TransactionName,
        (producer, version): (ProducerIdAndEpoch, TransactionVersion),
        late: LateRequests,
    ) {
        let transaction = Transaction {
            producer,
            version,
            outcome: Outcome::Open,
            began_at: self.now,
            commit_invoked_at: 0,
            is_visible: false,
            is_empty: true,
            unread: SortedMap::new(),
            seen: 0,
            in_final_read: 0,
            offsets: None,
            fenced_by: None,
            read_from: Vec::new(),
            input: Vec::new(),
            late,
        };
        self.stats.transactions += 1;
        self.transactions.insert(name, transaction);
        self.current.insert(name.client, name);
    }

    fn committed(&mut self, client: u32) {
        let Some(name) = self.current.remove(&client) else { return };
        self.stats.committed += 1;
        self.transaction_mut(name).outcome = Outcome::Committed;
        self.make_visible(name);
    }

    fn aborted(&mut self, client: u32) {
        let Some(name) = self.current.get(&client).copied() else { return };
        let transaction = self.transaction_mut(name);
        if std::mem::replace(&mut transaction.outcome, Outcome::Aborted) == Outcome::Aborted {
            return;
        }
        transaction.unread = SortedMap::new();
        transaction.offsets = None;
        let was_read = std::mem::take(&mut transaction.is_visible);
        self.stats.aborted += 1;
        if was_read && !self.exempt(name, AnomalyKind::AbortedRead) {
            self.report(AnomalyKind::AbortedRead, &[name], format!("{name} was read, but its commit was rejected"));
        }
    }

    /// Checks that a consumer may see something of this transaction. `what` says who saw what.
    fn observed(&mut self, name: TransactionName, observer: u32, what: impl FnOnce() -> String) {
        let (kind, state) = match self.transactions.get(&name).map(|transaction| transaction.outcome) {
            Some(Outcome::Unknown | Outcome::Committed) => return self.make_visible(name),
            Some(Outcome::Open) => (AnomalyKind::UndecidedRead, "its producer has not committed"),
            Some(Outcome::Aborted) => (AnomalyKind::AbortedRead, "its producer aborted"),
            None => return,
        };
        if !self.exempt(name, kind) {
            self.report(kind, &[name], format!("{} {} of {name}, which {state}", self.names.name(observer), what()));
        }
    }

    fn make_visible(&mut self, name: TransactionName) {
        let transaction = self.transaction_mut(name);
        if std::mem::replace(&mut transaction.is_visible, true) {
            return;
        }
        let offsets = transaction.offsets.take();
        let invoked_at = transaction.commit_invoked_at;
        let fenced_by = transaction.fenced_by.filter(|_| !transaction.is_empty);
        let input: i64 = transaction.input.iter().map(|(_, run)| run.end.0 - run.start.0).sum();
        self.stats.processed += input.unsigned_abs();
        if let Some((group, offsets)) = offsets {
            self.groups.advance(&group, &offsets, (name, invoked_at));
        }
        if let Some(client) = fenced_by
            && !self.exempt(name, AnomalyKind::FencedCommit)
        {
            let client = self.names.name(client);
            let message = format!("{name} committed after {client} had taken over its transactional id");
            self.report(AnomalyKind::FencedCommit, &[name], message);
        }
    }

    /// Reports the visible transactions with a record that even the final read did not return.
    fn check_unread(&mut self, is_removed: IsRemoved<'_>) {
        let mut incomplete = Vec::new();
        for (name, transaction) in self.transactions.iter().filter(|(_, transaction)| transaction.is_visible) {
            let mut missing = transaction.unread.iter().filter(|(_, (tp, offset))| !is_removed(tp, *offset));
            let Some((operation, (tp, offset))) = missing.next() else { continue };
            let tag = RecordTag { writer: name.client, operation: *operation };
            let offset = offset.map_or_else(String::new, |offset| format!(" offset {offset}"));
            let record = format!("record {tag} at {tp}{offset} is not ({} missing in total)", 1 + missing.count());
            incomplete.push((*name, transaction.outcome, record));
        }
        for (name, outcome, record) in incomplete {
            let (kind, fact) = match outcome {
                Outcome::Committed => (AnomalyKind::LostCommit, "committed and must be visible"),
                _ => (AnomalyKind::TornTransaction, "is partly visible"),
            };
            if !self.exempt(name, kind) {
                self.report(kind, &[name], format!("{name} {fact}, but its {record}"));
            }
        }
    }

    /// Adds an anomaly, and returns it for further details, unless its first transaction already has one of this kind.
    fn report(&mut self, kind: AnomalyKind, transactions: &[TransactionName], message: String) -> Option<&mut Anomaly> {
        if transactions.first().is_some_and(|name| !self.reported.insert((kind, *name))) {
            return None;
        }
        self.anomalies.push(Anomaly { kind, transactions: transactions.to_vec(), record: None, group: None, message });
        self.anomalies.last_mut()
    }

    /// Returns the producer id of a transaction of this history.
    pub fn producer_of(&self, name: TransactionName) -> ProducerId {
        self.transactions[&name].producer.id
    }

    /// Describes a transaction of this history in one line: its producer, its protocol and its outcome.
    pub fn describe(&self, name: TransactionName) -> String {
        let Transaction { producer, version, outcome, .. } = &self.transactions[&name];
        let outcome = match outcome {
            Outcome::Open => "never ended",
            Outcome::Unknown => "commit without a result",
            Outcome::Committed => "committed",
            Outcome::Aborted => "aborted",
        };
        format!("{name}: {producer}, transaction version {}, {outcome}", version.level())
    }
}
