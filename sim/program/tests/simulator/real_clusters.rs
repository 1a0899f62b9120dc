//! Tests that need both `gregor-sim` and a cluster of real processes. They mostly wait, and have timeouts, so the
//! Makefile selects them by the name of this module, and runs them without `nice`.

use super::gregor_path;
use std::ops::Range;

#[allow(dead_code, reason = "shared with the tests of gregor")]
#[path = "../../../../tools/gregor/tests/cluster/fixture.rs"]
mod fixture;
mod scenarios;
#[path = "../../../../tools/gregor/tests/cluster/terminal.rs"]
mod terminal;
mod test_command;
mod tutorial;

/// The range of the clusters' base ports. `tools/gregor/tests/cluster.rs` runs at the same time, with higher ports.
const BASE_PORTS: Range<u16> = 2_000..5_000;
