//! Tests of what accounts for a changed path. None needs a run.

use super::*;
use crate::{
    comparison::{changes::SettingChange, regressions},
    plan::{
        CheckOptions, CheckPlan,
        tests::{COMPOSE, SPRING, STRIMZI, TERRAFORM, ZOOKEEPER, plan},
    },
    readers::{FileRole, InputFile, ReadOptions, read, variants},
};

type Files<'a> = [(&'a str, &'a str)];

fn try_read(directory: &str, files: &Files<'_>) -> Option<Deployment> {
    let file = |&(name, text): &(&str, &str)| InputFile {
        path: format!("{directory}/{name}"),
        text: text.into(),
        role: FileRole::Found,
        mark: None,
    };
    let files = Vec::from_iter(files.iter().map(file));
    let open = |path: &str| files.iter().find(|file| file.path == path).cloned();
    Some(read(&files, &ReadOptions::default(), &open).ok()?.deployment)
}

fn changes(old: &Files<'_>, new: &Files<'_>) -> Vec<ChangedPath> {
    let [old, new] = [("old", old), ("new", new)].map(|(directory, files)| try_read(directory, files).unwrap());
    ChangedPath::between(&old, &new, &plan(&new).layout)
}

fn asked(old: &Files<'_>, new: &Files<'_>) -> Vec<OpenQuestion> {
    questions(&Vec::from_iter(&changes(old, new)))
}

fn asked_ids(old: &Files<'_>, new: &Files<'_>) -> String {
    Vec::from_iter(asked(old, new).into_iter().map(|question| question.id)).join(" ")
}

/// Edits a file that is beside a cluster, and asserts the ids of the questions.
#[track_caller]
fn assert_asks(name: &str, text: &str, cases: &[(&str, &str, &str)]) {
    let is_cluster = [STRIMZI, COMPOSE, TERRAFORM, ZOOKEEPER].iter().any(|cluster| text.contains(cluster));
    let cluster = ("kafka.yaml", if is_cluster { "" } else { STRIMZI });
    for (from, to, ids) in cases {
        assert!(text.contains(from), "{from}");
        assert_eq!(asked_ids(&[cluster, (name, text)], &[cluster, (name, &text.replace(from, to))]), *ids, "{to}");
    }
}

/// A path that is listed as judged, and that changes nothing in the deployment, would pass whatever it does.
#[test]
fn each_leaf_of_the_fixtures_is_judged_harmless_or_an_open_question() {
    let fixtures =
        [("k.yaml", STRIMZI), ("compose.yaml", COMPOSE), ("plan.json", TERRAFORM), ("application.yml", SPRING)];
    let mut counts: SortedMap<&str, usize> = SortedMap::new();
    let mut unseen = Vec::new();
    for (name, text) in fixtures.into_iter().chain([("server.properties", ZOOKEEPER)]) {
        let old = try_read("old", &[(name, text)]).unwrap();
        let old_plan = plan(&old);
        for (edit, edited) in variants(name, text) {
            let new = try_read("new", &[(name, &edited)]);
            let planned = new.and_then(|new| Some((CheckPlan::new(&new, &CheckOptions::default()).ok()?, new)));
            let Some((new_plan, new)) = planned else {
                *counts.entry("invalid").or_default() += 1;
                continue;
            };

            let changed = ChangedPath::between(&old, &new, &new_plan.layout);
            let is_read = !SettingChange::between(&old, &new).is_empty()
                || !regressions::between(&old_plan, &new_plan).is_empty()
                || new.gaps.len() > old.gaps.len();
            let has = |treatment: Treatment| changed.iter().any(|change| change.treatment == treatment);
            let result = if has(Treatment::Unjudged) {
                "question"
            } else if is_read && (has(Treatment::Judged) || changed.is_empty()) {
                "judged"
            } else if !changed.is_empty() && !has(Treatment::Judged) {
                "harmless"
            } else {
                unseen.push(format!("{name} {edit}"));
                continue;
            };
            *counts.entry(result).or_default() += 1;
        }
    }

    unseen.retain(|edit| !NOT_OF_KAFKA.iter().any(|part| edit.contains(part)));
    assert_eq!(unseen, [""; 0]);
    assert!(["judged", "harmless", "question"].iter().all(|result| counts[result] >= 10), "{counts:?}");
}

