//! Where a consumer without a group starts and ends in each partition.

use super::{ConsumeArgs, Offsets, partition_of};
use crate::{output::CliError, session::Session};
use client::{Consumer, ConsumerRecord, PartitionName, consumer::ConsumerOptions};
use protocol::ids::{Offset, PartitionIndex};
use std::io::IsTerminal;

/// The offsets of all partitions that are read.
#[derive(Default)]
pub(super) struct ReadRanges {
    pub from: Offsets,
    /// The current ends of the logs.
    pub ends: Offsets,
    /// The first offsets that --to-offset leaves out.
    pub limits: Offsets,
}

impl ConsumeArgs {
    /// Returns whether the user has said where to stop.
    pub(super) fn has_end(&self) -> bool {
        self.to_offset.is_some() || self.to_time.is_some()
    }

    /// Rejects a range that ends before it starts, which would look like one without records.
    pub(super) fn check_range(&self) -> Result<(), CliError> {
        if self.from_offset.zip(self.to_offset).is_some_and(|(from, to)| from > to) {
            return Err(CliError::usage("--to-offset is before --from-offset: swap them"));
        }
        if self.from_time.zip(self.to_time).is_some_and(|(from, to)| from > to) {
            return Err(CliError::usage("--to-time is before --from-time: swap them"));
        }
        Ok(())
    }

    pub(super) async fn find_ranges(&self, session: &Session, consumer: &Consumer) -> Result<ReadRanges, CliError> {
        let mut ranges = ReadRanges::default();
        for topic in &self.topics {
            let (from, ends) =
                session.watch(self.dependency(topic), self.find_offsets(session, consumer, topic)).await?;
            if let Some(limit) = self.to_offset {
                ranges.limits.extend(from.keys().map(|tp| (tp.clone(), Offset(limit))));
            }
            ranges.from.extend(from);
            ranges.ends.extend(ends);
        }
        Ok(ranges)
    }

    /// Moves the end of each partition to its first record at or after --to-time, and returns those partitions. A
    /// lookup by time cannot do that: it also finds transaction markers, which may be much newer than their records.
    pub(super) fn end_at_time(&self, records: &[ConsumerRecord], ends: &mut Offsets) -> Vec<PartitionName> {
        let Some(time) = self.to_time else { return Vec::new() };
        let mut ended = Vec::new();
        for record in records.iter().filter(|record| record.timestamp >= time) {
            let tp = partition_of(record);
            if let Some(end) = ends.get_mut(&tp)
                && record.offset < *end
            {
                *end = record.offset;
                ended.push(tp);
            }
        }
        ended
    }

    /// Returns the offset at which each partition starts to be read, and its current end.
    async fn find_offsets(
        &self,
        session: &Session,
        consumer: &Consumer,
        topic: &str,
    ) -> Result<(Offsets, Offsets), CliError> {
        let timeout = session.timeout;
        let indexes: Vec<PartitionIndex> = match self.partition {
            Some(index) => vec![PartitionIndex(index)],
            None => session.cluster.topic(topic, timeout).await?.partitions.keys().copied().collect(),
        };
        let partitions: Vec<PartitionName> =
            indexes.into_iter().map(|index| PartitionName::new(topic, index)).collect();
        let starts = consumer.beginning_offsets(&partitions, timeout).await?;
        let ends = consumer.end_offsets(&partitions, timeout).await?;
        let mut from = if self.from_beginning { starts.clone() } else { ends.clone() };
        // With read_committed, the log continues beyond `ends`, and lookups stop at the first open transaction.
        let uncommitted = Consumer::new(session.cluster.clone(), ConsumerOptions::default());
        if self.from_time.is_some() || self.from_offset.is_some_and(|wanted| wanted >= 0) {
            from = uncommitted.end_offsets(&partitions, timeout).await?;
        }
        if let Some(time) = self.from_time {
            let found =
                uncommitted.offsets_for_times(partitions.into_iter().map(|tp| (tp, time)).collect(), timeout).await?;
            from.extend(found.into_iter().filter_map(|(partition, found)| Some((partition, found?.offset))));
        } else if let Some(wanted) = self.from_offset {
            for (partition, offset) in &mut from {
                let start = starts.get(partition).copied().unwrap_or(Offset::ZERO);
                let end = *offset;
                *offset = Offset(if wanted < 0 { end.0.saturating_add(wanted) } else { wanted }).max(start).min(end);
                if wanted >= 0 && offset.0 != wanted && ends.len() == 1 {
                    eprintln!("gregor: offset {wanted} is outside the log of {partition}: starting at offset {offset}");
                }
            }
        } else if !self.from_beginning && starts != ends && std::io::stderr().is_terminal() {
            eprintln!("gregor: only new records are printed: add --from-beginning for those that {topic} already has");
        }
        Ok((from, ends))
    }
}
