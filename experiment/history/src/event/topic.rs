//! Client history of the operator who creates and deletes topics during a run.

use protocol::ids::TopicId;
use runtime::observe::{Digest, Event};
use std::sync::Arc;

/// A change in the life of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicEvent {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The change.
    pub action: TopicAction,
}

/// The payload of a [`TopicEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicAction {
    /// An admin client is about to send CreateTopics.
    CreateInvoked,
    /// The topic with this id is deleted.
    Deleted(TopicId),
}

impl Event for TopicEvent {
    fn kind(&self) -> &'static str {
        match self.action {
            TopicAction::CreateInvoked => "topic-creation-invoked",
            TopicAction::Deleted(_) => "topic-deleted",
        }
    }

    fn digest(&self, into: &mut Digest) {
        into.str(&self.topic);
    }
}
