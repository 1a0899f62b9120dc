//! The transactional ids of one `__transaction_state` partition as a shard of the coordinator runtime: how they are
//! loaded, and which of them have markers to write.

use super::{
    TransactionCoordinator,
    completion::{Completion, DecisionSource, ShardAddress},
};
use crate::clock::monotonic_now;
use crate::coordinator::{CoordinatorShard, ShardContext, ShardEffects};
use crate::event::TransactionEvent;
use bytes::Bytes;
use collections::SortedMap;
use protocol::{
    coordinator::{CoordinatorTime, Effects, wire::RecordError},
    ids::{MonotonicMillis, Offset},
    record_batch::BatchHeader,
    transaction::TRANSACTION_STATE_TOPIC,
};
use runtime::{mutant, observe};
use std::{
    convert::Infallible,
    ops::Range,
    sync::{Arc, Weak},
};
use transactions::{
    record::{TransactionRecord, TransactionalId},
    shard::{StoredTransactions, TransactionConfig, TransactionShard},
};

/// What all shards of one broker share.
pub(super) struct TransactionShardConfig {
    pub limits: TransactionConfig,
    pub coordinator: Weak<TransactionCoordinator>,
}

/// The state machine of one partition, with a running [`Completion`] for each of its decided transactions.
pub(super) struct HostedTransactions {
    pub transactions: TransactionShard,
    completions: SortedMap<TransactionalId, Completion>,
    address: ShardAddress,
}

impl HostedTransactions {
    /// Returns a future that is ready when the decided transaction of `id`, if any, is complete, or the shard is
    /// closed.
    pub fn completed(&self, id: &str) -> impl Future<Output = ()> + use<> {
        let ended = self.completions.get(id).map(Completion::ended);
        async {
            if let Some(ended) = ended {
                ended.await;
            }
        }
    }
}

impl CoordinatorShard for HostedTransactions {
    const NAME: &'static str = "transaction coordinator";
    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;

    type Config = TransactionShardConfig;
    type Loader = StoredTransactions;
    type Record = TransactionRecord;
    type Prepared = Infallible;
    type Response = Infallible;

    fn loader(_context: &ShardContext<Self>) -> StoredTransactions {
        StoredTransactions::new()
    }

    #[mutant("transactions-dropped-on-load", value => None)]
    fn load(stored: &mut Self::Loader, _: &BatchHeader, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        TransactionRecord::decode(key, value).map(|record| record.replay(stored))
    }

    fn on_loaded(
        stored: StoredTransactions,
        context: &ShardContext<Self>,
        end: Offset,
        clock: CoordinatorTime,
    ) -> (Self, Vec<TransactionRecord>) {
        let ShardContext { tp, leader_epoch, .. } = *context;
        tracing::debug!(partition = %tp, %leader_epoch, ids = stored.len(), "transaction coordinator finished loading");
        observe::emit(|| TransactionEvent::Loaded {
            partition: tp,
            leader_epoch,
            end,
            stored: Arc::new(stored.clone()),
        });
        let address = ShardAddress { coordinator: context.config.coordinator.clone(), tp, leader_epoch };
        let completions = stored
            .iter()
            .filter(|(_, metadata)| metadata.state.prepared().is_some())
            .map(|(id, decided)| (id.clone(), Completion::start(&address, id, decided, DecisionSource::Loaded)))
            .collect();
        let transactions = TransactionShard::new(context.config.limits, stored, clock);
        (Self { transactions, completions, address }, Vec::new())
    }

    fn encode(record: &TransactionRecord) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn on_batch_appended(context: &ShardContext<Self>, offsets: Range<Offset>, records: &[TransactionRecord]) {
        observe::emit(|| TransactionEvent::Written {
            partition: context.tp,
            leader_epoch: context.leader_epoch,
            base_offset: offsets.start,
            end: offsets.end,
            records: records.into(),
        });
    }

    fn undo(&self, record: &TransactionRecord) -> Option<TransactionRecord> {
        Some(TransactionRecord { id: record.id.clone(), metadata: self.transactions.get(&record.id).cloned() })
    }

    fn apply(&mut self, _start: Offset, record: &TransactionRecord, _prepared: &mut Vec<Infallible>) {
        self.transactions.apply(record, monotonic_now());
        let id = &record.id;
        match record.metadata.as_ref().filter(|metadata| metadata.state.prepared().is_some()) {
            // A loaded decision has its completion already when it is written again.
            Some(decided) => {
                let start = || Completion::start(&self.address, id, decided, DecisionSource::Appended);
                self.completions.entry(id.clone()).or_insert_with(start);
            }
            None => {
                self.completions.remove(id);
            }
        }
    }

    fn next_deadline(&self) -> Option<MonotonicMillis> {
        self.transactions.next_deadline()
    }

    fn expire(&mut self, _context: &ShardContext<Self>, clock: CoordinatorTime) -> ShardEffects<Self> {
        let records = self.transactions.expire(clock);
        for TransactionRecord { id, metadata } in &records {
            if let Some(aborted) = metadata {
                let transactional_id = &**id;
                let timeout_ms = aborted.timeout_ms;
                tracing::info!(transactional_id, timeout_ms, "transaction coordinator aborts a transaction: timed out");
            }
        }
        Effects { records, ..Effects::default() }
    }
}
