//! What a run reports about a user's service, which runs outside the simulation.

use collections::{SortedMap, SortedSet};
use history::outcomes::Outcomes;
pub use scenario::external::{ExternalService, ServiceProgress, StartedFault};
use scenario::{CallApi, StepApi};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The name of the failure of a service that cannot be tested, because it does not start or does not work.
pub const UNUSABLE: &str = "unusable";

/// The contents of an output, by the name of each field.
pub type OutputFields = SortedMap<String, String>;
/// The outputs of each id.
pub type OutputsById = SortedMap<String, Vec<OutputFields>>;

/// What a service did in a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServiceSummary {
    /// The explanation of the failure, followed by what the service has printed.
    pub explanation: Vec<Paragraph>,
    /// What the explanation has in common with those of the same mistake in other runs. It is empty without one.
    pub cause_key: String,
    /// The input that the service had neither finished nor lost at the end, as a clause. The run is then inconclusive.
    pub pending: Option<String>,
    /// What is known about the cause, if the service cannot be tested or has stalled.
    pub diagnosis: Diagnosis,
    /// What is worth knowing, although it breaks no promise.
    pub warnings: Vec<ServiceWarning>,
    /// What the search derives its faults from.
    pub profile: ServiceProfile,
    /// The number of outputs that carry each id, by topic, without those that redelivery has added.
    pub counts: SortedMap<String, SortedMap<String, u32>>,
    /// In a run without faults, the outputs of each topic in which an input has several.
    #[serde(default, skip_serializing_if = "SortedMap::is_empty")]
    pub contents: SortedMap<String, OutputsById>,
    /// How long a run must wait for its outputs and commits, by how far they were apart, in seconds.
    pub wait_seconds: f64,
    /// Whether it was still retrying when an outage ended.
    pub has_outlasted_outage: bool,
    /// The kinds of write that it has made for the input of the last round, apart from those that a fault has met.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub writes: Vec<WriteKind>,
    /// The time that the simulation has lost against the wall clock, in seconds.
    pub lag_seconds: f64,
    /// Whether the fault of the last round has struck.
    pub fault_status: FaultStatus,
    /// The rounds before the last that was played. The service has passed them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_rounds: Vec<PassedRound>,
    /// Why a search counts the run neither as passed nor as failed.
    pub inconclusive: Option<String>,
    /// The trace hash of a replay from the recording, if there was one.
    pub replay_hash: Option<String>,
    /// What each instance has printed, if the run had no faults and has passed. A comparison may still fail it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
    /// The run directory, if one was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<PathBuf>,
}

/// Whether the fault of a round has struck. That is the fault of its first step, or any in a random timeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultStatus {
    /// It has, or the round has no steps.
    #[default]
    Fired,
    /// All steps have begun, but the service has sent no message for the fault to strike.
    Unmet,
    /// A step has not begun.
    NotDue,
}

/// A round in which a service has kept its promise, and after which it has gone on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PassedRound {
    /// The seconds since the end of the previous round, or else since the service was started.
    pub seconds: f64,
    /// Whether its fault has struck.
    pub fault_status: FaultStatus,
    /// The outcomes of the run so far.
    pub outcomes: Outcomes,
    /// The warnings of the run so far.
    pub warnings: Vec<ServiceWarning>,
    /// Whether the service was still retrying when an outage ended.
    pub has_outlasted_outage: bool,
    /// The kinds of write that the service has made for the round's input, apart from those that a fault has met.
    pub writes: Vec<WriteKind>,
}

/// The writes of a service that a step can single out: those to one topic, or the calls with one operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteKind {
    /// Produce, or the operation.
    pub api: StepApi,
    /// The topic of a Produce.
    pub topic: Option<String>,
}

/// What is known about the cause of a service's failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Diagnosis {
    /// The description of the failure has the cause, or what to do about it.
    #[default]
    Stated,
    /// The description has only a symptom, such as an exit code, so a guess at the cause may be added.
    Unknown,
    /// The service was not ready within its start timeout. The clause says what was missing: `it did not connect`.
    StartTimeout(String),
}

