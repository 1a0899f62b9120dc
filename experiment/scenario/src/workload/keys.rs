//! Pure. Finds the unknown keys and the values of a wrong type in the workloads of a file, each with its line.
//!
//! serde cannot do that while it reads a [`super::Workload`]. It copies a table to look for its `kind`, and again for
//! the flattened structs. The copies have no positions, and no struct knows which keys the others have taken.

use super::{
    ClientSettings, ConsumeWorkload, GroupWorkload, InputValues, InternalWorkload, PipelineWorkload, PoisonRecords,
    ProduceWorkload, ProducerTraffic, ServiceWorkload, ShareWorkload, TopicInput, TransactWorkload,
    validation::TOPIC_IS_MISSING,
};
use crate::{
    ScenarioError,
    error::{line_of, unknown, unknown_key},
    ignored::{NOT_FOR_THIS_KIND, NoEffect},
    schema::{self, KindSchema},
};
use protocol::wording::nearest;
use serde::de::DeserializeOwned;
use toml::{
    Spanned,
    de::{DeTable, DeValue, ValueDeserializer},
};

/// Checks each `[[workload]]` in the `root` table of the scenario file with this name and text.
pub(crate) fn check(file: &str, text: &str, root: &DeTable<'_>) -> Result<(), ScenarioError> {
    let workloads = root.get("workload").and_then(|value| value.get_ref().as_array());
    for workload in workloads.into_iter().flatten() {
        let kind = check_keys(workload, text).map_err(|mistake| ScenarioError {
            file: file.into(),
            line: Some(line_of(text, mistake.span().start)),
            message: mistake.into_inner(),
        })?;
        check_values(workload, kind).map_err(|error| ScenarioError::from_toml(file, text, &error))?;
    }
    Ok(())
}

/// Returns the kind of a workload that has only the keys of that kind, or else a message and its place in the text.
fn check_keys(workload: &Spanned<DeValue<'_>>, text: &str) -> Result<&'static KindSchema, Spanned<String>> {
    let of_workload = |message: &str| Spanned::new(workload.span(), message.to_owned());
    let table =
        workload.get_ref().as_table().ok_or_else(|| of_workload("write each workload as a table with a 'kind'"))?;
    let Some(written) = table.get("kind") else {
        return Err(match table.keys().find(|key| nearest(key.get_ref(), ["kind"]).is_some()) {
            Some(key) => Spanned::new(key.span(), unknown_key(key.get_ref(), ["kind"])),
            None => of_workload("the key 'kind' is missing"),
        });
    };
    let name = written.get_ref().as_str().unwrap_or(&text[written.span()]);
    let Some(kind) = schema::kinds().iter().find(|kind| kind.name == name) else {
        let message = unknown("value", name, kinds_for_users().map(|kind| kind.name));
        return Err(Spanned::new(written.span(), message));
    };

    if let Some(key) = table.keys().find(|key| !kind.has_key(key.get_ref())) {
        return Err(Spanned::new(key.span(), describe_foreign_key(kind, key.get_ref())));
    }
    if let Some(list) = table.get("topic").filter(|topic| topic.get_ref().as_array().is_some() && kind.name != "group")
    {
        let message = "only a workload of kind \"group\" has a list of topics: write a workload for each topic";
        return Err(Spanned::new(list.span(), message.to_owned()));
    }
    if kind.requires("topic") && table.get("topic").is_none() {
        return Err(Spanned::new(written.span(), TOPIC_IS_MISSING.to_owned()));
    }
    Ok(kind)
}

fn kinds_for_users() -> impl Iterator<Item = &'static KindSchema> {
    schema::kinds().iter().filter(|kind| !kind.is_internal)
}

/// Describes a key that a kind does not have.
fn describe_foreign_key(kind: &KindSchema, key: &str) -> String {
    if schema::is_client_setting(key) {
        return NoEffect::new("a service brings its own client library and configuration", "remove it").message(key);
    }
    let owners: Vec<&str> = kinds_for_users().filter(|other| other.has_key(key)).map(|other| other.name).collect();
    if owners.is_empty() {
        return unknown_key(key, kind.keys_for_users());
    }
    let message = NoEffect::new(NOT_FOR_THIS_KIND, "remove it").message(key);
    format!("{message}, or move it to a workload of kind \"{}\"", owners.join("\" or \""))
}

