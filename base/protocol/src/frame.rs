//! Pure. Message framing, and request and response headers.
//!
//! A frame is a four-byte length followed by that many bytes. A request starts with the API key, API version,
//! correlation id and client id; a response starts with the correlation id. No memory is reserved based on a declared
//! length: buffers grow only as bytes arrive.
//!
//! The functions that encode or decode a message are `#[inline(never)]`. A crate then calls the code that its
//! dependencies have compiled for that message, instead of compiling it again. That code is only as
//! optimized as the dependency.

use crate::api::{self, Api, ApiKey, Plane};
use crate::cost::{self, RequestCost};
use crate::error_code::ErrorCode;
use crate::guard::{self, GuardError, MessageLimits, MessageUsage};
use crate::messages::{ApiVersionsRequest, Decodable, Encodable, EnvelopeRequest, HeaderVersion, Request, StrBytes};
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
    /// The size of the header, in bytes.
    header_bytes: usize,
    /// The result of the guard, once [`RequestHead::cost`] has run it.
    checked: Option<CheckedBody>,
}

/// A request body that has passed the guard, and whose cost is within the limit.
#[derive(Clone, Copy, Debug)]
struct CheckedBody {
    size_bytes: usize,
    is_utf8: bool,
    working_bytes: usize,
}

impl RequestHead {
    /// Returns whether this is an ApiVersions request with an unsupported version. The server responds with
    /// [`encode_unsupported_api_versions`] and does not parse the body.
    pub fn is_unsupported_api_versions(&self) -> bool {
        self.api_key == api::API_VERSIONS && !self.api.serves(self.api_version)
    }

    /// Validates the body with the guard, and returns the memory that the request needs. [`decode_body`] then does not
    /// run the guard again. The cost of an Envelope includes that of its embedded request.
    ///
    /// # Errors
    /// `Rejected` if the guard rejects the body, or the cost exceeds [`cost::WORKING_BYTES_MAX`].
    pub fn cost(&mut self) -> Result<RequestCost, FrameError> {
        let checked = self.check()?;
        self.checked = Some(checked);
        Ok(RequestCost { frame_bytes: self.header_bytes + self.body.len(), working_bytes: checked.working_bytes })
    }

    fn check(&self) -> Result<CheckedBody, FrameError> {
        if let Some(checked) = self.checked {
            return Ok(checked);
        }
        let api = self.api;
        let version = self.api_version;
        let mut usage = match self.is_unsupported_api_versions() {
            true => MessageUsage::default(),
            false => guard::measure(api.request, version, &self.body, &api.limits).map_err(self.rejected())?,
        };
        if let Some(field) = usage.invalid_utf8.filter(|_| self.body.len() > REWRITTEN_BYTES_MAX) {
            return Err(self.rejected()(GuardError::NotUtf8 { field }));
        }
        if usage.invalid_utf8.is_some() {
            // The rewritten request is a copy, with its records.
            usage.copied_bytes = usage.copied_bytes.max(usage.size_bytes);
        }
        let mut embedded_bytes = 0;
        if self.api_key == api::ENVELOPE {
            let request =
                decode_exact::<EnvelopeRequest>(api.name, version, self.body.slice(..usage.size_bytes))?.request_data;
            usage.copied_bytes -= request.len();
            // The handler responds to an invalid request with an error, and the broker's connection stays open.
            let embedded = parse_request_head(request, Plane::Client).and_then(|head| head.check());
            embedded_bytes = embedded.map_or(0, |embedded| embedded.working_bytes);
        }
        let client_id_bytes = self.client_id.as_ref().map_or(0, |client_id| client_id.len());
        let working_bytes =
            cost::working_bytes(api, client_id_bytes, &usage).map_err(self.rejected())? + embedded_bytes;
        Ok(CheckedBody { size_bytes: usage.size_bytes, is_utf8: usage.invalid_utf8.is_none(), working_bytes })
    }

    fn rejected(&self) -> impl Fn(GuardError) -> FrameError {
        |cause| FrameError::Rejected { name: self.api.name, version: self.api_version, cause }
    }
}

/// Parses the header of a request that arrived on a listener of type `plane`.
///
/// # Errors
/// `BadHeader`, `UnknownApi` or `UnsupportedVersion`. The last two close the connection, as in Kafka. Only ApiVersions
/// gets a response for any version.
pub fn parse_request_head(frame: Bytes, plane: Plane) -> Result<RequestHead, FrameError> {
    let frame_bytes = frame.len();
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
    let header_bytes = frame_bytes - body.len();
    Ok(RequestHead { api, api_key, api_version, correlation_id, client_id, body, header_bytes, checked: None })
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
/// `Rejected` as in [`RequestHead::cost`], `Undecodable` if the codec rejects the body.
///
/// # Panics
/// If `T` is not the request type of the header's API key.
#[inline(never)]
pub fn decode_body<T: Request>(head: &RequestHead) -> Result<T, FrameError> {
    assert_eq!(T::KEY, head.api_key.0, "the request type must match the API key");
    let version = head.api_version;
    if !head.api.serves(version) {
        return Err(FrameError::UnsupportedVersion { name: head.api.name, version });
    }
    let checked = head.check()?;
    let body = match checked.is_utf8 {
        true => head.body.slice(..checked.size_bytes),
        false => guard::replace_invalid_utf8(head.api.request, version, &head.body, &head.api.limits)
            .map_err(head.rejected())?
            .into(),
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
#[inline(never)]
pub fn encode_request<T: Request>(
    correlation_id: i32,
    client_id: Option<&str>,
    version: i16,
    request: &T,
) -> Result<BytesMut, FrameError> {
    encode_frame(version, request, usize::MAX, |frame| {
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
    encode_response_within(correlation_id, version, response, usize::MAX)
}

/// Like [`encode_response`], but allocates nothing for a response of more than `bytes_max`.
///
/// # Errors
/// Also `Unencodable` for such a response.
#[inline(never)]
pub fn encode_response_within<T: Encodable + HeaderVersion>(
    correlation_id: i32,
    version: i16,
    response: &T,
    bytes_max: usize,
) -> Result<BytesMut, FrameError> {
    encode_frame(version, response, bytes_max, |frame| {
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
    bytes_max: usize,
    header: impl Fn(&mut BytesMut),
) -> Result<BytesMut, FrameError> {
    let unencodable = |cause: String| FrameError::Unencodable { version, cause };
    let size = message.compute_size(version).map_err(|error| unencodable(error.to_string()))?;
    if size > bytes_max {
        return Err(unencodable(format!("its {size} bytes exceed the limit of {bytes_max}")));
    }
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
#[inline(never)]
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
