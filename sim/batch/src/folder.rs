//! Run directories.
//!
//! A run directory has a run's summary, its event log as text and as an HTML report, and its scenario. The scenario
//! has no matrix and needs no other file, so the directory replays wherever it is moved.

use super::{BatchError, downloaded};
use analysis::{
    event_log::format_event_log,
    references::without_secrets,
    report::{
        self,
        advice::AdviceItem,
        summary::{self, RunSummary},
        text::quoted,
    },
    state::format_failure_state,
};
use collections::SortedSet;
use runtime::{disk::Disk, task::block_on_real};
use scenario::{Scenario, Variant};
use secrets::Syntax;
use sim::{
    built_in, loading,
    recording::{RecordedEvent, RecordingEntry, filter::RunFilter, names::HostNames},
    run::RunOutcome,
    search::token::{ScenarioSource, SimJob, is_generated},
};
use std::path::{Component, Path, PathBuf};

/// The default directory for the run directories of failed runs.
pub const RUNS: &str = "gregor-runs";
/// The name of the report in a run directory.
pub const REPORT: &str = "report.html";
/// The name of the scenario in a run directory.
pub const SCENARIO: &str = "scenario.toml";
/// The name of the file with everything that a service has sent.
pub const RECORDING: &str = "recording.bin";
/// The start of the names of the files with what the instances of a service have printed.
pub const SERVICE_LOG: &str = "service-";
/// Stands for the directory of a file that is not below the working directory.
const ELSEWHERE: &str = ".../";
/// The name of the summary in a run directory.
pub const RUN: &str = "run.json";
const TIMELINE: &str = "timeline.jsonl";
const EVENT_LOG: &str = "events.txt";

/// Returns the path that leads from the working directory to `path`.
pub fn relative(path: &Path) -> PathBuf {
    let here = std::env::current_dir().ok().filter(|_| path.is_absolute());
    let Some(here) = here else { return path.components().filter(|part| *part != Component::CurDir).collect() };
    loading::between(&here, path)
}

/// Returns a path that says nothing about this host: relative if it is below the working directory, and otherwise
/// `.../` and its last component.
pub fn portable(path: &Path) -> String {
    let path = relative(path);
    let outside = path.file_name().filter(|_| path.starts_with(".."));
    match outside {
        Some(name) => format!("{ELSEWHERE}{}", name.display()),
        None if path.as_os_str().is_empty() => ".".into(),
        None => path.display().to_string(),
    }
}

/// Returns what a run directory records as the source of a job: its portable name, without the variant's number.
pub fn portable_source(job: &SimJob) -> String {
    let source = ScenarioSource::parse(&job.source);
    ScenarioSource { name: &portable(Path::new(source.name)), variant: None, ..source }.to_string()
}

/// Returns the start of the directory names of a scenario's runs.
fn stem(source: &str) -> String {
    let name = ScenarioSource::parse(source).name;
    let stem = name.strip_suffix(".toml").map_or(name, |path| path.rsplit('/').next().unwrap_or(path));
    stem.replace(|symbol: char| !symbol.is_alphanumeric() && symbol != '_', "-")
}

/// Returns the directory name for a run, made from its scenario, variant, seed and mutant.
pub(super) fn name(job: &SimJob) -> String {
    let ScenarioSource { variant, has_random_faults, .. } = ScenarioSource::parse(&job.source);
    let parts = [
        Some(stem(&job.source)),
        has_random_faults.then(|| "sweep".into()),
        variant.map(|number| format!("v{number}")),
        Some(job.seed.to_string()),
        job.mutant.as_ref().map(|names| if names.contains(',') { "mutants".into() } else { names.clone() }),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("-")
}

/// Returns a path in `parent` for a job's run directory, which neither exists nor is `is_taken`.
pub fn free_path(parent: &Path, job: &SimJob, is_taken: impl Fn(&Path) -> bool) -> PathBuf {
    unused_path(parent, &name(job), is_taken)
}

/// Like [`free_path`], for a directory with this name or a numbered form of it.
pub fn unused_path(parent: &Path, name: &str, is_taken: impl Fn(&Path) -> bool) -> PathBuf {
    let numbered = (2_u32..).map(|number| format!("{name}.{number}"));
    let mut paths = [name.to_owned()].into_iter().chain(numbered).map(|name| parent.join(name));
    paths.find(|path| !path.exists() && !is_taken(path)).expect("the numbers do not end")
}

/// Removes the run directories in `parent` that these jobs supersede: those of the same scenario, seed and mutant. It
/// keeps one that the user has named or edited, and one whose scenario may be another file of the same name.
/// Returns the other directories of the same scenarios.
pub fn remove_superseded<'a>(
    parent: &Path,
    jobs: impl Iterator<Item = &'a SimJob>,
) -> Result<Vec<PathBuf>, BatchError> {
    if !parent.is_dir() {
        return Ok(Vec::new());
    }
    let runs: SortedSet<_> = jobs.map(|job| (portable_source(job), job.seed, job.mutant.clone())).collect();
    let disk = Disk::real(parent)?;
    let mut earlier = Vec::new();
    for entry in disk.list("")? {
        let path = parent.join(&entry.name);
        let Ok(summary) = read_summary(&path) else { continue };
        let is_untouched = Path::new(&summary.token).ends_with(&entry.name)
            && entry.name.starts_with(&format!("{}-", stem(&summary.source)))
            && !summary.source.contains(ELSEWHERE)
            && !is_edited(&path, &summary)
            && disk.list(&entry.name)?.iter().all(|file| FILES.contains(&file.name.as_str()));
        if is_untouched && runs.contains(&(summary.source.clone(), summary.seed, summary.mutant)) {
            disk.remove_directory(&entry.name)?;
        } else if !is_generated(&summary.source) && runs.iter().any(|(source, ..)| *source == summary.source) {
            earlier.push(path);
        }
    }
    Ok(earlier)
}

