//! The fields of a query or a form, and the URLs that carry them.
//!
//! A name is always in the query, never in the path or in a hidden field: a group may be called `..`, and a browser
//! changes the line ends in a field.

use axum::{
    extract::{FromRequest, Request},
    http::StatusCode,
};
use collections::SortedMap;
use std::str::FromStr;

/// Enough for a record of 1 MiB in which every byte is escaped.
const BODY_BYTES_MAX: usize = 4 << 20;

/// The fields of a request's query and of its body.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parameters(SortedMap<String, String>);

impl Parameters {
    pub(crate) fn parse(encoded: &[u8]) -> Self {
        Self(form_urlencoded::parse(encoded).into_owned().collect())
    }

    /// Returns a field, or the empty text if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns the text of each file that the user has chosen in a dialog, by its name.
    pub(crate) fn files(&self) -> SortedMap<String, String> {
        self.0
            .iter()
            .filter_map(|(field, text)| Some((field.strip_prefix("file:")?.to_owned(), text.clone())))
            .collect()
    }

    /// Returns whether a checkbox is checked.
    pub(crate) fn has(&self, name: &str) -> bool {
        !self.text(name).is_empty()
    }

    /// Returns a number, or `None` if the field is blank.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        let text = self.text(name).trim();
        let parse = || text.parse().map_err(|_| format!("invalid {name} '{text}': write a whole number"));
        (!text.is_empty()).then(parse).transpose()
    }

    /// Returns the URL of `path` with these fields, of which some are replaced. Omits the empty ones.
    pub(crate) fn url(&self, path: &str, changes: &[(&str, &str)]) -> String {
        let mut fields: SortedMap<&str, &str> = self.0.iter().map(|(name, value)| (&**name, &**value)).collect();
        fields.extend(changes.iter().copied());
        // A link must not ask for what only the script's refresh gets.
        fields.retain(|name, value| !value.is_empty() && *name != "refresh");
        url(path, &Vec::from_iter(fields))
    }
}

/// Returns the URL of `path` with a query.
pub(crate) fn url(path: &str, fields: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
}

impl<S: Sync> FromRequest<S> for Parameters {
    type Rejection = (StatusCode, &'static str);

    async fn from_request(request: Request, _: &S) -> Result<Self, Self::Rejection> {
        let query = Self::parse(request.uri().query().unwrap_or_default().as_bytes());
        let body = axum::body::to_bytes(request.into_body(), BODY_BYTES_MAX).await;
        let mut all = Self::parse(&body.map_err(|_| (StatusCode::PAYLOAD_TOO_LARGE, "the form is larger than 4 MiB"))?);
        all.0.extend(query.0);
        Ok(all)
    }
}
