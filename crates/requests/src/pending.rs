//! Bounds the connections that a listener has accepted but does not trust yet, and with that their memory.
//!
//! A fixed limit alone would let stalled handshakes lock every client out. At the limit, a new connection therefore
//! replaces the oldest one of the address that has the most.

use runtime::{
    sync::{Lock, Notify},
    time::{self, Instant},
};
use std::{collections::BTreeMap, net::IpAddr, pin::pin, sync::Arc, time::Duration};

/// The lock's rank. No other lock is taken under it.
const RANK: u8 = 95;

/// The pending connections of one listener.
pub struct PendingConnections {
    capacity: usize,
    grace: Duration,
    state: Lock<PendingState>,
    freed: Notify,
}

#[derive(Default)]
struct PendingState {
    next: u64,
    count: usize,
    /// The start and the eviction signal of each connection, oldest first.
    by_ip: BTreeMap<IpAddr, BTreeMap<u64, (Instant, Arc<Notify>)>>,
}

/// One connection's place among the pending ones. Dropping it frees the place.
pub struct PendingTicket {
    owner: Arc<PendingConnections>,
    ip: IpAddr,
    id: u64,
    evicted: Arc<Notify>,
}

impl PendingConnections {
    /// Creates a set of at most `capacity` connections. One that is younger than `grace` is not replaced by another
    /// from its own address, so that a burst of real clients behind one address gets through.
    pub fn new(capacity: usize, grace: Duration) -> Arc<Self> {
        Arc::new(Self { capacity, grace, state: Lock::new(RANK, PendingState::default()), freed: Notify::new() })
    }

    /// Creates the set for the connections of a listener that have not finished TLS and SASL.
    pub fn for_handshakes() -> Arc<Self> {
        Self::new(1_024, Duration::from_secs(1))
    }

    /// Returns a place for a new connection. Waits for at most the grace period.
    pub async fn admit(self: &Arc<Self>, ip: IpAddr) -> PendingTicket {
        loop {
            let mut freed = pin!(self.freed.notified());
            freed.as_mut().enable();
            match self.try_admit(ip) {
                Ok(ticket) => return ticket,
                Err(retry_at) => drop(time::timeout_at(retry_at, freed).await),
            }
        }
    }

    fn try_admit(self: &Arc<Self>, ip: IpAddr) -> Result<PendingTicket, Instant> {
        let (mut state, now) = (self.state.lock(), time::now());
        if state.count >= self.capacity {
            let oldest = state.by_ip.iter().filter_map(|(ip, all)| Some((all.len(), *ip, all.first_key_value()?)));
            let victim = oldest.max_by_key(|(count, _, (id, _))| (*count, std::cmp::Reverse(**id)));
            if let Some((_, victim_ip, (&id, (since, evicted)))) = victim {
                if victim_ip == ip && now < *since + self.grace {
                    return Err(*since + self.grace);
                }
                evicted.notify_one();
                state.remove(victim_ip, id);
            }
        }
        let (id, evicted) = (state.next, Arc::new(Notify::new()));
        (state.next, state.count) = (id + 1, state.count + 1);
        state.by_ip.entry(ip).or_default().insert(id, (now, evicted.clone()));
        Ok(PendingTicket { owner: self.clone(), ip, id, evicted })
    }
}

impl PendingState {
    fn remove(&mut self, ip: IpAddr, id: u64) {
        let Some(all) = self.by_ip.get_mut(&ip) else { return };
        self.count -= usize::from(all.remove(&id).is_some());
        if all.is_empty() {
            self.by_ip.remove(&ip);
        }
    }
}

/// Completes when a newer connection has taken the ticket's place. Never completes without a ticket.
pub async fn evicted(ticket: Option<&PendingTicket>) {
    match ticket {
        Some(ticket) => ticket.evicted.notified().await,
        None => std::future::pending().await,
    }
}

impl Drop for PendingTicket {
    fn drop(&mut self) {
        self.owner.state.lock().remove(self.ip, self.id);
        self.owner.freed.notify_waiters();
    }
}
