//! Pure. Accounts for each path in which two deployments differ.
//!
//! The rules and the runs look only at what the readers understand. So it is not enough that none of them objects: each
//! value that a change adds, edits or removes must be one that they judge, or be of a class that is harmless. Any other
//! is an open question.

mod acls;
mod classes;
mod conflicts;
#[cfg(test)]
mod tests;

use super::{acceptance, pairing::common_ending};
use crate::{
    model::{Declaration, DeclaredValue, Deployment, Origin, Property, PropertyOwner, Settings, kind, path},
    plan::Layout,
    readers::{UNREAD_FILE, is_assignment, remove_secrets, shortened, without_secrets},
};
use collections::{SortedMap, SortedSet};
use scenario::open_question::{OpenQuestion, Waiver};
use serde::Serialize;
use std::{borrow::Cow, cmp::Reverse};

/// What accounts for a changed path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "treatment", content = "class")]
pub(super) enum Treatment {
    /// A rule or a run.
    Judged,
    /// The class of harmless changes that has this name.
    Harmless(&'static str),
    /// Nothing.
    Unjudged,
}

/// A value that a change adds, edits or removes. It is serialized without the values, which may be secrets.
#[derive(Clone, Debug, Serialize)]
pub(super) struct ChangedPath {
    /// The resource, the service or the file.
    of: String,
    /// The keys that lead to the value. It is empty for the lines of a file that is no tree.
    #[serde(serialize_with = "serialize_path")]
    path: String,
    /// The place that states the new value, or else the one that stated the old value.
    origin: Origin,
    /// What accounts for it.
    #[serde(flatten)]
    pub treatment: Treatment,
    /// The highest path that is added or removed with it.
    #[serde(skip)]
    root: String,
    #[serde(skip)]
    before: Option<String>,
    #[serde(skip)]
    after: Option<String>,
    #[serde(skip)]
    property: Option<Property>,
    /// The old and the new value without what may be a secret.
    #[serde(skip)]
    public: [Option<String>; 2],
}

fn serialize_path<S: serde::Serializer>(own: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&path::shown(own))
}

impl ChangedPath {
    /// Returns all that differs between two deployments, the new one of which has the layout `after`.
    pub fn between(old: &Deployment, new: &Deployment, after: &Layout) -> Vec<Self> {
        let has_files = !old.declarations.is_empty() && !new.declarations.is_empty();
        let [old, new] = [old, new].map(|deployment| {
            if has_files {
                Cow::Borrowed(&deployment.declarations)
            } else {
                Cow::Owned(declarations_of_model(deployment))
            }
        });

        let mut changes = Vec::new();
        let pairs = DeclarationPair::between(&old, &new);
        for pair in &pairs {
            changes.extend(pair.changes(after));
        }
        // That a kustomization lists a new resource, or no longer a deleted one, is part of that resource's change.
        let one_sided = pairs.iter().filter(|pair| pair.old.is_none() || pair.new.is_none());
        let listings = SortedSet::from_iter(one_sided.map(|pair| path::child("resources", &pair.latest().to_string())));
        changes.retain(|change| !listings.contains(&change.path));

        changes.extend(acls::changes(&old, &new, after));
        changes
    }

    /// Returns the key of Kafka's that it sets, if any.
    pub fn key(&self) -> Option<&str> {
        self.property.as_ref().map(|property| property.key.as_str())
    }

    /// Returns whether an open question asks about this very value.
    pub fn is_subject_of(&self, question: &OpenQuestion) -> bool {
        let is_in_file = question.file.as_ref() == Some(&self.origin.file);
        is_in_file && (question.id == UNREAD_FILE || self.key() == Some(&question.id))
    }

    /// Returns whether the user has accepted this value of a property that the runs do not model.
    pub fn is_accepted_by(&self, waiver: &Waiver) -> bool {
        self.key() == Some(&waiver.id) && self.after.as_ref() == Some(&waiver.value)
    }

    /// Returns whether its old or its new value has a word that may be a secret.
    fn has_secret(&self) -> bool {
        let sides = [&self.before, &self.after].into_iter().zip(&self.public);
        let mut texts = sides.filter_map(|(text, public)| text.as_ref().zip(public.as_ref()));
        texts.any(|(text, public)| !text.split_whitespace().eq(public.split_whitespace()))
    }

    /// Names what is added, edited or removed with it, as in `Kafka/prod:spec.kafka.metricsConfig`.
    pub fn subtree(&self) -> String {
        name_of(&self.of, &self.root)
    }
}

fn name_of(declaration: &str, own: &str) -> String {
    if own.is_empty() { declaration.to_owned() } else { format!("{declaration}:{}", path::shown(own)) }
}

