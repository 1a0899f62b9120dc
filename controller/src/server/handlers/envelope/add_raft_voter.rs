//! AddRaftVoter (80): makes a controller a voter of a dynamic quorum (KIP-853).
//!
//! The response always follows the commit. `AckWhenCommitted` allows an earlier one for Kafka's controllers, which cannot
//! fetch while they wait for it.

use super::{ControllerApis, QuorumRequest, VoterChangeFailure, check_voter_change};
use protocol::address::host_and_port;
use protocol::{
    error_code::ErrorCode,
    error_message,
    messages::{AddRaftVoterRequest, AddRaftVoterResponse},
};
use socket_server::context::RequestContext;

/// The length of the longest DNS name.
const HOST_BYTES_MAX: usize = 255;

impl QuorumRequest for AddRaftVoterRequest {
    async fn handle(&self, apis: &ControllerApis, context: &RequestContext) -> Result<Self::Response, ErrorCode> {
        let response = match add(self, apis, context).await {
            Ok(()) => AddRaftVoterResponse::default().with_error_message(None),
            Err((ErrorCode::NotController, _)) => return Err(ErrorCode::NotController),
            Err((code, message)) => {
                Self::error_response(code).with_error_message(Some(error_message::truncated(&message)))
            }
        };
        Ok(response.with_throttle_time_ms(context.throttle_time_ms()))
    }

    fn error_response(code: ErrorCode) -> AddRaftVoterResponse {
        AddRaftVoterResponse::default().with_error_code(code.code()).with_error_message(Some(code.message().into()))
    }
}

/// The request must have an endpoint for the listener that the voters use (`KafkaRaftClient.handleAddVoterRequest`).
async fn add(
    request: &AddRaftVoterRequest,
    apis: &ControllerApis,
    context: &RequestContext,
) -> Result<(), VoterChangeFailure> {
    let voter = (request.voter_id, request.voter_directory_id);
    let key = check_voter_change(apis, context, request.cluster_id.as_deref(), voter)?;
    let listener = request.listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(&apis.listener));
    let Some(listener) = listener.filter(|listener| (1..=HOST_BYTES_MAX).contains(&listener.host.len())) else {
        let message =
            format!("Add voter request didn't include the endpoint for the default listener {}", apis.listener);
        return Err((ErrorCode::InvalidRequest, message));
    };
    let address = host_and_port(listener.host.trim_matches(['[', ']']), listener.port);
    let added = apis.raft.add_voter(key, &address, context.deadline_within(request.timeout_ms)).await;
    added.map_err(|error| (error.code(), error.to_string()))
}
