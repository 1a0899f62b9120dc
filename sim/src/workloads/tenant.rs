//! A tenant: a client that sends requests of every API and version as several users, with or without the permission.
//!
//! It keeps its connections open, never retries, and reports what each response reveals about authorization. Its
//! records are tagged, so the invariants about acknowledged and rejected records cover them. It finds leaders as the
//! admin user, because a tenant may not be allowed to.

mod requests;
mod wire;

use super::login;
use crate::{
    access::{
        SCRAM_TENANT, TENANTS,
        requests::{FETCH, FOLLOWER_FETCH, PRODUCE, SESSION_FETCH, TENANT_APIS, TenantApi, TopicChoice},
    },
    event::{NamedPartition, TenantEvent, TenantReply, TenantRequest},
    scenario::InternalWorkload,
};
use client::{Connection, ConnectionOptions, PartitionName, cluster::Cluster};
use collections::SortedMap;
use protocol::ids::{BrokerId, Offset, PartitionIndex, TopicId};
use runtime::{observe, rand, sometimes, sync::Shutdown, time};
use std::time::Duration;

/// The timeout for connecting and for a response.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The request ids of a tenant start at its number times this. They exceed every config value in a scenario.
const IDS_PER_TENANT: u64 = 1 << 40;
/// The requests that move records, which are one in [`MOVES_RECORDS_EVERY`].
const MOVING_RECORDS: [&TenantApi; 7] = [&PRODUCE, &PRODUCE, &PRODUCE, &FETCH, &FETCH, &FETCH, &FOLLOWER_FETCH];
const MOVES_RECORDS_EVERY: u64 = 4;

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
    connections: SortedMap<(&'static str, BrokerId), Connection>,
    /// The high watermark in the latest fetch response for each partition.
    positions: SortedMap<PartitionIndex, Offset>,
    /// The id of the session that the latest fetch has opened.
    session_id: Option<i32>,
    pending: super::PendingOperations,
}

pub(super) async fn run(
    cluster: Cluster,
    workload: &InternalWorkload,
    partitions: i32,
    writer: u32,
    stopping: Shutdown,
    pending: super::PendingOperations,
) {
    cluster.track(&workload.topic);
    let (connections, positions) = Default::default();
    let mut tenant = Tenant { cluster, writer, sent: 0, connections, positions, session_id: None, pending };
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

/// Returns a random request without an id. It goes to the partition's leader if it moves records.
fn draw(topic: &str, leader: BrokerId, brokers: &[BrokerId]) -> TenantRequest {
    let api = match rand::range(0..MOVES_RECORDS_EVERY) {
        0 => pick(&MOVING_RECORDS),
        _ => &TENANT_APIS[rand::range(0..TENANT_APIS.len() as u64) as usize],
    };
    let names = resource_names(topic);
    TenantRequest {
        id: 0,
        user: pick(&TENANTS),
        broker: if MOVING_RECORDS.contains(&api) { leader } else { pick(brokers) },
        api,
        version: pick(&api.versions().collect::<Vec<_>>()),
        topic: pick(match api.topics {
            TopicChoice::Any => &names,
            TopicChoice::Existing => &names[..1],
            TopicChoice::Missing => &names[1..],
        }),
        group: pick(&names),
        transactional_id: pick(&names),
    }
}

impl Tenant {
    async fn send_random(&mut self, name: PartitionName) {
        let leader = self.cluster.leader(&name).map(|leader| leader.broker);
        let brokers: Vec<BrokerId> = self.cluster.view().brokers().keys().copied().collect();
        let at = super::with_topic_id(&self.cluster, name);
        let Some(leader) = leader.filter(|_| !brokers.is_empty() && at.topic_id != TopicId::ZERO) else { return };
        let request = draw(&at.topic, leader, &brokers);
        let Some(connection) = self.connect(request.user, request.broker).await else { return };
        self.exchange(&connection, request.clone(), &at).await;
        if self.session_id.is_some() {
            time::sleep(Duration::from_millis(rand::range(0..500))).await;
            self.exchange(&connection, TenantRequest { api: &SESSION_FETCH, ..request }, &at).await;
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
        sometimes!(matches!(&reply, TenantReply::Listed(names) if !names.is_empty()), "tenant receives a list");
        observe::emit(|| TenantEvent { request, reply: Some(reply) });
    }
}
