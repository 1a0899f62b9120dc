//! The calls of Confluent's Schema Registry API, over HTTP or HTTPS, with basic authentication (RFC 7617).

use crate::{changes::ChangeFailure, health::loopback_port};
use base64::{Engine, engine::general_purpose::STANDARD};
use client::Uuid;
use collections::SortedSet;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use schemas::{Format, REFERENCES_MAX, Reference, Schema};
use security::SecuritySettings;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::{collections::VecDeque, fmt, time::Duration};
use ureq::{Agent, RequestBuilder, http::Uri};

/// Long enough for a registry to say that it cannot reach Kafka.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The most bytes of a response, and of all that a schema refers to.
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
    /// The registry cannot use what it has stored. A call about another schema may succeed.
    #[error("{0}")]
    Storage(String),
    /// The subject, the version or the id does not exist.
    #[error("the schema registry has no {0}")]
    NotFound(String),
    /// The registry has refused this request, or a schema is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A registration or a deletion has happened in part, or may have happened.
    #[error("{0}")]
    Incomplete(ChangeFailure),
}

impl RegistryError {
    /// Adds what the earlier requests of the same change have done.
    pub(super) fn after(self, done: &str) -> Self {
        Self::Incomplete(ChangeFailure::partly_done(format!("{done}; then {self}")))
    }
}

impl From<RegistryError> for ChangeFailure {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Incomplete(failure) => failure,
            other => Self::not_done(other),
        }
    }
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
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct SchemaReference {
    /// The Avro name, the Protobuf import or the URL of a `$ref`.
    pub name: String,
    /// The subject that has the schema.
    pub subject: String,
    /// Its version in that subject.
    pub version: i32,
}

/// The form that [`RegistryClient::reference`] reads.
impl fmt::Display for SchemaReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}:{}", self.name, self.subject, self.version)
    }
}

