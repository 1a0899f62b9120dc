//! `gregor topic restore`: creates a topic that continues one which is left only in the object store.
//!
//! The command only reads the store. It creates the topic with the source's folder, and with a leader epoch above those of
//! its manifests. Each leader then claims its manifest as any empty leader does.

use super::pair;
use crate::{
    output::{self, CliError, OutputFormat, counted},
    session::{Dependency, Session},
};
use client::admin::NewTopic;
use collections::SortedMap;
use metadata::config::{
    tiering::{RestoreSource, TopicFolder},
    topic_keys,
};
use protocol::ids::LeaderEpoch;
use runtime::objects::{ObjectError, ObjectStore};
use runtime::time;
use serde_json::json;
use std::time::Duration;
use storage::remote::{MANIFEST_NAME, Manifest};

/// For the elections that never reached a manifest, but whose leader epochs clients may have seen.
const LEADER_EPOCH_MARGIN: i32 = 1_000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the leaders may take to claim their manifests.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);
const CLAIM_PAUSE: Duration = Duration::from_millis(200);

/// Create a topic from what a lost cluster has left in tiered storage; a cluster that still has the topic loses those records
#[derive(clap::Args)]
pub(super) struct RestoreArgs {
    /// Topic name (default: list the topics in the object store, and change nothing)
    name: Option<String>,
    /// The object store, as in the brokers' remote.log.storage.url
    #[arg(long, value_name = "URL")]
    from: String,
    /// The folder to restore, from that list; the topic may then get another name
    #[arg(long, requires = "name")]
    folder: Option<String>,
    /// Replication factor; -1 uses the broker's default.replication.factor
    #[arg(long, short, alias = "replication-factor", default_value_t = -1, allow_negative_numbers = true)]
    replicas: i16,
    /// Override a topic config, such as a retention.ms that the records have exceeded by now; can be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = pair)]
    configs: Vec<(String, String)>,
}

/// A topic as its manifests describe it.
struct StoredTopic {
    folder: TopicFolder,
    name: String,
    configs: Vec<(String, String)>,
    partition_count: usize,
    /// The number of partitions, from the first on, that have a manifest.
    manifest_count: usize,
    /// Whether a later partition has objects or a manifest too.
    has_gap: bool,
    leader_epoch_max: LeaderEpoch,
    bytes: u64,
}

impl RestoreArgs {
    pub(super) async fn run(self, session: &Session, format: OutputFormat) -> Result<(), CliError> {
        let store =
            ObjectStore::open(&self.from).map_err(|error| CliError::usage(format!("invalid --from: {error}")))?;
        let mut topics = Vec::new();
        for folder in list_folders(&store).await? {
            if self.folder.as_ref().is_none_or(|wanted| *wanted == folder.to_string()) {
                topics.extend(read_topic(&store, folder).await?);
            }
        }
        let Some(name) = self.name else { return print_topics(&topics, format) };
        topics.retain(|topic| self.folder.is_some() || topic.name == name);
        let stored = choose(&name, &topics)?;

        let first_epoch = LeaderEpoch(stored.leader_epoch_max.0.saturating_add(LEADER_EPOCH_MARGIN));
        let source = RestoreSource { folder: stored.folder, partition_count: stored.manifest_count, first_epoch };
        let mut configs: SortedMap<String, String> = stored.configs.iter().cloned().collect();
        for (key, value) in self.configs {
            configs.insert(key, value);
        }
        configs.insert(topic_keys::GREGOR_REMOTE_STORAGE_SOURCE.name().to_owned(), source.to_string());
        let topic = NewTopic { configs, ..NewTopic::new(&name, stored.partition_count as i32, self.replicas) };
        session.watch(Dependency::Controller, Box::pin(create(session, topic))).await?;

        time::timeout(CLAIM_TIMEOUT, wait_for_claims(&store, source)).await.map_err(|_| {
            CliError::new(format!(
                "topic {name} exists, but its leaders have not taken the records over: see `gregor doctor`"
            ))
        })??;
        let text = format!("restored topic {name} with {}", counted(stored.partition_count, "partition"));
        let object =
            json!({ "topic": name, "partitions": stored.partition_count, "folder": stored.folder.to_string() });
        output::print_changes(format, [Ok((text, object))])
    }
}

