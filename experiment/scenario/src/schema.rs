//! Pure. The JSON Schema of scenario files, which gives editors completion, and the reference pages made from it.
//!
//! A key, a value or a whole type with `#[schemars(extend("x-internal" = true))]` exists to test gregor itself. It is
//! valid in any scenario, but has its own page, and neither an editor nor a message suggests it.

mod workloads;

pub(crate) use workloads::{KindSchema, is_client_setting, is_input_value, is_topic_input, kinds};
pub use workloads::{workload_has_key, workload_kinds};

use crate::{
    Library, Scenario,
    fault::{self, FaultKind},
};
use collections::SortedSet;
use libraries::settings::ClientRole;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};
use std::{fmt::Write, sync::LazyLock};

/// The keyword that marks what is internal.
const INTERNAL: &str = "x-internal";

/// The schema with all keys and values.
static SCHEMA: LazyLock<Value> = LazyLock::new(schema);

/// Gives a map with string keys its schema.
#[allow(clippy::disallowed_types, reason = "schemars knows only the standard library's maps")]
pub(crate) type Table<V> = std::collections::BTreeMap<String, V>;

/// The tables of a file, each with its type in the schema.
const TABLES: [(&str, &str); 11] = [
    ("[cluster]", "ClusterSpec"),
    ("[[topic]]", "TopicSpec"),
    ("[[workload]]", "Workload"),
    ("[workload.transactions]", "TransactionSpec"),
    ("[workload.quotas]", "ClientQuotas"),
    ("[[timeline]]", "TimelineStep"),
    ("[[assert]]", "Assertion"),
    ("[expect]", "Expect"),
    ("[[accept]]", "AcceptedQuestion"),
    ("[generated]", "Generated"),
    ("copied_from", "CopiedProperties"),
];

pub(crate) fn fault_names(_: &mut SchemaGenerator) -> Schema {
    let one = |kind: FaultKind| {
        let mut value = json_schema!({ "const": kind.name(), "description": kind.summary() });
        if kind.spec().is_internal {
            value.insert(INTERNAL.into(), true.into());
        }
        value
    };
    json_schema!({ "oneOf": FaultKind::ALL.into_iter().map(one).collect::<Vec<_>>() })
}

fn schema() -> Value {
    let mut root = workloads::schema_of::<Scenario>();
    let is_for_users =
        |parameter| FaultKind::for_users().any(|kind| kind.spec().parameter.is_some_and(|(it, _)| it == parameter));
    for parameter in fault::Parameter::ALL.into_iter().filter(|parameter| !is_for_users(*parameter)) {
        let key = &mut root["definitions"]["TimelineStep"]["properties"][parameter.key()];
        key[INTERNAL] = true.into();
    }
    root
}

/// Replaces the internal keys and values with patterns, which accept them but do not offer them, and collects them.
fn hide_internal(schema: &mut Value, hidden: &mut SortedSet<String>) {
    if let Some(items) = schema.as_array_mut() {
        for item in items {
            hide_internal(item, hidden);
        }
    }
    let is_internal_type = is_internal(schema);
    let Some(object) = schema.as_object_mut() else { return };
    for inner in object.values_mut() {
        hide_internal(inner, hidden);
    }
    if let Some(Value::Array(values)) = object.get_mut("oneOf") {
        let internal = values.extract_if(.., |value| is_internal_type || is_internal(value));
        let names: Vec<String> = internal.filter_map(|value| value["const"].as_str().map(str::to_owned)).collect();
        let pattern = json!({ "type": "string", "pattern": format!("^({})$", names.join("|")) });
        if !names.is_empty() {
            values.push(pattern);
        }
        hidden.extend(names);
    }
    let Some(Value::Object(keys)) = object.get_mut("properties") else { return };
    let (internal, public): (Vec<_>, Vec<_>) = std::mem::take(keys).into_iter().partition(|(_, key)| is_internal(key));
    keys.extend(public);
    for (name, key) in internal {
        schema["patternProperties"][format!("^{name}$")] = key;
        hidden.insert(name);
    }
}

/// Returns the keys and values that no message suggests.
pub(crate) fn internal_words() -> SortedSet<String> {
    let mut hidden = SortedSet::new();
    hide_internal(&mut SCHEMA.clone(), &mut hidden);
    hidden
}

