//! Checks that the JSON Schema and the generated pages in `docs` match the code. `GREGOR_BLESS=1` regenerates them.

#![allow(clippy::disallowed_methods, reason = "this test uses real files")]

use gregor_knowledge::differences;
use history::outcomes::OutcomeName;
use scenario::{FileContext, Variant, load, schema};
use std::{
    env, fs,
    path::{Path, PathBuf},
};

const START: &str = "<!-- `make bless` generates the text from here to the next comment. -->\n";
const END: &str = "<!-- The generated text ends here. -->\n";

/// Words that users should not have to learn. They read "open question" and "accepted question" instead.
const INTERNAL_TERMS: [&str; 2] = ["doubt", "waiver"];

const INCIDENTS: &str = "\
# Incidents

The known ways in which Kafka hurts its users, each as a [scenario](scenarios.md) in
[`scenarios/incidents`](../scenarios/incidents). Its matrix has the harmful value of one setting, and then the cure. Its
expectations require the harm with the first, and its absence with the second, on three seeds. To run one, or all:

```sh
gregor sim run incidents/isolated-leader
gregor sim run incidents
```

The brokers [behave as Kafka's](differences.md). Retention times and outages of hours are shortened to seconds, so copy
a file to try your own values. A cure can have a price of its own, which the table of a run shows. `make bless` generates
this page from the files.
";

/// Returns the section of an incident, and checks that its file has the form of one.
fn incident(name: &str, text: &str) -> String {
    let variants = load(text, &FileContext::default()).unwrap_or_else(|error| panic!("{name}: {error}")).variants;
    let [harmful, cure] = &variants[..] else { panic!("{name}: write a [matrix] with a harmful value and its cure") };
    let expected = |outcome| [harmful, cure].map(|variant| variant.scenario.expectation(outcome));
    let is_harm =
        |outcome: &OutcomeName| matches!(expected(*outcome), [bad, good] if good.max.is_some() && bad.min > good.max);
    let harms: Vec<OutcomeName> = OutcomeName::ALL.into_iter().filter(is_harm).collect();
    let comment: Vec<&str> = text.lines().map_while(|line| line.strip_prefix("# ")).collect();
    let scenario = &cure.scenario;
    assert!(!harms.is_empty(), "{name}: expect an outcome of the first variant to exceed that of the second");
    assert!(!comment.is_empty() && !scenario.sources.is_empty(), "{name}: write a comment and 'sources'");
    assert!(scenario.seeds.len() >= 3, "{name}: write three seeds");
    let item = |Variant { name, scenario }: &Variant| {
        let bounds =
            |harm: &OutcomeName| format!("`{}` is {}", harm.key(), scenario.expectation(*harm).describe(*harm));
        format!("`{}`: {}", name.as_deref().unwrap_or_default(), Vec::from_iter(harms.iter().map(bounds)).join(", "))
    };
    let title = &scenario.title;
    let harm = item(harmful);
    let cure = item(cure);
    let sources = scenario.sources.join(">, <");
    format!(
        "\n## {title}\n\n{}\n\n- Harm, with {harm}.\n- Cure, with {cure}.\n\
         - Scenario: [`{name}`](../scenarios/incidents/{name}.toml). Sources: <{sources}>.\n",
        comment.join("\n")
    )
}

fn incidents_page() -> String {
    let folder = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios/incidents"));
    let mut paths = Vec::from_iter(folder.expect("the directory is readable").flatten().map(|entry| entry.path()));
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    paths.sort();
    paths.iter().fold(INCIDENTS.to_owned(), |page, path| {
        let text = fs::read_to_string(path).expect("the file is readable");
        page + &incident(&path.file_stem().unwrap_or_default().to_string_lossy(), &text)
    })
}

fn path_in_docs(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name)
}

/// Returns a page that is partly written by hand, with these texts between its pairs of comments.
fn with_generated_parts(name: &str, parts: &[String]) -> String {
    let page = fs::read_to_string(path_in_docs(name)).expect("the page is readable");
    let mut renewed = String::new();
    let mut rest = page.as_str();
    for part in parts {
        let (before, from_start) = rest.split_once(START).expect("a comment marks the start of each generated part");
        let (_, after) = from_start.split_once(END).expect("a comment marks the end of each generated part");
        renewed += &format!("{before}{START}\n{}\n\n{END}", part.trim());
        rest = after;
    }
    renewed + rest
}

#[test]
fn schema_and_reference_match_scenario_types() {
    let reference = [schema::keys_and_faults(), schema::client_properties()];
    let tables = [differences::situations_table(), differences::properties_table()];
    for (name, text) in [
        ("scenario.schema.json", schema::json()),
        ("scenario-reference.md", with_generated_parts("scenario-reference.md", &reference)),
        ("../sim/scenario-internals.md", schema::internals()),
        ("differences.md", with_generated_parts("differences.md", &tables)),
        ("incidents.md", incidents_page()),
    ] {
        for term in INTERNAL_TERMS {
            assert!(!text.to_lowercase().contains(term), "docs/{name} would have the internal term '{term}'");
        }

        let path = path_in_docs(name);
        if env::var_os("GREGOR_BLESS").is_some() {
            fs::write(&path, &text).expect("the file is writable");
        }
        let written = fs::read_to_string(&path).unwrap_or_default();
        assert!(written == text, "docs/{name} does not match the code: review the change, then run `make bless`");
    }
}
