//! Follows `docs/tutorial.md` and its chapters as a reader does, on one cluster.
//!
//! The figures of simulated runs change with the code, so they are in `text` blocks, and the scenarios bound them.

use super::{
    fixture::{TestCluster, free_ports},
    terminal::Terminal,
};
use std::{fs, path::Path};
use tempfile::TempDir;

/// Returns the pages of the tutorial in the order of the book's contents, relative to its folder.
fn pages(contents: &str) -> Vec<&str> {
    let targets = contents.split(['(', ')']);
    targets.filter(|target| target.starts_with("tutorial")).collect()
}

#[test]
fn commands_of_tutorial_print_what_it_shows() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let docs = repository.join("docs");
    let pages = pages(include_str!("../../../../../docs/SUMMARY.md"));
    let chapters = fs::read_dir(docs.join("tutorial")).expect("the chapters are listed").count();
    assert_eq!(pages.len(), chapters + 1, "{pages:?}");

    let directory = TempDir::with_prefix("gregor-tutorial-").expect("the directory is created");
    for file in fs::read_dir(repository.join("examples/tutorial")).expect("the examples are listed") {
        let file = file.expect("the entry is readable");
        fs::copy(file.path(), directory.path().join(file.file_name())).expect("the file is copied");
    }

    let base_port = free_ports(3);
    let terminal = Terminal::open(directory.path(), base_port);
    let _nodes = TestCluster::at(directory.path().join("gregor-data/cluster"), base_port);
    for page in pages {
        terminal.follow_page(page);
    }
}
