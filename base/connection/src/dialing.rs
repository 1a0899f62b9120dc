//! Opens the TCP connection to a `host:port`, at whichever of the host's addresses accepts it first.
//!
//! The attempts overlap (RFC 8305), so an address that drops packets does not use up the connect timeout. An address
//! that the name gets in the meantime is tried too.

use crate::resolver::HostName;
use futures_util::stream::{FuturesUnordered, StreamExt};
use runtime::{net::Stream, time};
use std::{
    io::{self, ErrorKind},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

/// The bounds of the time between the starts of two attempts (RFC 8305, section 5).
const ATTEMPT_DELAY_MIN: Duration = Duration::from_millis(10);
const ATTEMPT_DELAY_MAX: Duration = Duration::from_millis(250);

/// Where a connection goes.
pub(crate) enum Destination {
    Address(SocketAddr),
    /// `turn` selects the address that is tried first.
    Name {
        host: Arc<HostName>,
        port: u16,
        turn: usize,
    },
}

impl Destination {
    /// Parses `host:port`, and resolves the host if it is a name.
    pub(crate) async fn resolve(address: &str) -> io::Result<Self> {
        if let Ok(address) = address.parse() {
            return Ok(Self::Address(address));
        }
        let invalid = || io::Error::new(ErrorKind::InvalidInput, "the address is not of the form HOST:PORT");
        let (name, port) = address.rsplit_once(':').ok_or_else(invalid)?;
        let port = port.parse().map_err(|_| invalid())?;
        let host = HostName::get(name.trim_matches(['[', ']']));
        let turn = host.resolve().await?;
        Ok(Self::Name { host, port, turn })
    }

    /// Connects, and starts the attempts within the first half of `timeout`, which the caller enforces.
    ///
    /// # Errors
    /// Every address has failed. A refusal is preferred to other errors, such as that of a host without IPv6.
    pub(crate) async fn dial(&self, timeout: Duration) -> io::Result<Stream> {
        if let Self::Address(address) = self {
            return attempt(*address).await;
        }
        let mut attempts = FuturesUnordered::new();
        let mut tried = Vec::new();
        let mut failure = io::Error::new(ErrorKind::NotFound, "the host has no address");
        loop {
            let addresses = self.addresses();
            if let Some(next) = addresses.iter().find(|address| !tried.contains(*address)) {
                tried.push(*next);
                attempts.push(attempt(*next));
            }
            let share = timeout / 2 / addresses.len().max(1) as u32;
            let delay = share.clamp(ATTEMPT_DELAY_MIN, ATTEMPT_DELAY_MAX);
            match time::timeout(delay, attempts.next()).await {
                Ok(Some(Ok(stream))) => return Ok(stream),
                Ok(Some(Err(error))) if failure.kind() != ErrorKind::ConnectionRefused => failure = error,
                Ok(Some(Err(_))) | Err(time::Elapsed) => {}
                Ok(None) => return Err(failure),
            }
        }
    }

    /// Returns the addresses in the order of their attempts. Those of the preferred family take turns at being first
    /// (as in Kafka's `ClusterConnectionStates`), because a server may accept connections and still be of no use.
    fn addresses(&self) -> Vec<SocketAddr> {
        let (host, port, turn) = match self {
            Self::Address(address) => return vec![*address],
            Self::Name { host, port, turn } => (host, *port, *turn),
        };
        let mut addresses = host.addresses();
        for address in &mut addresses {
            address.set_port(port);
        }
        if let Some(preferred) = addresses.chunk_by_mut(|one, next| one.is_ipv4() == next.is_ipv4()).next() {
            preferred.rotate_left(turn % preferred.len());
        }
        addresses
    }
}

async fn attempt(address: SocketAddr) -> io::Result<Stream> {
    Stream::connect(&address.to_string()).await
}
