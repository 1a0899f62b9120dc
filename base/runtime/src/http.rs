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
    rt::ReadBufCursor,
    server::conn::http1,
    service::service_fn,
};
use std::{
    collections::VecDeque,
    convert::Infallible,
    error::Error,
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};
use tower_service::Service;

/// A further connection closes the oldest one, so that idle connections cannot lock out a liveness probe.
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

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Serves each connection in its own task until `stop` is requested, which also closes all connections.
///
/// A response's [`bytes::Bytes`] are dropped only when they have been sent, so their owner can hold a permit.
pub async fn serve<S, B>(listener: Listener, service: S, stop: Shutdown)
where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible, Future: Send> + Clone + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let options = options();
    let mut connections: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let accepted = crate::select! {
            () = stop.requested() => break,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, _)) = accepted else {
            time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= CONNECTIONS_MAX
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        let service = service.clone();
        let respond = service_fn(move |request| -> BoxFuture<Result<Response<B>, Infallible>> {
            let mut service = service.clone();
            Box::pin(async move {
                poll_fn(|context| service.poll_ready(context)).await?;
                service.call(request).await
            })
        });
        // An error is the peer's fault, and has closed the connection.
        let connection: BoxFuture<_> = Box::pin(options.serve_connection(Socket::new(stream), respond));
        connections.push_back(task::spawn("http-connection", async { drop(connection.await) }));
    }
    for connection in &connections {
        connection.abort();
    }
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
