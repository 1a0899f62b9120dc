//! Pure. The broker lifecycle state machine, which decides the next request to the controller.
//!
//! Registration, heartbeats, fencing and controlled shutdown follow KIP-631 (`BrokerLifecycleManager.java`), with one
//! difference: if the controller no longer knows the registration, the broker registers again instead of exiting.
//! Driven by `lifecycle`, which sends the requests and delivers the responses.

use protocol::{error_code::ErrorCode, ids::BrokerEpoch};
use std::time::Duration;

/// The heartbeat interval while the broker waits to be unfenced or for approval of its controlled shutdown.
const FAST_INTERVAL: Duration = Duration::from_millis(20);
/// The initial and the maximum backoff before a rejected or forgotten registration is repeated.
const REGISTRATION_RETRY: Duration = Duration::from_millis(50);
const REGISTRATION_RETRY_MAX: Duration = Duration::from_millis(500);

/// The phase of the broker's lifecycle. Phases only advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LifecyclePhase {
    /// The broker is recovering its logs and catching up on metadata, and requests to stay fenced.
    Starting,
    /// The broker can act as leader and follower, and requests to be unfenced.
    Running,
    /// The broker has requested a controlled shutdown and waits for the controller to move its leaderships.
    ControlledShutdown,
    /// The controller approved the shutdown, or the broker stopped waiting for approval.
    ShuttingDown,
}

/// The next request that the broker sends to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LifecycleStep {
    /// A BrokerRegistration request, with the broker epoch of the last clean shutdown, if any.
    Register { previous_broker_epoch: BrokerEpoch },
    /// A BrokerHeartbeat request, with the desired fencing and shutdown state.
    Heartbeat { broker_epoch: BrokerEpoch, want_fence: bool, want_shut_down: bool },
    /// No further requests are sent.
    Done,
}

/// The broker's registration state and lifecycle phase.
#[derive(Clone, Debug)]
pub(super) struct LifecycleState {
    phase: LifecyclePhase,
    broker_epoch: Option<BrokerEpoch>,
    /// The broker epoch since which the logs are known to be intact.
    previous_epoch: BrokerEpoch,
    /// Whether the controller knows the registration. Reset when the controller rejects it as stale.
    registered: bool,
    fenced: bool,
    /// The total backoff across consecutive rejected registrations.
    total_backoff: Duration,
    /// The delay before registering again if the controller does not know the registration. Only an accepted heartbeat
    /// resets it, because a controller may accept each registration and reject the heartbeat that follows.
    reregistration_backoff: Duration,
}

impl LifecycleState {
    /// Creates the state of a starting broker. `previous_epoch` is the epoch in the clean shutdown file, or
    /// [`BrokerEpoch::UNKNOWN`].
    pub(super) fn new(previous_epoch: BrokerEpoch) -> Self {
        Self {
            phase: LifecyclePhase::Starting,
            broker_epoch: None,
            previous_epoch,
            registered: false,
            fenced: true,
            total_backoff: Duration::ZERO,
            reregistration_backoff: Duration::ZERO,
        }
    }

