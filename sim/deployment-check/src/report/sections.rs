//! Pure. Puts the results of a check on a [`Page`].

use super::{
    BestChange, CheckReport, FailureSection, line_for_all, line_for_each,
    page::{Block, Cell, Page, Section},
    table::{cost_table, footnotes, has_row},
};
use crate::{
    model::ClientName,
    plan::{CheckPlan, DomainFailure, FailureDomain, Weakness, some_names},
    runs::CheckedFailure,
    verdict::{CheckVerdict, Headline, waiving},
};
use administration::shell::quote_path;
use analysis::report::{advice::AdviceItem, text};
use collections::{SortedMap, SortedSet};
use scenario::impact::PartitionEffect;
use std::cmp::Reverse;

/// Explains the columns, and why a deployment can be `ok` with a long outage or a loss in its table.
const COST_LEGEND: &str = "Lost records had been acknowledged, and failed ones got an error. A read outage with ≥ is one \
                           in which there was nothing new to read, because writes had stopped. A number in bold is a \
                           weakness. Even a sound cluster stops when several nodes fail at once, and loses what it \
                           has not flushed in a blackout.";
/// Follows the tested changes.
const PRICE_LIMITS: &str =
    "With little load, the runs show neither a loss of throughput nor the needless failovers of a short timeout.";

/// Returns a page that starts with a verdict.
pub(crate) fn page(subject: String, verdict: &CheckVerdict, sections: Vec<Section>) -> Page {
    let Headline { label, reason } = &verdict.headline;
    Page {
        subject,
        status: label.clone(),
        tone: verdict.status,
        headline: reason.clone(),
        limits: verdict.limits(),
        sections,
    }
}

/// Returns the sections of a check without a baseline.
pub(crate) fn of_check(results: &CheckReport<'_>, verdict: &CheckVerdict) -> Vec<Section> {
    vec![
        Section::new("Weaknesses", vec![weakness_list(&verdict.weaknesses)]),
        unfinished(results.rows.iter().collect()),
        questions(verdict),
        deployment(results.summary),
        costs(results),
        advice(results),
        incidents(results),
        survey(results.plan),
        explanations(results),
        all_advice(results),
        caveats(results),
        model_limits(results),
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
        let mut parts = vec![format!("{}: {}", row.failure.name, text::verdict(run))];
        parts.extend(row.failure.scope.names.legend());
        parts.push(format!("To repeat it: gregor sim run {}", quote_path(&row.failed_path())));
        sentences.insert(parts.join(" "));
    }
    Section::new("Runs without a result", vec![Block::sentences(sentences)])
}

/// Lists the open questions, and then the waived ones with their reasons.
pub(crate) fn questions(verdict: &CheckVerdict) -> Section {
    let mut items = Vec::new();
    for question in &verdict.open_questions {
        items.push(AdviceItem { heading: format!("{question}."), details: vec![waiving(question)] });
    }
    for waiver in &verdict.accepted {
        let name = if waiver.value.is_empty() { waiver.id.clone() } else { format!("{}={}", waiver.id, waiver.value) };
        items.push(AdviceItem { heading: format!("Accepted: {name}"), details: vec![waiver.reason.clone()] });
    }
    Section::new("Open questions", vec![Block::List(items)])
}

/// Describes the nodes, the topics and the clients, with all that was assumed.
pub(crate) fn deployment(summary: &[(&str, String)]) -> Section {
    let mut facts = Vec::new();
    for lines in summary.chunk_by(|(one, _), (other, _)| one == other) {
        let details = lines.iter().map(|(_, line)| line.clone()).collect();
        facts.push(AdviceItem { heading: lines[0].0.into(), details });
    }
    Section::new("What was checked", vec![Block::Facts(facts)])
}

