//! Explores every repair of three replicas of a log of three batches: a value, its tombstone, and another key. Each
//! replica has any degree of compaction and any placement of damage, and may crash before any step.

use super::*;
use collections::SortedSet;
use protocol::internal::Expiry;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    /// Compaction has removed the batch, or the log ends before it.
    #[default]
    Absent,
    Intact,
    Damaged,
    /// A batch that a deposed leader has written.
    Foreign,
}
use Slot::{Absent, Damaged, Foreign, Intact};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Log {
    slots: [Slot; 3],
    compaction: CompactionState,
    /// Whether the broker has located its damage. A crash makes it forget that.
    is_located: bool,
}

impl Log {
    fn is_damaged(&self) -> bool {
        self.slots.contains(&Damaged)
    }

    fn end(&self) -> usize {
        self.slots.iter().rposition(|slot| *slot != Absent).map_or(0, |last| last + 1)
    }

    /// Whether a read at `at` meets damage, which hides whether compaction has removed its neighbours.
    fn is_unreadable(&self, at: usize) -> bool {
        let is_batch = |slot: &&Slot| **slot != Absent;
        [self.slots[at..].iter().find(is_batch), self.slots[..=at].iter().rfind(is_batch)].contains(&Some(&Damaged))
    }

    fn describe(&self) -> LogDescription {
        let damaged = (0..self.end()).filter(|at| self.is_located && self.is_unreadable(*at));
        let has_second_epoch = self.end() > 1 && !self.slots.contains(&Foreign);
        LogDescription {
            offsets: Offset(0)..Offset(self.end() as i64),
            damage: damaged.map(|at| Offset(at as i64)..Offset(at as i64 + 1)).collect(),
            epochs: [(LeaderEpoch(0), Offset(0))]
                .into_iter()
                .chain(has_second_epoch.then_some((LeaderEpoch(1), Offset(1))))
                .collect(),
            compaction: self.compaction,
            ..LogDescription::default()
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cluster {
    logs: [Log; 3],
    /// The replica that is rebuilding its log, and how far it is.
    copy: Option<(usize, CopyPosition, [Slot; 3])>,
}

impl Cluster {
    /// Returns the cluster after the next step of a replica's repair, or `None` if that has to wait.
    fn step(mut self, local: usize, accepts_loss: bool) -> Option<Self> {
        self.logs[local].is_located = true;
        let (_, mut position, mut slots) =
            self.copy.take().unwrap_or((local, CopyPosition::at(Offset(0)), [Absent; 3]));
        let own = self.logs[local].describe();
        let id = |index| BrokerId(index as i32);
        let at = position.offset.0 as usize;
        let peers = (0..3)
            .filter(|peer| *peer != local)
            .map(|peer| Source::peer(id(peer), &self.logs[peer].describe(), &own, None));
        let sources: Vec<Source> = [Source::own(id(local), &own)].into_iter().chain(peers).collect();
        match (CopyPlan { sources: &sources, offsets: own.offsets.clone(), accepts_loss }).next_step(position) {
            Step::Wait => return None,
            Step::Restart => return Some(self),
            Step::Skip(to) => {
                position = CopyPosition { offset: to, compaction: position.compaction.or(Some(own.compaction)) }
            }
            Step::Copy(source, to) => {
                assert!(position.offset < to && to <= own.offsets.end);
                let log = &mut self.logs[source.broker.0 as usize];
                if log.is_unreadable(at) {
                    assert!(!std::mem::replace(&mut log.is_located, true), "known damage is not read");
                } else {
                    slots[at] = log.slots[at];
                    let compaction = position.continued_from(source).or(accepts_loss.then_some(source.compaction));
                    position = CopyPosition { offset: position.offset.plus(1), compaction: Some(compaction.unwrap()) };
                }
            }
        }
        match position.offset == own.offsets.end {
            true => self.logs[local] = Log { slots, compaction: position.compaction.unwrap(), is_located: false },
            false => self.copy = Some((local, position, slots)),
        }
        Some(self)
    }

    fn crash(mut self, broker: usize) -> Self {
        self.logs[broker].is_located = false;
        self.copy.take_if(|(local, ..)| *local == broker);
        self
    }

    /// Runs the repair of the first replica without crashes, and returns its log unless it has to wait.
    fn repair(self, accepts_loss: bool) -> Option<Log> {
        let mut steps = std::iter::successors(Some(self), |cluster| cluster.step(0, accepts_loss)).enumerate();
        steps.find_map(|(count, cluster)| {
            assert!(count < 20, "the repair does not end: {self:?}");
            Some(cluster.logs[0]).filter(|log| !log.is_damaged())
        })
    }

    fn has_intact(&self, at: usize) -> bool {
        self.logs.iter().any(|log| log.slots[at] == Intact)
    }
}

/// Returns a log with each placement of damage.
fn with_any_damage(slots: [Slot; 3], compacted_below: i64, expiry: Expiry) -> SortedSet<Log> {
    let compaction = CompactionState { compacted_below: Offset(compacted_below), expiry, ..CompactionState::default() };
    let damage = |mask: usize| {
        std::array::from_fn(|at| if mask >> at & 1 == 1 && slots[at] == Intact { Damaged } else { slots[at] })
    };
    (0..8).map(|mask| Log { slots: damage(mask), compaction, is_located: false }).collect()
}

/// Returns every cluster. Its last replica may also be behind, have diverged, or have copied the first one's expiry.
fn clusters() -> Vec<Cluster> {
    let expired = |id| with_any_damage([Absent, Absent, Intact], 2, Expiry { below: Offset(2), id });
    let whole = |slots| with_any_damage(slots, 0, Expiry::default());
    let in_sync = |id| {
        [whole([Intact; 3]), with_any_damage([Absent, Intact, Intact], 2, Expiry::default()), expired(id)]
            .into_iter()
            .flatten()
    };
    let others = [whole([Intact, Absent, Absent]), whole([Intact, Foreign, Foreign]), expired(1)];
    let last: Vec<Log> = in_sync(3).chain(others.into_iter().flatten()).collect();
    let pairs = in_sync(1).flat_map(|first| in_sync(2).map(move |second| (first, second)));
    pairs
        .flat_map(|(first, second)| last.iter().map(move |last| Cluster { logs: [first, second, *last], copy: None }))
        .collect()
}

#[test]
fn repair_loses_and_revives_nothing_with_any_damage_and_crashes() {
    let mut pending = clusters();
    let mut seen: SortedSet<Cluster> = pending.iter().copied().collect();
    while let Some(cluster) = pending.pop() {
        for Log { slots: [value, tombstone, other], compaction, .. } in &cluster.logs[..2] {
            assert!(![value, tombstone, other].contains(&&Foreign) && *other != Absent, "{cluster:?}");
            assert!(*value != Absent || compaction.compacted_below > Offset(0), "a record is lost: {cluster:?}");
            let has_expired = *value == Absent && compaction.expiry.below > Offset(1);
            assert!(*tombstone != Absent || has_expired, "a deleted key returns: {cluster:?}");
        }
        let may_step =
            |index: &usize| cluster.logs[*index].is_damaged() && cluster.copy.is_none_or(|(local, ..)| local == *index);
        let steps = (0..3).filter(may_step).filter_map(|index| cluster.step(index, false));
        pending.extend(steps.chain((0..3).map(|index| cluster.crash(index))).filter(|next| seen.insert(*next)));
    }
    assert!(seen.len() > 50_000, "{}", seen.len());
}

#[test]
fn repair_needs_no_operator_when_each_record_is_intact_somewhere() {
    for cluster in clusters() {
        let has_deletion = cluster.logs.iter().any(|log| log.slots[0] == Absent && !log.is_unreadable(0));
        let is_complete = cluster.has_intact(2) && (has_deletion || cluster.has_intact(0) && cluster.has_intact(1));
        assert_eq!(cluster.repair(false).is_some(), is_complete, "{cluster:?}");
    }
}

#[test]
fn accepted_loss_gives_up_only_records_without_intact_copy() {
    for cluster in clusters() {
        let log = cluster.repair(true).expect("the repair waits for nothing");
        let is_compacted = cluster.logs.iter().any(|log| log.compaction != CompactionState::default());
        for at in if is_compacted { 2..3 } else { 0..3 } {
            assert_eq!(log.slots[at], if cluster.has_intact(at) { Intact } else { Absent }, "{cluster:?}");
        }
    }
}

#[test]
fn peer_supplies_nothing_when_it_compacted_against_records_that_unclean_election_lost() {
    let own = Log { slots: [Damaged, Absent, Absent], ..Log::default() }.describe();
    let compaction = CompactionState { compacted_below: Offset(2), ..CompactionState::default() };
    let peer = LogDescription {
        agreed_epoch: Some(LeaderEpoch(1)),
        ..Log { slots: [Absent, Intact, Intact], compaction, is_located: false }.describe()
    };
    let supplied = |unclean| Source::peer(BrokerId(1), &peer, &own, Some(LeaderEpoch(unclean))).end_from(Offset(0));
    assert_eq!((supplied(1), supplied(2)), (Some(Offset(1)), None));
}

#[test]
fn peer_supplies_leader_epochs_that_it_has_compacted_away() {
    let own = Log { slots: [Intact, Absent, Absent], ..Log::default() }.describe();
    let supplied = |compacted_below| {
        let peer = LogDescription {
            offsets: Offset(0)..Offset(3),
            epochs: vec![(LeaderEpoch(1), Offset(2))],
            compaction: CompactionState { compacted_below, ..CompactionState::default() },
            ..LogDescription::default()
        };
        Source::peer(BrokerId(1), &peer, &own, None).end_from(Offset(0))
    };
    assert_eq!((supplied(Offset(2)), supplied(Offset(0))), (Some(Offset(1)), None));
}

#[test]
fn log_without_leader_epochs_copies_only_one_history() {
    let describe = |slots| Log { slots, ..Log::default() }.describe();
    let deposed = describe([Intact, Foreign, Foreign]);
    let latest = describe([Intact; 3]);
    let own = LogDescription { epochs: Vec::new(), ..latest.clone() };
    let supplied = |lenders: &[&LogDescription], borrowed: &mut Option<LeaderEpoch>| {
        let own = with_history(&own, lenders, borrowed)?;
        let end = |log: &LogDescription| Source::peer(BrokerId(1), log, &own, None).end_from(Offset(0));
        Some([&deposed, &latest].map(|log| end(log).map_or(0, |end| end.0)))
    };
    let borrowed = &mut None;
    assert_eq!(supplied(&[&deposed], borrowed), Some([3, 1]));
    assert_eq!(supplied(&[], borrowed), Some([0, 0]));
    assert_eq!(supplied(&[&deposed], borrowed), Some([3, 1]));
    assert_eq!(supplied(&[&latest], borrowed), None, "the leader has changed");
    assert_eq!(with_history(&latest, &[&deposed], borrowed), None, "the log has fetched batches meanwhile");
    assert_eq!(supplied(&[&latest, &deposed], &mut None), Some([1, 3]));
    assert_eq!(with_history(&deposed, &[&latest], &mut None).as_ref(), Some(&deposed));
}
