//! Pure. The automatic mutants that `#[mutate]` generates, and those of them on which the search is scored.

use collections::SortedMap;
pub use instrumentation::auto::{AutoMutant, Layer, REPORT, all};

/// Returns the automatic mutant with this id.
pub fn find(id: &str) -> Option<&'static AutoMutant> {
    instrumentation::auto::FUNCTIONS.iter().copied().flatten().find(|mutant| mutant.id == id)
}

/// Returns the ids of the mutants on which the search is scored, for each half of the benchmark.
pub fn benchmark() -> SortedMap<String, Vec<String>> {
    toml::from_str(include_str!("benchmark.toml")).expect("benchmark.toml has lists of ids")
}
