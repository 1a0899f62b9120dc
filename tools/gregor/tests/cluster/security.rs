//! TLS, SASL, ACLs and quotas on real processes: the flags, the client files, the commands, and docs/security.md.

use super::{
    TestCluster, free_ports,
    process::{Process, lines_of},
    without_waiting,
};
use security::test_authority::TestAuthority;
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_gregor");

/// Returns a shell in the cluster's directory, with `gregor` on its path and its own profiles.
pub(super) fn shell(nodes: &TestCluster, script: &str) -> Command {
    let programs = Path::new(PROGRAM).parent().expect("the binary has a parent directory").display();
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(&nodes.folder).env("XDG_CONFIG_HOME", &nodes.folder);
    shell.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap_or_default()));
    shell.env("SERVER", format!("localhost:{}", nodes.base_port));
    shell
}

/// Returns the output of a script, and whether it succeeded. It omits that a change names the cluster of a profile.
fn run(nodes: &TestCluster, script: &str) -> (String, bool) {
    let out = shell(nodes, script).output().expect("the shell runs");
    let output = without_waiting(&[out.stdout, out.stderr].concat());
    let lines = output.split_inclusive('\n').filter(|line| !line.starts_with("gregor: changes go to "));
    (lines.collect(), out.status.success())
}

pub(super) fn ok(nodes: &TestCluster, script: &str) -> String {
    let (output, is_success) = run(nodes, script);
    assert!(is_success, "{script}\n{output}");
    output
}

pub(super) fn assert_fails_with(nodes: &TestCluster, script: &str, expected: &str) {
    let (output, is_success) = run(nodes, script);
    assert!(!is_success && output.lines().count() == 1 && output.contains(expected), "{script}\n{output}");
}

/// Repeats a script until it succeeds and prints `expected`, for a change that a broker applies after its response.
pub(super) fn wait_for(nodes: &TestCluster, script: &str, expected: &str) {
    let attempt = |_| {
        let (output, is_success) = run(nodes, script);
        let is_done = is_success && output.contains(expected);
        std::thread::sleep(Duration::from_millis(if is_done { 0 } else { 250 }));
        is_done
    };
    assert!((0..100).any(attempt), "{script}\n{}", run(nodes, script).0);
}

/// Starts a consumer of `orders`, and returns it with the lines of its output and its errors.
fn consumer(nodes: &TestCluster, file: &str) -> (Process, impl Iterator<Item = String> + use<>) {
    let script = format!("exec gregor consume orders --from-beginning --command-config {file} 2>&1");
    let mut consumer = Process(shell(nodes, &script).stdout(Stdio::piped()).spawn().expect("the consumer starts"));
    let lines = lines_of(consumer.0.stdout.take().expect("stdout is piped"));
    (consumer, lines.filter(|line| !without_waiting(line.as_bytes()).is_empty()))
}

#[test]
fn security_guide_commands_print_what_it_shows() {
    let guide = include_str!("../../../../docs/security.md");
    let base = tempfile::tempdir().expect("the directory is created");
    let port = free_ports(1);
    // The guards drop in reverse order: the node stops before its parent directory is removed.
    let here = TestCluster::at(base.path().to_owned(), port);
    let _nodes = TestCluster::at(base.path().join("gregor-data/cluster"), port);
    let blocks = guide.split("```console").skip(1).filter_map(|rest| Some(rest.split_once("\n```")?.0));
    let text = blocks.collect::<String>().replace("9092", &port.to_string());
    let text = text.replace("cluster start", &format!("cluster start --base-port {port}"));
    let mut exports = String::new();
    let steps: Vec<&str> = text.split("\n$ ").skip(1).collect();
    assert!(steps.len() > 15, "{steps:?}");
    for step in steps {
        let (command, expected) = step.split_once('\n').unwrap_or((step, ""));
        if command.starts_with("export ") {
            exports += &format!("{command}\n");
        }
        let (output, is_success) = run(&here, &format!("{exports}{command}"));
        let should_fail = expected.starts_with("gregor: ") || expected.starts_with("denied");
        assert!(is_success != should_fail && output.contains(expected), "{command}\n{output}");
    }
}

