//! The open connections of a broker, and the limits on their number (`ConnectionQuotas`).

use crate::handlers::Services;
use runtime::sync::{Lock, Notify};
use std::{collections::BTreeMap, net::IpAddr, pin::pin, sync::Arc};

/// The lock's rank. It is never held together with another lock.
const RANK: u8 = 50;

/// The connections of all listeners.
pub(super) struct ConnectionRegistry {
    services: Arc<Services>,
    open: Lock<OpenConnections>,
    /// Notified when a connection closes or gives up its slot.
    released: Notify,
}

#[derive(Default)]
struct OpenConnections {
    next: u64,
    stop_signals: BTreeMap<u64, Arc<Notify>>,
    by_ip: BTreeMap<IpAddr, usize>,
    /// The slots that are taken on each listener.
    slots: BTreeMap<Arc<str>, usize>,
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
    pub(super) fn new(services: Arc<Services>) -> Arc<Self> {
        Arc::new(Self { services, open: Lock::new(RANK, OpenConnections::default()), released: Notify::new() })
    }

    /// Registers a connection, which does not count towards any limit yet.
    pub(super) fn register(self: &Arc<Self>, listener: &Arc<str>) -> ConnectionEntry {
        let mut open = self.open.lock();
        let (id, stop) = (open.next, Arc::new(Notify::new()));
        open.next += 1;
        open.stop_signals.insert(id, stop.clone());
        self.services.metrics.connections.add(1);
        ConnectionEntry { registry: self.clone(), id, listener: listener.clone(), stop, ip: None, has_slot: false }
    }

    /// Signals every connection to close, and waits until all have.
    pub(super) async fn close_all(&self) {
        self.open.lock().stop_signals.values().for_each(|stop| stop.notify_one());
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
    /// Returns the signal that is notified at shutdown.
    pub(super) fn stop_signal(&self) -> Arc<Notify> {
        self.stop.clone()
    }

    /// Counts the connection towards the limits of its address.
    ///
    /// # Errors
    /// The address has reached a limit, which the error names.
    pub(super) fn count_address(&mut self, ip: IpAddr) -> Result<(), &'static str> {
        let (services, ip) = (&self.registry.services, ip.to_canonical());
        let rate = services.quotas.for_address(&services.metadata.security(), ip);
        if rate.is_some_and(|quota| quota.try_charge(1.0).is_err()) {
            return Err("connection_creation_rate reached");
        }
        let own_max = limit_for(&services.dynamic_text("max.connections.per.ip.overrides"), ip);
        let per_ip_max = own_max.unwrap_or_else(|| count(services.dynamic_long("max.connections.per.ip")));
        let mut open = self.registry.open.lock();
        if open.by_ip.get(&ip).copied().unwrap_or(0) >= per_ip_max {
            return Err("max.connections.per.ip reached");
        }
        *open.by_ip.entry(ip).or_default() += 1;
        self.ip = Some(ip);
        Ok(())
    }

    /// Takes a slot under the broker's and the listener's `max.connections`. Returns whether the connection has one.
    pub(super) fn try_acquire_slot(&mut self) -> bool {
        let Services { config, server_config, .. } = &*self.registry.services;
        if !self.has_slot {
            let listener_max =
                config.properties.listener_long(&self.listener, "max.connections").map_or(usize::MAX, count);
            let slots = &mut self.registry.open.lock().slots;
            let is_below_total = slots.values().sum::<usize>() < server_config.connections_max;
            let taken = slots.entry(self.listener.clone()).or_default();
            self.has_slot = is_below_total && *taken < listener_max;
            *taken += usize::from(self.has_slot);
        }
        self.has_slot
    }

    /// Waits until the connection has a slot.
    pub(super) async fn acquire_slot(&mut self) {
        self.registry.clone().wait_until(|| self.try_acquire_slot()).await;
    }

    /// Stops counting the connection towards any limit.
    pub(super) fn exempt(&mut self) {
        {
            let mut open = self.registry.open.lock();
            if let Some(ip) = self.ip.take() {
                let from_ip = open.by_ip.remove(&ip).expect("the address was counted") - 1;
                open.by_ip.extend((from_ip > 0).then_some((ip, from_ip)));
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
        self.registry.services.metrics.connections_closed.add(1);
        self.exempt();
    }
}

fn count(value: i64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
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
