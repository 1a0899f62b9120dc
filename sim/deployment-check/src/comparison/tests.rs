//! Tests of the verdict on a change. A few lines of arithmetic stand in for the simulator.

use super::*;
use crate::{
    plan::tests::{plan, sound_deployment},
    readers::{FileRole, InputFile, ReadOptions, read},
    standard::FaultLengths,
    verdict::CheckStatus::{self, Fail, Inconclusive},
};
use history::outcomes::Outcomes;
use knowledge::questions::RunQuestions;
use sim::run::RunOutcome;

const SOUND: &str = "default.replication.factor=3\nmin.insync.replicas=2\n";

/// Returns roughly what Kafka does when a leader crashes or is isolated.
fn simulate(failure: StandardFailure) -> CheckedFailure {
    let scenario = failure.scenario.as_ref().unwrap();
    let value = |key: &str| scenario.values_of(key).remove(0);
    let millis = |key: &str| Some(value(key).parse::<u64>().unwrap());
    let mut outcomes = Outcomes { lost: Some(0), duplicated: Some(0), write_outage_ms: Some(0), ..Outcomes::default() };
    let has_followers = value("topic.replicas") != "1";
    if failure.name == "broker-crash" {
        outcomes.write_outage_ms = millis("server.broker.session.timeout.ms");
    } else if has_followers && value("producer.acks") == "1" {
        outcomes.lost = Some(300);
    } else if has_followers {
        outcomes.write_outage_ms = millis("producer.request.timeout.ms");
        outcomes.duplicated = Some(u64::from(value("producer.enable.idempotence") == "false"));
    }

    let missed = scenario.missed_expectations(&outcomes);
    let questions = RunQuestions { open: scenario.open_questions.clone(), ..RunQuestions::default() };
    let run = RunOutcome { outcomes, missed, questions, ..RunOutcome::default() };
    CheckedFailure { failure, runs: vec![(1, run)] }
}

/// Returns the plan of a sound cluster with further server properties, and a producer for each further text.
fn plan_of(library: Option<&str>, texts: &[&str]) -> CheckPlan {
    let server = format!("{SOUND}{}", texts[0]);
    let mut files =
        vec![InputFile { path: "server.properties".into(), text: server, role: FileRole::Server, mark: None }];
    for (index, text) in texts[1..].iter().enumerate() {
        files.push(InputFile {
            path: format!("{index}.properties"),
            text: text.to_string(),
            role: FileRole::Producer,
            mark: None,
        });
    }
    let options = ReadOptions { library: library.map(String::from), ..ReadOptions::default() };
    plan(&read(&files, &options, &|_| None).unwrap().deployment)
}

fn checked(plan: &CheckPlan) -> CheckedSide<'_> {
    let mut failures = plan.failures(FaultLengths::default());
    failures.retain(|failure| matches!(failure.name, "broker-crash" | "isolated-leader"));
    CheckedSide { plan, rows: failures.into_iter().map(simulate).collect(), repeats: SortedMap::new() }
}

/// Returns the status of a change, and the number of its prices.
fn judge(library: Option<&str>, old: &[&str], new: &[&str]) -> (CheckStatus, usize) {
    judge_plans(&plan_of(library, old), &plan_of(library, new))
}

fn judge_plans(old_plan: &CheckPlan, new_plan: &CheckPlan) -> (CheckStatus, usize) {
    let old = checked(old_plan);
    let new = checked(new_plan);

    let change = ProposedChange::of_operation(old_plan, new_plan, Rehearsal::default(), &[]);
    let findings = RunFindings::between(&old, &new, |controls| Ok(controls.into_iter().map(simulate).collect()));
    let findings = findings.unwrap();
    let gate = GateReport::new(&change, &old, &new, &findings);
    (gate.verdict.status, findings.prices.len())
}

const JAVA: Option<&str> = Some("java");

