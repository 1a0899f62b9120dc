//! Submitted requests: waiting for the response, timeouts and cancellation.

use super::{Connection, RequestEvent, RequestStage, api_name, flush};
use crate::error::{ClientError, CloseCause};
use bytes::{Bytes, BytesMut};
use protocol::{api::ApiKey, frame::decode_response, messages::Request};
use runtime::{observe, sync::oneshot, time};
use std::{fmt::Display, marker::PhantomData, sync::atomic::Ordering, time::Duration};

/// The future response to a submitted request.
pub struct PendingResponse<R: Request> {
    call: InFlightCall,
    version: i16,
    response: PhantomData<fn() -> R::Response>,
}

impl<R: Request> PendingResponse<R> {
    pub(super) fn new(call: InFlightCall, version: i16) -> Self {
        Self { call, version, response: PhantomData }
    }

    pub(super) fn correlation_id(&self) -> i32 {
        self.call.correlation_id
    }

    /// Waits for the response and decodes it.
    ///
    /// # Errors
    /// [`ClientError::Timeout`] after the deadline, [`ClientError::Closed`] if the connection closes first (`sent` is
    /// true if the peer may have received the request), and [`ClientError::Protocol`] if the response cannot be
    /// decoded, which closes the connection.
    pub async fn wait(self) -> Result<R::Response, ClientError> {
        self.wait_extending(None).await
    }

    /// Like [`Self::wait`]. See [`InFlightCall::receive`] for `received_bytes`.
    pub(super) async fn wait_extending(mut self, received_bytes: Option<usize>) -> Result<R::Response, ClientError> {
        let frame = self.call.receive(received_bytes).await?;
        self.call.report(|| RequestStage::Answered(frame.clone()));
        decode_response::<R>(self.version, frame).map_err(|cause| self.call.close_as_malformed(self.version, &cause))
    }
}

/// A submitted request that has no response.
pub struct PendingWrite<R: Request>(pub(super) PendingResponse<R>);

impl<R: Request> PendingWrite<R> {
    /// Waits until the whole request is written to the socket (`NetworkClient.handleCompletedSends`).
    ///
    /// # Errors
    /// [`ClientError::Timeout`] and [`ClientError::Closed`], as for [`PendingResponse::wait`].
    pub async fn wait(mut self) -> Result<(), ClientError> {
        self.0.call.receive(None).await.map(drop)
    }
}

/// A submitted request of any API. It has no type parameter, so that its code is not compiled again for each API.
pub(super) struct InFlightCall {
    connection: Connection,
    key: ApiKey,
    correlation_id: i32,
    deadline: time::Instant,
    timeout: Duration,
    receiver: oneshot::Receiver<Result<Bytes, ClientError>>,
    /// The request and the time of its submission, if the connection is observed.
    observed: Option<(Bytes, time::Instant)>,
}

impl InFlightCall {
    /// Queues an encoded request, and starts its timeout.
    pub(super) fn start(
        connection: &Connection,
        key: ApiKey,
        frame: BytesMut,
        timeout: Duration,
        is_one_way: bool,
    ) -> Result<Self, ClientError> {
        let (sender, receiver) = oneshot::channel();
        let is_observed = connection.handle.shared.options.is_observed;
        let observed = is_observed.then(|| (Bytes::copy_from_slice(&frame), time::now()));
        let correlation_id = connection.handle.shared.queue(key, frame, sender, is_one_way)?;
        flush(&connection.handle.shared);
        let deadline = time::now() + timeout;
        let call = Self { connection: connection.clone(), key, correlation_id, deadline, timeout, receiver, observed };
        call.report(|| RequestStage::Sent);
        Ok(call)
    }

    fn report(&self, stage: impl FnOnce() -> RequestStage) {
        let Some((request, submitted_at)) = &self.observed else { return };
        observe::emit(|| RequestEvent {
            address: self.connection.address().to_owned(),
            request: request.clone(),
            elapsed: time::now() - *submitted_at,
            stage: stage(),
        });
    }

    fn close_as_malformed(&self, version: i16, cause: &dyn Display) -> ClientError {
        let shared = &self.connection.handle.shared;
        let cause = format!("{} version {version}: {cause}", api_name(self.key));
        shared.close(CloseCause::Protocol(cause.clone()));
        ClientError::Protocol { address: shared.address.clone(), cause }
    }

    /// Waits for the response frame. Given the connection's count of `received_bytes` at submission, restarts the
    /// timeout as long as that count grows.
    pub(super) async fn receive(&mut self, mut received_bytes: Option<usize>) -> Result<Bytes, ClientError> {
        let mut waited = time::timeout_at(self.deadline, &mut self.receiver).await;
        while waited.is_err() {
            let throttled_until = self.connection.handle.shared.state.lock().throttled_until;
            let received = self.connection.handle.shared.received_bytes.load(Ordering::Relaxed);
            let has_grown =
                received_bytes.as_mut().is_some_and(|before| std::mem::replace(before, received) != received);
            let restarted_at = throttled_until.max(has_grown.then(time::now));
            let Some(deadline) = restarted_at.map(|at| at + self.timeout).filter(|at| *at > time::now()) else { break };
            self.deadline = deadline;
            waited = time::timeout_at(self.deadline, &mut self.receiver).await;
        }
        let shared = &self.connection.handle.shared;
        match waited {
            Ok(Ok(frame)) => frame,
            // The sender is dropped without a result only when the connection closes.
            Ok(Err(_)) => Err(shared.closed_error(true)),
            Err(_) => {
                self.report(|| RequestStage::TimedOut);
                let sent = !self.cancel();
                let address = shared.address.clone();
                Err(ClientError::Timeout { address, api: api_name(self.key), after: self.timeout, sent })
            }
        }
    }

    fn cancel(&self) -> bool {
        let shared = &self.connection.handle.shared;
        let grace = shared.options.request_timeout.saturating_sub(self.timeout);
        shared.cancel(self.correlation_id, self.deadline + grace)
    }
}

impl Drop for InFlightCall {
    fn drop(&mut self) {
        self.cancel();
    }
}
