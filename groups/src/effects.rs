//! Pure. The output of a group state machine: records to append, and responses to completed requests.

use crate::record::Record;

/// Identifies a pending request until it gets its response. The caller of the state machine allocates tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The work that the caller must do, in order: append the records as one batch, then send the responses once that batch
/// and all records that the operation observed are committed.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Effects<Response> {
    /// The records to append.
    pub records: Vec<Record>,
    /// The responses to send, each with the ticket of its request.
    pub responses: Vec<(Ticket, Response)>,
}

impl<Response> Default for Effects<Response> {
    fn default() -> Self {
        Self { records: Vec::new(), responses: Vec::new() }
    }
}

impl<Response> Effects<Response> {
    /// Creates effects with one response and no records.
    pub fn response(ticket: Ticket, response: Response) -> Self {
        Self { records: Vec::new(), responses: vec![(ticket, response)] }
    }

    /// Appends the records and responses of `more`.
    pub fn extend(&mut self, more: Self) {
        self.records.extend(more.records);
        self.responses.extend(more.responses);
    }
}
