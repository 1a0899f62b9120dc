//! Pure. The JSON Schema of scenario files, which gives editors completion, and the reference page made from it.

use crate::{Scenario, clients, fault};
use schemars::{Schema, SchemaGenerator, generate::SchemaSettings, json_schema};
use serde_json::Value;
use std::fmt::Write;

/// Gives a map with string keys its schema.
#[allow(clippy::disallowed_types, reason = "schemars knows only the standard library's maps")]
pub(crate) type Table<V> = std::collections::BTreeMap<String, V>;

/// The tables of a file, each with its type in the schema.
const TABLES: [(&str, &str); 7] = [
    ("[cluster]", "ClusterSpec"),
    ("[[topic]]", "TopicSpec"),
    ("[[workload]]", "Workload"),
    ("[workload.transactions]", "TransactionSpec"),
    ("[[timeline]]", "TimelineStep"),
    ("[expect]", "Expect"),
    ("[generated]", "Generated"),
];

pub(crate) fn fault_names(_: &mut SchemaGenerator) -> Schema {
    let one = |spec: &fault::FaultSpec| json_schema!({ "const": spec.name, "description": spec.summary() });
    json_schema!({ "oneOf": fault::ALL.iter().map(one).collect::<Vec<_>>() })
}

fn schema() -> Value {
    SchemaSettings::draft07().into_generator().into_root_schema_for::<Scenario>().to_value()
}

/// Returns the JSON Schema (draft 7) of scenario files.
pub fn json() -> String {
    serde_json::to_string_pretty(&schema()).expect("a schema serializes to JSON") + "\n"
}

fn description(schema: &Value) -> String {
    schema["description"].as_str().unwrap_or_default().replace('\n', " ")
}

/// Returns the values of a key that has a fixed set of them, each with its description.
fn choices<'a>(root: &'a Value, key: &'a Value) -> Vec<(&'a str, String)> {
    let reference = key["$ref"].as_str().or(key["allOf"][0]["$ref"].as_str());
    let target = reference.and_then(|reference| root.pointer(reference.trim_start_matches('#')));
    let all = target.and_then(|target| target["oneOf"].as_array()).into_iter().flatten();
    all.filter_map(|one| Some((one["const"].as_str()?, description(one)))).collect()
}

fn write_table(page: &mut String, root: &Value, heading: &str, table: &Value) -> std::fmt::Result {
    writeln!(page, "\n## {heading}\n\n{}\n\n| Key | Meaning |\n|---|---|", description(table))?;
    let is_required = |name: &str| table["required"].as_array().is_some_and(|all| all.iter().any(|one| one == name));
    for (name, key) in table["properties"].as_object().into_iter().flatten() {
        let required = if is_required(name) { " Required." } else { "" };
        let values = choices(root, key).into_iter().map(|(value, about)| format!("<br>`\"{value}\"`: {about}"));
        writeln!(page, "| `{name}` | {}{required}{} |", description(key), values.collect::<String>())?;
    }
    Ok(())
}

fn write_reference(page: &mut String) -> std::fmt::Result {
    let root = schema();
    writeln!(
        page,
        "# Scenario reference\n\nEvery key of a scenario file. [Scenarios](scenarios.md) explains how to use them. \
         `make bless` generates this page from\n[the JSON Schema](scenario.schema.json)."
    )?;
    write_table(page, &root, "Top level", &root)?;
    for (heading, name) in TABLES {
        write_table(page, &root, &format!("`{heading}`"), &root["definitions"][name])?;
    }
    writeln!(page, "\n## Faults\n\n| Fault | Target | What happens |\n|---|---|---|")?;
    for spec in fault::ALL {
        let target = match spec.target {
            fault::TargetKind::Node => "any node",
            fault::TargetKind::Broker => "a broker",
            fault::TargetKind::Controller => "a controller",
            fault::TargetKind::Link => "`node` and `other`",
            fault::TargetKind::Client => "a client",
            fault::TargetKind::Messages => "a node or a client, and `api`",
            fault::TargetKind::Cluster => "none",
        };
        let end = if spec.has_duration { "" } else { "; takes no `duration`" };
        writeln!(page, "| `{}` | {target} | {}{end} |", spec.name, spec.summary())?;
    }
    writeln!(
        page,
        "\n## Client properties\n\nA run uses these properties, with the defaults of Kafka's Java clients.\n"
    )?;
    for (role, keys) in ["Producers", "Consumers", "Both"].into_iter().zip(clients::documented()) {
        let entry = |(name, default): (&str, &str)| match default {
            "" => format!("`{name}`"),
            _ => format!("`{name}` ({default})"),
        };
        writeln!(page, "- {role}: {}.", keys.into_iter().map(entry).collect::<Vec<_>>().join(", "))?;
    }
    Ok(())
}

/// Returns the reference page in Markdown.
pub fn reference() -> String {
    let mut page = String::new();
    write_reference(&mut page).expect("writing to a string does not fail");
    page
}
