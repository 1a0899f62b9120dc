//! What a timeline needs of a user's service, which runs outside the simulation. The crate `service` implements it.

use collections::SortedMap;
use runtime::sync::Notify;
use scenario::condition::Measure;
use serde::{Deserialize, Serialize};
use std::{path::PathBuf, sync::Arc};

/// The name of the failure of a service that cannot be tested, because it does not start or does not work.
pub const UNUSABLE: &str = "unusable";

/// A user's service with its input, as a timeline sees it.
pub trait ExternalService: Send + Sync {
    /// Returns how far the service has got.
    fn progress(&self) -> ServiceProgress;
    /// Returns the signal that the progress or a count has changed. A message that a condition counts is held briefly
    /// after the signal, so that the step happens before it arrives.
    fn changed(&self) -> Arc<Notify>;
    /// Starts the input, and the counting of messages.
    fn begin(&self);
    /// Returns the value of a measure of messages.
    fn count(&self, measure: &Measure) -> u64;
    /// Returns the consumer group that the service has used first.
    fn group(&self) -> Option<String>;
    /// Starts the fault of the step with this index, for which [`scenario::Scenario::strikes_service`] holds.
    ///
    /// # Errors
    /// Says why the fault cannot start now.
    fn begin_fault(&self, step: usize) -> Result<StartedFault, &'static str>;
    /// Ends a fault.
    fn end_fault(&self, fault: &StartedFault);
    /// Takes the description of any fault that has started, for the explanation.
    fn note_fault(&self, description: &str);
    /// Restarts the time in which the service must make progress, because the cluster has been impaired until now.
    fn allow_time(&self);
    /// Signals that all faults have ended and the cluster has recovered, so that the service must finish.
    fn finish(&self);
}

/// How far a service has got in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceProgress {
    /// It does not read all of its input partitions yet.
    #[default]
    Starting,
    /// It may send further requests.
    Busy,
    /// It has committed all input, or has stalled.
    Idle,
    /// It has been judged.
    Ended,
}

/// A fault of a service that has started.
#[derive(Clone, Debug)]
pub struct StartedFault {
    /// The service's number for it.
    pub id: usize,
    /// The fault and its target in words.
    pub description: String,
    /// The target instance, as its number among [`scenario::Scenario::clients`], from 1.
    pub client: Option<i32>,
}

/// What a service did in a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServiceSummary {
    /// The explanation of the failure, followed by what the service has printed.
    pub explanation: Vec<Paragraph>,
    /// What is worth knowing, although it breaks no promise.
    pub warnings: Vec<String>,
    /// What the search derives its faults from.
    pub profile: ServiceProfile,
    /// The number of outputs that carry each id, by topic, without those that redelivery has added.
    pub counts: SortedMap<String, SortedMap<String, u32>>,
    /// The time that the simulation has lost against the wall clock, in seconds.
    pub lag_seconds: f64,
    /// Why a search counts the run neither as passed nor as failed.
    pub inconclusive: Option<String>,
    /// The trace hash of a replay from the recording, if there was one.
    pub replay_hash: Option<String>,
    /// The run directory, if one was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<PathBuf>,
}

/// One part of an explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paragraph {
    /// A few words, such as `Usual cause`.
    pub heading: String,
    /// The sentences, or the lines of a listing.
    pub lines: Vec<String>,
    /// Whether the lines are a listing, which must not be wrapped.
    pub is_verbatim: bool,
}

/// The requests that a service has sent since the start of the timeline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceProfile {
    /// The number of responses of each API that conditions count.
    pub responses: SortedMap<String, u64>,
    /// The number of Produce requests, of which those with `acks=0` have no response.
    pub produce_requests: u64,
    /// The first partition of each of the first Produce requests, such as `invoices-0`. It is empty for a request that
    /// has no output.
    pub produced_partitions: Vec<String>,
    /// The number of OffsetCommit responses before the second Produce request.
    pub commits_before_second_produce: u64,
    /// Whether it is a member of a consumer group.
    pub joins_group: bool,
    /// Whether it has fetched its input with `read_uncommitted`.
    pub reads_uncommitted: bool,
}
