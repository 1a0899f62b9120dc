//! Pure. Lists the requests and faults that have decided the fate of one record.

use super::{Evidence, calls::describe_call, listed};
use crate::journal::{Call, Entry, EntryKind, Exchange, ExchangeKind, ExchangeStage, Part, Process};
use collections::SortedSet;
use protocol::{api, error_code::ErrorCode, share::AcknowledgeType};
use scenario::Peer;

/// How many lines are shown from the start of a long listing, and from its end.
const HEAD_LINES: usize = 12;
const TAIL_LINES: usize = 6;

/// Returns whether an entry is a call that shows no input and has gone well.
fn is_idle_poll(entry: &Entry) -> bool {
    let EntryKind::Call(call) = &entry.what else { return false };
    call.all_ids().next().is_none() && !call.is_hit && call.error.is_none() && call.stage == ExchangeStage::Delivered
}

impl Evidence<'_> {
    /// Returns the lines about a record, or without one the last things that the service has done.
    pub(super) fn listing(&self, id: Option<&str>) -> Vec<String> {
        let is_of_round = id.is_none_or(|id| id > self.journal.first_id_of_round.as_str());
        let since = if is_of_round { self.began_at.max(self.journal.round_began_at) } else { self.began_at };
        let mut since_start: Vec<&Entry> = self.journal.entries.iter().filter(|entry| entry.at >= since).collect();
        since_start.retain(|entry| !is_idle_poll(entry));
        since_start.sort_by_key(|entry| entry.at);
        let since_start = since_start.into_iter();
        let Some(id) = id else {
            let all: Vec<String> = since_start.map(|entry| self.line(entry, None)).collect();
            return all[all.len().saturating_sub(HEAD_LINES)..].to_vec();
        };
        let mut entries: Vec<&Entry> = self.concerning(id, since_start).collect();
        // Of the retries in an outage, the first says it all.
        entries.dedup_by_key(|entry| self.describe_entry(entry, Some(id)));
        let mut lines: Vec<String> = entries.into_iter().map(|entry| self.line(entry, Some(id))).collect();
        if lines.len() > HEAD_LINES + TAIL_LINES + 1 {
            let omitted = HEAD_LINES..lines.len() - TAIL_LINES;
            lines.splice(omitted.clone(), [format!("{:>9}  {} more", "...", omitted.len())]);
        }
        lines
    }

    fn concerning<'a>(&'a self, id: &'a str, all: impl Iterator<Item = &'a Entry>) -> impl Iterator<Item = &'a Entry> {
        let input = self.journal.written.get(id);
        let twin = self.write_with_same_sequence(id).map(|(entry, _)| entry);
        let inversion = self.comparison.reordered.iter().find(|inversion| inversion.id == id);
        let overtaker = inversion.map(|inversion| inversion.behind.as_str());
        // The processes that have the record and have not committed it, and those that have it in an open transaction.
        let mut holding = SortedSet::<Process>::new();
        let mut open = SortedSet::<Process>::new();
        let mut has_listed_hit = false;
        all.filter(move |entry| {
            let exchange = match &entry.what {
                EntryKind::Exchange(exchange) => exchange,
                EntryKind::FetchesFrom { tp, .. } => return input.is_some_and(|input| input.tp() == *tp),
                EntryKind::Call(call) => {
                    let is_first_hit = call.is_hit && !std::mem::replace(&mut has_listed_hit, true);
                    let is_cut_off =
                        !call.is_hit && call.stage != ExchangeStage::Delivered && !self.journal.is_alive(entry.process);
                    return is_first_hit
                        || is_cut_off
                        || call.carries(id)
                        || overtaker.is_some_and(|other| call.carries(other));
                }
                _ => return true,
            };
            let is_own = |part: &&Part| input.is_some_and(|input| input.tp() == part.tp);
            let passes =
                exchange.parts.iter().find(is_own).filter(|part| Some(part.offset) > input.map(|it| it.offset));
            let stops_at = self.commits_at(entry, id) && passes.is_none();
            let is_relevant = match exchange.kind {
                // Of an outage, the first request says enough.
                _ if exchange.is_hit && !std::mem::replace(&mut has_listed_hit, true) => true,
                ExchangeKind::Incidental => false,
                // It is the trigger of a kill, or was held until one.
                _ if exchange.stage == ExchangeStage::Held => true,
                ExchangeKind::Write { .. } if twin.is_some_and(|twin| std::ptr::eq(twin, *entry)) => true,
                ExchangeKind::Write { .. } if overtaker.is_some_and(|other| exchange.part_with(other).is_some()) => {
                    true
                }
                ExchangeKind::Read | ExchangeKind::Write { .. } if exchange.part_with(id).is_none() => false,
                ExchangeKind::Read => holding.insert(entry.process) | true,
                ExchangeKind::Write { .. } => true,
                ExchangeKind::Acknowledgements => exchange.part_with(id).is_some(),
                ExchangeKind::Membership => exchange.error != Some(ErrorCode::MemberIdRequired),
                ExchangeKind::Offsets { .. } if stops_at => holding.contains(&entry.process),
                ExchangeKind::Offsets { .. } => passes.is_some_and(|part| match exchange.has_accepted(part) {
                    true => holding.remove(&entry.process),
                    false => holding.contains(&entry.process),
                }),
                ExchangeKind::End { .. } if exchange.stage == ExchangeStage::Delivered => open.remove(&entry.process),
                ExchangeKind::End { .. } => open.contains(&entry.process),
                ExchangeKind::ResetToEnd => {
                    exchange.parts.iter().any(|part| is_own(&part)) && self.was_skipped_by_reset(id)
                }
            };
            if is_relevant && [api::PRODUCE, api::TXN_OFFSET_COMMIT].contains(&exchange.api.key) {
                open.insert(entry.process);
            }
            is_relevant
        })
    }

    fn line(&self, entry: &Entry, id: Option<&str>) -> String {
        format!("{:>7.3} s  {}", self.seconds(entry.at), self.describe_entry(entry, id))
    }

    fn describe_entry(&self, entry: &Entry, id: Option<&str>) -> String {
        let (actor, text) = match &entry.what {
            EntryKind::Fault(description) => (Some("FAULT"), description.clone()),
            EntryKind::Note(description) => (Some("gregor"), description.clone()),
            EntryKind::Started => (None, "starts".into()),
            EntryKind::Exited(exit) => (None, exit.to_string()),
            EntryKind::Hit(api, effect) => {
                (Some("FAULT"), format!("{api} of service {} {effect}", entry.process.instance))
            }
            EntryKind::FetchesFrom { tp, offset, committed } => {
                let other = committed.filter(|committed| committed != offset);
                let committed = other.map_or(String::new(), |other| format!(", although {other} is committed"));
                (None, format!("fetches {tp} from offset {offset}{committed}"))
            }
            EntryKind::Call(call) => {
                (None, describe_call(call) + self.describe_response_time(call).as_deref().unwrap_or(""))
            }
            EntryKind::Exchange(exchange) => (None, self.describe_exchange(exchange, id)),
        };
        let actor = actor.map_or_else(|| format!("service {}", entry.process.instance), str::to_owned);
        format!("{actor:<9}  {text}")
    }

    /// Says when the service has responded to an input, because the line has the time of the request.
    fn describe_response_time(&self, call: &Call) -> Option<String> {
        let has_response = call.api.peer == Peer::Http && call.stage == ExchangeStage::Delivered;
        let submission = self.journal.submissions.get(call.ids.first()?)?;
        // The first input is repeated until the service accepts it.
        let is_last_attempt = submission.is_acknowledged == call.error.is_none();
        (has_response && is_last_attempt).then(|| format!(" (response at {:.3} s)", self.seconds(submission.ended_at)))
    }

    fn describe_exchange(&self, exchange: &Exchange, id: Option<&str>) -> String {
        let own = id.and_then(|id| exchange.part_with(id));
        let parts = own.map_or(&exchange.parts[..], std::slice::from_ref);
        let each = |describe: &dyn Fn(&Part) -> String| parts.iter().map(describe).collect::<Vec<_>>().join("; ");
        let request = match exchange.kind {
            ExchangeKind::Read => {
                let offset =
                    id.and_then(|id| Some(format!(" ({id} has offset {})", self.journal.written.get(id)?.offset)));
                let again = |part: &Part| match part.delivery_count {
                    Some(count @ 2..) => format!(", delivery {count}"),
                    _ => String::new(),
                };
                format!(
                    "returns {}{}",
                    each(&|part| format!("{} from {}{}", listed(&part.ids), part.tp, again(part))),
                    offset.unwrap_or_default()
                )
            }
            ExchangeKind::Write { acks, .. } => {
                let acks = if acks < 0 { String::new() } else { format!(" with acks={acks}") };
                let is_reused = id.is_some_and(|id| self.write_with_same_sequence(id).is_some());
                let sequence = |part: &Part| match part.sequence.filter(|_| is_reused) {
                    Some((.., sequence)) => format!(" with sequence {sequence}"),
                    None => String::new(),
                };
                each(&|part| format!("{} to {}{}", listed(&part.ids), part.tp, sequence(part))) + &acks
            }
            ExchangeKind::Offsets { is_fenced } => {
                let is_remarkable = !is_fenced && exchange.api.key == api::TXN_OFFSET_COMMIT;
                each(&|part| format!("{} at {}", part.tp, part.offset))
                    + if is_remarkable { ", without a generation" } else { "" }
            }
            ExchangeKind::Acknowledgements => each(&|part| match part.acknowledgement {
                Some(AcknowledgeType::Release) => format!("releases {}", listed(&part.ids)),
                Some(AcknowledgeType::Reject) => format!("rejects {}", listed(&part.ids)),
                _ => format!("accepts {}", listed(&part.ids)),
            }),
            ExchangeKind::End { commits } => if commits { "commits" } else { "aborts" }.into(),
            ExchangeKind::ResetToEnd => format!("asks for the end of {}", each(&|part| part.tp.to_string())),
            ExchangeKind::Membership | ExchangeKind::Incidental => String::new(),
        };
        let error = own.map_or(exchange.error, |part| part.error);
        let result = match (exchange.stage, error) {
            (ExchangeStage::Held, _) => ": never reaches the broker".into(),
            (ExchangeStage::Sent, _) => ": no response".into(),
            (_, Some(error)) => format!(": {}", error.name()),
            (ExchangeStage::Answered, None) if exchange.kind == ExchangeKind::Read => {
                ", but the response never arrives".into()
            }
            (ExchangeStage::Answered, None) => ": succeeds, but the response never arrives".into(),
            (ExchangeStage::Delivered, None) if exchange.kind == ExchangeKind::Read => String::new(),
            (ExchangeStage::Delivered, None) => ": ok".into(),
        };
        format!("{} {request}", exchange.api.name).trim_end().to_owned() + &result
    }
}
