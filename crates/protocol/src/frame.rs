//! Pure. Message framing, and request and response headers.
//!
//! A frame is a four-byte length followed by that many bytes. A request starts with the API key, API version,
//! correlation id and client id; a response starts with the correlation id. No memory is reserved based on a declared
//! length: buffers grow only as bytes arrive.

use crate::api::{self, Api, ApiKey, Plane};
use crate::error_code::ErrorCode;
use crate::guard::{self, GuardError, MessageLimits};
use crate::messages::{ApiVersionsRequest, Decodable, Encodable, HeaderVersion, Request, StrBytes};
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The size of a frame's length prefix, in bytes.
pub const LENGTH_BYTES: usize = 4;
/// The size in bytes of the largest request in which invalid UTF-8 is replaced. The rewritten copy can be three times
/// as large.
const REWRITTEN_BYTES_MAX: usize = 4 << 20;

/// The reason that a frame or its message is rejected. The server closes the connection.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The declared length is negative or exceeds the listener's limit.
    #[error("invalid frame length {declared}: must be between 0 and {limit} bytes")]
    BadLength {
        /// The value of the length prefix.
        declared: i32,
        /// The listener's maximum frame size, in bytes.
        limit: usize,
    },
    /// The header is truncated, or its client id is too long.
    #[error("malformed request or response header")]
    BadHeader,
    /// This listener does not serve the API key.
    #[error("API key {0} is not supported on this listener")]
    UnknownApi(ApiKey),
    /// This listener serves the API, but not the requested version.
    #[error("{name} version {version} is not supported")]
    UnsupportedVersion {
        /// The name of the API.
        name: &'static str,
        /// The requested API version.
        version: i16,
    },
    /// The guard rejected the message: it does not match its schema, or it exceeds a limit.
    #[error("{name} version {version}: {cause}")]
    Rejected {
        /// The name of the API.
        name: &'static str,
        /// The API version of the message.
        version: i16,
        /// The check that failed.
        cause: GuardError,
    },
    /// The message passed the guard, but the codec failed to decode it.
    #[error("failed to decode {name} version {version}: {cause}")]
    Undecodable {
        /// The name of the API.
        name: &'static str,
        /// The API version of the message.
        version: i16,
        /// The codec's error message.
        cause: String,
    },
    /// An outgoing message cannot be represented in its API version.
    #[error("failed to encode message in version {version}: {cause}")]
    Unencodable {
        /// The target API version.
        version: i16,
        /// The codec's error message.
        cause: String,
    },
}

/// Splits complete frames off a connection's receive buffer.
#[derive(Clone, Debug)]
pub struct FrameReader {
    frame_bytes_max: usize,
}

impl FrameReader {
    /// Creates a reader that accepts frames of at most `frame_bytes_max` bytes (`socket.request.max.bytes`).
    pub fn new(frame_bytes_max: usize) -> Self {
        Self { frame_bytes_max }
    }

    /// Removes the first frame from `buffer` and returns it without its length prefix, or returns `None` if the frame
    /// is incomplete. The bytes are not copied.
    ///
    /// # Errors
    /// `BadLength` as soon as an invalid length prefix has arrived.
    pub fn next(&self, buffer: &mut BytesMut) -> Result<Option<Bytes>, FrameError> {
        let Some(length) = self.declared(buffer)? else { return Ok(None) };
        if buffer.len() < LENGTH_BYTES + length {
            return Ok(None);
        }
        buffer.advance(LENGTH_BYTES);
        Ok(Some(buffer.split_to(length).freeze()))
    }

    /// Returns how many more bytes [`FrameReader::next`] needs to return a frame, or zero if a frame is complete. The
    /// peer controls this value, so a caller that uses it to reserve memory must bound it.
    ///
    /// # Errors
    /// The same as [`FrameReader::next`].
    pub fn bytes_needed(&self, buffer: &[u8]) -> Result<usize, FrameError> {
        let wanted = LENGTH_BYTES + self.declared(buffer)?.unwrap_or(0);
        Ok(wanted.saturating_sub(buffer.len()))
    }

    fn declared(&self, buffer: &[u8]) -> Result<Option<usize>, FrameError> {
        let Some(bytes) = buffer.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let declared = i32::from_be_bytes(*bytes);
        match usize::try_from(declared) {
            Ok(length) if length <= self.frame_bytes_max => Ok(Some(length)),
            _ => Err(FrameError::BadLength { declared, limit: self.frame_bytes_max }),
        }
    }
}

/// Returns the API key of the request frame at the start of `buffer`, or `None` until its first six bytes have arrived.
pub fn peek_api_key(buffer: &[u8]) -> Option<ApiKey> {
    buffer.get(LENGTH_BYTES..)?.try_get_i16().ok().map(ApiKey)
}

