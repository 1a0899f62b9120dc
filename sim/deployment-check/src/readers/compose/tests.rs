//! Tests of how Compose files are merged, and of what accounts for a node's service.

use super::*;

const NORTH_VOLUME: &str = "volumes: [\"north:/var/lib/kafka/data\"]";

fn directory(files: Files<'_>) -> Deployment {
    let found = Vec::from_iter(files.iter().copied().filter(|(path, _)| path.ends_with("ml")));
    try_read(&found, FileRole::Found, files, &ReadOptions::default()).unwrap().deployment
}

#[test]
fn files_are_merged_as_compose_merges_them() {
    let main = "services: { k: { image: apache/kafka, env_file: a.env } }";
    let partitions = |further: Files<'_>| {
        let own = [("compose.yaml", main), ("a.env", "KAFKA_NUM_PARTITIONS=3"), ("b.env", "KAFKA_NUM_PARTITIONS")];
        directory(&[further, &own].concat()).config.get("num.partitions").map(|setting| setting.value.clone())
    };
    let with_b = "services: { k: { env_file: b.env } }";
    let listed = (".env", "COMPOSE_FILE=compose.yaml:more/prod.yaml\nKAFKA_NUM_PARTITIONS=6");
    assert_eq!(partitions(&[listed, ("more/prod.yaml", with_b)]).unwrap(), "6");
    assert_eq!(partitions(&[("compose.override.yaml", "services: { k: { env_file: !reset [] } }")]), None);
    let reset = ("compose.override.yaml", "services: { k: { environment: { KAFKA_NUM_PARTITIONS: !reset null } } }");
    for (environment, left) in [("{ KAFKA_NUM_PARTITIONS: 8 }", "3"), ("[KAFKA_NUM_PARTITIONS=8]", "8")] {
        let main = main.replace("env_file", &format!("environment: {environment}, env_file"));
        let files = [("compose.yaml", main.as_str()), reset, ("a.env", "KAFKA_NUM_PARTITIONS=3")];
        assert_eq!(directory(&files).config["num.partitions"].value, left);
    }
    assert_eq!(partitions(&[("a.env", "KAFKA_NUM_PARTITIONS=4\nA='b\nKAFKA_NUM_PARTITIONS=5\n'")]).unwrap(), "4");
}

#[test]
fn later_file_removes_service() {
    let deployment =
        directory(&[("compose.yaml", COMPOSE), ("compose.override.yaml", "services: { west: !reset null }")]);
    assert_eq!(gap_ids(&deployment), ["controller.quorum.voters"]);
}

#[test]
fn what_would_keep_nodes_from_forming_cluster_is_open_question() {
    for (old, new, ids) in [
        ("KAFKA_NODE_ID: 1", "KAFKA_NODE_ID: 1, CLUSTER_ID: other", "CLUSTER_ID"),
        ("east:/var", "north:/var", "volumes"),
        ("north:/var/lib/kafka/data", "north:/var/lib/kafka/data:ro", "volumes"),
        ("north:/var/lib/kafka/data", "north:/var/lib/kafka", "volumes"),
        ("  KAFKA_LOG_DIRS", "  #", "volumes"),
        ("north: {}", "north: { driver: other }", "volumes"),
        ("2@east:9093", "2@easy:9093", "controller.quorum.voters"),
        ("2@east:9093", "2@east:9094", "controller.quorum.voters"),
        ("APPS://east", "APPS://localhost", "advertised.listeners"),
        ("APPS://east", "APPS://west", "advertised.listeners"),
        ("APPS://east", "APPS://east.example", ""),
    ] {
        assert_eq!(gap_ids(&one("c.yaml", &COMPOSE.replace(old, new))).join(" "), ids, "{new}");
    }
}

#[test]
fn each_key_of_node_is_evaluated_harmless_or_open_question() {
    for (line, id) in [
        ("restart: always", None),
        ("stop_grace_period: 1m30s", None),
        ("stop_grace_period: 1s", Some("stop_grace_period")),
        ("stop_signal: SIGKILL", Some("stop_signal")),
        ("volumes_from: [east]", Some("volumes_from")),
        ("network_mode: none", Some("network_mode")),
        ("networks: [apart]", Some("controller.quorum.voters")),
        ("deploy: { resources: { limits: { memory: 1G } } }", Some("mem_limit")),
        ("key_of_later_version: 1", Some("key_of_later_version")),
    ] {
        let deployment = one("c.yaml", &COMPOSE.replace(NORTH_VOLUME, &format!("{NORTH_VOLUME}\n    {line}")));
        assert_eq!(gap_ids(&deployment).first().copied(), id, "{line}");
    }
}

