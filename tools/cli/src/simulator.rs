//! The commands that need the simulator. The program `gregor` does not link it, and runs them in `gregor-sim`, which is
//! the same command line with the [`SimulatorCommands`].

use crate::{Program, TestArgs, logging, output::CliError};
use clap::{Arg, ArgMatches, builder::ValueParser};
use futures_util::future::LocalBoxFuture;
use std::{
    ffi::OsStr,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

const PROGRAM: &str = "gregor-sim";
/// The environment variable in which `gregor` passes its code version to `gregor-sim`.
pub const CALLER_VERSION_VARIABLE: &str = "GREGOR_CALLER_CODE_VERSION";
/// The profile has the overflow checks and the assertions of the development build.
const INSTALL_ARGUMENTS: &str = "--profile simulator gregor-sim-program";

/// The commands that only `gregor-sim` has.
pub trait SimulatorCommands {
    /// Adds its subcommands to `gregor sim`.
    fn define_sim(&self, command: clap::Command) -> clap::Command;
    /// Runs `gregor sim`.
    fn sim(&self, matches: &ArgMatches) -> Result<ExitCode, CliError>;
    /// Adds its arguments to `gregor cluster run`.
    fn define_cluster_run(&self, command: clap::Command) -> clap::Command;
    /// Runs `gregor cluster run`.
    fn cluster_run(&self, matches: ArgMatches) -> LocalBoxFuture<'_, Result<ExitCode, CliError>>;
    /// Runs `gregor test --scenario SOURCE`.
    fn test_with_scenario(&self, test: &TestArgs, source: &str) -> Result<ExitCode, CliError>;
}

/// The arguments of a command that [`Program::define_simulator_commands`] defines.
pub struct DelegatedArgs(pub ArgMatches);

impl clap::FromArgMatches for DelegatedArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.clone_from(matches);
        Ok(())
    }
}

impl clap::Args for DelegatedArgs {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

impl Program {
    /// Completes `sim` and `cluster run`. Without the simulator they accept any arguments, `--help` included, which
    /// `gregor-sim` then parses.
    pub(crate) fn define_simulator_commands(&self, gregor: clap::Command) -> clap::Command {
        let define = |command: clap::Command, with: fn(&dyn SimulatorCommands, clap::Command) -> clap::Command| {
            let Some(simulator) = self.simulator else {
                let any = Arg::new("arguments").num_args(0..).value_parser(ValueParser::os_string()).hide(true);
                return command.disable_help_flag(true).arg(any.trailing_var_arg(true).allow_hyphen_values(true));
            };
            with(simulator, command)
        };
        // The help of `sim` is rendered as it is defined, which is before clap passes the global options down.
        let global_options: Vec<Arg> =
            gregor.get_arguments().filter(|option| option.is_global_set()).cloned().collect();
        let gregor = gregor
            .mut_subcommand("sim", |sim| define(sim.args(global_options), |simulator, sim| simulator.define_sim(sim)));
        gregor.mut_subcommand("cluster", |cluster| {
            cluster.mut_subcommand("run", |run| define(run, |simulator, run| simulator.define_cluster_run(run)))
        })
    }

    /// Returns the simulator's commands. A program without them replaces its process with `gregor-sim` instead.
    ///
    /// # Errors
    /// `gregor-sim` is missing, cannot be executed, or has another code version.
    pub(crate) fn require_simulator(&self) -> Result<&'static dyn SimulatorCommands, CliError> {
        self.prefer_simulator()?;
        self.check_caller_version()?;
        let Some(simulator) = self.simulator else {
            let this = supervisor::program()?;
            return Err(CliError::usage(format!(
                "this command needs {PROGRAM}, which is neither beside {} nor on PATH: {}",
                this.display(),
                remedy()
            )));
        };
        Ok(simulator)
    }

    /// Replaces this process with `gregor-sim` and the same arguments, unless it has the simulator or there is no such
    /// program.
    ///
    /// # Errors
    /// `gregor-sim` cannot be executed.
    pub(crate) fn prefer_simulator(&self) -> Result<(), CliError> {
        if self.simulator.is_some() {
            return Ok(());
        }
        let this = supervisor::program()?;
        // A copy of this build, or a link to one, under the simulator's name would delegate again without end.
        if std::env::var_os(CALLER_VERSION_VARIABLE).is_some() {
            let this = this.display();
            return Err(CliError::usage(format!(
                "{this} was started as {PROGRAM}, but has no simulator: {}",
                remedy()
            )));
        }
        let Some(program) = find(&this, &std::env::var_os("PATH").unwrap_or_default()) else { return Ok(()) };
        logging::flush();
        let error = Command::new(&program)
            .arg0("gregor")
            .env(CALLER_VERSION_VARIABLE, self.code_version)
            .args(std::env::args_os().skip(1))
            .exec();
        Err(CliError::new(format!("cannot run {}: {error}", program.display())))
    }

