//! AlterUserScramCredentials (51): forwarded to the active controller.

use super::forward::{ForwardedRequest, Forwarder};
use protocol::{
    error_code::ErrorCode,
    messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse},
};

impl ForwardedRequest for AlterUserScramCredentialsRequest {
    fn process(&self, forwarder: &Forwarder) -> impl Future<Output = AlterUserScramCredentialsResponse> + Send {
        forwarder.send_and_apply(self)
    }

    fn error_response(&self, _version: i16, error: ErrorCode) -> AlterUserScramCredentialsResponse {
        protocol::security_errors::alter_user_scram_credentials(self, error, error.message())
    }

    fn set_throttle_time(response: &mut AlterUserScramCredentialsResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}
