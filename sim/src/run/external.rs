//! The phases of a run with a user's service. The service is judged by its output, so there is no final drain.

use super::*;
use crate::external::ServiceProgress;

impl Runner {
    /// Starts the service, plays the timeline, and waits for the service's result.
    pub(super) async fn run_with_service(&mut self, began_at: &AtomicU64) -> Result<RunEnd, SetupError> {
        let missing = || SetupError::Rejected("a service runs only in `gregor sim run`, `sweep` and `replay`".into());
        let service = self.cluster.external.clone().ok_or_else(missing)?;
        service.start(&mut self.cluster);
        self.await_service(&*service, |progress| progress != ServiceProgress::Starting).await;
        self.begin_timeline(began_at);
        service.begin();
        self.run_timeline().await;
        let mut unsettled = self.heal().await.err();
        if unsettled.is_none() && !self.has_violation() && service.progress() != ServiceProgress::Ended {
            let healed_at = now_ns();
            unsettled = self.await_recovery(0).await.err().flatten();
            if now_ns() > healed_at {
                service.allow_time();
            }
        }
        if unsettled.is_none() {
            service.finish();
            self.await_service(&*service, |progress| progress == ServiceProgress::Ended).await;
        }
        self.service_result = service.take_result();
        for step in self.service_result.iter().flat_map(|result| &result.steps_without_effect) {
            self.steps.omit(*step, "the service sent no such message afterwards");
        }
        Ok(RunEnd { unsettled, drained: false })
    }

    /// Waits until the service has got far enough, or an invariant is violated. The service has its own deadlines.
    async fn await_service(&mut self, service: &dyn ExternalService, is_enough: impl Fn(ServiceProgress) -> bool) {
        let (violated, changed) = (self.cluster.violated(), service.changed());
        while !is_enough(service.progress()) && !self.has_violation() {
            runtime::select! {
                () = violated.notified() => {}
                () = changed.notified() => {}
            }
        }
    }
}
