//! The tagged fields that gregor adds to Envelope: a broker's demand for ACLs, and the controller's throttle time
//! and metadata offset.

use crate::ids::MetadataOffset;
use crate::messages::{EnvelopeRequest, EnvelopeResponse};
use bytes::Bytes;

/// The tag of the empty request field that marks a client that needs ACLs.
const ACLS_TAG: i32 = 20_000;
/// The tag of the empty request field that marks a client that is no super user.
const ORDINARY_USER_TAG: i32 = 20_001;
/// The tag of the response field that holds the throttle time.
const THROTTLE_TAG: i32 = 20_000;
/// The tag of the response field that holds the metadata offset.
const OFFSET_TAG: i32 = 20_001;

/// Makes the controller allow the embedded request only as far as ACLs do.
pub fn require_acls(envelope: &mut EnvelopeRequest) {
    envelope.unknown_tagged_fields.insert(ACLS_TAG, Bytes::new());
}

/// Returns whether [`require_acls`] marked the envelope.
pub fn requires_acls(envelope: &EnvelopeRequest) -> bool {
    envelope.unknown_tagged_fields.contains_key(&ACLS_TAG)
}

/// Makes the controller apply ACLs to the client, even if the controller has it as a super user.
pub fn deny_super_user(envelope: &mut EnvelopeRequest) {
    envelope.unknown_tagged_fields.insert(ORDINARY_USER_TAG, Bytes::new());
}

/// Returns whether [`deny_super_user`] marked the envelope.
pub fn denies_super_user(envelope: &EnvelopeRequest) -> bool {
    envelope.unknown_tagged_fields.contains_key(&ORDINARY_USER_TAG)
}

/// Adds the time in milliseconds for which the broker must mute the client, unless it is zero.
pub fn with_envelope_throttle_time(mut response: EnvelopeResponse, throttle_time_ms: i32) -> EnvelopeResponse {
    if throttle_time_ms > 0 {
        response.unknown_tagged_fields.insert(THROTTLE_TAG, Bytes::copy_from_slice(&throttle_time_ms.to_be_bytes()));
    }
    response
}

/// Returns the time that [`with_envelope_throttle_time`] added, or zero.
pub fn envelope_throttle_time(response: &EnvelopeResponse) -> i32 {
    let field = response.unknown_tagged_fields.get(&THROTTLE_TAG);
    field.and_then(|bytes| bytes.first_chunk()).map_or(0, |bytes| i32::from_be_bytes(*bytes))
}

/// Adds the end of the controller's metadata, which includes the effects of the embedded request.
pub fn with_envelope_offset(mut response: EnvelopeResponse, offset: MetadataOffset) -> EnvelopeResponse {
    response.unknown_tagged_fields.insert(OFFSET_TAG, Bytes::copy_from_slice(&offset.0.to_be_bytes()));
    response
}

/// Returns the offset that [`with_envelope_offset`] added.
pub fn envelope_offset(response: &EnvelopeResponse) -> Option<MetadataOffset> {
    Some(MetadataOffset(i64::from_be_bytes(*response.unknown_tagged_fields.get(&OFFSET_TAG)?.first_chunk()?)))
}