#[test]
fn cure_passes_with_cost_of_standard_cluster_as_its_price() {
    assert_eq!(judge(JAVA, &["", "acks=1"], &["", "acks=all"]), (CheckStatus::Ok, 1));
    assert_eq!(judge(JAVA, &["default.replication.factor=1"], &[""]), (CheckStatus::Ok, 1));
}

#[test]
fn consumer_that_gets_a_weak_producer_is_not_excused_by_that_of_another_application() {
    let with = |billing: &str| {
        let file = |name: &str, text: &str| InputFile {
            path: format!("{name}/application.properties"),
            text: format!("spring.application.name={name}\n{text}"),
            role: FileRole::Named,
            mark: None,
        };
        let files = [file("checkout", "spring.kafka.producer.acks=1"), file("billing", billing)];
        plan(&read(&files, &ReadOptions::default(), &|_| None).unwrap().deployment)
    };
    let consumer = "spring.kafka.consumer.group-id=billing";
    let status =
        |acks| judge_plans(&with(consumer), &with(&format!("{consumer}\nspring.kafka.producer.acks={acks}"))).0;
    assert_eq!(status("1"), Fail);
}

#[test]
fn topic_with_one_replica_does_not_excuse_a_new_topic_without_the_minimum_of_the_others() {
    let topics = [
        ("orders", "replicas: 3, config: { min.insync.replicas: 2 }"),
        ("clicks", "replicas: 1"),
        ("refunds", "replicas: 3"),
    ];
    let with = |topics| plan(&sound_deployment("min.insync.replicas=1", topics));
    assert_eq!(regressions::between(&with(&topics[..2]), &with(&topics)).len(), 1);
    assert_eq!(regressions::between(&with(&topics[1..2]), &with(&topics[1..])), []);
}

#[test]
fn cost_of_standard_cluster_fails_without_cure() {
    assert_eq!(judge(JAVA, &["", "acks=all\nrequest.timeout.ms=5000"], &["", "acks=all"]), (Fail, 0));
}

#[test]
fn cure_excuses_no_other_part_of_its_change() {
    for (server, producer) in [
        ("broker.session.timeout.ms=20000", "acks=all"),
        ("log.retention.hours=1", "acks=all"),
        ("", "acks=all\nrequest.timeout.ms=40000"),
        ("", "acks=all\nenable.idempotence=false"),
    ] {
        assert_eq!(judge(JAVA, &["", "acks=1"], &[server, producer]).0, Fail, "{server} {producer}");
    }
    assert_eq!(judge(JAVA, &["", "acks=1\nrequest.timeout.ms=5000"], &["", "acks=all"]).0, Fail);
}

#[test]
fn cure_fails_with_new_loss_or_outage_beyond_limit() {
    assert_eq!(judge(JAVA, &["default.replication.factor=1", "acks=1"], &["", "acks=1"]).0, Fail);
    let [old, new] = ["1", "all"].map(|acks| format!("acks={acks}\nrequest.timeout.ms=60000"));
    assert_eq!(judge(JAVA, &["", &old], &["", &new]).0, Fail);
}

#[test]
fn duplicate_is_price_only_if_producer_had_no_idempotence_before() {
    let library = Some("librdkafka");
    let one_replica = "default.replication.factor=1";
    let plain = "acks=all\nsocket.timeout.ms=30000";
    let idempotent = format!("{plain}\nenable.idempotence=true");
    assert_eq!(judge(library, &[one_replica, plain], &["", plain]), (CheckStatus::Ok, 2));
    assert_eq!(judge(library, &[one_replica, &idempotent], &["", plain]).0, Fail);
}

#[test]
fn old_weakness_fails_only_if_it_spreads() {
    assert_eq!(judge(JAVA, &["", "acks=1"], &["", "acks=1\nlinger.ms=20"]).0, CheckStatus::Ok);
    assert_eq!(judge(JAVA, &["", "acks=1"], &["", "acks=1", "acks=all"]).0, CheckStatus::Ok);
    assert_eq!(judge(JAVA, &["", "acks=1"], &["", "acks=1", "acks=1"]).0, Fail);
}

