//! Pure. Whether a deployment passes its check, and if not, its weaknesses and the open questions about it.

mod limits;
pub(crate) mod shortfalls;

use crate::{
    model::Platform,
    plan::{CheckPlan, Weakness},
    runs::CheckedFailure,
    standard::Failure,
};
use analysis::{
    failure::process_failure,
    report::text::{quoted, wrap},
};
use collections::SortedSet;
use knowledge::advice::Trial;
use protocol::wording::{counted, counted_as};
use scenario::{
    TimeSpan,
    open_question::{OpenQuestion, Waiver},
};
use serde::{Serialize, Serializer};
use std::fmt;

/// The result of a check in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckStatus {
    /// There is neither a weakness nor an open question.
    Ok,
    /// There is no weakness, but Kafka might do worse than the runs.
    Inconclusive,
    /// There is a weakness.
    Fail,
    /// A run has found a bug in gregor.
    Bug,
    /// The process of a run has died.
    Error,
}

/// A verdict in one line. It is displayed and serialized as `FAIL: 2 weaknesses`.
pub(crate) struct Headline {
    /// The result in short, such as `FAIL` or `ok, with 1 known risk`.
    pub label: String,
    /// The reason for it.
    pub reason: String,
}

impl Headline {
    /// Returns the line that gives this reason for a status.
    pub fn new(status: CheckStatus, reason: String) -> Self {
        let label = match status {
            CheckStatus::Ok => "ok",
            CheckStatus::Inconclusive => "INCONCLUSIVE",
            CheckStatus::Fail => "FAIL",
            CheckStatus::Bug => "BUG in gregor",
            CheckStatus::Error => "ERROR",
        };
        Self { label: label.into(), reason }
    }
}

impl fmt::Display for Headline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.label, self.reason)
    }
}

impl Serialize for Headline {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The conclusion from the static results and all runs.
#[derive(Serialize)]
pub(crate) struct CheckVerdict {
    /// The result.
    pub status: CheckStatus,
    /// The result and its reason.
    pub headline: Headline,
    /// The static weaknesses, and then those that runs have shown.
    pub weaknesses: Vec<Weakness>,
    /// The open questions, one for each id and value.
    pub open_questions: Vec<OpenQuestion>,
    /// The waivers that have closed a question.
    pub accepted: SortedSet<Waiver>,
    /// Those with which the user has accepted that a change makes something worse.
    pub accepted_findings: SortedSet<Waiver>,
    /// A loss that this version of Kafka has with any settings, and its cure. It fails no check.
    pub known_risk: Option<String>,
    /// What the check covers and what it does not, in one line.
    pub coverage: String,
}

impl CheckVerdict {
    /// Judges the runs of a plan. `trials` has the changes that were tried for each row.
    pub fn of(plan: &CheckPlan, rows: &[CheckedFailure], trials: &[Vec<Trial>]) -> Self {
        let weaknesses = shortfalls::weaknesses(plan, rows, trials);

        // That Kafka might do even worse in a failure with a weakness changes nothing.
        let passed = rows.iter().filter(|row| row.broken_promises(plan.outage_max).is_empty());
        let mut open_questions = plan.questions_without_runs.clone();
        for row in passed {
            // Nor does a harm that another failure has already done to the same topics and applications.
            let scope = &row.failure.scope;
            let alike = rows.iter().filter(|other| {
                other.failure.scope.topics == scope.topics && other.failure.scope.clients == scope.clients
            });
            let shown: Vec<_> = alike.flat_map(|other| other.broken_promises(plan.outage_max)).collect();
            let is_news = |question: &&OpenQuestion| question.outcomes.iter().any(|outcome| !shown.contains(outcome));
            open_questions.extend(row.questions().filter(is_news).cloned());
        }
        // But the weakness itself may rest on an input that was not understood.
        let of_runs = rows.iter().flat_map(CheckedFailure::questions);
        open_questions.extend(of_runs.filter(|question| question.file.is_some()).cloned());
        open_questions.sort_by(|one, other| (one.file.is_none(), one).cmp(&(other.file.is_none(), other)));
        open_questions.dedup_by(|one, other| one.id == other.id && one.value == other.value);

        let runs = || rows.iter().flat_map(|row| &row.runs).map(|(_, run)| run);
        let accepted: SortedSet<Waiver> = runs().flat_map(|run| run.questions.accepted.clone()).collect();
        let unfinished = rows.iter().filter(|row| row.failed_run().is_some()).map(|row| row.failure.name);
        let mut unfinished = Vec::from_iter(unfinished);
        unfinished.dedup();
        let unfinished = unfinished.join(", ");
        let (status, reason) = if runs().any(|run| process_failure(run).is_some()) {
            (CheckStatus::Error, format!("no result for {unfinished}"))
        } else if runs().any(|run| run.violations() > 0) {
            (CheckStatus::Bug, format!("no result for {unfinished}"))
        } else if !weaknesses.is_empty() {
            (CheckStatus::Fail, counted_as(weaknesses.len(), "weakness", "weaknesses"))
        } else if !unfinished.is_empty() {
            (CheckStatus::Inconclusive, format!("with these settings, {unfinished} did not run as planned"))
        } else if !open_questions.is_empty() {
            (CheckStatus::Inconclusive, format!("no weakness, but {}", counted(open_questions.len(), "open question")))
        } else {
            (CheckStatus::Ok, passing_reason(plan, rows))
        };

        let mut verdict = Self {
            status,
            headline: Headline::new(status, reason),
            weaknesses,
            open_questions,
            accepted,
            accepted_findings: SortedSet::new(),
            known_risk: limits::known_risk(plan),
            coverage: limits::coverage(plan),
        };
        verdict.add_reservations();
        verdict
    }

