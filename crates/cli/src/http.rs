//! The HTTP endpoint for metrics and health checks: `/metrics`, `/livez` and `/readyz`. It is read-only and
//! unauthenticated, and listens on localhost only unless `gregor.http.listener` is changed.
//!
//! It is independent of Kafka request handling. Each connection has one task, and the number of connections is bounded.

mod exposition;
mod process;

use crate::output::CliError;
use broker::{
    Broker,
    report::{Sample, SampleKind},
};
use bytes::BytesMut;
use controller::Controller;
use metadata::config::Properties;
use runtime::{
    net::{Listener, Stream},
    sync::Shutdown,
    task::{self, JoinHandle},
    time,
};
use std::{
    collections::VecDeque,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

/// The key for the listen address, as `host:port`. An empty value disables the endpoint.
const LISTENER_KEY: &str = "gregor.http.listener";
const CONNECTIONS_MAX: usize = 64;
const REQUEST_BYTES_MAX: usize = 8 << 10;
const HEADERS_MAX: usize = 64;
/// The idle timeout of a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
const TEXT: &str = "text/plain; charset=utf-8";

/// The components that the endpoint reports on. The references are weak, so that a request cannot delay shutdown.
#[derive(Default)]
pub struct NodeHealth {
    /// The node's broker, if it has that role.
    pub broker: Option<Weak<Broker>>,
    /// The node's controller, if it has that role.
    pub controller: Option<Weak<Controller>>,
}

/// Binds the HTTP listener. Returns `None` if it is disabled, or if the default address is unavailable.
///
/// # Errors
/// Fails if an explicitly configured address is in use or does not belong to this host.
pub async fn bind(properties: &Properties) -> Result<Option<Listener>, CliError> {
    let Some(address) = properties.text(LISTENER_KEY).map(str::trim).filter(|address| !address.is_empty()) else {
        return Ok(None);
    };
    match Listener::bind(address).await {
        Ok(listener) => Ok(Some(listener)),
        Err(error) if properties.get(LISTENER_KEY).is_some() => {
            Err(CliError::new(format!("cannot bind {LISTENER_KEY} to {address}: {error}")))
        }
        Err(error) => {
            tracing::warn!(address, %error, "HTTP listener failed to bind, metrics and health checks are disabled: set {LISTENER_KEY} to \
                 another address");
            Ok(None)
        }
    }
}

/// Serves requests until shutdown. `health` is empty while the node recovers its logs.
pub async fn serve(listener: Listener, health: Arc<OnceLock<NodeHealth>>, stop: Shutdown) {
    let mut connections: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let accepted = runtime::select! {
            () = stop.requested() => return,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, _)) = accepted else {
            time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let (health, stop) = (Arc::clone(&health), stop.clone());
        connections.retain(|connection| !connection.is_finished());
        // Evict the oldest connection, so that idle connections cannot lock out a liveness probe.
        if connections.len() >= CONNECTIONS_MAX
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        connections.push_back(task::spawn("http-connection", async move {
            runtime::select! {
                () = stop.requested() => {}
                () = serve_connection(stream, &health) => {}
            }
        }));
    }
}

/// Serves the requests of one connection until it closes, times out or sends an invalid request.
async fn serve_connection(mut stream: Stream, health: &OnceLock<NodeHealth>) {
    let mut received = BytesMut::new();
    loop {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        let (response, length, keep_alive) = match request.parse(&received) {
            Ok(httparse::Status::Complete(length)) => {
                let closes = |header: &httparse::Header<'_>| {
                    header.name.eq_ignore_ascii_case("connection") && header.value.eq_ignore_ascii_case(b"close")
                };
                let keep_alive = request.version == Some(1) && !request.headers.iter().any(closes);
                let path = request.path.unwrap_or_default();
                (
                    respond(request.method.unwrap_or_default(), path, health.get().unwrap_or(&NodeHealth::default())),
                    length,
                    keep_alive,
                )
            }
            Ok(httparse::Status::Partial) if received.len() < REQUEST_BYTES_MAX => {
                match time::timeout(IDLE_TIMEOUT, stream.read(&mut received)).await {
                    Ok(Ok(read)) if read > 0 => continue,
                    _ => return,
                }
            }
            Ok(httparse::Status::Partial) => (Response::new(431, TEXT, "request too large\n"), 0, false),
            Err(_) => (Response::new(400, TEXT, "malformed HTTP request\n"), 0, false),
        };
        let _request = received.split_to(length);
        let bytes = response.encode(keep_alive);
        if !matches!(time::timeout(SEND_TIMEOUT, stream.send(&bytes, &[])).await, Ok(Ok(()))) || !keep_alive {
            return;
        }
    }
}

/// An HTTP response.
struct Response {
    status: u16,
    content_type: &'static str,
    body: String,
    /// Whether the body is omitted, as for a HEAD request.
    headers_only: bool,
}

impl Response {
    fn new(status: u16, content_type: &'static str, body: impl Into<String>) -> Self {
        Self { status, content_type, body: body.into(), headers_only: false }
    }

    fn encode(&self, keep_alive: bool) -> Vec<u8> {
        let Self { status, content_type, body, .. } = self;
        let reason = match status {
            200 => "OK",
            400 => "Bad Request",
            404 => "Not Found",
            405 => "Method Not Allowed",
            431 => "Request Header Fields Too Large",
            _ => "Service Unavailable",
        };
        let connection = if keep_alive { "keep-alive" } else { "close" };
        let length = body.len();
        let head = format!(
            "HTTP/1.1 {status} {reason}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\nConnection: {connection}\r\n\r\n"
        );
        let body = if self.headers_only { "" } else { body.as_str() };
        [head.as_bytes(), body.as_bytes()].concat()
    }
}

