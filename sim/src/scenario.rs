//! Pure. Scenarios: a cluster, its workloads and a timeline of faults, as data read from TOML. Unknown keys are errors,
//! and there is no branching.
//!
//! The swarm also generates a scenario from each seed, so that any failure it finds can be printed, saved and edited by
//! hand.

use crate::{
    mutants::{self, Mutant},
    operations::AdminOperation,
    scenario::when::StepCondition,
    world::{
        faults::hold,
        spec::{ClusterSpec, is_default, is_one},
    },
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

mod removal;
mod security;
mod time_span;
mod transactions;
pub mod when;

pub use removal::RecordRemoval;
pub use time_span::TimeSpan;
pub use transactions::{Isolation, TransactionProtocol, TransactionSpec};

/// The contents of a scenario file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The property that the scenario tests, in one sentence.
    pub title: String,
    /// The seeds that CI runs. The event log of the first one is kept as a snapshot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seeds: Vec<u64>,
    /// The mutants that this scenario must catch. If it misses one, the scenario is stale.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pins: Vec<String>,
    /// The duration of the fault phase, in virtual time.
    pub lasts: TimeSpan,
    /// The nodes and their configuration.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cluster: ClusterSpec,
    /// The topics to create.
    #[serde(rename = "topic")]
    pub topics: Vec<TopicSpec>,
    /// The clients to run.
    #[serde(rename = "workload", default, skip_serializing_if = "Vec::is_empty")]
    pub workloads: Vec<Workload>,
    /// The faults, restarts and admin operations, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<TimelineStep>,
    /// Expectations in addition to the invariants.
    #[serde(default, skip_serializing_if = "Expect::is_empty")]
    pub expect: Expect,
}

impl Scenario {
    /// Returns the topic with this name.
    pub fn topic(&self, name: &str) -> Option<&TopicSpec> {
        self.topics.iter().find(|topic| topic.name == name)
    }

    /// Returns whether a run of this scenario can execute a mutant's code.
    pub fn can_reach(&self, mutant: &Mutant) -> bool {
        (self.has_transactions() || !mutant.needs_transactions()) && (self.cluster.secured || !mutant.needs_security())
    }

    /// Returns the topics to which workloads write records without a tag.
    pub fn untagged_topics(&self) -> BTreeSet<String> {
        let writes = |load: &&Workload| matches!(load.kind, WorkloadKind::Raw | WorkloadKind::Recreate);
        self.workloads.iter().filter(writes).map(|load| load.topic.clone()).collect()
    }

    /// Returns whether an admin operation may change the replicas of a partition or its `min.insync.replicas`.
    pub fn changes_replicas(&self) -> bool {
        use WorkloadKind::{Grow, Reassign, Reconfigure, Recreate};
        let changes = |load: &Workload| matches!(load.kind, Grow | Reassign | Reconfigure | Recreate);
        self.workloads.iter().any(changes) || self.timeline.iter().any(|step| step.operation.is_some())
    }
}

/// A topic that is created before the clients start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TopicSpec {
    /// The name by which the rest of the scenario refers to the topic.
    pub name: String,
    /// The number of partitions.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub partitions: i32,
    /// The replication factor.
    #[serde(default = "three", skip_serializing_if = "is_three")]
    pub replicas: i16,
    /// `min.insync.replicas`, or 0 to use the server properties.
    #[serde(default = "two", skip_serializing_if = "is_two")]
    pub min_insync_replicas: i32,
    /// Other topic configs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub configs: BTreeMap<String, String>,
}

fn one() -> i32 {
    1
}

fn two() -> i32 {
    2
}

fn is_two(number: &i32) -> bool {
    *number == two()
}

fn three() -> i16 {
    3
}

fn is_three(number: &i16) -> bool {
    *number == three()
}

