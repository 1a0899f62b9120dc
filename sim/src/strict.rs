//! Pure. Bugs that are known and not fixed yet. What finds one of them, a draw of the swarm or a check, is on only in runs that
//! look for it: `gregor sim run --strict`, `gregor sim sweep --strict=NAME`. A fix removes its name here, and with it the switch.

use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt};

/// A known bug.
#[derive(Clone, Copy, Debug)]
pub struct KnownBug {
    /// Its name, as `--strict` takes it.
    pub name: &'static str,
    /// What goes wrong, in one line.
    pub about: &'static str,
}

/// Every known bug that a run can look for.
pub const ALL: &[KnownBug] = &[
    KnownBug {
        name: "first-sequence",
        about: "a partition that never held a record takes any first sequence of an unknown producer (KAFKA-15591)",
    },
    KnownBug {
        name: "forgotten-producer",
        about: "a replica that begins again at its leader's log start knows no producers, and takes a retried batch twice",
    },
    KnownBug {
        name: "offset-flip-in-gap",
        about: "a flipped bit in a base offset, which no CRC covers, moves a batch of a compacted log within a gap unnoticed",
    },
];

/// The known bugs that a run looks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Strict(BTreeSet<String>);

impl Strict {
    /// All of them.
    pub fn all() -> Self {
        Self(ALL.iter().map(|bug| bug.name.to_owned()).collect())
    }

    /// None.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the run looks for the bug of this name.
    pub fn has(&self, name: &str) -> bool {
        debug_assert!(ALL.iter().any(|bug| bug.name == name), "'{name}' is no known bug");
        self.0.contains(name)
    }

    /// Those of both.
    #[must_use]
    pub fn and(mut self, other: &Self) -> Self {
        self.0.extend(other.0.iter().cloned());
        self
    }

    /// Refuses names that no known bug has.
    ///
    /// # Errors
    /// The name, and those that there are.
    pub fn check(&self) -> Result<(), String> {
        match self.0.iter().find(|name| ALL.iter().all(|bug| bug.name != **name)) {
            Some(unknown) => {
                let names: Vec<&str> = ALL.iter().map(|bug| bug.name).collect();
                Err(format!("there is no known bug '{unknown}': it is one of {}", names.join(", ")))
            }
            None => Ok(()),
        }
    }

    /// Reads `all`, or names with commas between them.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn parse(text: &str) -> Result<Self, String> {
        if text == "all" {
            return Ok(Self::all());
        }
        let some = Self(text.split(',').map(str::to_owned).collect());
        some.check()?;
        Ok(some)
    }
}

impl fmt::Display for Strict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::all() {
            return f.write_str("all");
        }
        f.write_str(&self.0.iter().map(String::as_str).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_are_written_or_refused() {
        for some in [Strict::all(), Strict::parse(ALL[0].name).expect("a name")] {
            assert_eq!(Strict::parse(&some.to_string()), Ok(some));
        }
        assert!(Strict::parse("no-such-bug").expect_err("refused").contains(ALL[0].name));
    }

    #[test]
    fn each_known_bug_is_listed_once() {
        let names: BTreeSet<&str> = ALL.iter().map(|bug| bug.name).collect();
        assert_eq!(names.len(), ALL.len());
    }
}
