//! Consumer group members. A steady member stays in its group, and commits as its properties say.
//!
//! With churn, members cause frequent rebalances. They commit offsets in one of three modes, leave gracefully or crash,
//! occasionally exceed the poll interval, and rejoin as new dynamic members or as static members. Once the faults have
//! ended, they stay too. All members finish by reading all records.

mod handler;

use super::{ClientSpec, Signals, on_poll_error, processing::RecordProcessor, with_topic_id};
use crate::{
    event::{ClientEvent, GroupMember, MemberAction, MemberEvent, NamedPartition},
    operations::topics,
};
use client::{
    PartitionName,
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
    consumer::{
        Consumer, ConsumerError, ConsumerProtocol, GroupError, GroupOptions, GroupProtocol, InstanceId,
        OffsetAndMetadata, RebalanceListener, group::ListenerFuture,
    },
};
use collections::{SortedMap, SortedSet};
use handler::Handler;
use history::{clients::emit_positions, event::Application};
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex},
};
use runtime::{
    observe, rand,
    sync::{Lock, LockRank, Shutdown},
    time,
};
use scenario::{DeliverySemantics, GroupWorkload, Scenario, Workload};
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// How long a member stays in the group, in milliseconds.
const LIFETIME_MS: std::ops::Range<u64> = 4_000..25_000;
/// The lifetime of a short-lived member, in milliseconds. Such a member leaves before the others have revoked any
/// partitions for it.
const SHORT_LIFETIME_MS: std::ops::Range<u64> = 300..3_000;
const SHORT_LIVED_EVERY: u64 = 3;
/// The delay before the client rejoins as a new member, in milliseconds.
const REJOIN_DELAY_MS: std::ops::Range<u64> = 0..3_000;
/// The timeout of one poll.
const POLL_TIMEOUT: Duration = Duration::from_millis(300);
/// How long a stalled member stops polling. It exceeds the short timeouts of gregor's own tests.
const STALL: Duration = Duration::from_secs(7);
/// The timeout for committing offsets and closing the consumer. Lookups use a fifth of it.
const API_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a steady member waits for a commit: Java's `default.api.timeout.ms`.
const STEADY_COMMIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The `auto.commit.interval.ms` of a member with churn whose properties turn auto-commit off.
const AUTO_COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// How long after the faults have ended a static member of a classic group enforces a rebalance (KIP-568). A static
/// member that rejoins as group leader keeps the existing assignment, and misses partitions that were added or revoked
/// while it was away (KIP-814, `ConsumerCoordinator.onLeaderElected`). Kafka's clients also wait for the next
/// rebalance.
const REBALANCE_AFTER: Duration = Duration::from_secs(15);
/// One in this many polls is followed by a commit.
const COMMITS_EVERY: u64 = 3;
/// One in this many polls is followed by a stall.
const STALL_EVERY: u64 = 60;
/// One in this many revocations is slow, by a duration in `SLOW_REVOKE_MS`.
const SLOW_REVOKE_EVERY: u64 = 4;
const SLOW_REVOKE_MS: std::ops::Range<u64> = 300..4_000;
/// After one in this many commits, an at-most-once member crashes before it has processed all of the committed records.
const CRASHES_EVERY: u64 = 20;

/// How a member commits offsets: synchronously, asynchronously, or by auto-commit.
#[derive(Clone, Copy, PartialEq)]
enum CommitMode {
    Sync,
    Async,
    Auto,
}

/// The combined read progress of a group in one topic. A member with nothing to read stays until the whole group is done, in case it
/// is assigned another member's partitions.
pub(super) struct GroupProgress {
    /// The highest position reached in each partition that was assigned to any member.
    read: Lock<SortedMap<NamedPartition, Offset>>,
    forming: Lock<FormingGroup>,
    /// The names of the clients with this topic that have started, and have not stopped for good.
    clients: Lock<SortedSet<Arc<str>>>,
    /// The topic that their workloads name. A pattern subscription may match others as well.
    topic: String,
    /// The topics that steps create or delete.
    changing: SortedSet<String>,
    /// The bootstrap addresses and the login of the members.
    cluster: ClusterOptions,
}