/// Reads the structs of a workload one by one. Each skips the keys of the others.
fn check_values(workload: &Spanned<DeValue<'_>>, kind: &KindSchema) -> Result<(), toml::de::Error> {
    read::<ClientSettings>(workload)?;
    read::<ProducerTraffic>(workload)?;
    read::<PoisonRecords>(workload)?;
    read::<InputValues>(workload)?;
    read::<TopicInput>(workload)?;
    match kind.name {
        "produce" => read::<ProduceWorkload>(workload),
        "consume" => read::<ConsumeWorkload>(workload),
        "group" => read::<GroupWorkload>(workload),
        "share" => read::<ShareWorkload>(workload),
        "transact" => read::<TransactWorkload>(workload),
        "pipeline" => read::<PipelineWorkload>(workload),
        "service" => read::<ServiceWorkload>(workload),
        _ => read::<InternalWorkload>(workload),
    }
}

fn read<T: DeserializeOwned>(table: &Spanned<DeValue<'_>>) -> Result<(), toml::de::Error> {
    T::deserialize(ValueDeserializer::from(table.clone())).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Scenario, Workload, WorkloadKind};

    /// The line in which [`error`] has its first key.
    const LINE: usize = 6;

    fn error(kind: &str, keys: &str) -> ScenarioError {
        let text =
            format!("title = 't'\nduration = '9s'\ntopic = [{{ name = 'a' }}]\n[[workload]]\nkind = '{kind}'\n{keys}");
        Scenario::parse(&text).unwrap_err()
    }

    #[test]
    fn value_of_wrong_type_is_reported_with_its_line_for_every_key_of_every_kind() {
        for kind in schema::kinds() {
            for key in kind.keys().filter(|key| *key != "kind") {
                let topic = if key == "topic" { "" } else { "topic = 'a'" };
                let error = error(kind.name, &format!("{key} = [{{ wrong = 1.5 }}]\n{topic}"));
                assert_eq!(error.line, Some(LINE), "{key} of {}: {error}", kind.name);
            }
        }
    }

    #[test]
    fn mistake_in_inner_table_is_reported_with_its_own_line() {
        for (kind, table, line, expected) in [
            ("transact", "transactions", "abort_percnt = 5", "did you mean 'abort_percent'?"),
            ("pipeline", "transactions", "protocol = 'v3'", "unknown value 'v3'"),
            ("produce", "quotas", "producer_byte_rate = 'fast'", "invalid type"),
        ] {
            let error = error(kind, &format!("topic = 'a'\n[workload.{table}]\n{line}"));
            assert!(error.line == Some(LINE + 2) && error.message.contains(expected), "{line}: {error}");
        }
    }

    #[test]
    fn unknown_key_is_offered_the_keys_of_its_kind_that_are_for_users() {
        let of_consumer = error("consume", "xyzzy = 1\ntopic = 'a'");
        let keys = "kind, topic, clients, processing_time, library, config, properties, bootstrap, quotas";
        assert_eq!(of_consumer.to_string(), format!("line {LINE}: unknown key 'xyzzy': write one of {keys}"));
        assert!(!error("produce", "xyzzy = 1").message.contains("webhook"));
        assert!(error("service", "xyzzy = 1").message.contains("webhook"));
    }

    #[test]
    fn key_of_another_kind_is_reported_with_the_kinds_that_have_it() {
        for (kind, key, expected) in [
            ("group", "records = 5", "move it to a workload of kind \"produce\" or \"transact\" or \"service\""),
            ("produce", "webhook = true", "move it to a workload of kind \"service\""),
            ("service", "properties.acks = 1", "a service brings its own client library"),
        ] {
            let error = error(kind, key);
            assert!(error.line == Some(LINE) && error.message.contains(expected), "{key}: {error}");
        }
    }

    #[test]
    fn misspelt_key_kind_is_reported_with_its_line() {
        let message = |keys: &str| Scenario::parse(&format!("[[workload]]\n{keys}")).unwrap_err().to_string();
        assert_eq!(message("topic = 'a'\nknd = 'group'"), "line 3: unknown key 'knd': did you mean 'kind'?");
        assert_eq!(message("topic = 'a'"), "line 1: the key 'kind' is missing");
    }

    #[test]
    fn only_a_service_may_omit_its_topic() {
        assert_eq!(error("produce", "").message, TOPIC_IS_MISSING);
        assert_eq!(error("grow", "").message, TOPIC_IS_MISSING);
        assert!(error("service", "").message.contains("needs its program"));
    }

    #[test]
    fn new_workload_is_written_with_only_its_kind_and_topic() {
        for kind in schema::kinds() {
            let text = format!("kind = \"{}\"\ntopic = \"a\"\n", kind.name);
            let read: Workload = toml::from_str(&text).unwrap();
            assert_eq!(matches!(read.kind(), WorkloadKind::Internal(_)), kind.is_internal);
            assert_eq!(read, Workload::new(read.kind(), "a"));
            assert_eq!(toml::to_string(&read).unwrap(), text);
        }
    }
}
