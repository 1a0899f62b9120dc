//! `kafka-configs --describe` for the client quotas of users, clients and IP addresses.

use super::command_error;
use crate::output::CliError;
use client::admin::{Admin, ClientQuota, QuotaMatch};

/// Prints the quotas, and for users the SCRAM credentials
/// (`ConfigCommand.describeClientQuotaAndUserScramCredentialConfigs`).
pub(super) async fn describe(admin: &Admin, entity_type: &str, selected: &QuotaMatch) -> Result<(), CliError> {
    for quota in admin.describe_client_quotas(entity_type, selected).await.map_err(command_error)? {
        println!("{}", format_quota(&quota));
    }
    let user = match (entity_type, selected) {
        ("user", QuotaMatch::Exact(name)) => Some(name.as_str()),
        ("user", QuotaMatch::Any) => None,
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
    let entity: Vec<String> = quota.entity.iter().map(part).collect();
    let values: Vec<String> = quota.values.iter().map(|(key, value)| format!("{key}={value:?}")).collect();
    format!("Quota configs for {} are {}", entity.join(", "), values.join(", "))
}
