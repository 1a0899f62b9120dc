//! Pure. The one clock by which all deadlines run, and the slack that they get.
//!
//! A deadline counts from its cause, or from the end of the last disturbance of a party that the work needs, whichever is
//! later. An invariant names the cause, the parties and the timeout, and knows nothing of the faults:
//!
//! ```text
//! ledger.undisturbed(began_at).on(&[coordinator]).with_commits(tp).exceeds(timeout)
//! ```

use crate::{
    ledger::{Ledger, health::SCHEDULING_SLACK},
    time::{SECOND, SimTime, in_seconds},
};
use metadata::config::BrokerKey;
use protocol::ids::{BrokerId, TopicPartition};
use std::{fmt, time::Duration};

/// By how much correct work may be late, according to what it has to wait for.
#[derive(Clone, Copy, Debug)]
pub enum Slack {
    /// A timer on a slow CPU. A client waits longer than this beyond its timeout, and then ends the wait itself.
    Timer,
    /// The tasks, the disks and the retry backoffs of one node.
    Scheduling,
    /// One round of fetches or heartbeats.
    Round,
    /// A commit by the controllers, which waits for no fetch.
    Commit,
    /// Any work of a healthy cluster.
    Replication,
    /// The recovery of the cluster after its last fault.
    Recovery,
}

/// The time for which some work has had all the parties that it needs.
#[derive(Clone, Copy)]
#[must_use]
pub struct UndisturbedTime<'a> {
    ledger: &'a Ledger,
    /// It is in the future while a disturbance lasts.
    pub since: SimTime,
}

/// A missed deadline. It reads as the end of a sentence such as "the broker has not flushed its log".
pub struct Overdue {
    waited: Duration,
    limit: Duration,
}

impl fmt::Display for Overdue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [waited, limit] = [self.waited, self.limit].map(in_seconds);
        write!(f, "for {waited:.1} s without a disturbance, where {limit:.1} s are allowed")
    }
}

impl Ledger {
    /// Starts the clock of a deadline at the time of its cause.
    pub fn undisturbed(&self, since: SimTime) -> UndisturbedTime<'_> {
        UndisturbedTime { ledger: self, since }
    }

    /// Returns the length of a slack in this run.
    pub fn slack(&self, slack: Slack) -> Duration {
        match slack {
            Slack::Timer => Duration::from_millis(210),
            Slack::Scheduling => SCHEDULING_SLACK,
            Slack::Round => SECOND / 2 + 8 * self.health.delay_max(),
            Slack::Commit => self.health.commit_slack(),
            Slack::Replication => self.health.slack(),
            Slack::Recovery => 30 * SECOND,
        }
    }

    /// Returns the highest value that a timeout has on any node. This is slow: keep the result.
    pub fn longest_timeout(&self, key: BrokerKey<Duration>) -> Duration {
        self.health.timeout(key)
    }

    /// Returns what a node's monotonic clock reads, in milliseconds.
    pub fn monotonic_ms(&self, node: BrokerId) -> i64 {
        self.clocks.monotonic_ms(node, self.now)
    }

    /// Returns what a node's wall clock reads, in milliseconds since the Unix epoch.
    pub fn wall_ms(&self, node: BrokerId) -> i64 {
        self.setup.start_date_ms + self.clocks.wall_ms(node, self.now)
    }
}

impl UndisturbedTime<'_> {
    /// Counts only the time after this one.
    pub fn after(self, at: SimTime) -> Self {
        Self { since: self.since.max(at), ..self }
    }

    /// The work needs these nodes and the links between them.
    pub fn on(self, nodes: &[BrokerId]) -> Self {
        self.after(self.ledger.health.undisturbed_since(nodes))
    }

    /// The work needs this node, but none of its links.
    pub fn on_node(self, node: BrokerId) -> Self {
        self.after(self.ledger.health.running_since(node))
    }

    /// The work needs all controllers that vote, and the links between them.
    pub fn on_voters(self) -> Self {
        self.on(&Vec::from_iter(self.ledger.health.voters.iter().copied()))
    }

    /// The work needs every node, client and link.
    pub fn everywhere(self) -> Self {
        self.after(self.ledger.health.all_undisturbed_since())
    }

    /// The work needs a cluster in which no fault lasts and no node is down. It does not wait for their aftermath.
    pub fn without_faults(self) -> Self {
        self.after(self.ledger.faults.absent_since())
    }

    /// The work is the reaction to the only fault of this node, and starts again whenever any fault begins or ends.
    pub fn with_one_fault_on(self, node: BrokerId) -> Self {
        let faults = &self.ledger.faults;
        self.after(if faults.count_on(node) > 1 { SimTime::NEVER } else { faults.changed_at })
    }

    /// The work needs a run in which `buggify!` has stopped injecting errors and delays.
    pub fn without_stress(self) -> Self {
        self.after(self.ledger.health.injects_until)
    }

    /// The work starts again after each write of a coordinator that `buggify!` has failed.
    pub fn without_injected_errors(self) -> Self {
        self.after(self.ledger.faults.error_injected_at.unwrap_or(SimTime::START))
    }

    /// The work needs a run that has never had a quota, because removing one does not end a throttle time.
    pub fn without_quotas(self) -> Self {
        if self.ledger.health.has_had_quotas { self.after(SimTime::NEVER) } else { self }
    }

    /// The work starts again after each change of the metadata.
    pub fn with_same_metadata(self) -> Self {
        self.after(self.ledger.health.metadata_changed_at)
    }

    /// The work needs this broker as the leader of the partition, with its coordinator loaded.
    pub fn with_leader(self, broker: BrokerId, tp: TopicPartition) -> Self {
        self.after(self.ledger.availability().leading_since(broker, tp))
    }

    /// The work needs a partition that accepts records.
    pub fn with_writes(self, tp: TopicPartition) -> Self {
        self.after(self.ledger.availability().writable_since(tp))
    }

    /// The work needs a partition that commits records.
    pub fn with_commits(self, tp: TopicPartition) -> Self {
        self.after(self.ledger.availability().committing_since(tp))
    }

    /// The work needs a quorum that decides for `parties` without the node `without`.
    pub fn with_quorum(self, parties: &[BrokerId], without: BrokerId) -> Self {
        self.after(self.ledger.availability().deciding_since(parties, without))
    }

    /// Returns the missed deadline, if the time is longer than `timeout` and [`Slack::Replication`].
    pub fn exceeds(self, timeout: Duration) -> Option<Overdue> {
        self.exceeds_by(Slack::Replication, timeout)
    }

    /// Like [`Self::exceeds`], with another slack.
    pub fn exceeds_by(self, slack: Slack, timeout: Duration) -> Option<Overdue> {
        let waited = self.ledger.now.saturating_since(self.since);
        let limit = timeout + self.ledger.slack(slack);
        (waited > limit).then_some(Overdue { waited, limit })
    }
}
