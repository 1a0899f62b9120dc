//! Pure. Keeps the first records of a search, in the order in which the page lists them.
//!
//! Partitions are merged by time, but each keeps the order of its offsets, whatever timestamps its producers chose. So a
//! page has no gap in any partition, and the next one continues after the last offsets.

use super::ScanStart;
use client::{ConsumerRecord, Offset, PartitionName};
use collections::SortedMap;

/// The place of a record in the list. The lower one comes first.
pub(crate) type Rank = [i64; 4];

/// The best records so far. The page keeps the same ones, so each is sent to it once.
pub(crate) struct Ranking<T> {
    start: ScanStart,
    limit: usize,
    /// Up to one more than the limit, which shows that there is a next page.
    best: SortedMap<Rank, Ranked<T>>,
    cursors: SortedMap<usize, CursorMatches>,
}

struct Ranked<T> {
    tp: PartitionName,
    offset: Offset,
    /// `None` once it has been taken.
    summary: Option<T>,
}

/// The matches of one partition so far. Read backwards, they arrive in windows, each before the previous one.
struct CursorMatches {
    count: usize,
    last_offset: Offset,
    /// The times of the last match, and of the first ones of this window and of the previous window.
    last_time: i64,
    window_time: i64,
    time_max: i64,
}

impl CursorMatches {
    const NONE: Self = Self {
        count: 0,
        last_offset: Offset(i64::MAX),
        last_time: i64::MAX,
        window_time: i64::MAX,
        time_max: i64::MAX,
    };

    /// Adds a match, and returns the time by which it is listed: its timestamp, unless that is out of order.
    fn add(&mut self, record: &ConsumerRecord) -> i64 {
        let starts_window = record.offset < self.last_offset;
        if starts_window {
            self.time_max = self.window_time;
            self.window_time = record.timestamp.0.min(self.time_max);
            self.last_time = self.window_time;
        }

        self.count += 1;
        self.last_offset = record.offset;
        self.last_time = record.timestamp.0.max(self.last_time).min(self.time_max);
        self.last_time
    }
}

impl<T> Ranking<T> {
    pub(crate) fn new(start: ScanStart, limit: usize) -> Self {
        Self { start, limit, best: SortedMap::new(), cursors: SortedMap::new() }
    }

    /// Offers the matches of one batch, which a scan has fetched in this round. Only one that is kept is summarized.
    /// Returns whether the cursor's further records rank too low, or if it reads backwards, its further windows.
    pub(crate) fn offer(
        &mut self,
        cursor: usize,
        round: usize,
        batch: &[ConsumerRecord],
        mut summarize: impl FnMut(&ConsumerRecord) -> T,
    ) -> bool {
        let is_descending = matches!(self.start, ScanStart::Newest | ScanStart::Live);
        let arrival = if self.start == ScanStart::Live { round as i64 } else { 0 };
        let matches = self.cursors.entry(cursor).or_insert(CursorMatches::NONE);
        let mut ranked: Vec<(Rank, &ConsumerRecord)> = Vec::new();
        for record in batch {
            let rank = [arrival, matches.add(record), record.offset.0, cursor as i64];
            ranked.push((if is_descending { rank.map(i64::saturating_neg) } else { rank }, record));
        }
        let fills_page = matches.count > self.limit;
        if is_descending {
            ranked.reverse();
        }

        for (rank, record) in ranked {
            if self.has_more() && self.best.last_key_value().is_some_and(|(worst, _)| *worst < rank) {
                return true;
            }
            let tp = PartitionName { topic: record.topic.clone(), partition: record.partition };
            self.best.insert(rank, Ranked { tp, offset: record.offset, summary: Some(summarize(record)) });
            if self.best.len() > self.limit + 1 {
                self.best.pop_last();
            }
        }
        fills_page
    }

    /// Returns the number of records on the page.
    pub(crate) fn count(&self) -> usize {
        self.best.len().min(self.limit)
    }

    /// Returns whether a match follows those on the page.
    pub(crate) fn has_more(&self) -> bool {
        self.best.len() > self.limit
    }

    /// Returns where the records on the page are, in their order.
    pub(crate) fn listed(&self) -> impl Iterator<Item = (PartitionName, Offset)> {
        self.best.values().take(self.limit).map(|ranked| (ranked.tp.clone(), ranked.offset))
    }

    /// Returns the summaries that were added since the last call, and are still on the page.
    pub(crate) fn take_new(&mut self) -> Vec<(Rank, T)> {
        let listed = self.best.iter_mut().take(self.limit);
        listed.filter_map(|(rank, ranked)| Some((*rank, ranked.summary.take()?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::{LeaderEpoch, PartitionIndex, TimestampType, TopicId, WallMillis};

    /// Offers records with these offsets and timestamps, each of which is summarized as `PARTITION@OFFSET`.
    fn offer(ranking: &mut Ranking<String>, partition: i32, records: &[(i64, i64)]) -> bool {
        let record = |(offset, timestamp): &(i64, i64)| ConsumerRecord {
            topic: "orders".into(),
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(partition),
            offset: Offset(*offset),
            leader_epoch: LeaderEpoch(0),
            timestamp: WallMillis(*timestamp),
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let batch: Vec<ConsumerRecord> = records.iter().map(record).collect();
        ranking.offer(partition as usize, 0, &batch, |record| format!("{partition}@{}", record.offset))
    }

    fn page(ranking: &mut Ranking<String>) -> Vec<String> {
        ranking.take_new().into_iter().map(|(_, summary)| summary).collect()
    }

    #[test]
    fn page_from_oldest_leaves_no_gap_when_timestamps_are_out_of_order() {
        let mut ranking = Ranking::new(ScanStart::Oldest, 3);
        assert!(!offer(&mut ranking, 0, &[(0, 10), (1, 50), (2, 5)]));
        assert!(!ranking.has_more());

        assert!(!offer(&mut ranking, 1, &[(0, 20)]));
        assert!(ranking.has_more());
        assert_eq!(page(&mut ranking), ["0@0", "1@0", "0@1"]);
    }

    #[test]
    fn page_from_newest_leaves_no_gap_when_earlier_window_has_later_timestamps() {
        let mut ranking = Ranking::new(ScanStart::Newest, 4);
        assert!(!offer(&mut ranking, 0, &[(8, 30), (9, 20)]));
        assert!(!offer(&mut ranking, 1, &[(0, 25), (1, 40)]));
        assert!(offer(&mut ranking, 0, &[(5, 1), (6, 99), (7, 2)]));

        assert_eq!(page(&mut ranking), ["1@1", "0@9", "0@8", "0@7"]);
        assert_eq!(ranking.listed().last(), Some((PartitionName::new("orders", PartitionIndex(0)), Offset(7))));
    }
}
