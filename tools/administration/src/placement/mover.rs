//! Carries out a plan, a few reassignments at a time.
//!
//! All state is in the cluster, so a run continues an interrupted one by planning again. For the same reason it cannot
//! distinguish that run's reassignments from those of other tools: it waits for all that its goal covers, and
//! throttles all.

use super::{
    PlacementError, PlacementGoal, PlacementSession,
    plan::PartitionMove,
    survey::{self, DescribedPartitions, PlacementSurvey, Reassignments},
    throttle::ReplicationThrottle,
};
use crate::shell;
use crate::text::{brokers_named, format_bytes};
use client::{
    BrokerId, ClientError, ErrorCode, LeaderEpoch, PartitionName, TopicId,
    admin::{Admin, ElectionType, Reassignment},
};
use collections::{SortedMap, SortedSet};
use protocol::wording::counted;
use runtime::time;
use std::time::Duration;
use tracing::Level;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The time that a broker has to report its progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of partitions in one request to the controller.
const BATCH_MAX: usize = 500;
/// The maximum number of plans in one run. A further plan covers the topics that were created or changed meanwhile.
const PLANS_MAX: usize = 5;
/// Once data moves, the command outlasts any outage.
const FOREVER: Duration = Duration::MAX;

/// One run towards a goal.
pub struct ReplicaMover<'a> {
    session: &'a PlacementSession,
    goal: &'a PlacementGoal,
    /// The maximum number of replicas that one broker copies at a time.
    concurrency: usize,
    throttle: ReplicationThrottle,
    /// The moves that the controller has accepted.
    pub started: Vec<PartitionMove>,
    /// Those that are not known to have ended, each with the id of its topic and the leader epoch at its start.
    watched: Vec<(PartitionMove, TopicId, LeaderEpoch)>,
    /// Why a move of the current plan was left out.
    obstacle: Option<String>,
}

impl<'a> ReplicaMover<'a> {
    /// Prepares a run, and changes nothing yet.
    pub fn new(
        session: &'a PlacementSession,
        goal: &'a PlacementGoal,
        concurrency: usize,
        throttle: ReplicationThrottle,
    ) -> Self {
        Self { session, goal, concurrency, throttle, started: Vec::new(), watched: Vec::new(), obstacle: None }
    }

    /// Executes the plan, and further ones until the goal is reached. Then elects the preferred leaders and removes
    /// the throttle. Returns the final placement.
    ///
    /// # Errors
    /// The cluster refuses a request, or a partition cannot move. Call [`Self::abandon`] afterwards.
    pub async fn run(
        &mut self,
        first: &PlacementSurvey,
        moves: Vec<PartitionMove>,
    ) -> Result<PlacementSurvey, PlacementError> {
        let session = self.session;
        self.execute(first, moves).await?;
        let mut plans = 1;
        loop {
            // The brokers learn of the last reassignment a moment after the controller.
            time::sleep(POLL_INTERVAL).await;
            let survey = session.retry(FOREVER, async || PlacementSurvey::take(session).await).await?;
            self.check_not_cancelled(&survey.partitions)?;
            let (moves, finished) = match survey.plan(self.goal) {
                Ok(moves) => (moves.clone(), self.check_finished(&survey, &moves)),
                Err(error) => (Vec::new(), Err(error)),
            };
            let Err(unfinished) = finished else {
                session.retry(FOREVER, async || elect_preferred(session, &survey, self.goal).await).await?;
                // `gregor reassignment throttle` may have added settings meanwhile.
                session.retry(FOREVER, async || self.throttle.adopt(session, &survey).await).await?;
                session.retry(FOREVER, async || self.throttle.release(session).await).await?;
                return Ok(survey);
            };
            if plans == PLANS_MAX {
                session.retry(FOREVER, async || elect_preferred(session, &survey, self.goal).await).await?;
                return Err(unfinished);
            }
            plans += 1;
            self.execute(&survey, moves).await?;
        }
    }

    /// Removes the throttle, except from the reassignments that continue. Returns a sentence about those, if any.
    pub async fn abandon(&mut self) -> Result<Option<String>, ClientError> {
        let running = self.throttle.release(self.session).await?;
        let throttled = if self.throttle.rate.is_some() { ", throttled" } else { "" };
        Ok((running > 0).then(|| format!("the cluster continues with {}{throttled}", counted(running, "reassignment"))))
    }

    fn count_covered(&self, running: &Reassignments) -> usize {
        running.keys().filter(|tp| self.goal.covers(tp)).count()
    }

