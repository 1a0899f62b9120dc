//! The output of both console consumers, and the options that end it: `--max-messages` and `--timeout-ms`.

use super::formatter::MessageFormatter;
use crate::terminal::DataOutput;
use crate::{
    kafka_tools::{all_properties, options::ToolOptions},
    output::{BROKEN_PIPE, CliError, stdout_error},
};
use client::consumer::ConsumerRecord;
use runtime::time::{self, Instant};
use std::{io::Write, process::ExitCode, time::Duration};

/// Prints and counts records.
pub(super) struct ConsolePrinter {
    formatter: MessageFormatter,
    printed: u64,
    messages_max: u64,
    idle_timeout: Option<Duration>,
    /// When the first poll since the last record started.
    idle_since: Option<Instant>,
}

impl ConsolePrinter {
    pub(super) fn new(options: &ToolOptions) -> Result<Self, CliError> {
        Ok(Self {
            formatter: formatter(options)?,
            printed: 0,
            messages_max: limit(options, "--max-messages")?.unwrap_or(u64::MAX),
            idle_timeout: limit(options, "--timeout-ms")?.map(Duration::from_millis),
            idle_since: None,
        })
    }

    /// Returns whether `--max-messages` applies.
    pub(super) fn is_limited(&self) -> bool {
        self.messages_max < u64::MAX
    }

    /// Returns how many records of the next poll may be printed, or `None` if the consumer is to exit.
    pub(super) fn wanted(&mut self) -> Option<u64> {
        let is_idle = self.idle_since.zip(self.idle_timeout).is_some_and(|(since, max)| since.elapsed() >= max);
        self.idle_since.get_or_insert_with(time::now);
        Some(self.messages_max.saturating_sub(self.printed)).filter(|wanted| *wanted > 0 && !is_idle)
    }

    /// Prints records with their delivery counts, and flushes them, so that they may be committed or acknowledged.
    pub(super) fn print<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a ConsumerRecord, Option<i16>)>,
    ) -> Result<(), CliError> {
        let mut out = DataOutput::lock();
        for (record, delivery_count) in records {
            self.formatter.write(record, delivery_count, &mut out).map_err(stdout_error)?;
            self.printed += 1;
            self.idle_since = None;
        }
        out.flush().map_err(stdout_error)
    }

    /// Prints the total, and returns the tool's result.
    pub(super) fn finish(&self, result: Result<(), CliError>) -> Result<ExitCode, CliError> {
        eprintln!("Processed a total of {} messages", self.printed);
        match result {
            // A reader that closes the pipe is not an error.
            Err(failure) if failure.code != BROKEN_PIPE => Err(failure),
            _ => Ok(ExitCode::SUCCESS),
        }
    }
}

/// Returns the value of an option for which a negative number means no limit.
fn limit(options: &ToolOptions, option: &'static str) -> Result<Option<u64>, CliError> {
    Ok(options.number::<i64>(option)?.and_then(|limit| limit.try_into().ok()))
}

fn formatter(options: &ToolOptions) -> Result<MessageFormatter, CliError> {
    let mut formatter = MessageFormatter::default();
    for (key, value) in all_properties(options, "--formatter-config", "--formatter-property")? {
        formatter.set(&key, &value)?;
    }
    for (option, key) in [("--key-deserializer", "key.deserializer"), ("--value-deserializer", "value.deserializer")] {
        if let Some(class) = options.get(option) {
            formatter.set(key, class)?;
        }
    }
    Ok(formatter)
}
