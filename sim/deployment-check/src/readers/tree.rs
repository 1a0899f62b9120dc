//! Pure. YAML and JSON documents as trees whose values know their line.
//!
//! Aliases and merge keys (`<<`) are expanded, so a value from an anchor has the anchor's line. Scalars stay text, so
//! the version `3.10` does not become the number 3.1.

mod merging;
#[cfg(test)]
pub(super) mod variants;

use super::variables;
use crate::model::{Declaration, Origin, Setting, Settings, path};
use collections::{SortedMap, SortedSet};
use granit_parser::{Event, Parser, ScalarStyle};
use scenario::ScenarioError;
use std::rc::Rc;

/// The most bytes that the anchors and aliases of a file may copy. Nested aliases grow exponentially.
const COPIED_BYTES_MAX: usize = 32 << 20;
/// The deepest nesting, also through aliases. It bounds every recursion over a tree.
const DEPTH_MAX: usize = 128;
/// No property has a longer key. Each value of a mapping repeats the keys above it, so their length needs a bound.
const KEY_BYTES_MAX: usize = 256;
/// The keys that identify the items of a list in Kubernetes, so that their order does not matter.
const ITEM_KEYS: [&str; 5] = ["name", "id", "topologyKey", "podAffinityTerm.topologyKey", "key"];

/// A value of a document.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    file: Rc<str>,
    line: usize,
    content: Content,
    tag: Option<MergeTag>,
    /// Whether it is a scalar without quotes.
    is_plain: bool,
    /// Whether it is a mapping that Compose keeps as a list, in which no tag can address a key.
    is_kept_as_list: bool,
}

/// A tag with which a Compose file discards what earlier files have at a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MergeTag {
    /// The tagged value takes its place.
    Override,
    /// Nothing does.
    Reset,
}

#[derive(Clone, Debug)]
enum Content {
    Null,
    Text(String),
    List(Vec<Tree>),
    Map(SortedMap<String, Tree>),
}

impl Tree {
    pub fn origin(&self) -> Origin {
        Origin::at(&self.file, self.line)
    }

    /// Returns the value of a key, unless it is null.
    pub fn get(&self, key: &str) -> Option<&Self> {
        let child = match &self.content {
            Content::Map(entries) => entries.get(key),
            Content::List(items) => items.get(key.parse::<usize>().ok()?),
            Content::Null | Content::Text(_) => None,
        };
        child.filter(|child| !matches!(child.content, Content::Null))
    }

    /// Follows keys and indexes that are separated by dots.
    pub fn at(&self, path: &str) -> Option<&Self> {
        path.split('.').try_fold(self, Self::get)
    }

    pub fn text(&self) -> Option<&str> {
        if let Content::Text(text) = &self.content { Some(text) } else { None }
    }

    pub fn text_at(&self, path: &str) -> Option<&str> {
        self.at(path)?.text()
    }

    /// Returns the items of a list. Any other value counts as a list of one.
    pub fn items(&self) -> &[Self] {
        match &self.content {
            Content::List(items) => items,
            Content::Null => &[],
            Content::Text(_) | Content::Map(_) => std::slice::from_ref(self),
        }
    }

    pub fn items_at(&self, path: &str) -> &[Self] {
        self.at(path).map(Self::items).unwrap_or_default()
    }

    pub fn texts_at(&self, path: &str) -> Vec<&str> {
        self.items_at(path).iter().filter_map(Self::text).collect()
    }

    /// Returns the entries of a mapping, and nothing for any other value.
    pub fn entries(&self) -> impl Iterator<Item = (&String, &Self)> {
        let entries = if let Content::Map(entries) = &self.content { Some(entries) } else { None };
        entries.into_iter().flatten()
    }

    pub fn setting_at(&self, path: &str) -> Option<Setting> {
        let value = self.at(path)?;
        Some(Setting::stated(value.text()?.trim().to_owned(), value.origin()))
    }

    /// Returns the number at `path`, if there is a value.
    ///
    /// # Errors
    /// The value is no integer in the range.
    pub fn number_at(&self, path: &str, min: i32, max: i32) -> Result<Option<Setting<i32>>, ScenarioError> {
        let Some(value) = self.at(path) else { return Ok(None) };
        let text = value.text().unwrap_or_default();
        if let Some(name) = variables::unresolved(text) {
            return Err(value.origin().error(format!("{path} depends on the variable {name}: add --var {name}=VALUE")));
        }
        match text.trim().parse() {
            Ok(number) if (min..=max).contains(&number) => Ok(Some(Setting::stated(number, value.origin()))),
            _ => Err(value.origin().error(format!("{path} is invalid: write a number from {min} to {max}"))),
        }
    }

