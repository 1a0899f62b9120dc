//! Plants a secret in every input that can hold one, and searches all that the commands write.

use super::{gregor_path, program};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};
use tempfile::TempDir;

/// Each secret starts with this, and then says where it is planted.
const PLANTED: &str = "s3cret";

const CHECKED: &str = r#"
title = "Orders reach postgres://shop:s3cret-title@db.example/shop"
sources = ["https://tracker.example/7?token=s3cret-source"]
duration = "2s"
accept = [{ id = "dns", reason = "see https://ann:s3cret-reason@wiki.example" }]
cluster = { brokers = 1, config = "server.properties" }
topic = [{ name = "orders" }]
[[workload]]
kind = "produce"
topic = "orders"
rate_per_s = 5
config = "client.properties"
library = "java"
[[workload]]
kind = "group"
topic = "orders"
properties = { group.id = "https://app:s3cret-property@shop.example" }
[[assert]]
command = ["env", "API_TOKEN=s3cret-assertion", "LOGIN=s3cret-unnamed", "sh", "check.sh", "--password", "s3cret \"<option>", "-H", "Authorization: Bearer s3cret-header"]
"#;
const CHECK: &str = r#"
cat >/dev/null
[ "$API_TOKEN" = s3cret-assertion ] || exit 2
echo "$@ $API_TOKEN $LOGIN $DATABASE_URL $DB_PASSWORD mysql://own:s3cret-printed@db"
echo "${DATABASE_URL%@*}" | cut -d: -f3
exit 1
"#;
const SERVICE: &str = r#"
title = "A service that commits first"
duration = "60s"
topic = [{ name = "in" }, { name = "out" }]
expect = { settles_within = "3s" }
timeline = [
  { at = "0s", fault = "hold-requests", api = "Produce", delay = "1m", until = "responses(OffsetCommit) >= 1" },
  { when = "responses(OffsetCommit) >= 1", fault = "client-kill", duration = "10ms" },
]
[[workload]]
kind = "produce"
topic = "in"
records = 3
[[workload]]
kind = "service"
topic = "in"
output = ["out"]
expected = { out = 1 }
users = ["ann:s3cret-user"]
setup = ["sh", "-c", "echo PGPASSWORD=s3cret-setup >&2"]
command = ["env", "KEY=s3cret-service", "sh", "service.sh"]
"#;
const SERVICE_SCRIPT: &str = r#"
echo "$KEY $DATABASE_URL $DB_PASSWORD" >&2
"$SIM" consume in -g g --from-beginning | "$SIM" produce out
"#;
const SERVER: &str = r#"
offsets.topic.replication.factor=1
ssl.key.password=s3cret-key
remote.log.storage.url=s3://AKIA:s3cret-store@bucket/a?endpoint=https://minio:s3cret-endpoint@localhost:1
sasl.oauthbearer.jwks.endpoint.url=https://app:s3cret-jwks@localhost/keys?access_token=s3cret-query
listener.name.a.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_a="s3cret-jaas";
confluent.license=s3cret-vendor
"#;
const CLIENT: &str = r#"
acks=all
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="s3cret-client";
basic.auth.user.info=ann:s3cret-info
interceptor.classes=https://app:s3cret-question@shop.example
"#;
const COMPOSE: &str = r#"
services:
  kafka:
    image: apache/kafka
    command: sh -c 'login --password s3cret-command; /etc/kafka/docker/run'
    environment:
      KAFKA_SSL_KEY_PASSWORD: s3cret-compose
      KAFKA_SASL_JAAS_CONFIG: ${JAAS}
      KAFKA_LOG_RETENTION_MS: https://app:s3cret-invalid@shop.example
"#;
const FILES: [(&str, &str); 11] = [
    ("checked.toml", CHECKED),
    ("check.sh", CHECK),
    ("service.toml", SERVICE),
    ("service.sh", SERVICE_SCRIPT),
    ("server.properties", SERVER),
    ("client.properties", CLIENT),
    ("deployment/compose.yaml", COMPOSE),
    ("invalid.toml", "title = 't'\nduration = 'https://app:s3cret-parsed@shop.example'"),
    ("invalid.properties", "node.id=1\nlog.retention.ms=password=s3cret-line"),
    ("timeout.properties", "request.timeout.ms=ann:s3cret-timeout@localhost:1"),
    ("home/gregor/config.toml", "[profile.a]\nbootstrap = 'ann:s3cret-profile@localhost:1'"),
];
const ENVIRONMENT: [(&str, &str); 2] =
    [("DATABASE_URL", "postgres://shop:s3cret-inherited@db.example/shop"), ("DB_PASSWORD", "s3cret-variable")];
