//! `gregor consume`: a console consumer that prints the records of topics, alone or as a member of a group.

mod held_back;
mod offsets;
mod printer;
mod share_group;
mod stalls;

use super::{BootstrapArgs, Intent};
use crate::{
    committer::OffsetCommitter,
    logging::announce,
    output::{BROKEN_PIPE, CliError, OutputFormat},
    registry_options::RegistryOption,
    session::{Access, Activity, Dependency, PendingWork, Session},
};
use administration::{
    records::{FieldFilter, RecordFilter, RecordTemplate, TextSearch},
    shell,
};
use client::{
    PartitionName,
    admin::GroupType,
    cluster::{ConnectionPurpose, Leader},
    consumer::{
        ClassicProtocol, Consumer, ConsumerError, ConsumerOptions, ConsumerProtocol, ConsumerRecord, GroupOptions,
        GroupProtocol, IsolationLevel, OffsetResetStrategy, PositionError, RebalanceListener, group::ListenerFuture,
    },
};
use collections::{SortedMap, SortedSet};
use futures_util::future::LocalBoxFuture;
use held_back::HeldBackRecords;
use printer::RecordPrinter;
use protocol::ids::{Offset, PartitionIndex, WallMillis};
use runtime::task::{self, block_on_real};
use stalls::StallReporter;
use std::{
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const POLL_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout for leaving the group.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a consumer that has failed to join, and whose coordinator may be down.
const JOINING_CLOSE_TIMEOUT: Duration = Duration::from_millis(300);

/// An offset for each partition.
type Offsets = SortedMap<PartitionName, Offset>;

/// Consume topics and print their records
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor consume orders --from-beginning -n 10\n  gregor consume orders --from-offset -5 --exit --verbose\n  gregor consume orders --from-time 10m\n  gregor consume orders --from-time 2h --to-time 1h\n  gregor consume orders payments -f '%t-%p@%o %k: %s\\n'\n  gregor consume orders -p 0 -o json\n  gregor consume orders --from-beginning --exit --grep A-1042\n  gregor consume orders --from-beginning --exit --filter '.value.status == \"FAILED\"'\n  gregor consume orders --isolation read_uncommitted\n  gregor consume orders --group billing\n  gregor consume orders --group billing --protocol consumer\n  gregor consume jobs --share-group workers"
)]
pub struct ConsumeArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Topics to consume
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Consume only this partition of each topic
    #[arg(long, short)]
    partition: Option<i32>,
    /// Join this consumer group: resume from its committed offsets, and commit the records that are printed
    ///
    /// It cannot be used with --partition, --from-offset, --from-time, --to-offset, --to-time, --grep, --filter or
    /// --exit.
    #[arg(long, short, conflicts_with = "partition")]
    group: Option<String>,
    /// Group protocol (group.protocol); use the same one for all members of a group
    #[arg(long, value_enum, default_value = "classic", requires = "group")]
    protocol: GroupProtocolArg,
    /// Join this share group, whose members divide the records among them, and acknowledge those that are printed
    ///
    /// A new group reads only the records that follow its first fetch, unless it has share.auto.offset.reset=earliest.
    #[arg(long, value_name = "GROUP")]
    #[arg(conflicts_with_all = ["group", "protocol", "partition", "exit", "from_offset", "from_time", "grep", "filter"])]
    share_group: Option<String>,
    /// What to report to the share group for each printed record
    #[arg(long, value_enum, default_value = "accept", requires = "share_group")]
    #[arg(conflicts_with_all = ["group", "partition", "exit", "from_offset", "from_time", "grep", "filter"])]
    acknowledge: share_group::AcknowledgeArg,
    /// Start at the earliest offset instead of the latest; in a group, only for partitions without a committed offset
    #[arg(long)]
    from_beginning: bool,
    /// Start each partition at this offset, or at the nearest that it has; -N starts N offsets before its end
    #[arg(long, alias = "offset", value_name = "OFFSET", allow_negative_numbers = true)]
    #[arg(conflicts_with_all = ["from_beginning", "from_time", "group"])]
    from_offset: Option<i64>,
    /// Start at the first record at or after this time: 2026-11-29T08:30 (UTC unless it ends in an offset such as
    /// +01:00), or an age such as 10m
    #[arg(long, value_name = "TIME", value_parser = administration::times::parse)]
    #[arg(conflicts_with_all = ["from_beginning", "group"])]
    from_time: Option<WallMillis>,
    /// End each partition before this offset, or at its current end, and then exit. Without a start, it implies
    /// --from-beginning
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    #[arg(conflicts_with_all = ["group", "share_group", "to_time"])]
    to_offset: Option<i64>,
    /// Like --to-offset, with each partition's first record at or after this time
    #[arg(long, value_name = "TIME", value_parser = administration::times::parse)]
    #[arg(conflicts_with_all = ["group", "share_group"])]
    to_time: Option<WallMillis>,
    /// Which records of transactions to print (isolation.level; default: read_committed)
    #[arg(long, value_enum)]
    isolation: Option<IsolationArg>,
    /// Print only the records that have this text in their key, their value or a header
    ///
    /// A piece of JSON, such as '"status": "FAILED"', is found with any white space between its tokens. It cannot be
    /// used with --group.
    #[arg(long, value_name = "TEXT", conflicts_with = "group", allow_hyphen_values = true)]
    grep: Option<String>,
    /// Read the text of --grep as a regular expression
    #[arg(long, requires = "grep")]
    regex: bool,
    /// Ignore the case of the text of --grep
    #[arg(long, short, requires = "grep")]
    ignore_case: bool,
    /// Print only the records whose fields meet this condition in jq's language: '.value.status == "FAILED"'
    ///
    /// A record has .key, .value, .headers, .topic, .partition, .offset and .timestamp. A condition can use paths,
    /// comparisons, and, or, not, select, any, all, has, length, contains, startswith, endswith and test. It cannot be
    /// used with --group.
    #[arg(long, value_name = "CONDITION", conflicts_with = "group", allow_hyphen_values = true)]
    filter: Option<String>,
    /// Exit after printing this many records
    #[arg(long, short = 'n', value_name = "COUNT")]
    max_records: Option<u64>,
    /// Exit on reaching the current end of the topic; with read_committed, that is the first open transaction
    ///
    /// It cannot be used with --group: stop a member with --max-records or Ctrl-C.
    #[arg(long, short)]
    exit: bool,
    /// Also print each key, followed by this separator
    #[arg(long, short = 'K', value_name = "TEXT")]
    key_separator: Option<String>,
    /// Also print each record's partition, offset, timestamp and headers, and in a share group its delivery count
    #[arg(long, short)]
    verbose: bool,
    /// Print each record with this format string, as kcat and rpk do: '%t-%p@%o %k: %s\n'
    ///
    /// The fields are %s or %v (value), %k (key), %S or %V and %K (their lengths, -1 for null), %t (topic), %p
    /// (partition), %o (offset), %T or %d (timestamp in milliseconds), %e (leader epoch), %h (headers) and %H (their
    /// number). After a key or a value, {hex} or {base64} encodes its stored bytes. The escapes are \n, \r, \t, \\, \xNN,
    /// %%, %{ and %}.
    #[arg(long, short, value_name = "TEMPLATE", value_parser = RecordTemplate::parse, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["key_separator", "verbose", "output"])]
    format: Option<RecordTemplate>,
    /// Print and search the stored bytes, instead of decoding Avro, Protobuf and JSON Schema to JSON
    #[arg(long, conflicts_with = "schema_registry")]
    raw: bool,
    #[command(flatten)]
    registry: RegistryOption,
    /// Output format: `table` prints the values, `json` prints one object per record
    #[arg(long, short, value_enum, default_value = "table")]
    output: OutputFormat,
}

