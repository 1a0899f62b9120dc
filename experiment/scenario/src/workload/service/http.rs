//! Pure. The rules for a service that takes HTTP requests, or that calls a webhook.

use super::ServiceWorkload;
use crate::InvalidValue;

/// The name under which `expected` lists the calls of the webhook. No topic can have it.
pub const WEBHOOK: &str = "(webhook)";

const METHODS: [&str; 5] = ["POST", "PUT", "PATCH", "GET", "DELETE"];
/// The service runs on this host. Any other server would get made-up input by mistake.
const HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// Where a service takes its input as HTTP requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InputUrl<'a> {
    /// In capitals.
    pub method: &'a str,
    /// A name or an address of the loopback interface.
    pub host: &'a str,
    /// `None` if gregor chooses a free one for each instance.
    pub port: Option<u16>,
    /// The template of the path and the query, without the first slash.
    pub path: &'a str,
}

impl<'a> InputUrl<'a> {
    fn parse(text: &'a str) -> Result<Self, &'static str> {
        const ADVICE: &str = "write a URL such as http://localhost:8080/orders, or with {port} for a free port";
        let (method, url) = match Vec::from_iter(text.split_whitespace())[..] {
            [url] => (METHODS[0], url),
            [method, url] if METHODS.contains(&method) => (method, url),
            _ => return Err("write one URL without spaces, which POST, PUT, PATCH, GET or DELETE may precede"),
        };

        let address = url.strip_prefix("http://").ok_or(ADVICE)?;
        let (authority, path) = address.split_once('/').unwrap_or((address, ""));
        let (host, port) = authority.rsplit_once(':').filter(|(host, _)| HOSTS.contains(host)).ok_or(ADVICE)?;
        let port = match port {
            "{port}" => None,
            number => Some(number.parse().ok().filter(|port| *port > 0).ok_or(ADVICE)?),
        };
        Ok(Self { method, host, port, path })
    }

    /// Returns whether the requests carry the values of the input.
    pub fn has_body(&self) -> bool {
        !["GET", "DELETE"].contains(&self.method)
    }
}

impl ServiceWorkload {
    /// Returns the parts of `input_url`. The workload must be valid.
    pub fn http_input(&self) -> Option<InputUrl<'_>> {
        InputUrl::parse(self.input_url.as_deref()?).ok()
    }

    /// Returns whether a run of the service needs a certain port of the host, so that runs cannot overlap.
    pub fn has_fixed_port(&self) -> bool {
        self.port.is_some() || self.webhook_port.is_some() || self.http_input().is_some_and(|url| url.port.is_some())
    }

    pub(super) fn check_http(&self) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        let mentions = |placeholder| self.command.iter().any(|word| word.contains(placeholder));
        if !self.webhook && (self.webhook_port.is_some() || self.webhook_response.is_some() || mentions("{webhook}")) {
            return fail("command", "the service has no webhook: write --webhook, or webhook = true in a scenario");
        }
        if self.webhook_port == Some(0) {
            return fail("webhook_port", "write the port that the service calls, such as 8081");
        }

        let Some(text) = &self.input_url else { return Ok(()) };
        let url = match InputUrl::parse(text) {
            Ok(url) => url,
            Err(advice) => return fail("input_url", &format!("the input cannot be sent to '{text}': {advice}")),
        };
        if !self.topic.is_empty() {
            return fail("input_url", "the input comes from a topic or in requests: remove 'topic' or 'input_url'");
        }
        if url.port.is_some() && self.clients > 1 {
            return fail("input_url", "each instance needs its own port: write {port} in the URL");
        }
        if !url.has_body() && (self.input.value.is_some() || !self.input.values.is_empty()) {
            return fail(
                "input_url",
                &format!("a {} has no body: remove the values, and put {{id}} in the URL", url.method),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_url_is_accepted_only_with_a_port_of_this_host() {
        let expected = InputUrl { method: "PUT", host: "[::1]", port: None, path: "orders/{id}?at=1:2" };
        assert_eq!(InputUrl::parse("PUT http://[::1]:{port}/orders/{id}?at=1:2"), Ok(expected));
        for text in
            ["/orders", "http://localhost/", "http://example.com:80/", "https://localhost:1", "http://localhost:0"]
        {
            assert!(InputUrl::parse(text).unwrap_err().starts_with("write a URL"), "{text}");
        }
    }
}
