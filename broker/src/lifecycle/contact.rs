//! The broker's contact with the active controller. Its log lines distinguish a network fault from a crash or a pause,
//! which look the same to the controller.

use crate::controller_link::ControllerLinkError;
use connection::PeerOutage;
use runtime::time::{self, Instant};
use std::time::Duration;

/// For how long requests fail before that is logged. That takes more than one, because the silence of an active
/// controller that is then replaced costs every broker one request.
const SILENCE_PATIENCE: Duration = Duration::from_millis(2_500);
/// The duration from which a heartbeat is slow.
const SLOW_HEARTBEAT: Duration = Duration::from_millis(500);
/// For how long heartbeats are slow before that is logged. A failover of the controller delays one or two.
const SLOWNESS_PATIENCE: Duration = Duration::from_secs(5);

/// A registration or a heartbeat that the active controller has accepted.
#[derive(Clone, Copy, Debug)]
pub struct AcceptedHeartbeat {
    /// When the response arrived.
    pub at: Instant,
    /// The time from the request to the response, which includes any search for the active controller.
    pub took: Duration,
}

#[derive(Default)]
pub(super) struct ControllerContact {
    pub last_accepted: Option<AcceptedHeartbeat>,
    /// When the first request that has failed since then was sent.
    failing_since: Option<Instant>,
    has_logged_failure: bool,
    slowness: PeerOutage,
}

impl ControllerContact {
    /// Records that the active controller has just accepted a request.
    pub fn on_accepted(&mut self, sent_at: Instant) {
        let now = time::now();
        let took = now - sent_at;
        self.last_accepted = Some(AcceptedHeartbeat { at: now, took });
        self.has_logged_failure = false;
        // Also without a warning before it: the session may have expired while the second request was under way.
        let silence = self.failing_since.take().map(|since| now - since);
        if let Some(after) = silence.filter(|silence| *silence >= SILENCE_PATIENCE) {
            tracing::info!(?after, "broker reaches an active controller again");
        }

        if took < SLOW_HEARTBEAT {
            if let Some(after) = self.slowness.on_success(now) {
                tracing::info!(?after, "heartbeats are no longer slow");
            }
        } else if self.slowness.on_failure(sent_at, now, SLOWNESS_PATIENCE) {
            tracing::warn!(?took, "heartbeats are slow: check the network and the disks of the controllers");
        }
    }

    /// Records that a request has got no response, although the link has retried it until its deadline.
    pub fn on_failure(&mut self, sent_at: Instant, error: &ControllerLinkError) {
        tracing::debug!(%error, "controller did not respond");
        // The nodes of a new cluster start in any order.
        if self.last_accepted.is_none() {
            return;
        }
        let silence = self.failing_since.get_or_insert(sent_at).elapsed();
        if silence >= SILENCE_PATIENCE && !self.has_logged_failure {
            self.has_logged_failure = true;
            tracing::warn!(?silence, %error, "broker cannot reach an active controller: it is cut off, or the quorum is down");
        }
    }
}
