//! Requests that close their connection when they time out. [`ClientError::close_on_timeout`] explains why.
//!
//! A request that times out behind an earlier one says nothing about the peer, and leaves the connection open: a Metadata
//! request must not fail a commit that waits for replication. The timeout of the earlier request then decides.

use crate::{ClientError, Connection, is_admin_request};
use protocol::api::{self, ApiKey};
use protocol::messages::Request;
use std::time::Duration;

impl Connection {
    /// Sends `request` in the highest common version and waits for the response.
    ///
    /// # Errors
    /// Those of [`Connection::call`].
    pub async fn call_or_close<R: Request>(&self, request: &R, timeout: Duration) -> Result<R::Response, ClientError> {
        self.call_at_or_close(self.version_of::<R>()?, request, timeout).await
    }

    /// Sends `request` in `version` and waits for the response.
    ///
    /// # Errors
    /// Those of [`Connection::call`].
    pub async fn call_at_or_close<R: Request>(
        &self,
        version: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        let pending = self.submit(version, request, timeout)?;
        let correlation_id = pending.correlation_id();
        let result = pending.wait().await;
        if let Err(error) = &result
            && !self.has_earlier_request(correlation_id)
        {
            error.close_on_timeout(self);
        }
        result
    }

    /// Returns whether a caller still waits for a request that was submitted before this one, and whose timeout decides.
    fn has_earlier_request(&self, correlation_id: i32) -> bool {
        let state = self.handle.shared.state.lock();
        state.waiting.range(..correlation_id).any(|(_, (key, _))| decides_by_its_timeout(ApiKey(*key)))
    }
}

/// An admin request outlasts the timeout of another anyway, and new requests should not queue behind it. A
/// reauthentication has minutes, because it relies on the timeouts of the other requests.
fn decides_by_its_timeout(key: ApiKey) -> bool {
    !is_admin_request(key) && key != api::SASL_HANDSHAKE && key != api::SASL_AUTHENTICATE
}
