//! Pure. The postconditions of admin requests. At some time between a request and its response, the committed metadata
//! has had the effect of a success, or the reason for a refusal. In an undisturbed cluster, no such request waits long.
//!
//! `changes_have_causes` checks that an effect lasts, and `deletions_match_request` the effect of DeleteRecords.
//!
//! The check accepts any refusal of a config, a feature level or a move between log directories. It does not look at
//! changes of ACLs, quotas or users. `partitions_match_model` judges the results of reassignments and elections.
//!
//! The time limit does not apply under a heavy load, or once any quota has been set. If the broker or the controllers
//! had a fault during the request, any earlier state of the metadata may explain the response.

use crate::{
    event::{Entry, Exchange},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Guarantee,
    time::{SECOND, SimTime},
};
use client::connection::RequestStage;
use metadata::{
    config::cordon,
    image::{Image, TopicImage},
    record::ConfigResource,
};
use protocol::{
    api,
    error_code::ErrorCode as E,
    ids::{BrokerId, MetadataOffset},
    tree::Struct,
};

/// Detects admin requests that wait, are refused or have no effect, all without a reason.
pub const INVARIANT: Invariant = Invariant {
    name: "operations_take_effect",
    description: "an admin request gets a response, is refused only for a reason, and is in effect if it succeeds",
    tier: Tier::Promptness,
    needs: &[Guarantee::CurrentMetadata],
    ..Invariant::stateless(&[EventKind::Exchange], check)
};

/// The APIs that refuse a request whose effect is there already.
const REFUSING_REPEATS: [api::ApiKey; 3] = [api::CREATE_TOPICS, api::CREATE_PARTITIONS, api::DELETE_TOPICS];

/// Returns whether an image agrees with one result of a response, or `None` if the result says nothing about it.
type Postcondition = fn(&Image, &Exchange, &Entry<'_>) -> Option<bool>;

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Exchange(exchange) = observed.event else { return Ok(()) };
    let agrees: Postcondition = match exchange.api.key {
        api::CREATE_TOPICS | api::CREATE_PARTITIONS | api::DELETE_TOPICS => topic,
        api::INCREMENTAL_ALTER_CONFIGS => configs,
        api::UPDATE_FEATURES => features,
        api::UNREGISTER_BROKER => registration,
        api::DELETE_RECORDS => return check_deadline(ledger, exchange),
        api::ALTER_REPLICA_LOG_DIRS => replica_move,
        api::ALTER_PARTITION_REASSIGNMENTS | api::ELECT_LEADERS | api::DESCRIBE_LOG_DIRS => {
            return check_deadline(ledger, exchange);
        }
        _ => return Ok(()),
    };
    // A deposed controller may answer from old metadata if it has nothing to write.
    let is_current = ledger.availability().deciding_since(&[exchange.broker], BrokerId(-1)) < exchange.sent_at;
    let oldest = ledger.availability().image_when(exchange.broker, exchange.sent_at).filter(|_| is_current);
    for entry in exchange.answers().iter().filter(|entry| entry.fields.has("error_code")) {
        let images = || ledger.metadata.images_back_to(oldest.map_or(MetadataOffset(0), Image::offset));
        let is_always = |result| images().all(|image| agrees(image, exchange, entry) == Some(result));
        let must_change = exchange.is(&REFUSING_REPEATS) && entry.error().is_none();
        if is_always(false) || must_change && is_always(true) {
            let verdict = fail!(
                answer(ledger, exchange, entry),
                "{exchange} got {} for {entry}, which the metadata contradicts",
                entry.error()
            );
            INVARIANT.judge(ledger, verdict)?;
        }
    }
    check_deadline(ledger, exchange)
}

