//! The search for failing runs: [`swarm`] and [`guide`] generate scenarios, [`driver`] runs them in parallel,
//! [`coverage`] measures what they reach, [`shrink`] minimizes a failure, and a [`token`] replays it.

pub mod coverage;
pub mod driver;
pub mod guide;
pub mod shrink;
pub mod swarm;
pub mod token;
