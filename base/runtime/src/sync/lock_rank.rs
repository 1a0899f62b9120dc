//! The lock order: the rank of every [`Lock`](super::Lock) in gregor.

/// Defines [`LockRank`] from rows that end with a semicolon. The names in one row are of the same level.
macro_rules! lock_order {
    ($($(#[$first_doc:meta])* $first:ident $(, $(#[$doc:meta])* $name:ident)*;)*) => {
        /// The place of a lock in the lock order. A thread that holds a lock may acquire only those of a later row of
        /// this table, so two locks of one row are never held together.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum LockRank {
            $($(#[$first_doc])* $first, $($(#[$doc])* $name,)*)*
        }

        impl LockRank {
            /// Returns a number that is the same within a row, and grows from row to row.
            pub(super) fn level(self) -> u8 {
                match self {
                    $(Self::$first $(| Self::$name)* => Self::$first as u8,)*
                }
            }
        }
    };
}

lock_order! {
    /// The state of a caller, such as a test, which may call anything while it holds the lock.
    Outermost;

    // The broker, from the outside in. An operation finds its shard or its replica, and ends at a partition.
    /// Serializes the application of metadata to the replicas, which takes most of the following locks.
    MetadataUpdate;
    /// A coordinator's shards. It is released before a shard is locked.
    ShardMap;
    /// A coordinator's shard, which appends to its partition while it is locked.
    Shard;
    /// The share sessions of a broker.
    ShareSessions;
    /// The share partitions that a broker leads.
    SharePartitionMap;
    /// The delivery state of one share partition.
    SharePartition;
    /// A broker's replicas. It is released before a partition is locked, whose holder may be blocked on a disk.
    ReplicaMap,
    /// The state of the harness around a user's service.
    ServiceHarness;
    /// The receiver of log directory failures.
    DirectoryFailures,
    /// The topic names of the harness, which it reads while it records a request.
    ServiceTopicNames;
    /// The moves between log directories, which lock their partitions.
    ReplicaMoves;
    /// The partitions of a replica fetcher, which locks them to build a request.
    FetcherPartitions;
    /// A replica's state and log. A broker never holds two, and needs no order among them.
    Partition;
    /// The cache of downloads from the object store, which is read under a partition's lock.
    RemoteCache;
    /// The batches at which reads stall.
    StalledBatches;
    /// The broker's metadata image, which is read under a partition's lock.
    Image;
    /// A replication throttle, which is charged under a partition's lock.
    Throttle;
    /// The status of the log cleaner.
    CleanerStatus;
    /// The broker's link to the active controller.
    ControllerLink;

    // The controller holds one lock at a time.
    /// The Raft log, and the election backoff.
    RaftLog;
    /// The applied metadata.
    AppliedMetadata;
    /// The position and the voters of Raft's state machine.
    RaftStateMachine;
    /// The table of links to the other voters, and each link.
    RaftLinks;
    /// What a voter knows of its peers.
    Voter;
    /// The buffers in which Raft messages are reassembled.
    Reassembly;
    /// The last contact with the Raft leader.
    LeaderContact,
    /// The results of the liveness probes of brokers.
    BrokerProbes;

    /// The listeners, the connections and the memory holders of a socket server.
    Server;
    /// What one connection holds of the memory budget. Eviction reads it under the table of holders.
    MemoryHolding;
    /// The topics whose automatic creation is in flight, or those for which it has failed.
    AutoCreation;
    /// The broker's block of producer ids.
    ProducerIds;
    /// The cache of resolved topic configurations.
    TopicConfigs;

    // The client, from its users down to a connection.
    /// The open connections of a health survey.
    HealthConnections,
    /// The progress of a simulated group, whose members call their consumers while they hold it.
    GroupProgress;
    /// A producer.
    Producer,
    /// A consumer.
    Consumer;
    /// A client's metadata and connections.
    ClientCluster;
    /// A client's connection, on which all of the above send.
    Connection,
    /// The host names that a process knows.
    Resolver,
    /// The brokers that have connected to this one.
    Reachability,
    /// The broker's fetch session cache.
    FetchSessions,
    /// The destinations of a channel to other brokers.
    BrokerChannel;

    /// The table of quota buckets, which updates its buckets.
    QuotaTable;
    /// The addresses of a host name.
    HostName,
    /// A quota's bucket.
    QuotaBucket,
    /// The server's state of one connection, and its connections that have not authenticated yet.
    ServerConnection,
    /// Certificates, tokens and signing keys, and the times of warnings about them.
    Credentials,
    /// The operations that a recording client has invoked, and the completion of a simulated client.
    ClientOperations,
    /// The fake cluster of the client's tests.
    FakeCluster;

    // These are late in the order so that any of the above can report to them.
    /// The clock by which producer state expires.
    ExpiryClock;
    /// The time of the controller's last response to a heartbeat.
    LastHeartbeat;
    /// The partitions that have changed since a periodic job ran.
    ChangedPartitions;
    /// The replicas that have changed since a follower fetched.
    ChangedReplicas;
    /// What a log has synced, which an append updates under its partition's lock.
    Durability,
    /// The next round of a log directory's journal, and the schedule of its syncs.
    Journal,
    /// The ledger and the history of `gregor verify`.
    Verification,
    /// Each lock of the console.
    Console;

    // The tools around real processes.
    /// The cluster, the connections, the faults and the request log of a supervisor.
    Supervisor;
    /// The topic names of the supervisor's proxy, which it reads while it fires a fault.
    ProxyTopicNames;
    /// The connections and the output of a user's service.
    ServiceHost;
    /// The processes of a user's service.
    ServiceProcesses;
    /// What `gregor cluster run` has observed of its cluster.
    ObservedCluster;
    /// The steps that `gregor cluster run` has played.
    PlayedTimeline;
    /// The client history of `gregor cluster run`.
    ClientHistory;

    /// Metrics, the sinks of logs and events, and the disk of a `DiskLock`: code uses them under any other lock.
    Innermost;
}
