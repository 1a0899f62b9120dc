//! `gregor cluster start` and its siblings, `gregor test`, and the control API.

#![allow(clippy::unwrap_used, reason = "only tests call these functions")]

use super::fixture::{TestCluster, expect, free_ports, test_script};
use rustix::process::{Pid, test_kill_process};
use serde_json::Value;
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_gregor");

/// A process of `gregor test --serve`.
struct Served {
    process: Child,
    cluster: Value,
}

impl Served {
    fn start(nodes: &str) -> Self {
        let mut command = Command::new(PROGRAM);
        command.args(["test", "--serve", "-n", nodes]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        Self { process, cluster: serde_json::from_str(&line).unwrap() }
    }

    fn text(&self, field: &str) -> &str {
        self.cluster[field].as_str().unwrap()
    }

    fn call_with(&self, call: &str, headers: &str, body: &str) -> (u16, Value) {
        let mut stream = TcpStream::connect(self.text("http").trim_start_matches("http://")).unwrap();
        write!(stream, "{call} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        (response[9..12].parse().unwrap(), serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap())
    }

    #[track_caller]
    fn call(&self, call: &str, body: &str) -> Value {
        let (status, response) = self.call_with(call, "Host: localhost", body);
        assert_eq!(status, 200, "{call}: {response}");
        response
    }

    fn gregor(&self, arguments: &str, input: &str) -> String {
        let mut command = Command::new(PROGRAM);
        command.args(arguments.split(' ')).env("GREGOR_BOOTSTRAP", self.text("bootstrap_servers"));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        expect(child.wait_with_output().unwrap(), 0, "")
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        // This closes its standard input first.
        self.process.wait().unwrap();
    }
}

#[test]
fn cluster_moves_after_port_clash_and_is_found_by_its_ports_and_from_subdirectory() {
    let folder = TempDir::new().unwrap();
    let [first, second] = [free_ports(1), free_ports(1)];
    let project = folder.path().canonicalize().unwrap();
    let nodes = TestCluster::at(project.join("gregor-data/cluster"), second);
    let start = |port: u16| nodes.cluster(&["start", "-n", "1", "--base-port", &port.to_string()]);
    let taken = TcpListener::bind(("127.0.0.1", first)).unwrap();
    expect(start(first), 1, &format!("port {first} of node 1 is in use: write --free-ports, or another --base-port"));
    expect(start(second), 0, &format!("bootstrap servers  localhost:{second}\n"));
    expect(nodes.gregor(&["topic", "create", "orders"]).output().unwrap(), 0, "created");
    drop(taken);
    expect(start(first), 1, "to change that, run `gregor cluster stop` first");
    expect(nodes.cluster(&["stop"]), 0, "node 1 stopped");
    expect(start(first), 0, &format!("bootstrap servers  localhost:{first}\n"));
    expect(nodes.gregor(&["topic", "list", "-b", &format!("localhost:{first}")]).output().unwrap(), 0, "orders");

    assert_ports_are_attributed_to(&nodes, first);
    assert_commands_find_cluster_from_subdirectory(&project, &nodes);
}

/// Checks the errors of other commands that want the ports of a running cluster with this base port.
fn assert_ports_are_attributed_to(nodes: &TestCluster, port: u16) {
    let folder = nodes.folder.display();
    let holder = format!("is in use by the cluster in {folder}: stop that with `gregor cluster stop --dir {folder}`");
    let elsewhere = TempDir::new().unwrap();
    let other = TestCluster::at(elsewhere.path().join("other"), port);
    let base_port = port.to_string();
    expect(other.cluster(&["start", "--base-port", &base_port]), 1, &format!("port {port} of node 1 {holder}"));

    let console_port = (port + 550).to_string();
    expect(nodes.gregor(&["console", "--port", &console_port]).output().unwrap(), 1, &holder);

    // A stopped cluster that has the same ports.
    std::fs::create_dir(&other.folder).unwrap();
    let text = std::fs::read_to_string(nodes.folder.join("cluster.json")).unwrap();
    let mut state: Value = serde_json::from_str(&text).unwrap();
    state["folder"] = "".into();
    std::fs::write(other.folder.join("cluster.json"), state.to_string()).unwrap();
    expect(other.cluster(&["stop"]), 0, &format!("node 1 was not running\nnote: port {port} {holder}\n"));
}

/// Needs a running cluster with the topic `orders` in `project`, and deletes it.
fn assert_commands_find_cluster_from_subdirectory(project: &Path, nodes: &TestCluster) {
    let below = project.join("src/main");
    std::fs::create_dir_all(&below).unwrap();
    let run = |line: &str| {
        let mut command = Command::new(PROGRAM);
        command.args(line.split(' ')).current_dir(&below).env_clear().env("HOME", project);
        command.output().unwrap()
    };
    let folder = nodes.folder.display();

    expect(run("topic list"), 0, "orders");
    expect(run("topic list --dir elsewhere"), 2, "`export GREGOR_CLUSTER_DIR=DIR`");
    let advice = "for another one in this directory, write --dir gregor-data/cluster --free-ports";
    expect(run("cluster start"), 0, &format!("note: using the cluster in {folder}; {advice}\n"));
    expect(run("cluster start --tls"), 1, "`gregor cluster purge`, or choose another --dir");
    expect(run("cluster stop"), 0, &format!("note: using the cluster in {folder}\n"));
    expect(run("cluster purge"), 0, &format!("deleted the cluster in {folder}\n"));
    expect(run("cluster status"), 1, "there is no cluster in gregor-data/cluster, here or above");
    assert_eq!(below.read_dir().unwrap().count(), 0);
}

#[test]
fn cluster_remembers_its_shape_grows_and_is_purged() {
    let options = ["--controllers", "1", "--racks", "a,b", "--override", "num.partitions=5"];
    let nodes = TestCluster::start_with("shape", 2, &options);
    expect(nodes.cluster(&["isolate", "1"]), 1, "`gregor cluster start --faults`");
    expect(nodes.cluster(&["kill", "7"]), 2, "there is no node 7: the nodes are 1, 2, 101");
    expect(nodes.cluster(&["kill", "activ", "controller"]), 2, "did you mean 'active controller'?");
    expect(nodes.cluster(&["add"]), 0, "in rack a");
    expect(nodes.cluster(&["kill", "rack", "a"]), 0, "node 1 was killed\nnode 3 was killed\nnode 101 was killed\n");
    expect(nodes.cluster(&["logs", "101"]), 0, "node 101 | ");
    expect(nodes.cluster(&["start", "-n", "5"]), 1, "contains a cluster of 3 brokers: omit -n to start it");
    let started: Value = serde_json::from_str(&expect(nodes.cluster(&["start", "-o", "json"]), 0, "")).unwrap();
    assert_eq!(started["bootstrap_servers"].as_str().unwrap().split(',').count(), 3, "{started}");
    expect(nodes.gregor(&["config", "describe", "--broker", "3"]).output().unwrap(), 0, "num.partitions");
    expect(nodes.cluster(&["purge"]), 0, "deleted the cluster");
    assert!(!nodes.folder.exists() && TcpStream::connect(nodes.address()).is_err());
}

#[test]
fn test_command_survives_faults_of_cluster_commands() {
    let script = "gregor topic create orders -r 3; gregor cluster isolate leader of orders-0; gregor cluster heal
        gregor cluster kill leader of orders-0; echo one | gregor produce orders; gregor cluster pause all
        gregor cluster heal; gregor consume orders --from-beginning --exit; gregor cluster status";
    let (out, kept) = test_script(&[], script);
    let all = expect(out, 0, "all replicas are in sync\none\n");
    assert!(["was isolated", "was down", "was paused"].iter().all(|state| all.contains(state)), "{all}");
    assert_eq!(kept.path().read_dir().unwrap().count(), 0);
}

#[test]
fn verify_injects_and_ends_faults_of_network_and_of_all_nodes() {
    let script = "for fault in isolate 'kill all' rolling-restart; do
        gregor verify -p 1 --rate 100 --for 2s --every 200ms --fault \"$fault\"; done; gregor doctor --wait 60s";
    let all = expect(test_script(&[], script).0, 0, "healthy: 3 brokers");
    for line in [" (isolate)\n", "kill 1,2,3: ", "rolling-restart 1,2,3: "] {
        assert!(all.contains(line) && !all.contains(", 0 faults"), "{line} is not in:\n{all}");
    }
}

#[test]
fn control_api_refuses_foreign_sites_and_names_bad_fields() {
    let served = Served::start("1");
    for headers in ["Host: example.com", "Host: localhost\r\nOrigin: http://example.com", "Accept: */*"] {
        assert_eq!(served.call_with("POST /v1/nodes/1/kill", headers, "").0, 403, "{headers}");
    }
    for (call, body, field) in [
        ("POST /v1/faults", r#"{"api": "Produce", "action": "drop", "times": "x"}"#, "times"),
        ("POST /v1/faults", r#"{"api": "Produce", "topik": "a"}"#, "topik"),
        ("POST /v1/faults", r#"{"action": "drop"}"#, "api"),
        ("POST /v1/faults", "[", "body"),
        ("POST /v1/topics", r#"{"name": "a", "replication_factor": 2}"#, "replication_factor"),
        ("GET /v1/ready?lag=0", "", "lag"),
        ("GET /v1/ready?timeout_ms=-1", "", "timeout_ms"),
        ("POST /v1/nodes/leader/kill", "", "selector"),
        ("POST /v1/nodes/1/melt", "", "fault"),
    ] {
        let (status, response) = served.call_with(call, "Host: localhost", body);
        assert_eq!((status, response["field"].as_str()), (400, Some(field)), "{call} {body}: {response}");
    }
    let (status, response) = served.call_with("GET /v1/ready?topics=a&timeout_ms=1", "Host: localhost", "");
    assert_eq!((status, response["error"].as_str()), (504, Some("after 1ms, the topic a does not exist")));
    assert_eq!(served.call("GET /v1/cluster", "")["nodes"][0]["state"], "running");
}

#[test]
fn ready_waits_for_commits_and_reset_removes_everything_of_one_cluster_only() {
    let [served, other] = ["1", "1"].map(Served::start);
    for cluster in [&served, &other] {
        cluster.call("POST /v1/topics", r#"{"name": "orders"}"#);
    }
    served.call("POST /v1/faults", r#"{"api": "Produce", "action": "close", "when": "after"}"#);
    other.gregor("produce orders", "other\n");
    assert_eq!(served.call("GET /v1/faults/1", "")["fired"], 0);
    served.gregor("produce orders --transactional-id t", "one\ntwo\n");
    assert_eq!(served.call("GET /v1/requests?api=Produce", "")["requests"][0]["fault"], 1);
    let ready = "GET /v1/ready?groups=billing&lag=0";
    assert_eq!(served.gregor("consume orders --group billing --from-beginning -n 1", ""), "one\n");
    let (_, behind) = served.call_with(&format!("{ready}&timeout_ms=1"), "Host: localhost", "");
    assert_eq!(behind["error"], "after 1ms, the group billing has not committed offset 1 of orders-0");
    assert_eq!(served.gregor("consume orders --group billing -n 1", ""), "two\n");
    served.call(ready, "");

    served.call("POST /v1/nodes/all/kill", "");
    assert_eq!(served.call("POST /v1/reset", "")["faults"][0]["fired"], 1);
    assert_eq!(served.call("GET /v1/faults", "")["faults"], Value::Array(Vec::new()));
    assert_eq!(
        super::first_column(&served.gregor("topic list --internal", "")),
        ["TOPIC", "__consumer_offsets", "__transaction_state"]
    );
    assert_eq!(served.gregor("group list -o json", ""), "[]\n");
    assert_eq!(other.gregor("consume orders --from-beginning --exit", ""), "other\n");
}

#[test]
fn no_node_and_no_file_outlives_killed_supervisor() {
    let mut served = Served::start("1");
    served.call("POST /v1/nodes/1/pause", "");
    served.process.kill().unwrap();
    let pid: i32 = served.cluster["nodes"][0]["pid"].to_string().parse().unwrap();
    // In a Linux container, an orphan may stay a zombie, which still accepts signals.
    let is_gone = || match cfg!(target_os = "linux") {
        true => std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty(),
        false => test_kill_process(Pid::from_raw(pid).unwrap()).is_err(),
    };
    let cleaned = (0..3_000).any(|_| {
        std::thread::sleep(Duration::from_millis(20));
        is_gone() && !Path::new(served.text("directory")).exists()
    });
    assert!(cleaned, "{}", served.cluster);
}
