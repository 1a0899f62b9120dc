//! Starts a connection's requests: estimates what each costs, checks that its sender is still authenticated, and calls
//! the handler.

use super::{RETAINED_BYTES_MAX, ServerConnection, UNSHARED_BYTES_MIN, invalid_request};
use crate::{
    context::{ConnectionInfo, HandlerResult, RequestContext, ResponseAction},
    event,
    quotas::ClientQuotas,
    sasl_session::{SaslResponse, is_sasl_api},
    server::{
        RequestHandler,
        budget::{Demand, SMALL_BYTES},
        responses::{Pipelining, StartedRequest},
    },
};
use bytes::BytesMut;
use futures_util::FutureExt;
use metadata::image::SecurityImage;
use protocol::{
    api::{ApiKey, ENVELOPE, PRODUCE, Plane},
    cost::RequestCost,
    frame::{FrameError, LENGTH_BYTES, RequestHead, encode_unsupported_api_versions, parse_request_head, peek_api_key},
};
use runtime::{mutant, task, time};
use std::{
    num::NonZero,
    sync::{Arc, atomic::Ordering},
};

/// A request with a larger estimate lists thousands of groups or partitions, and takes milliseconds.
const EXPENSIVE_BYTES: usize = 2 << 20;
/// The memory of the task of a write that waits for a slow disk, which is most of what a small one holds.
const QUEUED_TASK_BYTES: usize = 4 << 10;

/// A complete request that has not started.
pub(super) struct ReceivedRequest {
    head: RequestHead,
    pub(super) cost: RequestCost,
}

/// The task of a request with [`HandlerResult::Running`]. It is aborted when the connection closes, because a late
/// append could otherwise follow the client's retry.
pub(super) struct RunningRequest {
    pub(super) task: task::JoinHandle<HandlerResult>,
    pub(super) request: StartedRequest,
    pub(super) cost: RequestCost,
}

impl ReceivedRequest {
    pub(super) fn api_key(&self) -> ApiKey {
        self.head.api_key
    }

