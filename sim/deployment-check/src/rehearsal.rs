//! Pure. Turns a drain, a reassignment or the deployment of a group into runs, and into the deployment that it leaves.

mod scenarios;

pub(crate) use scenarios::CRASH_DURING_MOVE;
pub use scenarios::GroupRollout;

use crate::{
    model::Deployment,
    plan::{CheckPlan, Layout, Weakness, some_names},
    standard::StandardFailure,
};
use administration::{
    placement::{self, PlanScope, ReplicaAssignment, ThrottleRate},
    text::format_bytes,
};
use batch::BatchError;
use client::{BrokerId, PartitionName};
use collections::SortedMap;
use protocol::{
    topic_name::is_internal,
    wording::{comma_list, counted, counted_as},
};
use scenarios::{PlannedMove, ReplicaTargets};

/// An operation that a user wants to rehearse.
pub enum PlannedOperation {
    /// All replicas move off some brokers, which then leave the cluster.
    Drain {
        /// Their ids.
        brokers: Vec<i32>,
        /// The bytes per second that each broker may copy, if the user has said so.
        throttle: Option<ThrottleRate>,
    },
    /// Partitions get other replicas.
    Reassignment {
        /// The new replicas of each.
        targets: ReplicaAssignment,
        /// The bytes per second that each broker may copy, if the user has said so.
        throttle: Option<ThrottleRate>,
    },
    /// The members of a group restart in turn.
    Rollout(GroupRollout),
}

/// What an operation does to a deployment.
#[derive(Default)]
pub(crate) struct Rehearsal {
    /// Sentences on what the operation does.
    pub notes: Vec<String>,
    /// The operation alone, and with a crash.
    pub runs: Vec<StandardFailure>,
    /// A harm during the operation that needs no run.
    pub weakness: Option<Weakness>,
    /// The deployment afterwards, if it differs.
    pub after: Option<Deployment>,
}

impl Rehearsal {
    /// Works out what an operation does to the deployment of a plan.
    ///
    /// # Errors
    /// The deployment lacks a broker, a partition or a group of the operation, or the operation could never complete.
    pub fn of(plan: &CheckPlan, operation: &PlannedOperation) -> Result<Self, BatchError> {
        match operation {
            PlannedOperation::Drain { brokers, throttle } => {
                Self::of_moves(plan, &drain(&plan.layout, brokers)?, brokers, *throttle)
            }
            PlannedOperation::Reassignment { targets, throttle } => Self::of_moves(plan, targets, &[], *throttle),
            PlannedOperation::Rollout(rollout) => Self::of_rollout(plan, rollout),
        }
    }

    fn of_moves(
        plan: &CheckPlan,
        assignment: &ReplicaAssignment,
        drained: &[i32],
        throttle: Option<ThrottleRate>,
    ) -> Result<Self, BatchError> {
        let mut targets = ReplicaTargets::new();
        for (tp, brokers) in assignment {
            let index = usize::try_from(tp.partition.0)
                .map_err(|_| BatchError::Usage(format!("{tp}: partitions are counted from 0")))?;
            targets.insert((tp.topic.to_string(), index), brokers.iter().map(|id| id.0).collect());
        }
        let mut moves = scenarios::plan_moves(plan, &targets).map_err(|error| BatchError::Usage(error.message))?;
        let runs = scenarios::move_runs(plan, &moves);
        let after = scenarios::after_moves(plan, &moves, drained);

        // A topic that a running cluster has yet to create, as an internal one often is, has nothing to copy.
        if plan.layout.deployment.topics.iter().any(|topic| !topic.placement.is_empty()) {
            moves.retain(|planned| !plan.layout.topic_of(planned.partition).placement.is_empty());
        }
        Ok(Self {
            notes: describe_moves(&plan.layout, &moves, drained, throttle),
            runs,
            weakness: scenarios::interrupted_writes(plan, &moves),
            after: Some(after),
        })
    }

