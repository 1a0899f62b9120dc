//! Writes to a shard that belong to a producer's transaction, and the markers that end them
//! (`CoordinatorRuntime.scheduleTransactionalWriteOperation` and `scheduleTransactionCompletion`).
//!
//! Both go through the shard's lock, so the state machine sees them in log order. Each batch is applied as soon as it
//! is appended, because the marker makes the records atomic, and not the batch.

use super::{Active, BATCH_BYTES, CommitBarrier, Shard, ShardState, UncommittedResult, check_size, require_active};
use crate::clock::wall_now;
use crate::coordinator::{CoordinatorShard, ShardContext};
use crate::partition::{
    Partition,
    replica::transactions::{TransactionMarker, VerificationGuard},
};
use bytes::BytesMut;
use protocol::{
    compression::Compression,
    coordinator::CoordinatorTime,
    error_code::ErrorCode,
    ids::{Offset, Sequence},
    record_batch::{BatchBuilder, BatchHeader},
    transaction::ProducerIdAndEpoch,
};
use runtime::mutant;
use std::{ops::Range, sync::Arc};

/// A shard whose records can be part of a transaction.
pub trait TransactionalShard: CoordinatorShard {
    /// Applies the records of a transactional batch that is now in the log at these offsets.
    fn on_transactional_batch(
        &mut self,
        context: &ShardContext<Self>,
        producer: ProducerIdAndEpoch,
        offsets: Range<Offset>,
        records: &[Self::Record],
    );

    /// Applies a marker that is now in the log at this offset.
    fn on_marker(&mut self, context: &ShardContext<Self>, marker: &TransactionMarker, offset: Offset);
}

impl<S: TransactionalShard> Shard<S> {
    /// Returns the replica in which a transaction must be verified before [`Self::execute_transactional`].
    ///
    /// # Errors
    /// If the shard cannot write now, as [`Self::execute_write`].
    pub fn writable_replica(&self) -> Result<Arc<Partition>, ErrorCode> {
        Ok(self.require_writable(&mut *self.lock()?)?.partition.clone())
    }

    /// Like [`Self::execute_write`], for an operation whose records belong to the transaction of `producer`.
    ///
    /// # Errors
    /// Also `INVALID_PRODUCER_EPOCH` if the producer is fenced, and `COORDINATOR_LOAD_IN_PROGRESS` if a marker has
    /// arrived since the verification. Some of the records may be in the transaction after an error.
    pub fn execute_transactional<T>(
        &self,
        producer: ProducerIdAndEpoch,
        guard: &VerificationGuard,
        operation: impl FnOnce(&mut S, CoordinatorTime) -> (T, Vec<S::Record>),
    ) -> UncommittedResult<T> {
        let mut state = self.lock()?;
        let active = self.require_writable(&mut state)?;
        let (result, records) = operation(&mut active.machine, self.clock());
        let appended = self.append_transactional(active, producer, guard, &records);
        self.finish(&mut state, appended.map(|()| result))
    }

    /// Appends a marker and applies it, unless the partition has it already. The barrier ends with that marker: if it
    /// covered later records, a sender that retries with a short timeout would never succeed on a busy partition.
    ///
    /// # Errors
    /// Those of [`Self::execute_write`]; `INVALID_PRODUCER_EPOCH` or `TRANSACTION_COORDINATOR_FENCED` if it is stale.
    #[mutant("marker-waits-for-log-end", end => barrier.end)]
    pub fn complete_transaction(&self, marker: &TransactionMarker) -> UncommittedResult<()> {
        let mut state = self.lock()?;
        let active = require_active(&mut state)?;
        let appended = active.lock_to_write()?.append_marker(self.context.leader_epoch, marker);
        if let Ok(appended) = &appended
            && !appended.duplicate
        {
            active.written_end = appended.last_offset.plus(1);
            active.machine.on_marker(&self.context, marker, appended.last_offset);
        }
        let (appended, barrier) = self.finish(&mut state, appended.map_err(|error| self.append_error_code(error)))?;
        let end = appended.last_offset.plus(1);
        Ok(((), CommitBarrier { end, ..barrier }))
    }

    fn append_transactional(
        &self,
        active: &mut Active<S>,
        producer: ProducerIdAndEpoch,
        guard: &VerificationGuard,
        mut records: &[S::Record],
    ) -> Result<(), ErrorCode> {
        check_size::<S>(records)?;
        if !records.is_empty() {
            self.append_deferred(active, true)?;
        }
        while !records.is_empty() {
            let mut batch = BatchBuilder::new(Compression::None).transactional();
            let mut count = 0;
            while count < records.len() && batch.size_estimate() < BATCH_BYTES {
                let (key, value) = S::encode(&records[count]);
                batch.push(wall_now(), Some(&key), value.as_deref(), &[]);
                count += 1;
            }
            // As in Kafka, all batches have sequence 0: the log does not check those of a coordinator.
            let mut batch = BytesMut::from(batch.finish(producer.id, producer.epoch, Sequence(0)));
            let header = BatchHeader::parse(&batch).expect("the batch was just built");
            let appended =
                active.lock_to_write()?.append_verified_in_epoch(self.context.leader_epoch, &mut batch, header, guard);
            let appended = appended.map_err(|error| self.append_error_code(error))?;
            active.written_end = appended.last_offset.plus(1);
            let offsets = appended.base_offset..active.written_end;
            active.machine.on_transactional_batch(&self.context, producer, offsets, &records[..count]);
            records = &records[count..];
        }
        Ok(())
    }

    /// Adds the barrier to a result. After an error, reloads the shard if the log holds more than it has applied.
    fn finish<T>(&self, state: &mut ShardState<S>, result: Result<T, ErrorCode>) -> UncommittedResult<T> {
        let active = require_active(state)?;
        let barrier = self.barrier(active);
        if result.is_err() && !active.log_ends_at(self.context.leader_epoch, active.written_end) {
            *state = ShardState::Failed;
            self.changed.notify_one();
        }
        Ok((result?, barrier))
    }
}
