//! One record: its line in a list, and its key, value and headers as text, JSON or hex.

use super::{
    Visit,
    format::{self, number},
    schemas::{format_name, schema_url},
    widgets::{self, Tone, badge, table},
};
use crate::{
    parameters::url,
    search::{Scan, ScanStart, SearchQuery, isolated},
};
use administration::{
    records::{self, FieldColumn, RecordFilter, TextSearch},
    schema_registry::{DecodedRecord, Decoding, RecordDecoder, RecordPart, indent_json, unescape_json},
};
use axum::{
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use client::{Bytes, ConsumerRecord, Offset, TimestampType};
use maud::{Html, html};
use runtime::time;
use std::{fmt::Write, io::Cursor, ops::Range};

/// The bytes of a key or a value that a line shows, and how many of them precede a match.
const EXCERPT_BYTES: usize = 200;
const CONTEXT_BYTES: usize = 40;
/// The length of an escape such as `\u00e9`.
const ESCAPE_BYTES: usize = 6;
/// The bytes of a key or a value that the views show. A download has all.
const TEXT_BYTES_MAX: usize = 2 << 20;
const HEX_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 100;
/// The most JSON of a record that has a button to copy it.
const COPY_BYTES_MAX: usize = 2 << 20;

/// Returns the record's line, which opens to its details.
pub(super) fn summary(
    record: &ConsumerRecord,
    decoder: &mut RecordDecoder,
    query: &SearchQuery,
    may_be_uncommitted: bool,
) -> Html {
    let decoded = decoder.decode(record);
    let partition = record.partition.to_string();
    let offset = record.offset.to_string();
    let address = url("/record", &[("topic", &record.topic), ("partition", &partition), ("offset", &offset)]);
    let search = query.filter.as_ref().and_then(RecordFilter::text);
    let marks = html! {
        @if may_be_uncommitted { (super::outcomes::mark(record)) }
        (warning(&decoded, RecordPart::Value))
    };
    let key = part_excerpt(&decoded, RecordPart::Key, decoder, search);
    html! {
        details.record {
            summary {
                span.time { (timestamp(record)) }
                span.place { (record.topic) "-" (partition) }
                span.offset.number { (offset) }
                span.key { (warning(&decoded, RecordPart::Key)) (key) }
                @if query.columns.is_empty() {
                    span.value { (marks) (part_excerpt(&decoded, RecordPart::Value, decoder, search)) }
                } @else {
                    span.value.cells {
                        @for (index, column) in query.columns.iter().enumerate() {
                            span data-column=(column.title) {
                                @if index == 0 { (marks) }
                                (cell(&decoded, column, search))
                            }
                        }
                    }
                }
            }
            div.record-details data-load={ (address) @if query.is_raw { "&raw=on" } } { "Loading…" }
        }
    }
}

fn warning(decoded: &DecodedRecord<'_>, part: RecordPart) -> Html {
    html! { @if let Decoding::Failed(_) = decoded.part(part).1 { (badge(Tone::Warning, "Not decoded")) " " } }
}

/// Shows a key or a value with its times as text, unless that would hide what the search has found.
fn part_excerpt(
    decoded: &DecodedRecord<'_>,
    part: RecordPart,
    decoder: &mut RecordDecoder,
    search: Option<&TextSearch>,
) -> Html {
    let has_match = |bytes: &Bytes| search.is_some_and(|search| search.is_match(bytes));
    let plain = decoded.shown(part);
    let with_times = decoder.with_times(decoded, part).map(Bytes::from);
    let with_times = with_times.filter(|bytes| has_match(bytes) || !plain.as_ref().is_some_and(has_match));
    excerpt(with_times.or(plain).as_ref(), search)
}

fn cell(decoded: &DecodedRecord<'_>, column: &FieldColumn, search: Option<&TextSearch>) -> Html {
    excerpt(column.cell(decoded, EXCERPT_BYTES).map(Bytes::from).as_ref(), search)
}

fn timestamp(record: &ConsumerRecord) -> String {
    if record.timestamp.0 < 0 {
        "none".into()
    } else {
        time::format_wall(record.timestamp.0).replace('T', " ").replace('Z', "")
    }
}

/// Returns whether the bytes are UTF-8 without control characters other than white space. They may end within a symbol.
fn is_text(bytes: &[u8]) -> bool {
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    !bytes.iter().any(is_control) && str::from_utf8(bytes).err().is_none_or(|error| error.error_len().is_none())
}

/// Returns the last position up to `at` that is neither within a character nor within an escape of JSON.
fn boundary(text: &[u8], at: usize) -> usize {
    if at >= text.len() {
        return text.len();
    }
    let is_continuation = |at: usize| text[at] & 0xc0 == 0x80;
    let at = (at.saturating_sub(3)..=at).rfind(|at| !is_continuation(*at)).unwrap_or(at);
    let is_cut = |start: &usize| text[*start] == b'\\' && (*start + 1 == at || text[*start + 1] == b'u');
    (at.saturating_sub(ESCAPE_BYTES - 1)..at).find(is_cut).unwrap_or(at)
}

/// Shows the start of a key or a value, or the part around its first match.
fn excerpt(part: Option<&Bytes>, search: Option<&TextSearch>) -> Html {
    let Some(bytes) = part else { return html! { i { "null" } } };
    let head = &bytes[..bytes.len().min(EXCERPT_BYTES)];
    match search.and_then(|search| search.locate(bytes)).filter(|(_, found)| !found.is_empty()) {
        Some((text, found)) => around(&text, found),
        None if bytes.is_empty() => html! { i { "empty" } },
        None if is_text(head) => {
            // Enough for a whole excerpt, even if every character is an escape.
            let text = String::from_utf8_lossy(&bytes[..boundary(bytes, ESCAPE_BYTES * EXCERPT_BYTES)]);
            let is_json = text.trim_ascii_start().starts_with(['{', '[']);
            around(if is_json { unescape_json(&text) } else { text.into_owned() }.as_bytes(), 0..0)
        }
        None => html! {
            i { (format::bytes(bytes.len() as u64)) ": " }
            @for byte in head.iter().take(32) { (format!("{byte:02x} ")) }
        },
    }
}

fn around(text: &[u8], found: Range<usize>) -> Html {
    let start = boundary(text, found.start.saturating_sub(CONTEXT_BYTES));
    let end = boundary(text, start + EXCERPT_BYTES);
    let found_end = found.end.min(end);
    let piece = |range: Range<usize>| String::from_utf8_lossy(&text[range]);
    html! {
        @if start > 0 { "…" }
        (piece(start..found.start))
        @if !found.is_empty() { mark { (piece(found.start..found_end)) } }
        (piece(found_end..end))
        @if end < text.len() { "…" }
    }
}

/// Reads the record that the query names, and returns what `present` makes of it.
async fn find<T: Send + 'static>(
    visit: &Visit,
    present: impl FnOnce(&DecodedRecord<'_>, &mut RecordDecoder) -> T + Send + 'static,
) -> Result<T, String> {
    let offset =
        visit.given.number::<i64>("offset")?.filter(|_| visit.given.has("topic") && visit.given.has("partition"));
    let offset = Offset(offset.ok_or("name a topic, a partition and an offset")?);
    let query = SearchQuery {
        start: ScanStart::Offset(offset),
        filter: None,
        // The list that links to the record has decided whether to show it.
        isolation: client::IsolationLevel::ReadUncommitted,
        ..SearchQuery::parse(&visit.given, &visit.cluster)?
    };
    let reading = visit.console.reading.clone().lock_owned().await;
    let monitor = visit.console.monitor.clone();
    let read = async move {
        let _reading = reading;
        let mut scan = Box::pin(Scan::open(monitor, &query)).await;
        let record = first_record(&mut scan, offset).await?;
        let decoded = scan.decoder.decode(&record);
        Ok(present(&decoded, &mut scan.decoder))
    };
    isolated(Box::pin(read)).await.map_err(|error| error.to_string())?
}

async fn first_record(scan: &mut Scan, offset: Offset) -> Result<ConsumerRecord, String> {
    let mut first = None;
    while first.is_none()
        && let Some((_, batch)) = scan.next().await
    {
        first = batch.into_iter().next();
    }
    let gone = || scan.notices.lines().next().unwrap_or_else(|| format!("the log has no record at offset {offset}"));
    first.filter(|record| record.offset == offset).ok_or_else(gone)
}

pub(crate) async fn details(visit: Visit) -> Html {
    let download = visit.given.url("/record/value", &[("raw", "on")]);
    let described = find(&visit, |record, decoder| describe(record, decoder, download)).await;
    described.unwrap_or_else(|reason| widgets::error(&reason))
}

fn describe(decoded: &DecodedRecord<'_>, decoder: &mut RecordDecoder, download: String) -> Html {
    let record = decoded.stored;
    let partition = record.partition.to_string();
    let offset = record.offset.to_string();
    let link = url(
        "/messages",
        &[("topic", &record.topic), ("partition", &partition), ("from", "offset"), ("offset", &offset)],
    );
    let key_with_times = decoder.with_times(decoded, RecordPart::Key);
    let value_with_times = decoder.with_times(decoded, RecordPart::Value);
    let headers = html! {
        @for header in record.headers.iter().take(HEADERS_MAX) {
            tr { td.name { code { (header_key(&header.key)) } } td.name { code { (header_value(header.value.as_ref())) } } }
        }
    };
    html! {
        div.record-bar {
            p.note {
                a href=(link) { (record.topic) "-" (partition) " at offset " (offset) }
                @if record.timestamp_type == TimestampType::CreateTime { " · created " } @else { " · appended " }
                (timestamp(record))
                " · leader epoch " (record.leader_epoch)
            }
            @if let Some(line) = json_line(decoded) { button.small type="button" data-copy=(line) { "Copy record" } }
        }
        (viewer("Key", decoded.part(RecordPart::Key), key_with_times, None))
        (viewer("Value", decoded.part(RecordPart::Value), value_with_times, Some(download)))
        @if !record.headers.is_empty() {
            (table("Headers", html! { th { "Header" } th { "Value" } }, headers))
            (widgets::omitted(record.headers.len(), HEADERS_MAX, "header"))
        }
    }
}

/// Returns the record as an export has it, unless that is too large.
fn json_line(decoded: &DecodedRecord<'_>) -> Option<String> {
    let mut out = Cursor::new(vec![0_u8; COPY_BYTES_MAX].into_boxed_slice());
    records::write_json(decoded, None, &mut out).ok()?;
    let written = &out.get_ref()[..out.position() as usize];
    Some(String::from_utf8_lossy(written).trim_end().to_owned())
}

fn header_value(value: Option<&Bytes>) -> Html {
    match value.filter(|bytes| (1..=HEX_BYTES_MAX).contains(&bytes.len()) && is_text(bytes)) {
        Some(bytes) => html! { (String::from_utf8_lossy(bytes)) },
        None => excerpt(value, None),
    }
}

fn header_key(key: &str) -> Html {
    let end = key.char_indices().nth(EXCERPT_BYTES).map_or(key.len(), |(at, _)| at);
    html! { (key[..end]) @if end < key.len() { "…" } }
}

/// Returns the value as a file.
pub(crate) async fn value(visit: Visit) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"value.bin\""),
    ];
    match find(&visit, |record, _| record.stored.value.clone()).await {
        Ok(value) => (headers, value.unwrap_or_default()).into_response(),
        Err(reason) => (StatusCode::NOT_FOUND, reason).into_response(),
    }
}

