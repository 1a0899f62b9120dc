//! The sockets of the webhook. The harness decides the response to each call.

use super::{LOOPBACK, REQUEST_OVERHEAD, Sockets, accept, fixed_port};
use crate::{
    gateway::HostEvent,
    http::{self, Received},
};
use bytes::{Buf, Bytes, BytesMut};
use runtime::{
    net::{Listener, Stream},
    sync::mpsc,
    task,
};
use scenario::Scenario;
use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
};

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// The ports of a webhook. There are none if the service has no webhook.
#[derive(Default)]
pub struct Webhook {
    /// The URL for each instance, from the first.
    pub urls: Vec<String>,
    /// Each with its instance, unless all share it.
    listeners: Vec<(Listener, Option<usize>)>,
}

impl Webhook {
    /// Opens the ports. The error says which cannot be opened.
    pub async fn listen(scenario: &Scenario) -> Result<Self, String> {
        let mut webhook = Self::default();
        let Some(service) = scenario.service().filter(|service| service.webhook) else { return Ok(webhook) };
        for instance in 1..=service.clients as usize {
            let bound = Listener::bind(&format!("{LOOPBACK}:0")).await;
            let listener = bound.map_err(|error| format!("cannot open a port for its webhook: {error}"))?;
            webhook.urls.push(format!("http://{}", listener.local_address()));
            webhook.listeners.push((listener, Some(instance)));
        }
        if let Some(port) = service.webhook_port {
            for listener in fixed_port::listen(port, scenario).await? {
                webhook.listeners.push((listener, None));
            }
        }
        Ok(webhook)
    }

    /// Starts to accept calls from the processes of the run that has this directory.
    pub fn serve(self, sockets: &Arc<Sockets>, directory: &Path) -> Vec<task::JoinHandle<()>> {
        let mut tasks = Vec::new();
        for (listener, instance) in self.listeners {
            let accepting = accept_all(sockets.clone(), listener, instance, directory.to_owned(), self.urls.len());
            tasks.push(task::spawn("webhook-acceptor", accepting));
        }
        tasks
    }
}

async fn accept_all(
    sockets: Arc<Sockets>,
    listener: Listener,
    owner: Option<usize>,
    directory: PathBuf,
    instances: usize,
) {
    let port = listener.local_address().port();
    loop {
        let (stream, peer) = accept(&listener).await;
        let directory = directory.clone();
        let instance = match owner {
            Some(instance) => Ok(instance),
            None => task::blocking(move || fixed_port::owner(&directory, instances, (peer.port(), port))).await,
        };
        if let Ok(instance) = instance {
            task::spawn("webhook-connection", serve_connection(sockets.clone(), stream, instance));
        }
    }
}

async fn serve_connection(sockets: Arc<Sockets>, stream: Stream, instance: usize) {
    let connection = sockets.last_id.fetch_add(1, Relaxed);
    let (queue, responses) = mpsc::unbounded_channel();
    sockets.connections.lock().insert(connection, queue);
    serve_calls(&sockets, stream, connection, instance, responses).await;
    sockets.connections.lock().remove(&connection);
}

/// Returns when the connection must close.
async fn serve_calls(
    sockets: &Sockets,
    mut stream: Stream,
    connection: u64,
    instance: usize,
    mut responses: mpsc::UnboundedReceiver<Bytes>,
) -> Option<()> {
    let mut buffer = BytesMut::new();
    loop {
        match http::parse_request(&buffer) {
            Ok(Received::Incomplete) => {}
            Ok(Received::ExpectsContinue) => stream.send(CONTINUE, &[]).await.ok()?,
            Ok(Received::Request { mut request, length, is_last }) => {
                buffer.advance(length);
                // A body may have grown by decompression.
                if !sockets.admit(REQUEST_OVERHEAD + request.body.len().saturating_sub(length)) {
                    return None;
                }
                request.remove_private_headers();
                for text in request.headers.iter_mut().map(|(_, value)| value).chain([&mut request.path]) {
                    *text = secrets::mask_program_data(text);
                }
                sockets.report(HostEvent::WebhookCall { connection, instance, request });
                stream.send(&responses.recv().await?, &[]).await.ok()?;
                if is_last {
                    return None;
                }
                continue;
            }
            Err(why) => {
                let message =
                    format!("its call of the webhook cannot be read ({why}): let it use HTTP/1.1 without TLS");
                sockets.report(HostEvent::Failed(message));
                return None;
            }
        }

        let count = stream.read(&mut buffer).await.ok()?;
        if count == 0 || !sockets.admit(count) {
            return None;
        }
    }
}
