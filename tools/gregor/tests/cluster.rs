//! Integration tests with real processes and sockets: leader failover under load, malformed requests, Kafka's tools and
//! metrics. They mostly wait. None may need `gregor-sim`, which `cargo test` does not build: those that do are in
//! `sim/program/tests/simulator/real_clusters.rs`.

#![allow(clippy::disallowed_methods, reason = "these tests use the real runtime")]

use collections::SortedSet;
use enemy::RequestFuzzer;
use fixture::{TestCluster, free_ports, without_waiting};
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    ops::Range,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

#[path = "cluster/administration.rs"]
mod administration;
#[cfg(target_os = "linux")]
#[path = "cluster/background_flush.rs"]
mod background_flush;
#[path = "cluster/binary.rs"]
mod binary;
#[path = "cluster/bit_flips.rs"]
mod bit_flips;
#[path = "cluster/diagnostics.rs"]
mod diagnostics;
#[allow(dead_code, reason = "shared with the fuzzer in fuzz/")]
#[path = "../../../base/protocol/tests/fuzz/enemy.rs"]
mod enemy;
#[path = "cluster/everyday.rs"]
mod everyday;
#[allow(dead_code, reason = "shared with the parser tests")]
#[path = "../../../base/protocol/tests/golden/files.rs"]
mod files;
#[path = "cluster/fixture.rs"]
mod fixture;
#[path = "cluster/flood.rs"]
mod flood;
#[path = "cluster/foreign_logs.rs"]
mod foreign_logs;
#[path = "cluster/getting_started.rs"]
mod getting_started;
#[path = "cluster/groups.rs"]
mod groups;
#[path = "cluster/hung_disk.rs"]
mod hung_disk;
#[path = "cluster/logs.rs"]
mod logs;
#[path = "cluster/mirroring.rs"]
mod mirroring;
#[allow(dead_code, reason = "shared with the parser tests")]
#[path = "../../../base/protocol/tests/fuzz/mutation.rs"]
mod mutation;
#[path = "cluster/one_machine.rs"]
mod one_machine;
#[path = "cluster/process.rs"]
mod process;
#[path = "cluster/replica_tools.rs"]
mod replica_tools;
#[path = "cluster/restores.rs"]
mod restores;
#[path = "cluster/schema_registry.rs"]
mod schema_registry;
#[path = "cluster/security.rs"]
mod security;
#[path = "cluster/share_groups.rs"]
mod share_groups;
#[path = "cluster/supervision.rs"]
mod supervision;
#[path = "cluster/terminal.rs"]
mod terminal;
#[path = "cluster/transactions.rs"]
mod transactions;
#[path = "cluster/verify_transactions.rs"]
mod verify_transactions;
#[path = "cluster/versions.rs"]
mod versions;

/// The number of malformed requests and batches that each attacker sends.
const REQUESTS_PER_ATTACKER: usize = 800;
const ATTACKERS: u64 = 4;
/// The number of connections that announce a large request and send only a few bytes of it.
const PARTIAL_REQUESTS: usize = 60;
/// The limit on a node's peak resident memory under attack, in KiB.
const RESIDENT_MAX_KIB: u64 = 200 << 10;

/// The range of the clusters' base ports. All their ports are below those that Linux gives to outgoing connections.
const BASE_PORTS: Range<u16> = 12_000..27_000;

fn gregor_path() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_gregor"))
}

impl TestCluster {
    fn start(name: &str, nodes: u16) -> Self {
        Self::start_with(name, nodes, &[])
    }

    fn start_with(name: &str, nodes: u16, extra: &[&str]) -> Self {
        // Some tests hold hundreds of connections, and a process of macOS starts with a limit of 256 open files.
        if cfg!(target_os = "macos") {
            runtime::descriptors::raise_limit().expect("the limit is raised");
        }
        let temporary = TempDir::with_prefix(format!("gregor-{name}-")).expect("the directory is created");
        let folder = temporary.path().to_owned();
        let started = Self { folder, base_port: free_ports(nodes), _temporary: Some(temporary) };
        let nodes = nodes.to_string();
        let port = started.base_port.to_string();
        // A test that needs the syncs overrides this.
        let no_sync = ["--override", "gregor.single.machine.sync.enable=false"];
        let out = started.cluster(&[&["start", "-n", &nodes, "--base-port", &port][..], &no_sync, extra].concat());
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
        started
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.base_port))
    }

    fn gregor(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_gregor"));
        command.args(arguments).env("GREGOR_BOOTSTRAP", format!("localhost:{}", self.base_port));
        // Beside a developer's own cluster in the repository, each change would name its cluster.
        command.current_dir(std::env::temp_dir());
        command
    }

    /// Returns the log of node 1, and its peak resident memory in KiB if it is still running.
    fn log_and_peak_rss(&self) -> (String, Option<u64>) {
        let folder = self.folder.join("node-1");
        let log = std::fs::read_to_string(folder.join("server.log")).unwrap_or_default();
        let pid = std::fs::read_to_string(folder.join("pid")).unwrap_or_default();
        let status = std::fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap_or_default();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        (log, peak.and_then(|line| line.split_whitespace().next()?.parse().ok()))
    }
}

