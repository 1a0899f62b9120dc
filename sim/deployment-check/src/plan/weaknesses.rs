//! Pure. The weaknesses that follow from the quorum, the replicas and the settings of every partition.

use super::{
    FailureDomain, Layout, PlacedPartition, Survey,
    layout::{DEFAULT_REPLICAS, MIN_ISR, UNCLEAN, is_example, replicas_key, source},
    some_names,
    survey::effect_now,
    weakness_id,
};
use crate::model::{Client, Node, Topic};
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use protocol::{
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, is_internal},
    transaction::TRANSACTION_STATE_TOPIC,
    wording::counted,
};
use scenario::impact::PartitionEffect;
use serde::Serialize;

const EPHEMERAL_METADATA: &str = "ephemeral-metadata";

/// A way in which a deployment does worse than Kafka can.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Weakness {
    /// The kind, such as `one-replica`, or the name of the failure that shows it.
    pub id: &'static str,
    /// What happens and why, in whole sentences.
    pub what: String,
    /// What to change, in whole sentences. It is empty if no cure is known.
    pub cure: String,
    /// The topics that have it. It is empty for a weakness of the quorum.
    pub topics: SortedSet<String>,
}

impl Weakness {
    /// Returns a weakness of these topics.
    pub fn new<'a>(id: &'static str, what: String, cure: &str, topics: impl IntoIterator<Item = &'a String>) -> Self {
        Self { id, what, cure: cure.into(), topics: topics.into_iter().cloned().collect() }
    }
}

/// Why a partition is at risk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Flaw {
    Unavailable,
    OneReplica,
    NoSpareReplica,
    SameZone,
    OutOfSync,
    UncleanElection,
    OneCopy,
    Ephemeral,
}

type Zones<'a> = SortedMap<&'a str, SortedSet<i32>>;

/// Returns the weaknesses, those that stop the cluster first.
pub(super) fn of(layout: &Layout, survey: &Survey) -> Vec<Weakness> {
    let zones = layout.zones();
    let mut flawed: SortedMap<(Flaw, Option<&str>), Vec<&PlacedPartition>> = SortedMap::new();
    for partition in &layout.partitions {
        for flaw in flaws(layout, &zones, partition) {
            flawed.entry((flaw, own_group(layout, flaw, partition))).or_default().push(partition);
        }
    }

    let mut weaknesses = layout.unusable.clone();
    weaknesses.extend(of_quorum(layout, survey));
    weaknesses.extend(without_cleaner(layout));
    for ((flaw, _), partitions) in flawed {
        weaknesses.push(describe(layout, &zones, flaw, &partitions));
    }
    weaknesses
}

/// Sets an internal topic apart where it has settings and consequences of its own.
fn own_group<'a>(layout: &Layout, flaw: Flaw, partition: &'a PlacedPartition) -> Option<&'a str> {
    let is_apart = match flaw {
        Flaw::OneReplica | Flaw::NoSpareReplica => layout.is_internal(partition),
        Flaw::OneCopy => is_internal(&partition.topic) && partition.topic != OFFSETS_TOPIC,
        _ => false,
    };
    let name = if layout.topic_of(partition).is_of_connect { "connect" } else { partition.topic.as_str() };
    is_apart.then_some(name)
}

