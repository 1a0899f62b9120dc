//! Pure. The bug zoo: historic bugs that the code can be told to have again, at the one place where each lived.
//!
//! Each is read through `runtime::mutant!` and is absent from the build that users deploy. A search that does not find
//! them is worth nothing, so `gregor sim selftest` looks for each.

mod historic;
mod likely;

/// A mutant.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// Its id, as `mutant!` names it.
    pub id: &'static str,
    /// Its short name.
    pub name: &'static str,
    /// Where the bug lived.
    pub source: &'static str,
    /// What it does.
    pub about: &'static str,
    /// The invariants that are expected to catch it.
    pub expected: &'static [&'static str],
    /// Seeds within which it must be caught.
    pub seeds_max: u64,
}

/// Every mutant that what is built allows.
pub fn all() -> impl Iterator<Item = &'static Mutant> {
    historic::ALL.iter().chain(likely::ALL)
}

/// The mutant with this id or name.
pub fn find(id_or_name: &str) -> Option<&'static Mutant> {
    all().find(|mutant| mutant.id.eq_ignore_ascii_case(id_or_name) || mutant.name == id_or_name)
}
