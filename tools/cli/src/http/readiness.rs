//! The readiness check of a node. docs/monitoring.md says when it fails.

use super::NodeHealth;
use broker::Broker;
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
const STOPPING: &str = "the node is stopping";

/// When a check ended, and why the node was not ready.
type CheckResult = (Instant, Option<&'static str>);

/// Runs one check at a time, and keeps the last result.
#[derive(Default)]
pub(super) struct ReadinessCheck(Arc<AsyncMutex<Option<CheckResult>>>);

impl ReadinessCheck {
    /// Returns the reason why the node is not ready, or `None` if it is.
    pub(super) async fn not_ready_reason(&self, health: &NodeHealth) -> Option<&'static str> {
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

async fn check(NodeHealth { broker, controller, is_set_up }: NodeHealth) -> Option<&'static str> {
    if let Some(controller) = controller {
        let Some(controller) = controller.upgrade() else { return Some(STOPPING) };
        if let Some(reason) = controller.not_ready_reason().await {
            return Some(reason);
        }
    }
    let broker = broker?;
    let reason = task::blocking(move || broker.upgrade().map_or(Some(STOPPING), |broker| broker.not_ready_reason()));
    match reason.await.unwrap_or(Some(STOPPING)) {
        // A reason that a request can exclude must hide no other.
        None | Some(Broker::NOT_REACHED) if !is_set_up.load(Ordering::Relaxed) => Some("the node is starting"),
        reason => reason,
    }
}

/// Returns whether the query of a request leaves out the condition of `reason`, as with Kubernetes' own `/readyz`.
pub(super) fn is_excluded(reason: &str, query: &str) -> bool {
    reason == Broker::NOT_REACHED && query.split('&').any(|parameter| parameter == "exclude=reachability")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_excludes_only_reachability() {
        assert!(is_excluded(Broker::NOT_REACHED, "verbose&exclude=reachability"));
        assert!(!is_excluded(Broker::NOT_REACHED, ""));
        assert!(!is_excluded(STOPPING, "exclude=reachability"));
    }
}
