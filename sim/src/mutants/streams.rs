//! Pure. Mutants of streams groups. Most are bugs that Kafka has had.

use super::Mutant;

pub(super) const ALL: &[Mutant] = &[
    Mutant {
        name: "streams-load-needs-release",
        source: "KAFKA-19862",
        about: "a loader drops an assignment if compaction has removed the previous owner's release of a task",
        expected: &["streams_state_is_valid", "coordinator_state_matches_log"],
        seeds_max: 400,
    },
    Mutant {
        name: "streams-validation-not-stored",
        source: "KAFKA-19661",
        about: "the group record does not say that the topology is valid, so a loaded group is not ready",
        expected: &["streams_state_is_valid", "coordinator_state_matches_log"],
        seeds_max: 400,
    },
    Mutant {
        name: "streams-older-epoch-is-stale",
        source: "KAFKA-19779",
        about: "a commit is refused although only the member's epoch has advanced",
        expected: &["group_coordinator_matches_model"],
        seeds_max: 400,
    },
    Mutant {
        name: "streams-revocation-never-expires",
        source: "KIP-1071",
        about: "a member of a streams group that keeps a revoked task stays in the group for ever",
        expected: &["group_coordinator_matches_model"],
        seeds_max: 1000,
    },
    Mutant {
        name: "streams-member-cannot-rejoin",
        source: "KAFKA-19233",
        about: "a member of a streams group that joins again with epoch 0 is fenced",
        expected: &["group_coordinator_matches_model"],
        seeds_max: 400,
    },
    Mutant {
        name: "standby-ignores-other-threads",
        source: "KAFKA-20899",
        about: "the assignor places a standby in a process whose other thread has the task",
        expected: &["streams_state_is_valid"],
        seeds_max: 400,
    },
    Mutant {
        name: "changelog-ignores-repartition-inputs",
        source: "Kafka's pull request 19373",
        about: "a changelog gets its partition count from the source topics alone",
        expected: &["group_coordinator_matches_model"],
        seeds_max: 400,
    },
    Mutant {
        name: "task-ignores-other-threads",
        source: "KIP-1071",
        about: "a member gets a task that another thread of its process has yet to revoke",
        expected: &["streams_state_is_valid"],
        seeds_max: 400,
    },
    Mutant {
        name: "lost-tasks-not-sent-again",
        source: "GroupMetadataManager.streamsGroupHeartbeat",
        about: "a member that has lost a response, and reports its old tasks, is not sent the new ones",
        expected: &["group_coordinator_matches_model"],
        seeds_max: 400,
    },
    Mutant {
        name: "streams-delay-never-ends",
        source: "GroupMetadataManager.computeDelayedTargetAssignment",
        about: "the initial rebalance delay of a streams group does not end, so no member gets a task",
        expected: &["background_work_is_done"],
        seeds_max: 400,
    },
];
