//! Pure. The ids that a service makes for its input, such as the primary key of an order, and the inputs that they stand
//! for. gregor follows them in each message that has none of its own ids.
//!
//! An id is learned from the response to an input, or from the row in which the service stores that input. Whatever looks
//! like an id there is taken for one, until a process gives the same value to a second input.
//!
//! A UUID or a code means the same wherever it occurs. A small number does not: 2 may be an order or a quantity. So a
//! number counts only in a field whose name says what it is the id of.

mod outputs;
mod sources;
pub mod values;

pub use outputs::attribute_outputs;
pub use sources::LearnedIds;
pub use values::NamedValue;

use collections::{SortedMap, SortedSet};
use values::{AGGREGATE, KEY};

/// A shorter subject, such as that of `paid`, may be in the name of a topic by chance.
const TOPIC_WORD_BYTES_MIN: usize = 4;

/// What the numbers with one subject are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NumberRole {
    /// The ids that a field such as `id` or a record's key may have.
    Main,
    /// The ids of something else that each input creates, such as a row of an outbox.
    Secondary,
    /// No ids, because several inputs have the same.
    Repeated,
}

/// The input that has got a value, and how many processes had started by then.
type Owner = (String, u32);

/// What a run has shown of the ids that its service makes.
#[derive(Clone, Debug, Default)]
pub struct MadeIds {
    /// By [`NamedValue::identity`].
    owners: SortedMap<(String, String), Vec<Owner>>,
    by_input: SortedMap<String, Vec<NamedValue>>,
    /// By subject.
    roles: SortedMap<String, NumberRole>,
    /// The words that are no ids, because several inputs have them.
    repeated_words: SortedSet<String>,
    /// The inputs that may have got an id that gregor has not seen.
    with_unseen_id: SortedSet<String>,
}

/// A value of a message that is an id, with the inputs that have got it. Those are several if the service has reused it.
struct Occurrence<'a> {
    value: &'a NamedValue,
    inputs: SortedSet<&'a String>,
}

impl MadeIds {
    pub fn is_empty(&self) -> bool {
        self.by_input.is_empty()
    }

    /// Adds the ids of an input.
    pub fn learn(&mut self, learned: &LearnedIds) {
        if learned.values.is_empty() {
            self.with_unseen_id.insert(learned.input.clone());
        }
        for value in &learned.values {
            self.add(value, &learned.input, learned.starts);
        }

        // The sender knows its input by the first number of the response.
        let Some(main) = learned.values.iter().find(|value| learned.is_from_response && value.is_number()) else {
            return;
        };
        let own = self.by_input.get(&learned.input).into_iter().flatten();
        let numbers: Vec<&NamedValue> = own.filter(|value| value.is_number()).collect();
        for number in &numbers {
            let agrees = numbers.iter().any(|other| other.subject == number.subject && other.text == main.text);
            if !agrees && self.roles.get(&number.subject) == Some(&NumberRole::Main) {
                self.roles.insert(number.subject.clone(), NumberRole::Secondary);
            }
        }
    }

    fn add(&mut self, value: &NamedValue, input: &str, starts: u32) {
        if self.is_repeated(value) {
            return;
        }

        let owners = self.owners.entry(value.identity()).or_default();
        let is_repeated = owners.iter().any(|(other, since)| other != input && *since == starts);
        owners.push((input.to_owned(), starts));
        self.by_input.entry(input.to_owned()).or_default().push(value.clone());

        if value.is_number() {
            let role = self.roles.entry(value.subject.clone()).or_insert(NumberRole::Main);
            if is_repeated {
                *role = NumberRole::Repeated;
            }
        } else if is_repeated {
            self.repeated_words.insert(value.text.clone());
        }
    }

    fn is_repeated(&self, value: &NamedValue) -> bool {
        match value.is_number() {
            true => self.roles.get(&value.subject) == Some(&NumberRole::Repeated),
            false => self.repeated_words.contains(&value.text),
        }
    }

    /// Returns the ids that an input has got, without the numbers of secondary rows.
    pub fn of_input(&self, input: &str) -> SortedSet<&String> {
        let ids = self.by_input.get(input).into_iter().flatten().filter(|value| !self.is_repeated(value));
        let is_main = |value: &&NamedValue| !value.is_number() || self.roles[&value.subject] == NumberRole::Main;
        ids.filter(is_main).map(|value| &value.text).collect()
    }

    /// Returns the inputs that a message with these values is about. `topic` is empty unless the message is a record.
    pub fn inputs_in(&self, values: &[NamedValue], topic: &str) -> Vec<String> {
        let unique = self.occurrences(values, topic).into_iter().filter(|found| found.inputs.len() == 1);
        let inputs: SortedSet<&String> = unique.flat_map(|found| found.inputs).collect();
        inputs.into_iter().cloned().collect()
    }

    /// Returns the ids among the values of a message. Its numbers count only if no word shows its input.
    fn occurrences<'a>(&'a self, values: &'a [NamedValue], topic: &str) -> Vec<Occurrence<'a>> {
        let words = values.iter().filter(|value| !value.is_number() && !self.is_repeated(value));
        let mut found: Vec<Occurrence<'a>> = words.filter_map(|word| self.occurrence(word, &[""])).collect();
        if found.iter().all(|word| word.inputs.len() > 1) {
            found.extend(self.occurrences_of_numbers(values, topic));
        }
        found
    }

    /// Looks only at the fields with the most specific name. A record with `orderId` may have its own number in `id`.
    fn occurrences_of_numbers<'a>(&'a self, values: &'a [NamedValue], topic: &str) -> Vec<Occurrence<'a>> {
        let numbers = || values.iter().filter(|value| value.is_number());
        let is_named = |number: &NamedValue| self.roles.contains_key(&number.subject) && !self.is_repeated(number);
        if numbers().any(is_named) {
            let named = numbers().filter(|number| is_named(number));
            return named.filter_map(|number| self.occurrence(number, &[number.subject.as_str()])).collect();
        }

        let Some(best) = numbers().filter_map(|number| rank_as_main_id(number, topic)).min() else { return Vec::new() };
        let main = self.roles.iter().filter(|(_, role)| **role == NumberRole::Main);
        let subjects: Vec<&str> = main.map(|(subject, _)| subject.as_str()).collect();
        let ranked = numbers().filter(|number| rank_as_main_id(number, topic) == Some(best));
        ranked.filter_map(|number| self.occurrence(number, &subjects)).collect()
    }

    /// Returns the inputs that have got a value under any of these subjects, if there are any.
    fn occurrence<'a>(&'a self, value: &'a NamedValue, subjects: &[&str]) -> Option<Occurrence<'a>> {
        let mut inputs = SortedSet::new();
        for subject in subjects {
            let owners = self.owners.get(&((*subject).to_owned(), value.text.clone()));
            inputs.extend(owners.into_iter().flatten().map(|(input, _)| input));
        }
        (!inputs.is_empty()).then_some(Occurrence { value, inputs })
    }
}

/// Returns how surely a number is the main id of a message in a topic, where 0 is the surest.
fn rank_as_main_id(number: &NamedValue, topic: &str) -> Option<u8> {
    match number.subject.as_str() {
        AGGREGATE if number.is_named_id => Some(0),
        "" if number.is_named_id => Some(1),
        KEY => Some(2),
        // A topic such as `order-events` has these words whatever its records are about.
        "event" | "message" => None,
        subject => {
            let is_in_topic = subject.len() >= TOPIC_WORD_BYTES_MIN && values::normalized(topic).contains(subject);
            (number.is_named_id && is_in_topic).then_some(0)
        }
    }
}

#[cfg(test)]
mod tests;
