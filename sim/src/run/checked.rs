//! Pure. Says what the invariants of a run have checked. That none was violated means little if nothing happened.

use super::RunOutcome;
use crate::{invariants, ledger::ChangeCounts};
use collections::SortedSet;
use protocol::wording::{counted, plural};
use serde::{Deserialize, Serialize};

/// What the invariants of a run have seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "scope", rename_all = "snake_case")]
pub enum CheckedScope {
    /// Every event of a simulated cluster, which had these changes.
    Cluster(ChangeCounts),
    /// Only what the clients of real processes have sent and received.
    ClientHistory {
        /// The number of invariants that need no more than that.
        invariants: usize,
    },
}

/// Returns one sentence on what these runs have checked and found, or `None` if they have checked nothing. Either all
/// of them are simulated, or there is only one.
pub fn describe_checks(outcomes: &[&RunOutcome]) -> Option<String> {
    let scopes: Vec<CheckedScope> = outcomes.iter().filter_map(|outcome| outcome.checked).collect();
    let is_self_test = outcomes.iter().all(|outcome| outcome.has_all_checks || outcome.checked.is_none());
    let violations: u64 = outcomes.iter().map(|outcome| outcome.violations()).sum();
    let subject = match *scopes.first()? {
        CheckedScope::Cluster(_) if !is_self_test => {
            let result = if violations == 0 { "all held".to_owned() } else { counted(violations, "violation") };
            return Some(format!("Checked Kafka's guarantees in {}: {result}.", describe_changes(&scopes)));
        }
        CheckedScope::Cluster(_) => describe_changes(&scopes),
        CheckedScope::ClientHistory { invariants } => {
            let all = invariants::all().len();
            format!("only the client history, with {invariants} of the simulator's {all} invariants")
        }
    };

    let result = match violations {
        0 => "no invariant violated".to_owned(),
        violations => counted(violations, "violation"),
    };
    let exemptions = describe_exemptions(outcomes).filter(|_| is_self_test);
    let exemptions = exemptions.map(|sentence| format!(" {sentence}")).unwrap_or_default();
    Some(format!("Checked {subject}: {result}.{exemptions}"))
}

fn describe_changes(scopes: &[CheckedScope]) -> String {
    let mut total = ChangeCounts::default();
    for scope in scopes {
        if let CheckedScope::Cluster(counts) = scope {
            total += *counts;
        }
    }

    let isr_changes = counted(total.isr_changes, "ISR change");
    let advances = counted(total.high_watermark_advances, "high-watermark advance");
    let elections = counted(total.elections, "election");
    let rebalances = counted(total.rebalances, "rebalance");
    format!("{isr_changes}, {advances}, {elections} and {rebalances}")
}

fn describe_exemptions(outcomes: &[&RunOutcome]) -> Option<String> {
    let uses = || outcomes.iter().flat_map(|outcome| &outcome.exemptions);
    let names: SortedSet<&str> = uses().map(|(name, _)| name.as_str()).collect();
    if names.is_empty() {
        return None;
    }

    let subject = plural(names.len(), "An exemption", "Exemptions");
    let checks = counted(uses().map(|(_, count)| count).sum::<u64>(), "failed check");
    Some(format!(
        "{subject} excused {checks} that the faults or the settings explain: {}.",
        Vec::from_iter(names).join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::RunFailure;

    fn simulated() -> RunOutcome {
        let counts = ChangeCounts { isr_changes: 2, high_watermark_advances: 300, elections: 1, rebalances: 0 };
        RunOutcome { checked: Some(CheckedScope::Cluster(counts)), has_all_checks: true, ..RunOutcome::default() }
    }

    #[test]
    fn sentence_adds_up_the_runs() {
        assert_eq!(
            describe_checks(&[&simulated(), &simulated()]).unwrap(),
            "Checked 4 ISR changes, 600 high-watermark advances, 2 elections and 0 rebalances: no invariant violated."
        );
    }

    #[test]
    fn sentence_counts_a_panic_as_a_violation_although_its_run_has_no_counts() {
        let panicked = RunOutcome { failure: Some(RunFailure::default()), ..RunOutcome::default() };
        assert!(describe_checks(&[&simulated(), &panicked]).unwrap().ends_with("0 rebalances: 1 violation."));
        assert_eq!(describe_checks(&[&panicked]), None);
    }

    #[test]
    fn sentence_names_the_exemptions_that_excused_a_check() {
        let excused = RunOutcome { exemptions: [("lost_record".to_owned(), 3)].into(), ..simulated() };
        let sentence = describe_checks(&[&excused, &simulated(), &excused]).unwrap();
        let (_, second) = sentence.split_once("no invariant violated. ").unwrap();
        assert_eq!(
            second,
            "An exemption excused 6 failed checks that the faults or the settings explain: lost_record."
        );
    }

    #[test]
    fn users_sentence_names_the_guarantees_and_no_exemption() {
        let exemptions = [("lost_record".to_owned(), 3)].into();
        assert_eq!(
            describe_checks(&[&RunOutcome { has_all_checks: false, exemptions, ..simulated() }]).unwrap(),
            "Checked Kafka's guarantees in 2 ISR changes, 300 high-watermark advances, 1 election and 0 rebalances: all held."
        );
    }

    #[test]
    fn run_on_real_processes_claims_only_its_client_history() {
        let real = RunOutcome { checked: Some(CheckedScope::ClientHistory { invariants: 9 }), ..RunOutcome::default() };
        let sentence = describe_checks(&[&real]).unwrap();
        assert!(sentence.starts_with("Checked only the client history, with 9 of the simulator's "), "{sentence}");
    }
}
