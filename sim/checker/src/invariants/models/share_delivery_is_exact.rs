//! Pure. Which records must a ShareFetch lend, and which acknowledgements must a leader accept (KIP-932)?
//!
//! Suppose that member `a` holds offsets 0 to 4, and that the log ends at 10. A fetch of member `b` must then acquire
//! offsets from 5 on, with delivery count 1, and its response must have their batches. If `b` accepts offset 4, it must
//! get `INVALID_RECORD_STATE`. So must `a`, from the millisecond in which its lock expires.
//!
//! The model keeps the state of each record on each leader. A leader's events say only *when* it acts. What it must do
//! then follows from the request, its log, the group's configs in the metadata, and the simulator's clock.
//!
//! | File | Rules |
//! |---|---|
//! | [`sessions`] | Share sessions and their epochs |
//! | [`window`] | Acknowledgements, locks, and the writes to the share coordinator |
//! | [`acquisition`] | The records that a fetch gets, and those that no member gets |
//! | [`exchange`] | What a response reports of all this, and how long a fetch may wait |
//!
//! A leader has these choices:
//!
//! - Its read may end after any batch, because a read ends with its segment.
//! - It may discard its state, or withhold records until it has compared that with the stored one. `settles` checks
//!   that this ends, and `share_offsets_are_exact` checks the state that it loads.
//! - It may divide the acquired records into any ranges, because `BatchSize` is only a hint.

mod acquisition;
mod exchange;
mod messages;
mod sessions;
mod settings;
#[cfg(test)]
mod tests;
mod window;

use super::ReferenceModel;
use crate::{
    event::{ClusterEvent, Inspection, RequestId},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Guarantee, ServedRequest},
};
use broker_events::{ChangeCause, DeliveryAction, ReplicaEvent, ShareEvent};
use collections::{SortedMap, SortedSet};
use exchange::ShareExchange;
use messages::{ShareRequest, ShareResponse};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{BrokerId, TopicPartition},
    share::{SharePartitionKey, StateBatch},
};
use sessions::{Member, Sessions};
use settings::LeaderContext;
use window::Window;

pub const INVARIANT: Invariant = Invariant {
    name: "share_delivery_is_exact",
    description: "a leader lends, locks and finishes exactly the records that requests, log and time call for",
    needs: &[Guarantee::Records],
    ..Invariant::model::<ShareDelivery>(&[
        EventKind::Handler,
        EventKind::Share,
        EventKind::Replica,
        EventKind::Simulator,
        EventKind::Inspection,
    ])
};

/// The share partitions of one group on one broker.
type Windows = SortedMap<TopicPartition, Window>;

#[derive(Default)]
struct ShareDelivery {
    brokers: SortedMap<BrokerId, ShareBroker>,
}

#[derive(Default)]
struct ShareBroker {
    sessions: Sessions,
    groups: SortedMap<String, Windows>,
    /// The acknowledgements that the share coordinator has confirmed, until their request completes.
    stored: SortedSet<(RequestId, TopicPartition)>,
    /// A violation that was found at the start of a poll, and is reported with the next response.
    violation: Option<String>,
}

impl ReferenceModel for ShareDelivery {
    const APIS: &[ApiKey] = &[api::SHARE_FETCH, api::SHARE_ACKNOWLEDGE];

    /// `None` if the request is malformed.
    type Expected = Option<ShareExchange>;

    fn before_poll(&mut self, ledger: &Ledger, request: &ServedRequest, expected: &mut Self::Expected) {
        let broker = self.brokers.entry(request.node).or_default();
        broker.sessions.apply_arrival();
        let released = broker.check_ended_sessions();
        let polled = broker.before_poll(ledger, request, expected);
        if let Err(violation) = released.and(polled) {
            broker.violation.get_or_insert(violation);
        }
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        cause: Option<(&ServedRequest, &mut Self::Expected)>,
    ) -> Verdict {
        let id = observed.broker;
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.brokers.remove(&BrokerId(*broker));
            }
            AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, high_watermark, .. }) => {
                let groups = self.brokers.entry(id).or_default().groups.values_mut();
                for window in groups.filter_map(|windows| windows.get_mut(partition)) {
                    window.high_watermarks.push((ledger.now, *high_watermark));
                }
            }
            AnyEvent::Inspection(Inspection::Memory(counts)) => {
                let sessions = &mut self.brokers.entry(id).or_default().sessions;
                sessions.apply_arrival();
                let open = sessions.count();
                if counts.share_sessions != open {
                    return fail!(
                        Node(id),
                        "broker {id} keeps {} share sessions, but {open} are open",
                        counts.share_sessions
                    );
                }
            }
            AnyEvent::Share(ShareEvent::Disconnected(peer)) => {
                let sessions = &mut self.brokers.entry(id).or_default().sessions;
                sessions.apply_arrival();
                sessions.disconnect(*peer);
            }
            AnyEvent::Share(ShareEvent::Leader(key, _, action)) => {
                let broker = self.brokers.entry(id).or_default();
                broker.sessions.apply_arrival();

                let leader = LeaderContext::new(ledger, id, &key.group_id);
                let exchange = cause.and_then(|(_, expected)| expected.as_mut());
                let followed = broker.follow(&leader, key, action, exchange);
                followed.map_err(|what| {
                    failure!(SharePartition(key.clone()), "{} in {}: broker {id} {what}", key.group_id, key.tp)
                })?;
            }
            _ => {}
        }
        Ok(())
    }

    fn judge(&mut self, ledger: &Ledger, request: &ServedRequest, expected: Self::Expected) -> Verdict {
        let broker = self.brokers.entry(request.node).or_default();
        if let Some(violation) = broker.violation.take() {
            return fail!(Node(request.node), "{violation}");
        }
        let Some((exchange, response)) = expected.zip(ShareResponse::of(request)) else { return Ok(()) };

        if matches!(response.error, ErrorCode::GroupAuthorizationFailed | ErrorCode::UnsupportedVersion) {
            broker.sessions.cancel_arrival();
            return Ok(());
        }
        broker.sessions.apply_arrival();

        let member = &exchange.request.member;
        let leader = LeaderContext::new(ledger, request.node, &member.group);
        let verdict = exchange.judge(&leader, broker, &response);
        broker.stored.retain(|(id, _)| *id != request.id);
        verdict.map_err(|what| failure!(group(&member.group), "from {member} {what}"))
    }
}

