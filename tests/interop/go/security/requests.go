package main

import "github.com/twmb/franz-go/pkg/kmsg"

// An apiRequest is a row of the table that `codes` sends. The topic t, the group g and the transactional id x exist.
type apiRequest struct {
	key kmsg.Key
	// Distinguishes the requests of one API.
	variant string
	// The rights that the request needs, each as `OPERATION TYPE NAME`.
	needs string
	// See parseRequest. `$name` is a variable of the fixture.
	body string
	// The field of the response that is compared in addition to the error codes.
	shown string
	// The range of versions, if it is not all of them.
	since, until int16
	// Runs as the super user before each request.
	prepare func(*fixture)
}

const (
	anyACL           = `ResourceType: "ANY", ResourcePatternType: "ANY", Operation: "ANY", PermissionType: "ANY"`
	partitionZero    = `Topics: [{Topic: "t", Partitions: [0]}]`
	latestOffset     = `Partitions: [{CurrentLeaderEpoch: -1, Timestamp: -1}]`
	initTransactions = `{TransactionalID: "x", TransactionTimeoutMillis: 60000}`
	fetchPartitions  = `Partitions: [{CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, LogStartOffset: -1,
		PartitionMaxBytes: 1000, HighWatermark: 9223372036854775807}]`
	fetchTopics       = `Topics: [{Topic: "t", TopicID: $topicID, ` + fetchPartitions + `}]`
	committedOffsets  = `Topics: [{Topic: "t", TopicID: $topicID, Partitions: [{LeaderEpoch: -1}]}]`
	joinConsumerGroup = `{Group: "c", MemberID: "AAAAAAAAAAAAAAAAAAAAAQ", RebalanceTimeoutMillis: 60000,
		SubscribedTopicNames: ["t"], Topics: []}`
	produceBatch = `{Acks: -1, Topics: [{Topic: "t", TopicID: $topicID, Partitions: [{Records: "$batch"}]}]}`
	createTopic  = `{ValidateOnly: true, Topics: [{Topic: "new", NumPartitions: 1, ReplicationFactor: 1}]}`
	endOffsets   = `{ReplicaID: -1, Topics: [{Topic: "t", Partitions: [{CurrentLeaderEpoch: -1}]}]}`
	markers      = `{Markers: [{ProducerID: 999999, ` + partitionZero + `}]}`
	topicConfig  = `{ValidateOnly: true, Resources: [{ResourceType: "TOPIC", ResourceName: "t",
		Configs: [{Name: "retention.ms", Value: "86400000"}]}]}`
	brokerConfig = `{ValidateOnly: true, Resources: [{ResourceType: "BROKER", ResourceName: "1",
		Configs: [{Name: "message.max.bytes", Value: "2000000"}]}]}`
	joinStreamsGroup = `{Group: "streams", MemberID: "m", ProcessID: "p", RebalanceTimeoutMillis: 60000,
		Topology: {Subtopologies: [{SubtopologyID: "0", SourceTopics: ["t"]}]},
		ActiveTasks: [], StandbyTasks: [], WarmupTasks: []}`
	joinShareGroup       = `{GroupID: "s", MemberID: "m", SubscribedTopicNames: ["t"]}`
	resetShareGroup      = `{GroupID: "empty", Topics: [{Topic: "t", Partitions: [{}]}]}`
	findShareCoordinator = `{CoordinatorType: 2, CoordinatorKeys: ["s:AAAAAAAAAAAAAAAAAAALrQ:0"]}`
	shareState           = `{GroupID: "state", Topics: [{TopicID: $topicID, Partitions: [{}]}]}`
	acceptRecord         = `{GroupID: "s", MemberID: "m", ShareSessionEpoch: 1, Topics: [{TopicID: $topicID,
		Partitions: [{AcknowledgementBatches: [{FirstOffset: $held, LastOffset: $held, AcknowledgeTypes: [1]}]}]}]}`
)

