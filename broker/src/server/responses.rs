//! Pure. Request pipelining: the queue of one connection's responses, in request order.
//!
//! `connection` pushes the outcome of each request and pops the responses that can be sent. A delayed request does not
//! stop the connection from reading, unless it is a barrier: later requests then start only after it has its response.
//! Kafka mutes the channel for every request (`SocketServer`). Only Produce and WriteTxnMarkers behave differently
//! here, and the response order is the same.

use protocol::ids::MonotonicMillis;
use std::{
    collections::VecDeque,
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

/// Backpressure limit: a connection handles no further request while its unsent responses use this much memory.
const UNSENT_BYTES_MAX: usize = 256 << 10;

/// Whether later requests may start while a request is delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pipelining {
    /// Later requests may start: their effects do not depend on this response.
    Allowed,
    /// Later requests wait for this response, as in Kafka.
    Blocked,
}

/// The future that yields a delayed response.
pub(crate) type QueuedFuture<A> = Pin<Box<dyn Future<Output = A> + Send>>;

enum Entry<A> {
    /// A completed response, and the bytes that it counts towards [`UNSENT_BYTES_MAX`].
    Ready(A, usize),
    Waiting {
        response: QueuedFuture<A>,
        pipelining: Pipelining,
        deadline: MonotonicMillis,
    },
}

/// The completed and delayed responses of one connection, oldest request first.
pub(crate) struct ResponseQueue<A> {
    entries: VecDeque<Entry<A>>,
    capacity: usize,
    unsent_bytes: usize,
}

impl<A> ResponseQueue<A> {
    /// Creates an empty queue that holds up to `capacity` requests, and at least one.
    pub(crate) fn new(capacity: usize) -> Self {
        Self { entries: VecDeque::new(), capacity: capacity.max(1), unsent_bytes: 0 }
    }

    /// Returns whether another request may start.
    pub(crate) fn has_capacity(&self) -> bool {
        let blocked = matches!(self.entries.back(), Some(Entry::Waiting { pipelining: Pipelining::Blocked, .. }));
        !blocked && self.entries.len() < self.capacity && self.unsent_bytes < UNSENT_BYTES_MAX
    }

    /// Returns whether all responses have been popped.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Appends the completed response of the newest request. The response uses `bytes` of memory.
    pub(crate) fn push_ready(&mut self, response: A, bytes: usize) {
        self.unsent_bytes += bytes;
        self.entries.push_back(Entry::Ready(response, bytes));
    }

    /// Appends the delayed response of the newest request, which is due by `deadline`.
    pub(crate) fn push_waiting(
        &mut self,
        response: QueuedFuture<A>,
        pipelining: Pipelining,
        deadline: MonotonicMillis,
    ) {
        self.entries.push_back(Entry::Waiting { response, pipelining, deadline });
    }

    /// Returns the deadline of the oldest request if its response is still delayed.
    pub(crate) fn oldest_deadline(&self) -> Option<MonotonicMillis> {
        match self.entries.front()? {
            Entry::Ready(..) => None,
            Entry::Waiting { deadline, .. } => Some(*deadline),
        }
    }

    /// Polls the oldest request's response. Returns `Poll::Pending`, without registering a waker, if the queue is
    /// empty.
    pub(crate) fn poll_oldest(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(oldest) = self.entries.front_mut() else { return Poll::Pending };
        if let Entry::Waiting { response, .. } = oldest {
            let Poll::Ready(response) = response.as_mut().poll(context) else { return Poll::Pending };
            // Counts as zero bytes, because it is sent before the next request starts.
            *oldest = Entry::Ready(response, 0);
        }
        Poll::Ready(())
    }

    /// Removes and returns the oldest request's response if it is complete.
    pub(crate) fn pop_ready(&mut self) -> Option<A> {
        match self.entries.front()? {
            Entry::Ready(..) => {}
            Entry::Waiting { .. } => return None,
        }
        match self.entries.pop_front() {
            Some(Entry::Ready(response, bytes)) => {
                self.unsent_bytes -= bytes;
                Some(response)
            }
            Some(Entry::Waiting { .. }) | None => unreachable!("the oldest entry was ready"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering},
        },
        task::Waker,
    };

    const LATER: MonotonicMillis = MonotonicMillis(30_000);

    /// Returns a response that completes once the returned flag is set.
    fn delayed(response: u32) -> (QueuedFuture<u32>, Arc<AtomicBool>) {
        let switch = Arc::new(AtomicBool::new(false));
        let seen = switch.clone();
        let future = std::future::poll_fn(move |_| match seen.load(Ordering::Relaxed) {
            true => Poll::Ready(response),
            false => Poll::Pending,
        });
        (Box::pin(future), switch)
    }

    fn drain(queue: &mut ResponseQueue<u32>) -> Vec<u32> {
        let mut drained = Vec::new();
        while queue.poll_oldest(&mut Context::from_waker(Waker::noop())).is_ready() {
            drained.extend(queue.pop_ready());
        }
        drained
    }

    #[test]
    fn responses_leave_in_request_order_regardless_of_completion_order() {
        let mut queue = ResponseQueue::new(8);
        let (first, first_done) = delayed(1);
        let (second, second_done) = delayed(2);
        queue.push_waiting(first, Pipelining::Allowed, LATER);
        queue.push_waiting(second, Pipelining::Allowed, LATER);
        queue.push_ready(3, 0);
        second_done.store(true, Ordering::Relaxed);
        assert!(drain(&mut queue).is_empty());
        first_done.store(true, Ordering::Relaxed);
        assert_eq!(drain(&mut queue), [1, 2, 3]);
        assert!(queue.is_empty());
    }

    #[test]
    fn delayed_produce_allows_pipelining_until_queue_is_full() {
        let mut queue = ResponseQueue::new(2);
        assert!(queue.has_capacity());
        queue.push_waiting(delayed(1).0, Pipelining::Allowed, LATER);
        assert!(queue.has_capacity());
        queue.push_waiting(delayed(2).0, Pipelining::Allowed, LATER);
        assert!(!queue.has_capacity());
    }

    #[test]
    fn barrier_blocks_later_requests_until_it_completes() {
        let mut queue = ResponseQueue::new(8);
        let (fetch, fetched) = delayed(1);
        queue.push_waiting(fetch, Pipelining::Blocked, LATER);
        assert!(!queue.has_capacity());
        assert_eq!(queue.pop_ready(), None);
        assert_eq!(queue.oldest_deadline(), Some(LATER));
        fetched.store(true, Ordering::Relaxed);
        assert_eq!(drain(&mut queue), [1]);
        assert!(queue.has_capacity());
    }

    #[test]
    fn queue_accepts_no_request_while_too_many_bytes_are_unsent() {
        let mut queue = ResponseQueue::new(500);
        queue.push_ready(1, UNSENT_BYTES_MAX - 1);
        assert!(queue.has_capacity());
        queue.push_ready(2, 1);
        assert!(!queue.has_capacity());
        assert_eq!(queue.pop_ready(), Some(1));
        assert!(queue.has_capacity());
    }

    #[test]
    fn empty_queue_stays_pending_and_accepts_one_request() {
        let mut queue = ResponseQueue::<u32>::new(0);
        assert!(queue.poll_oldest(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(queue.has_capacity(), "a queue accepts at least one request");
    }
}
