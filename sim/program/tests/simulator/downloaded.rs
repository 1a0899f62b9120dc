//! A run directory that a stranger may have written runs no program, and leads to no other file.

use super::commands::Project;
use serde_json::Value;
use std::os::unix::fs::symlink;

const SCENARIO: &str = r#"
title = "A check that fails"
duration = "2s"
cluster = { brokers = 1 }
topic = [{ name = "orders" }]
workload = [{ kind = "produce", topic = "orders", rate_per_s = 5 }]
assert = [{ command = ["env", "TOKEN=made-up", "sh", "-c", "cat >/dev/null; printenv TOKEN >executed; exit 1"] }]
"#;
const SERVICE: &str = r#"
title = "A service"
duration = "2s"
topic = [{ name = "out" }]
workload = [{ kind = "service", output = ["out"], command = ["touch", "executed"] }]
"#;
const RUN: &str = "failed/gregor-runs/check-1";

/// Returns a project with a copy of the run directory of another.
fn with_download() -> (Project, Project) {
    let job = Project::new();
    job.write("check.toml", SCENARIO);
    job.sim("run check.toml --no-advice", 1);

    let project = Project::new();
    for file in ["run.json", "scenario.toml", "timeline.jsonl"] {
        project.write(&format!("{RUN}/{file}"), &job.read(&format!("gregor-runs/check-1/{file}")));
    }
    project.write("executed", "");
    (job, project)
}

#[test]
fn no_command_runs_a_program_that_only_a_downloaded_directory_names() {
    let (_, project) = with_download();
    // The artifact may have further scenarios.
    project.write("failed/check.toml", &SCENARIO.replace("1\"] }]", "1\"], directory = '..' }]"));
    project.write("failed/gregor-runs/service.toml", SERVICE);
    // The working directory may itself be the root of the download.
    project.write("check.toml", SCENARIO);
    project.sim(&format!("show {RUN}"), 0);
    project.sim(&format!("replay {RUN} --out copy"), 1);

    for command in [
        format!("pin {RUN} --name kept"),
        format!("shrink {RUN}"),
        format!("run {RUN}"),
        format!("sweep {RUN}"),
        format!("replay {RUN}/scenario.toml"),
        format!("replay {RUN}/scenario.toml:1@3f2a9c1b"),
        "pin copy --name kept".into(),
        "run failed/gregor-runs".into(),
        "service failed/gregor-runs/service.toml".into(),
    ] {
        let (_, errors) = project.sim(&command, 2);
        assert!(errors.contains("nothing was run") && errors.contains("--allow-commands"), "{command}: {errors}");
    }
    assert_eq!(project.read("executed"), "");
}

#[test]
fn program_runs_if_the_user_agrees_or_has_it_in_the_project_or_has_run_it_here() {
    let (job, download) = with_download();
    let project = Project::new();
    let run = download.path(RUN).display().to_string();
    let (_, errors) = project.sim(&format!("pin {run} --name kept --allow-commands"), 8);
    assert!(errors.contains("set TOKEN"), "{errors}");

    // In another directory, the same words may mean another program.
    project.write("tests/check.toml", SCENARIO);
    project.sim(&format!("pin {run} --name kept"), 2);
    project.write("check.toml", SCENARIO);
    project.sim(&format!("pin {run} --name kept"), 0);
    assert_eq!(project.read("executed"), "made-up\n");

    job.write("check.toml", &SCENARIO.replace("\"TOKEN=made-up\", ", ""));
    job.sim("run check.toml --no-advice", 1);
    job.write("check.toml", "");
    job.sim("pin gregor-runs/check-1 --name kept", 0);
}

#[test]
fn downloaded_directory_reads_and_writes_no_other_file() {
    let (job, project) = with_download();
    let stored = project.read(&format!("{RUN}/scenario.toml"));
    let plain = stored.split("[[assert]]").next().unwrap();
    let with_cluster_key = |key: &str| plain.replace("[cluster]\n", &format!("[cluster]\n{key}\n"));
    job.write("private.properties", "min.insync.replicas=1");
    let private = job.path("private.properties");

    project.write(&format!("{RUN}/scenario.toml"), &with_cluster_key(&format!("config = {private:?}")));
    for command in ["replay", "shrink", "run"] {
        assert!(project.sim(&format!("{command} {RUN}"), 2).1.contains("cannot name a file"), "{command}");
    }

    // The first line of a pinned scenario quotes the summary.
    let mut summary: Value = serde_json::from_str(&project.read(&format!("{RUN}/run.json"))).unwrap();
    summary["source"] = "a\nassert = [{ command = ['touch', 'executed'] }]\n#".into();
    project.write(&format!("{RUN}/run.json"), &summary.to_string());
    let copied = format!("copied_from = {{ path = {private:?}, keys = [] }}");
    project.write(&format!("{RUN}/scenario.toml"), &with_cluster_key(&copied));
    assert!(project.sim(&format!("pin {RUN} --name kept"), 0).1.contains("was not found"));
    assert!(!project.read("scenarios/kept.toml").lines().any(|line| line.starts_with("assert")));

    project.write(&format!("{RUN}/scenario.toml"), &stored);
    project.sim(&format!("replay {RUN} --out copy"), 1);
    symlink(&private, project.path("copy/report.html.tmp")).unwrap();
    project.sim(&format!("replay {RUN} --out copy"), 1);
    assert_eq!(job.read("private.properties"), "min.insync.replicas=1");

    std::fs::remove_file(project.path("copy/timeline.jsonl")).unwrap();
    symlink(&private, project.path("copy/timeline.jsonl")).unwrap();
    assert!(project.sim("show copy", 2).1.contains("is a symbolic link"));
}
