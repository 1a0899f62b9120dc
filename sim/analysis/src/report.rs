//! Pure. The HTML report of a recorded run, as one self-contained file.
//!
//! The first screen has the verdict, its cause, the outcomes and a chart of the records. Below it are the owners of
//! the groups' partitions, the latency and the lag, a lane for each node and client, and the event log. This module
//! converts the run to JSON, and the scripts in `report/` draw it. All times in the JSON are microseconds since the
//! start of the timeline, so those of the setup are negative.

pub mod advice;
mod owners;
mod state;
pub mod summary;
pub mod text;
mod timeline;

use crate::{
    failure::{causes, ranked_findings},
    report::{advice::AdviceItem, summary::RunSummary},
    state::{StateTable, failure_tables},
};
use collections::{SortedMap, SortedSet};
use history::outcomes::{DelaySeries, OutcomeName, Scope};
use metadata::config::{group_keys, topic_keys};
use scenario::{Bounds, Scenario, TopicSpec, assertion::AssertionResult};
use serde_json::{Value, json};
use sim::{
    invariants, mutants,
    recording::{FailureSubject, cluster_state::ClusterState},
    run::{Finding, RunFailure, RunOutcome, guarantee_note},
};

const PAGE: &str = include_str!("report/report.html");
const STYLES: [&str; 2] = [timeline_widget::STYLE, include_str!("report/report.css")];
/// The scripts, each of which uses only the earlier ones.
const SCRIPTS: [&str; 7] = [
    timeline_widget::SCRIPT,
    include_str!("report/records.js"),
    include_str!("report/assertions.js"),
    include_str!("report/delays.js"),
    include_str!("report/owners.js"),
    include_str!("report/state.js"),
    include_str!("report/report.js"),
];
/// The start of the element of the page that lists the tested changes. That list is empty at first.
const ADVICE_TAG: &str = r#"<script id="advice" type="application/json">"#;

/// A chart divides its time into so many parts, and has at most two points in each.
const CHART_PARTS: i64 = 2_000;

/// Renders the report.
pub fn html(summary: &RunSummary, scenario: &Scenario, outcome: &RunOutcome) -> String {
    let data = embedded(&data(summary, scenario, outcome));
    // The data is last, because its text could contain a placeholder.
    PAGE.replacen("/* STYLE */", &STYLES.concat(), 1)
        .replacen("/* SCRIPT */", &SCRIPTS.concat(), 1)
        .replacen("\"DATA\"", &data, 1)
}

/// Adds what the further runs of its scenario have shown to a report.
pub fn with_advice(report: &str, advice: &[AdviceItem]) -> String {
    let items = advice.iter().map(|item| json!({ "heading": item.heading, "details": item.details }));
    let items = embedded(&Value::Array(items.collect()));
    report.replacen(&format!("{ADVICE_TAG}[]"), &format!("{ADVICE_TAG}{items}"), 1)
}

/// Returns JSON for a script element, which a `<` in a string could close.
fn embedded(value: &Value) -> String {
    value.to_string().replace('<', "\\u003c")
}

fn micros(seconds: f64) -> i64 {
    (seconds * 1e6).round() as i64
}

