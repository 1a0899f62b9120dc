//! Real TCP sockets, based on tokio.

use super::BodySlice;
use crate::disk::FileSlice;
use bytes::{Buf, BufMut, BytesMut};
use rustix::net::{SendAncillaryBuffer, SendFlags, Shutdown};
use std::{
    cell::Cell,
    collections::VecDeque,
    io::{self, IoSlice},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs},
    sync::Arc,
};
use tokio::{
    io::Interest,
    net::{TcpListener, TcpSocket, TcpStream},
};

/// The number of connections that may wait to be accepted on a dual-stack listener.
const BACKLOG: u32 = 1_024;
/// The maximum number of buffers in one vectored write.
const IO_SLICES_MAX: usize = 64;
/// The maximum size of one `sendfile` call, so that one connection does not occupy a worker thread for long.
#[cfg(any(target_os = "linux", target_os = "android"))]
const SENDFILE_BYTES: u64 = 1 << 20;
/// A file range up to this size is copied, so that it shares one system call and one packet with its neighbours. With
/// `sendfile` the response would take five calls instead of two.
const COPIED_SLICE_BYTES_MAX: u64 = 32 << 10;
/// The memory for such copies in one send.
const COPIED_BYTES_MAX: u64 = 64 << 10;
/// The buffer space reserved for one read of a readable connection.
pub(super) const READ_BYTES: usize = 64 << 10;
/// The maximum size of one read.
pub(super) const READ_BYTES_MAX: usize = 1 << 20;

thread_local! {
    /// The empty read buffer of the last connection that went idle on this thread, reused by the next connection that
    /// has data.
    pub(super) static SPARE_BUFFER: Cell<BytesMut> = Cell::default();
}

#[derive(Debug)]
pub(super) struct RealListener {
    socket: TcpListener,
    address: SocketAddr,
}

/// Both halves share the socket, which is closed when both are dropped. Until then, they are independent.
pub(super) struct RealReadHalf(pub(super) Arc<TcpStream>);
pub(super) struct RealWriteHalf(Arc<TcpStream>);

fn split(stream: TcpStream) -> io::Result<(RealReadHalf, RealWriteHalf)> {
    if crate::descriptors::is_reserved_for_files(&stream) {
        // Frees descriptors, so that the next attempt may get a lower one.
        crate::descriptors::close_idle();
        return Err(rustix::io::Errno::MFILE.into());
    }
    stream.set_nodelay(true)?;
    let stream = Arc::new(stream);
    Ok((RealReadHalf(stream.clone()), RealWriteHalf(stream)))
}

pub(super) async fn connect(address: &str) -> io::Result<(RealReadHalf, RealWriteHalf)> {
    split(TcpStream::connect(address).await?)
}

/// `getaddrinfo` cannot be cancelled, so it gets a thread that does not delay the exit of the process.
pub(super) async fn lookup(host: String) -> io::Result<Vec<SocketAddr>> {
    let (sender, answer) = tokio::sync::oneshot::channel();
    crate::task::spawn_detached_thread("name-lookup", move || {
        // The caller may have stopped waiting.
        let _ = sender.send((host, 0).to_socket_addrs());
    })?;
    let addresses = answer.await.map_err(io::Error::other)?.map_err(classify_lookup_error)?;
    Ok(addresses.collect())
}

/// Gives `EAI_NONAME` and `EAI_NODATA` the kind `NotFound`. The standard library keeps only the text of `gai_strerror`,
/// which is not translated, because the process sets no locale.
fn classify_lookup_error(error: io::Error) -> io::Error {
    // Two texts each of glibc, musl and macOS.
    const NO_ADDRESS: [&str; 6] = [
        "Name or service not known",
        "No address associated with hostname",
        "Name does not resolve",
        "Name has no usable address",
        "nodename nor servname provided",
        "No address associated with nodename",
    ];
    let text = error.to_string();
    let has_no_address = NO_ADDRESS.into_iter().any(|known| text.contains(known));
    if has_no_address { io::Error::new(io::ErrorKind::NotFound, text) } else { error }
}

/// Listens on all IPv4 and IPv6 addresses with one socket, whatever the value of `net.ipv6.bindv6only` is.
fn listen_dual_stack(port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv6Addr::UNSPECIFIED, port).into())?;
    socket.listen(BACKLOG)
}

/// Returns the IPv4 address for which a dual-stack socket reports `::ffff:a.b.c.d`, and any other address unchanged.
pub(super) fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

