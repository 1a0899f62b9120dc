//! Decides which requests the console serves, and sets the headers that confine its pages.
//!
//! - It refuses what another site has made a browser send, except a link. Even a link can start a search or a download,
//!   so one to any page but the overview needs a confirmation.
//! - Any user of the host can connect. If the console holds credentials, it therefore requires a random token, as the
//!   password of basic authentication (RFC 7617). A browser would send a cookie to other users' ports too.
//! - Beyond the loopback interface, as in a container, it always requires the token. `Host` must still name loopback, as
//!   it does through a published or forwarded port.
//! - GET changes nothing, so a read-only console refuses every other method.

use crate::ConsoleOptions;
use administration::schema_registry::RegistryLocation;
use axum::{
    extract::{Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use maud::{DOCTYPE, Html, html};
use runtime::http::origin::{foreign_header, is_from_other_site};
use std::{net::SocketAddr, sync::Arc};

const USER: &str = "gregor";
const LOGIN_PATH: &str = "/login";
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
     connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
const RESPONSE_HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// What a console requires of a request.
pub(crate) struct AccessPolicy {
    port: u16,
    token: Option<String>,
    is_read_only: bool,
}

/// What happens to a request.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Serve,
    /// The browser has learned the token from the URL, and goes on to one without it.
    LogIn,
    /// The user has followed a link on another site.
    Confirm,
    Refuse(StatusCode, &'static str),
}

impl AccessPolicy {
    pub(crate) fn new(address: SocketAddr, options: &ConsoleOptions) -> Self {
        let has_registry_login = matches!(&options.registry, RegistryLocation::Named(registry) if registry.has_login());
        let has_credentials = options.client.connection.security.is_some() || has_registry_login;
        let needs_token = has_credentials || !address.ip().is_loopback();
        // A cryptographic generator, seeded by the operating system.
        let random = || (0..3).map(|_| format!("{:016x}", runtime::rand::next())).collect();
        Self { port: address.port(), token: needs_token.then(random), is_read_only: options.is_read_only }
    }

    /// Returns the address for the user. One with a token avoids `localhost`, where another user could listen on IPv6.
    pub(crate) fn url(&self) -> String {
        match &self.token {
            Some(token) => format!("http://{USER}:{token}@127.0.0.1:{}{LOGIN_PATH}", self.port),
            None => format!("http://localhost:{}", self.port),
        }
    }

    fn judge(&self, method: &Method, uri: &Uri, headers: &HeaderMap) -> Verdict {
        let is_link = method == Method::GET && headers.get("sec-fetch-dest").is_some_and(|it| it == "document");
        if foreign_header(headers, is_link).is_some() {
            return Verdict::Refuse(
                StatusCode::FORBIDDEN,
                "the request comes from another site, or names another host",
            );
        }
        if let Some(token) = &self.token {
            let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
            if !is_same_secret(given, &format!("Basic {}", STANDARD.encode(format!("{USER}:{token}")))) {
                let advice = "this console needs its token: open the whole address that gregor printed";
                return Verdict::Refuse(StatusCode::UNAUTHORIZED, advice);
            }
            if method == Method::GET && uri.path() == LOGIN_PATH {
                return Verdict::LogIn;
            }
        }
        if self.is_read_only && method != Method::GET {
            return Verdict::Refuse(StatusCode::FORBIDDEN, "this console is read-only: start it without --read-only");
        }
        if is_from_other_site(headers) && uri.path() != "/" { Verdict::Confirm } else { Verdict::Serve }
    }
}

/// The middleware around every route.
pub(crate) async fn guard(State(policy): State<Arc<AccessPolicy>>, request: Request, next: Next) -> Response {
    let mut response = match policy.judge(request.method(), request.uri(), request.headers()) {
        Verdict::Serve => next.run(request).await,
        Verdict::Refuse(status @ StatusCode::UNAUTHORIZED, reason) => {
            (status, [(header::WWW_AUTHENTICATE, r#"Basic realm="gregor""#)], reason).into_response()
        }
        Verdict::Refuse(status, reason) => (status, reason).into_response(),
        Verdict::Confirm => (StatusCode::FORBIDDEN, confirmation(request.uri())).into_response(),
        Verdict::LogIn => {
            // A relative address would keep the credentials.
            let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
            Redirect::to(&format!("http://{host}/")).into_response()
        }
    };
    for (name, value) in RESPONSE_HEADERS {
        response.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}

fn confirmation(uri: &Uri) -> Html {
    // A browser would take two slashes for the start of another host.
    let path = uri.path_and_query().map_or("", |it| it.as_str()).trim_start_matches(['/', '\\']);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head { meta charset="utf-8"; title { "gregor" } link rel="stylesheet" href="/console.css"; }
            body {
                main {
                    h1 { "Another site has linked to your console" }
                    p { code { "/" (path) } }
                    div.buttons { a.button.primary href={ "/" (path) } { "Continue" } a.button href="/" { "Overview" } }
                }
            }
        }
    };
    page
}

/// Takes the same time wherever the texts differ.
fn is_same_secret(given: &str, secret: &str) -> bool {
    let difference = given.bytes().zip(secret.bytes()).fold(0, |bits, (one, other)| bits | (one ^ other));
    given.len() == secret.len() && std::hint::black_box(difference) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(policy: &AccessPolicy, method: Method, target: &str, headers: &[(&'static str, &str)]) -> u16 {
        let mut map = HeaderMap::from_iter([(header::HOST, HeaderValue::from_static("localhost:1"))]);
        for (name, value) in headers {
            map.insert(*name, value.parse().unwrap());
        }
        match policy.judge(&method, &format!("/{target}").parse().unwrap(), &map) {
            Verdict::Serve => 200,
            Verdict::LogIn => 303,
            Verdict::Confirm => 403,
            Verdict::Refuse(status, _) => status.as_u16(),
        }
    }

    #[test]
    fn other_site_may_only_link_to_overview() {
        let open = AccessPolicy { port: 1, token: None, is_read_only: false };
        let from_site = |destination| [("sec-fetch-site", "cross-site"), ("sec-fetch-dest", destination)];
        assert_eq!(status(&open, Method::POST, "", &[("origin", "http://localhost:1")]), 200);
        assert_eq!(status(&open, Method::POST, "", &[("origin", "http://localhost:2")]), 403);
        assert_eq!(status(&open, Method::GET, "", &[("host", "localhost.example.com:1")]), 403);
        assert_eq!(status(&open, Method::GET, "", &from_site("document")), 200);
        assert_eq!(status(&open, Method::GET, "messages/export", &from_site("document")), 403);
        assert_eq!(status(&open, Method::GET, "", &from_site("iframe")), 403);
        assert_eq!(status(&open, Method::POST, "", &from_site("document")), 403);
    }

    #[test]
    fn token_admits_only_reads_when_console_is_read_only() {
        let policy = AccessPolicy { port: 1, token: Some("secret".into()), is_read_only: true };
        let basic = |credentials: &str| format!("Basic {}", STANDARD.encode(credentials));
        for wrong in [String::new(), basic("gregor:"), basic("gregor:secre"), basic("gregor:secrets")] {
            assert_eq!(status(&policy, Method::GET, "login", &[("authorization", &wrong)]), 401, "{wrong}");
        }
        let right = basic("gregor:secret");
        let right = [("authorization", right.as_str())];
        assert_eq!(status(&policy, Method::GET, "login", &right), 303);
        assert_eq!(status(&policy, Method::GET, "", &right), 200);
        assert_eq!(status(&policy, Method::POST, "", &right), 403);
    }
}
