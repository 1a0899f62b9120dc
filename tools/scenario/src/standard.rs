//! Pure. The standard failures of `gregor sim check`, as scenarios for a given configuration.
//!
//! [`ClusterShape::infer`] decides what a `server.properties` leaves open. [`ClusterShape::base_text`] is a scenario
//! file without faults, and [`failures`] adds each failure to the loaded file. A fault lasts longer than the timeouts
//! that end its outage, so an outage that lasts until the fault ends is one that no timeout ends.

mod incidents;

pub use incidents::{AppliedIncident, apply_incident};

use crate::{Bounds, ClusterSpec, Defaults, Expect, Scenario, TimeSpan, TimelineStep, WorkloadKind, fault::FaultKind};
use client::producer::Acks;
use history::outcomes::{OutcomeName, Outcomes};
use metadata::config::{broker_keys, file::split_list};
use protocol::wording::counted;
use std::time::Duration;

/// The topic of the standard scenarios.
const TOPIC: &str = "orders";
const LEADER: &str = "leader of orders-0";
/// The most racks that a check can have. Their names are letters.
pub const RACKS_MAX: i32 = 26;

/// The records per second. Each costs time to simulate, and more of them would show the same outages.
const RATE_PER_S: u32 = 10;

/// The seconds of normal operation before the first fault, between two faults, and after the last.
const STEADY: u64 = 5;
/// The seconds by which a fault outlasts the timeouts, for an election and the clients' retries.
const MARGIN: u64 = 10;
/// The most seconds that a fault lasts. Some clients set their request timeout to weeks.
const FAULT_MAX: u64 = 300;

/// The parts of a cluster's shape that the user has stated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatedShape {
    /// The number of brokers.
    pub brokers: Option<i32>,
    /// The number of controllers.
    pub controllers: Option<i32>,
    /// The number of racks. One rack is the same as none.
    pub racks: Option<i32>,
    /// The topic's replication factor.
    pub replicas: Option<i32>,
    /// The topic's number of partitions.
    pub partitions: Option<i32>,
}

/// The nodes and the topic of the standard scenarios.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterShape {
    brokers: i32,
    controllers: i32,
    combined: bool,
    racks: i32,
    /// The stated replication factor. Without one, the topic inherits that of the cluster.
    replicas: Option<i32>,
    partitions: i32,
    /// Whether topics are compacted by default, and so reject records without a key.
    compacted: bool,
}

/// The paths of the properties files to check.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConfigPaths<'a> {
    /// The `server.properties` of all nodes.
    pub server: Option<&'a str>,
    /// The producer's properties.
    pub producer: Option<&'a str>,
    /// The properties of the group's member.
    pub consumer: Option<&'a str>,
}

