//! Fuzzes the bytes of a connection: framing, request headers, the guard and the codec, on every plane. Each frame is
//! also decoded as a response.
#![no_main]

#[path = "../../../base/protocol/tests/golden/dispatch.rs"]
mod dispatch;

use bytes::BytesMut;
use dispatch::{reencode_request, reencode_response};
use libfuzzer_sys::fuzz_target;
use protocol::api::{API_TABLE, Plane};
use protocol::frame::{FrameReader, parse_request_head};

fuzz_target!(|data: &[u8]| {
    let reader = FrameReader::new(1 << 20);
    let mut buffer = BytesMut::from(data);
    while let Ok(Some(frame)) = reader.next(&mut buffer) {
        for plane in [Plane::Client, Plane::InterBroker, Plane::Controller] {
            if let Ok(head) = parse_request_head(frame.clone(), plane) {
                let _ = reencode_request(&head);
            }
        }
        // The frame length selects the API whose response decoder is used.
        let api = &API_TABLE[frame.len() % API_TABLE.len()];
        for version in api.min..=api.max {
            let _ = reencode_response(api.key.0, version, frame.clone());
        }
    }
});
