//! Pure. The steps of each standard failure, and their lengths. All times are in seconds.

use super::Failure;
use crate::plan::FIRST_WITH_ELR;
use metadata::config::broker_keys;
use protocol::api;
use scenario::{
    ClusterSpec, NodeSelector, Scenario, StepApi, TimeSpan, TimelineStep, condition::PartitionValue, fault::FaultKind,
};
use std::time::Duration;

/// The seconds of normal operation before the first fault, between two faults, and after the last.
const STEADY: u64 = 5;
/// The seconds by which a fault outlasts the timeouts, for an election and the clients' retries.
const MARGIN: u64 = 10;
/// The most seconds that a fault lasts. Some clients set their request timeout to weeks.
const FAULT_MAX: u64 = 300;
/// The milliseconds that a slow disk takes for a write. No default timeout ends so soon, so nothing fails over.
const SLOW_WRITE_MS: u64 = 500;

/// The nodes that a failure strikes.
#[derive(Clone, Debug)]
pub(crate) struct Victims {
    /// Their ids in the scenario. A failure of a leader must strike that of partition 0.
    pub nodes: Vec<i32>,
    /// The subject of the scenario's title, such as `A leader` or `Zone a`.
    pub description: String,
}

/// How many seconds the faults last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FaultLengths {
    /// The length of a fault that closes the node's connections, so that only the controllers need a timeout.
    pub short: u64,
    /// The length of a silent fault, for which leaders and clients also wait until their timeouts.
    pub long: u64,
    /// The time until a leader has removed a lagging follower from the ISR, and has written without it.
    pub lag: u64,
}

impl FaultLengths {
    /// Returns the lengths that outlast the timeouts of a scenario's nodes and clients.
    pub fn of(base: &Scenario) -> Self {
        let cluster = &base.cluster;
        let lag_max = cluster.longest(broker_keys::REPLICA_LAG_TIME_MAX_MS.in_millis()).div_ceil(1000);
        let mut longest_wait = lag_max;
        for workload in &base.workloads {
            let options = workload.options(cluster.defaults);
            let timeout = match workload.kind().produces() {
                true => options.producer().request_timeout,
                false => options.consumer().request_timeout,
            };
            longest_wait = longest_wait.max(timeout.as_secs());
        }

        let round = |length: u64| length.next_multiple_of(5).min(FAULT_MAX);
        let short = failover_seconds(cluster) + MARGIN;
        Self {
            short: round(short),
            long: round(short + longest_wait),
            // The leader looks for lagging followers at intervals of half the limit.
            lag: lag_max + lag_max.div_ceil(2) + STEADY,
        }
    }

    /// Returns the lengths that suit both.
    #[must_use]
    pub fn longest(self, other: Self) -> Self {
        Self { short: self.short.max(other.short), long: self.long.max(other.long), lag: self.lag.max(other.lag) }
    }
}

/// Returns the seconds within which the controllers fence a broker that has failed, also if it was their leader.
pub(crate) fn failover_seconds(cluster: &ClusterSpec) -> u64 {
    let timeouts = [broker_keys::BROKER_SESSION_TIMEOUT_MS, broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS];
    timeouts.into_iter().map(|key| cluster.longest(key.in_millis())).sum::<u64>().div_ceil(1000)
}

impl Failure {
    /// Adds the failure to a base.
    ///
    /// # Errors
    /// Says in a few words what keeps it from applying, such as `one replica`.
    pub fn scenario(self, base: &Scenario, victims: &Victims, lengths: FaultLengths) -> Result<Scenario, String> {
        let planner = Planner { base, victims, lengths, replicas: base.replicas(&base.topics[0]) as u64 };
        let (title, timeline) = planner.plan(self)?;

        // A node stops, stays down, registers, and is unfenced by a later heartbeat.
        let heartbeat = base.cluster.longest(broker_keys::BROKER_HEARTBEAT_INTERVAL_MS.in_millis()).div_ceil(1000);
        let rolling_restart = (STEADY + 3 * heartbeat) * base.cluster.nodes().len() as u64;
        let last_end = timeline.iter().filter_map(TimelineStep::first_end).max();
        let end = last_end.map_or(STEADY + rolling_restart, |end| end.0.as_secs());
        Ok(Scenario { title, duration: seconds(end + STEADY), timeline, ..base.clone() })
    }
}

fn seconds(count: u64) -> TimeSpan {
    TimeSpan(Duration::from_secs(count))
}

fn fault(at: u64, kind: FaultKind, node: NodeSelector, length: u64) -> TimelineStep {
    TimelineStep {
        at: Some(seconds(at)),
        fault: Some(kind),
        node: Some(node),
        duration: Some(seconds(length)),
        ..TimelineStep::default()
    }
}

fn rolling_restart() -> TimelineStep {
    TimelineStep { at: Some(seconds(STEADY)), fault: Some(FaultKind::RollingRestart), ..TimelineStep::default() }
}

/// The title and the steps of a failure, or why it does not apply.
type Plan = Result<(String, Vec<TimelineStep>), String>;

struct Planner<'a> {
    base: &'a Scenario,
    victims: &'a Victims,
    lengths: FaultLengths,
    replicas: u64,
}

