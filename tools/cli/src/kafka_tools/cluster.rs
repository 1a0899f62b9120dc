//! `kafka-cluster` (`org.apache.kafka.tools.ClusterTool`).

use super::{
    BOOTSTRAP_CONTROLLER, Tool, ToolClientConfig, broker_message,
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::output::CliError;
use client::BrokerId;
use runtime::task::block_on_real;
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-cluster",
    about: "The Kafka cluster tool. Its commands are cluster-id, unregister and unregister-controller.",
    options: OPTIONS,
    unsupported: &[],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    OptionSpec::value(&["--bootstrap-server", "-b"], "HOST:PORT,..", "The Kafka servers to connect to."),
    BOOTSTRAP_CONTROLLER,
    OptionSpec::value(&["--command-config", "--config", "-c"], "FILE", "Property file with client configs."),
    OptionSpec::value(&["--id", "-i"], "ID", "The broker or controller to unregister."),
];

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let unregistered = match &options.positional[..] {
        [command] if command == "cluster-id" => None,
        [command] if command == "unregister" || command == "unregister-controller" => {
            Some(options.number::<i32>("--id")?.ok_or(OptionError::Missing("id"))?)
        }
        _ => return Err(CliError::new("specify one command: cluster-id, unregister or unregister-controller")),
    };
    let config = ToolClientConfig::new(options)?;
    block_on_real(async {
        let admin = config.admin();
        match unregistered {
            None => println!("Cluster ID: {}", admin.describe_cluster().await?.cluster_id),
            Some(id) if options.positional[0] == "unregister-controller" => {
                admin
                    .unregister_controller(BrokerId(id))
                    .await
                    .map_err(|error| CliError::new(broker_message(&error)))?;
                println!("Controller {id} is no longer registered.");
            }
            Some(id) => {
                admin.unregister_broker(BrokerId(id)).await.map_err(|error| CliError::new(broker_message(&error)))?;
                println!("Broker {id} is no longer registered.");
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}
