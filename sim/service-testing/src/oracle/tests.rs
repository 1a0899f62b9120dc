//! Each promise against a hand-made output that breaks it, and one that does not.

use super::*;
use crate::{
    database::RowChange,
    explanation::Evidence,
    gateway::Exit,
    input::id,
    journal::{Call, EntryKind, Exchange, ExchangeKind, ExchangeStage, Part, Process, Submission, WrittenInput},
};
use client::{PartitionIndex, PartitionName};
use protocol::{api, error_code::ErrorCode, share::AcknowledgeType};
use scenario::{CallApi, condition::Exposure};
use sim::external::CallEffect;

const FIRST: Process = Process { instance: 1, incarnation: 1 };

/// A service with four inputs in one partition, with the keys a, b, a, b, all of which it has received once.
struct Fixture {
    scenario: Scenario,
    journal: Journal,
}

fn tp() -> PartitionName {
    PartitionName::new("in", PartitionIndex(0))
}

impl Fixture {
    fn new(keys: &str) -> Self {
        let text = format!(
            "title = 't'\nduration = '9s'\ntopic = [{{ name = 'in' }}, {{ name = 'out' }}]\n[[workload]]\n\
             kind = 'produce'\ntopic = 'in'\nrecords = 4\nkeys = 2\n[[workload]]\nkind = 'service'\ntopic = 'in'\n\
             command = ['x']\noutput = ['out']\n{keys}"
        );
        let scenario = Scenario::parse(&text).unwrap();
        let mut journal = Journal::default();
        for (offset, record) in (0..).zip(input::generate(&scenario).concat()) {
            journal.ids.insert(record.id.clone());
            journal.write(WrittenInput { record, offset, at: Duration::ZERO });
        }
        journal.start(Duration::ZERO, 1);
        journal.fetch(Duration::ZERO, FIRST, &tp(), 0);
        Self { scenario, journal }.deliver(&[1, 2, 3, 4])
    }

    fn deliver(mut self, numbers: &[u32]) -> Self {
        let part = Part::new(tp(), numbers.iter().copied().map(id).collect(), 4);
        self.journal.deliver(Duration::ZERO, FIRST, &[part]);
        self
    }

    fn commit(self, offset: i64) -> Self {
        self.commit_for("worker", offset)
    }

    fn commit_for(mut self, group: &str, offset: i64) -> Self {
        self.journal.commit(Duration::ZERO, FIRST, group, &Part::new(tp(), Vec::new(), offset));
        self
    }

    fn judge_observation(&self, observation: &Observation) -> (Option<Breach>, Option<Duration>) {
        let comparison = Comparison::new(&self.scenario, &self.journal, observation);
        let quiet = comparison.quiet_needed(&self.scenario, &self.journal, observation);
        (comparison.breach(&self.scenario, &self.journal), quiet)
    }

    fn judge(&self, numbers: &[u32]) -> (Option<Breach>, Option<Duration>) {
        self.judge_observation(&observation(numbers))
    }
}

fn observation(numbers: &[u32]) -> Observation {
    let output = |number: &u32| Output { topic: "out".into(), ids: vec![id(*number)], ..Output::default() };
    Observation { outputs: numbers.iter().map(output).collect(), ..Observation::default() }
}

const ONE_EACH: &str = "expected = { out = 1 }";

#[test]
fn missing_output_is_lost_only_once_its_input_is_committed() {
    assert_eq!(Fixture::new(ONE_EACH).commit(2).judge(&[1, 2, 4]), (None, None));
    assert_eq!(Fixture::new(ONE_EACH).commit(3).judge(&[1, 2, 4]), (Some(Breach::Lost), Some(SETTLES_WITHIN)));
    assert_eq!(Fixture::new(ONE_EACH).commit(4).judge(&[1, 2, 3, 4]), (None, Some(QUIET_MIN)));
    let at_most_once = Fixture::new(&format!("{ONE_EACH}\ndelivers = 'at-most-once'"));
    assert_eq!(at_most_once.commit(4).judge(&[1, 2, 4]).0, None);
}

#[test]
fn missing_output_is_lost_when_new_process_starts_behind_it() {
    let mut fixture = Fixture::new(ONE_EACH);
    fixture.journal.start(Duration::ZERO, 1);
    fixture.journal.fetch(Duration::ZERO, Process { incarnation: 2, ..FIRST }, &tp(), 4);
    assert_eq!(fixture.judge(&[1, 2, 3]).0, Some(Breach::Lost));
}

#[test]
fn output_behind_open_transaction_is_not_lost() {
    let hidden = Observation { is_partial: true, ..observation(&[1, 2]) };
    assert_eq!(Fixture::new(ONE_EACH).commit(4).judge_observation(&hidden), (None, None));
}

