//! Decodes and re-encodes a message of any supported API, dispatching on its API key.

use bytes::{Bytes, BytesMut};
use protocol::frame::{
    FrameError, RequestHead, decode_body, decode_response, encode_request, encode_response, response_correlation_id,
};
use protocol::{internal::*, messages::*};

macro_rules! dispatch {
    ($($request:ty,)*) => {
        /// Decodes a request and encodes it again.
        pub fn reencode_request(head: &RequestHead) -> Result<BytesMut, FrameError> {
            match head.api_key.0 {
                $(<$request as Request>::KEY => reencode_request_as::<$request>(head),)*
                other => panic!("API key {other} is not in API_TABLE"),
            }
        }

        /// Decodes a response of this API key and version and encodes it again.
        pub fn reencode_response(key: i16, version: i16, frame: Bytes) -> Result<BytesMut, FrameError> {
            match key {
                $(<$request as Request>::KEY => reencode_response_as::<$request>(version, frame),)*
                other => panic!("API key {other} is not in API_TABLE"),
            }
        }
    };
}

protocol::with_apis!(all, dispatch);

fn reencode_request_as<T: Request>(head: &RequestHead) -> Result<BytesMut, FrameError> {
    let request: T = decode_body(head)?;
    encode_request(head.correlation_id, head.client_id.as_deref(), head.api_version, &request)
}

fn reencode_response_as<T: Request>(version: i16, frame: Bytes) -> Result<BytesMut, FrameError> {
    let correlation_id = response_correlation_id(&frame)?;
    let response = decode_response::<T>(version, frame)?;
    encode_response(correlation_id, version, &response)
}
