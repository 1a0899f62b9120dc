//! Pure. Finds the passwords in an argument, a shell script, a URL or the line of a file, by what surrounds them.
//!
//! Any client can choose a text that reaches a node's log, so the work on each word and value is bounded.

use crate::HIDDEN;
use std::{cmp::Reverse, ops::Range};

/// The start of a [`reference()`].
pub const REFERENCE_START: &str = "{env:";
/// The ends of the names of credentials, in lower case and without separators.
const SECRET_ENDINGS: [&str; 19] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "apikey",
    "accesskey",
    "secretkey",
    "privatekey",
    "keystorekey",
    "authuserinfo",
    "authorization",
    "cookie",
    "credentials",
    "accountkey",
    "keypem",
    "oauthbearerconfig",
    "basicauth",
    "cliauth",
];
/// The words that mark a credential anywhere in the name of a variable, as in `DB_PASSWORD_PROD`.
const SECRET_WORDS: [&str; 4] = ["PASSWORD", "PASSWD", "PASSPHRASE", "SECRET"];
/// The last words of variables that say where such a credential is, or what it is like.
const WORDS_ABOUT_SECRET: [&str; 11] =
    ["ARN", "DIR", "ENABLED", "FILE", "ID", "LENGTH", "LOCATION", "NAME", "PATH", "REQUIRED", "URL"];
/// The programs whose password follows a short option, as a word of its own.
const PASSWORD_OPTIONS: [(&str, &str); 7] = [
    ("cqlsh", "-p"),
    ("mongo", "-p"),
    ("mongosh", "-p"),
    ("redis-cli", "-a"),
    ("sqlcmd", "-P"),
    ("sshpass", "-p"),
    ("valkey-cli", "-a"),
];
/// The further names of credentials in the query of a URL, as object stores and webhooks have them.
const QUERY_NAMES: [&str; 8] =
    ["auth", "code", "key", "sig", "signature", "x-amz-credential", "x-amz-signature", "x-goog-signature"];
/// The starts of the placeholders that a run expands in a command.
const PLACEHOLDERS: [&str; 16] = [
    "{bootstrap}",
    "{broker}",
    "{broker_port}",
    "{port}",
    "{registry}",
    "{webhook}",
    "{database",
    "{password}",
    "{ca}",
    "{instance}",
    "{run}",
    "{input}",
    "{id}",
    "{number}",
    "{uuid}",
    REFERENCE_START,
];
/// What help texts and Kafka's tools print in the place of a value.
const STAND_INS: [&str; 11] =
    ["", "..", "...", "PASSWORD", "SECRET", "TOKEN", "VALUE", "false", "null", "true", HIDDEN];
const LOGIN_MODULE: &str = "LoginModule";
const QUOTES: [char; 2] = ['"', '\''];
/// The longest secret that is looked for. A signed token takes a few thousand bytes.
const SECRET_BYTES_MAX: usize = 8_192;
/// How far before an option the name of its program is looked for.
const COMMAND_BYTES_MAX: usize = 256;
const PLACEHOLDER_BYTES_MAX: usize = 128;

/// A part of a text that stands where a secret would.
pub(crate) struct SecretSpan {
    pub range: Range<usize>,
    /// Whether gregor's own words never have this form.
    pub is_certain: bool,
    /// Whether only a name such as `PARTITION_KEY` marks it.
    pub may_be_record_key: bool,
}

impl SecretSpan {
    fn new(range: Range<usize>, is_certain: bool) -> Self {
        Self { range, is_certain, may_be_record_key: false }
    }
}

/// Returns what stands for the value of an environment variable in a stored scenario.
pub fn reference(variable: &str) -> String {
    format!("{REFERENCE_START}{variable}}}")
}

/// Returns whether a shell would take this for the name of a variable.
pub fn is_variable_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|symbol| symbol.is_ascii_alphanumeric() || symbol == '_')
}

