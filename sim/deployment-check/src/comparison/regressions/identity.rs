//! Pure. The changes by which nodes lose their identity or their data. No run shows them: each starts with a new cluster.

use crate::{
    model::{Deployment, Node, Storage},
    plan::{Layout, Weakness, some_names},
    readers::{ID_KEYS, ZOOKEEPER},
};
use collections::{SortedMap, SortedSet};
use scenario::open_question::OpenQuestion;

/// Returns whether the inputs are so alike that a node of one can be found in the other.
fn is_comparable(old: &Deployment, new: &Deployment) -> bool {
    old.platform == new.platform && counts_nodes(old) == counts_nodes(new)
}

/// Returns an open question if both sides state a cluster, but in ways that cannot be compared.
pub(in crate::comparison) fn change_of_kind(old: &Layout, new: &Layout) -> Option<OpenQuestion> {
    let are_stated = !old.is_cluster_assumed && !new.is_cluster_assumed;
    let cause = "the inputs are of different kinds, so only their properties and their replicas are compared";
    let question =
        OpenQuestion::new("different-inputs", cause, "check that each node keeps its id, its data and its listeners");
    (are_stated && !is_comparable(&old.deployment, &new.deployment)).then_some(question)
}

/// Returns whether both inputs name their nodes, so that a removed one is a regression.
pub(super) fn knows_removed_nodes(old: &Deployment, new: &Deployment) -> bool {
    is_comparable(old, new) && counts_nodes(old)
}

fn counts_nodes(deployment: &Deployment) -> bool {
    deployment.brokers().any(is_declared)
}

fn is_declared(node: &Node) -> bool {
    !node.origin.file.is_empty()
}

pub(super) fn regressions(old: &Layout, new: &Layout) -> Vec<Weakness> {
    if old.is_cluster_assumed || new.is_cluster_assumed || !is_comparable(&old.deployment, &new.deployment) {
        return Vec::new();
    }
    let mut found = removed_nodes(old, new);
    found.extend(changed_nodes(&old.deployment, &new.deployment));
    found
}

fn pool(node: &Node) -> Option<&str> {
    node.pool.as_ref().map(|name| name.value.as_str())
}

/// Returns what has become of a node. In a pool, its place counts, because the ids are mostly assumed.
fn successor<'a>(node: &Node, old: &Deployment, new: &'a Deployment) -> Option<&'a Node> {
    if !counts_nodes(old) {
        // One file stands for all nodes.
        return new.brokers().next();
    }
    if node.pool.is_none() {
        return new.nodes.iter().find(|other| other.id == node.id);
    }
    let place = old.nodes.iter().filter(|other| pool(other) == pool(node) && other.id < node.id).count();
    new.nodes.iter().filter(|other| pool(other) == pool(node)).nth(place)
}

fn names(nodes: &[&Node]) -> String {
    let name = |node: &&Node| match &node.pool {
        Some(pool) => format!("pool {}", pool.value),
        None => format!("node {}", node.id),
    };
    some_names(&nodes.iter().map(name).collect())
}

fn removed_nodes(old: &Layout, new: &Layout) -> Vec<Weakness> {
    let mut brokers = Vec::new();
    let mut controllers = Vec::new();
    for node in old.deployment.nodes.iter().filter(|node| is_declared(node)) {
        let after = successor(node, &old.deployment, &new.deployment);
        if node.is_broker && after.is_none_or(|after| !after.is_broker) {
            brokers.push(node);
        }
        if node.is_controller && after.is_none_or(|after| !after.is_controller) {
            controllers.push(node);
        }
    }

    let mut found = Vec::new();
    // A running cluster and a rehearsal show where the replicas have gone.
    let is_placed = new.deployment.topics.iter().any(|topic| !topic.placement.is_empty());
    if !brokers.is_empty() && !is_placed {
        let what = format!(
            "The change removes or renames {} of the {} brokers ({}). The replicas on them do not move.",
            brokers.len(),
            old.deployment.brokers().count(),
            names(&brokers)
        );
        let cure = "Keep their names and ids until they are drained, which no file shows. --drain rehearses that.";
        found.push(Weakness::new("brokers-removed", what, cure, []));
    }
    let ids: SortedSet<i32> = controllers.iter().map(|node| node.id).collect();
    if old.loses_quorum(&ids) {
        let what = format!(
            "The change removes or renames so many controllers ({}) that the rest have no majority.",
            names(&controllers)
        );
        let cure = "Keep their names and ids, or replace one at a time.";
        found.push(Weakness::new("controllers-removed", what, cure, []));
    }
    found
}

/// What a node is known by, and where its data is.
struct Identity {
    storage: Storage,
    /// The id in a file that stands for all nodes.
    stated_id: Option<String>,
    /// The cluster's path in ZooKeeper.
    chroot: Option<String>,
}

