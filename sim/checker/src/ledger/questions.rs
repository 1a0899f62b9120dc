//! Pure. The questions that need several subjects of the ledger. Most are asked of a view, which borrows the ledger.
//!
//! Those in `agreement` and `read_progress` save how far they have come, so that no record is examined twice. They are
//! asked of a mutable ledger.

use super::Ledger;
use protocol::ids::MetadataOffset;

mod agreement;
mod availability;
mod budget;
mod configs;
mod contents;
mod exemption_rules;
mod healthy_core;
mod lost_guarantees;
mod lost_successors;
mod machines;
mod read_progress;
mod replication;
mod served_log;
mod undisturbed_time;

pub use agreement::LogDivergence;
pub use availability::Availability;
pub use budget::FaultBudget;
pub use configs::ConfigView;
pub use contents::LogContents;
pub use exemption_rules::{AnswerSource, ExemptionRules};
pub use healthy_core::{CoreStatus, LastingFaults};
pub use lost_guarantees::Guarantee;
pub use machines::MachineView;
pub use replication::ReplicationView;
pub use served_log::ServedLog;
pub use undisturbed_time::{Overdue, Slack, UndisturbedTime};

impl Ledger {
    /// Asks which replicas a partition can rely on.
    pub fn replication(&self) -> ReplicationView<'_> {
        ReplicationView { ledger: self }
    }

    /// Asks which nodes lose power together.
    pub fn machines(&self) -> MachineView<'_> {
        MachineView { ledger: self }
    }

    /// Asks which value a config key has on a node.
    pub fn configs(&self) -> ConfigView<'_> {
        ConfigView { ledger: self, former: None }
    }

    /// Asks what a reader must find in a log.
    pub fn contents(&self) -> LogContents<'_> {
        LogContents { ledger: self }
    }

    /// Asks since when a partition, or the quorum, has been able to serve.
    pub fn availability(&self) -> Availability<'_> {
        Availability { ledger: self }
    }

    /// Asks whether a loss of data explains a failed check.
    pub fn exemption_rules(&self) -> ExemptionRules<'_> {
        ExemptionRules { ledger: self }
    }

    /// Asks whether the cluster can take one more fault.
    pub fn budget(&self) -> FaultBudget<'_> {
        FaultBudget { ledger: self }
    }

    /// Returns whether the ledger has seen only client events and no cluster metadata.
    pub fn has_only_client_history(&self) -> bool {
        self.metadata.image.offset() == MetadataOffset(0)
    }
}
