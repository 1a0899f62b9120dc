//! Pure. A group's recent rebalances, in gregor's tagged field of DescribeGroups, ConsumerGroupDescribe,
//! ShareGroupDescribe and StreamsGroupDescribe.
//!
//! A client asks for them with an empty field in the request, and each group of the response then has the field. Kafka
//! and gregor 0.1.0 skip the request's field, so their responses have none.
//!
//! The coordinator words the reasons, as it does for its log, so a tool also shows those that a later version adds.

use crate::ids::WallMillis;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The recent rebalances of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebalanceHistory {
    /// The list has every rebalance that has started since this time. The coordinator has dropped earlier ones, or did
    /// not have the group then.
    pub since: WallMillis,
    /// The rebalances, newest first. Only the first can be in progress.
    pub rebalances: Vec<RebalanceSummary>,
}

/// One rebalance, from its first start to its end. The texts and ids are escaped, and of bounded length.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebalanceSummary {
    /// When it first started, by the coordinator's clock.
    pub started: WallMillis,
    /// How long it took, or has taken so far.
    pub took_ms: u64,
    /// Whether it has yet to end.
    pub is_in_progress: bool,
    /// The generation or group epoch that it leads to.
    pub epoch: i32,
    /// The number of partitions that members have received, or in a streams group of active tasks. `None` until it
    /// ends, and if the coordinator cannot read the assignments.
    pub moved: Option<u64>,
    /// The fixed name of its reason, as in the log and the metrics: `session-expired`.
    pub reason: String,
    /// The id of the member that caused it, if one did.
    pub caused_by: Option<String>,
    /// The reason as a clause: `member billing-7f (10.0.0.8) joined`.
    pub cause: String,
    /// How often it has started again before it ended.
    pub restarts: u64,
    /// The reason for the last of those starts, as a clause, unless `wait` has the same.
    pub restart_cause: Option<String>,
    /// Its longest wait or, while it is in progress, its current one, as a clause: `the group waited 3.0 s, ...`.
    pub wait: Option<String>,
    /// The ids of the members that `wait` names.
    pub waited_for: Vec<String>,
}

impl RebalanceHistory {
    /// The tag of the field, in a request and in each group of its response.
    pub const TAG: i32 = 20_000;
    /// What a tool says about a group whose description lacks the field.
    pub const UNAVAILABLE: &str = "the coordinator keeps no history of rebalances, because it runs Apache Kafka or \
                                   gregor 0.1.0";

    /// Returns the value of the field.
    pub fn encode(&self) -> Bytes {
        postcard::to_vec(self).expect("integers and strings can be serialized").into()
    }

    /// Reads the field, if a group has one and it is well-formed.
    pub fn decode(field: Option<&Bytes>) -> Option<Self> {
        postcard::from_bytes(field?).ok()
    }
}

impl RebalanceSummary {
    /// Returns why the rebalance started, why it started again, and whom it waited for: one clause for each.
    pub fn clauses(&self) -> Vec<String> {
        let mut clauses = vec![self.cause.clone()];
        match (self.restarts, &self.restart_cause) {
            (0, _) | (1, None) => {}
            (1, Some(cause)) => clauses.push(format!("the rebalance started again, because {cause}")),
            (count, None) => clauses.push(format!("the rebalance started again {count} times")),
            (count, Some(cause)) => {
                clauses.push(format!("the rebalance started again {count} times, last because {cause}"))
            }
        }
        clauses.extend(self.wait.clone());
        clauses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_round_trips_and_is_absent_when_truncated() {
        let rebalance = RebalanceSummary { cause: "a left".to_owned(), moved: Some(2), ..RebalanceSummary::default() };
        let history = RebalanceHistory { since: WallMillis(7), rebalances: vec![rebalance] };
        let field = history.encode();
        assert_eq!(RebalanceHistory::decode(Some(&field)), Some(history));
        for length in 0..field.len() {
            assert_eq!(RebalanceHistory::decode(Some(&field.slice(..length))), None);
        }
    }
}
