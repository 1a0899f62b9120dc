//! Pure. A controller stores its term, its vote and its entries before it responds (Raft, figure 2), and a snapshot before it
//! discards the entries that the snapshot covers (section 7). The commit point needs no sync.
//!
//! A response may leave after its sender has stored a later term. That term's leader may have replaced the entries.

use crate::event::{DurableRaftState, RaftAction};
use metadata::event::{RaftEntryId, RaftPromise};

pub(super) fn judge(action: &RaftAction, durable: &DurableRaftState) -> Result<(), String> {
    let purged = durable.log.purged;
    if purged > durable.snapshot {
        return Err(format!(
            "has purged {}, but its durable snapshot ends with {}",
            text(purged),
            text(durable.snapshot)
        ));
    }

    match *action {
        RaftAction::Sends(promise) => judge_message(promise, durable),
        RaftAction::ReportsSynced(entry) => require_entry("counts itself for", Some(entry), durable),
        RaftAction::DeletesSegment(last) if last > purged => Err(format!(
            "deletes the Raft log up to {}, but has durably purged it only up to {}",
            text(last),
            text(purged)
        )),
        RaftAction::DeletesSegment(_) => Ok(()),
    }
}

fn judge_message(RaftPromise { vote, entry }: RaftPromise, durable: &DurableRaftState) -> Result<(), String> {
    let stored = match durable.log.vote {
        Some(stored) if stored.term > vote.term => return Ok(()),
        Some(stored) if stored == vote => return require_entry("acknowledges", entry, durable),
        Some(stored) => format!("for {} in term {}", stored.candidate, stored.term),
        None => "for no controller".to_owned(),
    };
    Err(format!("sends its vote for {} in term {}, but its durable vote is {stored}", vote.candidate, vote.term))
}

fn require_entry(verb: &str, entry: Option<RaftEntryId>, durable: &DurableRaftState) -> Result<(), String> {
    let last = durable.log.last.max(durable.snapshot);
    if entry <= last {
        return Ok(());
    }
    Err(format!("{verb} {}, but its durable Raft log ends with {}", text(entry), text(last)))
}

fn text(entry: Option<RaftEntryId>) -> String {
    entry.map_or("no entry".to_owned(), |entry| format!("entry {} of term {}", entry.index, entry.term))
}