/// Returns the JSON Schema (draft 7) of scenario files.
pub fn json() -> String {
    let mut root = SCHEMA.clone();
    hide_internal(&mut root, &mut SortedSet::new());
    serde_json::to_string_pretty(&root).expect("a schema serializes to JSON") + "\n"
}

fn is_internal(schema: &Value) -> bool {
    schema[INTERNAL] == true
}

fn description(schema: &Value) -> String {
    let text = schema["description"].as_str().unwrap_or_default();
    let mut symbols = text.chars().map(|symbol| if symbol == '\n' { ' ' } else { symbol });
    symbols.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(symbols).collect()
}

/// Returns the definition to which a schema refers, or else the schema itself.
fn resolve(schema: &Value) -> &Value {
    let reference = schema["$ref"].as_str().or(schema["allOf"][0]["$ref"].as_str());
    reference.and_then(|reference| SCHEMA.pointer(reference.trim_start_matches('#'))).unwrap_or(schema)
}

/// Returns the name and the schema of each key of a table.
fn keys_of(table: &Value) -> impl Iterator<Item = (&str, &Value)> {
    table["properties"].as_object().into_iter().flatten().map(|(name, key)| (name.as_str(), key))
}

fn requires(table: &Value, name: &str) -> bool {
    table["required"].as_array().is_some_and(|all| all.iter().any(|required| required == name))
}

/// Returns the name and the schema of each value of a key whose type has a fixed set of them.
fn values_of(key: &Value) -> impl Iterator<Item = (&str, &Value)> {
    resolve(key)["oneOf"].as_array().into_iter().flatten().filter_map(|value| Some((value["const"].as_str()?, value)))
}

/// Writes a section with those keys of a table that `has_row` accepts, and that belong on the page: the internal ones,
/// or the others. It writes nothing if there are none.
fn write_section(
    page: &mut String,
    heading: &str,
    table: &Value,
    has_row: fn(&str) -> bool,
    internal: bool,
) -> std::fmt::Result {
    let is_on_page = |schema: &Value| (is_internal(table) || is_internal(schema)) == internal;
    let mut rows = String::new();
    for (name, key) in keys_of(table).filter(|(name, _)| has_row(name)) {
        // The faults have a table of their own.
        let values = values_of(key).filter(|(_, value)| name != "fault" && is_on_page(value));
        let values: String = values.map(|(name, value)| format!("<br>`\"{name}\"`: {}", description(value))).collect();
        if is_on_page(key) || (internal && !values.is_empty()) {
            let required = if requires(table, name) { " Required." } else { "" };
            writeln!(rows, "| `{name}` | {}{required}{values} |", description(key))?;
        }
    }
    if rows.is_empty() {
        return Ok(());
    }
    write!(page, "\n{heading}\n\n{}\n\n| Key | Meaning |\n|---|---|\n{rows}", description(table))
}

/// Writes the keys that most kinds of workload share, and then those of each kind.
fn write_workloads(page: &mut String, internal: bool) -> std::fmt::Result {
    let definitions = &SCHEMA["definitions"];
    let for_users = || kinds().iter().filter(|kind| !kind.is_internal);
    write!(page, "\n## `[[workload]]`\n\n{}\n", description(&definitions["Workload"]))?;
    if internal {
        let is_own = |key: &str| !is_client_setting(key);
        write_section(page, "### The internal kinds", &definitions["InternalWorkload"], is_own, internal)?;
    } else {
        writeln!(page, "\n| Kind | Behaviour |\n|---|---|")?;
        for KindSchema { name, about, .. } in for_users() {
            writeln!(page, "| [`\"{name}\"`](#kind-{name}) | {about} |")?;
        }
    }

    write_section(page, "### Every kind but `service`", &workloads::CLIENT_SETTINGS, |_| true, internal)?;
    for kind in for_users() {
        let is_own = |key: &str| key != "kind" && !is_client_setting(key);
        write_section(page, &format!("### Kind `{}`", kind.name), kind.table, is_own, internal)?;
    }
    Ok(())
}

