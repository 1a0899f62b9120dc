//! What if a node or a rack failed now: the partitions that would suffer, and whether the quorum survives.

use super::{
    Visit,
    format::{counted, known},
    listing::Listing,
    topics::topic_url,
    widgets::{self, Tone, badge, card, table},
};
use crate::{
    parameters::url,
    snapshot::{ClusterSnapshot, NodeStatus},
    what_if::{AffectedPartition, FailureImpact},
};
use collections::SortedSet;
use maud::{Html, html};
use protocol::wording::comma_list;
use scenario::impact::PartitionEffect;

pub(crate) async fn page(visit: Visit) -> Html {
    let cluster = &visit.cluster;
    let rack = visit.given.text("rack");
    let is_selected =
        |node: &&NodeStatus| node.rack.as_deref() == Some(rack) || node.id.to_string() == visit.given.text("node");
    let failing: Vec<&NodeStatus> = cluster.nodes.values().filter(is_selected).collect();
    let subject = if rack.is_empty() {
        failing.first().map_or("a node".into(), |node| node.name())
    } else {
        format!("rack {rack}")
    };
    let racks: SortedSet<&str> = cluster.nodes.values().filter_map(|node| node.rack.as_deref()).collect();
    let choice = |key, value: &str, label: String| {
        let current = (visit.given.text(key) == value).then_some("page");
        html! {
            a href=(url("/what-if", &[(key, value)])) aria-current=[current] {
                (label)
            }
        }
    };
    let impact = FailureImpact::of(cluster, &failing.iter().map(|node| node.id).collect());
    let (rows, pager) = Listing::new("/what-if", &visit.given, "").page(&impact.partitions);
    let headings = html! {
        th { "Partition" } th { "Result" } th.optional { "ISR afterwards" } th.number.optional { "min.insync.replicas" }
    };
    let title = format!("What if {subject} fails now?");
    let subtitle = html! { "Computed from the current leaders and in-sync replicas. Nothing is changed." };
    let content = html! {
        (widgets::heading(&title, subtitle, html! {}))
        nav.tabs aria-label="What fails" {
            @for node in cluster.nodes.values() {
                (choice("node", &node.id.to_string(), widgets::capitalized(&node.name())))
            }
            @for rack in &racks { (choice("rack", rack, format!("Rack {rack}"))) }
        }
        @if failing.is_empty() {
            section.card { (widgets::empty("Choose a node or a rack.")) }
        } @else {
            (card("Consequences", html! {}, summary(&impact)))
            (card("What would it cost the clients?", html! {}, cost(cluster, !rack.is_empty(), racks.len())))
            @if !rows.is_empty() {
                (card("Affected partitions", html! {}, html! {
                    (table("Affected partitions", headings, html! { @for partition in rows { (row(partition)) } }))
                    (pager)
                }))
            }
        }
    };
    visit.page("Overview", &title, content)
}

/// Shows the command that simulates such a failure on a cluster of this shape.
fn cost(cluster: &ClusterSnapshot, is_rack: bool, racks: usize) -> Html {
    let count = |has_role: fn(&NodeStatus) -> bool| cluster.nodes.values().filter(|node| has_role(node)).count();
    let shape =
        [("brokers", count(|it| it.is_broker)), ("controllers", count(|it| it.is_voter)), ("rack-count", racks)];
    let options = shape.iter().filter(|(_, count)| *count > 0).map(|(name, count)| format!(" --{name} {count}"));
    let defaults = if cluster.local.is_some() { " --defaults gregor" } else { "" };
    html! {
        p {
            "That depends on the timeouts and on the clients' settings. With a broker's properties file, the simulator "
            "measures the outage and the lost records, and tests which changes help. See the "
            @if is_rack { "row " code { "zone-outage" } } @else {
                "rows " code { "broker-crash" } " and " code { "power-loss" }
            }
            "."
        }
        (widgets::command(&format!("gregor sim check --config server.properties{}{defaults}", String::from_iter(options))))
    }
}

/// Lists the consequences, the worst first.
pub(crate) fn summary(impact: &FailureImpact) -> Html {
    let effects = [
        (PartitionEffect::Offline, "bad", "would have no leader."),
        (PartitionEffect::BelowMinIsr, "bad", "would accept no writes with acks=all."),
        (PartitionEffect::NewLeader, "warning", "would be unavailable until another replica takes over."),
        (PartitionEffect::SmallerIsr, "good", "would lose a follower, and stay available."),
    ];
    let is_unavailable = |effect| matches!(effect, PartitionEffect::Offline | PartitionEffect::BelowMinIsr);
    html! {
        ul.findings {
            @if impact.voters == 0 {
                li.warning { "The controller quorum is not visible to this user, and is assumed to survive." }
            } @else if impact.loses_quorum() {
                li.bad {
                    b { "The quorum would be lost" }
                    ", with " (impact.voters_left) " of " (impact.voters) " voters: no leader could be elected."
                }
            } @else {
                li.good {
                    b { "The quorum would survive" } ", with " (impact.voters_left) " of " (impact.voters) " voters"
                    @if impact.loses_active_controller { ", and elect another active controller" } "."
                }
            }
            @for (effect, class, text) in effects {
                @if let count @ 1.. = impact.count(effect) {
                    li class=(class) {
                        b { (counted(count, "partition")) } " " (text)
                        @if is_unavailable(effect) { small { (examples(impact, effect)) } }
                    }
                }
            }
            @if impact.partitions.is_empty() { li.good { "No partition would be affected." } }
            @if impact.partitions.iter().any(|partition| partition.min_isr.is_none()) {
                li.warning {
                    "The min.insync.replicas of some topics is not visible to this user, and is assumed to be 1."
                }
            }
        }
    }
}

/// Names the first partitions with an effect.
fn examples(impact: &FailureImpact, effect: PartitionEffect) -> String {
    const EXAMPLES_MAX: usize = 5;
    let affected = impact.partitions.iter().filter(|partition| partition.effect == effect);
    let names = affected.take(EXAMPLES_MAX).map(|partition| partition.tp.to_string());
    Vec::from_iter(names.chain((impact.count(effect) > EXAMPLES_MAX).then(|| "…".to_owned()))).join(", ")
}

fn row(partition: &AffectedPartition) -> Html {
    html! {
        tr {
            td.name { a href=(topic_url(&partition.tp.topic)) { (partition.tp) } }
            td {
                @match (partition.effect, partition.loses_leader) {
                    (PartitionEffect::Offline, _) => (badge(Tone::Bad, "No leader")),
                    (PartitionEffect::BelowMinIsr, true) => (badge(Tone::Bad, "New leader, no acks=all")),
                    (PartitionEffect::BelowMinIsr, false) => (badge(Tone::Bad, "No acks=all")),
                    (PartitionEffect::NewLeader, _) => (badge(Tone::Warning, "New leader")),
                    (PartitionEffect::SmallerIsr, _) => (badge(Tone::Neutral, "Smaller ISR")),
                }
            }
            td.optional {
                @if partition.isr.is_empty() { "empty" } @else { (comma_list(&partition.isr).replace(',', ", ")) }
            }
            td.number.optional { (known(partition.min_isr.map(|count| count.to_string()))) }
        }
    }
}
