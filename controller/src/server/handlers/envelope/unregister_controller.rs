//! UnregisterController (94): makes the quorum forget a controller that has left it.
//!
//! Kafka keeps a registration for each controller, which blocks feature upgrades until it is removed. Here a controller
//! is registered while it is a member of the quorum, so this request drops an observer before it expires. A running one
//! joins again.

use super::{ControllerApis, QuorumRequest};
use protocol::{
    error_code::ErrorCode,
    error_message,
    ids::BrokerId,
    messages::{UnregisterControllerRequest, UnregisterControllerResponse},
};
use socket_server::{
    authorizer::{AclOperation, Resource},
    context::RequestContext,
};

impl QuorumRequest for UnregisterControllerRequest {
    async fn handle(&self, apis: &ControllerApis, context: &RequestContext) -> Result<Self::Response, ErrorCode> {
        let remove = async {
            context
                .authorize(AclOperation::Alter, Resource::Cluster)
                .map_err(|code| (code, code.message().to_owned()))?;
            apis.raft.unregister(BrokerId(self.controller_id)).await.map_err(|error| (error.code(), error.to_string()))
        };
        let response = match remove.await {
            Ok(()) => UnregisterControllerResponse::default().with_error_message(None),
            Err((ErrorCode::NotController, _)) => return Err(ErrorCode::NotController),
            Err((code, message)) => {
                Self::error_response(code).with_error_message(Some(error_message::truncated(&message)))
            }
        };
        Ok(response.with_throttle_time_ms(context.throttle_time_ms()))
    }

    fn error_response(code: ErrorCode) -> UnregisterControllerResponse {
        UnregisterControllerResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(code.message().into()))
    }
}
