//! Pure. Counters over the client history, printed in the summary at the end of a run.

use crate::event::ClientEvent;
use std::fmt;

/// Record counts of a run. `sent = acknowledged + rejected + unknown` once every client has stopped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryStats {
    /// Records handed to a producer.
    pub sent: u64,
    /// Records that were acknowledged.
    pub acknowledged: u64,
    /// Records that were definitively rejected.
    pub rejected: u64,
    /// Records whose send has an indeterminate result.
    pub unknown: u64,
    /// Records that consumers received before the final drain.
    pub polled: u64,
    /// Records that the final drain read.
    pub drained: u64,
}

impl HistoryStats {
    /// Updates the counters for one event.
    pub fn count(&mut self, event: &ClientEvent) {
        match event {
            ClientEvent::SendInvoked { .. } => self.sent += 1,
            ClientEvent::SendAcknowledged { .. } => self.acknowledged += 1,
            ClientEvent::SendRejected { .. } => self.rejected += 1,
            ClientEvent::SendUnknown { .. } => self.unknown += 1,
            ClientEvent::Polled { reader: ClientEvent::DRAIN, .. } => self.drained += 1,
            ClientEvent::Polled { .. } => self.polled += 1,
            ClientEvent::PolledForeign { .. }
            | ClientEvent::PolledCorrupt { .. }
            | ClientEvent::RawSent { .. }
            | ClientEvent::RawReplied { .. }
            | ClientEvent::DeletionInvoked { .. }
            | ClientEvent::DeletionAcknowledged { .. } => {}
        }
    }
}

impl fmt::Display for HistoryStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sent, acknowledged, rejected, unknown, polled, drained } = self;
        write!(
            f,
            "sent {sent}  acknowledged {acknowledged}  rejected {rejected}  unknown {unknown}  polled {polled}  \
             drained {drained}"
        )
    }
}
