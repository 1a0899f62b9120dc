//! UnregisterController (94): forwarded to the active controller, which is the quorum leader.

use super::{forward::ForwardedRequest, view::text};
use protocol::{
    error_code::ErrorCode,
    messages::{UnregisterControllerRequest, UnregisterControllerResponse},
};

impl ForwardedRequest for UnregisterControllerRequest {
    fn error_response(&self, _version: i16, error: ErrorCode) -> UnregisterControllerResponse {
        UnregisterControllerResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(text(error.message())))
    }

    fn set_throttle_time(response: &mut UnregisterControllerResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}