/// A set of clients with the same behaviour.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    /// The behaviour of the clients.
    pub kind: WorkloadKind,
    /// The topic that the clients use.
    pub topic: String,
    /// The number of clients.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// The records per second that each producer sends.
    #[serde(default = "twenty", skip_serializing_if = "is_twenty")]
    pub rate_per_s: u32,
    /// The `acks` config of the producers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub acks: Acks,
    /// Whether a producer waits for the result of each record before it sends the next.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waits: bool,
    /// Whether the producers are idempotent.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub idempotent: bool,
    /// The delivery timeout of a producer. The default is one minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gives_up: Option<TimeSpan>,
    /// The number of records after which a producer stops. The default is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// The number of distinct record keys. With keys, some records are tombstones. By default records have no keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u32>,
    /// The rebalance protocol of the group.
    #[serde(default, skip_serializing_if = "is_default")]
    pub assigning: RebalanceMode,
    /// Whether group members commit offsets after or before they process the records.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delivers: DeliverySemantics,
    /// The interval at which a client refreshes its metadata without an error (`metadata.max.age.ms`). The default is 5
    /// s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata_age: Option<TimeSpan>,
    /// The `fetch.min.bytes` of the consumers. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fetch_min_bytes: Option<i32>,
    /// The regular expression with which group members subscribe. By default they subscribe to the topic by name. The
    /// coordinator evaluates it under KIP-848; each member evaluates it under the classic protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The `isolation.level` of the consumers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub isolation: Isolation,
    /// The transactions of `transact` and `pipeline` clients.
    #[serde(default, skip_serializing_if = "is_default")]
    pub transactions: TransactionSpec,
}

impl Workload {
    /// The default of [`Workload::metadata_age`].
    pub const METADATA_AGE: TimeSpan = TimeSpan(Duration::from_secs(5));

    /// Returns the id of the group that the clients join.
    pub fn group(&self) -> String {
        let role = if self.kind == WorkloadKind::Pipeline { "pipeline" } else { "readers" };
        format!("{role}-of-{}", self.topic)
    }
}

fn twenty() -> u32 {
    20
}

fn is_twenty(number: &u32) -> bool {
    *number == twenty()
}

fn yes() -> bool {
    true
}

fn is_yes(value: &bool) -> bool {
    *value
}

/// The behaviours that a workload's clients can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WorkloadKind {
    /// Produces tagged records at a fixed rate.
    Produce,
    /// Consumes from the beginning and keeps polling.
    Consume,
    /// Repeatedly consumes the whole topic from the beginning.
    Reread,
    /// Consumes as a group member, commits offsets, leaves and rejoins.
    Group,
    /// Writes to several partitions in transactions, commits or aborts them, and reads in between.
    Transact,
    /// Consumes as a group member, and writes each record's output and the group's offsets in one transaction.
    Pipeline,
    /// Uses raw connections: sends malformed or incomplete requests and leaves responses unread.
    Raw,
    /// Repeatedly deletes and recreates the topic, and produces to it while it exists.
    Recreate,
    /// Reassigns the topic's partitions, cancels reassignments, and requests preferred leader elections.
    Reassign,
    /// Changes the topic's `min.insync.replicas`.
    Reconfigure,
    /// Deletes the topic's oldest records.
    DeleteRecords,
    /// Adds partitions to the topic, one at a time.
    Grow,
    /// Throttles the topic's replication from time to time.
    Throttle,
    /// Sends requests of many kinds as users whose permissions change. Needs a secured cluster, as do the next two.
    Tenant,
    /// Creates and deletes the ACLs of tenants, and one of their users.
    Acls,
    /// Sets and removes the quotas of producers and consumers. `rate_per_s` is the rate that they must still reach.
    Quotas,
}

impl WorkloadKind {
    /// Returns whether this is an admin workload or a tenant. Both stop when the faults end, and are never killed.
    pub fn is_operator(self) -> bool {
        match self {
            Self::Produce | Self::Consume | Self::Reread | Self::Group | Self::Raw => false,
            Self::Transact | Self::Pipeline => false,
            Self::Tenant | Self::Acls | Self::Quotas => true,
            Self::Recreate | Self::Reassign | Self::Reconfigure | Self::DeleteRecords | Self::Grow | Self::Throttle => {
                true
            }
        }
    }
}

/// The rebalance protocol that the members of a group use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RebalanceMode {
    /// Eager rebalancing: members revoke all their partitions in every rebalance.
    #[default]
    Eager,
    /// Cooperative rebalancing: members keep consuming the partitions that they retain (KIP-429).
    Cooperative,
    /// The consumer protocol: the coordinator assigns the partitions (KIP-848).
    Coordinator,
    /// Some members use KIP-848 and some the classic protocol, so the group migrates online in both directions.
    Mixed,
}

