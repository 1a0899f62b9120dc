//! Pure. Mutants of share groups. Most are bugs that Kafka has had.

use super::Mutant;

pub(super) const ALL: &[Mutant] = &[
    Mutant {
        name: "share-read-does-not-fence",
        source: "KAFKA-17796",
        about: "a read of the share state does not store the reader's leader epoch",
        expected: &["stale_share_leaders_are_fenced"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-acquires-unwritten-release",
        source: "KAFKA-18084",
        about: "a member acquires a record whose release is still being written",
        expected: &["delivery_states_are_legal"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-load-skips-holes",
        source: "KAFKA-18494",
        about: "a new leader takes the offsets between the stored ranges for finished",
        expected: &["share_groups_skip_nothing"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-acquires-from-batch-start",
        source: "KAFKA-19954",
        about: "an acquisition at a start offset inside a batch covers the whole batch",
        expected: &["one_holder"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-start-passes-unwritten",
        source: "KAFKA-19436",
        about: "the start offset passes an acknowledgement that is not stored yet",
        expected: &["share_groups_skip_nothing"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-close-keeps-locks",
        source: "KAFKA-17396",
        about: "the end of a share session releases no record",
        expected: &["locks_end_on_time"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-close-refunds-delivery",
        source: "KAFKA-19972",
        about: "the end of a share session lowers the delivery count, so a poison record is never given up",
        expected: &["delivery_states_are_legal"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-initialization-not-resumed",
        source: "KAFKA-19204",
        about: "a new group coordinator does not resume the initialization of a share partition",
        expected: &["settles"],
        seeds_max: 400,
    },
    Mutant {
        name: "added-share-partition-starts-at-end",
        source: "KAFKA-20742",
        about: "a share group starts at the end of a partition that was added to its topic",
        expected: &["share_groups_skip_nothing"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-confirms-before-write",
        source: "KIP-932",
        about: "a leader confirms an acknowledgement before the share coordinator has it",
        expected: &["acknowledgements_are_durable"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-delivers-aborted",
        source: "KIP-932",
        about: "a share group with read_committed gets aborted records",
        expected: &["deliveries_match_log"],
        seeds_max: 400,
    },
    Mutant {
        name: "share-state-pruned-too-far",
        source: "ShareCoordinatorOffsetsManager",
        about: "the share coordinator prunes snapshots that a replay needs",
        expected: &["share_state_matches_log"],
        seeds_max: 400,
    },
    Mutant {
        name: "dead-letter-is-not-retried",
        source: "KIP-1191",
        about: "a leader archives a record although the write of its dead letter has failed",
        expected: &["dead_letters_are_kept"],
        seeds_max: 400,
    },
];
