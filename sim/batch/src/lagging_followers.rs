//! Shows the loss behind the open question [`UNREPLICATED_RECORDS`]: runs a scenario once more, with the same seed and
//! with followers that are behind when their leader crashes. That run changes neither the verdict nor the question.

use super::{BatchError, advice, folder};
use crate::driver::{self, ProcessOptions};
use analysis::{
    references::without_secrets,
    report::{advice::AdviceItem, text},
};
use history::outcomes::OutcomeName;
use knowledge::advice::{LeaderCrash, UNREPLICATED_RECORDS};
use scenario::Scenario;
use serde::Serialize;
use sim::{run::RunOutcome, search::token::SimJob};
use std::path::Path;

/// The result of the further run.
#[derive(Clone, Debug, Serialize)]
pub struct LaggingRun {
    /// The brokers that crash.
    pub leaders: Vec<i32>,
    /// How far their followers are behind, in milliseconds.
    pub lag_ms: u64,
    /// The acknowledged records that it has lost, or `None` if it has not played its faults to the end.
    pub lost: Option<u64>,
    /// Which records it has lost and why, or else why it has no result. It may be empty.
    pub explanation: String,
    /// Its run directory, which is the argument of `gregor sim replay`, unless its process has died.
    pub replay: Option<String>,
    /// The CPU time of its process, in seconds.
    #[serde(skip)]
    pub cpu_seconds: f64,
}

impl LaggingRun {
    /// Returns what the run has lost, and how to repeat it.
    pub fn advice(&self) -> AdviceItem {
        let leaders = protocol::wording::comma_list(&self.leaders).replace(',', ", ");
        let crash = match self.leaders.len() {
            1 => format!("broker {leaders} crashes"),
            _ => format!("brokers {leaders} crash"),
        };
        let heading = format!("In one more run, with followers that are {} ms behind when {crash}:", self.lag_ms);

        let mut details = vec![match self.lost {
            Some(0) => "That run loses nothing either, which does not answer the question.".to_owned(),
            Some(_) => self.explanation.clone(),
            None => format!("That run has no result. {}", self.explanation),
        }];
        details.extend(self.replay.iter().map(|path| format!("replay: gregor sim replay {}", text::quoted(path))));
        AdviceItem { heading, details }
    }
}

/// Returns the crash that has made a run of a written timeline inconclusive.
fn crash_in_question<'a>(scenario: &Scenario, outcome: &'a RunOutcome) -> Option<&'a LeaderCrash> {
    let is_open = outcome.questions.open.iter().any(|question| question.id == UNREPLICATED_RECORDS);
    // A further run would start the service, which a replay must not do.
    let is_plain = scenario.generated.is_none() && scenario.service().is_none() && !outcome.has_mutant;
    outcome.leader_crash.as_ref().filter(|_| is_open && is_plain && outcome.is_inconclusive())
}

/// Makes the further run for a job with this outcome, if it has the open question. That run gets a directory in
/// `parent`, where it replaces that of an earlier command unless the user has edited it.
///
/// # Errors
/// A process cannot be started, or the directory cannot be written.
pub async fn run(
    job: &SimJob,
    scenario: &Scenario,
    outcome: &RunOutcome,
    parent: &Path,
) -> Result<Option<LaggingRun>, BatchError> {
    let Some(crash) = crash_in_question(scenario, outcome) else { return Ok(None) };
    let Some(changed) = crash.with_lagging_followers(scenario) else { return Ok(None) };
    // The lag may well avoid the marked code. Only the loss matters, and a replay must execute no command.
    let changed = Scenario { seeds: vec![job.seed], marks: Vec::new(), assertions: Vec::new(), ..changed };

    let name = format!("{}-lagging-followers", folder::name(job));
    let mut path = parent.join(&name);
    if folder::file_at_risk(&path).is_some() {
        path = folder::unused_path(parent, &name, |_| false);
    }
    let file = path.join(folder::SCENARIO);
    folder::write_exactly(&file, without_secrets(&changed).to_toml().as_bytes()).await?;
    let job = SimJob::new(file.to_string_lossy().into_owned(), job.seed);
    let further = driver::rerun(&job, ProcessOptions { folder: Some(&path), ..ProcessOptions::default() }).await?;

    let lost = further.outcomes.lost.filter(|_| advice::is_complete(&further));
    let loss = further.findings.iter().find(|finding| finding.outcome == OutcomeName::Lost);
    Ok(Some(LaggingRun {
        leaders: crash.leaders.clone(),
        lag_ms: crash.lag_ms(),
        lost,
        explanation: if lost.is_some() {
            loss.map(text::paragraph).unwrap_or_default()
        } else {
            text::verdict(&further)
        },
        replay: further.has_hash().then(|| path.display().to_string()),
        cpu_seconds: further.cpu_seconds,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lagging_run_says_what_it_has_lost_and_how_to_repeat_it() {
        let text = |lost| {
            let explanation = "3 records were lost.".into();
            let replay = Some("my runs/a".into());
            LaggingRun { leaders: vec![1], lag_ms: 200, lost, explanation, replay, cpu_seconds: 0.0 }.advice().text()
        };
        assert!(text(Some(3)).contains("200 ms behind when broker 1 crashes:\n      3 records were lost.\n"));
        assert!(text(Some(0)).contains("loses nothing"));
        assert!(text(None).contains("has no result") && text(None).ends_with("gregor sim replay 'my runs/a'\n"));
    }
}
