//! The list of topics, and the partitions and the configuration of one.

use super::{
    Visit,
    config_value::config_value,
    format::{self, counted, known, number},
    groups::group_url,
    listing::Listing,
    widgets::{self, Tone, card, partition_badge, sentence, table, tile},
};
use crate::{
    configs::{self, BROKER_SOURCES, TOPIC_SOURCE},
    parameters::url,
    snapshot::{PartitionState, PartitionStatus, TopicStatus},
};
use maud::{Html, html};
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use std::cmp::Reverse;

/// The most groups that the page of a topic links to.
const GROUPS_MAX: usize = 20;

pub(crate) fn topic_url(name: &str) -> String {
    url("/topic", &[("name", name)])
}

pub(crate) async fn list(visit: Visit) -> Html {
    let listing = Listing::new("/topics", &visit.given, "name");
    let shows_internal = visit.given.has("internal");
    let visible = visit.cluster.topics.iter().filter(|(_, topic)| shows_internal || !topic.is_internal);
    let mut topics: Vec<_> = visible.clone().filter(|(name, _)| listing.matches(name)).collect();
    let key: Option<fn(&TopicStatus) -> i64> = match listing.sort {
        "partitions" => Some(|topic| topic.partitions.len() as i64),
        "records" => Some(|topic| topic.records.unwrap_or(-1)),
        "size" => Some(|topic| topic.bytes.map_or(-1, |bytes| bytes as i64)),
        "rate" => Some(|topic| (topic.rate * 10.0) as i64),
        "state" => Some(|topic| topic.state as i64),
        _ => None,
    };
    if let Some(key) = key {
        topics.sort_by_cached_key(|(_, topic)| Reverse(key(topic)));
    }
    let (rows, pager) = listing.page(&topics);
    let headings = html! {
        (listing.heading("", "name", "Topic"))
        (listing.heading("number optional", "partitions", "Partitions"))
        th.number.optional { "Replicas" }
        (listing.heading("number", "records", "Records"))
        (listing.heading("number optional", "size", "Size"))
        (listing.heading("number optional", "rate", "Records/s"))
        (listing.heading("", "state", "State"))
    };
    let internal =
        html! { label.check { input type="checkbox" name="internal" checked[shows_internal]; "Internal topics" } };
    let subtitle =
        html! { @if listing.is_filtered() { (number(topics.len())) " of " } (counted(visible.count(), "topic")) };
    let content = html! {
        (widgets::heading("Topics", subtitle, visit.button("primary", "Create topic", "create-topic", &[])))
        section.card {
            (listing.filter_form("Filter topics", internal))
            @if rows.is_empty() {
                (listing.empty("topic", visit.cluster.described_at > 0))
            } @else {
                (table("Topics", headings, html! { @for (name, topic) in rows { (topic_row(name, topic)) } }))
            }
            (pager)
            (size_note(&visit))
        }
    };
    visit.page("Topics", "Topics", content)
}

fn size_note(visit: &Visit) -> Html {
    html! { @if let Some(error) = &visit.cluster.size_error { p.note { "The sizes are unknown: " (error) } } }
}

fn topic_row(name: &str, topic: &TopicStatus) -> Html {
    html! {
        tr {
            td.name { a href=(topic_url(name)) { (name) } }
            td.number.optional { (number(topic.partitions.len())) }
            td.number.optional { (topic.replication_factor()) }
            td.number { (known(topic.records.map(number))) }
            td.number.optional { (known(topic.bytes.map(format::bytes))) }
            td.number.optional { (format::rate(topic.rate)) }
            td { (partition_badge(topic.state)) }
        }
    }
}

/// A tab that has the frame of its topic around it. The other tabs lead to pages of their own.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TopicTab {
    Partitions,
    Configuration,
}

/// Returns the page of a topic around the content of one of its tabs.
fn frame(visit: &Visit, tab: TopicTab, content: impl FnOnce(&str, &TopicStatus) -> Html) -> Html {
    let name = visit.given.text("name");
    let back = html! { a href="/topics" { "All topics" } };
    let topic = match visit.cluster.topic(name) {
        Ok(topic) => topic,
        Err(reason) => {
            return visit.page(
                "Topics",
                name,
                html! { (widgets::heading(name, back, html! {})) (widgets::error(&reason)) },
            );
        }
    };
    let id = topic.topic_id.to_string();
    let subject = [("topic", name), ("id", &id)];
    let buttons = html! {
        @if !topic.is_internal {
            (visit.button("primary", "Produce", "produce", &subject))
            (visit.button("", "Add partitions", "grow-topic", &subject))
            (visit.button("danger", "Empty", "empty-topic", &subject))
            (visit.button("danger", "Delete", "delete-topic", &subject))
        }
    };
    let tabs = [
        ("Partitions", topic_url(name), tab == TopicTab::Partitions),
        ("Configuration", url("/topic/configuration", &[("name", name)]), tab == TopicTab::Configuration),
        ("Messages", url("/messages", &[("topic", name)]), false),
        ("Timeline", url("/timeline", &[("partition", &format!("{name}-0"))]), false),
    ];
    let remote_bytes =
        topic.partitions.iter().filter_map(|partition| partition.remote_bytes).reduce(u64::saturating_add);
    let min_isr = html! { "min.insync.replicas " (known(topic.min_isr.map(number))) };
    let page = html! {
        (widgets::heading(name, back, buttons))
        div.tiles {
            (tile("Partitions", &number(topic.partitions.len()), Tone::Neutral, partition_badge(topic.state)))
            (tile("Replicas", &number(topic.replication_factor()), Tone::Neutral, min_isr))
            (tile("Records", &known(topic.records.map(number)), Tone::Neutral, html! { "by their offsets" }))
            (tile("Size", &known(topic.bytes.map(format::bytes)), Tone::Neutral, html! { "of one replica" }))
            @if let Some(bytes) = remote_bytes {
                (tile("Remote size", &format::bytes(bytes), Tone::Neutral, html! { "in tiered storage" }))
            }
            (tile("Records per second", &format::rate(topic.rate), Tone::Neutral, html! { "produced" }))
        }
        nav.tabs aria-label="This topic" {
            @for (label, target, is_current) in tabs {
                a href=(target) aria-current=[is_current.then_some("page")] { (label) }
            }
        }
        (content(name, topic))
    };
    visit.page("Topics", name, page)
}

