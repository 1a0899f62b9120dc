//! Holds the simulator to the outcomes that `make calibrate` has measured on Apache Kafka, and checks the tables of
//! `docs/kafka-comparison.md`. `GREGOR_BLESS=1` regenerates the tables, but accepts no new difference from Kafka.

use collections::{SortedMap, SortedSet};
use history::outcomes::{OutcomeName, Outcomes};
use serde::{Deserialize, de::DeserializeOwned};
use sim::{
    loading,
    run::{self, FailureKind, RunOptions},
};
use std::{env, fs, path::Path};

const FOLDER: &str = "../../tests/calibration";
const PAGE: &str = "../../docs/kafka-comparison.md";
const START: &str = "<!-- `make bless` generates the text from here to the next comment. -->\n";
const END: &str = "<!-- The generated text ends here. -->\n";
/// The folders of the scenarios, each with its heading.
const SETS: [(&str, &str); 2] = [("chosen", "Chosen scenarios"), ("random", "Scenarios drawn at random")];

/// The file that `make calibrate` stores beside a scenario.
#[derive(Deserialize)]
struct KafkaRun {
    kafka: String,
    java: String,
    outcomes: Outcomes,
}

/// An entry of `misses.json`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KnownMiss {
    /// For each scenario, the outcomes that differ from Kafka's, with the simulator's values.
    simulated: SortedMap<String, Outcomes>,
    cause: String,
}

struct Comparison {
    name: String,
    title: String,
    simulated: Outcomes,
    measured: KafkaRun,
}

fn read_json<T: DeserializeOwned>(name: &str) -> T {
    let text = fs::read_to_string(format!("{FOLDER}/{name}.json"));
    let text = text.unwrap_or_else(|error| panic!("{name}.json: {error}: run `make calibrate ONLY={name}`"));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{name}.json: {error}"))
}

fn is_outage(name: OutcomeName) -> bool {
    matches!(name, OutcomeName::WriteOutage | OutcomeName::ReadOutage)
}

/// The outcomes on which both must agree.
fn compared() -> impl Iterator<Item = OutcomeName> {
    OutcomeName::ALL.into_iter().filter(|name| name.is_harm() || *name == OutcomeName::Failed || is_outage(*name))
}

/// An outage may differ by 2 s or by 20 % of the reference. A count must be 0 in both or in neither.
fn agrees(name: OutcomeName, value: Option<u64>, reference: Option<u64>) -> bool {
    match value.zip(reference) {
        Some((value, reference)) if is_outage(name) => value.abs_diff(reference) <= (reference / 5).max(2_000),
        _ => value.map(|count| count > 0) == reference.map(|count| count > 0),
    }
}

impl Comparison {
    fn run(set: &str, path: &Path) -> Self {
        let name = format!("{set}/{}", path.file_stem().expect("it is a file").display());
        let file = loading::load_file(&path.to_string_lossy()).expect("a checked-in scenario is valid");
        let scenario = &file.variants[0].scenario;
        // No invariant changes an outcome, so this saves their time.
        let outcome = run::run(scenario, scenario.seeds[0], RunOptions { unchecked: true, ..RunOptions::default() });
        let is_measured = outcome.failure.as_ref().is_none_or(|failure| failure.kind == FailureKind::Expectation);
        assert!(is_measured, "{name}: {}", outcome.verdict());
        Self { title: scenario.title.clone(), simulated: outcome.outcomes, measured: read_json(&name), name }
    }

    fn misses(&self, name: OutcomeName) -> bool {
        !agrees(name, self.simulated.get(name), self.measured.outcomes.get(name))
    }

    /// Describes each outcome that differs from Kafka's without a cause, or from the value of its known miss.
    fn surprises(&self, known: &[KnownMiss]) -> Vec<String> {
        let surprise = |name: OutcomeName| {
            let value = self.simulated.get(name);
            let on_kafka = self.measured.outcomes.get(name);
            let problem = match known.iter().find_map(|miss| miss.simulated.get(&self.name)?.get(name)) {
                None if self.misses(name) => "correct the model, or state the cause in misses.json",
                Some(_) if !self.misses(name) => "remove it from misses.json",
                Some(stored) if !agrees(name, value, Some(stored)) => "misses.json explains another value",
                _ => return None,
            };
            Some(format!("{}: {} is {value:?}, and {on_kafka:?} on Kafka: {problem}", self.name, name.key()))
        };
        compared().filter_map(surprise).collect()
    }

