//! Pure. Describes the events of the members and the operators of share groups.

use super::EventText;
use history::event::{AcknowledgeReply, ShareAction, ShareClientEvent};
use protocol::wording::counted;
use runtime::observe::Event;

pub(super) fn describe(event: &ShareClientEvent) -> EventText {
    let group = &event.group;
    let (notable, what) = match &event.action {
        ShareAction::Delivered(it) => {
            (false, format!("gets offset {} from broker {}, in delivery {}", it.offset, it.broker, it.delivery_count))
        }
        ShareAction::Processed(it) => (false, format!("has processed offset {}", it.offset)),
        ShareAction::Failed(it) => {
            (true, format!("cannot process offset {}, in delivery {}", it.offset, it.delivery_count))
        }
        ShareAction::AcknowledgeInvoked(it, kind) => (false, format!("acknowledges offset {}: {kind:?}", it.offset)),
        ShareAction::AcknowledgeCompleted { offsets, reply, .. } => {
            let first = offsets.keys().next().map_or(String::new(), |first| format!(" from offset {first}"));
            let records = counted(offsets.len(), "record") + &first;
            match reply {
                AcknowledgeReply::Confirmed => (false, format!("has acknowledged {records}")),
                AcknowledgeReply::Refused { error, .. } => (true, format!("cannot acknowledge {records}: {error}")),
                AcknowledgeReply::Unknown => (true, format!("may or may not have acknowledged {records}")),
            }
        }
        ShareAction::Closing => (true, format!("leaves share group {group}")),
        ShareAction::Crashed => (true, format!("exits without leaving share group {group}")),
        ShareAction::Finished { topic, lag: Some(lag) } => {
            (true, format!("finds that {group} has lag {lag} in {topic}"))
        }
        ShareAction::Finished { topic, lag: None } => (true, format!("cannot get the lag of {group} in {topic}")),
        ShareAction::ResetInvoked(_, offset) => (false, format!("resets share group {group} to offset {offset}")),
        ShareAction::DeleteInvoked(Some(topic)) => (false, format!("deletes the offsets of {group} in {topic}")),
        ShareAction::DeleteInvoked(None) => (false, format!("deletes share group {group}")),
        ShareAction::DeadLetterRead(_, offset, _) => {
            (false, format!("reads a dead letter of {group} for offset {offset}"))
        }
    };
    EventText { event: event.kind(), partition: None, what, notable }
}
