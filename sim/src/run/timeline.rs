//! Executes the steps of a timeline in the simulated cluster, when its schedule says so.

use super::{Runner, disk_space::DiskSpaceMonitor};
use crate::{
    clock,
    event::ClusterEvent,
    time::SimTime,
    workloads,
    world::{
        CoverageHit, SkipReason,
        faults::{self, EndResult, Fault, FaultTarget},
        witness::{self, Witness},
    },
};
use runtime::{
    observe,
    simulation::{now_ns, sleep_until_ns},
    sync::oneshot,
};
use scenario::{
    AdminOperation, Defaults, StepAction, StepFault, TimelineStep,
    condition::{Condition, Host, Measure},
    fault::{FaultKind, TargetKind},
    rolling_restart::RollingRestart,
    schedule::{ActiveFault, OmissionKind, PlayedFault},
};

/// A fault in progress.
pub(super) struct BegunFault {
    pub id: u32,
    pub kind: FaultKind,
    pub fault: Fault,
    pub witness: Option<Witness>,
}

impl PlayedFault for BegunFault {
    fn roll(&mut self) -> Option<&mut RollingRestart> {
        self.fault.roll.as_mut()
    }
}

/// An admin operation that has been sent.
pub(super) struct SentOperation {
    pub step: usize,
    pub operation: AdminOperation,
    pub at: SimTime,
    pub result: oneshot::Receiver<Result<(), String>>,
}

/// Why a step has not acted on one of its targets.
struct Omission {
    kind: OmissionKind,
    reason: String,
}

impl From<String> for Omission {
    fn from(reason: String) -> Self {
        Self { kind: OmissionKind::Skipped, reason }
    }
}

impl From<SkipReason> for Omission {
    fn from(reason: SkipReason) -> Self {
        let kind = match reason {
            SkipReason::OverBudget => OmissionKind::Withheld,
            SkipReason::Impossible(_) => OmissionKind::Skipped,
        };
        Self { kind, reason: reason.to_string() }
    }
}

impl Runner {
    /// Executes the timeline, or one round of it, until it ends or an invariant is violated.
    pub(super) async fn run_timeline(&mut self) {
        let violated = self.cluster.violated();
        let ended = self.cluster.exited();
        let changed = self.cluster.changed();
        let service = self.harness.clone();
        let of_service = service.as_ref().map(|service| service.changed()).unwrap_or_default();
        let mut disk_space = DiskSpaceMonitor::new(self.scenario.cluster.disk_size);
        loop {
            let now = now_ns();
            self.cluster.reap_exited();
            disk_space.measure(&mut self.cluster, now);
            let due = self.schedule.take_ended(now, &|measure| self.cluster.measure(measure));
            self.end_faults(due);
            for number in self.schedule.armed_steps(now) {
                while let Some(action) = self.take_due(number, now) {
                    if let Err(Omission { kind, reason }) = self.execute_step(number, &action) {
                        self.schedule.omit_as(number, kind, now, &reason);
                    }
                }
            }
            self.cluster.report_steps(&self.schedule.take_step_events());
            if self.has_violation() {
                return;
            }
            if self.schedule.is_over(now, service.as_ref().map(|service| service.progress())) {
                self.schedule.finish(now, "the timeline");
                self.disk_usage = disk_space.enlarge_disks(&mut self.cluster);
                return;
            }
            let next = self.schedule.next_wakeup(now).min(disk_space.next_wakeup(now));
            let waits_for_change = self.schedule.waits_for_change(now);
            // A step must not affect the run before its time, so that shrinking can remove it and keep the past.
            let apis = self.schedule.polled(now).flat_map(Condition::measures).filter_map(Measure::api);
            self.cluster.shared().borrow_mut().awaited_apis = apis.collect();
            let awaits_point = self.schedule.polled(now).flat_map(Condition::measures).any(|it| it.point().is_some());
            self.cluster.shared().borrow_mut().coverage.is_awaited = awaits_point;
            runtime::select! {
                () = violated.notified() => {}
                () = ended.notified() => {}
                () = changed.notified(), if waits_for_change => {}
                () = of_service.notified() => {}
                () = sleep_until_ns(next) => {}
            }
        }
    }

    fn take_due(&mut self, number: usize, now: u64) -> Option<StepAction> {
        self.schedule.take_due(number, now, &|measure| self.cluster.measure(measure))
    }

