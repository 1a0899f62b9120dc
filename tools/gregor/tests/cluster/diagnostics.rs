//! What the commands say, and how they exit, when the cluster is missing or broken or the user makes a mistake.

use super::{TestCluster, free_ports, process::Process, without_waiting};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    path::Path,
    process::{Command, Stdio},
};

const NO_QUORUM: &str = "the controller quorum has no majority, because nodes 1,2 are down: run `gregor cluster start`";

/// A finished command.
#[derive(Debug)]
struct Outcome {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl Outcome {
    /// Asserts the exit code and how the output starts.
    #[track_caller]
    fn prints(self, code: i32, start: &str) -> Self {
        assert!(self.code == Some(code) && self.stdout.starts_with(start), "{start}: {self:#?}");
        self
    }

    /// Asserts the exit code, and that the only error starts with `message`.
    #[track_caller]
    fn fails(self, code: i32, message: &str) -> Self {
        let errors = without_waiting(self.stderr.as_bytes());
        let is_expected = errors.lines().count() == 1 && errors.starts_with(&format!("gregor: {message}"));
        assert!(self.code == Some(code) && is_expected, "{message}: {self:#?}");
        self
    }

    #[track_caller]
    fn json(&self, code: i32) -> Value {
        assert_eq!(self.code, Some(code), "{self:#?}");
        serde_json::from_str(&self.stdout).expect("the output is JSON")
    }
}

/// Returns the command of a user who has selected no cluster, and whose local cluster is in `folder`.
fn command(folder: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_gregor"));
    for variable in ["GREGOR_BOOTSTRAP", "KAFKA_BOOTSTRAP_SERVERS", "GREGOR_COMMAND_CONFIG"] {
        command.env_remove(variable);
    }
    command.args(line.split(' ')).env("GREGOR_CLUSTER_DIR", folder).env("XDG_CONFIG_HOME", folder);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs a command with two lines of input.
fn finish(command: &mut Command) -> Outcome {
    let mut child = command.spawn().expect("the binary runs");
    // The command may exit without reading.
    child.stdin.take().expect("stdin is piped").write_all(b"a\nb\n").ok();
    let out = child.wait_with_output().expect("the process exits");
    let [stdout, stderr] = [out.stdout, out.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Outcome { code: out.status.code(), stdout, stderr }
}

/// Starts a command, and returns it when it says that it waits for `cause`.
fn start_waiting(command: &mut Command, cause: &str) -> Process {
    let mut process = Process(command.spawn().expect("the binary runs"));
    process.0.stdin.take().expect("stdin is piped").write_all(b"late\n").expect("the input is written");
    let mut lines = BufReader::new(process.0.stderr.as_mut().expect("stderr is piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with(&format!("gregor: waiting: {cause}"))), "{command:?}: {cause}");
    process
}

#[test]
fn commands_name_cause_without_waiting_when_no_broker_listens() {
    let folder = tempfile::tempdir().unwrap();
    let port = free_ports(1);
    let run = |line: &str| finish(&mut command(folder.path(), line));
    let refused = format!("cannot connect to localhost:{port}: connection refused");
    for line in [
        "topic list",
        "produce orders",
        "consume orders",
        "group list",
        "transaction list",
        "acl list",
        "config describe --broker 1",
        "verify",
        "cluster upgrade",
    ] {
        let outcome = run(&format!("{line} --bootstrap-server PLAINTEXT://localhost:{port}"));
        assert_eq!((outcome.code, outcome.stderr), (Some(1), format!("gregor: {refused}\n")), "{line}");
    }
    run(&format!("doctor -b {port}")).prints(1, &format!("unavailable: {refused}\n"));
    let mut inheriting = command(folder.path(), "topic list");
    inheriting.env_remove("GREGOR_CLUSTER_DIR").current_dir(folder.path());
    finish(inheriting.env("KAFKA_BOOTSTRAP_SERVERS", format!(":{port}")))
        .fails(1, &format!("{refused} (the address is from KAFKA_BOOTSTRAP_SERVERS)"));
    run("topic list -b localhost:kafka").fails(2, "invalid bootstrap address 'localhost:kafka': the port must be");
    run(&format!("topic list -b {port} --wait 200ms")).fails(1, &refused);
    run("topic list")
        .fails(1, &format!("there is no cluster in {}, which GREGOR_CLUSTER_DIR", folder.path().display()));
    // These two need the default port to be free.
    if TcpListener::bind("127.0.0.1:9092").is_ok() {
        let refused = "cannot connect to localhost:9092: connection refused";
        finish(command(folder.path(), "topic list").env_remove("GREGOR_CLUSTER_DIR").current_dir(folder.path()))
            .fails(1, &format!("{refused}; start a cluster with `gregor cluster start`"));
        run("topic list -b localhost").fails(1, refused);
    } else {
        // Unlike `eprintln!`, this shows although the test passes.
        let notice = b"port 9092 is in use: skipped the checks of the default address\n";
        std::io::Write::write_all(&mut std::io::stderr(), notice).unwrap();
    }
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let cause = format!("cannot connect to {address}: no response");
    start_waiting(&mut command(folder.path(), &format!("topic list -b {address}")), &cause);
}

#[test]
fn change_is_refused_until_user_chooses_between_local_cluster_and_setting() {
    let staging = TestCluster::start("staging", 1);
    let other = format!("localhost:{}", staging.base_port);
    let project = tempfile::tempdir().unwrap();
    let local = TestCluster::at(project.path().join("gregor-data/cluster"), free_ports(1));
    assert!(local.cluster(&["start", "-n", "1", "--base-port", &local.base_port.to_string()]).status.success());
    let run_with = |variables: &[(&str, &str)], line: &str| {
        let mut command = command(project.path(), line);
        finish(command.env_remove("GREGOR_CLUSTER_DIR").envs(variables.iter().copied()).current_dir(project.path()))
    };
    let run = |line: &str| run_with(&[], line);
    let unclear = "nothing was changed, because you may mean the";

    let kafka_variable = ("KAFKA_BOOTSTRAP_SERVERS", other.as_str());
    run_with(&[kafka_variable], "topic create orders").fails(2, unclear);
    run_with(&[("SCHEMA_REGISTRY_URL", "http://localhost:1")], "schema delete orders-value").fails(2, unclear);
    run(&format!("profile set staging -b {other}")).prints(0, "set profile");
    for line in [
        "topic create orders",
        "topic delete orders",
        "topic alter orders -p 2",
        "topic alter orders -r 1 --execute",
        "topic repair orders --all --accept-data-loss",
        "produce orders",
        "consume orders --group billing",
        "consume orders --share-group workers",
        "group reset-offsets billing --all-topics --to-earliest --execute",
        "transaction abort billing",
        "config set retention.ms=1 --topic orders",
        "user delete bob",
        "broker unregister 2",
        "reassignment throttle none",
        "quorum remove 2",
        "cluster upgrade --execute",
        "cluster take-store --execute",
        "schema delete orders-value",
        "schema-registry --port 0",
        "console --port 0",
        "mirror copy --from staging --topic orders",
        "verify",
    ] {
        run(line).fails(2, unclear);
    }

    let local_address = format!("localhost:{}", local.base_port);
    let created = run_with(&[("GREGOR_BOOTSTRAP", &local_address)], "topic create theirs --profile staging");
    let named = format!("gregor: changes go to the cluster at {other}, which the profile staging names\n");
    assert_eq!(without_waiting(created.prints(0, "created topic theirs").stderr.as_bytes()), named);
    let created = run_with(&[kafka_variable, ("GREGOR_CLUSTER_DIR", "gregor-data/cluster")], "topic create ours");
    assert_eq!(without_waiting(created.prints(0, "created topic ours").stderr.as_bytes()), "");
    run("topic list --profile prod").fails(2, "profile prod does not exist");
    run(&format!("topic list --profile staging -b {other}")).fails(2, "--profile and --bootstrap both select");

    let listed = run("topic describe theirs -o json --wait 60s");
    assert!(listed.stderr.starts_with(&format!("gregor: reading the cluster at {other}, ")), "{listed:?}");
    assert!(listed.json(0).to_string().contains("theirs"));
    run("profile use --none").prints(0, "no profile is current");
    run("topic delete ours --wait 60s").prints(0, "deleted topic ours");
}

#[test]
fn commands_find_local_cluster_and_name_its_failed_nodes() {
    let nodes = TestCluster::start("diagnostics", 3);
    let run = |line: &str| finish(&mut command(&nodes.folder, line));
    run("topic create orders -p 3").prints(0, "created topic orders");
    run("produce orders").prints(0, "");
    run("consume orders --group billing --from-beginning -n 1").prints(0, "a\n");
    run("doctor --wait 60s").prints(0, "healthy: 3 brokers, active controller ");
    let status = run("cluster status").prints(0, "healthy: ").stdout;
    assert!(status.ends_with("\ninternal topics (__consumer_offsets): 50 partitions\n"), "{status}");
    assert_eq!(status.matches("__consumer_offsets").count(), 1, "{status}");

    run("cluster kill 1").prints(0, "");
    run("topic describe orders").prints(0, "TOPIC");
    run("produce orders").prints(0, "");
    let down = "node 1 is down: run `gregor cluster restart 1`";
    let first = nodes.base_port;
    let second = nodes.base_port + 1_000;
    let refused = format!("cannot connect to localhost:{first}: connection refused");
    run(&format!("topic list -b {first}"))
        .fails(1, &format!("{refused}; {down}, or use --bootstrap localhost:{second}"));
    // The status is `unavailable` until the failover is complete.
    let settled = (0..600).map(|_| run("cluster status")).find(|status| status.code != Some(1));
    settled.expect("the failover completes").prints(3, &format!("degraded: {down}\n"));
    run("verify -b localhost:1 --fault kill").fails(2, "localhost:1 is not a broker of the local cluster in ");
    run("verify --for 2s --fault kill").fails(2, "the first fault is due after 2500 ms, when --for is over");
    // The only line shows that no topic is kept.
    let verify = format!("verify -b 127.0.0.1:{second} --for 200ms -p 1 -r 2 --every 200ms");
    finish(command(&nodes.folder, &verify).args(["--fault", "kill 9"])).fails(2, "there is no node 9");
    run("verify --fault rolling-restart").fails(1, "node 1 is down, and --fault rolling-restart needs all nodes");
    run("verify --fault isolate").fails(1, "isolate needs the proxy");
    let status = run("cluster status");
    assert!(status.stdout.contains(down), "{status:#?}");

    run("cluster kill 2").prints(0, "");
    assert_quorum_loss_is_named(&nodes);
    let mut producer = start_waiting(&mut command(&nodes.folder, "produce orders --wait 2m"), NO_QUORUM);
    run("cluster start").prints(0, "");
    assert!(producer.0.wait().expect("the producer exits").success());
    run("doctor --wait 60s").prints(0, "healthy: ");
    run("topic describe unsent").fails(1, "topic unsent does not exist");

    run("cluster pause 3").prints(0, "");
    let status = run("cluster status");
    assert!(status.code != Some(0) && status.stdout.contains("node 3 is paused"), "{status:#?}");
    run("cluster heal").prints(0, "");
    run("cluster stop").prints(0, "");
    run("cluster status").prints(1, "unavailable: the local cluster is stopped: run `gregor cluster start`\n");
    run("topic list").fails(1, "the local cluster is stopped: run `gregor cluster start`");
}

/// Only node 3 is running.
fn assert_quorum_loss_is_named(nodes: &TestCluster) {
    let run = |line: &str| finish(&mut command(&nodes.folder, line));
    let status = run("cluster status").prints(1, &format!("unavailable: {NO_QUORUM}\n"));
    assert!(!status.stdout.contains('*'), "{status:#?}");
    let status = run("cluster status -o json").json(1);
    assert_eq!((&status["health"], &status["active_controller"]), (&json!("unavailable"), &Value::Null));
    assert!(status["nodes"][2]["id"] == 3 && status["nodes"][2]["pid"].is_u64(), "{status}");
    run("group delete billing").fails(1, &format!("{NO_QUORUM}; the change may still take effect"));
    for line in ["produce orders", "consume orders --group billing", "topic create unsent", "verify"] {
        run(line).fails(1, NO_QUORUM);
    }
    run("topic describe orders --wait 60s").fails(0, &format!("this may be out of date: {NO_QUORUM}"));
    let doctor = run("doctor").prints(1, &format!("unavailable: {NO_QUORUM}\n"));
    assert!(!doctor.stdout.contains("advertised.listeners"), "{doctor:#?}");

    // Of a cluster that is not the local one, only its responses are known.
    let remote = |line: &str| command(&nodes.folder.join("none"), &format!("{line} -b {}", nodes.base_port + 2_000));
    let cause = "no active controller responds";
    let doctor = finish(&mut remote("doctor")).prints(1, &format!("unavailable: {cause}"));
    assert!(!doctor.stdout.contains("advertised.listeners"), "{doctor:#?}");
    start_waiting(&mut remote("produce orders"), cause);
}

#[test]
fn commands_point_out_mistyped_names_and_wrong_ports() {
    let nodes = TestCluster::start("mistakes", 1);
    let run = |line: &str| finish(&mut command(&nodes.folder, line));
    run("topic create orders -p 2").prints(0, "");
    std::thread::scope(|scope| {
        let mistyped = "topic order does not exist: did you mean orders?";
        let no_partition = "topic orders has no partition 7: its last partition is 1";
        for (line, message) in [
            ("consume order", mistyped),
            ("topic describe order", mistyped),
            ("topic delete order", mistyped),
            ("config set retention.ms=1 --topic order", mistyped),
            ("group reset-offsets billing --topic order --to-earliest", mistyped),
            ("consume orders -p 7", no_partition),
            ("produce orders -p 7", no_partition),
            ("config describe --broker 7", "broker 7 is down or does not exist: the live brokers are 1"),
        ] {
            scope.spawn(move || run(line).fails(1, message));
        }
    });
    run("produce order").fails(0, "topic order does not exist, so the first record creates it: did you mean orders?");
    run("consume order --group billing --from-beginning -n 1").prints(0, "a\n");
    run("group describe biling").fails(1, "group biling does not exist: did you mean billing?");
    for (offset, reason) in [(1, "this is the listener of a controller"), (552, "the server does not speak Kafka's")] {
        let port = nodes.base_port + offset;
        run(&format!("topic list -b {port}")).fails(1, &format!("cannot connect to localhost:{port}: {reason}"));
    }
    let waits = &mut command(&nodes.folder, "consume later --from-beginning --exit --wait 2m");
    let mut consumer = start_waiting(waits, "topic later does not exist");
    run("topic create later").prints(0, "");
    assert!(consumer.0.wait().expect("the consumer exits").success());
}

#[test]
fn doctor_names_internal_topic_that_needs_more_brokers() {
    let nodes = TestCluster::start("internal", 1);
    let run = |line: &str| finish(&mut command(&nodes.folder, line));
    run("cluster stop").prints(0, "");
    run("cluster start --override share.coordinator.state.topic.replication.factor=3").prints(0, "");
    run("doctor").prints(0, "healthy: 1 broker, active controller 1\nwarning: share groups cannot work");
    run("cluster stop").prints(0, "");
    run("cluster start --override offsets.topic.replication.factor=3").prints(0, "");
    run("doctor").prints(1, "unavailable: groups cannot work, because __consumer_offsets needs 3 replicas");
}

#[test]
fn commands_print_numbers_seek_send_headers_and_clean_up() {
    let nodes = TestCluster::start("options", 1);
    let run = |line: &str| finish(&mut command(&nodes.folder, line));
    let created = json!([{"topic": "orders", "partitions": 1, "replication_factor": 1}]);
    assert_eq!(run("topic create orders -o json").json(0), created);
    run("produce orders").prints(0, "");
    let described = json!([{"topic": "orders", "partition": 0, "leader": 1, "epoch": 0, "replicas": [1], "isr": [1]}]);
    let mut with_offsets = described.clone();
    with_offsets[0]["log_start_offset"] = json!(0);
    with_offsets[0]["high_watermark"] = json!(2);
    with_offsets[0]["syncs"] = json!(false);
    with_offsets[0]["machine"] = json!(null);
    assert_eq!(
        run(&format!("topic describe -o json -b PLAINTEXT://localhost:{}", nodes.base_port)).json(0),
        with_offsets
    );
    assert_eq!(run("cluster status -o json").json(0)["partitions"], described);
    assert_eq!(run("doctor -o json").json(0)["addresses"][0]["broker"], 1);
    assert!(run("cluster upgrade -o json").json(0)[0]["from"].is_u64());

    run("produce orders -H trace=1=2 -H empty=").prints(0, "");
    let record = run("consume orders --from-offset 2 -n 1 -o json").json(0);
    assert_eq!((&record["offset"], &record["headers"]), (&json!(2), &json!({"trace": "1=2", "empty": ""})));
    let time = runtime::time::format_wall(record["timestamp"].as_i64().unwrap());
    run("consume orders --from-offset -2 -n 1 -v").prints(0, &format!("orders/0@2 {time} [trace=1=2] [empty=] a\n"));
    for (start, expected) in [(time.as_str(), "a\nb\n"), ("1h", "a\nb\na\nb\n"), ("2100-01-01", "")] {
        assert_eq!(run(&format!("consume orders --exit --from-time {start}")).prints(0, "").stdout, expected);
    }
    run("consume orders --from-offset 9 --exit")
        .fails(0, "offset 9 is outside the log of orders-0: starting at offset 4");

    run("verify --for 200ms -p 1").prints(0, "verify: ");
    run("verify --for 200ms -p 1 --topic evidence --keep").fails(0, "kept evidence");
    assert_eq!(super::first_column(&run("topic list").stdout), ["TOPIC", "evidence", "orders"]);
    assert_consumer_names_deleted_records(&nodes.folder);
}

/// The topic `orders` has one partition with four records.
fn assert_consumer_names_deleted_records(folder: &Path) {
    let mut producer = Process(command(folder, "produce orders").spawn().expect("the binary runs"));
    // This is more than the consumer fetches while its output is blocked.
    let input = format!("{}\n", "x".repeat(50_000)).repeat(100);
    producer.0.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).expect("the input is written");
    assert!(producer.0.wait().expect("the producer exits").success());
    let mut consumer = command(folder, "consume orders --from-beginning --exit").spawn().expect("the binary runs");
    consumer.stdout.as_mut().expect("stdout is piped").read_exact(&mut [0; 1]).expect("the consumer prints");
    finish(&mut command(folder, "topic delete-records orders -p 0 --before-offset 103")).prints(0, "the log start");
    let out = consumer.wait_with_output().expect("the consumer exits");
    let errors = without_waiting(&out.stderr);
    let is_named = errors.starts_with("gregor: skipped offsets ") && errors.contains(" to 102 of orders-0");
    assert!(out.status.success() && is_named, "{errors}");
}
