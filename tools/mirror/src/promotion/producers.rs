//! Looks for producers that are only idle in the source. Their next records would never reach the target.
//!
//! Kafka does not say who is connected, so only the source's ACLs can rule such a producer out: a topic must have some, and none
//! may allow a write. Otherwise the operator must say that the producers are stopped.
//!
//! Either way a producer may have been forgotten, or be a super user. So each partition must also have been silent for twice as
//! long as it has paused between its latest records, as far as the patience lasts.

use crate::{ClusterRole::Source, Mirror, MirrorError, STEP_TIMEOUT, admin, requests::offset_lookup};
use client::{ClientError, ErrorCode, IsolationLevel, PartitionName};
use collections::{SortedMap, SortedSet};
use protocol::acl::{AclBinding, AclFilter, AclOperation, AclPermission, ResourceType, WILDCARD, WILDCARD_PRINCIPAL};
use protocol::ids::{Offset, WallMillis};
use runtime::time;
use std::time::Duration;

/// Asks ListOffsets for the record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: WallMillis = WallMillis(-3);
/// The search for pauses goes back from the last record in steps that grow by half, from the first to the second of these.
const LOOK_BACK_MS_MIN: i64 = 1_000;
const LOOK_BACK_MS_MAX: i64 = 3_600_000;
/// The search finds at least two thirds of a regular pause, so this outlasts it.
const SILENCE_PER_PAUSE: i64 = 2;

/// What the source's ACLs say about writes to a topic.
#[derive(Debug, PartialEq, Eq)]
enum WriteAccess {
    /// It has no ACL, so the authorizer's default applies.
    Unknown,
    Closed,
    OpenTo(String),
}

impl WriteAccess {
    fn of(topic: &str, acls: &SortedSet<AclBinding>) -> Self {
        let filter = AclFilter {
            resource_type: Some(ResourceType::Topic),
            matches_patterns: true,
            resource_name: Some(topic.to_owned()),
            ..AclFilter::default()
        };
        let of_topic = Vec::from_iter(acls.iter().filter(|acl| filter.matches(acl)));
        if of_topic.is_empty() {
            return Self::Unknown;
        }

        let on_writes =
            of_topic.into_iter().filter(|acl| matches!(acl.operation, AclOperation::Write | AclOperation::All));
        let (denials, permissions): (Vec<_>, Vec<_>) = on_writes.partition(|acl| acl.permission == AclPermission::Deny);
        let overrides = |denial: &AclBinding, permission: &AclBinding| {
            (denial.principal == permission.principal || denial.principal == WILDCARD_PRINCIPAL)
                && (denial.host == permission.host || denial.host == WILDCARD)
        };
        let effective =
            permissions.into_iter().find(|permission| !denials.iter().any(|denial| overrides(denial, permission)));
        effective.map_or(Self::Closed, |permission| Self::OpenTo(permission.principal.clone()))
    }
}

/// When a partition got its last record, and how long it has paused before.
struct WriteRhythm {
    last_at: WallMillis,
    /// The least length of each pause that was found, by the offset that ended it.
    pauses_ms: SortedMap<Offset, i64>,
}

impl WriteRhythm {
    /// Returns how much longer the partition must be silent, to outlast each pause for which the patience suffices.
    fn silence_left(&self, now: WallMillis, patience: Duration) -> Duration {
        let silent_ms = now.0.saturating_sub(self.last_at.0).max(0);
        let left = |pause_ms: &i64| Duration::from_millis((SILENCE_PER_PAUSE * pause_ms - silent_ms).max(0) as u64);
        self.pauses_ms.values().map(left).filter(|left| *left <= patience).max().unwrap_or_default()
    }
}

impl Mirror {
    /// Returns for how long the source must get no record, so that no producer seems to be merely idle.
    ///
    /// # Errors
    /// Neither the source's ACLs nor the operator rule a write out.
    pub(super) async fn silence_to_await(&mut self) -> Result<Duration, MirrorError> {
        if !self.options.are_producers_stopped {
            self.check_closed_to_writes().await?;
        }
        if !self.options.outlasts_pauses {
            return Ok(Duration::ZERO);
        }

        let names = Vec::from_iter(self.progress.partitions().into_iter().map(|partition| partition.source));
        let rhythms = Box::pin(self.write_rhythms(&names)).await;
        let rhythms = rhythms.map_err(|error| Source.failed("look up the times of the records", error))?;
        let now = WallMillis(time::wall_now());
        Ok(rhythms.values().map(|rhythm| rhythm.silence_left(now, self.options.patience)).max().unwrap_or_default())
    }

