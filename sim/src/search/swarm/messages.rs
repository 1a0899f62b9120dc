//! Pure. Generates faults that delay the requests or the responses of any API, at any party that sends it.
//!
//! A table says who sends each API and when, so that most of these faults meet traffic. A late request can arrive after
//! its sender has retried, restarted or lost its leadership, because many of the faults overlap a failover.

use super::{FAILOVER_FAULTS, KeyedRng, QUIET_MS, with_strength};
use crate::{access::requests::TENANT_APIS, world::faults::hold};
use protocol::api::{self, ApiKey};
use scenario::{Scenario, TimeSpan, TimelineStep, Workload, WorkloadKind, WorkloadKind::*};
use {Cause::*, Sender::*};

/// The percentage of generated scenarios that have such faults, and the most that one has.
const HOLDS_PERCENT: u64 = 55;
const HOLDS_MAX: u64 = 5;
/// The percentage of these faults that lose responses.
const LOST_PERCENT: u64 = 20;
/// The range of delays, in milliseconds. It exceeds most session and request timeouts.
const DELAY_MS: (u64, u64) = (50, 8_000);
/// How long a fault lasts after its traffic begins, in milliseconds.
const DURATION_MS: (u64, u64) = (2_000, 10_000);
/// The APIs that start a connection. They mean nothing on another one, so they cannot be late.
const HANDSHAKES: [ApiKey; 4] =
    [api::API_VERSIONS, api::SASL_HANDSHAKE, api::SASL_AUTHENTICATE, api::BROKER_AUTHENTICATE];

