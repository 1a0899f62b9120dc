//! Pure. A broker's session at the active controller (KIP-631, `BrokerHeartbeatTracker`).
//!
//! It starts when that controller becomes active, and each heartbeat with the registered broker epoch renews it. Kafka
//! looks for expired sessions eight times in each, so a fencing may be an eighth late. With
//! `gregor.fast.failover.enable`, a probe may show sooner that the process has exited.

use crate::{
    event::{HandlerEvent, RequestId},
    invariants::{AnyEvent, Ledger, ObservedEvent, Verdict},
    ledger::{ServedRequest, Slack},
    time::{SimTime, whole_millis},
};
use collections::SortedMap;
use metadata::{
    config::broker_keys,
    event::{ControllerEvent, FencingReason},
};
use protocol::{ids::BrokerId, messages::BrokerHeartbeatRequest};

/// What has reached each controller since it became active.
#[derive(Default)]
pub(super) struct BrokerSessions {
    /// When the last heartbeat of each broker arrived, by the controller and the broker.
    arrived_at: SortedMap<(BrokerId, BrokerId), SimTime>,
    /// The controller's monotonic clock at the arrival of each heartbeat that it has not answered yet, in milliseconds.
    unanswered: SortedMap<RequestId, i64>,
    /// The same for the last one that it has accepted. One that still waits in its queue need not count.
    renewed_ms: SortedMap<(BrokerId, BrokerId), i64>,
    /// Its monotonic clock when it became active.
    activated_ms: SortedMap<BrokerId, i64>,
}

