//! The hint of `gregor topic describe` and `gregor group describe` about open transactions.

use administration::open_transactions;
use client::{Admin, PartitionName};
use runtime::time;
use std::time::Duration;

/// The time that the hint may add to a command.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Prints to standard error which transaction holds back the `read_committed` consumers of each partition. Prints
/// nothing if the cluster does not answer quickly.
pub async fn print_blocking(admin: &Admin, partitions: &[PartitionName]) {
    if let Ok(Ok(diagnoses)) = time::timeout(TIMEOUT, Box::pin(open_transactions::blocking(admin, partitions))).await {
        for diagnosis in diagnoses.iter() {
            eprintln!("gregor: {diagnosis}");
        }
    }
}