    /// Returns a mapping as properties: nested keys are joined with dots, and the items of a list with commas.
    pub fn flatten(&self) -> Settings {
        let mut settings = Settings::new();
        self.flatten_into("", &mut settings);
        settings
    }

    /// Like [`Self::flatten`], as Spring Boot reads YAML: `yes` and `off` are booleans, and a key without a value is empty.
    pub fn flatten_for_spring(&self) -> Settings {
        let mut document = self.clone();
        document.convert_for_spring();
        document.flatten()
    }

    fn convert_for_spring(&mut self) {
        match &mut self.content {
            Content::Null => self.content = Content::Text(String::new()),
            Content::Text(text) if self.is_plain => match text.as_str() {
                "yes" | "Yes" | "YES" | "on" | "On" | "ON" => *text = "true".into(),
                "no" | "No" | "NO" | "off" | "Off" | "OFF" => *text = "false".into(),
                _ => {}
            },
            Content::Text(_) | Content::List(_) => {}
            Content::Map(entries) => {
                for value in entries.values_mut() {
                    value.convert_for_spring();
                }
            }
        }
    }

    fn flatten_into(&self, prefix: &str, settings: &mut Settings) {
        for (name, value) in self.entries().filter(|(name, _)| prefix.len() + name.len() <= KEY_BYTES_MAX) {
            let key = format!("{prefix}{name}");
            value.flatten_into(&format!("{key}."), settings);
            let texts: Vec<&str> = value.items().iter().filter_map(Self::text).map(str::trim).collect();
            if !texts.is_empty() {
                settings.insert(key, Setting::stated(texts.join(","), value.origin()));
            }
        }
    }

    /// Adds the leaves to a declaration, below the path `at`. An empty mapping is a leaf too.
    pub fn declare(&self, at: &str, declaration: &mut Declaration) {
        // As with `flatten`, each leaf repeats the keys above it.
        let is_too_deep = at.len() > 2 * KEY_BYTES_MAX;
        let children = match &self.content {
            Content::Null => return,
            Content::Text(text) => return declaration.add(at.into(), text.trim(), &self.origin()),
            _ if is_too_deep => return declaration.add(at.into(), self.canonical_text(), &self.origin()),
            Content::List(items) if items.iter().all(|item| item.text().is_some()) => {
                let texts = Vec::from_iter(items.iter().filter_map(Self::text));
                return declaration.add(at.into(), texts.join(","), &self.origin());
            }
            Content::List(items) => item_names(items).into_iter().zip(items).collect(),
            Content::Map(entries) => Vec::from_iter(entries.iter().map(|(key, value)| (key.clone(), value))),
        };
        if children.is_empty() {
            declaration.add(at.into(), "", &self.origin());
        }
        for (key, child) in children {
            child.declare(&path::child(at, &key), declaration);
        }
    }

    /// Returns the value in one line, which is the same whatever its comments, its layout and the order of its keys.
    pub fn canonical_text(&self) -> String {
        match &self.content {
            Content::Null => String::new(),
            Content::Text(text) => format!("{text:?}"),
            Content::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(Self::canonical_text)).join(", ")),
            Content::Map(_) => {
                let entries = self.entries().map(|(key, value)| format!("{key}: {}", value.canonical_text()));
                format!("{{{}}}", Vec::from_iter(entries).join(", "))
            }
        }
    }

    /// Replaces the text of every scalar.
    pub fn rewrite(&mut self, replacement: &dyn Fn(&str) -> String) {
        match &mut self.content {
            Content::Null => {}
            Content::Text(text) => *text = replacement(text),
            Content::List(items) => {
                for item in items {
                    item.rewrite(replacement);
                }
            }
            Content::Map(entries) => {
                for value in entries.values_mut() {
                    value.rewrite(replacement);
                }
            }
        }
    }

    /// Returns the memory that a copy takes, or `None` if the tree has more than `levels` levels.
    fn bytes(&self, levels: usize) -> Option<usize> {
        let below = levels.checked_sub(1)?;
        let content: Option<usize> = match &self.content {
            Content::Null => Some(0),
            Content::Text(text) => Some(text.len()),
            Content::List(items) => items.iter().map(|item| item.bytes(below)).sum(),
            Content::Map(entries) => entries.iter().map(|(key, value)| Some(key.len() + value.bytes(below)?)).sum(),
        };
        Some(size_of::<Self>() + content?)
    }
}

