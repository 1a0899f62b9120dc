//! An HTTP/1.1 server: serves a tower [`Service`], such as axum's `Router`, on this crate's sockets and tasks.
//!
//! It therefore has their time slices, and also runs in a simulation. It bounds the number of connections, the size of
//! a request's head, and the time for which a peer can make it wait. Bodies are streamed in both directions, and the
//! service bounds their size. The time that the service takes is not limited.
//!
//! [`serve`] is generic so that the crate with the service compiles hyper's state machine, rather than this one.

pub mod origin;

use crate::{
    net::{Listener, ReadHalf, Stream, WriteHalf},
    sync::Shutdown,
    task::{self, JoinHandle},
    time::{self, Instant},
};
use bytes::{Buf, BytesMut};
use hyper::{
    Request, Response,
    body::{Body, Incoming},
    header::{CONNECTION, HeaderValue},
    rt::ReadBufCursor,
    server::conn::http1,
    service::service_fn,
};
use std::{
    convert::Infallible,
    error::Error,
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};
use tower_service::Service;

/// A further connection closes the oldest one whose [`GracePeriods`] are over, so that idle connections cannot lock out a
/// liveness probe.
const CONNECTIONS_MAX: usize = 64;
/// A request with a larger head, or with more headers, gets the status 431.
const HEAD_BYTES_MAX: usize = 8 << 10;
const HEADERS_MAX: usize = 64;
/// How long the server waits for a request, or for the next bytes of one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the peer has to accept a response, or the part of a streamed response that is ready.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// The most bytes that are copied for one send.
const SEND_BYTES_MAX: usize = 64 << 10;
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// How often a waiting connection looks for a free place.
const PLACE_CHECK_INTERVAL: Duration = Duration::from_millis(10);

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// How long a connection keeps its place while another one waits for it. By default, no connection waits.
#[derive(Clone, Copy, Debug, Default)]
pub struct GracePeriods {
    /// The time from its start, and from each response.
    pub idle: Duration,
    /// The time from the head of a request, until the service responds.
    pub request: Duration,
}

/// The end of a connection's current grace period, which its task shares with the server.
#[derive(Clone, Default)]
struct GraceDeadline(Arc<AtomicU64>);

impl GraceDeadline {
    fn restart(&self, period: Duration) {
        let deadline = time::now() + period;
        self.0.store(deadline.as_nanos(), Ordering::Relaxed);
    }

    fn has_passed(&self) -> bool {
        self.0.load(Ordering::Relaxed) <= time::now().as_nanos()
    }
}

struct OpenConnection {
    task: JoinHandle<()>,
    deadline: GraceDeadline,
}

/// Serves each connection in its own task until `stop` is requested, which also closes all connections.
///
/// A response's [`bytes::Bytes`] are dropped only when they have been sent, so their owner can hold a permit.
pub async fn serve<S, B>(listener: Listener, service: S, stop: Shutdown)
where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible, Future: Send> + Clone + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    serve_with_grace(listener, service, GracePeriods::default(), stop).await;
}

/// Like [`serve`], but connections beyond the limit wait in the listener's backlog while the others are in use.
/// Meanwhile each response ends its connection, so that clients take turns.
pub async fn serve_with_grace<S, B>(listener: Listener, service: S, grace: GracePeriods, stop: Shutdown)
where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible, Future: Send> + Clone + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let options = options();
    let mut connections: Vec<OpenConnection> = Vec::new();
    let is_crowded = Arc::new(AtomicBool::new(false));
    loop {
        let accepted = crate::select! {
            () = stop.requested() => break,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, _)) = accepted else {
            time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };

        while !make_room(&mut connections) && !stop.is_requested() {
            is_crowded.store(true, Ordering::Relaxed);
            time::sleep(PLACE_CHECK_INTERVAL).await;
        }
        is_crowded.store(false, Ordering::Relaxed);

        let deadline = GraceDeadline::default();
        deadline.restart(grace.idle);
        let shared_deadline = deadline.clone();
        let is_crowded = is_crowded.clone();
        let service = service.clone();
        let respond = service_fn(move |request| -> BoxFuture<Result<Response<B>, Infallible>> {
            let deadline = shared_deadline.clone();
            let is_crowded = is_crowded.clone();
            let mut service = service.clone();
            Box::pin(async move {
                deadline.restart(grace.request);
                poll_fn(|context| service.poll_ready(context)).await?;
                let mut response: Response<B> = service.call(request).await?;
                deadline.restart(grace.idle);
                if is_crowded.load(Ordering::Relaxed) {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, Infallible>(response)
            })
        });
        // An error is the peer's fault, and has closed the connection.
        let connection: BoxFuture<_> = Box::pin(options.serve_connection(Socket::new(stream), respond));
        let task = task::spawn("http-connection", async { drop(connection.await) });
        connections.push(OpenConnection { task, deadline });
    }
    for connection in &connections {
        connection.task.abort();
    }
}

