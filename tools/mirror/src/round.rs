//! One round of requests for the partitions that have the same two leaders. Each goes through as many of its steps as
//! succeed, up to one fetch and one append.

use crate::{
    ClusterRole::{self, Source, Target},
    Obstacle, SharedListener, StopReason, admin, configs,
    conversion::{self, MirroredBatches},
    partition::{NextStep, PartitionCopy},
    requests::{self, ENTRIES_MAX, FetchEntry},
};
use bytes::Bytes;
use client::{ClientError, Cluster, ErrorCode};
use collections::{SortedMap, SortedSet};
use metadata::config::retention::Retention;
use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset, WallMillis};
use runtime::time;
use std::{ops::Range, time::Duration};

/// The pause after a round that has copied nothing, and so about the delay of a new record.
const IDLE_PAUSE: Duration = Duration::from_millis(200);
/// The longest pause of a route with no partition due, and so the delay of a partition that joins it.
const PAUSE_MS_MAX: u64 = 1_000;

/// The leaders of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    source: BrokerId,
    target: BrokerId,
}

/// What all rounds share.
#[derive(Clone)]
pub(crate) struct CopyContext {
    pub source: Cluster,
    pub target: Cluster,
    pub since: Option<WallMillis>,
    pub accepts_missed_records: bool,
    pub listener: SharedListener,
}

pub(crate) fn now() -> MonotonicMillis {
    MonotonicMillis(time::now().as_millis())
}

impl CopyContext {
    pub fn route(&self, copy: &PartitionCopy) -> Option<Route> {
        Some(Route { source: self.leader(Source, copy)?, target: self.leader(Target, copy)? })
    }

    fn cluster(&self, role: ClusterRole) -> &Cluster {
        match role {
            Source => &self.source,
            Target => &self.target,
        }
    }

    fn leader(&self, role: ClusterRole, copy: &PartitionCopy) -> Option<BrokerId> {
        let (leader, topic_id) = self.cluster(role).leader_and_topic_id(&copy.name_in(role))?;
        (topic_id == copy.id_in(role).topic_id).then_some(leader.broker)
    }

    /// Runs a round, and returns the partitions in the order for the next one.
    pub async fn run(&self, route: Option<Route>, copies: Vec<PartitionCopy>) -> Vec<PartitionCopy> {
        let began_at = now();
        let (mut due, mut later): (Vec<_>, Vec<_>) = copies.into_iter().partition(|copy| copy.retry_at <= began_at);
        if due.is_empty() {
            let pause_ms = later.iter().map(|copy| copy.retry_at.0 - began_at.0).fold(PAUSE_MS_MAX, u64::min);
            time::sleep(Duration::from_millis(pause_ms)).await;
            return later;
        }

        for chunk in due.chunks_mut(ENTRIES_MAX) {
            match route {
                Some(route) => Box::pin(self.advance(route, chunk)).await,
                None => self.fail_without_leader(chunk),
            }
        }

        // A response is full after its first partitions, so the others go first next time.
        due.sort_by_key(|copy| copy.has_advanced);
        let mut is_busy = false;
        for copy in &mut due {
            is_busy |= std::mem::take(&mut copy.has_advanced);
        }
        if !is_busy {
            time::sleep(IDLE_PAUSE).await;
        }
        later.append(&mut due);
        later
    }

    async fn advance(&self, route: Route, copies: &mut [PartitionCopy]) {
        self.find_ends(route, at_step(copies, NextStep::FindEnd)).await;
        self.read_last_batches(route, copies).await;
        self.find_starts(at_step(copies, NextStep::FindStart)).await;
        self.lead_in(route, copies).await;
        Box::pin(self.delete_lead_ins(at_step(copies, NextStep::DeleteLeadIn))).await;
        self.report_new_starts(copies);
        self.copy(route, at_step(copies, NextStep::Copy)).await;
    }

    fn fail_without_leader(&self, copies: &mut [PartitionCopy]) {
        for copy in copies {
            let role = if self.leader(Source, copy).is_none() { Source } else { Target };
            let topic = copy.name_in(role).topic.to_string();
            let error = ClientError::NoLeader { topic, partition: copy.index.0 };
            self.fail(copy, role, error);
        }
    }

    fn fail(&self, copy: &mut PartitionCopy, role: ClusterRole, error: ClientError) {
        self.cluster(role).request_refresh();
        let obstacle = match (role, error.code()) {
            // Another copier or a late request has appended first.
            (Target, Some(ErrorCode::OffsetOutOfRange)) => Obstacle::Waiting("the mirror has a new end".to_owned()),
            (Target, Some(ErrorCode::PolicyViolation)) => Obstacle::Promoted,
            (Target, _) => Obstacle::of(Target, error),
            (Source, _) => self.fate_of_source(copy).map_or_else(|| Obstacle::of(Source, error), Obstacle::Stopped),
        };
        copy.fail(obstacle, now());
    }

