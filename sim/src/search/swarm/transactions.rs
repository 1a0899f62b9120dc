//! Pure. Adds transactions to a generated scenario: transactional clients, short limits, and the faults whose timing
//! matters to them. The coordinator fails in each state, and requests arrive in the producer's next transaction.
//!
//! Every draw uses separate keys, so seeds without transactions are unaffected.

use super::{KeyedRng, QUIET_MS, draw_rebalance_protocol, draw_strength, with_strength};
use crate::world::faults::{self, hold};
use scenario::{
    Scenario, TimeSpan, TimelineStep, TopicSpec, TransactionProtocol, TransactionSpec, Workload, WorkloadKind,
};
use transactions::metadata::TransactionState;

/// The percentage of generated scenarios that have transactions.
const TRANSACTIONS_PERCENT: u64 = 36;
/// The node selector for the transaction coordinator that wrote the latest record.
const COORDINATOR: &str = "transaction coordinator";
/// The faults that replace a coordinator or stall its log.
const COORDINATOR_FAULTS: [&str; 8] =
    ["kill", "kill", "power-loss", "pause", "restart", "isolate", "disk-stall", "partition"];
/// The APIs whose requests a transactional producer retries.
const CLIENT_APIS: [&str; 8] = [
    "EndTxn",
    "EndTxn",
    "Produce",
    "Produce",
    "InitProducerId",
    "AddPartitionsToTxn",
    "AddOffsetsToTxn",
    "TxnOffsetCommit",
];
/// The transaction APIs between brokers.
const BROKER_APIS: [&str; 3] = ["WriteTxnMarkers", "WriteTxnMarkers", "AddPartitionsToTxn"];
/// The time within which most producers notice a new `transaction.version`, in milliseconds.
const UPGRADE_MS: u64 = 8_000;
/// The topic that only transactions write.
const PAYMENTS: &str = "payments";
/// The output topic of the pipeline.
const INVOICES: &str = "invoices";

/// Adds transactions to some scenarios. A restore of the quorum may delete `__transaction_state`, so it excludes them.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    let restores = scenario.timeline.iter().any(|step| step.fault.as_deref() == Some("restore-quorum"));
    if restores || !draws.chance("transactions", 0, TRANSACTIONS_PERCENT) {
        return;
    }
    let first_client: i32 = scenario.workloads.iter().map(|workload| workload.clients).sum();
    add_workloads(draws, scenario);
    let clients = first_client + 1..=scenario.workloads.iter().map(|workload| workload.clients).sum();
    add_readers(draws, scenario);
    set_limits(draws, scenario);
    match draws.draw("transaction-version", 0) % 10 {
        0..3 => start_below_version_2(draws, scenario),
        3..6 => expire_producers_early(draws, scenario),
        _ => {}
    }
    let steps = Steps { draws, end_ms: scenario.duration.0.as_millis() as u64 - QUIET_MS };
    let count = |key, most| 0..draws.between(key, 0, 0, most);
    let client =
        |key, nth| format!("client {}", draws.between(key, nth, *clients.start() as u64, *clients.end() as u64));
    let timeline = &mut scenario.timeline;
    timeline.extend(count("coordinator-faults", 4).map(|nth| {
        let state = steps.pick("coordinator-fault-state", nth, &TransactionState::ALL);
        steps.coordinator_fault("coordinator-fault", nth, state.name())
    }));
    // Few runs replace an exhausted producer id, and only once or twice, so this fault waits from the start.
    timeline.extend(draws.chance("exhaustion-fault", 0, 75).then(|| TimelineStep {
        at: Some(TimeSpan::millis(QUIET_MS)),
        ..steps.coordinator_fault("exhaustion-fault", 0, "NextProducerId")
    }));
    timeline.extend(
        count("late-clients", 4).map(|nth| steps.late("late-client", nth, client("late-client-is", nth), &CLIENT_APIS)),
    );
    timeline
        .extend(count("late-brokers", 3).map(|nth| steps.late("late-broker", nth, COORDINATOR.into(), &BROKER_APIS)));
    timeline.extend(count("producer-faults", 3).map(|nth| steps.client_fault(nth, client("producer-fault-whom", nth))));
    let producer = first_version_1_client(scenario).filter(|_| draws.chance("late-batches", 0, 50));
    scenario.timeline.extend(producer.map(|client| steps.late_batches(client)));
}