fn first_column(table: &str) -> Vec<&str> {
    table.lines().filter_map(|line| line.split(' ').next()).collect()
}

#[test]
fn cluster_loses_no_acknowledged_records_when_leaders_are_killed() {
    let nodes = TestCluster::start("kills", 3);
    let dir = nodes.folder.to_string_lossy().into_owned();
    let verify = ["verify", "--dir", &dir, "--for", "6s", "--rate", "500", "-o", "json"];
    let out = nodes.gregor(&verify).args(["--fault", "kill", "--every", "2s"]).output().expect("the binary runs");
    let output = String::from_utf8_lossy(&out.stdout);
    assert!(out.status.success(), "{output}{}", String::from_utf8_lossy(&out.stderr));
    let report: serde_json::Value = serde_json::from_str(&output).expect("the report is JSON");
    let count = |field: &str| report[field].as_u64().unwrap_or_else(|| panic!("{field}: {output}"));
    assert!(count("faults_injected") > 0 && count("acknowledged") > 0, "{output}");
    assert_eq!(count("lost") + count("duplicated") + count("reordered"), 0, "{output}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs procfs")]
fn node_bounds_memory_and_serves_clients_under_malformed_requests() {
    let nodes = TestCluster::start("enemies", 1);
    let created = nodes.gregor(&["topic", "create", "orders"]).output().expect("the binary runs");
    assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    let partial_requests: Vec<TcpStream> =
        (0..PARTIAL_REQUESTS).map(|at| send_partial_request(nodes.address(), at)).collect();
    let verify = ["verify", "-r", "1", "--for", "5s", "--rate", "300", "-o", "json"];
    let client = nodes.gregor(&verify).stdout(Stdio::piped()).spawn().expect("the binary runs");
    let address = nodes.address();
    std::thread::scope(|scope| {
        for seed in 0..ATTACKERS {
            scope.spawn(move || attack(address, seed));
        }
    });
    let client = client.wait_with_output().expect("the process exits");
    let report = String::from_utf8_lossy(&client.stdout);
    assert!(client.status.success(), "{report}");
    drop(partial_requests);
    let (log, peak_kib) = nodes.log_and_peak_rss();
    assert!(!log.contains("panicked"), "{log}");
    let peak_kib = peak_kib.expect("the node is running");
    println!("peak resident memory: {peak_kib} KiB");
    assert!(peak_kib < RESIDENT_MAX_KIB, "peak resident memory: {peak_kib} KiB");
}

/// Runs one of Kafka's tools against the cluster. Returns its stdout and stderr, and whether it succeeded.
fn run_tool(nodes: &TestCluster, name: &str, arguments: &[&str], input: &str) -> (String, bool) {
    let mut command = Command::new(nodes.folder.join("bin").join(name));
    command.args(["--bootstrap-server", &format!("localhost:{}", nodes.base_port)]).args(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the tool runs");
    child.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).expect("the input is written");
    let out = child.wait_with_output().expect("the tool exits");
    let output = String::from_utf8_lossy(&out.stdout).into_owned() + &String::from_utf8_lossy(&out.stderr);
    (output, out.status.success())
}

