//! The event of a replica's tiered storage.

use protocol::ids::{Offset, TopicPartition};
use runtime::observe::{Digest, Event};
use storage::remote::RemoteTier;

/// A replica's view of the remote tier has changed. The event precedes any change of the local log that follows from it.
#[derive(Clone, Debug)]
pub struct TierEvent {
    /// The replica's partition.
    pub partition: TopicPartition,
    /// The offset below which it knows the records to be deleted. `None` unless it goes by `remote.storage.enable=true`.
    pub log_start_offset: Option<Offset>,
    /// `None` unless it is elected and has read the manifest.
    pub tier: Option<RemoteTier>,
    /// Whether it has yet to learn that its log is no older than the object store.
    pub awaits_store: bool,
}

impl Event for TierEvent {
    fn kind(&self) -> &'static str {
        "remote-tier-changed"
    }

    fn digest(&self, into: &mut Digest) {
        into.i64(self.partition.partition.0.into());
        into.i64(self.log_start_offset.unwrap_or(Offset::UNKNOWN).0);
        if let Some(tier) = &self.tier {
            into.i64(tier.log_start_offset().0);
            into.i64(tier.end_offset().0);
        }
    }
}
