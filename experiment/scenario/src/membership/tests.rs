use super::*;
use crate::{
    StepAction,
    rolling_restart::RollingRestart,
    schedule::{OmissionKind, Schedule},
};

const SECOND: u64 = 1_000_000_000;
const OLD: &str = "topic = 'a', clients = 2";

/// Returns a scenario with these versions of one group. A producer follows the first, so that the ordinals of the
/// consumers differ from their numbers.
fn parse(versions: &[&str], steps: &str) -> Result<Scenario, String> {
    let version = |keys: &&str| format!("{{ kind = 'group', properties.group.id = 'g', {keys} }}");
    let mut workloads: Vec<String> = versions.iter().map(version).collect();
    workloads.insert(1, "{ kind = 'produce', topic = 'a' }".into());
    let text = format!(
        "title = 't'\nduration = '100s'\ntopic = [{{ name = 'a' }}, {{ name = 'b' }}]\nworkload = [{}]\ntimeline = [{steps}]",
        workloads.join(", ")
    );
    Scenario::parse(&text).map_err(|error| error.message)
}

fn deploy(keys: &str) -> String {
    format!("{{ at = '1s', fault = 'deploy', node = 'consumer 1 to 2', {keys} }}")
}

fn clients_of(action: &StepAction) -> String {
    let StepAction::Fault(fault) = action else { panic!("{action:?}") };
    format!("{}{}", fault.node, fault.other.as_ref().map(|other| format!(" -> {other}")).unwrap_or_default())
}

#[test]
fn range_gives_an_action_for_each_client_across_workloads() {
    for range in ["consumer 2 to 3", "consumer 2 to consumer 3"] {
        let scenario =
            parse(&[OLD, OLD], &format!("{{ at = '1s', fault = 'client-start', node = '{range}' }}")).unwrap();
        let mut schedule: Schedule<Option<RollingRestart>> = Schedule::new(&scenario, 0);
        let due = std::iter::from_fn(|| schedule.take_due(0, SECOND, &|_| None));
        assert_eq!(Vec::from_iter(due.map(|action| clients_of(&action))), ["client 2", "client 4"]);
        assert_eq!([1, 2, 3, 4, 5].map(|client| scenario.starts_late(client)), [false, true, false, true, false]);
        assert_eq!(Scenario::parse(&scenario.to_toml()).unwrap(), scenario);
    }
}

#[test]
fn deployment_takes_next_client_only_after_interval_and_previous_one() {
    let scenario = parse(&[OLD, OLD], &deploy("other = 'consumer 3 to 4', delay = '2s'")).unwrap();
    let mut schedule: Schedule<Option<RollingRestart>> = Schedule::new(&scenario, 0);
    let due_at = |schedule: &mut Schedule<_>, second| {
        schedule.take_due(0, second * SECOND, &|_| None).map(|action| clients_of(&action))
    };
    assert_eq!(due_at(&mut schedule, 1).unwrap(), "client 1 -> client 4");
    assert_eq!(due_at(&mut schedule, 12), None);
    schedule.activate(0, None, SECOND, &|_| None);
    assert_eq!(due_at(&mut schedule, 13), None, "the first client has not been replaced yet");

    assert_eq!(schedule.take_ended(3 * SECOND, &|_| None).len(), 1);
    assert_eq!(due_at(&mut schedule, 13).unwrap(), "client 2 -> client 5");
    assert_eq!(due_at(&mut schedule, 99), None);

    schedule.activate(0, None, 99 * SECOND, &|_| None);
    schedule.finish(100 * SECOND, "the timeline");
    let [omitted] = schedule.omitted() else { panic!("{:?}", schedule.omitted()) };
    assert_eq!(omitted.kind, OmissionKind::Unfinished);
    assert!(omitted.description.ends_with("the timeline ended after 1 of 2 clients"), "{}", omitted.description);
}

#[test]
fn successor_inherits_instance_id_unless_it_overlaps() {
    let second = "{ at = '40s', fault = 'deploy', node = 'consumer 3 to 4', other = 'consumer 5 to 6' }";
    for (keys, expected) in [("delay = '1s'", "consumer 2"), ("overlap = '1s'", "consumer 4")] {
        let steps = format!("{}, {second}", deploy(&format!("other = 'consumer 3 to 4', {keys}")));
        assert_eq!(parse(&[OLD, OLD, OLD], &steps).unwrap().instance_name(7), expected);
    }
}

