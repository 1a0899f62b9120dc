//! Finds the selected topics in both clusters, and creates the mirrors and the partitions that the target lacks.
//!
//! A mirror gets its configs once. A later difference is reported and not copied, so that a mistake in the source, such as
//! a short retention, deletes nothing in the target.
//!
//! A topic that a cluster refuses does not hold up the others. Only a promotion needs all of them.

use crate::{
    ClusterRole::{self, Source, Target},
    Mirror, MirrorError, MirrorOptions, MirrorPurpose, STEP_TIMEOUT, admin,
    configs::{self, ConfigPlan, DescribedConfigs},
    requests::{self, FETCH_VERSION_MIN},
};
use client::{ClientError, Cluster, NewTopic, PartitionName};
use collections::{SortedMap, SortedSet};
use metadata::config::{
    mirror::{self, MirrorOrigin},
    retention::Retention,
};
use protocol::{
    ids::{PartitionIndex, TopicId, TopicPartition, WallMillis},
    messages::FetchRequest,
    topic_name::is_internal,
    wording::counted,
};
use runtime::time;
use std::sync::Arc;

/// The mirrors that are not promoted, by their names in the source.
pub(crate) type MirroredTopics = SortedMap<String, Arc<MirroredTopic>>;

pub(crate) struct MirroredTopic {
    pub source: Arc<str>,
    pub target: Arc<str>,
    pub target_id: TopicId,
    pub origin: MirrorOrigin,
    pub partitions: i32,
    /// The source's `delete.retention.ms`, if a missed tombstone must stop the copy.
    pub tombstone_lifetime_ms: Option<i64>,
    /// The mirror's own limits. It counts as unlimited until it has been described.
    pub retention: Retention,
    pub source_retention: Retention,
}

impl MirroredTopic {
    pub fn indexes(&self) -> impl Iterator<Item = PartitionIndex> {
        (0..self.partitions).map(PartitionIndex)
    }

    pub fn name_in(&self, cluster: ClusterRole, partition: PartitionIndex) -> PartitionName {
        let topic = if cluster == Source { &self.source } else { &self.target };
        PartitionName { topic: topic.clone(), partition }
    }

    pub fn id_in(&self, cluster: ClusterRole, partition: PartitionIndex) -> TopicPartition {
        let topic_id = if cluster == Source { self.origin.topic_id } else { self.target_id };
        TopicPartition { topic_id, partition }
    }
}

/// What the patterns select in the source, whether it has a mirror or not.
#[derive(Default)]
pub(crate) struct TopicSelection {
    /// The topics that are not promoted, by their names in the source.
    pub topics: SortedMap<String, SelectedTopic>,
    /// The patterns that match no topic.
    pub unmatched: Vec<String>,
}

pub(crate) struct SelectedTopic {
    /// The name that its mirror has or will get.
    pub target: String,
    pub partitions: i32,
}

/// A selected topic in one cluster.
pub(crate) struct FoundTopic {
    id: TopicId,
    partitions: i32,
    configs: DescribedConfigs,
}

impl FoundTopic {
    pub fn is_promoted(&self) -> bool {
        configs::value(&self.configs, mirror::KEY) == Some(mirror::PROMOTED)
    }

    /// Returns this topic of the target as the mirror of the topic `name`, if it is a mirror.
    pub fn as_mirror(&self, name: &str, options: &MirrorOptions) -> Option<MirroredTopic> {
        Some(MirroredTopic {
            source: name.into(),
            target: options.name_in_target(name).into(),
            target_id: self.id,
            origin: MirrorOrigin::parse(configs::value(&self.configs, mirror::KEY)?)?,
            partitions: self.partitions,
            retention: configs::retention(&self.configs),
            // Without the source's configs, the mirror's are the best guess.
            tombstone_lifetime_ms: self.tombstone_lifetime_ms(options),
            source_retention: configs::retention(&self.configs),
        })
    }