    /// Records the operations that the cluster has rejected or not answered.
    pub(super) fn omit_failed_operations(&mut self) {
        for SentOperation { step, at, mut result, .. } in self.operations.drain(..) {
            if let Err(reason) = result.try_recv().unwrap_or_else(|_| Err("it got no response".into())) {
                self.schedule.omit(step, at.as_nanos(), &reason);
            }
        }
    }

    /// Executes a step on as many of its nodes as possible, and says why it did not happen on one of them.
    fn execute_step(&mut self, number: usize, action: &StepAction) -> Result<(), Omission> {
        match action {
            StepAction::Fault(fault) => return self.inject(number, fault),
            StepAction::ServiceFault(fault) => {
                let begun = faults::service::begin(&self.cluster, number)?;
                self.activate(number, fault.kind, begun);
            }
            StepAction::Operation(operation) => {
                let operation = self.cluster.resolve_boundaries(operation)?;
                self.former_replicas.extend(witness::brokers_with_replicas(&self.cluster));
                let result = workloads::operate(&mut self.cluster, operation.clone());
                self.operations.push(SentOperation { step: number, operation, at: clock::now(), result });
                self.note_action(number, &[]);
            }
            StepAction::Restart(selector) => {
                let down = self.cluster.down();
                let mut nodes = self.cluster.resolve(selector)?;
                nodes.retain(|id| down.contains(id) && !self.cluster.is_lost(*id));
                nodes.first().ok_or(SkipReason::Impossible("none of its nodes is down"))?;
                for id in &nodes {
                    self.cluster.reconfigure(*id, &self.scenario.timeline[number].properties);
                    self.cluster.start(*id);
                }
                self.note_action(number, &nodes);
            }
        }
        Ok(())
    }

    /// Notes that a step has acted on these hosts, for the assertions and the conditions that name it.
    fn note_action(&mut self, number: usize, targets: &[i32]) {
        let host = |id: &i32| match self.cluster.is_client(*id) {
            true => Host::Client(self.cluster.names.name(*id)),
            false => Host::Node(*id),
        };
        let hosts = targets.iter().map(host).collect();
        self.schedule.note_action(number, now_ns(), hosts);
    }

    /// Returns the hit of a coverage point that has made a step due now.
    fn triggering_hit(&self, step: &TimelineStep) -> Option<CoverageHit> {
        let point = step.when.as_ref()?.measure().point()?;
        let triggered_at = clock::now().saturating_sub(step.after.unwrap_or_default().0);
        self.cluster.shared().borrow().coverage.latest(point, triggered_at)
    }

    /// Returns the hosts that a fault strikes. Without `node`, that is the one which has made its condition hold.
    fn targets(&self, step: &TimelineStep, fault: &StepFault) -> Result<Vec<i32>, String> {
        if let Some(when) = step.when.as_ref().filter(|_| step.node.is_none()) {
            if fault.kind.target() == TargetKind::Client {
                if let Some(client) = self.cluster.messages(when.measure()).client {
                    return Ok(vec![client.0]);
                }
            } else if let Some(hit) = self.triggering_hit(step) {
                return fault.eligible(&self.scenario.cluster, vec![hit.node]);
            }
        }

        let selected = self.cluster.resolve(&fault.node)?;
        if self.scenario.generated.is_some() { Ok(selected) } else { fault.eligible(&self.scenario.cluster, selected) }
    }

