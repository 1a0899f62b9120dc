//! Property test with random steps: members join, leave, lag, crash and lose responses; topics are created and deleted;
//! the coordinator fails over.
//!
//! After every step no partition has two owners, no epoch has decreased, the state matches the log
//! ([`super::harness`]), and no member consumes a partition that it does not own. Finally, once all members send
//! heartbeats again, each reaches its target assignment and every partition is consumed.

use super::harness::{ConsumerFixture, as_instance, join, owned_by, replay, request};
use super::reload::key;
use crate::consumer::{ConsumerGroupState, HeartbeatRequest, Topics};
use crate::ids::{MemberEpoch, MemberId, TopicName};
use crate::record::{Record, TopicPartitions};
use collections::{SortedMap, SortedSet};
use proptest::prelude::*;
use protocol::error_code::ErrorCode;

const TOPICS: [&str; 4] = ["a1", "a2", "b1", "b2"];

/// A model of a consumer's client-side state.
#[derive(Clone, Debug)]
struct Client {
    member: MemberId,
    instance: Option<String>,
    subscription: Subscription,
    epoch: i32,
    /// The partitions that the client consumes.
    owned: TopicPartitions,
    /// The assignment that the client has received and not yet applied.
    received: Option<TopicPartitions>,
    /// Whether the coordinator has acknowledged the client's full state, so that a heartbeat may omit unchanged fields.
    is_synced: bool,
}

#[derive(Clone, Debug)]
struct Subscription {
    topics: u8,
    regex: Option<String>,
    range: bool,
}

#[derive(Clone, Debug)]
enum Step {
    Start { slot: usize, subscription: Subscription, is_static: bool },
    Heartbeat { slot: usize, lost: bool },
    Finish { slot: usize },
    Resubscribe { slot: usize, subscription: Subscription },
    Leave { slot: usize },
    LeaveTemporarily { slot: usize },
    Crash { slot: usize },
    Forge { slot: usize, epoch: i32 },
    Advance { millis: u64 },
    Topic { topic: usize, partitions: usize },
    Reload { kept: u64 },
}

fn subscriptions() -> impl Strategy<Value = Subscription> {
    let regex =
        prop_oneof![3 => Just(None), 1 => prop::sample::select(vec!["a*", "b*", "*"]).prop_map(|r| Some(r.to_owned()))];
    (0u8..16, regex, any::<bool>()).prop_map(|(topics, regex, range)| Subscription { topics, regex, range })
}

fn steps() -> impl Strategy<Value = Step> {
    let slot = 0usize..5;
    prop_oneof![
        4 => (slot.clone(), subscriptions(), any::<bool>())
            .prop_map(|(slot, subscription, is_static)| Step::Start { slot, subscription, is_static }),
        16 => (slot.clone(), prop::bool::weighted(0.1)).prop_map(|(slot, lost)| Step::Heartbeat { slot, lost }),
        12 => slot.clone().prop_map(|slot| Step::Finish { slot }),
        2 => (slot.clone(), subscriptions()).prop_map(|(slot, subscription)| Step::Resubscribe { slot, subscription }),
        1 => slot.clone().prop_map(|slot| Step::Leave { slot }),
        1 => slot.clone().prop_map(|slot| Step::LeaveTemporarily { slot }),
        1 => slot.clone().prop_map(|slot| Step::Crash { slot }),
        1 => (slot, -2i32..9).prop_map(|(slot, epoch)| Step::Forge { slot, epoch }),
        3 => (0u64..20_000).prop_map(|millis| Step::Advance { millis }),
        2 => (0usize..4, 0usize..5).prop_map(|(topic, partitions)| Step::Topic { topic, partitions }),
        1 => any::<u64>().prop_map(|kept| Step::Reload { kept }),
    ]
}

struct Run {
    fixture: ConsumerFixture,
    clients: Vec<Option<Client>>,
    starts: usize,
}

impl Run {
    fn new() -> Self {
        let fixture = ConsumerFixture::new(&[("a1", 3), ("a2", 2), ("b1", 4)]);
        Self { fixture, clients: vec![None; 5], starts: 0 }
    }

