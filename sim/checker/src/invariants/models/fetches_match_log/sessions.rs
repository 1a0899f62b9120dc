//! Pure. The fetch sessions of all brokers, from the requests and the responses alone (KIP-227).

use super::answers::{FetchAnswer, FetchTerms, LogOffsets};
use crate::ledger::{JournalPosition, Ledger, ServedLog};
use collections::SortedMap;
use protocol::{
    ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition},
    messages::FetchRequest,
};
use std::fmt;
use uuid::Uuid;

/// A partition as a request names it: by the topic's id, or before version 13 by its name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SessionPartitionKey {
    index: i32,
    topic_id: TopicId,
    name: Option<String>,
}

impl SessionPartitionKey {
    pub fn new(topic_id: Uuid, name: &str, index: i32) -> Self {
        Self { index, topic_id: TopicId(topic_id), name: (!name.is_empty()).then(|| name.to_owned()) }
    }

    /// Returns the partition, unless the key has only the name of its topic.
    pub fn by_id(&self) -> Option<TopicPartition> {
        self.name.is_none().then_some(TopicPartition { topic_id: self.topic_id, partition: PartitionIndex(self.index) })
    }

    pub fn find_log<'a>(&self, ledger: &'a Ledger, broker: BrokerId) -> Option<ServedLog<'a>> {
        match &self.name {
            Some(name) => ServedLog::find_by_name(ledger, broker, name, self.index),
            None => ServedLog::find(ledger, broker, self.by_id()?),
        }
    }
}

impl fmt::Display for SessionPartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{name}-{}", self.index),
            None => write!(f, "{}-{}", self.topic_id, self.index),
        }
    }
}

/// What a fetcher has last asked of a partition, and what it was last sent.
#[derive(Clone)]
pub(super) struct SessionPartition {
    pub key: SessionPartitionKey,
    pub current_leader_epoch: i32,
    pub fetch_offset: Offset,
    pub last_fetched_epoch: LeaderEpoch,
    pub bytes_max: usize,
    /// `None` at first, and after an error.
    pub last_sent: Option<LogOffsets>,
    /// The only answer of the previous fetch, unless a request has named the partition since.
    pub last_answer: Option<FetchAnswer>,
}

impl fmt::Display for SessionPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, fetch_offset, current_leader_epoch, last_fetched_epoch, .. } = self;
        write!(f, "{key} from {fetch_offset} (leader epoch {current_leader_epoch}, last fetched {last_fetched_epoch})")
    }
}

/// What a request reads.
#[derive(Clone, Default)]
pub(super) struct SessionContents {
    /// Sorted by their keys.
    pub partitions: Vec<SessionPartition>,
    /// When and on which terms their last answers were worked out.
    pub last_read: Option<(JournalPosition, FetchTerms)>,
}

struct Session {
    next_epoch: i32,
    contents: SessionContents,
}

/// The sessions by broker and id. It also has those that a broker has evicted.
#[derive(Default)]
pub(super) struct FetchSessions(SortedMap<(BrokerId, i32), Session>);

impl FetchSessions {
    /// Returns all partitions that a request reads, or `None` if it does not fit its session.
    pub fn on_request(&mut self, broker: BrokerId, request: &FetchRequest) -> Option<SessionContents> {
        let id = (broker, request.session_id);
        if matches!(request.session_epoch, -1 | 0) {
            self.0.remove(&id);
            let mut partitions = Vec::new();
            add_requested(&mut partitions, request);
            return Some(SessionContents { partitions, last_read: None });
        }

        let session = self.0.get_mut(&id).filter(|session| session.next_epoch == request.session_epoch)?;
        session.next_epoch += 1;
        let partitions = &mut session.contents.partitions;
        add_requested(partitions, request);
        for topic in &request.forgotten_topics_data {
            for index in &topic.partitions {
                let key = SessionPartitionKey::new(topic.topic_id, &topic.topic, *index);
                partitions.retain(|partition| partition.key != key);
            }
        }

        // An empty session ends, and the request then reads what it names (`FetchManager.newContext`).
        if partitions.is_empty() {
            add_requested(partitions, request);
        }
        Some(session.contents.clone())
    }

    /// Keeps what a successful response has sent. The session id 0 means that there is no session any more.
    pub fn on_response(&mut self, broker: BrokerId, request: &FetchRequest, id: i32, contents: SessionContents) {
        if id == 0 {
            self.0.remove(&(broker, request.session_id));
        } else {
            self.0.insert((broker, id), Session { next_epoch: request.session_epoch + 1, contents });
        }
    }
}

/// The first entry of a repeated partition counts.
fn add_requested(partitions: &mut Vec<SessionPartition>, request: &FetchRequest) {
    let mut added = Vec::new();
    for topic in request.topics.iter().rev() {
        for entry in topic.partitions.iter().rev() {
            let asked = SessionPartition {
                key: SessionPartitionKey::new(topic.topic_id, &topic.topic, entry.partition),
                current_leader_epoch: entry.current_leader_epoch,
                fetch_offset: Offset(entry.fetch_offset),
                last_fetched_epoch: LeaderEpoch(entry.last_fetched_epoch),
                bytes_max: usize::try_from(entry.partition_max_bytes).unwrap_or(0),
                last_sent: None,
                last_answer: None,
            };
            match partitions.binary_search_by(|partition| partition.key.cmp(&asked.key)) {
                Ok(at) => partitions[at] = SessionPartition { last_sent: partitions[at].last_sent, ..asked },
                Err(_) => added.push(asked),
            }
        }
    }

    if !added.is_empty() {
        partitions.extend(added.into_iter().rev());
        partitions.sort_by(|one, other| one.key.cmp(&other.key));
        partitions.dedup_by(|later, first| later.key == first.key);
    }
}
