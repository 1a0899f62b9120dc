//! Tests that span several modules: elections, registrations, and property tests with random event sequences.

use super::fixture::{EXPIRED, Fixture};
use super::*;
use crate::control::operations::{BalanceLeaders, Bootstrap, DeleteTopics, FenceBroker};
use metadata::image::METADATA_VERSION;
use metadata::record::LeaderRecoveryState;
use proptest::prelude::*;
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    AllocateProducerIdsRequest, CreateTopicsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest, StrBytes,
};

const MIN_2: &[(&str, &str)] = &[("min.insync.replicas", "2")];

#[test]
fn bootstrap_finalizes_metadata_version_once() {
    let mut fixture = Fixture::new(&[]);
    assert_eq!(fixture.image.features.level(METADATA_VERSION), Some(metadata::image::METADATA_VERSION_RANGE.max));
    fixture.decide(Bootstrap);
    assert!(fixture.records.is_empty());
}

#[test]
fn fencing_removes_broker_from_isrs_and_elects_next_in_sync_replica() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1, 2, 3], &[2, 3, 1]], &[]);
    fixture.fence(1);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  unfenced
    broker 3  unfenced
    orders-0  leader 2 epoch 1  isr 2,3
    orders-1  leader 2 epoch 0  isr 2,3
    ");
    assert_eq!(fixture.records.last().map(Record::name), Some("FenceBroker"), "the FenceBroker record comes last");
}

