//! Pure. What stands in for something that the input leaves open.

use std::fmt;

/// An assumption of a check. It is displayed with its options: `The version is Kafka 4.4: see --kafka.`
#[derive(Clone, Debug)]
pub(crate) struct Assumption {
    /// What is assumed, with a full stop.
    pub sentence: String,
    /// The options of `gregor sim check` that state it.
    options: &'static [&'static str],
}

impl Assumption {
    /// Returns an assumption that no option replaces.
    pub fn new(sentence: impl Into<String>) -> Self {
        Self::unless(&[], sentence)
    }

    /// Returns an assumption that these options replace.
    pub fn unless(options: &'static [&'static str], sentence: impl Into<String>) -> Self {
        Self { sentence: sentence.into(), options }
    }
}

impl fmt::Display for Assumption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.options {
            [] => f.write_str(&self.sentence),
            options => write!(f, "{}: see {}.", self.sentence.trim_end_matches('.'), options.join(" and ")),
        }
    }
}