#[test]
fn secured_cluster_replicates_and_keeps_its_users_across_restart() {
    let nodes = TestCluster::start_with("secured", 3, &["--tls", "--sasl", "scram"]);
    for entry in fs::read_dir(nodes.folder.join("security")).unwrap() {
        assert_eq!(entry.as_ref().unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o600, "{entry:?}");
    }
    let password = fs::read_to_string(nodes.folder.join("security/admin.password")).unwrap();
    let records = format!("{}\n", "x".repeat(50_000)).repeat(30);
    fs::write(nodes.folder.join("records"), &records).unwrap();
    ok(&nodes, "gregor profile set local --bootstrap $SERVER --command-config security/client.properties");
    ok(&nodes, "cd node-1 && gregor topic create orders -r 3 --config min.insync.replicas=3");
    ok(&nodes, "gregor produce orders < records && gregor doctor --wait 60s");
    // A profile's password does not go to other servers.
    assert_fails_with(&nodes, "gregor topic list --bootstrap $SERVER", "the listener uses TLS");
    // A command never uses the profile's user in place of one that was named.
    ok(&nodes, "grep -v ^bootstrap security/client.properties | sed s/admin/bob/ > bob");
    assert_fails_with(&nodes, "GREGOR_COMMAND_CONFIG=bob gregor topic list", "a profile is current");
    assert_fails_with(
        &nodes,
        "GREGOR_COMMAND_CONFIG=bob gregor topic list --command-config bob",
        "cannot authenticate",
    );
    ok(&nodes, "GREGOR_COMMAND_CONFIG= gregor topic list");
    // The password in the environment's file does not go to other servers either.
    let inherits = "GREGOR_COMMAND_CONFIG=security/client.properties gregor topic list -b";
    assert_fails_with(&nodes, &format!("{inherits} localhost:1"), "names a file for other servers than localhost:1");
    ok(&nodes, &format!("{inherits} 127.0.0.1:{}", nodes.base_port));
    assert_fails_with(&nodes, "GREGOR_CLUSTER_DIR=none gregor topic list", "there is no cluster in none");
    let script = "sed s/SASL_SSL/SSL/ security/client.properties > tls && gregor doctor --command-config tls";
    assert_fails_with(&nodes, script, "requires SASL: set security.protocol=SASL_SSL, sasl.mechanism=SCRAM-SHA-512");

    let cluster = |command| ok(&nodes, &format!("gregor cluster --dir . {command}"));
    let restarted = ["stop 3", "start -n 3"].map(cluster).concat();
    // Without a profile, a command finds the local cluster and its credentials.
    ok(&nodes, "XDG_CONFIG_HOME=none GREGOR_CLUSTER_DIR=. gregor doctor --wait 60s");
    let output = restarted + &["status", "upgrade"].map(cluster).concat();
    assert!(output.contains("kgo.DialTLS()") && !output.contains(&password), "{output}");
    assert_eq!(fs::read_to_string(nodes.folder.join("security/admin.password")).unwrap(), password);
    assert_fails_with(&nodes, "gregor cluster --dir . start --sasl plain", "other --tls or --sasl options");

    ok(&nodes, "gregor acl create alice read topic:orders && gregor install-tools bin");
    let (mut alice, mut lines) = consumer(&nodes, "security/alice.properties");
    assert!(lines.by_ref().take(30).eq(records.lines()));
    let configs = "bin/kafka-configs.sh --bootstrap-server $SERVER --command-config security/client.properties";
    ok(&nodes, &format!("{configs} --alter --user alice --delete-config SCRAM-SHA-512"));
    let rest: Vec<String> = lines.collect();
    assert!(matches!(&rest[..], [line] if line.contains("cannot authenticate")), "{rest:?}");
    assert!(!alice.0.wait().expect("the consumer exits").success());
}

