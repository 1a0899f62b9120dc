//! A client that asks the replicas of a topic about their logs: it looks up offsets of every kind and the ends of leader
//! epochs, and fetches from arbitrary positions, in any version, with and without a session. The reference
//! models judge the responses.
//!
//! It usually sends one request at a time, to a random replica. It asks all its questions of each new leader, and of
//! every replica when the run ends.

use super::{ClientSpec, inspect::keep_pace, neighbours::LastRequests, tenant::pick};
use client::{
    Connection, PartitionName,
    cluster::{Cluster, ConnectionPurpose},
};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex, TopicId},
    messages::{
        FetchRequest, FetchResponse, ListOffsetsRequest, OffsetForLeaderEpochRequest, WireBrokerId,
        fetch_request::{FetchPartition, FetchTopic, ForgottenTopic},
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
        topic_name,
    },
};
use runtime::{rand, time};
use std::{ops::RangeInclusive, time::Duration};

/// How long the client tries to reach a broker. It is short, because the other brokers are not asked meanwhile.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The `replica_id` of a consumer, and that of a debugging tool, which followers answer too.
const CONSUMER: WireBrokerId = WireBrokerId(-1);
const DEBUGGER: WireBrokerId = WireBrokerId(-2);

#[derive(Clone, Copy)]
enum Question {
    Latest,
    MaxTimestamp,
    ByTimestamp,
    /// The earliest offset, or one of those of tiered storage.
    OtherOffset,
    EpochEnd,
    Records,
    /// The next fetch of the session with that broker. No other consumer of the simulator has one.
    Changes,
}

const QUESTIONS: [Question; 7] = [
    Question::Latest,
    Question::MaxTimestamp,
    Question::ByTimestamp,
    Question::OtherOffset,
    Question::EpochEnd,
    Question::Records,
    Question::Changes,
];

/// What the client has learned of a partition. It aims its questions at these boundaries.
#[derive(Default)]
struct KnownLog {
    leader: Option<BrokerId>,
    leader_epoch: i32,
    log_start_offset: i64,
    high_watermark: i64,
    /// The last offset that a lookup has returned.
    offset: i64,
    /// The last timestamp that a lookup has returned.
    timestamp: i64,
}

/// A fetch session (KIP-227). The id and the epoch are 0 until the broker has created it.
struct FetchSession {
    id: i32,
    epoch: i32,
    version: i16,
    last: LastRequests,
}

struct LookupClient<'a> {
    cluster: Cluster,
    topic: &'a str,
    topic_id: TopicId,
    started_at_ms: i64,
    logs: SortedMap<i32, KnownLog>,
    sessions: SortedMap<BrokerId, FetchSession>,
    /// The requests outside of sessions.
    last: LastRequests,
}

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec) {
    let topic = &spec.topic.name;
    cluster.track(topic);
    let mut client = LookupClient {
        cluster,
        topic,
        topic_id: TopicId::ZERO,
        started_at_ms: time::wall_now(),
        logs: SortedMap::new(),
        sessions: SortedMap::new(),
        last: LastRequests::default(),
    };
    let brokers: Vec<BrokerId> = (1..=spec.brokers).map(BrokerId).collect();

    while keep_pace(spec).await {
        for leader in client.find_new_leaders(spec.topic.partitions) {
            client.ask(leader, &QUESTIONS).await;
        }
        if client.ask(pick(&brokers), &[pick(&QUESTIONS)]).await.is_none() {
            client.cluster.request_refresh();
        }
    }
    for broker in brokers {
        client.ask(broker, &QUESTIONS).await;
    }
}

fn between(range: RangeInclusive<i64>) -> i64 {
    range.start() + rand::range(0..range.end().abs_diff(*range.start()) + 1) as i64
}

/// Returns the value, or sometimes one of its neighbours.
fn near(value: i64) -> i64 {
    value + pick(&[-1, 0, 0, 1])
}

/// Returns the latest of these versions, or sometimes any of them.
fn draw_version(versions: RangeInclusive<i64>) -> i16 {
    pick(&[*versions.end(), *versions.end(), between(versions)]) as i16
}

