//! The schema registry on real nodes: failures, races between two registries, and access.

#![allow(clippy::unwrap_used, reason = "only tests call these functions")]

use super::{
    TestCluster,
    security::{assert_fails_with, ok},
};
use collections::SortedSet;
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    os::unix::fs::PermissionsExt,
    process::{Child, Stdio},
};

/// Sends no credentials, even if the URL has some.
fn send(url: &str, call: &str, body: &Value) -> Value {
    let mut stream = TcpStream::connect(url.rsplit(['/', '@']).next().unwrap()).unwrap();
    let body = body.to_string();
    let request = format!("{call} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn call(url: &str, call: &str) -> Value {
    send(url, call, &json!({}))
}

/// Registers a schema of its own under the subject, and returns its id.
fn register(url: &str, subject: &str) -> u64 {
    let schema = json!({"type": "fixed", "name": subject, "size": 1}).to_string();
    let reply = send(url, &format!("POST /subjects/{subject}/versions"), &json!({"schema": schema}));
    reply["id"].as_u64().unwrap_or_else(|| panic!("{reply}"))
}

/// Starts the nodes that are down. Returns the URLs of the registry and of the control API.
fn start(nodes: &TestCluster) -> [String; 2] {
    let described: Value = serde_json::from_slice(&nodes.cluster(&["start", "-o", "json"]).stdout).unwrap();
    ["schema_registry_url", "http"].map(|field| described[field].as_str().unwrap().to_owned())
}

/// A process of `gregor schema-registry`, whose requests the proxy's faults can strike.
struct Standalone {
    process: Child,
    url: String,
}

impl Standalone {
    fn start(nodes: &TestCluster) -> Self {
        let bootstrap = [0, 1_000].map(|offset| format!("localhost:{}", nodes.base_port + offset)).join(",");
        let mut command = nodes.gregor(&["schema-registry", "--port", "0", "-b", &bootstrap]);
        let process = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut started = Self { process, url: String::new() };
        let line = BufReader::new(started.process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        started.url = line.strip_prefix("SCHEMA_REGISTRY_URL=").unwrap().to_owned();
        started
    }
}

impl Drop for Standalone {
    fn drop(&mut self) {
        let _ = (self.process.kill(), self.process.wait());
    }
}

#[test]
fn schemas_survive_kill_of_any_node() {
    let nodes = TestCluster::start("schemas-kill", 3);
    let [url, _] = start(&nodes);
    // The first round creates the topics while a node is down.
    for (id, node) in (1..).zip(["3", "1", "2", "3"]) {
        assert!(nodes.cluster(&["kill", node]).status.success());
        assert_eq!(register(&url, &format!("s{id}")), id);
        // A new registry has only the topic.
        let loaded = call(&Standalone::start(&nodes).url, "GET /schemas");
        assert_eq!(loaded.as_array().map(Vec::len), Some(id as usize), "{loaded}");
        assert_eq!(loaded, call(&url, "GET /schemas"));
        assert!(nodes.cluster(&["heal"]).status.success());
    }
    assert!(nodes.cluster(&["kill", "1,2,3"]).status.success());
    assert_eq!(call(&url, "GET /schemas/ids/1/schema")["name"], "s1");
    assert!(nodes.cluster(&["stop"]).status.success());
    assert_eq!(register(&start(&nodes)[0], "s5"), 5);
}

#[test]
fn two_registries_agree_despite_races_and_unknown_outcomes() {
    let nodes = TestCluster::start_with("schemas-race", 2, &["--faults"]);
    let [url, control] = start(&nodes);
    let other = Standalone::start(&nodes);
    assert_eq!(call(&url, "GET /subjects"), json!([]));
    assert!(!nodes.ok("topic list --internal").contains("_schemas"));
    let race = |name: &str, writer: &str, reader: &str| {
        Vec::from_iter((0..8).map(|index| format!("{name}{index}")).map(|subject| {
            let id = register(writer, &subject);
            assert_eq!(call(reader, &format!("GET /schemas/ids/{id}/subjects")), json!([subject]));
            id
        }))
    };
    let ids = std::thread::scope(|scope| {
        let first = scope.spawn(|| race("a", &url, &other.url));
        [race("b", &other.url, &url), first.join().unwrap()].concat()
    });
    assert_eq!(SortedSet::from_iter(ids), SortedSet::from_iter(1..=16));

    for (id, when) in [(17, "before"), (18, "after")] {
        assert_eq!(register(&url, "c"), id);
        for query in ["", "?permanent=true"] {
            let fault = json!({"api": "EndTxn", "error": "PRODUCER_FENCED", "when": when});
            let fault = send(&control, "POST /v1/faults", &fault);
            assert_eq!(call(&other.url, &format!("DELETE /subjects/c{query}")), json!([1]));
            assert_eq!(call(&control, &format!("DELETE /v1/faults/{}", fault["id"]))["fired"], 1);
        }
        assert_eq!(call(&url, "GET /subjects/c/versions?deleted=true")["error_code"], 40401);
    }
    assert!(call(&control, "POST /v1/reset")["faults"].is_array());
    assert_eq!(register(&Standalone::start(&nodes).url, "d"), 19);
}

#[test]
fn registry_and_control_api_of_secure_cluster_need_passwords_that_only_owner_can_read() {
    let nodes = TestCluster::start_with("schemas-secure", 1, &["--sasl", "plain"]);
    let [url, control] = start(&nodes);
    assert_eq!(call(&url, "GET /subjects")["error_code"], 401);
    let refusal = call(&control, "POST /v1/reset");
    assert!(refusal["error"].as_str().is_some_and(|error| error.contains("needs a password")), "{refusal}");
    let described: Value = serde_json::from_str(&ok(&nodes, "gregor test -n 1 --tls --serve </dev/null")).unwrap();
    assert!(described["environment"].get("SCHEMA_REGISTRY_URL").is_none(), "{described}");
    let described: Value = serde_json::from_slice(&nodes.cluster(&["start", "-o", "json"]).stdout).unwrap();
    assert!(!described["environment"].to_string().contains(url.split_once('@').unwrap().0), "{described}");
    let file = described["schema_registry_url_file"].as_str().unwrap();
    assert_eq!(std::fs::read_to_string(file).unwrap(), url);
    for file in [file.into(), nodes.folder.join("supervisor.json")] {
        assert_eq!(std::fs::metadata(file).unwrap().permissions().mode() & 0o077, 0);
    }
}

#[test]
fn registry_beyond_loopback_has_a_password_unless_the_user_opts_out() {
    let nodes = TestCluster::start("schemas-open", 1);
    let own_command = "gregor schema-registry -b localhost:1 --listen-address 0.0.0.0 --port 0";
    assert_fails_with(&nodes, own_command, "--password-file");

    let in_test = "gregor test -n 1 --advertised-host localhost --listen-address 0.0.0.0 -- \
                   sh -c 'echo $ADVERTISED_SCHEMA_REGISTRY_URL'";
    assert!(ok(&nodes, in_test).starts_with("http://gregor:"));
    assert!(ok(&nodes, &format!("GREGOR_SCHEMA_REGISTRY_NO_PASSWORD=true {in_test}")).starts_with("http://localhost:"));
}

#[test]
fn schema_command_manages_subject_together_with_its_import() {
    let nodes = TestCluster::start("schemas-command", 1);
    let write = |file: &str, schema: Value| ok(&nodes, &format!("echo '{schema}' > {file}"));
    let price = |kind: &str| json!({"type": "record", "name": "Price", "fields": [{"name": "cents", "type": kind}]});
    let schema = |arguments: &str| ok(&nodes, &format!("GREGOR_CLUSTER_DIR=. gregor schema {arguments}"));
    let fails = |arguments: &str, expected: &str| {
        assert_fails_with(&nodes, &format!("GREGOR_CLUSTER_DIR=. gregor {arguments}"), expected);
    };

    write("order.avsc", json!({"type": "array", "items": "Price"}));
    fails("schema register orders order.avsc", "found no file for Price");
    write("price.avsc", price("int"));
    assert!(schema("register orders order.avsc").contains("registered version 1 of orders, with id 2"));
    assert!(schema("register orders order.avsc").contains("already version 1 of orders"));

    // A compatible import is not registered for a schema that is incompatible.
    write("price.avsc", price("long"));
    write("map.avsc", json!({"type": "map", "values": "Price"}));
    fails("schema register orders map.avsc", "incompatible with orders");
    fails("schema check orders map.avsc --reference Price=Price:1", "incompatible with orders");
    assert!(schema("check orders order.avsc").contains("is compatible with orders"));
    let listed: Value = serde_json::from_str(&schema("list -o json")).unwrap();
    assert_eq!(listed[0]["version"], 1);

    schema("register orders order.avsc");
    assert!(schema("diff orders").contains("-reference Price=Price:1\n+reference Price=Price:2\n"));
    fails("schema delete Price", "references exist");
    schema("delete orders");
    assert!(schema("show --id 2").contains(r#""items": "Price""#));
    schema("delete orders --permanent");
    fails("schema show --id 2", "has no schema with id 2");

    assert!(!nodes.ok("topic list").contains("_schemas"));
    assert!(nodes.ok("topic list --internal").contains("_schemas"));
    fails("topic delete _schemas", "add --internal");
}
