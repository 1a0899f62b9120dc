//! Tests of the order of Spring Boot's documents, and of its notations.

use super::*;

/// Returns a value of the only client, with the profile `prod`.
fn value(files: Files<'_>, key: &str) -> Option<String> {
    let options = ReadOptions { profiles: vec!["prod".into()], ..ReadOptions::default() };
    let clients = try_read(files, FileRole::Found, files, &options).unwrap().deployment.clients;
    let [client] = &clients[..] else { panic!("{clients:?}") };
    client.config.get(key).map(|setting| setting.value.clone())
}

#[test]
fn documents_override_each_other_as_in_spring_boot() {
    let acks = |value: &str| format!("spring.kafka.producer.acks: {value}\n");
    let importing = "spring.config.import: classpath:kafka.yml\n";
    let with_later = format!("{importing}---\nspring.config.activate.on-profile: prod\n{}", acks("1"));
    let commented = format!("{}#---\n# Tests\nspring.profiles=test\n{}", acks("all"), acks("0"));
    let cases: [Files<'_>; 4] = [
        &[("application.yml", &with_later), ("kafka.yml", &acks("all"))],
        &[("application.yml", importing), ("kafka.yml", &acks("all")), ("kafka-prod.yml", &acks("1"))],
        &[("application.yml", &acks("all")), ("config/application.yml", &acks("1"))],
        &[("application.yml", &acks("1")), ("application.properties", &commented)],
    ];
    for files in cases {
        assert_eq!(value(files, "acks").unwrap(), "1", "{files:?}");
    }
}

#[test]
fn consumer_gets_values_that_spring_boot_binds() {
    for (line, key, expected) in [
        ("consumer.enable-auto-commit: no", "enable.auto.commit", Some("false")),
        ("consumer.properties.enable.auto.commit: on", "enable.auto.commit", Some("true")),
        ("consumer.isolation-level: readCommitted", "isolation.level", Some("read_committed")),
        ("properties.isolation.level: read_committed", "isolation.level", None),
        ("consumer.max-poll-records: 5\n---\nspring.kafka.consumer.max-poll-records:", "max.poll.records", None),
    ] {
        let text = format!("spring.kafka.consumer.group-id: g\nspring.kafka.{line}");
        assert_eq!(value(&[("application.yml", &text)], key).as_deref(), expected, "{line}");
    }
}

#[test]
fn document_for_platform_is_open_question() {
    let text = "spring.config.activate.on-cloud-platform: kubernetes\nspring.kafka.producer.acks: all";
    assert_eq!(gap_ids(&one("application.yml", text)), ["on-cloud-platform"]);
}

#[test]
fn import_is_found_in_directory_of_module_and_with_hint() {
    for (location, path, text) in [
        ("optional:file:.env[.properties]", "shop/.env", "ACKS=0"),
        ("optional:file:./settings.yml", "shop/settings.yml", "acks: 0"),
        ("classpath:more.conf[.properties]", "shop/src/main/resources/more.conf", "ACKS=0"),
    ] {
        let main = format!("spring.config.import={location}\nspring.kafka.producer.acks=${{ACKS:all}}");
        let deployment = with_neighbours("shop/src/main/resources/application.properties", &main, &[(path, text)]);
        assert_eq!(deployment.clients[0].config["acks"].value, "0", "{location}");
    }
}

#[test]
fn import_with_unknown_name_is_open_question() {
    for (location, ids) in [
        ("classpath:kafka-${stage}.yml", "spring.config.import"),
        ("configserver:${url}", ""),
        ("optional:${user.home}/shop.yml", ""),
        ("optional:classpath:${spring.kafka.producer.acks}.yml", ""),
    ] {
        let text = format!("spring.config.import={location}\nspring.kafka.producer.acks=all");
        assert_eq!(gap_ids(&one("application.properties", &text)).join(" "), ids, "{location}");
    }
}

#[test]
fn file_beside_build_file_overrides_packaged_one() {
    let packaged = ("shop/src/main/resources/application.yml", "spring.kafka.producer.acks: ${app.acks:all}");
    for path in ["shop/application.yml", "shop/config/application.yml"] {
        for text in ["app.acks: 0", "spring.kafka.producer.acks: 0"] {
            assert_eq!(value(&[packaged, (path, text)], "acks").unwrap(), "0", "{path}: {text}");
        }
    }
}

#[test]
fn file_that_spring_boot_cannot_load_is_open_question() {
    let twice = "spring:\n  kafka.producer.acks: 0\nspring:\n  main.banner-mode: off";
    let without_mark: String = "spring.kafka.producer.acks: 0".chars().flat_map(|symbol| [symbol, '\0']).collect();
    for text in [twice, &without_mark] {
        let files = [("compose.yaml", COMPOSE), ("application.yml", text)];
        let reading = try_read(&files, FileRole::Found, &files, &ReadOptions::default()).unwrap();
        assert_eq!(gap_ids(&reading.deployment), ["unread-file"], "{text:?}");
    }
}
