//! The fetch session of a request (KIP-227): finds the partitions to read, and afterwards those to send.
//!
//! A consumer's session holds only partitions that exist and that its principal may read. A fetch with any other gets
//! no session, or ends the one that it has. Omitting only that partition would not do: the consumer would never name it
//! again, and get no records once it may read them.

use super::{Fetch, ReadResults, TOPIC_IDS_SINCE, follower};
use crate::{
    clock::monotonic_now,
    fetch_sessions::{
        FetchContext, LastSent, PartitionFetchParams, SessionOwner, SessionPartition, SessionRequest, SessionTopic,
    },
    handlers::{Services, locate::TopicRef},
    partition::replica::fetching::LogReadResult,
};
use collections::SortedSet;
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, PartitionIndex, TopicId},
    messages::{FetchRequest, fetch_request::FetchPartition},
};
use runtime::{buggify, rand, reachable};
use socket_server::{authorizer::AclOperation, context::RequestContext};

/// The memory that a fetch holds for one partition while it waits: a [`super::PartitionFetch`] and a [`LogReadResult`].
const PARTITION_BYTES: usize = 624;

/// Applies the request to its session, and returns the partitions to read.
pub(super) fn resolve(
    services: &Services,
    context: &RequestContext,
    request: &FetchRequest,
) -> Result<(FetchContext, Vec<(SessionPartition, PartitionFetchParams)>), ErrorCode> {
    let by_id = context.api_version >= TOPIC_IDS_SINCE;
    let topic = |id, name: &str| if by_id { SessionTopic::Id(TopicId(id)) } else { SessionTopic::Name(name.into()) };
    let mut entries = Vec::with_capacity(request.topics.iter().map(|topic| topic.partitions.len()).sum());
    for entry in &request.topics {
        let topic = topic(entry.topic_id, entry.topic.as_str());
        let key = |partition: &FetchPartition| (topic.clone(), PartitionIndex(partition.partition));
        entries
            .extend(entry.partitions.iter().map(|partition| (key(partition), PartitionFetchParams::from(partition))));
    }
    // Drop duplicate partitions, as `FetchRequest.fetchData` does: each entry costs a log lookup.
    if !entries.is_sorted_by(|(one, _), (next, _)| one < next) {
        let mut seen = SortedSet::new();
        entries.retain(|(tp, _)| seen.insert(tp.clone()));
    }
    let mut forgotten = Vec::new();
    for entry in &request.forgotten_topics_data {
        let topic = topic(entry.topic_id, entry.topic.as_str());
        forgotten.extend(entry.partitions.iter().map(|partition| (topic.clone(), PartitionIndex(*partition))));
    }
    let follower = follower(request, context.api_version);
    let sender = &owner(context, follower);
    // After an eviction the fetcher creates a new session.
    if request.session_epoch > 0 && buggify!("fetch-session-eviction") {
        services.fetch_sessions.lock().close(sender, request.session_id);
        return Err(ErrorCode::FetchSessionIdNotFound);
    }
    let is_cacheable = match follower {
        Some(_) => context.is_from_broker(),
        // Versions before 7 have no sessions: the epoch defaults to -1, which means sessionless.
        None => request.session_epoch >= 0 && is_readable(&services.metadata.image(), context, request),
    };
    let session_id = request.session_id;
    let epoch = request.session_epoch;
    let request = SessionRequest { sender, session_id, epoch, by_id, is_cacheable };
    let session = services.fetch_sessions.lock().new_context(request, &mut entries, &forgotten, monotonic_now())?;
    if matches!(session, FetchContext::Incremental { .. }) {
        context.charge_session(entries.len() * PARTITION_BYTES);
    }
    Ok((session, entries))
}

fn owner(context: &RequestContext, follower: Option<(BrokerId, BrokerEpoch)>) -> SessionOwner {
    match follower {
        Some((id, _)) if context.is_from_broker() => SessionOwner::Follower(id),
        Some(_) | None => SessionOwner::Consumer(context.connection.principal.clone()),
    }
}

