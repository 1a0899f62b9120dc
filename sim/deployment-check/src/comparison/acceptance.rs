//! Pure. The names by which a user accepts what a change makes worse.
//!
//! An acceptance stays in the user's CI job after the change is merged. So it has a hash of the values that changed,
//! and does not cover the next change.

use super::{changes::SettingChange, differences::Difference};
use crate::plan::Weakness;
use collections::SortedSet;
use history::outcomes::OutcomeName;
use scenario::open_question::Waiver;
use serde::Serialize;
use sha2::{Digest, Sha256};

/// The bytes of a hash that are shown. Nobody gains by a collision: whoever can edit the job can accept anything.
const HASH_BYTES: usize = 5;

/// Returns a short hash that is the same on every machine, and in every version of gregor.
pub(super) fn hash(values: &impl Serialize) -> String {
    let digest = Sha256::digest(serde_json::to_vec(values).expect("all keys are strings"));
    digest[..HASH_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Something that gets worse, as `--accept` names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct FindingName {
    /// The id of a weakness, or the key of an outcome.
    pub id: String,
    /// The hash.
    pub value: String,
}

impl FindingName {
    /// Names a result that needs no run.
    pub fn of_weakness(weakness: &Weakness, settings: &[SettingChange]) -> Self {
        // An operation changes no setting, and its findings cite no line.
        let words = if settings.is_empty() { weakness.what.as_str() } else { "" };
        Self::new(weakness.id, &weakness.topics, settings, words)
    }

    /// Names an outcome in all the failures in which it is `worse`.
    pub fn of_outcome(outcome: OutcomeName, worse: &[Difference], settings: &[SettingChange]) -> Self {
        let alike = worse.iter().filter(|found| found.outcome == outcome);
        Self::new(outcome.key(), &alike.flat_map(|found| found.scope.topics.clone()).collect(), settings, "")
    }

    /// Which setting has caused a finding is not known, but it is none of another topic's.
    fn new(id: &str, topics: &SortedSet<String>, settings: &[SettingChange], words: &str) -> Self {
        let is_of_other_topic =
            |owner: &String| owner.strip_prefix("topic ").is_some_and(|name| !topics.contains(name));
        let possible_causes = settings.iter().filter(|change| !change.owners.iter().all(is_of_other_topic));
        let values = SortedSet::from_iter(possible_causes.map(|change| (&change.key, &change.before, &change.after)));
        Self { id: id.into(), value: hash(&(topics, values, words)) }
    }

    /// Returns the user's acceptance of it.
    pub fn accepted_by<'a>(&self, accepted: &'a [Waiver]) -> Option<&'a Waiver> {
        accepted.iter().find(|waiver| waiver.id == self.id && waiver.value == self.value)
    }
}