/// The steady members of a group before the timeline starts.
struct FormingGroup {
    size: usize,
    partitions: usize,
    /// What each process has got.
    members: SortedMap<u32, FormingMember>,
    /// The partitions for which no member has committed yet.
    uncommitted: SortedSet<PartitionName>,
    /// The processes of a share group that have an assignment.
    sharing: SortedSet<u32>,
}

/// The assignment of a member before the timeline starts.
struct FormingMember {
    generation: i32,
    /// The number of the topic's partitions that it owns.
    owned: usize,
    /// Whether it owns no partition of any topic.
    is_idle: bool,
}

/// The group's progress, shared by all of its members.
pub(super) type SharedProgress = Arc<GroupProgress>;

/// Returns whether the workload's clients are group members that stay.
pub(super) fn is_steady(workload: &Workload) -> bool {
    match workload {
        Workload::Group(members) => !members.churn,
        Workload::Share(members) => !members.churn,
        _ => false,
    }
}

/// Returns the progress of a group that has not read anything from a topic yet.
pub(super) fn new_progress(scenario: &Scenario, group: &str, topic: &str, cluster: ClusterOptions) -> SharedProgress {
    let is_member = |other: &&Workload| is_steady(other) && other.group() == group && other.reads(topic);
    let size = scenario.initial_clients().filter(is_member).count();
    let topic = topic.to_owned();
    let count = scenario.initial_topics().find(|initial| initial.name == topic).map_or(0, |topic| topic.partitions);
    let changing = scenario.timeline.iter().filter_map(|step| step.changed_topic()).map(str::to_owned).collect();
    let uncommitted = (0..count).map(|index| PartitionName::new(&topic, PartitionIndex(index))).collect();
    let forming = FormingGroup {
        size,
        partitions: count as usize,
        members: SortedMap::new(),
        uncommitted,
        sharing: SortedSet::new(),
    };
    let read = Lock::new(LockRank::GroupProgress, SortedMap::new());
    let forming = Lock::new(LockRank::GroupProgress, forming);
    let clients = Lock::new(LockRank::GroupProgress, SortedSet::new());
    Arc::new(GroupProgress { read, forming, clients, topic, changing, cluster })
}

impl GroupProgress {
    /// Returns whether all steady members are in one generation, in which they own every partition and have committed an
    /// offset for it. Under KIP-848, partitions still move for some heartbeats after the last member has joined.
    /// The members of a share group need only an assignment.
    pub(super) fn is_ready(&self) -> bool {
        let FormingGroup { size, partitions, members, uncommitted, sharing } = &*self.forming.lock();
        let generations: SortedSet<i32> = members.values().map(|member| member.generation).collect();
        let owned: usize = members.values().map(|member| member.owned).sum();
        // Within the assignment interval (KIP-1263), a new member gets the epoch of the others, and no partition yet.
        let awaits_share =
            members.values().any(|member| member.is_idle) && members.values().any(|member| member.owned > 1);
        let is_stable =
            generations.len() == 1 && generations.first() > Some(&0) && owned == *partitions && !awaits_share;
        sharing.len() == *size || members.len() == *size && is_stable && uncommitted.is_empty()
    }

    pub(super) fn add_client(&self, name: &Arc<str>) {
        self.clients.lock().insert(name.clone());
    }

    pub(super) fn remove_client(&self, name: &str) {
        self.clients.lock().remove(name);
    }

    pub(super) fn has_clients(&self) -> bool {
        !self.clients.lock().is_empty()
    }

    pub(super) fn share_member_assigned(&self, process: u32) {
        self.forming.lock().sharing.insert(process);
    }

    /// Returns a client with the login of the members, whose requests no invariant takes for theirs.
    pub(super) fn new_client(&self) -> Cluster {
        Cluster::new(self.cluster.clone())
    }