fn has_secret_ending(name: &str) -> bool {
    let letters = name.to_ascii_lowercase().replace(['-', '_', '.'], "");
    let last_word = name.rsplit(['-', '_', '.']).next().unwrap_or(name).to_ascii_lowercase();
    // `PWD` is the working directory.
    let is_abbreviation = last_word == "pass" || last_word == "pwd" && name != "PWD";
    let has_secret_word = name.split('_').any(|word| SECRET_WORDS.contains(&word))
        && !name.rsplit('_').next().is_some_and(|last| WORDS_ABOUT_SECRET.contains(&last));
    // Google's variable has a path.
    let has_ending =
        SECRET_ENDINGS.iter().any(|ending| letters.ends_with(ending)) && name != "GOOGLE_APPLICATION_CREDENTIALS";
    has_ending || is_abbreviation || has_secret_word
}

/// Returns whether a variable, an option, a property or a header has the name of a credential.
pub fn is_secret_name(name: &str) -> bool {
    has_secret_ending(name) || name.ends_with("_KEY")
}

pub(crate) fn may_be_record_key(name: &str) -> bool {
    name.ends_with("_KEY") && !has_secret_ending(name)
}

/// Returns whether the word after an option is a credential.
pub(crate) fn is_secret_option(option: &str) -> bool {
    option.starts_with('-') && !option.starts_with("--no-") && option.chars().all(is_of_name) && is_secret_name(option)
}

/// Returns whether a text has a reference, or something else that a run expands.
pub fn has_placeholder(text: &str) -> bool {
    text.match_indices('{').any(|(start, _)| placeholder_length(&text[start..]).is_some())
}

pub(crate) fn is_in_placeholder(text: &str, offset: usize) -> bool {
    let from = text.floor_char_boundary(offset.saturating_sub(PLACEHOLDER_BYTES_MAX));
    let Some(start) = text[from..offset].rfind('{').map(|brace| from + brace) else { return false };
    placeholder_length(&text[start..]).is_some_and(|length| offset < start + length)
}

/// Returns the length of the placeholder at the start of a text, if there is one.
fn placeholder_length(text: &str) -> Option<usize> {
    PLACEHOLDERS.iter().find(|start| text.starts_with(**start))?;
    let end = 1 + text[1..].find(|symbol: char| !symbol.is_ascii_alphanumeric() && !"_:".contains(symbol))?;
    text[end..].starts_with('}').then_some(end + 1)
}

/// Returns whether a value is the secret itself, and does not only stand for one.
pub(crate) fn is_literal(value: &str) -> bool {
    // By convention the name of a shell's variable has no lower case, and a password that starts with `$` has some.
    let is_expansion = |rest: &str| rest.starts_with(['{', '(']) || !rest.contains(char::is_lowercase);
    !STAND_INS.contains(&value) && !value.strip_prefix('$').is_some_and(is_expansion) && !has_placeholder(value)
}

/// Returns the passwords in `user:password@`, `password=VALUE`, `password: VALUE`, `--password VALUE` and
/// `-u user:password`, in order. In a text that `is_one_argument` and that starts with `password=`, the value is all the
/// rest, because no shell divides it.
pub fn password_spans(text: &str, is_one_argument: bool) -> Vec<Range<usize>> {
    let mut spans: Vec<Range<usize>> = Vec::new();
    for span in all_spans(text, is_one_argument) {
        if spans.last().is_none_or(|last| last.end <= span.range.start) {
            spans.push(span.range);
        }
    }
    spans
}