    fn inject(&mut self, number: usize, fault: &StepFault) -> Result<(), Omission> {
        let step = &self.scenario.timeline[number];
        let is_scripted = self.scenario.generated.is_none();
        let is_of_client = fault.kind.target() == TargetKind::Client;
        let mut nodes = self.targets(step, fault)?;
        let others: Vec<Option<i32>> = match fault.other.as_ref().map(|it| self.cluster.resolve(it)).transpose() {
            Err(reason) if is_scripted => return Err(reason.into()),
            Ok(Some(ids)) => ids.into_iter().map(Some).collect(),
            _ => vec![None],
        };
        let injector = faults::injector(fault.kind).expect("only the faults of a service have no injector");
        let amount = fault.amount.unwrap_or_default();
        let clients = step.clients;
        let api = step.api_key();
        let disk_delays = step.disk_delays();
        let overlaps = fault.overlaps;
        let struck = nodes.clone();
        let properties = step.properties.clone();
        let mut result = Ok(());
        while !nodes.is_empty() {
            let node = nodes.remove(0);
            // Two sets may overlap, as in `node = 1, other = "all"`.
            for other in others.iter().copied().filter(|other| others.len() == 1 || *other != Some(node)) {
                let target = FaultTarget {
                    node,
                    remaining_nodes: &mut nodes,
                    other,
                    amount,
                    disk_delays,
                    clients,
                    api,
                    overlaps,
                    properties: &properties,
                };
                let began = match is_scripted && other == Some(node) {
                    true => Err(SkipReason::Impossible("'node' and 'other' select the same node")),
                    false => (injector.begin)(&mut self.cluster, target).map(|begun| {
                        self.note_action(number, &struck);
                        self.activate(number, fault.kind, begun);
                    }),
                };
                let name = match self.cluster.is_client(node) {
                    true => format!("on {}, ", self.cluster.names.name(node)),
                    false if is_of_client => String::new(),
                    false => format!("on node {node}, "),
                };
                let with_name =
                    |reason: SkipReason| Omission { reason: format!("{name}{reason}"), ..Omission::from(reason) };
                result = result.and(began.map_err(with_name));
            }
        }
        result
    }

    /// Reports a fault that has begun, and schedules its end.
    fn activate(&mut self, number: usize, kind: FaultKind, fault: Fault) {
        let what = match self.triggering_hit(&self.schedule.steps()[number]) {
            Some(hit) => format!("{}, at '{}'", fault.text.begin, hit.point),
            None => fault.text.begin.clone(),
        };
        if let Some(service) = &self.cluster.external {
            let role = self.scenario.timeline[number].node.as_ref().filter(|node| node.names_role());
            service.note_fault(&role.map_or(what.clone(), |role| format!("{what} ({role})")));
        }
        let id = self.cluster.next_fault_id();
        let impairs = fault.impairs.clone();
        observe::emit(|| ClusterEvent::FaultBegan { id, kind, what, impairs });
        let witness = self.witness(kind, &fault);
        self.schedule
            .activate(number, BegunFault { id, kind, fault, witness }, now_ns(), &|it| self.cluster.measure(it));
    }

    /// Starts to watch a fault that a user has written. A random one may miss, gregor's own tests prove theirs with mutants
    /// and snapshots, and the harness of a service knows which of its faults have fired.
    fn witness(&self, kind: FaultKind, fault: &Fault) -> Option<Witness> {
        let scenario = &self.scenario;
        if scenario.generated.is_some() || scenario.cluster.defaults == Defaults::Short || self.harness.is_some() {
            return None;
        }
        let mut relevant = self.former_replicas.clone();
        relevant.extend(scenario.workloads.iter().flat_map(|workload| &workload.settings().bootstrap));
        Some(Witness::begin(&self.cluster, kind, &fault.impairs, &relevant))
    }

    /// Ends all faults that can end now, and returns the kind of one that cannot.
    pub(super) fn end_all_faults(&mut self) -> Option<FaultKind> {
        let all = self.schedule.take_all();
        self.end_faults(all);
        self.schedule.active().next().map(|begun| begun.kind)
    }

    fn end_faults(&mut self, due: Vec<ActiveFault<BegunFault>>) {
        let mut ended = Vec::new();
        for mut active in due {
            match active.fault.fault.end(&mut self.cluster) {
                EndResult::Pending => {
                    self.schedule.retry(active, now_ns());
                    continue;
                }
                EndResult::Done => {}
                EndResult::Incomplete(reason) => {
                    let Omission { kind, reason } = Omission::from(reason);
                    self.schedule.omit_as(active.step, kind, now_ns(), &reason);
                    if active.fault.kind == FaultKind::RemoveVoter {
                        self.unremoved_voter = active.fault.fault.impairs.hosts().pop();
                    }
                }
            }
            let what = active.fault.fault.text.end.take();
            observe::emit(|| ClusterEvent::FaultEnded { id: active.fault.id, kind: active.fault.kind, what });
            if let Some(service) = &self.cluster.external {
                service.allow_time();
            }
            if let Some(witness) = &active.fault.witness {
                let reason = witness.idle_reason(&self.cluster);
                let of_step = self.witnessed.entry(active.step).or_insert(reason);
                *of_step = of_step.and(reason);
            }
            ended.push(active.step);
        }
        for step in ended {
            self.schedule.note_end(step, now_ns());
        }
    }
}
