//! Scrapes: collects the metrics of a node's broker, controller and process, within bounds on CPU time and memory.

use super::NodeHealth;
use crate::{processes, watchdog};
use broker::GroupLag;
use bytes::Bytes;
use collections::SortedMap;
use futures_util::future::join_all;
use protocol::internal::NodeCondition;
use runtime::{
    disk::{Disk, DiskSpace},
    sync::{AsyncMutex, OwnedSemaphorePermit, Semaphore},
    task,
    time::{self, Instant},
};
use rustix::process::{Resource, getpid, getrlimit};
use socket_server::{
    conditions,
    exposition::{self, MetricWriter, NO_LABELS},
    metrics::ServerMetrics,
    node_security::NodeSecurity,
};
use std::{
    fmt, io,
    sync::{Arc, OnceLock, Weak, atomic::Ordering},
    time::Duration,
};
use sysinfo::{Process, ProcessRefreshKind};

/// The most results of one path that are in memory: the last one, and earlier ones that are still being sent.
const SCRAPES_MAX: usize = 4;
/// After a collection, the next one waits this many times its duration. Scrapes thus use a quarter of a core at most.
const PAUSE_FACTOR: u32 = 3;
/// Limits that pause, which a stalled collection would otherwise prolong.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// Computed once, so that rounding cannot look like a restart.
static STARTED_AT_SECONDS: OnceLock<i64> = OnceLock::new();

/// Runs collections on a blocking thread, one at a time and in the order of their requests.
#[derive(Default)]
pub(super) struct Scraper(Arc<AsyncMutex<ScraperState>>);

#[derive(Default)]
struct ScraperState {
    /// The earliest start of the next collection.
    next_start: Option<Instant>,
    /// The results without, and with, all per-partition series.
    results: [Results; 2],
}

struct Results {
    in_memory: Arc<Semaphore>,
    /// When the last collection started, and its text.
    last: Option<(Instant, Bytes)>,
}

