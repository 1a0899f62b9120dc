//! Request pipelining: the queue of one connection's responses, in request order, and the memory that they hold.
//!
//! `connection` pushes the outcome of each request and pops the responses that can be sent. A delayed request does not
//! stop the connection from reading, unless it is a barrier: later requests then start only after it has its response.
//! Kafka mutes the channel for every request (`SocketServer`). The response order is the same.

use super::budget::MemoryUsage;
use crate::context::{ResponseAction, ResponseFuture};
use futures_util::{StreamExt, stream::FuturesOrdered};
use protocol::api::Api;
use runtime::time::Instant;
use std::{
    collections::VecDeque,
    task::{Context, Poll},
};

/// Backpressure limit: a connection handles no further request while its unsent responses use this much memory.
const UNSENT_BYTES_MAX: usize = 256 << 10;

/// A request that has started.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartedRequest {
    pub(super) api: &'static Api,
    pub(super) started: Instant,
    pub(super) deadline: Instant,
}

/// How a delayed response is awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pipelining {
    /// Later requests wait for this response, as in Kafka.
    Blocked,
    /// Later requests may start. The future runs once it is the oldest.
    Allowed,
    /// Like `Allowed`, for a write that waits for a slow disk, and so has no deadline.
    Queued,
    /// Later requests may start. The future runs from the start, and keeps to its own deadline.
    Concurrent,
}

enum Response {
    Ready(ResponseAction),
    Waiting(ResponseFuture, Pipelining),
    /// The future is in [`ResponseQueue::concurrent`].
    Concurrent,
}

struct Entry {
    /// `None` for the entry that only closes the connection.
    request: Option<StartedRequest>,
    response: Response,
    /// The memory of the response if it is ready, and otherwise of the request.
    bytes: usize,
}

/// The completed and delayed responses of one connection, oldest request first.
pub(super) struct ResponseQueue {
    entries: VecDeque<Entry>,
    /// Created when needed, because it allocates.
    concurrent: Option<FuturesOrdered<ResponseFuture>>,
    capacity: usize,
    waiting_bytes: usize,
    unsent_bytes: usize,
}

impl ResponseQueue {
    /// Creates an empty queue that holds up to `capacity` requests, and at least one.
    pub(super) fn new(capacity: usize) -> Self {
        let capacity = capacity.max(1);
        Self { entries: VecDeque::new(), concurrent: None, capacity, waiting_bytes: 0, unsent_bytes: 0 }
    }

    /// Returns whether another request may start.
    pub(super) fn has_capacity(&self) -> bool {
        let last = self.entries.back().map(|entry| &entry.response);
        !matches!(last, Some(Response::Waiting(_, Pipelining::Blocked)))
            && self.entries.len() < self.capacity
            && self.unsent_bytes < UNSENT_BYTES_MAX
    }

    /// Returns whether all responses have been popped.
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the memory of the delayed requests and the completed responses.
    pub(super) fn bytes(&self) -> usize {
        self.waiting_bytes + self.unsent_bytes
    }

    /// Returns that memory by kind, with `other_bytes` of the connection's.
    pub(super) fn usage(&self, other_bytes: usize) -> MemoryUsage {
        MemoryUsage { active: self.unsent_bytes + other_bytes, delayed: self.waiting_bytes }
    }

    /// Appends the completed response of the newest request.
    pub(super) fn push_ready(&mut self, request: Option<StartedRequest>, response: ResponseAction) {
        let bytes = response.memory_bytes();
        self.unsent_bytes += bytes;
        self.entries.push_back(Entry { request, response: Response::Ready(response), bytes });
    }

    /// Appends the delayed response of the newest request, which holds `bytes` of memory until it completes.
    pub(super) fn push_waiting(
        &mut self,
        request: StartedRequest,
        response: ResponseFuture,
        pipelining: Pipelining,
        bytes: usize,
    ) {
        let response = if pipelining == Pipelining::Concurrent {
            self.concurrent.get_or_insert_default().push_back(response);
            Response::Concurrent
        } else {
            Response::Waiting(response, pipelining)
        };
        self.waiting_bytes += bytes;
        self.entries.push_back(Entry { request: Some(request), response, bytes });
    }

    /// Returns the deadline of the oldest request if the connection has to enforce it.
    pub(super) fn oldest_deadline(&self) -> Option<Instant> {
        let oldest = self.entries.front()?;
        let has_deadline = matches!(oldest.response, Response::Waiting(_, Pipelining::Blocked | Pipelining::Allowed));
        oldest.request.filter(|_| has_deadline).map(|request| request.deadline)
    }

    /// Returns whether the oldest request is one that a broker forwards to the controller.
    pub(super) fn is_oldest_forwarded(&self) -> bool {
        let oldest = self.entries.front().and_then(|entry| entry.request);
        oldest.is_some_and(|request| request.api.is_forwarded)
    }

