//! Pure. Mutants of share groups. Each is a bug that Kafka has had.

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
];