#[test]
fn last_isr_member_joins_elr_and_is_elected_when_unfenced() {
    let mut fixture = Fixture::with_brokers(&[], 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    fixture.fence(2);
    fixture.fence(1);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  fenced
    orders-0  leader none epoch 1  elr 1
    ");
    fixture.send_heartbeat(2);
    assert_eq!(fixture.partition("orders").leader, None, "broker 2 left the ISR first and may be missing records");
    fixture.send_heartbeat(1);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  unfenced
    broker 2  unfenced
    orders-0  leader 1 epoch 2  isr 1
    ");
}

#[test]
fn replica_joins_elr_when_isr_shrinks_below_min_isr() {
    let mut fixture = Fixture::with_brokers(MIN_2, 3);
    fixture.topic("orders", &[&[1, 2, 3]], &[]);
    fixture.fence(3);
    fixture.fence(2);
    fixture.fence(1);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  fenced
    broker 3  fenced
    orders-0  leader none epoch 1  elr 1,2
    ");
    fixture.send_heartbeat(2);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  unfenced
    broker 3  fenced
    orders-0  leader 2 epoch 2  isr 2  elr 1
    ");
    fixture.isr("orders", &[2]);
    fixture.send_heartbeat(3);
    fixture.isr("orders", &[2, 3]);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  unfenced
    broker 3  unfenced
    orders-0  leader 2 epoch 2  isr 2,3
    ");
}

#[test]
fn elr_is_cleared_when_min_isr_is_lowered() {
    let mut fixture = Fixture::with_brokers(MIN_2, 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    fixture.fence(2);
    assert_eq!(fixture.partition("orders").elr, [BrokerId(2)]);
    let set = |value: &str| {
        let value = Some(StrBytes::from_string(value.to_owned()));
        let config = AlterableConfig::default().with_name(StrBytes::from_static_str("min.insync.replicas"));
        let resource =
            AlterConfigsResource::default().with_resource_type(4).with_configs(vec![config.with_value(value)]);
        super::alter_configs::tests::forwarded(IncrementalAlterConfigsRequest::default().with_resources(vec![resource]))
    };
    fixture.decide(set("1"));
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  unfenced
    broker 2  fenced
    orders-0  leader 1 epoch 0  isr 1
    ");
}

#[test]
fn cluster_keeps_min_isr_of_first_controller_after_failover() {
    let mut fixture = Fixture::with_brokers(MIN_2, 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    fixture.fail_over(&[("min.insync.replicas", "1")]);
    fixture.fence(2);
    assert_eq!(fixture.partition("orders").elr, [BrokerId(2)], "min.insync.replicas is still 2");
    let value = |fixture: &Fixture| {
        let all = metadata::record::ConfigResource::Broker(None);
        fixture.image.configs.get(&all, "min.insync.replicas").map(str::to_owned)
    };
    assert_eq!(value(&fixture).as_deref(), Some("2"));
    assert_eq!(value(&Fixture::new(&[])).as_deref(), Some("1"));
}

#[test]
fn registration_removes_broker_from_elrs_in_same_batch_after_unclean_shutdown() {
    let mut fixture = Fixture::with_brokers(MIN_2, 3);
    fixture.topic("orders", &[&[1, 2, 3]], &[]);
    fixture.topic("audit", &[&[2, 1]], &[]);
    fixture.fence(3);
    fixture.fence(2);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  unfenced
    broker 2  fenced
    broker 3  fenced
    audit-0  leader 1 epoch 1  isr 1  elr 2
    orders-0  leader 1 epoch 0  isr 1  elr 2
    ");
    fixture.now = fixture.now.plus(fixture::TIMEOUT);
    fixture.register(2, 2, None);
    let names: Vec<&str> = fixture.records.iter().map(Record::name).collect();
    assert_eq!(names, ["PartitionChange", "PartitionChange", "RegisterBroker"]);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  unfenced
    broker 2  fenced
    broker 3  fenced
    audit-0  leader 1 epoch 1  isr 1  last 2
    orders-0  leader 1 epoch 0  isr 1  last 2
    ");
}

#[test]
fn broker_stays_in_elr_after_clean_shutdown() {
    let mut fixture = Fixture::with_brokers(MIN_2, 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    let epoch = fixture.epoch(2);
    fixture.restart(2, 2, Some(epoch));
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  unfenced
    broker 2  fenced
    orders-0  leader 1 epoch 0  isr 1  elr 2
    ");
    assert_eq!(fixture.records.len(), 1, "only the registration record is written");
}

#[test]
fn registration_is_unclean_with_stale_previous_broker_epoch() {
    let mut fixture = Fixture::with_brokers(MIN_2, 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    let epoch = fixture.epoch(2);
    fixture.restart(2, 2, Some(epoch));
    fixture.restart(2, 3, Some(epoch));
    assert!(fixture.partition("orders").elr.is_empty());
}

#[test]
fn registration_removes_unfenced_previous_incarnation_from_isrs() {
    let mut fixture = Fixture::with_brokers(MIN_2, 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    fixture.now = fixture.now.plus(fixture::TIMEOUT);
    fixture.register(1, 2, None);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  unfenced
    orders-0  leader 2 epoch 1  isr 2  last 1
    ");
}

#[test]
fn unclean_recovery_waits_until_all_replicas_report_log_ends() {
    let mut fixture = Fixture::with_brokers(MIN_2, 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    fixture.restart(2, 2, None);
    fixture.restart(1, 2, None);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  fenced
    orders-0  leader none epoch 1  last 1,2
    ");
    for id in [2, 1] {
        fixture.send_heartbeat(id);
        assert_eq!(fixture.partition("orders").leader, None);
        fixture.report_log_end(id, "orders", (0, 10));
    }
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  unfenced
    broker 2  unfenced
    orders-0  leader 1 epoch 2  isr 1  last 2  recovering
    ");
}

#[test]
fn unclean_recovery_discards_reports_when_controller_becomes_active_again() {
    let mut fixture = Fixture::with_brokers(&[], 2);
    fixture.topic("orders", &[&[1, 2]], &[]);
    (1..=2).for_each(|id| fixture.restart(id, 2, None));
    (1..=2).for_each(|id| drop(fixture.send_heartbeat(id)));
    fixture.report_log_end(1, "orders", (0, 10));
    fixture.control.activate(&fixture.image, fixture.now);
    fixture.report_log_end(2, "orders", (0, 20));
    assert_eq!(fixture.partition("orders").leader, None);
    fixture.report_log_end(1, "orders", (0, 10));
    assert_eq!(fixture.partition("orders").leader, Some(BrokerId(2)));
}

#[test]
fn single_replica_is_elected_as_recovering_after_crash() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.topic("orders", &[&[1]], &[]);
    fixture.restart(1, 2, None);
    assert_eq!(fixture.partition("orders").leader, None);
    fixture.send_heartbeat(1);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  unfenced
    orders-0  leader 1 epoch 2  isr 1  recovering
    ");
    fixture.isr("orders", &[1]);
    assert_eq!(fixture.partition("orders").leader_recovery_state, LeaderRecoveryState::Recovered);
}

#[test]
fn out_of_sync_replica_is_elected_when_unclean_election_is_enabled() {
    let mut fixture = Fixture::with_brokers(&[], 2);
    fixture.topic("orders", &[&[1, 2]], &[("unclean.leader.election.enable", "true")]);
    fixture.fence(2);
    fixture.fence(1);
    fixture.send_heartbeat(2);
    fixture.report_log_end(2, "orders", (0, 10));
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  unfenced
    orders-0  leader 2 epoch 2  isr 2  recovering
    ");
}

#[test]
fn elr_member_is_elected_cleanly_when_unclean_election_is_enabled() {
    let mut fixture = Fixture::with_brokers(MIN_2, 3);
    fixture.topic("orders", &[&[1, 2, 3]], &[("unclean.leader.election.enable", "true")]);
    fixture.fence(1);
    fixture.isr("orders", &[2]);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  unfenced
    broker 3  unfenced
    orders-0  leader 2 epoch 1  isr 2  elr 3
    ");
    fixture.fence(2);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  fenced
    broker 2  fenced
    broker 3  unfenced
    orders-0  leader 3 epoch 2  isr 3  elr 2
    ");
}

#[test]
fn leader_rebalance_elects_preferred_replica_after_it_rejoins_isr() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1, 2, 3], &[2, 1, 3]], &[]);
    fixture.fence(1);
    fixture.send_heartbeat(1);
    fixture.decide(BalanceLeaders);
    assert!(fixture.records.is_empty(), "broker 1 is not in the ISR yet");
    fixture.isr("orders", &[2, 3, 1]);
    fixture.decide(BalanceLeaders);
    insta::assert_snapshot!(fixture.show(), @"
    broker 1  unfenced
    broker 2  unfenced
    broker 3  unfenced
    orders-0  leader 1 epoch 2  isr 2,3,1
    orders-1  leader 2 epoch 0  isr 2,3
    ");
}

#[test]
fn producer_ids_are_allocated_in_disjoint_blocks() {
    let mut fixture = Fixture::with_brokers(&[], 2);
    let first = fixture.epoch(1);
    let second = fixture.epoch(2);
    let start = super::producer_ids::first_producer_id(&fixture.image).0;
    let mut allocate = |id: i32, epoch: i64| {
        let request = AllocateProducerIdsRequest::default().with_broker_id(id.into_wire()).with_broker_epoch(epoch);
        let response = fixture.decide(request);
        (response.error_code, response.producer_id_start.0, response.producer_id_len)
    };
    assert_eq!(allocate(1, first), (0, start, 1000));
    assert_eq!(allocate(2, second), (0, start + 1000, 1000));
    assert_eq!(allocate(1, first), (0, start + 2000, 1000));
    assert_eq!(allocate(1, second).0, ErrorCode::StaleBrokerEpoch as i16);
}

trait IntoWire {
    fn into_wire(self) -> protocol::messages::WireBrokerId;
}

impl IntoWire for i32 {
    fn into_wire(self) -> protocol::messages::WireBrokerId {
        protocol::messages::WireBrokerId(self)
    }
}

/// One random event in a cluster of five brokers.
#[derive(Clone, Debug)]
enum Step {
    Register { id: i32, start: u128, clean: bool },
    Heartbeat { id: i32, behind: bool, want_fence: bool, leave: bool },
    Fence { id: i32 },
    Unregister { id: i32 },
    Alter { topic: usize, members: Vec<i32>, stale: bool },
    Create { replication_factor: i16, partitions: i32, min_isr: i32, unclean: bool },
    Delete { topic: usize },
    Reassign { topic: usize, replicas: Vec<i32> },
    Balance,
    Wait { millis: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    let id = 1..=5_i32;
    prop_oneof![
        2 => (id.clone(), 0..4_u128, any::<bool>()).prop_map(|(id, start, clean)| Step::Register { id, start, clean }),
        8 => (id.clone(), prop::bool::weighted(0.1), prop::bool::weighted(0.1), prop::bool::weighted(0.1))
            .prop_map(|(id, behind, want_fence, leave)| Step::Heartbeat { id, behind, want_fence, leave }),
        3 => id.clone().prop_map(|id| Step::Fence { id }),
        1 => id.clone().prop_map(|id| Step::Unregister { id }),
        8 => (0..4_usize, prop::collection::vec(id, 0..4), prop::bool::weighted(0.1))
            .prop_map(|(topic, members, stale)| Step::Alter { topic, members, stale }),
        2 => (1..4_i16, 1..3_i32, 1..4_i32, prop::bool::weighted(0.2)).prop_map(
            |(replication_factor, partitions, min_isr, unclean)| {
                Step::Create { replication_factor, partitions, min_isr, unclean }
            }
        ),
        1 => (0..4_usize).prop_map(|topic| Step::Delete { topic }),
        // An empty replica list cancels the reassignment.
        3 => (0..4_usize, prop::collection::vec(1..=5_i32, 0..4))
            .prop_map(|(topic, replicas)| Step::Reassign { topic, replicas }),
        1 => Just(Step::Balance),
        2 => (0..4_000_u64).prop_map(|millis| Step::Wait { millis }),
    ]
}

impl Fixture {
    fn apply_step(&mut self, step: Step) {
        match step {
            Step::Register { id, start, clean } => {
                let previous = clean.then(|| self.epoch(id));
                self.register(id, start, previous);
            }
            Step::Heartbeat { id, behind, want_fence, leave } => {
                let mut request = self.heartbeat_request(id).with_want_fence(want_fence).with_want_shut_down(leave);
                if behind {
                    request.current_metadata_offset = request.broker_epoch - 1;
                }
                self.send(request);
            }
            Step::Fence { id } => self.fence(id),
            Step::Unregister { id } => {
                self.unregister(id);
            }
            Step::Alter { topic, members, stale } => self.try_alter_isr(topic, members, stale),
            Step::Create { replication_factor, partitions, min_isr, unclean } => {
                self.try_create_topic(replication_factor, partitions, min_isr, unclean);
            }
            Step::Delete { topic } => self.try_delete_topic(topic),
            Step::Reassign { topic, replicas } => self.try_reassign(topic, &replicas),
            Step::Balance => {
                self.decide(BalanceLeaders);
            }
            Step::Wait { millis } => {
                for effect in self.wait(millis) {
                    if let SessionEffect::Fence { broker_id, broker_epoch, .. } = effect {
                        self.decide(FenceBroker { broker_id, broker_epoch, reason: EXPIRED });
                    }
                }
            }
        }
    }

    fn nth_topic(&self, at: usize) -> Option<String> {
        self.image.topics_by_name().nth(at).map(|topic| topic.name.to_string())
    }

    fn try_alter_isr(&mut self, topic: usize, mut members: Vec<i32>, stale: bool) {
        let Some(name) = self.nth_topic(topic) else { return };
        let Some(leader) = self.partition(&name).leader else { return };
        members.push(leader.0);
        members.dedup();
        let (tp, mut proposal) = self.isr_proposal(&name, &members);
        if stale {
            proposal.new_isr_with_epochs[0].broker_epoch -= 1;
        }
        self.alter_as(leader.0, (tp, proposal));
    }

    fn try_create_topic(&mut self, replication_factor: i16, partitions: i32, min_isr: i32, unclean: bool) {
        let name = format!("topic-{}", self.image.offset());
        let min_isr = min_isr.to_string();
        let unclean = unclean.to_string();
        let configs = [("min.insync.replicas", &*min_isr), ("unclean.leader.election.enable", &*unclean)];
        let topic = protocol::messages::create_topics_request::CreatableTopic::default()
            .with_name(protocol::messages::topic_name(&name))
            .with_num_partitions(partitions)
            .with_replication_factor(replication_factor)
            .with_configs(configs.iter().map(fixture::config).collect());
        self.create(CreateTopicsRequest::default().with_topics(vec![topic]));
    }

    fn try_reassign(&mut self, topic: usize, replicas: &[i32]) {
        let Some(name) = self.nth_topic(topic) else { return };
        self.reassign(&name, (!replicas.is_empty()).then_some(replicas), true);
    }

    fn try_delete_topic(&mut self, topic: usize) {
        let Some(name) = self.nth_topic(topic) else { return };
        let request = DeleteTopicsRequest::default().with_topic_names(vec![protocol::messages::topic_name(&name)]);
        self.decide(DeleteTopics { request, version: 5 });
    }

    /// Restarts and unfences all brokers, recovers the leaderless partitions, and restores the full ISR of each topic's
    /// partition 0.
    fn heal(&mut self) {
        self.now = self.now.plus(fixture::TIMEOUT);
        for id in 1..=5 {
            self.register(id, 100, None);
            self.send_heartbeat(id);
        }
        let leaderless: Vec<_> = self.image.partitions().filter(|(_, state)| state.leader.is_none()).collect();
        let replicas = leaderless.iter().flat_map(|(tp, state)| state.replicas.iter().map(|replica| (replica.0, *tp)));
        for (id, tp) in replicas.collect::<Vec<_>>() {
            self.report_log_end_of(id, tp, (0, i64::from(id)));
        }
        let names: Vec<String> = self.image.topics_by_name().map(|topic| topic.name.to_string()).collect();
        for name in names {
            if self.partition(&name).leader.is_some() {
                let replicas: Vec<i32> = self.partition(&name).replicas.iter().map(|replica| replica.0).collect();
                let leader = self.partition(&name).leader.expect("the leader was just checked").0;
                let proposal = self.isr_proposal(&name, &replicas);
                let code = self.alter_as(leader, proposal);
                assert!(matches!(code, ErrorCode::None | ErrorCode::NewLeaderElected), "{code}");
                assert!(
                    !self.partition(&name).is_reassigning(),
                    "the reassignment completes once all replicas are in the ISR"
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    /// The fixture checks the metadata invariants after every record. Liveness is checked at the end.
    #[test]
    fn invariants_hold_and_cluster_recovers_after_random_events(steps in prop::collection::vec(step(), 1..80)) {
        let mut fixture = Fixture::with_brokers(&[], 5);
        for step in steps {
            fixture.apply_step(step);
        }
        fixture.heal();
        for (tp, state) in fixture.image.partitions() {
            prop_assert!(state.leader.is_some(), "{tp} has no leader after all brokers returned: {state:?}");
            prop_assert!(state.elr.is_empty() || tp.partition.0 > 0, "{tp}: {state:?}");
        }
    }

    #[test]
    fn decide_is_deterministic_and_has_no_side_effects(steps in prop::collection::vec(step(), 1..30)) {
        let mut fixture = Fixture::with_brokers(&[], 5);
        for step in steps {
            fixture.apply_step(step);
        }
        let request = || fixture.heartbeat_request(1).with_want_shut_down(true);
        let digest = fixture.image.digest();
        let first = fixture.control.decide(&fixture.image, &request(), fixture.now);
        prop_assert_eq!(&fixture.control.decide(&fixture.image, &request(), fixture.now), &first);
        prop_assert_eq!(fixture.image.digest(), digest);
    }
}
