//! Help texts that list subcommands under several headings, which clap does only for options.

use clap::Command;
use std::fmt::Write;

/// Lists the subcommands under headings. Each heading comes with the name of its first subcommand, and covers those up
/// to the next heading, in the order of their declaration.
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
    let template = format!("{template}{style}Options:{style:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_lists_each_visible_subcommand_under_heading_that_precedes_it() {
        let subcommands = ["start", "stop", "secret", "benchmark"]
            .map(|name| Command::new(name).about(format!("About {name}")).hide(name == "secret"));
        let command = Command::new("tool").about("A tool").subcommands(subcommands).disable_help_subcommand(true);
        let help = with_headings(command, &[("Daily", "start"), ("Rare", "benchmark")]).render_help();
        insta::assert_snapshot!(help, @r"
        A tool

        Usage: tool [COMMAND]

        Daily:
          start      About start
          stop       About stop

        Rare:
          benchmark  About benchmark

        Options:
          -h, --help  Print help
        ");
    }
}
