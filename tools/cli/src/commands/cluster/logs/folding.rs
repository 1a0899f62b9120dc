//! Makes one line of an event that a node has logged for many partitions of an internal topic.
//!
//! The lines of one event differ in numbers, such as the new leader, but have the same words and the same cause.

use super::Line;
use collections::{SortedMap, SortedSet};
use protocol::wording::counted;
use regex::Regex;
use std::sync::LazyLock;

/// The most time between the first and the last line of one event, in milliseconds.
const EVENT_MS_MAX: i64 = 5_000;

/// The node, the topic, the words without their numbers, and the cause.
type EventKey = (i32, String, String, String);

struct Event {
    /// The position of its first line in the result.
    index: usize,
    at: i64,
    partitions: SortedSet<String>,
}

/// Returns what the lines of one event have in common, and the partition of this one.
fn event_of(line: &Line) -> Option<(EventKey, String)> {
    static PARTITION: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r" topic=(__\w+) partition=([0-9]+)").expect("the pattern is valid"));
    let found = PARTITION.captures(&line.text)?;
    let message = &line.text[..found.get(0)?.start()];
    let words = message.replace(|symbol: char| symbol.is_ascii_digit() || symbol == ',', "");
    // The first colon ends the name of the module.
    let cause = message.splitn(3, ": ").nth(2).unwrap_or_default();
    Some(((line.node, found[1].to_owned(), words, cause.to_owned()), found[2].to_owned()))
}

/// Keeps the first line of each event, and adds to it how many others there are. The lines must be in order of time.
pub(super) fn fold(lines: Vec<Line>) -> Vec<Line> {
    let mut folded: Vec<(Line, usize)> = Vec::new();
    let mut events = SortedMap::<EventKey, Event>::new();
    for line in lines {
        if let Some((key, partition)) = event_of(&line)
            && let Ok(at) = administration::times::parse(&line.time)
        {
            // A partition that comes up again starts another event.
            if let Some(event) = events.get_mut(&key).filter(|event| at.0 - event.at <= EVENT_MS_MAX)
                && event.partitions.insert(partition.clone())
            {
                folded[event.index].1 += 1;
                continue;
            }
            events.insert(key, Event { index: folded.len(), at: at.0, partitions: [partition].into() });
        }
        folded.push((line, 0));
    }

    let with_count = |(line, others): (Line, usize)| match others {
        0 => line,
        _ => Line { text: format!("{} (and likewise for {})", line.text, counted(others, "more partition")), ..line },
    };
    folded.into_iter().map(with_count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_fold_only_within_one_event_of_an_internal_topic() {
        let line = |(second, isr, fenced, topic, partition)| Line {
            time: format!("2026-01-05T21:19:{second}.596"),
            node: 1,
            text: format!("INFO a::b: shrinks to {isr}: broker {fenced} is fenced topic={topic} partition={partition}"),
        };
        let lines = [
            (10, "1,3", 2, "__offsets", 0),
            (10, "1,3", 2, "orders", 0),
            (10, "1,3", 2, "orders", 1),
            (11, "3,1", 2, "__offsets", 1),
            (11, "1", 3, "__offsets", 2),
            (11, "1,3", 2, "__offsets", 3),
            (12, "1,3", 2, "__offsets", 0),
            (30, "1,3", 2, "__offsets", 4),
        ];
        let folded = fold(lines.map(line).into());
        let ends = Vec::from_iter(folded.iter().map(|line| line.text.split_once("topic=").unwrap().1));
        let expected = [
            "__offsets partition=0 (and likewise for 2 more partitions)",
            "orders partition=0",
            "orders partition=1",
            "__offsets partition=2",
            "__offsets partition=0",
            "__offsets partition=4",
        ];
        assert_eq!(ends, expected);
    }
}
