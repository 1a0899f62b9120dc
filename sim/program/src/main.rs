//! The program `gregor-sim`: all of `gregor`, with the simulator and its built-in scenarios.

use sim::built_in::{BuiltIn, Checkout, Platform};

/// A run allocates many small values, for which this is faster than the C library.
///
/// On macOS it would start by calling madsim's replacements for the clock and for entropy. Their thread-local variables
/// can allocate there, and so call the allocator again.
#[cfg(not(target_os = "macos"))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    let scenarios = include!(concat!(env!("OUT_DIR"), "/scenarios.rs"));
    let checkout = Checkout {
        repository: env!("GREGOR_CHECKOUT_REPOSITORY"),
        commit: env!("GREGOR_CHECKOUT_COMMIT"),
        is_modified: env!("GREGOR_CHECKOUT_IS_MODIFIED") == "true",
    };
    let platform = Platform { target: env!("GREGOR_TARGET"), compiler: env!("GREGOR_COMPILER") };
    sim_commands::main(BuiltIn { code_version: env!("GREGOR_CODE_VERSION"), scenarios, checkout, platform })
}