/// The files of a run directory. The summary is written last, so a directory that has one is complete.
const FILES: [&str; 5] = [SCENARIO, TIMELINE, EVENT_LOG, REPORT, RUN];

fn is_own_file(name: &str) -> bool {
    let instance = name.strip_prefix(SERVICE_LOG).and_then(|rest| rest.strip_suffix(".log"));
    FILES.contains(&name) || name == RECORDING || instance.is_some_and(|number| number.parse::<u8>().is_ok())
}

/// Returns a file of the user's that writing a run directory at `path` would replace.
pub fn file_at_risk(path: &Path) -> Option<PathBuf> {
    match read_summary(path) {
        Ok(summary) => Some(path.join(SCENARIO)).filter(|file| file.exists() && is_edited(path, &summary)),
        Err(_) => {
            let mut names = Disk::real_unchecked(path).list("").ok()?.into_iter().map(|file| file.name);
            names.find(|name| is_own_file(name)).map(|name| path.join(name))
        }
    }
}

/// Returns whether `path` is a run directory.
pub fn is_run(path: &Path) -> bool {
    path.join(RUN).is_file()
}

/// Returns the path of a file in a run directory, unless it is a link, which may lead to any file of the user's.
///
/// # Errors
/// It is a link.
pub fn without_link(path: &Path) -> Result<&Path, String> {
    let is_link = path.is_symlink();
    if is_link {
        Err(format!("{} is a symbolic link: replace it with a copy of its file", path.display()))
    } else {
        Ok(path)
    }
}

pub(super) fn read_text(path: &Path) -> Result<String, String> {
    runtime::text::read(without_link(path)?)
}

/// Reads the summary in a run directory.
///
/// # Errors
/// It is no run directory, it is damaged, or another build has written it in another form.
pub fn read_summary(folder: &Path) -> Result<RunSummary, BatchError> {
    if !is_run(folder) {
        return Err(not_a_run(folder));
    }
    let text = read_text(&folder.join(RUN)).map_err(BatchError::Usage)?;
    serde_json::from_str(&text).map_err(|error| unreadable(folder, RUN, &error))
}

/// Reads the scenario in a run directory.
pub fn read_scenario(folder: &Path) -> Result<Scenario, BatchError> {
    let text = read_text(&folder.join(SCENARIO)).map_err(BatchError::Usage)?;
    Scenario::parse(&text).map_err(|error| BatchError::Usage(format!("{}: {error}", folder.join(SCENARIO).display())))
}

/// Reads the recorded events in a run directory.
pub fn read_timeline(folder: &Path) -> Result<Vec<RecordingEntry>, BatchError> {
    let timeline = read_text(&folder.join(TIMELINE)).map_err(BatchError::Usage)?;
    let entries: serde_json::Result<Vec<RecordingEntry>> = timeline.lines().map(serde_json::from_str).collect();
    entries.map_err(|error| unreadable(folder, TIMELINE, &error))
}