#[test]
fn open_connection_stays_when_certificate_file_is_replaced() {
    let nodes = TestCluster::start_with("new-certificate", 1, &["--tls"]);
    let old = "--command-config security/client.properties";
    ok(&nodes, &format!("gregor topic create orders {old} && echo before | gregor produce orders {old}"));
    let (_consumer, mut lines) = consumer(&nodes, "security/client.properties");
    assert_eq!(lines.next().as_deref(), Some("before"));

    // The consumer does not trust this authority, so it could not connect again.
    let authority = TestAuthority::new("second");
    let key_store = authority.issue("localhost", &["localhost"]).expect("the host is valid").key_store();
    fs::write(nodes.folder.join("new.pem"), key_store).unwrap();
    fs::write(nodes.folder.join("ca.pem"), authority.certificate()).unwrap();
    ok(&nodes, "mv new.pem security/server.pem && sed s,security/ca.pem,ca.pem, security/client.properties > new");
    wait_for(&nodes, "echo after | gregor produce orders --command-config new", "");
    assert_eq!(lines.next().as_deref(), Some("after"));
    assert_fails_with(&nodes, &format!("gregor topic list {old}"), "TLS: invalid peer certificate");

    // Nodes do not trust the authority either, so their listener keeps the old certificate.
    let scrape = super::http_get(nodes.base_port + 552, "/metrics");
    for series in [r#"{listener="REPLICATION"} 1"#, r#"{listener="SSL"} 0"#] {
        assert!(scrape.contains(&format!("gregor_tls_reload_failed{series}")), "{series} is not in {scrape}");
    }
    assert!(
        scrape.contains(r#"gregor_node_conditions{condition="tls_store_refused",severity="degraded"}"#),
        "{scrape}"
    );
    let (verdict, is_healthy) = run(&nodes, "gregor doctor --command-config new");
    assert!(!is_healthy && verdict.starts_with("degraded: broker 1 refuses the changed TLS certificates"), "{verdict}");
}

#[test]
fn trust_that_dynamic_config_has_revoked_does_not_return_with_restart() {
    let folder = tempfile::tempdir().expect("the directory is created");
    let nodes = TestCluster::at(folder.path().to_owned(), free_ports(1));
    let port = free_ports(1);
    let current = TestAuthority::new("current");
    let revoked = TestAuthority::new("revoked");
    let write = |name: &str, contents: String| fs::write(nodes.folder.join(name), contents).unwrap();
    let stores = |name| format!("ssl.keystore.location={name}.pem\nssl.truststore.location=both.pem\n");
    for (name, issuer) in [("node", &current), ("thief", &revoked)] {
        write(&format!("{name}.pem"), issuer.issue(name, &["localhost"]).expect("the host is valid").key_store());
        write(name, format!("security.protocol=SSL\n{}", stores(name)));
    }
    write("both.pem", current.certificate() + &revoked.certificate());
    write("current.pem", current.certificate());
    let roles = "process.roles=broker,controller\nnode.id=1\nlog.dirs=data\ngregor.http.listener=\n";
    let listeners = format!("listeners=SSL://localhost:{},CONTROLLER://localhost:{port}\n", nodes.base_port);
    let names = "inter.broker.listener.name=SSL\ncontroller.listener.names=CONTROLLER\n\
                 listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL\nssl.client.auth=required\n";
    write("server", [roles, &listeners, names, &stores("node")].concat());
    ok(&nodes, "gregor storage format -t AAAAAAAAAAAAAAAAAAAAAQ -c server");

    // After a crash, the next registration waits for the old session to expire.
    let server = "exec gregor server -c server --override broker.session.timeout.ms=1000";
    let start = |log: Stdio| Process(shell(&nodes, server).stderr(log).spawn().expect("the server starts"));
    let list = |user: &str| format!("gregor topic list -b $SERVER --command-config {user}");
    let set = |key: &str| format!("gregor config set -b $SERVER --command-config node --broker 1 listener.name.{key}");
    let running = start(Stdio::null());
    wait_for(&nodes, &list("thief"), "");
    for (key, error) in [
        ("controller.ssl.truststore.location=current.pem", "is for a controller listener"),
        ("tls.ssl.truststore.location=current.pem", "names no TLS listener"),
        ("ssl.ssl.truststore.location=/dev/zero", "not a regular file"),
    ] {
        assert_fails_with(&nodes, &set(key), error);
    }
    ok(&nodes, &set("ssl.ssl.truststore.location=current.pem"));
    drop(running);

    let running = start(Stdio::null());
    wait_for(&nodes, &format!("{} && touch admitted; true", list("thief")), "TLS");
    assert!(!nodes.folder.join("admitted").exists());
    wait_for(&nodes, &list("node"), "");
    drop(running);
    for (script, error) in
        [("cp thief.pem current.pem", "do not let nodes connect"), ("rm current.pem", "cannot be read")]
    {
        ok(&nodes, script);
        let mut refusing = start(Stdio::piped());
        let last = lines_of(refusing.0.stderr.take().expect("stderr is piped")).last().unwrap_or_default();
        assert!(last.contains(error) && !refusing.0.wait().expect("the server exits").success(), "{last}");
    }
}

#[test]
fn kafka_tools_manage_acls_and_quotas_and_stop_at_wrong_password() {
    let nodes = TestCluster::start_with("secured-tools", 1, &["--sasl", "plain"]);
    ok(&nodes, "gregor install-tools bin");
    ok(&nodes, "sed 's/password=.*/password=\"hunter2\";/' security/client.properties > wrong");
    let admin = "--bootstrap-server $SERVER --command-config security/client.properties";
    let acls = format!("bin/kafka-acls.sh {admin}");
    let configs = format!("bin/kafka-configs.sh {admin}");
    let resource = "`ResourcePattern(resourceType=TOPIC, name=ord, patternType=PREFIXED)`";
    let entry = "\t(principal=User:alice, host=*, operation=WRITE, permissionType=DENY)\n\n";
    let deny = "--deny-principal User:alice --operation Write --topic ord --resource-pattern-type prefixed";
    assert_eq!(ok(&nodes, &format!("{acls} --add {deny}")), format!("Adding ACLs for resource {resource}: \n {entry}"));
    let listed = format!("Current ACLs for resource {resource}:\n{entry}");
    wait_for(&nodes, &format!("{acls} --list --topic orders --resource-pattern-type match"), &listed);
    let explain = "gregor acl explain alice write topic:orders -o json --command-config security/client.properties";
    let verdict: serde_json::Value = serde_json::from_str(&run(&nodes, explain).0).expect("the output is JSON");
    assert_eq!((verdict["allowed"].as_bool(), verdict["acl"]["name"].as_str()), (Some(false), Some("ord")));
    assert_fails_with(&nodes, "gregor acl list --command-config security/alice.properties", "CLUSTER_AUTHORIZATION");
    ok(&nodes, &format!("echo y | {acls} --remove {deny}"));
    ok(&nodes, &format!("{acls} --add --allow-principal User:alice --producer --topic orders"));
    wait_for(&nodes, explain, "an ACL allows it");
    let producer = "echo hello | bin/kafka-console-producer.sh --bootstrap-server $SERVER --topic orders";
    assert_eq!(ok(&nodes, &format!("{producer} --producer.config security/alice.properties")), "");

    for (entity, config, described) in [
        ("--user a --client-defaults", "request_percentage=5", "user-principal 'a', the default client-id are"),
        ("--ip 10.0.0.1", "connection_creation_rate=9", "ip '10.0.0.1' are connection_creation_rate=9.0"),
        ("--user b", "SCRAM-SHA-256=[iterations=5000,password=a,b]", "'b' are SCRAM-SHA-256=iterations=5000"),
    ] {
        ok(&nodes, &format!("{configs} --alter {entity} --add-config '{config}'"));
        wait_for(&nodes, &format!("{configs} --describe {entity}"), described);
    }
    ok(&nodes, &format!("{configs} --alter --ip 10.0.0.1 --delete-config connection_creation_rate"));

    for script in [
        &format!("{producer} --producer.config wrong"),
        "gregor group list --command-config wrong",
        "echo hello | gregor produce orders --transactional-id t --command-config wrong",
    ] {
        assert_fails_with(&nodes, script, "cannot authenticate");
    }
    assert_fails_with(&nodes, "gregor topic list -b $SERVER", "sasl.jaas.config in the file of --command-config");
    fs::write(nodes.folder.join("ca.pem"), TestAuthority::new("any").certificate()).unwrap();
    fs::write(nodes.folder.join("tls"), "security.protocol=SSL\nssl.truststore.location=ca.pem").unwrap();
    assert_fails_with(&nodes, "gregor topic list -b $SERVER --command-config tls", "does not use TLS");
}

#[test]
fn listeners_of_nodes_require_login_and_faults_still_tell_nodes_apart() {
    let nodes = TestCluster::start_with("closed", 3, &["--sasl", "scram", "--faults"]);
    let gregor = |arguments: &str| ok(&nodes, &format!("GREGOR_CLUSTER_DIR=. gregor {arguments}"));
    gregor("install-tools bin");
    gregor("topic create orders -r 3");
    let stored: serde_json::Value = serde_json::from_str(&ok(&nodes, "cat cluster.json")).unwrap();
    let [controller, replication] = ["controller_port", "replication_port"].map(|port| &stored["nodes"][0][port]);
    let add = "--add --allow-principal User:alice --operation All --topic orders";
    let at_controller = format!("bin/kafka-acls.sh --bootstrap-controller 127.0.0.1:{controller} {add}");
    assert_fails_with(&nodes, &at_controller, "SASL");
    assert_fails_with(&nodes, &format!("gregor topic delete orders -b 127.0.0.1:{replication}"), "SASL");
    assert!(!gregor("acl list").contains("alice"));
    ok(&nodes, &format!("{at_controller} --command-config security/controller.properties"));
    wait_for(&nodes, "GREGOR_CLUSTER_DIR=. gregor acl list", "alice");

    gregor("cluster isolate 3");
    wait_for(&nodes, "GREGOR_CLUSTER_DIR=. gregor topic list | tr -s ' '", "orders 1 3 1 0");
    gregor("cluster heal");
}

#[test]
fn test_command_keeps_its_directory_and_its_control_api_to_itself() {
    let script = r#"ls -ld "$GREGOR_CLUSTER_DIR" && echo "$GREGOR_HTTP" && "$0" cluster restart 1"#;
    let out = Command::new(PROGRAM).args(["test", "-n", "1", "--sasl", "plain", "sh", "-c", script, PROGRAM]).output();
    let out = out.expect("the binary runs");
    let printed = String::from_utf8_lossy(&out.stdout);
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    assert!(printed.starts_with("drwx------") && printed.contains("\nhttp://gregor:"), "{printed}");
}

#[test]
fn test_command_passes_client_files_to_its_child() {
    let script = r#"grep -qFf "$GREGOR_PASSWORD_FILE" "$KCAT_CONFIG" && test -s "$GREGOR_CA_FILE" &&
        "$0" acl explain admin alter cluster"#;
    let out =
        Command::new(PROGRAM).args(["test", "--tls", "--sasl", "scram", "--", "sh", "-c", script, PROGRAM]).output();
    let out = out.expect("the binary runs");
    assert_eq!(out.stdout, b"allowed: the user is in super.users\n", "{}", String::from_utf8_lossy(&out.stderr));
}
