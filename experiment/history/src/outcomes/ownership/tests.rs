use super::*;
use protocol::ids::PartitionIndex;

const SECOND: u64 = 1_000_000_000;
/// The second in which the first record is sent.
const BEGIN: u64 = 10;

/// The history of one group. Its processes are given by their numbers, and its times in seconds.
#[derive(Default)]
struct Group {
    ownership: GroupOwnership,
    clients: SortedMap<u32, &'static str>,
    first_sends: SortedMap<PartitionName, u64>,
}

fn partitions(names: &str) -> Vec<PartitionName> {
    let parse = |name: &str| {
        let (topic, index) = name.split_once('-').unwrap();
        PartitionName::new(topic, PartitionIndex(index.parse().unwrap()))
    };
    names.split_whitespace().map(parse).collect()
}

impl Group {
    /// Returns a group in which process 1 of client a owns t-0 and t-1, and process 2 of client b owns t-2 and t-3.
    fn of_two() -> Self {
        let formed = Self::default().start(0, 1, "a", "t").assign(1, 1, 1, "t-0 t-1 t-2 t-3").start(2, 2, "b", "t");
        formed.revoke(3, 1, "t-2 t-3").assign(5, 2, 2, "t-2 t-3")
    }

    fn start(mut self, at: u64, process: u32, client: &'static str, topics: &str) -> Self {
        self.clients.insert(process, client);
        for topic in topics.split_whitespace() {
            self.ownership.subscribe(at * SECOND, process, topic);
        }
        self
    }

    fn act(mut self, at: u64, process: u32, action: MemberAction) -> Self {
        let reader = ClientEvent::FIRST_MEMBER + process * ClientEvent::IDS_PER_MEMBER;
        let member = GroupMember { group: "g".into(), reader, client: self.clients[&process].into() };
        self.ownership.observe(at * SECOND, &member, &action);
        self
    }

    fn assign(self, at: u64, process: u32, generation: i32, names: &str) -> Self {
        self.act(at, process, MemberAction::Assigned { id: String::new(), generation, partitions: partitions(names) })
    }

    fn revoke(self, at: u64, process: u32, names: &str) -> Self {
        self.act(at, process, MemberAction::Revoked { partitions: partitions(names), lost: false })
    }

    fn lose(self, at: u64, process: u32, names: &str) -> Self {
        self.act(at, process, MemberAction::Revoked { partitions: partitions(names), lost: true })
    }

    fn end(self, at: u64, process: u32) -> Self {
        self.act(at, process, MemberAction::Ended)
    }

    fn stop(self, at: u64, process: u32) -> Self {
        self.act(at, process, MemberAction::StoppedPolling)
    }

    fn send(mut self, at: u64, names: &str) -> Self {
        self.first_sends.extend(partitions(names).into_iter().map(|tp| (tp, at * SECOND)));
        self
    }

    fn periods(&self) -> OwnerPeriods {
        let produced = ProducedPartitions { began_at: BEGIN * SECOND, first_sends: self.first_sends.clone() };
        self.ownership.periods(&produced, 100 * SECOND)
    }

    /// Returns `moved`, `unowned` in seconds, and `imbalance`.
    fn outcomes(&self) -> (u64, u64, Option<u64>) {
        let mut outcomes = Outcomes::default();
        measure(&[(&self.ownership, &self.periods())], BEGIN * SECOND, &mut outcomes);
        (outcomes.moved.unwrap(), outcomes.unowned_ms.unwrap() / 1_000, outcomes.imbalance)
    }
}

#[test]
fn forming_and_leaving_at_the_end_count_for_nothing() {
    let group = Group::of_two().stop(50, 1).revoke(50, 1, "t-0 t-1").end(50, 1).assign(53, 2, 3, "t-0 t-1");
    assert_eq!(group.outcomes(), (0, 0, Some(0)));
}

#[test]
fn eager_rebalance_leaves_all_partitions_unowned_and_moves_only_those_with_another_owner() {
    let group = Group::of_two().start(20, 3, "c", "t").revoke(21, 1, "t-0 t-1").revoke(22, 2, "t-2 t-3");
    let group = group.assign(24, 1, 3, "t-0 t-1").assign(24, 2, 3, "t-2").assign(24, 3, 3, "t-3");
    assert_eq!(group.outcomes(), (1, 2 * 3 + 2 * 2, Some(1)));
}

#[test]
fn partition_is_unowned_from_the_crash_of_its_owner() {
    let group = Group::of_two().end(20, 2).assign(65, 1, 3, "t-2 t-3");
    assert_eq!(group.outcomes(), (2, 2 * 45, Some(0)));

    let periods = &group.periods()[&partitions("t-2")[0]];
    let states = Vec::from_iter(periods.iter().map(|period| (period.from / SECOND, period.state)));
    assert_eq!(states, [(BEGIN, OwnerState::Owned), (20, OwnerState::Ended), (65, OwnerState::Owned)]);
}

#[test]
fn partition_does_not_move_when_its_restarted_owner_gets_it_back() {
    let group = Group::of_two().end(20, 2).start(24, 3, "b", "t").assign(25, 3, 2, "t-2 t-3");
    assert_eq!(group.outcomes(), (0, 2 * 5, Some(0)));
}

#[test]
fn partition_moves_to_a_replacement_unless_that_has_the_same_instance_id() {
    let moved = |successor: &str| {
        let instance = |name: &str| MemberAction::Static { instance: name.into() };
        let group = Group::default().start(0, 1, "a", "t").act(0, 1, instance("pod-0")).assign(1, 1, 1, "t-0");
        let group = group.end(20, 1).start(21, 2, "b", "t").act(21, 2, instance(successor));
        group.assign(22, 2, 1, "t-0").outcomes().0
    };
    assert_eq!(["pod-0", "pod-1"].map(moved), [0, 1]);
}

