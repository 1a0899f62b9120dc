//! Follows `docs/getting-started.md` as a reader does.

use super::{TestCluster, free_ports, terminal::Terminal};
use tempfile::TempDir;

#[test]
fn commands_of_getting_started_print_what_it_shows() {
    let directory = TempDir::with_prefix("gregor-getting-started-").expect("the directory is created");
    let base_port = free_ports(3);
    let terminal = Terminal::open(directory.path(), base_port);
    let _nodes = TestCluster::at(directory.path().join("gregor-data/cluster"), base_port);

    terminal.follow_page("getting-started.md");
}