/// Shows a key or a value in each of the views that it has, starting with the most readable one.
fn viewer(
    title: &str,
    (part, decoding): (Option<&Bytes>, &Decoding),
    with_times: Option<Vec<u8>>,
    download: Option<String>,
) -> Html {
    let Some(bytes) = part.filter(|bytes| !bytes.is_empty()) else {
        return html! {
            div.viewer {
                div.viewer-bar { b { (title) } span.muted { @if part.is_some() { "empty, 0 bytes" } @else { "null" } } }
            }
        };
    };
    let shown = &bytes[..bytes.len().min(TEXT_BYTES_MAX)];
    let mut views = vec![
        ("Text", String::from_utf8_lossy(shown).into_owned(), bytes.len() - shown.len()),
        ("Hex", hex(bytes), bytes.len().saturating_sub(HEX_BYTES_MAX)),
    ];
    let is_readable = is_text(shown) || matches!(decoding, Decoding::Json { .. });
    // The form that a producer accepts: on one line, and with its times as numbers.
    let mut decoded_line = None;
    if let Decoding::Json { text: json, .. } = decoding {
        views[0] = json_view("JSON", json);
        decoded_line = (json.len() <= TEXT_BYTES_MAX).then(|| String::from_utf8_lossy(json).into_owned());
    } else if let Some(json) = indent_json(shown) {
        views.insert(0, ("JSON", unescape_json(&json), bytes.len() - shown.len()));
    }
    if let Some(json) = with_times {
        views.insert(0, json_view("With times", &json));
    }
    let first = if is_readable { views[0].0 } else { "Hex" };
    let is_partial = views.iter().any(|(name, _, omitted)| *name == first && *omitted > 0);
    let copy_label = format!("Copy the {}", title.to_lowercase());
    html! {
        div.viewer {
            div.viewer-bar {
                b { (title) }
                span.muted { (format::bytes(bytes.len() as u64)) @if !is_readable { ", binary" } }
                @if let Decoding::Json { id, format, .. } = decoding {
                    a href=(schema_url(*id)) { (format_name(*format)) ", id " (id) }
                }
                div.segments {
                    @for (name, ..) in &views {
                        button.small type="button" data-view=(name) aria-pressed=(*name == first) { (name) }
                    }
                }
                button.small type="button" data-copy-view data-decoded=[decoded_line] hidden[is_partial]
                    aria-label=(copy_label) { "Copy" }
                @if let Some(address) = download { a.button.small href=(address) download { "Download" } }
            }
            @if let Decoding::Failed(why) = decoding { (widgets::error(&format!("not decoded: {why}"))) }
            @for (name, text, omitted) in &views {
                pre data-pane=(name) hidden[*name != first] tabindex="0" {
                    (text)
                    @if *omitted > 0 { i { "\nAnd " (number(*omitted)) " more bytes." } }
                }
            }
        }
    }
}

