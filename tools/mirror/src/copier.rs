//! The task that copies records. It groups the partitions by their *route*, the leaders in the source and in the target,
//! and keeps one round running for each route. So a slow broker delays only its own partitions.

use crate::{
    ClusterRole::{Source, Target},
    CopyStatus, PartitionProgress,
    partition::PartitionCopy,
    round::{CopyContext, Route},
    topics::{MirroredTopics, TopicSelection},
};
use client::PartitionName;
use collections::{SortedMap, SortedSet};
use futures_util::{StreamExt, stream::FuturesUnordered};
use protocol::ids::{PartitionIndex, TopicPartition};
use runtime::sync::watch;

/// The status of each partition that the copier has, by its id in the target.
type Statuses = SortedMap<TopicPartition, CopyStatus>;

/// A view of the partitions of a [`Mirror`](crate::Mirror). Cheap to clone.
#[derive(Clone)]
pub struct MirrorProgress {
    topics: watch::Receiver<MirroredTopics>,
    selection: watch::Receiver<TopicSelection>,
    statuses: watch::Receiver<Statuses>,
}

impl MirrorProgress {
    /// Returns every partition of the mirrors that are not promoted, sorted by name.
    pub fn partitions(&self) -> Vec<PartitionProgress> {
        let topics = MirroredTopics::clone(&self.topics.borrow());
        let statuses = self.statuses.borrow();
        let mut partitions = Vec::new();
        for topic in topics.values() {
            for index in topic.indexes() {
                partitions.push(PartitionProgress {
                    source: topic.name_in(Source, index),
                    target: topic.name_in(Target, index),
                    status: statuses.get(&topic.id_in(Target, index)).cloned().unwrap_or_default(),
                });
            }
        }
        partitions
    }

    /// Returns the partitions of the selected topics that are neither copied nor promoted, sorted by name. Such a topic
    /// waits for an operator, as when a missing permission keeps its mirror from being created.
    pub fn waiting_partitions(&self) -> Vec<PartitionProgress> {
        let mirrors = MirroredTopics::clone(&self.topics.borrow());
        let selection = self.selection.borrow();
        let mut partitions = Vec::new();
        for (name, topic) in selection.topics.iter().filter(|(name, _)| !mirrors.contains_key(name.as_str())) {
            for index in (0..topic.partitions).map(PartitionIndex) {
                partitions.push(PartitionProgress {
                    source: PartitionName::new(name, index),
                    target: PartitionName::new(&topic.target, index),
                    status: CopyStatus::default(),
                });
            }
        }
        partitions
    }

    /// Returns the patterns that match no topic. The source hides a topic that the copier may not describe.
    pub fn unmatched_patterns(&self) -> Vec<String> {
        self.selection.borrow().unmatched.clone()
    }
}

pub(crate) struct Copier {
    context: CopyContext,
    wanted: watch::Receiver<MirroredTopics>,
    /// The last value of `wanted`.
    topics: MirroredTopics,
    statuses: watch::Sender<Statuses>,
    /// The partitions that are in no round. Those that lack a leader have no route.
    waiting: SortedMap<Option<Route>, Vec<PartitionCopy>>,
    busy: SortedSet<Option<Route>>,
}

impl Copier {
    pub fn new(
        context: CopyContext,
        wanted: watch::Receiver<MirroredTopics>,
        selection: watch::Receiver<TopicSelection>,
    ) -> (Self, MirrorProgress) {
        let (statuses, published) = watch::channel(Statuses::new());
        let progress = MirrorProgress { topics: wanted.clone(), selection, statuses: published };
        let topics = MirroredTopics::new();
        (Self { context, wanted, topics, statuses, waiting: SortedMap::new(), busy: SortedSet::new() }, progress)
    }

    /// Runs until the sender of the topics is dropped.
    pub async fn run(mut self) {
        let mut rounds = FuturesUnordered::new();
        loop {
            for (route, copies) in std::mem::take(&mut self.waiting) {
                if self.busy.insert(route) {
                    let context = self.context.clone();
                    rounds.push(async move { (route, context.run(route, copies).await) });
                } else {
                    self.waiting.insert(route, copies);
                }
            }

            runtime::select! {
                changed = self.wanted.changed() => match changed {
                    Ok(()) => self.add_new_partitions(),
                    Err(_) => return,
                },
                Some((route, copies)) = rounds.next() => {
                    self.busy.remove(&route);
                    for copy in copies {
                        self.enqueue(copy);
                    }
                }
            }
        }
    }

    fn add_new_partitions(&mut self) {
        self.topics = MirroredTopics::clone(&self.wanted.borrow_and_update());
        for topic in self.topics.clone().into_values() {
            self.context.source.track(&topic.source);
            self.context.target.track(&topic.target);
            for index in topic.indexes() {
                let is_known = self.statuses.borrow().contains_key(&topic.id_in(Target, index));
                if !is_known {
                    self.enqueue(PartitionCopy::new(topic.clone(), index));
                }
            }
        }
    }

    /// Publishes a partition's status and queues it for the next round, unless its mirror is promoted or deleted.
    fn enqueue(&mut self, mut copy: PartitionCopy) {
        let tp = copy.id_in(Target);
        let Some(topic) = self.topics.get(&*copy.topic.source).filter(|topic| topic.target_id == tp.topic_id) else {
            self.statuses.send_modify(|statuses| drop(statuses.remove(&tp)));
            return;
        };
        copy.topic = topic.clone();
        self.statuses.send_modify(|statuses| drop(statuses.insert(tp, copy.status.clone())));
        self.waiting.entry(self.context.route(&copy)).or_default().push(copy);
    }
}
