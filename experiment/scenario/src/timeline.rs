//! Pure. The steps of a timeline, and the check that each of them can happen.

mod amounts;

use crate::{
    AdminOperation, InjectedError, InvalidValue, NodeSelector, PropertyMap, Scenario, StepApi, TimeSpan,
    condition::{Condition, Measure},
    fault::{FaultKind, FaultSpec, Parameter, Prerequisite, TargetKind},
    is_default,
    quantity::Scalar,
    time_span::LONGEST,
};
use protocol::api::ApiKey;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The `delay` of a slow disk whose step has no parameter. It is the longest pause of Linux's `balance_dirty_pages`.
const DISK_DELAY_MS: u64 = 200;

/// How much longer the operations of a slow disk take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskDelays {
    /// For an append to a partition's log, in milliseconds.
    pub write_ms: u64,
    /// For a flush, in milliseconds.
    pub flush_ms: u64,
}

/// One step of the timeline: a fault, a restart or an admin operation, at a time or on a condition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TimelineStep {
    /// A name by which assertions and conditions refer to the step, such as `"crash"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// For a service with several `rounds`: the one that has this step. The default is 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round: Option<u32>,
    /// The time of the step, from the start of the timeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<TimeSpan>,
    /// The condition that triggers the step when it first holds, not before `at`: `high_watermark(orders-0) >= 400`,
    /// `isr(orders-0) <= 2`, `leader_epoch(orders-0) changes`, `transaction_records(PrepareCommit) changes`,
    /// `requests(EndTxn) >= 3`, `responses(JoinGroup) changes`. With the last two, a client fault without `node` hits
    /// the client that sent or received the latest such message. With a service they count only its messages about the input,
    /// and the step happens before the message arrives; `requests(Produce) has 7` waits for the output of the record
    /// `gr-000007`, and `exposed(inputs) >= 1` until the service has finished an input whose output a fault keeps back.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub when: Option<Condition>,
    /// The time between `when` first holding and the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<TimeSpan>,
    /// The interval at which the step repeats until the timeline ends. For `deploy`, it is the time from one client to
    /// the next, by default 10 s more than `delay` or `overlap`. The next one also waits until the previous one is done.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<TimeSpan>,
    /// The fault to inject.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::fault_names")]
    pub fault: Option<FaultKind>,
    /// The target of the fault: `2`, `[1, 2]`, `all`, `all brokers`, `all controllers`, `rack a`,
    /// `leader of orders-0`, `follower of orders-0`, `replica 2 of orders-0`, `active controller`,
    /// `majority of controllers`, `group coordinator`, `transaction coordinator`, `share coordinator of orders-0`,
    /// a client's name such as `producer 1` or `consumer 2`, a range such as `consumer 4 to 6`, `client 1`, or `service 1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Scalar>")]
    pub node: Option<NodeSelector>,
    /// The other end of a fault between two nodes, written like `node`. With several nodes at an end, the fault affects
    /// each pair. The default is the node with the next id. For `deploy`: the members that replace those of `node`, and do
    /// not run before.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Scalar>")]
    pub other: Option<NodeSelector>,
    /// How long the fault lasts. By default it lasts until the timeline ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<TimeSpan>,
    /// A condition that ends the fault early, written like `when`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub until: Option<Condition>,
    /// For `isolate`: which clients reach the isolated nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub clients: ClientSplit,
    /// For the faults of messages: their API, such as `Produce`, or a service's calls, such as `Webhook`, `Database` or
    /// `Database INSERT orders`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub api: Option<StepApi>,
    /// For a fault of a service's messages: the topic that they must concern. The default is any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// For `reject-request`: the name of the error. For Produce, the default is `NOT_ENOUGH_REPLICAS`. gregor makes true
    /// what the error says: `UNKNOWN_MEMBER_ID` removes the member, and `PRODUCER_FENCED` fences the producer. For a webhook,
    /// it is a status such as `"500"`. A call without an error has its connection cut.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub error: Option<InjectedError>,
    /// The delay of a link, of messages or of a slow disk's writes and flushes, or each node's downtime in a rolling
    /// restart, such as `"200ms"`. For `deploy`: the time from a client's SIGTERM until its successor starts, which also
    /// waits for its exit, and takes over its `group.instance.id`.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "amounts::read_delay")]
    #[schemars(with = "Option<String>")]
    pub delay: Option<TimeSpan>,
    /// For `deploy`, in the place of `delay`: the successor starts first, with a `group.instance.id` of its own, and the
    /// old member gets SIGTERM after this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overlap: Option<TimeSpan>,
    /// For `disk-slow`: the delay of flushes, if it differs from that of writes. Without `delay`, writes stay fast.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flush_delay: Option<TimeSpan>,
    // This field and the next four have the units that `Parameter` states.
    /// The share of packets that are lost, such as `"5%"`.
    #[serde(skip_serializing_if = "Option::is_none", with = "amounts::loss")]
    #[schemars(with = "Option<String>")]
    pub loss: Option<i64>,
    /// The share of disk operations that fail or are slow, such as `"2.5%"`. If `disk-slow` has no other key, that
    /// share of the flushes takes up to 3 s, some reads take 0.1 s, and writes stay fast.
    #[serde(skip_serializing_if = "Option::is_none", with = "amounts::rate")]
    #[schemars(with = "Option<String>")]
    pub rate: Option<i64>,
    /// The jump of a wall clock, such as `"-10m"`.
    #[serde(skip_serializing_if = "Option::is_none", with = "amounts::by")]
    #[schemars(with = "Option<String>")]
    pub by: Option<i64>,
    /// The rate error of a node's clocks, such as `"-2%"` or `"500ppm"`.
    #[serde(skip_serializing_if = "Option::is_none", with = "amounts::drift")]
    #[schemars(with = "Option<String>")]
    pub drift: Option<i64>,
    /// The bandwidth of a link, such as `"20KB/s"`.
    #[serde(skip_serializing_if = "Option::is_none", with = "amounts::bandwidth")]
    #[schemars(with = "Option<String>")]
    pub bandwidth: Option<i64>,
    /// The factor by which a node is slower, such as `50`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slowdown: Option<i64>,
    /// Any number, from which a fault derives the bit, the files or the client that it affects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pick: Option<i64>,
    /// For `client-rate`: the records per second that each of its producers sends, from 0. Where two steps overlap,
    /// the later one holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_per_s: Option<u32>,
    /// An admin operation: `create topic orders` with the settings of its `[[topic]]`, `delete topic orders`,
    /// `elect orders-0`, `elect orders-0 uncleanly`, `reassign orders-0 to 1,2,4`,
    /// `cancel orders-0`, `move orders-0 on 2`,
    /// `grow orders to 5`, `throttle orders to 2000`, `unthrottle orders`,
    /// `set orders min.insync.replicas=2`, `set broker 2 log.roll.ms=5000`, `set all brokers log.roll.ms=5000`,
    /// `set group readers consumer.session.timeout.ms=50000`, `unset orders retention.ms`,
    /// `reset share group workers orders-0 to 40`, `delete share group workers`,
    /// `delete share group workers offsets of orders`,
    /// `delete orders-0 to 40`, `unregister 3` or `finalize transaction.version=2`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub operation: Option<AdminOperation>,
    /// The nodes to start again, if they are down, written like `node`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Scalar>")]
    pub restart: Option<NodeSelector>,
    /// For the faults `restart` and `rolling-restart`, and with the key `restart`: the server properties that each of
    /// the nodes has from its next start on, such as `{ replica.lag.time.max.ms = 10000 }`. It keeps its other ones.
    #[serde(skip_serializing_if = "is_default")]
    pub properties: PropertyMap,
    /// Whether the run passes if this step does not happen, for example because its condition never holds.
    #[serde(skip_serializing_if = "is_default")]
    pub optional: bool,
}

