//! The list of groups, and the lag, the members and the rebalances of one.

use super::{
    Visit,
    format::{self, counted, known, number},
    listing::Listing,
    topics::topic_url,
    widgets::{self, Tone, badge, card, table, tile},
};
use crate::{configs, history::LagTrend, parameters::url, rebalances, shell, snapshot::GroupStatus};
use administration::consumer_groups::{PartitionLag, by_topic};
use client::{
    PartitionName,
    admin::{GroupDescription, GroupState, GroupType, RebalanceHistory, RebalanceSummary},
};
use collections::SortedSet;
use maud::{Html, html};
use protocol::wording::{capitalized, comma_list, seconds};
use std::{cmp::Reverse, time::Duration};

/// The most members and transactions that a page lists.
const ROWS_MAX: usize = 100;
/// The most rebalances that a page lists, unless it is asked for all.
const LATEST_REBALANCES_MAX: usize = 5;

pub(crate) fn group_url(name: &str) -> String {
    url("/group", &[("name", name)])
}

pub(crate) async fn list(visit: Visit) -> Html {
    let listing = Listing::new("/groups", &visit.given, "lag");
    let snapshot = visit.console.monitor.groups();
    let mut groups: Vec<_> = snapshot.groups.iter().filter(|(name, _)| listing.matches(name)).collect();
    match listing.sort {
        "name" => {}
        "members" => groups.sort_by_cached_key(|(_, group)| Reverse(members(group))),
        _ => groups.sort_by_cached_key(|(_, group)| Reverse(group.lag)),
    }
    let (rows, pager) = listing.page(&groups);
    let headings = html! {
        (listing.heading("", "name", "Group"))
        th { "State" }
        (listing.heading("number optional", "members", "Members"))
        th.optional { "Topics" }
        (listing.heading("number", "lag", "Lag"))
        th.number.optional { "Behind by" }
        th.optional { "Trend" }
    };
    let subtitle = html! {
        @if listing.is_filtered() { (number(groups.len())) " of " } (counted(snapshot.groups.len(), "group"))
    };
    let content = html! {
        (widgets::heading("Groups", subtitle, html! {}))
        div.banner {
            @if let Some(error) = &snapshot.error { (widgets::error(&format!("cannot list the groups: {error}"))) }
            (open_transactions(&visit, |_| true))
        }
        section.card {
            (listing.filter_form("Filter groups", html! {}))
            @if rows.is_empty() {
                (listing.empty("group", snapshot.at > 0 && snapshot.error.is_none()))
            } @else {
                (table("Groups", headings, html! { @for (name, group) in rows { (group_row(&visit, name, group)) } }))
            }
            (pager)
        }
    };
    visit.page("Groups", "Groups", content)
}

/// Explains what it means that a group is ahead of the log.
pub(super) fn ahead_of_log(name: &str, group: &GroupStatus) -> Html {
    html! {
        "The group " a href=(group_url(name)) { (name) }
        @if group.is_share_group() { " starts" } @else { " has committed" } " beyond the end of the log in "
        (counted(group.ahead, "partition")) ", as after a loss of records. Its members will skip records, or reset."
    }
}

fn members(group: &GroupStatus) -> Option<usize> {
    group.description.as_ref().map(|described| described.members.len())
}

fn state_badge(group: &GroupStatus) -> Html {
    match group.description.as_ref().filter(|_| group.error.is_none()).map(|described| &described.state) {
        None => badge(Tone::Bad, "Unknown"),
        Some(_) if group.ahead > 0 => badge(Tone::Warning, "Ahead of the log"),
        Some(GroupState::Stable) => badge(Tone::Good, "Stable"),
        Some(state) => badge(if state.has_no_members() { Tone::Neutral } else { Tone::Warning }, &state.to_string()),
    }
}

/// Returns the age of the oldest unread record, if it has been looked up.
fn behind_by(visit: &Visit, name: &str, group: &GroupStatus) -> String {
    let oldest = || visit.console.monitor.backlog().ages.get(name)?.values().copied().max();
    known(if group.lag == Some(0) && group.ahead == 0 { Some(Duration::ZERO) } else { oldest() }.map(format::duration))
}

pub(super) fn trend(visit: &Visit, group: &str) -> Html {
    let history = visit.console.monitor.history.lock();
    html! {
        span.trend {
            @if let Some(series) = history.lags.get(group) { (widgets::sparkline(series)) }
            @match history.trend(group) {
                Some(LagTrend::Growing) => span.growing { "growing" },
                Some(LagTrend::Steady) => span.muted { "steady" },
                Some(LagTrend::Falling) => span.falling { "falling" },
                None => {},
            }
        }
    }
}

