//! Pure. Describes the events of transaction coordinators.

use super::EventText;
use broker::event::TransactionEvent;
use runtime::observe::Event;
use transactions::record::TransactionRecord;

pub(super) fn describe(event: &TransactionEvent) -> EventText {
    let (partition, what) = match event {
        TransactionEvent::Loaded { partition, leader_epoch, end, .. } => {
            (Some(*partition), format!("becomes coordinator in epoch {leader_epoch}, and loads up to offset {end}"))
        }
        TransactionEvent::Written { partition, leader_epoch, base_offset, records, .. } => {
            let records = Vec::from_iter(records.iter().map(record)).join(", ");
            (Some(*partition), format!("writes at offset {base_offset} in epoch {leader_epoch}: {records}"))
        }
        // The text names the transactional id. The partition that stores it would only distract.
        TransactionEvent::Decided { decision, .. } => (None, decision.to_string()),
    };
    EventText { event: event.kind(), partition, what }
}

fn record(record @ TransactionRecord { id, metadata }: &TransactionRecord) -> String {
    match metadata {
        Some(metadata) => format!("{id} is {} with {}", metadata.state, metadata.producer),
        None if record.is_no_op() => "a record that confirms its leadership".to_owned(),
        None => format!("{id} has expired"),
    }
}
