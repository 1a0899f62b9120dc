//! An operator who keeps changing a topic's configs in every way that the protocol has: with both APIs, with lists, with
//! mistakes, and only to validate. `configs_match_request` judges the responses, so the client ignores them.
//!
//! The older API deletes the configs that it omits, so no other workload should depend on those of the topic.

use super::{
    ClientSpec,
    inspect::{TIMEOUT, keep_pace},
    neighbours::LastRequests,
    tenant::pick,
};
use client::cluster::Cluster;
use protocol::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, StrBytes, alter_configs_request as replacing,
    incremental_alter_configs_request as incremental,
};
use runtime::rand;

const TOPIC_RESOURCE: i8 = 2;
/// The codes of `AlterConfigOp.OpType` from which the client draws: set, delete, append and subtract.
const OPERATIONS: [i8; 7] = [0, 0, 0, 1, 2, 2, 3];
/// The keys, with valid values and with some that are not, by themselves or beside the value of another key.
const CONFIGS: [(&str, &[&str]); 5] = [
    ("cleanup.policy", &["delete", "compact", "compact,delete", "delete", "shred"]),
    ("leader.replication.throttled.replicas", &["0:1", "0:2", "0:1, 1:2", ""]),
    ("min.compaction.lag.ms", &["0", "5000", "5001", "-1"]),
    ("max.compaction.lag.ms", &["4999", "5000", "60000"]),
    ("index.interval.bytes", &["0", "100", "4096", "many"]),
];

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec) {
    let topic = StrBytes::from_string(spec.topic.name.clone());
    let mut last = LastRequests::default();
    while keep_pace(spec).await {
        let Ok(broker) = cluster.any_connection(TIMEOUT).await else { continue };
        let only_validates = rand::range(0..4) == 0;
        if rand::range(0..4) == 0 {
            last.ask(&broker, &draw_replacement(&topic).with_validate_only(only_validates)).await;
        } else {
            last.ask(&broker, &draw_increment(&topic).with_validate_only(only_validates)).await;
        }
    }
}

/// Draws up to two keys with their values. A key may repeat, and a value may be null.
fn draw_configs() -> Vec<(StrBytes, Option<StrBytes>)> {
    let draw = |_| {
        let (name, values) = pick(&CONFIGS);
        (name.into(), (rand::range(0..20) > 0).then(|| pick(values).into()))
    };
    (0..pick(&[0, 1, 1, 1, 2, 2])).map(draw).collect()
}

fn draw_replacement(topic: &StrBytes) -> AlterConfigsRequest {
    let config = |(name, value)| replacing::AlterableConfig::default().with_name(name).with_value(value);
    let resource = replacing::AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(topic.clone())
        .with_configs(draw_configs().into_iter().map(config).collect());
    AlterConfigsRequest::default().with_resources(vec![resource])
}

fn draw_increment(topic: &StrBytes) -> IncrementalAlterConfigsRequest {
    let config = |(name, value)| {
        incremental::AlterableConfig::default()
            .with_name(name)
            .with_value(value)
            .with_config_operation(pick(&OPERATIONS))
    };
    let resource = incremental::AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(topic.clone())
        .with_configs(draw_configs().into_iter().map(config).collect());
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}
