//! Pure. Mutants of the code that applies ACLs and quotas. The authorizer's decision has none.

use super::Mutant;

/// The invariants that notice a broker with the wrong ACLs: by a tenant's response, or by the entries of a list.
const STALE_ACLS: &[&str] = &[
    "access_needs_permission",
    "denials_are_justified",
    "descriptions_match_metadata",
    "group_coordinator_matches_model",
    "transaction_coordinator_matches_model",
];

/// The mutants that only a secured scenario can reach.
pub const ALL: &[Mutant] = &[
    Mutant {
        name: "deleted-acl-stays",
        source: "KIP-801",
        about: "a principal's last ACL on a resource survives its deletion",
        expected: STALE_ACLS,
        seeds_max: 1000,
    },
    Mutant {
        name: "connection-caches-acls",
        source: "KIP-801",
        about: "a connection keeps the ACLs with which it first looked up its quotas",
        expected: STALE_ACLS,
        seeds_max: 1000,
    },
    Mutant {
        name: "deleted-user-keeps-session",
        source: "KIP-368",
        about: "the sessions of a deleted SCRAM user continue",
        expected: &["access_needs_permission"],
        seeds_max: 1000,
    },
    Mutant {
        name: "envelope-loses-host",
        source: "KIP-590",
        about: "the controller authorizes a forwarded request with the broker's address",
        expected: &["denials_are_justified", "access_needs_permission"],
        seeds_max: 1000,
    },
    Mutant {
        name: "envelope-loses-principal",
        source: "KIP-590",
        about: "the controller authorizes a forwarded request with the broker's principal",
        expected: &["access_needs_permission"],
        seeds_max: 1000,
    },
    Mutant {
        name: "waiting-fetch-keeps-permission",
        source: "DelayedFetch",
        about: "a waiting fetch returns records after its permission was revoked",
        expected: &["access_needs_permission"],
        seeds_max: 1000,
    },
    Mutant {
        name: "client-fetches-as-follower",
        source: "KafkaApis.handleFetchRequest",
        about: "a client that sends a replica id is served as a follower",
        expected: &["access_needs_permission"],
        seeds_max: 1000,
    },
    Mutant {
        name: "metadata-lists-hidden-topics",
        source: "KafkaApis.handleTopicMetadataRequest",
        about: "the list of all topics has those that the client may not describe",
        expected: &["descriptions_match_metadata"],
        seeds_max: 1000,
    },
    Mutant {
        name: "offset-commit-needs-only-describe",
        source: "KafkaApis.handleOffsetCommitRequest",
        about: "a client commits offsets for a topic that it may describe but not read",
        expected: &["access_needs_permission"],
        seeds_max: 1000,
    },
    Mutant {
        name: "throttled-fetch-out-of-range",
        source: "KIP-219",
        about: "a fetch beyond the quota gets OFFSET_OUT_OF_RANGE instead of no records",
        expected: &["fetches_match_log", "polls_in_order"],
        seeds_max: 1000,
    },
];
