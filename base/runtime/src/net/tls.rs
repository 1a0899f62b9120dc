//! TLS over real sockets, based on rustls. File ranges pass through user space, because they must be encrypted.

use super::{
    BodySlice,
    real::{READ_BYTES, READ_BYTES_MAX, RealReadHalf, RealWriteHalf, SPARE_BUFFER},
};
use crate::disk::{DiskWork, FileSlice};
use bytes::{Buf, BytesMut};
use rustls::{
    ClientConfig, ServerConfig,
    pki_types::{CertificateDer, ServerName},
    server::Acceptor,
};
use std::{
    future::poll_fn,
    io::{self, IoSlice},
    net::SocketAddr,
    num::NonZero,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker, ready},
};
use tokio::{
    io::{AsyncBufRead, AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};

/// Both halves use one TLS session. They hold its lock only while they poll it.
struct Session {
    stream: Mutex<TlsStream<Socket>>,
    socket: Arc<TcpStream>,
}

/// The second field is an error that followed data, and that the next read returns.
pub(super) struct TlsReadHalf(Arc<Session>, Option<io::Error>);
pub(super) struct TlsWriteHalf(Arc<Session>);

/// The TCP connection below a TLS session.
struct Socket {
    read: RealReadHalf,
    write: RealWriteHalf,
    /// Bytes that rustls has not taken yet. It asks for 4 KiB at a time, which is too little for a system call.
    received: BytesMut,
    /// The wait for the task's next time slice. Records without data, such as key updates, cost work but never complete
    /// a read of the session, so the socket itself must yield.
    yielding: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

/// Completes the server side of a handshake, and returns the halves with the client's certificate, if it sent one.
pub(super) async fn accept(
    (read, write): (RealReadHalf, RealWriteHalf),
    config: Arc<ServerConfig>,
) -> io::Result<(TlsReadHalf, TlsWriteHalf, Option<CertificateDer<'static>>)> {
    let socket = read.0.clone();
    let hello = LazyConfigAcceptor::new(Acceptor::default(), Socket::new(read, write)).await?;
    // The key exchange and the signature cost as much as hundreds of requests, and any peer can cause them.
    crate::task::yield_to_cheap_work().await;
    let stream = hello.into_stream(config).await?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
    let (read, write) = split(stream.into(), socket);
    Ok((read, write, certificate))
}

pub(super) async fn connect(
    (read, write): (RealReadHalf, RealWriteHalf),
    config: Arc<ClientConfig>,
    host: &str,
) -> io::Result<(TlsReadHalf, TlsWriteHalf)> {
    let name =
        ServerName::try_from(host.to_owned()).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    let socket = read.0.clone();
    Ok(split(TlsConnector::from(config).connect(name, Socket::new(read, write)).await?.into(), socket))
}

fn split(stream: TlsStream<Socket>, socket: Arc<TcpStream>) -> (TlsReadHalf, TlsWriteHalf) {
    let session = Arc::new(Session { stream: Mutex::new(stream), socket });
    (TlsReadHalf(session.clone(), None), TlsWriteHalf(session))
}

impl TlsReadHalf {
    /// Appends the records that have arrived, so that an idle connection reserves no buffer.
    pub(super) async fn read(
        &mut self,
        buffer: &mut BytesMut,
        wanted: Option<NonZero<usize>>,
        is_low_priority: impl Fn() -> bool,
    ) -> io::Result<usize> {
        if let Some(error) = self.1.take() {
            return Err(error);
        }
        crate::task::yield_if_time_slice_expired().await;
        if is_low_priority() {
            crate::task::yield_to_cheap_work().await;
        }
        let bytes_max = wanted.map_or(READ_BYTES, |wanted| wanted.get().min(READ_BYTES_MAX));
        poll_fn(|context| {
            let mut stream = crate::lock(&self.0.stream);
            let mut count = 0;
            while count < bytes_max {
                let taken = match Pin::new(&mut *stream).poll_fill_buf(context) {
                    Poll::Ready(Ok([])) => break,
                    Poll::Ready(Ok(plain)) => {
                        if count == 0 && wanted.is_some() {
                            buffer.reserve(bytes_max.min(2 * READ_BYTES));
                        }
                        let taken = plain.len().min(bytes_max - count);
                        buffer.extend_from_slice(&plain[..taken]);
                        taken
                    }
                    // Many clients close without `close_notify`. Frames have lengths, so truncation is detected.
                    Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => break,
                    Poll::Ready(Err(error)) if count == 0 => return Poll::Ready(Err(error)),
                    Poll::Ready(Err(error)) => {
                        self.1 = Some(error);
                        break;
                    }
                    Poll::Pending if count == 0 => return Poll::Pending,
                    Poll::Pending => break,
                };
                Pin::new(&mut *stream).consume(taken);
                count += taken;
            }
            Poll::Ready(Ok(count))
        })
        .await
    }

    pub(super) fn socket(&self) -> &TcpStream {
        &self.0.socket
    }
}

impl TlsWriteHalf {
    /// Gathers small pieces, so that they share a TLS record and a system call.
    pub(super) async fn send(&mut self, header: &[u8], body: &[BodySlice]) -> io::Result<()> {
        if body.is_empty() {
            self.write_all(header).await?;
        } else {
            let mut gathered = Vec::new();
            self.gather_bytes(&mut gathered, header).await?;
            for slice in body {
                match slice {
                    BodySlice::Bytes(bytes) => self.gather_bytes(&mut gathered, bytes).await?,
                    BodySlice::File(slice) => self.gather_file(&mut gathered, slice).await?,
                }
            }
            self.write_all(&gathered).await?;
        }
        poll_fn(|context| Pin::new(&mut *crate::lock(&self.0.stream)).poll_flush(context)).await
    }

    async fn gather_bytes(&self, gathered: &mut Vec<u8>, bytes: &[u8]) -> io::Result<()> {
        if gathered.len() + bytes.len() < READ_BYTES {
            gathered.extend_from_slice(bytes);
            return Ok(());
        }
        self.write_all(gathered).await?;
        gathered.clear();
        self.write_all(bytes).await
    }

    async fn gather_file(&self, gathered: &mut Vec<u8>, slice: &FileSlice) -> io::Result<()> {
        let mut position = slice.position;
        let end = slice.position + slice.length;
        let mut loaded_end = position;
        while position < end {
            if position == loaded_end {
                loaded_end = end.min(position + READ_BYTES_MAX as u64);
                let piece = FileSlice { file: slice.file.clone(), position, length: loaded_end - position };
                // On a page cache miss, the read would block the async thread.
                if !piece.seems_cached() {
                    piece.load(DiskWork::Read).await?;
                }
            }
            let start = gathered.len();
            let count = (loaded_end - position).min((READ_BYTES - start) as u64);
            gathered.resize(start + count as usize, 0);
            slice.file.read_exact_at(&mut gathered[start..], position)?;
            position += count;
            if gathered.len() == READ_BYTES {
                self.write_all(gathered).await?;
                gathered.clear();
            }
        }
        Ok(())
    }

    async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            crate::task::yield_if_time_slice_expired().await;
            match poll_fn(|context| Pin::new(&mut *crate::lock(&self.0.stream)).poll_write(context, bytes)).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => bytes = &bytes[written..],
            }
        }
        Ok(())
    }

    /// Sends `close_notify` if the socket has room for it, and then a FIN.
    pub(super) fn shutdown(&mut self) -> io::Result<()> {
        let mut stream = crate::lock(&self.0.stream);
        match Pin::new(&mut *stream).poll_shutdown(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => Ok(rustix::net::shutdown(&*self.0.socket, rustix::net::Shutdown::Write)?),
        }
    }

    pub(super) fn peer_address(&self) -> io::Result<SocketAddr> {
        self.0.socket.peer_addr()
    }
}