/// The parties that send an API.
#[derive(Clone, Copy)]
enum Sender {
    /// The clients of these workloads.
    Clients(&'static [WorkloadKind]),
    /// The clients of the workloads that meet a condition.
    ClientsIf(fn(&Scenario, &Workload) -> bool),
    /// The nodes of a selector.
    Nodes(&'static str),
    /// The nodes of a selector, if the scenario meets a condition.
    NodesIf(&'static str, fn(&Scenario) -> bool),
}

impl Sender {
    fn includes(self, scenario: &Scenario, workload: &Workload) -> bool {
        match self {
            Clients(kinds) => kinds.contains(&workload.kind),
            ClientsIf(sends) => sends(scenario, workload),
            Nodes(_) | NodesIf(..) => false,
        }
    }
}

/// When an API has traffic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// Every few seconds, or more often.
    Always,
    /// Now and then. The fault lasts for the whole run.
    Chance,
    /// When the clients start.
    Start,
    /// When a node fails or returns.
    Failover,
}

/// Stands for the node that fails, in a row with [`Cause::Failover`].
const FAILED: &str = "failed node";
const LEADER: &str = "leader of orders-0";
const FOLLOWER: &str = "follower of orders-0";
const BROKERS: &str = "all brokers";
const CONTROLLER: &str = "active controller";

const PRODUCERS: Sender = ClientsIf(|_, load| load.kind.produces());
const CONSUMERS: Sender = ClientsIf(|_, load| load.kind.consumes());
const MEMBERS: Sender = ClientsIf(|_, load| load.kind.joins_group());
const CLASSIC_MEMBERS: Sender = ClientsIf(|_, load| load.kind.joins_group() && !is_consumer_protocol(load));
const TRANSACTORS: Sender = ClientsIf(|_, load| load.is_transactional());
const COMMITTERS: Sender = ClientsIf(|_, load| load.kind == Pipeline || load.transactions.offsets_percent > 0);
const LOGINS: Sender = ClientsIf(|scenario, _| scenario.cluster.secured);

/// The senders of each API, apart from tenants, which send every API of clients.
const SENDERS: &[(ApiKey, Sender, Cause)] = &[
    (api::PRODUCE, PRODUCERS, Always),
    (api::FETCH, CONSUMERS, Always),
    (api::FETCH, Nodes(FOLLOWER), Always),
    (api::LIST_OFFSETS, CONSUMERS, Start),
    (api::LIST_OFFSETS, NodesIf(FAILED, deletes_records), Failover),
    (api::LIST_OFFSETS, Clients(&[Inspect]), Always),
    (api::METADATA, ClientsIf(|_, _| true), Failover),
    (api::OFFSET_COMMIT, Clients(&[Group, Commit]), Always),
    (api::OFFSET_FETCH, MEMBERS, Chance),
    (api::OFFSET_FETCH, Clients(&[Commit]), Always),
    (api::FIND_COORDINATOR, Clients(&[Commit]), Failover),
    (api::FIND_COORDINATOR, MEMBERS, Failover),
    (api::FIND_COORDINATOR, TRANSACTORS, Failover),
    (api::JOIN_GROUP, CLASSIC_MEMBERS, Chance),
    (api::HEARTBEAT, CLASSIC_MEMBERS, Always),
    (api::LEAVE_GROUP, CLASSIC_MEMBERS, Chance),
    (api::SYNC_GROUP, CLASSIC_MEMBERS, Chance),
    (api::DESCRIBE_GROUPS, Clients(&[Inspect]), Always),
    (api::LIST_GROUPS, Clients(&[Inspect]), Always),
    (api::SASL_HANDSHAKE, LOGINS, Failover),
    (api::API_VERSIONS, ClientsIf(|_, _| true), Failover),
    (api::API_VERSIONS, Nodes(FAILED), Failover),
    (api::CREATE_TOPICS, Clients(&[Recreate]), Always),
    (api::DELETE_TOPICS, Clients(&[Recreate]), Always),
    (api::DELETE_RECORDS, Clients(&[DeleteRecords]), Always),
    (api::INIT_PRODUCER_ID, PRODUCERS, Start),
    (api::OFFSET_FOR_LEADER_EPOCH, CONSUMERS, Failover),
    (api::OFFSET_FOR_LEADER_EPOCH, Clients(&[Inspect]), Always),
    (api::ADD_PARTITIONS_TO_TXN, TRANSACTORS, Always),
    (api::ADD_PARTITIONS_TO_TXN, NodesIf(BROKERS, Scenario::has_transactions), Always),
    (api::ADD_OFFSETS_TO_TXN, COMMITTERS, Always),
    (api::END_TXN, TRANSACTORS, Always),
    (api::WRITE_TXN_MARKERS, NodesIf("transaction coordinator", Scenario::has_transactions), Always),
    (api::TXN_OFFSET_COMMIT, COMMITTERS, Always),
    (api::CREATE_ACLS, Clients(&[Acls]), Always),
    (api::DELETE_ACLS, Clients(&[Acls]), Chance),
    (api::SASL_AUTHENTICATE, LOGINS, Failover),
    (api::CREATE_PARTITIONS, Clients(&[Grow]), Chance),
    (api::ELECT_LEADERS, Clients(&[Reassign]), Chance),
    (api::INCREMENTAL_ALTER_CONFIGS, Clients(&[Reconfigure, Throttle]), Always),
    (api::ALTER_PARTITION_REASSIGNMENTS, Clients(&[Reassign]), Always),
    (api::ALTER_CLIENT_QUOTAS, Clients(&[Quotas]), Always),
    (api::ALTER_USER_SCRAM_CREDENTIALS, Clients(&[Acls]), Chance),
    (api::ALTER_PARTITION, Nodes(BROKERS), Failover),
    (api::ENVELOPE, NodesIf(BROKERS, has_operators), Always),
    (api::DESCRIBE_CLUSTER, Nodes(FAILED), Failover),
    (api::BROKER_REGISTRATION, Nodes(FAILED), Failover),
    (api::BROKER_HEARTBEAT, Nodes(LEADER), Always),
    (api::BROKER_HEARTBEAT, Nodes(FOLLOWER), Always),
    (api::DESCRIBE_TRANSACTIONS, Clients(&[Inspect]), Always),
    (api::LIST_TRANSACTIONS, Clients(&[Inspect]), Always),
    (api::ALLOCATE_PRODUCER_IDS, Nodes(BROKERS), Start),
    (api::CONSUMER_GROUP_HEARTBEAT, ClientsIf(|_, load| load.mixed_protocols || is_consumer_protocol(load)), Always),
    (api::CONSUMER_GROUP_DESCRIBE, Clients(&[Inspect]), Always),
    (api::ASSIGN_REPLICAS_TO_DIRS, NodesIf(BROKERS, |scenario| scenario.cluster.log_directories > 1), Failover),
    (api::RAFT, NodesIf(CONTROLLER, has_several_controllers), Always),
    (api::RAFT, NodesIf("all controllers", has_several_controllers), Failover),
    (api::METADATA_FETCH, Nodes(LEADER), Always),
    (api::METADATA_FETCH, Nodes(FOLLOWER), Always),
    (api::BROKER_PROBE, Nodes(CONTROLLER), Failover),
    (api::REPLICA_LOG_INFO, NodesIf(BROKERS, |scenario| scenario.budget() == scenario::Budget::Beyond), Failover),
    (api::PRODUCER_SNAPSHOT, NodesIf(FAILED, deletes_records), Failover),
    (api::BROKER_AUTHENTICATE, Nodes(FAILED), Failover),
];

fn is_consumer_protocol(workload: &Workload) -> bool {
    workload.kind.joins_group() && workload.properties.get("group.protocol").is_some_and(|name| name == "consumer")
}

fn deletes_records(scenario: &Scenario) -> bool {
    scenario.removal_from(&scenario.topics[0].name).deletes
}

fn has_operators(scenario: &Scenario) -> bool {
    scenario.workloads.iter().any(|workload| workload.kind.is_operator())
}

fn has_several_controllers(scenario: &Scenario) -> bool {
    scenario.cluster.initial_voters().len() > 1
}

/// Returns whether a client other than a tenant sends an API on an open connection.
pub fn is_sent_by_clients(scenario: &Scenario, api: ApiKey) -> bool {
    let mut rows = SENDERS.iter().filter(|(key, ..)| *key == api && !HANDSHAKES.contains(key));
    rows.any(|(_, sender, _)| scenario.workloads.iter().any(|workload| sender.includes(scenario, workload)))
}

/// An API that has traffic in a scenario, with the selectors of its senders.
struct Traffic {
    api: ApiKey,
    senders: Vec<String>,
    cause: Cause,
}

/// Returns the traffic of a scenario's nodes, of its tenants and of its other clients, without the empty ones.
fn traffic(scenario: &Scenario) -> Vec<Vec<Traffic>> {
    let clients = |sender: Sender| {
        let sending = (1..).zip(scenario.clients()).filter(|(_, workload)| sender.includes(scenario, workload));
        sending.map(|(number, _)| format!("client {number}")).collect()
    };
    let of_tenants = TENANT_APIS.iter().map(|row| (row.key, Clients(&[Tenant]), Chance));
    let mut parties = vec![Vec::new(), Vec::new(), Vec::new()];
    for (api, sender, cause) in SENDERS.iter().copied().chain(of_tenants) {
        let (party, senders): (usize, Vec<String>) = match sender {
            Nodes(selector) => (0, vec![selector.into()]),
            NodesIf(selector, sends) => (0, sends(scenario).then(|| selector.into()).into_iter().collect()),
            Clients([Tenant]) => (1, clients(sender)),
            Clients(_) | ClientsIf(_) => (2, clients(sender)),
        };
        parties[party].extend((!senders.is_empty()).then_some(Traffic { api, senders, cause }));
    }
    parties.retain(|party| !party.is_empty());
    parties
}

/// Adds the faults that the seed draws to a scenario that has all its workloads.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    if draws.chance("late-messages", 0, HOLDS_PERCENT) {
        let parties = traffic(scenario);
        let steps = (0..draws.between("late-messages-are", 0, 1, HOLDS_MAX)).map(|nth| {
            step(draws, nth, scenario, draws.pick("late-api", nth, draws.pick("late-party", nth, &parties).as_slice()))
        });
        scenario.timeline.extend(steps.collect::<Vec<_>>());
    }
}