impl RebalanceMode {
    /// All variants.
    pub const ALL: [Self; 4] = [Self::Eager, Self::Cooperative, Self::Coordinator, Self::Mixed];
}

/// The delivery semantics of a group's members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeliverySemantics {
    /// Members commit after processing, so a crash in between causes reprocessing.
    #[default]
    AtLeastOnce,
    /// Members commit before processing, and skip the records whose commit was not acknowledged.
    AtMostOnce,
}

/// A producer's `acks`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acks {
    /// Waits for every in-sync replica.
    #[default]
    #[serde(rename = "all")]
    All,
    /// Waits for the leader only.
    #[serde(rename = "1")]
    One,
    /// Does not wait for an acknowledgement.
    #[serde(rename = "0")]
    Zero,
}

/// One step of the timeline: a fault, a restart or an admin operation, triggered by a time or a condition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TimelineStep {
    /// The virtual time of the step, from the start of the timeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<TimeSpan>,
    /// The condition that triggers the step when it first holds, not before `at`: `high_watermark(orders-0) >= 400`,
    /// `leader_epoch(orders-0) changes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub when: Option<String>,
    /// The delay between `when` first holding and the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<TimeSpan>,
    /// A condition that ends the fault early: `leader_epoch(orders-0) changes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// The kind of fault to inject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
    /// The target: `1`, `leader of orders-0`, `replica 2 of orders-0`, `active controller`, `all`, `majority of
    /// controllers`, or `client 1` for client faults and single-message faults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The second node, for a fault between two nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other: Option<String>,
    /// The duration of the fault. By default it lasts until the end of the timeline or a restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lasts: Option<TimeSpan>,
    /// The strength, for faults that have one: a loss rate in percent, or a delay in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strength: Option<u64>,
    /// The API that a single-message fault affects, such as `AlterPartition`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// An admin operation, such as `elect orders-0`, `reassign orders-0 to 1,2,4` or `set orders
    /// min.insync.replicas=2`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// The crashed node to restart: its id, or `all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart: Option<String>,
    /// The interval at which the step repeats after `at`, until the timeline ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<TimeSpan>,
}

/// The expectations of a run in addition to the invariants.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Expect {
    /// The time within which the cluster must recover after the faults end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settles_within: Option<TimeSpan>,
    /// The minimum number of acknowledged records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acked_at_least: Option<u64>,
    /// The minimum number of records that group members process more than once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub processed_again_at_least: Option<u64>,
    /// The minimum number of records that a consuming group skips.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_out_at_least: Option<u64>,
    /// The allowed number of leader changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader_changes: Option<Bounds>,
}

impl Expect {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// An inclusive range with optional ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Bounds {
    /// The lower bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<u64>,
    /// The upper bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<u64>,
}

