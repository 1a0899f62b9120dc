//! Pure. Replaces variables in values, and reads `.env` files.
//!
//! A variable without a value stays in the text as `${NAME}`. Whether that matters depends on the key, and is decided
//! once all files are read. The environment of the process is never used, so every machine gets the same result.

use super::{InputFile, file_name};
use crate::model::{Gap, Origin, Setting, Settings};

/// The most variables that one value may expand. Spring's placeholders can refer to each other in a circle.
const EXPANSIONS_MAX: usize = 200;
/// The most bytes that variables may add to one value. Values that each repeat the one before grow exponentially.
const INSERTED_BYTES_MAX: usize = 8 << 10;

/// Returns the value of a variable.
pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// How a file writes its variables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    /// `${NAME}` and `${NAME:-default}`. A config provider's `${env:NAME}` is the variable `env:NAME`.
    Braces,
    /// Also `$NAME`, and `$$` for a dollar sign.
    Compose,
    /// `${name:default}`, whose value may have further placeholders.
    Spring,
}

pub(super) fn expand(text: &str, syntax: Syntax, lookup: Lookup<'_>) -> String {
    Expander { syntax, lookup, expansions: 0, inserted_bytes: 0 }.expand(text)
}

/// Returns the name of the first variable that is left in an expanded text.
pub(crate) fn unresolved(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once("${")?;
    Some(rest.split_once('}')?.0)
}

struct Expander<'a> {
    syntax: Syntax,
    lookup: Lookup<'a>,
    expansions: usize,
    inserted_bytes: usize,
}

impl Expander<'_> {
    fn expand(&mut self, text: &str) -> String {
        let mut expanded = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            expanded.push_str(before);
            let (name, after_name) = split_name(after);
            if let Some((expression, after_brace)) = split_braces(after) {
                expanded.push_str(&self.evaluate(expression));
                rest = after_brace;
            } else if after.starts_with('{') {
                // Searching the rest again for each brace that is never closed would take quadratic time.
                return format!("{expanded}${after}");
            } else if self.syntax == Syntax::Compose && !name.is_empty() {
                expanded.push_str(&self.evaluate(name));
                rest = after_name;
            } else {
                expanded.push('$');
                rest = after.strip_prefix('$').filter(|_| self.syntax == Syntax::Compose).unwrap_or(after);
            }
        }
        expanded + rest
    }

    fn value_of(&mut self, name: &str) -> Option<String> {
        let value = (self.lookup)(name)?;
        self.inserted_bytes += value.len();
        Some(if self.inserted_bytes > INSERTED_BYTES_MAX { placeholder(name) } else { value })
    }

    fn evaluate(&mut self, expression: &str) -> String {
        self.expansions += 1;
        if self.expansions > EXPANSIONS_MAX || self.inserted_bytes > INSERTED_BYTES_MAX {
            return placeholder(split_name(expression).0);
        }
        if self.syntax == Syntax::Spring {
            let mut parts = expression.splitn(2, ':');
            let name = parts.next().unwrap_or_default().trim();
            let value = self.value_of(name).or(parts.next().map(String::from));
            return value.map_or_else(|| placeholder(name), |value| self.expand(&value));
        }

        // With a colon before the operator, an empty value counts as none.
        let (name, modifier) = split_name(expression);
        let value = self.value_of(name).filter(|value| !(value.is_empty() && modifier.starts_with(':')));
        match modifier.strip_prefix(':').unwrap_or(modifier).split_at_checked(1) {
            Some(("-" | "=", default)) => value.unwrap_or_else(|| self.expand(default)),
            Some(("+", alternative)) => value.map(|_| self.expand(alternative)).unwrap_or_default(),
            Some(("?", _)) | None => value.unwrap_or_else(|| placeholder(name)),
            Some(_) => (self.lookup)(expression).unwrap_or_else(|| placeholder(expression)),
        }
    }
}

pub(super) fn placeholder(name: &str) -> String {
    format!("${{{name}}}")
}

fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|symbol: char| !symbol.is_ascii_alphanumeric() && symbol != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// Splits `{inner}rest`, where `inner` may have braces of its own.
fn split_braces(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('{')?;
    let mut depth = 0;
    for (at, symbol) in text.char_indices() {
        match symbol {
            '{' => depth += 1,
            '}' if depth == 0 => return Some((&text[..at], &text[at + 1..])),
            '}' => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Returns the assignments of a script. A value may use `outer` and the earlier lines.
pub(super) fn assignments(path: &str, text: &str, outer: Lookup<'_>) -> Settings {
    let mut variables = Settings::new();
    for (number, line) in (1..).zip(text.lines()) {
        let (name, rest) = split_name(line.trim().trim_start_matches("export ").trim_start_matches("local "));
        let Some(written) = rest.trim_start().strip_prefix(['=', ':']).map(str::trim) else { continue };

        let lookup = |name: &str| outer(name).or_else(|| variables.get(name).map(|earlier| earlier.value.clone()));
        let value = match written.split_at_checked(1) {
            Some(("'", quoted)) => before(quoted, "'").to_owned(),
            Some(("\"", quoted)) => expand(before(quoted, "\""), Syntax::Compose, &lookup),
            _ => expand(before(written, " #").trim(), Syntax::Compose, &lookup),
        };
        variables.insert(name.to_owned(), Setting::stated(value, Origin::at(path, number)));
    }
    variables
}

/// Adds the variables of a file in the syntax of Compose's `.env` to `variables`. A value may use `outer`, and then those.
/// A name without a value takes that of `outer`, or else of the shell, which is unknown. Returns a gap for the first line
/// at which Compose stops with an error.
pub(super) fn read_env_file(file: &InputFile, outer: Lookup<'_>, variables: &mut Settings) -> Option<Gap> {
    let mut lines = (1..).zip(file.text.lines());
    while let Some((number, line)) = lines.next() {
        let line = line.trim();
        let line =
            line.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t'])).map_or(line, str::trim_start);
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let lookup = |name: &str| outer(name).or_else(|| known_value(variables, name));
        let (name, value) = match line.split_once(['=', ':']) {
            Some((name, written)) => {
                let further = &mut lines.by_ref().map(|(_, line)| line);
                (name.trim(), env_value(written.trim_start(), further, &lookup))
            }
            None => (line, lookup(line).unwrap_or_else(|| placeholder(line))),
        };
        if !name.chars().all(|symbol| symbol.is_alphanumeric() || "_.-[]".contains(symbol)) {
            return Some(Gap {
                id: "env-file".into(),
                value: file_name(&file.path).into(),
                origin: Origin::at(&file.path, number),
                cause: "Compose refuses this line, because it does not start with the name of a variable".into(),
                remedy: "write NAME=value, and save the file as UTF-8".into(),
                hides: Vec::new(),
            });
        }
        variables.insert(name.to_owned(), Setting::stated(value, Origin::at(&file.path, number)));
    }
    None
}

/// Returns the value of a variable, unless only the shell could have set it.
pub(super) fn known_value(variables: &Settings, name: &str) -> Option<String> {
    variables.get(name).map(|setting| setting.value.clone()).filter(|value| *value != placeholder(name))
}

/// A value in quotes continues in the `further` lines until its closing quote.
fn env_value<'a>(written: &'a str, further: &mut dyn Iterator<Item = &'a str>, lookup: Lookup<'_>) -> String {
    let Some(quote) = written.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        return expand(before(written, " #").trim(), Syntax::Compose, lookup);
    };
    let mut symbols = written[1..].chars().chain(further.flat_map(|line| ['\n'].into_iter().chain(line.chars())));
    let mut value = String::new();
    while let Some(symbol) = symbols.next().filter(|symbol| *symbol != quote) {
        match (symbol == '\\').then(|| symbols.next()).flatten() {
            None => value.push(symbol),
            Some(escaped) if escaped == quote => value.push(quote),
            Some('n') if quote == '"' => value.push('\n'),
            Some('$') if quote == '"' => value.push_str("$$"),
            Some('\\') if quote == '"' => value.push('\\'),
            Some(other) => value.extend(['\\', other]),
        }
    }
    if quote == '"' { expand(&value, Syntax::Compose, lookup) } else { value }
}

fn before<'a>(text: &'a str, end: &str) -> &'a str {
    text.split_once(end).map_or(text, |(start, _)| start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_expand_by_rules_of_their_syntax() {
        let known = assignments(".env", "A=1 # one\nexport B=\"$A$A\"\nEMPTY=\nLOOP='${LOOP}'", &|_| None);
        let lookup = |name: &str| known.get(name).map(|setting| setting.value.clone());
        for (syntax, text, expected) in [
            (Syntax::Compose, "$A ${B} $$A $X", "1 11 $A ${X}"),
            (Syntax::Compose, "${EMPTY:-2}/${EMPTY-2}/${X:-${A}}/${A:+y}/${X:?set it}", "2//1/y/${X}"),
            (Syntax::Braces, "Outer$A ${env:A} ${X:=3} ${é", "Outer$A ${env:A} 3 ${é"),
            (Syntax::Spring, "${X:-1} ${X:host:${A}} ${LOOP}", "-1 host:1 ${LOOP}"),
        ] {
            assert_eq!(expand(text, syntax, &lookup), expected);
        }
    }
}
