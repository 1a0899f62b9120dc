//! Log tests on a simulated disk: model-based tests, compaction, crash recovery, corruption, disk errors, and
//! compatibility with Kafka's files.

mod compaction;
mod corruption;
mod crash;
mod cross_checks;
mod damage;
mod failures;
mod gap_index;
mod journal;
mod kafka_files;
mod model;
mod support;
mod transactions;