#[test]
fn duplicate_fails_by_promise_and_by_redelivery() {
    for (keys, redelivered, expected) in [
        ("", &[][..], None),
        ("no_retry_duplicates = true", &[], Some(Breach::Retried)),
        ("no_retry_duplicates = true", &[3], Some(Breach::Retried)),
        ("no_retry_duplicates = true", &[2], None),
        ("delivers = 'exactly-once'", &[2], Some(Breach::Duplicated)),
        ("delivers = 'at-most-once'", &[2], Some(Breach::Duplicated)),
    ] {
        let fixture = Fixture::new(&format!("{ONE_EACH}\n{keys}")).deliver(redelivered).commit(4);
        assert_eq!(fixture.judge(&[1, 2, 2, 3, 4]).0, expected, "{keys}, {redelivered:?}");
    }
}

#[test]
fn filter_and_fan_out_are_judged_by_their_own_counts() {
    let keys = "delivers = 'exactly-once'\nexpected = { out = { gr-000001 = 2, gr-000003 = 1 } }";
    let fixture = Fixture::new(keys).commit(4);
    assert_eq!(fixture.judge(&[1, 1, 3]).0, None);
    assert_eq!(fixture.judge(&[1, 3]).0, Some(Breach::Lost));
    assert_eq!(fixture.judge(&[1, 1, 3, 3]).0, Some(Breach::Duplicated));
    let counts = Comparison::new(&fixture.scenario, &fixture.journal, &observation(&[1, 1, 3])).counts;
    assert_eq!(Some(expected_outputs(&fixture.scenario, &counts)), fixture.scenario.service().unwrap().expected);
}

#[test]
fn order_counts_for_first_outputs_of_one_key() {
    let fixture = Fixture::new(&format!("{ONE_EACH}\nordered = true")).commit(4);
    assert_eq!(fixture.judge(&[2, 4, 1, 3]).0, None);
    assert_eq!(fixture.judge(&[1, 2, 3, 1, 4]).0, None);
    assert_eq!(fixture.judge(&[3, 2, 1, 4]).0, Some(Breach::Reordered));
}

#[test]
fn output_of_aborted_input_fails() {
    let mut fixture = Fixture::new(ONE_EACH).commit(4);
    fixture.journal.aborted.insert(id(900_001));
    assert_eq!(fixture.judge(&[1, 2, 900_001, 3, 4]).0, Some(Breach::AbortedRead));
}

#[test]
fn run_without_faults_waits_for_commits_and_for_outputs_that_look_filtered() {
    assert_eq!(Fixture::new("").judge(&[1, 2, 3, 4]), (None, Some(SETTLES_WITHIN)));
    assert_eq!(Fixture::new("").commit(0).judge(&[1, 2, 3, 4]), (None, None));
    assert_eq!(Fixture::new("").judge(&[]), (None, None));
    assert_eq!(Fixture::new("").commit(4).judge(&[1, 2, 3]), (None, Some(SETTLES_WITHIN)));
}

#[test]
fn run_without_faults_takes_no_hang_for_a_filter_and_no_duplicate_for_fan_out() {
    assert_eq!(Fixture::new("").commit(2).judge(&[1, 2]), (None, None));
    assert_eq!(Fixture::new("").commit(2).judge(&[1, 4]), (None, Some(SETTLES_WITHIN)));
    let fixture = Fixture::new("delivers = 'exactly-once'").deliver(&[4]).commit(4);
    let comparison = Comparison::new(&fixture.scenario, &fixture.journal, &observation(&[1, 2, 3, 4, 4]));
    assert_eq!(expected_outputs(&fixture.scenario, &comparison.counts)["out"], OutputCounts::Each(1));
    assert_eq!(comparison.breach(&fixture.scenario, &fixture.journal), Some(Breach::Duplicated));
}

#[test]
fn verdict_waits_for_commit_of_redelivered_input_when_duplicates_would_fail() {
    let quiet =
        |keys: &str| Fixture::new(&format!("{ONE_EACH}\n{keys}")).commit(2).deliver(&[3, 4]).judge(&[1, 2, 3, 4]).1;
    assert_eq!((quiet(""), quiet("delivers = 'exactly-once'")), (Some(QUIET_MIN), None));
}