    /// Runs the delayed requests until one more response is complete, or the oldest one is. Registers no waker if the
    /// queue is empty.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let completed = self.poll_concurrent(context);
        match self.entries.front_mut().map(|oldest| &mut oldest.response) {
            Some(Response::Ready(_)) => Poll::Ready(()),
            Some(Response::Waiting(response, _)) => match response.as_mut().poll(context) {
                Poll::Ready(response) => {
                    self.complete(0, response);
                    Poll::Ready(())
                }
                Poll::Pending => completed,
            },
            Some(Response::Concurrent) | None => completed,
        }
    }

    /// Like [`Self::poll`], for the concurrent requests alone.
    pub(super) fn poll_concurrent(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut completed = Poll::Pending;
        while let Some(Poll::Ready(Some(response))) = self.concurrent.as_mut().map(|all| all.poll_next_unpin(context)) {
            let index = self.entries.iter().position(|entry| matches!(entry.response, Response::Concurrent));
            self.complete(index.expect("each concurrent future has an entry"), response);
            completed = Poll::Ready(());
        }
        completed
    }

    fn complete(&mut self, index: usize, response: ResponseAction) {
        let entry = &mut self.entries[index];
        self.waiting_bytes -= std::mem::replace(&mut entry.bytes, response.memory_bytes());
        self.unsent_bytes += entry.bytes;
        entry.response = Response::Ready(response);
    }

    /// Removes and returns the oldest request and its response, if that is complete.
    pub(super) fn pop_ready(&mut self) -> Option<(Option<StartedRequest>, ResponseAction)> {
        self.entries.front().filter(|oldest| matches!(oldest.response, Response::Ready(_)))?;
        let Entry { request, response: Response::Ready(response), bytes } = self.entries.pop_front()? else {
            unreachable!("the oldest entry was ready")
        };
        self.unsent_bytes -= bytes;
        Some((request, response))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::api::API_TABLE;
    use runtime::sync::oneshot;
    use std::task::Waker;

    const DEADLINE: Instant = Instant::from_nanos(30);

    /// The responses of these tests differ in their length.
    fn response(bytes: usize) -> ResponseAction {
        ResponseAction::Send { head: vec![0; bytes].into(), body: Vec::new() }
    }

    /// Pushes a request of 1,000 bytes, whose response has the length that the returned sender gets.
    fn push(queue: &mut ResponseQueue, pipelining: Pipelining) -> oneshot::Sender<usize> {
        let (sender, receiver) = oneshot::channel();
        let request = StartedRequest { api: &API_TABLE[0], started: Instant::from_nanos(0), deadline: DEADLINE };
        queue.push_waiting(request, Box::pin(async { response(receiver.await.unwrap()) }), pipelining, 1_000);
        sender
    }

    fn drain(queue: &mut ResponseQueue) -> Vec<usize> {
        let mut drained = Vec::new();
        while queue.poll(&mut Context::from_waker(Waker::noop())).is_ready() {
            drained.extend(queue.pop_ready().map(|(_, response)| response.memory_bytes()));
        }
        drained
    }

    #[test]
    fn responses_leave_in_request_order_regardless_of_completion_order() {
        for pipelining in [Pipelining::Allowed, Pipelining::Concurrent] {
            let mut queue = ResponseQueue::new(8);
            let first = push(&mut queue, pipelining);
            let second = push(&mut queue, pipelining);
            queue.push_ready(None, response(3));
            second.send(2).unwrap();
            assert!(drain(&mut queue).is_empty());
            assert_eq!(queue.bytes(), 2_003);
            first.send(1).unwrap();
            assert_eq!(drain(&mut queue), [1, 2, 3]);
            assert_eq!((queue.is_empty(), queue.bytes()), (true, 0));
        }
    }

    #[test]
    fn concurrent_request_completes_and_is_charged_behind_unsent_response() {
        let mut queue = ResponseQueue::new(8);
        queue.push_ready(None, response(1));
        push(&mut queue, Pipelining::Concurrent).send(50_000).unwrap();
        assert!(queue.poll_concurrent(&mut Context::from_waker(Waker::noop())).is_ready());
        assert_eq!(queue.bytes(), 50_001);
    }

    #[test]
    fn delayed_produce_allows_pipelining_until_queue_is_full() {
        let mut queue = ResponseQueue::new(2);
        let _first = push(&mut queue, Pipelining::Allowed);
        assert!(queue.has_capacity());
        let _second = push(&mut queue, Pipelining::Allowed);
        assert!(!queue.has_capacity());
    }

    #[test]
    fn barrier_blocks_later_requests_until_it_completes() {
        let mut queue = ResponseQueue::new(8);
        let fetch = push(&mut queue, Pipelining::Blocked);
        assert!(!queue.has_capacity() && queue.pop_ready().is_none());
        assert_eq!(queue.oldest_deadline(), Some(DEADLINE));
        fetch.send(1).unwrap();
        assert_eq!(drain(&mut queue), [1]);
        assert!(queue.has_capacity());
    }

    #[test]
    fn queue_accepts_no_request_while_too_many_bytes_are_unsent() {
        let mut queue = ResponseQueue::new(500);
        queue.push_ready(None, response(UNSENT_BYTES_MAX - 1));
        assert!(queue.has_capacity());
        queue.push_ready(None, response(1));
        assert!(!queue.has_capacity());
        assert!(queue.pop_ready().is_some() && queue.has_capacity());
    }

    #[test]
    fn empty_queue_stays_pending_and_accepts_one_request() {
        let mut queue = ResponseQueue::new(0);
        assert!(queue.poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(queue.has_capacity(), "a queue accepts at least one request");
    }
}
