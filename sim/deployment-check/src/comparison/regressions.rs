//! Pure. What a change makes worse, as far as that needs no run, or no run is long enough to show it.

mod cautions;
mod clients;
mod identity;

pub(super) use cautions::cautions;
pub(super) use identity::change_of_kind;

use super::{cures::Cure, new_topics};
use crate::{
    model::{Basis, Platform, Topic},
    plan::{CheckPlan, Layout, PlacedPartition, Weakness, some_names, weakness_id},
};
use collections::{SortedMap, SortedSet};
use protocol::{topic_name::is_internal, wording::counted};
use scenario::{PropertyMap, impact::PartitionEffect};

/// The weaknesses of a topic's replicas, the gravest first. To exchange one for a later one is progress.
const BY_GRAVITY: [&str; 7] = [
    weakness_id::TOO_FEW_BROKERS,
    weakness_id::UNWRITABLE_TOPIC,
    weakness_id::UNAVAILABLE,
    weakness_id::ONE_REPLICA,
    weakness_id::NO_SPARE_REPLICA,
    weakness_id::REPLICAS_IN_ONE_ZONE,
    weakness_id::OUT_OF_SYNC,
];
/// The weaknesses that a topic with one replica is not said to have, although it loses records more easily.
const WITHIN_ONE_REPLICA: [&str; 2] = [weakness_id::ONE_COPY, weakness_id::UNCLEAN_ELECTION];

/// A topic config that does harm when it is lowered.
struct TopicLimit {
    key: &'static str,
    /// What `cleanup.policy` must contain for the limit to apply.
    policy: &'static str,
    consequence: &'static str,
}

const TOPIC_LIMITS: [TopicLimit; 5] = [
    TopicLimit { key: "retention.ms", policy: "delete", consequence: "Older records are deleted, read or not" },
    TopicLimit {
        key: "retention.bytes",
        policy: "delete",
        consequence: "Records beyond that are deleted, read or not",
    },
    TopicLimit { key: "delete.retention.ms", policy: "compact", consequence: "A slower consumer misses deletions" },
    TopicLimit { key: "min.compaction.lag.ms", policy: "compact", consequence: "A slower consumer misses updates" },
    TopicLimit { key: "max.message.bytes", policy: "", consequence: "Larger batches are rejected" },
];

/// The server properties that do harm when they are lowered, and the consequence.
const SERVER_LIMITS: [(&str, &str); 3] = [
    ("offsets.retention.minutes", "A group that is down for longer loses its offsets"),
    ("producer.id.expiration.ms", "A later retry is stored twice"),
    ("transactional.id.expiration.ms", "A producer that is idle for longer fails its next transaction"),
];
/// A run shows this timeout only up to the length of its fault.
const LAG_TIME: &str = "replica.lag.time.max.ms";
const POLICY: &str = "cleanup.policy";
const DEFAULT_REPLICAS: &str = "default.replication.factor";

/// Returns the static results that are worse than those of the baseline `old`.
pub(crate) fn between(old: &CheckPlan, new: &CheckPlan) -> Vec<Weakness> {
    if removes_cluster(old, new) {
        let what = "The input no longer has the cluster. If that deletes it, all its records are lost.";
        return vec![Weakness::new("cluster-removed", what.into(), "", [])];
    }
    let mut found: Vec<Weakness> = new.weaknesses.iter().filter_map(|weakness| if_new(weakness, old, new)).collect();
    let reported: SortedSet<String> = found.iter().flat_map(|weakness| weakness.topics.clone()).collect();
    found.extend(of_nodes(&old.layout, &new.layout));
    found.extend(identity::regressions(&old.layout, &new.layout));

    // Otherwise the topics that have the defaults show the same.
    if reported.iter().all(|topic| is_internal(topic)) {
        found.extend(of_future_topics(&old.layout, &new.layout));
    }

    let mut setbacks = Setbacks::default();
    setbacks.compare_partitions(&old.layout, &new.layout, &reported);
    // Without a subject, no topic can be written, and so none has a limit.
    if !old.subjects.is_empty() && !new.subjects.is_empty() {
        setbacks.compare_topics(old, new);
        found.extend(of_server_limits(old, new));
        found.extend(clients::regressions(old, new));
    }
    for ((id, what), topics) in setbacks.0 {
        found.push(Weakness::new(id, format!("{}: {what}.", some_names(&topics)), "", &topics));
    }
    found
}

