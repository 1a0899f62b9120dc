//! Sends a request to the active controller in an Envelope (KIP-590). `broker/src/handlers/forward.rs` has the rules.

use crate::controller_link::ControllerLink;
use bytes::Bytes;
use protocol::{
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, decode_response, encode_request},
    ids::MetadataOffset,
    internal::{deny_super_user, envelope_offset, envelope_throttle_time, require_acls},
    messages::{
        EnvelopeRequest, IncrementalAlterConfigsRequest, Request,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    },
};
use runtime::time::Instant;
use socket_server::context::RequestContext;
use std::{net::IpAddr, sync::Arc, time::Duration};

const ALTER_CONFIGS_VERSION: i16 = 1;
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;

/// Sets configs of a topic, or else of all brokers, on behalf of this broker. Returns the metadata offset that includes them.
///
/// # Errors
/// The error code, with the controller's reason if it gives one.
pub(crate) async fn set_configs(
    controllers: &Arc<ControllerLink>,
    topic: Option<&str>,
    configs: &[(&'static str, String)],
    deadline: Instant,
) -> Result<Option<MetadataOffset>, (ErrorCode, Option<String>)> {
    let config = |(name, value): &(&'static str, String)| {
        AlterableConfig::default().with_name((*name).into()).with_value(Some(value.clone().into()))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(if topic.is_some() { TOPIC_RESOURCE } else { BROKER_RESOURCE })
        .with_resource_name(topic.unwrap_or_default().to_owned().into())
        .with_configs(configs.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

    let sent = to_controller(controllers, None, ALTER_CONFIGS_VERSION, &request, deadline).await;
    let (response, offset) = sent.map_err(|code| (code, None))?;
    match response.responses.iter().find(|result| result.error_code != ErrorCode::None.code()) {
        Some(result) => {
            Err((ErrorCode::from_wire(result.error_code), result.error_message.as_deref().map(str::to_owned)))
        }
        None => Ok(offset),
    }
}

/// Sends `request` to the controller in the given API version, on behalf of a client or else of this broker. Returns
/// the response, and the metadata offset that includes its effects.
///
/// # Errors
/// `REQUEST_TIMED_OUT` if there is no response by the deadline; the request may have taken effect, as in Kafka
/// (`ForwardingManagerImpl.onTimeout`). Otherwise the error of the envelope itself.
pub(crate) async fn to_controller<R: Request>(
    controllers: &Arc<ControllerLink>,
    client: Option<&RequestContext>,
    version: i16,
    request: &R,
    deadline: Instant,
) -> Result<(R::Response, Option<MetadataOffset>), ErrorCode> {
    let (correlation_id, client_id) = client.map_or((0, None), |it| (it.correlation_id, it.client_id.as_deref()));
    let inner = encode_request(correlation_id, client_id, version, request).map_err(|error| {
        tracing::error!(version, %error, "request forwarding failed: cannot encode the request");
        ErrorCode::UnknownServerError
    })?;
    let envelope = EnvelopeRequest::default().with_request_data(inner.freeze().slice(LENGTH_BYTES..));
    let mut envelope =
        envelope.with_request_principal(client.map(|client| client.connection.principal.to_string().into()));
    if let Some(RequestContext { connection, .. }) = client {
        envelope.client_host_address = match connection.peer.ip() {
            IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
        };
        if connection.authorizer.needs_acls(&connection.principal) {
            require_acls(&mut envelope);
        } else if connection.authorizer.restricts(&connection.principal) {
            deny_super_user(&mut envelope);
        }
    }
    let forwarded = controllers.call_once(&envelope, deadline).await.map_err(|error| {
        tracing::info!(%error, "request forwarding failed: the controller did not respond");
        ErrorCode::RequestTimedOut
    })?;
    // The automatic creation of a topic must not stall the connection that a producer sends its records on.
    let client = client.filter(|client| client.api.key.0 == R::KEY);
    if let (Some(client), Ok(pause_ms)) = (client, u64::try_from(envelope_throttle_time(&forwarded))) {
        client.mute(Duration::from_millis(pause_ms));
    }
    let offset = envelope_offset(&forwarded);
    match (ErrorCode::from_wire(forwarded.error_code), forwarded.response_data) {
        (ErrorCode::None, Some(response)) => {
            decode_response::<R>(version, response).map(|it| (it, offset)).map_err(|error| {
                tracing::error!(%error, "request forwarding failed: cannot decode the controller's response");
                ErrorCode::UnknownServerError
            })
        }
        (ErrorCode::None, None) => Err(ErrorCode::UnknownServerError),
        (error, _) => Err(error),
    }
}
