//! `gregor produce`: a console producer that sends one record per line of standard input.

mod transactional;

use super::BootstrapArgs;
use crate::{deliveries::DeliveryReporter, logging::announce, output::CliError};
use client::{
    cluster::{Cluster, ClusterOptions},
    producer::{Acks, Producer, ProducerOptions, ProducerRecord},
};
use protocol::ids::PartitionIndex;
use runtime::task::block_on_real;
use std::{
    io::BufRead,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Produce one record per line of standard input
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  echo hello | gregor produce orders\n  printf 'k1:a\\nk2:b\\n' | gregor produce orders --key-separator :\n  gregor produce orders --transactional-id import < orders.txt"
)]
pub struct ProduceArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Topic to produce to
    topic: String,
    /// Partition to produce to (default: chosen by the key, or any partition if there is no key)
    #[arg(long, short)]
    partition: Option<i32>,
    /// Separator between the key and the value in each line
    #[arg(long, short = 'K', value_name = "TEXT")]
    key_separator: Option<String>,
    /// Acknowledgements required for each record: 0, 1 or all
    #[arg(long, default_value = "all")]
    acks: String,
    /// Print the partition and offset of each record
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    transactional: transactional::TransactionalArgs,
}

impl ProduceArgs {
    /// Produces the input lines. Stops reading at the first delivery error, and then exits with code 1.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let acks = match self.acks.as_str() {
            "0" => Acks::None,
            "1" => Acks::Leader,
            "all" | "-1" => Acks::All,
            other => return Err(CliError::usage(format!("invalid --acks value '{other}': expected 0, 1 or all"))),
        };
        block_on_real(async move {
            let cluster = Cluster::new(ClusterOptions { allow_auto_topic_creation: true, ..self.bootstrap.options()? });
            let options = ProducerOptions {
                acks,
                idempotent: acks == Acks::All,
                transactional_id: self.transactional.transactional_id.clone(),
                transaction_timeout: self.transactional.transaction_timeout,
                ..ProducerOptions::default()
            };
            let producer = Producer::new(cluster, options);
            if self.transactional.transactional_id.is_some() {
                return Box::pin(transactional::produce(&self, &producer)).await.map(|()| ExitCode::SUCCESS);
            }
            let has_failed = Arc::new(AtomicBool::new(false));
            let deliveries = self.report_deliveries(has_failed.clone());
            let sent = async {
                let lines = std::io::stdin().lock().split(b'\n').take_while(|_| !has_failed.load(Ordering::Relaxed));
                for (line, number) in lines.zip(1..) {
                    let record = self.record(&line?)?;
                    let delivery = producer.enqueue(&self.topic, self.partition.map(PartitionIndex), record).await?;
                    deliveries.push(number, delivery).await;
                }
                Ok::<_, CliError>(())
            };
            // The lines before an invalid one are delivered before the error is returned.
            let sent = sent.await;
            deliveries.finish().await?;
            sent.map(|()| ExitCode::from(u8::from(has_failed.load(Ordering::Relaxed))))
        })
    }

    fn record(&self, line: &[u8]) -> Result<ProducerRecord, CliError> {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let Some(separator) = self.key_separator.as_deref().map(str::as_bytes) else {
            return Ok(ProducerRecord::value(line.to_vec()));
        };
        let at = line.windows(separator.len().max(1)).position(|window| window == separator);
        let at =
            at.ok_or_else(|| CliError::new(format!("no key separator in line '{}'", String::from_utf8_lossy(line))))?;
        Ok(ProducerRecord::value(line[at + separator.len()..].to_vec()).with_key(line[..at].to_vec()))
    }

    /// Prints the first delivery error, and with `--verbose` each offset.
    fn report_deliveries(&self, has_failed: Arc<AtomicBool>) -> DeliveryReporter<u64> {
        let (topic, verbose) = (self.topic.clone(), self.verbose);
        DeliveryReporter::start(move |line, result| match result {
            Ok(metadata) if verbose => {
                let offset = metadata.offset.map_or_else(|| "?".into(), |offset| offset.to_string());
                println!("{topic}/{}@{offset}", metadata.partition);
            }
            Err(error) if !has_failed.swap(true, Ordering::Relaxed) => {
                announce(tracing::Level::ERROR, &format!("line {line}: {}", CliError::from(error)));
            }
            Ok(_) | Err(_) => {}
        })
    }
}
