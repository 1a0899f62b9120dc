//! Pure. The former spellings of names that key a random draw or enter the trace hash.

pub fn key(name: &str) -> &str {
    name
}
