//! Scenario files: a cluster, its clients, a timeline of faults, and what the clients may experience.
//!
//! A scenario is data. [`load`] reads a file and rejects whatever cannot be right, with its line. The simulator and
//! `gregor cluster run` then play the same [`Scenario`]. The random search generates one from each seed, so that any
//! failure can be saved and edited by hand.
//!
//! The documentation of each field is also its entry in the JSON Schema and in `docs/scenario-reference.md`. With
//! `#[schemars(extend("x-internal" = true))]`, the entry is in `sim/scenario-internals.md`, and no message suggests
//! it.

mod as_text;
pub mod assertion;
mod boundary;
mod byte_size;
mod calls;
mod client_name;
mod clients;
mod cluster;
pub mod condition;
mod conflicts;
mod database;
mod error;
mod expect;
pub mod external;
pub mod fault;
mod file;
mod groups;
pub mod handover;
mod ignored;
pub mod impact;
mod key_order;
mod matrix;
mod membership;
mod messages;
pub mod open_question;
mod operation;
mod properties;
pub mod properties_file;
mod quantity;
mod quotas;
mod rates;
mod reconfiguration;
mod removal;
pub mod rolling_restart;
pub mod schedule;
pub mod schema;
mod selector;
mod service;
mod setting_values;
mod shares;
mod size;
mod step;
mod time_span;
mod timeline;
mod topic;
mod topic_steps;
mod unsupported;
mod verdict;
mod version;
mod workload;

pub use boundary::Boundary;
pub use byte_size::ByteSize;
pub use calls::{CallApi, CountedCalls, Peer};
pub use clients::{ClientOptions, CommitUnit, Partitioner, RecordHandling, library_file};
pub use cluster::{ClusterSpec, Defaults, FIRST_CONTROLLER, KAFKA_PROPERTIES, OPEN_PROPERTY, VERSION_LIMIT};
pub use database::DatabaseAddress;
pub use error::{InvalidValue, ScenarioError};
pub use expect::{Bounds, Expect, Expectation, MissedExpectation};
pub use file::{CopiedProperties, FileContext, ScenarioFile, Variant, load, sample_lines};
pub use ignored::{IgnoredProperties, InvalidProperty};
pub use libraries::{ClientKeyClass, Library};
pub use matrix::Matrix;
pub use messages::{InjectedError, StepApi, api_name};
pub use operation::{AdminOperation, DynamicConfigChange};
pub use properties::PropertyMap;
pub use quotas::ClientQuotas;
pub use selector::{ClusterView, NodeSelector, PartitionView};
pub use service::ErrorClaim;
pub use setting_values::{ClientSetting, topic_config};
pub use shares::DEAD_LETTER_TOPIC;
pub use step::{StepAction, StepFault};
pub use time_span::TimeSpan;
pub use timeline::{ClientSplit, DiskDelays, TimelineStep};
pub use topic::TopicSpec;
pub use verdict::{FailureKind, OMITTED_STEP, RunEvidence, RunFailure};
pub use version::{KafkaVersion, ZOOKEEPER_SESSION};
pub use workload::{
    ClientSettings, ConsumeWorkload, DeliverySemantics, DistinctOutputs, EFFECTS, GroupWorkload, InputUrl, InputValues,
    InternalKind, InternalWorkload, OutputCounts, PipelineWorkload, PoisonHandling, PoisonRecords, ProduceWorkload,
    ProducerTraffic, RecordFormat, SchemaFile, ServiceWorkload, ShareWorkload, TopicInput, TopicList, TransactWorkload,
    TransactionProtocol, TransactionSpec, WEBHOOK, Workload, WorkloadKind, json_pointer,
};

use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{num::NonZeroU16, time::Duration};

