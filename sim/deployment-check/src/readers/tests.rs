//! Tests of the readers, from the text of files to a deployment.

use crate::{
    init::starter,
    model::{Basis, ClientRole, Deployment, Settings},
    plan::{CheckOptions, CheckPlan},
    readers::{FileRole, InputFile, ReadOptions, Reading, read},
};
use runtime::text::TextFile;

// The folder `tests` has only deployments, which other tests go through.
#[path = "compose/tests.rs"]
mod compose;
#[path = "spring/tests.rs"]
mod spring;

const COMPOSE: &str = include_str!("tests/compose-offsets-on-one-broker.yaml");
const LIBRDKAFKA: &str = include_str!("tests/librdkafka-wrong-timeout.properties");
const SPRING: &str = include_str!("tests/spring-profile-lowers-acks.yml");
const STRIMZI: &str = include_str!("tests/strimzi-controllers-in-one-zone.yaml");
const TERRAFORM: &str = include_str!("tests/terraform-msk-default-unclean.json");
const ZOOKEEPER: &str = include_str!("tests/zookeeper-long-session.properties");

/// Paths and texts.
type Files<'a> = &'a [(&'a str, &'a str)];

fn try_read(files: Files<'_>, role: FileRole, beside: Files<'_>, options: &ReadOptions) -> Result<Reading, String> {
    let file = |&(path, text): &(&str, &str)| InputFile::new(path.into(), TextFile::new(text.as_bytes()), role);
    let files = files.iter().map(file);
    let open = |wanted: &str| beside.iter().find(|(path, _)| *path == wanted).map(file);
    read(&Vec::from_iter(files), options, &open).map_err(|error| error.to_string())
}

fn named(files: Files<'_>) -> Result<Reading, String> {
    try_read(files, FileRole::Named, &[], &ReadOptions::default())
}

fn one(path: &str, text: &str) -> Deployment {
    with_neighbours(path, text, &[])
}

fn with_neighbours(path: &str, text: &str, beside: Files<'_>) -> Deployment {
    try_read(&[(path, text)], FileRole::Named, beside, &ReadOptions::default()).unwrap().deployment
}

fn shown(settings: &Settings, key: &str) -> String {
    format!("{} at {}", settings[key].value, settings[key].origin)
}

/// Writes each node as its id, `B` and `C` for its roles, and its zone.
fn layout(deployment: &Deployment) -> String {
    let nodes = deployment.nodes.iter().map(|node| {
        let roles = "B".repeat(node.is_broker.into()) + &"C".repeat(node.is_controller.into());
        format!("{}{roles}{}", node.id, node.zone.as_ref().map_or("", |zone| &zone.value))
    });
    Vec::from_iter(nodes).join(" ")
}

fn gap_ids(deployment: &Deployment) -> Vec<&str> {
    deployment.gaps.iter().map(|gap| gap.id.as_str()).collect()
}

fn plan_of(path: &str, text: &str) -> CheckPlan {
    CheckPlan::new(&one(path, text), &CheckOptions::default()).unwrap()
}

#[test]
fn properties_are_recognized_by_their_keys() {
    let deployment = named(&[("a", ZOOKEEPER), ("b", LIBRDKAFKA)]).unwrap().deployment;
    assert_eq!(shown(&deployment.config, "zookeeper.session.timeout.ms"), "40000 at a:10");
    assert!(deployment.zookeeper.is_some() && deployment.nodes.is_empty());
    let [client] = &deployment.clients[..] else { panic!("{:?}", deployment.clients) };
    assert_eq!((client.role, &client.library), (ClientRole::Producer, &None));
}

#[test]
fn one_file_for_each_role_stands_for_whole_cluster() {
    let voters = "controller.quorum.voters=1@x:1,2@y:1,3@z:1";
    let broker = format!("{voters}\nnode.id=4\nprocess.roles=broker\nbroker.rack=a");
    let controller = format!("{voters}\nnode.id=1\nprocess.roles=controller");
    let deployment = named(&[("b", &broker), ("c", &controller)]).unwrap().deployment;
    assert_eq!(layout(&deployment), "1C 2C 3C 4Ba 1001Bb 1002Bc");
}

