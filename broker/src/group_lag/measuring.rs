//! One measurement of the lag. It takes the committed offsets from the group coordinator's memory, and asks the share
//! coordinators for the start offsets and the leaders for the bounds of their logs. It writes to no log.

use super::{GroupLag, PartitionLag, TopicLag};
use crate::{
    group_coordinator::share_state::CONCURRENT_CALLS_MAX,
    handlers::Services,
    share_coordinator::{
        persister::{LogBound, ShareState},
        state_partition,
    },
};
use collections::{SortedMap, SortedSet};
use futures_util::{StreamExt, future::join3, stream};
use groups::{ids::GroupId, shard::GroupShard};
use metadata::image::Image;
use protocol::{
    ids::{Offset, TopicPartition},
    share::{SharePartitionKey, StateEpoch},
};
use runtime::{
    task,
    time::{self, Instant},
};
use std::time::Duration;

/// How long a measurement waits for other brokers. Prometheus gives a scrape ten seconds by default.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The most groups in a measurement. Clients can create any number.
const GROUPS_MAX: usize = 10_000;
/// The most topics, counted once for each group.
const TOPICS_MAX: usize = 10_000;
/// The most partitions, counted once for each group.
const PARTITIONS_MAX: usize = 100_000;
/// The length of the longest group id, which each series repeats.
const GROUP_ID_BYTES_MAX: usize = 255;

type Offsets = SortedMap<TopicPartition, Offset>;
type ShareSummaries = SortedMap<SharePartitionKey, ShareState>;

pub(super) async fn measure(services: &Services) -> GroupLag {
    let image = services.metadata.image();
    let mut lag = select_groups(services, &image).await;

    let mut by_leader: SortedMap<_, SortedSet<_>> = SortedMap::new();
    let mut without_commit: SortedMap<_, SortedSet<_>> = SortedMap::new();
    let mut by_share_coordinator: SortedMap<_, SortedSet<_>> = SortedMap::new();
    for topic in &lag.topics {
        for &PartitionLag { tp, offset, .. } in &topic.partitions {
            let leader = image.partition(tp).and_then(|state| state.leader);
            by_leader.entry(leader).or_default().insert(tp);
            if topic.is_share_group {
                let key = SharePartitionKey { group_id: topic.group.to_string(), tp };
                by_share_coordinator.entry(state_partition(&image, &key)).or_default().insert(key);
            } else if offset.is_none() {
                without_commit.entry(leader).or_default().insert(tp);
            }
        }
        yield_if_due().await;
    }

    let persister = &*services.share_persister;
    let deadline = time::now() + TIMEOUT;
    let ask_start = |tp| async move { Some((tp, persister.ask_leader(tp, LogBound::Start).await.ok()?)) };
    let ask_end = |tp| async move { Some((tp, persister.ask_leader(tp, LogBound::HighWatermark).await.ok()?)) };
    let ask_share_coordinator = |key: SharePartitionKey| async move {
        let summary = persister.read_summary(&key, deadline).await.ok()?;
        // The group has initialized the partition with an epoch above 0, so otherwise its state is lost.
        (summary.state_epoch > StateEpoch(0)).then_some((key, summary))
    };
    let high_watermarks = ask_all(by_leader, ask_end, deadline);
    let log_starts = ask_all(without_commit, ask_start, deadline);
    let summaries = ask_all(by_share_coordinator, ask_share_coordinator, deadline);
    let (high_watermarks, log_starts, summaries) = join3(high_watermarks, log_starts, summaries).await;

    for topic in &mut lag.topics {
        if topic.is_share_group {
            topic.count_unfinished(&high_watermarks, &summaries);
        } else {
            topic.count_uncommitted(&log_starts, &high_watermarks);
        }
        yield_if_due().await;
    }
    lag.topics.retain(|topic| !topic.partitions.is_empty());
    lag
}

/// Returns the groups of the loaded shards that fit into the limits, without their lag. Those with members come first,
/// so that abandoned groups cannot displace them.
async fn select_groups(services: &Services, image: &Image) -> GroupLag {
    let mut lag = GroupLag::default();
    let mut partition_count = 0;
    let mut active = Vec::new();
    let mut empty = Vec::new();
    let shards = services.coordinator.all();
    for shard in &shards {
        let _ = shard.read_without_waiting(|groups, _| {
            for (group, member_count) in groups.member_counts() {
                let candidates = if member_count > 0 { &mut active } else { &mut empty };
                candidates.push((shard, group.clone(), member_count));
            }
        });
        yield_if_due().await;
    }
    active.append(&mut empty);
    for (rank, (shard, group, member_count)) in active.into_iter().enumerate() {
        yield_if_due().await;
        if rank >= GROUPS_MAX || group.len() > GROUP_ID_BYTES_MAX {
            lag.omitted_groups += 1;
            continue;
        }
        let room = PARTITIONS_MAX - partition_count;
        let Ok(topics) = shard.read_without_waiting(|groups, _| topics_of(groups, &group, image, room)) else {
            continue;
        };
        let Some(topics) = topics.filter(|topics| lag.topics.len() + topics.len() <= TOPICS_MAX) else {
            lag.omitted_groups += 1;
            continue;
        };
        partition_count += count_partitions(&topics);
        lag.topics.extend(topics);
        lag.member_counts.push((group, member_count));
    }
    lag
}

