use super::*;
use scenario::{FileContext, fault::FaultKind, load, open_question::Situation};

const LIMIT: &str = "expect.write_outage = '15s'";
const ORDINARY_SERVER: &str = "num.io.threads=16\nnum.replica.fetchers=4\nsocket.send.buffer.bytes=-1\nport=9092\n\
                               log.dirs=/data\ncontroller.socket.timeout.ms=30000\nconfluent.support.customer.id=a\n\
                               cruise.control.metrics.topic=a\nlog.message.timestamp.difference.max.ms=1000";

/// Loads a scenario with these lines, a producer and a group, whose brokers have the file `server`.
fn load_with(lines: &str, server: &str) -> Result<Scenario, String> {
    let text = format!(
        "title = 't'\nduration = '30s'\ncluster.config = 'server.properties'\ntopic = [{{ name = 'a' }}]\n{lines}\n\
         workload = [{{ kind = 'produce', topic = 'a' }}, {{ kind = 'group', topic = 'a' }}]"
    );
    let context = FileContext { read: &|_| Ok(server.to_owned()), ..FileContext::default() };
    load(&text, &context).and_then(scenario::ScenarioFile::into_single).map_err(|error| error.message)
}

fn run_with(fault: FaultKind, observed: &[Situation]) -> RunFacts {
    let outcomes = Outcomes { write_outage_ms: Some(10_000), read_outage_ms: Some(10_000), ..Outcomes::default() };
    let observed = observed.iter().copied().collect();
    RunFacts { outcomes, faults: [fault].into_iter().collect(), observed, ..RunFacts::default() }
}

/// Returns the ids of the open questions, which a copy of the scenario must have too.
fn open(lines: &str, server: &str, run: &RunFacts) -> String {
    let scenario = load_with(lines, server).unwrap();
    assert_eq!(Scenario::parse(&scenario.to_toml()).unwrap(), scenario);
    Vec::from_iter(questions_about(&scenario, run).open.into_iter().map(|question| question.id)).join(" ")
}

#[test]
fn ordinary_server_file_raises_no_question() {
    let limits = "expect = { write_outage = '15s', write_latency = '15s', failed = 0 }";
    for fault in [FaultKind::Kill, FaultKind::PowerLoss, FaultKind::Isolate, FaultKind::RollingRestart] {
        assert_eq!(open(limits, ORDINARY_SERVER, &run_with(fault, &[Situation::ReplicaOutOfSync])), "");
    }
}

#[test]
fn dropped_key_is_open_only_if_run_reaches_it_and_limits_its_outcome() {
    let server = "log.dir.failure.timeout.ms=90000";
    let disk_fails = run_with(FaultKind::DiskOffline, &[]);
    assert_eq!(open(LIMIT, server, &disk_fails), "log.dir.failure.timeout.ms");
    assert_eq!(open("", server, &disk_fails), "");
    assert_eq!(open(LIMIT, server, &run_with(FaultKind::Kill, &[])), "");
    assert_eq!(open(&format!("{LIMIT}\ncluster.defaults = 'gregor'"), server, &disk_fails), "");
}

#[test]
fn waiver_needs_reason_and_ends_when_value_changes() {
    let run = run_with(FaultKind::Kill, &[]);
    let waiver = load_with("", "num.io.threads=2").unwrap().open_questions[0].waiver();
    let lines = format!("expect.lag = 0\naccept = [{waiver}]");
    assert!(load_with(&lines, "").unwrap_err().contains("has no reason"));
    assert!(load_with("accept = ['dns']", "").unwrap_err().contains("expected a table with an id and a reason"));

    let lines = lines.replace("...", "measured");
    assert_eq!(open(&lines, "num.io.threads=2", &run), "");
    assert_eq!(open(&lines, "num.io.threads=1", &run), "num.io.threads");
}

#[test]
fn question_about_vendor_key_has_no_secret_and_follows_its_file() {
    let scenario = load_with("", "node.id=1\nconfluent.tier.s3.secret=hunter2").unwrap();
    assert!(scenario.open_questions[0].to_string().starts_with("server.properties:2: confluent.tier.s3.secret is not"));
    assert!(!scenario.to_toml().contains("hunter2"));
    assert_eq!(scenario.naming_files(&mut |path| Some(path.into())).open_questions, []);
}

