//! TCP streams over real sockets or the simulated network.
//!
//! A read appends the received bytes to a buffer. The only write operation is [`WriteHalf::send`], which takes a whole
//! frame as a list of slices and sends file ranges with zero-copy where the platform supports it. A real stream can
//! switch to TLS; the simulated network has none.

mod real;
mod tls;

use crate::disk::FileSlice;
#[cfg(feature = "simulation")]
use crate::simulation::net as simulated;
use bytes::{Bytes, BytesMut};
use rustls::{ClientConfig, ServerConfig, pki_types::CertificateDer};
use std::{fmt, io, net::SocketAddr, sync::Arc};

/// Like `either!`, for the halves of a stream, which also have a TLS variant.
macro_rules! by_transport {
    ($value:expr, $kind:ident, $half:ident => real: $real:expr, tls: $tls:expr, simulated: $simulated:expr) => {
        match $value {
            $kind::Real($half) => $real,
            $kind::Tls($half) => $tls,
            #[cfg(feature = "simulation")]
            $kind::Simulated($half) => $simulated,
        }
    };
}

/// A part of the body of an outgoing frame.
#[derive(Clone, Debug)]
pub enum BodySlice {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a file, sent with `sendfile` where possible.
    File(FileSlice),
}

impl BodySlice {
    /// Returns the length in bytes.
    pub fn len(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File(slice) => slice.length,
        }
    }

    /// Returns whether the length is zero.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl From<Bytes> for BodySlice {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

impl From<FileSlice> for BodySlice {
    fn from(slice: FileSlice) -> Self {
        Self::File(slice)
    }
}

/// A listening socket. Dropping it resets the connections in the backlog, and later connection attempts are refused.
#[derive(Debug)]
pub struct Listener(Listening);

#[derive(Debug)]
enum Listening {
    Real(real::RealListener),
    #[cfg(feature = "simulation")]
    Simulated(simulated::SimListener),
}

/// A TCP connection. Dropping it closes both directions, with a reset if there are unread bytes.
#[derive(Debug)]
pub struct Stream {
    read: ReadHalf,
    write: WriteHalf,
}

/// The read half of a connection. The connection is closed when both halves are dropped.
pub struct ReadHalf(Reading);

enum Reading {
    Real(real::RealReadHalf),
    Tls(tls::TlsReadHalf),
    #[cfg(feature = "simulation")]
    Simulated(simulated::SimReadHalf),
}

/// The write half of a connection. Dropping it sends a FIN, so the peer reads end of stream.
pub struct WriteHalf(Writing);

enum Writing {
    Real(real::RealWriteHalf),
    Tls(tls::TlsWriteHalf),
    #[cfg(feature = "simulation")]
    Simulated(simulated::SimWriteHalf),
}

/// Asks the operating system for the addresses of a host name, and returns them with port 0. Nothing is cached, and
/// only the timeouts of `resolv.conf` apply.
///
/// # Errors
/// `NotFound` if the name does not exist or has no address. Another kind if no name server answers.
pub async fn lookup(host: &str) -> io::Result<Vec<SocketAddr>> {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        let found = crate::simulation::dns::lookup(process, host).await?;
        return Ok(found.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect());
    }
    real::lookup(host.to_owned()).await
}

impl Listener {
    /// Listens on `host:port`; port 0 selects an ephemeral port. Without a host, it listens on all IPv4 and IPv6
    /// addresses.
    ///
    /// # Errors
    /// `AddrInUse` if the address is already bound, `AddrNotAvailable` if it is not an address of this node.
    pub async fn bind(address: &str) -> io::Result<Self> {
        #[cfg(feature = "simulation")]
        if let Some(process) = crate::simulation::current_process() {
            return simulated::SimListener::bind(process, address).map(|listener| Self(Listening::Simulated(listener)));
        }
        real::RealListener::bind(address).await.map(|listener| Self(Listening::Real(listener)))
    }

    /// Returns the bound address, with the actual port if port 0 was requested.
    pub fn local_address(&self) -> SocketAddr {
        either!(&self.0, Listening, listener => listener.local_address(), listener => listener.local_address())
    }