/// Returns the error for a directory without a summary. It lists the runs in that directory and in its [`RUNS`].
fn not_a_run(folder: &Path) -> BatchError {
    let mut runs = Vec::new();
    for parent in [folder.to_owned(), folder.join(RUNS)] {
        let entries = Disk::real_unchecked(&parent).list("").unwrap_or_default();
        let paths = entries.iter().map(|entry| parent.join(&entry.name));
        runs.extend(paths.filter(|path| is_run(path)).map(|path| quoted(&path.to_string_lossy())));
    }

    let advice = if runs.is_empty() {
        format!("it has no {RUN}; write one like {RUNS}/orders-1")
    } else {
        format!("write {}", runs.join(" or "))
    };
    BatchError::Usage(format!("{} is not a run directory: {advice}", folder.display()))
}

/// Returns the error for a file of a run directory that cannot be parsed. If another build has written the directory,
/// it names that build. Every build's summary must therefore keep the two fields that this reads.
fn unreadable(folder: &Path, file: &str, error: &serde_json::Error) -> BatchError {
    let text = read_text(&folder.join(RUN)).unwrap_or_default();
    let summary: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    let Some(build) = summary["code_version"].as_str().filter(|build| *build != built_in::code_version()) else {
        return BatchError::Usage(format!("{} is damaged: {error}", folder.join(file).display()));
    };

    let use_that_build = match summary["commit"].as_str().filter(|commit| !commit.is_empty()) {
        Some(commit) => format!("build gregor from commit {commit}"),
        None => "use that build".to_owned(),
    };
    let run = quoted(&(if file == RUN { folder.join(SCENARIO) } else { folder.to_owned() }).to_string_lossy());
    BatchError::Usage(format!(
        "{} is from build {build}, and build {} cannot read it: {use_that_build}, or write `gregor sim replay \
         {run}`, whose run may differ",
        folder.display(),
        built_in::code_version()
    ))
}

/// Returns whether the scenario in a run directory differs from the one that ran.
pub fn is_edited(folder: &Path, summary: &RunSummary) -> bool {
    !read_text(&folder.join(SCENARIO)).is_ok_and(|text| summary::digest(&text) == summary.scenario_digest)
}

/// Writes a text without its secrets, as [`write_exactly`] does. The extension of the file says how it escapes them.
pub async fn write(path: &Path, text: &str) -> Result<(), BatchError> {
    let syntax = match path.extension().and_then(|extension| extension.to_str()) {
        // A report has its texts as JSON.
        Some("html" | "json" | "jsonl" | "toml") => Syntax::Json,
        _ => Syntax::Plain,
    };
    write_exactly(path, secrets::mask(text, syntax).as_bytes()).await
}

/// Writes a file atomically, and creates its directory. In [`RUNS`], it also writes a `.gitignore`.
///
/// This is for what a run reads again: a recording, a [stored](analysis::references::stored) scenario, or a private file.
pub async fn write_exactly(path: &Path, bytes: &[u8]) -> Result<(), BatchError> {
    let absolute = std::path::absolute(path)?;
    let (Some(folder), Some(name)) = (absolute.parent(), absolute.file_name()) else {
        return Err(BatchError::Usage(format!("{} is not a file path", path.display())));
    };
    let disk = Disk::real(folder).map_err(|error| unwritable(path, &error))?;
    if let Some(runs) = folder.ancestors().take(2).find(|ancestor| ancestor.ends_with(RUNS)) {
        hide_from_git(runs).await;
    }
    replace(&disk, folder, &name.to_string_lossy(), bytes).await.map_err(|error| unwritable(path, &error))
}

/// Replaces a file in the directory of a disk. A stranger's directory may have a link in the place of the temporary file.
async fn replace(disk: &Disk, folder: &Path, name: &str, bytes: &[u8]) -> std::io::Result<()> {
    let temporary = format!("{name}.tmp");
    if folder.join(&temporary).is_symlink() {
        disk.remove_file(&temporary)?;
    }
    disk.write_atomically(name, bytes).await
}

/// Makes git ignore a directory, unless the user has put a `.gitignore` there.
async fn hide_from_git(folder: &Path) {
    let disk = Disk::real_unchecked(folder);
    if !disk.exists(".gitignore") {
        // Parallel runs race for the file, and one success is enough.
        replace(&disk, folder, ".gitignore", b"*\n").await.ok();
    }
}

/// Returns the error for a file that cannot be written.
pub fn unwritable(path: &Path, error: &std::io::Error) -> BatchError {
    BatchError::Usage(format!("cannot write {}: {error}", path.display()))
}

/// Removes the file at `path`.
pub fn remove(path: &str) -> Result<(), BatchError> {
    let path = std::path::absolute(path)?;
    let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
    Ok(Disk::real(folder)?.remove_file(&name.to_string_lossy())?)
}

