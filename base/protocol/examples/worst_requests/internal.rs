//! The worst requests of gregor's internal RPCs, whose schema shows only an opaque body.

use super::{STRING_BYTES_MAX, Scale, Target, WorstRequest, cost, values::UNKNOWN_NODE};
use bytes::Bytes;
use protocol::{
    api::{self, Api},
    frame::encode_request,
    ids::{BrokerEpoch, BrokerId, LeaderEpoch, MetadataOffset, Offset, PartitionIndex, TopicId, TopicPartition},
    internal::*,
    messages::Request,
};

/// Returns a small request, one with a long cluster id, and one whose list or byte array is filled.
pub(super) fn requests(api: &Api, target: &Target<'_>, scale: Scale) -> Vec<WorstRequest> {
    let long = "x".repeat(STRING_BYTES_MAX);
    let filled = scale.elements.min(REPORTED_REPLICAS_MAX);
    let build = |(cluster_id, elements): (&str, usize)| {
        let frame = request(api, target, cluster_id.to_owned(), elements)?;
        let description = format!("{} with {} bytes of cluster id and {elements} elements", api.name, cluster_id.len());
        let cost = cost(&frame, target).expect("a node may send the request");
        Some(WorstRequest { description, frame, elements, cost })
    };
    [(target.cluster_id, 1), (&long, 1), (target.cluster_id, filled)].into_iter().filter_map(build).collect()
}

/// Returns `None` for one of Kafka's APIs.
fn request(api: &Api, target: &Target<'_>, cluster_id: String, elements: usize) -> Option<Bytes> {
    let broker_id = BrokerId(UNKNOWN_NODE as i32);
    let current_leader_epoch = LeaderEpoch::UNKNOWN;
    let topic_id = TopicId(uuid::Uuid::from_bytes(target.topic_id));
    let tp = |index: usize| TopicPartition { topic_id, partition: PartitionIndex(index as i32) };
    let body = Bytes::from(vec![0; 32 * elements]);
    Some(match api.key {
        api::RAFT => frame(&RaftRequest { cluster_id, kind: RaftMessageType::Vote, target: broker_id, body }),
        api::METADATA_FETCH => {
            let from = MetadataOffset(0);
            let max_bytes = 1 << 20;
            frame(&MetadataFetchRequest { cluster_id, broker_id, from, term_id: None, max_wait_ms: 0, max_bytes })
        }
        api::BROKER_PROBE => frame(&BrokerProbeRequest { cluster_id, controller_id: broker_id }),
        api::REPLICA_LOG_INFO => {
            let replica = |index| ReplicaLogInfo {
                partition: tp(index),
                current_leader_epoch,
                log: Some(LogExtent { epochs: vec![Default::default(); EPOCHS_MAX], ..LogExtent::default() }),
                is_corrupt: false,
                is_placeholder: false,
            };
            let replicas = (0..elements).map(replica).collect();
            frame(&ReplicaLogInfoRequest { cluster_id, broker_id, broker_epoch: BrokerEpoch(0), replicas })
        }
        api::PRODUCER_SNAPSHOT => {
            frame(&ProducerSnapshotRequest { partition: tp(0), current_leader_epoch, offset: Offset::ZERO })
        }
        api::REPLICA_READ => frame(&ReplicaReadRequest { partition: tp(0), offsets: Offset::ZERO..Offset(i64::MAX) }),
        api::BROKER_AUTHENTICATE => frame(&BrokerAuthenticateRequest { broker_id, proof: body }),
        _ => {
            assert!(!api.is_internal(), "add a request of {}", api.name);
            return None;
        }
    })
}

fn frame(request: &impl Request) -> Bytes {
    encode_request(1, None, 0, request).expect("the request encodes").freeze()
}
