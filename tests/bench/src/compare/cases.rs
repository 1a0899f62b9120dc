//! The loads that `compare` knows.

use crate::{load::Traffic, production, target::Program};

const SMALL_RECORDS: Traffic =
    Traffic { partitions: 12, value_bytes: 100, batch_records: 600, connections: 2, in_flight: 5 };
const LARGE_RECORDS: Traffic = Traffic { value_bytes: 1024, batch_records: 250, ..SMALL_RECORDS };
const SINGLE_RECORDS: Traffic =
    Traffic { partitions: 16, value_bytes: 124, batch_records: 1, connections: 16, in_flight: 1 };

/// What the clients of a case do. Consumers read what the traffic has written before the measurement.
#[derive(Clone, Copy, PartialEq)]
pub enum Load {
    /// Producers send as fast as the cluster acknowledges.
    Produce(Traffic),
    /// The same with `flush.messages=1`.
    ProduceDurably(Traffic),
    /// A consumer reads records that the node has just appended.
    ConsumeRecent(Traffic),
    /// gregor restarts first, and so forgets what it has verified. The other targets verify nothing.
    ConsumeOld(Traffic),
    /// A share group acquires and accepts recent records.
    ConsumeShared(Traffic),
    /// Producers and consumer groups run at a fixed rate.
    Production,
}

impl Load {
    /// Returns the number of partitions of the load's topic.
    pub fn partitions(self) -> usize {
        match self {
            Self::Produce(traffic)
            | Self::ProduceDurably(traffic)
            | Self::ConsumeRecent(traffic)
            | Self::ConsumeOld(traffic)
            | Self::ConsumeShared(traffic) => traffic.partitions,
            Self::Production => production::PARTITIONS,
        }
    }

    /// Returns the keys and values in which the topic differs from the defaults.
    pub fn topic_configs(self) -> &'static [(&'static str, &'static str)] {
        if matches!(self, Self::ProduceDurably(_)) { &[("flush.messages", "1")] } else { &[] }
    }
}

/// A load on a cluster of some size.
#[derive(PartialEq)]
pub struct Case {
    pub name: &'static str,
    pub title: &'static str,
    pub nodes: usize,
    pub load: Load,
}

impl Case {
    /// Returns whether a program takes part in the case.
    pub fn runs_on(&self, program: &Program) -> bool {
        let suits_ideal = match self.load {
            Load::Produce(_) | Load::ConsumeRecent(_) | Load::ConsumeOld(_) => true,
            // Its followers would sync one log after another, which is far from the limit of a disk.
            Load::ProduceDurably(_) => self.nodes == 1,
            Load::ConsumeShared(_) | Load::Production => false,
        };
        suits_ideal || *program != Program::Ideal
    }
}

/// All cases, in the order of the report.
pub const CASES: &[Case] = &[
    Case { name: "production", title: "Three nodes, production load", nodes: 3, load: Load::Production },
    Case {
        name: "replicated-100b-12p",
        title: "Three nodes, 100 B in large batches",
        nodes: 3,
        load: Load::Produce(SMALL_RECORDS),
    },
    Case {
        name: "replicated-single-16c",
        title: "Three nodes, one record a request",
        nodes: 3,
        load: Load::Produce(SINGLE_RECORDS),
    },
    Case {
        name: "replicated-single-1000p",
        title: "Three nodes, one record a request, 1,000 partitions",
        nodes: 3,
        load: Load::Produce(Traffic { partitions: 1_000, in_flight: 5, ..SINGLE_RECORDS }),
    },
    Case {
        name: "replicated-durable-16c",
        title: "Three nodes, one synced record a request",
        nodes: 3,
        load: Load::ProduceDurably(SINGLE_RECORDS),
    },
    Case {
        name: "produce-100b-1p",
        title: "Produce 100 B, 1 partition",
        nodes: 1,
        load: Load::Produce(Traffic { partitions: 1, ..SMALL_RECORDS }),
    },
    Case {
        name: "produce-100b-12p",
        title: "Produce 100 B, 12 partitions",
        nodes: 1,
        load: Load::Produce(SMALL_RECORDS),
    },
    Case {
        name: "produce-1k-12p",
        title: "Produce 1 KiB, 12 partitions",
        nodes: 1,
        load: Load::Produce(LARGE_RECORDS),
    },
    Case {
        name: "single-1c",
        title: "One record a request, 1 connection",
        nodes: 1,
        load: Load::Produce(Traffic { partitions: 1, ..SINGLE_RECORDS }),
    },
    Case {
        name: "single-16c",
        title: "One record a request, 16 connections",
        nodes: 1,
        load: Load::Produce(SINGLE_RECORDS),
    },
    Case {
        name: "durable-16c",
        title: "One synced record a request",
        nodes: 1,
        load: Load::ProduceDurably(SINGLE_RECORDS),
    },
    Case {
        name: "consume-recent-1p",
        title: "Consume recent records, 1 partition",
        nodes: 1,
        load: Load::ConsumeRecent(Traffic { partitions: 1, ..SMALL_RECORDS }),
    },
    Case {
        name: "consume-recent-12p",
        title: "Consume recent records, 12 partitions",
        nodes: 1,
        load: Load::ConsumeRecent(SMALL_RECORDS),
    },
    Case {
        name: "consume-old-1p",
        title: "Consume old records, 1 partition",
        nodes: 1,
        load: Load::ConsumeOld(Traffic { partitions: 1, ..SMALL_RECORDS }),
    },
    Case {
        name: "consume-old-12p",
        title: "Consume old records, 12 partitions",
        nodes: 1,
        load: Load::ConsumeOld(SMALL_RECORDS),
    },
    Case {
        name: "share-8c",
        title: "Share group of eight members",
        nodes: 1,
        load: Load::ConsumeShared(Traffic { partitions: 4, batch_records: 150, ..SMALL_RECORDS }),
    },
];