/// Returns an open question for each subtree that nothing accounts for. The same change in several places, as on each
/// broker, is one question.
pub(super) fn questions(changes: &[&ChangedPath]) -> Vec<OpenQuestion> {
    let mut subtrees: SortedMap<(&Origin, &str, &str), Vec<&ChangedPath>> = SortedMap::new();
    let mut first_places: SortedMap<(&str, &str, &str), &Origin> = SortedMap::new();
    for change in changes.iter().filter(|change| change.treatment == Treatment::Unjudged) {
        let place = first_places.entry((&change.origin.file, &change.of, &change.root)).or_insert(&change.origin);
        subtrees.entry((place, &change.of, &change.root)).or_default().push(change);
    }

    let mut groups: Vec<Vec<Vec<&ChangedPath>>> = Vec::new();
    let mut indexes = SortedMap::new();
    for leaves in subtrees.into_values() {
        let index = *indexes.entry(values_of(&leaves)).or_insert(groups.len());
        groups.resize_with(groups.len().max(index + 1), Vec::new);
        groups[index].push(leaves);
    }
    groups.iter().map(|alike| question(alike)).collect()
}

/// Returns the path of each leaf with its old and its new value.
fn values_of<'a>(leaves: &[&'a ChangedPath]) -> Vec<(&'a str, Option<&'a str>, Option<&'a str>)> {
    leaves.iter().map(|leaf| (leaf.path.as_str(), leaf.before.as_deref(), leaf.after.as_deref())).collect()
}

/// Returns the question about subtrees that have the same paths and values.
fn question(alike: &[Vec<&ChangedPath>]) -> OpenQuestion {
    let leaves = &alike[0];
    let first = leaves[0];
    let has_all = |prefix: &&str| prefix.is_empty() || leaves.iter().all(|leaf| path::is_within(&leaf.path, prefix));
    let common = path::prefixes(&first.path).filter(has_all).last().unwrap_or_default();
    let owners = Vec::from_iter(SortedSet::from_iter(alike.iter().map(|leaves| leaves[0].of.clone())));

    let verb = match (&first.before, &first.after) {
        (None, _) => "adds",
        (_, None) => "removes",
        _ => "edits",
    };
    let subject = if common.is_empty() { String::new() } else { format!("{} of ", path::shown(common)) };
    let cause = format!("this change {verb} {subject}{}, which no rule or run judges", shortened(&owners));
    let id = name_of(&first.of, common).replace('=', "-");
    let question = OpenQuestion::new(id, cause, "review it yourself").at(&first.origin.file, first.origin.line);

    // Whoever has the hash of a secret can guess at it, so secrets get only a fingerprint.
    let values = Vec::from_iter(leaves.iter().map(|leaf| (&leaf.path, &leaf.public[0], &leaf.public[1])));
    let mut value = acceptance::hash(&(owners, values));
    if leaves.iter().any(|leaf| leaf.has_secret()) {
        value += &secrets::fingerprint(&serde_json::json!(values_of(leaves)).to_string());
    }
    question.with_value(value)
}

/// Returns the properties of a running cluster or of a saved one, which have no files. The rules judge all else.
fn declarations_of_model(deployment: &Deployment) -> Vec<Declaration> {
    let mut deployment = deployment.clone();
    remove_secrets(&mut deployment);
    let table = |kind: &str, name: Option<&str>, origin: &Origin, config: &Settings, owner: PropertyOwner| {
        let mut declaration = Declaration::new(kind, name, origin.clone());
        declaration.add_properties("", config, &owner);
        declaration
    };

    let mut declarations = Vec::from_iter(deployment.topics.iter().map(Declaration::of_topic));
    declarations.push(table(
        kind::SERVER,
        Some("cluster"),
        &Origin::default(),
        &deployment.config,
        PropertyOwner::Server,
    ));
    for node in &deployment.nodes {
        declarations.push(table(
            kind::SERVER,
            Some(&node.id.to_string()),
            &node.origin,
            &node.config,
            PropertyOwner::Server,
        ));
    }
    for client in &deployment.clients {
        let owner = PropertyOwner::Client(client.library.clone());
        let name = format!("{:?} {}", client.role, client.name).to_lowercase().replace(' ', "-");
        declarations.push(table(kind::CLIENT, Some(&name), &client.origin, &client.config, owner));
    }
    declarations
}

/// A declaration before and after a change. At least one side has it.
#[derive(Clone, Copy)]
struct DeclarationPair<'a> {
    old: Option<&'a Declaration>,
    new: Option<&'a Declaration>,
}

