use super::library_file::check_file;
use crate::{Defaults, FileContext, Library, PropertyMap, Scenario, Workload, WorkloadKind, load};
use libraries::settings;

fn scenario(library: &str, producer: &str, consumer: &str) -> Result<Scenario, String> {
    let mut text = "title = 't'\nduration = '30s'\ntopic = [{ name = 'a' }]\n".to_owned();
    for (kind, keys) in [("produce", producer), ("group", consumer)] {
        text +=
            &format!("[[workload]]\nkind = '{kind}'\ntopic = 'a'\nlibrary = '{library}'\nproperties = {{ {keys} }}\n");
    }
    load(&text, &FileContext::default()).and_then(|file| file.into_single()).map_err(|error| error.message)
}

#[test]
fn every_profile_is_valid_and_gives_each_key_one_class() {
    for library in Library::ALL {
        let plain = scenario(library.name(), "", "group.id = 'billing'").unwrap();
        assert_eq!(plain.workloads[1].settings().library, Some(library));
        assert_eq!(plain.workloads[1].group(), "billing");

        let profile = library.profile();
        for (setting, value) in profile.defaults.iter().chain(profile.consumer_defaults.iter()) {
            assert!(value == "0" || settings::find(setting).values.check(setting, value).is_ok(), "{setting}");
        }
        for (name, key) in &profile.keys {
            let value = profile.default_of(&key.sets, key.role());
            assert!(value.is_empty() || key.read(name, &key.write(value)).unwrap() == value, "{library}: {name}");
        }
        assert!(
            profile.ranges.keys().chain(&profile.exclusive).all(|name| profile.keys.contains_key(name)),
            "{library}"
        );
        for name in library.key_names() {
            assert_eq!(library.key_names().filter(|other| *other == name).count(), 1, "{library}: {name}");
        }
    }
}

#[test]
fn every_library_accepts_its_own_defaults_for_each_kind_that_it_has() {
    use WorkloadKind::{Consume, Group, Pipeline, Produce, Share, Transact};
    for library in Library::ALL {
        for kind in [Produce, Consume, Group, Share, Transact, Pipeline] {
            let Some(workload) = Workload::new(kind, "a").with_library(library) else {
                assert!(matches!(kind, Share | Transact | Pipeline), "{library}: {kind:?}");
                continue;
            };
            let options = workload.options(Defaults::Kafka);
            let checked =
                options.check(workload.is_transactional()).and(check_file(library, kind, &PropertyMap::new()));
            assert_eq!(checked.err().map(|invalid| invalid.message), None, "{library}: {kind:?}");
        }
    }
}

#[test]
fn consumer_file_is_checked_with_the_keys_that_a_run_drops() {
    let receive = "receive.message.max.bytes";
    for (library, other, key, refused, accepted) in [
        (Library::Librdkafka, None, "retry.backoff.ms", "0", "1"),
        (Library::Librdkafka, None, "request.timeout.ms", "900001", "900000"),
        (Library::Librdkafka, None, "fetch.min.bytes", "100000001", "100000000"),
        (Library::Librdkafka, None, receive, "52429311", "52429312"),
        (Library::Librdkafka, Some(("fetch.max.bytes", "1000000")), receive, "1000511", "1000512"),
        (Library::Librdkafka, Some(("queued.max.messages.kbytes", "1000")), receive, "1024511", "1024512"),
        (Library::KafkaPython, None, "request_timeout_ms", "540000", "539999"),
        (Library::KafkaPython, None, "connections_max_idle_ms", "30000", "30001"),
        (Library::KafkaPython2, None, "connections_max_idle_ms", "305000", "305001"),
    ] {
        let refused_key = |value: &'static str| {
            let properties = PropertyMap::from_iter(other.into_iter().chain([(key, value)]));
            check_file(library, WorkloadKind::Group, &properties).err().map(|invalid| invalid.path.join("."))
        };
        assert_eq!(refused_key(refused).as_deref(), Some(key));
        assert_eq!(refused_key(accepted), None, "{key}");
    }
}