fn data(summary: &RunSummary, scenario: &Scenario, outcome: &RunOutcome) -> Value {
    let RunSummary { token, source, title, seed, variant, mutant, code_version, hash, .. } = summary;
    let counts = |seconds: &[f64]| thinned(&Vec::from_iter(seconds.iter().copied().map(micros).zip(1..)));
    let records = &outcome.record_times;
    let series = |all: &[(u64, u64)], unit: u64| {
        let point = |(at, value): &(u64, u64)| ((at / 1_000) as i64 - micros(outcome.setup_seconds), value / unit);
        thinned(&Vec::from_iter(all.iter().map(point)))
    };
    let causes = causes(scenario, outcome);
    let findings = ranked_findings(outcome).into_iter().map(|found| finding(scenario, found, causes.contains(&found)));
    let DelaySeries { writes, reads, lag } = &records.delays;
    let affected: SortedMap<_, _> = records.affected.iter().map(|(name, all)| (name.key(), counts(all))).collect();
    let topics: SortedMap<_, _> =
        scenario.topics.iter().map(|topic| (&topic.name, settings(scenario, topic))).collect();
    json!({
        "token": token, "source": source, "title": title, "variant": variant,
        // A number in JavaScript has too few digits for some seeds.
        "seed": seed.to_string(),
        "code_version": code_version, "hash": hash,
        "mutant": mutant.as_deref().map(|name| json!({ "name": name, "about": describe_mutant(name) })),
        "cluster": format!("{}; {}", scenario.cluster.describe(), scenario.cluster.describe_defaults()),
        "topics": topics,
        "headline": outcome.headline(),
        "checked": outcome.checked_sentence(),
        "failure": outcome.failure.as_ref().map(failure),
        "subject": outcome.subject, "failure_state": outcome.failure_state.as_deref().zip(outcome.subject.as_ref()).map(state_tables),
        "assertions": Vec::from_iter(outcome.assertions.iter().map(|it| assertion(it, outcome))),
        "outcomes": outcomes(scenario, outcome),
        "findings": Vec::from_iter(findings),
        "omitted_steps": outcome.omission_sentences(), "caveats": outcome.caveat_sentences(),
        "open_questions": outcome.questions.open.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "is_inconclusive": outcome.is_inconclusive(),
        "explanation": outcome.service.as_ref().map(|service| &service.explanation),
        "records": {
            "acknowledged": counts(&records.acknowledged), "consumed": counts(&records.consumed),
        },
        "delays": { "writes": series(writes, 1_000), "reads": series(reads, 1_000), "lag": series(lag, 1) },
        "groups": owners::groups(outcome, micros(outcome.setup_seconds)),
        "affected": affected, "accounting": outcome.fates,
        "timeline": timeline::timeline(scenario, outcome),
    })
}

/// Keeps the highest and the last point in each part of a chart. The points are times and values, in order of time.
fn thinned(points: &[(i64, u64)]) -> Vec<(i64, u64)> {
    let span = points.last().zip(points.first()).map_or(0, |(last, first)| last.0 - first.0);
    let width = (span / CHART_PARTS).max(1);
    let mut kept = Vec::new();
    for part in points.chunk_by(|one, other| one.0.div_euclid(width) == other.0.div_euclid(width)) {
        kept.extend(part.iter().max_by_key(|(_, value)| *value).into_iter().chain(part.last()));
    }
    kept.dedup();
    kept
}

fn state_tables((state, subject): (&ClusterState, &FailureSubject)) -> Vec<Value> {
    let tables = failure_tables(state, subject).into_iter().map(|id| StateTable::of(state, &id));
    tables
        .map(|table| json!({ "heading": table.heading, "columns": table.columns, "rows": table.cells(state) }))
        .collect()
}

fn assertion(result: &AssertionResult, outcome: &RunOutcome) -> Value {
    let periods = |all: &[(f64, f64)]| Vec::from_iter(all.iter().map(|(from, to)| (micros(*from), micros(*to))));
    // A value can change with every record. Without the shortest periods, the lane errs towards "not met".
    let mut met = periods(&result.lane.met);
    if met.len() as i64 > CHART_PARTS {
        met.retain(|(from, to)| to - from >= micros(outcome.virtual_seconds) / CHART_PARTS);
    }
    json!({
        "assertion": result.assertion, "verdict": result.verdict, "observed": result.observed, "output": result.output,
        "at": result.at_seconds.map(micros), "windows": periods(&result.lane.windows), "met": met,
        "is_failure": outcome.failed_assertion() == Some(result),
    })
}

