//! Repeats a whole step of a drain or a rebalance, so that it decides again from the state that an outage has left.

use super::PlacementSession;
use client::ClientError;
use runtime::time;
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl PlacementSession {
    /// Repeats a step until it succeeds, and meanwhile says what fails.
    ///
    /// # Errors
    /// An error that is not retriable, or the last one when `limit` has passed.
    pub async fn retry<T>(
        &self,
        limit: Duration,
        mut step: impl AsyncFnMut() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let started_at = time::now();
        let mut cause = None;
        loop {
            match Box::pin(step()).await {
                Err(error) if error.is_retriable() && started_at.elapsed() < limit => {
                    self.announce_wait(&mut cause, error.to_string())
                }
                result => return result,
            }
            time::sleep(RETRY_PAUSE).await;
        }
    }
}