/// The clients that reach an isolated node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ClientSplit {
    /// All clients reach all nodes.
    #[default]
    All,
    /// Every second client reaches only the isolated nodes, and the others reach only the rest.
    Half,
}

/// Returns a delay in the unit of [`Parameter::Delay`].
fn delay_amount(delay: TimeSpan) -> i64 {
    i64::try_from(delay.0.as_millis()).unwrap_or(i64::MAX)
}

impl TimelineStep {
    /// Returns the target, the parameter and the other rules of the step's fault.
    pub fn fault_spec(&self) -> Option<&'static FaultSpec> {
        self.fault.map(FaultKind::spec)
    }

    /// Returns whether the step changes the system under test, instead of breaking a part of it. A sweep keeps such a
    /// step: without it, for example, all versions of an application would run together.
    pub fn changes_system(&self) -> bool {
        self.changes_members() || self.changes_rate() || self.changed_topic().is_some() || !self.properties.is_empty()
    }

    /// Returns the round that has the step, from 1.
    pub fn round(&self) -> u32 {
        self.round.unwrap_or(1)
    }

    /// Returns the end of the step's first fault, if it has a duration and starts as early as it can.
    pub fn first_end(&self) -> Option<TimeSpan> {
        Some(TimeSpan(self.at.unwrap_or_default().0 + self.after.unwrap_or_default().0 + self.duration?.0))
    }

    /// Returns the key of [`Self::api`], unless that names calls.
    pub fn api_key(&self) -> Option<ApiKey> {
        match self.api.as_ref()? {
            StepApi::Kafka(key) => Some(*key),
            StepApi::Call(_) => None,
        }
    }

    /// Returns the step's conditions, each with its key: `when` or `until`.
    pub fn conditions(&self) -> impl Iterator<Item = (&'static str, &Condition)> {
        let both = [("when", &self.when), ("until", &self.until)];
        both.into_iter().filter_map(|(key, condition)| Some((key, condition.as_ref()?)))
    }

    /// Returns what the step's conditions test.
    pub(crate) fn measures(&self) -> impl Iterator<Item = &Measure> {
        self.conditions().flat_map(|(_, condition)| condition.measures())
    }

    /// Returns the value of the fault's parameter, or its default, in the unit that [`Parameter`] states.
    pub fn amount(&self) -> Option<i64> {
        let (parameter, default) = self.fault_spec()?.parameter?;
        Some(self.parameter(parameter).unwrap_or(default))
    }

    /// Returns the delays of a slow disk. They are `None` if it has only a `rate`, and so random ones.
    pub fn disk_delays(&self) -> Option<DiskDelays> {
        if !self.slows_disk() {
            return None;
        }
        let write_ms = self.delay.map(|delay| delay.0.as_millis() as u64);
        let flush_ms = self.flush_delay.map(|delay| delay.0.as_millis() as u64);
        match flush_ms.or(write_ms) {
            Some(flush_ms) => Some(DiskDelays { write_ms: write_ms.unwrap_or(0), flush_ms }),
            None if self.rate.is_some() => None,
            None => Some(DiskDelays { write_ms: DISK_DELAY_MS, flush_ms: DISK_DELAY_MS }),
        }
    }

    fn waits_for_coverage_point(&self) -> bool {
        self.when.as_ref().is_some_and(|condition| condition.measure().point().is_some())
    }

    fn slows_disk(&self) -> bool {
        self.fault == Some(FaultKind::DiskSlow)
    }

    /// Sets the fault's parameter, if it has one, and clears those that it lacks. `None` selects the default.
    pub fn set_amount(&mut self, amount: Option<i64>) {
        let own = self.fault_spec().and_then(|spec| spec.parameter).map(|(parameter, _)| parameter);
        let number = |parameter| amount.filter(|_| own == Some(parameter));
        if !self.slows_disk() {
            self.delay = number(Parameter::Delay).map(|millis| TimeSpan::millis(millis.unsigned_abs()));
        }
        self.loss = number(Parameter::Loss);
        self.rate = number(Parameter::Rate);
        self.by = number(Parameter::By);
        self.drift = number(Parameter::Drift);
        self.bandwidth = number(Parameter::Bandwidth);
        self.slowdown = number(Parameter::Slowdown);
        self.pick = number(Parameter::Pick);
    }

    fn parameter(&self, parameter: Parameter) -> Option<i64> {
        match parameter {
            Parameter::Delay => self.delay.map(delay_amount),
            Parameter::Loss => self.loss,
            Parameter::Rate => self.rate,
            Parameter::By => self.by,
            Parameter::Drift => self.drift,
            Parameter::Bandwidth => self.bandwidth,
            Parameter::Slowdown => self.slowdown,
            Parameter::Pick => self.pick,
        }
    }

    /// Checks the rules that need no other part of the scenario.
    fn check_syntax(&self) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        let actions = [self.fault.is_some(), self.restart.is_some(), self.operation.is_some()];
        if actions.into_iter().filter(|is_set| *is_set).count() != 1 {
            return fail("fault", "a timeline step needs exactly one of 'fault', 'restart' and 'operation'");
        }
        if self.at.is_none() && self.when.is_none() {
            return fail("at", "a timeline step needs 'at' or 'when'");
        }
        if self.after.is_some() && self.when.is_none() {
            return fail("after", "'after' needs 'when': write 'at' for a fixed time");
        }
        if self.every.is_some_and(|every| every.0.is_zero()) {
            return fail("every", "'every' is zero: write an interval such as \"10s\"");
        }
        let times = [
            ("at", self.at),
            ("after", self.after),
            ("every", self.every),
            ("duration", self.duration),
            ("overlap", self.overlap),
        ];
        if let Some((key, _)) = times.into_iter().find(|(_, time)| time.is_some_and(|time| time.0 > LONGEST)) {
            return fail(key, "a time must be at most 24h");
        }
        let own = self.fault_spec().and_then(|spec| spec.parameter).map(|(parameter, _)| parameter);
        for parameter in Parameter::ALL {
            let Some(amount) = self.parameter(parameter) else { continue };
            let key = parameter.key();
            if own != Some(parameter) && !(parameter == Parameter::Delay && self.slows_disk()) {
                let instead = own.map_or("remove it".to_owned(), |own| format!("write '{}'", own.key()));
                return fail(key, &format!("'{key}' has no effect on this step: {instead}"));
            }
            parameter.check(amount).map_err(|message| InvalidValue::at(&[key], message))?;
        }
        if let Some(delay) = self.flush_delay {
            Parameter::Delay
                .check(delay_amount(delay))
                .map_err(|message| InvalidValue::at(&["flush_delay"], message))?;
        }
        let needs_api = self.fault_spec().is_some_and(|spec| spec.target == TargetKind::Messages);
        match &self.api {
            None if needs_api => fail("fault", "this fault affects the messages of one API: write api = \"Produce\""),
            Some(_) if !needs_api => fail("api", "'api' has no effect on this step: remove it"),
            _ => Ok(()),
        }
    }

    /// Rejects keys that the step would ignore.
    fn check_unused_keys(&self) -> Result<(), InvalidValue> {
        let spec = self.fault_spec();
        let has_duration = spec.is_some_and(|spec| spec.has_duration);
        if self.is_deployment() && self.duration.is_some() {
            let message = "'deploy' lasts until all its clients are done: write 'delay' for the downtime of each";
            return Err(InvalidValue::at(&["duration"], message));
        }
        let has_other = self.is_deployment() || spec.is_some_and(|spec| spec.target == TargetKind::Link);
        let unused = [
            ("node", self.node.is_some() && spec.is_none_or(|spec| spec.target == TargetKind::Cluster)),
            ("other", self.other.is_some() && !has_other),
            ("overlap", self.overlap.is_some() && !self.is_deployment()),
            ("duration", self.duration.is_some() && !has_duration),
            ("flush_delay", self.flush_delay.is_some() && !self.slows_disk()),
            ("until", self.until.is_some() && !has_duration),
            ("clients", self.clients == ClientSplit::Half && self.fault != Some(FaultKind::Isolate)),
        ];
        match unused.into_iter().find(|(_, is_unused)| *is_unused) {
            Some((key, _)) => Err(InvalidValue::at(&[key], format!("'{key}' has no effect on this step: remove it"))),
            None => Ok(()),
        }
    }
}

