//! Pure. The ids of the static weaknesses that a comparison ranks, or by which a verdict explains a run.

/// The controllers lose their majority with one node or zone.
pub(crate) const QUORUM: &str = "quorum";
/// A topic needs more brokers than the cluster has.
pub(crate) const TOO_FEW_BROKERS: &str = "too-few-brokers";
/// A topic has fewer replicas than a write needs.
pub(crate) const UNWRITABLE_TOPIC: &str = "unwritable-topic";
/// A partition cannot be written now.
pub(crate) const UNAVAILABLE: &str = "unavailable";
/// A partition has one replica.
pub(crate) const ONE_REPLICA: &str = "one-replica";
/// A write needs every replica of a partition.
pub(crate) const NO_SPARE_REPLICA: &str = "no-spare-replica";
/// A partition stops with one zone.
pub(crate) const REPLICAS_IN_ONE_ZONE: &str = "replicas-in-one-zone";
/// A partition has so few replicas in sync that it stops with one more failure.
pub(crate) const OUT_OF_SYNC: &str = "out-of-sync";
/// A replica that is out of sync may become the leader.
pub(crate) const UNCLEAN_ELECTION: &str = "unclean-election";
/// A leader acknowledges records that no follower has.
pub(crate) const ONE_COPY: &str = "one-copy";
/// Every replica of a partition is erased when its broker restarts.
pub(crate) const EPHEMERAL_STORAGE: &str = "ephemeral-storage";