fn check_deadline(ledger: &Ledger, exchange: &Exchange) -> Verdict {
    if *exchange.stage() == RequestStage::Sent || ledger.setup.has_heavy_load {
        return Ok(());
    }
    let everywhere = ledger.undisturbed(SimTime::START).everywhere();
    let mut undisturbed = everywhere.without_quotas().with_quorum(&[], BrokerId::NONE);
    // A fault may have left the request, or the one that the broker forwards, on a dead connection.
    if everywhere.since > SimTime::START && undisturbed.since + (ledger.now - exchange.sent_at) > exchange.sent_at {
        return Ok(());
    }
    if exchange.is(&[api::DELETE_RECORDS]) {
        // It also waits for the replicas outside the ISR, which may be throttled.
        for tp in exchange.requested().iter().filter_map(|entry| entry.partition_in(&ledger.metadata.image)) {
            let is_full =
                ledger.metadata.image.partition(tp).is_some_and(|state| state.isr.len() == state.replicas.len());
            undisturbed = if is_full { undisturbed.with_commits(tp) } else { undisturbed.after(ledger.now) };
        }
    }
    let late = undisturbed.after(exchange.sent_at).exceeds(SECOND);
    late.map_or(Ok(()), |late| fail!(Node(exchange.broker), "{exchange} has waited {late}"))
}

/// Returns whether a config has the value in a request. The controller may remove the spaces from a list.
fn has_value(image: &Image, resource: &ConfigResource, config: &Struct) -> bool {
    let stored = image.configs.get(resource, config.text("name"));
    stored.is_some_and(|stored| stored.replace(' ', "") == config.text("value").replace(' ', ""))
}

fn has_replicas(topic: &TopicImage, assignment: &Struct) -> bool {
    let found = topic.partitions().find(|(index, _)| i64::from(index.0) == assignment.number("partition_index"));
    found.is_some_and(|(_, state)| state.replicas.iter().map(|id| i64::from(id.0)).eq(assignment.numbers("broker_ids")))
}

/// The postcondition of CreateTopics, CreatePartitions and DeleteTopics.
fn topic(image: &Image, exchange: &Exchange, entry: &Entry<'_>) -> Option<bool> {
    let name = entry.topic?;
    let found = image.topic_by_name(name);
    if exchange.is(&[api::DELETE_TOPICS]) {
        return entry.error().is_none().then_some(found.is_none());
    }

    let sent = exchange.request().structs("topics").find(|sent| sent.text("name") == name)?;
    let mut count = sent.find_number(&["num_partitions", "count"])? as usize;
    let mut factor = sent.find_number(&["replication_factor"]).map(|factor| factor as usize);
    // An assignment replaces both numbers.
    let is_assigned = exchange.is(&[api::CREATE_TOPICS]) && !sent.is_empty("assignments");
    if is_assigned {
        count = sent.structs("assignments").count();
        factor = sent.structs("assignments").next().map(|first| first.numbers("broker_ids").count());
    }

    match entry.error() {
        E::None => {
            let Some(topic) = found else { return Some(false) };
            if topic.partition_count() != count {
                return Some(false);
            }
            if let Some(factor) = factor
                && topic.partitions().any(|(_, state)| state.replicas.len() != factor)
            {
                return Some(false);
            }
            if is_assigned && !sent.structs("assignments").all(|assignment| has_replicas(topic, assignment)) {
                return Some(false);
            }
            let mut configs = sent.children().filter(|child| child.has("value"));
            Some(configs.all(|config| has_value(image, &ConfigResource::Topic(name.into()), config)))
        }
        E::TopicAlreadyExists => Some(found.is_some()),
        E::InvalidPartitions => {
            let is_internal = name.starts_with("__");
            Some(is_internal || found.is_some_and(|topic| topic.partition_count() >= count))
        }
        E::InvalidReplicationFactor => {
            let needed = match factor {
                Some(factor) => factor,
                // CreatePartitions takes the factor from the existing partitions.
                None => found?.partitions().map(|(_, state)| state.replicas.len()).max()?,
            };
            let usable = image.brokers().filter(|(_, broker)| broker.is_active() && !broker.is_cordoned());
            Some(usable.count() < needed)
        }
        _ => None,
    }
}

/// A cordoned log directory receives no replica (KIP-1066).
fn replica_move(image: &Image, exchange: &Exchange, entry: &Entry<'_>) -> Option<bool> {
    let cordoned = image.configs.get(&ConfigResource::Broker(Some(exchange.broker)), cordon::KEY);
    let is_cordoned = |target: &Struct| cordoned.is_some_and(|value| cordon::includes(value, target.text("path")));
    let mut targets = exchange.request().structs("dirs");
    Some(match entry.error() {
        E::None => !targets.all(is_cordoned),
        E::InvalidReplicaAssignment => targets.any(is_cordoned),
        E::InvalidReplicationFactor => false,
        _ => return None,
    })
}

