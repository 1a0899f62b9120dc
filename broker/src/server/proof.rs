//! Admission to the inter-broker plane. A peer may probe this broker, but any other request needs the proof of the
//! cluster secret first, whatever the security protocol and the ACLs are.

use super::BrokerHandler;
use crate::handlers::{self, BrokerChallenge, ChallengeOutcome};
use metadata::record::SecurityProtocol;
use protocol::{
    api::{API_VERSIONS, BROKER_AUTHENTICATE, BROKER_PROBE, Plane},
    frame::{RequestHead, decode_body, encode_unsupported_api_versions},
};
use runtime::time;
use socket_server::{
    context::{ConnectionInfo, HandlerResult, RequestContext},
    server::{HANDSHAKE_TIMEOUT, Handshake, HandshakeError},
};
use std::sync::Arc;

/// Serves a node until it has proven the cluster secret.
pub(super) async fn receive(
    broker: &BrokerHandler,
    handshake: &mut Handshake,
    info: &Arc<ConnectionInfo>,
) -> Result<(), HandshakeError> {
    let services = &broker.services;
    let mut challenge = BrokerChallenge::default();
    let protocol = handshake.listener().protocol;
    let context = |head: &RequestHead| {
        RequestContext::new(info.clone(), head, None, time::now() + HANDSHAKE_TIMEOUT, services.metadata.security())
    };
    loop {
        // Whichever reader takes the frame checks its size.
        let (key, _) = handshake.peek(usize::MAX).await?;
        // On PLAINTEXT, a controller is as anonymous as any client.
        let may_probe =
            || protocol == SecurityProtocol::Plaintext || info.has_cluster_action(&services.metadata.security());
        if key == API_VERSIONS || (key == BROKER_PROBE && may_probe()) {
            let head = handshake.next_request(Plane::InterBroker).await?;
            services.metrics.request(head.api);
            if head.is_unsupported_api_versions() {
                handshake.stream.send(&encode_unsupported_api_versions(head.correlation_id), &[]).await?;
                continue;
            }
            match handlers::handle(services, context(&head), head)? {
                HandlerResult::Done(response) => handshake.respond(response).await?,
                _ => unreachable!("ApiVersions and BrokerProbe never wait"),
            }
        } else if key == BROKER_AUTHENTICATE {
            let head = handshake.next_request(Plane::InterBroker).await?;
            let request = decode_body(&head)?;
            let outcome = challenge.step(&services.metadata.image(), services.config.node_id, &request);
            handshake.respond(context(&head).respond(&outcome.response())).await?;
            match outcome {
                ChallengeOutcome::Challenged(_) => {}
                ChallengeOutcome::Proven => {
                    services.reachability.on_connection(request.broker_id);
                    return Ok(());
                }
                ChallengeOutcome::Rejected(reason) => return Err(reject(info, reason)),
            }
        } else {
            return Err(reject(info, "the sender has not proven the cluster secret"));
        }
    }
}

fn reject(info: &ConnectionInfo, reason: &'static str) -> HandshakeError {
    let listener = &*info.listener;
    tracing::info!(target: "gregor_security", listener, peer = %info.peer, reason, "broker authentication failed");
    HandshakeError::Refused(reason)
}
