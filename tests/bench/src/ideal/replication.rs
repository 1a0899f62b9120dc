//! The replication of `ideal`. A follower fetches the requests that have changed the leader, and repeats them. Its next
//! fetch confirms them, and the last confirmation sends the response to the client.
//!
//! So a write takes one round trip to each follower, which it shares with all others that wait. The leader sends it
//! from the buffer into which it was received, and sends no high watermark. No follower ever leaves the ISR.

use super::NOT_POISONED;
use crate::wire;
use anyhow::Result;
use std::{
    io::{IoSlice, Write},
    mem,
    net::TcpStream,
    sync::{Arc, Condvar, Mutex},
};

/// A request that the leader has applied, and whose response waits for the followers.
pub struct PendingWrite {
    /// The frame of the request, without its size.
    pub request: Vec<u8>,
    pub response: Vec<u8>,
    pub client: Arc<TcpStream>,
}

impl PendingWrite {
    /// Gives up one node's reference, and responds if it was the last. Each node confirms in the order of the requests,
    /// so the responses keep that order.
    pub fn confirm(self: Arc<Self>) {
        if let Some(write) = Arc::into_inner(self)
            && let Err(error) = write.client.as_ref().write_all(&write.response)
        {
            eprintln!("cannot respond to a client: {error}");
        }
    }
}

/// The writes that one follower has yet to fetch.
#[derive(Default)]
pub struct FollowerQueue {
    writes: Mutex<Vec<Arc<PendingWrite>>>,
    has_writes: Condvar,
}

impl FollowerQueue {
    /// Adds a write, and wakes a fetch that waits for one.
    pub fn push(&self, write: Arc<PendingWrite>) {
        let mut writes = self.writes.lock().expect(NOT_POISONED);
        let was_empty = writes.is_empty();
        writes.push(write);
        drop(writes);
        if was_empty {
            self.has_writes.notify_one();
        }
    }

    /// Waits for a write, and takes all that there are.
    pub fn take(&self) -> Vec<Arc<PendingWrite>> {
        let writes = self.writes.lock().expect(NOT_POISONED);
        let mut writes = self.has_writes.wait_while(writes, |writes| writes.is_empty()).expect(NOT_POISONED);
        mem::take(&mut writes)
    }
}

/// Sends the response to a follower's fetch: the header, and the frame of each request.
pub fn send_writes(mut stream: &TcpStream, header: &mut [u8], writes: &[Arc<PendingWrite>]) -> Result<()> {
    let sizes: Vec<[u8; 4]> = writes.iter().map(|write| (write.request.len() as u32).to_be_bytes()).collect();
    wire::set_frame_size(header, writes.iter().map(|write| 4 + write.request.len()).sum());
    let mut slices = vec![IoSlice::new(header)];
    for (size, write) in sizes.iter().zip(writes) {
        slices.push(IoSlice::new(size));
        slices.push(IoSlice::new(&write.request));
    }

    let mut unsent = &mut slices[..];
    while !unsent.is_empty() {
        let sent = stream.write_vectored(unsent)?;
        IoSlice::advance_slices(&mut unsent, sent);
    }
    Ok(())
}
