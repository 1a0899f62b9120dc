//! The search for failing runs: [`swarm`] and [`plain`] generate scenarios, [`coverage`] measures what they reach,
//! [`shrink`] minimizes a failure, and a [`token`] replays it.

pub mod coverage;
#[cfg(test)]
mod keyed_draws;
pub mod plain;
pub mod shrink;
pub mod swarm;
pub mod token;

/// One in this many seeds is a plain scenario. `gregor sim selftest sweep --shard 25/25` runs only those.
const PLAIN_EVERY: u64 = 25;

/// Returns the scenario that `gregor sim selftest sweep` runs for a seed.
pub fn generate(seed: u64) -> scenario::Scenario {
    let generated = if seed.is_multiple_of(PLAIN_EVERY) { plain::scenario(seed) } else { swarm::scenario(seed) };
    scenario::Scenario { all_checks: true, ..generated }
}