/// Like [`password_spans`], but also with those that lie within others.
pub(crate) fn all_spans(text: &str, is_one_argument: bool) -> Vec<SecretSpan> {
    let mut found = Vec::new();
    let has_jaas = text.contains(LOGIN_MODULE);
    let mut line_start = 0;
    for line in text.split_inclusive('\n') {
        let mut spans = Vec::new();
        let content = line.trim_end_matches(['\n', '\r']);
        if content.contains('@') {
            spans.extend(in_logins(content, is_one_argument));
        }
        for (at, byte) in content.bytes().enumerate() {
            match byte {
                b'=' => spans
                    .extend(in_assignment(content, at, has_jaas, is_one_argument).or_else(|| in_entry(content, at))),
                b':' => spans.extend(in_entry(content, at)),
                b' ' => spans.extend(after_word(content, at)),
                _ => {}
            }
        }

        for span in spans.into_iter().filter(|span| is_literal(&content[span.range.clone()])) {
            found.push(SecretSpan { range: line_start + span.range.start..line_start + span.range.end, ..span });
        }
        line_start += line.len();
    }
    found.sort_by_key(|span| (span.range.start, Reverse(span.range.end)));
    found
}

fn is_of_name(symbol: char) -> bool {
    symbol.is_ascii_alphanumeric() || "-_.".contains(symbol)
}

fn name_at_end(text: &str) -> &str {
    &text[text.trim_end_matches(is_of_name).len()..]
}

/// Returns as much of a text from `start` as a secret can take.
fn window(text: &str, start: usize) -> &str {
    &text[start..text.floor_char_boundary(start + SECRET_BYTES_MAX)]
}

/// Returns whether a text starts with the port of an address.
fn starts_with_port(text: &str) -> bool {
    let rest = text.trim_start_matches(|symbol: char| symbol.is_ascii_digit());
    let digits = text.len() - rest.len();
    let is_end = |symbol: char| symbol.is_whitespace() || "/?,;:)'`".contains(symbol);
    placeholder_length(text).is_some() || ((1..=5).contains(&digits) && rest.chars().next().is_none_or(is_end))
}

/// Returns the credentials before the `@` of each address in a line.
fn in_logins(line: &str, is_one_argument: bool) -> Vec<SecretSpan> {
    // People do not always encode the spaces and quotes of a password.
    let is_one_url = is_one_argument && line.split_once("://").is_some_and(|(start, _)| start.chars().all(is_of_name));
    let mut spans = Vec::new();
    let mut start = 0;
    for word in line.split_inclusive(|symbol: char| !is_one_url && (symbol.is_whitespace() || symbol == '"')) {
        for (colon, _) in word[..word.rfind('@').unwrap_or(0)].match_indices(':') {
            let span = token_after_scheme(word, colon).or_else(|| password_in_login(word, colon));
            spans.extend(
                span.map(|span| SecretSpan { range: start + span.range.start..start + span.range.end, ..span }),
            );
        }
        start += word.len();
    }
    spans
}

/// Returns the token of `https://TOKEN@host`, where the colon is that of the scheme.
fn token_after_scheme(word: &str, colon: usize) -> Option<SecretSpan> {
    if !["http", "https"].contains(&name_at_end(&word[..colon])) || !word[colon..].starts_with("://") {
        return None;
    }
    let start = colon + "://".len();
    let authority = window(word, start).split(['/', '?', ',']).next()?;
    let token = authority[..authority.rfind('@')?].trim_end_matches(':');
    (!token.contains(':')).then(|| SecretSpan::new(start..start + token.len(), true))
}

/// Returns the password that follows a colon, up to the `@` before a host. Go's form of a MySQL address has no scheme,
/// and neither has a bootstrap address.
fn password_in_login(word: &str, colon: usize) -> Option<SecretSpan> {
    let before = word[..colon].trim_end_matches(|symbol: char| !":/[".contains(symbol));
    let follows_scheme = before.ends_with("://");
    let user = name_at_end(&word[..colon]);
    let starts_word = word[..colon - user.len()].chars().next_back().is_none_or(|symbol| "=',(`".contains(symbol));
    if !follows_scheme && (!starts_word || ["User", "Group"].contains(&user)) {
        return None;
    }

    let start = colon + 1;
    let rest = window(word, start);
    if rest.starts_with("//") || starts_with_port(rest) {
        return None;
    }
    let length = match rest.split(['/', '?', ';']).next()?.rfind('@') {
        Some(at) => at,
        // People do not always encode a slash in a password.
        None if follows_scheme => rest.find('@')?,
        None => return None,
    };

    let host = &rest[length + 1..];
    let has_port = host.trim_start_matches(is_of_name).strip_prefix(':').is_some_and(starts_with_port);
    let is_certain = follows_scheme || has_port || host.starts_with("tcp(");
    // The name of an image can end with its digest, and a replay token has a seed before its `@`.
    let seed = rest[..length].split('+').next()?;
    let is_other = host.starts_with("sha256:") || (!is_certain && seed.bytes().all(|byte| byte.is_ascii_digit()));
    (!is_other).then(|| SecretSpan::new(start..start + length, is_certain))
}

