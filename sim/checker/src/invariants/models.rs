//! Pure. The reference models: invariants that know the right answer to a request.
//!
//! A model derives its state from the requests that the nodes have taken and from their logs, and never from what a
//! node says about itself. It states Kafka's rules again, and shares none of them with the broker. It judges a response
//! on the node, when that is decided, so a client need neither receive it nor notice that it is wrong.
//!
//! A handler decides during one of its polls. So a model works out the answer before each poll, and the response must
//! be one of those answers. Most requests have one poll, and therefore one answer.

use super::{AnyEvent, Check, Invariant, Ledger, ObservedEvent, Verdict};
use crate::{
    event::{HandlerEvent, RequestId},
    ledger::ServedRequest,
};
use collections::SortedMap;
use protocol::api::ApiKey;

mod appends_match_model;
mod configs_match_request;
mod deletions_match_request;
mod descriptions_match_metadata;
mod envelopes;
mod fetches_match_log;
mod group_coordinator_matches_model;
mod heartbeats_match_model;
mod lookups_match_log;
mod partitions_match_model;
mod replica_errors;
mod share_delivery_is_exact;
mod share_offsets_are_exact;
mod transaction_coordinator_matches_model;
mod voters_match_model;

pub(super) const ALL: &[Invariant] = &[
    // Metadata
    descriptions_match_metadata::INVARIANT,
    // Logs
    lookups_match_log::INVARIANT,
    fetches_match_log::INVARIANT,
    deletions_match_request::INVARIANT,
    // Producers
    appends_match_model::INVARIANT,
    // Transactions
    transaction_coordinator_matches_model::INVARIANT,
    // Groups
    group_coordinator_matches_model::INVARIANT,
    // Share groups
    share_delivery_is_exact::INVARIANT,
    share_offsets_are_exact::INVARIANT,
    // Controllers
    voters_match_model::INVARIANT,
    partitions_match_model::INVARIANT,
    heartbeats_match_model::INVARIANT,
    configs_match_request::INVARIANT,
];

/// Kafka's rules for some APIs, and the state on which they depend.
///
/// # Errors
/// The message of a failure says what the node has done, and what it should have done.
pub(super) trait ReferenceModel: Default {
    /// The APIs whose responses the model judges.
    const APIS: &[ApiKey];

    /// What the model has worked out for one request so far.
    type Expected: Default;

    /// Works out what the answer is if the node decides in the poll that starts now.
    fn before_poll(&mut self, _ledger: &Ledger, _request: &ServedRequest, _expected: &mut Self::Expected) {}

    /// Follows any other event of the invariant's kinds, after the ledger has applied it. `cause` is the request whose
    /// work the event is, if that is of one of [`Self::APIS`].
    fn observe(
        &mut self,
        _ledger: &Ledger,
        _observed: &ObservedEvent<'_>,
        _cause: Option<(&ServedRequest, &mut Self::Expected)>,
    ) -> Verdict {
        Ok(())
    }

    /// Compares the response of a request that has completed with what was expected.
    fn judge(&mut self, ledger: &Ledger, request: &ServedRequest, expected: Self::Expected) -> Verdict;
}

/// Runs a model as the check of an invariant, whose kinds of events must include `EventKind::Handler`.
#[derive(Default)]
pub(super) struct ModelCheck<M: ReferenceModel> {
    model: M,
    pending: SortedMap<RequestId, M::Expected>,
}

impl<M: ReferenceModel> Check for ModelCheck<M> {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let running = ledger.requests.running().filter(|request| request.is(M::APIS));
        match (observed.event, running) {
            (AnyEvent::Handler(HandlerEvent::Received(_) | HandlerEvent::Resumed(_)), Some(request)) => {
                self.model.before_poll(ledger, request, self.pending.entry(request.id).or_default());
                Ok(())
            }
            (AnyEvent::Handler(HandlerEvent::Completed(_)), Some(request)) => {
                let expected = self.pending.remove(&request.id).expect("a poll starts before it ends");
                self.model.judge(ledger, request, expected).map_err(|failure| failure.by(request))
            }
            (AnyEvent::Handler(_), _) => Ok(()),
            _ => {
                let cause = running.map(|request| (request, self.pending.entry(request.id).or_default()));
                self.model.observe(ledger, observed, cause)
            }
        }
    }
}
