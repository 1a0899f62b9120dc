//! Pure. Mutants of the controller: elections, the quorum and the metadata log.

use super::Mutant;

/// The mutants of the controller.
pub const ALL: &[Mutant] = &[
    Mutant {
        name: "last-replica-standing",
        source: "KIP-966",
        about: "a broker that restarts after a crash remains eligible for leadership",
        expected: &[
            "crashed_replica_is_ineligible",
            "isr_covers_high_watermark",
            "leader_is_complete",
            "acked_records_are_durable",
        ],
        seeds_max: 1000,
    },
    Mutant {
        name: "last-leader-leads",
        source: "PartitionChangeBuilder.electAnyLeader, KIP-966",
        about: "after all replicas crash, the last leader is elected regardless of the data that it lost",
        expected: &["committed_copies_survive"],
        seeds_max: 1000,
    },
    Mutant {
        name: "rejection-keeps-partition-epoch",
        source: "ReplicationControlManager.validateAlterPartitionData",
        about: "a late AlterPartition request adds a replica to the ISR after its retry was rejected as ineligible",
        expected: &["isr_covers_high_watermark", "high_watermark_is_covered"],
        seeds_max: 1000,
    },
    Mutant {
        name: "replaced-disk-is-trusted",
        source: "KIP-858, ClusterControlManager.defaultDir",
        about: "a replica whose disk was replaced starts with an empty log but is treated as having its old data",
        expected: &[
            "committed_copies_survive",
            "isr_covers_high_watermark",
            "leader_is_complete",
            "acked_records_are_durable",
        ],
        seeds_max: 1000,
    },
    Mutant {
        name: "leader-in-failed-directory",
        source: "ReplicationControlManager.isAcceptableLeader",
        about: "a replica in a failed log directory is elected leader",
        expected: &["leader_has_directory", "isr_covers_high_watermark", "leader_is_complete"],
        seeds_max: 1000,
    },
    Mutant {
        name: "uneven-min-isr",
        source: "ConfigurationControlManager.maybeGenerateElrSafetyRecords",
        about: "each node applies the min.insync.replicas from its own config file",
        expected: &[
            "isr_covers_high_watermark",
            "maximal_isr_is_superset",
            "high_watermark_is_covered",
            "acked_records_are_durable",
        ],
        seeds_max: 1000,
    },
    Mutant {
        name: "move-ends-early",
        source: "KAFKA-15665",
        about: "a reassignment completes once the adding replicas are in the ISR, even if other target replicas are not",
        expected: &["reassignment_ends_in_sync", "unclean_election_is_declared"],
        seeds_max: 1000,
    },
    Mutant {
        name: "unregisters-running-broker",
        source: "ReplicationControlManager.unregisterBroker",
        about: "a running broker is unregistered",
        expected: &["only_dead_brokers_unregister"],
        seeds_max: 1000,
    },
    Mutant {
        name: "registration-not-committed",
        source: "smoke",
        about: "a controller accepts a registration without committing its record",
        expected: &["served_metadata_is_committed"],
        seeds_max: 20,
    },
    Mutant {
        name: "lost-metadata-record",
        source: "smoke",
        about: "a broker drops one of several metadata records that arrive together",
        expected: &["metadata_prefixes_agree", "served_metadata_is_committed", "panic"],
        seeds_max: 20,
    },
    Mutant {
        name: "retries-dead-controller",
        source: "NodeToControllerChannelManagerImpl",
        about: "a broker keeps sending requests to its last controller, which is permanently lost",
        expected: &["settles"],
        seeds_max: 1000,
    },
    Mutant {
        name: "empty-voter-votes",
        source: "KIP-853",
        about: "a controller with an empty disk votes for a lagging candidate",
        expected: &["metadata_prefixes_agree", "node_runs_until_stopped"],
        seeds_max: 1000,
    },
    Mutant {
        name: "voter-replaced-in-place",
        source: "KIP-853",
        about: "a controller with a new disk counts as the voter that had its node id",
        expected: &["voters_change_one_at_a_time"],
        seeds_max: 1000,
    },
    Mutant {
        name: "mixed-histories",
        source: "KafkaRaftClient.handleFetchRequest, diverging epoch",
        about: "restored controllers send their records to a broker whose metadata has diverged",
        expected: &["metadata_prefixes_agree", "panic", "settles"],
        seeds_max: 1000,
    },
    Mutant {
        name: "finalize-before-upgrade",
        source: "KIP-778",
        about: "the controller finalizes a metadata.version that some nodes do not support",
        expected: &["node_runs_until_stopped", "settles"],
        seeds_max: 1000,
    },
    Mutant {
        name: "trusted-backup",
        source: "KIP-966",
        about: "restored controllers elect leaders from stale ISRs and reuse leader epochs",
        expected: &["leader_is_complete", "epochs_advance", "one_leader_per_epoch"],
        seeds_max: 1000,
    },
];
