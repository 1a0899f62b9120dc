//! Pure. The table of the known differences between a run and Apache Kafka.

use super::{
    Condition::{self, Before, Elapses, Fault, In, JumpPassesRetention, NoLossWithWeakAcks, Outcome, Property, Tiered},
    Difference,
    Treatment::{Doubtful, Harsher, Keeps, Kinder, Sets, Varies},
};
use history::outcomes::OutcomeName::{
    self, AbortedReads, DeadLettered, Duplicated, EndToEndLatency, Expired, Failed, GivenUp, Imbalance, Lag, Lost,
    Moved, Offline, ReadOutage, RebalanceTime, Rebalances, Redelivered, Reprocessed, Skipped, Torn, Unowned, Unread,
    WriteOutage,
};
use scenario::{
    KafkaVersion,
    fault::FaultKind,
    open_question::{AVAILABILITY, SPEED, Situation},
};

const LOSS: &[OutcomeName] = &[Lost, Skipped, Torn];
const READ_DELAYS: &[OutcomeName] = &[ReadOutage, EndToEndLatency, Lag];
const UNSERVED_READS: &[OutcomeName] = &[Unread, Unowned, ReadOutage, EndToEndLatency, Lag];
const REJECTED_MEMBER: &[OutcomeName] =
    &[Unread, Unowned, ReadOutage, EndToEndLatency, Lag, Rebalances, RebalanceTime, Moved];
const BALANCE: &[OutcomeName] = &[Imbalance, EndToEndLatency, Lag];

const SPARE_PLACE: &str = "keep the limit above the number of members; if it already is, accept this question";
const MEASURE: &str = "measure it on a real cluster";
const ENABLE_ELR: &str = "upgrade, and enable eligible leader replicas";

const EMPTY_DISK: Condition = Fault(&[FaultKind::DiskReplaced, FaultKind::StopAndReplaceDisk]);
const LATE_MESSAGES: Condition = Fault(&[FaultKind::LateRequests, FaultKind::Clog]);

/// The faults that leave a follower running, but without new records or out of a consumer's reach.
const UNREACHABLE: &[FaultKind] = &[
    FaultKind::Isolate,
    FaultKind::Partition,
    FaultKind::OneWayCut,
    FaultKind::DataCut,
    FaultKind::Clog,
    FaultKind::NarrowLink,
    FaultKind::ClientCut,
    FaultKind::DiskHang,
];

