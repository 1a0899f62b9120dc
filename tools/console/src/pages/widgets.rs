//! The parts that several pages and dialogs have.

pub(crate) use protocol::wording::capitalized;

use super::format::counted;
use crate::{
    history::TimeSeries,
    snapshot::{NodeCondition, PartitionState},
};
use administration::health::NodeState;
use maud::{Html, html};
use serde_json::json;

/// The colour of a state. Its text always says the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Neutral,
    Good,
    Warning,
    Bad,
}

impl Tone {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Neutral => "neutral",
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }

    pub(crate) fn of_node(condition: NodeCondition) -> Self {
        match condition {
            NodeCondition::Running => Self::Good,
            NodeCondition::Faulty(NodeState::Down) | NodeCondition::Missing | NodeCondition::Unreachable => Self::Bad,
            NodeCondition::Faulty(_) | NodeCondition::Starting => Self::Warning,
        }
    }
}

pub(crate) fn badge(tone: Tone, text: &str) -> Html {
    html! { span class={ "badge " (tone.class()) } { (text) } }
}

pub(crate) fn partition_badge(state: PartitionState) -> Html {
    match state {
        PartitionState::InSync => badge(Tone::Good, "In sync"),
        PartitionState::UnderReplicated => badge(Tone::Warning, "Under-replicated"),
        PartitionState::BelowMinIsr => badge(Tone::Bad, "Below min ISR"),
        PartitionState::Offline => badge(Tone::Bad, "Offline"),
    }
}

/// Shows a message of the command line as a sentence, with code where it has backticks. A name keeps its case.
pub(crate) fn sentence(message: &str) -> Html {
    let starts_with_word = message.split(' ').next().is_some_and(|word| word.bytes().all(|it| it.is_ascii_lowercase()));
    let message = if starts_with_word { capitalized(message) } else { message.to_owned() };
    html! {
        @for (index, part) in message.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } }
        @if !message.ends_with(['.', '?']) { "." }
    }
}

/// Shows what is wrong, in the place of what it keeps from being shown.
pub(crate) fn error(message: &str) -> Html {
    html! { div.notice.bad { (sentence(message)) } }
}

pub(crate) fn empty(text: &str) -> Html {
    html! { p.empty { (text) } }
}

/// Says how many items a list leaves out, if any.
pub(crate) fn omitted(total: usize, shown: usize, noun: &str) -> Html {
    html! { @if total > shown { p.omitted { "And " (counted(total - shown, &format!("more {noun}"))) "." } } }
}

/// Shows the command that does the same as the page.
pub(crate) fn command(text: &str) -> Html {
    html! {
        div.command {
            code { (text) } button.small type="button" data-copy=(text) aria-label="Copy the command" { "Copy" }
        }
    }
}

pub(crate) fn heading(title: &str, subtitle: Html, buttons: Html) -> Html {
    html! { div.page-heading { div { h1 { (title) } p.subtitle { (subtitle) } } div.buttons { (buttons) } } }
}

pub(crate) fn dialog_heading(title: &str) -> Html {
    html! { h2 #dialog-title { (title) } }
}

pub(crate) fn card(title: &str, aside: Html, content: Html) -> Html {
    html! { section.card { div.card-heading { h2 { (title) } div.aside { (aside) } } (content) } }
}

/// Shows one figure.
pub(crate) fn tile(label: &str, value: &str, tone: Tone, detail: Html) -> Html {
    html! { div class={ "tile " (tone.class()) } { span { (label) } b { (value) } small { (detail) } } }
}

pub(crate) fn field(label: &str, control: Html) -> Html {
    html! { label.field { span { (label) } (control) } }
}

/// A table scrolls sideways where it does not fit, also with the keyboard.
pub(crate) fn table(label: &str, headings: Html, rows: Html) -> Html {
    html! {
        div.table role="group" aria-label=(label) tabindex="0" {
            table { thead { tr { (headings) } } tbody { (rows) } }
        }
    }
}

/// Shows values over time, with the periods of faults as shaded bands.
pub(crate) fn chart(label: &str, series: impl Iterator<Item = (i64, f64)>, bands: &[(i64, Option<i64>)]) -> Html {
    let (times, values): (Vec<i64>, Vec<f64>) = series.map(|(at, value)| (at, (value * 10.0).round() / 10.0)).unzip();
    let data = json!({"label": label, "times": times, "values": values, "bands": bands});
    html! { div.chart role="img" aria-label={ (label) " over time" } data-keep data-chart=(data) {} }
}

/// Shows the shape of the last values.
pub(crate) fn sparkline(series: &TimeSeries<i64>) -> Html {
    const POINTS: usize = 30;
    let values: Vec<i64> = series.iter().rev().take(POINTS).map(|(_, value)| *value).collect();
    let highest = values.iter().copied().max().unwrap_or(0).max(1) as f64;
    let step = 80.0 / values.len().saturating_sub(1).max(1) as f64;
    let point = |(age, value): (usize, &i64)| {
        format!("{:.0},{:.0} ", 80.0 - age as f64 * step, 19.0 - 17.0 * *value as f64 / highest)
    };
    let points: String = values.iter().enumerate().map(point).collect();
    html! {
        svg.sparkline viewBox="0 0 80 20" aria-hidden="true" {
            polygon points={ (points) "0,19 80,19" } {}
            polyline points=(points) {}
        }
    }
}
