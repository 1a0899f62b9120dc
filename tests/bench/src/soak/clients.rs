//! The clients of a soak, and their checks. Four run at the same time in each round:
//!
//! - Transactions: `gregor verify --transactions`, with its exactly-once pipeline in a classic group, on new topics.
//! - A group: numbered records go to a topic with a short retention. A new member of one long-lived KIP-848 group must
//!   then read exactly those, in order, which it does only if the offsets of the last round have survived.
//! - Compaction: keys are overwritten in a topic that lives for the whole soak, and every key must have its last value.
//! - Churn: topics are created, written and deleted, also while a node is down.

use super::ROUND;
use crate::{
    cluster::Cluster,
    statistics::with_commas,
    target::Program,
    waiting::{self, join},
};
use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::File,
    io::{self, Seek, Write},
    ops::Range,
    path::Path,
    process::{ChildStdin, Command, Stdio},
    sync::{Mutex, MutexGuard},
    thread,
    time::{Duration, Instant},
};

const EVENTS: &str = "soak-events";
const STATE: &str = "soak-state";
/// Each round overwrites the hot keys. Only the first round writes the cold ones, which every compaction must keep.
const HOT_KEYS: u64 = 50;
const COLD_KEYS: u64 = 50;
const CHURN_PARTITIONS: usize = 6;
const CHURN_INTERVAL: Duration = Duration::from_secs(2);
const WRITE_INTERVAL: Duration = Duration::from_millis(250);
/// How long a command may take. `gregor verify` reports a stalled transaction before that.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(420);
/// How long a consumer may take. It waits forever for a record that is lost.
const CONSUMER_TIMEOUT: Duration = Duration::from_secs(60);

/// The work that the clients have checked.
#[derive(Clone, Default, Serialize)]
pub struct Totals {
    committed_transactions: usize,
    aborted_transactions: usize,
    group_records: usize,
    keyed_records: usize,
    /// The keyed records that compaction had not removed at the last read.
    keyed_records_left: usize,
    churned_topics: usize,
}

impl fmt::Display for Totals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "Checked {} committed and {} aborted transactions, {} records read by a group, and {} keyed records, of \
             which compaction left {}. Created and deleted {} topics.",
            with_commas(self.committed_transactions),
            with_commas(self.aborted_transactions),
            with_commas(self.group_records),
            with_commas(self.keyed_records),
            with_commas(self.keyed_records_left),
            with_commas(self.churned_topics)
        )
    }
}

/// The part of the report of `gregor verify --transactions` that a soak uses.
#[derive(Deserialize)]
struct VerifyReport {
    committed: usize,
    aborted: usize,
    contradictions: Vec<Contradiction>,
    stalled: Option<String>,
}

#[derive(Deserialize)]
struct Contradiction {
    message: String,
}

impl VerifyReport {
    fn first_finding(&self) -> Option<&String> {
        self.contradictions.first().map(|contradiction| &contradiction.message).or(self.stalled.as_ref())
    }
}

/// The clients of one cluster.
pub struct Clients<'a> {
    cluster: &'a Cluster,
    gregor: &'a Path,
    rate: u64,
    totals: Mutex<Totals>,
}

impl<'a> Clients<'a> {
    /// Creates the topics that live for the whole soak.
    pub fn new(cluster: &'a Cluster, rate: u64) -> Result<Self> {
        let Program::Gregor(gregor) = &cluster.target.program else { bail!("a soak needs gregor") };
        cluster.admin().create_topic(EVENTS, 3, &[("retention.ms", "45000")])?;
        cluster.admin().create_topic(STATE, 3, &[("cleanup.policy", "compact")])?;
        let clients = Self { cluster, gregor, rate, totals: Mutex::default() };
        clients.wait_until_in_sync()?;
        Ok(clients)
    }

    /// Waits until every node has caught up with those topics.
    pub fn wait_until_in_sync(&self) -> Result<()> {
        [EVENTS, STATE].into_iter().try_for_each(|topic| self.cluster.admin().wait_until_in_sync(topic))
    }

    /// Returns the work that has been checked.
    pub fn totals(&self) -> Totals {
        self.lock_totals().clone()
    }

    fn lock_totals(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().expect("no thread panics with the lock")
    }

