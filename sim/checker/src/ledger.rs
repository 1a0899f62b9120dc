//! Pure. The simulator's model of the cluster, built from events alone. Invariants read it; it never queries a broker.
//! All invariants share one ledger, so that each event is applied once.
//!
//! The ledger is made of *subjects*. Each owns one part of the state and answers the questions about that part, as in
//! `ledger.committed.true_high_watermark(tp)`. No subject refers to the ledger.
//!
//! | Subject | What it knows |
//! |---|---|
//! | [`RunSetup`] | What the scenario has configured |
//! | [`MetadataHistory`] | The cluster metadata, now and earlier, and how much of it each node has |
//! | [`VoterChanges`] | Which controllers are joining or leaving the quorum |
//! | [`RaftHistory`] | Which members the Raft log lists, and how much of it each controller has |
//! | [`Nodes`] | Which nodes run, and the log and the role of each [`Replica`] |
//! | [`ServedRequests`] | Which requests the nodes are handling, and which one has caused the latest event |
//! | [`CommittedLogs`] | Which batches are committed, and which were deleted |
//! | [`WrittenBatches`] | The size of each batch, and the timestamps of its records |
//! | [`StoredObjects`] | What the object store of tiered storage has, and when it had faults |
//! | [`Compactions`] | What log compaction has removed or rewritten |
//! | [`MinIsrHistory`] | How many copies an acknowledged record must have had |
//! | [`Mirrors`] | Which topics get their records from another one |
//! | [`GroupLogs`], [`TransactionLogs`] | What the coordinators have written |
//! | [`ShareHistory`] | What the leaders of share partitions have loaded and written |
//! | [`FaultHistory`] | Which faults were injected, and which are in progress |
//! | [`Health`] | Since when each node has been undisturbed |
//! | [`ClockHistory`] | How wrong each clock has been |
//! | [`CorruptReplicas`] | Which batches have flipped bits |
//! | [`Guarantees`] | Which partitions may lose committed records |
//! | [`Losses`] | Which committed batches they have lost |
//! | [`ExemptionLog`] | How often a failed check was excused, and why |
//! | [`ChangeCounter`] | How many ISR changes, elections and rebalances the invariants have seen |
//! | [`ChangeJournal`] | Which partitions have changed lately |
//! | [`SentRecords`], [`GroupReads`] | What producers have sent, and what groups have read |
//! | [`TransactionHistory`] | The transactions as their clients saw them |
//! | [`ClientSessions`] | What the requests of clients say about group members |
//! | [`AccessHistory`] | Who was permitted what, and when |
//!
//! [`Ledger::apply`], in `routing`, passes each event to the subjects that it concerns.
//!
//! A question that needs several subjects is asked of a view, as in `ledger.availability().writable_since(tp)`. The
//! views are in `questions`, and have no state.
//!
//! | View | What it answers |
//! |---|---|
//! | [`ReplicationView`] | Which replicas can a partition rely on, and by which rules does it elect a leader? |
//! | [`ConfigView`] | Which value does a config key have on a node, and which values has it had? |
//! | [`LogContents`] | What must a consumer or a coordinator find in a log? |
//! | [`ServedLog`] | Where does the log of one replica start and end for its readers? |
//! | [`Availability`] | Since when has a partition, or the quorum, been able to serve? |
//! | [`UndisturbedTime`] | For how long has some work had the parties that it needs? All deadlines run by it. |
//! | [`ExemptionRules`] | Does a loss of data explain what a client has seen? |
//! | [`FaultBudget`] | Can the cluster take one more fault without losing records? |
//!
//! [`Ledger::has_lost`] says which [`Entity`] has lost which [`Guarantee`].

use crate::time::SimTime;
use history::transactions::TransactionHistory;

mod access;
mod batches;
mod changes;
mod clocks;
mod committed;
mod compaction;
mod coordinators;
mod corruption;
mod entity;
mod exemptions;
mod faults;
mod groups;
mod guarantees;
mod health;
mod journal;
mod locations;
mod losses;
mod metadata;
mod min_isr;
mod mirrors;
mod nodes;
mod objects;
mod questions;
mod quorum;
mod raft;
mod reads;
mod replica;
mod requests;
mod routing;
mod sent;
mod sessions;
mod setup;
mod shares;
mod transactions;
mod written;

