//! `gregor verify`: an end-to-end check that produces numbered records, reads them back, and counts the lost,
//! duplicated and reordered ones. It works against any Kafka cluster. With `--fault`, it also injects faults into a
//! local cluster. With `--transactions` it checks [`transactions`] instead.
//!
//! The [`Ledger`] judges the records, and not the outcomes of the crate `history`. Those keep much more for each
//! record, and count neither a rejected record that is in the log, nor one that has left the offset of its acknowledgement.

mod fault_injection;
mod transactions;

use super::{BootstrapArgs, Intent};
use crate::{
    output::{CliError, INTERRUPTED, OutputFormat, comma_list, print_json},
    session::{Dependency, Session},
};
use administration::shell;
use client::{
    ErrorCode, PartitionName,
    admin::NewTopic,
    cluster::Cluster,
    consumer::{Consumer, ConsumerOptions},
    producer::{ProduceError, ProduceErrorKind, Producer, ProducerOptions, ProducerRecord, RecordMetadata},
};
use collections::{SortedMap, SortedSet};
use fault_injection::FaultArgs;
use futures_util::future::OptionFuture;
use metadata::config::duration;
use protocol::ids::{Offset, PartitionIndex};
use runtime::{
    sync::{Lock, LockRank, Semaphore},
    task::{self, block_on_real},
    time::{self, Instant},
};
use scenario::fault::real::NodeFault;
use serde::Serialize;
use std::{io::IsTerminal, path::PathBuf, process::ExitCode, sync::Arc, time::Duration};
use supervisor::{LocalCluster, NodeState, detached};

/// The maximum number of records in flight.
const IN_FLIGHT_MAX: usize = 20_000;
const TICK: Duration = Duration::from_millis(5);
/// The interval between progress lines on a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The time for restoring the nodes and deleting the topics.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// Produce numbered records, read them back, and check for loss, duplication and reordering
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor verify --for 10s\n  gregor verify --for 2m --fault kill\n  gregor verify --for 2m --fault 'kill all' --every 20s\n  gregor verify --transactions --for 2m --fault pause"
)]
pub struct VerifyArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Topic to create, which must not exist yet (default: a random name)
    #[arg(long)]
    topic: Option<String>,
    /// Keep the topics; otherwise they are deleted, unless the check fails
    #[arg(long)]
    keep: bool,
    /// Number of partitions
    #[arg(long, short, value_name = "COUNT", default_value_t = 6, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Replication factor; -1 uses the broker's default
    #[arg(long, short, value_name = "COUNT", default_value_t = -1, allow_negative_numbers = true)]
    replicas: i16,
    /// Set a config of the topics, such as remote.storage.enable=true; can be repeated
    #[arg(long = "topic-config", value_name = "KEY=VALUE", value_parser = super::topic::pair)]
    topic_configs: Vec<(String, String)>,
    /// How long to produce
    #[arg(long = "for", default_value = "30s", value_parser = duration::parse, value_name = "DURATION")]
    length: Duration,
    /// Records per second
    #[arg(long, default_value_t = 5_000)]
    rate: u64,
    #[command(flatten)]
    transactions: transactions::TransactionVerifyArgs,
    #[command(flatten)]
    faults: FaultArgs,
    /// Data directory of a local cluster to verify instead (default with a fault: GREGOR_CLUSTER_DIR, or
    /// gregor-data/cluster here or above)
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table")]
    output: OutputFormat,
}

/// The cluster under test, with the topics that were created on it.
struct Target {
    session: Session,
    topics: Vec<String>,
    /// The pipeline's group, and the prefix of the transactional ids. It is random, so that no application has it.
    group: String,
    /// The local cluster, if faults are injected into it.
    local: Option<LocalCluster>,
    /// Its nodes that ran at the start. Those that the user has killed, paused or cut off are left alone.
    nodes: Vec<i32>,
    /// Whether the faults are those of the network, which only `heal` ends.
    has_network_faults: bool,
}

/// The produce results, by record number.
#[derive(Default)]
struct Ledger {
    acknowledged: SortedMap<u64, Option<Offset>>,
    rejected: Vec<u64>,
    unknown: u64,
    last_acknowledged: Option<Instant>,
    longest_gap: Duration,
    /// The longest time without an acknowledgement since the last fault was injected.
    gap_since_fault: Duration,
    first_error: Option<String>,
}

/// The result of a verification.
#[derive(Debug, Default, Serialize)]
struct VerifyReport {
    sent: u64,
    acknowledged: u64,
    rejected: u64,
    unknown: u64,
    read: u64,
    lost: u64,
    duplicated: u64,
    reordered: u64,
    rejected_but_read: u64,
    faults_injected: u64,
    longest_gap_ms: u64,
    acknowledged_per_second: u64,
}

