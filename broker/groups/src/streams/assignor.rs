//! Pure. The sticky task assignor. It has the goals of Kafka's `StickyTaskAssignor`, but not the same output:
//!
//! - The numbers of active tasks of any two members differ by at most one.
//! - Within that quota, an active task stays with its member, or else goes to a process that has its state, or else to
//!   the least loaded member.
//! - A stateful task has as many standbys as are configured and the processes allow. No process has a task twice.
//! - A standby stays where its state is, unless a member that could take it has at least two tasks fewer.
//!
//! So its own result, given back to it, stays as it is.

use super::TaskOffsets;
use crate::ids::ProcessId;
use crate::record::{TaskId, TaskRole, Tasks};
use collections::{SortedMap, SortedSet};
use instrumentation::mutant;
use protocol::ids::Offset;
use std::cmp::Reverse;

/// The name of the only assignor of streams groups.
pub(super) const NAME: &str = "sticky";

/// What the assignor knows of a member.
pub(super) struct AssignableMember<'a> {
    pub process: &'a ProcessId,
    /// Its last target assignment.
    pub previous: &'a Tasks,
    pub offsets: &'a TaskOffsets,
}

/// Why a member has the state of a task, the best reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StateSource {
    Standby,
    Active,
    Reported(Reverse<Offset>),
}

/// One task during an assignment. Members are indexes into the assignor's input.
#[derive(Default)]
struct Placement {
    standbys_wanted: usize,
    candidates: SortedSet<(StateSource, usize)>,
    /// The member that has the active task, followed by those with a standby.
    holders: Vec<usize>,
}

