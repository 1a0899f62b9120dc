//! `gregor quota`: the quotas of users, client ids and IP addresses (KIP-546).

use super::{BootstrapArgs, Intent, user::user_name, with_session};
use crate::{
    output::{self, CliError, OutputFormat},
    session::Dependency,
};
use administration::placement::parse_rate;
use clap::Subcommand;
use client::admin::{Admin, QuotaMatch};
use protocol::quota::{CLIENT_ID, IP, QuotaKind, USER, canonical_ip};
use serde_json::{Value, json};
use std::process::ExitCode;

/// How Kafka writes the name of a default entity.
const DEFAULT: &str = "<default>";

/// Set, list and delete the quotas of users, client ids and IP addresses
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor quota set producer_byte_rate=10MB consumer_byte_rate=20MB --user bob\n  gregor quota set connection_creation_rate=50 --ip-defaults\n  gregor quota list\n  gregor quota delete producer_byte_rate --user bob"
)]
pub struct QuotaArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table", global = true)]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Set quotas; each broker enforces them separately
    Set {
        /// producer_byte_rate or consumer_byte_rate, such as 10MB; request_percentage; controller_mutation_rate; or for
        /// an address connection_creation_rate
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = quota)]
        quotas: Vec<(&'static str, f64)>,
        #[command(flatten)]
        entity: QuotaEntityArgs,
    },
    /// List all quotas
    List,
    /// Delete quotas, so that the defaults apply again
    Delete {
        /// Quotas to delete
        #[arg(required = true, value_name = "KEY", value_parser = kind)]
        kinds: Vec<QuotaKind>,
        #[command(flatten)]
        entity: QuotaEntityArgs,
    },
}

#[derive(clap::Args)]
#[group(required = true)]
struct QuotaEntityArgs {
    /// For this user
    #[arg(long, value_parser = user_name, conflicts_with = "user_defaults")]
    user: Option<String>,
    /// For each user without a quota of its own
    #[arg(long)]
    user_defaults: bool,
    /// For this client.id; can be combined with a user
    #[arg(long, alias = "client-id", value_name = "ID", conflicts_with = "client_defaults")]
    client: Option<String>,
    /// For each client.id without a quota of its own
    #[arg(long)]
    client_defaults: bool,
    /// For this IP address
    #[arg(long, value_name = "IP", value_parser = address, conflicts_with = "ip_defaults")]
    ip: Option<String>,
    /// For each IP address without a quota of its own
    #[arg(long)]
    ip_defaults: bool,
}

impl QuotaEntityArgs {
    /// Returns the type and the name of each part. A default has no name, also if it is copied from the list.
    fn parts(&self) -> Vec<(&'static str, Option<&str>)> {
        let all = [
            (USER, &self.user, self.user_defaults),
            (CLIENT_ID, &self.client, self.client_defaults),
            (IP, &self.ip, self.ip_defaults),
        ];
        let given = all.into_iter().filter(|(_, name, is_default)| name.is_some() || *is_default);
        given.map(|(entity_type, name, _)| (entity_type, name.as_deref().filter(|name| *name != DEFAULT))).collect()
    }
}

fn address(text: &str) -> Result<String, &'static str> {
    canonical_ip(text).ok_or("write an IP address such as 10.0.0.7, or use --ip-defaults")
}

fn kind(key: &str) -> Result<QuotaKind, String> {
    QuotaKind::from_key(key).ok_or_else(|| format!("write one of {}", QuotaKind::VALUES.map(QuotaKind::key).join(", ")))
}

fn quota(text: &str) -> Result<(&'static str, f64), String> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE, such as producer_byte_rate=10MB")?;
    let kind = kind(key)?;
    let value = if matches!(kind, QuotaKind::ProducerByteRate | QuotaKind::ConsumerByteRate) {
        parse_rate(value).ok().and_then(|rate| rate.0).ok_or("write bytes per second, such as 500KB or 10MB")? as f64
    } else {
        value.parse().ok().filter(|value: &f64| value.is_finite() && *value > 0.0).ok_or("write a number above 0")?
    };
    Ok((kind.key(), value))
}

