//! What the simulated operator does to the cluster.

use scenario::AdminOperation;
use std::fmt;

/// An action of the operator. It is displayed as its verb, followed by what it acts on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorAction {
    /// An admin request that a scenario can name.
    Admin(AdminOperation),
    /// The kill of this node after the recovery, to show that the cluster works without it.
    KillSpareNode(i32),
    /// The shutdown of one node after the other, with which a run ends.
    StopAllNodes,
    /// An action on which no invariant depends, such as a change of the ACLs or the repair of a file.
    Other {
        /// One word, such as `create`.
        verb: &'static str,
        /// The rest of the description, such as `3 ACLs`.
        object: String,
    },
}

impl OperatorAction {
    /// Returns whether the simulator begins to stop nodes, outside any fault.
    pub fn ends_run(&self) -> bool {
        match self {
            Self::KillSpareNode(_) | Self::StopAllNodes => true,
            Self::Admin(_) | Self::Other { .. } => false,
        }
    }

    /// Returns the word under which a sweep counts the action in its coverage.
    pub fn verb(&self) -> &'static str {
        match self {
            Self::Admin(operation) => admin_verb(operation),
            Self::KillSpareNode(_) => "kill",
            Self::StopAllNodes => "stop",
            Self::Other { verb, .. } => verb,
        }
    }
}

fn admin_verb(operation: &AdminOperation) -> &'static str {
    match operation {
        AdminOperation::CreateTopic(_) => "create",
        AdminOperation::Elect(_) | AdminOperation::ElectUncleanly(_) => "elect",
        AdminOperation::Reassign(..) => "reassign",
        AdminOperation::Cancel(_) => "cancel",
        AdminOperation::Move(..) => "move",
        AdminOperation::Grow(..) => "grow",
        AdminOperation::Throttle(_, Some(_)) => "throttle",
        AdminOperation::Throttle(_, None) => "unthrottle",
        AdminOperation::Set(..) | AdminOperation::SetBroker(..) | AdminOperation::SetGroup(..) => "set",
        AdminOperation::Unset(..) => "unset",
        AdminOperation::ResetShareGroup(..) => "reset",
        AdminOperation::Delete(..) | AdminOperation::DeleteTopic(_) | AdminOperation::DeleteShareGroup(..) => "delete",
        AdminOperation::Unregister(_) => "unregister",
        AdminOperation::Finalize(..) => "finalize",
    }
}

impl fmt::Display for OperatorAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Admin(operation) => write!(f, "{operation}"),
            Self::KillSpareNode(id) => write!(f, "kill {id}"),
            Self::StopAllNodes => write!(f, "stop every node in turn"),
            Self::Other { verb, object } => write!(f, "{verb} {object}"),
        }
    }
}
