//! Tests of plans, from the text of a file or a described cluster to the weaknesses and the scenarios.

use super::*;
use crate::{
    model::{ClientRole, Node, Partition, Topic},
    readers::{FileRole, InputFile, ReadOptions, read},
    standard::StandardFailure,
};
use scenario::impact::PartitionEffect;

pub(crate) const COMPOSE: &str = include_str!("../readers/tests/compose-offsets-on-one-broker.yaml");
const LIBRDKAFKA: &str = include_str!("../readers/tests/librdkafka-wrong-timeout.properties");
pub(crate) const SPRING: &str = include_str!("../readers/tests/spring-profile-lowers-acks.yml");
pub(crate) const STRIMZI: &str = include_str!("../readers/tests/strimzi-controllers-in-one-zone.yaml");
pub(crate) const TERRAFORM: &str = include_str!("../readers/tests/terraform-msk-default-unclean.json");
pub(crate) const ZOOKEEPER: &str = include_str!("../readers/tests/zookeeper-long-session.properties");
const SINGLE_NODE: &str = "process.roles=broker,controller\ncontroller.quorum.bootstrap.servers=localhost:9093";
const BROKER: &str = "process.roles=broker\nbroker.rack=east\ndefault.replication.factor=3\nmin.insync.replicas=2";
pub(crate) const THREE_REPLICAS: &str = "default.replication.factor=3";

pub(crate) fn deployment_in(text: &str) -> Deployment {
    let file = InputFile { path: "input".into(), text: text.into(), role: FileRole::Named, mark: None };
    read(&[file], &ReadOptions::default(), &|_| None).unwrap().deployment
}

/// Returns a sound cluster with further server properties, and a topic for each name and Strimzi `spec`.
pub(crate) fn sound_deployment(server: &str, topics: &[(&str, &str)]) -> Deployment {
    let text =
        format!("process.roles=broker\nbroker.rack=a\ndefault.replication.factor=3\nmin.insync.replicas=2\n{server}");
    let mut files = vec![InputFile { path: "server.properties".into(), text, role: FileRole::Server, mark: None }];
    for (name, spec) in topics {
        let text =
            format!("apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata:\n  name: {name}\nspec: {{ {spec} }}");
        files.push(InputFile { path: format!("{name}.yaml"), text, role: FileRole::Named, mark: None });
    }
    read(&files, &ReadOptions::default(), &|_| None).unwrap().deployment
}

/// Returns three brokers and one controller, each with a further line. The controller may have no file.
pub(crate) fn dedicated_nodes(brokers: [&str; 3], controller: Option<&str>) -> Deployment {
    let file = |id: usize, role: &str, line: &str| InputFile {
        path: format!("{id}.properties"),
        text: format!(
            "node.id={id}\nprocess.roles={role}\ncontroller.quorum.voters=9@c:9093\nmin.insync.replicas=2\n{line}"
        ),
        role: FileRole::Server,
        mark: None,
    };
    let mut files = Vec::from_iter((1..=3).map(|id| file(id, "broker", brokers[id - 1])));
    files.extend(controller.map(|line| file(9, "controller", line)));
    read(&files, &ReadOptions::default(), &|_| None).unwrap().deployment
}

pub(crate) fn plan(deployment: &Deployment) -> CheckPlan {
    CheckPlan::new(deployment, &CheckOptions::default()).unwrap()
}

fn weakness_ids(deployment: &Deployment) -> Vec<&'static str> {
    plan(deployment).weaknesses.iter().map(|weakness| weakness.id).collect()
}

fn runs(deployment: &Deployment, name: &str) -> Vec<StandardFailure> {
    let mut all = plan(deployment).failures(FaultLengths::default());
    all.retain(|failure| failure.name == name);
    all
}

fn stated(value: impl ToString) -> Setting {
    Setting::stated(value.to_string(), Origin::default())
}

fn topic(name: &str, assignment: Vec<Vec<i32>>) -> Topic {
    let in_sync = |replicas: Vec<i32>| Partition {
        leader: Some(replicas[0]),
        isr: replicas.clone(),
        replicas,
        ..Partition::default()
    };
    Topic { name: name.into(), placement: assignment.into_iter().map(in_sync).collect(), ..Topic::default() }
}

