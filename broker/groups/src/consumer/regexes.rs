//! Pure. Regular expression subscriptions: resolves the members' expressions to topics (KIP-848).
//!
//! Kafka resolves them on another thread and updates the group afterwards. Here the heartbeat is repeated once
//! that thread has resolved them, so a member that joins with a regular expression gets its partitions immediately.

use super::HeartbeatContext;
use super::draft::GroupDraft;
use super::request::HeartbeatError;
use crate::record::{Record, RegularExpressionValue};
use collections::SortedSet;
use std::time::Duration;

/// The minimum time between two refreshes, even if topics are created (`REGEX_BATCH_REFRESH_MIN_INTERVAL_MS`).
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// Resolves the expressions that are due and removes unused ones. Returns whether any resolved set of topics changed
/// (`maybeUpdateRegularExpressions`, `handleRegularExpressionsResult`).
///
/// A new expression is resolved immediately. All expressions are refreshed together after a topic or an ACL is created
/// or deleted, or when the refresh interval has elapsed.
///
/// # Errors
/// If a new expression is invalid, or the caller has yet to resolve those that are due.
pub(super) fn update(draft: &mut GroupDraft<'_>, context: &HeartbeatContext<'_>) -> Result<bool, HeartbeatError> {
    draft.remove_unused_regexes();
    let all = is_refresh_due(draft, context);
    let due: Vec<String> =
        draft.subscribed_regexes().filter(|regex| all || !draft.regexes().contains_key(*regex)).cloned().collect();
    let regexes: Vec<String> = due.iter().filter(|regex| !context.topics.has_resolved(regex)).cloned().collect();
    if !regexes.is_empty() {
        return Err(HeartbeatError::UnresolvedRegexes { regexes });
    }
    let mut changed = false;
    for regex in due {
        let topics = match context.topics.matching(&regex) {
            Ok(topics) => topics,
            // The expression was valid when first resolved. It keeps its topics, and gets a new timestamp so that the
            // refresh is not repeated.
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

/// The topics of an expression that has not been resolved yet.
static NO_TOPICS: SortedSet<crate::ids::TopicName> = SortedSet::new();

/// Whether the resolved expressions must be refreshed.
fn is_refresh_due(draft: &GroupDraft<'_>, context: &HeartbeatContext<'_>) -> bool {
    let resolved = draft.regexes().values();
    let Some(oldest) = resolved.clone().map(|resolved| resolved.resolved_at).min() else { return false };
    // Use the absolute difference: after the wall clock steps back, new topics must not wait until it has caught up.
    let elapsed = Duration::from_millis(context.wall.0.abs_diff(oldest.0));
    let version = resolved.map(|resolved| resolved.version).min().unwrap_or(0);
    let may_be_outdated = version < context.topics.matches_changed_at().0;
    elapsed > REFRESH_INTERVAL_MIN && (may_be_outdated || elapsed > context.config.regex_refresh_interval)
}
