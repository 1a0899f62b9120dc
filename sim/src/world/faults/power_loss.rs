//! Power loss: sockets disappear without a FIN or RST, and only a random part of the unsynced data survives.
//!
//! The fault budget withholds a generated power loss if one more lossy replica would violate the
//! `min.insync.replicas` guarantee of any partition (KIP-966).

use super::{FaultKind, kill::Crash};

/// The `power-loss` fault. The node restarts when the fault ends.
pub const KIND: FaultKind = FaultKind {
    name: "power-loss",
    create: |target| Box::new(Crash { node: target.node, power: true }),
    strength: None,
    max_duration_ms: 8_000,
};