var apiRequests = []apiRequest{
	{key: kmsg.Produce, needs: "WRITE TOPIC t", body: produceBatch},
	{key: kmsg.Produce, variant: "to an unknown topic", needs: "WRITE TOPIC unknown", until: 12,
		body: `{Acks: -1, Topics: [{Topic: "unknown", Partitions: [{Records: "$batch"}]}]}`},
	{key: kmsg.Produce, variant: "in a transaction", needs: "WRITE TOPIC t, WRITE TRANSACTIONAL_ID x",
		prepare: (*fixture).beginTransaction, body: `{TransactionID: "x", Acks: -1,
		Topics: [{Topic: "t", TopicID: $topicID, Partitions: [{Records: "$transactionalBatch"}]}]}`},
	{key: kmsg.Fetch, needs: "READ TOPIC t", body: `{SessionEpoch: -1, ` + fetchTopics + `}`},
	{key: kmsg.Fetch, variant: "of an unknown topic", needs: "READ TOPIC unknown", until: 12,
		body: `{SessionEpoch: -1, Topics: [{Topic: "unknown", ` + fetchPartitions + `}]}`},
	{key: kmsg.Fetch, variant: "as a follower", needs: "CLUSTER_ACTION CLUSTER", until: 14,
		body: `{SessionEpoch: -1, ReplicaID: 7, ` + fetchTopics + `}`},
	{key: kmsg.Fetch, variant: "with a replica state", needs: "CLUSTER_ACTION CLUSTER", since: 15,
		body: `{SessionEpoch: -1, ReplicaState: {ID: 7}, ` + fetchTopics + `}`},
	{key: kmsg.ListOffsets, needs: "DESCRIBE TOPIC t", body: `{Topics: [{Topic: "t", ` + latestOffset + `}]}`},
	{key: kmsg.Metadata, needs: "DESCRIBE TOPIC t", shown: "Partition", body: `{Topics: [{Topic: "t"}]}`},
	{key: kmsg.Metadata, variant: "by topic id", needs: "DESCRIBE TOPIC t", since: 12, shown: "Topic",
		body: `{Topics: [{TopicID: $topicID}]}`},
	{key: kmsg.Metadata, variant: "of all topics", needs: "DESCRIBE TOPIC t", shown: "Topic", body: `{}`},
	{key: kmsg.Metadata, variant: "of an unknown topic", needs: "DESCRIBE TOPIC unknown", since: 4,
		body: `{Topics: [{Topic: "unknown"}]}`},
	{key: kmsg.Metadata, variant: "with authorized operations", needs: "READ TOPIC t, ALTER CLUSTER", since: 8,
		shown: "AuthorizedOperations", body: `{Topics: [{Topic: "t"}], IncludeTopicAuthorizedOperations: true,
		IncludeClusterAuthorizedOperations: true}`},
	{key: kmsg.OffsetCommit, needs: "READ GROUP g, READ TOPIC t", body: `{Group: "g", ` + committedOffsets + `}`},
	{key: kmsg.OffsetFetch, needs: "DESCRIBE GROUP g, DESCRIBE TOPIC t",
		body: `{Group: "g", ` + partitionZero + `, Groups: [{Group: "g", MemberEpoch: -1,
		Topics: [{Topic: "t", TopicID: $topicID, Partitions: [0]}]}]}`},
	{key: kmsg.OffsetFetch, variant: "of all topics", needs: "DESCRIBE GROUP g, DESCRIBE TOPIC t", since: 2,
		shown: "Topic", body: `{Group: "g", Groups: [{Group: "g", MemberEpoch: -1}]}`},
	{key: kmsg.FindCoordinator, variant: "of a group", needs: "DESCRIBE GROUP g",
		body: `{CoordinatorKey: "g", CoordinatorKeys: ["g"]}`},
	{key: kmsg.FindCoordinator, variant: "of a transaction", needs: "DESCRIBE TRANSACTIONAL_ID x", since: 1,
		body: `{CoordinatorType: 1, CoordinatorKey: "x", CoordinatorKeys: ["x"]}`},
	{key: kmsg.FindCoordinator, variant: "of a share partition", needs: "CLUSTER_ACTION CLUSTER", since: 6,
		body: findShareCoordinator},
	{key: kmsg.JoinGroup, needs: "READ GROUP g", body: `{Group: "g", MemberID: "unknown", SessionTimeoutMillis: 30000,
		ProtocolType: "consumer", Protocols: [{Name: "range"}]}`},
	{key: kmsg.Heartbeat, needs: "READ GROUP g", body: `{Group: "g", MemberID: "unknown"}`},
	{key: kmsg.LeaveGroup, needs: "READ GROUP g",
		body: `{Group: "g", MemberID: "unknown", Members: [{MemberID: "unknown"}]}`},
	{key: kmsg.SyncGroup, needs: "READ GROUP g",
		body: `{Group: "g", MemberID: "unknown", ProtocolType: "consumer", Protocol: "range"}`},
	{key: kmsg.DescribeGroups, needs: "DESCRIBE GROUP g", shown: "AuthorizedOperations",
		body: `{Groups: ["g"], IncludeAuthorizedOperations: true}`},
	{key: kmsg.ListGroups, needs: "DESCRIBE GROUP g", shown: "Group", body: `{}`},
	{key: kmsg.ListGroups, variant: "with a right on the cluster", needs: "DESCRIBE CLUSTER", shown: "Group",
		body: `{}`},
	{key: kmsg.SASLHandshake, body: `{Mechanism: "PLAIN"}`},
	{key: kmsg.SASLHandshake, variant: "with a disabled mechanism", body: `{Mechanism: "GSSAPI"}`},
	{key: kmsg.ApiVersions, body: `{ClientSoftwareName: "interop", ClientSoftwareVersion: "1"}`},
	{key: kmsg.CreateTopics, needs: "CREATE TOPIC new", shown: "ConfigErrorCode", body: createTopic},
	{key: kmsg.CreateTopics, variant: "with a right on the cluster", needs: "CREATE CLUSTER", body: createTopic},
	{key: kmsg.DeleteTopics, needs: "DELETE TOPIC deleted", prepare: (*fixture).ensureDeletableTopic,
		body: `{TopicNames: ["deleted"], Topics: [{Topic: "deleted"}]}`},
	{key: kmsg.DeleteTopics, variant: "by topic id", needs: "DELETE TOPIC deleted", since: 6, shown: "Topic",
		prepare: (*fixture).ensureDeletableTopic, body: `{Topics: [{TopicID: $deletedID}]}`},
	{key: kmsg.DeleteTopics, variant: "of an unknown topic", needs: "DELETE TOPIC unknown",
		body: `{TopicNames: ["unknown"], Topics: [{Topic: "unknown"}]}`},
	{key: kmsg.DeleteRecords, needs: "DELETE TOPIC t", body: `{Topics: [{Topic: "t", Partitions: [{}]}]}`},
	{key: kmsg.InitProducerID, needs: "WRITE TOPIC t", body: `{}`},
	{key: kmsg.InitProducerID, variant: "with a right on the cluster", needs: "IDEMPOTENT_WRITE CLUSTER", body: `{}`},
	{key: kmsg.InitProducerID, variant: "for transactions", needs: "WRITE TRANSACTIONAL_ID x",
		prepare: (*fixture).initProducer, body: initTransactions},
	{key: kmsg.OffsetForLeaderEpoch, needs: "DESCRIBE TOPIC t", body: endOffsets},
	{key: kmsg.OffsetForLeaderEpoch, variant: "with a right on the cluster", needs: "CLUSTER_ACTION CLUSTER",
		body: endOffsets},
	{key: kmsg.AddPartitionsToTxn, needs: "WRITE TRANSACTIONAL_ID x, WRITE TOPIC t", until: 3,
		prepare: (*fixture).initProducer, body: `{TransactionalID: "x", $producer, ` + partitionZero + `}`},
	{key: kmsg.AddPartitionsToTxn, variant: "as a broker", needs: "CLUSTER_ACTION CLUSTER", since: 4,
		prepare: (*fixture).initProducer,
		body:    `{Transactions: [{TransactionalID: "x", $producer, ` + partitionZero + `}]}`},
	{key: kmsg.AddOffsetsToTxn, needs: "WRITE TRANSACTIONAL_ID x, READ GROUP g", prepare: (*fixture).initProducer,
		body: `{TransactionalID: "x", $producer, Group: "g"}`},
	{key: kmsg.EndTxn, needs: "WRITE TRANSACTIONAL_ID x", prepare: (*fixture).beginTransaction,
		body: `{TransactionalID: "x", $producer, Commit: true}`},
	{key: kmsg.WriteTxnMarkers, needs: "ALTER CLUSTER", body: markers},
	{key: kmsg.WriteTxnMarkers, variant: "as a broker", needs: "CLUSTER_ACTION CLUSTER", body: markers},
	{key: kmsg.TxnOffsetCommit, needs: "WRITE TRANSACTIONAL_ID x, READ GROUP g, READ TOPIC t",
		prepare: (*fixture).addOffsets,
		body:    `{TransactionalID: "x", Group: "g", $producer, ` + committedOffsets + `}`},
	{key: kmsg.DescribeACLs, needs: "DESCRIBE CLUSTER", body: `{Principal: "User:other", ` + anyACL + `}`},
	{key: kmsg.CreateACLs, needs: "ALTER CLUSTER",
		body: `{Creations: [` + aclJSON("other", "ALLOW READ TOPIC other") + `]}`},
	{key: kmsg.DeleteACLs, needs: "ALTER CLUSTER", body: `{Filters: [{Principal: "User:other", ` + anyACL + `}]}`},
	{key: kmsg.DescribeConfigs, variant: "of a topic", needs: "DESCRIBE_CONFIGS TOPIC t", shown: "Name",
		body: `{Resources: [{ResourceType: "TOPIC", ResourceName: "t", ConfigNames: ["retention.ms"]}]}`},
	{key: kmsg.DescribeConfigs, variant: "of a broker", needs: "DESCRIBE_CONFIGS CLUSTER", shown: "Name",
		body: `{Resources: [{ResourceType: "BROKER", ResourceName: "1", ConfigNames: ["node.id"]}]}`},
	{key: kmsg.DescribeConfigs, variant: "of a group", needs: "DESCRIBE_CONFIGS GROUP g",
		body: `{Resources: [{ResourceType: "GROUP_CONFIG", ResourceName: "g"}]}`},
	{key: kmsg.AlterConfigs, variant: "of a topic", needs: "ALTER_CONFIGS TOPIC t", body: topicConfig},
	{key: kmsg.AlterConfigs, variant: "of a broker", needs: "ALTER_CONFIGS CLUSTER", body: brokerConfig},
	{key: kmsg.AlterReplicaLogDirs, needs: "ALTER CLUSTER", body: `{Dirs: [{Dir: "$logDir", ` + partitionZero + `}]}`},
	{key: kmsg.DescribeLogDirs, needs: "DESCRIBE CLUSTER", shown: "Topic", body: `{` + partitionZero + `}`},
	{key: kmsg.SASLAuthenticate, body: `{}`},
	{key: kmsg.CreatePartitions, needs: "ALTER TOPIC t",
		body: `{ValidateOnly: true, Topics: [{Topic: "t", Count: 2}]}`},
	{key: kmsg.DeleteGroups, needs: "DELETE GROUP deleted", prepare: func(f *fixture) { f.commitOffset("deleted") },
		body: `{Groups: ["deleted"]}`},
	{key: kmsg.ElectLeaders, needs: "ALTER CLUSTER", body: `{` + partitionZero + `}`},
	{key: kmsg.IncrementalAlterConfigs, variant: "of a topic", needs: "ALTER_CONFIGS TOPIC t", body: topicConfig},
	{key: kmsg.IncrementalAlterConfigs, variant: "of a broker", needs: "ALTER_CONFIGS CLUSTER", body: brokerConfig},
	{key: kmsg.AlterPartitionAssignments, needs: "ALTER CLUSTER",
		body: `{Topics: [{Topic: "t", Partitions: [{Replicas: [1]}]}]}`},
	{key: kmsg.ListPartitionReassignments, needs: "DESCRIBE CLUSTER", body: `{}`},
	{key: kmsg.OffsetDelete, needs: "DELETE GROUP deleted, READ TOPIC t",
		prepare: func(f *fixture) { f.commitOffset("deleted") },
		body:    `{Group: "deleted", Topics: [{Topic: "t", Partitions: [{}]}]}`},
	{key: kmsg.DescribeClientQuotas, needs: "DESCRIBE_CONFIGS CLUSTER", body: `{}`},
	{key: kmsg.AlterClientQuotas, needs: "ALTER_CONFIGS CLUSTER", body: `{Entries: [{
		Entity: [{Type: "user", Name: "other"}], Ops: [{Key: "producer_byte_rate", Value: 1000000}]}]}`},
	{key: kmsg.DescribeUserSCRAMCredentials, needs: "DESCRIBE CLUSTER", body: `{Users: [{Name: "unknown"}]}`},
	{key: kmsg.AlterUserSCRAMCredentials, needs: "ALTER CLUSTER", body: `{Upsertions: [{Name: "other", Mechanism: 1,
		Iterations: 4096, Salt: "c2FsdA==", SaltedPassword: "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}]}`},
	{key: kmsg.DescribeQuorum, needs: "DESCRIBE CLUSTER",
		body: `{Topics: [{Topic: "__cluster_metadata", Partitions: [{}]}]}`},
	{key: kmsg.UpdateFeatures, needs: "ALTER CLUSTER",
		body: `{FeatureUpdates: [{Feature: "transaction.version", MaxVersionLevel: 2, UpgradeType: 1}]}`},
	{key: kmsg.DescribeCluster, needs: "DESCRIBE CLUSTER", shown: "ClusterAuthorizedOperations",
		body: `{IncludeClusterAuthorizedOperations: true}`},
	{key: kmsg.DescribeProducers, needs: "READ TOPIC t", body: `{` + partitionZero + `}`},
	{key: kmsg.UnregisterBroker, needs: "ALTER CLUSTER", body: `{BrokerID: 7}`},
	{key: kmsg.DescribeTransactions, needs: "DESCRIBE TRANSACTIONAL_ID x, DESCRIBE TOPIC t", shown: "Topic",
		prepare: (*fixture).beginTransaction, body: `{TransactionalIDs: ["x"]}`},
	{key: kmsg.ListTransactions, needs: "DESCRIBE TRANSACTIONAL_ID x", shown: "TransactionalID", body: `{}`},
	{key: kmsg.ConsumerGroupHeartbeat, needs: "READ GROUP c, DESCRIBE TOPIC t", body: joinConsumerGroup},
	{key: kmsg.ConsumerGroupDescribe, needs: "DESCRIBE GROUP c, DESCRIBE TOPIC t", shown: "Topic",
		prepare: (*fixture).joinConsumerGroup, body: `{Groups: ["c"]}`},
	{key: kmsg.ListConfigResources, needs: "DESCRIBE_CONFIGS CLUSTER", body: `{ResourceTypes: [2]}`},
	{key: kmsg.DescribeTopicPartitions, needs: "DESCRIBE TOPIC t", shown: "AuthorizedOperations",
		body: `{Topics: [{Topic: "t"}]}`},
	{key: kmsg.DescribeTopicPartitions, variant: "of all topics", needs: "DESCRIBE TOPIC t", shown: "Topic",
		body: `{}`},
	// Any UUID serves as the directory id.
	{key: kmsg.AddRaftVoter, needs: "ALTER CLUSTER", body: `{TimeoutMillis: 5000, VoterID: 7, VoterDirectoryID: $topicID,
		Listeners: [{Name: "CONTROLLER", Host: "localhost", Port: 1}]}`},
	{key: kmsg.RemoveRaftVoter, needs: "ALTER CLUSTER", body: `{VoterID: 7, VoterDirectoryID: $topicID}`},
	{key: kmsg.UnregisterController, needs: "ALTER CLUSTER", body: `{ControllerID: 7}`},
	{key: kmsg.ShareGroupHeartbeat, needs: "READ GROUP s, DESCRIBE TOPIC t", body: joinShareGroup},
	{key: kmsg.ShareGroupDescribe, needs: "DESCRIBE GROUP s, DESCRIBE TOPIC t", shown: "Topic",
		prepare: (*fixture).joinShareGroup, body: `{GroupIDs: ["s"]}`},
	{key: kmsg.ShareFetch, needs: "READ GROUP s, READ TOPIC t", shown: "AcknowledgeErrorCode",
		prepare: (*fixture).acquireRecord, body: acceptRecord},
	{key: kmsg.ShareAcknowledge, needs: "READ GROUP s, READ TOPIC t", prepare: (*fixture).acquireRecord,
		body: acceptRecord},
	{key: kmsg.InitializeShareGroupState, needs: "CLUSTER_ACTION CLUSTER", body: shareState},
	{key: kmsg.ReadShareGroupState, needs: "CLUSTER_ACTION CLUSTER", body: shareState},
	{key: kmsg.WriteShareGroupState, needs: "CLUSTER_ACTION CLUSTER", body: shareState},
	{key: kmsg.DeleteShareGroupState, needs: "CLUSTER_ACTION CLUSTER", body: shareState},
	{key: kmsg.ReadShareGroupStateSummary, needs: "CLUSTER_ACTION CLUSTER", body: shareState},
	{key: kmsg.StreamsGroupHeartbeat, needs: "READ GROUP streams, DESCRIBE TOPIC t", body: joinStreamsGroup},
	{key: kmsg.StreamsGroupDescribe, needs: "DESCRIBE GROUP streams, DESCRIBE TOPIC t", shown: "SourceTopics",
		prepare: func(f *fixture) { f.do(kmsg.StreamsGroupHeartbeat, 1, joinStreamsGroup) },
		body:    `{Groups: ["streams"]}`},
	{key: kmsg.StreamsGroupTopologyDescriptionUpdate, needs: "READ GROUP streams",
		body: `{Group: "streams", MemberID: "m"}`},
	{key: kmsg.DescribeShareGroupOffsets, needs: "DESCRIBE GROUP s, DESCRIBE TOPIC t",
		body: `{Groups: [{GroupID: "s", ` + partitionZero + `}]}`},
	{key: kmsg.DescribeShareGroupOffsets, variant: "of all topics", needs: "DESCRIBE GROUP s, DESCRIBE TOPIC t",
		shown: "Topic", body: `{Groups: [{GroupID: "s"}]}`},
	{key: kmsg.AlterShareGroupOffsets, needs: "READ GROUP empty, READ TOPIC t", body: resetShareGroup},
	{key: kmsg.DeleteShareGroupOffsets, needs: "DELETE GROUP empty, READ TOPIC t",
		prepare: func(f *fixture) { f.do(kmsg.AlterShareGroupOffsets, 0, resetShareGroup) },
		body:    `{GroupID: "empty", Topics: [{Topic: "t"}]}`},
}
