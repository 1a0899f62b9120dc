//! Process-level tests: blocked log output, file descriptor limits, health probes, signals, memory use, and piped
//! producer input.

use super::{
    TestCluster,
    flood::send_request,
    security::{ok, shell, wait_for},
    write_lines,
};
use protocol::{
    compression::Compression,
    frame::encode_request,
    ids::{ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::{
        FetchRequest, ProduceRequest,
        fetch_request::{FetchPartition, FetchTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
        topic_name,
    },
    record_batch::BatchBuilder,
};
use rustix::process::{Pid, Signal, getsid, kill_process};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};

/// The timeout that turns a hang into a test failure.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A child process that is killed on drop.
pub struct Process(pub Child);

impl Process {
    /// Returns the number after `key` in one of the process's procfs files.
    fn statistic(&self, file: &str, key: &str) -> u64 {
        let text = std::fs::read_to_string(format!("/proc/{}/{file}", self.0.id())).expect("the process is running");
        let value = text.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next());
        value.expect("the key is present").parse().expect("the value is a number")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the lines of a pipe until it is closed. Panics if no line arrives within [`TIMEOUT`].
pub fn lines_of(pipe: impl Read + Send + 'static) -> impl Iterator<Item = String> {
    let (sender, lines) = mpsc::channel::<String>();
    std::thread::spawn(move || {
        BufReader::new(pipe).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    std::iter::from_fn(move || match lines.recv_timeout(TIMEOUT) {
        Ok(line) => Some(line),
        Err(RecvTimeoutError::Disconnected) => None,
        Err(RecvTimeoutError::Timeout) => panic!("the process neither wrote a line nor exited"),
    })
}

/// Stops the single node, runs a shell command, and starts the node in that shell with its log piped.
fn spawn_after(nodes: &TestCluster, shell: &str) -> Process {
    assert!(nodes.cluster(&["stop"]).status.success());
    let mut command = Command::new("sh");
    command
        .arg("-c")
        .arg(format!("{shell} && exec \"$0\" server -c server.properties"))
        .arg(env!("CARGO_BIN_EXE_gregor"));
    Process(command.current_dir(nodes.folder.join("node-1")).stderr(Stdio::piped()).spawn().expect("sh"))
}

/// Like [`spawn_after`], but waits until the node is ready.
pub fn restart_after(nodes: &TestCluster, shell: &str) -> Process {
    let mut node = spawn_after(nodes, shell);
    let log = BufReader::new(node.0.stderr.as_mut().expect("stderr is piped"));
    assert!(log.lines().map_while(Result::ok).any(|line| line.contains("is ready")), "the node did not start");
    node
}

pub fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("the node accepts the connection");
    stream.set_read_timeout(Some(TIMEOUT)).expect("the timeout is set");
    stream
}

fn http_get(nodes: &TestCluster, path: &str) -> String {
    let mut stream = connect(nodes.base_port + 552);
    let mut response = String::new();
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).expect("the request is sent");
    stream.read_to_string(&mut response).expect("the response is read");
    response
}

#[test]
fn node_serves_when_log_pipe_is_full_or_closed() {
    let nodes = TestCluster::start("log-pipe", 1);
    let mut node = restart_after(&nodes, "export GREGOR_LOG=gregor_socket_server=debug");
    // Each rejected request is logged twice, which fills the pipe's 64 KiB buffer.
    let send_bad_request = || {
        let mut stream = connect(nodes.base_port);
        stream.write_all(&[255; 4]).expect("the request is sent");
        assert_eq!(stream.read(&mut [0]).expect("the node closes the connection"), 0);
    };
    (0..1_000).for_each(|_| send_bad_request());
    drop(node.0.stderr.take());
    assert_serves_and_drops_log_lines(&nodes);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn node_serves_when_log_output_disk_is_full() {
    let nodes = TestCluster::start("log-disk", 1);
    let mut node = spawn_after(&nodes, "exec >/dev/full 2>&1");
    let is_ready = || {
        TcpStream::connect(("127.0.0.1", nodes.base_port + 552)).is_ok()
            && http_get(&nodes, "/readyz").ends_with("ok\n")
    };
    let pause = Duration::from_millis(20);
    let mut waited = Duration::ZERO;
    while !is_ready() {
        assert_eq!(node.0.try_wait().expect("the status is available"), None, "the node exited");
        assert!(waited < TIMEOUT, "the node did not start");
        std::thread::sleep(pause);
        waited += pause;
    }
    assert_serves_and_drops_log_lines(&nodes);
}

fn assert_serves_and_drops_log_lines(nodes: &TestCluster) {
    nodes.ok("topic create orders");
    let metrics = http_get(nodes, "/metrics");
    let dropped = metrics.lines().find_map(|line| line.strip_prefix("gregor_log_lines_dropped_total "));
    assert!(dropped.is_some_and(|count| count != "0"), "{dropped:?}");
}

#[test]
fn nodes_log_no_raft_errors_on_graceful_shutdown() {
    for count in [1, 3] {
        let nodes = TestCluster::start("quiet-shutdown", count);
        // The active controller stops at least once, while its successor sends it entries.
        if count > 1 {
            assert!(nodes.cluster(&["rolling-restart"]).status.success());
        }
        assert!(nodes.cluster(&["stop"]).status.success());
        for id in 1..=count {
            let log = std::fs::read_to_string(nodes.folder.join(format!("node-{id}/server.log")))
                .expect("the log is readable");
            assert!(!log.contains("ERROR") && !log.contains("Raft has stopped"), "node {id} of {count}: {log}");
        }
    }
}

#[test]
fn node_raises_file_limit_and_caps_connections_below_it() {
    let nodes = TestCluster::start("descriptors", 1);
    let _node = restart_after(&nodes, "ulimit -Sn 64 && ulimit -Hn 256");
    let served = || {
        let mut stream = connect(nodes.base_port);
        // ApiVersions v0.
        stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255]).ok()?;
        stream.read_exact(&mut [0; 4]).ok().map(|()| stream)
    };
    let open: Vec<_> = std::iter::from_fn(served).collect();
    assert!((150..224).contains(&open.len()), "{} connections", open.len());
    assert!(http_get(&nodes, "/readyz").ends_with("ok\n"));
}

#[test]
fn node_hosts_more_partitions_than_open_file_limit() {
    let nodes = TestCluster::start("many-files", 1);
    let node = restart_after(&nodes, "ulimit -n 128");
    nodes.ok("topic create orders -p 200");
    let mut producer =
        nodes.gregor(&["produce", "orders", "-K", ":"]).stdin(Stdio::piped()).spawn().expect("the producer starts");
    let input: String = (0..2_000).map(|key| format!("{key}:value\n")).collect();
    producer.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).expect("the input is written");
    assert!(producer.wait().expect("the producer exits").success());
    drop(node);
    let _node = restart_after(&nodes, "ulimit -n 128");
    assert_eq!(nodes.ok("consume orders --from-beginning --exit").lines().count(), 2_000);
}