/// Returns the target assignment of each member. `standby_counts` has every task, with its number of standbys.
pub(super) fn assign(members: &[AssignableMember<'_>], standby_counts: &SortedMap<TaskId, usize>) -> Vec<Tasks> {
    assert!(!members.is_empty(), "the member whose heartbeat runs the assignor is in the group");
    let mut placements = find_candidates(members, standby_counts);
    let mut loads = Loads::new(members);

    place_active_tasks(&mut placements, &mut loads);
    place_standbys(&mut placements, &mut loads);
    // Each move lowers the sum of the squares of the loads, so this ends.
    while move_standbys(&mut placements, &mut loads) {}

    let mut targets = vec![Tasks::new(); members.len()];
    for (task, placement) in placements {
        for (position, member) in placement.holders.into_iter().enumerate() {
            let role = if position == 0 { TaskRole::Active } else { TaskRole::Standby };
            targets[member].insert(task.clone(), role);
        }
    }
    targets
}

fn find_candidates(
    members: &[AssignableMember<'_>],
    standby_counts: &SortedMap<TaskId, usize>,
) -> SortedMap<TaskId, Placement> {
    let mut placements: SortedMap<TaskId, Placement> = SortedMap::new();
    for (task, count) in standby_counts {
        placements.insert(task.clone(), Placement { standbys_wanted: *count, ..Placement::default() });
    }

    for (index, member) in members.iter().enumerate() {
        let assigned = member.previous.iter().map(|(task, role)| match role {
            TaskRole::Active => (task, StateSource::Active),
            TaskRole::Standby | TaskRole::Warmup => (task, StateSource::Standby),
        });
        let reported = member.offsets.iter().map(|(task, offset)| (task, StateSource::Reported(Reverse(*offset))));
        for (task, source) in assigned.chain(reported) {
            if let Some(placement) = placements.get_mut(task) {
                placement.candidates.insert((source, index));
            }
        }
    }
    placements
}

fn place_active_tasks(placements: &mut SortedMap<TaskId, Placement>, loads: &mut Loads) {
    let members = loads.of_member.len();
    let mut quota = Quota { each: placements.len() / members, spare: placements.len() % members };

    // In this order, a member that is over its quota gives up tasks of all subtopologies alike.
    let mut by_partition: Vec<(&TaskId, &mut Placement)> = placements.iter_mut().collect();
    by_partition.sort_by_key(|(task, _)| task.partition);
    for (_, placement) in &mut by_partition {
        let previous = placement.candidates.iter().copied().find(|(source, _)| *source == StateSource::Active);
        if let Some((_, owner)) = previous
            && quota.take(loads.of_member[owner])
        {
            loads.give(placement, owner);
        }
    }

    for (_, placement) in by_partition.into_iter().filter(|(_, placement)| placement.holders.is_empty()) {
        let mut with_state = Vec::new();
        for (_, member) in &placement.candidates {
            // The threads of a process share its state directory.
            with_state.extend([*member, loads.least_loaded_in(loads.process_of[*member])]);
        }
        for member in with_state {
            if quota.take(loads.of_member[member]) {
                instrumentation::reachable!("active task moves to a process that has its state");
                loads.give(placement, member);
                break;
            }
        }
    }

    // While a task is left, the least loaded member is within the quota.
    for placement in placements.values_mut().filter(|placement| placement.holders.is_empty()) {
        let member = loads.least_loaded_for(placement).expect("no process has the task");
        loads.give(placement, member);
    }
}

fn place_standbys(placements: &mut SortedMap<TaskId, Placement>, loads: &mut Loads) {
    for placement in placements.values_mut() {
        for (_, member) in std::mem::take(&mut placement.candidates) {
            if placement.holders.len() <= placement.standbys_wanted && loads.may_hold(placement, member) {
                loads.give(placement, member);
            }
        }
    }

    for placement in placements.values_mut() {
        while placement.holders.len() <= placement.standbys_wanted
            && let Some(member) = loads.least_loaded_for(placement)
        {
            loads.give(placement, member);
        }
    }
}

/// Moves each standby that evens out the loads, and returns whether there was any.
fn move_standbys(placements: &mut SortedMap<TaskId, Placement>, loads: &mut Loads) -> bool {
    let mut has_moved = false;
    for placement in placements.values_mut() {
        // Each turn takes the first standby, and puts it last.
        for _ in 1..placement.holders.len() {
            let holder = placement.holders.remove(1);
            let remaining = loads.of_member[holder] - 1;
            loads.set(holder, remaining);

            let better = loads.least_loaded_for(placement).filter(|member| loads.of_member[*member] < remaining);
            has_moved |= better.is_some();
            loads.give(placement, better.unwrap_or(holder));
        }
    }
    has_moved
}

/// An even division of the active tasks.
struct Quota {
    each: usize,
    /// The number of members that may still get one more.
    spare: usize,
}

impl Quota {
    /// Admits one more task for a member that has `load` of them, if there is room.
    fn take(&mut self, load: usize) -> bool {
        if load == self.each && self.spare > 0 {
            self.spare -= 1;
            return true;
        }
        load < self.each
    }
}

#[derive(Clone, Default)]
struct ProcessLoad {
    tasks: usize,
    /// Each member, after its number of tasks.
    members: SortedSet<(usize, usize)>,
}

/// A process, in the order in which processes get further tasks.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ProcessRank {
    lowest_load: usize,
    tasks_per_thousand_members: usize,
    process: usize,
}

/// The numbers of tasks, ordered so that finding the least loaded member does not visit all of them.
struct Loads {
    of_member: Vec<usize>,
    process_of: Vec<usize>,
    processes: Vec<ProcessLoad>,
    ranking: SortedSet<ProcessRank>,
}

impl Loads {
    fn new(members: &[AssignableMember<'_>]) -> Self {
        let mut numbers: SortedMap<&ProcessId, usize> = SortedMap::new();
        let mut process_of = Vec::new();
        for member in members {
            let next = numbers.len();
            process_of.push(*numbers.entry(member.process).or_insert(next));
        }

        let mut processes = vec![ProcessLoad::default(); numbers.len()];
        for (member, process) in process_of.iter().enumerate() {
            processes[*process].members.insert((0, member));
        }
        let mut loads = Self { of_member: vec![0; members.len()], process_of, processes, ranking: SortedSet::new() };
        loads.ranking = (0..numbers.len()).map(|process| loads.rank(process)).collect();
        loads
    }

    fn rank(&self, process: usize) -> ProcessRank {
        let ProcessLoad { tasks, members } = &self.processes[process];
        let lowest_load = self.of_member[self.least_loaded_in(process)];
        ProcessRank { lowest_load, tasks_per_thousand_members: 1_000 * tasks / members.len(), process }
    }

    fn set(&mut self, member: usize, load: usize) {
        let number = self.process_of[member];
        let old_rank = self.rank(number);
        self.ranking.remove(&old_rank);

        let old_load = std::mem::replace(&mut self.of_member[member], load);
        let process = &mut self.processes[number];
        process.tasks = process.tasks - old_load + load;
        process.members.remove(&(old_load, member));
        process.members.insert((load, member));

        let new_rank = self.rank(number);
        self.ranking.insert(new_rank);
    }

    fn give(&mut self, placement: &mut Placement, member: usize) {
        placement.holders.push(member);
        self.set(member, self.of_member[member] + 1);
    }

    fn least_loaded_in(&self, process: usize) -> usize {
        let (_, member) = self.processes[process].members.first().expect("a process has a member");
        *member
    }

    #[mutant(
        "standby-ignores-other-threads",
        placement.holders.iter().all(|holder| self.process_of[*holder] != self.process_of[member])
            => !placement.holders.contains(&member)
    )]
    fn may_hold(&self, placement: &Placement, member: usize) -> bool {
        placement.holders.iter().all(|holder| self.process_of[*holder] != self.process_of[member])
    }

    fn least_loaded_for(&self, placement: &Placement) -> Option<usize> {
        let mut members = self.ranking.iter().map(|rank| self.least_loaded_in(rank.process));
        members.find(|member| self.may_hold(placement, *member))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use protocol::ids::PartitionIndex;

    #[derive(Clone, Default)]
    struct Member {
        process: ProcessId,
        tasks: Tasks,
        offsets: TaskOffsets,
    }

    fn member(process: u8) -> Member {
        Member { process: process.to_string().into(), ..Member::default() }
    }

    fn task(number: i32) -> TaskId {
        TaskId { subtopology: (number % 2).to_string().into(), partition: PartitionIndex(number / 2) }
    }

    /// Returns whether the assignment has changed.
    fn reassign(members: &mut [Member], tasks: i32, standbys: usize) -> bool {
        let input: Vec<_> = members
            .iter()
            .map(|member| AssignableMember {
                process: &member.process,
                previous: &member.tasks,
                offsets: &member.offsets,
            })
            .collect();
        let targets = assign(&input, &(0..tasks).map(|number| (task(number), standbys)).collect());

        let mut has_changed = false;
        for (member, target) in members.iter_mut().zip(targets) {
            has_changed |= member.tasks != target;
            member.tasks = target;
        }
        has_changed
    }

    fn active(member: &Member) -> SortedSet<TaskId> {
        member.tasks.iter().filter(|(_, role)| **role == TaskRole::Active).map(|(task, _)| task.clone()).collect()
    }

    fn assert_complete(members: &[Member], task: &TaskId, standbys: usize) {
        let processes: SortedSet<_> = members.iter().map(|member| &member.process).collect();
        let holders: Vec<_> = members.iter().filter(|member| member.tasks.contains_key(task)).collect();
        let holding: SortedSet<_> = holders.iter().map(|member| &member.process).collect();
        assert_eq!(holders.len(), processes.len().min(standbys + 1));
        assert_eq!(holding.len(), holders.len());
        assert_eq!(holders.iter().filter(|member| member.tasks[task] == TaskRole::Active).count(), 1);
    }

    proptest! {
        #[test]
        fn assignment_is_complete_balanced_and_sticky(
            steps in prop::collection::vec((0..4_u8, any::<bool>(), 0..3_usize), 1..10),
            tasks in 0..14_i32,
        ) {
            let mut members: Vec<Member> = Vec::new();
            for (process, leaves, standbys) in steps {
                if leaves && members.len() > 1 {
                    members.remove(usize::from(process) % members.len());
                } else {
                    members.push(member(process));
                }
                let before: Vec<_> = members.iter().map(active).collect();
                reassign(&mut members, tasks, standbys);

                for number in 0..tasks {
                    assert_complete(&members, &task(number), standbys);
                }
                let each = tasks as usize / members.len();
                for (old, new) in before.iter().zip(members.iter().map(active)) {
                    assert!((each..=each + 1).contains(&new.len()));
                    assert!(old.is_subset(&new) || new.is_subset(old));
                }
                assert!(!reassign(&mut members, tasks, standbys));
            }
        }
    }

    #[test]
    fn task_goes_to_standby_and_then_to_highest_reported_offset() {
        let mut members = [member(0), member(1), member(2)];
        members[0].offsets.insert(task(1), Offset(5));
        members[1].offsets = [(task(0), Offset(9)), (task(1), Offset(9))].into();
        members[2].tasks.insert(task(0), TaskRole::Standby);
        reassign(&mut members, 3, 0);
        assert_eq!(members.each_ref().map(active), [2, 1, 0].map(|number| SortedSet::from([task(number)])));
    }

    #[test]
    fn tasks_spread_over_processes_when_threads_outnumber_them() {
        let mut members = [member(0), member(0), member(1), member(1)];
        reassign(&mut members, 2, 0);
        assert_eq!(members.map(|member| member.tasks.len()), [1, 0, 1, 0]);
    }

    #[test]
    fn new_process_takes_its_share_of_standbys() {
        let mut members = vec![member(0), member(1)];
        reassign(&mut members, 6, 1);
        members.push(member(2));
        reassign(&mut members, 6, 1);
        assert!(members.iter().all(|member| member.tasks.len() == 4));
    }
}
