//! Pure. What to copy, and how.

use collections::SortedMap;
use protocol::ids::WallMillis;
use regex::Regex;
use std::time::Duration;

/// What a [`Mirror`](crate::Mirror) is for, which decides what it does about a topic that has no mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorPurpose {
    /// It creates a mirror with unlimited retention, because old records would otherwise vanish at once.
    OneTimeCopy,
    /// It creates a mirror with the source's retention.
    ContinuousCopy,
    /// It fails, because the topic would be missing afterwards.
    Promotion,
}

/// The settings of a [`Mirror`](crate::Mirror).
#[derive(Clone, Debug)]
pub struct MirrorOptions {
    /// Whether and how mirrors are created.
    pub purpose: MirrorPurpose,
    /// The topics, by their names in the source.
    pub topics: NamePatterns,
    /// The topics that are left out although they match.
    pub excluded_topics: NamePatterns,
    /// The consumer groups, by their names in the source.
    pub groups: NamePatterns,
    /// The groups whose consumers have moved to the target, by their names in the source. A promotion refuses any other
    /// group that would skip records there.
    pub moved_groups: NamePatterns,
    /// What precedes the name of each topic and group in the target.
    pub prefix: String,
    /// A partition that has no record yet starts at the first one with at least this timestamp.
    pub since: Option<WallMillis>,
    /// The replication factor of new mirrors. By default it is the source's, as far as the target has brokers.
    pub replicas: Option<i16>,
    /// Configs of new mirrors, which replace the source's.
    pub configs: SortedMap<String, String>,
    /// Whether the source's ACLs are added to the target.
    pub copies_acls: bool,
    /// Whether a mirror with a longer retention than the source's gives up its records when the source has deleted the
    /// next one to copy.
    pub accepts_missed_records: bool,
    /// Whether a compacted topic's copy goes on although it may keep keys that the source has deleted.
    pub accepts_missed_tombstones: bool,
    /// Whether a mirror is promoted although it lacks the oldest records that the source retains.
    pub accepts_later_start: bool,
    /// Whether the operator knows that no producer will write to the source again.
    pub are_producers_stopped: bool,
    /// Whether a promotion waits until the source has been silent for longer than its recent pauses.
    pub outlasts_pauses: bool,
    /// How long a one-time copy or a promotion may make no progress.
    pub patience: Duration,
}

impl MirrorOptions {
    /// Returns the options for whole topics under their own names, without groups and ACLs.
    pub fn new(purpose: MirrorPurpose, topics: NamePatterns) -> Self {
        Self {
            purpose,
            topics,
            excluded_topics: NamePatterns::default(),
            groups: NamePatterns::default(),
            moved_groups: NamePatterns::default(),
            prefix: String::new(),
            since: None,
            replicas: None,
            configs: SortedMap::new(),
            copies_acls: false,
            accepts_missed_records: false,
            accepts_missed_tombstones: false,
            accepts_later_start: false,
            are_producers_stopped: false,
            outlasts_pauses: true,
            patience: Duration::from_secs(60),
        }
    }

    pub(crate) fn name_in_target(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

/// Regular expressions, one of which must match a whole name.
#[derive(Clone, Debug, Default)]
pub struct NamePatterns(Vec<(String, Regex)>);

impl NamePatterns {
    /// Compiles the expressions.
    ///
    /// # Errors
    /// A message that names the first invalid one.
    pub fn new(patterns: &[String]) -> Result<Self, String> {
        let mut compiled = Vec::new();
        for pattern in patterns {
            let Ok(whole) = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$"))) else {
                return Err(format!("invalid pattern '{pattern}': write a regular expression, such as 'orders.*'"));
            };
            compiled.push((pattern.clone(), whole));
        }
        Ok(Self(compiled))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|(_, regex)| regex.is_match(name))
    }

    /// A topic such as `_schemas` belongs to a tool, and a wildcard does not select it. A pattern must have its name, or
    /// match it only with the underscore.
    pub(crate) fn selects_topic(&self, name: &str) -> bool {
        let Some(rest) = name.strip_prefix('_') else { return self.matches(name) };
        let without_underscore = format!("x{rest}");
        let mut matching = self.0.iter().filter(|(_, regex)| regex.is_match(name));
        matching.any(|(pattern, regex)| pattern.contains(name) || !regex.is_match(&without_underscore))
    }

    /// Returns the patterns that ask for particular names, and not for whatever there is.
    pub(crate) fn particular(&self) -> Self {
        Self(self.0.iter().filter(|(pattern, _)| !matches!(pattern.as_str(), ".*" | ".+")).cloned().collect())
    }

    /// Returns the patterns that match none of these names.
    pub(crate) fn unmatched(&self, names: &[&str]) -> Vec<String> {
        let unmatched = self.0.iter().filter(|(_, regex)| !names.iter().any(|name| regex.is_match(name)));
        unmatched.map(|(pattern, _)| pattern.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> NamePatterns {
        NamePatterns::new(&[text.to_owned()]).unwrap()
    }

    #[test]
    fn pattern_matches_whole_names_and_topics_of_tools_only_on_request() {
        assert!(pattern("a|orders").selects_topic("orders"));
        assert!(!pattern("a|orders").selects_topic("all-orders"));
        for text in ["_schemas", "_.*", "orders|_schemas", "(orders|_sch.*)", ".*|_schemas", "^_schemas$"] {
            assert!(pattern(text).selects_topic("_schemas"), "{text}");
        }
        for text in [".*", "[a-z_]+", "_metrics|.*", "_metrics"] {
            assert!(!pattern(text).selects_topic("_schemas"), "{text}");
        }
        assert!(NamePatterns::new(&["*".to_owned()]).is_err());
    }

    #[test]
    fn pattern_for_all_names_needs_no_match() {
        assert!(pattern(".*").particular().unmatched(&[]).is_empty());
        assert_eq!(pattern("biling").particular().unmatched(&["billing"]), ["biling"]);
    }
}
