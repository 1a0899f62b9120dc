//! The Overview: what needs attention and why, the nodes by rack, the traffic, and the groups that lag most.

use super::{
    Visit,
    format::{self, counted, known, number},
    groups::{ahead_of_log, group_url, trend},
    topics::topic_url,
    widgets::{self, Tone, badge, capitalized, card, partition_badge, sentence, table, tile},
};
use crate::{
    actions,
    parameters::url,
    snapshot::{ClusterSnapshot, NodeCondition, NodeStatus, PartitionState, TopicStatus},
    traffic,
};
use administration::health::{NodeState, Severity};
use collections::SortedMap;
use maud::{Html, html};
use scenario::fault::FaultKind;
use std::cmp::Reverse;

/// The most problems, topics and groups that the page lists.
const ROWS_MAX: usize = 5;

pub(crate) async fn page(visit: Visit) -> Html {
    let cluster = &visit.cluster;
    let subtitle = html! {
        @if cluster.local.is_some() { "Local cluster at " } @else { "Cluster at " }
        (visit.console.options.client.bootstrap.join(", "))
        @if let Some(id) = &cluster.cluster_id { span.optional { " · id " (id) } }
    };
    let content = html! {
        (widgets::heading("Overview", subtitle, cluster_buttons(&visit)))
        (tiles(&visit))
        div.columns {
            div.stack { (nodes(&visit)) (super::reassignments::card(&visit, None)) (traffic_card(&visit)) }
            div.stack.side { (attention(&visit)) (lagging_groups(&visit)) }
        }
    };
    visit.page("Overview", "Overview", content)
}

/// Returns the buttons that act on a whole local cluster.
pub(super) fn cluster_buttons(visit: &Visit) -> Html {
    let is_running = visit.console.traffic.report().is_running;
    let has_faults = visit.cluster.nodes.values().any(|node| matches!(node.condition, NodeCondition::Faulty(_)));
    let switch = actions::address("traffic", &[("on", if is_running { "" } else { "1" })]);
    html! {
        @if visit.controls_nodes() {
            button.switch type="button" role="switch" aria-checked=(is_running) data-run=(switch) { "Sample traffic" }
            button type="button" data-run=(actions::address("heal", &[])) disabled[!has_faults] { "Heal" }
        }
        @if visit.cluster.local.is_some() { button type="button" data-dialog="/scenario" { "Save as scenario" } }
    }
}

fn tiles(visit: &Visit) -> Html {
    let topics = || visit.cluster.topics.values().filter(|topic| !topic.is_internal);
    let bytes = topics().filter_map(|topic| topic.bytes).reduce(u64::saturating_add);
    let size = bytes.map_or("in the cluster".into(), |bytes| format::bytes(bytes) + " of records");
    let count = known((visit.cluster.described_at > 0).then(|| number(topics().count())));
    let rate = known(visit.cluster.is_reachable().then(|| format::rate(topics().map(|topic| topic.rate).sum())));
    html! {
        div.tiles {
            (brokers_tile(&visit.cluster))
            (quorum_tile(&visit.cluster))
            (partitions_tile(&visit.cluster))
            (tile("Topics", &count, Tone::Neutral, html! { (size) }))
            (tile("Records per second", &rate, Tone::Neutral, html! { "produced" }))
        }
    }
}

/// Shows how many of some items work.
fn share_tile(label: &str, (part, all): (usize, usize), is_bad: bool, detail: Html) -> Html {
    let tone = match (is_bad, part < all) {
        (true, _) => Tone::Bad,
        (false, true) => Tone::Warning,
        (false, false) => Tone::Neutral,
    };
    tile(label, &known((all > 0).then(|| format!("{} of {}", number(part), number(all)))), tone, detail)
}

fn brokers_tile(cluster: &ClusterSnapshot) -> Html {
    let brokers = cluster.nodes.values().filter(|node| node.is_broker);
    let running = brokers.clone().filter(|node| node.condition == NodeCondition::Running).count();
    share_tile("Brokers", (running, brokers.count()), running == 0 && cluster.at > 0, html! { "running" })
}

fn quorum_tile(cluster: &ClusterSnapshot) -> Html {
    let voters = cluster.nodes.values().filter(|node| node.is_voter);
    let voting = voters.clone().filter(|node| node.takes_part()).count();
    let all = voters.count();
    let is_known = cluster.local.is_some() || cluster.is_reachable();
    let detail = html! {
        @match cluster.active_controller {
            Some(id) => { "node " (id) " is active" },
            None if !is_known => "unknown",
            None if all > 0 => "no active controller",
            None => "not visible to this user",
        }
    };
    let share = if is_known { (voting, all) } else { (0, 0) };
    share_tile("Controller quorum", share, share.1 > 0 && cluster.active_controller.is_none(), detail)
}

