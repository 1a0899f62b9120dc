//! Pure. No. 27, duplicate: a record of an idempotent producer stands at one offset (KIP-98; Jepsen, `kafka.clj`).

use super::Invariant;
use crate::{
    event::ClientEvent,
    ledger::Ledger,
    observed::{Fact, Kinds, Observed},
};

/// See the module.
pub struct OneOffsetPerValue;

impl Invariant for OneOffsetPerValue {
    fn name(&self) -> &'static str {
        "one_offset_per_value"
    }

    fn claim(&self) -> &'static str {
        "27: a record of an idempotent producer is written once"
    }

    fn judges(&self) -> Kinds {
        Kinds::CLIENT
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        let (place, offset, tag) = match observed.fact {
            Fact::Client(ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), .. }) => (to, offset, tag),
            Fact::Client(ClientEvent::Polled { from, offset, tag, .. }) => (from, offset, tag),
            _ => return Ok(()),
        };
        let Some(sent) = ledger.sent.get(*tag).filter(|sent| sent.safe) else { return Ok(()) };
        match sent.lies {
            // A topic that was deleted and created again may have it once more: its producer was not told that the other had it.
            Some(_) if sent.to.topic_id != place.topic_id => Ok(()),
            Some(first) if (&sent.to, first) != (place, *offset) => {
                Err(format!("record {tag} stands at {} offset {first} and at {place} offset {offset}", sent.to))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::stories::Story, *};

    #[test]
    fn a_record_at_two_offsets_is_found() {
        let story = || Story::new(OneOffsetPerValue).invoked(1).acknowledged(1, 5);
        assert!(story().polled(1, 5, 0).verdict.is_ok());
        assert!(story().polled(1, 6, 0).verdict.is_err());
    }
}