/// The commands, each with its exit code and a text that shows that it has reached the secret.
const COMMANDS: [(&str, i32, &str); 22] = [
    ("gregor sim run checked.toml --no-advice --junit junit.xml --summary summary.md", 1, "{env:DATABASE_URL}"),
    ("gregor sim run checked.toml --no-advice -o json", 1, "API_TOKEN=[hidden]"),
    ("gregor sim show gregor-runs/checked-1", 0, "API_TOKEN=[hidden]"),
    ("gregor sim replay gregor-runs/checked-1 --out replayed", 1, "the same as the recorded run"),
    ("gregor sim pin gregor-runs/checked-1 --name pinned", 0, "export API_TOKEN"),
    ("gregor sim shrink checked.toml --for 0s", 0, "in 3 of 3 runs"),
    ("gregor sim run service.toml --junit service.xml --summary summary.md", 1, "{env:KEY}"),
    ("gregor sim replay gregor-runs/service-1", 1, "the same as the recorded run"),
    ("gregor sim run invalid.toml", 2, "app:[hidden]@"),
    ("gregor sim check --config server.properties --producer-config client.properties --export saved.json", 0, "wrote"),
    (
        "gregor sim check deployment --var JAAS=s3cret-var --only broker-crash --no-advice --html check.html --summary summary.md",
        1,
        "--accept",
    ),
    ("gregor sim init deployment", 0, "scenario"),
    ("gregor config preview --config server.properties", 0, "app:[hidden]@"),
    (
        "KAFKA_SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL=https://s3cret-token@localhost gregor config preview -c server.properties -o json",
        0,
        "[hidden]@",
    ),
    ("gregor server -c invalid.properties --log-format json", 1, "[hidden]"),
    ("gregor server -c server.properties --override node.id=https://app:s3cret-override@localhost", 1, "[hidden]"),
    ("gregor topic list -b ann:s3cret-bootstrap@localhost:1", 2, ""),
    ("gregor topic list -b localhost:1 --command-config timeout.properties", 1, "[hidden]"),
    ("gregor schema list -b localhost:1 --schema-registry http://ann:s3cret-registry@localhost:1", 1, "localhost:1"),
    ("gregor topic list --wait https://ann:s3cret-argument@localhost", 2, "[hidden]"),
    ("GREGOR_BOOTSTRAP=ann:s3cret-help@localhost:1 gregor topic list --help", 0, "GREGOR_BOOTSTRAP"),
    ("gregor profile list", 0, "[hidden]"),
];

/// Runs a line of the shell in a directory, and returns its exit code and all that it has printed.
fn run(directory: &Path, line: &str) -> (i32, String) {
    let programs = gregor_path().parent().expect("the program is in a directory").display().to_string();
    let mut command = Command::new("sh");
    command.args(["-c", &format!("exec 2>&1; {line}")]).current_dir(directory).stdin(Stdio::null());
    command.env_clear().envs(ENVIRONMENT).env("SIM", program()).env("XDG_CONFIG_HOME", directory.join("home"));
    command.env("PATH", format!("{programs}:{}", std::env::var("PATH").expect("PATH is set")));
    let output = command.output().expect("the shell runs");
    (output.status.code().expect("no signal has ended it"), String::from_utf8_lossy(&output.stdout).into_owned())
}

fn project() -> TempDir {
    let project = tempfile::tempdir().expect("the directory is created");
    for (name, text) in FILES {
        let path = project.path().join(name);
        fs::create_dir_all(path.parent().expect("the path has a parent")).expect("the directory is created");
        fs::write(path, text).expect("the file is written");
    }
    project
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).expect("the directory exists").map(|entry| entry.expect("it is read").path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

#[test]
fn no_command_writes_a_secret_of_any_input() {
    let project = project();
    let mut written = Vec::new();
    let mut problems = Vec::new();
    for (line, expected_code, expected_text) in COMMANDS {
        let (code, output) = run(project.path(), line);
        if code != expected_code || !output.contains(expected_text) {
            problems.push(format!("{line} has exited with {code}, and should print '{expected_text}':\n{output}"));
        }
        written.push((line.to_owned(), output));
    }
    for file in files_below(project.path())
        .iter()
        .filter(|file| FILES.iter().all(|(name, _)| **file != project.path().join(name)))
    {
        written.push((file.display().to_string(), String::from_utf8_lossy(&fs::read(file).unwrap()).into_owned()));
    }

    for (place, text) in &written {
        for (start, _) in text.match_indices(PLANTED) {
            let secret = String::from_iter(text[start..].chars().take(20));
            // A scenario that the user keeps has the values of variables with ordinary names.
            if !(secret.starts_with("s3cret-unnamed")
                && (place.ends_with("pinned.toml") || place.ends_with("shrunk.toml")))
            {
                problems.push(format!("{place} has {secret}"));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn records_and_credentials_for_the_user_stay_exact() {
    let project = project();
    let record = r#"{"url":"https://ann:s3cret-variable@shop.example"}"#;
    let script = format!(
        "gregor topic create a && echo '{record}' | gregor produce a && gregor consume a --from-beginning --exit\n\
         gregor cluster start -o json"
    );
    fs::write(project.path().join("test.sh"), script).unwrap();
    let (_, output) = run(project.path(), "gregor test -n 1 --sasl plain -- sh test.sh");
    assert!(output.contains(record) && output.contains("http://gregor:") && !output.contains("[hidden]"), "{output}");
}
