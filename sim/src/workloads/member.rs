//! Members of a consumer group who come and go: they read, commit in one of three ways, leave in good order or without a word,
//! are too slow now and then, and come back as somebody else or under a name that they keep.
//!
//! Once everything is whole again they stay until they have read all that there is.

use super::{emit_polled, on_poll_error, process::PendingOperations, with_topic_id};
use crate::{
    event::{ClientEvent, GroupMember, MemberAction, MemberEvent, NamedPartition},
    scenario::{DeliverySemantics, RebalanceMode, Workload},
};
use client::{
    PartitionName,
    cluster::{Cluster, ClusterOptions},
    consumer::{
        Assignor, ClassicProtocol, Consumer, ConsumerError, ConsumerOptions, ConsumerProtocol, GroupError,
        GroupOptions, GroupProtocol, InstanceId, OffsetAndMetadata, OffsetResetStrategy, RebalanceListener,
        group::ListenerFuture,
    },
};
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex},
};
use runtime::{
    observe, rand,
    sync::{Lock, Shutdown},
    time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// How long a member stays before it goes, in milliseconds.
const LIFETIME_MS: std::ops::Range<u64> = 4_000..25_000;
/// And how long one in so many, who goes before the others have given it anything.
const SHORT_LIFETIME_MS: std::ops::Range<u64> = 300..3_000;
const SHORT_LIVED_EVERY: u64 = 3;
/// How long nobody is there in its place, in milliseconds.
const REJOIN_DELAY_MS: std::ops::Range<u64> = 0..3_000;
/// How long one poll may wait for records.
const POLL_TIMEOUT: Duration = Duration::from_millis(300);
/// A member that is silent for longer is taken for dead.
const SESSION_TIMEOUT: Duration = Duration::from_secs(4);
/// How often it says that it lives.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(700);
/// A member that does not poll for longer leaves.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// How long whoever is slow takes: longer than any of the above.
const STALL: Duration = Duration::from_secs(7);
/// How long a commit or a question for committed offsets may take.
const API_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member stays for what it cannot read once all is written: what has rotted on its only replica nobody can.
const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(40);
/// After how long a static member of a classic group asks for a rebalance (KIP-568) once the faults are over. One that comes back
/// as leader goes on with the assignment that there is, and does not know of partitions that were added or given up while it was
/// away (KIP-814, `ConsumerCoordinator.onLeaderElected`): Kafka's clients wait for the next rebalance too.
const REBALANCE_AFTER: Duration = Duration::from_secs(15);
/// One poll in so many is followed by a commit.
const COMMITS_EVERY: u64 = 3;
/// One poll in so many is followed by a long silence.
const STALL_EVERY: u64 = 60;
/// One time in so many it takes a while to give partitions back, in milliseconds.
const SLOW_REVOKE_EVERY: u64 = 4;
const SLOW_REVOKE_MS: std::ops::Range<u64> = 300..4_000;
/// One time in so many a member that commits first ends before it has processed all that it has committed.
const CRASHES_EVERY: u64 = 20;
/// The rank of the board's lock: a consumer's is taken under it.
const RANK: u8 = 60;

/// How a member commits.
#[derive(Clone, Copy, PartialEq)]
enum CommitMode {
    Sync,
    Async,
    Auto,
}

/// How far the members of a group have read: one that has nothing to read stays for what the others leave.
pub(super) struct GroupProgress {
    /// In each partition that one of them was given.
    read: Lock<BTreeMap<NamedPartition, Offset>>,
    /// The topic that the group reads in any case.
    topic: String,
    /// Where the cluster is found.
    bootstrap: Vec<String>,
}

/// The same, shared by all members.
pub(super) type SharedProgress = Arc<GroupProgress>;

/// The progress of a group that has read nothing.
pub(super) fn new_progress(topic: &str, bootstrap: Vec<String>) -> SharedProgress {
    Arc::new(GroupProgress { read: Lock::new(RANK, BTreeMap::new()), topic: topic.to_owned(), bootstrap })
}

impl GroupProgress {
    /// The partitions that the group's topics have now, as another client sees them: its members are to find by themselves those
    /// that were added. None where the cluster does not answer.
    async fn partitions(&self) -> Vec<NamedPartition> {
        let mut topics: BTreeSet<Arc<str>> = self.read.lock().keys().map(|at| at.topic.clone()).collect();
        topics.insert(self.topic.as_str().into());
        let cluster = Cluster::new(ClusterOptions::new(self.bootstrap.clone()));
        let mut all = Vec::new();
        for topic in topics {
            let found = cluster.topic(&topic, API_TIMEOUT / 5).await;
            let count = found.map_or(0, |found| found.partitions.len() as i32);
            if count == 0 && *topic == *self.topic {
                all.clear();
                break;
            }
            all.extend((0..count).map(|at| with_topic_id(&cluster, PartitionName::new(&topic, PartitionIndex(at)))));
        }
        cluster.close();
        all
    }
}

/// The `group.instance.id` of a client, if it has one: all of its processes have the same.
pub(super) type SharedInstanceId = Arc<OnceLock<Option<InstanceId>>>;

/// How the members that one process becomes are told from others.
pub(super) struct MemberIdentity {
    /// The process.
    pub number: u32,
    /// The client's static membership.
    pub instance: SharedInstanceId,
    /// Where the present member is noted.
    pub pending: PendingOperations,
}

/// `calm` says that the faults are over: from then on members stay, and do what they should.
pub(super) async fn run(
    cluster: Cluster,
    workload: &Workload,
    progress: SharedProgress,
    MemberIdentity { number, instance, pending }: MemberIdentity,
    (healed, stopping): (Shutdown, Shutdown),
) {
    let group = workload.group();
    let mut incarnation = 0;
    // Some have a name that they keep.
    let name = || InstanceId::try_from(format!("instance-{number}").as_str()).expect("a name like a topic's");
    let instance = instance.get_or_init(|| (rand::range(0..4) == 0).then(name)).clone();
    loop {
        let member = GroupMember {
            group: group.clone(),
            reader: ClientEvent::FIRST_MEMBER + number * ClientEvent::IDS_PER_MEMBER + incarnation,
        };
        incarnation = (incarnation + 1) % ClientEvent::IDS_PER_MEMBER;
        pending.set_member(Some(&member));
        let one = MemberProcess::new(&cluster, workload, progress.clone(), member, instance.clone());
        let is_last = one.read(&healed, &stopping).await;
        pending.set_member(None);
        if is_last {
            return;
        }
        time::sleep(Duration::from_millis(rand::range(REJOIN_DELAY_MS))).await;
    }
}

/// One life of one member.
struct MemberProcess {
    cluster: Cluster,
    consumer: Arc<Consumer>,
    events: Arc<EventEmitter>,
    commits: CommitMode,
    delivers: DeliverySemantics,
    progress: SharedProgress,
    /// It has a name that it keeps in a classic group.
    is_static: bool,
}

/// What a member tells the world.
struct EventEmitter {
    member: GroupMember,
    attempts: AtomicU64,
}

impl MemberProcess {
    fn new(
        cluster: &Cluster,
        workload: &Workload,
        progress: SharedProgress,
        member: GroupMember,
        instance: Option<InstanceId>,
    ) -> Self {
        let drawn = [CommitMode::Sync, CommitMode::Async, CommitMode::Auto][rand::range(0..3) as usize];
        let delivers = workload.delivers;
        let commits = if delivers == DeliverySemantics::AtMostOnce { CommitMode::Sync } else { drawn };
        let classic = |assignors: &[Assignor]| {
            GroupProtocol::Classic(ClassicProtocol {
                session_timeout: SESSION_TIMEOUT,
                heartbeat_interval: HEARTBEAT_INTERVAL,
                assignors: assignors.to_vec(),
            })
        };
        let protocol = match workload.assigning {
            RebalanceMode::Eager => classic(&[Assignor::Range, Assignor::RoundRobin]),
            RebalanceMode::Cooperative => classic(&[Assignor::CooperativeSticky]),
            RebalanceMode::Mixed if rand::range(0..2) == 0 => classic(&[Assignor::CooperativeSticky]),
            RebalanceMode::Coordinator | RebalanceMode::Mixed => GroupProtocol::Consumer(ConsumerProtocol::default()),
        };
        let is_static = instance.is_some() && matches!(protocol, GroupProtocol::Classic(_));
        let group = GroupOptions {
            protocol,
            instance_id: instance,
            max_poll_interval: POLL_INTERVAL_MAX,
            auto_commit_interval: (commits == CommitMode::Auto).then_some(Duration::from_secs(1)),
            ..GroupOptions::new(&member.group)
        };
        let is_classic = matches!(group.protocol, GroupProtocol::Classic(_));
        let options = ConsumerOptions {
            group: Some(group),
            auto_offset_reset: Some(OffsetResetStrategy::Earliest),
            fetch_min_bytes: workload.fetch_min_bytes.unwrap_or(1),
            ..ConsumerOptions::default()
        };
        let consumer = Arc::new(Consumer::new(cluster.clone(), options));
        let events = Arc::new(EventEmitter { member, attempts: AtomicU64::new(0) });
        consumer.set_rebalance_listener(events.clone()).expect("it has a group");
        let subscribed = match &workload.pattern {
            None => consumer.subscribe([workload.topic.as_str()]),
            Some(pattern) if is_classic => consumer.subscribe_pattern(pattern),
            Some(pattern) => consumer.subscribe_remote_pattern(pattern),
        };
        subscribed.expect("it has a group, and the pattern is a regular expression");
        if delivers == DeliverySemantics::AtMostOnce {
            events.emit(|| MemberAction::CommitsFirst);
        }
        Self { cluster: cluster.clone(), consumer, events, commits, delivers, progress, is_static }
    }

    /// Reads until its time is over, or for good. Answers whether it was for good.
    async fn read(mut self, healed: &Shutdown, stopping: &Shutdown) -> bool {
        let lifetime = if rand::range(0..SHORT_LIVED_EVERY) == 0 { SHORT_LIFETIME_MS } else { LIFETIME_MS };
        let until = time::now() + Duration::from_millis(rand::range(lifetime));
        let (mut ends_at, mut rebalance_at, mut all) = (None, None, Vec::new());
        loop {
            if stopping.is_requested() {
                let ends_at = *ends_at.get_or_insert(time::now() + FINAL_READ_TIMEOUT);
                if all.is_empty() {
                    all = self.progress.partitions().await;
                }
                if time::now() >= ends_at || self.has_read_everything(&all).await {
                    break;
                }
            } else if healed.is_requested() {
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
            match self.consumer.poll(POLL_TIMEOUT).await {
                Ok(records) => {
                    let processed = self.count_to_process(records.len(), healed).await;
                    records.iter().take(processed).for_each(|record| emit_polled(record, self.events.member.reader));
                    self.update_progress();
                    if processed > 0 && processed < records.len() {
                        self.events.emit(|| MemberAction::Ended);
                        return false;
                    }
                }
                // Somebody took over its name, as a join of an earlier life does that comes late: a program ends for it.
                Err(ConsumerError::Group(error)) => {
                    // By KIP-848 the name is free again once the session of an earlier life that crashed is over.
                    let is_taken = matches!(
                        error,
                        GroupError::Fenced { .. } | GroupError::Rejected { code: ErrorCode::UnreleasedInstanceId, .. }
                    );
                    if !is_taken {
                        self.events.emit(|| MemberAction::Rejected { error: error.to_string() });
                    }
                    time::sleep(POLL_TIMEOUT).await;
                    self.events.emit(|| MemberAction::Ended);
                    return false;
                }
                Err(error) => on_poll_error(&self.cluster, &self.consumer, &error).await,
            }
            if rand::range(0..COMMITS_EVERY) == 0 && self.delivers == DeliverySemantics::AtLeastOnce {
                self.commit().await;
            }
        }
        // Whoever goes without a word is missed only once its session is over.
        let is_last = stopping.is_requested();
        if is_last {
            self.events.emit(|| MemberAction::StoppedPolling);
        }
        if is_last || rand::range(0..3) > 0 {
            self.consumer.close(API_TIMEOUT).await;
        }
        self.events.emit(|| MemberAction::Ended);
        is_last
    }

    /// How many of so many records that it has read it processes. Whoever commits first and does not know that it has leaves all
    /// of them out; and now and then somebody dies over them.
    async fn count_to_process(&self, read: usize, healed: &Shutdown) -> usize {
        match self.delivers {
            DeliverySemantics::AtLeastOnce => read,
            DeliverySemantics::AtMostOnce if read == 0 || !self.commit().await => 0,
            DeliverySemantics::AtMostOnce if !healed.is_requested() && rand::range(0..CRASHES_EVERY) == 0 => {
                rand::range(0..read as u64) as usize
            }
            DeliverySemantics::AtMostOnce => read,
        }
    }

    /// Writes on the board how far it is in what it has.
    fn update_progress(&self) {
        let mut progress = self.progress.read.lock();
        for partition in self.consumer.assignment() {
            // A position is behind what was deleted, too.
            let offset = self.consumer.position(&partition).map_or(Offset::ZERO, |position| position.offset);
            let read = progress.entry(with_topic_id(&self.cluster, partition)).or_insert(Offset::ZERO);
            *read = offset.max(*read);
        }
    }

    /// Nothing is left to read in any of these partitions for any member of the group.
    async fn has_read_everything(&self, all: &[NamedPartition]) -> bool {
        let names: Vec<PartitionName> = all.iter().map(NamedPartition::name).collect();
        let Ok(ends) = self.consumer.end_offsets(&names, API_TIMEOUT / 5).await else { return false };
        let progress = self.progress.read.lock();
        let read = |at: &NamedPartition| progress.get(at).copied().unwrap_or(Offset::ZERO);
        !all.is_empty() && all.iter().all(|at| ends.get(&at.name()).is_some_and(|end| read(at) >= *end))
    }

    /// Answers whether it is known to be committed.
    async fn commit(&self) -> bool {
        let consumed = self.consumer.consumed();
        if consumed.is_empty() || self.commits == CommitMode::Auto {
            return false;
        }
        let attempt = self.events.attempts.fetch_add(1, Ordering::Relaxed);
        let text = self.events.member.commit_metadata(attempt);
        let with_text = consumed
            .into_iter()
            .map(|(partition, committed)| (partition, OffsetAndMetadata { metadata: text.clone(), ..committed }));
        let offsets: BTreeMap<PartitionName, OffsetAndMetadata> = with_text.collect();
        let now = self.consumer.group_metadata();
        self.events.emit(|| MemberAction::CommitInvoked {
            attempt,
            id: now.as_ref().map(|now| now.member_id.to_string()).unwrap_or_default(),
            generation: now.map_or(-1, |now| now.generation.0),
            offsets: reported(&offsets),
        });
        let (events, consumer) = (self.events.clone(), self.consumer.clone());
        let acknowledged = move || {
            let generation = generation_of(&consumer);
            events.emit(|| MemberAction::CommitAcknowledged { attempt, generation });
        };
        match self.commits {
            CommitMode::Sync => {
                let is_done = self.consumer.commit_offsets(offsets, API_TIMEOUT).await.is_ok();
                if is_done {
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
                self.consumer.commit_async(offsets, done).expect("it has a group");
                false
            }
        }
    }
}

fn generation_of(consumer: &Consumer) -> i32 {
    consumer.group_metadata().map_or(-1, |metadata| metadata.generation.0)
}

fn reported(offsets: &BTreeMap<PartitionName, OffsetAndMetadata>) -> BTreeMap<PartitionName, (Offset, String)> {
    offsets
        .iter()
        .map(|(partition, reported)| (partition.clone(), (reported.offset, reported.metadata.clone())))
        .collect()
}

impl EventEmitter {
    fn emit(&self, what: impl FnOnce() -> MemberAction) {
        observe::emit(|| MemberEvent { member: self.member.clone(), action: what() });
    }

    fn emit_released(&self, partitions: &BTreeSet<PartitionName>, lost: bool) {
        self.emit(|| MemberAction::Revoked { partitions: partitions.iter().cloned().collect(), lost });
    }
}

impl RebalanceListener for EventEmitter {
    fn on_partitions_assigned<'a>(
        &'a self,
        consumer: &'a Consumer,
        partitions: &'a BTreeSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        let now = consumer.group_metadata();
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
            // Whoever is not told in time asks again with the next ones.
            if let Ok(offsets) = consumer.committed(partitions, API_TIMEOUT / 5).await {
                self.emit(|| MemberAction::FetchCompleted { attempt, offsets: reported(&offsets) });
            }
        })
    }

    fn on_partitions_revoked<'a>(
        &'a self,
        _: &'a Consumer,
        partitions: &'a BTreeSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        Box::pin(async move {
            if rand::range(0..SLOW_REVOKE_EVERY) == 0 {
                time::sleep(Duration::from_millis(rand::range(SLOW_REVOKE_MS))).await;
            }
            self.emit_released(partitions, false);
        })
    }

    fn on_partitions_lost<'a>(
        &'a self,
        _: &'a Consumer,
        partitions: &'a BTreeSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        self.emit_released(partitions, true);
        Box::pin(std::future::ready(()))
    }
}