#[test]
fn cluster_stop_finds_nodes_when_dir_path_is_not_canonical() {
    let nodes = TestCluster::start("other-path", 1);
    let stopped = nodes.ok(&format!("cluster --dir {}/node-1/.. stop", nodes.folder.display()));
    assert_eq!(stopped, "node 1 stopped\n");
}

#[test]
fn node_of_local_cluster_has_no_terminal_and_survives_hangup() {
    let nodes = TestCluster::start("no-terminal", 1);
    let pid = std::fs::read_to_string(nodes.folder.join("node-1/pid")).expect("the node has started");
    let pid = Pid::from_raw(pid.trim().parse().expect("it is a number")).expect("it is not 0");
    assert_eq!(getsid(Some(pid)), Ok(pid));

    kill_process(pid, Signal::HUP).expect("the node is running");
    nodes.ok("topic create orders");
}

/// Runs a script when it is dropped, so also after a failed assertion.
struct Cleanup(Command);

impl Drop for Cleanup {
    fn drop(&mut self) {
        let _ = self.0.output();
    }
}

#[test]
fn kafka_scripts_start_and_stop_daemon_through_their_links() {
    let nodes = TestCluster::start("daemon", 1);
    assert!(nodes.cluster(&["stop"]).status.success());
    ok(&nodes, "gregor install-tools bin");
    // The script stops every node on the host that has this id.
    let id = 1_000_000 + std::process::id();
    let listeners = format!("PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{}", nodes.base_port, nodes.base_port + 1);
    let roles = "process.roles=broker,controller\ncontroller.listener.names=CONTROLLER";
    let properties = format!("{roles}\nnode.id={id}\nlisteners={listeners}\nlog.dirs=data\ngregor.http.listener=\n");
    std::fs::write(nodes.folder.join("daemon.properties"), properties).expect("the file is written");
    ok(&nodes, "gregor storage format -t AAAAAAAAAAAAAAAAAAAAAQ -c daemon.properties");

    let stop = format!("bin/kafka-server-stop.sh --node-id {id}");
    let _cleanup = Cleanup(shell(&nodes, &stop));
    ok(&nodes, "LOG_DIR=logs bin/kafka-server-start.sh -daemon daemon.properties");
    wait_for(&nodes, "cat logs/kafkaServer.out", "is ready");
    ok(&nodes, &stop);
    wait_for(&nodes, &format!("{stop} || true"), "No kafka server");
}

