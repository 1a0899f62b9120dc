//! Identifies the source that a program was built from. A replay token carries it, and a `gregor` without the simulator
//! compares its own with that of `gregor-sim`.

/// Eight hexadecimal digits: a digest of every file that can change a simulated run. Those are the sources of all crates
/// but the command line, the built-in scenarios, and the versions of the dependencies.
pub static CODE_VERSION: &str = env!("GREGOR_CODE_VERSION");
