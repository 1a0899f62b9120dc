//! Tries every history of a partition with three replicas, up to a few leader epochs and records.
//!
//! The brokers are a model. They append, fetch, truncate and commit as in Kafka, and at any time one can be fenced,
//! crash with any prefix of its log, or lose its log. The ISR, the ELR, the LastKnownELR and all elections come from the
//! controller's code.

use super::super::candidates::{Candidate, LogCondition, choose_balanced};
use crate::control::fixture::Fixture;
use crate::control::partitions::{ChangeBuilder, Election};
use collections::{SortedMap, SortedSet};
use metadata::config::{ElectionConfig, RecoveryStrategy};
use metadata::image::PartitionImage;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::internal::LogExtent;

const REPLICAS: usize = 3;
/// The number of leaders that may append. Any number of others can lead between them and after them.
const WRITERS_MAX: u8 = 3;
/// The number of records in a log.
const LENGTH_MAX: u8 = 2;

/// The leader epochs of a log's records, which count from 1, as digits in base 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Log(u8);

impl Log {
    const EMPTY: Self = Self(0);

    fn len(self) -> u8 {
        u8::from(self.0 >= 1) + u8::from(self.0 >= 4)
    }

    fn appended(self, epoch: u8) -> Self {
        Self(self.0 * 4 + epoch)
    }

    fn prefix(self, len: u8) -> Self {
        Self(self.0 >> (2 * self.len().saturating_sub(len)))
    }

    fn common_prefix(self, other: Self) -> Self {
        let mut len = LENGTH_MAX;
        while self.prefix(len) != other.prefix(len) {
            len -= 1;
        }
        self.prefix(len)
    }

    /// The high watermark is 0, as if it had never been checkpointed.
    fn extent(self) -> LogExtent {
        let mut extent = LogExtent { end: Offset(self.len().into()), ..LogExtent::default() };
        for offset in 0..self.len() {
            let epoch = LeaderEpoch((self.prefix(offset + 1).0 % 4).into());
            if extent.last_epoch != Some(epoch) {
                extent.epochs.push((epoch, Offset(offset.into())));
            }
            extent.last_epoch = Some(epoch);
        }
        extent
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    InSync,
    Eligible,
    LastKnown,
    Outside,
}

#[derive(Clone, Copy, Debug)]
struct Replica {
    role: Role,
    log: Log,
    /// Whether it has lost its log since the partition last had a leader.
    has_lost_log: bool,
}

impl Replica {
    fn is_in_isr(&self) -> bool {
        matches!(self.role, Role::Leader | Role::InSync)
    }

    fn is_member(&self) -> bool {
        self.role != Role::Outside
    }

    fn code(&self) -> u8 {
        ((self.role as u8) << 5) | (self.log.0 << 1) | u8::from(self.has_lost_log)
    }
}

#[derive(Clone, Copy, Debug)]
struct State {
    replicas: [Replica; REPLICAS],
    committed: Log,
    /// The number of leaders that have appended, which is the epoch of the latest record.
    writers: u8,
    /// Whether the current leader is the last of them.
    has_leader_written: bool,
}

impl State {
    /// Returns a number that is the same for states that differ only in the order of their replicas.
    fn code(&self) -> u32 {
        let mut replicas = [self.replicas[0].code(), self.replicas[1].code(), self.replicas[2].code()];
        replicas.sort_unstable();
        let rest = (self.committed.0 << 3) | (self.writers << 1) | u8::from(self.has_leader_written);
        u32::from_be_bytes([rest, replicas[0], replicas[1], replicas[2]])
    }

    fn with_log(mut self, at: usize, log: Log) -> Self {
        self.replicas[at].log = log;
        self
    }
}

/// What the controller does about one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Join,
    Fence,
    Crash,
    Elect,
    Recover,
}

struct Explorer {
    min_isr: usize,
    template: PartitionImage,
    /// The controller's decisions depend only on the roles, so each is computed once.
    decisions: Vec<Option<[Role; REPLICAS]>>,
    /// The [`State::code`] of each state that was found.
    seen: SortedSet<u32>,
    pending: Vec<State>,
    /// How many recoveries have met each situation that the test is about.
    reached: SortedMap<&'static str, usize>,
}

impl Explorer {
    fn visit(&mut self, state: State) {
        if self.seen.insert(state.code()) {
            self.pending.push(state);
        }
    }

