//! Pure. The settings that have no effect on a run, each with the reason and what to write instead.
//!
//! A setting has no effect if the run supplies its own value, does not model it, or if the rest of the scenario
//! overrides or disables it. A limit that a run merely does not reach, such as a long retention, does have an effect.

use crate::{
    Defaults, DeliverySemantics, ProduceWorkload, PropertyMap, Scenario, ServiceWorkload, TopicSpec, Workload,
    WorkloadKind,
    cluster::{OPEN_PROPERTY, RACK_PROPERTY},
    open_question::{OpenQuestion, server_keys},
    properties::{KeyUse, PropertyOwner, flatten},
    schema,
};
use collections::{SortedMap, SortedSet};
use metadata::config::keys::is_security_key;
use metadata::config::keys::{self, ConfigScope};
use metadata::config::{broker_keys, topic_keys};
use protocol::wording::counted_as;

/// The keys that lead to a value in `[cluster]`, a topic or a workload. The name of a property is one of them.
pub(crate) type SettingPath = Vec<String>;

/// The starts of the server properties that only brokers read, and of those that only controllers read.
const BROKER_PREFIXES: [&str; 7] =
    ["broker.heartbeat.", "controlled.", "group.", "offsets.", "replica.", "share.", "transaction"];
const CONTROLLER_PREFIXES: [&str; 5] =
    ["auto.leader.", "controller.quorum.", "delete.topic.", "leader.imbalance.", "metadata.log."];
/// The topic configs that only the log cleaner reads.
const COMPACTION_CONFIGS: [&str; 4] = [
    topic_keys::DELETE_RETENTION_MS.name(),
    topic_keys::MAX_COMPACTION_LAG_MS.name(),
    topic_keys::MIN_CLEANABLE_DIRTY_RATIO.name(),
    topic_keys::MIN_COMPACTION_LAG_MS.name(),
];

/// Why a setting has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NoEffect {
    /// The words after "because".
    pub reason: String,
    /// What to write instead.
    pub advice: &'static str,
}

impl NoEffect {
    pub fn new(reason: impl Into<String>, advice: &'static str) -> Self {
        Self { reason: reason.into(), advice }
    }

    /// Returns the error for a scenario file that has the setting.
    pub fn message(&self, name: &str) -> String {
        format!("'{name}' has no effect, because {}: {}", self.reason, self.advice)
    }
}

const REMOVE: &str = "remove it";
/// The reason for a key or a property that only other kinds of workload have.
pub(crate) const NOT_FOR_THIS_KIND: &str = "this kind of workload does not use it";

