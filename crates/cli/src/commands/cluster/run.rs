//! `gregor cluster run FILE`: runs a simulator scenario on real processes. Signals inject crashes and pauses, and a
//! proxy injects network faults. The workloads are the simulator's. Only the invariants that need nothing but the
//! client history are checked (`InvariantChecker::for_history`).
//!
//! These runs are not deterministic: they use real time and the operating system's scheduler.

use super::{
    find_unhealthy_partition,
    proxy::{CLIENTS, FaultProxy},
    start_quietly,
};
use crate::{
    local_cluster::{ClusterSize, LocalCluster},
    output::{CliError, OutputFormat, print_json},
};
use client::{
    PartitionName,
    admin::{Admin, PartitionDescription},
    cluster::{Cluster, ClusterOptions},
    consumer::{Consumer, ConsumerOptions},
};
use history::stats::HistoryStats;
use protocol::ids::{BrokerId, PartitionIndex};
use runtime::{observe, sync::Lock, task, time};
use sim::{
    event::{
        ClientEvent, TransactionEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    invariants::{InvariantChecker, RunEnd, Violation},
    operations::AdminOperation,
    scenario::{RecordRemoval, Scenario, TimelineStep},
    search::driver,
    workloads::{self, ClientHosts},
    world::{WorkloadClient, spec::GROUP_PROPERTIES},
};
use std::{
    any::Any,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

const TICK: Duration = Duration::from_millis(20);
/// The timeout for the cluster to recover, and for the clients to read all records. It allows for slow hosts.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the removal of the nodes' directory is retried.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The rank of the history's lock. No other lock is acquired while it is held.
const RANK: u8 = 220;

/// The faults that can be injected into real processes, by their names in scenario files.
const SUPPORTED_FAULTS: [&str; 12] = [
    "kill",
    "power-loss",
    "crash-loop",
    "restart",
    "pause",
    "partition",
    "flapping-link",
    "one-way-cut",
    "isolate",
    "client-cut",
    "clog",
    "slow-link",
];

/// The arguments of `gregor cluster run`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor cluster run isr/leader-power-loss\n  gregor cluster run my.toml\n\nThe \
         nodes use a temporary directory instead of --dir. It is removed at the end, unless the run \
         fails.\nDisk and clock faults are available only in the simulator: use gregor sim run.")]
pub struct ClusterRunArgs {
    /// Name of a built-in scenario, or path to a scenario file
    scenario: String,
    /// Client port of the first node; each further node adds 1000. Behind the proxy, a node listens 100 ports higher
    #[arg(long, default_value_t = 29092)]
    base_port: u16,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

/// Runs the workload clients as tasks of this process.
struct LocalClients {
    bootstrap: Vec<String>,
}

impl ClientHosts for LocalClients {
    fn bootstrap(&self) -> Vec<String> {
        self.bootstrap.clone()
    }

    fn run(&mut self, client: WorkloadClient) {
        drop(task::spawn("workload", client.start()));
    }
}

/// A fault that has been injected and has not ended yet.
struct ActiveFault {
    step: TimelineStep,
    nodes: Vec<i32>,
    ends_at: Option<Duration>,
}

struct ScenarioRunner {
    scenario: Scenario,
    cluster: LocalCluster,
    proxy: FaultProxy,
    admin: Admin,
    consumer: Consumer,
    started_at: time::Instant,
    active: Vec<ActiveFault>,
    prints_events: bool,
}

impl ClusterRunArgs {
    /// Runs the scenario on a new cluster in a temporary directory, and then kills the nodes.
    pub async fn run(self) -> Result<ExitCode, CliError> {
        let scenario = driver::load_scenario(&self.scenario).map_err(CliError::usage)?;
        check_faults_supported(&scenario)?;
        // A failed run leaves its directory for inspection.
        let folder = tempfile::TempDir::with_prefix("gregor-run-")?.keep();
        let controllers = (!scenario.cluster.combined).then_some(scenario.cluster.controllers);
        let size = ClusterSize { brokers: scenario.cluster.brokers, controllers };
        let group_properties = GROUP_PROPERTIES.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let properties = group_properties.into_iter().chain(scenario.cluster.properties.clone()).collect();
        let cluster = LocalCluster::create_behind_proxy(&folder, size, self.base_port, &properties).await?;
        let result = self.run_on(&cluster, scenario).await;
        for node in &cluster.nodes {
            cluster.resume(node.id);
            cluster.kill(node.id);
            while cluster.pid(node.id).is_some() {
                time::sleep(TICK).await;
            }
        }
        if result.as_ref().is_ok_and(|code| *code == ExitCode::SUCCESS) {
            remove(&folder).await?;
        } else {
            eprintln!("The logs and data of the nodes are kept in {}", folder.display());
        }
        result
    }

    async fn run_on(&self, cluster: &LocalCluster, scenario: Scenario) -> Result<ExitCode, CliError> {
        let proxy = FaultProxy::start(cluster).await?;
        start_quietly(cluster).await?;
        let events = record_client_events();
        let client = Cluster::new(ClusterOptions::new(cluster.bootstrap()));
        workloads::create_topics(client.clone(), &scenario).await;
        let mut runner = ScenarioRunner {
            scenario,
            cluster: cluster.clone(),
            proxy,
            admin: Admin::new(client.clone(), super::super::ADMIN_TIMEOUT),
            consumer: Consumer::new(client.clone(), ConsumerOptions::default()),
            started_at: time::now(),
            active: Vec::new(),
            prints_events: self.output == OutputFormat::Table,
        };
        runner.wait_healthy().await.map_err(CliError::new)?;
        runner.started_at = time::now();
        let unsettled = runner.run_phases(client).await.err();
        let (violation, history) = check_history(&events, runner.scenario.removal(), unsettled);
        let failed = violation.as_ref().map(ToString::to_string);
        match self.output {
            OutputFormat::Table => {
                println!("      {history}");
                match failed {
                    Some(message) => println!("FAIL {message}"),
                    None => println!("the client history satisfies all invariants"),
                }
            }
            OutputFormat::Json => print_json(&serde_json::json!({
                "scenario": self.scenario,
                "sent": history.sent,
                "acknowledged": history.acknowledged,
                "rejected": history.rejected,
                "unknown": history.unknown,
                "drained": history.drained,
                "failure": failed,
            }))?,
        }
        Ok(if violation.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }
}

/// Rejects a scenario that needs the users of the simulator, or a fault which only the simulator can inject.
fn check_faults_supported(scenario: &Scenario) -> Result<(), CliError> {
    if scenario.cluster.secured {
        return Err(CliError::usage("a secured scenario is not supported on real processes: use `gregor sim run`"));
    }
    let mut faults = scenario.timeline.iter().filter_map(|step| step.fault.as_deref());
    match faults.find(|fault| !SUPPORTED_FAULTS.contains(fault)) {
        Some(fault) => Err(CliError::usage(format!(
            "fault '{fault}' is not supported on real processes (supported: {}): use `gregor sim run`",
            SUPPORTED_FAULTS.join(", ")
        ))),
        None => Ok(()),
    }
}

/// Removes the directory. Retries for a while, because a killed process may still create one last file in it.
async fn remove(folder: &Path) -> Result<(), CliError> {
    let (Some(parent), Some(name)) = (folder.parent().map(PathBuf::from), folder.file_name()) else { return Ok(()) };
    let (disk, until) = (runtime::disk::Disk::real(parent)?, time::now() + REMOVE_TIMEOUT);
    loop {
        match disk.remove_directory(&name.to_string_lossy()) {
            Err(_) if time::now() < until => time::sleep(TICK).await,
            removed => return Ok(removed?),
        }
    }
}

/// An event of the client history.
enum HistoryEvent {
    Record(ClientEvent),
    Transaction(TransactionEvent),
}

type Events = Arc<Lock<Vec<(u64, HistoryEvent)>>>;

/// Starts recording the events of the clients in this process.
fn record_client_events() -> Events {
    let events = Events::new(Lock::new(RANK, Vec::new()));
    let recorded = events.clone();
    observe::subscribe_process(Box::new(move |envelope, event| {
        let event: &dyn Any = event;
        if let Some(event) = event.downcast_ref::<ClientEvent>() {
            recorded.lock().push((envelope.at, HistoryEvent::Record(event.clone())));
        } else if let Some(event) = event.downcast_ref::<TransactionEvent>() {
            recorded.lock().push((envelope.at, HistoryEvent::Transaction(event.clone())));
        }
    }));
    events
}

/// Checks the client history. Returns the first invariant violation, if any, and the history's statistics.
fn check_history(
    events: &Events,
    removal: RecordRemoval,
    unsettled: Option<String>,
) -> (Option<Violation>, HistoryStats) {
    let (mut checker, mut history) = (InvariantChecker::for_history(removal), HistoryStats::default());
    for (ordinal, (at, event)) in events.lock().iter().enumerate() {
        let event = match event {
            HistoryEvent::Record(event) => {
                history.count(event);
                AnyEvent::Client(event)
            }
            HistoryEvent::Transaction(event) => AnyEvent::Transaction(event),
        };
        checker.observe(&ObservedEvent { at: *at, ordinal: ordinal as u64, broker: BrokerId(-1), event });
    }
    checker.end(&RunEnd { drained: unsettled.is_none(), unsettled });
    (checker.violation, history)
}

impl ScenarioRunner {
    /// Runs the phases of the scenario: the fault timeline, recovery, and the final read of all records.
    async fn run_phases(&mut self, client: Cluster) -> Result<(), String> {
        let mut clients = LocalClients { bootstrap: self.cluster.bootstrap() };
        let running = workloads::start(&mut clients, &self.scenario);
        self.run_timeline().await?;
        running.stop_operators();
        self.print_event("HEAL", "everything");
        for active in std::mem::take(&mut self.active) {
            self.end_fault(&active).await?;
        }
        for node in self.cluster.nodes.clone() {
            self.start(node.id).await?;
        }
        self.wait_healthy().await?;
        let end = async {
            running.stop().await?;
            workloads::drain_with(client, &self.scenario).await
        };
        let drained = time::timeout(SETTLE_TIMEOUT, end).await;
        drained.map_err(|_| "the final drain timed out".to_owned())??;
        self.print_event("SETTLED", "");
        Ok(())
    }

    async fn run_timeline(&mut self) -> Result<(), String> {
        let ends_at = self.scenario.lasts.0;
        let mut steps: Vec<(TimelineStep, Option<Duration>)> =
            self.scenario.timeline.iter().map(|step| (step.clone(), step.at.map(|at| at.0))).collect();
        while self.started_at.elapsed() < ends_at {
            let (ended, active) = std::mem::take(&mut self.active)
                .into_iter()
                .partition::<Vec<_>, _>(|one| one.ends_at.is_some_and(|at| at <= self.started_at.elapsed()));
            self.active = active;
            for one in ended {
                self.end_fault(&one).await?;
            }
            for (step, next) in &mut steps {
                if next.is_none() && self.condition_holds(step).await {
                    *next = Some(self.started_at.elapsed() + step.after.unwrap_or_default().0);
                    step.when = None;
                }
                if next.is_some_and(|at| at <= self.started_at.elapsed()) {
                    *next = Some(step.every.map_or(Duration::MAX, |every| self.started_at.elapsed() + every.0));
                    self.execute_step(step).await?;
                }
            }
            time::sleep(TICK).await;
        }
        Ok(())
    }

    /// Returns whether a step's `when` condition holds, according to the state that the brokers report.
    async fn condition_holds(&self, step: &TimelineStep) -> bool {
        let Some(condition) =
            step.when.as_deref().and_then(|text| sim::scenario::when::StepCondition::parse(text).ok())
        else {
            return false;
        };
        let (topic, partition) = condition.partition();
        let Some(described) = self.partition(topic, partition).await else { return false };
        let end = match condition.wants_high_watermark() {
            true => self.high_watermark(topic, partition).await,
            false => 0,
        };
        condition.holds_for(end, described.leader_epoch.0, described.isr.len())
    }

    async fn high_watermark(&self, topic: &str, partition: PartitionIndex) -> i64 {
        let name = PartitionName::new(topic, partition);
        let result = self.consumer.end_offsets(std::slice::from_ref(&name), SETTLE_TIMEOUT).await;
        result.ok().and_then(|ends| ends.get(&name).copied()).map_or(0, |end| end.0)
    }

    async fn partition(&self, topic: &str, partition: PartitionIndex) -> Option<PartitionDescription> {
        let described = self.admin.describe_topics(&[topic.to_owned()]).await.ok()?.remove(topic)?.ok()?;
        described.partitions.into_iter().find(|one| one.partition == partition)
    }

    async fn execute_step(&mut self, step: &TimelineStep) -> Result<(), String> {
        if let Some(text) = &step.operation {
            self.print_event("OPERATOR", text);
            let (operation, bootstrap) = (AdminOperation::parse(text)?, self.cluster.bootstrap());
            task::spawn(
                "operation",
                async move { operation.execute(&Cluster::new(ClusterOptions::new(bootstrap))).await },
            );
            return Ok(());
        }
        if let Some(selector) = &step.restart {
            for id in self.resolve(selector).await {
                self.start(id).await?;
            }
            return Ok(());
        }
        let nodes = self.resolve(step.node.as_deref().unwrap_or("1")).await;
        let ends_at = step.lasts.map(|lasts| self.started_at.elapsed() + lasts.0);
        let mut step = step.clone();
        let other = self.resolve(step.other.as_deref().unwrap_or("")).await.first().copied();
        step.other = other.map(|id| id.to_string());
        let active = ActiveFault { step, nodes, ends_at };
        self.begin_fault(&active).await?;
        self.active.push(active);
        Ok(())
    }

    async fn begin_fault(&self, active: &ActiveFault) -> Result<(), String> {
        let kind = active.step.fault.as_deref().unwrap_or_default();
        for id in &active.nodes {
            // A real host cannot be powered off, so the process is killed instead.
            let note = if matches!(kind, "power-loss" | "crash-loop") { " (injected as a kill)" } else { "" };
            self.print_event("FAULT", &format!("{kind} {id}{note}"));
            match kind {
                "kill" | "power-loss" | "crash-loop" => drop(self.cluster.kill(*id)),
                "restart" => drop(self.cluster.stop(*id).await.map_err(|failure| failure.to_string())?),
                "pause" => drop(self.cluster.pause(*id)),
                "slow-link" => {
                    let delay = Duration::from_millis(active.step.strength.unwrap_or(200));
                    self.links(active, *id).into_iter().for_each(|(from, to)| self.proxy.slow(from, to, Some(delay)));
                }
                _ => self.links(active, *id).into_iter().for_each(|(from, to)| self.proxy.block(from, to)),
            }
        }
        Ok(())
    }

    async fn end_fault(&self, active: &ActiveFault) -> Result<(), String> {
        let kind = active.step.fault.as_deref().unwrap_or_default();
        self.print_event("END", kind);
        for id in &active.nodes {
            match kind {
                "kill" | "power-loss" | "crash-loop" | "restart" => self.start(*id).await?,
                "pause" => drop(self.cluster.resume(*id)),
                "slow-link" => {
                    self.links(active, *id).into_iter().for_each(|(from, to)| self.proxy.slow(from, to, None));
                }
                _ => self.links(active, *id).into_iter().for_each(|(from, to)| self.proxy.unblock(from, to)),
            }
        }
        Ok(())
    }

    /// Returns the directed links that a network fault on node `id` affects.
    fn links(&self, active: &ActiveFault, id: i32) -> Vec<(i32, i32)> {
        let both = |a, b| [(a, b), (b, a)];
        let nodes = self.cluster.nodes.iter().map(|node| node.id);
        let next = || self.cluster.nodes.iter().map(|node| node.id).find(|other| *other > id).unwrap_or(1);
        let other = active.step.other.as_deref().and_then(|id| id.parse().ok()).filter(|other| *other != id);
        let other = other.unwrap_or_else(next);
        match active.step.fault.as_deref() {
            Some("isolate") => {
                nodes.filter(|other| *other != id).chain([CLIENTS]).flat_map(|other| both(id, other)).collect()
            }
            Some("client-cut") => both(id, CLIENTS).into(),
            Some("partition" | "flapping-link") => both(id, other).into(),
            _ => vec![(id, other)],
        }
    }

    /// Starts a node that is down, or resumes it if it is paused.
    async fn start(&self, id: i32) -> Result<(), String> {
        self.cluster.resume(id);
        self.cluster.start(id).await.map_err(|failure| failure.to_string())
    }

    /// Returns the nodes that a scenario's node selector currently matches, which may be none.
    async fn resolve(&self, selector: &str) -> Vec<i32> {
        let all = || self.cluster.nodes.iter().map(|node| node.id);
        if let Ok(id) = selector.parse::<i32>() {
            return all().filter(|one| *one == id).collect();
        }
        match selector {
            "all" => all().collect(),
            "active controller" => self.cluster.active_controller().await.into_iter().collect(),
            "majority of controllers" => {
                let controllers: Vec<i32> = self.cluster.controllers().map(|node| node.id).collect();
                controllers[..controllers.len() / 2 + 1].to_vec()
            }
            _ => self.resolve_replica(selector).await.into_iter().collect(),
        }
    }

    /// Resolves the selectors `leader of TOPIC-PARTITION` and `replica N of TOPIC-PARTITION`.
    async fn resolve_replica(&self, selector: &str) -> Option<i32> {
        let (role, tp) = selector.split_once(" of ")?;
        let (topic, partition) = tp.rsplit_once('-')?;
        let described = self.partition(topic, PartitionIndex(partition.parse().ok()?)).await?;
        match role.strip_prefix("replica ") {
            Some(number) => described.replicas.get(number.parse::<usize>().ok()?.checked_sub(1)?).map(|id| id.0),
            None => described.leader.map(|id| id.0),
        }
    }

    async fn wait_healthy(&self) -> Result<(), String> {
        let deadline = time::now() + SETTLE_TIMEOUT;
        loop {
            let reason = match find_unhealthy_partition(&self.admin).await {
                Ok(None) => return Ok(()),
                Ok(Some(partition)) => format!("{partition} is offline or under-replicated"),
                Err(failure) => failure.to_string(),
            };
            if time::now() > deadline {
                return Err(reason);
            }
            time::sleep(Duration::from_millis(100)).await;
        }
    }

    fn print_event(&self, kind: &str, detail: &str) {
        if self.prints_events {
            let seconds = self.started_at.elapsed().as_secs();
            println!("{}", format!("{seconds:>4}s  {kind:<11} {detail}").trim_end());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::TopicId;
    use sim::event::{NamedPartition, RecordKey, RecordTag};

    fn violated_invariant(drained: &[u64], removal: RecordRemoval) -> Option<&'static str> {
        let orders = || NamedPartition::new(PartitionName::new("orders", PartitionIndex(0)), TopicId::ZERO);
        let tag = |operation| RecordTag { writer: 1, operation };
        let mut events = Vec::new();
        for operation in 0..3 {
            let offset = Some(protocol::ids::Offset(operation as i64));
            let keyed = (removal != RecordRemoval::None)
                .then_some(RecordKey { key: operation as u32 / 2, is_tombstone: false });
            events.push(ClientEvent::SendInvoked { to: orders(), tag: tag(operation), safe: true, keyed });
            events.push(ClientEvent::SendAcknowledged { to: orders(), tag: tag(operation), offset, safe: true });
        }
        for operation in drained {
            let offset = protocol::ids::Offset(*operation as i64);
            let reader = ClientEvent::DRAIN;
            events.push(ClientEvent::Polled { from: orders(), offset, tag: tag(*operation), reader });
        }
        let events = events.into_iter().zip(0..).map(|(event, at)| (at, HistoryEvent::Record(event))).collect();
        check_history(&Arc::new(Lock::new(RANK, events)), removal, None).0.map(|violation| violation.invariant)
    }

    #[test]
    fn history_check_detects_lost_and_reordered_records() {
        assert_eq!(violated_invariant(&[0, 1, 2], RecordRemoval::None), None);
        assert_eq!(violated_invariant(&[0, 1], RecordRemoval::None), Some("acked_records_are_durable"));
        assert_eq!(violated_invariant(&[0, 2, 1], RecordRemoval::None), Some("polls_in_order"));
    }

    #[test]
    fn history_check_requires_only_last_value_per_key_when_topic_is_compacted() {
        assert_eq!(violated_invariant(&[1, 2], RecordRemoval::Compaction), None);
        assert_eq!(violated_invariant(&[0, 2], RecordRemoval::Compaction), Some("compaction_keeps_latest_value"));
        assert_eq!(violated_invariant(&[0, 2], RecordRemoval::Deletion), None);
    }

    #[test]
    fn scenario_is_rejected_when_fault_needs_simulator() {
        let text = "title = \"t\"\nlasts = \"1s\"\ntimeline = [{ at = \"0s\", fault = \"bit-flip\" }]\n[[topic]]\nname = \"a\"\n";
        let error = check_faults_supported(&Scenario::parse(text).expect("the scenario is valid"))
            .expect_err("disk faults need the simulator");
        assert!(error.to_string().contains("'bit-flip' is not supported"), "{error}");
    }
}
