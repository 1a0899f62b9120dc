//! Pure. CreateTopics (19): a client creates topics.

use super::{IntoOperation, Operation, OperationInputs, ThrottleSetter, chargeable, may_have_succeeded, remove_denied};
use crate::control::{
    ControllerState, MetadataDraft,
    slices::{size, slice},
    topics,
};
use collections::SortedSet;
use metadata::{
    config::{Properties, topic_keys},
    image::Image,
};
use protocol::topic_name;
use protocol::{
    error_code::ErrorCode,
    ids::{MonotonicMillis, TopicId},
    messages::{
        CreateTopicsRequest, CreateTopicsResponse, create_topics_request::CreatableTopic,
        create_topics_response::CreatableTopicResult,
    },
};
use socket_server::{
    authorizer::{AclOperation, Resource},
    context::RequestContext,
};

/// The first version whose response has the configs of the new topics.
const CONFIGS_SINCE: i16 = 5;
/// The first version whose clients know `THROTTLING_QUOTA_EXCEEDED`.
const THROTTLING_ERROR_SINCE: i16 = 6;

/// A CreateTopics request and the other inputs of its decision.
#[derive(Clone, Debug)]
pub struct CreateTopics {
    /// The client's request.
    pub request: CreateTopicsRequest,
    /// A new topic id for each topic of the request, in order.
    pub topic_ids: Vec<TopicId>,
    /// The random seed for replica placement.
    pub placement_seed: u64,
}

/// A restored topic has the records of another topic, which the client may not be allowed to read.
fn authorize_restore(context: &RequestContext, topic: &CreatableTopic) -> Result<(), ErrorCode> {
    let source = topic_keys::GREGOR_REMOTE_STORAGE_SOURCE.name();
    if topic.configs.iter().any(|config| config.name.as_str() == source) {
        context.authorize(AclOperation::Alter, Resource::Cluster)?;
    }
    Ok(())
}

impl IntoOperation for CreateTopicsRequest {
    type Operation = CreateTopics;

    fn into_operation(self, inputs: OperationInputs) -> CreateTopics {
        let topic_ids = self.topics.iter().map(|_| (inputs.random_topic_id)()).collect();
        CreateTopics { request: self, topic_ids, placement_seed: (inputs.random_seed)() }
    }
}

impl Operation for CreateTopics {
    type Response = CreateTopicsResponse;
    /// The request has a limit on its partitions instead.
    const RECORDS_MAX: usize = usize::MAX;
    const WITH_THROTTLE_TIME: ThrottleSetter<Self::Response> = CreateTopicsResponse::with_throttle_time_ms;

    fn decide(&self, _: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) -> Self::Response {
        let response = topics::create(draft, &self.request, &self.topic_ids, self.placement_seed);
        draft.discard_if(self.request.validate_only);
        response
    }

    fn error_response(&self, code: ErrorCode) -> Self::Response {
        let failed = |name| CreatableTopicResult::default().with_name(name).with_error_code(code.code());
        let topics = self.request.topics.iter().map(|topic| failed(topic.name.clone()));
        CreateTopicsResponse::default().with_topics(topics.collect())
    }

    fn authorize(&mut self, context: &RequestContext, _: &Image) -> Result<Option<Self::Response>, ErrorCode> {
        let denied = remove_denied(&mut self.request.topics, |topic| {
            let code = context
                .authorize_creation(topic.name.as_str())
                .and_then(|()| authorize_restore(context, topic))
                .err()?;
            Some(CreatableTopicResult::default().with_name(topic.name.clone()).with_error_code(code.code()))
        });
        Ok(Some(CreateTopicsResponse::default().with_topics(denied)))
    }

    fn charge(&mut self, context: &RequestContext, image: &Image, properties: &Properties) -> Option<Self::Response> {
        let throttled = remove_denied(&mut self.request.topics, |topic| {
            let count = mutations(topic, image, properties);
            let code = context.charge_mutations(count, THROTTLING_ERROR_SINCE).err()?;
            Some(CreatableTopicResult::default().with_name(topic.name.clone()).with_error_code(code.code()))
        });
        Some(CreateTopicsResponse::default().with_topics(throttled))
    }

    fn refund(&self, response: &Self::Response, image: &Image, properties: &Properties) -> usize {
        let created = response.topics.iter().filter(|topic| may_have_succeeded(topic.error_code));
        let created: SortedSet<_> = created.map(|topic| &topic.name).collect();
        let failed =
            self.request.topics.iter().filter(|topic| self.request.validate_only || !created.contains(&topic.name));
        failed.map(|topic| mutations(topic, image, properties)).sum()
    }

    /// A client that may not describe a topic's configs does not get them by creating it (KIP-525).
    fn redact(response: &mut Self::Response, context: &RequestContext) {
        for topic in response.topics.iter_mut().filter(|topic| topic.error_code == ErrorCode::None.code()) {
            if !context.is_authorized(AclOperation::DescribeConfigs, Resource::Topic(&topic.name)) {
                (topic.configs, topic.num_partitions, topic.replication_factor) = (Some(Vec::new()), -1, -1);
                if context.api_version >= CONFIGS_SINCE {
                    topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
                }
            }
        }
    }

    fn timeout_ms(&self) -> i32 {
        self.request.timeout_ms
    }

    fn into_slices(self, properties: &Properties) -> Vec<Self> {
        if topics::is_too_large(properties, &self.request) {
            return vec![self];
        }
        let Self { mut request, topic_ids, placement_seed: mut next_seed } = self;
        let topics = std::mem::take(&mut request.topics).into_iter().zip(topic_ids);
        let slices = slice(topics, |(topic, _)| (topic_name::unify_collision_chars(&topic.name), size(topic, 2)));
        let create = |slice: Vec<_>| {
            let placement_seed = next_seed;
            next_seed = next_seed.wrapping_add(slice.len() as u64);
            let (topics, topic_ids) = slice.into_iter().unzip();
            Self { request: request.clone().with_topics(topics), topic_ids, placement_seed }
        };
        slices.into_iter().map(create).collect()
    }

    fn append(response: &mut Self::Response, next: Self::Response) {
        response.topics.extend(next.topics);
    }
}

/// Returns the number of partitions that a topic would add.
fn mutations(topic: &CreatableTopic, image: &Image, properties: &Properties) -> usize {
    if image.topic_by_name(&topic.name).is_some() {
        0
    } else {
        chargeable(topics::requested_partitions(properties, topic))
    }
}
