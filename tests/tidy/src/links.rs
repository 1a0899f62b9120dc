//! Checks that the book has every page of the documentation, and that the links in it lead somewhere.

use crate::repository::{Files, assert_none, exists, files_of, read_all, regex};
use collections::SortedSet;

const CONTENTS: &str = "docs/SUMMARY.md";
/// The last section of this page lists the pages that are not in the manual. `packaging/book` adds them to the book.
const CONTRIBUTING: &str = "CONTRIBUTING.md";
const CONTRIBUTOR_PAGES: &str = "## Pages for contributors";

struct Link {
    /// The path from the root of the repository.
    file: String,
    /// Empty in a link to the whole file.
    anchor: String,
}

/// Returns the lines of a Markdown page that are not in a code block.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// Returns the relative links of the page at `path`.
fn links(path: &str, page: &str) -> Vec<Link> {
    let link = regex(r"\]\((?<target>[^)#:]*)#?(?<anchor>[^):]*)\)");
    let all = prose(page).flat_map(|line| link.captures_iter(line));
    all.map(|found| Link { file: resolve(path, &found["target"]), anchor: found["anchor"].to_owned() }).collect()
}

/// Returns the file that the page at `path` means by `target`.
fn resolve(path: &str, target: &str) -> String {
    if target.is_empty() {
        return path.to_owned();
    }

    let mut components: Vec<&str> = path.split('/').collect();
    components.pop();
    for component in target.split('/').filter(|component| *component != ".") {
        if component == ".." && components.last().is_some_and(|last| *last != "..") {
            components.pop();
        } else {
            components.push(component);
        }
    }
    components.join("/")
}

/// Returns the anchors of a page's headings, as GitHub and mdBook form them.
fn anchors(page: &str) -> Vec<String> {
    let headings = prose(page).filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim());
    let is_dropped = |letter: char| !letter.is_alphanumeric() && !"-_ ".contains(letter);
    headings.map(|heading| heading.to_lowercase().replace(is_dropped, "").replace(' ', "-")).collect()
}

fn book_problems(pages: &Files) -> Vec<String> {
    let mut chapters: SortedSet<String> = links(CONTENTS, &pages[CONTENTS]).into_iter().map(|link| link.file).collect();
    chapters.insert(CONTENTS.to_owned());
    if let Some((_, list)) = pages.get(CONTRIBUTING).and_then(|page| page.split_once(CONTRIBUTOR_PAGES)) {
        chapters.extend(links(CONTRIBUTING, list).into_iter().map(|link| link.file));
    }

    let mut problems = Vec::new();
    for (path, page) in pages {
        if !chapters.contains(path) {
            if path.starts_with("docs/") {
                problems.push(format!("{path} is not in SUMMARY.md"));
            }
            continue;
        }

        for Link { file, anchor } in links(path, page) {
            let target = pages.get(&file);
            if target.is_none() && !exists(&file) {
                problems.push(format!("{path}: {file} does not exist"));
            } else if target.is_some() && !chapters.contains(&file) {
                problems.push(format!("{path}: {file} is not in SUMMARY.md"));
            } else if !anchor.is_empty() && !target.is_some_and(|target| anchors(target).contains(&anchor)) {
                problems.push(format!("{path}: {file} has no heading #{anchor}"));
            }
        }
    }
    problems
}

#[test]
fn book_has_every_page_and_no_broken_link() {
    assert_none(&book_problems(&read_all("", ".md")));
}

#[test]
fn check_rejects_missing_file_heading_and_chapter() {
    let pages = files_of(&[
        (CONTENTS, "[A](a.md)"),
        ("docs/a.md", "# A title\n[1](#a-title) [2](#other) [3](../gone.md) [4](b.md)"),
        ("docs/b.md", ""),
    ]);
    let expected = [
        "docs/a.md: docs/a.md has no heading #other",
        "docs/a.md: gone.md does not exist",
        "docs/a.md: docs/b.md is not in SUMMARY.md",
        "docs/b.md is not in SUMMARY.md",
    ];
    assert_eq!(book_problems(&pages), expected);
}
