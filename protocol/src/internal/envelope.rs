//! How a broker marks the Envelope of a client to which its own authorizer grants no permission.

use crate::messages::EnvelopeRequest;
use bytes::Bytes;

/// The tag of the Envelope field that holds the request of a denied client.
const DENIED_TAG: i32 = 20_000;

/// Makes the controller deny the embedded request. The request moves from `request_data` to a tagged field, so that a
/// controller that ignores the field rejects the envelope instead of running the request.
pub fn deny_envelope(envelope: &mut EnvelopeRequest) {
    let request = std::mem::take(&mut envelope.request_data);
    envelope.unknown_tagged_fields.insert(DENIED_TAG, request);
}

/// Returns the embedded request, and whether [`deny_envelope`] marked it.
pub fn open_envelope(mut envelope: EnvelopeRequest) -> (Bytes, bool) {
    match envelope.unknown_tagged_fields.remove(&DENIED_TAG) {
        Some(request) => (request, true),
        None => (envelope.request_data, false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_request_is_hidden_from_controller_that_ignores_tagged_field() {
        let mut envelope = EnvelopeRequest::default().with_request_data("request".into());
        assert_eq!(open_envelope(envelope.clone()), (Bytes::from("request"), false));
        deny_envelope(&mut envelope);
        assert!(envelope.request_data.is_empty());
        assert_eq!(open_envelope(envelope), (Bytes::from("request"), true));
    }
}
