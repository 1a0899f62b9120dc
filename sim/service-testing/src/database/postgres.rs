//! Pure. Finds the statements in PostgreSQL's protocol, version 3 ("Message Formats" in its manual).

use super::{Parsed, Statement, sql};
use collections::SortedMap;

const MAJOR_VERSION: u16 = 3;
/// What SSLRequest, GSSENCRequest and CancelRequest have in place of the major version.
const NEGOTIATION: u16 = 1234;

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