#[test]
fn compose_follows_anchors_and_skips_other_services() {
    let deployment = one("c.yaml", COMPOSE);
    assert_eq!(layout(&deployment), "1BC 2BC 3BC");
    assert_eq!(shown(&deployment.config, "offsets.topic.replication.factor"), "1 at c.yaml:15");
    assert_eq!(deployment.config["default.replication.factor"].value, "3");
    assert_eq!(deployment.version.unwrap().value, "4.3.1");
    assert_eq!(deployment.gaps, []);
}

#[test]
fn unknown_variable_is_gap_only_when_its_key_matters() {
    let text = COMPOSE.replace("${REPLICAS:-3}", "$REPLICAS").replace("north:9092", "${HOST}");
    assert_eq!(gap_ids(&one("c.yaml", &text)), ["default.replication.factor"]);
    let deployment = with_neighbours("d/c.yaml", &text, &[("d/.env", "REPLICAS=2")]);
    assert_eq!(deployment.config["default.replication.factor"].value, "2");
}

#[test]
fn bitnami_ignores_plain_variables_and_has_one_replica_of_offsets() {
    let text = COMPOSE.replace("apache/kafka:4.3.1", "bitnami/kafka:3.7").replace("  KAFKA_OFFSETS", "  #");
    let deployment = one("c.yaml", &text);
    assert!(!deployment.config.contains_key("min.insync.replicas"));
    assert!(deployment.assumptions[0].contains("ignores KAFKA_MIN_INSYNC_REPLICAS:"), "{:?}", deployment.assumptions);
    assert_eq!(deployment.config["offsets.topic.replication.factor"].basis, Basis::Default);
}

#[test]
fn compose_reads_files_and_topics_that_services_refer_to() {
    let text = "
services:
  kafka: { extends: { file: base.yml, service: node }, scale: 2, environment: ['KAFKA_CREATE_TOPICS=a:3:2:compact'] }
  init:
    image: confluentinc/cp-kafka
    command: >
      sh -c 'for t in x y; do kafka-topics --create --topic $$t
        --replication-factor=1; done'";
    let base = ("base.yml", "services: { node: { image: wurstmeister/kafka, env_file: k.env } }");
    let deployment = with_neighbours("c.yml", text, &[base, ("k.env", "KAFKA_ZOOKEEPER_CONNECT=zk:2181")]);
    assert_eq!(layout(&deployment), "1001B 1002B");
    let topics = deployment.topics.iter().map(|topic| (topic.name.as_str(), topic.replicas.clone().unwrap().value));
    assert_eq!(Vec::from_iter(topics), [("scripted-1", 1), ("a", 2)]);
}

#[test]
fn compose_leaves_gap_for_what_can_change_properties_unseen() {
    for (service, id) in [
        ("image: cp-kafka, env_file: k.env, environment: ['KAFKA_ZOOKEEPER_CONNECT=z']", "missing-file"),
        ("image: apache/kafka, command: 'export KAFKA_MIN_INSYNC_REPLICAS=1; /etc/kafka/docker/run'", "command"),
        ("image: apache/kafka, volumes: ['./a:/etc/kafka/docker/server.properties']", "mounted-file"),
        ("build: ., environment: ['KAFKA_PROCESS_ROLES=broker,controller']", "image"),
    ] {
        assert_eq!(gap_ids(&one("c.yml", &format!("services:\n  kafka: {{ {service} }}"))), [id], "{service}");
    }
    let circle = named(&[("c.yml", "services: { a: { extends: a } }")]).unwrap_err();
    assert!(circle.contains("circle"), "{circle}");
}

#[test]
fn strimzi_takes_zones_from_scheduling_rules() {
    let deployment = one("k.yaml", STRIMZI);
    assert_eq!(layout(&deployment), "0Ba 1Bb 2Bc 3Ca 4Ca 5Cb");
    assert_eq!(shown(&deployment.config, "min.insync.replicas"), "2 at k.yaml:16");
    assert_eq!(deployment.nodes[0].disk_bytes, Some(400 << 30));
    assert_eq!(deployment.topics[0].partitions.clone().unwrap().value, 6);

    for (old, new, brokers) in
        [("maxSkew: 1", "maxSkew: 2", "0Ba 1Ba 2Bb"), ("pool-name: data", "pool-name: x", "0Ba 1Ba 2Ba")]
    {
        assert!(layout(&one("k.yaml", &STRIMZI.replace(old, new))).starts_with(brokers), "{new}");
    }
    assert_eq!(one("k.yaml", &STRIMZI.replace("rack:", "#")).nodes[0].rack, None);
}

