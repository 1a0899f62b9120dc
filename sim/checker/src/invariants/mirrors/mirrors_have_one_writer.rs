//! Pure. Only copiers append to a mirror until it is promoted, and none appends after anyone else has. Otherwise one offset
//! would stand for two records.

use super::MirrorWrite;
use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use collections::SortedSet;
use protocol::ids::{LeaderEpoch, Offset, TopicPartition};

/// Detects a producer's batch before a promotion, and a copier's after a producer's.
pub const INVARIANT: Invariant = Invariant {
    name: "mirrors_have_one_writer",
    description: "no producer appends to a mirror before its promotion, and no copier after a producer",
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::stateful::<MirrorsHaveOneWriter>(&[EventKind::Log])
};

#[derive(Default)]
struct MirrorsHaveOneWriter {
    /// The batches of producers in former mirrors.
    produced: SortedSet<(TopicPartition, Offset, LeaderEpoch)>,
}

impl Check for MirrorsHaveOneWriter {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let Some(MirrorWrite { tp, topic, batch, earlier, is_copied }) = MirrorWrite::of(ledger, observed) else {
            return Ok(());
        };
        let offset = batch.base_offset;
        if !is_copied {
            self.produced.insert((tp, offset, batch.leader_epoch));
            if !topic.is_promoted {
                return fail!(offset(tp, offset), "{tp}: a producer appends at offset {offset} before the promotion");
            }
        } else if earlier.last().is_some_and(|last| self.produced.contains(&(tp, last.base_offset, last.leader_epoch)))
        {
            return fail!(offset(tp, offset), "{tp}: a copier appends at offset {offset} after a producer");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::{
        fixture::assert_violation,
        mirrors::fixture::{COPY, record, with_mirror},
    };

    #[test]
    fn producer_follows_copier_only_after_promotion() {
        let copied = || with_mirror(INVARIANT).copy_batch(&record(0, Some("a")));
        assert_violation(copied().write_batch(COPY, &record(1, Some("b"))).verdict, "before the promotion");

        let produced = copied().promote_mirror().write_batch(COPY, &record(1, Some("b")));
        assert_eq!(produced.verdict, Ok(()));
        assert_violation(produced.copy_batch(&record(2, Some("c"))).verdict, "after a producer");
    }
}
