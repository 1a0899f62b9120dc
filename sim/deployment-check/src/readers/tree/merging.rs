//! Pure. Merges trees as Compose merges its files, and a service with the one that it extends ("Merge and override" in
//! the Compose Specification).

use super::{Content, MergeTag, Tree};
use collections::SortedMap;

/// The keys whose lists replace earlier ones. Other lists are joined.
const COMMAND_KEYS: [&str; 3] = ["command", "entrypoint", "test"];
/// The keys of lists in which the same text can be another path, because it is relative to another file.
const PATH_KEYS: [&str; 3] = ["env_file", "tmpfs", "volumes"];

impl Tree {
    /// Returns a mapping that has the place of this value.
    pub fn with_entries(&self, entries: SortedMap<String, Self>) -> Self {
        self.with_content(Content::Map(entries))
    }

    /// Returns a scalar that has the place of this value.
    pub fn with_text(&self, text: String) -> Self {
        self.with_content(Content::Text(text))
    }

    fn with_content(&self, content: Content) -> Self {
        Self {
            file: self.file.clone(),
            line: self.line,
            content,
            tag: self.tag,
            is_plain: false,
            is_kept_as_list: false,
        }
    }

    /// Sets a key of a mapping, or removes it.
    pub fn set(&mut self, key: &str, value: Option<Self>) {
        if let Content::Map(entries) = &mut self.content {
            match value {
                Some(value) => drop(entries.insert(key.into(), value)),
                None => drop(entries.remove(key)),
            }
        }
    }

    /// Returns a list of `NAME=VALUE` and `NAME` as a mapping, and any other value as it is.
    pub fn as_mapping(&self) -> Self {
        let Content::List(items) = &self.content else { return self.clone() };
        let entry = |item: &Self| match item.text()?.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), item.with_text(value.into()))),
            None => Some((item.text()?.to_owned(), item.with_content(Content::Null))),
        };
        Self { is_kept_as_list: true, ..self.with_entries(items.iter().filter_map(entry).collect()) }
    }

    /// Removes the values at whose places `later` has `!override` or `!reset`.
    pub fn discard_replaced_by(&mut self, later: &Self) {
        let Content::Map(entries) = &mut self.content else { return };
        for (key, value) in later.entries().filter(|_| !self.is_kept_as_list) {
            if value.tag.is_some() {
                entries.remove(key);
            } else if let Some(own) = entries.get_mut(key) {
                own.discard_replaced_by(value);
            }
        }
    }

    /// Returns the value without its tags, and without the parts that have `!reset`.
    pub fn without_tags(&self) -> Self {
        let is_kept = |value: &Self| value.tag != Some(MergeTag::Reset);
        let content = match &self.content {
            Content::List(items) => {
                Content::List(items.iter().filter(|item| is_kept(item)).map(Self::without_tags).collect())
            }
            Content::Map(entries) => {
                let kept = entries.iter().filter(|(_, value)| is_kept(value));
                Content::Map(kept.map(|(key, value)| (key.clone(), value.without_tags())).collect())
            }
            scalar => scalar.clone(),
        };
        Self { tag: None, is_kept_as_list: self.is_kept_as_list, ..self.with_content(content) }
    }

    /// Lays the entries of a later mapping over those of this one.
    pub fn merge(&mut self, later: &Self) {
        let Content::Map(entries) = &mut self.content else { return };
        for (key, value) in later.entries() {
            let merged = match entries.remove(key) {
                Some(earlier) if !COMMAND_KEYS.contains(&key.as_str()) => earlier.joined(key, value),
                _ => value.clone(),
            };
            entries.insert(key.clone(), merged);
        }
    }

    fn joined(self, key: &str, later: &Self) -> Self {
        match (&self.content, &later.content) {
            (Content::Map(_) | Content::List(_), Content::Null) => self,
            (Content::Map(_), Content::Map(_) | Content::List(_)) | (Content::List(_), Content::Map(_)) => {
                let mut mapping = self.as_mapping();
                mapping.merge(&later.as_mapping());
                Self { is_kept_as_list: key == "environment", ..mapping }
            }
            _ if PATH_KEYS.contains(&key) => self.with_content(Content::List([self.items(), later.items()].concat())),
            (Content::List(_), _) | (_, Content::List(_)) => self.with_items_of(later),
            _ => later.clone(),
        }
    }

    /// An item that both lists have keeps its earlier position.
    fn with_items_of(&self, later: &Self) -> Self {
        let mut items = self.items().to_vec();
        for item in later.items() {
            if items.iter().all(|known| known.canonical_text() != item.canonical_text()) {
                items.push(item.clone());
            }
        }
        self.with_content(Content::List(items))
    }
}
