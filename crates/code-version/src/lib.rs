//! Computes the code version.

#![allow(clippy::disallowed_methods, reason = "a build script runs on the build host")]

use std::{env, error::Error, fs, hash::Hasher};

/// The files and directories that can change a simulated run, from the root of the workspace.
const INPUTS: &[&str] =
    &["Cargo.lock", "*/src", "crates/*/src", "crates/*/build.rs", "crates/protocol/messages", "scenarios", "vendor"];

/// The crates that only run on a real host.
const NEVER_SIMULATED: &[&str] = &["crates/administration", "crates/cli", "crates/console", "crates/supervisor"];

/// Other files in those directories are snapshots, or left by an editor.
const EXTENSIONS: &[&str] = &["json", "lock", "rs", "toml"];

fn main() -> Result<(), Box<dyn Error>> {
    env::set_current_dir("../..")?;
    let mut digest = fnv::FnvHasher::default();
    for pattern in INPUTS {
        let inputs = glob::glob(pattern)?.collect::<Result<Vec<_>, _>>()?;
        assert!(!inputs.is_empty(), "{pattern} matches nothing");
        for input in inputs.into_iter().filter(|input| !NEVER_SIMULATED.iter().any(|it| input.starts_with(it))) {
            println!("cargo:rerun-if-changed=../../{}", input.display());
            for file in glob::glob(&format!("{}/**/[!.]*", input.display()))?.chain([Ok(input)]) {
                let file = file?;
                if file.extension().is_some_and(|found| EXTENSIONS.iter().any(|extension| found == *extension)) {
                    digest.write(file.as_os_str().as_encoded_bytes());
                    digest.write(&fs::read(file)?);
                }
            }
        }
    }
    println!("cargo:rustc-env=GREGOR_CODE_VERSION={:08x}", digest.finish() >> 32);
    Ok(())
}