/// Writes the tables of keys and of faults: the internal ones, or the others.
fn write_tables(page: &mut String, internal: bool) -> std::fmt::Result {
    write_section(page, "## Top level", &SCHEMA, |_| true, internal)?;
    for (heading, name) in TABLES {
        if name == "Workload" {
            write_workloads(page, internal)?;
        } else {
            write_section(page, &format!("## `{heading}`"), &SCHEMA["definitions"][name], |_| true, internal)?;
        }
    }
    let introduction = if internal { INTERNAL_FAULTS_INTRODUCTION } else { "" };
    writeln!(page, "\n## Faults\n{introduction}\n| Fault | Target | What happens |\n|---|---|---|")?;
    for kind in FaultKind::ALL.into_iter().filter(|kind| kind.spec().is_internal == internal) {
        let spec = kind.spec();
        let target = match spec.target {
            _ if spec.needs_service() => "a service",
            fault::TargetKind::Node => "any node",
            fault::TargetKind::Broker => "a broker",
            fault::TargetKind::Controller => "a controller",
            fault::TargetKind::Link => "`node` and `other`",
            fault::TargetKind::Client => "a client",
            fault::TargetKind::Messages => "a node or a client",
            fault::TargetKind::Cluster => "none",
        };
        let api = if spec.target == fault::TargetKind::Messages { ", and `api`" } else { "" };
        let end = if spec.has_duration { "" } else { "; takes no `duration`" };
        writeln!(page, "| `{}` | {target}{api} | {}{end} |", kind.name(), kind.summary())?;
    }
    Ok(())
}

fn write_library_keys(page: &mut String, library: Library) -> std::fmt::Result {
    let profile = library.profile();
    writeln!(page, "\n### {}\n", library.title())?;
    for (label, role) in [("Producers", ClientRole::Producer), ("Consumers", ClientRole::Consumer)] {
        let mut entries = Vec::new();
        for key in profile.keys.values().filter(|key| key.role().overlaps(role)) {
            let names = Vec::from_iter(key.names()).join("` or `");
            entries.push(match key.default.as_deref().unwrap_or_else(|| profile.default_of(&key.sets, role)) {
                "" => format!("`{names}`"),
                default => format!("`{names}` ({default})"),
            });
        }
        writeln!(page, "- {label}: {}.", entries.join(", "))?;
    }
    writeln!(page, "- Not modelled: `{}`.", Vec::from_iter(profile.unmodelled.keys().cloned()).join("`, `"))?;
    let capacity = Vec::from_iter(profile.capacity.names()).join("`, `");
    writeln!(page, "- Not modelled, and can affect only latency and lag: `{capacity}`.")
}

/// Returns the sections of the reference with the keys and the faults for users, in Markdown.
pub fn keys_and_faults() -> String {
    let mut text = String::new();
    write_tables(&mut text, false).expect("writing to a string does not fail");
    text
}

/// Returns the sections of the reference with the keys of each client library, in Markdown.
pub fn client_properties() -> String {
    let mut text = String::new();
    for library in Library::ALL {
        write_library_keys(&mut text, library).expect("writing to a string does not fail");
    }
    text
}

const INTERNALS_INTRODUCTION: &str = r#"# Scenario internals

To test a change to gregor, you may need stranger faults and clients than those in
[the scenario reference](../docs/scenario-reference.md). This page lists them, and any [scenario](../docs/scenarios.md) can use them.
For example, this one lets a leader's fsyncs fail while an admin client keeps moving the topic's partitions:

```toml
title = "Reassignments survive a disk whose fsyncs fail"
duration = "15s"
stress = true
timeline = [{ at = "5s", fault = "sync-fails", node = "leader of orders-0", duration = "3s" }]
cluster = { brokers = 4, defaults = "short" }
topic = [{ name = "orders", min_insync_replicas = 2 }]
workload = [{ kind = "produce", topic = "orders" }, { kind = "reassign", topic = "orders" }]
```

Save it as `moves.toml`, and run `gregor sim run moves.toml`. [The simulator](../docs/simulator.md) explains how the run is
checked. `make bless` generates this page from the code in `experiment/scenario/src`.
"#;

const INTERNAL_FAULTS_INTRODUCTION: &str = r#"
A step of the timeline names a fault, and its target in `node`. A fault between two nodes names the second in `other`.
"At the end" means when the step's `duration` is over. Where a fault has a choice, such as which bit to flip, the number
`pick` decides, so try several. A *dedicated* controller is one that is not also a broker.
"#;

/// Returns the page of the internal keys, workloads and faults, in Markdown.
pub fn internals() -> String {
    let mut page = INTERNALS_INTRODUCTION.to_owned();
    write_tables(&mut page, true).expect("writing to a string does not fail");
    page
}
