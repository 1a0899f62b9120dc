//! Pure. The claims that every run is judged by: one file each, one line in [`all`] each.
//!
//! An invariant reads events and the [`Ledger`], never a broker.

use crate::{
    event::{Budget, ClusterEvent},
    ledger::Ledger,
    observed::{AnyEvent, EventKinds, ObservedEvent},
};
use std::fmt;

mod acked_is_kept;
mod acknowledged_is_replicated;
mod bad_requests_are_refused;
mod commits_are_fenced;
mod commits_are_kept;
mod committed_copies_survive;
mod coordinator_is_its_log;
mod damage_is_never_invented;
mod damage_is_never_sent;
mod deletion_is_allowed;
mod epochs_advance;
mod epochs_are_the_logs;
mod failure_is_final;
mod fenced_leads_nothing;
#[cfg(test)]
pub(crate) mod fixture;
mod flushed_before_visible;
mod follower_copies_its_leader;
mod follower_high_watermark_is_committed;
mod generations_advance;
mod groups_keep_their_partition;
mod groups_skip_nothing;
mod high_watermark_is_covered;
mod isr_covers_high_watermark;
mod joiners_fetch;
mod last_values_stay;
mod leader_has_directory;
mod leader_is_complete;
mod log_is_its_topics;
mod maximal_isr_is_superset;
mod members_are_admitted;
mod metadata_prefixes_agree;
mod no_truncation_of_committed;
mod node_runs_until_stopped;
mod nothing_is_uncommitted;
mod offsets_belong_to_topic;
mod offsets_stay;
mod one_broker_epoch;
mod one_coordinator;
mod one_leader_per_epoch;
mod one_offset_per_value;
mod one_owner;
mod one_value_per_offset;
mod out_of_range_is_true;
mod polls_in_order;
mod prefixes_agree;
mod processed_once;
mod producer_sequence;
mod progress_under_minority_fault;
mod reads_are_committed;
mod reads_were_sent;
mod real_time_order;
mod reassignment_ends_in_sync;
mod recovery_keeps_synced;
mod refused_is_never_seen;
mod send_order;
mod settles;
mod truncated_is_set_aside;
mod truncation_ends;
mod unclean_election_is_declared;
mod unclean_is_excluded;
mod unclean_is_recovered;
mod unregistered_are_gone;
mod waits_end;

/// A claim about the cluster that holds in every run within the fault budget.
pub trait Invariant {
    /// The claim's file name: how reports and mutants name it.
    fn name(&self) -> &'static str;

    /// The claim in one line, with its number in `docs/invariants.md`.
    fn description(&self) -> &'static str;

    /// What it is about: [`Invariant::check`] is asked of facts of these kinds, and of no others.
    fn check_kinds(&self) -> EventKinds {
        EventKinds::NONE
    }

    /// The same for [`Invariant::before`], which most do not have.
    fn precheck_kinds(&self) -> EventKinds {
        EventKinds::NONE
    }

    /// Judges an event against what the ledger held before it, where the event itself destroys the evidence.
    ///
    /// # Errors
    /// As [`Invariant::check`].
    fn precheck(&mut self, _ledger: &Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Judges one event, after the ledger has accounted for it.
    ///
    /// # Errors
    /// The two facts that contradict each other.
    fn check(&mut self, _ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Judges the whole run, after everything was healed and drained.
    ///
    /// # Errors
    /// As [`Invariant::check`].
    fn at_end(&mut self, _ledger: &mut Ledger, _end: &RunEnd) -> Result<(), String> {
        Ok(())
    }
}

/// What may be taken out of a log without any client's knowledge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordRemoval {
    /// Nothing.
    None,
    /// Records with an earlier value of their key.
    Compaction,
    /// Any record: by retention, or on demand.
    Deletion,
}

/// How a run ended.
#[derive(Clone, Debug, Default)]
pub struct RunEnd {
    /// Why the cluster did not settle in time, if it did not.
    pub unsettled: Option<String>,
    /// The final drain read every partition to its end.
    pub drained: bool,
}

/// A broken claim.
#[derive(Clone, Debug)]
pub struct Violation {
    /// Which one.
    pub invariant: &'static str,
    /// What it claims.
    pub description: &'static str,
    /// The contradiction.
    pub message: String,
    /// Virtual nanoseconds since the start.
    pub at: u64,
    /// The event's number.
    pub ordinal: u64,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.at as f64 / 1e9;
        write!(f, "{} at {seconds:.3} s: {} ({})", self.invariant, self.message, self.description)
    }
}

