//! An S3 bucket, through Apache Arrow's `object_store`.

use super::{ObjectError, ObjectListing, ObjectVersion, PutCondition};
use bytes::Bytes;
use collections::SortedMap;
use object_store::{
    ClientConfigKey, ObjectStore as _, ObjectStoreExt as _, PutMode, RetryConfig, UpdateVersion,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey},
    path::Path,
};
use std::{
    error::Error,
    io,
    net::SocketAddr,
    ops::Range,
    sync::{Arc, LazyLock},
};
use tokio::{runtime::Runtime, task::JoinSet};

const THREADS_MAX: usize = 4;
/// Where the client asks EC2's metadata service for credentials, if the environment has none.
const INSTANCE_TOKEN_PATH: &str = "/latest/api/token";
/// How the operating system and hyper say that the server has closed a connection.
const CLOSED_CONNECTION: [&str; 3] = ["Connection reset", "Broken pipe", "connection closed"];

/// The requests have threads of their own, because signing a large object would hold up the broker's other tasks.
static THREADS: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    let count = crate::task::parallelism().clamp(2, THREADS_MAX);
    tokio::runtime::Builder::new_multi_thread().worker_threads(count).thread_name("object-store").enable_all().build()
});

pub(super) struct S3Store {
    client: Arc<AmazonS3>,
    prefix: Path,
}

impl S3Store {
    /// `location` is the URL without its scheme.
    pub(super) fn open(location: &str) -> Result<Self, ObjectError> {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        let (builder, prefix) = Self::configure(location, &variables)?;
        Ok(Self { client: Arc::new(builder.build().map_err(convert)?), prefix })
    }

    fn configure(
        location: &str,
        variables: &SortedMap<String, String>,
    ) -> Result<(AmazonS3Builder, Path), ObjectError> {
        let (path, query) = location.split_once('?').unwrap_or((location, ""));
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if location.contains('@') {
            return Err(failed("put the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, not in the URL"));
        }
        if !is_name(bucket) {
            return Err(failed("write s3://BUCKET/PREFIX, and the address of a server as ?endpoint=http://HOST:PORT"));
        }

        let mut builder = from_variables(variables)
            .with_bucket_name(bucket)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_disable_bulk_delete(true)
            // The caller's timeout must be the shorter one.
            .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), "1day");
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            builder = match parameter.split_once('=') {
                Some(("region", region)) => builder.with_region(region),
                // Of the client's two keys for an endpoint, this one takes precedence.
                Some(("endpoint", url)) => builder.with_config(AmazonS3ConfigKey::S3Endpoint, url),
                _ => {
                    return Err(failed("the parameters of the URL are region=REGION and endpoint=http(s)://HOST:PORT"));
                }
            };
        }
        check_settings(&builder)?;
        if endpoint(&builder).is_some_and(|url| url.starts_with("http://")) {
            builder = builder.with_allow_http(true);
        }
        Ok((builder, parse_prefix(prefix)?))
    }

    fn path(&self, key: &str) -> Path {
        self.prefix.parts().chain(Path::from(key).parts()).collect()
    }

    /// Sends a request, and once more if the server has closed the connection. MinIO does so without notice after each
    /// condition that fails, which the next request would take for an outage.
    async fn send<T: Send + 'static, Request: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        key: &str,
        request: impl FnOnce(Arc<AmazonS3>, Path) -> Request + Clone,
    ) -> Result<T, ObjectError> {
        let path = self.path(key);
        let first = request.clone()(self.client.clone(), path.clone());
        match run(first).await {
            Err(ObjectError::Failed(reason)) if CLOSED_CONNECTION.iter().any(|text| reason.contains(text)) => {}
            result => return result,
        }
        run(request(self.client.clone(), path)).await
    }

    pub(super) async fn put(
        &self,
        key: &str,
        contents: Bytes,
        condition: PutCondition,
    ) -> Result<ObjectVersion, ObjectError> {
        let mode = match condition {
            PutCondition::Always => PutMode::Overwrite,
            PutCondition::Absent => PutMode::Create,
            PutCondition::Matches(version) => PutMode::Update(UpdateVersion { e_tag: Some(version.0), version: None }),
        };
        let written = self
            .send(key, move |client, path| async move { client.put_opts(&path, contents.into(), mode.into()).await });
        version(written.await?.e_tag)
    }

    pub(super) async fn get(&self, key: &str) -> Result<(Bytes, ObjectVersion), ObjectError> {
        let read = self.send(key, |client, path| async move {
            let response = client.get(&path).await?;
            let e_tag = response.meta.e_tag.clone();
            response.bytes().await.map(|contents| (contents, e_tag))
        });
        let (contents, e_tag) = read.await?;
        Ok((contents, version(e_tag)?))
    }

    pub(super) async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
        self.send(key, move |client, path| async move { client.get_range(&path, range).await }).await
    }

    pub(super) async fn list(&self, folder: &str) -> Result<ObjectListing, ObjectError> {
        let found =
            self.send(folder, |client, path| async move { client.list_with_delimiter(Some(&path)).await }).await?;
        // "Create folder" in S3's console writes an empty object with the folder's own name and a slash.
        let own_path = self.path(folder);
        let objects = found.objects.iter().map(|object| &object.location).filter(|path| **path != own_path);
        Ok(ObjectListing {
            folders: found.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect(),
            objects: objects.filter_map(Path::filename).map(str::to_owned).collect(),
        })
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), ObjectError> {
        self.send(key, |client, path| async move { client.delete(&path).await }).await
    }
}

