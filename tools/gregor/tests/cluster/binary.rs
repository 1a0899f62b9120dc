//! End-to-end tests of the `gregor` binary: help, error messages, configuration and Kafka's tools.

use protocol::{
    compression::Compression,
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchBuilder, BatchHeader, RecordHeader, patch},
};
use std::{
    process::{Command, Output},
    time::UNIX_EPOCH,
};

fn gregor(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_gregor")).args(arguments).output().expect("the binary runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn help_has_examples_for_every_command() {
    for command in [
        "server",
        "storage",
        "cluster",
        "topic",
        "config",
        "produce",
        "consume",
        "group",
        "transaction",
        "user",
        "acl",
        "quota",
        "reassignment",
        "mirror",
        "verify",
        "log",
        "doctor",
        "test",
        "profile",
        "install-tools",
        "completion",
        "man",
    ] {
        let help = gregor(&[command, "--help"]);
        assert!(help.status.success(), "{command}");
        assert!(text(&help.stdout).contains("Examples:"), "{command} has no examples");
    }
}

#[test]
fn random_uuid_prints_unique_valid_cluster_ids() {
    let ids: Vec<String> = (0..2).map(|_| text(&gregor(&["storage", "random-uuid"]).stdout)).collect();
    assert_ne!(ids[0], ids[1]);
    for id in ids {
        assert!(protocol::ids::ClusterUuid::parse(id.trim()).is_some(), "{id}");
    }
}

#[test]
fn invalid_command_prints_one_line_error() {
    for (arguments, expected) in [
        (&["server", "--config", "nowhere.properties"][..], "nowhere.properties does not exist"),
        (&["cluster", "--dir", "nowhere", "status"], "there is no cluster in nowhere"),
        (&["cluster", "--dir", "nowhere", "upgrade"], "there is no cluster in nowhere"),
        (&["produce", "orders", "--acks", "2"], "invalid --acks value '2': expected 0, 1 or all"),
    ] {
        let out = gregor(arguments);
        let output = text(&out.stderr);
        assert!(!out.status.success(), "{arguments:?}");
        assert!(output.contains(expected), "{arguments:?}: {output}");
        assert_eq!(output.trim_end().lines().count(), 1, "{output}");
    }
}

#[test]
fn commands_say_what_to_run_when_simulator_is_missing() {
    let program = env!("CARGO_BIN_EXE_gregor");
    let folder = TestDir::new();
    let alone = folder.path("gregor");
    // macOS may kill a program whose hard link is removed. Linux may refuse to run a file that was just written.
    match cfg!(target_os = "macos") {
        true => std::fs::copy(program, &alone).map(drop).unwrap(),
        false => std::fs::hard_link(program, &alone).unwrap(),
    }
    let run = |arguments: &str| Command::new(&alone).args(arguments.split(' ')).env("PATH", "").output().unwrap();

    for arguments in ["sim list", "sim --help", "cluster run a.toml", "test --scenario a.toml -- true"] {
        let out = run(arguments);
        let error = text(&out.stderr);
        assert_eq!(out.status.code(), Some(2), "{arguments}: {error}");
        assert!(
            error.lines().count() == 1 && error.contains("--profile simulator gregor-sim-program`"),
            "{arguments}: {error}"
        );
    }

    let completion = run("completion bash");
    assert!(completion.status.success(), "{}", text(&completion.stderr));
    assert!(text(&completion.stdout).contains("--bootstrap"));
}

/// The expected output, in the format of `kafka-dump-log --print-data-log`.
const DUMPED: &str = "Dumping FILE
Log starting offset: 5
baseOffset: 5 lastOffset: 6 count: 2 baseSequence: 7 lastSequence: 8 producerId: 3 producerEpoch: 1 partitionLeaderEpoch: 4 \
isTransactional: false isControl: false deleteHorizonMs: OptionalLong.empty position: 0 CreateTime: 1001 size: SIZE magic: 2 \
compresscodec: none crc: CRC isvalid: true
| offset: 5 CreateTime: 1000 keySize: 1 valueSize: 5 sequence: 7 headerKeys: [trace,span] key: k payload: hello
| offset: 6 CreateTime: 1001 keySize: -1 valueSize: -1 sequence: 8 headerKeys: []
Found 3 invalid bytes at the end of 00000000000000000005.log
";

#[test]
fn log_dump_matches_kafka_dump_log_output() {
    let mut builder = BatchBuilder::new(Compression::None);
    let header = |key: &str| RecordHeader { key: key.into(), value: None };
    builder.push(WallMillis(1_000), Some(b"k"), Some(b"hello"), &[header("trace"), header("span")]);
    builder.push(WallMillis(1_001), None, None, &[]);
    let mut batch = builder.finish(ProducerId(3), ProducerEpoch(1), Sequence(7)).to_vec();
    patch(&mut batch, Offset(5), LeaderEpoch(4));
    let parsed = BatchHeader::parse(&batch).expect("the batch is valid");
    let folder = TestDir::new();
    let file = folder.0.path().join("00000000000000000005.log");
    std::fs::write(&file, [&batch[..], b"end"].concat()).expect("the file is written");
    let path = file.to_string_lossy();
    let out = gregor(&["log", "dump", "--print-data-log", &path]);
    let exit_code = |bytes: &[u8]| {
        std::fs::write(&file, bytes).expect("the file is written");
        gregor(&["log", "dump", &path]).status.code()
    };
    let mut corrupt = batch.clone();
    *corrupt.last_mut().expect("the batch is not empty") ^= 1;
    assert_eq!([exit_code(&batch), exit_code(&corrupt), out.status.code()], [Some(0), Some(1), Some(1)]);
    // The checksum matches, but the first record has an invalid length.
    let mut undecodable = batch.clone();
    undecodable[protocol::record_batch::HEADER_BYTES] = 1;
    let crc = protocol::record_batch::crc32c(&undecodable[21..]);
    undecodable[17..21].copy_from_slice(&crc.to_be_bytes());
    assert_eq!(exit_code(&undecodable), Some(0));
    let errors = text(&gregor(&["log", "dump", "--print-data-log", &path]).stderr);
    assert!(errors.starts_with("Cannot decode the records in "), "{errors}");
    let expected = DUMPED.replace("FILE", &path).replace("SIZE", &parsed.size().to_string());
    assert_eq!(text(&out.stdout), expected.replace("CRC", &parsed.crc.to_string()));
}

/// Writes a node's properties file with these extra lines, and returns its path.
fn properties_file(folder: &TestDir, extra: &str) -> String {
    let path = folder.path("server.properties");
    let text = format!("node.id=1\nprocess.roles=broker,controller\nlog.retention.hours=2\n{extra}");
    std::fs::write(&path, text).expect("the file is written");
    path
}

fn config_preview(file: &str, arguments: &[&str], environment: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_gregor"));
    command.args(["config", "preview", "--config", file]).args(arguments).env_clear();
    command.envs(environment.iter().copied()).output().expect("the binary runs")
}

#[test]
fn config_preview_prints_value_and_origin_of_each_key() {
    let folder = TestDir::new();
    let file = properties_file(
        &folder,
        "num.partitions=3\nssl.key.password=secret\nlistener.name.a.ssl.keystore.key=secret\n",
    );
    let environment = [("KAFKA_NUM_PARTITIONS", "4"), ("KAFKA_MESSAGE_MAX_BYTES", "5000"), ("KAFKA_OPTS", "-Xmx1g")];
    let out = config_preview(&file, &["--all", "-o", "json", "--override", "message.max.bytes=6000"], &environment);
    assert!(out.status.success(), "{}", text(&out.stderr));
    let rows: serde_json::Value = serde_json::from_slice(&out.stdout).expect("the output is one JSON document");
    let rows = rows.as_array().expect("the document is a list");
    let origin_of = |key: &str| {
        let row = rows.iter().find(|row| row["key"] == key).unwrap_or_else(|| panic!("{key} is not shown"));
        format!("{} {}", row["value"].as_str().expect("text"), row["origin"].as_str().expect("text"))
    };
    assert_eq!(origin_of("message.max.bytes"), "6000 flag");
    assert_eq!(origin_of("num.partitions"), "4 environment");
    assert_eq!(origin_of("log.retention.hours"), "2 file");
    assert_eq!(origin_of("broker.session.timeout.ms"), "3000 gregor's default (Kafka's: 9000)");
    assert_eq!(origin_of("num.io.threads"), "8 Kafka's default");
    assert_eq!(origin_of("allow.everyone.if.no.acl.found"), "false Kafka's default");
    assert_eq!(origin_of("gregor.log.format"), "text gregor's default (Kafka has no such key)");
    assert_eq!(origin_of("gregor.remote.log.copy.disable"), "false gregor's default (Kafka has no such key)");
    assert_eq!(origin_of("unclean.recovery.strategy"), "Balanced gregor's default (Kafka has no such key)");
    assert_eq!(origin_of("ssl.key.password"), "[hidden] file");
    assert_eq!(origin_of("listener.name.a.ssl.keystore.key"), "[hidden] file");
    let only_given = text(&config_preview(&file, &[], &[]).stdout);
    assert!(only_given.contains("num.partitions") && !only_given.contains("num.io.threads"), "{only_given}");
}

#[test]
fn config_preview_describes_keys_when_verbose() {
    let folder = TestDir::new();
    let file = properties_file(&folder, "gregor.log.format=json\n");
    let description = "The format of the server log";
    let verbose = text(&config_preview(&file, &["--verbose"], &[]).stdout);
    assert!(verbose.lines().any(|line| line.contains("gregor.log.format") && line.contains(description)), "{verbose}");
    let plain = text(&config_preview(&file, &[], &[]).stdout);
    assert!(plain.contains("gregor.log.format") && !plain.contains(description), "{plain}");
}

#[test]
fn config_preview_suggests_key_for_typo_and_names_key_of_invalid_value() {
    let folder = TestDir::new();
    let typo = config_preview(&properties_file(&folder, "log.retenton.ms=1\n"), &[], &[]);
    assert!(typo.status.success(), "{}", text(&typo.stderr));
    assert!(text(&typo.stderr).contains("log.retenton.ms: did you mean log.retention.ms?"), "{}", text(&typo.stderr));
    for (extra, environment, expected) in [
        ("num.partitions=many\n", &[][..], "num.partitions"),
        ("super.users=${env:USERS}\n", &[][..], "config.providers does not list env"),
        ("", &[("KAFKA_LOG_SEGMENT_BYTES", "few")][..], "log.segment.bytes"),
    ] {
        let rejected = config_preview(&properties_file(&folder, extra), &[], environment);
        let output = text(&rejected.stderr);
        assert!(!rejected.status.success() && output.contains(expected), "{output}");
        assert_eq!(output.trim_end().lines().count(), 1, "{output}");
    }
}

#[test]
fn server_logs_each_ignored_config_once() {
    let folder = TestDir::new();
    let extra = format!("log.dirs={}\nnum.io.threads=16\nbackground.threads=4\nmy.plugin=on\n", folder.path("data"));
    let listeners = "listeners=PLAINTEXT://:0,CONTROLLER://:0\ncontroller.listener.names=CONTROLLER\n";
    let file = properties_file(&folder, &format!("{extra}{listeners}"));
    let output = text(&gregor(&["server", "--log", "info", "--config", &file]).stderr);
    for (level, key) in [("INFO", "num.io.threads"), ("WARN", "background.threads"), ("WARN", "my.plugin")] {
        let lines: Vec<&str> = output.lines().filter(|line| line.contains(key)).collect();
        assert!(matches!(lines[..], [line] if line.contains(level)), "{key}: {output}");
    }
    assert!(output.contains("is not formatted"), "{output}");
    assert!(!output.contains('\u{1b}'), "the log has color codes: {output:?}");
}

#[test]
fn server_changes_nothing_in_directory_of_kafka() {
    let folder = TestDir::new();
    let data = folder.path("data");
    let listeners = "listeners=PLAINTEXT://:0,CONTROLLER://:0\ncontroller.listener.names=CONTROLLER\n";
    let file = properties_file(&folder, &format!("log.dirs={data}\n{listeners}"));
    std::fs::create_dir(&data).unwrap();
    std::fs::write(folder.path("data/meta.properties"), "version=0\nbroker.id=1\n").unwrap();
    // In a directory of its own, a node would test the quota and then remove this file.
    std::fs::write(folder.path("data/reserved-space"), "").unwrap();
    // A probe removes its file, so only the directory's time shows it.
    std::fs::File::open(&data).unwrap().set_modified(UNIX_EPOCH).unwrap();

    let out = gregor(&["server", "--config", &file]);

    let error = text(&out.stderr);
    assert_eq!(out.status.code(), Some(1), "{error}");
    assert!(error.contains("Apache Kafka wrote meta.properties"), "{error}");
    assert_eq!(std::fs::metadata(&data).unwrap().modified().unwrap(), UNIX_EPOCH);
}

#[test]
fn warnings_name_variable_when_config_is_from_environment() {
    let folder = TestDir::new();
    // Without a controller listener the server exits right after its warnings.
    let file = properties_file(&folder, "");
    let environment = [
        ("KAFKA_KRAFT_MODE", "true"),
        ("KAFKA_NUM_PARTITON", "3"),
        ("KAFKA_BACKGROUND_THREADS", "4"),
        ("GREGOR_LOG_DIRS", "/data"),
    ];
    let mut server = Command::new(env!("CARGO_BIN_EXE_gregor"));
    server.args(["server", "--config", &file]).env_clear().envs(environment);
    let logged = text(&server.output().expect("the binary runs").stderr);
    assert!(logged.contains("KAFKA_BACKGROUND_THREADS"), "{logged}");
    for warnings in [logged, text(&config_preview(&file, &[], &environment).stderr)] {
        for name in ["KAFKA_KRAFT_MODE", "KAFKA_NUM_PARTITIONS", "GREGOR_LOG_DIRS", "KAFKA_LOG_DIRS"] {
            assert!(warnings.contains(name), "{name}: {warnings}");
        }
        assert!(!warnings.contains("kraft.mode"), "{warnings}");
    }
}

/// A temporary directory whose paths are strings, for use as arguments.
struct TestDir(tempfile::TempDir);

impl TestDir {
    fn new() -> Self {
        Self(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("the directory is created"))
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_string_lossy().into_owned()
    }
}

#[test]
fn binary_runs_kafka_tool_when_invoked_by_script_name() {
    let folder = TestDir::new();
    let installed = gregor(&["install-tools", &folder.path("bin")]);
    assert!(installed.status.success(), "{}", text(&installed.stderr));
    // A second run replaces the links.
    assert!(gregor(&["install-tools", &folder.path("bin")]).status.success());
    let run = |tool: &str, arguments: &[&str]| {
        Command::new(folder.path(&format!("bin/{tool}"))).args(arguments).output().expect("the tool runs")
    };
    let config = folder.path("server.properties");
    let data = folder.path("data");
    let properties = "process.roles=broker,controller\nnode.id=7\nlisteners=PLAINTEXT://:0,CONTROLLER://:0\n\
                      controller.listener.names=CONTROLLER";
    std::fs::write(&config, format!("{properties}\nlog.dirs={data}\n")).expect("the file is written");
    let empty = run("kafka-storage.sh", &["info", "-c", &config]);
    assert!(
        text(&empty.stdout).contains(&format!("Found problem:\n  {data} is not formatted.")),
        "{}",
        text(&empty.stdout)
    );
    assert!(!std::path::Path::new(&data).exists(), "info must not create the directory");
    let id = text(&run("kafka-storage.sh", &["random-uuid"]).stdout).trim().to_string();
    let format = ["format", "--standalone", "-t", &id, "-c", &config, "-S", "SCRAM-SHA-256=[name=a,password=b]"];
    let formatted = run("kafka-storage.sh", &format);
    let expected = format!("Formatting metadata directory {data} with metadata.version 4.4-IV2.\n");
    assert_eq!(text(&formatted.stdout), expected, "{}", text(&formatted.stderr));
    assert!(std::path::Path::new(&data).join("bootstrap.users").is_file());
    let again = run("kafka-storage.sh", &format);
    assert!(text(&again.stderr).contains("is already formatted. Use --ignore-formatted"), "{}", text(&again.stderr));
    let info = text(&run("kafka-storage.sh", &["info", "-c", &config]).stdout);
    assert!(info.contains(&format!("Found metadata: {{cluster.id={id}, directory.id=")), "{info}");
    let old = run("kafka-topics.sh", &["--zookeeper", "host:2181", "--list"]);
    assert_eq!(old.status.code(), Some(1));
    assert!(text(&old.stderr).contains("use --bootstrap-server HOST:PORT"), "{}", text(&old.stderr));
    let stop = run("kafka-server-stop.sh", &["--node-id", "424242"]);
    assert!(text(&stop.stderr).contains("No kafka server"), "{}", text(&stop.stderr));
}

#[test]
fn storage_format_writes_nothing_when_validation_fails() {
    let folder = TestDir::new();
    let format = |node_id: i32, directories: &str, cluster_id: &str| {
        let listeners = "listeners=CONTROLLER://:0\ncontroller.listener.names=CONTROLLER";
        let properties = format!("process.roles=controller\nnode.id={node_id}\n{listeners}\nlog.dirs={directories}\n");
        std::fs::write(folder.path("server.properties"), properties).expect("the file is written");
        let mut command = Command::new(env!("CARGO_BIN_EXE_gregor"));
        command
            .args(["storage", "format", "--ignore-formatted", "-t", cluster_id, "-c", "server.properties"])
            .current_dir(&folder.0);
        command.output().expect("the binary runs").status.success()
    };
    let is_formatted = |directory: &str| folder.0.path().join(directory).join("meta.properties").exists();
    let own_id = "AAAAAAAAAAAAAAAAAAAAAQ";
    let other = "BBBBBBBBBBBBBBBBBBBBBQ";
    assert!(!format(1, "old,", own_id) && !is_formatted("old") && !is_formatted("."));
    assert!(format(1, "old", own_id) && is_formatted("old"));
    for (node_id, directories, cluster_id) in [(1, "new,old", other), (2, "new,old", own_id), (1, "new", "")] {
        assert!(!format(node_id, directories, cluster_id) && !is_formatted("new"), "{node_id} '{cluster_id}'");
    }
}

#[test]
fn cluster_upgrade_fails_when_both_dir_and_bootstrap_are_given() {
    let out = gregor(&["cluster", "--dir", "nowhere", "upgrade", "--bootstrap", "localhost:1"]);
    assert_eq!(out.status.code(), Some(2), "{}", text(&out.stderr));
    assert!(text(&out.stderr).contains("--dir and --bootstrap"), "{}", text(&out.stderr));
}

#[test]
fn install_tools_does_not_overwrite_regular_file() {
    let folder = TestDir::new();
    std::fs::write(folder.path("kafka-topics.sh"), "mine").expect("the file is written");
    let output = text(&gregor(&["install-tools", &folder.path("")]).stderr);
    assert!(output.contains("exists and is not a symlink"), "{output}");
    assert_eq!(std::fs::read(folder.path("kafka-topics.sh")).expect("the file is readable"), b"mine");
}

#[test]
fn test_command_runs_program_against_node_and_returns_its_exit_code() {
    let create = r#""$0" topic create orders -b "$KAFKA_BOOTSTRAP_SERVERS" && "$0" topic list && exit 7"#;
    let out = gregor(&["test", "--", "sh", "-c", create, env!("CARGO_BIN_EXE_gregor")]);
    assert_eq!(out.status.code(), Some(7), "{}", text(&out.stderr));
    assert_eq!(
        text(&out.stdout),
        "created topic orders\n\
         TOPIC   PARTITIONS  REPLICATION-FACTOR  UNDER-REPLICATED  OFFLINE\n\
         orders  1           3                   0                 0\n"
    );
    let absent = gregor(&["test", "--", "no-such-command"]);
    assert!(text(&absent.stderr).contains("no-such-command: "), "{}", text(&absent.stderr));
    assert_eq!(absent.status.code(), Some(2));
}

/// Returns the environment variables of each service in a compose file, including those merged in with `<<`.
fn services(compose: &str) -> collections::SortedMap<String, Vec<(String, String)>> {
    let mut found: collections::SortedMap<String, Vec<(String, String)>> = Default::default();
    let mut shared = Vec::new();
    let mut owner = None;
    for line in compose.lines().filter(|line| !line.trim_start().starts_with('#')) {
        let indent = line.len() - line.trim_start().len();
        let (key, value) = line.trim().split_once(':').unwrap_or((line.trim(), ""));
        match (indent, key) {
            (0, "x-environment") => owner = None,
            (2, name) if value.is_empty() && !name.starts_with("data") => {
                owner = Some(name.to_owned());
                found.insert(name.to_owned(), shared.clone());
            }
            (_, name) if name == "CLUSTER_ID" || name.starts_with("KAFKA_") || name.ends_with("_NO_PASSWORD") => {
                let variable = (name.to_owned(), value.trim().trim_matches('"').to_owned());
                match &owner {
                    Some(owner) => found.get_mut(owner).expect("the service was inserted").push(variable),
                    None => shared.push(variable),
                }
            }
            _ => {}
        }
    }
    found
}

fn packaged(name: &str) -> String {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging").join(name);
    std::fs::read_to_string(path).expect("the packaging file is readable")
}

#[test]
fn compose_files_set_only_effective_configs() {
    let folder = TestDir::new();
    let file = folder.path("empty.properties");
    std::fs::write(&file, "").expect("the file is written");
    for (compose, size) in [("compose/single.yml", 1), ("compose/three.yml", 3)] {
        let services = services(&packaged(compose));
        assert_eq!(services.len(), size, "{compose}");
        for (name, variables) in services {
            let pairs: Vec<(&str, &str)> =
                variables.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
            let out = config_preview(&file, &["-o", "json"], &pairs);
            assert_eq!((text(&out.stderr).as_str(), out.status.code()), ("", Some(0)), "{compose} {name}");
            let rows: serde_json::Value = serde_json::from_slice(&out.stdout).expect("JSON");
            let config_count = variables.iter().filter(|(key, _)| key.starts_with("KAFKA_")).count();
            assert_eq!(rows.as_array().map(Vec::len), Some(config_count), "{compose} {name}");
            assert!(config_count >= 9, "{compose} {name}: {variables:?}");
            let ignored = self::config_preview(&file, &["--ignored", "-o", "json"], &pairs);
            assert_eq!(text(&ignored.stdout).trim(), "[]", "{compose} {name}");
        }
    }
}

/// A node process that is killed on drop.
struct NodeProcess(std::process::Child);

impl Drop for NodeProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn container_mode_formats_and_starts_from_environment_with_json_logs() {
    use std::io::{BufRead, BufReader};
    let folder = TestDir::new();
    let free = || std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let listeners = [free(), free(), free()];
    let ports: Vec<String> = listeners
        .iter()
        .map(|listener| listener.local_addr().expect("the listener is bound").port().to_string())
        .collect();
    drop(listeners);
    let mut compose = packaged("compose/single.yml").replace("/var/lib/kafka/data", &folder.path("data"));
    for (from, to) in [
        ("//broker:", "//127.0.0.1:"),
        ("1@broker:", "1@127.0.0.1:"),
        (":19092", &format!(":{}", ports[0])),
        (":29093", &format!(":{}", ports[1])),
        (":9092", &format!(":{}", ports[2])),
    ] {
        compose = compose.replace(from, to);
    }
    let variables = services(&compose).remove("broker").expect("the broker service exists");
    let mut command = Command::new(env!("CARGO_BIN_EXE_gregor"));
    command.args(["--log", "info", "server", "--container"]).env_clear().envs(variables);
    command.env("GREGOR_LOG_FORMAT", "json").env("KAFKA_GREGOR_HTTP_LISTENER", "").stderr(std::process::Stdio::piped());
    command.env("GREGOR_CONSOLE_LISTENER", "0.0.0.0:0").env("GREGOR_SCHEMA_REGISTRY_LISTENER", "0.0.0.0:0");
    command.env("TMPDIR", folder.0.path());
    let mut node = NodeProcess(command.spawn().expect("the binary runs"));
    let mut lines = BufReader::new(node.0.stderr.take().expect("stderr is piped")).lines();
    let mut seen = Vec::new();
    for line in lines.by_ref() {
        let line = line.expect("text");
        let object: serde_json::Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert!(object["timestamp"].is_string() && object["level"].is_string(), "{line}");
        seen.push(object["fields"]["message"].as_str().unwrap_or_default().to_owned());
        if seen.last().is_some_and(|message| message.contains("is ready")) {
            break;
        }
    }
    let formatted = std::fs::read_to_string(folder.path("data/meta.properties")).expect("the directory is formatted");
    assert!(formatted.contains("cluster.id=4L6g3nShT-eMCtK--X86sw"), "{formatted}");
    assert!(seen.last().is_some_and(|message| message.contains("node 1 is ready")), "{seen:?}");

    let registry = seen.iter().find_map(|message| message.strip_prefix("schema registry listens on "));
    assert_eq!(http_status(registry.expect("the registry is announced"), "/subjects", "localhost"), "200");

    let url = std::fs::read_to_string(folder.path("gregor-console.url")).expect("the address is written");
    let (credentials, rest) = url.split_once('@').expect("the address has a token");
    let token = credentials.trim_start_matches("http://gregor:");
    let console = rest.trim_end_matches("/login\n");
    assert_eq!(http_status(console, "/", "localhost"), "401");
    assert_eq!(http_status(console, "/", "example.com"), "403");
    assert!(seen.iter().all(|message| !message.contains(token)), "{seen:?}");

    drop(node);
    let mut node =
        NodeProcess(command.env_remove("GREGOR_SCHEMA_REGISTRY_NO_PASSWORD").spawn().expect("the binary runs"));
    let mut lines = BufReader::new(node.0.stderr.take().expect("stderr is piped")).lines().map_while(Result::ok);
    let about_registry = lines.find(|line| line.contains("schema registry")).expect("the registry is mentioned");
    assert!(about_registry.contains("set GREGOR_SCHEMA_REGISTRY_PASSWORD_FILE"), "{about_registry}");
}

fn http_status(address: &str, path: &str, host: &str) -> String {
    use std::io::{Read, Write};
    let mut stream = std::net::TcpStream::connect(address).expect("the port is open");
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n").expect("the request is sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("the response is text");
    response.split(' ').nth(1).unwrap_or_default().to_owned()
}

#[test]
fn binary_exits_silently_on_broken_pipe() {
    let (reader, writer) = std::io::pipe().expect("the pipe is created");
    drop(reader);
    let printing = Command::new(env!("CARGO_BIN_EXE_gregor"))
        .args(["storage", "random-uuid"])
        .stdout(writer)
        .stderr(std::process::Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let out = printing.wait_with_output().expect("the process exits");
    assert_eq!(out.status.code(), Some(141), "{}", text(&out.stderr));
    assert_eq!(text(&out.stderr), "");
}
