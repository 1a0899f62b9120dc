//! The event of a replica's tiered storage.

use protocol::ids::TopicPartition;
use runtime::observe::{Digest, Event};
use storage::remote::RemoteTier;

/// A replica's view of the remote tier has changed. The event precedes any change of the local log that follows from it.
#[derive(Clone, Debug)]
pub struct TierEvent {
    /// The replica's partition.
    pub partition: TopicPartition,
    /// Whether the replica goes by `remote.storage.enable=true`.
    pub is_tiered: bool,
    /// Whether it also knows that the topic has its manifests, and may therefore have offloaded records.
    pub is_confirmed: bool,
    /// `None` unless it is elected and has read the manifest.
    pub tier: Option<RemoteTier>,
}

impl Event for TierEvent {
    fn kind(&self) -> &'static str {
        "remote-tier-changed"
    }

    fn digest(&self, into: &mut Digest) {
        into.i64(self.partition.partition.0.into());
        into.u64(self.is_tiered.into());
        into.u64(self.is_confirmed.into());
        if let Some(tier) = &self.tier {
            into.i64(tier.log_start_offset().0);
            into.i64(tier.end_offset().0);
        }
    }
}