/// The consumer group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum GroupProtocolArg {
    /// The classic protocol, in which the members assign the partitions
    Classic,
    /// The consumer protocol (KIP-848), in which the coordinator assigns the partitions
    Consumer,
}

/// The isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationArg {
    /// All records, including those of open and aborted transactions
    ReadUncommitted,
    /// Skip aborted transactions, and wait for open ones to end
    ReadCommitted,
}

/// Marks the time in which a condition does not hold as pending work. A consumer that is only idle has not stalled.
struct Condition<'a> {
    activity: &'a Activity,
    pending: Option<PendingWork>,
}

impl<'a> Condition<'a> {
    /// Returns a condition that does not hold yet.
    fn new(activity: &'a Activity) -> Self {
        Self { activity, pending: Some(activity.begin()) }
    }

    fn set(&mut self, holds: bool) {
        self.pending = (!holds).then(|| self.pending.take().unwrap_or_else(|| self.activity.begin()));
    }
}

/// Whether the group's latest rebalance has ended for this member, which may have got no partition.
#[derive(Default)]
struct Membership {
    is_assigned: AtomicBool,
    joining: Activity,
}

impl RebalanceListener for Membership {
    fn on_partitions_assigned<'a>(&'a self, _: &'a Consumer, _: &'a SortedSet<PartitionName>) -> ListenerFuture<'a> {
        Box::pin(async { self.is_assigned.store(true, Ordering::Relaxed) })
    }

    fn on_partitions_revoked<'a>(&'a self, _: &'a Consumer, _: &'a SortedSet<PartitionName>) -> ListenerFuture<'a> {
        Box::pin(async { self.is_assigned.store(false, Ordering::Relaxed) })
    }
}