#[test]
fn run_with_zookeeper_has_its_session() {
    let session = |lines: &str, server: &str| {
        let properties = load_with(lines, server).unwrap().cluster.properties_of(1);
        assert!(!properties.contains_key("zookeeper.session.timeout.ms"));
        properties["broker.session.timeout.ms"].clone()
    };
    let server = "zookeeper.connect=a:2181\nzookeeper.session.timeout.ms=40000";
    assert_eq!(session("", server), "40000");
    assert_eq!(session("", "zookeeper.connect=a:2181\nbroker.session.timeout.ms=3000"), "18000");
    assert_eq!(session("cluster.kafka = '2.4'", ""), "6000");
    assert_eq!(session("", &format!("{server}\nprocess.roles=broker")), "9000");
    assert!(load_with("", &server.replace("40000", "40s")).unwrap_err().contains("number of milliseconds"));
}

#[test]
fn failover_with_zookeeper_is_open_only_if_limit_lacks_room() {
    let server = "zookeeper.connect=a:2181";
    let crash = run_with(FaultKind::Kill, &[]);
    assert_eq!(open(LIMIT, server, &crash), "zookeeper");
    assert_eq!(open(&format!("{LIMIT}\ncluster.kafka = '2.8'"), "", &crash), "zookeeper");
    assert_eq!(open("expect = { write_outage = '20s', failed = 0 }", server, &crash), "");
    assert_eq!(open(LIMIT, &format!("{server}\nprocess.roles=broker"), &crash), "");
    assert_eq!(open(LIMIT, server, &run_with(FaultKind::ClientKill, &[])), "");

    let mut near_delivery_timeout = crash;
    near_delivery_timeout.outcomes.write_latency_ms = Some(115_000);
    assert_eq!(open("expect.failed = 0", server, &near_delivery_timeout), "zookeeper");
}

#[test]
fn difference_with_bound_is_open_only_if_limit_lacks_room() {
    let run = run_with(FaultKind::ClientKill, &[Situation::TransactionTimedOut]);
    assert_eq!(open("expect.read_outage = '19s'", "", &run), "transaction-timeout");
    assert_eq!(open("expect.read_outage = '20s'", "", &run), "");
}

#[test]
fn loss_of_last_replica_is_open_without_eligible_leader_replicas() {
    let run = run_with(FaultKind::PowerLoss, &[Situation::IsrLost]);
    assert_eq!(open("cluster.kafka = '4.0'", "", &run), "last-replica-loses-records");
    assert_eq!(open("cluster.kafka = '4.1'", "", &run), "");
    assert_eq!(open("cluster.kafka = '4.0'", "", &run_with(FaultKind::PowerLoss, &[])), "");
}

#[test]
fn unclean_election_is_open_without_eligible_leader_replicas() {
    let run = run_with(FaultKind::Kill, &[Situation::EligibleReplicaElected]);
    let unclean = "unclean.leader.election.enable=true";
    assert_eq!(open("cluster.kafka = '3.9'", unclean, &run), "unclean-election");
    assert_eq!(open("cluster.kafka = '3.9'", "unclean.leader.election.enable=false", &run), "");
    assert_eq!(open("cluster.kafka = '4.1'", unclean, &run), "");
    assert_eq!(open("cluster.kafka = '0.10'", "", &run), "old-brokers unclean-election old-replication");
}

#[test]
fn leader_crash_with_weak_acks_is_open_unless_loss_is_allowed_or_measured_on_kafka() {
    assert!(is_loss_open("", ["1", "'all'"], 0, false));
    assert!(!is_loss_open("expect.lost = 'any'", ["1", "'all'"], 0, false));
    assert!(!is_loss_open("expect.lost.max = 9", ["1", "'all'"], 5, false));
    assert!(!is_loss_open("", ["1", "'all'"], 0, true));
}

