//! Pure. Mutation testing: the catalogue of bugs that can be injected, each at the place in the code where it would
//! occur.
//!
//! The code declares each mutant with `#[mutant]` above its function, and release builds contain none of them.
//! `gregor sim selftest mutants` verifies that the random search catches every mutant. `auto` has the generated ones.

pub mod auto;
mod cleanup;
mod controller;
mod groups;
mod journal;
mod mirrors;
mod replication;
mod requests;
mod security;
mod shares;
mod storage;
mod streams;
mod tiering;
mod transactions;

/// A bug that can be injected to test the simulator.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// The name that `#[mutant]`, pins and replay tokens use. It describes the bug, in kebab case.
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
    pub fn is_reachable_in(&self, scenario: &scenario::Scenario) -> bool {
        (scenario.has_transactions() || !self.needs_transactions())
            && (scenario.has_share_groups() || !self.needs_share_group())
            && (scenario.has_internal_workload(&[scenario::InternalKind::Streams]) || !self.needs_streams_group())
            && (scenario.cluster.secured || !self.needs_security())
            && (scenario.has_internal_workload(&[scenario::InternalKind::Mirror]) || !self.needs_mirror())
            && (scenario.has_tiered_topic() || !self.needs_tiered_topic())
    }

    /// Returns whether only transactions execute the mutated code.
    pub fn needs_transactions(&self) -> bool {
        transactions::ALL.iter().any(|mutant| mutant.name == self.name)
    }

    fn needs_mirror(&self) -> bool {
        mirrors::ALL.iter().any(|mutant| mutant.name == self.name)
    }

    fn needs_tiered_topic(&self) -> bool {
        tiering::ALL.iter().any(|mutant| mutant.name == self.name)
    }

    fn needs_share_group(&self) -> bool {
        shares::ALL.iter().any(|mutant| mutant.name == self.name)
    }

    fn needs_streams_group(&self) -> bool {
        streams::ALL.iter().any(|mutant| mutant.name == self.name)
    }

    /// Returns whether only a secured cluster executes the mutated code.
    pub fn needs_security(&self) -> bool {
        security::ALL.iter().any(|mutant| mutant.name == self.name)
    }
}

/// Returns all mutants.
pub fn all() -> impl Iterator<Item = &'static Mutant> {
    [
        replication::ALL,
        requests::ALL,
        storage::ALL,
        journal::ALL,
        tiering::ALL,
        cleanup::ALL,
        controller::ALL,
        groups::ALL,
        shares::ALL,
        streams::ALL,
        transactions::ALL,
        security::ALL,
        mirrors::ALL,
    ]
    .into_iter()
    .flatten()
}

/// Returns the mutant with this name.
pub fn find(name: &str) -> Option<&'static Mutant> {
    all().find(|mutant| mutant.name == name)
}

/// Returns `names` if it is the name of a mutant, the id of an automatic one, or several of these with
/// commas between them.
///
/// # Errors
/// Returns a message if there is no such mutant.
pub fn resolve(names: &str) -> Result<String, String> {
    match names.split(',').find(|name| find(name).is_none() && auto::find(name).is_none()) {
        Some(name) => Err(format!("unknown mutant '{name}': see `gregor sim selftest list`")),
        None => Ok(names.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use collections::SortedSet;
    use instrumentation::sites::{SITES, SiteKind};

    #[test]
    fn catalogue_lists_each_mutant_of_the_code_once() {
        let sites = SITES.iter().filter(|site| site.kind == SiteKind::Mutant);
        let declared: SortedSet<&str> = sites.map(|site| site.name).collect();
        let mut listed: Vec<&str> = super::all().map(|mutant| mutant.name).collect();
        listed.sort_unstable();
        assert_eq!(listed, Vec::from_iter(declared));
    }
}
