//! Pure. Splits large client requests into slices, so that no single decision or Raft entry blocks the controller.
//!
//! Each topic or resource succeeds or fails independently, so the combined results equal those of the whole request.
//! Elements that could conflict, such as duplicate names, stay in one slice. The request types that are not sliced cost
//! only a few dozen bytes per element.

use super::{ControlRequest, ControlResponse, topics};
use metadata::config::Properties;
use protocol::messages::Encodable;
use protocol::topic_name;
use std::collections::BTreeMap;

/// A slice is full when it reaches this number of topics or resources, or this number of bytes.
const SLICE_ELEMENTS: usize = 500;
const SLICE_BYTES: usize = 256 << 10;

impl ControlRequest {
    /// Splits the request into one or more requests, to be decided in order.
    pub fn into_slices(self, properties: &Properties) -> Vec<Self> {
        match self {
            Self::CreateTopics { mut request, topic_ids, placement_seed }
                if !topics::is_too_large(properties, &request) =>
            {
                let topics = std::mem::take(&mut request.topics).into_iter().zip(topic_ids);
                let slices =
                    slice(topics, |(topic, _)| (topic_name::unify_collision_chars(&topic.name), size(topic, 2)));
                let mut next_seed = placement_seed;
                let create = |slice: Vec<_>| {
                    let placement_seed = next_seed;
                    next_seed = next_seed.wrapping_add(slice.len() as u64);
                    let (topics, topic_ids) = slice.into_iter().unzip();
                    Self::CreateTopics { request: request.clone().with_topics(topics), topic_ids, placement_seed }
                };
                slices.into_iter().map(create).collect()
            }
            Self::AlterConfigs(mut request) => {
                let slices = slice(request.resources.drain(..), |one| (resource_key(&one.resource_name), size(one, 1)));
                slices.into_iter().map(|slice| Self::AlterConfigs(request.clone().with_resources(slice))).collect()
            }
            Self::IncrementalAlterConfigs(mut request) => {
                let slices = slice(request.resources.drain(..), |one| (resource_key(&one.resource_name), size(one, 1)));
                slices
                    .into_iter()
                    .map(|slice| Self::IncrementalAlterConfigs(request.clone().with_resources(slice)))
                    .collect()
            }
            whole => vec![whole],
        }
    }
}

impl ControlResponse {
    /// Appends the response to the next slice of the same request.
    ///
    /// # Panics
    /// If the two responses are not of the same sliceable request type.
    pub fn append(&mut self, next: Self) {
        match (self, next) {
            (Self::CreateTopics(all), Self::CreateTopics(next)) => all.topics.extend(next.topics),
            (Self::AlterConfigs(all), Self::AlterConfigs(next)) => all.responses.extend(next.responses),
            (Self::IncrementalAlterConfigs(all), Self::IncrementalAlterConfigs(next)) => {
                all.responses.extend(next.responses)
            }
            (all, next) => unreachable!("cannot append {next:?} to {all:?}"),
        }
    }
}

/// Estimates the size of the records that a request element produces, as its encoded size in this API version.
fn size(element: &impl Encodable, version: i16) -> usize {
    element.compute_size(version).unwrap_or(SLICE_BYTES)
}

/// Groups elements into slices by size. Elements with the same name go into the same slice.
fn slice<T>(elements: impl Iterator<Item = T>, describe: impl Fn(&T) -> (String, usize)) -> Vec<Vec<T>> {
    let (mut slices, mut slice_of, mut bytes) = (vec![Vec::new()], BTreeMap::new(), 0);
    for element in elements {
        let (name, size) = describe(&element);
        let at = *slice_of.entry(name).or_insert_with(|| {
            if bytes >= SLICE_BYTES || slices[slices.len() - 1].len() >= SLICE_ELEMENTS {
                slices.push(Vec::new());
                bytes = 0;
            }
            bytes += size;
            slices.len() - 1
        });
        slices[at].push(element);
    }
    slices
}

/// Returns the same key for all spellings of a broker id, such as `1` and `01`: the duplicate check must see them in
/// one slice.
fn resource_key(name: &str) -> String {
    name.parse::<i32>().map_or_else(|_| name.to_owned(), |id| id.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::TopicId;
    use protocol::messages::{CreateTopicsRequest, create_topics_request::CreatableTopic, topic_name};

    fn sizes(names: impl Iterator<Item = String>, partitions: i32) -> Vec<usize> {
        let topic =
            |name: String| CreatableTopic::default().with_name(topic_name(&name)).with_num_partitions(partitions);
        let request = CreateTopicsRequest::default().with_topics(names.map(topic).collect());
        let topic_ids = vec![TopicId::ZERO; request.topics.len()];
        let slices =
            ControlRequest::CreateTopics { request, topic_ids, placement_seed: 0 }.into_slices(&Properties::new());
        let size = |slice| match slice {
            ControlRequest::CreateTopics { request, .. } => request.topics.len(),
            other => panic!("{other:?}"),
        };
        slices.into_iter().map(size).collect()
    }

    #[test]
    fn slicing_preserves_duplicate_and_size_checks() {
        let names = || (0..1_200).map(|number| format!("topic.{number}"));
        assert_eq!(sizes(names(), 1), [500, 500, 200]);
        assert_eq!(sizes(names().chain(["topic.1".into(), "topic_2".into()]), 1), [502, 500, 200]);
        assert_eq!(
            sizes(names(), 10),
            [1_200],
            "a request with too many partitions is not sliced, so that it is rejected as a whole"
        );
        assert_eq!(sizes(names().take(0), 1), [0]);
    }
}
