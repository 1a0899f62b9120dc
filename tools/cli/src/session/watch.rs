//! Watches a running command, and explains or ends a stall.

use super::{ClusterTarget, PROBE_TIMEOUT, RETRY_PAUSE, Session, WaitNotice};
use crate::{health, logging::announce, output::CliError};
use administration::health::{ClusterHealth, LocalNodes, Problem, SurveyScope};
use client::PartitionIndex;
use protocol::{
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
    transaction::TRANSACTION_STATE_TOPIC,
};
use runtime::time;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The time without progress after which a command has stalled.
const STALL: Duration = Duration::from_secs(1);
/// The time after which a stall is reported even though the survey finds no cause.
const UNEXPLAINED_STALL: Duration = Duration::from_secs(10);
/// The longest pause between the surveys of one stall. Each connects to every broker.
const SURVEY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The part of a cluster that a command needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dependency {
    /// It only reads what the brokers know.
    Brokers,
    /// It changes metadata.
    Controller,
    /// It reads a topic, or one partition of it.
    Read(String, Option<PartitionIndex>),
    /// It writes to a topic, or to one partition of it.
    Write(String, Option<PartitionIndex>),
    /// It changes the logs of a topic, or of one partition of it, without producing to them.
    ChangeLog(String, Option<PartitionIndex>),
    /// It needs the coordinators of these groups.
    Groups(Vec<String>, Access),
    /// It needs the coordinators of these transactional ids, or all if there are no ids.
    Transactions(Vec<String>, Access),
    /// It needs the share coordinators of these keys. Without them, a leader responds as if it had no records.
    SharePartitions(Vec<String>),
}

/// What a command does at a coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Nothing that outlasts the command.
    Read,
    /// A change, which may take effect even if the command is abandoned.
    Change,
}

impl Dependency {
    fn scope(&self) -> SurveyScope {
        let (name, partition, keys) = match self {
            Self::Brokers | Self::Controller => return SurveyScope::Nodes,
            Self::Read(topic, partition) | Self::Write(topic, partition) | Self::ChangeLog(topic, partition) => {
                (topic.as_str(), *partition, Vec::new())
            }
            Self::Groups(ids, _) => (OFFSETS_TOPIC, None, ids.clone()),
            Self::Transactions(ids, _) => (TRANSACTION_STATE_TOPIC, None, ids.clone()),
            Self::SharePartitions(keys) => (SHARE_STATE_TOPIC, None, keys.clone()),
        };
        SurveyScope::Topic { name: name.to_owned(), partition, keys, needs_min_isr: !matches!(self, Self::Read(..)) }
    }

    /// Describes a stall that has no known cause, unless the command may merely be idle.
    fn describe_stall(&self, is_topic_missing: bool) -> Option<String> {
        let missing = |topic: &str, prefix: &str| {
            format!("{topic} does not exist yet: check that there are enough brokers for {prefix}.replication.factor")
        };
        Some(match self {
            Self::Groups(..) if is_topic_missing => missing(OFFSETS_TOPIC, "offsets.topic"),
            Self::Transactions(..) if is_topic_missing => missing(TRANSACTION_STATE_TOPIC, "transaction.state.log"),
            Self::SharePartitions(_) if is_topic_missing => missing(SHARE_STATE_TOPIC, "share.coordinator.state.topic"),
            Self::Brokers => "a broker has not responded yet".to_owned(),
            Self::Controller => "the controller has not confirmed the change yet".to_owned(),
            Self::Read(topic, _) => format!("a leader of topic {topic} has not responded yet"),
            Self::Write(topic, _) => format!("a leader of topic {topic} has not acknowledged the records yet"),
            Self::ChangeLog(topic, _) => format!("a leader of topic {topic} has not confirmed the change yet"),
            Self::Groups(..) => "the group is rebalancing, or its coordinator is not ready".to_owned(),
            Self::Transactions(..) => "the transaction coordinator is not ready".to_owned(),
            Self::SharePartitions(_) => return None,
        })
    }

    /// Returns what to append to the error of a command that is abandoned while its request is in flight.
    fn caveat(&self) -> &'static str {
        match self {
            Self::Controller
            | Self::ChangeLog(..)
            | Self::Groups(_, Access::Change)
            | Self::Transactions(_, Access::Change) => "; the change may still take effect",
            Self::Write(..) => "; the unacknowledged records may still be written",
            Self::Brokers
            | Self::Read(..)
            | Self::SharePartitions(_)
            | Self::Groups(_, Access::Read)
            | Self::Transactions(_, Access::Read) => "",
        }
    }
}

/// Counts the pieces of work that a command has started and finished. It is idle, not stalled, while none is pending.
#[derive(Clone, Default)]
pub struct Activity(Arc<WorkCounts>);

#[derive(Default)]
struct WorkCounts {
    started: AtomicU64,
    finished: AtomicU64,
}

/// A piece of work, which is finished when this is dropped.
pub struct PendingWork(Activity);

impl Activity {
    /// Starts a piece of work.
    pub fn begin(&self) -> PendingWork {
        self.0.started.fetch_add(1, Ordering::Relaxed);
        PendingWork(self.clone())
    }

