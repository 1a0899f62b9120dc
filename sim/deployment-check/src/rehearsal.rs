//! `--drain`, `--reassignment` and `--deploy`: turns an operation into runs, and into the deployment that it leaves.

use administration::{
    placement::{self, PlanScope, ReplicaAssignment, ThrottleRate},
    text::format_bytes,
};
use cli::output::CliError;
use client::{BrokerId, PartitionName};
use collections::SortedMap;
use deployment::{
    Deployment,
    check::{CheckPlan, GroupRollout, Layout, PlannedMove, ReplicaTargets, Weakness, some_names},
};
use protocol::{
    topic_name::is_internal,
    wording::{comma_list, counted, counted_as},
};
use sim::{
    loading,
    scenario::{TimeSpan, standard::StandardFailure},
};
use std::path::{Path, PathBuf};

/// The longest `--downtime`, in seconds. Each costs time to simulate.
const DOWNTIME_MAX: u64 = 600;

// Not a doc comment, which clap would show as the description of the command.
#[derive(clap::Args)]
#[command(next_help_heading = "Rehearsals")]
pub struct RehearsalArgs {
    /// Rehearse moving all replicas off these brokers, and check the cluster without them
    #[arg(long, value_name = "ID,..", value_delimiter = ',', groups = ["change", "moves"])]
    drain: Vec<i32>,
    /// Rehearse the moves in this JSON file of kafka-reassign-partitions, and check the cluster after them
    #[arg(long, value_name = "FILE", groups = ["change", "moves"])]
    reassignment: Option<PathBuf>,
    /// Bytes per second that each broker may copy, such as 50MB, for the time that the moves take
    #[arg(long, value_name = "RATE", value_parser = placement::parse_rate, requires = "moves")]
    throttle: Option<ThrottleRate>,
    /// Rehearse a rolling restart of the members of this consumer group
    #[arg(long, value_name = "GROUP", group = "change")]
    deploy: Option<String>,
    /// Number of members of that group
    #[arg(long, value_name = "N", default_value_t = 3, requires = "deploy", value_parser = clap::value_parser!(u16).range(1..=20))]
    members: u16,
    /// Time from the shutdown of a member until its next process starts
    #[arg(long, value_name = "TIME", default_value = "10s", requires = "deploy", value_parser = parse_downtime)]
    downtime: TimeSpan,
}

fn parse_downtime(text: &str) -> Result<TimeSpan, String> {
    let time = TimeSpan::parse(text)?;
    if !(1..=DOWNTIME_MAX).contains(&time.0.as_secs()) {
        return Err(format!("write a time from 1s to {DOWNTIME_MAX}s"));
    }
    Ok(time)
}

/// An operation on a deployment.
#[derive(Default)]
pub struct Rehearsal {
    /// Sentences on what the operation does.
    pub notes: Vec<String>,
    /// The operation alone, and with a crash.
    pub runs: Vec<StandardFailure>,
    /// A harm during the operation that needs no run.
    pub weakness: Option<Weakness>,
    /// The deployment afterwards, if it differs.
    pub after: Option<Deployment>,
}

impl RehearsalArgs {
    /// Returns the operation that the options ask for, if any.
    pub fn plan(&self, plan: &CheckPlan) -> Result<Option<Rehearsal>, CliError> {
        if let Some(group) = &self.deploy {
            return self.rollout(plan, group).map(Some);
        }
        let assignment = match &self.reassignment {
            Some(path) => read_reassignment(path)?,
            None if self.drain.is_empty() => return Ok(None),
            None => drain(&plan.layout, &self.drain)?,
        };

        let mut targets = ReplicaTargets::new();
        for (tp, brokers) in assignment {
            let index = usize::try_from(tp.partition.0)
                .map_err(|_| CliError::usage(format!("{tp}: partitions are counted from 0")))?;
            targets.insert((tp.topic.to_string(), index), brokers.iter().map(|id| id.0).collect());
        }
        let mut moves = plan.moves(&targets).map_err(|error| CliError::usage(error.message))?;
        let runs = plan.move_runs(&moves);
        let after = plan.after_moves(&moves, &self.drain);

        // A topic that a running cluster has yet to create, as an internal one often is, has nothing to copy.
        if plan.layout.deployment.topics.iter().any(|topic| !topic.placement.is_empty()) {
            moves.retain(|planned| !plan.layout.topic_of(planned.partition).placement.is_empty());
        }
        Ok(Some(Rehearsal {
            notes: self.describe_moves(&plan.layout, &moves),
            runs,
            weakness: plan.interrupted_writes(&moves),
            after: Some(after),
        }))
    }

