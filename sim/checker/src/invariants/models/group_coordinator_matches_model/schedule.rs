//! Pure. The operations of one shard: which groups each of them concerns, and by when the timers must have run.
//!
//! An operation of the timers must expire exactly those that are due by the coordinator's clock. The only thing left to
//! judge is whether that operation has come in time.

use super::{
    Coordinator, Shard,
    answers::{self, GroupAnswer, OwedAnswer},
    consumer::KnownTopics,
    describe_group,
    group::Group,
    operation::{GroupOperation, OperationCause},
    settings::Settings,
};
use crate::{
    event::RequestId,
    invariants::{Failure, Verdict},
    ledger::{Exemption, Ledger, ServedRequest},
    time::SimTime,
};
use collections::{SortedMap, SortedSet};
use groups::{decision::GroupDecision, ids::GroupId, record::Record, shard::GroupType};
use metadata::image::Image;
use protocol::{
    api,
    coordinator::CoordinatorTime,
    ids::{BrokerId, MonotonicMillis, TopicPartition},
    messages::{OffsetCommitRequest, ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest},
};
use std::{sync::Arc, time::Duration};

/// How late the timers of a node may run while no fault affects it.
const LATENESS_MAX_MS: u64 = 100;
/// How long a coordinator waits before it tries its timers again, if they could not write.
const RETRY_MS: u64 = 500;

/// What the events before the end of an operation have said about it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Announcement {
    #[default]
    None,
    Load,
    Timers,
    Postponement,
    StoppedAtRegex,
}

/// The records of the running operation about the members of one group.
pub(super) struct UnjudgedRecords {
    pub before: Arc<Group>,
    pub records: Vec<Record>,
}

/// An operation that has ended.
#[derive(Clone, Copy)]
pub(super) struct EndedOperation<'a> {
    pub node: BrokerId,
    pub partition: TopicPartition,
    pub clock: CoordinatorTime,
    pub is_appended: bool,
    pub responses: usize,
    pub decisions: &'a [GroupDecision],
    pub served: Option<&'a ServedRequest>,
}

/// What all groups of an operation have in common.
struct Surroundings<'a> {
    ledger: &'a Ledger,
    settings: &'a Settings,
    image: &'a Image,
    known_topics: &'a mut KnownTopics,
    answers: &'a mut SortedMap<RequestId, OwedAnswer>,
}

/// Returns the group whose members or sessions a request can change.
pub(super) fn member_group(served: &ServedRequest) -> Option<&str> {
    if served.is(&answers::APIS) {
        return answers::group_of(served).map(|group| group.as_str());
    }
    let group = match served.head.api_key {
        api::SHARE_GROUP_HEARTBEAT => &served.request::<ShareGroupHeartbeatRequest>()?.group_id,
        api::STREAMS_GROUP_HEARTBEAT => &served.request::<StreamsGroupHeartbeatRequest>()?.group_id,
        _ => &served.request::<OffsetCommitRequest>()?.group_id,
    };
    Some(group.as_str())
}

fn is_modelled(decision: &GroupDecision) -> bool {
    matches!(decision.group_type, GroupType::Classic | GroupType::Consumer)
}

fn unless_excused(ledger: &Ledger, exemption: Option<Exemption>, verdict: Verdict) -> Verdict {
    verdict.or_else(|what| {
        if exemption.is_some_and(|exemption| super::INVARIANT.grants(ledger, exemption)) { Ok(()) } else { Err(what) }
    })
}

