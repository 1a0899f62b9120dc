//! `gregor log`: inspects the files of a log directory. It is read-only and needs no running server.

mod coordinator_records;
mod dump;
mod indexes;

use crate::output::CliError;
use clap::Subcommand;
use std::{path::PathBuf, process::ExitCode};

/// Inspect the files of a log directory
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor log dump data/orders-0/00000000000000000000.log\n  gregor log dump --print-data-log data/orders-0/*.log"
)]
pub struct LogArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print log segments, indexes and producer snapshots in the format of kafka-dump-log
    #[command(
        after_help = "Examples:\n  gregor log dump data/orders-0/00000000000000000000.log\n  gregor log dump --index-sanity-check data/orders-0/*index\n  gregor log dump --transaction-log-decoder data/__transaction_state-*/*.log"
    )]
    Dump(DumpArgs),
}

/// The arguments of `gregor log dump`.
#[derive(clap::Args)]
pub struct DumpArgs {
    /// Files to dump: .log, .index, .timeindex, .txnindex or .snapshot
    #[arg(required = true)]
    pub files: Vec<PathBuf>,
    /// Print every record with its key and value
    #[arg(long)]
    pub print_data_log: bool,
    /// Print every record, decoded as a record of __transaction_state
    #[arg(long)]
    pub transaction_log_decoder: bool,
    /// Print every record, decoded as a record of __share_group_state
    #[arg(long, conflicts_with = "transaction_log_decoder")]
    pub share_group_state_decoder: bool,
    /// Print every record instead of only the batches
    #[arg(long)]
    pub deep_iteration: bool,
    /// Omit the offsets, timestamps and sizes of records
    #[arg(long, requires = "print_data_log")]
    pub skip_record_metadata: bool,
    /// Only check that each index has a valid size; do not print its entries
    #[arg(long)]
    pub index_sanity_check: bool,
    /// Only verify each index against its segment; do not print its entries
    #[arg(long, conflicts_with = "index_sanity_check")]
    pub verify_index_only: bool,
    /// Maximum number of bytes to read from each segment
    #[arg(long, value_name = "BYTES")]
    pub max_bytes: Option<u64>,
}

impl LogArgs {
    /// Runs the selected `gregor log` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        match self.command {
            Command::Dump(dump) => dump.run(),
        }
    }
}
