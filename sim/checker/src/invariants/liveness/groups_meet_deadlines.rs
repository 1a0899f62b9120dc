//! Pure. The deadlines of a group, each counted from its cause while other faults go on:
//!
//! - The coordinator removes a silent member within its session timeout. A consumer group logs that. A classic group
//!   does not, but it must no longer tell the other members of that generation that all is well.
//! - It removes a member of a consumer group that does not revoke its partitions within the rebalance timeout.
//! - It answers a JoinGroup or a SyncGroup within the rebalance timeout, whatever the other members do.
//!
//! A JoinGroup or a SyncGroup has no deadline if it is queued behind one that its client has abandoned. Nor has it one
//! if it times out after a fault on its client or broker, which may have dropped it. A group whose stored records the
//! faults have destroyed is excused.
//!
//! Each deadline has some slack. It starts again after a fault on the member or its coordinator, or when the group's
//! partition of `__consumer_offsets` could not commit. Share groups are not checked.

use super::Schedule;
use crate::{
    event::Exchange,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{GroupSessions, Guarantee, MemberSession, UndisturbedTime},
    time::SimTime,
};
use client::connection::RequestStage;
use collections::SortedMap;
use groups::{ids::MemberId, record::CurrentAssignmentValue};
use protocol::{api, ids::BrokerId};
use std::time::Duration;

/// Detects members and rebalances that outlast their timeouts.
pub const INVARIANT: Invariant = Invariant {
    name: "groups_meet_deadlines",
    description: "a silent member is removed within its session timeout, and a rebalance ends within its timeout",
    tier: Tier::Promptness,
    needs: &[Guarantee::GroupState],
    ..Invariant::stateful::<GroupsMeetDeadlines>(&[EventKind::Exchange])
};

#[derive(Default)]
struct GroupsMeetDeadlines {
    schedule: Schedule,
    /// The committed assignment of each member of a consumer group, and when a check first saw it.
    assignments: SortedMap<(String, MemberId), (CurrentAssignmentValue, SimTime)>,
    /// The number of JoinGroup and SyncGroup requests that each client has sent since it last got a response to one.
    unanswered: SortedMap<BrokerId, u32>,
}

/// Returns the time for which the coordinator of a group has been able to serve a client.
fn serving<'a>(ledger: &'a Ledger, group: &str, client: Option<BrokerId>) -> UndisturbedTime<'a> {
    let Some(tp) = ledger.metadata.offsets_partition(group) else { return ledger.undisturbed(SimTime::NEVER) };
    let parties: Vec<BrokerId> =
        ledger.metadata.image.partition(tp).and_then(|it| it.leader).into_iter().chain(client).collect();
    ledger.undisturbed(SimTime::START).with_commits(tp).on(&parties)
}

/// Like [`serving`], for the broker that a client has asked. A former coordinator may not know that it is one for as long
/// as any fault lasts.
fn answering<'a>(ledger: &'a Ledger, group: &str, client: Option<BrokerId>, asked: BrokerId) -> UndisturbedTime<'a> {
    let coordinator =
        ledger.metadata.offsets_partition(group).and_then(|tp| ledger.metadata.image.partition(tp)?.leader);
    let serving = serving(ledger, group, client);
    if coordinator == Some(asked) { serving } else { serving.everywhere() }
}

/// Returns how long a member may be silent. One that waits in a rebalance has its session restarted after each phase.
fn silence_max(group: &GroupSessions, member: &MemberSession) -> Duration {
    group.session_timeout + if member.is_waiting { 2 * group.rebalance_timeout } else { Duration::ZERO }
}

