//! Pure. Which partitions the latest events have concerned, so that a check need not look at the others again.
//!
//! It covers what [`ServedLog`](super::ServedLog) reads: the replicas, the committed log, and the losses, corruption and
//! compaction of a partition. An event that names no partition, such as a fault, counts as a change of all.

use crate::event::observed::AnyEvent;
use collections::SortedSet;
use metadata::event::ControllerEvent;
use protocol::ids::TopicPartition;
use std::collections::VecDeque;

/// The most partitions that the journal lists. Each change searches them.
const PARTITIONS_MAX: usize = 256;

/// A moment between two events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct JournalPosition(u64);

/// The partitions that have changed most recently.
#[derive(Default)]
pub struct ChangeJournal {
    position: JournalPosition,
    /// Each partition once, with the position after its last change, in the order of those.
    recent: VecDeque<(JournalPosition, TopicPartition)>,
    /// Changes up to this position may be missing from `recent`.
    complete_since: JournalPosition,
}

impl ChangeJournal {
    /// Returns the position after the latest event.
    pub fn position(&self) -> JournalPosition {
        self.position
    }

    /// Returns the partitions that have changed since a position, or `None` if any may have.
    pub fn changed_since(&self, position: JournalPosition) -> Option<SortedSet<TopicPartition>> {
        let later = self.recent.iter().rev().take_while(|(changed_at, _)| *changed_at > position);
        (position >= self.complete_since).then(|| later.map(|(_, tp)| *tp).collect())
    }

    pub(super) fn observe(&mut self, event: AnyEvent<'_>) {
        match event {
            AnyEvent::Log(_) | AnyEvent::Replica(_) => match event.replica_partition() {
                Some(tp) => self.change(tp),
                None => self.change_all(),
            },
            AnyEvent::Tier(event) => self.change(event.partition),
            AnyEvent::Controller(ControllerEvent::Applied { .. }) | AnyEvent::Simulator(_) => self.change_all(),
            AnyEvent::Controller(_)
            | AnyEvent::Coordinator(_)
            | AnyEvent::Share(_)
            | AnyEvent::Object(_)
            | AnyEvent::Client(_)
            | AnyEvent::ClientDecision(_)
            | AnyEvent::Member(_)
            | AnyEvent::ShareClient(_)
            | AnyEvent::Transaction(_)
            | AnyEvent::Tenant(_)
            | AnyEvent::Mirror(_)
            | AnyEvent::Exchange(_)
            | AnyEvent::Handler(_)
            | AnyEvent::GroupOperation(_)
            | AnyEvent::Inspection(_) => {}
        }
    }

    fn change(&mut self, tp: TopicPartition) {
        self.position.0 += 1;
        if let Some(at) = self.recent.iter().rposition(|(_, other)| *other == tp) {
            self.recent.remove(at);
        } else if self.recent.len() == PARTITIONS_MAX
            && let Some((changed_at, _)) = self.recent.pop_front()
        {
            self.complete_since = changed_at;
        }
        self.recent.push_back((self.position, tp));
    }

    fn change_all(&mut self) {
        self.position.0 += 1;
        self.complete_since = self.position;
        self.recent.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::orders;
    use protocol::ids::PartitionIndex;

    fn partition(index: usize) -> TopicPartition {
        TopicPartition { partition: PartitionIndex(index as i32), ..orders() }
    }

    #[test]
    fn journal_lists_later_changes_only() {
        let mut journal = ChangeJournal::default();
        journal.change(partition(0));
        journal.change(partition(1));
        let position = journal.position();
        assert_eq!(journal.changed_since(position), Some(SortedSet::new()));

        journal.change(partition(0));
        journal.change(partition(2));
        assert_eq!(journal.changed_since(position), Some(SortedSet::from([partition(0), partition(2)])));
    }

    #[test]
    fn journal_admits_what_it_has_forgotten() {
        let mut journal = ChangeJournal::default();
        let start = journal.position();
        journal.change(partition(0));
        let after_first = journal.position();
        for index in 1..=PARTITIONS_MAX {
            journal.change(partition(index));
        }
        assert_eq!(journal.changed_since(start), None);
        assert_eq!(journal.changed_since(after_first).unwrap().len(), PARTITIONS_MAX);

        let before_fault = journal.position();
        journal.change_all();
        assert_eq!(journal.changed_since(before_fault), None);
        assert_eq!(journal.changed_since(journal.position()), Some(SortedSet::new()));
    }
}