fn choose<'a>(name: &str, candidates: &'a [StoredTopic]) -> Result<&'a StoredTopic, CliError> {
    let reason = match candidates {
        [only] if !only.has_gap => return Ok(only),
        [only] => {
            format!("{}/{} has no manifest: recover it from a backup of the store", only.folder, only.manifest_count)
        }
        [] => "the object store has no such topic or folder: omit the name to list them".to_owned(),
        _ => "several topics have had this name: omit it to list them, and choose one with --folder".to_owned(),
    };
    Err(CliError::new(format!("cannot restore {name}: {reason}")))
}

fn print_topics(topics: &[StoredTopic], format: OutputFormat) -> Result<(), CliError> {
    let row = |topic: &StoredTopic| {
        vec![
            json!(topic.name),
            json!(topic.partition_count),
            output::bytes(format, Some(topic.bytes)),
            json!(topic.folder.to_string()),
        ]
    };
    let rows: Vec<_> = topics.iter().map(row).collect();
    output::print_rows(format, &["TOPIC", "PARTITIONS", "SIZE", "FOLDER"], &rows)
}

async fn create(session: &Session, topic: NewTopic) -> Result<(), CliError> {
    for (name, outcome) in session.admin.create_topics(&[topic], false).await? {
        if let Err(error) = outcome {
            return Err(session.topic_error(&name, &error).await);
        }
    }
    Ok(())
}

async fn wait_for_claims(store: &ObjectStore, source: RestoreSource) -> Result<(), CliError> {
    for index in 0..source.partition_count {
        while read_manifest(store, source.folder, index)
            .await?
            .is_none_or(|manifest| manifest.leader_epoch < source.first_epoch)
        {
            time::sleep(CLAIM_PAUSE).await;
        }
    }
    Ok(())
}

/// Returns `None` if the store has no such object.
async fn request<T>(request: impl Future<Output = Result<T, ObjectError>>) -> Result<Option<T>, CliError> {
    match time::timeout(REQUEST_TIMEOUT, Box::pin(request)).await {
        Ok(Ok(response)) => Ok(Some(response)),
        Ok(Err(ObjectError::NotFound)) => Ok(None),
        Ok(Err(error)) => Err(CliError::new(format!("cannot read the object store: {error}"))),
        Err(_) => Err(CliError::new("the object store does not respond")),
    }
}

async fn subfolders(store: &ObjectStore, folder: &str) -> Result<Vec<String>, CliError> {
    Ok(request(store.list(folder)).await?.unwrap_or_default().folders)
}

async fn list_folders(store: &ObjectStore) -> Result<Vec<TopicFolder>, CliError> {
    let mut folders = Vec::new();
    for cluster in subfolders(store, "").await? {
        let names = subfolders(store, &cluster).await?;
        folders.extend(names.iter().filter_map(|name| TopicFolder::parse(&format!("{cluster}/{name}"))));
    }
    Ok(folders)
}

async fn read_manifest(store: &ObjectStore, folder: TopicFolder, index: usize) -> Result<Option<Manifest>, CliError> {
    let key = format!("{folder}/{index}/{MANIFEST_NAME}");
    let Some((bytes, _)) = request(store.get(&key)).await? else { return Ok(None) };
    Manifest::decode(&bytes).map(Some).map_err(|error| CliError::new(format!("cannot use {key}: {error}")))
}

/// Returns `None` if the first partition has no manifest, as while the topic is being deleted.
async fn read_topic(store: &ObjectStore, folder: TopicFolder) -> Result<Option<StoredTopic>, CliError> {
    let Some(first) = read_manifest(store, folder, 0).await? else { return Ok(None) };
    let mut topic = StoredTopic {
        folder,
        name: first.topic.name.clone(),
        configs: first.topic.configs.clone(),
        partition_count: 0,
        manifest_count: 0,
        has_gap: false,
        leader_epoch_max: LeaderEpoch(0),
        bytes: 0,
    };

    let mut next = Some(first);
    while let Some(manifest) = next {
        topic.manifest_count += 1;
        topic.partition_count = topic.partition_count.max(manifest.topic.partition_count);
        topic.leader_epoch_max = topic.leader_epoch_max.max(manifest.leader_epoch);
        topic.bytes += manifest.objects.iter().map(|object| object.batch_bytes).sum::<u64>();
        next = read_manifest(store, folder, topic.manifest_count).await?;
    }
    topic.has_gap = subfolders(store, &folder.to_string()).await?.len() > topic.manifest_count;
    Ok(Some(topic))
}
