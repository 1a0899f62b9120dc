//! The random search as a maintainer runs it: sweeps, replay tokens and pins.

use super::program;
use std::process::{Command, Output};

fn gregor(arguments: &[&str]) -> Output {
    Command::new(program()).args(arguments).output().expect("the binary runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn sweep_produces_same_hash_when_seed_runs_twice() {
    let out = gregor(&["sim", "selftest", "sweep", "--seeds", "2", "--twice", "--hashes"]);
    let output = text(&out.stdout);
    assert!(out.status.success(), "{output}");
    assert!(output.contains("2 identical, 0 different"), "{output}");
}

#[test]
fn sweep_finds_mutant_and_replay_reproduces_it_in_another_environment() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("runs");
    let folder = folder.to_str().unwrap();
    let found =
        gregor(&["sim", "selftest", "sweep", "--seeds", "3", "--mutant", "ack-before-replication", "--out", folder]);
    let output = text(&found.stdout);
    assert_eq!(found.status.code(), Some(1), "{output}");
    let token = output
        .split("gregor sim replay ")
        .nth(1)
        .and_then(|rest| rest.lines().next())
        .expect("the output has a replay command");
    let replayed = Command::new(program())
        .args(["sim", "replay", token])
        .current_dir("/")
        .env_clear()
        .env("TZ", "Pacific/Chatham")
        .output()
        .expect("the binary runs");
    assert_eq!(replayed.status.code(), Some(1));
    assert!(text(&replayed.stdout).contains("Found with an injected bug: acknowledged_is_replicated"), "{replayed:?}");
}

#[test]
fn repin_keeps_pin_that_holds_and_names_pin_that_no_seed_catches() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join("pinned.toml");
    let path = path.to_str().unwrap();
    let pins = "pins = ['ack-before-replication', 'ack-after-stepdown']";
    let rest = "duration = '1s'\n[[topic]]\nname = 'orders'\n[[workload]]\nkind = 'produce'\ntopic = 'orders'\n";
    let scenario = format!("title = 'No leader steps down'\n{pins}\n{rest}");
    std::fs::write(path, &scenario).unwrap();
    let out = gregor(&["sim", "selftest", "repin", path, "--first-seed", "2", "--seeds", "2"]);
    let output = text(&out.stdout);
    assert_eq!(out.status.code(), Some(1), "{output}");
    assert!(output.contains("1 ok, 0 repinned, 1 not repaired"), "{output}");
    assert!(output.contains("none of 3 seeds catches ack-after-stepdown"), "{output}");
    assert!(output.contains("pinned.toml --first-seed 4"), "{output}");
    assert_eq!(std::fs::read_to_string(path).unwrap(), scenario);

    let checked = gregor(&["sim", "selftest", "pins", path]);
    let output = text(&checked.stdout);
    assert_eq!(checked.status.code(), Some(1), "{output}");
    assert_eq!(output.matches("STALE").count(), 1, "{output}");
    assert!(output.contains("none of its seeds catches ack-after-stepdown"), "{output}");
}

#[test]
fn scenario_fails_when_it_misses_its_mark_and_repin_says_that_no_seed_reaches_it() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join("marked.toml");
    let path = path.to_str().unwrap();
    let runs = temporary.path().join("runs");
    let scenario = "title = 'Nothing fails'\nmarks = ['the ISR shrank']\nduration = '1s'\ntopic = [{ name = 'a' }]\n";
    std::fs::write(path, scenario).unwrap();

    let out = gregor(&["sim", "run", path, "--out", runs.to_str().unwrap()]);
    assert_eq!(out.status.code(), Some(1), "{out:?}");
    assert!(text(&out.stdout).contains("it did not reach the mark 'the ISR shrank'"), "{out:?}");

    let out = gregor(&["sim", "selftest", "repin", path, "--seeds", "2"]);
    assert_eq!(out.status.code(), Some(1), "{out:?}");
    assert!(text(&out.stdout).contains("marks: 0 ok, 0 repinned, 1 not repaired"), "{out:?}");
    assert_eq!(std::fs::read_to_string(path).unwrap(), scenario);
}

#[test]
fn scenarios_run_twice_and_bisection_skips_a_commit_that_cannot_run_them() {
    let out = gregor(&["sim", "selftest", "scenarios", "outcomes/quota", "--seeds", "1", "--twice", "--hashes"]);
    let output = text(&out.stdout);
    assert!(output.starts_with("selftest:outcomes/quota") && output.contains(" identical, 0 different"), "{output}");

    let out = gregor(&["sim", "selftest", "scenarios", "missing.toml", "--bisect"]);
    assert_eq!(out.status.code(), Some(125), "{out:?}");
}

mod slow {
    use super::*;

    #[test]
    fn sweep_shows_the_growth_of_its_coverage() {
        let out = gregor(&["sim", "selftest", "sweep", "--seeds", "16", "--twice-every", "8"]);
        let output = text(&out.stdout);
        assert!(out.status.success(), "{output}");
        assert!(output.contains("2 identical, 0 different") && output.contains("Coverage still grows"), "{output}");
    }
}

#[test]
fn failed_generated_run_is_a_scenario_file_that_replays_to_the_same_hash() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("run");
    let folder = folder.to_str().unwrap();
    let found = gregor(&["sim", "replay", "swarm:1+ack-before-replication@0", "--out", folder]);
    assert_eq!(found.status.code(), Some(1), "{found:?}");
    let replayed = text(&gregor(&["sim", "replay", folder]).stdout);
    assert!(replayed.contains("an injected bug") && replayed.contains("the same as the recorded run"), "{replayed}");
}
