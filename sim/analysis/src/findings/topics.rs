//! Pure. Follows a topic that steps create and delete, so that one name can stand for several topics.

use super::{
    Affected, Explainer,
    chain::{Chain, Wait},
};
use client::PartitionName;
use protocol::ids::{PartitionIndex, TopicId, TopicPartition};
use sim::time::SimTime;

impl Explainer<'_> {
    /// Returns the partition that had a name at a time, or else the next or the last one that had it.
    pub(super) fn partition_at(&self, name: &PartitionName, at: SimTime) -> Option<TopicPartition> {
        let ids = self.ledger.metadata.topic_ids(&name.topic);
        let topic_id = *ids.iter().find(|id| self.topic_deleted_at(**id) > at).or(ids.last())?;
        Some(TopicPartition { topic_id, partition: name.partition })
    }

    fn topic_deleted_at(&self, id: TopicId) -> SimTime {
        self.causes.topic_deletions.get(&id).copied().unwrap_or(SimTime::NEVER)
    }

    /// Returns when a partition was created, if that was during the timeline.
    pub(super) fn created_at(&self, tp: TopicPartition) -> Option<SimTime> {
        Some(self.states_of(tp).first()?.at).filter(|at| *at >= self.began_at)
    }

    pub(super) fn is_created_again(&self, tp: TopicPartition) -> bool {
        self.ledger.metadata.incarnation_of(tp.topic_id).is_some_and(|(_, earlier)| earlier > 0)
    }

    /// Returns the topic of some records and the time of its deletion, unless retention had deleted the first of them.
    pub(super) fn deletion_of<'a>(&self, affected: &'a Affected<'_>) -> Option<(&'a str, SimTime)> {
        let at = *self.causes.topic_deletions.get(&affected.tp.topic_id)?;
        let offset = affected.records[0].known_offset();
        offset
            .and_then(|offset| self.causes.deleted_at(affected.tp, offset))
            .is_none()
            .then_some((&affected.name.topic, at))
    }

    /// Adds the creation of a partition's topic by a step, and the deletion of its predecessor.
    pub(super) fn add_creation(&self, chain: &mut Chain, tp: TopicPartition) {
        let Some((name, earlier)) = self.ledger.metadata.incarnation_of(tp.topic_id) else { return };
        let Some(at) = self.created_at(TopicPartition { partition: PartitionIndex(0), ..tp }) else { return };
        if let Some(index) = earlier.checked_sub(1) {
            let deleted_at = self.topic_deleted_at(self.ledger.metadata.topic_ids(name)[index]);
            chain.event(deleted_at, format!("the operator deletes topic {name}"));
        }
        chain.event(at, format!("the operator creates topic {name}"));
    }

    /// Returns the times in which no topic had the name of a partition's topic, if steps create or delete that.
    pub(super) fn missing_topic_waits(&self, tp: TopicPartition) -> Vec<Wait> {
        let found = self.ledger.metadata.incarnation_of(tp.topic_id);
        let Some((name, _)) = found.filter(|(name, _)| self.scenario.changes_topic(name)) else { return Vec::new() };
        let mut waits = Vec::new();
        let mut since = SimTime::START;
        for &topic_id in self.ledger.metadata.topic_ids(name) {
            let first = TopicPartition { topic_id, partition: PartitionIndex(0) };
            if let Some(created_at) = self.created_at(first) {
                let mut chain = Chain::default();
                chain.remark(since, format!("topic {name} does not exist {}", self.until(created_at)));
                self.add_creation(&mut chain, first);
                waits.push(Wait { is_certain: true, ..Wait::new(since, created_at, chain) });
            }
            since = self.topic_deleted_at(topic_id);
        }
        if since < SimTime::NEVER {
            let mut chain = Chain::default();
            chain.event(since, format!("the operator deletes topic {name}"));
            waits.push(Wait { is_certain: true, ..Wait::new(since, SimTime::NEVER, chain) });
        }
        waits
    }
}