    /// Returns the current partitions of the group's topics. It uses a separate client, because the members must
    /// discover added partitions without help. The result is `None` if the cluster does not respond.
    async fn partitions(&self) -> Option<Vec<NamedPartition>> {
        let mut topics: SortedSet<Arc<str>> = self.read.lock().keys().map(|at| at.topic.clone()).collect();
        topics.insert(self.topic.as_str().into());
        let cluster = self.new_client();
        let mut all = Vec::new();
        for topic in topics {
            let admin = || Admin::new(cluster.clone(), API_TIMEOUT);
            if self.changing.contains(&*topic) && topics::is_missing(&admin(), &topic).await {
                continue;
            }
            let found = cluster.topic(&topic, API_TIMEOUT / 5).await;
            let count = found.map_or(0, |found| found.partitions.len() as i32);
            if count == 0 && *topic == *self.topic {
                cluster.close();
                return None;
            }
            all.extend((0..count).map(|at| with_topic_id(&cluster, PartitionName::new(&topic, PartitionIndex(at)))));
        }
        cluster.close();
        Some(all)
    }
}

/// The `group.instance.id` of a client, if it is a static member. All of the client's processes share it.
pub(super) type SharedInstanceId = Arc<OnceLock<Option<InstanceId>>>;

/// Runs one member after another until the run stops. `number` is the unique number of the process.
pub(super) async fn run(cluster: Cluster, spec: &ClientSpec, workload: &GroupWorkload, number: u32) {
    let group = workload.group();
    let pending = &spec.pending;
    let mut incarnation = 0;
    let catch_up_deadline = Arc::new(OnceLock::new());
    // With churn, one in four clients is a static member.
    let name = || InstanceId::try_from(format!("instance-{number}").as_str()).expect("the instance id is valid");
    let drawn = || (workload.churn && rand::range(0..4) == 0).then(name);
    let instance = spec.instance.get_or_init(|| spec.group.instance_id.clone().or_else(drawn)).clone();
    loop {
        let member = GroupMember {
            group: group.clone(),
            reader: ClientEvent::FIRST_MEMBER + number * ClientEvent::IDS_PER_MEMBER + incarnation,
            client: spec.name.clone(),
        };
        incarnation = (incarnation + 1) % ClientEvent::IDS_PER_MEMBER;
        pending.set_member(Some(&member));
        let mut one = MemberProcess::new(&cluster, spec, workload, member, instance.clone());
        if workload.poison.crashes_members() {
            one.processor.share_deadline(Arc::clone(&catch_up_deadline));
        }
        let is_last = one.read(&spec.signals).await;
        pending.set_member(None);
        if is_last || spec.signals.termination.is_received() {
            return;
        }
        time::sleep(Duration::from_millis(rand::range(REJOIN_DELAY_MS))).await;
    }
}

/// Returns the protocol of a new member of the workload's group.
pub(super) fn group_protocol(spec: &ClientSpec, mixes_protocols: bool) -> GroupProtocol {
    match mixes_protocols {
        false => spec.group.protocol.clone(),
        true if rand::range(0..2) == 0 => GroupProtocol::Classic(spec.options.classic_protocol()),
        true => GroupProtocol::Consumer(ConsumerProtocol::default()),
    }
}

/// One incarnation of a group member.
struct MemberProcess {
    cluster: Cluster,
    consumer: Arc<Consumer>,
    events: Arc<EventEmitter>,
    processor: RecordProcessor,
    handler: Handler,
    commits: CommitMode,
    /// Whether auto-commit also runs between polls.
    commits_in_background: bool,
    delivers: DeliverySemantics,
    /// The group's progress in each of the workload's topics.
    progresses: Vec<SharedProgress>,
    /// Whether members of another version may hold up its join.
    has_other_versions: bool,
    /// Whether this is a static member of a classic group with churn.
    is_static: bool,
    /// Whether a fault has ended an earlier process of this client.
    is_restarted: bool,
    /// Whether a fetch waits for more than the first record.
    has_fetch_minimum: bool,
}