impl KnownLog {
    /// Returns a `current_leader_epoch`: none, the right one, or rarely a wrong one.
    fn draw_current_epoch(&self) -> i32 {
        pick(&[-1, self.leader_epoch, near(self.leader_epoch.into()) as i32])
    }

    fn draw_epoch(&self) -> i32 {
        between(-1..=i64::from(self.leader_epoch) + 1) as i32
    }
}

impl LookupClient<'_> {
    /// Returns the brokers that lead a partition in another leader epoch than at the last call.
    fn find_new_leaders(&mut self, partitions: i32) -> Vec<BrokerId> {
        let mut new_leaders = Vec::new();
        for index in 0..partitions {
            let name = PartitionName::new(self.topic, PartitionIndex(index));
            let Some((leader, topic_id)) = self.cluster.leader_and_topic_id(&name) else { continue };
            self.topic_id = topic_id;

            let log = self.logs.entry(index).or_default();
            if log.leader_epoch != leader.leader_epoch.0 && !new_leaders.contains(&leader.broker) {
                new_leaders.push(leader.broker);
            }
            log.leader = Some(leader.broker);
            log.leader_epoch = leader.leader_epoch.0;
        }
        new_leaders
    }

    /// Asks about all partitions. Returns `None` if the broker does not respond.
    async fn ask(&mut self, broker: BrokerId, questions: &[Question]) -> Option<()> {
        let connection = self.cluster.connection(broker, ConnectionPurpose::General, CONNECT_TIMEOUT).await.ok()?;
        for &question in questions {
            match question {
                Question::EpochEnd => self.find_epoch_ends(&connection).await?,
                Question::Records => {
                    let version = draw_version(4..=17);
                    let request = self.draw_fetch(version);
                    let response = self.last.call(&connection, version, &request).await?;
                    self.note_offsets(&response);
                }
                Question::Changes => self.fetch_in_session(broker, &connection).await?,
                _ => self.list_offsets(broker, &connection, question).await?,
            }
        }
        Some(())
    }

    async fn list_offsets(&mut self, broker: BrokerId, connection: &Connection, question: Question) -> Option<()> {
        let version = draw_version(1..=11).min(connection.version_of::<ListOffsetsRequest>().ok()?);
        let mut topic = ListOffsetsTopic::default().with_name(topic_name(self.topic));
        for (index, log) in &self.logs {
            let timestamp = match question {
                Question::Latest => -1,
                Question::MaxTimestamp => -3,
                Question::ByTimestamp => {
                    let in_run = between(self.started_at_ms..=time::wall_now());
                    pick(&[0, in_run, in_run, time::wall_now(), near(log.timestamp), near(log.timestamp)])
                }
                _ => pick(&[-2, -2, -2, -4, -5, -6]),
            };
            let mut partition = ListOffsetsPartition::default().with_partition_index(*index).with_timestamp(timestamp);
            if version >= 4 {
                partition.current_leader_epoch = log.draw_current_epoch();
            }
            topic.partitions.push(partition);
        }
        let is_leader = self.logs.values().any(|log| log.leader == Some(broker));
        let usual_id = if is_leader { CONSUMER } else { DEBUGGER };
        let replica_id = pick(&[usual_id, usual_id, CONSUMER, DEBUGGER]);
        let mut request = ListOffsetsRequest::default().with_replica_id(replica_id).with_topics(vec![topic]);
        if version >= 2 {
            request.isolation_level = pick(&[0, 1]);
        }

        let response = self.last.call(connection, version, &request).await?;
        for found in &response.topics.first()?.partitions {
            let log = self.logs.get_mut(&found.partition_index)?;
            if found.timestamp >= 0 {
                log.timestamp = found.timestamp;
            }
            if found.offset >= 0 {
                log.offset = found.offset;
            }
            let has_leader_failed = found.error_code != 0 && log.leader == Some(broker);
            if has_leader_failed || found.error_code == ErrorCode::FencedLeaderEpoch.code() {
                self.cluster.request_refresh();
            }
        }
        Some(())
    }

    async fn find_epoch_ends(&mut self, connection: &Connection) -> Option<()> {
        let mut topic = OffsetForLeaderTopic::default().with_topic(topic_name(self.topic));
        for (index, log) in &self.logs {
            let partition = OffsetForLeaderPartition::default()
                .with_partition(*index)
                .with_current_leader_epoch(log.draw_current_epoch())
                .with_leader_epoch(log.draw_epoch());
            topic.partitions.push(partition);
        }
        let request = OffsetForLeaderEpochRequest::default().with_replica_id(CONSUMER).with_topics(vec![topic]);

        let response = self.last.call(connection, draw_version(3..=4), &request).await?;
        for found in &response.topics.first()?.partitions {
            if found.end_offset >= 0 {
                self.logs.get_mut(&found.partition)?.offset = found.end_offset;
            }
        }
        Some(())
    }

    /// Returns a request for all partitions, without a session.
    fn draw_fetch(&self, version: i16) -> FetchRequest {
        let mut topic = FetchTopic::default();
        if version >= 13 {
            topic.topic_id = self.topic_id.0;
        } else {
            topic.topic = topic_name(self.topic);
        }
        for (index, log) in &self.logs {
            let inside = between(log.log_start_offset..=log.high_watermark);
            let offset = pick(&[log.log_start_offset, inside, inside, log.offset, log.high_watermark]);
            let mut partition = FetchPartition::default()
                .with_partition(*index)
                .with_fetch_offset(near(offset))
                .with_partition_max_bytes(1 << between(4..=13));
            if version >= 9 {
                partition.current_leader_epoch = log.draw_current_epoch();
            }
            if version >= 12 {
                partition.last_fetched_epoch = pick(&[-1, log.draw_epoch()]);
            }
            topic.partitions.push(partition);
        }
        FetchRequest::default()
            .with_isolation_level(pick(&[0, 1]))
            .with_max_bytes(1 << between(5..=14))
            .with_topics(vec![topic])
    }

    /// Moves some partitions of the session, mostly to the end of the log, forgets a few, and leaves the others alone.
    async fn fetch_in_session(&mut self, broker: BrokerId, connection: &Connection) -> Option<()> {
        let new_session =
            || FetchSession { id: 0, epoch: 0, version: draw_version(7..=17), last: LastRequests::default() };
        let mut session = self.sessions.remove(&broker).unwrap_or_else(new_session);
        let mut request = self.draw_fetch(session.version).with_min_bytes(1).with_max_wait_ms(pick(&[0, 0, 400]));
        request.session_id = session.id;
        let repeats_epoch = rand::range(0..20) == 0;
        request.session_epoch = session.epoch - i32::from(repeats_epoch);

        let topic = &mut request.topics[0];
        let mut forgotten = ForgottenTopic::default().with_topic(topic.topic.clone()).with_topic_id(topic.topic_id);
        for partition in std::mem::take(&mut topic.partitions) {
            let end = self.logs[&partition.partition].high_watermark;
            match rand::range(0..12) {
                0..2 => topic.partitions.push(partition),
                2 if session.epoch > 0 => forgotten.partitions.push(partition.partition),
                3..8 if session.epoch > 0 => {}
                _ => topic.partitions.push(partition.with_fetch_offset(end).with_last_fetched_epoch(-1)),
            }
        }
        request.forgotten_topics_data.push(forgotten);

        let response = session.last.call(connection, session.version, &request).await?;
        self.note_offsets(&response);
        let id = response.session_id;
        if id != 0 {
            self.sessions.insert(broker, FetchSession { id, epoch: request.session_epoch + 1, ..session });
        }
        Some(())
    }

    fn note_offsets(&mut self, response: &FetchResponse) {
        for found in response.responses.iter().flat_map(|topic| &topic.partitions) {
            if let Some(log) = self.logs.get_mut(&found.partition_index).filter(|_| found.error_code == 0) {
                log.log_start_offset = found.log_start_offset.max(0);
                log.high_watermark = found.high_watermark;
            }
        }
    }
}