    /// Runs all clients for a round, of which the first is 1. The error has the findings of all that failed.
    pub fn run_round(&self, round: u64) -> Result<()> {
        let count = self.rate * ROUND.as_secs();
        let numbers = (round - 1) * count..round * count;
        let results = thread::scope(|scope| {
            let threads = [
                scope.spawn(|| self.transactions().context("transactions")),
                scope.spawn(|| self.group(numbers.clone()).context("group")),
                scope.spawn(|| self.compaction(numbers.clone()).context("compaction")),
                scope.spawn(|| self.churn(round).context("churn")),
            ];
            threads.map(join)
        });
        let errors: Vec<String> = results.into_iter().filter_map(Result::err).map(|it| format!("{it:#}")).collect();
        ensure!(errors.is_empty(), "{}", errors.join("; "));
        Ok(())
    }

    /// Fails if compaction has removed nothing, because its check then proves nothing.
    pub fn check_compaction_ran(&self) -> Result<()> {
        let Totals { keyed_records, keyed_records_left, .. } = self.totals();
        ensure!(keyed_records_left < keyed_records, "compaction has removed none of {keyed_records} records");
        Ok(())
    }

    fn transactions(&self) -> Result<()> {
        let seconds = ROUND.as_secs();
        let rate = self.rate;
        let arguments = format!("verify --transactions --partitions 3 --for {seconds}s --rate {rate} --output json");
        let finished = self.run(&arguments, COMMAND_TIMEOUT, |_| Ok(()))?;
        let report = serde_json::from_str::<VerifyReport>(&finished.output);
        if let Some(finding) = report.as_ref().ok().and_then(VerifyReport::first_finding) {
            bail!("{finding}");
        }
        finished.outcome?;
        let report = report?;
        let mut totals = self.lock_totals();
        totals.committed_transactions += report.committed;
        totals.aborted_transactions += report.aborted;
        Ok(())
    }

    fn group(&self, numbers: Range<u64>) -> Result<()> {
        self.produce(EVENTS, numbers.clone(), |number| number % HOT_KEYS)?;
        let count = numbers.clone().count();
        let arguments = format!("--group soak --protocol consumer --max-records {count}");
        let (records, outcome) = self.consume(EVENTS, &arguments)?;
        check_exactly_once_in_order(&records, numbers)?;
        outcome?;
        self.lock_totals().group_records += count;
        Ok(())
    }

    fn compaction(&self, numbers: Range<u64>) -> Result<()> {
        self.produce(STATE, numbers.clone(), state_key)?;
        let (records, outcome) = self.consume(STATE, "--exit")?;
        outcome?;
        check_last_values(&records, numbers.end)?;
        let mut totals = self.lock_totals();
        (totals.keyed_records, totals.keyed_records_left) = (numbers.end as usize, records.len());
        Ok(())
    }

    fn churn(&self, round: u64) -> Result<()> {
        let admin = self.cluster.admin();
        let started_at = Instant::now();
        for number in (0..).take_while(|_| started_at.elapsed() < ROUND) {
            let topic = format!("soak-churn-{round}-{number}");
            admin.create_topic(&topic, CHURN_PARTITIONS, &[])?;
            admin.write_to_each_partition(&topic)?;
            waiting::sleep(CHURN_INTERVAL)?;
            admin.delete_topic(&topic)?;
            self.lock_totals().churned_topics += 1;
        }
        Ok(())
    }

    /// Writes the numbers as values, spread over a round. Fails unless all are acknowledged.
    fn produce(&self, topic: &str, numbers: Range<u64>, key: fn(u64) -> u64) -> Result<()> {
        let lines: Vec<String> = numbers.map(|number| format!("{}:{number}\n", key(number))).collect();
        let writes = ROUND.div_duration_f64(WRITE_INTERVAL) as usize;
        let write = |mut input: ChildStdin| {
            lines.chunks(lines.len().div_ceil(writes)).try_for_each(|chunk| {
                input.write_all(chunk.concat().as_bytes())?;
                waiting::sleep(WRITE_INTERVAL)
            })
        };
        self.run(&format!("produce {topic} --key-separator :"), COMMAND_TIMEOUT, write)?.outcome
    }

    /// Returns the keys and values that a consumer has read, and whether it ended well.
    fn consume(&self, topic: &str, arguments: &str) -> Result<(Vec<Record>, Result<()>)> {
        let arguments = format!("consume {topic} --from-beginning --key-separator : {arguments}");
        let finished = self.run(&arguments, CONSUMER_TIMEOUT, |_| Ok(()))?;
        let parse = |line: &str| {
            let record = line.split_once(':').and_then(|(key, value)| Some((key.parse().ok()?, value.parse().ok()?)));
            record.with_context(|| format!("read {line:?}, which was never written"))
        };
        Ok((finished.output.lines().map(parse).collect::<Result<_>>()?, finished.outcome))
    }