/// Returns whether an option is curl's `--user`, or `-u` alone or behind other letters.
fn is_user_option(option: &str) -> bool {
    let letters = option.strip_prefix('-').filter(|letters| letters.bytes().all(|byte| byte.is_ascii_alphabetic()));
    letters.is_some_and(|letters| letters.ends_with('u')) || ["--user", "--proxy-user"].contains(&option)
}

/// Returns the password in a login that follows such an option, or is joined to it. The login may also be the `UID:GID` of
/// `docker run`, or a principal.
fn password_after_user(option: &str, word: &str) -> Option<Range<usize>> {
    let joined = || ["--user=", "--proxy-user=", "-u"].into_iter().find_map(|start| word.strip_prefix(start));
    let login = if is_user_option(option) { word } else { joined()? };
    let (user, password) = login.split_once(':')?;
    let is_id = login.chars().all(|symbol| symbol.is_ascii_digit() || symbol == ':');
    (!is_id && user != "User").then_some(word.len() - password.len()..word.len())
}

/// Returns the password in a word that only its program marks, as in `mysql -pPASSWORD`, `redis-cli -a PASSWORD` or
/// `sqlplus ann/PASSWORD@db`.
fn password_of_program(command: &str, option: &str, word: &str) -> Option<Range<usize>> {
    let runs = |program: &str| command.split(' ').any(|word| name_at_end(word) == program);
    if PASSWORD_OPTIONS.iter().any(|(program, own)| option == *own && runs(program)) && !word.starts_with('-') {
        return Some(0..word.len());
    }
    // Docker has the ports of a container behind the same option.
    if let Some(password) = word.strip_prefix("-p").filter(|rest| rest.contains(char::is_alphabetic)) {
        let is_of_mysql = ["mariadb", "mysql", "mysqladmin", "mysqldump"].into_iter().any(runs);
        return is_of_mysql.then_some(word.len() - password.len()..word.len());
    }
    let (user, _) = word.split_once('/').filter(|(user, _)| !user.is_empty() && user.chars().all(is_of_name))?;
    let end = word.rfind('@').filter(|at| *at > user.len())?;
    runs("sqlplus").then_some(user.len() + 1..end)
}

/// Returns the password in a word that has no name of its own. `before` is the command up to the word.
pub(crate) fn password_in_argument(before: &str, word: &str) -> Option<Range<usize>> {
    let command = &before[before.ceil_char_boundary(before.len().saturating_sub(COMMAND_BYTES_MAX))..];
    let option = name_at_end(command);
    password_after_user(option, word).or_else(|| password_of_program(command, option, word))
}

/// Returns the secret in the word after a space, if the command or a scheme of authentication before it marks one.
fn after_word(line: &str, space: usize) -> Option<SecretSpan> {
    let word = name_at_end(&line[..space]);
    let is_named = word == "Bearer" || is_secret_option(word);
    if !is_named && !word.starts_with('-') && word != "sqlplus" && !line[space..].starts_with(" -") {
        return None;
    }
    let value = value_at(line, space + 1)?;
    let text = &line[value.clone()];
    let part =
        if is_named && !text.starts_with('-') { 0..text.len() } else { password_in_argument(&line[..space], text)? };
    Some(SecretSpan::new(value.start + part.start..value.start + part.end, false))
}

