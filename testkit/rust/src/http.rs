//! Calls the control API. It is on the loopback interface, so a client needs no TLS, proxy or redirect.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{
    io::{self, Read, Write},
    net::TcpStream,
    time::Duration,
};

/// Percent-encodes a path segment or the value of a parameter.
pub(crate) fn encode(text: &str) -> String {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes()
        .map(|byte| if is_unreserved(byte) { char::from(byte).into() } else { format!("%{byte:02X}") })
        .collect()
}

/// Makes one call, and returns the response or a message for the user.
pub(crate) fn send<T: DeserializeOwned>(
    url: &str,
    method: &str,
    path: &str,
    arguments: Arguments,
) -> Result<T, String> {
    // The API has timeouts of its own, which are shorter.
    let wait_ms = if let Arguments::Query(fields) = &arguments { fields["timeout_ms"].as_u64() } else { None };
    let timeout = Duration::from_secs(300) + Duration::from_millis(wait_ms.unwrap_or(0));
    let (query, body) = match arguments {
        Arguments::None => (String::new(), String::new()),
        Arguments::Query(fields) => (query(fields), String::new()),
        Arguments::Body(fields) => (String::new(), Value::Object(without_nulls(fields).collect()).to_string()),
    };
    let authority = url.trim_start_matches("http://").trim_end_matches('/');
    let (authorization, host) = match authority.rsplit_once('@') {
        Some((login, host)) => (format!("Authorization: Basic {}\r\n", STANDARD.encode(login)), host),
        None => (String::new(), authority),
    };
    // With HTTP/1.0 the response is not chunked, and ends with the connection.
    let request = format!(
        "{method} {path}{query} HTTP/1.0\r\nHost: {host}\r\n{authorization}Content-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = exchange(host, &request, timeout)
        .map_err(|error| format!("cannot reach the cluster at http://{host}: {error}"))?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or_else(|| format!("{method} {path} got no response"))?;
    let status = head.split(' ').nth(1).unwrap_or_default();
    if status != "200" {
        let failure: Value = serde_json::from_str(body).unwrap_or_default();
        return Err(format!("{} ({method} {path}: {status})", failure["error"].as_str().unwrap_or(body)));
    }
    serde_json::from_str(body).map_err(|error| format!("{method} {path} got an invalid response: {error}"))
}

/// The arguments of a call, as a JSON object. Null fields are omitted.
pub(crate) enum Arguments {
    None,
    Query(Value),
    Body(Value),
}

fn without_nulls(fields: Value) -> impl Iterator<Item = (String, Value)> {
    let Value::Object(fields) = fields else { unreachable!("arguments are an object, not {fields}") };
    fields.into_iter().filter(|(_, value)| !value.is_null())
}

fn query(fields: Value) -> String {
    let mut query = String::new();
    for (name, value) in without_nulls(fields) {
        let text = value.as_str().map_or_else(|| value.to_string(), encode);
        if !text.is_empty() {
            query += &format!("{}{name}={text}", if query.is_empty() { '?' } else { '&' });
        }
    }
    query
}

fn exchange(host: &str, request: &str, timeout: Duration) -> io::Result<String> {
    let mut stream = TcpStream::connect(host)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}