/// Returns a sound cluster with 5,000 partitions. Brokers 0 to 11 and controllers 12 to 14 are in the zone `id % 3`.
fn large_cluster() -> Deployment {
    let mut deployment = Deployment::default();
    deployment.config.insert("min.insync.replicas".into(), stated(2));
    for id in 0..15 {
        let zone = stated(id % 3);
        let rack = Some(zone.value.clone());
        deployment.nodes.push(Node {
            id,
            is_broker: id < 12,
            is_controller: id >= 12,
            zone: Some(zone),
            rack,
            ..Node::default()
        });
    }
    for number in 0..100 {
        let replicas = |index: i32| (index..index + 3).map(|id| id % 12).collect();
        let mut topic = topic(&format!("topic{number}"), (0..50).map(replicas).collect());
        topic.config.insert("retention.ms".into(), stated((1 + number % 7) * 86_400_000));
        deployment.topics.push(topic);
    }
    deployment
}

#[test]
fn weakness_is_named_with_its_place_and_its_cure_removes_it() {
    let clean = "unclean.leader.election.enable=false";
    for (text, expected, harmful, cure) in [
        (COMPOSE, "offsets.topic.replication.factor=1 at input:", "FACTOR: 1", "FACTOR: 3"),
        (TERRAFORM, "unclean.leader.election.enable=true by the platform", "num.io.threads=16", clean),
    ] {
        let weaknesses = plan(&deployment_in(text)).weaknesses;
        assert!(weaknesses.len() == 1 && weaknesses[0].what.contains(expected), "{weaknesses:?}");
        assert_eq!(plan(&deployment_in(&text.replace(harmful, cure))).weaknesses, []);
    }
}

#[test]
fn zone_outage_strikes_the_zone_with_the_quorum() {
    let mut deployment = deployment_in(STRIMZI);
    assert_eq!(weakness_ids(&deployment), ["quorum"]);
    let title = runs(&deployment, "zone-outage").remove(0).scenario.unwrap().title;
    assert!(title.starts_with("Zone a, with 1 broker and 2 controllers"), "{title}");

    for (node, zone) in deployment.nodes.iter_mut().filter(|node| node.is_controller).zip(["a", "b", "c"]) {
        node.zone = Some(stated(zone));
    }
    assert_eq!(plan(&deployment).weaknesses, []);
}

#[test]
fn each_profile_of_an_application_gets_its_own_run() {
    let acks = |run: StandardFailure| run.scenario.unwrap().workloads[0].settings().properties["acks"].clone();
    let all: Vec<String> = runs(&deployment_in(SPRING), "isolated-leader").into_iter().map(acks).collect();
    assert_eq!(all, ["all", "1"]);
}

#[test]
fn question_about_library_reaches_the_runs_unless_only_java_has_the_keys() {
    let questions = |text: &str| runs(&deployment_in(text), "broker-crash").remove(0).scenario.unwrap().open_questions;
    let has_question =
        |text: &str| questions(text).iter().any(|it| it.id == "library" && it.file.as_deref() == Some("input"));
    assert!(has_question(LIBRDKAFKA));
    assert!(has_question("group.id=g\nmax.poll.interval.ms=30000"), "a baseline needs it, whatever its values");
    for line in ["key.serializer=a.B", "max.block.ms=90000", "sasl.jaas.config=a"] {
        assert!(!has_question(&format!("{LIBRDKAFKA}{line}")), "{line}");
    }
}

#[test]
fn value_that_librdkafka_refuses_shows_that_file_is_not_for_it() {
    let consumer = |line: &str| deployment_in(&format!("group.id=g\n{line}"));
    for (line, expected) in [
        ("max.poll.interval.ms=60000", true),
        ("max.poll.interval.ms=30000", false),
        ("max.poll.interval.ms=30000\nqueued.min.messages=10", true),
        ("fetch.max.bytes=524288", false),
        ("retry.backoff.ms=0", false),
        ("auto.offset.reset=none", false),
    ] {
        assert_eq!(may_use_librdkafka(&consumer(line).clients[0]), expected, "{line}");
    }

    let mixed = consumer("partition.assignment.strategy=cooperative-sticky,range");
    let error = CheckPlan::new(&mixed, &CheckOptions::default()).err().unwrap();
    assert!(error.message.contains("load an assignor by its class"), "{}", error.message);
}