pub(crate) async fn partitions(visit: Visit) -> Html {
    frame(&visit, TopicTab::Partitions, |name, topic| {
        let (rows, pager) = Listing::new("/topic", &visit.given, "").page(&topic.partitions);
        let headings = html! {
            th { "Partition" }
            th { "Replicas" }
            th.number.optional { "Leader epoch" }
            th.number.optional { "Start offset" }
            th.number.optional { "High watermark" }
            th.number.optional { "Size" }
            th.number.optional { "Records/s" }
            th { "State" }
        };
        html! {
            (super::reassignments::card(&visit, Some(name)))
            section.card {
                (table("Partitions", headings, html! {
                    @for partition in rows { (partition_row(&visit, name, topic, partition)) }
                }))
                (pager)
                p.note.key {
                    span.replica.leader { "n" }
                    "broker n leads" span.replica { "n" }
                    "is in sync" span.replica.out { "n" }
                    "is not"
                }
                (size_note(&visit))
            }
            (consumers(&visit, name))
        }
    })
}

fn partition_row(visit: &Visit, name: &str, topic: &TopicStatus, partition: &PartitionStatus) -> Html {
    let described = &partition.description;
    let state = partition.state(topic.min_isr);
    let index = described.partition.to_string();
    html! {
        tr {
            td {
                a.index href=(url("/messages", &[("topic", name), ("partition", &index)])) title="Show its records" {
                    (index)
                }
            }
            td.replicas {
                @for id in &described.replicas {
                    @let is_leader = partition.leader() == Some(*id);
                    @let is_out = !partition.is_in_sync(*id);
                    span.replica.leader[is_leader].out[is_out] {
                        (id) span.spoken {
                            @if is_leader { " leads " } @else if is_out { " is not in sync " } @else { " is in sync " }
                        }
                    }
                }
            }
            td.number.optional { (described.leader_epoch) }
            td.number.optional { (known(partition.start.map(number))) }
            td.number.optional { (known(partition.end.map(number))) }
            td.number.optional {
                (known(partition.bytes().map(format::bytes)))
                @if let Some(bytes) = partition.remote_bytes { " local, " (format::bytes(bytes)) " remote" }
            }
            td.number.optional { (format::rate(partition.rate)) }
            td.state {
                (partition_badge(state))
                @if state != PartitionState::InSync { small { (sentence(&visit.cluster.reason(name, partition))) } }
            }
        }
    }
}

fn consumers(visit: &Visit, topic: &str) -> Html {
    let snapshot = visit.console.monitor.groups();
    let mut groups = Vec::new();
    for (name, group) in snapshot.groups.iter() {
        let mut rows = group.partitions.iter().filter(|row| *row.partition.topic == *topic).peekable();
        if rows.peek().is_some() {
            groups.push((name, rows.filter_map(|row| Some(row.lag()?.max(0))).reduce(i64::saturating_add)));
        }
    }
    groups.sort_by_key(|(_, lag)| Reverse(*lag));
    let rows = html! {
        @for (name, lag) in groups.iter().take(GROUPS_MAX) {
            tr { td.name { a href=(group_url(name)) { (name) } } td.number { (known(lag.map(number))) } }
        }
    };
    html! {
        @if !groups.is_empty() {
            (card("Groups", html! {}, html! {
                (table("Groups", html! { th { "Group" } th.number { "Lag in this topic" } }, rows))
                (widgets::omitted(groups.len(), GROUPS_MAX, "group"))
            }))
        }
    }
}

pub(crate) async fn configuration(visit: Visit) -> Html {
    let entries = Box::pin(configs::describe(&visit.console.brokers, &visit.cluster, visit.given.text("name"))).await;
    frame(&visit, TopicTab::Configuration, |name, _| match &entries {
        Ok(entries) => {
            let headings = html! {
                th { "Key" } th { "Value" } th.optional { "Set on" } th { span.spoken { "Action" } }
            };
            let rows = html! { @for entry in entries { (config_row(&visit, name, entry)) } };
            html! { section.card { (table("Configuration", headings, rows)) } }
        }
        Err(reason) => widgets::error(&format!("cannot read the configuration: {reason}")),
    })
}

fn config_row(visit: &Visit, topic: &str, entry: &DescribeConfigsResourceResult) -> Html {
    let key = entry.name.as_str();
    let value = entry.value.as_deref().unwrap_or_default();
    let subject = [("topic", topic), ("key", key), ("current", value)];
    html! {
        tr.overridden[entry.config_source == TOPIC_SOURCE] {
            td.name { code { (key) } }
            td.name { @if entry.is_sensitive { "hidden" } @else { (config_value(key, value)) } }
            td.optional {
                @match entry.config_source {
                    TOPIC_SOURCE => "this topic",
                    source if BROKER_SOURCES.contains(&source) => "the brokers",
                    _ => span.muted { "default" },
                }
            }
            td.number {
                @if !entry.read_only {
                    (visit.button("small", "Edit", "configure-topic", &subject))
                }
            }
        }
    }
}
