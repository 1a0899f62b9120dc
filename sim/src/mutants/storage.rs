//! Pure. Mutants of storage: disk errors, recovery, retention and compaction.

use super::Mutant;

/// The mutants of storage.
pub const ALL: &[Mutant] = &[
    Mutant {
        name: "failed-sync-is-ignored",
        source: "PostgreSQL's fsync of 2018, KIP-112",
        about: "a failed fsync is treated as successful",
        expected: &[
            "recovery_keeps_synced",
            "acked_records_are_durable",
            "isr_covers_high_watermark",
            "leader_is_complete",
            "settles",
        ],
        seeds_max: 200,
    },
    Mutant {
        name: "append-after-failure",
        source: "KAFKA-3955, KIP-112",
        about: "a log accepts appends after a failed write",
        expected: &["failure_is_final", "panic"],
        seeds_max: 200,
    },
    Mutant {
        name: "unchecked-reads",
        source: "Kafka leaves CRC validation to the recipient",
        about: "a leader sends the batches that it reads from disk without checking their CRCs",
        expected: &["corruption_is_never_served", "settles", "one_value_per_offset", "polls_in_order"],
        seeds_max: 1000,
    },
    Mutant {
        name: "epochs-kept-on-truncation",
        source: "smoke",
        about: "a truncated log keeps the leader epochs of the removed records",
        expected: &["epoch_cache_matches_log", "prefixes_agree", "panic"],
        seeds_max: 200,
    },
    Mutant {
        name: "producer-state-not-rebuilt",
        source: "Redpanda #3039, KAFKA-9892",
        about: "after a restart the producer state is loaded from the last snapshot without replaying the later batches",
        expected: &["producer_sequence", "one_offset_per_value", "send_order", "settles"],
        seeds_max: 1000,
    },
    Mutant {
        name: "crash-in-recovery-is-clean",
        source: "KAFKA-10471",
        about: "the clean shutdown file still exists when the broker starts to serve requests",
        expected: &[
            "unflushed_data_is_recovered",
            "recovery_keeps_synced",
            "no_truncation_of_committed",
            "crashed_replica_is_ineligible",
            "isr_covers_high_watermark",
            "leader_is_complete",
            "panic",
            "settles",
        ],
        seeds_max: 1000,
    },
    Mutant {
        name: "topic-id-lost-on-restart",
        source: "KIP-516",
        about: "a restarted broker opens its logs without the topic ids under which they were written",
        expected: &["log_matches_topic_id"],
        seeds_max: 200,
    },
    Mutant {
        name: "lost-data-as-compaction-gap",
        source: "invariant 66",
        about: "recovery of a compacted log mistakes records that never reached the disk for a compaction gap",
        expected: &[
            "unflushed_data_is_recovered",
            "recovery_keeps_synced",
            "prefixes_agree",
            "compaction_keeps_latest_value",
        ],
        seeds_max: 1000,
    },
    Mutant {
        name: "retention-past-hw",
        source: "KAFKA-5634",
        about: "retention deletes uncommitted records",
        expected: &["deletion_is_allowed", "high_watermark_is_covered", "acked_records_are_durable", "panic"],
        seeds_max: 200,
    },
    Mutant {
        name: "clock-jump-deletes-segments",
        source: "UnifiedLog.deleteRetentionMsBreachedSegments",
        about: "retention deletes recent segments after the wall clock jumps forward",
        expected: &["deletion_is_allowed"],
        seeds_max: 1000,
    },
    Mutant {
        name: "compacts-above-hw",
        source: "LogCleanerManager.cleanableOffsets",
        about: "the cleaner treats a record above the high watermark as the latest value of its key",
        expected: &["compaction_keeps_latest_value"],
        seeds_max: 1000,
    },
    Mutant {
        name: "tombstone-removed-early",
        source: "KAFKA-4529, KIP-534",
        about: "the next compaction removes a tombstone regardless of delete.retention.ms",
        expected: &["compaction_keeps_latest_value"],
        seeds_max: 500,
    },
];