#[test]
fn question_blocks_only_the_change_that_adds_it() {
    // Without a library, both sides have an open question about every outcome.
    assert_eq!(judge(None, &["", "acks=all"], &["", "acks=all\nlinger.ms=20"]).0, CheckStatus::Ok);
    assert_eq!(judge(None, &["", "acks=1"], &["", "acks=all"]).0, CheckStatus::Ok);

    let with_plugin = "acks=all\ninterceptor.classes=com.example.Filter";
    assert_eq!(judge(JAVA, &["", "acks=all"], &["", with_plugin]).0, Inconclusive);
    assert_eq!(judge(JAVA, &["", with_plugin], &["", "acks=all"]).0, CheckStatus::Ok);
}

#[test]
fn old_question_blocks_if_it_covers_outcome_that_looks_worse() {
    let [old_plan, new_plan] = ["acks=all", "acks=all\nlinger.ms=20"].map(|text| plan_of(None, &["", text]));
    let mut old = checked(&old_plan);
    let mut new = checked(&new_plan);
    for side in [&mut old, &mut new] {
        let repeat = simulate(side.rows[0].failure.clone());
        side.repeats.insert(0, repeat);
    }
    new.rows[0].runs[0].1.outcomes.write_outage_ms = Some(20_000);

    let change = ProposedChange::of_operation(&old_plan, &new_plan, Rehearsal::default(), &[]);
    let findings = RunFindings::between(&old, &new, |_| Ok(Vec::new())).unwrap();
    assert_eq!(findings.unconfirmed.len(), 1);
    assert_eq!(GateReport::new(&change, &old, &new, &findings).verdict.status, Inconclusive);
}

#[test]
fn loss_that_chance_spares_is_no_cure() {
    let plan = plan_of(JAVA, &["", "acks=1"]);
    let mut old = checked(&plan);
    old.rows[0].runs[0].1.outcomes.lost = Some(1);
    assert_eq!(cures::between(&old, &checked(&plan)), []);
}

#[test]
fn old_question_blocks_if_change_edits_its_input() {
    let plan = plan_of(None, &["", "acks=all"]);
    let side = checked(&plan);
    let unedited = ProposedChange::of_operation(&plan, &plan, Rehearsal::default(), &[]);
    let change = ProposedChange { edited: vec![OpenQuestion::unnamed_library("")], ..unedited };
    let verdict = GateReport::new(&change, &side, &side, &RunFindings::default()).verdict;
    assert_eq!(verdict.status, Inconclusive);
    assert!(verdict.open_questions.iter().any(|question| question.cause.contains("this change edits")));
}

#[test]
fn comparison_explains_example_topic() {
    let plan = plan_of(JAVA, &[""]);
    let change = ProposedChange::of_operation(&plan, &plan, Rehearsal::default(), &[]);
    let text = String::from_iter(gate_report::static_sections(&change, &[]).iter().map(|section| section.text()));
    assert!(text.contains("orders stands for a topic with the cluster's defaults."), "{text}");
}

#[test]
fn failure_that_runs_twice_for_same_topic_is_named_once() {
    let old_plan = plan_of(JAVA, &["", "acks=1"]);
    let new_plan = plan_of(JAVA, &["", "acks=all"]);
    let [old, new] = [&old_plan, &new_plan].map(|plan| {
        let mut side = checked(plan);
        let mut twin = simulate(side.rows[1].failure.clone());
        let outcomes = &mut twin.runs[0].1.outcomes;
        outcomes.lost = outcomes.lost.map(|lost| 2 * lost);
        side.rows.push(twin);
        side
    });
    let cured = Vec::from_iter(cures::between(&old, &new).into_iter().map(|cure| cure.what));
    assert_eq!(cured, ["Acknowledged records are lost: 600 in isolated-leader."]);

    let costs = report::table::cost_table(&old_plan, old.rows.iter().collect());
    assert!(matches!(costs, report::page::Block::Table { rows, .. } if rows.len() == 2));
}

