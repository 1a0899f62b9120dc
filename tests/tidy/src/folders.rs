//! Checks the manifests against the picture in ARCHITECTURE.md, which defines the layers of the top-level folders.
//!
//! Each row of boxes is a layer. A box starts with the name of its folder, and has its crates in square brackets.

use crate::manifests::{Crate, crates};
use crate::repository::{assert_none, read};
use collections::{SortedMap, SortedSet};

#[derive(Default)]
struct Picture<'a> {
    /// The row of each folder. The numbers grow downwards.
    rows: SortedMap<&'a str, usize>,
    /// The folder and the name of each crate.
    crates: SortedSet<(&'a str, &'a str)>,
}

impl<'a> Picture<'a> {
    fn parse(drawing: &'a str) -> Self {
        let mut picture = Self::default();
        let mut row = 0;
        let mut folders_of_row = Vec::new();
        for line in drawing.lines() {
            let Some(boxes) = line.trim().strip_prefix('│') else {
                row += 1;
                folders_of_row.clear();
                continue;
            };

            for (column, text) in boxes.split('│').enumerate() {
                for word in text.split_whitespace() {
                    if let Some(folder) = word.strip_suffix('/') {
                        folders_of_row.push(folder);
                        picture.rows.insert(folder, row);
                    } else if word.starts_with('[') {
                        picture.crates.insert((folders_of_row[column], word.trim_matches(['[', ']'])));
                    }
                }
            }
        }
        picture
    }

    fn misplaced_crates(&self, crates: &'a [Crate]) -> Vec<String> {
        let actual: SortedSet<(&str, &str)> = crates.iter().map(|member| (member.folder(), &*member.name)).collect();
        let mut problems = Vec::new();
        for (folder, name) in actual.difference(&self.crates) {
            problems.push(format!("the picture lacks [{name}] in {folder}/"));
        }
        for (folder, name) in self.crates.difference(&actual) {
            problems.push(format!("the picture has [{name}] in {folder}/, where there is no such crate"));
        }
        problems
    }

    fn is_above(&self, upper: &str, lower: &str) -> bool {
        match (self.rows.get(upper), self.rows.get(lower)) {
            (Some(upper_row), Some(lower_row)) => upper_row < lower_row,
            _ => false,
        }
    }

    fn dependencies_against_layers(&self, crates: &[Crate]) -> Vec<String> {
        let mut problems = Vec::new();
        for user in crates {
            let dependencies = [user.listed_in("dependencies"), user.listed_in("build-dependencies")].concat();
            for used in crates.iter().filter(|other| dependencies.contains(&other.name.as_str())) {
                if user.folder() != used.folder() && !self.is_above(user.folder(), used.folder()) {
                    problems.push(format!("{} depends on {}, which is not below it", user.directory, used.directory));
                }
            }
        }
        problems
    }
}

fn architecture_drawing() -> String {
    read("ARCHITECTURE.md").split("```").nth(1).expect("the first code block is the picture").to_owned()
}

#[test]
fn picture_has_each_crate_in_its_folder() {
    let mut crates = crates();
    crates.retain(|member| member.folder() != "tests");
    assert_none(&Picture::parse(&architecture_drawing()).misplaced_crates(&crates));
}

#[test]
fn dependencies_between_folders_point_downwards() {
    assert_none(&Picture::parse(&architecture_drawing()).dependencies_against_layers(&crates()));
}

const EXAMPLE: &str = "
    │ left/  │ right/ │
    │ [a]    │ [b]    │
    ├────────┴────────┤
    │ low/ [c] [d]    │";

#[test]
fn check_rejects_crate_in_wrong_box() {
    let crates = ["left/a", "left/b", "low/c", "low/d"].map(|directory| Crate::example(directory, ""));
    assert_eq!(
        Picture::parse(EXAMPLE).misplaced_crates(&crates),
        ["the picture lacks [b] in left/", "the picture has [b] in right/, where there is no such crate"]
    );
}

#[test]
fn check_rejects_sideways_and_upward_dependency_except_for_tests() {
    let crates = [
        Crate::example("left/a", "dependencies = { b = '1', c = '1' }"),
        Crate::example("right/b", "dev-dependencies.a = '1'"),
        Crate::example("low/c", "dependencies.d = '1'"),
        Crate::example("low/d", "build-dependencies.b = '1'"),
    ];
    assert_eq!(
        Picture::parse(EXAMPLE).dependencies_against_layers(&crates),
        ["left/a depends on right/b, which is not below it", "low/d depends on right/b, which is not below it"]
    );
}
