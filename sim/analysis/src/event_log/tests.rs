use super::*;
use scenario::Scenario;
use sim::{
    recording::{FailureSubject, ProcessState, RecordedEvent, RunPhase, SIMULATOR, prominence::Prominence},
    time::SimTime,
};

const PRODUCER: i32 = 1_002;
/// The timeline of each test starts after so many milliseconds.
const SETUP_MS: u64 = 1_000;

fn entry(at_ms: u64, node: i32, what: RecordedEvent) -> RecordingEntry {
    RecordingEntry { at: SimTime::from_millis(SETUP_MS + at_ms), node, what }
}

fn observed(prominence: Prominence, partition: Option<&str>, group: Option<&str>, text: &str) -> RecordedEvent {
    RecordedEvent::Observed {
        event: "observed".into(),
        partition: partition.map(str::to_owned),
        group: group.map(str::to_owned),
        description: text.into(),
        as_controller: false,
        prominence,
        transactional_ids: Vec::new(),
    }
}

fn decision(at_ms: u64, node: i32, partition: &str, text: &str) -> RecordingEntry {
    entry(at_ms, node, observed(Prominence::Notable, Some(partition), None, text))
}

fn fault(at_ms: u64, nodes: &[i32], text: &str) -> RecordingEntry {
    let what =
        RecordedEvent::Fault { id: 1, fault: "kill".into(), api: None, description: text.into(), nodes: nodes.into() };
    entry(at_ms, SIMULATOR, what)
}

fn violation(at_ms: u64, subject: FailureSubject) -> RecordingEntry {
    let message = "orders-1 and pay-2 are only words here".into();
    entry(
        at_ms,
        SIMULATOR,
        RecordedEvent::Violation { invariant: "logs_match".into(), message, subject: subject.into() },
    )
}

/// Returns the lines after the start of the timeline, without their leading spaces.
fn log(entries: &[RecordingEntry], filter: &RunFilter) -> Vec<String> {
    let scenario = "title = 't'\nduration = '9s'\ntopic = [{ name = 'orders' }]\n\
                    workload = [{ kind = 'produce', topic = 'orders' }]";
    let names = HostNames::of(&Scenario::parse(scenario).unwrap());
    let setup = RecordingEntry { at: SimTime::START, ..decision(0, 1, "orders-0", "precedes the timeline") };
    let mut all = vec![setup, entry(0, SIMULATOR, RecordedEvent::Phase { phase: RunPhase::Timeline })];
    all.extend_from_slice(entries);
    format_event_log(&all, &names, filter).lines().skip(1).map(|line| line.trim_start().to_owned()).collect()
}

#[test]
fn fault_is_said_once_and_has_its_subject_in_the_column() {
    let entries = [
        entry(5_000, 2, RecordedEvent::Process { state: ProcessState::Killed }),
        fault(5_000, &[2], "broker 2 is killed"),
        entry(5_400, 2, RecordedEvent::Process { state: ProcessState::Started }),
        entry(5_400, SIMULATOR, RecordedEvent::FaultEnd { id: 1, fault: "kill".into(), description: None }),
        fault(6_000, &[1, 2], "broker 1 and broker 2 are isolated"),
    ];
    let expected = [
        "5.000s  broker 2    is killed",
        "5.400s  broker 2    starts",
        "6.000s  cluster     broker 1 and broker 2 are isolated",
    ];
    assert_eq!(log(&entries, &RunFilter::default()), expected);
}

#[test]
fn same_decision_on_many_partitions_is_one_line() {
    let partitions = ["__consumer_offsets-3", "orders-10", "orders-2", "orders-3"];
    let mut entries = Vec::from(partitions.map(|name| decision(1_000, 1, name, "shrinks the ISR to 1,2")));
    entries.push(decision(1_000, 1, "orders-4", "shrinks the ISR to 1,3"));
    let expected = [
        "1.000s  broker 1    orders-2 and 3 more partitions: shrinks the ISR to 1,2",
        "1.000s  broker 1    orders-4: shrinks the ISR to 1,3",
    ];
    assert_eq!(log(&entries, &RunFilter::default()), expected);
}

#[test]
fn repetitions_are_folded_unless_they_name_another_node_or_follow_a_fault() {
    let retry = |at_ms, text| decision(at_ms, PRODUCER, "orders-0", text);
    let entries = [
        retry(1_000, "retries 1 record: broker 1"),
        retry(2_000, "retries 5 records: broker 1"),
        retry(3_000, "retries 5 records: broker 2"),
        retry(3_100, "retries 5 records: broker 2"),
        retry(3_400, "retries 7 records: broker 1"),
        retry(3_600, "retries 7 records: broker 1"),
        retry(3_800, "retries 7 records: broker 1"),
        retry(4_000, "retries 7 records: broker 1"),
        fault(5_000, &[2], "broker 2 is paused"),
        retry(6_000, "retries 7 records: broker 1"),
    ];
    let folded = log(&entries, &RunFilter::default());
    assert_eq!(folded[0], "1.000s  producer 1  orders-0: retries 1 record: broker 1 (and 5 more times until 4.0 s)");
    assert_eq!(folded[1], "3.000s  producer 1  orders-0: retries 5 records: broker 2 (2 times)");
    assert_eq!(folded.len(), 4, "{folded:#?}");
    assert_eq!(log(&entries, &RunFilter { node: Some(PRODUCER), ..RunFilter::default() }).len(), 10);
}