#[test]
fn paused_owner_gets_back_only_what_no_other_member_was_assigned() {
    let paused = || Group::of_two().act(20, 2, MemberAction::Paused);
    assert_eq!(paused().act(24, 2, MemberAction::Resumed).outcomes(), (0, 2 * 4, Some(0)));

    let replaced = paused().assign(30, 1, 3, "t-2 t-3").act(40, 2, MemberAction::Resumed).lose(41, 2, "t-2 t-3");
    assert_eq!(replaced.assign(42, 2, 4, "").outcomes(), (2, 2 * 10, Some(4)));
}

#[test]
fn stale_assignment_does_not_take_a_partition_from_its_owner() {
    let group = Group::of_two().assign(20, 1, 1, "t-2").lose(21, 1, "t-2");
    assert_eq!(group.assign(21, 1, 2, "").outcomes(), (0, 0, Some(0)));
}

#[test]
fn late_report_of_a_revocation_leaves_the_partition_with_its_new_owner() {
    let group = Group::of_two().assign(20, 1, 3, "t-2").revoke(21, 2, "t-2");
    assert_eq!(group.outcomes(), (1, 0, Some(2)));
}

#[test]
fn partition_with_records_is_unowned_until_its_first_assignment_which_is_no_move() {
    let grown = || Group::of_two().send(20, "t-4 other-0");
    assert_eq!(grown().assign(50, 1, 3, "t-4").outcomes(), (0, 30, Some(1)));
    assert_eq!(grown().stop(60, 1).outcomes().1, 40);
}

#[test]
fn topic_counts_only_from_its_first_subscriber_to_its_last() {
    let group = Group::of_two().send(BEGIN, "u-0").start(20, 3, "c", "u").assign(23, 3, 3, "u-0");
    assert_eq!(group.revoke(30, 3, "u-0").end(31, 3).outcomes(), (0, 3 + 1, Some(0)));
}

#[test]
fn imbalance_compares_only_members_that_could_take_a_partition_from_each_other() {
    let with_third = |topics| Group::of_two().start(6, 3, "c", topics).assign(7, 3, 3, "").outcomes().2;
    assert_eq!(["u", "t u"].map(with_third), [Some(0), Some(2)]);
}

#[test]
fn imbalance_of_one_topic_leaves_out_the_others() {
    let group = Group::default().start(0, 1, "a", "t u").start(0, 2, "b", "t u");
    let mut group = group.assign(1, 1, 1, "t-0 t-1").assign(1, 2, 1, "u-0 u-1");
    assert_eq!(group.outcomes().2, Some(0));
    group.ownership.retain_topic("t");
    assert_eq!(group.outcomes().2, Some(2));
}

#[test]
fn run_that_ends_in_a_rebalance_has_no_imbalance_and_waits_for_the_next_owner() {
    assert_eq!(Group::of_two().start(49, 3, "c", "t").stop(50, 1).outcomes(), (0, 0, None));

    let stopped = || Group::of_two().end(40, 2).stop(50, 1);
    assert_eq!(stopped().outcomes(), (0, 2 * 10, None));
    assert_eq!(stopped().assign(60, 1, 3, "t-2 t-3").outcomes(), (2, 2 * 20, None));
}

#[test]
fn member_that_returns_after_the_timeline_is_no_imbalance_while_it_has_nothing() {
    let imbalance = |has_timeline_ended: bool| {
        let mut group = Group::default().start(0, 1, "a", "t").assign(1, 1, 1, "t-0 t-1");
        if has_timeline_ended {
            group.ownership.end_timeline();
        }
        group.start(20, 2, "b", "t").assign(20, 2, 2, "").stop(21, 1).outcomes().2
    };
    assert_eq!([true, false].map(imbalance), [Some(0), Some(2)]);
}

#[test]
fn nothing_is_measured_when_no_member_reports_an_assignment() {
    assert!(Group::default().start(0, 1, "a", "t").send(BEGIN, "t-0").stop(50, 1).periods().is_empty());

    let mut outcomes = Outcomes::default();
    measure(&[], 0, &mut outcomes);
    assert_eq!(outcomes, Outcomes::default());
}

#[test]
fn group_that_starts_after_the_first_record_has_no_time_to_form() {
    let started_at = |at| Group::default().send(BEGIN, "t-0").start(at, 1, "a", "t").assign(35, 1, 1, "t-0");
    assert_eq!([0, 13].map(|at| started_at(at).outcomes().1), [0, 22]);
}

#[test]
fn new_member_is_joining_until_it_has_its_share_or_has_had_time_for_that() {
    let joining = |group: Group, end| group.stop(end, 1).ownership.joining("g", BEGIN * SECOND).len();
    let started = || Group::default().start(0, 1, "a", "t").assign(1, 1, 1, "t-0 t-1").start(20, 2, "b", "t");
    let empty = || started().assign(20, 2, 2, "");

    assert_eq!(joining(started(), 21), 1);
    assert_eq!(joining(empty(), 21), 1);
    assert_eq!(joining(empty().revoke(24, 1, "t-1").assign(24, 1, 2, ""), 25), 1);
    assert_eq!(joining(empty().revoke(24, 1, "t-1").assign(25, 2, 2, "t-1"), 26), 0);
    assert_eq!(joining(empty().assign(20, 1, 2, ""), 21), 0, "the assignor has left it nothing");
    assert_eq!(joining(empty(), 40), 0);
}