/// Emits a member's events for the history, and acts as its rebalance listener.
struct EventEmitter {
    member: GroupMember,
    attempts: AtomicU64,
    has_churn: bool,
}

impl MemberProcess {
    fn new(
        cluster: &Cluster,
        spec: &ClientSpec,
        workload: &GroupWorkload,
        member: GroupMember,
        instance: Option<InstanceId>,
    ) -> Self {
        let GroupWorkload { delivers, churn, mixed_protocols, .. } = *workload;
        let preferred = match spec.group.auto_commit_interval {
            _ if churn => [CommitMode::Sync, CommitMode::Async, CommitMode::Auto][rand::range(0..3) as usize],
            Some(_) => CommitMode::Auto,
            None => CommitMode::Sync,
        };
        let commits = if delivers == DeliverySemantics::AtMostOnce { CommitMode::Sync } else { preferred };
        let protocol = group_protocol(spec, mixed_protocols);
        let is_classic = matches!(protocol, GroupProtocol::Classic(_));
        let is_static = churn && instance.is_some() && is_classic;
        let interval = spec.group.auto_commit_interval.unwrap_or(AUTO_COMMIT_INTERVAL);
        let group = GroupOptions {
            protocol,
            instance_id: instance,
            auto_commit_interval: (commits == CommitMode::Auto).then_some(interval),
            ..spec.group.clone()
        };
        let events = Arc::new(EventEmitter { member, attempts: AtomicU64::new(0), has_churn: churn });
        if let Some(instance) = &group.instance_id {
            events.emit(|| MemberAction::Static { instance: instance.to_string() });
        }
        let options = spec.consumer_options(events.member.reader, Some(group));
        let consumer = Arc::new(Consumer::new(cluster.clone(), options));
        consumer.set_rebalance_listener(events.clone()).expect("the consumer has a group");
        let subscribed = match &workload.pattern {
            None => consumer.subscribe(workload.topics.iter()),
            Some(pattern) if is_classic => consumer.subscribe_pattern(pattern),
            Some(pattern) => consumer.subscribe_remote_pattern(pattern),
        };
        subscribed.expect("the consumer has a group, and the pattern is a valid regular expression");
        if delivers == DeliverySemantics::AtMostOnce {
            events.emit(|| MemberAction::CommitsFirst);
        }
        let process = (events.member.reader - ClientEvent::FIRST_MEMBER) / ClientEvent::IDS_PER_MEMBER;
        let is_restarted = spec.first_process.get() != Some(&process);
        let handler = Handler::new(spec, workload.poison.clone());
        let processor = RecordProcessor::new(spec, events.member.reader);
        Self {
            cluster: cluster.clone(),
            consumer,
            events,
            processor,
            handler,
            commits,
            commits_in_background: commits == CommitMode::Auto && spec.group.commits_in_background,
            delivers,
            progresses: spec.progresses.clone(),
            has_other_versions: spec.has_other_versions,
            is_static,
            is_restarted,
            has_fetch_minimum: spec.options.consumer().fetch_min_bytes > 1,
        }
    }

    /// Before the timeline, commits offset 0 for the partitions that have no offset yet, as if the group had been
    /// running for a while. Otherwise `auto.offset.reset` would decide what a failover costs.
    async fn commit_first_offsets(&self) {
        let assignment = self.consumer.assignment();
        let process = self.events.member.reader / ClientEvent::IDS_PER_MEMBER;
        for progress in &self.progresses {
            let owned = assignment.iter().filter(|partition| *partition.topic == *progress.topic).count();
            let member =
                FormingMember { generation: generation_of(&self.consumer), owned, is_idle: assignment.is_empty() };
            progress.forming.lock().members.insert(process, member);
        }
        let is_awaited = |tp: &&PartitionName| self.progress_in(&tp.topic).forming.lock().uncommitted.contains(*tp);
        let awaited: Vec<&PartitionName> = assignment.iter().filter(is_awaited).collect();
        for partition in &awaited {
            // A seek discards the fetch in flight, so the first records would wait for the minimum twice.
            let is_at_start = self.consumer.position(partition).is_some_and(|position| position.offset == Offset::ZERO);
            if !(self.has_fetch_minimum && is_at_start) {
                self.consumer.seek(partition, Offset::ZERO);
            }
        }
        if !awaited.is_empty() && self.commit(CommitMode::Sync).await {
            for partition in awaited {
                self.progress_in(&partition.topic).forming.lock().uncommitted.remove(partition);
            }
        }
    }

