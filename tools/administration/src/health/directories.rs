//! The log directories that the brokers report in DescribeLogDirs: those that have failed, are stalled or are filling up.

use super::{Problem, Severity};
use crate::text::format_bytes;
use client::BrokerId;
use protocol::{internal::DirectoryFault, messages::describe_log_dirs_response::DescribeLogDirsResult};

/// A disk gets a warning if less than one of this many parts is free, as in the alert `GregorDiskSpaceLow`.
const LOW_SPACE_DIVISOR: u64 = 10;

/// The state of one log directory.
pub(super) struct DirectoryHealth {
    broker: BrokerId,
    path: String,
    has_error: bool,
    fault: Option<DirectoryFault>,
    /// The free and the total bytes, if the broker knows them.
    space: Option<(u64, u64)>,
}

impl DirectoryHealth {
    pub fn new(broker: BrokerId, directory: &DescribeLogDirsResult) -> Self {
        let free = u64::try_from(directory.usable_bytes).ok();
        let total = u64::try_from(directory.total_bytes).ok();
        Self {
            broker,
            path: directory.log_dir.to_string(),
            has_error: directory.error_code != 0,
            fault: DirectoryFault::of(directory),
            space: free.zip(total),
        }
    }

    /// Describes the directory if it does not work. The partitions of a failed one have other leaders, or are reported
    /// as having none. Those of a stalled one stay where they are.
    pub fn problem(&self) -> Option<Problem> {
        let (severity, state) = match self.fault {
            Some(fault @ DirectoryFault::Stalled) => {
                (Severity::Unavailable, format!("is stalled: {}", fault.describe()))
            }
            Some(fault @ DirectoryFault::Full) => (
                Severity::Degraded,
                format!("is offline, because {}: free space, and restart the node", fault.describe()),
            ),
            Some(fault @ (DirectoryFault::TimedOut | DirectoryFault::IoError)) => {
                (Severity::Degraded, format!("is offline, because {}: see the broker's log", fault.describe()))
            }
            None if self.has_error => (Severity::Degraded, "is offline: see the broker's log".to_owned()),
            None => return None,
        };
        let message = format!("log directory {} of broker {} {state}", self.path, self.broker);
        Some(Problem { severity, message, is_permanent: false })
    }

    /// Describes the directory if its disk has little free space.
    pub fn warning(&self) -> Option<String> {
        let (free, total) = self.space.filter(|(free, total)| *free < *total / LOW_SPACE_DIVISOR)?;
        Some(format!(
            "log directory {} of broker {} has only {} of {} free: free space, or reduce retention",
            self.path,
            self.broker,
            format_bytes(free),
            format_bytes(total)
        ))
    }
}