    fn tombstone_lifetime_ms(&self, options: &MirrorOptions) -> Option<i64> {
        configs::tombstone_lifetime_ms(&self.configs).filter(|_| !options.accepts_missed_tombstones)
    }
}

/// The topics of one cluster that the patterns match, by their names in the source.
#[derive(Default)]
pub(crate) struct MatchedTopics {
    pub found: SortedMap<String, FoundTopic>,
    /// Those whose configs the cluster refuses to describe.
    pub refused: SortedMap<String, MirrorError>,
    /// The number of partitions of each topic that is found or refused.
    partition_counts: SortedMap<String, i32>,
    /// Those that start with an underscore, and that only a wildcard matches.
    unselected: Vec<String>,
}

impl MatchedTopics {
    /// Returns a note for each topic that is left out although the user has not asked for that.
    pub fn omissions(&self) -> Vec<String> {
        let why = "because its name starts with an underscore";
        let describe = |name: &String| format!("{name} is left out, {why}: add --topic {name}, or --exclude {name}");
        self.unselected.iter().map(describe).collect()
    }
}

pub(crate) async fn find_topics(
    cluster: &Cluster,
    role: ClusterRole,
    options: &MirrorOptions,
) -> Result<MatchedTopics, MirrorError> {
    let prefix = if role == Source { "" } else { options.prefix.as_str() };
    let mut matched = MatchedTopics::default();
    let mut selected = Vec::new();
    let listed = admin(cluster).list_topics().await;
    for topic in listed.map_err(|error| role.failed("list the topics", error))? {
        let Some(name) = topic.name.strip_prefix(prefix).map(str::to_owned) else { continue };
        if topic.is_internal || is_internal(&name) || options.excluded_topics.matches(&name) {
            continue;
        }
        if options.topics.selects_topic(&name) {
            selected.push((name, topic));
        } else if options.topics.matches(&name) {
            matched.unselected.push(name);
        }
    }

    let names = SortedSet::from_iter(selected.iter().map(|(_, topic)| topic.name.clone()));
    let described = requests::topic_configs(cluster, &names).await;
    let mut described = described.map_err(|error| role.failed("describe the topics", error))?;
    for (name, topic) in selected {
        let Some(result) = described.remove(&topic.name) else { continue };
        let action = format!("describe the configs of {}", topic.name);
        let partitions = topic.partitions as i32;
        matched.partition_counts.insert(name.clone(), partitions);
        match result.map_err(|error| role.failed_for(&name, &action, error)) {
            Ok(configs) => drop(matched.found.insert(name, FoundTopic { id: topic.topic_id, partitions, configs })),
            Err(failure) if failure.is_retriable() => return Err(failure),
            Err(failure) => drop(matched.refused.insert(name, failure)),
        }
    }
    Ok(matched)
}

/// What must be done about the selected topics.
#[derive(Default)]
struct TopicPlan {
    selection: TopicSelection,
    mirrors: MirroredTopics,
    to_create: Vec<(String, FoundTopic)>,
    /// The new numbers of partitions, by the names in the target.
    to_grow: SortedMap<String, i32>,
    failures: Vec<MirrorError>,
}

