use super::*;

fn scenario(cluster: &str, topic: &str, producer: &str) -> Scenario {
    Scenario::parse(&format!(
        "title = 't'\nduration = '9s'\ncluster.properties = {{ {cluster} }}\n\
         topic = [{{ name = 'orders', properties = {{ {topic} }} }}]\n\
         workload = [{{ kind = 'produce', topic = 'orders', properties = {{ {producer} }} }}]"
    ))
    .unwrap()
}

/// Returns the outcomes of a run with 100 acknowledged records, these values, and otherwise zeros.
fn outcomes(values: &[(OutcomeName, u64)]) -> Outcomes {
    let mut outcomes = Outcomes::default();
    let all = OutcomeName::ALL.map(|name| (name, if name == Acknowledged { 100 } else { 0 }));
    all.iter().chain(values).for_each(|(name, value)| outcomes.set(*name, Some(*value)));
    outcomes
}

fn goals(values: &[(OutcomeName, u64)]) -> Vec<Goal> {
    values.iter().map(|(name, _)| (*name, Bounds::exactly(0))).collect()
}

fn tried(scenario: &Scenario, harm: (OutcomeName, u64)) -> Vec<String> {
    tried_with(scenario, harm, &DecidingSettings::new())
}

fn tried_with(scenario: &Scenario, harm: (OutcomeName, u64), deciding: &DecidingSettings) -> Vec<String> {
    candidates(scenario, &goals(&[harm]), &outcomes(&[harm]), deciding).iter().map(ToString::to_string).collect()
}

fn trial(keys: &[&str], before: &[(OutcomeName, u64)], after: Outcomes) -> Trial {
    let change = ConfigChange(keys.iter().map(|key| ((*key).to_owned(), "1".to_owned())).collect());
    Trial::judge(&scenario("", "", ""), &goals(before), &outcomes(before), change, Some(after))
}

#[test]
fn candidates_have_only_the_settings_that_the_scenario_lacks() {
    let careless = tried(&scenario("", "", "acks = 1"), (Lost, 1));
    assert_eq!(
        careless[..3],
        ["producer.acks=all", "server.min.insync.replicas=2", "producer.acks=all server.min.insync.replicas=2"]
    );
    assert_eq!(scenario("", "", "acks = 1").values_of("producer.enable.idempotence"), ["false"]);
    let careful = scenario("min.insync.replicas = 3", "", "acks = -1");
    assert_eq!(tried(&careful, (Lost, 1)), ["server.log.flush.interval.messages=1"]);
}

#[test]
fn candidate_sets_the_topic_config_that_overrides_the_server() {
    assert_eq!(tried(&scenario("", "retention.ms = 9", ""), (Expired, 1)), ["topic.retention.ms=604800000"]);
    assert_eq!(
        tried(&scenario("log.retention.hours = 1", "", ""), (Expired, 1)),
        ["server.log.retention.ms=604800000"]
    );
    assert_eq!(tried(&scenario("log.retention.ms = -1", "", ""), (Expired, 1)), [""; 0]);
}

#[test]
fn timeout_is_tried_only_for_a_longer_outage() {
    assert_eq!(tried(&scenario("", "", ""), (WriteOutage, 5_500)), ["producer.request.timeout.ms=5000"]);
    assert_eq!(tried(&scenario("", "", ""), (WriteOutage, 4_000)), [""; 0]);
}

#[test]
fn known_chain_selects_and_orders_the_timeouts() {
    let tried = |outcome, chain: &[&str]| {
        let deciding = [(outcome, chain.iter().map(|key| (*key).to_owned()).collect())].into();
        tried_with(&scenario("", "", ""), (WriteOutage, 60_000), &deciding)
    };
    assert_eq!(
        tried(WriteOutage, &["replica.lag.time.max.ms", "request.timeout.ms"]),
        ["server.replica.lag.time.max.ms=10000", "producer.request.timeout.ms=5000"]
    );
    assert_eq!(tried(WriteOutage, &["controller.quorum.voters"]), [""; 0]);
    assert_eq!(tried(ReadOutage, &["session.timeout.ms"]).len(), 3);
}

#[test]
fn deciding_setting_has_its_owner_and_value() {
    let scenario = scenario("", "min.insync.replicas = 3", "request.timeout.ms = 7000");
    let described = |key| scenario.describe_setting(key, WriteOutage);
    assert_eq!(described("request.timeout.ms"), ["producer.request.timeout.ms=7000"]);
    assert_eq!(described("min.insync.replicas"), ["min.insync.replicas=3"]);
    assert_eq!(described("replica.lag.time.max.ms"), ["replica.lag.time.max.ms=30000"]);
    assert_eq!(described("no.such.key"), ["no.such.key"]);
}

#[test]
fn cure_has_every_outcome_that_got_worse_as_its_price() {
    let after = outcomes(&[(WriteOutage, 28_200), (ReadOutage, 300), (Failed, 4), (Acknowledged, 80)]);
    let Trial { gains, prices, .. } = trial(&[], &[(Lost, 152)], after);
    let text = |shifts: Vec<OutcomeShift>| Vec::from_iter(shifts.iter().map(ToString::to_string));
    assert_eq!(text(gains), ["lost 152 -> 0"]);
    assert_eq!(text(prices), ["failed 0 -> 4", "write outage 0.0 s -> 28.2 s"]);
}

