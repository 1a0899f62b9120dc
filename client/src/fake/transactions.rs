//! A fake transaction coordinator for one transactional id, in both protocols. It writes markers before it responds,
//! and runs on the same broker as the group coordinator.

use super::handlers::{body, encode};
use super::{FakeCluster, RequestFault, State};
use bytes::BytesMut;
use collections::{SortedMap, SortedSet};
use protocol::api;
use protocol::error_code::ErrorCode;
use protocol::frame::RequestHead;
use protocol::ids::{BrokerId, PartitionIndex, ProducerEpoch, ProducerId};
use protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic};
use protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsResponse, EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, WireProducerId,
};
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult};

/// The state of the single transactional id. The id in requests is ignored.
#[derive(Debug)]
pub(crate) struct FakeTransactions {
    /// The finalized level of `transaction.version`, which also serves as the features epoch.
    pub(crate) level: i16,
    /// The producer epoch after which the producer id changes.
    pub(crate) epoch_max: i16,
    /// `NONE` if the transactional id is unknown or has expired.
    pub(crate) producer: ProducerIdAndEpoch,
    /// The value of `producer` before the last bump, if its holder may continue.
    previous: Option<ProducerIdAndEpoch>,
    is_open: bool,
    outcome: Option<TransactionResult>,
    partitions: SortedSet<PartitionIndex>,
    has_group: bool,
    pub(super) pending_offsets: SortedMap<(String, i32), (i64, i32, String)>,
}

impl FakeTransactions {
    pub(super) fn new() -> Self {
        Self {
            level: 0,
            epoch_max: i16::MAX - 1,
            producer: ProducerIdAndEpoch::NONE,
            previous: None,
            is_open: false,
            outcome: None,
            partitions: SortedSet::new(),
            has_group: false,
            pending_offsets: SortedMap::new(),
        }
    }

    fn check(&self, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        match producer {
            _ if producer.id != self.producer.id => Err(ErrorCode::InvalidProducerIdMapping),
            _ if producer.epoch != self.producer.epoch => Err(ErrorCode::ProducerFenced),
            _ => Ok(()),
        }
    }

    fn open(&mut self, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        self.check(producer)?;
        self.is_open = true;
        self.outcome = None;
        Ok(())
    }

    /// Adds the partition of a batch (TV2), or verifies that the producer has added it (TV1).
    pub(super) fn admit(
        &mut self,
        producer: ProducerIdAndEpoch,
        index: PartitionIndex,
        version: i16,
    ) -> Result<(), ErrorCode> {
        self.check(producer).map_err(|_| ErrorCode::InvalidProducerEpoch)?;
        if version >= 12 {
            self.open(producer)?;
            self.partitions.insert(index);
        }
        if self.partitions.contains(&index) { Ok(()) } else { Err(ErrorCode::TransactionAbortable) }
    }
}

impl State {
    fn bump_epoch(&mut self, may_continue: bool) {
        let before = self.transactions.producer;
        self.transactions.previous = may_continue.then_some(before);
        self.transactions.producer = if before.id == ProducerId::NONE || before.epoch.0 >= self.transactions.epoch_max {
            self.producer_ids += 1;
            ProducerIdAndEpoch { id: ProducerId(self.producer_ids), epoch: ProducerEpoch(0) }
        } else {
            ProducerIdAndEpoch { epoch: ProducerEpoch(before.epoch.0 + 1), ..before }
        };
    }

    fn write_markers(&mut self, result: TransactionResult) {
        let transactions = &mut self.transactions;
        for index in std::mem::take(&mut transactions.partitions) {
            self.partitions
                .get_mut(&index)
                .expect("the partition exists")
                .end_transaction(transactions.producer, result);
        }
        let offsets = std::mem::take(&mut transactions.pending_offsets);
        self.group.committed.extend(offsets.into_iter().filter(|_| result.is_commit()));
        transactions.is_open = false;
        transactions.has_group = false;
        transactions.outcome = Some(result);
    }

    /// As Kafka's coordinator does, aborts an open transaction before it checks the epoch.
    fn init(&mut self, expected: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        let transactions = &self.transactions;
        let is_new = expected == ProducerIdAndEpoch::NONE || transactions.producer == ProducerIdAndEpoch::NONE;
        if transactions.is_open {
            self.write_markers(TransactionResult::Abort);
            self.bump_epoch(false);
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if is_new || expected == transactions.producer {
            self.bump_epoch(!is_new);
        } else if transactions.previous != Some(expected) {
            return Err(ErrorCode::ProducerFenced);
        }
        self.transactions.outcome = None;
        Ok(())
    }

    fn end(&mut self, producer: ProducerIdAndEpoch, result: TransactionResult, is_v2: bool) -> Result<(), ErrorCode> {
        let transactions = &self.transactions;
        let is_retry = is_v2 && transactions.previous == Some(producer) && transactions.outcome.is_some();
        if !is_retry {
            transactions.check(producer)?;
        }
        if is_retry || !(transactions.is_open || is_v2 && !result.is_commit()) {
            return if transactions.outcome == Some(result) { Ok(()) } else { Err(ErrorCode::InvalidTxnState) };
        }
        self.write_markers(result);
        if is_v2 {
            self.bump_epoch(true);
        }
        Ok(())
    }

    fn commit_offsets(&mut self, request: &TxnOffsetCommitRequest, is_v2: bool) -> Result<(), ErrorCode> {
        let producer = producer_of(request.producer_id, request.producer_epoch);
        let transactions = &mut self.transactions;
        transactions.check(producer).map_err(|_| ErrorCode::InvalidProducerEpoch)?;
        if !is_v2 && !transactions.has_group {
            return Err(ErrorCode::TransactionAbortable);
        }
        transactions.open(producer)?;
        let code = self.group.check(&request.member_id, request.generation_id_or_member_epoch);
        if !request.member_id.is_empty() && !code.is_none() {
            return Err(code);
        }
        for topic in &request.topics {
            transactions.pending_offsets.extend(topic.partitions.iter().map(|entry| {
                let committed = (entry.committed_offset, entry.committed_leader_epoch, String::new());
                ((topic.name.to_string(), entry.partition_index), committed)
            }));
        }
        Ok(())
    }

    fn describe(&self) -> TransactionState {
        let state = match self.transactions.outcome {
            _ if self.transactions.is_open => "Ongoing",
            Some(TransactionResult::Commit) => "CompleteCommit",
            Some(TransactionResult::Abort) => "CompleteAbort",
            None => "Empty",
        };
        TransactionState::default()
            .with_transaction_state(state.into())
            .with_producer_id(self.transactions.producer.id.into())
            .with_producer_epoch(self.transactions.producer.epoch.0)
    }
}

impl FakeCluster {
    /// Runs a closure with mutable access to the transaction coordinator's state.
    pub(crate) fn transactions<T>(&self, access: impl FnOnce(&mut FakeTransactions) -> T) -> T {
        access(&mut self.shared.state.lock().transactions)
    }

