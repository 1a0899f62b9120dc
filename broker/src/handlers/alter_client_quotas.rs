//! AlterClientQuotas (49): forwarded to the active controller.

use super::forward::{ForwardedRequest, Forwarder};
use protocol::{
    error_code::ErrorCode,
    messages::{AlterClientQuotasRequest, AlterClientQuotasResponse},
};

impl ForwardedRequest for AlterClientQuotasRequest {
    fn process(&self, forwarder: &Forwarder) -> impl Future<Output = AlterClientQuotasResponse> + Send {
        forwarder.send_and_apply(self)
    }

    fn error_response(&self, _version: i16, error: ErrorCode) -> AlterClientQuotasResponse {
        protocol::security_errors::alter_client_quotas(self, error, error.message())
    }

    fn set_throttle_time(response: &mut AlterClientQuotasResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}
