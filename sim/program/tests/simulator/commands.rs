//! The commands of `gregor sim` as a user runs them: on scenario files, in a directory outside the source tree.

use super::program;
use serde_json::Value;
use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};
use tempfile::TempDir;

/// Loses records with `acks=1`, and none with `acks=all`.
const ISOLATED_LEADER: &str = r#"
title = "An isolated leader"
duration = "8s"
cluster = { defaults = "gregor" }
timeline = [{ at = "1s", fault = "isolate", node = "leader of orders-0", duration = "6s" }]
topic = [{ name = "orders", partitions = 1 }]
workload = [{ kind = "produce", topic = "orders", config = "producer.properties", library = "java" }]
matrix = { "producer.acks" = [1, "all"] }
"#;

/// A user's working directory.
pub struct Project(TempDir);

impl Project {
    pub fn new() -> Self {
        let project = Self(tempfile::tempdir().expect("the directory is created"));
        project.write("ci/orders.toml", ISOLATED_LEADER);
        project.write("ci/producer.properties", "bootstrap.servers=kafka:9092\nlinger.ms=5\n");
        project
    }

    pub fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("the path has a parent")).expect("the directory is created");
        fs::write(path, text).expect("the file is written");
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Runs `gregor sim`, checks its exit code, and returns its standard output and standard error.
    pub fn sim(&self, arguments: &str, code: i32) -> (String, String) {
        self.sim_in(".", arguments, code)
    }

    /// Like [`Self::sim`], in a directory of the project.
    fn sim_in(&self, directory: &str, arguments: &str, code: i32) -> (String, String) {
        let mut command = Command::new(program());
        command.arg("sim").args(arguments.split(' ')).current_dir(self.0.path().join(directory)).env("COLUMNS", "100");
        let out = command.output().expect("the binary runs");
        let [output, errors] = [out.stdout, out.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        assert_eq!(out.status.code(), Some(code), "{arguments}\n{output}{errors}");
        (output, errors)
    }
}

#[test]
fn run_reports_each_variant_of_a_directory_in_every_format() {
    let project = Project::new();
    project.write("Cargo.toml", "[package]\nname = 'shop'\n");
    project.write("summary.md", "An earlier step\n");
    let (output, errors) = project.sim("run . -o json --junit out/junit.xml --summary summary.md", 1);
    assert!(
        errors.contains("Cargo.toml") && errors.matches("1 key of ci/producer.properties").count() == 1,
        "{errors}"
    );
    let document: Value = serde_json::from_str(&output).unwrap();
    let [lossy, safe] = &document["results"].as_array().unwrap()[..] else { panic!("{output}") };
    assert!(lossy["variant"] == "producer.acks=1" && lossy["passed"] == false && lossy["violations"] == 0, "{lossy}");
    assert!(lossy["outcomes"]["lost"].as_u64() > Some(0) && lossy["findings"][0]["outcome"] == "lost", "{lossy}");
    assert!(safe["passed"] == true && safe["seed"] == 1 && safe["faults_injected"] == 1, "{safe}");
    let helped = &lossy["advice"]["helped"][0];
    assert!(
        helped["change"]["producer.acks"] == "all" && helped["prices"].to_string().contains("write_outage"),
        "{lossy}"
    );
    let junit = project.read("out/junit.xml");
    for part in ["producer.acks=all, seed 1", "<property name=\"lost\" value=\"0\"/>", "type=\"expectation: lost\""] {
        assert!(junit.contains(part), "{part} in {junit}");
    }
    let summary = project.read("summary.md");
    assert!(
        summary.starts_with("An earlier step\n") && summary.contains("| producer.acks=1 | **FAIL** |"),
        "{summary}"
    );
    let run = serde_json::from_str::<Value>(&project.read("gregor-runs/orders-v1-1/run.json")).unwrap();
    let build = run["commit"].as_str().filter(|commit| !commit.is_empty()).or(run["code_version"].as_str());
    for part in ["replay ../failed/gregor-runs/orders-v1-1`", "--name gregor-runs --dir ../failed`", build.unwrap()] {
        assert!(summary.contains(part), "{part} in {summary}");
    }
    for directory in ["gregor-runs", "."] {
        let (_, errors) = project.sim(&format!("replay {directory}"), 2);
        assert!(errors.trim_end().ends_with("gregor-runs/orders-v1-1"), "{errors}");
    }

    project.write("ci/orders.toml", &ISOLATED_LEADER.replace("[1, \"all\"]", "[\"all\"]"));
    assert_eq!(project.read("gregor-runs/.gitignore"), "*\n");
    let report = project.read("gregor-runs/orders-v1-1/report.html");
    assert!(report.contains("producer.acks=1") && report.contains("With producer.acks=all"));
    project.sim("run ci", 0);
    assert!(!project.0.path().join("gregor-runs/orders-v1-1").exists(), "the failure is out of date");
}

