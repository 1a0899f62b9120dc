//! Pure. Quotes the words of a command that is shown to a user, so that any name is safe to paste into a shell.

use std::path::Path;

/// Returns a word in the quotes that it needs.
pub fn quote(word: &str) -> String {
    let is_plain = |symbol: char| symbol.is_ascii_alphanumeric() || "-_.,:/=@%+".contains(symbol);
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(char::is_control) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    // A terminal would act on a control character before the shell sees it.
    format!("$'{}'", word.as_bytes().escape_ascii())
}

/// Returns a long option with its value. A value that starts with a dash must be attached, or it is read as an option.
pub fn option(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", quote(value))
}

/// Like [`quote`], for a path.
pub fn quote_path(path: &Path) -> String {
    quote(&path.to_string_lossy())
}
