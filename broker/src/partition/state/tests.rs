mod isr_changes;
mod offsets;
mod one_machine;
mod read_replica;
mod roles;

use super::*;
use crate::partition::isr::{CommittedIsr, IsrResponse};
use collections::SortedMap;
use proptest::prelude::*;
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerEpoch;
use std::fmt::Write;

const LAG_MAX: Duration = Duration::from_secs(30);

/// Each broker's epoch and whether it is active, the broker whose replica is offline, those that share a machine, and
/// the ELR.
#[derive(Clone, Debug)]
struct Cluster(SortedMap<BrokerId, (BrokerEpoch, bool)>, Option<BrokerId>, Vec<BrokerId>, Vec<BrokerId>);

impl Cluster {
    fn with_brokers(brokers: impl IntoIterator<Item = i32>) -> Self {
        Self(
            brokers.into_iter().map(|id| (BrokerId(id), (BrokerEpoch(i64::from(id) * 100), true))).collect(),
            None,
            Vec::new(),
            Vec::new(),
        )
    }
}

impl BrokerLookup for Cluster {
    fn broker_epoch(&self, broker_id: BrokerId) -> Option<BrokerEpoch> {
        self.0.get(&broker_id).map(|(broker_epoch, _)| *broker_epoch)
    }

    fn is_active(&self, broker_id: BrokerId) -> bool {
        self.0.get(&broker_id).is_some_and(|(_, active)| *active)
    }

    fn is_eligible_leader(&self, broker_id: BrokerId) -> bool {
        self.3.contains(&broker_id)
    }

    fn has_offline_replica(&self, broker_id: BrokerId) -> bool {
        self.1 == Some(broker_id)
    }

    fn must_sync(&self, mut brokers: impl Iterator<Item = BrokerId>) -> bool {
        brokers.all(|broker| self.2.contains(&broker))
    }
}

/// A replica under test. Each step changes its state and appends the effects to a trace.
#[derive(Clone)]
struct Fixture {
    state: PartitionState,
    cluster: Cluster,
    replicas: Vec<BrokerId>,
    adding_replicas: Vec<BrokerId>,
    removing_replicas: Vec<BrokerId>,
    now: MonotonicMillis,
    proposal: Option<IsrProposal>,
    trace: String,
}

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}

fn list(brokers: impl IntoIterator<Item = BrokerId>) -> String {
    brokers.into_iter().map(|id| id.to_string()).collect::<Vec<_>>().join(",")
}

/// Returns a replica on broker 1 with the given log end offset and high watermark.
fn replica(replicas: &[i32], log_end: i64, high_watermark: i64) -> Fixture {
    let state = PartitionState::new(BrokerId(1), LAG_MAX, (Offset(0), Offset(log_end)), Offset(high_watermark));
    let cluster = Cluster::with_brokers(replicas.iter().copied());
    let now = MonotonicMillis(1_000_000);
    Fixture {
        state,
        cluster,
        replicas: ids(replicas),
        adding_replicas: Vec::new(),
        removing_replicas: Vec::new(),
        now,
        proposal: None,
        trace: String::new(),
    }
}

/// Returns broker 1 as the leader in epoch 0, with an empty log and all replicas in the ISR.
fn leader_of(replicas: &[i32]) -> Fixture {
    let mut fixture = replica(replicas, 0, 0).metadata(1, 0, 0, replicas).durable(0);
    fixture.trace.clear();
    fixture
}

impl Fixture {
    fn min_isr(mut self, min_insync_replicas: usize) -> Self {
        self.state.set_min_insync_replicas(min_insync_replicas);
        self
    }

    fn at(mut self, seconds: u64) -> Self {
        self.now = MonotonicMillis(1_000_000 + seconds * 1000);
        self
    }

    fn broker(mut self, id: i32, broker_epoch: i64, active: bool) -> Self {
        self.cluster.0.insert(BrokerId(id), (BrokerEpoch(broker_epoch), active));
        self
    }

    fn metadata(mut self, leader: i32, leader_epoch: i32, partition_epoch: i32, isr: &[i32]) -> Self {
        let isr = ids(isr);
        let update = PartitionUpdate {
            leader: BrokerId::from_wire(leader),
            leader_epoch: LeaderEpoch(leader_epoch),
            partition_epoch: PartitionEpoch(partition_epoch),
            replicas: &self.replicas,
            isr: &isr,
            adding_replicas: &self.adding_replicas,
            removing_replicas: &self.removing_replicas,
        };
        match self.state.on_metadata(&update, self.now) {
            RoleTransition::StillLeader => {
                let effects = self.state.reevaluate(self.now, &self.cluster);
                self.effects(effects);
            }
            other => writeln!(self.trace, "-> {other:?}").unwrap(),
        }
        self
    }