#[test]
fn dead_letter_makes_up_for_missing_output_but_duplicate_in_other_topic_does_not() {
    for (is_dead_letter, expected_there, breach) in
        [(true, 0, None), (true, 1, Some(Breach::Lost)), (false, 0, Some(Breach::Lost))]
    {
        let mut fixture = Fixture::new(ONE_EACH).commit(4);
        let service = fixture.scenario.service_mut().unwrap();
        service.output.push("other".into());
        service.dead_letter.extend(is_dead_letter.then(|| "other".into()));
        let counts = OutputCounts::ById([(id(3), expected_there)].into());
        service.expected.as_mut().unwrap().insert("other".into(), counts);
        let mut observation = observation(&[1, 2, 4]);
        observation.outputs.extend(vec![Output { topic: "other".into(), ids: vec![id(3)], ..Output::default() }; 2]);
        assert_eq!(fixture.judge_observation(&observation).0, breach);
    }
}

#[test]
fn commit_counts_only_for_its_own_group() {
    let both = |worker| Fixture::new(ONE_EACH).commit(worker).commit_for("statistics", 4).judge(&[1, 2]);
    assert_eq!(both(2), (None, None));
    assert_eq!(both(4).0, Some(Breach::Lost));
}

#[test]
fn group_that_a_dead_process_has_made_up_does_not_hide_a_loss() {
    let mut fixture = Fixture::new(ONE_EACH).commit(2).commit_for("cache-1", 2);
    fixture.journal.start(Duration::ZERO, 1);
    for group in ["cache-2", "worker"] {
        let second = Process { incarnation: 2, ..FIRST };
        fixture.journal.commit(Duration::ZERO, second, group, &Part::new(tp(), Vec::new(), 4));
    }
    assert_eq!(fixture.judge(&[1, 2]).0, Some(Breach::Lost));
}

#[test]
fn run_waits_for_late_output_whenever_one_could_break_the_promise() {
    for (keys, seconds) in [
        ("delivers = 'exactly-once'", 12),
        ("no_retry_duplicates = true", 12),
        ("ordered = true", 12),
        ("check = ['x']", 12),
        ("delivers = 'exactly-once'\n[expect]\nsettles_within = '20s'", 20),
        ("[expect]\nsettles_within = '20s'", 20),
    ] {
        let quiet = Fixture::new(&format!("{ONE_EACH}\n{keys}")).commit(4).judge(&[1, 2, 3, 4]).1;
        assert_eq!(quiet, Some(Duration::from_secs(seconds)), "{keys}");
    }
}

#[test]
fn run_without_faults_does_not_end_while_an_output_topic_is_empty() {
    let mut fixture = Fixture::new("").commit(4);
    fixture.scenario.service_mut().unwrap().output.push("audit".into());
    assert_eq!(fixture.judge(&[1, 2, 3, 4]).1, None);
    fixture.scenario.service_mut().unwrap().dead_letter.push("audit".into());
    assert_eq!(fixture.judge(&[1, 2, 3, 4]).1, Some(SETTLES_WITHIN));
}

#[test]
fn each_input_has_one_fate() {
    let fixture = Fixture::new("expected = { out = { gr-000001 = 1, gr-000002 = 1, gr-000004 = 1 } }").commit(3);
    let observation = observation(&[1]);
    let fates =
        Comparison::new(&fixture.scenario, &fixture.journal, &observation).fates(&fixture.journal, &observation);
    let expected = [Fate::Processed, Fate::Lost, Fate::Filtered, Fate::Unread].map(|fate| (fate, 1));
    assert_eq!(fates, Tally { total: 4, fates: expected.into() });
}

#[test]
fn fetch_of_a_process_that_has_not_asked_for_its_offsets_passes_nothing() {
    let mut fixture = Fixture::new(ONE_EACH).commit(2);
    fixture.journal.start(Duration::ZERO, 1);
    fixture.journal.fetch(Duration::ZERO, Process { incarnation: 2, ..FIRST }, &tp(), 4);
    assert_eq!(fixture.judge(&[1, 2]), (None, None));
}

#[test]
fn input_is_not_lost_while_it_waits_in_a_topic_that_the_service_reads() {
    let mut fixture = Fixture::new(ONE_EACH).commit(4);
    let retry = PartitionName::new("retry", PartitionIndex(0));
    let kind = ExchangeKind::Write { acks: -1, is_idempotent: true, is_transactional: false };
    let write = Exchange::new(api::find(api::PRODUCE).unwrap(), kind, vec![Part::new(retry.clone(), vec![id(3)], 1)]);
    let write = Exchange { stage: ExchangeStage::Delivered, ..write };
    fixture.journal.add(Duration::ZERO, FIRST, EntryKind::Exchange(write));
    for (committed, breach) in [(0, None), (1, Some(Breach::Lost))] {
        fixture.journal.relays.insert(retry.clone(), committed);
        assert_eq!(fixture.judge(&[1, 2, 4]).0, breach);
    }
}

