//! The Schemas pages: the subjects of the schema registry, and one schema with the other versions of its subject.
//!
//! They ask the registry when they are opened, and not at each refresh.

use super::{
    Visit,
    format::{counted, known, number},
    highlight,
    listing::Listing,
    widgets::{self, table},
};
use crate::parameters::url;
use administration::schema_registry::{RecordPart, RegistryClient, SchemaId, SubjectVersion, VersionDiff, if_found};
use client::Uuid;
use collections::SortedMap;
use maud::{Html, html};
use runtime::task;
use schemas::Format;

/// The most versions or subjects that the page of a schema links to.
const LINKS_MAX: usize = 100;

pub(crate) fn format_name(format: Format) -> &'static str {
    match format {
        Format::Avro => "Avro",
        Format::Protobuf => "Protobuf",
        Format::Json => "JSON Schema",
    }
}

pub(super) fn schema_url(id: SchemaId) -> String {
    url("/schema", &[("id", &id.to_string())])
}

fn subject_link(subject: &str) -> Html {
    html! { a href=(url("/schema", &[("subject", subject)])) { (subject) } }
}

fn version_url(subject: &str, version: i32) -> String {
    url("/schema", &[("subject", subject), ("version", &version.to_string())])
}

/// Renders a page on a thread that may wait for the registry.
async fn frame(visit: Visit, title: String, render: fn(&Visit, &RegistryClient) -> Result<Html, String>) -> Html {
    let page = task::blocking(move || {
        let content = (!visit.given.has("refresh")).then(|| {
            let registry = visit.console.options.registry.client(visit.cluster.cluster_id.as_deref());
            let failed = |why: String| html! { (widgets::heading(&title, html! {}, html! {})) (widgets::error(&why)) };
            registry.map_err(String::from).and_then(|registry| render(&visit, &registry)).unwrap_or_else(failed)
        });
        visit.page("Schemas", &title, html! { div.stack data-keep { (content.unwrap_or_default()) } })
    });
    page.await.unwrap_or_else(|error| widgets::error(&error.to_string()))
}

/// Returns the topic whose keys or values a subject describes, if it exists.
fn topic_of<'a>(visit: &Visit, subject: &'a str) -> Option<&'a str> {
    let (topic, _) = subject.rsplit_once('-')?;
    let is_own = [RecordPart::Key, RecordPart::Value].iter().any(|part| part.subject(topic) == subject);
    (is_own && visit.cluster.topics.contains_key(topic)).then_some(topic)
}

pub(crate) async fn list(visit: Visit) -> Html {
    frame(visit, "Schemas".into(), subjects).await
}

fn subjects(visit: &Visit, registry: &RegistryClient) -> Result<Html, String> {
    let listing = Listing::new("/schemas", &visit.given, "name");
    let all = registry.subjects()?;
    let matching: Vec<&String> = all.iter().filter(|name| listing.matches(name)).collect();
    let (shown, pager) = listing.page(&matching);
    let versions = registry.latest_versions();
    let latest: SortedMap<_, _> = versions.iter().flatten().map(|version| (&version.subject, version)).collect();
    let headings = html! {
        th { "Subject" } th { "Format" } th.number { "Version" } th.number.optional { "Id" } th.optional { "Topic" }
    };
    let rows = html! {
        @for name in shown {
            @let latest = latest.get(name);
            tr {
                td.name { (subject_link(name)) }
                td { (known(latest.map(|it| format_name(it.format).to_owned()))) }
                td.number { (known(latest.map(|it| it.version.to_string()))) }
                td.number.optional { (known(latest.map(|it| it.id.to_string()))) }
                td.name.optional {
                    @if let Some(topic) = topic_of(visit, name) { a href=(super::topics::topic_url(topic)) { (topic) } }
                }
            }
        }
    };
    let subtitle = html! {
        @if listing.is_filtered() { (number(matching.len())) " of " }
        (counted(all.len(), "subject")) " in the registry at " (registry.url())
    };
    Ok(html! {
        (widgets::heading("Schemas", subtitle, visit.button("primary", "Register a schema", "register-schema", &[])))
        section.card {
            form.filter action="/schemas" {
                input type="search" name="filter" value=(visit.given.text("filter")) placeholder="Filter subjects"
                    aria-label="Filter subjects" autocomplete="off";
                button type="submit" { "Filter" }
            }
            @if shown.is_empty() { (listing.empty("subject", true)) } @else { (table("Subjects", headings, rows)) }
            (pager)
            @if let Err(error) = &versions { p.note { "The latest versions are unknown: " (error) } }
        }
    })
}

pub(crate) async fn details(visit: Visit) -> Html {
    if visit.given.has("subject") {
        let title = visit.given.text("subject").to_owned();
        frame(visit, title, by_subject).await
    } else {
        let title = format!("Schema {}", visit.given.text("id"));
        frame(visit, title, by_id).await
    }
}

