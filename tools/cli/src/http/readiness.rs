//! The readiness check of a node. docs/monitoring.md says when it fails.

use super::NodeHealth;
use broker::BrokerNotReady;
use runtime::{
    sync::AsyncMutex,
    task,
    time::{self, Instant},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// How long requests reuse a result. A check may visit every partition, or connect to the other controllers.
const RESULT_LIFETIME: Duration = Duration::from_millis(250);
const STOPPING: NotReady = NotReady::Other("the node is stopping");

/// Why a node is not ready.
#[derive(Clone, Copy)]
pub(super) enum NotReady {
    Broker(BrokerNotReady),
    /// A reason of the controller or of the process, which no request can exclude.
    Other(&'static str),
}

impl NotReady {
    pub(super) fn message(self) -> &'static str {
        match self {
            Self::Broker(reason) => reason.message(),
            Self::Other(message) => message,
        }
    }
}

/// When a check ended, and why the node was not ready.
type CheckResult = (Instant, Option<NotReady>);

/// Runs one check at a time, and keeps the last result.
#[derive(Default)]
pub(super) struct ReadinessCheck(Arc<AsyncMutex<Option<CheckResult>>>);

impl ReadinessCheck {
    /// Returns the reason why the node is not ready, or `None` if it is.
    pub(super) async fn not_ready_reason(&self, health: &NodeHealth) -> Option<NotReady> {
        let mut last = self.0.clone().lock_owned().await;
        if let Some((_, reason)) = last.filter(|(checked_at, _)| checked_at.elapsed() < RESULT_LIFETIME) {
            return reason;
        }
        let health = health.clone();
        // A separate task completes the check even if this request's connection is closed.
        let check = task::spawn("readiness-check", async move {
            let reason = check(health).await;
            *last = Some((time::now(), reason));
            reason
        });
        check.await.unwrap_or(Some(STOPPING))
    }
}

async fn check(NodeHealth { broker, controller, is_set_up }: NodeHealth) -> Option<NotReady> {
    if let Some(controller) = controller {
        let Some(controller) = controller.upgrade() else { return Some(STOPPING) };
        if let Some(reason) = controller.not_ready_reason().await {
            return Some(NotReady::Other(reason));
        }
    }
    let broker = broker?;
    let reason = task::blocking(move || match broker.upgrade() {
        Some(broker) => broker.not_ready_reason().map(NotReady::Broker),
        None => Some(STOPPING),
    });
    match reason.await.unwrap_or(Some(STOPPING)) {
        // A reason that a request can exclude must hide no other.
        None | Some(NotReady::Broker(BrokerNotReady::NotReached)) if !is_set_up.load(Ordering::Relaxed) => {
            Some(NotReady::Other("the node is starting"))
        }
        reason => reason,
    }
}

/// Returns whether the query of a request leaves out the condition of `reason`, as with Kubernetes' own `/readyz`.
pub(super) fn is_excluded(reason: NotReady, query: &str) -> bool {
    matches!(reason, NotReady::Broker(BrokerNotReady::NotReached))
        && query.split('&').any(|parameter| parameter == "exclude=reachability")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_excludes_only_reachability() {
        let not_reached = NotReady::Broker(BrokerNotReady::NotReached);
        assert!(is_excluded(not_reached, "verbose&exclude=reachability"));
        assert!(!is_excluded(not_reached, ""));
        assert!(!is_excluded(STOPPING, "exclude=reachability"));
    }
}
