//! API version negotiation: the ApiVersions exchange that opens each connection (KIP-35, KIP-511).
//!
//! It runs before the connection's reader task starts, so it uses the socket directly.

use super::ConnectionOptions;
use bytes::{Bytes, BytesMut};
use protocol::error_code::ErrorCode;
use protocol::frame::{FrameReader, decode_response, encode_request, response_correlation_id};
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, Request, StrBytes, VersionRange};
use runtime::net::{ReadHalf, WriteHalf};
use std::collections::BTreeMap;

/// The latest version of ApiVersions that this client and `kafka-protocol` support.
const LATEST_VERSION: i16 = 4;

/// The version range that the peer supports, by API key.
pub(super) type PeerVersions = BTreeMap<i16, VersionRange>;

/// The reason why version negotiation failed.
#[derive(Debug)]
pub(super) enum HandshakeError {
    /// A read or write failed, or the peer closed the connection.
    Io(String),
    /// The peer's response is malformed or has an error code.
    Protocol(String),
}

/// The two halves of a new connection, and the bytes that were read past the last frame.
pub(super) struct RawConnection {
    pub(super) read: ReadHalf,
    pub(super) write: WriteHalf,
    pub(super) buffer: BytesMut,
    pub(super) frames: FrameReader,
}

/// Sends ApiVersions at the latest version. If an older peer returns `UNSUPPORTED_VERSION` (error 35, in the version 0
/// layout), retries once at the version that the peer offers.
pub(super) async fn negotiate(
    wire: &mut RawConnection,
    options: &ConnectionOptions,
) -> Result<PeerVersions, HandshakeError> {
    let mut version = LATEST_VERSION;
    for correlation_id in [0, 1] {
        let response = request_versions(wire, options, correlation_id, version).await?;
        let code = ErrorCode::from_wire(response.error_code);
        if code == ErrorCode::None {
            let range = |min, max| VersionRange { min, max };
            return Ok(response
                .api_keys
                .iter()
                .map(|api| (api.api_key, range(api.min_version, api.max_version)))
                .collect());
        }
        if code != ErrorCode::UnsupportedVersion || version == 0 {
            return Err(HandshakeError::Protocol(format!("ApiVersions failed with {code}")));
        }
        let served = response.api_keys.iter().find(|api| api.api_key == ApiVersionsRequest::KEY);
        version = served.map_or(0, |api| api.max_version.clamp(0, LATEST_VERSION - 1));
    }
    Err(HandshakeError::Protocol("the peer rejected the ApiVersions version that it offered".to_owned()))
}

async fn request_versions(
    wire: &mut RawConnection,
    options: &ConnectionOptions,
    correlation_id: i32,
    version: i16,
) -> Result<ApiVersionsResponse, HandshakeError> {
    let mut request = ApiVersionsRequest::default();
    if version >= 3 {
        request.client_software_name = StrBytes::from_static_str("gregor");
        request.client_software_version = StrBytes::from_static_str(env!("CARGO_PKG_VERSION"));
    }
    let protocol = |cause: &dyn std::fmt::Display| HandshakeError::Protocol(cause.to_string());
    let frame = encode_request(correlation_id, Some(&options.client_id), version, &request)
        .map_err(|cause| protocol(&cause))?;
    wire.write.send(&frame, &[]).await.map_err(|cause| HandshakeError::Io(cause.to_string()))?;
    let frame = next_frame(wire).await?;
    let received = response_correlation_id(&frame).map_err(|cause| protocol(&cause))?;
    if received != correlation_id {
        return Err(HandshakeError::Protocol(format!("response has unknown correlation id {received}")));
    }
    decode_response::<ApiVersionsRequest>(version, frame).map_err(|cause| protocol(&cause))
}

async fn next_frame(wire: &mut RawConnection) -> Result<Bytes, HandshakeError> {
    loop {
        let next = wire.frames.next(&mut wire.buffer);
        if let Some(frame) = next.map_err(|cause| HandshakeError::Protocol(cause.to_string()))? {
            return Ok(frame);
        }
        match wire.read.read(&mut wire.buffer).await {
            Ok(0) => return Err(HandshakeError::Io("the peer closed it".to_owned())),
            Ok(_) => {}
            Err(cause) => return Err(HandshakeError::Io(cause.to_string())),
        }
    }
}
