use super::*;
use client::producer::Acks;
use history::outcomes::{OutcomeName, Outcomes};

/// A valid file of four lines, to which a test appends its fifth.
const BASE: &str = "title = 't'\nduration = '30s'\ntopic = [{ name = 'orders', partitions = 2 }]\n\
                    workload = [{ kind = 'produce', topic = 'orders', config = 'producer.properties' }]\n";

fn load_with(lines: &str, producer: &str, server: &str) -> Result<ScenarioFile, String> {
    let read = |path: &str| match path {
        "producer.properties" => Ok(producer.to_owned()),
        "server.properties" => Ok(server.to_owned()),
        _ => Err(format!("{path} does not exist")),
    };
    let context = FileContext { name: "a.toml", read: &read, ..FileContext::default() };
    load(&format!("{BASE}{lines}"), &context).map_err(|error| error.to_string())
}

fn scenario(lines: &str, producer: &str, server: &str) -> Scenario {
    load_with(lines, producer, server).unwrap().into_single().unwrap()
}

#[test]
fn mistake_is_reported_with_its_line_and_what_to_write() {
    let step = |keys| format!("timeline = [{{ at = '1s', {keys} }}]");
    for (line, expected) in [
        ("seed = [1]".into(), "did you mean 'seeds'?"),
        ("cluster.config = 'other.properties'".into(), "other.properties does not exist"),
        ("cluster.properties.min.insync.replica = 2".into(), "did you mean 'min.insync.replicas'?"),
        ("expect.skipped = 0".into(), "add a \"group\" workload"),
        ("expect.write_outage = 15".into(), "write \"15s\""),
        ("matrix.producer.ack = [1, 0]".into(), "did you mean 'acks'?"),
        ("matrix.consumer.max.poll.records = [1]".into(), "has no consumer"),
        ("timeline = [{ at = '30s', fault = 'kill', node = 1 }]".into(), "raise 'duration'"),
        (step("fault = 'kill', node = 1, duration = '10m'"), "after the timeline"),
        ("matrix.producer.acks = [1, 1]".into(), "the same value twice"),
        (step("fault = 'kill'"), "needs a target"),
        (step("fault = 'power-los', node = 1"), "did you mean 'power-loss'?"),
        (step("fault = 'kill', node = 4"), "the nodes are 1, 2, 3"),
        (step("fault = 'kill', node = 'leader of order-0'"), "did you mean 'orders'?"),
        (step("fault = 'kill', node = 'leader of orders-2'"), "the partitions 0 to 1"),
        (step("fault = 'kill', node = 'rack a'"), "has no racks"),
        (step("fault = 'kill', node = 'group coordinator'"), "without a workload of kind \"group\""),
        (step("fault = 'loss', node = 1, delay = '1s'"), "write 'loss'"),
        (step("fault = 'data-cut', node = 1"), "combined = false"),
        ("cluster = { racks = ['a', 'a'], rack_delay = '5ms' }".into(), "fewer than two racks"),
        ("cluster = { racks = ['a', 'b'], rack_delay = '150ms', defaults = 'gregor' }".into(), "timeout.ms = 750"),
        ("matrix.producer.record_bytes = [11]".into(), "must be from 12"),
        ("matrix.producer.record_bytes = [1000000]".into(), "would store 1.8 GB"),
        ("expect.lag = 0".into(), "add a \"group\" workload"),
    ] {
        let error = load_with(&line, "", "").unwrap_err();
        assert!(error.starts_with("a.toml:5: ") && error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn invalid_value_of_step_is_reported_on_the_line_of_its_key() {
    for (key, expected) in [
        ("node = 'leader of a'", "did you mean 'leader of a-0'?"),
        ("other = [1, 'b']", "unknown selector '1,b'"),
        ("restart = 'all broker'", "did you mean 'all brokers'?"),
        ("when = 'isr(a-0) = 2'", "is not a condition"),
        ("until = 'requests(Produc) changes'", "did you mean 'Produce'?"),
        ("operation = 'elect a'", "is not an operation"),
        ("api = 'Fetsh'", "did you mean 'Fetch'?"),
        ("error = '200'", "write a status"),
        ("delay = '2h'", "invalid delay '2h': write a value from 1ms to 3600s"),
        ("loss = 5", "invalid loss '5': write a value from 1% to 100%"),
    ] {
        let text = format!("title = 't'\nduration = '9s'\ntopic = [{{ name = 'a' }}]\n[[timeline]]\nat = '1s'\n{key}");
        let error = Scenario::parse(&text).unwrap_err();
        assert!(error.line == Some(6) && error.message.contains(expected), "{key}: {error}");
    }
}

#[test]
fn step_with_amount_survives_being_written() {
    for (keys, amount) in [
        ("fault = 'slow-link', delay = '1m'", 60_000),
        ("fault = 'loss', loss = '5%'", 5),
        ("fault = 'disk-slow', rate = '2.5%'", 25),
        ("fault = 'clock-jump', by = '-10m'", -600_000),
        ("fault = 'clock-skew', drift = '500ppm'", 500),
        ("fault = 'narrow-link', bandwidth = '2MB/s'", 2_000),
    ] {
        let timeline = format!("timeline = [{{ at = '1s', node = [1, 2], {keys} }}]");
        let text = format!("title = 't'\nduration = '9s'\ntopic = [{{ name = 'a' }}]\n{timeline}");
        let scenario = Scenario::parse(&text).unwrap();
        assert_eq!(scenario.timeline[0].amount(), Some(amount), "{keys}");
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
    }
}

#[test]
fn size_and_processing_time_are_rejected_where_they_have_no_effect() {
    for (kind, key) in [("produce", "processing_time = '1s'"), ("group", "record_bytes = 100")] {
        let workload = format!("workload = [{{ kind = '{kind}', topic = 'a', {key} }}]");
        let text = format!("title = 't'\nduration = '9s'\ntopic = [{{ name = 'a' }}]\n{workload}");
        let error = Scenario::parse(&text).unwrap_err().to_string();
        assert!(error.contains("this kind of workload does not use it"), "{error}");
    }
}

#[test]
fn mistake_in_properties_file_is_reported_with_that_file() {
    let error = load_with("", "# Comment\nacks=2", "").unwrap_err();
    assert!(error.starts_with("producer.properties:2: invalid acks"), "{error}");
    assert!(load_with("", "spring.kafka.producer.acks=1", "").unwrap_err().ends_with("did you mean 'acks'?"));
    assert!(load_with("", "request.required.acks=1", "").unwrap_err().contains("is a key of librdkafka"));
    assert!(load_with("", "group.id=billing", "").unwrap_err().contains("the other kind of client"));
    assert!(load_with("", "group.id=billing\nacks=1", "").is_ok());
    let error = load_with("", "acks=1\nenable.idempotence=true", "").unwrap_err();
    assert!(error.starts_with("producer.properties:2: idempotence needs acks=all"), "{error}");
}

#[test]
fn yaml_is_refused_as_file_of_server_and_of_client() {
    let error = load_with("cluster.config = 'server.properties'", "", "services:\n  broker:").unwrap_err();
    assert!(error.starts_with("server.properties:1: this is not a line of a properties file"), "{error}");
    let error = load_with("", "spring:\n  kafka:\n    producer:\n      acks: 1", "").unwrap_err();
    assert!(error.starts_with("producer.properties:1: this is not a line of a properties file"), "{error}");
}

#[test]
fn loaded_scenario_is_self_contained_and_has_no_credentials() {
    let lines = "cluster = { config = 'server.properties', properties.min.insync.replicas = 2 }";
    let server = "min.insync.replicas=1\ndefault.replication.factor=2\nssl.key.password=secret\nlog.dirs=/data";
    let file = load_with(lines, "acks=1", server).unwrap();
    let listed: Vec<_> = file.ignored.groups().flat_map(|(.., names)| names.iter()).collect();
    assert_eq!(listed, ["log.dirs", "ssl.key.password", "min.insync.replicas"]);
    assert_eq!(
        file.ignored.notes(false),
        ["3 keys of server.properties have no effect on a run; --verbose says which, and why"]
    );
    let loaded = file.into_single().unwrap();
    assert_eq!(loaded.cluster.properties_of(1)["min.insync.replicas"], "2");
    assert_eq!(loaded.replicas(&loaded.topics[0]), 2);
    assert!(!loaded.to_toml().contains("secret"));
    assert_eq!(Scenario::parse(&loaded.to_toml()).unwrap(), loaded);
}

#[test]
fn setting_without_effect_is_an_error_in_the_scenario_and_its_matrix() {
    let cluster = |keys: &str| format!("cluster = {{ {keys} }}");
    let of_workload = |kind: &str, keys: &str| format!("workload = [{{ kind = '{kind}', topic = 'a', {keys} }}]");
    let of_topic = |keys: &str| format!("topic = [{{ name = 'a', {keys} }}]");
    for (lines, expected) in [
        (cluster("properties.broker.rack = 'a'"), "write racks ="),
        (cluster("properties.num.io.threads = 8"), "does not model"),
        (cluster("properties.num.partitions = 8"), "write 'partitions'"),
        (cluster("properties = { log.retention.ms = 1000, log.retention.hours = 1 }"), "log.retention.ms takes"),
        (cluster("brokers = 1, controllers = 3"), "write combined = false"),
        (
            cluster("brokers = 1, properties.fetch.max.bytes = 9999, node_properties.1.fetch.max.bytes = 9999"),
            "every node",
        ),
        (cluster("combined = false, node_properties.101.replica.lag.time.max.ms = 9000"), "only brokers"),
        (cluster("node_properties.1.log.dirs = '/a'"), "write 'log_directories'"),
        (of_topic("properties.preallocate = true"), "does not model"),
        (of_topic("properties.delete.retention.ms = 1"), "not compacted"),
        (of_topic("partitions = 3") + "\nmatrix.topic.partitions = [1, 2]", "the matrix overrides it"),
        (of_topic("replicas = 3") + "\nmatrix.server.default.replication.factor = [1, 2]", "every topic"),
        (of_workload("group", "rate_per_s = 20"), "this kind of workload"),
        (of_workload("transact", "properties.max.block.ms = 1"), "this kind of workload"),
        (of_workload("produce", "properties.client.rack = 'a'"), "write 'racks'"),
        (of_workload("produce", "properties.transaction.timeout.ms = 1"), "no transactions"),
        (
            of_workload("group", "delivers = 'at-most-once'") + "\nmatrix.consumer.auto.commit.interval.ms = [1, 2]",
            "at-most-once",
        ),
        ("matrix.server.num.io.threads = [1, 2]".into(), "'server.num.io.threads'"),
        ("timeline = [{ at = '0s', operation = 'set a preallocate=true' }]".into(), "does not model"),
    ] {
        let usual = ["topic = [{ name = 'a' }]", "workload = [{ kind = 'produce', topic = 'a' }]"];
        let usual = usual.map(|line| if lines.starts_with(&line[..8]) { "" } else { line }).join("\n");
        let error = Scenario::parse(&format!("title = 't'\nduration = '1s'\n{usual}\n{lines}")).unwrap_err();
        assert!(error.message.contains("has no effect") && error.message.contains(expected), "{lines}: {error}");
        assert!(error.line >= Some(5), "{lines}: {error}");
    }
}

#[test]
fn setting_is_valid_when_one_variant_uses_it() {
    let text = "title = 't'\nduration = '1s'\ntopic = [{ name = 'a' }]\nmatrix.consumer.enable.auto.commit = [true, false]\n\
                workload = [{ kind = 'group', topic = 'a', properties.auto.commit.interval.ms = 9 }]";
    for Variant { scenario, .. } in load(text, &FileContext::default()).unwrap().variants {
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
    }
}

#[test]
fn own_rack_of_a_node_overrides_racks_also_for_selectors() {
    let lines = "cluster = { racks = ['a', 'b'], combined = false, node_properties.103.broker.rack = 'c' }";
    let cluster = scenario(lines, "", "").cluster;
    let nodes = |rack: &str| NodeSelector::Rack(rack.into()).resolve(&cluster, &ClusterView::default()).unwrap();
    assert_eq!([nodes("a"), nodes("c")], [vec![1, 3, 101], vec![103]]);
    assert_eq!(cluster.properties_of(103)["broker.rack"], "c");
}

#[test]
fn variant_names_its_file_again_and_keeps_only_what_the_matrix_changed() {
    let variants = load_with("matrix.producer.acks = [1, 0]", "acks=1\nlinger.ms=9", "").unwrap().variants;
    let named = variants.into_iter().map(|it| it.scenario.naming_files(&mut |path| Some(format!("../{path}"))));
    let [same, changed] = &named.map(|it| it.workloads[0].settings().clone()).collect::<Vec<_>>()[..] else { panic!() };
    assert_eq!((same.config.as_deref(), same.properties.len()), (Some("../producer.properties"), 0));
    assert_eq!(changed.properties, PropertyMap::from_iter([("acks", 0)]));
}

#[test]
fn messages_and_reference_show_no_internal_word() {
    let errors =
        ["xyzzy = 1", "timeline = [{ at = '1s', fault = 'xyzzy' }]"].map(|it| load_with(it, "", "").unwrap_err());
    let kind = Scenario::parse("workload = [{ kind = 'xyzzy' }]").unwrap_err().message;
    assert!(kind.ends_with("write one of produce, consume, group, share, transact, pipeline, service"), "{kind}");
    assert!(errors[0].contains("seeds") && errors[1].contains("power-loss"), "{errors:?}");
    let reference = schema::keys_and_faults() + &schema::client_properties();
    for word in ["stress", "header-flip", "reread", "slowdown"] {
        assert!(!errors.concat().contains(word) && !reference.contains(word), "{word}");
        assert!(schema::internals().contains(word) && schema::json().contains(word), "{word}");
    }
}

#[test]
fn acks_1_turns_default_idempotence_off() {
    let options = |producer| scenario("", producer, "").workloads[0].options(Defaults::Gregor).producer();
    assert!(options("").idempotent && !options("acks=1").idempotent && !options("retries=0").idempotent);
    assert_eq!((options("").acks, options("").request_timeout), (Acks::All, Duration::from_secs(30)));
}

#[test]
fn file_has_kafka_defaults_unless_it_says_otherwise_and_a_copy_says_which() {
    let kafka = scenario("", "", "");
    let gregor = scenario("cluster.defaults = 'gregor'", "", "");
    assert_eq!(kafka.cluster.properties_of(1)["broker.session.timeout.ms"], "9000");
    assert_eq!(
        Vec::from_iter(gregor.cluster.properties_of(1).into_keys()),
        ["group.share.min.record.lock.duration.ms"]
    );
    assert!(kafka.to_toml().contains("defaults = \"kafka\"") && gregor.to_toml().contains("defaults = \"gregor\""));
}

#[test]
fn variant_has_its_own_expectations_in_place_of_the_common_ones() {
    let matrix =
        "matrix = { producer.acks = [1, 'all'], topic.replicas = [1, 3] }\nexpect = { lost = 1, failed = 2 }\n";
    let load = |tables: &str| load_with(&format!("{matrix}expect_with = {{ {tables} }}"), "", "");
    let file = load("'producer.acks=1' = { lost = 3 }, 'topic.replicas=1 producer.acks=1' = { failed = 4 }").unwrap();
    let expected =
        |variant: &Variant| [OutcomeName::Lost, OutcomeName::Failed].map(|it| variant.scenario.expectation(it).min);
    let all = [[3, 4], [3, 2], [1, 2], [1, 2]].map(|pair| pair.map(Some));
    assert_eq!(Vec::from_iter(file.variants.iter().map(expected)), all);
    for (tables, message) in [
        ("'producer.acks=0' = { lost = 3 }", "a.toml:7: unknown variant 'producer.acks=0'"),
        ("'producer.acks=1' = { skipped = 3 }", "a.toml:7: 'skipped' cannot be measured"),
        ("'producer.acks=1' = { lost = 3 }, 'topic.replicas=1' = { lost = 4 }", "a.toml:7: two tables expect 'lost'"),
    ] {
        let error = load(tables).unwrap_err();
        assert!(error.starts_with(message), "{error}");
    }
}

#[test]
fn matrix_has_one_variant_for_each_combination() {
    let lines = "[matrix]\nproducer.acks = [1, 'all']\n'server.min.insync.replicas' = [1, 2]";
    let variants = load_with(lines, "acks=0", "").unwrap().variants;
    assert_eq!(variants.len(), 4);
    let Variant { name, scenario } = &variants[1];
    assert_eq!(name.as_deref(), Some("producer.acks=1 server.min.insync.replicas=2"));
    assert_eq!(scenario.workloads[0].settings().properties["acks"], "1");
    assert_eq!(scenario.cluster.properties["min.insync.replicas"], "2");
}

#[test]
fn matrix_has_one_variant_for_each_alternative_with_its_own_keys() {
    let lines = "matrix.one_of = ['producer.acks=all server.min.insync.replicas=2', 'producer.linger.ms=']";
    let variants = load_with(lines, "acks=0\nlinger.ms=9", "").unwrap().variants;
    let names = Vec::from_iter(variants.iter().filter_map(|variant| variant.name.as_deref()));
    assert_eq!(names, ["producer.acks=all server.min.insync.replicas=2", "producer.linger.ms="]);
    assert_eq!(variants[0].scenario.cluster.properties["min.insync.replicas"], "2");
    assert_eq!(variants[1].scenario.workloads[0].settings().properties, PropertyMap::from_iter([("acks", 0)]));

    for (lines, expected) in [
        ("matrix.one_of = ['producer.acks']", "write settings such as"),
        ("matrix = { one_of = ['producer.acks=1'], producer.acks = [0] }", "also in one_of"),
    ] {
        let error = load_with(lines, "", "").unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn default_expectations_apply_only_to_scripted_timelines() {
    let mut outcomes = Outcomes::default();
    OutcomeName::ALL.into_iter().for_each(|name| outcomes.set(name, Some(3)));
    let missed = |lines, outcomes: &Outcomes| {
        let all = scenario(lines, "", "").missed_expectations(outcomes);
        all.iter().map(|missed| missed.name.key()).collect::<Vec<_>>()
    };
    assert_eq!(missed("", &outcomes), ["lost", "duplicated", "reordered", "offline"]);
    let stated = "expect = { lost = 'any', duplicated = 3, reordered.max = 3, offline.min = 4, write_outage = '2ms' }";
    assert_eq!(missed(stated, &outcomes), ["write_outage", "offline"]);
    assert!(missed("generated.budget = 'within'", &outcomes).is_empty());
    let unmeasured = missed("", &Outcomes::default());
    assert_eq!(unmeasured, ["acknowledged", "lost", "duplicated", "reordered", "offline"]);
}

#[test]
fn missed_expectation_shows_enough_digits_to_differ_from_its_bound() {
    let message = |actual, max| {
        let expected = Bounds { min: None, max: Some(max) };
        MissedExpectation { name: OutcomeName::WriteOutage, actual: Some(actual), expected, scope: None }.to_string()
    };
    assert_eq!(message(112, 50), "write_outage is 0.112 s, expected at most 0.05 s");
    assert_eq!(message(15_001, 15_000), "write_outage is 15.001 s, expected at most 15.0 s");
}

#[test]
fn scenario_with_too_many_records_is_refused_with_the_factor_that_admits_it() {
    let text = "title = 't'\nduration = '1h'\ntopic = [{ name = 'a' }]\n\
                workload = [{ kind = 'produce', topic = 'a', rate_per_s = 1000 }]";
    let error = Scenario::parse(text).unwrap_err().message;
    assert!(error.contains("would write 3600000 records") && error.contains("limit_factor = 4"), "{error}");
    assert!(Scenario::parse(&format!("limit_factor = 4\n{text}")).is_ok());
}