    fn start(&mut self, slot: usize, subscription: Subscription, is_static: bool) {
        self.starts += 1;
        self.clients[slot] = Some(Client {
            member: format!("m{}-{slot}", self.starts % 10).into(),
            instance: is_static.then(|| format!("i{slot}")),
            subscription,
            epoch: 0,
            owned: TopicPartitions::new(),
            received: None,
            is_synced: false,
        });
    }

    fn next_request(client: &Client) -> HeartbeatRequest {
        let topics: Vec<_> = TOPICS
            .iter()
            .enumerate()
            .filter(|(i, _)| client.subscription.topics & (1 << i) != 0)
            .map(|(_, t)| *t)
            .collect();
        let mut next_request =
            if client.is_synced { request(&client.member, client.epoch) } else { join(&client.member, &topics) };
        next_request.member_epoch = MemberEpoch(client.epoch);
        if !client.is_synced {
            next_request.regex = Some(client.subscription.regex.clone().unwrap_or_default());
            next_request.assignor = Some(if client.subscription.range { "range" } else { "uniform" }.to_owned());
        }
        // The client omits its owned partitions while it applies an assignment.
        next_request.owned = client.received.is_none().then(|| client.owned.clone());
        match &client.instance {
            Some(instance) => as_instance(next_request, instance),
            None => next_request,
        }
    }

    fn heartbeat(&mut self, slot: usize, lost: bool) {
        let Some(client) = &mut self.clients[slot] else { return };
        let next_request = Self::next_request(client);
        let response = match self.fixture.send(&next_request) {
            Ok(heartbeat) if !lost => heartbeat.response,
            Ok(_) => {
                client.is_synced = false;
                return;
            }
            Err(error) => {
                match error.code() {
                    ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound => {
                        client.epoch = 0;
                        client.owned.clear();
                        client.received = None;
                        client.is_synced = false;
                    }
                    ErrorCode::UnreleasedInstanceId | ErrorCode::FencedInstanceId => self.clients[slot] = None,
                    other => panic!("{other:?} for {client:?}"),
                }
                return;
            }
        };
        // Only the response to a full request makes up for a lost response.
        client.is_synced |= next_request.is_full();
        client.epoch = response.member_epoch.0;
        if let Some(assignment) = response.assignment {
            // The client keeps consuming revoked partitions until it applies the assignment in a later step.
            client.received = Some(assignment);
        }
    }

    fn finish(&mut self, slot: usize) {
        let Some(client) = &mut self.clients[slot] else { return };
        if let Some(received) = client.received.take() {
            client.owned = received;
        }
    }

    fn leave(&mut self, slot: usize, member_epoch: i32) {
        let Some(client) = self.clients[slot].take() else { return };
        let next_request = request(&client.member, member_epoch);
        // The member may already have been removed.
        let _ = match &client.instance {
            Some(instance) => self.fixture.send(&as_instance(next_request, instance)),
            None if member_epoch == -2 => return,
            None => self.fixture.send(&next_request),
        };
    }

    fn forge(&mut self, slot: usize, epoch: i32) {
        let Some(client) = &self.clients[slot] else { return };
        let next_request = request(&client.member, epoch);
        // Whether or not the request is accepted, the fixture checks that no partition has two owners.
        if epoch > 0 && epoch != client.epoch {
            let _ = self.fixture.send(&next_request);
        }
    }

    /// Reloads the group from a partly compacted log, in which some overwritten records are missing.
    fn reload(&mut self, kept: u64) {
        let log = &self.fixture.log;
        let last: SortedMap<String, usize> = log.iter().map(key).zip(0..).collect();
        let is_last = |i: usize| last[&key(&log[i])] == i;
        let kept: Vec<Record> =
            (0..log.len()).filter(|i| is_last(*i) || kept >> (i % 64) & 1 == 1).map(|i| log[i].clone()).collect();
        assert_eq!(replay(&kept).state(), self.fixture.state(), "the compacted log replays to a different state");
        self.fixture.log = kept;
        self.fixture.reload();
    }

