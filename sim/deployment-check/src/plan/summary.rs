//! Pure. Says in a few lines which deployment a check answers for.

use super::{
    CheckPlan,
    applications::{DEFAULT_CLIENTS, SimulatedClient},
    subjects::Replication,
};
use crate::standard::FailureScope;
use collections::{SortedMap, SortedSet};
use protocol::wording::counted;

/// The most names that a sentence lists.
const NAMES_MAX: usize = 3;

/// Lists a few names and counts the rest: `audit, orders and 12 more`. Those that start with `_` come last.
pub(crate) fn some_names(names: &SortedSet<String>) -> String {
    let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.sort_by_key(|name| name.starts_with('_'));
    if names.len() <= NAMES_MAX {
        return names.join(", ");
    }
    let (listed, rest) = names.split_at(NAMES_MAX - 1);
    format!("{} and {} more", listed.join(", "), rest.len())
}

impl CheckPlan {
    /// Describes the nodes, the topics, the clients and the assumptions. Each line has a label, which may repeat.
    pub fn summary(&self) -> Vec<(&'static str, String)> {
        let mut lines =
            vec![("cluster", format!("{}; {}", self.describe_nodes(), self.layout.product.describe_defaults()))];
        lines.extend(self.describe_topics().into_iter().map(|line| ("topics", line)));
        for application in &self.applications {
            let producer = describe_client("producer", &application.producer);
            let consumer = describe_client("consumer", &application.consumer);
            let line = match application.names.contains(DEFAULT_CLIENTS) {
                true => format!("{producer}; {consumer}"),
                false => format!("{}: {producer}; {consumer}", some_names(&application.names)),
            };
            lines.push(("clients", line));
        }
        lines.extend(self.assumptions.iter().map(|assumption| ("assumed", assumption.to_string())));
        lines
    }

    /// Names the nodes, the topics and the clients in one sentence.
    pub fn overview(&self) -> String {
        let mut all = FailureScope::default();
        for subject in &self.subjects {
            all.include(&subject.scope);
        }
        let mut parts = vec![self.describe_nodes(), self.layout.product.describe_defaults()];
        if !self.subjects.is_empty() {
            parts.push(format!("{} with {}", some_names(&all.topics), some_names(&all.clients)));
        }
        format!("Checking {}.", parts.join("; "))
    }

    /// Names the topics and the applications of a scope, as far as those are not all. It is empty if both are.
    pub fn label(&self, scope: &FailureScope) -> String {
        let mut parts = Vec::new();
        if self.subjects.iter().any(|subject| !subject.scope.topics.is_subset(&scope.topics)) {
            parts.push(some_names(&scope.topics));
        }
        if self.subjects.iter().any(|subject| !subject.scope.clients.is_subset(&scope.clients)) {
            parts.push(some_names(&scope.clients));
        }
        parts.join(" with ")
    }

    fn describe_nodes(&self) -> String {
        let deployment = &self.layout.deployment;
        let brokers = deployment.brokers().count();
        let zones: SortedSet<&String> =
            deployment.brokers().filter_map(|node| Some(&node.zone.as_ref()?.value)).collect();
        let zones = if zones.is_empty() { String::new() } else { format!(" in {}", counted(zones.len(), "zone")) };

        let combined = self.combined_nodes().len();
        let dedicated = deployment.controllers().count() - combined;
        let controllers = match (combined, dedicated) {
            _ if self.layout.product.has_zookeeper() => "ZooKeeper".into(),
            (0, _) => counted(dedicated, "dedicated controller"),
            (1, 0) if brokers == 1 => "which is also the controller".into(),
            (_, 0) if brokers == combined => "which are also the controllers".into(),
            _ => format!("{} with {combined} on brokers", counted(combined + dedicated, "controller")),
        };
        format!("{}{zones}, {controllers}", counted(brokers, "broker"))
    }

    /// Returns a line for the topics of each kind of replication, and one for each internal topic.
    fn describe_topics(&self) -> Vec<String> {
        let mut kinds: SortedMap<&Replication, Vec<String>> = SortedMap::new();
        for class in &self.classes {
            let topics = class.partitions.iter().map(|partition| partition.topic.clone());
            kinds.entry(&class.key.replication).or_default().extend(topics);
        }

        let describe = |names: &str, partitions: usize, replicas: usize, min_isr: usize| {
            let partitions = counted(partitions, "partition");
            format!("{names}: {partitions}, {}, min.insync.replicas={min_isr}", counted(replicas, "replica"))
        };
        let mut lines = Vec::new();
        for (replication, topics) in kinds.into_iter().rev() {
            let names = some_names(&topics.iter().cloned().collect());
            let unclean = if replication.allows_unclean_election { ", unclean elections" } else { "" };
            lines.push(describe(&names, topics.len(), replication.replicas, replication.min_isr) + unclean);
        }
        for first in self.layout.partitions.iter().filter(|one| one.index == 0 && self.layout.is_internal(one)) {
            let partitions = self.layout.partitions_of(&first.topic).count();
            lines.push(describe(&first.topic, partitions, first.state.replicas.len(), first.min_isr));
        }

        let capped = self.layout.partitions.iter().filter(|one| self.layout.stated_min_isr(one) > one.min_isr);
        let capped: SortedSet<String> = capped.map(|partition| partition.topic.clone()).collect();
        if !capped.is_empty() {
            let names = some_names(&capped);
            lines.push(format!("{names}: min.insync.replicas is set higher, but is capped at the number of replicas"));
        }
        lines
    }
}

fn describe_client(role: &str, client: &SimulatedClient) -> String {
    let workload = &client.workload;
    let properties: Vec<String> =
        workload.settings().properties.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let properties = if properties.is_empty() { "its defaults".into() } else { properties.join(", ") };
    let kind = if workload.is_transactional() { "transactional " } else { "" };
    format!("a {kind}{role} of {} with {properties}", workload.library().title())
}
