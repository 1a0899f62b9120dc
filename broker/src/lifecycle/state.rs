//! Pure. What a broker is to the controller, and what it says to it next.
//!
//! Registration, heartbeats, fencing and leaving as in KIP-631 (`BrokerLifecycleManager.java`), with one difference: a
//! registration that the controller no longer knows is made again instead of ending the process. Driven by `lifecycle`, which sends
//! what is said and brings the answers.

use protocol::{error_code::ErrorCode, ids::BrokerEpoch};
use std::time::Duration;

/// The wait before the next heartbeat while the controller is about to change its mind: to unfence, or to let go.
const FAST_INTERVAL: Duration = Duration::from_millis(20);
/// The wait before a refused registration is tried again, at first and at most.
const REGISTRATION_RETRY: Duration = Duration::from_millis(50);
const REGISTRATION_RETRY_MAX: Duration = Duration::from_millis(500);

/// How far a broker has come. It goes forward only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LifecyclePhase {
    /// Recovering its logs and catching up with the metadata: wants to stay fenced.
    Starting,
    /// Able to lead and follow: wants to be unfenced.
    Running,
    /// Wants to shut down, once the controller has moved its leaderships.
    ControlledShutdown,
    /// The controller let it go, or it gave up asking.
    ShuttingDown,
}

/// What a broker says to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LifecycleStep {
    /// That it is there, and which registration it had when it last stopped in good order, if it did.
    Register { previous_broker_epoch: BrokerEpoch },
    /// That it is still there, and what it wants.
    Heartbeat { broker_epoch: BrokerEpoch, want_fence: bool, want_shut_down: bool },
    /// Nothing more.
    Done,
}

/// A broker's registration and phase.
#[derive(Clone, Debug)]
pub(super) struct LifecycleState {
    phase: LifecyclePhase,
    broker_epoch: Option<BrokerEpoch>,
    /// The registration that this broker's logs are known to be whole since.
    previous_epoch: BrokerEpoch,
    /// Whether the controller knows the registration; false again once it refused it as stale.
    registered: bool,
    fenced: bool,
    /// The waits between the refused registrations in a row, added up.
    total_backoff: Duration,
}

impl LifecycleState {
    /// A broker that just started; `previous` is what the clean shutdown file holds, [`BrokerEpoch::UNKNOWN`] without one.
    pub(super) fn new(previous_epoch: BrokerEpoch) -> Self {
        Self {
            phase: LifecyclePhase::Starting,
            broker_epoch: None,
            previous_epoch,
            registered: false,
            fenced: true,
            total_backoff: Duration::ZERO,
        }
    }

    /// Under which registration it acts; the newest one, also while it is made again.
    pub(super) fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.broker_epoch
    }

    /// Moves on to a later phase; an earlier one is ignored.
    pub(super) fn advance(&mut self, phase: LifecyclePhase) {
        self.phase = self.phase.max(phase);
    }

    /// What to say next.
    pub(super) fn next(&self) -> LifecycleStep {
        match (self.phase, self.broker_epoch) {
            (LifecyclePhase::ShuttingDown, _) => LifecycleStep::Done,
            (phase, Some(broker_epoch)) if self.registered => LifecycleStep::Heartbeat {
                broker_epoch,
                want_fence: phase == LifecyclePhase::Starting,
                want_shut_down: phase == LifecyclePhase::ControlledShutdown,
            },
            // One that was never registered has nothing to leave.
            (LifecyclePhase::ControlledShutdown, None) => LifecycleStep::Done,
            _ => LifecycleStep::Register { previous_broker_epoch: self.previous_epoch },
        }
    }

    /// The registration was accepted. Controllers that were restored from a backup may give a lower epoch than before.
    pub(super) fn on_registered(&mut self, broker_epoch: BrokerEpoch) -> Duration {
        self.total_backoff = Duration::ZERO;
        self.registered = true;
        self.broker_epoch = Some(broker_epoch);
        // The process has not stopped since: should it register again, its logs are whole.
        self.previous_epoch = broker_epoch;
        Duration::ZERO
    }

    /// The registration was refused: with `DUPLICATE_BROKER_REGISTRATION` until the session of an earlier incarnation
    /// ends, with anything else until somebody mends the configuration. Returns the wait before it is tried again.
    pub(super) fn on_registration_rejected(&mut self) -> Duration {
        let wait = (self.total_backoff / 2).clamp(REGISTRATION_RETRY, REGISTRATION_RETRY_MAX);
        self.total_backoff += wait;
        wait
    }

    /// The next step is a registration.
    pub(super) fn register_again(&mut self) {
        self.registered = false;
    }

    /// Whether the registration is refused for the first time.
    pub(super) fn is_first_rejection(&self) -> bool {
        self.total_backoff.is_zero()
    }

    /// Whether a refusal ends the broker: it has lasted for two session timeouts, and waiting does not help. `heartbeat_age` is that
    /// of the process which holds the id; a predecessor has sent no heartbeat since this process started.
    pub(super) fn is_fatal(&self, code: ErrorCode, heartbeat_age: Option<Duration>, session_timeout: Duration) -> bool {
        let is_permanent = match code {
            ErrorCode::DuplicateBrokerRegistration => heartbeat_age.is_some_and(|age| age < session_timeout),
            ErrorCode::InconsistentClusterId | ErrorCode::UnsupportedVersion | ErrorCode::InvalidRegistration => true,
            _ => false,
        };
        is_permanent && self.total_backoff >= 2 * session_timeout
    }

    /// A heartbeat was accepted. Returns the wait before the next one.
    pub(super) fn on_heartbeat(&mut self, is_fenced: bool, should_shut_down: bool, interval: Duration) -> Duration {
        self.fenced = is_fenced;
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

    /// A heartbeat was refused. Returns the wait before the next step.
    pub(super) fn on_heartbeat_rejected(&mut self, code: ErrorCode, interval: Duration) -> Duration {
        if matches!(code, ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) {
            self.registered = false;
            self.fenced = true;
            return Duration::ZERO;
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
        let (duplicate, session) = (ErrorCode::DuplicateBrokerRegistration, Duration::from_secs(3));
        let (mut state, mut waits) = (LifecycleState::new(BrokerEpoch::UNKNOWN), Vec::new());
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
}
