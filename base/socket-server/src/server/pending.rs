//! Bounds the connections that a listener has accepted but does not trust yet, and with that their memory.
//!
//! A fixed limit alone would let stalled handshakes lock every client out. At the limit, a new connection therefore
//! replaces the oldest one of the address that has the most. If that is its own address, and the connection is still
//! young, the new one is closed instead.

use collections::SortedMap;
use runtime::{
    sync::{Lock, LockRank, Notify},
    time::{self, Instant},
};
use std::{net::IpAddr, sync::Arc, time::Duration};

/// The reason for closing a connection that gets no place, or loses it.
pub(super) const TOO_MANY: &str = "too many connections are not authenticated";

/// The pending connections of one listener.
pub(super) struct PendingConnections {
    capacity: usize,
    grace: Duration,
    state: Lock<PendingState>,
}

#[derive(Default)]
struct PendingState {
    next: u64,
    count: usize,
    /// The start and the eviction signal of each connection, oldest first.
    by_ip: SortedMap<IpAddr, SortedMap<u64, (Instant, Arc<Notify>)>>,
}

/// One connection's place among the pending ones. Dropping it frees the place.
pub(super) struct PendingTicket {
    owner: Arc<PendingConnections>,
    ip: IpAddr,
    id: u64,
    evicted: Arc<Notify>,
}

impl PendingConnections {
    /// Creates a set of at most `capacity` connections. One that is younger than `grace` is not replaced by another
    /// from its own address, so that a burst of real clients behind one address gets through.
    pub(super) fn new(capacity: usize, grace: Duration) -> Arc<Self> {
        Arc::new(Self { capacity, grace, state: Lock::new(LockRank::ServerConnection, PendingState::default()) })
    }

    /// Returns a place for a new connection, if there is one.
    pub(super) fn admit(self: &Arc<Self>, ip: IpAddr) -> Option<PendingTicket> {
        let mut state = self.state.lock();
        let now = time::now();
        if state.count >= self.capacity {
            let oldest = state.by_ip.iter().filter_map(|(ip, all)| Some((all.len(), *ip, all.first_key_value()?)));
            let victim = oldest.max_by_key(|(count, _, (id, _))| (*count, std::cmp::Reverse(**id)));
            if let Some((_, victim_ip, (&id, (since, evicted)))) = victim {
                if victim_ip == ip && now < *since + self.grace {
                    return None;
                }
                evicted.notify_one();
                state.remove(victim_ip, id);
            }
        }
        let id = state.next;
        let evicted = Arc::new(Notify::new());
        state.next = id + 1;
        state.count += 1;
        state.by_ip.entry(ip).or_default().insert(id, (now, evicted.clone()));
        Some(PendingTicket { owner: self.clone(), ip, id, evicted })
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
pub(super) async fn evicted(ticket: Option<&PendingTicket>) {
    match ticket {
        Some(ticket) => ticket.evicted.notified().await,
        None => std::future::pending().await,
    }
}

impl Drop for PendingTicket {
    fn drop(&mut self) {
        self.owner.state.lock().remove(self.ip, self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn full_set_refuses_its_heaviest_address_at_once_and_makes_room_for_another() {
        let flood = IpAddr::from([10, 0, 0, 1]);
        let other = IpAddr::from([10, 0, 0, 2]);
        let pending = PendingConnections::new(3, Duration::from_secs(3_600));
        let tickets = [other, flood, flood].map(|ip| pending.admit(ip));
        assert!(pending.admit(flood).is_none());
        assert!(pending.admit(other).is_some());
        let evicted = tickets.each_ref().map(|ticket| evicted(ticket.as_ref()).now_or_never().is_some());
        assert_eq!(evicted, [false, true, false]);
    }
}
