//! `gregor doctor`: connectivity diagnostics. Connects to every advertised address from the client's host, and reports
//! the partitions that have no leader.

use super::{BootstrapArgs, leaderless};
use crate::output::{self, CliError, OutputFormat};
use client::{
    Connection, ConnectionOptions,
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
};
use runtime::task::block_on_real;
use std::{process::ExitCode, time::Duration};

/// The maximum number of leaderless partitions that are reported individually.
const LEADERLESS_MAX: usize = 20;
/// The timeout for connecting to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Check that every advertised broker address is reachable and that every partition has a leader
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor doctor\n  gregor doctor --bootstrap broker-1.example:9092 -o json")]
pub struct DoctorArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl DoctorArgs {
    /// Runs the checks. Exits with code 1 if an address is unreachable or a partition has no leader.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let options = self.bootstrap.options()?;
        let (rows, advice) = block_on_real(diagnose(&options))?;
        output::print_rows(self.output, &["ADDRESS", "SERVER", "RESULT"], &rows)?;
        advice.iter().for_each(|line| eprintln!("gregor: {line}"));
        Ok(ExitCode::from(u8::from(!advice.is_empty())))
    }
}

/// Returns a table row for each address, and advice for each problem found.
async fn diagnose(options: &ClusterOptions) -> Result<(Vec<Vec<String>>, Vec<String>), CliError> {
    let (mut rows, mut advice, mut reachable) = (Vec::new(), Vec::new(), Vec::new());
    for server in &options.bootstrap {
        let result = dial(server, options).await;
        match &result {
            Ok(()) => reachable.push(server.clone()),
            Err(reason) => advice.push(format!("cannot connect to {server}: {reason}")),
        }
        rows.push(vec![server.clone(), "bootstrap".to_owned(), status_text(&result)]);
    }
    if reachable.is_empty() {
        return Ok((rows, advice));
    }
    let cluster = Cluster::new(ClusterOptions { bootstrap: reachable.clone(), ..options.clone() });
    let admin = Admin::new(cluster, CONNECT_TIMEOUT);
    for broker in admin.describe_cluster().await?.brokers {
        let (address, id) = (format!("{}:{}", broker.host, broker.port), broker.broker_id);
        let result = dial(&address, options).await;
        if let Err(reason) = &result {
            advice.push(advise(&address, &id.to_string(), &reachable, reason));
        }
        rows.push(vec![address, format!("broker {id}"), status_text(&result)]);
    }
    advice.extend(leaderless_advice(&admin).await?);
    Ok((rows, advice))
}

/// Returns advice for each partition that has no leader.
async fn leaderless_advice(admin: &Admin) -> Result<Vec<String>, CliError> {
    let names: Vec<String> = admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
    let mut advice = Vec::new();
    for (name, topic) in admin.describe_topics(&names).await? {
        // Skip a topic that was deleted since it was listed.
        let partitions = topic.map(|topic| topic.partitions).unwrap_or_default();
        advice.extend(partitions.iter().filter_map(|partition| leaderless::advise(&name, partition)));
    }
    let more = advice.len().saturating_sub(LEADERLESS_MAX);
    advice.truncate(LEADERLESS_MAX);
    advice.extend((more > 0).then(|| format!("{more} more partitions have no leader: see `gregor topic describe`")));
    Ok(advice)
}

async fn dial(address: &str, options: &ClusterOptions) -> Result<(), String> {
    let options = ConnectionOptions {
        client_id: "gregor-doctor".into(),
        connect_timeout: CONNECT_TIMEOUT,
        ..options.connection.clone()
    };
    Connection::connect(address, options).await.map(drop).map_err(|error| error.to_string())
}

fn status_text(result: &Result<(), String>) -> String {
    result.as_ref().map_or_else(Clone::clone, |()| "ok".to_owned())
}

/// Returns the likely cause and fix for an advertised address that is unreachable.
fn advise(address: &str, broker: &str, reachable: &[String], reason: &str) -> String {
    let host = |address: &str| address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
    let is_local = |host: &str| host == "localhost" || host.starts_with("127.") || host == "::1" || host == "[::1]";
    let bootstrap_host = reachable.first().map(|server| host(server)).unwrap_or_default();
    if is_local(&host(address)) && !is_local(&bootstrap_host) {
        let fix = format!("set advertised.listeners to PLAINTEXT://{bootstrap_host}:PORT");
        return format!(
            "broker {broker} advertises {address}, which is reachable only from its own host: {fix} on that broker"
        );
    }
    format!(
        "broker {broker} advertises {address}, which is unreachable from here ({reason}): set \
         advertised.listeners to an address that clients can reach"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_names_loopback_address_only_when_bootstrap_is_remote() {
        let reachable = ["broker.example:9092".to_owned()];
        let advice = advise("localhost:9092", "1", &reachable, "refused");
        assert!(
            advice.contains("only from its own host") && advice.contains("PLAINTEXT://broker.example:PORT"),
            "{advice}"
        );
        let advice = advise("broker-2:9092", "2", &reachable, "no such name");
        assert!(advice.contains("unreachable from here (no such name)"), "{advice}");
        let advice = advise("localhost:9093", "2", &["localhost:9092".to_owned()], "refused");
        assert!(advice.contains("unreachable from here"), "{advice}");
    }
}
