//! Pure. Describes the events of the leaders and the coordinators of share partitions.

use super::EventText;
use broker::event::{ChangeCause, DeliveryAction, ShareEvent};
use protocol::share::{DeliveryState, StateBatch};
use runtime::observe::Event;

pub(super) fn describe(event: &ShareEvent) -> EventText {
    let partition = event.leadership().map(|(partition, _)| partition);
    let what = match event {
        ShareEvent::Leader(key, epoch, action) => format!("{} in epoch {epoch}: {}", key.group_id, delivery(action)),
        ShareEvent::Disconnected(peer) => format!("ends the share sessions of the connection from {peer}"),
        ShareEvent::Loaded { leader_epoch: epoch, end, .. } => {
            format!("loads share state up to offset {end} in epoch {epoch}")
        }
        ShareEvent::Written { leader_epoch: epoch, base_offset, records, .. } => {
            let keys: Vec<String> = records.iter().map(|record| record.key.to_string()).collect();
            format!("writes at offset {base_offset} in epoch {epoch}: the state of {}", keys.join(", "))
        }
    };
    EventText { event: event.kind(), partition, what }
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
        DeliveryAction::ChoosingStart => "applies share.auto.offset.reset".to_owned(),
        DeliveryAction::ChoseStart(offset) => format!("chooses start offset {offset}"),
        DeliveryAction::Withheld => "withholds records until it has read the stored state".to_owned(),
        DeliveryAction::Reading => "reads the log".to_owned(),
        DeliveryAction::Discarded => "discards its state".to_owned(),
        DeliveryAction::Changed(cause, batches) => {
            let cause = match cause {
                ChangeCause::Fetch(member) => format!("{member} fetches"),
                ChangeCause::Acknowledgement(member) => format!("{member} acknowledges"),
                ChangeCause::SessionEnd(member) => format!("the session of {member} ends"),
                ChangeCause::NoRecord => "finds nothing to deliver".to_owned(),
                ChangeCause::Expiry => "locks expire".to_owned(),
                ChangeCause::DeadLetter => "has written dead letters".to_owned(),
            };
            cause + &ranges(batches)
        }
    }
}

fn ranges(batches: &[StateBatch]) -> String {
    let range = |it: &StateBatch| {
        let state = match it.state {
            DeliveryState::Available => "available",
            DeliveryState::Acquired => "acquired",
            DeliveryState::Acknowledged => "acknowledged",
            DeliveryState::Archiving => "archiving",
            DeliveryState::Archived => "archived",
        };
        format!(", {}-{} {state} (delivery {})", it.first_offset, it.last_offset, it.delivery_count)
    };
    batches.iter().map(range).collect()
}
