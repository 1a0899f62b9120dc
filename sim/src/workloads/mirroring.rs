//! The copier of `gregor mirror`, between two topics of the one cluster, and an impatient operator.
//!
//! The operator restarts the copier, points a producer at the mirror, moves a consumer to it, and tries to promote it too
//! early, now and then by force. When the source's producers have stopped, the promotion must succeed, or fail for a true
//! reason. One operator in three gives the mirror unlimited retention.

use super::{
    ClientSpec,
    inspect::{TIMEOUT, ask},
};
use crate::event::{MIRROR_PREFIX, MOVED_GROUP, MOVED_METADATA, MirrorClaim, MirrorEvent};
use client::{
    Admin, OffsetAndMetadata, PartitionName,
    cluster::{Cluster, ClusterOptions, ConnectionPurpose},
    consumer::group::offset_commit::OffsetMap,
};
use collections::SortedSet;
use metadata::config::topic_keys;
use mirror::{
    Mirror, MirrorError, MirrorOptions, MirrorPurpose, NamePatterns, PartitionProgress, StopReason,
    promote_without_source,
};
use protocol::{
    compression::Compression,
    ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::{
        ProduceRequest,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    record_batch::BatchBuilder,
};
use runtime::{observe, rand, time};
use std::time::Duration;

const SYNC_PAUSE: Duration = Duration::from_millis(500);
/// The timeout of requests and of a promotion without progress, and the age of metadata. Runs are short.
const PATIENCE: Duration = Duration::from_secs(5);

struct Operator {
    cluster: ClusterOptions,
    options: MirrorOptions,
    /// The first partition of the mirror.
    target: PartitionName,
}

pub(super) async fn run(cluster: Cluster, options: ClusterOptions, spec: &ClientSpec) {
    let operator = Operator::new(options, spec);
    runtime::select! {
        () = spec.signals.stopping.requested() => {}
        () = Box::pin(operator.operate(&cluster)) => {}
    }

    let mut last_error = None;
    let cut_over = Box::pin(operator.cut_over(&mut last_error));
    let has_ended = time::timeout(spec.catch_up_timeout, cut_over).await.is_ok();
    if !has_ended {
        let message = last_error.map_or_else(|| "the promotion does not end".to_owned(), |error| error.to_string());
        operator.report(spec.catch_up_timeout, MirrorClaim::Failed(message));
    }
}

fn pattern(text: &str) -> NamePatterns {
    NamePatterns::new(&[text.to_owned()]).expect("the name of a topic is a valid pattern")
}

impl Operator {
    fn new(mut cluster: ClusterOptions, spec: &ClientSpec) -> Self {
        cluster.connection.request_timeout = PATIENCE;
        cluster.metadata_age_max = PATIENCE;
        cluster.allow_auto_topic_creation = false;

        let mut configs = spec.topic.configs();
        let passed_on = [
            topic_keys::MIN_INSYNC_REPLICAS.name(),
            topic_keys::REMOTE_STORAGE_ENABLE.name(),
            topic_keys::LOCAL_RETENTION_MS.name(),
            topic_keys::LOCAL_RETENTION_BYTES.name(),
        ];
        configs.retain(|key, _| passed_on.contains(&key.as_str()));
        if rand::range(0..3) == 0 {
            for key in [topic_keys::RETENTION_MS, topic_keys::RETENTION_BYTES] {
                configs.insert(key.name().to_owned(), "-1".to_owned());
            }
        }

        let options = MirrorOptions {
            groups: pattern(".+"),
            moved_groups: pattern(".+"),
            prefix: MIRROR_PREFIX.to_owned(),
            replicas: spec.topic.replicas,
            configs,
            // Faults make long pauses between the records, and the operator knows when the workload has ended.
            are_producers_stopped: true,
            outlasts_pauses: false,
            patience: PATIENCE,
            ..MirrorOptions::new(MirrorPurpose::ContinuousCopy, pattern(&spec.topic.name))
        };
        let target = PartitionName::new(&format!("{MIRROR_PREFIX}{}", spec.topic.name), PartitionIndex(0));
        Self { cluster, options, target }
    }

    fn start(&self, options: MirrorOptions) -> Mirror {
        Mirror::new(Cluster::new(self.cluster.clone()), Cluster::new(self.cluster.clone()), options, Box::new(|_| {}))
    }

    /// Runs for ever. Any step may fail while there are faults.
    async fn operate(&self, cluster: &Cluster) {
        let mut copier = self.start(self.options.clone());
        loop {
            let _ = copier.sync_topics().await;
            let _ = copier.sync_groups().await;
            match rand::range(0..200) {
                0 => drop(promote_without_source(cluster, &self.options, Box::new(|_| {})).await),
                1..6 => drop(self.promote(self.options.clone()).await),
                6..14 => {
                    drop(copier);
                    time::sleep(Duration::from_millis(rand::range(0..4_000))).await;
                    copier = self.start(self.options.clone());
                }
                14..80 => {
                    self.produce_to_mirror(cluster).await;
                }
                80..100 => {
                    let first = copier.progress().partitions().into_iter().next();
                    Box::pin(move_consumer(cluster, first)).await;
                }
                _ => {}
            }
            time::sleep(SYNC_PAUSE).await;
        }
    }

    async fn produce_to_mirror(&self, cluster: &Cluster) -> Option<()> {
        cluster.track(&self.target.topic);
        cluster.request_refresh();
        let (leader, topic_id) = cluster.leader_and_topic_id(&self.target)?;
        let connection = cluster.connection(leader.broker, ConnectionPurpose::Produce, TIMEOUT).await.ok()?;

        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(WallMillis(time::wall_now()), Some(b"early"), Some(b"v"), &[]);
        let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        let data = PartitionProduceData::default().with_index(self.target.partition.0).with_records(Some(batch));
        let topic = TopicProduceData::default().with_topic_id(topic_id.0).with_partition_data(vec![data]);
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(1_000).with_topic_data(vec![topic]);
        ask(&connection, &request).await.map(drop)
    }

    async fn promote(&self, options: MirrorOptions) -> Result<(), MirrorError> {
        let began_at = time::now();
        let mut promotion = self.start(MirrorOptions { purpose: MirrorPurpose::Promotion, ..options });
        if !promotion.promote().await?.is_empty() {
            self.report(began_at.elapsed(), MirrorClaim::Complete);
        }
        Ok(())
    }

    /// Repeats the promotion until it succeeds, or until the source is to blame.
    async fn cut_over(&self, last_error: &mut Option<MirrorError>) {
        let began_at = time::now();
        let mut options = self.options.clone();
        while let Err(error) = self.promote(options.clone()).await {
            if let Some(claim) = claim_of(&error) {
                return self.report(began_at.elapsed(), claim);
            }
            *last_error = match error {
                // The member of a killed process stays until its session ends.
                MirrorError::ActiveGroup(_) => {
                    options.groups = NamePatterns::default();
                    None
                }
                // The source's retention has changed, or the clocks differ.
                MirrorError::LaterStart(..) | MirrorError::ShorterRetention(..) => {
                    options.accepts_later_start = true;
                    None
                }
                // The source's minimum was raised after the mirror was created.
                MirrorError::LowerMinIsr(..) => {
                    options.configs.insert(topic_keys::MIN_INSYNC_REPLICAS.name().to_owned(), "1".to_owned());
                    None
                }
                MirrorError::NoMirror(_) => self.start(self.options.clone()).sync_topics().await.err(),
                error => Some(error),
            };
            time::sleep(SYNC_PAUSE).await;
        }
    }

    fn report(&self, took: Duration, claim: MirrorClaim) {
        observe::emit(|| MirrorEvent { topic: self.target.topic.to_string(), took, claim });
    }
}

/// Commits the mirror's end as the consumer of [`MOVED_GROUP`] does, and then offset 0 in the source.
async fn move_consumer(cluster: &Cluster, partition: Option<PartitionProgress>) -> Option<()> {
    let PartitionProgress { source, target, status } = partition?;
    let end = status.end().filter(|end| *end > Offset::ZERO)?;
    let admin = Admin::new(cluster.clone(), TIMEOUT);
    // A scenario without groups is not set up for their coordinators.
    let groups = admin.list_groups(&SortedSet::new(), &SortedSet::new()).await.ok()?;
    if groups.is_empty() {
        return None;
    }

    commit(&admin, &format!("{MIRROR_PREFIX}{MOVED_GROUP}"), target, end, MOVED_METADATA).await?;
    commit(&admin, MOVED_GROUP, source, Offset::ZERO, "").await
}

async fn commit(admin: &Admin, group: &str, name: PartitionName, offset: Offset, metadata: &str) -> Option<()> {
    let committed = OffsetAndMetadata { offset, leader_epoch: None, metadata: metadata.to_owned() };
    let offsets = OffsetMap::from([(name.clone(), committed)]);
    let mut results = admin.alter_group_offsets(group, &offsets).await.ok()?;
    results.remove(&name)?.ok()
}

fn claim_of(error: &MirrorError) -> Option<MirrorClaim> {
    let MirrorError::Stopped(name, reason) = error else { return None };
    Some(match reason {
        StopReason::Deleted | StopReason::Recreated => MirrorClaim::SourceDeleted,
        StopReason::Diverged => MirrorClaim::Diverged(name.partition),
        StopReason::Overtaken(_) | StopReason::OvertakenWithoutDeletion(_) => MirrorClaim::Overtaken(name.partition),
        StopReason::MissedTombstones => MirrorClaim::MissedTombstones(name.partition),
        StopReason::ForeignBatch(_) | StopReason::Unreadable(_) | StopReason::Refused(..) => {
            MirrorClaim::Failed(error.to_string())
        }
    })
}
