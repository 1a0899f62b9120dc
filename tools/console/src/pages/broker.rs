//! The configuration of a broker. The broker withholds the values of secrets.

use super::{
    Visit,
    config_value::config_value,
    listing::Listing,
    widgets::{self, table},
};
use crate::{
    configs::{self, BROKER_SOURCES, DYNAMIC_BROKER_SOURCE, DYNAMIC_DEFAULT_SOURCE, STATIC_BROKER_SOURCE},
    parameters::url,
    shell,
};
use client::BrokerId;
use maud::{Html, html};
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

pub(super) fn broker_url(id: i32) -> String {
    url("/broker", &[("id", &id.to_string())])
}

pub(crate) async fn configuration(visit: Visit) -> Html {
    let id = visit.given.number::<i32>("id").ok().flatten();
    let entries = match id {
        Some(id) => Box::pin(configs::describe_broker(&visit.console.brokers, &visit.cluster, BrokerId(id))).await,
        None => Err("choose a broker".to_owned()),
    };
    let content = html! {
        (widgets::heading("Broker configuration", html! { a href="/" { "Overview" } }, html! {}))
        nav.tabs aria-label="Brokers" {
            @for node in visit.cluster.nodes.values().filter(|node| node.is_broker) {
                @let address = visit.given.url("/broker", &[("id", &node.id.to_string())]);
                a href=(address) aria-current=[(id == Some(node.id)).then_some("page")] { "Broker " (node.id) }
            }
        }
        @match entries {
            Ok(entries) => (keys(&visit, entries)),
            Err(reason) => (widgets::error(&format!("cannot read the configuration: {reason}"))),
        }
    };
    visit.page("Overview", "Broker configuration", content)
}

fn keys(visit: &Visit, mut entries: Vec<DescribeConfigsResourceResult>) -> Html {
    let listing = Listing::new("/broker", &visit.given, "");
    let id = visit.given.text("id").trim();
    entries.retain(|entry| listing.matches(&entry.name));
    let (rows, pager) = listing.page(&entries);
    let headings = html! { th { "Key" } th { "Value" } th.optional { "Source" } th.optional { "A change needs" } };
    let command =
        shell::command("config", "describe", &["--broker", id, "--all"], &visit.console.options.command_arguments);
    html! {
        section.card {
            (listing.filter_form("Filter keys", html! { input type="hidden" name="id" value=(id); }))
            @if rows.is_empty() {
                (listing.empty("key", true))
            } @else {
                (table("Configuration", headings, html! { @for entry in rows { (row(entry)) } }))
            }
            (pager)
            (widgets::command(&command))
        }
    }
}

fn row(entry: &DescribeConfigsResourceResult) -> Html {
    html! {
        tr.overridden[BROKER_SOURCES.contains(&entry.config_source)] {
            td.name { code { (entry.name.as_str()) } }
            td.name {
                @match entry.value.as_deref() {
                    _ if entry.is_sensitive => span.muted { "hidden" },
                    Some(value) => (config_value(entry.name.as_str(), value)),
                    None => span.muted { "not set" },
                }
            }
            td.optional {
                @match entry.config_source {
                    DYNAMIC_BROKER_SOURCE => "dynamic, this broker",
                    DYNAMIC_DEFAULT_SOURCE => "dynamic, all brokers",
                    STATIC_BROKER_SOURCE => "properties",
                    _ => span.muted { "default" },
                }
            }
            td.optional.muted { @if entry.read_only { "a restart" } @else { "no restart" } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_hides_secret_even_if_broker_sends_it() {
        let entry = DescribeConfigsResourceResult::default().with_value(Some("hunter2".into()));
        assert!(
            row(&entry).into_string().contains("hunter2")
                && !row(&entry.with_is_sensitive(true)).into_string().contains("hunter2")
        );
    }
}