impl fmt::Display for TimelineStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.fault, &self.operation, &self.restart) {
            (Some(fault), ..) => match &self.node {
                Some(node) => write!(f, "{fault} of {node}"),
                None => f.write_str(fault.name()),
            },
            (_, Some(operation), _) => write!(f, "{operation}"),
            (_, _, Some(nodes)) => write!(f, "restart of {nodes}"),
            (None, None, None) => f.write_str("an empty step"),
        }
    }
}

impl Scenario {
    /// Checks a step. A generated step may have a target or a time that never comes: a run then skips it.
    pub(crate) fn check_step(&self, step: &TimelineStep) -> Result<(), InvalidValue> {
        step.check_syntax()?;
        self.check_step_of_service(step)?;
        self.check_rate_change(step)?;
        let is_scripted = self.generated.is_none();
        let at = |key| move |message: String| InvalidValue::at(&[key], message);
        self.check_topic_step(step).map_err(at("operation"))?;
        self.check_restart_properties(step)?;
        for (key, condition) in step.conditions().filter(|_| is_scripted) {
            self.check_condition(condition).map_err(at(key))?;
        }
        for (key, selector) in [("node", &step.node), ("other", &step.other), ("restart", &step.restart)] {
            let Some(selector) = selector else { continue };
            let is_target = key == "node" || step.is_deployment();
            let target = step.fault_spec().filter(|_| is_target).map_or(TargetKind::Node, |spec| spec.target);
            let takes_client = matches!(target, TargetKind::Client | TargetKind::Messages);
            if selector.is_client() && step.fault_spec().is_some_and(|spec| spec.target == TargetKind::Link) {
                let message = "gregor cannot impair the links of a single client: write 'client-cut' for all clients of \
                               a broker, or 'client-pause' or 'hold-requests' for this one";
                return Err(at(key)(message.into()));
            }
            if selector.is_client() && matches!(step.fault, Some(FaultKind::ClockJump | FaultKind::ClockSkew)) {
                return Err(at(key)("gregor cannot give a client a wrong clock: write a node".into()));
            }
            if selector.is_client() && !takes_client {
                return Err(at(key)("this step cannot target a client: write 'client-kill' or 'client-pause'".into()));
            }
            if is_scripted {
                self.check_target(selector, target).map_err(at(key))?;
            }
        }
        if is_scripted && let Some(operation) = &step.operation {
            self.check_operation(operation).map_err(at("operation"))?;
        }
        if is_scripted { step.check_unused_keys().and_then(|()| self.check_can_happen(step)) } else { Ok(()) }
    }

