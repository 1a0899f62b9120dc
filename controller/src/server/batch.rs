//! Request batching: the active controller's request queue, and the batches that it commits as one Raft entry.
//!
//! Broker requests are processed before client requests. A batch accepts no further request once it has 10,000 records
//! or 512 KiB. `controller/src/control/slices.rs` splits a large request, and `controller/src/raft/parts.rs` sends a
//! large entry in parts.

use crate::control::{ChangeSet, ControllerState, Decision, operations::Operation};
use bytes::Bytes;
use metadata::{delta, image::Image, record::Record};
use protocol::{error_code::ErrorCode, ids::MonotonicMillis, messages::BrokerHeartbeatRequest};
use runtime::sync::oneshot;
use std::collections::VecDeque;

/// The queue length at which the controller stops collecting requests for the next batch.
const REQUESTS_MAX: usize = 512;
/// The record count at which a batch accepts no further request.
const RECORDS_SOFT_MAX: usize = 10_000;
/// The size of the records, in bytes, at which a batch accepts no further request.
const BYTES_SOFT_MAX: usize = 512 << 10;

/// Sends a decided response once the outcome of its commit is known, or the error if the commit failed.
type Completion = Box<dyn FnOnce(Result<(), ErrorCode>) + Send>;

/// An operation and the channel for its response.
pub struct Submission<O: Operation> {
    /// The operation to decide.
    pub operation: O,
    /// `None` for an internal operation. The channel is closed if the caller has stopped waiting.
    pub responder: Option<oneshot::Sender<Result<O::Response, ErrorCode>>>,
}

/// A [`Submission`] of any operation, so that one queue can hold them all.
pub trait QueuedRequest: Send {
    /// Returns [`Operation::IS_FROM_BROKER`].
    fn is_from_broker(&self) -> bool;
    /// Returns [`Operation::as_heartbeat`].
    fn as_heartbeat(&self) -> Option<&BrokerHeartbeatRequest>;
    /// Returns whether the caller has stopped waiting.
    fn is_abandoned(&self) -> bool;
    /// Fails the request without deciding it.
    fn reject(self: Box<Self>, code: ErrorCode);
    /// Decides the request. Returns its records, and its completion if it has a caller.
    fn handle(
        self: Box<Self>,
        control: &mut ControllerState,
        image: &Image,
        now: MonotonicMillis,
    ) -> Decision<Option<Completion>>;
}

impl<O: Operation> QueuedRequest for Submission<O> {
    fn is_from_broker(&self) -> bool {
        O::IS_FROM_BROKER
    }

    fn as_heartbeat(&self) -> Option<&BrokerHeartbeatRequest> {
        self.operation.as_heartbeat()
    }

    fn is_abandoned(&self) -> bool {
        self.responder.as_ref().is_some_and(|responder| responder.is_closed())
    }

    fn reject(self: Box<Self>, code: ErrorCode) {
        if let Some(responder) = self.responder {
            // The caller may have stopped waiting.
            let _ = responder.send(Err(code));
        }
    }

    fn handle(
        self: Box<Self>,
        control: &mut ControllerState,
        image: &Image,
        now: MonotonicMillis,
    ) -> Decision<Option<Completion>> {
        let Decision { mut records, mut changes, mut response } = self.operation.handle(control, image, now);
        let is_from_client = self.responder.is_some() && !O::IS_FROM_BROKER;
        if is_from_client && records.len() > O::RECORDS_MAX {
            records = Vec::new();
            response = self.operation.error_response(ErrorCode::PolicyViolation);
            changes = ChangeSet::default();
        }
        let completion = self.responder.map(|responder| -> Completion {
            // The caller may have stopped waiting.
            Box::new(move |outcome| drop(responder.send(outcome.map(|()| response))))
        });
        Decision { records, changes, response: completion }
    }
}

/// The requests that wait to be processed. The controller's internal requests go first and have no responder.
#[derive(Default)]
pub struct RequestQueue {
    internal: VecDeque<Box<dyn QueuedRequest>>,
    external: VecDeque<Box<dyn QueuedRequest>>,
}

impl RequestQueue {
    /// Enqueues a request with its responder. Broker requests go ahead of client requests, so that a large change
    /// cannot cause a broker's session to expire.
    pub fn push(&mut self, request: Box<dyn QueuedRequest>) {
        let at = match request.is_from_broker() {
            true => self.external.partition_point(|waiting| waiting.is_from_broker()),
            false => self.external.len(),
        };
        self.external.insert(at, request);
    }

