//! Ends a copy: catches up with the source, copies the groups once more, and makes the mirrors ordinary topics.
//!
//! No mirror is promoted until all have passed the checks, so a promotion that fails can be repeated. A one-time copy
//! finishes the other topics if some are blocked, and fails afterwards.

mod obstacles;
mod producers;

use crate::{
    ClusterRole::{Source, Target},
    Mirror, MirrorError, MirrorOptions, MirrorPurpose, NoteListener, Obstacle, PartitionProgress, STEP_TIMEOUT, admin,
    requests::{self, ENTRIES_MAX, offset_lookup},
    round,
    topics::{MirroredTopic, MirroredTopics, TopicSelection, find_topics},
};
use bytes::Bytes;
use client::{
    ClientError, Cluster, ErrorCode, IsolationLevel, PartitionName,
    admin::{AlterConfigOp, AlterConfigOps, ConfigResource},
};
use collections::{SortedMap, SortedSet};
use metadata::config::mirror;
use protocol::ids::{BrokerId, Offset, TopicPartition, WallMillis};
use runtime::{
    mutant,
    time::{self, Instant},
};
use std::{sync::Arc, time::Duration};

const POLL_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// For at least this long, the source must get no record before a promotion.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// The end offset of each partition of the source.
type Ends = SortedMap<PartitionName, Offset>;

impl Mirror {
    /// Copies what the source has now, and promotes the mirrors. Returns their partitions.
    ///
    /// Unless this is a one-time copy, the source must have no open transaction and no idle producer, and get no
    /// new record.
    ///
    /// # Errors
    /// A check has failed, a partition has stopped, or nothing has advanced for [`MirrorOptions::patience`].
    /// [`Self::note_other_obstacles`] then finds the checks that would fail next.
    pub async fn promote(&mut self) -> Result<Vec<PartitionProgress>, MirrorError> {
        let mut patience = Patience::new(&self.options);
        while let Err(error) = Box::pin(self.prepare_promotion()).await {
            patience.wait_for_retry(error).await?;
        }

        let partitions = self.progress.partitions();
        self.selection.send_replace(TopicSelection::default());
        let topics = self.topics.send_replace(MirroredTopics::new());
        Box::pin(promote_all(&self.target, &topics, &self.options)).await?;

        let blocked = std::mem::take(&mut self.blocked_topics);
        if !blocked.is_empty() && !topics.is_empty() {
            let names = Vec::from_iter(blocked.keys().cloned()).join(", ");
            self.note(format!(
                "copied all topics but {names}: select only what is missing when you run the command again"
            ));
        }
        self.last_of(blocked.into_values().collect())?;
        Ok(partitions)
    }

    async fn prepare_promotion(&mut self) -> Result<(), MirrorError> {
        let is_one_time = self.options.purpose == MirrorPurpose::OneTimeCopy;
        if is_one_time && !self.options.groups.is_empty() {
            // A misspelt group must not leave mirrors behind.
            Box::pin(self.selected_groups()).await?;
        }
        self.sync_topics().await?;
        // This reports a partition that has stopped, whose end the source may not know.
        self.catch_up(&Ends::new()).await?;

        let ends = self.source_ends(IsolationLevel::ReadUncommitted).await?;
        let stable_ends = self.source_ends(IsolationLevel::ReadCommitted).await?;
        let mut quiet_until = time::now() + QUIET_TIME;
        for name in with_open_transaction(&ends, &stable_ends) {
            if !is_one_time {
                return Err(MirrorError::OpenTransaction(name.clone()));
            }
            self.note(format!("{name} has an open transaction in the source, at which its copy may end"));
        }

        if !is_one_time {
            let silence = Box::pin(self.silence_to_await()).await?;
            quiet_until = quiet_until.max(time::now() + silence);
            if silence > QUIET_TIME {
                self.note(format!(
                    "waiting {} s, because the source has had pauses between its records",
                    silence.as_secs()
                ));
            }
        }

        self.catch_up(&stable_ends).await?;
        if !is_one_time {
            time::sleep_until(quiet_until).await;
        }
        Box::pin(self.sync_groups()).await?;
        Box::pin(self.sync_acls()).await?;

        // The last check comes right before the promotion, because either side may have changed during a long copy.
        if is_one_time {
            self.catch_up(&stable_ends).await?;
            Box::pin(self.note_deleted_records()).await?;
            Box::pin(self.check_starts()).await?;
            return Box::pin(self.check_retention()).await;
        }
        Box::pin(self.note_deleted_records()).await?;
        Box::pin(self.check_unchanged(&ends)).await
    }