/// Returns whether the new plan has only assumed a cluster where the baseline states one. Nothing about it is known, so
/// there is nothing to compare.
pub(super) fn removes_cluster(old: &CheckPlan, new: &CheckPlan) -> bool {
    new.layout.is_cluster_assumed && !old.layout.is_cluster_assumed
}

/// Returns the values that the brokers have for a key such as `topic.retention.ms`, where no topic overrides it.
fn broker_values(plan: &CheckPlan, key: &str) -> SortedSet<String> {
    let mut values = SortedSet::new();
    for broker in plan.layout.deployment.brokers() {
        let mut scenario = plan.subjects[0].template.clone();
        scenario.topics[0].properties = PropertyMap::new();
        for (name, value) in plan.node_properties[&broker.id].iter() {
            scenario.cluster.properties.set(name, value);
        }
        values.extend(scenario.values_of(key));
    }
    values
}

fn lowest(plan: &CheckPlan, key: &str) -> u64 {
    broker_values(plan, key).iter().map(|value| limit(value)).min().unwrap_or(u64::MAX)
}

/// Describes the static weaknesses of the baseline `old` that are gone, or that some of their topics no longer have.
pub(super) fn cured(old: &CheckPlan, new: &CheckPlan) -> Vec<Cure> {
    let mut cures = Vec::new();
    for weakness in old.weaknesses.iter().filter(|_| !removes_cluster(old, new)) {
        let Some(mut topics) = topics_without(weakness, new) else { continue };
        // To delete a topic cures nothing.
        topics.retain(|name| new.layout.deployment.topics.iter().any(|topic| topic.name == *name));
        if topics == weakness.topics {
            cures.push(Cure { what: weakness.what.clone(), topics });
        } else if !topics.is_empty() {
            cures.push(Cure { what: format!("{} This is cured for {}.", weakness.what, some_names(&topics)), topics });
        }
    }
    cures
}

/// Returns a weakness with those of its topics that had neither it nor a graver one, and that are to blame for it,
/// unless there are none.
fn if_new(weakness: &Weakness, old: &CheckPlan, new: &CheckPlan) -> Option<Weakness> {
    let mut topics = topics_without(weakness, old)?;
    let excused = new_topics::excused(weakness, old, new);
    topics.retain(|topic| !excused.contains(topic));
    if topics.is_empty() && !excused.is_empty() {
        return None;
    }

    let mut found = Weakness { topics, ..weakness.clone() };
    if found.topics != weakness.topics {
        found.what += &format!(" This is new for {}.", some_names(&found.topics));
    }
    Some(found)
}

/// Returns whether a topic with the `known` weakness is at least as weak as with another.
pub(super) fn includes(known: &Weakness, other: &Weakness) -> bool {
    let gravity = |id: &str| BY_GRAVITY.iter().position(|listed| *listed == id);
    if let Some((of_known, of_other)) = gravity(known.id).zip(gravity(other.id)) {
        return of_known <= of_other;
    }
    let has_one_replica = matches!(known.id, weakness_id::ONE_REPLICA | weakness_id::TOO_FEW_BROKERS);
    known.id == other.id || (has_one_replica && WITHIN_ONE_REPLICA.contains(&other.id))
}