    fn rollout(&self, plan: &CheckPlan, group: &str) -> Result<Rehearsal, CliError> {
        let rollout = GroupRollout { group, members: self.members, downtime: self.downtime };
        let runs = plan.rollout_runs(&rollout).map_err(|error| CliError::usage(error.message))?;
        let clients = runs.iter().flat_map(|run| run.scope.clients.clone()).collect();
        let note = format!(
            "{group} has {}, with the settings of {}. Each in turn is down for {}.",
            counted(self.members, "member"),
            some_names(&clients),
            self.downtime
        );
        Ok(Rehearsal { notes: vec![note], runs, ..Rehearsal::default() })
    }

    fn describe_moves(&self, layout: &Layout, moves: &[PlannedMove<'_>]) -> Vec<String> {
        let copies = counted(moves.iter().flat_map(PlannedMove::adding).count(), "new replica");
        let mut notes =
            vec![format!("{}, with {copies}.", counted_as(moves.len(), "partition moves", "partitions move"))];
        notes.push(self.describe_copy(moves));
        if moves.iter().any(|planned| layout.topic_of(planned.partition).placement.is_empty()) {
            notes.push("The input does not say where the replicas are, so that is assumed: see -b.".into());
        }
        if moves.iter().any(|planned| is_internal(&planned.partition.topic)) {
            notes.push("The internal topics are checked after their moves, but not during them.".into());
        }
        for id in self.drain.iter().filter(|id| layout.node(**id).is_controller) {
            notes.push(format!("Node {id} is also a controller, and is assumed to remain one."));
        }
        notes
    }

    /// Says how long the copies take. A throttle limits what each broker sends, and what each receives.
    fn describe_copy(&self, moves: &[PlannedMove<'_>]) -> String {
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
        let Some(ThrottleRate(Some(rate @ 1..))) = self.throttle else {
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
}

fn read_reassignment(path: &Path) -> Result<ReplicaAssignment, CliError> {
    let text = loading::read_text(path).map_err(CliError::usage)?;
    cli::parse_reassignment(&text).map_err(|error| CliError::usage(format!("{}: {error}", path.display())))
}

/// Returns the replicas that `gregor broker drain` would choose.
fn drain(layout: &Layout, drained: &[i32]) -> Result<ReplicaAssignment, CliError> {
    let known: Vec<i32> = layout.deployment.brokers().map(|node| node.id).collect();
    if let Some(id) = drained.iter().find(|id| !known.contains(id)) {
        return Err(CliError::usage(format!("there is no broker {id}: the brokers are {}", comma_list(&known))));
    }
    let mut racks = SortedMap::new();
    for broker in layout.deployment.brokers().filter(|node| !drained.contains(&node.id)) {
        if broker.is_down {
            return Err(CliError::usage(format!("broker {} is down: start it, or drain it too", broker.id)));
        }
        racks.insert(BrokerId(broker.id), broker.rack.clone());
    }
    if racks.is_empty() {
        return Err(CliError::usage("no broker would remain: drain fewer"));
    }

    let mut current = ReplicaAssignment::new();
    for partition in &layout.partitions {
        let tp = PartitionName::new(&partition.topic, (partition.index as i32).into());
        current.insert(tp, partition.state.replicas.iter().copied().map(BrokerId).collect());
    }
    let moves = placement::plan(&racks, &current, PlanScope::Drained)?;
    Ok(moves.into_iter().map(|planned| (planned.tp, planned.to)).collect())
}
