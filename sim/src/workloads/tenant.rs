//! A tenant: a client that sends requests of many kinds as several users, whether it has the permission or not.
//!
//! It keeps its connections open, never retries, and reports what each response reveals about authorization. Its
//! records are tagged, so the invariants about acknowledged and rejected records cover them. It finds leaders as the
//! admin user, because a tenant may not be allowed to.

mod requests;

use super::login;
use crate::{
    access::{SCRAM_TENANT, TENANTS},
    event::{NamedPartition, TenantApi, TenantEvent, TenantReply, TenantRequest},
    scenario::Workload,
};
use client::{Connection, ConnectionOptions, PartitionName, cluster::Cluster};
use protocol::ids::{BrokerId, Offset, PartitionIndex};
use runtime::{observe, rand, sometimes, sync::Shutdown, time};
use std::{collections::BTreeMap, time::Duration};

/// The timeout for connecting and for a response.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The request ids of a tenant start at its number times this. They exceed every config value in a scenario.
const IDS_PER_TENANT: u64 = 1 << 40;
/// The requests to draw from. Those that move records are the most frequent.
const APIS: [TenantApi; 23] = {
    use TenantApi::*;
    [
        Produce,
        Produce,
        Produce,
        Fetch,
        Fetch,
        Fetch,
        FollowerFetch,
        ListOffsets,
        Metadata,
        DescribeConfigs,
        AlterConfigs,
        DeleteRecords,
        CreateTopics,
        CreatePartitions,
        InitProducerId,
        InitProducerId,
        Heartbeat,
        DescribeGroups,
        DeleteGroups,
        DescribeTransactions,
        DescribeAcls,
        CreateAcls,
        AlterClientQuotas,
    ]
};

/// Returns a random element of a list that is not empty.
pub(super) fn pick<T: Clone>(all: &[T]) -> T {
    all[rand::range(0..all.len() as u64) as usize].clone()
}

/// Returns the names that tenants use for topics, groups and transactional ids. Only the topic `topic` exists.
pub(super) fn resource_names(topic: &str) -> [String; 3] {
    [topic.to_owned(), format!("{topic}.private"), "unrelated".to_owned()]
}

struct Tenant {
    cluster: Cluster,
    /// The writer id in the tags of the tenant's records.
    writer: u32,
    /// The number of requests so far.
    sent: u64,
    connections: BTreeMap<(&'static str, BrokerId), Connection>,
    /// The high watermark in the latest fetch response for each partition.
    positions: BTreeMap<PartitionIndex, Offset>,
    /// The id of the session that the latest fetch has opened.
    session_id: Option<i32>,
}

pub(super) async fn run(cluster: Cluster, workload: &Workload, partitions: i32, writer: u32, stopping: Shutdown) {
    cluster.track(&workload.topic);
    let (connections, positions) = Default::default();
    let mut tenant = Tenant { cluster, writer, sent: 0, connections, positions, session_id: None };
    let pause = Duration::from_nanos(1_000_000_000 / u64::from(workload.rate_per_s.max(1)));
    loop {
        runtime::select! {
            () = stopping.requested() => return,
            () = time::sleep(pause) => {}
        }
        let name = PartitionName::new(&workload.topic, PartitionIndex(rand::range(0..partitions as u64) as i32));
        tenant.send_random(name).await;
    }
}

impl Tenant {
    async fn send_random(&mut self, name: PartitionName) {
        let (user, api, names) = (pick(&TENANTS), pick(&APIS), resource_names(&name.topic));
        let leader = self.cluster.leader(&name).map(|leader| leader.broker);
        let brokers: Vec<BrokerId> = self.cluster.view().brokers().keys().copied().collect();
        let Some(leader) = leader.filter(|_| !brokers.is_empty()) else { return };
        let moves_records = matches!(api, TenantApi::Produce | TenantApi::Fetch | TenantApi::FollowerFetch);
        let (broker, resource) = match moves_records {
            true => (leader, names[0].clone()),
            false => (pick(&brokers), pick(&names)),
        };
        let Some(connection) = self.connect(user, broker).await else { return };
        let at = super::with_topic_id(&self.cluster, name);
        let request = TenantRequest { id: 0, user, broker, api, resource };
        self.exchange(&connection, request.clone(), &at).await;
        if self.session_id.is_some() {
            time::sleep(Duration::from_millis(rand::range(0..500))).await;
            self.exchange(&connection, TenantRequest { api: TenantApi::SessionFetch, ..request }, &at).await;
        }
    }

    async fn connect(&mut self, user: &'static str, broker: BrokerId) -> Option<Connection> {
        if let Some(open) = self.connections.get(&(user, broker)).filter(|connection| !connection.is_closed()) {
            return Some(open.clone());
        }
        let address = self.cluster.view().brokers().get(&broker)?.endpoint();
        let options = ConnectionOptions { connect_timeout: TIMEOUT, request_timeout: TIMEOUT, ..login(user) };
        let connection = Connection::connect(&address, options).await.ok()?;
        self.connections.insert((user, broker), connection.clone());
        Some(connection)
    }

    async fn exchange(&mut self, connection: &Connection, request: TenantRequest, at: &NamedPartition) {
        self.sent += 1;
        let request = TenantRequest { id: u64::from(self.writer) * IDS_PER_TENANT + self.sent, ..request };
        observe::emit(|| TenantEvent { request: request.clone(), reply: None });
        let reply = self.call(connection, &request, at).await.unwrap_or_else(|| {
            connection.close();
            TenantReply::Unknown
        });
        sometimes!(reply == TenantReply::Denied, "tenant is denied a request");
        sometimes!(reply == TenantReply::Allowed && request.user == SCRAM_TENANT, "SCRAM user is allowed a request");
        sometimes!(matches!(reply, TenantReply::Records(..)), "tenant receives records");
        observe::emit(|| TenantEvent { request, reply: Some(reply) });
    }
}
