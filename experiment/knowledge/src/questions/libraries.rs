//! Pure. The known ways in which a client library does worse than its profile.

use super::{RunFacts, RunQuestions, could_miss, was_spared};
use client::producer::{ProducerOptions, SendOrder, UnreachableLeader};
use history::outcomes::OutcomeName::{
    self, Duplicated, EndToEndLatency, Failed, Lag, Lost, Moved, ReadOutage, RebalanceTime, Rebalances, Reordered,
    Reprocessed, Skipped, Unowned, Unread, WriteLatency, WriteOutage,
};
use scenario::open_question::{OpenQuestion, Situation};
use scenario::{Defaults, GroupWorkload, Library, ProduceWorkload, Scenario, Workload, fault::FaultKind};
use std::time::Duration;

const TEST_AS_SERVICE: &str = "test your program as a service";
/// The outcomes that get worse if a member must join its group again.
const REJOIN: &[OutcomeName] =
    &[ReadOutage, Rebalances, RebalanceTime, Reprocessed, EndToEndLatency, Lag, Moved, Unowned];
const WRITE_DELAYS: &[OutcomeName] = &[WriteOutage, WriteLatency, EndToEndLatency];
/// How much longer a failover can take on Kafka than in one run, depending on the moment of the crash.
const FAILOVER_SPREAD: Duration = Duration::from_secs(3);

pub(super) fn add_library_questions(scenario: &Scenario, run: &RunFacts, all: &mut RunQuestions) {
    if scenario.service().is_some() || run.has_real_clients {
        return;
    }
    for workload in &scenario.workloads {
        let questions = match workload {
            Workload::Produce(producers) => producer_questions(producers, scenario, workload, run),
            Workload::Group(members) => member_questions(members, scenario, workload, run),
            Workload::Consume(consumers) => {
                Vec::from_iter(question_about_codec(scenario, workload.library(), &consumers.topic))
            }
            _ => continue,
        };
        for question in questions {
            let could_miss = could_miss(scenario, &question.outcomes, None, &run.outcomes);
            all.add(question, could_miss, &scenario.accept);
        }
    }
}

/// Returns whether a leader could not replicate, and an expectation leaves no room for it to time out the other
/// requests in flight one after the other. In a run, their timeouts overlap.
fn could_miss_behind_pipeline(scenario: &Scenario, producer: &ProducerOptions, run: &RunFacts) -> bool {
    let timeout_ms = producer.replication_timeout.unwrap_or(producer.request_timeout).as_millis() as u64;
    let outage_ms = run.outcomes.write_outage_ms.unwrap_or(0);
    let further_ms = (timeout_ms * producer.in_flight_max as u64).saturating_sub(outage_ms);

    let is_cut_off =
        run.faults.iter().any(|kind| kind.effects().network.blocks_links() && *kind != FaultKind::ClientCut);
    let has_timed_out = is_cut_off && outage_ms >= timeout_ms;
    has_timed_out && further_ms > 0 && could_miss(scenario, WRITE_DELAYS, Some(further_ms), &run.outcomes)
}

/// Returns an open question if a reader of a topic gets batches that its library can decompress only with another
/// package.
fn question_about_codec(scenario: &Scenario, library: Library, name: &str) -> Option<OpenQuestion> {
    if !matches!(library, Library::KafkaJs | Library::KafkaPython | Library::KafkaPython2) {
        return None;
    }

    let index = scenario.topics.iter().position(|topic| topic.name == name)?;
    let of_topic = scenario.values_of("topic.compression.type").into_iter().nth(index)?;
    for writer in scenario.workloads.iter().filter(|other| other.kind().produces() && other.topic() == name) {
        let of_writer = writer.options(scenario.cluster.defaults).text("compression.type").to_lowercase();
        let codec = if of_topic == "producer" { of_writer.as_str() } else { of_topic.as_str() };
        // Whoever compresses with the same library has met the need for the package.
        let is_installed = writer.library() == library && codec == of_writer;
        if matches!(codec, "snappy" | "lz4" | "zstd") && !is_installed {
            let cause = format!("{library} reads {codec} only with a further package, and a run needs none");
            let remedy = "check that the consumer has that codec, or compress with gzip";
            return Some(OpenQuestion::new("codec", cause, remedy).with_value(codec).about(&[Unread]));
        }
    }
    None
}

