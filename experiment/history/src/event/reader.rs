//! Client history of the applications that read topics: which exist, how far they got, and how they ended.

use super::PartitionName;
use collections::SortedMap;
use protocol::ids::Offset;
use runtime::observe::{Digest, Event};

/// An application that must process every record of its topics.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Application {
    /// A consumer group, a share group or a pipeline, by its `group.id`.
    Group(String),
    /// A consumer without a group, by the reader id of its first process, which is the `N` of `client N`.
    Standalone(u32),
}

/// A change in the life of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReaderEvent {
    /// The application that the process belongs to.
    pub application: Application,
    /// The change.
    pub action: ReaderAction,
}

/// The payload of a [`ReaderEvent`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReaderAction {
    /// A process of the application has started. One with several topics has an event for each.
    Started {
        /// The number of the process, which is its reader id unless it joins a group.
        process: u32,
        /// The topic that it must read.
        topic: String,
        /// Whether it reads from the beginning of a partition for which it has no position.
        starts_at_beginning: bool,
    },
    /// A consumer has these positions when it stops polling at the end of the run. A share group has finished all
    /// records below them.
    Reached(SortedMap<PartitionName, Offset>),
    /// A process has exited at the end of the run, after it had time to catch up.
    Finished,
    /// A fault has removed a process for good.
    Departed,
    /// That process was the last member of its group that subscribed to this topic.
    Abandoned(String),
}

impl Event for ReaderEvent {
    fn kind(&self) -> &'static str {
        match self.action {
            ReaderAction::Started { .. } => "reader-started",
            ReaderAction::Reached(_) => "reader-reached",
            ReaderAction::Finished => "reader-finished",
            ReaderAction::Departed => "reader-departed",
            ReaderAction::Abandoned(_) => "reader-abandoned",
        }
    }

    fn digest(&self, into: &mut Digest) {
        match &self.application {
            Application::Group(group) => into.str(group),
            Application::Standalone(reader) => into.u64((*reader).into()),
        }
        if let ReaderAction::Reached(positions) = &self.action {
            for position in positions.values() {
                into.i64(position.0);
            }
        }
    }
}