impl Scenario {
    /// Parses and validates a scenario file.
    ///
    /// # Errors
    /// Describes the problem, with its line if the TOML is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let scenario: Self = toml::from_str(text).map_err(|error| error.to_string())?;
        scenario.check()?;
        Ok(scenario)
    }

    /// Returns the scenario's seeds, or seed 1 if it lists none.
    pub fn seeds_or_default(&self) -> Vec<u64> {
        if self.seeds.is_empty() { vec![1] } else { self.seeds.clone() }
    }

    /// Serializes the scenario as a TOML file.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("a scenario serializes to TOML")
    }

    fn check(&self) -> Result<(), String> {
        let known = crate::world::faults::all();
        for step in &self.timeline {
            if let Some(fault) = &step.fault
                && !known.iter().any(|kind| kind.name == fault)
            {
                let names: Vec<_> = known.iter().map(|kind| kind.name).collect();
                return Err(format!("unknown fault '{fault}': expected one of {}", names.join(", ")));
            }
            if step.at.is_none() && step.when.is_none() {
                return Err("a timeline step needs 'at' or 'when'".into());
            }
            for condition in step.when.iter().chain(&step.until) {
                StepCondition::parse(condition)?;
            }
            if step.every.is_some_and(|every| every.0.is_zero()) {
                return Err("'every' is zero: write an interval such as \"10s\"".into());
            }
            if step.until.is_some() && step.fault.is_none() {
                return Err("'until' requires 'fault'".into());
            }
            let actions = [&step.fault, &step.restart, &step.operation];
            if actions.into_iter().flatten().count() != 1 {
                return Err("a timeline step needs exactly one of 'fault', 'restart' and 'operation'".into());
            }
            if step.after.is_some() && step.when.is_none() {
                return Err("'after' requires 'when'".into());
            }
            if let Some(operation) = &step.operation {
                AdminOperation::parse(operation)?;
            }
            step.check_api()?;
            step.check_client()?;
        }
        if let Some(unknown) = self.pins.iter().find(|pin| mutants::resolve(pin).is_err()) {
            return Err(format!("unknown mutant '{unknown}' in 'pins'"));
        }
        let mut properties = metadata::config::Properties::new();
        let per_node = self.cluster.node_properties.iter();
        if let Some((id, _)) = per_node.clone().find(|(id, _)| id.parse::<i32>().is_err()) {
            return Err(format!("'{id}' is not a node id: write [cluster.node_properties.2]"));
        }
        for (name, value) in self.cluster.properties.iter().chain(per_node.flat_map(|(_, own)| own)) {
            properties.set(name, value, metadata::config::PropertyOrigin::File).map_err(|error| error.to_string())?;
        }
        if let Some(topic) = self.workloads.iter().flat_map(Workload::topics).find(|name| self.topic(name).is_none()) {
            return Err(format!("a workload uses topic '{topic}', which the scenario does not define"));
        }
        self.cluster.check_nodes()?;
        self.check_security()?;
        self.workloads.iter().try_for_each(|workload| self.check_transactions(workload))
    }
}

impl TimelineStep {
    /// Checks that only client faults and message holds target a client.
    fn check_client(&self) -> Result<(), String> {
        let names_client = self.node.as_deref().is_some_and(|node| node.starts_with("client "));
        match &self.fault {
            Some(fault) if names_client && !fault.starts_with("client-") && !hold::needs_api(fault) => {
                Err(format!("fault '{fault}' cannot target a client"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a single-message fault names a known API, and that no other step names one.
    fn check_api(&self) -> Result<(), String> {
        let held = self.fault.as_deref().is_some_and(hold::needs_api);
        match &self.api {
            Some(api) if held && hold::key(api).is_some() => Ok(()),
            Some(api) if held => Err(format!("unknown API '{api}'")),
            None if held => Err("a 'hold-' or 'late-' fault requires 'api'".into()),
            Some(_) => Err("'api' is valid only for a 'hold-' or 'late-' fault".into()),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
        title = "An acknowledged record survives the loss of its leader"
        seeds = [1, 2]
        lasts = "60s"
        timeline = [
          { at = "10s", fault = "power-loss", node = "leader of orders-0", lasts = "8s" },
          { when = "high_watermark(orders-0) >= 400", fault = "isolate", node = "1", lasts = "5s" },
        ]
        [[topic]]
        name = "orders"
        [[workload]]
        kind = "produce"
        topic = "orders"
        acks = "all"
    "#;

    #[test]
    fn scenario_round_trips_through_toml() {
        let scenario = Scenario::parse(FILE).expect("the scenario is valid");
        assert_eq!(scenario.lasts, TimeSpan::millis(60_000));
        assert_eq!(scenario.topics[0].replicas, 3);
        assert_eq!(Scenario::parse(&scenario.to_toml()).expect("the serialized scenario parses"), scenario);
    }

    #[test]
    fn parse_rejects_unknown_key_unknown_fault_and_invalid_duration() {
        assert!(Scenario::parse(&FILE.replace("acks", "ack")).is_err());
        assert!(
            Scenario::parse(&FILE.replace("power-loss", "meteor"))
                .expect_err("the fault is unknown")
                .contains("power-loss")
        );
        assert!(
            Scenario::parse(&FILE.replace("60s", "60 ticks")).expect_err("the unit is unknown").contains("60 ticks")
        );
    }
}
