//! Pure. Mutants of mirrors and their copier.

use super::Mutant;

/// The mutants that only the workload `mirror` reaches.
pub const ALL: &[Mutant] = &[
    Mutant {
        name: "mirror-keeps-producer-id",
        source: "KIP-1279",
        about: "a copied batch keeps the source's producer",
        expected: &["mirrors_end_for_a_reason", "mirrors_match_source"],
        seeds_max: 200,
    },
    Mutant {
        name: "mirror-copies-aborted",
        source: "KIP-98",
        about: "the copier takes aborted records for committed ones",
        expected: &["mirrors_match_source"],
        seeds_max: 1_000,
    },
    Mutant {
        name: "mirror-ignores-expected-offset",
        source: "smoke",
        about: "a leader appends a copier's batches wherever its log ends",
        expected: &["mirrors_match_source"],
        seeds_max: 500,
    },
    Mutant {
        name: "mirror-stores-epoch-late",
        source: "KIP-320",
        about: "a copied batch names the source's leader epoch of the batch before it",
        expected: &["mirrors_match_source"],
        seeds_max: 500,
    },
    Mutant {
        name: "mirror-skips-validation-after-restart",
        source: "KIP-320",
        about: "a copier that starts does not check that the source still has what was copied",
        expected: &["mirrors_match_source"],
        seeds_max: 20_000,
    },
    Mutant {
        name: "mirror-commits-past-its-end",
        source: "smoke",
        about: "a group's offset is copied before its records",
        expected: &["mirrored_offsets_skip_nothing"],
        seeds_max: 2_000,
    },
    Mutant {
        name: "mirror-accepts-produce",
        source: "smoke",
        about: "a producer can write to a mirror before its promotion",
        expected: &["mirrors_have_one_writer"],
        seeds_max: 200,
    },
    Mutant {
        name: "mirror-misses-tombstone",
        source: "KIP-534",
        about: "the copier goes on after the source has removed a tombstone that it has not copied",
        expected: &["mirrors_match_source"],
        seeds_max: 20_000,
    },
    Mutant {
        name: "mirror-promotes-while-source-grows",
        source: "smoke",
        about: "a promotion does not check that the source is idle",
        expected: &["mirrors_end_for_a_reason"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "mirror-starts-after-source",
        source: "smoke",
        about: "a mirror that the source's start has passed goes on one offset later than that",
        expected: &["mirrors_match_source"],
        seeds_max: 20_000,
    },
    Mutant {
        name: "mirror-ignores-longer-retention",
        source: "smoke",
        about: "a mirror follows the source's start, although it is meant to keep its records for longer",
        expected: &["mirrors_match_source"],
        seeds_max: 20_000,
    },
    Mutant {
        name: "mirror-starts-after-any-marker",
        source: "smoke",
        about: "a leader takes the gap marker of a transaction for a lead-in, and deletes the records before it",
        expected: &["deletion_is_allowed"],
        seeds_max: 1_000,
    },
    Mutant {
        name: "mirror-rewinds-moved-group",
        source: "smoke",
        about: "the copier commits a group's offset of the source over a higher one in the target",
        expected: &["moved_groups_stay_ahead"],
        seeds_max: 20_000,
    },
];
