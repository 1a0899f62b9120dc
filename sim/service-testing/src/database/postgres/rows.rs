//! Pure. Reads the parameters of PostgreSQL's statements, and the rows of its responses.

use super::first_message;
use crate::made_ids::values::Row;
use collections::SortedMap;

/// What follows the name of a column in a RowDescription: its table, its type and its format.
const COLUMN_ATTRIBUTE_BYTES: usize = 18;

/// The text of a statement, and its parameters.
type Query = (Vec<u8>, Vec<Vec<u8>>);

/// What one connection has shown of its statements.
#[derive(Default)]
pub struct PostgresRows {
    /// The text of each prepared statement, by its name.
    texts: SortedMap<Vec<u8>, Vec<u8>>,
    /// The names of the columns that each text returns. A client asks for them only once.
    columns: SortedMap<Vec<u8>, Vec<String>>,
    /// The text that was last prepared or bound. It is empty after a simple query, whose columns are always described.
    text: Vec<u8>,
    parameters: Vec<Vec<u8>>,
}

fn take_string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = rest.iter().position(|byte| *byte == 0)?;
    rest.split_off(..=length).map(|string| &string[..length])
}

fn take_count(rest: &mut &[u8]) -> Option<usize> {
    Some(u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?).into())
}

/// Returns the values of a DataRow, or the parameters of a Bind. NULL is empty.
fn cells(mut rest: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut cells = Vec::new();
    for _ in 0..take_count(&mut rest)? {
        let length = i32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
        cells.push(rest.split_off(..usize::try_from(length).unwrap_or(0))?.to_vec());
    }
    Some(cells)
}

fn column_names(mut rest: &[u8]) -> Option<Vec<String>> {
    let mut names = Vec::new();
    for _ in 0..take_count(&mut rest)? {
        names.push(String::from_utf8_lossy(take_string(&mut rest)?).into_owned());
        rest = rest.get(COLUMN_ATTRIBUTE_BYTES..)?;
    }
    Some(names)
}

impl PostgresRows {
    /// Reads one message of the client, and returns the query that it executes.
    pub fn read_request(&mut self, message: &[u8]) -> Option<Query> {
        let (kind, mut body, _) = first_message(message)?;
        match kind {
            b'Q' => {
                self.text.clear();
                return Some((take_string(&mut body)?.to_vec(), Vec::new()));
            }
            b'P' => {
                let name = take_string(&mut body)?;
                self.text = take_string(&mut body)?.to_vec();
                self.texts.insert(name.to_vec(), self.text.clone());
            }
            b'B' => {
                let _portal = take_string(&mut body)?;
                self.text = self.texts.get(take_string(&mut body)?).cloned().unwrap_or_default();
                let formats = take_count(&mut body)?;
                self.parameters = cells(body.get(2 * formats..)?)?;
            }
            b'E' => return Some((self.text.clone(), std::mem::take(&mut self.parameters))),
            _ => {}
        }
        None
    }

    /// Returns the complete rows with which the server's bytes start.
    pub fn read_response(&mut self, mut bytes: &[u8]) -> Vec<Row> {
        let mut rows = Vec::new();
        while let Some((kind, body, length)) = first_message(bytes) {
            if kind == b'T' {
                self.columns.insert(self.text.clone(), column_names(body).unwrap_or_default());
            } else if kind == b'D' {
                let names = self.columns.get(&self.text).into_iter().flatten().cloned();
                let names = names.chain(std::iter::repeat(String::new()));
                rows.push(names.zip(cells(body).unwrap_or_default()).collect());
            }
            bytes = &bytes[length..];
        }
        rows
    }
}
