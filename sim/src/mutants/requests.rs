//! Pure. Mutants of the Produce, Fetch and DeleteRecords requests.

use super::Mutant;

/// The mutants of the Produce, Fetch and DeleteRecords requests.
pub const ALL: &[Mutant] = &[
    Mutant {
        name: "ack-before-replication",
        source: "smoke",
        about: "acks=all is acknowledged before the followers have the record",
        expected: &["acknowledged_is_replicated", "acked_records_are_durable"],
        seeds_max: 20,
    },
    Mutant {
        name: "ack-after-stepdown",
        source: "Redpanda #3003",
        about: "a leader that steps down acknowledges delayed produces whose records are still in its log",
        expected: &["acknowledged_is_replicated", "acked_records_are_durable", "one_value_per_offset"],
        seeds_max: 200,
    },
    Mutant {
        name: "ack-with-wrong-offset",
        source: "smoke",
        about: "a produce response has the log start offset in place of the base offset",
        expected: &["real_time_order", "send_order", "one_value_per_offset", "one_offset_per_value"],
        seeds_max: 20,
    },
    Mutant {
        name: "rejected-after-append",
        source: "smoke",
        about: "a produce request is rejected with NOT_ENOUGH_REPLICAS after its records were appended",
        expected: &["commits_are_fenced", "rejected_records_are_never_read"],
        seeds_max: 1000,
    },
    Mutant {
        name: "produce-never-times-out",
        source: "smoke",
        about: "a produce request with acks=all ignores its timeout while it waits for the ISR",
        expected: &["delayed_produces_complete"],
        seeds_max: 200,
    },
    Mutant {
        name: "reads-past-hw",
        source: "smoke",
        about: "a consumer receives records above the high watermark",
        expected: &[
            "reads_are_committed",
            "followers_serve_committed_records",
            "one_value_per_offset",
            "polls_in_order",
        ],
        seeds_max: 20,
    },
    Mutant {
        name: "follower-reads-past-hw",
        source: "KIP-392",
        about: "a follower serves consumers up to its log end offset",
        expected: &["followers_serve_committed_records"],
        seeds_max: 100,
    },
    Mutant {
        name: "out-of-range-past-hw",
        source: "KIP-207",
        about: "a new leader returns OFFSET_OUT_OF_RANGE to a consumer that is ahead of its high watermark",
        expected: &["out_of_range_is_justified"],
        seeds_max: 1000,
    },
    Mutant {
        name: "session-forgets-positions",
        source: "KIP-227",
        about: "a fetch session keeps the fetch offset with which each partition was first added",
        expected: &["settles", "progress_under_minority_fault", "truncation_converges"],
        seeds_max: 20,
    },
    Mutant {
        name: "idle-partition-never-wakes",
        source: "KIP-227",
        about: "a fetch session skips a partition for ever once it has been idle",
        expected: &["settles", "progress_under_minority_fault", "truncation_converges"],
        seeds_max: 20,
    },
    Mutant {
        name: "fetch-response-by-position",
        source: "KIP-227",
        about: "a consumer's fetch response omits empty partitions and attributes records to the wrong partitions",
        expected: &[
            "reads_were_sent",
            "reads_are_committed",
            "polls_in_order",
            "one_value_per_offset",
            "one_offset_per_value",
        ],
        seeds_max: 200,
    },
    Mutant {
        name: "deleted-on-the-leader",
        source: "KIP-107",
        about: "DeleteRecords is acknowledged before the followers have the new log start offset",
        expected: &["deletion_is_allowed"],
        seeds_max: 1000,
    },
    Mutant {
        name: "one-response-changes-topic-id",
        source: "KIP-516",
        about: "a client returns to the id of a deleted topic after one stale Metadata response",
        expected: &["clients_follow_metadata"],
        seeds_max: 300,
    },
];