fn producer_questions(
    producers: &ProduceWorkload,
    scenario: &Scenario,
    workload: &Workload,
    run: &RunFacts,
) -> Vec<OpenQuestion> {
    let library = producers.settings.library();
    let options = producers.options(scenario.cluster.defaults);
    let producer = options.producer();
    let mut questions = Vec::new();

    let is_harmless = |kind| matches!(kind, FaultKind::ClientKill | FaultKind::ClientRate) || kind.hands_over();
    let may_have_retried = !run.faults.iter().copied().all(is_harmless);
    if library == Library::KafkaJs && producer.idempotent && !producers.waits && may_have_retried {
        let cause = "KafkaJS gives a retry new sequence numbers if sends overlap, and a run does not";
        let remedy = "await each send, and write waits = true";
        questions
            .push(OpenQuestion::new("overlapping-sends", cause, remedy).about(&[Lost, Duplicated, Reordered, Failed]));
    }

    // `recBuf.bumpRepeatedLoadErr`
    let limits_retries = producer.retries_max < i32::MAX as u32;
    if library == Library::FranzGo && limits_retries && run.has_reached(Situation::Leaderless, scenario) {
        let cause = "franz-go uses up RecordRetries while a partition has no leader, and a run does not";
        let remedy = "limit sends with RecordDeliveryTimeout instead";
        questions.push(OpenQuestion::new("retries-without-leader", cause, remedy).about(&[Failed]));
    }

    if library == Library::FranzGo && !producers.waits && could_miss_behind_pipeline(scenario, &producer, run) {
        let cause = "franz-go stays with an isolated leader until each request in flight has timed out in turn";
        questions.push(OpenQuestion::new("queued-timeouts", cause, "lower ProduceRequestTimeout").about(WRITE_DELAYS));
    }

    let has_failed = run.outcomes.failed > Some(0) && !was_spared(scenario, Failed, workload, run);
    if !has_failed && has_nearly_given_up(&producer, run) {
        let cause = format!("the retries of {library} only just outlasted the failover, which can take longer");
        let remedy = format!("raise {}", options.key_name("retries"));
        questions.push(OpenQuestion::new("few-retries", cause, remedy).about(&[Failed]));
    }

    let sends_overlap = producer.in_flight_max > 1 && !producers.waits;
    let may_reverse = producer.rules.order == SendOrder::LastFailedFirst && !producer.idempotent && sends_overlap;
    let has_only_duplicates = run.outcomes.duplicated > Some(0) && was_spared(scenario, Reordered, workload, run);
    if may_reverse && has_only_duplicates && scenario.cluster.defaults == Defaults::Kafka {
        let cause = "Kafka can drop some of the requests that have timed out, whose retries then arrive in reverse";
        let remedy = format!("use idempotence, or {}=1", options.key_name("max.in.flight.requests.per.connection"));
        questions.push(OpenQuestion::new("retry-order", cause, remedy).about(&[Reordered]));
    }
    questions
}