/// Returns what the mutant with this name does wrong, unless this build lacks it.
pub fn describe_mutant(name: &str) -> Option<String> {
    let automatic = || {
        let mutant = mutants::auto::find(name)?;
        Some(format!("{}:{} is changed ({}): {}", mutant.file, mutant.line, mutant.change, mutant.code))
    };
    mutants::find(name).map(|mutant| mutant.about.to_owned()).or_else(automatic)
}

/// Returns the settings that decide whether a topic loses records. The page shows them if no finding names any.
fn settings(scenario: &Scenario, topic: &TopicSpec) -> Vec<String> {
    let configs = topic.configs();
    let server = scenario.cluster.properties_of(1);
    let setting = |name: &str, default: &str| {
        let value = configs.get(name).or(server.get(name));
        format!("{name}={}", value.map_or(default, String::as_str))
    };
    let producers = scenario.workloads.iter().filter(|load| load.kind().produces() && load.topic() == topic.name);
    let producers = producers.filter(|_| scenario.service().is_none());
    let acks: SortedSet<String> =
        producers.map(|load| load.options(scenario.cluster.defaults).describe("acks")).collect();
    let mut settings = Vec::from_iter(acks);
    settings.extend([
        format!("replicas={}", scenario.replicas(topic)),
        setting(topic_keys::MIN_INSYNC_REPLICAS.name(), "1"),
        setting(topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name(), "false"),
    ]);
    if let Some(group) = scenario.share_groups_by_topic().get(&topic.name) {
        let limits = [group_keys::SHARE_RECORD_LOCK_DURATION_MS.in_millis(), group_keys::SHARE_DELIVERY_COUNT_LIMIT];
        settings.extend(limits.map(|key| format!("{key}={}", scenario.share_limit(group, key))));
    }
    settings
}

fn failure(RunFailure { kind, name, what, at_seconds, .. }: &RunFailure) -> Value {
    let invariant = invariants::all().into_iter().find(|invariant| invariant.name == name.as_str());
    let guarantee = invariant.map(|invariant| invariant.description);
    // The page shows the guarantee separately.
    let what = guarantee.map_or(what.clone(), |text| what.replacen(&guarantee_note(text), "", 1));
    json!({ "kind": kind, "name": name, "what": what, "at": micros(*at_seconds), "guarantee": guarantee })
}

/// Returns the settings in a finding's chain of reasons, with the values that they have for its topic.
fn deciding_settings(scenario: &Scenario, finding: &Finding) -> Vec<String> {
    let mut scenario = scenario.clone();
    let topic = finding.partition.rsplit_once('-').map_or("", |(topic, _)| topic);
    if scenario.topic(topic).is_some() {
        scenario.topics.retain(|other| other.name == topic);
    }
    finding.settings.iter().flat_map(|key| scenario.describe_setting(key, finding.outcome)).collect()
}

fn finding(scenario: &Scenario, finding: &Finding, is_cause: bool) -> Value {
    let Finding { outcome, summary, cause, partition, node, from_seconds, at_seconds, .. } = finding;
    json!({
        "outcome": outcome, "summary": summary, "cause": cause, "partition": partition, "node": node,
        "from": micros(*from_seconds), "at": micros(*at_seconds), "settings": deciding_settings(scenario, finding),
        "is_cause": is_cause,
    })
}