/// Returns the topics of a weakness that have neither it nor a graver one in another plan, or `None` if that plan has
/// all of the weakness. One of the quorum has no topics.
fn topics_without(weakness: &Weakness, other: &CheckPlan) -> Option<SortedSet<String>> {
    let known: Vec<&Weakness> = other.weaknesses.iter().filter(|known| includes(known, weakness)).collect();

    let mut topics = weakness.topics.clone();
    topics.retain(|topic| known.iter().all(|known| !known.topics.contains(topic)));
    (known.is_empty() || !topics.is_empty()).then_some(topics)
}

fn of_nodes(old: &Layout, new: &Layout) -> Vec<Weakness> {
    let mut found = Vec::new();
    let [before, after] = [old, new].map(|layout| layout.deployment.controllers().count().saturating_sub(1) / 2);
    if after < before {
        let what = format!("The quorum survives the failure of {}, instead of {before}.", counted(after, "controller"));
        found.push(Weakness::new("smaller-quorum", what, "", []));
    }
    if new.zones().is_empty() && !old.zones().is_empty() {
        let what = "The nodes are no longer known to be in several zones, so one zone's outage may stop all of them.";
        found.push(Weakness::new("no-zones", what.into(), "", []));
    }
    if matches!(new.deployment.platform, Platform::Strimzi | Platform::Msk)
        && new.deployment.platform == old.deployment.platform
        && let (Some(before), Some(after)) = (&old.deployment.name, &new.deployment.name)
        && before != after
    {
        let what = format!("The cluster {before} is replaced by {after}, which has none of its records.");
        found.push(Weakness::new("cluster-replaced", what, "", []));
    }
    found
}

/// Compares the replication of the topics that the input does not name, such as those created on first use.
fn of_future_topics(old: &Layout, new: &Layout) -> Vec<Weakness> {
    let mut found = Vec::new();
    for (key, enough) in [(DEFAULT_REPLICAS, 3), ("min.insync.replicas", 2)] {
        let [before, after] = [old, new].map(|Layout { deployment, .. }| {
            let settings = deployment.brokers().map(|node| deployment.node_setting(node, key));
            settings.map(|setting| setting.map_or(1, |setting| limit(&setting.value))).min().unwrap_or(1)
        });
        if after < before.min(enough) {
            let what = format!("{}. Topics with the cluster's defaults have fewer copies.", shift(key, before, after));
            found.push(Weakness::new(key, what, "", []));
        }
    }

    // With ZooKeeper, a broker is the controller.
    let of_brokers = old.deployment.zookeeper.as_ref().map(|_| old.default_replicas());
    if let Some(before) = old.controller_replicas.or(of_brokers)
        && let Some(after) = new.controller_replicas
        && after < before.min(3)
        && found.iter().all(|weakness| weakness.id != DEFAULT_REPLICAS)
    {
        let fall = shift(DEFAULT_REPLICAS, before as u64, after as u64);
        let what =
            format!("{fall} on the controllers. Topics that an admin client creates have fewer copies by default.");
        found.push(Weakness::new(DEFAULT_REPLICAS, what, "", []));
    }
    found
}

/// Returns the numbers of partitions before and after, if the inputs state both.
fn partition_counts(before: &Topic, after: &Topic) -> Option<(i32, i32)> {
    let stated =
        |topic: &Topic| topic.partitions.as_ref().filter(|count| count.basis == Basis::Stated).map(|count| count.value);
    stated(before).zip(stated(after))
}

fn of_server_limits(old: &CheckPlan, new: &CheckPlan) -> Vec<Weakness> {
    let mut found = Vec::new();
    for (key, consequence) in SERVER_LIMITS {
        let [before, after] = [old, new].map(|plan| lowest(plan, &format!("server.{key}")));
        if after < before {
            found.push(Weakness::new(key, format!("{}. {consequence}.", shift(key, before, after)), "", []));
        }
    }

    let longest =
        |plan: &CheckPlan| broker_values(plan, &format!("server.{LAG_TIME}")).iter().map(|value| limit(value)).max();
    if let (Some(before), Some(after)) = (longest(old), longest(new))
        && after.saturating_sub(before) > before / 5
    {
        let what = format!("{}. A slow follower stops writes for at least so long.", shift(LAG_TIME, before, after));
        found.push(Weakness::new(LAG_TIME, what, "", []));
    }
    found
}

