//! Whether the other brokers can reach this one at its advertised address, which is a condition of its readiness.
//!
//! A broker registers and catches up over its own outgoing connections, even while stale DNS, a firewall or a wrong
//! `advertised.listeners` keeps everyone from connecting to it. It cannot test that alone: a pod finds its own name in
//! `/etc/hosts`. Therefore the active brokers with the next ids connect once to each new registration. That also puts
//! the address into their resolvers before a failover needs it.

use crate::{inter_broker::InterBrokerClient, metadata_cache::MetadataCache};
use collections::{SortedMap, SortedSet};
use connection::{Connection, ConnectionOptions};
use futures_util::future::join_all;
use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId};
use runtime::{
    sync::{Lock, LockRank},
    time,
};
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// The number of brokers that test each one. Without a limit, the start of a cluster would take quadratic work.
const TESTERS_MAX: usize = 8;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The bounds of the pause after a failed test.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Tests that have failed for this long are logged, and then again at this interval.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The brokers that have connected to this process.
pub struct Reachability {
    reached_by: Lock<SortedSet<BrokerId>>,
    is_confirmed: AtomicBool,
}

impl Default for Reachability {
    fn default() -> Self {
        Self { reached_by: Lock::new(LockRank::Reachability, SortedSet::new()), is_confirmed: AtomicBool::new(false) }
    }
}

impl Reachability {
    /// Records that a broker has connected, and has proven the cluster secret.
    pub fn on_connection(&self, from: BrokerId) {
        self.reached_by.lock().insert(from);
    }

    /// Returns whether all brokers that test the broker `local` have reached it. Once that was true of at least one, it
    /// stays true, so that the trouble of a later broker does not take this one out of service.
    pub fn is_reachable(&self, image: &Image, local: BrokerId) -> bool {
        if self.is_confirmed.load(Ordering::Relaxed) {
            return true;
        }
        let others = others_after(image, local);
        let reached_by = self.reached_by.lock();
        let is_reached = others.iter().take(TESTERS_MAX).all(|(id, _)| reached_by.contains(id));
        if is_reached && !others.is_empty() {
            self.is_confirmed.store(true, Ordering::Relaxed);
        }
        is_reached
    }
}

/// Returns the other active brokers in the order of their ids, starting after `local` and wrapping around.
fn others_after(image: &Image, local: BrokerId) -> Vec<(BrokerId, BrokerEpoch)> {
    let others = image.brokers().filter(|(id, broker)| *id != local && broker.is_active());
    let mut others: Vec<_> = others.map(|(id, broker)| (id, broker.epoch)).collect();
    let lower = others.partition_point(|(id, _)| *id < local);
    others.rotate_left(lower);
    others
}

/// Connects to each registration that this broker has to test, until that succeeds. Never returns.
pub async fn test_others(brokers: InterBrokerClient, metadata: MetadataCache) {
    let mut reached: SortedMap<BrokerId, BrokerEpoch> = SortedMap::new();
    let mut backoff = BACKOFF_MIN;
    let mut warn_at = None;
    // The others reject a broker that is not registered.
    metadata.wait_for(|image| image.broker(brokers.local).is_some()).await;
    loop {
        let untested = |image: &Image| -> Vec<_> {
            let assigned = others_after(image, brokers.local).into_iter().rev().take(TESTERS_MAX);
            assigned.filter(|(id, epoch)| reached.get(id) != Some(epoch)).collect()
        };
        let image = metadata.image();
        let due = untested(&image);
        if due.is_empty() {
            drop(image);
            backoff = BACKOFF_MIN;
            warn_at = None;
            metadata.wait_for(|image| !untested(image).is_empty()).await;
            continue;
        }
        let quiet_until = *warn_at.get_or_insert(time::now() + WARNING_INTERVAL);
        let results = join_all(due.iter().map(|(id, _)| connect(&brokers, &image, *id))).await;
        let has_failed = results.iter().any(Result::is_err);
        for ((broker_id, epoch), result) in due.into_iter().zip(results) {
            match result {
                Ok(()) => {
                    reached.insert(broker_id, epoch);
                }
                Err(error) if time::now() >= quiet_until => {
                    tracing::warn!(%broker_id, error, "cannot reach a broker at its advertised address");
                    warn_at = None;
                }
                Err(_) => {}
            }
        }
        if has_failed {
            time::sleep(backoff).await;
            backoff = (2 * backoff).min(BACKOFF_MAX);
        }
    }
}

async fn connect(brokers: &InterBrokerClient, image: &Image, receiver: BrokerId) -> Result<(), String> {
    let route = brokers.route(image, receiver, "reachability");
    let (address, options) = route.ok_or_else(|| format!("it has no listener {}", brokers.listener))?;
    let options = ConnectionOptions { connect_timeout: CONNECT_TIMEOUT, ..options };
    Connection::connect(&address, options).await.map(drop).map_err(|error| error.to_string())
}
