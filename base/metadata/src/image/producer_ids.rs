//! Pure. The state of producer id allocation.

use protocol::ids::ProducerId;
use serde::{Deserialize, Serialize};

/// The controller allocates producer ids to brokers in blocks (KIP-730), and never allocates an id twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdsImage {
    /// The first unallocated producer id.
    pub next_producer_id: ProducerId,
}