/// Returns whether every partition that the request names exists, and the principal may read it.
fn is_readable(image: &Image, context: &RequestContext, request: &FetchRequest) -> bool {
    request.topics.iter().all(|entry| {
        let by_id = context.api_version >= TOPIC_IDS_SINCE;
        let key = if by_id { TopicRef::Id(TopicId(entry.topic_id)) } else { TopicRef::Name(entry.topic.as_str()) };
        key.find_authorized(context, AclOperation::Read, image).is_ok_and(|topic| {
            entry.partitions.iter().all(|params| topic.partition(PartitionIndex(params.partition)).is_some())
        })
    })
}

impl From<&FetchPartition> for PartitionFetchParams {
    fn from(params: &FetchPartition) -> Self {
        Self {
            current_leader_epoch: params.current_leader_epoch,
            fetch_offset: params.fetch_offset,
            last_fetched_epoch: params.last_fetched_epoch,
            log_start_offset: params.log_start_offset,
            partition_max_bytes: params.partition_max_bytes,
            high_watermark: params.high_watermark,
            synced_offset: protocol::internal::synced_offset(params),
        }
    }
}

impl Fetch {
    /// Updates the session, and returns its id and which partitions to send. `None` if a later request has advanced it.
    pub(super) fn update_session(&self, results: &ReadResults) -> Option<(i32, Vec<bool>)> {
        let state = self
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |requested| (topic, requested)))
            .zip(&results.partitions)
            .map(|((topic, requested), fetched)| {
                (
                    (topic.key.clone(), requested.partition),
                    requested.params,
                    fetched.as_ref().map(to_last_sent).map_err(|error| *error),
                )
            });
        let sessionless = || Some((0, vec![true; results.partitions.len()]));
        let owner = || owner(&self.context, self.follower);
        let has_lost_access = || !self.is_from_follower() && results.partitions.iter().any(is_inaccessible);
        match self.session {
            FetchContext::Sessionless => sessionless(),
            FetchContext::Full if has_lost_access() => sessionless(),
            FetchContext::Incremental { session_id, .. } if has_lost_access() => {
                self.services.fetch_sessions.lock().close(&owner(), session_id);
                sessionless()
            }
            FetchContext::Full => {
                let by_id = self.context.api_version >= TOPIC_IDS_SINCE;
                let ids = || i32::try_from(rand::range(1..1 << 31)).expect("the range fits in 31 bits");
                let id = self.services.fetch_sessions.lock().open(owner(), by_id, state, monotonic_now(), ids);
                Some((id, vec![true; results.partitions.len()]))
            }
            FetchContext::Incremental { session_id, epoch } => {
                let state = state.map(|(tp, _, state)| (tp, state));
                let sent = self.services.fetch_sessions.lock().filter_response(session_id, epoch, state)?;
                if sent.contains(&false) {
                    reachable!("incremental fetch response omits an unchanged partition");
                }
                Some((session_id, sent))
            }
        }
    }
}

fn is_inaccessible(result: &Result<LogReadResult, ErrorCode>) -> bool {
    use ErrorCode::{TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition};
    matches!(result, Err(TopicAuthorizationFailed | UnknownTopicId | UnknownTopicOrPartition))
}

fn to_last_sent(fetched: &LogReadResult) -> LastSent {
    LastSent {
        high_watermark: fetched.high_watermark,
        log_start_offset: fetched.log_start_offset,
        offloaded_start: fetched.offloaded_start.map(|start| start.offset),
        is_store_unread: fetched.awaits_store,
        has_more: fetched.records.is_some()
            || fetched.diverging.is_some()
            || fetched.preferred_read_replica.is_some()
            || fetched.sync_request.is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charge_for_partition_covers_its_fetch_and_its_result() {
        let bytes = size_of::<super::super::PartitionFetch>() + size_of::<LogReadResult>();
        assert!(bytes <= PARTITION_BYTES, "raise PARTITION_BYTES to {bytes}");
    }
}