    /// Ends the run after a cancellation, which the next plan would undo. The removal of a replica raises the leader
    /// epoch, which distinguishes a cancelled move from one that the describing broker has not heard of yet.
    fn check_not_cancelled(&mut self, described: &DescribedPartitions) -> Result<(), PlacementError> {
        for (change, topic_id, leader_epoch) in &self.watched {
            if let Some((_, now)) = described.get(&change.tp).filter(|(id, _)| id == topic_id)
                && now.leader_epoch > *leader_epoch
                && change.adding().any(|id| !now.replicas.contains(&id))
            {
                return Err(PlacementError::Cancelled(change.tp.clone()));
            }
        }
        // A move that only adds replicas has its final list from the start.
        self.watched.retain(|(change, ..)| {
            let now = described.get(&change.tp).map(|(_, now)| now);
            now.is_some_and(|now| now.replicas != change.to || change.adding().any(|id| !now.isr.contains(&id)))
        });
        Ok(())
    }

    fn check_finished(&self, survey: &PlacementSurvey, planned: &[PartitionMove]) -> Result<(), PlacementError> {
        let partitions = planned.len() + self.count_covered(&survey.running);
        if partitions > 0 {
            let cause = self.obstacle.as_deref().unwrap_or("the topics keep changing, so run the command again");
            return Err(PlacementError::Unfinished { partitions, cause: cause.to_owned() });
        }
        self.goal.drained().iter().try_for_each(|id| survey.check_nothing_hidden(*id))
    }

