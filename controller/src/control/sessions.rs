//! Pure. Broker sessions and failure detection: the active controller's in-memory state, driven by heartbeats and
//! probes.
//!
//! A heartbeat renews the session without writing a record. A broker is fenced when its session expires, or immediately
//! when there is evidence that its process has died. After the heartbeat connection breaks, the controller probes the
//! broker's listener. The evidence is two refused connections [`PROBE_INTERVAL_MS`] apart, or a response from another
//! incarnation. A connect timeout is not evidence, because the network may be partitioned. If this controller has never
//! reached the address, refused connections count only after the broker has had [`RECONNECT_MS`] to send a heartbeat.
//! A broker that has not sent this controller a heartbeat yet also gets time for one ([`FAILOVER_MS`]).
//! With `gregor.fast.failover.enable=false` there are no probes, and only the session timeout counts. As in Kafka, the
//! controller then looks for expired sessions only [`CHECKS_PER_SESSION`] times in each.
//!
//! All times are on the controller's monotonic clock. Sessions do not survive a controller failover: a new active
//! controller restarts every session and probes every broker immediately (`BrokerHeartbeatTracker`,
//! `BrokerHeartbeatManager`).

use collections::SortedMap;
use metadata::event::FencingReason;
use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId, IncarnationId, MetadataOffset, MonotonicMillis};
use protocol::internal::MetadataCheckpoint;
use protocol::messages::BrokerHeartbeatRequest;
use runtime::mutant;
use std::time::Duration;

/// The delay between two probes of a broker, in milliseconds.
pub const PROBE_INTERVAL_MS: u64 = 100;
/// The time that a broker already searching for the active controller needs to find a new one, in milliseconds.
pub const FAILOVER_MS: u64 = 300;
/// The maximum time that a running broker needs to find the active controller after its connection broke, in
/// milliseconds.
pub const RECONNECT_MS: u64 = 700;
/// How often Kafka looks for expired sessions in one session timeout (`QuorumController.maybeFenceStaleBrokerPeriodNs`).
pub const CHECKS_PER_SESSION: u64 = 8;

/// An action that the I/O layer must perform for a broker session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEffect {
    /// Connect to the broker's listener, request its incarnation id, and pass the result to [`BrokerSessions::probed`].
    Probe {
        /// The broker to probe.
        broker_id: BrokerId,
        /// The broker epoch of the session, to be passed back with the result.
        broker_epoch: BrokerEpoch,
    },
    /// Submit the `FenceBroker` operation: the broker is presumed dead.
    Fence {
        /// The broker to fence.
        broker_id: BrokerId,
        /// The broker epoch of the session that ended.
        broker_epoch: BrokerEpoch,
        /// The evidence: an expired session, or the result of a probe.
        reason: FencingReason,
    },
}

/// The result of a liveness probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// A broker process responded.
    Alive {
        /// The incarnation of the process that responded.
        incarnation_id: IncarnationId,
    },
    /// The connection was refused, at an address where this controller has reached the broker before.
    Refused,
    /// The connection was refused, and this controller has never reached the broker.
    NeverReached {
        /// Whether connections were also refused while the broker was known to be running.
        refused_while_alive: bool,
    },
    /// The probe timed out or failed in another way, which is inconclusive.
    Unreachable,
}

/// The failure detector's state for one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Suspicion {
    /// The broker is not suspected.
    None,
    /// A probe is in flight, after `refusals` refused connections.
    Probing { refusals: u32 },
    /// The next probe is due at `retry_at`, after `refusals` refused connections.
    Waiting { refusals: u32, retry_at: MonotonicMillis },
}

