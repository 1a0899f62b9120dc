//! Pure. Parts of messages.

/// Returns a number with a noun, which gets an `s` unless the number is 1.
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats items as a comma-separated list without spaces.
pub fn comma_list<T: ToString>(items: &[T]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