fn respond(method: &str, path: &str, health: &NodeHealth) -> Response {
    let response = match path.split('?').next().unwrap_or_default() {
        "/metrics" => Response::new(200, exposition::CONTENT_TYPE, exposition::encode(&health.samples(false))),
        "/metrics/full" => Response::new(200, exposition::CONTENT_TYPE, exposition::encode(&health.samples(true))),
        "/livez" => Response::new(200, TEXT, "ok\n"),
        "/readyz" => match health.not_ready_reason() {
            None => Response::new(200, TEXT, "ok\n"),
            Some(reason) => Response::new(503, TEXT, format!("{reason}\n")),
        },
        "/" => Response::new(200, TEXT, "/metrics\n/metrics/full\n/livez\n/readyz\n"),
        other => Response::new(404, TEXT, format!("{other} not found: see / for the available paths\n")),
    };
    match method {
        "GET" => response,
        "HEAD" => Response { headers_only: true, ..response },
        _ => Response::new(405, TEXT, "only GET and HEAD are supported\n"),
    }
}

impl NodeHealth {
    /// Returns the reason why the node is not ready, or `None` if it is.
    fn not_ready_reason(&self) -> Option<&'static str> {
        if self.broker.is_none() && self.controller.is_none() {
            return Some("the node is recovering its logs");
        }
        let has_leader = |controller: Arc<Controller>| controller.leadership().leader.is_some();
        if self.controller.as_ref().is_some_and(|controller| !controller.upgrade().is_some_and(has_leader)) {
            return Some("the controller quorum has no leader");
        }
        if self
            .controller
            .as_ref()
            .and_then(|controller| controller.upgrade())
            .is_some_and(|controller| !controller.is_voting())
        {
            return Some("the controller has not caught up with the quorum yet");
        }
        let is_ready = |broker: Arc<Broker>| broker.is_ready();
        if self.broker.as_ref().is_some_and(|broker| !broker.upgrade().is_some_and(is_ready)) {
            return Some("the broker is not registered and unfenced yet");
        }
        None
    }

    fn samples(&self, all_partitions: bool) -> Vec<Sample> {
        let broker = self.broker.as_ref().and_then(Weak::upgrade);
        let mut samples = broker.map(|broker| broker.samples(all_partitions)).unwrap_or_default();
        if let Some(controller) = self.controller.as_ref().and_then(Weak::upgrade) {
            samples.extend(quorum_samples(&controller));
        }
        samples.extend(process::samples());
        let dropped = crate::logging::dropped_lines();
        samples.push(Sample::counter("gregor_log_lines_dropped_total", "Log lines that could not be written", dropped));
        let version = if cfg!(feature = "simulation") { "simulator" } else { "release" };
        let build = Sample::gauge("gregor_build_info", "Build information in the labels; the value is always 1", 1.0);
        samples.push(build.with("version", env!("CARGO_PKG_VERSION")).with("flavour", version));
        samples
    }
}

/// Returns the controller's quorum state, under the names of Kafka's KRaft metrics.
fn quorum_samples(controller: &Controller) -> Vec<Sample> {
    let leadership = controller.leadership();
    let end = controller.image().offset().0 as f64;
    let leader = leadership.leader.map_or(-1, |leader| leader.0);
    let state = if leadership.is_leader { "leader" } else { "follower" };
    let active = f64::from(u8::from(leadership.is_leader));
    vec![
        Sample::gauge(
            "kafka_controller_kafkacontroller_activecontrollercount",
            "1 if this node is the active controller, otherwise 0",
            active,
        ),
        Sample::counter(
            "kafka_controller_controllerstats_uncleanleaderelections_total",
            "Leaders that this controller elected although they may be missing committed records",
            controller.unclean_elections(),
        ),
        Sample::gauge(
            "kafka_server_raftmetrics_current_leader",
            "ID of the current quorum leader, or -1 if unknown",
            f64::from(leader),
        ),
        Sample::gauge(
            "kafka_server_raftmetrics_current_epoch",
            "Current epoch (Raft term) of the quorum",
            leadership.term as f64,
        ),
        Sample::gauge(
            "kafka_server_raftmetrics_current_state",
            "Role of this node in the quorum, in the state label",
            1.0,
        )
        .with("state", state),
        Sample::gauge("kafka_server_raftmetrics_high_watermark", "High watermark of the metadata log", end),
    ]
}

/// Returns the Prometheus name of a metric type.
fn kind_name(kind: SampleKind) -> &'static str {
    match kind {
        SampleKind::Counter => "counter",
        SampleKind::Gauge => "gauge",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECOVERING: NodeHealth = NodeHealth { broker: None, controller: None };

    #[test]
    fn http_returns_404_for_unknown_path_and_405_for_unsupported_method() {
        assert_eq!(respond("GET", "/livez", &RECOVERING).status, 200);
        assert_eq!(respond("GET", "/metrics?name[]=x", &RECOVERING).status, 200);
        assert_eq!(respond("GET", "/nothing", &RECOVERING).status, 404);
        assert_eq!(respond("POST", "/metrics", &RECOVERING).status, 405);
    }

    #[test]
    fn head_response_has_content_length_but_no_body() {
        let bytes = respond("HEAD", "/livez", &RECOVERING).encode(true);
        let text = String::from_utf8(bytes).expect("valid UTF-8");
        assert!(text.contains("Content-Length: 3\r\n") && text.ends_with("\r\n\r\n"), "{text}");
    }
}