/// Returns whether each assigned partition has a position, and a connection to its leader.
fn can_fetch(session: &Session, consumer: &Consumer) -> bool {
    consumer.assignment().iter().all(|tp| consumer.position(tp).is_some() && has_connection(session, tp))
}

fn partition_of(record: &ConsumerRecord) -> PartitionName {
    PartitionName { topic: record.topic.clone(), partition: record.partition }
}

fn has_connection(session: &Session, tp: &PartitionName) -> bool {
    let connection = |leader: Leader| session.cluster.open_connection(leader.broker, ConnectionPurpose::Fetch);
    session.cluster.leader(tp).and_then(connection).is_some()
}

/// Returns whether the coordinator, which may be down, promptly describes `group` as a share group.
async fn is_share_group(session: &Session, group: &str) -> bool {
    let names = SortedSet::from([group.to_owned()]);
    let described =
        runtime::time::timeout(JOINING_CLOSE_TIMEOUT, Box::pin(session.admin.describe_groups(&names))).await;
    described.is_ok_and(|groups| groups.values().flatten().any(|group| group.group_type == GroupType::Share))
}

/// Polls a consumer that has no reset strategy. Continues at the start of a log that no longer has the position, and
/// says so.
async fn poll_and_reset(consumer: &Consumer, timeout: Duration) -> Result<Vec<ConsumerRecord>, CliError> {
    match consumer.poll(POLL_TIMEOUT).await {
        Err(ConsumerError::Position { partition, cause: PositionError::OutOfRange { offset } }) => {
            let starts = consumer.beginning_offsets(std::slice::from_ref(&partition), timeout).await?;
            let start = starts.get(&partition).copied().unwrap_or(Offset::ZERO);
            let message = match start > offset {
                true => format!("skipped offsets {offset} to {} of {partition}, which were deleted", start.0 - 1),
                false => format!("offset {offset} is outside the log of {partition}: continuing at offset {start}"),
            };
            announce(tracing::Level::WARN, &message);
            consumer.seek(&partition, start);
        }
        // The topic has been recreated, unless this is from before the first seek.
        Err(ConsumerError::Position { partition, cause: PositionError::NoOffset }) => {
            if consumer.position(&partition).is_none() {
                consumer.seek_to_beginning(&partition);
            }
        }
        polled => return Ok(polled?),
    }
    Ok(Vec::new())
}

impl ConsumeArgs {
    /// Runs the consumer. A closed output pipe ends it successfully.
    pub fn run(mut self) -> Result<ExitCode, CliError> {
        self.check_share_options()?;
        self.check_range()?;
        self.topics = SortedSet::from_iter(self.topics).into_iter().collect();
        if self.has_end() {
            self.exit = true;
            self.from_beginning = self.from_offset.is_none() && self.from_time.is_none();
        }
        if self.exit && self.group.is_some() {
            return Err(CliError::usage(
                "--exit does not apply to a member of a group, whose partitions can change: stop it with \
                 --max-records or Ctrl-C, or read to the end without --group",
            ));
        }
        let filter = self.record_filter().map_err(CliError::usage)?;
        if !self.regex && self.grep.as_deref().is_some_and(FieldFilter::resembles) {
            announce(tracing::Level::WARN, "--grep searches for a text: write --filter for a condition on fields");
        }

        let result = block_on_real(async {
            let is_member = self.group.is_some() || self.share_group.is_some();
            let session = self.bootstrap.connect(Intent::change_if(is_member)).await?;
            let partition = self.partition.map(PartitionIndex);
            for topic in &self.topics {
                session.watch(self.dependency(topic), session.require_topic(topic, partition)).await?;
            }
            match (&self.group, &self.share_group) {
                (_, Some(group)) => Box::pin(self.consume_in_share_group(&session, group)).await,
                (Some(group), None) => Box::pin(self.consume_in_group(&session, group)).await,
                (None, None) => Box::pin(self.consume(&session, filter.as_ref())).await,
            }
        });
        match result {
            Err(failure) if failure.code != BROKEN_PIPE => Err(failure),
            _ => Ok(ExitCode::SUCCESS),
        }
    }

