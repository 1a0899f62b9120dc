//! A `read_committed` consumer that reads its partitions from the beginning.

use super::{emit_polled, emit_positions, emit_transaction, on_poll_error};
use crate::event::{Application, ClientEvent, TransactionAction};
use client::{Consumer, ConsumerOptions, PartitionName, cluster::Cluster, consumer::IsolationLevel};
use collections::SortedMap;
use protocol::ids::Offset;
use runtime::time;
use std::time::Duration;

const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// Records everything that it reads in the client history.
pub struct CommittedReader {
    cluster: Cluster,
    consumer: Consumer,
    reader: u32,
}

impl CommittedReader {
    /// Creates the consumer with this reader id. If a writer has the same id, the reads belong to its transactions.
    pub fn new(cluster: &Cluster, reader: u32, partitions: &[PartitionName]) -> Self {
        emit_transaction(reader, TransactionAction::ReadsCommitted { reader, group: None });
        let options = ConsumerOptions { isolation_level: IsolationLevel::ReadCommitted, ..ConsumerOptions::default() };
        let consumer = Consumer::new(cluster.clone(), options);
        consumer.assign(partitions.iter().cloned());
        for partition in partitions {
            consumer.seek_to_beginning(partition);
        }
        Self { cluster: cluster.clone(), consumer, reader }
    }

    /// Polls once.
    pub async fn poll(&self, timeout: Duration) {
        match self.consumer.poll(timeout).await {
            Ok(records) => {
                for record in records.iter() {
                    emit_polled(record, self.reader);
                }
            }
            Err(error) => on_poll_error(&self.cluster, &self.consumer, &error).await,
        }
    }

    /// Reads each partition up to its end offset, after all producers have stopped. If it `must_complete`, the checks
    /// of transactions rely on it: every transaction has ended.
    ///
    /// # Errors
    /// If it must complete, names a partition that is not read to its end, once no position has advanced for
    /// `stall_timeout`.
    pub async fn final_read(
        cluster: &Cluster,
        ends: SortedMap<PartitionName, Offset>,
        stall_timeout: Duration,
        must_complete: bool,
    ) -> Result<(), String> {
        let partitions: Vec<PartitionName> = ends.keys().cloned().collect();
        let this = Self::new(cluster, ClientEvent::COMMITTED_DRAIN, &partitions);
        let position = |tp| this.consumer.position(tp).map_or(Offset::ZERO, |position| position.offset);
        let mut reached = 0;
        let mut since = time::now();
        while let Some((tp, end)) = ends.iter().find(|(tp, end)| position(tp) < **end) {
            let total = partitions.iter().map(|tp| position(tp).0).sum();
            if total > reached {
                reached = total;
                since = time::now();
            } else if since.elapsed() > stall_timeout {
                if !must_complete {
                    break;
                }
                let at = position(tp);
                return Err(format!("a read_committed consumer stays at offset {at} of {tp}, which ends at {end}"));
            }
            this.poll(POLL_TIMEOUT).await;
        }
        emit_positions(Application::Standalone(this.reader), &this.consumer);
        if must_complete {
            emit_transaction(this.reader, TransactionAction::FinalReadCompleted);
        }
        Ok(())
    }
}
