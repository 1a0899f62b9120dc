//! Pure. What a timeline needs of a user's service. The crate `service-testing` implements it.

use crate::condition::Measure;

/// A user's service with its input, as a timeline sees it.
pub trait ExternalService: Send + Sync {
    /// Returns how far the service has got.
    fn progress(&self) -> ServiceProgress;
    /// Starts the input of a round, and the counting of its messages.
    fn begin(&self);
    /// Returns the value of a measure of messages.
    fn count(&self, measure: &Measure) -> u64;
    /// Returns the consumer group that the service has used first.
    fn group(&self) -> Option<String>;
    /// Starts the fault of the step with this index, for which [`crate::Scenario::strikes_service`] holds.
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
    /// It does not read all of its input partitions yet, or has yet to show that it is ready for a further round.
    #[default]
    Starting,
    /// It may send further requests.
    Busy,
    /// It has committed all input, or has stalled.
    Idle,
    /// Its round has been judged.
    Ended,
}

/// A fault of a service that has started.
#[derive(Clone, Debug)]
pub struct StartedFault {
    /// The service's number for it.
    pub id: usize,
    /// The fault and its target in words.
    pub description: String,
    /// What happens when it ends, if it does.
    pub ending: Option<String>,
    /// The target instance, as its number among [`crate::Scenario::clients`], from 1.
    pub client: Option<i32>,
}
