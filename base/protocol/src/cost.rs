//! Pure. The memory that a request needs, estimated from its schema before it is decoded.
//!
//! The server charges the estimate to its memory budget before it runs the handler, and rejects a request whose
//! estimate exceeds [`WORKING_BYTES_MAX`]. The estimate treats a request as rows, one for each array element, in which
//! the strings of the enclosing structs are repeated: a handler copies a topic name or a group id into the record, the
//! key or the error message of each partition.
//!
//! Three things are outside the estimate: the state that a request leaves behind; one description of existing state,
//! such as the Metadata of all topics; and the decompression of batches, which has a fixed number of slots.
//! `broker/tests/cluster/bounds.rs` checks the estimate against the allocations of every API.

use crate::api::{Api, RAFT};
use crate::guard::{GuardError, MessageUsage};

/// The highest estimate of a request that is still decoded. It admits as many elements as the guard does, each with
/// a topic name and a group id of 249 characters.
pub const WORKING_BYTES_MAX: usize = 256 << 20;
/// The most that [`Api::result_bytes`] adds to an estimate. The handler of such an API keeps its results within it.
pub const RESULT_BYTES_MAX: usize = 96 << 20;
/// The size of the largest response to a client, without the records of a Fetch.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The context, the futures and a small response.
const REQUEST_BYTES: usize = 4 << 10;
/// An element as it is decoded, its entries in the handler's collections, and its result before and after encoding.
const ELEMENT_BYTES: usize = 1 << 10;
/// The copies of a string or a byte array: in a key, a record, a batch, an envelope, an error message and a response.
const COPIES: usize = 6;
/// The copies of a string for each element that is nested in its struct.
const NESTED_COPIES: usize = 3;
/// The bytes of an internal request that count as one element, because the guard cannot see the lists in its body.
const INTERNAL_ELEMENT_BYTES: usize = 8;

/// The memory that one request needs, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestCost {
    /// The size of the frame, without its length prefix.
    pub frame_bytes: usize,
    /// An upper estimate of what decoding, handling and responding allocate apart from the frame.
    pub working_bytes: usize,
}

/// Returns the [`RequestCost::working_bytes`] of a request whose header has a client id of `client_id_bytes`.
///
/// # Errors
/// `TooCostly` if they exceed [`WORKING_BYTES_MAX`] without the API's [`Api::result_bytes`].
pub(crate) fn working_bytes(api: &Api, client_id_bytes: usize, usage: &MessageUsage) -> Result<usize, GuardError> {
    // A Raft request has no list, and its parts are large and, like records, decoded in place.
    let copied_bytes = if api.key == RAFT { 0 } else { usage.copied_bytes };
    let unseen = if api.is_internal() && api.key != RAFT { usage.size_bytes / INTERNAL_ELEMENT_BYTES } else { 0 };
    let parts = [
        (usage.elements + unseen).saturating_mul(ELEMENT_BYTES),
        (copied_bytes + client_id_bytes).saturating_mul(COPIES),
        usage.repeated_bytes.saturating_mul(NESTED_COPIES),
    ];
    let bytes = parts.into_iter().fold(REQUEST_BYTES, usize::saturating_add);
    if bytes > WORKING_BYTES_MAX {
        return Err(GuardError::TooCostly { bytes });
    }
    let results = usage.elements.saturating_mul(api.result_bytes).min(RESULT_BYTES_MAX);
    Ok(bytes + results)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Plane;
    use crate::frame::{FrameError, LENGTH_BYTES, RequestHead, decode_body, encode_request, parse_request_head};
    use crate::internal::require_acls;
    use crate::messages::{
        ElectLeadersRequest, EnvelopeRequest, ProduceRequest, Request, StrBytes, TopicName,
        elect_leaders_request::TopicPartitions,
        produce_request::{PartitionProduceData, TopicProduceData},
    };
    use bytes::Bytes;

    fn frame<R: Request>(version: i16, request: &R) -> Bytes {
        encode_request(1, None, version, request).unwrap().freeze().slice(LENGTH_BYTES..)
    }

    fn head(frame: Bytes) -> RequestHead {
        parse_request_head(frame, Plane::Client).unwrap()
    }

    fn election(name_bytes: usize, partitions: i32) -> Bytes {
        let name = TopicName(StrBytes::from_string("t".repeat(name_bytes)));
        let topic = TopicPartitions::default().with_topic(name).with_partitions((0..partitions).collect());
        frame(2, &ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic])))
    }

    #[test]
    fn cost_counts_name_once_for_each_nested_element() {
        let frame = election(100, 10);
        let working_bytes = REQUEST_BYTES + 11 * ELEMENT_BYTES + 100 * COPIES + 10 * 100 * NESTED_COPIES;
        assert_eq!(head(frame.clone()).cost().unwrap(), RequestCost { frame_bytes: frame.len(), working_bytes });
    }

    #[test]
    fn request_is_rejected_when_long_name_has_many_partitions() {
        assert!(head(election(2 * 249, 99_999)).cost().is_ok());
        let mut costly = head(election(30_000, 10_000));
        let is_too_costly = |error| matches!(error, FrameError::Rejected { cause: GuardError::TooCostly { .. }, .. });
        assert!(is_too_costly(decode_body::<ElectLeadersRequest>(&costly).unwrap_err()));
        assert!(is_too_costly(costly.cost().unwrap_err()));
    }

    #[test]
    fn cost_excludes_produced_records() {
        let working_bytes = |records: Vec<u8>| {
            let partition = PartitionProduceData::default().with_records(Some(records.into()));
            let topic = TopicProduceData::default().with_partition_data(vec![partition]);
            head(frame(9, &ProduceRequest::default().with_topic_data(vec![topic]))).cost().unwrap().working_bytes
        };
        assert_eq!(working_bytes(vec![0; 1 << 20]), working_bytes(Vec::new()));
    }

    #[test]
    fn envelope_costs_as_much_as_its_request() {
        let embedded = head(election(30_000, 10)).cost().unwrap().working_bytes;
        let mut envelope = EnvelopeRequest::default().with_request_data(election(30_000, 10));
        let working_bytes = |envelope: &EnvelopeRequest| {
            parse_request_head(frame(0, envelope), Plane::Controller).unwrap().cost().unwrap().working_bytes
        };
        assert_eq!(working_bytes(&envelope), REQUEST_BYTES + embedded);
        require_acls(&mut envelope);
        assert_eq!(working_bytes(&envelope), REQUEST_BYTES + ELEMENT_BYTES + embedded);
    }
}
