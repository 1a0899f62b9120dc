//! The mutants of the journal, one or more for each rule that keeps it safe.

use super::Mutant;

pub(super) const ALL: &[Mutant] = &[
    Mutant {
        name: "journal-skips-epochs",
        source: "The journal of BookKeeper",
        about: "the journal takes the first records of a leader epoch that is not checkpointed",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "recovery-point-counts-journal",
        source: "The journal of BookKeeper",
        about: "the checkpointed recovery point covers records that only the journal keeps",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "stale-tag-stays",
        source: "The journal of BookKeeper",
        about: "the entries of truncated records stay valid, so a replay brings them back",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "recovery-keeps-journal-tag",
        source: "The journal of BookKeeper",
        about: "the entries of a log stay valid after its recovery",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "journal-is-not-replayed",
        source: "The journal of BookKeeper",
        about: "a broker ignores its journal after a power loss",
        expected: &["recovery_keeps_synced"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "replay-trusts-segment-length",
        source: "The journal of BookKeeper",
        about: "a replay skips the bytes that a segment seems to have",
        expected: &["no_false_corruption_reports", "promises_are_durable", "recovery_keeps_synced"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "replay-is-not-synced",
        source: "The journal of BookKeeper",
        about: "a replay empties the journal without a sync of the segments that it has written",
        expected: &["promises_are_durable", "recovery_keeps_synced"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "retirement-skips-segments",
        source: "The journal of BookKeeper",
        about: "the journal reuses its space after a sync of only some of its segments",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "journal-overwrites-unretired",
        source: "The journal of BookKeeper",
        about: "a full journal overwrites entries whose segments are not synced",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "rounds-share-blocks",
        source: "The journal of BookKeeper",
        about: "a round of the journal starts in the block of the previous one",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "failed-journal-sync-is-ignored",
        source: "The journal of BookKeeper",
        about: "a failed write of the journal counts as durable",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
    Mutant {
        name: "journal-before-upgrade",
        source: "The journal of BookKeeper",
        about: "a broker uses its journal while it may still return to an earlier build",
        expected: &["promises_are_durable"],
        seeds_max: 5_000,
    },
];