/// Returns the reason and the advice of the first rule that applies.
fn first_of<const N: usize>(rules: [(bool, &str, &'static str); N]) -> Option<NoEffect> {
    rules.into_iter().find(|(applies, ..)| *applies).map(|(_, reason, advice)| NoEffect::new(reason, advice))
}

/// A property with a misspelled name or an invalid value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidProperty {
    /// The key as it is written.
    pub name: String,
    /// What is wrong, and what to write instead.
    pub message: String,
    /// Whether the real server or client starts all the same, as if the property were not set.
    pub is_ignored: bool,
}

/// The keys of properties files that have no effect, by file and reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IgnoredProperties(SortedMap<String, SortedMap<String, SortedSet<String>>>);

impl IgnoredProperties {
    /// Adds a key of a file, with the words after "because". A name that may be a part of a secret is hidden.
    pub fn insert(&mut self, file: &str, reason: &str, name: &str) {
        let name = crate::file::shown(name);
        self.0.entry(file.into()).or_default().entry(reason.into()).or_default().insert(name.into());
    }

    /// Adds the keys of another scenario.
    pub fn extend(&mut self, other: &Self) {
        for (file, reason, names) in other.groups() {
            for name in names.iter() {
                self.insert(file, reason, name);
            }
        }
    }

    /// Returns each file and reason, with the keys.
    pub fn groups(&self) -> impl Iterator<Item = (&String, &String, &SortedSet<String>)> {
        self.0.iter().flat_map(|(file, reasons)| reasons.iter().map(move |(reason, names)| (file, reason, names)))
    }

    /// Returns one line that counts the keys and names the `option` that lists them, unless there are none.
    pub fn summary(&self, option: &str) -> Option<String> {
        let keys: SortedSet<_> =
            self.groups().flat_map(|(file, _, all)| all.iter().map(move |it| (file, it))).collect();
        let files = match self.0.len() {
            1 => self.0.keys().next()?.clone(),
            count => format!("{count} properties files"),
        };
        let subject = counted_as(keys.len(), &format!("key of {files} has"), &format!("keys of {files} have"));
        (!keys.is_empty()).then(|| format!("{subject} no effect on a run; {option} says which, and why"))
    }

    /// Returns the [`Self::summary`] of a command that has `--verbose`, or with that option a line for each group.
    pub fn notes(&self, is_verbose: bool) -> Vec<String> {
        let line = |(file, reason, names): (&String, &String, &SortedSet<String>)| {
            format!("{file}: no effect, because {reason}: {}", Vec::from_iter(names.iter().cloned()).join(", "))
        };
        if is_verbose { self.groups().map(line).collect() } else { Vec::from_iter(self.summary("--verbose")) }
    }
}

/// Returns the values that the table of a valid scenario has for its cluster, topics and workloads.
pub(crate) fn settings_in(mut scenario: toml::Table) -> SortedMap<SettingPath, toml::Value> {
    let roots = ["cluster", "topic", "workload"].map(|key| Some((vec![key.to_owned()], scenario.remove(key)?)));
    let mut pending = Vec::from_iter(roots.into_iter().flatten());
    let mut settings = SortedMap::new();
    while let Some((path, value)) = pending.pop() {
        let has_properties = matches!(path[path.len() - 1].as_str(), "properties" | "group_properties")
            || (path.len() == 3 && path[1] == "node_properties");
        let children: Vec<(String, toml::Value)> = match value {
            toml::Value::Table(table) if has_properties => flatten(table).into_iter().flatten().collect(),
            toml::Value::Table(table) => table.into_iter().collect(),
            toml::Value::Array(all) if path.len() == 1 => (0_usize..).map(|at| at.to_string()).zip(all).collect(),
            value => {
                settings.insert(path, value);
                continue;
            }
        };
        pending.extend(children.into_iter().map(|(key, value)| ([&path[..], &[key]].concat(), value)));
    }
    settings
}

/// Returns why a property has no effect in any scenario.
pub(crate) fn never_used(owner: PropertyOwner, name: &str) -> Option<NoEffect> {
    let is_of_share_group =
        matches!(owner, PropertyOwner::Client(keys) if keys.ignored == WorkloadKind::Share.ignored_settings());
    let advice = match name {
        RACK_PROPERTY => "write racks = [\"a\", \"b\", \"c\"] in [cluster], or set it for one node in node_properties",
        "client.rack" => "write 'racks' in [cluster], which the clients take in turn",
        "bootstrap.servers" => "write the ids of those brokers in the workload, as bootstrap = [1, 2]",
        "log.dir" | "log.dirs" => "write 'log_directories' in [cluster]",
        "process.roles" | "controller.quorum.voters" => "write 'controllers' and 'combined' in [cluster]",
        "controller.quorum.bootstrap.servers" => "write dynamic_quorum = true in [cluster]",
        "transactional.id" => "remove it; each client of kind \"transact\" or \"pipeline\" gets one",
        "auto.offset.reset" | "isolation.level" | "session.timeout.ms" | "heartbeat.interval.ms"
            if is_of_share_group =>
        {
            "write it in 'group_properties', with the prefix 'share.'"
        }
        "transaction.remove.expired.transaction.cleanup.interval.ms" => {
            "remove it; a run expires an id after transactional.id.expiration.ms, without waiting for this check"
        }
        "producer.id.expiration.check.interval.ms" => "write log.retention.check.interval.ms, which a run uses for it",
        _ if name.starts_with("zookeeper.") => "write zookeeper = true in [cluster]",
        _ if is_security_key(name) => "write secured = true in [cluster], or remove it",
        _ if owner.classify(name) == KeyUse::NotModelled => {
            "remove it from the scenario only, as it can matter on Kafka"
        }
        _ => REMOVE,
    };
    let reason = match owner.classify(name) {
        KeyUse::Used => return None,
        KeyUse::Replaced if name.starts_with("zookeeper.") => "a run has KRaft",
        KeyUse::Replaced => "a run has its own hosts, ids, credentials and records",
        KeyUse::NotModelled => "a run does not model it",
        KeyUse::OfOtherClient | KeyUse::NotForThisKind => NOT_FOR_THIS_KIND,
        KeyUse::Unknown(_) if keys::find(ConfigScope::Group, name).is_some() => {
            return Some(NoEffect::new(
                "it is a config of a group",
                "write it in 'group_properties', or with 'set group'",
            ));
        }
        KeyUse::Unknown(_) if matches!(owner, PropertyOwner::Client(keys) if keys.library.is_some()) => {
            "the library has no such key"
        }
        KeyUse::Unknown(_) if server_keys::is_classified(name) => "a run does not model it",
        KeyUse::Unknown(_) => "Kafka has no such property",
    };
    Some(NoEffect::new(reason, advice))
}

impl Scenario {
    /// Returns the values that [`Self::to_toml`] writes.
    pub(crate) fn settings(&self) -> SortedMap<SettingPath, toml::Value> {
        settings_in(toml::Table::try_from(self).expect("a scenario serializes to TOML"))
    }

    /// Returns the properties whose names are misspelled or whose values are invalid.
    pub fn invalid_properties(&self) -> Vec<InvalidProperty> {
        let mut copy = self.clone();
        let mut invalid = Vec::new();
        for path in self.settings().into_keys() {
            let (Some((owner, properties)), Some(name)) = (copy.properties_at(&path), path.last()) else { continue };
            let is_unknown = matches!(owner.classify(name), KeyUse::Unknown(_));
            let message = match owner.check(name, &properties[name]) {
                Err(message) => message,
                Ok(()) if is_unknown && owner == PropertyOwner::Topic && !server_keys::is_classified(name) => {
                    format!("a topic has no config '{}', so Kafka rejects it: remove it", crate::file::shown(name))
                }
                Ok(()) => continue,
            };
            let ignores_unknown = match owner {
                PropertyOwner::Server | PropertyOwner::Node => true,
                PropertyOwner::Topic | PropertyOwner::Group => false,
                PropertyOwner::Client(keys) => keys.library.is_some_and(crate::Library::is_java),
            };
            invalid.push(InvalidProperty { name: name.clone(), message, is_ignored: is_unknown && ignores_unknown });
        }
        invalid
    }

    /// Returns the table of the property at `path` and its owner, or `None` if the setting is not a property.
    pub(crate) fn properties_at(&mut self, path: &[String]) -> Option<(PropertyOwner, &mut PropertyMap)> {
        match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["cluster", "properties", _] => Some((PropertyOwner::Server, &mut self.cluster.properties)),
            ["cluster", "node_properties", id, _] => {
                Some((PropertyOwner::Node, self.cluster.node_properties.get_mut(id)?))
            }
            ["topic", at, "properties", _] => {
                Some((PropertyOwner::Topic, &mut self.topics[at.parse::<usize>().ok()?].properties))
            }
            ["workload", at, "properties", _] => {
                let workload = &mut self.workloads[at.parse::<usize>().ok()?];
                Some((workload.property_owner(), &mut workload.settings_mut()?.properties))
            }
            ["workload", at, "group_properties", _] => {
                Some((PropertyOwner::Group, self.workloads[at.parse::<usize>().ok()?].group_properties_mut()?))
            }
            _ => None,
        }
    }

    /// Removes the properties that a scenario file must not set, and adds those that could matter to
    /// [`Self::open_questions`]. Returns their names, by the reason.
    pub fn remove_ignored_properties(&mut self) -> SortedMap<String, SortedSet<String>> {
        self.cluster.detect_zookeeper();
        let whole = self.clone();
        let mut removed = SortedMap::<_, SortedSet<_>>::new();
        for path in whole.settings().into_keys() {
            let (Some((owner, properties)), Some(name)) = (self.properties_at(&path), path.last()) else { continue };
            let value = &properties[name];
            let (reason, question) = if let Some(dropped) = whole.dropped(owner, name) {
                (dropped.reason, whole.question_about_property(owner, name, value))
            } else if let Some(unused) = whole.unused_here(&path) {
                (unused.reason, None)
            } else if owner.check(name, value).is_err() {
                ("a run rejects the value".into(), Some(OpenQuestion::unmodelled(name, value)))
            } else {
                continue;
            };

            properties.remove(name);
            removed.entry(reason).or_default().insert(name.clone());
            if let Some(question) = question {
                self.add_question(question);
            }
        }
        removed
    }

    /// Returns why a property must not reach the nodes or the clients of a run.
    pub(crate) fn dropped(&self, owner: PropertyOwner, name: &str) -> Option<NoEffect> {
        never_used(owner, name).or_else(|| self.cluster.ignored_by_version(name))
    }

    /// Returns why the rest of the scenario leaves a setting without effect. The random search draws each setting on
    /// its own, so this does not apply to what it has generated.
    pub(crate) fn unused_here(&self, path: &[String]) -> Option<NoEffect> {
        let cluster = &self.cluster;
        let workload = |at: &str| self.workloads.get(at.parse::<usize>().ok()?);
        match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            _ if self.generated.is_some() => None,
            ["cluster", "controllers"] => first_of([(
                cluster.combined && cluster.controllers > cluster.brokers,
                "there are fewer brokers to run them on",
                "write combined = false, or remove it",
            )]),
            ["cluster", "kafka" | "zookeeper"] => first_of([(
                cluster.defaults != Defaults::Kafka,
                "the cluster has gregor's defaults",
                "write defaults = \"kafka\"",
            )]),
            ["cluster", "rack_delay"] => first_of([(
                SortedSet::from_iter(cluster.racks.iter().map(String::as_str).chain(cluster.rack_names())).len() < 2,
                "the cluster has fewer than two racks",
                "write racks = [\"a\", \"b\", \"c\"] in [cluster]",
            )]),
            ["cluster", "properties", name] => {
                let is_own =
                    |id: &i32| cluster.node_properties.get(&id.to_string()).is_some_and(|it| it.contains_key(name));
                self.unused_on_nodes(name, &Vec::from_iter(cluster.nodes().into_iter().filter(|id| !is_own(id))))
            }
            ["cluster", "node_properties", id, name] => self.unused_on_nodes(name, &[id.parse().ok()?]),
            ["topic", at, "properties", name] => {
                self.unused_by_topic(self.topics.get(at.parse::<usize>().ok()?)?, name)
            }
            ["workload", at, "properties", name] => workload(at)?.unused_property(name),
            ["workload", at, ref keys @ ..] => workload(at)?.unused_key(keys, self.service().is_some()),
            _ => None,
        }
    }

    /// Returns why a server property has no effect on any of these nodes.
    pub(crate) fn unused_on_nodes(&self, name: &str, nodes: &[i32]) -> Option<NoEffect> {
        use WorkloadKind::{Group, Pipeline, Share, Transact};
        let cluster = &self.cluster;
        let synonyms = keys::broker_key_synonyms(keys::find(ConfigScope::Broker, name)?.name);
        let is_set =
            |other: &&str| !nodes.is_empty() && nodes.iter().all(|id| cluster.properties_of(*id).contains_key(*other));
        if let Some(other) = synonyms.into_iter().take_while(|other| *other != name).find(is_set) {
            return Some(NoEffect::new(format!("{other} takes precedence"), "set that instead"));
        }
        let starts_with = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
        let has_broker = nodes.iter().any(|id| *id <= cluster.brokers);
        let has_controller = nodes.iter().any(|id| cluster.initial_voters().contains(id));
        // Any other client may create topics, or log in.
        let is_plain = |load: &Workload| !matches!(load, Workload::Service(_) | Workload::Internal(_));
        let knows_clients = !self.workloads.is_empty() && self.workloads.iter().all(is_plain);
        let is_only = |key: &str| knows_clients && name == key;
        let has_internal_topics = self.has_workload(&[Group, Share, Transact, Pipeline]);
        first_of([
            (nodes.is_empty(), "every node overrides it", REMOVE),
            (
                self.is_overridden_by_share_groups(name),
                "every share group overrides it",
                "change 'group_properties' instead",
            ),
            (starts_with(&BROKER_PREFIXES) && !has_broker, "only brokers read it", "set it for a broker"),
            (
                starts_with(&CONTROLLER_PREFIXES) && !has_controller,
                "only controllers read it",
                "set it for a controller",
            ),
            (
                knows_clients && !has_internal_topics && self.topic_config_overriding(name).is_some(),
                "every topic overrides it",
                "change the topics instead",
            ),
            (
                is_only(broker_keys::NUM_PARTITIONS.name()),
                "every topic overrides it",
                "write 'partitions' in [[topic]]",
            ),
            (
                is_only(broker_keys::DEFAULT_REPLICATION_FACTOR.name())
                    && self.topics.iter().all(|topic| topic.replicas.is_some()),
                "every topic overrides it",
                "remove 'replicas' from a topic",
            ),
            (
                is_only(OPEN_PROPERTY) && !cluster.secured,
                "the cluster has no authorizer",
                "write secured = true in [cluster]",
            ),
            (
                is_only(broker_keys::REPLICA_SELECTOR_CLASS.name()) && cluster.rack_names().is_empty(),
                "the cluster has no racks",
                "write 'racks' in [cluster]",
            ),
        ])
    }

    fn is_overridden_by_share_groups(&self, name: &str) -> bool {
        let is_overridden = |config| self.share_workloads().all(|it| self.group_config(&it.group(), config).is_some());
        self.has_share_groups() && name.strip_prefix("group.").is_some_and(is_overridden)
    }

    /// Returns the config with which every topic overrides a server property.
    pub(crate) fn topic_config_overriding(&self, name: &str) -> Option<&'static str> {
        keys::topic_keys_for(name).find(|key| self.topics.iter().all(|topic| topic.configs().contains_key(*key)))
    }

    fn unused_by_topic(&self, topic: &TopicSpec, name: &str) -> Option<NoEffect> {
        let has_policy = |word| self.may_have_policy(topic, word);
        first_of([
            (
                COMPACTION_CONFIGS.contains(&name) && !has_policy("compact"),
                "the topic is not compacted",
                "write cleanup.policy = \"compact\"",
            ),
            (
                name.starts_with("retention.") && !has_policy("delete"),
                "the topic is only compacted",
                "write cleanup.policy = \"compact,delete\"",
            ),
        ])
    }
}