fn of_quorum(layout: &Layout, survey: &Survey) -> Vec<Weakness> {
    let controllers: Vec<&Node> = layout.deployment.controllers().collect();
    let mut weaknesses = Vec::new();
    if let Some(failure) = survey.failures.iter().find(|failure| failure.loses_quorum) {
        let mut what = format!(
            "Without {}, the quorum is lost: {} of {} left. No leader is replaced until it is back.",
            failure.domain,
            failure.controllers_left,
            counted(controllers.len(), "controller"),
        );
        let mut cure = "Run three controllers.";
        if let FailureDomain::Zone(name) = &failure.domain {
            let mut zones = controllers.iter().filter_map(|node| node.zone.as_ref());
            if let Some(zone) = zones.find(|zone| zone.value == *name && zone.origin.line.is_some()) {
                what += &format!(" See {}.", zone.origin);
            }
            cure = "Spread the controllers evenly over three zones.";
        }
        if controllers.iter().any(|node| node.is_down) {
            cure = "Start the controllers that are down.";
        }
        weaknesses.push(Weakness::new(weakness_id::QUORUM, what, cure, []));
    }

    // No run has ZooKeeper, so none would show this.
    if let Some(servers) = layout.deployment.zookeeper_servers.as_ref().filter(|servers| servers.value < 3) {
        let what = format!(
            "ZooKeeper stops with any one server: {} at {}. No leader is replaced until it is back.",
            counted(servers.value, "server"),
            servers.origin
        );
        weaknesses.push(Weakness::new("zookeeper-servers", what, "Run three ZooKeeper servers.", []));
    }

    if let Some(origin) = &layout.deployment.zookeeper_ephemeral {
        let what = format!(
            "All topics are gone after `docker compose down` and `up`: the brokers have volumes, but ZooKeeper at \
             {origin} has none. The brokers then reject their own data."
        );
        let cure = "Give ZooKeeper volumes for its data and its transaction log.";
        weaknesses.push(Weakness::new(EPHEMERAL_METADATA, what, cure, []));
    }

    let ephemeral: Vec<_> = controllers.iter().filter_map(|node| node.ephemeral.as_ref()).collect();
    if 2 * ephemeral.len() >= controllers.len() {
        let what = format!("The metadata can be lost when controllers restart: ephemeral storage at {}.", ephemeral[0]);
        weaknesses.push(Weakness::new(EPHEMERAL_METADATA, what, "Give the controllers persistent volumes.", []));
    }
    weaknesses
}

/// No run is long enough to fill a disk with commits.
fn without_cleaner(layout: &Layout) -> Option<Weakness> {
    let key = broker_keys::LOG_CLEANER_ENABLE.name();
    let deployment = &layout.deployment;
    let mut settings = deployment.brokers().filter_map(|node| deployment.node_setting(node, key));
    let disabled = settings.find(|setting| setting.value.trim().eq_ignore_ascii_case("false"))?;
    let what = format!(
        "{OFFSETS_TOPIC} is never compacted, and grows until the disk is full: {}. Its groups also take ever longer to \
         get a new coordinator.",
        source(key, Some(disabled), true)
    );
    Some(Weakness::new("no-log-cleaner", what, &format!("Set {key}=true."), []))
}

/// Returns a zone without which a partition takes no writes, even if all its replicas are in sync.
fn vital_zone<'a>(zones: &Zones<'a>, partition: &PlacedPartition) -> Option<&'a str> {
    let is_vital =
        |nodes: &SortedSet<i32>| partition.effect_when_in_sync(nodes, false).is_some_and(PartitionEffect::stops_writes);
    zones.iter().find(|(_, nodes)| is_vital(nodes)).map(|(name, _)| *name)
}

fn flaws(layout: &Layout, zones: &Zones<'_>, partition: &PlacedPartition) -> Vec<Flaw> {
    let replicas = &partition.state.replicas;
    let in_sync = partition.state.isr.len();
    let stops_without =
        |nodes: &SortedSet<i32>| effect_now(partition, nodes, false).is_some_and(PartitionEffect::stops_writes);
    let mut flaws = Vec::new();
    if partition.state.leader.is_none() || in_sync < partition.min_isr {
        flaws.push(Flaw::Unavailable);
    } else if replicas.len() == 1 {
        flaws.push(Flaw::OneReplica);
    } else if replicas.len() == partition.min_isr {
        flaws.push(Flaw::NoSpareReplica);
    } else if vital_zone(zones, partition).is_some() {
        flaws.push(Flaw::SameZone);
    } else if in_sync == partition.min_isr || zones.values().any(stops_without) {
        flaws.push(Flaw::OutOfSync);
    }

    if replicas.len() > 1 {
        if partition.allows_unclean_election && !is_internal(&partition.topic) {
            flaws.push(Flaw::UncleanElection);
        }
        if partition.min_isr == 1 {
            flaws.push(Flaw::OneCopy);
        }
    }
    if layout.is_ephemeral(partition) {
        flaws.push(Flaw::Ephemeral);
    }
    flaws
}