#[test]
fn moved_run_directory_replays_shrinks_and_pins_without_its_scenario() {
    let ci = Project::new();
    let laptop = Project(tempfile::tempdir().unwrap());
    ci.write("ci/orders.toml", &ISOLATED_LEADER.replace("[1, \"all\"]", "[1]"));
    let root = ci.0.path().canonicalize().unwrap().display().to_string();
    let (output, _) = ci.sim(&format!("run {root}/ci/orders.toml --no-advice"), 1);
    assert!(output.contains("replay: gregor sim replay gregor-runs/orders-v1-1\n"), "{output}");
    assert!(!ci.read("gregor-runs/orders-v1-1/run.json").contains(&root));
    fs::rename(ci.0.path().join("gregor-runs/orders-v1-1"), laptop.0.path().join("run")).unwrap();
    drop(ci);

    let (replayed, errors) = laptop.sim("replay run", 1);
    assert!(replayed.contains("the same as the recorded run") && !errors.contains("warning"), "{replayed}{errors}");
    assert!(laptop.sim("show run", 0).0.contains("misses an expectation"));
    let (shrunk, _) = laptop.sim("shrink run --for 0s", 0);
    assert!(shrunk.contains("misses the expectation for 'lost' in 3 of 3 runs"), "{shrunk}");
    assert!(laptop.sim("pin shrunk.toml --name loss", 0).1.contains("ci/producer.properties was not found"));
    assert!(laptop.read("scenarios/loss.toml").contains("isolate"));
    assert!(!laptop.sim("pin run --name whole", 0).1.contains("differs"));
    assert!(laptop.sim("pin run --name loss", 2).1.contains("scenarios/loss.toml exists"));

    laptop.write("run/scenario.toml", &laptop.read("run/scenario.toml").replace("\"isolate\"", "\"restart\""));
    assert!(laptop.sim("replay run", 0).1.contains("warning: run/scenario.toml was edited"));
}

#[test]
fn replay_adds_the_checks_of_the_self_test_to_the_same_run() {
    let project = Project::new();
    let (of_user, _) = project.sim("replay ci/orders.toml --out run", 1);
    assert!(of_user.contains("Checked Kafka's guarantees in ") && !of_user.contains("invariant"), "{of_user}");

    for command in ["replay run --all-checks --out checked", "replay checked"] {
        let (output, _) = project.sim(command, 1);
        assert!(output.contains("no invariant violated"), "{output}");
        assert!(output.contains(": the same as the recorded run"), "{output}");
    }
}

#[test]
fn run_that_differs_from_its_directory_is_explained_by_platform_or_commit() {
    let project = Project::new();
    project.sim("replay ci/orders.toml --out run", 1);
    let mut summary: Value = serde_json::from_str(&project.read("run/run.json")).unwrap();
    assert_eq!(summary["target"], env!("GREGOR_TARGET"));
    let mut record = |key: &str, value: &str| {
        summary[key] = value.into();
        project.write("run/run.json", &summary.to_string());
    };

    record("compiler", "rustc 1.0.0");
    let (output, errors) = project.sim("replay run", 1);
    assert!(output.ends_with("the same as the recorded run\n") && !errors.contains("warning"), "{output}{errors}");

    record("hash", "0");
    let (output, _) = project.sim("replay run", 3);
    assert!(output.contains("1.0.0,") && !output.contains("NOT DETERMINISTIC"), "{output}");
    assert!(project.sim("shrink run --for 0s", 0).1.contains("1.0.0,"));
    assert!(project.sim("pin run --name loss", 0).1.contains("1.0.0,"));

    record("compiler", env!("GREGOR_COMPILER"));
    assert!(project.sim("replay run", 3).0.contains("NOT DETERMINISTIC"));

    record("code_version", "0");
    record("commit", "5bd1e9");
    assert!(project.sim("replay run", 1).1.contains("build gregor from commit 5bd1e9"));
}

