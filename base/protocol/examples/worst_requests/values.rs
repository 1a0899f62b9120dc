//! The values of a generated request, chosen by the names of its fields. They refer to things that exist and pass
//! validation, so that the handler does its work. A field that is not listed gets zero, false, null or `a`.

use super::{Distinct, FieldPath, RequestWriter};
use protocol::api::{self, Api, Plane};

/// The topic that the requests refer to. It must exist.
pub const TOPIC: &str = "flooded";
/// A quota that throttles no client.
pub(super) const RATE: f64 = 1e12;
/// The id of no node. A valid request may fence the broker that it names.
pub(super) const UNKNOWN_NODE: i64 = 1_000;

/// The cluster that receives the requests. It has broker 1.
pub struct Target<'a> {
    /// The plane of the connection.
    pub plane: Plane,
    /// The cluster id.
    pub cluster_id: &'a str,
    /// The id of [`TOPIC`].
    pub topic_id: [u8; 16],
    /// The producer id and producer epoch of the transactional id that has the name of [`TOPIC`].
    pub producer: (i64, i16),
    /// The batch that Produce appends.
    pub records: &'a [u8],
    /// The value of `validate_only`.
    pub validates_only: bool,
}

/// Returns the streams group for one of an API's requests. A group keeps its first topology, so each join has its own.
pub(super) fn streams_group(api: &Api, version: i16, request_number: usize) -> String {
    let number = if api.key == api::STREAMS_GROUP_HEARTBEAT { request_number } else { 0 };
    format!("streams-{version}-{number}")
}

impl RequestWriter<'_> {
    /// Returns the names of the enclosing field and of the current one.
    fn names(&self) -> (&'static str, &'static str) {
        match self.path[..] {
            [.., parent, name] => (parent, name),
            [name] => ("", name),
            [] => unreachable!("a value belongs to a field"),
        }
    }

    /// Returns whether config resources are groups, for which any name is valid, instead of the topic.
    fn configures_groups(&self) -> bool {
        let has_new_names =
            |(array, distinct): &(FieldPath, Distinct)| *array == ["resources"] && *distinct != Distinct::Nothing;
        self.shape.filled.as_ref().is_some_and(has_new_names)
            || self.shape.long.as_ref().is_some_and(|long| *long == ["resources", "resource_name"])
    }

    pub(super) fn text(&self) -> Option<&str> {
        let is_consumer_protocol = self.api.name.starts_with("ConsumerGroup");
        let is_streams_protocol = self.api.name.starts_with("StreamsGroup");
        Some(match self.names() {
            (_, "topic" | "topic_name" | "topic_names" | "subscribed_topic_names" | "resource_name") => TOPIC,
            (_, "source_topics" | "repartition_sink_topics") => TOPIC,
            (parent, "name") if parent.contains("topic") => TOPIC,
            (_, "transactional_id" | "transactional_ids" | "v3_and_below_transactional_id") => TOPIC,
            // Members would reject the commits, which have no member id.
            (_, "group_id") if self.api.name.contains("Offset") => "offsets",
            (_, "groups_names") => "offsets",
            (_, "group_id" | "group_ids") if is_consumer_protocol => "consumer",
            (_, "group_id" | "group_ids") if is_streams_protocol => self.streams_group,
            (_, "group_id" | "groups") => "classic",
            (_, "member_id") if is_consumer_protocol || is_streams_protocol => "member",
            (_, "member_id") if [api::SHARE_FETCH, api::SHARE_ACKNOWLEDGE].contains(&self.api.key) => "member",
            (_, "member_id") => "",
            (_, "protocol_type") => "consumer",
            ("configs", "name") if self.configures_groups() => "consumer.session.timeout.ms",
            ("configs", "name") | (_, "configuration_keys") => "delete.retention.ms",
            ("configs", "value") => "50000",
            ("creations", "principal") => "User:a",
            ("creations", "host") => "*",
            (_, "entity_type") => "user",
            ("ops", "key") => "producer_byte_rate",
            (_, "salted_password") => "a password of thirty-two bytes..",
            (_, "cluster_id") => self.target.cluster_id,
            _ => return None,
        })
    }

    pub(super) fn number(&self) -> i64 {
        match self.names() {
            (_, "producer_id" | "producer_epoch") if self.api.key == api::INIT_PRODUCER_ID => -1,
            (_, "producer_id" | "v3_and_below_producer_id") => self.target.producer.0,
            (_, "producer_epoch" | "v3_and_below_producer_epoch") => self.target.producer.1.into(),
            (_, "replica_id") if self.target.plane == Plane::Client => -1,
            (_, "replica_id" | "broker_id") => UNKNOWN_NODE,
            (_, "broker_ids" | "replicas") => 1,
            (_, "acks" | "generation_id" | "generation_id_or_member_epoch" | "retention_time_ms") => -1,
            (_, "current_leader_epoch" | "last_fetched_epoch" | "num_partitions" | "replication_factor") => -1,
            (_, "session_timeout_ms" | "transaction_timeout_ms") => 600_000,
            (_, "timeout_ms") => 5_000,
            (_, "rebalance_timeout_ms") => 100,
            (_, "max_bytes" | "partition_max_bytes" | "response_partition_limit") => 1 << 20,
            ("resources", "resource_type") if self.configures_groups() => 32,
            (_, "resource_type" | "resource_types") => 2,
            ("creations", _) => 3,
            (_, "resource_type_filter" | "pattern_type_filter" | "operation" | "permission_type") => 1,
            (_, "mechanism" | "endpoint_type") => 1,
            (_, "iterations") => 4_096,
            (_, "count") => 100,
            _ => 0,
        }
    }

    pub(super) fn flag(&self) -> bool {
        match self.names().1 {
            "validate_only" => self.target.validates_only,
            name => name.starts_with("include_") || name.starts_with("allow_"),
        }
    }

    pub(super) fn uuid(&self) -> [u8; 16] {
        if self.names().1 == "topic_id" { self.target.topic_id } else { [1; 16] }
    }

    /// Returns the length of an array that is not filled. A nested array is null if it can be: that selects all.
    pub(super) fn array_length(&self, is_nullable: bool) -> Option<usize> {
        match self.names() {
            // A joining member owns no partitions.
            (_, "topic_partitions") if self.api.key == api::CONSUMER_GROUP_HEARTBEAT => Some(0),
            (_, "active_tasks" | "standby_tasks" | "warmup_tasks") => Some(0),
            // A topology with a pattern is rejected.
            (_, "source_topic_regex") => Some(0),
            // The request that opens a share session acknowledges nothing.
            (_, "acknowledgement_batches") if self.api.key == api::SHARE_FETCH => Some(0),
            (parent, _) if is_nullable && !parent.is_empty() => None,
            _ => Some(1),
        }
    }

    /// Returns whether the current number or UUID identifies something, so that distinct values are valid.
    pub(super) fn is_identifier(&self) -> bool {
        let is_element = self.shape.filled.as_ref().is_some_and(|(array, _)| *array == self.path);
        is_element
            || matches!(self.names().1, "partition" | "partition_index" | "index" | "topic_id" | "producer_id" | "id")
    }
}