#[test]
fn few_repetitions_keep_their_order_when_something_else_happens_between_them() {
    let texts = [(1_000, "loses"), (1_100, "regains"), (1_200, "loses"), (1_300, "regains")];
    let entries = texts.map(|(at_ms, text)| decision(at_ms, PRODUCER, "orders-0", text));
    assert_eq!(log(&entries, &RunFilter::default()).len(), 4);
}

#[test]
fn node_with_both_roles_is_named_by_the_one_in_which_it_acts() {
    let mut election = decision(1_000, 2, "orders-0", "elects broker 2");
    if let RecordedEvent::Observed { as_controller, .. } = &mut election.what {
        *as_controller = true;
    }
    let entries = [election, decision(1_001, 2, "orders-0", "becomes leader")];
    let expected =
        ["1.000s  controller 2  orders-0: elects broker 2", "1.001s  broker 2      orders-0: becomes leader"];
    assert_eq!(log(&entries, &RunFilter::default()), expected);
}

#[test]
fn filter_adds_the_details_of_its_subject_and_hides_other_subjects() {
    let entries = [
        entry(1_000, 1, observed(Prominence::Notable, None, None, "fences broker 2")),
        decision(2_000, 1, "orders-10", "elects broker 3"),
        entry(3_000, 2, observed(Prominence::Detail, Some("orders-1"), None, "follows")),
        entry(4_000, 3, observed(Prominence::Notable, None, Some("billing"), "rebalances")),
        entry(5_000, 2, observed(Prominence::Routine, Some("orders-1"), None, "appends")),
    ];
    let times = |filter| log(&entries, &filter).iter().map(|line| &line[..1]).collect::<String>();
    assert_eq!(times(RunFilter::default()), "124");
    assert_eq!(times(RunFilter { node: Some(2), ..RunFilter::default() }), "13");
    assert_eq!(times(RunFilter { partition: Some("orders-1".into()), ..RunFilter::default() }), "13");
    assert_eq!(times(RunFilter { group: Some("billing".into()), ..RunFilter::default() }), "14");
    assert_eq!(times(RunFilter { to_seconds: Some(2.5), ..RunFilter::default() }), "12");
}

#[test]
fn violation_ends_the_log_and_adds_the_details_of_its_partition() {
    let detail = |partition| entry(1_000, 2, observed(Prominence::Detail, Some(partition), None, "follows"));
    let entries = [
        entry(500, SIMULATOR, RecordedEvent::Phase { phase: RunPhase::Checks }),
        detail("orders-1"),
        detail("orders-10"),
        violation(2_000, FailureSubject { partitions: vec!["orders-10".into()], ..FailureSubject::default() }),
        decision(2_001, 1, "orders-10", "is too late"),
    ];
    let expected = ["1.000s  broker 2    orders-10: follows", "2.000s  cluster     the run fails: logs_match"];
    assert_eq!(log(&entries, &RunFilter::default())[1..], expected);
    assert_eq!(log(&[entries[0].clone(), entries[4].clone()], &RunFilter::default()).len(), 1);
}

#[test]
fn violation_adds_the_last_states_of_its_transaction() {
    let written = |id: &str| {
        let mut what = observed(Prominence::Routine, None, None, &format!("writes that {id} is Ongoing"));
        if let RecordedEvent::Observed { transactional_ids, .. } = &mut what {
            transactional_ids.push(id.into());
        }
        entry(1_000, 1, what)
    };
    let subject = FailureSubject { transactional_id: Some("pay".into()), ..FailureSubject::default() };
    let lines = log(&[written("pay"), written("pay-2"), violation(2_000, subject)], &RunFilter::default());
    assert!(lines.len() == 2 && lines[0].ends_with("pay is Ongoing"), "{lines:#?}");
}

#[test]
fn setup_is_shown_when_the_run_fails_in_it() {
    let entries = [
        RecordingEntry { at: SimTime::START, ..decision(0, 1, "orders-0", "decides") },
        RecordingEntry { at: SimTime::from_millis(750), ..violation(0, FailureSubject::default()) },
        entry(0, SIMULATOR, RecordedEvent::Phase { phase: RunPhase::Timeline }),
    ];
    let lines = event_lines(&entries, &HostNames::default(), &RunFilter::default());
    assert_eq!(Vec::from_iter(lines.iter().map(|line| line.seconds)), [-1.0, -0.25]);
}

#[test]
fn long_text_continues_in_its_column() {
    let lines = wrapped("one two three four five six seven eight nine ten", 12);
    assert!(lines.iter().all(|line| line.len() <= 12) && lines.len() > 3, "{lines:?}");
}
