//! The first five minutes, as the README has them: whoever copies its commands finds that they work.

use super::{TestCluster, free_ports};
use std::process::Command;

/// What stands in the README, and what is run in its place: ports that are free, less time, programs that are there.
fn adapt_command(line: &str, port: u16) -> String {
    let start = format!("cluster start --base-port {port}");
    line.replace("cluster start", &start)
        .replace("--for 30s --kill-every 5s", "--for 3s --kill-every 1s")
        .replace("pytest -q", "true")
}

#[test]
fn readme_quickstart_commands_succeed() {
    let readme = include_str!("../../../README.md");
    let (_, section) = readme.split_once("## Five minutes").expect("the README has them");
    let (section, _) = section.split_once("\n```\n").expect("they end");
    let commands = section.lines().filter_map(|line| line.strip_prefix("$ "));
    // What has to be built is, and metrics have a test of their own that wants no curl.
    let commands: Vec<&str> =
        commands.filter(|line| !line.starts_with("make ") && !line.starts_with("curl ")).collect();
    assert!(commands.len() > 12, "{commands:?}");

    let base = std::env::temp_dir().join(format!("gregor-readme-{}", std::process::id()));
    std::fs::create_dir_all(&base).expect("a folder");
    let port = free_ports(3);
    // Named as the README leaves them to be found, and stopped whatever happens.
    let nodes = ["gregor-data", "apart"].map(|name| TestCluster { folder: base.join(name), base_port: port });
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_gregor")).parent().expect("it lies in a folder");
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap_or_default());
    let mut transcript = String::new();
    for command in commands {
        let mut shell = Command::new("sh");
        shell.args(["-c", &adapt_command(command, port)]).current_dir(&base).env("PATH", &path);
        let out = shell.env("GREGOR_BOOTSTRAP", format!("localhost:{port}")).output().expect("a shell");
        let output = String::from_utf8_lossy(&[&out.stdout[..], &out.stderr[..]].concat()).into_owned();
        assert!(out.status.success(), "{command}\n{output}");
        transcript += &output;
    }
    for output in ["created topic orders", "hello", "changed topic orders", "lost 0", "node 3 has stopped"] {
        assert!(transcript.contains(output), "{output} is not in:\n{transcript}");
    }
    drop(nodes);
    std::fs::remove_dir_all(&base).expect("nobody uses it any more");
}
