//! Pure. Outages, and the measurement of those of producers. All times are in nanoseconds.

use crate::event::{Application, PartitionName};
use collections::{SortedMap, SortedSet};
use std::sync::Arc;

/// Who waited in an outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitingClient {
    /// The producer with this writer id.
    Writer(u32),
    /// A group, or a consumer without one.
    Reader(Application),
}

/// A time in which a client had work for a partition and made no progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The client that waited.
    pub client: WaitingClient,
    /// The partition that the client waited for.
    pub partition: PartitionName,
    /// The start of the wait.
    pub from: u64,
    /// The end of the wait.
    pub to: u64,
}

impl Outage {
    /// Stores the outage in `longest` if it is longer than the one there.
    pub(super) fn keep_longest(
        longest: &mut Option<Self>,
        client: &WaitingClient,
        partition: &PartitionName,
        from: u64,
        to: u64,
    ) {
        if longest.as_ref().is_none_or(|known| to.saturating_sub(from) > known.to - known.from) {
            *longest = Some(Self { client: client.clone(), partition: partition.clone(), from: from.min(to), to });
        }
    }

    pub(super) fn millis(outage: Option<&Self>) -> u64 {
        outage.map_or(0, |outage| (outage.to - outage.from) / 1_000_000)
    }
}

/// What the producers wait for.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteWaits {
    /// For each producer and partition, the sends without a result, and since when it has had no acknowledgement.
    sends: SortedMap<(u32, PartitionName), (u64, Option<u64>)>,
    /// Since when each transactional producer has waited for its coordinator.
    coordinators: SortedMap<u32, u64>,
    /// The producers that have committed no record since a transaction failed.
    failing: SortedSet<u32>,
    last_partitions: SortedMap<u32, PartitionName>,
    /// The waits that ended before any producer had named a partition.
    before_first_send: Vec<(WaitingClient, u64, u64)>,
    longest: LongestOutages,
}

/// The longest outage of all, and that of each topic.
#[derive(Clone, Debug, Default)]
struct LongestOutages {
    of_all: Option<Outage>,
    by_topic: SortedMap<Arc<str>, Option<Outage>>,
}

impl LongestOutages {
    fn add(&mut self, client: &WaitingClient, partition: &PartitionName, from: u64, to: u64) {
        Outage::keep_longest(&mut self.of_all, client, partition, from, to);
        Outage::keep_longest(self.by_topic.entry(partition.topic.clone()).or_default(), client, partition, from, to);
    }
}

impl WriteWaits {
    pub fn sent(&mut self, at: u64, writer: u32, partition: PartitionName) {
        for (client, from, to) in self.before_first_send.drain(..) {
            self.longest.add(&client, &partition, from, to);
        }
        self.last_partitions.insert(writer, partition.clone());
        let (sends, since) = self.sends.entry((writer, partition)).or_default();
        *sends += 1;
        since.get_or_insert(at);
    }

    /// A failed send does not end the wait.
    pub fn completed(&mut self, at: u64, writer: u32, partition: &PartitionName, is_acknowledged: bool) {
        let Some((sends, since)) = self.sends.get_mut(&(writer, partition.clone())) else { return };
        *sends = sends.saturating_sub(1);
        self.longest.add(&WaitingClient::Writer(writer), partition, since.unwrap_or(at), at);
        if is_acknowledged {
            *since = (*sends > 0).then_some(at);
        }
    }

    /// Ends the waits of a fenced producer, because the new one may have no record for a partition for a long time.
    pub fn replaced(&mut self, client: u32) {
        self.sends.retain(|(writer, _), (sends, _)| *writer != client || *sends > 0);
    }

    pub fn coordinator_called(&mut self, at: u64, client: u32) {
        self.coordinators.entry(client).or_insert(at);
    }

    /// The acknowledgements in transactions that fail are no progress, so the producer waits until it commits a record.
    pub fn transaction_failed(&mut self, at: u64, client: u32) {
        self.coordinator_called(at, client);
        self.failing.insert(client);
    }

    /// Records the success of a call that has committed no record.
    pub fn coordinator_responded(&mut self, at: u64, client: u32) {
        if !self.failing.contains(&client) {
            self.coordinator_wait_ended(at, client);
        }
    }

    /// A producer writes nothing while it waits for its coordinator, so that is an outage of its last partition, or
    /// before its first send of another producer's. A failed call does not end the wait, but the end of the process does.
    pub fn coordinator_wait_ended(&mut self, at: u64, client: u32) {
        self.failing.remove(&client);
        let Some(since) = self.coordinators.remove(&client) else { return };
        let writer = WaitingClient::Writer(client);
        match self.last_partitions.get(&client).or(self.last_partitions.values().next()) {
            Some(partition) => self.longest.add(&writer, partition, since, at),
            None => self.before_first_send.push((writer, since, at)),
        }
    }

    /// Returns the longest outage, of one topic or of any. A send or a call without a result waits until `end`.
    pub fn longest(&self, topic: Option<&str>, end: u64) -> Option<Outage> {
        let mut ended = self.clone();
        for client in self.coordinators.keys() {
            ended.coordinator_wait_ended(end, *client);
        }
        let mut longest = ended.longest;
        for ((writer, partition), (_, since)) in self.sends.iter().filter(|(_, (sends, _))| *sends > 0) {
            longest.add(&WaitingClient::Writer(*writer), partition, since.unwrap_or(end), end);
        }
        match topic {
            Some(topic) => longest.by_topic.remove(topic).flatten(),
            None => longest.of_all,
        }
    }
}