    /// Returns the progress that has a topic. The first one also has those that only a pattern matches.
    fn progress_in(&self, topic: &str) -> &GroupProgress {
        self.progresses.iter().find(|progress| progress.topic == topic).unwrap_or(&self.progresses[0])
    }

    /// Returns the current partitions of the member's topics, unless the cluster does not respond.
    async fn all_partitions(&self) -> Option<Vec<NamedPartition>> {
        let mut all = Vec::new();
        for progress in &self.progresses {
            all.extend(progress.partitions().await?);
        }
        Some(all)
    }

    /// Polls until the member's lifetime expires or the run stops. Returns `true` if the run is stopping.
    async fn read(mut self, Signals { begun, healed, stopping, termination }: &Signals) -> bool {
        let has_churn = self.events.has_churn;
        let lifetime = if rand::range(0..SHORT_LIVED_EVERY) == 0 { SHORT_LIFETIME_MS } else { LIFETIME_MS };
        let until = time::now() + Duration::from_millis(rand::range(lifetime));
        let mut rebalance_at = None;
        let mut all = None;
        while !termination.is_received() {
            if stopping.is_requested() {
                let ends_at = self.processor.gives_up_at();
                if all.is_none() {
                    all = self.all_partitions().await;
                }
                if time::now() >= ends_at || self.has_read_everything(all.as_deref()).await {
                    break;
                }
            } else if !begun.is_requested() {
                self.commit_first_offsets().await;
            } else if healed.is_requested() || !has_churn {
                if self.is_static && *rebalance_at.get_or_insert(time::now() + REBALANCE_AFTER) <= time::now() {
                    self.consumer.enforce_rebalance();
                    self.is_static = false;
                }
            } else if time::now() >= until {
                break;
            } else if rand::range(0..STALL_EVERY) == 0 {
                runtime::select! {
                    () = healed.requested() => {}
                    () = time::sleep(STALL) => {}
                }
            }
            if !self.poll(healed).await {
                self.events.emit(|| MemberAction::Ended);
                return false;
            }
        }
        // If the consumer is not closed, the coordinator removes the member only when its session expires.
        let is_last = stopping.is_requested();
        if is_last {
            self.events.emit(|| MemberAction::StoppedPolling);
            emit_positions(Application::Group(self.events.member.group.clone()), &self.consumer);
        }
        if is_last || termination.is_received() || rand::range(0..3) > 0 {
            self.consumer.close(API_TIMEOUT).await;
        }
        self.events.emit(|| MemberAction::Ended);
        is_last
    }