/// Returns whether a leader's crash leaves an open question. Topics `a` and `b` are written with these `acks`.
fn is_loss_open(lines: &str, [in_a, in_b]: [&str; 2], lost_in_a: u64, is_on_kafka: bool) -> bool {
    let text = format!(
        "title = 't'\nduration = '9s'\ncluster.defaults = 'kafka'\ntopic = [{{ name = 'a' }}, {{ name = 'b' }}]\n{lines}\n\
         workload = [{{ kind = 'produce', topic = 'a', properties.acks = {in_a} }},
                     {{ kind = 'produce', topic = 'b', properties.acks = {in_b} }}]"
    );
    let scenario = Scenario::parse(&text).unwrap();
    let lost = |count| Outcomes { lost: Some(count), ..Outcomes::default() };
    let mut run = run_with(FaultKind::Kill, &[Situation::LeaderCrashWithWeakAcks]);
    run.outcomes = lost(lost_in_a);
    run.is_on_kafka = is_on_kafka;
    for scope in scenario.scopes() {
        let outcomes = lost(if scope.name() == "a" { lost_in_a } else { 0 });
        run.scoped.push((scope, outcomes));
    }
    questions_about(&scenario, &run).open.iter().any(|question| question.id == "unreplicated-records")
}

#[test]
fn leader_crash_with_weak_acks_is_open_for_each_topic_with_such_a_producer_and_a_limit() {
    let allowed = "expect.topic.a.lost = 'any'";
    for lost_in_a in [0, 5] {
        assert!(is_loss_open(allowed, ["0", "1"], lost_in_a, false));
        assert!(is_loss_open(&format!("{allowed}\nexpect.topic.b.lost = 0"), ["0", "1"], lost_in_a, false));
        assert!(!is_loss_open(allowed, ["1", "'all'"], lost_in_a, false));
    }
    assert!(is_loss_open("expect = { lost = 'any', topic.a.lost = 0 }", ["1", "'all'"], 0, false));
    assert!(is_loss_open("expect = { lost = 0, topic.a.lost = 'any' }", ["1", "'all'"], 0, false));
}

#[test]
fn leader_crash_with_weak_acks_is_open_only_for_topic_of_that_leader() {
    let text = "title = 't'\nduration = '9s'\ncluster.defaults = 'kafka'\ntopic = [{ name = 'a' }, { name = 'b' }]
                expect.topic.a.lost = 'any'
                workload = [{ kind = 'produce', topic = 'a', properties.acks = 1 },
                            { kind = 'produce', topic = 'b', properties.acks = 1 }]";
    let is_open = |without_crash: &str| {
        let mut run = run_with(FaultKind::Kill, &[Situation::LeaderCrashWithWeakAcks]);
        run.outcomes.lost = Some(0);
        run.topics_without_leader_crash.insert(without_crash.to_owned());
        let questions = questions_about(&Scenario::parse(text).unwrap(), &run);
        questions.open.iter().any(|question| question.id == "unreplicated-records")
    };
    assert_eq!(["a", "b"].map(is_open), [true, false]);
}

#[test]
fn lost_zookeeper_session_with_weak_acks_is_open_without_a_crash() {
    let text = "title = 't'\nduration = '9s'\ntopic = [{ name = 'a' }]
                cluster = { defaults = 'kafka', kafka = '3.6', zookeeper = true }
                workload = [{ kind = 'produce', topic = 'a', properties.acks = 1 }]";
    let mut run = run_with(FaultKind::Isolate, &[]);
    run.outcomes.lost = Some(0);
    run.topics_without_leader_crash.insert("a".to_owned());
    let questions = questions_about(&Scenario::parse(text).unwrap(), &run);
    assert!(questions.open.iter().any(|question| question.id == "zookeeper-session"));
}

#[test]
fn idle_fault_is_open_unless_optional() {
    let run = RunFacts { idle_steps: [(0, "of this")].into_iter().collect(), ..RunFacts::default() };
    let step = |optional| format!("timeline = [{{ at = '1s', fault = 'kill', node = 1, optional = {optional} }}]");
    assert_eq!([false, true].map(|optional| open(&step(optional), "", &run)), ["idle-fault", ""]);
}

#[test]
fn outage_close_to_its_limit_gets_note() {
    let caveats = |limit| {
        let scenario = load_with(&format!("expect.write_outage = '{limit}s'"), "").unwrap();
        caveats(&scenario, &run_with(FaultKind::Kill, &[]), &RunQuestions::default()).len()
    };
    assert_eq!([9, 11, 13].map(caveats), [0, 1, 0]);
}

#[test]
fn note_is_about_the_model_only_for_a_difference_from_kafka() {
    let minor = ["unclean-election", "library"].map(|id| OpenQuestion::new(id, "a cause", "a remedy")).into();
    let notes = RunQuestions { minor, ..RunQuestions::default() }.notes();
    assert_eq!(Vec::from_iter(notes.iter().map(|note| note.is_about_model)), [true, false]);
}

