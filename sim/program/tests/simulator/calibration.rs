//! Holds the simulator to the outcomes that `make calibrate` has measured on Apache Kafka, and checks the tables of
//! `tests/calibration/results.md`. `GREGOR_BLESS=1` regenerates the tables, but accepts no new difference from Kafka.

use collections::{SortedMap, SortedSet};
use history::outcomes::{OutcomeName, Outcomes};
use serde::{Deserialize, de::DeserializeOwned};
use sim::{
    loading,
    run::{FailureKind, RunOptions},
    scenario::{Library, Scenario},
};
use std::{env, fs};

const FOLDER: &str = "../../tests/calibration";
const PAGE: &str = "../../tests/calibration/results.md";
const START: &str = "<!-- `make bless` generates the text from here to the next comment. -->\n";
const END: &str = "<!-- The generated text ends here. -->\n";
/// The outcomes that have a column of their own, each with its heading.
type Columns = [(OutcomeName, &'static str); 3];

const FAILURE_COLUMNS: Columns =
    [(OutcomeName::Lost, "Lost"), (OutcomeName::WriteOutage, "Write outage"), (OutcomeName::ReadOutage, "Read outage")];
const GROUP_COLUMNS: Columns = [
    (OutcomeName::ReadOutage, "Read outage"),
    (OutcomeName::Rebalances, "Rebalances"),
    (OutcomeName::Reprocessed, "Reprocessed"),
];
/// The folders of the scenarios, each with its heading and its columns.
const SETS: [(&str, &str, Columns); 3] = [
    ("chosen", "Chosen scenarios", FAILURE_COLUMNS),
    ("random", "Scenarios drawn at random", FAILURE_COLUMNS),
    ("groups", "Rebalances drawn at random", GROUP_COLUMNS),
];

/// The file that `make calibrate` stores beside a scenario.
#[derive(Deserialize)]
struct KafkaRun {
    kafka: String,
    java: String,
    outcomes: Outcomes,
}

/// The same for a scenario in `libraries`, which all libraries have played in one run.
#[derive(Deserialize)]
struct SharedKafkaRun {
    kafka: String,
    libraries: SortedMap<Library, LibraryRun>,
}

#[derive(Deserialize)]
struct LibraryRun {
    version: String,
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
    /// Its key in `misses.json`.
    name: String,
    /// The first cell of its row.
    label: String,
    /// The outcomes on which both must agree.
    compared: Vec<OutcomeName>,
    simulated: Outcomes,
    measured: Outcomes,
}

struct Table {
    heading: String,
    /// A sentence that says where Kafka's values come from.
    source: String,
    /// What differs between the rows.
    subject: &'static str,
    columns: Columns,
    rows: Vec<Comparison>,
}

fn read_json<T: DeserializeOwned>(name: &str) -> T {
    let text = fs::read_to_string(format!("{FOLDER}/{name}.json"));
    let text = text.unwrap_or_else(|error| panic!("{name}.json: {error}: run `make calibrate ONLY={name}`"));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{name}.json: {error}"))
}

fn is_outage(name: OutcomeName) -> bool {
    matches!(name, OutcomeName::WriteOutage | OutcomeName::ReadOutage)
}

fn always_compared() -> impl Iterator<Item = OutcomeName> {
    OutcomeName::ALL.into_iter().filter(|name| name.is_harm() || *name == OutcomeName::Failed || is_outage(*name))
}

/// An outage may differ by 2 s or by 20 % of the reference. A count must be 0 in both or in neither, and that of the
/// rebalances may differ only by one or by 20 %.
fn agrees(name: OutcomeName, value: Option<u64>, reference: Option<u64>) -> bool {
    match value.zip(reference) {
        Some((value, reference)) if is_outage(name) => value.abs_diff(reference) <= (reference / 5).max(2_000),
        Some((value @ 1.., reference @ 1..)) if name == OutcomeName::Rebalances => {
            value.abs_diff(reference) <= (reference / 5).max(1)
        }
        _ => value.map(|count| count > 0) == reference.map(|count| count > 0),
    }
}

/// Returns the scenarios of a folder by their names, such as `chosen/kill-leader`.
fn load_set(set: &str) -> SortedMap<String, Scenario> {
    let mut scenarios = SortedMap::new();
    for entry in fs::read_dir(format!("{FOLDER}/{set}")).expect("the folder exists") {
        let path = entry.expect("the folder is readable").path();
        if path.extension().is_some_and(|extension| extension == "toml") {
            let name = format!("{set}/{}", path.file_stem().expect("it is a file").display());
            let file = loading::load_file(&path.to_string_lossy()).expect("a checked-in scenario is valid");
            scenarios.insert(name, file.variants[0].scenario.clone());
        }
    }
    scenarios
}

fn simulate(name: &str, scenario: &Scenario) -> Outcomes {
    // No invariant changes an outcome, so this saves their time.
    let outcome = analysis::run(scenario, scenario.seeds[0], RunOptions { unchecked: true, ..RunOptions::default() });
    let is_measured = outcome.failure.as_ref().is_none_or(|failure| failure.kind == FailureKind::Expectation);
    assert!(is_measured, "{name}: {}", outcome.verdict());
    outcome.outcomes
}

impl Comparison {
    fn misses(&self, name: OutcomeName) -> bool {
        !agrees(name, self.simulated.get(name), self.measured.get(name))
    }

    /// Describes each outcome that differs from Kafka's without a cause, or from the value of its known miss.
    fn surprises(&self, known: &[KnownMiss]) -> Vec<String> {
        let surprise = |name: OutcomeName| {
            let value = self.simulated.get(name);
            let on_kafka = self.measured.get(name);
            let problem = match known.iter().find_map(|miss| miss.simulated.get(&self.name)?.get(name)) {
                None if self.misses(name) => "correct the model, or state the cause in misses.json",
                Some(_) if !self.misses(name) => "remove it from misses.json",
                Some(stored) if !agrees(name, value, Some(stored)) => "misses.json explains another value",
                _ => return None,
            };
            Some(format!("{}: {} is {value:?}, and {on_kafka:?} on Kafka: {problem}", self.name, name.key()))
        };
        self.compared.iter().copied().filter_map(surprise).collect()
    }

    fn row(&self, columns: Columns, known: &[KnownMiss]) -> String {
        let cell = |name: OutcomeName| {
            let [simulated, measured] = [self.simulated, self.measured]
                .map(|outcomes| outcomes.get(name).map_or("-".into(), |value| name.format(value)));
            let explains = |miss: &KnownMiss| miss.simulated.get(&self.name).is_some_and(|it| it.get(name).is_some());
            match known.iter().position(explains) {
                Some(index) => format!("**{simulated} / {measured}** ({})", index + 1),
                None => format!("{simulated} / {measured}"),
            }
        };
        let columns = columns.map(|(name, _)| name);
        let occurs = |name: OutcomeName| self.simulated.get(name).max(self.measured.get(name)) > Some(0);
        // Every run on real processes has short outages.
        let is_notable = |name: &OutcomeName| if is_outage(*name) { self.misses(*name) } else { occurs(*name) };
        let others = self.compared.iter().copied().filter(|name| !columns.contains(name)).filter(is_notable);
        let others: Vec<String> = others.map(|name| format!("{} {}", name.key(), cell(name))).collect();
        let columns = columns.map(cell).join(" | ");
        format!("| {} | {columns} | {} |\n", self.label, others.join(", "))
    }
}

impl Table {
    /// Runs each scenario of a folder as it is written.
    fn of_set(set: &str, heading: &str, columns: Columns) -> Self {
        let mut rows = Vec::new();
        let mut versions = SortedSet::new();
        for (name, scenario) in load_set(set) {
            let on_kafka: KafkaRun = read_json(&name);
            versions.insert(format!("Apache Kafka {} and {}", on_kafka.kafka, on_kafka.java));
            let mut compared = Vec::from_iter(always_compared());
            if columns == GROUP_COLUMNS || scenario.timeline.iter().any(|step| step.changes_members()) {
                compared.extend([OutcomeName::Rebalances, OutcomeName::Reprocessed]);
            }
            rows.push(Comparison {
                label: format!("[{}]({name}.toml)", scenario.title),
                compared,
                simulated: simulate(&name, &scenario),
                measured: on_kafka.outcomes,
                name,
            });
        }

        let source = format!("Measured with {}.", Vec::from_iter(versions).join(", or "));
        Self { heading: heading.into(), source, subject: "Scenario", columns, rows }
    }

    /// Runs one scenario with each library that gregor offers.
    fn of_libraries(name: &str, mut scenario: Scenario) -> Self {
        let on_kafka: SharedKafkaRun = read_json(name);
        // After the failure of a broker, it is chance whether a commit was in flight.
        let has_handler = scenario.workloads.iter().any(|workload| workload.is_slow());
        let mut rows = Vec::new();
        for library in Library::ALL {
            let Some(LibraryRun { version, outcomes: measured }) = on_kafka.libraries.get(&library) else {
                panic!("{library} is offered, but {name} has not measured it: see tests/calibration/README.md");
            };
            for settings in scenario.workloads.iter_mut().filter_map(|workload| workload.settings_mut()) {
                settings.library = Some(library);
            }

            // Offline partitions are counted for the whole cluster, which the libraries have shared.
            let mut compared = Vec::from_iter(always_compared().filter(|outcome| *outcome != OutcomeName::Offline));
            if has_handler {
                compared.push(OutcomeName::Reprocessed);
            }
            if measured.unread > Some(0) {
                // This outage never ends, so its value is only the length of the run.
                compared.retain(|outcome| *outcome != OutcomeName::ReadOutage);
            }

            let name = format!("{name}/{library}");
            let label = format!("`{library}` ({version})");
            let simulated = simulate(&name, &scenario);
            rows.push(Comparison { name, label, compared, simulated, measured: *measured });
        }

        let source = format!("[The scenario]({name}.toml) ran on Apache Kafka {}.", on_kafka.kafka);
        let heading = format!("Libraries: {}", scenario.title);
        Self { heading, source, subject: "Library", columns: FAILURE_COLUMNS, rows }
    }

    /// Counts the rows in which all selected outcomes agree.
    fn agreeing(&self, is_selected: fn(OutcomeName) -> bool) -> usize {
        let has_miss = |row: &Comparison| row.compared.iter().any(|name| is_selected(*name) && row.misses(*name));
        self.rows.iter().filter(|row| !has_miss(row)).count()
    }

    /// Says in how many rows the main outcomes agree, and in how many all do.
    fn summary(&self) -> String {
        let outages = self.agreeing(is_outage);
        let main = if self.columns == GROUP_COLUMNS {
            let rebalances = self.agreeing(|name| name == OutcomeName::Rebalances);
            let reprocessed = self.agreeing(|name| name == OutcomeName::Reprocessed);
            format!("both outages agree in {outages}, the rebalances in {rebalances}, reprocessing in {reprocessed}")
        } else {
            let lost = self.agreeing(|name| name == OutcomeName::Lost);
            format!("the verdict on loss is the same in {lost}, both outages agree in {outages}")
        };
        format!("Of these {}, {main}, and everything in {}.", self.rows.len(), self.agreeing(|_| true))
    }

    fn to_markdown(&self, known: &[KnownMiss]) -> String {
        let Self { heading, source, subject, columns, rows } = self;
        format!(
            "### {heading}\n\n{}\n{source}\n\n| {subject} (simulated / Kafka) | {} | Other |\n|---|--:|--:|--:|---|\n{}\n",
            self.summary(),
            columns.map(|(_, heading)| heading).join(" | "),
            rows.iter().map(|row| row.row(*columns, known)).collect::<String>(),
        )
    }
}

mod slow {
    use super::*;

    #[test]
    fn simulator_agrees_with_kafka_except_in_known_misses() {
        let known: Vec<KnownMiss> = read_json("misses");
        let mut tables = Vec::from(SETS.map(|(set, heading, columns)| Table::of_set(set, heading, columns)));
        for (name, scenario) in load_set("libraries") {
            tables.push(Table::of_libraries(&name, scenario));
        }

        let mut surprises = Vec::new();
        let mut names = Vec::new();
        for row in tables.iter().flat_map(|table| &table.rows) {
            surprises.extend(row.surprises(&known));
            names.push(row.name.clone());
        }
        let strays = known.iter().flat_map(|miss| miss.simulated.keys()).filter(|name| !names.contains(name));
        surprises.extend(strays.map(|name| format!("there is no scenario {name}: remove it from misses.json")));
        assert!(surprises.is_empty(), "{}", surprises.join("\n"));

        let mut text: String = tables.iter().map(|table| table.to_markdown(&known)).collect();
        text += "### The cause of each miss\n\n";
        text.extend((1..).zip(&known).map(|(number, miss)| format!("{number}. {}\n", miss.cause)));
        let page = fs::read_to_string(PAGE).unwrap();
        let (before, after) = page.split_once(START).zip(page.split_once(END)).map(|(a, b)| (a.0, b.1)).unwrap();
        let generated = format!("{before}{START}\n{text}\n{END}{after}");
        if env::var_os("GREGOR_BLESS").is_some() {
            return fs::write(PAGE, generated).unwrap();
        }
        assert!(page == generated, "{PAGE} does not match the runs: run `make bless`, and review it");
    }
}

#[test]
fn outcomes_agree_only_within_tolerance() {
    let outage = |value, reference| agrees(OutcomeName::WriteOutage, Some(value), Some(reference));
    assert!(outage(2_100, 100) && !outage(2_101, 100) && outage(24_000, 30_000) && !outage(23_999, 30_000));
    let rebalances = |value, reference| agrees(OutcomeName::Rebalances, Some(value), Some(reference));
    assert!(rebalances(3, 4) && !rebalances(2, 4) && rebalances(12, 10) && !rebalances(13, 10) && !rebalances(0, 1));
    let lost = |value, reference| agrees(OutcomeName::Lost, value, reference);
    assert!(lost(Some(1), Some(400)) && !lost(Some(0), Some(1)) && !lost(None, Some(0)));
}
