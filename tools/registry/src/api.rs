//! Pure. The calls of the REST API: a request and the state go in, and a reply and records come out.
//!
//! The rules are those of Confluent's `KafkaSchemaRegistry` and of its `rest.resources`.

mod compatibility;
mod deletion;
mod reading;
mod registration;
mod request;
mod settings;
#[cfg(test)]
mod tests;

pub(crate) use request::ApiRequest;

use crate::{
    error::{ApiError, Code},
    record::Record,
    state::RegistryState,
};
use request::{scope, subject, unqualified};
use schemas::Format;
use serde_json::{Value, json};

/// The body of a successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Json(Value),
    Text(String),
}

/// A reply, which holds once the records are committed. The state is valid after each of them.
#[derive(Clone, Debug)]
pub(crate) struct Decision {
    pub(crate) reply: Reply,
    pub(crate) records: Vec<Record>,
}

/// What a reply depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dependency {
    Nothing,
    ClusterId,
    /// The schema of an id or a guid, which can be deleted but never changes.
    Definition,
    State,
}

type Outcome = Result<Decision, ApiError>;

/// One request against one state.
struct Call<'a> {
    state: &'a RegistryState,
    request: &'a ApiRequest,
}

pub(crate) fn dependency(request: &ApiRequest) -> Dependency {
    match (request.method(), request.path().as_slice()) {
        ("GET", ["v1", "metadata", "id"]) => Dependency::ClusterId,
        ("GET", ["schemas", "types"]) => Dependency::Nothing,
        ("GET", ["schemas", "ids" | "guids", _] | ["schemas", "ids", _, "schema"])
            if request.flag("fetchMaxId") == Ok(false) =>
        {
            Dependency::Definition
        }
        (_, ["schemas" | "subjects" | "compatibility" | "config" | "mode", ..]) => Dependency::State,
        _ => Dependency::Nothing,
    }
}

/// Returns the reply that depends on [`Dependency::ClusterId`].
pub(crate) fn identify(cluster_id: &str) -> Reply {
    let clusters = json!({"kafka-cluster": cluster_id, "schema-registry-cluster": "schema-registry"});
    Reply::Json(json!({"scope": {"path": [], "clusters": clusters}, "id": ""}))
}

pub(crate) fn decide(state: &RegistryState, request: &ApiRequest) -> Outcome {
    // An unknown call has the status 404 whatever its parameters are.
    if dependency(request) != Dependency::Nothing {
        request.check_parameters()?;
    }
    check_complete(state, &request.path())?;
    let call = Call { state, request };
    let mut decision = match (request.method(), request.path().as_slice()) {
        ("GET" | "POST", []) => reply(json!({})),
        ("GET", ["contexts"]) => request.page(vec![json!(".")]),
        ("GET", ["schemas"]) => call.list_schemas(),
        ("GET", ["schemas", "types"]) => reply(json!([Format::Json, Format::Protobuf, Format::Avro])),
        ("GET", ["schemas", "ids", id]) => call.get_by_id(id),
        ("GET", ["schemas", "ids", id, "schema"]) => call.get_by_id(id).map(only_text),
        ("GET", ["schemas", "ids", id, "subjects"]) => call.list_uses(id, |it| json!(it.subject)),
        ("GET", ["schemas", "ids", id, "versions"]) => {
            call.list_uses(id, |it| json!({"subject": it.subject, "version": it.number}))
        }
        ("GET", ["schemas", "guids", guid]) => call.get_by_guid(guid),
        ("GET", ["schemas", "guids", guid, "ids"]) => call.list_ids(guid),
        ("GET", ["subjects"]) => call.list_subjects(),
        ("POST", ["subjects", name]) => call.look_up(subject(name)?),
        ("DELETE", ["subjects", name]) => call.delete_subject(subject(name)?),
        ("GET", ["subjects", name, "metadata"]) => call.find_by_metadata(subject(name)?),
        ("GET", ["subjects", name, "versions"]) => call.list_versions(subject(name)?),
        ("POST", ["subjects", name, "versions"]) => call.register(subject(name)?),
        ("GET", ["subjects", name, "versions", at]) => call.get_version(subject(name)?, at),
        ("DELETE", ["subjects", name, "versions", at]) => call.delete_version(subject(name)?, at),
        ("GET", ["subjects", name, "versions", at, "schema"]) => call.get_version(subject(name)?, at).map(only_text),
        ("GET", ["subjects", name, "versions", at, "referencedby"]) => call.list_referrers(subject(name)?, at),
        ("POST", ["compatibility", "subjects", name, "versions"]) => call.test(subject(name)?, None),
        ("POST", ["compatibility", "subjects", name, "versions", at]) => call.test(subject(name)?, Some(at)),
        ("GET", ["config", name @ ..]) => call.get_config(&scope(name)?),
        ("PUT", ["config", name @ ..]) => call.set_config(scope(name)?),
        ("DELETE", ["config", name @ ..]) => call.delete_config(scope(name)?),
        ("GET", ["mode", name @ ..]) => call.get_mode(&scope(name)?),
        ("PUT", ["mode", name @ ..]) => call.set_mode(scope(name)?),
        ("DELETE", ["mode", name @ ..]) => call.delete_mode(scope(name)?),
        // Serializers ask for associations, and need this status to go on without them.
        (method, path) => {
            Err(Code::UnknownCall.with(format!("gregor's schema registry has no {method} /{}", path.join("/"))))
        }
    }?;
    decision.records.retain(|record| !state.reflects(record));
    Ok(decision)
}

/// Fails if the subject or the settings in a path have a record that cannot be applied, which may hold a rule.
fn check_complete(state: &RegistryState, path: &[&str]) -> Result<(), ApiError> {
    if let ["compatibility" | "config" | "mode", ..] = path {
        state.check_complete(None)?;
    }
    if let ["subjects" | "config" | "mode", name, ..] | ["compatibility", "subjects", name, ..] = path {
        state.check_complete(Some(unqualified(name)?))?;
    }
    Ok(())
}

fn reply(value: Value) -> Outcome {
    change(value, Vec::new())
}

fn change(value: Value, records: Vec<Record>) -> Outcome {
    Ok(Decision { reply: Reply::Json(value), records })
}

fn only_text(mut decision: Decision) -> Decision {
    if let Reply::Json(described) = &decision.reply {
        decision.reply = Reply::Text(described["schema"].as_str().expect("a description has a schema").to_owned());
    }
    decision
}
