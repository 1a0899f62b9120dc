//! Settings of the scenario that can keep a client from a healthy cluster for good.
//!
//! Whether they do depends on the run, so `experiment/scenario/src/conflicts.rs` cannot reject them. A run that stalls with one
//! still fails, but names the setting and does not blame gregor. The random search draws none of them.

use super::Runner;
use crate::invariants::{InvariantChecker, NO_HANGING_TRANSACTIONS};
use metadata::config::broker_keys;

/// The connections that one client can have to a broker: to bootstrap, for metadata, for records and for a coordinator.
const CONNECTIONS_PER_CLIENT: usize = 4;

/// Explains a violation of `no_hanging_transactions` if the scenario has turned off what prevents one (KIP-890).
pub(super) fn unverified_transaction(checker: &InvariantChecker) -> Option<String> {
    let violation =
        checker.violation.as_ref().filter(|violation| violation.invariant == NO_HANGING_TRANSACTIONS.name)?;
    let key = broker_keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE;
    if !checker.ledger.configs().all_broker_values(key).contains(&false) {
        return None;
    }
    Some(format!(
        "a leader accepted a batch after its transaction had ended ({}). Such a transaction can hang, and block \
         read_committed consumers for good: use Kafka 3.6 or later, with {key}=true",
        violation.message
    ))
}

impl Runner {
    /// Adds to the description of a stall the setting that explains it, if there is one.
    pub(super) fn with_obstacle(&self, stall: &str) -> Option<String> {
        let obstacle = self.lost_bootstrap().or_else(|| self.connection_limit()).or_else(|| self.rare_heartbeats())?;
        Some(format!("{stall}, and {obstacle}"))
    }

    fn lost_bootstrap(&self) -> Option<String> {
        for (number, workload) in (1..).zip(&self.scenario.workloads) {
            let bootstrap = &workload.settings().bootstrap;
            if !bootstrap.is_empty() && bootstrap.iter().all(|id| self.cluster.is_lost(*id)) {
                return Some(format!("all bootstrap brokers of workload {number} are lost: add others to 'bootstrap'"));
            }
        }
        None
    }

    fn rare_heartbeats(&self) -> Option<String> {
        let cluster = &self.scenario.cluster;
        let interval = cluster.longest(broker_keys::BROKER_HEARTBEAT_INTERVAL_MS).as_millis();
        let session = cluster.longest(broker_keys::BROKER_SESSION_TIMEOUT_MS).as_millis();
        if interval < session {
            return None;
        }
        Some(format!(
            "brokers are fenced between their heartbeats: raise broker.session.timeout.ms ({session}) well above \
             broker.heartbeat.interval.ms ({interval})"
        ))
    }

    fn connection_limit(&self) -> Option<String> {
        // The run has a client of its own, for the setup and the final read.
        let clients = self.scenario.clients().count() + 1;
        let needs = [
            (broker_keys::MAX_CONNECTIONS_PER_IP, CONNECTIONS_PER_CLIENT),
            (broker_keys::MAX_CONNECTIONS, CONNECTIONS_PER_CLIENT * clients),
        ];
        let ledger = self.cluster.ledger();
        for (key, needed) in needs {
            let lowest = ledger.configs().all_broker_values(key).into_iter().min();
            if let Some(limit) = lowest.filter(|limit| *limit < needed) {
                return Some(format!("{key} is {limit}, while the clients can need {needed}: raise it"));
            }
        }
        None
    }
}
