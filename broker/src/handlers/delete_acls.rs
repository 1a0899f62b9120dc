//! DeleteAcls (31): forwarded to the active controller.

use super::forward::{ForwardedRequest, Forwarder};
use protocol::{
    error_code::ErrorCode,
    messages::{DeleteAclsRequest, DeleteAclsResponse},
};

impl ForwardedRequest for DeleteAclsRequest {
    fn process(&self, forwarder: &Forwarder) -> impl Future<Output = DeleteAclsResponse> + Send {
        forwarder.send_and_apply(self)
    }

    fn error_response(&self, _version: i16, error: ErrorCode) -> DeleteAclsResponse {
        protocol::security_errors::delete_acls(self, error, error.message())
    }

    fn set_throttle_time(response: &mut DeleteAclsResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}
