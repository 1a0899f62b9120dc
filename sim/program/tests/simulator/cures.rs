//! The cures that `gregor sim check` prints must pass its comparison with a baseline.

mod slow {
    use crate::program;
    use serde_json::Value;
    use std::{fs, path::Path, process::Command};

    /// The deployments that the tests of the readers have.
    const DEPLOYMENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deployment-check/src/readers/tests");
    const TUTORIAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/tutorial");
    /// The failures in which replicas and acknowledgements have their price. All failures would take four times as long.
    const PRICED_FAILURES: &str = "isolated-leader,lag-then-lost-disk,slow-follower";

    /// Runs `gregor sim check` in `folder`, and returns its JSON.
    fn check(folder: &Path, arguments: &str) -> Value {
        let mut command = Command::new(program());
        command.current_dir(folder).env_remove("GREGOR_BOOTSTRAP");
        command.args(["sim", "check", "-o", "json"]).args(arguments.split_whitespace());
        let output = command.output().expect("the binary runs");
        let errors = String::from_utf8_lossy(&output.stderr);
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{arguments}: {errors}"))
    }

    fn assert_status(report: &Value, status: &str) {
        assert_eq!(report["verdict"]["status"], status, "{:#}\n{:#}", report["verdict"], report["comparison"]);
    }

    /// A setting as a cure prints it, such as `producer.acks=all` or `min.insync.replicas=2`.
    struct PrintedSetting<'a> {
        /// `producer`, `consumer` or `server`.
        owner: &'a str,
        key: &'a str,
        value: &'a str,
    }

    fn settings_in(cure: &str) -> Vec<PrintedSetting<'_>> {
        let mut settings = Vec::new();
        for word in cure.split(' ') {
            let Some((name, value)) = word.trim_end_matches([',', '.']).split_once('=') else { continue };
            let prefixed =
                name.split_once('.').filter(|(owner, _)| matches!(*owner, "producer" | "consumer" | "server"));
            let (owner, key) = prefixed.unwrap_or(("server", name));
            settings.push(PrintedSetting { owner, key, value });
        }
        settings
    }

    /// Returns the text of a file after the edit that its user would make.
    fn with_setting(file: &str, text: &str, setting: &PrintedSetting<'_>) -> String {
        let PrintedSetting { owner, key, value } = *setting;
        match file.split('-').next().unwrap_or_default() {
            "compose" => {
                let variable = format!("  KAFKA_{}:", key.to_uppercase().replace('.', "_"));
                let others = Vec::from_iter(text.lines().filter(|line| !line.starts_with(&variable))).join("\n");
                others.replace("&node\n", &format!("&node\n{variable} {value}\n"))
            }
            "spring" => format!("{text}spring.kafka.{owner}.properties.{key}: {value}\n"),
            "strimzi" => text.replace("    config:\n", &format!("    config:\n      {key}: {value}\n")),
            "terraform" => text.replace("num.io.threads=16", &format!("num.io.threads=16\\n{key}={value}")),
            // No file here has the consumer that a check pairs with a producer.
            _ if owner == "consumer" => text.to_owned(),
            _ => format!("{text}{key}={value}\n"),
        }
    }

    /// Checks a file in the `failures` that show its weaknesses, and requires each cure that is a setting to pass as a
    /// change of its own. Returns how many there are.
    fn count_passing_cures(file: &str, text: &str, options: &str, failures: &str) -> usize {
        let folder = tempfile::tempdir().expect("there is a temporary directory");
        let write = |side: &str, text: &str| {
            fs::create_dir_all(folder.path().join(side)).expect("the directory is writable");
            fs::write(folder.path().join(side).join(file), text).expect("the directory is writable");
        };
        write("old", text);
        let report = check(folder.path(), &format!("old/{file} {options} --only {failures}"));

        let mut count = 0;
        for weakness in report["verdict"]["weaknesses"].as_array().expect("a verdict lists its weaknesses") {
            let cure = weakness["cure"].as_str().expect("a cure is text");
            let mut cured = text.to_owned();
            for setting in settings_in(cure) {
                cured = with_setting(file, &cured, &setting);
            }
            if cured == text {
                continue;
            }

            write("new", &cured);
            let only = format!("--only {failures},{PRICED_FAILURES}");
            let gate = check(folder.path(), &format!("new/{file} --baseline old/{file} {options} {only} --no-advice"));
            assert_status(&gate, "ok");
            assert_ne!(gate["comparison"]["cured"][0], Value::Null, "{file}: {cure} cures nothing");
            count += 1;
        }
        count
    }

    #[test]
    fn gate_passes_each_printed_cure_for_files_of_readers() {
        // Each file, its options, the failures that show its weaknesses, and the fewest cures that are settings.
        let cases = [
            ("compose-offsets-on-one-broker.yaml", "", "slow-follower", 1),
            ("librdkafka-wrong-timeout.properties", "--library librdkafka", "long-pause", 1),
            ("spring-profile-lowers-acks.yml", "--active-profiles prod", "isolated-leader,long-pause", 2),
            ("strimzi-controllers-in-one-zone.yaml", "", "slow-follower", 0),
            ("terraform-msk-default-unclean.json", "", "lag-then-crash", 1),
            ("zookeeper-long-session.properties", "", "long-pause", 0),
        ];
        assert_eq!(fs::read_dir(DEPLOYMENTS).unwrap().count(), cases.len(), "add a case for each file");

        for (file, options, failures, fewest) in cases {
            let text = fs::read_to_string(Path::new(DEPLOYMENTS).join(file)).unwrap();
            assert!(count_passing_cures(file, &text, options, failures) >= fewest, "{file} lacks a cure");
        }
    }

    #[test]
    fn gate_passes_each_printed_cure_for_defaults_of_kafka() {
        let one_replica = fs::read_to_string(Path::new(TUTORIAL).join("server.properties")).unwrap();
        assert_eq!(count_passing_cures("server.properties", &one_replica, "", "slow-follower"), 2);
        let one_copy = "default.replication.factor=3\n";
        assert_eq!(count_passing_cures("server.properties", one_copy, "", "slow-follower"), 1);
    }

    #[test]
    fn job_of_init_fails_harmful_change_and_passes_its_printed_cure() {
        let folder = tempfile::tempdir().unwrap();
        let run = |program: &Path, arguments: &str| {
            let output = Command::new(program).current_dir(folder.path()).args(arguments.split(' ')).output().unwrap();
            assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
        };
        let git = |arguments: &str| run(Path::new("git"), arguments);
        let merge = || {
            git("add .");
            git("-c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit --message change");
        };
        let write = |file: &str, text: &str| fs::write(folder.path().join(file), text).unwrap();
        // The job names no library, so each of its checks has an open question.
        let job = || check(folder.path(), ". --baseline-ref HEAD --only isolated-leader");

        write("server.properties", "default.replication.factor=3\nmin.insync.replicas=2\n");
        write("producer.properties", "acks=all\n");
        git("init");
        merge();
        run(&program(), "sim init");
        let workflow = fs::read_to_string(folder.path().join(".github/workflows/gregor.yml")).unwrap();
        assert!(workflow.contains("check: \".\""), "{workflow}");
        assert_status(&job(), "ok");

        write("producer.properties", "acks=1\n");
        let harmful = job();
        assert_status(&harmful, "fail");
        merge();

        let cure = harmful["best_changes"][0]["change"]["producer.acks"].as_str().unwrap();
        write("producer.properties", &format!("acks={cure}\n"));
        let cured = job();
        assert_status(&cured, "ok");
        assert_eq!(cured["comparison"]["prices"][0]["outcome"], "write_outage");
    }
}