impl Mirror {
    /// Starts to copy the selected topics and partitions that are new, and stops for promoted and deleted mirrors.
    ///
    /// # Errors
    /// The last failure; earlier ones become notes. Except in a one-time copy, the other topics are copied.
    pub async fn sync_topics(&mut self) -> Result<(), MirrorError> {
        let mut sources = Box::pin(find_topics(&self.source, Source, &self.options)).await?;
        let targets = Box::pin(find_topics(&self.target, Target, &self.options)).await?;
        let cluster_id = self.source.view().cluster_id().unwrap_or_default().to_owned();
        if !self.options.prefix.is_empty() && self.target.view().cluster_id() == Some(cluster_id.as_str()) {
            // Within one cluster, a pattern can match the mirrors themselves.
            sources.found.retain(|name, topic| {
                !(name.starts_with(&self.options.prefix) && topic.configs.contains_key(mirror::KEY))
            });
        }

        for omission in sources.omissions() {
            self.note(omission);
        }

        let mut plan = self.plan(sources, targets, &cluster_id);
        plan.failures = self.set_aside_blocked(std::mem::take(&mut plan.failures));
        plan.mirrors.retain(|name, _| !self.blocked_topics.contains_key(name));
        plan.to_create.retain(|(name, _)| !self.blocked_topics.contains_key(name));
        if plan.failures.is_empty() || self.options.purpose != MirrorPurpose::OneTimeCopy {
            Box::pin(self.carry_out(&mut plan, &cluster_id)).await;
            self.selection.send_replace(plan.selection);
            self.topics.send_replace(plan.mirrors);
        }
        let failures = self.set_aside_blocked(plan.failures);
        self.last_of(failures)
    }

    /// Lets a one-time copy go on without the topics that these failures block. Returns the failures that remain.
    pub(crate) fn set_aside_blocked(&mut self, failures: Vec<MirrorError>) -> Vec<MirrorError> {
        if self.options.purpose != MirrorPurpose::OneTimeCopy {
            return failures;
        }
        let mut remaining = Vec::new();
        for failure in failures {
            let Some(name) = failure.blocked_topic() else {
                remaining.push(failure);
                continue;
            };
            self.topics.send_modify(|topics| drop(topics.remove(&name)));
            self.blocked_topics.entry(name).or_insert(failure);
        }
        remaining
    }

    /// Returns the last failure that needs an operator, or else any, and notes the other such failures.
    pub(crate) fn last_of(&mut self, failures: Vec<MirrorError>) -> Result<(), MirrorError> {
        let (mut temporary, mut lasting): (Vec<_>, Vec<_>) = failures.into_iter().partition(MirrorError::is_retriable);
        let last = lasting.pop().or(temporary.pop());
        for failure in lasting {
            self.note(failure.to_string());
        }
        last.map_or(Ok(()), Err)
    }

    fn plan(&mut self, sources: MatchedTopics, targets: MatchedTopics, cluster_id: &str) -> TopicPlan {
        let purpose = self.options.purpose;
        let is_one_time = purpose == MirrorPurpose::OneTimeCopy;
        let mut plan = TopicPlan::default();
        for (name, target) in &targets.found {
            let Some(mut topic) = target.as_mirror(name, &self.options) else { continue };
            // A one-time copy would promote a continuous mirror without its checks, and its own may be only a slice.
            if topic.origin.cluster_id != cluster_id || is_one_time != topic.origin.is_one_time {
                continue;
            }
            if let Some(source) = sources.found.get(name).filter(|source| source.id == topic.origin.topic_id) {
                topic.tombstone_lifetime_ms = source.tombstone_lifetime_ms(&self.options);
                topic.source_retention = configs::retention(&source.configs);
                if source.partitions > topic.partitions {
                    topic.partitions = source.partitions;
                    plan.to_grow.insert(topic.target.to_string(), source.partitions);
                }
                let configs = ConfigPlan::new(&source.configs, &self.options);
                if purpose == MirrorPurpose::Promotion
                    && let Some(min_isr) = configs.min_isr_lost_in(&target.configs)
                {
                    plan.failures.push(MirrorError::LowerMinIsr(topic.target.to_string(), min_isr));
                }
                let missing = configs.missing_in(&target.configs).join(" ");
                // A change of the config would bring no record back.
                if let Some(key) = configs::compacts_more(&target.configs, &source.configs)
                    && !is_one_time
                    && !self.options.configs.contains_key(key)
                    && !self.options.accepts_later_start
                {
                    let failure = MirrorError::CompactsMore(topic.target.to_string(), key);
                    match purpose {
                        MirrorPurpose::Promotion => plan.failures.push(failure),
                        _ => self.note(failure.to_string()),
                    }
                } else if !missing.is_empty() {
                    let command = format!("gregor config set {missing} --topic {}", topic.target);
                    self.note(format!("the configs of a mirror differ: to copy them, run `{command}` on the target"));
                }
            }
            self.note_other_replica_count(&topic);
            plan.mirrors.insert(name.clone(), Arc::new(topic));
        }

        plan.selection = self.select(&sources, &targets, &plan.mirrors);
        plan.failures.extend(plan.selection.unmatched.iter().cloned().map(MirrorError::NoTopic));
        for (name, source) in sources.found {
            let in_target = self.options.name_in_target(&name);
            match targets.found.get(&name) {
                // The failure is reported below. It hides whether the target's topic is a mirror.
                None if targets.refused.contains_key(&name) => {}
                Some(_) if plan.mirrors.contains_key(&name) => {}
                Some(target) if target.is_promoted() && !is_one_time => {
                    self.note(format!("{in_target} is promoted, and is no longer compared with the source"));
                }
                _ if purpose == MirrorPurpose::Promotion => plan.failures.push(MirrorError::NoMirror(name)),
                Some(_) => plan.failures.push(MirrorError::NameTaken(in_target)),
                None => plan.to_create.push((name, source)),
            }
        }
        plan.failures.extend(sources.refused.into_values());
        plan.failures.extend(targets.refused.into_values());
        plan
    }

