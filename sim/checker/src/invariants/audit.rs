//! Pure. Compares `sim/checker/audit.md` with the APIs and the invariants. `tests/tidy/src/audit.rs` covers its jobs.

use super::all;
use protocol::api::{self, API_TABLE};

const PAGE: &str = include_str!("../../audit.md");

/// A row of one of the page's tables.
struct AuditRow {
    /// The name of the API or the job.
    subject: &'static str,
    checked: &'static str,
    invariants: Vec<&'static str>,
    explanation: &'static str,
}

/// Returns the rows of the tables whose first column has this heading.
fn rows(heading: &str) -> Vec<AuditRow> {
    let start = format!("| {heading} |");
    let tables = PAGE.split("\n\n").filter(|paragraph| paragraph.starts_with(&start));
    tables.flat_map(|table| table.lines().skip(2)).map(parse_row).collect()
}

fn parse_row(line: &'static str) -> AuditRow {
    let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
    let [subject, .., checked, by, explanation] = cells[..] else { panic!("too few columns: {line}") };
    let invariants = by.split_terminator(", ").map(|name| name.trim_matches('`')).collect();
    AuditRow { subject, checked, invariants, explanation }
}

fn all_rows() -> impl Iterator<Item = AuditRow> {
    rows("API").into_iter().chain(rows("Job"))
}

#[test]
fn audit_has_one_row_for_each_api() {
    let mut listed: Vec<&str> = rows("API").iter().map(|row| row.subject).collect();
    let mut served: Vec<&str> = API_TABLE.iter().map(|api| api.name).collect();
    listed.sort_unstable();
    served.sort_unstable();
    assert_eq!(listed, served);
}

#[test]
fn audit_names_only_invariants_that_exist() {
    let existing: Vec<&str> = all().iter().map(|invariant| invariant.name).collect();
    let named = all_rows().flat_map(|row| row.invariants);
    let unknown: Vec<&str> = named.filter(|name| !existing.contains(name)).collect();
    assert!(unknown.is_empty(), "there are no invariants {unknown:?}");
}

#[test]
fn audit_backs_each_claim_with_invariant_and_explanation() {
    for AuditRow { subject, checked, invariants, explanation } in all_rows() {
        assert!(["exactly", "by a bound", "not at all"].contains(&checked), "{subject} is checked '{checked}'");
        assert_eq!(invariants.is_empty(), checked == "not at all", "{subject} is checked {checked} by {invariants:?}");
        assert!(!explanation.is_empty(), "{subject} has no explanation");
    }
}

#[test]
fn audit_names_each_model_in_rows_of_its_apis() {
    let rows = rows("API");
    let mut problems = Vec::new();
    for model in all() {
        for key in model.modelled_apis {
            let name = api::find(*key).expect("a modelled API is served").name;
            if !rows.iter().any(|row| row.subject == name && row.invariants.contains(&model.name)) {
                problems.push(format!("the row of {name} lacks {}", model.name));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