fn partitions_tile(cluster: &ClusterSnapshot) -> Html {
    let mut all = 0;
    let mut out_of_sync = 0;
    let mut offline = 0;
    for topic in cluster.topics.values().filter(|_| cluster.is_reachable()) {
        all += topic.partitions.len();
        for partition in topic.partitions.iter().filter(|_| topic.state != PartitionState::InSync) {
            out_of_sync += usize::from(partition.state(topic.min_isr) != PartitionState::InSync);
            offline += usize::from(partition.leader().is_none());
        }
    }
    let internal: usize = cluster.topics.values().filter(|it| it.is_internal).map(|it| it.partitions.len()).sum();
    let detail = html! {
        @if cluster.is_reachable() {
            (number(offline)) " offline" @if internal > 0 { "; " (number(internal)) " are internal" }
        } @else {
            "unknown"
        }
    };
    share_tile("Partitions in sync", (all - out_of_sync, all), offline > 0, detail)
}

fn attention(visit: &Visit) -> Html {
    let cluster = &visit.cluster;
    let backlog = visit.console.monitor.backlog();
    let groups = visit.console.monitor.groups();
    let ahead: Vec<_> = groups.groups.iter().filter(|(_, group)| group.ahead > 0).take(ROWS_MAX).collect();
    let content = html! {
        ul.findings {
            @for problem in cluster.problems.iter().take(ROWS_MAX) {
                li.warning.bad[problem.severity == Severity::Unavailable] { (sentence(&problem.message)) }
            }
            @for (name, group) in &ahead { li.warning { (ahead_of_log(name, group)) } }
            @for (_, line) in backlog.transactions.iter().take(ROWS_MAX) { li.warning { (line) } }
            @if cluster.at > 0 && cluster.severity.is_none() && backlog.transactions.is_empty() && ahead.is_empty() {
                li.good { @if cluster.warnings.is_empty() { "Nothing. " } "All nodes are running, and every replica is in sync." }
            }
            @for warning in cluster.warnings.iter().take(ROWS_MAX) { li.warning { (sentence(warning)) } }
        }
        (widgets::omitted(cluster.problems.len(), ROWS_MAX, "problem"))
        @if cluster.is_reachable() { (unhealthy_topics(cluster)) }
    };
    card("Needs attention", html! {}, content)
}

/// Lists the topics with partitions that are not in sync, each with the reason for its worst one.
fn unhealthy_topics(cluster: &ClusterSnapshot) -> Html {
    let mut topics: Vec<_> = cluster.topics.iter().filter(|(_, topic)| topic.state != PartitionState::InSync).collect();
    topics.sort_by_key(|(_, topic)| (Reverse(topic.state), topic.is_internal));
    html! {
        @if !topics.is_empty() {
            ul.reasons {
                @for (name, topic) in topics.iter().take(ROWS_MAX) { (unhealthy_topic(cluster, name, topic)) }
            }
        }
        @if topics.len() > ROWS_MAX {
            p.omitted { a href="/topics?sort=state&internal=on" { "All " (number(topics.len())) " such topics" } }
        }
    }
}

fn unhealthy_topic(cluster: &ClusterSnapshot, name: &str, topic: &TopicStatus) -> Html {
    let worst: Vec<_> = topic.partitions.iter().filter(|it| it.state(topic.min_isr) == topic.state).collect();
    html! {
        li {
            a href=(topic_url(name)) { (name) }
            (partition_badge(topic.state))
            small {
                (number(worst.len())) " of " (counted(topic.partitions.len(), "partition"))
                @if topic.state == PartitionState::BelowMinIsr { ", where writes with acks=all fail" } ". "
                @if let Some(first) = worst.first() { (sentence(&cluster.reason(name, first))) }
            }
        }
    }
}

fn nodes(visit: &Visit) -> Html {
    let mut racks: SortedMap<Option<&str>, Vec<&NodeStatus>> = SortedMap::new();
    for node in visit.cluster.nodes.values() {
        racks.entry(node.rack.as_deref()).or_default().push(node);
    }
    let has_racks = racks.keys().any(Option::is_some);
    let content = html! {
        @if racks.is_empty() { (widgets::empty("No node has responded yet.")) }
        div.racks {
            @for (rack, nodes) in racks {
                div.rack.only[!has_racks] {
                    @if let Some(rack) = rack {
                        div.rack-heading {
                            span { "Rack " (rack) }
                            a href=(url("/what-if", &[("rack", rack)])) { "What if this rack fails?" }
                        }
                    } @else if has_racks {
                        div.rack-heading { span { "Without a rack" } }
                    }
                    div.nodes { @for node in nodes { (node_card(visit, node)) } }
                }
            }
        }
    };
    card("Nodes", html! {}, content)
}

