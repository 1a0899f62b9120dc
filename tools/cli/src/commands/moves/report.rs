//! What a command prints about a plan and its result.

use crate::{
    logging::announce,
    output::{self, CliError, OutputFormat, comma_list, counted},
};
use administration::{
    placement::{PartitionMove, PlacementGoal, PlacementSurvey, PlanScope, ReplicaAssignment},
    text::{brokers_named, format_bytes},
};
use client::BrokerId;
use collections::{SortedMap, SortedSet};
use serde_json::{Value, json};

const BROKER_HEADINGS: [&str; 7] =
    ["BROKER", "RACK", "STATE", "REPLICAS", "REPLICAS-AFTER", "LEADERS", "LEADERS-AFTER"];
const MOVE_HEADINGS: [&str; 5] = ["TOPIC", "PARTITION", "FROM", "TO", "BYTES"];

/// Moves, planned or done, with the placement before and after them.
pub struct PlacementReport<'a> {
    /// The cluster before the moves.
    pub survey: &'a PlacementSurvey,
    /// The moves, in any order.
    pub moves: &'a [PartitionMove],
    /// The replicas afterwards.
    pub after: &'a ReplicaAssignment,
}

impl PlacementReport<'_> {
    /// Prints one JSON document.
    pub fn print_json(&self, is_dry_run: bool) -> Result<(), CliError> {
        output::print_json(&json!({
            "dry_run": is_dry_run,
            "already_in_progress": self.survey.running.len(),
            "bytes": self.bytes(),
            "brokers": output::json_rows(&BROKER_HEADINGS, &self.broker_rows()),
            "moves": output::json_rows(&MOVE_HEADINGS, &self.move_rows()),
        }))
    }

    /// Prints the counts of each broker and the total of the moves, after each move if `lists_moves`.
    pub fn print_tables(&self, lists_moves: bool) -> Result<(), CliError> {
        if lists_moves && !self.moves.is_empty() {
            output::print_rows(OutputFormat::Table, &MOVE_HEADINGS, &self.move_rows())?;
            println!();
        }
        output::print_rows(OutputFormat::Table, &BROKER_HEADINGS, &self.broker_rows())?;
        let copies = counted(self.moves.iter().map(|change| change.adding().count()).sum::<usize>(), "replica");
        let removed: usize = self.moves.iter().map(|it| it.from.len().saturating_sub(it.to.len())).sum();
        let removals = if removed > 0 { format!(", {removed} to delete") } else { String::new() };
        let leaders =
            counted(self.moves.iter().filter(|it| it.from.first() != it.to.first()).count(), "preferred leader");
        match self.moves.len() {
            0 => println!("\nno partition needs to change"),
            partitions => println!(
                "\n{} to change: {copies} to copy ({}){removals}, {leaders} to replace",
                counted(partitions, "partition"),
                format_bytes(self.bytes())
            ),
        }
        Ok(())
    }

    /// Prints what the operator should know before the moves start.
    pub fn warn(&self) {
        let survey = self.survey;
        let racks = |replicas: &[BrokerId]| {
            replicas.iter().filter_map(|id| Some(&survey.brokers.get(id)?.rack)).collect::<SortedSet<_>>().len()
        };
        let states = || self.moves.iter().filter_map(|change| Some((change, &survey.partitions.get(&change.tp)?.1)));
        let lagging = states().filter(|(change, now)| {
            let mut kept = change.from.iter().filter(|id| change.to.contains(id));
            now.leader.is_some() && !survey.running.contains_key(&change.tp) && kept.any(|id| !now.isr.contains(id))
        });
        let warnings = [
            ("already being reassigned, and counted as complete", survey.running.keys().collect::<Vec<_>>()),
            ("left out, because you may not describe the topic", survey.hidden_partitions().into_iter().collect()),
            (
                "left in fewer racks than before",
                self.moves
                    .iter()
                    .filter(|it| racks(&it.to) < racks(&it.from).min(it.to.len()))
                    .map(|it| &it.tp)
                    .collect(),
            ),
            (
                "without a leader, and unable to move",
                states().filter(|(_, now)| now.leader.is_none()).map(|(change, _)| &change.tp).collect(),
            ),
            ("with a replica out of sync, which may delay the move", lagging.map(|(change, _)| &change.tp).collect()),
        ];
        for (condition, partitions) in warnings {
            if let Some(tp) = partitions.iter().min() {
                let partitions = counted(partitions.len(), "partition");
                announce(tracing::Level::WARN, &format!("{condition}: {partitions}, such as {tp}"));
            }
        }
    }

    fn bytes(&self) -> u64 {
        self.moves.iter().map(|change| self.survey.bytes_to_copy(change)).sum()
    }

    fn move_rows(&self) -> Vec<Vec<Value>> {
        let mut moves: Vec<&PartitionMove> = self.moves.iter().collect();
        moves.sort_by(|one, other| one.tp.cmp(&other.tp));
        let row = |change: &PartitionMove| {
            let tp = &change.tp;
            let bytes = self.survey.bytes_to_copy(change);
            vec![json!(&*tp.topic), json!(tp.partition.0), json!(change.from), json!(change.to), json!(bytes)]
        };
        moves.into_iter().map(row).collect()
    }

    fn broker_rows(&self) -> Vec<Vec<Value>> {
        let mut counts: SortedMap<BrokerId, [usize; 4]> = self.survey.brokers.keys().map(|id| (*id, [0; 4])).collect();
        for (column, assignment) in [&self.survey.assignment, self.after].into_iter().enumerate() {
            for (position, id) in assignment.values().flat_map(|replicas| replicas.iter().enumerate()) {
                let counts = counts.entry(*id).or_default();
                counts[column] += 1;
                counts[column + 2] += usize::from(position == 0);
            }
        }
        let row = |(id, counts): (BrokerId, [usize; 4])| {
            let rack = self.survey.brokers.get(&id).and_then(|broker| broker.rack.as_deref());
            let state = if self.survey.is_live(id) { "up" } else { "down" };
            [json!(id.0), json!(rack), json!(state)].into_iter().chain(counts.map(Value::from)).collect::<Vec<_>>()
        };
        counts.into_iter().map(row).collect()
    }
}

/// Prints that the goal is reached, and what to do next.
pub fn print_conclusion(survey: &PlacementSurvey, goal: &PlacementGoal) {
    match goal {
        PlacementGoal::Spread { drained, .. } => print_spread(survey, drained),
        PlacementGoal::Factor(topic, factor) => println!("topic {topic} has a replication factor of {factor}"),
        PlacementGoal::Replicas(tp, replicas) => println!("the replicas of {tp} are {}", comma_list(replicas)),
    }
}

fn print_spread(survey: &PlacementSurvey, drained: &SortedSet<BrokerId>) {
    if drained.is_empty() {
        println!("replicas and preferred leaders are as even as racks and replication factors allow");
        return;
    }
    println!("no replica is left on {}", brokers_named(drained));
    let ids = drained.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let rebalanced = survey.plan(&PlacementGoal::Spread { drained: drained.clone(), scope: PlanScope::All });
    if rebalanced.is_ok_and(|moves| !moves.is_empty()) {
        println!("the other brokers can be more even: `gregor broker drain {ids} --rebalance`");
    }
    if drained.iter().any(|id| survey.is_live(*id)) {
        println!("a running, uncordoned broker gets new replicas: stop it, then run `gregor broker unregister {ids}`");
    } else if drained.iter().any(|id| survey.brokers.contains_key(id)) {
        println!("next: `gregor broker unregister {ids}`");
    }
}
