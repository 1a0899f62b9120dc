//! Pure. Before it commits a record, a leader waits for every replica that the controller could elect (KIP-497,
//! KIP-966). The leader waits for its *maximal ISR*: the ISR, and any follower that it has asked to add. Whenever the
//! high watermark advances, that set must include the controller's ISR and eligible leader replicas (ELR).
//!
//! A leader whose epoch has ended is exempt from this. But no leader may advance the high watermark with an ISR below
//! its `min.insync.replicas`.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;

/// Compares a leader's maximal ISR with the controller's ISR and ELR whenever the high watermark advances.
pub const INVARIANT: Invariant = Invariant {
    name: "maximal_isr_is_superset",
    description: "a leader's maximal ISR includes every replica that the controller could elect",
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(ReplicaEvent::HighWatermark {
        partition,
        leader_epoch,
        leading: true,
        isr,
        maximal_isr,
        effective_min_isr,
        high_watermark,
        ..
    }) = observed.event
    else {
        return Ok(());
    };
    let Some(state) = ledger.metadata.image.partition(*partition) else { return Ok(()) };
    let stale = state.leader_epoch != *leader_epoch || state.leader != Some(observed.broker);
    if isr.len() < *effective_min_isr {
        return fail!(
            Replica(observed.broker, *partition),
            "{partition}: high watermark advanced to {high_watermark} with ISR {isr:?}, below min ISR \
             {effective_min_isr}"
        );
    }
    if stale {
        return Ok(());
    }
    match state.isr.iter().chain(&state.elr).find(|electable| !maximal_isr.contains(electable)) {
        Some(missed) => fail!(
            Replica(observed.broker, *partition),
            "{partition}: broker {missed} is electable, but the leader advanced its high watermark to \
             {high_watermark} with maximal ISR {maximal_isr:?}"
        ),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_maximal_isr_omits_electable_replica() {
        let fixture = || Fixture::new(INVARIANT).cluster();
        assert_eq!(fixture().high_watermark(1, 0, 1, &[1, 2], &[1, 2, 3]).verdict, Ok(()));
        assert_violation(fixture().high_watermark(1, 0, 1, &[1, 2], &[1, 2]).verdict, "broker 3 is electable");
    }

    #[test]
    fn check_fails_when_high_watermark_advances_under_min_isr() {
        let advances = |isr: &[i32]| Fixture::new(INVARIANT).cluster().high_watermark(1, 0, 1, isr, &[1, 2, 3]).verdict;
        assert_eq!(advances(&[1, 2]), Ok(()));
        assert_violation(advances(&[1]), "below min ISR 2");
    }
}
