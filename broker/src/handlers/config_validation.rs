//! Pure. The broker's validation of a configuration change before it is forwarded. The controller validates the rest.
//!
//! As in `ConfigAdminManager.preprocess`, a per-broker configuration can be altered only through that broker, and every
//! occurrence of a duplicate resource is rejected. Used by AlterConfigs and IncrementalAlterConfigs.

use collections::SortedMap;
use protocol::{error_code::ErrorCode, ids::BrokerId};

/// `ConfigResource.Type.BROKER`
const BROKER: i8 = 4;

/// Returns the resources that may be forwarded, and a result for each resource: `None` unless it is rejected.
///
/// `key` returns a resource's type and name, and `error_result` builds its result from an error and a message.
/// `own_rejection` rejects the resource of this broker.
pub(super) fn split<T: Clone, R>(
    node_id: BrokerId,
    own_rejection: Option<String>,
    resources: &[T],
    key: fn(&T) -> (i8, &str),
    error_result: fn(&T, ErrorCode, &str) -> R,
) -> (Vec<T>, Vec<Option<R>>) {
    let keys: Vec<_> = resources.iter().map(key).collect();
    let mut valid = Vec::new();
    let mut results = Vec::new();
    for (resource, rejection) in resources.iter().zip(rejections(node_id, &keys)) {
        let own = own_rejection.as_ref().filter(|_| is_own(node_id, key(resource)));
        let rejection = rejection.or_else(|| own.map(|why| (ErrorCode::InvalidRequest, why.clone())));
        if rejection.is_none() {
            valid.push(resource.clone());
        }
        results.push(rejection.map(|(error, message)| error_result(resource, error, &message)));
    }
    (valid, results)
}

/// Returns whether a resource's type and name identify the broker `node_id`.
pub(super) fn is_own(node_id: BrokerId, (resource_type, name): (i8, &str)) -> bool {
    resource_type == BROKER && name.parse() == Ok(node_id.0)
}

/// Completes the `results` of [`split`] with the controller's, whose order may differ from the request's: denied
/// resources come last. `requested` has the type and name of each resource, and `key` returns those of a result.
pub(super) fn merge<'a, R>(
    results: &mut [Option<R>],
    requested: impl Iterator<Item = (i8, &'a str)>,
    forwarded: Vec<R>,
    key: fn(&R) -> (i8, &str),
) {
    let positions: SortedMap<_, usize> = requested.zip(0..).collect();
    for result in forwarded {
        if let Some(position) = positions.get(&key(&result)).copied() {
            results[position] = Some(result);
        }
    }
}

/// Returns, for each resource (type and name), the error that rejects it, or `None` if it may be forwarded.
fn rejections(node_id: BrokerId, resources: &[(i8, &str)]) -> Vec<Option<(ErrorCode, String)>> {
    let mut counts: SortedMap<(i8, &str), usize> = SortedMap::new();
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
    fn merge_restores_request_order_when_controller_returns_denied_resource_last() {
        let requested = [(2, "orders"), (4, "2"), (32, "orders")];
        let mut results = [None, Some((4, "2")), None];
        merge(&mut results, requested.into_iter(), vec![(32, "orders"), (2, "orders")], |result| *result);
        assert_eq!(results, requested.map(Some));
    }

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
