//! Pure. Mutation testing: the catalogue of bugs that can be injected, each at the place in the code where it would
//! occur.
//!
//! The code declares each mutant with `runtime::mutated!`, and release builds contain none of them. `gregor sim
//! selftest` verifies that the random search catches every mutant. `auto` has the generated mutants.

pub mod auto;
mod historic;
mod likely;
mod security;
mod transactions;

/// A bug that can be injected to test the simulator.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// The id that `mutated!` takes.
    pub id: &'static str,
    /// A short descriptive name.
    pub name: &'static str,
    /// The origin of the bug, such as a KIP, a Jira issue or a Kafka class.
    pub source: &'static str,
    /// A description of the faulty behaviour.
    pub about: &'static str,
    /// The invariants that are expected to catch the mutant.
    pub expected: &'static [&'static str],
    /// The number of seeds within which the mutant must be caught.
    pub seeds_max: u64,
}

impl Mutant {
    /// Returns whether a run of this scenario can execute the mutated code.
    pub fn is_reachable_in(&self, scenario: &crate::scenario::Scenario) -> bool {
        let is_in = |list: &[Mutant]| list.iter().any(|mutant| mutant.id == self.id);
        (scenario.has_transactions() || !is_in(transactions::ALL))
            && (scenario.cluster.secured || !is_in(security::ALL))
    }
}

/// Returns all mutants.
pub fn all() -> impl Iterator<Item = &'static Mutant> {
    historic::ALL.iter().chain(transactions::ALL).chain(security::ALL).chain(likely::ALL)
}

/// Returns the mutant with this id or name.
pub fn find(id_or_name: &str) -> Option<&'static Mutant> {
    all().find(|mutant| mutant.id.eq_ignore_ascii_case(id_or_name) || mutant.name == id_or_name)
}

/// Returns the id of the hand-written or automatic mutant with this id or name.
///
/// # Errors
/// Returns a message if there is no such mutant.
pub fn resolve(id_or_name: &str) -> Result<String, String> {
    let id = find(id_or_name).map(|mutant| mutant.id);
    let id = id.or_else(|| auto::find(id_or_name).map(|mutant| mutant.id));
    id.map(str::to_owned).ok_or_else(|| format!("unknown mutant '{id_or_name}': see `gregor sim list`"))
}