#[test]
fn assignors_must_be_shared_only_by_versions_that_run_together() {
    let with = |assignors: &[&str]| {
        let classes = assignors.iter().map(|name| format!("org.apache.kafka.clients.consumer.{name}Assignor"));
        format!("{OLD}, properties.partition.assignment.strategy = '{}'", Vec::from_iter(classes).join(","))
    };
    let [eager, both, cooperative] =
        [&["Range"][..], &["CooperativeSticky", "Range"], &["CooperativeSticky"]].map(with);
    let first = deploy("other = 'consumer 3 to 4'");
    let second_at = |at| {
        format!("{first}, {{ at = '{at}', fault = 'deploy', node = 'consumer 3 to 4', other = 'consumer 5 to 6' }}")
    };

    assert!(parse(&[&eager, &cooperative], &first).unwrap_err().contains("no assignor in common"));
    parse(&[&eager, &both, &cooperative], &second_at("40s")).unwrap();
    assert!(parse(&[&eager, &both, &cooperative], &second_at("7s")).unwrap_err().contains("no assignor in common"));

    let stop = "{ at = '1s', fault = 'client-stop', node = 'consumer 1 to 2' }";
    let start = "{ at = '9s', fault = 'client-start', node = 'consumer 3 to 4' }";
    parse(&[&eager, &cooperative], &format!("{stop}, {start}")).unwrap();
}

#[test]
fn topic_may_be_abandoned_unless_a_first_member_and_all_its_successors_read_it() {
    let replaced = deploy("other = 'consumer 3 to 4'");
    let abandoned = |versions: &[&str], steps: &str| {
        let scenario = parse(versions, steps).unwrap();
        ["a", "b"].map(|topic| scenario.may_abandon("g", topic))
    };
    let both = "topic = ['a', 'b'], clients = 2";
    assert_eq!(abandoned(&[both, both], &replaced), [false, false]);
    assert_eq!(abandoned(&[both, OLD], &replaced), [false, true]);
    assert_eq!(abandoned(&[OLD], "{ at = '1s', fault = 'client-stop', node = 'consumer 1' }"), [false, false]);
    assert_eq!(abandoned(&[OLD], "{ at = '1s', fault = 'client-stop', node = 'consumer 1 to 2' }"), [true, false]);
}

#[test]
fn mistake_in_step_says_what_to_write() {
    let step = |keys: &str| format!("{{ at = '5s', {keys} }}");
    let start = step("fault = 'client-start', node = 'consumer 1'");
    for (steps, expected) in [
        (step("fault = 'deploy'"), "'deploy' needs a target: write node = \"consumer 1\""),
        (step("fault = 'client-start', node = 'consumer 3 to 5'"), "the clients are consumer 1 to consumer 4"),
        (step("fault = 'client-start', node = 'consumer 3 to 1'"), "write 'consumer 1 to 3'"),
        (step("fault = 'deploy', node = 'producer 1', other = 'consumer 3'"), "consumer 3 cannot replace producer 1"),
        (step("fault = 'client-stop', node = 'consumer 1', every = '9s'"), "remove 'every'"),
        (step("fault = 'client-kill', node = 'consumer 1', overlap = '1s'"), "'overlap' has no effect"),
        (format!("{start}, {start}"), "two steps start consumer 1"),
        (format!("{{ at = '1s', fault = 'client-stop', node = 'consumer 1' }}, {start}"), "write 'client-restart'"),
        (deploy("other = 'consumer 1 to 2'"), "'deploy' without 'other'"),
        (deploy("other = 'consumer 3'"), "'node' selects 2 clients, and 'other' 1"),
        (deploy("other = 2"), "this fault targets a client"),
        (deploy("overlap = '1s'"), "name them in 'other'"),
        (deploy("other = 'consumer 3 to 4', overlap = '1s', delay = '1s'"), "not both"),
        (deploy("duration = '9s'"), "write 'delay'"),
        (deploy("every = '5s'"), "replacing one client takes 5s"),
        (deploy("every = '98s'"), "the deployment would end at"),
    ] {
        let error = parse(&[OLD, OLD], &steps).unwrap_err();
        assert!(error.contains(expected), "{steps}: {error}");
    }
}

#[test]
fn successor_in_another_group_is_rejected() {
    let mut scenario = parse(&[OLD, OLD], &deploy("other = 'consumer 3 to 4'")).unwrap();
    scenario.workloads[2].settings_mut().unwrap().properties.set("group.id", "h");
    let expected = "consumer 1 is in group g, but consumer 3 in h: write the same group.id in both workloads";
    assert_eq!(scenario.check().unwrap_err().message, expected);
}

#[test]
fn mistake_in_list_of_topics_says_what_to_write() {
    for (topics, expected) in
        [("[]", "invalid 'topic'"), ("['a', 'a']", "'a' twice"), ("['a', 'c']", "unknown topic 'c'")]
    {
        let error = parse(&[&format!("topic = {topics}")], "").unwrap_err();
        assert!(error.contains(expected), "{topics}: {error}");
    }
}