impl Drop for TlsWriteHalf {
    fn drop(&mut self) {
        // Fails only if the connection is already closed.
        let _ = self.shutdown();
    }
}

impl Socket {
    fn new(read: RealReadHalf, write: RealWriteHalf) -> Self {
        Self { read, write, received: BytesMut::new(), yielding: None }
    }

    /// Fills `received`, which stays empty at the end of the stream. An idle connection holds no buffer.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.read.0.poll_read_ready(context))?;
            let mut buffer = SPARE_BUFFER.take();
            buffer.reserve(READ_BYTES);
            // The spare buffer may be the rest of a large request, whose memory a stalled peer must not hold.
            if buffer.capacity() > 2 * READ_BYTES {
                buffer = BytesMut::with_capacity(READ_BYTES);
            }
            match self.read.try_read(&mut buffer, READ_BYTES) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => SPARE_BUFFER.set(buffer),
                result => {
                    self.received = buffer;
                    return Poll::Ready(result.map(drop));
                }
            }
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.yielding.is_none() && crate::task::is_time_slice_expired() {
            self.yielding = Some(Box::pin(crate::task::yield_if_time_slice_expired()));
        }
        if let Some(yielding) = &mut self.yielding {
            ready!(yielding.as_mut().poll(context));
            self.yielding = None;
        }
        if self.received.is_empty() {
            ready!(self.poll_receive(context))?;
        }

        let count = buffer.remaining().min(self.received.len());
        buffer.put_slice(&self.received[..count]);
        self.received.advance(count);
        if self.received.is_empty() {
            SPARE_BUFFER.set(std::mem::take(&mut self.received));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let socket = &self.read.0;
        loop {
            ready!(socket.poll_write_ready(context))?;
            match socket.try_write_vectored(pieces) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return Poll::Ready(result),
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.write.shutdown())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        net::real::{self, RealListener},
        task,
    };
    use std::pin::pin;
    use tokio::io::AsyncReadExt;

    #[test]
    fn socket_below_session_yields_after_time_slice_although_it_has_data() {
        task::block_on_real(async {
            let listener = RealListener::bind("127.0.0.1:0").await.unwrap();
            let (_read, mut peer) = real::connect(&listener.local_address().to_string()).await.unwrap();
            let (read, write, _) = listener.accept().await.unwrap();
            let mut socket = Socket::new(read, write);
            peer.send(&[1, 2], &[]).await.unwrap();
            assert_eq!(socket.read_u8().await.unwrap(), 1);

            while !task::is_time_slice_expired() {}
            let mut second = pin!(socket.read_u8());
            assert!(poll_fn(|context| Poll::Ready(second.as_mut().poll(context))).await.is_pending());
            assert_eq!(second.await.unwrap(), 2);
        });
    }
}
