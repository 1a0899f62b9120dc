//! Pure. Keeps the first records of a search, in the order in which the page lists them.

use super::{ScanStart, SearchQuery};
use client::ConsumerRecord;
use collections::SortedMap;

/// The place of a record in the list. The lower one comes first.
pub(crate) type Rank = [i64; 4];

/// The best records so far. The page keeps the same ones, so each is sent to it once.
pub(crate) struct Ranking<T> {
    start: ScanStart,
    limit: usize,
    /// The records of a single partition are listed by offset, because their producers choose their timestamps.
    is_by_time: bool,
    /// The value is `None` once it has been taken.
    best: SortedMap<Rank, Option<T>>,
    /// The number of matches of each cursor.
    matches: SortedMap<usize, usize>,
}

impl<T> Ranking<T> {
    pub(crate) fn new(query: &SearchQuery) -> Self {
        let is_by_time = query.partitions.len() > 1;
        Self { start: query.start, limit: query.limit, is_by_time, best: SortedMap::new(), matches: SortedMap::new() }
    }

    /// Offers the matches of one batch, which a scan has fetched in this round. Only one that is kept is summarized.
    /// Returns whether the cursor's further records can be expected to rank too low.
    pub(crate) fn offer(
        &mut self,
        cursor: usize,
        round: usize,
        batch: &[ConsumerRecord],
        mut summarize: impl FnMut(&ConsumerRecord) -> T,
    ) -> bool {
        let is_descending = matches!(self.start, ScanStart::Newest | ScanStart::Live);
        let mut has_rejected = false;
        for index in 0..batch.len() {
            let record = &batch[if is_descending { batch.len() - 1 - index } else { index }];
            let arrival = if self.start == ScanStart::Live { round as i64 } else { 0 };
            let time = if self.is_by_time { record.timestamp.0 } else { 0 };
            let rank = [arrival, time, record.offset.0, cursor as i64];
            let rank = if is_descending { rank.map(i64::saturating_neg) } else { rank };
            if self.is_full() && self.best.last_key_value().is_some_and(|(worst, _)| *worst < rank) {
                has_rejected = true;
                continue;
            }
            self.best.insert(rank, Some(summarize(record)));
            if self.best.len() > self.limit {
                self.best.pop_last();
            }
        }
        let matches = self.matches.entry(cursor).or_default();
        *matches += batch.len();
        has_rejected || *matches >= self.limit
    }

    pub(crate) fn count(&self) -> usize {
        self.best.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.best.len() >= self.limit
    }

    /// Returns the summaries that were added since the last call, and are still among the best.
    pub(crate) fn take_new(&mut self) -> Vec<(Rank, T)> {
        self.best.iter_mut().filter_map(|(rank, summary)| Some((*rank, summary.take()?))).collect()
    }
}
