//! Pure. Finds the passwords in an argument, a shell script or a URL.

use std::ops::Range;

/// The ends of the names of credentials, in lower case and without separators.
const SECRET_ENDINGS: [&str; 10] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "apikey",
    "accesskey",
    "secretkey",
    "authorization",
    "cookie",
];
/// The starts of the placeholders that a run expands in a command. The last is that of a reference.
const PLACEHOLDERS: [&str; 15] = [
    "{bootstrap}",
    "{broker}",
    "{broker_port}",
    "{port}",
    "{registry}",
    "{webhook}",
    "{database",
    "{ca}",
    "{instance}",
    "{run}",
    "{input}",
    "{id}",
    "{number}",
    "{uuid}",
    super::REFERENCE_START,
];
const QUOTES: [char; 2] = ['"', '\''];

pub fn is_variable_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|symbol| symbol.is_ascii_alphanumeric() || symbol == '_')
}

/// Returns whether a variable, an option, a property or a header has the name of a credential.
pub fn is_secret_name(name: &str) -> bool {
    let letters = name.to_ascii_lowercase().replace(['-', '_', '.'], "");
    SECRET_ENDINGS.iter().any(|ending| letters.ends_with(ending))
}

pub fn has_placeholder(text: &str) -> bool {
    text.match_indices('{').any(|(start, _)| placeholder_length(&text[start..]).is_some())
}

/// Returns the length of the placeholder at the start of a text, if there is one.
pub fn placeholder_length(text: &str) -> Option<usize> {
    PLACEHOLDERS.iter().find(|start| text.starts_with(**start))?;
    let end = text.find(|symbol: char| !symbol.is_ascii_alphanumeric() && !"{_:".contains(symbol))?;
    text[end..].starts_with('}').then_some(end + 1)
}

/// Returns the passwords in `user:password@` and in `password=VALUE`, in order. In a text that `is_one_argument` and that
/// starts with the name, the value is all the rest, because no shell or URL divides it.
pub fn password_spans(text: &str, is_one_argument: bool) -> Vec<Range<usize>> {
    let in_logins = text.match_indices("://").filter_map(|(start, separator)| in_login(text, start + separator.len()));
    let in_assignments = text.match_indices('=').filter_map(|(sign, _)| in_assignment(text, sign, is_one_argument));
    let mut found: Vec<Range<usize>> = in_logins.chain(in_assignments).collect();
    found.sort_by_key(|span| span.start);

    let mut spans: Vec<Range<usize>> = Vec::new();
    for span in found {
        let value = &text[span.clone()];
        let is_literal = !value.is_empty() && !is_shell_variable(value) && !has_placeholder(value);
        if is_literal && spans.last().is_none_or(|last| last.end <= span.start) {
            spans.push(span);
        }
    }
    spans
}

/// By convention such a name has no lower case, and a password that starts with `$` has some.
fn is_shell_variable(value: &str) -> bool {
    let is_expansion = |rest: &str| rest.starts_with(['{', '(']) || !rest.contains(char::is_lowercase);
    value.strip_prefix('$').is_some_and(is_expansion)
}

/// Returns the password of the URL whose authority begins at `start`.
fn in_login(text: &str, start: usize) -> Option<Range<usize>> {
    let authority = text[start..].split(|symbol: char| symbol.is_whitespace() || "/?;\"".contains(symbol)).next()?;
    let (login, _) = authority.rsplit_once('@')?;
    Some(start + login.find(':')? + 1..start + login.len())
}

/// Returns the value after the `=` at `sign`, if the name before it is that of a credential.
fn in_assignment(text: &str, sign: usize, is_one_argument: bool) -> Option<Range<usize>> {
    let is_of_name = |symbol: char| symbol.is_ascii_alphanumeric() || "-_.".contains(symbol);
    let name = text[..sign].rsplit(|symbol| !is_of_name(symbol)).next().filter(|name| is_secret_name(name))?;
    let start = sign + 1;
    let rest = &text[start..];
    if is_one_argument && name.len() == sign {
        return Some(start..text.len());
    }

    // In a script, JAAS has its quotes behind backslashes.
    let unescaped = rest.strip_prefix('\\').unwrap_or(rest);
    if unescaped.starts_with(QUOTES) {
        let quote = &rest[..=rest.len() - unescaped.len()];
        let start = start + quote.len();
        return Some(start..start + text[start..].find(quote)?);
    }
    let length = rest.find(|symbol: char| symbol.is_whitespace() || "&;".contains(symbol) || QUOTES.contains(&symbol));
    Some(start..start + length.unwrap_or(rest.len()))
}
