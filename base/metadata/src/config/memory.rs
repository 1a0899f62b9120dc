//! Pure. How the default memory budgets of a node follow the memory limit of its container.

use super::broker_keys;

/// With this much memory the budgets have their full size. Together they then take about half of it.
const FULL_BYTES: u64 = 4 << 30;
/// Below this limit the budgets shrink no further, because ordinary requests must still fit.
const LEAST_BYTES: u64 = 128 << 20;

/// The broker keys whose default is a budget. That of `queued.max.request.bytes` is -1, which the server interprets.
pub(super) const BUDGET_KEYS: [&str; 3] = [
    broker_keys::GREGOR_PRODUCER_IDS_MAX.name(),
    broker_keys::GREGOR_REMOTE_LOG_CACHE_BYTES.name(),
    broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE.name(),
];

/// The memory that a node's process may use, in bytes, if that is limited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimit(pub Option<u64>);

impl MemoryLimit {
    /// Returns the size of a budget under this limit, given its size without one.
    pub fn scale(self, full: usize) -> usize {
        let limit = self.0.unwrap_or(FULL_BYTES).clamp(LEAST_BYTES, FULL_BYTES);
        let scaled = full as u128 * u128::from(limit) / u128::from(FULL_BYTES);
        scaled as usize
    }
}
