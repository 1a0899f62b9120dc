//! Pure. The steps of a timeline as typed values, which the players execute.

use crate::{
    AdminOperation, ClusterSpec, NodeSelector, Scenario, TimeSpan, TimelineStep,
    condition::StepCondition,
    fault::{FaultKind, TargetKind},
};

/// A [`TimelineStep`] whose texts have been parsed.
#[derive(Clone, Debug)]
pub struct Step {
    /// The step as the file has it, for its times and for messages.
    pub written: TimelineStep,
    /// The condition that triggers the step.
    pub when: Option<StepCondition>,
    /// The condition that ends its fault early.
    pub until: Option<StepCondition>,
    /// The time after which its fault starts to end. A rolling restart does its work from then on.
    pub duration: Option<TimeSpan>,
    /// Whether the random search wrote it, which does not fit its faults into the timeline.
    pub is_generated: bool,
    /// What the step does.
    pub action: StepAction,
}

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
    /// The target. The default is all nodes for a rolling restart, and else node 1.
    pub node: NodeSelector,
    /// The other end of a link.
    pub other: Option<NodeSelector>,
    /// The value of the fault's parameter, if it has one, in the unit that [`crate::fault::Parameter`] states.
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

impl TimelineStep {
    /// Parses the step, as one of a scenario without a service.
    ///
    /// # Panics
    /// If [`Scenario::check`] would reject its syntax.
    pub fn parse(&self) -> Step {
        const VALID: &str = "the step was validated";
        let condition = |text: &Option<String>| text.as_deref().map(|text| StepCondition::parse(text).expect(VALID));
        let selector = |text: &Option<String>| text.as_deref().map(|text| NodeSelector::parse(text).expect(VALID));
        let rolls = self.fault == Some(FaultKind::RollingRestart);
        let action = match (self.fault, &self.operation) {
            (Some(kind), _) => {
                let default = if rolls { NodeSelector::All } else { NodeSelector::Ids(vec![1]) };
                let node = selector(&self.node).unwrap_or(default);
                let other = selector(&self.other);
                StepAction::Fault(StepFault { kind, node, other, amount: self.amount() })
            }
            (None, Some(text)) => StepAction::Operation(AdminOperation::parse(text).expect(VALID)),
            (None, None) => StepAction::Restart(selector(&self.restart).expect(VALID)),
        };
        let duration = if rolls || self.fault == Some(FaultKind::ListenerChange) { Some(BRIEF) } else { self.duration };
        Step {
            written: self.clone(),
            when: condition(&self.when),
            until: condition(&self.until),
            duration,
            is_generated: false,
            action,
        }
    }
}

impl Scenario {
    /// Returns the steps of a scenario that has passed [`Self::check`]. Those of a generated timeline are optional.
    pub fn steps(&self) -> Vec<Step> {
        let parse = |written: &TimelineStep| {
            let mut step = written.parse();
            step.is_generated = self.generated.is_some();
            if let StepAction::Fault(fault) = step.action.clone() {
                // A service's timeline must not wait for a fault without end. An outage counts from its first request.
                if self.service().is_some()
                    && (!fault.kind.spec().has_duration || fault.kind == FaultKind::RejectRequest)
                {
                    step.duration = Some(BRIEF);
                }
                if self.strikes_service(written) {
                    step.action = StepAction::ServiceFault(fault);
                }
            }
            step
        };
        self.timeline.iter().map(parse).collect()
    }
}
