//! Pure. The controller answers each BrokerHeartbeat as the broker's lifecycle requires (KIP-631, KIP-841,
//! `BrokerHeartbeatManager.calculateNextBrokerState`).
//!
//! | The broker is | Its heartbeat | It becomes |
//! |---|---|---|
//! | Not registered with that broker epoch | Any | Nothing: it gets `STALE_BROKER_EPOCH` |
//! | In controlled shutdown | Any | Free to shut down, once all active brokers have applied the start of that |
//! | Unfenced, and the leader of a partition | Only wants to shut down | In controlled shutdown |
//! | Any other | Wants to shut down | Free to shut down |
//! | Any other | Wants to be fenced, or has no log directory left | Fenced |
//! | Fenced | Is behind the broker's own registration | Fenced |
//! | Any other | Any other | Unfenced |
//!
//! The controller decides in a task of its own. So the response must be right for a state that the metadata has had during
//! the request, and the metadata must then have had the state that the response reports. That state would also explain the
//! response, so each record that changes a broker's state must be right for the state before it too. By then the broker has
//! lost its leaderships, so the model does not notice if a leader is freed without a controlled shutdown.

use super::{ReferenceModel, envelopes};
use crate::{
    event::RequestId,
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Guarantee, ServedRequest},
    time::SimTime,
};
use collections::SortedMap;
use metadata::{
    event::ControllerEvent,
    image::{BrokerImage, Image},
    record::Record,
};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, MetadataOffset},
    messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
};
use std::ops::Range;

/// Compares the response to each heartbeat of a broker with Kafka's rules.
pub const INVARIANT: Invariant = Invariant {
    name: "heartbeats_match_model",
    description: "a broker is unfenced, fenced or free to shut down exactly when its heartbeats call for that",
    // A restore takes back registrations without a record.
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::model::<HeartbeatModel>(&[EventKind::Handler, EventKind::Controller])
};

/// What a heartbeat makes of its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextState {
    Stale,
    Fenced,
    Unfenced,
    ControlledShutdown,
    FreeToShutDown,
}

impl NextState {
    fn is_reported_by(self, response: &BrokerHeartbeatResponse) -> bool {
        let code = ErrorCode::from_wire(response.error_code);
        match self {
            Self::Stale => code == ErrorCode::StaleBrokerEpoch,
            _ if !code.is_none() => false,
            Self::Fenced => response.is_fenced && !response.should_shut_down,
            Self::Unfenced | Self::ControlledShutdown => !response.is_fenced && !response.should_shut_down,
            Self::FreeToShutDown => response.is_fenced && response.should_shut_down,
        }
    }

    fn is_true_of(self, broker: Option<&BrokerImage>) -> bool {
        let Some(broker) = broker else { return self == Self::Stale };
        match self {
            Self::Stale => false,
            Self::Fenced | Self::FreeToShutDown => broker.fenced,
            Self::Unfenced => broker.is_active(),
            Self::ControlledShutdown => !broker.fenced && broker.controlled_shutdown,
        }
    }
}

/// A controller, and the registration of a broker.
type Session = (BrokerId, BrokerId, BrokerEpoch);

#[derive(Default)]
struct HeartbeatModel {
    /// The heartbeats that may still take effect, each with its controller.
    open: SortedMap<RequestId, (BrokerId, BrokerHeartbeatRequest)>,
    /// How often each broker was presumed dead and not fenced for it. `failures_are_detected` judges that.
    presumed_dead: SortedMap<BrokerId, u32>,
    /// The highest metadata offset in the heartbeats that have arrived. The controller can know of no more.
    arrived: SortedMap<Session, MetadataOffset>,
    /// That of the last one that it has accepted, and the times of that one's arrival and of its response.
    accepted: SortedMap<Session, (MetadataOffset, Range<SimTime>)>,
}

fn registration<'a>(image: &'a Image, request: &BrokerHeartbeatRequest) -> Option<&'a BrokerImage> {
    image.broker(request.broker_id.into()).filter(|broker| broker.epoch.0 == request.broker_epoch)
}

/// Returns the broker's next state if the controller knows these metadata offsets of the brokers.
fn next_state(
    image: &Image,
    controller: BrokerId,
    request: &BrokerHeartbeatRequest,
    offsets: &SortedMap<Session, MetadataOffset>,
) -> NextState {
    let Some(broker) = registration(image, request) else { return NextState::Stale };
    let leads = || image.partitions().any(|(_, state)| state.leader == Some(request.broker_id.into()));
    if !broker.fenced && broker.controlled_shutdown {
        let has_applied = |(id, other): (BrokerId, &BrokerImage)| {
            !other.is_active()
                || offsets.get(&(controller, id, other.epoch)).copied() >= broker.controlled_shutdown_offset
        };
        let is_free = image.brokers().all(has_applied) && !leads();
        return if is_free { NextState::FreeToShutDown } else { NextState::ControlledShutdown };
    }

    let failed = &request.offline_log_dirs;
    let has_no_directory =
        !failed.is_empty() && broker.directories.iter().all(|directory| failed.contains(&directory.0));
    let must_be_fenced = request.want_fence || has_no_directory;
    if request.want_shut_down {
        let hands_over = !broker.fenced && !must_be_fenced && leads();
        return if hands_over { NextState::ControlledShutdown } else { NextState::FreeToShutDown };
    }
    let is_behind = broker.fenced && request.current_metadata_offset < broker.epoch.0;
    if must_be_fenced || is_behind { NextState::Fenced } else { NextState::Unfenced }
}

