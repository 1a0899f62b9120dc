//! Pure. The `host:port` addresses that nodes give each other.

/// Returns `host:port`, with an IPv6 host in brackets.
pub fn host_and_port(host: &str, port: impl std::fmt::Display) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns whether only the host itself can reach a `host:port`.
pub fn is_loopback(address: &str) -> bool {
    ["localhost:", "127.", "[::1]:"].iter().any(|host| address.starts_with(*host))
}
