//! Pure. What an input states, value by value, whether or not a reader understands it.
//!
//! A [`Deployment`](super::Deployment) has only what the readers understand, so two of them can be equal although their
//! files differ in something that matters. A comparison therefore accounts for each difference between declarations.
//! They may have secrets, so they are only compared, and never shown or saved.

use super::{Origin, Setting, Settings, Topic};
use collections::SortedMap;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A resource, a service or a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Declaration {
    /// A kind of Kubernetes, a type of Terraform, or one of the words in [`kind`].
    pub kind: String,
    /// The name that it has on both sides of a change. Without one, only the path of its file identifies it.
    pub name: Option<String>,
    /// Where it begins.
    pub origin: Origin,
    /// The leaves of its tree, by their [`path`].
    pub values: SortedMap<String, DeclaredValue>,
    /// The ACLs that it creates. They are not among the values.
    pub acls: Vec<Acl>,
}

/// The kinds of declaration that no platform names.
pub(crate) mod kind {
    /// The properties of a node, or of all.
    pub const SERVER: &str = "server";
    /// A topic that is no resource of Strimzi.
    pub const TOPIC: &str = "topic";
    /// The properties of a producer, a consumer or both.
    pub const CLIENT: &str = "client";
    /// The settings of a Spring application that concern Kafka.
    pub const SPRING: &str = "spring";
    /// A service of Compose that is a broker or a controller.
    pub const NODE: &str = "node";
    /// A service of Compose that is a ZooKeeper server.
    pub const ZOOKEEPER: &str = "zookeeper";
    /// The variables and commands that concern Kafka, of a container that is no part of it.
    pub const APPLICATION: &str = "application";
    /// The configuration of a connector of Kafka Connect.
    pub const CONNECTOR: &str = "connector";
    /// What a kustomization deploys of Kafka, and how it changes that.
    pub const KUSTOMIZATION: &str = "kustomization";
    /// The values that concern Kafka in a file that no reader takes.
    pub const FILE: &str = "file";
    /// A file that is no tree, such as a template. Its values are its lines.
    pub const TEXT: &str = "text";
}

/// A leaf of a declaration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeclaredValue {
    /// The value, with the known variables replaced. The items of a list of scalars are joined with commas.
    pub text: String,
    /// The place that states it.
    pub origin: Origin,
    /// The property of Kafka that it sets, if a reader has taken it as one.
    pub property: Option<Property>,
}

/// A key of Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Property {
    /// What has it.
    pub owner: PropertyOwner,
    /// The key, such as `min.insync.replicas`.
    pub key: String,
}

/// What a property configures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PropertyOwner {
    Server,
    Topic,
    /// A client, with the name of its library if that is known.
    Client(Option<String>),
}

/// An entry of Kafka's access control list. Its words are in lower case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Acl {
    /// Whom it concerns, and from which host.
    pub principal: String,
    /// Whether it allows the operation, or denies it.
    pub is_allow: bool,
    /// Such as `read`.
    pub operation: String,
    /// Such as `topic`.
    pub resource_type: String,
    /// The name of the resource, the start of several names, or `*`.
    pub resource_name: String,
    /// Whether the name is such a start.
    pub is_prefix: bool,
    /// Where it is declared.
    pub origin: Origin,
}

impl Declaration {
    /// Returns a declaration without values.
    pub fn new(kind: &str, name: Option<&str>, origin: Origin) -> Self {
        Self { kind: kind.into(), name: name.map(String::from), origin, values: SortedMap::new(), acls: Vec::new() }
    }

    /// Returns the declaration of a topic that has nothing but what the model keeps.
    pub fn of_topic(topic: &Topic) -> Self {
        let mut declaration = Self::new(kind::TOPIC, Some(&topic.name), topic.origin.clone());
        for (key, count) in [("partitions", &topic.partitions), ("replicas", &topic.replicas)] {
            if let Some(count) = count {
                declaration.add(key.into(), count.value.to_string(), &count.origin);
            }
        }
        declaration.add_properties("config", &topic.config, &PropertyOwner::Topic);
        declaration
    }

    /// Sets a value that is no property.
    pub fn add(&mut self, path: String, text: impl Into<String>, origin: &Origin) {
        self.values.insert(path, DeclaredValue { text: text.into(), origin: origin.clone(), property: None });
    }

    /// Sets a value that a reader has taken as a property.
    pub fn add_property(&mut self, path: String, setting: &Setting, property: Property) {
        let Setting { value, origin, .. } = setting.clone();
        self.values.insert(path, DeclaredValue { text: value, origin, property: Some(property) });
    }

    /// Replaces what is at the path `table` with these properties.
    pub fn add_properties(&mut self, table: &str, settings: &Settings, owner: &PropertyOwner) {
        if !table.is_empty() {
            self.remove(table);
        }
        for (key, setting) in settings {
            self.add_property(path::child(table, key), setting, Property { owner: owner.clone(), key: key.clone() });
        }
    }

    /// Removes the values at and below a path.
    pub fn remove(&mut self, subtree: &str) {
        self.values.retain(|own, _| !path::is_within(own, subtree));
    }

    /// Returns whether there is a value at or below a path. The empty path is the declaration itself.
    pub fn has(&self, subtree: &str) -> bool {
        let below = format!("{subtree}/");
        let first_below = self.values.range(below.clone()..).next();
        subtree.is_empty()
            || self.values.contains_key(subtree)
            || first_below.is_some_and(|(own, _)| own.starts_with(&below))
    }

    /// Returns the last part of the path of its file.
    pub fn file_name(&self) -> &str {
        // Git names a file of a revision `main:users.yaml`.
        self.origin.file.rsplit(['/', ':']).next().unwrap_or_default()
    }
}

/// Shows the kind and the name, as in `Kafka/prod`, or the name of the file.
impl fmt::Display for Declaration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) if name != self.file_name() => write!(f, "{}/{name}", self.kind),
            _ => f.write_str(self.file_name()),
        }
    }
}

/// The keys from the root of a declaration to a value, joined with `/`. As in a JSON Pointer, a `/` in a key is `~1`.
pub(crate) mod path {
    /// Returns the path of a key below `parent`, which is empty for the root.
    pub fn child(parent: &str, key: &str) -> String {
        let key = key.replace('/', "~1");
        if parent.is_empty() { key } else { format!("{parent}/{key}") }
    }

    /// Returns whether a path is `subtree`, or below it.
    pub fn is_within(path: &str, subtree: &str) -> bool {
        path.strip_prefix(subtree).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Returns the empty path, the paths above this one from the shortest on, and this one.
    pub fn prefixes(path: &str) -> impl Iterator<Item = &str> {
        let ends = path.match_indices('/').map(|(end, _)| end);
        [0].into_iter().chain(ends).chain([path.len()]).map(|end| &path[..end])
    }

    /// Returns a path as users write it: `spec.kafka.version`.
    pub fn shown(path: &str) -> String {
        path.replace('/', ".").replace("~1", "/")
    }
}
