//! `gregor topic restore`: creates a topic that continues one which is left only in the object store.
//!
//! The command only reads the store. It creates the topic with the source's folder, and with a leader epoch above those of
//! its manifests. Each leader then claims its manifest and starts at its end.

use super::pair;
use crate::{
    output::{self, CliError, OutputFormat, counted},
    session::{Dependency, Session},
};
use client::admin::NewTopic;
use collections::SortedMap;
use metadata::config::{
    retention::Retention,
    tiering::{RestoreSource, TopicFolder},
    topic_keys,
};
use protocol::ids::{LeaderEpoch, WallMillis};
use runtime::objects::{ObjectError, ObjectStore};
use runtime::time;
use serde_json::json;
use std::time::Duration;
use storage::remote::{MANIFEST_NAME, Manifest, OWNER_NAME, OwnerRecord};

/// For the elections that never reached a manifest, but whose leader epochs clients may have seen.
const LEADER_EPOCH_MARGIN: i32 = 1_000;
const RETRY_PAUSES_MS: [u64; 4] = [100, 300, 900, 2_700];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the leaders may take to claim their manifests.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);
const CLAIM_PAUSE: Duration = Duration::from_millis(200);

/// Create a topic from what a lost cluster has left in tiered storage
#[derive(clap::Args)]
pub(super) struct RestoreArgs {
    /// Topic name (default: list the topics in the object store, and change nothing)
    pub(super) name: Option<String>,
    /// The object store, as in the brokers' remote.log.storage.url
    #[arg(long, value_name = "URL")]
    store: String,
    /// The folder to restore, from that list; the topic may then get another name
    #[arg(long, requires = "name")]
    folder: Option<String>,
    /// Replication factor; -1 uses the controller's default.replication.factor
    #[arg(long, short, alias = "replication-factor", value_name = "COUNT")]
    #[arg(default_value_t = -1, allow_negative_numbers = true)]
    replicas: i16,
    /// Override a topic config, such as a retention.ms that the records have exceeded by now; can be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = pair)]
    configs: Vec<(String, String)>,
    /// Restore although a cluster has used the topic in the last ten minutes; if that one still runs, it loses the records
    #[arg(long, requires = "name")]
    force: bool,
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
    /// The time from which the retention of the oldest object counts, or `None` if there are no records.
    oldest_object_at: Option<WallMillis>,
    /// The highest `retention.bytes` that would delete an object, or `None` if there are no records.
    deletable_up_to_bytes: Option<u64>,
}