impl Planner<'_> {
    fn plan(&self, failure: Failure) -> Plan {
        let FaultLengths { short, long, .. } = self.lengths;
        match failure {
            Failure::BrokerCrash => self.strike(FaultKind::Kill, "is killed, and is down for", short),
            Failure::PowerLoss => self.strike(FaultKind::PowerLoss, "has no power for", long),
            Failure::LostDisk => {
                self.strike(FaultKind::DiskReplaced, "fails, and returns with an empty disk after", long)
            }
            Failure::LongPause => self.strike(FaultKind::Pause, "is paused for", long),
            Failure::SlowDisk => self.slow_disk(),
            Failure::RollingRestart => Ok(("Each node in turn is restarted".into(), vec![rolling_restart()])),
            _ if self.base.cluster.nodes().len() == 1 => Err("one node".into()),
            Failure::IsolatedLeader => self.strike(FaultKind::Isolate, "is reached only by clients for", long),
            Failure::ZoneOutage => self.strike(FaultKind::PowerLoss, "has no power for", long),
            Failure::QuorumLoss => self.strike(FaultKind::Kill, "is killed for", short),
            Failure::Blackout => self.strike(FaultKind::PowerLoss, "has no power for", short),
            _ if self.replicas == 1 => Err("one replica".into()),
            Failure::CrashDuringRestart => self.crash_during_restart(),
            _ if self.lengths.lag > FAULT_MAX => Err("such a long replica.lag.time.max.ms".into()),
            Failure::LagThenCrash => self.lag_then_crash(),
            Failure::LagThenLostDisk => self.lag_then_lost_disk(),
        }
    }

    fn strike(&self, kind: FaultKind, predicate: &str, length: u64) -> Plan {
        let title = format!("{} {predicate} {length} s", self.victims.description);
        Ok((title, vec![fault(STEADY, kind, NodeSelector::Ids(self.victims.nodes.clone()), length)]))
    }

    fn slow_disk(&self) -> Plan {
        let predicate = format!("needs {SLOW_WRITE_MS} ms for each write to its disk, for");
        let (title, mut steps) = self.strike(FaultKind::DiskSlow, &predicate, self.lengths.short)?;
        steps[0].delay = Some(TimeSpan::millis(SLOW_WRITE_MS));
        Ok((title, steps))
    }

    fn replica(&self, number: u64) -> NodeSelector {
        NodeSelector::Replica(number as usize, self.base.topics[0].partition(0))
    }

    fn crash_during_restart(&self) -> Plan {
        let short = self.lengths.short;
        let restart = fault(STEADY, FaultKind::Restart, self.replica(2), STEADY + short);
        let title = format!("A leader is killed while a follower restarts; both are down for {short} s");
        Ok((title, vec![restart, fault(2 * STEADY, FaultKind::Kill, self.replica(1), short)]))
    }

    /// Returns the steps that keep the replicas after the first `in_sync` from fetching until the next fault.
    fn lagging(&self, in_sync: u64) -> Vec<TimelineStep> {
        let length = self.lengths.lag + 1;
        let hold = |number| TimelineStep {
            api: Some(StepApi::Kafka(api::FETCH)),
            delay: Some(seconds(length)),
            ..fault(STEADY, FaultKind::HoldRequests, self.replica(number), length)
        };
        (in_sync + 1..=self.replicas).map(hold).collect()
    }

    /// Returns a fault of a replica that requires a shrunken ISR, so that a run cannot pass without the lag.
    fn after_lag(&self, in_sync: u64, kind: FaultKind, number: u64, length: u64) -> TimelineStep {
        TimelineStep {
            when: Some(PartitionValue::Isr.of(self.base.topics[0].partition(0)).at_most(in_sync as i64)),
            ..fault(STEADY + self.lengths.lag, kind, self.replica(number), length)
        }
    }

    fn lag_then_crash(&self) -> Plan {
        let FaultLengths { short, lag, .. } = self.lengths;
        let topic = &self.base.topics[0];
        let leader = topic.assignment.first().map_or(1, |replicas| replicas[0]);
        let own = topic.configs().get("min.insync.replicas").and_then(|count| count.trim().parse().ok());
        let min_isr = own.unwrap_or_else(|| self.base.cluster.value_on(leader, broker_keys::MIN_INSYNC_REPLICAS));
        let in_sync = (min_isr as u64).min(self.replicas - 1);

        let mut steps = self.lagging(in_sync);
        for number in 1..=in_sync {
            steps.push(self.after_lag(in_sync, FaultKind::Kill, number, short));
        }

        let killed = if in_sync == 1 { "the leader is" } else { "the others are" };
        let lagging = if self.replicas - in_sync == 1 { "A follower lags" } else { "The followers lag" };
        Ok((format!("{lagging} for {lag} s, then {killed} killed for {short} s"), steps))
    }

    fn lag_then_lost_disk(&self) -> Plan {
        // Without eligible leader replicas (KIP-966) the empty replica leads again, which no run reproduces.
        if self.base.cluster.kafka_version() < FIRST_WITH_ELR {
            return Err("Kafka before 4.1, where it loses records whatever the settings".into());
        }
        let mut steps = self.lagging(1);
        steps.push(self.after_lag(1, FaultKind::DiskReplaced, 1, STEADY));
        Ok((format!("All followers lag for {} s, then the leader loses its disk", self.lengths.lag), steps))
    }
}
