//! Runs the repair of each replica that asks for one: a move within its own log directory ([`super::moving`]), and the
//! handover of its leadership. `docs/failures.md` has the operator's view.

use super::ReplicaManager;
use super::peers::Peers;
use crate::inter_broker::InterBrokerClient;
use crate::partition::Partition;
use protocol::ids::TopicPartition;
use runtime::disk::Stalled;
use runtime::sync::{Shutdown, mpsc};
use runtime::{mutant, task, time};
use std::sync::Arc;
use std::time::Duration;

/// The pause before a repair that failed or cannot proceed tries again.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_secs(1);

impl ReplicaManager {
    /// Repairs the replicas that `requests` names, until shutdown is requested.
    pub async fn run_repairs(
        self: Arc<Self>,
        brokers: InterBrokerClient,
        mut requests: mpsc::UnboundedReceiver<TopicPartition>,
        shutdown: Shutdown,
    ) {
        self.brokers.get_or_init(|| brokers);
        while let Some(Some(tp)) = shutdown.unless_requested(requests.recv()).await {
            if let Some(partition) = self.get(tp) {
                task::spawn("log-repair", self.clone().repair(partition));
            }
        }
    }

    #[mutant(
        "repair-waits-for-full-isr",
        Some(replica.state().is_leader()) => self
            .context
            .image
            .get()
            .partition(tp)
            .is_some_and(|state| state.isr.len() == state.replicas.len())
            .then(|| replica.state().is_leader())
    )]
    async fn repair(self: Arc<Self>, partition: Arc<Partition>) {
        let tp = partition.id();
        let mut peers = Peers::default();
        loop {
            let is_leader = match partition.lock_unless_stalled() {
                Ok(replica) if replica.needs_repair() => Some(replica.state().is_leader()),
                Err(Stalled::Temporary) => None,
                Ok(_) | Err(Stalled::Permanent) => return,
            };
            if let Some(is_leader) = is_leader {
                self.start_rebuild(&partition);
                if is_leader {
                    peers.refresh(&self, tp).await;
                    self.offer_leadership(&partition, &peers);
                }
            }
            time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Has the controller elect another leader, if a replica in a better condition is electable.
    fn offer_leadership(&self, partition: &Partition, peers: &Peers) {
        let image = self.context.image.get();
        let Some(state) = image.partition(partition.id()) else { return };
        let Ok(mut replica) = partition.lock_unless_stalled() else { return };
        let Some(own) = replica.move_source() else { return };
        let electable = if state.isr.len() > 1 { &state.isr } else { &state.elr };
        if peers.logs.iter().any(|(broker, log)| electable.contains(broker) && log.condition < own.log.condition) {
            replica.resign(state.leader_epoch);
            self.context.leader_lost.notify_one();
        }
    }
}
