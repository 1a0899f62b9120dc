//! Pure. Which topics the regular expressions of a group's members stand for (KIP-848).
//!
//! Kafka resolves them on another thread and changes the group when that is done; here it is done within the heartbeat, so a
//! member that joins with a regular expression gets its partitions at once.

use super::HeartbeatContext;
use super::draft::GroupDraft;
use super::request::HeartbeatError;
use crate::record::{Record, RegularExpressionValue};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long what was resolved stands, however many topics are created (`REGEX_BATCH_REFRESH_MIN_INTERVAL_MS`).
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// Resolves what has to be, and forgets what is no longer asked for; whether the group's topics changed by that
/// (`maybeUpdateRegularExpressions`, `handleRegularExpressionsResult`).
///
/// A regular expression that was never resolved is, at once. All are again, together, when topics were created since, or when
/// the last time is long ago.
///
/// # Errors
/// When a member gives one that is none.
pub(super) fn update(draft: &mut GroupDraft<'_>, context: &HeartbeatContext<'_>) -> Result<bool, HeartbeatError> {
    draft.remove_unused_regexes();
    let all = is_refresh_due(draft, context);
    let due: Vec<String> =
        draft.subscribed_regexes().filter(|regex| all || !draft.regexes().contains_key(*regex)).cloned().collect();
    let mut changed = false;
    for regex in due {
        let topics = match context.topics.matching(&regex) {
            Ok(topics) => topics,
            // It was valid when it was first resolved. It keeps its topics, and gets a new time so that the refresh ends.
            Err(_) if draft.regexes().contains_key(&regex) => draft.regexes()[&regex].topics.clone(),
            Err(invalid) => return Err(HeartbeatError::InvalidRegex { regex, reason: invalid.reason }),
        };
        let before = draft.regexes().get(&regex).map_or(&NO_TOPICS, |resolved| &resolved.topics);
        changed |= topics != *before;
        let value = RegularExpressionValue { topics, version: context.topics.version().0, resolved_at: context.wall };
        draft.add(Record::RegularExpression { group: draft.id().clone(), regex, value: Some(value) });
    }
    Ok(changed)
}

/// What a regular expression stands for that was never resolved.
static NO_TOPICS: BTreeSet<crate::ids::TopicName> = BTreeSet::new();

/// Whether what was resolved is to be resolved again.
fn is_refresh_due(draft: &GroupDraft<'_>, context: &HeartbeatContext<'_>) -> bool {
    let resolved = draft.regexes().values();
    let Some(oldest) = resolved.clone().map(|resolved| resolved.resolved_at).min() else { return false };
    // In either direction: after the wall clock steps back, new topics must not wait until it has caught up.
    let elapsed = Duration::from_millis(context.wall.0.abs_diff(oldest.0));
    let version = resolved.map(|resolved| resolved.version).min().unwrap_or(0);
    let topics_are_new = version < context.topics.last_created_at().0;
    elapsed > REFRESH_INTERVAL_MIN && (topics_are_new || elapsed > context.config.regex_refresh_interval)
}