/// The parts of the fixtures that deploy nothing of Kafka's, or whose edit leaves its meaning as it is.
const NOT_OF_KAFKA: &[&str] = &[
    "/services/viewer/",
    "application.yml edit /0/server/",
    "application.yml remove /0/server/",
    "/spring/datasource/",
    // A variant has a copy of the anchor in each service, and those are edited.
    "/x-node/",
    // A volume without options.
    "/0/volumes/",
    // Of a Terraform plan, the values in `planned_values` count. The rest says how they come about.
    "/0/~1~1/",
    "/0/configuration/",
    "/0/format_version",
    "/0/resource_changes/",
    "/resources/0/address",
    "/resources/1/address",
    "/resources/0/mode",
    "/resources/1/mode",
    "/resources/0/name",
    "/resources/1/name",
    "/provider_name",
    "/resources/0/values/name",
    "/values/configuration_info/0",
];

#[test]
fn compose_asks_about_what_takes_its_data_or_its_start_from_a_node() {
    assert_asks(
        "compose.yaml",
        COMPOSE,
        &[
            ("west: {} }", "west: { external: true } }", "node/west:external./var/lib/kafka/data"),
            ("west:/var/lib/kafka/data", "west:/var/lib/kafka/data:ro", "node/west:read_only./var/lib/kafka/data"),
            ("west: {} }", "west: { driver: local } }", ""),
            ("west: {} }", "west: {}, unused: { name: other } }", ""),
            ("\nservices:", "\nname: other\nservices:", "node/east:project"),
            ("APPS://west:9092", "APPS://west:9092,OUT://a:1", "node/west:properties.advertised.listeners"),
            ("QUORUM://:9093", "QUORUM://:9093,OUT://:9092", "node/east:properties.listeners"),
            ("-Xmx2g", "-Xms8G -Xmx2g", "node/east:environment.KAFKA_HEAP_OPTS"),
        ],
    );
}

#[test]
fn strimzi_asks_about_access_and_storage_but_not_about_metrics_or_capacity() {
    let config = "    config:\n";
    let before_config = |line: &str| format!("    {line}\n{config}");
    assert_asks(
        "k.yaml",
        STRIMZI,
        &[
            (config, &before_config("authorization: { type: simple }"), "Kafka/shop:spec.kafka.authorization.type"),
            (config, &before_config("metricsConfig: { type: strimziMetricsReporter }"), ""),
            (config, "      - { name: outside, port: 9094, type: nodeport, tls: true }\n    config:\n", ""),
            (
                config,
                "      - { name: outside, port: 9093, type: nodeport, tls: true }\n    config:\n",
                "Kafka/shop:spec.kafka.listeners.outside.port",
            ),
            (
                config,
                "      - { name: outside, port: 9091, type: nodeport, tls: true }\n    config:\n",
                "Kafka/shop:spec.kafka.listeners.outside.port",
            ),
            ("{ type: tls }", "{ type: scram-sha-512 }", "Kafka/shop:spec.kafka.listeners.apps.authentication.type"),
            ("threads: 16", "threads: 32", ""),
            ("threads: 16", "threads: 1", "Kafka/shop:spec.kafka.config.num.io.threads"),
            ("min.insync.replicas: 2", "min.insync.replicas: 1", ""),
            (
                "min.insync.replicas: 2",
                "min.insync.replicas: '${ISR}'",
                "Kafka/shop:spec.kafka.config.min.insync.replicas",
            ),
            ("4.3.1", "4.4.0", ""),
            ("4.3.1", "4.2.0", "Kafka/shop:spec.kafka.version"),
            ("400Gi", "1Ti", ""),
            ("400Gi", "100Gi", "KafkaNodePool/data:spec.storage.size"),
            ("400Gi", "400Gi, deleteClaim: true", "KafkaNodePool/data:spec.storage.deleteClaim"),
            ("cpu: \"2\"", "cpu: 1500m", ""),
            ("topicOperator: {}", "topicOperator: { logging: { type: inline } }", ""),
            ("  entityOperator: { topicOperator: {} }\n", "", "Kafka/shop:spec.entityOperator.topicOperator"),
            ("# Weakness", "# A weakness", ""),
        ],
    );
}

