//! Pure. The fate of each transaction, and what `read_committed` consumers must not have received.

use super::{Fate, MeasuredRecord, meter::Records};
use crate::event::{PartitionName, RecordTag};
use collections::SortedMap;
use protocol::ids::Offset;
use std::sync::Arc;

/// One transaction, as its producer and the consumers saw it.
#[derive(Clone, Debug, Default)]
pub(super) struct MeasuredTransaction {
    /// What the producer knows, or `None` until it commits or aborts.
    pub result: Option<Fate>,
    pub records: Vec<RecordTag>,
    /// The group and the offsets that it sent, until the first offset fetch after its commit.
    pub offsets: Option<(Arc<str>, SortedMap<PartitionName, Offset>)>,
    /// Whether an offset fetch returned its offsets, and whether that was before the producer committed.
    pub are_offsets_visible: bool,
    pub were_offsets_read_early: bool,
    /// Whether an offset fetch after the commit returned older offsets.
    pub are_offsets_missing: bool,
}

impl MeasuredTransaction {
    /// Returns the fate, and for a torn transaction a record that is missing from it, or else any.
    pub fn fate<'a>(
        &self,
        records: &'a Records,
        in_log: &SortedMap<RecordTag, Fate>,
    ) -> (Fate, Option<&'a MeasuredRecord>) {
        let own = || self.records.iter().map(|tag| &records[tag]);
        let missing = own().find(|record| in_log[&record.tag] == Fate::Lost);
        let is_visible = self.are_offsets_visible || own().any(|record| record.is_in_committed_read);
        // A pipeline processes its input again if the offsets of a commit are missing, even without any output.
        match (is_visible && missing.is_some()) || (self.are_offsets_missing && missing.is_none()) {
            true => (Fate::Torn, missing.or(own().next())),
            false => (self.result.unwrap_or(Fate::WithoutResult), None),
        }
    }

    /// Returns whether something that a consumer has received was not committed. `is_early` is whether the consumer
    /// received it before the producer had called commit.
    pub fn is_aborted_read(&self, is_early: bool) -> bool {
        is_early || self.result == Some(Fate::Aborted)
    }
}