/// The text of one collection, which holds its permit until no response needs it.
struct Scrape {
    text: String,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Scrape {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Default for Results {
    fn default() -> Self {
        Self { in_memory: Arc::new(Semaphore::new(SCRAPES_MAX)), last: None }
    }
}

impl Scraper {
    /// Returns the text of the metrics that `collect` writes. Requests that wait together share one collection. While
    /// slow readers hold all permits, which the send timeout ends, a request gets the last result rather than none.
    ///
    /// # Errors
    /// The collection panicked, or the process is exiting.
    pub(super) async fn scrape(
        &self,
        all_partitions: bool,
        collect: impl Fn(&mut MetricWriter<'_>) -> fmt::Result + Send + Sync + 'static,
    ) -> io::Result<Bytes> {
        let arrived = time::now();
        let path = usize::from(all_partitions);
        let mut state = self.0.clone().lock_owned().await;
        let Results { in_memory, last } = &state.results[path];
        if let Some((started, text)) = last
            && (*started > arrived || in_memory.available_permits() == 0)
        {
            return Ok(text.clone());
        }
        let permit = in_memory.clone().acquire_owned().await.map_err(io::Error::other)?;
        time::sleep_until(state.next_start.unwrap_or(arrived)).await;
        // The thread owns the permit and the lock, because it continues if the connection is closed.
        task::blocking(move || {
            let started = time::now();
            let text = Bytes::from_owner(Scrape { text: exposition::encode(collect), _permit: permit });
            state.next_start = Some(time::now() + (started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX));
            state.results[path].last = Some((started, text.clone()));
            text
        })
        .await
    }
}

/// Returns the lag of the groups that the node coordinates, if it has a running broker.
pub(super) async fn group_lag(node: &NodeHealth) -> Option<Arc<GroupLag>> {
    // The shutdown waits for the upgraded reference, so that ends before the wait.
    let measurement = node.broker.as_ref()?.upgrade()?.group_lag();
    measurement.await
}

/// Returns the disks of the node by their directories. Its broker and its controller may share one.
fn disks(node: &NodeHealth) -> SortedMap<String, Disk> {
    let mut disks = Vec::new();
    if let Some(broker) = node.broker.as_ref().and_then(Weak::upgrade) {
        disks.extend(broker.partitions().describe_directories().into_iter().map(|directory| directory.disk));
    }
    if let Some(controller) = node.controller.as_ref().and_then(Weak::upgrade) {
        disks.push(controller.disk().clone());
    }
    disks.into_iter().map(|disk| (disk.root(), disk)).collect()
}

/// Returns the space of each directory whose disk responds. This is no part of the collection, which a hung disk would
/// then block.
pub(super) async fn disk_space(node: &NodeHealth) -> SortedMap<String, DiskSpace> {
    let queries: Vec<_> = disks(node).into_values().map(query_space).collect();
    join_all(queries).await.into_iter().flatten().collect()
}

async fn query_space(disk: Disk) -> Option<(String, DiskSpace)> {
    Some((disk.root(), conditions::disk_space(&disk).await?))
}

/// Returns the node's conditions. A broker's include those of the controller beside it.
pub(super) async fn conditions(node: &NodeHealth) -> Vec<NodeCondition> {
    let of_broker = node.broker.as_ref().and_then(Weak::upgrade).map(|broker| broker.conditions());
    if let Some(conditions) = of_broker {
        return Box::pin(conditions).await;
    }
    let controller = node.controller.as_ref().and_then(Weak::upgrade).map(|controller| controller.conditions());
    let Some(controller) = controller else { return Vec::new() };
    Box::pin(controller.list()).await
}

/// Writes the result of [`conditions`].
pub(super) fn write_conditions(out: &mut MetricWriter<'_>, conditions: &[NodeCondition]) -> fmt::Result {
    let mut counts: SortedMap<_, usize> = SortedMap::new();
    for condition in conditions {
        let labels = [("condition", condition.name.as_str()), ("severity", condition.severity.label())];
        *counts.entry(labels).or_default() += 1;
    }
    out.gauges("gregor_node_conditions", "What is wrong with the node, by kind; gregor doctor has the details", counts)
}

/// Writes the result of [`disk_space`].
pub(super) fn write_space(out: &mut MetricWriter<'_>, space: &SortedMap<String, DiskSpace>) -> fmt::Result {
    let labelled = || space.iter().map(|(directory, space)| ([("logDirectory", directory.as_str())], *space));
    out.gauges(
        "gregor_disk_free_bytes",
        "Bytes that the node can still write to the file system of a log directory",
        labelled().map(|(labels, space)| (labels, space.usable_bytes)),
    )?;
    out.gauges(
        "gregor_disk_size_bytes",
        "Capacity of the file system of a log directory",
        labelled().map(|(labels, space)| (labels, space.total_bytes)),
    )
}

/// Writes the other metrics. `all_partitions` includes the per-partition series regardless of their number.
pub(super) fn write(out: &mut MetricWriter<'_>, node: &NodeHealth, all_partitions: bool) -> fmt::Result {
    let broker = node.broker.as_ref().and_then(Weak::upgrade);
    let controller = node.controller.as_ref().and_then(Weak::upgrade);
    let mut servers = Vec::new();
    let mut image = None;
    let mut security = Vec::new();
    if let Some(broker) = &broker {
        broker.write_metrics(out, all_partitions)?;
        security.push(broker.security());
        servers.push(("broker", broker.server_metrics()));
        image = Some(broker.image());
    }
    if let Some(controller) = &controller {
        controller.write_metrics(out)?;
        security.push(controller.security());
        servers.push(("controller", controller.server_metrics()));
        image = Some(Arc::new(controller.image()));
    }
    ServerMetrics::write(out, &servers)?;
    write_listeners(out, &security)?;
    let features = image.iter().flat_map(|image| image.features.iter());
    out.gauges(
        "gregor_feature_level",
        "Finalized level of a feature, such as metadata.version",
        features.map(|(name, level)| ([("feature", name)], i64::from(level))),
    )?;
    let disks = disks(node);
    let syncs = disks.iter().filter_map(|(root, disk)| Some(([("logDirectory", root.as_str())], disk.sync_latency()?)));
    out.histograms("gregor_disk_fsync_duration_seconds", "Duration of the fsync calls in a log directory", syncs)?;
    write_delays(out)?;
    write_process(out)
}

/// Writes the counters of what has held up the whole node: pauses, disks and DNS.
fn write_delays(out: &mut MetricWriter<'_>) -> fmt::Result {
    let lost = watchdog::lost_time();
    out.seconds_counter("gregor_process_paused_seconds_total", "Time for which the process was paused", lost.paused)?;
    out.counters(
        "gregor_disk_unresponsive_seconds_total",
        "Time for which a call waited in a log directory and no sync completed, counted from two seconds on",
        lost.silent.iter().map(|(directory, silent)| ([("logDirectory", directory.as_str())], silent.as_secs())),
    )?;
    let lookups = client::connection::lookup_counts();
    let failed = lookups.failed.load(Ordering::Relaxed);
    out.counter("gregor_dns_failed_lookups_total", "DNS lookups that returned an error", failed)?;
    let slow = lookups.slow.load(Ordering::Relaxed);
    out.counter("gregor_dns_slow_lookups_total", "DNS lookups that took a second or more", slow)
}

fn write_listeners(out: &mut MetricWriter<'_>, roles: &[&NodeSecurity]) -> fmt::Result {
    let mut refusals: SortedMap<String, bool> = SortedMap::new();
    for (listener, failure) in roles.iter().flat_map(|role| role.reload_failures()) {
        *refusals.entry(listener.to_uppercase()).or_default() |= failure.is_some();
    }
    out.gauges(
        "gregor_tls_reload_failed",
        "1 while the node refuses a changed key store or trust store and keeps the previous ones, otherwise 0",
        refusals.into_iter().map(|(listener, has_failed)| ([("listener", listener)], i64::from(has_failed))),
    )?;
    let listeners: Vec<_> = roles.iter().flat_map(|role| role.listeners()).collect();
    let labelled = || listeners.iter().map(|listener| ([("listener", listener.name.to_string())], listener));
    out.counters(
        "kafka_server_socket_server_metrics_failed_authentication_total",
        "Failed TLS handshakes and SASL logins",
        labelled().map(|(labels, listener)| (labels, listener.failures.load(Ordering::Relaxed))),
    )?;
    out.gauges(
        "gregor_tls_certificate_expiry_timestamp_seconds",
        "When the listener's certificate chain expires, in seconds since the Unix epoch",
        labelled().filter_map(|(labels, listener)| Some((labels, listener.certificate_expiry()?))),
    )
}

/// Writes those metrics of the process that are available, under the names that Prometheus client libraries use.
fn write_process(out: &mut MetricWriter<'_>) -> fmt::Result {
    let read = |process: &Process| (process.memory(), process.accumulated_cpu_time(), process.open_files());
    let details = ProcessRefreshKind::nothing().with_memory().with_cpu();
    if let Some((resident_bytes, cpu_ms, files)) = processes::inspect(getpid(), details, read) {
        out.gauge("process_resident_memory_bytes", "Resident memory size in bytes", resident_bytes)?;
        let help = "Total user and system CPU time in seconds";
        out.seconds_counter("process_cpu_seconds_total", help, Duration::from_millis(cpu_ms))?;
        out.gauges("process_open_fds", "Number of open file descriptors", files.map(|count| (NO_LABELS, count)))?;
    }
    let heap = crate::allocator::live_heap_bytes().map(|bytes| (NO_LABELS, bytes));
    out.gauges("gregor_heap_bytes", "Memory that is allocated and not yet freed", heap)?;
    let running_ms = i64::try_from(time::now().as_millis()).unwrap_or(i64::MAX);
    let started_at = *STARTED_AT_SECONDS.get_or_init(|| (time::wall_now() - running_ms) / 1_000);
    out.gauge("process_start_time_seconds", "Start time of the process in seconds since the Unix epoch", started_at)?;
    let memory_limit = crate::cgroup::memory_limit().0.map(|bytes| (NO_LABELS, bytes));
    out.gauges("gregor_memory_limit_bytes", "The cgroup's memory limit when the node started", memory_limit)?;
    let limit = getrlimit(Resource::Nofile).current.map(|limit| (NO_LABELS, limit));
    out.gauges("process_max_fds", "Maximum number of open file descriptors", limit)?;
    out.counter(
        "gregor_log_lines_dropped_total",
        "Log lines that could not be written",
        crate::logging::dropped_lines(),
    )?;
    let flavour = if runtime::HAS_SIMULATION { "simulator" } else { "release" };
    let build = [("version", env!("CARGO_PKG_VERSION")), ("flavour", flavour)];
    out.gauges("gregor_build_info", "Build information in the labels; the value is always 1", [(build, 1)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrape_returns_last_result_while_too_many_are_unsent() {
        task::block_on_real(async {
            let scraper = Scraper::default();
            let mut unsent = Vec::new();
            let scrape = |level: usize| scraper.scrape(false, move |out| out.gauge("level", "A level", level));
            for level in 0..SCRAPES_MAX {
                unsent.push(scrape(level).await.unwrap());
            }
            assert_eq!(Some(&scrape(100).await.unwrap()), unsent.last());
            unsent.remove(0);
            assert!(scrape(100).await.unwrap().ends_with(b"level 100\n"));
        });
    }
}
