//! Recounts the outcomes of the scenarios in `scenarios/outcomes` from their client history. This code shares no logic
//! with `history::outcomes`: it applies each definition directly to the whole list of events.

use super::*;
use crate::{
    event::{
        ClientEvent, MemberAction, MemberEvent, PartitionName, RecordTag, ShareAction, ShareClientEvent,
        TransactionAction, TransactionEvent,
    },
    loading,
};
use broker::event::ReplicaEvent;
use collections::SortedSet;
use history::outcomes::{OutcomeName, Outcomes};
use protocol::ids::{Offset, TopicId};
use runtime::sync::{Lock, LockRank};
use std::any::Any;

#[derive(Default)]
struct History {
    clients: Vec<(u64, ClientEvent)>,
    /// The records of each transaction, and when its producer called commit, unless it then aborted.
    transactions: Vec<(Vec<RecordTag>, Option<u64>)>,
    /// The generation of each assignment until the first member stopped, and whether a record had been sent by then.
    generations: Vec<(i32, bool)>,
    has_stopped: bool,
    /// How long each of their rebalances took by the coordinator's own account, in milliseconds.
    rebalance_times: Vec<u64>,
    /// The events of the members, up to and including the first stop.
    members: Vec<(u64, MemberEvent)>,
    shares: Vec<ShareClientEvent>,
    /// The node that led each partition, each time that one became its leader.
    leaders: SortedMap<(TopicId, i32), Vec<u64>>,
}

/// A record that a consumer received.
struct Poll {
    at: u64,
    partition: PartitionName,
    offset: Offset,
    tag: RecordTag,
}

fn record(scenario: Scenario) -> (RunOutcome, History) {
    let history: Arc<Lock<History>> = Arc::new(Lock::new(LockRank::Innermost, History::default()));
    let run = simulation::run(scenario.seeds[0], simulation::SimOptions { buggify: false, ..Default::default() }, {
        let history = Arc::clone(&history);
        move || {
            simulation::subscribe(Box::new(move |envelope, event| {
                let any: &dyn Any = event;
                let mut history = history.lock();
                history.clients.extend(any.downcast_ref::<ClientEvent>().map(|event| (envelope.at, event.clone())));
                history.shares.extend(any.downcast_ref::<ShareClientEvent>().cloned());
                let action = any.downcast_ref::<TransactionEvent>().map(|event| &event.action);
                match (action, any.downcast_ref(), history.transactions.last_mut()) {
                    (Some(TransactionAction::Began { .. }), ..) => history.transactions.push((Vec::new(), None)),
                    (Some(TransactionAction::CommitInvoked), _, Some((_, at))) => *at = Some(envelope.at),
                    (Some(TransactionAction::AbortInvoked), _, Some((_, at))) => *at = None,
                    (_, Some(ClientEvent::SendInvoked { tag, .. }), Some((records, _)))
                        if tag.writer < RecordTag::DRAIN_WRITER =>
                    {
                        records.push(*tag);
                    }
                    _ => {}
                }
                if !history.has_stopped {
                    history.members.extend(any.downcast_ref::<MemberEvent>().map(|event| (envelope.at, event.clone())));
                }
                match any.downcast_ref::<MemberEvent>().map(|event| &event.action) {
                    Some(MemberAction::Assigned { generation, .. }) if !history.has_stopped => {
                        let has_begun = !history.clients.is_empty();
                        history.generations.push((*generation, has_begun));
                    }
                    Some(MemberAction::StoppedPolling) => history.has_stopped = true,
                    _ => {}
                }
                if let Some(ReplicaEvent::GroupDecided { decision, .. }) = any.downcast_ref()
                    && let groups::decision::Decision::RebalanceEnded { took, .. } = decision.what
                    && !history.has_stopped
                    && !history.clients.is_empty()
                {
                    history.rebalance_times.push(took.as_millis() as u64);
                }
                if let Some(ReplicaEvent::BecameLeader { partition: tp, .. }) = any.downcast_ref() {
                    history.leaders.entry((tp.topic_id, tp.partition.0)).or_default().push(envelope.node.0.into());
                }
            }));
            let recorder = super::Recorder::new(super::HostNames::of(&scenario), super::RecordingOptions::default());
            play(scenario, super::RunOptions::default(), recorder, Arc::default(), super::FirstViolation::default())
        }
    });
    (run.result.expect("the run ends").0, std::mem::take(&mut *history.lock()))
}

