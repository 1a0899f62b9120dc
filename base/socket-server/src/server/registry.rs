//! The open connections of a server, and the limits on their number (`ConnectionQuotas`).
//!
//! All limits are dynamic. As in Kafka, a lower one closes no connection that is open.

use super::ServerOptions;
use crate::quotas::Quota;
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use metadata::config::effective::{ConfigLayers, broker_value, listener_value};
use runtime::sync::{Lock, LockRank, Notify};
use runtime::time;
use std::{net::IpAddr, pin::pin, sync::Arc, time::Duration};

/// The number of addresses of nodes that are remembered.
const NODE_ADDRESSES_MAX: usize = 4_096;
/// How often a connection that waits for a slot checks whether `max.connections` has been raised.
const SLOT_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The connections of all listeners.
pub(super) struct ConnectionRegistry {
    options: Arc<ServerOptions>,
    open: Lock<OpenConnections>,
    /// Notified when a connection closes or gives up its slot.
    released: Notify,
}

#[derive(Default)]
struct OpenConnections {
    next: u64,
    stop_signals: SortedMap<u64, Arc<Notify>>,
    by_ip: SortedMap<IpAddr, usize>,
    /// The slots that are taken on each listener.
    slots: SortedMap<Arc<str>, usize>,
    /// The addresses from which a node has authenticated.
    node_addresses: SortedSet<IpAddr>,
    /// The value of `max.connection.creation.rate` and its usage, for the node (`None`) and for each listener.
    creation_rates: SortedMap<Option<Arc<str>>, (i64, Quota)>,
    is_closing: bool,
}

/// A connection's entry in the registry. Dropping it removes the entry.
pub(super) struct ConnectionEntry {
    registry: Arc<ConnectionRegistry>,
    id: u64,
    listener: Arc<str>,
    stop: Arc<Notify>,
    /// The address, while the connection counts towards its limit.
    ip: Option<IpAddr>,
    /// Whether the connection counts towards `max.connections`.
    has_slot: bool,
}

impl ConnectionRegistry {
    pub(super) fn new(options: Arc<ServerOptions>) -> Arc<Self> {
        Arc::new(Self {
            options,
            open: Lock::new(LockRank::Server, OpenConnections::default()),
            released: Notify::new(),
        })
    }

    /// Registers a connection, which does not count towards any limit yet.
    pub(super) fn register(self: &Arc<Self>, listener: &Arc<str>) -> ConnectionEntry {
        let mut open = self.open.lock();
        let id = open.next;
        let stop = Arc::new(Notify::new());
        open.next += 1;
        open.stop_signals.insert(id, stop.clone());
        ConnectionEntry { registry: self.clone(), id, listener: listener.clone(), stop, ip: None, has_slot: false }
    }

    /// Returns whether a node has authenticated from `ip`.
    pub(super) fn has_node_at(&self, ip: IpAddr) -> bool {
        self.open.lock().node_addresses.contains(&ip.to_canonical())
    }

    /// Returns the node's and the listener's `max.connection.creation.rate`, as far as they are set.
    pub(super) fn creation_rates(&self, listener: &Arc<str>) -> Vec<Quota> {
        let key = broker_keys::MAX_CONNECTION_CREATION_RATE;
        let of_node = self.with_config(|config| broker_value(config, key));
        let of_listener = self.with_config(|config| listener_value(config, listener, key));

        let mut quotas = Vec::new();
        quotas.extend(self.creation_quota(None, of_node));
        quotas.extend(of_listener.and_then(|rate| self.creation_quota(Some(listener.clone()), rate)));
        quotas
    }

    /// Returns the usage of a rate in connections per second, unless it is unlimited. A changed rate starts unused.
    fn creation_quota(&self, listener: Option<Arc<str>>, rate: i64) -> Option<Quota> {
        if rate >= i64::from(i32::MAX) {
            return None;
        }
        let mut open = self.open.lock();
        if let Some((before, quota)) = open.creation_rates.get(&listener)
            && *before == rate
        {
            return Some(quota.clone());
        }
        let quota = self.options.handler.quotas().unshared(rate.max(1) as f64);
        open.creation_rates.insert(listener, (rate, quota.clone()));
        Some(quota)
    }