    /// Returns what the metadata says has become of the source's topic, if it is gone.
    fn fate_of_source(&self, copy: &PartitionCopy) -> Option<StopReason> {
        let topic = &copy.topic;
        match self.source.topic_error(&topic.source) {
            Some(ErrorCode::UnknownTopicOrPartition) => Some(StopReason::Deleted),
            Some(code @ ErrorCode::TopicAuthorizationFailed) => {
                Some(StopReason::Refused(Source, Box::new(ClientError::Broker { code, message: None })))
            }
            _ => {
                let current = self.source.cached_topic(&topic.source)?;
                runtime::mark!(
                    current.topic_id != topic.origin.topic_id,
                    "copier finds that its source topic was recreated"
                );
                (current.topic_id != topic.origin.topic_id).then_some(StopReason::Recreated)
            }
        }
    }

    async fn find_ends(&self, route: Route, copies: Vec<&mut PartitionCopy>) {
        let entries = Vec::from_iter(copies.iter().map(|copy| (copy.id_in(Target), Bytes::new())));
        let mut results = requests::append(&self.target, route.target, entries).await;
        for copy in copies {
            match results.take(copy.id_in(Target)) {
                Ok(offsets) => copy.on_offsets_found(offsets),
                Err(error) => self.fail(copy, Target, error),
            }
        }
    }

    fn fetch_entry(&self, role: ClusterRole, copy: &PartitionCopy, offset: Offset) -> FetchEntry {
        let leader = self.cluster(role).leader(&copy.name_in(role));
        FetchEntry {
            tp: copy.id_in(role),
            offset,
            current_leader_epoch: leader.map_or(LeaderEpoch::UNKNOWN, |leader| leader.leader_epoch),
            last_fetched_epoch: copy.position.source_epoch.filter(|_| role == Source),
            expects_records: role == Target || copy.is_behind(),
        }
    }

    async fn read_last_batches(&self, route: Route, copies: &mut [PartitionCopy]) {
        let mut entries = Vec::new();
        let mut reading = Vec::new();
        for copy in copies {
            if let NextStep::ReadLastBatch(end) = copy.step {
                entries.push(self.fetch_entry(Target, copy, end.plus(-1)));
                reading.push(copy);
            }
        }

        let mut results = requests::fetch(&self.target, route.target, &entries).await;
        for copy in reading {
            match results.take(copy.id_in(Target)) {
                Ok(data) => {
                    if let Err(obstacle) = copy.on_last_batch(&data.records.unwrap_or_default()) {
                        copy.fail(obstacle, now());
                    }
                }
                Err(error) => self.fail(copy, Target, error),
            }
        }
    }

    async fn find_starts(&self, copies: Vec<&mut PartitionCopy>) {
        for (copy, start) in self.with_first_offsets(copies, self.since).await {
            copy.on_start_found(start);
        }
    }