impl Coordinator {
    /// Runs an operation on the model, and checks that the coordinator has done the same.
    pub(super) fn end_operation(
        &mut self,
        ledger: &Ledger,
        known_topics: &mut KnownTopics,
        ended: EndedOperation<'_>,
    ) -> Verdict {
        let Some(shard) = self.shards.get_mut(&ended.partition) else { return Ok(()) };
        if let Some(suspicion) = shard.suspicion.take() {
            return Err(suspicion);
        }
        let cause = match std::mem::take(&mut shard.announcement) {
            Announcement::None => ended.served.map_or(OperationCause::Other, OperationCause::Request),
            Announcement::Load => OperationCause::Load,
            Announcement::Timers => OperationCause::Timers,
            Announcement::Postponement => OperationCause::Postponement,
            Announcement::StoppedAtRegex => OperationCause::Other,
        };
        let frozen_until = self.frozen_until.get(&ended.partition).copied().unwrap_or(SimTime::START);
        shard.check_punctuality(ledger, ended, frozen_until)?;
        shard.follow_postponement(ledger, ended, cause)?;

        let settings = self.settings.get_or_insert_with(|| Settings::new(ledger, &self.image, ended.node));
        let mut surroundings =
            Surroundings { ledger, settings, image: &self.image, known_topics, answers: &mut self.answers };
        let mut responses = 0;
        let mut exemption = None;
        for id in shard.concerned_groups(ended, cause) {
            exemption = exemption.or(shard.exemption_for(&id));
            let verdict = shard.run(&mut surroundings, ended, cause, &id).map(|answered| responses += answered);
            unless_excused(ledger, shard.exemption_for(&id), verdict)?;
        }

        // A request that is forgotten has no response that could be wrong.
        if ended.is_appended && responses != ended.responses {
            let what = format!("answered {} JoinGroup and SyncGroup requests instead of {responses}", ended.responses);
            let exemption =
                exemption.or_else(|| shard.incomplete_groups.first().and_then(|id| shard.exemption_for(id)));
            return unless_excused(
                ledger,
                exemption.or(shard.exemption),
                fail!(Replica(ended.node, ended.partition), "{} {what}", actor(ended, cause)),
            );
        }
        Ok(())
    }
}

/// Names the operation in a violation.
fn actor(ended: EndedOperation<'_>, cause: OperationCause<'_>) -> String {
    match (ended.served, cause) {
        (Some(served), _) => served.to_string(),
        (None, OperationCause::Load) => format!("after its load, the coordinator on node {}", ended.node),
        (None, OperationCause::Timers) => format!("for its timers, the coordinator on node {}", ended.node),
        (None, _) => format!("the coordinator on node {}", ended.node),
    }
}

impl Shard {
    /// Checks that no timer is overdue. One that was started before its clock changed speed is off by the drift.
    fn check_punctuality(&self, ledger: &Ledger, ended: EndedOperation<'_>, frozen_until: SimTime) -> Verdict {
        for (id, live) in &self.live {
            let Some((deadline, timer)) = live.timers.earliest() else { continue };
            let due = MonotonicMillis::max(*deadline, self.timers_retry_at);
            let late_ms = ended.clock.now.0.saturating_sub(due.0);
            if late_ms <= LATENESS_MAX_MS {
                continue;
            }

            let slack_ms = LATENESS_MAX_MS + ledger.clocks.error(ended.node, SimTime::START, ledger.now).drift_ms;
            let able_since = ledger.health.unhindered_since(ended.node).max(frozen_until);
            if late_ms > slack_ms && ledger.now > able_since + Duration::from_millis(RETRY_MS + slack_ms) {
                let group = describe_group(&self.group(id), &live.classic);
                let failure = failure!(
                    group(id),
                    "the coordinator on node {} is {late_ms} ms late to end {timer}; {id} is {group}",
                    ended.node
                );
                unless_excused(ledger, self.exemption_for(id), Err(failure))?;
            }
        }
        Ok(())
    }

