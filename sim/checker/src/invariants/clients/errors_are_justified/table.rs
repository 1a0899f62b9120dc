//! Pure. The causes that can justify each error code.

use Cause::*;
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode as E,
};

/// A state of the cluster in which a request may fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The code is an ordinary answer of these APIs, and of no other.
    AnswerOf(&'static [ApiKey]),
    /// The broker has not been the undisturbed leader of the partition, or the loaded coordinator, all the time.
    NotLeading,
    /// The broker may not know that the partition has a new leader, and then answers from its own last ISR.
    FormerLeader,
    /// One of the broker's coordinators is loading.
    Loading,
    /// The partition that the client looks up may have no leader in the broker's metadata.
    NoLeader,
    /// The request has to create `__consumer_offsets`, and lacks the controller or enough brokers for that.
    NoOffsetsTopic,
    /// The leader epoch in the request is not the current one.
    OtherLeaderEpoch,
    /// A partition that the request needs has had too few in-sync replicas, a disturbed one, or a change.
    NotCommitting,
    /// The broker may not have reached the coordinator of the request's transaction.
    CoordinatorUnreachable,
    /// The request needs a share coordinator or another leader, of which one may have been unavailable.
    ShareStateUnavailable,
    /// The broker may not know that a share coordinator has moved, and then reads the state that it had itself.
    FormerShareCoordinator,
    /// An acknowledgement has reached a leader before any fetch of its leader epoch has loaded the share partition.
    ShareStateNotLoaded,
    /// An operator has reset or deleted the share group.
    ShareStateReplaced,
    /// The request needs no partition, and a fault may have kept it from the controller.
    ControllerUnreachable,
    /// The topic or partition has not existed all the time, in the cluster or in the broker's metadata.
    NoSuchTopic,
    /// The broker has not had the latest metadata all the time.
    NewMetadata,
    /// The broker is under a fault, or has just started.
    BrokerDisturbed,
    /// The request may need the object store, which has a fault.
    StoreFault,
    /// The request writes to a tiered mirror, whose leader a fault of the store may have kept from reading the manifest.
    MirrorLacksManifest,
    /// A fault has damaged the broker's replica of the partition.
    Corruption,
    /// A topic is compacted, and rejects records without a key.
    CompactedTopic,
    /// The members of the group, or its topics, have changed.
    Rebalance,
    /// The member has left, a full group has removed it, or one of its timeouts may have expired.
    MemberRemoved,
    /// Another process may have the same `group.instance.id`.
    StaticMember,
    /// The generation or member epoch in the request is no longer valid for it.
    OlderGeneration,
    /// The batch does not follow an acknowledged one, or the partition may have forgotten its producer.
    SequenceGap,
    /// The producer id or epoch in the request has been replaced.
    OlderProducerEpoch,
    /// The transaction has not been ongoing all the time.
    TransactionEnded,
    /// The coordinator is writing a state of the transaction, or its markers.
    TransactionChanging,
    /// Some transaction has not ended.
    OpenTransaction,
    /// The scenario limits the producer ids, and the partition has acknowledged no batch of this producer.
    ProducerLimit,
    /// The group has had as many other members as it may have. One that has failed counts for a while.
    FullGroup,
    /// The scenario limits the share sessions, among which that of a member that has failed counts for a while.
    ShareSessionLimit,
    /// A quota has been set.
    Quota,
    /// `buggify!` has failed a write of a coordinator or of a transaction.
    Injected,
    /// `buggify!` may have delayed the followers until the write timed out.
    InjectedDelay,
    /// The request has a member id, a generation or a member epoch that its client knows to be outdated.
    OldIdentity,
    /// A broker may still have metadata that a restore of the quorum has rolled back.
    RestoredMetadata,
    /// The same for an OffsetFetch, which gets `COORDINATOR_LOAD_IN_PROGRESS` in place of the other coordinator errors.
    OffsetFetchAfterRestore,
    /// An OffsetFetch has reached a broker that may have lost the controller, and so may have been replaced.
    OffsetFetchWithoutController,
    /// The partition's group has an error of its own. `group_coordinator_matches_model` checks the code.
    UnservedGroup,
    /// The partition may have lost a batch of the producer.
    LostBatch,
    /// The coordinator may have lost a record of the member.
    LostMember,
    /// The stored state of the share partition may be lost.
    LostShareState,
    /// The outcome of a transaction with offsets of the group may be lost.
    LostOutcome,
    /// A record of the transactional id may be lost.
    LostTransaction,
}