#[test]
fn idle_http_connections_do_not_block_probes() {
    let nodes = TestCluster::start("probes", 1);
    let _idle: Vec<_> = (0..100).map(|_| connect(nodes.base_port + 552)).collect();
    assert!(http_get(&nodes, "/livez").ends_with("ok\n"));
}

#[test]
fn node_starts_when_log_directory_or_meta_properties_is_unreadable() {
    let nodes = TestCluster::start("meta", 1);
    // A symbolic link to itself is unreadable for root too.
    let unreadable = "mkdir second && ln -s meta.properties second/meta.properties && ln -s third third";
    let _node = restart_after(
        &nodes,
        &format!("{unreadable} && sed -i.old 's/^log.dirs=.*/&,second,third/' server.properties"),
    );
    nodes.ok("topic create orders");
}

#[test]
fn produce_delivers_lines_before_invalid_line() {
    let nodes = TestCluster::start("bad-line", 1);
    nodes.ok("topic create orders");
    let mut command = nodes.gregor(&["produce", "orders", "-K", ":"]);
    let mut producer = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the producer starts");
    let input = "key:value\n".repeat(5_000) + "no separator\n";
    producer.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).expect("the input is written");
    assert!(!producer.wait().expect("the producer exits").success());
    assert_eq!(nodes.ok("consume orders --from-beginning --exit").lines().count(), 5_000);
}

