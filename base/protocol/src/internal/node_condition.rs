//! Pure. A node's conditions: whatever lasts, and stops requests, will fill a disk or would stop its next start.
//!
//! A client asks for them with an empty tagged field in a DescribeLogDirs request, and the response then has the field.
//! Kafka and gregor 0.1.0 skip it, and a tool derives what it can from their log directories. The node words each
//! condition, so a tool also shows those that a later version adds.

use super::{DirectoryFault, has_strays};
use crate::messages::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, describe_log_dirs_response::DescribeLogDirsResult,
};
use crate::wording::format_bytes;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const TAG: i32 = 20_000;
/// A disk gets a warning if less than one of this many parts is free, as in the alert `GregorDiskSpaceLow`.
const LOW_SPACE_DIVISOR: u64 = 10;

/// How bad a condition is. The worse one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConditionSeverity {
    /// Some requests cannot succeed.
    Unavailable,
    /// The cluster has lost redundancy, or would lose it by a restart.
    Degraded,
    /// A rolling restart may go on: the operator has chosen this, a restart cures it, or it does no harm yet.
    Warning,
}

impl ConditionSeverity {
    /// Returns the value of the label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Unavailable => "unavailable",
            Self::Degraded => "degraded",
            Self::Warning => "warning",
        }
    }
}

/// One thing that is wrong with a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeCondition {
    /// How bad it is.
    pub severity: ConditionSeverity,
    /// The fixed name of its kind, as in the metrics: `tls_store_refused`.
    pub name: String,
    /// One line that names the node, and says what is wrong and what to do.
    pub message: String,
}

impl NodeCondition {
    /// Creates a condition.
    pub fn new(severity: ConditionSeverity, name: &str, message: String) -> Self {
        Self { severity, name: name.to_owned(), message }
    }

    /// Makes the request ask for the node's conditions.
    pub fn request(request: DescribeLogDirsRequest) -> DescribeLogDirsRequest {
        request.with_unknown_tagged_field(TAG, Bytes::new())
    }

    /// Returns whether [`Self::request`] was applied.
    pub fn are_requested(request: &DescribeLogDirsRequest) -> bool {
        request.unknown_tagged_fields.contains_key(&TAG)
    }

    /// Adds all conditions of a node to its response.
    pub fn add_to(response: DescribeLogDirsResponse, conditions: &[Self]) -> DescribeLogDirsResponse {
        let bytes = postcard::to_vec(conditions).expect("enums and strings can be serialized");
        response.with_unknown_tagged_field(TAG, bytes.into())
    }

    /// Returns the conditions that [`Self::add_to`] added, or else those that the log directories of the response show.
    /// `node` is the sender's name, such as `broker 2`.
    pub fn of(response: &DescribeLogDirsResponse, node: &str) -> Vec<Self> {
        let field = response.unknown_tagged_fields.get(&TAG);
        if let Some(conditions) = field.and_then(|bytes| postcard::from_bytes(bytes).ok()) {
            return conditions;
        }
        response.results.iter().flat_map(|directory| DirectoryState::from(directory).conditions(node)).collect()
    }
}

/// What is known of one directory with logs or metadata.
#[derive(Clone, Debug, Default)]
pub struct DirectoryState {
    /// Its absolute path.
    pub path: String,
    /// Whether it has failed.
    pub is_offline: bool,
    /// Why it has failed, or that it is stalled. Apache Kafka does not say.
    pub fault: Option<DirectoryFault>,
    /// Whether it has quarantined records that may exist nowhere else.
    pub has_strays: bool,
    /// Whether it receives no new replicas (KIP-1066).
    pub is_cordoned: bool,
    /// The free and the total bytes of its disk.
    pub space: Option<(u64, u64)>,
}

impl From<&DescribeLogDirsResult> for DirectoryState {
    fn from(directory: &DescribeLogDirsResult) -> Self {
        let free = u64::try_from(directory.usable_bytes).ok();
        let total = u64::try_from(directory.total_bytes).ok();
        Self {
            path: directory.log_dir.to_string(),
            is_offline: directory.error_code != 0,
            fault: DirectoryFault::of(directory),
            has_strays: has_strays(directory),
            is_cordoned: directory.is_cordoned,
            space: free.zip(total),
        }
    }
}

impl DirectoryState {
    /// Returns what is wrong with the directory. `node` is the name of its node, such as `broker 2`.
    pub fn conditions(&self, node: &str) -> Vec<NodeCondition> {
        let directory = format!("log directory {} of {node}", self.path);
        let warning = |name, message| NodeCondition::new(ConditionSeverity::Warning, name, message);
        let mut conditions = Vec::from_iter(self.failure(&directory));
        if self.has_strays {
            // The pattern leaves out the torn tails and the leftovers.
            let message = format!(
                "{node} has quarantined records, possibly their only copy, in {}/*[0-9a-f]-stray: inspect them with \
                 `gregor log dump`, and then delete them",
                self.path
            );
            conditions.push(warning("data_quarantined", message));
        }
        if let Some((free, total)) = self.space.filter(|(free, total)| *free < *total / LOW_SPACE_DIVISOR) {
            let message = format!(
                "{directory} has only {} of {} free: free space, or reduce retention",
                format_bytes(free),
                format_bytes(total)
            );
            conditions.push(warning("disk_space_low", message));
        }
        if self.is_cordoned {
            let message = format!("{directory} gets no new replicas, because it is in cordoned.log.dirs");
            conditions.push(warning("log_directory_cordoned", message));
        }
        conditions
    }

    /// The partitions of a failed directory have other leaders, or are reported as having none. Those of a stalled one
    /// stay where they are.
    fn failure(&self, directory: &str) -> Option<NodeCondition> {
        let cause = match self.fault {
            Some(fault @ DirectoryFault::Stalled) => {
                let message = format!("{directory} is stalled: {}", fault.describe());
                return Some(NodeCondition::new(ConditionSeverity::Unavailable, "log_directory_stalled", message));
            }
            Some(fault @ DirectoryFault::Full) => {
                format!(", because {}: free space, and restart the node", fault.describe())
            }
            Some(fault @ (DirectoryFault::TimedOut | DirectoryFault::IoError)) => {
                format!(", because {}: see the broker's log", fault.describe())
            }
            None if self.is_offline => ": see the broker's log".to_owned(),
            None => return None,
        };
        let message = format!("{directory} is offline{cause}");
        Some(NodeCondition::new(ConditionSeverity::Degraded, "log_directory_offline", message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::StrBytes;

    #[test]
    fn directories_give_the_conditions_of_a_broker_that_lists_none() {
        let directory = DescribeLogDirsResult::default().with_log_dir(StrBytes::from_static_str("/data"));
        let low = directory.with_total_bytes(1_000).with_usable_bytes(99);
        let response = DescribeLogDirsResponse::default().with_results(vec![low]);
        let names = |response| NodeCondition::of(response, "broker 1").into_iter().map(|found| found.name);
        assert!(names(&response).eq(["disk_space_low"]));

        let refused = NodeCondition::new(ConditionSeverity::Degraded, "tls_store_refused", "refused".to_owned());
        let listed = NodeCondition::add_to(response.clone(), &[refused]);
        assert!(names(&listed).eq(["tls_store_refused"]));
    }
}
