//! Pure. Inconsistent offsets: all sends and polls agree on one record for each partition and offset (Jepsen,
//! `kafka.clj`).

use crate::{
    event::{
        ClientEvent, NamedPartition, RecordTag,
        observed::{AnyEvent, EventKinds, ObservedEvent},
    },
    invariants::Invariant,
    ledger::{Ledger, sorted_map::SortedMap},
};
use history::outcomes::RecordRemoval;
use protocol::ids::Offset;
use std::collections::BTreeMap;

/// Detects offsets at which clients see two different records.
#[derive(Default)]
pub struct OneValuePerOffset {
    /// The first record seen at each offset; `None` for one without a tag, which no workload wrote.
    seen: BTreeMap<NamedPartition, SortedMap<Offset, Option<RecordTag>>>,
}

impl Invariant for OneValuePerOffset {
    fn name(&self) -> &'static str {
        "one_value_per_offset"
    }

    fn description(&self) -> &'static str {
        "26: all clients see the same record at a given offset"
    }

    fn holds_in_history(&self, _removal: RecordRemoval) -> bool {
        true
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::CLIENT
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let (tp, offset, tag) = match observed.event {
            AnyEvent::Client(ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), safe: true }) => {
                (to, offset, Some(*tag))
            }
            AnyEvent::Client(ClientEvent::Polled { from, offset, tag, .. }) => (from, offset, Some(*tag)),
            AnyEvent::Client(ClientEvent::PolledForeign { from, offset, .. }) => (from, offset, None),
            _ => return Ok(()),
        };
        if !self.seen.contains_key(tp) {
            self.seen.insert(tp.clone(), SortedMap::default());
        }
        let seen = self.seen.get_mut(tp).expect("inserted above");
        let known = seen.or_insert_with(*offset, || tag);
        let first = *known;
        let is_lost = |tag: Option<RecordTag>| match tag {
            Some(tag) => ledger.excuses_record_at(tag, tp.by_id(), *offset) || ledger.excuses_record(tag),
            None => ledger.excuses_offset(tp.by_id(), *offset),
        };
        if first == tag || is_lost(tag) {
            return Ok(());
        }
        if is_lost(first) {
            *known = tag;
            return Ok(());
        }
        let name = |tag: Option<RecordTag>| tag.map_or("a record without a tag".to_owned(), |tag| tag.to_string());
        Err(format!("{tp} offset {offset} was {}, now it is {}", name(first), name(tag)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, named_partition};

    #[test]
    fn check_fails_when_offset_has_two_records() {
        assert!(Fixture::new(OneValuePerOffset::default()).acknowledged(1, 5).polled(1, 5, 0).verdict.is_ok());
        assert!(Fixture::new(OneValuePerOffset::default()).acknowledged(1, 5).polled(2, 5, 0).verdict.is_err());
    }

    #[test]
    fn check_fails_when_untagged_record_is_at_acknowledged_offset() {
        let polled = |offset| {
            let foreign = ClientEvent::PolledForeign { from: named_partition(), offset: Offset(offset), reader: 0 };
            Fixture::new(OneValuePerOffset::default()).acknowledged(1, 5).client(foreign).verdict
        };
        assert!(polled(6).is_ok());
        assert!(polled(5).is_err());
    }
}
