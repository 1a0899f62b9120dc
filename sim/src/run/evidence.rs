//! Pure. What a run hands over besides its verdict, from which its outcomes can be explained.

use super::OfflinePartition;
use crate::{ledger::Ledger, recording::causes::Causes, time::SimTime};
use history::outcomes::{Measurements, OutcomeName, Scope};

/// The facts of a run that has ended.
pub struct RunCauses {
    /// The model of the cluster, as it is at the end.
    pub ledger: Ledger,
    /// The faults and the decisions.
    pub causes: Causes,
    /// The start of the timeline.
    pub began_at: SimTime,
    /// What the clients experienced.
    pub measured: Measurements,
    /// The partitions that stay offline.
    pub offline: Vec<OfflinePartition>,
    /// The missed expectations that are not about all records.
    pub missed_scopes: Vec<MissedScope>,
}

/// The records of the first missed expectation of an outcome: those of a topic or a group, or those that are left to a
/// default. The worst of the whole run may have happened elsewhere.
pub struct MissedScope {
    /// The outcome.
    pub name: OutcomeName,
    /// The topic or the group, or `None` for what they leave to the default.
    pub scope: Option<Scope>,
    /// What the clients experienced with these records.
    pub measured: Measurements,
}
