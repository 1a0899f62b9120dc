//! Pure. The labels of a pool's pods, and the selectors that match them.
//!
//! A scheduling rule counts only the pods that its selector matches. One that was copied from another cluster is valid,
//! and spreads nothing.

use super::name;
use crate::{model::Node, readers::tree::Tree};
use collections::SortedMap;

pub(super) struct PodLabels(SortedMap<String, String>);

impl PodLabels {
    /// Returns the labels that the operator sets, and those of the pool's resource and of its template `pod`. A cluster
    /// without pools is its own `pool`.
    pub fn new(kafka: &Tree, pool: &Tree, pod: Option<&Tree>, node: &Node) -> Self {
        let cluster = name(kafka);
        let pool_name = if pool.text_at("kind") == Some("Kafka") { "kafka" } else { name(pool) };
        let of_operator: [(&str, &str); 13] = [
            ("app.kubernetes.io/instance", cluster),
            ("app.kubernetes.io/managed-by", "strimzi-cluster-operator"),
            ("app.kubernetes.io/name", "kafka"),
            ("app.kubernetes.io/part-of", &format!("strimzi-{cluster}")),
            ("strimzi.io/broker-role", &node.is_broker.to_string()),
            ("strimzi.io/cluster", cluster),
            ("strimzi.io/component-type", "kafka"),
            ("strimzi.io/controller", "strimzipodset"),
            ("strimzi.io/controller-name", &format!("{cluster}-{pool_name}")),
            ("strimzi.io/controller-role", &node.is_controller.to_string()),
            ("strimzi.io/kind", "Kafka"),
            ("strimzi.io/name", &format!("{cluster}-kafka")),
            ("strimzi.io/pool-name", pool_name),
        ];

        let mut labels = texts(pool.at("metadata.labels"));
        labels.extend(of_operator.map(|(label, value)| (label.to_owned(), value.to_owned())));
        labels.extend(texts(pod.and_then(|pod| pod.at("metadata.labels"))));
        Self(labels)
    }

    /// Returns whether a scheduling rule counts these pods. Without a selector, it counts none.
    pub fn are_selected_by(&self, rule: &Tree) -> bool {
        let Some(selector) = rule.get("labelSelector") else { return false };
        let required = texts(selector.get("matchLabels"));
        required.iter().all(|(label, value)| self.0.get(label) == Some(value))
            && selector.items_at("matchExpressions").iter().all(|expression| self.satisfy(expression))
    }

    fn satisfy(&self, expression: &Tree) -> bool {
        let value = expression.text_at("key").and_then(|label| self.0.get(label));
        let is_listed = value.is_some_and(|value| expression.texts_at("values").contains(&value.as_str()));
        match expression.text_at("operator") {
            Some("In") => is_listed,
            Some("NotIn") => !is_listed,
            Some("Exists") => value.is_some(),
            Some("DoesNotExist") => value.is_none(),
            _ => false,
        }
    }
}

fn texts(mapping: Option<&Tree>) -> SortedMap<String, String> {
    let entries = mapping.into_iter().flat_map(Tree::entries);
    entries.filter_map(|(label, value)| Some((label.clone(), value.text()?.to_owned()))).collect()
}