#[test]
fn consumer_is_not_rejected_for_the_default_of_a_value_that_is_unread() {
    let text = "group.id=g\nfetch.max.bytes=${FETCH}\nreceive.message.max.bytes=2000000".into();
    let file = InputFile { path: "consumer.properties".into(), text, role: FileRole::Named, mark: None };
    let options = ReadOptions { library: Some("librdkafka".into()), ..ReadOptions::default() };
    let deployment = read(&[file], &options, &|_| None).unwrap().deployment;
    assert_eq!(CheckPlan::new(&deployment, &CheckOptions::default()).err().map(|error| error.message), None);
}

#[test]
fn size_of_messages_shows_only_a_producer() {
    let clients = deployment_in("bootstrap.servers=k:1\nmessage.max.bytes=2000000").clients;
    assert_eq!(Vec::from_iter(clients.iter().map(|client| client.role)), [ClientRole::Producer]);
}

#[test]
fn broker_that_states_no_replication_factor_has_the_default_or_that_of_controller() {
    for (controller, expected) in [(None, 1), (Some(""), 1), (Some(THREE_REPLICAS), 3)] {
        let layout = plan(&dedicated_nodes([THREE_REPLICAS, "", ""], controller)).layout;
        assert_eq!(layout.partitions_of("orders").next().unwrap().state.replicas.len(), expected, "{controller:?}");
    }

    let layout = plan(&dedicated_nodes(["offsets.topic.replication.factor=2", "", ""], None)).layout;
    assert_eq!(layout.partitions_of(OFFSETS_TOPIC).next().unwrap().state.replicas.len(), 2);
}

#[test]
fn lower_replication_factor_of_controller_is_mentioned_if_it_is_known() {
    let is_mentioned = |deployment: Deployment| {
        plan(&deployment).assumptions.iter().any(|assumption| assumption.sentence.starts_with("No admin client"))
    };
    assert!(is_mentioned(dedicated_nodes([THREE_REPLICAS; 3], Some(""))));
    assert!(!is_mentioned(dedicated_nodes([THREE_REPLICAS; 3], Some(THREE_REPLICAS))));
    assert!(!is_mentioned(dedicated_nodes([THREE_REPLICAS; 3], None)));
    for text in [BROKER, STRIMZI, TERRAFORM, ZOOKEEPER] {
        assert!(!is_mentioned(deployment_in(text)), "{text}");
    }
}

#[test]
fn consumer_file_is_rejected_when_its_library_would_refuse_it() {
    for (library, lines, expected) in [
        ("java", "partition.assignment.strategy=range", "write org.apache.kafka.clients.consumer.RangeAssignor"),
        ("librdkafka", "partition.assignment.strategy=cooperative-sticky,range", "an eager assignor"),
        ("librdkafka", "group.protocol=consumer\ngroup.protocol.type=consumer", "remove one of them"),
    ] {
        let text = format!("group.id=billing\n{lines}");
        let file = InputFile { path: "consumer.properties".into(), text, role: FileRole::Named, mark: None };
        let options = ReadOptions { library: Some(library.into()), ..ReadOptions::default() };
        let deployment = read(&[file], &options, &|_| None).unwrap().deployment;
        let error = CheckPlan::new(&deployment, &CheckOptions::default()).err().unwrap();
        assert!(error.message.contains(expected), "{lines}: {}", error.message);
    }
}

