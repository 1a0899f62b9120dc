//! Everything that changes a cluster. Each action has a dialog, a preview with the command that does the same, and a
//! result. The URL names the action and its subject, and the form has the rest. A result that is no success says whether
//! the action is not done, is partly done, or has an unknown outcome.

mod groups;
mod nodes;
mod produce;
mod schemas;
mod topics;

pub(crate) use nodes::faults_of_one_node;

use crate::{
    Console,
    pages::widgets::{command, dialog_heading, error, sentence},
    parameters::{Parameters, url},
    snapshot::ClusterSnapshot,
};
use administration::changes::{ChangeEffect, ChangeFailure};
use axum::{
    extract::{Path, RawQuery, State},
    http::StatusCode,
};
use client::{Admin, Cluster};
use futures_util::future::BoxFuture;
use maud::{Html, html};
use protocol::wording::capitalized;
use runtime::task;
use std::{sync::Arc, time::Duration};

/// The time that a request of an action may take, with its retries.
const TIMEOUT: Duration = Duration::from_secs(15);

/// One kind of action. An error is one line for the user.
struct ActionKind {
    /// The last part of the URL.
    name: &'static str,
    /// May block while it asks the schema registry.
    form: fn(&Console, &ClusterSnapshot, &Parameters) -> Result<ActionForm, String>,
    parse: ParseAction,
}

type ParseAction = fn(&ClusterSnapshot, &Parameters) -> Result<Box<dyn Action>, String>;

/// The contents of a dialog.
struct ActionForm {
    title: String,
    /// The explanation and the fields.
    body: Html,
    button: String,
    is_destructive: bool,
    /// Whether the dialog closes at once, so that the user can watch the effect.
    is_watched: bool,
}

impl ActionForm {
    fn new(title: impl Into<String>, button: &str, body: Html) -> Self {
        Self { title: title.into(), body, button: button.to_owned(), is_destructive: false, is_watched: false }
    }

    fn destructive(self) -> Self {
        Self { is_destructive: true, ..self }
    }
}

/// An action with all its arguments.
trait Action: Send + Sync {
    /// Returns the command that does the same.
    fn command(&self, console: &Console) -> String;

    /// Shows what the action would change, if the dialog cannot know.
    fn preview<'a>(&'a self, _console: &'a Console) -> BoxFuture<'a, Result<Html, String>> {
        Box::pin(async { Ok(html! {}) })
    }

    /// Carries the action out.
    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>>;

    /// Returns whether a snapshot has the result, which the user expects on the next page.
    fn shows_in(&self, _cluster: &ClusterSnapshot) -> bool {
        true
    }
}

/// What an action has done, and the page to go to, unless it is the same.
struct ActionOutcome {
    message: String,
    location: Option<String>,
}

impl From<String> for ActionOutcome {
    fn from(message: String) -> Self {
        Self { message, location: None }
    }
}

fn find(name: &str) -> Result<&'static ActionKind, String> {
    let mut all =
        topics::KINDS.iter().chain([&produce::KIND]).chain(&groups::KINDS).chain(&nodes::KINDS).chain(&schemas::KINDS);
    all.find(|kind| kind.name == name).ok_or_else(|| format!("there is no action '{name}'"))
}

/// Returns the URL of an action on a subject.
pub(crate) fn address(name: &str, subject: &[(&str, &str)]) -> String {
    url(&format!("/actions/{name}"), subject)
}

/// Returns an admin client with connections of its own, which have not been to a node that has failed since.
fn admin(console: &Console) -> Admin {
    Admin::new(Cluster::new(console.monitor.client_options()), TIMEOUT)
}

/// Refuses a change that a local cluster would apply only once it is healed, when the user no longer expects it.
async fn require_quorum(console: &Console) -> Result<(), ChangeFailure> {
    let Some(control) = console.options.local.as_ref().filter(|_| console.monitor.cluster().local.is_some()) else {
        return Ok(());
    };
    let lost = control.observe().await.and_then(|local| local.nodes.lost_quorum());
    lost.map_or(Ok(()), |cause| Err(ChangeFailure::not_done(cause)))
}

fn failure_notice(failure: &ChangeFailure) -> Html {
    let tone = if failure.effect == ChangeEffect::NotDone { "bad" } else { "warning" };
    html! {
        div class={ "notice " (tone) } role="alert" {
            b { (capitalized(&failure.effect.to_string())) "." } " " (sentence(&failure.reason))
        }
    }
}

fn respond(result: Result<Html, String>) -> (StatusCode, Html) {
    match result {
        Ok(markup) => (StatusCode::OK, markup),
        Err(reason) => (StatusCode::UNPROCESSABLE_ENTITY, error(&reason)),
    }
}

pub(crate) async fn dialog(
    State(console): State<Arc<Console>>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    given: Parameters,
) -> (StatusCode, Html) {
    let cluster = console.monitor.visit().await;
    let target = format!("/actions/{name}?{}", query.unwrap_or_default());
    let build = move || find(&name).and_then(|kind| (kind.form)(&console, &cluster, &given));
    let form = task::blocking(build).await.unwrap_or_else(|error| Err(error.to_string()));
    respond(form.map(|form| {
        html! {
            form method="post" action=(target) data-watched[form.is_watched] {
                (dialog_heading(&form.title))
                div.fields { (form.body) }
                div.preview aria-live="polite" {}
                footer {
                    button type="button" data-close autofocus[form.is_destructive] { "Cancel" }
                    button.primary.danger[form.is_destructive] type="submit" { (form.button) }
                }
            }
        }
    }))
}

pub(crate) async fn preview(
    State(console): State<Arc<Console>>,
    Path(name): Path<String>,
    given: Parameters,
) -> (StatusCode, Html) {
    let cluster = console.monitor.visit().await;
    let preview = async {
        let action = (find(&name)?.parse)(&cluster, &given)?;
        let changes = action.preview(&console).await?;
        Ok(html! { (changes) (command(&action.command(&console))) })
    };
    respond(preview.await)
}

pub(crate) async fn run(
    State(console): State<Arc<Console>>,
    Path(name): Path<String>,
    given: Parameters,
) -> (StatusCode, Html) {
    let run = async move {
        let cluster = console.monitor.visit().await;
        let action = (find(&name)?.parse)(&cluster, &given)?;
        let result = action.run(&console).await;
        if !result.as_ref().is_err_and(|failure| failure.effect == ChangeEffect::NotDone) {
            console.monitor.refresh(|cluster| result.is_err() || action.shows_in(cluster)).await;
        }
        let outcome = result?;
        Ok(html! {
            div data-location=[outcome.location] { p { (outcome.message) } (command(&action.command(&console))) }
        })
    };
    // A change goes to its end even if the connection closes.
    match task::spawn("console-action", run).await.unwrap_or_else(|error| Err(ChangeFailure::unknown(error))) {
        Ok(markup) => respond(Ok(markup)),
        Err(failure) => (StatusCode::UNPROCESSABLE_ENTITY, failure_notice(&failure)),
    }
}