impl Workload {
    fn unused_property(&self, name: &str) -> Option<NoEffect> {
        let name = self.library().profile().key(name)?.sets.as_str();
        let options = self.options(Defaults::Kafka);
        let auto_commits = options.text("enable.auto.commit").eq_ignore_ascii_case("true");
        let is_interval = name == "auto.commit.interval.ms";
        let turns_auto_commit_on = name == "enable.auto.commit" && auto_commits;
        let (commits_first, has_churn, mixes_protocols) = match self {
            Self::Group(members) => {
                (members.delivers == DeliverySemantics::AtMostOnce, members.churn, members.mixed_protocols)
            }
            Self::Pipeline(pipeline) => (false, false, pipeline.mixed_protocols),
            _ => (false, false, false),
        };
        first_of([
            (
                name == "transaction.timeout.ms" && !self.is_transactional(),
                "the producer has no transactions",
                "write kind = \"transact\"",
            ),
            (is_interval && !auto_commits, "enable.auto.commit is false", REMOVE),
            (
                (is_interval || turns_auto_commit_on) && commits_first,
                "an at-most-once member commits each poll itself",
                REMOVE,
            ),
            (name == "enable.auto.commit" && has_churn, "with 'churn', each member chooses how it commits", REMOVE),
            (
                matches!(name, "group.protocol" | "group.remote.assignor") && mixes_protocols,
                "with 'mixed_protocols', each member chooses its protocol",
                REMOVE,
            ),
        ])
    }