/// Returns the name of a view, its text, and the number of bytes that it omits.
fn json_view(name: &'static str, json: &[u8]) -> (&'static str, String, usize) {
    let (head, rest) = json.split_at(json.len().min(TEXT_BYTES_MAX));
    (name, indent_json(head).unwrap_or_else(|| String::from_utf8_lossy(head).into()), rest.len())
}

fn hex(bytes: &[u8]) -> String {
    let mut dump = String::new();
    for (index, line) in bytes[..bytes.len().min(HEX_BYTES_MAX)].chunks(16).enumerate() {
        let digits: Vec<String> = line.iter().map(|byte| format!("{byte:02x}")).collect();
        let symbols: String =
            line.iter().map(|byte| if byte.is_ascii_graphic() { char::from(*byte) } else { '.' }).collect();
        writeln!(dump, "{:08x}  {:47}  {symbols}", index * 16, digits.join(" ")).ok();
    }
    dump
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpt_escapes_text_and_marks_match_far_from_start() {
        let value = Bytes::from("x".repeat(500) + "<b>needle</b>");
        let search = TextSearch::new("needle", false, false).unwrap();
        let markup = excerpt(Some(&value), Some(&search)).into_string();
        assert!(markup.starts_with("…x") && markup.ends_with("&lt;b&gt;<mark>needle</mark>&lt;/b&gt;"), "{markup}");
    }

    #[test]
    fn excerpt_cuts_no_character_and_no_escape() {
        let search = TextSearch::new("needle", false, false).unwrap();
        for (stored, shown) in [("订", "订"), (r"\u8ba2", "订"), (r"\ud83d\ude42", "🙂"), (r"\u202e", r"\u202e")] {
            for padding in ["", "x", "xx", "xxx", "xxxx", "xxxxx"] {
                let side = stored.repeat(300);
                let value = Bytes::from(format!("[{padding}{side}{padding}needle{side}"));
                let rest = |search| excerpt(Some(&value), search).into_string().replace(shown, "").replace('x', "");
                assert_eq!(rest(Some(&search)), "…<mark>needle</mark>…", "{stored}");
                assert_eq!(rest(None), "[…", "{stored}");
            }
        }
    }
}
