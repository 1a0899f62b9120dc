//! A node in a hostile process environment: its log, its file descriptors, its probes; and commands that read a pipe.

use super::Nodes;
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    process::{Child, Command, Stdio},
    time::Duration,
};

/// Turns a hang into a failure.
const PATIENCE: Duration = Duration::from_secs(30);

/// A process that ends with its test.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts the only node again after a shell command, with its log in a pipe, and waits until it is ready.
fn restart_after(nodes: &Nodes, shell: &str) -> Process {
    assert!(nodes.cluster(&["stop"]).status.success());
    let mut command = Command::new("sh");
    command
        .arg("-c")
        .arg(format!("{shell} && exec \"$0\" server -c server.properties"))
        .arg(env!("CARGO_BIN_EXE_gregor"));
    let mut node =
        Process(command.current_dir(nodes.folder.join("node-1")).stderr(Stdio::piped()).spawn().expect("sh"));
    let log = BufReader::new(node.0.stderr.as_mut().expect("a pipe"));
    assert!(log.lines().map_while(Result::ok).any(|line| line.contains("is ready")), "the node did not start");
    node
}

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

fn http_get(nodes: &Nodes, path: &str) -> String {
    let (mut stream, mut response) = (connect(nodes.base_port + 552), String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).expect("a request");
    stream.read_to_string(&mut response).expect("a response");
    response
}

#[test]
fn node_serves_when_its_log_pipe_is_full_or_closed() {
    let nodes = Nodes::start("log-pipe", 1);
    let mut node = restart_after(&nodes, "export GREGOR_LOG=broker=debug");
    // Each refused request is logged twice; a pipe holds 64 KiB.
    let send_bad_request = || {
        let mut stream = connect(nodes.base_port);
        stream.write_all(&[255; 4]).expect("a request");
        assert_eq!(stream.read(&mut [0]).expect("the node closes the connection"), 0);
    };
    (0..1_000).for_each(|_| send_bad_request());
    drop(node.0.stderr.take());
    nodes.ok("topic create orders");
    let metrics = http_get(&nodes, "/metrics");
    let dropped = metrics.lines().find_map(|line| line.strip_prefix("gregor_log_lines_dropped_total "));
    assert!(dropped.is_some_and(|count| count != "0"), "{dropped:?}");
}

#[test]
fn node_uses_its_hard_file_limit_and_refuses_connections_below_it() {
    let nodes = Nodes::start("descriptors", 1);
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
fn node_keeps_more_partitions_than_it_may_open_files() {
    let nodes = Nodes::start("many-files", 1);
    let node = restart_after(&nodes, "ulimit -n 128");
    nodes.ok("topic create orders -p 200");
    let mut producer = nodes.gregor(&["produce", "orders", "-K", ":"]).stdin(Stdio::piped()).spawn().expect("it runs");
    let input: String = (0..2_000).map(|key| format!("{key}:value\n")).collect();
    producer.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("it reads");
    assert!(producer.wait().expect("it ends").success());
    drop(node);
    let _node = restart_after(&nodes, "ulimit -n 128");
    assert_eq!(nodes.ok("consume orders --from-beginning --exit").lines().count(), 2_000);
}

#[test]
fn idle_http_connections_do_not_block_probes() {
    let nodes = Nodes::start("probes", 1);
    let _idle: Vec<_> = (0..100).map(|_| connect(nodes.base_port + 552)).collect();
    assert!(http_get(&nodes, "/livez").ends_with("ok\n"));
}

#[test]
fn node_starts_when_a_log_directory_or_its_meta_properties_is_unreadable() {
    let nodes = Nodes::start("meta", 1);
    // A symbolic link to itself is unreadable for root too.
    let unreadable = "mkdir second && ln -s meta.properties second/meta.properties && ln -s third third";
    let _node =
        restart_after(&nodes, &format!("{unreadable} && sed -i 's/^log.dirs=.*/&,second,third/' server.properties"));
    nodes.ok("topic create orders");
}

#[test]
fn produce_delivers_the_lines_before_a_bad_one() {
    let nodes = Nodes::start("bad-line", 1);
    nodes.ok("topic create orders");
    let mut command = nodes.gregor(&["produce", "orders", "-K", ":"]);
    let mut producer = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it runs");
    let input = "key:value\n".repeat(5_000) + "no separator\n";
    producer.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("it reads");
    assert!(!producer.wait().expect("it ends").success());
    assert_eq!(nodes.ok("consume orders --from-beginning --exit").lines().count(), 5_000);
}

#[test]
fn produce_reports_a_delivery_error_before_its_input_ends() {
    let nodes = Nodes::start("delivery", 1);
    nodes.ok("topic create orders --config cleanup.policy=compact");
    let mut command = nodes.gregor(&["produce", "orders"]);
    let mut producer = Process(command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs"));
    producer.0.stdin.as_mut().expect("a pipe").write_all(b"no key\n").expect("it reads");
    let (errors, (sender, first_line)) = (producer.0.stderr.take().expect("a pipe"), std::sync::mpsc::channel());
    std::thread::spawn(move || sender.send(BufReader::new(errors).lines().next()));
    let error = first_line.recv_timeout(PATIENCE).expect("a report").expect("a line").expect("text");
    assert!(error.starts_with("gregor: line 1: "), "{error}");
}
