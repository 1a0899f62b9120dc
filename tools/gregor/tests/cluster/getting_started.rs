//! Runs the commands of the "Five minutes" section of `docs/getting-started.md`, and checks that they work.

use super::{TestCluster, free_ports};
use std::process::Command;

/// Adapts a command of the guide to the test: free ports, shorter durations, and no dependency on pytest.
fn adapt_command(line: &str, port: u16) -> String {
    let start = format!("cluster start --base-port {port}");
    line.replace("cluster start", &start)
        .replace("--for 30s --fault kill", "--for 3s --fault kill --every 1s")
        .replace("pytest -q", "true")
}

#[test]
fn commands_of_getting_started_succeed() {
    let guide = include_str!("../../../../docs/getting-started.md");
    let (_, section) = guide.split_once("## Five minutes").expect("the guide has the section");
    let (section, _) = section.split_once("\n```\n").expect("the code block ends");
    let commands = section.lines().filter_map(|line| line.strip_prefix("$ "));
    // Skip make and curl: the binary is already built, and a separate test covers metrics.
    let commands: Vec<&str> =
        commands.filter(|line| !line.starts_with("make ") && !line.starts_with("curl ")).collect();
    assert!(commands.len() > 12, "{commands:?}");

    let base = tempfile::tempdir().expect("the directory is created");
    let port = free_ports(3);
    // These are the guide's cluster directories. The guards stop the nodes even if the test fails.
    let nodes = ["gregor-data", "dedicated"].map(|name| TestCluster::at(base.path().join(name), port));
    let program =
        std::path::Path::new(env!("CARGO_BIN_EXE_gregor")).parent().expect("the binary has a parent directory");
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap_or_default());
    let mut transcript = String::new();
    for command in commands {
        let mut shell = Command::new("sh");
        shell.args(["-c", &adapt_command(command, port)]).current_dir(&base).env("PATH", &path);
        let out =
            shell.env_remove("GREGOR_BOOTSTRAP").env("XDG_CONFIG_HOME", base.path()).output().expect("the shell runs");
        let output = String::from_utf8_lossy(&[&out.stdout[..], &out.stderr[..]].concat()).into_owned();
        // The status exits with 1 or 3 while a node has a fault.
        let reports_fault = command.contains("cluster status") && matches!(out.status.code(), Some(1 | 3));
        assert!(out.status.success() || reports_fault, "{command}\n{output}");
        transcript += &output;
    }
    for output in [
        "created topic orders",
        "hello",
        "updated the configuration of topic orders",
        " is down: run",
        "lost 0",
        "node 3 stopped",
    ] {
        assert!(transcript.contains(output), "{output} is not in:\n{transcript}");
    }
    drop(nodes);
    base.close().expect("the directory is no longer in use");
}
