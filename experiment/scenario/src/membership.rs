//! Pure. Which clients run when, if the timeline adds, removes or replaces producers or the members of a group.
//!
//! A client has one workload and one name for life. A new version of an application is therefore a set of further
//! clients, and a client that a step starts does not run before that step. Each starts at most once, and stops for good
//! at most once.

use crate::{
    InvalidValue, NodeSelector, Scenario, TimeSpan, TimelineStep, Workload, WorkloadKind, client_name::ClientNumbers,
    fault::FaultKind,
};
use protocol::wording::counted;
use std::time::Duration;

/// How long a `deploy` without `every` lets the group settle between two members.
const SETTLING_TIME: Duration = Duration::from_secs(10);

/// What a step does to one client, or to one client and its successor. Clients are given by their numbers.
#[derive(Clone, Copy)]
struct MemberChange<'a> {
    step: &'a TimelineStep,
    /// The client that stops for good.
    stops: Option<i32>,
    /// The client that starts for the first time.
    starts: Option<i32>,
    /// The earliest time at which the change begins.
    at: Duration,
}

impl MemberChange<'_> {
    fn earliest_start(&self) -> Duration {
        if self.step.overlap.is_some() { self.at } else { self.at + self.step.turn_time().0 }
    }

    /// Returns the time of the SIGTERM, unless it depends on a condition.
    fn planned_stop(&self) -> Option<Duration> {
        self.step.when.is_none().then_some(self.at + self.step.overlap.unwrap_or_default().0)
    }
}

/// The times of the steps that start a client for the first time, and that stop it for good.
#[derive(Clone, Copy, Default)]
struct Lifetime {
    start: Option<Duration>,
    stop: Option<Duration>,
}

/// When each client of a workload runs.
pub(crate) struct WorkloadLifetimes(Vec<Lifetime>);

impl WorkloadLifetimes {
    /// Returns whether clients of both workloads can run at the same time.
    pub(crate) fn may_overlap(&self, other: &Self) -> bool {
        let is_gone_before =
            |old: &Lifetime, new: &Lifetime| old.stop.zip(new.start).is_some_and(|(stop, start)| stop < start);
        self.0.iter().any(|own| other.0.iter().any(|it| !is_gone_before(own, it) && !is_gone_before(it, own)))
    }
}

impl TimelineStep {
    /// Returns whether the step starts a client for the first time, or stops one for good.
    pub fn changes_members(&self) -> bool {
        match self.fault {
            Some(FaultKind::Deploy) => self.other.is_some(),
            kind => matches!(kind, Some(FaultKind::ClientStart | FaultKind::ClientStop)),
        }
    }

    pub(crate) fn is_deployment(&self) -> bool {
        self.fault == Some(FaultKind::Deploy)
    }

    /// Returns the time between a client's SIGTERM and the start of its successor in a `deploy`, in either order. It is
    /// zero for other steps.
    pub(crate) fn turn_time(&self) -> TimeSpan {
        let delay = self.amount().filter(|_| self.is_deployment()).unwrap_or(0);
        self.overlap.unwrap_or(TimeSpan::millis(delay.unsigned_abs()))
    }

    /// Returns the time from one client of a `deploy` to the next.
    pub(crate) fn turn_interval(&self) -> TimeSpan {
        self.every.unwrap_or(TimeSpan(self.turn_time().0 + SETTLING_TIME))
    }
}

impl Scenario {
    /// Returns the workload of the client that `client N` selects.
    ///
    /// # Panics
    /// If there is no such client.
    pub fn client(&self, number: i32) -> &Workload {
        self.clients().nth(number as usize - 1).expect("the client exists")
    }

    /// Returns the numbers of the clients that a key of a step selects. There are none if it selects anything else.
    pub(crate) fn selected(&self, selector: Option<&NodeSelector>) -> Vec<i32> {
        selector.and_then(|selector| self.client_numbers(selector)).unwrap_or_default()
    }

