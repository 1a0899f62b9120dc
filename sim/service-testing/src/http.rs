//! Pure. The HTTP messages of a run: the requests with a service's input, and its calls of the webhook.
//!
//! The webhook frames its messages here and not in `runtime::http`. It must close a connection exactly when a fault says
//! so, and never because of a limit or a timeout, which the service would take for a fault too.

use crate::input::{self, ID_HEADER, InputRecord};
use collections::SortedSet;
use flate2::read::MultiGzDecoder;
use httparse::Status;
use percent_encoding::percent_decode;
use scenario::{InputUrl, RecordFormat};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::io::Read;
use ureq::http::StatusCode;

const HEADERS_MAX: usize = 256;
/// The most bytes that a body may decompress to.
const BODY_BYTES_MAX: u64 = 16 << 20;
const LINE_END: &[u8] = b"\r\n";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpRequest {
    pub method: String,
    /// With the query.
    pub path: String,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

/// What has become of a request to the service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HttpOutcome {
    /// `detail` is the target of a redirect, or else the start of the body.
    Response { status: u16, detail: String },
    /// With the reason. The service may have received the request.
    NoResponse(String),
}

/// What the unread bytes of a connection amount to.
#[derive(Debug, PartialEq, Eq)]
pub enum Received {
    Incomplete,
    /// A head whose sender waits for the status 100 before it sends the body (RFC 9110, section 10.1.1).
    ExpectsContinue,
    /// `length` is the number of bytes that it takes up. With `is_last`, the connection must close after the response.
    Request {
        request: HttpRequest,
        length: usize,
        is_last: bool,
    },
}

fn content_type(body: &[u8]) -> &'static str {
    match serde_json::from_slice::<Value>(body) {
        Ok(_) => "application/json",
        Err(_) => "text/plain; charset=utf-8",
    }
}

impl HttpRequest {
    pub fn of_input(url: InputUrl<'_>, record: &InputRecord) -> Self {
        let path = record.path.clone().unwrap_or_default();
        let mut request = Self { method: url.method.into(), path, headers: record.headers.clone(), body: Vec::new() };
        request.headers.push((ID_HEADER.into(), record.id.clone()));
        if !url.has_body() {
            return request;
        }

        // The host refuses a scenario with a value that cannot be serialized.
        request.body = input::serialize(&record.value, record.value_format).unwrap_or_default();
        if request.header("content-type").is_none() {
            let is_text = record.value_format == RecordFormat::Text;
            let media_type = if is_text { content_type(&request.body) } else { "application/octet-stream" };
            request.headers.push(("Content-Type".into(), media_type.into()));
        }
        request
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    fn has_token(&self, name: &str, token: &str) -> bool {
        self.header(name).is_some_and(|list| list.split(',').any(|own| own.trim().eq_ignore_ascii_case(token)))
    }

    /// Removes the headers that a verdict does not need, because a service may send real credentials.
    pub fn remove_private_headers(&mut self) {
        self.headers.retain(|(name, value)| {
            let mut ids = SortedSet::new();
            input::scan(&Vec::from_iter(percent_decode(value.as_bytes())), &mut ids);
            name.eq_ignore_ascii_case("connection") || !ids.is_empty()
        });
    }

    /// Returns everything in the request that has the form of an id.
    pub fn ids(&self) -> SortedSet<String> {
        let mut found = input::scan_record(None, Some(&self.body), &[]);
        let headers = self.headers.iter().map(|(_, value)| value.as_bytes());
        for part in headers.chain([self.path.as_bytes(), &self.body]) {
            input::scan(&Vec::from_iter(percent_decode(part)), &mut found);
        }
        found
    }
}

/// Parses the first request in `bytes` (RFC 9112). The error says what is malformed.
pub fn parse_request(bytes: &[u8]) -> Result<Received, String> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Request::new(&mut headers);
    let Status::Complete(head_length) = head.parse(bytes).map_err(|error| error.to_string())? else {
        return Ok(Received::Incomplete);
    };
    let headers = head.headers.iter().map(|header| (header.name.into(), String::from_utf8_lossy(header.value).into()));
    let mut request = HttpRequest {
        method: head.method.unwrap_or_default().into(),
        path: head.path.unwrap_or_default().into(),
        headers: headers.collect(),
        body: Vec::new(),
    };