/// Every invariant, fresh.
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(metadata_prefixes_agree::MetadataPrefixesAgree::default()),
        Box::new(epochs_advance::EpochsAdvance::default()),
        Box::new(one_broker_epoch::OneBrokerEpoch::default()),
        Box::new(fenced_leads_nothing::FencedLeadsNothing::default()),
        Box::new(unclean_election_is_declared::UncleanElectionIsDeclared),
        Box::new(isr_covers_high_watermark::IsrCoversHighWatermark),
        Box::new(leader_is_complete::LeaderIsComplete),
        Box::new(prefixes_agree::PrefixesAgree),
        Box::new(maximal_isr_is_superset::MaximalIsrIsSuperset),
        Box::new(high_watermark_is_covered::HighWatermarkIsCovered::default()),
        Box::new(joiners_fetch::JoinersFetch::default()),
        Box::new(one_leader_per_epoch::OneLeaderPerEpoch::default()),
        Box::new(no_truncation_of_committed::NoTruncationOfCommitted::default()),
        Box::new(unregistered_are_gone::UnregisteredAreGone),
        Box::new(leader_has_directory::LeaderHasDirectory::default()),
        Box::new(committed_copies_survive::CommittedCopiesSurvive::default()),
        Box::new(truncated_is_set_aside::TruncatedIsSetAside::default()),
        Box::new(flushed_before_visible::FlushedBeforeVisible::default()),
        Box::new(follower_copies_its_leader::FollowerCopiesItsLeader::default()),
        Box::new(acknowledged_is_replicated::AcknowledgedIsReplicated),
        Box::new(unclean_is_excluded::UncleanIsExcluded::default()),
        Box::new(follower_high_watermark_is_committed::FollowerHighWatermarkIsCommitted),
        Box::new(log_is_its_topics::LogIsItsTopics::default()),
        Box::new(acked_is_kept::AckedIsKept),
        Box::new(one_value_per_offset::OneValuePerOffset::default()),
        Box::new(one_offset_per_value::OneOffsetPerValue),
        Box::new(send_order::SendOrder::default()),
        Box::new(real_time_order::RealTimeOrder::default()),
        Box::new(producer_sequence::ProducerSequence::default()),
        Box::new(recovery_keeps_synced::RecoveryKeepsSynced::default()),
        Box::new(nothing_is_uncommitted::NothingIsUncommitted::default()),
        Box::new(reassignment_ends_in_sync::ReassignmentEndsInSync),
        Box::new(epochs_are_the_logs::EpochsAreTheLogs::default()),
        Box::new(polls_in_order::PollsInOrder::default()),
        Box::new(reads_are_committed::ReadsAreCommitted),
        Box::new(reads_were_sent::ReadsWereSent),
        Box::new(groups_keep_their_partition::GroupsKeepTheirPartition::default()),
        Box::new(offsets_belong_to_topic::OffsetsBelongToTopic::default()),
        Box::new(commits_are_kept::CommitsAreKept::default()),
        Box::new(offsets_stay::OffsetsStay::default()),
        Box::new(commits_are_fenced::CommitsAreFenced::default()),
        Box::new(one_owner::OneOwner::default()),
        Box::new(generations_advance::GenerationsAdvance),
        Box::new(one_coordinator::OneCoordinator::default()),
        Box::new(coordinator_is_its_log::CoordinatorIsItsLog::default()),
        Box::new(groups_skip_nothing::GroupsSkipNothing::default()),
        Box::new(processed_once::ProcessedOnce::default()),
        Box::new(refused_is_never_seen::RefusedIsNeverSeen),
        Box::new(out_of_range_is_true::OutOfRangeIsTrue),
        Box::new(deletion_is_allowed::DeletionIsAllowed::default()),
        Box::new(last_values_stay::LastValuesStay::default()),
        Box::new(unclean_is_recovered::UncleanIsRecovered::default()),
        Box::new(truncation_ends::TruncationEnds::default()),
        Box::new(waits_end::WaitsEnd::default()),
        Box::new(damage_is_never_sent::DamageIsNeverSent::default()),
        Box::new(bad_requests_are_refused::BadRequestsAreRefused),
        Box::new(damage_is_never_invented::DamageIsNeverInvented),
        Box::new(failure_is_final::FailureIsFinal::default()),
        Box::new(node_runs_until_stopped::NodeRunsUntilStopped),
        Box::new(members_are_admitted::MembersAreAdmitted),
        Box::new(settles::Settles),
        Box::new(progress_under_minority_fault::ProgressUnderMinorityFault::default()),
    ]
}

