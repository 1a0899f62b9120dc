//! Pure. The `raw` workload sends requests that no ordinary client would. A broker must reject its malformed batches
//! and its writes to internal topics, and answer its requests that name very many groups. It must not close the
//! connection instead.
//!
//! Any error code but `UNKNOWN_SERVER_ERROR` passes, also for the large requests. The workload's other requests may be
//! accepted, or have their connection closed. A timeout is a violation only before the first fault of the run.
//!
//! Source: `LogValidator`, `ProduceRequest.validateRecords`, `KafkaApis.handleProduceRequest` (`Topic.isInternal`).

use crate::{
    event::{ClientEvent, RawReply, RawRequest},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};
use protocol::error_code::ErrorCode;

/// Checks the broker's responses to the raw protocol client.
pub const INVARIANT: Invariant = Invariant {
    name: "bad_requests_are_rejected",
    description: "malformed batches and client writes to internal topics are rejected, and large requests are \
                  served",
    ..Invariant::stateless(&[EventKind::Client], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Client(ClientEvent::RawReplied { at, request, reply }) = observed.event else { return Ok(()) };
    let is_wrong = matches!(
        (request, reply),
        (_, RawReply::Rejected(ErrorCode::UnknownServerError))
            | (RawRequest::Batch(_) | RawRequest::ToInternalTopic { .. }, RawReply::Accepted(_))
            | (RawRequest::ManyGroups(_) | RawRequest::Batch(_) | RawRequest::ToInternalTopic { .. }, RawReply::Closed)
    );
    // Faults can delay responses, so a timeout is a violation only if no fault has been injected.
    let is_wrong = is_wrong || (*reply == RawReply::TimedOut && ledger.faults.counts.is_empty());
    if is_wrong { fail!(Cluster, "{at}: the leader was sent {request}: {reply}") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{BadBatch, ClusterEvent, Impairment},
        invariants::fixture::{Fixture, assert_violation, named_partition},
    };
    use protocol::ids::Offset;
    use scenario::fault::FaultKind;

    fn verdict(request: RawRequest, reply: RawReply) -> Result<(), String> {
        let at = named_partition();
        Fixture::new(INVARIANT).client(ClientEvent::RawReplied { at, request, reply }).verdict
    }

    #[test]
    fn check_fails_when_malformed_batch_is_accepted() {
        let request = RawRequest::Batch(BadBatch::KeyLength);
        assert_violation(verdict(request, RawReply::Accepted(Offset(3))), "accepted at 3");
        assert_violation(
            verdict(request, RawReply::Rejected(ErrorCode::UnknownServerError)),
            "rejected with UnknownServerError",
        );
        assert_eq!(verdict(request, RawReply::Rejected(ErrorCode::InvalidRecord)), Ok(()));
        assert_eq!(verdict(request, RawReply::Unknown), Ok(()));
    }

    #[test]
    fn check_fails_when_write_to_internal_topic_is_accepted() {
        let request = RawRequest::ToInternalTopic { as_admin: true };
        assert_violation(verdict(request, RawReply::Accepted(Offset(3))), "accepted at 3");
        assert_eq!(verdict(request, RawReply::Rejected(ErrorCode::InvalidTopicException)), Ok(()));
        assert_eq!(verdict(RawRequest::FirstSequence, RawReply::Accepted(Offset(3))), Ok(()));
    }

    #[test]
    fn check_fails_when_large_or_produce_request_closes_connection() {
        assert_violation(verdict(RawRequest::ManyGroups(10_500), RawReply::Closed), "closed the connection");
        assert_eq!(verdict(RawRequest::OversizedCount, RawReply::Closed), Ok(()));
        assert_violation(verdict(RawRequest::Batch(BadBatch::KeyLength), RawReply::Closed), "closed the connection");
        assert_violation(
            verdict(RawRequest::ToInternalTopic { as_admin: false }, RawReply::Closed),
            "closed the connection",
        );
    }

    #[test]
    fn check_fails_when_request_times_out_without_fault() {
        let timed_out = || ClientEvent::RawReplied {
            at: named_partition(),
            request: RawRequest::Batch(BadBatch::KeyLength),
            reply: RawReply::TimedOut,
        };
        let fault = ClusterEvent::FaultBegan {
            id: 1,
            kind: FaultKind::Kill,
            what: String::new(),
            impairs: Impairment::Nodes(vec![1]),
        };
        assert_violation(Fixture::new(INVARIANT).client(timed_out()).verdict, "no reply in time");
        assert_eq!(Fixture::new(INVARIANT).inject(fault).client(timed_out()).verdict, Ok(()));
    }
}