impl History {
    /// Returns the workloads' records that these readers received, in order.
    fn polls(&self, is_reader: impl Fn(u32) -> bool) -> Vec<Poll> {
        let poll = |(at, event): &(u64, ClientEvent)| match event {
            ClientEvent::Polled { from, offset, tag, reader } if is_reader(*reader) => {
                Some(Poll { at: *at, partition: from.name(), offset: *offset, tag: *tag })
            }
            _ => None,
        };
        self.clients.iter().filter_map(poll).filter(|poll| poll.tag.writer < RecordTag::DRAIN_WRITER).collect()
    }

    /// Returns the time and the partition of each of the workloads' events that `pick` accepts.
    fn sends(&self, pick: fn(&ClientEvent) -> Option<RecordTag>) -> SortedMap<RecordTag, (u64, (String, i32))> {
        let entry = |(at, event): &(u64, ClientEvent)| {
            let (topic, partition) = event.topic_partition();
            Some((pick(event)?, (*at, (topic.to_owned(), partition.0))))
        };
        self.clients.iter().filter_map(entry).filter(|(tag, _)| tag.writer < RecordTag::DRAIN_WRITER).collect()
    }

    fn sent(&self) -> SortedMap<RecordTag, (u64, (String, i32))> {
        self.sends(|event| if let ClientEvent::SendInvoked { tag, .. } = event { Some(*tag) } else { None })
    }

    fn acknowledged(&self) -> SortedMap<RecordTag, (u64, (String, i32))> {
        self.sends(|event| if let ClientEvent::SendAcknowledged { tag, .. } = event { Some(*tag) } else { None })
    }

    /// For each record, the wait ends at the next acknowledgement from its partition, and then begins again until the
    /// record itself has a result.
    fn write_outage(&self) -> u64 {
        let acknowledged = self.acknowledged();
        let longest_wait = |(tag, (sent_at, partition)): (RecordTag, (u64, (String, i32)))| {
            let same = acknowledged.iter().filter(|(other, (_, to))| other.writer == tag.writer && *to == partition);
            let mut times: Vec<u64> = same.map(|(_, (at, _))| *at).filter(|at| *at > sent_at).collect();
            times.sort_unstable();
            let count = acknowledged.get(&tag).map_or(1, |(own, _)| times.partition_point(|at| at <= own));
            let starts = [sent_at].into_iter().chain(times.clone());
            starts.zip(times).take(count).map(|(from, to)| to - from).max().unwrap_or(0)
        };
        self.sent().into_iter().map(longest_wait).max().unwrap_or(0) / 1_000_000
    }

    /// A consumer waits for a new record since the previous one, or since the first acknowledgement of a record that it
    /// still lacks, whichever is later.
    fn read_outage(&self, group: &[Poll]) -> u64 {
        let acknowledged = self.acknowledged();
        let is_new = |at: usize| group[..at].iter().all(|earlier| earlier.tag != group[at].tag);
        let new: Vec<&Poll> = (0..group.len()).filter(|at| is_new(*at)).map(|at| &group[at]).collect();
        let wait = |(at, poll): (usize, &&Poll)| {
            let previous = new[..at].iter().rfind(|earlier| earlier.partition == poll.partition);
            let lacking = new[at..].iter().filter(|later| later.partition == poll.partition);
            let acknowledged_at = lacking.filter_map(|later| Some(acknowledged.get(&later.tag)?.0)).min()?;
            let available_at = acknowledged_at.max(previous.map_or(0, |previous| previous.at));
            Some(poll.at.saturating_sub(available_at))
        };
        new.iter().enumerate().filter_map(wait).max().unwrap_or(0) / 1_000_000
    }