#[test]
fn input_of_share_group_has_the_fate_of_its_stored_acknowledgement_once_it_is_passed() {
    use AcknowledgeType::{Accept, Reject, Release};
    for (kind, error, output, fate, is_lost) in [
        (Accept, None, Some("out"), Fate::Processed, false),
        (Accept, None, None, Fate::Lost, true),
        (Accept, Some(ErrorCode::RequestTimedOut), None, Fate::Lost, true),
        (Accept, Some(ErrorCode::InvalidRecordState), None, Fate::Exhausted, true),
        (Accept, Some(ErrorCode::InvalidRecordState), Some("out"), Fate::Processed, false),
        (Release, None, None, Fate::Exhausted, true),
        (Reject, None, None, Fate::Rejected, true),
        (Reject, None, Some("dlq"), Fate::DeadLettered, false),
    ] {
        let Fixture { mut scenario, mut journal } = Fixture::new(ONE_EACH);
        let service = scenario.service_mut().unwrap();
        service.output.push("dlq".into());
        service.dead_letter.push("dlq".into());
        service.expected.as_mut().unwrap().insert("dlq".into(), OutputCounts::Each(0));
        journal.share(FIRST, "workers", &tp());
        let read = Part::new(tp(), vec![id(4)], 4);
        let acknowledged = Part { acknowledgement: Some(kind), error, ..read.clone() };
        for (kind, part) in [(ExchangeKind::Read, read), (ExchangeKind::Acknowledgements, acknowledged)] {
            let exchange = Exchange::new(api::find(api::SHARE_FETCH).unwrap(), kind, vec![part]);
            let exchange = Exchange { stage: ExchangeStage::Delivered, ..exchange };
            journal.add(Duration::ZERO, FIRST, EntryKind::Exchange(exchange));
        }
        journal.finish_below(Duration::ZERO, "workers", &tp(), 3);
        assert!(!journal.is_caught_up(Duration::ZERO) && journal.given_up().is_empty());
        journal.finish_below(Duration::ZERO, "workers", &tp(), 4);
        assert!(journal.is_caught_up(Duration::ZERO));

        let mut observation = observation(&[1, 2, 3]);
        observation.outputs.extend(output.map(|topic| Output {
            topic: topic.into(),
            ids: vec![id(4)],
            ..Output::default()
        }));
        let comparison = Comparison::new(&scenario, &journal, &observation);
        let mut expected = Tally::default();
        [Fate::Processed; 3].into_iter().chain([fate]).for_each(|fate| expected.add(Some(fate)));
        assert_eq!(comparison.fates(&journal, &observation), expected, "{kind:?}, {error:?}");
        assert_eq!(comparison.breach(&scenario, &journal), is_lost.then_some(Breach::Lost), "{kind:?}, {error:?}");

        // The run without faults takes the others for filtered.
        scenario.service_mut().unwrap().expected = None;
        let breach = Comparison::new(&scenario, &journal, &observation).breach(&scenario, &journal);
        assert_eq!(breach, (kind == Release).then_some(Breach::Lost), "{kind:?}, {error:?}");
    }
}

#[test]
fn input_is_filtered_without_commits_only_when_a_later_one_has_an_output() {
    assert_eq!(Fixture::new("").judge(&[1, 2]), (None, None));
    assert_eq!(Fixture::new("").judge(&[1, 4]), (None, Some(SETTLES_WITHIN)));
}

#[test]
fn duplicate_does_not_replace_a_different_output() {
    let keys = r#"expected.out.gr-000001 = 2
        distinct.out = { fields = { value = ["'1'", "'2'"] }, counts = 2 }"#;
    for (values, breach) in [(["1", "2", "2"], None), (["2", "2", "2"], Some(Breach::Lost))] {
        let mut observation = observation(&[1, 1, 1]);
        for (output, value) in observation.outputs.iter_mut().zip(values) {
            output.fields = contents::fields_of(&[("value", value.as_bytes())]);
        }
        assert_eq!(Fixture::new(keys).commit(4).judge_observation(&observation).0, breach);
    }
}

#[test]
fn output_counts_in_any_topic_of_its_set() {
    let mut fixture = Fixture::new("").commit(4);
    let service = fixture.scenario.service_mut().unwrap();
    service.output.push("other".into());
    service.any_of = vec![service.output.clone()];
    service.expected = Some([("out,other".into(), OutputCounts::Each(1))].into());

    let mut observation = observation(&[1, 2, 3, 4]);
    observation.outputs[1].topic = "other".into();
    assert_eq!(fixture.judge_observation(&observation).0, None);
    assert_eq!(fixture.judge(&[1, 3, 4]).0, Some(Breach::Lost));
}