#[test]
fn replication_factors_are_those_of_kafka() {
    let scenario = load_with("", "").unwrap();
    assert!(scenario.assumptions().ends_with("A topic without 'replicas' has 1."));
    assert!(load_with("cluster.brokers = 2", "").unwrap_err().starts_with("offsets.topic.replication.factor is 3"));
}

#[test]
fn old_version_rejects_and_ignores_what_kafka_did() {
    let with = |version, server| load_with(&format!("cluster.kafka = '{version}'"), server);
    assert!(with("3.6.2", "min.insync.replicas=2").unwrap_err().contains("rejects every acks=all write"));
    let one_copy = "min.insync.replicas=2\ndefault.replication.factor=3\noffsets.topic.replication.factor=1";
    assert!(with("3.6", one_copy).unwrap_err().contains("write to '__consumer_offsets'"));
    assert!(with("3.7.x.kraft", "min.insync.replicas=2").is_ok());
    assert!(with("7.5", "").unwrap_err().contains("not a version of Apache Kafka"));

    let kept = |version| with(version, "unclean.leader.election.enable=true").unwrap().cluster.properties.len();
    assert_eq!(["2.8", "3.8", "3.9"].map(kept), [1, 0, 1]);
}

#[test]
fn client_file_is_open_for_its_library_its_plugins_and_a_single_address() {
    let open = |keys: &str, file: &str| {
        let text = format!(
            "title = 't'\nduration = '30s'\ntopic = [{{ name = 'a' }}]\n{LIMIT}\n\
             [[workload]]\nkind = 'produce'\ntopic = 'a'\nconfig = 'producer.properties'\n{keys}"
        );
        let context = FileContext { read: &|_| Ok(file.to_owned()), ..FileContext::default() };
        let scenario = load(&text, &context).unwrap().into_single().unwrap();
        let questions = questions_about(&scenario, &run_with(FaultKind::Kill, &[Situation::ClientStartsDuringFault]));
        Vec::from_iter(questions.open.into_iter().map(|question| question.id)).join(" ")
    };
    let java = "library = 'java'";
    assert_eq!(open("", "acks=all"), "library");
    assert_eq!(open(java, "bootstrap.servers=a:1,b:1\ninterceptor.classes=io.opentelemetry.Tracing"), "");
    assert_eq!(open(java, "partitioner.class=com.example.Own"), "partitioner.class");
    assert_eq!(open(java, "bootstrap.servers=a:1"), "single-bootstrap-address");
    assert_eq!(open("library = 'java'\nbootstrap = [1]", "bootstrap.servers=a:1"), "");
}

#[test]
fn reader_behind_retention_is_open_if_nothing_has_expired() {
    let mut run = run_with(FaultKind::ClientRestart, &[]);
    run.outcomes.expired = Some(0);
    run.outcomes.read_outage_ms = Some(90_000);
    assert_eq!(open("", "log.retention.minutes=1", &run), "retention.ms");
    assert_eq!(open("timeline = [{ at = '1s', operation = 'set a retention.ms=5000' }]", "", &run), "retention.ms");
    assert_eq!(open("", "offsets.retention.minutes=1", &run), "offsets.retention.minutes");
    assert_eq!(open("", "log.retention.minutes=2\noffsets.retention.minutes=2", &run), "");
    assert_eq!(open("", "offsets.retention.minutes=1\noffsets.retention.check.interval.ms=1000", &run), "");
}

#[test]
fn stalled_rebalance_is_open_if_rebalances_are_limited() {
    let run = run_with(FaultKind::HoldRequests, &[Situation::StalledRebalance]);
    assert_eq!(open("expect.rebalances.max = 2", "", &run), "stalled-rebalance");
    assert_eq!(open("", "", &run), "");
}

