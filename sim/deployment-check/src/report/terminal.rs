//! Pure. What a check without a baseline prints before and after its table.
//!
//! A terminal gets the weaknesses that need no run, the table, the advice and the verdict. All else is on the page,
//! and is printed only with `--verbose`. Each part ends with an empty line, except for the verdict.

use super::{CheckReport, page::Section, sections};
use crate::plan::CheckPlan;
use analysis::report::text::wrap;

/// Says where the rest of a result is.
pub(super) const DETAILS: &str = "For the details, add --verbose or --html report.html.\n\n";

/// Formats what is known before any run: what is checked, and its weaknesses. `summary` has all lines of the former.
pub(crate) fn opening(plan: &CheckPlan, summary: &[(&str, String)], is_verbose: bool) -> String {
    let mut text = String::new();
    if is_verbose {
        text += &sections::deployment(summary).text();
        text += &sections::survey(plan).text();
    } else {
        text += &wrap(&plan.overview(), "");
        let assumptions = Vec::from_iter(plan.assumptions.iter().map(ToString::to_string));
        if !assumptions.is_empty() {
            text += &wrap(&format!("Assumed: {}", assumptions.join(" ")), "");
        }
        text.push('\n');
    }
    let weaknesses = sections::weakness_list(&plan.weaknesses);
    text + &Section::new("Weaknesses that need no run", vec![weaknesses]).text()
}

/// Formats what comes between the table and the verdict.
pub(crate) fn after_table(results: &CheckReport<'_>, is_verbose: bool) -> String {
    let mut shown = Vec::new();
    if is_verbose {
        shown.extend([
            sections::explanations(results),
            sections::all_advice(results),
            sections::caveats(results),
            sections::model_limits(results),
        ]);
    }
    shown.extend([sections::unfinished(results.rows.iter().collect()), sections::advice(results)]);

    let text: String = shown.iter().map(Section::text).collect();
    if is_verbose { text } else { text + DETAILS }
}