    /// Returns the roles after a decision of the controller. Only `at` or the present leader may lead. So the model,
    /// unlike a cluster, can have an ISR without a leader, and then tries each of its replicas.
    fn decide(&self, roles: [Role; REPLICAS], change: Change, at: usize) -> [Role; REPLICAS] {
        let ids = [0, 1, 2].map(BrokerId);
        let with =
            |wanted: &[Role]| Vec::from_iter(ids.into_iter().filter(|id| wanted.contains(&roles[id.0 as usize])));
        let before = PartitionImage {
            replicas: ids.to_vec(),
            leader: with(&[Role::Leader]).pop(),
            isr: with(&[Role::Leader, Role::InSync]),
            elr: with(&[Role::Eligible]),
            last_known_elr: with(&[Role::LastKnown]),
            ..self.template.clone()
        };
        let config = ElectionConfig {
            min_insync_replicas: self.min_isr,
            unclean_recovery_strategy: RecoveryStrategy::Balanced,
            compares_logs: true,
        };
        let acceptable = |id| match change {
            Change::Elect | Change::Recover => id == ids[at],
            Change::Join | Change::Fence | Change::Crash => id != ids[at] && Some(id) == before.leader,
        };
        let image = metadata::image::Image::default();
        let mut builder = ChangeBuilder::new(&image, &before, config, &acceptable);
        match change {
            Change::Join => builder.isr.push(ids[at]),
            Change::Fence | Change::Crash => builder.isr.retain(|id| *id != ids[at]),
            Change::Elect => {}
            Change::Recover => builder.election = Election::Recovery(ids[at]),
        }
        builder.unclean = (change == Change::Crash).then_some(ids[at]);
        builder.has_compared_members = change == Change::Recover;
        let after = builder.build();
        let new_roles = ids.map(|id| match id {
            _ if after.leader == Some(id) => Role::Leader,
            _ if after.isr.contains(&id) => Role::InSync,
            _ if after.elr.contains(&id) => Role::Eligible,
            _ if after.last_known_elr.contains(&id) => Role::LastKnown,
            _ => Role::Outside,
        });

        // The promise is about the members, so the controller must not keep it by forgetting one.
        if after.isr.len() < self.min_isr {
            let is_forgotten = |at: usize| roles[at] != Role::Outside && new_roles[at] == Role::Outside;
            assert!(!(0..REPLICAS).any(is_forgotten), "{change:?} of {at} turns {roles:?} into {new_roles:?}");
        }
        new_roles
    }

    fn changed(&mut self, mut state: State, change: Change, at: usize) -> State {
        let [first, second, third] = state.replicas;
        let roles_index = (first.role as usize * 5 + second.role as usize) * 5 + third.role as usize;
        let index = (roles_index * 5 + change as usize) * REPLICAS + at;
        let roles =
            self.decisions[index].unwrap_or_else(|| self.decide([first.role, second.role, third.role], change, at));
        self.decisions[index] = Some(roles);

        let has_leader = roles.contains(&Role::Leader);
        for (replica, role) in state.replicas.iter_mut().zip(roles) {
            if (replica.role == Role::Leader) != (role == Role::Leader) {
                state.has_leader_written = false;
            }
            replica.role = role;
            replica.has_lost_log &= !has_leader && role != Role::Outside;
        }
        state
    }

    fn replicate(&mut self, state: State, leader: usize) {
        let leader_log = state.replicas[leader].log;
        assert_eq!(leader_log.common_prefix(state.committed), state.committed, "incomplete leader in {state:?}");

        let epoch = state.writers + u8::from(!state.has_leader_written);
        if leader_log.len() < LENGTH_MAX && epoch <= WRITERS_MAX {
            let appended = state.with_log(leader, leader_log.appended(epoch));
            self.visit(State { writers: epoch, has_leader_written: true, ..appended });
        }

        let mut replicated = leader_log;
        let mut isr_size = 0;
        for (at, replica) in state.replicas.into_iter().enumerate() {
            let common = replica.log.common_prefix(leader_log);
            let has_diverged = common != replica.log;
            let after_fetch = if has_diverged { common } else { leader_log.prefix(common.len() + 1) };
            self.visit(state.with_log(at, after_fetch));
            if replica.is_in_isr() {
                isr_size += 1;
                replicated = replicated.common_prefix(common);
            } else if !has_diverged && common.len() >= state.committed.len() {
                let joined = self.changed(state, Change::Join, at);
                self.visit(joined);
            }
        }
        if isr_size >= self.min_isr && replicated.len() > state.committed.len() {
            self.visit(State { committed: replicated, ..state });
        }
    }

    fn fail_or_elect(&mut self, state: State, at: usize) {
        let replica = state.replicas[at];
        if replica.is_in_isr() {
            let fenced = self.changed(state, Change::Fence, at);
            self.visit(fenced);
        }
        if matches!(replica.role, Role::InSync | Role::Eligible) {
            let elected = self.changed(state, Change::Elect, at);
            self.visit(elected);
        }

        let crashed = self.changed(state, Change::Crash, at);
        for len in 0..=replica.log.len() {
            self.visit(crashed.with_log(at, replica.log.prefix(len)));
        }

        let mut emptied = crashed.with_log(at, Log::EMPTY);
        if crashed.replicas.iter().any(|it| it.role == Role::Leader) {
            // It creates a log on its new disk, and `reset_replica` removes it from the LastKnownELR.
            emptied.replicas[at].role = Role::Outside;
        } else {
            emptied.replicas[at].has_lost_log = emptied.replicas[at].is_member();
        }
        self.visit(emptied);
    }