#[test]
fn strimzi_leaves_gap_when_brokers_have_racks_and_may_share_zone() {
    assert_eq!(one("k.yaml", STRIMZI).gaps, []);
    assert_eq!(gap_ids(&one("k.yaml", &STRIMZI.replace("topologySpreadConstraints", "other"))), ["zones"]);
}

#[test]
fn spring_leaves_gap_when_only_code_reads_client_setting() {
    let text = "app.kafka.acks=0\nspring.kafka.producer.retries=1";
    assert_eq!(gap_ids(&one("a.properties", text)), ["app.kafka.acks"]);
    let bound = one("a.properties", &format!("{text}\nspring.kafka.producer.acks=${{app.kafka.acks}}"));
    assert_eq!((bound.clients[0].config["acks"].value.as_str(), bound.gaps.len()), ("0", 0));
}

#[test]
fn client_keeps_values_of_any_library() {
    for (key, value) in [("Producer.RequiredAcks", "WaitForAll"), ("partitioner", "murmur2")] {
        assert_eq!(one("p", &format!("retries=1\n{key}={value}")).clients[0].config[key].value, value);
    }
}

#[test]
fn state_with_empty_configuration_has_defaults_of_its_zones() {
    let state = r#"{"terraform_version":"1.9.0","resources":[{"type":"aws_msk_cluster","instances":[{"attributes":{
        "kafka_version":"3.6.0","number_of_broker_nodes":2,"configuration_info":[{"arn":null}]}}]}]}"#;
    let Reading { deployment, before, .. } = named(&[("terraform.tfstate", state)]).unwrap();
    assert_eq!(layout(&deployment), "1Ba 2Bb");
    assert_eq!(deployment.config["min.insync.replicas"].value, "1");
    assert_eq!((before, deployment.gaps), (None, Vec::new()));
}

#[test]
fn spring_has_clients_for_each_profile() {
    let deployment = one("s.yml", SPRING);
    let [producer, consumer, in_production, _] = &deployment.clients[..] else { panic!("{:?}", deployment.clients) };
    assert_eq!([producer.name.to_string(), in_production.name.to_string()], ["checkout", "checkout (prod)"]);
    assert_eq!(shown(&in_production.config, "acks"), "1 at s.yml:37");
    for (client, key, value) in [
        (producer, "acks", "all"),
        (producer, "batch.size", "32768"),
        (producer, "linger.ms", "10"),
        (consumer, "group.id", "checkout"),
        (consumer, "auto.offset.reset", "earliest"),
        (consumer, "fetch.max.wait.ms", "250"),
        (consumer, "listener.ack-mode", "record"),
    ] {
        assert_eq!(client.config[key].value, value);
    }
    assert_eq!(deployment.gaps, []);
}

#[test]
fn spring_profile_file_overrides_base_file_beside_it() {
    let base = "version: @project.version@\nspring.kafka.producer: { acks: all, retries: 2, linger-ms: 9 }";
    let own = "a=b\n#---\nspring.kafka.producer.properties[acks]=0";
    let deployment = with_neighbours("application-prod.properties", own, &[("application.yml", base)]);
    let [producer] = &deployment.clients[..] else { panic!("{:?}", deployment.clients) };
    assert_eq!(shown(&producer.config, "acks"), "0 at application-prod.properties:3");
    assert_eq!(shown(&producer.config, "retries"), "2 at application.yml:2");
    assert!(deployment.assumptions[0].contains("producer.linger-ms"));
}

#[test]
fn msk_has_its_own_defaults() {
    let Reading { deployment, before, .. } = named(&[("plan.json", TERRAFORM)]).unwrap();
    assert_eq!(layout(&deployment), "1Ba 2Bb 3Bc 10001Ca 10002Cb 10003Cc");
    assert_eq!(deployment.config["unclean.leader.election.enable"].value, "true");
    assert_eq!(shown(&deployment.config, "min.insync.replicas"), "2 at plan.json:19");
    assert_eq!((before, deployment.gaps), (None, Vec::new()));

    let elsewhere = TERRAFORM.replace("\"aws_msk_configuration\"", "\"other\"");
    assert_eq!(gap_ids(&one("plan.json", &elsewhere)), ["configuration_info"]);
}

