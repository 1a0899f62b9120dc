//! Pure. Reads the rows in the statements and the responses of one connection, for the ids that the service makes.
//!
//! A row that is written with one of gregor's ids shows the service's ids of that input. So does what the server returns
//! for it: the rows of `RETURNING`, or MySQL's last insert id. Any other row belongs to the inputs whose ids it has.

use super::{Protocol, Statement, mysql, postgres, sql};
use crate::{
    input,
    made_ids::{
        LearnedIds, MadeIds,
        values::{self, Row},
    },
};
use collections::SortedSet;

/// A row whose INSERT awaits its response.
struct InsertedRow {
    table: String,
    input: Option<String>,
}

#[derive(Default)]
pub(super) struct RowReader {
    postgres: postgres::rows::PostgresRows,
    /// The table of the latest statement.
    table: String,
    inserted: Vec<InsertedRow>,
    /// What the host has yet to take.
    pub(super) learned: Vec<LearnedIds>,
}

/// Returns a row of bytes whose columns are unknown.
fn unnamed(cells: impl IntoIterator<Item = Vec<u8>>) -> Row {
    cells.into_iter().map(|cell| (String::new(), cell)).collect()
}

/// Returns the rows that a statement inserts. For any other statement, its parameters are one row, or else its text.
fn rows_of(text: Vec<u8>, parameters: Vec<Vec<u8>>, dialect: sql::Dialect) -> Vec<Row> {
    let rows = sql::inserted_rows(&text, &parameters, dialect);
    if !rows.is_empty() {
        return rows;
    }
    // Beside parameters, the text would show `order_id = $1` as the order 1.
    vec![if parameters.is_empty() { unnamed([text]) } else { unnamed(parameters) }]
}

fn ids_of_gregor(row: &Row) -> SortedSet<String> {
    row.iter().flat_map(|(_, cell)| input::scan_record(None, Some(cell.as_slice()), &[])).collect()
}

/// Returns the name of a statement that reads or writes, and whether it writes.
fn operation_of(statement: &Statement) -> Option<(&str, bool)> {
    match statement {
        Statement::Read(operation) => Some((operation.as_str(), false)),
        Statement::Write(operation) => Some((operation.as_str(), true)),
        Statement::Begin | Statement::Commit | Statement::Rollback | Statement::SetAutocommit(_) | Statement::Other => {
            None
        }
    }
}

impl RowReader {
    /// Reads a client's message, which executes these statements. Returns the inputs that it names by the service's ids.
    pub(super) fn read_request(
        &mut self,
        protocol: &Protocol,
        (message, statements): (&[u8], &[Statement]),
        made_ids: &MadeIds,
    ) -> Vec<String> {
        let query = match protocol {
            Protocol::Postgres(_) => self.postgres.read_request(message),
            Protocol::Mysql(_) => mysql::query_text(message).map(|text| (text.to_vec(), Vec::new())),
            Protocol::Redis | Protocol::Undetected | Protocol::Unknown => None,
        };
        let Some((operation, is_write)) = statements.iter().find_map(operation_of) else { return Vec::new() };
        let (verb, table) = operation.split_once(' ').unwrap_or((operation, ""));
        table.clone_into(&mut self.table);

        let dialect = if matches!(protocol, Protocol::Mysql(_)) { sql::Dialect::Mysql } else { sql::Dialect::Postgres };
        let rows = match query {
            Some((text, parameters)) => rows_of(text, parameters, dialect),
            None => vec![unnamed([message.to_vec()])],
        };

        let mut inputs = Vec::new();
        for row in &rows {
            let own = ids_of_gregor(row);
            let input = own.first().filter(|_| is_write && own.len() == 1);
            self.learned.extend(input.and_then(|input| LearnedIds::of_row(input, table, row)));
            if verb == "INSERT" {
                self.inserted.push(InsertedRow { table: table.to_owned(), input: input.cloned() });
            }
            if own.is_empty() && !made_ids.is_empty() {
                let mut values = values::of_row(table, row);
                // In `WHERE id = 5`, the number may be the id of anything.
                values.retain(|value| !value.is_number() || !value.subject.is_empty());
                inputs.extend(made_ids.inputs_in(&values, ""));
            }
        }
        inputs
    }

    /// Reads a server's bytes. Returns the inputs that they name by the service's ids.
    pub(super) fn read_response(&mut self, protocol: &Protocol, bytes: &[u8], made_ids: &MadeIds) -> Vec<String> {
        let rows = match protocol {
            Protocol::Postgres(_) => self.postgres.read_response(bytes),
            Protocol::Mysql(_) if !self.inserted.is_empty() => {
                let row = mysql::last_insert_id(bytes).map(|id| vec![("id".to_owned(), id.to_string().into_bytes())]);
                Vec::from_iter(row)
            }
            Protocol::Mysql(_) | Protocol::Redis | Protocol::Undetected | Protocol::Unknown => {
                vec![unnamed([bytes.to_vec()])]
            }
        };

        let inserted = std::mem::take(&mut self.inserted);
        if inserted.len() == rows.len() {
            for (InsertedRow { table, input }, row) in inserted.iter().zip(&rows) {
                self.learned.extend(input.as_ref().and_then(|input| LearnedIds::of_row(input, table, row)));
            }
        } else if (1..inserted.len()).contains(&rows.len()) {
            // An INSERT that skips a row returns fewer, and nothing shows which.
            self.learned.extend(inserted.iter().filter_map(|row| row.input.as_deref()).map(LearnedIds::unseen));
        }
        if !inserted.is_empty() || made_ids.is_empty() {
            return Vec::new();
        }

        let unknown = rows.iter().filter(|row| ids_of_gregor(row).is_empty());
        unknown.flat_map(|row| made_ids.inputs_in(&values::of_row(&self.table, row), "")).collect()
    }
}
