//! Benchmarks and a soak test for gregor. `README.md` describes the method of each command.

mod admin;
mod batch;
mod chart;
mod cluster;
mod compare;
mod counters;
mod fetcher;
mod flexible;
mod group;
mod growth;
mod ideal;
mod load;
mod partitions;
mod production;
mod publish;
mod report;
mod share;
mod soak;
mod statistics;
mod target;
mod tls;
mod usage;
mod waiting;
mod wire;

use anyhow::{Context, Result};
use clap::Parser;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::{net::SocketAddr, path::PathBuf, process::ExitCode};

/// Benchmarks and a soak test for gregor
#[derive(Parser)]
enum Command {
    /// Compare the throughput, CPU time and latency of gregor, Apache Kafka and the limit of the machine
    Compare(compare::CompareArgs),
    /// Measure idle CPU, memory, creation, restart and failover as the number of partitions grows
    Partitions(partitions::PartitionsArgs),
    /// Measure a rolling deployment of a group, small transactions and compaction, each at several sizes
    Growth(growth::GrowthArgs),
    /// Check that three nodes lose and leak nothing under transactions, groups, compaction, topic churn and kills
    Soak(soak::SoakArgs),
    /// Copy the tables and charts of finished runs into the documentation
    Publish(publish::PublishArgs),
    /// Run the broker `ideal`
    #[command(hide = true)]
    Ideal { id: cluster::NodeId, directory: PathBuf, addresses: Vec<SocketAddr> },
}

fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Compare(args) => prepare().and_then(|()| args.run()),
        Command::Partitions(args) => prepare().and_then(|()| args.run()),
        Command::Growth(args) => prepare().and_then(|()| args.run()),
        Command::Soak(args) => prepare().and_then(|()| args.run()),
        Command::Publish(args) => args.run(),
        Command::Ideal { id, directory, addresses } => ideal::serve(id, &addresses, &directory),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("gregor-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Prepares this process to start nodes.
fn prepare() -> Result<()> {
    // The nodes inherit the limit. Kafka and `ideal` keep a file open for each partition.
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).context("cannot raise the limit of open files")?;
    waiting::watch_signals()
}
