//! Pure. What the steps of a timeline do, with the defaults of their keys. The players execute that.

use crate::{
    AdminOperation, ClusterSpec, NodeSelector, Scenario, TimeSpan, TimelineStep,
    fault::{FaultKind, TargetKind},
};

/// What a step does.
#[derive(Clone, Debug)]
pub enum StepAction {
    /// Injects a fault into the cluster or its clients.
    Fault(StepFault),
    /// Injects a fault into the user's service or its input.
    ServiceFault(StepFault),
    /// Starts those of the nodes that are down.
    Restart(NodeSelector),
    /// Sends an admin request.
    Operation(AdminOperation),
}

/// The fault of a step, with its targets.
#[derive(Clone, Debug)]
pub struct StepFault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The target. The default is all nodes for a rolling restart, and else node 1. A client is given by its number.
    pub node: NodeSelector,
    /// The other end of a link, or the number of the client that replaces the target.
    pub other: Option<NodeSelector>,
    /// Whether that client starts before the target stops.
    pub overlaps: bool,
    /// The value of the fault's parameter, if it has one, in the unit that [`crate::fault::Parameter`] states. For
    /// `client-rate`, it is the step's `rate_per_s`.
    pub amount: Option<i64>,
}

impl StepFault {
    /// Returns those of the selected nodes that have the role that the fault needs.
    ///
    /// # Errors
    /// None has it.
    pub fn eligible(&self, cluster: &ClusterSpec, mut nodes: Vec<i32>) -> Result<Vec<i32>, String> {
        let (role, eligible) = match self.kind.target() {
            TargetKind::Broker => ("broker", (1..=cluster.brokers).collect()),
            TargetKind::Controller => ("controller", cluster.initial_voters()),
            _ => return Ok(nodes),
        };
        nodes.retain(|id| eligible.contains(id));
        if nodes.is_empty() { Err(format!("its node is not a {role}")) } else { Ok(nodes) }
    }
}

/// The duration of a fault that needs none.
const BRIEF: TimeSpan = TimeSpan(std::time::Duration::from_millis(1));

impl Scenario {
    /// Returns the first of [`Self::actions_of`]. The others differ only in their clients.
    pub fn action_of(&self, step: &TimelineStep) -> StepAction {
        self.actions_of(step).swap_remove(0)
    }

    /// Returns what one of the scenario's steps does: one action for each of its clients, or else a single one.
    ///
    /// # Panics
    /// If the step has no fault, operation or restart, which [`Self::check`] rejects.
    pub fn actions_of(&self, step: &TimelineStep) -> Vec<StepAction> {
        let Some(kind) = step.fault else {
            return vec![match &step.operation {
                Some(AdminOperation::CreateTopic(named)) => {
                    let topic = self.resolved(self.topic(&named.name).expect("the step was validated"));
                    StepAction::Operation(AdminOperation::CreateTopic(Box::new(topic)))
                }
                Some(operation) => StepAction::Operation(operation.clone()),
                None => StepAction::Restart(step.restart.clone().expect("the step was validated")),
            }];
        };

        let default = if kind == FaultKind::RollingRestart { NodeSelector::All } else { NodeSelector::id(1) };
        let node = step.node.clone().unwrap_or(default);
        let clients = self.selected(Some(&node));
        let overlaps = step.overlap.is_some();
        let amount = step.amount().or(step.rate_per_s.map(i64::from));
        let fault = StepFault { kind, node, other: step.other.clone(), overlaps, amount };
        if self.strikes_service(step) {
            return vec![StepAction::ServiceFault(fault)];
        }
        if clients.is_empty() {
            return vec![StepAction::Fault(fault)];
        }

        let mut successors = self.selected(step.other.as_ref()).into_iter().map(NodeSelector::Client);
        let of_client =
            |number| StepFault { node: NodeSelector::Client(number), other: successors.next(), ..fault.clone() };
        clients.into_iter().map(of_client).map(StepAction::Fault).collect()
    }

    /// Returns the time after which a step's fault starts to end. A rolling restart does its work from then on.
    pub(crate) fn fault_duration(&self, step: &TimelineStep) -> Option<TimeSpan> {
        let kind = step.fault?;
        let is_brief = match kind {
            FaultKind::Deploy => return Some(step.turn_time()),
            FaultKind::RollingRestart | FaultKind::ListenerChange | FaultKind::ClientStart | FaultKind::ClientStop => {
                true
            }
            // An outage counts from its first request.
            FaultKind::RejectRequest => self.service().is_some(),
            // A service's timeline must not wait for a fault without end.
            _ => self.service().is_some() && !kind.spec().has_duration,
        };
        if is_brief { Some(BRIEF) } else { step.duration }
    }
}