    /// Runs a command of gregor against the cluster, and kills it at the timeout.
    fn run(
        &self,
        arguments: &str,
        timeout: Duration,
        write: impl FnOnce(ChildStdin) -> Result<()>,
    ) -> Result<Finished> {
        let mut command = Command::new(self.gregor);
        command.args(arguments.split(' ')).args(["--wait", "60s", "--bootstrap", &self.cluster.bootstrap_servers()]);
        let output = tempfile::tempfile()?;
        let errors = tempfile::tempfile()?;
        let mut child =
            command.stdin(Stdio::piped()).stdout(output.try_clone()?).stderr(errors.try_clone()?).spawn()?;
        let written = write(child.stdin.take().expect("the input is a pipe"));
        let deadline = Instant::now() + timeout;
        while child.try_wait()?.is_none() && Instant::now() < deadline && waiting::sleep(WRITE_INTERVAL).is_ok() {}
        let ending = child.try_wait()?;
        child.kill()?;
        child.wait()?;
        let errors = read_from_start(errors)?.lines().collect::<Vec<_>>().join(" ");
        let outcome = match ending {
            Some(status) if status.success() => written,
            Some(status) => Err(anyhow!("`gregor {arguments}` ended with {status}: {errors}")),
            None => Err(anyhow!("`gregor {arguments}` did not end within {} s: {errors}", timeout.as_secs())),
        };
        Ok(Finished { output: read_from_start(output)?, outcome })
    }
}

/// A command that has ended. Its output is evidence even if it has failed.
struct Finished {
    output: String,
    outcome: Result<()>,
}

/// A key and a value.
type Record = (u64, u64);

fn read_from_start(mut file: File) -> Result<String> {
    file.rewind()?;
    Ok(io::read_to_string(file)?)
}

/// Returns the key under which a number is written to the compacted topic.
fn state_key(number: u64) -> u64 {
    if number < COLD_KEYS { HOT_KEYS + number } else { number % HOT_KEYS }
}

/// Checks that the values are exactly `numbers`, and that those of each key ascend.
fn check_exactly_once_in_order(records: &[Record], numbers: Range<u64>) -> Result<()> {
    let mut last = BTreeMap::new();
    for (key, value) in records {
        ensure!(numbers.contains(value), "read record {value} instead of {numbers:?}: a committed offset is lost");
        if let Some(before) = last.insert(key, value) {
            ensure!(before < value, "read record {value} after {before}: it is duplicated or out of order");
        }
    }
    let read: BTreeSet<u64> = records.iter().map(|(_, value)| *value).collect();
    let lost = numbers.clone().count() - read.len();
    ensure!(lost == 0, "{lost} of the acknowledged records {numbers:?} were not read");
    Ok(())
}

/// Checks that each key has its last value, after the numbers below `end` were written.
fn check_last_values(records: &[Record], end: u64) -> Result<()> {
    let found: BTreeMap<u64, u64> = records.iter().copied().collect();
    for number in (0..COLD_KEYS).chain(end - HOT_KEYS..end) {
        let key = state_key(number);
        let value = *found.get(&key).with_context(|| format!("key {key} is lost"))?;
        ensure!(value == number, "key {key} has the value {value} instead of {number}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_check_rejects_lost_repeated_reordered_and_old_records() {
        let check = |values: &[u64]| {
            let records: Vec<Record> = values.iter().map(|value| (value % 2, *value)).collect();
            check_exactly_once_in_order(&records, 10..14).is_ok()
        };
        assert!(check(&[11, 10, 12, 13]));
        assert!(!check(&[10, 11, 12]));
        assert!(!check(&[10, 11, 12, 12, 13]));
        assert!(!check(&[12, 10, 11, 13]));
        assert!(!check(&[9, 10, 11, 12]));
    }

    #[test]
    fn compaction_check_rejects_lost_key_and_stale_value() {
        let all: Vec<Record> = (0..400).map(|number| (state_key(number), number)).collect();
        assert!(check_last_values(&all, 400).is_ok());
        assert!(check_last_values(&[&all[..50], &all[350..]].concat(), 400).is_ok());
        assert!(check_last_values(&all[1..], 400).is_err());
        assert!(check_last_values(&all[..399], 400).is_err());
    }
}
