//! Pure. The answers that one connection owes, in the order of its requests.
//!
//! It never reads or writes: `connection` puts in what each request came to, and takes out what may be sent. A request
//! that waits does not keep its connection from being read, unless it is a barrier: then what follows it is not begun
//! until it has its answer. Kafka holds the whole connection for each request (`SocketServer`, muted channels); only
//! waiting produces differ here, and the order of answers does not.

use protocol::ids::MonotonicMillis;
use std::{
    collections::VecDeque,
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

/// A connection handles no further request while its unsent responses take this much memory.
const UNSENT_BYTES_MAX: usize = 256 << 10;

/// Whether requests behind a waiting one may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pipelining {
    /// They may: their effects do not depend on this one's answer.
    Allowed,
    /// They may not, as in Kafka.
    Blocked,
}

/// An answer to come.
pub(crate) type QueuedFuture<A> = Pin<Box<dyn Future<Output = A> + Send>>;

enum Entry<A> {
    /// With the bytes that count towards [`UNSENT_BYTES_MAX`].
    Ready(A, usize),
    Waiting {
        response: QueuedFuture<A>,
        pipelining: Pipelining,
        deadline: MonotonicMillis,
    },
}

/// A queue of answers, oldest request first.
pub(crate) struct ResponseQueue<A> {
    entries: VecDeque<Entry<A>>,
    capacity: usize,
    unsent_bytes: usize,
}

impl<A> ResponseQueue<A> {
    /// An empty queue that takes requests while fewer than `most` are unanswered; at least one.
    pub(crate) fn new(capacity: usize) -> Self {
        Self { entries: VecDeque::new(), capacity: capacity.max(1), unsent_bytes: 0 }
    }

    /// Whether one more request may begin.
    pub(crate) fn has_capacity(&self) -> bool {
        let blocked = matches!(self.entries.back(), Some(Entry::Waiting { pipelining: Pipelining::Blocked, .. }));
        !blocked && self.entries.len() < self.capacity && self.unsent_bytes < UNSENT_BYTES_MAX
    }

    /// Whether every request has left with its answer.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds the answer of the newest request, which takes `bytes` of memory.
    pub(crate) fn push_ready(&mut self, response: A, bytes: usize) {
        self.unsent_bytes += bytes;
        self.entries.push_back(Entry::Ready(response, bytes));
    }

    /// Adds the newest request, which waits for its answer and should have it by the deadline.
    pub(crate) fn push_waiting(
        &mut self,
        response: QueuedFuture<A>,
        pipelining: Pipelining,
        deadline: MonotonicMillis,
    ) {
        self.entries.push_back(Entry::Waiting { response, pipelining, deadline });
    }

    /// By when the oldest request should have its answer, while it has none.
    pub(crate) fn oldest_deadline(&self) -> Option<MonotonicMillis> {
        match self.entries.front()? {
            Entry::Ready(..) => None,
            Entry::Waiting { deadline, .. } => Some(*deadline),
        }
    }

    /// Ready when the oldest request has its answer. Pending for ever when there is none.
    pub(crate) fn poll_oldest(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(oldest) = self.entries.front_mut() else { return Poll::Pending };
        if let Entry::Waiting { response, .. } = oldest {
            let Poll::Ready(response) = response.as_mut().poll(context) else { return Poll::Pending };
            // It is sent before the next request begins.
            *oldest = Entry::Ready(response, 0);
        }
        Poll::Ready(())
    }

    /// Takes the oldest request's answer, if it has one.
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

    /// An answer that is there once the switch is on.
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
        assert_eq!(drain(&mut queue), []);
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
        assert!(queue.has_capacity(), "a queue takes one request at least");
    }
}