/// A cluster, its clients, a timeline of faults, and what the clients may experience.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// What the scenario shows, in one sentence.
    pub title: String,
    /// The addresses of the reports on which the scenario is based.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<String>,
    /// The seeds to run. Each seed gives other message delays and replica placements. The default is seed 1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seeds: Vec<u64>,
    /// The deliberate bugs (mutants) that this scenario must detect. `gregor sim selftest pins` runs it with each of
    /// them switched on, and it must then fail.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-internal" = true))]
    pub pins: Vec<String>,
    /// The places in gregor's code that this scenario tests, each by the text of its `mark!` or coverage point. The run
    /// of one of its `seeds` fails if it does not reach all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-internal" = true))]
    pub marks: Vec<String>,
    /// The length of the timeline. Afterwards all faults end, the cluster recovers, and all records are read. With a
    /// service it is an upper bound: the timeline ends once no step is left that could happen.
    pub duration: TimeSpan,
    /// Multiplies the limits of a run: 1,000,000 records, 1 GB of values on all replicas together, 100,000 replicas, 2,000
    /// clients, 10,000 steps with their repetitions, 1,000 assertions, a file of 10 MB, and 30 minutes of CPU time. A
    /// million records need about 3 GB of memory. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<u16>")]
    pub limit_factor: Option<NonZeroU16>,
    /// Checks all of gregor's invariants, as `gregor sim selftest` does, and not only Kafka's guarantees. The run stays the
    /// same.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub all_checks: bool,
    /// Makes the run harder. Nodes sometimes do what is legal but rare, such as answering a fetch without waiting, and
    /// one more node is killed after the cluster has recovered. A simulated operator forces an election for each
    /// partition that stays offline.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub stress: bool,
    /// Checks that the cluster works while some nodes stay broken. After the timeline, the faults that it should
    /// tolerate stay in place until every client has made progress.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub lasting_faults: bool,
    /// How long the cluster runs on after all clients have stopped, so that their state expires.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub final_idle_time: TimeSpan,
    /// Runs the scenario again with Kafka's defaults, and fails if gregor's defaults make clients wait clearly longer.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub compare_outages: bool,
    /// Marks a random timeline from `gregor sim sweep`. The simulator may skip a step that is impossible or exceeds the
    /// `budget`. The default expectations, such as that no record is duplicated, do not apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-internal" = true))]
    pub generated: Option<Generated>,
    /// The open questions that you accept, each as `{ id = "..", value = "..", reason = ".." }`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<open_question::Waiver>,
    /// The simulator writes this when it saves a scenario. It has the open questions about the inputs that the saved
    /// scenario no longer contains, so that its runs have the same verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<serde_json::Value>")]
    #[schemars(extend("x-internal" = true))]
    pub open_questions: Vec<open_question::OpenQuestion>,
    /// The nodes and their configuration.
    #[serde(default)]
    #[schemars(extend("default" = {}))]
    pub cluster: ClusterSpec,
    /// The topics, which are created after all brokers are up, unless a step of the timeline does that.
    #[serde(rename = "topic")]
    pub topics: Vec<TopicSpec>,
    /// `__consumer_offsets`, if the run is to create it with given replicas and configs. Otherwise the first group
    /// does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-internal" = true))]
    pub offsets_topic: Option<TopicSpec>,
    /// The clients.
    #[serde(rename = "workload", default, skip_serializing_if = "Vec::is_empty")]
    pub workloads: Vec<Workload>,
    /// The faults, restarts and admin operations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<TimelineStep>,
    /// What must hold about the cluster and its groups, and when.
    #[serde(rename = "assert", default, skip_serializing_if = "Vec::is_empty")]
    pub assertions: Vec<assertion::Assertion>,
    /// What the clients may experience. A run fails if an outcome differs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expect: Expect,
    /// Expectations that replace those of `expect` in the variants with some values of the matrix, such as
    /// `[expect_with."producer.acks=1"]`. A space separates several values.
    #[serde(default, skip_serializing_if = "SortedMap::is_empty")]
    #[schemars(with = "schema::Table<Expect>")]
    pub expect_with: SortedMap<String, Expect>,
    /// Lists of values to compare, such as `"producer.acks" = [1, "all"]`. Each combination runs on the same seeds. A
    /// key is a property with the prefix `server.`, `topic.`, `group.`, `producer.` or `consumer.`, or one of
    /// `topic.replicas`, `topic.partitions`, `producer.record_bytes`, `producer.waits`, `consumer.processing_time`,
    /// `producer.library`, `consumer.library`,
    /// `consumer.on_poison`, `consumer.renews`, `cluster.brokers`, `cluster.defaults`, `cluster.kafka`,
    /// `cluster.disk_size`, `cluster.rack_delay` and `cluster.racks`, whose values are like `"a,b,c"`. An empty value
    /// removes a client's property. The key `one_of` lists alternatives with different keys, each of which has one or
    /// more settings: `one_of = ["producer.acks=1", "producer.acks=all server.min.insync.replicas=2"]`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub matrix: Matrix,
}

/// How a generated timeline is limited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("x-internal" = true))]
pub struct Generated {
    /// Whether the faults must leave enough replicas intact for Kafka's durability guarantee.
    pub budget: Budget,
    /// Whether a run fails if it skips a step that is not `optional`. `gregor sim pin` and `shrink` write this.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pinned: bool,
}

