//! `gregor cluster logs`: the logs of several nodes as one.

use super::nodes::SelectorArgs;
use crate::output::CliError;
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
/// How far before the end of a log the search for each of its last lines may start.
const LINE_BYTES_MAX: u64 = 4_096;

/// The arguments of `gregor cluster logs`.
#[derive(clap::Args)]
#[command(
    after_help = "A node logs faults, fencings, elections and ISR changes. For more, start it with GREGOR_LOG=debug.\n\nExamples:\n  gregor \
         cluster logs\n  gregor cluster logs -f leader of orders-0"
)]
pub struct LogsArgs {
    #[command(flatten)]
    nodes: SelectorArgs,
    /// Number of lines to print, from the end
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 50)]
    lines: usize,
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

/// A line with its time and its node, in the order of the merged log.
type Line = (String, i32, String);

impl LogsArgs {
    /// Prints the logs of the selected nodes.
    pub async fn run(self, cluster: &LocalCluster) -> Result<(), CliError> {
        let ids = self.nodes.resolve(cluster).await?;
        let mut readers: Vec<_> = ids.iter().map(|id| LogReader { id: *id, ..LogReader::default() }).collect();
        let width = ids.iter().map(|id| id.to_string().len()).max().unwrap_or(0);
        let mut last = self.lines;
        loop {
            let mut lines = Vec::new();
            for reader in &mut readers {
                let path = cluster.log_file(reader.id);
                lines
                    .extend(reader.read(&path, last).map_err(|it| CliError::new(format!("{}: {it}", path.display())))?);
            }
            lines.sort_by(|one, other| one.0.cmp(&other.0));
            for (_, id, line) in &lines[lines.len().saturating_sub(last)..] {
                println!("node {id:<width$} | {line}");
            }
            if !self.follow {
                return Ok(());
            }
            last = usize::MAX;
            time::sleep(FOLLOW_INTERVAL).await;
        }
    }
}

impl LogReader {
    /// Returns the complete lines that are new, but may skip some before the `last` ones.
    #[allow(clippy::disallowed_methods, reason = "the log of a real process")]
    fn read(&mut self, path: &Path, last: usize) -> io::Result<Vec<Line>> {
        static TIME: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"[0-9]{4}-[0-9-]{5}T[0-9:.]+").expect("the pattern is valid"));
        let mut file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            opened => BufReader::new(opened?),
        };
        let length = file.get_ref().metadata()?.len();
        // A shorter file has been emptied.
        let known = if self.position <= length { self.position } else { 0 };
        self.position = known.max(length.saturating_sub((last as u64).saturating_mul(LINE_BYTES_MAX)));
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
            if !std::mem::take(&mut is_partial) {
                lines.push((self.time.clone(), self.id, line));
            }
        }
        Ok(lines)
    }
}
