//! Pure. One document of a Spring application's configuration, and the profiles with which it applies.

use crate::{
    model::{Setting, Settings},
    readers::{
        Context,
        variables::{self, Syntax},
    },
};
use collections::SortedMap;
use metadata::config::file::split_list;

const GROUP: &str = "spring.profiles.group.";

/// Returns the form in which Spring compares keys, so that `batch-size`, `batchSize` and `batch_size` are equal.
pub(super) fn relaxed(key: &str) -> String {
    key.replace(['-', '_'], "").to_lowercase()
}

/// A property with its key as written, but with dots for brackets.
#[derive(Clone)]
pub(super) struct SpringProperty {
    pub key: String,
    pub setting: Setting,
}

pub(super) struct Document {
    /// The properties by their relaxed key.
    pub properties: SortedMap<String, SpringProperty>,
}

impl Document {
    pub fn new(settings: &Settings) -> Self {
        let mut properties: SortedMap<String, SpringProperty> = SortedMap::new();
        for (written, setting) in settings {
            let dotted = written.replace(".[", ".").replace('[', ".").replace(']', "");
            let list =
                dotted.rsplit_once('.').filter(|(_, index)| written.ends_with(']') && index.parse::<u8>().is_ok());
            let key = list.map_or(dotted.as_str(), |(list, _)| list);
            let mut setting = setting.clone();
            if let Some(earlier) = properties.get(&relaxed(key)).filter(|_| list.is_some()) {
                setting.value = format!("{},{}", earlier.setting.value, setting.value);
            }
            // Of two spellings, that with dashes counts.
            let is_canonical = |key: &str| !key.contains(|symbol: char| symbol.is_uppercase() || symbol == '_');
            if !is_canonical(key) && properties.get(&relaxed(key)).is_some_and(|other| is_canonical(&other.key)) {
                continue;
            }
            properties.insert(relaxed(key), SpringProperty { key: key.into(), setting });
        }
        Self { properties }
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.properties.get(&relaxed(key)).map(|property| property.setting.value.as_str())
    }

    /// Returns the items of a list, of which some may have a placeholder without a value.
    pub fn items(&self, key: &str, context: &Context<'_>) -> Vec<String> {
        let lookup =
            |name: &str| context.variable(name).or_else(|| self.get(name).filter(|_| name != key).map(String::from));
        let text = variables::expand(self.get(key).unwrap_or_default(), Syntax::Spring, &lookup);
        split_list(&text).map(String::from).collect()
    }

    /// Returns the items of a list that are known.
    pub fn list(&self, key: &str, context: &Context<'_>) -> Vec<String> {
        self.items(key, context).into_iter().filter(|item| variables::unresolved(item).is_none()).collect()
    }

    /// Returns the expression for the profiles with which it applies. Before Spring Boot 2.4, the key was another.
    pub fn condition(&self) -> Option<&str> {
        self.get("spring.config.activate.on-profile").or(self.get("spring.profiles"))
    }

    /// Returns whether it applies with these profiles. Before they are known, no document with a condition does.
    pub fn applies(&self, active: Option<&[String]>) -> bool {
        self.condition().is_none_or(|condition| active.is_some_and(|active| holds(condition, active)))
    }

    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.properties.values().filter_map(|property| property.key.strip_prefix(GROUP))
    }
}

/// Evaluates an expression such as `prod & !(eu | us)`. A comma is another way to write `|`.
fn holds(expression: &str, active: &[String]) -> bool {
    let mut expression = expression.to_owned();
    while let Some((before, rest)) = expression.rsplit_once('(') {
        let (inner, after) = rest.split_once(')').unwrap_or((rest, ""));
        // No profile has an empty name, so that stands for false, and its negation for true.
        let value = if holds(inner, active) { "!" } else { "" };
        expression = format!("{before}{value}{after}");
    }
    let is_true = |term: &str| {
        let is_negated = term.matches('!').count() % 2 == 1;
        active.iter().any(|profile| profile == term.trim_matches(['!', ' '])) != is_negated
    };
    expression.split([',', '|']).any(|alternative| alternative.split('&').all(is_true))
}

pub(super) fn names_in(expression: &str) -> impl Iterator<Item = &str> {
    expression.split([',', '|', '&', '!', '(', ')', ' ']).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_expression_follows_its_operators() {
        let active = ["prod".to_owned(), "eu".to_owned()];
        for expression in ["prod", "dev, eu", "!dev", "prod & (us | eu)", "!(dev | us)"] {
            assert!(holds(expression, &active), "{expression}");
        }
        for expression in ["dev", "!prod", "prod & us", "prod & !(us | eu)", "("] {
            assert!(!holds(expression, &active), "{expression}");
        }
    }
}
