//! Pure. Mutants of consumer groups: the coordinator, assignments and committed offsets.

use super::Mutant;

/// The mutants of consumer groups.
pub const ALL: &[Mutant] = &[
    Mutant {
        name: "coordinator-responds-before-commit",
        source: "CoordinatorRuntime",
        about: "a coordinator responds before its records are committed",
        expected: &["offset_commits_are_durable", "generations_advance"],
        seeds_max: 200,
    },
    Mutant {
        name: "applies-after-failed-append",
        source: "CoordinatorRuntime, SnapshottableCoordinator.revertLastWrittenOffset",
        about: "a coordinator applies the records of an operation although their append failed",
        expected: &["generations_advance", "offset_commits_are_durable", "one_owner"],
        seeds_max: 200,
    },
    Mutant {
        name: "serves-before-loaded",
        source: "invariant 60, CoordinatorLoaderImpl",
        about: "a coordinator serves requests before it has loaded its groups",
        expected: &[
            "offset_commits_are_durable",
            "generations_advance",
            "groups_skip_nothing",
            "settles",
            "coordinator_state_matches_log",
        ],
        seeds_max: 200,
    },
    Mutant {
        name: "loads-to-the-high-watermark",
        source: "CoordinatorLoaderImpl",
        about: "a new coordinator loads only up to its high watermark, which lags when it becomes leader",
        expected: &[
            "one_coordinator",
            "offset_commits_are_durable",
            "generations_advance",
            "groups_skip_nothing",
            "coordinator_state_matches_log",
        ],
        seeds_max: 200,
    },
    Mutant {
        name: "tombstones-skipped-on-load",
        source: "KAFKA-5600, CoordinatorLoaderImpl",
        about: "a new coordinator ignores the tombstones in its log",
        expected: &["coordinator_state_matches_log"],
        seeds_max: 500,
    },
    Mutant {
        name: "generation-is-forgotten",
        source: "invariant 56",
        about: "a new coordinator restarts the generation count of a group",
        expected: &["generations_advance", "commits_are_fenced", "one_owner"],
        seeds_max: 200,
    },
    Mutant {
        name: "forgotten-protocol-type",
        source: "ClassicGroup.supportsProtocols",
        about: "a coordinator that loads a group forgets its protocol type and rejects new members",
        expected: &["members_are_admitted"],
        seeds_max: 200,
    },
    Mutant {
        name: "pending-revocation-is-free",
        source: "KAFKA-16147",
        about: "a partition is treated as free before its owner has revoked it",
        expected: &["one_owner"],
        seeds_max: 1000,
    },
    Mutant {
        name: "assigned-before-revoked",
        source: "KIP-429, CooperativeStickyAssignor.adjustAssignment",
        about: "a partition is assigned to its next owner before the current owner has revoked it",
        expected: &["one_owner"],
        seeds_max: 500,
    },
    Mutant {
        name: "commit-of-any-generation",
        source: "KAFKA-2978, ClassicGroup.validateOffsetCommit",
        about: "a coordinator accepts offset commits from any member and any generation",
        expected: &["commits_are_fenced", "groups_skip_nothing"],
        seeds_max: 1000,
    },
    Mutant {
        name: "commits-ahead",
        source: "KIP-41, ConsumerCoordinator",
        about: "a consumer commits an offset one beyond the records that it has returned",
        expected: &["groups_skip_nothing"],
        seeds_max: 200,
    },
    Mutant {
        name: "expires-in-a-rebalance",
        source: "KAFKA-13636",
        about: "committed offsets expire during a rebalance although the members subscribe to the topic",
        expected: &["active_offsets_do_not_expire"],
        seeds_max: 1000,
    },
    Mutant {
        name: "older-epoch-is-always-stale",
        source: "KIP-1251",
        about: "a commit with an older member epoch is rejected although the member has kept the partitions",
        expected: &["errors_are_justified"],
        seeds_max: 300,
    },
    Mutant {
        name: "retention-time-drops-topic-id",
        source: "OffsetCommitValue version 1",
        about: "an offset that is committed with a retention time has no topic id, and can outlive its topic",
        expected: &["responses_match_cluster"],
        seeds_max: 300,
    },
    Mutant {
        name: "consumer-sessions-never-expire",
        source: "KIP-848",
        about: "no timer runs for the members of a consumer group",
        expected: &["groups_meet_deadlines"],
        seeds_max: 300,
    },
];
