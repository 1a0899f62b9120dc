//! Pure. Finds the secrets among the words of a command.

use crate::{
    HIDDEN,
    masks::could_be_word,
    spans::{has_placeholder, is_secret_option, is_variable_name, password_in_argument, password_spans},
};
use std::ops::Range;

/// A part of a command that may be a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandSecret {
    /// The index of its word.
    pub word: usize,
    /// Its place in that word.
    pub span: Range<usize>,
    /// A name for an environment variable with its value, if the command suggests one.
    pub variable: Option<String>,
    /// Whether it is a credential for certain. Otherwise it is only the value of a variable, as in `env MODE=fast`.
    pub is_credential: bool,
    /// Whether it is such a value, and too short or too plain to be a key.
    pub is_harmless: bool,
}

/// Returns the secrets of a command, in order.
pub fn secrets_in_command(words: &[String]) -> Vec<CommandSecret> {
    let mut found = Vec::new();
    let mut previous = "";
    let mut before = String::new();
    let mut is_behind_env = false;
    for (index, word) in words.iter().enumerate() {
        let password =
            |span| CommandSecret { word: index, span, variable: None, is_credential: true, is_harmless: false };
        let assignment = word.split_once('=').filter(|(name, _)| is_variable_name(name));
        let follows_option = previous.starts_with('-') && !previous.contains('=');
        is_behind_env &= assignment.is_some() || word.starts_with('-') || follows_option;

        let in_login = password_in_argument(&before, word);

        // The options are those of `docker run`.
        if let Some((name, value)) = assignment.filter(|_| is_behind_env || previous == "-e" || previous == "--env") {
            found.extend(in_variable(index, name, value));
        } else if follows_option && is_secret_option(previous) && !word.starts_with('-') && !has_placeholder(word) {
            found.push(password(0..word.len()));
        } else if let Some(span) = in_login.filter(|_| !has_placeholder(word)) {
            found.push(password(span));
        } else {
            let is_script = follows_option && !previous.starts_with("--") && previous.ends_with('c');
            found.extend(password_spans(word, !is_script).into_iter().map(password));
        }

        is_behind_env |= word.rsplit('/').next() == Some("env");
        previous = word;
        before.extend([" ", word]);
    }
    found.retain(|secret| !secret.span.is_empty());
    found
}

/// A value with a placeholder differs from run to run, so only the passwords in it count.
fn in_variable(word: usize, name: &str, value: &str) -> Vec<CommandSecret> {
    let secret = |span: Range<usize>, variable: String, is_credential: bool| CommandSecret {
        word,
        span: name.len() + 1 + span.start..name.len() + 1 + span.end,
        variable: Some(variable),
        is_credential,
        is_harmless: !is_credential && could_be_word(value),
    };
    let passwords = password_spans(value, false);
    if has_placeholder(value) {
        return passwords.into_iter().map(|span| secret(span, format!("{name}_PASSWORD"), true)).collect();
    }
    vec![secret(0..value.len(), name.to_owned(), crate::is_secret_name(name) || !passwords.is_empty())]
}

/// Returns a command as one line, without the values that may be secrets.
pub fn hide_in_command(words: &[String]) -> String {
    let mut hidden = words.to_vec();
    for secret in secrets_in_command(words).into_iter().rev().filter(|secret| !secret.is_harmless) {
        hidden[secret.word].replace_range(secret.span, HIDDEN);
    }
    hidden.join(" ")
}
