//! The requests of a connection that wait for a slow disk, while its later requests go on.
//!
//! Each has a task that outlives the connection, because a producer with `acks=0` may close it as soon as it has sent
//! its records. No deadline applies: the handler ends the wait when the disk fails. The connection is not read while
//! these requests fill its part of the budget.

use crate::{
    context::{HandlerResult, QueuedWrite, ResponseAction, ResponseFuture},
    server::budget::QueuedBytes,
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use runtime::{
    sync::oneshot,
    task::{self, JoinHandle},
};

const PANICKED: &str = "a request handler panicked";

/// The unfinished requests of one connection that have returned [`HandlerResult::Queued`].
#[derive(Default)]
pub(super) struct QueuedWrites {
    /// Created when needed, because it allocates.
    tasks: Option<FuturesUnordered<JoinHandle<FinishedWrite>>>,
    bytes: usize,
}

struct FinishedWrite {
    bytes: usize,
    /// The reason to close the connection, which is how a request without a response reports an error.
    close: Option<&'static str>,
}

impl QueuedWrites {
    pub(super) fn is_empty(&self) -> bool {
        self.tasks.as_ref().is_none_or(FuturesUnordered::is_empty)
    }

    /// Returns the memory of the requests.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Starts the task of a request that holds `charge`. Returns its response, if it has one.
    pub(super) fn push(&mut self, write: QueuedWrite, charge: QueuedBytes) -> Option<ResponseFuture> {
        let QueuedWrite { work, has_response } = write;
        let (sender, outcome) = oneshot::channel();
        let bytes = charge.bytes();
        self.bytes += bytes;

        self.tasks.get_or_insert_default().push(task::spawn("request-handler", async move {
            let outcome = work.await;
            drop(charge);
            if has_response {
                // The send fails only if the connection has closed.
                let _ = sender.send(outcome);
                return FinishedWrite { bytes, close: None };
            }
            match response_of(outcome).await {
                ResponseAction::Close(reason) => FinishedWrite { bytes, close: Some(reason) },
                ResponseAction::NoOp | ResponseAction::Send { .. } => FinishedWrite { bytes, close: None },
            }
        }));

        if !has_response {
            return None;
        }
        Some(Box::pin(async move {
            match outcome.await {
                Ok(outcome) => response_of(outcome).await,
                Err(_) => ResponseAction::Close(PANICKED),
            }
        }))
    }

    /// Waits until a request has finished, and returns the reason if the connection must close for it. Cancel safe.
    pub(super) async fn next_finished(&mut self) -> Option<&'static str> {
        let Some(tasks) = self.tasks.as_mut().filter(|tasks| !tasks.is_empty()) else {
            return std::future::pending().await;
        };
        let Some(Ok(finished)) = tasks.next().await else { return Some(PANICKED) };
        self.bytes -= finished.bytes;
        finished.close
    }
}

async fn response_of(mut outcome: HandlerResult) -> ResponseAction {
    loop {
        match outcome {
            HandlerResult::Done(response) => return response,
            HandlerResult::Delayed(response)
            | HandlerResult::Concurrent(response)
            | HandlerResult::Waiting(response) => {
                return response.await;
            }
            HandlerResult::Running(work) | HandlerResult::Queued(QueuedWrite { work, .. }) => outcome = work.await,
        }
    }
}