fn group_row(visit: &Visit, name: &str, group: &GroupStatus) -> Html {
    let topics: SortedSet<&str> = group.partitions.iter().map(|row| &*row.partition.topic).collect();
    let is_streams_group =
        group.description.as_ref().is_some_and(|described| described.group_type == GroupType::Streams);
    html! {
        tr {
            td.name {
                a href=(group_url(name)) { @if name.trim().is_empty() { "(blank)" } @else { (name) } }
                @if group.is_share_group() { small { "share group" } }
                @if is_streams_group { small { "streams group" } }
            }
            td { (state_badge(group)) }
            td.number.optional { (known(members(group).map(number))) }
            td.name.optional {
                @if let Some(first) = topics.first() { (first) }
                @if topics.len() > 1 { span.muted { " and " (topics.len() - 1) " more" } }
            }
            td.number { (known(group.lag.map(number))) }
            td.number.optional { (behind_by(visit, name, group)) }
            td.optional { (trend(visit, name)) }
        }
    }
}

fn open_transactions(visit: &Visit, is_relevant: impl Fn(&PartitionName) -> bool) -> Html {
    let backlog = visit.console.monitor.backlog();
    let lines: Vec<&String> =
        backlog.transactions.iter().filter(|(tp, _)| is_relevant(tp)).map(|(_, line)| line).collect();
    html! {
        @if !lines.is_empty() {
            (card("Open transactions", html! {}, html! {
                ul.findings { @for line in lines.iter().take(ROWS_MAX) { li.warning { (line) } } }
            }))
        }
    }
}

pub(crate) async fn details(visit: Visit) -> Html {
    let name = visit.given.text("name");
    let snapshot = visit.console.monitor.groups();
    let back = html! { a href="/groups" { "All groups" } };
    let Some(group) = snapshot.groups.get(name) else {
        let reason = match &snapshot.error {
            Some(error) => error.as_str(),
            None if snapshot.at == 0 => "the console has not listed the groups yet",
            None => "the group does not exist, or this user may not describe it",
        };
        return visit.page("Groups", name, html! { (widgets::heading(name, back, html! {})) (widgets::error(reason)) });
    };
    visit.console.monitor.view_group(name);
    let is_share_group = group.is_share_group();
    let delivery = if is_share_group {
        Box::pin(delivery_card(&visit, name)).await
    } else {
        html! {}
    };
    let rebalances = match &group.description {
        Some(described) => Box::pin(rebalance_card(&visit, name, described)).await,
        None => html! {},
    };
    let buttons = html! {
        (visit.button("", "Reset offsets", "reset-offsets", &[("group", name)]))
        (visit.button("danger", "Delete", "delete-group", &[("group", name)]))
    };
    let series = visit.console.monitor.history.lock().lags.get(name).cloned().unwrap_or_default();
    let chart = widgets::chart("Lag", series.into_iter().map(|(at, lag)| (at, lag as f64)), &[]);
    let (rows, pager) = Listing::new("/group", &visit.given, "").page(&group.partitions);
    let headings = html! {
        th { "Partition" }
        th.optional { @if is_share_group { "Members" } @else { "Member" } }
        th.number.optional { @if is_share_group { "Start offset" } @else { "Committed" } }
        th.number.optional { "High watermark" }
        th.number { "Lag" } th.number { "Behind by" }
    };
    let statuses = group.description.as_ref().map(|described| &described.statuses[..]).unwrap_or_default();
    let content = html! {
        (widgets::heading(name, back, buttons))
        div.banner {
            @if let Some(error) = group.error.as_ref().or(snapshot.error.as_ref()) {
                (widgets::error(&format!("this is the last known state of the group: {error}")))
            }
            @if let Some(failure) = group.partitions.iter().find_map(PartitionLag::failure) {
                (widgets::error(&failure))
            }
            @for status in statuses { div.notice.warning { (status) } }
            @if group.ahead > 0 { div.notice.warning { (ahead_of_log(name, group)) } }
            (open_transactions(&visit, |tp| group.partitions.iter().any(|row| row.partition == *tp)))
        }
        (tiles(&visit, name, group))
        (card("Lag", html! { "Records" }, chart))
        (rebalances)
        (card("Partitions", html! {}, html! {
            @if rows.is_empty() {
                (widgets::empty("The group has no assignment and no committed offsets."))
            } @else {
                (table("Partitions", headings, html! {
                    @for row in rows { (partition_row(&visit, name, group, row)) }
                }))
            }
            (pager)
            @if is_share_group {
                p.note { "Every record below the start offset is finished. The lag counts the unfinished ones." }
            } @else if rows.iter().any(|row| row.committed.is_none()) {
                p.note { "Without a commit the whole log counts, though auto.offset.reset=latest would skip it." }
            }
        }))
        @if let Some(described) = &group.description { (card("Members", html! {}, member_table(described))) }
        (delivery)
    };
    visit.page("Groups", name, content)
}

