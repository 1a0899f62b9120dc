//! `KAFKA_CREATE_TOPICS`: the topics that the image `wurstmeister/kafka` creates at each start (`create-topics.sh`).

use crate::{commands::ADMIN_TIMEOUT, output::CliError};
use client::{ClientError, Connection, ConnectionOptions, ErrorCode};
use collections::SortedMap;
use metadata::config::Properties;
use protocol::messages::{
    CreateTopicsRequest,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    topic_name,
};

const VARIABLE: &str = "KAFKA_CREATE_TOPICS";
/// The keys that the variable and `KAFKA_CREATE_TOPICS_SEPARATOR` map to.
pub const KEYS: [&str; 2] = ["create.topics", "create.topics.separator"];

/// The topics that must exist before a node is ready.
#[derive(Debug)]
pub struct InitialTopics {
    topics: SortedMap<String, CreatableTopic>,
    address: String,
}

impl InitialTopics {
    /// Parses the list, if there is one. `address` is that of a listener which needs no credentials.
    ///
    /// # Errors
    /// An entry is invalid, or there is no such listener.
    pub fn parse(properties: &Properties, address: Option<String>) -> Result<Option<Self>, CliError> {
        let [list, separators] = KEYS.map(|key| properties.get(key).map(|property| property.value.as_str()));
        // White space always separates, so the image's way to write a line break adds nothing.
        let separators = separators.unwrap_or(",").replace("$'\n'", "");
        let entries = list.unwrap_or_default().split(|it: char| it.is_whitespace() || separators.contains(it));
        let mut topics = SortedMap::new();
        // Compose passes on the quotes of `- NAME="VALUE"`.
        for entry in entries.map(|entry| entry.trim_matches(['"', '\''])).filter(|entry| !entry.is_empty()) {
            let form = "NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY], such as orders:3:1";
            let topic =
                parse_topic(entry).ok_or_else(|| CliError::new(format!("{VARIABLE} has '{entry}': write {form}")))?;
            topics.insert(topic.name.to_string(), topic);
        }
        if topics.is_empty() {
            return Ok(None);
        }
        let advice = "needs a PLAINTEXT listener: remove it, and create the topics with kafka-topics.sh";
        Ok(Some(Self { topics, address: address.ok_or_else(|| CliError::new(format!("{VARIABLE} {advice}")))? }))
    }

    /// Describes the first topic that needs more than one broker.
    pub fn describe_replicated(&self) -> Option<String> {
        let (name, topic) = self.topics.iter().find(|(_, topic)| topic.replication_factor > 1)?;
        Some(format!("the replication factor of {name} in {VARIABLE} is {}", topic.replication_factor))
    }

    /// Creates the topics that do not exist. It uses no admin client, which would connect to the advertised address.
    ///
    /// # Errors
    /// The broker does not respond, or rejects a topic.
    pub async fn create(&self) -> Result<(), CliError> {
        let failed = |error: ClientError| CliError::new(format!("{VARIABLE}: {error}"));
        let request = CreateTopicsRequest::default()
            .with_topics(self.topics.values().cloned().collect())
            .with_timeout_ms(ADMIN_TIMEOUT.as_millis() as i32);
        let connection = Connection::connect(&self.address, ConnectionOptions::default()).await.map_err(failed)?;
        for topic in connection.call(&request).await.map_err(failed)?.topics {
            let error = ClientError::from_code(topic.error_code, topic.error_message.map(|text| text.to_string()));
            if let Some(error) = error.filter(|error| error.code() != Some(ErrorCode::TopicAlreadyExists)) {
                return Err(CliError::new(format!("{VARIABLE}: cannot create {}: {error}", topic.name.as_str())));
            }
        }
        Ok(())
    }
}

/// Parses one entry. A missing number is the broker's default.
fn parse_topic(entry: &str) -> Option<CreatableTopic> {
    let mut fields = entry.split(':');
    let name = fields.next().filter(|name| protocol::topic_name::validate(name).is_ok())?;
    let mut count = || fields.next().map_or(Some(-1), |text| text.parse::<i32>().ok().filter(|count| *count > 0));
    let partitions = count()?;
    let replicas = i16::try_from(count()?).ok()?;
    let policy = fields.next().filter(|policy| !policy.is_empty()).map(|policy| {
        CreatableTopicConfig::default().with_name("cleanup.policy".into()).with_value(Some(policy.to_owned().into()))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(policy.into_iter().collect());
    fields.next().is_none().then_some(topic)
}
