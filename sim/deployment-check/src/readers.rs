//! Pure. Hands each file to its reader, and merges what they find into one deployment.
//!
//! [`read`] recognizes each file by its contents. It reads properties files, Strimzi's resources, Compose files, Spring
//! Boot's configuration and Terraform's JSON.
//!
//! A reader works out which properties Kafka would get. It does not judge them: a scenario does that. What a reader
//! fills in becomes one of [`Deployment::assumptions`], and what it cannot know becomes a [`Gap`]. All that the files
//! state about Kafka also becomes a [`Declaration`], for a comparison.

mod compose;
mod detection;
mod fingerprints;
mod keys;
mod kubernetes;
mod nodes;
mod properties;
mod refusal;
mod saved;
mod spring;
mod storage;
mod strimzi;
mod terraform;
#[cfg(test)]
mod tests;
mod tree;
mod unread;
mod variables;

pub use detection::may_describe_deployment;
pub(crate) use fingerprints::{with_fingerprint, without_fingerprint};
pub(crate) use keys::{HIDDEN, is_assignment, remove_secrets, without_secrets};
pub(crate) use nodes::{ID_KEYS, ZOOKEEPER, version_numbers};
pub(crate) use refusal::UNREAD_FILE;
pub(crate) use strimzi::quantity;
#[cfg(test)]
pub(crate) use tree::variants::variants;
pub(crate) use unread::has_topics_or_clients;
pub(crate) use variables::unresolved;

use crate::model::{Client, Declaration, Deployment, Gap, Origin, Platform, Settings, Topic};
use collections::{SortedMap, SortedSet};
use detection::Sources;
use protocol::wording::counted;
use refusal::Refusal;
use scenario::ScenarioError;
use std::{
    cell::RefCell,
    path::{Component, Path, PathBuf},
};
use terraform::Side;

/// The start of the error for files among whose clusters the user must choose.
pub(crate) const SEVERAL_CLUSTERS: &str = "the files have several clusters";

/// A file and its text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InputFile {
    /// The path, for origins and for the files that it refers to.
    pub path: String,
    /// The contents.
    pub text: String,
    /// What the user has said about it.
    pub role: FileRole,
    /// The mark that preceded the text.
    pub mark: Option<EncodingMark>,
}

/// The encoding that the first bytes of a file declare. Java's reader of properties knows neither mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EncodingMark {
    Utf8,
    Utf16,
}

/// How a file became an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileRole {
    /// The user has named it, so it is an error if no reader takes it.
    Named,
    /// It is in a directory that the user has named, and may be about something else.
    Found,
    /// The user has named it as the configuration of the cluster.
    Server,
    /// The user has named it as the configuration of a producer.
    Producer,
    /// The user has named it as the configuration of a consumer.
    Consumer,
}

/// What the user adds to the files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadOptions {
    /// The name of the cluster to read, or its file, if the files have several.
    pub cluster: Option<String>,
    /// The active profiles of Spring and of Compose. Without any, each of Spring's profiles is read in turn.
    pub profiles: Vec<String>,
    /// The library of the clients that properties files configure.
    pub library: Option<String>,
    /// The values of variables. They override a `.env` file.
    pub variables: SortedMap<String, String>,
}

/// What a set of files describes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    /// The deployment. With a Terraform plan, it is the one after the plan is applied.
    pub deployment: Deployment,
    /// The deployment before a Terraform plan, unless the plan creates it.
    pub before: Option<Deployment>,
    /// A line for each file or resource that mentions Kafka, and is no part of the deployment, and for each unused
    /// variable.
    pub skipped: Vec<String>,
    /// An active profile that no file mentions. In a baseline that is no mistake, because the change may add it.
    pub unknown_profile: Option<String>,
}

/// What every reader may consult.
struct Context<'a> {
    pub options: &'a ReadOptions,
    open: &'a dyn Fn(&str) -> Option<InputFile>,
    /// The user's variables that no reader has asked for so far.
    unused_variables: RefCell<SortedSet<String>>,
    /// The files to which others have referred, by their paths.
    opened: RefCell<SortedMap<String, InputFile>>,
}

impl<'a> Context<'a> {
    fn new(options: &'a ReadOptions, open: &'a dyn Fn(&str) -> Option<InputFile>) -> Self {
        let unused_variables = RefCell::new(options.variables.keys().cloned().collect());
        Self { options, open, unused_variables, opened: RefCell::default() }
    }

    pub fn variable(&self, name: &str) -> Option<String> {
        self.unused_variables.borrow_mut().remove(name);
        self.options.variables.get(name).cloned()
    }