#[test]
fn kafka_tools_work_on_cluster_with_dedicated_controllers() {
    let nodes = TestCluster::start_with("scripts", 2, &["--controllers", "3", "-o", "json"]);
    let bin = nodes.folder.join("bin");
    assert!(nodes.gregor(&["install-tools", &bin.to_string_lossy()]).status().expect("the binary runs").success());
    let run = |name: &str, line: &str, input: &str| {
        let arguments: Vec<&str> = line.split_whitespace().collect();
        run_tool(&nodes, name, &arguments, input)
    };
    let create = "--create --topic orders --replica-assignment 2:1,1:2 --config retention.ms=1000000";
    assert_eq!(run("kafka-topics.sh", create, ""), ("Created topic orders.\n".to_owned(), true));
    let (again, ok) = run("kafka-topics.sh", create, "");
    assert_eq!((again.as_str(), ok), ("Error while executing topic command : Topic 'orders' already exists.\n", false));
    assert!(run("kafka-topics.sh", &format!("{create} --if-not-exists"), "").1);
    let (described, _) = run("kafka-topics.sh", "--describe --topic or.*", "");
    let heading = described.lines().next().expect("the output is not empty");
    assert!(heading.starts_with("Topic: orders\tTopicId: "), "{described}");
    assert!(
        heading.ends_with(
            "\tPartitionCount: 2\tReplicationFactor: 2\tConfigs: min.insync.replicas=1,retention.ms=1000000"
        ),
        "{described}"
    );
    assert!(
        described.contains("\n\tTopic: orders\tPartition: 0\tLeader: 2\tReplicas: 2,1\tIsr: 2,1\tElr: "),
        "{described}"
    );
    let keyed = "--topic orders --property parse.key=true --property key.separator=: --compression-codec";
    assert_eq!(run("kafka-console-producer.sh", keyed, "k:a\nk:b\nk:c\n"), (String::new(), true));
    let (error, ok) = run("kafka-console-producer.sh", keyed, "nothing\n");
    assert_eq!((error.as_str(), ok), ("No key separator found on line number 1: 'nothing'\n", false));
    let all = "--topic orders --from-beginning --max-messages 3 --property print.key=true --property print.offset=true";
    let (read, _) = run("kafka-console-consumer.sh", all, "");
    assert_eq!(read, "Offset:0\tk\ta\nOffset:1\tk\tb\nOffset:2\tk\tc\nProcessed a total of 3 messages\n");
    let in_group = "--topic orders --group readers --from-beginning --property print.offset=true --max-messages";
    let (read, _) = run("kafka-console-consumer.sh", &format!("{in_group} 2"), "");
    assert_eq!(read, "Offset:0\ta\nOffset:1\tb\nProcessed a total of 2 messages\n");
    let (read, _) = run("kafka-console-consumer.sh", &format!("{in_group} 1"), "");
    assert_eq!(read, "Offset:2\tc\nProcessed a total of 1 messages\n");
    let (ends, _) = run("kafka-get-offsets.sh", "--topic orders", "");
    let ends: SortedSet<&str> = ends.lines().filter_map(|line| line.rsplit_once(':')).map(|(_, end)| end).collect();
    assert_eq!(ends, SortedSet::from(["0", "3"]));
    let set = "--alter --topic orders --add-config cleanup.policy=[compact,delete] --delete-config retention.ms";
    assert_eq!(run("kafka-configs.sh", set, ""), ("Completed updating config for topic orders.\n".to_owned(), true));
    let expected = "Dynamic configs for topic orders are:\n  cleanup.policy=compact,delete sensitive=false \
                    synonyms={DYNAMIC_TOPIC_CONFIG:cleanup.policy=compact,delete, DEFAULT_CONFIG:log.cleanup.policy=delete}\n";
    assert_eq!(run("kafka-configs.sh", "--describe --entity-type topics --entity-name orders", "").0, expected);
    assert_configs_of_other_entities(&|arguments| run("kafka-configs.sh", arguments, ""));
    let rolled = nodes.cluster(&["rolling-restart"]);
    let output = String::from_utf8_lossy(&rolled.stdout);
    assert!(rolled.status.success() && output.starts_with("node 101 is running"), "{output}");
    assert!(run("kafka-topics.sh", "--delete --topic orders", "").1);
    // The internal topic with the group's committed offsets remains.
    assert_eq!(run("kafka-topics.sh", "--list", ""), ("__consumer_offsets\n".to_owned(), true));
}

/// Produces lines to the topic `orders`, and returns the producer's stderr.
fn write_lines(nodes: &TestCluster, lines: &str) -> String {
    let mut command = nodes.gregor(&["produce", "orders"]);
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs");
    child.stdin.take().expect("stdin is piped").write_all(lines.as_bytes()).expect("the input is written");
    without_waiting(&child.wait_with_output().expect("the process exits").stderr)
}

/// Returns the metric names in a file of the folder `packaging`.
fn metrics_in(file: &str) -> SortedSet<String> {
    let path = format!("{}/../../packaging/{file}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).expect("the file is readable");
    let words = text.split(|symbol: char| !symbol.is_ascii_alphanumeric() && symbol != '_').map(String::from);
    words.filter(|word| ["kafka_", "gregor_", "process_"].iter().any(|prefix| word.starts_with(prefix))).collect()
}

fn http_get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node accepts the connection");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").expect("the request is sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("the response is read");
    response
}