    /// The target's metadata has a mirror only once its copy has begun, so the note comes with the next sync.
    fn note_other_replica_count(&mut self, topic: &MirroredTopic) {
        let Some(wanted) = self.options.replicas else { return };
        let Some(current) = self.target.cached_topic(&topic.target) else { return };
        // A partition has more replicas while it is reassigned.
        let Some(count) = current.partitions.values().map(|partition| partition.replicas.len()).min() else { return };
        if current.topic_id == topic.target_id && count as i16 != wanted {
            let name = &topic.target;
            let replicas = counted(count, "replica");
            self.note(format!(
                "the mirror {name} keeps its {replicas}, because --replicas is only for new ones: delete it to copy it \
                 again with {wanted}, or use kafka-reassign-partitions.sh"
            ));
        }
    }

    fn select(&self, sources: &MatchedTopics, targets: &MatchedTopics, mirrors: &MirroredTopics) -> TopicSelection {
        let in_source = Vec::from_iter(sources.found.keys().chain(sources.refused.keys()).map(String::as_str));
        let mut topics = SortedMap::new();
        for &name in &in_source {
            if !targets.found.get(name).is_some_and(FoundTopic::is_promoted) {
                let target = self.options.name_in_target(name);
                topics.insert(name.to_owned(), SelectedTopic { target, partitions: sources.partition_counts[name] });
            }
        }

        let names = Vec::from_iter(in_source.into_iter().chain(mirrors.keys().map(String::as_str)));
        TopicSelection { topics, unmatched: self.options.topics.unmatched(&names) }
    }

    async fn carry_out(&mut self, plan: &mut TopicPlan, cluster_id: &str) {
        for (name, source) in std::mem::take(&mut plan.to_create) {
            match Box::pin(self.create(&name, &source, cluster_id)).await {
                Ok(topic) => drop(plan.mirrors.insert(name, Arc::new(topic))),
                Err(error) => {
                    let concerns_all = error.is_retriable() || error == MirrorError::OldSource;
                    plan.failures.push(error);
                    if concerns_all {
                        break;
                    }
                }
            }
        }

        if !plan.to_grow.is_empty() {
            let results = admin(&self.target).create_partitions(&plan.to_grow, false).await;
            if let Err(error) = results.and_then(|results| results.into_values().collect::<Result<(), _>>()) {
                plan.failures.push(Target.failed("add partitions", error));
            }
        }
    }

