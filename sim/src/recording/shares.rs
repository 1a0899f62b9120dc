//! Pure. What the members of a share group have seen, for the check that it catches up and for the explanations.

use crate::time::SimTime;
use collections::{SortedMap, SortedSet};
use history::event::{AcknowledgeReply, RecordTag, ShareAction};
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, TopicPartition},
    share::AcknowledgeType,
};
use std::{sync::Arc, time::Duration};

/// The history of one share group.
#[derive(Debug, Default)]
pub struct ShareGroupTrace {
    /// The highest delivery count of each record, and the time of its last delivery.
    pub deliveries: SortedMap<RecordTag, (i16, SimTime)>,
    /// The records that a member has failed to process, and whether it has rejected each.
    pub poison: SortedMap<RecordTag, bool>,
    /// The times at which a member crashed on its own.
    pub crashes: Vec<SimTime>,
    /// The times at which a leader refused acknowledgements, because the member no longer held the locks.
    pub lost_locks: Vec<SimTime>,
    /// The longest time from a poll until its last record was processed.
    pub longest_hold: Duration,
    /// When an operator first reset or deleted the group's offsets.
    pub reset_at: Option<SimTime>,
    /// For each topic: the lag that its last member saw at the end, and for how long the group had been idle.
    pub endings: SortedMap<String, (Option<i64>, Duration)>,
    /// Each delivery, by its count, and whether the application is done with it. Only a new entry is progress, so a
    /// record that circulates for ever is none.
    steps: SortedSet<(TopicPartition, Offset, i16, bool)>,
    /// When each partition last had such progress.
    progressed_at: SortedMap<TopicPartition, SimTime>,
    check_began_at: SimTime,
    /// When each member last received records.
    polled_at: SortedMap<Arc<str>, SimTime>,
}

impl ShareGroupTrace {
    /// Records an action of a member or of an operator.
    pub fn observe(&mut self, at: SimTime, member_id: &Arc<str>, action: &ShareAction) {
        if let Some(it) = action.delivery() {
            let is_done = matches!(action, ShareAction::Processed(_) | ShareAction::Failed(_));
            if self.steps.insert((it.from.by_id(), it.offset, it.delivery_count, is_done)) {
                self.progressed_at.insert(it.from.by_id(), at);
            }
        }
        match (action, action.delivery().and_then(|delivery| delivery.tag)) {
            (ShareAction::Delivered(delivery), Some(tag)) => {
                self.polled_at.insert(member_id.clone(), at);
                let known = self.deliveries.entry(tag).or_default();
                *known = (known.0.max(delivery.delivery_count), at);
            }
            (ShareAction::Failed(_), Some(tag)) => {
                self.poison.entry(tag).or_default();
            }
            (ShareAction::AcknowledgeInvoked(_, AcknowledgeType::Reject), Some(tag)) => {
                self.poison.insert(tag, true);
            }
            (ShareAction::AcknowledgeCompleted { reply: AcknowledgeReply::Refused { code, .. }, .. }, _)
                if *code == Some(ErrorCode::InvalidRecordState) =>
            {
                self.lost_locks.push(at);
            }
            (ShareAction::Processed(_), Some(_)) => {
                self.longest_hold = self.longest_hold.max(at - self.polled_at[member_id])
            }
            (ShareAction::Crashed, _) => self.crashes.push(at),
            (ShareAction::ResetInvoked(..) | ShareAction::DeleteInvoked(_), _) => _ = self.reset_at.get_or_insert(at),
            (ShareAction::Finished { topic, lag }, _) => {
                let progressed_at = self.progressed_at.values().copied().max().unwrap_or(SimTime::START);
                self.endings.insert(topic.clone(), (*lag, at - progressed_at));
            }
            _ => {}
        }
    }

    /// Forgets the deliveries so far, whose counts a failover or a reset may repeat.
    pub fn begin_progress_check(&mut self, at: SimTime) {
        self.steps.clear();
        self.check_began_at = at;
    }

    /// Returns the time from the beginning of the check until the last progress in a partition.
    pub fn worked_for(&self, tp: TopicPartition) -> Duration {
        self.progressed_at.get(&tp).map_or(Duration::ZERO, |at| at.saturating_since(self.check_began_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{event::ShareDelivery, transactions::script::named_partition};
    use protocol::ids::{BrokerId, PartitionIndex};

    #[test]
    fn lock_is_lost_by_the_error_code_and_not_by_the_message() {
        let mut trace = ShareGroupTrace::default();
        for (at_ms, code, error) in [
            (1, ErrorCode::InvalidRecordState, "too late"),
            (2, ErrorCode::ShareSessionNotFound, "INVALID_RECORD_STATE"),
        ] {
            let reply = AcknowledgeReply::Refused { code: Some(code), error: error.into() };
            let action =
                ShareAction::AcknowledgeCompleted { from: named_partition(), offsets: SortedMap::new(), reply };
            trace.observe(SimTime::from_millis(at_ms), &"m".into(), &action);
        }
        assert_eq!(trace.lost_locks, [SimTime::from_millis(1)]);
    }

    #[test]
    fn delivery_is_no_progress_when_its_count_repeats() {
        let mut trace = ShareGroupTrace::default();
        for (at_ms, delivery_count) in [(1, 1), (2, 2), (8, 2)] {
            let from = named_partition();
            let offset = Offset(0);
            let broker = BrokerId(1);
            let delivery = ShareDelivery { from, offset, tag: None, delivery_count, broker, is_read_committed: false };
            trace.observe(SimTime::from_millis(at_ms), &"m".into(), &ShareAction::Delivered(delivery));
        }
        trace.observe(
            SimTime::from_millis(9),
            &"m".into(),
            &ShareAction::Finished { topic: "orders".into(), lag: Some(1) },
        );
        assert_eq!(trace.endings["orders"], (Some(1), Duration::from_millis(7)));
        let served = named_partition().by_id();
        let starved = TopicPartition { partition: PartitionIndex(9), ..served };
        assert_eq!([served, starved].map(|tp| trace.worked_for(tp)), [2, 0].map(Duration::from_millis));
        trace.begin_progress_check(SimTime::from_millis(9));
        assert_eq!(trace.worked_for(served), Duration::ZERO);
    }
}
