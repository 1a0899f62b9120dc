//! Pure. A broker keeps no more fetch sessions (KIP-227) than `max.incremental.fetch.session.cache.slots`, and no more
//! than its fetchers have asked for and not closed. A follower has at most two, however many it has abandoned.
//!
//! A broker may evict a session at any time, so there is no lower bound. The expiry of an idle session takes ten
//! minutes, which no run of the search lasts, and is not checked.

use crate::{
    event::{ClusterEvent, HandlerEvent, Inspection},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::ServedRequest,
};
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use protocol::{api::Plane, ids::BrokerId, messages::FetchRequest};
use std::net::IpAddr;

/// Detects leaks of fetch sessions.
pub const INVARIANT: Invariant = Invariant {
    name: "fetch_sessions_are_released",
    description: "a broker keeps no fetch session that was closed or replaced, and no more than it has slots",
    ..Invariant::stateful::<FetchSessionsAreReleased>(&[
        EventKind::Inspection,
        EventKind::Handler,
        EventKind::Simulator,
    ])
};

/// The session epochs that close the request's session. The first also asks for a new one.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// The session in use, and one that an abandoned request has created after it.
const FOLLOWER_SESSIONS_MAX: usize = 2;

#[derive(Default)]
struct FetchSessionsAreReleased {
    brokers: SortedMap<BrokerId, SortedMap<(Plane, IpAddr), HostSessions>>,
}

/// The sessions that the fetchers of one host may have on one broker.
#[derive(Default)]
struct HostSessions {
    /// The requests for a session that have no response.
    requested: usize,
    open: SortedSet<i32>,
}

impl Check for FetchSessionsAreReleased {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match (observed.event, ledger.requests.running()) {
            (AnyEvent::Handler(event), Some(request)) => self.follow(event, request),
            (AnyEvent::Simulator(ClusterEvent::Started { broker }), _) => _ = self.brokers.remove(&BrokerId(*broker)),
            (AnyEvent::Inspection(Inspection::Memory(counts)), _) => {
                return self.judge(ledger, observed.broker, counts.fetch_sessions);
            }
            _ => {}
        }
        Ok(())
    }
}

impl FetchSessionsAreReleased {
    fn follow(&mut self, event: &HandlerEvent, served: &ServedRequest) {
        let Some(request) = served.request::<FetchRequest>() else { return };
        if ![INITIAL_EPOCH, FINAL_EPOCH].contains(&request.session_epoch) {
            return;
        }
        let host = self.brokers.entry(served.node).or_default().entry((served.plane, served.peer.ip())).or_default();
        let asked_for = usize::from(request.session_epoch == INITIAL_EPOCH);

        if matches!(event, HandlerEvent::Received(_)) {
            host.requested += asked_for;
        } else if let Some(response) = served.response::<FetchRequest>() {
            host.requested -= asked_for;
            if response.error_code == 0 {
                host.open.remove(&request.session_id);
            }
            if response.session_id != 0 {
                host.open.insert(response.session_id);
            }
        }
    }

    fn judge(&self, ledger: &Ledger, broker: BrokerId, kept: usize) -> Verdict {
        let (_, slots) = ledger.setup.property_range(broker_keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS);
        if kept > slots {
            return fail!(Node(broker), "broker {broker} has {kept} fetch sessions in {slots} slots");
        }

        let mut needed = 0;
        for ((plane, _), host) in self.brokers.get(&broker).into_iter().flatten() {
            let sessions = host.requested + host.open.len();
            needed += if *plane == Plane::InterBroker { sessions.min(FOLLOWER_SESSIONS_MAX) } else { sessions };
        }
        if kept > needed {
            return fail!(
                Node(broker),
                "broker {broker} has {kept} fetch sessions, but its fetchers can use only {needed}"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::MemoryCounts;
    use crate::invariants::fixture::{Fixture, assert_violation, messages};
    use protocol::messages::FetchResponse;

    fn fetch(fixture: Fixture, session_id: i32, epoch: i32, returned_id: i32) -> Fixture {
        let request = FetchRequest::default().with_session_id(session_id).with_session_epoch(epoch);
        fixture.serve(1, messages(12, &request, Some(FetchResponse::default().with_session_id(returned_id))))
    }

    fn keep(fixture: Fixture, fetch_sessions: usize) -> Result<(), String> {
        fixture.inspect(1, &Inspection::Memory(MemoryCounts { fetch_sessions, ..MemoryCounts::default() })).verdict
    }

    #[test]
    fn check_fails_when_broker_keeps_closed_session_or_exceeds_its_slots() {
        let opened = || fetch(Fixture::new(INVARIANT).cluster(), 0, INITIAL_EPOCH, 7);
        assert_eq!(keep(opened(), 1), Ok(()));
        assert_violation(keep(fetch(opened(), 7, FINAL_EPOCH, 0), 1), "can use only 0");
        assert_violation(keep(opened(), 1_001), "in 1000 slots");
    }
}
