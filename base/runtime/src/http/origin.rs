//! Pure. Recognizes the requests that another site has made a browser send to a server on the loopback interface.
//!
//! Any web page can make a browser call `localhost`, directly or under a name of its own that it points there (DNS
//! rebinding). The first kind of request has a foreign `Origin` or `Sec-Fetch-Site`, and the second a foreign `Host`.

use hyper::{HeaderMap, header};

/// Returns the name of a header that shows another site, if there is one. Another port of this host is another origin
/// too. The port in `Host` is free, for the sake of SSH tunnels.
///
/// With `admits_link`, the request may be [from another site](is_from_other_site) if it has no foreign `Origin`.
pub fn foreign_header(headers: &HeaderMap, admits_link: bool) -> Option<&'static str> {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
    if !["localhost", "127.0.0.1", "[::1]"].iter().any(|loopback| name.eq_ignore_ascii_case(loopback)) {
        return Some("Host");
    }
    // A page's GET may have no `Origin`.
    if is_from_other_site(headers) && !admits_link {
        return Some("Sec-Fetch-Site");
    }
    headers.get_all(header::ORIGIN).iter().any(|origin| *origin != format!("http://{host}")).then_some("Origin")
}

/// Returns whether the browser says that a page of another origin has caused the request (Fetch Metadata).
pub fn is_from_other_site(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site" || site == "same-site")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_foreign_unless_host_is_loopback_and_origin_is_absent_or_same() {
        for (host, origin, foreign) in [
            ("localhost:9643", None, None),
            ("[::1]:9643", Some("http://[::1]:9643"), None),
            ("127.0.0.1", None, None),
            ("", None, Some("Host")),
            ("localhost.example.com:9643", None, Some("Host")),
            ("example.com:9643", Some("http://example.com:9643"), Some("Host")),
            ("localhost:9643", Some("http://localhost:3000"), Some("Origin")),
            ("localhost:9643", Some("null"), Some("Origin")),
        ] {
            let mut headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            headers.extend(origin.map(|origin: &str| (header::ORIGIN, origin.parse().unwrap())));
            assert_eq!(foreign_header(&headers, false), foreign, "{host} {origin:?}");
        }
    }
}