impl BrokerSessions {
    pub fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let controller = observed.broker;
        match observed.event {
            AnyEvent::Handler(event) => {
                if let Some(served) = ledger.requests.running() {
                    self.on_poll(ledger, event, served);
                }
            }
            AnyEvent::Controller(ControllerEvent::Activated { .. }) => {
                self.activated_ms.insert(controller, ledger.monotonic_ms(controller));
            }
            AnyEvent::Controller(ControllerEvent::BrokerDead { broker_id, reason }) => {
                return self.check_expiry(ledger, controller, *broker_id, *reason);
            }
            _ => {}
        }
        Ok(())
    }

    fn on_poll(&mut self, ledger: &Ledger, event: &HandlerEvent, served: &ServedRequest) {
        let Some(heartbeat) = served.request::<BrokerHeartbeatRequest>() else { return };
        let broker = BrokerId::from(heartbeat.broker_id);
        match event {
            HandlerEvent::Received(_) => {
                self.unanswered.insert(served.id, ledger.monotonic_ms(served.node));
                let registered = ledger.metadata.image.broker(broker);
                if registered.is_some_and(|registered| registered.epoch.0 == heartbeat.broker_epoch) {
                    self.arrived_at.insert((served.node, broker), ledger.now);
                }
            }
            HandlerEvent::Completed(_) => {
                let arrived_ms = self.unanswered.remove(&served.id).expect("a request arrives before it completes");
                if served.response::<BrokerHeartbeatRequest>().is_some_and(|response| response.error_code == 0) {
                    let renewed_ms = self.renewed_ms.entry((served.node, broker)).or_default();
                    *renewed_ms = arrived_ms.max(*renewed_ms);
                }
            }
            HandlerEvent::Resumed(_) | HandlerEvent::Suspended => {}
        }
    }

    fn check_expiry(&self, ledger: &Ledger, controller: BrokerId, broker: BrokerId, reason: FencingReason) -> Verdict {
        let configs = ledger.configs();
        let is_probed = matches!(reason, FencingReason::ConnectionRefused | FencingReason::ProcessReplaced);
        if is_probed && configs.broker_value(controller, broker_keys::GREGOR_FAST_FAILOVER_ENABLE) {
            return Ok(());
        }

        let activated_ms = self.activated_ms.get(&controller);
        let Some(started_ms) = self.renewed_ms.get(&(controller, broker)).max(activated_ms) else { return Ok(()) };
        let age_ms = ledger.monotonic_ms(controller) - started_ms;
        let timeout_ms = whole_millis(configs.broker_value(controller, broker_keys::BROKER_SESSION_TIMEOUT_MS));
        // Both readings of the clock are rounded.
        if age_ms + 1 < timeout_ms as i64 {
            return fail!(
                Node(broker),
                "controller {controller} fences broker {broker} after {age_ms} ms of a session of {timeout_ms} ms"
            );
        }
        Ok(())
    }

    pub fn check_deadlines(&self, ledger: &Ledger) -> Verdict {
        let Some(controller) = ledger.availability().active_controller() else { return Ok(()) };
        let timeout = ledger.configs().broker_value(controller, broker_keys::BROKER_SESSION_TIMEOUT_MS);

        for (broker, _) in ledger.metadata.image.brokers().filter(|(_, broker)| !broker.fenced) {
            let arrived_at = self.arrived_at.get(&(controller, broker)).copied().unwrap_or(SimTime::START);
            let silence = ledger.undisturbed(arrived_at).with_quorum(&[], broker);
            if let Some(late) = silence.exceeds_by(Slack::Commit, timeout + timeout / 8) {
                return fail!(
                    Node(broker),
                    "broker {broker} is not fenced, although controller {controller} has had no heartbeat from it {late}"
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{super::INVARIANT, *};
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, activated, assert_violation, messages},
    };
    use protocol::{api::Plane, messages::BrokerHeartbeatResponse};
    use std::time::Duration;

    /// Controller 1 has become active. Sessions last 9 s.
    fn active() -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).cluster();
        let properties = metadata::config::Properties::new().with("broker.session.timeout.ms", "9000").unwrap();
        fixture.ledger.setup.node_properties.insert(BrokerId(1), properties);
        fixture.controller(2, ControllerEvent::Voting).controller(1, activated(1))
    }

    fn heartbeat(fixture: Fixture, broker: i32, broker_epoch: i64) -> Fixture {
        let request = BrokerHeartbeatRequest::default().with_broker_id(broker.into()).with_broker_epoch(broker_epoch);
        let exchange = messages(1, &request, Some(BrokerHeartbeatResponse::default()));
        fixture.receive(1, 0, Plane::Controller, &exchange).complete(1, &exchange)
    }

    /// Brokers 1 and 2 send heartbeats for a minute, and broker 3 too if it has a broker epoch.
    fn after_minute(mut fixture: Fixture, epoch_of_third: Option<i64>) -> Result<(), String> {
        for _ in 0..30 {
            fixture = heartbeat(heartbeat(fixture.wait(2), 1, 0), 2, 1);
            if let Some(epoch) = epoch_of_third {
                fixture = heartbeat(fixture, 3, epoch);
            }
        }
        fixture.verdict
    }

    #[test]
    fn check_fails_when_broker_without_valid_heartbeats_stays_unfenced_while_quorum_decides() {
        assert_eq!(after_minute(active(), Some(2)), Ok(()));
        assert_violation(after_minute(active(), None), "broker 3 is not fenced");
        assert_violation(after_minute(active(), Some(1)), "broker 3 is not fenced");
        assert_eq!(after_minute(active().inject(ClusterEvent::Crashed { broker: 2, power: true }), None), Ok(()));
    }

    #[test]
    fn check_fails_when_session_expires_early_even_under_fault() {
        let expire = |fixture: Fixture| {
            let reason = FencingReason::SessionExpired { timeout: Duration::from_secs(9) };
            fixture.controller(1, ControllerEvent::BrokerDead { broker_id: BrokerId(3), reason }).verdict
        };
        let disturbed = || active().inject(ClusterEvent::Crashed { broker: 2, power: true }).wait(5);
        assert_eq!(expire(disturbed().wait(4)), Ok(()));
        assert_violation(expire(disturbed()), "of a session of 9000 ms");
        assert_violation(expire(heartbeat(disturbed(), 3, 2).wait(8)), "fences broker 3 after 8002 ms");
    }
}
