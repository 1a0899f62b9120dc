//! Helpers for the handlers of the group coordinator and the transaction coordinator.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use crate::coordinator::{Shard, UncommittedResult};
use bytes::Bytes;
use groups::{shard::GroupShard, share::ShareGroupError};
use protocol::{
    error_code::ErrorCode,
    error_message,
    ids::ProducerEpoch,
    internal::RebalanceHistory,
    messages::{StrBytes, WireProducerId},
    transaction::ProducerIdAndEpoch,
};
use runtime::time;
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Like [`shard_for`], for a group whose id must not be empty.
///
/// # Errors
/// `INVALID_GROUP_ID` if the id is empty, and the errors of [`shard_for`].
pub(super) fn shard_for_nonempty(
    services: &Services,
    context: &RequestContext,
    operation: AclOperation,
    group: &str,
) -> Result<Arc<Shard<GroupShard>>, ErrorCode> {
    if group.is_empty() {
        return context.authorize(operation, Resource::Group(group)).and(Err(ErrorCode::InvalidGroupId));
    }
    shard_for(services, context, operation, group)
}

/// Authorizes `operation` on a group, and returns the group's shard. The id may be empty, because old clients commit
/// offsets with an empty group id (KIP-289).
///
/// # Errors
/// `GROUP_AUTHORIZATION_FAILED`, and those of [`crate::group_coordinator::GroupCoordinator::shard_for`].
pub(super) fn shard_for(
    services: &Services,
    context: &RequestContext,
    operation: AclOperation,
    group: &str,
) -> Result<Arc<Shard<GroupShard>>, ErrorCode> {
    context.authorize(operation, Resource::Group(group))?;
    services.coordinator.shard_for(&services.metadata.image(), group)
}

/// Calls `write` at once, or after a slow disk has answered, or after the swap if a move has frozen the shard's log.
/// Later requests of the connection wait too, so they keep their order.
pub(super) fn when_writable(
    shard: Arc<Shard<GroupShard>>,
    write: impl FnOnce(&Shard<GroupShard>) -> HandlerResult + Send + 'static,
) -> HandlerResult {
    if let Some(disk_answers) = shard.queue_if_delayed() {
        return HandlerResult::Running(Box::pin(async move {
            let _place = disk_answers.await;
            shard.wait_until_unfrozen().await;
            write(&shard)
        }));
    }
    if !shard.is_frozen() {
        return write(&shard);
    }
    runtime::mark!("a group coordinator waits for a log that a move has frozen");
    HandlerResult::Running(Box::pin(async move {
        shard.wait_until_unfrozen().await;
        write(&shard)
    }))
}

/// Waits for the commit barrier of an operation, and returns its result.
///
/// # Errors
/// Those of the operation and of `CommitBarrier::committed`.
pub(super) async fn committed<T>(services: &Services, pending: UncommittedResult<T>) -> Result<T, ErrorCode> {
    let (result, barrier) = pending?;
    barrier.committed(time::now() + services.server_config.offsets_commit_timeout).await?;
    Ok(result)
}

/// Describes a group with `describe`, once all that it has seen is committed. If `with_history`, also returns the tagged
/// field with the group's recent rebalances.
///
/// # Errors
/// Those of [`committed`].
pub(super) async fn describe_group<T>(
    services: &Services,
    shard: &Shard<GroupShard>,
    group: &str,
    with_history: bool,
    describe: impl FnOnce(&GroupShard) -> T,
) -> Result<(T, HistoryField), ErrorCode> {
    let pending = shard.execute(|groups, clock| {
        let history = with_history.then(|| groups.rebalance_history(group, clock.now));
        ((describe(groups), history), Default::default())
    });
    let (described, history) = committed(services, pending).await?;
    Ok((described, history.map(|history| (RebalanceHistory::TAG, history.encode()))))
}

/// The tag and the value of the field with a group's recent rebalances, if the request has asked for it.
pub(super) type HistoryField = Option<(i32, Bytes)>;

/// Checks that `share.version` enables share groups.
///
/// # Errors
/// `UNSUPPORTED_VERSION` if it does not (`KafkaApis.isShareGroupProtocolEnabled`).
pub(super) fn require_share_groups(services: &Services) -> Result<(), ErrorCode> {
    if services.metadata.image().features.has_share_groups() { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}

/// Checks that `group.coordinator.rebalance.protocols` enables streams groups.
///
/// # Errors
/// `UNSUPPORTED_VERSION` if it does not (`KafkaApis.isStreamsGroupProtocolEnabled`).
pub(super) fn require_streams_groups(services: &Services) -> Result<(), ErrorCode> {
    if services.coordinator.config().streams_groups { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}

/// Waits until a committed reset or deletion of a share group has taken effect, and tells the partition leaders.
///
/// # Errors
/// Those of [`Shard::share_changes_confirmed`].
pub(super) async fn share_change_confirmed(
    services: &Services,
    shard: &Shard<GroupShard>,
    group: &str,
) -> Result<(), ErrorCode> {
    shard.share_changes_confirmed(group, time::now() + services.server_config.offsets_commit_timeout).await?;
    services.shares.on_reset(group);
    services.share_persister.announce_reset(group).await;
    Ok(())
}

/// Returns the error code and the error message for a response.
pub(super) fn share_error(error: &ShareGroupError) -> (i16, Option<StrBytes>) {
    (error.code().code(), Some(error_message::truncated(&error.to_string())))
}

/// Returns the client's host in Kafka's format: `/10.0.0.7`.
pub(super) fn client_host(context: &RequestContext) -> String {
    format!("/{}", context.connection.peer.ip())
}

/// Returns the client id, or an empty string if the request has none.
pub(super) fn client_id(context: &RequestContext) -> String {
    context.client_id.as_deref().unwrap_or_default().to_owned()
}

/// Copies an optional string, so that it does not retain the request buffer.
pub(super) fn owned<T: for<'a> From<&'a str>>(text: Option<&StrBytes>) -> Option<T> {
    text.map(|text| T::from(text.as_str()))
}

/// Returns the producer that a request names.
pub(super) fn producer(id: WireProducerId, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: id.into(), epoch: ProducerEpoch(epoch) }
}

/// Replaces `PRODUCER_FENCED` with `INVALID_PRODUCER_EPOCH` in the API's versions before `since` (KIP-588).
pub(super) fn fenced_for_version(error: ErrorCode, context: &RequestContext, since: i16) -> ErrorCode {
    if error == ErrorCode::ProducerFenced && context.api_version < since {
        ErrorCode::InvalidProducerEpoch
    } else {
        error
    }
}
