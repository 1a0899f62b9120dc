//! Pure. Finds the verb and the table of SQL statements, and the rows of an INSERT. That needs their words and
//! parentheses, and no grammar.

use super::Statement;
use crate::made_ids::values::Row;

/// The dialects differ in whether a backslash escapes a quote.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Postgres,
    Mysql,
}

pub(super) fn statements(text: &[u8], dialect: Dialect) -> Vec<Statement> {
    let words = words(text, dialect);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    words.split(|word| *word == ";").filter(|statement| !statement.is_empty()).map(classify).collect()
}

fn is_in_name(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_.\"`".contains(byte)
}

/// Returns the semicolons and the words outside comments and strings: in lower case, and without quotes or a schema.
fn words(mut rest: &[u8], dialect: Dialect) -> Vec<String> {
    let mut words = Vec::new();
    loop {
        rest = match rest {
            [] => return words,
            [b'-', b'-', comment @ ..] => after(comment, b"\n"),
            [b'/', b'*', comment @ ..] => after(comment, b"*/"),
            [b'$', b'$', string @ ..] => after(string, b"$$"),
            [b'\'', string @ ..] => after_string(string, dialect),
            [b';', tail @ ..] => {
                words.push(";".into());
                tail
            }
            [first, ..] if is_in_name(first) => {
                let (name, tail) = rest.split_at(rest.iter().take_while(|byte| is_in_name(byte)).count());
                let unqualified = name.rsplit(|byte| *byte == b'.').next().unwrap_or(name);
                words.push(String::from_utf8_lossy(unqualified).replace(['"', '`'], "").to_lowercase());
                tail
            }
            [_, tail @ ..] => tail,
        };
    }
}

fn after<'a>(text: &'a [u8], end: &[u8]) -> &'a [u8] {
    let position = text.windows(end.len()).position(|window| window == end);
    &text[position.map_or(text.len(), |start| start + end.len())..]
}

fn after_string(mut rest: &[u8], dialect: Dialect) -> &[u8] {
    loop {
        rest = match rest {
            [] => return rest,
            [b'\'', tail @ ..] => return tail,
            [b'\\', _, tail @ ..] if dialect == Dialect::Mysql => tail,
            [_, tail @ ..] => tail,
        };
    }
}

fn classify(words: &[&str]) -> Statement {
    match words {
        ["begin", ..] | ["start", "transaction", ..] => Statement::Begin,
        ["commit" | "end", ..] => Statement::Commit,
        ["rollback" | "abort", ..] if !words.contains(&"to") => Statement::Rollback,
        ["set", ..] => match word_after(words, "autocommit") {
            Some(value) => Statement::SetAutocommit(["1", "on", "true"].contains(&value)),
            None => Statement::Other,
        },
        [verb @ ("insert" | "replace" | "merge"), ..] => Statement::Write(operation(verb, word_after(words, "into"))),
        [verb @ ("update" | "call"), ..] => Statement::Write(operation(verb, word_after(words, verb))),
        ["delete", ..] => Statement::Write(operation("delete", word_after(words, "from"))),
        ["with", ..] => match words.windows(2).position(precedes_write) {
            Some(position) => classify(&words[position + 1..]),
            None => classify_query(words),
        },
        ["select", ..] => classify_query(words),
        _ => Statement::Other,
    }
}

/// Returns whether the second of two words starts a write. `FOR UPDATE` and `FOR NO KEY UPDATE` only lock.
fn precedes_write(pair: &[&str]) -> bool {
    ["insert", "update", "delete", "merge"].contains(&pair[1]) && !["for", "key"].contains(&pair[0])
}

/// A query without a table is a ping, and one of the catalog is the driver's own.
fn classify_query(words: &[&str]) -> Statement {
    match word_after(words, "from") {
        Some(table) if !table.starts_with("pg_") => Statement::Read(operation("select", Some(table))),
        _ => Statement::Other,
    }
}

/// Returns the first word that follows a keyword and starts no subquery.
fn word_after<'a>(words: &[&'a str], keyword: &str) -> Option<&'a str> {
    words.windows(2).find(|pair| pair[0] == keyword && pair[1] != "select").map(|pair| pair[1])
}

/// An operation must have the same name in each run, so a table loses the number at its end, which may be `{run}`.
fn operation(verb: &str, table: Option<&str>) -> String {
    let table = table.unwrap_or_default().trim_end_matches(|symbol: char| symbol.is_ascii_digit() || symbol == '_');
    format!("{} {table}", verb.to_uppercase()).trim_end().to_owned()
}

/// Returns the rows that follow the `VALUES` of an INSERT, with `parameters` in place of `$1` and so on.
pub(super) fn inserted_rows(text: &[u8], parameters: &[Vec<u8>], dialect: Dialect) -> Vec<Row> {
    const KEYWORD: &[u8] = b"values";
    let starts_rows = |start: &usize| {
        let Some((word, rest)) = text[*start..].split_at_checked(KEYWORD.len()) else { return false };
        !is_in_name(&text[start - 1]) && word.eq_ignore_ascii_case(KEYWORD) && rest.trim_ascii_start().starts_with(b"(")
    };
    let Some(start) = (1..text.len()).find(starts_rows) else { return Vec::new() };
    let head = text[..start].trim_ascii_end();
    if !words(head, dialect).iter().any(|word| word == "insert") {
        return Vec::new();
    }
    let list = head.strip_suffix(b")").and_then(|head| head.rsplit(|byte| *byte == b'(').next());
    let columns = words(list.unwrap_or_default(), dialect);

    let mut rows = Vec::new();
    let mut rest = &text[start + KEYWORD.len()..];
    while let Some(inside) = rest.trim_ascii_start().strip_prefix(b"(") {
        let (items, after_row) = split_list(inside, dialect);
        let names = columns.iter().cloned().chain(std::iter::repeat(String::new()));
        rows.push(names.zip(items.into_iter().map(|item| value_of(item, parameters))).collect());
        rest = after_row.trim_ascii_start().strip_prefix(b",").unwrap_or_default();
    }
    rows
}

/// Returns the items of a list whose parenthesis is already open, and what follows the list.
fn split_list(mut rest: &[u8], dialect: Dialect) -> (Vec<&[u8]>, &[u8]) {
    let mut items = Vec::new();
    let mut item = rest;
    let mut depth = 0;
    while let Some((&byte, tail)) = rest.split_first() {
        if depth == 0 && matches!(byte, b',' | b')') {
            items.push(&item[..item.len() - rest.len()]);
            item = tail;
        }
        match byte {
            b')' if depth == 0 => return (items, tail),
            b')' => depth -= 1,
            b'(' => depth += 1,
            _ => {}
        }
        rest = if byte == b'\'' { after_string(tail, dialect) } else { tail };
    }
    (items, rest)
}

/// Returns the string, the parameter or the number in an item of `VALUES`, without any cast.
fn value_of(item: &[u8], parameters: &[Vec<u8>]) -> Vec<u8> {
    let text = String::from_utf8_lossy(item);
    if let Some((string, _)) = text.split_once('\'').and_then(|(_, rest)| rest.rsplit_once('\'')) {
        return string.into();
    }
    let Some((_, rest)) = text.split_once('$') else { return text.split("::").next().unwrap_or_default().into() };
    let digits = rest.split(|symbol: char| !symbol.is_ascii_digit()).next().unwrap_or_default();
    let index = digits.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    index.and_then(|index| parameters.get(index)).cloned().unwrap_or_default()
}