/// Returns what identifies each item of a list, or else their indexes.
fn item_names(items: &[Tree]) -> Vec<String> {
    let name = |item: &Tree| ITEM_KEYS.iter().find_map(|key| item.text_at(key)).map(String::from);
    let names = Vec::from_iter(items.iter().filter_map(name));
    if SortedSet::from_iter(&names).len() == items.len() {
        return names;
    }
    (0..items.len()).map(|index| index.to_string()).collect()
}

/// Returns the documents of a YAML or JSON file, without the empty ones.
///
/// # Errors
/// The syntax is invalid, or the file is nested too deeply or expands too much.
pub(super) fn parse(path: &str, text: &str) -> Result<Vec<Tree>, ScenarioError> {
    Ok(build(path, text)?.documents)
}

/// Like [`parse`], but refuses a mapping that has a key twice, as Compose and Spring Boot do.
pub(super) fn parse_with_unique_keys(path: &str, text: &str) -> Result<Vec<Tree>, ScenarioError> {
    let builder = build(path, text)?;
    match builder.repeated_key {
        Some(key) => Err(key.origin().error(format!("the key {} is here twice", key.text().unwrap_or_default()))),
        None => Ok(builder.documents),
    }
}

fn build(path: &str, text: &str) -> Result<Builder, ScenarioError> {
    let mut builder = Builder { file: path.into(), ..Builder::default() };
    for next in Parser::new_from_str(text) {
        let (event, span) = next.map_err(|error| {
            Origin::at(path, error.marker().line()).error(format!("this is not valid YAML or JSON: {}", error.info()))
        })?;
        let line = span.start.line();
        if builder.accept(&event, line).is_none() {
            let message = "the values or aliases are nested too deeply: write the file without aliases of aliases";
            return Err(Origin::at(path, line).error(message));
        }
    }
    builder.documents.retain(|document| !matches!(document.content, Content::Null));
    Ok(builder)
}

#[derive(Default)]
struct Builder {
    file: Rc<str>,
    documents: Vec<Tree>,
    open: Vec<OpenCollection>,
    anchors: SortedMap<usize, Tree>,
    copied_bytes: usize,
    repeated_key: Option<Tree>,
}

/// A list or a mapping whose end is still to come.
struct OpenCollection {
    tree: Tree,
    anchor: Option<usize>,
    /// In a mapping, keys and values alternate.
    children: Vec<Tree>,
}

impl Builder {
    /// Returns `None` if a limit is exceeded, or if an alias is within its own anchor.
    fn accept(&mut self, event: &Event<'_>, line: usize) -> Option<()> {
        let tag = match event.tag().map(|tag| tag.suffix()) {
            Some("override") => Some(MergeTag::Override),
            Some("reset") => Some(MergeTag::Reset),
            _ => None,
        };
        let mut tree = Tree {
            file: self.file.clone(),
            line,
            content: Content::Null,
            tag,
            is_plain: false,
            is_kept_as_list: false,
        };
        match event {
            Event::Scalar { value, style, .. } => {
                tree.is_plain = matches!(style, ScalarStyle::Plain { .. });
                tree.content = if tree.is_plain { unquoted(value) } else { Content::Text(value.to_string()) };
                self.finish(tree, event.anchor_id())
            }
            Event::Alias { anchor_id, .. } => {
                let copy = self.anchors.get(anchor_id)?.clone();
                self.count_copy(&copy)?;
                self.finish(copy, None)
            }
            Event::SequenceStart { .. } | Event::MappingStart { .. } => {
                self.open.push(OpenCollection { tree, anchor: event.anchor_id(), children: Vec::new() });
                (self.open.len() < DEPTH_MAX).then_some(())
            }
            Event::SequenceEnd { .. } => {
                let list = self.open.pop()?;
                self.finish(Tree { content: Content::List(list.children), ..list.tree }, list.anchor)
            }
            Event::MappingEnd { .. } => {
                let map = self.open.pop()?;
                let mut names = SortedSet::new();
                let is_repeated =
                    |key: &&Tree| key.text().is_some_and(|name| name != "<<" && !names.insert(name.to_owned()));
                let repeated = map.children.iter().step_by(2).find(is_repeated);
                self.repeated_key = self.repeated_key.take().or_else(|| repeated.cloned());
                self.finish(Tree { content: Content::Map(pair_up(map.children)), ..map.tree }, map.anchor)
            }
            _ => Some(()),
        }
    }

