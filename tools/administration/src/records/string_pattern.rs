//! Pure. The regular expression of jq's `test`. It reads symbols and not bytes, so `.` and `\w` match `ü`.

use super::text_search::invalid_regex;
use regex::{Regex, RegexBuilder};
use regex_syntax::{
    ParserBuilder,
    hir::{Hir, HirKind, Look},
};

/// The most bytes of a pattern, and the most steps. At worst, the time for each symbol grows with the steps.
const LENGTH_MAX: usize = 1_000;
/// The most memory that a compiled pattern may take. Each `\w` takes 50 KB.
pub(super) const REGEX_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Debug)]
pub(super) struct StringPattern(Regex);

impl StringPattern {
    pub(super) fn new(pattern: &str, ignores_case: bool) -> Result<Self, String> {
        let tree = check_size(pattern)?;
        // jq reads these as plain symbols.
        let anchors = tree.properties().look_set();
        if anchors.contains(Look::WordStartUnicode) || anchors.contains(Look::WordEndUnicode) {
            return Err("write `<` and `>` without a backslash in a regular expression".to_owned());
        }

        let built = RegexBuilder::new(pattern).case_insensitive(ignores_case).size_limit(REGEX_BYTES_MAX).build();
        built.map(Self).map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => too_long(),
            other => invalid_regex(pattern, &other),
        })
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        // In jq, `$` also matches before a final line break.
        self.0.is_match(text) || text.strip_suffix('\n').is_some_and(|line| self.0.is_match(line))
    }
}

fn too_long() -> String {
    "invalid regular expression: it is too long: write less, or `+` instead of a count".to_owned()
}

/// Parses a pattern, unless it would take too long for each symbol of a text.
pub(super) fn check_size(pattern: &str) -> Result<Hir, String> {
    if pattern.len() > LENGTH_MAX {
        return Err(too_long());
    }
    let tree = ParserBuilder::new().utf8(false).build().parse(pattern);
    let tree = tree.map_err(|error| invalid_regex(pattern, &error))?;
    if steps(&tree) > LENGTH_MAX { Err(too_long()) } else { Ok(tree) }
}

/// Returns the length of a pattern with its counted repetitions written out. A class is one step, whatever its size.
fn steps(tree: &Hir) -> usize {
    match tree.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(repetition) => {
            let count = repetition.max.unwrap_or(repetition.min).max(1);
            steps(&repetition.sub).saturating_mul(count as usize)
        }
        other => other.subs().iter().map(steps).fold(1, usize::saturating_add),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_matches_what_jq_matches() {
        for (pattern, text, expected) in [
            ("^M.ller$", "Müller", true),
            (r"^\w+$", "Müller", true),
            ("[äöü]", "Müller", true),
            ("müller", "MÜLLER", false),
            ("a.b", "a\nb", false),
            ("a$", "a\n", true),
            ("^b", "a\nb", false),
        ] {
            assert_eq!(StringPattern::new(pattern, false).unwrap().is_match(text), expected, "{pattern}");
        }
        assert!(StringPattern::new("müller", true).unwrap().is_match("MÜLLER"));
    }

    #[test]
    fn pattern_is_refused_only_when_it_is_large_or_means_something_else_in_jq() {
        assert!(StringPattern::new(r"^\w{12}-\d{8}.{0,200}$", true).is_ok());
        for pattern in ["[a-h][a-p]{2000}", "(a{50}){50}", &"a|".repeat(LENGTH_MAX)] {
            assert!(StringPattern::new(pattern, false).unwrap_err().contains("it is too long"), "{pattern}");
        }
        assert!(StringPattern::new(r"\<id\>", false).unwrap_err().contains("without a backslash"));
    }
}
