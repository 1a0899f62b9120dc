//! Pure. gregor's tagged field in a DescribeLogDirs response that says why a log directory does not work.

use crate::messages::describe_log_dirs_response::DescribeLogDirsResult;
use serde::{Deserialize, Serialize};

/// The tag before this one marks a directory with quarantined data.
const TAG: i32 = 20_001;

/// Why a log directory serves no requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectoryFault {
    /// It has failed, because a write found no space.
    Full,
    /// It has failed, because a call did not return within `gregor.log.dir.io.timeout.ms`.
    TimedOut,
    /// It has failed with another error, or could not be opened.
    IoError,
    /// A call has not returned. The directory works again if it does so in time.
    Stalled,
}

impl DirectoryFault {
    /// Adds the fault to the description of its directory.
    pub fn add_to(self, directory: DescribeLogDirsResult) -> DescribeLogDirsResult {
        let bytes = postcard::to_vec(&self).expect("an enum without fields can be serialized");
        directory.with_unknown_tagged_field(TAG, bytes.into())
    }

    /// Returns the fault that [`Self::add_to`] added. Apache Kafka adds none.
    pub fn of(directory: &DescribeLogDirsResult) -> Option<Self> {
        postcard::from_bytes(directory.unknown_tagged_fields.get(&TAG)?).ok()
    }

    /// Returns the value of the label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Full => "disk_full",
            Self::TimedOut => "timed_out",
            Self::IoError => "io_error",
            Self::Stalled => "stalled",
        }
    }

    /// Returns the cause, as a clause about the directory.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Full => "its disk is full",
            Self::TimedOut => "its disk has stopped responding",
            Self::IoError => "its disk has returned an error",
            Self::Stalled => "a read or write on its disk has not returned",
        }
    }
}
