//! The error type of a connection, and of all calls of the client except `produce` and `poll`.

use protocol::error_code::ErrorCode;
use std::io;
use std::time::Duration;

/// A request failed, or its response was an error.
///
/// The type is `Clone` because one closed connection fails many in-flight requests.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The connection could not be opened: it was refused, the host is unreachable, or its name does not resolve.
    #[error("cannot connect to {address}: {cause}")]
    Connect {
        /// The peer's address, as `host:port`.
        address: String,
        /// The kind of the I/O error.
        kind: io::ErrorKind,
        /// The operating system's error message.
        cause: String,
    },
    /// Connecting or negotiating API versions timed out.
    #[error("cannot connect to {address}: timed out after {after:?}")]
    ConnectTimedOut {
        /// The peer's address, as `host:port`.
        address: String,
        /// The timeout that expired.
        after: Duration,
    },
    /// The TLS handshake or the SASL authentication failed, or no OAuth token could be obtained.
    #[error("cannot authenticate to {address}: {cause}")]
    Authentication {
        /// The peer's address, as `host:port`.
        address: String,
        /// The peer's error message, or the client's reason for distrusting the peer.
        cause: String,
        /// Whether the OAuth provider gave no token, so that the peer has checked no credentials.
        has_no_token: bool,
    },
    /// The connection closed before the response arrived.
    #[error("the connection to {address} closed: {cause}")]
    Closed {
        /// The peer's address, as `host:port`.
        address: String,
        /// The reason why the connection closed.
        cause: CloseCause,
        /// Whether any byte of the request may have been sent. If false, the peer has certainly not received it.
        sent: bool,
    },
    /// The request timed out. The connection stays open, and a late response is discarded.
    #[error("{api} request to {address} timed out after {after:?}")]
    Timeout {
        /// The peer's address, as `host:port`.
        address: String,
        /// The name of the API.
        api: &'static str,
        /// The timeout that expired.
        after: Duration,
        /// Whether any byte of the request may have been sent. If false, the peer has certainly not received it.
        sent: bool,
    },
    /// The peer sent bytes that are not a valid response to the request.
    #[error("{address} violated the protocol: {cause}")]
    Protocol {
        /// The peer's address, as `host:port`.
        address: String,
        /// A description of the violation.
        cause: String,
    },
    /// The request cannot be encoded. This is the caller's error, such as setting a field that the version does not
    /// have.
    #[error("cannot encode {api} at version {version}: {cause}")]
    Encode {
        /// The name of the API.
        api: &'static str,
        /// The requested API version.
        version: i16,
        /// The codec's error message.
        cause: String,
    },
    /// The client and the peer have no version of this API in common.
    #[error("{address} does not support {api} in versions {min} to {max}")]
    UnsupportedVersion {
        /// The peer's address, as `host:port`.
        address: String,
        /// The name of the API.
        api: &'static str,
        /// The lowest version that the client supports.
        min: i16,
        /// The highest version that the client supports.
        max: i16,
    },
    /// The peer responded with a Kafka error code.
    #[error("{code}: {}", message.as_deref().unwrap_or(code.message()))]
    Broker {
        /// The error code in the response.
        code: ErrorCode,
        /// The broker's error message, if any.
        message: Option<String>,
    },
    /// Like [`Self::Broker`], for a retry whose error is the one that it gets if an unconfirmed earlier attempt has
    /// taken effect, such as `TOPIC_ALREADY_EXISTS`.
    #[error("{code}: {}", message.as_deref().unwrap_or(code.message()))]
    RefusedRetry {
        /// The error code in the response.
        code: ErrorCode,
        /// The broker's error message, if any.
        message: Option<String>,
    },
    /// The timeout expired while the metadata had no leader for the partition, or did not contain its topic.
    #[error("no leader known for {topic}-{partition}")]
    NoLeader {
        /// The topic of the leaderless partition.
        topic: String,
        /// The index of the leaderless partition within `topic`.
        partition: i32,
    },
    /// The topic is not in the metadata.
    #[error("no topic named {topic}")]
    UnknownTopic {
        /// The name that was looked up.
        topic: String,
    },
    /// No bootstrap server or discovered broker responds.
    #[error("no broker is available; last error: {last}")]
    NoBroker {
        /// The error message of the last attempt.
        last: String,
    },
    /// The producer has refused a record that exceeds `max.request.size` or `buffer.memory`.
    #[error("{}: a record of {bytes} bytes is larger than {limit}", ErrorCode::MessageTooLarge)]
    RecordTooLarge {
        /// The most that the record may take in a batch, in bytes.
        bytes: usize,
        /// The lower of the two limits, in bytes.
        limit: usize,
    },
    /// The producer's buffer had no room for a record in time.
    #[error("memory allocation request to the producer's buffer timed out after {after:?}")]
    BufferFull {
        /// How long the producer has waited.
        after: Duration,
    },
    /// The client component that handles the call has been shut down.
    #[error("the client is closed")]
    Stopped,
}

