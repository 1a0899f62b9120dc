//! Instrumentation macros for simulation testing: coverage points, rare behavior injection and mutants.
//!
//! Each macro (`sometimes!`, `reachable!`, `buggify!`, `mutant!`) has two definitions. With the simulator, it registers
//! its name at link time; without the simulator, it compiles to nothing.

/// Registers a macro call site at link time, so that a sweep can report the sites that it never reached.
#[cfg(madsim)]
#[doc(hidden)]
#[macro_export]
macro_rules! __site {
    ($kind:ident, $name:expr) => {{
        #[$crate::__private::linkme::distributed_slice($crate::observe::SITES)]
        #[linkme(crate = $crate::__private::linkme)]
        static SITE: $crate::observe::Site =
            $crate::observe::Site { kind: $crate::observe::SiteKind::$kind, name: $name, file: file!(), line: line!() };
        &SITE
    }};
}

/// Declares a coverage point: the condition must be true at least once in a sweep. Only counts hits, and never fails a
/// run.
#[cfg(madsim)]
#[macro_export]
macro_rules! sometimes {
    ($condition:expr, $name:literal) => {{
        let site = $crate::__site!(Sometimes, $name);
        if $condition {
            $crate::observe::__reached(site);
        }
    }};
}

/// Declares a conditional coverage point; a no-op in a build without the simulator.
#[cfg(not(madsim))]
#[macro_export]
macro_rules! sometimes {
    ($condition:expr, $name:literal) => {{
        if false {
            let _: bool = $condition;
        }
    }};
}

/// Declares a coverage point: this line must be reached at least once in a sweep.
#[cfg(madsim)]
#[macro_export]
macro_rules! reachable {
    ($name:literal) => {{
        $crate::observe::__reached($crate::__site!(Reachable, $name));
    }};
}

/// Declares a coverage point; a no-op in a build without the simulator.
#[cfg(not(madsim))]
#[macro_export]
macro_rules! reachable {
    ($name:literal) => {{}};
}

/// Returns whether to take a rare but legal code path. If the run enables buggify, each named site is active in a
/// quarter of the runs, and an active site returns `true` a quarter of the time. Always `false` outside a simulation.
#[cfg(madsim)]
#[macro_export]
macro_rules! buggify {
    ($name:literal) => {
        $crate::observe::__buggify($crate::__site!(Buggify, $name))
    };
}

/// Returns whether to take a rare but legal code path; always `false` in a build without the simulator.
#[cfg(not(madsim))]
#[macro_export]
macro_rules! buggify {
    ($name:literal) => {
        false
    };
}

/// Returns whether the mutant (injected bug) with this id is enabled in this run. Always `false` in a real server.
#[cfg(madsim)]
#[macro_export]
macro_rules! mutant {
    ($id:literal) => {{
        let site = $crate::__site!(Mutant, $id);
        $crate::observe::__mutant(site, const { $crate::observe::name_hash($id) })
    }};
}

/// Returns whether a mutant is enabled; always `false` in a build without the simulator.
#[cfg(not(madsim))]
#[macro_export]
macro_rules! mutant {
    ($id:literal) => {
        false
    };
}

/// Records that the enabled mutant with this id took a different branch than the correct code would.
#[cfg(madsim)]
#[macro_export]
macro_rules! mutant_diverged {
    ($id:literal) => {
        $crate::observe::__mutant_diverged($id)
    };
}

/// Records that a mutant took a different branch; a no-op in a build without the simulator.
#[cfg(not(madsim))]
#[macro_export]
macro_rules! mutant_diverged {
    ($id:literal) => {{}};
}
