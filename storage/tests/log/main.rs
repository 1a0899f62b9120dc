//! A log on a simulated disk: against simple models, through crashes, on a failing disk, and with Kafka's own files.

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