impl HeartbeatModel {
    fn check_record(&mut self, record: &Record, before: &Image) -> Verdict {
        let (broker, states): (_, &[_]) = match record {
            Record::UnfenceBroker { broker_id, .. } => (*broker_id, &[NextState::Unfenced]),
            Record::FenceBroker { broker_id, .. } => (*broker_id, &[NextState::Fenced, NextState::FreeToShutDown]),
            // The broker leads nothing any more.
            Record::BrokerControlledShutdown { broker_id, .. } => (*broker_id, &[NextState::FreeToShutDown]),
            _ => return Ok(()),
        };
        let mut own = self.open.values().filter(|(_, request)| broker == request.broker_id.into());
        if own.any(|(controller, request)| states.contains(&next_state(before, *controller, request, &self.arrived))) {
            return Ok(());
        }

        let presumed_dead = self.presumed_dead.entry(broker).or_default();
        if matches!(record, Record::FenceBroker { .. }) && *presumed_dead > 0 {
            *presumed_dead -= 1;
            return Ok(());
        }
        fail!(Node(broker), "no heartbeat of broker {broker} calls for {record:?}")
    }

    /// Returns the offsets that a controller knew before a request arrived. It forgets them when it becomes active, or has
    /// been paused.
    fn surely_known(&self, ledger: &Ledger, served: &ServedRequest) -> SortedMap<Session, MetadataOffset> {
        let is_active = ledger.availability().active_controller() == Some(served.node);
        let since = if is_active { ledger.availability().deciding_since(&[], BrokerId::NONE) } else { SimTime::NEVER };
        let known =
            self.accepted.iter().filter(|(_, (_, times))| since < times.start && times.end < served.received_at);
        known.map(|(session, (offset, _))| (*session, *offset)).collect()
    }
}

impl ReferenceModel for HeartbeatModel {
    const APIS: &[ApiKey] = &[api::BROKER_HEARTBEAT];

    /// The next offset of the metadata that the controller had applied when the request arrived.
    type Expected = Option<MetadataOffset>;

    fn before_poll(&mut self, ledger: &Ledger, served: &ServedRequest, since: &mut Option<MetadataOffset>) {
        let Some(request) = served.request::<BrokerHeartbeatRequest>().filter(|_| since.is_none()) else { return };
        let session = (served.node, request.broker_id.into(), BrokerEpoch(request.broker_epoch));
        let offset = MetadataOffset(request.current_metadata_offset);
        let highest = self.arrived.entry(session).or_insert(offset);
        *highest = offset.max(*highest);
        self.open.insert(served.id, (served.node, request.clone()));
        *since = Some(ledger.metadata.applied_by(served.node, true));
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        _cause: Option<(&ServedRequest, &mut Self::Expected)>,
    ) -> Verdict {
        if let AnyEvent::Controller(ControllerEvent::BrokerDead { broker_id, .. }) = observed.event {
            *self.presumed_dead.entry(*broker_id).or_default() += 1;
        }
        ledger.metadata.new_record.as_ref().map_or(Ok(()), |(_, record, before)| self.check_record(record, before))
    }

