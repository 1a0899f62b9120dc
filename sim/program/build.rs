//! Computes the code version, and embeds the scenario files, so that a name resolves identically on every host.

#![allow(clippy::disallowed_methods, reason = "a build script runs on the build host")]

use std::{env, error::Error, fs, path::Path, process::Command};

const SCENARIOS: &str = "../../scenarios";

fn main() -> Result<(), Box<dyn Error>> {
    code_version::emit()?;
    code_version::checkout::emit();
    println!("cargo:rustc-env=GREGOR_TARGET={}", env::var("TARGET")?);
    println!("cargo:rustc-env=GREGOR_COMPILER={}", compiler()?);
    println!("cargo:rerun-if-changed={SCENARIOS}");
    let scenarios = code_version::scenarios(SCENARIOS)?;
    fs::write(Path::new(&env::var("OUT_DIR")?).join("scenarios.rs"), format!("&{scenarios:?}"))?;
    Ok(())
}

/// Returns the name and the version of the compiler, such as `rustc 1.95.0`.
fn compiler() -> Result<String, Box<dyn Error>> {
    let output = Command::new(env::var("RUSTC")?).arg("--version").output()?;
    let version = String::from_utf8(output.stdout)?;
    Ok(version.split_whitespace().take(2).collect::<Vec<_>>().join(" "))
}