#[test]
fn same_edit_on_each_broker_is_one_question() {
    let locked = COMPOSE.replace("  KAFKA_HEAP", "  KAFKA_AUTHORIZER_CLASS_NAME: a.B\n  KAFKA_HEAP");
    let [question] = &asked(&[("compose.yaml", COMPOSE)], &[("compose.yaml", &locked)])[..] else { panic!() };
    assert!(question.cause.contains("authorizer.class.name of node/east, node/north, node/west"), "{question}");
    assert_eq!((question.file.as_deref(), question.line), (Some("new/compose.yaml"), Some(16)));
}

#[test]
fn variable_of_application_is_open_question_but_its_image_is_not() {
    let service = "  shop:\n    image: shop:1\n    environment: { PORT: 80, SPRING_KAFKA_PRODUCER_ACKS: all }\n";
    let id = "application/shop:environment.SPRING_KAFKA_PRODUCER_ACKS";
    let cases = [("shop:1", "shop:2", ""), ("PORT: 80", "PORT: 81", ""), ("ACKS: all", "ACKS: 0", id)];
    let compose = COMPOSE.replace("  viewer:\n", &format!("{service}  viewer:\n"));
    for (from, to, ids) in cases {
        assert_eq!(asked_ids(&[("compose.yaml", &compose)], &[("compose.yaml", &compose.replace(from, to))]), ids);
    }
    let weak = compose.replace("ACKS: all", "ACKS: 1");
    assert_eq!(asked_ids(&[("compose.yaml", COMPOSE)], &[("compose.yaml", &weak)]), id);
    assert_eq!(asked_ids(&[("compose.yaml", &compose)], &[("compose.yaml", COMPOSE)]), "");

    let manifest = "apiVersion: apps/v1\nkind: Deployment\nmetadata: { name: shop }\nspec:\n  template:\n    spec:\n      \
                    containers: [{ image: 'shop:1', env: [{ name: PORT, value: '80' }] }]";
    let first = "application/shop:environment.SPRING_KAFKA_BOOTSTRAP_SERVERS";
    assert_asks("app.yaml", manifest, &[("shop:1", "shop:2", ""), ("PORT", "SPRING_KAFKA_BOOTSTRAP_SERVERS", first)]);
}

#[test]
fn spring_asks_about_keys_that_no_run_follows() {
    let text = "server.port=1\nspring.kafka.producer.acks=all\nspring.kafka.bootstrap-servers=a:1\n\
                spring.cloud.stream.kafka.binder.required-acks=all\napp.kafka.acks=all\n";
    let id = |key: &str| format!("application.properties:{key}");
    assert_asks(
        "application.properties",
        text,
        &[
            ("port=1", "port=2", ""),
            ("producer.acks=all", "producer.acks=1", ""),
            ("a:1", "a:1,b:1", ""),
            ("a:1", "b:1", &id("spring.kafka.bootstrap-servers")),
            ("required-acks=all", "required-acks=1", &id("spring.cloud.stream.kafka.binder.required-acks")),
            ("app.kafka.acks=all", "app.kafka.acks=0", &id("app.kafka.acks")),
            ("server.port=1", "app.kafka.topics.invoices=invoices", ""),
            ("server.port=1", "spring.kafka.listener.auto-startup=false", &id("spring.kafka.listener.auto-startup")),
        ],
    );
}

