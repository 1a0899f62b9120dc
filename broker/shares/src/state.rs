//! Pure. The durable state of a share partition, and how a write is merged into it (`PersisterStateBatchCombiner`).
//!
//! A write that timed out may arrive after later writes of the same leader, and no epoch separates them. Merging
//! therefore takes only maxima: the result depends neither on the order of the writes nor on how often each arrives.
//! Kafka compares delivery counts first. Here a record that has left delivery never returns to it, whatever its count.

use instrumentation::mutant;
use protocol::{
    ids::{LeaderEpoch, Offset},
    share::{DeliveryState, StateBatch, StateEpoch},
};
use std::collections::BinaryHeap;

/// What the share coordinator stores for one share partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ShareState {
    /// The epoch of the last initialization.
    pub state_epoch: StateEpoch,
    /// The highest leader epoch in which the state was read.
    pub leader_epoch: LeaderEpoch,
    /// The offset below which all records are finished, or `None` until a leader applies `share.auto.offset.reset`.
    pub start_offset: Option<Offset>,
    /// Disjoint ranges from the start offset on, in ascending order. The offsets between them are available.
    pub batches: Vec<StateBatch>,
    /// The number of finished records from the start offset on (KIP-1226), or -1 if it is unknown.
    pub delivery_complete_count: i32,
}

/// The summary of a share partition that is not initialized.
impl Default for ShareState {
    fn default() -> Self {
        Self {
            state_epoch: StateEpoch(0),
            leader_epoch: LeaderEpoch(0),
            start_offset: None,
            batches: Vec::new(),
            delivery_complete_count: -1,
        }
    }
}

impl ShareState {
    /// Returns the state without its batches.
    pub(crate) fn summary(&self) -> Self {
        Self { batches: Vec::new(), ..*self }
    }

    /// Returns the number of unfinished offsets below the partition's `high_watermark` (KIP-1226), if it is known.
    pub fn lag(&self, high_watermark: Offset) -> Option<i64> {
        let finished = u32::try_from(self.delivery_complete_count).ok()?;
        let distance = high_watermark.0.saturating_sub(self.start_offset?.0);
        // A reset or an unclean election can leave the start offset beyond the end.
        Some(distance.saturating_sub(finished.into()).max(0))
    }

    /// Returns the state after a write, whose batches may overlap and be in any order.
    #[mutant("share-lag-omits-released", batch.state.is_finished() => true)]
    pub(crate) fn merged(
        &self,
        leader_epoch: LeaderEpoch,
        start_offset: Option<Offset>,
        batches: &[StateBatch],
    ) -> Self {
        let start_offset = self.start_offset.max(start_offset);
        let batches = combine([&self.batches[..], batches].concat(), start_offset.unwrap_or(Offset::ZERO));
        let finished = batches.iter().filter(|batch| batch.state.is_finished());
        let count: i64 = finished.map(|batch| batch.last_offset.0 - batch.first_offset.0 + 1).sum();
        Self {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch.max(leader_epoch),
            start_offset,
            batches,
            delivery_complete_count: start_offset.map_or(-1, |_| i32::try_from(count).unwrap_or(i32::MAX)),
        }
    }
}

/// Converts a start offset of a message or a record, in which -1 means none.
pub(crate) fn start_from_wire(offset: i64) -> Option<Offset> {
    (offset >= 0).then_some(Offset(offset))
}

/// The inverse of [`start_from_wire`].
pub(crate) fn start_to_wire(offset: Option<Offset>) -> i64 {
    offset.unwrap_or(Offset::UNKNOWN).0
}

/// Converts a batch of a message or a record, unless it is invalid.
pub(crate) fn batch_from_wire(first: i64, last: i64, state: i8, delivery_count: i16) -> Option<StateBatch> {
    let state = DeliveryState::from_code(state)?;
    let is_valid = 0 <= first && first <= last && last < i64::MAX && delivery_count >= 0;
    is_valid.then_some(StateBatch { first_offset: Offset(first), last_offset: Offset(last), state, delivery_count })
}

/// Orders the writes of one offset.
fn precedence(batch: &StateBatch) -> (bool, i16, DeliveryState) {
    (batch.state > DeliveryState::Acquired, batch.delivery_count, batch.state)
}

/// Gives each offset from `next` on the batch with the highest precedence, and joins equal neighbours.
fn combine(mut batches: Vec<StateBatch>, mut next: Offset) -> Vec<StateBatch> {
    batches.sort_by_key(|batch| batch.first_offset);
    let mut later = batches.into_iter().peekable();
    let mut begun = BinaryHeap::new();
    let mut combined: Vec<StateBatch> = Vec::new();
    loop {
        while let Some(batch) = later.next_if(|batch| batch.first_offset <= next) {
            begun.push((precedence(&batch), batch));
        }
        while begun.peek().is_some_and(|(_, batch)| batch.last_offset < next) {
            begun.pop();
        }
        next = match (begun.peek(), later.peek()) {
            (None, None) => return combined,
            (None, Some(following)) => following.first_offset,
            (Some(&(rank, best)), following) => {
                let last_offset =
                    following.map_or(best.last_offset, |it| it.first_offset.plus(-1).min(best.last_offset));
                match combined.last_mut().filter(|last| last.last_offset.plus(1) == next && precedence(last) == rank) {
                    Some(last) => last.last_offset = last_offset,
                    None => combined.push(StateBatch { first_offset: next, last_offset, ..best }),
                }
                last_offset.plus(1)
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    proptest! {
        #[test]
        fn merge_matches_model_in_any_order(writes in vec((-1..9_i64, 0..30_i64, 0..9_i64, 0..5_i8, 0..3_i16), 1..9)) {
            let (starts, batches): (Vec<_>, Vec<_>) = writes
                .into_iter()
                .map(|(start, first, more, state, count)| {
                    (start_from_wire(start), batch_from_wire(first, first + more, state, count).unwrap())
                })
                .unzip();
            let merge = |state: ShareState, at: usize| state.merged(LeaderEpoch(0), starts[at], &[batches[at]]);
            let state = (0..starts.len()).fold(ShareState::default(), merge);
            prop_assert_eq!(&state, &(0..starts.len()).rev().chain([0]).fold(ShareState::default(), merge));
            for offset in (0..40).map(Offset) {
                let covers = |batch: &&StateBatch| (batch.first_offset..=batch.last_offset).contains(&offset);
                let best = batches.iter().filter(covers).map(precedence).max();
                let stored: Vec<_> = state.batches.iter().filter(covers).map(precedence).collect();
                prop_assert_eq!(stored, Vec::from_iter(best.filter(|_| Some(offset) >= state.start_offset)));
            }
        }
    }
}