impl RealListener {
    pub(super) async fn bind(address: &str) -> io::Result<Self> {
        let socket = match address.strip_prefix(':').and_then(|port| port.parse::<u16>().ok()) {
            Some(port) => match listen_dual_stack(port) {
                // The host has no IPv6.
                Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                    TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?
                }
                listening => listening?,
            },
            None => TcpListener::bind(address).await?,
        };
        let address = socket.local_addr()?;
        Ok(Self { socket, address })
    }

    pub(super) fn local_address(&self) -> SocketAddr {
        self.address
    }

    pub(super) async fn accept(&self) -> io::Result<(RealReadHalf, RealWriteHalf, SocketAddr)> {
        loop {
            crate::task::yield_if_time_slice_expired().await;
            let (stream, from) = match self.socket.accept().await {
                Ok(accepted) => accepted,
                // The peer aborted the connection while it was in the backlog, which is not a listener error.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => return Err(error),
            };
            if let Ok((read, write)) = split(stream) {
                return Ok((read, write, canonical(from)));
            }
        }
    }
}

impl RealReadHalf {
    pub(super) fn uses_reserved_descriptor(&self) -> bool {
        crate::descriptors::is_reserved(&*self.0)
    }

    pub(super) async fn read(
        &mut self,
        buffer: &mut BytesMut,
        wanted: Option<std::num::NonZero<usize>>,
        is_low_priority: impl Fn() -> bool,
    ) -> io::Result<usize> {
        let bytes_max = wanted.map_or(READ_BYTES_MAX, |wanted| wanted.get().min(READ_BYTES_MAX));
        loop {
            crate::task::yield_if_time_slice_expired().await;
            // An idle connection holds no buffer: it gives up an empty one, and allocates once the socket is readable.
            if buffer.is_empty() && self.0.try_io(Interest::READABLE, || Ok(())).is_err() {
                let unused = std::mem::take(buffer);
                if (1..=2 * READ_BYTES).contains(&unused.capacity()) {
                    SPARE_BUFFER.set(unused);
                }
            }
            self.0.readable().await?;
            if is_low_priority() {
                crate::task::yield_to_cheap_work().await;
            }
            if buffer.capacity() == 0 {
                *buffer = SPARE_BUFFER.take();
            }
            if wanted.is_some() {
                buffer.reserve(bytes_max.min(2 * READ_BYTES));
            } else if buffer.capacity() - buffer.len() < READ_BYTES / 4 {
                buffer.reserve(READ_BYTES);
            }
            match self.try_read(buffer, bytes_max) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
    }

    /// A read that does not fill the buffer has drained the socket, so the next one waits for the kernel's notification.
    /// That saves a system call, and keeps a peer that responds at once from getting ahead of the other connections.
    pub(super) fn try_read(&self, buffer: &mut BytesMut, bytes_max: usize) -> io::Result<usize> {
        let room = bytes_max.min(buffer.capacity() - buffer.len());
        let mut short = None;
        let read = self.0.try_io(Interest::READABLE, || match self.0.try_read_buf(&mut buffer.limit(room))? {
            count if 0 < count && count < room => {
                short = Some(count);
                // Tokio then clears the readiness that it had before the read, but none that has arrived since.
                Err(io::ErrorKind::WouldBlock.into())
            }
            count => Ok(count),
        });
        short.map_or(read, Ok)
    }

    pub(super) fn peer_address(&self) -> io::Result<SocketAddr> {
        self.0.peer_addr()
    }

    pub(super) fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// Reads a small range from the page cache into the start of `unused`. Returns `None` if the range is large, does not
/// fit, or cannot be read at once.
fn copy_if_small<'a>(slice: &FileSlice, unused: &mut &'a mut [u8]) -> Option<&'a [u8]> {
    let copy = (slice.length <= COPIED_SLICE_BYTES_MAX).then(|| unused.split_off_mut(..slice.length as usize))??;
    crate::disk::cached_only(|| slice.file.read_exact_at(copy, slice.position)).ok()?.ok()?;
    Some(copy)
}

impl RealWriteHalf {
    pub(super) async fn send(&mut self, header: &[u8], body: &[BodySlice]) -> io::Result<()> {
        let copied_bytes = body.iter().filter(|slice| matches!(slice, BodySlice::File(_))).map(BodySlice::len);
        let copied_bytes = copied_bytes.filter(|length| *length <= COPIED_SLICE_BYTES_MAX).sum::<u64>();
        let mut copies = vec![0; copied_bytes.min(COPIED_BYTES_MAX) as usize];
        let mut unused = &mut copies[..];
        let mut memory = VecDeque::with_capacity(IO_SLICES_MAX.min(body.len() + 1));
        memory.push_back(header);

        let mut is_corked = false;
        for slice in body {
            match slice {
                BodySlice::Bytes(bytes) => memory.push_back(bytes),
                BodySlice::File(slice) if slice.length == 0 => {}
                BodySlice::File(slice) => match copy_if_small(slice, &mut unused) {
                    Some(copy) => memory.push_back(copy),
                    None => {
                        if !is_corked {
                            set_corked(&self.0, true)?;
                            is_corked = true;
                        }
                        self.send_memory(&mut memory).await?;
                        self.send_file(slice).await?;
                    }
                },
            }
        }

        self.send_memory(&mut memory).await?;
        if is_corked {
            set_corked(&self.0, false)?;
        }
        Ok(())
    }