#[test]
fn plan_has_both_sides() {
    let plan = r#"{"resource_changes":[{"address":"kafka_topic.a","type":"kafka_topic","change":{
        "before":{"name":"a","replication_factor":3},"after":{"name":"a","replication_factor":2},
        "after_unknown":{"config":{"retention.ms":true}}}}]}"#;
    let Reading { deployment, before, .. } = named(&[("standard input", plan)]).unwrap();
    assert_eq!(gap_ids(&deployment), ["config"]);
    assert_eq!([before.unwrap(), deployment].map(|side| side.topics[0].replicas.clone().unwrap().value), [3, 2]);
}

#[test]
fn saved_deployment_reads_back_and_has_no_secrets() {
    let login = "acks=1\nsasl.jaas.config=hunter2\nssl.key.password=7391\nvendor.key=hunter2\nMIIhunter2==";
    let deployment = named(&[("k.yaml", STRIMZI), ("s.yml", SPRING), ("p", login)]).unwrap().deployment;
    let json = deployment.to_json();
    assert!(!json.contains("hunter2") && !json.contains("7391"), "{json}");
    assert_eq!(one("saved.json", &json), Deployment { declarations: Vec::new(), ..deployment });
}

#[test]
fn directory_needs_choice_among_clusters_and_reports_unread_parts() {
    let template = "kind: KafkaTopic\nspec:\n  replicas: {{ .Values.replicas }}";
    let files = [("c.yaml", COMPOSE), ("k.yaml", STRIMZI), ("t.yaml", template), ("ci.yml", "jobs: [kafka]")];
    let error = try_read(&files, FileRole::Found, &[], &ReadOptions::default()).unwrap_err();
    assert!(error.contains("several clusters (shop in k.yaml, east in c.yaml)"), "{error}");

    let options = ReadOptions { cluster: Some("shop".into()), ..ReadOptions::default() };
    let reading = try_read(&files, FileRole::Found, &[], &options).unwrap();
    assert_eq!(gap_ids(&reading.deployment), ["unread-file"]);
    assert!(reading.skipped[0].ends_with(": ci.yml"));
}

#[test]
fn other_formats_are_refused_by_name() {
    let stateful_set =
        "apiVersion: apps/v1\nkind: StatefulSet\nspec: {template: {spec: {containers: [{image: apache/kafka}]}}}";
    for (path, text, expected) in [
        ("values.yaml", "extraConfig: |\n  min.insync.replicas=2", "Helm values"),
        ("msk", "resource \"aws_msk_cluster\" \"a\" {}", "terraform show -json"),
        ("k.yaml", stateful_set, "StatefulSet, whose scripts"),
        ("server.properties.j2", "node.id={{ id }}", "a template"),
        ("Producer.java", "acks=1", "source code"),
        ("worker.properties", "group.id=a\nkey.converter=b", "Kafka Connect"),
        ("application.yml", "spring.cloud.stream.kafka.binder.brokers: a", "Spring Cloud Stream"),
        ("os-release", "NAME=Debian", "no key is that of a Kafka"),
        ("empty", "", "no key is that of a Kafka"),
    ] {
        let error = named(&[(path, text)]).unwrap_err();
        assert!(error.starts_with(path) && error.contains(expected), "{error}");
    }
}

#[test]
fn readers_never_panic_when_line_is_missing() {
    for text in [COMPOSE, SPRING, STRIMZI, TERRAFORM] {
        for line in text.lines() {
            if let Err(error) = named(&[("f", &text.replacen(line, "", 1))]) {
                assert!(!error.contains('\n'), "{error}");
            }
        }
    }
}

#[test]
fn misspelled_key_is_named_and_ignored_as_in_kafka() {
    for text in ["node.id=1\nmin.insync.replica=2", "a=b\nspring.kafka.producer.properties.enable.idempotance=false"] {
        let assumptions = plan_of("p", text).assumptions;
        assert!(assumptions.iter().any(|assumed| assumed.sentence.starts_with("Kafka ignores p:2")), "{assumptions:?}");
    }
}