    fn changes_of<'a>(step: &'a TimelineStep, numbers: &ClientNumbers) -> Vec<MemberChange<'a>> {
        if !step.changes_members() {
            return Vec::new();
        }
        let at = step.earliest_time();
        let nothing = MemberChange { step, stops: None, starts: None, at };
        let selected = |selector: Option<&NodeSelector>| selector.and_then(|it| numbers.all(it)).unwrap_or_default();
        let clients = selected(step.node.as_ref()).into_iter();
        match step.fault {
            Some(FaultKind::ClientStart) => clients.map(|new| MemberChange { starts: Some(new), ..nothing }).collect(),
            Some(FaultKind::ClientStop) => clients.map(|old| MemberChange { stops: Some(old), ..nothing }).collect(),
            _ => {
                let turn = |(turn, (old, new)): (u32, (i32, i32))| {
                    let at = at + step.turn_interval().0 * turn;
                    MemberChange { step, stops: Some(old), starts: Some(new), at }
                };
                (0..).zip(clients.zip(selected(step.other.as_ref()))).map(turn).collect()
            }
        }
    }

    fn member_changes(&self) -> Vec<MemberChange<'_>> {
        let numbers = ClientNumbers::of(self);
        self.timeline.iter().flat_map(|step| Self::changes_of(step, &numbers)).collect()
    }

    /// Returns whether a step starts the client with this number, so that it does not run before.
    pub fn starts_late(&self, client: i32) -> bool {
        self.member_changes().iter().any(|change| change.starts == Some(client))
    }

    /// Returns whether a step stops the client with this number for good.
    pub fn stops_early(&self, client: i32) -> bool {
        self.member_changes().iter().any(|change| change.stops == Some(client))
    }

    /// Returns the earliest time at which a client starts, from the start of the timeline.
    pub(crate) fn earliest_start(&self, client: i32) -> Duration {
        let start = self.member_changes().into_iter().find(|change| change.starts == Some(client));
        start.map_or(Duration::ZERO, |change| change.earliest_start())
    }

    /// Returns when a step stops a client for good, unless none does or that depends on a condition.
    pub(crate) fn planned_stop(&self, client: i32) -> Option<Duration> {
        self.member_changes().into_iter().find(|change| change.stops == Some(client))?.planned_stop()
    }

    fn clients_except(&self, numbers: Vec<i32>) -> impl Iterator<Item = &Workload> {
        (1..).zip(self.clients()).filter(move |(number, _)| !numbers.contains(number)).map(|(_, workload)| workload)
    }

    /// Returns the workload of each client that runs when the timeline starts.
    pub fn initial_clients(&self) -> impl Iterator<Item = &Workload> {
        self.clients_except(self.member_changes().iter().filter_map(|change| change.starts).collect())
    }

    /// Returns the workload of each client that runs once all steps have happened.
    pub fn final_clients(&self) -> impl Iterator<Item = &Workload> {
        self.clients_except(self.member_changes().iter().filter_map(|change| change.stops).collect())
    }

    /// Returns the number of each client that a `deploy` replaces with another, and that of its successor.
    pub fn successions(&self) -> Vec<(i32, i32)> {
        self.member_changes().iter().filter_map(|change| change.stops.zip(change.starts)).collect()
    }

    /// Returns the successions in which the old client stops first. The new one then takes over its `group.instance.id`,
    /// like a pod of a StatefulSet.
    pub fn inheritances(&self) -> Vec<(i32, i32)> {
        let without_overlap = self.member_changes().into_iter().filter(|change| change.step.overlap.is_none());
        without_overlap.filter_map(|change| change.stops.zip(change.starts)).collect()
    }

    /// Returns the name from which a client's `group.instance.id` is derived: its own, or that of the first client from
    /// which it has inherited the id.
    pub fn instance_name(&self, client: i32) -> String {
        let inheritances = self.inheritances();
        let predecessor = |client: &i32| inheritances.iter().find(|(_, new)| new == client).map(|(old, _)| *old);
        let lineage = std::iter::successors(Some(client), predecessor).take(inheritances.len() + 1);
        self.client_name(lineage.last().unwrap_or(client))
    }

    /// Returns whether a group has a member for a topic when the timeline starts.
    pub fn reads_from_start(&self, group: &str, topic: &str) -> bool {
        self.initial_clients().any(|client| is_reader(client, group, topic))
    }

    /// Returns whether the steps can leave a group without a member for a topic that one of its workloads names. That
    /// includes a run in which only some of them happen.
    pub fn may_abandon(&self, group: &str, topic: &str) -> bool {
        let changes = self.member_changes();
        let is_reading = |client: i32| is_reader(self.client(client), group, topic);
        let keeps_reading = |first: i32| {
            let mut client = first;
            for _ in 0..=changes.len() {
                match changes.iter().find(|change| change.stops == Some(client)).map(|change| change.starts) {
                    None => return true,
                    Some(Some(successor)) if is_reading(successor) => client = successor,
                    Some(_) => break,
                }
            }
            false
        };
        let readers: Vec<i32> = (1..=self.clients().count() as i32).filter(|client| is_reading(*client)).collect();
        !readers.is_empty() && !readers.into_iter().any(|client| !self.starts_late(client) && keeps_reading(client))
    }

    /// Like [`TimelineStep::first_end`]. A deployment ends with its last client, if no client is slow to stop.
    pub fn planned_end(&self, step: &TimelineStep) -> Option<TimeSpan> {
        if !step.is_deployment() {
            return step.first_end();
        }
        let start = step.earliest_time();
        let intervals = self.selected(step.node.as_ref()).len().checked_sub(1)?;
        Some(TimeSpan(start + step.turn_interval().0 * intervals as u32 + step.turn_time().0))
    }

    /// Returns when the clients of each workload run.
    pub(crate) fn lifetimes(&self) -> Vec<WorkloadLifetimes> {
        let mut all = vec![Lifetime::default(); self.clients().count()];
        // The first change of a client counts. A second one is a mistake, which a later check reports.
        for change in self.member_changes().iter().rev() {
            if let Some(client) = change.starts {
                all[client as usize - 1].start = Some(change.earliest_start());
            }
            if let Some(client) = change.stops {
                all[client as usize - 1].stop = change.planned_stop();
            }
        }
        let mut all = all.into_iter();
        let of_workload =
            |workload: &Workload| WorkloadLifetimes(all.by_ref().take(workload.clients() as usize).collect());
        self.workloads.iter().map(of_workload).collect()
    }

    /// Checks the clients and the times of a step that starts clients or stops them gracefully.
    pub(crate) fn check_handover(&self, step: &TimelineStep, kind: FaultKind) -> Result<(), InvalidValue> {
        let fail = |key, message: String| Err(InvalidValue::at(&[key], message));
        let clients = self.selected(step.node.as_ref());
        if clients.is_empty() {
            let member = (1..).zip(self.clients()).find(|(_, client)| client.kind() == WorkloadKind::Group);
            let example = self.client_name(member.map_or(1, |(number, _)| number));
            return fail("fault", format!("'{kind}' needs a target: write node = \"{example}\""));
        }
        if clients.iter().any(|client| !self.client(*client).kind().stops_gracefully()) {
            let message = "only produce, consume, group and share clients stop gracefully: write 'client-kill'";
            return fail("node", message.into());
        }
        if step.is_deployment() {
            self.check_deployment(step, &clients)?;
        } else if step.changes_members() && step.every.is_some() {
            return fail(
                "every",
                "a client starts once and stops once: remove 'every', or write 'client-restart'".into(),
            );
        }
        Ok(())
    }

    /// Checks that the steps which start and stop clients fit together. Each has passed [`Self::check_handover`].
    pub(crate) fn check_member_changes(&self) -> Result<(), InvalidValue> {
        let all = self.member_changes();
        let numbers = ClientNumbers::of(self);
        for (index, step) in self.timeline.iter().enumerate() {
            if self.generated.is_some() || !step.changes_members() || self.strikes_service(step) {
                continue;
            }
            let at_step = |message| InvalidValue::at(&["node"], message).within(index).within("timeline");
            for change in Self::changes_of(step, &numbers) {
                self.check_member_change(&change, &all).map_err(at_step)?;
            }
        }
        Ok(())
    }

    fn check_deployment(&self, step: &TimelineStep, clients: &[i32]) -> Result<(), InvalidValue> {
        let fail = |key, message: String| Err(InvalidValue::at(&[key], message));
        if step.overlap.is_some() && step.delay.is_some() {
            let message =
                "write 'delay' if the old client stops first, or 'overlap' if the new one starts first, not both";
            return fail("overlap", message.into());
        }
        if step.overlap.is_some() && step.other.is_none() {
            let message = "'overlap' needs the new clients: raise 'clients' of the workload, and name them in 'other'";
            return fail("overlap", message.into());
        }
        if step.turn_time().0.is_zero() {
            return fail("overlap", "'overlap' is zero: write a time such as \"5s\"".into());
        }
        let successors = self.selected(step.other.as_ref()).len();
        if step.other.is_some() && successors != clients.len() {
            let old = counted(clients.len(), "client");
            let message = format!("'node' selects {old}, and 'other' {successors}: name one successor for each");
            return fail("other", message);
        }

        let turn = step.turn_time();
        if step.turn_interval() <= turn {
            return fail("every", format!("replacing one client takes {turn}: raise 'every' above that"));
        }
        if let Some(end) = self.planned_end(step).filter(|end| *end >= self.duration) {
            let message =
                format!("the deployment would end at {end}: raise the scenario's 'duration', or lower 'every'");
            return fail("fault", message);
        }
        Ok(())
    }

    fn check_member_change(&self, change: &MemberChange<'_>, all: &[MemberChange<'_>]) -> Result<(), String> {
        for client in change.stops.into_iter().chain(change.starts) {
            let name = || self.client_name(client);
            if !matches!(self.client(client).kind(), WorkloadKind::Group | WorkloadKind::Produce) {
                return Err(format!(
                    "gregor cannot add or remove {}, which is not of kind \"group\" or \"produce\": write \
                     'client-restart'",
                    name()
                ));
            }
            let starts: Vec<_> = all.iter().filter(|other| other.starts == Some(client)).collect();
            let stops: Vec<_> = all.iter().filter(|other| other.stops == Some(client)).collect();
            if starts.len() > 1 || stops.len() > 1 {
                return Err(format!("two steps start {}, or two stop it: name another client in one of them", name()));
            }
            let stop = stops.first().and_then(|stop| stop.planned_stop());
            let is_stopped_first = starts.first().zip(stop).is_some_and(|(start, stop)| stop <= start.earliest_start());
            if is_stopped_first || change.stops == change.starts {
                return Err(format!(
                    "{} does not run until a step starts it, but one stops it before: to stop it and start it \
                     again, write 'client-restart', or 'deploy' without 'other'",
                    name()
                ));
            }
        }

        let Some((old, new)) = change.stops.zip(change.starts) else { return Ok(()) };
        if self.client(old).kind() != self.client(new).kind() {
            let [old, new] = [old, new].map(|client| self.client_name(client));
            return Err(format!("{new} cannot replace {old}: name clients of the same kind in 'node' and 'other'"));
        }
        let [old_group, new_group] = [old, new].map(|client| self.client(client).group());
        if old_group == new_group || self.client(old).kind() == WorkloadKind::Produce {
            return Ok(());
        }
        Err(format!(
            "{} is in group {old_group}, but {} in {new_group}: write the same group.id in both workloads",
            self.client_name(old),
            self.client_name(new)
        ))
    }
}

fn is_reader(client: &Workload, group: &str, topic: &str) -> bool {
    client.kind().joins_group() && client.reads(topic) && client.group() == group
}

#[cfg(test)]
mod tests;