/// The result of either kind of verification.
trait Findings: Serialize {
    fn is_clean(&self) -> bool;
    /// Prints the report for people.
    fn print(&self, arguments: &VerifyArgs);
}

impl Findings for VerifyReport {
    fn is_clean(&self) -> bool {
        let balanced = self.sent == self.acknowledged + self.rejected + self.unknown;
        balanced && self.acknowledged > 0 && self.lost + self.duplicated + self.reordered + self.rejected_but_read == 0
    }

    fn print(&self, arguments: &VerifyArgs) {
        let Self { sent, acknowledged, rejected, unknown, lost, duplicated, reordered, read, .. } = self;
        println!(
            "verify: sent {sent}  acknowledged {acknowledged}  rejected {rejected}  unknown {unknown}  \
             lost {lost}  duplicated {duplicated}  reordered {reordered}   {}",
            if self.is_clean() { "OK" } else { "FAILED" }
        );
        println!(
            "        {read} read, {} acknowledged per second, longest time without an acknowledgement {} ms{}",
            self.acknowledged_per_second,
            self.longest_gap_ms,
            arguments.faults.summary(self.faults_injected)
        );
    }
}

impl VerifyArgs {
    /// Runs the verification and prints its report. Exits with code 1 unless the report is clean.
    pub fn run(self) -> Result<ExitCode, CliError> {
        self.faults.check_length(self.length)?;
        match self.transactions.transactions {
            true => block_on_real(self.on_new_topics(&["", "-output"], Self::verify_transactions)),
            false => block_on_real(self.on_new_topics(&[""], Self::verify)),
        }
    }

    /// Creates a topic for each suffix of the name, runs a verification, cleans up, also after SIGINT or SIGTERM, and
    /// prints the report. The topics of a failed verification are kept as evidence.
    async fn on_new_topics<R: Findings>(
        &self,
        suffixes: &[&str],
        verify: impl AsyncFnOnce(&Self, &Target) -> Result<R, CliError>,
    ) -> Result<ExitCode, CliError> {
        let target = Box::pin(self.create_topics(suffixes)).await?;
        let result = runtime::select! {
            signal = task::termination_requested() => {
                signal?;
                Err(CliError { message: "interrupted".into(), code: INTERRUPTED })
            }
            result = Box::pin(verify(self, &target)) => result,
        };
        let has_failed = match &result {
            Ok(report) => !report.is_clean(),
            // Whether the selector of a fault is wrong shows only when the fault is due.
            Err(error) => error.code != INTERRUPTED && !error.is_usage(),
        };
        let keeps = self.keep || has_failed;
        let cleaned = time::timeout(CLEAN_UP_TIMEOUT, Box::pin(target.clean_up(keeps))).await;
        let cleaned = cleaned.unwrap_or_else(|_| Err(CliError::new("timed out")));
        if let Err(error) = &cleaned {
            eprintln!("gregor: cannot clean up: {error}");
        }
        if keeps || cleaned.is_err() {
            let list = comma_list(&target.topics);
            let separator = if list.starts_with('-') { "-- " } else { "" };
            let arguments = target.topics.iter().map(|topic| shell::quote(topic)).collect::<Vec<_>>().join(" ");
            eprintln!("gregor: kept {list}: delete with `gregor topic delete {separator}{arguments}`");
        }
        let report = result?;
        match self.output {
            OutputFormat::Json => print_json(&report)?,
            OutputFormat::Table => report.print(self),
        }
        Ok(ExitCode::from(u8::from(!report.is_clean())))
    }

    async fn create_topics(&self, suffixes: &[&str]) -> Result<Target, CliError> {
        let has_faults = self.faults.selected().is_some();
        let target = if has_faults || self.dir.is_some() {
            let directory = supervisor::ClusterDirectory::find(self.dir.as_deref())?;
            self.bootstrap.require_local(&directory.path)?;
            self.bootstrap.local_target(&directory.existing()?)?
        } else {
            self.bootstrap.target(Intent::Change)?
        };
        let local = target.local.clone().filter(|_| has_faults);
        let session = Session::connect(target).await?;
        if let Some(local) = &local {
            self.faults.check(local).await?;
        }
        let group = format!("{}-{:08x}", self.topic.as_deref().unwrap_or("gregor-verify"), runtime::rand::next() >> 32);
        let name = self.topic.as_ref().unwrap_or(&group);
        let topics: Vec<String> = suffixes.iter().map(|suffix| format!("{name}{suffix}")).collect();
        let create = async {
            let wanted: Vec<_> = topics
                .iter()
                .map(|topic| NewTopic {
                    configs: self.topic_configs.iter().cloned().collect(),
                    ..NewTopic::new(topic, self.partitions, self.replicas)
                })
                .collect();
            // Validation comes first, so that one topic is not left behind when the other exists.
            for validate_only in [true, false] {
                for (name, outcome) in session.admin.create_topics(&wanted, validate_only).await? {
                    outcome.map_err(|error| CliError::new(format!("topic {name}: {error}")))?;
                }
            }
            for topic in &topics {
                session.cluster.topic(topic, session.timeout).await?;
            }
            Ok(())
        };
        session.watch(Dependency::Controller, create).await?;
        let states = OptionFuture::from(local.as_ref().map(LocalCluster::states)).await.unwrap_or_default();
        let nodes = states.into_iter().filter(|(_, state)| *state == NodeState::Running).map(|(id, _)| id).collect();
        let has_network_faults = self.faults.selected().is_some_and(NodeFault::needs_proxy);
        Ok(Target { session, topics, group, local, nodes, has_network_faults })
    }