    /// Holds the election for each set of brokers that may be running, and for each replica as the preferred one.
    fn recover(&mut self, state: State) {
        let extents = state.replicas.map(|replica| replica.log.extent());
        for running in 1..1 << REPLICAS {
            let mut candidates = [0, 1, 2].map(|at| {
                let is_running = running & (1 << at) != 0;
                let condition = match (is_running, state.replicas[at].has_lost_log) {
                    (false, _) => LogCondition::Unreported,
                    (true, false) => LogCondition::Intact,
                    (true, true) => LogCondition::Damaged,
                };
                let is_member = state.replicas[at].is_member();
                let log = is_running.then_some(&extents[at]);
                Candidate {
                    broker_id: BrokerId(at as i32),
                    is_member,
                    predates_unclean_election: false,
                    is_electable: is_running,
                    condition,
                    log,
                }
            });
            let is_any_lost = state.replicas.iter().any(|it| it.has_lost_log);
            let must_wait = candidates.iter().any(|it| !it.is_electable && (it.is_member || is_any_lost));
            for _ in 0..REPLICAS {
                let elected = choose_balanced(&candidates, true);
                assert_eq!(elected.is_none(), must_wait, "{candidates:?}");
                let Some(elected) = elected else { break };
                self.check_election(state, &candidates, elected.0 as usize);
                candidates.rotate_left(1);
            }
        }
    }

    fn check_election(&mut self, state: State, candidates: &[Candidate<'_>], elected: usize) {
        let leader = state.replicas[elected];
        let kept = leader.log.common_prefix(state.committed);
        for candidate in candidates {
            let other = state.replicas[candidate.broker_id.0 as usize];
            let its_committed = other.log.common_prefix(state.committed);
            assert!(!other.is_member() || its_committed.len() <= kept.len(), "{elected} loses a record in {state:?}");
            let Some(extent) = candidate.log else {
                self.reach("a replica is not awaited");
                continue;
            };
            assert!(leader.log != Log::EMPTY || other.log == Log::EMPTY, "an empty log wins in {state:?}");
            if its_committed.len() < kept.len() && extent.compare(&leader.log.extent()).is_gt() {
                self.reach("the latest epoch would lose a record");
            }
            if other.has_lost_log && !leader.is_member() && kept != Log::EMPTY {
                self.reach("another replica stands in for a lost disk");
            }
        }
        let recovered = self.changed(State { committed: kept, ..state }, Change::Recover, elected);
        self.visit(recovered);
    }

    fn reach(&mut self, situation: &'static str) {
        *self.reached.entry(situation).or_default() += 1;
    }
}

fn explore(min_isr: usize) {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1, 2, 3]], &[]);
    let mut explorer = Explorer {
        min_isr,
        template: fixture.partition("orders").clone(),
        decisions: vec![None; 5 * 5 * 5 * 5 * REPLICAS],
        seen: SortedSet::new(),
        pending: Vec::new(),
        reached: SortedMap::new(),
    };
    let replica = Replica { role: Role::InSync, log: Log::EMPTY, has_lost_log: false };
    explorer.visit(State {
        replicas: [replica; REPLICAS],
        committed: Log::EMPTY,
        writers: 0,
        has_leader_written: false,
    });

    while let Some(state) = explorer.pending.pop() {
        if let Some(leader) = state.replicas.iter().position(|it| it.role == Role::Leader) {
            explorer.replicate(state, leader);
        }
        if state.replicas.iter().all(|it| matches!(it.role, Role::LastKnown | Role::Outside)) {
            explorer.recover(state);
        }
        for at in 0..REPLICAS {
            explorer.fail_or_elect(state, at);
        }
    }
    println!("min ISR {min_isr}: {} states, {:?}", explorer.seen.len(), explorer.reached);
    // If all replicas must have a record for its commit, none can have another one in its place.
    let situations = if min_isr == REPLICAS { 2 } else { 3 };
    assert_eq!(explorer.reached.len(), situations, "{:?}", explorer.reached);
}

#[test]
fn recovery_keeps_committed_records_of_members_in_every_history_with_min_isr_1() {
    explore(1);
}

#[test]
fn recovery_keeps_committed_records_of_members_in_every_history_with_min_isr_2() {
    explore(2);
}

#[test]
fn recovery_keeps_committed_records_of_members_in_every_history_with_min_isr_3() {
    explore(3);
}
