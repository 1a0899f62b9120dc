//! Delegation to `gregor-sim`. The deployed `gregor` is built without the simulator, so it runs `gregor sim` and
//! `gregor cluster run` in that program, which is the same source built with the simulator.

use crate::{logging, output::CliError};
use std::{
    ffi::OsStr,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
};

const PROGRAM: &str = "gregor-sim";

/// Accepts any arguments, `--help` included, which `gregor-sim` then parses.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct DelegatedArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    _arguments: Vec<std::ffi::OsString>,
}

/// Replaces this process with `gregor-sim` and the same arguments. Returns only if that program is missing or cannot
/// be executed.
pub fn exec() -> CliError {
    let this = match std::env::current_exe() {
        Ok(this) => this,
        Err(error) => return error.into(),
    };
    // A copy of this build, or a link to one, under the simulator's name would delegate again without end.
    if std::env::var_os(crate::CALLER_VERSION_VARIABLE).is_some() {
        return CliError::usage(format!(
            "{} was started as {PROGRAM}, but has no simulator: replace it with the result of `make simulator`",
            this.display()
        ));
    }
    let Some(program) = find(&this, &std::env::var_os("PATH").unwrap_or_default()) else {
        return CliError::usage(format!(
            "this command needs {PROGRAM}, which is neither beside {} nor on PATH: install it there (`make simulator` \
             builds it)",
            this.display()
        ));
    };
    logging::flush();
    let error = Command::new(&program)
        .arg0("gregor")
        .env(crate::CALLER_VERSION_VARIABLE, code_version::CODE_VERSION)
        .args(std::env::args_os().skip(1))
        .exec();
    CliError::new(format!("cannot run {}: {error}", program.display()))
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
    fn simulator_is_found_beside_program_then_on_path_and_never_as_itself() {
        let temporary = tempfile::tempdir().unwrap();
        let base = temporary.path().canonicalize().unwrap();
        let [own, other] = ["own", "other"].map(|name| base.join(name));
        [&own, &other].into_iter().for_each(|directory| fs::create_dir_all(directory).unwrap());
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
