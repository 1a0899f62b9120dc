//! Reports the decisions of the group coordinator, in the broker's log and metrics, and to the simulator.

use crate::{event::ReplicaEvent, metrics::Counter};
use collections::SortedMap;
use groups::decision::{Decision, GroupDecision, RebalanceReason};
use protocol::ids::TopicPartition;
use runtime::observe;
use std::{sync::Arc, time::Duration};
use tracing::{debug, info, warn};

/// How often this broker has started a rebalance, for each of [`RebalanceReason::NAMES`].
#[derive(Debug)]
pub(super) struct RebalanceCounters(SortedMap<&'static str, Counter>);

impl RebalanceCounters {
    pub(super) fn new() -> Self {
        Self(RebalanceReason::NAMES.iter().map(|name| (*name, Counter::default())).collect())
    }

    pub(super) fn counts(&self) -> Vec<(&'static str, u64)> {
        self.0.iter().map(|(name, counter)| (*name, counter.get())).collect()
    }
}

/// Logs, counts and emits a decision about a group of this `__consumer_offsets` partition, which has `waited` for
/// its commit.
pub(super) fn report(
    partition: TopicPartition,
    mut decision: GroupDecision,
    waited: Duration,
    rebalances: &RebalanceCounters,
) {
    // The members get no response before that commit, so for them the rebalance has lasted until now.
    if let Decision::RebalanceEnded { took, .. } = &mut decision.what {
        *took += waited;
    }
    log(&decision);
    if let Decision::RebalanceStarted { reason, .. } = &decision.what
        && let Some(counter) = rebalances.0.get(reason.name())
    {
        counter.add(1);
    }
    observe::emit(|| ReplicaEvent::GroupDecided { partition, decision: Arc::new(decision), waited });
}

/// Clients can cause any number of these lines. The rate limit applies to each place in the code, so each kind of
/// decision has one of its own, and a flood of joins hides no removal.
fn log(decision: &GroupDecision) {
    match &decision.what {
        Decision::MemberJoined { .. } => info!("group coordinator {decision}"),
        Decision::MemberRejoined { .. } => debug!("group coordinator {decision}"),
        Decision::MemberRemoved { reason, .. } => info!(reason = %reason.name(), "group coordinator {decision}"),
        Decision::StaticMemberLeft { .. } => info!("group coordinator {decision}"),
        Decision::StaticMemberReplaced { .. } => info!("group coordinator {decision}"),
        Decision::RebalanceStarted { reason, .. } => info!(reason = %reason.name(), "group coordinator {decision}"),
        Decision::JoinPhaseEnded { .. } => info!("group coordinator {decision}"),
        Decision::RebalanceEnded { .. } => info!("group coordinator {decision}"),
        Decision::Migrated { .. } => info!("group coordinator {decision}"),
        Decision::UpgradeRefused { .. } => warn!("group coordinator {decision}"),
    }
}