    async fn verify(&self, target: &Target) -> Result<VerifyReport, CliError> {
        let ledger = Arc::new(Lock::new(LockRank::Verification, Ledger::default()));
        let cluster = &target.session.cluster;
        let topic = &target.topics[0];
        let ((sent, seconds), faults) = self.with_faults(target, &ledger, self.write(cluster, topic, &ledger)).await?;
        progress(|| format!("reading back {} partitions", self.partitions));
        let mut report = self.read(cluster, topic, &ledger, sent).await?;
        report.faults_injected = faults;
        report.acknowledged_per_second = (report.acknowledged as f64 / seconds) as u64;
        if let Some(error) = &ledger.lock().first_error
            && self.output == OutputFormat::Table
        {
            eprintln!("first error: {error}");
        }
        Ok(report)
    }

    /// Produces for the configured duration. Returns the number of records sent and the elapsed seconds.
    async fn write(&self, cluster: &Cluster, topic: &str, ledger: &Arc<Lock<Ledger>>) -> (u64, f64) {
        let producer = Producer::new(cluster.clone(), ProducerOptions::default());
        let permits = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
        let started_at = time::now();
        ledger.lock().last_acknowledged = Some(started_at);
        let mut number = 0;
        let mut reported_at = started_at;
        while started_at.elapsed() < self.length {
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                reported_at = time::now();
                ledger.lock().print_progress(started_at, number);
            }
            let due = (started_at.elapsed().as_secs_f64() * self.rate as f64) as u64;
            while number < due && started_at.elapsed() < self.length {
                let permit = Arc::clone(&permits).acquire_owned().await.expect("the semaphore is never closed");
                let partition = PartitionIndex((number % self.partitions as u64) as i32);
                let record = ProducerRecord::value(number.to_be_bytes().to_vec());
                let enqueued = producer.enqueue(topic, Some(partition), record).await;
                let ledger = Arc::clone(ledger);
                task::spawn("delivery", async move {
                    let result = match enqueued {
                        Ok(delivery) => delivery.await,
                        Err(error) => Err(error),
                    };
                    ledger.lock().record_result(number, result);
                    drop(permit);
                });
                number += 1;
            }
            time::sleep(TICK).await;
        }
        producer.flush().await;
        // Wait for the tasks that record the last delivery results.
        let _all = permits.acquire_many(IN_FLIGHT_MAX as u32).await.expect("the semaphore is never closed");
        (number, started_at.elapsed().as_secs_f64())
    }

    /// Reads every partition to its end, and compares the records with the ledger.
    async fn read(
        &self,
        cluster: &Cluster,
        topic: &str,
        ledger: &Lock<Ledger>,
        sent: u64,
    ) -> Result<VerifyReport, CliError> {
        let partitions: Vec<PartitionName> =
            (0..self.partitions).map(|partition| PartitionName::new(topic, PartitionIndex(partition))).collect();
        let consumer = Consumer::new(cluster.clone(), ConsumerOptions::default());
        let mut ends = consumer.end_offsets(&partitions, super::ADMIN_TIMEOUT).await?;
        ends.retain(|_, end| *end > Offset::ZERO);
        consumer.assign(partitions.iter().cloned());
        for partition in &partitions {
            consumer.seek_to_beginning(partition);
        }
        let mut found: SortedMap<u64, Offset> = SortedMap::new();
        let mut last: SortedMap<PartitionName, u64> = SortedMap::new();
        let mut report = VerifyReport { sent, ..VerifyReport::default() };
        while !ends.is_empty() {
            for record in consumer.poll(Duration::from_millis(500)).await? {
                let value: Option<[u8; 8]> = record.value.as_deref().and_then(|value| value.try_into().ok());
                let Some(number) = value.map(u64::from_be_bytes) else { continue };
                report.read += 1;
                report.duplicated += u64::from(found.insert(number, record.offset).is_some());
                let partition = PartitionName { topic: record.topic, partition: record.partition };
                let before = last.insert(partition, number);
                report.reordered += u64::from(before.is_some_and(|before| before > number));
            }
            // The position also moves past transaction markers and emptied batches.
            ends.retain(|partition, end| consumer.position(partition).is_none_or(|position| position.offset < *end));
        }
        let ledger = ledger.lock();
        report.acknowledged = ledger.acknowledged.len() as u64;
        report.rejected = ledger.rejected.len() as u64;
        report.unknown = ledger.unknown;
        report.rejected_but_read = ledger.rejected.iter().filter(|number| found.contains_key(number)).count() as u64;
        report.longest_gap_ms = u64::try_from(ledger.longest_gap.as_millis()).unwrap_or(u64::MAX);
        for (number, offset) in &ledger.acknowledged {
            let kept = found.get(number).is_some_and(|found| offset.is_none_or(|offset| offset == *found));
            report.lost += u64::from(!kept);
        }
        Ok(report)
    }
}