#[test]
fn produce_writes_tombstones_and_copies_what_consume_prints_as_json() {
    let nodes = TestCluster::start("round-trip", 1);
    let records = |topic: &str| nodes.ok(&format!("consume {topic} --from-beginning --exit -o json"));
    for topic in ["orders", "copy"] {
        nodes.ok(&format!("topic create {topic} -p 1"));
    }
    nodes.produce("orders -K : -Z", "\u{feff}a:1\r\n\r\na:\r\n\r\n");
    nodes.produce("orders -k b --tombstone --transactional-id once", "\n");
    let binary = r#"{"key_base64": "/wo=", "value_base64": "AAr+", "headers_base64": [["h", "/w=="], ["h", null]]}"#;
    nodes.produce("orders --input-format json", binary);

    let original = records("orders");
    let expected = [r#""key":"a","value":"1""#, r#""key":"a","value":null"#, r#""key":"b","value":null"#, r#""AAr+""#];
    assert_eq!(original.lines().count(), expected.len(), "{original}");
    assert!(original.lines().zip(expected).all(|(line, part)| line.contains(part)), "{original}");

    nodes.produce("copy --input-format json", &original);
    let from_timestamp = |line: &str| line.split_once("timestamp").expect("a record has one").1.to_owned();
    let [copied, original] = [records("copy"), original].map(|all| Vec::from_iter(all.lines().map(from_timestamp)));
    assert_eq!(copied, original);
}

#[test]
fn produce_reports_delivery_error_before_end_of_input() {
    let nodes = TestCluster::start("delivery", 1);
    nodes.ok("topic create orders --config cleanup.policy=compact");
    let mut command = nodes.gregor(&["produce", "orders"]);
    let mut producer =
        Process(command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the producer starts"));
    producer.0.stdin.as_mut().expect("stdin is piped").write_all(b"no key\n").expect("the input is written");
    let error =
        lines_of(producer.0.stderr.take().expect("stderr is piped")).next().expect("the producer prints an error");
    assert!(error.starts_with("gregor: line 1: ") && error.ends_with("may be in a later line"), "{error}");
}

/// Starts the console producer on the topic `orders`, with stdin and stderr piped.
fn console_producer(nodes: &TestCluster, arguments: &[&str]) -> Process {
    let server = nodes.address().to_string();
    let mut command = nodes.gregor(&["--bootstrap-server", &server, "--topic", "orders"]);
    command.arg0("kafka-console-producer").args(arguments);
    Process(command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the producer starts"))
}

#[test]
fn console_producer_delivers_lines_before_invalid_line() {
    let nodes = TestCluster::start("console-bad-line", 1);
    nodes.ok("topic create orders");
    let mut producer = console_producer(&nodes, &["--property", "parse.key=true"]);
    let input = "key\tvalue\n".repeat(5_000) + "no separator\n";
    producer.0.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).expect("the input is written");
    assert!(!producer.0.wait().expect("the producer exits").success());
    assert_eq!(nodes.ok("consume orders --from-beginning --exit").lines().count(), 5_000);
}

#[test]
fn console_producer_reports_delivery_error_before_end_of_input() {
    let nodes = TestCluster::start("console-delivery", 1);
    nodes.ok("topic create orders --config cleanup.policy=compact");
    let mut producer = console_producer(&nodes, &[]);
    producer.0.stdin.as_mut().expect("stdin is piped").write_all(b"no key\n").expect("the input is written");
    let mut errors = lines_of(producer.0.stderr.take().expect("stderr is piped"));
    assert!(errors.any(|line| line.starts_with("Error when sending message to topic orders")));
}

/// Restarts the single node so that log recovery never finishes: its checkpoint is a FIFO, whose open blocks without a
/// writer.
fn stuck_in_recovery(nodes: &TestCluster) -> (Process, impl Iterator<Item = String> + use<>) {
    let checkpoint = "data/recovery-point-offset-checkpoint";
    let shell = format!("rm -f {checkpoint} && mkfifo {checkpoint} && export GREGOR_LOG=gregor_controller=info");
    let mut node = spawn_after(nodes, &shell);
    let mut log = lines_of(node.0.stderr.take().expect("stderr is piped"));
    assert!(log.any(|line| line.contains("controller started")), "the node did not start");
    (node, log)
}

#[test]
fn node_is_live_and_not_ready_during_log_recovery() {
    let nodes = TestCluster::start("recovery-probes", 1);
    let _node = stuck_in_recovery(&nodes);
    assert!(http_get(&nodes, "/livez").ends_with("ok\n"));
    let readiness = http_get(&nodes, "/readyz");
    assert!(readiness.contains(" 503 ") && readiness.contains("recovering its logs"), "{readiness}");
}

#[test]
fn node_handles_sigterm_during_log_recovery() {
    let nodes = TestCluster::start("recovery-signal", 1);
    let (mut node, log) = stuck_in_recovery(&nodes);
    kill_process(Pid::from_child(&node.0), Signal::TERM).expect("the node is running");
    let rest: Vec<String> = log.collect();
    // An exit code shows that a handler ran. PID 1 of a container receives only the signals that it handles.
    assert_eq!(node.0.wait().expect("the node exits").code(), Some(0), "{rest:?}");
}

/// Produces one record of this size to partition 0, and returns the error code.
fn produce_bytes(stream: &mut TcpStream, topic: &str, bytes: usize) -> i16 {
    let mut builder = BatchBuilder::new(Compression::None);
    let value = vec![b'x'; bytes];
    builder.push(WallMillis(runtime::time::wall_now()), None, Some(value.as_slice()), &[]);
    let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
    let partition = PartitionProduceData::default().with_index(0).with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(1).with_timeout_ms(10_000).with_topic_data(vec![topic]);
    send_request(stream, "test", 9, &request).expect("the node responds").responses[0].partition_responses[0].error_code
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs procfs")]
fn delayed_fetch_does_not_reread_backlog_on_each_append() {
    const BACKLOG_BYTES: usize = 500_000;
    let nodes = TestCluster::start("min-bytes", 1);
    nodes.ok("topic create orders");
    assert_eq!(write_lines(&nodes, "waits for the leader\n"), "");
    assert_eq!(produce_bytes(&mut connect(nodes.base_port), "orders", BACKLOG_BYTES), 0);
    // Restart, because a broker does not read and verify batches that it has just written.
    let node = restart_after(&nodes, "true");
    assert_eq!(write_lines(&nodes, "waits for the leader\n"), "");
    let mut consumer = connect(nodes.base_port);
    let mut producer = connect(nodes.base_port);
    let partition = FetchPartition::default().with_partition(0).with_partition_max_bytes(4 << 20);
    let topic = FetchTopic::default().with_topic(topic_name("orders")).with_partitions(vec![partition]);
    let fetch = FetchRequest::default()
        .with_max_wait_ms(60_000)
        .with_min_bytes(2 * BACKLOG_BYTES as i32)
        .with_max_bytes(4 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let read_before = node.statistic("io", "rchar:");
    consumer
        .write_all(&encode_request(1, None, 12, &fetch).expect("the request encodes"))
        .expect("the request is sent");
    for bytes in std::iter::repeat_n(1, 200).chain([BACKLOG_BYTES]) {
        assert_eq!(produce_bytes(&mut producer, "orders", bytes), 0);
    }
    let mut length = [0; 4];
    consumer.read_exact(&mut length).expect("the node responds");
    assert!(u32::from_be_bytes(length) as usize > 2 * BACKLOG_BYTES);
    let read_bytes = node.statistic("io", "rchar:") - read_before;
    assert!(read_bytes < 20 * BACKLOG_BYTES as u64, "the broker read {read_bytes} bytes");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs procfs")]
fn idle_node_uses_less_than_16_mib_of_anonymous_memory() {
    let nodes = TestCluster::start("idle-memory", 1);
    let resident_kib = restart_after(&nodes, "true").statistic("status", "RssAnon:");
    assert!(resident_kib < 16 << 10, "{resident_kib} KiB");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs procfs")]
fn connection_releases_read_buffer_when_idle() {
    const CONNECTIONS: u64 = 300;
    let nodes = TestCluster::start("idle-buffers", 1);
    let node = restart_after(&nodes, "true");
    // With an unknown topic, the broker would make each connection wait for the topic to appear.
    nodes.ok("topic create orders");
    // Two requests fill most of the 64 KiB read buffer. Each is too small to get a dedicated buffer.
    let used_connection = || {
        let mut stream = connect(nodes.base_port);
        for _ in 0..2 {
            assert_eq!(produce_bytes(&mut stream, "orders", 30_000), 0);
        }
        stream
    };
    let _first = used_connection();
    let before_kib = node.statistic("status", "RssAnon:");
    let _idle: Vec<TcpStream> = (0..CONNECTIONS).map(|_| used_connection()).collect();
    let each_kib = node.statistic("status", "RssAnon:").saturating_sub(before_kib) / CONNECTIONS;
    assert!(each_kib < 24, "{each_kib} KiB for each idle connection");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs procfs")]
fn kafka_server_start_restarts_after_full_disk_when_binary_is_deleted() {
    let nodes = TestCluster::start("full-disk", 1);
    assert!(nodes.cluster(&["stop"]).status.success());
    let folder = nodes.folder.join("node-1");
    let data = folder.join("data");
    let saved = folder.join("kept");
    std::fs::rename(&data, &saved).expect("the directory is renamed");
    // procfs has no free space.
    std::os::unix::fs::symlink("/proc", &data).expect("the link is created");
    // A hard link must be on the file system of its target.
    let links = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("the directory is created");
    let program = links.path().join("gregor-deleted");
    std::fs::hard_link(env!("CARGO_BIN_EXE_gregor"), &program).expect("the link is created");
    // The node must not wait for space in a second directory that has failed.
    std::os::unix::fs::symlink("dead", folder.join("dead")).expect("the link is created");
    let mut command = Command::new(&program);
    command.arg0("kafka-server-start").args(["server.properties", "--override", "log.dirs=data,dead"]);
    command.current_dir(&folder);
    let mut node = Process(command.stderr(Stdio::piped()).spawn().expect("the node starts"));
    std::fs::remove_file(&program).expect("the link is removed");
    let mut log = lines_of(node.0.stderr.take().expect("stderr is piped"));
    assert!(log.any(|line| line.contains("is full")), "the node did not wait for space");
    std::fs::remove_file(&data).expect("the link is removed");
    std::fs::rename(&saved, &data).expect("the directory is renamed");
    assert!(log.any(|line| line.contains("is ready")), "the node did not restart");
}
