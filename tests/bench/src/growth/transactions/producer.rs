//! A producer that uses version 2 of the transaction protocol (KIP-890), as that of Kafka 4 does: the brokers add the
//! partitions to a transaction, and each transaction has a new producer epoch.

use crate::{
    admin::CoordinatorType,
    batch::{self, ProducerIdentity},
    cluster::{Cluster, NodeId},
    flexible::{self, NO_TAGS, NULL, get_bytes, get_count, put_count, put_text},
    waiting,
    wire::{self, Connection, Decode, Encode},
};
use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut};
use std::time::Duration;

/// COORDINATOR_LOAD_IN_PROGRESS and CONCURRENT_TRANSACTIONS. A request can get them while the markers of the previous
/// transaction are being written.
const RETRIABLE_ERRORS: [i16; 2] = [14, 51];
/// The pause of Kafka's producer after CONCURRENT_TRANSACTIONS from AddPartitionsToTxn.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
const ATTEMPTS_MAX: usize = 1_000;

/// A producer that writes to one partition, and commits offsets for it in a group without members.
pub struct TransactionalProducer<'a> {
    /// The transactional id, which is also the name of the group.
    id: String,
    identity: ProducerIdentity,
    topic: &'a str,
    partition: i32,
    leader: Connection,
    group_coordinator: Connection,
    transaction_coordinator: Connection,
}

impl<'a> TransactionalProducer<'a> {
    /// Connects, and waits until both coordinators are ready.
    pub fn start(cluster: &Cluster, id: String, topic: &'a str, partition: i32, leader: NodeId) -> Result<Self> {
        let connect = |key_type| cluster.connect(cluster.admin().coordinator(key_type, &id)?);
        let (identity, transaction_coordinator) = cluster.wait_for("a producer id", || {
            let mut connection = connect(CoordinatorType::Transaction)?;
            Ok((ProducerIdentity::request(&mut connection, Some(&id))?, connection))
        })?;
        let group_coordinator = cluster.wait_for("the group coordinator", || {
            let mut connection = connect(CoordinatorType::Group)?;
            committed_offset(&mut connection, &id, topic, partition)?;
            Ok(connection)
        })?;
        let leader = cluster.connect(leader)?;
        Ok(Self { id, identity, topic, partition, leader, group_coordinator, transaction_coordinator })
    }

    fn put_identity(&self, body: &mut Vec<u8>) {
        body.put_i64(self.identity.id);
        body.put_i16(self.identity.epoch);
    }

    /// Writes an array of topics that has only this producer's partition.
    fn put_partition(&self, body: &mut Vec<u8>, put_fields: impl FnOnce(&mut Vec<u8>)) {
        put_count(body, 1);
        put_text(body, self.topic);
        put_count(body, 1);
        body.put_i32(self.partition);
        put_fields(body);
        body.put_u8(NO_TAGS);
        body.put_u8(NO_TAGS);
    }

    /// Begins a transaction with its only record.
    pub fn send_record(&mut self, value: Vec<u8>) -> Result<()> {
        let mut batch = batch::encode_values(&[value]);
        batch::set_transaction(&mut batch, self.identity);
        let request = flexible::request(wire::TRANSACTIONAL_PRODUCE, |body| {
            put_text(body, &self.id);
            body.put_i16(batch::ACKS_ALL);
            body.put_i32(wire::REQUEST_TIMEOUT_MS);
            self.put_partition(body, |body| {
                put_count(body, batch.len());
                body.put_slice(&batch);
            });
        });
        retry("Produce", || {
            let mut response = self.leader.call(&request)?;
            response.get_slice(1)?; // tags of the header
            partition_error_code(response)
        })
    }

    /// Adds an offset to the transaction.
    pub fn send_offset(&mut self, offset: i64) -> Result<()> {
        let request = flexible::request(wire::TXN_OFFSET_COMMIT, |body| {
            put_text(body, &self.id);
            put_text(body, &self.id); // group_id
            self.put_identity(body);
            body.put_i32(-1); // generation_id
            put_text(body, ""); // member_id
            body.put_u8(NULL); // group_instance_id
            self.put_partition(body, |body| {
                body.put_i64(offset);
                body.put_i32(-1); // committed_leader_epoch
                put_text(body, ""); // committed_metadata
            });
        });
        retry("TxnOffsetCommit", || partition_error_code(flexible::fields(self.group_coordinator.call(&request)?)?))
    }

    /// Commits the transaction. The coordinator writes the markers after its response.
    pub fn commit(&mut self) -> Result<()> {
        self.end(true)
    }

    /// Aborts the transaction.
    pub fn abort(&mut self) -> Result<()> {
        self.end(false)
    }

    fn end(&mut self, is_commit: bool) -> Result<()> {
        let request = flexible::request(wire::END_TXN, |body| {
            put_text(body, &self.id);
            self.put_identity(body);
            body.put_u8(is_commit.into());
        });
        retry("EndTxn", || {
            let mut response = flexible::fields(self.transaction_coordinator.call(&request)?)?;
            let code = response.try_get_i16()?;
            if code == 0 {
                self.identity = ProducerIdentity { id: response.try_get_i64()?, epoch: response.try_get_i16()? };
            }
            Ok(code)
        })
    }

    /// Fails unless the group has this offset.
    pub fn check_committed_offset(&mut self, expected: i64) -> Result<()> {
        let offset = committed_offset(&mut self.group_coordinator, &self.id, self.topic, self.partition)?;
        ensure!(offset == expected, "the group {} has offset {offset} instead of {expected}", self.id);
        Ok(())
    }
}

/// Repeats a call, which returns an error code, while that is retriable.
fn retry(api: &str, mut call: impl FnMut() -> Result<i16>) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let code = call().with_context(|| format!("{api} failed"))?;
        if code == 0 {
            return Ok(());
        }
        ensure!(RETRIABLE_ERRORS.contains(&code), "{api} returned error code {code}");
        waiting::sleep(RETRY_BACKOFF)?;
    }
    bail!("{api} returned a retriable error {ATTEMPTS_MAX} times")
}

/// Returns the error code of the first partition in an array of topics.
fn partition_error_code(mut topics: &[u8]) -> Result<i16> {
    get_count(&mut topics)?; // number of topics
    get_bytes(&mut topics)?; // name
    get_count(&mut topics)?; // number of partitions
    topics.get_slice(4)?; // partition_index
    Ok(topics.try_get_i16()?)
}

fn committed_offset(coordinator: &mut Connection, group: &str, topic: &str, partition: i32) -> Result<i64> {
    let request = wire::request(wire::OFFSET_FETCH, |body| {
        body.put_string(group);
        wire::put_only_topic(body, topic, 1);
        body.put_i32(partition);
    });
    let mut response = coordinator.call(&request)?;
    response.get_only_topic()?;
    response.get_slice(4)?; // partition_index
    let offset = response.try_get_i64()?;
    response.get_string()?; // metadata
    wire::check_error_code(&mut response)?; // of the partition
    wire::check_error_code(&mut response)?; // of the group
    Ok(offset)
}
