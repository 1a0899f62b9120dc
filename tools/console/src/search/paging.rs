//! Pure. Where a page of records continues the previous ones. Its address has all of that, so the console keeps nothing.

use client::{Offset, PartitionIndex, PartitionName};
use collections::SortedMap;

/// The head of a request has room for 8 KiB, and has an address twice: its own and that of the referring page.
const TEXT_BYTES_MAX: usize = 2_500;

/// The last offset that the previous pages have listed of each partition. Of one that they have not listed, it may have the
/// offset after which they started, which is -1 before the first record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PageStart(SortedMap<PartitionName, Offset>);

impl PageStart {
    /// Reads a text such as `orders*0-17*2-20 payments*0-5`. A URL has these separators without escapes, and the name
    /// of a topic has no space and no asterisk.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut offsets = SortedMap::new();
        for word in text.split_whitespace() {
            let (topic, entries) = word.split_once('*').unwrap_or((word, ""));
            for entry in entries.split('*') {
                let (partition, offset) =
                    parse_entry(entry).ok_or("the address of this page is invalid: press Show")?;
                offsets.insert(PartitionName::new(topic, partition), offset);
            }
        }
        Ok(Self(offsets))
    }

    pub(crate) fn is_first(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn last_listed(&self, tp: &PartitionName) -> Option<Offset> {
        self.0.get(tp).copied()
    }

    /// Returns the text for the page after one that lists these records, unless it is too long for an address.
    pub(crate) fn text_after(&self, listed: impl Iterator<Item = (PartitionName, Offset)>) -> Option<String> {
        let mut offsets = self.0.clone();
        offsets.extend(listed);

        let mut text = String::new();
        let mut topic = "";
        for (tp, offset) in &offsets {
            if *tp.topic != *topic {
                topic = &tp.topic;
                text += &format!(" {topic}");
            }
            text += &format!("*{}-{offset}", tp.partition);
        }
        (text.len() <= TEXT_BYTES_MAX).then(|| text.trim_start().to_owned())
    }
}

fn parse_entry(entry: &str) -> Option<(PartitionIndex, Offset)> {
    let (partition, offset) = entry.split_once('-')?;
    let offset = offset.parse::<i64>().ok().filter(|offset| (-1..i64::MAX).contains(offset))?;
    Some((PartitionIndex(partition.parse().ok()?), Offset(offset)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(topic: &str, partition: i32, offset: i64) -> (PartitionName, Offset) {
        (PartitionName::new(topic, PartitionIndex(partition)), Offset(offset))
    }

    #[test]
    fn next_page_keeps_partitions_that_this_one_does_not_list() {
        let start = PageStart::parse("a-1*0-17*2-20").unwrap();
        let text = start.text_after([at("a-1", 2, 19), at("b", 0, 5), at("a-1", 2, 18)].into_iter()).unwrap();
        assert_eq!(text, "a-1*0-17*2-18 b*0-5");
        assert_eq!(PageStart::parse(&text).unwrap().last_listed(&at("b", 0, 0).0), Some(Offset(5)));
    }

    #[test]
    fn next_page_can_start_before_first_record() {
        let text = PageStart::default().text_after([at("a", 0, -1)].into_iter()).unwrap();
        assert_eq!(PageStart::parse(&text).unwrap().last_listed(&at("a", 0, 0).0), Some(Offset(-1)));
    }

    #[test]
    fn start_is_refused_when_it_is_invalid_or_too_long() {
        for text in ["a", "a*0", "a*0--2", "a*0-9223372036854775807"] {
            assert!(PageStart::parse(text).is_err(), "{text}");
        }
        assert_eq!(PageStart::default().text_after((0..1_000).map(|index| at("a", index, 0))), None);
    }
}
