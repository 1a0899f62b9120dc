//! Finds the other obstacles after a promotion has been refused, so that an operator can remove them all at once.
//!
//! The promotion itself ends at its first failed check, because each relies on those before it. This goes on without
//! the topics that have failed, and decides nothing.

use super::{Ends, QUIET_TIME, with_open_transaction};
use crate::{Mirror, MirrorError, STEP_TIMEOUT};
use client::{IsolationLevel, PartitionName};
use runtime::time;

impl Mirror {
    /// Notes what else stands in the way after [`Self::promote`] has returned `refusal`, which gets no note. Takes a
    /// few seconds, in which it may copy records, but it commits no offset and promotes nothing.
    pub async fn note_other_obstacles(mut self, refusal: &MirrorError) {
        // A cluster is down, and would show nothing more.
        if refusal.is_retriable() {
            return;
        }
        self.notes.insert(refusal.to_string());
        // The result is known, so a partition without a leader is not worth a long wait.
        self.options.patience = self.options.patience.min(STEP_TIMEOUT);

        let topics = Box::pin(self.sync_topics()).await;
        self.note_failure(topics);
        Box::pin(self.set_aside_stopped_topics()).await;
        let groups = Box::pin(self.check_groups()).await;
        self.note_failure(groups);
        let starts = Box::pin(self.check_starts()).await;
        self.note_failure(starts);
        let retention = Box::pin(self.check_retention()).await;
        self.note_failure(retention);
        let idle_producers = Box::pin(self.silence_to_await()).await;
        self.note_failure(idle_producers.map(drop));
        let producers = Box::pin(self.note_producers()).await;
        self.note_failure(producers);
    }

    fn note_failure(&mut self, result: Result<(), MirrorError>) {
        if let Err(failure) = result {
            self.note(failure.to_string());
        }
    }

    /// The source may not return the offsets of such a topic, which would fail the lookup for all others.
    async fn set_aside_stopped_topics(&mut self) {
        while let Err(failure) = self.catch_up(&Ends::new()).await {
            self.note(failure.to_string());
            let Some(name) = failure.blocked_topic() else { return };
            self.topics.send_modify(|topics| drop(topics.remove(&name)));
        }
    }

    /// Notes each topic that has an open transaction in the source, or gets records there.
    async fn note_producers(&mut self) -> Result<(), MirrorError> {
        let ends = self.source_ends(IsolationLevel::ReadUncommitted).await?;
        if ends.is_empty() {
            return Ok(());
        }
        let stable_ends = self.source_ends(IsolationLevel::ReadCommitted).await?;
        for name in first_of_each_topic(with_open_transaction(&ends, &stable_ends)) {
            self.note(MirrorError::OpenTransaction(name.clone()).to_string());
        }

        time::sleep(QUIET_TIME).await;
        let later_ends = self.source_ends(IsolationLevel::ReadUncommitted).await?;
        let written = Vec::from_iter(later_ends.keys().filter(|&name| later_ends.get(name) != ends.get(name)));
        for name in first_of_each_topic(written) {
            self.note(MirrorError::StillWritten(name.clone()).to_string());
        }
        Ok(())
    }
}

fn first_of_each_topic(mut sorted: Vec<&PartitionName>) -> Vec<&PartitionName> {
    sorted.dedup_by_key(|name| name.topic.clone());
    sorted
}
