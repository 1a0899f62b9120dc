//! End-to-end tests of `gregor sim check` and `gregor sim init`, in an empty directory.

use super::program;
use serde_json::{Value, json};
use std::{fs, path::Path, process::Command};

/// Runs `gregor sim` in `folder`, asserts its exit code, and returns its standard output and error.
fn sim(folder: &Path, arguments: &str, code: i32) -> (String, String) {
    let mut command = Command::new(program());
    command.current_dir(folder).env_remove("GREGOR_BOOTSTRAP").arg("sim").args(arguments.split(' '));
    let output = command.output().expect("the binary runs");
    let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert_eq!(output.status.code(), Some(code), "{arguments}:\n{out}\n{error}");
    (out, error)
}

#[test]
fn check_shows_loss_of_single_node_and_the_change_that_helps() {
    let folder = tempfile::tempdir().unwrap();
    let server = "process.roles=broker,controller\ncontroller.quorum.voters=1@localhost:9093\n\
                  offsets.topic.replication.factor=1\n";
    fs::write(folder.path().join("server.properties"), server).unwrap();
    fs::write(folder.path().join("consumer.properties"), "auto.offset.reset=earliest").unwrap();
    let arguments = "check server.properties consumer.properties --library java --thorough -o json \
                     --only broker-crash,power-loss,lost-disk,isolated-leader";
    let (out, _) = sim(folder.path(), arguments, 1);
    let report: Value = serde_json::from_str(&out).unwrap();
    let find = |list: &str, name: &str| {
        report[list].as_array().unwrap().iter().find(|entry| entry["scenario"] == name).unwrap().clone()
    };
    assert_eq!(find("results", "broker-crash")["outcomes"]["lost"], 0);
    assert_eq!(find("results", "broker-crash")["write_outage_until_fault_ends"], true);
    assert!(find("results", "lost-disk")["outcomes"]["lost"].as_u64() > Some(0));
    let flush = json!({ "server.log.flush.interval.messages": "1" });
    assert_eq!(find("results", "power-loss")["advice"]["helped"][0]["change"], flush);
    let helped = find("results", "lost-disk")["advice"]["helped"].to_string();
    assert!(!helped.contains("flush"), "a flush saves no disk: {helped}");
    assert_eq!(report["best_changes"][0]["change"], flush);
    assert_eq!(find("not_run", "isolated-leader")["reason"], "one node");
    assert_eq!(report["verdict"]["status"], "fail");

    // The runs only confirm the quorum of one and the two topics with one replica.
    let (out, _) =
        sim(folder.path(), "check server.properties consumer.properties --library java --only power-loss", 1);
    let parts = ["the quorum is lost", "\npower-loss ", "- server.log.flush.interval.messages=1", "FAIL: 3 weaknesses"];
    assert!(parts.map(|part| out.find(part).expect(&out)).is_sorted(), "{out}");
}

#[test]
fn check_explains_runs_only_if_verbose_and_with_the_ids_of_the_user() {
    let folder = tempfile::tempdir().unwrap();
    let server = "controller.quorum.voters=71@a:9093,72@b:9093,73@c:9093\ndefault.replication.factor=3\n\
                  min.insync.replicas=2";
    fs::write(folder.path().join("server.properties"), server).unwrap();
    let check = |option: &str| {
        let out = sim(folder.path(), &format!("check server.properties --only broker-crash --no-advice{option}"), 0).0;
        Vec::from_iter(out.split_whitespace()).join(" ")
    };

    let verbose = check(" -v");
    assert!(verbose.contains("killed") && verbose.contains("Broker 7"), "{verbose}");
    assert!(!check("").contains("as the leader of"));
}