fn member_questions(
    members: &GroupWorkload,
    scenario: &Scenario,
    workload: &Workload,
    run: &RunFacts,
) -> Vec<OpenQuestion> {
    let library = members.settings.library();
    let options = members.options(scenario.cluster.defaults);
    let has_rebalanced = run.outcomes.rebalances > Some(0);
    let mut questions = Vec::new();

    let fellows = scenario.group_workloads().filter(|other| other.group() == members.group());
    let moves_partitions = has_rebalanced && fellows.map(|fellow| fellow.clients).sum::<i32>() > 1;
    if options.is("rebalance.waits.for.handler", "false") && members.is_slow() && moves_partitions {
        let cause = format!("{library} gives up partitions while its handler runs, and a run waits for the handler");
        questions.push(OpenQuestion::new("rebalance-in-handler", cause, TEST_AS_SERVICE).about(&[Reprocessed]));
    }

    let has_moved_cleanly = run.outcomes.moved > Some(0) && was_spared(scenario, Reprocessed, workload, run);
    if options.repeats_after_rebalance() && has_moved_cleanly {
        let cause = format!(
            "a cooperative member of {library} cannot commit during a rebalance, so a record that it processes at \
             that moment is repeated if its partition moves"
        );
        let remedy = "commit in onPartitionsRevoked, or allow reprocessed records";
        questions.push(OpenQuestion::new("cooperative-repeats", cause, remedy).about(&[Reprocessed]));
    }

    // A rebalance waits for the session of a member that has crashed, and for the handlers of the others.
    let join_time = options.classic_protocol().session_timeout.max(members.processing_time.0);
    if library == Library::Sarama && has_rebalanced && options.consumer().request_timeout < join_time {
        let cause = "Sarama gives up a JoinGroup request after Net.ReadTimeout, and a run waits for the rebalance";
        let remedy = "raise Net.ReadTimeout above the session timeout and the time of the handler";
        questions.push(OpenQuestion::new("join-timeout", cause, remedy).about(REJOIN));
    }

    let needs_coordinator = matches!(library, Library::Sarama | Library::KafkaJs | Library::KafkaGo);
    if needs_coordinator && run.has_reached(Situation::CoordinatorFailure, scenario) {
        let cause = format!("{library} can leave its group if the coordinator fails, and a run keeps the membership");
        questions.push(OpenQuestion::new("coordinator-failover", cause, TEST_AS_SERVICE).about(REJOIN));
    }

    let has_crashed = members.is_slow() && run.has_reached(Situation::BusyMemberCrash, scenario);
    if options.record_handling().commits_on_delivery && has_crashed && was_spared(scenario, Skipped, workload, run) {
        let setting = options.describe("commit.on.delivery");
        let cause = format!(
            "with {setting}, {library} can commit a record before its handler ends, so a crash at another moment \
             skips it"
        );
        let remedy = format!("write {}", options.assignment("commit.on.delivery", "false"));
        questions.push(OpenQuestion::new("early-commit", cause, remedy).about(&[Skipped]));
    }

    if options.is("partitions.watch", "false") && members.topics.iter().any(|topic| scenario.grows(topic)) {
        let cause = format!("{library} reads new partitions only after its next rebalance, and a run starts one");
        let remedy = format!("write {}", options.assignment("partitions.watch", "true"));
        let outcomes = [Unread, ReadOutage, EndToEndLatency, Lag];
        questions.push(OpenQuestion::new("new-partitions", cause, remedy).about(&outcomes));
    }
    questions.extend(members.topics.iter().find_map(|topic| question_about_codec(scenario, library, topic)));

    // A read outage starts only once a record is acknowledged, so a producer that is equally late hides it.
    let may_be_hidden = could_miss(scenario, &[ReadOutage], run.outcomes.write_outage_ms, &run.outcomes);
    let backs_off_long = matches!(library, Library::KafkaPython | Library::KafkaPython2)
        && options.time("reconnect.backoff.max.ms") > FAILOVER_SPREAD;
    if backs_off_long && run.faults.contains(&FaultKind::Kill) && may_be_hidden {
        let cause = "kafka-python's consumer looks for a new leader at random times, and can be later than in this run";
        questions.push(
            OpenQuestion::new("reconnect-backoff", cause, "write reconnect_backoff_max_ms=1000").about(&[ReadOutage]),
        );
    }
    questions
}