/// The session of one broker registration.
#[derive(Clone, Debug)]
struct Session {
    broker_epoch: BrokerEpoch,
    incarnation_id: IncarnationId,
    fenced: bool,
    /// The time of the last heartbeat, or of the start of the session.
    last_contact: MonotonicMillis,
    /// The highest metadata offset that the broker has reported as applied.
    metadata_offset: Option<MetadataOffset>,
    /// The time of the last heartbeat that this controller received.
    heartbeat_at: Option<MonotonicMillis>,
    suspicion: Suspicion,
    /// The time of the first refused connection of the latest suspicion.
    suspected_at: MonotonicMillis,
    /// Whether the broker was presumed dead or allowed to shut down since its last heartbeat.
    dead: bool,
    /// See [`BrokerSessions::may_have_newer_metadata`].
    may_be_ahead: bool,
}

/// Tracks the session of each registered broker, and decides when to probe or fence it.
#[derive(Debug)]
pub struct BrokerSessions {
    timeout_ms: u64,
    /// Whether a broken heartbeat connection leads to a probe.
    may_probe: bool,
    /// An expired session is noticed at the next multiple of this time.
    check_interval_ms: u64,
    by_broker: SortedMap<BrokerId, Session>,
    /// The next offset of the image that the sessions were last reconciled with.
    image_offset: MetadataOffset,
}

impl BrokerSessions {
    /// Creates a tracker without sessions. `timeout_ms` is `broker.session.timeout.ms`, and `may_probe` is
    /// `gregor.fast.failover.enable`.
    pub fn new(timeout_ms: u64, may_probe: bool) -> Self {
        let check_interval_ms = if may_probe { 1 } else { (timeout_ms / CHECKS_PER_SESSION).max(1) };
        Self { timeout_ms, may_probe, check_interval_ms, by_broker: SortedMap::new(), image_offset: MetadataOffset(0) }
    }

    /// Restarts the session of every registered broker, and returns a probe for each.
    pub fn activate(&mut self, image: &Image, now: MonotonicMillis) -> Vec<SessionEffect> {
        self.by_broker.clear();
        self.applied(image, now);
        self.by_broker.values_mut().for_each(|session| session.may_be_ahead = true);
        let brokers: Vec<BrokerId> = self.by_broker.keys().copied().collect();
        brokers.into_iter().filter_map(|broker_id| self.connection_broken(broker_id)).collect()
    }

    /// Reconciles the sessions with the image: a new registration starts a session, and a removed or replaced one ends
    /// it.
    pub fn applied(&mut self, image: &Image, now: MonotonicMillis) {
        self.image_offset = image.offset();
        self.by_broker.retain(|broker_id, session| {
            image.broker(*broker_id).is_some_and(|broker| broker.epoch == session.broker_epoch)
        });
        for (broker_id, broker) in image.brokers() {
            let session = self.by_broker.entry(broker_id).or_insert_with(|| Session {
                broker_epoch: broker.epoch,
                incarnation_id: broker.incarnation_id,
                fenced: broker.fenced,
                last_contact: now,
                metadata_offset: None,
                heartbeat_at: None,
                suspected_at: now,
                suspicion: Suspicion::None,
                dead: false,
                may_be_ahead: false,
            });
            session.fenced = broker.fenced;
        }
    }

    /// Renews a broker's session. Ignores a heartbeat whose broker epoch differs from the one in the image.
    pub fn heartbeat(&mut self, image: &Image, request: &BrokerHeartbeatRequest, now: MonotonicMillis) {
        let broker_id = BrokerId::from(request.broker_id);
        let broker_epoch = BrokerEpoch(request.broker_epoch);
        if image.broker(broker_id).is_none_or(|broker| broker.epoch != broker_epoch) {
            return;
        }
        if let Some(session) = self.by_broker.get_mut(&broker_id).filter(|session| session.broker_epoch == broker_epoch)
        {
            session.last_contact = session.last_contact.max(now);
            session.heartbeat_at = Some(now);
            session.metadata_offset =
                session.metadata_offset.max(Some(MetadataOffset(request.current_metadata_offset)));
            session.suspicion = Suspicion::None;
            session.dead = false;
            let field = request.unknown_tagged_fields.get(&MetadataCheckpoint::TAG);
            let known = field.and_then(|bytes| MetadataCheckpoint::decode(bytes));
            if known.is_some_and(|known| image.history().contains(known.position)) {
                session.may_be_ahead = false;
            }
        }
    }