    /// Returns the lowest time from a send to one of `ends` that at most 1 % of them exceed.
    fn latency(&self, ends: impl Iterator<Item = (RecordTag, u64)>) -> u64 {
        let sent = self.sent();
        let all: Vec<u64> = ends.map(|(tag, at)| at - sent[&tag].0).collect();
        let is_enough = |limit: &&u64| all.iter().filter(|other| other > limit).count() * 100 <= all.len();
        all.iter().filter(is_enough).min().expect("a record has arrived") / 1_000_000
    }

    /// Counts the records that the group has yet to process, at each acknowledgement.
    fn lag(&self, processed_at: &SortedMap<RecordTag, u64>) -> usize {
        let all = self.acknowledged();
        let is_waiting = |tag, now| processed_at.get(tag).is_none_or(|at| *at > now);
        let at = |now: u64| all.iter().filter(|(tag, (at, _))| *at <= now && is_waiting(*tag, now)).count();
        all.values().map(|(now, _)| at(*now)).max().unwrap_or(0)
    }

    /// Counts the records of one producer that the group processed after a later one with their key.
    fn reordered_by_key(&self, group: &[Poll]) -> usize {
        let key_of = |wanted: RecordTag| {
            self.clients.iter().find_map(|(_, event)| match event {
                ClientEvent::SendInvoked { tag, keyed, .. } if *tag == wanted => keyed.map(|keyed| keyed.key),
                _ => None,
            })
        };
        let keyed = Vec::from_iter(group.iter().map(|poll| (key_of(poll.tag), poll.tag)));
        let is_overtaken = |at: &usize| {
            let earlier = &keyed[..*at];
            let (key, tag) = keyed[*at];
            !earlier.contains(&(key, tag)) && earlier.iter().any(|other| other.0 == key && other.1 > tag)
        };
        (0..keyed.len()).filter(is_overtaken).count()
    }

    fn leader_changes(&self) -> usize {
        let topic_id = |(_, event): &(u64, ClientEvent)| match event {
            ClientEvent::SendAcknowledged { to, .. } => Some(to.topic_id),
            _ => None,
        };
        let own: SortedSet<TopicId> = self.clients.iter().filter_map(topic_id).collect();
        let led = self.leaders.iter().filter(|((topic_id, _), _)| own.contains(topic_id));
        led.map(|(_, nodes)| nodes.windows(2).filter(|pair| pair[0] != pair[1]).count()).sum()
    }

    /// Recounts an outcome of one group of dynamic members, none of which is paused or removed while it runs.
    fn recount_owners(&self, name: OutcomeName) -> u64 {
        let began_at = self.sent().values().map(|(at, _)| *at).min().expect("a record was sent");
        let mut owners = SortedMap::<&PartitionName, &str>::new();
        let mut last_owners = SortedMap::<&PartitionName, &str>::new();
        let mut moved = 0;
        let mut unowned = 0;
        let mut counted_to = began_at;
        for (at, MemberEvent { member, action }) in &self.members {
            unowned += at.saturating_sub(counted_to) * (last_owners.len() - owners.len()) as u64;
            counted_to = counted_to.max(*at);
            match action {
                MemberAction::Assigned { partitions, .. } => {
                    for tp in partitions {
                        owners.insert(tp, &*member.client);
                        let last = last_owners.insert(tp, &*member.client);
                        if last.is_none() {
                            // A partition that a step has added lacks an owner from its first record.
                            let own = self.sent().into_values().filter(|(_, to)| to.1 == tp.partition.0);
                            unowned += own.map(|(sent_at, _)| at.saturating_sub(sent_at)).max().unwrap_or(0);
                        }
                        moved += u64::from(*at >= began_at && last.is_some_and(|last| *last != *member.client));
                    }
                }
                MemberAction::Revoked { partitions, .. } => owners.retain(|tp, _| !partitions.contains(*tp)),
                MemberAction::Ended => owners.retain(|_, owner| **owner != *member.client),
                _ => {}
            }
        }

        let load = |(_, event): &(u64, MemberEvent)| owners.values().filter(|it| ***it == *event.member.client).count();
        let loads = Vec::from_iter(self.members.iter().map(load));
        match name {
            OutcomeName::Moved => moved,
            OutcomeName::Unowned => unowned / 1_000_000,
            _ => (loads.iter().max().unwrap() - loads.iter().min().unwrap()) as u64,
        }
    }

