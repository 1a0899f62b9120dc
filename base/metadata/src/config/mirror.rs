//! Pure. The topic key `gregor.mirror`, which makes a topic a *mirror*: a copy of another cluster's topic with the same
//! offsets, to which no producer can write.
//!
//! A topic is a mirror from its creation until the key is set to [`PROMOTED`]. Only then can the key be deleted, so that a
//! tool which removes the keys that it does not know cannot end a migration.
//!
//! A one-time copy ends with the deletion of the key instead, so that it never passes for a topic that has moved.

use super::{ConfigError, topic_keys};
use collections::SortedMap;
use protocol::ids::{TopicId, WallMillis};
use std::fmt;

/// The name of the key.
pub const KEY: &str = topic_keys::GREGOR_MIRROR.name();
/// The value for a former mirror, which is an ordinary topic.
pub const PROMOTED: &str = "promoted";

/// The value for a mirror, written as `once|continuous:CREATED_AT:TOPIC_ID:CLUSTER_ID`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorOrigin {
    /// Whether the mirror is to be promoted as soon as it has the present records.
    pub is_one_time: bool,
    /// A time before the first record was copied.
    pub created_at: WallMillis,
    /// The id of the source's topic.
    pub topic_id: TopicId,
    /// The id of the source cluster.
    pub cluster_id: String,
}

impl MirrorOrigin {
    /// Returns `None` for a malformed value, and for [`PROMOTED`].
    pub fn parse(value: &str) -> Option<Self> {
        let mut fields = value.splitn(4, ':');
        let is_one_time = match fields.next()? {
            "once" => true,
            "continuous" => false,
            _ => return None,
        };
        let created_at = WallMillis(fields.next()?.parse().ok()?);
        let topic_id = TopicId::parse(fields.next()?)?;
        Some(Self { is_one_time, created_at, topic_id, cluster_id: fields.next()?.to_owned() })
    }
}

impl fmt::Display for MirrorOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_one_time { "once" } else { "continuous" };
        write!(f, "{kind}:{}:{}:{}", self.created_at, self.topic_id, self.cluster_id)
    }
}

pub(super) fn validate(configs: &SortedMap<String, String>) -> Result<(), ConfigError> {
    match configs.get(KEY) {
        Some(value) if value != PROMOTED && MirrorOrigin::parse(value).is_none() => {
            Err(ConfigError::Conflict(format!("{KEY} has an invalid value: let `gregor mirror` create the topic")))
        }
        _ => Ok(()),
    }
}

/// Checks a change of the configs of an existing topic.
///
/// # Errors
/// It would make the topic a mirror, give it another source, or end a mirror other than by promotion.
pub fn check_change(before: &SortedMap<String, String>, after: &SortedMap<String, String>) -> Result<(), ConfigError> {
    let old = before.get(KEY).map(String::as_str);
    let new = after.get(KEY).map(String::as_str);
    let is_one_time = old.and_then(MirrorOrigin::parse).is_some_and(|origin| origin.is_one_time);
    let why = match (old, new) {
        _ if old == new => return Ok(()),
        (Some(PROMOTED), None) => return Ok(()),
        (Some(_), None) if is_one_time => return Ok(()),
        (Some(_), Some(PROMOTED)) if !is_one_time => return Ok(()),
        (None | Some(PROMOTED), _) => "an existing topic cannot become a mirror",
        (Some(_), _) => "keep it as it is, or run `gregor mirror promote`",
    };
    Err(ConfigError::Conflict(format!("{KEY} cannot change: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIRROR: &str = "continuous:5:q1Sh-9_ISia_zwGINzRvyQ:a:b";

    fn configs(value: Option<&str>) -> SortedMap<String, String> {
        value.map(|value| (KEY.to_owned(), value.to_owned())).into_iter().collect()
    }

    #[test]
    fn value_is_origin_or_promoted() {
        assert_eq!(MirrorOrigin::parse(MIRROR).unwrap().to_string(), MIRROR);
        assert!(validate(&configs(Some(PROMOTED))).is_ok());
        assert!(validate(&configs(Some("true"))).is_err());
    }

    #[test]
    fn one_time_copy_ends_without_key() {
        let copy = configs(Some("once:5:q1Sh-9_ISia_zwGINzRvyQ:a"));
        assert!(check_change(&copy, &configs(None)).is_ok());
        assert!(check_change(&copy, &configs(Some(PROMOTED))).is_err());
    }

    #[test]
    fn mirror_ends_only_by_promotion_and_never_returns() {
        let stages = [Some(MIRROR), Some(PROMOTED), None];
        for (from, before) in stages.into_iter().enumerate() {
            for (to, after) in stages.into_iter().enumerate() {
                let is_allowed = check_change(&configs(before), &configs(after)).is_ok();
                assert_eq!(is_allowed, to == from || to == from + 1, "{before:?} to {after:?}");
            }
        }
    }
}