/// Returns the number of the first client whose transactions always use version 1 of the protocol.
fn first_version_1_client(scenario: &Scenario) -> Option<i32> {
    let position = scenario.workloads.iter().position(|load| load.transactions.protocol == TransactionProtocol::V1)?;
    Some(scenario.workloads[..position].iter().map(|load| load.clients).sum::<i32>() + 1)
}

/// Returns the shortest timeout or expiration with which most transactions still commit: the time for six records.
fn limit_ms_min(scenario: &Scenario) -> u64 {
    (6_000 / u64::from(scenario.workloads[0].rate_per_s)).max(1_000)
}

/// Adds a `transact` workload, a `pipeline` workload or both, and the topics that they write.
fn add_workloads(draws: &KeyedRng, scenario: &mut Scenario) {
    let template = Workload { waits: false, records: None, ..scenario.workloads[0].clone() };
    let timeout_ms_min = limit_ms_min(scenario);
    let properties = |nth| {
        let mut properties = template.properties.clone();
        properties.set("transaction.timeout.ms", draws.log_between("transaction-timeout", nth, timeout_ms_min, 8_000));
        properties
    };
    let spec = |nth, topics| TransactionSpec {
        topics,
        protocol: if draws.chance("transaction-protocol", nth, 25) {
            TransactionProtocol::V1
        } else {
            TransactionProtocol::Automatic
        },
        abort_percent: draws.between("abort-percent", nth, 5, 40) as u32,
        pause_percent: draws.between("pause-percent", nth, 0, 3) as u32,
        ..TransactionSpec::default()
    };
    let kinds = draws.draw("transaction-workloads", 0) % 10;
    if kinds < 8 {
        let is_compacted = draws.chance("payments-compacted", 0, 50);
        add_topic(draws, scenario, PAYMENTS, is_compacted);
        let keys = template.keys.or(is_compacted.then(|| draws.log_between("payments-keys", 0, 2, 60) as u32));
        let mut topics = vec![PAYMENTS.to_owned()];
        let recreated = scenario.workloads.iter().find(|workload| workload.kind == WorkloadKind::Recreate);
        topics.extend(recreated.filter(|_| draws.chance("transacts-recreated", 0, 50)).map(|load| load.topic.clone()));
        let offsets_percent = if draws.chance("transacts-offsets", 0, 60) { 40 } else { 0 };
        let transact = Workload {
            kind: WorkloadKind::Transact,
            clients: draws.between("transact-clients", 0, 1, 3) as i32,
            keys,
            properties: properties(0),
            transactions: TransactionSpec { offsets_percent, ..spec(0, topics) },
            ..template.clone()
        };
        if draws.chance("shared-transactional-id", 0, 35) {
            let transactions = TransactionSpec { shares_id: true, ..spec(1, vec![PAYMENTS.to_owned()]) };
            scenario.workloads.push(Workload {
                clients: 2,
                properties: properties(1),
                transactions,
                ..transact.clone()
            });
        }
        scenario.workloads.push(transact);
    }
    if kinds >= 6 {
        add_topic(draws, scenario, INVOICES, false);
        let pipeline = Workload {
            kind: WorkloadKind::Pipeline,
            clients: draws.between("pipeline-clients", 0, 1, 3) as i32,
            properties: properties(2),
            transactions: spec(2, vec![INVOICES.to_owned()]),
            ..template.clone()
        };
        scenario.workloads.push(draw_rebalance_protocol(draws, "pipeline-assigning", pipeline));
    }
}