    /// Returns the latest broker epoch, even while the broker is registering again.
    pub(super) fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.broker_epoch
    }

    /// Advances to `phase`. An earlier phase is ignored.
    pub(super) fn advance(&mut self, phase: LifecyclePhase) {
        self.phase = self.phase.max(phase);
    }

    /// Returns the next request to send.
    pub(super) fn next(&self) -> LifecycleStep {
        match (self.phase, self.broker_epoch) {
            (LifecyclePhase::ShuttingDown, _) => LifecycleStep::Done,
            (phase, Some(broker_epoch)) if self.registered => LifecycleStep::Heartbeat {
                broker_epoch,
                want_fence: phase == LifecyclePhase::Starting,
                want_shut_down: phase == LifecyclePhase::ControlledShutdown,
            },
            // A broker that never registered needs no controlled shutdown.
            (LifecyclePhase::ControlledShutdown, None) => LifecycleStep::Done,
            _ => LifecycleStep::Register { previous_broker_epoch: self.previous_epoch },
        }
    }

    /// Records an accepted registration. Controllers restored from a backup may assign a lower epoch than before.
    pub(super) fn on_registered(&mut self, broker_epoch: BrokerEpoch) -> Duration {
        self.total_backoff = Duration::ZERO;
        self.registered = true;
        self.broker_epoch = Some(broker_epoch);
        // If this process registers again, it has not stopped since this epoch, so its logs are intact.
        self.previous_epoch = broker_epoch;
        Duration::ZERO
    }

    /// Records a rejected registration and returns the retry backoff. `DUPLICATE_BROKER_REGISTRATION` lasts until the
    /// session of the previous incarnation expires; other errors last until an operator fixes the configuration.
    pub(super) fn on_registration_rejected(&mut self) -> Duration {
        let wait = (self.total_backoff / 2).clamp(REGISTRATION_RETRY, REGISTRATION_RETRY_MAX);
        self.total_backoff += wait;
        wait
    }

    /// Makes the next request a registration.
    pub(super) fn register_again(&mut self) {
        self.registered = false;
    }

    /// Returns whether no rejection has been recorded since the start or the last accepted registration.
    pub(super) fn is_first_rejection(&self) -> bool {
        self.total_backoff.is_zero()
    }

    /// Returns whether a rejection is fatal: it has lasted two session timeouts and retrying cannot help.
    /// `heartbeat_age` refers to the process that holds the broker id; a previous incarnation has sent no heartbeat
    /// since this process started.
    pub(super) fn is_fatal(&self, code: ErrorCode, heartbeat_age: Option<Duration>, session_timeout: Duration) -> bool {
        let is_permanent = match code {
            ErrorCode::DuplicateBrokerRegistration => heartbeat_age.is_some_and(|age| age < session_timeout),
            ErrorCode::InconsistentClusterId | ErrorCode::UnsupportedVersion | ErrorCode::InvalidRegistration => true,
            _ => false,
        };
        is_permanent && self.total_backoff >= 2 * session_timeout
    }

    /// Records an accepted heartbeat and returns the delay before the next one.
    pub(super) fn on_heartbeat(&mut self, is_fenced: bool, should_shut_down: bool, interval: Duration) -> Duration {
        self.fenced = is_fenced;
        self.reregistration_backoff = Duration::ZERO;
        match self.phase {
            LifecyclePhase::ControlledShutdown if should_shut_down => {
                self.phase = LifecyclePhase::ShuttingDown;
                Duration::ZERO
            }
            LifecyclePhase::ControlledShutdown => FAST_INTERVAL.min(interval),
            LifecyclePhase::Running if is_fenced => FAST_INTERVAL.min(interval),
            LifecyclePhase::Starting | LifecyclePhase::Running | LifecyclePhase::ShuttingDown => interval,
        }
    }

    /// Records a rejected heartbeat and returns the delay before the next request.
    pub(super) fn on_heartbeat_rejected(&mut self, code: ErrorCode, interval: Duration) -> Duration {
        if matches!(code, ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) {
            self.registered = false;
            self.fenced = true;

            let wait = self.reregistration_backoff;
            self.reregistration_backoff = (2 * wait).clamp(REGISTRATION_RETRY, REGISTRATION_RETRY_MAX);
            return wait;
        }
        FAST_INTERVAL.min(interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(500);

    fn registered(epoch: i64) -> LifecycleState {
        let mut state = LifecycleState::new(BrokerEpoch(3));
        let _ = state.on_registered(BrokerEpoch(epoch));
        state
    }

    #[test]
    fn broker_registers_first_with_epoch_of_last_clean_shutdown() {
        let mut state = LifecycleState::new(BrokerEpoch(3));
        assert_eq!(state.next(), LifecycleStep::Register { previous_broker_epoch: BrokerEpoch(3) });
        assert!(state.on_registration_rejected() > Duration::ZERO);
        assert_eq!(state.next(), LifecycleStep::Register { previous_broker_epoch: BrokerEpoch(3) });
        assert_eq!(state.broker_epoch(), None);
    }

    #[test]
    fn broker_requests_unfencing_at_short_interval_only_when_ready() {
        let mut state = registered(9);
        let broker_epoch = BrokerEpoch(9);
        assert_eq!(state.next(), LifecycleStep::Heartbeat { broker_epoch, want_fence: true, want_shut_down: false });
        assert_eq!(state.on_heartbeat(true, false, INTERVAL), INTERVAL);
        state.advance(LifecyclePhase::Running);
        assert_eq!(state.next(), LifecycleStep::Heartbeat { broker_epoch, want_fence: false, want_shut_down: false });
        assert!(state.on_heartbeat(true, false, INTERVAL) < INTERVAL);
        assert_eq!(state.on_heartbeat(false, false, INTERVAL), INTERVAL);
        assert!(!state.fenced);
    }

    #[test]
    fn broker_registers_again_with_last_epoch_after_stale_broker_epoch() {
        let mut state = registered(9);
        state.advance(LifecyclePhase::Running);
        assert_eq!(state.on_heartbeat_rejected(ErrorCode::StaleBrokerEpoch, INTERVAL), Duration::ZERO);
        assert_eq!(state.next(), LifecycleStep::Register { previous_broker_epoch: BrokerEpoch(9) });
        assert_eq!(state.broker_epoch(), Some(BrokerEpoch(9)));
        let _ = state.on_registered(BrokerEpoch(12));
        let expected =
            LifecycleStep::Heartbeat { broker_epoch: BrokerEpoch(12), want_fence: false, want_shut_down: false };
        assert_eq!(state.next(), expected);
    }

    #[test]
    fn duplicate_registration_is_fatal_only_when_other_process_is_alive() {
        let duplicate = ErrorCode::DuplicateBrokerRegistration;
        let session = Duration::from_secs(3);
        let mut state = LifecycleState::new(BrokerEpoch::UNKNOWN);
        let mut waits = Vec::new();
        while !state.is_fatal(duplicate, Some(INTERVAL), session) {
            waits.push(state.on_registration_rejected());
        }
        assert!(waits.len() < 20 && waits.iter().sum::<Duration>() >= 2 * session, "{waits:?}");
        assert!(!state.is_fatal(duplicate, None, session) && !state.is_fatal(duplicate, Some(2 * session), session));
        assert!(!state.is_fatal(ErrorCode::RequestTimedOut, None, session));
    }

    #[test]
    fn broker_keeps_registration_when_heartbeat_gets_not_controller() {
        let mut state = registered(9);
        assert!(state.on_heartbeat_rejected(ErrorCode::NotController, INTERVAL) > Duration::ZERO);
        assert!(matches!(state.next(), LifecycleStep::Heartbeat { .. }));
    }

    #[test]
    fn controlled_shutdown_completes_only_when_controller_approves() {
        let mut state = registered(9);
        state.advance(LifecyclePhase::ControlledShutdown);
        let broker_epoch = BrokerEpoch(9);
        assert_eq!(state.next(), LifecycleStep::Heartbeat { broker_epoch, want_fence: false, want_shut_down: true });
        assert!(state.on_heartbeat(false, false, INTERVAL) > Duration::ZERO);
        assert_eq!(state.phase, LifecyclePhase::ControlledShutdown);
        let _ = state.on_heartbeat(false, true, INTERVAL);
        assert_eq!(state.phase, LifecyclePhase::ShuttingDown);
        assert_eq!(state.next(), LifecycleStep::Done);
        state.advance(LifecyclePhase::Running);
        assert_eq!(state.phase, LifecyclePhase::ShuttingDown);
    }

    #[test]
    fn broker_skips_controlled_shutdown_when_never_registered() {
        let mut state = LifecycleState::new(BrokerEpoch::UNKNOWN);
        state.advance(LifecyclePhase::ControlledShutdown);
        assert_eq!(state.next(), LifecycleStep::Done);
    }

    #[test]
    fn broker_backs_off_when_controller_keeps_forgetting_its_registration() {
        for code in [ErrorCode::StaleBrokerEpoch, ErrorCode::BrokerIdNotRegistered] {
            let mut state = registered(9);
            for wait_ms in [0, 50, 100, 200, 400, 500, 500] {
                assert_eq!(state.on_heartbeat_rejected(code, INTERVAL), Duration::from_millis(wait_ms));
                let _ = state.on_registered(BrokerEpoch(9));
            }

            let _ = state.on_heartbeat(true, false, INTERVAL);
            assert_eq!(state.on_heartbeat_rejected(code, INTERVAL), Duration::ZERO);
        }
    }
}