    async fn check_closed_to_writes(&mut self) -> Result<(), MirrorError> {
        let acls = self.source_acls().await?;
        let mut failures = Vec::new();
        let mut unprotected = None;
        let topics = Vec::from_iter(self.topics.borrow().keys().cloned());
        for topic in topics {
            match WriteAccess::of(&topic, &acls) {
                // One topic stands for all, because most such sources have no ACLs at all.
                WriteAccess::Unknown => unprotected = unprotected.or(Some(topic)),
                WriteAccess::Closed => {}
                WriteAccess::OpenTo(principal) => failures.push(MirrorError::StillWritable(topic, principal)),
            }
        }
        failures.extend(unprotected.map(MirrorError::MayBeIdle));
        self.last_of(failures)
    }

    /// Returns no ACLs if the source has no authorizer, or does not let the copier read them.
    async fn source_acls(&self) -> Result<SortedSet<AclBinding>, MirrorError> {
        let filter = AclFilter { resource_type: Some(ResourceType::Topic), ..AclFilter::default() };
        match admin(&self.source).describe_acls(&filter, None).await {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::SecurityDisabled | ErrorCode::ClusterAuthorizationFailed)
                ) =>
            {
                Ok(SortedSet::new())
            }
            described => described.map_err(|error| Source.failed("list the ACLs", error)),
        }
    }

    /// Looks up the first record from several times before the last. The partition was silent from each time until that
    /// record, which is a pause unless the record is its first.
    async fn write_rhythms(
        &self,
        names: &[PartitionName],
    ) -> Result<SortedMap<PartitionName, WriteRhythm>, ClientError> {
        let lookup = offset_lookup(&self.source, IsolationLevel::ReadUncommitted);
        let at = |timestamp| SortedMap::from_iter(names.iter().map(|name| (name.clone(), timestamp)));
        let firsts = lookup.offsets_for_times(at(WallMillis(0)), STEP_TIMEOUT).await?;
        let mut rhythms = SortedMap::new();
        for (name, last) in lookup.offsets_for_times(at(MAX_TIMESTAMP), STEP_TIMEOUT).await? {
            rhythms
                .extend(last.map(|last| (name, WriteRhythm { last_at: last.timestamp, pauses_ms: SortedMap::new() })));
        }

        let mut back_ms = LOOK_BACK_MS_MIN;
        while back_ms <= LOOK_BACK_MS_MAX {
            let mut times = SortedMap::new();
            for (name, rhythm) in &rhythms {
                let time = WallMillis(rhythm.last_at.0.saturating_sub(back_ms));
                if firsts.get(name).and_then(Option::as_ref).is_some_and(|first| first.timestamp < time) {
                    times.insert(name.clone(), time);
                }
            }
            for (name, found) in lookup.offsets_for_times(times.clone(), STEP_TIMEOUT).await? {
                if let (Some(found), Some(rhythm)) = (found, rhythms.get_mut(&name)) {
                    // A later step that finds the same record is further back.
                    rhythm.pauses_ms.insert(found.offset, (found.timestamp.0 - times[&name].0).min(back_ms));
                }
            }
            back_ms += back_ms / 2;
        }
        Ok(rhythms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::acl::PatternType;

    fn acl(permission: AclPermission, principal: &str, operation: AclOperation) -> AclBinding {
        AclBinding {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Prefixed,
            resource_name: "ord".to_owned(),
            principal: principal.to_owned(),
            host: WILDCARD.to_owned(),
            operation,
            permission,
        }
    }

    #[test]
    fn silence_outlasts_the_longest_pause_that_the_patience_allows() {
        let seconds_left = |pauses_ms: &[i64]| {
            let pauses_ms = (0..).map(Offset).zip(pauses_ms.iter().copied()).collect();
            let rhythm = WriteRhythm { last_at: WallMillis(0), pauses_ms };
            rhythm.silence_left(WallMillis(4_000), Duration::from_secs(60)).as_secs()
        };
        assert_eq!(seconds_left(&[]), 0);
        assert_eq!(seconds_left(&[1_000, 30_000]), 56);
        assert_eq!(seconds_left(&[900_000, 5_000]), 6);
    }

    #[test]
    fn topic_is_closed_when_it_has_acls_and_none_allows_a_write() {
        let access = |topic, acls: &[&AclBinding]| WriteAccess::of(topic, &acls.iter().copied().cloned().collect());
        let reader = acl(AclPermission::Allow, "User:a", AclOperation::Read);
        let owner = acl(AclPermission::Allow, "User:b", AclOperation::All);
        let denial = |principal| acl(AclPermission::Deny, principal, AclOperation::Write);

        assert_eq!(access("payments", &[&reader, &owner]), WriteAccess::Unknown);
        assert_eq!(access("orders", &[&reader]), WriteAccess::Closed);
        assert_eq!(access("orders", &[&owner, &denial("User:a")]), WriteAccess::OpenTo("User:b".to_owned()));
        assert_eq!(access("orders", &[&owner, &denial(WILDCARD_PRINCIPAL)]), WriteAccess::Closed);
    }
}