/// The reason why a connection closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CloseCause {
    /// The peer closed the connection.
    #[error("the peer closed it")]
    Peer,
    /// The client closed the connection, with `Connection::close` or by dropping the last handle.
    #[error("closed locally")]
    Local,
    /// A socket read or write failed.
    #[error("{0}")]
    Io(String),
    /// A request got no response within its own timeout or the connection's request timeout. The peer may have crashed.
    #[error("the peer is unresponsive")]
    Unresponsive,
    /// The peer violated the protocol, so its later responses cannot be trusted.
    #[error("the peer violated the protocol: {0}")]
    Protocol(String),
}

impl ClientError {
    /// Converts a response's error code. Returns `None` for `NONE`. Unknown codes become `UNKNOWN_SERVER_ERROR`.
    pub fn from_code(code: i16, message: Option<String>) -> Option<Self> {
        let code = ErrorCode::from_wire(code);
        (code != ErrorCode::None).then_some(Self::Broker { code, message })
    }

    /// Fails with a response's error code and message, unless the code is `NONE`.
    pub fn check(code: i16, message: Option<&str>) -> Result<(), Self> {
        Self::from_code(code, message.map(str::to_owned)).map_or(Ok(()), Err)
    }

    /// Returns whether a retry may succeed, later or on another broker. The failed request may still have taken effect.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connect { .. }
            | Self::ConnectTimedOut { .. }
            | Self::Closed { .. }
            | Self::Timeout { .. }
            | Self::Protocol { .. }
            | Self::NoLeader { .. }
            | Self::UnknownTopic { .. }
            | Self::NoBroker { .. }
            | Self::BufferFull { .. } => true,
            Self::Broker { code, .. } | Self::RefusedRetry { code, .. } => code.is_retriable(),
            Self::Authentication { .. }
            | Self::Encode { .. }
            | Self::UnsupportedVersion { .. }
            | Self::RecordTooLarge { .. }
            | Self::Stopped => false,
        }
    }

    /// Returns whether no byte of the request was sent, so that the peer has certainly not received it.
    pub fn is_unsent(&self) -> bool {
        match self {
            Self::Connect { .. }
            | Self::ConnectTimedOut { .. }
            | Self::Authentication { .. }
            | Self::Encode { .. }
            | Self::UnsupportedVersion { .. }
            | Self::NoLeader { .. }
            | Self::UnknownTopic { .. }
            | Self::NoBroker { .. }
            | Self::RecordTooLarge { .. }
            | Self::BufferFull { .. }
            | Self::Stopped => true,
            Self::Closed { sent, .. } | Self::Timeout { sent, .. } => !sent,
            Self::Protocol { .. } | Self::Broker { .. } | Self::RefusedRetry { .. } => false,
        }
    }

    /// Closes `connection` if this error is a timeout. A broker responds in order on each connection, so later requests
    /// would time out too, and a timeout is the only sign of a dead peer. If another caller waits for an admin request,
    /// the connection closes only to new requests.
    pub fn close_on_timeout(&self, connection: &crate::Connection) {
        if matches!(self, Self::Timeout { .. }) {
            connection.handle.shared.retire(CloseCause::Local);
        }
    }

    /// Returns the error code, if the broker responded with one, or would have for a record that is too large.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Broker { code, .. } | Self::RefusedRetry { code, .. } => Some(*code),
            Self::RecordTooLarge { .. } => Some(ErrorCode::MessageTooLarge),
            _ => None,
        }
    }
}
