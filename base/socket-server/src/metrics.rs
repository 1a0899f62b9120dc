//! The metrics of a broker's or a controller's listeners: connections, requests, latency, errors and memory budgets.
//!
//! Counting a request or a response takes no lock and allocates nothing.

use crate::exposition::MetricWriter;
use collections::SortedMap;
use prometheus_client::metrics::gauge::Gauge;
use protocol::{
    api::{API_TABLE, Api},
    error_code::ErrorCode,
};
use runtime::{
    histogram::LatencyHistogram,
    sync::{Lock, LockRank},
};
use std::{
    fmt,
    sync::{
        OnceLock,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// The number of slots for Kafka's API keys, all of which are below this value.
const KAFKA_KEYS: usize = 128;
/// The first of gregor's internal API keys.
const INTERNAL_KEYS_FROM: usize = 20_000;
const INTERNAL_KEYS: usize = 16;

/// The counters of all listeners of one broker or one controller.
pub struct ServerMetrics {
    /// Indexed by [`slot`].
    apis: Vec<ApiMetrics>,
    opened: AtomicU64,
    closed: Lock<SortedMap<&'static str, u64>>,
    budgets: Lock<SortedMap<&'static str, BudgetGauges>>,
}

#[derive(Default)]
struct ApiMetrics {
    requests: AtomicU64,
    latency: LatencyHistogram,
    /// One counter for each of [`ErrorCode::ALL`], allocated at the first error.
    errors: OnceLock<Vec<AtomicU64>>,
}

/// The gauges of one memory budget. Clones share their values.
#[derive(Clone, Debug, Default)]
pub struct BudgetGauges {
    /// The bytes that requests and responses hold.
    pub used: Gauge<i64, AtomicI64>,
    /// The size of the budget in bytes.
    pub limit: Gauge<i64, AtomicI64>,
}

impl Default for ServerMetrics {
    fn default() -> Self {
        Self {
            apis: (0..KAFKA_KEYS + INTERNAL_KEYS).map(|_| ApiMetrics::default()).collect(),
            opened: AtomicU64::default(),
            closed: Lock::new(LockRank::Innermost, SortedMap::new()),
            budgets: Lock::new(LockRank::Innermost, SortedMap::new()),
        }
    }
}

impl fmt::Debug for ServerMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerMetrics").finish_non_exhaustive()
    }
}

impl ServerMetrics {
    /// Counts an accepted connection.
    pub fn connection_opened(&self) {
        self.opened.fetch_add(1, Relaxed);
    }

    /// Counts the end of a connection that [`Self::connection_opened`] has counted. `reason` becomes a label.
    pub fn connection_closed(&self, reason: &'static str) {
        *self.closed.lock().entry(reason).or_default() += 1;
    }

    /// Counts one request, before it is handled.
    pub fn request(&self, api: &'static Api) {
        self.apis[slot(api)].requests.fetch_add(1, Relaxed);
    }

    /// Records the time from the start of a request to its response.
    pub fn response(&self, api: &'static Api, elapsed: Duration) {
        self.apis[slot(api)].latency.record(elapsed);
    }

    /// Counts one error code of a response. As in Kafka, a response counts once for each of its partitions or other
    /// items that failed.
    pub(crate) fn error(&self, api: &'static Api, error: ErrorCode) {
        let counters = || ErrorCode::ALL.iter().map(|_| AtomicU64::default()).collect();
        let at = ErrorCode::ALL.binary_search(&error).expect("the list has every error code, in order");
        self.apis[slot(api)].errors.get_or_init(counters)[at].fetch_add(1, Relaxed);
    }

    /// Returns the gauges of the memory budget with this name, which becomes a label.
    pub fn budget(&self, name: &'static str) -> BudgetGauges {
        self.budgets.lock().entry(name).or_default().clone()
    }

    /// Writes the metrics of a node's servers, each with its name in the label `server`. An API has series from its
    /// first request on.
    ///
    /// # Errors
    /// Fails only if the encoder does.
    pub fn write(out: &mut MetricWriter<'_>, servers: &[(&str, &Self)]) -> fmt::Result {
        write_requests(out, servers)?;
        write_connections(out, servers)?;
        let mut budgets = Vec::new();
        for &(server, metrics) in servers {
            let labels = |name| [("server", server), ("budget", name)];
            budgets.extend(metrics.budgets.lock().iter().map(|(name, gauges)| (labels(*name), gauges.clone())));
        }
        out.gauges(
            "gregor_request_memory_used_bytes",
            "Bytes of a memory budget that requests and responses hold",
            budgets.iter().map(|(labels, gauges)| (*labels, gauges.used.get())),
        )?;
        out.gauges(
            "gregor_request_memory_limit_bytes",
            "Size of a memory budget for requests and responses",
            budgets.iter().map(|(labels, gauges)| (*labels, gauges.limit.get())),
        )
    }
}