/// Each comment names the source of Kafka's behaviour.
pub(super) const ALL: &[Difference] = &[
    // `BrokerHeartbeatManager`, `FollowerState`.
    Difference {
        subject: "a node whose process has died",
        gregor: "replaces it as soon as its port refuses connections",
        kafka: "waits for the broker's session timeout, or the controllers' fetch timeout",
        treatment: Sets(&["gregor.fast.failover.enable"]),
    },
    // `KRaftConfigs`, `QuorumConfig`.
    Difference {
        subject: "a node that is silent",
        gregor: "has shorter timeouts",
        kafka: "fences a broker after 9 s",
        treatment: Sets(&[
            "broker.heartbeat.interval.ms",
            "broker.session.timeout.ms",
            "controller.quorum.election.timeout.ms",
        ]),
    },
    // `PartitionChangeBuilder.electAnyLeader`.
    Difference {
        subject: "an unclean election",
        gregor: "compares the logs, elects the most complete replica, and waits for a missing disk",
        kafka: "elects the last known leader, or the first replica that is available, even with an empty log",
        treatment: Sets(&["gregor.unclean.recovery.enable"]),
    },
    // KAFKA-8733. No run lasts a year.
    Difference {
        subject: "a disk that hangs",
        gregor: "fails the log directory after 30 s, so that other replicas take over",
        kafka: "waits for ever, and the broker stays the leader",
        treatment: Sets(&["gregor.log.dir.io.timeout.ms"]),
    },
    // `LogManager.flushDirtyLogs`, `UnifiedLog.roll`.
    Difference {
        subject: "the records of an active segment",
        gregor: "flushes them in the background, about once a minute",
        kafka: "leaves them to the operating system until the segment rolls",
        treatment: Sets(&["gregor.log.background.flush.interval.ms"]),
    },
    // `Partition.maybeIncrementLeaderHW`.
    Difference {
        subject: "a record whose in-sync replicas are all on one machine",
        gregor: "commits it when each of them has synced it",
        kafka: "commits it without a sync",
        treatment: Sets(&["gregor.single.machine.sync.enable"]),
    },
    // `KafkaConfig` has only `broker.rack`.
    Difference {
        subject: "brokers that share a machine",
        gregor: "knows that they lose power together",
        kafka: "does not know",
        treatment: Keeps("gregor.machine.id"),
    },
    // `SocketServer.processCompletedReceives` mutes the channel. In gregor, this property limits a connection.
    Difference {
        subject: "several requests on one connection",
        gregor: "appends the next batch while an earlier one waits for its replicas",
        kafka: "handles one request at a time",
        treatment: Sets(&["queued.max.requests"]),
    },
    // KIP-936 proposes a quota.
    Difference {
        subject: "a million producer ids on one broker",
        gregor: "rejects new producers in the partitions with the most",
        kafka: "accepts them until its heap is full",
        treatment: Keeps("gregor.producer.ids.max"),
    },
    // `DelayedRemoteFetch`.
    Difference {
        subject: "many consumers that read from tiered storage",
        gregor: "makes them wait for memory",
        kafka: "reads into its heap",
        treatment: Keeps("gregor.remote.log.cache.bytes"),
    },
    // `RemoteStorageManager`.
    Difference {
        subject: "a request to the object store that hangs",
        gregor: "repeats it after 30 s",
        kafka: "leaves that to its plug-in",
        treatment: Keeps("gregor.remote.log.request.timeout.ms"),
    },
    // `TopicConfig.REMOTE_LOG_COPY_DISABLE_CONFIG`.
    Difference {
        subject: "a pause of all copies to the object store",
        gregor: "has one setting for the cluster",
        kafka: "has one for each topic",
        treatment: Keeps("gregor.remote.log.copy.disable"),
    },
    // KAFKA-15241.
    Difference {
        subject: "a tiered partition whose replicas were all down",
        gregor: "accepts writes once it has read the object store",
        kafka: "accepts writes at once",
        treatment: Keeps("gregor.remote.log.write.without.store.enable"),
    },
    // `RemoteStorageManager`.
    Difference {
        subject: "a broker with another object store than its cluster",
        gregor: "copies nothing",
        kafka: "copies to that store",
        treatment: Keeps("gregor.remote.storage.id"),
    },
    // `BrokerSecurityConfigs`.
    Difference {
        subject: "a request before the login",
        gregor: "accepts a smaller one",
        kafka: "accepts 512 KiB",
        treatment: Sets(&["sasl.server.max.receive.size"]),
    },
    // `KafkaRequestHandler` appends on its own thread.
    Difference {
        subject: "a hang of one of several log directories",
        gregor: "goes on serving the other directories",
        kafka: "blocks a request handler thread with each write, until the broker serves no request",
        treatment: Kinder {
            id: "directory-hang",
            when: &[Fault(&[FaultKind::DirectoryHang])],
            outcomes: AVAILABILITY,
            bound_ms: None,
            remedy: "write the fault disk-hang, which stops the whole broker",
        },
    },
    // `LogDirFailureChannel`, `LogManager.handleLogDirFailure`.
    Difference {
        subject: "a full disk",
        gregor: "keeps a reserve of space, and first deletes what exceeds retention",
        kafka: "takes the log directory offline, and needs an operator to free space",
        treatment: Kinder {
            id: "full-disk",
            when: &[Fault(&[FaultKind::DiskFull])],
            outcomes: AVAILABILITY,
            bound_ms: None,
            remedy: "keep the disk from filling, or write the fault disk-offline, which is what a full disk is to Kafka",
        },
    },
    // `LogSegment.read` returns a slice of the file, and `LogSegment.recover` truncates.
    Difference {
        subject: "corrupt files",
        gregor: "verifies what it reads, and repairs the log from another replica",
        kafka: "sends corrupt batches to consumers and followers, and in log recovery truncates at the first one",
        treatment: Kinder {
            id: "corruption",
            when: &[Fault(&[
                FaultKind::BitFlip,
                FaultKind::HeaderFlip,
                FaultKind::MisdirectedWrite,
                FaultKind::CorruptFiles,
                FaultKind::LostFiles,
            ])],
            outcomes: &OutcomeName::ALL,
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `PartitionChangeBuilder.canElectLastKnownLeader`, `ReplicationControlManager.handleAssignReplicasToDirs`.
    Difference {
        subject: "a replica that returns with an empty disk to a partition without a leader",
        gregor: "does not elect it unless the election may be unclean",
        kafka: "can elect it as the last known leader, and so lose every record",
        treatment: Kinder {
            id: "empty-leader",
            when: &[EMPTY_DISK, In(Situation::NoEligibleReplica)],
            outcomes: LOSS,
            bound_ms: None,
            remedy: "keep a second copy, with min.insync.replicas=2 and three replicas",
        },
    },
    // `Partition.isReplicaIsrEligible`.
    Difference {
        subject: "a follower whose log directory has failed",
        gregor: "keeps it out of the ISR",
        kafka: "can add it again, and then waits for it for replica.lag.time.max.ms",
        treatment: Kinder {
            id: "failed-follower",
            when: &[Fault(&[FaultKind::DirectoryOffline, FaultKind::DiskError, FaultKind::SyncFails])],
            outcomes: AVAILABILITY,
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `Partition.maybeIncrementLeaderHW`, `ReplicaState.isCaughtUp`.
    Difference {
        subject: "a follower that returns with an empty disk within replica.lag.time.max.ms",
        gregor: "commits records while it copies the log",
        kafka: "can wait for it for the rest of that time",
        treatment: Kinder {
            id: "empty-follower",
            when: &[EMPTY_DISK],
            outcomes: AVAILABILITY,
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `UnifiedLog.deleteRetentionMsBreachedSegments`.
    Difference {
        subject: "a clock that jumps forward",
        gregor: "keeps the earlier time for retention for an hour",
        kafka: "deletes all records that look too old",
        treatment: Kinder {
            id: "clock-jump",
            when: &[JumpPassesRetention],
            outcomes: &[Expired, Skipped],
            bound_ms: None,
            remedy: "keep retention.ms above the largest error of a clock",
        },
    },
    // `Cleaner`.
    Difference {
        subject: "tombstones while a replica is out of sync",
        gregor: "keeps them",
        kafka: "removes them, so that deleted keys can return on that replica",
        treatment: Kinder {
            id: "tombstones",
            when: &[Elapses("delete.retention.ms"), In(Situation::Compaction), In(Situation::ReplicaOutOfSync)],
            outcomes: &[Expired],
            bound_ms: None,
            remedy: "keep delete.retention.ms above the longest outage of a replica",
        },
    },
    // `ReplicaManager.findPreferredReadReplica`.
    Difference {
        subject: "a consumer of a follower that is out of sync or out of reach",
        gregor: "returns it to the leader within replica.lag.time.max.ms",
        kafka: "can leave it there for metadata.max.age.ms",
        treatment: Kinder {
            id: "follower-fetching",
            when: &[Property(&["replica.selector.class"]), Fault(UNREACHABLE)],
            outcomes: READ_DELAYS,
            bound_ms: None,
            remedy: "remove replica.selector.class, or allow for the consumers' metadata.max.age.ms",
        },
    },
    // `TransactionCoordinator.abortTimedOutTransactions`.
    Difference {
        subject: "a transaction that has timed out",
        gregor: "aborts it at once",
        kafka: "aborts it at the next check, up to 10 s later",
        treatment: Kinder {
            id: "transaction-timeout",
            when: &[In(Situation::TransactionTimedOut)],
            outcomes: READ_DELAYS,
            bound_ms: Some(10_000),
            remedy: "allow 10 s more than the run took",
        },
    },
    // `producer.id.expiration.check.interval.ms`.
    Difference {
        subject: "a producer that has expired",
        gregor: "forgets it within log.retention.check.interval.ms",
        kafka: "forgets it at the next check, up to 10 minutes later",
        treatment: Harsher(&[Property(&["producer.id.expiration.ms"]), Outcome(Duplicated)]),
    },
    // `ProducerAppendInfo.appendEndTxnMarker`.
    Difference {
        subject: "a delayed copy of a transaction's marker",
        gregor: "ignores it",
        kafka: "ignores it only with transaction.version=2, and otherwise ends the next transaction",
        treatment: Kinder {
            id: "late-marker",
            when: &[In(Situation::OldTransactions), LATE_MESSAGES],
            outcomes: &[Lost, Torn, AbortedReads],
            bound_ms: None,
            remedy: "upgrade to transaction.version=2",
        },
    },
    // `GroupCoordinatorService.fetchOffsets`.
    Difference {
        subject: "a fetch of stable offsets from a coordinator that cannot commit",
        gregor: "lets the client retry",
        kafka: "responds, with old offsets if the coordinator has been replaced",
        treatment: Kinder {
            id: "stale-offsets",
            when: &[In(Situation::Transactions), Fault(&[FaultKind::Isolate, FaultKind::HeartbeatCut])],
            outcomes: &[Reprocessed],
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `GroupMetadataManager.classicGroupSyncToClassicGroup`.
    Difference {
        subject: "a rebalance while __consumer_offsets cannot be written",
        gregor: "lets the members retry, and counts one rebalance when it completes",
        kafka: "starts another after each failure to store the assignment",
        treatment: Kinder {
            id: "stalled-rebalance",
            when: &[In(Situation::StalledRebalance)],
            outcomes: &[Rebalances, RebalanceTime, Moved, Unowned],
            bound_ms: None,
            remedy: "limit read_outage instead, which shows how long the group stood still",
        },
    },
    // KAFKA-12759, `GroupMetadataManager.updateStaticMemberThenRebalanceOrCompleteJoin`.
    Difference {
        subject: "a static member that returns to a classic group with other topics",
        gregor: "starts a rebalance",
        kafka: "keeps the assignment, so that an added topic is not read until the next rebalance",
        treatment: Kinder {
            id: "static-member-topics",
            when: &[In(Situation::StaticMemberResubscribes)],
            outcomes: UNSERVED_READS,
            bound_ms: None,
            remedy: "cause a rebalance after the deployment, for example with enforceRebalance(), or use \
                     group.protocol=consumer",
        },
    },
    // `ClassicGroup.supportsProtocols`, `ConsumerGroup.supportsClassicProtocols`.
    Difference {
        subject: "a static member that returns with none of its former assignors",
        gregor: "admits it if the other members support one of the new ones",
        kafka: "rejects it until the session of its predecessor has expired",
        treatment: Kinder {
            id: "static-member-assignors",
            when: &[In(Situation::StaticMemberSwapsAssignors)],
            outcomes: REJECTED_MEMBER,
            bound_ms: None,
            remedy: "deploy twice: first with both assignors, and then without the old one",
        },
    },
    // `GroupMetadataManager.acceptJoiningMember`.
    Difference {
        subject: "a static member that returns to a full classic group",
        gregor: "gives it the place of its predecessor",
        kafka: "rejects it until the session of its predecessor has expired",
        treatment: Kinder {
            id: "full-classic-group",
            when: &[Property(&["group.max.size"]), In(Situation::ClassicStaticMemberReturns)],
            outcomes: REJECTED_MEMBER,
            bound_ms: None,
            remedy: SPARE_PLACE,
        },
    },
    // KAFKA-20601.
    Difference {
        subject: "a static member that returns to a full consumer group before version 4.4",
        gregor: "gives it the place of its predecessor",
        kafka: "rejects it until the session of its predecessor has expired",
        treatment: Kinder {
            id: "full-consumer-group",
            when: &[
                Before(KafkaVersion::new(4, 4)),
                Property(&["group.consumer.max.size"]),
                In(Situation::ConsumerStaticMemberReturns),
            ],
            outcomes: REJECTED_MEMBER,
            bound_ms: None,
            remedy: SPARE_PLACE,
        },
    },
    // KAFKA-20434.
    Difference {
        subject: "static members that change their group.remote.assignor before version 4.4",
        gregor: "assigns the partitions again",
        kafka: "keeps the assignment until the next rebalance",
        treatment: Kinder {
            id: "remote-assignor",
            when: &[Before(KafkaVersion::new(4, 4)), In(Situation::RemoteAssignorChanges)],
            outcomes: BALANCE,
            bound_ms: None,
            remedy: "add a member after the deployment and remove it again, which causes a rebalance",
        },
    },
    // `ProducerMetadata`, `ConsumerConfig.ALLOW_AUTO_CREATE_TOPICS_CONFIG`.
    Difference {
        subject: "a client whose topic does not exist",
        gregor: "has clients that wait for it",
        kafka: "lets most clients create it, with the brokers' default partitions and configs",
        treatment: Kinder {
            id: "auto-created-topic",
            when: &[In(Situation::MissingTopic)],
            outcomes: &OutcomeName::ALL,
            bound_ms: None,
            remedy: "set auto.create.topics.enable=false, or let its clients run only while it exists",
        },
    },
    // `ClusterConnectionStates`, and Java's `networkaddress.cache.ttl`.
    Difference {
        subject: "slow, stale or failing DNS",
        gregor: "looks a name up again after 1 s, and meanwhile uses the last answer",
        kafka: "keeps an answer for 30 s and a failure for 10 s, and waits for each lookup",
        treatment: Kinder {
            id: "dns",
            when: &[Fault(&[FaultKind::DnsSlow, FaultKind::DnsFailure, FaultKind::DnsStale])],
            outcomes: AVAILABILITY,
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `RemoteLogReader`.
    Difference {
        subject: "reads from tiered storage",
        gregor: "reads ahead from a simulated store that responds within 30 ms",
        kafka: "depends on its plug-in and the real store",
        treatment: Kinder {
            id: "remote.storage.enable",
            when: &[Tiered],
            outcomes: SPEED,
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `RemoteLogManager`.
    Difference {
        subject: "an object store that fails",
        gregor: "delays only the requests for offloaded records",
        kafka: "depends on its plug-in, which is not calibrated",
        treatment: Kinder {
            id: "object-store",
            when: &[Fault(&[FaultKind::StoreOutage, FaultKind::StoreFull, FaultKind::StoreFlaky])],
            outcomes: &OutcomeName::ALL,
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `ShareGroupDLQStateManager`.
    Difference {
        subject: "a dead-letter topic that is unavailable or misconfigured",
        gregor: "retries until the dead letter is written",
        kafka: "drops it after five attempts, or at once if the configs refuse it",
        treatment: Kinder {
            id: "dead-letters",
            when: &[Outcome(DeadLettered), In(Situation::NodeFailure)],
            outcomes: &[GivenUp],
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `SharePartition.rollbackOrProcessStateUpdates`.
    Difference {
        subject: "an acknowledgement while the share coordinator is unavailable",
        gregor: "retries until it is stored",
        kafka: "can roll it back, and deliver the records again",
        treatment: Kinder {
            id: "share-acknowledgements",
            when: &[In(Situation::ShareGroup), In(Situation::NodeFailure)],
            outcomes: &[Reprocessed, Redelivered],
            bound_ms: None,
            remedy: "allow records to be delivered again",
        },
    },
    // `ShareCoordinatorShard.initializeState`, `ShareCoordinatorShard.deleteState`.
    Difference {
        subject: "a delayed copy of a request that initializes or deletes a share group's state",
        gregor: "ignores it",
        kafka: "can discard newer acknowledgements",
        treatment: Kinder {
            id: "late-share-state",
            when: &[In(Situation::ShareGroup), LATE_MESSAGES],
            outcomes: &[Reprocessed, Redelivered],
            bound_ms: None,
            remedy: "allow records to be delivered again",
        },
    },
    // `Sender.completeBatch`, `RecordAccumulator.splitAndReenqueue`.
    Difference {
        subject: "a batch of several records above max.message.bytes",
        gregor: "has a producer that fails them all",
        kafka: "has a Java producer that splits the batch and sends it again",
        treatment: Harsher(&[In(Situation::OversizedSend), In(Situation::JavaProducer)]),
    },
    // `TransactionManager.canRetry`.
    Difference {
        subject: "OUT_OF_ORDER_SEQUENCE_NUMBER after a loss",
        gregor: "has a producer that fails the batches which may have been written",
        kafka: "has one that sends them again in a new epoch, and can duplicate them",
        treatment: Kinder {
            id: "resend-after-loss",
            when: &[In(Situation::SequenceGap), Outcome(Lost), Outcome(Failed)],
            outcomes: &[Duplicated],
            bound_ms: None,
            remedy: "prevent the loss, or expect duplicated = \"any\"",
        },
    },
    // Measured: tests/calibration/random/7-restart.toml.
    Difference {
        subject: "the handover of a partition in a clean shutdown",
        gregor: "has brokers that learn of it within milliseconds of each other",
        kafka: "can let the old leader acknowledge a few more records, which are lost",
        treatment: Kinder {
            id: "handover",
            when: &[In(Situation::CleanShutdown), In(Situation::WeakAcks)],
            outcomes: &[Lost],
            bound_ms: None,
            remedy: "set acks=all",
        },
    },
    // `ProducerConfig.ACKS_DOC`.
    Difference {
        subject: "a leader's crash without acks=all",
        gregor: "has followers that are rarely behind at that instant",
        kafka: "loses the records that they have not fetched yet, more of them under load",
        treatment: Kinder {
            id: crate::advice::UNREPLICATED_RECORDS,
            when: &[In(Situation::LeaderCrashWithWeakAcks), NoLossWithWeakAcks { after_crash: true }],
            outcomes: &[Lost],
            bound_ms: None,
            remedy: "set acks=all, or expect lost = \"any\"",
        },
    },
    // `QuorumState.initialize`, and the motivation of KIP-853.
    Difference {
        subject: "controllers with empty metadata logs",
        gregor: "founds a quorum only once, and only when all of its voters run",
        kafka: "starts a new log with any majority of them",
        treatment: Kinder {
            id: "empty-quorum",
            when: &[Fault(&[FaultKind::MetadataLogsAway])],
            outcomes: &OutcomeName::ALL,
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `RemoveVoterHandler`.
    Difference {
        subject: "a change after which the running voters are no majority",
        gregor: "refuses it",
        kafka: "makes it",
        treatment: Kinder {
            id: "voter-removal",
            when: &[Fault(&[FaultKind::RemoveVoter])],
            outcomes: &OutcomeName::ALL,
            bound_ms: None,
            remedy: MEASURE,
        },
    },
    // `KafkaController.processBrokerChange` and `onControllerFailover`. A tick of ZooKeeper lasts 2 or 3 s. The rest
    // of the bound is an estimate, for a controller that loads some ten thousand partitions.
    Difference {
        subject: "a failover with ZooKeeper",
        gregor: "replaces a leader when zookeeper.session.timeout.ms has passed",
        kafka: "can take 10 s more, for ZooKeeper's next tick and for a new controller to load the metadata",
        treatment: Kinder {
            id: "zookeeper",
            when: &[In(Situation::ZooKeeper), In(Situation::NodeFailure)],
            outcomes: AVAILABILITY,
            bound_ms: Some(10_000),
            remedy: "allow 10 s more than the run took, or measure a failover on your cluster",
        },
    },
    // `ZooKeeperClient`, `ControllerChannelManager`.
    Difference {
        subject: "a leader that loses its ZooKeeper session",
        gregor: "has it learn of its successor as soon as it reaches a controller",
        kafka: "lets it lead until it has a new session, and loses what it has acknowledged alone",
        treatment: Kinder {
            id: "zookeeper-session",
            when: &[
                In(Situation::ZooKeeper),
                In(Situation::WeakAcks),
                Fault(&[FaultKind::Isolate, FaultKind::Partition, FaultKind::HeartbeatCut, FaultKind::Pause]),
                NoLossWithWeakAcks { after_crash: false },
            ],
            outcomes: &[Lost],
            bound_ms: None,
            remedy: "set acks=all",
        },
    },
    // `PartitionChangeBuilder.electAnyLeader`.
    Difference {
        subject: "an unclean election before version 4.1",
        gregor: "prefers a replica that has all committed records",
        kafka: "elects the first that is available",
        treatment: Kinder {
            id: "unclean-election",
            when: &[
                Before(KafkaVersion::new(4, 1)),
                In(Situation::UncleanElections),
                In(Situation::EligibleReplicaElected),
            ],
            outcomes: LOSS,
            bound_ms: None,
            remedy: "set unclean.leader.election.enable=false",
        },
    },
    // KIP-966.
    Difference {
        subject: "the last in-sync replica losing records before version 4.1",
        gregor: "prefers a replica that has them",
        kafka: "elects it again, and the other replicas truncate to match it",
        treatment: Kinder {
            id: "last-replica-loses-records",
            when: &[Before(KafkaVersion::new(4, 1)), In(Situation::IsrLost), In(Situation::ReplicaLosesRecords)],
            outcomes: LOSS,
            bound_ms: None,
            remedy: ENABLE_ELR,
        },
    },
    // KIP-966.
    Difference {
        subject: "the last in-sync replica staying down before version 4.1",
        gregor: "elects another that has all committed records",
        kafka: "waits for it",
        treatment: Kinder {
            id: "last-replica-is-down",
            when: &[Before(KafkaVersion::new(4, 1)), In(Situation::EligibleReplicaElected)],
            outcomes: AVAILABILITY,
            bound_ms: None,
            remedy: ENABLE_ELR,
        },
    },
    // KIP-966.
    Difference {
        subject: "the last in-sync replica never returning before version 4.1",
        gregor: "elects another that has all committed records",
        kafka: "leaves the partition offline",
        treatment: Kinder {
            id: "last-replica-is-lost",
            when: &[
                Before(KafkaVersion::new(4, 1)),
                In(Situation::EligibleReplicaElected),
                Fault(&[FaultKind::NodeLoss]),
            ],
            outcomes: &[Offline],
            bound_ms: None,
            remedy: ENABLE_ELR,
        },
    },
    // KAFKA-15583. A scenario that starts like this is rejected.
    Difference {
        subject: "a min.insync.replicas above the replication factor before version 3.7",
        gregor: "requires only the replicas that exist",
        kafka: "rejects every write with acks=all",
        treatment: Kinder {
            id: "too-few-replicas",
            when: &[Before(KafkaVersion::new(3, 7)), In(Situation::TooFewReplicas)],
            outcomes: &OutcomeName::ALL,
            bound_ms: None,
            remedy: "lower it, or keep more replicas",
        },
    },
    // KAFKA-15583.
    Difference {
        subject: "an ISR below min.insync.replicas before version 3.7",
        gregor: "hides new records from consumers",
        kafka: "shows them, although they can still be lost",
        treatment: Kinder {
            id: "high-watermark",
            when: &[Before(KafkaVersion::new(3, 7)), In(Situation::IsrLost), In(Situation::WeakAcks)],
            outcomes: &[Skipped],
            bound_ms: None,
            remedy: "set acks=all, or upgrade",
        },
    },
    // KAFKA-15583.
    Difference {
        subject: "reads below min.insync.replicas before version 3.7",
        gregor: "serves no new record until the ISR has grown",
        kafka: "serves those that were written with acks=1",
        treatment: Doubtful {
            id: "reads-below-min-isr",
            when: &[Before(KafkaVersion::new(3, 7)), In(Situation::WeakAcksBelowMinIsr)],
            outcomes: READ_DELAYS,
        },
    },
    // `NetworkClient.leastLoadedNode`, `ClusterConnectionStates.connectionSetupTimeoutMs`.
    Difference {
        subject: "a bootstrap address that does not respond",
        gregor: "tries the next one after 100 ms",
        kafka: "lets a Java client wait for socket.connection.setup.timeout.ms if it picks that one",
        treatment: Kinder {
            id: "silent-bootstrap-address",
            when: &[In(Situation::SilentBootstrapAddress)],
            outcomes: AVAILABILITY,
            bound_ms: Some(10_000),
            remedy: "allow 10 s more, or lower that timeout and accept this question",
        },
    },
    // KIP-890.
    Difference {
        subject: "a batch that arrives after its transaction before version 3.6",
        gregor: "shows one only with some seeds",
        kafka: "accepts it, and the transaction can hang for good",
        treatment: Kinder {
            id: "hanging-transaction",
            when: &[
                Before(KafkaVersion::new(3, 6)),
                In(Situation::Transactions),
                Fault(&[FaultKind::Pause, FaultKind::ClientCut, FaultKind::HoldRequests, FaultKind::LateRequests]),
            ],
            outcomes: &[Unread, ReadOutage, EndToEndLatency, Lag],
            bound_ms: None,
            remedy: "upgrade",
        },
    },
    // KIP-101, KIP-279 and KIP-320 each closed a way to lose records.
    Difference {
        subject: "a change of leader before version 2.1",
        gregor: "truncates and fences replicas by leader epoch",
        kafka: "can lose committed records",
        treatment: Kinder {
            id: "old-replication",
            when: &[Before(KafkaVersion::new(2, 1)), In(Situation::NodeFailure)],
            outcomes: LOSS,
            bound_ms: None,
            remedy: "upgrade",
        },
    },
    // KIP-211.
    Difference {
        subject: "the offsets of a running group before version 2.1",
        gregor: "keeps them",
        kafka: "deletes each one offsets.retention.minutes after its commit",
        treatment: Kinder {
            id: "old-offset-expiry",
            when: &[Before(KafkaVersion::new(2, 1)), Property(&["offsets.retention.minutes"])],
            outcomes: &[Skipped, Reprocessed],
            bound_ms: None,
            remedy: "upgrade",
        },
    },
    // `NetworkClient.leastLoadedNode`, and `ClusterOptions::metadata_hedge`.
    Difference {
        subject: "a metadata request to a silent broker",
        gregor: "has clients that ask the next broker after 50 ms",
        kafka: "has clients that now and then wait for their request timeout",
        treatment: Varies {
            when: &[Fault(&[FaultKind::PowerLoss, FaultKind::NodeLoss, FaultKind::Pause, FaultKind::ClientCut])],
            outcomes: &[WriteOutage, ReadOutage],
        },
    },
    // `KafkaRequestHandler` appends on its own thread.
    Difference {
        subject: "a slow disk under load",
        gregor: "delays only the requests that use the disk",
        kafka: "can run out of request handler threads, which delays all requests",
        treatment: Varies { when: &[Fault(&[FaultKind::DiskSlow])], outcomes: AVAILABILITY },
    },
    // Measured: tests/calibration/results.md.
    Difference {
        subject: "CPU time and the heap",
        gregor: "takes no time to compute, and has no limit on memory",
        kafka: "is slower under load, and pauses to collect garbage",
        treatment: Varies { when: &[], outcomes: SPEED },
    },
    Difference {
        subject: "timeouts and sizes below Kafka's limits",
        gregor: "can accept them",
        kafka: "rejects them",
        treatment: Keeps("gregor.config.limits"),
    },
    Difference {
        subject: "the features of a new cluster",
        gregor: "can start with an older transaction.version",
        kafka: "has an option of kafka-storage.sh for that",
        treatment: Keeps("gregor.transaction.version.initial"),
    },
    Difference {
        subject: "tests of upgrades",
        gregor: "can behave like an older build",
        kafka: "needs the older build",
        treatment: Keeps(scenario::VERSION_LIMIT),
    },
    Difference {
        subject: "metrics",
        gregor: "serves them over HTTP",
        kafka: "serves them over JMX",
        treatment: Keeps("gregor.http.listener"),
    },
    Difference {
        subject: "the server log",
        gregor: "writes text or JSON",
        kafka: "uses Log4j",
        treatment: Keeps("gregor.log.format"),
    },
];
