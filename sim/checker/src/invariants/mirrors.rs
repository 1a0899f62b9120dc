//! Pure. Invariants of mirrors: topics that have the records of another topic at the same offsets.

use super::{AnyEvent, Invariant, Ledger, ObservedEvent};
use crate::ledger::{Batch, MirrorTopic, ServedRequest};
use protocol::ids::TopicPartition;
use storage::event::{AppendOrigin, LogEvent};

#[cfg(test)]
mod fixture;
mod mirrored_offsets_skip_nothing;
mod mirrors_end_for_a_reason;
mod mirrors_have_one_writer;
mod mirrors_match_source;
mod moved_groups_stay_ahead;
mod retention;

pub(super) const ALL: &[Invariant] = &[
    mirrors_have_one_writer::INVARIANT,
    mirrors_match_source::INVARIANT,
    mirrored_offsets_skip_nothing::INVARIANT,
    moved_groups_stay_ahead::INVARIANT,
    mirrors_end_for_a_reason::INVARIANT,
];

/// A batch that the leader of a present or former mirror has just appended.
struct MirrorWrite<'a> {
    tp: TopicPartition,
    topic: &'a MirrorTopic,
    batch: &'a Batch,
    /// The batches before it in that leader's log.
    earlier: &'a [Batch],
    /// Whether it comes from a copier.
    is_copied: bool,
}

impl<'a> MirrorWrite<'a> {
    fn of(ledger: &'a Ledger, observed: &ObservedEvent<'_>) -> Option<Self> {
        let AnyEvent::Log(&LogEvent::Appended { partition: tp, origin: AppendOrigin::Leader, .. }) = observed.event
        else {
            return None;
        };
        let topic = ledger.mirrors.get(tp.topic_id)?;
        let (batch, earlier) = ledger.nodes.replica(observed.broker, tp)?.log.all().split_last()?;
        let is_copied = ledger.requests.running().is_some_and(ServedRequest::is_mirror_append);
        Some(Self { tp, topic, batch, earlier, is_copied })
    }
}
