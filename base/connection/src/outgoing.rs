//! Pure. The send queue of one connection, which admits one writer at a time.
//!
//! The queue holds the write half while it is idle. A writer takes the write half, drains the queue and returns it.

use bytes::Bytes;
use collections::SortedSet;
use std::collections::VecDeque;

/// The maximum bytes per write, unless a single frame is larger. Frames that are being written can no longer be
/// cancelled.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// An encoded request and its correlation id.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RequestFrame {
    pub(super) correlation_id: i32,
    pub(super) bytes: Bytes,
    /// Whether the request has no response, and is complete once it is written.
    pub(super) is_one_way: bool,
}

/// The unwritten frames and the idle write half. `W` is the type of the write half.
#[derive(Debug)]
pub(super) struct SendQueue<W> {
    queue: VecDeque<RequestFrame>,
    /// The frames that wait for the end of a re-authentication; present only during one.
    held: Option<VecDeque<RequestFrame>>,
    /// The write half; present while no writer is active and the connection is open.
    writer: Option<W>,
    closed: bool,
}

/// The next action of the active writer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum WriteStep<W> {
    /// Write these frames in order. There is at least one.
    Write(W, Vec<RequestFrame>),
    /// The queue is empty and holds the write half again.
    Idle,
    /// The connection is closed: drop the write half.
    Closed(W),
}

impl<W> SendQueue<W> {
    pub(super) fn new(writer: W) -> Self {
        Self { queue: VecDeque::new(), held: None, writer: Some(writer), closed: false }
    }

    pub(super) fn push(&mut self, frame: RequestFrame) {
        self.held.as_mut().unwrap_or(&mut self.queue).push_back(frame);
    }

    /// Like [`Self::push`], but ahead of the frames that are held.
    pub(super) fn push_past_held(&mut self, frame: RequestFrame) {
        self.queue.push_back(frame);
    }

    /// Keeps back the frames that are pushed from now on, until [`Self::release`].
    pub(super) fn hold(&mut self) {
        self.held.get_or_insert_default();
    }

    pub(super) fn release(&mut self) {
        self.queue.extend(self.held.take().into_iter().flatten());
    }

    /// Removes a queued request. Returns false if it is not in the queue, so it has been or is being written.
    pub(super) fn remove(&mut self, correlation_id: i32) -> bool {
        std::iter::once(&mut self.queue).chain(&mut self.held).any(|queue| {
            let at = queue.iter().position(|frame| frame.correlation_id == correlation_id);
            at.and_then(|at| queue.remove(at)).is_some()
        })
    }

    /// Takes the write half. Returns `None` if the queue is empty or another writer is active.
    pub(super) fn start_writing(&mut self) -> Option<W> {
        if self.queue.is_empty() { None } else { self.writer.take() }
    }

    /// Returns the next frames for the active writer. If the queue is empty, takes the write half back.
    pub(super) fn next_step(&mut self, writer: W) -> WriteStep<W> {
        assert!(self.writer.is_none(), "there is only one write half");
        if self.closed {
            return WriteStep::Closed(writer);
        }
        if self.queue.is_empty() {
            self.writer = Some(writer);
            return WriteStep::Idle;
        }
        let mut frames = Vec::<RequestFrame>::new();
        let mut bytes = 0;
        while let Some(frame) = self.queue.front() {
            // An interrupted write fails all of its frames. A one-way frame is not retried then, so it ends its write
            // and takes no later frame with it.
            if frames.last().is_some_and(|last| last.is_one_way || bytes + frame.bytes.len() > WRITE_BYTES_MAX) {
                break;
            }
            bytes += frame.bytes.len();
            frames.extend(self.queue.pop_front());
        }
        WriteStep::Write(writer, frames)
    }

    /// Closes the queue. Returns the correlation ids of the unsent requests, and the write half if no writer is active.
    pub(super) fn close(&mut self) -> (SortedSet<i32>, Option<W>) {
        self.closed = true;
        self.release();
        (self.queue.drain(..).map(|frame| frame.correlation_id).collect(), self.writer.take())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(correlation_id: i32) -> RequestFrame {
        RequestFrame { correlation_id, bytes: Bytes::from_static(b"12345"), is_one_way: false }
    }

    #[test]
    fn queue_admits_one_writer_that_drains_all_frames() {
        let mut outgoing = SendQueue::new("the writer");
        assert_eq!(outgoing.start_writing(), None, "the queue is empty");
        outgoing.push(frame(1));
        let writer = outgoing.start_writing().expect("no writer is active");
        outgoing.push(frame(2));
        assert_eq!(outgoing.start_writing(), None, "another writer is active");
        assert_eq!(outgoing.queue.len(), 2);
        let WriteStep::Write(writer, frames) = outgoing.next_step(writer) else { panic!("two frames are queued") };
        assert_eq!((frames.len(), outgoing.queue.len()), (2, 0));
        assert_eq!(outgoing.next_step(writer), WriteStep::Idle);
        outgoing.push(frame(3));
        assert_eq!(outgoing.start_writing(), Some("the writer"));
    }

    #[test]
    fn write_step_takes_single_frame_when_frames_are_oversized() {
        let mut outgoing = SendQueue::new(());
        (1..=3).for_each(|correlation_id| {
            outgoing.push(RequestFrame { bytes: Bytes::from(vec![0; WRITE_BYTES_MAX + 1]), ..frame(correlation_id) });
        });
        outgoing.start_writing().expect("no writer is active");
        let WriteStep::Write((), frames) = outgoing.next_step(()) else { panic!("three frames are queued") };
        assert_eq!((frames.len(), outgoing.queue.len()), (1, 2));
    }

    #[test]
    fn write_step_ends_after_one_way_frame() {
        let mut outgoing = SendQueue::new(());
        (1..=3).for_each(|id| outgoing.push(RequestFrame { is_one_way: id > 1, ..frame(id) }));
        outgoing.start_writing().expect("no writer is active");
        let WriteStep::Write((), frames) = outgoing.next_step(()) else { panic!("three frames are queued") };
        assert_eq!((frames.len(), outgoing.queue.len()), (2, 1));
    }

    #[test]
    fn held_frames_follow_authentication_and_can_be_cancelled() {
        let mut outgoing = SendQueue::new(());
        outgoing.push(frame(1));
        outgoing.hold();
        [2, 3].map(frame).into_iter().for_each(|frame| outgoing.push(frame));
        outgoing.push_past_held(frame(4));
        assert!(outgoing.remove(2));
        outgoing.release();
        assert_eq!(outgoing.queue, [1, 4, 3].map(frame));
    }

    #[test]
    fn queue_removes_only_unsent_frames() {
        let mut outgoing = SendQueue::new(());
        outgoing.push(frame(1));
        outgoing.push(frame(2));
        assert!(outgoing.remove(1));
        assert!(!outgoing.remove(1));
        assert_eq!(outgoing.close(), (SortedSet::from([2]), Some(())));
        assert!(!outgoing.remove(2));
    }

    #[test]
    fn active_writer_gets_closed_step_after_queue_closes() {
        let mut outgoing = SendQueue::new("the writer");
        outgoing.push(frame(1));
        let writer = outgoing.start_writing().expect("no writer is active");
        assert_eq!(outgoing.close(), (SortedSet::from([1]), None));
        assert_eq!(outgoing.next_step(writer), WriteStep::Closed("the writer"));
    }
}
