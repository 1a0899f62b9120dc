//! The layout of help texts: the headings of options and subcommands, and their order.

use clap::{Arg, ArgAction, Command};
use std::fmt::Write;

/// The heading of the options that say how to reach a cluster. It follows the headings of a command's own options.
pub const CONNECTION_OPTIONS: &str = "Connection options";
/// The heading of the options that every command has. It is the last.
pub const GLOBAL_OPTIONS: &str = "Global options";
/// After the options of any one command, and before `--help`, to which clap gives the position 999.
const FIRST_INHERITED_POSITION: usize = 500;

/// Lists an option that subcommands inherit, such as the `--output` of `topic`, after their own options. clap would
/// interleave them, because it numbers the options of each command from 0.
pub(crate) fn with_inherited_options_last(command: Command) -> Command {
    let place = |option: Arg| {
        if !option.is_global_set() {
            return option;
        }
        let position = FIRST_INHERITED_POSITION + option.get_display_order();
        option.display_order(position)
    };
    command.mut_args(place).mut_subcommands(with_inherited_options_last)
}

/// Lists the subcommands under headings, which clap does only for options. Each heading comes with the name of its
/// first subcommand, and covers those up to the next heading, in the order of their declaration. The command must
/// already have its options and its version.
///
/// # Panics
/// The first heading does not name the first subcommand, or another names none.
pub fn with_headings(command: Command, headings: &[(&str, &str)]) -> Command {
    let visible: Vec<&Command> = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()).collect();
    let width = visible.iter().map(|subcommand| subcommand.get_name().len()).max().unwrap_or(0);
    let starts_group = |subcommand: &Command| headings.iter().any(|(_, first)| *first == subcommand.get_name());
    let groups: Vec<&[&Command]> = visible.chunk_by(|_, next| !starts_group(next)).collect();
    let firsts = groups.iter().map(|group| group[0].get_name());
    assert!(firsts.eq(headings.iter().map(|(_, first)| *first)), "{headings:?} does not match the subcommands");

    let style = command.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for ((heading, _), group) in headings.iter().zip(groups) {
        // Padded names give all groups the same columns.
        let entries = group.iter().map(|subcommand| {
            Command::new(format!("{:width$}", subcommand.get_name()))
                .about(subcommand.get_about().cloned().unwrap_or_default())
        });
        let list = Command::new("").subcommands(entries).disable_help_subcommand(true);
        let list = list.help_template("{subcommands}").render_help();
        writeln!(template, "{style}{heading}:{style:#}\n{}", list.ansi()).expect("writing to a string does not fail");
    }
    let template = format!("{template}{}{{after-help}}", render_options(&command));
    command.help_template(template)
}

/// Returns the options under their headings. In a template, `{options}` would omit the headings, and `{all-args}` would
/// list the subcommands again.
fn render_options(command: &Command) -> String {
    let help = Arg::new("help").short('h').long("help").action(ArgAction::Help).help("Print help");
    let mut list = Command::new("").args(command.get_arguments().cloned()).disable_help_flag(true).arg(help);
    if let Some(version) = command.get_version() {
        list = list.version(version.to_owned());
    }
    let text = list.help_template("{all-args}").render_help().ansi().to_string();
    text.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_lists_each_visible_subcommand_under_heading_that_precedes_it() {
        let subcommands = ["start", "stop", "secret", "benchmark"]
            .map(|name| Command::new(name).about(format!("About {name}")).hide(name == "secret"));
        let command = Command::new("tool").about("A tool").subcommands(subcommands).disable_help_subcommand(true);
        let command = command.arg(Arg::new("log").long("log").help("A filter").help_heading(GLOBAL_OPTIONS));
        let help = with_headings(command, &[("Daily", "start"), ("Rare", "benchmark")]).render_help();
        insta::assert_snapshot!(help, @r"
        A tool

        Usage: tool [OPTIONS] [COMMAND]

        Daily:
          start      About start
          stop       About stop

        Rare:
          benchmark  About benchmark

        Options:
          -h, --help  Print help

        Global options:
              --log <log>  A filter
        ");
    }

    #[test]
    fn inherited_option_is_listed_after_options_of_subcommand() {
        let create = Command::new("create").args(["partitions", "replicas"].map(|name| Arg::new(name).long(name)));
        let topic = Command::new("topic").arg(Arg::new("output").long("output").global(true)).subcommand(create);
        let mut topic = with_inherited_options_last(topic);
        topic.build();

        let help = topic.find_subcommand_mut("create").unwrap().render_help().to_string();
        let options: Vec<&str> = help.split_whitespace().filter(|word| word.starts_with("--")).collect();
        assert_eq!(options, ["--partitions", "--replicas", "--output", "--help"]);
    }
}
