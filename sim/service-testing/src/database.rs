//! Pure. Follows one connection to a database: names each request, finds the ids in it, and says whether it commits.
//!
//! The first bytes show whether the server is PostgreSQL, MySQL or Redis. With any other server, with TLS, and after
//! bytes that make no sense, whatever the client sends at once counts as one request.
//!
//! The proxy forwards the bytes as they came, whatever this module makes of them. So a mistake here can misplace or
//! misname a fault, but the service never meets one that a network could not cause.

mod changes;
mod mysql;
mod postgres;
mod redis;
mod rows;
mod sql;

pub use changes::RowChange;

use crate::{
    input,
    made_ids::{LearnedIds, MadeIds},
};
use changes::OpenChanges;
use collections::SortedSet;
use rows::RowReader;
use serde::{Deserialize, Serialize};
use sim::external::CallEffect;

/// A longer message is taken for one of another protocol.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// A request that reads or changes data. It has none of that data but the ids, since it enters the recording.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseRequest {
    /// Such as `INSERT orders`.
    pub operation: String,
    pub effect: CallEffect,
    pub ids: Vec<String>,
}

/// What the bytes of a server show.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseResponse {
    pub ids: Vec<String>,
    /// Such as `SQLSTATE 23505`.
    pub error: Option<String>,
    /// The changes that it shows to be committed.
    pub changes: Vec<RowChange>,
}

/// What a statement means for its transaction. A text is the name of the operation.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Statement {
    Begin,
    Commit,
    Rollback,
    SetAutocommit(bool),
    Read(String),
    Write(String),
    /// A ping or a setting. If it has an id, it is taken for a function that writes.
    Other,
}

/// The start of the bytes that a client has sent.
enum Parsed {
    /// A message of this length, which executes these statements.
    Message(usize, Vec<Statement>),
    Incomplete,
    Unreadable,
}

#[derive(Default)]
enum Protocol {
    #[default]
    Undetected,
    Postgres(postgres::PostgresSession),
    Mysql(mysql::MysqlSession),
    Redis,
    Unknown,
}

#[derive(Default)]
struct Transaction {
    first_write: Option<String>,
    /// The ids in all its requests and responses.
    seen: SortedSet<String>,
    written: SortedSet<String>,
}

/// The state of one connection.
#[derive(Default)]
pub struct Conversation {
    protocol: Protocol,
    /// The start of the client's next message.
    unread: Vec<u8>,
    /// The ids in the messages since the last statement, such as its parameters.
    parameters: SortedSet<String>,
    transaction: Option<Transaction>,
    is_autocommit_off: bool,
    changes: OpenChanges,
    rows: RowReader,
}

fn ids_in(bytes: &[u8]) -> Vec<String> {
    let mut ids = SortedSet::new();
    input::scan(bytes, &mut ids);
    ids.into_iter().collect()
}

impl Conversation {
    /// Reads the client's next bytes, and returns the request that they complete. Several count as one, which has the
    /// name of that with the strongest effect.
    pub fn read_request(&mut self, bytes: &[u8], made_ids: &MadeIds) -> Option<DatabaseRequest> {
        if matches!(self.protocol, Protocol::Undetected) {
            self.protocol = match bytes.first()? {
                b'*' => Protocol::Redis,
                0 => Protocol::Postgres(postgres::PostgresSession::default()),
                _ => Protocol::Unknown,
            };
        }
        let mut buffer = std::mem::take(&mut self.unread);
        buffer.extend_from_slice(bytes);

        let mut rest = &buffer[..];
        let mut requests = Vec::new();
        while !rest.is_empty() {
            match self.parse(rest) {
                Parsed::Message(length, statements) => {
                    input::scan(&rest[..length], &mut self.parameters);
                    let message = (&rest[..length], &statements[..]);
                    self.parameters.extend(self.rows.read_request(&self.protocol, message, made_ids));
                    rest = &rest[length..];
                    if !statements.is_empty() {
                        let ids = std::mem::take(&mut self.parameters);
                        requests.extend(statements.into_iter().filter_map(|statement| self.execute(statement, &ids)));
                    }
                }
                Parsed::Incomplete if rest.len() <= MESSAGE_BYTES_MAX => break,
                Parsed::Incomplete | Parsed::Unreadable => {
                    self.protocol = Protocol::Unknown;
                    let ids = ids_in(bytes);
                    let operation = if ids.is_empty() { "request" } else { "data request" };
                    return Some(DatabaseRequest { operation: operation.into(), effect: CallEffect::Unknown, ids });
                }
            }
        }
        self.unread = rest.to_vec();

        let ids: SortedSet<String> = requests.iter().flat_map(|request| request.ids.clone()).collect();
        let strongest = requests.into_iter().max_by_key(|request| request.effect)?;
        Some(DatabaseRequest { ids: ids.into_iter().collect(), ..strongest })
    }

