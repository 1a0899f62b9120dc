//! Pure. The lists of assignors that a library accepts, and the list with which a group can change its assignor.

use super::ClientOptions;
use crate::InvalidValue;
use libraries::settings::{self, NamedAssignor};

const STRATEGY: &str = "partition.assignment.strategy";

impl ClientOptions {
    /// Returns a list with the assignors of `other` and then those of these clients, as their library writes it.
    /// Members with it can share a group with either. Returns `None` if the library refuses such a list.
    pub fn assignors_shared_with(&self, other: &Self) -> Option<String> {
        let mut both = other.listed_assignors();
        for assignor in self.listed_assignors() {
            if !both.contains(&assignor) {
                both.push(assignor);
            }
        }
        if self.refuses_mix(&both) {
            return None;
        }

        let key = self.library.profile().key_for(STRATEGY, self.role)?;
        let list = self.write_assignors(&both);
        key.read(&key.name, &list).is_ok().then_some(list)
    }

    pub(super) fn check_assignors(&self) -> Result<(), InvalidValue> {
        let listed = self.listed_assignors();
        // A library accepts its own default. A client without the key, such as a producer, has Java's here.
        if !self.is_stated(STRATEGY) || !self.refuses_mix(&listed) {
            return Ok(());
        }

        let (cooperative, eager): (Vec<NamedAssignor>, Vec<NamedAssignor>) =
            listed.into_iter().partition(NamedAssignor::is_cooperative);
        let message = format!(
            "{} refuses a list with a cooperative and an eager assignor: write either \"{}\" or \"{}\", and stop all \
             members to change between them",
            self.library,
            self.write_assignors(&cooperative),
            self.write_assignors(&eager)
        );
        Err(self.invalid(STRATEGY, message))
    }

    /// Returns the assignors under Java's names, whatever the library calls them in a group.
    pub fn listed_assignors(&self) -> Vec<NamedAssignor> {
        settings::assignors(self.text(STRATEGY)).expect("the property was validated")
    }

    /// Unlike other behaviours, this also applies with the short defaults, which mix no assignors.
    fn refuses_mix(&self, assignors: &[NamedAssignor]) -> bool {
        self.library.refuses_mixed_assignors()
            && assignors.iter().any(NamedAssignor::is_cooperative)
            && !assignors.iter().all(NamedAssignor::is_cooperative)
    }

    fn write_assignors(&self, assignors: &[NamedAssignor]) -> String {
        if self.library.is_java() {
            return Vec::from_iter(assignors.iter().map(NamedAssignor::qualified_class)).join(",");
        }
        let names = Vec::from_iter(assignors.iter().map(|assignor| assignor.name)).join(",");
        self.written(STRATEGY, &names)
    }
}
