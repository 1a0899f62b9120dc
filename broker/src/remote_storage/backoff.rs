//! Spares a failing store the retries of all partitions and their consumers.
//!
//! After many failures in a row, a broker sends only a few requests each second. The others fail at once, with the store's
//! last error. One response ends that.

use protocol::ids::MonotonicMillis;
use runtime::objects::ObjectError;

/// A store that only throttles some requests does not fail this many in a row.
const FAILURES_MIN: u32 = 16;
const PAUSE_MS: u64 = 250;

/// The recent results of one broker's requests.
#[derive(Default)]
pub(super) struct StoreBackoff {
    failures: u32,
    last_error: String,
    next_request_at: MonotonicMillis,
}

impl StoreBackoff {
    /// Decides whether to send a request.
    pub(super) fn admit(&mut self, now: MonotonicMillis) -> Result<(), ObjectError> {
        if self.failures >= FAILURES_MIN && now < self.next_request_at {
            return Err(ObjectError::Failed(self.last_error.clone()));
        }
        self.next_request_at = now.plus(PAUSE_MS);
        Ok(())
    }

    pub(super) fn on_result(&mut self, error: Option<&ObjectError>) {
        match error {
            Some(ObjectError::Failed(reason)) => {
                self.failures = self.failures.saturating_add(1);
                self.last_error.clone_from(reason);
            }
            Some(ObjectError::NotFound | ObjectError::Conflict) | None => self.failures = 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_store_gets_four_requests_each_second_until_it_responds() {
        let denied = ObjectError::Failed("access denied".to_owned());
        let mut backoff = StoreBackoff::default();
        let mut sent = 0;
        for millis in 0..2_000 {
            match backoff.admit(MonotonicMillis(millis)) {
                Ok(()) => {
                    sent += 1;
                    backoff.on_result(Some(&denied));
                }
                Err(error) => assert_eq!(error, denied),
            }
        }
        assert_eq!(sent, FAILURES_MIN + 7);

        backoff.on_result(Some(&ObjectError::NotFound));
        assert_eq!(backoff.admit(MonotonicMillis(2_000)), Ok(()));
    }
}
