//! Pure. Keeps a text that any client can choose, such as a group id, from steering a terminal or faking a line.
//!
//! Backslashes stay as they are, so escaping a text twice is harmless. Commands for a shell are in [`crate::shell`].

use std::fmt::{self, Write};

/// Returns whether a terminal acts on a character instead of showing it: a control character, a separator of lines,
/// or an override of the text's direction.
pub fn is_unprintable(symbol: char) -> bool {
    symbol.is_control() || matches!(symbol, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, keeps: impl Fn(char) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for symbol in text.chars() {
        if is_unprintable(symbol) && !keeps(symbol) {
            escaped.extend(symbol.escape_default());
        } else {
            escaped.push(symbol);
        }
    }
    escaped
}

/// Escapes every unprintable character, as for the cell of a table.
pub fn word(text: &str) -> String {
    escape(text, |_| false)
}

/// Escapes a text that has been laid out in lines and columns, and keeps those.
pub fn block(text: &str) -> String {
    let lines: Vec<String> = text.split("\r\n").map(|part| escape(part, |symbol| "\n\t".contains(symbol))).collect();
    lines.join("\r\n")
}

/// Formats the `arguments` of the format string `template`. The line breaks of the template stay, and those of the
/// values are escaped.
pub fn lines(template: &str, arguments: fmt::Arguments<'_>) -> String {
    let mut writer = TemplateWriter { template, text: String::new() };
    writer.write_fmt(arguments).expect("writing to a string does not fail");
    writer.text
}

/// Gets the parts of a template and its values in turn. A value that passes for a part repeats the program's own words.
struct TemplateWriter<'a> {
    template: &'a str,
    text: String,
}

impl Write for TemplateWriter<'_> {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        let is_own = self.template.contains(part);
        self.text += &escape(part, |symbol| symbol == '\t' || symbol == '\n' && is_own);
        Ok(())
    }
}

/// Escapes the unprintable characters that JSON permits in a string. The document keeps its value, and a string is
/// then valid in TOML and YAML too.
pub fn json(document: &str) -> String {
    let mut escaped = String::with_capacity(document.len());
    for symbol in document.chars() {
        if is_unprintable(symbol) && symbol >= ' ' {
            escaped += &format!("\\u{:04x}", u32::from(symbol));
        } else {
            escaped.push(symbol);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    const HOSTILE: &str = "é\u{1b}[2J\r\u{9b}\u{202e}\tx\nforged";

    #[test]
    fn only_layout_of_program_survives() {
        assert_eq!(word(HOSTILE), r"é\u{1b}[2J\r\u{9b}\u{202e}\tx\nforged");
        assert_eq!(word(&word(HOSTILE)), word(HOSTILE));
        assert_eq!(block("a\r\n\tb\r\u{7}\n"), "a\r\n\tb\\r\\u{7}\n");
        let sentence = lines("\ngroup {HOSTILE}:\n", format_args!("\ngroup {HOSTILE}:\n"));
        assert_eq!(sentence, "\ngroup é\\u{1b}[2J\\r\\u{9b}\\u{202e}\tx\\nforged:\n");
    }

    #[test]
    fn json_keeps_its_value() {
        let escaped = json(&Value::from(HOSTILE).to_string());
        assert!(!escaped.contains(is_unprintable), "{escaped}");
        assert_eq!(serde_json::from_str::<Value>(&escaped).unwrap(), HOSTILE);
    }
}
