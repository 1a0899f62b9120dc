//! BrokerAuthenticate (20005): another broker proves that it knows the cluster secret. `server/proof.rs` runs the
//! exchange before it admits the connection.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use bytes::Bytes;
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::BrokerId,
    internal::{BrokerAuthenticateRequest, BrokerAuthenticateResponse},
};
use security::cluster_secret::{CHALLENGE_BYTES, verify};
use std::sync::Arc;

/// The challenge that one connection has received, if any.
#[derive(Default)]
pub(crate) struct BrokerChallenge(Option<[u8; CHALLENGE_BYTES]>);

/// The result of one request of the exchange.
pub(crate) enum ChallengeOutcome {
    Challenged([u8; CHALLENGE_BYTES]),
    Proven,
    Rejected(&'static str),
}

impl BrokerChallenge {
    /// Challenges the first request, and checks the proof in the second.
    pub(crate) fn step(
        &mut self,
        image: &Image,
        local: BrokerId,
        request: &BrokerAuthenticateRequest,
    ) -> ChallengeOutcome {
        let Some(challenge) = self.0.take() else {
            let challenge = self.0.insert([0; CHALLENGE_BYTES]);
            runtime::rand::fill(challenge);
            return ChallengeOutcome::Challenged(*challenge);
        };
        match image.security.cluster_secret {
            None => ChallengeOutcome::Rejected("this broker has not received the cluster secret yet"),
            Some(secret) if !verify(&secret, request.broker_id, local, &challenge, &request.proof) => {
                ChallengeOutcome::Rejected("the proof of the cluster secret is wrong")
            }
            Some(_) if image.broker(request.broker_id).is_none() => {
                ChallengeOutcome::Rejected("the broker is not registered")
            }
            Some(_) => ChallengeOutcome::Proven,
        }
    }
}

impl ChallengeOutcome {
    pub(crate) fn response(&self) -> BrokerAuthenticateResponse {
        let (error, challenge) = match self {
            Self::Challenged(challenge) => (ErrorCode::None, Bytes::copy_from_slice(challenge)),
            Self::Proven => (ErrorCode::None, Bytes::new()),
            Self::Rejected(_) => (ErrorCode::ClusterAuthorizationFailed, Bytes::new()),
        };
        BrokerAuthenticateResponse { error_code: error.code(), challenge }
    }
}

/// Returns `INVALID_REQUEST`: a connection that reaches a handler has already been admitted.
pub(super) fn handle(_: &Arc<Services>, context: &RequestContext, _: BrokerAuthenticateRequest) -> HandlerResult {
    context.done(&BrokerAuthenticateResponse { error_code: ErrorCode::InvalidRequest.code(), challenge: Bytes::new() })
}
