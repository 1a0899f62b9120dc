//! Pure. Finds the inputs of a record or a call on its way, if it has only ids that the service has made.
//!
//! A service often sends its event before it responds, so the id is not known yet. Requests come one at a time, so that
//! event is taken for the open request's. This guess places faults and explains them. No output counts because of it.

use super::Journal;
use crate::made_ids::NamedValue;

impl Journal {
    /// Returns the inputs of a message without gregor's ids. `topic` is empty unless the message is a record.
    pub fn inputs_in_transit(&self, values: &[NamedValue], topic: &str, is_output: bool) -> Vec<String> {
        let mut inputs = self.made_ids.inputs_in(values, topic);
        if inputs.is_empty() && is_output && !self.passes_ids_on {
            inputs.extend(self.open_submission().cloned());
        }
        inputs
    }

    fn open_submission(&self) -> Option<&String> {
        // Ids grow in the order of the input.
        let (latest, _) = self.deliveries.last_key_value().filter(|_| self.takes_submissions)?;
        (!self.submissions.contains_key(latest)).then_some(latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{input::id, made_ids::values};
    use std::time::Duration;

    #[test]
    fn unknown_output_is_that_of_open_request_unless_outputs_have_ids_of_gregor() {
        let event = values::of_message(br#"{"orderId": 17}"#);
        let mut journal = Journal { takes_submissions: true, ..Journal::default() };
        assert!(journal.inputs_in_transit(&event, "orders", true).is_empty());

        journal.begin_submission(Duration::ZERO, &id(1));
        assert_eq!(journal.inputs_in_transit(&event, "orders", true), [id(1)]);
        assert!(journal.inputs_in_transit(&event, "metrics", false).is_empty());

        journal.passes_ids_on = true;
        assert!(journal.inputs_in_transit(&event, "orders", true).is_empty());
    }
}
