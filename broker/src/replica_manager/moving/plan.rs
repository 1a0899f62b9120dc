//! Pure. Decides from which replica a future log takes each range of offsets.
//!
//! This is protocol-aware recovery (Alagappan et al., FAST 2018). Any replica may supply a range that it can verify,
//! provided that it has the same history there, and that compaction has left the two parts fit to be joined. Checked by
//! the invariants `damage_is_repaired` and `copies_miss_no_deletion`.
//!
//! Replicas compact independently, so everything below the expired tombstones comes from one of them. If every replica
//! is damaged there, the repair waits for an operator. Accepting the loss joins the logs anyway: a deleted key may then
//! return, and a transaction may lose its marker.

use instrumentation::mutant;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::internal::{CompactionState, LogDescription};
use std::ops::Range;

/// A replica that a future log can copy from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub broker: BrokerId,
    /// The ranges that it can supply, in ascending order.
    pub ranges: Vec<Range<Offset>>,
    pub compaction: CompactionState,
}

impl Source {
    /// Returns the replica's own log as a source.
    pub fn own(broker: BrokerId, log: &LogDescription) -> Self {
        Self::within(broker, log, log.offsets.clone())
    }

    /// Returns what the log of another replica can supply to a copy of `own`. `unclean_epoch` is the leader epoch of
    /// the partition's last unclean election.
    #[mutant("repair-ignores-leader-epochs", common_end(log, own) => log.offsets.end)]
    pub fn peer(
        broker: BrokerId,
        log: &LogDescription,
        own: &LogDescription,
        unclean_epoch: Option<LeaderEpoch>,
    ) -> Self {
        let end = common_end(log, own);
        // Its cleaner may have removed records in favour of later ones that the election has lost.
        let may_lack_records = log.agreed_epoch < unclean_epoch && log.compaction.compacted_below > end;
        Self::within(broker, log, if may_lack_records { end..end } else { log.offsets.start..end })
    }

    fn within(broker: BrokerId, log: &LogDescription, offsets: Range<Offset>) -> Self {
        let starts = [offsets.start].into_iter().chain(log.damage.iter().map(|damage| damage.end));
        let ends = log.damage.iter().map(|damage| damage.start).chain([offsets.end]);
        let ranges = starts.zip(ends).map(|(start, end)| start.max(offsets.start)..end.min(offsets.end));
        let ranges = ranges.filter(|range| !range.is_empty()).collect();
        Self { broker, ranges, compaction: log.compaction }
    }

    /// Returns the end of the range that has `offset`, if any.
    pub fn end_from(&self, offset: Offset) -> Option<Offset> {
        self.ranges.iter().find(|range| range.contains(&offset)).map(|range| range.end)
    }

    /// Returns the first offset from `offset` on that it can supply.
    fn first_from(&self, offset: Offset) -> Option<Offset> {
        self.ranges.iter().find(|range| range.end > offset).map(|range| range.start.max(offset))
    }
}

/// Returns the offset below which two logs have the same history: they are equal up to any offset at which they have
/// the same leader epoch (KIP-101). If compaction has left `one` only later epochs, nothing before them diverges, as
/// for a fetch (`LeaderEpochFileCache.endOffsetFor`).
fn common_end(one: &LogDescription, other: &LogDescription) -> Offset {
    for (epoch, _) in one.epochs.iter().rev() {
        if let Some(one_end) = epoch_end(one, *epoch)
            && let Some(other_end) = epoch_end(other, *epoch)
        {
            return one_end.min(other_end);
        }
    }

    let compacted_below = if let Some((first_epoch, first_offset)) = one.epochs.first()
        && let Some((other_last_epoch, _)) = other.epochs.last()
        && other_last_epoch < first_epoch
    {
        one.compaction.compacted_below.min(*first_offset)
    } else {
        Offset::ZERO
    };
    compacted_below.min(other.offsets.end)
}

/// Returns the offset after the last record of `leader_epoch`, or `None` if the log does not have that epoch.
fn epoch_end(log: &LogDescription, leader_epoch: LeaderEpoch) -> Option<Offset> {
    let index = log.epochs.binary_search_by_key(&leader_epoch, |(epoch, _)| *epoch).ok()?;
    match log.epochs.get(index + 1) {
        Some((_, next_start)) => Some(*next_start),
        None => Some(log.offsets.end),
    }
}