    /// Lets the timers rest if they could not write, and checks that a postponement has a cause.
    fn follow_postponement(
        &mut self,
        ledger: &Ledger,
        ended: EndedOperation<'_>,
        cause: OperationCause<'_>,
    ) -> Verdict {
        let is_postponed = matches!(cause, OperationCause::Postponement);
        if is_postponed || matches!(cause, OperationCause::Timers) && !ended.is_appended {
            self.timers_retry_at = ended.clock.now.plus(RETRY_MS);
        }
        let leads =
            ledger.metadata.image.partition(ended.partition).is_some_and(|state| state.leader == Some(ended.node));
        if is_postponed
            && leads
            && let Some(period) =
                ledger.undisturbed(SimTime::START).with_writes(ended.partition).exceeds(Duration::ZERO)
        {
            return fail!(
                Replica(ended.node, ended.partition),
                "{} postponed its timers, although it could write {period}",
                actor(ended, cause)
            );
        }
        Ok(())
    }

    fn concerned_groups(&self, ended: EndedOperation<'_>, cause: OperationCause<'_>) -> SortedSet<GroupId> {
        let mut ids: SortedSet<GroupId> = self.unjudged.keys().cloned().collect();
        ids.extend(
            ended.decisions.iter().filter(|decision| is_modelled(decision)).map(|decision| decision.group.clone()),
        );
        match cause {
            OperationCause::Load | OperationCause::Postponement => ids.extend(self.groups.keys().cloned()),
            OperationCause::Timers => {
                let due = self.live.iter().filter(|(_, live)| live.timers.expired(ended.clock.now).next().is_some());
                ids.extend(due.map(|(id, _)| id.clone()));
            }
            OperationCause::Request(served) => ids.extend(member_group(served).map(GroupId::from)),
            OperationCause::Other => {}
        }
        ids
    }

    /// Runs the operation on one group, and returns how many JoinGroup and SyncGroup requests it must answer.
    fn run(
        &mut self,
        surroundings: &mut Surroundings<'_>,
        ended: EndedOperation<'_>,
        cause: OperationCause<'_>,
        id: &GroupId,
    ) -> Result<usize, Failure> {
        let cause = match cause {
            OperationCause::Request(served) if member_group(served) != Some(id) => OperationCause::Other,
            cause => cause,
        };
        let exemption = self.exemption_for(id);
        let after = self.group(id);
        let unjudged = self.unjudged.remove(id);
        let of_group = ended.decisions.iter().filter(|decision| decision.group == *id && is_modelled(decision));
        let decisions: Vec<_> = of_group.map(|decision| &decision.what).collect();
        let mut operation = GroupOperation {
            ledger: surroundings.ledger,
            settings: surroundings.settings,
            image: surroundings.image,
            known_topics: surroundings.known_topics,
            clock: ended.clock,
            is_appended: ended.is_appended,
            group_id: id,
            before: unjudged.as_ref().map_or(&after, |unjudged| &unjudged.before),
            after: &after,
            written: unjudged.as_ref().map_or(&[], |unjudged| &unjudged.records),
            decisions: &decisions,
            live: self.live.entry(id.clone()).or_default(),
            changes: Vec::new(),
            answers: Vec::new(),
            record: None,
            has_checked_consumers: false,
        };
        let verdict = operation.run(cause);

        let own =
            ended.served.filter(|served| matches!(cause, OperationCause::Request(_)) && served.is(&answers::APIS));
        let never_waits = own.filter(|served| !served.is(&[api::JOIN_GROUP, api::SYNC_GROUP])).map(|served| served.id);
        let responses = operation.answers.iter().filter(|(request, _)| Some(*request) != never_waits).count();
        let held = own.map(|served| (served.id, GroupAnswer::Held));
        for (request, answer) in held.into_iter().chain(operation.answers) {
            let has_failed_append = !ended.is_appended;
            let owed = OwedAnswer { answer, has_failed_append, changed_until: after.changed_until, exemption };
            surroundings.answers.insert(request, owed);
        }

        verdict.map(|()| responses).map_err(|what| {
            failure!(
                group(id),
                "{} {what}; {id} must now be {}",
                actor(ended, cause),
                describe_group(&after, &operation.live.classic)
            )
        })
    }
}