#[test]
fn request_must_have_its_output_when_it_is_acknowledged_or_has_an_effect() {
    let text = r#"
        title = "t"
        duration = "9s"
        topic = [{ name = "out" }]
        [[workload]]
        kind = "service"
        command = ["x"]
        input_url = "http://localhost:{port}"
        records = 1
        output = ["out"]
        effects = ["x"]
        expected = { out = 1, "(effects)" = 1 }"#;
    for (is_acknowledged, topics, breach) in [
        (true, &["out", scenario::EFFECTS][..], None),
        (true, &[], Some(Breach::Lost)),
        (false, &[], None),
        (false, &["out"], None),
        (false, &[scenario::EFFECTS], Some(Breach::Lost)),
    ] {
        let mut journal = Journal::default();
        journal.takes_submissions = true;
        journal.ids.insert(id(1));
        journal.begin_submission(Duration::ZERO, &id(1));
        let submission =
            Submission { process: FIRST, ended_at: Duration::ZERO, is_acknowledged, response: String::new() };
        journal.end_submission(&id(1), submission);

        let outputs =
            topics.iter().map(|topic| Output { topic: (*topic).into(), ids: vec![id(1)], ..Output::default() });
        let observation = Observation { outputs: outputs.collect(), ..Observation::default() };
        let fixture = Fixture { scenario: Scenario::parse(text).unwrap(), journal };
        assert_eq!(fixture.judge_observation(&observation).0, breach, "{is_acknowledged}, {topics:?}");
    }
}

#[test]
fn missing_call_is_lost_when_the_webhook_is_the_only_output() {
    let mut fixture = Fixture::new("webhook = true").commit(4);
    let service = fixture.scenario.service_mut().unwrap();
    service.output.clear();
    service.expected = Some([(scenario::WEBHOOK.into(), OutputCounts::Each(1))].into());
    assert_eq!(fixture.judge(&[]).0, Some(Breach::Lost));
}

#[test]
fn loss_waits_for_lease_unless_the_traffic_rules_one_out() {
    for (name, effect, returned, wait) in [
        ("Database SELECT outbox", CallEffect::Reads, vec![id(4)], SETTLES_WITHIN),
        ("Database DELETE outbox", CallEffect::Commits, vec![id(4)], SETTLES_WITHIN),
        ("Database EVALSHA", CallEffect::Commits, vec![id(4)], LEASE_WAIT),
        ("Database request", CallEffect::Unknown, vec![id(4)], LEASE_WAIT),
        ("Database request", CallEffect::Unknown, vec![], LEASE_WAIT),
    ] {
        let mut fixture = Fixture::new("expected.out = 1").commit(4);
        if effect == CallEffect::Unknown {
            fixture.scenario.service_mut().unwrap().input_command = vec!["insert".into()];
        }
        let call = Call { returned, ..Call::new(name.parse::<CallApi>().unwrap(), effect, Vec::new()) };
        let entry = fixture.journal.add(Duration::ZERO, FIRST, EntryKind::Call(call));
        fixture.journal.note_work_of_call(Duration::ZERO, entry);

        assert_eq!(fixture.judge(&[1, 2, 3]), (Some(Breach::Lost), Some(wait)), "{name}");
    }
}

#[test]
fn duplicate_is_no_retry_when_its_row_was_read_again() {
    let mut fixture = Fixture::new("expected.out = 1\nno_retry_duplicates = true").commit(4);
    for breach in [Some(Breach::Retried), None] {
        let api = "Database SELECT outbox".parse::<CallApi>().unwrap();
        let call = Call { returned: vec![id(4)], ..Call::new(api, CallEffect::Reads, Vec::new()) };
        let entry = fixture.journal.add(Duration::ZERO, FIRST, EntryKind::Call(call));
        fixture.journal.note_work_of_call(Duration::ZERO, entry);

        assert_eq!(fixture.judge(&[1, 2, 3, 4, 4]).0, breach);
    }
}

/// The traffic of a service that stores its input in a table, and sends it from there.
impl Fixture {
    fn call(&mut self, operation: &str, returned: &[u32], changed_rows: u64, ids: &[u32]) {
        let api = format!("Database {operation}").parse::<CallApi>().unwrap();
        let effect = if operation.starts_with("SELECT") { CallEffect::Reads } else { CallEffect::Commits };
        let ids: Vec<String> = ids.iter().copied().map(id).collect();
        let mut call = Call::new(api, effect, ids.clone());
        call.stage = ExchangeStage::Delivered;
        call.returned = returned.iter().copied().map(id).collect();
        if changed_rows > 0 {
            call.changes.push(RowChange { operation: operation.into(), rows: changed_rows, ids });
        }
        let entry = self.journal.add(Duration::ZERO, FIRST, EntryKind::Call(call));
        self.journal.note_work_of_call(Duration::ZERO, entry);
    }

