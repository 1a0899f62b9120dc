//! Requests that close their connection when they time out. [`ClientError::close_on_timeout`] explains why.

use crate::{ClientError, Connection};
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
        self.submit(version, request, timeout)?.wait().await.inspect_err(|error| error.close_on_timeout(self))
    }
}
