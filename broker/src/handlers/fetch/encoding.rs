//! Builds and encodes the parts of a Fetch response. ShareFetch has some of the same.

use crate::handlers::locate::CurrentLeaders;
use crate::partition::{position::IsolationLevel, replica::fetching::LogReadResult};
use protocol::{
    error_code::ErrorCode,
    fetch_response::{
        EpochEndOffset, FetchResponseData, FetchResponseEncoder, FetchedPartition, NodeEndpoint, ResponseChunk,
    },
    ids::{BrokerId, PartitionIndex},
};
use runtime::{disk::FileSlice, net::BodySlice};
use socket_server::context::{RequestContext, ResponseAction};

pub(super) fn partition(
    partition: PartitionIndex,
    fetched: LogReadResult,
    isolation: IsolationLevel,
) -> FetchedPartition<FileSlice> {
    FetchedPartition {
        partition,
        error_code: ErrorCode::None,
        high_watermark: fetched.high_watermark,
        last_stable_offset: fetched.last_stable_offset,
        log_start_offset: fetched.log_start_offset,
        diverging_epoch: fetched
            .diverging
            .map(|end| EpochEndOffset { leader_epoch: end.leader_epoch, end_offset: end.end_offset }),
        current_leader: None,
        aborted_transactions: (isolation == IsolationLevel::ReadCommitted).then_some(fetched.aborted_transactions),
        preferred_read_replica: fetched.preferred_read_replica.unwrap_or(BrokerId::NONE),
        compaction: fetched.compaction,
        offloaded_start: fetched.offloaded_start,
        sync_request: fetched.sync_request,
        awaits_store: fetched.awaits_store,
        is_tail_uncommitted: fetched.is_tail_uncommitted,
        records: fetched.records.into_iter().map(|records| records.slice).collect(),
    }
}

pub(super) fn empty(
    context: &RequestContext,
    error_code: ErrorCode,
    fetched_bytes: usize,
) -> FetchResponseData<FileSlice> {
    FetchResponseData {
        throttle_time_ms: context.charge_fetch(fetched_bytes),
        error_code,
        session_id: 0,
        topics: Vec::new(),
        node_endpoints: Vec::new(),
    }
}

pub(super) fn encode(context: &RequestContext, response: FetchResponseData<FileSlice>) -> ResponseAction {
    context.count_error(response.error_code);
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        context.count_error(partition.error_code);
    }
    send(FetchResponseEncoder::encode(context.correlation_id, context.api_version, response, length))
}

pub(in crate::handlers) fn endpoints(leaders: &CurrentLeaders<'_>) -> Vec<NodeEndpoint> {
    let endpoint = |(node_id, host, port, rack): (BrokerId, &str, u16, Option<&str>)| NodeEndpoint {
        node_id,
        host: host.to_owned(),
        port: i32::from(port),
        rack: rack.map(str::to_owned),
    };
    leaders.endpoints().map(endpoint).collect()
}

pub(in crate::handlers) fn length(slice: &FileSlice) -> usize {
    usize::try_from(slice.length).unwrap_or(usize::MAX)
}

pub(in crate::handlers) fn send(chunks: Vec<ResponseChunk<FileSlice>>) -> ResponseAction {
    let mut chunks = chunks.into_iter();
    let head = match chunks.next() {
        Some(ResponseChunk::Bytes(head)) => head,
        Some(ResponseChunk::Slice(_)) | None => unreachable!("a frame starts with its length"),
    };
    let slice = |chunk| match chunk {
        ResponseChunk::Bytes(bytes) => BodySlice::Bytes(bytes),
        ResponseChunk::Slice(slice) => BodySlice::File(slice),
    };
    ResponseAction::Send { head, body: chunks.map(slice).collect() }
}