#[test]
fn data_in_memory_is_ephemeral() {
    for (old, new) in [
        (NORTH_VOLUME, "tmpfs: /var/lib/kafka/data:size=1g"),
        (NORTH_VOLUME, "volumes: [{ type: tmpfs, target: /var/lib/kafka/data }]"),
        ("north: {}", "north: { driver_opts: { type: tmpfs, device: tmpfs } }"),
    ] {
        let nodes = one("c.yaml", &COMPOSE.replace(old, new)).nodes;
        assert_eq!(Vec::from_iter(nodes.iter().map(|node| node.ephemeral.is_some())), [true, false, false], "{new}");
    }
}

#[test]
fn template_and_application_with_variables_of_nodes_are_no_nodes() {
    for image in ["apache/kafka:4.3.1", "kafka-shop"] {
        let text =
            COMPOSE.replace("  viewer:", &format!("  base: {{ image: '{image}', environment: *node }}\n  viewer:"));
        assert_eq!(layout(&one("c.yaml", &text)), "1BC 2BC 3BC", "{image}");
    }
}

#[test]
fn zookeeper_is_counted_under_each_of_its_names() {
    for names in ["container_name: zoo", "hostname: zoo", "networks: { default: { aliases: [zoo] } }"] {
        let broker = "image: cp-kafka, environment: ['KAFKA_ZOOKEEPER_CONNECT=zoo:2181,z:2181']";
        let deployment =
            one("c.yaml", &format!("services: {{ z: {{ image: zookeeper, {names} }}, k: {{ {broker} }} }}"));
        assert_eq!(deployment.zookeeper_servers.unwrap().value, 1, "{names}");
    }
}

#[test]
fn verdict_says_that_nodes_share_machine() {
    let verdict = crate::verdict::CheckVerdict::of(&plan_of("c.yaml", COMPOSE), &[], &[]);
    assert!(verdict.coverage.contains("one machine"), "{}", verdict.coverage);
}

#[test]
fn image_that_needs_cluster_id_is_open_question_without_one() {
    for (image, name, is_asked) in [
        ("confluentinc/cp-kafka:7.8.0", "CLUSTER_ID", false),
        ("confluentinc/cp-kafka:7.8.0", "KAFKA_CLUSTER_ID", true),
        ("bitnami/kafka:3.7", "KAFKA_KRAFT_CLUSTER_ID", false),
        ("bitnami/kafka:3.7", "CLUSTER_ID", true),
    ] {
        let text =
            COMPOSE.replace("apache/kafka:4.3.1", image).replace("KAFKA_HEAP_OPTS: -Xmx2g", &format!("{name}: a"));
        assert_eq!(gap_ids(&one("c.yaml", &text)).contains(&"CLUSTER_ID"), is_asked, "{image} {name}");
    }
}

#[test]
fn listener_on_loopback_or_at_name_of_other_node_is_open_question() {
    for (host, is_asked) in [("0.0.0.0", false), ("localhost", true), ("north", true)] {
        let deployment = one("c.yaml", &COMPOSE.replace("APPS://:9092", &format!("APPS://{host}:9092")));
        assert_eq!(gap_ids(&deployment).contains(&"advertised.listeners"), is_asked, "{host}");
    }
}

#[test]
fn address_of_zookeeper_or_of_dynamic_quorum_must_lead_to_service() {
    for (address, is_asked) in [("z:2181/kafka", false), ("zookeeper:2181", true), ("localhost:2181", true)] {
        let broker = format!("{{ image: cp-kafka, environment: ['KAFKA_ZOOKEEPER_CONNECT={address}'] }}");
        let deployment = one("c.yaml", &format!("services: {{ z: {{ image: zookeeper }}, a: {broker}, b: {broker} }}"));
        assert_eq!(gap_ids(&deployment).contains(&"zookeeper.connect"), is_asked, "{address}");
    }

    let voters = "VOTERS: 1@north:9093,2@east:9093,3@west:9093";
    for (last, is_asked) in [("west", false), ("south", true)] {
        let text = COMPOSE.replace(voters, &format!("BOOTSTRAP_SERVERS: north:9093,east:9093,{last}:9093"));
        assert_eq!(gap_ids(&one("c.yaml", &text)).contains(&"controller.quorum.bootstrap.servers"), is_asked, "{last}");
    }
}

#[test]
fn port_of_machine_that_two_nodes_take_is_open_question() {
    for (of_north, of_east, is_asked) in [
        ("ports: ['9092:9092']", "ports: ['127.0.0.1:9092:9094']", true),
        ("ports: ['9092:9092']", "ports: [{ published: 9092, target: 9092 }]", true),
        ("network_mode: host", "network_mode: host", true),
        ("ports: ['19092:9092', '9092']", "ports: ['29092:9092', '9092']", false),
        ("ports: ['127.0.0.1:9092:9092']", "ports: ['127.0.0.2:9092:9092']", false),
    ] {
        let text = COMPOSE.replace("\n  north:\n", &format!("\n  north:\n    {of_north}\n"));
        let text = text.replace("\n  east:\n", &format!("\n  east:\n    {of_east}\n"));
        assert_eq!(gap_ids(&one("c.yaml", &text)).contains(&"ports"), is_asked, "{of_east}");
    }
}