    /// Returns the file to which the file `from` refers by a relative path, if it can be read.
    pub fn open(&self, from: &str, reference: &str) -> Option<InputFile> {
        let file = self.peek(from, reference)?;
        self.opened.borrow_mut().insert(file.path.clone(), file.clone());
        Some(file)
    }

    /// Like [`Self::open`], for a file that is only compared, and so does not count as read.
    pub fn peek(&self, from: &str, reference: &str) -> Option<InputFile> {
        let joined = directory(from).join(reference.trim_start_matches("./"));
        let path = PathBuf::from_iter(joined.components()).display().to_string();
        let file = (self.open)(&path)?;
        Some(InputFile { path, role: FileRole::Found, ..file })
    }

    /// Returns whether another file has referred to this one. A path would not identify it, because of `..` and links.
    fn has_opened(&self, file: &InputFile) -> bool {
        self.opened.borrow().values().any(|opened| opened.text == file.text)
    }
}

fn directory(path: &str) -> &Path {
    Path::new(path).parent().unwrap_or(Path::new(""))
}

/// Returns a path without `.` and `..`, so that two references to a file are equal. It follows no link.
fn normalized(path: impl AsRef<Path>) -> String {
    let mut result = PathBuf::new();
    for component in path.as_ref().components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if result.file_name().is_some() => drop(result.pop()),
            _ => result.push(component),
        }
    }
    result.display().to_string()
}

fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// What the readers have found so far.
#[derive(Clone, Default)]
struct Findings {
    pub clusters: Vec<FoundCluster>,
    pub topics: Vec<FoundTopic>,
    pub clients: Vec<Client>,
    pub assumptions: Vec<String>,
    pub gaps: Vec<Gap>,
    /// Those that belong neither to one of the clusters nor to one of the topics.
    pub declarations: Vec<Declaration>,
    /// The profiles that the files mention.
    pub profiles: SortedSet<String>,
    /// Why files of a directory were not read.
    refusals: Vec<Refusal>,
}

#[derive(Clone)]
struct FoundCluster {
    pub name: String,
    pub origin: Origin,
    /// An error counts only if this is the cluster to check.
    pub deployment: Result<Deployment, ScenarioError>,
}

#[derive(Clone)]
struct FoundTopic {
    /// The Strimzi cluster that its label names.
    pub cluster: Option<String>,
    pub topic: Topic,
    pub declaration: Declaration,
}

impl Findings {
    /// Records that a file is not read.
    ///
    /// # Errors
    /// The user has named the file.
    pub fn refuse(&mut self, file: &InputFile, refusal: Refusal) -> Result<(), ScenarioError> {
        if file.role != FileRole::Found {
            return Err(refusal.error());
        }
        if refusal.matters || detection::mentions_kafka(file) {
            self.refusals.push(refusal);
        }
        Ok(())
    }

    fn is_empty(&self) -> bool {
        self.clusters.is_empty() && self.topics.is_empty() && self.clients.is_empty()
    }
}

/// Reads files of any supported formats as one deployment. `open` returns a file that they refer to, such
/// as Compose's `.env`.
///
/// # Errors
/// A named file has another format or is invalid, no file describes anything, the files contradict each other, or
/// the chosen cluster is not in them.
pub(crate) fn read(
    files: &[InputFile],
    options: &ReadOptions,
    open: &dyn Fn(&str) -> Option<InputFile>,
) -> Result<Reading, ScenarioError> {
    let context = Context::new(options, open);
    let FoundSides { after: findings, before: earlier } = find(files, &context)?;

    if findings.is_empty() && !files.is_empty() {
        let closest = findings.refusals.iter().find(|refusal| refusal.matters);
        let nothing = format!("no file describes a Kafka cluster, topic or client: {}", refusal::GIVE_SUPPORTED);
        return Err(closest.map_or(Origin::default().error(nothing), Refusal::error));
    }
    let unknown_profile = options.profiles.iter().find(|profile| !findings.profiles.contains(*profile)).cloned();

    let has_cluster = |findings: &Findings| findings.clusters.iter().any(|cluster| cluster.is_selected(options));
    let earlier = earlier.filter(|earlier| has_cluster(earlier) || !has_cluster(&findings));
    let mut reading = merge(findings, files, &context)?;
    reading.unknown_profile = unknown_profile;
    if let Some(earlier) = earlier {
        reading.before = Some(merge(earlier, files, &context)?.deployment);
    }
    for name in context.unused_variables.into_inner() {
        reading.skipped.push(format!("skipped --var {name}: no setting of Kafka in the files uses it"));
    }
    Ok(reading)
}

/// A cluster that some files describe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterPlace {
    /// Its name, or that of its first service or file.
    pub name: String,
    /// The file that declares it.
    pub file: String,
    /// Whether that is a node pool of Strimzi, whose `Kafka` is not among the files.
    pub is_only_pool: bool,
}

