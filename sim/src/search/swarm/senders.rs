//! Pure. Says who sends each API, so that a fault of messages, or a step that waits for one, meets traffic.

use super::{KeyedRng, ORDERS};
use crate::access::requests::TENANT_APIS;
use Sender::*;
use client::PartitionName;
use protocol::{
    api::{self, ApiKey},
    ids::PartitionIndex,
};
use scenario::{
    InternalKind::{self, *},
    NodeSelector, Scenario, Workload, WorkloadKind,
    WorkloadKind::*,
    fault::FaultKind,
};

/// The APIs on whose timing replication depends.
const REPLICATION: [ApiKey; 4] = [api::ALTER_PARTITION, api::FETCH, api::BROKER_HEARTBEAT, api::METADATA_FETCH];
/// The APIs that start a connection. They mean nothing on another one, so they cannot be late.
const HANDSHAKES: [ApiKey; 4] =
    [api::API_VERSIONS, api::SASL_HANDSHAKE, api::SASL_AUTHENTICATE, api::BROKER_AUTHENTICATE];

/// The parties that send an API.
#[derive(Clone, Copy)]
enum Sender {
    /// The clients of these workloads.
    Clients(&'static [WorkloadKind]),
    /// The clients of these internal workloads.
    InternalClients(&'static [InternalKind]),
    /// The clients of the workloads that meet a condition.
    ClientsIf(fn(&Scenario, &Workload) -> bool),
    /// The nodes of a selector.
    Nodes(Selector),
    /// The nodes of a selector, if the scenario meets a condition.
    NodesIf(Selector, fn(&Scenario) -> bool),
}

impl Sender {
    fn includes(self, scenario: &Scenario, workload: &Workload) -> bool {
        match self {
            Clients(kinds) => kinds.contains(&workload.kind()),
            InternalClients(kinds) => kinds.iter().any(|kind| workload.kind() == Internal(*kind)),
            ClientsIf(sends) => sends(scenario, workload),
            Nodes(_) | NodesIf(..) => false,
        }
    }
}

/// Makes a selector. A constant cannot have the name of a partition.
type Selector = fn() -> NodeSelector;

const LEADER: Selector = || NodeSelector::Leader(PartitionName::new(ORDERS, PartitionIndex(0)));
const FOLLOWER: Selector = || NodeSelector::Follower(PartitionName::new(ORDERS, PartitionIndex(0)));
const BROKERS: Selector = || NodeSelector::Brokers;
const CONTROLLER: Selector = || NodeSelector::ActiveController;
const CONTROLLERS: Selector = || NodeSelector::Controllers;
const TRANSACTION_COORDINATOR: Selector = || NodeSelector::TransactionCoordinator;

const PRODUCERS: Sender = ClientsIf(|_, load| load.kind().produces());
const CONSUMERS: Sender = ClientsIf(|_, load| load.kind().consumes() && load.kind() != Share);
const MEMBERS: Sender = ClientsIf(|_, load| load.kind().joins_consumer_group());
const CLASSIC_MEMBERS: Sender = ClientsIf(|_, load| load.kind().joins_consumer_group() && !is_consumer_protocol(load));
const TRANSACTORS: Sender = ClientsIf(|_, load| load.is_transactional());
const COMMITTERS: Sender = ClientsIf(|_, load| match load {
    Workload::Transact(writers) => writers.transactions.offsets_percent > 0,
    other => other.kind() == Pipeline,
});
const LOGINS: Sender = ClientsIf(|scenario, _| scenario.cluster.secured);

/// The senders of each API, apart from tenants, which send every API of clients.
const SENDERS: &[(ApiKey, Sender)] = &[
    (api::PRODUCE, PRODUCERS),
    (api::PRODUCE, InternalClients(&[Resend])),
    (api::FETCH, CONSUMERS),
    (api::FETCH, Nodes(FOLLOWER)),
    (api::LIST_OFFSETS, CONSUMERS),
    (api::LIST_OFFSETS, NodesIf(BROKERS, deletes_records)),
    (api::LIST_OFFSETS, InternalClients(&[Inspect])),
    (api::METADATA, ClientsIf(|_, _| true)),
    (api::OFFSET_COMMIT, Clients(&[Group, Internal(Commit)])),
    (api::OFFSET_FETCH, MEMBERS),
    (api::OFFSET_FETCH, InternalClients(&[Commit])),
    (api::FIND_COORDINATOR, Clients(&[Internal(Commit), Share])),
    (api::FIND_COORDINATOR, MEMBERS),
    (api::FIND_COORDINATOR, TRANSACTORS),
    (api::JOIN_GROUP, CLASSIC_MEMBERS),
    (api::HEARTBEAT, CLASSIC_MEMBERS),
    (api::LEAVE_GROUP, CLASSIC_MEMBERS),
    (api::SYNC_GROUP, CLASSIC_MEMBERS),
    (api::DESCRIBE_GROUPS, InternalClients(&[Inspect])),
    (api::LIST_GROUPS, InternalClients(&[Inspect])),
    (api::SASL_HANDSHAKE, LOGINS),
    (api::API_VERSIONS, ClientsIf(|_, _| true)),
    (api::API_VERSIONS, Nodes(BROKERS)),
    (api::CREATE_TOPICS, InternalClients(&[Recreate])),
    (api::DELETE_TOPICS, InternalClients(&[Recreate])),
    (api::DELETE_RECORDS, InternalClients(&[DeleteRecords])),
    (api::INIT_PRODUCER_ID, PRODUCERS),
    (api::OFFSET_FOR_LEADER_EPOCH, CONSUMERS),
    (api::OFFSET_FOR_LEADER_EPOCH, InternalClients(&[Inspect])),
    (api::ADD_PARTITIONS_TO_TXN, TRANSACTORS),
    (api::ADD_PARTITIONS_TO_TXN, NodesIf(BROKERS, Scenario::has_transactions)),
    (api::ADD_OFFSETS_TO_TXN, COMMITTERS),
    (api::END_TXN, TRANSACTORS),
    (api::WRITE_TXN_MARKERS, NodesIf(TRANSACTION_COORDINATOR, Scenario::has_transactions)),
    (api::TXN_OFFSET_COMMIT, COMMITTERS),
    (api::CREATE_ACLS, InternalClients(&[Acls])),
    (api::DELETE_ACLS, InternalClients(&[Acls])),
    (api::SASL_AUTHENTICATE, LOGINS),
    (api::CREATE_PARTITIONS, InternalClients(&[Grow])),
    (api::ELECT_LEADERS, InternalClients(&[Reassign])),
    (api::INCREMENTAL_ALTER_CONFIGS, InternalClients(&[Reconfigure, Throttle])),
    (api::ALTER_PARTITION_REASSIGNMENTS, InternalClients(&[Reassign])),
    (api::ALTER_CLIENT_QUOTAS, InternalClients(&[Quotas])),
    (api::ALTER_USER_SCRAM_CREDENTIALS, InternalClients(&[Acls])),
    (api::ALTER_PARTITION, Nodes(BROKERS)),
    (api::ENVELOPE, Nodes(BROKERS)),
    (api::DESCRIBE_CLUSTER, Nodes(BROKERS)),
    (api::BROKER_REGISTRATION, Nodes(BROKERS)),
    (api::BROKER_HEARTBEAT, Nodes(LEADER)),
    (api::BROKER_HEARTBEAT, Nodes(FOLLOWER)),
    (api::DESCRIBE_TRANSACTIONS, InternalClients(&[Inspect])),
    (api::LIST_TRANSACTIONS, InternalClients(&[Inspect])),
    (api::ALLOCATE_PRODUCER_IDS, Nodes(BROKERS)),
    (api::CONSUMER_GROUP_HEARTBEAT, ClientsIf(|_, load| mixes_protocols(load) || is_consumer_protocol(load))),
    (api::CONSUMER_GROUP_DESCRIBE, InternalClients(&[Inspect])),
    (api::ASSIGN_REPLICAS_TO_DIRS, NodesIf(BROKERS, |scenario| scenario.cluster.log_directories > 1)),
    (api::RAFT, NodesIf(CONTROLLER, has_several_controllers)),
    (api::RAFT, NodesIf(CONTROLLERS, has_several_controllers)),
    (api::METADATA_FETCH, Nodes(LEADER)),
    (api::METADATA_FETCH, Nodes(FOLLOWER)),
    (api::BROKER_PROBE, Nodes(CONTROLLER)),
    (api::REPLICA_LOG_INFO, NodesIf(BROKERS, |scenario| scenario.budget() == scenario::Budget::Beyond)),
    (api::PRODUCER_SNAPSHOT, NodesIf(BROKERS, deletes_records)),
    (api::BROKER_AUTHENTICATE, Nodes(BROKERS)),
    (api::REPLICA_READ, Nodes(BROKERS)),
    (api::STREAMS_GROUP_HEARTBEAT, InternalClients(&[Streams])),
    (api::SHARE_GROUP_HEARTBEAT, Clients(&[Share])),
    (api::SHARE_FETCH, Clients(&[Share])),
    (api::SHARE_ACKNOWLEDGE, Clients(&[Share])),
    (api::INITIALIZE_SHARE_GROUP_STATE, NodesIf(BROKERS, Scenario::has_share_groups)),
    (api::READ_SHARE_GROUP_STATE, NodesIf(BROKERS, Scenario::has_share_groups)),
    (api::WRITE_SHARE_GROUP_STATE, NodesIf(LEADER, Scenario::has_share_groups)),
    (api::DELETE_SHARE_GROUP_STATE, NodesIf(BROKERS, Scenario::has_share_groups)),
    (api::READ_SHARE_GROUP_STATE_SUMMARY, NodesIf(BROKERS, Scenario::has_share_groups)),
];

fn is_consumer_protocol(workload: &Workload) -> bool {
    workload.kind().joins_consumer_group()
        && workload.settings().properties.get("group.protocol").is_some_and(|name| name == "consumer")
}

fn mixes_protocols(workload: &Workload) -> bool {
    match workload {
        Workload::Group(members) => members.mixed_protocols,
        Workload::Pipeline(pipeline) => pipeline.mixed_protocols,
        _ => false,
    }
}

fn deletes_records(scenario: &Scenario) -> bool {
    scenario.removal_from(&scenario.topics[0].name).deletes
}

fn has_several_controllers(scenario: &Scenario) -> bool {
    scenario.cluster.initial_voters().len() > 1
}

/// An API that has traffic in a scenario.
#[derive(Clone)]
pub struct UsedApi {
    /// The key of the API.
    pub key: ApiKey,
    /// The selectors of its senders.
    pub senders: Vec<NodeSelector>,
    name: &'static str,
    sender: Sender,
}

impl UsedApi {
    /// Returns how often to choose this API. Those that change a coordinator's state are sent by few scenarios.
    fn weight(&self) -> u64 {
        const OF_COORDINATORS: [&str; 10] = [
            "Txn",
            "JoinGroup",
            "SyncGroup",
            "GroupHeartbeat",
            "OffsetCommit",
            "DeleteTopics",
            "Produce",
            "ShareFetch",
            "ShareAcknowledge",
            "ShareGroupState",
        ];
        match self.sender {
            InternalClients([Tenant]) => 1,
            Nodes(_) if self.key == api::ALTER_PARTITION => 24,
            Nodes(_) if REPLICATION.contains(&self.key) => 8,
            _ if OF_COORDINATORS.iter().any(|end| self.name.ends_with(end)) || self.key == api::WRITE_TXN_MARKERS => 24,
            _ => 2,
        }
    }
}

fn traffic(scenario: &Scenario) -> Vec<UsedApi> {
    let of_row = |(key, sender): (ApiKey, Sender)| {
        let senders: Vec<NodeSelector> = match sender {
            Nodes(selector) => vec![selector()],
            NodesIf(selector, sends) => sends(scenario).then(selector).into_iter().collect(),
            Clients(_) | InternalClients(_) | ClientsIf(_) => {
                let sending = (1..).zip(scenario.clients()).filter(|(_, workload)| sender.includes(scenario, workload));
                sending.map(|(number, _)| NodeSelector::Client(number)).collect()
            }
        };
        Some(UsedApi { name: api::find(key)?.name, senders, key, sender }).filter(|it| !it.senders.is_empty())
    };
    SENDERS
        .iter()
        .copied()
        .chain(TENANT_APIS.iter().map(|row| (row.key, InternalClients(&[Tenant]))))
        .filter_map(of_row)
        .collect()
}

fn draw_among(draws: &KeyedRng, scenario: &Scenario, is_wanted: impl Fn(&UsedApi) -> bool) -> Option<UsedApi> {
    let all = traffic(scenario);
    let weights: Vec<_> = all.iter().filter(|it| is_wanted(it)).map(|it| (it.weight(), it)).collect();
    (!weights.is_empty()).then(|| draws.weighted("api", &weights).clone())
}

/// Draws the API for a fault of messages.
pub fn draw(draws: &KeyedRng, scenario: &Scenario, fault: FaultKind) -> UsedApi {
    let is_possible = |it: &UsedApi| fault != FaultKind::LateRequests || !HANDSHAKES.contains(&it.key);
    draw_among(draws, scenario, is_possible).expect("every cluster has heartbeats")
}

/// Draws an API that a client sends on an open connection, and whose requests a condition can count.
pub fn draw_client_api(draws: &KeyedRng, scenario: &Scenario) -> Option<ApiKey> {
    let is_observed = |it: &UsedApi| !matches!(it.sender, InternalClients([Tenant | Streams]) | Nodes(_) | NodesIf(..));
    draw_among(draws, scenario, |it| is_observed(it) && !HANDSHAKES.contains(&it.key)).map(|it| it.key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::swarm;
    use collections::SortedSet;

    #[test]
    fn swarm_can_delay_every_api() {
        let delayed: SortedSet<ApiKey> =
            (0..200).flat_map(|seed| traffic(&swarm::scenario(seed))).map(|it| it.key).collect();
        for api in api::API_TABLE {
            assert!(delayed.contains(&api.key), "add the senders of {} to the table", api.name);
        }
    }
}
