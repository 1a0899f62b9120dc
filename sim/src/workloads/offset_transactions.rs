//! A producer whose transactions have only the offsets of one group, for the workloads that write their own requests.

use super::{
    commit::find_coordinator,
    inspect::{TIMEOUT, ask, call},
};
use client::cluster::{Cluster, ConnectionPurpose};
use protocol::{
    ids::ProducerEpoch,
    messages::{
        AddOffsetsToTxnRequest, EndTxnRequest, GroupId, InitProducerIdRequest, StrBytes, TransactionalId,
        TxnOffsetCommitRequest, WireProducerId,
    },
    transaction::ProducerIdAndEpoch,
};
use runtime::rand;

const TRANSACTION_TIMEOUT_MS: i32 = 2_000;

pub(super) struct OffsetTransactions {
    cluster: Cluster,
    /// The transactional id.
    name: StrBytes,
    group: GroupId,
    producer: Option<ProducerIdAndEpoch>,
    /// Whether the producer uses transaction version 2 (KIP-890).
    pub bumps_epochs: bool,
    is_in_transaction: bool,
}

impl OffsetTransactions {
    pub fn new(cluster: Cluster, name: StrBytes, group: GroupId) -> Self {
        Self { cluster, name, group, producer: None, bumps_epochs: rand::range(0..2) == 0, is_in_transaction: false }
    }

    /// Begins, continues or ends a transaction. If one is then open, returns a commit for it without a member and
    /// offsets. After an error from its coordinator, the producer starts over.
    pub async fn advance(&mut self) -> Option<TxnOffsetCommitRequest> {
        let ends = self.is_in_transaction && rand::range(0..2) == 0;
        if ends || !self.is_in_transaction {
            self.producer = self.begin_or_end().await;
            self.is_in_transaction = !ends && self.producer.is_some();
        }

        let producer = self.producer.filter(|_| self.is_in_transaction)?;
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(TransactionalId(self.name.clone()))
            .with_producer_id(WireProducerId(producer.id.0))
            .with_producer_epoch(producer.epoch.0)
            .with_group_id(self.group.clone());
        Some(request)
    }

    /// Ends the open transaction, or else begins one. Returns the producer for the next request, unless that fails.
    async fn begin_or_end(&self) -> Option<ProducerIdAndEpoch> {
        let broker = find_coordinator(&self.cluster, &self.name, true).await?;
        let coordinator = self.cluster.connection(broker, ConnectionPurpose::General, TIMEOUT).await.ok()?;
        let id = TransactionalId(self.name.clone());
        let received = |id: WireProducerId, epoch| ProducerIdAndEpoch { id: id.into(), epoch: ProducerEpoch(epoch) };

        let producer = if let Some(producer) = self.producer {
            producer
        } else {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(id.clone()))
                .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
            let response = ask(&coordinator, &request).await.filter(|response| response.error_code == 0)?;
            received(response.producer_id, response.producer_epoch)
        };

        if self.is_in_transaction {
            let request = EndTxnRequest::default()
                .with_transactional_id(id)
                .with_producer_id(WireProducerId(producer.id.0))
                .with_producer_epoch(producer.epoch.0)
                .with_committed(rand::range(0..3) != 0);
            let version = if self.bumps_epochs { 5 } else { 4 };
            let response = call(&coordinator, version, &request).await.filter(|response| response.error_code == 0)?;
            return Some(if self.bumps_epochs {
                received(response.producer_id, response.producer_epoch)
            } else {
                producer
            });
        }

        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(id)
            .with_producer_id(WireProducerId(producer.id.0))
            .with_producer_epoch(producer.epoch.0)
            .with_group_id(self.group.clone());
        (ask(&coordinator, &request).await?.error_code == 0).then_some(producer)
    }
}