impl ClusterShape {
    /// Completes a shape from the pairs of one broker's `server.properties`.
    ///
    /// The roles say whether the controllers are dedicated, and the voters how many there are. There are as many
    /// brokers as combined controllers, or else three, unless a replication factor or the racks need more. A
    /// `broker.rack` stands for three racks. Invalid values are left to [`load`](crate::load), which knows their line.
    ///
    /// # Errors
    /// The file is a controller's, or the stated numbers contradict each other or the file.
    pub fn infer(server: &[(String, String)], stated: StatedShape) -> Result<Self, String> {
        let get = |name: &str| server.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.trim());
        let number = |name| get(name).and_then(|value| value.parse::<i32>().ok()).filter(|number| *number > 0);
        let count = |name| get(name).map(|list| split_list(list).count() as i32).filter(|count| *count > 0);
        let has_role =
            |role: &str| get(broker_keys::PROCESS_ROLES.name()).map(|roles| split_list(roles).any(|one| one == role));
        if has_role("broker") == Some(false) && has_role("controller") == Some(true) {
            return Err("process.roles has no broker: give the server.properties of a broker".into());
        }
        let combined = has_role("controller").unwrap_or(get("zookeeper.connect").is_none());
        let voters = count(broker_keys::CONTROLLER_QUORUM_VOTERS.name());
        let addresses = count(broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name());
        let replicas = stated.replicas.or(number(broker_keys::DEFAULT_REPLICATION_FACTOR.name()));
        let usual = if combined { stated.controllers.or(voters).or(addresses).unwrap_or(3) } else { 3 };
        let needed = [replicas, number(broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name()), stated.racks];
        let brokers = stated.brokers.unwrap_or(needed.into_iter().flatten().fold(usual, i32::max));
        // A single bootstrap address may stand for a whole quorum.
        let listed = voters.or(addresses.filter(|count| *count > 1)).unwrap_or(3);
        let controllers = stated.controllers.unwrap_or(if combined { listed.min(brokers) } else { listed });
        let has_rack = get(broker_keys::BROKER_RACK.name()).is_some_and(|rack| !rack.is_empty());
        let racks = stated.racks.unwrap_or(if has_rack { brokers.min(3) } else { 1 });
        let replicas = replicas.unwrap_or(brokers.min(3));
        if replicas > brokers {
            return Err(format!("{replicas} replicas need {replicas} brokers: raise --brokers, or lower --replicas"));
        }
        if racks > brokers {
            return Err(format!("{racks} racks need {racks} brokers: raise --brokers, or lower --racks"));
        }
        if combined && controllers > brokers {
            return Err(format!("{controllers} controllers run on as many brokers: raise --brokers"));
        }
        // With a partition for each broker, every broker is a leader.
        let partitions = stated.partitions.unwrap_or(brokers.clamp(3, 12));
        let compacted = get(broker_keys::LOG_CLEANUP_POLICY.name()).is_some_and(|policy| policy.contains("compact"));
        let racks = if racks > 1 { racks } else { 0 };
        Ok(Self { brokers, controllers, combined, racks, replicas: stated.replicas, partitions, compacted })
    }

    /// Returns a scenario file with this shape, one producer, one group and no faults. A group uses one partition of
    /// `__consumer_offsets`, so the cluster has no others.
    pub fn base_text(&self, defaults: Defaults, paths: ConfigPaths<'_>) -> String {
        let Self { brokers, controllers, combined, racks, replicas, partitions, compacted } = *self;
        let config = |path: Option<&str>| path.map_or(String::new(), |path| format!("config = {}\n", quoted(path)));
        let racks: Vec<String> = ('a'..='z').take(racks as usize).map(String::from).collect();
        let defaults = toml::Value::try_from(defaults).expect("a unit variant is a string");
        format!(
            "title = \"No failure\"\nduration = \"{STEADY}s\"\n\
             [cluster]\nbrokers = {brokers}\ncontrollers = {controllers}\ncombined = {combined}\nracks = {racks:?}\n\
             defaults = {defaults}\n{}properties = {{ \"offsets.topic.num.partitions\" = 1 }}\n\
             [[topic]]\nname = \"{TOPIC}\"\npartitions = {partitions}\n{}\
             [[workload]]\nkind = \"produce\"\ntopic = \"{TOPIC}\"\nrate_per_s = {RATE_PER_S}\n{}{}\
             [[workload]]\nkind = \"group\"\ntopic = \"{TOPIC}\"\n{}",
            config(paths.server),
            replicas.map_or(String::new(), |count| format!("replicas = {count}\n")),
            config(paths.producer),
            if compacted { "keys = 100\n" } else { "" },
            config(paths.consumer),
        )
    }
}

/// Returns a TOML string.
pub(crate) fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

