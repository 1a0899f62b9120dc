//! What the build scripts of the two programs read from the source tree: the code version, and the built-in scenarios.
//!
//! Both depend on whole directories. Only the packages that link a program may use them, so that an edited scenario,
//! snapshot or test file recompiles no library.

#![allow(clippy::disallowed_methods, reason = "a build script runs on the build host")]

pub mod checkout;

use std::{error::Error, fs, hash::Hasher, path::Path};

/// The files and directories of the source code, from the root of the workspace.
const INPUTS: &[&str] = &[
    "Cargo.lock",
    // It selects the features of the dependencies.
    "Cargo.toml",
    // A pattern would also match a project that a user keeps in the clone.
    "broker/src",
    "client/src",
    "controller/src",
    "node/src",
    "sim/src",
    "base/*/src",
    "base/*/build.rs",
    "base/protocol/messages",
    "broker/*/src",
    "experiment/*/src",
    "sim/*/src",
    "sim/*/build.rs",
    "tools/*/src",
    "tools/*/build.rs",
    "scenarios",
];

/// Other files in those directories are snapshots, or left by an editor.
const EXTENSIONS: &[&str] = &["json", "lock", "rs", "toml"];

/// The root of the workspace, from the directory in which Cargo runs the build script of either program.
const ROOT: &str = "../..";

/// Sets `GREGOR_CODE_VERSION` for the package whose build script calls this.
///
/// The version is eight hexadecimal digits: a digest of the source code and the scenarios. A replay token
/// carries it, and `gregor-sim` compares its own with that of the `gregor` that has started it.
///
/// # Errors
/// A source file cannot be read.
pub fn emit() -> Result<(), Box<dyn Error>> {
    let mut digest = fnv::FnvHasher::default();
    for pattern in INPUTS {
        let inputs = glob::glob(&format!("{ROOT}/{pattern}"))?.collect::<Result<Vec<_>, _>>()?;
        assert!(!inputs.is_empty(), "{pattern} matches nothing");
        for input in inputs {
            println!("cargo:rerun-if-changed={}", input.display());
            for file in glob::glob(&format!("{}/**/[!.]*", input.display()))?.chain([Ok(input)]) {
                let file = file?;
                let is_source =
                    file.extension().is_some_and(|found| EXTENSIONS.iter().any(|extension| found == *extension));
                if is_source && !is_in_run_directory(&file) {
                    digest.write(file.as_os_str().as_encoded_bytes());
                    digest.write(&fs::read(file)?);
                }
            }
        }
    }
    println!("cargo:rustc-env=GREGOR_CODE_VERSION={:08x}", digest.finish() >> 32);
    Ok(())
}

/// A failed run leaves files in its working directory, which Git ignores and another clone lacks.
fn is_in_run_directory(path: &Path) -> bool {
    path.iter().any(|name| name == "gregor-runs")
}

/// Returns the name and the text of each scenario below `folder`, in the order of their paths. The name is the path
/// from `folder`, without `.toml`.
///
/// # Errors
/// A file cannot be read.
pub fn scenarios(folder: &str) -> Result<Vec<(String, String)>, Box<dyn Error>> {
    let mut all = Vec::new();
    for path in glob::glob(&format!("{folder}/**/[!.]*.toml"))? {
        let path = path?;
        if is_in_run_directory(&path) {
            continue;
        }
        all.push((path.strip_prefix(folder)?.with_extension("").display().to_string(), fs::read_to_string(&path)?));
    }
    assert!(!all.is_empty(), "{folder} has no scenario");
    Ok(all)
}
