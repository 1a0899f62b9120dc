//! What the form of the Messages page asks for.

use super::PageStart;
use crate::{ConsoleOptions, parameters::Parameters, shell, snapshot::ClusterSnapshot};
use administration::{
    records::{FieldColumn, FieldFilter, RecordFilter, TextSearch},
    times,
};
use client::{IsolationLevel, Offset, PartitionIndex, PartitionName, WallMillis};

/// The numbers of records that a page can show.
pub(crate) const LIMITS: [usize; 3] = [50, 200, 1000];

/// Where a search starts, and in which direction it goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanStart {
    /// Backwards from the end.
    Newest,
    Oldest,
    /// In each partition. A negative offset counts from the end.
    Offset(Offset),
    Time(WallMillis),
    /// Forwards from the end, for ever.
    Live,
}

/// The partitions that a search covers.
#[derive(Clone, Debug)]
pub(crate) struct SearchScope {
    /// Empty for all topics but the internal ones.
    topic: String,
    index: Option<PartitionIndex>,
}

impl SearchScope {
    pub(super) fn partitions(&self, cluster: &ClusterSnapshot) -> Vec<PartitionName> {
        cluster
            .partitions()
            .filter(
                |(name, status, _)| if self.topic.is_empty() { !status.is_internal } else { ***name == *self.topic },
            )
            .map(|(name, _, it)| PartitionName { topic: name.clone(), partition: it.description.partition })
            .filter(|tp| self.index.is_none_or(|index| index == tp.partition))
            .collect()
    }
}

/// A valid search.
pub(crate) struct SearchQuery {
    pub(crate) scope: SearchScope,
    /// The partitions of the scope, ordered by topic and index.
    pub(crate) partitions: Vec<PartitionName>,
    pub(crate) start: ScanStart,
    /// What the previous pages have listed.
    pub(crate) page: PageStart,
    /// The number of records on those pages.
    pub(crate) listed: usize,
    pub(crate) filter: Option<RecordFilter>,
    /// What the list shows in the place of the value.
    pub(crate) columns: Vec<FieldColumn>,
    /// Whether records with a schema stay as they are stored.
    pub(crate) is_raw: bool,
    /// Whether the records of aborted and open transactions are included.
    pub(crate) isolation: IsolationLevel,
    /// The number of records to show.
    pub(crate) limit: usize,
}

impl SearchQuery {
    /// Reads the form.
    pub(crate) fn parse(given: &Parameters, cluster: &ClusterSnapshot) -> Result<Self, String> {
        if !cluster.is_reachable() {
            return Err("no record can be read until a broker responds".to_owned());
        }
        let topic = given.text("topic").trim();
        let index = given.number::<i32>("partition")?.map(PartitionIndex);
        let count = if topic.is_empty() { 0 } else { cluster.topic(topic)?.partitions.len() };
        let scope = SearchScope { topic: topic.to_owned(), index };
        let partitions = scope.partitions(cluster);
        if let Some(index) = index.filter(|_| count > 0 && partitions.is_empty()) {
            return Err(format!("the topic {topic} has no partition {index}: write a number from 0 to {}", count - 1));
        }
        let start = match given.text("from") {
            "" | "newest" => ScanStart::Newest,
            "oldest" => ScanStart::Oldest,
            "live" => ScanStart::Live,
            "offset" => ScanStart::Offset(Offset(given.number("offset")?.ok_or("write the offset to start at")?)),
            "time" => ScanStart::Time(times::parse(given.text("time"))?),
            other => return Err(format!("invalid start '{other}': write newest, oldest, offset, time or live")),
        };
        let page = PageStart::parse(given.text("after"))?;
        let listed = given.number::<u32>("listed")?.unwrap_or(0) as usize;
        let filter = parse_filter(given)?;
        let columns = FieldColumn::parse_list(given.text("columns"))?;
        let limit = given.number("limit")?.unwrap_or(LIMITS[0]).clamp(1, LIMITS[LIMITS.len() - 1]);
        let isolation =
            if given.has("uncommitted") { IsolationLevel::ReadUncommitted } else { IsolationLevel::ReadCommitted };
        Ok(Self { scope, partitions, start, page, listed, filter, columns, is_raw: given.has("raw"), isolation, limit })
    }

    /// Returns the command that prints the same records, from oldest to newest. It reads only one topic.
    pub(crate) fn command(&self, given: &Parameters, console: &ConsoleOptions) -> Option<String> {
        let is_tail = self.start == ScanStart::Newest && self.filter.is_none() && self.page.is_first();
        let mut options: Vec<String> = given
            .has("partition")
            .then(|| format!("--partition={}", given.text("partition").trim()))
            .into_iter()
            .collect();
        options.extend(match self.start {
            ScanStart::Newest if is_tail => Some(format!("--from-offset=-{}", self.limit)),
            ScanStart::Newest | ScanStart::Oldest => Some("--from-beginning".to_owned()),
            ScanStart::Offset(offset) => Some(format!("--from-offset={offset}")),
            ScanStart::Time(_) => Some(format!("--from-time={}", given.text("time").trim())),
            ScanStart::Live => None,
        });
        if self.start != ScanStart::Live {
            options.push("--exit".to_owned());
        }
        if self.isolation == IsolationLevel::ReadUncommitted {
            options.push("--isolation=read_uncommitted".to_owned());
        }
        if given.has("text") {
            options.extend(["--grep".to_owned(), given.text("text").to_owned()]);
            options.extend(["regex", "ignore-case"].into_iter().filter(|it| given.has(it)).map(|it| format!("--{it}")));
        }
        if let Some(code) = condition(given) {
            options.extend(["--filter".to_owned(), code.to_owned()]);
        }
        options.extend(if self.is_raw { Some("--raw".to_owned()) } else { console.registry_argument() });
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        let is_per_partition = is_tail && self.partitions.len() > 1;
        let remark = if is_per_partition { format!(" # {} of each partition", self.limit) } else { String::new() };
        let topic = Some(&self.scope.topic).filter(|topic| !topic.is_empty())?;
        Some(shell::command("consume", topic, &options, &console.command_arguments) + &remark)
    }
}

/// Returns the filter on fields, unless it is blank.
fn condition(given: &Parameters) -> Option<&str> {
    Some(given.text("filter").trim()).filter(|code| !code.is_empty())
}

fn parse_filter(given: &Parameters) -> Result<Option<RecordFilter>, String> {
    let search = || TextSearch::new(given.text("text"), given.has("regex"), given.has("ignore-case"));
    let text = given.has("text").then(search).transpose()?;
    let fields = condition(given).map(FieldFilter::parse).transpose()?;
    Ok(RecordFilter::new(text, fields))
}