#[derive(Clone, Copy)]
enum Method<'a> {
    Get,
    /// A POST that only asks.
    Post(&'a Value),
    /// A POST that stores a schema.
    Register(&'a Value),
    Delete,
}

/// A client of one registry. Its clones share their connections.
#[derive(Clone)]
pub struct RegistryClient {
    agent: Agent,
    timeout: Duration,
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

fn subject_path(subject: &str) -> String {
    format!("/subjects/{}", utf8_percent_encode(subject, ESCAPED))
}

fn versions_path(subject: &str) -> String {
    format!("{}/versions", subject_path(subject))
}

/// A schema as a request has it.
#[derive(Clone, Copy, Serialize)]
pub(super) struct SchemaRequest<'a> {
    #[serde(rename = "schemaType")]
    pub(super) format: Format,
    #[serde(rename = "schema")]
    pub(super) text: &'a str,
    pub(super) references: &'a [SchemaReference],
}

impl<'a> SchemaRequest<'a> {
    pub(super) fn without_references(schema: &'a Schema) -> Self {
        Self { format: schema.format(), text: schema.canonical(), references: &[] }
    }
}

/// Turns the error for something that does not exist into `None`.
pub fn if_found<T>(result: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match result {
        Err(RegistryError::NotFound(_)) => Ok(None),
        result => result.map(Some),
    }
}

fn prepare<B>(request: RequestBuilder<B>, authorization: Option<&str>, timeout: Duration) -> RequestBuilder<B> {
    let request = request.config().timeout_global(Some(timeout)).build().header("Accept", MEDIA_TYPE);
    match authorization {
        Some(value) => request.header("Authorization", value),
        None => request,
    }
}

/// Returns whether a request has failed before there was a connection to send it on.
fn is_unsent(error: &ureq::Error) -> bool {
    match error {
        ureq::Error::Io(cause) => cause.kind() == std::io::ErrorKind::ConnectionRefused,
        ureq::Error::Timeout(step) => matches!(step, ureq::Timeout::Resolve | ureq::Timeout::Connect),
        other => matches!(other, ureq::Error::HostNotFound | ureq::Error::ConnectionFailed),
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
        // 40404 and 40406 are for a subject and a version that are soft-deleted.
        (404, 40_401..=40_404 | 40_406) => RegistryError::NotFound(what.to_owned()),
        (404, _) | (_, 0) => unavailable(format!("responds with HTTP {status}: check its URL")),
        (500, 50_001) => RegistryError::Storage(format!("the schema registry at {url} has failed: {message}")),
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
        Ok(Self { agent: config.build().into(), timeout: REQUEST_TIMEOUT, servers })
    }

    /// Returns a client that waits this long for each response.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Returns the URLs, without credentials.
    pub fn url(&self) -> String {
        self.servers.iter().map(|(url, _)| url.as_str()).collect::<Vec<_>>().join(",")
    }

    /// Returns whether the client holds a password.
    pub fn has_login(&self) -> bool {
        self.servers.iter().any(|(_, authorization)| authorization.is_some())
    }

    /// Sends a request to the first instance that is available.
    fn call<T: DeserializeOwned>(
        &self,
        method: Method<'_>,
        path: &str,
        what: &str,
        timeout: Duration,
    ) -> Result<T, RegistryError> {
        let is_change = matches!(method, Method::Register(_) | Method::Delete);
        let mut unconfirmed = None;
        let mut failure = None;
        for (url, authorization) in &self.servers {
            let address = format!("{url}{path}");
            let authorization = authorization.as_deref();
            let sent = match method {
                Method::Delete => prepare(self.agent.delete(address), authorization, timeout).call(),
                Method::Get => prepare(self.agent.get(address), authorization, timeout).call(),
                Method::Post(body) | Method::Register(body) => {
                    prepare(self.agent.post(address), authorization, timeout)
                        .content_type(MEDIA_TYPE)
                        .send(body.to_string())
                }
            };
            let received = sent.and_then(|mut response| {
                let bytes = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX as u64).read_to_vec()?;
                Ok((response.status().as_u16(), bytes))
            });
            let may_have_acted = match &received {
                Ok((status, _)) => *status >= 500,
                Err(error) => !is_unsent(error),
            };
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
                Err(RegistryError::Unavailable(why) | RegistryError::Storage(why)) if is_change && may_have_acted => {
                    unconfirmed = Some(RegistryError::Incomplete(ChangeFailure::unknown(why)));
                }
                Err(error @ (RegistryError::Unavailable(_) | RegistryError::Storage(_))) => failure = Some(error),
                result => return result,
            }
        }
        Err(unconfirmed.or(failure).expect("a client has a URL"))
    }

    fn get<T: DeserializeOwned>(&self, path: &str, what: &str) -> Result<T, RegistryError> {
        self.call(Method::Get, path, what, self.timeout)
    }

    fn post<T: DeserializeOwned>(&self, path: &str, body: &Value, subject: &str) -> Result<T, RegistryError> {
        self.call(Method::Post(body), path, &format!("schema for '{subject}'"), self.timeout)
    }

    /// Returns whether the registry says that it keeps its schemas in this Kafka cluster.
    pub(super) fn serves_cluster(&self, cluster_id: &str) -> bool {
        let metadata = self.call::<Value>(Method::Get, "/v1/metadata/id", "cluster id", CONNECT_TIMEOUT);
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

    /// Adds a schema to a subject, unless it is there already, and returns its id.
    pub fn register(&self, subject: &str, schema: &Schema) -> Result<i32, RegistryError> {
        self.register_text(subject, SchemaRequest::without_references(schema))
    }

    pub(super) fn register_text(&self, subject: &str, schema: SchemaRequest<'_>) -> Result<i32, RegistryError> {
        #[derive(Deserialize)]
        struct Registered {
            id: i32,
        }
        let what = format!("schema for '{subject}'");
        let registered: Registered =
            self.call(Method::Register(&json!(schema)), &versions_path(subject), &what, self.timeout)?;
        Ok(registered.id)
    }

    /// Returns the version of a subject that has this schema.
    pub(super) fn look_up(&self, subject: &str, schema: SchemaRequest<'_>) -> Result<SubjectVersion, RegistryError> {
        self.post(&subject_path(subject), &json!(schema), subject)
    }

    /// Returns why the registry would refuse a schema as the next version of a subject: nothing if it is compatible.
    pub(super) fn incompatibilities(
        &self,
        subject: &str,
        schema: SchemaRequest<'_>,
    ) -> Result<Vec<String>, RegistryError> {
        #[derive(Deserialize)]
        struct Verdict {
            is_compatible: bool,
            #[serde(default)]
            messages: Vec<String>,
        }
        let path = format!("/compatibility{}?verbose=true", versions_path(subject));
        let verdict: Verdict = self.post(&path, &json!(schema), subject)?;

        if verdict.is_compatible {
            return Ok(Vec::new());
        }
        if verdict.messages.is_empty() {
            return Ok(vec!["the registry gives no reason".to_owned()]);
        }
        Ok(verdict.messages.iter().map(|message| message.replace(char::is_control, " ")).collect())
    }

    /// Deletes one version of a subject, or all. Their records stay readable, unless the deletion is permanent.
    /// Returns what it has deleted, such as `version 2 of 'orders-value'`.
    ///
    /// # Errors
    /// There is no such version, or another schema refers to it.
    pub fn delete(&self, subject: &str, version: Option<i32>, is_permanent: bool) -> Result<String, RegistryError> {
        let (path, what) = match version {
            // A registry takes -1 for the latest, which can be another version in each of the two requests.
            Some(number @ ..=0) => {
                return Err(RegistryError::Invalid(format!("invalid version {number}: write a number from 1")));
            }
            Some(number) => {
                (format!("{}/{number}", versions_path(subject)), format!("version {number} of '{subject}'"))
            }
            None => (subject_path(subject), format!("subject '{subject}'")),
        };
        let send = |path: &str| {
            if_found(self.call::<Value>(Method::Delete, path, &format!("deletion of {what}"), self.timeout))
        };

        // A permanent deletion must follow a soft one, which may have happened earlier.
        let mut deleted = send(&path)?;
        if is_permanent {
            let is_soft_deleted = deleted.is_some();
            deleted = send(&format!("{path}?permanent=true")).map_err(|error| match is_soft_deleted {
                true => error.after(&format!("deleted {what}, but not permanently")),
                false => error,
            })?;
        }
        if deleted.is_none() {
            return Err(RegistryError::NotFound(what));
        }
        Ok(what)
    }

    /// Finds the version that `NAME=SUBJECT:VERSION` stands for, or for `NAME=SUBJECT` the latest.
    ///
    /// # Errors
    /// The text has another form, or there is no such version.
    pub fn reference(&self, text: &str) -> Result<SchemaReference, RegistryError> {
        let Some((name, mut subject)) = text.trim().split_once('=') else {
            let message = format!("invalid reference '{text}': write NAME=SUBJECT or NAME=SUBJECT:VERSION");
            return Err(RegistryError::Invalid(message));
        };
        let mut wanted = None;
        if let Some((head, tail)) = subject.rsplit_once(':')
            && let Ok(number) = tail.parse::<i32>()
        {
            subject = head;
            wanted = Some(number);
        }

        let version = self.version(subject, wanted)?.version;
        Ok(SchemaReference { name: name.to_owned(), subject: subject.to_owned(), version })
    }

    /// Parses a schema with all that it refers to. Also returns the size of these texts, in bytes.
    pub fn resolve(&self, root: &SubjectVersion) -> Result<(Schema, usize), RegistryError> {
        let texts = self.referenced_texts(&root.references)?;
        let referenced_bytes: usize = texts.iter().map(|reference| reference.text.len()).sum();
        Ok((Schema::parse(root.format, &root.schema, &texts)?, root.schema.len() + referenced_bytes))
    }

    /// Fetches these schemas, and all that they refer to.
    pub(super) fn referenced_texts(&self, references: &[SchemaReference]) -> Result<Vec<Reference>, RegistryError> {
        let mut pending = VecDeque::from(references.to_vec());
        let mut seen = SortedSet::new();
        let mut texts = Vec::new();
        let mut bytes = 0;
        // Of two references with one name, the nearer one counts.
        while let Some(reference) = pending.pop_front() {
            if !seen.insert(reference.clone()) {
                continue;
            }
            let found = self.version(&reference.subject, Some(reference.version))?;
            bytes += found.schema.len();
            if seen.len().max(found.references.len()) > REFERENCES_MAX || bytes > RESPONSE_BYTES_MAX {
                let limits = format!("{REFERENCES_MAX} schemas or {} MiB", RESPONSE_BYTES_MAX >> 20);
                return Err(RegistryError::Invalid(format!("the schema refers to over {limits}")));
            }
            pending.extend(found.references);
            texts.push(Reference { name: reference.name, text: found.schema });
        }
        Ok(texts)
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
        assert!(matches!(
            refusal("http://h", 500, br#"{"error_code":50001,"message":""}"#, ""),
            RegistryError::Storage(_)
        ));
        for body in ["<html>", r#"{"error_code":404,"message":"HTTP 404 Not Found"}"#] {
            assert!(matches!(of(body), RegistryError::Unavailable(_)), "{body}");
        }
    }
}