/// Returns the outcomes that the scenario has the clients for, and those that it states for a topic or a group. A
/// value is null if the run ended too early.
fn outcomes(scenario: &Scenario, outcome: &RunOutcome) -> Vec<Value> {
    let entry = |name: OutcomeName, scope: Option<&Scope>, value: Option<u64>, expected: Bounds| {
        let expected = Some(expected).filter(|bounds| *bounds != Bounds::ANY);
        json!({
            "name": name,
            "scope": scope.map(Scope::to_string),
            "value": value.map(|value| name.format(value)),
            "is_percentile": name.is_latency(),
            "is_zero": (!name.is_time() || name.is_about_owners()) && value == Some(0),
            "expected": expected.map(|bounds| bounds.describe(name)),
            "is_exact": !name.is_time() && expected.is_some_and(|bounds| bounds.min == bounds.max),
            "missed": outcome.missed.iter().any(|missed| missed.name == name && missed.scope.as_ref() == scope),
        })
    };
    let mut entries = Vec::new();
    for name in OutcomeName::ALL.into_iter().filter(|name| scenario.measures(*name)) {
        entries.push(entry(name, None, outcome.outcomes.get(name), scenario.expectation(name)));
        for ((scope, table), (_, outcomes)) in scenario.expect.scoped().zip(&outcome.scoped) {
            entries.extend(table.get(name).map(|expected| entry(name, Some(&scope), outcomes.get(name), expected)));
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::outcomes::Outcomes;

    pub(super) fn scenario() -> Scenario {
        let text = r#"
            title = "A report"
            duration = "10s"
            cluster = { racks = ["a", "b"], combined = false }
            topic = [{ name = "orders" }]
            workload = [
                { kind = "group", topic = "orders" },
                { kind = "produce", topic = "orders", clients = 2, properties = { acks = 1 } },
            ]
        "#;
        Scenario::parse(text).unwrap()
    }

    #[test]
    fn report_embeds_escaped_data_and_has_no_external_resources() {
        let failure = RunFailure { what: "</script><b> /* SCRIPT */".into(), ..RunFailure::default() };
        let outcome = RunOutcome { failure: Some(failure), ..RunOutcome::default() };
        let page = html(&RunSummary::default(), &scenario(), &outcome);
        assert!(!page.contains("\"DATA\"") && !page.contains("/* STYLE */"));
        assert!(page.contains("\\u003c/script>\\u003cb> /* SCRIPT */") && !page.contains("</script><b>"));
        for forbidden in ["http://", "https://", "src=", "url(", "innerHTML"] {
            assert!(!page.contains(forbidden), "{forbidden}");
        }
    }

    #[test]
    fn report_embeds_escaped_advice() {
        let page = html(&RunSummary::default(), &scenario(), &RunOutcome::default());
        let item = AdviceItem { heading: "With producer.acks=all:".into(), details: vec!["</script><b>".into()] };
        let page = with_advice(&page, &[item]);
        assert!(page.contains("With producer.acks=all:") && !page.contains("</script><b>"));
    }

    #[test]
    fn chart_keeps_its_peaks_and_its_end_with_any_number_of_points() {
        let points = Vec::from_iter((0..100_000).map(|at| (at, if at == 777 { 9 } else { 1 })));
        let kept = thinned(&points);
        assert!(kept.len() < 2_100 && kept.contains(&(777, 9)) && kept.last() == points.last());
    }

    #[test]
    fn outcomes_have_their_expectations_and_settings() {
        let outcomes = Outcomes { lost: Some(271), ..Outcomes::default() };
        let outcome =
            RunOutcome { outcomes, missed: scenario().missed_expectations(&outcomes), ..RunOutcome::default() };
        let data = data(&RunSummary::default(), &scenario(), &outcome);
        let lost = json!({
            "name": "lost", "scope": null, "value": "271", "is_zero": false, "expected": "0", "is_exact": true,
            "missed": true, "is_percentile": false,
        });
        assert_eq!(data["outcomes"][1], lost);
        assert_eq!(data["topics"]["orders"][0], "acks=1");
    }

    #[test]
    fn violation_states_its_guarantee_and_its_mutant() {
        let violation = RunFailure { name: "acked_records_are_durable".into(), ..RunFailure::default() };
        assert_eq!(failure(&violation)["guarantee"], "a record acknowledged with acks=all is never lost");
        assert!(describe_mutant("ack-after-stepdown").unwrap().contains("steps down"));
    }
}
