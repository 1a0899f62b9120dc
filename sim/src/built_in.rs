//! The code version and the built-in scenarios, which the program passes in when it starts.
//!
//! They are not constants of this crate, because it would then be recompiled after each edit of a scenario.

use std::sync::OnceLock;

/// What is built into the program that links the simulator.
#[derive(Clone, Copy)]
pub struct BuiltIn {
    /// The digest of the source code.
    pub code_version: &'static str,
    /// The name and the TOML text of each scenario.
    pub scenarios: &'static [(&'static str, &'static str)],
    /// Where the source code came from.
    pub checkout: Checkout,
    /// For what and with what it was compiled.
    pub platform: Platform,
}

/// The platform of a build. No run should depend on it.
#[derive(Clone, Copy, Default)]
pub struct Platform {
    /// The target, such as `aarch64-apple-darwin`.
    pub target: &'static str,
    /// The compiler, such as `rustc 1.95.0`.
    pub compiler: &'static str,
}

/// The state of the Git clone in which the program was built.
#[derive(Clone, Copy, Default)]
pub struct Checkout {
    /// The `OWNER/NAME` of its origin on GitHub, or an empty string.
    pub repository: &'static str,
    /// The whole hash of its commit, or an empty string.
    pub commit: &'static str,
    /// Whether its files differed from that commit.
    pub is_modified: bool,
}

static INSTALLED: OnceLock<BuiltIn> = OnceLock::new();

impl BuiltIn {
    /// Makes these the values of this process, unless it has some. A program that names scenarios, generates them or
    /// prints replay tokens must call this first.
    pub fn install(self) {
        INSTALLED.get_or_init(|| self);
    }
}

/// Returns [`BuiltIn::code_version`].
pub fn code_version() -> &'static str {
    installed().code_version
}

/// Returns [`BuiltIn::scenarios`].
pub fn scenarios() -> &'static [(&'static str, &'static str)] {
    installed().scenarios
}

/// Returns [`BuiltIn::checkout`].
pub fn checkout() -> Checkout {
    installed().checkout
}

/// Returns [`BuiltIn::platform`].
pub fn platform() -> Platform {
    installed().platform
}

#[cfg(not(test))]
fn installed() -> &'static BuiltIn {
    INSTALLED.get().expect("the program has called BuiltIn::install")
}

/// Unit tests read the scenarios from the source tree.
#[cfg(test)]
fn installed() -> &'static BuiltIn {
    INSTALLED.get_or_init(|| {
        let files = code_version::scenarios("../scenarios").expect("the scenarios are readable").leak();
        let scenarios: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
        BuiltIn {
            code_version: "00000000",
            scenarios: scenarios.leak(),
            checkout: Checkout::default(),
            platform: Platform::default(),
        }
    })
}