/// Reads the `AWS_` variables. As in Amazon's SDKs, an empty one is not set, and the endpoints can be switched off.
fn from_variables(variables: &SortedMap<String, String>) -> AmazonS3Builder {
    let ignores_endpoints =
        variables.get("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let mut builder = AmazonS3Builder::new();
    for (name, value) in variables.iter().filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty()) {
        match name.to_ascii_lowercase().parse() {
            Ok(AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint) if ignores_endpoints => {}
            Ok(key) => builder = builder.with_config(key, value),
            Err(_) => {}
        }
    }
    builder
}

fn endpoint(builder: &AmazonS3Builder) -> Option<String> {
    let general = || builder.get_config_value(&AmazonS3ConfigKey::Endpoint);
    builder.get_config_value(&AmazonS3ConfigKey::S3Endpoint).or_else(general)
}

/// Returns the prefix exactly as it is written, because a bucket's policy and other tools look for the objects there.
/// A character that Amazon advises against is refused. The escape that the message offers in its place is the name under
/// which version 0.2.0 stored the objects.
fn parse_prefix(written: &str) -> Result<Path, ObjectError> {
    let parts: Vec<&str> = written.split('/').filter(|part| !part.is_empty()).collect();
    let prefix = parts.join("/");
    let escaped = Path::from(written).to_string();
    match Path::parse(&prefix) {
        Ok(path) if escaped.replace("%25", "%") == prefix => Ok(path),
        _ => Err(failed(&format!("the prefix has a character that is not safe in S3's keys: write {escaped}"))),
    }
}

/// Rejects the values with which the client would panic in each request.
fn check_settings(builder: &AmazonS3Builder) -> Result<(), ObjectError> {
    let credentials = [
        (AmazonS3ConfigKey::AccessKeyId, "AWS_ACCESS_KEY_ID"),
        (AmazonS3ConfigKey::SecretAccessKey, "AWS_SECRET_ACCESS_KEY"),
        (AmazonS3ConfigKey::Token, "AWS_SESSION_TOKEN"),
    ];
    for (key, variable) in credentials {
        if builder.get_config_value(&key).is_some_and(|value| value.contains(char::is_control)) {
            return Err(failed(&format!("{variable} has a line break or another control character: remove it")));
        }
    }

    if builder.get_config_value(&AmazonS3ConfigKey::Region).is_some_and(|region| !is_name(&region)) {
        return Err(failed("the region is invalid: write one such as eu-central-1"));
    }
    if endpoint(builder).is_some_and(|endpoint| !is_endpoint(&endpoint)) {
        return Err(failed("the endpoint is invalid: write http://HOST:PORT or https://HOST:PORT"));
    }
    Ok(())
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|symbol| symbol.is_ascii_alphanumeric() || ".-_".contains(symbol))
}

fn is_endpoint(url: &str) -> bool {
    let Some(("http" | "https", rest)) = url.split_once("://") else { return false };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        Some(_) | None => authority,
    };
    let is_address = format!("{host}:0").parse::<SocketAddr>().is_ok();
    let is_host_name = is_name(host) && host.contains(char::is_alphabetic);
    (is_address || is_host_name) && path.split_terminator('/').all(is_name)
}

/// Runs a request on [`THREADS`]. Dropping the future aborts it.
async fn run<T: Send + 'static>(
    request: impl Future<Output = object_store::Result<T>> + Send + 'static,
) -> Result<T, ObjectError> {
    let threads = THREADS.as_ref().map_err(|error| failed(&format!("cannot start a thread: {error}")))?;
    let mut tasks = JoinSet::new();
    tasks.spawn_on(request, threads.handle());
    match tasks.join_next().await {
        Some(Ok(result)) => result.map_err(convert),
        Some(Err(_)) | None => Err(failed("the S3 client has failed: check its endpoint, region and credentials")),
    }
}

fn version(e_tag: Option<String>) -> Result<ObjectVersion, ObjectError> {
    e_tag.map(ObjectVersion).ok_or_else(|| failed("the response has no ETag"))
}

fn failed(reason: &str) -> ObjectError {
    ObjectError::Failed(reason.to_owned())
}