impl Identity {
    fn of(deployment: &Deployment, node: &Node) -> Self {
        let mut storage = Storage::of(deployment, node);
        if deployment.zookeeper.is_some() {
            storage.metadata = None;
        }

        let stated_id = ID_KEYS.iter().find_map(|key| deployment.node_setting(node, key)).map(|id| id.value.clone());
        let connect = deployment.node_setting(node, ZOOKEEPER).map(|setting| setting.value.as_str());
        let chroot = connect.map(|servers| servers.find('/').map_or("/", |start| &servers[start..]).to_owned());
        Self { storage, stated_id: stated_id.filter(|id| id != "-1"), chroot }
    }

    /// Says which data the node no longer finds.
    fn left_behind(&self, new: &Self) -> Option<String> {
        let mut gone = self.storage.logs.clone();
        gone.retain(|place| !new.storage.logs.contains(place));
        if !gone.is_empty() {
            return Some(format!("the data in {} is left behind", gone.join(", ")));
        }
        let (before, after) = self.storage.metadata.as_ref().zip(new.storage.metadata.as_ref())?;
        (before != after).then(|| format!("the metadata log in {before} is left behind"))
    }

    /// Says which id no longer matches the one that the node has written to its disk.
    fn mismatch(&self, new: &Self) -> Option<String> {
        for (name, before, after) in [
            ("node id", &self.stated_id, &new.stated_id),
            ("cluster id", &self.storage.cluster_id, &new.storage.cluster_id),
            ("path in ZooKeeper", &self.chroot, &new.chroot),
        ] {
            if let (Some(before), Some(after)) = (before, after)
                && before != after
            {
                return Some(format!(
                    "the {name} goes from {before} to {after}, so Kafka rejects the data on its disk"
                ));
            }
        }
        None
    }
}

fn changed_nodes(old: &Deployment, new: &Deployment) -> Vec<Weakness> {
    const MOVE: &str = "Keep the place, or move the data there while the node is stopped, one node at a time.";
    const KEEP: &str = "Keep the old value.";
    let mut affected: SortedMap<(&'static str, String, &str), Vec<&Node>> = SortedMap::new();
    for node in old.nodes.iter().filter(|node| node.is_broker || is_declared(node)) {
        let Some(next) = successor(node, old, new) else { continue };
        let before = Identity::of(old, node);
        let after = Identity::of(new, next);
        if let Some(what) = before.left_behind(&after) {
            affected.entry(("data-left-behind", what, MOVE)).or_default().push(node);
        }
        if let Some(what) = before.mismatch(&after) {
            affected.entry(("identity-changed", what, KEEP)).or_default().push(node);
        }
    }

    let mut found = Vec::new();
    for ((id, what, cure), nodes) in affected {
        let subject = if counts_nodes(old) { names(&nodes) } else { "each node with this file".into() };
        found.push(Weakness::new(id, format!("On {subject}, {what}."), cure, []));
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::plan::tests::{COMPOSE, STRIMZI, deployment_in, plan};

    fn ids(text: &str, from: &str, to: &str) -> String {
        assert!(text.contains(from), "{from}");
        let old = plan(&deployment_in(text));
        let new = plan(&deployment_in(&text.replace(from, to)));
        Vec::from_iter(super::regressions(&old.layout, &new.layout).iter().map(|weakness| weakness.id)).join(" ")
    }

    #[test]
    fn properties_must_keep_id_and_directories() {
        for (from, to, expected) in [
            ("/a,/b", "/a", "data-left-behind"),
            ("/a,/b", "/b,/a", "data-left-behind"),
            ("/b", "/b\nmetadata.log.dir=/m", "data-left-behind"),
            ("id=1", "id=2", "identity-changed"),
            ("id=1", "id=1001", "identity-changed"),
            ("/a,/b", "/a/, /b,/c", ""),
            ("node.id", "broker.id", ""),
        ] {
            assert_eq!(ids("node.id=1\nlog.dirs=/a,/b", from, to), expected, "{to}");
        }
    }

    #[test]
    fn pool_must_keep_name_and_volumes() {
        let second = ", { id: 1, type: persistent-claim }";
        let jbod = format!("jbod, volumes: [{{ id: 0, type: persistent-claim }}{second}]");
        let text = STRIMZI.replace("persistent-claim, size: 400Gi", &jbod);
        for (from, to, expected) in [
            ("name: data", "name: store", "brokers-removed"),
            ("name: quorum-a", "name: a", "controllers-removed"),
            (second, "", "data-left-behind"),
            ("replicas: 3", "replicas: 2", "brokers-removed"),
            ("replicas: 3", "replicas: 6", ""),
        ] {
            assert_eq!(ids(&text, from, to), expected, "{to}");
        }
    }

    #[test]
    fn service_must_keep_volume_and_ids() {
        let text = COMPOSE.replace("KAFKA_HEAP_OPTS: -Xmx2g", "CLUSTER_ID: first");
        for (from, to, expected) in [
            ("north:/var", "other:/var", "data-left-behind"),
            ("\"north:/var/lib/kafka/data\"", "", "data-left-behind"),
            ("north: {}", "north: { name: other }", "data-left-behind"),
            ("ID: first", "ID: second", "identity-changed"),
            ("/var/lib/kafka/data", "/data", ""),
        ] {
            assert_eq!(ids(&text, from, to), expected, "{to}");
        }
    }
}
