//! Pure. Explains the rebalances of a group, and the read outages that the group itself causes.

use super::{Explainer, Finding};
use crate::time::SimTime;
use history::outcomes::{Measurements, Outage, OutcomeName};
use scenario::{GroupWorkload, fault::FaultKind};

impl Explainer<'_> {
    /// Returns when the members of a workload's group got the assignments of each new generation.
    fn rebalance_times(&self, workload: &GroupWorkload) -> Vec<SimTime> {
        let generations = self.causes.generations.get(&workload.group());
        generations.into_iter().flatten().map(|(at, _)| *at).filter(|at| *at > self.began_at).collect()
    }

    /// Explains rebalances above their limit with the fault before the first one.
    pub(super) fn rebalances(&self, measured: &Measurements) -> Option<Finding> {
        if !self.is_above_limit(OutcomeName::Rebalances, measured) {
            return None;
        }
        let with_first = |workload: &GroupWorkload| Some((*self.rebalance_times(workload).first()?, workload.group()));
        let (at, group) = self.scenario.group_workloads().filter_map(with_first).min()?;
        let summary = format!("Group {group} completed its first rebalance at {}.", self.time(at));

        let mut sentences = Vec::new();
        if let Some(fault) = self.causes.faults.values().filter(|fault| fault.from <= at).max_by_key(|fault| fault.from)
        {
            sentences.push(self.describe_trigger(fault));
            if matches!(fault.kind, FaultKind::ClientKill | FaultKind::ClientRestart) {
                sentences.push(
                    "A member that stops or starts causes a rebalance, unless it has a group.instance.id and returns \
                     within its session."
                        .to_owned(),
                );
            }
        }
        let mut members = self.scenario.group_workloads();
        if members.any(|workload| workload.group() == group && self.scenario.grows(&workload.topic)) {
            sentences.push("New partitions cause a rebalance.".to_owned());
        }
        Some(self.finding(OutcomeName::Rebalances, at, summary, sentences.join(" ")))
    }

    /// Explains a read outage in which a group could not rebalance, or was busy with other records.
    pub(super) fn why_group_waited(&self, outage: &Outage, measured: &Measurements) -> Option<String> {
        let from = SimTime::from_nanos(outage.from);
        let to = SimTime::from_nanos(outage.to);
        for workload in self.scenario.group_workloads().filter(|workload| *workload.topic == *outage.partition.topic) {
            let group = workload.group();
            let mut stalls = self.causes.stalled_rebalances.get(&group).into_iter().flatten();
            if stalls.any(|at| (from..to).contains(at)) {
                return Some(format!(
                    "Group {group} could not rebalance, because its coordinator's writes to __consumer_offsets timed out."
                ));
            }

            let fault_ends = self.causes.faults.values().filter(|fault| fault.from < to).map(|fault| fault.to.min(to));
            let rebalances = self.rebalance_times(workload).into_iter().filter(|at| *at <= to);
            let calm_from = fault_ends.chain(rebalances).fold(from, SimTime::max);
            let processed = measured.delays.reads.iter().map(|(sent_at, delay)| SimTime::from_nanos(sent_at + delay));
            let count = processed.filter(|at| (calm_from..=to).contains(at)).count();
            let busy = (workload.processing_time.0 * count as u32).min(to - calm_from);
            if busy > (to - from) / 2 {
                return Some(format!(
                    "From {}, group {group} was busy: a record takes {}, and a member finishes what it has fetched from \
                     one partition before it turns to the next.",
                    self.time(calm_from),
                    workload.processing_time
                ));
            }
        }
        None
    }
}