/// The fault budget of a generated timeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Budget {
    /// Enough replicas stay intact: no record that was acknowledged with `acks=all` may be lost.
    #[default]
    Within,
    /// As `within`, but at the end as many nodes as the cluster tolerates are lost for good.
    Edge,
    /// No fault is withheld.
    Beyond,
}

impl Scenario {
    /// Parses and validates a scenario that names no other file and has no `[matrix]`.
    ///
    /// # Errors
    /// Describes the first problem, with its line.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        load(text, &FileContext::default())?.into_single()
    }

    /// Serializes the scenario as a TOML file.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("a scenario serializes to TOML")
    }

    /// Returns the scenario's seeds, or seed 1 if it lists none.
    pub fn seeds_or_default(&self) -> Vec<u64> {
        if self.seeds.is_empty() { vec![1] } else { self.seeds.clone() }
    }

    /// Returns the limit on the faults. A scripted timeline has none.
    pub fn budget(&self) -> Budget {
        self.generated.map_or(Budget::Beyond, |generated| generated.budget)
    }

    /// Returns the number by which the limits of a run are multiplied.
    pub fn limit_factor(&self) -> u16 {
        self.limit_factor.map_or(1, NonZeroU16::get)
    }

    /// Returns whether a run may skip any step, because the timeline is random and has not been pinned.
    pub fn may_skip_any_step(&self) -> bool {
        self.generated.is_some_and(|generated| !generated.pinned)
    }

    /// Returns whether a run needs the checks of the self-test. Marks may be in those checks, and only they judge the time
    /// with lasting faults and the idle time at the end.
    pub fn needs_all_checks(&self) -> bool {
        self.all_checks || !self.marks.is_empty() || self.lasting_faults || !self.final_idle_time.0.is_zero()
    }

    /// Returns whether the self-test's search has generated the scenario.
    pub fn is_seed_of_self_test(&self) -> bool {
        self.all_checks && self.generated.is_some()
    }

    /// Returns the topic with this name.
    pub fn topic(&self, name: &str) -> Option<&TopicSpec> {
        self.topics.iter().find(|topic| topic.name == name)
    }

    /// Returns the workload of each client, in the order of the selector `client N`.
    pub fn clients(&self) -> impl Iterator<Item = &Workload> {
        self.workloads.iter().flat_map(|workload| (0..workload.clients()).map(move |_| workload))
    }

    /// Returns whether any workload is of one of these kinds.
    pub fn has_workload(&self, kinds: &[WorkloadKind]) -> bool {
        self.workloads.iter().any(|workload| kinds.contains(&workload.kind()))
    }

    /// Returns whether any workload is of one of these kinds that test gregor itself.
    pub fn has_internal_workload(&self, kinds: &[InternalKind]) -> bool {
        kinds.iter().any(|kind| self.has_workload(&[WorkloadKind::Internal(*kind)]))
    }

    /// Returns whether any workload uses transactions.
    pub fn has_transactions(&self) -> bool {
        self.workloads.iter().any(Workload::is_transactional)
    }

    /// Returns whether a workload deletes this topic and creates it again.
    pub fn is_recreated(&self, topic: &str) -> bool {
        self.internal_workloads(InternalKind::Recreate).any(|recreating| recreating.topic == topic)
    }

    /// Returns the id of the first consumer group or share group.
    pub fn first_group(&self) -> Option<String> {
        self.workloads.iter().find(|workload| workload.kind().joins_group()).map(Workload::group)
    }

    /// Returns the topics to which workloads or brokers write records without a tag.
    pub fn untagged_topics(&self) -> SortedSet<String> {
        let kinds = [InternalKind::Raw, InternalKind::Resend, InternalKind::Recreate];
        let writers = kinds.into_iter().flat_map(|kind| self.internal_workloads(kind));
        writers.map(|writer| writer.topic.clone()).chain(self.dead_letter_topics()).collect()
    }

    /// Returns whether an admin operation may change the replicas of a partition or its `min.insync.replicas`.
    pub fn changes_replicas(&self) -> bool {
        use InternalKind::{Grow, Reassign, Reconfigure, Recreate};
        self.has_internal_workload(&[Grow, Reassign, Reconfigure, Recreate]) || self.operations().next().is_some()
    }

    /// Returns whether a request may come to depend on any broker: it changes replicas, or creates the internal topics
    /// of a streams group.
    pub fn may_need_any_broker(&self) -> bool {
        self.changes_replicas() || self.has_internal_workload(&[InternalKind::Streams])
    }

    /// Returns whether the metadata log never loses ACLs.
    pub fn can_keep_acls(&self) -> bool {
        self.timeline.iter().all(|step| step.fault != Some(fault::FaultKind::RestoreQuorum))
    }

    /// Returns the time within which the cluster must recover after the faults have ended, unless it has a bug.
    pub fn settles_within(&self) -> Duration {
        /// The time for elections, registration and catching up, once the nodes have noticed the change.
        const RECOVERY: Duration = Duration::from_secs(15);
        let detection = self.most_of_any_cluster(|cluster| {
            if self.has_test_timeouts() { 2 * cluster.excess_time() } else { cluster.detection_time() }
        });
        self.expect.settles_within.unwrap_or_default().0.max(RECOVERY + detection)
    }

    /// Describes a recovery that took longer than the file's `settles_within`.
    pub fn late_recovery(&self, took: Duration) -> Option<String> {
        let limit = self.expect.settles_within.filter(|limit| took > limit.0)?;
        Some(format!("the cluster recovered after {:.1} s, expected within {limit}", took.as_secs_f64()))
    }

    /// Returns how long the timeouts of nodes and clients may keep a client waiting after a failure. The limits of
    /// gregor's own tests allow for their short timeouts, so only the excess counts. It counts twice, because an
    /// election or a retry can just miss its chance.
    pub fn failover_allowance(&self) -> Duration {
        /// The lock duration and the session timeout of a share group with the short defaults.
        const SHORT_SHARE_TIME: Duration = Duration::from_secs(7);
        if self.has_test_timeouts() {
            let of_clients = self.workloads.iter().map(|workload| workload.options(Defaults::Short).excess_time());
            let of_shares = self.share_detection_time().saturating_sub(SHORT_SHARE_TIME);
            let of_nodes = self.most_of_any_cluster(ClusterSpec::excess_time);
            return 2 * (of_nodes + of_shares + of_clients.max().unwrap_or_default());
        }
        let of_workload = |workload: &Workload| workload.options(self.cluster.defaults).detection_time();
        let of_clients = self.workloads.iter().map(of_workload).max().unwrap_or_default();
        let of_nodes = self.most_of_any_cluster(|cluster| {
            cluster.detection_time() + cluster.longest(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS)
        });
        of_nodes + of_clients + 2 * self.share_detection_time()
    }

    fn has_test_timeouts(&self) -> bool {
        self.stress && self.cluster.defaults == Defaults::Short
    }

    /// Checks everything that does not depend on the simulator.
    ///
    /// # Errors
    /// Names the first value that cannot be right.
    pub fn check(&self) -> Result<(), InvalidValue> {
        if self.duration.0.is_zero() || self.duration.0 > time_span::LONGEST {
            return Err(InvalidValue::at(&["duration"], "the duration must be above 0s and at most 24h"));
        }
        self.cluster.check().map_err(|invalid| invalid.within("cluster"))?;
        if self.topics.is_empty() {
            return Err(InvalidValue::at(&["topic"], "a scenario needs a topic: write [[topic]] and its name"));
        }
        let mut topic_names = SortedSet::new();
        for (index, topic) in self.topics.iter().enumerate() {
            self.check_topic(topic, &mut topic_names).map_err(|invalid| invalid.within(index).within("topic"))?;
        }
        self.check_offsets_topic().map_err(|invalid| invalid.within("offsets_topic"))?;
        for (index, workload) in self.workloads.iter().enumerate() {
            workload.check(self).map_err(|invalid| invalid.within(index).within("workload"))?;
        }
        self.check_written_records()?;
        self.check_conflicts()?;
        self.check_step_names()?;
        for (index, step) in self.timeline.iter().enumerate() {
            self.check_step(step).map_err(|invalid| invalid.within(index).within("timeline"))?;
        }
        self.check_order_of_topic_steps()?;
        self.check_member_changes()?;
        for (index, assertion) in self.assertions.iter().enumerate() {
            self.check_assertion(assertion).map_err(|invalid| invalid.within(index).within("assert"))?;
        }
        self.check_later_clusters(|cluster| cluster.check().map_err(|invalid| invalid.message))?;
        if self.cluster.secured && !self.can_keep_acls() {
            let message = "a secured cluster needs its ACLs: remove 'restore-quorum'";
            return Err(InvalidValue::at(&["cluster", "secured"], message));
        }
        self.check_version()?;
        for (index, waiver) in self.accept.iter().enumerate() {
            waiver.check().map_err(|invalid| invalid.within(index).within("accept"))?;
        }
        self.check_expectations().map_err(|invalid| invalid.within("expect"))
    }
}

/// Returns whether a value is the default, and can be omitted from the file.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn one() -> i32 {
    1
}

fn is_one(number: &i32) -> bool {
    *number == 1
}

#[cfg(test)]
mod tests;
