//! Pure. Describes the events of the leaders and the coordinators of share partitions.

use super::EventText;
use broker::event::{ChangeCause, DeliveryAction, ShareEvent};
use protocol::share::StateBatch;
use runtime::observe::Event;

pub(super) fn describe(event: &ShareEvent) -> EventText {
    let (partition, epoch) = event.leadership();
    let what = match event {
        ShareEvent::Leader(key, _, action) => format!("{} in epoch {epoch}: {}", key.group_id, delivery(action)),
        ShareEvent::Loaded { end, .. } => format!("loads share state up to offset {end} in epoch {epoch}"),
        ShareEvent::Written { base_offset, records, .. } => {
            let keys: Vec<String> = records.iter().map(|record| record.key.to_string()).collect();
            format!("writes at offset {base_offset} in epoch {epoch}: the state of {}", keys.join(", "))
        }
    };
    let notable = matches!(event, ShareEvent::Loaded { .. } | ShareEvent::Leader(.., DeliveryAction::Loaded(..)));
    EventText { event: event.kind(), partition: Some(partition), what, notable }
}

fn delivery(action: &DeliveryAction) -> String {
    match action {
        DeliveryAction::Loaded(epoch, stored) => {
            format!("loads state epoch {} at start offset {}{}", epoch.0, stored.start_offset, ranges(&stored.batches))
        }
        DeliveryAction::Writing(write) => {
            format!("writes start offset {}{}", write.start_offset, ranges(&write.batches))
        }
        DeliveryAction::Stored(start_offset) => format!("has stored its write, and starts at offset {start_offset}"),
        DeliveryAction::Changed(change) => {
            let cause = match &change.cause {
                ChangeCause::Fetch(member) => format!("{member} fetches"),
                ChangeCause::Acknowledgement(member, _) => format!("{member} acknowledges"),
                ChangeCause::SessionEnd(member) => format!("the session of {member} ends"),
                ChangeCause::NoRecord { .. } => "finds nothing to deliver".to_owned(),
                ChangeCause::Expiry => "locks expire".to_owned(),
                ChangeCause::DeadLetter => "has written dead letters".to_owned(),
            };
            cause + &ranges(&change.batches)
        }
    }
}

fn ranges(batches: &[StateBatch]) -> String {
    let range = |it: &StateBatch| {
        format!(", {}-{} {:?} (delivery {})", it.first_offset, it.last_offset, it.state, it.delivery_count)
    };
    batches.iter().map(range).collect()
}
