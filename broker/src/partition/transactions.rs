//! What a leader remembers about transactions besides its log: verification guards, the last markers, and the ages of
//! open transactions. [`super::replica::transactions`] explains why.

mod ages;
mod state;

pub(super) use state::{GuardKey, LeaderTransactions};
