//! Open transactions in partitions, and whether a coordinator will end them (KIP-664, Kafka's `TransactionsCommand`).
//!
//! This module takes more care than Kafka's tool before it calls a transaction hanging, because aborting a healthy one
//! in a single partition breaks its atomicity.

use crate::shell;
use TransactionLookupError::{CoordinatorMoved, Rejected};
use client::{
    ClientError, PartitionName,
    admin::{Admin, ProducerDescription, TransactionDescription, TransactionFilter},
};
use collections::{SortedMap, SortedSet};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, Offset, PartitionIndex, ProducerId},
    transaction::TRANSACTION_STATE_TOPIC,
};
use runtime::time;
use std::fmt;

/// The maximum number of partitions in one DescribeProducers request.
const PARTITIONS_PER_REQUEST: usize = 500;
/// A younger transaction is ordinary traffic, which [`blocking`] omits.
const BLOCKING_AGE_MIN_MS: i64 = 1_000;

/// Why open transactions could not be found or diagnosed.
#[derive(Debug, thiserror::Error)]
pub enum TransactionLookupError {
    /// A broker returned an error for the topic, the partition or the transactional id that the text names.
    #[error("{0}: {1}")]
    Rejected(String, ClientError),
    /// The brokers did not agree on the coordinators throughout.
    #[error(
        "a transaction coordinator is offline or has just moved: retry when every partition of \
         {TRANSACTION_STATE_TOPIC} has a leader"
    )]
    CoordinatorMoved,
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// A transaction that has records but no marker in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The partition that holds the records.
    pub partition: PartitionName,
    /// The offset of the first record.
    pub start_offset: Offset,
    /// The producer's state in the partition.
    pub state: ProducerDescription,
}

/// An open transaction, and what the coordinators know of it.
pub struct Diagnosis {
    /// The transaction in its partition.
    pub open: OpenTransaction,
    /// The transactional id that has the transaction's producer id, and its state.
    pub transactional_id: Option<(String, TransactionDescription)>,
}

impl OpenTransaction {
    /// Returns the milliseconds since the timestamp of the last batch, which the producer may have chosen.
    pub fn idle_ms(&self) -> i64 {
        time::wall_now().saturating_sub(self.state.last_timestamp.0)
    }

    /// Writes an abort marker to the partition, without involving the coordinator.
    pub async fn abort(&self, admin: &Admin) -> Result<(), ClientError> {
        admin.abort_transaction(&self.partition, self.state.producer, self.state.coordinator_epoch).await
    }

    /// Returns whether this is the transaction in progress at the coordinator. The decision may bump the epoch, but an
    /// `Ongoing` transaction of another epoch is a different one.
    fn belongs_to(&self, described: &TransactionDescription) -> bool {
        let ours = self.state.producer;
        let theirs = described.producer;
        let has_epoch =
            if described.state == "Ongoing" { theirs.epoch == ours.epoch } else { theirs.epoch >= ours.epoch };
        theirs.id == ours.id && has_epoch && described.partitions.contains(&self.partition)
    }
}

impl Diagnosis {
    /// Returns the transactional id whose coordinator will end the transaction, or `None` if it is hanging.
    pub fn owner(&self) -> Option<&(String, TransactionDescription)> {
        self.transactional_id.as_ref().filter(|(_, described)| self.open.belongs_to(described))
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OpenTransaction { partition, start_offset, state } = &self.open;
        write!(f, "{partition}: read_committed consumers wait at offset {start_offset} for ")?;
        match self.owner() {
            Some((id, described)) => write!(
                f,
                "transactional id {id} ({}), whose transaction began at {} and is {}",
                state.producer,
                time::format_wall(described.start.unwrap_or(state.last_timestamp).0),
                described.state
            ),
            None => write!(
                f,
                "a hanging transaction of {}, last written at {}: run `gregor transaction abort {} --partition \
                 {} --start-offset {start_offset}`",
                state.producer,
                time::format_wall(state.last_timestamp.0),
                shell::option("--topic", &partition.topic),
                partition.partition
            ),
        }
    }
}

/// Returns the partitions of `topic` or of all topics, optionally only one index or those with a replica on a broker.
pub async fn select_partitions(
    admin: &Admin,
    topic: Option<&str>,
    index: Option<PartitionIndex>,
    replica: Option<BrokerId>,
) -> Result<Vec<PartitionName>, TransactionLookupError> {
    let topics = match (topic, index) {
        (Some(topic), Some(index)) => return Ok(vec![PartitionName::new(topic, index)]),
        (Some(topic), None) => vec![topic.to_owned()],
        (None, _) => admin.list_topics().await?.into_iter().map(|topic| topic.name).collect(),
    };
    let mut selected = Vec::new();
    for (name, outcome) in admin.describe_topics(&topics).await? {
        let mut partitions = outcome.map_err(|error| Rejected(format!("topic {name}"), error))?.partitions;
        partitions.retain(|partition| replica.is_none_or(|replica| partition.replicas.contains(&replica)));
        selected.extend(partitions.iter().map(|partition| PartitionName::new(&name, partition.partition)));
    }
    Ok(selected)
}

