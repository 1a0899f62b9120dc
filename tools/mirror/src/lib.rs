//! Copies topics from a *source*, which is Apache Kafka or gregor, to a gregor cluster, the *target*. Every record keeps its
//! offset. `docs/migrating.md` is the guide.
//!
//! The copier is a client of both clusters, and copies what a `read_committed` consumer sees. It stores nothing of its own:
//! a mirror's config names its source, and its last batch says where to go on. So a copier can be killed at any time, and
//! two can run at once.
//!
//! | File | Subject |
//! |---|---|
//! | `topics.rs`, `configs.rs` | Which topics are mirrors, and their creation |
//! | `conversion.rs` | The batches that stand for a fetch response |
//! | `partition.rs` | The state of one partition's copy |
//! | `copier.rs`, `round.rs`, `requests.rs` | The task that copies the records |
//! | `groups.rs`, `groups/` | The offsets of consumer groups, and whether a group is ready to move |
//! | `promotion.rs`, `promotion/` | The checks before a mirror becomes an ordinary topic |

mod configs;
mod conversion;
mod copier;
mod error;
mod groups;
mod options;
mod partition;
mod promotion;
mod requests;
mod round;
mod topics;

pub use copier::MirrorProgress;
pub use error::{ClusterRole, MirrorError, StopReason};
pub use options::{MirrorOptions, MirrorPurpose, NamePatterns};
pub use partition::{CopyStatus, Obstacle, PartitionProgress};
pub use promotion::promote_without_source;

use client::{Admin, Cluster};
use collections::{SortedMap, SortedSet};
use protocol::{
    acl::{AclFilter, AclPermission},
    wording::counted,
};
use runtime::{sync::watch, task};
use std::{sync::Arc, time::Duration};
use topics::{MirroredTopics, TopicSelection};

/// The timeout of one attempt at a step, such as an admin call.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Receives a line about something that was done or left out.
pub type NoteListener = Box<dyn Fn(&str) + Send + Sync>;
type SharedListener = Arc<dyn Fn(&str) + Send + Sync>;

/// Copies the records of the topics that [`Self::sync_topics`] has found, until it is dropped.
pub struct Mirror {
    source: Cluster,
    target: Cluster,
    options: MirrorOptions,
    topics: watch::Sender<MirroredTopics>,
    selection: watch::Sender<TopicSelection>,
    progress: MirrorProgress,
    listener: SharedListener,
    notes: SortedSet<String>,
    /// The summary of each group's last note, by its name in the target.
    group_summaries: SortedMap<String, String>,
    /// What each group has last done in the source, by its name there.
    group_activity: SortedMap<String, groups::GroupActivity>,
    /// The topics without which a one-time copy goes on, each with its first failure.
    blocked_topics: SortedMap<String, MirrorError>,
}

impl Mirror {
    /// Starts the copier's task, which has no topics yet. The listener gets no note about something that has not changed.
    pub fn new(source: Cluster, target: Cluster, options: MirrorOptions, listener: NoteListener) -> Self {
        let (topics, wanted) = watch::channel(MirroredTopics::new());
        let (selection, selected) = watch::channel(TopicSelection::default());
        let listener: SharedListener = Arc::from(listener);
        let context = round::CopyContext {
            source: source.clone(),
            target: target.clone(),
            since: options.since,
            accepts_missed_records: options.accepts_missed_records,
            listener: listener.clone(),
        };
        let (copier, progress) = copier::Copier::new(context, wanted, selected);
        task::spawn("mirror-copier", copier.run());
        Self {
            source,
            target,
            options,
            topics,
            selection,
            progress,
            listener,
            notes: SortedSet::new(),
            group_summaries: SortedMap::new(),
            group_activity: SortedMap::new(),
            blocked_topics: SortedMap::new(),
        }
    }

    /// Returns a view of the partitions that stays current.
    pub fn progress(&self) -> MirrorProgress {
        self.progress.clone()
    }

    /// Adds to the target all ACLs of the source that it lacks, if the options ask for that. Removes none.
    ///
    /// # Errors
    /// A cluster does not respond, refuses, or has no authorizer.
    pub async fn sync_acls(&mut self) -> Result<(), MirrorError> {
        if self.options.purpose != MirrorPurpose::OneTimeCopy {
            let acls = if self.options.copies_acls { "" } else { ", and ACLs only with --acls" };
            self.note(format!("users and quotas are not copied{acls}"));
        }
        if !self.options.copies_acls {
            return Ok(());
        }
        let all = AclFilter::default();
        let wanted = admin(&self.source).describe_acls(&all, None).await;
        let wanted = wanted.map_err(|error| ClusterRole::Source.failed("list the ACLs", error))?;
        let present = admin(&self.target).describe_acls(&all, None).await;
        let present = present.map_err(|error| ClusterRole::Target.failed("list the ACLs", error))?;

        let surplus = present.difference(&wanted).count();
        if surplus > 0 {
            let acls = counted(surplus, "ACL");
            self.note(format!("the target keeps {acls} that the source does not have: see `gregor acl list`"));
        }

        // A request can succeed in part, and no permission must exist without the denial that limits it.
        let missing = &wanted - &present;
        let (denials, permissions): (Vec<_>, Vec<_>) =
            missing.into_iter().partition(|acl| acl.permission == AclPermission::Deny);
        for acls in denials.chunks(requests::ENTRIES_MAX).chain(permissions.chunks(requests::ENTRIES_MAX)) {
            let created = admin(&self.target).create_acls(acls).await;
            created.map_err(|error| ClusterRole::Target.failed("add the ACLs", error))?;
            (self.listener)(&format!("added {}", counted(acls.len(), "ACL")));
        }
        Ok(())
    }

    fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            (self.listener)(&note);
            self.notes.insert(note);
        }
    }
}

fn admin(cluster: &Cluster) -> Admin {
    Admin::new(cluster.clone(), STEP_TIMEOUT)
}
