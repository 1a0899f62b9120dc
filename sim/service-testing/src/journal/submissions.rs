//! Pure. Input that is submitted one record at a time, such as HTTP requests. An acknowledgement takes the place of a
//! commit: the sender will not repeat that input, so it must reach the output.

use super::{EntryKind, Journal, Process};
use collections::SortedSet;
use scenario::Peer;
use std::time::Duration;

/// An input whose submission has ended.
#[derive(Clone, Debug)]
pub struct Submission {
    /// The process that got it.
    pub process: Process,
    pub ended_at: Duration,
    pub is_acknowledged: bool,
    /// What the sender got, such as `status 201`.
    pub response: String,
}

impl Journal {
    /// Returns whether the service gets its whole input as a file at each start.
    pub fn reads_file(&self) -> bool {
        self.partitions.is_empty() && !self.takes_submissions
    }

    /// Returns whether an input that is acknowledged or committed may still wait in a database.
    pub fn may_have_outbox(&self) -> bool {
        self.takes_submissions || self.reads_outbox
    }

    pub fn begin_submission(&mut self, at: Duration, id: &str) {
        self.deliveries.entry(id.to_owned()).or_insert((at, 0)).1 += 1;
        self.progress(at);
    }

    pub fn end_submission(&mut self, id: &str, submission: Submission) {
        self.progress(submission.ended_at);
        self.submissions.insert(id.to_owned(), submission);
    }

    /// Returns whether the submission of an input has failed, so that it may have taken effect or not.
    pub fn is_unacknowledged(&self, id: &str) -> bool {
        self.submissions.get(id).is_some_and(|submission| !submission.is_acknowledged)
    }

    /// Returns the inputs that an instance has refused since it last acknowledged one, from the latest.
    pub fn latest_refusals(&self, instance: usize) -> Vec<&String> {
        // Ids grow in the order of the input.
        let own = self.submissions.iter().rev().filter(|(_, submission)| submission.process.instance == instance);
        own.take_while(|(_, submission)| !submission.is_acknowledged).map(|(id, _)| id).collect()
    }

    /// Returns the instances that should be working, and have refused their latest input.
    pub fn refusing_instances(&self) -> impl Iterator<Item = usize> {
        let remaining = self.instances.iter().filter(|(_, status)| !status.is_finished);
        remaining.map(|(instance, _)| *instance).filter(|instance| !self.latest_refusals(*instance).is_empty())
    }

    /// Returns the time from which no fault has affected the service. During an outage, that is in the future.
    pub fn faults_end_at(&self) -> Duration {
        let last_hit = self.entries.iter().rfind(|entry| matches!(entry.what, EntryKind::Hit(..)));
        self.disturbed_at.max(self.outage_ends_at).max(last_hit.map_or(Duration::ZERO, |entry| entry.at))
    }

    /// Returns an instance that still refuses its input, although it has had `timeout` to recover. One refusal does not
    /// show that: it may be how the instance learns that a connection is dead.
    pub fn unrecovered_instance(&self, timeout: Duration) -> Option<usize> {
        self.refusing_instances().find(|instance| {
            let refusals = self.latest_refusals(*instance);
            let (sent_at, _) = self.deliveries[refusals[0]];
            refusals.len() > 1 && sent_at >= self.faults_end_at() + timeout
        })
    }

    /// Returns this round's acknowledged inputs that have been in no Produce request or webhook call yet, as in an outbox.
    pub fn unsent_submissions(&self) -> impl Iterator<Item = &String> {
        let is_of_round = move |id: &&String| **id >= self.first_id_of_round;
        let produced = self.produced.iter().map(|(_, id)| id);
        let called = self.callers.keys().filter(|(api, _)| api.peer == Peer::Webhook).map(|(_, id)| id);
        let sent: SortedSet<&String> = produced.chain(called).filter(is_of_round).collect();
        self.submissions.keys().filter(is_of_round).filter(move |id| !self.is_unacknowledged(id) && !sent.contains(id))
    }

    /// Returns when an input was committed, or when its submission ended.
    pub(super) fn finished_at(&self, id: &str) -> Option<Duration> {
        match self.submissions.get(id) {
            Some(submission) => Some(submission.ended_at),
            None => self.commit_of(id).map(|commit| commit.at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input;

    #[test]
    fn instance_is_unrecovered_when_it_refuses_again_after_the_timeout() {
        // Each submission is its second, its instance, and whether it is acknowledged.
        for (submissions, unrecovered) in [
            (&[(1, 1, false), (45, 1, false)][..], Some(1)),
            (&[(1, 1, false), (44, 1, false)], None),
            (&[(1, 1, true), (45, 1, false)], None),
            (&[(1, 1, false), (45, 1, false), (46, 1, true)], None),
            (&[(1, 2, false), (2, 1, true), (45, 2, false), (46, 1, true)], Some(2)),
        ] {
            let mut journal = Journal { outage_ends_at: Duration::from_secs(10), ..Journal::default() };
            journal.start(Duration::ZERO, 1);
            journal.start(Duration::ZERO, 2);
            for (number, &(second, instance, is_acknowledged)) in (1..).zip(submissions) {
                let id = input::id(number);
                let ended_at = Duration::from_secs(second);
                let process = journal.process_of(instance);
                journal.begin_submission(ended_at, &id);
                journal.end_submission(&id, Submission { process, ended_at, is_acknowledged, response: String::new() });
            }

            assert_eq!(journal.unrecovered_instance(Duration::from_secs(35)), unrecovered, "{submissions:?}");
        }
    }
}