#[test]
fn change_that_moves_hides_or_only_thins_a_harm_does_not_help() {
    let helps = |before, after| !trial(&[], &[before], after).gains.is_empty();
    assert!(!helps((Expired, 50), outcomes(&[(Skipped, 50)])));
    assert!(!helps((Offline, 1), outcomes(&[(Lost, 1)])));
    assert!(!helps((Lost, 88), outcomes(&[(Lost, 37)])));
    assert!(!helps((Lost, 9), outcomes(&[(Acknowledged, 0)])));
    assert!(!helps((Lost, 9), Outcomes { skipped: None, ..outcomes(&[]) }));
    assert!(!helps((WriteOutage, 30_000), outcomes(&[(WriteOutage, 5_000), (ReadOutage, 24_500)])));
    assert!(!helps((WriteOutage, 30_000), outcomes(&[(WriteOutage, 28_000)])));
    assert!(helps((WriteOutage, 30_000), outcomes(&[(WriteOutage, 5_000), (ReadOutage, 2_000)])));
}

#[test]
fn combination_is_advice_only_where_its_part_is_not_enough() {
    let lost = |keys, count| trial(keys, &[(Lost, 9)], outcomes(&[(Lost, count)]));
    let all = [vec![lost(&["a", "b"], 0), lost(&["a"], 0)], vec![lost(&["a"], 9), lost(&["a", "b"], 0)]];
    let advice = |trials| Vec::from_iter(confirmed(trials).iter().map(|trial| trial.change.to_string()));
    assert_eq!([advice(&all[0]), advice(&all[1])], [["a=1"], ["a=1 b=1"]]);
}

#[test]
fn gain_is_dropped_unless_another_seed_repeats_it() {
    let skipped = |count, failed| trial(&["a"], &[(Skipped, 390)], outcomes(&[(Skipped, count), (Failed, failed)]));
    let mut by_chance = skipped(0, 0);
    let mut cure = skipped(0, 0);
    by_chance.repeat(skipped(387, 0));
    cure.repeat(skipped(0, 2));
    assert_eq!((by_chance.gains.len(), cure.gains.len(), cure.prices.len()), (0, 1, 1));
}

#[test]
fn read_outage_is_not_cured_while_a_write_outage_hides_it() {
    let before = [(ReadOutage, 39_500), (WriteOutage, 40_000), (EndToEndLatency, 80_000)];
    let helps = |latency| {
        let gains = trial(&[], &before, outcomes(&[(WriteOutage, 40_000), (EndToEndLatency, latency)])).gains;
        gains.iter().any(|gain| gain.outcome == ReadOutage)
    };
    assert_eq!([helps(80_000), helps(40_000)], [false, true]);
}

#[test]
fn limit_of_producer_is_raised_only_if_its_records_exceed_it() {
    for (limit, suffices) in [(1_000_000, false), (2_000_000, true)] {
        let text = format!(
            "title = 't'\nduration = '1s'\ntopic = [{{ name = 'a' }}]\n[[workload]]\nkind = 'produce'\ntopic = 'a'\n\
             rate_per_s = 1\nrecord_bytes = 1500000\nproperties.max.request.size = {limit}"
        );
        assert_eq!(producers_accept_their_records(&Scenario::parse(&text).unwrap()), suffices);
    }
}

fn with_library(library: &str, producer: &str, consumer: &str) -> Result<Scenario, String> {
    let mut text = "title = 't'\nduration = '30s'\ntopic = [{ name = 'a' }]\n".to_owned();
    for (kind, keys) in [("produce", producer), ("group", consumer)] {
        text +=
            &format!("[[workload]]\nkind = '{kind}'\ntopic = 'a'\nlibrary = '{library}'\nproperties = {{ {keys} }}\n");
    }
    Scenario::parse(&text).map_err(|error| error.message)
}

#[test]
fn advice_leaves_out_timeout_that_the_library_refuses() {
    let mut outcomes = Outcomes::default();
    outcomes.set(OutcomeName::WriteOutage, Some(30_000));
    let goals = [(OutcomeName::WriteOutage, Bounds::exactly(0))];
    for (library, expected) in [
        ("kafka-python", "producer.request_timeout_ms=5000 consumer.request_timeout_ms=5000"),
        ("kafka-python 2", "producer.request_timeout_ms=5000"),
    ] {
        let deciding = DecidingSettings::new();
        let changes = candidates(&with_library(library, "", "").unwrap(), &goals, &outcomes, &deciding);
        let tried = Vec::from_iter(changes.iter().map(ToString::to_string));
        assert!(tried.iter().any(|change| change == expected), "{library}: {tried:?}");
    }
}

#[test]
fn advice_has_the_keys_and_values_of_the_library() {
    for (library, requirement, expected) in [
        ("librdkafka", "producer.request.timeout.ms<=5000", "producer.socket.timeout.ms=5000"),
        ("librdkafka", "consumer.commit.on.delivery=false", "consumer.enable.auto.offset.store=false"),
        ("librdkafka", "consumer.max.poll.records<=10", ""),
        ("sarama", "consumer.request.timeout.ms<=5000", "consumer.Net.ReadTimeout=5s"),
        ("sarama", "producer.retries>=2147483647", "producer.Producer.Retry.Max=1200"),
        ("kafkajs", "consumer.max.poll.interval.ms>=300000", "consumer.sessionTimeout=300000"),
        ("kafkajs", "producer.waits=true", "producer.waits=true"),
        ("java", "producer.waits=true", ""),
        ("kafka-go", "producer.acks=all", "producer.RequiredAcks=RequireAll"),
        ("kafka-go", "producer.retries>=2147483647", "producer.MaxAttempts=120"),
    ] {
        let before = with_library(library, "", "").unwrap();
        let change = ConfigChange::meeting(&before, &[requirement]);
        assert_eq!(change.to_string(), expected);
        let after = change.applied_to(&before).unwrap_or(before);
        assert_eq!(ConfigChange::meeting(&after, &[requirement]), ConfigChange::default(), "{expected}");
    }
}
