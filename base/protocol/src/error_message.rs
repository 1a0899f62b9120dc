//! Pure. Truncates error messages to the maximum length of a protocol string. A message can exceed it when it quotes a
//! name, key or value from the request.

use crate::messages::StrBytes;

/// The longest string that every API version can encode, in bytes.
const MESSAGE_BYTES_MAX: usize = i16::MAX as usize;

/// Returns `message`, truncated at a character boundary if it is longer than 32,767 bytes.
pub fn truncated(message: &str) -> StrBytes {
    let mut end = message.len().min(MESSAGE_BYTES_MAX);
    while !message.is_char_boundary(end) {
        end -= 1;
    }
    StrBytes::from_string(message[..end].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_truncated_at_char_boundary_when_too_long() {
        assert_eq!(truncated("short").as_str(), "short");
        assert_eq!(truncated(&"é".repeat(20_000)).as_str(), "é".repeat(16_383));
    }
}