fn producers(library: Library) -> Workload {
    Workload::new(WorkloadKind::Produce, "a").with_library(library).unwrap()
}

#[test]
fn short_defaults_give_every_library_the_same_settings() {
    let own = Workload::new(WorkloadKind::Produce, "a").options(Defaults::Short);
    for library in Library::ALL {
        let options = producers(library).options(Defaults::Short);
        assert!(settings::all().all(|setting| options.text(setting.name) == own.text(setting.name)), "{library}");
        assert_eq!(options.producer().request_timeout, own.producer().request_timeout, "{library}");
    }
}

#[test]
fn first_batch_is_pipelined_only_by_named_library_with_short_defaults() {
    let pipelines = |workload: Workload, defaults| workload.options(defaults).producer().rules.pipelines_first_batch;
    assert!(pipelines(producers(Library::Java), Defaults::Short));
    assert!(pipelines(producers(Library::Librdkafka), Defaults::Short));
    assert!(!pipelines(producers(Library::FranzGo), Defaults::Short));
    assert!(!pipelines(producers(Library::Java), Defaults::Kafka));
    assert!(!pipelines(Workload::new(WorkloadKind::Produce, "a"), Defaults::Short));
}

#[test]
fn workload_takes_library_only_if_it_has_keys_for_its_settings() {
    let mut workload = Workload::new(WorkloadKind::Produce, "a");
    workload.settings_mut().unwrap().properties.set("delivery.timeout.ms", 500);
    let translated = workload.with_library(Library::Librdkafka).unwrap();
    assert_eq!(translated.settings().properties["message.timeout.ms"], "500");
    assert_eq!(workload.with_library(Library::Sarama), None);
    assert_eq!(Workload::new(WorkloadKind::Transact, "a").with_library(Library::Librdkafka), None);
}

#[test]
fn metadata_age_is_stated_under_key_of_each_library() {
    let mut workload = Workload::new(WorkloadKind::Produce, "a");
    assert_eq!(workload.options(Defaults::Short).stated_metadata_age(), None);

    workload.settings_mut().unwrap().properties.set("metadata.max.age.ms", 120_000);
    for library in [Library::Java, Library::Librdkafka, Library::KafkaPython] {
        let options = workload.with_library(library).unwrap().options(Defaults::Short);
        assert_eq!(options.stated_metadata_age().map(|age| age.as_secs()), Some(120), "{library}");
    }
}

#[test]
fn version_selects_the_profile_that_stands_for_it() {
    assert_eq!("Java 3.6.1".parse(), Ok(Library::Java3));
    assert_eq!("librdkafka 2.15".parse(), Ok(Library::Librdkafka));
    assert_eq!("kafka-python 2.2".parse(), Ok(Library::KafkaPython2));
    assert!("kafka-python 2.0".parse::<Library>().unwrap_err().contains("from 2.2 to 3.x"));
    assert_eq!("sarama 1.43.3".parse(), Ok(Library::Sarama));
    assert!("sarama 1.36".parse::<Library>().unwrap_err().contains("from 1.41"));
    assert!("franz-go 1.2".parse::<Library>().unwrap_err().contains("from 1.15"));
    assert!("samara".parse::<Library>().unwrap_err().contains("sarama"));
}

#[test]
fn same_key_has_the_meaning_of_each_library() {
    for (library, seconds) in [("java", 5), ("librdkafka", 60)] {
        let loaded = scenario(library, "request.timeout.ms = 5000", "").unwrap();
        assert_eq!(loaded.workloads[0].options(Defaults::Kafka).producer().request_timeout.as_secs(), seconds);
    }
}