    fn record_filter(&self) -> Result<Option<RecordFilter>, String> {
        let text = self.grep.as_deref().map(|text| TextSearch::new(text, self.regex, self.ignore_case)).transpose()?;
        let fields = self.filter.as_deref().map(FieldFilter::parse).transpose()?;
        Ok(RecordFilter::new(text, fields))
    }

    fn dependency(&self, topic: &str) -> Dependency {
        Dependency::Read(topic.to_owned(), self.partition.map(PartitionIndex))
    }

    /// Runs `work` under [`Session::watch_stream`] for the leaders of each topic.
    fn watch_leaders<'a, T: 'a>(
        &self,
        session: &'a Session,
        fetching: &'a Activity,
        work: impl Future<Output = Result<T, CliError>> + 'a,
    ) -> LocalBoxFuture<'a, Result<T, CliError>> {
        let mut work: LocalBoxFuture<'a, _> = Box::pin(work);
        for dependency in self.topics.iter().map(|topic| self.dependency(topic)) {
            work = Box::pin(async move { session.watch_stream(&dependency, fetching, work).await });
        }
        work
    }

    fn isolation_level(&self) -> IsolationLevel {
        match self.isolation {
            Some(IsolationArg::ReadUncommitted) => IsolationLevel::ReadUncommitted,
            Some(IsolationArg::ReadCommitted) | None => IsolationLevel::ReadCommitted,
        }
    }

    fn options(&self) -> ConsumerOptions {
        ConsumerOptions { isolation_level: self.isolation_level(), ..ConsumerOptions::default() }
    }

    /// Consumes as a group member until the record limit or a termination signal. Commits offsets only after the
    /// records are flushed to the output.
    async fn consume_in_group(&self, session: &Session, group: &str) -> Result<(), CliError> {
        for topic in &self.topics {
            let lookup = async { Ok(session.cluster.topic(topic, session.timeout).await?) };
            session.watch(self.dependency(topic), lookup).await?;
        }
        let reset = if self.from_beginning { OffsetResetStrategy::Earliest } else { OffsetResetStrategy::Latest };
        let protocol = match self.protocol {
            GroupProtocolArg::Classic => GroupProtocol::Classic(ClassicProtocol::default()),
            GroupProtocolArg::Consumer => GroupProtocol::Consumer(ConsumerProtocol::default()),
        };
        let membership = GroupOptions { protocol, auto_commit_interval: None, ..GroupOptions::new(group) };
        let options = ConsumerOptions { auto_offset_reset: Some(reset), group: Some(membership), ..self.options() };
        let consumer = Consumer::new(session.cluster.clone(), options);
        let member = Arc::new(Membership::default());
        let fetching = Activity::default();
        consumer.set_rebalance_listener(member.clone())?;
        consumer.subscribe(self.topics.iter().map(String::as_str))?;
        let work = self.print_and_commit(session, &consumer, &member, &fetching);
        let work = self.watch_leaders(session, &fetching, work);
        let coordinator = Dependency::Groups(vec![group.to_owned()], Access::Read);
        let result = runtime::select! {
            result = session.watch_stream(&coordinator, &member.joining, work) => result,
            result = task::termination_requested() => result.map_err(CliError::from),
        };
        let cannot_join = result.is_err() && !member.is_assigned.load(Ordering::Relaxed);
        consumer.close(if cannot_join { JOINING_CLOSE_TIMEOUT } else { CLOSE_TIMEOUT }).await;
        if cannot_join && is_share_group(session, group).await {
            let option = shell::option("--share-group", group);
            return Err(CliError::usage(format!("{group} is a share group: write {option}")));
        }
        result
    }

    async fn print_and_commit(
        &self,
        session: &Session,
        consumer: &Consumer,
        member: &Membership,
        fetching: &Activity,
    ) -> Result<(), CliError> {
        let mut remaining = self.max_records.unwrap_or(u64::MAX);
        let mut printer = RecordPrinter::new(self, session, None)?;
        let mut is_member = Condition::new(&member.joining);
        let mut is_served = Condition::new(fetching);
        let mut committer = OffsetCommitter::default();
        let mut stalls = StallReporter::default();
        let mut held_back = HeldBackRecords::new(session, self.isolation_level());
        while remaining > 0 {
            let records = consumer.poll(POLL_TIMEOUT).await?;
            is_member.set(member.is_assigned.load(Ordering::Relaxed));
            is_served.set(!records.is_empty() || can_fetch(session, consumer));
            let (printed, unprinted) = records.split_at(remaining.min(records.len() as u64) as usize);
            remaining -= printer.print(printed, remaining)?;
            committer.commit(consumer, printed, unprinted).await;
            stalls.check(session, consumer).await;
            if let Some(held_back) = &mut held_back {
                Box::pin(held_back.check(consumer)).await;
            }
        }
        Ok(())
    }

    async fn consume(&self, session: &Session, filter: Option<&RecordFilter>) -> Result<(), CliError> {
        let options = ConsumerOptions { auto_offset_reset: None, ..self.options() };
        let consumer = Consumer::new(session.cluster.clone(), options);
        let offsets::ReadRanges { from, mut ends, limits } = Box::pin(self.find_ranges(session, &consumer)).await?;
        let mut held_back = HeldBackRecords::new(session, self.isolation_level());
        if let Some(held_back) = held_back.as_mut().filter(|_| self.exit) {
            let lookup = Activity::default();
            let _pending = lookup.begin();
            let settling = async { Ok(Box::pin(held_back.settled_ends(&from, &limits)).await?) };
            ends = self.watch_leaders(session, &lookup, settling).await?;
        }
        for (partition, end) in &mut ends {
            *end = limits.get(partition).map_or(*end, |limit| (*end).min(*limit));
        }
        consumer.assign(from.keys().cloned());
        for (partition, offset) in &from {
            consumer.seek(partition, *offset);
        }
        self.drop_finished(&consumer, &mut ends);
        let mut remaining = self.max_records.unwrap_or(u64::MAX);
        let mut printer = RecordPrinter::new(self, session, filter)?;
        let fetching = Activity::default();
        let work = async {
            let mut is_served = Condition::new(&fetching);
            // The leaders have just listed their offsets.
            is_served.set(true);
            let mut started = SortedSet::new();
            let mut stalls = StallReporter::default();
            while remaining > 0 && !(self.exit && ends.is_empty()) {
                let mut records = Box::pin(poll_and_reset(&consumer, session.timeout)).await?;
                let has_stall = stalls.check(session, &consumer).await;
                // With --exit, offsets remain to be read, so the consumer is never merely idle. A stall has its own report.
                let needs_no_report = has_stall || !self.exit;
                is_served.set(!records.is_empty() || needs_no_report && can_fetch(session, &consumer));
                if let Some(time) = self.from_time {
                    // A partition may get older records before its first one of that time.
                    records.retain(|record| {
                        let tp = partition_of(record);
                        started.contains(&tp) || record.timestamp >= time && started.insert(tp)
                    });
                }
                let ended = self.end_at_time(&records, &mut ends);
                if let Some(held_back) = &mut held_back {
                    held_back.forget(&ended);
                }
                if self.has_end() {
                    records.retain(|record| ends.get(&partition_of(record)).is_some_and(|end| record.offset < *end));
                }
                remaining -= printer.print(&records, remaining)?;
                self.drop_finished(&consumer, &mut ends);
                if let Some(held_back) = held_back.as_mut().filter(|_| !self.exit) {
                    Box::pin(held_back.check(&consumer)).await;
                }
            }
            if let Some(held_back) = held_back.as_ref().filter(|_| remaining > 0) {
                held_back.report_ends();
            }
            printer.finish()
        };
        self.watch_leaders(session, &fetching, work).await
    }

    /// Removes the partitions that have reached their end. The position also moves past transaction markers, aborted
    /// records and emptied batches.
    fn drop_finished(&self, consumer: &Consumer, ends: &mut Offsets) {
        ends.retain(|partition, end| {
            let has_more = consumer.position(partition).is_none_or(|position| position.offset < *end);
            if !has_more && self.has_end() {
                consumer.pause(partition);
            }
            has_more
        });
    }
}