    /// Sends all queued buffers.
    async fn send_memory(&self, pieces: &mut VecDeque<&[u8]>) -> io::Result<()> {
        loop {
            while pieces.front().is_some_and(|piece| piece.is_empty()) {
                pieces.pop_front();
            }
            if pieces.is_empty() {
                return Ok(());
            }
            let gathered: Vec<IoSlice<'_>> =
                pieces.iter().take(IO_SLICES_MAX).map(|piece| IoSlice::new(piece)).collect();
            let mut sent = self
                .when_writable(|socket| {
                    Ok(rustix::net::sendmsg(socket, &gathered, &mut SendAncillaryBuffer::default(), SEND_FLAGS)?)
                })
                .await?;
            while let Some(piece) = pieces.front_mut().filter(|_| sent > 0) {
                let count = sent.min(piece.len());
                piece.advance(count);
                sent -= count;
                if piece.is_empty() {
                    pieces.pop_front();
                }
            }
        }
    }

    #[cfg(any(target_os = "linux", target_os = "android"))]
    async fn send_file(&self, slice: &FileSlice) -> io::Result<()> {
        if !slice.file.is_real() {
            return self.copy_file(slice).await;
        }
        let mut position = slice.position;
        let end = slice.position + slice.length;
        while position < end {
            let count = (end - position).min(SENDFILE_BYTES) as usize;
            self.0.writable().await?;
            let piece = FileSlice { file: slice.file.clone(), position, length: count as u64 };
            // On a page cache miss, `sendfile` would block the async thread.
            if !piece.seems_cached() {
                piece.clone().load(crate::disk::DiskWork::Read).await?;
            }
            if slice.file.must_be_copied() {
                self.copy_file(&piece).await?;
                position += piece.length;
                continue;
            }
            let sent = self
                .when_writable(|socket| {
                    slice.file.check_pin(end)?;
                    let mut offset = position;
                    let sent =
                        slice.file.call(|file| Ok(rustix::fs::sendfile(socket, file, Some(&mut offset), count)?));
                    sent.ok_or(io::ErrorKind::Unsupported)?
                })
                .await;
            let sent = match sent {
                // Some file systems and sandboxes have no `sendfile`. Its manual says to read and write instead.
                Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => {
                    self.copy_file(&piece).await?;
                    count
                }
                sent => sent?,
            };
            if sent == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file is shorter than the slice to send"));
            }
            position += sent as u64;
        }
        slice.file.check_pin(end)
    }

    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    async fn send_file(&self, slice: &FileSlice) -> io::Result<()> {
        self.copy_file(slice).await
    }

    /// Sends a file range through a user-space buffer, where `sendfile` is not available or not allowed.
    async fn copy_file(&self, slice: &FileSlice) -> io::Result<()> {
        let mut position = slice.position;
        let end = slice.position + slice.length;
        let mut buffer = vec![0; (end - position).min(READ_BYTES as u64) as usize];
        while position < end {
            let count = (end - position).min(READ_BYTES as u64) as usize;
            slice.file.read_exact_at(&mut buffer[..count], position)?;
            self.send_memory(&mut VecDeque::from([&buffer[..count]])).await?;
            position += count as u64;
        }
        Ok(())
    }

    /// Calls `attempt` each time the socket becomes writable, until it no longer fails with `WouldBlock` or
    /// `Interrupted`.
    async fn when_writable(&self, mut attempt: impl FnMut(&TcpStream) -> io::Result<usize>) -> io::Result<usize> {
        let socket: &TcpStream = &self.0;
        loop {
            crate::task::yield_if_time_slice_expired().await;
            socket.writable().await?;
            match socket.try_io(Interest::WRITABLE, || attempt(socket)) {
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
                result => return result,
            }
        }
    }

    pub(super) fn shutdown(&mut self) -> io::Result<()> {
        Ok(rustix::net::shutdown(&*self.0, Shutdown::Write)?)
    }

    pub(super) fn peer_address(&self) -> io::Result<SocketAddr> {
        self.0.peer_addr()
    }
}

impl Drop for RealWriteHalf {
    fn drop(&mut self) {
        // If the read half is already dropped, the socket is closed instead, with a reset if there are unread bytes.
        if Arc::strong_count(&self.0) > 1 {
            // Fails only if the connection is already closed.
            let _ = self.shutdown();
        }
    }
}

#[cfg(any(target_os = "linux", target_os = "android"))]
const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;

/// macOS lacks that flag. A Rust program ignores `SIGPIPE` unless it asks for the signal.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const SEND_FLAGS: SendFlags = SendFlags::empty();

/// A corked socket sends only full packets. Otherwise each `sendfile` would end with a short one, and wake the peer for
/// a frame that is still incomplete.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn set_corked(socket: &TcpStream, is_corked: bool) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_tcp_cork(socket, is_corked)?)
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn set_corked(_socket: &TcpStream, _is_corked: bool) -> io::Result<()> {
    Ok(())
}
