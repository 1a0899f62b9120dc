//! Pure. The output of a group state machine: records to append, and responses to completed requests.

use crate::{record::Record, shard::PreparedChange};

pub use protocol::coordinator::Ticket;

/// The records of `__consumer_offsets` to append, the changes that take effect with them, and the responses to send
/// once they are committed.
pub type Effects<Response> = protocol::coordinator::Effects<Record, Response, PreparedChange>;
