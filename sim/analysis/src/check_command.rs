//! Executes the commands of a scenario's assertions, which read the [history](crate::run_history) of a run.

use crate::{
    failure::{self, PROCESS_FAILURE},
    references::Secrets,
    run_history,
};
use runtime::{
    task::{TerminationSignals, block_on_real},
    time,
};
use rustix::process::{Pid, Signal, kill_process_group};
use scenario::{
    FailureKind, RunFailure, Scenario, TimeSpan,
    assertion::{Assertion, AssertionResult, AssertionVerdict},
};
use sim::{
    recording::{filter::RunFilter, names::HostNames},
    run::RunOutcome,
};
use std::{
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, ExitStatus},
    time::Duration,
};

/// The exit code that a shell reports for a process which Ctrl-C has ended.
pub const EXIT_INTERRUPTED: u8 = 130;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A result keeps so many of the last lines that its command has printed, as far as they fit into so many bytes.
const OUTPUT_LINES_MAX: usize = 20;
const OUTPUT_BYTES_MAX: usize = 4_000;
/// So many bytes are masked before they are cut, because the end of a secret would not be recognized.
const MASKED_BYTES_MAX: u64 = 64_000;

/// Executes each command, and gives the run its verdict. A command that cannot check the run makes it an error.
pub fn execute_all(scenario: &Scenario, outcome: &mut RunOutcome) {
    if !scenario.has_check_command() || outcome.assertions.is_empty() {
        return;
    }
    let history = run_history::json_lines(&outcome.recorded, &HostNames::of(scenario), &RunFilter::default());
    let mut results = outcome.assertions.clone();
    let (stored, values) = Secrets::for_commands(scenario);
    for (assertion, result) in stored.assertions.iter().zip(&mut results).filter(|(it, _)| !it.command.is_empty()) {
        if let Err(missing) = values.check_complete() {
            result.observed = missing;
            continue;
        }
        let command = assertion.command.iter().map(|word| values.reveal(word)).collect();
        match execute(&Assertion { command, ..assertion.clone() }, &history) {
            Ok(ended) => ended.judge(result),
            // The handler of the signal has taken the place of its default action.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => std::process::exit(EXIT_INTERRUPTED.into()),
            Err(_) if !directory(assertion).is_dir() => {
                let directory = directory(assertion).display();
                result.observed =
                    format!("the directory {directory} does not exist: run this in the root of your project");
            }
            Err(error) => result.observed = format!("it cannot be run in {}: {error}", directory(assertion).display()),
        }
    }

    let broken = results.iter().find(|result| result.verdict == AssertionVerdict::NotRun).map(ToString::to_string);
    set_results(scenario, outcome, results);
    if let Some(what) = broken.filter(|_| outcome.violations() == 0) {
        let name = PROCESS_FAILURE.into();
        outcome.failure = Some(RunFailure { kind: FailureKind::Scenario, name, what, ..RunFailure::default() });
    }
}

/// Gives a run the results that the commands had in an equal run, and executes nothing.
pub fn repeat_results(scenario: &Scenario, outcome: &mut RunOutcome, recorded: &[AssertionResult]) {
    let mut results = outcome.assertions.clone();
    for (result, recorded) in results.iter_mut().zip(recorded).filter(|(it, _)| it.verdict == AssertionVerdict::NotRun)
    {
        result.clone_from(recorded);
    }
    set_results(scenario, outcome, results);
}

fn set_results(scenario: &Scenario, outcome: &mut RunOutcome, results: Vec<AssertionResult>) {
    outcome.set_assertions(results, scenario);
    failure::describe(scenario, outcome);
}

fn directory(assertion: &Assertion) -> &Path {
    let directory = assertion.resolved_directory.as_ref().or(assertion.directory.as_ref());
    Path::new(directory.map(String::as_str).filter(|path| !path.is_empty()).unwrap_or("."))
}

/// A command whose process has ended.
struct EndedCommand {
    /// Its status, or else the limit at which it was killed.
    status: Result<ExitStatus, Duration>,
    has_read: bool,
    /// The last lines of its standard output and its standard error.
    output: Vec<String>,
}

impl EndedCommand {
    fn judge(self, result: &mut AssertionResult) {
        let last_line = self.output.last();
        let broken =
            |why: String| (AssertionVerdict::NotRun, why + &last_line.map_or(String::new(), |it| format!(": {it}")));
        let said = |silent: &str| last_line.map_or(silent.to_owned(), String::clone);
        (result.verdict, result.observed) = match self.status.map(|status| (status.code(), status)) {
            Err(limit) => broken(format!("it was killed after {}, which 'timeout' can raise", TimeSpan(limit))),
            // Otherwise an empty script would pass every run, and one that lacks a module would fail it.
            Ok((Some(0 | 1), _)) if !self.has_read => {
                broken("it has not read the history on its standard input".into())
            }
            Ok((Some(0), _)) => (AssertionVerdict::Passed, said("passed")),
            Ok((Some(1), _)) => (AssertionVerdict::Failed, said("it exited with 1, and printed nothing")),
            Ok((_, status)) => broken(format!("it ended with {status}, where 0 passes and 1 fails")),
        };
        result.output = self.output;
    }
}

