//! `kafka-dump-log` (`kafka.tools.DumpLogSegments`): runs `gregor log dump` with Kafka's options.

use super::{
    Tool,
    options::{OptionSpec, ToolOptions},
};
use crate::{commands::log::DumpArgs, output::CliError};
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-dump-log",
    about: "This tool helps to parse a log file and dump its contents to the console, useful for debugging a seemingly corrupt log segment.",
    options: OPTIONS,
    unsupported: &[
        ("--offsets-decoder", "use --print-data-log: __consumer_offsets records are not decoded"),
        ("--cluster-metadata-decoder", "use --print-data-log: the metadata log is not in Kafka's format"),
        ("--remote-log-metadata-decoder", "use --print-data-log: gregor keeps this metadata in the object store"),
        ("--key-decoder-class", "use --print-data-log: keys are printed as text"),
        ("--value-decoder-class", "use --print-data-log: values are printed as text"),
        ("--max-message-size", "omit it: batches of up to 100 MiB are read"),
    ],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    OptionSpec::value(&["--files"], "FILE,..", "The files to dump: .log, .index, .timeindex, .txnindex or .snapshot."),
    OptionSpec::flag(&["--print-data-log"], "Also print the keys and values of records."),
    OptionSpec::flag(&["--transaction-log-decoder"], "Decode the records as those of __transaction_state."),
    OptionSpec::flag(&["--share-group-state-decoder"], "Decode the records as those of __share_group_state."),
    OptionSpec::flag(&["--deep-iteration"], "Print each record of a batch."),
    OptionSpec::flag(&["--skip-record-metadata"], "Omit the offsets, timestamps and sizes of records."),
    OptionSpec::flag(&["--index-sanity-check"], "Run the index sanity check that the broker runs at startup."),
    OptionSpec::flag(&["--verify-index-only"], "Verify indexes against the segment without printing their entries."),
    OptionSpec::value(&["--max-bytes"], "BYTES", "Read at most this many bytes of a segment."),
];

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let files = options.required("--files")?;
    DumpArgs {
        files: files.split(',').map(|file| file.trim().into()).collect(),
        print_data_log: options.has("--print-data-log"),
        transaction_log_decoder: options.has("--transaction-log-decoder"),
        share_group_state_decoder: options.has("--share-group-state-decoder"),
        deep_iteration: options.has("--deep-iteration"),
        skip_record_metadata: options.has("--skip-record-metadata"),
        index_sanity_check: options.has("--index-sanity-check"),
        verify_index_only: options.has("--verify-index-only"),
        max_bytes: options.number("--max-bytes")?,
    }
    .run()
}