/// Returns the value after the `=` at `sign`, if the name before it is that of a credential.
fn in_assignment(line: &str, sign: usize, has_jaas: bool, is_one_argument: bool) -> Option<SecretSpan> {
    let name = name_at_end(&line[..sign]);
    let before = &line[..sign - name.len()];
    let is_in_url = before.ends_with(['?', '&', ';']);
    let is_of_query = before.ends_with(['?', '&']) && QUERY_NAMES.iter().any(|other| other.eq_ignore_ascii_case(name));
    // The login module of PLAIN has an option with the password of each user.
    let is_of_jaas = has_jaas && name.starts_with("user_");
    if !is_secret_name(name) && !is_of_query && !is_of_jaas {
        return None;
    }

    let value = value_at(line, sign + 1);
    let is_quoted = value.as_ref().is_some_and(|value| value.start > sign + 1);
    // A value whose quote is not closed takes the rest of the line.
    let range = value.filter(|_| !is_one_argument || !before.is_empty()).unwrap_or(sign + 1..line.len());
    let may_be_record_key = may_be_record_key(name);
    let is_certain = !may_be_record_key && (is_in_url || is_quoted || (has_jaas && before.contains(LOGIN_MODULE)));
    Some(SecretSpan { range, is_certain, may_be_record_key })
}

/// Returns the value of an entry that has a line or a quoted text to itself, such as a header, `password: VALUE` in YAML,
/// `"password": "VALUE"` in JSON, or `password = VALUE`. `sign` is the place of its colon or its `=`.
fn in_entry(line: &str, sign: usize) -> Option<SecretSpan> {
    let key = line[..sign].trim_end_matches(' ');
    let unquoted = key.strip_suffix(QUOTES).unwrap_or(key);
    let name = name_at_end(unquoted);
    // Kubernetes refers to a secret by its name.
    if name.is_empty() || !has_secret_ending(name) || name == "secret" || name.ends_with("Secret") {
        return None;
    }
    let before = &unquoted[..unquoted.len() - name.len()];
    let quote = before.chars().next_back().filter(|symbol| QUOTES.contains(symbol));
    let after = &line[sign + 1..];
    let is_header = name.eq_ignore_ascii_case("authorization") || name.to_ascii_lowercase().starts_with("x-");
    let is_separated = after.starts_with(' ') || after.starts_with(QUOTES) || is_header;
    if !is_separated || (quote.is_none() && !before.trim_matches([' ', '\t', '-']).is_empty()) {
        return None;
    }

    let value = after.trim_start_matches(' ');
    let value = value.strip_prefix("Bearer ").or(value.strip_prefix("Basic ")).unwrap_or(value);
    let start = line.len() - value.len();
    let range = if unquoted.len() < key.len() || (quote.is_none() && value.starts_with(QUOTES)) {
        value_at(line, start).filter(|value| value.start > start)?
    } else {
        let value = window(line, start);
        start..start + quote.map_or(Some(value.trim_end().len()), |quote| value.find(quote))?
    };
    Some(SecretSpan::new(range, false))
}

/// Returns the word that begins at `start`, without its quotes.
fn value_at(line: &str, start: usize) -> Option<Range<usize>> {
    let rest = window(line, start);
    // In a script, JAAS has its quotes behind backslashes.
    let unescaped = rest.strip_prefix('\\').unwrap_or(rest);
    if unescaped.starts_with(QUOTES) {
        let (quote, quoted) = rest.split_at(rest.len() - unescaped.len() + 1);
        let (length, _) = quoted.match_indices(quote).find(|(at, _)| !quoted[..*at].ends_with('\\'))?;
        return Some(start + quote.len()..start + quote.len() + length);
    }
    let length = rest.find(|symbol: char| symbol.is_whitespace() || "&;".contains(symbol) || QUOTES.contains(&symbol));
    Some(start..start + length.unwrap_or(rest.len()))
}