/// Shows when and why the group has rebalanced, and whom it waited for.
async fn rebalance_card(visit: &Visit, name: &str, group: &GroupDescription) -> Html {
    let failure = |message: Html| card("Rebalances", html! {}, message);
    let history = match rebalances::describe(&visit.console.brokers, &visit.cluster, name, group).await {
        Ok(Some(history)) => history,
        Ok(None) => return failure(html! { p.empty { (widgets::sentence(RebalanceHistory::UNAVAILABLE)) } }),
        Err(reason) => return failure(widgets::error(&format!("cannot read the rebalances: {reason}"))),
    };
    let count = history.rebalances.len();
    let shown = if visit.given.has("rebalances") { count } else { count.min(LATEST_REBALANCES_MAX) };
    let headings = html! { th { "Started" } th.number { "Took" } th.number.optional { "Moved" } th { "Reason" } };
    let content = html! {
        @if count == 0 {
            (widgets::empty("The group has not rebalanced since its history started."))
        } @else {
            (table("Rebalances", headings, html! { @for row in &history.rebalances[..shown] { (rebalance_row(row)) } }))
            p.note {
                "Moved counts the partitions that members received. "
                @if shown < count {
                    a href=(url("/group", &[("name", name), ("rebalances", "all")])) { "Show all " (count) }
                }
            }
        }
    };
    card("Rebalances", html! { "Since " (date(history.since.0)) " " (format::clock(history.since.0)) }, content)
}

fn rebalance_row(rebalance: &RebalanceSummary) -> Html {
    let clauses = rebalance.clauses();
    html! {
        tr {
            td.time { (format::clock(rebalance.started.0)) small { (date(rebalance.started.0)) } }
            td.number {
                (seconds(Duration::from_millis(rebalance.took_ms)))
                @if rebalance.is_in_progress { div { (badge(Tone::Warning, "In progress")) } }
            }
            td.number.optional { (known(rebalance.moved.map(number))) }
            td.name {
                (capitalized(&clauses[0])) "."
                @for clause in &clauses[1..] { div.muted { (capitalized(clause)) "." } }
            }
        }
    }
}

/// Shows the configuration that decides what becomes of a share group's records.
async fn delivery_card(visit: &Visit, name: &str) -> Html {
    const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
    const KEYS: [(&str, &str); 5] = [
        ("Lock duration in ms", "share.record.lock.duration.ms"),
        ("Delivery limit", "share.delivery.count.limit"),
        ("Dead-letter topic", DEAD_LETTER_TOPIC),
        ("Start in a new topic", "share.auto.offset.reset"),
        ("Isolation level", "share.isolation.level"),
    ];
    let entries = match configs::describe_group(&visit.console.brokers, &visit.cluster, name).await {
        Ok(entries) => entries,
        Err(reason) => return widgets::error(&format!("cannot read the configuration: {reason}")),
    };
    let rows = html! {
        @for (label, key) in KEYS {
            @if let Some(entry) = entries.iter().find(|entry| entry.name.as_str() == key) {
                tr {
                    td { (label) }
                    td.name {
                        @match entry.value.as_deref().unwrap_or_default() {
                            "" => span.muted { "none" },
                            topic if key == DEAD_LETTER_TOPIC => a href=(topic_url(topic)) { (topic) },
                            value => (value),
                        }
                    }
                    td.name.optional { code { (key) } }
                }
            }
        }
    };
    let group = format!("--group={name}");
    let command = shell::command("config set", "KEY=VALUE", &[&*group], &visit.console.options.command_arguments);
    let content = html! {
        (table("Delivery", html! { th { "Setting" } th { "Value" } th.optional { "Key" } }, rows))
        p.note { "To change one: " code { (command) } }
    };
    card("Delivery", html! {}, content)
}