/// Counts the partitions that the loss of each zone and of each node affects, the worst node first.
pub(crate) fn survey(plan: &CheckPlan) -> Section {
    let counts = |failure: &DomainFailure| {
        [PartitionEffect::Offline, PartitionEffect::BelowMinIsr, PartitionEffect::NewLeader]
            .map(|effect| failure.count(effect))
    };
    let is_node = |failure: &&DomainFailure| matches!(failure.domain, FailureDomain::Node(_));
    let (mut nodes, zones): (Vec<&DomainFailure>, Vec<_>) = plan.survey.failures.iter().partition(is_node);
    nodes.sort_by_key(|failure| Reverse((failure.loses_quorum, counts(failure))));

    let mut rows = Vec::new();
    for failure in zones.into_iter().chain(nodes) {
        let remark =
            if failure.loses_quorum { "the quorum is lost".into() } else { some_names(&failure.stopped_topics()) };
        let mut cells = vec![Cell::Text(failure.domain.to_string())];
        cells.extend(counts(failure).map(|count| Cell::Number(count.to_string())));
        cells.push(Cell::Text(remark));
        rows.push(cells);
    }
    let headings = vec!["Without", "No leader", "No writes", "New leader", "Remarks"];
    Section::new("Partitions that depend on each zone and node", vec![Block::Table { headings, rows }]).folded()
}

/// Shows the outcomes of the standard failures, and says which did not run.
pub(crate) fn costs(results: &CheckReport<'_>) -> Section {
    let standard = results.rows.iter().filter(|row| row.failure.incident.is_none()).collect();
    let legend = if results.rows.is_empty() { "" } else { COST_LEGEND };
    let mut blocks = vec![cost_table(results.plan, standard), Block::Paragraph(legend.into())];
    blocks.extend(footnotes(results.rows, true).into_iter().map(Block::Paragraph));
    Section::new("What each failure costs", blocks)
}

/// Lists what the runs note about their results.
pub(crate) fn caveats(results: &CheckReport<'_>) -> Section {
    Section::new("Notes on the results", vec![caveat_list(results.rows, false)]).folded()
}

/// Lists the differences from Kafka that the runs have met.
pub(crate) fn model_limits(results: &CheckReport<'_>) -> Section {
    Section::new("What is not modelled", vec![caveat_list(results.rows, true)]).folded()
}

/// Lists one kind of caveat, each sentence once and with the failures that it concerns.
fn caveat_list(rows: &[CheckedFailure], is_about_model: bool) -> Block {
    let mut failures: SortedMap<&String, SortedSet<String>> = SortedMap::new();
    for row in rows.iter().filter(|row| has_row(row)) {
        let caveats = row.runs.iter().flat_map(|(_, run)| &run.caveats);
        for caveat in caveats.filter(|caveat| caveat.is_about_model == is_about_model) {
            failures.entry(&caveat.sentence).or_default().insert(row.failure.name.into());
        }
    }
    Block::sentences(failures.into_iter().map(|(sentence, names)| format!("{sentence} ({})", some_names(&names))))
}

/// Explains the main costs, each with the changes that were tried for it.
pub(super) fn explanations(results: &CheckReport<'_>) -> Section {
    let explained = (0..results.rows.len())
        .filter_map(|index| FailureSection::of(results.plan, results.rows, index, &results.trials[index]));
    Section::new("What happens in each failure", vec![Block::List(explained.map(FailureSection::into_item).collect())])
        .folded()
}

fn incidents(results: &CheckReport<'_>) -> Section {
    let incidents = results.rows.iter().filter(|row| row.failure.incident.is_some()).collect();
    Section::new("Known incidents that these settings allow", vec![cost_table(results.plan, incidents)]).folded()
}

/// Lists the changes that helped most, each with its main gains and its main prices in any standard failure.
pub(crate) fn advice(results: &CheckReport<'_>) -> Section {
    let mut blocks = vec![Block::List(results.best.iter().map(|best| best.item(line_for_all)).collect())];
    let clients = &results.plan.layout.deployment.clients;
    let has_spring = clients.iter().any(|client| matches!(client.name, ClientName::Application { .. }));
    for role in ["producer", "consumer"] {
        let is_changed =
            |best: &BestChange<'_>| super::change_in_kafka_terms(best.change).contains(&format!("{role}."));
        if has_spring && results.best.iter().any(is_changed) {
            let place = format!("In Spring's files, Kafka's {role}.KEY is spring.kafka.{role}.properties.KEY.");
            blocks.push(Block::Paragraph(place));
        }
    }
    if !results.best.is_empty() {
        blocks.push(Block::Paragraph(PRICE_LIMITS.into()));
    }
    Section::new("Tested changes that help", blocks)
}

/// Like [`advice`], with every gain and price.
pub(crate) fn all_advice(results: &CheckReport<'_>) -> Section {
    let items = results.best.iter().map(|best| best.item(line_for_each)).collect();
    Section::new("All gains and prices of the tested changes", vec![Block::List(items)]).folded()
}
