//! `gregor` runs the commands that need the simulator in `gregor-sim`.

use std::{fs, path::Path, process::Command};

const PROGRAM: &str = env!("CARGO_BIN_EXE_gregor");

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
        ("cluster run --help", "gregor cluster run [OPTIONS] <SCENARIO>"),
        ("completion bash", "--input-topic"),
    ] {
        let (code, out, error) = run(Command::new(PROGRAM).args(arguments.split(' ')));
        assert!(code == Some(0) && out.contains(expected), "{arguments}: {out}{error}");
    }
    for shell in ["bash", "zsh", "fish"] {
        let (code, script, error) = run(Command::new(PROGRAM).args(["completion", shell]));
        assert!(code == Some(0) && script.contains("rolling-restart"), "{shell}: {error}");
        assert!(!script.contains("selftest") && !script.contains("watchdog"), "{shell} offers a hidden command");
    }
    let pages = tempfile::tempdir().unwrap();
    let (_, _, error) = run(Command::new(PROGRAM).arg("man").arg(pages.path()));
    assert!(pages.path().join("gregor-sim-sweep.1").is_file(), "{error}");
    assert!(!pages.path().join("gregor-sim-selftest.1").exists());
}

#[test]
fn commands_say_what_to_run_when_simulator_is_missing() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let alone = folder.path().join("gregor");
    // macOS may kill a program whose hard link is removed. Linux may refuse to run a file that was just written.
    match cfg!(target_os = "macos") {
        true => fs::copy(PROGRAM, &alone).map(drop).unwrap(),
        false => fs::hard_link(PROGRAM, &alone).unwrap(),
    }
    let gregor = |arguments: &str| run(Command::new(&alone).args(arguments.split(' ')).env("PATH", ""));
    for arguments in ["sim list", "sim --help", "cluster run a.toml", "test --scenario a.toml -- true"] {
        let (code, _, error) = gregor(arguments);
        assert!(
            code == Some(2) && error.lines().count() == 1 && error.contains("`make build`"),
            "{arguments}: {error}"
        );
    }
    let (code, script, error) = gregor("completion bash");
    assert!(code == Some(0) && script.contains("--bootstrap"), "{error}");
}

#[test]
fn simulator_rejects_caller_with_other_code_version() {
    let simulator = Path::new(PROGRAM).with_file_name("gregor-sim");
    let list = |version| run(Command::new(&simulator).args(["sim", "list"]).env("GREGOR_CALLER_CODE_VERSION", version));
    assert_eq!(list(env!("GREGOR_CODE_VERSION")).0, Some(0));
    let completion = run(Command::new(&simulator).args(["completion", "bash"]).env("GREGOR_CALLER_CODE_VERSION", "0"));
    assert_eq!(completion.0, Some(0), "{}", completion.2);
    for program in [Path::new(PROGRAM), simulator.as_path()] {
        let (_, version, _) = run(Command::new(program).arg("--version"));
        assert!(version.contains(concat!("(code version ", env!("GREGOR_CODE_VERSION"), ", ")), "{version}");
    }
    let (code, _, error) = list("0");
    assert!(
        code == Some(2) && error.contains("gregor has code version 0") && error.contains("`make build`"),
        "{error}"
    );
}