impl ClusterSpec {
    /// Describes the nodes: `6 brokers in 3 zones, 3 dedicated controllers`.
    pub fn describe(&self) -> String {
        let voters = self.initial_voters().len();
        let zones = match self.rack_names().len() {
            0 => String::new(),
            count => format!(" in {}", counted(count, "zone")),
        };
        let controllers = match (self.combined, voters) {
            (false, _) => counted(voters, "dedicated controller"),
            (true, _) if self.brokers == 1 => "which is also the controller".into(),
            (true, 1) => "one of which is also the only controller".into(),
            (true, _) if voters == self.brokers as usize => "which are also the controllers".into(),
            (true, _) => format!("{voters} of which are also the controllers"),
        };
        format!("{}{zones}, {controllers}", counted(self.brokers, "broker"))
    }
}

/// Returns the shape and the decisive settings of a loaded [`ClusterShape::base_text`], each line with its label.
pub fn assumptions(base: &Scenario) -> [(&'static str, String); 3] {
    let cluster = &base.cluster;
    let topic = &base.topics[0];
    let defaults = if cluster.defaults == Defaults::Kafka { "Kafka's" } else { "gregor's" };
    let unclean =
        cluster.properties.get(broker_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name()).map_or("false", String::as_str);
    let producer = base.workloads[0].options(cluster.defaults).producer();
    let acks = match producer.acks {
        Acks::None => "0",
        Acks::Leader => "1",
        Acks::All => "all",
    };
    let topic = format!(
        "{}, {}, min.insync.replicas={}, unclean.leader.election.enable={unclean}",
        counted(topic.partitions, "partition"),
        counted(base.replicas(topic), "replica"),
        cluster.longest(broker_keys::MIN_INSYNC_REPLICAS),
    );
    let clients = format!(
        "a producer of {} records/s with acks={acks}, enable.idempotence={}, request.timeout.ms={}; a group",
        base.workloads[0].rate_per_s,
        producer.idempotent,
        producer.request_timeout.as_millis(),
    );
    [("cluster", format!("{}; {defaults} defaults", cluster.describe())), ("topic", topic), ("clients", clients)]
}

/// One of the standard failures, or a known incident.
#[derive(Clone, Debug, PartialEq)]
pub struct StandardFailure {
    /// The name, which is also that of its saved file: `broker-crash`.
    pub name: &'static str,
    /// The scenario, which allows any outcome, or in a few words why the failure does not apply to the cluster.
    pub scenario: Result<Scenario, String>,
    /// Present if this is a known incident. Its scenario then expects what its cure achieves.
    pub incident: Option<AppliedIncident>,
}

/// The title and the steps of a failure, or why it does not apply.
type Plan = Result<(String, Vec<TimelineStep>), String>;

/// Returns the standard failures for a loaded [`ClusterShape::base_text`].
pub fn failures(base: &Scenario) -> Vec<StandardFailure> {
    let planner = Planner::new(base);
    let short = planner.short;
    let long = planner.long;
    let of_leader =
        |kind, what: &str, length| Ok((format!("{what} {length} s"), vec![fault(STEADY, kind, LEADER, length)]));
    let plans: [(&str, Plan); 12] = [
        ("broker-crash", of_leader(FaultKind::Kill, "A leader is killed, and is down for", short)),
        ("power-loss", of_leader(FaultKind::PowerLoss, "A leader has no power for", long)),
        ("lost-disk", of_leader(FaultKind::DiskReplaced, "A leader fails, and returns with an empty disk after", long)),
        (
            "isolated-leader",
            planner.several_nodes().and(of_leader(FaultKind::Isolate, "Only clients reach a leader for", long)),
        ),
        ("long-pause", of_leader(FaultKind::Pause, "A leader is paused for", long)),
        ("zone-outage", planner.zone_outage()),
        ("rolling-restart", Ok(("Each node in turn is restarted".into(), vec![rolling_restart()]))),
        ("crash-during-restart", planner.crash_during_restart()),
        ("lag-then-crash", planner.lag_then_crash()),
        ("lag-then-lost-disk", planner.lag_then_lost_disk()),
        ("quorum-loss", planner.quorum_loss()),
        ("blackout", planner.blackout()),
    ];
    let complete = |(name, plan): (&'static str, Plan)| StandardFailure {
        name,
        scenario: plan.map(|(title, timeline)| planner.scenario(title, timeline)),
        incident: None,
    };
    plans.into_iter().map(complete).collect()
}

fn seconds(count: u64) -> TimeSpan {
    TimeSpan(Duration::from_secs(count))
}

fn fault(at: u64, kind: FaultKind, node: &str, length: u64) -> TimelineStep {
    TimelineStep {
        at: Some(seconds(at)),
        fault: Some(kind),
        node: Some(node.into()),
        duration: Some(seconds(length)),
        ..TimelineStep::default()
    }
}

/// Makes a step require that the ISR has shrunk. A saved scenario then fails, and does not pass in silence, if a longer
/// `replica.lag.time.max.ms` keeps the followers in it.
fn after_lag(in_sync: u64, step: TimelineStep) -> TimelineStep {
    TimelineStep { when: Some(format!("isr({TOPIC}-0) <= {in_sync}")), ..step }
}

fn rolling_restart() -> TimelineStep {
    TimelineStep { at: Some(seconds(STEADY)), fault: Some(FaultKind::RollingRestart), ..TimelineStep::default() }
}

fn replica(number: u64) -> String {
    format!("replica {number} of {TOPIC}-0")
}

/// Returns the seconds within which the controllers fence a broker that has failed, also if it was their leader.
pub(crate) fn failover_seconds(cluster: &ClusterSpec) -> u64 {
    let timeouts = [broker_keys::BROKER_SESSION_TIMEOUT_MS, broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS];
    timeouts.into_iter().map(|key| cluster.longest(key.in_millis())).sum::<u64>().div_ceil(1000)
}

/// Derives the failures from a configuration. All times are in seconds.
struct Planner<'a> {
    base: &'a Scenario,
    replicas: u64,
    /// The length of a fault that closes the node's connections, so that only the controllers need a timeout.
    short: u64,
    /// The length of a silent fault, for which leaders and clients also wait until their timeouts.
    long: u64,
    /// The time until a leader has removed a lagging follower from the ISR, and has written without it.
    lag: u64,
}

