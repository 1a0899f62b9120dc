//! What the tests of real clusters share, here and in `sim/program/tests/simulator/real_clusters.rs`.

use super::{BASE_PORTS, gregor_path};
use collections::SortedSet;
use std::{
    net::TcpListener,
    path::PathBuf,
    process::{Command, Output},
    sync::Mutex,
};
use tempfile::TempDir;

/// A local cluster that is stopped and deleted on drop.
pub(super) struct TestCluster {
    pub(super) folder: PathBuf,
    pub(super) base_port: u16,
    /// The temporary directory, unless the test owns it.
    pub(super) _temporary: Option<TempDir>,
}

impl TestCluster {
    /// Returns a guard for a cluster that the test starts itself, in a directory that outlives the guard.
    pub(super) fn at(folder: PathBuf, base_port: u16) -> Self {
        Self { folder, base_port, _temporary: None }
    }

    pub(super) fn cluster(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(gregor_path());
        command.args(["cluster", "--dir"]).arg(&self.folder).args(arguments);
        // A producer's setting, with which no node would start.
        command.env("KAFKA_COMPRESSION_TYPE", "none");
        command.output().expect("the binary runs")
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        self.cluster(&["stop"]);
    }
}

/// Returns a command's output without the notices of what it waits for, which a slow machine may add to any command.
pub(super) fn without_waiting(output: &[u8]) -> String {
    let output = String::from_utf8_lossy(output);
    output.split_inclusive('\n').filter(|line| !line.starts_with("gregor: waiting: ")).collect()
}

/// The ports that tests have chosen. Tests run concurrently, and may bind them much later, or again after a restart.
static CHOSEN_PORTS: Mutex<SortedSet<u16>> = Mutex::new(SortedSet::new());

/// Returns a base port at which all ports of a cluster are free: each node's client, inter-broker, controller and HTTP
/// ports, a dedicated controller's HTTP port, the listening ports 100 higher that nodes use behind a proxy, and the
/// ports of the supervisor. Even a cluster of one broker may have three dedicated controllers.
pub(super) fn free_ports(nodes: u16) -> u16 {
    let offsets = [-1i16, 0, 1, 99, 100, 101, 549, 550, 551, 552, 553];
    let ports_at = |base: u16| {
        (0..nodes.max(3))
            .flat_map(move |node| offsets.map(|offset| (base + 1_000 * node).saturating_add_signed(offset)))
    };
    let mut chosen = CHOSEN_PORTS.lock().expect("the lock is not poisoned");
    let is_free = |port: u16| !chosen.contains(&port) && TcpListener::bind(("127.0.0.1", port)).is_ok();
    let bases = BASE_PORTS.step_by(3);
    let count = bases.len();
    let mut candidates = bases.cycle().skip(std::process::id() as usize % count).take(count);
    let found = candidates.find(|base| ports_at(*base).all(is_free)).expect("some ports are free");
    chosen.extend(ports_at(found));
    found
}

/// Asserts the exit code, and that standard output or standard error has `text`. Returns both.
#[track_caller]
pub(super) fn expect(out: Output, code: i32, text: &str) -> String {
    let all = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
    assert!(out.status.code() == Some(code) && all.contains(text), "expected {code} and {text}: {}\n{all}", out.status);
    all
}

/// Runs a shell script under `gregor test`, in which `gregor` is the program under test.
pub(super) fn test_script(options: &[&str], script: &str) -> (Output, TempDir) {
    let kept = TempDir::new().expect("the directory is created");
    let script = format!("gregor() {{ \"$0\" \"$@\"; }}; set -e; {script}");
    let mut command = Command::new(gregor_path());
    command.arg("test").args(options).args(["--", "sh", "-c", &script]).arg(gregor_path());
    command.env("TMPDIR", kept.path()).env("KAFKA_NODE_ID", "7");
    (command.output().expect("the binary runs"), kept)
}