    fn count_copy(&mut self, tree: &Tree) -> Option<()> {
        self.copied_bytes += tree.bytes(DEPTH_MAX - self.open.len())?;
        (self.copied_bytes <= COPIED_BYTES_MAX).then_some(())
    }

    fn finish(&mut self, tree: Tree, anchor: Option<usize>) -> Option<()> {
        if let Some(anchor) = anchor {
            self.count_copy(&tree)?;
            self.anchors.insert(anchor, tree.clone());
        }
        match self.open.last_mut() {
            Some(parent) => parent.children.push(tree),
            None => self.documents.push(tree),
        }
        Some(())
    }
}

/// Reads a scalar without quotes. A whole number may be written as `604_800_000`, or by Helm as `6.048e+08`. The
/// parsers of Compose, Kubernetes and Spring Boot all take `010` for an octal number.
fn unquoted(text: &str) -> Content {
    if matches!(text, "" | "~" | "null" | "Null" | "NULL") {
        return Content::Null;
    }
    let number: Option<i64> = if text.contains("e+") {
        text.parse::<f64>().ok().and_then(|number| number.to_string().parse().ok())
    } else if let Some(digits) = text.strip_prefix("0x") {
        i64::from_str_radix(digits, 16).ok()
    } else if let Some(digits) = text.strip_prefix('0').filter(|rest| rest.bytes().all(|it| it.is_ascii_digit())) {
        i64::from_str_radix(digits, 8).ok()
    } else if text.contains('_') {
        text.replace('_', "").parse().ok()
    } else {
        None
    };
    Content::Text(number.map_or_else(|| text.to_owned(), |number| number.to_string()))
}

/// Builds a mapping. Its own keys override merged ones, and an earlier merged mapping overrides a later one.
fn pair_up(children: Vec<Tree>) -> SortedMap<String, Tree> {
    let mut entries = SortedMap::new();
    let mut merged = Vec::new();
    let mut children = children.into_iter();
    while let (Some(key), Some(value)) = (children.next(), children.next()) {
        // Spring's `[linger.ms]: 5` is a list to YAML.
        match key.items().first().and_then(Tree::text) {
            Some("<<") => merged.push(value),
            Some(name) => drop(entries.insert(name.to_owned(), Tree { line: key.line, ..value })),
            None => {}
        }
    }

    for (name, value) in merged.iter().flat_map(Tree::items).flat_map(Tree::entries) {
        let own = entries.entry(name.clone()).or_insert_with(|| value.clone());
        // Compose removes a key with `!reset` before it merges, which uncovers the merged value.
        if own.tag == Some(MergeTag::Reset) && value.tag.is_none() {
            *own = Tree { tag: Some(MergeTag::Override), ..value.clone() };
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_value_keeps_line_of_anchor_unless_overridden() {
        let text = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc:\n  x: 3.10\n  <<: [*a, *b]";
        let settings = parse("f", text).unwrap()[0].flatten();
        for (key, value, line) in [("c.x", "3.10", 4), ("c.y", "1", 1), ("c.z", "2", 2)] {
            assert_eq!(settings[key], Setting::stated(value.to_owned(), Origin::at("f", line)));
        }
    }

    #[test]
    fn whole_number_has_only_digits_unless_quoted() {
        let documents = parse("f", "a: [6.048e+08, 1_000, '1_000', 1.55e+01, 010, 0x10]").unwrap();
        assert_eq!(documents[0].texts_at("a"), ["604800000", "1000", "1_000", "1.55e+01", "8", "16"]);
    }

    #[test]
    fn parser_rejects_exponential_deep_and_circular_aliases() {
        let chain = |item: &str| {
            let level = |n: usize| format!("a{n}: &a{n} [{}]\n", item.replace('N', &(n - 1).to_string()));
            format!("a0: &a0 x\n{}", (1..200).map(level).collect::<String>())
        };
        for text in [chain("*aN, *aN, *aN"), chain("*aN"), "&a [*a]".into(), "- ".repeat(200)] {
            assert!(parse("f", &text).unwrap_err().message.contains("nested too deeply"));
        }
    }

    #[test]
    fn parser_accepts_indentation_that_other_tools_accept() {
        for text in ["a:\n  b: [\n  x\n  ]", "a:\n  b: \"x\n  y\"", "{\n\t\"a\":{\"b\":\"\\/\\ud83d\\ude00\"}\n}"] {
            assert!(parse("f", text).unwrap()[0].at("a.b").is_some(), "{text}");
        }
    }
}
