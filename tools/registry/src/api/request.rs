//! Pure. The path, the parameters and the body of a request.

use super::{Outcome, reply};
use crate::{
    error::{ApiError, Code},
    record::{Scope, parse_object},
};
use bytes::Bytes;
use collections::SortedMap;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A request whose path and query are decoded.
#[derive(Debug)]
pub(crate) struct ApiRequest {
    method: String,
    path: Vec<String>,
    parameters: SortedMap<String, String>,
    body: Bytes,
}

impl ApiRequest {
    pub(crate) fn new(method: &str, path: &str, query: &str, body: Bytes) -> Result<Self, ApiError> {
        let decode = |segment| percent_decode_str(segment).decode_utf8().map(String::from);
        let path: Result<Vec<_>, _> = path.trim_matches('/').split_terminator('/').map(decode).collect();
        let path = path.map_err(|_| Code::BadRequest.with("The path is not UTF-8"))?;
        let parameters = form_urlencoded::parse(query.as_bytes()).into_owned().filter(|(_, value)| !value.is_empty());
        let method = if method == "HEAD" { "GET" } else { method }.to_owned();
        Ok(Self { method, path, parameters: parameters.collect(), body })
    }

    pub(super) fn method(&self) -> &str {
        &self.method
    }

    pub(super) fn path(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }

    /// Refuses every other parameter, unless it only turns a feature off.
    pub(super) fn accept(&self, names: &[&str]) -> Result<(), ApiError> {
        match self.parameters.keys().find(|name| !names.contains(&name.as_str()) && self.flag(name) != Ok(false)) {
            Some(name) => Err(ApiError::unsupported(format!("the parameter '{name}' in this call"))),
            None => Ok(()),
        }
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        let parsed = self.text(name).map_or(Ok(false), |text| text.to_ascii_lowercase().parse());
        parsed.map_err(|_| Code::BadRequest.with(format!("The parameter '{name}' must be true or false")))
    }

    /// Replies with the part of a list that `offset` and `limit` select. The call also accepts the parameters `names`.
    pub(super) fn page(&self, names: &[&str], mut items: Vec<Value>) -> Outcome {
        items.dedup();
        reply(self.select(names, items)?.into())
    }

    /// Returns the items of [`Self::page`], for a list that is costly to describe.
    pub(super) fn select<T>(&self, names: &[&str], items: Vec<T>) -> Result<Vec<T>, ApiError> {
        self.accept(&[names, &["offset", "limit"]].concat())?;
        let positive = |name| match self.text(name).map_or(Ok(0), str::parse::<i64>) {
            Ok(number) => Ok(usize::try_from(number).ok().filter(|number| *number > 0)),
            Err(_) => Err(Code::BadRequest.with(format!("The parameter '{name}' must be an integer"))),
        };
        let offset = positive("offset")?.unwrap_or(0);
        let limit = positive("limit")?.unwrap_or(usize::MAX);
        Ok(items.into_iter().skip(offset).take(limit).collect())
    }

    pub(super) fn body<T: DeserializeOwned>(&self, fields: &[&str]) -> Result<T, ApiError> {
        parse_object(&self.body, fields)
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
