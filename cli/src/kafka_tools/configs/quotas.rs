//! `kafka-configs --describe` of users, clients and IP addresses.

use super::failed;
use crate::output::Failure;
use client::admin::{Admin, ClientQuota, QuotaMatch};

/// Prints the quotas, and for users the SCRAM credentials (`ConfigCommand.describeClientQuotaAndUserScramCredentialConfigs`).
pub(super) async fn describe(admin: &Admin, entity_type: &str, selected: &QuotaMatch) -> Result<(), Failure> {
    for quota in admin.describe_client_quotas(entity_type, selected).await.map_err(|error| failed(&error))? {
        println!("{}", line(&quota));
    }
    let user = match (entity_type, selected) {
        ("user", QuotaMatch::Exact(name)) => Some(name.as_str()),
        ("user", QuotaMatch::Any) => None,
        _ => return Ok(()),
    };
    for (user, credentials) in admin.describe_scram_credentials(user).await.map_err(|error| failed(&error))? {
        let each: Vec<String> =
            credentials.iter().map(|one| format!("{}=iterations={}", one.mechanism, one.iterations)).collect();
        println!("SCRAM credential configs for user-principal '{user}' are {}", each.join(", "));
    }
    Ok(())
}

/// `ConfigCommand.describeQuotaConfigs`
fn line(quota: &ClientQuota) -> String {
    let part = |(entity_type, name): (&String, &Option<String>)| {
        let kind = if entity_type == "user" { "user-principal" } else { entity_type.as_str() };
        name.as_ref().map_or_else(|| format!("the default {kind}"), |name| format!("{kind} '{name}'"))
    };
    let entity: Vec<String> = quota.entity.iter().map(part).collect();
    let values: Vec<String> = quota.values.iter().map(|(key, value)| format!("{key}={value:?}")).collect();
    format!("Quota configs for {} are {}", entity.join(", "), values.join(", "))
}