    /// Returns when each move is complete or left out, and no reassignment that the goal covers is in progress.
    async fn execute(
        &mut self,
        survey: &PlacementSurvey,
        mut pending: Vec<PartitionMove>,
    ) -> Result<(), PlacementError> {
        let session = self.session;
        let total = pending.len() + self.count_covered(&survey.running);
        self.obstacle = None;
        let mut limited = SortedSet::new();
        let mut reported_at = time::now();
        let mut awaited = None;
        if total == 0 {
            return Ok(());
        }
        loop {
            let topics: SortedSet<String> =
                self.watched.iter().map(|(change, ..)| change.tp.topic.to_string()).collect();
            let topics = Vec::from_iter(topics);
            let described = session.retry(FOREVER, async || survey::describe(session, &topics).await).await?;
            self.check_not_cancelled(&described)?;
            let step = async || {
                let live = survey::live_brokers(session).await?;
                for id in &live - &limited {
                    self.throttle.limit(session, id).await?;
                    limited.insert(id);
                }
                Ok::<_, ClientError>((self.advance(survey, &mut pending, &live).await?, live))
            };
            let (mut running, live) = session.retry(FOREVER, step).await?;
            running.retain(|tp, _| self.goal.covers(tp));
            if pending.is_empty() && running.is_empty() {
                return Ok(());
            }
            let down = awaited_brokers(&pending, &running, &live);
            if down.is_empty() {
                awaited = None;
            } else {
                let down = brokers_named(&down);
                let cause = format!("some partitions cannot move without {down}: start it, or interrupt and drain it");
                session.announce_wait(&mut awaited, cause);
            }
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                let done = total.saturating_sub(pending.len() + running.len());
                let active = running.len();
                let left = format_bytes(bytes_left(session, survey, &pending, &running, &live).await);
                (session.announce)(
                    Level::INFO,
                    &format!("{done} of {total} partitions done, {active} in progress, {left} left"),
                );
                reported_at = time::now();
            }
            time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts the moves for which there is room, and returns the reassignments in progress. It is safe to repeat.
    async fn advance(
        &mut self,
        survey: &PlacementSurvey,
        pending: &mut Vec<PartitionMove>,
        live: &SortedSet<BrokerId>,
    ) -> Result<Reassignments, ClientError> {
        let mut running = self.session.admin.list_partition_reassignments().await?;
        let drained = self.goal.drained();
        let selected = select(pending, &running, &(live - &drained), &drained, self.concurrency);
        let topics: SortedSet<String> = selected.iter().map(|change| change.tp.topic.to_string()).collect();
        let described = survey::describe(self.session, &Vec::from_iter(topics)).await?;
        let mut batch = Vec::new();
        let mut cancelled = SortedMap::new();
        for change in selected.iter().copied() {
            let Some((topic_id, now)) = described.get(&change.tp) else { continue };
            let current = running.get(&change.tp);
            let is_same_topic = survey.partitions.get(&change.tp).is_some_and(|(planned, _)| planned == topic_id);
            if !is_same_topic || *current.map_or(&now.replicas, |current| &current.target) != change.from {
                continue;
            }
            if now.leader.is_none() {
                let tp = &change.tp;
                self.obstacle = Some(format!(
                    "{tp} has no leader; `{}` shows why",
                    shell::command("topic describe", &tp.topic, &[], &[])
                ));
                continue;
            }
            if current.is_some_and(|current| must_cancel(current, &change.to, &now.isr)) {
                cancelled.insert(change.tp.clone(), None);
            }
            let sources = current.map_or(&change.from, |current| &current.sources).clone();
            running.insert(change.tp.clone(), Reassignment { sources, target: change.to.clone() });
            batch.push(change.clone());
        }
        let handled: SortedSet<PartitionName> = selected.into_iter().map(|change| change.tp.clone()).collect();
        // The throttle precedes the reassignments in the metadata log, so no broker copies without it.
        self.throttle.cover(self.session, &running).await?;
        if !cancelled.is_empty() {
            // The move also replaces a reassignment that the controller refuses to cancel.
            self.session.admin.alter_partition_reassignments(&cancelled).await?;
        }
        if !batch.is_empty() {
            let targets = batch.iter().map(|change| (change.tp.clone(), Some(change.to.clone()))).collect();
            let mut outcomes = match self.goal {
                PlacementGoal::Factor(..) => self.session.admin.alter_partition_reassignments(&targets).await?,
                PlacementGoal::Spread { .. } | PlacementGoal::Replicas(..) => {
                    self.session.admin.move_replicas(&targets).await?
                }
            };
            for change in batch {
                match outcomes.remove(&change.tp.to_string()).and_then(Result::err) {
                    Some(error) => self.obstacle = Some(format!("the controller rejected {}: {error}", change.tp)),
                    None => {
                        let (topic_id, now) = &described[&change.tp];
                        self.watched.retain(|(earlier, ..)| earlier.tp != change.tp);
                        self.watched.push((change.clone(), *topic_id, now.leader_epoch));
                        self.started.push(change);
                    }
                }
            }
        }
        pending.retain(|change| !handled.contains(&change.tp));
        Ok(running)
    }
}

/// Returns whether to cancel a reassignment before a move to `target` replaces it. Otherwise the controller counts a
/// new replica that the move gives up as an old one, and cancelling the move raises the replication factor
/// (`PartitionReassignmentReplicas`). A cancellation must neither shrink the ISR nor undo a change of that factor.
fn must_cancel(current: &Reassignment, target: &[BrokerId], isr: &[BrokerId]) -> bool {
    current.adding().any(|id| !target.contains(&id))
        && !current.adding().any(|id| isr.contains(&id))
        && current.sources.len() == current.target.len()
}

/// Returns the moves that can start now. A move waits for a reassignment of its partition, unless that leads to a
/// drained broker: such a one may never complete, so the move replaces it.
fn select<'a>(
    pending: &'a [PartitionMove],
    running: &Reassignments,
    usable: &SortedSet<BrokerId>,
    drained: &SortedSet<BrokerId>,
    concurrency: usize,
) -> Vec<&'a PartitionMove> {
    let is_usable = |replicas: &[BrokerId]| replicas.iter().all(|id| usable.contains(id));
    let mut copying: SortedMap<BrokerId, usize> = SortedMap::new();
    // A reassignment that is stuck or about to be replaced must not hold up the others.
    for id in running.values().filter(|current| is_usable(&current.target)).flat_map(Reassignment::adding) {
        *copying.entry(id).or_default() += 1;
    }
    let mut selected = Vec::new();
    for change in pending {
        let is_free =
            running.get(&change.tp).is_none_or(|current| current.target.iter().any(|id| drained.contains(id)));
        let has_room = change.adding().all(|id| copying.get(&id).is_none_or(|replicas| *replicas < concurrency));
        if is_free && has_room && is_usable(&change.to) && selected.len() < BATCH_MAX {
            for id in change.adding() {
                *copying.entry(id).or_default() += 1;
            }
            selected.push(change);
        }
    }
    selected
}

/// Returns the brokers that are down, and that a move leads to or that have the only copies of its partition.
fn awaited_brokers(
    pending: &[PartitionMove],
    running: &Reassignments,
    live: &SortedSet<BrokerId>,
) -> SortedSet<BrokerId> {
    let targets = pending.iter().map(|change| &change.to).chain(running.values().map(|current| &current.target));
    let sources = running.values().map(|current| &current.sources);
    let lost = sources.filter(|sources| !sources.iter().any(|id| live.contains(id)));
    targets.chain(lost).flatten().copied().filter(|id| !live.contains(id)).collect()
}