    /// Recounts an outcome of one producer's transactions, which send no offsets and all have a result.
    fn recount_transactions(&self, name: OutcomeName) -> usize {
        let tags = |polls: Vec<Poll>| polls.into_iter().map(|poll| poll.tag).collect::<SortedSet<_>>();
        let visible = tags(self.polls(|reader| reader == ClientEvent::COMMITTED_DRAIN));
        let reads = self.polls(|reader| reader != ClientEvent::DRAIN);
        let count = |(records, committed_at): &(Vec<RecordTag>, Option<u64>)| {
            let hidden = records.iter().filter(|tag| !visible.contains(tag)).count();
            let is_early =
                |tag: &RecordTag, poll: &Poll| poll.tag == *tag && committed_at.is_none_or(|at| poll.at < at);
            match name {
                OutcomeName::Lost => committed_at.map_or(0, |_| hidden),
                OutcomeName::Torn => usize::from(hidden > 0 && hidden < records.len()),
                _ => records.iter().filter(|tag| reads.iter().any(|poll| is_early(tag, poll))).count(),
            }
        };
        self.transactions.iter().map(count).sum()
    }

    /// Recounts an outcome of share groups that finish all records of one partition, without faults.
    fn recount_shares(&self, name: OutcomeName) -> usize {
        let all = |pick: fn(&ShareAction) -> Option<Offset>| {
            Vec::from_iter(self.shares.iter().filter_map(|event| Some((&event.group, pick(&event.action)?))))
        };
        let delivered = all(|it| if let ShareAction::Delivered(one) = it { Some(one.offset) } else { None });
        let processed = all(|it| if let ShareAction::Processed(one) = it { Some(one.offset) } else { None });
        let letters = all(|it| if let ShareAction::DeadLetterRead(_, offset, _) = it { Some(*offset) } else { None });
        let records = SortedSet::from_iter(&delivered).len();
        match name {
            OutcomeName::Redelivered => delivered.len() - records,
            OutcomeName::DeadLettered => letters.len(),
            _ => records - processed.len() - letters.len(),
        }
    }

