//! Pure. The broker's validation of a configuration change before it is forwarded. The controller validates the rest.
//!
//! As in `ConfigAdminManager.preprocess`, a per-broker configuration can be altered only through that broker, and every
//! occurrence of a duplicate resource is rejected. Used by AlterConfigs and IncrementalAlterConfigs.

use protocol::{error_code::ErrorCode, ids::BrokerId};
use std::collections::BTreeMap;

/// `ConfigResource.Type.BROKER`
const BROKER: i8 = 4;

/// Returns, for each resource (type and name), the error that rejects it, or `None` if it may be forwarded.
pub(super) fn rejections(node_id: BrokerId, resources: &[(i8, &str)]) -> Vec<Option<(ErrorCode, String)>> {
    let mut counts: BTreeMap<(i8, &str), usize> = BTreeMap::new();
    for resource in resources {
        *counts.entry(*resource).or_default() += 1;
    }
    let reject = |resource: &(i8, &str)| {
        let why = match *resource {
            _ if counts[resource] > 1 => "Each resource must appear at most once.".to_owned(),
            (BROKER, name) if !name.is_empty() => match name.parse::<i32>() {
                Ok(id) if BrokerId(id) == node_id => return None,
                Ok(id) => format!("Unexpected broker id, expected {node_id}, but received {id}"),
                Err(_) => format!("Node id must be an integer, but it is: {name}"),
            },
            _ => return None,
        };
        Some((ErrorCode::InvalidRequest, why))
    };
    resources.iter().map(reject).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validation_rejects_duplicate_resources_and_other_broker_ids() {
        let resources = [(2, "orders"), (2, "twice"), (2, "twice"), (4, ""), (4, "1"), (4, "2"), (4, "one")];
        let rejected = rejections(BrokerId(1), &resources);
        let lines: Vec<String> = rejected
            .into_iter()
            .zip(resources)
            .filter_map(|(rejection, (_, name))| rejection.map(|(code, why)| format!("{name} {code} {why}")))
            .collect();
        insta::assert_snapshot!(lines.join("\n"), @"
        twice INVALID_REQUEST Each resource must appear at most once.
        twice INVALID_REQUEST Each resource must appear at most once.
        2 INVALID_REQUEST Unexpected broker id, expected 1, but received 2
        one INVALID_REQUEST Node id must be an integer, but it is: one
        ");
    }
}