#[test]
fn passing_change_says_what_it_does_not_promise() {
    let plan = plan_of(JAVA, &["zookeeper.connect=a:2181,b:2181,c:2181"]);
    let side = checked(&plan);
    let change = ProposedChange::of_operation(&plan, &plan, Rehearsal::default(), &[]);
    let verdict = GateReport::new(&change, &side, &side, &RunFindings::default()).verdict;

    let page = sections::page("shop".into(), &verdict, Vec::new());
    for text in [page.text(false), page.markdown(), page.html()] {
        for part in ["ok, with 1 known risk", "upgrade to Kafka 4.1", "Not checked: capacity"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}

#[test]
fn question_that_only_change_raises_blocks_it() {
    let plan = plan_of(JAVA, &[""]);
    let side = checked(&plan);
    let unedited = ProposedChange::of_operation(&plan, &plan, Rehearsal::default(), &[]);
    let change = ProposedChange { raised: vec![OpenQuestion::unnamed_library("")], ..unedited };
    assert_eq!(GateReport::new(&change, &side, &side, &RunFindings::default()).verdict.status, Inconclusive);
}

#[test]
fn runs_are_the_same_unless_a_scenario_differs_or_a_known_topic_joins_another_one() {
    let are_same = |old: &[(&str, &str)], server: &str, new: &[(&str, &str)]| {
        let failures = |server, topics| plan(&sound_deployment(server, topics)).failures(FaultLengths::default());
        are_same_runs(&failures("", old), &failures(server, new))
    };
    let flushed = "config: { flush.messages: 1 }";
    assert!(are_same(&[("a", "")], "num.io.threads=16", &[("a", "")]));
    assert!(are_same(&[("a", "")], "", &[("a", ""), ("b", "")]));
    assert!(!are_same(&[("a", "")], "broker.session.timeout.ms=20000", &[("a", "")]));
    let others = [("a", ""), ("b", ""), ("c", ""), ("d", flushed)];
    assert!(!are_same(&[&others[..], &[("e", flushed)]].concat(), "", &[&others[..], &[("e", "")]].concat()));
}

#[test]
fn accepted_finding_passes_until_a_value_changes() {
    let gate = |hours: &str, timeout: &str, accepted: &[Waiver]| {
        let old = plan_of(JAVA, &["", "request.timeout.ms=5000"]);
        let new = plan_of(JAVA, &[&format!("log.retention.hours={hours}"), &format!("request.timeout.ms={timeout}")]);
        let baseline = Baseline { deployment: old.layout.deployment.clone(), plan: old };
        let change = ProposedChange::of_settings(&baseline, &new.layout.deployment, &new, accepted);
        let [old, new] = [&baseline.plan, &new].map(checked);
        let findings = RunFindings::between(&old, &new, |_| Ok(Vec::new())).unwrap();
        let report = GateReport::new(&change, &old, &new, &findings);

        let waiver = |name: &serde_json::Value| {
            let [id, value] = ["id", "value"].map(|key| name[key].as_str().unwrap().to_owned());
            Waiver { id, value, reason: "wanted".into() }
        };
        let waivers = Vec::from_iter(report.document()["findings"].as_array().unwrap().iter().map(waiver));
        (report.verdict.headline.label.clone(), waivers)
    };

    let (label, waivers) = gate("24", "20000", &[]);
    assert_eq!(label, "FAIL");
    assert_eq!(Vec::from_iter(waivers.iter().map(|waiver| waiver.id.as_str())), ["retention.ms", "write_outage"]);
    assert_eq!(gate("24", "20000", &waivers).0, "ok, with 2 accepted findings");
    assert_eq!(gate("24", "20000", &waivers[..1]).0, "FAIL");
    assert_eq!(gate("1", "20000", &waivers).0, "FAIL");
    assert_eq!(gate("24", "30000", &waivers).0, "FAIL");
}