    /// Fails if a `gregor` from other source has started this program as its `gregor-sim`. The results would show
    /// nothing about that `gregor`.
    fn check_caller_version(&self) -> Result<(), CliError> {
        match std::env::var(CALLER_VERSION_VARIABLE) {
            Ok(caller) if self.simulator.is_some() && caller != self.code_version => Err(CliError::usage(format!(
                "gregor has code version {caller}, but {PROGRAM} has {}: {}, or run {PROGRAM} directly",
                self.code_version,
                remedy()
            ))),
            _ => Ok(()),
        }
    }
}

/// Says how to get a `gregor-sim` from the same source as this program.
#[allow(clippy::disallowed_methods, reason = "no simulated code looks for the simulator")]
fn remedy() -> String {
    let record = supervisor::program().ok().and_then(|this| Some(this.parent()?.parent()?.join(".crates.toml")));
    let record = record.and_then(|path| std::fs::read_to_string(path).ok()).unwrap_or_default();
    match installed_source(&record) {
        Some((url, commit)) => format!("run `cargo install --locked --git {url} --rev {commit} {INSTALL_ARGUMENTS}`"),
        None => format!("run `cargo install --locked --git URL {INSTALL_ARGUMENTS}`, or `make install` in a clone"),
    }
}

/// Returns the URL and the commit of `gregor` in the record that `cargo install` keeps above its programs. Leaves out a URL
/// that may have a credential, or that a shell would not take as it is.
fn installed_source(record: &str) -> Option<(&str, &str)> {
    let entry = record.lines().find(|line| line.starts_with("\"gregor "))?;
    let (source, _) = entry.split_once("(git+")?.1.split_once(")\"")?;
    let (url, commit) = source.rsplit_once('#')?;
    let url = url.split_once('?').map_or(url, |(url, _)| url);

    let is_plain = |text: &str| text.chars().all(|symbol| symbol.is_ascii_alphanumeric() || "%+-./:_".contains(symbol));
    (is_plain(url.trim_start_matches("ssh://git@")) && is_plain(commit)).then_some((url, commit))
}

/// Looks beside the program `this` first, where the version is most likely the same, and then on `search_path`. Skips
/// a link to `this`.
fn find(this: &Path, search_path: &OsStr) -> Option<PathBuf> {
    let on_path = std::env::split_paths(search_path).filter(|directory| directory.is_absolute());
    let directories = this.parent().map(Path::to_path_buf).into_iter().chain(on_path);
    directories
        .map(|directory| directory.join(PROGRAM))
        .find(|program| program.is_file() && program.canonicalize().is_ok_and(|program| program != this))
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "these tests use real files")]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn source_of_cargo_install_is_named_unless_it_has_a_credential() {
        let record = |source: &str| format!("[v1]\n\"gregor 0.2.0 ({source})\" = [\"gregor\"]\n");
        for url in ["https://example.com/team/gregor", "ssh://git@example.com/gregor.git", "file:///src/gregor"] {
            assert_eq!(installed_source(&record(&format!("git+{url}?branch=main#0a1b"))), Some((url, "0a1b")));
        }
        for source in ["git+https://me:secret@example.com/gregor#0a1b", "git+file:///a;b#0a1b", "path+file:///gregor"] {
            assert_eq!(installed_source(&record(source)), None, "{source}");
        }
    }

    #[test]
    fn simulator_is_found_beside_program_then_on_path_and_never_as_itself() {
        let temporary = tempfile::tempdir().unwrap();
        let base = temporary.path().canonicalize().unwrap();
        let [own, other] = ["own", "other"].map(|name| base.join(name));
        for directory in [&own, &other] {
            fs::create_dir_all(directory).unwrap();
        }
        let this = own.join("gregor");
        fs::write(&this, "").unwrap();
        assert_eq!(find(&this, other.as_os_str()), None);

        fs::write(other.join(PROGRAM), "").unwrap();
        std::os::unix::fs::symlink(&this, own.join(PROGRAM)).unwrap();
        assert_eq!(find(&this, other.as_os_str()), Some(other.join(PROGRAM)));

        fs::remove_file(own.join(PROGRAM)).unwrap();
        fs::write(own.join(PROGRAM), "").unwrap();
        assert_eq!(find(&this, other.as_os_str()), Some(own.join(PROGRAM)));
    }
}