    async fn create(
        &mut self,
        name: &str,
        source: &FoundTopic,
        cluster_id: &str,
    ) -> Result<MirroredTopic, MirrorError> {
        let connection = self.source.any_connection(STEP_TIMEOUT).await;
        let connection = connection.map_err(|error| Source.failed("reach a broker", error))?;
        if source.id == TopicId::ZERO || connection.version_of::<FetchRequest>().unwrap_or(0) < FETCH_VERSION_MIN {
            return Err(MirrorError::OldSource);
        }

        let origin = MirrorOrigin {
            is_one_time: self.options.purpose == MirrorPurpose::OneTimeCopy,
            created_at: WallMillis(time::wall_now()),
            topic_id: source.id,
            cluster_id: cluster_id.to_owned(),
        };
        let target = self.options.name_in_target(name);
        let configs = ConfigPlan::new(&source.configs, &self.options);
        let min_isr = configs.min_isr().unwrap_or(1);
        let replicas = self.replicas_for(name, min_isr).await?;
        if replicas < min_isr {
            let replicas = counted(replicas, "replica");
            self.note(format!(
                "{target} has {replicas}, so acks=all waits for no more, despite its min.insync.replicas={min_isr}"
            ));
        }
        let ConfigPlan { copied, left_out, not_inherited } = configs;
        let wanted = NewTopic { configs: copied, ..NewTopic::new(&target, source.partitions, replicas) };
        let wanted = [wanted.with_config(mirror::KEY, &origin.to_string())];

        if !left_out.is_empty() {
            self.note(format!("{target} does not get the source's {}", left_out.join(", ")));
        }
        if !not_inherited.is_empty() {
            self.note(format!("mirrors do not inherit {} from the source's brokers", not_inherited.join(", ")));
        }
        let results = admin(&self.target).create_topics(&wanted, false).await;
        let unanswered = ClientError::UnknownTopic { topic: target.clone() };
        let created = results.and_then(|mut results| results.remove(&target).unwrap_or(Err(unanswered)));
        let created =
            created.map_err(|error| Target.failed_for(name, &format!("create the mirror {target}"), error))?;
        let size = format!("{} and {}", counted(source.partitions, "partition"), counted(replicas, "replica"));
        (self.listener)(&format!("created the mirror {target} with {size}"));

        Ok(MirroredTopic {
            source: name.into(),
            target: target.into(),
            target_id: created.topic_id,
            origin,
            partitions: source.partitions,
            tombstone_lifetime_ms: source.tombstone_lifetime_ms(&self.options),
            retention: Retention::default(),
            source_retention: configs::retention(&source.configs),
        })
    }

    /// A broker that is down counts, so that a restart does not leave a mirror with fewer replicas. A one-time copy
    /// takes what the target has, because producers go on writing to its source.
    async fn replicas_for(&mut self, name: &str, min_isr: i16) -> Result<i16, MirrorError> {
        if let Some(replicas) = self.options.replicas {
            return Ok(replicas);
        }
        let brokers = admin(&self.target).list_brokers().await;
        let brokers = brokers.map_err(|error| Target.failed("list the brokers", error))?;
        let topic = self.source.topic(name, STEP_TIMEOUT).await;
        let topic = topic.map_err(|error| Source.failed_for(name, &format!("describe {name}"), error))?;

        // A partition has more replicas while it is reassigned.
        let counts = topic.partitions.values().map(|partition| partition.replicas.len());
        let in_source = counts.min().unwrap_or(brokers.len());
        if in_source > brokers.len() {
            if (brokers.len() as i16) < min_isr && self.options.purpose != MirrorPurpose::OneTimeCopy {
                return Err(MirrorError::TooFewBrokers(name.to_owned(), min_isr));
            }
            let available = counted(brokers.len(), "broker");
            self.note(format!("{name} has {in_source} replicas in the source, but the target has only {available}"));
        }
        Ok(in_source.min(brokers.len()) as i16)
    }
}