    fn take_step(&mut self, step: Step) {
        match step {
            Step::Start { slot, subscription, is_static } if self.clients[slot].is_none() => {
                self.start(slot, subscription, is_static);
            }
            Step::Start { .. } => {}
            Step::Heartbeat { slot, lost } => self.heartbeat(slot, lost),
            Step::Finish { slot } => self.finish(slot),
            Step::Resubscribe { slot, subscription } => {
                if let Some(client) = &mut self.clients[slot] {
                    client.subscription = subscription;
                    client.is_synced = false;
                }
            }
            Step::Leave { slot } => self.leave(slot, -1),
            Step::LeaveTemporarily { slot } => self.leave(slot, -2),
            Step::Crash { slot } => self.clients[slot] = None,
            Step::Forge { slot, epoch } => self.forge(slot, epoch),
            Step::Advance { millis } => {
                self.fixture.advance(millis);
            }
            Step::Topic { topic, partitions } => {
                let now = self.fixture.cluster.topics.get(TOPICS[topic]).map_or(0, |topic| topic.partitions);
                // A topic's partition count never decreases.
                if partitions == 0 || partitions > now {
                    self.fixture.change_topic(TOPICS[topic], partitions);
                }
            }
            Step::Reload { kept } => self.reload(kept),
        }
        self.check_ownership();
    }

    /// Asserts that no current member consumes a partition that it does not own.
    fn check_ownership(&self) {
        let state = self.fixture.state();
        for client in self.clients.iter().flatten() {
            let member = &client.member;
            let is_taken_over = client.instance.is_some()
                && state.static_member(&client.instance.clone().unwrap_or_default().into()) != Some(member);
            if client.epoch == 0 || !state.members().contains_key(member) || is_taken_over {
                continue;
            }
            let holds = owned_by(state, member);
            for (topic, partitions) in &client.owned {
                for partition in partitions {
                    assert!(
                        holds.contains(&(*topic, *partition)),
                        "{member} consumes {topic}-{partition} but owns {holds:?}"
                    );
                }
            }
        }
    }

    /// Lets all clients send heartbeats and apply their assignments, without faults.
    fn converge(&mut self) {
        for _ in 0..40 {
            for slot in 0..self.clients.len() {
                self.heartbeat(slot, false);
                self.finish(slot);
            }
            self.fixture.advance(5_000);
            self.check_ownership();
        }
    }

    fn check_converged(&self) {
        let state = self.fixture.state();
        let members: SortedSet<_> = self.clients.iter().flatten().map(|client| client.member.clone()).collect();
        assert_eq!(state.members().keys().cloned().collect::<SortedSet<_>>(), members);
        if members.is_empty() {
            assert!(matches!(self.fixture.group.group_state(), ConsumerGroupState::Empty | ConsumerGroupState::Dead));
            return;
        }
        assert_eq!(self.fixture.group.group_state(), ConsumerGroupState::Stable, "{}", self.fixture.render());
        for topic in state.subscribed_topics() {
            let Some(known) = self.fixture.cluster.topic(topic) else { continue };
            for partition in 0..known.partitions {
                let partition = i32::try_from(partition).expect("the index fits into an i32").into();
                assert!(state.owner(known.id, partition).is_some(), "{topic}-{partition} has no owner");
            }
        }
        for client in self.clients.iter().flatten() {
            let current = state.current(&client.member);
            assert_eq!((client.epoch, &client.owned), (current.member_epoch.0, &current.assigned));
            assert_eq!(current.member_epoch.0, state.group_epoch().0);
        }
        let named: SortedSet<TopicName> =
            self.clients.iter().flatten().flat_map(|client| self.subscription_of(client)).collect();
        let read: SortedSet<TopicName> = state.subscribed_topics().cloned().collect();
        assert!(named.is_subset(&read), "clients subscribe to {named:?}, but the group to {read:?}");
    }

    /// Returns the topics that a client subscribes to by name, and the existing topics that match its regular
    /// expression.
    fn subscription_of(&self, client: &Client) -> SortedSet<TopicName> {
        let named = (0..4).filter(|i| client.subscription.topics & (1 << i) != 0).map(|i| TopicName::from(TOPICS[i]));
        let matching = client.subscription.regex.as_ref().map(|regex| self.fixture.cluster.matching(regex));
        named.chain(matching.into_iter().flatten().flatten()).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn group_keeps_invariants_and_converges_under_random_steps(steps in prop::collection::vec(steps(), 1..150)) {
        let mut run = Run::new();
        for step in steps {
            run.take_step(step);
        }
        run.converge();
        run.check_converged();
    }
}
