//! The ports of a local cluster.
//!
//! A free port must stay free until its node binds it, and again while that node is down. The kernel's ephemeral ports
//! do not, so free ports come in blocks from outside that range. A supervisor reserves a block against all others on
//! the host by binding its first port for UDP, which leaves TCP free and ends with the process. The test
//! libraries lock a shared cluster in the same way, with the port after that of the control API.

use crate::{SupervisorError, cannot_listen};
use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    ops::Range,
    time::Duration,
};

/// The client port of the first node, unless the user chooses another.
pub const DEFAULT_BASE_PORT: u16 = 9092;
/// The client port and the controller port of the development server.
pub const DEVELOPMENT_PORTS: [u16; 2] = [DEFAULT_BASE_PORT, DEFAULT_BASE_PORT + 1];
/// The number of ports in a block, which starts at a multiple of it.
pub(crate) const BLOCK_PORTS: u16 = 8;
/// Linux takes ephemeral ports from 32768 to 60999, and macOS from 49152.
const FREE_PORTS: Range<u16> = if cfg!(target_os = "linux") { 61_000..65_528 } else { 40_000..49_152 };
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

/// How the ports of a cluster are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortChoice {
    /// The client port of the first node. Each further node adds 1000.
    Base(u16),
    /// Any ports that are free.
    Free,
}

/// Keeps other supervisors from choosing a block, until it is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    pub(crate) first: u16,
    _socket: UdpSocket,
}

impl Reservation {
    /// Reserves the block that starts at `first`, unless it is reserved.
    pub(crate) fn of(first: u16) -> Option<Self> {
        Some(Self { first, _socket: UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()? })
    }

    /// Reserves a block whose ports are all free.
    pub(crate) fn any() -> Result<Self, SupervisorError> {
        let blocks = FREE_PORTS.step_by(BLOCK_PORTS.into());
        let count = blocks.len();
        let start = runtime::rand::range(0..blocks.len() as u64) as usize;
        let mut reserved = blocks.cycle().skip(start).take(count).filter_map(Self::of);
        let found = reserved.find(|block| (block.first..block.first + BLOCK_PORTS).all(|port| check(port).is_ok()));
        found.ok_or_else(|| SupervisorError::failed(format!("there are no free ports in {FREE_PORTS:?}")))
    }
}

/// Fails if a node could not listen on the port, or if clients of `localhost` would reach another program there.
pub(crate) fn check(port: u16) -> io::Result<()> {
    // macOS lets a socket bind one address of a port on which another program listens at all addresses, as Docker does.
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    if cfg!(target_os = "macos") && TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok() {
        return Err(io::ErrorKind::AddrInUse.into());
    }

    TcpListener::bind(address)?;
    match TcpListener::bind((Ipv6Addr::LOCALHOST, port)) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(error),
        _ => Ok(()),
    }
}

/// Fails if the external listener could not listen on the address.
pub(crate) fn check_external(address: SocketAddr) -> Result<(), SupervisorError> {
    let checked =
        if address.ip() == Ipv4Addr::LOCALHOST { check(address.port()) } else { TcpListener::bind(address).map(drop) };
    checked.map_err(|error| {
        SupervisorError::conflict(match error.kind() {
            io::ErrorKind::AddrNotAvailable => {
                format!("{} is not an address of this host: write --listen-address with one that is", address.ip())
            }
            _ => cannot_listen(&address.to_string(), &error, "write another --advertised-port"),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_cannot_be_reserved_twice_although_its_ports_are_free() {
        let block = Reservation::any().unwrap();
        assert!(check(block.first).is_ok() && Reservation::of(block.first).is_none());
    }

    #[test]
    fn port_is_in_use_when_another_program_listens_on_all_addresses() {
        let other = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
        let port = other.local_addr().unwrap().port();
        assert_eq!(check(port).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
