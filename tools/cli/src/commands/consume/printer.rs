//! Decodes, filters and prints the records of `gregor consume`.

use super::ConsumeArgs;
use crate::{
    logging::announce,
    output::{CliError, OutputFormat, stdout_error},
    session::Session,
    terminal::DataOutput,
};
use administration::{
    records::{self, RecordFilter},
    schema_registry::{DecodedRecord, RecordDecoder, RecordPart, UndecodedRecords},
};
use client::{ConsumerRecord, ShareRecord};
use runtime::time;
use std::io::{self, Write};

/// The most records that get a warning of their own.
const WARNINGS_MAX: usize = 3;

/// Blocks the main thread while it writes or fetches a schema. The consumer's tasks run on other threads.
pub struct RecordPrinter<'a> {
    arguments: &'a ConsumeArgs,
    filter: Option<&'a RecordFilter>,
    decoder: RecordDecoder,
    undecoded: UndecodedRecords,
    warnings: usize,
    out: DataOutput,
}

impl<'a> RecordPrinter<'a> {
    pub fn new(
        arguments: &'a ConsumeArgs,
        session: &Session,
        filter: Option<&'a RecordFilter>,
    ) -> Result<Self, CliError> {
        let location = (!arguments.raw).then(|| arguments.registry.locate(session.target())).transpose()?;
        let decoder = RecordDecoder::new(location, session.cluster_id());
        let out = DataOutput::lock();
        Ok(Self { arguments, filter, decoder, undecoded: UndecodedRecords::default(), warnings: 0, out })
    }

    /// Prints and flushes up to `limit` of the records that match, and returns their number.
    pub fn print(&mut self, records: &[ConsumerRecord], limit: u64) -> Result<u64, CliError> {
        let mut printed = 0;
        for record in records {
            if printed == limit {
                break;
            }
            let record = self.decoder.decode(record);
            self.warn(&record);
            if self.filter.is_none_or(|filter| filter.matches(&record, &mut self.decoder, &mut self.undecoded)) {
                self.write(&record, None).map_err(stdout_error)?;
                printed += 1;
            }
        }
        self.out.flush().map_err(stdout_error)?;
        Ok(printed)
    }

    /// Prints and flushes the records of a share group.
    pub fn print_deliveries(&mut self, deliveries: &[ShareRecord]) -> Result<(), CliError> {
        for delivery in deliveries {
            let record = self.decoder.decode(&delivery.record);
            self.warn(&record);
            self.write(&record, Some(delivery.delivery_count)).map_err(stdout_error)?;
        }
        self.out.flush().map_err(stdout_error)
    }

    /// Fails if a search has left out records that it could not decode.
    pub fn finish(&self) -> Result<(), CliError> {
        self.undecoded.notice().map_or(Ok(()), |notice| {
            Err(CliError::new(format!("the search is incomplete: {notice}; --raw searches the bytes")))
        })
    }

    fn warn(&mut self, record: &DecodedRecord<'_>) {
        if self.warnings <= WARNINGS_MAX
            && let Some(failure) = record.failure()
        {
            let message = match self.warnings {
                WARNINGS_MAX => "further records cannot be decoded, and are taken as bytes, as with --raw".to_owned(),
                _ => format!("cannot decode {failure}"),
            };
            announce(tracing::Level::WARN, &message);
            self.warnings += 1;
        }
    }

    fn write(&mut self, record: &DecodedRecord<'_>, delivery_count: Option<i16>) -> io::Result<()> {
        let arguments = self.arguments;
        let out = &mut self.out;
        if let Some(template) = &arguments.format {
            return template.write(record, out);
        }
        if arguments.output == OutputFormat::Json {
            return records::write_json(record, delivery_count, out);
        }
        if arguments.verbose {
            let ConsumerRecord { topic, partition, offset, timestamp, headers, .. } = record.stored;
            write!(out, "{topic}/{partition}@{offset} {} ", time::format_wall(timestamp.0))?;
            if let Some(count) = delivery_count {
                write!(out, "(delivery {count}) ")?;
            }
            for header in headers {
                write!(
                    out,
                    "[{}={}] ",
                    header.key,
                    String::from_utf8_lossy(header.value.as_deref().unwrap_or_default())
                )?;
            }
        }
        if let Some(separator) = &arguments.key_separator {
            out.write_all(&record.shown(RecordPart::Key).unwrap_or_default())?;
            out.write_all(separator.as_bytes())?;
        }
        out.write_all(&record.shown(RecordPart::Value).unwrap_or_default())?;
        out.write_all(b"\n")
    }
}
