//! The lag of the groups that this broker coordinates, under the metric names of kafka_exporter.
//!
//! A scrape causes a measurement, so a broker that nobody scrapes does no work. The lag of a partition is unknown if its
//! leader or its share coordinator does not answer in time. It then has no series, and neither has the sum of its topic:
//! a partial sum would look like a group that has caught up.

mod measuring;

use crate::{Broker, report::PARTITION_SERIES_MAX};
use groups::ids::{GroupId, TopicName};
use protocol::ids::{Offset, TopicPartition};
use runtime::{
    sync::AsyncMutex,
    task,
    time::{self, Instant},
};
use socket_server::exposition::MetricWriter;
use std::{fmt, sync::Arc, time::Duration};

/// For how long after its end a measurement serves further scrapes.
const REUSE_PERIOD: Duration = Duration::from_secs(5);

/// The last measurement, and when it ended. The next one holds the lock while it runs.
pub(crate) type GroupLagCache = Arc<AsyncMutex<Option<(Instant, Arc<GroupLag>)>>>;

/// One measurement of the classic, consumer and share groups of a coordinator.
#[derive(Default)]
pub struct GroupLag {
    member_counts: Vec<(GroupId, usize)>,
    topics: Vec<TopicLag>,
    omitted_groups: usize,
}

/// The partitions of a topic that a group reads.
struct TopicLag {
    group: GroupId,
    topic: TopicName,
    is_share_group: bool,
    partitions: Vec<PartitionLag>,
}

/// `None` stands for a value that is unknown.
struct PartitionLag {
    tp: TopicPartition,
    /// The committed offset, the log start offset if there is none, or the start offset of a share partition.
    offset: Option<Offset>,
    lag: Option<i64>,
}

/// A metric of each partition: its name, its help text and its value.
type PartitionGauge = (&'static str, &'static str, fn(&PartitionLag) -> Option<i64>);

const PARTITION_GAUGES: [PartitionGauge; 2] = [
    ("kafka_consumergroup_lag", "Offsets below the high watermark that a group has not finished", |it| it.lag),
    ("kafka_consumergroup_current_offset", "Committed offset of a group, or start offset of a share group", |it| {
        it.offset.map(|offset| offset.0)
    }),
];

impl Broker {
    /// Returns a recent measurement of the lag of the groups that this broker coordinates, or `None` if its task has
    /// failed. It waits for other brokers for at most two seconds, and does not delay a shutdown.
    pub fn group_lag(&self) -> impl Future<Output = Option<Arc<GroupLag>>> + Send + use<> {
        let services = self.services.clone();
        let cache = self.last_group_lag.clone();
        async move {
            let mut last = cache.lock_owned().await;
            if let Some((ended, lag)) = &*last
                && ended.elapsed() < REUSE_PERIOD
            {
                return Some(lag.clone());
            }
            // On its own task, so that scrapes which disconnect cannot start one measurement after another.
            let measurement = task::spawn("group-lag", async move {
                let lag = Arc::new(measuring::measure(&services).await);
                *last = Some((time::now(), lag.clone()));
                lag
            });
            measurement.await.ok()
        }
    }
}

impl GroupLag {
    /// Writes the metrics. `all_partitions` includes the per-partition series regardless of their number.
    ///
    /// # Errors
    /// Fails only if the encoder does.
    pub fn write(&self, out: &mut MetricWriter<'_>, all_partitions: bool) -> fmt::Result {
        let members = self.member_counts.iter().map(|(group, count)| ([("consumergroup", &**group)], *count));
        out.gauges("kafka_consumergroup_members", "Members of a group", members)?;
        for (name, help, value) in PARTITION_GAUGES {
            let sums = self.topics.iter().filter_map(|topic| Some((topic.labels(), topic.sum(value)?)));
            out.gauges(&format!("{name}_sum"), &format!("{help}, summed over a topic"), sums)?;
            if all_partitions || self.partitions().count() <= PARTITION_SERIES_MAX {
                let series = self.partitions().filter_map(|(topic, partition)| {
                    let labels = (topic.labels(), [("partition", partition.tp.partition.0)]);
                    Some((labels, value(partition)?))
                });
                out.gauges(name, help, series)?;
            }
        }
        out.gauge(
            "gregor_group_lag_unknown_partitions",
            "Partitions of groups whose lag this coordinator could not measure",
            self.partitions().filter(|(_, partition)| partition.lag.is_none()).count(),
        )?;
        out.gauge(
            "gregor_group_lag_omitted_groups",
            "Groups that exceed the limits of the lag metrics",
            self.omitted_groups,
        )
    }

    fn partitions(&self) -> impl Iterator<Item = (&TopicLag, &PartitionLag)> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }
}

impl TopicLag {
    fn labels(&self) -> [(&str, &str); 2] {
        [("consumergroup", &*self.group), ("topic", &*self.topic)]
    }

    /// Returns `None` if a value is unknown. It saturates, because a client may commit any offset.
    fn sum(&self, value: fn(&PartitionLag) -> Option<i64>) -> Option<i64> {
        self.partitions.iter().try_fold(0_i64, |sum, partition| Some(sum.saturating_add(value(partition)?)))
    }
}
