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
    let last_word = name.rsplit(['-', '_', '.']).next().unwrap_or(name).to_ascii_lowercase();
    // `PWD` is the working directory.
    let is_abbreviation = last_word == "pass" || last_word == "pwd" && name != "PWD";
    SECRET_ENDINGS.iter().any(|ending| letters.ends_with(ending)) || is_abbreviation || name.ends_with("_KEY")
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

/// Returns the passwords in `user:password@`, `password=VALUE`, `--password VALUE` and `-u user:password`, in order. In a
/// text that `is_one_argument` and that starts with `password=`, the value is all the rest, because no shell divides it.
pub fn password_spans(text: &str, is_one_argument: bool) -> Vec<Range<usize>> {
    let in_logins = text.match_indices(':').filter_map(|(colon, _)| in_login(text, colon));
    let in_options = text.match_indices(' ').filter_map(|(space, _)| after_option(text, space));
    let in_assignments = text.match_indices('=').filter_map(|(sign, _)| in_assignment(text, sign, is_one_argument));
    let mut found: Vec<Range<usize>> = in_logins.chain(in_options).chain(in_assignments).collect();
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

fn is_of_name(symbol: char) -> bool {
    symbol.is_ascii_alphanumeric() || "-_.".contains(symbol)
}

/// Returns the password that follows a colon, up to the `@` before a host. Go's form of a MySQL address has no scheme.
fn in_login(text: &str, colon: usize) -> Option<Range<usize>> {
    let start = colon + 1;
    let word = text[start..].split(|symbol: char| symbol.is_whitespace() || symbol == '"').next()?;
    let authority = word.split(['/', '?', ';']).next()?;
    let follows_scheme = text[..colon].rsplit_once("://").is_some_and(|(_, user)| !user.contains([':', '/', ' ']));
    let user_start = text[..colon].trim_end_matches(is_of_name);
    let starts_word = user_start.is_empty() || user_start.ends_with([' ', '=', '"', '\'']);

    let is_port = authority.bytes().all(|byte| byte.is_ascii_digit()) || has_placeholder(authority);
    let length = match authority.rfind('@') {
        Some(at) if follows_scheme || starts_word => at,
        // People do not always encode a slash in a password.
        None if follows_scheme && !is_port => word.find('@')?,
        _ => return None,
    };
    // The name of an image can end with its digest.
    (!word[length..].starts_with("@sha256:")).then_some(start..start + length)
}

/// Returns the password after the option that ends at a space, in a script.
fn after_option(text: &str, space: usize) -> Option<Range<usize>> {
    let option = text[..space].rsplit(' ').next().filter(|option| option.starts_with('-'))?;
    let value = value_at(text, space + 1).filter(|value| !text[value.clone()].starts_with('-'))?;
    match option {
        "-u" | "--user" => Some(value.start + text[value.clone()].find(':')? + 1..value.end),
        _ => (option.chars().all(is_of_name) && is_secret_name(option)).then_some(value),
    }
}

/// Returns the value after the `=` at `sign`, if the name before it is that of a credential.
fn in_assignment(text: &str, sign: usize, is_one_argument: bool) -> Option<Range<usize>> {
    let name = text[..sign].rsplit(|symbol| !is_of_name(symbol)).next().filter(|name| is_secret_name(name))?;
    if is_one_argument && name.len() == sign {
        return Some(sign + 1..text.len());
    }
    value_at(text, sign + 1)
}

/// Returns the word that begins at `start`, without its quotes.
fn value_at(text: &str, start: usize) -> Option<Range<usize>> {
    let rest = &text[start..];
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
