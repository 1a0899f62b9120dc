//! The call sites of the macros, registered at link time, and the functions that their expansions call.

use crate::hooks;

/// The macro that declared an instrumentation site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SiteKind {
    /// `sometimes!`: a condition that must be true in some run of a sweep.
    Sometimes,
    /// `reachable!`: a line that some run of a sweep must reach.
    Reachable,
    /// `mark!`: a line that the scenarios which name it must reach.
    Mark,
    /// `buggify!`: a rare but legal code path.
    Buggify,
    /// `#[mutant]` or `mutated!`: an injected bug that a run can enable.
    Mutant,
}

/// An instrumentation site: one call of `sometimes!`, `reachable!`, `mark!`, `buggify!` or `mutated!`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Site {
    /// The macro that declared the site.
    pub kind: SiteKind,
    /// The site's name; several sites may share one.
    pub name: &'static str,
    /// The source file, as returned by `file!()`.
    pub file: &'static str,
    /// The line in the source file.
    pub line: u32,
}

/// All sites linked into this program, in link order; [`sites`] sorts them.
#[linkme::distributed_slice]
pub static SITES: [Site];

/// Returns all sites linked into this program, sorted by kind and name.
pub fn sites() -> Vec<Site> {
    let mut sites: Vec<Site> = SITES.iter().copied().collect();
    sites.sort();
    sites
}

#[doc(hidden)]
#[inline]
pub fn __reached(site: &'static Site) {
    if let Some(hooks) = hooks::installed() {
        (hooks.count_reached)(site.name);
    }
}

#[doc(hidden)]
#[inline]
pub fn __buggify(site: &'static Site) -> bool {
    hooks::installed().is_some_and(|hooks| (hooks.buggify)(site.name))
}

#[doc(hidden)]
#[cold]
pub fn __mutated<T: PartialEq>(site: &'static Site, correct: T, mutant: T) -> T {
    __reached(site);
    if let Some(hooks) = hooks::installed().filter(|_| mutant != correct) {
        (hooks.count_diverged)(site.name);
    }
    mutant
}
