//! Pure. Reads the records that a share consumer acquires and acknowledges.

use super::{Message, batches, id_of};
use crate::journal::{Exchange, Journal, Part};
use protocol::{api, error_code::ErrorCode, share::AcknowledgeType, tree::Struct};
use std::time::Duration;

/// Returns what a ShareFetch or ShareAcknowledge request accepts, releases or rejects of the input.
pub fn read_request(journal: &mut Journal, request: Message<'_>) -> Vec<Part> {
    use AcknowledgeType::{Accept, Reject, Release};
    let mut parts = Vec::new();
    for (tp, partition) in request.partitions() {
        if request.api.key == api::SHARE_FETCH && journal.is_alive(request.process) {
            journal.share(request.process, request.body.text("group_id"), &tp);
        }
        let Some(acquired) = journal.partitions.get(&tp).map(|progress| &progress.acquired) else { continue };
        let mut all = Vec::new();
        for batch in partition.structs("acknowledgement_batches") {
            let first = batch.number("first_offset");
            let last = batch.number("last_offset");
            let types: Vec<i64> = batch.numbers("acknowledge_types").collect();
            for (offset, id) in acquired.range(first..).take_while(|(offset, _)| **offset <= last) {
                // A single type is that of the whole batch.
                let index = if types.len() == 1 { 0 } else { offset.abs_diff(first) as usize };
                all.extend(types.get(index).map(|code| (*code, id)));
            }
        }
        for kind in [Accept, Release, Reject] {
            let ids = all.iter().filter(|(code, _)| *code == kind as i64).map(|(_, id)| (*id).clone());
            parts.push(Part { acknowledgement: Some(kind), ..Part::new(tp.clone(), ids.collect(), 0) });
        }
    }
    parts.retain(|part| !part.ids.is_empty());
    parts
}

/// Returns the input that a ShareFetch response has acquired. Its batches may also have records of other members.
pub fn read_acquired(journal: &mut Journal, response: Message<'_>) -> Vec<Part> {
    let lock_ms = response.body.number("acquisition_lock_timeout_ms").max(0);
    journal.lock_duration = journal.lock_duration.max(Duration::from_millis(lock_ms.unsigned_abs()));
    let mut parts = Vec::new();
    for (tp, partition) in response.partitions() {
        let Some(progress) = journal.partitions.get_mut(&tp) else { continue };
        let records = batches(partition).into_iter().flat_map(|(_, records)| records);
        progress.acquired.extend(records.filter_map(|record| Some((record.offset.0, id_of(&record)?))));
        for range in partition.structs("acquired_records") {
            let end = range.number("last_offset") + 1;
            let own = progress.acquired.range(range.number("first_offset")..).take_while(|(offset, _)| **offset < end);
            let part = Part::new(tp.clone(), own.map(|(_, id)| id.clone()).collect(), end);
            parts.push(Part { delivery_count: Some(range.number("delivery_count")), ..part });
        }
    }
    parts.retain(|part| !part.ids.is_empty());
    parts
}

/// Gives each part of an acknowledgement its error, which may be that of the whole response.
pub fn read_results(exchange: &mut Exchange, response: Message<'_>) {
    let error = |result: &Struct| {
        let name = if result.has("acknowledge_error_code") { "acknowledge_error_code" } else { "error_code" };
        Some(ErrorCode::from_wire(result.number(name) as i16)).filter(|code| !code.is_none())
    };
    for part in &mut exchange.parts {
        let own = response.partitions().find(|(tp, _)| *tp == part.tp);
        part.error = error(response.body).or(own.and_then(|(_, partition)| error(partition)));
    }
}
