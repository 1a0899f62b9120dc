//! `--summary` and `--html`: writes the report of a check, with the command that repeats it.

use crate::commands::{output_file::OutputFile, results::quoted};
use cli::output::CliError;
use deployment_check::{Page, may_describe_deployment};
use secrets::Syntax;
use std::path::{Path, PathBuf};

// Not a doc comment, which clap would show as the description of the command.
#[derive(clap::Args)]
#[command(next_help_heading = "Report")]
pub struct PageArgs {
    /// Append the report as Markdown to this file, such as $GITHUB_STEP_SUMMARY
    #[arg(long, value_name = "FILE", conflicts_with = "export")]
    summary: Option<PathBuf>,
    /// Write the report to this file, as one page of HTML
    #[arg(long, value_name = "FILE", conflicts_with = "export")]
    html: Option<PathBuf>,
}

/// The files that a report goes to.
pub struct PageFiles {
    markdown: Option<OutputFile>,
    html: Option<OutputFile>,
}

impl PageArgs {
    /// Opens the files. Call it before the runs, so that a wrong path fails at once.
    pub fn open(&self) -> Result<PageFiles, CliError> {
        // An option whose value was forgotten takes the first input as its value.
        let is_input = |path: &&Path| may_describe_deployment(&path.to_string_lossy());
        if let Some(path) = [self.summary.as_deref(), self.html.as_deref()].into_iter().flatten().find(is_input) {
            return Err(CliError::usage(format!(
                "{} may be an input: name another file for the report",
                path.display()
            )));
        }
        Ok(PageFiles {
            markdown: self.summary.as_deref().map(OutputFile::append).transpose()?,
            html: self.html.as_deref().map(OutputFile::replace).transpose()?,
        })
    }
}

impl PageFiles {
    /// Writes the page, after adding the command of this process.
    pub fn write(self, mut page: Page) -> Result<(), CliError> {
        let arguments = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
        let heading = format!("To repeat it with gregor {}", env!("CARGO_PKG_VERSION"));
        page.add_command(&heading, public_command(arguments.collect()));

        if let Some(file) = self.markdown {
            file.write(&page.markdown(), Syntax::Markdown)?;
        }
        if let Some(file) = self.html {
            file.write(&page.html(), Syntax::Markup)?;
        }
        Ok(())
    }
}

/// Returns a command line without the files of the report, and without the values of variables, which may be secrets.
fn public_command(arguments: Vec<String>) -> String {
    let mut words = vec!["gregor".to_owned()];
    let mut arguments = arguments.into_iter();
    while let Some(argument) = arguments.next() {
        let (option, attached) = argument.split_once('=').unwrap_or((&argument, ""));
        if !["--summary", "--html", "--var"].contains(&option) {
            words.push(quoted(&argument));
            continue;
        }

        let value = if attached.is_empty() { arguments.next().unwrap_or_default() } else { attached.into() };
        if option == "--var" {
            let name = value.split('=').next().unwrap_or_default();
            words.push(format!("--var {}=VALUE", quoted(name)));
        }
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_has_neither_report_files_nor_values_of_variables() {
        let line = "sim check --html a.html k8s --summary=b.md --var KEY=hunter2 --var=PIN=1234 --kafka=3.9";
        let command = public_command(line.split(' ').map(String::from).collect());
        assert_eq!(command, "gregor sim check k8s --var KEY=VALUE --var PIN=VALUE --kafka=3.9");
    }
}