fn count_partitions(topics: &[TopicLag]) -> usize {
    topics.iter().map(|topic| topic.partitions.len()).sum()
}

/// Returns the partitions of a share group, or all those of the topics that another group subscribes to or has committed
/// in. Returns `None` if they are more than `room`.
fn topics_of(groups: &GroupShard, group: &GroupId, image: &Image, room: usize) -> Option<Vec<TopicLag>> {
    let mut topics = Vec::new();
    if groups.is_share_group(group) {
        for (topic_id, indexes) in groups.share_partitions(group) {
            let Some(topic) = image.topic(topic_id) else { continue };
            let unknown =
                |partition| PartitionLag { tp: TopicPartition { topic_id, partition }, offset: None, lag: None };
            let partitions = indexes.into_iter().map(unknown).collect();
            topics.push(TopicLag {
                group: group.clone(),
                topic: (*topic.name).into(),
                is_share_group: true,
                partitions,
            });
        }
        return (count_partitions(&topics) <= room).then_some(topics);
    }
    let mut names: SortedSet<_> = groups.subscriptions_of(group).into_iter().collect();
    let mut commits = Offsets::new();
    for (name, offsets) in groups.offsets_of(group).into_iter().flatten() {
        let Some(topic) = image.topic_by_name(name) else { continue };
        for (&partition, committed) in offsets {
            // Clients take a negative offset for none.
            if committed.offset >= Offset::ZERO && committed.topic_id.is_none_or(|id| id == topic.id) {
                commits.insert(TopicPartition { topic_id: topic.id, partition }, committed.offset);
                names.insert(name.clone());
            }
        }
    }
    // One commit adds all partitions of its topic, so the limit applies before they are listed.
    let existing = names.iter().filter_map(|name| image.topic_by_name(name));
    if existing.map(|topic| topic.partition_count()).sum::<usize>() > room {
        return None;
    }
    for name in names {
        let Some(topic) = image.topic_by_name(&name) else { continue };
        let mut partitions = Vec::new();
        for (partition, _) in topic.partitions() {
            let tp = TopicPartition { topic_id: topic.id, partition };
            partitions.push(PartitionLag { tp, offset: commits.get(&tp).copied(), lag: None });
        }
        topics.push(TopicLag { group: group.clone(), topic: name, is_share_group: false, partitions });
    }
    Some(topics)
}

/// Returns the answers that arrive before the deadline. Each destination has its own limit on calls in flight, so one
/// that is down delays no other.
async fn ask_all<D, K: Ord, V, F: Future<Output = Option<(K, V)>>>(
    by_destination: SortedMap<D, SortedSet<K>>,
    ask: impl Fn(K) -> F + Copy,
    deadline: Instant,
) -> SortedMap<K, V> {
    let mut calls = stream::SelectAll::new();
    for keys in by_destination.into_values() {
        calls.push(stream::iter(keys).map(ask).buffer_unordered(CONCURRENT_CALLS_MAX));
    }
    let mut answers = SortedMap::new();
    while let Ok(Some(answer)) = time::timeout_at(deadline, calls.next()).await {
        if let Some((key, value)) = answer {
            answers.insert(key, value);
        }
        yield_if_due().await;
    }
    answers
}

async fn yield_if_due() {
    if task::is_time_slice_expired() {
        task::yield_now().await;
    }
}

impl TopicLag {
    /// Without a commit, the whole log counts: the consumer may be failing on its first record.
    fn count_uncommitted(&mut self, log_starts: &Offsets, high_watermarks: &Offsets) {
        for partition in &mut self.partitions {
            if partition.offset.is_none() {
                partition.offset = log_starts.get(&partition.tp).copied();
            }
            if let (Some(offset), Some(end)) = (partition.offset, high_watermarks.get(&partition.tp)) {
                // An offset beyond the end must not cancel the lag of other partitions in the sum.
                partition.lag = Some(end.0.saturating_sub(offset.0).max(0));
            }
        }
    }

    /// Also removes the share partitions that have no start offset yet.
    fn count_unfinished(&mut self, high_watermarks: &Offsets, summaries: &ShareSummaries) {
        self.partitions.retain_mut(|partition| {
            let key = SharePartitionKey { group_id: self.group.to_string(), tp: partition.tp };
            let Some(summary) = summaries.get(&key) else { return true };
            partition.offset = summary.start_offset;
            partition.lag = high_watermarks.get(&partition.tp).and_then(|end| summary.lag(*end));
            summary.start_offset.is_some()
        });
    }
}
