//! Pure. Brokers, lists and sizes, as messages name them.

use client::{BrokerId, admin::BrokerDescription, cluster::BrokerAddress};
use collections::SortedSet;
use protocol::wording::{comma_list, plural};

pub use protocol::wording::format_bytes;

/// The most items that [`some_of`] names.
const EXAMPLES_MAX: usize = 5;

/// Lists the first few items, and counts the others.
pub fn some_of(items: &[impl ToString]) -> String {
    let names: Vec<String> = items.iter().take(EXAMPLES_MAX).map(ToString::to_string).collect();
    match items.len() - names.len() {
        0 => names.join(", "),
        others => format!("{} and {others} more", names.join(", ")),
    }
}

/// Parses a number of bytes with an optional unit, such as `700`, `50MB` or `1.5 GiB`.
pub fn parse_bytes(text: &str) -> Option<u64> {
    const UNITS: [(&str, u64); 10] = [
        ("", 1),
        ("B", 1),
        ("KB", 1_000),
        ("MB", 1_000_000),
        ("GB", 1_000_000_000),
        ("TB", 1_000_000_000_000),
        ("KiB", 1 << 10),
        ("MiB", 1 << 20),
        ("GiB", 1 << 30),
        ("TiB", 1 << 40),
    ];
    let is_in_number = |symbol: char| symbol.is_ascii_digit() || symbol == '.';
    let (number, unit) = text.split_at(text.find(|symbol| !is_in_number(symbol)).unwrap_or(text.len()));
    let (_, factor) = UNITS.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(unit.trim()))?;
    match number.parse::<u64>() {
        Ok(whole) => whole.checked_mul(factor),
        Err(_) if factor == 1 => None,
        Err(_) => {
            let bytes = (number.parse::<f64>().ok()? * factor as f64).round();
            (bytes < u64::MAX as f64).then_some(bytes as u64)
        }
    }
}

/// Returns `broker 4` or `brokers 4,5`.
pub fn brokers_named(ids: &SortedSet<BrokerId>) -> String {
    format!("{} {}", plural(ids.len(), "broker", "brokers"), comma_list(&Vec::from_iter(ids)))
}

/// Returns the `host:port` of a broker.
pub fn endpoint(broker: &BrokerDescription) -> String {
    let port = broker.port.try_into().unwrap_or_default();
    BrokerAddress { host: broker.host.clone(), port, rack: None }.endpoint()
}
