//! Chooses the port on which each instance of a service can listen, and sends HTTP requests to it.

use super::{LOOPBACK, Sockets};
use crate::{
    gateway::HostEvent,
    http::{HttpOutcome, HttpRequest},
    made_ids::LearnedIds,
};
use runtime::task;
use scenario::ServiceWorkload;
use std::{
    io::Read,
    net::{Ipv4Addr, TcpListener, TcpStream, ToSocketAddrs, UdpSocket},
    ops::Range,
    sync::Arc,
    time::Duration,
};
use supervisor::PortHolder;
use ureq::{Agent, http::Request};

/// Below the ephemeral ports of Linux and macOS, or any socket could take the port while the service is down.
const FREE_PORTS: Range<u16> = 20_000..29_000;
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
const BODY_BYTES_MAX: u64 = 1 << 20;
const DETAIL_CHARS_MAX: usize = 1_000;

/// The HTTP addresses of a service. One that takes no input there may still listen, for health checks or metrics.
#[derive(Default)]
pub struct HttpInput {
    host: String,
    /// The port of each instance, from the first.
    pub ports: Vec<u16>,
    /// The service must be able to bind its TCP port, so the UDP port of that number keeps other runs from choosing it.
    reservations: Vec<UdpSocket>,
}

impl HttpInput {
    /// Chooses the ports. The error says what to do instead.
    pub fn new(service: &ServiceWorkload) -> Result<Self, String> {
        let url = service.http_input();
        let mut input = Self { host: url.map_or(LOOPBACK, |url| url.host).to_owned(), ..Self::default() };
        if let Some(port) = url.and_then(|url| url.port) {
            input.ports.push(port);
            if is_listening(&format!("{}:{port}", input.host)) {
                let unknown = format!("port {port} is in use: stop the program that listens on it");
                return Err(PortHolder::find(port).map_or(unknown, |holder| holder.describe(port)));
            }
            return Ok(input);
        }

        // Runs start at different ports, because a server may be unable to bind one that was in use a moment ago.
        let skipped = std::process::id() as usize % FREE_PORTS.len();
        let mut free = FREE_PORTS.skip(skipped).chain(FREE_PORTS).filter_map(reserve);
        for _ in 0..service.clients {
            let (port, reservation) = free.next().ok_or("no port is free for it: lower --jobs")?;
            input.ports.push(port);
            input.reservations.push(reservation);
        }
        Ok(input)
    }

    /// Returns `None` if no port could be chosen, which ends the run.
    fn address(&self, instance: usize) -> Option<String> {
        Some(format!("{}:{}", self.host, self.ports.get(instance - 1)?))
    }

    pub fn probe(&self, sockets: &Arc<Sockets>, instance: usize, incarnation: u32) {
        let Some(address) = self.address(instance) else { return };
        report_from_thread(sockets, move || {
            is_listening(&address).then_some(HostEvent::Listening { instance, incarnation })
        });
    }

    pub fn request(&self, sockets: &Arc<Sockets>, instance: usize, request: HttpRequest) {
        let Some(address) = self.address(instance) else { return };
        let learner = sockets.clone();
        report_from_thread(sockets, move || {
            Some(send(&learner, &address, &request).map_or_else(HostEvent::Failed, HostEvent::Requested))
        });
    }
}

fn report_from_thread(sockets: &Arc<Sockets>, work: impl FnOnce() -> Option<HostEvent> + Send + 'static) {
    let reporter = sockets.clone();
    let started = task::spawn_detached_thread("http-input", move || {
        if let Some(event) = work() {
            reporter.report(event);
        }
    });
    if let Err(error) = started {
        sockets.report(HostEvent::Failed(format!("its input cannot be sent: {error}")));
    }
}

fn reserve(port: u16) -> Option<(u16, UdpSocket)> {
    let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
    Some((port, reservation))
}

fn is_listening(address: &str) -> bool {
    let mut resolved = address.to_socket_addrs().into_iter().flatten();
    resolved.any(|address| TcpStream::connect_timeout(&address, PROBE_TIMEOUT).is_ok())
}

/// Sends a request on a connection of its own, and waits for as long as that stays open. Reports the ids in a successful
/// response. The error says that the user's options give no valid request.
fn send(sockets: &Sockets, address: &str, request: &HttpRequest) -> Result<HttpOutcome, String> {
    let path = sockets.secrets.reveal(&request.path);
    let mut builder = Request::builder().method(request.method.as_str()).uri(format!("http://{address}{path}"));
    for (name, value) in &request.headers {
        builder = builder.header(name, sockets.secrets.reveal(value));
    }
    let invalid = |error| format!("its input is no valid request ({error}): check --input-url and --input-header");
    let agent = Agent::config_builder().proxy(None).max_redirects(0).http_status_as_error(false).build().new_agent();
    let result = match request.method.as_str() {
        "GET" | "DELETE" => agent.run(builder.body(()).map_err(invalid)?),
        _ => agent.run(builder.body(request.body.clone()).map_err(invalid)?),
    };
    let mut response = match result {
        Ok(response) => response,
        Err(error) => return Ok(HttpOutcome::NoResponse(error.to_string())),
    };

    // The status counts even if the body is cut off.
    let mut body = Vec::new();
    response.body_mut().as_reader().take(BODY_BYTES_MAX).read_to_end(&mut body).ok();
    let location = response.headers().get("location");
    let created = location.and_then(|location| location.to_str().ok()).unwrap_or_default();
    if response.status().is_success()
        && let Some(learned) = LearnedIds::of_response(request, &body, created)
    {
        sockets.learn(learned);
    }

    let location = location.filter(|_| response.status().is_redirection());
    let detail = String::from_utf8_lossy(location.map_or(&body, |location| location.as_bytes()));
    Ok(HttpOutcome::Response {
        status: response.status().as_u16(),
        detail: secrets::mask_program_log(&detail).chars().take(DETAIL_CHARS_MAX).collect(),
    })
}