    let rest = &bytes[head_length..];
    let body = if request.has_token("transfer-encoding", "chunked") {
        parse_chunks(rest)?
    } else {
        let length: usize = request.header("content-length").unwrap_or("0").parse().or(Err("invalid length"))?;
        rest.get(..length).map(|body| (body.to_vec(), length))
    };
    let Some((body, body_length)) = body else {
        let is_waiting = rest.is_empty() && request.has_token("expect", "100-continue");
        return Ok(if is_waiting { Received::ExpectsContinue } else { Received::Incomplete });
    };

    request.body = if request.has_token("content-encoding", "gzip") { decompress(&body)? } else { body };
    let is_last = head.version == Some(0) || request.has_token("connection", "close");
    Ok(Received::Request { request, length: head_length + body_length, is_last })
}

/// Returns a chunked body and the number of bytes that it takes up, or `None` if it is incomplete.
fn parse_chunks(bytes: &[u8]) -> Result<Option<(Vec<u8>, usize)>, String> {
    let mut body = Vec::new();
    let mut rest = bytes;
    loop {
        let Status::Complete((start, size)) = httparse::parse_chunk_size(rest).or(Err("invalid chunk size"))? else {
            return Ok(None);
        };
        rest = &rest[start..];
        if size == 0 {
            break;
        }
        let Some(chunk) = rest.split_off(..(size as usize).saturating_add(LINE_END.len())) else { return Ok(None) };
        body.extend_from_slice(chunk.strip_suffix(LINE_END).ok_or("invalid chunk")?);
    }

    let mut trailers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    match httparse::parse_headers(rest, &mut trailers).map_err(|error| error.to_string())? {
        Status::Complete((length, _)) => Ok(Some((body, bytes.len() - rest.len() + length))),
        Status::Partial => Ok(None),
    }
}

fn decompress(compressed: &[u8]) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    MultiGzDecoder::new(compressed).take(BODY_BYTES_MAX).read_to_end(&mut body).map_err(|error| error.to_string())?;
    if body.len() as u64 == BODY_BYTES_MAX {
        return Err(format!("the body has {} MiB or more", BODY_BYTES_MAX >> 20));
    }
    Ok(body)
}

/// Returns the bytes of the response to a request.
pub fn response(request: &HttpRequest, status: u16, body: &str) -> String {
    let reason = StatusCode::from_u16(status).ok().and_then(|code| code.canonical_reason()).unwrap_or_default();
    let media_type = content_type(body.as_bytes());
    let mut text = format!("HTTP/1.1 {status} {reason}\r\nContent-Type: {media_type}\r\n");
    if request.has_token("connection", "close") {
        text += "Connection: close\r\n";
    }
    text += &format!("Content-Length: {}\r\n\r\n", body.len());
    if request.method != "HEAD" {
        text += body;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_complete_only_with_its_last_byte() {
        for text in [
            "POST /hook HTTP/1.1\r\nContent-Length: 9\r\n\r\ngr-000007",
            "POST /hook HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n4\r\ngr-0\r\n5\r\n00007\r\n0\r\n\r\n",
            "GET /hook?text=order%201977000007 HTTP/1.1\r\n\r\n",
        ] {
            for end in 0..text.len() {
                assert_eq!(parse_request(&text.as_bytes()[..end]), Ok(Received::Incomplete));
            }
            let Ok(Received::Request { request, length, .. }) = parse_request(text.repeat(2).as_bytes()) else {
                panic!("{text}");
            };
            assert_eq!(length, text.len());
            assert_eq!(Vec::from_iter(request.ids()), [input::id(7)]);
        }
    }

    #[test]
    fn credentials_are_removed_and_ids_stay() {
        let head = b"POST / HTTP/1.1\r\nAuthorization: Bearer secret\r\nIdempotency-Key: gr-000007\r\n\r\n";
        let Ok(Received::Request { mut request, .. }) = parse_request(head) else { panic!("the request is complete") };
        request.remove_private_headers();
        assert_eq!(request.headers, [("Idempotency-Key".to_owned(), input::id(7))]);
    }

    #[test]
    fn client_is_asked_for_its_body_when_it_waits() {
        let head = b"POST / HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n";
        assert_eq!(parse_request(head), Ok(Received::ExpectsContinue));
    }

    #[test]
    fn request_is_refused_when_it_is_malformed() {
        assert_eq!(parse_request(b"\x16\x03\x01"), Err("invalid token".into()));
        assert_eq!(parse_request(b"POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n"), Err("invalid length".into()));
    }
}
