//! Pure. What a sweep has covered, and whether that still grows.

use super::results::wrap;
use cli::output;
use serde_json::{Value, json};
use sim::search::coverage::{Coverage, MIN_RUNS, StateGrowth};

/// How many coverage points a short sweep names.
const POINTS_SHOWN: usize = 5;
/// The number of runs below which the growth says nothing.
const RUNS_MIN: usize = 16;
/// Coverage still grows while the second half of a sweep finds at least one state in this many.
const GROWING_ONE_IN: usize = 20;

/// Returns the numbers of runs after which the states are counted. Each is twice the previous one.
fn marks(growth: &StateGrowth) -> Vec<usize> {
    [8, 4, 2, 1].map(|part| growth.runs / part).into_iter().filter(|runs| *runs > 0).collect()
}

fn is_growing(growth: &StateGrowth) -> bool {
    let (total, recent) = growth.total_and_recent();
    growth.runs < RUNS_MIN || recent * GROWING_ONE_IN >= total
}

/// Returns a table of the distinct states by the number of runs, and says whether more runs would add to them.
pub fn growth_text(growth: &StateGrowth) -> String {
    let (total, recent) = growth.total_and_recent();
    if total == 0 {
        return String::new();
    }
    if growth.runs < RUNS_MIN {
        return format!("The runs reached {total} distinct states, too few runs to tell whether more would add any.\n");
    }
    let (headings, columns): (Vec<_>, Vec<_>) =
        marks(growth).into_iter().map(|runs| (format!("{runs} RUNS"), growth.after(runs))).unzip();
    let headings: Vec<&str> = ["COVERED AFTER"].into_iter().chain(headings.iter().map(String::as_str)).collect();
    let counts = |kind| columns.iter().map(move |column| column[kind].to_string());
    let rows = columns[0].keys().map(|kind| [kind.label().to_owned()].into_iter().chain(counts(kind)).collect());
    let (verdict, advice) = match is_growing(growth) {
        true => ("still grows", "Try a sweep with four times as many."),
        false => ("has levelled off", "More seeds add little, although a rare timing may still fail."),
    };
    let sentence = format!("Coverage {verdict}: the second half of the runs added {recent} of these {total}. {advice}");
    format!("\n{}{}", output::table(&headings, &rows.collect::<Vec<_>>()), wrap(&sentence, ""))
}

/// Like [`growth_text`], for JSON.
pub fn growth_json(growth: &StateGrowth) -> Value {
    let after = marks(growth).into_iter().map(|runs| json!({ "runs": runs, "states": growth.after(runs) }));
    json!({ "is_growing": is_growing(growth), "after": after.collect::<Vec<_>>() })
}

/// Counts the coverage points that a search must reach, and names the missed and the rarest ones.
pub fn points_text(coverage: &Coverage) -> String {
    let missing = coverage.missing();
    let all = coverage.names.len();
    let mut text = format!("coverage: reached {} of {all} coverage points, faults and APIs\n", all - missing.len());
    let shown = if coverage.runs as usize >= MIN_RUNS { missing.len() } else { POINTS_SHOWN.min(missing.len()) };
    text.extend(missing[..shown].iter().map(|name| format!("  missed, or reached too rarely: {name}\n")));
    text.extend(
        (shown < missing.len()).then(|| format!("  and {} more, which -o json lists\n", missing.len() - shown)),
    );
    let rarest = coverage.rarest(POINTS_SHOWN.saturating_sub(shown));
    text.extend(rarest.iter().map(|(name, runs)| format!("  reached in only {runs} runs: {name}\n")));
    text
}