impl<'a> Planner<'a> {
    fn new(base: &'a Scenario) -> Self {
        let cluster = &base.cluster;
        let request_timeout = |kind| {
            let options = base.workloads.iter().find(|load| load.kind == kind)?.options(cluster.defaults);
            let produces = kind == WorkloadKind::Produce;
            Some(if produces { options.producer().request_timeout } else { options.consumer().request_timeout })
        };
        let clients = [WorkloadKind::Produce, WorkloadKind::Group].into_iter().filter_map(request_timeout).max();
        let lag_max = cluster.longest(broker_keys::REPLICA_LAG_TIME_MAX_MS.in_millis()).div_ceil(1000);
        let round = |length: u64| length.next_multiple_of(5).min(FAULT_MAX);
        let short = failover_seconds(cluster) + MARGIN;
        Self {
            base,
            replicas: base.replicas(&base.topics[0]) as u64,
            short: round(short),
            long: round(short + lag_max.max(clients.unwrap_or_default().as_secs())),
            // The leader looks for lagging followers at intervals of half the limit.
            lag: lag_max + lag_max.div_ceil(2) + STEADY,
        }
    }

    fn scenario(&self, title: String, timeline: Vec<TimelineStep>) -> Scenario {
        let cluster = &self.base.cluster;
        // A node stops, stays down, registers, and is unfenced by a later heartbeat.
        let restart =
            STEADY + 3 * cluster.longest(broker_keys::BROKER_HEARTBEAT_INTERVAL_MS.in_millis()).div_ceil(1000);
        let end = |step: &TimelineStep| {
            let length = step.duration.map_or(restart * cluster.nodes().len() as u64, |length| length.0.as_secs());
            step.at.unwrap_or_default().0.as_secs() + length
        };
        let duration = seconds(timeline.iter().map(end).max().unwrap_or_default() + STEADY);
        let mut expect = Expect::default();
        for name in OutcomeName::ALL {
            expect.set(name, Some(Bounds::ANY));
        }
        Scenario { title, duration, timeline, expect, ..self.base.clone() }
    }

