//! `gregor` runs the commands that need the simulator in `gregor-sim`.

use super::{gregor_path, program};
use std::process::Command;

/// Returns the exit code, the standard output and the standard error.
fn run(command: &mut Command) -> (Option<i32>, String, String) {
    let output = command.output().expect("the program runs");
    let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    (output.status.code(), out, error)
}

#[test]
fn help_completion_and_man_pages_cover_commands_of_simulator() {
    for (arguments, expected) in [
        ("sim --help", "Test your own program:\n  service "),
        ("sim --help", "Examples:"),
        ("cluster run --help", "gregor cluster run [OPTIONS] <SCENARIO>"),
        ("completion bash", "--input-topic"),
    ] {
        let (code, out, error) = run(Command::new(gregor_path()).args(arguments.split(' ')));
        assert!(code == Some(0) && out.contains(expected), "{arguments}: {out}{error}");
    }
    for shell in ["bash", "zsh", "fish"] {
        let (code, script, error) = run(Command::new(gregor_path()).args(["completion", shell]));
        assert!(code == Some(0) && script.contains("rolling-restart"), "{shell}: {error}");
        assert!(!script.contains("watchdog"), "{shell} offers a hidden command");
    }
    let pages = tempfile::tempdir().unwrap();
    let (_, _, error) = run(Command::new(gregor_path()).arg("man").arg(pages.path()));
    assert!(pages.path().join("gregor-sim-sweep.1").is_file(), "{error}");
    assert!(!pages.path().join("gregor-sim-watchdog.1").exists());
}

#[test]
fn invalid_command_of_simulator_prints_one_line_error() {
    for (arguments, expected) in
        [("sim replay nonsense", "is not a run"), ("sim run no-such-scenario", "there is no scenario")]
    {
        let (code, _, error) = run(Command::new(gregor_path()).args(arguments.split(' ')));
        assert_ne!(code, Some(0), "{arguments}");
        assert!(error.contains(expected), "{arguments}: {error}");
        assert_eq!(error.trim_end().lines().count(), 1, "{error}");
    }
}

#[test]
fn simulator_rejects_caller_with_other_code_version() {
    let simulator = program();
    let list = |version| run(Command::new(&simulator).args(["sim", "list"]).env("GREGOR_CALLER_CODE_VERSION", version));
    assert_eq!(list(env!("GREGOR_CODE_VERSION")).0, Some(0));
    let completion = run(Command::new(&simulator).args(["completion", "bash"]).env("GREGOR_CALLER_CODE_VERSION", "0"));
    assert_eq!(completion.0, Some(0), "{}", completion.2);
    for path in [gregor_path(), program()] {
        let (_, version, _) = run(Command::new(path).arg("--version"));
        assert!(version.contains(concat!("(code version ", env!("GREGOR_CODE_VERSION"), ", ")), "{version}");
    }
    let (code, _, error) = list("0");
    assert!(
        code == Some(2)
            && error.contains("gregor has code version 0")
            && error.contains("--profile simulator gregor-sim-program`"),
        "{error}"
    );
}