    /// Counts the known risk and what the user has accepted in a new headline, if that says `ok`.
    pub fn add_reservations(&mut self) {
        let mut reservations = Vec::new();
        if self.known_risk.is_some() {
            reservations.push("1 known risk".to_owned());
        }
        if !self.accepted.is_empty() {
            reservations.push(counted(self.accepted.len(), "accepted question"));
        }
        if !self.accepted_findings.is_empty() {
            reservations.push(counted(self.accepted_findings.len(), "accepted finding"));
        }
        if self.status == CheckStatus::Ok && !reservations.is_empty() {
            self.headline.label += &format!(", with {}", reservations.join(" and "));
        }
    }

    /// Returns the paragraphs that follow the verdict, and say what it does not promise.
    pub fn limits(&self) -> Vec<String> {
        self.known_risk.iter().chain([&self.coverage]).cloned().collect()
    }

    /// Formats the verdict for a terminal. It only counts the weaknesses that are `printed` above the table.
    pub fn text(&self, printed: &[Weakness]) -> String {
        // The runs append their evidence to such a weakness.
        let is_printed = |weakness: &&Weakness| printed.iter().any(|early| weakness.what.starts_with(&early.what));
        let (above, further): (Vec<&Weakness>, Vec<&Weakness>) = self.weaknesses.iter().partition(is_printed);

        let mut text = wrap(&self.headline.to_string(), "");
        if !above.is_empty() {
            let subject = counted_as(above.len(), "weakness needs no run, and is", "weaknesses need no run, and are");
            text += &item(&format!("{subject} listed at the top."), "");
        }
        for Weakness { what, cure, .. } in further {
            text += &item(what, cure);
        }
        for question in &self.open_questions {
            text += &item(&format!("Open question: {question}."), &waiving(question));
        }
        for paragraph in self.limits() {
            text += &wrap(&paragraph, "");
        }
        text
    }
}

/// Says which option waives an open question.
pub(crate) fn waiving(question: &OpenQuestion) -> String {
    let name =
        if question.value.is_empty() { question.id.clone() } else { format!("{}={}", question.id, question.value) };
    format!("If the result holds all the same: --accept {} REASON", quoted(&name))
}

fn item(first: &str, second: &str) -> String {
    let second = if second.is_empty() { String::new() } else { wrap(second, "    ") };
    format!("  - {}{second}", wrap(first, "    ").trim_start())
}

fn passing_reason(plan: &CheckPlan, rows: &[CheckedFailure]) -> String {
    let assumed = if plan.layout.is_cluster_assumed { ", on an assumed sound cluster" } else { "" };
    if !Failure::ALL.iter().all(|failure| rows.iter().any(|row| row.failure.name == failure.name())) {
        let selected = counted(rows.iter().filter(|row| row.is_complete()).count(), "selected failure");
        return format!("no weakness in the static results and in {selected}{assumed}");
    }
    let domain = match plan.layout.deployment.platform {
        Platform::Compose => "container",
        _ if plan.layout.zones().is_empty() => "node",
        _ => "node or zone",
    };
    let limit = TimeSpan(plan.outage_max);
    format!("when any one {domain} fails, no record is lost, and writes resume within {limit}{assumed}")
}
