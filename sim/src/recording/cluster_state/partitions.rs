//! Pure. The state of a partition: what the controller has committed, how far its log is committed, and what each
//! replica has reported.

use crate::ledger::Ledger;
use client::PartitionName;
use collections::SortedMap;
use protocol::ids::{BrokerId, Offset, PartitionIndex, TopicPartition};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{fmt, str::FromStr};

/// The name of a partition, which is written as `orders-0` and sorts by its topic and its index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionLabel(pub PartitionName);

impl PartitionLabel {
    /// Returns whether the partition belongs to a topic of the brokers' own.
    pub fn is_internal(&self) -> bool {
        self.0.topic.starts_with("__")
    }
}

impl fmt::Display for PartitionLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for PartitionLabel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.rsplit_once('-').and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
        let (topic, index) = parts.ok_or_else(|| format!("'{text}' is not a partition"))?;
        Ok(Self(PartitionName::new(topic, PartitionIndex(index))))
    }
}

impl Serialize for PartitionLabel {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for PartitionLabel {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PartitionState {
    /// What the controller has committed, or `None` if the topic is deleted.
    pub committed: Option<CommittedPartition>,
    /// How far its log is committed.
    pub offsets: CommittedOffsets,
    /// The replicas that have a log, by broker.
    pub replicas: SortedMap<i32, ReplicaState>,
}

/// A partition in the metadata.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CommittedPartition {
    /// The leader, unless the partition is offline.
    pub leader: Option<i32>,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The partition epoch.
    pub partition_epoch: i32,
    /// The replicas, in assignment order.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The eligible leader replicas.
    pub elr: Vec<i32>,
    /// The last known ones.
    pub last_known_elr: Vec<i32>,
    /// The replicas that a reassignment adds.
    pub adding: Vec<i32>,
    /// Those that it removes.
    pub removing: Vec<i32>,
    /// How many in-sync replicas a commit needs.
    pub min_isr: usize,
}

impl CommittedPartition {
    /// Returns the partition as the ledger has it, if it exists.
    pub fn of(ledger: &Ledger, tp: TopicPartition) -> Option<Self> {
        let state = ledger.metadata.image.partition(tp)?;
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        Some(Self {
            leader: state.leader.map(|id| id.0),
            leader_epoch: state.leader_epoch.0,
            partition_epoch: state.partition_epoch.0,
            replicas: ids(&state.replicas),
            isr: ids(&state.isr),
            elr: ids(&state.elr),
            last_known_elr: ids(&state.last_known_elr),
            adding: ids(&state.adding_replicas),
            removing: ids(&state.removing_replicas),
            min_isr: ledger.replication().effective_min_isr(tp),
        })
    }
}

/// A transaction with a committed batch in a partition, and no committed marker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTransaction {
    /// Its producer id.
    pub producer_id: i64,
    /// The transactional id that has this producer id, if one still has.
    pub transactional_id: Option<String>,
    /// The offset of its first record.
    pub first_offset: i64,
}

/// How far the log of a partition is committed, whichever replica leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedOffsets {
    /// The highest log start offset of any replica.
    pub log_start_offset: i64,
    /// The highest high watermark that a leader has set, unless committed records were lost.
    pub high_watermark: i64,
    /// The first offset of an open transaction, or else the high watermark.
    pub last_stable_offset: i64,
    /// The high watermark without the markers and the aborted records at its end, which no consumer has to process.
    pub readable_end: i64,
    /// The open transactions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_transactions: Vec<OpenTransaction>,
}

impl CommittedOffsets {
    /// Returns the offsets as the ledger has them.
    pub fn of(ledger: &Ledger, tp: TopicPartition) -> Self {
        let log_start_offset = ledger.committed.expired_below(tp).0;
        let Some(committed) = ledger.committed.get(tp) else { return Self { log_start_offset, ..Self::default() } };
        let mut readable_end = committed.true_high_watermark;
        while readable_end > Offset::ZERO && ledger.committed.is_skipped(tp, readable_end.plus(-1)) {
            readable_end = committed.log.containing(readable_end.plus(-1)).map_or(Offset::ZERO, |it| it.base_offset);
        }

        let mut open_transactions = Vec::new();
        for open in committed.transactions.open() {
            let producer_id = open.producer().id;
            let owner = ledger.transactions.all().find(|(_, metadata)| metadata.producer.id == producer_id);
            open_transactions.push(OpenTransaction {
                producer_id: producer_id.0,
                transactional_id: owner.map(|(id, _)| id.to_owned()),
                first_offset: open.first_offset().0,
            });
        }
        Self {
            log_start_offset,
            high_watermark: committed.true_high_watermark.0,
            last_stable_offset: ledger.contents().last_stable_offset_max(tp).0,
            readable_end: readable_end.0,
            open_transactions,
        }
    }
}

/// What a replica takes itself for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum ReplicaRole {
    /// The leader.
    Leader {
        /// Its leader epoch.
        leader_epoch: i32,
        /// The ISR that it takes for committed.
        isr: Vec<i32>,
        /// The one that it has asked for since.
        proposed_isr: Option<Vec<i32>>,
    },
    /// A follower.
    Follower {
        /// The leader epoch in which it follows.
        leader_epoch: i32,
        /// Its leader, if it knows one.
        leader: Option<i32>,
    },
}

/// What a replica has reported. The offsets of one whose broker is down are its last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaState {
    /// Its role, if it has one.
    pub role: Option<ReplicaRole>,
    /// The offset after its last record.
    pub log_end_offset: Option<i64>,
    /// Its high watermark.
    pub high_watermark: Option<i64>,
    /// Whether its topic is deleted. Another may have taken the name.
    pub is_of_deleted_topic: bool,
}