    fn send(&mut self, numbers: &[u32]) {
        let kind = ExchangeKind::Write { acks: -1, is_idempotent: true, is_transactional: false };
        let part =
            Part::new(PartitionName::new("out", PartitionIndex(0)), numbers.iter().copied().map(id).collect(), 0);
        let write = Exchange::new(api::find(api::PRODUCE).unwrap(), kind, vec![part]);
        let write = Exchange { stage: ExchangeStage::Delivered, ..write };
        self.journal.add(Duration::ZERO, FIRST, EntryKind::Exchange(write));
    }

    fn with_fault(mut self) -> Self {
        self.journal.add(Duration::ZERO, Process::default(), EntryKind::Fault("kill".into()));
        self
    }

    fn compare(&self, numbers: &[u32]) -> Comparison {
        Comparison::new(&self.scenario, &self.journal, &observation(numbers))
    }

    fn pending(&self, numbers: &[u32]) -> Vec<String> {
        self.compare(numbers).pending(&self.journal).into_iter().cloned().collect()
    }
}

/// Returns a service that has stored these inputs in its outbox, has read those, and has sent the first three. `before`
/// and `after` are its statements around the send, with the numbers of rows that they change.
fn relay(stored: &[u32], read: &[u32], before: &[(&str, u64)], after: &[(&str, u64)]) -> Fixture {
    let mut fixture = Fixture::new(ONE_EACH).commit(4).with_fault();
    fixture.call("INSERT orders", &[], 4, &[1, 2, 3, 4]);
    fixture.call("INSERT outbox", &[], stored.len() as u64, stored);
    fixture.call("SELECT outbox", read, 0, &[]);
    for (operation, rows) in before {
        fixture.call(operation, &[], *rows, &[]);
    }
    fixture.send(&[1, 2, 3]);
    for (operation, rows) in after {
        fixture.call(operation, &[], *rows, &[]);
    }
    fixture.call("SELECT outbox", &[], 0, &[]);
    fixture
}

#[test]
fn missing_output_is_inconclusive_while_its_row_is_in_a_polled_table() {
    const UPDATE: &str = "UPDATE outbox";
    const DELETE: &str = "DELETE outbox";
    let all = &[1, 2, 3, 4][..];
    let sent = &[1, 2, 3][..];
    for (name, fixture, is_pending) in [
        ("claimed, to be deleted", relay(all, all, &[(UPDATE, 4)], &[(DELETE, 3)]), true),
        ("claimed, to be marked", relay(all, all, &[(UPDATE, 4)], &[(UPDATE, 3), (UPDATE, 0)]), true),
        ("postponed", relay(all, all, &[(UPDATE, 4)], &[(DELETE, 3), (UPDATE, 1)]), true),
        ("not read", relay(all, sent, &[], &[(DELETE, 3)]), true),
        ("deleted first", relay(all, all, &[(DELETE, 4)], &[]), false),
        ("marked first", relay(all, all, &[(UPDATE, 4)], &[(UPDATE, 0)]), true),
        ("claimed and marked", relay(all, all, &[(UPDATE, 4)], &[(UPDATE, 4)]), true),
        ("deleted without a read", relay(all, sent, &[], &[(DELETE, 4)]), false),
        ("behind the position", relay(all, all, &[("UPDATE positions", 1)], &[]), true),
        ("never in the outbox", relay(sent, sent, &[(UPDATE, 3)], &[(DELETE, 2)]), false),
    ] {
        let (breach, quiet) = fixture.judge(sent);
        assert_eq!(breach, (!is_pending).then_some(Breach::Lost), "{name}");
        assert_eq!(fixture.pending(sent), Vec::from_iter(is_pending.then(|| id(4))), "{name}");
        assert!(quiet >= Some(SETTLES_WITHIN), "{name}");
    }
}

#[test]
fn acknowledged_output_is_lost_although_its_row_is_open() {
    let fixture = relay(&[1, 2, 3, 4], &[1, 2, 3, 4], &[("UPDATE outbox", 4)], &[("DELETE outbox", 2)]);
    assert_eq!(fixture.judge(&[1, 2]).0, Some(Breach::Lost));
    assert_eq!(Vec::from_iter(fixture.compare(&[1, 2]).unsent.into_keys()), [id(4)]);
}