/// Describes the partitions that have a flaw, with the cause in one of them.
fn describe(layout: &Layout, zones: &Zones<'_>, flaw: Flaw, partitions: &[&PlacedPartition]) -> Weakness {
    let topics: SortedSet<String> = partitions.iter().map(|partition| partition.topic.clone()).collect();
    let subject = format!("{} of {}", counted(partitions.len(), "partition"), some_names(&topics));
    let example = *partitions.iter().min_by_key(|one| one.topic.starts_with('_')).expect("a partition has the flaw");
    let topic = layout.topic_of(example);
    let name = format!("{}-{}", example.topic, example.index);
    let replicas = example.state.replicas.len();
    // Until that topic exists, its minimum is a server property.
    let is_future_log = topic.name == TRANSACTION_STATE_TOPIC && topic.placement.is_empty();
    let min_isr_key = if is_future_log { broker_keys::TRANSACTION_STATE_LOG_MIN_ISR.name() } else { MIN_ISR };
    let min_isr = source(min_isr_key, layout.min_isr_setting(topic, example.leader()), 1);
    let in_sync = format!("{name} has {} of {replicas} replicas in sync", example.state.isr.len());
    let has = if topics.len() > 1 { format!("{} has ", topic.name) } else { String::new() };
    let replicate = cure_for_replication(layout, example, min_isr_key);

    let (id, what, cure) = match flaw {
        Flaw::Unavailable => (
            weakness_id::UNAVAILABLE,
            format!("{subject} cannot be written now: {in_sync}"),
            "Bring back the other replicas.",
        ),
        Flaw::OneReplica => (
            weakness_id::ONE_REPLICA,
            format!(
                "{subject} would stop with one broker, and be lost with its disk: {has}{}",
                layout.replicas_source(topic)
            ),
            replicate.as_str(),
        ),
        Flaw::NoSpareReplica => (
            weakness_id::NO_SPARE_REPLICA,
            format!(
                "{subject} would stop with any one replica, even for a restart: {has}{replicas} replicas, and {min_isr}"
            ),
            replicate.as_str(),
        ),
        Flaw::SameZone => {
            let zone = vital_zone(zones, example).expect("the partition has the flaw");
            let inside = example.state.replicas.iter().filter(|id| zones[zone].contains(*id)).count();
            let verb = if topic.placement.is_empty() { "can have" } else { "has" };
            let cause = format!("{name} {verb} {inside} of its {replicas} replicas in zone {zone}");
            (
                weakness_id::REPLICAS_IN_ONE_ZONE,
                format!("{subject} would stop with one zone: {cause}"),
                cure_for_zones(layout),
            )
        }
        Flaw::OutOfSync => (
            weakness_id::OUT_OF_SYNC,
            format!("{subject} would stop with one more failure: {in_sync}"),
            "Let the other replicas catch up.",
        ),
        Flaw::UncleanElection => (
            weakness_id::UNCLEAN_ELECTION,
            format!(
                "{subject} would lose acknowledged records if a follower lags and the others then fail: {has}{}",
                source(UNCLEAN, layout.unclean_setting(topic), false)
            ),
            "Set unclean.leader.election.enable=false.",
        ),
        Flaw::OneCopy => (
            weakness_id::ONE_COPY,
            format!("{subject} can acknowledge records that only the leader has, even with acks=all: {has}{min_isr}"),
            replicate.as_str(),
        ),
        Flaw::Ephemeral => {
            let origin = layout.node(example.leader()).ephemeral.clone().unwrap_or_default();
            let when = if replicas == 1 { "any rolling restart" } else { "the brokers restart together" };
            let what = format!("{subject} would be empty after {when}: ephemeral storage at {origin}");
            (weakness_id::EPHEMERAL_STORAGE, what, "Give the brokers persistent volumes.")
        }
    };
    let consequence = match example.topic.as_str() {
        OFFSETS_TOPIC if flaw == Flaw::OneCopy => " A group that loses its commits reads records again.",
        _ if flaw >= Flaw::UncleanElection => "",
        OFFSETS_TOPIC => " Meanwhile their groups can neither commit nor rebalance.",
        TRANSACTION_STATE_TOPIC => " Meanwhile their transactions can neither begin nor end.",
        SHARE_STATE_TOPIC => " Meanwhile their share groups make no progress.",
        _ if topic.is_of_connect => " Kafka Connect keeps its connectors and their offsets there.",
        _ => "",
    };
    Weakness::new(id, format!("{what}.{consequence}"), cure, &topics)
}