#[test]
fn file_that_no_reader_takes_is_open_question_where_it_concerns_kafka() {
    let values = "redis: { replicas: 1 }\nkafka: { replicaCount: 3 }";
    assert_asks(
        "values.yaml",
        values,
        &[("replicas: 1", "replicas: 2", ""), ("t: 3", "t: 1", "values.yaml:kafka.replicaCount")],
    );
    let streams = "bootstrap.servers=broker:9092\napplication.id=totals";
    assert_asks("streams.properties", streams, &[("totals", "sums", "streams.properties:application.id")]);
    assert_asks("metrics.properties", streams, &[("totals", "sums", "metrics.properties:application.id")]);
    let prefixed = "streams.bootstrap.servers=broker:9092\nstreams.application.id=totals\ndb.pool=1";
    assert_asks(
        "app.properties",
        prefixed,
        &[("totals", "sums", "app.properties:streams.application.id"), ("l=1", "l=2", "")],
    );
    let nested = "streams: { bootstrap.servers: 'broker:9092', application.id: totals }\npool: 1";
    assert_asks("app.yaml", nested, &[("totals", "sums", "app.yaml:streams.application.id"), ("l: 1", "l: 2", "")]);
    let script = "# Rights\nkafka-acls --add --topic a";
    assert_asks("acls.sh", script, &[("Rights", "All rights", ""), ("--add", "--remove", "acls.sh")]);
    assert_asks("up.sh", "docker compose up kafka", &[("up", "up -d", "")]);
    assert_asks("dashboard.json", r#"{"kafka": {"panels": 1}}"#, &[("1", "2", "")]);
}

#[test]
fn source_of_terraform_is_open_question_in_the_blocks_that_shape_kafka() {
    let source = "resource \"aws_msk_cluster\" \"a\" {\n  brokers = local.size\n  volume = 10\n}\n\
                  locals {\n  size = var.n\n}\n\
                  resource \"aws_s3_bucket\" \"b\" {\n  bucket = var.bucket\n  acl = \"private\"\n}";
    assert_asks("main.tf", source, &[("10", "5", "main.tf"), ("private", "log", "")]);

    let with = |values| [("k.yaml", STRIMZI), ("main.tf", source), ("prod.tfvars", values)];
    assert_eq!(asked_ids(&with("n = 3\nbucket = 1"), &with("n = 1\nbucket = 1")), "prod.tfvars");
    assert_eq!(asked_ids(&with("n = 3\nbucket = 1"), &with("n = 3\nbucket = 2")), "");

    let with = |values| [("k.yaml", STRIMZI), ("main.tf", source), ("a.tfvars.json", values)];
    assert_eq!(asked_ids(&with(r#"{"n": 3}"#), &with(r#"{"n": 1}"#)), "a.tfvars.json");
}

#[test]
fn workload_is_open_question_if_it_may_lose_records_or_changes_the_cluster() {
    let workload = |name: &str, container: &str| {
        format!(
            "apiVersion: batch/v1\nkind: Job\nmetadata: {{ name: {name} }}\nspec:\n  containers: [{{ name: a, {container} }}]"
        )
    };
    let acks = "env: [{ name: KAFKA_ACKS, value: all }]";
    let id = "application/order-manager:environment.KAFKA_ACKS";
    assert_asks("a.yaml", &workload("order-manager", acks), &[("value: all", "value: 0", id)]);
    assert_asks("a.yaml", &workload("kafka-ui", acks), &[("value: all", "value: 0", "")]);

    let count =
        |container| asked(&[("k.yaml", STRIMZI)], &[("k.yaml", STRIMZI), ("a.yaml", &workload("a", container))]).len();
    assert_eq!(count(acks), 0);
    assert_eq!(count("env: [{ name: KAFKA_ACKS, value: 1 }]"), 1);
    assert_eq!(count("command: [kafka-topics.sh, --delete, --topic, orders]"), 1);
}

#[test]
fn values_for_a_chart_of_kafka_are_open_questions_whatever_the_name_of_the_release() {
    let release = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: { name: broker }\n\
                   spec: { chart: { spec: { chart: kafka } }, values: { replicaCount: 3 } }";
    assert_asks("a.yaml", release, &[("t: 3", "t: 1", "HelmRelease/broker:spec.values.replicaCount")]);
}

#[test]
fn capacity_is_harmless_only_if_enough_is_known_to_remain() {
    let with = |line: &str| format!("{ZOOKEEPER}{line}");
    let count = |line: &str| asked(&[("s.properties", ZOOKEEPER)], &[("s.properties", &with(line))]).len();
    assert_eq!([count("log.cleaner.threads=2"), count("log.cleaner.threads=0")], [0, 1]);

    let heap = |size: &str| COMPOSE.replace("  KAFKA_HEAP_OPTS: ", &format!("  KAFKA_HEAP_OPTS: -Xmx{size} #"));
    let count = |size| asked(&[("compose.yaml", &heap("4G"))], &[("compose.yaml", &heap(size))]).len();
    assert_eq!([count("3072m"), count("16M")], [0, 1]);
}

#[test]
fn heap_is_harmless_only_if_it_leaves_room_below_the_memory_limit() {
    let pool = STRIMZI.replace("  resources: {", "  jvmOptions: { -Xmx: 5g }\n  resources: { limits: { memory: 8Gi },");
    assert_asks(
        "k.yaml",
        STRIMZI,
        &[("  resources: {", "  jvmOptions: { -Xmx: 16g }\n  resources: { limits: { memory: 32Gi },", "")],
    );
    let ids = |from: &str, to: &str| asked_ids(&[("k.yaml", &pool)], &[("k.yaml", &pool.replace(from, to))]);
    assert_eq!(ids("5g", "6g"), "");
    assert_eq!(ids("5g", "7400m"), "KafkaNodePool/data:spec.jvmOptions.-Xmx");
    assert_eq!(ids("5g", "5g, -Xms: 6g"), "KafkaNodePool/data:spec.jvmOptions.-Xms");
    assert_eq!(ids("{ memory: 8Gi }", "{ memory: 4Gi }"), "KafkaNodePool/data:spec.resources.limits.memory");

    let inherited = pool.replace("  jvmOptions: { -Xmx: 5g }\n", "");
    let inherited = inherited.replace("    config:\n", "    jvmOptions: { -Xmx: 5g }\n    config:\n");
    let ids = |from: &str, to: &str| asked_ids(&[("k.yaml", &inherited)], &[("k.yaml", &inherited.replace(from, to))]);
    assert_eq!(ids("5g", "7g"), "");
    assert_eq!(ids("5g", "8g"), "Kafka/shop:spec.kafka.jvmOptions.-Xmx");
    assert_eq!(ids("{ memory: 8Gi }", "{ memory: 4Gi }"), "KafkaNodePool/data:spec.resources.limits.memory");

    // A pool's own section replaces that of its cluster as a whole.
    let replaced = pool.replace("    config:\n", "    jvmOptions: { -Xms: 7g }\n    config:\n");
    assert_eq!(asked_ids(&[("k.yaml", &replaced)], &[("k.yaml", &replaced.replace("5g", "6g"))]), "");

    let limited = |size: &str| format!("  west:\n    mem_limit: {size}\n");
    assert_asks(
        "compose.yaml",
        COMPOSE,
        &[("  west:\n", &limited("3gb"), ""), ("  west:\n", &limited("2gb"), "node/west:mem_limit")],
    );
}

#[test]
fn size_and_age_of_segments_are_harmless_unless_they_are_tiny() {
    let with = |config: &str| format!("replicas: 3, config: {{ {config} }} }}");
    assert_asks(
        "k.yaml",
        STRIMZI,
        &[
            ("replicas: 3 }", &with("segment.ms: 60000, segment.bytes: 1048576"), ""),
            ("replicas: 3 }", &with("segment.ms: 1"), "KafkaTopic/orders:spec.config.segment.ms"),
            ("replicas: 3 }", &with("segment.ms: 59999"), "KafkaTopic/orders:spec.config.segment.ms"),
            ("replicas: 3 }", &with("segment.index.bytes: 12"), "KafkaTopic/orders:spec.config.segment.index.bytes"),
            ("num.io.threads: 16", "log.segment.bytes: 1024", "Kafka/shop:spec.kafka.config.log.segment.bytes"),
        ],
    );
}

#[test]
fn new_application_is_open_question_if_it_has_the_group_of_another() {
    let application =
        |name: &str, group: &str| format!("spring.application.name={name}\nspring.kafka.consumer.group-id={group}");
    let billing = application("billing", "billing");
    let old = [("k.yaml", STRIMZI), ("billing/application.properties", &billing)];
    let count = |group: &str| {
        let shipping = application("shipping", group);
        asked(&old, &[old[0], old[1], ("shipping/application.properties", &shipping)]).len()
    };
    assert_eq!([count("shipping"), count("billing")], [0, 1]);
    assert_eq!(asked_ids(&old, &[old[0], old[1], ("billing/application-prod.properties", &billing)]), "");
    let copy = ("ledger/application.properties", "spring.kafka.consumer.properties.group.id=billing");
    assert_eq!(asked(&old, &[old[0], old[1], copy]).len(), 1);
    let streams = ("ledger/application.properties", "spring.kafka.streams.replication-factor=1");
    assert_eq!(asked(&old, &[old[0], old[1], streams]).len(), 1);

    assert_eq!(asked_ids(&old, &[old[0], old[1], ("billing/config/application-prod.properties", &billing)]), "");

    let count = |name: &str, variable: &str, group: &str| {
        let workload = format!(
            "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{ name: {name} }}\n\
             spec:\n  containers: [{{ name: a, env: [{{ name: {variable}, value: {group} }}] }}]"
        );
        asked(&old, &[old[0], old[1], ("workload.yaml", &workload)]).len()
    };
    assert_eq!(count("shipping", "KAFKA_GROUP_ID", "shipping"), 0);
    assert_eq!(count("shipping", "KAFKA_GROUP_ID", "billing"), 1);
    assert_eq!(count("shipping", "KAFKA_CONSUMER_GROUP", "billing"), 1);
    assert_eq!(count("billing", "KAFKA_GROUP_ID", "billing"), 0);
}

#[test]
fn new_connect_cluster_is_open_question_if_it_has_the_group_or_a_topic_of_another() {
    let connect = |name: &str, config: &str| {
        format!(
            "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaConnect\nmetadata: {{ name: {name} }}\n\
             spec: {{ bootstrapServers: 'shop:9092', config: {{ {config} }} }}"
        )
    };
    let first = connect("first", "");
    let old = [("k.yaml", STRIMZI), ("first.yaml", &first)];
    let ids = |config: &str| asked_ids(&old, &[old[0], old[1], ("second.yaml", &connect("second", config))]);

    let own_topics = "config.storage.topic: c, offset.storage.topic: o, status.storage.topic: s";
    assert_eq!(ids(&format!("group.id: second, {own_topics}")), "");
    assert_eq!(ids(own_topics), "KafkaConnect/second:spec.bootstrapServers");
    assert_eq!(ids("group.id: second"), "KafkaConnect/second:spec.bootstrapServers");
}

#[test]
fn newer_protocol_is_harmless_only_after_the_upgrade() {
    let with = |version: &str, protocol: &str| {
        let key = format!("inter.broker.protocol.version: '{protocol}'");
        STRIMZI.replace("4.3.1", version).replace("num.io.threads: 16", &key)
    };
    let count = |old: &str| asked(&[("k.yaml", old)], &[("k.yaml", &with("3.9.0", "3.9"))]).len();
    assert_eq!([count(&with("3.9.0", "3.8")), count(&with("3.8.0", "3.8"))], [0, 1]);
}

#[test]
fn acceptance_of_a_script_is_bound_to_its_secrets_only_by_a_fingerprint() {
    let hash = |line: &str| asked(&[("k.yaml", STRIMZI)], &[("k.yaml", STRIMZI), ("a.sh", line)]).remove(0).value;
    let first = hash("kafka-configs --alter --user a --password hunter2");
    let other = hash("kafka-configs --alter --user a --password other");
    assert!(other != first && other[..10] == first[..10] && first.len() == 14, "{first} and {other}");
    assert_ne!(hash("kafka-topics --delete --topic a --password hunter2")[..10], first[..10]);
}

#[test]
fn value_of_a_chart_is_open_question_if_a_template_of_kafka_uses_it() {
    let template = ("chart/templates/pool.yaml", "kind: KafkaNodePool\nspec:\n  replicas: {{ .Values.nodes }}");
    let with = |values| [("k.yaml", STRIMZI), template, ("chart/values.yaml", values)];
    assert_eq!(asked_ids(&with("nodes: 3\nimage: a"), &with("nodes: 1\nimage: a")), "values.yaml:nodes");
    assert_eq!(asked_ids(&with("nodes: 3\nimage: a"), &with("nodes: 3\nimage: b")), "");
}

#[test]
fn mounted_file_of_a_node_is_part_of_it() {
    for (service, id) in [
        ("volumes: ['./beside:/etc/kafka/docker/server.properties']", "volumes./etc/kafka/docker/server.properties"),
        ("volumes: ['./beside:/etc/kafka/jaas.conf']", "volumes./etc/kafka/jaas.conf"),
    ] {
        let text = format!("services: {{ k: {{ image: apache/kafka, {service} }} }}");
        let with = |beside| [("compose.yaml", text.as_str()), ("beside", beside)];
        assert!(!asked_ids(&with("a=9"), &with("# Node 1\n\na=9")).contains("node/k"));
        assert!(asked_ids(&with("a=9"), &with("a=1")).contains(&format!("node/k:{id}")));
    }
}

#[test]
fn kustomization_may_list_the_same_resources_in_another_way() {
    let with = |text| [("base/k.yaml", STRIMZI), ("kustomization.yaml", text)];
    let old = with("resources: [base/k.yaml, app.yaml]");
    assert_eq!(asked_ids(&old, &with("resources: [./base]\nimages: [{ name: shop, newTag: '2' }]")), "");
    assert_eq!(asked_ids(&old, &with("resources: [app.yaml]")), "kustomization.yaml:resources");
    assert_eq!(asked_ids(&old, &with("resources: [base]\nnamespace: other")), "kustomization.yaml:namespace");

    let topic = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: { name: b }";
    assert_eq!(asked_ids(&old, &[old[0], ("kustomization.yaml", "resources: [base, b.yaml]"), ("b.yaml", topic)]), "");
}

#[test]
fn patch_is_open_question_although_only_its_target_names_kafka() {
    let listing =
        ("kustomization.yaml", "resources: [k.yaml]\npatches: [{ path: p.yaml, target: { kind: KafkaNodePool } }]");
    let with = |patch| [("k.yaml", STRIMZI), listing, ("p.yaml", patch)];
    let [old, new] =
        ["- { op: replace, path: /spec/replicas, value: 3 }", "- { op: replace, path: /spec/replicas, value: 1 }"];
    assert_eq!(asked_ids(&with(old), &with(new)), "kustomization.yaml:patches");

    let by_name = listing.1.replace("kind: KafkaNodePool", "name: data");
    let with = |patch| [("k.yaml", STRIMZI), (listing.0, by_name.as_str()), ("p.yaml", patch)];
    assert_eq!(asked_ids(&with(old), &with(new)), "kustomization.yaml:patches");
}

#[test]
fn added_right_is_harmless_unless_it_closes_an_open_resource() {
    let user = |name: &str, rule: &str| {
        format!(
            "---\napiVersion: kafka.strimzi.io/v1\nkind: KafkaUser\nmetadata: {{ name: {name} }}\n\
             spec: {{ authorization: {{ acls: [{{ operations: [Read], {rule} }}] }} }}\n"
        )
    };
    let count = |is_open: bool, rule: &str| {
        let key = format!("allow.everyone.if.no.acl.found: {is_open}");
        let cluster = STRIMZI.replace("num.io.threads: 16", &key);
        let old = cluster + &user("a", "resource: { type: topic, name: shop-, patternType: prefix }");
        asked(&[("k.yaml", &old)], &[("k.yaml", &format!("{old}{}", user("b", rule)))]).len()
    };
    assert_eq!(count(false, "resource: { type: topic, name: orders }"), 0);
    assert_eq!(count(true, "resource: { type: topic, name: shop-orders }"), 0);
    assert_eq!(count(true, "resource: { type: topic, name: orders }"), 1);
    assert_eq!(count(true, "resource: { type: group, name: shop-orders }"), 1);
    assert_eq!(count(false, "type: deny, resource: { type: topic, name: orders }"), 1);
}

#[test]
fn first_acl_on_msk_is_open_question() {
    let acl = r#"{"address": "kafka_acl.a", "type": "kafka_acl", "values": {"acl_permission_type": "Allow",
        "acl_operation": "Read", "resource_type": "Topic", "resource_name": "a"}},"#;
    let with_acl = TERRAFORM.replacen("\"resources\": [", &format!("\"resources\": [{acl}"), 1);
    let ids = asked_ids(&[("plan.json", TERRAFORM)], &[("plan.json", &with_acl)]);
    assert_eq!(ids, "kafka_acl/kafka_acl.a:acls.allow.topic.a.read");
}

#[test]
fn question_has_a_hash_of_its_values_and_only_a_fingerprint_of_secrets() {
    let ask = |key: &str, from: &str, to: &str| {
        let [old, new] = [from, to].map(|value| format!("{ZOOKEEPER}{key}={value}"));
        let changed = changes(&[("s.properties", &old)], &[("s.properties", &new)]);
        let question = questions(&Vec::from_iter(&changed)).remove(0);
        assert!(!format!("{question}{}", serde_json::json!(changed)).contains(to), "{question}");
        question.value
    };
    for key in ["ssl.key.password", "listener.name.a.plain.sasl.jaas.config"] {
        let [accepted, later] = ["second", "third"].map(|to| ask(key, "first", to));
        assert!(accepted != later && accepted[..10] == later[..10] && later.len() == 14, "{accepted} and {later}");
    }

    let hash = ask("group.max.size", "1000", "2000");
    assert_eq!(hash.len(), 10);
    assert_ne!(ask("group.max.size", "1000", "3000"), hash);
    assert_ne!(ask("group.max.size", "3000", "2000"), hash);
}

#[test]
fn saved_deployment_is_compared_by_its_properties() {
    let saved = try_read("old", &[("s.properties", ZOOKEEPER)]).unwrap().to_json();
    let old = [("saved.json", saved.as_str())];
    assert_eq!(asked_ids(&old, &[("s.properties", ZOOKEEPER)]), "");
    let limited = format!("{ZOOKEEPER}max.connections=1");
    assert_eq!(asked_ids(&old, &[("s.properties", &limited)]), "server/cluster:max.connections");
}

#[test]
fn deployment_that_version_0_1_0_has_saved_is_read() {
    let gap = r#"{"id": "a", "value": "", "origin": {"file": "f", "line": null}, "cause": "", "remedy": "", "hides": [], "unread": []}"#;
    let saved = format!(r#"{{"gregor_deployment": {{"gaps": [{gap}], "unchecked": []}}}}"#);
    assert_eq!(try_read("old", &[("saved.json", &saved)]).unwrap().gaps.len(), 1);
}

#[test]
fn reference_lists_each_harmless_class() {
    let reference = include_str!("../../../../../docs/deployment-reference.md").to_lowercase();
    for name in classes::harmless_names() {
        assert!(reference.contains(&format!("| {name} |")), "{name}");
    }
}

#[test]
fn segment_below_largest_batch_is_open_question() {
    let config = "config: { max.message.bytes: 10485760, segment.bytes: 1073741824 },";
    let text = STRIMZI.replace("partitions: 6,", config);
    let asks = |to: &str| !asked(&[("k.yaml", &text)], &[("k.yaml", &text.replace("1073741824", to))]).is_empty();
    assert_eq!([asks("2097152"), asks("20971520")], [true, false]);
}