    /// Returns whether the server's next bytes only confirm a BEGIN. The JDBC driver sends that together with the first
    /// statement, whose response is then still to come.
    pub fn only_confirms_begin(&self, bytes: &[u8]) -> bool {
        matches!(self.protocol, Protocol::Postgres(_)) && bytes == postgres::BEGIN_RESPONSE
    }

    /// Reads the server's next bytes. The error is right only if they are the first after a request.
    pub fn read_response(&mut self, bytes: &[u8], made_ids: &MadeIds) -> DatabaseResponse {
        if matches!(self.protocol, Protocol::Undetected) {
            self.protocol = mysql::MysqlSession::from_greeting(bytes).map_or(Protocol::Unknown, Protocol::Mysql);
        }
        let counts = match &self.protocol {
            Protocol::Postgres(_) => postgres::row_counts(bytes),
            Protocol::Mysql(session) => session.row_counts(bytes),
            Protocol::Redis | Protocol::Undetected | Protocol::Unknown => Vec::new(),
        };
        let error = match &mut self.protocol {
            Protocol::Postgres(_) => postgres::error_in(bytes),
            Protocol::Mysql(session) => session.read_response(bytes),
            Protocol::Redis => redis::error_in(bytes),
            Protocol::Undetected | Protocol::Unknown => None,
        };
        let mut ids = ids_in(bytes);
        ids.extend(self.rows.read_response(&self.protocol, bytes, made_ids));
        ids.sort();
        ids.dedup();
        if let Some(transaction) = &mut self.transaction {
            transaction.seen.extend(ids.iter().cloned());
        }

        self.changes.answer(&counts, if error.is_none() { ids.len() } else { 0 });
        let ended = if self.transaction.is_none() { self.changes.take() } else { Vec::new() };
        let changes = if error.is_none() { ended } else { Vec::new() };
        DatabaseResponse { ids, error, changes }
    }

    /// Returns the ids that the service has made for its input, as far as the bytes since the last call show them.
    pub fn take_learned_ids(&mut self) -> Vec<LearnedIds> {
        std::mem::take(&mut self.rows.learned)
    }

    fn parse(&mut self, bytes: &[u8]) -> Parsed {
        match &mut self.protocol {
            Protocol::Postgres(session) => session.parse(bytes),
            Protocol::Mysql(session) => session.parse(bytes),
            Protocol::Redis => redis::parse(bytes),
            Protocol::Undetected | Protocol::Unknown => Parsed::Unreadable,
        }
    }

    fn execute(&mut self, statement: Statement, ids: &SortedSet<String>) -> Option<DatabaseRequest> {
        if self.is_autocommit_off || statement == Statement::Begin {
            self.transaction.get_or_insert_default();
        }
        if let Some(transaction) = &mut self.transaction {
            transaction.seen.extend(ids.iter().cloned());
        }
        match statement {
            Statement::Read(operation) => {
                Some(DatabaseRequest { operation, effect: CallEffect::Reads, ids: ids.iter().cloned().collect() })
            }
            Statement::Write(operation) => {
                let request = self.write(operation, ids);
                self.changes.send(&request.operation, request.ids.clone());
                Some(request)
            }
            Statement::Other if !ids.is_empty() => Some(self.write("statement".into(), ids)),
            Statement::Other | Statement::Begin => None,
            Statement::Commit => self.commit(),
            Statement::Rollback => {
                self.transaction = None;
                self.changes = OpenChanges::default();
                None
            }
            Statement::SetAutocommit(is_on) => {
                self.is_autocommit_off = !is_on;
                if is_on { self.commit() } else { None }
            }
        }
    }

    fn write(&mut self, operation: String, ids: &SortedSet<String>) -> DatabaseRequest {
        let Some(transaction) = &mut self.transaction else {
            return DatabaseRequest { operation, effect: CallEffect::Commits, ids: ids.iter().cloned().collect() };
        };
        // A write may name its rows by a key that the transaction has read.
        let subjects = if ids.is_empty() { &transaction.seen } else { ids };
        let ids: Vec<String> = subjects.iter().cloned().collect();
        transaction.written.extend(ids.iter().cloned());
        transaction.first_write.get_or_insert_with(|| operation.clone());
        DatabaseRequest { operation, effect: CallEffect::Writes, ids }
    }

    /// Ends the transaction. Returns `None` if it has written nothing.
    fn commit(&mut self) -> Option<DatabaseRequest> {
        let Transaction { first_write, seen, written } = self.transaction.take()?;
        let verb = if matches!(self.protocol, Protocol::Redis) { "EXEC" } else { "COMMIT" };
        let operation = format!("{verb} of {}", first_write?);
        let ids = if written.is_empty() { seen } else { written };
        Some(DatabaseRequest { operation, effect: CallEffect::Commits, ids: ids.into_iter().collect() })
    }
}

#[cfg(test)]
mod tests;
