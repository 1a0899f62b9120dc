//! The search for failing runs: [`swarm`] and [`guide`] generate scenarios, [`driver`] runs them in parallel,
//! [`coverage`] measures what they reach, [`shrink`] minimizes a failure, and a [`token`] replays it.
//! [`repin`] finds new seeds for scenarios that no longer catch their mutants.

pub mod coverage;
pub mod driver;
pub mod guide;
#[cfg(test)]
mod keyed_draws;
pub mod repin;
pub mod shrink;
pub mod swarm;
pub mod token;