#[test]
fn run_without_faults_takes_no_resent_row_for_fan_out() {
    let mut fixture = Fixture::new("").commit(4);
    fixture.call("SELECT outbox", &[1, 2, 3, 4], 0, &[]);
    fixture.call("SELECT outbox", &[3, 4], 0, &[]);
    let mut observation = observation(&[1, 2, 2, 3, 3, 4, 4]);
    observation.outputs[6].fields = contents::fields_of(&[("value", b"another event")]);

    let counts = Comparison::new(&fixture.scenario, &fixture.journal, &observation).counts;
    assert_eq!(Vec::from_iter(counts["out"].values().copied()), [1, 2, 1, 2]);
}

#[test]
fn listed_input_is_pending_and_any_other_missing_output_is_lost() {
    let fixture = relay(&[1, 2, 3, 4], &[1, 2, 3, 4], &[], &[("UPDATE outbox", 4)]);
    for (listed, breach, wait) in [(&[4][..], None, LEASE_WAIT), (&[3], Some(Breach::Lost), SETTLES_WITHIN)] {
        let mut fixture = Fixture { scenario: fixture.scenario.clone(), journal: fixture.journal.clone() };
        fixture.scenario.service_mut().unwrap().pending = vec!["list".into()];
        let pending = Some(listed.iter().copied().map(id).collect());
        let observation = Observation { pending, ..observation(&[1, 2, 3]) };
        assert_eq!(fixture.judge_observation(&observation), (breach, Some(wait)));
    }
}

#[test]
fn row_is_lost_unless_its_table_is_polled() {
    let mut fixture = Fixture::new(ONE_EACH).commit(4).with_fault();
    for number in 1..=4 {
        fixture.call("SELECT orders", &[], 0, &[]);
        fixture.call("INSERT orders", &[], 1, &[number]);
        fixture.call("UPDATE orders", &[number], 1, &[]);
    }
    fixture.send(&[1, 2, 3]);
    assert_eq!(fixture.judge(&[1, 2, 3]).0, Some(Breach::Lost));

    // A sweeper finds no row that is old enough.
    fixture.call("SELECT orders", &[], 0, &[]);
    fixture.journal.entries.last_mut().unwrap().at = SETTLES_WITHIN;
    assert_eq!(fixture.judge(&[1, 2, 3]), (None, Some(LEASE_WAIT)));
    assert_eq!(fixture.compare(&[1, 2, 3]).unsent[&id(4)], Waiting::InTable("orders".into()));
}

#[test]
fn loss_waits_for_a_periodic_job_that_has_read_the_table_at_the_start() {
    let mut fixture = Fixture::new(ONE_EACH).commit(4);
    fixture.call("INSERT orders", &[], 4, &[1, 2, 3, 4]);
    assert_eq!(fixture.judge(&[1, 2, 3]), (Some(Breach::Lost), Some(SETTLES_WITHIN)));

    let api = "Database SELECT orders".parse::<CallApi>().unwrap();
    let read = Call::new(api, CallEffect::Reads, Vec::new());
    fixture.journal.note_call_of_start(&read);
    assert_eq!(fixture.judge(&[1, 2, 3]), (Some(Breach::Lost), Some(LEASE_WAIT)));

    fixture.journal.note_call_of_start(&read);
    assert_eq!(fixture.judge(&[1, 2, 3]), (None, Some(LEASE_WAIT)));
}

impl Fixture {
    /// Adds a write that a fault holds.
    fn hold(&mut self, numbers: &[u32]) {
        self.send(numbers);
        let write = self.journal.exchange_mut(self.journal.entries.len() - 1).unwrap();
        write.stage = ExchangeStage::Held;
        write.is_hit = true;
    }

    fn exposed(&self, exposure: Exposure) -> Vec<String> {
        self.journal.exposed(exposure, &[]).into_iter().cloned().collect()
    }
}

#[test]
fn input_is_exposed_from_its_commit_until_its_held_output_is_stored() {
    let mut fixture = Fixture::new(ONE_EACH).commit(2);
    fixture.send(&[1, 2]);
    fixture.hold(&[3, 4]);
    assert!(fixture.exposed(Exposure::Inputs).is_empty());

    let mut fixture = fixture.commit(3);
    assert_eq!(fixture.exposed(Exposure::Inputs), [id(3)]);
    fixture.send(&[3]);
    assert!(fixture.exposed(Exposure::Inputs).is_empty());
}