    fn row(&self, known: &[KnownMiss]) -> String {
        let cell = |name: OutcomeName| {
            let [simulated, measured] = [self.simulated, self.measured.outcomes]
                .map(|outcomes| outcomes.get(name).map_or("-".into(), |value| name.format(value)));
            let explains = |miss: &KnownMiss| miss.simulated.get(&self.name).is_some_and(|it| it.get(name).is_some());
            match known.iter().position(explains) {
                Some(index) => format!("**{simulated} / {measured}** ({})", index + 1),
                None => format!("{simulated} / {measured}"),
            }
        };
        let columns = [OutcomeName::Lost, OutcomeName::WriteOutage, OutcomeName::ReadOutage];
        let occurs = |name: &OutcomeName| self.simulated.get(*name).max(self.measured.outcomes.get(*name)) > Some(0);
        let others = compared().filter(|name| !columns.contains(name)).filter(occurs);
        let others: Vec<String> = others.map(|name| format!("{} {}", name.key(), cell(name))).collect();
        let Self { name, title, .. } = self;
        let columns = columns.map(cell).join(" | ");
        format!("| [{title}](../tests/calibration/{name}.toml) | {columns} | {} |\n", others.join(", "))
    }
}

fn table(heading: &str, all: &[Comparison], known: &[KnownMiss]) -> String {
    let agreeing = |is_selected: fn(OutcomeName) -> bool| {
        all.iter().filter(|one| !compared().any(|name| is_selected(name) && one.misses(name))).count()
    };
    let versions = all.iter().map(|one| format!("Apache Kafka {} and {}", one.measured.kafka, one.measured.java));
    format!(
        "### {heading}\n\nOf these {}, the verdict on loss is the same in {}, both outages agree in {}, and everything in {}.\n\
         Measured with {}.\n\n| Scenario (simulated / Kafka) | Lost | Write outage | Read outage | Other |\n\
         |---|--:|--:|--:|---|\n{}\n",
        all.len(),
        agreeing(|name| name == OutcomeName::Lost),
        agreeing(is_outage),
        agreeing(|_| true),
        Vec::from_iter(SortedSet::from_iter(versions)).join(", or "),
        all.iter().map(|one| one.row(known)).collect::<String>(),
    )
}

#[test]
fn simulator_agrees_with_kafka_except_in_known_misses() {
    let known: Vec<KnownMiss> = read_json("misses");
    let mut text = String::new();
    let mut surprises = Vec::new();
    let mut names = Vec::new();
    for (set, heading) in SETS {
        let files = fs::read_dir(format!("{FOLDER}/{set}")).unwrap().map(|entry| entry.unwrap().path());
        let files = SortedSet::from_iter(files.filter(|path| path.extension().is_some_and(|it| it == "toml")));
        let all: Vec<Comparison> = files.iter().map(|path| Comparison::run(set, path)).collect();
        surprises.extend(all.iter().flat_map(|one| one.surprises(&known)));
        text += &table(heading, &all, &known);
        names.extend(all.into_iter().map(|one| one.name));
    }
    let strays = known.iter().flat_map(|miss| miss.simulated.keys()).filter(|name| !names.contains(name));
    surprises.extend(strays.map(|name| format!("there is no scenario {name}: remove it from misses.json")));
    assert!(surprises.is_empty(), "{}", surprises.join("\n"));

    text += "### The cause of each miss\n\n";
    text.extend((1..).zip(&known).map(|(number, miss)| format!("{number}. {}\n", miss.cause)));
    let page = fs::read_to_string(PAGE).unwrap();
    let (before, after) = page.split_once(START).zip(page.split_once(END)).map(|(a, b)| (a.0, b.1)).unwrap();
    let generated = format!("{before}{START}\n{text}\n{END}{after}");
    if env::var_os("GREGOR_BLESS").is_some() {
        return fs::write(PAGE, generated).unwrap();
    }
    assert!(page == generated, "docs/kafka-comparison.md does not match the runs: run `make bless`, and review it");
}

#[test]
fn outcomes_agree_only_within_tolerance() {
    let outage = |value, reference| agrees(OutcomeName::WriteOutage, Some(value), Some(reference));
    assert!(outage(2_100, 100) && !outage(2_101, 100) && outage(24_000, 30_000) && !outage(23_999, 30_000));
    let lost = |value, reference| agrees(OutcomeName::Lost, value, reference);
    assert!(lost(Some(1), Some(400)) && !lost(Some(0), Some(1)) && !lost(None, Some(0)));
}