    /// Names the records that a mirror has and its source has deleted. The log start offset does not show whether retention
    /// or a user has moved it, so the operator decides.
    async fn note_deleted_records(&mut self) -> Result<(), MirrorError> {
        let partitions = self.progress.partitions();
        let names = Vec::from_iter(partitions.iter().map(|partition| partition.source.clone()));
        let starts = Box::pin(requests::first_offsets(&self.source, &names, None)).await;
        let starts = starts.map_err(|error| Source.failed("look up the start offsets", error))?;

        let topics = MirroredTopics::clone(&self.topics.borrow());
        for PartitionProgress { source, status, .. } in partitions {
            let (Some(offsets), Some(&start)) = (status.offsets, starts.get(&source)) else { continue };
            let deleted = offsets.start..start.min(offsets.end);
            if deleted.is_empty() {
                continue;
            }
            let first = deleted.start;
            let last = deleted.end.plus(-1);
            let target = &topics[&*source.topic].target;
            let index = source.partition;
            self.note(format!(
                "{source} starts at offset {start} in the source, and its mirror still has offsets {first} to {last}: if \
                 they were deleted on purpose, run `gregor topic delete-records {target} -p {index} --before-offset {}` \
                 after the promotion",
                deleted.end
            ));
        }
        Ok(())
    }

    /// Checks that no mirror starts after a record that the source retains. Expired records do not count, because each
    /// cluster deletes them with its own segments.
    async fn check_starts(&mut self) -> Result<(), MirrorError> {
        let topics = MirroredTopics::clone(&self.topics.borrow());
        let now = WallMillis(time::wall_now());
        let mut starts_by_cutoff: SortedMap<Option<WallMillis>, SortedMap<PartitionName, Offset>> = SortedMap::new();
        for PartitionProgress { source, status, .. } in self.progress.partitions() {
            let Some(offsets) = status.offsets.filter(|offsets| offsets.start > Offset::ZERO) else { continue };
            let cutoff = topics[&*source.topic].source_retention.cutoff(now).max(self.options.since);
            starts_by_cutoff.entry(cutoff).or_default().insert(source, offsets.start);
        }

        let mut failures = Vec::new();
        for (cutoff, starts) in starts_by_cutoff {
            let names = Vec::from_iter(starts.keys().cloned());
            let retained = Box::pin(requests::first_offsets(&self.source, &names, cutoff)).await;
            for (name, first) in retained.map_err(|error| Source.failed("look up the start offsets", error))? {
                let start = starts[&name];
                if first >= start {
                    continue;
                }
                let topic = &topics[&*name.topic];
                if self.options.accepts_later_start || topic.retention.shares_size_limit_of(topic.source_retention) {
                    self.note(format!("{name} starts at offset {start}, and at {first} in the source"));
                } else {
                    failures.push(MirrorError::LaterStart(name, first, start));
                }
            }
        }
        self.last_of(failures)
    }

    /// Checks that no mirror is about to delete a record that the source retains. Its brokers look only every few minutes.
    async fn check_retention(&mut self) -> Result<(), MirrorError> {
        if self.options.accepts_later_start {
            return Ok(());
        }
        let topics = MirroredTopics::clone(&self.topics.borrow());
        let now = WallMillis(time::wall_now());
        let mut failures = Vec::new();
        for topic in topics.values().filter(|topic| !topic.retention.raised_to(topic.source_retention).is_empty()) {
            let names = Vec::from_iter(topic.indexes().map(|index| topic.name_in(Source, index)));
            let first_from = async |cutoff: Option<WallMillis>| {
                let firsts =
                    Box::pin(requests::first_offsets(&self.source, &names, cutoff.max(self.options.since))).await;
                firsts.map_err(|error| Source.failed("look up the start offsets", error))
            };
            let retained = first_from(topic.source_retention.cutoff(now)).await?;
            let kept = first_from(topic.retention.cutoff(now)).await?;
            let sizes = Box::pin(self.mirror_sizes(topic)).await;
            let is_too_large = |name: &PartitionName| {
                let size = sizes.get(&topic.name_in(Target, name.partition));
                let lower_limit =
                    topic.retention.bytes.filter(|own| topic.source_retention.bytes.is_none_or(|it| *own < it));
                lower_limit.zip(size).is_some_and(|(limit, size)| *size > limit as u64)
            };
            let expiring =
                retained.into_iter().find(|(name, first)| kept.get(name) > Some(first) || is_too_large(name));
            failures.extend(expiring.map(|(name, first)| MirrorError::ShorterRetention(name, first)));
        }
        self.last_of(failures)
    }