/// Returns whether a send would have failed if a crashed leader had been replaced a little later.
fn has_nearly_given_up(producer: &ProducerOptions, run: &RunFacts) -> bool {
    let outage = Duration::from_millis(run.outcomes.write_outage_ms.unwrap_or(0)).saturating_sub(producer.linger);
    let was_refused = run.faults.contains(&FaultKind::Kill) && outage > FAILOVER_SPREAD;
    if producer.rules.unreachable == UnreachableLeader::Wait || !was_refused {
        return false;
    }

    let mut waited = Duration::ZERO;
    for failures in 1..=producer.retries_max {
        waited += producer.retry_backoff.without_jitter(failures);
        if waited >= outage + FAILOVER_SPREAD {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::outcomes::Outcomes;

    /// Returns the ids of the open questions about a run with a rebalance, a duplicate and a write outage of 8 s.
    fn questions(workload: &str, fault: FaultKind, observed: &[Situation]) -> String {
        let text = format!(
            "title = 't'\nduration = '30s'\nexpect = {{ read_outage = '5s', write_outage = '15s' }}\ntopic = [{{ name = 'a' }}]\n\
             workload = [{{ kind = 'produce', topic = 'a' }}, {{ kind = 'group', topic = 'a' }}, {{ topic = 'a', {workload} }}]"
        );
        let run = RunFacts {
            outcomes: Outcomes {
                rebalances: Some(1),
                moved: Some(1),
                reprocessed: Some(0),
                duplicated: Some(1),
                reordered: Some(0),
                write_outage_ms: Some(8_000),
                read_outage_ms: Some(0),
                ..Outcomes::default()
            },
            faults: [fault].into_iter().collect(),
            observed: observed.iter().copied().collect(),
            ..RunFacts::default()
        };

        let mut found = RunQuestions::default();
        add_library_questions(&Scenario::parse(&text).unwrap(), &run, &mut found);
        Vec::from_iter(found.open.into_iter().chain(found.minor).map(|question| question.id)).join(" ")
    }

    #[test]
    fn producer_raises_question_only_if_run_reaches_its_retries() {
        let idempotent = "kind = 'produce', library = 'kafkajs', properties.idempotent = true";
        assert_eq!(questions(idempotent, FaultKind::ClientCut, &[]), "overlapping-sends");
        assert_eq!(questions(idempotent, FaultKind::ClientKill, &[]), "");

        let limited = "kind = 'produce', library = 'franz-go', properties.RecordRetries = 3";
        assert_eq!(questions(limited, FaultKind::Kill, &[Situation::Leaderless]), "retries-without-leader");
        assert_eq!(questions(limited, FaultKind::Kill, &[]), "");
    }

    #[test]
    fn isolation_raises_question_unless_five_timeouts_of_franz_go_fit_the_limit() {
        let producer = "kind = 'produce', library = 'franz-go', properties.ProduceRequestTimeout";
        assert_eq!(questions(&format!("{producer} = '4s'"), FaultKind::Isolate, &[]), "queued-timeouts");
        assert_eq!(questions(&format!("{producer} = '3s'"), FaultKind::Isolate, &[]), "");
    }

    #[test]
    fn lucky_timing_raises_question_unless_a_setting_leaves_room() {
        for (workload, id, cure) in [
            ("kind = 'produce', library = 'kafkajs'", "few-retries", "retry.retries = 6"),
            ("kind = 'produce', library = 'java 2'", "retry-order", "max.in.flight.requests.per.connection = 1"),
            ("kind = 'group', library = 'kafka-python'", "reconnect-backoff", "reconnect_backoff_max_ms = 1000"),
        ] {
            assert_eq!(questions(workload, FaultKind::Kill, &[]), id);
            assert_eq!(questions(&format!("{workload}, properties.{cure}"), FaultKind::Kill, &[]), "");
        }
    }

    #[test]
    fn failure_of_broker_raises_question_only_if_it_is_the_coordinator() {
        let group = "kind = 'group', library = 'sarama'";
        assert_eq!(questions(group, FaultKind::Kill, &[Situation::CoordinatorFailure]), "coordinator-failover");
        assert_eq!(questions(group, FaultKind::Kill, &[]), "");
    }

    #[test]
    fn cooperative_rebalance_raises_question_if_library_revokes_without_commit() {
        let assignor = "properties.partition.assignment.strategy";
        let java = format!("{assignor} = 'org.apache.kafka.clients.consumer.CooperativeStickyAssignor'");
        let librdkafka = format!("library = 'librdkafka', {assignor} = 'cooperative-sticky'");
        for (keys, expected) in [(&*java, "cooperative-repeats"), (&*librdkafka, ""), ("clients = 2", "")] {
            let group = format!("kind = 'group', properties.group.id = 'own', {keys}");
            assert_eq!(questions(&group, FaultKind::ClientStop, &[]), expected, "{keys}");
        }
    }

    #[test]
    fn rebalance_raises_question_if_library_does_not_wait_for_slow_handler() {
        for (keys, expected) in [
            ("library = 'sarama'", "join-timeout"),
            ("library = 'sarama', properties.Net.ReadTimeout = '1m'", ""),
            ("library = 'franz-go'", "rebalance-in-handler"),
            ("library = 'franz-go', properties.BlockRebalanceOnPoll = true", ""),
        ] {
            let group = format!("kind = 'group', clients = 2, processing_time = '40s', {keys}");
            assert_eq!(questions(&group, FaultKind::ClientKill, &[]), expected);
        }
    }
}