/// Which claims are asked of a kind of facts, by their places: most of what happens concerns few of them.
type DispatchTable = [Vec<usize>; EventKinds::COUNT];

/// All invariants together with the ledger that they read.
pub struct InvariantChecker {
    /// The ledger, for reports and for the fault budget.
    pub ledger: Ledger,
    invariants: Vec<Box<dyn Invariant>>,
    checks: DispatchTable,
    prechecks: DispatchTable,
    /// The first broken claim.
    pub violation: Option<Violation>,
}

impl Default for InvariantChecker {
    fn default() -> Self {
        Self::of(all())
    }
}

/// The claims that are judged by what clients asked and were told, whatever cluster they spoke to.
const HISTORY_ONLY: [&str; 10] = [
    "acked_is_kept",
    "one_value_per_offset",
    "one_offset_per_value",
    "send_order",
    "real_time_order",
    "polls_in_order",
    "reads_were_sent",
    "refused_is_never_seen",
    "last_values_stay",
    "settles",
];

/// Those of them that hold only where nothing is taken out of a log that no client is told of.
const NEEDS_FULL_LOG: [&str; 2] = ["acked_is_kept", "polls_in_order"];

/// The claims that hold even where faults destroy more than the cluster can bear: what is said is true, however little it is.
const BEYOND_BUDGET: [&str; 34] = [
    "unregistered_are_gone",
    "deletion_is_allowed",
    "unclean_is_excluded",
    "out_of_range_is_true",
    "groups_keep_their_partition",
    "joiners_fetch",
    "node_runs_until_stopped",
    "members_are_admitted",
    "bad_requests_are_refused",
    "committed_copies_survive",
    "truncated_is_set_aside",
    "leader_has_directory",
    "flushed_before_visible",
    "metadata_prefixes_agree",
    "epochs_advance",
    "one_broker_epoch",
    "fenced_leads_nothing",
    "unclean_election_is_declared",
    "one_leader_per_epoch",
    "maximal_isr_is_superset",
    "log_is_its_topics",
    "recovery_keeps_synced",
    "nothing_is_uncommitted",
    "reassignment_ends_in_sync",
    "epochs_are_the_logs",
    "refused_is_never_seen",
    "reads_are_committed",
    "reads_were_sent",
    "unclean_is_recovered",
    "waits_end",
    "damage_is_never_sent",
    "damage_is_never_invented",
    "failure_is_final",
    "settles",
];

/// The claims that a restore of the quorum breaks by itself: offsets and broker epochs are used again, and the restored ISRs are
/// stale until a broker reports the restore. Every claim about logs, leaders and clients still holds.
const VIOLATED_BY_RESTORE: [&str; 5] = [
    "nothing_is_uncommitted",
    "one_broker_epoch",
    "isr_covers_high_watermark",
    "maximal_isr_is_superset",
    "unclean_is_excluded",
];

impl InvariantChecker {
    /// One that judges by the requests of clients and their responses alone, where so much may have been removed.
    pub fn for_history(removal: RecordRemoval) -> Self {
        let holds = |name| match removal {
            RecordRemoval::None => HISTORY_ONLY.contains(&name),
            RecordRemoval::Compaction => HISTORY_ONLY.contains(&name) && !NEEDS_FULL_LOG.contains(&name),
            RecordRemoval::Deletion => {
                HISTORY_ONLY.contains(&name) && !NEEDS_FULL_LOG.contains(&name) && name != "last_values_stay"
            }
        };
        Self::of(all().into_iter().filter(|invariant| holds(invariant.name())))
    }