    /// Returns why the workload's other keys, or a service beside it, leave one of its keys without effect. `path` has
    /// a second key inside a table such as `quotas`.
    fn unused_key(&self, path: &[&str], has_service: bool) -> Option<NoEffect> {
        let kind = self.kind();
        let has_no_poison = self.poison().is_some_and(|poison| poison.records.is_empty());
        let of_any_kind = first_of([
            (path == ["quotas", "producer_byte_rate"] && !kind.produces(), "the clients do not produce", REMOVE),
            (path == ["quotas", "consumer_byte_rate"] && !kind.consumes(), "the clients do not consume", REMOVE),
            (path == ["on_poison"] && has_no_poison, "no record is poison", "write poison = [5]"),
            (
                matches!(path, ["group_properties", name] if name.starts_with("consumer.")),
                "only a consumer group reads it",
                REMOVE,
            ),
        ]);

        let key = *path.first()?;
        of_any_kind.or_else(|| match self {
            Self::Produce(producers) if has_service => producers.unused_by_input(key),
            Self::Produce(_) => first_of([(
                schema::is_input_value(key) || schema::is_topic_input(key),
                "it describes the input of a service",
                "remove it, or add a workload of kind \"service\"",
            )]),
            Self::Share(members) => first_of([(
                key == "renews" && !members.is_slow(),
                "the members take no time",
                "write 'processing_time'",
            )]),
            Self::Pipeline(_) => first_of([(
                matches!(path, ["transactions", "offsets_percent" | "shares_id"]),
                NOT_FOR_THIS_KIND,
                REMOVE,
            )]),
            Self::Service(service) => service.unused_key(key),
            Self::Internal(internal) => first_of([
                (key == "rate_per_s" && !internal.kind.keeps_pace(), NOT_FOR_THIS_KIND, REMOVE),
                (key == "library" && !kind.produces() && !kind.consumes(), NOT_FOR_THIS_KIND, REMOVE),
            ]),
            Self::Consume(_) | Self::Group(_) | Self::Transact(_) => None,
        })
    }
}

impl ProduceWorkload {
    /// Returns why a key has no effect on a workload that writes a service's input.
    fn unused_by_input(&self, key: &str) -> Option<NoEffect> {
        let input = &self.topic_input;
        first_of([
            (matches!(key, "record_bytes" | "bootstrap" | "quotas"), "the workload writes a service's input", REMOVE),
            (key == "rate_per_s" && input.lockstep, "'lockstep' sets the pace", REMOVE),
            (key == "keys" && input.key.is_some(), "'key' gives the keys", REMOVE),
            (key == "keys" && input.key_field.is_some(), "'key_field' gives the keys", REMOVE),
        ])
    }
}

impl ServiceWorkload {
    fn unused_key(&self, key: &str) -> Option<NoEffect> {
        first_of([
            (
                (key == "records" || schema::is_input_value(key)) && !self.topic.is_empty(),
                "the service reads a topic",
                "write it in the \"produce\" workload of that topic",
            ),
            (
                matches!(key, "headers" | "value_format") && self.input_url.is_none(),
                "the input is neither in a topic nor in requests",
                REMOVE,
            ),
        ])
    }
}