impl RestoreArgs {
    pub(super) async fn run(self, session: &Session, format: OutputFormat) -> Result<(), CliError> {
        let store =
            ObjectStore::open(&self.store).map_err(|error| CliError::usage(format!("invalid --store: {error}")))?;
        let mut topics = Vec::new();
        let mut failure = None;
        for folder in list_folders(&store).await? {
            if self.folder.as_ref().is_none_or(|wanted| *wanted == folder.to_string()) {
                match read_topic(&store, folder).await {
                    Ok(topic) => topics.extend(topic),
                    // One damaged topic must not hide the folders of the others.
                    Err(error) if self.name.is_none() => failure = Some(error),
                    Err(error) => return Err(error),
                }
            }
        }
        let Some(name) = self.name else {
            print_topics(&topics, format)?;
            return failure.map_or(Ok(()), Err);
        };
        topics.retain(|topic| self.folder.is_some() || topic.name == name);
        let stored = choose(&name, &topics)?;

        let existing = Box::pin(session.admin.list_topics()).await?;
        if existing.iter().any(|topic| topic.name == name) {
            return Err(CliError::new(format!("cannot restore {name}: the cluster already has a topic of this name")));
        }
        let now = WallMillis(time::wall_now());
        check_retention(stored, &self.configs, now)?;
        if !self.force {
            check_unused(&store, stored, now).await?;
        }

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
                "topic {name} exists, but its leaders have not taken the records over: see `gregor doctor`; if their \
                 remote.log.storage.url differs from --store, restart them with that, and run `gregor cluster \
                 take-store`"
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

/// Fails if the topic's retention would delete some of what is restored. Repeating the old value consents to that: the
/// lost cluster would have deleted those records too.
fn check_retention(topic: &StoredTopic, overrides: &[(String, String)], now: WallMillis) -> Result<(), CliError> {
    let value_in = |configs: &'_ [(String, String)], key: &str| configs.iter().rposition(|(name, _)| name == key);
    let given = |key: &str| value_in(overrides, key).map(|at| overrides[at].1.as_str());
    let stored = |key: &str| value_in(&topic.configs, key).map(|at| topic.configs[at].1.as_str());
    let retention = Retention::of(|key| given(key).or_else(|| stored(key)));

    let is_too_old = retention.cutoff(now).zip(topic.oldest_object_at).is_some_and(|(cutoff, oldest)| oldest < cutoff);
    let is_too_large = retention.bytes.is_some_and(|limit| topic.deletable_up_to_bytes >= Some(limit as u64));
    for ((key, limit), would_delete) in retention.configs().into_iter().zip([is_too_old, is_too_large]) {
        let has_consent = given(key).is_some() && given(key) == stored(key);
        if would_delete && !has_consent {
            let consent = stored(key).map(|old| format!(", or --config {key}={old} for the old limit"));
            return Err(CliError::new(format!(
                "cannot restore {}: {key}={limit} would delete records at once: add --config {key}=-1 to keep them{}",
                topic.name,
                consent.unwrap_or_default()
            )));
        }
    }
    Ok(())
}

/// Fails if a running cluster has the topic. That need not be the one in whose folder it is.
async fn check_unused(store: &ObjectStore, topic: &StoredTopic, now: WallMillis) -> Result<(), CliError> {
    for cluster in subfolders(store, "").await? {
        let key = format!("{cluster}/{OWNER_NAME}");
        let Some((bytes, _)) = request(|| store.get(&key)).await? else { continue };
        let owner = OwnerRecord::decode(&bytes).map_err(|error| CliError::new(format!("cannot use {key}: {error}")))?;
        if owner.uses(&topic.folder.to_string(), now) {
            return Err(CliError::new(format!(
                "cannot restore {}: a cluster has used it in the last ten minutes, and would lose its records: if that \
                 cluster is gone, wait or add --force",
                topic.name
            )));
        }
    }
    Ok(())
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
    let subject = format!("topic {}", topic.name);
    let outcomes = session.admin.create_topics(&[topic], false).await;
    for (name, outcome) in outcomes.map_err(|error| CliError::of_change(subject, error))? {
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

/// Returns `None` if the store has no such object. A read that fails is repeated, as S3 asks for with 500 and 503.
async fn request<T, Request: Future<Output = Result<T, ObjectError>>>(
    send: impl Fn() -> Request,
) -> Result<Option<T>, CliError> {
    let mut pauses = RETRY_PAUSES_MS.into_iter().map(Duration::from_millis);
    loop {
        match time::timeout(REQUEST_TIMEOUT, Box::pin(send())).await {
            Ok(Ok(response)) => return Ok(Some(response)),
            Ok(Err(ObjectError::NotFound)) => return Ok(None),
            Ok(Err(error)) => match pauses.next() {
                Some(pause) => time::sleep(pause).await,
                None => return Err(CliError::new(format!("cannot read the object store: {error}"))),
            },
            Err(_) => return Err(CliError::new("the object store does not respond")),
        }
    }
}

async fn subfolders(store: &ObjectStore, folder: &str) -> Result<Vec<String>, CliError> {
    Ok(request(|| store.list(folder)).await?.unwrap_or_default().folders)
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
    let Some((bytes, _)) = request(|| store.get(&key)).await? else { return Ok(None) };
    Manifest::decode(&bytes)
        .map(Some)
        .map_err(|error| CliError::new(format!("cannot use {key}: {error}; restore other topics with --folder")))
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
        oldest_object_at: None,
        deletable_up_to_bytes: None,
    };

    let mut next = Some(first);
    while let Some(manifest) = next {
        let first_object_at = manifest.objects.first().map(|object| object.largest_timestamp);
        topic.oldest_object_at = topic.oldest_object_at.into_iter().chain(first_object_at).min();
        topic.manifest_count += 1;
        topic.partition_count = topic.partition_count.max(manifest.topic.partition_count);
        topic.leader_epoch_max = topic.leader_epoch_max.max(manifest.leader_epoch);
        let bytes: u64 = manifest.objects.iter().map(|object| object.batch_bytes).sum();
        let without_first = manifest.objects.first().map(|first| bytes - first.batch_bytes);
        topic.bytes += bytes;
        topic.deletable_up_to_bytes = topic.deletable_up_to_bytes.max(without_first);
        next = read_manifest(store, folder, topic.manifest_count).await?;
    }
    topic.has_gap = subfolders(store, &folder.to_string()).await?.len() > topic.manifest_count;
    Ok(Some(topic))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use protocol::ids::{Offset, TermId, TopicId};
    use protocol::internal::MetadataPosition;
    use runtime::{objects::PutCondition, task::block_on_real};
    use std::path::Path;
    use storage::remote::{ManifestTopic, ObjectBuilder, ObjectId, RemoteObject};
    use storage::{ProducerState, log::hole_batch};

    const FOLDER: TopicFolder = TopicFolder { quorum_id: TermId(1), topic_id: TopicId::ZERO, generation: 0 };

    fn retention(value: &str) -> Vec<(String, String)> {
        vec![("retention.ms".to_owned(), value.to_owned())]
    }

    async fn put(store: &ObjectStore, key: &str, contents: impl Into<Bytes>) {
        store.put(key, contents.into(), PutCondition::Always).await.unwrap();
    }

    /// Stores a topic with one object from the time 5.
    async fn stored_topic(root: &Path) -> (ObjectStore, StoredTopic) {
        let id = ObjectId { start_offset: Offset(0), leader_epoch: LeaderEpoch(0), uuid: TopicId::ZERO.0 };
        let mut builder = ObjectBuilder::new(id, 0, 1);
        builder.push(&hole_batch(Offset(0), LeaderEpoch(0))).unwrap();
        let (object, contents) = builder.finish(Vec::new(), &ProducerState::new(Offset(1)), WallMillis(5));
        let manifest = Manifest {
            topic: ManifestTopic { configs: retention("10"), ..ManifestTopic::default() },
            objects: vec![RemoteObject { largest_timestamp: WallMillis(5), ..object }],
            ..Manifest::default()
        };

        let store = ObjectStore::open(&format!("file://{}", root.display())).unwrap();
        put(&store, &format!("{FOLDER}/0/{id}"), contents).await;
        put(&store, &format!("{FOLDER}/0/{MANIFEST_NAME}"), manifest.encode()).await;
        let topic = read_topic(&store, FOLDER).await.unwrap().unwrap();
        (store, topic)
    }

    #[test]
    fn restore_refuses_expired_records_unless_retention_is_given() {
        let root = tempfile::tempdir().unwrap();
        let (_, topic) = block_on_real(stored_topic(root.path()));
        check_retention(&topic, &[], WallMillis(15)).unwrap();
        check_retention(&topic, &retention("10"), WallMillis(16)).unwrap();
        let error = check_retention(&topic, &[], WallMillis(16)).unwrap_err();
        assert!(error.to_string().contains("add --config retention.ms=-1"), "{error}");
    }

    #[test]
    fn restore_refuses_a_new_retention_that_would_delete_records_too() {
        let root = tempfile::tempdir().unwrap();
        let (_, topic) = block_on_real(stored_topic(root.path()));
        check_retention(&topic, &retention("20"), WallMillis(25)).unwrap();
        let error = check_retention(&topic, &retention("20"), WallMillis(26)).unwrap_err();
        assert!(error.to_string().contains("retention.ms=20 would delete"), "{error}");

        let size = |limit: &str| [("retention.bytes".to_owned(), limit.to_owned())];
        check_retention(&topic, &size("1"), WallMillis(6)).unwrap();
        let error = check_retention(&topic, &size("0"), WallMillis(6)).unwrap_err();
        assert!(error.to_string().contains("add --config retention.bytes=-1"), "{error}");
    }

    #[test]
    fn restore_refuses_topic_that_any_running_cluster_uses() {
        let root = tempfile::tempdir().unwrap();
        block_on_real(async {
            let (store, topic) = stored_topic(root.path()).await;
            let owner =
                OwnerRecord::new(String::new(), MetadataPosition::default(), vec![FOLDER.to_string()], WallMillis(0));
            put(&store, "2/owner", owner.encode()).await;

            let error = check_unused(&store, &topic, WallMillis(1)).await.unwrap_err();
            assert!(error.to_string().contains("--force"), "{error}");
            check_unused(&store, &topic, WallMillis(3_600_000)).await.unwrap();
        });
    }

    #[test]
    fn read_is_repeated_after_store_asks_to_slow_down() {
        let responses = std::cell::RefCell::new(vec![Ok(7), Err(ObjectError::Failed("503 SlowDown".into()))]);
        let read = request(|| std::future::ready(responses.borrow_mut().pop().unwrap()));
        assert_eq!(runtime::task::block_on_real(read).unwrap(), Some(7));
    }
}
