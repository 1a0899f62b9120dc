//! RemoveRaftVoter (81): makes a voter of a dynamic quorum an observer (KIP-853).

use super::{ControllerApis, QuorumRequest, check_voter_change};
use protocol::{
    error_code::ErrorCode,
    error_message,
    messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse},
};
use socket_server::context::RequestContext;

impl QuorumRequest for RemoveRaftVoterRequest {
    async fn handle(&self, apis: &ControllerApis, context: &RequestContext) -> Result<Self::Response, ErrorCode> {
        let remove = async {
            let voter = (self.voter_id, self.voter_directory_id);
            let key = check_voter_change(apis, context, self.cluster_id.as_deref(), voter)?;
            apis.raft.remove_voter(key, context.deadline).await.map_err(|error| (error.code(), error.to_string()))
        };
        let response = match remove.await {
            Ok(()) => RemoveRaftVoterResponse::default().with_error_message(None),
            Err((ErrorCode::NotController, _)) => return Err(ErrorCode::NotController),
            Err((code, message)) => {
                Self::error_response(code).with_error_message(Some(error_message::truncated(&message)))
            }
        };
        Ok(response.with_throttle_time_ms(context.throttle_time_ms()))
    }

    fn error_response(code: ErrorCode) -> RemoveRaftVoterResponse {
        RemoveRaftVoterResponse::default().with_error_code(code.code()).with_error_message(Some(code.message().into()))
    }
}
