use super::*;
use crate::Scenario;

#[test]
fn condition_prints_as_it_is_written() {
    for text in [
        "high_watermark(my-topic-3) >= 400",
        "leader_epoch(orders-0) changes",
        "isr(orders-0) <= 2",
        "partition_epoch(orders-0) grows by 2",
        "transaction_records(PrepareCommit) changes",
        "transaction_records(NextProducerId) changes",
        "requests(SyncGroup) >= 1",
        "responses(JoinGroup) changes",
        "requests(Produce) has 7",
        "responses(Fetch) has 7",
        "responses(ShareFetch) has 7",
        "requests(Webhook) >= 1",
        "responses(Http) has 7",
        "exposed(inputs) >= 1",
        "exposed(rows) >= 1",
        "requests(Database2 INSERT orders) has 3, 2 times",
        "reached(the ISR shrank) changes",
        "reached(a new point) changes",
        "reached(a follower lags and is removed) changes",
        "isr(orders) == [1, 2, 3] and lag(billing) < 5",
        "isr(events-2024-*) does not contain node of crash",
        "leader(orders-0) != none and leader(orders-0) == replica 1 of orders-0",
        "owner(billing, orders-0) == consumer 2",
        "state(billing) == stable and reassigning(orders) == false",
        "brokers contains 2 and offline_partitions > 0",
        "last_stable_offset(orders-0) == high_watermark(orders-0)",
    ] {
        assert_eq!(text.parse::<Condition>().unwrap().to_string(), text);
    }
}

fn error_of(condition: &str) -> String {
    let text = format!(
        "title = 't'\nduration = '9s'\ntopic = [{{ name = 'orders' }}, {{ name = 'events-2024' }}]\n\
         workload = [{{ kind = 'group', topic = 'orders', properties = {{ 'group.id' = 'billing' }} }}]\n\
         timeline = [{{ name = 'crash', at = '1s', fault = 'kill', node = 1 }}]\nassert = [{{ never = '{condition}' }}]"
    );
    Scenario::parse(&text).map(drop).unwrap_err().message
}

#[test]
fn condition_that_could_never_hold_is_rejected_with_its_cure() {
    for (condition, expected) in [
        ("isr(orders-0) = 2", "write == in the place of ="),
        ("high_watermark >= 4", "write high_watermark(orders-0)"),
        ("leder(orders-0) == 1", "did you mean 'leader'?"),
        ("leader(orders-0) == 7", "node 7 does not exist"),
        ("leader(orders-0) > 1", "can never hold, because leader(orders-0) is a node"),
        ("leader(orders-9) == 1", "orders-9 does not exist"),
        ("leader(events-2024) == 1", "events-2024-* for all partitions"),
        ("isr(orders) contains follower of orders-0", "write 'node of STEP'"),
        ("isr(orders-0) != node of crash", "write 'contains' or 'does not contain'"),
        ("lag(biling) > 5", "did you mean 'billing'?"),
        ("state(billing) == PreparingRebalance", "stable, rebalancing, empty or unavailable"),
        ("owner(orders-0) == node of crash", "is a client"),
        ("owner(orders-0) == consumer 2", "consumer 2"),
        ("leader(orders-0) == node of crush", "did you mean 'crash'?"),
        ("isr(orders-0) == none", "is a set of nodes"),
        ("isr(orders-0) < 2 or leader(orders-0) == 1", "has no 'or'"),
        ("responses(Raft) changes", "unknown API"),
    ] {
        let error = error_of(condition);
        assert!(error.contains(expected), "{condition}: {error}");
    }
}

/// Evaluates a condition about a topic whose partitions have these leaders and ISRs.
fn evaluate(text: &str, quantifier: Quantifier, partitions: &[(Option<i32>, &[i32])]) -> (bool, String) {
    let measurer = |measure: &Measure| match measure {
        Measure::PartitionCount(_) => Some(Value::of_count(partitions.len())),
        Measure::Partition(value, Partitions::One(tp)) => {
            let (leader, isr) = partitions.get(tp.partition.0 as usize)?;
            Some(if *value == PartitionValue::Leader { Value::of_node(*leader) } else { Value::of_nodes(isr.to_vec()) })
        }
        _ => None,
    };
    let mut watch = ConditionWatch::new(text.parse().unwrap(), quantifier);
    let evaluation = watch.evaluate(&measurer);
    (evaluation.holds, watch.describe(&evaluation, &measurer))
}

#[test]
fn topic_stands_for_each_partition_or_for_one_and_the_same() {
    let partitions: [(_, &[i32]); 2] = [(Some(1), &[1, 2, 3]), (Some(2), &[2])];
    assert_eq!(evaluate("isr(a) >= 2", Quantifier::All, &partitions), (false, "isr(a-1) was [2]".into()));
    assert_eq!(evaluate("isr(a) < 2", Quantifier::Any, &partitions), (true, "isr(a-1) was [2]".into()));
    assert!(!evaluate("isr(a) < 2 and leader(a) == 1", Quantifier::Any, &partitions).0);
    assert!(evaluate("isr(a) < 2 and leader(a) == 2", Quantifier::Any, &partitions).0);
}

#[test]
fn condition_about_a_topic_without_partitions_does_not_hold() {
    assert_eq!(evaluate("isr(a) >= 2", Quantifier::All, &[]), (false, "topic a did not exist".into()));
}

#[test]
fn absent_leader_equals_only_none() {
    let holds = |text| evaluate(text, Quantifier::All, &[(None, &[])]).0;
    let texts = ["leader(a-0) == 1", "leader(a-0) != 1", "leader(a-0) != none", "leader(a-0) == none"];
    assert_eq!(texts.map(holds), [false, false, false, true]);
}

#[test]
fn change_and_growth_count_from_the_first_value_that_exists() {
    let holds = |text: &str, values: [Option<Value>; 4]| {
        let mut watch = ConditionWatch::new(text.parse().unwrap(), Quantifier::All);
        values.map(|value| watch.evaluate(&|_| value.clone()).holds)
    };
    let numbers = [None, Some(5), Some(6), Some(7)].map(|number| number.map(Value::Number));
    assert_eq!(holds("reached(the ISR shrank) grows by 2", numbers), [false, false, false, true]);
    let isrs = [None, Some([1, 2]), Some([2, 1]), Some([1, 3])].map(|isr| isr.map(Value::of_nodes));
    assert_eq!(holds("isr(a-0) changes", isrs), [false, false, false, true]);
}
