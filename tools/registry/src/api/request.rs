//! Pure. The path, the parameters and the body of a request.

use super::{Outcome, reply};
use crate::{
    error::{ApiError, Code},
    record::{Scope, parse_object},
};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The parameters with which Confluent's registry would do or return something else than gregor's.
const UNSUPPORTED_PARAMETERS: &[&str] =
    &["associationType", "dryRun", "findTags", "lifecycle", "recursive", "resourceType", "ruleType"];

/// A request whose path and query are decoded.
#[derive(Debug)]
pub(crate) struct ApiRequest {
    method: String,
    path: Vec<String>,
    parameters: Vec<(String, String)>,
    body: Bytes,
}

impl ApiRequest {
    pub(crate) fn new(method: &str, path: &str, query: &str, body: Bytes) -> Result<Self, ApiError> {
        let decode = |segment| percent_decode_str(segment).decode_utf8().map(String::from);
        let path: Result<Vec<_>, _> = path.trim_matches('/').split_terminator('/').map(decode).collect();
        let path = path.map_err(|_| Code::BadRequest.with("The path is not UTF-8"))?;
        let parameters = form_urlencoded::parse(query.as_bytes()).into_owned();
        let method = if method == "HEAD" { "GET" } else { method }.to_owned();
        Ok(Self { method, path, parameters: parameters.collect(), body })
    }

    pub(super) fn method(&self) -> &str {
        &self.method
    }

    pub(super) fn path(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }

    /// Refuses a parameter that turns on a missing feature. A call ignores any other that it does not read, as in
    /// Confluent's registry: some clients send the same ones with every request.
    pub(super) fn check_parameters(&self) -> Result<(), ApiError> {
        let is_registration = self.method == "POST" && matches!(self.path().as_slice(), ["subjects", _, "versions"]);
        for (name, _) in &self.parameters {
            let is_missing = UNSUPPORTED_PARAMETERS.contains(&name.as_str()) || (is_registration && name == "force");
            if is_missing && self.flag(name) != Ok(false) {
                return Err(ApiError::unsupported(format!("the parameter '{name}' in this call")));
            }
        }
        Ok(())
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.texts(name).into_iter().rfind(|value| !value.is_empty())
    }

    /// Returns each value of a parameter that can be repeated.
    pub(super) fn texts(&self, name: &str) -> Vec<&str> {
        self.parameters.iter().filter(|(given, _)| given == name).map(|(_, value)| value.as_str()).collect()
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        let parsed = self.text(name).map_or(Ok(false), |text| text.to_ascii_lowercase().parse());
        parsed.map_err(|_| Code::BadRequest.with(format!("The parameter '{name}' must be true or false")))
    }

    /// Replies with the part of a list that `offset` and `limit` select.
    pub(super) fn page(&self, mut items: Vec<Value>) -> Outcome {
        items.dedup();
        reply(self.select(items)?.into())
    }

    /// Returns the items of [`Self::page`], for a list that is costly to describe.
    pub(super) fn select<T>(&self, items: Vec<T>) -> Result<Vec<T>, ApiError> {
        let positive = |name| match self.text(name).map_or(Ok(0), str::parse::<i64>) {
            Ok(number) => Ok(usize::try_from(number).ok().filter(|number| *number > 0)),
            Err(_) => Err(Code::BadRequest.with(format!("The parameter '{name}' must be an integer"))),
        };
        let offset = positive("offset")?.unwrap_or(0);
        let limit = positive("limit")?.unwrap_or(usize::MAX);
        Ok(items.into_iter().skip(offset).take(limit).collect())
    }

    pub(super) fn body<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        parse_object(&self.body)
    }
}

/// Removes the prefix of the default context, or of all contexts. Source: Confluent's `QualifiedSubject`.
pub(super) fn unqualified(name: &str) -> Result<&str, ApiError> {
    let name = name.strip_prefix(":.:").or_else(|| name.strip_prefix(":*:")).unwrap_or(name);
    if name.starts_with(":.") || name.starts_with(":*:") { Err(ApiError::unsupported("contexts")) } else { Ok(name) }
}

pub(super) fn subject(name: &str) -> Result<&str, ApiError> {
    let name = unqualified(name)?;
    if ["", "*", "__GLOBAL", "__EMPTY"].contains(&name) || name.contains(char::is_control) {
        return Err(Code::InvalidSubject.with(format!("The specified subject {name:?} is not a valid subject")));
    }
    Ok(name)
}

pub(super) fn scope(path: &[&str]) -> Result<Scope, ApiError> {
    match path {
        [] | [":.:"] => Ok(None),
        [name] => Ok(Some(subject(name)?.to_owned())),
        _ => Err(Code::UnknownCall.with("Write a slash in a subject as %2F")),
    }
}

/// Returns the number of a version, or `None` for the latest.
pub(super) fn version_number(text: &str) -> Result<Option<i32>, ApiError> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.with(format!(
            "The specified version '{text}' is not a valid version id. Write a number from 1 to 2^31-1, or latest"
        ))),
    }
}
