//! Pure. Describes the events of the members and the operators of share groups.

use super::EventText;
use history::event::{AcknowledgeReply, ShareAction, ShareClientEvent};
use protocol::{share::AcknowledgeType, wording::counted};
use runtime::observe::Event;

pub(super) fn describe(event: &ShareClientEvent) -> EventText {
    let group = &event.group;
    let what = match &event.action {
        ShareAction::Delivered(it) => {
            format!("gets offset {} from broker {}, in delivery {}", it.offset, it.broker, it.delivery_count)
        }
        ShareAction::Processed(it) => format!("has processed offset {}", it.offset),
        ShareAction::Failed(it) => {
            format!("cannot process offset {}, in delivery {}", it.offset, it.delivery_count)
        }
        ShareAction::AcknowledgeInvoked(it, kind) => {
            let verb = match kind {
                AcknowledgeType::Gap => "reports a gap at",
                AcknowledgeType::Accept => "accepts",
                AcknowledgeType::Release => "releases",
                AcknowledgeType::Reject => "rejects",
                AcknowledgeType::Renew => "renews its lock on",
            };
            format!("{verb} offset {}", it.offset)
        }
        ShareAction::AcknowledgeCompleted { offsets, reply, .. } => {
            let first = offsets.keys().next().map_or(String::new(), |first| format!(" from offset {first}"));
            let records = counted(offsets.len(), "record") + &first;
            match reply {
                AcknowledgeReply::Confirmed => format!("has acknowledged {records}"),
                AcknowledgeReply::Refused { error, .. } => format!("cannot acknowledge {records}: {error}"),
                AcknowledgeReply::Unknown => format!("may or may not have acknowledged {records}"),
            }
        }
        ShareAction::Closing => format!("leaves share group {group}"),
        ShareAction::Crashed => format!("exits without leaving share group {group}"),
        ShareAction::Finished { topic, lag: Some(lag) } => {
            format!("finds that {group} has lag {lag} in {topic}")
        }
        ShareAction::Finished { topic, lag: None } => format!("cannot get the lag of {group} in {topic}"),
        ShareAction::ResetInvoked(_, offset) => format!("resets share group {group} to offset {offset}"),
        ShareAction::DeleteInvoked(Some(topic)) => format!("deletes the offsets of {group} in {topic}"),
        ShareAction::DeleteInvoked(None) => format!("deletes share group {group}"),
        ShareAction::DeadLetterRead(_, offset, _) => {
            format!("reads a dead letter of {group} for offset {offset}")
        }
    };
    EventText { event: event.kind(), partition: None, what }
}