fn write_requests(out: &mut MetricWriter<'_>, servers: &[(&str, &ServerMetrics)]) -> fmt::Result {
    let mut apis = Vec::new();
    let mut errors = Vec::new();
    for &(server, metrics) in servers {
        for api in API_TABLE {
            let labels = [("server", server), ("request", api.name)];
            let metrics = &metrics.apis[slot(api)];
            if metrics.requests.load(Relaxed) > 0 {
                apis.push((labels, metrics));
            }
            let counts = ErrorCode::ALL.iter().zip(metrics.errors.get().into_iter().flatten());
            let counts = counts.map(|(error, count)| ((labels, [("error", error.name())]), count.load(Relaxed)));
            errors.extend(counts.filter(|(_, count)| *count > 0));
        }
    }
    out.counters(
        "kafka_network_requestmetrics_requests_total",
        "Requests, by API",
        apis.iter().map(|(labels, api)| (*labels, api.requests.load(Relaxed))),
    )?;
    out.counters("kafka_network_requestmetrics_errors_total", "Error codes in responses, by API", errors)?;
    out.histograms(
        "gregor_request_duration_seconds",
        "Time from the start of a request to its response, including any wait that the request asks for, by API",
        apis.iter().map(|(labels, api)| (*labels, &api.latency)),
    )
}

fn write_connections(out: &mut MetricWriter<'_>, servers: &[(&str, &ServerMetrics)]) -> fmt::Result {
    let mut open = Vec::new();
    let mut opened = Vec::new();
    let mut closed = Vec::new();
    for &(server, metrics) in servers {
        let labels = [("server", server)];
        let reasons = metrics.closed.lock().clone();
        let count = metrics.opened.load(Relaxed);
        open.push((labels, count.saturating_sub(reasons.values().sum())));
        opened.push((labels, count));
        closed.extend(reasons.into_iter().map(|(reason, count)| ((labels, [("reason", reason)]), count)));
    }
    out.gauges("kafka_server_socket_server_metrics_connection_count", "Open connections", open)?;
    out.counters("kafka_server_socket_server_metrics_connection_creation_total", "Connections accepted", opened)?;
    out.counters("kafka_server_socket_server_metrics_connection_close_total", "Connections closed, by reason", closed)
}

fn slot(api: &Api) -> usize {
    let key = usize::from(api.key.0.unsigned_abs());
    key.checked_sub(INTERNAL_KEYS_FROM).map_or(key, |internal| KAFKA_KEYS + internal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exposition::encode;
    use protocol::api::{PRODUCE, find};

    fn scrape(metrics: ServerMetrics) -> String {
        encode(move |out| ServerMetrics::write(out, &[("broker", &metrics)]))
    }

    #[test]
    fn metrics_count_requests_separately_for_each_api() {
        let metrics = ServerMetrics::default();
        API_TABLE.iter().for_each(|api| metrics.request(api));
        let text = scrape(metrics);
        for Api { name, .. } in API_TABLE {
            assert!(text.contains(&format!("_requests_total{{server=\"broker\",request=\"{name}\"}} 1\n")), "{name}");
        }
    }

    #[test]
    fn metrics_report_latency_errors_connections_and_budgets() {
        let metrics = ServerMetrics::default();
        let produce = find(PRODUCE).unwrap();
        metrics.request(produce);
        metrics.response(produce, Duration::from_millis(3));
        (0..2).for_each(|_| metrics.error(produce, ErrorCode::UnknownServerError));
        (0..3).for_each(|_| metrics.connection_opened());
        metrics.connection_closed("idle");
        metrics.budget("clients").used.set(7);
        let text = scrape(metrics);
        for line in [
            r#"_duration_seconds_bucket{server="broker",request="Produce",le="0.0025"} 0"#,
            r#"_duration_seconds_bucket{server="broker",request="Produce",le="0.005"} 1"#,
            r#"_duration_seconds_sum{server="broker",request="Produce"} 0.003"#,
            r#"_errors_total{server="broker",request="Produce",error="UNKNOWN_SERVER_ERROR"} 2"#,
            r#"_connection_count{server="broker"} 2"#,
            r#"_connection_close_total{server="broker",reason="idle"} 1"#,
            r#"_memory_used_bytes{server="broker",budget="clients"} 7"#,
        ] {
            assert!(text.contains(&format!("{line}\n")), "{line} is missing from {text}");
        }
        assert!(!text.contains("NONE") && !text.contains("Fetch"), "{text}");
    }
}
