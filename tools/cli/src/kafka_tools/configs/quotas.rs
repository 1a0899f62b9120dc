//! `kafka-configs` for the client quotas of users, clients and IP addresses, and for the SCRAM credentials of users.

use super::command_error;
use crate::output::CliError;
use client::admin::{Admin, AlterConfigOp, AlterConfigOps, ClientQuota, QuotaMatch, ScramCredentialChange};
use protocol::{
    quota::{CLIENT_ID, IP, QuotaKind, USER},
    security::{SCRAM_ITERATIONS, ScramMechanism},
};

/// Each entity type of the wire protocol with its name on the command line, in the order of Kafka's output.
const ENTITY_TYPES: [(&str, &str); 3] = [(USER, "users"), (CLIENT_ID, "clients"), (IP, "ips")];

/// Returns the quota entity type for a value of `--entity-type`, if it has quotas.
pub(super) fn wire_type(name: &str) -> Option<&'static str> {
    ENTITY_TYPES.iter().find(|(_, plural)| *plural == name).map(|(wire, _)| *wire)
}

/// Alters the quotas of one entity, or the SCRAM credentials of one user (`ConfigCommand.alterConfig`).
pub(super) async fn alter(
    admin: &Admin,
    parts: &[(&str, QuotaMatch)],
    changes: &AlterConfigOps,
) -> Result<(), CliError> {
    let entity = parts.iter().map(|(entity_type, selected)| match selected {
        QuotaMatch::Exact(name) => Ok((*entity_type, Some(name.as_str()))),
        QuotaMatch::Default => Ok((*entity_type, None)),
        QuotaMatch::Any => {
            Err(CliError::new("An entity name or default entity must be specified for every entity type"))
        }
    });
    let entity = entity.collect::<Result<Vec<_>, _>>()?;
    let (entity_type, name) = entity[0];
    let plural = ENTITY_TYPES.iter().find(|(wire, _)| *wire == entity_type).map_or(entity_type, |(_, plural)| plural);
    let is_scram = |key: &String| ScramMechanism::from_name(key).is_some();
    if let Some(key) = changes.keys().find(|key| !is_scram(key) && QuotaKind::from_key(key).is_none()) {
        let known =
            QuotaKind::VALUES.map(QuotaKind::key).into_iter().chain(ScramMechanism::VALUES.map(ScramMechanism::name));
        let known = known.collect::<Vec<_>>().join(", ");
        // After a bracket or a comma in a password, the "name" is the rest of that password.
        let key = if changes.keys().any(is_scram) { "after the password" } else { key };
        return Err(CliError::new(format!("Unexpected config name {key} for '{plural}': use one of {known}")));
    }
    match entity[..] {
        _ if !changes.keys().any(is_scram) => alter_quotas(admin, parts, &entity, changes).await?,
        [(USER, Some(user))] if changes.keys().all(is_scram) => alter_credentials(admin, user, changes).await?,
        [(USER, Some(_))] => {
            return Err(CliError::new(
                "Cannot alter both quota and SCRAM credential configs simultaneously for 'users'",
            ));
        }
        _ => return Err(CliError::new("SCRAM credentials belong to one user: specify only --user NAME")),
    }
    match name {
        Some(name) => println!("Completed updating config for {} {name}.", plural.trim_end_matches('s')),
        None => println!("Completed updating default config for {plural} in the cluster."),
    }
    Ok(())
}

async fn alter_quotas(
    admin: &Admin,
    filter: &[(&str, QuotaMatch)],
    entity: &[(&str, Option<&str>)],
    changes: &AlterConfigOps,
) -> Result<(), CliError> {
    let existing = admin.describe_client_quotas(filter).await.map_err(command_error)?;
    let mut values = Vec::new();
    for (key, change) in changes {
        let invalid = |text| CliError::new(format!("Cannot parse quota configuration value for {key}: {text}"));
        let value = match change {
            AlterConfigOp::Set(text) => Some(text.parse().map_err(|_| invalid(text))?),
            _ if existing.iter().any(|quota| quota.values.contains_key(key)) => None,
            _ => return Err(CliError::new(format!("Invalid config(s): {key}"))),
        };
        values.push((key.as_str(), value));
    }
    admin.alter_client_quotas(entity, &values).await.map_err(command_error)
}

async fn alter_credentials(admin: &Admin, user: &str, changes: &AlterConfigOps) -> Result<(), CliError> {
    let mut parsed = Vec::new();
    for mechanism in ScramMechanism::VALUES {
        let name = mechanism.name();
        let invalid = || CliError::new(format!("Invalid credential: write {name}=[iterations=4096,password=PASSWORD]"));
        match changes.get(name) {
            Some(AlterConfigOp::Set(text)) => parsed.push((mechanism, parse_credential(text).ok_or_else(invalid)?)),
            Some(_) => parsed.push((mechanism, ScramCredentialChange::Delete)),
            None => {}
        }
    }
    for (mechanism, change) in parsed {
        admin.alter_user_scram_credential(user, mechanism, change).await.map_err(command_error)?;
    }
    Ok(())
}

/// Parses `[iterations=N,]password=TEXT`, in which the password is the whole rest, and -1 is the default count.
fn parse_credential(text: &str) -> Option<ScramCredentialChange<'_>> {
    let (count, rest) = text.strip_prefix("iterations=").map_or(Some(("-1", text)), |rest| rest.split_once(','))?;
    let iterations = if count == "-1" { *SCRAM_ITERATIONS.start() } else { count.parse().ok()? };
    let password = rest.strip_prefix("password=").filter(|password| !password.is_empty())?;
    Some(ScramCredentialChange::Set { password, iterations })
}

/// Prints the quotas, and for users the SCRAM credentials
/// (`ConfigCommand.describeClientQuotaAndUserScramCredentialConfigs`).
pub(super) async fn describe(admin: &Admin, parts: &[(&str, QuotaMatch)]) -> Result<(), CliError> {
    for quota in admin.describe_client_quotas(parts).await.map_err(command_error)? {
        println!("{}", format_quota(&quota));
    }
    let user = match parts {
        [(USER, QuotaMatch::Exact(name))] => Some(name.as_str()),
        [(USER, QuotaMatch::Any)] => None,
        _ => return Ok(()),
    };
    for (user, credentials) in admin.describe_user_scram_credentials(user).await.map_err(command_error)? {
        let formatted: Vec<String> = credentials
            .iter()
            .map(|credential| format!("{}=iterations={}", credential.mechanism, credential.iterations))
            .collect();
        println!("SCRAM credential configs for user-principal '{user}' are {}", formatted.join(", "));
    }
    Ok(())
}

/// Formats the quotas of one entity as `ConfigCommand.describeQuotaConfigs` does.
fn format_quota(quota: &ClientQuota) -> String {
    let part = |(entity_type, name): (&String, &Option<String>)| {
        let kind = if entity_type == "user" { "user-principal" } else { entity_type.as_str() };
        name.as_ref().map_or_else(|| format!("the default {kind}"), |name| format!("{kind} '{name}'"))
    };
    let parts = ENTITY_TYPES.iter().filter_map(|(entity_type, _)| quota.entity.get_key_value(*entity_type));
    let entity: Vec<String> = parts.map(part).collect();
    let values: Vec<String> = quota.values.iter().map(|(key, value)| format!("{key}={value:?}")).collect();
    format!("Quota configs for {} are {}", entity.join(", "), values.join(", "))
}
