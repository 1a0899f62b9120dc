//! Pure. Quotes the words of a command that is shown to a user, so that any name is safe to paste into a shell.

use crate::escaping::is_unprintable;
use std::path::Path;

/// Returns a word in the quotes that it needs.
pub fn quote(word: &str) -> String {
    let is_plain = |symbol: char| symbol.is_ascii_alphanumeric() || "-_.,:/=@%+".contains(symbol);
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(|symbol| is_unprintable(symbol) || symbol == '`') {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    // A terminal would act on a control character before the shell sees it. A backtick would seem to end the command
    // in a sentence.
    format!("$'{}'", word.as_bytes().escape_ascii().to_string().replace('`', r"\x60"))
}

/// Returns a long option with its value. A value that starts with a dash must be attached, or it is read as an option.
pub fn option(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", quote(value))
}

/// Like [`quote`], for a path.
pub fn quote_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    if text.starts_with('-') { quote(&format!("./{text}")) } else { quote(&text) }
}

/// Returns a `gregor` command for one topic or group. `connection` selects the cluster.
pub fn command(subcommand: &str, name: &str, options: &[&str], connection: &[String]) -> String {
    let options = options.iter().copied().chain(connection.iter().map(String::as_str));
    let words: Vec<&str> = match name.starts_with('-') {
        true => options.chain(["--", name]).collect(),
        false => [name].into_iter().chain(options).collect(),
    };
    format!("gregor {subcommand} {}", words.into_iter().map(quote).collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_quotes_hostile_name_and_keeps_it_from_being_option() {
        let delete = |name| command("group delete", name, &[], &["-b".into(), "a:1".into()]);
        assert_eq!(delete("billing"), "gregor group delete billing -b a:1");
        assert_eq!(delete("a'$(b)"), r"gregor group delete 'a'\''$(b)' -b a:1");
        assert_eq!(delete("a'\n\x1b"), r"gregor group delete $'a\'\n\x1b' -b a:1");
        assert_eq!(delete("--all"), "gregor group delete -b a:1 -- --all");
        assert_eq!(delete("a`b`"), r"gregor group delete $'a\x60b\x60' -b a:1");
    }

    #[test]
    fn value_and_path_with_leading_dash_are_no_options() {
        assert_eq!([option("--group", "a b"), option("--group", "-a")], ["--group 'a b'", "--group=-a"]);
        assert_eq!(quote_path(Path::new("-a")), "./-a");
    }
}