    fn durable(mut self, leader_epoch: i32) -> Self {
        match self.state.on_epoch_durable(LeaderEpoch(leader_epoch), self.now, &self.cluster) {
            Some(effects) => self.effects(effects),
            None => writeln!(self.trace, "-> too late").unwrap(),
        }
        self
    }

    fn appended(mut self, log_end: i64) -> Self {
        let high_watermark = self.state.on_leader_append(Offset(log_end), self.now, &self.cluster);
        self.effects(ReplicaEffects { high_watermark, propose: None });
        self
    }

    fn fetched(self, follower: i32, offset: i64) -> Self {
        let broker_epoch = self.cluster.0[&BrokerId(follower)].0;
        self.fetched_as(follower, offset, broker_epoch)
    }

    fn fetched_as(mut self, follower: i32, offset: i64, broker_epoch: BrokerEpoch) -> Self {
        let fetch = fetch_of(follower, offset, broker_epoch);
        let effects = self.state.on_follower_fetch(&fetch, self.now, &self.cluster);
        self.effects(effects);
        self
    }

    fn tick(mut self) -> Self {
        let propose = self.state.maybe_shrink_isr(self.now);
        self.effects(ReplicaEffects { high_watermark: None, propose });
        let effects = self.state.reevaluate(self.now, &self.cluster);
        self.effects(effects);
        self
    }

    fn responded(mut self, response: IsrResponse) -> Self {
        let proposal = self.proposal.clone().expect("an ISR change was proposed");
        if self.state.on_isr_response(&proposal, &response, self.now) {
            writeln!(self.trace, "-> Retry").unwrap();
        }
        let effects = self.state.reevaluate(self.now, &self.cluster);
        self.effects(effects);
        self
    }

    fn committed(self, partition_epoch: i32) -> Self {
        let proposal = self.proposal.clone().expect("an ISR change was proposed");
        self.responded(response(ErrorCode::None, (proposal.leader_epoch.0, partition_epoch), proposal.isr(), 1))
    }

    /// The controller rejects a member, and bumps the partition epoch.
    fn ineligible(self) -> Self {
        let epochs = (self.state.leader_epoch().0, self.state.partition_epoch().0 + 1);
        let isr = self.state.isr();
        self.responded(response(ErrorCode::IneligibleReplica, epochs, isr, 1))
    }

    fn rejected(self, error: ErrorCode) -> Self {
        self.responded(IsrResponse::failed(error))
    }

    fn effects(&mut self, effects: ReplicaEffects) {
        if let Some(high_watermark) = effects.high_watermark {
            writeln!(self.trace, "-> high_watermark {high_watermark}").unwrap();
        }
        if let Some(proposal) = effects.propose {
            writeln!(self.trace, "-> propose {}", list(proposal.isr())).unwrap();
            self.proposal = Some(proposal);
        }
    }

    fn print(&self) -> String {
        let state = &self.state;
        let role = match state.role() {
            ReplicaRole::Follower => "follows",
            ReplicaRole::BecomingLeader(_) => "becomes leader",
            ReplicaRole::Leader(_) => "leads",
            ReplicaRole::Offline => "offline",
        };
        let mut text = format!(
            "{role}  leader_epoch {}  partition_epoch {}  high_watermark {}  log_end_offset {}",
            state.leader_epoch(),
            state.partition_epoch(),
            state.high_watermark(),
            state.log_end_offset()
        );
        if let Some(progress) = state.follower_progress() {
            write!(text, "\nisr {}  maximal {}", list(progress.isr().clone()), list(progress.maximal_isr())).unwrap();
        }
        text + "\n" + &self.trace
    }
}

/// Returns a response with the state of this leader epoch and partition epoch.
fn response(
    error: ErrorCode,
    epochs: (i32, i32),
    isr: impl IntoIterator<Item = BrokerId>,
    min_isr: usize,
) -> IsrResponse {
    let leader_epoch = LeaderEpoch(epochs.0);
    let partition_epoch = PartitionEpoch(epochs.1);
    let isr = isr.into_iter().collect();
    IsrResponse { error, committed: Some(CommittedIsr { leader_epoch, partition_epoch, isr, min_isr }) }
}

fn fetch_of(follower: i32, offset: i64, broker_epoch: BrokerEpoch) -> FollowerFetch {
    FollowerFetch {
        follower: BrokerId(follower),
        broker_epoch,
        fetch_offset: Offset(offset),
        log_start_offset: Offset(0),
        high_watermark: None,
        synced_offset: None,
    }
}