/// Adds a topic with small segments that is replicated like the first one.
fn add_topic(draws: &KeyedRng, scenario: &mut Scenario, name: &str, is_compacted: bool) {
    let key = |part: &str| format!("{name}-{part}");
    // A pipeline repeats a rejected transaction for ever, so a segment of its output must hold its largest batch.
    let bytes_min = if name == INVOICES { 2_048 } else { 1_024 };
    let mut configs = vec![("segment.bytes", draws.log_between(&key("segment"), 0, bytes_min, 16_384).to_string())];
    if is_compacted {
        configs.extend([
            ("cleanup.policy", "compact".to_owned()),
            ("min.cleanable.dirty.ratio", "0.05".to_owned()),
            ("delete.retention.ms", draws.log_between(&key("delete-retention"), 0, 15_000, 60_000).to_string()),
            ("file.delete.delay.ms", "1000".to_owned()),
        ]);
    }
    scenario.topics.push(TopicSpec {
        name: name.into(),
        partitions: draws.between(&key("partitions"), 0, 1, 3) as i32,
        properties: configs.into_iter().collect(),
        ..scenario.topics[0].clone()
    });
}

/// Makes most consumers `read_committed`, and adds one for the last topic that transactions write.
fn add_readers(draws: &KeyedRng, scenario: &mut Scenario) {
    use WorkloadKind::{Consume, Group, Reread};
    for (nth, workload) in (0..).zip(&mut scenario.workloads) {
        if matches!(workload.kind, Consume | Reread | Group) && draws.chance("read-committed", nth, 70) {
            workload.properties.set("isolation.level", "read_committed");
        }
    }
    let topic = scenario.topics.last().expect("a topic was added").name.clone();
    let kind = if draws.chance("rereads-committed", 0, 30) { Reread } else { Consume };
    let mut reader = Workload { kind, topic, clients: 1, ..scenario.workloads[0].clone() };
    reader.properties.set("isolation.level", "read_committed");
    scenario.workloads.push(reader);
}

fn set_property(scenario: &mut Scenario, name: &str, value: u64) {
    scenario.cluster.properties.insert(name.into(), value.to_string());
}

/// Makes coordinators load in many small reads, and lets transactional ids and offsets expire within some runs.
fn set_limits(draws: &KeyedRng, scenario: &mut Scenario) {
    set_property(
        scenario,
        "transaction.state.log.load.buffer.size",
        draws.log_between("transactions-load", 0, 1_024, 1 << 20),
    );
    if draws.chance("transactional-id-expiry", 0, 25) {
        set_property(
            scenario,
            "transactional.id.expiration.ms",
            draws.log_between("transactional-id-expiry-ms", 0, limit_ms_min(scenario), 10_000),
        );
    }
    if draws.chance("pending-offsets-check", 0, 50) {
        set_property(scenario, "offsets.retention.minutes", 1);
        set_property(
            scenario,
            "offsets.retention.check.interval.ms",
            draws.log_between("pending-offsets-check-ms", 0, 50, 500),
        );
    }
}

/// Starts the cluster with `transaction.version` 0 or 1. Mostly an operator finalizes level 2 during the run, often
/// while markers are slow, so that the transactions of the two protocols overlap.
fn start_below_version_2(draws: &KeyedRng, scenario: &mut Scenario) {
    set_property(scenario, "gregor.transaction.version.initial", draws.between("transaction-version-is", 0, 0, 1));
    if draws.chance("transaction-upgrade", 0, 75) {
        let at = draws.between("transaction-upgrade-at", 0, QUIET_MS, scenario.duration.0.as_millis() as u64 / 2);
        let operation = Some("finalize transaction.version=2".to_owned());
        scenario.timeline.push(TimelineStep { at: Some(TimeSpan::millis(at)), operation, ..TimelineStep::default() });
        let steps = Steps { draws, end_ms: at };
        scenario.timeline.extend(draws.chance("upgrade-markers", 0, 50).then(|| TimelineStep {
            at: Some(TimeSpan::millis(at)),
            duration: Some(TimeSpan::millis(UPGRADE_MS)),
            ..steps.late("upgrade", 0, COORDINATOR.into(), &["WriteTxnMarkers"])
        }));
    }
}

