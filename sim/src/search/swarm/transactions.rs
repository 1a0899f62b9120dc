//! Pure. Adds transactions to a generated scenario: transactional clients, their readers, and short limits.
//!
//! Only transactions of version 2 write to the topic that is deleted and recreated, because only they name it by its
//! id.

use super::{
    KeyedRng, ORDERS,
    features::{add_internal, add_topic, base_rate, draw_rebalance_protocol},
};
use metadata::config::broker_keys;
use scenario::{
    ClientSettings,
    InternalKind::{Recreate, Reread, Zombie},
    PipelineWorkload, Scenario, TransactWorkload, TransactionProtocol, TransactionSpec, Workload,
    WorkloadKind::{Consume, Group, Internal},
};

/// The server property with which a cluster starts below the latest `transaction.version`.
pub const INITIAL_VERSION: &str = broker_keys::GREGOR_TRANSACTION_VERSION_INITIAL.name();
/// The topic that only `transact` clients write.
pub const PAYMENTS: &str = "payments";
/// The output topic of the pipeline.
const INVOICES: &str = "invoices";

/// Adds `transact` clients, a pipeline or both.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    let kinds = draws.draw("kinds", 0) % 10;
    if kinds < 7 {
        add_transact(draws, scenario);
    }
    if kinds >= 6 {
        add_pipeline(draws, scenario);
    }
    let topic = if draws.chance("reads-orders", 0, 50) {
        ORDERS.into()
    } else {
        scenario.topics[scenario.topics.len() - 1].name.clone()
    };
    scenario.workloads.push(Workload::new(draws.weighted("reader", &[(4, Consume), (1, Internal(Reread))]), &topic));
    if draws.chance("zombies", 0, 50) {
        add_zombies(&draws.fork("zombies", 1), scenario);
    }
    if draws.chance("ids-expire", 0, 30) {
        let expiration_ms = draws.log_between("id-expiration", 0, limit_ms_min(scenario), 8_000);
        scenario.cluster.properties.set("transactional.id.expiration.ms", expiration_ms);
    }
    match draws.draw("version", 0) % 10 {
        0..3 => scenario.cluster.properties.set(INITIAL_VERSION, draws.between("initial", 0, 0, 1)),
        3..5 => expire_producers_early(draws, scenario),
        _ => {}
    }
}

/// Lets most readers see only committed records. Call it when the scenario has all its workloads.
pub fn draw_isolation_levels(draws: &KeyedRng, scenario: &mut Scenario) {
    if !scenario.has_transactions() {
        return;
    }
    for (nth, workload) in (0..).zip(&mut scenario.workloads) {
        if matches!(workload.kind(), Consume | Internal(Reread) | Group)
            && draws.chance("read-committed", nth, 85)
            && let Some(settings) = workload.settings_mut()
        {
            settings.properties.set("isolation.level", "read_committed");
        }
    }
}

/// Returns the shortest timeout or expiration with which most transactions still commit: the time for six records.
fn limit_ms_min(scenario: &Scenario) -> u64 {
    (6_000 / u64::from(base_rate(scenario))).max(1_000)
}

fn add_transact(draws: &KeyedRng, scenario: &mut Scenario) {
    add_topic(scenario, PAYMENTS, draws.between("partitions", 0, 1, 2) as i32);
    let recreated = scenario.internal_workloads(Recreate).next().map(|load| load.topic.clone());
    let mut writers = draw_transact(draws, scenario);
    writers.transactions.topics.extend(recreated.filter(|_| draws.chance("writes-recreated", 0, 50)));
    scenario.workloads.push(Workload::Transact(writers));

    if draws.chance("shares-id", 0, 30) {
        let mut rivals = draw_transact(&draws.fork("rivals", 0), scenario);
        rivals.clients = 2;
        rivals.transactions.shares_id = true;
        scenario.workloads.push(Workload::Transact(rivals));
    }
}

fn draw_transact(draws: &KeyedRng, scenario: &Scenario) -> TransactWorkload {
    let mut writers = TransactWorkload::new(ORDERS);
    writers.clients = draw_clients(draws);
    writers.traffic.rate_per_s = base_rate(scenario);
    writers.settings = draw_settings(draws, scenario);
    writers.transactions = draw_transactions(draws, PAYMENTS);
    if draws.chance("commits-offsets", 0, 60) {
        writers.transactions.offsets_percent = draws.between("offsets", 0, 10, 70) as u32;
    }
    writers
}

fn add_pipeline(draws: &KeyedRng, scenario: &mut Scenario) {
    add_topic(scenario, INVOICES, draws.between("output-partitions", 0, 1, 2) as i32);
    let own_draws = &draws.fork("pipeline", 0);
    let mut pipeline = PipelineWorkload::new(ORDERS);
    pipeline.clients = draw_clients(own_draws);
    pipeline.settings = draw_settings(own_draws, scenario);
    pipeline.transactions = draw_transactions(own_draws, INVOICES);
    pipeline.mixed_protocols = draw_rebalance_protocol(draws, &mut pipeline.settings);
    scenario.workloads.push(Workload::Pipeline(pipeline));
}

/// Adds zombies to the topic that only transactions write. Two of them fence each other, and have concurrent requests.
fn add_zombies(draws: &KeyedRng, scenario: &mut Scenario) {
    let topic = scenario.topics[scenario.topics.len() - 1].name.clone();
    let zombies = add_internal(scenario, Zombie, &topic);
    zombies.clients = draws.weighted("clients", &[(3, 1), (1, 2)]);
    zombies.rate_per_s = zombies.rate_per_s.min(5);
}

fn draw_clients(draws: &KeyedRng) -> i32 {
    draws.between("clients", 0, 1, 2) as i32
}

fn draw_settings(draws: &KeyedRng, scenario: &Scenario) -> ClientSettings {
    let mut settings = ClientSettings::default();
    let timeout_ms = draws.log_between("timeout", 0, limit_ms_min(scenario), 6_000);
    settings.properties.set("transaction.timeout.ms", timeout_ms);
    settings
}

fn draw_transactions(draws: &KeyedRng, output: &str) -> TransactionSpec {
    TransactionSpec {
        topics: vec![output.to_owned()],
        protocol: draws.weighted("protocol", &[(2, TransactionProtocol::Automatic), (1, TransactionProtocol::V1)]),
        abort_percent: draws.between("aborts", 0, 5, 40) as u32,
        pause_percent: if draws.chance("pauses", 0, 50) {
            draws.log_between("pause-share", 0, 2, 15) as u32
        } else {
            0
        },
        ..TransactionSpec::default()
    }
}

/// Lets partitions forget idle producers within seconds. Only version 2 of the protocol is safe then: any other retry
/// that outlasts the state is appended twice, as in Kafka. The other producers therefore give up idempotence.
pub fn expire_producers_early(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario
        .cluster
        .properties
        .set("producer.id.expiration.ms", draws.log_between("producer-expiration", 0, 20, 3_000));
    scenario.cluster.properties.set("log.retention.check.interval.ms", 300);
    for workload in &mut scenario.workloads {
        match workload {
            Workload::Transact(writers) => writers.transactions.protocol = TransactionProtocol::Automatic,
            Workload::Pipeline(pipeline) => pipeline.transactions.protocol = TransactionProtocol::Automatic,
            Workload::Produce(producers) => producers.settings.properties.set("enable.idempotence", false),
            Workload::Internal(internal) if internal.kind == Recreate => {
                internal.settings.properties.set("enable.idempotence", false);
            }
            _ => {}
        }
    }
}
