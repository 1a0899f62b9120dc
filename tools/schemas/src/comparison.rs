//! Pure. What the compatibility checks of the formats share: their reasons, and the treatment of recursive types.

use std::cell::RefCell;
use std::fmt::{self, Display};

use collections::SortedMap;

use crate::budget::Budget;
use crate::error::{Result, fail, one_line};

const REASONS_MAX: usize = 20;

/// One reason why a reader cannot read a writer's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The rule, named like Confluent's `errorType`. "Added" and "removed" lead from the writer to the reader.
    pub kind: &'static str,
    /// The place in the schema, such as `/fields/price`.
    pub path: String,
    /// The difference in words.
    pub description: String,
}

impl Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}", self.kind, self.path, self.description)
    }
}

/// The result of comparing two types, with paths relative to them.
#[derive(Clone, Default)]
#[must_use]
pub(crate) struct Reasons {
    found: Vec<Incompatibility>,
    /// A keyword whose change has no rule.
    undecided: Option<&'static str>,
}

impl Reasons {
    pub fn one(kind: &'static str, description: impl Display) -> Reasons {
        let description = one_line(&description.to_string());
        Reasons { found: vec![Incompatibility { kind, path: "/".to_owned(), description }], undecided: None }
    }

    pub fn differ(kind: &'static str, reader: impl Display, writer: impl Display) -> Reasons {
        Reasons::one(kind, format!("the reader has {reader}, and the writer has {writer}"))
    }

    pub fn undecided(keyword: &'static str) -> Reasons {
        Reasons { found: Vec::new(), undecided: Some(keyword) }
    }

    pub fn is_compatible(&self) -> bool {
        self.found.is_empty() && self.undecided.is_none()
    }

    pub fn is_incompatible(&self) -> bool {
        !self.found.is_empty()
    }

    /// Puts `step` before each path.
    pub fn at(mut self, step: impl Display) -> Reasons {
        for reason in &mut self.found {
            reason.path = format!("/{}{}", one_line(&step.to_string()), reason.path.trim_end_matches('/'));
        }
        self
    }

    /// Replaces the reasons, if there are any, with one.
    pub fn summarized(self, kind: &'static str, description: &str) -> Reasons {
        if self.is_incompatible() { Reasons::one(kind, description) } else { self }
    }

    pub fn include(&mut self, other: Reasons) {
        for reason in other.found {
            if self.found.len() < REASONS_MAX && !self.found.contains(&reason) {
                self.found.push(reason);
            }
        }
        self.undecided = self.undecided.or(other.undecided);
    }

    pub fn verdict(self) -> Result<Vec<Incompatibility>> {
        match self.undecided {
            Some(keyword) if self.found.is_empty() => {
                fail!("there is no rule for a change under `{keyword}`: keep it as it is, or use the level NONE")
            }
            _ => Ok(self.found),
        }
    }
}

/// The results for pairs of types. A pair that is reached from itself is assumed to be compatible, as in the subtyping
/// of recursive types (Pierce, "Types and Programming Languages", chapter 21). If it is not, the successes that may rest
/// on the assumption are forgotten.
pub(crate) struct Memo<P> {
    results: RefCell<SortedMap<P, Reasons>>,
    assumed: RefCell<Vec<P>>,
}

impl<P: Copy + Ord> Memo<P> {
    pub fn new() -> Self {
        Memo { results: RefCell::default(), assumed: RefCell::default() }
    }

    pub fn compare(&self, pair: P, budget: &Budget, compare: impl FnOnce() -> Result<Reasons>) -> Result<Reasons> {
        let _level = budget.descend()?;
        let known = self.results.borrow().get(&pair).cloned();
        let reasons = match known {
            Some(reasons) => reasons,
            None => {
                let start = self.assumed.borrow().len();
                self.assumed.borrow_mut().push(pair);
                self.results.borrow_mut().insert(pair, Reasons::default());
                let reasons = compare()?;
                if !reasons.is_compatible() {
                    let mut results = self.results.borrow_mut();
                    for assumed in self.assumed.borrow_mut().drain(start..) {
                        results.remove(&assumed);
                    }
                    results.insert(pair, reasons.clone());
                }
                reasons
            }
        };
        let bytes = reasons.found.iter().map(|it| size_of_val(it) + it.path.len() + it.description.len());
        budget.spend_on_bytes(size_of::<(P, Reasons)>() + bytes.sum::<usize>())?;
        Ok(reasons)
    }
}