#[test]
fn broker_without_topic_defaults_has_those_of_controller_since_4_3() {
    let shape = |version: &str, of_broker: &str| {
        let voters = "controller.quorum.voters=9@c:9093";
        let controller = "node.id=9\nprocess.roles=controller\ndefault.replication.factor=3\nnum.partitions=12";
        let mut texts = vec![controller.to_owned()];
        texts.extend((1..=3).map(|id| format!("node.id={id}\nprocess.roles=broker\n{of_broker}")));
        let files = Vec::from_iter(texts.iter().enumerate().map(|(index, text)| InputFile {
            path: format!("{index}.properties"),
            text: format!("{voters}\n{text}"),
            role: FileRole::Server,
            mark: None,
        }));
        let deployment = read(&files, &ReadOptions::default(), &|_| None).unwrap().deployment;
        let options = CheckOptions { kafka: Some(version.parse().unwrap()), ..CheckOptions::default() };
        let layout = CheckPlan::new(&deployment, &options).unwrap().layout;
        (layout.partitions_of("orders").count(), layout.default_replicas())
    };
    assert_eq!(shape("4.3", ""), (12, 3));
    assert_eq!(shape("4.3", "default.replication.factor=2"), (12, 2));
    assert_eq!(shape("4.2", ""), (3, 1));
}

#[test]
fn crash_outlasts_session_of_zookeeper() {
    let scenario = runs(&deployment_in(ZOOKEEPER), "broker-crash").remove(0).scenario.unwrap();
    assert_eq!(scenario.values_of("server.broker.session.timeout.ms"), ["40000"]);
    assert!(scenario.timeline[0].duration.unwrap().0.as_secs() > 40);
}

#[test]
fn example_topic_has_num_partitions_but_at_least_one_for_each_broker() {
    let count = |line: &str| plan(&sound_deployment(line, &[])).layout.partitions_of("orders").count();
    assert_eq!(["num.partitions=12", "num.partitions=1", ""].map(count), [12, 3, 3]);
}

#[test]
fn shape_follows_from_roles_voters_and_rack() {
    let nodes = |text, brokers| {
        let options =
            CheckOptions { shape: StatedShape { brokers, ..StatedShape::default() }, ..CheckOptions::default() };
        CheckPlan::new(&deployment_in(text), &options).map(|plan| plan.summary().remove(0).1)
    };
    assert!(nodes(SINGLE_NODE, None).unwrap().starts_with("1 broker, which is also the controller"));
    assert!(nodes(SINGLE_NODE, Some(5)).unwrap().starts_with("5 brokers, 3 controllers with 3 on brokers"));
    assert!(nodes(BROKER, Some(6)).unwrap().starts_with("6 brokers in 3 zones, 3 dedicated controllers"));
    assert!(nodes(COMPOSE, Some(6)).unwrap_err().message.contains("remove --brokers"));
}

#[test]
fn nodes_have_the_ids_that_a_single_file_names() {
    let ids = |text: &str| {
        let deployment = plan(&deployment_in(text)).layout.deployment;
        let brokers = Vec::from_iter(deployment.brokers().map(|node| node.id));
        (brokers, Vec::from_iter(deployment.controllers().map(|node| node.id)))
    };
    let voters = "controller.quorum.voters=0@a:9093,1@b:9093,2@c:9093";
    assert_eq!(ids(&format!("{voters}\nnode.id=1")), (vec![0, 1, 2], vec![0, 1, 2]));
    assert_eq!(ids(&format!("{voters}\nnode.id=4\nprocess.roles=broker")), (vec![3, 4, 5], vec![0, 1, 2]));
    assert_eq!(ids("node.id=1001\nprocess.roles=broker"), (vec![1001, 1002, 1003], vec![101, 102, 103]));
    assert_eq!(ids("node.id=2\nprocess.roles=broker").0, [1, 2, 3]);
}

#[test]
fn defaults_are_neither_raised_nor_lowered() {
    assert_eq!(weakness_ids(&deployment_in(SINGLE_NODE)), ["too-few-brokers", "quorum", "one-replica"]);
    assert_eq!(weakness_ids(&deployment_in("process.roles=broker")), ["one-replica", "one-copy"]);
    assert_eq!(weakness_ids(&deployment_in("default.replication.factor=3")), ["one-copy"]);
}

