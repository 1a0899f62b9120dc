//! AddRaftVoter (80): forwarded to the active controller, which is the quorum leader.

use super::{forward::ForwardedRequest, view::text};
use protocol::{
    error_code::ErrorCode,
    messages::{AddRaftVoterRequest, AddRaftVoterResponse},
};

impl ForwardedRequest for AddRaftVoterRequest {
    fn error_response(&self, _version: i16, error: ErrorCode) -> AddRaftVoterResponse {
        AddRaftVoterResponse::default().with_error_code(error.code()).with_error_message(Some(text(error.message())))
    }

    fn set_throttle_time(response: &mut AddRaftVoterResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}