/// Lets partitions forget idle producers within seconds. Only version 2 of the protocol is safe then: any other retry
/// that outlasts the state is appended twice, as in Kafka. The other producers therefore give up idempotence.
fn expire_producers_early(draws: &KeyedRng, scenario: &mut Scenario) {
    set_property(scenario, "producer.id.expiration.ms", draws.log_between("producer-expiry-ms", 0, 20, 3_000));
    set_property(scenario, "log.retention.check.interval.ms", 300);
    for workload in &mut scenario.workloads {
        workload.transactions.protocol = TransactionProtocol::Automatic;
        if matches!(workload.kind, WorkloadKind::Produce | WorkloadKind::Recreate) {
            workload.properties.set("enable.idempotence", false);
        }
    }
}

/// Generates the faults of one scenario.
struct Steps<'a> {
    draws: &'a KeyedRng,
    /// The latest start of a fault, in milliseconds.
    end_ms: u64,
}

impl Steps<'_> {
    /// Returns a fault that hits a coordinator just after it has appended a record of this kind.
    fn coordinator_fault(&self, key: &str, nth: u64, record: &str) -> TimelineStep {
        let kind = self.pick(&format!("{key}-kind"), nth, &COORDINATOR_FAULTS);
        let after = TimeSpan::millis(self.draws.log_between(&format!("{key}-after-ms"), nth, 1, 100));
        TimelineStep {
            when: Some(format!("transaction_records({record}) changes")),
            after: self.draws.chance(&format!("{key}-after"), nth, 60).then_some(after),
            ..self.fault(key, nth, kind, COORDINATOR.into())
        }
    }

    /// Returns a fault that delays the messages of one of these APIs. Mostly the requests arrive after their retries.
    fn late(&self, key: &str, nth: u64, node: String, apis: &[&str]) -> TimelineStep {
        let key = |part: &str| format!("transaction-{key}-{part}");
        let kinds = [hold::LATE.name, hold::LATE.name, hold::LATE.name, hold::REQUESTS.name, hold::RESPONSES.name];
        TimelineStep {
            api: Some(self.pick(&key("api"), nth, apis).into()),
            ..self.fault(&key("fault"), nth, self.pick(&key("kind"), nth, &kinds), node)
        }
    }

    /// Returns a fault that makes a client's batches arrive several transactions later. Version 1 of the protocol keeps
    /// the producer epoch, so only the verification with the coordinator rejects them (KIP-890).
    fn late_batches(&self, client: i32) -> TimelineStep {
        let step = TimelineStep {
            api: Some("Produce".into()),
            duration: Some(TimeSpan::millis(hold::LATE.max_duration_ms)),
            ..self.fault("late-batches", 0, hold::LATE.name, format!("client {client}"))
        };
        with_strength(step, Some(self.draws.between("late-batches-delay", 0, 2_000, 8_000)))
    }

    /// Returns a pause or a crash of a transactional client.
    fn client_fault(&self, nth: u64, client: String) -> TimelineStep {
        let kind = self.pick("producer-fault-kind", nth, &["client-pause", "client-kill"]);
        self.fault("producer-fault", nth, kind, client)
    }

    fn fault(&self, key: &str, nth: u64, kind: &str, node: String) -> TimelineStep {
        let (draws, key) = (self.draws, |part: &str| format!("{key}-{part}"));
        let kind = faults::find(kind).expect("the fault kind exists");
        let step = TimelineStep {
            at: Some(TimeSpan::millis(draws.between(&key("at"), nth, QUIET_MS, self.end_ms))),
            fault: Some(kind.name.into()),
            node: Some(node),
            duration: Some(TimeSpan::millis(draws.between(&key("lasts"), nth, 200, kind.max_duration_ms))),
            ..TimelineStep::default()
        };
        with_strength(step, draw_strength(draws, &key("strength"), nth, kind))
    }

    fn pick<T: Copy>(&self, key: &str, nth: u64, among: &[T]) -> T {
        among[self.draws.draw(key, nth) as usize % among.len()]
    }
}

#[cfg(test)]
mod tests {
    use crate::{scenario::Scenario, search::swarm};

    #[test]
    fn about_a_third_of_generated_scenarios_have_transactions_and_are_valid() {
        let with_transactions: Vec<_> = (0..300).map(swarm::scenario).filter(Scenario::has_transactions).collect();
        assert!((75..125).contains(&with_transactions.len()), "{}", with_transactions.len());
        for scenario in with_transactions {
            assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
        }
    }
}