#[test]
fn node_that_cannot_start_or_join_is_open_question() {
    let of_north = |line: &str| format!("{NORTH_VOLUME}\n    {line}");
    for (old, new, id) in [
        ("LISTENER_NAME: APPS", "LISTENER_NAME: OTHER", Some("inter.broker.listener.name")),
        ("APPS://east:9092", "APPS://0.0.0.0:9092", Some("advertised.listeners")),
        ("2@east:9093", "2@east:9092", Some("controller.quorum.voters")),
        ("NODE_ID: 1,", "NODE_ID: 1, KAFKA_CONTROLLER_QUORUM_VOTERS: 1@north:9093,", Some("controller.quorum.voters")),
        ("image: apache/kafka:4.3.1", "container_name: kafka\n    image: apache/kafka:4.3.1", Some("container_name")),
        (NORTH_VOLUME, &of_north("entrypoint: [sleep, infinity]"), Some("command")),
        (NORTH_VOLUME, &of_north("command: /etc/kafka/docker/run"), None),
        (
            NORTH_VOLUME,
            &of_north("command: /etc/kafka/docker/run\n    profiles: [x]"),
            Some("controller.quorum.voters"),
        ),
    ] {
        assert_eq!(gap_ids(&one("c.yaml", &COMPOSE.replace(old, new))).first().copied(), id, "{new}");
    }

    let mut alone = COMPOSE.to_owned();
    for node in ["east", "west"] {
        alone = alone.replace(&format!("\n  {node}:\n"), &format!("\n  {node}:\n    profiles: [x]\n"));
    }
    assert!(gap_ids(&one("c.yaml", &alone)).contains(&"controller.quorum.voters"));

    let default_heap = COMPOSE.replace("KAFKA_HEAP_OPTS", "#").replace(NORTH_VOLUME, &of_north("mem_limit: 256m"));
    assert_eq!(gap_ids(&one("c.yaml", &default_heap)), ["mem_limit"]);
}

#[test]
fn place_of_data_has_its_drive_and_its_subpath() {
    let ids = |volume: &dyn Fn(&str) -> String| {
        let mut text = COMPOSE.to_owned();
        for node in ["north", "east", "west"] {
            text = text.replace(&format!("\"{node}:/var/lib/kafka/data\""), &volume(node));
        }
        gap_ids(&one("c.yaml", &text)).join(" ")
    };
    assert_eq!(ids(&|_| "'C:/kafka:/var/lib/kafka/data'".into()), "volumes");
    assert_eq!(ids(&|node| format!("'C:\\{node}:/var/lib/kafka/data'")), "");
    assert_eq!(
        ids(&|node| format!("{{ source: north, target: /var/lib/kafka/data, volume: {{ subpath: {node} }} }}")),
        ""
    );
}

#[test]
fn line_of_env_file_that_compose_refuses_is_open_question() {
    for (text, ids) in [("export  REPLICAS=3", ""), ("set REPLICAS=1", "env-file"), ("$env:REPLICAS=1", "env-file")] {
        assert_eq!(gap_ids(&with_neighbours("c.yaml", COMPOSE, &[(".env", text)])).join(" "), ids, "{text}");
    }
}

#[test]
fn variable_that_overrides_client_of_spring_is_open_question() {
    for (name, is_asked) in [("SPRING_KAFKA_PRODUCER_ACKS", true), ("SPRING_KAFKA_BOOTSTRAP_SERVERS", false)] {
        let text = COMPOSE.replace("  viewer:", &format!("  shop: {{ build: ., environment: [{name}=1] }}\n  viewer:"));
        assert_eq!(gap_ids(&one("c.yaml", &text)), Vec::from_iter(is_asked.then_some(name)));
    }
}

#[test]
fn unusual_nodes_that_start_raise_no_question() {
    let of_north = |lines: &str| format!("{NORTH_VOLUME}\n    {lines}");
    let mounting = NORTH_VOLUME.replace(']', ", ./start:/start]\n    command: /start");
    let small_heap = COMPOSE.replace("KAFKA_HEAP_OPTS: -Xmx2g", "KAFKA_OPTS: -Xmx256m");
    let reader = "  shop: { build: ., environment: [SPRING_KAFKA_CONSUMER_AUTO_OFFSET_RESET=earliest] }\n  viewer:";
    for text in [
        COMPOSE.replace(NORTH_VOLUME, &mounting),
        small_heap.replace(NORTH_VOLUME, &of_north("mem_limit: 768m")),
        COMPOSE.replace("  viewer:", reader),
        COMPOSE.replace("  viewer:", "  earlier: { image: other, profiles: [x], container_name: east }\n  viewer:"),
    ] {
        assert_eq!(with_neighbours("c.yaml", &text, &[("start", "exec /etc/kafka/docker/run")]).gaps, [], "{text}");
    }
}