#[test]
fn values_may_be_copied_from_programs() {
    for (library, producer, consumer) in [
        ("java", "", "partition.assignment.strategy = 'StickyAssignor', fetch.min.bytes = 0"),
        ("sarama", "Producer.Compression = 'sarama.CompressionSnappy'", "Net.ReadTimeout = 'time.Minute'"),
        ("kafka-go", "RequiredAcks = 'kafka.RequireAll'", "MinBytes = 10e3"),
        ("franz-go", "RequiredAcks = 'kgo.AllISRAcks()'", "BlockRebalanceOnPoll = true"),
        ("kafkajs", "compression = 'CompressionTypes.GZIP'", ""),
    ] {
        assert_eq!(scenario(library, producer, consumer).err(), None);
    }
    assert_eq!(scenario("kafka-go", "", "GroupID = 'shop.billing'").unwrap().workloads[1].group(), "shop.billing");
}

#[test]
fn unmodelled_key_is_harmless_only_with_its_default_or_a_listed_value() {
    assert!(Library::KafkaGo.is_harmless("JoinGroupBackoff", "5 * time.Second"));
    assert!(!Library::KafkaGo.is_harmless("JoinGroupBackoff", "6s"));
    assert!(Library::Sarama.is_harmless("Producer.Partitioner", "sarama.NewRandomPartitioner"));
    assert!(!Library::Sarama.is_harmless("Producer.Partitioner", "newTenantPartitioner"));
}

#[test]
fn many_requests_in_flight_turn_idempotence_off_before_java_4() {
    let many = "max.in.flight.requests.per.connection = 10";
    assert!(!scenario("java 3", many, "").unwrap().workloads[0].options(Defaults::Kafka).producer().idempotent);
    assert!(scenario("java", many, "").unwrap_err().contains("limits the requests in flight"));
}

#[test]
fn mistake_is_reported_in_the_keys_of_the_library() {
    for (library, producer, expected) in [
        ("sarama", "acks = 1", "write 'Producer.RequiredAcks'"),
        ("sarama", "Net.ReadTimeout = 5000", "write a time such as"),
        ("sarama", "Producer.Idempotent = true", "needs Producer.RequiredAcks=WaitForAll"),
        ("sarama", "Producer.Idempotent = true, Producer.RequiredAcks = -1", "write Net.MaxOpenRequests=1"),
        ("franz-go", "RequiredAcks = 'LeaderAck'", "or DisableIdempotentWrite=true"),
        ("franz-go", "MaxProduceRequestsInflightPerBroker = 5", "write MaxProduceRequestsInflightPerBroker=1"),
        ("librdkafka", "retry.backoff.ms = 0", "from 1 to 300000"),
        ("librdkafka", "reconnect.backoff.ms = 20000", "write reconnect.backoff.max.ms=20000 or more"),
        ("kafka-go", "MaxAttempts = 0", "at least 1"),
        ("librdkafka", "acks = 1, request.required.acks = 0", "another name"),
        ("librdkafka", "MessageSendMaxRetries = 0", "did you mean 'message.send.max.retries'"),
        ("java 3.0.0", "", "not idempotent by default"),
        ("java", "delivery.timeout.ms = 3000", "write 30005"),
        ("kafka-python 2", "enable_idempotence = true, max_in_flight_requests_per_connection = 5", "connection=1, or"),
    ] {
        let error = scenario(library, producer, "").unwrap_err();
        assert!(error.contains(expected), "{producer}: {error}");
    }
}