    /// Enqueues a request that the controller generated internally.
    pub fn push_internal(&mut self, operation: impl Operation) {
        self.internal.push_back(Box::new(Submission { operation, responder: None }));
    }

    /// Returns whether no request is queued.
    pub fn is_empty(&self) -> bool {
        self.internal.is_empty() && self.external.is_empty()
    }

    /// Returns whether the next batch has room for another request.
    pub fn has_capacity(&self) -> bool {
        self.external.len() < REQUESTS_MAX
    }

    /// Fails all queued requests with `code` and drops the internal ones.
    pub fn reject_all(&mut self, code: ErrorCode) {
        self.internal.clear();
        for request in self.external.drain(..) {
            request.reject(code);
        }
    }

    /// Returns the next request, skipping those whose caller has stopped waiting.
    fn pop(&mut self) -> Option<Box<dyn QueuedRequest>> {
        loop {
            let request = self.internal.pop_front().or_else(|| self.external.pop_front())?;
            if !request.is_abandoned() {
                return Some(request);
            }
        }
    }
}

/// The records and pending responses of requests that are committed atomically.
#[derive(Default)]
pub struct DecisionBatch {
    /// The encoded records of all requests, in order.
    pub records: Vec<Bytes>,
    /// What the records change, and why.
    pub changes: ChangeSet,
    responses: Vec<Completion>,
}

impl DecisionBatch {
    /// Processes queued requests in order. Each request sees the image with the records of the earlier requests
    /// applied.
    pub fn decide(
        control: &mut ControllerState,
        mut image: Image,
        queue: &mut RequestQueue,
        now: MonotonicMillis,
    ) -> Self {
        let mut batch = Self::default();
        let mut bytes = 0;
        // Only a further request needs these in the image. None follows the many records of a large failover.
        let mut previous_records = Vec::new();
        while batch.records.len() < RECORDS_SOFT_MAX && bytes < BYTES_SOFT_MAX {
            let Some(request) = queue.pop() else { break };
            for record in &previous_records {
                let offset = image.offset();
                delta::apply(&mut image, offset, record);
            }
            let decision = request.handle(control, &image, now);
            batch.changes.append(decision.changes);
            batch.records.extend(decision.records.iter().map(Record::encode).inspect(|record| bytes += record.len()));
            batch.responses.extend(decision.response);
            previous_records = decision.records;
        }
        batch
    }

    /// Returns the number of callers that wait for this batch.
    pub fn requests(&self) -> usize {
        self.responses.len()
    }