pub use access::{AccessHistory, SentRequest};
pub use batches::{Batch, Batches};
pub use changes::{ChangeCounter, ChangeCounts};
pub use clocks::{ClockError, ClockHistory};
pub use committed::{CommittedLog, CommittedLogs};
pub use compaction::{CompactionHistory, Compactions};
pub use coordinators::{TransactionLogs, TransactionTransition, is_in_progress};
pub use corruption::CorruptReplicas;
pub use entity::Entity;
pub use exemptions::{Exemption, ExemptionLog};
pub use faults::{BACKOFF, FaultHistory};
pub(crate) use groups::LoggedStreamsGroup;
pub use groups::{BatchContents, GroupLogs, LoggedOffset};
pub use guarantees::Guarantees;
pub use health::{AFTERMATH_MAX, Health};
pub use journal::{ChangeJournal, JournalPosition};
pub use locations::{LogLocations, RoutedEvent};
pub use losses::Losses;
pub use metadata::MetadataHistory;
pub use min_isr::MinIsrHistory;
pub use mirrors::{MirrorTopic, Mirrors};
pub use nodes::{Node, Nodes};
pub use objects::{StoredObject, StoredObjects};
pub use questions::{
    AnswerSource, Availability, ConfigView, CoreStatus, ExemptionRules, FaultBudget, Guarantee, LastingFaults,
    LogContents, LogDivergence, Overdue, ReplicationView, ServedLog, Slack, UndisturbedTime,
};
pub use quorum::VoterChanges;
pub use raft::RaftHistory;
pub use reads::GroupReads;
pub use replica::Replica;
pub use requests::{ServedRequest, ServedRequests};
pub use sent::{SentRecord, SentRecords};
pub use sessions::{ClientSessions, GroupSessions, MemberSession, MessageCount};
pub use setup::RunSetup;
pub use shares::{ShareHistory, ShareLeader, each_offset};
pub use transactions::{PartitionTransaction, PartitionTransactions, Visibility};
pub use written::{RecordContents, WrittenBatch, WrittenBatches, WrittenRecord};

/// The model of the cluster that invariants and the fault budget consult.
#[derive(Default)]
pub struct Ledger {
    /// The time of the latest event.
    pub now: SimTime,
    /// What the scenario has configured.
    pub setup: RunSetup,

    /// The cluster metadata, now and earlier.
    pub metadata: MetadataHistory,
    /// The controllers that are joining or leaving the quorum.
    pub quorum: VoterChanges,
    /// The controllers' Raft log.
    pub raft: RaftHistory,
    /// The nodes and their replicas.
    pub nodes: Nodes,
    /// The requests that the nodes are handling.
    pub requests: ServedRequests,
    /// The committed log of each partition.
    pub committed: CommittedLogs,
    /// The contents of the batches.
    pub written: WrittenBatches,
    /// The object store.
    pub objects: StoredObjects,
    /// The changes that log compaction has made.
    pub compaction: Compactions,
    /// The values that `min.insync.replicas` has had.
    pub min_isr: MinIsrHistory,
    /// The topics that were created as mirrors.
    pub mirrors: Mirrors,
    /// The records that group coordinators wrote.
    pub groups: GroupLogs,
    /// The records that transaction coordinators wrote.
    pub transactions: TransactionLogs,
    /// The share partitions on their leaders.
    pub shares: ShareHistory,

    /// The faults that were injected.
    pub faults: FaultHistory,
    /// The disturbances of nodes and links, from which deadlines count.
    pub health: Health,
    /// The errors of the nodes' clocks.
    pub clocks: ClockHistory,
    /// The replicas with injected corruption.
    pub corruption: CorruptReplicas,
    /// Which partitions have the durability guarantee.
    pub guarantees: Guarantees,
    /// The committed batches that faults have destroyed.
    pub losses: Losses,
    /// The exemptions that have applied.
    pub exemptions: ExemptionLog,
    /// The changes that the invariants have checked.
    pub changes: ChangeCounter,
    /// The partitions that the latest events have concerned.
    pub journal: ChangeJournal,

    /// The client history of every produced record.
    pub sent: SentRecords,
    /// The records that group members have read.
    pub reads: GroupReads,
    /// The transactions as their clients saw them.
    pub client_transactions: TransactionHistory,
    /// The requests of well-behaved clients.
    pub sessions: ClientSessions,
    /// The permissions of tenants, and their requests.
    pub access: AccessHistory,
}