    /// Polls, processes and commits once. Returns `false` if the member crashes or fails.
    async fn poll(&mut self, healed: &Shutdown) -> bool {
        let mut has_records = false;
        match self.consumer.poll(POLL_TIMEOUT).await {
            Ok(records) => {
                let processed = self.count_to_process(records.len(), healed).await;
                self.handle(&records[..processed]).await;
                self.update_progress();
                if self.handler.has_crashed || (processed > 0 && processed < records.len()) {
                    return false;
                }
                has_records = processed > 0;
            }
            // A group error is fatal, as in an application. A delayed join from an earlier incarnation can fence this
            // one.
            Err(ConsumerError::Group(error)) => {
                // Under KIP-848, the instance id is released once the session of a crashed earlier incarnation expires.
                let is_taken = matches!(
                    error,
                    GroupError::Fenced { .. } | GroupError::Rejected { code: ErrorCode::UnreleasedInstanceId, .. }
                );
                // Its place in the group is released then too, which matters if the group has its maximum size.
                let is_full = matches!(error, GroupError::Rejected { code: ErrorCode::GroupMaxSizeReached, .. });
                // A stopped static member keeps its assignors in the group until its session expires.
                let is_inconsistent =
                    matches!(error, GroupError::Rejected { code: ErrorCode::InconsistentGroupProtocol, .. });
                let waits_for_predecessor =
                    is_taken || (is_full && self.is_restarted) || (is_inconsistent && self.has_other_versions);
                if !waits_for_predecessor {
                    self.events.emit(|| MemberAction::Rejected { error: error.to_string() });
                }
                time::sleep(POLL_TIMEOUT).await;
                return false;
            }
            Err(error) => on_poll_error(&self.cluster, &self.consumer, &error).await,
        }
        let is_due = if self.events.has_churn { rand::range(0..COMMITS_EVERY) == 0 } else { has_records };
        if is_due && self.delivers == DeliverySemantics::AtLeastOnce {
            self.commit(self.commits).await;
        }
        true
    }

    /// Returns how many of the `read` polled records the member processes. An at-most-once member commits first, skips
    /// all records unless the commit is acknowledged, and with churn occasionally crashes partway through them.
    async fn count_to_process(&self, read: usize, healed: &Shutdown) -> usize {
        match self.delivers {
            DeliverySemantics::AtLeastOnce | DeliverySemantics::ExactlyOnce => read,
            DeliverySemantics::AtMostOnce if read == 0 || !self.commit(self.commits).await => 0,
            DeliverySemantics::AtMostOnce
                if self.events.has_churn && !healed.is_requested() && rand::range(0..CRASHES_EVERY) == 0 =>
            {
                rand::range(0..read as u64) as usize
            }
            DeliverySemantics::AtMostOnce => read,
        }
    }

    /// Records the positions of the assigned partitions in the group's progress.
    fn update_progress(&self) {
        for partition in self.consumer.assignment() {
            // Use the position, because it also advances past deleted records.
            let offset = self.consumer.position(&partition).map_or(Offset::ZERO, |position| position.offset);
            let partition = with_topic_id(&self.cluster, partition);
            let progress = self.progress_in(&partition.topic);
            // Until its reset, a position in a topic that was created again can still be that of the deleted one.
            let may_go_back = progress.changing.contains(&*partition.topic);
            let mut positions = progress.read.lock();
            let read = positions.entry(partition).or_insert(Offset::ZERO);
            *read = if may_go_back { offset } else { offset.max(*read) };
        }
    }

    /// Returns whether the group has reached the end offset of every partition in `all`.
    async fn has_read_everything(&self, all: Option<&[NamedPartition]>) -> bool {
        let names: Vec<PartitionName> = all.into_iter().flatten().map(NamedPartition::name).collect();
        let Ok(ends) = self.consumer.end_offsets(&names, API_TIMEOUT / 5).await else { return false };
        let read =
            |at: &NamedPartition| self.progress_in(&at.topic).read.lock().get(at).copied().unwrap_or(Offset::ZERO);
        all.is_some_and(|all| all.iter().all(|at| ends.get(&at.name()).is_some_and(|end| read(at) >= *end)))
    }

    /// Commits the consumed offsets, unless auto-commit is on. Returns `true` only if a synchronous commit succeeded.
    async fn commit(&self, mode: CommitMode) -> bool {
        self.commit_offsets(self.consumer.consumed(), mode).await
    }