/// Names all that a partition lacks for three replicas of which two are required, and all that the others need then. So
/// one edit suffices, and creates no weakness.
fn cure_for_replication(layout: &Layout, partition: &PlacedPartition, min_isr_key: &str) -> String {
    let topic = layout.topic_of(partition);
    let min_isr = layout.stated_min_isr(partition);
    let has_minimum_of_brokers = |topic: &Topic| !topic.config.contains_key(MIN_ISR);
    // The brokers' minimum also applies to the other topics, and to those that no input names.
    let raises_all = min_isr < 2 && has_minimum_of_brokers(topic);
    let is_concerned =
        |other: &PlacedPartition| other == partition || (raises_all && has_minimum_of_brokers(layout.topic_of(other)));
    let growing =
        Vec::from_iter(layout.partitions.iter().filter(|one| one.state.replicas.len() < 3 && is_concerned(one)));

    let mut settings = replica_settings(layout, &growing, raises_all);
    let needs_replicas = !settings.is_empty();
    settings.extend(settings_for_first_followers(layout, &growing));
    if min_isr != 2 {
        settings.push(format!("{min_isr_key}=2"));
    }

    let start = if layout.deployment.brokers().count() < 3 { "Run three brokers, and set" } else { "Set" };
    let last = settings.pop().unwrap_or_default();
    let listed = if settings.is_empty() { last } else { format!("{} and {last}", settings.join(", ")) };
    let mut cure = format!("{start} {listed}.");
    if needs_replicas && min_isr < 2 {
        cure += " Reassign the topics that exist to 3 replicas first.";
    } else if needs_replicas {
        cure += " A topic that exists needs a reassignment.";
    }
    if is_example(topic) && topic.replicas.is_none() && partition.state.replicas.len() < 3 {
        cure += " If all your topics state their own replicas, add their files or --replicas.";
    }
    cure
}

/// Returns the settings that give three replicas to the `growing` partitions, and if asked to future topics.
fn replica_settings(layout: &Layout, growing: &[&PlacedPartition], with_future_topics: bool) -> Vec<String> {
    let mut keys: SortedSet<&str> = SortedSet::new();
    let mut with_own_factor: SortedSet<String> = SortedSet::new();
    for partition in growing {
        let topic = layout.topic_of(partition);
        if topic.replicas.is_none() && topic.placement.is_empty() {
            keys.insert(replicas_key(topic).0);
        } else {
            with_own_factor.insert(topic.name.clone());
        }
    }
    if with_future_topics && layout.default_replicas() < 3 {
        keys.insert(DEFAULT_REPLICAS);
    }

    let mut settings = Vec::from_iter(keys.into_iter().map(|key| format!("{key}=3")));
    if !with_own_factor.is_empty() {
        settings.push(format!("a replication factor of 3 for {}", some_names(&with_own_factor)));
    }
    settings
}

/// Returns the settings without which a partition that gets its first followers can lose records in a failover.
fn settings_for_first_followers(layout: &Layout, growing: &[&PlacedPartition]) -> Vec<String> {
    let single = Vec::from_iter(growing.iter().filter(|one| one.state.replicas.len() == 1 && !layout.is_internal(one)));
    let skips_followers =
        |client: &Client| client.config.get("acks").is_some_and(|acks| matches!(acks.value.trim(), "0" | "1"));
    let mut settings = Vec::new();
    if single.iter().any(|partition| partition.allows_unclean_election) {
        settings.push(format!("{UNCLEAN}=false"));
    }
    if !single.is_empty() && layout.deployment.clients.iter().any(skips_followers) {
        settings.push("producer.acks=all".to_owned());
    }
    settings
}

fn cure_for_zones(layout: &Layout) -> &'static str {
    let brokers = || layout.deployment.brokers();
    let zones: SortedSet<&String> = brokers().filter_map(|node| Some(&node.zone.as_ref()?.value)).collect();
    if zones.len() < 3 {
        "Spread the brokers over three zones, or keep two replicas in each of two."
    } else if brokers().any(|node| node.rack.is_none()) {
        "Set broker.rack to each broker's zone, and reassign the topics that exist."
    } else {
        "Reassign them to brokers in different zones."
    }
}
