//! Pure. Shortens the event log, by folding lines that say the same into the first of them.

use super::{BURST_SECONDS, EventLine, LineKind};
use collections::SortedMap;

/// Lines about different partitions are one decision if they are at most so many seconds apart.
const SAME_DECISION_SECONDS: f64 = 0.5;
/// A line repeats an earlier one if it is at most so many seconds later.
const REPETITION_GAP_SECONDS: f64 = 70.0;
/// Fewer occurrences than this are all shown, except for those of one burst.
const OCCURRENCES_MIN: usize = 6;
/// Each line of the last so many seconds before a violation is shown.
const BEFORE_VIOLATION_SECONDS: f64 = 2.0;
/// The words before a number that differs between the repetitions of a decision.
const BEFORE_COUNTER: [&str; 6] = ["epoch", "generation", "term", "offset", "delivery", "watermark"];
/// The words after such a number.
const AFTER_AMOUNT: [&str; 4] = ["s", "ms", "record", "records"];

/// Folds the lines in which one node does the same on several partitions.
pub(super) fn fold_partitions(lines: Vec<EventLine>) -> Vec<EventLine> {
    let mut folded: Vec<EventLine> = Vec::new();
    for line in lines {
        match same_decision(&folded, &line) {
            Some(index) => folded[index].partitions.extend(line.partitions),
            None => folded.push(line),
        }
    }
    // A line with many partitions names only the first.
    for line in &mut folded {
        line.partitions.sort_by_cached_key(|name| partition_order(name));
    }
    folded
}

/// Returns the index of an earlier line that can take the partition of `line`, without changing the order of that
/// partition's events.
fn same_decision(earlier: &[EventLine], line: &EventLine) -> Option<usize> {
    let partition = line.partitions.first()?;
    for (index, other) in earlier.iter().enumerate().rev() {
        let is_too_early = line.seconds - other.seconds > SAME_DECISION_SECONDS;
        if is_too_early || other.kind != LineKind::Event || other.partitions.contains(partition) {
            return None;
        }
        if other.subject == line.subject && other.text == line.text && !other.partitions.is_empty() {
            return Some(index);
        }
    }
    None
}

/// Sorts partitions by topic and index, with the internal topics last.
fn partition_order(name: &str) -> (bool, String, u32) {
    let (topic, index) = name.rsplit_once('-').unwrap_or((name, ""));
    (topic.starts_with("__"), topic.to_owned(), index.parse().unwrap_or(0))
}

/// Folds the repetitions of each line. A fault separates them, so that its effects always follow it.
pub(super) fn fold_repetitions(mut lines: Vec<EventLine>, failed_at: Option<f64>) -> Vec<EventLine> {
    let mut is_folded = vec![false; lines.len()];
    for series in series(&lines, failed_at) {
        let is_long = series.len() >= OCCURRENCES_MIN;
        let is_joined = |one: &usize, next: &usize| is_long || is_burst(&lines[*one..=*next]);
        for part in Vec::from_iter(series.chunk_by(is_joined)) {
            let [first, .., last] = *part else { continue };
            lines[first].repeats = Some((part.len() - 1, lines[last].seconds));
            for index in &part[1..] {
                is_folded[*index] = true;
            }
        }
    }
    lines.into_iter().zip(is_folded).filter(|(_, is_folded)| !is_folded).map(|(line, _)| line).collect()
}

/// Returns whether the first and the last of these lines are close together, and their subject has done nothing else in
/// the meantime. Otherwise a client that loses and regains its coordinator twice would seem to end without one.
fn is_burst(lines: &[EventLine]) -> bool {
    let [first, between @ .., last] = lines else { return true };
    let is_apart = |line: &EventLine| line.seconds > first.seconds && line.seconds < last.seconds;
    last.seconds - first.seconds <= BURST_SECONDS
        && !between.iter().any(|line| line.node == first.node && is_apart(line))
}

/// Returns the indexes of each line and its repetitions.
fn series(lines: &[EventLine], failed_at: Option<f64>) -> Vec<Vec<usize>> {
    let mut all: Vec<Vec<usize>> = Vec::new();
    let mut open: SortedMap<(i32, &[String], String), usize> = SortedMap::new();
    for (index, line) in lines.iter().enumerate() {
        let is_near_violation = failed_at.is_some_and(|at| at - line.seconds <= BEFORE_VIOLATION_SECONDS);
        if line.kind != LineKind::Event || is_near_violation {
            open.clear();
            continue;
        }

        let key = (line.node, line.partitions.as_slice(), without_counters(&line.text));
        let is_recent = |series: &usize| {
            all[*series].last().is_some_and(|last| line.seconds - lines[*last].seconds <= REPETITION_GAP_SECONDS)
        };
        match open.get(&key).copied().filter(is_recent) {
            Some(series) => all[series].push(index),
            None => {
                open.insert(key, all.len());
                all.push(vec![index]);
            }
        }
    }
    all
}

/// Removes the epochs, offsets and amounts from a text. The ids of nodes, clients and partitions remain.
fn without_counters(text: &str) -> String {
    let words: Vec<&str> = text.split(' ').map(|word| word.trim_matches([',', ':', '(', ')'])).collect();
    let is_counter = |index: usize| {
        let is_number = words[index].starts_with(|first: char| first.is_ascii_digit());
        let follows_name = index > 0 && BEFORE_COUNTER.contains(&words[index - 1]);
        let precedes_unit = words.get(index + 1).is_some_and(|next| AFTER_AMOUNT.contains(next));
        is_number && (follows_name || precedes_unit)
    };
    let is_kept = |index: &usize| !is_counter(*index) && !AFTER_AMOUNT.contains(&words[*index]);
    (0..words.len()).filter(is_kept).map(|index| words[index]).collect::<Vec<_>>().join(" ")
}
