//! Pure. Puts the results of a check on a [`Page`].

use super::{
    BestChange, COLUMNS, CheckReport, FailureSection, PRICE_LIMITS, footnotes, has_row,
    page::{Block, Cell, Page, Section},
    remarks,
};
use crate::{
    plan::{CheckPlan, Weakness},
    runs::CheckedFailure,
    verdict::{CheckVerdict, Headline, waiving},
};
use collections::SortedSet;
use sim::report::{advice::AdviceItem, text};

/// Explains the columns, and why a deployment can be `ok` with a long outage or a loss in its table.
const COST_LEGEND: &str = "Lost records had been acknowledged, and failed ones got an error. A number in bold is a \
                           weakness. Even a sound cluster stops when several nodes fail at once, and loses what it \
                           has not flushed in a blackout.";

/// Returns a page that starts with a verdict.
pub(crate) fn page(subject: String, verdict: &CheckVerdict, sections: Vec<Section>) -> Page {
    let Headline { label, reason } = &verdict.headline;
    Page { subject, status: label.clone(), tone: verdict.status, headline: reason.clone(), sections }
}

/// Returns the sections of a check without a baseline.
pub(crate) fn of_check(results: &CheckReport<'_>, verdict: &CheckVerdict) -> Vec<Section> {
    vec![
        Section::new("Weaknesses", vec![weakness_list(&verdict.weaknesses)]),
        unfinished(results.rows.iter().collect()),
        doubts(verdict),
        deployment(results),
        costs(results),
        advice(results),
        incidents(results),
        explanations(results),
        caveats(results),
    ]
}

/// Lists weaknesses, each with its cure if one is known.
pub(crate) fn weakness_list(weaknesses: &[Weakness]) -> Block {
    let item = |Weakness { what, cure, .. }: &Weakness| AdviceItem {
        heading: what.clone(),
        details: if cure.is_empty() { Vec::new() } else { vec![cure.clone()] },
    };
    Block::List(weaknesses.iter().map(item).collect())
}

/// Says which of these failures did not run to their end, and how to repeat them.
pub(crate) fn unfinished(rows: Vec<&CheckedFailure>) -> Section {
    let mut sentences = SortedSet::new();
    for row in rows {
        let Some((_, run)) = row.failed_run() else { continue };
        let path = row.failed_path();
        sentences.insert(format!(
            "{}: {} To repeat it: gregor sim run {}",
            row.failure.name,
            text::verdict(run),
            path.display()
        ));
    }
    Section::new("Runs without a result", vec![Block::sentences(sentences)])
}

/// Lists the open doubts, and then the waived ones with their reasons.
pub(crate) fn doubts(verdict: &CheckVerdict) -> Section {
    let mut items = Vec::new();
    for doubt in &verdict.doubts {
        items.push(AdviceItem { heading: format!("{doubt}."), details: vec![waiving(doubt)] });
    }
    for waiver in &verdict.accepted {
        let name = if waiver.value.is_empty() { waiver.id.clone() } else { format!("{}={}", waiver.id, waiver.value) };
        items.push(AdviceItem { heading: format!("Waived: {name}"), details: vec![waiver.reason.clone()] });
    }
    Section::new("Doubts and waivers", vec![Block::List(items)])
}

/// Describes the nodes, the topics and the clients, with all that was assumed.
pub(crate) fn deployment(results: &CheckReport<'_>) -> Section {
    let mut facts = Vec::new();
    for lines in results.summary.chunk_by(|(one, _), (other, _)| one == other) {
        let details = lines.iter().map(|(_, line)| line.clone()).collect();
        facts.push(AdviceItem { heading: lines[0].0.into(), details });
    }
    Section::new("What was checked", vec![Block::Facts(facts)])
}

/// Shows the outcomes of the standard failures, and says which did not run.
pub(crate) fn costs(results: &CheckReport<'_>) -> Section {
    let standard = results.rows.iter().filter(|row| row.failure.incident.is_none()).collect();
    let mut blocks = vec![cost_table(results.plan, standard), Block::Paragraph(COST_LEGEND.into())];
    blocks.extend(footnotes(results.rows).into_iter().map(Block::Paragraph));
    Section::new("What each failure costs", blocks)
}

/// Lists what the runs note about their results.
pub(crate) fn caveats(results: &CheckReport<'_>) -> Section {
    let sentences = super::caveats(results.rows).into_iter().map(|caveat| caveat.sentence);
    Section::new("Notes on the results", vec![Block::sentences(sentences)]).folded()
}

fn explanations(results: &CheckReport<'_>) -> Section {
    let explained = (0..results.rows.len())
        .filter_map(|index| FailureSection::of(results.plan, results.rows, index, &results.trials[index]));
    Section::new("What happens in each failure", vec![Block::List(explained.map(FailureSection::into_item).collect())])
        .folded()
}

fn incidents(results: &CheckReport<'_>) -> Section {
    let incidents = results.rows.iter().filter(|row| row.failure.incident.is_some()).collect();
    Section::new("Known incidents that these settings allow", vec![cost_table(results.plan, incidents)]).folded()
}

/// Returns a table of outcomes, in which those that are weaknesses stand out.
pub(crate) fn cost_table(plan: &CheckPlan, failures: Vec<&CheckedFailure>) -> Block {
    let mut rows = Vec::new();
    for row in failures.into_iter().filter(|row| has_row(row)) {
        let worst = row.worst();
        let broken = row.broken_promises(plan.outage_max);
        let mut cells = vec![Cell::Term { name: row.failure.name.into(), meaning: title(row).into() }];
        for name in COLUMNS {
            cells.push(Cell::measured(name, worst.get(name), broken.contains(&name)));
        }
        cells.push(Cell::Text(remarks(plan, row)));
        rows.push(cells);
    }
    Block::Table { headings: vec!["Failure", "Lost", "Failed", "Write outage", "Read outage", "Remarks"], rows }
}

/// Says what happens in a failure that has run.
pub(crate) fn title(row: &CheckedFailure) -> &str {
    row.failure.scenario.as_ref().map_or("", |scenario| &scenario.title)
}

/// Lists the changes that helped most, each with its price in any standard failure.
pub(crate) fn advice(results: &CheckReport<'_>) -> Section {
    let mut blocks = vec![Block::List(results.best.iter().map(BestChange::item).collect())];
    if !results.best.is_empty() {
        blocks.push(Block::Paragraph(PRICE_LIMITS.into()));
    }
    Section::new("Tested changes that help", blocks)
}
