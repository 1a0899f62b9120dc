//! Loads the golden files from the subdirectories of `protocol/tests/golden`.

use bytes::Bytes;
use protocol::api::{API_VERSIONS, ApiKey, Plane, find};
use std::fs;
use std::path::Path;

/// Whether a frame is a request or a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Request,
    Response,
}

/// One captured frame, with the API key, version and direction from its file name.
#[derive(Clone, Debug)]
pub struct GoldenFrame {
    pub path: String,
    pub key: i16,
    pub version: i16,
    pub direction: Direction,
    pub bytes: Bytes,
}

impl GoldenFrame {
    /// Returns a listener type that serves the frame's API.
    pub fn plane(&self) -> Plane {
        find(ApiKey(self.key)).expect("golden files are of served APIs").planes[0]
    }

    pub fn is_unsupported_api_versions(&self) -> bool {
        self.key == API_VERSIONS.0 && !find(API_VERSIONS).expect("is in the table").serves(self.version)
    }
}

/// Returns all golden frames, sorted by path.
pub fn all() -> Vec<GoldenFrame> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../protocol/tests/golden");
    let mut found = Vec::new();
    for folder in fs::read_dir(&root).expect("the folder of golden files") {
        let folder = folder.expect("a readable folder").path();
        if !folder.is_dir() {
            continue;
        }
        let source = folder.file_name().expect("a name").to_string_lossy().into_owned();
        for file in fs::read_dir(&folder).expect("a readable folder") {
            let file = file.expect("a readable folder").path();
            let name = file.file_name().expect("a name").to_string_lossy().into_owned();
            found.push(golden(&source, &name, fs::read(&file).expect("a readable file")));
        }
    }
    found.sort_by(|one, other| one.path.cmp(&other.path));
    found
}

fn golden(source: &str, name: &str, bytes: Vec<u8>) -> GoldenFrame {
    let parts: Vec<&str> = name.split(['-', '.']).collect();
    let [key, version, _, direction, "bin"] = parts[..] else {
        panic!("{source}/{name} is not KEY-vVERSION-N.DIRECTION.bin")
    };
    GoldenFrame {
        path: format!("{source}/{name}"),
        key: key.parse().expect("a key"),
        version: version.trim_start_matches('v').parse().expect("a version"),
        direction: if direction == "req" { Direction::Request } else { Direction::Response },
        bytes: bytes.into(),
    }
}