    fn check_target(&self, selector: &NodeSelector, target: TargetKind) -> Result<(), String> {
        let nodes = self.check_selector(selector)?;
        let voters = self.cluster.initial_voters();
        let selects_any = |is_valid: &dyn Fn(&i32) -> bool| nodes.as_ref().is_none_or(|ids| ids.iter().any(is_valid));
        match target {
            TargetKind::Client if !selector.is_client() => {
                Err(format!("this fault targets a client: write node = \"{}\"", self.client_name(1)))
            }
            TargetKind::Broker if !selects_any(&|id| *id <= self.cluster.brokers) => {
                Err("this fault targets a broker, but the selector matches only controllers".into())
            }
            TargetKind::Controller if !selects_any(&|id| voters.contains(id)) => {
                Err("this fault targets a controller: write node = \"active controller\"".into())
            }
            _ => Ok(()),
        }
    }

    /// Rejects a step that the length of the timeline or the shape of the cluster rules out.
    fn check_can_happen(&self, step: &TimelineStep) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        if let Some(at) = step.at.filter(|at| *at >= self.duration) {
            return fail("at", &format!("{at} is not before the end of the timeline: raise 'duration' above {at}"));
        }
        if step.duration.is_some_and(|duration| duration.0.is_zero()) {
            return fail("duration", "the fault would end at once: write a duration such as \"10s\"");
        }
        if let Some(end) = step.first_end().filter(|end| *end > self.duration && step.until.is_none()) {
            let message = format!("the fault would end at {end}, after the timeline: raise the scenario's 'duration'");
            return fail("duration", &format!("{message}, or shorten the fault"));
        }
        let Some(kind) = step.fault else { return Ok(()) };
        let spec = kind.spec();
        let nodes = self.cluster.nodes().len();
        let selected = step.node.as_ref().and_then(|selector| self.check_selector(selector).ok());
        let selects_all = selected.flatten().is_some_and(|ids| ids.len() == nodes);
        match kind {
            FaultKind::RollingRestart => Ok(()),
            _ if self.strikes_service(step) => Ok(()),
            _ if kind.hands_over() => self.check_handover(step, kind),
            _ if step.node.is_none() && step.waits_for_coverage_point() => Ok(()),
            _ if step.node.is_none() && !matches!(spec.target, TargetKind::Client | TargetKind::Cluster) => {
                let topic = &self.topics[0].name;
                fail("fault", &format!("'{kind}' needs a target: write node = \"leader of {topic}-0\""))
            }
            _ if spec.target == TargetKind::Client && self.workloads.is_empty() => {
                fail("fault", "this fault needs a client: add a [[workload]]")
            }
            _ if spec.target == TargetKind::Link && (nodes == 1 || step.other.is_some() && step.other == step.node) => {
                fail("other", "this fault needs two different nodes")
            }
            // A service may create a tiered topic of its own.
            FaultKind::StoreOutage | FaultKind::StoreFull | FaultKind::StoreFlaky
                if !self.has_tiered_topic() && self.service().is_none() =>
            {
                fail("fault", "this fault needs a tiered topic: give one the property \"remote.storage.enable\" = true")
            }
            FaultKind::Isolate if nodes == 1 || selects_all => {
                fail("node", "no node would be on the other side: write 'client-cut' to cut the clients off")
            }
            _ if spec.prerequisite == Some(Prerequisite::DedicatedControllers) && self.cluster.combined => {
                fail("fault", "this fault needs dedicated controllers: write combined = false in [cluster]")
            }
            _ if spec.prerequisite == Some(Prerequisite::SeveralDirectories) && self.cluster.log_directories < 2 => {
                fail("fault", "this fault needs several log directories: write log_directories = 2 in [cluster]")
            }
            _ => Ok(()),
        }
    }
}
