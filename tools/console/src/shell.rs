//! Pure. Writes the commands that the console shows, so that any name is safe to paste into a shell.

pub(crate) use administration::shell::quote;

/// Returns a `gregor` command for one topic or group. `connection` selects the cluster.
pub(crate) fn command(subcommand: &str, name: &str, options: &[&str], connection: &[String]) -> String {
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
    }
}
