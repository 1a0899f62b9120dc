//! Pure. Divergence detection for the metadata log: identifies the history that an image belongs to.
//!
//! Controllers that are restored from a backup write different records at offsets that were already used. Each active
//! controller therefore starts its term with a record that holds a random id, and the image keeps the start offset of
//! each term, as a partition's log does for leader epochs (KIP-101). Two logs with the same term id at an offset are
//! identical up to that offset.
//!
//! A broker sends its offset and term id when it fetches metadata and when it registers. If the controllers do not have
//! that position, they were restored: the broker restarts, and `controller/src/control/partitions/restore.rs` puts
//! every partition into unclean recovery. `docs/backup.md` has the procedures.

use super::Image;
use protocol::ids::{MetadataOffset, TermId};
use protocol::internal::{MetadataCheckpoint, MetadataPosition};
use serde::{Deserialize, Serialize};

/// The maximum number of terms that an image retains.
const TERMS_MAX: usize = 1_024;

/// The terms of the active controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ControllerTerms {
    /// The id of the first term, which identifies the quorum.
    quorum_id: Option<TermId>,
    /// The most recent terms with their start offsets, oldest first.
    starts: Vec<(MetadataOffset, TermId)>,
}

impl ControllerTerms {
    pub(crate) fn push(&mut self, start: MetadataOffset, term_id: TermId) {
        self.quorum_id.get_or_insert(term_id);
        let starts = &mut self.starts;
        if starts.len() >= TERMS_MAX {
            starts.remove(0);
        }
        starts.push((start, term_id));
    }

    /// Returns the term of the record before `end`, if it is known.
    fn before(&self, end: MetadataOffset) -> Option<TermId> {
        self.starts.iter().rev().find(|(start, _)| *start < end).map(|(_, term_id)| *term_id)
    }
}

/// Identifies the sequence of metadata records that a node has applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataHistory {
    end: MetadataOffset,
    terms: ControllerTerms,
}

impl MetadataHistory {
    /// Returns the end offset and the term id of the last record.
    pub fn position(&self) -> MetadataPosition {
        MetadataPosition { offset: self.end, term_id: self.terms.before(self.end) }
    }

    /// Returns the id of the first term, which identifies the quorum.
    pub fn quorum_id(&self) -> Option<TermId> {
        self.terms.quorum_id
    }

    /// Gives a history without records the id of the quorum that it will come from.
    #[must_use]
    pub fn or_of_quorum(mut self, quorum_id: Option<TermId>) -> Self {
        self.terms.quorum_id = self.terms.quorum_id.or(quorum_id);
        self
    }

    /// Returns whether a node at `position` has applied a prefix of this history. Only the offsets are compared if the
    /// term at that offset is no longer retained, or if the offset precedes the first term.
    pub fn contains(&self, position: MetadataPosition) -> bool {
        let is_same_term = match self.terms.before(position.offset) {
            Some(term_id) => position.term_id == Some(term_id),
            None => position.term_id.is_none() || self.terms.starts.len() >= TERMS_MAX,
        };
        position.offset <= self.end && is_same_term
    }

    /// Returns whether neither history is a prefix of the other.
    pub fn diverges_from(&self, other: &Self) -> bool {
        !self.contains(other.position()) && !other.contains(self.position())
    }
}

impl Image {
    /// Returns the id of the first term, which identifies the quorum.
    pub fn quorum_id(&self) -> Option<TermId> {
        self.terms.quorum_id
    }

    /// Returns the history that led to this image.
    pub fn history(&self) -> MetadataHistory {
        MetadataHistory { end: self.offset, terms: ControllerTerms::clone(&self.terms) }
    }

    /// Returns the summary of this image that a broker persists across restarts. Iterates over all partitions.
    pub fn checkpoint(&self) -> MetadataCheckpoint {
        MetadataCheckpoint {
            position: self.history().position(),
            quorum_id: self.terms.quorum_id,
            leader_epoch_max: self.partitions().map(|(_, state)| state.leader_epoch).max().unwrap_or_default(),
            next_producer_id: self.producer_ids.next_producer_id,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{delta::Delta, record::Record};

    /// Returns the image after one more term with `records` no-op records.
    fn term(image: &Image, id: u64, records: usize) -> Image {
        let mut delta = Delta::new(image);
        delta.apply(&Record::LeaderChange { term_id: TermId(id) });
        (0..records).for_each(|_| delta.apply(&Record::NoOp));
        delta.finish().0
    }

    #[test]
    fn restored_history_contains_backup_and_diverges_from_lost_records() {
        let backup = term(&Image::default(), 1, 5);
        let lost = term(&Image::default(), 1, 6);
        assert!(!backup.history().diverges_from(&lost.history()), "a lagging history has not diverged");
        for records in [0, 1, 50] {
            let restored = term(&backup, 2, records).history();
            assert!(restored.contains(backup.history().position()));
            assert!(restored.contains(MetadataPosition::default()));
            for lost in [lost.history(), term(&backup, 3, 1).history()] {
                assert!(!restored.contains(lost.position()));
                assert!(restored.diverges_from(&lost) && lost.diverges_from(&restored));
            }
        }
    }

    #[test]
    fn history_keeps_its_quorum_id_and_old_positions_after_many_terms() {
        let first = term(&Image::default(), 1, 2);
        let image = (2..2 * TERMS_MAX as u64).fold(first.clone(), |image, id| term(&image, id, 0));
        assert_eq!((image.terms.starts.len(), image.history().quorum_id()), (TERMS_MAX, Some(TermId(1))));
        assert!(image.history().contains(first.history().position()));
        assert_eq!(Image::decode(&image.encode()).unwrap(), image);
    }
}