impl Target {
    /// Ends a fault that an interruption has left behind. Then deletes the topics and the pipeline's group, unless it
    /// `keeps` them.
    async fn clean_up(&self, keeps: bool) -> Result<(), CliError> {
        if let Some(local) = &self.local {
            if self.has_network_faults {
                detached::ensure_running(local).await?.heal().await?;
            }
            for id in &self.nodes {
                local.resume(*id);
                local.start(*id).await?;
            }
        }
        if keeps {
            return Ok(());
        }
        for (name, outcome) in self.session.admin.delete_topics(&self.topics).await? {
            // A retry finds the topic deleted.
            if let Some(error) = outcome.err().filter(|it| it.code() != Some(ErrorCode::UnknownTopicOrPartition)) {
                return Err(CliError::new(format!("topic {name}: {error}")));
            }
        }
        if let [_input, _output] = &self.topics[..] {
            // After an interruption the group still has members. Without offsets, it expires after they do.
            self.session.admin.delete_groups(&SortedSet::from([self.group.clone()])).await;
        }
        Ok(())
    }
}

/// Prints a progress line, but only if standard error is a terminal.
fn progress(line: impl FnOnce() -> String) {
    if std::io::stderr().is_terminal() {
        eprintln!("{}", line());
    }
}

impl Ledger {
    /// Prints the current counts as a progress line.
    fn print_progress(&self, started_at: Instant, sent: u64) {
        progress(|| {
            let seconds = started_at.elapsed().as_secs();
            let acknowledged = self.acknowledged.len();
            format!(
                "t+{seconds}s  sent {sent}  acknowledged {acknowledged}  rejected {}  unknown {}",
                self.rejected.len(),
                self.unknown
            )
        });
    }

    /// Returns the longest time without an acknowledgement since the last fault, including a gap that has not ended
    /// yet.
    fn current_gap(&self) -> Duration {
        self.last_acknowledged.map_or(Duration::ZERO, |last| last.elapsed()).max(self.gap_since_fault)
    }

    /// Ends the current time without an acknowledgement.
    fn record_progress(&mut self) {
        let now = time::now();
        if let Some(last) = self.last_acknowledged.replace(now) {
            self.longest_gap = self.longest_gap.max(now - last);
            self.gap_since_fault = self.gap_since_fault.max(now - last);
        }
    }

    fn record_result(&mut self, number: u64, result: Result<RecordMetadata, ProduceError>) {
        match result {
            Ok(metadata) => {
                self.record_progress();
                self.acknowledged.insert(number, metadata.offset);
            }
            Err(error) => {
                match error.kind {
                    ProduceErrorKind::Rejected => self.rejected.push(number),
                    ProduceErrorKind::Unknown => self.unknown += 1,
                }
                self.first_error.get_or_insert_with(|| error.to_string());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_fails_when_no_record_was_acknowledged() {
        assert!(!VerifyReport { sent: 3, rejected: 2, unknown: 1, ..VerifyReport::default() }.is_clean());
    }

    #[test]
    fn report_is_clean_only_when_counts_balance_and_nothing_is_lost() {
        let clean = VerifyReport { sent: 3, acknowledged: 2, unknown: 1, ..VerifyReport::default() };
        assert!(clean.is_clean());
        assert!(!VerifyReport { sent: 4, ..clean }.is_clean());
        assert!(!VerifyReport { sent: 1, acknowledged: 1, lost: 1, ..VerifyReport::default() }.is_clean());
    }
}