    fn of_rollout(plan: &CheckPlan, rollout: &GroupRollout) -> Result<Self, BatchError> {
        let runs = scenarios::rollout_runs(plan, rollout).map_err(|error| BatchError::Usage(error.message))?;
        let clients = runs.iter().flat_map(|run| run.scope.clients.clone()).collect();
        let note = format!(
            "{} has {}, with the settings of {}. Each in turn is down for {}.",
            rollout.group,
            counted(rollout.members, "member"),
            some_names(&clients),
            rollout.downtime
        );
        Ok(Self { notes: vec![note], runs, ..Self::default() })
    }
}

fn describe_moves(
    layout: &Layout,
    moves: &[PlannedMove<'_>],
    drained: &[i32],
    throttle: Option<ThrottleRate>,
) -> Vec<String> {
    let copies = counted(moves.iter().flat_map(PlannedMove::adding).count(), "new replica");
    let mut notes = vec![format!("{}, with {copies}.", counted_as(moves.len(), "partition moves", "partitions move"))];
    notes.push(describe_copy(moves, throttle));
    if moves.iter().any(|planned| layout.topic_of(planned.partition).placement.is_empty()) {
        notes.push("The input does not say where the replicas are, so that is assumed: see -b.".into());
    }
    if moves.iter().any(|planned| is_internal(&planned.partition.topic)) {
        notes.push("The internal topics are checked after their moves, but not during them.".into());
    }
    for id in drained.iter().filter(|id| layout.node(**id).is_controller) {
        notes.push(format!("Node {id} is also a controller, and is assumed to remain one."));
    }
    notes
}

/// Says how long the copies take. A throttle limits what each broker sends, and what each receives.
fn describe_copy(moves: &[PlannedMove<'_>], throttle: Option<ThrottleRate>) -> String {
    let mut total: u64 = 0;
    let mut traffic: SortedMap<(i32, &str), u64> = SortedMap::new();
    for planned in moves {
        for receiver in planned.adding() {
            let Some(bytes) = planned.partition.state.size_bytes else {
                return "The input lacks the size of a partition, so the time of the copy is unknown.".into();
            };
            total = total.saturating_add(bytes);
            for end in [(planned.partition.leader(), "sends"), (receiver, "receives")] {
                let sum = traffic.entry(end).or_default();
                *sum = sum.saturating_add(bytes);
            }
        }
    }

    let Some(((id, verb), bytes)) = traffic.into_iter().max_by_key(|(_, bytes)| *bytes) else {
        return "Nothing is copied.".into();
    };
    let sizes = format!("Of {} to copy, broker {id} {verb} {}.", format_bytes(total), format_bytes(bytes));
    let Some(ThrottleRate(Some(rate @ 1..))) = throttle else {
        return format!("{sizes} Add --throttle to see how long that takes.");
    };
    let time = match bytes / rate {
        seconds @ ..120 => counted(seconds, "second"),
        seconds => counted(seconds / 60, "minute"),
    };
    format!(
        "{sizes} At {}/s, that takes at least {time}. New records count against the throttle too, and if they \
         reach it, the copy never ends.",
        format_bytes(rate)
    )
}

/// Returns the replicas that `gregor broker drain` would choose.
fn drain(layout: &Layout, drained: &[i32]) -> Result<ReplicaAssignment, BatchError> {
    let known: Vec<i32> = layout.deployment.brokers().map(|node| node.id).collect();
    if let Some(id) = drained.iter().find(|id| !known.contains(id)) {
        return Err(BatchError::Usage(format!("there is no broker {id}: the brokers are {}", comma_list(&known))));
    }
    let mut racks = SortedMap::new();
    for broker in layout.deployment.brokers().filter(|node| !drained.contains(&node.id)) {
        if broker.is_down {
            return Err(BatchError::Usage(format!("broker {} is down: start it, or drain it too", broker.id)));
        }
        racks.insert(BrokerId(broker.id), broker.rack.clone());
    }
    if racks.is_empty() {
        return Err(BatchError::Usage("no broker would remain: drain fewer".into()));
    }

    let mut current = ReplicaAssignment::new();
    for partition in &layout.partitions {
        let tp = PartitionName::new(&partition.topic, (partition.index as i32).into());
        current.insert(tp, partition.state.replicas.iter().copied().map(BrokerId).collect());
    }
    let moves = placement::plan(&racks, &current, PlanScope::Drained)?;
    Ok(moves.into_iter().map(|planned| (planned.tp, planned.to)).collect())
}
