//! `kafka-broker-api-versions` (`org.apache.kafka.tools.BrokerApiVersionsCommand`).
//!
//! Compose files use it as a health check. As in Kafka, it succeeds if a bootstrap server knows a broker, even if the
//! advertised address, such as a mapped port, cannot be reached from here.

use super::{BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, options::ToolOptions};
use crate::output::CliError;
use client::{ClientError, Connection, cluster::BrokerAddress};
use protocol::{
    api::{API_TABLE, Api, Plane},
    messages::{MetadataRequest, MetadataResponse, VersionRange},
};
use runtime::task::block_on_real;
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-broker-api-versions",
    about: "This tool helps to retrieve broker version information.",
    options: &[BOOTSTRAP, COMMAND_CONFIG],
    unsupported: &[],
    log: Some("error"),
    run,
};

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let config = ToolClientConfig::new(options)?;
    block_on_real(async {
        for broker in metadata(&config).await?.brokers {
            let port = u16::try_from(broker.port).unwrap_or_default();
            let address = BrokerAddress { host: broker.host.to_string(), port, rack: None }.endpoint();
            let rack = broker.rack.as_ref().map_or("null", |rack| rack.as_str());
            let node = format!("{address} (id: {} rack: {rack} isFenced: false)", broker.node_id.0);
            match Connection::connect(&address, config.cluster.connection.clone()).await {
                Ok(connection) => {
                    let apis = API_TABLE.iter().filter(|api| api.is_on(Plane::Client));
                    let lines: Vec<String> = apis.map(|api| line(api, connection.versions(api.key))).collect();
                    print!("{node} -> (\n\t{}\n)\n", lines.join(",\n\t"));
                }
                Err(error) => println!("{node} -> ERROR: {error}"),
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the metadata of the first bootstrap server that knows a broker.
async fn metadata(config: &ToolClientConfig) -> Result<MetadataResponse, CliError> {
    let mut failures = Vec::new();
    for server in &config.cluster.bootstrap {
        // As in Kafka's clients, a prefix such as `PLAINTEXT://` has no effect.
        let address = server.rsplit_once("://").map_or(server.as_str(), |(_, address)| address);
        let response: Result<MetadataResponse, ClientError> = async {
            let connection = Connection::connect(address, config.cluster.connection.clone()).await?;
            connection.call(&MetadataRequest::default().with_topics(Some(Vec::new()))).await
        }
        .await;
        match response {
            Ok(response) if response.brokers.is_empty() => failures.push(format!("{address} knows no broker yet")),
            Ok(response) => return Ok(response),
            Err(error) => failures.push(error.to_string()),
        }
    }
    Err(CliError::new(format!("Request METADATA failed on brokers: {}", failures.join("; "))))
}

/// Formats a broker's versions of one API (`NodeApiVersions.apiVersionToText`).
fn line(api: &Api, versions: Option<VersionRange>) -> String {
    let name = format!("{}({})", api.name, api.key);
    let Some(VersionRange { min, max }) = versions else { return format!("{name}: UNSUPPORTED") };
    let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
    if api.max < min {
        format!("{name}: {range} [unusable: node too new]")
    } else if max < api.min {
        format!("{name}: {range} [unusable: node too old]")
    } else {
        format!("{name}: {range} [usable: {}]", max.min(api.max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_has_highest_version_that_both_sides_support() {
        let produce = &API_TABLE[0];
        let shown = |min, max| line(produce, Some(VersionRange { min, max }));
        assert_eq!(shown(0, 9), "Produce(0): 0 to 9 [usable: 9]");
        assert_eq!(shown(99, 99), "Produce(0): 99 [unusable: node too new]");
        assert_eq!(line(produce, None), "Produce(0): UNSUPPORTED");
    }
}