#[test]
fn minimum_above_the_replicas_stops_all_writes_only_before_3_7() {
    let mut deployment = deployment_in("min.insync.replicas=2");
    assert_eq!(weakness_ids(&deployment), ["one-replica"]);
    deployment.version = Some(stated("3.6"));
    assert_eq!(weakness_ids(&deployment), ["unwritable-topic"]);
}

#[test]
fn large_cluster_needs_one_small_run_for_each_failure() {
    let plan = plan(&large_cluster());
    assert_eq!(plan.weaknesses, []);
    let failures = plan.failures(FaultLengths::default());
    assert_eq!(failures.len(), 13);
    for failure in failures {
        let scenario = failure.scenario.unwrap();
        assert!(scenario.cluster.brokers <= 6 && scenario.topics[0].partitions <= 6, "{}", failure.name);
        assert_eq!(failure.scope.topics.len(), 100);
    }
}

#[test]
fn one_misplaced_partition_among_thousands_is_found_and_simulated() {
    let mut deployment = large_cluster();
    deployment.topics.push(topic("unlucky", vec![vec![0, 5, 8]]));
    let plan = plan(&deployment);
    assert!(plan.weaknesses[0].what.contains("unlucky-0 has 2 of its 3 replicas in zone 2"));
    let stopped = plan.survey.failures.iter().filter(|failure| failure.count(PartitionEffect::BelowMinIsr) > 0);
    assert_eq!(stopped.map(|failure| failure.domain.to_string()).collect::<Vec<_>>(), ["zone 2"]);
    assert!(runs(&deployment, "zone-outage").iter().any(|run| run.scope.topics.contains("unlucky")));
}

#[test]
fn current_state_counts_in_the_static_results() {
    let mut deployment = large_cluster();
    deployment.topics[0].placement[0].isr.pop();
    deployment.topics[1].placement[0].leader = None;
    deployment.nodes[14].is_down = true;
    assert_eq!(weakness_ids(&deployment), ["quorum", "unavailable", "out-of-sync"]);
}

#[test]
fn brokers_without_racks_can_put_replicas_into_one_zone() {
    let mut deployment = Deployment { topics: Vec::new(), ..large_cluster() };
    deployment.config.insert("default.replication.factor".into(), stated(3));
    assert_eq!(plan(&deployment).weaknesses, []);
    for node in &mut deployment.nodes {
        node.rack = None;
    }
    assert_eq!(weakness_ids(&deployment), ["replicas-in-one-zone"]);
}

#[test]
fn every_scenario_loads_as_a_file() {
    let mut mixed = large_cluster();
    mixed.topics = vec![topic("__probe", vec![vec![7]]), topic("pairs", vec![vec![4, 9], vec![9, 1]])];
    mixed.topics[1].config.insert("cleanup.policy".into(), stated("compact"));
    mixed.nodes.pop();
    mixed.nodes[4].is_controller = true;
    mixed.nodes[9].config.insert("replica.lag.time.max.ms".into(), stated(10_000));

    let files = [COMPOSE, SPRING, STRIMZI, TERRAFORM, ZOOKEEPER, SINGLE_NODE].map(deployment_in);
    for deployment in files.iter().chain([&mixed]) {
        for scenario in plan(deployment).failures(FaultLengths::default()).into_iter().flat_map(|run| run.scenario) {
            let text = scenario.to_toml();
            assert_eq!(Scenario::parse(&text).err(), None, "{text}");
        }
    }
}

#[test]
fn one_broker_gets_whole_cure_at_once() {
    let weaknesses = plan(&deployment_in("services: { k: { image: apache/kafka } }")).weaknesses;
    let cures = String::from_iter(weaknesses.into_iter().map(|weakness| weakness.cure));
    for part in [
        "Run three brokers, and set default.replication.factor=3, offsets.topic.replication.factor=3 and min.insync",
        "transaction.state.log.replication.factor=3 and transaction.state.log.min.isr=2.",
    ] {
        assert!(cures.contains(part), "{cures}");
    }
}