    fn with_config<T>(&self, read: impl FnOnce(&ConfigLayers<'_>) -> T) -> T {
        let ServerOptions { handler, properties, node_id, .. } = &*self.options;
        read(&ConfigLayers::for_broker(&handler.image(), properties, Some(*node_id)))
    }

    /// Returns whether [`Self::close_all`] has been called.
    pub(super) fn is_closing(&self) -> bool {
        self.open.lock().is_closing
    }

    /// Signals every connection to close, and waits until all have.
    pub(super) async fn close_all(&self) {
        self.open.lock().is_closing = true;
        for stop in self.open.lock().stop_signals.values() {
            stop.notify_one();
        }
        self.wait_until(|| self.open.lock().stop_signals.is_empty()).await;
    }

    async fn wait_until(&self, mut condition: impl FnMut() -> bool) {
        loop {
            let mut released = pin!(self.released.notified());
            released.as_mut().enable();
            if condition() {
                return;
            }
            released.await;
        }
    }
}

impl ConnectionEntry {
    /// Returns the signal that closes the connection.
    pub(super) fn stop_signal(&self) -> Arc<Notify> {
        self.stop.clone()
    }

    /// Counts the connection towards the limits of its address.
    ///
    /// # Errors
    /// The address has reached a limit, which the error names.
    pub(super) fn count_address(&mut self, ip: IpAddr) -> Result<(), &'static str> {
        let handler = &self.registry.options.handler;
        let ip = ip.to_canonical();
        let rate = handler.quotas().for_address(&handler.security(), ip);
        if rate.is_some_and(|quota| quota.try_charge(1.0).is_err()) {
            return Err("connection_creation_rate reached");
        }
        let per_ip_max = self.registry.with_config(|config| {
            let overrides = broker_value(config, broker_keys::MAX_CONNECTIONS_PER_IP_OVERRIDES);
            limit_for(&overrides, ip).unwrap_or_else(|| broker_value(config, broker_keys::MAX_CONNECTIONS_PER_IP))
        });
        let mut open = self.registry.open.lock();
        if open.by_ip.get(&ip).copied().unwrap_or(0) >= per_ip_max {
            return Err("max.connections.per.ip reached");
        }
        *open.by_ip.entry(ip).or_default() += 1;
        self.ip = Some(ip);
        Ok(())
    }

    /// Takes a slot under the node's and the listener's `max.connections`. Returns whether the connection has one.
    pub(super) fn try_acquire_slot(&mut self) -> bool {
        if !self.has_slot {
            let key = broker_keys::MAX_CONNECTIONS;
            let node_max = self.registry.with_config(|config| broker_value(config, key));
            let listener_max = self.registry.with_config(|config| listener_value(config, &self.listener, key));

            let slots = &mut self.registry.open.lock().slots;
            let is_below_total = slots.values().sum::<usize>() < node_max;
            let taken = slots.entry(self.listener.clone()).or_default();
            self.has_slot = is_below_total && *taken < listener_max.unwrap_or(usize::MAX);
            *taken += usize::from(self.has_slot);
        }
        self.has_slot
    }

    /// Waits until the connection has a slot.
    pub(super) async fn acquire_slot(&mut self) {
        let registry = self.registry.clone();
        while !self.try_acquire_slot() {
            let _ = time::timeout(SLOT_POLL_INTERVAL, registry.wait_until(|| self.try_acquire_slot())).await;
        }
    }

    /// Stops counting the connection of a node at `ip` towards any limit.
    pub(super) fn exempt_node(&mut self, ip: IpAddr) {
        self.release();
        let addresses = &mut self.registry.open.lock().node_addresses;
        if addresses.len() >= NODE_ADDRESSES_MAX {
            addresses.clear();
        }
        addresses.insert(ip.to_canonical());
    }

    fn release(&mut self) {
        {
            let mut open = self.registry.open.lock();
            if let Some(ip) = self.ip.take() {
                let connections = open.by_ip.get_mut(&ip).expect("the address was counted");
                *connections -= 1;
                if *connections == 0 {
                    open.by_ip.remove(&ip);
                }
            }
            if std::mem::take(&mut self.has_slot) {
                *open.slots.get_mut(&self.listener).expect("the slot was counted") -= 1;
            }
        }
        self.registry.released.notify_waiters();
    }
}

impl Drop for ConnectionEntry {
    fn drop(&mut self) {
        self.registry.open.lock().stop_signals.remove(&self.id);
        self.release();
    }
}

/// Returns the limit for `ip` in a list of `address:count`.
fn limit_for(overrides: &str, ip: IpAddr) -> Option<usize> {
    overrides.split(',').filter_map(|entry| entry.rsplit_once(':')).find_map(|(address, limit)| {
        let address: IpAddr = address.trim().trim_matches(['[', ']']).parse().ok()?;
        limit.trim().parse().ok().filter(|_| address.to_canonical() == ip)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn override_applies_only_to_its_address() {
        let limit = |ip: &str| limit_for("host:1, 10.0.0.1:2,[::1]:3", ip.parse().unwrap());
        assert_eq!([limit("10.0.0.1"), limit("::1"), limit("10.0.0.2")], [Some(2), Some(3), None]);
    }
}