    /// Ends the session of a broker that was allowed to shut down, so that its next incarnation can register
    /// immediately.
    pub fn end_session(&mut self, broker_id: BrokerId) {
        if let Some(session) = self.by_broker.get_mut(&broker_id) {
            session.dead = true;
            session.suspicion = Suspicion::None;
        }
    }

    /// Handles a broken heartbeat connection. Returns a probe unless probes are disabled, the broker is already
    /// suspected or its session has ended.
    pub fn connection_broken(&mut self, broker_id: BrokerId) -> Option<SessionEffect> {
        let session = self.by_broker.get_mut(&broker_id)?;
        if !self.may_probe || session.dead || session.suspicion != Suspicion::None {
            return None;
        }
        session.suspicion = Suspicion::Probing { refusals: 0 };
        Some(SessionEffect::Probe { broker_id, broker_epoch: session.broker_epoch })
    }

    /// Handles a probe result; `broker_epoch` is the one from the effect. Returns a fence effect if the result shows
    /// that the process died, normally on the second refused connection.
    pub fn probed(
        &mut self,
        broker_id: BrokerId,
        broker_epoch: BrokerEpoch,
        result: ProbeResult,
        now: MonotonicMillis,
    ) -> Option<SessionEffect> {
        let session = self.by_broker.get_mut(&broker_id).filter(|session| session.broker_epoch == broker_epoch)?;
        // A heartbeat that arrived in the meantime overrides the probe.
        let Suspicion::Probing { refusals } = session.suspicion else { return None };
        session.suspicion = Suspicion::None;
        if refusals == 0 {
            session.suspected_at = now;
        }
        let (proven, refusals) = match result {
            ProbeResult::Alive { incarnation_id } if incarnation_id == session.incarnation_id => return None,
            ProbeResult::Alive { .. } => (true, refusals),
            ProbeResult::Refused if session.heartbeat_at.is_some() => (refusals > 0, refusals + 1),
            ProbeResult::Refused => (now.since(session.suspected_at) >= FAILOVER_MS, refusals + 1),
            // No heartbeat connection broke either, so the broker may still be waiting for the previous controller.
            ProbeResult::NeverReached { refused_while_alive: true } if session.heartbeat_at.is_none() => {
                (false, refusals)
            }
            ProbeResult::NeverReached { .. } => (now.since(session.suspected_at) >= RECONNECT_MS, refusals + 1),
            // A terminating process may still accept connections and then reset them.
            ProbeResult::Unreachable => (false, refusals),
        };
        if !proven && now < session.last_contact.plus(self.timeout_ms) {
            session.suspicion = Suspicion::Waiting { refusals, retry_at: now.plus(PROBE_INTERVAL_MS) };
        }
        let is_replaced = matches!(result, ProbeResult::Alive { .. });
        let reason = if is_replaced { FencingReason::ProcessReplaced } else { FencingReason::ConnectionRefused };
        proven.then(|| session.presume_dead(broker_id, reason, now))
    }

    /// Returns the effects that are due at `now`. If a broker that is presumed dead remains unfenced, the fence effect
    /// is repeated after another session timeout.
    pub fn tick(&mut self, now: MonotonicMillis) -> Vec<SessionEffect> {
        let mut effects = Vec::new();
        for (broker_id, session) in &mut self.by_broker {
            let broker_id = *broker_id;
            let broker_epoch = session.broker_epoch;
            if session.fence_at(self.timeout_ms, self.check_interval_ms).is_some_and(|at| now >= at) {
                let reason = FencingReason::SessionExpired { timeout: Duration::from_millis(self.timeout_ms) };
                effects.push(session.presume_dead(broker_id, reason, now));
            } else if let Suspicion::Waiting { refusals, retry_at } = session.suspicion
                && now >= retry_at
            {
                session.suspicion = Suspicion::Probing { refusals };
                effects.push(SessionEffect::Probe { broker_id, broker_epoch });
            }
        }
        effects
    }

