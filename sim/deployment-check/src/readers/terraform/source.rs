//! Pure. Finds the parts of Terraform's source that shape Kafka. gregor cannot evaluate them, but notices their changes.

use crate::readers::{InputFile, detection::extension, refusal, unread::is_about_kafka};
use collections::SortedSet;

/// A block or an assignment at the top level of a file: its lines, each with its number.
type Block<'a> = Vec<(usize, &'a str)>;

/// Returns whether a file is Terraform's source, or has values for its variables.
pub(in crate::readers) fn is_source(file: &InputFile) -> bool {
    matches!(extension(&file.path), "tf" | "tfvars") || file.path.ends_with(".tfvars.json")
}

/// Returns the names of the variables and local values that the blocks about Kafka use, directly or through each other.
pub(in crate::readers) fn names_in_use<'a>(files: &[&'a InputFile]) -> SortedSet<&'a str> {
    let all = Vec::from_iter(files.iter().filter(|file| is_source(file)).flat_map(|file| blocks(file)));
    let mut names = SortedSet::new();
    loop {
        let lines = all.iter().filter(|block| shapes_kafka(block, &names)).flatten();
        let used = SortedSet::from_iter(lines.flat_map(|(_, line)| references(line)));
        if used == names {
            return names;
        }
        names = used;
    }
}

/// Returns the lines of the blocks that are about Kafka, or that give a value to one of these names.
pub(in crate::readers) fn lines_of_kafka<'a>(file: &'a InputFile, names: &SortedSet<&str>) -> Vec<(usize, &'a str)> {
    blocks(file).into_iter().filter(|block| shapes_kafka(block, names)).flatten().collect()
}

fn blocks(file: &InputFile) -> Vec<Block<'_>> {
    let mut blocks: Vec<Block<'_>> = Vec::new();
    let mut depth = 0;
    for (number, line) in refusal::significant_lines(file) {
        match blocks.last_mut() {
            Some(open) if depth > 0 => open.push((number, line)),
            _ => blocks.push(vec![(number, line)]),
        }
        depth += line.matches(['{', '[', '(']).count();
        depth = depth.saturating_sub(line.matches(['}', ']', ')']).count());
    }
    blocks
}

fn shapes_kafka(block: &Block<'_>, names: &SortedSet<&str>) -> bool {
    let is_assigned = |line: &str| line.split_once('=').is_some_and(|(name, _)| names.contains(name.trim()));
    let defines_name = match block[0].1.split([' ', '"']).filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
        ["variable", name, ..] => names.contains(name),
        ["locals" | "module", ..] => block.iter().any(|(_, line)| is_assigned(line)),
        // A file of JSON is one block.
        [first, ..] if first.starts_with('{') => {
            block.iter().any(|(_, line)| line.split('"').any(|word| names.contains(word)))
        }
        _ => is_assigned(block[0].1),
    };
    defines_name || block.iter().any(|(_, line)| is_about_kafka(line))
}

fn references(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|symbol: char| !symbol.is_alphanumeric() && !"_-.".contains(symbol));
    words.filter_map(|word| word.strip_prefix("var.").or(word.strip_prefix("local."))?.split('.').next())
}