    /// Returns the number of finished pieces if another is pending.
    fn waits_after(&self) -> Option<u64> {
        Some(self.0.finished.load(Ordering::Relaxed)).filter(|count| *count < self.0.started.load(Ordering::Relaxed))
    }
}

impl Drop for PendingWork {
    fn drop(&mut self) {
        self.0.0.finished.fetch_add(1, Ordering::Relaxed);
    }
}

impl Session {
    /// Runs `work`. If it stalls, prints what it waits for, or abandons it if waiting cannot help.
    ///
    /// # Errors
    /// The error of `work`, or the problem of the cluster that stops it.
    pub fn watch<T>(
        &self,
        dependency: Dependency,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> impl Future<Output = Result<T, CliError>> {
        let work = Box::pin(work);
        async move {
            let lost_quorum = self.local.as_ref().and_then(LocalNodes::lost_quorum);
            // If nothing is sent, the command is known to have had no effect.
            if dependency == Dependency::Controller && (lost_quorum.is_some() || self.target.wait.is_some()) {
                Box::pin(self.wait_for_controller()).await?;
            }
            let activity = Activity::default();
            let _pending = activity.begin();
            let output = self.watch_stream(&dependency, &activity, work).await?;
            if let Some(cause) = lost_quorum.filter(|_| dependency == Dependency::Brokers) {
                announce(tracing::Level::WARN, &format!("this may be out of date: {cause}"));
            }
            Ok(output)
        }
    }

    /// Like [`Self::watch`], for work that consists of many pieces. Once one has finished, the work is never abandoned:
    /// a producer or a consumer outlasts the faults that a user injects from another terminal.
    ///
    /// # Errors
    /// The same as [`Self::watch`].
    pub fn watch_stream<T>(
        &self,
        dependency: &Dependency,
        activity: &Activity,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> impl Future<Output = Result<T, CliError>> {
        let work = Box::pin(work);
        let obstacle = Box::pin(self.find_obstacle(dependency, activity));
        async move {
            runtime::select! {
                result = work => result,
                problem = obstacle => Err(CliError::new(problem.message + dependency.caveat())),
            }
        }
    }

    async fn wait_for_controller(&self) -> Result<(), CliError> {
        let problem =
            async || Ok(self.survey(&SurveyScope::Nodes, PROBE_TIMEOUT).await.quorum_problem().map(|it| it.message));
        self.retry(Duration::ZERO, problem)
            .await
            .map_err(|error| CliError::new(format!("{error}; nothing was changed")))
    }

    /// Takes a survey, through the other brokers if no bootstrap server responds.
    pub async fn survey(&self, scope: &SurveyScope, timeout: Duration) -> ClusterHealth {
        let health = Box::pin(health::survey(&self.target, scope, timeout)).await;
        if self.other_brokers.is_empty() || health.bootstrap.iter().any(|probe| probe.result.is_ok()) {
            return health;
        }
        // The clients carry on with the other brokers.
        let target = ClusterTarget { options: self.options(), ..self.target.clone() };
        Box::pin(health::survey(&target, scope, timeout)).await
    }

    /// Reports the cause of each stall, and returns the one for which the work is abandoned.
    async fn find_obstacle(&self, dependency: &Dependency, activity: &Activity) -> Problem {
        loop {
            let position = activity.waits_after();
            let since = time::now();
            let mut notice = WaitNotice::default();
            let mut survey_at = since + STALL;
            loop {
                time::sleep(RETRY_PAUSE).await;
                if position.is_none() || activity.waits_after() != position {
                    break;
                }
                if time::now() < survey_at {
                    continue;
                }
                let scope = dependency.scope();
                let health = self.survey(&scope, PROBE_TIMEOUT).await;
                let blocking = health.obstacles(&scope).into_iter();
                let is_final = |problem: &Problem| match self.target.wait {
                    Some(wait) => since.elapsed() >= wait,
                    None => problem.is_permanent,
                };
                match blocking.min_by_key(|problem| !problem.is_permanent) {
                    _ if activity.waits_after() != position => break,
                    Some(problem) if position == Some(0) && is_final(&problem) => return problem,
                    Some(problem) => notice.show(problem.message),
                    None if since.elapsed() >= UNEXPLAINED_STALL => {
                        if let Dependency::Read(topic, _) | Dependency::ChangeLog(topic, _) = dependency
                            && let Some(failure) = Box::pin(self.store_failure(topic)).await
                        {
                            notice.show(failure);
                        } else if let Some(stall) = dependency.describe_stall(health.is_topic_missing) {
                            notice.show(stall);
                        }
                    }
                    None => {}
                }
                let remaining = self.target.wait.and_then(|wait| wait.checked_sub(since.elapsed()));
                survey_at =
                    time::now() + (since.elapsed() / 2).min(remaining.unwrap_or(Duration::MAX)).min(SURVEY_PAUSE_MAX);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_consumer_without_records_is_idle_unless_state_topic_is_missing() {
        let state = Dependency::SharePartitions(Vec::new());
        assert_eq!(state.describe_stall(false), None);
        assert!(state.describe_stall(true).unwrap().ends_with(" share.coordinator.state.topic.replication.factor"));
    }
}