#[test]
fn node_serves_health_checks_and_all_metrics_of_dashboard_and_alerts() {
    let nodes = TestCluster::start("health", 1);
    let created = nodes.gregor(&["topic", "create", "orders"]).output().expect("the binary runs");
    assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    // Topic creation only shows that the controller has the topic. An acknowledged write shows that the broker leads
    // it.
    assert_eq!(write_lines(&nodes, "hello\n"), "");
    nodes.ok("group reset-offsets billing --topic orders --to-earliest --execute");
    let port = nodes.base_port + 552;
    assert!(http_get(port, "/livez").starts_with("HTTP/1.1 200 OK"));
    assert!(http_get(port, "/readyz").starts_with("HTTP/1.1 200 OK"));
    assert!(http_get(port, "/nothing").starts_with("HTTP/1.1 404"));
    assert!(!nodes.gregor(&["topic", "create", "orders"]).output().expect("the binary runs").status.success());
    let scrape = http_get(port, "/metrics?name[]=ignored");
    let has_series = |prefix: &str| scrape.lines().any(|line| line.starts_with(prefix));
    for file in ["grafana/gregor.json", "prometheus/alerts.yml"] {
        let metrics = metrics_in(file);
        assert!(metrics.len() > 10, "{metrics:?}");
        for metric in metrics {
            // Only a TLS listener has a certificate, and only a damaged replica has damaged offsets.
            let may_be_empty = metric.starts_with("gregor_tls_") || metric == "gregor_log_damaged_offsets";
            let is_declared = may_be_empty && has_series(&format!("# TYPE {metric} "));
            let exists = is_declared || has_series(&format!("{metric} ")) || has_series(&format!("{metric}{{"));
            assert!(exists, "{metric} of {file} is not in the scrape");
        }
    }
    for series in [
        r#"_errors_total{server="broker",request="CreateTopics",error="TOPIC_ALREADY_EXISTS"} 1"#,
        r#"kafka_consumergroup_lag_sum{consumergroup="billing",topic="orders"} 1"#,
        r#"gregor_feature_level{feature="metadata.version"} "#,
        r#"gregor_request_duration_seconds_count{server="controller",request="BrokerHeartbeat"} "#,
    ] {
        assert!(scrape.contains(series), "{series} is not in {scrape}");
    }
    let syncs: Vec<&str> = scrape.lines().filter(|line| line.contains("fsync_duration_seconds_count")).collect();
    assert!(matches!(syncs[..], [only] if !only.ends_with(" 0")), "{syncs:?}");
    assert!(scrape.contains("kafka_server_brokertopicmetrics_messagesin_total{topic=\"orders\"} 1"));
}

/// Opens a connection that announces a request of 100 MiB and sends only a few bytes of it.
fn send_partial_request(address: SocketAddr, at: usize) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("the node accepts the connection");
    stream.write_all(&(100i32 << 20).to_be_bytes()).expect("the length is sent");
    stream.write_all(&vec![0; 64 * at]).expect("the partial body is sent");
    stream
}

/// Sends malformed requests, reconnecting as needed.
fn attack(address: SocketAddr, seed: u64) {
    let mut enemy = RequestFuzzer::new(seed);
    let mut stream = None;
    for case in 0..REQUESTS_PER_ATTACKER {
        let frame = enemy.next();
        let open = stream.take().map_or_else(|| TcpStream::connect(address), Ok);
        let Ok(mut open) = open else { continue };
        open.set_read_timeout(Some(Duration::from_millis(20))).expect("the timeout is set");
        let sent = open.write_all(&frame);
        // Any outcome is acceptable: a response, a closed connection, or a timeout for a delayed request.
        let closed = matches!(open.read(&mut [0; 4_096]), Ok(0));
        if sent.is_ok() && !closed && case % 20 != 0 {
            stream = Some(open);
        }
    }
}

/// Asserts that `kafka-configs` alters and describes groups and client metrics subscriptions, and finds no quotas.
fn assert_configs_of_other_entities(configs: &dyn Fn(&str) -> (String, bool)) {
    for (entity_type, config, source) in [
        ("groups", "consumer.session.timeout.ms=50000", "DYNAMIC_GROUP_CONFIG"),
        ("client-metrics", "interval.ms=1000", "DYNAMIC_CLIENT_METRICS_CONFIG"),
    ] {
        assert!(configs(&format!("--alter --entity-type {entity_type} --entity-name tuned --add-config {config}")).1);
        let describe = format!("--describe --entity-type {entity_type}");
        // The broker may apply the change after it has responded.
        let is_described = (0..50).any(|_| configs(&describe).0.contains(&format!("{source}:{config}")));
        assert!(is_described, "{:?}", configs(&describe));
    }
    for entity in ["--entity-type users", "--user alice", "--entity-type clients"] {
        assert_eq!(configs(&format!("--describe {entity}")), (String::new(), true));
    }
}