    /// Returns the size of each partition of a mirror, as far as the target lets the copier describe its logs.
    async fn mirror_sizes(&self, topic: &MirroredTopic) -> SortedMap<PartitionName, u64> {
        let names = Vec::from_iter(topic.indexes().map(|index| topic.name_in(Target, index)));
        let leaders = SortedSet::from_iter(names.iter().filter_map(|name| Some(self.target.leader(name)?.broker)));
        let mut sizes = SortedMap::new();
        for leader in leaders {
            sizes.extend(admin(&self.target).log_sizes(leader, Some(&names)).await.unwrap_or_default());
        }
        sizes
    }

    /// Checks that the source has got no new topic, partition or record, and that neither side has lost any.
    #[mutant("mirror-promotes-while-source-grows", ends.get(&name) != Some(&end) => false)]
    async fn check_unchanged(&mut self, ends: &Ends) -> Result<(), MirrorError> {
        self.sync_topics().await?;
        self.catch_up(ends).await?;
        Box::pin(self.check_starts()).await?;
        Box::pin(self.check_retention()).await?;
        for (name, end) in self.source_ends(IsolationLevel::ReadUncommitted).await? {
            if ends.get(&name) != Some(&end) {
                return Err(MirrorError::StillWritten(name));
            }
        }
        Ok(())
    }

    /// Uses ListOffsets, because a new leader's fetch responses may have too low a high watermark (KIP-207).
    async fn source_ends(&self, isolation: IsolationLevel) -> Result<Ends, MirrorError> {
        let names = Vec::from_iter(self.progress.partitions().into_iter().map(|partition| partition.source));
        let refreshed = self.source.refresh().await;
        refreshed.map_err(|error| Source.failed("find the leaders", error))?;
        let lookup = offset_lookup(&self.source, isolation);
        let ends = Box::pin(lookup.end_offsets(&names, STEP_TIMEOUT)).await;
        ends.map_err(|error| Source.failed("look up the end offsets", error))
    }

    /// Waits until each partition has reached its end, if it has one, and a new fetch has confirmed it.
    async fn catch_up(&mut self, ends: &Ends) -> Result<(), MirrorError> {
        let began_at = round::now();
        let mut advanced_at = time::now();
        let mut previous = SortedMap::new();
        loop {
            let mut stopped = Vec::new();
            let mut stall = None;
            for PartitionProgress { source, status, .. } in self.progress.partitions() {
                let is_done = status.verified_at > Some(began_at) && status.end() >= ends.get(&source).copied();
                let earlier = previous.insert(source.clone(), status.end());
                if !is_done && earlier.is_some_and(|earlier| earlier < status.end()) {
                    advanced_at = time::now();
                }
                match status.obstacle {
                    Some(Obstacle::Stopped(reason)) => stopped.push(MirrorError::Stopped(source, reason)),
                    _ if is_done => {}
                    Some(Obstacle::Waiting(why)) => stall = Some(MirrorError::Stalled(source, why)),
                    Some(Obstacle::Promoted) => {
                        stall = Some(MirrorError::Stalled(source, "the mirror has been promoted".into()));
                    }
                    None if stall.is_none() => stall = Some(MirrorError::Stalled(source, "no records arrive".into())),
                    None => {}
                }
            }

            let stopped = self.set_aside_blocked(stopped);
            self.last_of(stopped)?;
            match stall {
                None => return Ok(()),
                Some(stall) if advanced_at.elapsed() >= self.options.patience => return Err(stall),
                Some(_) => time::sleep(POLL_PAUSE).await,
            }
        }
    }
}

/// Returns the partitions whose last stable offset is before their end.
fn with_open_transaction<'a>(ends: &'a Ends, stable_ends: &Ends) -> Vec<&'a PartitionName> {
    ends.keys().filter(|&name| stable_ends.get(name) < ends.get(name)).collect()
}

