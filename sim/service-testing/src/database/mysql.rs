//! Pure. Finds the statements in the protocol of MySQL and MariaDB ("Client/Server Protocol" in MySQL's source manual).

use super::{Parsed, Statement, sql};
use collections::SortedMap;

const HEADER_BYTES: usize = 4;
const PROTOCOL_VERSION: u8 = 10;
/// `CLIENT_COMPRESS`, `CLIENT_SSL` and `CLIENT_ZSTD_COMPRESSION_ALGORITHM`.
const UNREADABLE_CAPABILITIES: u32 = 1 << 5 | 1 << 11 | 1 << 26;
const COM_QUERY: u8 = 0x03;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_EXECUTE: u8 = 0x17;
const COM_STMT_CLOSE: u8 = 0x19;
const OK_PACKET: u8 = 0x00;
const ERR_PACKET: u8 = 0xff;
/// Precedes a length-encoded integer of two bytes. One below 251 is a byte by itself.
const TWO_BYTE_INTEGER: u8 = 0xfc;
const THREE_BYTE_INTEGER: u8 = 0xfd;
const EIGHT_BYTE_INTEGER: u8 = 0xfe;

/// What a client has set up on its connection.
#[derive(Default)]
pub(super) struct MysqlSession {
    has_sent_capabilities: bool,
    /// The statement whose id the next response has.
    preparing: Option<Vec<Statement>>,
    prepared: SortedMap<u32, Vec<Statement>>,
}

/// Returns the sequence number and the payload of the first packet, if it is complete.
fn first_packet(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (&[low, middle, high, sequence], rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
    Some((sequence, rest.get(..length)?))
}

fn leading_u32(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |chunk| u32::from_le_bytes(*chunk))
}

/// Returns the text of a command, if it is a query.
pub(super) fn query_text(message: &[u8]) -> Option<&[u8]> {
    first_packet(message)?.1.strip_prefix(&[COM_QUERY])
}

/// Returns the value of the `AUTO_INCREMENT` column, if a response says that one row was inserted.
pub(super) fn last_insert_id(response: &[u8]) -> Option<u64> {
    let encoded = first_packet(response)?.1.strip_prefix(&[OK_PACKET, 1])?;
    let bytes = match *encoded.first()? {
        TWO_BYTE_INTEGER => encoded.get(1..=2)?,
        THREE_BYTE_INTEGER => encoded.get(1..=3)?,
        EIGHT_BYTE_INTEGER => encoded.get(1..=8)?,
        _ => &encoded[..1],
    };
    let id = bytes.iter().rfold(0_u64, |id, byte| (id << 8) | u64::from(*byte));
    (id > 0).then_some(id)
}

impl MysqlSession {
    /// Returns a session if a server's first bytes are those of MySQL.
    pub(super) fn from_greeting(bytes: &[u8]) -> Option<Self> {
        matches!(first_packet(bytes)?, (0, [PROTOCOL_VERSION, ..])).then(Self::default)
    }

    pub(super) fn parse(&mut self, bytes: &[u8]) -> Parsed {
        let Some((sequence, payload)) = first_packet(bytes) else { return Parsed::Incomplete };
        if !self.has_sent_capabilities && leading_u32(payload) & UNREADABLE_CAPABILITIES != 0 {
            return Parsed::Unreadable;
        }
        self.has_sent_capabilities = true;

        let mut executed = Vec::new();
        // Only a command starts a new sequence.
        match payload.split_first().filter(|_| sequence == 0) {
            Some((&COM_QUERY, text)) => executed = sql::statements(text, sql::Dialect::Mysql),
            Some((&COM_STMT_PREPARE, text)) => self.preparing = Some(sql::statements(text, sql::Dialect::Mysql)),
            Some((&COM_STMT_EXECUTE, body)) => {
                // MariaDB's clients may execute a statement before they know its id.
                let known = self.prepared.get(&leading_u32(body)).or(self.preparing.as_ref());
                executed = known.cloned().unwrap_or_else(|| vec![Statement::Other]);
            }
            Some((&COM_STMT_CLOSE, body)) => {
                self.prepared.remove(&leading_u32(body));
            }
            _ => {}
        }
        Parsed::Message(HEADER_BYTES + payload.len(), executed)
    }

    /// Returns the number of affected rows in each OK packet with which a response starts.
    pub(super) fn row_counts(&self, mut bytes: &[u8]) -> Vec<u64> {
        let mut counts = Vec::new();
        // The response to a PREPARE starts with the same byte.
        if self.preparing.is_some() {
            return counts;
        }
        while let Some((_, payload)) = first_packet(bytes) {
            match payload {
                [OK_PACKET, TWO_BYTE_INTEGER, low, high, ..] => counts.push(u16::from_le_bytes([*low, *high]).into()),
                [OK_PACKET, count, ..] => counts.push(u64::from(*count)),
                _ => break,
            }
            bytes = &bytes[HEADER_BYTES + payload.len()..];
        }
        counts
    }

    /// Notes the id of a prepared statement, and returns the error of a response.
    pub(super) fn read_response(&mut self, bytes: &[u8]) -> Option<String> {
        let preparing = self.preparing.take();
        match first_packet(bytes)?.1 {
            [ERR_PACKET, low, high, ..] => Some(format!("error {}", u16::from_le_bytes([*low, *high]))),
            [OK_PACKET, body @ ..] => {
                self.prepared.insert(leading_u32(body), preparing?);
                None
            }
            _ => None,
        }
    }
}
