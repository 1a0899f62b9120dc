//! The actions that register and delete schemas. The preview of a registration is its compatibility check.

use super::{Action, ActionForm, ActionKind, ActionOutcome, topics::command};
use crate::{
    Console,
    pages::{
        schemas::format_name,
        widgets::{capitalized, field, sentence},
    },
    parameters::{Parameters, url},
    snapshot::ClusterSnapshot,
};
use administration::{
    changes::ChangeFailure,
    schema_registry::{RegistryClient, RegistryError, SchemaFiles, SchemaProposal},
};
use collections::SortedMap;
use futures_util::future::BoxFuture;
use maud::{Html, html};
use runtime::task;
use schemas::Format;
use std::path::{Path, PathBuf};

/// What an error calls the text in the dialog, in the place of a file name.
const ROOT_NAME: &str = "the schema";

pub(super) static KINDS: [ActionKind; 2] = [
    ActionKind { name: "register-schema", form: register_form, parse: parse_register },
    ActionKind { name: "delete-schema", form: delete_form, parse: parse_delete },
];

/// Runs `work` on a thread that may wait for the registry.
async fn with_registry<T: Send + 'static>(
    console: &Console,
    work: impl FnOnce(&RegistryClient) -> Result<T, RegistryError> + Send + 'static,
) -> Result<T, ChangeFailure> {
    let location = console.options.registry.clone();
    let cluster_id = console.monitor.cluster().cluster_id.clone();
    let result = task::blocking(move || work(&location.client(cluster_id.as_deref())?)).await;
    Ok(result.map_err(ChangeFailure::unknown)??)
}

fn subject_of(given: &Parameters) -> Result<String, String> {
    if !given.has("subject") {
        return Err("name a subject, such as orders-value".to_owned());
    }
    Ok(given.text("subject").to_owned())
}

#[derive(Clone)]
struct Register {
    subject: String,
    format: Format,
    text: String,
    references: Vec<String>,
    /// The text of each chosen file. A browser reveals its name, but not its directory.
    files: SortedMap<String, String>,
}

/// The form for an existing subject starts with the version that the user was looking at.
fn register_form(console: &Console, cluster: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let subject = given.text("subject");
    if subject.is_empty() {
        let body = html! {
            (field("Subject: TOPIC-value or TOPIC-key", html! {
                input name="subject" required autofocus autocomplete="off" spellcheck="false";
            }))
            (schema_fields(Format::Avro, "", &[]))
        };
        return Ok(ActionForm::new("Register a schema", "Register", body));
    }

    let registry = console.options.registry.client(cluster.cluster_id.as_deref())?;
    let base = registry.version(subject, given.number("version")?)?;
    let references: Vec<String> = base.references.iter().map(ToString::to_string).collect();
    let body = schema_fields(base.format, &base.indented(), &references);
    Ok(ActionForm::new(format!("Register a new version of {subject}"), "Register", body))
}

fn schema_fields(chosen: Format, text: &str, references: &[String]) -> Html {
    html! {
        (field("Format", html! {
            select name="format" {
                @for format in [Format::Avro, Format::Protobuf, Format::Json] {
                    option value=(format) selected[format == chosen] { (format_name(format)) }
                }
            }
        }))
        (field("Schema", html! { textarea name="schema" rows="10" required spellcheck="false" { (text) } }))
        (field("Files that it imports", html! { input type="file" multiple accept=".avsc,.proto,.json"; }))
        (field("References to registered schemas, one NAME=SUBJECT[:VERSION] in each line", html! {
            textarea name="references" rows="2" spellcheck="false" { (references.join("\n")) }
        }))
    }
}

fn parse_register(_: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    let references = given.text("references").lines().map(str::trim).filter(|line| !line.is_empty());
    Ok(Box::new(Register {
        subject: subject_of(given)?,
        format: given.text("format").parse::<Format>().map_err(|error| error.to_string())?,
        text: given.text("schema").to_owned(),
        references: references.map(str::to_owned).collect(),
        files: given.files(),
    }))
}