/// Returns `own` with the leader epochs that its sources must have. A log that has lost all of them with its batches
/// takes the latest history among `lenders`, whose last epoch it keeps in `borrowed`. Returns `None` if that has changed:
/// the copy must then start again, or it could join two logs that diverge.
pub fn with_history(
    own: &LogDescription,
    lenders: &[&LogDescription],
    borrowed: &mut Option<LeaderEpoch>,
) -> Option<LogDescription> {
    if own.epochs.first().is_some_and(|(_, start)| *start < own.offsets.end) {
        return borrowed.is_none().then(|| own.clone());
    }
    let histories = lenders.iter().filter_map(|log| Some((log.epochs.last()?.0, &log.epochs)));
    let Some((last, epochs)) = histories.max_by_key(|(last, _)| *last) else { return Some(own.clone()) };
    instrumentation::mark!(!own.damage.is_empty(), "a damaged log without leader epochs takes those of the leader");
    (*borrowed.get_or_insert(last) == last).then(|| LogDescription { epochs: epochs.clone(), ..own.clone() })
}

/// How far a future log is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopyPosition {
    /// The next offset to copy.
    pub offset: Offset,
    /// What the copied part lacks, or `None` if nothing is copied yet.
    pub compaction: Option<CompactionState>,
}

impl CopyPosition {
    /// Returns the position of an empty copy.
    pub fn at(offset: Offset) -> Self {
        Self { offset, compaction: None }
    }

    /// Returns the state of the copy once it continues from `source`, or `None` if it must not.
    #[mutant(
        "repair-keeps-compacted-prefix",
        own.continued_from(source.compaction, self.offset, self.compaction.is_none())
            => own.continued_from(source.compaction, self.offset, self.compaction.is_none()).or(Some(own))
    )]
    pub fn continued_from(&self, source: &Source) -> Option<CompactionState> {
        let own = self.compaction.unwrap_or_default();
        own.continued_from(source.compaction, self.offset, self.compaction.is_none())
    }
}

/// The next step of a future log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step<'a> {
    /// Copy from this source, at most up to this offset.
    Copy(&'a Source, Offset),
    /// Give up the records up to this offset.
    Skip(Offset),
    /// Start again, because another choice of sources leads to a complete copy.
    Restart,
    /// No complete copy is possible with these sources.
    Wait,
}

/// What a future log has to copy, and from where it can.
pub struct CopyPlan<'a> {
    /// The sources, with the cheapest one first.
    pub sources: &'a [Source],
    pub offsets: Range<Offset>,
    /// Whether an operator prefers an incomplete copy to none.
    pub accepts_loss: bool,
}

impl<'a> CopyPlan<'a> {
    /// Returns the next step of a copy that is not complete yet.
    #[mutant("repair-accepts-hole", self.accepts_loss => true)]
    pub fn next_step(&self, copy: CopyPosition) -> Step<'a> {
        if let Some((source, to)) = self.first_of_complete_copy(copy) {
            return Step::Copy(source, to);
        }
        if self.first_of_complete_copy(CopyPosition::at(self.offsets.start)).is_some() {
            return Step::Restart;
        }
        if !self.accepts_loss {
            return Step::Wait;
        }
        let mut to = self.offsets.end;
        for source in self.sources {
            if let Some(end) = source.end_from(copy.offset) {
                return Step::Copy(source, end.min(to));
            }
            to = source.first_from(copy.offset).map_or(to, |first| first.min(to));
        }
        Step::Skip(to)
    }

    /// Returns a step after which the copy can be completed.
    fn first_of_complete_copy(&self, copy: CopyPosition) -> Option<(&'a Source, Offset)> {
        // A source that is fit at one offset stays fit, except for one with the copy's own expiry, which another source
        // ends. So the later steps need no search if they stay with that expiry for as long as they can.
        let keeping_expiry = |at: &CopyPosition| {
            let next = self.steps(*at).map(|(_, next)| next);
            next.max_by_key(|next| next.compaction.map(|state| state.expiry.below))
        };
        let completes =
            |next| std::iter::successors(Some(next), keeping_expiry).any(|at| at.offset >= self.offsets.end);
        self.steps(copy).find(|(_, next)| completes(*next)).map(|(source, next)| (source, next.offset))
    }

    /// Returns each source that can continue the copy, with the position after its part.
    fn steps(&self, copy: CopyPosition) -> impl Iterator<Item = (&'a Source, CopyPosition)> {
        self.sources.iter().filter_map(move |source| Some((source, self.position_after(source, copy)?)))
    }

    /// Returns the position after the part that `source` supplies, or `None` if it cannot continue the copy.
    fn position_after(&self, source: &Source, copy: CopyPosition) -> Option<CopyPosition> {
        let mut end = source.end_from(copy.offset)?.min(self.offsets.end);
        let compaction = copy.continued_from(source)?;

        // The part ends early where the cheapest source can take over.
        if let Some(cheapest) = self.sources.first()
            && cheapest.broker != source.broker
        {
            let expired_below = cheapest.compaction.expiry.below.max(compaction.expiry.below);
            if let Some(takeover) = cheapest.first_from(copy.offset.max(expired_below))
                && takeover > copy.offset
            {
                end = end.min(takeover);
            }
        }
        Some(CopyPosition { offset: end, compaction: Some(compaction) })
    }
}

#[cfg(test)]
mod tests;