/// Returns the clusters among which `--cluster` chooses.
///
/// # Errors
/// A file is invalid.
pub(crate) fn clusters(
    files: &[InputFile],
    open: &dyn Fn(&str) -> Option<InputFile>,
) -> Result<Vec<ClusterPlace>, ScenarioError> {
    let found = find(files, &Context::new(&ReadOptions::default(), open))?.after.clusters;
    let place = |FoundCluster { name, origin, deployment }| {
        let is_only_pool = matches!(&deployment, Err(error) if error.message.contains(strimzi::WITHOUT_CLUSTER));
        ClusterPlace { name, file: origin.file, is_only_pool }
    };
    Ok(found.into_iter().map(place).collect())
}

/// What the files have after a Terraform plan, and before it if they have one.
struct FoundSides {
    after: Findings,
    before: Option<Findings>,
}

/// Hands each file to its reader.
fn find(files: &[InputFile], context: &Context<'_>) -> Result<FoundSides, ScenarioError> {
    let mut findings = Findings::default();
    let mut sources = Sources::default();
    let inputs = Vec::from_iter(files.iter().filter(|file| file.role != FileRole::Found || !refusal::is_report(file)));
    let mut refused = Vec::new();
    for &file in &inputs {
        match sources.add(file) {
            Ok(()) => {}
            Err(refusal) if file.role == FileRole::Found => refused.push((file, refusal)),
            Err(refusal) => return Err(refusal.error()),
        }
    }
    for (file, resource) in &sources.beside_strimzi {
        findings.refusals.extend(Some(refusal::of_resource(file, resource)).filter(|refusal| refusal.matters));
        findings.declarations.extend(kubernetes::declarations(resource));
    }

    findings.clusters = sources.saved;
    properties::read(sources.properties, context, &mut findings)?;
    strimzi::read(sources.strimzi, context, &mut findings)?;
    compose::read(&sources.compose, context, &mut findings)?;
    if context.options.cluster.is_none() {
        findings.clusters.retain(|cluster| !cluster.is_mounted(&inputs, context));
    }
    spring::read(sources.spring, context, &mut findings)?;

    // A script that a service of Compose runs has been read.
    refused.retain(|(file, _)| !(refusal::is_script(file) && context.has_opened(file)));
    sources.skipped.extend(refused.iter().map(|(file, _)| *file));
    findings.declarations.extend(unread::declarations(&sources.skipped));
    for (file, refusal) in refused {
        findings.refuse(file, refusal)?;
    }

    let mut earlier = findings.clone();
    let has_earlier = terraform::read(&sources.terraform, Side::Before, &mut earlier)?;
    terraform::read(&sources.terraform, Side::After, &mut findings)?;
    Ok(FoundSides { after: findings, before: has_earlier.then_some(earlier) })
}

impl FoundCluster {
    /// Returns whether these are properties that a service of Compose mounts, even where its image may not read them.
    fn is_mounted(&self, inputs: &[&InputFile], context: &Context<'_>) -> bool {
        self.deployment.as_ref().is_ok_and(|deployment| deployment.platform == Platform::Unknown)
            && inputs.iter().any(|file| file.path == self.origin.file && context.has_opened(file))
    }

    fn is_selected(&self, options: &ReadOptions) -> bool {
        let is_called = |name: &String| *name == self.name || Path::new(&self.origin.file).ends_with(name);
        options.cluster.as_ref().is_none_or(is_called)
    }
}

fn select_cluster(findings: &Findings, options: &ReadOptions) -> Result<Deployment, ScenarioError> {
    let mut selected = Vec::from_iter(findings.clusters.iter().filter(|cluster| cluster.is_selected(options)));
    // The whole path of one file can be the end of another's.
    let has_whole_path = |cluster: &&FoundCluster| options.cluster.as_ref() == Some(&cluster.origin.file);
    if selected.iter().any(has_whole_path) {
        selected.retain(has_whole_path);
    }

    let names = findings.clusters.iter().map(|cluster| format!("{} in {}", cluster.name, cluster.origin.file));
    let names = shortened(&Vec::from_iter(names));
    let has_topics = findings.topics.iter().any(|found| found.cluster == options.cluster);

    let message = match (&selected[..], &options.cluster) {
        ([only], _) => return only.deployment.clone(),
        ([], None) => return Ok(Deployment::default()),
        ([], Some(_)) if has_topics => return Ok(Deployment::default()),
        ([], Some(name)) if names.is_empty() => format!("no file has a cluster '{name}': remove --cluster"),
        ([], Some(name)) => format!("no file has a cluster '{name}': choose among {names}"),
        _ => format!("{SEVERAL_CLUSTERS} ({names}): give --cluster the name or the file of one"),
    };
    Err(Origin::default().error(message))
}

