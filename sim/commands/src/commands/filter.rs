//! The options with which `gregor sim replay` and `gregor sim show` limit what they print.

use analysis::{run_history, state::SelectedState};
use cli::output::{self, CliError};
use collections::SortedSet;
use sim::{
    recording::{RecordedEvent, RecordingEntry, filter::RunFilter, names::HostNames, used_partitions},
    scenario::TimeSpan,
};

/// The most names that the error about an unknown one lists.
const NAMES_LISTED_MAX: usize = 20;

/// The options that limit the views of a run.
#[derive(clap::Args)]
pub struct FilterArgs {
    /// Print only what concerns this node or client, in more detail: an id, or a name such as 'consumer 2'
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Print only what concerns this partition, such as orders-0, in more detail
    #[arg(long, value_name = "TOPIC-PARTITION")]
    topic_partition: Option<String>,
    /// Print only what concerns this group, in more detail
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Print nothing from before this time in the timeline, such as 12.3s
    #[arg(long, value_name = "TIME", value_parser = seconds, allow_hyphen_values = true)]
    from_time: Option<f64>,
    /// Print nothing from after this time in the timeline
    #[arg(long, value_name = "TIME", value_parser = seconds, allow_hyphen_values = true)]
    to_time: Option<f64>,
}

/// Prints the state at a time as one JSON document, or else the history as JSON lines.
pub fn print_json(
    entries: &[RecordingEntry],
    names: &HostNames,
    filter: &RunFilter,
    at: Option<f64>,
) -> Result<(), CliError> {
    match at {
        Some(at) => output::print_json(&SelectedState::at(entries, at, filter).map_err(CliError::usage)?.json()),
        None => {
            cli::terminal::write_json(&String::from_utf8_lossy(&run_history::json_lines(entries, names, filter)));
            Ok(())
        }
    }
}

impl FilterArgs {
    /// Returns the filter for a run whose nodes and clients have these names.
    ///
    /// # Errors
    ///
    /// Fails if `--node` names none of them.
    pub fn resolve(&self, names: &HostNames) -> Result<RunFilter, CliError> {
        let parse = |name: &str| {
            let known: Vec<String> = names.hosts().map(|host| names.name(host)).collect();
            names.parse(name).ok_or_else(|| unknown("node or client", name, &known))
        };
        Ok(RunFilter {
            from_seconds: self.from_time,
            to_seconds: self.to_time,
            node: self.node.as_deref().map(parse).transpose()?,
            partition: self.topic_partition.clone(),
            group: self.group.clone(),
        })
    }
}

/// Checks the filter's partition and group, which are known only after the run.
///
/// # Errors
///
/// Fails if no entry of the recording concerns one of them.
pub fn check_names(filter: &RunFilter, entries: &[RecordingEntry]) -> Result<(), CliError> {
    let group_of = |entry: &RecordingEntry| match &entry.what {
        RecordedEvent::Observed { group, .. } => group.clone(),
        _ => None,
    };
    let partitions = used_partitions(entries);
    let groups = SortedSet::from_iter(entries.iter().filter_map(group_of));
    for (kind, name, known) in [("partition", &filter.partition, partitions), ("group", &filter.group, groups)] {
        if let Some(name) = name.as_ref().filter(|name| !known.contains(*name)) {
            let mut known: Vec<String> = known.into_iter().collect();
            known.sort_by_key(|name| name.starts_with("__"));
            return Err(unknown(kind, name, &known));
        }
    }
    Ok(())
}

fn unknown(kind: &str, name: &str, known: &[String]) -> CliError {
    let others = match known.len() {
        0 => "it has none at all".to_owned(),
        1..=NAMES_LISTED_MAX => format!("it has {}", known.join(", ")),
        count => format!("it has {} and {} more", known[..NAMES_LISTED_MAX].join(", "), count - NAMES_LISTED_MAX),
    };
    CliError::usage(format!("the run has no {kind} '{name}': {others}"))
}

/// Parses a time in the timeline into seconds. A time before the start of the timeline is negative.
pub fn seconds(text: &str) -> Result<f64, String> {
    let number = text.trim_end_matches('s').parse::<f64>().ok().filter(|seconds| seconds.is_finite());
    let span = || TimeSpan::parse(text).ok().map(|span| span.0.as_secs_f64());
    number.or_else(span).ok_or_else(|| "write a time in the timeline, such as 12.3s".into())
}