/// Promotes the selected mirrors as they are, and returns their names in the target.
///
/// What was not copied is lost, and a transaction that spans partitions may be there only in part.
///
/// # Errors
/// A pattern matches no present or former mirror, or the target refuses or does not respond.
pub async fn promote_without_source(
    target: &Cluster,
    options: &MirrorOptions,
    listener: NoteListener,
) -> Result<Vec<String>, MirrorError> {
    let mut patience = Patience::new(options);
    let in_target = loop {
        match Box::pin(find_topics(target, Target, options)).await {
            Ok(in_target) => break in_target,
            Err(error) => patience.wait_for_retry(error).await?,
        }
    };
    for omission in in_target.omissions() {
        listener(&omission);
    }

    let mut topics = MirroredTopics::new();
    let mut matched = Vec::from_iter(in_target.refused.keys().map(String::as_str));
    for (name, topic) in &in_target.found {
        if let Some(mirror) = topic.as_mirror(name, options) {
            topics.insert(name.clone(), Arc::new(mirror));
        } else if !topic.is_promoted() {
            continue;
        }
        matched.push(name.as_str());
    }

    let mut failures = Vec::from_iter(in_target.refused.values().cloned());
    failures.extend(options.topics.unmatched(&matched).into_iter().map(MirrorError::NoMirror));
    if let Some(last) = failures.pop() {
        for failure in failures {
            listener(&failure.to_string());
        }
        return Err(last);
    }

    Box::pin(promote_all(target, &topics, options)).await?;
    Ok(topics.values().map(|topic| topic.target.to_string()).collect())
}

/// Returns once every leader has the change. Until then, a producer would get an error that it does not retry.
async fn promote_all(target: &Cluster, topics: &MirroredTopics, options: &MirrorOptions) -> Result<(), MirrorError> {
    for topic in topics.values() {
        target.track(&topic.target);
    }
    let partly_promoted = |error| MirrorError::PartlyPromoted(Box::new(error));
    alter_key(target, topics, options).await.map_err(partly_promoted)?;

    let mut patience = Patience::new(options);
    while let Err(error) = check_promoted(target, topics).await {
        patience.wait_for_retry(Target.failed("confirm the promotion", error)).await.map_err(partly_promoted)?;
    }
    Ok(())
}

async fn alter_key(target: &Cluster, topics: &MirroredTopics, options: &MirrorOptions) -> Result<(), MirrorError> {
    let mut changes = SortedMap::new();
    for topic in topics.values() {
        let operation = if topic.origin.is_one_time {
            AlterConfigOp::Delete
        } else {
            AlterConfigOp::Set(mirror::PROMOTED.to_owned())
        };
        let change = AlterConfigOps::from([(mirror::KEY.to_owned(), operation)]);
        changes.insert(ConfigResource::Topic(topic.target.to_string()), change);
    }

    let mut patience = Patience::new(options);
    loop {
        let results = admin(target).incremental_alter_configs(&changes, false).await;
        let result: Result<(), ClientError> = results.and_then(|results| results.into_values().collect());
        let Err(error) = result else { return Ok(()) };
        patience.wait_for_retry(Target.failed("promote the mirrors", error)).await?;
    }
}

async fn check_promoted(target: &Cluster, topics: &MirroredTopics) -> Result<(), ClientError> {
    target.refresh().await?;
    for (leader, entries) in empty_appends(target, topics) {
        for entries in entries.chunks(ENTRIES_MAX) {
            let mut results = requests::append(target, leader, entries.to_vec()).await;
            for (tp, _) in entries {
                match results.take(*tp) {
                    Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => {}
                    Err(error) => return Err(error),
                    Ok(_) => {
                        let message = Some(format!("broker {leader} has not applied it yet"));
                        return Err(ClientError::Broker { code: ErrorCode::RequestTimedOut, message });
                    }
                }
            }
        }
    }
    Ok(())
}

/// Leaves out a partition without a leader, because its election comes after the promotion in the metadata log.
fn empty_appends(target: &Cluster, topics: &MirroredTopics) -> SortedMap<BrokerId, Vec<(TopicPartition, Bytes)>> {
    let mut by_leader: SortedMap<BrokerId, Vec<_>> = SortedMap::new();
    for topic in topics.values() {
        for index in topic.indexes() {
            if let Some(leader) = target.leader(&topic.name_in(Target, index)) {
                by_leader.entry(leader.broker).or_default().push((topic.id_in(Target, index), Bytes::new()));
            }
        }
    }
    by_leader
}

/// The time that is left for retries.
struct Patience {
    left: Duration,
    failed_at: Instant,
}

impl Patience {
    fn new(options: &MirrorOptions) -> Self {
        Self { left: options.patience, failed_at: time::now() }
    }

    /// Returns the error if it needs an operator, or if no time is left. Of a long attempt, only the failed step counts.
    async fn wait_for_retry(&mut self, error: MirrorError) -> Result<(), MirrorError> {
        self.left = self.left.saturating_sub(self.failed_at.elapsed().min(STEP_TIMEOUT));
        self.failed_at = time::now();
        if !error.is_retriable() || self.left.is_zero() {
            return Err(error);
        }
        time::sleep(RETRY_PAUSE).await;
        Ok(())
    }
}
