//! `gregor produce --transactional-id`: writes the input in one transaction, or in one for every N records.

use super::{DeliveryState, ProduceArgs, input::InputRecords};
use crate::{deliveries::DeliveryReporter, output::CliError, session::PendingWork};
use client::{Producer, TransactionError};
use metadata::config::duration;
use protocol::ids::PartitionIndex;
use runtime::{
    task::TerminationSignals,
    time::{self, Instant},
};
use std::{num::NonZeroU64, pin::pin, sync::atomic::Ordering, time::Duration};

/// The wait for a signal at the end of the input. Ctrl-C also ends the program that writes to the pipe, and the
/// truncated input must not be committed.
const SIGNAL_WAIT: Duration = Duration::from_millis(50);
/// How long a commit or an abort may continue after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The options of a transactional producer.
#[derive(clap::Args)]
pub struct TransactionalArgs {
    /// Produce in a transaction, which commits at the end of the input and aborts on an error or Ctrl-C
    #[arg(long, value_name = "ID", conflicts_with = "acks")]
    pub transactional_id: Option<String>,
    /// End the transaction and begin another after this many records
    #[arg(long, value_name = "COUNT", requires = "transactional_id")]
    transaction_records: Option<NonZeroU64>,
    /// Fail if a transaction takes longer than this (transaction.timeout.ms)
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration::parse, requires = "transactional_id")]
    pub transaction_timeout: Duration,
    /// Write the records, but abort each transaction instead of committing it
    #[arg(long, requires = "transactional_id")]
    abort: bool,
}

/// The input lines, and the state of their deliveries.
struct TransactionWriter<'a> {
    arguments: &'a ProduceArgs,
    producer: &'a Producer,
    input: InputRecords,
    deliveries: DeliveryReporter<(u64, PendingWork)>,
    state: &'a DeliveryState,
    /// The number of the last line that was passed to the producer.
    sent: u64,
}

/// Gets the producer's id, and fences its predecessor.
pub async fn initialize(producer: &Producer) -> Result<(), CliError> {
    producer.init_transactions().await.map_err(|error| failure("cannot start a transaction", &error))
}

/// Produces all input. An error names the lines that are committed.
pub async fn produce(
    arguments: &ProduceArgs,
    input: InputRecords,
    producer: &Producer,
    state: &DeliveryState,
) -> Result<(), CliError> {
    let mut signal = pin!(TerminationSignals::install()?.received());
    let signals = TerminationSignals::install()?;
    let mut stop_timeout = pin!(async {
        signals.received().await;
        time::sleep(STOP_TIMEOUT).await;
    });
    let deliveries = arguments.report_deliveries(state);
    let mut writer = TransactionWriter { arguments, producer, input, deliveries, state, sent: 0 };
    let result = loop {
        let committed = if arguments.transactional.abort { 0 } else { writer.sent };
        let transaction = async {
            producer.begin_transaction().map_err(|error| failure("cannot start a transaction", &error))?;
            let filled = runtime::select! {
                () = &mut signal => Err(CliError::new("interrupted")),
                filled = writer.fill() => filled,
            };
            let _pending = state.activity.begin();
            writer.end(filled).await
        };
        let ended = runtime::select! {
            () = &mut stop_timeout => None,
            ended = transaction => Some(ended),
        };
        let ended = ended.unwrap_or_else(|| {
            let is_aborting = arguments.transactional.abort || state.has_failed.load(Ordering::Relaxed);
            let outcome =
                if is_aborting { "the transaction is not committed" } else { "the outcome of the commit is unknown" };
            Err(CliError::new(format!("interrupted: {outcome}")))
        });
        match ended {
            Ok(true) => {}
            Ok(false) => break Ok(()),
            Err(error) if committed == 0 => break Err(error),
            Err(error) => break Err(CliError::new(format!("{error}; lines 1 to {committed} are committed"))),
        }
    };
    // After a fatal error, some deliveries complete only when the producer closes.
    producer.close(Duration::ZERO).await;
    result.and(writer.deliveries.finish().await)?;
    // Unlike a commit, the abort that `--abort` asks for succeeds after a failed delivery.
    if state.has_failed.load(Ordering::Relaxed) { Err(CliError::new("a record was not delivered")) } else { Ok(()) }
}

impl TransactionWriter<'_> {
    /// Writes the records of one transaction. Returns whether more input may follow.
    async fn fill(&mut self) -> Result<bool, CliError> {
        let ProduceArgs { topic, partition, transactional, .. } = self.arguments;
        let timeout = transactional.transaction_timeout;
        // The coordinator's timeout starts with the first record.
        let mut deadline: Option<Instant> = None;
        for _ in 0..transactional.transaction_records.map_or(u64::MAX, NonZeroU64::get) {
            let entry = runtime::select! {
                () = time::sleep_until(deadline.unwrap_or_else(time::now)), if deadline.is_some() => {
                    return Err(CliError::new(format!(
                        "the transaction took longer than {timeout:?} (raise --transaction-timeout, or commit sooner \
                         with --transaction-records)"
                    )));
                }
                entry = self.input.next() => entry,
            };
            if self.state.has_failed.load(Ordering::Relaxed) {
                return Err(CliError::new("a record was not delivered"));
            }
            let Some(entry) = entry else {
                self.producer.flush().await;
                time::sleep(SIGNAL_WAIT).await;
                return Ok(false);
            };
            let (number, record) = entry?;
            let pending = self.state.activity.begin();
            let delivery = self.producer.enqueue(topic, partition.map(PartitionIndex), record).await?;
            deadline.get_or_insert_with(|| time::now() + timeout);
            self.sent = number;
            self.deliveries.push((self.sent, pending), delivery).await;
        }
        self.producer.flush().await;
        Ok(true)
    }

    /// Ends the transaction that [`Self::fill`] has written, and passes on its result.
    async fn end(&self, filled: Result<bool, CliError>) -> Result<bool, CliError> {
        let cause = match filled {
            Ok(has_more) if self.arguments.transactional.abort => {
                let aborted = self.producer.abort_transaction().await;
                return aborted.map(|()| has_more).map_err(|error| failure("cannot abort the transaction", &error));
            }
            Ok(has_more) => match self.producer.commit_transaction().await {
                Ok(()) => return Ok(has_more),
                Err(TransactionError::Abortable(cause)) => cause.into(),
                Err(error) => return Err(failure("the outcome of the commit is unknown", &error)),
            },
            Err(cause) => cause,
        };
        // The abort fails the records that are not sent yet, which needs no report.
        self.state.has_failed.store(true, Ordering::Relaxed);
        Err(match self.producer.abort_transaction().await {
            Ok(()) => CliError::new(format!("{cause}: the transaction is aborted")),
            Err(error) if error.is_fenced() => failure("the transaction is not committed", &error),
            Err(error) => failure(&format!("{cause}: the transaction is not committed"), &error),
        })
    }
}

/// Describes an error without its advice to the caller of the producer.
fn failure(context: &str, error: &TransactionError) -> CliError {
    CliError::new(match error {
        _ if error.is_fenced() => format!(
            "{context}: PRODUCER_FENCED: another producer has this transactional id, or an operator aborted the \
             transaction"
        ),
        TransactionError::Retriable(cause) | TransactionError::Abortable(cause) | TransactionError::Fatal(cause) => {
            format!("{context}: {cause}")
        }
        TransactionError::Misuse(cause) => format!("{context}: {cause}"),
    })
}
