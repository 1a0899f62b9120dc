//! `gregor doctor`: dials every address that a cluster tells its clients, from where the clients are, and names the partitions that
//! nobody leads.

use super::{BootstrapArgs, leaderless};
use crate::output::{self, CliError, OutputFormat};
use client::{
    Connection, ConnectionOptions,
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
};
use runtime::task::block_on_real;
use std::{process::ExitCode, time::Duration};

/// Of how many partitions without a leader it speaks.
const LEADERLESS_MAX: usize = 20;
/// How long one address may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to every address that the brokers advertise, and says which one fails and why, and which partitions have no leader
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor doctor\n  gregor doctor --bootstrap broker-1.example:9092 -o json")]
pub struct DoctorArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// How to print what was found
    #[arg(long, short, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl DoctorArgs {
    /// Runs the command: exit code 1 when an address fails, or a partition has no leader.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let servers = self.bootstrap.servers()?;
        let (rows, advice) = block_on_real(diagnose(&servers))?;
        output::print_rows(self.output, &["ADDRESS", "OF", "RESULT"], &rows)?;
        advice.iter().for_each(|line| eprintln!("gregor: {line}"));
        Ok(ExitCode::from(u8::from(!advice.is_empty())))
    }
}

/// A row for each address, and what to do about those that fail.
async fn diagnose(servers: &[String]) -> Result<(Vec<Vec<String>>, Vec<String>), CliError> {
    let (mut rows, mut advice, mut reachable) = (Vec::new(), Vec::new(), Vec::new());
    for server in servers {
        let result = dial(server).await;
        match &result {
            Ok(()) => reachable.push(server.clone()),
            Err(reason) => advice.push(format!("{server} does not answer: {reason}")),
        }
        rows.push(vec![server.clone(), "bootstrap".to_owned(), status_text(&result)]);
    }
    if reachable.is_empty() {
        return Ok((rows, advice));
    }
    let admin = Admin::new(Cluster::new(ClusterOptions::new(reachable.clone())), CONNECT_TIMEOUT);
    for broker in admin.describe_cluster().await?.brokers {
        let (address, id) = (format!("{}:{}", broker.host, broker.port), broker.broker_id);
        let result = dial(&address).await;
        if let Err(reason) = &result {
            advice.push(advise(&address, &id.to_string(), &reachable, reason));
        }
        rows.push(vec![address, format!("broker {id}"), status_text(&result)]);
    }
    advice.extend(leaderless_advice(&admin).await?);
    Ok((rows, advice))
}

/// What each partition waits for that nobody leads.
async fn leaderless_advice(admin: &Admin) -> Result<Vec<String>, CliError> {
    let names: Vec<String> = admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
    let mut advice = Vec::new();
    for (name, topic) in admin.describe_topics(&names).await? {
        // One that was deleted meanwhile waits for nothing.
        let partitions = topic.map(|topic| topic.partitions).unwrap_or_default();
        advice.extend(partitions.iter().filter_map(|partition| leaderless::advise(&name, partition)));
    }
    let more = advice.len().saturating_sub(LEADERLESS_MAX);
    advice.truncate(LEADERLESS_MAX);
    advice.extend((more > 0).then(|| format!("{more} more partitions have no leader: gregor topic describe")));
    Ok(advice)
}

async fn dial(address: &str) -> Result<(), String> {
    let options = ConnectionOptions {
        client_id: "gregor-doctor".into(),
        connect_timeout: CONNECT_TIMEOUT,
        ..ConnectionOptions::default()
    };
    Connection::connect(address, options).await.map(drop).map_err(|error| error.to_string())
}

fn status_text(result: &Result<(), String>) -> String {
    result.as_ref().map_or_else(Clone::clone, |()| "ok".to_owned())
}

/// What is probably wrong with an advertised address that fails.
fn advise(address: &str, broker: &str, reachable: &[String], reason: &str) -> String {
    let host = |address: &str| address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
    let is_local = |host: &str| host == "localhost" || host.starts_with("127.") || host == "::1" || host == "[::1]";
    let bootstrap_host = reachable.first().map(|server| host(server)).unwrap_or_default();
    if is_local(&host(address)) && !is_local(&bootstrap_host) {
        let fix = format!("set advertised.listeners to PLAINTEXT://{bootstrap_host}:PORT");
        return format!("broker {broker} advertises {address}, which is only its own machine: {fix} there");
    }
    format!(
        "broker {broker} advertises {address}, which fails from here ({reason}): set advertised.listeners to what clients reach"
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
            advice.contains("only its own machine") && advice.contains("PLAINTEXT://broker.example:PORT"),
            "{advice}"
        );
        let advice = advise("broker-2:9092", "2", &reachable, "no such name");
        assert!(advice.contains("fails from here (no such name)"), "{advice}");
        let advice = advise("localhost:9093", "2", &["localhost:9092".to_owned()], "refused");
        assert!(advice.contains("fails from here"), "{advice}");
    }
}
