//! Pure. For tests: each way to edit or to remove one leaf of a file.

use super::{Content, Tree, parse};
use serde_json::Value;

/// Returns a description of each edit, with the text of the file after it.
pub(crate) fn variants(name: &str, text: &str) -> Vec<(String, String)> {
    if name.ends_with(".properties") {
        return variants_of_lines(text);
    }
    let documents = Value::Array(parse(name, text).unwrap().iter().map(json).collect());
    let mut pointers = Vec::new();
    add_leaves(&documents, String::new(), &mut pointers);

    let written = |documents: &Value| {
        let texts = documents.as_array().unwrap().iter().map(|document| format!("{document:#}\n"));
        Vec::from_iter(texts).join("---\n")
    };
    let mut variants = Vec::new();
    for pointer in pointers {
        let mut edited = documents.clone();
        let leaf = edited.pointer_mut(&pointer).unwrap();
        *leaf = other_value(leaf.as_str().unwrap_or_default()).into();
        variants.push((format!("edit {pointer}"), written(&edited)));

        let (parent, key) = pointer.rsplit_once('/').unwrap();
        let mut removed = documents.clone();
        match removed.pointer_mut(parent).unwrap() {
            Value::Array(items) => drop(items.remove(key.parse().unwrap())),
            parent => drop(parent.as_object_mut().unwrap().remove(&key.replace("~1", "/"))),
        }
        variants.push((format!("remove {pointer}"), written(&removed)));
    }
    variants
}

fn variants_of_lines(text: &str) -> Vec<(String, String)> {
    let mut variants = Vec::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (key, value) = line.split_once('=').unwrap();
        variants.push((format!("edit {key}"), text.replace(line, &format!("{key}={}", other_value(value)))));
        variants.push((format!("remove {key}"), text.replace(line, "")));
    }
    variants
}

fn other_value(value: &str) -> String {
    match (value, value.parse::<i64>()) {
        ("true" | "false", _) => (value == "false").to_string(),
        (_, Ok(1)) => "2".into(),
        (_, Ok(number)) => (number - 1).to_string(),
        _ => format!("{value}x"),
    }
}

fn json(tree: &Tree) -> Value {
    match &tree.content {
        Content::Null => Value::Null,
        Content::Text(text) => text.as_str().into(),
        Content::List(items) => items.iter().map(json).collect(),
        Content::Map(entries) => entries.iter().map(|(key, value)| (key.clone(), json(value))).collect(),
    }
}

fn add_leaves(value: &Value, pointer: String, pointers: &mut Vec<String>) {
    let children: Vec<(String, &Value)> = match value {
        Value::Array(items) => items.iter().enumerate().map(|(index, item)| (index.to_string(), item)).collect(),
        Value::Object(entries) => entries.iter().map(|(key, child)| (key.replace('/', "~1"), child)).collect(),
        _ => Vec::new(),
    };
    if children.is_empty() {
        pointers.push(pointer.clone());
    }
    for (key, child) in children {
        add_leaves(child, format!("{pointer}/{key}"), pointers);
    }
}