    fn of(invariants: impl IntoIterator<Item = Box<dyn Invariant>>) -> Self {
        let invariants: Vec<_> = invariants.into_iter().collect();
        let table = |kinds_of: fn(&dyn Invariant) -> EventKinds| {
            let indexes =
                |kind| (0..invariants.len()).filter(|at| kinds_of(&*invariants[*at]).contains(kind)).collect();
            EventKinds::EACH.map(indexes)
        };
        let (checks, prechecks) =
            (table(|invariant| invariant.check_kinds()), table(|invariant| invariant.precheck_kinds()));
        Self { ledger: Ledger::default(), invariants, checks, prechecks, violation: None }
    }

    /// Asks only claims that are chosen, from now on.
    fn retain(&mut self, is_kept: impl Fn(&dyn Invariant) -> bool) {
        let invariants = std::mem::take(&mut self.invariants).into_iter().filter(|invariant| is_kept(&**invariant));
        let Self { invariants, checks, prechecks, .. } = Self::of(invariants);
        (self.invariants, self.checks, self.prechecks) = (invariants, checks, prechecks);
    }

    /// Only accounts for events from now on.
    pub fn disable_checks(&mut self) {
        self.retain(|_| false);
    }

    /// Accounts for an event and asks every invariant that it concerns. After the first violation nothing more is asked.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) {
        if self.violation.is_some() {
            return;
        }
        if let AnyEvent::Simulator(ClusterEvent::Built { budget: Budget::Beyond, .. }) = observed.event {
            self.retain(|invariant| BEYOND_BUDGET.contains(&invariant.name()));
        }
        if let AnyEvent::Simulator(ClusterEvent::QuorumRestored { .. }) = observed.event {
            self.retain(|invariant| !VIOLATED_BY_RESTORE.contains(&invariant.name()));
        }
        let kind = observed.event.kind().index();
        let run_precheck = |at: &usize| Some((*at, self.invariants[*at].precheck(&self.ledger, observed).err()?));
        let mut violated = self.prechecks[kind].iter().find_map(run_precheck);
        if violated.is_none() {
            self.ledger.apply(observed);
            let run_check = |at: &usize| Some((*at, self.invariants[*at].check(&mut self.ledger, observed).err()?));
            violated = self.checks[kind].iter().find_map(run_check);
        }
        self.violation = violated.map(|(at, message)| {
            violation(&*self.invariants[at], &message, &self.ledger, (observed.at, observed.ordinal))
        });
    }

    /// Asks every invariant about the whole run.
    pub fn end(&mut self, end: &RunEnd) {
        for invariant in &mut self.invariants {
            if self.violation.is_none()
                && let Err(message) = invariant.at_end(&mut self.ledger, end)
            {
                let when = (self.ledger.now, 0);
                self.violation = Some(violation(&**invariant, &message, &self.ledger, when));
            }
        }
    }
}

fn violation(invariant: &dyn Invariant, message: &str, ledger: &Ledger, (at, ordinal): (u64, u64)) -> Violation {
    // Brokers know topics by their ids; whoever reads this knows names.
    let topics = ledger.image.topics();
    let message = topics.fold(message.to_owned(), |message, topic| message.replace(&topic.id.to_string(), &topic.name));
    Violation { invariant: invariant.name(), description: invariant.description(), message, at, ordinal }
}

#[cfg(test)]
mod tests {
    use super::{fixture::named_partition, *};
    use crate::event::{ClientEvent, RecordTag};
    use protocol::ids::{BrokerId, Offset};

    #[test]
    fn checker_detects_uncommitted_read_beyond_fault_budget() {
        let mut checker = InvariantChecker::default();
        let built = ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 2_000 };
        let tag = RecordTag { writer: 1, operation: 1 };
        let sent = ClientEvent::SendInvoked { to: named_partition(), tag, safe: true, keyed: None };
        let polled = ClientEvent::Polled { from: named_partition(), offset: Offset(0), tag, reader: 0 };
        for (ordinal, event) in
            (0..).zip([AnyEvent::Simulator(&built), AnyEvent::Client(&sent), AnyEvent::Client(&polled)])
        {
            assert!(checker.violation.is_none());
            checker.observe(&ObservedEvent { at: ordinal, ordinal, broker: BrokerId(-1), event });
        }
        assert_eq!(checker.violation.map(|violation| violation.invariant), Some("reads_are_committed"));
    }
}
