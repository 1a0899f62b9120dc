//! The calls of Confluent's Schema Registry API, over HTTP or HTTPS, with basic authentication (RFC 7617).

use crate::health::loopback_port;
use base64::{Engine, engine::general_purpose::STANDARD};
use client::Uuid;
use collections::SortedSet;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use schemas::{Format, REFERENCES_MAX, Reference, Schema};
use security::SecuritySettings;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::{collections::VecDeque, time::Duration};
use ureq::{Agent, RequestBuilder, http::Uri};

/// Long enough for a registry to say that it cannot reach Kafka.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The most bytes of a response, and of a schema together with all that it refers to.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const MESSAGE_CHARS_MAX: usize = 500;
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// All but the unreserved characters of RFC 3986, section 2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Confluent's serializers take the properties of their registry client with this prefix.
const PREFIX: &str = "schema.registry.";
const USER_INFO: &str = "basic.auth.user.info";

/// Why a call has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// The registry cannot be used at present, so a call about another schema would fail too.
    #[error("{0}")]
    Unavailable(String),
    /// The subject, the version or the id does not exist.
    #[error("the schema registry has no {0}")]
    NotFound(String),
    /// The registry has refused this request, or a schema is invalid.
    #[error("{0}")]
    Invalid(String),
}

impl From<schemas::Error> for RegistryError {
    fn from(error: schemas::Error) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<RegistryError> for String {
    fn from(error: RegistryError) -> Self {
        error.to_string()
    }
}

/// A schema as a registry returns it.
#[derive(Clone, Debug, Deserialize)]
pub struct SubjectVersion {
    /// Empty for a schema that was asked for by its id.
    #[serde(default)]
    pub subject: String,
    /// Its number within the subject.
    #[serde(default)]
    pub version: i32,
    /// The id that records carry.
    #[serde(default)]
    pub id: i32,
    /// The API omits it for Avro.
    #[serde(default, rename = "schemaType")]
    pub format: Format,
    /// The schema's text.
    pub schema: String,
    /// The schemas that the text refers to directly.
    #[serde(default)]
    pub references: Vec<SchemaReference>,
}

/// Where a registry keeps a schema that another one refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct SchemaReference {
    /// The Avro name, the Protobuf import or the URL of a `$ref`.
    pub name: String,
    /// The subject that has the schema.
    pub subject: String,
    /// Its version in that subject.
    pub version: i32,
}

/// A client of one registry. Its clones share their connections.
#[derive(Clone)]
pub struct RegistryClient {
    agent: Agent,
    /// The URL of each instance without its credentials, and the value of its `Authorization` header.
    servers: Vec<(String, Option<String>)>,
}

fn parse_url(text: &str, user_info: Option<&str>) -> Result<(String, Option<String>), String> {
    let invalid = || "the schema registry's URL is invalid: write http://HOST:PORT or https://HOST:PORT".to_owned();
    let split = text.trim().split_once("://").filter(|(scheme, _)| ["http", "https"].contains(scheme));
    let (scheme, rest) = split.ok_or_else(invalid)?;
    let (login, address) = match rest.rsplit_once('@') {
        Some((login, address)) => (Some(percent_decode_str(login).collect()), address),
        None => (user_info.map(Vec::<u8>::from), rest),
    };
    let url = format!("{scheme}://{}", address.trim_end_matches('/'));
    url.parse::<Uri>().ok().filter(|uri| uri.query().is_none()).ok_or_else(invalid)?;
    Ok((url, login.map(|login| format!("Basic {}", STANDARD.encode(login)))))
}

fn versions_path(subject: &str) -> String {
    format!("/subjects/{}/versions", utf8_percent_encode(subject, ESCAPED))
}

fn prepare<B>(request: RequestBuilder<B>, authorization: Option<&str>, timeout: Duration) -> RequestBuilder<B> {
    let request = request.config().timeout_global(Some(timeout)).build().header("Accept", MEDIA_TYPE);
    match authorization {
        Some(value) => request.header("Authorization", value),
        None => request,
    }
}

/// Returns the error that a response to a request about `what` stands for.
fn refusal(url: &str, status: u16, body: &[u8], what: &str) -> RegistryError {
    #[derive(Default, Deserialize)]
    struct ErrorBody {
        error_code: i32,
        message: String,
    }
    let ErrorBody { error_code, message } = serde_json::from_slice(body).unwrap_or_default();
    let message: String = message.replace(char::is_control, " ").chars().take(MESSAGE_CHARS_MAX).collect();
    let unavailable = |why: String| RegistryError::Unavailable(format!("the schema registry at {url} {why}"));
    match (status, error_code) {
        (401, _) => unavailable(format!(
            "needs a valid login: write USER:PASSWORD@ in its URL, or {USER_INFO} in the file of --command-config"
        )),
        (404, 40_401..=40_403) => RegistryError::NotFound(what.to_owned()),
        (404, _) | (_, 0) => unavailable(format!("responds with HTTP {status}: check its URL")),
        (429 | 500.., _) => unavailable(format!("has failed: {message}")),
        _ => RegistryError::Invalid(format!("the schema registry refuses the {what}: {message}")),
    }
}

