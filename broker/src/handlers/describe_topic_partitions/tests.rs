use super::*;
use crate::handlers::fixture::{LISTENER, MetadataFixture, context};
use protocol::api::DESCRIBE_TOPIC_PARTITIONS;
use protocol::messages::{
    StrBytes, TopicName,
    describe_topic_partitions_request::{Cursor as RequestCursor, TopicRequest},
};

const LIMIT: i32 = 2_000;

fn request_for(names: &[&'static str], limit: i32) -> DescribeTopicPartitionsRequest {
    let topic = |name: &&'static str| TopicRequest::default().with_name(TopicName(StrBytes::from_static_str(name)));
    DescribeTopicPartitionsRequest::default()
        .with_topics(names.iter().map(topic).collect())
        .with_response_partition_limit(limit)
        .with_cursor(None)
}

fn with_cursor(
    mut request: DescribeTopicPartitionsRequest,
    topic: &str,
    partition: i32,
) -> DescribeTopicPartitionsRequest {
    request.cursor = Some(RequestCursor::default().with_topic_name(topic_name(topic)).with_partition_index(partition));
    request
}

/// Formats a page as text: the topics with their partitions, then the cursor.
fn page(cluster: &MetadataFixture, request: &DescribeTopicPartitionsRequest, page_max: i32) -> String {
    let view = ClusterView { image: cluster.image(), listener: LISTENER, node_id: BrokerId(1) };
    let response = describe(&context(DESCRIBE_TOPIC_PARTITIONS, 0), view, request, page_max);
    let mut text: Vec<String> = response
        .topics
        .iter()
        .map(|topic| {
            let name = topic.name.as_ref().map_or("-", |name| name.as_str());
            match ErrorCode::from_wire(topic.error_code) {
                ErrorCode::None => {
                    let indexes: Vec<_> = topic.partitions.iter().map(|partition| partition.partition_index).collect();
                    format!("{name}{indexes:?}")
                }
                error => format!("{name} {error}"),
            }
        })
        .collect();
    if let Some(cursor) = response.next_cursor {
        text.push(format!("-> {}-{}", cursor.topic_name.as_str(), cursor.partition_index));
    }
    text.join(" ")
}

fn cluster() -> MetadataFixture {
    MetadataFixture::with_brokers(1).topic(3, "a", 3).topic(2, "b", 2).topic(1, "c", 2)
}

#[test]
fn describe_lists_all_topics_in_name_order_when_none_is_requested() {
    assert_eq!(page(&cluster(), &request_for(&[], LIMIT), LIMIT), "a[0, 1, 2] b[0, 1] c[0, 1]");
}

#[test]
fn describe_sorts_and_deduplicates_requested_topics() {
    assert_eq!(page(&cluster(), &request_for(&["c", "a", "c"], LIMIT), LIMIT), "a[0, 1, 2] c[0, 1]");
}

#[test]
fn cursor_resumes_within_topic_when_page_ends_there() {
    let cluster = cluster();
    assert_eq!(page(&cluster, &request_for(&[], 4), LIMIT), "a[0, 1, 2] b[0] -> b-1");
    assert_eq!(page(&cluster, &with_cursor(request_for(&[], 4), "b", 1), LIMIT), "b[1] c[0, 1]");
}

#[test]
fn cursor_points_at_next_topic_when_page_ends_on_topic_boundary() {
    let cluster = cluster();
    assert_eq!(page(&cluster, &request_for(&[], 3), LIMIT), "a[0, 1, 2] -> b-0");
    assert_eq!(page(&cluster, &with_cursor(request_for(&[], 3), "b", 0), LIMIT), "b[0, 1] c[0] -> c-1");
}

#[test]
fn page_size_is_clamped_between_one_and_broker_limit() {
    let cluster = cluster();
    assert_eq!(page(&cluster, &request_for(&[], LIMIT), 2), "a[0, 1] -> a-2");
    assert_eq!(page(&cluster, &request_for(&[], 0), LIMIT), "a[0] -> a-1");
    assert_eq!(page(&cluster, &request_for(&[], -5), LIMIT), "a[0] -> a-1");
}

#[test]
fn cursor_resumes_at_next_topic_when_its_topic_is_deleted() {
    assert_eq!(page(&cluster(), &with_cursor(request_for(&[], LIMIT), "aa", 7), LIMIT), "b[0, 1] c[0, 1]");
}

#[test]
fn cursor_resumes_at_next_topic_when_past_last_partition() {
    assert_eq!(page(&cluster(), &with_cursor(request_for(&[], LIMIT), "b", 9), LIMIT), "b[] c[0, 1]");
}

#[test]
fn unknown_topics_get_errors_without_counting_toward_page_limit() {
    let request = request_for(&["b", "gone", "no/name"], 2);
    assert_eq!(
        page(&cluster(), &request, LIMIT),
        "b[0, 1] -> gone-0",
        "the page is full, so the cursor points at the remaining topics"
    );
    assert_eq!(
        page(&cluster(), &with_cursor(request, "gone", 0), LIMIT),
        "gone UNKNOWN_TOPIC_OR_PARTITION no/name INVALID_TOPIC_EXCEPTION"
    );
}

#[test]
fn cursor_is_rejected_when_partition_is_negative() {
    assert_eq!(page(&cluster(), &with_cursor(request_for(&["a"], LIMIT), "a", -1), LIMIT), "a INVALID_REQUEST");
}

#[test]
fn cursor_is_rejected_when_its_topic_is_not_requested() {
    let request = with_cursor(request_for(&["a", "c"], LIMIT), "b", 0);
    assert_eq!(page(&cluster(), &request, LIMIT), "a INVALID_REQUEST c INVALID_REQUEST");
}

#[test]
fn unknown_topic_has_authorized_operations() {
    let cluster = cluster();
    let view = ClusterView { image: cluster.image(), listener: LISTENER, node_id: BrokerId(1) };
    let response = describe(&context(DESCRIBE_TOPIC_PARTITIONS, 0), view, &request_for(&["a", "gone"], LIMIT), LIMIT);
    assert_eq!(response.topics.iter().map(|it| it.topic_authorized_operations).collect::<Vec<_>>(), [3576, 3576]);
}

#[test]
fn pagination_lists_each_partition_once() {
    let cluster = cluster();
    let view = ClusterView { image: cluster.image(), listener: LISTENER, node_id: BrokerId(1) };
    for limit in 1..8 {
        let mut seen = Vec::new();
        let mut request = request_for(&[], limit);
        loop {
            let response = describe(&context(DESCRIBE_TOPIC_PARTITIONS, 0), view, &request, LIMIT);
            for topic in &response.topics {
                let name = topic.name.as_ref().expect("the topic has a name").to_string();
                seen.extend(topic.partitions.iter().map(|partition| (name.clone(), partition.partition_index)));
            }
            let Some(next) = response.next_cursor else { break };
            request = with_cursor(request, next.topic_name.as_str(), next.partition_index);
        }
        let all: Vec<_> = [("a", 3), ("b", 2), ("c", 2)]
            .into_iter()
            .flat_map(|(name, count)| (0..count).map(move |partition| (name.to_owned(), partition)))
            .collect();
        assert_eq!(seen, all, "limit {limit}");
    }
}
