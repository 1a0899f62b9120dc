//! Pure. Puts the changes of configuration that were tried into words and JSON.

use super::text::{escape_markdown, wrap};
use history::outcomes::OutcomeName;
use knowledge::advice::{ConfigChange, OutcomeShift, Trial, confirmed};
use protocol::wording::{comma_list, plural};
use serde_json::{Value, json};

/// A line of advice, and the lines that belong below it.
pub struct AdviceItem {
    /// The change, or a sentence.
    pub heading: String,
    /// What the change did.
    pub details: Vec<String>,
}

impl AdviceItem {
    /// Formats the item for a terminal.
    pub fn text(&self) -> String {
        let details: String = self.details.iter().map(|line| wrap(line, "      ")).collect();
        wrap(&self.heading, "  ") + &details
    }

    /// Formats the item as an element of a list in Markdown.
    pub fn markdown(&self) -> String {
        let line = |indent: &str, text: &String| format!("{indent}- {}\n", escape_markdown(text));
        line("", &self.heading) + &self.details.iter().map(|text| line("  ", text)).collect::<String>()
    }
}

fn listed(shifts: &[OutcomeShift]) -> String {
    if shifts.is_empty() {
        "none in these runs".into()
    } else {
        Vec::from_iter(shifts.iter().map(ToString::to_string)).join(", ")
    }
}

/// Names the seeds of a trial, and says why gregor has added one.
fn describe_seeds(trial: &Trial) -> String {
    let list =
        |seeds: &[u64]| format!("{} {}", plural(seeds.len(), "seed", "seeds"), comma_list(seeds).replace(',', ", "));
    match trial.seeds.split_last() {
        Some((further, own)) if trial.is_repeated => format!("{}, and seed {further} to rule out chance", list(own)),
        _ => list(&trial.seeds),
    }
}

/// Says what a change costs or requires that its runs need not show, if anything is known.
pub fn further_price(trial: &Trial) -> Option<String> {
    (!trial.further_prices.is_empty()).then(|| format!("Further price: {}", trial.further_prices.join(" ")))
}

/// Returns an item for each change that has helped, or one that says that none has. With `has_expectations`, it also
/// says whether the scenario then passes. `describe` puts a change into words.
pub fn items(trials: &[Trial], has_expectations: bool, describe: fn(&ConfigChange) -> String) -> Vec<AdviceItem> {
    let item = |trial: &Trial| {
        // A harm that remains matters also where nothing is expected.
        let remains = |name: &OutcomeName| match has_expectations {
            true => trial.missed.contains(name),
            false => name.is_harm() && trial.outcomes.and_then(|outcomes| outcomes.get(*name)) > Some(0),
        };
        let left = OutcomeName::ALL.into_iter().filter(remains).map(|name| name.key().replace('_', " "));
        let left = Vec::from_iter(left).join(", ");
        let verdict = match (has_expectations, left.is_empty()) {
            (true, true) if trial.passed => " These seeds then pass.".into(),
            (true, true) => {
                let why = trial.why_not_passed.as_deref().unwrap_or_default();
                format!(" The outcomes are then as expected, but the result is not ok. {why}")
            }
            (true, false) => format!(" Still not as expected: {left}."),
            (false, true) => String::new(),
            (false, false) => format!(" Not cured: {left}."),
        };
        let mut details =
            vec![format!("Helps: {}.{verdict}", listed(&trial.gains)), format!("Price: {}.", listed(&trial.prices))];
        details.extend(further_price(trial));
        if !trial.is_repeated {
            details.push("This may be chance: no further seed showed the harm.".into());
        }
        AdviceItem { heading: format!("With {} ({}):", describe(&trial.change), describe_seeds(trial)), details }
    };
    let mut items = Vec::from_iter(confirmed(trials).into_iter().map(item));

    // Beside a cure, only the consumer protocol is worth a mention: it is the first thing that a reader would try.
    let is_protocol = |trial: &Trial| trial.change.0.iter().any(|(key, _)| key == "consumer.group.protocol");
    let is_listed =
        |trial: &&Trial| items.is_empty() || (has_expectations && trial.gains.is_empty() && is_protocol(trial));
    let completed = trials.iter().filter(|trial| trial.outcomes.is_some());
    let useless = Vec::from_iter(completed.filter(is_listed).map(|trial| describe(&trial.change)));
    if !useless.is_empty() {
        items.push(AdviceItem {
            heading: format!("Tried without success: {}.", useless.join("; ")),
            details: Vec::new(),
        });
    }
    let broken = |trial: &Trial| {
        Some(AdviceItem {
            heading: format!("Could not test {}:", describe(&trial.change)),
            details: vec![trial.error.clone()?],
        })
    };
    items.into_iter().chain(trials.iter().filter_map(broken)).collect()
}

/// Returns the changes that have helped, the best first, and all the others.
pub fn to_json(trials: &[Trial]) -> Value {
    let helped = confirmed(trials);
    let other = |trial: &Trial| json!({ "change": trial.change, "outcomes": trial.outcomes, "error": trial.error });
    let others = Vec::from_iter(trials.iter().filter(|trial| !helped.contains(trial)).map(other));
    json!({ "helped": helped, "also_tried": others })
}
