//! Makes the commands that a message advises act on the cluster that the user has named.
//!
//! Without the user's `--profile` or `--bootstrap`, a pasted command would change the local cluster or the current profile.

use std::sync::OnceLock;

/// The commands that take the connection options.
const COMMANDS: [&str; 13] = [
    "acl",
    "broker",
    "config",
    "consume",
    "doctor",
    "group",
    "produce",
    "quorum",
    "quota",
    "reassignment",
    "topic",
    "transaction",
    "user",
];

/// The options with which this command has selected its cluster, quoted for a shell.
static CONNECTION: OnceLock<String> = OnceLock::new();

/// Has all later advice repeat these options.
pub(crate) fn repeat_connection(options: String) {
    CONNECTION.get_or_init(|| options);
}

/// Adds the user's connection options to each command in backticks.
pub fn with_connection(message: String) -> String {
    match CONNECTION.get() {
        Some(options) => add_options(&message, options),
        None => message,
    }
}

fn add_options(message: &str, options: &str) -> String {
    let complete = |part: &str| {
        let words: Vec<&str> = part.split(' ').collect();
        let names_cluster = words.iter().any(|word| ["-b", "--bootstrap", "--profile"].contains(word));
        if names_cluster || !matches!(words[..], ["gregor", command, ..] if COMMANDS.contains(&command)) {
            return part.to_owned();
        }
        // What follows `--` is no option.
        match part.split_once(" -- ") {
            Some((before, names)) => format!("{before} {options} -- {names}"),
            None => format!("{part} {options}"),
        }
    };
    let parts = message.split('`').enumerate();
    let parts = parts.map(|(index, part)| if index % 2 == 1 { complete(part) } else { part.to_owned() });
    Vec::from_iter(parts).join("`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_connect_get_the_options() {
        let added = |message| add_options(message, "--profile a");
        assert_eq!(added("run `gregor doctor`, or gregor topic"), "run `gregor doctor --profile a`, or gregor topic");
        assert_eq!(added("`gregor group delete -- -x`"), "`gregor group delete --profile a -- -x`");
        for unchanged in ["`gregor cluster start`", "`gregor topic list -b c:1`", "`unset A`"] {
            assert_eq!(added(unchanged), unchanged);
        }
    }
}
