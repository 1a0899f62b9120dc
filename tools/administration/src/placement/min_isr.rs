//! A topic's `min.insync.replicas`, and the temporary value that keeps the topic writable while it gets more replicas.
//!
//! A command writes that value with a leading zero, as it does a throttle. So whichever command comes next, on any host,
//! can tell what an interrupted run has left from what the user has set. Only gregor returns the zero, in the first synonym.

use client::{
    Admin, ClientError, ErrorCode,
    admin::{ConfigEntry, ConfigResource},
};
use collections::SortedMap;
use metadata::config::{ConfigSource, topic_keys};

/// The number of topics in one DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 500;

/// The `min.insync.replicas` of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinIsr {
    /// The value that the user has set on the topic.
    pub own: Option<usize>,
    /// The value that a command has set on the topic for the time of a copy.
    pub temporary: Option<usize>,
    /// The value of the brokers.
    pub inherited: usize,
}

impl MinIsr {
    /// The name of the config.
    pub const KEY: &str = topic_keys::MIN_INSYNC_REPLICAS.name();

    /// Returns the text that sets a temporary value.
    pub fn temporary_text(count: usize) -> String {
        format!("0{count}")
    }

    /// Returns the value that applies now.
    pub fn current(self) -> usize {
        self.temporary.unwrap_or(self.lasting())
    }

    /// Returns the value that applies after the copy.
    pub fn lasting(self) -> usize {
        self.own.unwrap_or(self.inherited)
    }

    /// Describes those of the topics that still exist. The value is `None` if a broker does not report it.
    ///
    /// # Errors
    /// No broker responds. The error of one topic, such as a missing permission, is in its result.
    pub async fn describe(
        admin: &Admin,
        topics: impl IntoIterator<Item = String>,
    ) -> Result<SortedMap<String, Result<Option<Self>, ClientError>>, ClientError> {
        let resources = Vec::from_iter(topics.into_iter().map(ConfigResource::Topic));
        let mut settings = SortedMap::new();
        for chunk in resources.chunks(TOPICS_PER_REQUEST) {
            for described in admin.describe_configs(chunk).await? {
                let ConfigResource::Topic(topic) = described.resource else { continue };
                let setting = described.entries.map(|entries| entries.get(Self::KEY).and_then(Self::read));
                if !setting.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition)) {
                    settings.insert(topic, setting);
                }
            }
        }
        Ok(settings)
    }

    fn read(entry: &ConfigEntry) -> Option<Self> {
        let value = entry.value.as_ref()?.parse().ok()?;
        if entry.source != ConfigSource::DynamicTopic.code() {
            return Some(Self { own: None, temporary: None, inherited: value });
        }

        let inherited = entry.synonyms.get(1).and_then(|synonym| synonym.value.as_ref()?.parse().ok()).unwrap_or(1);
        let is_temporary = entry.synonyms.first().is_some_and(|own| own.value == Some(Self::temporary_text(value)));
        Some(Self { own: (!is_temporary).then_some(value), temporary: is_temporary.then_some(value), inherited })
    }
}
