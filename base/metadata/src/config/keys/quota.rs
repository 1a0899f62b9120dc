//! Pure. Replication throttle keys, which exist only as dynamic broker configs and are not part of Kafka's
//! `KafkaConfig` (`QuotaConfig.brokerQuotaConfigs`).
//!
//! `kafka-reassign-partitions --throttle` sets them. They are marked internal, so DescribeConfigs lists them only when
//! they are set.

use super::{ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, keys};

keys! { KEYS in BrokerScope
    internal honoured "follower.replication.throttled.rate" as FOLLOWER_REPLICATION_THROTTLED_RATE: u64,
        Long, Some("9223372036854775807"), AtLeast(0),
        "The maximum rate at which this broker fetches for its throttled follower replicas, in bytes per second.";
    internal honoured "leader.replication.throttled.rate" as LEADER_REPLICATION_THROTTLED_RATE: u64,
        Long, Some("9223372036854775807"), AtLeast(0),
        "The maximum rate at which this broker serves replication for its throttled leader replicas, in bytes \
         per second.";
    internal honoured "replica.alter.log.dirs.io.max.bytes.per.second"
        as REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND: u64,
        Long, Some("9223372036854775807"), AtLeast(0),
        "The maximum rate of replica moves between log directories, in bytes per second.";
}