fn tiles(visit: &Visit, name: &str, group: &GroupStatus) -> Html {
    let described = |text: fn(&GroupDescription) -> String| known(group.description.as_ref().map(text));
    let coordinator = described(|it| format!("Broker {}", it.coordinator));
    let assignor =
        described(|it| if it.assignor.is_empty() { "no assignor".into() } else { format!("{} assignor", it.assignor) });
    let (oldest, duty) = match group.is_share_group() {
        true => ("oldest unfinished record", "assigns the partitions"),
        false => ("oldest unread record", "stores the offsets"),
    };
    html! {
        div.tiles {
            (tile("Members", &known(members(group).map(number)), Tone::Neutral, state_badge(group)))
            (tile("Lag", &known(group.lag.map(number)), Tone::Neutral, trend(visit, name)))
            (tile("Behind by", &behind_by(visit, name, group), Tone::Neutral, html! { (oldest) }))
            (tile("Protocol", &described(|it| it.group_type.to_string()), Tone::Neutral, html! { (assignor) }))
            (tile("Coordinator", &coordinator, Tone::Neutral, html! { (duty) }))
        }
    }
}

fn partition_row(visit: &Visit, name: &str, group: &GroupStatus, row: &PartitionLag) -> Html {
    let tp = &row.partition;
    let committed = row.offset();
    let sharing =
        || group.description.iter().flat_map(|it| &it.members).filter(|it| it.assignment.contains(tp)).count();
    let age = || visit.console.monitor.backlog().ages.get(name)?.get(tp).copied();
    let index = tp.partition.to_string();
    let offset = known(row.first_unread().map(|offset| offset.to_string()));
    let unread =
        url("/messages", &[("topic", &tp.topic), ("partition", &index), ("from", "offset"), ("offset", &offset)]);
    html! {
        tr {
            td.name { a href=(topic_url(&tp.topic)) { (tp) } }
            td.name.optional {
                @match &row.member {
                    Some(member) => {
                        (member.client_id) small { (member.instance_id.as_deref().unwrap_or(&member.member_id.0)) }
                    },
                    None if row.share.is_some() => (number(sharing())),
                    None => span.muted { "none" },
                }
            }
            td.number.optional { (known(committed.map(number))) }
            td.number.optional { (known(row.log_end.map(number))) }
            td.number {
                @match row.lag() {
                    Some(lag @ 1..) => a href=(unread) title="Show the unread records" { (number(lag)) },
                    Some(lag) if lag < 0 => (badge(Tone::Warning, &format!("{} ahead", number(lag.unsigned_abs())))),
                    lag => (known(lag.map(number))),
                }
                @if committed.is_none() && row.failure().is_none() {
                    small { @if row.share.is_some() { "not started" } @else { "no commit" } }
                }
            }
            td.number { (known(if row.lag() == Some(0) { Some(Duration::ZERO) } else { age() }.map(format::duration))) }
        }
    }
}

fn task_line(role: &str, tasks: &[String]) -> Html {
    html! {
        @if !tasks.is_empty() { div.muted { (role) " tasks: " (tasks.join(", ")) } }
    }
}

fn member_table(group: &GroupDescription) -> Html {
    let rows = html! {
        @for member in group.members.iter().take(ROWS_MAX) {
            tr {
                td.name { (member.client_id) small { (member.instance_id.as_deref().unwrap_or(&member.member_id.0)) } }
                td.optional { (member.client_host.trim_start_matches('/')) }
                td.name {
                    @for (topic, indexes) in by_topic(&member.assignment) {
                        div { (topic) ": " (comma_list(&indexes).replace(',', ", ")) }
                    }
                    @if member.assignment.is_empty() { span.muted { "none" } }
                    @if let Some(thread) = &member.thread {
                        (task_line("Active", &thread.active_tasks))
                        (task_line("Standby", &thread.standby_tasks))
                    }
                }
            }
        }
    };
    html! {
        @if group.members.is_empty() {
            (widgets::empty("The group has no members."))
        } @else {
            (table("Members", html! { th { "Client" } th.optional { "Host" } th { "Assignment" } }, rows))
            (widgets::omitted(group.members.len(), ROWS_MAX, "member"))
        }
    }
}

/// Returns the date of a time in milliseconds since the Unix epoch.
fn date(at: i64) -> String {
    runtime::time::format_wall(at).split('T').next().unwrap_or_default().to_owned()
}