    /// Aborts the open transaction and bumps the epoch, as the coordinator does at the transaction timeout.
    pub(crate) fn time_out_transaction(&self) {
        let mut state = self.shared.state.lock();
        state.write_markers(TransactionResult::Abort);
        state.bump_epoch(true);
    }
}

fn producer_of(id: WireProducerId, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: id.into(), epoch: ProducerEpoch(epoch) }
}

/// Handles a request of a transactional producer to a coordinator. Returns `None` for any other request.
pub(super) fn handle(
    cluster: &FakeCluster,
    broker: BrokerId,
    head: &RequestHead,
    fault: Option<RequestFault>,
) -> Option<BytesMut> {
    let mut guard = cluster.shared.state.lock();
    let state = &mut *guard;
    let is_v2 = head.api_version >= 5;
    let apply = |state: &mut State, change: &dyn Fn(&mut State) -> Result<(), ErrorCode>| match fault {
        _ if state.group.coordinator != broker => ErrorCode::NotCoordinator.code(),
        Some(RequestFault::Reject(code)) => code.code(),
        Some(RequestFault::ApplyAndReject(code)) => change(state).err().unwrap_or(code).code(),
        _ => change(state).err().map_or(0, ErrorCode::code),
    };
    let response = match head.api_key {
        api::INIT_PRODUCER_ID => {
            let request: InitProducerIdRequest = body(head);
            request.transactional_id.as_ref()?;
            let code = apply(state, &|state| state.init(producer_of(request.producer_id, request.producer_epoch)));
            let ProducerIdAndEpoch { id, epoch } = state.transactions.producer;
            let response = InitProducerIdResponse::default().with_error_code(code);
            encode(head, &response.with_producer_id(id.into()).with_producer_epoch(epoch.0))
        }
        api::ADD_PARTITIONS_TO_TXN => {
            let request: AddPartitionsToTxnRequest = body(head);
            let producer = producer_of(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
            let indexes = &request.v3_and_below_topics[0].partitions;
            let code = apply(state, &|state| {
                state.transactions.open(producer)?;
                state.transactions.partitions.extend(indexes.iter().copied().map(PartitionIndex));
                Ok(())
            });
            let results =
                vec![AddPartitionsToTxnPartitionResult::default().with_partition_error_code(code); indexes.len()];
            let topic = AddPartitionsToTxnTopicResult::default().with_results_by_partition(results);
            encode(head, &AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(vec![topic]))
        }
        api::ADD_OFFSETS_TO_TXN => {
            let request: AddOffsetsToTxnRequest = body(head);
            let producer = producer_of(request.producer_id, request.producer_epoch);
            let code =
                apply(state, &|state| state.transactions.open(producer).map(|()| state.transactions.has_group = true));
            encode(head, &AddOffsetsToTxnResponse::default().with_error_code(code))
        }
        api::TXN_OFFSET_COMMIT => {
            let request: TxnOffsetCommitRequest = body(head);
            let code = apply(state, &|state| state.commit_offsets(&request, is_v2));
            let result = TxnOffsetCommitResponsePartition::default().with_error_code(code);
            let results = vec![result; request.topics[0].partitions.len()];
            let topic = TxnOffsetCommitResponseTopic::default().with_partitions(results);
            encode(head, &TxnOffsetCommitResponse::default().with_topics(vec![topic]))
        }
        api::END_TXN => {
            let request: EndTxnRequest = body(head);
            let producer = producer_of(request.producer_id, request.producer_epoch);
            let result = TransactionResult::from_committed(request.committed);
            let code = apply(state, &|state| state.end(producer, result, is_v2));
            let ProducerIdAndEpoch { id, epoch } = state.transactions.producer;
            let response = EndTxnResponse::default().with_error_code(code);
            encode(head, &response.with_producer_id(id.into()).with_producer_epoch(epoch.0))
        }
        api::DESCRIBE_TRANSACTIONS => encode(head, &describe(state)),
        _ => return None,
    };
    drop(guard);
    cluster.shared.appended.notify_waiters();
    Some(response)
}

fn describe(state: &State) -> DescribeTransactionsResponse {
    DescribeTransactionsResponse::default().with_transaction_states(vec![state.describe()])
}
