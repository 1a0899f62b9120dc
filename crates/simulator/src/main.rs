//! The program `gregor-sim`: all of `gregor`, with the simulator and its built-in scenarios.

use sim::built_in::BuiltIn;

/// Only `make simulator` enables this. Tests keep the allocator of the release build, because they measure a node's
/// memory.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    let scenarios = include!(concat!(env!("OUT_DIR"), "/scenarios.rs"));
    sim_cli::main(BuiltIn { code_version: env!("GREGOR_CODE_VERSION"), scenarios })
}