    /// Returns the value of an outcome in a scenario with one topic and at most one group, which reads one partition.
    fn recount(&self, name: OutcomeName, has_retention: bool) -> u64 {
        let log = self.polls(|reader| reader == ClientEvent::DRAIN);
        let group = self.polls(|reader| (ClientEvent::FIRST_MEMBER..ClientEvent::COMMITTED_DRAIN).contains(&reader));
        let tags = |polls: &[Poll]| polls.iter().map(|poll| poll.tag).collect::<SortedSet<_>>();
        let in_log = tags(&log);
        let processed = tags(&group);
        let processed_at: SortedMap<RecordTag, u64> = group.iter().rev().map(|poll| (poll.tag, poll.at)).collect();
        let passed = group.iter().map(|poll| poll.offset.plus(1)).max().unwrap_or_default();
        // Retention deletes the oldest records, which have the lowest numbers.
        let is_kept = |tag: &RecordTag| !has_retention || in_log.first().is_some_and(|first| first <= tag);
        let kept: SortedSet<RecordTag> = self.acknowledged().into_keys().filter(is_kept).collect();
        let is_reordered = |(at, poll): &(usize, &Poll)| {
            let earlier = || log[..*at].iter().filter(|one| one.partition == poll.partition).map(|one| one.tag);
            earlier().all(|tag| tag != poll.tag)
                && earlier().any(|tag| tag.writer == poll.tag.writer && tag.operation > poll.tag.operation)
        };
        let count = match name {
            OutcomeName::Acknowledged => self.acknowledged().len(),
            OutcomeName::Lost | OutcomeName::Torn | OutcomeName::AbortedReads if !self.transactions.is_empty() => {
                self.recount_transactions(name)
            }
            OutcomeName::Torn | OutcomeName::AbortedReads => 0,
            OutcomeName::Lost => kept.iter().filter(|tag| !in_log.contains(tag)).count(),
            OutcomeName::Expired => {
                self.acknowledged().keys().filter(|tag| !kept.contains(tag) && !processed.contains(tag)).count()
            }
            OutcomeName::Unread if group.is_empty() => 0,
            OutcomeName::Unread => log.iter().filter(|poll| poll.offset >= passed).count(),
            OutcomeName::Duplicated => log.len() - in_log.len(),
            OutcomeName::Reordered => log.iter().enumerate().filter(is_reordered).count(),
            OutcomeName::ReorderedByKey => self.reordered_by_key(&group),
            OutcomeName::RebalanceTime => return self.rebalance_times.iter().copied().max().unwrap_or(0),
            OutcomeName::Skipped => {
                log.iter().filter(|poll| poll.offset < passed && !processed.contains(&poll.tag)).count()
            }
            OutcomeName::Reprocessed => {
                group.len() - group.iter().map(|poll| (poll.offset, poll.tag)).collect::<SortedSet<_>>().len()
            }
            OutcomeName::GivenUp | OutcomeName::DeadLettered | OutcomeName::Redelivered => self.recount_shares(name),
            OutcomeName::Failed => self.sent().len() - self.acknowledged().len(),
            OutcomeName::WriteOutage => return self.write_outage(),
            OutcomeName::ReadOutage => return self.read_outage(&group),
            OutcomeName::WriteLatency => {
                return self.latency(self.acknowledged().into_iter().map(|(tag, (at, _))| (tag, at)));
            }
            OutcomeName::EndToEndLatency => return self.latency(processed_at.into_iter()),
            OutcomeName::Lag => self.lag(&processed_at),
            OutcomeName::Rebalances => {
                let before = |generation| self.generations.contains(&(generation, false));
                SortedSet::from_iter(self.generations.iter().filter(|(generation, _)| !before(*generation))).len()
            }
            OutcomeName::Moved | OutcomeName::Unowned | OutcomeName::Imbalance => return self.recount_owners(name),
            OutcomeName::Offline => {
                let read: SortedSet<i32> = log.iter().map(|poll| poll.partition.partition.0).collect();
                self.sent().values().map(|(_, (_, index))| *index).collect::<SortedSet<_>>().difference(&read).count()
            }
            OutcomeName::LeaderChanges => self.leader_changes(),
        };
        count as u64
    }
}

#[test]
fn each_outcome_is_positive_in_some_scenario_and_equals_its_recount_in_all() {
    let mut positive = SortedSet::new();
    let names = "duplicated expired failed given-up lost moved offline reordered reordered-by-key reprocessed \
                 skipped torn unread";
    for name in names.split(' ') {
        let has_retention = name == "expired";
        let file = format!("{}/../scenarios/outcomes/{name}.toml", env!("CARGO_MANIFEST_DIR"));
        let scenario = loading::load_file(&file).and_then(scenario::ScenarioFile::into_single);
        let (outcome, history) = record(scenario.expect("the scenario is valid"));
        assert!(outcome.failure.is_none(), "{file}: {}", outcome.verdict());
        for name in OutcomeName::ALL {
            let Some(measured) = outcome.outcomes.get(name) else { continue };
            // The history does not show when a partition that stays offline would have responded, and the
            // recount of the outages knows only producers without transactions, and groups that miss nothing.
            let Outcomes { offline, torn, unread, expired, skipped, given_up, .. } = outcome.outcomes;
            if (name.is_time() || name == OutcomeName::Lag)
                && ([offline, unread, expired, skipped, given_up].iter().any(|count| *count > Some(0))
                    || torn.is_some())
            {
                continue;
            }
            // The coordinator has a clock of its own, and times a start before its commit.
            let tolerance = if name == OutcomeName::RebalanceTime { 60 } else { 0 };
            let recounted = history.recount(name, has_retention);
            assert!(measured.abs_diff(recounted) <= tolerance, "{} in {file}: {measured}, not {recounted}", name.key());
            let negligible = if name.is_time() { 1_000 } else { 0 };
            if measured > negligible {
                positive.insert(name);
            }
        }
    }
    assert_eq!(positive, SortedSet::from(OutcomeName::ALL));
}
