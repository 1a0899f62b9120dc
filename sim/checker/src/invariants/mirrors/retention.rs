//! Pure. Compares the retention of a mirror with that of its source. A copier may have seen any value that a config has had,
//! so after a change the mirror's retention may count as both longer and no longer.

use crate::ledger::Ledger;
use metadata::config::topic_keys;
use protocol::ids::TopicId;
use std::ops::RangeInclusive;

const UNLIMITED: u64 = u64::MAX;

/// The retention settings that a topic has had.
pub(super) struct RetentionHistory {
    /// Whether its `cleanup.policy` has ever included `delete`.
    pub has_deleted: bool,
    /// Whether it has always done so.
    pub has_always_deleted: bool,
    /// The lowest and the highest `retention.ms` and `retention.bytes` that were in effect.
    limits: [RangeInclusive<u64>; 2],
}

impl RetentionHistory {
    pub fn of(ledger: &Ledger, topic_id: TopicId) -> Self {
        // The ledger lacks the last configs of a deleted topic.
        if ledger.metadata.image.topic(topic_id).is_none() {
            return Self { has_deleted: true, has_always_deleted: false, limits: [0..=UNLIMITED, 0..=UNLIMITED] };
        }
        let policies = ledger.configs().all_topic_values(topic_id, topic_keys::CLEANUP_POLICY);
        let deleting = policies.iter().filter(|policy| policy.iter().any(|name| name == "delete")).count();
        let has_deleted = deleting > 0;
        let has_always_deleted = deleting == policies.len();

        let limits = [topic_keys::RETENTION_MS, topic_keys::RETENTION_BYTES].map(|key| {
            let values = ledger.configs().all_topic_values(topic_id, key);
            let values = Vec::from_iter(values.into_iter().map(|value| u64::try_from(value).unwrap_or(UNLIMITED)));
            let lowest = values.iter().copied().min().filter(|_| has_deleted);
            let highest = values.iter().copied().max().filter(|_| has_always_deleted);
            lowest.unwrap_or(UNLIMITED)..=highest.unwrap_or(UNLIMITED)
        });
        Self { has_deleted, has_always_deleted, limits }
    }

    /// Returns whether neither limit of this mirror need have been higher than the source's.
    pub fn may_be_within(&self, source: &Self) -> bool {
        self.limits.iter().zip(&source.limits).all(|(own, source)| own.start() <= source.end())
    }

    /// Returns whether a limit of this mirror may have been higher than the source's.
    pub fn may_exceed(&self, source: &Self) -> bool {
        self.limits.iter().zip(&source.limits).any(|(own, source)| own.end() > source.start())
    }
}