impl GroupsMeetDeadlines {
    fn check_consumer_groups(&mut self, ledger: &Ledger) -> Verdict {
        let before = std::mem::take(&mut self.assignments);
        for (name, group) in &ledger.sessions.groups {
            let committed = ledger.contents().group_high_watermark(name);
            let logged = ledger.groups.assignments(name).take_while(|(end, ..)| *end <= committed);
            let latest: SortedMap<_, _> = logged.map(|(_, id, current)| (id, current)).collect();
            for (id, current) in latest.into_iter().filter_map(|(id, current)| Some((id, current?))) {
                let key = (name.clone(), id.clone());
                let seen_at = before.get(&key).filter(|(seen, _)| seen == current).map_or(ledger.now, |(_, at)| *at);
                self.assignments.insert(key, (current.clone(), seen_at));
                let Some(member) = group.members.get(&**id) else { continue };
                let assigned = serving(ledger, name, member.client).after(seen_at);
                if let Some(late) = assigned.after(member.spoke_at).exceeds(silence_max(group, member)) {
                    INVARIANT.judge(
                        ledger,
                        fail!(group(name), "{id} is still a member of {name}, and has been silent {late}"),
                    )?;
                }
                // A classic member first has to rejoin and to sync, and has a timeout for each.
                let is_revoking =
                    member.joined.is_some() && current.pending_revocation.values().any(|it| !it.is_empty());
                if is_revoking && let Some(late) = assigned.exceeds(group.rebalance_timeout) {
                    let verdict = fail!(
                        group(name),
                        "{id} is still a member of {name}, and has not revoked its partitions {late}"
                    );
                    INVARIANT.judge(ledger, verdict)?;
                }
            }
        }
        Ok(())
    }

    fn check_rebalance(&mut self, ledger: &Ledger, client: BrokerId, exchange: &Exchange) -> Verdict {
        let unanswered = self.unanswered.entry(client).or_default();
        if *exchange.stage() == RequestStage::Sent {
            *unanswered += 1;
            return Ok(());
        }
        // A request also waits for an abandoned one on its connection.
        let was_alone = std::mem::take(unanswered) == 1;
        let name = exchange.request().text("group_id");
        let Some(group) = ledger.sessions.groups.get(name).filter(|_| was_alone) else { return Ok(()) };
        // A broker that loses power drops the request without closing the connection, and the client times out.
        if exchange.response().is_none()
            && ledger.undisturbed(exchange.sent_at).on(&[exchange.broker, client]).since > exchange.sent_at
        {
            return Ok(());
        }
        let late = answering(ledger, name, Some(client), exchange.broker)
            .after(exchange.sent_at)
            .exceeds(group.rebalance_timeout);
        late.map_or(Ok(()), |late| fail!(group(name), "{exchange} has waited for the rebalance of {name} {late}"))
    }
}

/// Checks a Heartbeat without an error against the members of its generation.
fn check_classic_group(ledger: &Ledger, exchange: &Exchange) -> Verdict {
    let name = exchange.request().text("group_id");
    let record = ledger.groups.classic(name).next_back().and_then(|(_, value)| value);
    let record = record.filter(|record| Some(record.generation.0) == exchange.generation());
    let Some((record, group)) = record.zip(ledger.sessions.groups.get(name)) else { return Ok(()) };
    for id in record.members.iter().map(|member| &member.member) {
        let Some(member) = group.members.get(&**id) else { continue };
        // Each rebalance restarts the session of an absent static member.
        let silence =
            answering(ledger, name, member.client, exchange.broker).after(member.spoke_at).after(group.rebalanced_at);
        let in_flight = ledger.now - exchange.sent_at;
        if let Some(late) = silence.exceeds(silence_max(group, member) + in_flight) {
            return fail!(group(name), "{name} is stable with {id}, which has been silent {late}");
        }
    }
    Ok(())
}

impl Check for GroupsMeetDeadlines {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Exchange(exchange) = observed.event else { return Ok(()) };
        if exchange.is(&[api::JOIN_GROUP, api::SYNC_GROUP]) {
            INVARIANT.judge(ledger, self.check_rebalance(ledger, observed.broker, exchange))?;
        } else if exchange.is(&[api::HEARTBEAT]) && exchange.response().is_some_and(|it| it.number("error_code") == 0) {
            INVARIANT.judge(ledger, check_classic_group(ledger, exchange))?;
        }
        if self.schedule.is_due(ledger) { self.check_consumer_groups(ledger) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, assignment, consumer_join, fetch, orders};
    use protocol::topic_name::OFFSETS_TOPIC;

    fn verdict(revoking: &[i32], seconds: u64) -> Result<(), String> {
        let fixture = Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC);
        let fixture = fixture.groups(0, 0, vec![assignment("a", 1, &[], revoking)]);
        let fixture = fixture.high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]).exchange(1, consumer_join(1));
        fixture.wait(seconds).exchange(1, fetch(orders().topic_id)).verdict
    }

    #[test]
    fn check_fails_when_member_outlasts_session_or_rebalance_timeout() {
        assert_eq!(verdict(&[], 40), Ok(()));
        assert_violation(verdict(&[], 60), "has been silent");
        assert_violation(verdict(&[0], 40), "has not revoked its partitions");
    }
}
