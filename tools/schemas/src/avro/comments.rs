//! Pure. The `//` and `/* */` comments that Java's parser allows in a schema, such as a licence at its top.

use serde_json::Value;

use crate::error::Result;
use crate::parse_json;

/// Parses JSON with comments. They become spaces, so that an error has the right line and column.
pub(crate) fn parse_document(text: &str) -> Result<Value> {
    let mut bytes = text.as_bytes().to_vec();
    let mut in_string = false;
    let mut at = 0;
    while at < bytes.len() {
        match bytes[at] {
            b'"' => in_string = !in_string,
            b'\\' if in_string => at += 1,
            b'/' if !in_string => {
                let Some(length) = comment_length(&text[at..]) else { break };
                for byte in bytes[at..at + length].iter_mut().filter(|byte| **byte != b'\n') {
                    *byte = b' ';
                }
            }
            _ => {}
        }
        at += 1;
    }
    parse_json(&bytes)
}

/// Returns `None` unless `text` starts with a whole comment.
fn comment_length(text: &str) -> Option<usize> {
    if text.starts_with("//") {
        return Some(text.find('\n').unwrap_or(text.len()));
    }
    let content_length = text.strip_prefix("/*")?.find("*/")?;
    Some(content_length + "/**/".len())
}
