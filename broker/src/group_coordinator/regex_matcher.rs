//! Runs the regular expressions of clients: on blocking threads, and under no lock.
//!
//! A broker has two threads for them. Every expression starts on the first, with low limits, and moves to the second if
//! it fails there. An ordinary subscription therefore never waits for a costly one.

use super::topic_regex::{self, TopicRegex};
use collections::{SortedMap, SortedSet};
use groups::{consumer::InvalidRegex, ids::TopicName};
use metadata::image::Image;
use runtime::{sync::Semaphore, task};
use socket_server::{
    authorizer::{AclOperation, Resource},
    context::RequestContext,
};
use std::sync::Arc;

/// The permits of the two threads.
pub(crate) struct RegexMatcher {
    simple: Arc<Semaphore>,
    costly: Arc<Semaphore>,
}

/// The topics that some expressions match in one image.
pub struct ResolvedRegexes {
    pub(super) image: Arc<Image>,
    pub(super) topics: SortedMap<String, Result<SortedSet<TopicName>, InvalidRegex>>,
}

impl Default for RegexMatcher {
    fn default() -> Self {
        Self { simple: Arc::new(Semaphore::new(1)), costly: Arc::new(Semaphore::new(1)) }
    }
}

impl RegexMatcher {
    /// Compiles `regex` and passes it to `work`, a second time if it exceeds the low limits.
    ///
    /// # Errors
    /// If the expression is invalid or too costly.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        regex: &str,
        work: impl Fn(TopicRegex) -> Result<T, InvalidRegex> + Send + Sync + 'static,
    ) -> Result<T, InvalidRegex> {
        let job = Arc::new((regex.to_owned(), work));
        let again = job.clone();
        match on_thread(&self.simple, move || topic_regex::compile_simple(&job.0).and_then(&job.1)).await {
            Ok(output) => Ok(output),
            Err(_) => on_thread(&self.costly, move || topic_regex::compile(&again.0).and_then(&again.1)).await,
        }
    }
}

async fn on_thread<T: Send + 'static>(
    thread: &Arc<Semaphore>,
    work: impl FnOnce() -> Result<T, InvalidRegex> + Send + 'static,
) -> Result<T, InvalidRegex> {
    let permit = thread.clone().acquire_owned().await.expect("the semaphore is never closed");
    // The work outlives a request that is cancelled.
    let done = task::blocking(move || {
        let _permit = permit;
        work()
    });
    done.await.map_err(|error| InvalidRegex { reason: error.to_string() })?
}

impl ResolvedRegexes {
    /// Starts without any expression.
    pub(crate) fn new(image: Arc<Image>) -> Self {
        Self { image, topics: SortedMap::new() }
    }

    /// Finds the topics whose whole name matches, and that the sender of `request` may describe. As in Kafka, the
    /// member whose request resolves an expression decides that for the whole group.
    pub(crate) async fn resolve(&mut self, matcher: &RegexMatcher, request: &RequestContext, regex: String) {
        let image = self.image.clone();
        // The result is stored with the offset of this image, so it must reflect the ACLs up to that offset. Those of the
        // request can be older.
        let request = RequestContext { security: image.security.clone(), ..request.clone() };
        let matching = move |mut compiled: TopicRegex| {
            let mut matching = SortedSet::new();
            for name in image.topics().map(|topic| &*topic.name) {
                if request.is_authorized(AclOperation::Describe, Resource::Topic(name)) && compiled.is_match(name)? {
                    matching.insert(TopicName::from(name));
                }
            }
            Ok(matching)
        };
        let topics = matcher.run(&regex, matching).await;
        self.topics.insert(regex, topics);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{handlers::fixture::authorized_context, partition::tests::run};
    use metadata::{config::Properties, delta::Delta, record::Record};
    use protocol::{acl::AclBinding, api::CONSUMER_GROUP_HEARTBEAT, ids::TopicId};
    use runtime::time;
    use socket_server::authorizer::Authorizer;
    use std::time::Duration;
    use uuid::Uuid;

    async fn count(matcher: &RegexMatcher, regex: &str) -> Option<usize> {
        let count = |mut compiled: TopicRegex| {
            ["orders", "orders-dead", "bills"].iter().map(|name| compiled.is_match(name).map(usize::from)).sum()
        };
        matcher.run(regex, count).await.ok()
    }

    #[test]
    fn regex_matches_whole_topic_names_only() {
        run(|| async {
            for (regex, matches) in [("orders", 1), ("orders.*", 2), ("o|bills", 1), ("", 0)] {
                assert_eq!(count(&RegexMatcher::default(), regex).await, Some(matches), "{regex}");
            }
        });
    }

    #[test]
    fn regex_matches_topic_when_its_acl_is_newer_than_request() {
        run(|| async {
            let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            let authorizer = Authorizer::new(&Properties::new().with("authorizer.class.name", class).unwrap());
            let request = authorized_context(CONSUMER_GROUP_HEARTBEAT, 1, authorizer);

            let mut delta = Delta::new(&Image::default());
            for (number, name) in [(1, "orders"), (2, "orders-secret")] {
                delta.apply(&Record::Topic { name: name.into(), topic_id: TopicId(Uuid::from_u128(number)) });
            }
            let acl = AclBinding::from_wire([2, 3, 3, 3], ["orders", "User:ANONYMOUS", "*"]).unwrap();
            delta.apply(&Record::AccessControlEntry { acl });
            let (image, _) = delta.finish();

            let mut resolved = ResolvedRegexes::new(Arc::new(image));
            resolved.resolve(&RegexMatcher::default(), &request, "orders.*".to_owned()).await;
            assert_eq!(resolved.topics["orders.*"].as_ref().ok(), Some(&SortedSet::from([TopicName::from("orders")])));
        });
    }

    #[test]
    fn regex_is_rejected_when_invalid_or_too_large() {
        run(|| async {
            for hostile in ["(", "a)|(.*", "(?:a{1000}){1000}", "[[:alpha:", r"\p{L}{5000}{5000}"] {
                assert_eq!(count(&RegexMatcher::default(), hostile).await, None, "{hostile}");
            }
        });
    }

    #[test]
    fn only_costly_regex_waits_for_another_costly_one() {
        run(|| async {
            let matcher = RegexMatcher::default();
            let costly = "bills|(?:a{100}){50}";
            assert_eq!(count(&matcher, costly).await, Some(1));
            let _running = matcher.costly.acquire().await;
            assert!(time::timeout(Duration::from_secs(60), count(&matcher, costly)).await.is_err());
            assert_eq!(count(&matcher, r"(orders|bills)(-\w{1,20})?").await, Some(3));
        });
    }
}