/// Parses a size of the JVM or of Compose, such as `2g` or `2gb`, whose units are powers of 1024.
pub(crate) fn binary_size(text: &str) -> Option<f64> {
    quantity(&format!("{}i", text.trim_end_matches(['b', 'B'])))
}

/// Lists the first few names, and counts the rest.
pub(crate) fn shortened(names: &[String]) -> String {
    const SHOWN: usize = 5;
    match names.split_at_checked(SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

fn merge(findings: Findings, files: &[InputFile], context: &Context<'_>) -> Result<Reading, ScenarioError> {
    let options = context.options;
    let mut deployment = select_cluster(&findings, options)?;
    let is_saved = deployment != Deployment::default() && deployment.declarations.is_empty();
    deployment.clients.extend(findings.clients);
    deployment.assumptions.extend(findings.assumptions);
    deployment.gaps.extend(findings.gaps);

    let label = match deployment.platform {
        Platform::Strimzi => deployment.name.clone(),
        _ => options.cluster.clone(),
    };
    let is_foreign = |cluster: Option<&str>| cluster.zip(label.as_deref()).is_some_and(|(own, label)| own != label);
    let mut foreign_topics = Vec::new();
    for FoundTopic { cluster, topic, declaration } in findings.topics {
        if is_foreign(cluster.as_deref()) {
            foreign_topics.push(topic.name);
        } else {
            add_topic(&mut deployment, topic)?;
            deployment.declarations.push(declaration);
        }
    }

    let own = findings.declarations.into_iter().filter(|declaration| !is_foreign(strimzi::cluster_of(declaration)));
    deployment.declarations.extend(own);
    let kustomizations = files.iter().filter(|file| kubernetes::is_kustomization(file));
    let listings = kustomizations.filter_map(|file| kubernetes::kustomization(file, &deployment.declarations, context));
    let listings = Vec::from_iter(listings);
    deployment.declarations.extend(listings);
    if is_saved {
        deployment.declarations.clear();
    }

    let mut unread = Vec::new();
    for refusal in findings.refusals {
        if refusal.matters {
            deployment.gaps.push(refusal.gap());
        } else {
            unread.push(refusal.origin.file);
        }
    }

    let mut skipped = Vec::new();
    if !foreign_topics.is_empty() {
        skipped.push(format!("skipped the topics whose label names another cluster: {}", shortened(&foreign_topics)));
    }
    if !unread.is_empty() {
        let count = counted(unread.len(), "file");
        skipped.push(format!("skipped {count} of other kinds; name one to see why: {}", shortened(&unread)));
    }

    keys::remove_unresolved(&mut deployment);
    keys::remove_secrets(&mut deployment);
    if let Some((key, setting)) = keys::find_undecoded(&mut deployment) {
        return Err(setting.origin.error(format!("{key} is not UTF-8: save the file as UTF-8")));
    }
    fingerprints::add_to(&mut deployment.gaps, files, context);
    remove_repetitions(&mut deployment);
    Ok(Reading { deployment, before: None, skipped, unknown_profile: None })
}

fn add_topic(deployment: &mut Deployment, topic: Topic) -> Result<(), ScenarioError> {
    let Some(other) = deployment.topics.iter().find(|other| other.name == topic.name) else {
        deployment.topics.push(topic);
        return Ok(());
    };
    let counts = |topic: &Topic| [&topic.partitions, &topic.replicas].map(|count| Some(count.as_ref()?.value));
    if counts(other) == counts(&topic) && values(&other.config) == values(&topic.config) {
        return Ok(());
    }
    let conflict = format!("the topic {} has other settings in {}", topic.name, other.origin);
    Err(topic.origin.error(format!("{conflict}: {}", refusal::GIVE_ONE_ENVIRONMENT)))
}

/// Returns the keys and values without their origins.
fn values(settings: &Settings) -> Vec<(&str, &str)> {
    settings.iter().map(|(key, setting)| (key.as_str(), setting.value.as_str())).collect()
}

/// Nodes and profiles that share their settings give rise to the same sentences.
fn remove_repetitions(deployment: &mut Deployment) {
    let mut sentences = SortedSet::new();
    deployment.assumptions.retain(|sentence| sentences.insert(sentence.clone()));

    for gap in std::mem::take(&mut deployment.gaps) {
        let Some(first) = deployment.gaps.iter_mut().find(|first| first.id == gap.id && first.value == gap.value)
        else {
            deployment.gaps.push(gap);
            continue;
        };
        for hidden in gap.hides {
            if !first.hides.contains(&hidden) {
                first.hides.push(hidden);
            }
        }
    }
}
