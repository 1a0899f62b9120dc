//! A client that sends the requests of groups in a random order, in any version, and often with an identity that is not
//! its own: one that it has had, one of another member, or one with a wrong epoch or instance id.
//!
//! The clients of a workload share one group and two instance ids. They join with any protocol and leave again, so the
//! group is in turn absent, simple, classic, a consumer group with or without classic members, and a share group. They
//! consume nothing. At times one of them stalls, so that each timer of the group expires. The reference model of the group
//! coordinator judges the responses.

mod members;
mod offsets;
mod profile;

use super::{
    ClientSpec,
    commit::find_coordinator,
    inspect::{TIMEOUT, call, keep_pace},
    offset_transactions::OffsetTransactions,
    tenant::pick,
};
use client::{
    Connection,
    cluster::{Cluster, ConnectionPurpose},
};
use profile::Profile;
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    messages::{
        GroupId, Request, StrBytes, consumer_group_heartbeat_request::TopicPartitions,
        sync_group_request::SyncGroupRequestAssignment,
    },
};
use runtime::{
    rand,
    time::{self, Instant},
};
use std::time::Duration;

/// The number of other identities that a client remembers.
const KNOWN_MAX: usize = 4;
/// The longest time for which a client stalls, in milliseconds.
const STALL_MAX_MS: u64 = 3_000;

/// What a member still does while it stalls.
#[derive(Clone, Copy, PartialEq)]
enum Stall {
    Nothing,
    /// It sends heartbeats, but acts on no response: it does not join, sync or revoke.
    Heartbeats,
    Commits,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum GroupProtocol {
    #[default]
    Classic,
    Consumer,
    Share,
}

#[derive(Clone, Default, PartialEq)]
struct Identity {
    protocol: GroupProtocol,
    member: StrBytes,
    instance: Option<StrBytes>,
    /// The generation or the member epoch.
    epoch: i32,
}

impl Identity {
    fn anonymous() -> Self {
        Self { epoch: -1, ..Self::default() }
    }
}

struct Impostor<'a> {
    spec: &'a ClientSpec,
    cluster: Cluster,
    group: GroupId,
    /// The prefix of the member ids that the client chooses.
    name: StrBytes,
    own: Option<Identity>,
    profile: Profile,
    /// The protocol of its last JoinGroup response.
    protocol: Option<StrBytes>,
    /// How it stalls, and until when.
    stall: Option<(Stall, Instant)>,
    /// Earlier identities, and those of other members.
    known: Vec<Identity>,
    /// The partitions that it reports as owned in a consumer group.
    owned: Vec<TopicPartitions>,
    /// The assignments for its next SyncGroup, if it has yet to send one in its generation.
    assignments: Option<Vec<SyncGroupRequestAssignment>>,
    transactions: OffsetTransactions,
}

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec, number: u32) {
    let group = GroupId(format!("impostors-of-{}", spec.topic.name).into());
    let name = StrBytes::from(format!("impostor-{number}"));
    let transactions = OffsetTransactions::new(cluster.clone(), name.clone(), group.clone());
    let mut client = Impostor {
        spec,
        cluster,
        group,
        name,
        own: None,
        profile: Profile::new(&spec.topic.name),
        protocol: None,
        stall: None,
        known: Vec::new(),
        owned: Vec::new(),
        assignments: None,
        transactions,
    };
    client.cluster.track(&spec.topic.name);

    let mut coordinator: Option<Connection> = None;
    while keep_pace(spec).await {
        if let Some(connection) = &coordinator {
            let code = client.step(connection).await;
            coordinator.take_if(|_| code.is_none_or(|code| code == ErrorCode::NotCoordinator.code()));
        } else if let Some(broker) = find_coordinator(&client.cluster, &client.group.0, false).await {
            coordinator = client.cluster.connection(broker, ConnectionPurpose::Group, TIMEOUT).await.ok();
        }
    }
}

fn one_in(count: u64) -> bool {
    rand::range(0..count) == 0
}

/// Draws a version of an API from `oldest` on. At least half of the draws give the latest.
fn draw_version<R: Request>(oldest: i16) -> i16 {
    let versions = api::find(ApiKey(R::KEY)).expect("the API is in the table");
    let any = rand::range(oldest.max(versions.min) as u64..versions.max as u64 + 1) as i16;
    pick(&[any, versions.max])
}

/// Sends a request in a version from `oldest` on.
async fn send<R: Request>(coordinator: &Connection, oldest: i16, request: &R) -> Option<R::Response> {
    call(coordinator, draw_version::<R>(oldest), request).await
}

fn draw_instance() -> Option<StrBytes> {
    pick(&[None, None, Some("first"), Some("second")]).map(StrBytes::from_static_str)
}

impl Impostor<'_> {
    /// Takes one step, and returns an error code from the group coordinator, or `None` if a request got no response.
    async fn step(&mut self, coordinator: &Connection) -> Option<i16> {
        self.stall.take_if(|(_, until)| *until <= time::now() || self.own.is_none());
        match self.stall {
            Some((Stall::Nothing, _)) => return Some(0),
            Some((Stall::Heartbeats, _)) => return self.heartbeat_without_acting(coordinator, self.own.clone()?).await,
            Some((Stall::Commits, _)) => return self.commit(coordinator).await,
            None => self.stall_one_time_in(100),
        }

        match rand::range(0..33) {
            0..=2 if self.own.is_none() => self.join(coordinator).await,
            // The process is restarted.
            32 => self.join(coordinator).await,
            0..=9 if self.own.is_some() => self.stay(coordinator, self.own.clone()?).await,
            0..=3 | 10..=12 => self.stay(coordinator, self.draw_identity()).await,
            13 | 14 => self.leave(coordinator).await,
            15 | 16 => self.describe(coordinator).await,
            4 | 17 => self.delete_group(coordinator).await,
            5 | 18 => self.delete_offsets(coordinator).await,
            6 | 19..=22 => self.fetch(coordinator).await,
            7 | 23..=27 if self.spec.has_transactions => self.transact(coordinator).await,
            _ => self.commit(coordinator).await,
        }
    }

    fn stall_one_time_in(&mut self, count: u64) {
        if self.own.is_some() && one_in(count) {
            let until = time::now() + Duration::from_millis(rand::range(0..STALL_MAX_MS));
            self.stall = Some((pick(&[Stall::Nothing, Stall::Heartbeats, Stall::Heartbeats, Stall::Commits]), until));
        }
    }

    fn draw_identity(&self) -> Identity {
        let mut identity = match rand::range(0..8) {
            0 => Identity::anonymous(),
            1..=3 if !self.known.is_empty() => pick(&self.known),
            _ => self.own.clone().unwrap_or_else(Identity::anonymous),
        };
        match rand::range(0..12) {
            0 | 1 => identity.epoch = pick(&[identity.epoch - 1, identity.epoch + 1, 0, -1]),
            2 | 3 => identity.instance = draw_instance(),
            4 if one_in(2) => identity.member = pick(&["", "stranger"]).into(),
            _ => {}
        }
        identity
    }

    fn remember(&mut self, identity: Identity) {
        if !self.known.contains(&identity) {
            self.known.push(identity);
        }
        if self.known.len() > KNOWN_MAX {
            self.known.remove(0);
        }
    }

    fn set_identity(&mut self, next: Option<Identity>) {
        if self.own != next
            && let Some(previous) = std::mem::replace(&mut self.own, next)
        {
            self.remember(previous);
        }
    }
}
