//! Log tests on a simulated disk: model-based tests, compaction, crash recovery, corruption, disk errors, and
//! compatibility with Kafka's files.

#[cfg(not(madsim))]
compile_error!("these tests need the simulator: build without RUSTFLAGS in the environment");

mod compaction;
mod corruption;
mod crash;
mod failures;
mod gap_index;
mod kafka_files;
mod model;
mod support;
mod transactions;