    /// Sends every pending response, or the same error to all callers if `outcome` is an error.
    pub fn respond_all(self, outcome: &Result<(), ErrorCode>) {
        for complete in self.responses {
            complete(*outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::{
        ControllerStateConfig, MetadataDraft,
        operations::{Bootstrap, CreateTopics},
    };
    use metadata::config::Properties;
    use protocol::{
        ids::TopicId,
        messages::{
            BrokerRegistrationRequest, CreateTopicsRequest, CreateTopicsResponse, StrBytes,
            broker_registration_request::{Feature, Listener},
            create_topics_request::CreatableTopic,
            topic_name,
        },
    };
    use std::sync::Arc;
    use uuid::Uuid;

    const NOW: MonotonicMillis = MonotonicMillis(1_000);

    fn control() -> ControllerState {
        let properties = Arc::new(Properties::new());
        ControllerState::new(ControllerStateConfig {
            cluster_id: "c".to_owned(),
            properties,
            session_timeout_ms: 3_000,
        })
    }

    fn text(text: &'static str) -> StrBytes {
        StrBytes::from_static_str(text)
    }

    fn registration() -> BrokerRegistrationRequest {
        let listener = Listener::default().with_name(text("PLAINTEXT")).with_host(text("localhost")).with_port(9092);
        let feature = Feature::default().with_name(text("metadata.version")).with_max_supported_version(i16::MAX);
        let transactions = feature.clone().with_name(text("transaction.version"));
        let shares = feature.clone().with_name(text("share.version"));
        let journal = feature.clone().with_name(text("gregor.journal.version"));
        BrokerRegistrationRequest::default()
            .with_broker_id(1.into())
            .with_cluster_id(text("c"))
            .with_incarnation_id(Uuid::from_u128(1))
            .with_listeners(vec![listener])
            .with_features(vec![feature.with_min_supported_version(1), transactions, shares, journal])
            .with_log_dirs(vec![Uuid::from_u128(1 << 100)])
    }

    fn creation(topic_id: u128) -> CreateTopics {
        let topic =
            CreatableTopic::default().with_name(topic_name("t")).with_num_partitions(1).with_replication_factor(1);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1_000);
        CreateTopics { request, topic_ids: vec![TopicId(Uuid::from_u128(topic_id))], placement_seed: 0 }
    }

    fn enqueue<O: Operation>(
        queue: &mut RequestQueue,
        operation: O,
    ) -> oneshot::Receiver<Result<O::Response, ErrorCode>> {
        let (responder, receiver) = oneshot::channel();
        queue.push(Box::new(Submission { operation, responder: Some(responder) }));
        receiver
    }

    #[test]
    fn request_sees_records_of_earlier_requests_in_batch() {
        let mut control = control();
        let mut queue = RequestQueue::default();
        let registered = enqueue(&mut queue, registration());
        // The broker epoch is the offset of the registration record.
        let heartbeat = BrokerHeartbeatRequest::default()
            .with_broker_id(1.into())
            .with_broker_epoch(0)
            .with_current_metadata_offset(9);
        let unfenced = enqueue(&mut queue, heartbeat);
        let first = enqueue(&mut queue, creation(1));
        let second = enqueue(&mut queue, creation(2));
        let batch = DecisionBatch::decide(&mut control, Image::default(), &mut queue, NOW);
        assert!(queue.is_empty() && batch.requests() == 4);
        batch.respond_all(&Ok(()));
        let created = |receiver: oneshot::Receiver<Result<CreateTopicsResponse, ErrorCode>>| {
            ErrorCode::from_code(receiver.blocking_recv().unwrap().unwrap().topics[0].error_code).unwrap()
        };
        assert!(matches!(registered.blocking_recv().unwrap(), Ok(r) if r.broker_epoch == 0));
        assert!(matches!(unfenced.blocking_recv().unwrap(), Ok(r) if !r.is_fenced));
        assert_eq!((created(first), created(second)), (ErrorCode::None, ErrorCode::TopicAlreadyExists));
    }

    /// Writes this number of records.
    #[derive(Clone)]
    struct WriteRecords(usize);

    impl Operation for WriteRecords {
        type Response = ErrorCode;

        fn decide(&self, _: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) -> ErrorCode {
            (0..self.0).for_each(|_| draft.push(Record::FeatureLevel { name: "feature".to_owned(), level: 1 }));
            ErrorCode::None
        }

        fn error_response(&self, code: ErrorCode) -> ErrorCode {
            code
        }
    }

    #[test]
    fn only_client_request_writes_nothing_when_it_exceeds_record_limit() {
        let mut control = control();
        let mut queue = RequestQueue::default();
        for (count, code, written) in [(10_000, ErrorCode::None, 10_000), (10_001, ErrorCode::PolicyViolation, 0)] {
            let response = enqueue(&mut queue, WriteRecords(count));
            let batch = DecisionBatch::decide(&mut control, Image::default(), &mut queue, NOW);
            assert_eq!((batch.records.len(), batch.changes.cluster.len()), (written, written));
            batch.respond_all(&Ok(()));
            assert_eq!(response.blocking_recv().unwrap(), Ok(code));
        }
        queue.push_internal(WriteRecords(10_001));
        assert_eq!(DecisionBatch::decide(&mut control, Image::default(), &mut queue, NOW).records.len(), 10_001);
    }

    #[test]
    fn batch_skips_request_when_caller_stopped_waiting() {
        let mut control = control();
        let mut queue = RequestQueue::default();
        drop(enqueue(&mut queue, registration()));
        assert!(DecisionBatch::decide(&mut control, Image::default(), &mut queue, NOW).records.is_empty());
    }

    #[test]
    fn reject_all_empties_queue_and_fails_callers() {
        let mut queue = RequestQueue::default();
        let receiver = enqueue(&mut queue, registration());
        queue.push_internal(Bootstrap);
        queue.reject_all(ErrorCode::NotController);
        assert!(queue.is_empty());
        assert_eq!(receiver.blocking_recv().unwrap(), Err(ErrorCode::NotController));
    }
}