#[test]
fn consumer_is_rejected_when_its_library_would_not_create_it() {
    for (library, consumer, expected) in [
        ("librdkafka", "partition.assignment.strategy = 'cooperative-sticky,range'", "or \"range\", and stop all"),
        ("librdkafka", "partition.assignment.strategy = 'sticky'", "one of cooperative-sticky, range, roundrobin"),
        ("librdkafka", "partition.assignment.strategy = 'RangeAssignor'", "write one of"),
        ("librdkafka", "partition.assignment.strategy = 'Range'", "write one of"),
        ("librdkafka", "auto.offset.reset = 'none'", "one of earliest, error, latest"),
        ("librdkafka", "max.poll.interval.ms = 10000", "write max.poll.interval.ms=45000 or more"),
        ("librdkafka", "fetch.max.bytes = 5000", "or lower message.max.bytes"),
        ("librdkafka", "group.protocol = 'consumer', session.timeout.ms = 9000", "remove one of them"),
        ("kafka-python", "partition_assignment_strategy = 'cooperative-sticky,range'", "an eager assignor"),
        ("kafka-python", "request_timeout_ms = 500", "write request_timeout_ms=501 or more"),
        ("kafka-python 2", "partition_assignment_strategy = 'cooperative-sticky'", "write one of"),
        ("kafka-python 2", "request_timeout_ms = 5000", "or lower session_timeout_ms"),
        ("kafka-go", "GroupBalancers = 'cooperative-sticky'", "write one of"),
        ("kafka-go", "MinBytes = 2e6", "write MaxBytes=2000000 or more"),
        ("kafkajs", "partitionAssigners = 'range'", "write one of roundRobin"),
        ("franz-go", "DisableAutoCommit = true, AutoCommitMarks = true", "remove one of them"),
    ] {
        let error = scenario(library, "", consumer).unwrap_err();
        assert!(error.contains(expected), "{consumer}: {error}");
    }

    for (library, consumer) in [
        ("java", "max.poll.interval.ms = 10000, partition.assignment.strategy = 'cooperative-sticky,range'"),
        ("librdkafka", "partition.assignment.strategy = 'roundrobin, range'"),
        ("librdkafka", "max.poll.interval.ms = 10000, group.protocol = 'consumer'"),
        ("librdkafka", "fetch.max.bytes = 5000, message.max.bytes = 5000"),
        ("kafka-python", "request_timeout_ms = 5000"),
    ] {
        assert_eq!(scenario(library, "", consumer).err(), None);
    }
}

/// The definitions of each library that publishes them, as lines `SCOPE KEY[=DEFAULT]`.
const DEFINITIONS: [(Library, &str); 4] = [
    (Library::Java, include_str!("../../../../tests/calibration/keys/kafka-4.4.0.txt")),
    (Library::Java3, include_str!("../../../../tests/calibration/keys/kafka-3.9.1.txt")),
    (Library::Java2, include_str!("../../../../tests/calibration/keys/kafka-2.8.2.txt")),
    (Library::Librdkafka, include_str!("../../../../tests/calibration/keys/librdkafka-2.16.0.txt")),
];

fn has_default(library: Library, name: &str, expected: &str) -> bool {
    let Some(own) = library.default_of(name) else { return true };
    match library.profile().key(name) {
        Some(_) if name == "partition.assignment.strategy" => {
            settings::assignors(own) == settings::assignors(&expected.replace("class ", ""))
        }
        Some(key) => {
            key.read(name, own) == key.read(name, &expected.to_lowercase()) || (own, expected) == ("all", "-1")
        }
        None => own == expected,
    }
}

#[test]
fn every_defined_key_is_classified_and_has_its_default() {
    let mut mistakes = Vec::new();
    for (library, definitions) in DEFINITIONS {
        for line in definitions.lines() {
            let Some(("producer" | "consumer" | "client", definition)) = line.split_once(' ') else { continue };
            let (name, default) = definition.split_once('=').unwrap_or((definition, ""));
            if library.key_class(name).is_none() || !has_default(library, name, default) {
                mistakes.push(format!("{library}: {definition}"));
            }
        }
    }
    assert!(mistakes.is_empty(), "{mistakes:#?}");
}

#[test]
fn poison_needs_a_handling_unless_the_library_has_its_own() {
    for library in Library::ALL {
        let mut poisoned = scenario(library.name(), "", "").unwrap();
        let Workload::Group(members) = &mut poisoned.workloads[1] else { panic!("the second workload is a group") };
        members.poison.records = vec![5];
        assert_eq!(poisoned.check().is_ok(), library == Library::Spring);

        poisoned.apply("consumer.on_poison", "crash").unwrap();
        assert!(Scenario::parse(&poisoned.to_toml()).unwrap().workloads[1].poison().unwrap().crashes_members());
    }
}