/// The codes that a well-behaved client may receive, with the causes of which at least one must hold. Any other code
/// means a bug: it answers a request that no such client sends, or only nodes send it to each other.
const CAUSES: &[(&[E], &[Cause])] = &[
    // Partitions and their leaders.
    (&[E::NotLeaderOrFollower], &[NotLeading, Injected, ShareStateReplaced, RestoredMetadata, LostShareState]),
    (&[E::FencedLeaderEpoch, E::UnknownLeaderEpoch], &[OtherLeaderEpoch, NotLeading, RestoredMetadata]),
    (&[E::LeaderNotAvailable], &[NoLeader, NotLeading, ShareStateUnavailable, RestoredMetadata]),
    (&[E::ReplicaNotAvailable, E::ListenerNotFound], &[NoLeader, NotLeading, AnswerOf(&[api::ALTER_REPLICA_LOG_DIRS])]),
    (&[E::OffsetNotAvailable], &[NotLeading, NotCommitting, MirrorLacksManifest]),
    (
        &[E::UnknownTopicOrPartition, E::UnknownTopicId, E::InconsistentTopicId],
        &[
            NoSuchTopic,
            ShareStateNotLoaded,
            FormerShareCoordinator,
            AnswerOf(&[api::DELETE_SHARE_GROUP_OFFSETS]),
            BrokerDisturbed,
            ShareStateReplaced,
            RestoredMetadata,
            LostShareState,
        ],
    ),
    (
        &[E::NotEnoughReplicas],
        &[NotCommitting, FormerLeader, CoordinatorUnreachable, TransactionChanging, Injected, InjectedDelay],
    ),
    (&[E::NotEnoughReplicasAfterAppend], &[NotCommitting, FormerLeader]),
    (
        &[E::RequestTimedOut],
        &[NotCommitting, FormerLeader, CoordinatorUnreachable, ControllerUnreachable, InjectedDelay, StoreFault],
    ),
    (&[E::NetworkException], &[CoordinatorUnreachable]),
    (
        &[E::KafkaStorageError],
        &[
            NotLeading,
            StoreFault,
            BrokerDisturbed,
            Corruption,
            AnswerOf(&[api::DESCRIBE_LOG_DIRS, api::ALTER_REPLICA_LOG_DIRS]),
        ],
    ),
    (&[E::CorruptMessage], &[Corruption]),
    // `appends_match_model` knows the limits that the leader has applied.
    (&[E::MessageTooLarge, E::RecordListTooLarge, E::InvalidTimestamp], &[AnswerOf(&[api::PRODUCE])]),
    (&[E::InvalidRecord], &[CompactedTopic]),
    (
        &[E::FetchSessionIdNotFound, E::InvalidFetchSessionEpoch, E::FetchSessionTopicIdError],
        &[AnswerOf(&[api::FETCH])],
    ),
    // `fetches_match_log` checks the offset.
    (&[E::OffsetOutOfRange], &[AnswerOf(&[api::FETCH, api::DELETE_RECORDS])]),
    // Coordinators.
    (&[E::NotCoordinator], &[NotLeading, CoordinatorUnreachable, OffsetFetchWithoutController, RestoredMetadata]),
    // A broker also has to get its first block of producer ids. TxnOffsetCommit uses it for a failed verification.
    (
        &[E::CoordinatorLoadInProgress],
        &[
            NotLeading,
            Loading,
            NotCommitting,
            AnswerOf(&[api::INIT_PRODUCER_ID]),
            CoordinatorUnreachable,
            TransactionChanging,
            Injected,
            InjectedDelay,
            OffsetFetchAfterRestore,
        ],
    ),
    (
        &[E::CoordinatorNotAvailable],
        &[
            NoLeader,
            NoOffsetsTopic,
            ShareStateUnavailable,
            NotCommitting,
            FormerLeader,
            CoordinatorUnreachable,
            Injected,
            InjectedDelay,
            RestoredMetadata,
            LostTransaction,
        ],
    ),
    // Groups.
    (&[E::MemberIdRequired], &[AnswerOf(&[api::JOIN_GROUP])]),
    (&[E::GroupMaxSizeReached], &[FullGroup]),
    (&[E::RebalanceInProgress], &[Rebalance]),
    (&[E::UnknownMemberId], &[MemberRemoved, LostMember]),
    (
        &[E::IllegalGeneration, E::StaleMemberEpoch, E::FencedMemberEpoch],
        &[OlderGeneration, NotLeading, OldIdentity, LostMember],
    ),
    (&[E::FencedInstanceId, E::UnreleasedInstanceId], &[StaticMember]),
    (
        &[E::GroupIdNotFound],
        &[
            AnswerOf(&[api::DESCRIBE_GROUPS, api::CONSUMER_GROUP_DESCRIBE, api::DELETE_GROUPS, api::OFFSET_DELETE]),
            AnswerOf(&[api::SHARE_GROUP_DESCRIBE, api::DELETE_SHARE_GROUP_OFFSETS]),
            MemberRemoved,
            LostMember,
        ],
    ),
    (
        &[E::NonEmptyGroup, E::GroupSubscribedToTopic],
        &[AnswerOf(&[
            api::DELETE_GROUPS,
            api::OFFSET_DELETE,
            api::ALTER_SHARE_GROUP_OFFSETS,
            api::DELETE_SHARE_GROUP_OFFSETS,
        ])],
    ),
    (&[E::UnstableOffsetCommit], &[OpenTransaction, NotCommitting, UnservedGroup, LostOutcome]),
    // Share groups. `share_delivery_is_exact` judges sessions and acknowledgements.
    (&[E::ShareSessionNotFound, E::InvalidShareSessionEpoch], &[AnswerOf(&[api::SHARE_FETCH, api::SHARE_ACKNOWLEDGE])]),
    (&[E::ShareSessionLimitReached], &[ShareSessionLimit]),
    (&[E::InvalidRecordState], &[AnswerOf(&[api::SHARE_ACKNOWLEDGE])]),
    // Producers and transactions.
    (&[E::OutOfOrderSequenceNumber, E::UnknownProducerId], &[SequenceGap, LostBatch, LostTransaction]),
    (
        &[E::InvalidProducerEpoch, E::ProducerFenced, E::InvalidProducerIdMapping],
        &[OlderProducerEpoch, NotLeading, LostBatch, LostTransaction],
    ),
    (
        &[E::InvalidTxnState, E::TransactionAbortable],
        &[TransactionEnded, OlderProducerEpoch, NotCommitting, LostTransaction],
    ),
    (&[E::ConcurrentTransactions], &[TransactionChanging, NotCommitting, FormerLeader, LostTransaction]),
    (&[E::TransactionalIdNotFound], &[AnswerOf(&[api::DESCRIBE_TRANSACTIONS])]),
    (&[E::OperationNotAttempted], &[AnswerOf(&[api::ADD_PARTITIONS_TO_TXN])]),
    // Permissions and quotas.
    (
        &[E::TopicAuthorizationFailed, E::GroupAuthorizationFailed, E::TransactionalIdAuthorizationFailed],
        &[NewMetadata],
    ),
    (&[E::ThrottlingQuotaExceeded], &[Quota]),
    // Admin operations. `operations_take_effect` compares a refusal with the metadata.
    (&[E::NotController], &[ControllerUnreachable]),
    (&[E::TopicAlreadyExists], &[AnswerOf(&[api::CREATE_TOPICS])]),
    (&[E::InvalidPartitions], &[AnswerOf(&[api::CREATE_PARTITIONS])]),
    (
        &[E::InvalidReplicationFactor, E::InvalidReplicaAssignment],
        &[AnswerOf(&[
            api::CREATE_TOPICS,
            api::CREATE_PARTITIONS,
            api::ALTER_PARTITION_REASSIGNMENTS,
            api::ALTER_REPLICA_LOG_DIRS,
        ])],
    ),
    (&[E::NoReassignmentInProgress], &[AnswerOf(&[api::ALTER_PARTITION_REASSIGNMENTS])]),
    (
        &[E::ElectionNotNeeded, E::PreferredLeaderNotAvailable, E::EligibleLeadersNotAvailable],
        &[AnswerOf(&[api::ELECT_LEADERS])],
    ),
    (&[E::PolicyViolation], &[AnswerOf(&[api::DELETE_RECORDS]), ProducerLimit]),
    (&[E::InvalidConfig], &[AnswerOf(&[api::CREATE_TOPICS, api::INCREMENTAL_ALTER_CONFIGS])]),
    (&[E::InvalidUpdateVersion], &[AnswerOf(&[api::UPDATE_FEATURES])]),
    (&[E::BrokerIdNotRegistered], &[AnswerOf(&[api::UNREGISTER_BROKER, api::INCREMENTAL_ALTER_CONFIGS])]),
    // A new leader knows nothing of the records that its predecessor has lent.
    (
        &[E::InvalidRequest],
        &[AnswerOf(&[api::UNREGISTER_BROKER, api::SHARE_ACKNOWLEDGE, api::INCREMENTAL_ALTER_CONFIGS])],
    ),
    (&[E::LogDirNotFound], &[AnswerOf(&[api::ALTER_REPLICA_LOG_DIRS])]),
    (&[E::ResourceNotFound], &[AnswerOf(&[api::ALTER_USER_SCRAM_CREDENTIALS, api::DESCRIBE_USER_SCRAM_CREDENTIALS])]),
];

/// Returns the possible causes of a code.
pub(super) fn causes(code: E) -> &'static [Cause] {
    CAUSES.iter().find(|(codes, _)| codes.contains(&code)).map_or(&[], |(_, causes)| causes)
}