/// Returns the open transactions at the leaders, or else at `replica`, ordered by partition and start offset.
pub async fn find(
    admin: &Admin,
    partitions: &[PartitionName],
    replica: Option<BrokerId>,
) -> Result<Vec<OpenTransaction>, TransactionLookupError> {
    let mut found = Vec::new();
    for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
        for (partition, outcome) in admin.describe_producers(&chunk.iter().cloned().collect(), replica).await? {
            let producers = outcome.map_err(|error| Rejected(format!("partition {partition}"), error))?;
            found.extend(producers.into_iter().filter_map(|state| {
                Some(OpenTransaction { partition: partition.clone(), start_offset: state.transaction_start?, state })
            }));
        }
    }
    found.sort_by_key(|open| (open.partition.clone(), open.start_offset));
    Ok(found)
}

/// Returns the open transaction that starts at an offset, if there is one.
pub async fn find_at(
    admin: &Admin,
    partition: &PartitionName,
    start_offset: Offset,
) -> Result<Option<OpenTransaction>, TransactionLookupError> {
    let open = find(admin, std::slice::from_ref(partition), None).await?;
    Ok(open.into_iter().find(|open| open.start_offset == start_offset))
}

/// Asks the coordinators about open transactions, and omits those that have ended meanwhile.
///
/// A coordinator forgets a partition only after the leader has its marker. A transaction is therefore hanging if the
/// coordinator does not know it, and the leader still has it afterwards. That holds only if all brokers agree on the
/// coordinators throughout; otherwise this fails.
pub async fn diagnose(admin: &Admin, open: Vec<OpenTransaction>) -> Result<Vec<Diagnosis>, TransactionLookupError> {
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let epochs = admin.coordinator_epochs().await?;
    let ids = transactional_ids(admin, open.iter().map(|open| open.state.producer.id).collect()).await?;
    let diagnose =
        |open: OpenTransaction| Diagnosis { transactional_id: ids.get(&open.state.producer.id).cloned(), open };
    let mut diagnoses: Vec<Diagnosis> = open.into_iter().map(diagnose).collect();
    let suspects = diagnoses.iter().filter(|one| one.owner().is_none()).map(|one| one.open.partition.clone());
    let still_open = find(admin, &Vec::from_iter(suspects.collect::<SortedSet<_>>()), None).await?;
    let key = |open: &OpenTransaction| (open.partition.clone(), open.start_offset, open.state.producer);
    let still_open: SortedSet<_> = still_open.iter().map(key).collect();
    diagnoses.retain(|one| one.owner().is_some() || still_open.contains(&key(&one.open)));
    let is_any_hanging = diagnoses.iter().any(|one| one.owner().is_none());
    if is_any_hanging && (epochs.is_none() || epochs != admin.coordinator_epochs().await?) {
        return Err(CoordinatorMoved);
    }
    Ok(diagnoses)
}

/// Returns the transactional id of each producer that has one.
async fn transactional_ids(
    admin: &Admin,
    producer_ids: SortedSet<ProducerId>,
) -> Result<SortedMap<ProducerId, (String, TransactionDescription)>, TransactionLookupError> {
    let listed = admin.list_transactions(&TransactionFilter { producer_ids, ..TransactionFilter::default() }).await?;
    let mut ids = SortedMap::new();
    for (id, outcome) in admin.describe_transactions(&listed.keys().cloned().collect()).await {
        match outcome {
            // A fenced broker lists nothing, but may still take itself for the coordinator.
            Ok(described) if described.coordinator != listed[&id].coordinator => return Err(CoordinatorMoved),
            Ok(described) => drop(ids.insert(described.producer.id, (id, described))),
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => return Err(CoordinatorMoved),
            Err(error) => return Err(Rejected(format!("transactional id {id}"), error)),
        }
    }
    Ok(ids)
}

/// Returns the transaction that holds back the `read_committed` consumers of each partition that has one.
pub async fn blocking(admin: &Admin, partitions: &[PartitionName]) -> Result<Vec<Diagnosis>, TransactionLookupError> {
    let mut open = find(admin, partitions, None).await?;
    open.dedup_by(|later, earliest| later.partition == earliest.partition);
    let mut diagnoses = diagnose(admin, open).await?;
    diagnoses.retain(|diagnosis| {
        let start = diagnosis.owner().and_then(|(_, described)| described.start);
        start.is_none_or(|start| time::wall_now() - start.0 >= BLOCKING_AGE_MIN_MS)
    });
    Ok(diagnoses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{
        ids::{CoordinatorEpoch, ProducerEpoch, Sequence, WallMillis},
        transaction::ProducerIdAndEpoch,
    };

    #[test]
    fn transaction_belongs_to_coordinator_when_partition_and_epoch_match() {
        let producer = |epoch| ProducerIdAndEpoch { id: ProducerId(7), epoch: ProducerEpoch(epoch) };
        let partition = |index| PartitionName::new("orders", PartitionIndex(index));
        let state = ProducerDescription {
            producer: producer(4),
            last_sequence: Sequence(0),
            last_timestamp: WallMillis(0),
            coordinator_epoch: CoordinatorEpoch::UNKNOWN,
            transaction_start: Some(Offset(3)),
        };
        let open = OpenTransaction { partition: partition(0), start_offset: Offset(3), state };
        let belongs = |state: &str, epoch, index| {
            open.belongs_to(&TransactionDescription {
                coordinator: BrokerId(1),
                producer: producer(epoch),
                state: state.to_owned(),
                timeout_ms: 1,
                start: None,
                partitions: SortedSet::from([partition(index)]),
            })
        };
        assert!(belongs("Ongoing", 4, 0) && belongs("PrepareCommit", 4, 0) && belongs("PrepareCommit", 5, 0));
        assert!(!belongs("Ongoing", 4, 1) && !belongs("Ongoing", 5, 0) && !belongs("PrepareAbort", 3, 0));
    }
}
