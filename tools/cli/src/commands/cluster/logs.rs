//! `gregor cluster logs`: the logs of several nodes as one.

mod folding;

use super::nodes::SelectorArgs;
use crate::output::CliError;
use administration::records::TextSearch;
use protocol::ids::WallMillis;
use regex::Regex;
use runtime::time;
use std::{
    fs::File,
    io::{self, BufRead, BufReader, Seek, SeekFrom},
    path::Path,
    sync::LazyLock,
    time::Duration,
};
use supervisor::LocalCluster;

const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);
/// How far before the end of a log the search for each of its last lines may start. One can stand for many.
const LINE_BYTES_MAX: u64 = 64 << 10;
const LINES_DEFAULT: usize = 50;

/// The arguments of `gregor cluster logs`.
#[derive(clap::Args)]
#[command(
    after_help = "A node logs faults, fencings, elections and ISR changes. For more, start it with GREGOR_LOG=debug.\n\nExamples:\n  gregor \
         cluster logs\n  gregor cluster logs --from-time 5m --grep fenced\n  gregor cluster logs -f leader of orders-0"
)]
pub struct LogsArgs {
    #[command(flatten)]
    nodes: SelectorArgs,
    /// Number of lines to print, from the end (default: 50, or all with --from-time)
    #[arg(short = 'n', long, value_name = "COUNT")]
    lines: Option<usize>,
    /// Print only the lines from this time on: 2026-11-29T08:30 (UTC unless it ends in an offset such as +01:00), or an
    /// age such as 10m
    #[arg(long, value_name = "TIME", value_parser = administration::times::parse)]
    from_time: Option<WallMillis>,
    /// Print only the lines before this time
    #[arg(long, value_name = "TIME", value_parser = administration::times::parse, conflicts_with = "follow")]
    to_time: Option<WallMillis>,
    /// Print only the lines that have this text
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    grep: Option<String>,
    /// Read the text of --grep as a regular expression
    #[arg(long, requires = "grep")]
    regex: bool,
    /// Ignore the case of the text of --grep
    #[arg(long, short, requires = "grep")]
    ignore_case: bool,
    /// Print a line for each partition of an internal topic, instead of one for each event
    #[arg(long, short)]
    verbose: bool,
    /// Keep printing new lines, until interrupted
    #[arg(short, long)]
    follow: bool,
}

/// How far the log of one node has been read.
#[derive(Default)]
struct LogReader {
    id: i32,
    position: u64,
    /// The time of the latest line that had one. Lines without a time stay behind it.
    time: String,
}

/// A line of the merged log.
struct Line {
    /// In UTC, without the `Z`, so that the order of the texts is that of the times.
    time: String,
    node: i32,
    text: String,
}

/// Which lines to print.
struct LineFilter {
    from_time: Option<String>,
    to_time: Option<String>,
    text: Option<TextSearch>,
}

impl LineFilter {
    fn is_empty(&self) -> bool {
        self.from_time.is_none() && self.to_time.is_none() && self.text.is_none()
    }

    fn matches(&self, line: &Line) -> bool {
        self.from_time.as_ref().is_none_or(|from| line.time >= *from)
            && self.to_time.as_ref().is_none_or(|to| line.time < *to)
            && self.text.as_ref().is_none_or(|text| text.is_match(line.text.as_bytes()))
    }
}

impl LogsArgs {
    /// Prints the logs of the selected nodes.
    pub async fn run(self, cluster: &LocalCluster) -> Result<(), CliError> {
        let filter = self.filter().map_err(CliError::usage)?;
        let ids = self.nodes.resolve(cluster).await?;
        let mut readers: Vec<_> = ids.iter().map(|id| LogReader { id: *id, ..LogReader::default() }).collect();
        let width = ids.iter().map(|id| id.to_string().len()).max().unwrap_or(0);
        let mut last = self.lines.unwrap_or(if self.from_time.is_some() { usize::MAX } else { LINES_DEFAULT });
        loop {
            let mut lines = Vec::new();
            for reader in &mut readers {
                let path = cluster.log_file(reader.id);
                lines.extend(
                    reader
                        .read(&path, last, &filter)
                        .map_err(|it| CliError::new(format!("{}: {it}", path.display())))?,
                );
            }
            lines.sort_by(|one, other| one.time.cmp(&other.time));
            if !self.verbose {
                lines = folding::fold(lines);
            }
            for Line { node, text, .. } in &lines[lines.len().saturating_sub(last)..] {
                println!("node {node:<width$} | {text}");
            }
            if !self.follow {
                return Ok(());
            }
            last = usize::MAX;
            time::sleep(FOLLOW_INTERVAL).await;
        }
    }

    fn filter(&self) -> Result<LineFilter, String> {
        if self.from_time.zip(self.to_time).is_some_and(|(from, to)| to < from) {
            return Err("--to-time is before --from-time: swap them".into());
        }
        let as_logged = |at: WallMillis| time::format_wall(at.0).trim_end_matches('Z').to_owned();
        let search = |text| TextSearch::new(text, self.regex, self.ignore_case);
        let text = self.grep.as_deref().map(search).transpose()?;
        Ok(LineFilter { from_time: self.from_time.map(as_logged), to_time: self.to_time.map(as_logged), text })
    }
}

impl LogReader {
    /// Returns the complete lines that are new and match, but may skip some before the `last` ones.
    #[allow(clippy::disallowed_methods, reason = "the log of a real process")]
    fn read(&mut self, path: &Path, last: usize, filter: &LineFilter) -> io::Result<Vec<Line>> {
        static TIME: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"[0-9]{4}-[0-9-]{5}T[0-9:.]+").expect("the pattern is valid"));
        let mut file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            opened => BufReader::new(opened?),
        };
        let length = file.get_ref().metadata()?.len();
        // A shorter file has been emptied.
        let known = if self.position <= length { self.position } else { 0 };
        let wanted = if filter.is_empty() { (last as u64).saturating_mul(LINE_BYTES_MAX) } else { length };
        self.position = known.max(length.saturating_sub(wanted));
        file.seek(SeekFrom::Start(self.position))?;
        let mut lines = Vec::new();
        let mut bytes = Vec::new();
        let mut is_partial = self.position > known;
        while file.read_until(b'\n', &mut bytes)? > 0 && bytes.ends_with(b"\n") {
            self.position += bytes.len() as u64;
            let line = String::from_utf8_lossy(&std::mem::take(&mut bytes)).trim_end().to_owned();
            if let Some(time) = TIME.find(&line) {
                time.as_str().clone_into(&mut self.time);
            }
            let line = Line { time: self.time.clone(), node: self.id, text: line };
            if !std::mem::take(&mut is_partial) && filter.matches(&line) {
                lines.push(line);
            }
        }
        Ok(lines)
    }
}
