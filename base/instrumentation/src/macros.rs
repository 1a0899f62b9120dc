//! Instrumentation macros for simulation testing: coverage points, marks, rare behavior injection and mutants.
//!
//! Each macro (`sometimes!`, `reachable!`, `mark!`, `buggify!`, `mutated!`) has two definitions. With the simulator,
//! it registers its name at link time; without the simulator, it compiles to nothing.

/// Registers a macro call site at link time, so that a sweep can report the sites that it never reached.
#[cfg(feature = "simulation")]
#[doc(hidden)]
#[macro_export]
macro_rules! __site {
    ($kind:ident, $name:expr) => {{
        #[$crate::__linkme::distributed_slice($crate::sites::SITES)]
        #[linkme(crate = $crate::__linkme)]
        static SITE: $crate::sites::Site =
            $crate::sites::Site { kind: $crate::sites::SiteKind::$kind, name: $name, file: file!(), line: line!() };
        &SITE
    }};
}

/// Declares a coverage point: the condition must be true at least once in a sweep. Only counts hits, and never fails a
/// run.
#[cfg(feature = "simulation")]
#[macro_export]
macro_rules! sometimes {
    ($condition:expr, $name:literal) => {{
        let site = $crate::__site!(Sometimes, $name);
        if $condition {
            $crate::sites::__reached(site);
        }
    }};
}

/// Declares a conditional coverage point; a no-op in a build without the simulator.
#[cfg(not(feature = "simulation"))]
#[macro_export]
macro_rules! sometimes {
    ($condition:expr, $name:literal) => {{
        if false {
            let _: bool = $condition;
        }
    }};
}

/// Declares a coverage point: this line must be reached at least once in a sweep.
#[cfg(feature = "simulation")]
#[macro_export]
macro_rules! reachable {
    ($name:literal) => {{
        $crate::sites::__reached($crate::__site!(Reachable, $name));
    }};
}

/// Declares a coverage point; a no-op in a build without the simulator.
#[cfg(not(feature = "simulation"))]
#[macro_export]
macro_rules! reachable {
    ($name:literal) => {{}};
}

/// Declares a mark: the branch that a scenario was written to test, or with a condition, the case within a branch.
///
/// A scenario that names the mark in `marks` fails if its run does not reach it. Unlike a coverage point, a sweep need
/// not reach it. The idea is from TigerBeetle's `marks.zig`.
#[cfg(feature = "simulation")]
#[macro_export]
macro_rules! mark {
    ($name:literal) => {{
        $crate::sites::__reached($crate::__site!(Mark, $name));
    }};
    ($condition:expr, $name:literal) => {{
        if $condition {
            $crate::mark!($name);
        }
    }};
}

/// Declares a mark; a no-op in a build without the simulator.
#[cfg(not(feature = "simulation"))]
#[macro_export]
macro_rules! mark {
    ($name:literal) => {{}};
    ($condition:expr, $name:literal) => {{
        if false {
            let _: bool = $condition;
        }
    }};
}

/// Returns whether to take a rare but legal code path. If the run enables buggify, each named site is active in a
/// quarter of the runs, and an active site returns `true` a quarter of the time. Always `false` outside a simulation.
///
/// The name is an identifier, such as `late-follower-fetch`. It keys the draws: changing it changes what a seed does.
#[cfg(feature = "simulation")]
#[macro_export]
macro_rules! buggify {
    ($name:literal) => {
        $crate::sites::__buggify($crate::__site!(Buggify, $name))
    };
}

/// Returns whether to take a rare but legal code path; always `false` in a build without the simulator.
#[cfg(not(feature = "simulation"))]
#[macro_export]
macro_rules! buggify {
    ($name:literal) => {
        false
    };
}

/// Declares a mutant (injected bug): yields `correct`, or `mutant` if the run enables the mutant with this name.
///
/// The attribute [`mutant`](crate::mutant) expands to this macro. Call it directly only where the attribute cannot
/// reach, such as in the arguments of another macro.
///
/// `correct` is always evaluated, and `mutant` only if it is enabled. The run counts a divergence whenever the two
/// differ. `correct` must be an expression that the code would have without the mutant.
#[cfg(feature = "simulation")]
#[macro_export]
macro_rules! mutated {
    ($name:literal, $correct:expr, $mutant:expr $(,)?) => {{
        let site = $crate::__site!(Mutant, $name);
        let correct = $correct;
        if $crate::hooks::is_mutant_enabled(const { $crate::name_hash($name) }) {
            $crate::sites::__mutated(site, correct, $mutant)
        } else {
            correct
        }
    }};
}

/// Declares a mutant; always `correct` in a build without the simulator.
#[cfg(not(feature = "simulation"))]
#[macro_export]
macro_rules! mutated {
    ($name:literal, $correct:expr, $mutant:expr $(,)?) => {{
        let correct = $correct;
        // The dead branch type-checks the mutant, and keeps its imports in use.
        if false { $mutant } else { correct }
    }};
}
