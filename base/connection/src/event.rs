//! The event that reports each request of a connection and its outcome to observers, such as the simulator.

use bytes::Bytes;
use runtime::observe::{Digest, Event};
use std::time::Duration;

/// A step of one request, on a connection with [`super::ConnectionOptions::is_observed`].
#[derive(Clone, Debug)]
pub struct RequestEvent {
    /// The peer, as `host:port`.
    pub address: String,
    /// The request's frame with its length. The correlation id is not set.
    pub request: Bytes,
    /// The time since the request was submitted.
    pub elapsed: Duration,
    /// What has happened to the request.
    pub stage: RequestStage,
}

/// How far a request has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestStage {
    /// The caller has submitted the request.
    Sent,
    /// The caller has received this response frame, without its length.
    Answered(Bytes),
    /// The caller has stopped waiting, and the connection is still open.
    TimedOut,
}

impl Event for RequestEvent {
    fn kind(&self) -> &'static str {
        match self.stage {
            RequestStage::Sent => "request-sent",
            RequestStage::Answered(_) => "request-answered",
            RequestStage::TimedOut => "request-timed-out",
        }
    }

    /// The network's events cover the bytes.
    fn digest(&self, into: &mut Digest) {
        into.u64(self.request.len() as u64);
    }
}