fn node_card(visit: &Visit, node: &NodeStatus) -> Html {
    let id = node.id.to_string();
    let tone = Tone::of_node(node.condition);
    let fault_button = |kind: FaultKind| {
        visit.button("small", &capitalized(kind.name()), "fault", &[("fault", kind.name()), ("node", &id)])
    };
    let start = actions::address("fault", &[("fault", FaultKind::Restart.name()), ("node", &id), ("if-down", "1")]);
    let has_proxy = visit.cluster.local.as_ref().is_some_and(|local| local.has_proxy);
    html! {
        article class={ "node " (tone.class()) } aria-label=(capitalized(&node.name())) {
            div.node-heading { h3 { (capitalized(&node.name())) } (badge(tone, &capitalized(node.condition.words()))) }
            p {
                @if let Some(address) = &node.address { (address) @if node.is_voter { " · " } }
                @if visit.cluster.active_controller == Some(node.id) {
                    b { "active controller" }
                } @else if node.is_voter { "voter" }
            }
            @if node.is_broker {
                dl {
                    div { dt { "Leads" } dd { (number(node.leaders)) } }
                    div { dt { "Replicas" } dd { (number(node.replicas)) } }
                    div { dt { "On disk" } dd { (known(node.bytes.map(format::bytes))) } }
                }
            }
            @if visit.controls_nodes() {
                div.buttons {
                    @match node.condition {
                        NodeCondition::Faulty(NodeState::Down) => {
                            button.small.primary type="button" data-run=(start) { "Start" }
                        },
                        NodeCondition::Faulty(_) => {
                            button.small.primary type="button" data-run=(actions::address("heal", &[])) { "Heal all" }
                            (fault_button(FaultKind::Kill))
                        },
                        _ => {
                            @for fault in actions::faults_of_one_node() {
                                @if has_proxy || !fault.needs_proxy() { (fault_button(fault.kind)) }
                            }
                        },
                    }
                }
            }
            @if node.takes_part() {
                div.node-links {
                    a href=(url("/what-if", &[("node", &id)])) { "What if it fails?" }
                    @if node.is_broker { a href=(super::broker::broker_url(node.id)) { "Configuration" } }
                }
            }
        }
    }
}

fn traffic_card(visit: &Visit) -> Html {
    let report = visit.console.traffic.report();
    let (produced, bands) = {
        let history = visit.console.monitor.history.lock();
        (history.produced.clone(), Vec::from_iter(history.faults.iter().map(|fault| (fault.from, fault.to))))
    };
    let figure = |label: &str, value: String, is_bad: bool| html! { div.bad[is_bad] { dt { (label) } dd { (value) } } };
    let content = html! {
        (widgets::chart("Records per second", produced.into_iter(), &bands))
        @if report.is_running || report.acknowledged > 0 {
            dl.figures {
                (figure("Acknowledged", number(report.acknowledged), false))
                (figure("Read back", number(report.verified), false))
                (figure("Lost", number(report.lost), report.lost > 0))
                (figure("Duplicated", number(report.duplicated), report.duplicated > 0))
                (figure("Failed sends", number(report.failed), report.failed > 0))
                (figure("Longest wait", format::duration(report.longest_wait), false))
            }
            p.note {
                "The sample traffic in " a href=(topic_url(traffic::TOPIC)) { (traffic::TOPIC) } ", with acks=all."
                @if let Some(error) = &report.error { " The last error was: " (error) }
            }
        } @else if visit.controls_nodes() {
            p.note { "To see a failover, switch on the sample traffic, and kill a broker." }
        }
    };
    card("Traffic", html! { "Records per second" }, content)
}

fn lagging_groups(visit: &Visit) -> Html {
    let snapshot = visit.console.monitor.groups();
    let mut groups: Vec<_> = snapshot.groups.iter().filter_map(|(name, group)| Some((group.lag?, name))).collect();
    groups.sort_by_key(|(lag, _)| Reverse(*lag));
    let rows = html! {
        @for (lag, name) in groups.iter().take(ROWS_MAX) {
            tr {
                td.name { a href=(group_url(name)) { (name) } } td.number { (number(lag)) } td { (trend(visit, name)) }
            }
        }
    };
    let content = html! {
        @if let Some(error) = &snapshot.error { (widgets::error(&format!("cannot list the groups: {error}"))) }
        @if !groups.is_empty() {
            (table("Groups with the most lag", html! { th { "Group" } th.number { "Lag" } th { "Trend" } }, rows))
        } @else if snapshot.error.is_none() {
            (widgets::empty("No group has committed an offset."))
        }
    };
    card("Most lag", html! { a href="/groups" { (counted(snapshot.groups.len(), "group")) } }, content)
}
