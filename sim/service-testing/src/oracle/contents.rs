//! Pure. Distinguishes the outputs of one input, such as a debit and a credit, so that a duplicate cannot hide a loss.
//!
//! A fault may change contents for good reasons: a counter starts again, or a retry is marked as one. So an output is
//! never required to equal that of a run without faults. Only this counts as a loss: an input has fewer *different*
//! outputs than usual, by fields on which all runs without faults agree, and by values that those runs have shown.

use super::Output;
use crate::input;
use collections::{SortedMap, SortedSet};
use scenario::{DistinctOutputs, Scenario, ServiceWorkload};
use serde_json::Value;
use sim::external::{OutputFields, OutputsById};

/// Bounds the memory of a large output.
const FIELDS_MAX: usize = 256;

/// Splits the named parts of an output into fields: the leaves of JSON, or else the words.
pub fn fields_of(parts: &[(&str, &[u8])]) -> OutputFields {
    let mut fields = OutputFields::new();
    for (name, bytes) in parts {
        if let Ok(json) = serde_json::from_slice(bytes) {
            add_leaves((*name).to_owned(), &json, &mut fields);
            continue;
        }
        // The control characters of a binary format are data.
        let is_separator = |byte: &u8| *byte == b' ' || (byte.is_ascii_punctuation() && !b"-_".contains(byte));
        let words = bytes.split(is_separator).filter(|word| !word.is_empty());
        for (number, word) in (1..=FIELDS_MAX).zip(words) {
            fields.insert(format!("word {number} of the {name}"), input::name_of_value(word));
        }
    }
    fields
}

fn add_leaves(path: String, json: &Value, fields: &mut OutputFields) {
    match json {
        _ if fields.len() >= FIELDS_MAX => {}
        Value::Object(members) => {
            for (name, member) in members {
                add_leaves(format!("{path}.{name}"), member, fields);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                add_leaves(format!("{path}[{index}]"), item, fields);
            }
        }
        leaf => {
            let text = leaf.as_str().map_or_else(|| leaf.to_string(), str::to_owned);
            fields.insert(path, input::name_of_value(text.as_bytes()));
        }
    }
}

/// Returns the outputs of each destination in which an input has several. Those with batches are left out, because
/// nothing shows which fields of a batch belong to which input.
pub fn comparable(service: &ServiceWorkload, outputs: &[Output]) -> SortedMap<String, OutputsById> {
    let mut destinations = SortedMap::<String, OutputsById>::new();
    let mut batched = SortedSet::new();
    for output in outputs {
        let name = service.destination_of(&output.topic);
        if let [id] = &output.ids[..] {
            destinations.entry(name).or_default().entry(id.clone()).or_default().push(output.fields.clone());
        } else if output.ids.len() > 1 {
            batched.insert(name);
        }
    }
    destinations.retain(|name, by_id| !batched.contains(name) && by_id.values().any(|outputs| outputs.len() > 1));
    destinations
}

/// Real values are in quotes.
const ABSENT: &str = "absent";

fn value_of<'a>(output: &'a OutputFields, field: &str) -> &'a str {
    output.get(field).map_or(ABSENT, String::as_str)
}

/// Returns the values of a field in the outputs of each input.
fn values_by_id<'a>(run: &'a OutputsById, field: &str) -> Vec<SortedSet<&'a str>> {
    run.values().map(|outputs| outputs.iter().map(|output| value_of(output, field)).collect()).collect()
}

/// Returns how many of some outputs differ. One with an unknown value, or without any of the fields, could be any output.
pub fn count_distinct(fields: &SortedMap<String, SortedSet<String>>, outputs: &[OutputFields]) -> u32 {
    let mut known = SortedSet::new();
    let mut unknown = 0;
    for output in outputs {
        let has_known_values = fields.iter().all(|(field, values)| values.contains(value_of(output, field)));
        if has_known_values && fields.keys().any(|field| output.contains_key(field)) {
            known.insert(Vec::from_iter(fields.keys().map(|field| value_of(output, field))));
        } else {
            unknown += 1;
        }
    }
    known.len() as u32 + unknown
}

/// Returns what two of some outputs have in common, as a clause.
pub fn describe_repeated(distinct: &DistinctOutputs, outputs: &[OutputFields]) -> Option<String> {
    let mut seen = SortedSet::new();
    let mut descriptions = outputs.iter().map(|output| {
        let clauses = distinct.fields.keys().map(|field| format!("{field} is {}", value_of(output, field)));
        Vec::from_iter(clauses).join(" and ")
    });
    descriptions.find(|description| !seen.insert(description.clone()))
}

/// Returns how the outputs of one destination differ in a run without faults, as far as the `others` agree.
pub fn learn(scenario: &Scenario, first: &OutputsById, others: &[&OutputsById]) -> Option<DistinctOutputs> {
    let names: SortedSet<&String> = first.values().flatten().flat_map(OutputFields::keys).collect();
    let mut by_variety = SortedMap::<usize, SortedMap<String, SortedSet<String>>>::new();
    for name in names {
        let values = values_by_id(first, name);
        let is_stable = others.iter().all(|other| values_by_id(other, name) == values);
        if is_stable && values.iter().any(|of_input| of_input.len() > 1) {
            let all: SortedSet<String> = values.into_iter().flatten().map(str::to_owned).collect();
            by_variety.entry(all.len()).or_default().insert(name.clone(), all);
        }
    }

    // Fields with few values come first. A sequence number beside a type would make each duplicate look different.
    let mut fields = SortedMap::new();
    let mut counts: SortedMap<String, u32> = first.keys().map(|id| (id.clone(), 1)).collect();
    for mut candidate in by_variety.into_values() {
        candidate.extend(fields.clone());
        let finer = first.iter().map(|(id, outputs)| (id.clone(), count_distinct(&candidate, outputs))).collect();
        if counts != finer {
            fields = candidate;
            counts = finer;
        }
    }
    (!fields.is_empty()).then(|| DistinctOutputs { fields, counts: super::condensed(scenario, &counts) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outputs(values: &[&str]) -> Vec<OutputFields> {
        values.iter().map(|value| fields_of(&[("value", value.as_bytes())])).collect()
    }

    fn run(values: [&str; 4]) -> OutputsById {
        [(input::id(1), outputs(&values[..2])), (input::id(2), outputs(&values[2..]))].into()
    }

    #[test]
    fn duplicate_is_recognized_when_its_sequence_number_and_time_differ() {
        let first = run(["debit 1 t1", "credit 2 t2", "debit 3 t2", "credit 4 t2"]);
        let second = run(["credit 2 t6", "debit 1 t5", "debit 3 t7", "credit 4 t8"]);
        let distinct = learn(&Scenario::default(), &first, &[&second]).unwrap();

        assert_eq!(distinct.counts.of(&input::id(2)), 2);
        assert_eq!(count_distinct(&distinct.fields, &outputs(&["credit 3 t1", "credit 4 t2"])), 1);
        assert_eq!(count_distinct(&distinct.fields, &outputs(&["credit 9 t9", "debit 9 t9"])), 2);
        assert_eq!(count_distinct(&distinct.fields, &outputs(&["retried credit", "retried debit"])), 2);
    }

    #[test]
    fn field_is_ignored_for_all_inputs_when_it_changes_for_one() {
        let [yes, no] = [r#"{"won": true}"#, r#"{"won": false}"#];
        assert_eq!(learn(&Scenario::default(), &run([yes, no, yes, no]), &[&run([yes, no, no, no])]), None);
    }
}