/// A request with a parsed header and an undecoded body.
#[derive(Clone, Debug)]
pub struct RequestHead {
    /// The definition of the requested API.
    pub api: &'static Api,
    /// The API key from the header.
    pub api_key: ApiKey,
    /// The API version. It is a supported version unless [`RequestHead::is_unsupported_api_versions`] is true.
    pub api_version: i16,
    /// The correlation id, which the response must echo.
    pub correlation_id: i32,
    /// The client id from the header.
    pub client_id: Option<StrBytes>,
    /// The encoded request body.
    pub body: Bytes,
}

impl RequestHead {
    /// Returns whether this is an ApiVersions request with an unsupported version. The server responds with
    /// [`encode_unsupported_api_versions`] and does not parse the body.
    pub fn is_unsupported_api_versions(&self) -> bool {
        self.api_key == api::API_VERSIONS && !self.api.serves(self.api_version)
    }
}

/// Parses the header of a request that arrived on a listener of type `plane`.
///
/// # Errors
/// `BadHeader`, `UnknownApi` or `UnsupportedVersion`. The last two close the connection, as in Kafka. Only ApiVersions
/// gets a response for any version.
pub fn parse_request_head(frame: Bytes, plane: Plane) -> Result<RequestHead, FrameError> {
    let mut body = frame;
    let api_key = ApiKey(body.try_get_i16().map_err(|_| FrameError::BadHeader)?);
    let api_version = body.try_get_i16().map_err(|_| FrameError::BadHeader)?;
    let correlation_id = body.try_get_i32().map_err(|_| FrameError::BadHeader)?;
    let api = api::find(api_key).filter(|api| api.is_on(plane)).ok_or(FrameError::UnknownApi(api_key))?;
    let served = api.serves(api_version);
    if !served && api_key != api::API_VERSIONS {
        return Err(FrameError::UnsupportedVersion { name: api.name, version: api_version });
    }
    let client_id = take_client_id(&mut body)?;
    if served && api.request_header_version(api_version) >= 2 {
        let mut rest = &body[..];
        let rejected = |cause| FrameError::Rejected { name: api.name, version: api_version, cause };
        guard::skip_tagged_fields(&mut rest, &api.limits).map_err(rejected)?;
        let tagged = body.len() - rest.len();
        body.advance(tagged);
    }
    Ok(RequestHead { api, api_key, api_version, correlation_id, client_id, body })
}

/// Reads the client id, which has a two-byte length even in flexible header versions (KIP-482).
fn take_client_id(body: &mut Bytes) -> Result<Option<StrBytes>, FrameError> {
    match body.try_get_i16().map_err(|_| FrameError::BadHeader)? {
        -1 => Ok(None),
        length => {
            let length = usize::try_from(length).map_err(|_| FrameError::BadHeader)?;
            if length > body.len() {
                return Err(FrameError::BadHeader);
            }
            let bytes = body.split_to(length);
            let lossy = |_| StrBytes::from_string(String::from_utf8_lossy(&bytes).into_owned());
            let client_id = StrBytes::from_utf8(bytes.clone()).unwrap_or_else(lossy);
            // Group metadata records store the client id with a two-byte length.
            if client_id.len() > i16::MAX as usize { Err(FrameError::BadHeader) } else { Ok(Some(client_id)) }
        }
    }
}

/// Validates a request body with the guard, then decodes it. Strings and byte fields are slices of the frame.
///
/// Trailing bytes after the message are ignored, as in Kafka (`AbstractRequest.parseRequest`). Clients depend on this:
/// librdkafka 2.16.0 sends three extra bytes when it requests all topics with Metadata version 9 or later.
///
/// # Errors
/// `Rejected` if the guard rejects the body, `Undecodable` if the codec does.
///
/// # Panics
/// If `T` is not the request type of the header's API key.
pub fn decode_body<T: Request>(head: &RequestHead) -> Result<T, FrameError> {
    assert_eq!(T::KEY, head.api_key.0, "the request type must match the API key");
    let version = head.api_version;
    if !head.api.serves(version) {
        return Err(FrameError::UnsupportedVersion { name: head.api.name, version });
    }
    let rejected = |cause| FrameError::Rejected { name: head.api.name, version, cause };
    let body = match guard::check(head.api.request, version, &head.body, &head.api.limits) {
        Err(GuardError::NotUtf8 { .. }) if head.body.len() <= REWRITTEN_BYTES_MAX => {
            guard::replace_invalid_utf8(head.api.request, version, &head.body, &head.api.limits)
                .map_err(rejected)?
                .into()
        }
        length => head.body.slice(..length.map_err(rejected)?),
    };
    decode_exact(head.api.name, version, body)
}