#[test]
fn config_that_kafka_rejects_is_open_question_even_when_no_run_needs_it() {
    for (key, value) in [("delete.retention.ms", "7d"), ("log.retention.hours", "1"), ("min.insync.replica", "2")] {
        let text = STRIMZI.replace("partitions: 6,", &format!("config: {{ {key}: {value} }},"));
        let plan = plan_of("k.yaml", &text);
        assert!(plan.subjects[0].base.open_questions.iter().any(|question| question.id == key), "{key}");
    }
}

#[test]
fn export_hides_numbers_logins_and_keys_that_may_be_secrets() {
    for line in
        ["user_admin=739184", "vendor.pin=739184", "zookeeper.digest=a:739184", "MII+739184=x", "log.dirs=a:739184@b"]
    {
        assert!(!one("p", &format!("node.id=1\n{line}")).to_json().contains("739184"), "{line}");
    }
    let unread = one("p", "spring.kafka.client-id=a\nspring.kafka.streams.key=739184");
    assert!(unread.gaps.len() == 1 && !unread.to_json().contains("739184"));
    assert!(one("p", "node.id=1\nquota.producer.default=7391840000").to_json().contains("7391840000"));
}

#[test]
fn included_file_has_its_own_variables_unless_project_sets_them() {
    let beside = [("k/c.yaml", COMPOSE), ("k/.env", "REPLICAS=1"), (".env", "REPLICAS=2")];
    for (files, replicas) in [(&beside[..2], "1"), (&beside[..], "2")] {
        let deployment = with_neighbours("all.yaml", "include: [k/c.yaml]", files);
        assert_eq!(deployment.config["default.replication.factor"].value, replicas);
    }
}

#[test]
fn unknown_image_has_its_mounted_properties() {
    let text = "kafka: { image: own, environment: [], volumes: ['./a:/kafka/server.properties'] }";
    let deployment = with_neighbours("c.yaml", text, &[("a", "num.partitions=7")]);
    assert_eq!(shown(&deployment.config, "num.partitions"), "7 at a:1");
    assert_eq!(gap_ids(&deployment), ["image"]);
}

#[test]
fn script_creates_each_topic_with_variables_of_its_line() {
    let text = "services:
      kafka: { image: apache/kafka }
      init: { image: apache/kafka, working_dir: /s, command: ./make.sh, volumes: ['./bin:/s'] }";
    let create = "kafka-topics --create --replication-factor $N --topic";
    let script = format!("N=1\n{create} a\nN=3\n{create} b\nN=${{2:-3}}\n{create} c");
    let deployment = with_neighbours("c.yaml", text, &[("bin/make.sh", &script)]);
    let replicas = deployment.topics.iter().map(|topic| topic.replicas.as_ref().map(|count| count.value));
    assert_eq!(Vec::from_iter(replicas), [Some(1), Some(3), None]);
    assert_eq!(gap_ids(&deployment), ["command"]);
}

#[test]
fn voter_without_role_of_controller_is_refused() {
    let node = |id: i32| format!("controller.quorum.voters=1@x:1,2@y:1\nprocess.roles=broker\nnode.id={id}");
    let error = named(&[("a", &node(1)), ("b", &node(2))]).unwrap_err();
    assert!(error.contains("node 1 is a voter"), "{error}");
}

#[test]
fn strimzi_rule_spreads_only_pods_that_its_selector_matches() {
    for (selector, spreads) in [
        ("matchLabels: { strimzi.io/name: shop-kafka }", true),
        ("matchLabels: { strimzi.io/cluster: my-cluster }", false),
        ("matchLabels: { app: kafka }", false),
        ("matchExpressions: [{ key: strimzi.io/pool-name, operator: In, values: [data] }]", true),
        ("matchExpressions: [{ key: strimzi.io/name, operator: In, values: [shop-data] }]", false),
    ] {
        let deployment = one("k.yaml", &STRIMZI.replace("matchLabels: { strimzi.io/pool-name: data }", selector));
        assert_eq!(deployment.gaps.is_empty(), spreads, "{selector}");
    }
}

#[test]
fn spring_leaves_gap_for_missing_import_and_for_unread_weaker_setting() {
    for (line, gaps) in [
        ("spring.kafka.producer.audit.acks=0", 1),
        ("spring.kafka.producer.audit.acks=all", 0),
        ("spring.config.import=classpath:kafka.yml", 1),
        ("spring.config.import=optional:classpath:kafka.yml", 0),
    ] {
        assert_eq!(one("a.properties", &format!("spring.kafka.client-id=a\n{line}")).gaps.len(), gaps, "{line}");
    }
}

