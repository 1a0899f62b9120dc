//! Scrapes: collects the metrics of a node's broker, controller and process, within bounds on CPU time and memory.

use super::NodeHealth;
use crate::processes;
use broker::GroupLag;
use bytes::Bytes;
use collections::SortedMap;
use runtime::{
    sync::{AsyncMutex, OwnedSemaphorePermit, Semaphore},
    task,
    time::{self, Instant},
};
use rustix::process::{Resource, getpid, getrlimit};
use socket_server::{
    exposition::{self, MetricWriter, NO_LABELS},
    metrics::ServerMetrics,
    node_security::NodeSecurity,
};
use std::{
    fmt, io,
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};
use sysinfo::{Process, ProcessRefreshKind};

/// The most results of one path that are in memory: the last one, and earlier ones that are still being sent.
const SCRAPES_MAX: usize = 4;
/// After a collection, the next one waits this many times its duration. Scrapes thus use a quarter of a core at most.
const PAUSE_FACTOR: u32 = 3;
/// Limits that pause, which a stalled collection would otherwise prolong.
const PAUSE_MAX: Duration = Duration::from_secs(3);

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

/// Writes the other metrics. `all_partitions` includes the per-partition series regardless of their number.
pub(super) fn write(out: &mut MetricWriter<'_>, node: &NodeHealth, all_partitions: bool) -> fmt::Result {
    let broker = node.broker.as_ref().and_then(Weak::upgrade);
    let controller = node.controller.as_ref().and_then(Weak::upgrade);
    let mut servers = Vec::new();
    let mut disks = Vec::new();
    let mut security = Vec::new();
    if let Some(broker) = &broker {
        broker.write_metrics(out, all_partitions)?;
        security.push(broker.security());
        servers.push(("broker", broker.server_metrics()));
        disks.extend(broker.partitions().describe_directories().into_iter().map(|it| it.disk));
    }
    if let Some(controller) = &controller {
        controller.write_metrics(out)?;
        security.push(controller.security());
        servers.push(("controller", controller.server_metrics()));
        disks.push(controller.disk().clone());
    }
    ServerMetrics::write(out, &servers)?;
    write_listeners(out, &security)?;
    // The broker and the controller of a node may share a disk.
    let syncs: SortedMap<_, _> =
        disks.iter().filter_map(|disk| Some(([("logDirectory", disk.root())], disk.sync_latency()?))).collect();
    out.histograms("gregor_disk_fsync_duration_seconds", "Duration of the fsync calls in a log directory", syncs)?;
    write_process(out)
}

fn write_listeners(out: &mut MetricWriter<'_>, roles: &[&NodeSecurity]) -> fmt::Result {
    let mut refusals: SortedMap<String, bool> = SortedMap::new();
    for (listener, has_failed) in roles.iter().flat_map(|role| role.reload_failures()) {
        *refusals.entry(listener.to_uppercase()).or_default() |= has_failed;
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