#[test]
fn acks_0_explains_an_unseen_write_only_if_its_process_ended_behind_a_held_one() {
    let blames_acks = |stage, process| {
        let mut fixture = Fixture::new(ONE_EACH).commit(4);
        let kind = ExchangeKind::Write { acks: 0, is_idempotent: false, is_transactional: false };
        let part = Part::new(PartitionName::new("out", PartitionIndex(0)), vec![id(1)], 0);
        let write = Exchange::new(api::find(api::PRODUCE).unwrap(), kind, vec![part]);
        fixture.journal.add(Duration::ZERO, process, EntryKind::Exchange(Exchange { stage, is_hit: true, ..write }));
        let kind = ExchangeKind::Offsets { is_fenced: true };
        let commit = Exchange::new(api::find(api::OFFSET_COMMIT).unwrap(), kind, vec![Part::new(tp(), Vec::new(), 4)]);
        let commit = Exchange { stage: ExchangeStage::Delivered, ..commit };
        fixture.journal.add(Duration::ZERO, FIRST, EntryKind::Exchange(commit));
        fixture.journal.start(Duration::ZERO, 1);

        let evidence = Evidence {
            service: fixture.scenario.service().unwrap(),
            journal: &fixture.journal,
            observation: &observation(&[1, 2, 3]),
            comparison: &fixture.compare(&[1, 2, 3]),
            unrecovered: None,
            began_at: Duration::ZERO,
            now: Duration::ZERO,
        };
        evidence.explain(Breach::Lost, &Default::default()).cause_key.contains("acks=all")
    };
    assert!(blames_acks(ExchangeStage::Held, FIRST));
    assert!(!blames_acks(ExchangeStage::Sent, FIRST));
    assert!(!blames_acks(ExchangeStage::Held, Process { instance: 2, ..FIRST }));
}

#[test]
fn row_is_exposed_by_a_change_after_its_held_send_and_not_by_its_claim() {
    let mut fixture = Fixture::new(ONE_EACH).commit(4);
    fixture.call("SELECT outbox", &[1], 0, &[]);
    fixture.call("UPDATE outbox", &[], 1, &[]);
    fixture.hold(&[1]);
    for (operation, exposed) in [("INSERT outbox", Vec::new()), ("DELETE outbox", vec![id(1)])] {
        fixture.call(operation, &[], 1, &[]);
        fixture.journal.entries.last_mut().unwrap().at = SETTLES_WITHIN;
        assert_eq!(fixture.exposed(Exposure::Rows), exposed);
    }
}

#[test]
fn uncommitted_input_is_pending_after_a_fault_unless_the_service_keeps_exiting() {
    assert!(Fixture::new(ONE_EACH).commit(2).pending(&[1, 2]).is_empty());

    let mut fixture = Fixture::new(ONE_EACH).commit(2).with_fault();
    for pending in [vec![id(3), id(4)], Vec::new()] {
        fixture.journal.add(Duration::from_secs(1), FIRST, EntryKind::Exited(Exit::Code(1)));
        assert_eq!(fixture.pending(&[1, 2]), pending);
    }
}

#[test]
fn service_that_has_processed_all_its_input_is_judged_without_coming_to_rest() {
    let exactly_once = format!("{ONE_EACH}\ndelivers = 'exactly-once'");
    for (keys, committed, outputs, is_final) in [
        (ONE_EACH, 4, &[1, 2, 3, 4][..], true),
        (ONE_EACH, 2, &[1, 2, 3, 4], true),
        (ONE_EACH, 2, &[1, 2, 3], false),
        (exactly_once.as_str(), 4, &[1, 2, 3, 4], true),
        (exactly_once.as_str(), 2, &[1, 2, 3, 4], false),
    ] {
        let fixture = Fixture::new(keys).commit(committed).with_fault();
        let comparison = fixture.compare(outputs);
        let is_final_at = |now| comparison.is_final(&fixture.scenario, &fixture.journal, &observation(outputs), now);
        assert_eq!(is_final_at(STALL_TIMEOUT), is_final, "{keys}, {committed}, {outputs:?}");
        assert!(!is_final_at(Duration::ZERO));
        assert!(is_final || !fixture.pending(outputs).is_empty());
    }
}

#[test]
fn row_without_a_known_id_belongs_to_the_input_of_its_transaction() {
    let mut fixture = relay(&[1, 2, 3], &[1, 2, 3], &[], &[("DELETE outbox", 3)]);
    fixture.call("COMMIT of INSERT outbox", &[], 0, &[4]);
    let commit = fixture.journal.entries.len() - 1;
    let change = RowChange { operation: "INSERT outbox".into(), rows: 1, ids: Vec::new() };
    fixture.journal.call_mut(commit).changes.push(change);
    assert_eq!(fixture.pending(&[1, 2, 3]), [id(4)]);
}