/// The topics or clients that get worse, by the id and the words for what happens to them.
#[derive(Default)]
struct Setbacks(SortedMap<(&'static str, String), SortedSet<String>>);

impl Setbacks {
    fn add(&mut self, id: &'static str, what: impl Into<String>, name: &str) {
        self.0.entry((id, what.into())).or_default().insert(name.into());
    }

    /// Finds the partitions that get weaker in a topic that is not `reported` to have a new weakness.
    fn compare_partitions(&mut self, old: &Layout, new: &Layout, reported: &SortedSet<String>) {
        let earlier: SortedMap<_, _> = old.partitions.iter().map(|one| ((&one.topic, one.index), one)).collect();
        let old_zones = old.zones();
        let new_zones = new.zones();
        for after in new.partitions.iter().filter(|partition| !reported.contains(&partition.topic)) {
            let Some(before) = earlier.get(&(&after.topic, after.index)) else { continue };
            let [had, has] = [*before, after].map(|partition| partition.state.replicas.len());
            let is_placed = !new.topic_of(after).placement.is_empty();
            if has < had {
                self.add("fewer-replicas", format!("the replication factor falls from {had} to {has}"), &after.topic);
            } else if is_placed && needs_one_zone(after, &new_zones) && !needs_one_zone(before, &old_zones) {
                self.add(
                    weakness_id::REPLICAS_IN_ONE_ZONE,
                    "further partitions would stop with one zone",
                    &after.topic,
                );
            }

            // One replica excuses these weaknesses only if it had their settings.
            if had == 1 && has > 1 {
                if after.allows_unclean_election && !before.allows_unclean_election && !is_internal(&after.topic) {
                    let what = "elections may now be unclean. A follower that lags can lead, and loses records";
                    self.add(weakness_id::UNCLEAN_ELECTION, what, &after.topic);
                }
                if after.min_isr == 1 && old.stated_min_isr(before) > 1 {
                    let what = "min.insync.replicas falls to 1. The leader can acknowledge records that only it has";
                    self.add(weakness_id::ONE_COPY, what, &after.topic);
                }
            }
        }
    }

    fn compare_topics(&mut self, old: &CheckPlan, new: &CheckPlan) {
        let old_defaults = TopicValues::inherited(old);
        let new_defaults = TopicValues::inherited(new);
        let topics: SortedMap<&String, &Topic> =
            new.layout.deployment.topics.iter().map(|topic| (&topic.name, topic)).collect();
        for before in old.layout.deployment.topics.iter().filter(|topic| !is_internal(&topic.name)) {
            let name = &before.name;
            let is_example = before.origin.file.is_empty();
            let Some(after) = topics.get(name).filter(|after| after.origin.file.is_empty() == is_example) else {
                if !is_example {
                    self.add(
                        "topic-removed",
                        "no longer in the input. If that deletes a topic, its records are lost",
                        name,
                    );
                }
                continue;
            };

            self.compare_values(&old_defaults.of(before), &new_defaults.of(after), name);
            let Some((had, has)) = partition_counts(before, after) else { continue };
            if has < had {
                self.add("fewer-partitions", "Kafka can remove partitions only by deleting the topic", name);
            } else if has > had && new_defaults.of(after).policy.contains("compact") {
                let what =
                    "with more partitions, keys move, and compaction never removes their values from the old ones";
                self.add("compacted-keys-move", what, name);
            }
        }
        // The input need not name all topics, and the brokers create others on first use.
        let mut of_defaults = Self::default();
        of_defaults.compare_values(&old_defaults, &new_defaults, "Topics with the cluster's defaults");
        for (setback, topics) in of_defaults.0 {
            self.0.entry(setback).or_insert(topics);
        }
    }

    fn compare_values(&mut self, old: &TopicValues, new: &TopicValues, topic: &str) {
        for (policy, removed) in [("delete", "Old records"), ("compact", "All but the latest record of each key")] {
            if new.policy.contains(policy) && !old.policy.contains(policy) {
                self.add(POLICY, format!("{POLICY} now has {policy}. {removed} are deleted"), topic);
            }
        }
        for (index, TopicLimit { key, policy, consequence }) in TOPIC_LIMITS.into_iter().enumerate() {
            let before = old.limits[index];
            let after = new.limits[index];
            if after < before && new.policy.contains(policy) {
                self.add(key, format!("{}. {consequence}", shift(key, before, after)), topic);
            }
        }
    }
}

fn needs_one_zone(partition: &PlacedPartition, zones: &SortedMap<&str, SortedSet<i32>>) -> bool {
    zones.values().any(|nodes| partition.effect_when_in_sync(nodes, false).is_some_and(PartitionEffect::stops_writes))
}

/// A topic's `cleanup.policy`, and its value for each of [`TOPIC_LIMITS`].
#[derive(Clone)]
struct TopicValues {
    policy: String,
    limits: [u64; TOPIC_LIMITS.len()],
}

impl TopicValues {
    fn inherited(plan: &CheckPlan) -> Self {
        Self {
            policy: Vec::from_iter(broker_values(plan, &format!("topic.{POLICY}"))).join(","),
            limits: TOPIC_LIMITS.map(|limit| lowest(plan, &format!("topic.{}", limit.key))),
        }
    }

    fn retains_more_than(&self, other: &Self) -> bool {
        let grows = |index: usize| TOPIC_LIMITS[index].policy == "delete" && self.limits[index] > other.limits[index];
        self.policy.contains("delete") && (0..TOPIC_LIMITS.len()).any(grows)
    }

    /// Returns the values of a topic that inherits these.
    fn of(&self, topic: &Topic) -> Self {
        let mut values = self.clone();
        if let Some(own) = topic.config.get(POLICY) {
            values.policy.clone_from(&own.value);
        }
        for (value, TopicLimit { key, .. }) in values.limits.iter_mut().zip(TOPIC_LIMITS) {
            if let Some(own) = topic.config.get(key) {
                *value = limit(&own.value);
            }
        }
        values
    }
}

/// Parses a limit. A negative one is none.
fn limit(value: &str) -> u64 {
    value.trim().parse().unwrap_or(u64::MAX)
}

fn shift(key: &str, before: u64, after: u64) -> String {
    let verb = if after < before { "falls" } else { "grows" };
    format!("{key} {verb} from {} to {}", quantity(key, before), quantity(key, after))
}

/// Formats the value of a key. A time gets the largest unit that divides it.
fn quantity(key: &str, value: u64) -> String {
    let millis = match key.rsplit('.').next() {
        _ if value == u64::MAX => return "unlimited".into(),
        Some("ms") => value,
        Some("minutes") => value.saturating_mul(60_000),
        _ => return value.to_string(),
    };
    let units = [("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1_000)];
    match units.into_iter().find(|(_, size)| millis > 0 && millis.is_multiple_of(*size)) {
        Some((unit, size)) => counted(millis / size, unit),
        None => format!("{millis} ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        comparison::changes::SettingChange,
        model::Deployment,
        plan::{
            CheckOptions,
            tests::{THREE_REPLICAS, dedicated_nodes, plan, sound_deployment},
        },
    };

    fn regressions(old: &Deployment, new: &Deployment) -> Vec<Weakness> {
        let [old, new] = [old, new].map(|side| CheckPlan::new(side, &CheckOptions::default()).unwrap());
        between(&old, &new)
    }

    fn ids(old: &Deployment, new: &Deployment) -> Vec<&'static str> {
        regressions(old, new).iter().map(|weakness| weakness.id).collect()
    }

    #[test]
    fn server_property_regresses_by_its_effective_value_and_not_when_undone() {
        let sound = sound_deployment("", &[]);
        for (line, id) in [
            ("log.retention.minutes=1", "retention.ms"),
            ("log.retention.bytes=1000000000", "retention.bytes"),
            ("offsets.retention.minutes=1440", "offsets.retention.minutes"),
            ("producer.id.expiration.ms=1000", "producer.id.expiration.ms"),
            ("transactional.id.expiration.ms=60000", "transactional.id.expiration.ms"),
            ("offsets.topic.replication.factor=1", "one-replica"),
            ("replica.lag.time.max.ms=600000", LAG_TIME),
            ("broker.rack=", "no-zones"),
            ("log.cleaner.enable=false", "no-log-cleaner"),
        ] {
            assert_eq!(ids(&sound, &sound_deployment(line, &[])), [id]);
            assert_eq!(regressions(&sound_deployment(line, &[]), &sound), []);
        }
        assert_eq!(
            regressions(&sound, &sound_deployment("log.retention.ms=604800000\nlog.retention.hours=1", &[])),
            []
        );
    }

    #[test]
    fn default_replication_factor_regresses_on_the_controllers_too() {
        let with = |controller| dedicated_nodes([THREE_REPLICAS; 3], controller);
        assert_eq!(ids(&with(Some(THREE_REPLICAS)), &with(Some(""))), [DEFAULT_REPLICAS]);
        assert_eq!(regressions(&with(Some("")), &with(Some(""))), []);
        assert_eq!(regressions(&with(None), &with(Some(""))), [], "the change only shows the controllers' files");
        assert_eq!(regressions(&with(Some("")), &with(Some(THREE_REPLICAS))), []);
    }

    #[test]
    fn topic_regresses_when_it_keeps_less() {
        let topic = |spec| sound_deployment("", &[("orders", spec)]);
        let compacted = topic("config: { cleanup.policy: compact }");
        assert_eq!(ids(&compacted, &topic("")), [POLICY]);
        assert_eq!(ids(&compacted, &sound_deployment("", &[])), ["topic-removed"]);
        assert_eq!(ids(&topic("partitions: 6"), &topic("partitions: 3")), ["fewer-partitions"]);
        assert_eq!(regressions(&compacted, &topic("config: { cleanup.policy: compact, retention.ms: 5 }")), []);

        let found = regressions(&topic("config: { retention.ms: -1 }"), &topic(""));
        assert!(found[0].what.starts_with("orders: retention.ms falls from unlimited to 7 days."), "{found:?}");
    }

    #[test]
    fn more_partitions_regress_only_in_compacted_topic() {
        let topic = |count: i32, config: &str| {
            sound_deployment("", &[("orders", format!("partitions: {count}{config}").as_str())])
        };
        let compact = ", config: { cleanup.policy: compact }";
        assert_eq!(ids(&topic(3, compact), &topic(6, compact)), ["compacted-keys-move"]);

        let [old, new] = [3, 6].map(|count| CheckPlan::new(&topic(count, ""), &CheckOptions::default()).unwrap());
        assert_eq!(between(&old, &new), []);
        assert!(cautions(&old, &new)[0].contains("keys move"));
    }

    #[test]
    fn default_regresses_when_every_named_topic_overrides_it() {
        let [old, new] =
            ["", "default.replication.factor=1"].map(|line| sound_deployment(line, &[("orders", "replicas: 3")]));
        assert_eq!(ids(&old, &new), ["default.replication.factor"]);
    }

    #[test]
    fn weakness_of_baseline_excuses_only_its_own_topic() {
        let old = sound_deployment("", &[("logs", "replicas: 1")]);
        assert_eq!(regressions(&old, &sound_deployment("", &[("logs", "replicas: 2")])), []);

        let found = regressions(&old, &sound_deployment("", &[("logs", "replicas: 1"), ("payments", "replicas: 1")]));
        assert_eq!(Vec::from_iter(&found[0].topics), ["payments"]);
    }

    #[test]
    fn new_topic_is_blamed_only_for_its_own_settings_or_a_default_that_the_others_avoid() {
        let ids = |default: &str, known: &str, added: &str| {
            let old = sound_deployment(default, &[("orders", known)]);
            ids(&old, &sound_deployment(default, &[("orders", known), ("invoices", added)])).join(" ")
        };
        let weak = "min.insync.replicas=1";
        assert_eq!(ids(weak, "", ""), "");
        assert_eq!(ids(weak, "replicas: 1", "replicas: 3"), "");
        assert_eq!(ids(weak, "config: { min.insync.replicas: 2 }", ""), "one-copy");
        assert_eq!(ids(weak, "", "config: { min.insync.replicas: 1 }"), "one-copy");
        assert_eq!(ids(weak, "replicas: 1", "replicas: 1"), "one-replica");
        assert_eq!(ids("default.replication.factor=1", "", ""), "");
        assert_eq!(ids("default.replication.factor=1", "replicas: 3", ""), "one-replica");
    }

    #[test]
    fn new_topic_is_blamed_for_a_default_that_comes_with_it() {
        let old = sound_deployment("", &[("logs", "replicas: 1")]);
        let new = sound_deployment("unclean.leader.election.enable=true", &[("logs", "replicas: 1"), ("invoices", "")]);
        assert_eq!(ids(&old, &new), ["unclean-election"]);
    }

    #[test]
    fn removed_cluster_is_not_replaced_by_a_sound_one() {
        let old = sound_deployment("min.insync.replicas=1", &[("orders", "")]);
        let new = Deployment { topics: old.topics.clone(), ..Deployment::default() };
        assert_eq!(ids(&old, &new), ["cluster-removed"]);
        assert_eq!(cured(&plan(&old), &plan(&new)), []);
    }

    #[test]
    fn further_replicas_excuse_no_weaker_setting() {
        let topic = |replicas: i32, config: &str| {
            sound_deployment("", &[("logs", format!("replicas: {replicas}, config: {{ {config} }}").as_str())])
        };
        for (config, id) in
            [("unclean.leader.election.enable: true", "unclean-election"), ("min.insync.replicas: 1", "one-copy")]
        {
            assert_eq!(ids(&topic(1, ""), &topic(3, config)), [id]);
            assert_eq!(regressions(&topic(1, config), &topic(3, config)), []);
        }
    }

    #[test]
    fn weakness_is_cured_for_topic_that_stays_and_gets_no_graver_one() {
        let count = |old: &[(&str, &str)], new: &[(&str, &str)]| {
            let [old, new] = [old, new].map(|topics| plan(&sound_deployment("", topics)));
            cured(&old, &new).len()
        };
        let weak = [("audit", "replicas: 1"), ("logs", "replicas: 1")];
        assert_eq!(count(&weak, &[("audit", "replicas: 3"), ("logs", "replicas: 1")]), 1);
        assert_eq!(count(&weak, &weak), 0);
        assert_eq!(count(&weak, &[("logs", "replicas: 1")]), 0);
        assert_eq!(count(&[("logs", "replicas: 2")], &[("logs", "replicas: 1")]), 0);
    }

    #[test]
    fn changes_have_their_lines_and_ignore_order() {
        let old = sound_deployment("num.partitions=3\nlog.retention.hours=9", &[]);
        let new = sound_deployment("log.retention.hours=9\nnum.partitions=4", &[]);
        let [change] = &SettingChange::between(&old, &new)[..] else { panic!("one setting has changed") };
        assert_eq!((change.before.as_deref(), change.origin.line), (Some("3"), Some(6)));
    }
}