impl QuotaArgs {
    /// Runs the selected `gregor quota` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let bootstrap = &self.bootstrap;
        let format = self.output;
        let change = |entity: QuotaEntityArgs, changes: Vec<(&str, Option<f64>)>| {
            with_session(bootstrap, Intent::Change, Dependency::Controller, async |it| {
                alter(&it.admin, &entity.parts(), &changes, format).await
            })
        };
        match self.command {
            Command::List => {
                with_session(bootstrap, Intent::Read, Dependency::Brokers, async |it| list(&it.admin, format).await)
            }
            Command::Set { quotas, entity } => {
                change(entity, quotas.into_iter().map(|(key, value)| (key, Some(value))).collect())
            }
            Command::Delete { kinds, entity } => change(entity, kinds.into_iter().map(|it| (it.key(), None)).collect()),
        }?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns a whole number without a decimal point.
fn number(value: f64) -> Value {
    value.to_string().parse().unwrap_or_default()
}

async fn list(admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let mut rows: Vec<Vec<Value>> = Vec::new();
    for types in [&[USER][..], &[USER, CLIENT_ID], &[CLIENT_ID], &[IP]] {
        let filter: Vec<_> = types.iter().map(|entity_type| (*entity_type, QuotaMatch::Any)).collect();
        for quota in admin.describe_client_quotas(&filter).await? {
            let name =
                |entity_type: &str| json!(quota.entity.get(entity_type).map(|it| it.as_deref().unwrap_or(DEFAULT)));
            for (key, value) in &quota.values {
                rows.push(vec![name(USER), name(CLIENT_ID), name(IP), json!(key), number(*value)]);
            }
        }
    }
    output::print_rows(format, &["USER", "CLIENT-ID", "IP", "KEY", "VALUE"], &rows)
}

async fn alter(
    admin: &Admin,
    entity: &[(&str, Option<&str>)],
    changes: &[(&str, Option<f64>)],
    format: OutputFormat,
) -> Result<(), CliError> {
    let is_address = entity.iter().any(|(it, _)| *it == IP);
    let address_key = QuotaKind::ConnectionCreationRate.key();
    if changes.iter().any(|(key, _)| (*key == address_key) != is_address) {
        return Err(CliError::usage(format!(
            "write {address_key} with --ip, and other quotas with --user or --client"
        )));
    }
    let names = || entity.iter().map(|(entity_type, name)| (*entity_type, name.unwrap_or(DEFAULT)));
    let subject = Vec::from_iter(names().map(|(entity_type, name)| format!("{entity_type} {name}"))).join(" with ");
    // The controller accepts the deletion of a quota that does not exist, which would hide a mistyped name.
    for (key, _) in changes.iter().filter(|(_, value)| value.is_none()) {
        let matching = |name: Option<&str>| name.map_or(QuotaMatch::Default, |name| QuotaMatch::Exact(name.into()));
        let filter: Vec<_> = entity.iter().map(|(entity_type, name)| (*entity_type, matching(*name))).collect();
        if !admin.describe_client_quotas(&filter).await?.iter().any(|quota| quota.values.contains_key(*key)) {
            return Err(CliError::new(format!("{subject} has no {key}: see `gregor quota list`")));
        }
    }
    admin.alter_client_quotas(entity, changes).await.map_err(|error| CliError::of_change(&subject, error))?;
    let report = |(key, value): &(&str, Option<f64>)| {
        let mut object: Value = names().map(|(entity_type, name)| (output::json_key(entity_type), name)).collect();
        object["key"] = json!(key);
        object["value"] = value.map(number).into();
        let action = value.map_or_else(|| format!("deleted {key}"), |value| format!("set {key}={value}"));
        Ok((format!("{action} for {subject}"), object))
    };
    output::print_changes(format, changes.iter().map(report))
}