/// Partitions share buffers and connections, so only runs can show that a few of them stand for all.
#[test]
fn check_gives_same_answer_for_one_partition_of_each_kind_as_for_all() {
    let folder = tempfile::tempdir().unwrap();
    let server = "default.replication.factor=3\nmin.insync.replicas=2";
    fs::write(folder.path().join("server.properties"), server).unwrap();
    let results = |option: &str| {
        let shape = "--brokers 6 --rack-count 2 --partitions 12";
        let arguments =
            format!("check server.properties {shape} --only long-pause,zone-outage --no-advice -o json{option}");
        let report: Value = serde_json::from_str(&sim(folder.path(), &arguments, 1).0).unwrap();
        report["results"].as_array().unwrap().clone()
    };

    let reduced = results("");
    let full = results(" --no-reduction");
    assert_eq!((reduced.len(), full.len()), (2, 2));
    for (reduced, full) in reduced.iter().zip(&full) {
        assert_eq!(reduced["passed"], full["passed"]);
        assert_eq!(reduced["write_outage_until_fault_ends"], full["write_outage_until_fault_ends"]);
        let values = |outcome: &str| [reduced, full].map(|run| run["outcomes"][outcome].as_u64().unwrap());
        for harm in ["lost", "duplicated", "failed", "offline"] {
            let [of_reduced, of_full] = values(harm);
            assert_eq!(of_reduced > 0, of_full > 0, "{harm}");
        }
        // The calibration has the same tolerance.
        let [of_reduced, of_full] = values("write_outage_ms");
        assert!(of_reduced.abs_diff(of_full) <= of_full / 5, "{of_reduced} ms against {of_full} ms");
    }
}

#[test]
fn check_names_weak_acks_once_with_their_line() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("producer.properties"), "acks=1").unwrap();
    let arguments = "check producer.properties --library java --only isolated-leader --no-advice -o json";
    let report: Value = serde_json::from_str(&sim(folder.path(), arguments, 1).0).unwrap();

    let [weakness] = &report["verdict"]["weaknesses"].as_array().unwrap()[..] else { panic!("{report}") };
    assert!(weakness["what"].to_string().contains("producer.acks=1 at producer.properties:1"), "{weakness}");
}

#[test]
fn check_is_inconclusive_only_if_library_changes_verdict_and_until_that_is_accepted() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("producer.properties"), "acks=all").unwrap();
    sim(folder.path(), "check producer.properties --only quorum-loss --no-advice", 0);

    let arguments = "check producer.properties --only long-pause --no-advice";
    let out = Vec::from_iter(sim(folder.path(), arguments, 7).0.split_whitespace()).join(" ");
    assert!(out.contains("with librdkafka, write outage is") && out.contains("--library java"), "{out}");
    let (out, _) = sim(folder.path(), &format!("{arguments} --accept library reviewed"), 0);
    assert!(out.contains("ok, with 1 accepted question"), "{out}");
}

#[test]
fn check_passes_sound_cluster_with_zookeeper_and_names_its_known_risk() {
    let folder = tempfile::tempdir().unwrap();
    let server = "zookeeper.connect=a:2181,b:2181,c:2181\ndefault.replication.factor=3\nmin.insync.replicas=2";
    fs::write(folder.path().join("server.properties"), server).unwrap();
    let arguments = "check server.properties --only broker-crash,slow-disk --no-advice -o json";
    let report: Value = serde_json::from_str(&sim(folder.path(), arguments, 0).0).unwrap();

    let outcome = |run: usize, name: &str| report["results"][run]["outcomes"][name].as_u64().unwrap();
    assert!((15_000..25_000).contains(&outcome(0, "write_outage_ms")), "{report}");
    assert!(outcome(1, "write_latency_ms") >= 500, "{report}");
    assert!(report["verdict"]["known_risk"].as_str().unwrap().contains("Kafka 4.1"), "{report}");
}

