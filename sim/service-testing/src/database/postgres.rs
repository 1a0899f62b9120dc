//! Pure. Finds the statements in PostgreSQL's protocol, version 3 ("Message Formats" in its manual).

pub(super) mod rows;

use super::{Parsed, Statement, sql};
use collections::SortedMap;

const MAJOR_VERSION: u16 = 3;
/// What SSLRequest, GSSENCRequest and CancelRequest have in place of the major version.
const NEGOTIATION: u16 = 1234;
/// CommandComplete for a BEGIN, and ReadyForQuery within a transaction.
pub(super) const BEGIN_RESPONSE: &[u8] = b"C\0\0\0\x0aBEGIN\0Z\0\0\0\x05T";

/// What a client has set up on its connection.
#[derive(Default)]
pub(super) struct PostgresSession {
    has_started: bool,
    prepared: SortedMap<Vec<u8>, Vec<Statement>>,
    /// The statements of the portal that was bound last.
    bound: Vec<Statement>,
}

/// Returns the type, the body and the whole length of the first message, if it is complete.
fn first_message(bytes: &[u8]) -> Option<(u8, &[u8], usize)> {
    let (kind, rest) = bytes.split_first()?;
    let length = u32::from_be_bytes(*rest.first_chunk()?) as usize;
    Some((*kind, rest.get(4..length)?, length + 1))
}

impl PostgresSession {
    pub(super) fn parse(&mut self, bytes: &[u8]) -> Parsed {
        if !self.has_started {
            return self.parse_startup(bytes);
        }
        let Some((kind, body, length)) = first_message(bytes) else { return Parsed::Incomplete };
        let mut strings = body.split(|byte| *byte == 0);
        let first = strings.next().unwrap_or_default();
        let second = strings.next().unwrap_or_default();

        let mut executed = Vec::new();
        match kind {
            b'Q' => executed = sql::statements(first, sql::Dialect::Postgres),
            b'P' => {
                self.prepared.insert(first.to_vec(), sql::statements(second, sql::Dialect::Postgres));
            }
            b'B' => self.bound = self.prepared.get(second).cloned().unwrap_or_default(),
            b'E' => executed = self.bound.clone(),
            b'c' => executed.push(Statement::Write("COPY".into())),
            _ => {}
        }
        Parsed::Message(length, executed)
    }

    /// The first messages have no type, and a length that starts with two zeros. A TLS handshake does not.
    fn parse_startup(&mut self, bytes: &[u8]) -> Parsed {
        let Some(&[0, 0, length_high, length_low, major_high, major_low]) = bytes.first_chunk::<6>() else {
            return Parsed::Unreadable;
        };
        let length = usize::from(u16::from_be_bytes([length_high, length_low]));
        let major = u16::from_be_bytes([major_high, major_low]);
        if length < 8 || ![MAJOR_VERSION, NEGOTIATION].contains(&major) {
            return Parsed::Unreadable;
        }
        if bytes.len() < length {
            return Parsed::Incomplete;
        }
        self.has_started = major == MAJOR_VERSION;
        Parsed::Message(length, Vec::new())
    }
}

/// Returns the number of rows of each INSERT, UPDATE and DELETE that a response completes.
pub(super) fn row_counts(mut bytes: &[u8]) -> Vec<u64> {
    let mut counts = Vec::new();
    while let Some((kind, body, length)) = first_message(bytes) {
        if kind == b'C' {
            counts.extend(row_count(&String::from_utf8_lossy(body)));
        }
        bytes = &bytes[length..];
    }
    counts
}

/// Returns the last number in a command tag such as `INSERT 0 2`.
fn row_count(tag: &str) -> Option<u64> {
    let (command, count) = tag.trim_end_matches('\0').rsplit_once(' ')?;
    count.parse().ok().filter(|_| matches!(command, "INSERT 0" | "UPDATE" | "DELETE"))
}

/// Returns the first error in a response. The COMMIT of a failed transaction completes as a ROLLBACK.
pub(super) fn error_in(mut bytes: &[u8]) -> Option<String> {
    loop {
        let (kind, body, length) = first_message(bytes)?;
        if kind == b'E' {
            let code = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"C"))?;
            return Some(format!("SQLSTATE {}", code.get(..5)?.escape_ascii()));
        }
        if kind == b'C' && body == b"ROLLBACK\0" {
            return Some("a rollback".into());
        }
        bytes = &bytes[length..];
    }
}