/// Estimates the bytes that are still to be copied, from the sizes at the time of the plan.
async fn bytes_left(
    session: &PlacementSession,
    survey: &PlacementSurvey,
    pending: &[PartitionMove],
    running: &Reassignments,
    live: &SortedSet<BrokerId>,
) -> u64 {
    let mut copying: SortedMap<BrokerId, Vec<PartitionName>> = SortedMap::new();
    for (tp, reassignment) in running {
        for id in reassignment.adding() {
            copying.entry(id).or_default().push(tp.clone());
        }
    }
    let mut left: u64 = pending.iter().map(|change| survey.bytes_to_copy(change)).sum();
    let admin = Admin::new(session.cluster.clone(), PROGRESS_TIMEOUT);
    for (id, partitions) in copying {
        let mut copied = SortedMap::new();
        if live.contains(&id) {
            copied = admin.log_sizes(id, Some(&partitions)).await.unwrap_or_default();
        }
        for tp in &partitions {
            left += survey.size(tp).saturating_sub(copied.get(tp).copied().unwrap_or_default());
        }
    }
    left
}

/// Elects the preferred leaders: a reassignment leaves the leadership where it is if that replica stays. It covers all
/// partitions of the goal, because those of an interrupted run are not known.
async fn elect_preferred(
    session: &PlacementSession,
    survey: &PlacementSurvey,
    goal: &PlacementGoal,
) -> Result<(), ClientError> {
    let misled = survey.partitions.iter().filter(|(_, (_, now))| now.leader != now.replicas.first().copied());
    let misled: Vec<PartitionName> = misled.map(|(tp, _)| tp.clone()).filter(|tp| goal.covers(tp)).collect();
    let is_harmless = |error: &ClientError| {
        matches!(error.code(), Some(ErrorCode::ElectionNotNeeded | ErrorCode::UnknownTopicOrPartition))
    };
    let mut failed = Vec::new();
    for chunk in misled.chunks(BATCH_MAX) {
        let outcomes = session.admin.elect_leaders(ElectionType::Preferred, chunk).await?.into_iter();
        failed.extend(outcomes.filter_map(|(tp, outcome)| Some((tp, outcome.err().filter(|it| !is_harmless(it))?))));
    }
    if let Some((tp, error)) = failed.first() {
        let partitions = counted(failed.len(), "partition");
        (session.announce)(
            Level::WARN,
            &format!("cannot elect the preferred leader of {partitions}, such as {tp}: {error}"),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::PartitionIndex;

    fn change(index: i32, from: [i32; 2], to: [i32; 2]) -> PartitionMove {
        let tp = PartitionName::new("orders", PartitionIndex(index));
        PartitionMove { tp, from: from.map(BrokerId).into(), to: to.map(BrokerId).into() }
    }

    /// Selects with room for two replicas on each of the brokers 1 to 3, while broker 4 is drained and 5 is down.
    fn selected(pending: &[PartitionMove], running: &[PartitionMove]) -> Vec<i32> {
        let running = running.iter().cloned().map(|it| (it.tp, Reassignment { sources: it.from, target: it.to }));
        let usable = [1, 2, 3].map(BrokerId).into();
        let drained = [BrokerId(4)].into();
        select(pending, &running.collect(), &usable, &drained, 2).iter().map(|it| it.tp.partition.0).collect()
    }

    #[test]
    fn select_limits_copies_per_broker_including_those_in_progress() {
        let pending = [(0, [1, 2]), (1, [1, 2]), (2, [1, 3]), (3, [1, 5])].map(|(index, to)| change(index, [1, 4], to));
        assert_eq!(selected(&pending, &[]), [0, 1, 2]);
        assert_eq!(selected(&pending, &[change(9, [1, 3], [1, 2])]), [0, 2]);
        assert_eq!(selected(&pending, &[change(8, [1, 3], [5, 2]), change(9, [1, 3], [4, 2])]), [0, 1, 2]);
    }

    #[test]
    fn select_replaces_reassignment_only_if_it_leads_to_drained_broker() {
        let running = [change(0, [1, 2], [1, 3]), change(1, [1, 2], [1, 4])];
        assert_eq!(selected(&[change(0, [1, 3], [3, 1]), change(1, [1, 4], [1, 3])], &running), [1]);
    }

    #[test]
    fn reassignment_is_cancelled_before_replacement_unless_that_loses_something() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let cancels = |current: &[i32], target: &[i32], isr: &[i32]| {
            must_cancel(&Reassignment { sources: ids(&[1, 2]), target: ids(current) }, &ids(target), &ids(isr))
        };
        assert!(cancels(&[3, 4], &[3, 5], &[1, 2]));
        assert!(!cancels(&[3, 4], &[3, 5], &[1, 3]), "broker 3 is in sync");
        assert!(!cancels(&[3, 2], &[3, 5], &[1, 2]), "the move keeps the new replica");
        assert!(!cancels(&[1, 2, 4], &[1, 2, 5], &[1, 2]), "the replication factor grows");
    }
}
