//! Pure. The external listener: a second address of each broker and of the schema registry, for clients in containers.
//!
//! A name such as `host.docker.internal` resolves only in a container, while the test runs on the host. So the brokers
//! keep advertising `localhost`, and the proxy replaces the addresses for the clients of a second port. The address of
//! a client would not tell them apart, because Docker Desktop and SSH tunnels connect from the loopback interface.
//! The nodes themselves and the control API never listen on another interface.

use crate::{LocalNode, SupervisorError, ports::BLOCK_PORTS};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The environment variable that replaces `--listen-address`, also for the clusters that test libraries start.
pub const LISTEN_VARIABLE: &str = "GREGOR_LISTEN_ADDRESS";

/// The limits of a domain name and of its labels (RFC 1035, section 2.3.4).
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Where the clients that cannot use the loopback interface reach a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalListener {
    /// The name or IP address that those clients get.
    pub(crate) host: String,
    /// The port of broker 1; `None` for free ports.
    first_port: Option<u16>,
    interface: IpAddr,
}

impl ExternalListener {
    /// Without an `interface`, it listens only on `host` if that is an IP address or `localhost`, and otherwise on all
    /// IPv4 addresses.
    ///
    /// # Errors
    /// No client could connect to `host`.
    pub fn new(host: &str, first_port: Option<u16>, interface: Option<IpAddr>) -> Result<Self, SupervisorError> {
        let implied = match host.parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() => address,
            Err(_) if host.eq_ignore_ascii_case("localhost") => Ipv4Addr::LOCALHOST.into(),
            Err(_) if is_host_name(host) => Ipv4Addr::UNSPECIFIED.into(),
            _ => {
                let advice = "write a name or an IP address without a port, such as host.docker.internal";
                let message = format!("clients cannot connect to --advertised-host {host:?}: {advice}");
                return Err(SupervisorError::invalid("advertised-host", message));
            }
        };
        Ok(Self { host: host.to_owned(), first_port, interface: interface.unwrap_or(implied) })
    }

    /// Returns whether it listens on every interface of this host.
    pub fn is_on_all_interfaces(&self) -> bool {
        self.interface.is_unspecified()
    }

    /// Returns the port of a broker: the last of its block, unless the ports are fixed.
    pub(crate) fn port_of(&self, broker: &LocalNode) -> Result<u16, SupervisorError> {
        let Some(first) = self.first_port else { return Ok(broker.block() + (BLOCK_PORTS - 1)) };
        let port = i32::from(first) + broker.id - 1;
        u16::try_from(port).map_err(|_| {
            let message = format!("broker {} would need the port {port}: write a lower --advertised-port", broker.id);
            SupervisorError::invalid("advertised-port", message)
        })
    }

    /// Returns the port of the schema registry, or 0 for any. The ports above the brokers' are for added brokers.
    pub(crate) fn registry_port(&self) -> u16 {
        self.first_port.map_or(0, |first| first.saturating_sub(1))
    }

    /// Returns the address to listen on.
    pub(crate) fn socket(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.interface, port)
    }

    /// Returns the address that a client is configured with.
    pub(crate) fn address(&self, port: u16) -> String {
        let host = &self.host;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// Container names may have underscores. A mistyped IP address must not pass for a name, which opens all interfaces.
fn is_host_name(host: &str) -> bool {
    let is_label = |label: &str| {
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    host.len() <= NAME_BYTES_MAX && host.split('.').all(is_label) && host.contains(char::is_alphabetic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_opens_all_interfaces_only_for_name_without_interface() {
        for (host, interface, socket, address) in [
            ("localhost", None, "127.0.0.1:7", "localhost:7"),
            ("172.17.0.1", None, "172.17.0.1:7", "172.17.0.1:7"),
            ("fd00::1", None, "[fd00::1]:7", "[fd00::1]:7"),
            ("ci_job.internal", None, "0.0.0.0:7", "ci_job.internal:7"),
            ("gateway", Some(Ipv4Addr::LOCALHOST.into()), "127.0.0.1:7", "gateway:7"),
        ] {
            let listener = ExternalListener::new(host, None, interface).unwrap();
            assert_eq!([listener.socket(7).to_string(), listener.address(7)], [socket, address]);
        }
    }

    #[test]
    fn listener_rejects_host_that_no_client_can_use() {
        for host in ["", "0.0.0.0", "::", "kafka:9092", "a,b", "172.17.0", "http://a", "bücher", &"a".repeat(64)] {
            assert!(ExternalListener::new(host, None, None).unwrap_err().is_usage(), "{host}");
        }
    }

    #[test]
    fn fixed_ports_follow_broker_ids_until_they_run_out() {
        let listener = ExternalListener::new("gateway", Some(65_534), None).unwrap();
        let ports = [1, 2, 3].map(|id| listener.port_of(&LocalNode { id, ..LocalNode::default() }).ok());
        assert_eq!(ports, [Some(65_534), Some(65_535), None]);
    }
}
