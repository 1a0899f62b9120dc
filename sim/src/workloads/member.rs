//! Members of a consumer group who come and go: they read, commit in one of three ways, leave in good order or without a word,
//! are too slow now and then, and come back as somebody else or under a name that they keep.
//!
//! Once everything is whole again they stay until they have read all that there is.

use super::{failed, polled, process::OpenOperations, seen};
use crate::{
    event::{ClientEvent, Member, MemberDid, MemberEvent, NamedPartition},
    scenario::{Assigning, Delivers, Workload},
};
use client::{
    PartitionName,
    cluster::{Cluster, ClusterOptions},
    consumer::{
        Assignor, ClassicProtocol, Consumer, ConsumerError, ConsumerOptions, ConsumerProtocol, GroupError,
        GroupOptions, GroupProtocol, InstanceId, OffsetAndMetadata, RebalanceListener, ResetTo, group::Told,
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
const STAYS_MS: std::ops::Range<u64> = 4_000..25_000;
/// And how long one in so many, who goes before the others have given it anything.
const HURRIES_MS: std::ops::Range<u64> = 300..3_000;
const HURRIES_EVERY: u64 = 3;
/// How long nobody is there in its place, in milliseconds.
const AWAY_MS: std::ops::Range<u64> = 0..3_000;
/// How long one poll may wait for records.
const POLL: Duration = Duration::from_millis(300);
/// A member that is silent for longer is taken for dead.
const SESSION_TIMEOUT: Duration = Duration::from_secs(4);
/// How often it says that it lives.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(700);
/// A member that does not poll for longer leaves.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// How long whoever is slow takes: longer than any of the above.
const SLOW: Duration = Duration::from_secs(7);
/// How long a commit or a question for committed offsets may take.
const ASKS_WITHIN: Duration = Duration::from_secs(5);
/// How long a member stays for what it cannot read once all is written: what has rotted on its only replica nobody can.
const WAITS_MAX: Duration = Duration::from_secs(40);
/// After how long a static member of a classic group asks for a rebalance (KIP-568) once the faults are over. One that comes back
/// as leader goes on with the assignment that there is, and does not know of partitions that were added or given up while it was
/// away (KIP-814, `ConsumerCoordinator.onLeaderElected`): Kafka's clients wait for the next rebalance too.
const ASKS_ANEW_AFTER: Duration = Duration::from_secs(15);
/// One poll in so many is followed by a commit.
const COMMITS_EVERY: u64 = 3;
/// One poll in so many is followed by a long silence.
const SLOW_EVERY: u64 = 60;
/// One time in so many it takes a while to give partitions back, in milliseconds.
const CLINGS_EVERY: u64 = 4;
const CLINGS_MS: std::ops::Range<u64> = 300..4_000;
/// One time in so many a member that commits first ends before it has processed all that it has committed.
const DIES_EVERY: u64 = 20;
/// The rank of the board's lock: a consumer's is taken under it.
const RANK: u8 = 60;

/// How a member commits.
#[derive(Clone, Copy, PartialEq)]
enum Commits {
    AndWaits,
    AndGoesOn,
    WithPolls,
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
pub(super) type Board = Arc<GroupProgress>;

/// The progress of a group that has read nothing.
pub(super) fn board(topic: &str, bootstrap: Vec<String>) -> Board {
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
            let found = cluster.topic(&topic, ASKS_WITHIN / 5).await;
            let count = found.map_or(0, |found| found.partitions.len() as i32);
            if count == 0 && *topic == *self.topic {
                all.clear();
                break;
            }
            all.extend((0..count).map(|at| seen(&cluster, PartitionName::new(&topic, PartitionIndex(at)))));
        }
        cluster.close();
        all
    }
}

/// The `group.instance.id` of a client, if it has one: all of its processes have the same.
pub(super) type Instance = Arc<OnceLock<Option<InstanceId>>>;

/// How the members that one process becomes are told from others.
pub(super) struct Identity {
    /// The process.
    pub number: u32,
    /// The client's static membership.
    pub instance: Instance,
    /// Where the present member is noted.
    pub open: OpenOperations,
}

/// `calm` says that the faults are over: from then on members stay, and do what they should.
pub(super) async fn run(
    cluster: Cluster,
    workload: &Workload,
    board: Board,
    Identity { number, instance, open }: Identity,
    (calm, stopping): (Shutdown, Shutdown),
) {
    let group = workload.group();
    let mut life = 0;
    // Some have a name that they keep.
    let name = || InstanceId::try_from(format!("instance-{number}").as_str()).expect("a name like a topic's");
    let instance = instance.get_or_init(|| (rand::range(0..4) == 0).then(name)).clone();
    loop {
        let member = Member { group: group.clone(), reader: ClientEvent::GROUPED + number * ClientEvent::LIVES + life };
        life = (life + 1) % ClientEvent::LIVES;
        open.join(Some(&member));
        let one = Reader::new(&cluster, workload, board.clone(), member, instance.clone());
        let is_last = one.read(&calm, &stopping).await;
        open.join(None);
        if is_last {
            return;
        }
        time::sleep(Duration::from_millis(rand::range(AWAY_MS))).await;
    }
}

/// One life of one member.
struct Reader {
    cluster: Cluster,
    consumer: Arc<Consumer>,
    notes: Arc<Notes>,
    commits: Commits,
    delivers: Delivers,
    board: Board,
    /// It has a name that it keeps in a classic group.
    is_static: bool,
}

/// What a member tells the world.
struct Notes {
    member: Member,
    attempts: AtomicU64,
}

impl Reader {
    fn new(cluster: &Cluster, workload: &Workload, board: Board, member: Member, instance: Option<InstanceId>) -> Self {
        let drawn = [Commits::AndWaits, Commits::AndGoesOn, Commits::WithPolls][rand::range(0..3) as usize];
        let delivers = workload.delivers;
        let commits = if delivers == Delivers::AtMostOnce { Commits::AndWaits } else { drawn };
        let classic = |assignors: &[Assignor]| {
            GroupProtocol::Classic(ClassicProtocol {
                session_timeout: SESSION_TIMEOUT,
                heartbeat_interval: HEARTBEAT_INTERVAL,
                assignors: assignors.to_vec(),
            })
        };
        let protocol = match workload.assigning {
            Assigning::Eager => classic(&[Assignor::Range, Assignor::RoundRobin]),
            Assigning::Cooperative => classic(&[Assignor::CooperativeSticky]),
            Assigning::Mixed if rand::range(0..2) == 0 => classic(&[Assignor::CooperativeSticky]),
            Assigning::Coordinator | Assigning::Mixed => GroupProtocol::Consumer(ConsumerProtocol::default()),
        };
        let is_static = instance.is_some() && matches!(protocol, GroupProtocol::Classic(_));
        let group = GroupOptions {
            protocol,
            instance_id: instance,
            poll_interval_max: POLL_INTERVAL_MAX,
            commit_interval: (commits == Commits::WithPolls).then_some(Duration::from_secs(1)),
            ..GroupOptions::new(&member.group)
        };
        let is_classic = matches!(group.protocol, GroupProtocol::Classic(_));
        let options = ConsumerOptions {
            group: Some(group),
            reset: Some(ResetTo::Earliest),
            bytes_min: workload.fetch_min_bytes.unwrap_or(1),
            ..ConsumerOptions::default()
        };
        let consumer = Arc::new(Consumer::new(cluster.clone(), options));
        let notes = Arc::new(Notes { member, attempts: AtomicU64::new(0) });
        consumer.set_rebalance_listener(notes.clone()).expect("it has a group");
        let subscribed = match &workload.pattern {
            None => consumer.subscribe([workload.topic.as_str()]),
            Some(pattern) if is_classic => consumer.subscribe_pattern(pattern),
            Some(pattern) => consumer.subscribe_remote_pattern(pattern),
        };
        subscribed.expect("it has a group, and the pattern is a regular expression");
        if delivers == Delivers::AtMostOnce {
            notes.tell(|| MemberDid::CommitsFirst);
        }
        Self { cluster: cluster.clone(), consumer, notes, commits, delivers, board, is_static }
    }

    /// Reads until its time is over, or for good. Answers whether it was for good.
    async fn read(mut self, calm: &Shutdown, stopping: &Shutdown) -> bool {
        let stays = if rand::range(0..HURRIES_EVERY) == 0 { HURRIES_MS } else { STAYS_MS };
        let until = time::now() + Duration::from_millis(rand::range(stays));
        let (mut ends_at, mut asks_at, mut all) = (None, None, Vec::new());
        loop {
            if stopping.is_requested() {
                let ends_at = *ends_at.get_or_insert(time::now() + WAITS_MAX);
                if all.is_empty() {
                    all = self.board.partitions().await;
                }
                if time::now() >= ends_at || self.has_read_everything(&all).await {
                    break;
                }
            } else if calm.is_requested() {
                if self.is_static && *asks_at.get_or_insert(time::now() + ASKS_ANEW_AFTER) <= time::now() {
                    self.consumer.enforce_rebalance();
                    self.is_static = false;
                }
            } else if time::now() >= until {
                break;
            } else if rand::range(0..SLOW_EVERY) == 0 {
                runtime::select! {
                    () = calm.requested() => {}
                    () = time::sleep(SLOW) => {}
                }
            }
            match self.consumer.poll(POLL).await {
                Ok(records) => {
                    let processed = self.processes(records.len(), calm).await;
                    records.iter().take(processed).for_each(|record| polled(record, self.notes.member.reader));
                    self.note_read();
                    if processed > 0 && processed < records.len() {
                        self.notes.tell(|| MemberDid::Ended);
                        return false;
                    }
                }
                // Somebody took over its name, as a join of an earlier life does that comes late: a program ends for it.
                Err(ConsumerError::Group(error)) => {
                    // By KIP-848 the name is free again once the session of an earlier life that crashed is over.
                    let is_taken = matches!(
                        error,
                        GroupError::Fenced { .. } | GroupError::Refused { code: ErrorCode::UnreleasedInstanceId, .. }
                    );
                    if !is_taken {
                        self.notes.tell(|| MemberDid::Refused { why: error.to_string() });
                    }
                    time::sleep(POLL).await;
                    self.notes.tell(|| MemberDid::Ended);
                    return false;
                }
                Err(error) => failed(&self.cluster, &self.consumer, &error).await,
            }
            if rand::range(0..COMMITS_EVERY) == 0 && self.delivers == Delivers::AtLeastOnce {
                self.commit().await;
            }
        }
        // Whoever goes without a word is missed only once its session is over.
        let is_last = stopping.is_requested();
        if is_last {
            self.notes.tell(|| MemberDid::StoppedPolling);
        }
        if is_last || rand::range(0..3) > 0 {
            self.consumer.close(ASKS_WITHIN).await;
        }
        self.notes.tell(|| MemberDid::Ended);
        is_last
    }

    /// How many of so many records that it has read it processes. Whoever commits first and does not know that it has leaves all
    /// of them out; and now and then somebody dies over them.
    async fn processes(&self, read: usize, calm: &Shutdown) -> usize {
        match self.delivers {
            Delivers::AtLeastOnce => read,
            Delivers::AtMostOnce if read == 0 || !self.commit().await => 0,
            Delivers::AtMostOnce if !calm.is_requested() && rand::range(0..DIES_EVERY) == 0 => {
                rand::range(0..read as u64) as usize
            }
            Delivers::AtMostOnce => read,
        }
    }

    /// Writes on the board how far it is in what it has.
    fn note_read(&self) {
        let mut board = self.board.read.lock();
        for partition in self.consumer.assignment() {
            // A position is behind what was deleted, too.
            let is_at = self.consumer.position(&partition).map_or(Offset::ZERO, |position| position.offset);
            let read = board.entry(seen(&self.cluster, partition)).or_insert(Offset::ZERO);
            *read = is_at.max(*read);
        }
    }

    /// Nothing is left to read in any of these partitions for any member of the group.
    async fn has_read_everything(&self, all: &[NamedPartition]) -> bool {
        let names: Vec<PartitionName> = all.iter().map(NamedPartition::name).collect();
        let Ok(ends) = self.consumer.end_offsets(&names, ASKS_WITHIN / 5).await else { return false };
        let board = self.board.read.lock();
        let read = |at: &NamedPartition| board.get(at).copied().unwrap_or(Offset::ZERO);
        !all.is_empty() && all.iter().all(|at| ends.get(&at.name()).is_some_and(|end| read(at) >= *end))
    }

    /// Answers whether it is known to be committed.
    async fn commit(&self) -> bool {
        let consumed = self.consumer.consumed();
        if consumed.is_empty() || self.commits == Commits::WithPolls {
            return false;
        }
        let attempt = self.notes.attempts.fetch_add(1, Ordering::Relaxed);
        let text = self.notes.member.text(attempt);
        let with_text = consumed
            .into_iter()
            .map(|(partition, committed)| (partition, OffsetAndMetadata { metadata: text.clone(), ..committed }));
        let offsets: BTreeMap<PartitionName, OffsetAndMetadata> = with_text.collect();
        let now = self.consumer.group_metadata();
        self.notes.tell(|| MemberDid::CommitInvoked {
            attempt,
            id: now.as_ref().map(|now| now.member_id.to_string()).unwrap_or_default(),
            generation: now.map_or(-1, |now| now.generation.0),
            offsets: told(&offsets),
        });
        let (notes, consumer) = (self.notes.clone(), self.consumer.clone());
        let acknowledged = move || {
            let generation = generation_of(&consumer);
            notes.tell(|| MemberDid::CommitAcknowledged { attempt, generation });
        };
        match self.commits {
            Commits::AndWaits => {
                let is_done = self.consumer.commit_offsets(offsets, ASKS_WITHIN).await.is_ok();
                if is_done {
                    acknowledged();
                }
                is_done
            }
            Commits::AndGoesOn | Commits::WithPolls => {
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

fn told(offsets: &BTreeMap<PartitionName, OffsetAndMetadata>) -> BTreeMap<PartitionName, (Offset, String)> {
    offsets.iter().map(|(partition, told)| (partition.clone(), (told.offset, told.metadata.clone()))).collect()
}

impl Notes {
    fn tell(&self, what: impl FnOnce() -> MemberDid) {
        observe::emit(|| MemberEvent { member: self.member.clone(), what: what() });
    }

    fn gave_up(&self, partitions: &BTreeSet<PartitionName>, lost: bool) {
        self.tell(|| MemberDid::GaveUp { partitions: partitions.iter().cloned().collect(), lost });
    }
}

impl RebalanceListener for Notes {
    fn assigned<'a>(&'a self, consumer: &'a Consumer, partitions: &'a BTreeSet<PartitionName>) -> Told<'a> {
        let now = consumer.group_metadata();
        self.tell(|| MemberDid::Took {
            id: now.as_ref().map(|now| now.member_id.to_string()).unwrap_or_default(),
            generation: now.map_or(-1, |now| now.generation.0),
            partitions: partitions.iter().cloned().collect(),
        });
        Box::pin(async move {
            if partitions.is_empty() {
                return;
            }
            let attempt = self.attempts.fetch_add(1, Ordering::Relaxed);
            self.tell(|| MemberDid::FetchInvoked { attempt, partitions: partitions.iter().cloned().collect() });
            // Whoever is not told in time asks again with the next ones.
            if let Ok(offsets) = consumer.committed(partitions, ASKS_WITHIN / 5).await {
                self.tell(|| MemberDid::FetchAnswered { attempt, offsets: told(&offsets) });
            }
        })
    }

    fn revoked<'a>(&'a self, _: &'a Consumer, partitions: &'a BTreeSet<PartitionName>) -> Told<'a> {
        Box::pin(async move {
            if rand::range(0..CLINGS_EVERY) == 0 {
                time::sleep(Duration::from_millis(rand::range(CLINGS_MS))).await;
            }
            self.gave_up(partitions, false);
        })
    }

    fn lost<'a>(&'a self, _: &'a Consumer, partitions: &'a BTreeSet<PartitionName>) -> Told<'a> {
        self.gave_up(partitions, true);
        Box::pin(std::future::ready(()))
    }
}