#[test]
fn gate_asks_about_removed_right_without_a_run_until_that_is_accepted() {
    let folder = tempfile::tempdir().unwrap();
    for (side, operations) in [("old", "[Read, Write]"), ("new", "[Read]")] {
        let directory = folder.path().join(side);
        let user = format!(
            "apiVersion: kafka.strimzi.io/v1\nkind: KafkaUser\nmetadata: {{ name: shop }}\nspec:\n  authorization:\n    \
             acls: [{{ resource: {{ type: topic, name: orders }}, operations: {operations} }}]"
        );
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("server.properties"), SOUND).unwrap();
        fs::write(directory.join("users.yaml"), user).unwrap();
    }
    let (out, _) = sim(folder.path(), "check new --baseline old", 7);
    assert!(out.contains("old/users.yaml:6: this change removes") && out.contains("No run was needed"), "{out}");

    let name = out.split_whitespace().skip_while(|word| *word != "--accept").nth(1).unwrap().trim_matches('\'');
    assert!(name.starts_with("KafkaUser/shop:acls.allow.topic.orders.write="), "{out}");
    sim(folder.path(), &format!("check new --baseline old --accept {name} retired"), 0);
    sim(folder.path(), "check old --baseline new", 0);
}

#[test]
fn acceptance_ends_when_the_text_that_it_is_about_changes() {
    let script = |count| format!("kafka-topics --create --topic a --replication-factor {count}");
    let compose =
        |count| format!("services:\n  k:\n    image: apache/kafka\n    post_start:\n      - 0\n      - {count}\n");
    let alias = |count| format!("x-a: &a [{count}]\nservices:\n  k:\n    image: apache/kafka\n    post_start: *a\n");
    let vendor = |count| format!("{SOUND}\nconfluent.placement=rack-{count}");
    type TextOf<'a> = &'a dyn Fn(u8) -> String;
    let texts: [(&str, &str, TextOf<'_>); 4] = [
        ("compose.yaml", "post_start=@", &alias),
        ("topics.sh", "unread-file=topics.sh@", &script),
        ("compose.yaml", "post_start=@", &compose),
        ("server.properties", "confluent.placement=@", &vendor),
    ];
    for (file, start, text) in texts {
        let folder = tempfile::tempdir().unwrap();
        if file == "topics.sh" {
            fs::write(folder.path().join("server.properties"), SOUND).unwrap();
        }
        let ask = |count, accepted: &str| {
            fs::write(folder.path().join(file), text(count)).unwrap();
            let mut command = Command::new(program());
            command.args(format!("sim check . --only broker-crash --no-advice {accepted}").split_whitespace());
            let output = String::from_utf8(command.current_dir(folder.path()).output().unwrap().stdout).unwrap();
            let words = Vec::from_iter(output.split_whitespace());
            words.windows(2).find(|pair| pair[0] == "--accept" && pair[1].starts_with(start)).map(|pair| pair.join(" "))
        };

        let accepted = ask(3, "").expect(start) + " reviewed";
        assert_eq!(ask(3, &accepted), None);
        assert!(ask(1, &accepted).is_some(), "{accepted}");
    }
}

#[test]
fn short_help_of_check_fits_a_tall_screen() {
    let folder = tempfile::tempdir().unwrap();
    let (short, _) = sim(folder.path(), "check -h", 0);
    assert!(short.lines().count() <= 60, "{short}");
    let (long, _) = sim(folder.path(), "check --help", 0);
    assert!(long.contains("--no-reduction") && long.contains("slow-disk"), "{long}");
}

const SOUND: &str = "process.roles=broker\nbroker.rack=a\ndefault.replication.factor=3\nmin.insync.replicas=2\n";

#[test]
fn gate_fails_for_known_incident_and_shorter_retention_and_passes_their_cure() {
    let folder = tempfile::tempdir().unwrap();
    let change = "offsets.topic.replication.factor=1\noffsets.retention.minutes=1\nlog.retention.minutes=1";
    fs::write(folder.path().join("old.properties"), SOUND).unwrap();
    fs::write(folder.path().join("new.properties"), format!("{SOUND}{change}")).unwrap();
    let options = "--only offsets-one-replica --no-advice";

    let arguments = format!("check new.properties --baseline old.properties --summary report.md {options}");
    let (out, _) = sim(folder.path(), &arguments, 1);
    assert_eq!(out.matches("What gets worse without a run").count(), 1, "{out}");
    let report = fs::read_to_string(folder.path().join("report.md")).unwrap();
    for evidence in [
        "`new.properties:5`",
        "| `offsets-one-replica` | orders | read outage |",
        "retention.ms falls from 7 days to 1 minute",
        "offsets.retention.minutes falls from 7 days to 1 minute",
    ] {
        assert!(report.contains(evidence), "{evidence}: {report}");
    }
    sim(folder.path(), &format!("check old.properties --baseline new.properties {options}"), 0);
}

#[test]
fn drain_passes_unless_it_empties_zone() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("server.properties"), SOUND).unwrap();
    let arguments = "check server.properties --brokers 4 --only offsets-one-replica --no-advice --drain";
    assert!(sim(folder.path(), &format!("{arguments} 4"), 0).0.contains("crash-during-move"));
    assert!(sim(folder.path(), &format!("{arguments} 3"), 1).0.contains("would stop with one zone"));
}

