//! Pure. Lets a team accept a finding that it knows, so that the search can guard against all others.
//!
//! A finding has an id and a value. The id is the name of the failure, and the value a digest of its likely cause, so it
//! is the same in each run that shows the same mistake.

use super::results::{SearchedRound, ServiceSearchReport};
use crate::{jobs::failure_name, oracle::Breach};
use collections::SortedMap;
use protocol::record_batch::murmur2;
use protocol::wording::counted;
use scenario::open_question::Waiver;

/// A failure or pending input that the user has accepted.
pub struct AcceptedFinding {
    /// Its id and its value, as `--accept` takes them.
    id: String,
    /// What has happened, as a clause.
    pub what: String,
    waiver: Waiver,
}

impl SearchedRound {
    /// Returns the id and the value of what the round shows, if the service is to blame for it under a fault.
    fn id_and_value(&self) -> Option<(&str, String)> {
        let outcome = &self.done.outcome;
        let id = failure_name(outcome).unwrap_or(Breach::Pending.name());
        let value = format!("{:08x}", murmur2(outcome.cause_key().as_bytes()));
        (self.stage.is_some() && self.blames_service()).then_some((id, value))
    }

    /// Returns the first argument of the `--accept` that accepts what the round shows.
    pub fn finding_id(&self) -> Option<String> {
        self.id_and_value().map(|(id, value)| format!("{id}={value}"))
    }

    pub(super) fn accepted_id(&self) -> Option<&String> {
        self.accepted.as_ref().map(|accepted| &accepted.id)
    }

    /// Takes its failure or its pending input from the round, if a waiver covers that.
    pub(super) fn accept(&mut self, waivers: &[Waiver]) {
        let Some((id, value)) = self.id_and_value() else { return };
        let covers = |waiver: &&Waiver| waiver.id == id && waiver.value == value;
        let Some(waiver) = waivers.iter().find(covers).cloned() else { return };
        let id = format!("{id}={value}");

        let outcome = &mut self.done.outcome;
        let pending = outcome.service.as_mut().and_then(|summary| summary.pending.take());
        let what = outcome.failure.take().map(|failure| failure.what).or(pending).unwrap_or_default();
        self.accepted = Some(AcceptedFinding { id, what, waiver });
    }
}

impl ServiceSearchReport {
    /// Returns a sentence for each finding that has been accepted.
    pub fn accepted(&self) -> Vec<String> {
        let mut findings = SortedMap::<&String, Vec<(usize, &AcceptedFinding)>>::new();
        for round in &self.rounds {
            if let Some(accepted) = &round.accepted {
                findings.entry(&accepted.id).or_default().push((round.run, accepted));
            }
        }

        let describe = |rounds: Vec<(usize, &AcceptedFinding)>| {
            let (run, AcceptedFinding { id, what, waiver }) = rounds[0];
            let faults = counted(rounds.len(), "fault");
            let reason = waiver.reason.trim_end_matches('.');
            format!("Accepted {id} after {faults}: in run {run}, {what}. Reason: {reason}.")
        };
        findings.into_values().map(describe).collect()
    }

    /// Returns a warning for each waiver that no round has needed.
    pub fn unused_waivers(&self) -> Vec<String> {
        let accepted = || self.rounds.iter().filter_map(|round| round.accepted.as_ref());
        let unused = self.waivers.iter().filter(|waiver| accepted().all(|finding| finding.waiver != **waiver));
        let describe = |Waiver { id, value, .. }: &Waiver| {
            format!("Warning: no run has shown the finding of --accept {id}={value}.")
        };
        unused.map(describe).collect()
    }
}
