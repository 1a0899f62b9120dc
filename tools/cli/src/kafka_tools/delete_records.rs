//! `kafka-delete-records` (`org.apache.kafka.tools.DeleteRecordsCommand`): advances log start offsets (KIP-107).

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, broker_message,
    lists::parse_json,
    options::{OptionSpec, ToolOptions},
};
use crate::{output::CliError, properties};
use client::{PartitionIndex, PartitionName};
use collections::SortedMap;
use protocol::ids::Offset;
use runtime::task::block_on_real;
use serde::Deserialize;
use std::{path::Path, process::ExitCode};

pub const TOOL: Tool = Tool {
    name: "kafka-delete-records",
    about: "This tool deletes the records of partitions before an offset. The offset -1 deletes all.",
    options: &[BOOTSTRAP, COMMAND_CONFIG, OptionSpec::value(&["--offset-json-file"], "FILE", EXAMPLE)],
    unsupported: &[],
    log: Some("error"),
    run,
};

const EXAMPLE: &str = r#"{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":100}]}"#;
/// The offset that stands for the high watermark.
const ALL_RECORDS: i64 = -1;

#[derive(Deserialize)]
struct OffsetFile {
    partitions: Vec<OffsetEntry>,
}

#[derive(Deserialize)]
struct OffsetEntry {
    topic: String,
    partition: i32,
    offset: i64,
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let config = ToolClientConfig::new(options)?;
    let text = properties::read_text(Path::new(options.required("--offset-json-file")?))?;
    let mut offsets = SortedMap::new();
    for entry in parse_json::<OffsetFile>(&text, EXAMPLE)?.partitions {
        let tp = PartitionName::new(&entry.topic, PartitionIndex(entry.partition));
        let before = (entry.offset != ALL_RECORDS).then_some(Offset(entry.offset));
        if offsets.insert(tp.clone(), before).is_some() {
            return Err(CliError::new(format!("Offset json file contains duplicate topic partitions: {tp}")));
        }
    }
    println!("Executing records delete operation");
    let results = block_on_real(async { config.admin().delete_records(&offsets).await })?;
    println!("Records delete operation completed:");
    let mut exit_code = ExitCode::SUCCESS;
    for (tp, result) in results {
        match result {
            Ok(low_watermark) => println!("partition: {tp}\tlow_watermark: {low_watermark}"),
            Err(error) => {
                println!("partition: {tp}\terror: {}", broker_message(&error));
                exit_code = ExitCode::FAILURE;
            }
        }
    }
    Ok(exit_code)
}
