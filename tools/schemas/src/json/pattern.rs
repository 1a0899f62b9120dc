//! Pure. The regular expressions of `pattern` and `patternProperties`. They match in linear time, so a schema with
//! look-around or a backreference can be registered, but cannot validate a record.

use std::cell::RefCell;

use collections::SortedMap;
use regex::Regex;
use regex_syntax::ast::ErrorKind;
use regex_syntax::hir::{Class, Hir, HirKind};

use super::{Node, NodeId};
use crate::budget::Budget;
use crate::error::{Failure, Result, fail};

const PATTERN_BYTES_MAX: usize = 8192;
const NESTING_MAX: u32 = 40;
/// A compiled expression has several automata and their caches, however short it is.
const STEPS_PER_PATTERN: usize = 200;
/// To ignore case, the parser visits each character of a class, which can be all of Unicode.
const STEPS_PER_CASELESS_CLASS: usize = 10_000;

pub(super) struct Pattern {
    /// In the syntax of the crate `regex`.
    pub text: String,
    tree: Hir,
    /// About the number of states of its automaton.
    size: usize,
}

/// Rejects what is an error in every dialect.
pub(super) fn check_syntax(pattern: &str) -> Result<()> {
    if pattern.len() > PATTERN_BYTES_MAX {
        fail!("too large: the limit for a pattern is {PATTERN_BYTES_MAX} bytes");
    }
    match regex_syntax::ast::parse::Parser::new().parse(&translate(pattern)) {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::GroupUnclosed | ErrorKind::GroupUnopened | ErrorKind::ClassUnclosed
            ) =>
        {
            fail!("{} in the pattern `{pattern}`", error.kind())
        }
        _ => Ok(()),
    }
}

/// In ECMA-262, `\d` and `\w` are ASCII, and a class has no nested classes or operators.
fn translate(pattern: &str) -> String {
    let mut text = String::new();
    let mut in_class = false;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some(class @ ('d' | 'D' | 'w' | 'W' | 's' | 'S')) => {
                    let members = match class.to_ascii_lowercase() {
                        'd' => "0-9",
                        'w' => "0-9A-Za-z_",
                        _ => "\\t-\\r\\p{Z}\\uFEFF",
                    };
                    text.extend([if class.is_uppercase() { "[^" } else { "[" }, members, "]"]);
                }
                Some(plain @ ('<' | '>')) => text.push(plain),
                escaped => text.extend(['\\'].into_iter().chain(escaped)),
            },
            '[' | '&' | '~' if in_class => text.extend(['\\', character]),
            _ => {
                in_class = character == '[' || in_class && character != ']';
                text.push(character);
            }
        }
    }
    text
}

impl Pattern {
    /// Also pays for compiling it.
    pub fn new(pattern: &str, budget: &Budget) -> Result<Pattern> {
        budget.spend(STEPS_PER_PATTERN + pattern.len())?;
        let text = translate(pattern);
        let mut flags = text.split("(?").skip(1).flat_map(|group| group.chars().take_while(char::is_ascii_alphabetic));
        if flags.any(|flag| flag == 'i') {
            budget.spend(STEPS_PER_CASELESS_CLASS * text.matches(['[', '\\']).count())?;
        }
        let Ok(tree) = regex_syntax::ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(&text) else {
            fail!(
                "a pattern is not supported: write it without look-around, backreferences and deep nesting: {pattern}"
            );
        };
        let size = size(&tree);
        budget.spend(size)?;
        Ok(Pattern { text, tree, size })
    }

    /// At worst, a match visits each state for each byte.
    pub fn spend_on_match(&self, text: &str, budget: &Budget) -> Result<()> {
        budget.spend(1 + text.len().saturating_mul(self.size) / 1024)
    }

    /// A text that probably matches. Repetitions make it longer by about `extra` characters.
    pub fn example(&self, mut extra: usize, variant: usize, budget: &Budget) -> Result<String> {
        let mut text = String::new();
        generate(&self.tree, &mut extra, variant, &mut text, budget).map(|()| text)
    }
}

fn size(tree: &Hir) -> usize {
    let parts = tree.kind().subs().iter().map(size).fold(1, usize::saturating_add);
    match tree.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Class(Class::Unicode(class)) => class.iter().map(|range| range.end().len_utf8()).sum(),
        HirKind::Repetition(repetition) => {
            parts.saturating_mul(repetition.max.unwrap_or(repetition.min).max(1) as usize)
        }
        _ => parts,
    }
}

fn generate(tree: &Hir, extra: &mut usize, variant: usize, text: &mut String, budget: &Budget) -> Result<()> {
    budget.spend(1)?;
    match tree.kind() {
        HirKind::Literal(literal) => {
            budget.spend_on_bytes(literal.0.len())?;
            text.push_str(&String::from_utf8_lossy(&literal.0));
        }
        HirKind::Class(Class::Unicode(class)) => {
            let readable = ('a'..='z').chain('A'..='Z').chain('1'..='9').chain(' '..='~');
            let mut members = readable.filter(|c| class.iter().any(|range| (range.start()..=range.end()).contains(c)));
            text.extend(members.nth(variant).or(class.iter().next().map(|range| range.start())));
        }
        HirKind::Repetition(repetition) => {
            let more = repetition.max.map_or(*extra, |max| (*extra).min((max - repetition.min) as usize));
            *extra -= more;
            for _ in 0..more.saturating_add(repetition.min as usize) {
                generate(&repetition.sub, extra, variant, text, budget)?;
            }
        }
        HirKind::Alternation(choices) => generate(&choices[variant % choices.len()], extra, variant, text, budget)?,
        other => other.subs().iter().try_for_each(|part| generate(part, extra, variant, text, budget))?,
    }
    Ok(())
}

/// Matches the names of properties, and compiles each pattern once.
#[derive(Default)]
pub(super) struct PropertyMatcher(RefCell<SortedMap<String, (Pattern, Regex)>>);

impl PropertyMatcher {
    /// All the schemas that `node` applies to the property `name`: at least one.
    pub fn schemas(&self, node: &Node, name: &str, budget: &Budget) -> Result<Vec<NodeId>> {
        let mut schemas = Vec::from_iter(node.entry("properties", name));
        let mut compiled = self.0.borrow_mut();
        for (text, id) in node.entries("patternProperties") {
            if !compiled.contains_key(text) {
                let pattern = Pattern::new(text, budget)?;
                let regex = Regex::new(&pattern.text).map_err(Failure::new)?;
                compiled.insert(text.to_owned(), (pattern, regex));
            }
            let (pattern, regex) = &compiled[text];
            pattern.spend_on_match(name, budget)?;
            if regex.is_match(name) {
                schemas.push(id);
            }
        }
        if schemas.is_empty() {
            schemas.push(node.child_or_anything("additionalProperties"));
        }
        Ok(schemas)
    }
}