fn configs(image: &Image, exchange: &Exchange, entry: &Entry<'_>) -> Option<bool> {
    let kind = entry.fields.number("resource_type");
    let name = entry.fields.text("resource_name");
    let mut resources = exchange.request().structs("resources");
    let sent = resources.find(|sent| (sent.number("resource_type"), sent.text("resource_name")) == (kind, name))?;
    if entry.error() == E::InvalidRequest {
        // A scenario validates all other values, but only the broker knows the paths of its log directories.
        let names_paths = |it: &Struct| it.text("name") == cordon::KEY && !["", "*"].contains(&it.text("value"));
        return Some(sent.structs("configs").any(names_paths));
    }
    // The numbers are those of Kafka's `ConfigResource.Type` and `AlterConfigOp.OpType`.
    let resource = match kind {
        2 => ConfigResource::Topic(name.into()),
        4 => ConfigResource::Broker(name.parse().ok().map(BrokerId)),
        32 => ConfigResource::Group(name.into()),
        _ => return None,
    };
    if entry.error() == E::BrokerIdNotRegistered {
        return Some(matches!(resource, ConfigResource::Broker(Some(id)) if image.broker(id).is_none()));
    }
    let is_applied = |config: &Struct| match config.number("config_operation") {
        0 => has_value(image, &resource, config),
        1 => image.configs.get(&resource, config.text("name")).is_none(),
        _ => true,
    };
    entry.error().is_none().then(|| sent.structs("configs").all(is_applied))
}

fn features(image: &Image, exchange: &Exchange, _: &Entry<'_>) -> Option<bool> {
    let level = |update: &Struct| i64::from(image.features.level(update.text("feature")).unwrap_or(0));
    let mut updates = exchange.request().structs("feature_updates");
    let has_succeeded = exchange.errors().is_empty();
    has_succeeded.then(|| updates.all(|update| level(update) == update.number("max_version_level")))
}

fn registration(image: &Image, exchange: &Exchange, entry: &Entry<'_>) -> Option<bool> {
    let broker = image.broker(BrokerId(exchange.request().number("broker_id") as i32));
    match entry.error() {
        E::None | E::BrokerIdNotRegistered => Some(broker.is_none()),
        E::InvalidRequest => Some(broker.is_some()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, messages};
    use protocol::messages::*;

    #[test]
    fn check_fails_when_topic_lacks_its_assigned_replicas() {
        let create = |ids: [i32; 3]| {
            let brokers = ids.into_iter().map(WireBrokerId).collect();
            let assignment = create_topics_request::CreatableReplicaAssignment::default().with_broker_ids(brokers);
            let topic = create_topics_request::CreatableTopic::default().with_name(topic_name("orders"));
            let request = CreateTopicsRequest::default().with_topics(vec![topic.with_assignments(vec![assignment])]);
            let result = create_topics_response::CreatableTopicResult::default().with_name(topic_name("orders"));
            let response = CreateTopicsResponse::default().with_topics(vec![result]);
            Fixture::new(INVARIANT).cluster().exchange(1, messages(7, &request, Some(response))).verdict
        };
        assert_eq!(create([1, 2, 3]), Ok(()));
        assert_violation(create([2, 1, 3]), "got NONE for orders, which the metadata contradicts");
    }

    #[test]
    fn check_fails_when_result_contradicts_metadata() {
        let grow = |count, error: E| {
            let topic = create_partitions_request::CreatePartitionsTopic::default().with_name(topic_name("orders"));
            let request = CreatePartitionsRequest::default().with_topics(vec![topic.with_count(count)]);
            let result = create_partitions_response::CreatePartitionsTopicResult::default();
            let result = result.with_name(topic_name("orders")).with_error_code(error.code());
            let response = CreatePartitionsResponse::default().with_results(vec![result]);
            Fixture::new(INVARIANT).cluster().exchange(1, messages(3, &request, Some(response))).verdict
        };
        assert_eq!(grow(1, E::None), Ok(()));
        assert_eq!(grow(1, E::InvalidPartitions), Ok(()));
        assert_violation(grow(2, E::None), "got NONE for orders, which the metadata contradicts");
        assert_violation(
            grow(2, E::InvalidPartitions),
            "got INVALID_PARTITIONS for orders, which the metadata contradicts",
        );
    }
}