impl Register {
    fn proposal(&self, registry: &RegistryClient) -> Result<SchemaProposal, RegistryError> {
        let mut references = Vec::new();
        for text in &self.references {
            references.push(registry.reference(text)?);
        }

        let paths: Vec<PathBuf> = self.files.keys().map(PathBuf::from).collect();
        let read = |path: &Path| -> Result<Option<String>, String> { Ok(self.text_of(path).cloned()) };
        let files = SchemaFiles {
            format: self.format,
            root: Path::new(ROOT_NAME),
            import_paths: &[],
            avro_files: &paths,
            references: &references,
            read: &read,
            advice: "choose it above, or add a reference",
        };
        files.load(registry, &self.subject).map_err(RegistryError::Invalid)
    }

    fn text_of(&self, path: &Path) -> Option<&String> {
        let name = path.file_name()?.to_str()?;
        if name == ROOT_NAME { Some(&self.text) } else { self.files.get(name) }
    }
}

impl Action for Register {
    fn command(&self, console: &Console) -> String {
        let file = match self.format {
            Format::Avro => "FILE.avsc",
            Format::Protobuf => "FILE.proto",
            Format::Json => "FILE.json",
        };
        let mut options: Vec<String> = self.references.iter().map(|text| format!("--reference={text}")).collect();
        if !self.files.is_empty() {
            options.push("--import-path=DIR".to_owned());
        }
        options.extend(console.options.registry_argument());
        format!("{} {file}", command(console, "schema register", &self.subject, &options))
    }

    fn preview<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<Html, String>> {
        Box::pin(async move {
            let action = self.clone();
            let verdicts = with_registry(console, move |registry| action.proposal(registry)?.check(registry)).await;
            let verdicts = verdicts.map_err(|failure| failure.reason)?;
            if let Some(refused) = verdicts.iter().find(|verdict| !verdict.incompatibilities.is_empty()) {
                return Err(refused.to_string());
            }
            Ok(html! { div { @for verdict in &verdicts { p.note { (sentence(&verdict.to_string())) } } } })
        })
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async move {
            let action = self.clone();
            let all = with_registry(console, move |registry| action.proposal(registry)?.register(registry)).await?;
            let registration = all.last().expect("a proposal has a schema");
            let version = registration.version.to_string();
            let location = url("/schema", &[("subject", self.subject.as_str()), ("version", version.as_str())]);
            Ok(ActionOutcome { message: capitalized(&format!("{registration}.")), location: Some(location) })
        })
    }
}

#[derive(Clone)]
struct Delete {
    subject: String,
    version: Option<i32>,
    is_permanent: bool,
}

fn delete_form(_: &Console, _: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let subject = subject_of(given)?;
    let (title, versions) = match given.number::<i32>("version")? {
        Some(number) => ("Delete this version?", format!("version {number}")),
        None => ("Delete this subject?", "all versions".to_owned()),
    };
    let body = html! {
        p {
            "This deletes " (versions) " of " b { (subject) } ". Existing records stay readable, unless you delete "
            "permanently, which cannot be undone."
        }
        label.check { input type="checkbox" name="permanent"; "Delete permanently" }
    };
    Ok(ActionForm::new(title, "Delete", body).destructive())
}

fn parse_delete(_: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    let subject = subject_of(given)?;
    Ok(Box::new(Delete { subject, version: given.number("version")?, is_permanent: given.has("permanent") }))
}

impl Action for Delete {
    fn command(&self, console: &Console) -> String {
        let mut options = Vec::from_iter(console.options.registry_argument());
        if let Some(number) = self.version {
            options.push(format!("--schema-version={number}"));
        }
        if self.is_permanent {
            options.push("--permanent".to_owned());
        }
        command(console, "schema delete", &self.subject, &options)
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async move {
            let Self { subject, version, is_permanent } = self.clone();
            let deleted =
                with_registry(console, move |registry| registry.delete(&subject, version, is_permanent)).await?;
            Ok(ActionOutcome { message: format!("Deleted {deleted}."), location: Some("/schemas".into()) })
        })
    }
}
