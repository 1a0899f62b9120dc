//! Pure. Finds the input of each output that has only an id of the service.
//!
//! A request that gets no response may still create an order. Unless a statement has shown its id, the outputs of that
//! order have an id that no input has got. They go to the unacknowledged inputs, one id to each. If there are several such
//! inputs, the pairs may be wrong, but an order with a row and without its event is still missing an output. The
//! same goes for the inputs of an INSERT that has returned the ids of only some of its rows.

use super::{MadeIds, NamedValue};
use crate::oracle::Output;
use collections::{SortedMap, SortedSet};
use scenario::{EFFECTS, ServiceWorkload, WEBHOOK};

/// What the ids in the outputs of one destination have in common: their subject, and whether they are numbers or UUIDs.
type IdForm = (String, bool, bool);

fn form_of(value: &NamedValue) -> IdForm {
    (value.subject.clone(), value.is_number(), value.is_uuid())
}

/// Gives each output with `values` the ids of its inputs. `unacknowledged` has the inputs whose submission has failed.
///
/// # Errors
/// Nothing shows which input an output belongs to. The message says what to do instead.
pub fn attribute_outputs(
    made_ids: &MadeIds,
    service: &ServiceWorkload,
    unacknowledged: &[&String],
    outputs: &mut [Output],
) -> Result<(), String> {
    let mut forms = SortedMap::<String, SortedSet<IdForm>>::new();
    for output in outputs.iter_mut().filter(|output| output.ids.is_empty()) {
        let topic = if [EFFECTS, WEBHOOK].contains(&output.topic.as_str()) { "" } else { output.topic.as_str() };
        output.ids = made_ids.inputs_in(&output.values, topic);
        for found in made_ids.occurrences(&output.values, topic) {
            if output.ids.is_empty() {
                let inputs = Vec::from_iter(found.inputs.into_iter().map(String::as_str)).join(" and ");
                return Err(format!(
                    "it has given the id {} to {inputs}: let its ids stay unique after a restart, or put {{id}} in a \
                     field that it passes on",
                    found.value.text
                ));
            }
            if found.inputs.len() == 1 {
                forms.entry(service.destination_of(&output.topic)).or_default().insert(form_of(found.value));
            }
        }
    }

    // An input that has some outputs is the most likely to have the others, and so is a recent one.
    let without_id: SortedSet<&String> = unacknowledged.iter().copied().chain(&made_ids.with_unseen_id).collect();
    let mut candidates: Vec<&String> = without_id.into_iter().collect();
    candidates.reverse();
    candidates.sort_by_key(|input| !outputs.iter().any(|output| output.ids.contains(input)));
    for (destination, forms) in &forms {
        let own = outputs.iter_mut().filter(|output| service.destination_of(&output.topic) == *destination);
        let left_over = attribute_unknown_ids(own.collect(), forms, &candidates);
        if let Some(id) = left_over.filter(|_| destination == EFFECTS && service.takes_submissions()) {
            return Err(format!(
                "--effects prints {id}, which is the id of no input: reset its state with --setup, and print only the \
                 rows that its input creates"
            ));
        }
    }
    Ok(())
}

/// Gives each unknown id in the outputs of one destination to the next candidate that has no output there. Returns an id
/// for which none is left.
fn attribute_unknown_ids(
    mut outputs: Vec<&mut Output>,
    forms: &SortedSet<IdForm>,
    candidates: &[&String],
) -> Option<String> {
    let with_output: SortedSet<String> = outputs.iter().flat_map(|output| output.ids.clone()).collect();
    let mut remaining = candidates.iter().copied().filter(|input| !with_output.contains(*input));

    let mut inputs = SortedMap::<String, Option<&String>>::new();
    for output in outputs.iter_mut().filter(|output| output.ids.is_empty()) {
        let Some(id) = output.values.iter().find(|value| forms.contains(&form_of(value))) else { continue };
        let input = *inputs.entry(id.text.clone()).or_insert_with(|| remaining.next());
        output.ids.extend(input.cloned());
    }
    inputs.into_iter().find_map(|(id, input)| input.is_none().then_some(id))
}