impl ShareBroker {
    fn window(&self, group: &str, tp: TopicPartition) -> Option<&Window> {
        self.groups.get(group)?.get(&tp)
    }

    fn windows(&self, group: &str) -> impl Iterator<Item = &Window> + use<'_> {
        self.groups.get(group).into_iter().flat_map(Windows::values)
    }

    fn held_by(&self, member: &Member) -> usize {
        self.windows(&member.group).map(|window| window.held_by(&member.id).len()).sum()
    }

    fn check_ended_sessions(&mut self) -> Result<(), String> {
        match self.sessions.take_ended().iter().find(|member| self.held_by(member) > 0) {
            Some(member) => Err(format!("finds that {member} has kept its locks after the end of its session")),
            None => Ok(()),
        }
    }

    fn before_poll(
        &mut self,
        ledger: &Ledger,
        served: &ServedRequest,
        expected: &mut Option<ShareExchange>,
    ) -> Result<(), String> {
        if let Some(exchange) = expected {
            let leader = LeaderContext::new(ledger, served.node, &exchange.request.member.group);
            exchange.resume(&leader, self);
            return Ok(());
        }
        let Some(request) = ShareRequest::of(served) else { return Ok(()) };

        let leader = LeaderContext::new(ledger, served.node, &request.member.group);
        let on_time = self.windows(&request.member.group).try_for_each(|window| window.check_deadlines(&leader));
        let session = self.sessions.arrive(ledger, served, &request);
        *expected = Some(ShareExchange::new(&leader, self, request, session));
        on_time
    }

    fn follow(
        &mut self,
        leader: &LeaderContext<'_>,
        key: &SharePartitionKey,
        action: &DeliveryAction,
        exchange: Option<&mut ShareExchange>,
    ) -> Result<(), String> {
        let windows = self.groups.entry(key.group_id.clone()).or_default();
        match (action, windows.get_mut(&key.tp), exchange) {
            (DeliveryAction::ChoosingStart | DeliveryAction::ChoseStart(_), ..) => {}
            (DeliveryAction::Loaded(_, stored), ..) => {
                windows.insert(key.tp, Window::load(leader, key.tp, stored));
            }
            (DeliveryAction::Discarded, ..) => {
                windows.remove(&key.tp);
            }
            (DeliveryAction::Withheld, _, Some(exchange)) => exchange.withhold(key.tp),
            (DeliveryAction::Reading, Some(window), Some(exchange)) => exchange.start_read(leader, window),
            (DeliveryAction::Writing(write), Some(window), _) => window.start_write(write)?,
            (DeliveryAction::Stored(start_offset), Some(window), _) => {
                let confirmed = window.complete_write(*start_offset)?;
                self.stored.extend(confirmed.into_iter().map(|id| (id, key.tp)));
            }
            (DeliveryAction::Changed(cause, batches), Some(_), exchange) => {
                self.follow_change(leader, key, cause, batches, exchange)?;
            }
            _ => return Err(format!("reports {action:?} without a loaded state or a request")),
        }

        if let Some(window) = self.groups.get_mut(&key.group_id).and_then(|windows| windows.get_mut(&key.tp)) {
            window.active_at = leader.ledger.now;
        }
        Ok(())
    }

    fn follow_change(
        &mut self,
        leader: &LeaderContext<'_>,
        key: &SharePartitionKey,
        cause: &ChangeCause,
        batches: &[StateBatch],
        exchange: Option<&mut ShareExchange>,
    ) -> Result<(), String> {
        let window = self.groups.get_mut(&key.group_id).and_then(|windows| windows.get_mut(&key.tp));
        let window = window.expect("the caller has found the window");
        let changed = match (cause, exchange) {
            (ChangeCause::Fetch(_), Some(exchange)) => exchange.acquire(leader, window, batches)?,
            (ChangeCause::Acknowledgement(_), Some(exchange)) => exchange.acknowledge(leader, window)?,
            (ChangeCause::NoRecord, Some(exchange)) => exchange.archive(leader, window, batches),
            (ChangeCause::Expiry, _) => window.expire(leader)?,
            (ChangeCause::DeadLetter, _) => window.complete_dead_letters(batches),
            (ChangeCause::SessionEnd(id), _) => {
                let member = Member { group: key.group_id.clone(), id: id.clone() };
                if self.sessions.is_open(&member) {
                    return Err(format!("releases the records of {member}, whose session is open"));
                }
                window.release_all(leader, id)
            }
            (_, None) => return Err(format!("reports {cause:?} without a request")),
        };
        window.compare(&changed, batches).map_err(|what| format!("after {cause:?} {what}"))
    }
}