    async fn commit_offsets(&self, consumed: SortedMap<PartitionName, OffsetAndMetadata>, mode: CommitMode) -> bool {
        if consumed.is_empty() || mode == CommitMode::Auto {
            return false;
        }
        let attempt = self.events.attempts.fetch_add(1, Ordering::Relaxed);
        let text = self.events.member.commit_metadata(attempt);
        let with_text = consumed
            .into_iter()
            .map(|(partition, committed)| (partition, OffsetAndMetadata { metadata: text.clone(), ..committed }));
        let offsets: SortedMap<PartitionName, OffsetAndMetadata> = with_text.collect();
        let now = self.consumer.membership();
        self.events.emit(|| MemberAction::CommitInvoked {
            attempt,
            id: now.as_ref().map(|now| now.member_id.to_string()).unwrap_or_default(),
            generation: now.map_or(-1, |now| now.generation.0),
            offsets: reported(&offsets),
        });
        let events = self.events.clone();
        let consumer = self.consumer.clone();
        let acknowledged = move || {
            let generation = generation_of(&consumer);
            events.emit(|| MemberAction::CommitAcknowledged { attempt, generation });
        };
        match mode {
            CommitMode::Sync => {
                let timeout = if self.events.has_churn { API_TIMEOUT } else { STEADY_COMMIT_TIMEOUT };
                let is_done = self.consumer.commit_offsets(offsets, timeout).await.is_ok();
                // The client also reports success if an auto-commit has replaced this commit between two attempts.
                if is_done && !self.commits_in_background {
                    acknowledged();
                }
                is_done
            }
            CommitMode::Async | CommitMode::Auto => {
                let done = move |outcome: Result<(), _>| {
                    if outcome.is_ok() {
                        acknowledged();
                    }
                };
                self.consumer.commit_async(offsets, done).expect("the consumer has a group");
                false
            }
        }
    }
}

fn generation_of(consumer: &Consumer) -> i32 {
    consumer.membership().map_or(-1, |metadata| metadata.generation.0)
}

fn reported(offsets: &SortedMap<PartitionName, OffsetAndMetadata>) -> SortedMap<PartitionName, (Offset, String)> {
    offsets
        .iter()
        .map(|(partition, reported)| (partition.clone(), (reported.offset, reported.metadata.clone())))
        .collect()
}

impl EventEmitter {
    fn emit(&self, what: impl FnOnce() -> MemberAction) {
        observe::emit(|| MemberEvent { member: self.member.clone(), action: what() });
    }

    fn emit_released(&self, partitions: &SortedSet<PartitionName>, lost: bool) {
        self.emit(|| MemberAction::Revoked { partitions: partitions.iter().cloned().collect(), lost });
    }
}

impl RebalanceListener for EventEmitter {
    fn on_partitions_assigned<'a>(
        &'a self,
        consumer: &'a Consumer,
        partitions: &'a SortedSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        let now = consumer.membership();
        self.emit(|| MemberAction::Assigned {
            id: now.as_ref().map(|now| now.member_id.to_string()).unwrap_or_default(),
            generation: now.map_or(-1, |now| now.generation.0),
            partitions: partitions.iter().cloned().collect(),
        });
        Box::pin(async move {
            if partitions.is_empty() {
                return;
            }
            let attempt = self.attempts.fetch_add(1, Ordering::Relaxed);
            self.emit(|| MemberAction::FetchInvoked { attempt, partitions: partitions.iter().cloned().collect() });
            // If the fetch times out, the member tries again with its next assignment.
            if let Ok(offsets) = consumer.committed(partitions, API_TIMEOUT / 5).await {
                self.emit(|| MemberAction::FetchCompleted { attempt, offsets: reported(&offsets) });
            }
        })
    }

    fn on_partitions_revoked<'a>(
        &'a self,
        _: &'a Consumer,
        partitions: &'a SortedSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        Box::pin(async move {
            if self.has_churn && rand::range(0..SLOW_REVOKE_EVERY) == 0 {
                time::sleep(Duration::from_millis(rand::range(SLOW_REVOKE_MS))).await;
            }
            self.emit_released(partitions, false);
        })
    }

    fn on_partitions_lost<'a>(
        &'a self,
        _: &'a Consumer,
        partitions: &'a SortedSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        self.emit_released(partitions, true);
        Box::pin(std::future::ready(()))
    }
}