    fn several_nodes(&self) -> Result<(), String> {
        if self.base.cluster.nodes().len() > 1 { Ok(()) } else { Err("one node".into()) }
    }

    fn several_replicas(&self) -> Result<(), String> {
        self.several_nodes()?;
        if self.replicas > 1 { Ok(()) } else { Err("one replica".into()) }
    }

    /// The first rack fails. Nodes are assigned round robin, so no other has more brokers or more controllers.
    fn zone_outage(&self) -> Plan {
        self.several_nodes()?;
        let cluster = &self.base.cluster;
        let rack = cluster.racks.first().ok_or("no zones (see --racks)")?;
        let share = |ids: Vec<i32>| {
            format!("{} of {}", ids.iter().filter(|id| cluster.rack_of(**id) == Some(rack)).count(), ids.len())
        };
        let brokers = share((1..=cluster.brokers).collect());
        let voters = share(cluster.initial_voters());
        let title = format!("{brokers} brokers and {voters} controllers have no power for {} s", self.long);
        Ok((title, vec![fault(STEADY, FaultKind::PowerLoss, &format!("rack {rack}"), self.long)]))
    }

    fn crash_during_restart(&self) -> Plan {
        self.several_replicas()?;
        let restart = fault(STEADY, FaultKind::Restart, &replica(2), STEADY + self.short);
        let title = format!("A leader is killed while a follower restarts; both are down for {} s", self.short);
        Ok((title, vec![restart, fault(2 * STEADY, FaultKind::Kill, &replica(1), self.short)]))
    }

    /// Returns the steps that keep the replicas after the first `in_sync` from fetching until the next fault.
    fn lagging(&self, in_sync: u64) -> Result<Vec<TimelineStep>, String> {
        self.several_replicas()?;
        if self.lag > FAULT_MAX {
            return Err("such a long replica.lag.time.max.ms".into());
        }
        let hold = |number| TimelineStep {
            api: Some("Fetch".into()),
            delay: Some(seconds(self.lag + 1).to_string()),
            ..fault(STEADY, FaultKind::HoldRequests, &replica(number), self.lag + 1)
        };
        Ok((in_sync + 1..=self.replicas).map(hold).collect())
    }

    /// The ISR shrinks as far as writes allow, and then fails. Only an unclean election keeps the partition online.
    fn lag_then_crash(&self) -> Plan {
        let in_sync = (self.base.cluster.longest(broker_keys::MIN_INSYNC_REPLICAS) as u64).min(self.replicas - 1);
        let mut steps = self.lagging(in_sync)?;
        steps.extend(
            (1..=in_sync).map(|number| {
                after_lag(in_sync, fault(STEADY + self.lag, FaultKind::Kill, &replica(number), self.long))
            }),
        );
        let lagging = self.replicas - in_sync;
        let killed = if in_sync == 1 { "the leader is" } else { "the others are" };
        let lag = if lagging == 1 { "A follower lags" } else { "The followers lag" };
        Ok((format!("{lag} for {} s, then {killed} killed for {} s", self.lag, self.long), steps))
    }

    /// The leader is the only in-sync replica when its disk fails. Only `min.insync.replicas` prevents a loss.
    fn lag_then_lost_disk(&self) -> Plan {
        let mut steps = self.lagging(1)?;
        steps.push(after_lag(1, fault(STEADY + self.lag, FaultKind::DiskReplaced, &replica(1), STEADY)));
        Ok((format!("All followers lag for {} s, then the leader loses its disk", self.lag), steps))
    }

