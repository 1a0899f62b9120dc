//! The core of a protocol-aware proxy: it forwards one client connection to a broker, and injects faults at its
//! requests. An [`Interceptor`] decides which. The test kit's proxy and the one in front of a user's service share it.
//!
//! It reads and edits every API by its schema, and its sockets and timers are those of `runtime`, so it works in front
//! of real and of simulated brokers.

mod addresses;
mod forwarding;
pub mod rejection;
mod share_sessions;
pub mod subjects;

pub use addresses::with_addresses;
pub use forwarding::{Direction, Effect, FiredFault, FrameSink, FrameSource, Frames, Interceptor, When, forward};
