//! Writes a connection's completed responses. A long one goes out in parts, each of which counts as activity, so that a
//! slow reader is told from one that has stopped.
//!
//! A response keeps its segment files open, and so on the disk. A peer has `file.delete.delay.ms` to read the records
//! of a deleted segment; once the file is removed, the connection is closed. In Kafka the send fails too, because
//! `LogSegment.deleteIfExists` closes the file.

use super::{CloseReason, GRACE, RETAINED_BYTES_MAX, ServerConnection, TIMER_INTERVAL};
use crate::{context::ResponseAction, server::budget::WaitingFor};
use bytes::BytesMut;
use runtime::{
    disk::{File, FileSlice},
    net::BodySlice,
    time,
};
use std::{
    collections::VecDeque,
    future::poll_fn,
    io::ErrorKind,
    pin::{Pin, pin},
    time::Duration,
};

/// The size of one part: as much as one `sendfile` call sends.
const PART_BYTES: u64 = 1 << 20;
/// The interval at which an unfinished response checks whether one of its files has been removed.
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl ServerConnection {
    /// Sends all completed responses at the head of the queue.
    pub(super) async fn send_responses(
        &mut self,
        mut stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), CloseReason> {
        let mut close = None;
        let mut now = None;
        while let Some((request, response)) = self.responses.pop_ready() {
            if let Some(request) = request {
                let elapsed = *now.get_or_insert_with(time::now) - request.started;
                self.shared.options.metrics.response(request.api, elapsed);
            }
            let memory_bytes = response.memory_bytes();
            match response {
                ResponseAction::Send { head, mut body } => {
                    if head.len() > RETAINED_BYTES_MAX {
                        body.insert(0, head.into());
                    } else {
                        self.sending.extend_from_slice(&head);
                    }
                    if !body.is_empty() {
                        self.send_body(body.into(), memory_bytes, stopped.as_mut()).await?;
                        now = Some(self.active);
                    }
                }
                ResponseAction::NoOp => {}
                ResponseAction::Close(reason) => {
                    close = Some(CloseReason::Requested(reason));
                    break;
                }
            }
        }
        if !self.sending.is_empty() {
            self.send(&[], 0, stopped).await?;
        }
        close.map_or(Ok(()), Err)
    }

    /// Writes the send buffer and the body of a response that holds `memory_bytes`, unless one of its files is removed.
    async fn send_body(
        &mut self,
        mut body: VecDeque<BodySlice>,
        memory_bytes: usize,
        mut stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), CloseReason> {
        let mut check_at = time::now() + REMOVAL_CHECK_INTERVAL;
        while !body.is_empty() {
            let part = next_part(&mut body);
            let mut sending = pin!(self.send(&part, memory_bytes, stopped.as_mut()));
            loop {
                runtime::select! {
                    sent = sending.as_mut() => break sent?,
                    // Most writes complete at once, and need no timer.
                    () = async { time::sleep_until(check_at).await } => {}
                }
                if part.iter().chain(&body).filter_map(file).any(File::is_removed) {
                    return Err(CloseReason::DeletedSegment);
                }
                check_at = time::now() + REMOVAL_CHECK_INTERVAL;
            }
        }
        Ok(())
    }

    /// Writes the send buffer, followed by `part` of a response that holds `memory_bytes`.
    async fn send(
        &mut self,
        part: &[BodySlice],
        memory_bytes: usize,
        stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), CloseReason> {
        let has_unread_writes = self.backlog.is_some() || !self.queued.is_empty();
        match self.write(part, memory_bytes, stopped).await {
            // A producer with `acks=0` may have closed its connection while a slow disk kept its writes in the socket.
            Err(CloseReason::Io(error))
                if has_unread_writes && matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {}
            written => written?,
        }
        self.sending.clear();
        if self.sending.capacity() > RETAINED_BYTES_MAX {
            self.sending = BytesMut::new();
        }
        self.active = time::now();
        // A shorter write is the end of a response, which is worth as much as a whole part.
        self.share.moved(PART_BYTES as usize, self.active);
        Ok(())
    }

    /// Concurrent requests keep running. Otherwise a peer that stops reading could keep an authorized request until its
    /// permission is gone.
    async fn write(
        &mut self,
        part: &[BodySlice],
        memory_bytes: usize,
        mut stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), CloseReason> {
        let other_bytes = self.unstarted_bytes() + self.running_bytes() + self.sending.len() + memory_bytes;
        self.share.settle(self.running_bytes() + self.sending.len() + memory_bytes);
        let Self { writer, sending, responses, share, timer, shared, running, .. } = self;
        let mut writing = pin!(writer.send(sending, part));
        let mut deadline = None;
        loop {
            share.set(responses.usage(other_bytes), WaitingFor::Peer)?;
            // Most writes complete at once, and need no deadline.
            let overdue = async {
                let deadline = *deadline.get_or_insert_with(|| {
                    let idle = time::now() + shared.options.limits.idle_max.unwrap_or(TIMER_INTERVAL);
                    running.as_ref().map_or(idle, |running| idle.min(running.request.deadline + GRACE))
                });
                while time::now() < deadline {
                    timer.reset(deadline);
                    (&mut *timer).await;
                }
            };
            runtime::select! {
                sent = writing.as_mut() => return Ok(sent?),
                () = stopped.as_mut() => return Err(shared.stop_reason()),
                () = poll_fn(|context| responses.poll_concurrent(context)) => {}
                () = overdue => return Err(CloseReason::SendTimeout),
            }
        }
    }
}

fn file(slice: &BodySlice) -> Option<&File> {
    match slice {
        BodySlice::File(slice) => Some(&slice.file),
        BodySlice::Bytes(_) => None,
    }
}

/// Removes and returns the first [`PART_BYTES`] of `body`.
fn next_part(body: &mut VecDeque<BodySlice>) -> Vec<BodySlice> {
    if body.iter().try_fold(PART_BYTES, |room, slice| room.checked_sub(slice.len())).is_some() {
        return std::mem::take(body).into();
    }
    let mut part = Vec::new();
    let mut room = PART_BYTES;
    while let Some(slice) = body.front_mut().filter(|_| room > 0) {
        let length = slice.len().min(room);
        room -= length;
        part.push(match slice {
            BodySlice::Bytes(bytes) => bytes.split_to(length as usize).into(),
            BodySlice::File(rest) => {
                let first = FileSlice { length, ..rest.clone() };
                rest.position += length;
                rest.length -= length;
                first.into()
            }
        });
        if slice.is_empty() {
            body.pop_front();
        }
    }
    part
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn parts_have_every_byte_in_order_and_none_is_too_long() {
        let whole: Bytes = (0..3_000_000u32).map(|at| (at % 251) as u8).collect();
        let cuts = [0..10, 10..10, 10..2_500_000, 2_500_000..3_000_000];
        let mut body = VecDeque::from(cuts.map(|cut| BodySlice::from(whole.slice(cut))));
        let mut joined = Vec::new();
        let mut lengths = Vec::new();
        while !body.is_empty() {
            let part = next_part(&mut body);
            lengths.push(part.iter().map(BodySlice::len).sum::<u64>());
            for slice in part {
                let BodySlice::Bytes(bytes) = slice else { unreachable!() };
                joined.extend_from_slice(&bytes);
            }
        }
        assert_eq!(lengths, [PART_BYTES, PART_BYTES, 3_000_000 - 2 * PART_BYTES]);
        assert!(joined == whole);
    }
}