    fn quorum_loss(&self) -> Plan {
        self.several_nodes()?;
        let voters = self.base.cluster.initial_voters().len();
        let title = format!("{} of {voters} controllers are killed for {} s", voters / 2 + 1, self.short);
        Ok((title, vec![fault(STEADY, FaultKind::Kill, "majority of controllers", self.short)]))
    }

    fn blackout(&self) -> Plan {
        self.several_nodes()?;
        Ok((
            format!("No node has power for {} s", self.short),
            vec![fault(STEADY, FaultKind::PowerLoss, "all", self.short)],
        ))
    }
}

/// Returns whether an outage from `from` to `to` seconds ended only with one of the scenario's faults.
pub fn lasts_until_fault_ends(scenario: &Scenario, from: f64, to: f64) -> bool {
    let mut faults = scenario.timeline.iter().filter_map(|step| step.at.zip(step.duration));
    faults.any(|(at, length)| {
        let at = at.0.as_secs_f64();
        let length = length.0.as_secs_f64();
        // A consumer's outage starts with its next record, some time after the fault.
        from <= at + length / 2.0 && to >= at + length
    })
}

/// Returns a scenario file that runs these seeds and expects outcomes no worse than `worst`. Outages and counts
/// above zero get headroom, because each version of gregor schedules a run differently.
pub fn saved_text(scenario: Scenario, seeds: &[u64], worst: &Outcomes) -> String {
    let saved = Scenario { seeds: seeds.to_vec(), expect: Expect::default(), ..scenario };
    let mut text = format!(
        "# Written by `gregor sim check --save`. Its times follow from the timeouts: after changing one, save again.\n\
         # `gregor sim run` fails if an outcome is worse than [expect] allows.\n\n{}\n[expect]\n",
        saved.to_toml()
    );
    for name in OutcomeName::ALL {
        let line = match (name, worst.get(name)) {
            (OutcomeName::LeaderChanges, _) | (OutcomeName::Acknowledged, Some(1..)) => continue,
            // These only repeat the outages of a failure, and a percentile jumps with its share of the run.
            _ if name.is_latency() || matches!(name, OutcomeName::Lag | OutcomeName::Rebalances) => continue,
            (OutcomeName::Acknowledged, _) | (_, None) => "\"any\"".to_owned(),
            (_, Some(millis)) if name.is_time() => {
                format!(
                    "{{ max = \"{}s\" }}  # measured: {}",
                    (millis + millis / 4).div_ceil(1000) + 2,
                    name.format(millis)
                )
            }
            (_, Some(0)) => "0".to_owned(),
            (OutcomeName::Offline, Some(count)) => format!("{{ max = {count} }}"),
            (_, Some(count)) => format!("{{ max = {} }}  # measured: {count}", count + count.div_ceil(2)),
        };
        text.push_str(&format!("{} = {line}\n", name.key()));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FileContext, load};
    use metadata::config::file;

    const SINGLE_NODE: &str = "process.roles=broker,controller\nnode.id=1\n\
                               controller.quorum.bootstrap.servers=localhost:9093\noffsets.topic.replication.factor=1";
    const BROKER: &str = "process.roles=broker\ncontroller.quorum.voters=1@a:9093,2@b:9093,3@c:9093\n\
                          broker.rack=east\nmin.insync.replicas=2";

    fn shape(server: &str, stated: StatedShape) -> Result<ClusterShape, String> {
        ClusterShape::infer(&file::parse(server).unwrap(), stated)
    }

    const PATHS: ConfigPaths<'_> = ConfigPaths { server: Some("server.properties"), producer: None, consumer: None };

    fn loaded(text: &str, server: &str) -> Scenario {
        let context = FileContext { read: &|_| Ok(server.to_owned()), ..FileContext::default() };
        load(text, &context).unwrap().into_single().unwrap()
    }

    pub(super) fn base(server: &str, stated: StatedShape) -> Scenario {
        loaded(&shape(server, stated).unwrap().base_text(Defaults::Gregor, PATHS), server)
    }

    fn brokers(count: i32) -> StatedShape {
        StatedShape { brokers: Some(count), ..StatedShape::default() }
    }

    fn scenario_of(base: &Scenario, name: &str) -> Result<Scenario, String> {
        failures(base).into_iter().find(|failure| failure.name == name).unwrap().scenario
    }

    #[test]
    fn shape_follows_from_roles_voters_and_rack() {
        let nodes = |server, stated| base(server, stated).cluster.describe();
        assert_eq!(nodes(SINGLE_NODE, StatedShape::default()), "1 broker, which is also the controller");
        assert_eq!(nodes(SINGLE_NODE, brokers(5)), "5 brokers, 3 of which are also the controllers");
        assert_eq!(nodes(BROKER, brokers(6)), "6 brokers in 3 zones, 3 dedicated controllers");
        assert_eq!(nodes("", StatedShape::default()), "3 brokers, which are also the controllers");
        assert_eq!(shape("default.replication.factor=4", StatedShape::default()).unwrap().brokers, 4);
    }

    #[test]
    fn shape_rejects_controller_file_and_too_few_brokers() {
        assert!(shape("process.roles=controller", StatedShape::default()).is_err());
        assert!(shape("default.replication.factor=3", brokers(2)).is_err());
        assert!(shape("", StatedShape { racks: Some(4), ..brokers(3) }).is_err());
    }

    #[test]
    fn every_failure_loads_as_saved_and_allows_its_measured_outcomes() {
        let worst = Outcomes { acknowledged: Some(9), lost: Some(3), write_outage_ms: Some(80), ..Outcomes::default() };
        let shapes = [
            (SINGLE_NODE, StatedShape::default()),
            (BROKER, brokers(6)),
            (BROKER, brokers(1)),
            ("", brokers(2)),
            ("min.insync.replicas=3", StatedShape { racks: Some(2), ..brokers(4) }),
            ("log.cleanup.policy=compact", StatedShape { replicas: Some(1), ..brokers(3) }),
        ];
        for (server, stated) in shapes {
            for scenario in failures(&base(server, stated)).into_iter().filter_map(|failure| failure.scenario.ok()) {
                assert_eq!(scenario.check(), Ok(()), "{}", scenario.title);
                let named = scenario.clone().naming_files(&mut |path| Some(path.into()));
                let saved = loaded(&saved_text(named, &[1, 2], &worst), server);
                assert_eq!((&saved.timeline, &saved.cluster), (&scenario.timeline, &scenario.cluster));
                assert_eq!(saved.missed_expectations(&worst), []);
                assert_eq!(saved.missed_expectations(&Outcomes { lost: Some(6), ..worst }).len(), 1);
            }
        }
    }

    #[test]
    fn failure_that_does_not_apply_says_why() {
        let single = base(SINGLE_NODE, StatedShape::default());
        assert_eq!(scenario_of(&single, "isolated-leader"), Err("one node".into()));
        assert!(scenario_of(&base("", brokers(3)), "zone-outage").unwrap_err().contains("--racks"));
        assert!(failures(&base(BROKER, brokers(6))).iter().all(|failure| failure.scenario.is_ok()));
    }

    #[test]
    fn fault_outlasts_configured_timeouts() {
        let slow = base("broker.session.timeout.ms=18000\nreplica.lag.time.max.ms=60000", brokers(3));
        let length = |name| scenario_of(&slow, name).unwrap().timeline[0].duration.unwrap().0.as_secs();
        assert!(length("broker-crash") > 18 && length("isolated-leader") > 18 + 60);
        let pause = scenario_of(&slow, "long-pause").unwrap();
        let end = (STEADY + length("long-pause")) as f64;
        assert!(lasts_until_fault_ends(&pause, 5.0, end + 0.2) && !lasts_until_fault_ends(&pause, 5.0, end - 9.0));
    }
}
