//! Pure. Reads a properties file as people save it, and recognizes a file that has another syntax.
//!
//! Java's syntax accepts any text, and Kafka ignores unknown keys. A Compose file would therefore configure nothing. No message
//! quotes an unknown key, which may be a part of a secret.

use metadata::config::{
    file,
    keys::{self, ConfigScope},
};

/// The number of a line, its key and its value.
pub type PropertyLine = (usize, String, String);
/// Says whether the program that a file is for has a key. Such keys tell the properties from the other lines.
pub type KeyTest = fn(&str) -> bool;

/// Follows the name of a value in which the reader of the file has replaced a byte.
pub const NOT_UTF_8: &str = "is not UTF-8: save the file as UTF-8";
/// The message about a line that is no property.
pub const OTHER_SYNTAX: &str = "this is not a line of a properties file: write each Kafka property as KEY=VALUE, and end a \
                            continued line with a backslash";

/// Why a file cannot be read as properties.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}{}: {message}", line.map(|line| format!(":{line}")).unwrap_or_default())]
pub struct FileError {
    /// The path of the file.
    pub file: String,
    /// The line of the problem, counted from 1.
    pub line: Option<usize>,
    /// What is wrong and what to write instead, in one line.
    pub message: String,
}

/// Returns whether a node reads a property.
pub fn is_server_key(name: &str) -> bool {
    let has_prefix = name.starts_with("listener.name.") || name.starts_with("zookeeper.");
    has_prefix || keys::is_security_key(name) || keys::find(ConfigScope::Broker, name).is_some()
}

/// Returns the properties of a file without its headings, such as `[kafka]` or a line of dashes. Kafka takes those for
/// unknown keys, and ignores them.
///
/// # Errors
/// An escape is invalid, or the file is UTF-16 without a byte order mark.
pub fn parse(path: &str, text: &str, is_kafka_key: KeyTest) -> Result<Vec<PropertyLine>, FileError> {
    let error = |line, message| FileError { file: path.into(), line, message };
    let lines = file::parse_lines(text).map_err(|message| error(None, message))?;
    for (_, name, value) in &lines {
        secrets::remember_setting(name, value);
    }
    if !lines.iter().any(|(_, name, _)| is_kafka_key(name)) {
        return match lines.iter().find(|(_, name, _)| name.contains('\0')) {
            Some((line, ..)) => Err(error(Some(*line), format!("this line {NOT_UTF_8}"))),
            None => Ok(lines),
        };
    }

    let written: Vec<&str> = text.lines().collect();
    let properties = (0..lines.len()).filter(|index| !is_heading(&written, &lines, *index, is_kafka_key));
    Ok(properties.map(|index| lines[index].clone()).collect())
}

/// Returns whether the line at `index` only divides the file, and says nothing about the lines around it.
fn is_heading(written: &[&str], lines: &[PropertyLine], index: usize, is_kafka_key: KeyTest) -> bool {
    let text_of = |(line, ..): &PropertyLine| written.get(line - 1).copied().unwrap_or_default();
    let indentation = |line| text_of(line).len() - text_of(line).trim_start().len();
    let before = &lines[..index];
    let after = &lines[index + 1..];
    let line @ (_, name, _) = &lines[index];
    let text = text_of(line).trim();

    if text.starts_with("//") || text.starts_with("; ") {
        return true;
    }
    if text.starts_with('[') && text.ends_with(']') {
        // Sections that set the same key are for a program that tells them apart.
        return !after.iter().any(|(_, later, _)| is_kafka_key(later) && before.iter().any(|(_, it, _)| it == later));
    }
    let may_be_property = text.contains('=') || name.trim_end_matches('.').contains('.') || is_kafka_key(name);
    let opens_block = text.contains(':') && after.first().is_some_and(|next| indentation(next) > indentation(line));
    let belongs_to_value = before.last().is_some_and(|(.., value)| value.trim_end().ends_with(','))
        || before.iter().any(|(.., value)| value.starts_with("<<"));
    !may_be_property && !opens_block && !belongs_to_value && !text.starts_with(['{', '<', '"', '\''])
}