#[test]
fn spring_keeps_profile_that_only_adds_transactions() {
    let text =
        "spring.kafka.producer.acks=all\n#---\nspring.profiles=prod\nspring.kafka.producer.transaction-id-prefix=a";
    assert_eq!(one("a.properties", text).clients[1].name.to_string(), "application (prod)");
}

#[test]
fn plan_that_replaces_topic_leaves_gap() {
    let plan = r#"{"resource_changes":[{"address":"kafka_topic.a","type":"kafka_topic","change":{
        "actions":["delete","create"],"before":{"name":"a","partitions":3},"after":{"name":"a","partitions":2}}}]}"#;
    assert_eq!(gap_ids(&one("plan.json", plan)), ["replacement"]);
}

#[test]
fn starter_scenario_has_zones_and_one_topic_of_each_class() {
    let mut text = STRIMZI.replace("num.io.threads: 16", "plugin.token: hunter2");
    for index in 0..20 {
        text += "---\napiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\n";
        text +=
            &format!("metadata: {{ name: t{index} }}\nspec: {{ config: {{ flush.messages: {} }} }}\n", 1 + index % 5);
    }
    let starter = starter::for_deployment(&plan_of("k.yaml", &text)).unwrap();
    assert!(!starter.text.contains("hunter2"), "{}", starter.text);

    let scenario = scenario::Scenario::parse(&starter.text).unwrap();
    let zones = scenario.cluster.nodes().into_iter().map(|id| scenario.cluster.rack_of(id).unwrap().as_str());
    assert_eq!(String::from_iter(zones), "abcaab");
    assert_eq!(scenario.topics.len(), 6);
}

#[test]
fn plan_without_subnets_leaves_gap_when_brokers_fit_two_zones_and_three() {
    let plan = r#"{"resource_changes":[{"type":"aws_msk_cluster","change":{
        "after":{"kafka_version":"3.9.x","number_of_broker_nodes":6}}}]}"#;
    assert_eq!(gap_ids(&one("plan.json", plan)), ["zones"]);
    assert_eq!(one("plan.json", &plan.replace('6', "9")).gaps, []);
}

#[test]
fn cluster_is_chosen_by_whole_path_when_another_ends_with_it() {
    let options = ReadOptions { cluster: Some("c.yaml".into()), ..ReadOptions::default() };
    let reading = try_read(&[("a/c.yaml", STRIMZI), ("c.yaml", COMPOSE)], FileRole::Found, &[], &options).unwrap();
    assert_eq!(layout(&reading.deployment), "1BC 2BC 3BC");
}

#[test]
fn mounted_properties_that_image_may_not_read_are_an_input_and_no_second_cluster() {
    let compose =
        "services: { k: { image: apache/kafka, volumes: ['./a.properties:/etc/kafka/docker/server.properties'] } }";
    let files = [("c.yaml", compose), ("a.properties", "node.id=7\nnum.partitions=2")];
    let found = try_read(&files, FileRole::Found, &files, &ReadOptions::default()).unwrap();
    assert_eq!(gap_ids(&found.deployment), ["mounted-file"]);
}

#[test]
fn mounted_properties_are_no_second_cluster() {
    let compose = "services: { k: { image: apache/kafka, volumes: ['./a:/mnt/shared/config'] } }";
    let files = [("c.yaml", compose), ("a/server.properties", "node.id=7\nnum.partitions=2")];
    let reading = try_read(&files, FileRole::Found, &files, &ReadOptions::default()).unwrap();
    assert_eq!(layout(&reading.deployment), "7BC");
}

#[test]
fn missing_file_with_whole_configuration_is_named() {
    for (service, path) in [
        ("image: apache/kafka, env_file: k.env", "k.env"),
        ("image: bitnami/kafka, volumes: ['./c:/bitnami/kafka/config']", "./c/server.properties"),
        ("image: a, volumes: ['./c:/c'], command: kafka-server-start /c/k.properties", "./c/k.properties"),
    ] {
        let error = named(&[("c.yml", &format!("services:\n  a: {{ {service} }}\n  b: {{ {service} }}"))]).unwrap_err();
        assert!(error.contains(&format!("{path} cannot be read")), "{error}");
    }
}

