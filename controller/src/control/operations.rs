//! Pure. The operations of the controller, one per file: the request, its decision, and its error response.
//!
//! An operation is the wire request itself, or a struct that adds what pure code cannot obtain, such as random ids.
//! `server/handlers.rs` dispatches the requests of brokers, and `server/handlers/envelope.rs` those of clients.

mod allocate_producer_ids;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition;
mod alter_partition_reassignments;
mod alter_user_scram_credentials;
mod assign_replicas_to_dirs;
mod broker_heartbeat;
mod broker_registration;
mod create_acls;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_topics;
mod elect_leaders;
mod incremental_alter_configs;
mod internal;
mod list_partition_reassignments;
mod replica_log_info;
mod unregister_broker;
mod update_features;

pub use internal::{AdvanceLog, BalanceLeaders, Bootstrap, FenceBroker};
pub use update_features::ControllerFeatures;
#[cfg(test)]
pub use {
    alter_configs::AlterConfigs, create_partitions::CreatePartitions, create_topics::CreateTopics,
    delete_topics::DeleteTopics, elect_leaders::ElectLeaders, update_features::UpdateFeatures,
};

use super::{ControllerState, Decision, MetadataDraft};
use collections::{SortedMap, SortedSet};
use metadata::{config::Properties, image::Image};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, MonotonicMillis, TopicId},
    messages::{BrokerHeartbeatRequest, Encodable, HeaderVersion, Request},
};
use socket_server::{
    authorizer::{AclOperation, Resource},
    context::RequestContext,
};

/// Returns a response with the given throttle time, in milliseconds.
pub type ThrottleSetter<R> = fn(R, i32) -> R;

/// An input of the controller state machine: an RPC or an internal event.
pub trait Operation: Clone + Send + Sync + 'static {
    /// The response, sent once the records are committed and applied.
    type Response: Send + 'static;
    /// Whether the request originates from a broker, as opposed to being forwarded for a client.
    const IS_FROM_BROKER: bool = false;
    /// The permission on the cluster that the client of a forwarded request needs.
    const CLUSTER_OPERATION: AclOperation = AclOperation::Alter;
    /// The most records that a client's request, or one slice of it, may write. A request that needs more writes
    /// nothing and fails with `POLICY_VIOLATION` (`QuorumController.MAX_RECORDS_PER_USER_OP`).
    const RECORDS_MAX: usize = 10_000;
    /// Sets the response's throttle time. The default is for a response without that field.
    const WITH_THROTTLE_TIME: ThrottleSetter<Self::Response> = |response, _| response;

    /// Adds the operation's records to `draft`. Never fails: a rejection is an error code in the response.
    fn decide(&self, control: &ControllerState, draft: &mut MetadataDraft<'_>, now: MonotonicMillis) -> Self::Response;

    /// Returns the response when the whole request fails: it is unauthorized, times out, or the controller is inactive.
    fn error_response(&self, code: ErrorCode) -> Self::Response;

    /// Authorizes a forwarded request. An operation on several resources overrides this: it removes the denied ones
    /// from the request, and returns the response for them.
    ///
    /// # Errors
    /// If the whole request is denied.
    fn authorize(&mut self, context: &RequestContext, _image: &Image) -> Result<Option<Self::Response>, ErrorCode> {
        context.authorize(Self::CLUSTER_OPERATION, Resource::Cluster).map(|()| None)
    }

    /// Charges an authorized request to the client's `controller_mutation_rate` (KIP-599). Removes the topics that
    /// exceed it from the request, and returns the response for them.
    fn charge(
        &mut self,
        _context: &RequestContext,
        _image: &Image,
        _properties: &Properties,
    ) -> Option<Self::Response> {
        None
    }

    /// Returns the partitions that [`Self::charge`] has charged for topics that then failed. `image` is the same.
    fn refund(&self, _response: &Self::Response, _image: &Image, _properties: &Properties) -> usize {
        0
    }

    /// Removes from the response what the client may not see.
    fn redact(_response: &mut Self::Response, _context: &RequestContext) {}

    /// Decides the operation and updates the in-memory state, such as the sender's session or the log reports.
    fn handle(&self, control: &mut ControllerState, image: &Image, now: MonotonicMillis) -> Decision<Self::Response> {
        control.decide(image, self, now)
    }

    /// Returns the client's timeout for a forwarded request. Without such a field, the envelope's timeout applies.
    fn timeout_ms(&self) -> i32 {
        i32::MAX
    }

    /// Splits a forwarded request into one or more requests, to be decided in order (`slices.rs`).
    fn into_slices(self, _properties: &Properties) -> Vec<Self> {
        vec![self]
    }

    /// Appends the response to another part of the same request. Required if [`Self::into_slices`],
    /// [`Self::authorize`] or [`Self::charge`] splits.
    fn append(_response: &mut Self::Response, _next: Self::Response) {
        unreachable!("the request has one part");
    }

    /// Returns the sender's cluster id, if the dispatch must reject a broker's request from another cluster.
    fn cluster_id_to_check(&self) -> Option<&str> {
        None
    }

    /// Returns the request if it is a heartbeat, which renews a session before it is decided.
    fn as_heartbeat(&self) -> Option<&BrokerHeartbeatRequest> {
        None
    }
}

/// Removes the elements of a request for which `deny` returns a result, and returns those results.
fn remove_denied<T, R>(elements: &mut Vec<T>, deny: impl Fn(&T) -> Option<R>) -> Vec<R> {
    let mut results = Vec::new();
    elements.retain(|element| deny(element).map(|result| results.push(result)).is_none());
    results
}

/// Returns whether a topic with this result keeps its charge. A request that has timed out may still be committed.
fn may_have_succeeded(error_code: i16) -> bool {
    [ErrorCode::None, ErrorCode::RequestTimedOut].contains(&ErrorCode::from_wire(error_code))
}

/// Returns the charge for adding `partitions`. More than a request may add cost nothing, because they are rejected.
fn chargeable(partitions: usize) -> usize {
    if partitions > super::topics::PARTITIONS_PER_REQUEST { 0 } else { partitions }
}

/// The inputs of a forwarded request's decision that are neither in the request nor in the metadata.
pub struct OperationInputs {
    /// The request version.
    pub version: i16,
    /// Whether a broker has forwarded the request. A client may also send it to the controller itself (KIP-919).
    pub is_forwarded: bool,
    /// The voters and observers of the quorum.
    pub controller_ids: SortedSet<BrokerId>,
    /// Draws a random seed.
    pub random_seed: fn() -> u64,
    /// Draws a new topic id.
    pub random_topic_id: fn() -> TopicId,
    /// The features that the other controllers support; `None` for one that did not respond. Empty
    /// without [`IntoOperation::NEEDS_CONTROLLERS`].
    pub controllers: SortedMap<BrokerId, Option<ControllerFeatures>>,
}

/// A request that brokers forward. A request that is itself an [`Operation`] needs no implementation.
pub trait IntoOperation: Request {
    /// The operation that decides the request.
    type Operation: Operation<Response: Encodable + HeaderVersion>;
    /// Whether the controller must first query the other controllers for [`OperationInputs::controllers`].
    const NEEDS_CONTROLLERS: bool = false;

    /// Combines the request with the inputs that its decision needs.
    fn into_operation(self, inputs: OperationInputs) -> Self::Operation;
}

impl<R: Request + Operation<Response: Encodable + HeaderVersion>> IntoOperation for R {
    type Operation = Self;

    fn into_operation(self, _: OperationInputs) -> Self {
        self
    }
}

#[cfg(test)]
mod tests;