    /// The frame is in memory already, and handling a Produce is what frees it. Only the rest needs room.
    pub(super) fn demand(&self) -> Demand {
        let RequestCost { frame_bytes, working_bytes: extra_bytes } = self.cost;
        Demand { total_bytes: if extra_bytes > SMALL_BYTES { frame_bytes + extra_bytes } else { 0 }, extra_bytes }
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl ServerConnection {
    /// Starts buffered requests for as long as new requests may start and the time slice lasts.
    pub(super) async fn start_requests(&mut self) {
        loop {
            self.is_muted = self.info.muted_until().is_some();
            if !self.accepts_requests() || self.waits_for_disk() {
                break;
            }
            match self.start_next().await {
                Ok(true) if !task::is_time_slice_expired() => {}
                Ok(_) => break,
                Err(error) => self.close(invalid_request(&self.info, &error)),
            }
        }
        if self.received.is_empty() && self.received.capacity() > RETAINED_BYTES_MAX {
            self.received = BytesMut::new();
        }
    }

    /// Starts the next request. Returns false if none is complete, or the budget has no room for it.
    async fn start_next(&mut self) -> Result<bool, FrameError> {
        let request = match self.held_back.take() {
            Some(request) => *request,
            None => match self.next_request()? {
                Some(request) => request,
                None => return Ok(false),
            },
        };
        if !self.share.has_room(request.demand()) {
            self.held_back = Some(Box::new(request));
            return Ok(false);
        }
        self.share.start_request();
        self.start(request).await?;
        Ok(true)
    }

    fn next_request(&mut self) -> Result<Option<ReceivedRequest>, FrameError> {
        if self.info.plane == Plane::Controller {
            self.select_budget();
        }
        let Some(frame) = self.frames.next(&mut self.received)? else { return Ok(None) };
        let frame_bytes = frame.len();
        self.last_large = NonZero::new(LENGTH_BYTES + frame_bytes).filter(|_| frame_bytes >= UNSHARED_BYTES_MIN);
        if self.last_large.is_some() && self.received.len() < frame_bytes {
            // A large request needs an unshared buffer so that its batches can be patched in place. Copy the rest,
            // which is smaller.
            self.received = BytesMut::from(&self.received[..]);
        }
        let mut head = parse_request_head(frame, self.info.plane)?;
        // A large Produce is mostly records, which the estimate skips.
        if frame_bytes > SMALL_BYTES && head.api_key != PRODUCE {
            task::before_long_step();
        }
        let cost = head.cost()?;
        Ok(Some(ReceivedRequest { head, cost }))
    }

    /// A controller charges the clients' budget for peers that are no nodes, and for what brokers forward.
    fn select_budget(&mut self) {
        let Some(api_key) = peek_api_key(&self.received) else { return };
        let is_node = api_key != ENVELOPE && self.info.has_cluster_action(&self.shared.options.handler.security());
        self.is_node.store(is_node, Ordering::Relaxed);
        self.share.move_to(if is_node { &self.shared.node_budget } else { &self.shared.client_budget });
    }

    #[mutant(
        "connection-caches-acls",
        security
            => self.quotas.as_ref().map_or_else(|| self.shared.options.handler.security(), |(known, _)| known.clone()),
        2 of 2
    )]
    async fn start(&mut self, ReceivedRequest { head, cost }: ReceivedRequest) -> Result<(), FrameError> {
        let options = &self.shared.options;
        let started = time::now();
        let request =
            StartedRequest { api: head.api, started, deadline: started + options.handler.timeout(head.api_key) };
        options.metrics.request(head.api);
        if head.is_unsupported_api_versions() {
            let head = encode_unsupported_api_versions(head.correlation_id).freeze();
            self.responses.push_ready(Some(request), ResponseAction::Send { head, body: Vec::new() });
            return Ok(());
        }
        let security = options.handler.security();
        if !self.is_admitted(&head, &security, request)? {
            return Ok(());
        }
        if self.client_id.as_deref() != head.client_id.as_deref() {
            self.client_id = head.client_id.as_deref().map(Arc::from);
            self.quotas = None;
        }
        let context = RequestContext::new(self.info.clone(), &head, self.client_id.clone(), request.deadline, security);
        let context = RequestContext { quotas: self.quotas(&context.security), ..context };
        let handler = &self.shared.options.handler;
        let is_write = head.api_key == PRODUCE;
        if is_write {
            self.share.begin_write();
        }
        let reported = event::report_arrival(&self.info, &head);
        // A follower's fetches are this large by nature. Raft's messages and heartbeats never are.
        let handled = if cost.working_bytes > EXPENSIVE_BYTES && self.info.plane != Plane::InterBroker {
            let work = Box::pin(handle_expensive(handler.clone(), context, head));
            Ok(HandlerResult::Running(Box::pin(task::in_long_steps(work))))
        } else {
            handler.handle(context, head)
        };
        if is_write {
            self.active = time::now();
            self.share.end_write(self.active);
        }
        let mut outcome = handled.inspect_err(|_| event::report_malformed(reported))?;
        if let Some(id) = reported {
            outcome = event::report_outcome(id, outcome);
        }
        // A request that waits only for its isolated appends needs no task.
        while let HandlerResult::Running(work) = &mut outcome
            && task::run_isolated_work().await
        {
            outcome = work.as_mut().now_or_never().unwrap_or(outcome);
        }
        // An isolated append would be lost if the connection closed before it has started.
        if matches!(outcome, HandlerResult::Queued(_)) {
            task::run_isolated_work().await;
        }
        let working_bytes = cost.working_bytes.min(self.share.budget().working_bytes_max());
        self.push_outcome(request, RequestCost { working_bytes, ..cost }, outcome);
        Ok(())
    }

