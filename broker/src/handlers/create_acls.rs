//! CreateAcls (30): forwarded to the active controller.

use super::forward::{ForwardedRequest, Forwarder};
use protocol::{
    error_code::ErrorCode,
    messages::{CreateAclsRequest, CreateAclsResponse},
};

impl ForwardedRequest for CreateAclsRequest {
    fn process(&self, forwarder: &Forwarder) -> impl Future<Output = CreateAclsResponse> + Send {
        forwarder.send_and_apply(self)
    }

    fn error_response(&self, _version: i16, error: ErrorCode) -> CreateAclsResponse {
        protocol::security_errors::create_acls(self, error, error.message())
    }

    fn set_throttle_time(response: &mut CreateAclsResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}
