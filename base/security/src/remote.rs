//! Reads documents of an OAuth provider from `file:`, `http:` and `https:` URLs. Every function blocks.

use crate::{
    read_file,
    settings::{SecurityConfigError, SecuritySettings},
    stores,
};
use std::{sync::Arc, time::Duration};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

const TIMEOUT: Duration = Duration::from_secs(10);
const DOCUMENT_BYTES_MAX: u64 = 1 << 20;

/// Returns the TLS configuration of an HTTP client, which trusts the trust store and the operating system's certificates.
///
/// # Errors
/// The trust store cannot be read.
pub fn https_config(settings: &SecuritySettings) -> Result<TlsConfig, SecurityConfigError> {
    let trusted =
        stores::trusted(settings)?.into_iter().flatten().chain(rustls_native_certs::load_native_certs().certs);
    let roots: Vec<_> = trusted.map(|der| Certificate::from_der(&der).to_owned()).collect();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = TlsConfig::builder().root_certs(RootCerts::new_with_certs(&roots));
    Ok(tls.unversioned_rustls_crypto_provider(provider).build())
}

/// The location of a document.
pub(crate) enum DocumentSource {
    File(String),
    Http(ureq::Agent, String),
}

impl DocumentSource {
    /// Parses the URL in `key`. The operating system or the trust store must trust an HTTPS server.
    pub(crate) fn new(settings: &SecuritySettings, key: &str) -> Result<Self, SecurityConfigError> {
        let url = settings.get(key).unwrap_or_default();
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).to_owned()));
        }
        if !url.starts_with("https://") && !url.starts_with("http://") {
            return Err(settings.error(key, "must be a URL for OAUTHBEARER: write https://HOST/PATH or file:PATH"));
        }
        let config = ureq::Agent::config_builder().tls_config(https_config(settings)?).timeout_global(Some(TIMEOUT));
        Ok(Self::Http(config.https_only(url.starts_with("https:")).build().into(), url.to_owned()))
    }

    pub(crate) fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    /// Returns the document.
    pub(crate) fn get(&self) -> Result<String, String> {
        match self {
            Self::File(path) => match read_file(path) {
                Ok(contents) => Ok(runtime::text::decode(&contents)),
                Err(error) => Err(format!("{path}: {error}")),
            },
            Self::Http(agent, url) => body(agent.get(url).call()),
        }
    }

    /// Posts a form and returns the response. A file is read as it is.
    pub(crate) fn post(&self, authorization: &str, form: &[(&str, &str)]) -> Result<String, String> {
        match self {
            Self::File(_) => self.get(),
            Self::Http(agent, url) => {
                body(agent.post(url).header("Authorization", authorization).send_form(form.iter().copied()))
            }
        }
    }
}

fn body(response: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> Result<String, String> {
    let text =
        response.and_then(|mut response| response.body_mut().with_config().limit(DOCUMENT_BYTES_MAX).read_to_string());
    text.map_err(|error| match error {
        // These errors quote the URL, which may hold a password.
        ureq::Error::BadUri(_) => "the URL is malformed".to_owned(),
        ureq::Error::RequireHttpsOnly(_) => "the server redirects to a URL without TLS".to_owned(),
        error => error.to_string(),
    })
}