    /// Returns whether a handler may see the request. If not, it was part of a re-authentication, or the peer is no
    /// longer authenticated and the connection closes.
    fn is_admitted(
        &mut self,
        head: &RequestHead,
        security: &SecurityImage,
        request: StartedRequest,
    ) -> Result<bool, FrameError> {
        let refusal = match &mut self.session {
            Some(session) if is_sasl_api(head.api_key) => {
                let SaslResponse { action, failure_delay } = session.handle(head, security)?;
                let Some(delay) = failure_delay else {
                    self.responses.push_ready(Some(request), action);
                    return Ok(false);
                };
                let delayed = Box::pin(async move {
                    time::sleep(delay).await;
                    action
                });
                self.responses.push_waiting(request, delayed, Pipelining::Blocked, 0);
                "re-authentication failed"
            }
            Some(session) => match session.check(security, request.started) {
                Ok(()) => return Ok(true),
                Err(reason) => reason,
            },
            None => return Ok(true),
        };
        let ConnectionInfo { peer, listener, principal, .. } = &*self.info;
        let listener = &**listener;
        let principal = principal.to_string();
        tracing::info!(target: "gregor_security", %peer, listener, principal, "closing connection: {refusal}");
        self.close(refusal);
        Ok(false)
    }

    fn quotas(&mut self, security: &Arc<SecurityImage>) -> Option<Arc<ClientQuotas>> {
        if self.info.plane != Plane::Client || !security.has_quotas() {
            self.quotas = None;
        } else if self.quotas.as_ref().is_none_or(|(known, _)| !Arc::ptr_eq(known, security)) {
            let user = self.info.principal.name();
            let client_id = self.client_id.as_deref().unwrap_or_default();
            let quotas = self.shared.options.handler.quotas().for_client(security, user, client_id);
            self.quotas = quotas.map(|quotas| (security.clone(), quotas));
        }
        self.quotas.as_ref().map(|(_, quotas)| quotas.clone())
    }

    /// Queues the outcome of a request, which stays charged until it has its response.
    pub(super) fn push_outcome(&mut self, request: StartedRequest, mut cost: RequestCost, outcome: HandlerResult) {
        cost.working_bytes += self.info.session_bytes.swap(0, Ordering::Relaxed);
        let total_bytes = cost.frame_bytes + cost.working_bytes;
        let (response, pipelining, bytes) = match outcome {
            HandlerResult::Done(response) => return self.responses.push_ready(Some(request), response),
            HandlerResult::Delayed(response) => (response, Pipelining::Allowed, cost.working_bytes),
            HandlerResult::Waiting(response) => (response, Pipelining::Blocked, total_bytes),
            HandlerResult::Concurrent(response) => (response, Pipelining::Concurrent, total_bytes),
            HandlerResult::Running(work) => {
                self.running = Some(RunningRequest { task: task::spawn("request-handler", work), request, cost });
                return;
            }
            HandlerResult::Queued(write) => {
                let charge = self.share.budget().queue(total_bytes + QUEUED_TASK_BYTES);
                let Some(response) = self.queued.push(write, charge) else { return };
                (response, Pipelining::Queued, cost.working_bytes)
            }
        };
        self.responses.push_waiting(request, response, pipelining, bytes);
    }
}

/// Runs a request until it has its response or is delayed.
async fn handle_expensive(
    handler: Arc<dyn RequestHandler>,
    context: RequestContext,
    head: RequestHead,
) -> HandlerResult {
    let info = context.connection.clone();
    let invalid = |error| HandlerResult::Done(ResponseAction::Close(invalid_request(&info, &error)));
    let mut outcome = handler.handle(context, head).unwrap_or_else(invalid);
    while let HandlerResult::Running(work) = outcome {
        outcome = work.await;
    }
    // These futures do most of their work in the first poll.
    if let HandlerResult::Waiting(response) | HandlerResult::Concurrent(response) = &mut outcome
        && let Some(response) = response.as_mut().now_or_never()
    {
        return HandlerResult::Done(response);
    }
    outcome
}