impl<'a> DeclarationPair<'a> {
    /// Pairs the declarations of one kind and name. Among several, those whose paths end most alike belong together.
    fn between(old: &'a [Declaration], new: &'a [Declaration]) -> Vec<Self> {
        let mut namesakes: SortedMap<(&str, Option<&str>), [Vec<&Declaration>; 2]> = SortedMap::new();
        for (side, declarations) in [old, new].into_iter().enumerate() {
            for declaration in declarations {
                namesakes.entry((&declaration.kind, declaration.name.as_deref())).or_default()[side].push(declaration);
            }
        }

        let mut pairs = Vec::new();
        for [before, after] in namesakes.into_values() {
            let indexes = (0..before.len()).flat_map(|old| (0..after.len()).map(move |new| (old, new)));
            let mut candidates = Vec::from_iter(indexes);
            candidates.sort_by_cached_key(|&(old, new)| Reverse(likeness(before[old], after[new])));

            let mut before = Vec::from_iter(before.into_iter().map(Some));
            let mut after = Vec::from_iter(after.into_iter().map(Some));
            for (old, new) in candidates {
                if before[old].is_some() && after[new].is_some() {
                    pairs.push(Self { old: before[old].take(), new: after[new].take() });
                }
            }
            pairs.extend(before.into_iter().flatten().map(|old| Self { old: Some(old), new: None }));
            pairs.extend(after.into_iter().flatten().map(|new| Self { old: None, new: Some(new) }));
        }
        pairs
    }

    fn latest(self) -> &'a Declaration {
        self.new.or(self.old).expect("a side has the declaration")
    }

    /// Returns the old value at a path, and the new one.
    fn values_at(self, own: &str) -> [Option<&'a DeclaredValue>; 2] {
        [self.old, self.new].map(|side| side?.values.get(own))
    }

    /// Returns whether the baseline has nothing at a path, and whether the new side has nothing.
    fn lacks(self, own: &str) -> [bool; 2] {
        [self.old, self.new].map(|side| side.is_none_or(|declaration| !declaration.has(own)))
    }

    fn changes(self, layout: &Layout) -> Vec<ChangedPath> {
        if self.latest().kind == kind::TEXT {
            return Vec::from_iter(self.changed_lines());
        }

        let sides = [self.old, self.new].into_iter().flatten();
        let mut changes = Vec::new();
        for own in SortedSet::from_iter(sides.flat_map(|declaration| declaration.values.keys())) {
            let [before, after] = self.values_at(own);
            let value = after.or(before).expect("a side has the path");
            let is_same = before.map(|value| &value.text) == after.map(|value| &value.text);
            // An empty mapping that gets its first key, or the reverse, differs only in that key.
            let is_parent =
                value.text.is_empty() && (before.is_none() || after.is_none()) && self.lacks(own) == [false; 2];
            if is_same || is_parent {
                continue;
            }

            let key = path::shown(own.rsplit('/').next().unwrap_or(own));
            let is_property = value.property.is_some() || value.origin.file.ends_with(".properties");
            let is_stray_line = !own.contains(['/', '.']) && is_property && !is_assignment(&key, &value.text);
            let is_secret = is_stray_line || self.latest().kind == "Secret";
            let public =
                |value: &DeclaredValue| if is_secret { String::new() } else { without_secrets(&key, &value.text) };
            let shown = if is_stray_line { "(hidden)" } else { own.as_str() };
            let root = path::prefixes(own).find(|prefix| self.lacks(prefix).contains(&true)).unwrap_or(own);
            changes.push(ChangedPath {
                of: self.latest().to_string(),
                path: shown.into(),
                origin: value.origin.clone(),
                treatment: classes::treatment(self, own, layout),
                root: if root == own { shown } else { root }.into(),
                before: before.map(|value| value.text.clone()),
                after: after.map(|value| value.text.clone()),
                property: value.property.clone(),
                public: [before.map(public), after.map(public)],
            });
        }
        changes
    }

    /// Returns one change for all lines from the first that differs to the last.
    fn changed_lines(self) -> Option<ChangedPath> {
        let [old, new] =
            [self.old, self.new].map(|side| Vec::from_iter(side.into_iter().flat_map(|text| text.values.values())));
        let is_same = |(one, other): &(&&DeclaredValue, &&DeclaredValue)| one.text == other.text;
        let start = old.iter().zip(&new).take_while(is_same).count();
        let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(is_same).count();
        let [removed, added] = [&old, &new].map(|lines| &lines[start..lines.len() - end]);

        let text = |lines: &[&DeclaredValue]| String::from_iter(lines.iter().flat_map(|line| [&line.text, "\n"]));
        Some(ChangedPath {
            of: self.latest().to_string(),
            path: String::new(),
            origin: added.first().or(removed.first())?.origin.clone(),
            treatment: Treatment::Unjudged,
            root: String::new(),
            before: self.old.map(|_| text(removed)),
            after: self.new.map(|_| text(added)),
            property: None,
            public: [removed, added].map(|lines| Some(without_secrets("", &text(lines)))),
        })
    }
}

fn likeness(old: &Declaration, new: &Declaration) -> (usize, usize) {
    let is_kept =
        |(own, value): &(&String, &DeclaredValue)| new.values.get(*own).is_some_and(|kept| kept.text == value.text);
    (common_ending(&old.origin.file, &new.origin.file), old.values.iter().filter(is_kept).count())
}