/// Checks that the values of the keys that the caller uses could be decoded.
///
/// # Errors
/// Names the first line that could not, without its value.
pub fn check_decoded(path: &str, lines: &[PropertyLine], is_used: impl Fn(&str) -> bool) -> Result<(), FileError> {
    let is_damaged = |text: &str| text.contains(char::REPLACEMENT_CHARACTER);
    for (line, name, value) in lines {
        // A no-break space of Windows beside a key would turn it into an unknown one.
        let key = name.trim_matches(char::REPLACEMENT_CHARACTER);
        if (is_damaged(name) || is_damaged(value)) && is_used(key) {
            return Err(FileError { file: path.into(), line: Some(*line), message: format!("{key} {NOT_UTF_8}") });
        }
    }
    Ok(())
}

/// Parses the file of a real server or client. As in Kafka, it may have any lines beside its properties.
///
/// # Errors
/// An escape is invalid, a value of Kafka's cannot be decoded, or the file has another syntax and no property of Kafka's.
pub fn parse_leniently(path: &str, text: &str, is_kafka_key: KeyTest) -> Result<Vec<PropertyLine>, FileError> {
    let lines = parse(path, text, is_kafka_key)?;
    check_decoded(path, &lines, is_kafka_key)?;
    if !lines.iter().any(|(_, name, _)| is_kafka_key(name)) {
        check_syntax(path, text, &lines, is_kafka_key)?;
    }
    Ok(lines)
}

/// Checks that the parsed `lines` of a file are all properties.
///
/// # Errors
/// A line has another syntax, such as YAML.
pub fn check_syntax(path: &str, text: &str, lines: &[PropertyLine], is_kafka_key: KeyTest) -> Result<(), FileError> {
    match line_in_other_syntax(text, lines, is_kafka_key) {
        None => Ok(()),
        line => Err(FileError { file: path.into(), line, message: OTHER_SYNTAX.into() }),
    }
}

/// Returns the first line that belongs to YAML, JSON, XML, Terraform, a script or prose. Such a file may embed
/// properties, but what surrounds them matters too.
fn line_in_other_syntax(text: &str, lines: &[PropertyLine], is_kafka_key: KeyTest) -> Option<usize> {
    let written: Vec<&str> = text.lines().collect();
    for (line, name, _) in lines {
        let is_assigned =
            written.get(line - 1).and_then(|text| text.split_once('=')).is_some_and(|(key, _)| key.trim() == name);
        let may_be_property = is_assigned || name.contains('.') || is_kafka_key(name);
        if !may_be_property || name.starts_with(['{', '[', '<', '"', '\'']) {
            return Some(*line);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_for_node(text: &str) -> Result<Vec<PropertyLine>, FileError> {
        parse_leniently("file", text, is_server_key)
    }

    #[test]
    fn value_that_cannot_be_decoded_is_refused_only_where_it_is_used() {
        let text = "# \u{fffd}\nowner=\u{fffd}\nnode.id=1\nlistener.name.a.plain.sasl.jaas.config=gr\u{fffd}n";
        let error = parse_for_node(text).unwrap_err();
        assert_eq!(error.to_string(), format!("file:4: listener.name.a.plain.sasl.jaas.config {NOT_UTF_8}"));
        assert!(parse_for_node("a\0=\0b\0").unwrap_err().message.ends_with(NOT_UTF_8));
    }

    #[test]
    fn node_refuses_other_syntax_only_without_any_property() {
        let compose = "services:\n  broker:\n    environment:\n      KAFKA_MIN_INSYNC_REPLICAS: 1";
        assert_eq!(parse_for_node(compose).unwrap_err().message, OTHER_SYNTAX);
        assert!(parse_for_node("[default]\nnode.id=1").is_ok());
        assert!(parse_for_node("schema.registry.url=http://a").is_ok());
    }
}
