//! Computes the code version, and embeds the scenario files, so that a name resolves identically on every host.

#![allow(clippy::disallowed_methods, reason = "a build script runs on the build host")]

use std::{env, error::Error, fs, path::Path};

const SCENARIOS: &str = "../../scenarios";

fn main() -> Result<(), Box<dyn Error>> {
    code_version::emit()?;
    code_version::checkout::emit();
    println!("cargo:rerun-if-changed={SCENARIOS}");
    let scenarios = code_version::scenarios(SCENARIOS)?;
    fs::write(Path::new(&env::var("OUT_DIR")?).join("scenarios.rs"), format!("&{scenarios:?}"))?;
    Ok(())
}