#[test]
fn refusal_points_at_resource_that_runs_brokers() {
    let other = "apiVersion: apps/v1\nkind: Deployment\n# min.insync.replicas\n---\napiVersion: apps/v1\n";
    let brokers = "kind: StatefulSet\nspec: {template: {spec: {containers: [{image: apache/kafka}]}}}";
    assert!(named(&[("k.yaml", &format!("{other}{brokers}"))]).unwrap_err().contains("StatefulSet"));
}

#[test]
fn compose_file_without_brokers_adds_topics_to_cluster_that_it_names() {
    let found = |host: &str, brokers: &str| {
        let create = format!("kafka-topics --bootstrap-server {host}:9092 --create --topic a --replication-factor 3");
        let topics = format!("services: {{ setup: {{ image: apache/kafka, command: '{create}' }} }}");
        let files = [("a-topics.yaml", topics.as_str()), ("brokers.yaml", brokers)];
        let deployment = try_read(&files, FileRole::Found, &files, &ReadOptions::default()).unwrap().deployment;
        (deployment.topics.len(), gap_ids(&deployment).join(" "))
    };
    assert_eq!(found("north", COMPOSE), (1, String::new()));
    assert_eq!(found("elsewhere", COMPOSE), (0, "unread-file".into()));
    assert_eq!(found("elsewhere", &format!("include: [a-topics.yaml]\n{COMPOSE}")), (1, String::new()));
}

#[test]
fn script_in_directory_leaves_gap_only_if_it_creates_topics_and_no_service_runs_it() {
    let gaps = |service: &str, script: &str| {
        let compose = format!("services: {{ k: {{ image: apache/kafka }}, setup: {{ image: a, {service} }} }}");
        let files = [("c.yaml", compose.as_str()), ("bin/make.sh", script)];
        try_read(&files, FileRole::Found, &files, &ReadOptions::default()).unwrap().deployment.gaps.len()
    };
    let create = "kafka-topics --create --topic a --replication-factor 1";
    assert_eq!(gaps("command: sleep", create), 1);
    assert_eq!(gaps("command: /s/make.sh, volumes: ['./bin:/s']", create), 0);
    assert_eq!(gaps("command: sleep", "export KAFKA_ADVERTISED_LISTENERS=a"), 0);
}

#[test]
fn job_beside_resources_of_strimzi_leaves_gap_if_it_creates_topics() {
    let job =
        |command: &str| format!("{STRIMZI}---\napiVersion: batch/v1\nkind: Job\nspec: {{ command: '{command}' }}");
    assert_eq!(gap_ids(&one("k.yaml", &job("kafka-topics.sh --create --topic a"))), ["unread-file"]);
    assert_eq!(one("k.yaml", &job("kafka-topics.sh --list")).gaps, []);
}

#[test]
fn unknown_variable_is_no_gap_if_its_key_changes_only_speed() {
    let text = "node.id=1\nnum.io.threads=${A}\nnum.partitions=${B}\nlog.retention.hours=${C}";
    assert_eq!(gap_ids(&one("p", text)), ["log.retention.hours"]);
    assert_eq!(gap_ids(&one("p", "retries=1\nsend.buffer.bytes=${A}\nacks=${B}")), ["acks"]);
}

#[test]
fn properties_that_java_reads_differently_are_open_question() {
    for (text, gaps) in [
        ("\u{feff}min.insync.replicas=2\r\nnode.id=1", 1),
        ("node.id=1\n\u{a0}min.insync.replicas=2", 1),
        ("node.id=1\nmin.insync.replicas=2\u{a0}", 1),
        ("\u{feff}acks=all", 1),
        ("\u{feff}spring.kafka.producer.acks=all", 0),
        ("\u{feff}# Licensed\u{a0}\rnode.id=1\rReplication settings\rmin.insync.replicas=2", 0),
    ] {
        assert_eq!(gap_ids(&one("a.properties", text)), vec!["encoding"; gaps], "{text:?}");
    }
}

#[test]
fn value_that_cannot_be_decoded_is_refused_only_if_check_uses_it() {
    let error = named(&[("p", "acks=1\ngroup.id=gr\u{fffd}n")]).unwrap_err();
    assert!(error.starts_with("p:2: group.id is not UTF-8"), "{error}");
    assert_eq!(one("p", "# \u{fffd}\nacks=1\nssl.key.password=gr\u{fffd}n").gaps, []);
}
