//! Pure. Puts the keys of a client's own library into the texts of gregor's client and of its coordinator, which have
//! those of Java's clients.

use super::ClientOptions;
use client::decision::ClientDecision;
use libraries::{profile::Behaviour, settings};

impl ClientOptions {
    /// Returns the text of one of the client's decisions.
    pub fn decision_text(&self, decision: &ClientDecision) -> String {
        const REQUEST: &str = "request.timeout.ms";
        let mut text = decision.to_string();
        if let ClientDecision::RequestTimedOut { api: "Produce", .. } = decision {
            if self.has(Behaviour::AddsReplicationTimeout) {
                text = text.replace(REQUEST, "request.timeout.ms + replication.timeout.ms");
            } else if self.has(Behaviour::DeliveryTimeoutEndsRequest) && self.produce_timeout() < self.time(REQUEST) {
                text = text.replace(REQUEST, "delivery.timeout.ms");
            }
        }
        self.in_own_keys(&text)
    }

    /// Rewords a text of the coordinator about this member. It takes the rebalance timeout of any client for Java's
    /// `max.poll.interval.ms`, but it may also quote a member that has left because it has not polled.
    pub fn coordinator_text(&self, text: &str) -> String {
        const REBALANCE: &str = "rebalance.timeout.ms";
        if self.has_key(REBALANCE) && !text.contains("polled") {
            return self.in_own_keys(&text.replace("max.poll.interval.ms", REBALANCE));
        }
        self.in_own_keys(text)
    }

    fn has_key(&self, setting: &str) -> bool {
        self.library.profile().key_for(setting, self.role).is_some()
    }

    /// Replaces each setting in a text, and each `SETTING=VALUE`. The text must not have the library's keys yet,
    /// because one of them can be Java's name for another setting.
    pub fn in_own_keys(&self, text: &str) -> String {
        if self.library.is_java() {
            return text.to_owned();
        }
        let is_boundary = |letter: char| !letter.is_ascii_alphanumeric() && !"._=-".contains(letter);
        let mut reworded = String::new();
        for piece in text.split_inclusive(is_boundary) {
            let word = piece.trim_end_matches(is_boundary).trim_end_matches('.');
            let (name, value) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            // Without a value, `retries` is a verb.
            let is_setting = (value.is_some() || name.contains('.')) && settings::all().any(|it| it.name == name);
            let rest = &piece[word.len()..];
            reworded += &match value {
                _ if !is_setting => word.to_owned(),
                _ if !self.has_key(name) && reworded.ends_with('(') && rest.starts_with(')') => {
                    format!("a constant of {}", self.library)
                }
                Some(value) => self.assignment(name, value),
                None => self.key_name(name).to_owned(),
            };
            reworded += rest;
        }
        reworded
    }
}

#[cfg(test)]
mod tests {
    use crate::{Defaults, Library, Workload, WorkloadKind};

    #[test]
    fn text_gets_the_keys_and_the_values_of_the_library() {
        use {Library::*, WorkloadKind::*};
        for (library, kind, text, expected) in [
            (Librdkafka, Produce, "for 60.0 s (request.timeout.ms)", "for 60.0 s (socket.timeout.ms)"),
            (KafkaGo, Produce, "retries it (retries=9).", "retries it (MaxAttempts=10)."),
            (KafkaGo, Group, "for 5.0 s (request.timeout.ms)", "for 5.0 s (a constant of kafka-go)"),
            (Sarama, Group, "(auto.offset.reset=latest)", "(Consumer.Offsets.Initial=OffsetNewest)"),
            (Sarama, Group, "within max.poll.interval.ms.", "within Consumer.Group.Rebalance.Timeout."),
            (Sarama, Group, "(group.consumer.session.timeout.ms)", "(group.consumer.session.timeout.ms)"),
            (Java, Group, "(max.poll.interval.ms)", "(max.poll.interval.ms)"),
        ] {
            let options = Workload::new(kind, "a").with_library(library).unwrap().options(Defaults::Kafka);
            assert_eq!(options.coordinator_text(text), expected);
        }
    }
}
