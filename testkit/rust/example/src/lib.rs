//! A transactional outbox: a service stores events with its own data, and a relay publishes them to Kafka.

use rskafka::{
    chrono::DateTime,
    client::{
        error::Error,
        partition::{Compression, PartitionClient},
    },
    record::Record,
};
use std::{collections::VecDeque, time::UNIX_EPOCH};

/// Stands for a database table of unpublished events.
#[derive(Default)]
pub struct Outbox {
    events: VecDeque<String>,
}

impl Outbox {
    /// Stores an event.
    pub fn add(&mut self, event: &str) {
        self.events.push_back(event.into());
    }

    /// Publishes the stored events in order. After an error, the next call continues.
    pub async fn relay(&mut self, partition: &PartitionClient) -> Result<(), Error> {
        while let Some(event) = self.events.front() {
            let result = partition.produce(vec![record(event)], Compression::NoCompression).await;
            // An event leaves the outbox only once the broker has acknowledged it.
            if result.is_ok() {
                self.events.pop_front();
            }
            result?;
        }
        Ok(())
    }
}

fn record(event: &str) -> Record {
    let timestamp = DateTime::UNIX_EPOCH + UNIX_EPOCH.elapsed().unwrap_or_default();
    Record { key: None, value: Some(event.into()), headers: Default::default(), timestamp }
}