/// Returns a scenario that lists the seed and the mutant of a job as its own.
pub fn with_run(mut scenario: Scenario, job: &SimJob) -> Scenario {
    // The marks did not apply to the run of another seed.
    if !scenario.seeds_or_default().contains(&job.seed) {
        scenario.marks.clear();
    }
    Scenario { seeds: vec![job.seed], pins: job.mutant.iter().cloned().collect(), ..scenario }
}

/// Writes the directory of a run that this process has made, with all its commands.
pub fn record(folder: &Path, run: (&SimJob, &Variant), outcome: &RunOutcome) -> Result<(), BatchError> {
    let summary = write_run(folder, &portable_source(run.0), run, outcome)?;
    write_summary(folder, &RunSummary { stamp: downloaded::stamp(folder), ..summary })
}

/// Writes the directory of a replay. That runs no command of a stranger's, so it does not vouch for any. `source` says
/// where its scenario came from.
pub fn record_replay(
    folder: &Path,
    source: &str,
    run: (&SimJob, &Variant),
    outcome: &RunOutcome,
) -> Result<(), BatchError> {
    write_summary(folder, &write_run(folder, source, run, outcome)?)
}

fn write_summary(folder: &Path, summary: &RunSummary) -> Result<(), BatchError> {
    block_on_real(write(&folder.join(RUN), &serde_json::to_string_pretty(summary)?))
}

/// Writes all files of a run directory but its summary, which it returns.
fn write_run(
    folder: &Path,
    source: &str,
    run: (&SimJob, &Variant),
    outcome: &RunOutcome,
) -> Result<RunSummary, BatchError> {
    let (job, variant) = run;
    let scenario = with_run(without_secrets(&variant.scenario), job).to_toml();
    let summary = RunSummary {
        token: portable(folder),
        source: source.to_owned(),
        scenario_digest: summary::digest(&scenario),
        ..RunSummary::of(job, variant, outcome)
    };
    let mut timeline = String::new();
    // `show` prints no detail, but the last states of a transaction.
    let is_shown = |entry: &&RecordingEntry| match &entry.what {
        RecordedEvent::Observed { transactional_ids, .. } if !transactional_ids.is_empty() => true,
        other => !other.is_detail(),
    };
    for entry in outcome.recorded.iter().filter(is_shown) {
        timeline += &serde_json::to_string(entry)?;
        timeline.push('\n');
    }
    let event_log = format_event_log(&outcome.recorded, &HostNames::of(&variant.scenario), &RunFilter::default());
    let state = format_failure_state(outcome.failure_state.as_deref(), outcome.subject.as_ref(), "");
    block_on_real(async {
        write_exactly(&folder.join(SCENARIO), scenario.as_bytes()).await?;
        write(&folder.join(TIMELINE), &timeline).await?;
        write(&folder.join(EVENT_LOG), &format!("{event_log}\n{}\n{state}", outcome.verdict())).await?;
        write(&folder.join(REPORT), &report::html(&summary, &variant.scenario, outcome)).await
    })?;
    Ok(summary)
}

/// Adds what further runs have shown to the report in a run directory.
///
/// # Errors
/// The report cannot be read or written.
pub fn add_advice(folder: &Path, advice: &[AdviceItem]) -> Result<(), BatchError> {
    let path = folder.join(REPORT);
    let page = runtime::text::read(&path).map_err(BatchError::Usage)?;
    block_on_real(write(&path, &report::with_advice(&page, advice)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(source: &str, mutant: Option<&str>) -> SimJob {
        SimJob { mutant: mutant.map(str::to_owned), ..SimJob::new(source, 0x5b) }
    }

    #[test]
    fn run_directory_name_contains_scenario_variant_seed_and_mutant() {
        assert_eq!(name(&job("swarm", None)), "swarm-91");
        assert_eq!(name(&job("isr/flap", Some("ack-after-stepdown"))), "isr-flap-91-ack-after-stepdown");
        assert_eq!(name(&job("sweep:../some/my file.toml#2", None)), "my-file-sweep-v2-91");
    }

    #[test]
    fn run_directory_gets_a_number_when_its_name_is_taken() {
        let path = free_path(Path::new("nowhere"), &job("b/my.toml", None), |path| path.ends_with("my-91"));
        assert_eq!(path, Path::new("nowhere/my-91.2"));
    }

    #[test]
    fn portable_path_names_nothing_outside_the_working_directory() {
        let here = std::env::current_dir().unwrap();
        let outside = here.parent().unwrap().join("other/my.toml");
        assert_eq!(relative(&outside), Path::new("../other/my.toml"));
        assert_eq!([portable(&outside), portable(&here.join("a/my.toml"))], [".../my.toml", "a/my.toml"]);
    }
}
