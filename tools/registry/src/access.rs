//! Decides which requests the registry serves.
//!
//! - It has no pages, so it refuses whatever a page has made a browser send.
//! - A site can point its own name at this host (DNS rebinding). Without a password, `Host` must therefore be a name
//!   that no site can own, or the advertised one.
//! - The password is that of basic authentication (RFC 7617), which Confluent's clients take from the URL.

use crate::error::{ApiError, Code};
use axum::http::{HeaderMap, header};
use base64::{Engine, engine::general_purpose::STANDARD};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use runtime::http::origin::{is_browser, is_from_other_site, is_safe_host};
use std::net::{Ipv4Addr, SocketAddr};

const USER: &str = "gregor";

/// What one listener requires of a request.
pub(crate) struct AccessPolicy {
    address: SocketAddr,
    password: Option<String>,
    /// The `HOST:PORT` that the user has chosen for clients, if they cannot use `address`.
    advertised: Option<String>,
}

impl AccessPolicy {
    pub(crate) fn new(address: SocketAddr, password: Option<&str>) -> Self {
        Self { address, password: password.map(str::to_owned), advertised: None }
    }

    pub(crate) fn advertised_as(self, address: String) -> Self {
        Self { advertised: Some(address), ..self }
    }

    /// Returns the address for clients. By default it avoids `localhost`, where another program could listen on IPv6.
    pub(crate) fn url(&self) -> String {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let address = self.advertised.clone().unwrap_or_else(|| address.to_string());
        url_of(&address, self.password.as_deref())
    }

    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if is_from_other_site(headers) || headers.contains_key(header::ORIGIN) {
            return Err(Code::Forbidden.with("The registry serves no requests of web pages"));
        }
        match &self.password {
            Some(password) if !is_authorized(headers, password) => Err(Code::Unauthorized
                .with("The registry needs the user gregor and its password: use the whole URL that gregor printed")),
            None if !self.admits_host(text(header::HOST), is_browser(headers)) => Err(Code::Forbidden
                .with("The header Host may name another site: use an IP address, or give the registry a password")),
            _ => Ok(()),
        }
    }

    /// Another machine of the network can claim a private name, so those count only beyond loopback. They never count
    /// for a browser, because a container's port may be published on loopback alone.
    fn admits_host(&self, host: &str, is_browser: bool) -> bool {
        if self.advertised.as_ref().is_some_and(|advertised| advertised.eq_ignore_ascii_case(host)) {
            return true;
        }
        is_safe_host(host, !is_browser && !self.address.ip().is_loopback())
    }
}

/// Returns the URL of a server at `HOST:PORT`, with the credentials that [`is_authorized`] expects.
pub fn url_of(address: &str, password: Option<&str>) -> String {
    match password {
        Some(password) => format!("http://{USER}:{}@{address}", utf8_percent_encode(password, NON_ALPHANUMERIC)),
        None => format!("http://{address}"),
    }
}

/// Returns whether a request has the user `gregor` and this password. Takes the same time wherever the passwords differ.
pub fn is_authorized(headers: &HeaderMap, password: &str) -> bool {
    let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let expected = format!("Basic {}", STANDARD.encode(format!("{USER}:{password}")));
    let difference = given.bytes().zip(expected.bytes()).fold(0, |bits, (one, other)| bits | (one ^ other));
    given.len() == expected.len() && std::hint::black_box(difference) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(address: &str, password: Option<&str>, headers: &[(&str, &str)]) -> u16 {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        let checked = AccessPolicy::new(address.parse().unwrap(), password).check(&headers);
        checked.map_or_else(|error| error.code.status(), |()| 200)
    }

    #[test]
    fn policy_refuses_pages_and_names_that_a_site_can_own() {
        for (host, expected) in [
            ("localhost:1", [200, 200]),
            ("[::1]:1", [200, 200]),
            ("schema-registry:1", [403, 200]),
            ("host.docker.internal", [403, 200]),
            ("localhost.example.com", [403, 403]),
            ("example.com.", [403, 403]),
            ("example.com@localhost", [403, 403]),
            ("", [403, 403]),
        ] {
            assert_eq!(["127.0.0.1:1", "0.0.0.0:1"].map(|at| status(at, None, &[("host", host)])), expected, "{host}");
        }
        for page in [("origin", "http://localhost:2"), ("origin", "null"), ("sec-fetch-site", "cross-site")] {
            assert_eq!(status("0.0.0.0:1", None, &[("host", "localhost"), page]), 403);
        }
    }

    #[test]
    fn policy_refuses_private_name_from_browser() {
        let language = ("accept-language", "*");
        assert_eq!(status("0.0.0.0:1", None, &[("host", "printer.local"), language]), 403);
        assert_eq!(status("0.0.0.0:1", None, &[("host", "localhost"), language]), 200);
        assert_eq!(status("0.0.0.0:1", None, &[("host", "broker"), language, ("sec-fetch-mode", "cors")]), 200);
    }

    #[test]
    fn policy_requires_whole_password() {
        for (given, expected) in [("", 401), ("gregor:secre", 401), ("gregor:secrets", 401), ("gregor:secret", 200)] {
            let basic = format!("Basic {}", STANDARD.encode(given));
            assert_eq!(status("127.0.0.1:1", Some("secret"), &[("authorization", &basic)]), expected, "{given}");
        }
    }
}