#[test]
fn run_directory_in_the_form_of_another_build_names_that_build() {
    let project = Project::new();
    project.sim("replay ci/orders.toml --out run", 1);
    let mut summary: Value = serde_json::from_str(&project.read("run/run.json")).unwrap();
    project.write("run/timeline.jsonl", "{}\n");
    assert!(project.sim("show run", 2).1.contains("run/timeline.jsonl is damaged"));

    summary["code_version"] = "0".into();
    summary["commit"] = "5bd1e9".into();
    project.write("run/run.json", &summary.to_string());
    project.write("run/scenario.toml", "key_of_that_build = 1\n");
    for command in ["show run", "replay run"] {
        assert!(project.sim(command, 2).1.contains("build gregor from commit 5bd1e9"), "{command}");
    }

    project.write("run/run.json", r#"{ "code_version": "0", "commit": "5bd1e9" }"#);
    for command in ["replay run", "show run", "shrink run", "pin run --name loss"] {
        let (_, errors) = project.sim(command, 2);
        for part in ["run is from build 0,", "from commit 5bd1e9", "`gregor sim replay run/scenario.toml`"] {
            assert!(errors.contains(part), "{part} in {errors}");
        }
    }
}

#[test]
fn failure_still_shrinks_and_pins_after_its_properties_file_is_fixed() {
    let project = Project::new();
    let scenario = ISOLATED_LEADER.replace("matrix = { \"producer.acks\" = [1, \"all\"] }", "");
    project.write("ci/orders.toml", &scenario.replace("\"An isolated leader\"", "'No \"paid\" order is lost'"));
    project.write("ci/producer.properties", "acks=1\n");
    project.sim("replay ci/orders.toml --out run", 1);
    assert!(!project.sim("shrink run --for 0s", 0).1.contains("has changed"));

    project.write("ci/producer.properties", "acks=all\n");
    let (output, errors) = project.sim("shrink run --for 0s", 0);
    assert!(errors.contains("ci/producer.properties has changed since the run"), "{errors}");
    assert!(output.contains("in 3 of 3 runs, with the properties of the original run"), "{output}");

    let (output, _) = project.sim("pin shrunk.toml --name loss", 0);
    assert!(output.contains("It passes.") && output.contains("Keep the original in CI too"), "{output}");
    let pinned = project.read("scenarios/loss.toml");
    assert!(pinned.contains("order is lost") && !pinned.contains("misses"), "{pinned}");
}

#[test]
fn pin_refuses_to_start_a_second_directory_of_scenarios_below_the_root() {
    let project = Project::new();
    project.write(".git/HEAD", "");
    project.write("scenarios/README.md", "");
    let (_, errors) = project.sim_in("ci", "pin orders.toml --name loss", 2);
    assert!(errors.contains("your scenarios are in ../scenarios"), "{errors}");
    assert!(!project.0.path().join("ci/scenarios").exists());

    project.sim_in("ci", "pin orders.toml --name loss --out ../scenarios", 0);
    assert!(project.read("scenarios/loss.toml").contains("../ci/producer.properties"));
}

#[test]
fn advice_names_the_open_question_that_remains_after_a_change() {
    let project = Project::new();
    let scenario = ISOLATED_LEADER.replace(", library = \"java\"", "").replace("[1, \"all\"]", "[1]");
    project.write("ci/orders.toml", &scenario);
    project.sim("run ci --summary summary.md", 1);
    let summary = project.read("summary.md");
    assert!(summary.contains("not ok. Open question: ") && summary.contains("names no client library"), "{summary}");
}

#[test]
fn crash_under_acks_1_stays_inconclusive_and_shows_its_loss_in_a_further_run() {
    let project = Project::new();
    let scenario = "title = 'A crash'\nduration = '8s'\ntopic = [{ name = 'orders', replicas = 3 }]\n\
                    workload = [{ kind = 'produce', topic = 'orders', \
                                  properties = { acks = 1, max.in.flight.requests.per.connection = 1 } }]\n\
                    timeline = [{ at = '2s', fault = 'power-loss', node = 'leader of orders-0' }]";
    project.write("crash.toml", scenario);
    let result = |options: &str| {
        let (output, _) = project.sim(&format!("run crash.toml -o json{options}"), 7);
        serde_json::from_str::<Value>(&output).unwrap()["results"][0].take()
    };

    let plain = result(" --no-advice");
    let shown = result("");
    assert_eq!((&plain["lagging_followers"], &shown["outcomes"]), (&Value::Null, &plain["outcomes"]));
    assert!(shown["outcomes"]["lost"] == 0 && shown["questions"]["open"][0]["id"] == "unreplicated-records", "{shown}");

    let further = &shown["lagging_followers"];
    let lost = further["lost"].as_u64().filter(|lost| *lost > 0).unwrap_or_else(|| panic!("{further}"));
    let (replayed, _) = project.sim(&format!("replay {}", further["replay"].as_str().unwrap()), 1);
    assert!(replayed.contains(&format!("lost is {lost}, expected 0")), "{replayed}");
}

#[test]
fn advice_and_report_have_the_setting_that_has_decided_an_outage() {
    let project = Project::new();
    let scenario = "title = 'A member crashes'\nduration = '60s'\ntopic = [{ name = 'orders', partitions = 2 }]\n\
                    workload = [{ kind = 'produce', topic = 'orders', rate_per_s = 4 }, \
                                { kind = 'group', topic = 'orders', clients = 2 }]\n\
                    timeline = [{ at = '2s', fault = 'client-kill', node = 'consumer 1', duration = '55s' }]\n\
                    expect.read_outage = '20s'";
    project.write("crash.toml", scenario);
    let (output, _) = project.sim("run crash.toml -o json", 1);
    let advice = serde_json::from_str::<Value>(&output).unwrap()["results"][0]["advice"].take();

    let best = &advice["helped"][0];
    assert!(best["change"]["consumer.session.timeout.ms"] == "10000" && best["passed"] == true, "{advice}");
    assert!(best["further_prices"][0].as_str().unwrap().contains("pauses for longer"), "{best}");
    // The explanation rules out these timeouts, though the outage is longer than each.
    for key in ["request.timeout.ms", "broker.session.timeout.ms", "metadata.max.age.ms"] {
        assert!(!advice.to_string().contains(key), "{key} in {advice}");
    }
    assert!(project.read("gregor-runs/crash-1/report.html").contains("consumer.session.timeout.ms=45000"));
}

/// The leader acknowledges records alone, and then loses its disk. The last step needs the ISR to have shrunk.
const LAGGING_FOLLOWER: &str = r#"
title = "A leader loses its disk while its follower lags"
duration = "12s"
cluster = { defaults = "gregor", config = "../config/server.properties" }
topic = [{ name = "orders", replicas = 2 }]
workload = [{ kind = "produce", topic = "orders", rate_per_s = 2, config = "../config/producer.properties", library = "java" }]
timeline = [
  { at = "1s", fault = "hold-requests", node = "replica 2 of orders-0", api = "Fetch", delay = "10s", duration = "10s" },
  { when = "isr(orders-0) <= 1", after = "2s", fault = "disk-replaced", node = "leader of orders-0", duration = "1s" },
]
expect = { acknowledged = { min = 20 }, offline = "any" }
"#;

#[test]
fn shrunk_and_pinned_failure_passes_after_either_fix_to_the_properties_file() {
    let project = Project::new();
    let server = "gregor.config.limits=relaxed\nunclean.leader.election.enable=true\nreplica.lag.time.max.ms=2000\n";
    project.write("config/server.properties", server);
    project.write("config/producer.properties", "acks=all\n");
    project.write("ci/night.toml", LAGGING_FOLLOWER);
    project.sim("run ci/night.toml --no-advice", 1);
    project.sim("shrink gregor-runs/night-1 --out-file found/small/shrunk.toml", 0);
    project.sim("pin found/small/shrunk.toml --name small", 0);
    project.sim("pin gregor-runs/night-1 --name whole", 0);
    assert_eq!(project.sim("run scenarios --no-advice", 1).0.matches("misses an expectation: lost").count(), 2);
    for fix in ["min.insync.replicas=2", "replica.lag.time.max.ms=30000"] {
        project.write("config/server.properties", &format!("{server}{fix}"));
        project.sim("run scenarios found", 0);
    }
}

#[test]
fn fault_stays_required_when_a_harmless_step_precedes_it() {
    let project = Project::new();
    let harmless = "timeline = [{ at = '0s', fault = 'pause', node = 'leader of orders-0', duration = '100ms' }, ";
    let scenario = ISOLATED_LEADER.replace("[1, \"all\"]", "[1]").replace("timeline = [", harmless);
    project.write("ci/orders.toml", &scenario);
    project.sim("shrink ci/orders.toml --for 0s", 0);
    project.sim("pin shrunk.toml --name loss", 0);
    for file in ["shrunk.toml", "scenarios/loss.toml"] {
        let saved = project.read(file);
        assert!(saved.contains("pause") && saved.contains("isolate") && !saved.contains("optional"), "{saved}");
    }
}

/// As a sweep would record it. The last step finds its node down.
const SWEPT_DISK_LOSS: &str = r#"
title = "A leader loses its disk"
duration = "4s"
generated = { budget = "within" }
cluster = { defaults = "gregor", combined = false, config = "server.properties" }
topic = [{ name = "orders", replicas = 3 }]
workload = [{ kind = "produce", topic = "orders" }]
timeline = [
  { at = "1s", fault = "disk-replaced", node = 1, duration = "2s" },
  { at = "2s", fault = "kill", node = 1, duration = "500ms" },
]
expect = { leader_changes = 0 }
"#;

#[test]
fn shrunk_and_pinned_failure_of_sweep_fails_when_its_fault_is_withheld() {
    let project = Project::new();
    project.write("ci/server.properties", "min.insync.replicas=2\n");
    project.write("ci/swept.toml", SWEPT_DISK_LOSS);
    project.sim("shrink ci/swept.toml --for 0s --out-file scenarios/shrunk.toml", 0);
    project.sim("pin ci/swept.toml --name whole", 0);
    let (output, _) = project.sim("run scenarios --no-advice", 1);
    assert_eq!(output.matches("misses an expectation: leader_changes").count(), 2, "{output}");
    assert_eq!(output.matches("step 2 (kill of 1)").count(), 2, "{output}");

    project.write("ci/server.properties", "min.insync.replicas=1\n");
    let (output, _) = project.sim("run scenarios --no-advice", 1);
    assert_eq!(output.matches("did not run as written: step 1").count(), 2, "{output}");
}

#[test]
fn pin_does_not_say_that_inconclusive_run_passes() {
    let project = Project::new();
    project.write("ci/orders.toml", &ISOLATED_LEADER.replace(", library = \"java\"", ""));
    let (output, _) = project.sim("pin ci/orders.toml --variant producer.acks=all --name safe", 0);
    assert!(output.contains("Inconclusive: ") && !output.contains("It passes"), "{output}");
    project.sim("run scenarios", 7);
}

#[test]
fn advice_omits_acks_all_where_the_leader_is_the_only_in_sync_replica() {
    let project = Project::new();
    project.write("config/server.properties", "gregor.config.limits=relaxed\nreplica.lag.time.max.ms=2000\n");
    project.write("config/producer.properties", "acks=1\n");
    let scenario =
        LAGGING_FOLLOWER.replace("acknowledged = { min = 20 }, ", "").replace("replicas = 2", "replicas = 3");
    let third = "{ at = '1s', fault = 'hold-requests', node = 'replica 3 of orders-0', api = 'Fetch', delay = '10s' }";
    project.write("ci/night.toml", &scenario.replace("timeline = [", &format!("timeline = [{third},")));
    let (output, _) = project.sim("run ci/night.toml", 1);
    let advice = Vec::from_iter(output.lines().filter(|line| line.starts_with("  With ")));
    assert_eq!(
        advice,
        ["  With producer.acks=all server.min.insync.replicas=2 (seed 1, and seed 2 to rule out chance):"],
        "{output}"
    );
}

#[test]
fn matrix_says_when_its_variants_give_the_same_results_and_verbose_lists_ignored_keys() {
    let project = Project::new();
    assert!(!project.sim("run ci --no-advice", 1).0.contains("the same results"));
    let matrix = ISOLATED_LEADER.replace("\"producer.acks\" = [1, \"all\"]", "producer.retries = [8, 9]");
    project.write("ci/orders.toml", &matrix);
    let (output, errors) = project.sim("run ci --verbose", 0);
    assert!(output.contains("All 2 variants of orders give the same results"), "{output}");
    assert!(errors.contains("bootstrap.servers"), "{errors}");
}

#[test]
fn sweep_of_a_file_injects_random_faults_and_does_not_mention_coverage() {
    let project = Project::new();
    project.write("ci/orders.toml", &ISOLATED_LEADER.replace("[1, \"all\"]", "[\"all\"]"));
    let (output, errors) = project.sim("sweep ci/orders.toml --seeds 1", 0);
    assert!(output.contains("1/1") && output.contains("faults: ") && !output.contains("coverage"), "{output}");
    assert!(errors.contains("does not use the scenario's own timeline"), "{errors}");
}

#[test]
fn mistakes_exit_with_code_2_and_one_line() {
    let project = Project::new();
    project.write("typo/orders.toml", &ISOLATED_LEADER.replace("duration = \"8s\"", "duraton = \"8s\""));
    project.write("empty/readme.txt", "");
    project.write("isr/orders.yaml", "");
    project.write("pipeline.toml", PIPELINE);
    for (arguments, expected) in [
        ("run typo", "typo/orders.toml:3: unknown key 'duraton'"),
        ("run isr", "there is no scenario in isr"),
        ("run --junit ci/orders.toml outcomes/lost", "ci/orders.toml is a scenario"),
        ("shrink ci/orders.toml --out-file typo/orders.toml", "typo/orders.toml exists"),
        ("run empty", "there is no scenario in empty"),
        ("sweep nowhere.toml", "nowhere.toml does not exist"),
        ("sweep pipeline.toml", "write `gregor sim service pipeline.toml`"),
        ("service ci/orders.toml", "write `gregor sim sweep ci/orders.toml`"),
        ("service pipeline.toml --tls", "pipeline.toml describes the service"),
        ("service pipeline.toml -- ./billing", "pipeline.toml describes the service"),
        ("service --output-topic out python3 billing.py", "write -- python3 billing.py"),
        ("service --output-topic out", "there is no service to test"),
        ("selftest sweep --seeds 2 --shard 5/8", "this shard has none"),
        ("replay ci/orders.toml --variant acks=2", "write 'producer.acks=1' or 'producer.acks=all'"),
        ("replay swarm:1+no-such-mutant@0", "unknown mutant"),
        ("shrink ci", "ci is not a run directory"),
        ("one ci/orders.toml#3 --seed 1 --report report.json", "names no variant"),
    ] {
        let (output, errors) = project.sim(arguments, 2);
        assert!(
            output.is_empty()
                && errors.lines().filter(|line| !line.starts_with("note: ")).count() == 1
                && errors.contains(expected),
            "{errors}"
        );
    }
    project.sim("run ci --seeds 0", 2);
}

#[test]
fn tests_of_gregor_itself_are_listed_apart_and_start_only_by_name() {
    let project = Project::new();
    let (help, _) = project.sim("--help", 0);
    assert!(help.contains("Test gregor itself:\n  selftest"), "{help}");
    for command in ["check", "init", "run", "sweep", "service", "replay", "show", "shrink", "pin", "list"] {
        let (help, _) = project.sim(&format!("{command} --help"), 0);
        assert!(!help.contains("mutant") && !help.contains("selftest"), "{help}");
    }
    for command in ["run", "sweep", "service", "selftest"] {
        assert!(project.sim(command, 2).1.contains("Usage:"), "{command}");
    }

    let (scenarios, _) = project.sim("list --scenarios", 0);
    assert!(scenarios.contains("incidents/isolated-leader") && !scenarios.contains("mutant"), "{scenarios}");
    assert!(project.sim("selftest list", 0).0.contains("ack-after-stepdown"));
}

#[test]
fn short_help_of_service_fits_a_screen() {
    let project = Project::new();
    let (short, _) = project.sim("service -h", 0);
    assert!(short.lines().count() <= 40 && short.contains("--input-topic") && !short.contains("--junit"), "{short}");
    assert!(project.sim("service --help", 0).0.contains("--junit"));
}

#[test]
fn single_run_ends_when_its_parent_closes_its_standard_input() {
    let project = Project::new();
    project.write("ci/orders.toml", &ISOLATED_LEADER.replace("\"8s\"", "\"60s\""));
    project.sim("one ci/orders.toml#1 --seed 1 --report report.json --watch-stdin", 1);
    assert!(!project.0.path().join("report.json").exists());
}

/// A service that commits what it has printed, whether or not the second process has produced that yet.
const PIPELINE: &str = r#"
title = "A pipeline of two processes"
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
command = ["sh", "-c", "echo $GREGOR_RUN_DIR > directory; 'GREGOR' consume in -g g --from-beginning | 'GREGOR' produce out"]
"#;

#[test]
fn service_that_commits_first_loses_records_and_replays_without_its_processes() {
    let project = Project::new();
    project.write("pipeline.toml", &PIPELINE.replace("'GREGOR'", &format!("'{}'", program().display())));
    let (output, _) = project.sim("run pipeline.toml --junit junit.xml", 1);
    let cause = "committed gr-000001 before its output was stored";
    assert!(output.contains(cause) && output.contains("failed 1 of 1"), "{output}");
    assert!(project.read("junit.xml").contains(cause));
    assert!(!std::path::Path::new(project.read("directory").trim()).exists());

    project.write("directory", "");
    let (output, _) = project.sim("replay gregor-runs/pipeline-1", 1);
    assert!(output.contains(cause) && output.contains("the same as the recorded run"), "{output}");
    assert_eq!(project.read("directory"), "");
}

#[test]
fn search_refuses_acceptance_of_every_finding_of_a_kind() {
    let (_, errors) = Project::new().sim("service --input-topic a --output-topic b --accept lost known -- true", 2);
    assert!(errors.contains("would also accept each later mistake"), "{errors}");
}

#[test]
fn service_without_an_input_url_gets_a_port() {
    let project = Project::new();
    project.write("service.sh", "echo $1 > argument; echo $PORT > variable; exit 3");
    project.sim("service --input-topic in --output-topic out -- sh service.sh {port}", 2);

    assert!(project.read("argument").trim().parse::<u16>().is_ok(), "{}", project.read("argument"));
    assert_eq!(project.read("argument"), project.read("variable"));
}

#[test]
fn service_that_cannot_be_tested_is_a_usage_error_with_its_output() {
    let project = Project::new();
    project.write("crash.sh", "echo 'no such database' >&2; exit 3");
    for (command, expected) in [
        ("./missing", "cannot run './missing'"),
        ("sh crash.sh", "exited with code 3 before it read its input; it never connected"),
        ("sh crash.sh", "--port for a fixed address\nService output\n  no such database\nWhole output\n"),
    ] {
        let (_, errors) = project.sim(&format!("service --input-topic in --output-topic out -- {command}"), 2);
        assert!(errors.contains(expected), "{errors}");
    }
}

#[test]
fn interrupted_run_reports_what_has_finished_and_leaves_no_temporary_file() {
    let project = Project::new();
    let scenario = |duration| format!("title = 't'\nduration = '{duration}'\ntopic = [{{ name = 'a' }}]\n");
    project.write("two/a.toml", &scenario("1s"));
    project.write("two/b.toml", &scenario("20h"));
    let temporary = tempfile::tempdir().unwrap();
    let mut command = Command::new(program());
    command.args(["sim", "run", "two", "-j1", "--junit", "junit.xml"]).current_dir(project.0.path());
    let mut child =
        command.env("TMPDIR", temporary.path()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().contains("running two/b.toml, seed 1")));
    assert!(Command::new("sh").arg("-c").arg(format!("kill -INT {}", child.id())).status().unwrap().success());
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130));
    assert!(String::from_utf8_lossy(&output.stdout).ends_with("interrupted after 1 run\n"));
    assert!(project.read("junit.xml").contains("tests=\"2\""));
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
}

#[test]
fn interrupted_shrink_writes_a_scenario_that_fails_and_leaves_no_temporary_file() {
    let project = Project::new();
    let temporary = tempfile::tempdir().unwrap();
    let mut command = Command::new(program());
    command.args(["sim", "shrink", "ci/orders.toml", "-j1"]).current_dir(project.0.path());
    let mut child = command.env("TMPDIR", temporary.path()).stdout(Stdio::piped()).spawn().unwrap();

    let mut output = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(output.any(|line| line.starts_with("Searching for up to")));
    assert!(Command::new("sh").arg("-c").arg(format!("kill -INT {}", child.id())).status().unwrap().success());
    assert_eq!(
        Vec::from_iter(output),
        ["interrupted: shrunk.toml has the smallest failing scenario so far, with 1 step"]
    );
    assert_eq!(child.wait().unwrap().code(), Some(130));
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
    assert!(project.sim("replay shrunk.toml", 1).0.contains("lost"));
}
