//! Pure. The reasons for which an invariant accepts what would otherwise be a violation. A run counts each use, and a
//! sweep prints the counts, so that an exemption which hides much is noticed.

use super::Ledger;
use collections::SortedMap;

/// Why a check that failed is not a violation. `docs/invariants.md` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// The faults destroyed the record at this offset, or the one at which the consumer was.
    LostRecord,
    /// The replica may still have records that its partition has lost, and has not rejoined the ISR since.
    SupersededReplica,
    /// The partition has lost records in the middle of its log.
    GapInLog,
    /// A replica was compacted while it had records that the partition then lost.
    CompactedBeforeLoss,
    /// The faults destroyed a record of the group.
    LostGroupState,
    /// The faults destroyed a record, a marker or a coordinator's state of the transactional id.
    LostTransactionState,
    /// The partition has lost records, or some partition has and the check concerns no single one.
    LossInPartition,
    /// The faults exceed what the partition tolerates, and its replicas have not all caught up since.
    ExceededTolerance,
    /// The controllers were restored from a backup.
    QuorumRestored,
    /// The error of a clock is large enough to explain an early deletion.
    ClockError,
    /// The group's offset expired between two transactions that processed the same input.
    ExpiredOffset,
    /// A late request may have joined or ended a transaction of version 1 (KAFKA-17754).
    LateTransactionRequest,
    /// An offset commit arrived after its member's next one, and moved the offset back over this record.
    LateCommit,
    /// A write to a coordinator's log failed, and the contents of the log are unknown.
    UnreportedWrite,
    /// The records that a replica removes are in a quarantined copy.
    QuarantinedCopy,
    /// A replica outside the ISR truncates committed records to fetch them again.
    RefetchedRecords,
    /// A flipped bit may have moved the start of a leader epoch within a gap that compaction left on the leader.
    FlippedEpochStart,
    /// A former leader may have overwritten a batch while it was sending it.
    TruncatedWhileSent,
    /// A send without a result may have replaced the value that compaction removed.
    IndeterminateSend,
    /// The group has read an earlier topic of the same name.
    RecreatedTopic,
    /// The scenario shortens `producer.id.expiration.ms`.
    ExpiredProducer,
    /// A producer's later batches were lost, and its earlier ones are below the leader's log start offset.
    ForgottenProducer,
    /// A move between log directories is throttled, or waits for the repair of its log.
    SlowMove,
    /// A replica lost a tombstone or a marker in a power loss or a restore, and its leader has removed it since.
    LostTombstone,
    /// A static member missed a rebalance, and stayed in its group (KIP-345).
    MissedRebalance,
    /// `buggify!` may have injected the error that a client received.
    InjectedError,
}

impl Exemption {
    /// Returns the name in reports, such as `lost_record`.
    pub fn name(self) -> String {
        let words = format!("{self:?}").chars().fold(String::new(), |mut name, letter| {
            name.extend(letter.is_uppercase().then_some('_'));
            name.push(letter.to_ascii_lowercase());
            name
        });
        words[1..].to_owned()
    }
}

impl Ledger {
    /// Counts one use of an exemption. Returns `true`, so that it can end the condition under which it applies. Call it
    /// only when the check would otherwise fail.
    pub fn exempt(&self, exemption: Exemption) -> bool {
        *self.exemptions.borrow_mut().entry(exemption).or_default() += 1;
        true
    }

    /// Returns how often each exemption has applied, by name.
    pub fn exemptions(&self) -> SortedMap<String, u64> {
        let history = self.client_transactions.stats();
        let of_history =
            [(Exemption::LateTransactionRequest, history.forgiven), (Exemption::ExpiredOffset, history.reprocessed)];
        let mut counts = self.exemptions.borrow().clone();
        for (exemption, count) in of_history.into_iter().filter(|(_, count)| *count > 0) {
            *counts.entry(exemption).or_default() += count;
        }
        counts.into_iter().map(|(exemption, count)| (exemption.name(), count)).collect()
    }
}
