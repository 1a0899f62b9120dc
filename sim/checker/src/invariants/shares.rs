//! Pure. Invariants of share groups (KIP-932). That every record finishes is a part of `settles`.
//!
//! These follow a record from leader to leader. The reference model `share_delivery_is_exact` judges each leader
//! by itself, and with that the events on which these rely.

use super::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use crate::ledger::{Guarantee, ShareLeader};
use broker_events::{DeliveryAction, ShareEvent};
use protocol::{
    ids::{BrokerId, LeaderEpoch},
    share::SharePartitionKey,
};

mod acknowledgements_are_durable;
mod dead_letters_are_kept;
mod deliveries_match_log;
mod share_groups_skip_nothing;
mod share_state_matches_log;
mod stale_share_leaders_are_fenced;

pub(super) const ALL: &[Invariant] = &[
    acknowledgements_are_durable::INVARIANT,
    share_groups_skip_nothing::INVARIANT,
    deliveries_match_log::INVARIANT,
    stale_share_leaders_are_fenced::INVARIANT,
    share_state_matches_log::INVARIANT,
    dead_letters_are_kept::INVARIANT,
];

/// An action of the leader of a share partition, which the ledger has not applied yet.
struct LeaderStep<'a> {
    ledger: &'a Ledger,
    broker: BrokerId,
    key: &'a SharePartitionKey,
    leader_epoch: LeaderEpoch,
    /// `None` before the broker's first load.
    leader: Option<&'a ShareLeader>,
    action: &'a DeliveryAction,
}

/// A check of what leaders do. Its messages need not name the share partition or the leader.
trait LeaderCheck {
    fn step(&mut self, step: LeaderStep<'_>) -> Result<(), String>;

    /// Checks an event of a share coordinator or of a member.
    fn other_event(&mut self, _ledger: &Ledger, _event: AnyEvent<'_>) -> Verdict {
        Ok(())
    }
}

#[derive(Default)]
struct OfLeaders<T>(T);

impl<T: LeaderCheck> Check for OfLeaders<T> {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Share(ShareEvent::Leader(key, leader_epoch, action)) = observed.event else { return Ok(()) };
        let broker = observed.broker;
        let leader_epoch = *leader_epoch;
        let step = LeaderStep { ledger, broker, key, leader_epoch, leader: ledger.shares.leader(key, broker), action };
        let place = || format!("{} in {}, on broker {broker} in leader epoch {leader_epoch}", key.group_id, key.tp);
        self.0.step(step).map_err(|message| failure!(SharePartition(key.clone()), "{}: {message}", place()))
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.0.other_event(ledger, observed.event)
    }
}

impl Invariant {
    const fn of_share_leaders<T: LeaderCheck + Default + 'static>() -> Self {
        Self {
            needs: &[Guarantee::GroupState],
            precheck_kinds: &[EventKind::Share],
            ..Self::stateful::<OfLeaders<T>>(&[EventKind::Share, EventKind::Member])
        }
    }
}