fn step(draws: &KeyedRng, nth: u64, scenario: &Scenario, traffic: &Traffic) -> TimelineStep {
    let millis = |span: Option<TimeSpan>| span.unwrap_or_default().0.as_millis() as u64;
    let is_failover = |step: &&TimelineStep| {
        step.when.is_none() && step.fault.as_deref().is_some_and(|kind| FAILOVER_FAULTS.contains(&kind))
    };
    let failovers: Vec<&TimelineStep> = scenario.timeline.iter().filter(is_failover).collect();
    let failover = (!failovers.is_empty()).then(|| *draws.pick("late-failover", nth, &failovers));
    let lasts = draws.between("late-lasts", nth, DURATION_MS.0, DURATION_MS.1);
    let lead = draws.log_between("late-lead", nth, 1, QUIET_MS);
    let (at, lasts) = match (traffic.cause, failover) {
        (Start, _) => (0, lasts),
        (Chance, _) => (0, millis(Some(scenario.duration))),
        (Failover, Some(step)) => (millis(step.at).saturating_sub(1), millis(step.duration) + lasts / 2),
        (Always, Some(step)) if draws.chance("late-overlaps", nth, 50) => (millis(step.at).saturating_sub(lead), lasts),
        _ => (draws.between("late-at", nth, QUIET_MS, millis(Some(scenario.duration)) - QUIET_MS), lasts),
    };
    let node = match draws.pick("late-sender", nth, &traffic.senders) {
        selector if selector == FAILED => failover.and_then(|step| step.node.clone()).unwrap_or_else(|| LEADER.into()),
        selector => selector.clone(),
    };
    let kinds = [hold::REQUESTS.name, hold::RESPONSES.name, hold::LATE.name];
    let kinds = if HANDSHAKES.contains(&traffic.api) { &kinds[..2] } else { &kinds };
    // A response that arrives after its request has timed out is lost, although the receiver has acted.
    let (kind, delay_ms) = match traffic.cause != Chance && draws.chance("late-is-lost", nth, LOST_PERCENT) {
        true => (hold::RESPONSES.name, DELAY_MS.1),
        false => (*draws.pick("late-kind", nth, kinds), draws.log_between("late-by", nth, DELAY_MS.0, DELAY_MS.1)),
    };
    let step = TimelineStep {
        at: Some(TimeSpan::millis(at)),
        fault: Some(kind.into()),
        node: Some(node),
        api: api::find(traffic.api).map(|api| api.name.into()),
        duration: Some(TimeSpan::millis(lasts)),
        ..TimelineStep::default()
    };
    with_strength(step, Some(delay_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::swarm;
    use collections::SortedSet;

    #[test]
    fn swarm_can_delay_every_api() {
        let all = (0..60).flat_map(|seed| traffic(&swarm::scenario(seed))).flatten();
        let delayed: SortedSet<ApiKey> = all.map(|traffic| traffic.api).collect();
        for api in api::API_TABLE {
            assert!(delayed.contains(&api.key), "add the senders of {} to the table", api.name);
        }
    }
}