#[test]
fn group_is_open_for_new_partitions_codecs_and_early_commits() {
    let mut run = run_with(FaultKind::ClientKill, &[Situation::BusyMemberCrash]);
    run.outcomes.skipped = Some(0);
    for (producer, group, expected) in [
        ("", "library = 'kafka-go'", "new-partitions"),
        ("", "library = 'kafka-go'\nproperties.WatchPartitionChanges = true", ""),
        ("library = 'franz-go'", "library = 'kafkajs'", "codec"),
        ("properties.compression.type = 'gzip'", "library = 'kafkajs'", ""),
        ("", "library = 'librdkafka'\nprocessing_time = '10ms'", "early-commit"),
        ("", "library = 'librdkafka'\nprocessing_time = '10ms'\nproperties.enable.auto.offset.store = false", ""),
    ] {
        let text = format!(
            "title = 't'\nduration = '30s'\ntopic = [{{ name = 'a' }}]\n\
             timeline = [{{ at = '1s', operation = 'grow a to 2' }}]\n\
             [[workload]]\nkind = 'produce'\ntopic = 'a'\n{producer}\n\
             [[workload]]\nkind = 'group'\ntopic = 'a'\n{group}"
        );
        let questions = questions_about(&Scenario::parse(&text).unwrap(), &run);
        assert_eq!(
            Vec::from_iter(questions.open.into_iter().map(|question| question.id)).join(" "),
            expected,
            "{group}"
        );
    }
}

#[test]
fn local_address_is_open_only_if_run_uses_nothing_else_of_the_file() {
    let run = RunFacts::default();
    let local = "advertised.listeners=PLAINTEXT://localhost:9092";
    assert_eq!(open("", local, &run), "advertised.listeners");
    assert_eq!(open("", &format!("{local},INTERNAL://kafka:29092"), &run), "");
    assert_eq!(open("", &format!("{local}\nlog.retention.hours=24"), &run), "");
}

#[test]
fn dropped_key_is_an_error_in_the_scenario_and_in_its_matrix() {
    for line in [
        "cluster.properties.advertised.listeners = 'PLAINTEXT://a:1'",
        "matrix.server.listeners = ['PLAINTEXT://a:1', 'SSL://a:1']",
        "matrix.producer.security.protocol = ['SSL', 'PLAINTEXT']",
    ] {
        assert!(load_with(line, "").unwrap_err().contains("has no effect"), "{line}");
    }
}

#[test]
fn client_is_open_only_with_brokers_that_lack_its_protocol() {
    for (kind, library, file, unfit, fit) in [
        ("produce", "java", "acks=all", "2.0", "2.1"),
        ("produce", "java 2", "compression.type=zstd", "2.0", "2.1"),
        ("produce", "java 3", "acks=all", "0.10", "0.11"),
        ("group", "java 3", "group.instance.id=a", "2.2", "2.3"),
        ("produce", "sarama", "Version=sarama.V0_10_2_0", "4.0", "3.9"),
        ("produce", "kafka-python 2", "api_version=(0, 10)", "4.0", "3.9"),
    ] {
        let count = |kafka| {
            let text = format!(
                "title = 't'\nduration = '1s'\ntopic = [{{ name = 'a' }}]\ncluster.kafka = '{kafka}'\n\
                 workload = [{{ kind = '{kind}', topic = 'a', library = '{library}', config = 'client.properties' }}]"
            );
            let context = FileContext { read: &|_| Ok(file.to_owned()), ..FileContext::default() };
            load(&text, &context).unwrap().into_single().unwrap().input_questions().len()
        };
        assert_eq!([unfit, fit].map(count), [1, 0], "{library}: {file}");
    }
}

#[test]
fn note_about_split_batches_is_only_for_java() {
    let run = run_with(FaultKind::ClientKill, &[Situation::OversizedSend]);
    let has_note =
        |scenario: &Scenario| difference_notes(scenario, &run).iter().any(|note| note.sentence.contains("splits"));
    let mut scenario = load_with("", "").unwrap();
    assert!(has_note(&scenario));

    scenario.workloads[0].settings_mut().unwrap().library = Some(scenario::Library::Librdkafka);
    assert!(!has_note(&scenario));
}

#[test]
fn outage_of_a_topic_gets_a_note_only_close_to_its_own_limit() {
    let scenario = load_with("expect.topic.a.read_outage = '10s'", "").unwrap();
    let has_note = |in_a_ms| {
        let with = |ms| Outcomes { read_outage_ms: Some(ms), ..Outcomes::default() };
        let scoped = vec![(history::outcomes::Scope::Topic("a".into()), with(in_a_ms))];
        let run = RunFacts { outcomes: with(9_500), scoped, ..RunFacts::default() };
        let caveats = caveats(&scenario, &run, &RunQuestions::default());
        caveats.iter().any(|caveat| caveat.sentence.contains("read_outage of topic a is close to its limit"))
    };
    assert_eq!([5_000, 9_000].map(has_note), [false, true]);
}