    /// Returns the next time at which [`BrokerSessions::tick`] has an effect.
    pub fn next_deadline(&self) -> Option<MonotonicMillis> {
        let expiry = |session: &Session| session.fence_at(self.timeout_ms, self.check_interval_ms);
        let retry = |session: &Session| match session.suspicion {
            Suspicion::Waiting { retry_at, .. } => Some(retry_at),
            Suspicion::None | Suspicion::Probing { .. } => None,
        };
        self.by_broker.values().flat_map(|session| [expiry(session), retry(session)]).flatten().min()
    }

    /// Returns whether this registration still has a session: the timeout has not expired, and there is no evidence
    /// that the process died. A registration that is not yet applied counts as live.
    pub fn is_live(&self, broker_id: BrokerId, broker_epoch: BrokerEpoch, now: MonotonicMillis) -> bool {
        match self.by_broker.get(&broker_id).filter(|session| session.broker_epoch == broker_epoch) {
            Some(session) => {
                !session.dead && session.refusals() < 2 && now < session.last_contact.plus(self.timeout_ms)
            }
            None => broker_epoch.0 >= self.image_offset.0,
        }
    }

    /// Returns the age of the broker's last heartbeat in milliseconds, or `None` if it has sent none or its session has
    /// ended.
    pub fn heartbeat_age_ms(&self, broker_id: BrokerId, now: MonotonicMillis) -> Option<u64> {
        let session = self.by_broker.get(&broker_id).filter(|session| !session.dead)?;
        Some(now.since(session.heartbeat_at?)).filter(|age_ms| *age_ms < self.timeout_ms)
    }

    /// Returns whether the broker registered with an earlier controller, and has not yet reported a metadata position that
    /// this one has. It may then know of records that a restore has lost.
    #[mutant("shrink-precedes-report-of-restore", session.may_be_ahead => false)]
    pub fn may_have_newer_metadata(&self, broker_id: BrokerId) -> bool {
        self.by_broker.get(&broker_id).is_some_and(|session| session.may_be_ahead)
    }

    /// Returns whether every active broker has reported that it applied the record at `offset`
    /// (`BrokerHeartbeatManager.lowestActiveOffset`).
    pub fn all_applied(&self, image: &Image, offset: MetadataOffset) -> bool {
        let has_applied = |broker_id: BrokerId| {
            self.by_broker.get(&broker_id).is_some_and(|session| session.metadata_offset >= Some(offset))
        };
        image.brokers().filter(|(_, broker)| broker.is_active()).all(|(broker_id, _)| has_applied(broker_id))
    }
}

impl Session {
    /// Returns the first check at which the session has expired, unless the broker is fenced.
    #[mutant("session-expires-early", self.last_contact.plus(timeout_ms) => self.last_contact.plus(timeout_ms * 9 / 10))]
    fn fence_at(&self, timeout_ms: u64, check_interval_ms: u64) -> Option<MonotonicMillis> {
        let expiry = self.last_contact.plus(timeout_ms);
        (!self.fenced).then(|| MonotonicMillis(expiry.0.next_multiple_of(check_interval_ms)))
    }

    /// Returns the number of refused connections in the current suspicion.
    fn refusals(&self) -> u32 {
        match self.suspicion {
            Suspicion::None => 0,
            Suspicion::Probing { refusals } | Suspicion::Waiting { refusals, .. } => refusals,
        }
    }

    /// Marks the broker as presumed dead, restarts the session timeout, and returns the fence effect.
    fn presume_dead(&mut self, broker_id: BrokerId, reason: FencingReason, now: MonotonicMillis) -> SessionEffect {
        self.dead = true;
        self.last_contact = now;
        self.suspicion = Suspicion::None;
        SessionEffect::Fence { broker_id, broker_epoch: self.broker_epoch, reason }
    }
}

#[cfg(test)]
mod tests;