macro_rules! check {
    ($fixture:expr, @$expected:literal) => {
        insta::assert_snapshot!($fixture.print(), @$expected)
    };
}

#[test]
fn high_watermark_advances_to_lowest_log_end_offset_in_isr() {
    check!(leader_of(&[1, 2, 3]).appended(10).fetched(2, 10).fetched(3, 4).fetched(3, 10), @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 10  log_end_offset 10
    isr 1,2,3  maximal 1,2,3
    -> high_watermark 4
    -> high_watermark 10
    ");
}

#[test]
fn leader_commits_on_append_when_alone_in_isr() {
    check!(leader_of(&[1]).appended(3), @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 3  log_end_offset 3
    isr 1  maximal 1
    -> high_watermark 3
    ");
}

#[test]
fn high_watermark_does_not_advance_when_under_min_isr() {
    // The ISR has one of two required replicas: acks=1 still appends, but the high watermark does not advance
    // (KAFKA-15583).
    let fixture = replica(&[1, 2, 3], 0, 0).min_isr(2).metadata(1, 0, 0, &[1]).durable(0).appended(5);
    check!(fixture, @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 0  log_end_offset 5
    isr 1  maximal 1
    -> Elected { leader_epoch: LeaderEpoch(0), start: Offset(0) }
    ");
}

#[test]
fn effective_min_isr_is_capped_at_replica_count() {
    check!(leader_of(&[1]).min_isr(2).appended(5), @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 5  log_end_offset 5
    isr 1  maximal 1
    -> high_watermark 5
    ");
}

#[test]
fn leader_shrinks_isr_when_follower_lags() {
    let fixture = leader_of(&[1, 2, 3]).appended(10).fetched(2, 10).fetched(3, 4).at(31).fetched(2, 10).tick();
    check!(fixture.clone(), @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 4  log_end_offset 10
    isr 1,2,3  maximal 1,2,3
    -> high_watermark 4
    -> propose 1,2
    ");
    check!(fixture.committed(1).metadata(1, 0, 1, &[1, 2]), @"
    leads  leader_epoch 0  partition_epoch 1  high_watermark 10  log_end_offset 10
    isr 1,2  maximal 1,2
    -> high_watermark 4
    -> propose 1,2
    -> high_watermark 10
    ");
}

#[test]
fn isr_response_brings_increase_of_min_isr_that_it_has_overtaken() {
    let shrinking = leader_of(&[1, 2]).appended(5).at(31).tick();
    let expanding = replica(&[1, 2, 3], 0, 0).min_isr(2).metadata(1, 0, 0, &[1]).durable(0).appended(5).fetched(2, 5);
    for (fixture, isr) in [(shrinking, &[1][..]), (expanding, &[1, 2])] {
        let with_min_isr = |min_isr| fixture.clone().responded(response(ErrorCode::None, (0, 1), ids(isr), min_isr));
        assert_eq!(with_min_isr(isr.len()).state.high_watermark(), Offset(5));
        let raised = with_min_isr(isr.len() + 1).metadata(1, 0, 0, &[1]).tick();
        assert_eq!(raised.state.high_watermark(), Offset(0), "the controller has an ELR");
        assert_eq!(raised.metadata(1, 0, 2, isr).state.high_watermark(), Offset(5), "it was lowered again");
    }
}

#[test]
fn idle_follower_stays_in_isr_when_at_log_end() {
    check!(leader_of(&[1, 2]).appended(10).fetched(2, 10).at(3600).tick(), @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 10  log_end_offset 10
    isr 1,2  maximal 1,2
    -> high_watermark 10
    ");
}

#[test]
fn follower_stays_in_isr_when_keeping_up_with_continuous_appends() {
    // The follower never reaches the log end, but each fetch reaches the log end offset of the previous fetch.
    let mut fixture = leader_of(&[1, 2]).appended(10).fetched(2, 0);
    for round in 1..40 {
        fixture = fixture.at(round).appended(10 + round as i64 * 10).fetched(2, round as i64 * 10);
    }
    fixture.trace.clear();
    check!(fixture.tick(), @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 390  log_end_offset 400
    isr 1,2  maximal 1,2
    ");
}

#[test]
fn follower_rejoins_isr_only_after_reaching_epoch_start_offset() {
    // The new leader has 10 records and a high watermark of 4, but all 10 may be committed (KAFKA-7128).
    let fixture = replica(&[1, 2], 10, 4).metadata(1, 1, 1, &[1]).min_isr(2).durable(1);
    check!(fixture.clone().fetched(2, 4).fetched(2, 9), @"
    leads  leader_epoch 1  partition_epoch 1  high_watermark 4  log_end_offset 10
    isr 1  maximal 1
    -> Elected { leader_epoch: LeaderEpoch(1), start: Offset(10) }
    ");
    check!(fixture.fetched(2, 10), @"
    leads  leader_epoch 1  partition_epoch 1  high_watermark 4  log_end_offset 10
    isr 1  maximal 1,2
    -> Elected { leader_epoch: LeaderEpoch(1), start: Offset(10) }
    -> propose 1,2
    ");
}

#[test]
fn removed_follower_rejoins_isr_only_after_fetching_again() {
    // The ISR is below the minimum size, so the high watermark stays at the follower's last offset.
    let stalled = leader_of(&[1, 2]).min_isr(2).fetched(2, 0).appended(5).at(31).tick();
    let stalled = stalled.metadata(1, 0, 1, &[1]);
    check!(stalled.clone(), @"
    leads  leader_epoch 0  partition_epoch 1  high_watermark 0  log_end_offset 5
    isr 1  maximal 1
    -> propose 1
    ");
    check!(stalled.at(40).fetched(2, 0), @"
    leads  leader_epoch 0  partition_epoch 1  high_watermark 0  log_end_offset 5
    isr 1  maximal 1,2
    -> propose 1
    -> propose 1,2
    ");
}

#[test]
fn maximal_isr_includes_joining_and_leaving_replicas_while_in_flight() {
    let joining = replica(&[1, 2], 0, 0).metadata(1, 0, 0, &[1]).durable(0).fetched(2, 0).appended(5);
    check!(joining, @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 0  log_end_offset 5
    isr 1  maximal 1,2
    -> Elected { leader_epoch: LeaderEpoch(0), start: Offset(0) }
    -> propose 1,2
    ");
    let leaving = leader_of(&[1, 2]).appended(5).at(31).tick().appended(6);
    check!(leaving, @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 0  log_end_offset 6
    isr 1,2  maximal 1,2
    -> propose 1
    ");
}

#[test]
fn proposal_stays_in_flight_after_ambiguous_error() {
    let ambiguous = [ErrorCode::FencedLeaderEpoch, ErrorCode::InvalidUpdateVersion, ErrorCode::UnknownTopicId];
    for error in ambiguous.into_iter().chain([ErrorCode::NewLeaderElected, ErrorCode::IneligibleReplica]) {
        let fixture = leader_of(&[1, 2]).appended(5).at(31).tick().rejected(error);
        assert!(fixture.state.follower_progress().unwrap().is_in_flight(), "{error}");
        let fixture = fixture.metadata(1, 0, 1, &[1]);
        assert!(!fixture.state.follower_progress().unwrap().is_in_flight(), "{error}");
        assert_eq!(fixture.state.high_watermark(), Offset(5));
    }
    let fixture = leader_of(&[1, 2]).appended(5).at(31).tick().rejected(ErrorCode::NotController);
    check!(fixture, @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 0  log_end_offset 5
    isr 1,2  maximal 1,2
    -> propose 1
    -> Retry
    ");
}

#[test]
fn next_proposal_survives_when_metadata_arrives_after_response() {
    let fixture = leader_of(&[1, 2, 3]).metadata(1, 0, 1, &[1, 2]).appended(5).fetched(2, 5).fetched(3, 5).committed(2);
    let fixture = fixture.appended(8).at(31).fetched(2, 8).tick();
    // The metadata for partition epoch 2 arrives while a proposal based on it is removing broker 3.
    check!(fixture.metadata(1, 0, 2, &[1, 2, 3]), @"
    leads  leader_epoch 0  partition_epoch 2  high_watermark 5  log_end_offset 8
    isr 1,2,3  maximal 1,2,3
    -> high_watermark 5
    -> propose 1,2,3
    -> propose 1,2
    ");
}

#[test]
fn isr_response_is_ignored_when_metadata_is_newer() {
    let fixture = leader_of(&[1, 2]).appended(5).at(31).tick().metadata(1, 0, 2, &[1, 2]).committed(1);
    check!(fixture, @"
    leads  leader_epoch 0  partition_epoch 2  high_watermark 0  log_end_offset 5
    isr 1,2  maximal 1,2
    -> propose 1
    ");
}

#[test]
fn follower_joins_isr_only_when_unfenced_with_current_broker_epoch() {
    let leads = || replica(&[1, 2], 0, 0).metadata(1, 0, 0, &[1]).durable(0);
    let proposes = |fixture: Fixture| fixture.proposal.is_some();
    assert!(proposes(leads().fetched(2, 0)));
    assert!(!proposes(leads().broker(2, 200, false).fetched(2, 0)), "fenced");
    assert!(!proposes(leads().fetched_as(2, 0, BrokerEpoch(201))), "the metadata is stale");
    assert!(!proposes(leads().fetched_as(2, 0, BrokerEpoch::UNKNOWN)), "old request version");
}

#[test]
fn high_watermark_waits_for_joining_follower_only_while_caught_up() {
    let fixture = replica(&[1, 2], 0, 0).metadata(1, 0, 0, &[1]).durable(0).broker(2, 200, false);
    let fixture = fixture.fetched(2, 0).broker(2, 200, true).appended(5);
    check!(fixture.clone(), @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 0  log_end_offset 5
    isr 1  maximal 1
    -> Elected { leader_epoch: LeaderEpoch(0), start: Offset(0) }
    ");
    check!(fixture.at(31).tick(), @"
    leads  leader_epoch 0  partition_epoch 0  high_watermark 5  log_end_offset 5
    isr 1  maximal 1
    -> Elected { leader_epoch: LeaderEpoch(0), start: Offset(0) }
    -> high_watermark 5
    ");
}

#[test]
fn high_watermark_waits_for_restarted_follower_unless_it_has_lost_records() {
    let stopped = leader_of(&[1, 2]).appended(5).fetched(2, 5).broker(2, 200, false).metadata(1, 0, 1, &[1]);
    let restarted = stopped.appended(6).at(2).broker(2, 201, true);
    assert_eq!(restarted.clone().fetched(2, 5).appended(7).state.high_watermark(), Offset(6));

    let copying = restarted.fetched(2, 0).fetched(2, 3).appended(7);
    assert_eq!(copying.state.high_watermark(), Offset(7));
    assert!(copying.proposal.is_none());
    assert!(copying.fetched(2, 7).proposal.is_some());
}

#[test]
fn follower_progress_resets_when_same_leader_gets_new_epoch() {
    let fixture = leader_of(&[1, 2]).appended(5).fetched(2, 5).metadata(1, 1, 1, &[1, 2]).durable(1).appended(6);
    check!(fixture, @"
    leads  leader_epoch 1  partition_epoch 1  high_watermark 5  log_end_offset 6
    isr 1,2  maximal 1,2
    -> high_watermark 5
    -> Elected { leader_epoch: LeaderEpoch(1), start: Offset(5) }
    ");
}

#[test]
fn replica_ignores_stale_metadata_and_late_epoch_fsync() {
    let fixture = replica(&[1, 2], 5, 5).metadata(1, 3, 7, &[1, 2]).metadata(2, 4, 8, &[2]).durable(3);
    check!(fixture.metadata(1, 3, 7, &[1, 2]), @"
    follows  leader_epoch 4  partition_epoch 8  high_watermark 5  log_end_offset 5
    -> Elected { leader_epoch: LeaderEpoch(3), start: Offset(5) }
    -> Follows { new_epoch: true, leader: Some(BrokerId(2)) }
    -> too late
    -> Ignored
    ");
}

#[test]
fn produce_checks_run_in_kafka_order() {
    let follower = replica(&[1, 2], 0, 0).min_isr(2).metadata(2, 0, 0, &[2]);
    let becoming = replica(&[1, 2], 0, 0).min_isr(2).metadata(1, 0, 0, &[1]);
    let alone = becoming.clone().durable(0);
    let code = |fixture: &Fixture, acks_all| fixture.state.check_append(acks_all).map_err(AppendRejection::error_code);
    assert_eq!(code(&follower, true), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(code(&becoming, false), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(code(&alone, true), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(code(&alone, false), Ok(LeaderEpoch(0)));
    let mut broken = alone;
    broken.state.go_offline();
    assert_eq!(code(&broken, false), Err(ErrorCode::KafkaStorageError));
}

#[test]
fn fetch_checks_run_in_kafka_order() {
    // Leader epoch 3; the log spans offsets 2 to 10, and the high watermark is 8.
    let mut fixture = replica(&[1, 2, 3], 10, 8).metadata(1, 3, 7, &[1, 2, 3]).durable(3);
    fixture.state.on_log_start(Offset(2));
    let plan = |epoch: Option<i32>, follower: i32, broker_epoch: i64, offset: i64, last: Option<i32>| {
        let position = FetchPosition {
            current_leader_epoch: epoch.map(LeaderEpoch),
            fetch_offset: Offset(offset),
            last_fetched_epoch: last.map(LeaderEpoch),
        };
        let reader = FetchOrigin::Follower(fetch_of(follower, offset, BrokerEpoch(broker_epoch)));
        // Epoch 1 ends at offset 4 and epoch 2 at offset 10. Epoch 0 is unknown.
        let epoch_end = |requested: LeaderEpoch| match requested.0 {
            0 => None,
            1 => Some(EpochEnd { leader_epoch: LeaderEpoch(1), end_offset: Offset(4) }),
            _ => Some(EpochEnd { leader_epoch: LeaderEpoch(2), end_offset: Offset(10) }),
        };
        let plan = fixture.state.plan_fetch(
            fixture.state.local_start_offset(),
            &position,
            &reader,
            Offset(8),
            epoch_end,
            &fixture.cluster,
        );
        plan.map_err(FetchRejection::error_code)
    };
    use ErrorCode as Code;
    assert_eq!(plan(Some(2), 9, 0, 0, None), Err(Code::FencedLeaderEpoch), "the epoch is checked first");
    assert_eq!(plan(Some(4), 9, 0, 0, None), Err(Code::UnknownLeaderEpoch));
    assert_eq!(plan(Some(3), 9, 900, 0, None), Err(Code::UnknownLeaderEpoch), "unknown replica");
    assert_eq!(plan(None, 9, 900, 0, None), Err(Code::NotLeaderOrFollower), "unknown replica, old request version");
    assert_eq!(plan(Some(3), 2, 199, 0, None), Err(Code::NotLeaderOrFollower), "stale broker epoch");
    assert_eq!(plan(Some(3), 2, 200, 1, Some(7)), Err(Code::OffsetOutOfRange), "below the log start, diverging");
    assert_eq!(plan(Some(3), 2, 200, 5, Some(0)), Err(Code::OffsetOutOfRange), "epoch without an end offset");
    let diverges = |epoch, offset| {
        Ok(FetchPlan::Diverges(EpochEnd { leader_epoch: LeaderEpoch(epoch), end_offset: Offset(offset) }))
    };
    assert_eq!(plan(Some(3), 2, 200, 5, Some(1)), diverges(1, 4), "past the end of the epoch");
    assert_eq!(plan(Some(3), 2, 200, 5, Some(3)), diverges(2, 10), "epoch unknown to the leader");
    assert_eq!(plan(Some(3), 2, 200, 11, None), Err(Code::OffsetOutOfRange), "past the log end");
    assert_eq!(plan(Some(3), 2, 200, 10, Some(2)), Ok(FetchPlan::Read { max_offset: Offset(10) }));
}

#[test]
fn consumer_fetch_stops_at_high_watermark_on_leader_and_follower() {
    let leader = replica(&[1, 2], 10, 8).metadata(1, 3, 7, &[1, 2]).durable(3);
    let follower = replica(&[1, 2], 10, 8).metadata(2, 3, 7, &[1, 2]);
    let plan = |fixture: &Fixture, isolation, leader_only, offset| {
        let position =
            FetchPosition { current_leader_epoch: None, fetch_offset: Offset(offset), last_fetched_epoch: None };
        let reader = FetchOrigin::Consumer { isolation, leader_only };
        let plan = fixture.state.plan_fetch(
            fixture.state.local_start_offset(),
            &position,
            &reader,
            Offset(6),
            |_| None,
            &fixture.cluster,
        );
        plan.map_err(FetchRejection::error_code)
    };
    use IsolationLevel::{ReadCommitted, ReadUncommitted};
    let max_offset = |offset| Ok(FetchPlan::Read { max_offset: Offset(offset) });
    assert_eq!(plan(&leader, ReadUncommitted, true, 3), max_offset(8));
    assert_eq!(plan(&leader, ReadCommitted, true, 3), max_offset(6));
    assert_eq!(plan(&leader, ReadUncommitted, true, 9), max_offset(8), "a new leader's high watermark may lag");
    assert_eq!(plan(&leader, ReadUncommitted, true, 11), Err(ErrorCode::OffsetOutOfRange));
    assert_eq!(plan(&follower, ReadUncommitted, true, 3), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(plan(&follower, ReadUncommitted, false, 3), max_offset(8));
    assert_eq!(plan(&follower, ReadUncommitted, false, 10), max_offset(8), "the follower's high watermark lags");
    assert_eq!(plan(&follower, ReadUncommitted, false, 11), Err(ErrorCode::OffsetNotAvailable));
}

#[test]
fn follower_caps_high_watermark_at_log_end_offset() {
    let mut fixture = replica(&[1, 2], 5, 3).metadata(2, 0, 0, &[1, 2]);
    assert_eq!(fixture.state.on_follower_append(Offset(8), Offset(20)), Some(Offset(8)));
    assert_eq!(fixture.state.on_follower_append(Offset(9), Offset(4)), None, "a new leader's high watermark lags");
    assert_eq!(fixture.state.high_watermark(), Offset(8));
    fixture.state.on_truncated(Offset(0), Offset(6));
    assert_eq!((fixture.state.high_watermark(), fixture.state.log_end_offset()), (Offset(6), Offset(6)));
    fixture.state.on_restarted_at(Offset(100));
    assert_eq!((fixture.state.high_watermark(), fixture.state.local_start_offset()), (Offset(100), Offset(100)));
}

#[test]
fn initial_high_watermark_clamps_checkpoint_to_log_range() {
    assert_eq!(initial_high_watermark(Offset(50), Offset(10), Offset(40)), Offset(40));
    assert_eq!(initial_high_watermark(Offset(5), Offset(10), Offset(40)), Offset(10));
    assert_eq!(initial_high_watermark(Offset(20), Offset(10), Offset(40)), Offset(20));
}

/// An event for the leader of replicas 1, 2 and 3.
#[derive(Clone, Debug)]
enum Step {
    Append(i64),
    /// A follower replicates up to the given number of records, then fetches from its new log end offset.
    Fetch(usize, i64),
    Tick,
    Wait(u64),
    /// The controller processes the oldest pending proposal, or the request is lost.
    Decide(bool),
    /// The leader receives the oldest pending response, or a timeout if it is lost.
    Respond(bool),
    /// The leader receives the controller's latest metadata.
    Metadata,
    /// The controller processes a copy of any earlier request.
    LateCopy(usize),
    Fence(usize),
    Register(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (1i64..4).prop_map(Step::Append),
        6 => (0usize..2, 0i64..8).prop_map(|(follower, records)| Step::Fetch(follower, records)),
        2 => Just(Step::Tick),
        2 => (1u64..40).prop_map(Step::Wait),
        3 => prop::bool::weighted(0.8).prop_map(Step::Decide),
        3 => prop::bool::weighted(0.7).prop_map(Step::Respond),
        2 => Just(Step::Metadata),
        2 => (0usize..8).prop_map(Step::LateCopy),
        1 => (0usize..2).prop_map(Step::Fence),
        1 => (0usize..2).prop_map(Step::Register),
    ]
}

/// A model of the controller's state for this partition, and of the followers' actual logs.
struct Model {
    fixture: Fixture,
    isr: SortedSet<BrokerId>,
    partition_epoch: PartitionEpoch,
    /// Proposals in flight to the controller, and responses in flight to the leader.
    sent: Vec<IsrProposal>,
    responses: Vec<(IsrProposal, IsrResponse)>,
    copies: Vec<IsrProposal>,
    log_ends: [i64; 2],
    registrations: SortedMap<BrokerId, (BrokerEpoch, bool)>,
    highest: Offset,
}

const FOLLOWERS: [BrokerId; 2] = [BrokerId(2), BrokerId(3)];

impl Model {
    fn new(min_isr: usize) -> Self {
        let fixture = leader_of(&[1, 2, 3]).min_isr(min_isr);
        let registrations = fixture.cluster.0.clone();
        let isr = ids(&[1, 2, 3]).into_iter().collect();
        Self {
            fixture,
            isr,
            partition_epoch: PartitionEpoch(0),
            sent: vec![],
            responses: vec![],
            copies: vec![],
            log_ends: [0; 2],
            registrations,
            highest: Offset(0),
        }
    }

    fn apply(&mut self, step: &Step) {
        let fixture = &mut self.fixture;
        fixture.proposal = None;
        match step {
            Step::Append(records) => {
                let end = fixture.state.log_end_offset().plus(*records);
                *fixture = fixture.clone().appended(end.0);
            }
            Step::Fetch(follower, records) => {
                let id = FOLLOWERS[*follower];
                let end = &mut self.log_ends[*follower];
                *end = (*end + records).min(fixture.state.log_end_offset().0);
                *fixture = fixture.clone().fetched_as(id.0, *end, self.registrations[&id].0);
            }
            Step::Tick => *fixture = fixture.clone().tick(),
            Step::Wait(seconds) => fixture.now = fixture.now.plus(seconds * 1000),
            Step::Decide(_)
            | Step::LateCopy(_)
            | Step::Respond(_)
            | Step::Metadata
            | Step::Fence(_)
            | Step::Register(_) => {
                self.apply_controller_step(step);
            }
        }
        self.sent.extend(self.fixture.proposal.take());
    }

    fn apply_controller_step(&mut self, step: &Step) {
        match step {
            Step::Decide(arrives) if !self.sent.is_empty() => {
                let proposal = self.sent.remove(0);
                self.copies.push(proposal.clone());
                let response =
                    if *arrives { self.decide(&proposal) } else { IsrResponse::failed(ErrorCode::NetworkException) };
                self.responses.push((proposal, response));
            }
            Step::Respond(arrives) if !self.responses.is_empty() => {
                let (proposal, response) = self.responses.remove(0);
                let response = if *arrives { response } else { IsrResponse::failed(ErrorCode::RequestTimedOut) };
                let now = self.fixture.now;
                if self.fixture.state.on_isr_response(&proposal, &response, now) {
                    self.sent.push(proposal);
                }
                let effects = self.fixture.state.reevaluate(now, &self.fixture.cluster);
                self.fixture.effects(effects);
            }
            Step::LateCopy(nth) if !self.copies.is_empty() => {
                self.decide(&self.copies[nth % self.copies.len()].clone());
            }
            Step::Metadata => {
                self.fixture.cluster.0 = self.registrations.clone();
                let isr: Vec<i32> = self.isr.iter().map(|id| id.0).collect();
                self.fixture = self.fixture.clone().metadata(1, 0, self.partition_epoch.0, &isr);
            }
            Step::Fence(follower) | Step::Register(follower) => {
                let id = FOLLOWERS[*follower];
                let registration = self.registrations.get_mut(&id).expect("every follower is registered");
                registration.1 = matches!(step, Step::Register(_));
                if matches!(step, Step::Register(_)) {
                    // An unclean restart: the new incarnation has lost half of its log.
                    registration.0.0 += 1;
                    self.log_ends[*follower] /= 2;
                }
                if self.isr.remove(&id) {
                    self.partition_epoch = self.partition_epoch.next();
                }
            }
            _ => {}
        }
    }

    /// Processes a proposal as the controller does (`ReplicationControlManager.validateAlterPartitionData`).
    fn decide(&mut self, proposal: &IsrProposal) -> IsrResponse {
        let eligible = |(id, broker_epoch): &(BrokerId, BrokerEpoch)| {
            let (registered, active) = self.registrations[id];
            active && (*broker_epoch == BrokerEpoch::UNKNOWN || *broker_epoch == registered)
        };
        let error = if proposal.partition_epoch < self.partition_epoch {
            ErrorCode::InvalidUpdateVersion
        } else if !proposal.members.iter().all(eligible) {
            self.partition_epoch = self.partition_epoch.next();
            ErrorCode::IneligibleReplica
        } else {
            self.partition_epoch.0 += i32::from(self.isr != proposal.isr());
            self.isr = proposal.isr();
            ErrorCode::None
        };
        response(error, (0, self.partition_epoch.0), self.isr.clone(), 1)
    }

    fn check(&mut self) -> Result<(), TestCaseError> {
        let state = &self.fixture.state;
        let high_watermark = state.high_watermark();
        let progress = state.follower_progress().expect("broker 1 is always the leader");
        prop_assert!(high_watermark >= self.highest, "high watermark regressed to {high_watermark}");
        prop_assert!(high_watermark <= state.log_end_offset());
        let has_min_isr = progress.isr().len() >= state.effective_min_isr();
        let maximal = progress.maximal_isr();
        if has_min_isr && !self.isr.is_subset(&maximal) {
            prop_assert!(false, "the controller's ISR {:?} is not a subset of {maximal:?}", self.isr);
        }
        if high_watermark > self.highest {
            prop_assert!(has_min_isr, "high watermark advanced to {high_watermark} with ISR {:?}", progress.isr());
        }
        self.highest = high_watermark;
        for (id, log_end) in FOLLOWERS.iter().zip(self.log_ends) {
            // Every replica that the controller could elect has all committed records.
            prop_assert!(
                !self.isr.contains(id) || Offset(log_end) >= high_watermark,
                "broker {id} ends at {log_end}, below the high watermark {high_watermark}"
            );
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    /// In any order of events, the high watermark never decreases, never advances while the ISR is below the minimum
    /// size, and never passes the log of a member of the controller's ISR. The maximal ISR contains the controller's
    /// ISR.
    #[test]
    fn isr_members_have_all_committed_records_in_any_event_order(
        min_isr in 1usize..3,
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let mut model = Model::new(min_isr);
        for step in &steps {
            model.apply(step);
            model.check()?;
        }
    }
}
