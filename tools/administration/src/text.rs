//! Pure. Brokers and sizes, as messages name them.

use client::{BrokerId, admin::BrokerDescription, cluster::BrokerAddress};
use collections::SortedSet;
use protocol::wording::{comma_list, plural};

/// Returns `broker 4` or `brokers 4,5`.
pub fn brokers_named(ids: &SortedSet<BrokerId>) -> String {
    format!("{} {}", plural(ids.len(), "broker", "brokers"), comma_list(&Vec::from_iter(ids)))
}

/// Returns the `host:port` of a broker.
pub fn endpoint(broker: &BrokerDescription) -> String {
    let port = broker.port.try_into().unwrap_or_default();
    BrokerAddress { host: broker.host.clone(), port, rack: None }.endpoint()
}

/// Formats a size with a decimal unit, such as `1.5 MB`.
pub fn format_bytes(bytes: u64) -> String {
    let units = [("TB", 1e12), ("GB", 1e9), ("MB", 1e6), ("KB", 1e3)];
    match units.into_iter().find(|(_, factor)| bytes as f64 >= *factor) {
        Some((unit, factor)) => format!("{:.1} {unit}", bytes as f64 / factor),
        None => format!("{bytes} B"),
    }
}