    /// Accepts a connection and returns it with the peer's address. Cancel safe.
    ///
    /// # Errors
    /// Fails if the process cannot accept more connections (too many open files); the caller should back off and retry.
    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        either!(&self.0, Listening,
        listener => {
            let (read, write, from) = listener.accept().await?;
            Ok((Stream { read: ReadHalf(Reading::Real(read)), write: WriteHalf(Writing::Real(write)) }, from))
        },
        listener => {
            let (read, write, from) = listener.accept().await?;
            Ok((Stream::simulated(read, write), from))
        })
    }
}

impl Stream {
    /// Connects to `host:port`. Only the operating system's timeout applies, which is minutes, so wrap the call in
    /// [`crate::time::timeout`]. That would include the lookup of a name: the crate `connection` has a resolver.
    ///
    /// # Errors
    /// `ConnectionRefused`, `TimedOut`, or a name resolution error.
    pub async fn connect(address: &str) -> io::Result<Self> {
        #[cfg(feature = "simulation")]
        if let Some(process) = crate::simulation::current_process() {
            let (read, write) = simulated::connect(process, address).await?;
            return Ok(Self::simulated(read, write));
        }
        let (read, write) = real::connect(address).await?;
        Ok(Self { read: ReadHalf(Reading::Real(read)), write: WriteHalf(Writing::Real(write)) })
    }

    #[cfg(feature = "simulation")]
    fn simulated(read: simulated::SimReadHalf, write: simulated::SimWriteHalf) -> Self {
        Self { read: ReadHalf(Reading::Simulated(read)), write: WriteHalf(Writing::Simulated(write)) }
    }

    /// Completes the server side of a TLS handshake. Returns the encrypted stream, and the client's certificate if it
    /// sent one. The caller limits the time.
    ///
    /// # Errors
    /// `InvalidData` if the handshake fails, `Unsupported` unless the stream is a plain, real one, or a socket error.
    pub async fn accept_tls(self, config: Arc<ServerConfig>) -> io::Result<(Self, Option<CertificateDer<'static>>)> {
        let (read, write, certificate) = Box::pin(tls::accept(self.into_real()?, config)).await?;
        Ok((Self { read: ReadHalf(Reading::Tls(read)), write: WriteHalf(Writing::Tls(write)) }, certificate))
    }

    /// Completes the client side of a TLS handshake with `host`, a name or an IP address. The caller limits the time.
    ///
    /// # Errors
    /// See [`Self::accept_tls`].
    pub async fn connect_tls(self, config: Arc<ClientConfig>, host: &str) -> io::Result<Self> {
        let (read, write) = Box::pin(tls::connect(self.into_real()?, config, host)).await?;
        Ok(Self { read: ReadHalf(Reading::Tls(read)), write: WriteHalf(Writing::Tls(write)) })
    }

    fn into_real(self) -> io::Result<(real::RealReadHalf, real::RealWriteHalf)> {
        match (self.read.0, self.write.0) {
            (Reading::Real(read), Writing::Real(write)) => Ok((read, write)),
            _ => Err(io::Error::new(io::ErrorKind::Unsupported, "TLS needs a plain connection on a real network")),
        }
    }

