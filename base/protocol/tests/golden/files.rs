//! Loads the golden frames from `base/protocol/tests/golden/frames`, and generates those that no file there has.

#[path = "generated.rs"]
mod generated;

use bytes::Bytes;
use protocol::api::{API_TABLE, API_VERSIONS, ApiKey, Plane, find};
use std::fs;
use std::path::Path;

/// Whether a frame is a request or a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Request,
    Response,
}

/// One captured frame, with the API key, version and direction from its name.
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
        find(ApiKey(self.key)).expect("golden files use only supported APIs").planes[0]
    }

    pub fn is_unsupported_api_versions(&self) -> bool {
        self.key == API_VERSIONS.0 && !find(API_VERSIONS).expect("ApiVersions is a supported API").serves(self.version)
    }
}

/// Returns all golden frames, sorted by path. Each supported version of Kafka's APIs has a request and a response.
pub fn all() -> Vec<GoldenFrame> {
    // Every crate that includes this file is two levels below the root of the repository.
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../base/protocol/tests/golden/frames");
    let mut found = Vec::new();
    for file in fs::read_dir(folder).expect("the golden directory is readable") {
        let file = file.expect("the directory entry is readable").path();
        let source = file.file_stem().expect("the file has a name").to_string_lossy();
        let text = fs::read_to_string(&file).expect("the file is readable");
        found.extend(text.lines().map(|line| golden(&source, line)));
    }
    for api in API_TABLE.iter().filter(|api| !api.is_internal()) {
        for version in api.min..=api.max {
            for direction in [Direction::Request, Direction::Response] {
                if !found.iter().any(|file| (file.key, file.version, file.direction) == (api.key.0, version, direction))
                {
                    let path = format!("generated/{}-v{version} {direction:?}", api.key);
                    let bytes = generated::frame(api, version, direction == Direction::Request).into();
                    found.push(GoldenFrame { path, key: api.key.0, version, direction, bytes });
                }
            }
        }
    }
    found.sort_by(|one, other| one.path.cmp(&other.path));
    found.windows(2).for_each(|pair| assert_ne!(pair[0].path, pair[1].path, "two frames have one name"));
    found
}

fn golden(source: &str, line: &str) -> GoldenFrame {
    let (name, hex) = line.split_once(' ').unwrap_or((line, ""));
    let parts: Vec<&str> = name.split(['-', '.']).collect();
    let [key, version, _, direction @ ("req" | "resp")] = parts[..] else {
        panic!("{source}/{name} does not match KEY-vVERSION-N.DIRECTION")
    };
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("the frame is in hexadecimal");
    GoldenFrame {
        path: format!("{source}/{name}"),
        key: key.parse().expect("the API key is a number"),
        version: version.trim_start_matches('v').parse().expect("the version is a number"),
        direction: if direction == "req" { Direction::Request } else { Direction::Response },
        bytes: (0..hex.len()).step_by(2).map(byte).collect(),
    }
}