/// Something that is worth knowing about a run, although it breaks no promise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceWarning {
    /// What it has in common with the same warning of another run.
    pub kind: WarningKind,
    /// A clause, which may have the numbers of this run.
    pub text: String,
}

/// The subject of a warning. A search reports each one once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WarningKind {
    /// Records were duplicated without redelivery.
    Retried,
    /// Records went to a dead-letter topic instead of the usual one.
    Diverted,
    /// Records were rejected, without a dead letter.
    Rejected,
    /// Records were dropped at the delivery limit, without a dead letter.
    Exhausted,
    /// Inputs have no output even without faults.
    Filtered,
    /// The locks of a share group expired without a fault.
    LocksExpired,
    /// The service had to be restarted after its error.
    Restarted,
    /// Outputs have a schema that the registry lacks.
    OpaqueOutput,
    /// No input was left to show that the service recovers.
    RecoveryUnproven,
    /// The order of records without ids is not checked.
    OrderWithoutIds,
    /// The outputs of one key are in several partitions.
    KeySpread,
    /// The service wrote ids to this topic, which is not judged.
    UnjudgedTopic(String),
    /// The run directory could not be written.
    NoRunDirectory,
}

/// What a part of an explanation is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ParagraphKind {
    /// What has happened to the records, or what to do about it.
    Account,
    /// The likely cause of the failure.
    Cause,
    /// What the service, or a command beside it, has printed.
    Output,
}

/// One part of an explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paragraph {
    /// What it is about.
    pub kind: ParagraphKind,
    /// A few words, such as `Usual cause`.
    pub heading: String,
    /// The sentences, or the lines of a listing.
    pub lines: Vec<String>,
    /// Whether the lines are a listing, which must not be wrapped.
    pub is_verbatim: bool,
}

/// The requests that a service has sent. Counts start with the timeline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceProfile {
    /// Every API that it has used, also while it started.
    pub apis: SortedSet<String>,
    /// The number of requests of each API that conditions count.
    pub requests: SortedMap<String, u64>,
    /// The same for responses. A Produce with `acks=0` has none, and a Fetch counts only if it returns input.
    pub responses: SortedMap<String, u64>,
    /// The topic and the index of the first partition in each of the first Produce requests, if it has an output.
    pub produced_partitions: Vec<Option<(String, i32)>>,
    /// Whether it is a member of a group.
    pub joins_group: bool,
    /// Whether it has fetched its input with `read_uncommitted`.
    pub reads_uncommitted: bool,
    /// How long its records are locked, if it reads its input in a share group.
    pub lock_ms: Option<u64>,
    /// How long it has taken to start, in milliseconds.
    pub start_ms: u64,
    /// How long it has then taken for its input, in milliseconds.
    pub work_ms: u64,
    /// Each kind of request outside Kafka.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<CallProfile>,
}

/// The requests outside Kafka that have the same operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallProfile {
    /// Their name in a step, such as `Database INSERT orders`.
    pub api: CallApi,
    /// The strongest effect that one of them has had.
    pub effect: CallEffect,
    /// How many there were while the service worked on its input.
    pub count: u64,
    /// The numbers of the inputs whose ids were in a request, in ascending order.
    pub sent: Vec<u32>,
    /// The same for the requests and their responses together.
    pub answered: Vec<u32>,
    /// The number of each input that was in several requests, and in how many.
    pub repeated: Vec<(u32, u64)>,
    /// Whether the service has made them only before it began to work on its input, as a migration does.
    pub is_of_start: bool,
}

/// What a request outside Kafka does to its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CallEffect {
    /// Nothing.
    Reads,
    /// A change that lasts only if its transaction commits.
    Writes,
    /// A change that lasts.
    Commits,
    /// Anything: the protocol is unknown or encrypted.
    Unknown,
}

impl CallEffect {
    /// Returns whether the request may leave a change behind if its sender dies next.
    pub fn may_last(self) -> bool {
        matches!(self, Self::Commits | Self::Unknown)
    }
}