    fn judge(&mut self, ledger: &Ledger, served: &ServedRequest, since: Option<MetadataOffset>) -> Verdict {
        let Some((request, since)) = served.request::<BrokerHeartbeatRequest>().zip(since) else { return Ok(()) };
        let Some(response) = served.response::<BrokerHeartbeatRequest>() else { return Ok(()) };
        let code = ErrorCode::from_wire(response.error_code);
        if code != ErrorCode::RequestTimedOut {
            self.open.remove(&served.id);
        }
        if envelopes::UNDECIDED.contains(&code) {
            return Ok(());
        }
        if code.is_none() {
            let session = (served.node, request.broker_id.into(), BrokerEpoch(request.broker_epoch));
            self.accepted
                .insert(session, (MetadataOffset(request.current_metadata_offset), served.received_at..ledger.now));
            if response.is_caught_up != (request.current_metadata_offset >= request.broker_epoch) {
                return fail!(
                    Node(request.broker_id.into()),
                    "returns is_caught_up={} for {request:?}",
                    response.is_caught_up
                );
            }
        }

        let images = Vec::from_iter(ledger.metadata.images_back_to(since));
        let known = if request.want_shut_down { self.surely_known(ledger, served) } else { SortedMap::new() };
        let mut allowed = Vec::new();
        for (position, image) in images.iter().enumerate() {
            for offsets in [&known, &self.arrived] {
                let next = next_state(image, served.node, request, offsets);
                let is_in_effect =
                    || images[..=position].iter().any(|later| next.is_true_of(registration(later, request)));
                if next.is_reported_by(response) && is_in_effect() {
                    return Ok(());
                }
                allowed.push(next);
            }
        }
        allowed.dedup();
        fail!(
            Node(request.broker_id.into()),
            "returns {code}, is_fenced={} and should_shut_down={} to broker {}, which must become one of {allowed:?}",
            response.is_fenced,
            response.should_shut_down,
            request.broker_id.0
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, activated, assert_violation, messages};
    use protocol::api::Plane;

    /// Broker `id` has the broker epoch `id - 1`.
    fn request(id: i32, offset: i64) -> BrokerHeartbeatRequest {
        let request = BrokerHeartbeatRequest::default().with_broker_id(id.into()).with_broker_epoch(i64::from(id) - 1);
        request.with_current_metadata_offset(offset).with_want_fence(false)
    }

    /// Controller 1 gets a heartbeat, commits a record, and reports this state.
    fn answer(fixture: Fixture, request: BrokerHeartbeatRequest, record: Record, state: NextState) -> Fixture {
        let response = BrokerHeartbeatResponse::default()
            .with_is_caught_up(request.current_metadata_offset >= request.broker_epoch)
            .with_is_fenced(matches!(state, NextState::Fenced | NextState::FreeToShutDown))
            .with_should_shut_down(state == NextState::FreeToShutDown);
        let exchange = messages(1, &request, Some(response));
        let waiting = fixture.receive(1, 0, Plane::Controller, &exchange).suspend(1);
        waiting.record(record).resume(1, 0).complete(1, &exchange)
    }

    fn cluster() -> Fixture {
        Fixture::new(INVARIANT).cluster().controller(2, ControllerEvent::Voting).controller(1, activated(1))
    }

    fn fence() -> Record {
        Record::FenceBroker { broker_id: BrokerId(3), broker_epoch: BrokerEpoch(2) }
    }

    fn fenced() -> Fixture {
        answer(cluster(), request(3, 2).with_want_fence(true), fence(), NextState::Fenced)
    }

    #[test]
    fn broker_is_fenced_only_if_it_asks_or_is_presumed_dead() {
        let reason = metadata::event::FencingReason::ConnectionRefused;
        let dead = cluster().controller(1, ControllerEvent::BrokerDead { broker_id: BrokerId(3), reason });
        assert_eq!(dead.record(fence()).verdict, Ok(()));
        assert_violation(cluster().record(fence()).verdict, "no heartbeat of broker 3 calls for FenceBroker");
    }

    #[test]
    fn fenced_broker_is_unfenced_exactly_when_it_has_caught_up() {
        let unfence = || Record::UnfenceBroker { broker_id: BrokerId(3), broker_epoch: BrokerEpoch(2) };
        let verdict = |offset, record, state| answer(fenced(), request(3, offset), record, state).verdict;
        assert_eq!(verdict(1, Record::NoOp, NextState::Fenced), Ok(()));
        assert_eq!(verdict(2, unfence(), NextState::Unfenced), Ok(()));
        assert_violation(verdict(1, unfence(), NextState::Unfenced), "calls for UnfenceBroker");
        assert_violation(verdict(2, Record::NoOp, NextState::Fenced), "must become one of [Unfenced]");
        // The response comes without the record.
        assert_violation(verdict(2, Record::NoOp, NextState::Unfenced), "must become one of [Unfenced]");
    }

    #[test]
    fn heartbeat_of_earlier_registration_is_stale() {
        let earlier = request(3, 9).with_broker_epoch(0);
        assert_violation(answer(cluster(), earlier, Record::NoOp, NextState::Unfenced).verdict, "one of [Stale]");
    }

    #[test]
    fn broker_is_free_to_shut_down_exactly_when_others_have_applied_its_shutdown() {
        let verdict = |offset_of_second, record, state| {
            let shutdown = Record::BrokerControlledShutdown { broker_id: BrokerId(3), broker_epoch: BrokerEpoch(2) };
            let mut fixture =
                answer(cluster(), request(3, 4).with_want_shut_down(true), shutdown, NextState::ControlledShutdown);
            fixture = answer(fixture, request(1, 5), Record::NoOp, NextState::Unfenced);
            fixture = answer(fixture, request(2, offset_of_second), Record::NoOp, NextState::Unfenced);
            answer(fixture, request(3, 5).with_want_shut_down(true), record, state).verdict
        };
        assert_eq!(verdict(4, Record::NoOp, NextState::ControlledShutdown), Ok(()));
        assert_eq!(verdict(5, fence(), NextState::FreeToShutDown), Ok(()));
        assert_violation(verdict(4, fence(), NextState::FreeToShutDown), "calls for FenceBroker");
        assert_violation(verdict(5, Record::NoOp, NextState::ControlledShutdown), "one of [FreeToShutDown]");
    }
}