fn execute(assertion: &Assertion, history: &[u8]) -> io::Result<EndedCommand> {
    let (mut unread, mut input) = io::pipe()?;
    let mut output = tempfile::tempfile()?;
    let mut command = Command::new(&assertion.command[0]);
    command.args(&assertion.command[1..]).current_dir(directory(assertion)).process_group(0);
    let mut child =
        command.stdin(unread.try_clone()?).stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?;

    let (status, unread_bytes) = std::thread::scope(|scope| {
        scope.spawn(move || input.write_all(history));
        let status = wait(&mut child, assertion.timeout.map_or(DEFAULT_TIMEOUT, |limit| limit.0));
        // This also lets the writer finish.
        (status, io::copy(&mut unread, &mut io::sink()))
    });

    let mut tail = Vec::new();
    output.seek(SeekFrom::Start(output.metadata()?.len().saturating_sub(MASKED_BYTES_MAX)))?;
    output.take(MASKED_BYTES_MAX).read_to_end(&mut tail)?;
    Ok(EndedCommand { status: status?, has_read: unread_bytes? < history.len() as u64, output: last_lines(&tail) })
}

/// Waits for the command, and kills all processes that it leaves. In its own process group, it gets no Ctrl-C.
fn wait(child: &mut Child, limit: Duration) -> io::Result<Result<ExitStatus, Duration>> {
    let group = Pid::from_child(child);
    let status = block_on_real(async {
        let signals = TerminationSignals::install()?;
        let exit = async {
            loop {
                if let Some(status) = child.try_wait()? {
                    return Ok(status);
                }
                time::sleep(POLL_INTERVAL).await;
            }
        };
        runtime::select! {
            () = signals.received() => Err(io::Error::from(io::ErrorKind::Interrupted)),
            () = time::sleep(limit) => Ok(Err(limit)),
            status = exit => status.map(Ok),
        }
    });
    // This fails if no process is left.
    kill_process_group(group, Signal::KILL).ok();
    child.wait()?;
    status
}

/// Returns the last lines that are not blank, without secrets and without the characters that control a terminal.
fn last_lines(output: &[u8]) -> Vec<String> {
    let masked = secrets::mask_program_log(&String::from_utf8_lossy(output));
    let text = &masked[masked.ceil_char_boundary(masked.len().saturating_sub(OUTPUT_BYTES_MAX))..];
    let lines = text.lines().map(|line| line.replace(char::is_control, " ").trim_end().to_owned());
    let mut lines = Vec::from_iter(lines.filter(|line| !line.is_empty()));
    lines.split_off(lines.len().saturating_sub(OUTPUT_LINES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use AssertionVerdict::{Failed, NotRun, Passed};

    #[test]
    fn only_a_command_that_reads_the_history_and_exits_with_0_passes() {
        let history = "{}\n".repeat(100_000);
        for (script, verdict, observed) in [
            ("wc -l | tr -d ' '", Passed, "100000"),
            ("head -n 1 >/dev/null", Passed, "passed"),
            ("exit 1", NotRun, "it has not read the history"),
            ("head -n 1; echo billed twice >&2; exit 1", Failed, "billed twice"),
            ("true", NotRun, "it has not read the history"),
            ("cat >/dev/null; echo no module; exit 2", NotRun, "exit status: 2, where 0 passes and 1 fails: no module"),
            ("kill -9 $$", NotRun, "signal: 9"),
        ] {
            let assertion =
                Assertion { command: ["sh", "-c", script].map(String::from).into(), ..Assertion::default() };
            let mut result = AssertionResult::default();
            execute(&assertion, history.as_bytes()).unwrap().judge(&mut result);
            assert!(result.verdict == verdict && result.observed.contains(observed), "{script}: {result:?}");
        }
    }

    #[test]
    fn command_that_hangs_is_killed_and_has_no_verdict() {
        let command = ["sleep", "1000"].map(String::from).into();
        let assertion = Assertion { command, timeout: Some(TimeSpan::millis(20)), ..Assertion::default() };
        let mut result = AssertionResult::default();
        execute(&assertion, b"{}\n").unwrap().judge(&mut result);
        assert_eq!((result.verdict, &result.observed[..24]), (NotRun, "it was killed after 20ms"));
    }
}
