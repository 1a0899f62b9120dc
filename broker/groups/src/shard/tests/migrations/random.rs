//! Property test: after any sequence of requests of both protocols and coordinator failovers, the group becomes stable
//! and each partition has exactly one consumer.

use super::super::heartbeat;
use super::harness::{MigrationFixture, Reply, join_request, orders};
use crate::{
    consumer::HeartbeatRequest,
    ids::{InstanceId, MemberEpoch},
    shard::*,
};
use proptest::prelude::*;

/// A model of a consumer of either protocol.
#[derive(Clone, Debug, Default)]
struct Client {
    is_classic: bool,
    instance: Option<InstanceId>,
    member: String,
    /// The generation or member epoch; zero while the client has not joined.
    epoch: i32,
    owned: Vec<i32>,
    pending: Option<Ticket>,
}

#[derive(Clone, Debug)]
enum Step {
    /// A new client starts in a slot, after the previous one has left or crashed.
    Start { slot: usize, is_classic: bool, left: bool },
    /// The slot's client leaves the group.
    Leave { slot: usize },
    /// The slot's client sends its next request.
    Poll { slot: usize },
    /// The clock advances.
    Advance { millis: u64 },
    /// The coordinator fails over.
    Reload,
}

fn steps() -> impl Strategy<Value = Step> {
    let slot = 0..4_usize;
    prop_oneof![
        3 => (slot.clone(), any::<bool>(), any::<bool>())
            .prop_map(|(slot, is_classic, left)| Step::Start { slot, is_classic, left }),
        1 => slot.clone().prop_map(|slot| Step::Leave { slot }),
        20 => slot.prop_map(|slot| Step::Poll { slot }),
        3 => (0..8_000_u64).prop_map(|millis| Step::Advance { millis }),
        1 => Just(Step::Reload),
    ]
}

struct Run {
    fixture: MigrationFixture,
    clients: [Option<Client>; 4],
    ids: usize,
}

impl Run {
    fn take_step(&mut self, step: Step) {
        match step {
            Step::Start { slot, is_classic, left } => {
                if left {
                    self.leave(slot);
                }
                self.ids += 1;
                // The first two slots are static members.
                let instance = (slot < 2).then(|| format!("i{slot}").into());
                let member = if is_classic { String::new() } else { format!("m{}", self.ids) };
                self.clients[slot] = Some(Client { is_classic, instance, member, ..Client::default() });
            }
            Step::Leave { slot } => self.leave(slot),
            Step::Poll { slot } => self.poll(slot),
            Step::Advance { millis } => self.fixture.advance(millis),
            Step::Reload => {
                self.fixture.reload();
                // Pending requests fail with NOT_COORDINATOR, and their clients rejoin.
                for client in self.clients.iter_mut().flatten().filter(|client| client.pending.is_some()) {
                    (client.pending, client.epoch) = (None, 0);
                }
            }
        }
    }

    fn leave(&mut self, slot: usize) {
        let Some(client) = self.clients[slot].take() else { return };
        if client.member.is_empty() || client.epoch == 0 || self.fixture.shard.list().is_empty() {
            return;
        }
        if client.is_classic {
            let result = self.fixture.leave(&[(&client.member, client.instance.as_deref())]);
            assert_eq!(result.len(), 1);
        } else {
            let request = HeartbeatRequest { topics: None, instance: client.instance, ..heartbeat(&client.member, -1) };
            let _ = self.fixture.send(&request);
        }
    }

    fn poll(&mut self, slot: usize) {
        let Some(mut client) = self.clients[slot].take() else { return };
        if client.is_classic {
            self.poll_classic(&mut client)
        } else {
            self.poll_consumer(&mut client)
        }
        self.clients[slot] = Some(client);
    }

    fn poll_consumer(&mut self, client: &mut Client) {
        let request = if client.epoch == 0 {
            heartbeat(&client.member, 0)
        } else {
            let member_epoch = MemberEpoch(client.epoch);
            HeartbeatRequest {
                topics: None,
                member_epoch,
                owned: Some(orders(&client.owned)),
                ..heartbeat(&client.member, 1)
            }
        };
        match self.fixture.send(&HeartbeatRequest { instance: client.instance.clone(), ..request }) {
            Ok((epoch, assigned)) => {
                client.epoch = epoch;
                if let Some(assigned) = assigned {
                    client.owned = assigned.values().flatten().map(|partition| partition.0).collect();
                }
            }
            Err(_) => (client.epoch, client.owned) = (0, Vec::new()),
        }
    }

    /// Runs one step of a classic client, which eagerly revokes all its partitions before it joins.
    fn poll_classic(&mut self, client: &mut Client) {
        let Some(ticket) = client.pending else {
            if client.epoch == 0 {
                client.owned.clear();
                let request = JoinRequest { instance: client.instance.clone(), ..join_request(&client.member, &[]) };
                client.pending = Some(self.fixture.join(request));
            } else if let Err(error) = self.fixture.heartbeat(&client.member, client.epoch) {
                self.reset(client, error);
            }
            return;
        };
        let Some(response) = self.fixture.response(ticket).cloned() else { return };
        client.pending = None;
        match (response, self.fixture.reply(ticket)) {
            (DelayedResponse::Join(join), Reply::Joined(generation)) => {
                (client.epoch, client.member) = (generation, join.member.to_string());
                let members: Vec<&str> = join.members.iter().map(|member| &*member.member).collect();
                let mut shares = vec![Vec::new(); members.len()];
                let all = members.len().max(1);
                (0..3).for_each(|partition| {
                    shares.get_mut(partition % all).into_iter().for_each(|share| share.push(partition as i32))
                });
                let assigned: Vec<(&str, &[i32])> =
                    members.iter().zip(&shares).map(|(member, share)| (*member, &share[..])).collect();
                client.pending = Some(self.fixture.sync(&client.member, generation, &assigned));
            }
            (_, Reply::Synced(assigned)) => client.owned = assigned,
            (_, Reply::Rejected(error)) => self.reset(client, error),
            (_, result) => panic!("{result:?}"),
        }
    }

    fn reset(&self, client: &mut Client, error: ErrorCode) {
        client.epoch = 0;
        if matches!(error, ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId) {
            client.member.clear();
        }
    }

    /// Lets all clients run without faults.
    fn converge(&mut self) {
        for _ in 0..150 {
            for slot in 0..self.clients.len() {
                self.poll(slot);
            }
            self.fixture.advance(1_000);
        }
    }

    fn check_converged(&mut self) {
        let mut consumed: Vec<i32> =
            self.clients.iter().flatten().flat_map(|client| client.owned.iter().copied()).collect();
        consumed.sort_unstable();
        let clients: Vec<Client> = self.clients.iter().flatten().cloned().collect();
        if !clients.is_empty() {
            assert_eq!(consumed, [0, 1, 2], "{clients:?} in {:?}", self.fixture.status());
            assert_eq!(self.fixture.status().1, "Stable");
            let is_classic = clients.iter().all(|client| client.is_classic);
            let (kind, _) = self.fixture.status();
            assert!(kind == GroupType::Consumer || is_classic, "{clients:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn mixed_group_converges_under_random_steps(steps in prop::collection::vec(steps(), 1..80)) {
        let mut run = Run { fixture: MigrationFixture::new(), clients: Default::default(), ids: 0 };
        for step in steps {
            run.take_step(step);
        }
        run.converge();
        run.check_converged();
    }
}
