//! Embeds the scenario files in the crate, so that a scenario name resolves identically on every host.

#![allow(clippy::disallowed_methods, reason = "a build script runs on the build host")]

use std::{env, error::Error, fmt::Write, fs, path::Path};

const SCENARIOS: &str = "../scenarios";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={SCENARIOS}");
    let mut entries = String::new();
    for path in glob::glob(&format!("{SCENARIOS}/**/[!.]*.toml"))? {
        let path = path?;
        let name = path.strip_prefix(SCENARIOS)?.with_extension("");
        writeln!(entries, "    ({name:?}, {:?}),", fs::read_to_string(&path)?)?;
    }
    fs::write(Path::new(&env::var("OUT_DIR")?).join("scenarios.rs"), format!("&[\n{entries}]"))?;
    Ok(())
}