fn convert(error: object_store::Error) -> ObjectError {
    let mut cause: &(dyn Error + 'static) = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let reason = without_secrets(cause.to_string().trim_start_matches("Server returned non-2xx status code:"));
    match error {
        _ if reason.contains("NoSuchBucket") => failed("the bucket does not exist"),
        _ if error.to_string().contains(INSTANCE_TOKEN_PATH) => failed(&format!(
            "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the instance a role ({reason})"
        )),
        _ if reason.contains("InvalidAccessKeyId") || reason.contains("SignatureDoesNotMatch") => {
            failed(&format!("{reason}: check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"))
        }
        _ if reason.contains("InvalidContentType") => {
            failed("the endpoint does not use TLS: check its scheme and port")
        }
        _ if reason.contains("UnknownIssuer") => {
            failed(&format!("{reason}: set SSL_CERT_FILE to a PEM file with the store's CA"))
        }
        _ if reason.contains("CaUsedAsEndEntity") => {
            failed("the store presents a CA's certificate as its own: give it one with CA:FALSE")
        }
        _ if reason.contains("No CA certificates") => {
            failed("found no CA certificates: install ca-certificates, or set SSL_CERT_FILE to a readable PEM file")
        }
        // A proxy without a route to the store also responds with 404.
        object_store::Error::NotFound { .. } if reason.contains("NoSuchKey") => ObjectError::NotFound,
        object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. } => ObjectError::Conflict,
        _ => ObjectError::Failed(reason),
    }
}

/// Drops URLs, and all of a response's body but S3's error code. The body may quote the key, the token and the signature.
fn without_secrets(message: &str) -> String {
    let before_body = message.split(['<', '{', '\n']).next().unwrap_or_default();
    let mut words: Vec<&str> = before_body.split_whitespace().filter(|word| !word.contains("://")).collect();
    if let Some((_, rest)) = message.split_once("<Code>")
        && let Some((code, _)) = rest.split_once('<')
    {
        words.push(code);
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_is_missing_only_if_store_itself_says_so() {
        let not_found =
            |body: &str| convert(object_store::Error::NotFound { path: String::new(), source: body.into() });
        assert_eq!(not_found("404: <Code>NoSuchKey</Code>"), ObjectError::NotFound);
        assert_eq!(not_found("404: <Code>NoSuchBucket</Code>"), failed("the bucket does not exist"));
        assert_eq!(not_found("404: no route"), failed("404: no route"));
    }

    #[test]
    fn certificate_error_says_what_to_change() {
        let cases = [
            ("invalid peer certificate: UnknownIssuer", "set SSL_CERT_FILE"),
            ("invalid peer certificate: Other(OtherError(CaUsedAsEndEntity))", "CA:FALSE"),
            ("unexpected error: No CA certificates were loaded from the system", "install ca-certificates"),
        ];
        for (cause, advice) in cases {
            let error = convert(object_store::Error::Generic { store: "S3", source: cause.into() });
            assert!(error.to_string().contains(advice), "{error}");
        }
    }

    #[test]
    fn settings_that_fit_in_no_request_are_rejected() {
        for endpoint in ["http://minio:9000", "https://a.example/s3/", "http://[::1]", "http://10.0.0.1:80/"] {
            assert!(is_endpoint(endpoint), "{endpoint}");
        }
        for endpoint in ["minio:9000", "http://", "http://minio:PORT", "http://10.0.0.256", "http://minio/a b"] {
            assert!(!is_endpoint(endpoint), "{endpoint}");
        }
        let error = check_settings(&AmazonS3Builder::new().with_access_key_id("key\n")).unwrap_err();
        assert!(error.to_string().starts_with("AWS_ACCESS_KEY_ID has a line break"), "{error}");
    }

    #[test]
    fn error_keeps_code_and_drops_url_and_body() {
        let message = "PUT https://host/a?token=x 403 Forbidden: <Error><Code>InvalidAccessKeyId</Code><Key>x</Key>";
        assert_eq!(without_secrets(message), "PUT 403 Forbidden: InvalidAccessKeyId");
    }

    #[test]
    fn endpoint_of_url_comes_before_those_of_variables() {
        let chosen = |location, variables: &[(&str, &str)]| {
            let variables = variables.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
            S3Store::configure(location, &variables).map(|(builder, _)| endpoint(&builder))
        };
        let general = ("AWS_ENDPOINT_URL", "http://general");
        let specific = ("AWS_ENDPOINT_URL_S3", "http://specific");
        assert_eq!(chosen("b?endpoint=http://own", &[general, specific]), Ok(Some("http://own".into())));
        assert_eq!(chosen("b", &[general, specific]), Ok(Some(specific.1.into())));
        assert_eq!(chosen("b", &[general, (specific.0, "")]), Ok(Some(general.1.into())));
        assert_eq!(chosen("b", &[general, specific, ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")]), Ok(None));
        assert!(chosen("b", &[(specific.0, "minio:9000")]).is_err());
    }

    #[test]
    fn prefix_is_stored_as_written_or_refused() {
        for (written, stored) in [("", ""), ("a//b c/", "a/b c"), ("team%7Ea", "team%7Ea")] {
            assert_eq!(parse_prefix(written).unwrap().as_ref(), stored);
        }
        assert!(parse_prefix("team~a").unwrap_err().to_string().ends_with("write team%7Ea"));
    }
}