    /// Splits the stream into halves that separate tasks can own.
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        (self.read, self.write)
    }

    /// Returns whether the process was close to its open file limit when this connection was established. Always
    /// `false` in a simulation.
    pub fn uses_reserved_descriptor(&self) -> bool {
        by_transport!(&self.read.0, Reading, _half =>
            real: _half.uses_reserved_descriptor(), tls: crate::descriptors::is_reserved(_half.socket()), simulated: false)
    }

    /// Appends received bytes to the buffer and returns their count; 0 means end of stream.
    ///
    /// # Errors
    /// See [`ReadHalf::read`].
    pub async fn read(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        self.read.read(buffer).await
    }

    /// Sends a frame: the header, then the slices of the body.
    ///
    /// # Errors
    /// See [`WriteHalf::send`].
    pub async fn send(&mut self, header: &[u8], body: &[BodySlice]) -> io::Result<()> {
        self.write.send(header, body).await
    }

    /// Makes the simulated network keep what is sent from now on until `delay` has passed. It arrives even if this
    /// process has ended by then. Has no effect on a real connection.
    pub fn detain(&self, delay: std::time::Duration) {
        #[cfg(feature = "simulation")]
        if let Writing::Simulated(half) = &self.write.0 {
            half.detain(delay);
        }
        let _ = (self, delay);
    }

    /// Shuts down the write direction.
    ///
    /// # Errors
    /// See [`WriteHalf::shutdown`].
    pub async fn shutdown(&mut self) -> io::Result<()> {
        self.write.shutdown().await
    }

    /// Returns the remote address.
    ///
    /// # Errors
    /// Fails if the connection is already closed.
    pub fn peer_address(&self) -> io::Result<SocketAddr> {
        self.read.peer_address()
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// Fails if the connection is already closed.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        self.read.local_address()
    }
}

impl ReadHalf {
    /// Waits for data, appends some of it to the buffer and returns the byte count; 0 means end of stream. The buffer
    /// grows only by the bytes received. Cancel safe.
    ///
    /// # Errors
    /// `ConnectionReset` if the peer or its host aborted the connection; unread bytes are then lost.
    pub async fn read(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        self.read_wanted(buffer, None, || false).await
    }

    /// Like [`Self::read`], with two hints that a simulated socket ignores. A real socket reserves space for `wanted`
    /// bytes, up to a bound, and reads no more than that, so that a message need not be copied out of a shared buffer.
    /// It calls `is_low_priority` when data is available, and on `true` yields to cheap work before reading.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub async fn read_wanted(
        &mut self,
        buffer: &mut BytesMut,
        wanted: Option<std::num::NonZero<usize>>,
        is_low_priority: impl Fn() -> bool,
    ) -> io::Result<usize> {
        by_transport!(&mut self.0, Reading, half =>
            real: half.read(buffer, wanted, is_low_priority).await,
            tls: half.read(buffer, wanted, is_low_priority).await,
            simulated: half.read(buffer).await)
    }

    /// Returns the remote address.
    ///
    /// # Errors
    /// Fails if the connection is already closed.
    pub fn peer_address(&self) -> io::Result<SocketAddr> {
        by_transport!(&self.0, Reading, half =>
            real: half.peer_address(), tls: half.socket().peer_addr(), simulated: half.peer_address())
        .map(real::canonical)
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// Fails if the connection is already closed.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        by_transport!(&self.0, Reading, half =>
            real: half.local_address(), tls: half.socket().local_addr(), simulated: half.local_address())
        .map(real::canonical)
    }
}

impl WriteHalf {
    /// Sends the header and then the slices of the body, and waits until the kernel has accepted all bytes, so a peer
    /// that does not read applies backpressure. Not cancel safe.
    ///
    /// # Errors
    /// `BrokenPipe` or `ConnectionReset` if the connection is closed, `UnexpectedEof` if a file is shorter than its
    /// slice. After an error or a cancellation the connection must be dropped, because a partial frame may have been
    /// sent.
    pub async fn send(&mut self, header: &[u8], body: &[BodySlice]) -> io::Result<()> {
        by_transport!(&mut self.0, Writing, half =>
            real: half.send(header, body).await,
            tls: half.send(header, body).await,
            simulated: half.send(header, body).await)
    }

    /// Sends a FIN after all pending data. The read direction stays open.
    ///
    /// # Errors
    /// Fails if the connection is already closed.
    pub async fn shutdown(&mut self) -> io::Result<()> {
        by_transport!(&mut self.0, Writing, half =>
            real: half.shutdown(), tls: half.shutdown(), simulated: half.shutdown())
    }
}

impl fmt::Debug for ReadHalf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReadHalf").field(&self.peer_address().ok()).finish()
    }
}

impl fmt::Debug for WriteHalf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peer = by_transport!(&self.0, Writing, half =>
            real: half.peer_address(), tls: half.peer_address(), simulated: half.peer_address());
        f.debug_tuple("WriteHalf").field(&peer.ok()).finish()
    }
}