fn decode_exact<T: Decodable>(name: &'static str, version: i16, mut body: Bytes) -> Result<T, FrameError> {
    let message = T::decode(&mut body, version).map_err(|error| FrameError::Undecodable {
        name,
        version,
        cause: error.to_string(),
    })?;
    if body.is_empty() {
        Ok(message)
    } else {
        Err(FrameError::Rejected { name, version, cause: GuardError::TrailingBytes { count: body.len() } })
    }
}

/// Encodes a request as a complete frame, including the length prefix and header.
///
/// # Errors
/// `Unencodable` if a field is set that the version does not support, or if a string is too long.
pub fn encode_request<T: Request>(
    correlation_id: i32,
    client_id: Option<&str>,
    version: i16,
    request: &T,
) -> Result<BytesMut, FrameError> {
    encode_frame(version, request, |frame| {
        frame.put_i16(T::KEY);
        frame.put_i16(version);
        frame.put_i32(correlation_id);
        match client_id {
            None => frame.put_i16(-1),
            Some(client_id) => {
                frame.put_i16(client_id.len().min(i16::MAX as usize) as i16);
                frame.put_slice(&client_id.as_bytes()[..client_id.len().min(i16::MAX as usize)]);
            }
        }
        if T::header_version(version) >= 2 {
            frame.put_u8(0);
        }
    })
}

/// Encodes a response as a complete frame, including the length prefix and header.
///
/// # Errors
/// The same as [`encode_request`].
pub fn encode_response<T: Encodable + HeaderVersion>(
    correlation_id: i32,
    version: i16,
    response: &T,
) -> Result<BytesMut, FrameError> {
    encode_frame(version, response, |frame| {
        frame.put_i32(correlation_id);
        if T::header_version(version) >= 1 {
            frame.put_u8(0);
        }
    })
}

/// Encodes the response frame for an ApiVersions request with an unsupported version: `UNSUPPORTED_VERSION` (35) in the
/// version 0 format.
pub fn encode_unsupported_api_versions(correlation_id: i32) -> BytesMut {
    encode_response(correlation_id, 0, &api::unsupported_api_versions_response())
        .expect("version 0 can encode an error code and one version range")
}

fn encode_frame<T: Encodable>(
    version: i16,
    message: &T,
    header: impl Fn(&mut BytesMut),
) -> Result<BytesMut, FrameError> {
    let unencodable = |cause: String| FrameError::Unencodable { version, cause };
    let size = message.compute_size(version).map_err(|error| unencodable(error.to_string()))?;
    let mut frame = BytesMut::with_capacity(LENGTH_BYTES + 32 + size);
    frame.put_i32(0);
    header(&mut frame);
    message.encode(&mut frame, version).map_err(|error| unencodable(error.to_string()))?;
    let length =
        i32::try_from(frame.len() - LENGTH_BYTES).map_err(|_| unencodable("the frame exceeds 2 GiB".to_owned()))?;
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(frame)
}

/// Returns the correlation id of a response frame, which identifies its request.
///
/// # Errors
/// `BadHeader` if the frame is shorter than four bytes.
pub fn response_correlation_id(frame: &[u8]) -> Result<i32, FrameError> {
    frame.first_chunk().map(|bytes| i32::from_be_bytes(*bytes)).ok_or(FrameError::BadHeader)
}

/// Validates the response to a request of type `R` and this version with the guard, then decodes it.
///
/// An ApiVersions response with `UNSUPPORTED_VERSION` is decoded as version 0, regardless of the request version.
///
/// # Errors
/// `BadHeader`; `UnknownApi` if `R` is not a supported API; `Rejected` and `Undecodable` as in [`decode_body`].
pub fn decode_response<R: Request>(version: i16, frame: Bytes) -> Result<R::Response, FrameError> {
    let api = api::find(ApiKey(R::KEY)).ok_or(FrameError::UnknownApi(ApiKey(R::KEY)))?;
    let mut body = frame;
    body.try_get_i32().map_err(|_| FrameError::BadHeader)?;
    let version = if R::KEY == ApiVersionsRequest::KEY && starts_with_unsupported_version(&body) { 0 } else { version };
    let rejected = |cause| FrameError::Rejected { name: api.name, version, cause };
    if R::Response::header_version(version) >= 1 {
        let mut rest = &body[..];
        guard::skip_tagged_fields(&mut rest, &MessageLimits::RESPONSE).map_err(rejected)?;
        let tagged = body.len() - rest.len();
        body.advance(tagged);
    }
    guard::check(api.response, version, &body, &MessageLimits::RESPONSE).map_err(rejected)?;
    decode_exact(api.name, version, body)
}

fn starts_with_unsupported_version(body: &[u8]) -> bool {
    body.starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes())
}

#[cfg(test)]
mod tests;