impl RegistryClient {
    /// The client property with the registry's URLs.
    pub const URL_KEY: &str = "schema.registry.url";

    /// Returns whether a property of a client has an effect on its use of a registry.
    pub fn uses_property(key: &str, value: &str) -> bool {
        match key.strip_prefix(PREFIX).unwrap_or(key) {
            USER_INFO => true,
            "basic.auth.credentials.source" => ["USER_INFO", "URL"].contains(&value.trim()),
            _ => key == Self::URL_KEY || key.starts_with("schema.registry.ssl.truststore."),
        }
    }

    /// Creates a client of the instances at these comma-separated URLs, which it tries in turn. `properties` are those
    /// of Confluent's serializers. It opens no connection yet.
    ///
    /// # Errors
    /// A URL is invalid, or the trust store cannot be read.
    pub fn new(urls: &str, properties: &[(String, String)]) -> Result<Self, String> {
        let user_info = properties.iter().rfind(|(key, _)| key.strip_prefix(PREFIX).unwrap_or(key) == USER_INFO);
        let servers = urls.split(',').map(|url| parse_url(url, user_info.map(|(_, value)| value.trim())));
        let servers = servers.collect::<Result<Vec<_>, _>>()?;
        let config = Agent::config_builder().http_status_as_error(false).timeout_connect(Some(CONNECT_TIMEOUT));
        let mut config = config.max_redirects(0);
        let is_local = servers.iter().all(|(url, _)| url.split('/').nth(2).and_then(loopback_port).is_some());
        if is_local {
            config = config.proxy(None);
        }
        // It is slow to load the system's certificates. A remote registry may need them for its proxy.
        if !is_local || servers.iter().any(|(url, _)| url.starts_with("https:")) {
            let own = properties.iter().filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value)));
            let tls = security::https_config(&SecuritySettings::new(own));
            config = config.tls_config(tls.map_err(|error| format!("{PREFIX}{error}"))?);
        }
        Ok(Self { agent: config.build().into(), servers })
    }

    /// Returns the URLs, without credentials.
    pub fn url(&self) -> String {
        self.servers.iter().map(|(url, _)| url.as_str()).collect::<Vec<_>>().join(",")
    }

    /// Returns whether the client holds a password.
    pub fn has_login(&self) -> bool {
        self.servers.iter().any(|(_, authorization)| authorization.is_some())
    }

    /// Sends a GET, or with a body a POST, to the first instance that is available.
    fn call<T: DeserializeOwned>(
        &self,
        (path, body): (&str, Option<&Value>),
        what: &str,
        timeout: Duration,
    ) -> Result<T, RegistryError> {
        let mut failure = None;
        for (url, authorization) in &self.servers {
            let address = format!("{url}{path}");
            let authorization = authorization.as_deref();
            let sent = match body {
                None => prepare(self.agent.get(address), authorization, timeout).call(),
                Some(body) => prepare(self.agent.post(address), authorization, timeout)
                    .content_type(MEDIA_TYPE)
                    .send(body.to_string()),
            };
            let received = sent.and_then(|mut response| {
                let bytes = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX as u64).read_to_vec()?;
                Ok((response.status().as_u16(), bytes))
            });
            let result = match received {
                Ok((200, bytes)) => serde_json::from_slice(&bytes).map_err(|_| {
                    RegistryError::Unavailable(format!("{url} does not respond as a schema registry: check the URL"))
                }),
                Ok((status, bytes)) => Err(refusal(url, status, &bytes, what)),
                Err(error) => {
                    let cause = error.into_io();
                    Err(RegistryError::Unavailable(format!("cannot reach the schema registry at {url}: {cause}")))
                }
            };
            match result {
                Err(error @ RegistryError::Unavailable(_)) => failure = Some(error),
                result => return result,
            }
        }
        Err(failure.expect("a client has a URL"))
    }

    fn get<T: DeserializeOwned>(&self, path: &str, what: &str) -> Result<T, RegistryError> {
        self.call((path, None), what, REQUEST_TIMEOUT)
    }

    /// Returns whether the registry says that it keeps its schemas in this Kafka cluster.
    pub(super) fn serves_cluster(&self, cluster_id: &str) -> bool {
        let metadata = self.call::<Value>(("/v1/metadata/id", None), "cluster id", CONNECT_TIMEOUT);
        metadata.is_ok_and(|metadata| metadata["scope"]["clusters"]["kafka-cluster"] == cluster_id)
    }

    /// Returns the names of all subjects.
    pub fn subjects(&self) -> Result<SortedSet<String>, RegistryError> {
        self.get("/subjects", "list of subjects")
    }

    /// Returns the latest version of each subject. A registry may cut this list short, or lack the call.
    pub fn latest_versions(&self) -> Result<Vec<SubjectVersion>, RegistryError> {
        self.get("/schemas?latestOnly=true", "list of schemas")
    }

    /// Returns the numbers of a subject's versions, oldest first.
    pub fn versions(&self, subject: &str) -> Result<Vec<i32>, RegistryError> {
        self.get(&versions_path(subject), &format!("subject '{subject}'"))
    }

    /// Returns a subject's latest version, or the one with this number, even if that is soft-deleted.
    pub fn version(&self, subject: &str, version: Option<i32>) -> Result<SubjectVersion, RegistryError> {
        let path = versions_path(subject);
        match version {
            None => self.get(&format!("{path}/latest"), &format!("subject '{subject}'")),
            Some(number) => {
                self.get(&format!("{path}/{number}?deleted=true"), &format!("version {number} of '{subject}'"))
            }
        }
    }

    /// Returns the compatibility level that applies to a subject, such as `BACKWARD`.
    pub fn compatibility(&self, subject: &str) -> Result<Option<String>, RegistryError> {
        let path = format!("/config/{}?defaultToGlobal=true", utf8_percent_encode(subject, ESCAPED));
        let config: Value = self.get(&path, &format!("configuration of '{subject}'"))?;
        Ok(config["compatibilityLevel"].as_str().map(str::to_owned))
    }

    /// Returns the schema with this id.
    pub fn by_id(&self, id: i32) -> Result<SubjectVersion, RegistryError> {
        Ok(SubjectVersion { id, ..self.get(&format!("/schemas/ids/{id}"), &format!("schema with id {id}"))? })
    }

    /// Returns the schema with this GUID, without its id.
    pub(super) fn by_guid(&self, guid: Uuid) -> Result<SubjectVersion, RegistryError> {
        self.get(&format!("/schemas/guids/{guid}"), &format!("schema with GUID {guid}"))
    }

    /// Returns the id that the schema with this GUID has in the registry's default context.
    pub fn id_of(&self, guid: Uuid) -> Result<i32, RegistryError> {
        #[derive(Deserialize)]
        struct ContextId {
            context: String,
            id: i32,
        }
        let what = format!("schema with GUID {guid} in its default context");
        let ids: Vec<ContextId> = self.get(&format!("/schemas/guids/{guid}/ids"), &what)?;
        ids.iter().find(|found| found.context == ".").map(|found| found.id).ok_or(RegistryError::NotFound(what))
    }

    /// Returns the subjects that have the schema with this id.
    pub fn subjects_of(&self, id: i32) -> Result<Vec<String>, RegistryError> {
        self.get(&format!("/schemas/ids/{id}/subjects"), &format!("schema with id {id}"))
    }

    /// Adds a schema without references to a subject, unless it is there already, and returns its id.
    pub fn register(&self, subject: &str, schema: &Schema) -> Result<i32, RegistryError> {
        #[derive(Deserialize)]
        struct Registered {
            id: i32,
        }
        let body = json!({ "schemaType": schema.format(), "schema": schema.canonical() });
        let what = format!("schema for '{subject}'");
        Ok(self.call::<Registered>((&versions_path(subject), Some(&body)), &what, REQUEST_TIMEOUT)?.id)
    }

    /// Parses a schema with all that it refers to. Also returns the size of these texts, in bytes.
    pub fn resolve(&self, root: &SubjectVersion) -> Result<(Schema, usize), RegistryError> {
        let mut pending = VecDeque::from(root.references.clone());
        let mut seen = SortedSet::new();
        let mut texts = Vec::new();
        let mut bytes = root.schema.len();
        // Of two references with one name, the nearer one counts.
        while let Some(reference) = pending.pop_front() {
            if !seen.insert(reference.clone()) {
                continue;
            }
            let found = self.version(&reference.subject, Some(reference.version))?;
            bytes += found.schema.len();
            if seen.len().max(found.references.len()) > REFERENCES_MAX || bytes > RESPONSE_BYTES_MAX {
                let limits = format!("{REFERENCES_MAX} schemas or {} MiB", RESPONSE_BYTES_MAX >> 20);
                return Err(RegistryError::Invalid(format!("schema {} refers to over {limits}", root.id)));
            }
            pending.extend(found.references);
            texts.push(Reference { name: reference.name, text: found.schema });
        }
        Ok((Schema::parse(root.format, &root.schema, &texts)?, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_loses_its_login_which_overrides_that_of_properties() {
        let basic = |login: &str| Some(format!("Basic {}", STANDARD.encode(login)));
        assert_eq!(parse_url("https://a:p%40/w@h/api/", Some("b:c")), Ok(("https://h/api".into(), basic("a:p@/w"))));
        assert_eq!(parse_url(" http://h:1", Some("b:c")), Ok(("http://h:1".into(), basic("b:c"))));
        for url in ["", "h:8081", "ftp://a:secret@h", "http://a:secret@", "http://h?secret"] {
            assert!(!parse_url(url, None).unwrap_err().contains("secret"), "{url}");
        }
    }

    #[test]
    fn subject_is_missing_only_if_registry_says_so() {
        let of = |body: &str| refusal("http://h", 404, body.as_bytes(), "subject 'a'");
        assert!(matches!(of(r#"{"error_code":40401,"message":""}"#), RegistryError::NotFound(_)));
        for body in ["<html>", r#"{"error_code":404,"message":"HTTP 404 Not Found"}"#] {
            assert!(matches!(of(body), RegistryError::Unavailable(_)), "{body}");
        }
    }
}