#[test]
fn each_cure_for_replication_leaves_no_weakness() {
    for server in [
        "default.replication.factor=1\noffsets.topic.replication.factor=1\nmin.insync.replicas=1",
        "default.replication.factor=1\noffsets.topic.replication.factor=2\nmin.insync.replicas=1",
        "default.replication.factor=2\nmin.insync.replicas=1",
        "default.replication.factor=1\nmin.insync.replicas=1\nunclean.leader.election.enable=true",
    ] {
        let weaknesses = plan(&sound_deployment(server, &[])).weaknesses;
        assert!(!weaknesses.is_empty(), "{server}");
        for Weakness { cure, .. } in weaknesses {
            let settings = cure.split(' ').filter(|word| word.contains('='));
            let lines = Vec::from_iter(settings.map(|word| word.trim_end_matches([',', '.']))).join("\n");
            assert_eq!(plan(&sound_deployment(&format!("{server}\n{lines}"), &[])).weaknesses, [], "{cure}");
            assert!(cure.contains("Reassign the topics that exist to 3 replicas first."), "{cure}");
        }
    }
}

#[test]
fn cure_for_minimum_of_brokers_names_topic_with_too_few_replicas() {
    let deployment = sound_deployment("min.insync.replicas=1", &[("audit", "replicas: 3"), ("logs", "replicas: 2")]);
    let cure = plan(&deployment).weaknesses.remove(0).cure;
    assert!(cure.starts_with("Set a replication factor of 3 for logs and min.insync.replicas=2."), "{cure}");
}

#[test]
fn single_zookeeper_is_weakness() {
    let text = "services: { z: { image: z }, k: { image: cp-kafka, environment: ['KAFKA_ZOOKEEPER_CONNECT=z:2181'] } }";
    assert!(weakness_ids(&deployment_in(text)).contains(&"zookeeper-servers"));
}

#[test]
fn topic_of_connect_is_judged_without_run() {
    let worker = "CONNECT_OFFSET_STORAGE_TOPIC=positions, CONNECT_OFFSET_STORAGE_REPLICATION_FACTOR=1";
    let plan = plan(&deployment_in(&COMPOSE.replace("environment: [", &format!("environment: [{worker}, "))));
    assert!(plan.weaknesses.iter().any(|weakness| weakness.topics.contains("positions")));
    assert_eq!(Vec::from_iter(plan.subjects.iter().flat_map(|subject| &subject.scope.topics)), ["orders"]);
}

#[test]
fn rolling_restart_does_not_pretend_to_keep_ephemeral_disks() {
    let deployment = deployment_in(&STRIMZI.replace("persistent-claim, size: 400Gi", "ephemeral"));
    assert!(runs(&deployment, "rolling-restart")[0].scenario.is_err());
}

#[test]
fn summary_mentions_temporary_directory_and_capped_minimum() {
    let summary = plan(&deployment_in("log.dirs=/tmp/k\nmin.insync.replicas=2")).summary();
    for part in ["/tmp/k", "capped"] {
        assert!(summary.iter().any(|(_, line)| line.contains(part)), "{summary:?}");
    }
}

#[test]
fn tiered_topic_keeps_the_assumed_cluster_sound() {
    let topic = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: { name: a }\n\
                 spec: { config: { remote.storage.enable: true } }";
    assert_eq!(weakness_ids(&deployment_in(topic)), [""; 0]);
}

#[test]
fn zookeeper_needs_a_volume_if_a_broker_has_one() {
    let is_weak = |of_broker: &str, of_zookeeper: &str| {
        let text = format!(
            "services:\n  z: {{ image: cp-zookeeper, volumes: [{of_zookeeper}] }}\n  \
             k: {{ image: cp-kafka, volumes: [{of_broker}], environment: {{ KAFKA_ZOOKEEPER_CONNECT: 'z:2181' }} }}"
        );
        weakness_ids(&deployment_in(&text)).contains(&"ephemeral-metadata")
    };
    let data = "'k:/var/lib/kafka/data'";
    assert!(is_weak(data, "") && is_weak(data, "'./jaas.conf:/etc/jaas.conf'"));
    assert!(!is_weak(data, "'z:/var/lib/zookeeper/data'") && !is_weak("", ""));
}