#[test]
fn check_names_line_of_invalid_value() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("server.properties"), "node.id=1\nlog.retention.ms=7d\n").unwrap();
    let (_, error) = sim(folder.path(), "check --config server.properties", 2);
    assert!(error.contains("server.properties:2") && error.contains("log.retention.ms"), "{error}");
}

#[test]
fn check_reads_no_file_that_gregor_has_written() {
    let folder = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| {
        let path = folder.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let check = |code| sim(folder.path(), "check . --no-advice --only rolling-restart -o json", code).0;
    let server = "default.replication.factor=3\nmin.insync.replicas=2\n";
    write("server.properties", server);
    write("report.json", &check(0));

    sim(folder.path(), "init", 0);
    let example = fs::read_to_string(folder.path().join("scenarios/example.toml")).unwrap();
    write("scenarios/example.toml", &example.replace("title = \"", "title = \"Kafka, min.insync.replicas: "));
    sim(folder.path(), "replay scenarios/example.toml --seed 1 --out kept", 0);
    write("gregor-data/cluster/node-1/server.properties", server);
    let report = check(0);
    for name in ["scenario.schema.json", "run.json", "report.json", "gregor-data"] {
        assert!(!report.contains(name), "{report}");
    }

    // A file of the user's is not skipped for its name.
    write("mine/run.json", r#"{"kafka": {"min.insync.replicas": 1}}"#);
    assert!(check(7).contains("run.json"));
}

#[test]
fn init_pins_job_to_commit_of_build() {
    let folder = tempfile::tempdir().unwrap();
    sim(folder.path(), "init", 0);
    let workflow = fs::read_to_string(folder.path().join(".github/workflows/gregor.yml")).unwrap();
    assert!(workflow.contains(concat!("SOURCE_COMMIT: \"", env!("GREGOR_CHECKOUT_COMMIT"), "\"\n")), "{workflow}");
    assert!(workflow.contains(concat!("SOURCE_REPOSITORY: \"", env!("GREGOR_CHECKOUT_REPOSITORY"), "\"\n")));
}

#[test]
fn repository_of_job_has_no_credentials_or_local_path() {
    use code_version::checkout::github_repository;
    for url in [
        "https://github.com/team/gregor",
        "https://alice:s3c@ret@github.com/team/gregor.git/",
        "git@github.com:team/gregor.git",
        "ssh://git@github.com/team/gregor.git",
    ] {
        assert_eq!(github_repository(url), Some("team/gregor"), "{url}");
    }
    for url in [
        "",
        "/home/alice/gregor",
        "../alice@github.com:team/gregor",
        "file://github.com/team/gregor",
        "https://github.com.example.org/team/gregor",
        "https://github.com@example.org/team/gregor",
        "https://github.com/team/gregor?token=secret",
        "https://github.com/team/gregor/secret",
    ] {
        assert_eq!(github_repository(url), None, "{url}");
    }
}

#[test]
fn init_writes_scenario_that_passes_and_overwrites_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let workflow = folder.path().join(".github/workflows/gregor.yml");
    fs::create_dir_all(workflow.parent().unwrap()).unwrap();
    fs::write(&workflow, "mine").unwrap();
    sim(folder.path(), "init", 0);
    assert_eq!(fs::read_to_string(&workflow).unwrap(), "mine");
    sim(folder.path(), "run scenarios", 0);
    sim(folder.path(), "init", 2);
}