fn by_subject(visit: &Visit, registry: &RegistryClient) -> Result<Html, String> {
    let subject = visit.given.text("subject");
    let shown = registry.version(subject, visit.given.number("version")?)?;
    let versions = if_found(registry.versions(subject))?.unwrap_or_default();
    let comparison = compare(visit, registry, shown.version, &versions)?;
    let shown_number = shown.version.to_string();
    let this_version = [("subject", subject), ("version", shown_number.as_str())];

    let subtitle = html! {
        a href="/schemas" { "All subjects" }
        @match registry.compatibility(subject) {
            Ok(level) => { " · compatibility " (known(level)) }
            Err(error) => { " · the compatibility is unknown: " (error) }
        }
        @if !versions.contains(&shown.version) { " · version " (shown.version) " is deleted" }
    };
    let buttons = html! {
        @if let Some(topic) = topic_of(visit, subject) {
            a.button href=(url("/messages", &[("topic", topic)])) { "Messages" }
            (visit.button("primary", "Produce", "produce", &[("topic", topic)]))
        }
        (visit.button("", "New version", "register-schema", &this_version))
        (visit.button("danger", "Delete version", "delete-schema", &this_version))
        (visit.button("danger", "Delete subject", "delete-schema", &[("subject", subject)]))
    };
    Ok(html! {
        (widgets::heading(subject, subtitle, buttons))
        nav.tabs aria-label="Versions" {
            @for version in versions.iter().rev().take(LINKS_MAX) {
                a href=(version_url(subject, *version)) aria-current=[(*version == shown.version).then_some("page")] {
                    "Version " (version)
                }
            }
        }
        (widgets::omitted(versions.len(), LINKS_MAX, "version"))
        (comparison)
        (cards(registry, &shown))
    })
}

/// Links to a comparison with each other version, and shows the one that the user has chosen.
fn compare(visit: &Visit, registry: &RegistryClient, shown: i32, versions: &[i32]) -> Result<Html, String> {
    let from = visit.given.number::<i32>("from")?;
    let others: Vec<i32> = versions.iter().rev().take(LINKS_MAX).copied().filter(|other| *other != shown).collect();
    let links = html! {
        @if !others.is_empty() {
            p.note {
                "Compare with "
                @for (index, other) in others.iter().enumerate() {
                    @if index > 0 { " · " }
                    a href=(visit.given.url("/schema", &[("from", &other.to_string())])) { "version " (other) }
                }
            }
        }
    };
    let Some(from) = from else { return Ok(links) };

    let diff = VersionDiff::fetch(registry, visit.given.text("subject"), Some(from), Some(shown))?.diff;
    let title = format!("Changes from version {from} to version {shown}");
    let content = if diff.is_empty() { widgets::empty("These versions are equal.") } else { highlight::diff(&diff) };
    Ok(html! { (links) (widgets::card(&title, html! {}, content)) })
}

fn by_id(visit: &Visit, registry: &RegistryClient) -> Result<Html, String> {
    let id = match Uuid::parse_str(visit.given.text("id")) {
        Ok(guid) => registry.id_of(guid)?,
        Err(_) => visit.given.number("id")?.ok_or("name a subject or an id")?,
    };
    let shown = registry.by_id(id)?;
    let subtitle = html! {
        a href="/schemas" { "All subjects" }
        @match registry.subjects_of(shown.id) {
            Ok(subjects) => { @for subject in subjects.iter().take(LINKS_MAX) { " · in " (subject_link(subject)) } }
            Err(error) => { " · its subjects are unknown: " (error) }
        }
    };
    Ok(html! { (widgets::heading(&format!("Schema {}", shown.id), subtitle, html! {})) (cards(registry, &shown)) })
}

/// Shows a schema's text, its references, and a record that it accepts.
fn cards(registry: &RegistryClient, shown: &SubjectVersion) -> Html {
    let title = format!("{}, id {}", format_name(shown.format), shown.id);
    let text = shown.indented();
    let copy = |text: &str| html! { button.small type="button" data-copy=(text) { "Copy" } };
    let references = html! {
        @for reference in &shown.references {
            tr {
                td.name { code { (reference.name) } }
                td.name { a href=(version_url(&reference.subject, reference.version)) { (reference.subject) } }
                td.number { (reference.version) }
            }
        }
    };
    let headings = html! { th { "Name" } th { "Subject" } th.number { "Version" } };
    let example = registry.resolve(shown).and_then(|(schema, _)| {
        let title = format!("An example of {} in JSON", schema.name().unwrap_or("a record"));
        Ok((title, format!("{:#}", schema.example()?)))
    });
    html! {
        (widgets::card(&title, copy(&text), highlight::schema(&text)))
        @if !shown.references.is_empty() {
            (widgets::card("References", html! {}, table("References", headings, references)))
        }
        @match example {
            Ok((title, example)) => (widgets::card(&title, copy(&example), highlight::schema(&example))),
            Err(error) => { p.note { "There is no example: " (error) } }
        }
    }
}