    /// Pairs the partitions with the source's first offsets from a time on, or fails them.
    async fn with_first_offsets<'a>(
        &self,
        copies: Vec<&'a mut PartitionCopy>,
        since: Option<WallMillis>,
    ) -> Vec<(&'a mut PartitionCopy, Offset)> {
        let mut found = Vec::new();
        if copies.is_empty() {
            return found;
        }
        let names = Vec::from_iter(copies.iter().map(|copy| copy.name_in(Source)));
        let offsets = Box::pin(requests::first_offsets(&self.source, &names, since)).await;
        for (copy, name) in copies.into_iter().zip(&names) {
            match offsets.as_ref().map(|offsets| offsets.get(name)) {
                Ok(Some(offset)) => found.push((copy, *offset)),
                Ok(None) => copy.fail(Obstacle::Waiting("the source has returned no offset".to_owned()), now()),
                Err(error) => self.fail(copy, Source, error.clone()),
            }
        }
        found
    }

    async fn lead_in(&self, route: Route, copies: &mut [PartitionCopy]) {
        let mut appends = Vec::new();
        for copy in copies {
            if let NextStep::LeadIn(start) = copy.step {
                let batches = conversion::lead_in(copy.end.offset, start);
                appends.push((copy, batches));
            }
        }
        self.append(route, appends).await;
    }

    async fn delete_lead_ins(&self, copies: Vec<&mut PartitionCopy>) {
        if copies.is_empty() {
            return;
        }
        let ends = SortedMap::from_iter(copies.iter().map(|copy| (copy.name_in(Target), Some(copy.end.offset))));
        let results = admin(&self.target).delete_records(&ends).await;
        for copy in copies {
            let name = copy.name_in(Target);
            match results.as_ref().and_then(|results| results[&name].as_ref()) {
                Ok(_) => copy.on_lead_in_deleted(),
                // Only compaction removes anything from this topic.
                Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => {
                    copy.step = NextStep::Copy;
                    if let Some(missed) = copy.missed.take() {
                        (self.listener)(&describe_missed(copy, &missed));
                    }
                }
                Err(error) => self.fail(copy, Target, error.clone()),
            }
        }
    }

    fn report_new_starts(&self, copies: &mut [PartitionCopy]) {
        for copy in copies {
            if let Some((missed, start)) = copy.take_passed_offsets() {
                (self.listener)(&format!("{}: the mirror now starts at {start} too", describe_missed(copy, &missed)));
            }
        }
    }

    async fn copy(&self, route: Route, copies: Vec<&mut PartitionCopy>) {
        let entries = Vec::from_iter(copies.iter().map(|copy| self.fetch_entry(Source, copy, copy.position.offset)));
        let fetched_at = now();
        let mut results = requests::fetch(&self.source, route.source, &entries).await;

        let mut appends = Vec::new();
        let mut out_of_range = Vec::new();
        for copy in copies {
            match results.take(copy.id_in(Source)) {
                Ok(data) => match copy.on_fetched(&data, WallMillis(time::wall_now())) {
                    // An empty append shows whether the mirror has lost its end, has a new start, or is promoted.
                    Ok(batches) => appends.push((copy, batches)),
                    Err(reason) => copy.fail(Obstacle::Stopped(reason), now()),
                },
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => out_of_range.push(copy),
                Err(error) => self.fail(copy, Source, error),
            }
        }

        for copy in self.append(route, appends).await {
            copy.on_copied(fetched_at);
        }

        let mut overtaken = Vec::new();
        for (copy, log_start) in self.with_first_offsets(out_of_range, None).await {
            if copy.end.offset < log_start {
                overtaken.push((copy, log_start));
            } else {
                copy.fail(Obstacle::Stopped(StopReason::Diverged), now());
            }
        }
        if !overtaken.is_empty() {
            Box::pin(self.follow_log_starts(route, overtaken)).await;
        }
    }

    /// Lets each mirror start again at the source's log start offset, which has passed its end, or stops its copy.
    ///
    /// That deletes records, so it relies on nothing from earlier rounds. While this copier was cut off, an operator may
    /// have shortened the source's retention, and another copier may have gone on.
    async fn follow_log_starts(&self, route: Route, overtaken: Vec<(&mut PartitionCopy, Offset)>) {
        let sources = SortedSet::from_iter(overtaken.iter().map(|(copy, _)| copy.topic.source.to_string()));
        let mirrors = SortedSet::from_iter(overtaken.iter().map(|(copy, _)| copy.topic.target.to_string()));
        let entries = Vec::from_iter(overtaken.iter().map(|(copy, _)| (copy.id_in(Target), Bytes::new())));
        let source_configs = requests::topic_configs(&self.source, &sources).await;
        let mirror_configs = requests::topic_configs(&self.target, &mirrors).await;
        let mut ends = requests::append(&self.target, route.target, entries).await;

        for (copy, log_start) in overtaken {
            let topic = copy.topic.clone();
            let source = source_configs.as_ref().and_then(|configs| configs[&*topic.source].as_ref());
            let own = mirror_configs.as_ref().and_then(|configs| configs[&*topic.target].as_ref());
            match (ends.take(copy.id_in(Target)), own, source) {
                (Err(error), _, _) => self.fail(copy, Target, error),
                (_, Err(error), _) => self.fail(copy, Target, error.clone()),
                (_, _, Err(error)) => self.fail(copy, Source, error.clone()),
                (Ok(offsets), _, _) if offsets.end != copy.end.offset => copy.on_offsets_found(offsets),
                (Ok(_), Ok(own), Ok(source)) => {
                    self.follow_log_start(copy, log_start, configs::retention(own), configs::retention(source));
                }
            }
        }
    }

    fn follow_log_start(&self, copy: &mut PartitionCopy, log_start: Offset, own: Retention, source: Retention) {
        if let Err(reason) = copy.on_overtaken(log_start, own, source, self.accepts_missed_records) {
            copy.fail(Obstacle::Stopped(reason), now());
        }
    }

    /// Returns the partitions whose append has succeeded.
    async fn append<'a>(
        &self,
        route: Route,
        appends: Vec<(&'a mut PartitionCopy, MirroredBatches)>,
    ) -> Vec<&'a mut PartitionCopy> {
        let entries = Vec::from_iter(appends.iter().map(|(copy, batches)| (copy.id_in(Target), batches.bytes.clone())));
        let mut results = requests::append(&self.target, route.target, entries).await;

        let mut appended = Vec::new();
        for (copy, batches) in appends {
            match results.take(copy.id_in(Target)) {
                Ok(offsets) => {
                    copy.on_appended(&batches, offsets);
                    appended.push(copy);
                }
                Err(error) => self.fail(copy, Target, error),
            }
        }
        appended
    }
}

fn describe_missed(copy: &PartitionCopy, missed: &Range<Offset>) -> String {
    let name = copy.name_in(Source);
    let last = missed.end.plus(-1);
    format!("the source has deleted offsets {} to {last} of {name} before they were copied", missed.start)
}

fn at_step(copies: &mut [PartitionCopy], step: NextStep) -> Vec<&mut PartitionCopy> {
    copies.iter_mut().filter(|copy| copy.step == step).collect()
}
