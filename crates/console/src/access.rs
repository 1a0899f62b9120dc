//! Decides which requests the console serves, and sets the headers that confine its pages.
//!
//! - Any web page can make a browser call `localhost`, directly or under a name of its own that it points there (DNS
//!   rebinding). The first kind of request has a foreign `Origin` or `Sec-Fetch-Site`, and the second a foreign `Host`.
//!   Even a link can start a search or a download, so one to any page but the overview needs a confirmation.
//! - Any user of the host can connect. If the console holds credentials, it therefore requires a random token: first in
//!   the URL, and then in a cookie.
//! - GET changes nothing, so a read-only console refuses every other method.

use crate::{ConsoleOptions, parameters::Parameters};
use axum::{
    extract::{Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header},
    middleware::Next,
    response::{Html, IntoResponse, Redirect, Response},
};
use maud::{DOCTYPE, html};
use std::sync::Arc;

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
    /// The URL has the token, which moves into a cookie.
    LogIn,
    /// The user has followed a link on another site.
    Confirm,
    Refuse(StatusCode, &'static str),
}

impl AccessPolicy {
    pub(crate) fn new(port: u16, options: &ConsoleOptions) -> Self {
        // A cryptographic generator, seeded by the operating system.
        let random = || (0..3).map(|_| format!("{:016x}", runtime::rand::next())).collect();
        Self {
            port,
            token: options.client.connection.security.is_some().then(random),
            is_read_only: options.is_read_only,
        }
    }

    /// Returns the address for the user. One with a token avoids `localhost`, where another user could listen on IPv6.
    pub(crate) fn url(&self) -> String {
        match &self.token {
            Some(token) => format!("http://127.0.0.1:{}/?token={token}", self.port),
            None => format!("http://localhost:{}", self.port),
        }
    }

    /// All ports of a host share its cookies, so the name has the port.
    fn cookie_name(&self) -> String {
        format!("gregor-console-{}", self.port)
    }

    fn judge(&self, method: &Method, uri: &Uri, headers: &HeaderMap) -> Verdict {
        let query = uri.query().unwrap_or_default();
        if is_foreign(method, headers) {
            return Verdict::Refuse(
                StatusCode::FORBIDDEN,
                "the request comes from another site, or names another host",
            );
        }
        if let Some(token) = &self.token {
            if method == Method::GET && is_same_secret(Parameters::parse(query.as_bytes()).text("token"), token) {
                return Verdict::LogIn;
            }
            let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
            let mut cookies = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
            if !cookies.any(|(name, value)| name == self.cookie_name() && is_same_secret(value, token)) {
                let advice = "this console needs its token: open the whole address that gregor printed";
                return Verdict::Refuse(StatusCode::UNAUTHORIZED, advice);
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
        Verdict::Refuse(status, reason) => (status, reason).into_response(),
        Verdict::Confirm => (StatusCode::FORBIDDEN, confirmation(request.uri())).into_response(),
        Verdict::LogIn => {
            let (name, token) = (policy.cookie_name(), policy.token.as_deref().unwrap_or_default());
            let cookie = format!("{name}={token}; Path=/; HttpOnly; SameSite=Lax");
            ([(header::SET_COOKIE, cookie)], Redirect::to("/")).into_response()
        }
    };
    for (name, value) in RESPONSE_HEADERS {
        response.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}

fn confirmation(uri: &Uri) -> Html<String> {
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
    Html(page.0)
}

fn is_from_other_site(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site" || site == "same-site")
}

/// Another port of this host is another origin too. The port in `Host` is free, for the sake of SSH tunnels.
fn is_foreign(method: &Method, headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let host = text("host");
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
    let is_link = method == Method::GET && text("sec-fetch-dest") == "document";
    !["localhost", "127.0.0.1", "[::1]"].iter().any(|loopback| name.eq_ignore_ascii_case(loopback))
        || is_from_other_site(headers) && !is_link
        || headers.get_all(header::ORIGIN).iter().any(|origin| *origin != format!("http://{host}"))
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
        let cookie = [("cookie", "a=b; gregor-console-1=secret")];
        for query in ["", "?token=", "?token=secre", "?token=secrets"] {
            assert_eq!(status(&policy, Method::GET, query, &[("cookie", "gregor-console-1=")]), 401, "{query}");
        }
        assert_eq!(status(&policy, Method::GET, "?token=secret", &[]), 303);
        assert_eq!(status(&policy, Method::GET, "", &cookie), 200);
        assert_eq!(status(&policy, Method::POST, "", &cookie), 403);
    }
}
