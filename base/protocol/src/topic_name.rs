//! Pure. Topic name validation (Kafka's `Topic.java`), which also prevents path traversal out of the log directory.

/// The maximum length of a topic name, in bytes.
pub const LENGTH_MAX: usize = 249;
/// The internal topic that stores group metadata and committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The internal topic that stores the delivery state of share groups.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// The topics in which the coordinators store their state.
pub const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, crate::transaction::TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC];
/// The feature with which a broker registers if one of its log directories ignores case. It is never finalized.
///
/// `Orders-0` and `orders-0` are one directory there, so the controller rejects the second of the two topics.
pub const IGNORES_CASE_FEATURE: &str = "gregor.log.dir.ignores.case";

/// Returns whether a coordinator stores its state in this topic (`Topic.isInternal`).
pub fn is_internal(topic: &str) -> bool {
    INTERNAL_TOPICS.contains(&topic)
}

/// The reason that a topic name is invalid. The messages follow Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    /// The name is empty.
    #[error("the empty string is not allowed")]
    Empty,
    /// The name is `.` or `..`.
    #[error("'{0}' is not allowed")]
    Dots(&'static str),
    /// The name is longer than [`LENGTH_MAX`].
    #[error("the length of the name, {0}, is longer than the max allowed length {LENGTH_MAX}")]
    TooLong(usize),
    /// The name contains a character other than ASCII letters, digits, `.`, `_` and `-`.
    #[error("it contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")]
    BadCharacter,
}

/// Validates a topic name: 1 to 249 characters from `[a-zA-Z0-9._-]`, and neither `.` nor `..`.
///
/// # Errors
/// The rule that the name violates. The error code for all of them is `INVALID_TOPIC_EXCEPTION` (17).
pub fn validate(name: &str) -> Result<(), TopicNameError> {
    match name {
        "" => return Err(TopicNameError::Empty),
        "." => return Err(TopicNameError::Dots(".")),
        ".." => return Err(TopicNameError::Dots("..")),
        _ => {}
    }
    if name.len() > LENGTH_MAX {
        return Err(TopicNameError::TooLong(name.len()));
    }
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if name.bytes().all(allowed) { Ok(()) } else { Err(TopicNameError::BadCharacter) }
}

/// Replaces `.` with `_`, as metric names do. Kafka rejects a new topic whose name collides with an existing one in
/// this form.
pub fn unify_collision_chars(name: &str) -> String {
    name.replace('.', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validate_rejects_path_traversal_and_illegal_names() {
        for name in ["", ".", "..", "a/b", "../a", "a\0", "a b", "t\u{f6}pic", "a\\b", "a:b"] {
            assert!(validate(name).is_err(), "{name:?}");
        }
        assert_eq!(validate(&"a".repeat(250)), Err(TopicNameError::TooLong(250)));
    }

    #[test]
    fn validate_accepts_legal_kafka_names() {
        for name in ["orders", "__consumer_offsets", "a.b-c_D9", "...", "-"] {
            assert_eq!(validate(name), Ok(()), "{name:?}");
        }
        assert_eq!(validate(&"a".repeat(249)), Ok(()));
    }

    #[test]
    fn dot_and_underscore_collide() {
        assert_eq!(unify_collision_chars("a.b"), unify_collision_chars("a_b"));
        assert_ne!(unify_collision_chars("a.b"), unify_collision_chars("a-b"));
    }
}