/// Returns whether there is a place for another connection, and closes one for that if it must and may.
fn make_room(connections: &mut Vec<OpenConnection>) -> bool {
    connections.retain(|connection| !connection.task.is_finished());
    if connections.len() >= CONNECTIONS_MAX
        && let Some(oldest) = connections.iter().position(|connection| connection.deadline.has_passed())
    {
        connections.remove(oldest).task.abort();
    }
    connections.len() < CONNECTIONS_MAX
}

fn options() -> http1::Builder {
    let mut options = http1::Builder::new();
    options.max_header_size(HEAD_BYTES_MAX).max_buf_size(HEAD_BYTES_MAX).max_headers(HEADERS_MAX);
    // With half-closes allowed, hyper reads only when it expects bytes. The idle timeout then needs no timer of
    // hyper's, and does not end a slow or streamed response.
    options.half_close(true).header_read_timeout(None);
    // Queues the buffers of a body instead of copying them.
    options.writev(true);
    options.title_case_headers(true).auto_date_header(false);
    options
}

/// A [`Stream`] with timeouts, behind hyper's poll-based traits. A half is absent while an operation owns it, and after
/// that operation has failed.
struct Socket {
    read: Option<ReadHalf>,
    reading: Option<BoxFuture<io::Result<(ReadHalf, BytesMut)>>>,
    received: BytesMut,
    write: Option<WriteHalf>,
    sending: Option<BoxFuture<io::Result<WriteHalf>>>,
    /// The deadline of all sends until the next flush completes.
    send_deadline: Option<Instant>,
}

impl Socket {
    fn new(stream: Stream) -> Self {
        let (read, write) = stream.into_split();
        let read = Some(read);
        let write = Some(write);
        Self { read, reading: None, received: BytesMut::new(), write, sending: None, send_deadline: None }
    }

    /// Completes the send in progress, if there is one.
    fn poll_sent(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(sending) = &mut self.sending {
            let sent = ready!(sending.as_mut().poll(context));
            self.sending = None;
            self.write = Some(sent?);
        }
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Read for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if self.received.is_empty() {
            if let Some(mut read) = self.read.take() {
                self.reading = Some(Box::pin(async move {
                    let mut received = BytesMut::new();
                    time::timeout(IDLE_TIMEOUT, read.read(&mut received)).await??;
                    Ok((read, received))
                }));
            }
            let outcome = ready!(self.reading.as_mut().ok_or(io::ErrorKind::NotConnected)?.as_mut().poll(context));
            self.reading = None;
            let (read, received) = outcome?;
            self.read = Some(read);
            self.received = received;
        }
        let count = self.received.len().min(buffer.remaining());
        buffer.put_slice(&self.received[..count]);
        self.received.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Write for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_sent(context))?;
        let mut write = self.write.take().ok_or(io::ErrorKind::NotConnected)?;
        let mut bytes = Vec::new();
        for slice in slices {
            bytes.extend_from_slice(&slice[..slice.len().min(SEND_BYTES_MAX - bytes.len())]);
        }
        let count = bytes.len();
        let deadline = *self.send_deadline.get_or_insert_with(|| time::now() + SEND_TIMEOUT);
        self.sending = Some(Box::pin(async move {
            time::timeout_at(deadline, write.send(&bytes, &[])).await??;
            Ok(write)
        }));
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_sent(context))?;
        self.send_deadline = None;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_sent(context))?;
        // Dropping the write half sends a FIN.
        self.write = None;
        Poll::Ready(Ok(()))
    }
}
