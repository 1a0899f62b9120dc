//! Producer state transfer: before the first fetch, an empty log that starts above offset zero gets the leader's
//! producer state.

use super::{FetchFailure, Fetcher};
use crate::clock::wall_now;
use crate::partition::{Partition, position::FollowerPosition, storage_error};
use futures_util::future::join_all;
use protocol::error_code::ErrorCode;
use protocol::ids::{Offset, TopicPartition};
use protocol::internal::{ProducerSnapshotRequest, ProducerSnapshotResponse};
use std::sync::Arc;
use storage::ProducerState;

/// The maximum number of producer snapshot requests in flight.
const IN_FLIGHT_MAX: usize = 64;

impl Fetcher {
    /// Returns up to [`IN_FLIGHT_MAX`] replicas that need the leader's producer state before they fetch.
    pub(super) fn unseeded_replicas(
        &self,
        positions: &[(TopicPartition, FollowerPosition)],
    ) -> Vec<(Arc<Partition>, FollowerPosition)> {
        positions
            .iter()
            .filter(|(_, at)| at.fetch_offset > Offset::ZERO && at.fetch_offset == at.log_start_offset)
            .filter_map(|(tp, at)| Some((self.followed.current(tp, at.leader_epoch)?, *at)))
            .filter(|(partition, _)| partition.lock().is_ok_and(|replica| replica.needs_producer_state()))
            .take(IN_FLIGHT_MAX)
            .collect()
    }

    /// Installs the leader's producer state in each replica, or backs the replica off on an error.
    pub(super) async fn seed_producers(
        &mut self,
        unseeded: Vec<(Arc<Partition>, FollowerPosition)>,
    ) -> Result<(), FetchFailure> {
        let connection = &self.connection().await?;
        let responses = join_all(unseeded.iter().map(|(partition, at)| async move {
            let request = ProducerSnapshotRequest {
                partition: partition.id(),
                current_leader_epoch: at.leader_epoch,
                offset: at.fetch_offset,
            };
            connection.call(&request).await.map(|response| decode(&response, at.fetch_offset))
        }));
        let responses = responses.await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut syncs = Vec::new();
        for ((partition, at), producers) in unseeded.iter().zip(responses) {
            let seed = |producers| {
                let mut replica = partition.lock().map_err(storage_error)?;
                replica.seed_producers(at, producers).map_err(|error| error.error_code())
            };
            match producers.and_then(seed) {
                Ok(sync) => syncs.extend(sync),
                Err(error) => self.backoff(&partition.id(), at.leader_epoch, error),
            }
        }
        let _ = runtime::time::timeout(super::SYNC_WAIT_MAX, join_all(syncs)).await;
        Ok(())
    }
}

fn decode(response: &ProducerSnapshotResponse, offset: Offset) -> Result<ProducerState, ErrorCode> {
    match ErrorCode::from_wire(response.error_code) {
        // Keep all producers: the log applies producer expiration later.
        ErrorCode::None => ProducerState::decode_snapshot(&response.snapshot, offset, wall_now(), i64::MAX)
            .map_err(|_| ErrorCode::CorruptMessage),
        error => Err(error),
    }
}
