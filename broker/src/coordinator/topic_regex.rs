//! Pure. Compiles the regular expression of a subscription at a bounded cost (KIP-848).
//!
//! Topic names are ASCII, so Unicode mode stays off. With it, case folding takes seconds for a hostile expression, before any
//! size limit applies.

use groups::consumer::InvalidRegex;
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::{
    ast::{self, Ast, ClassSetItem, Flag, Span, Visitor, parse::Parser},
    hir::{Class, HirKind},
};

/// How large a compiled expression may be, in bytes. Matching takes time linear in the name, as with Kafka's RE2/J.
const REGEX_BYTES_MAX: usize = 1 << 20;
/// How many classes such as `\pL` an expression may have: each one copies a Unicode table.
const UNICODE_CLASSES_MAX: usize = 64;

/// Returns an expression that matches whole names only. Fails if `regex` is invalid or exceeds a limit.
pub(super) fn compile(regex: &str) -> Result<Regex, InvalidRegex> {
    // Parsed by itself first: an unbalanced `)` would escape the anchors.
    let parsed = Parser::new().parse(regex).map_err(|error| invalid(error.kind()))?;
    let classes = ast::visit(&parsed, UnicodeClasses(Vec::new()))?;
    let mut ascii = regex.to_owned();
    for span in classes.iter().rev() {
        let range = span.start.offset..span.end.offset;
        ascii.replace_range(range.clone(), &ascii_class(&regex[range])?);
    }
    RegexBuilder::new(&format!("^(?:{ascii})$")).unicode(false).size_limit(REGEX_BYTES_MAX).build().map_err(invalid)
}

fn invalid(reason: impl std::fmt::Display) -> InvalidRegex {
    InvalidRegex { reason: reason.to_string() }
}

/// The ASCII members of a Unicode class, as a class in brackets.
fn ascii_class(unicode_class: &str) -> Result<String, InvalidRegex> {
    let parsed = regex_syntax::parse(unicode_class).map_err(invalid)?;
    // No name has a byte above 0x7F. It keeps the brackets from being empty.
    let mut members = vec![r"\xFF".to_owned()];
    if let HirKind::Class(Class::Unicode(class)) = parsed.kind() {
        for range in class.ranges().iter().filter(|range| range.start().is_ascii()) {
            members.push(format!(r"\x{:02X}-\x{:02X}", u32::from(range.start()), u32::from(range.end()).min(0x7F)));
        }
    }
    Ok(format!("[{}]", members.concat()))
}

/// Collects the positions of the Unicode classes, in order. Rejects the flag `u`, as RE2/J does.
struct UnicodeClasses(Vec<Span>);

impl Visitor for UnicodeClasses {
    type Output = Vec<Span>;
    type Err = InvalidRegex;

    fn finish(self) -> Result<Vec<Span>, InvalidRegex> {
        if self.0.len() > UNICODE_CLASSES_MAX {
            return Err(invalid(format!("more than {UNICODE_CLASSES_MAX} Unicode classes")));
        }
        Ok(self.0)
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), InvalidRegex> {
        if let Ast::ClassUnicode(class) = node {
            self.0.push(class.span);
        }
        let flags = match node {
            Ast::Flags(set) => Some(&set.flags),
            Ast::Group(group) => group.flags(),
            _ => None,
        };
        if flags.is_some_and(|flags| flags.flag_state(Flag::Unicode).is_some()) {
            return Err(invalid("the flag u is not supported"));
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), InvalidRegex> {
        if let ClassSetItem::Unicode(class) = item {
            self.0.push(class.span);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regex_matches_when_it_uses_common_re2_syntax() {
        let names: Vec<String> = (0..500).map(|number| format!("orders-{number}")).collect();
        let alternation = names.join("|");
        for regex in [".+", r"\w+-\d", "[^x]*", "(?i)ORDERS-1", r"\pL+\PL\p{N}", r"[\p{Ll}\d-]+", alternation.as_str()]
        {
            assert!(compile(regex).is_ok_and(|whole| whole.is_match(b"orders-1")), "{regex}");
        }
        assert!(compile(r"\p{Greek}+").is_ok_and(|whole| !whole.is_match(b"orders")));
    }

    #[test]
    fn regex_is_rejected_when_it_needs_costly_unicode_tables() {
        let many = format!("(?i){}", r"\p{Any}".repeat(4_600));
        for regex in [many.as_str(), r"(?iu)[\S]", r"(?u:\w)"] {
            assert!(compile(regex).is_err(), "{regex:.20}");
        }
    }
}
